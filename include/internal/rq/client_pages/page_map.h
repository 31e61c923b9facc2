/* page_map.h — pages by their number, in the order of their last use. */
#ifndef RQ_REMOTE_PAGES_H
#define RQ_REMOTE_PAGES_H

#include <rq/util/list.h>
#include <rq/wire/delta.h>

struct remote_page {
    struct list link;
    struct remote_page *next; /* in its bucket */
    uint32_t number;
    uint8_t bytes[WIRE_PAGE_BYTES];
};
struct remote_pages {
    struct list by_use; /* the least recently used is first */
    struct remote_page **buckets;
    uint32_t bucket_count, count, max;
};

/* Returns false if memory is short. */
bool remote_pages_init(struct remote_pages *c, uint32_t max) MUST_USE;
void remote_pages_fini(struct remote_pages *c);
struct remote_page *remote_pages_find(const struct remote_pages *c, uint32_t number); /* or NULL */
void remote_pages_touch(struct remote_pages *c, struct remote_page *p);
/* Copies the page. It replaces the least recently used one if there are `max`. Returns false if
 * memory is short; then no page has this number. */
bool remote_pages_put(struct remote_pages *c, uint32_t number, const uint8_t *bytes);
/* Removes the page, which the caller frees with mem_free; NULL: there is none. */
struct remote_page *remote_pages_take(struct remote_pages *c, uint32_t number);
bool remote_pages_remove(struct remote_pages *c, uint32_t number); /* false: there was none */
void remote_pages_truncate(struct remote_pages *c, uint32_t page_count);

#endif
