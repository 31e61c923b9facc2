/* changed_pages.h — the changed pages of a transaction. The most recent ones and page 1 are in memory.
 * The others are in a temporary file, and need one bit each; during the commit, four bytes more. */
#ifndef RQ_REMOTE_CHANGED_H
#define RQ_REMOTE_CHANGED_H

#include <rq/client_pages/page_map.h>

#include <rq/client_pages.h>

struct remote_changed {
    struct remote_pages memory;
    struct remote_spill spill; /* zeros: none */
    struct buf spilled;        /* a bit for each page number: it is only in the file */
    uint32_t spilled_count;
    uint32_t *numbers, count; /* of remote_changed_list */
    uint8_t page[WIRE_PAGE_BYTES];
};

bool remote_changed_init(struct remote_changed *c) MUST_USE; /* false: memory is short */
void remote_changed_fini(struct remote_changed *c);
void remote_changed_reset(struct remote_changed *c);
/* Returns as remote_page_write. */
int remote_changed_put(struct remote_changed *c, uint32_t number, const uint8_t *bytes,
                       struct err_text *why) MUST_USE;
bool remote_changed_has(const struct remote_changed *c, uint32_t number);
/* Returns a page that it has, borrowed until the next call; NULL: the file cannot be read. */
const uint8_t *remote_changed_get(struct remote_changed *c, uint32_t number);
/* Sets `numbers` to those up to page_count, in ascending order. Returns false if memory is short. */
bool remote_changed_list(struct remote_changed *c, uint32_t page_count) MUST_USE;

#endif
