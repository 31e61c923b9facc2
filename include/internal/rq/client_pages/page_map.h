/* page_map.h — pages by their number, in the order of their last use. */
#ifndef RQ_PAGE_MAP_H
#define RQ_PAGE_MAP_H

#include <rq/util/list.h>
#include <rq/wire/delta.h>

struct page_map_entry {
    struct list link;
    struct page_map_entry *next; /* in its bucket */
    uint32_t number;
    uint8_t bytes[WIRE_PAGE_BYTES];
};
struct page_map {
    struct list by_use; /* the least recently used is first */
    struct page_map_entry **buckets;
    uint32_t bucket_count, count, max;
};

/* Returns false if memory is short. */
bool page_map_init(struct page_map *c, uint32_t max) MUST_USE;
void page_map_fini(struct page_map *c);
struct page_map_entry *page_map_find(const struct page_map *c, uint32_t number); /* or NULL */
void page_map_touch(struct page_map *c, struct page_map_entry *p);
/* Copies the page. It replaces the least recently used one if there are `max`. Returns false if
 * memory is short; then no page has this number. */
bool page_map_put(struct page_map *c, uint32_t number, const uint8_t *bytes);
/* Removes the page, which the caller frees with mem_free; NULL: there is none. */
struct page_map_entry *page_map_take(struct page_map *c, uint32_t number);
bool page_map_remove(struct page_map *c, uint32_t number); /* false: there was none */
void page_map_truncate(struct page_map *c, uint32_t page_count);

#endif
