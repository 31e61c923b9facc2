/* changed_pages.h — the changed pages of a transaction. The most recent ones and page 1 are in memory.
 * The others are in a temporary file, and need one bit each; during the commit, four bytes more. */
#ifndef RQ_CHANGED_PAGES_H
#define RQ_CHANGED_PAGES_H

#include <rq/client_pages/page_map.h>

#include <rq/client_pages.h>

struct changed_pages {
    struct page_map memory;
    struct client_pages_spill spill; /* zeros: none */
    struct buf spilled;              /* a bit for each page number: it is only in the file */
    uint32_t spilled_count;
    uint32_t *numbers, count; /* of changed_pages_list */
    uint8_t page[WIRE_PAGE_BYTES];
};

bool changed_pages_init(struct changed_pages *c) MUST_USE; /* false: memory is short */
void changed_pages_fini(struct changed_pages *c);
void changed_pages_reset(struct changed_pages *c);
/* Returns as client_pages_write. */
int changed_pages_put(struct changed_pages *c, uint32_t number, const uint8_t *bytes,
                      struct err_text *why) MUST_USE;
bool changed_pages_has(const struct changed_pages *c, uint32_t number);
/* Returns a page that it has, borrowed until the next call; NULL: the file cannot be read. */
const uint8_t *changed_pages_get(struct changed_pages *c, uint32_t number);
/* Sets `numbers` to those up to page_count, in ascending order. Returns false if memory is short. */
bool changed_pages_list(struct changed_pages *c, uint32_t page_count) MUST_USE;

#endif
