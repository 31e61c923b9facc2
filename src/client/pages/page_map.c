/* page_map.c — a hash table of pages with least-recently-used replacement. */
#include <rq/client_pages/page_map.h>

#include <rq/util/mem.h>

bool page_map_init(struct page_map *c, uint32_t max)
{
    *c = (struct page_map){.bucket_count = max / 2 | 1, .max = max};
    list_init(&c->by_use);
    c->buckets = mem_zalloc(mem_array_bytes(c->bucket_count, sizeof(struct page_map_entry *)));
    return c->buckets != NULL;
}

void page_map_fini(struct page_map *c)
{
    page_map_truncate(c, 0);
    mem_free(c->buckets);
}

/* Returns the pointer in the bucket's chain that points to the page, or the NULL at the chain's
 * end. */
static struct page_map_entry **place_of(const struct page_map *c, uint32_t number)
{
    struct page_map_entry **at = &c->buckets[number % c->bucket_count];

    while (*at && (*at)->number != number)
        at = &(*at)->next;
    return at;
}

struct page_map_entry *page_map_find(const struct page_map *c, uint32_t number)
{
    return c->count > 0 ? *place_of(c, number) : NULL;
}

void page_map_touch(struct page_map *c, struct page_map_entry *p)
{
    list_remove(&p->link);
    list_push_back(&c->by_use, &p->link);
}

struct page_map_entry *page_map_take(struct page_map *c, uint32_t number)
{
    struct page_map_entry **at = place_of(c, number), *p = *at;

    if (p) {
        *at = p->next;
        list_remove(&p->link);
        c->count--;
    }
    return p;
}

bool page_map_put(struct page_map *c, uint32_t number, const uint8_t *bytes)
{
    struct page_map_entry *p = page_map_take(c, number);

    if (!p && c->count == c->max)
        p = page_map_take(c, LIST_ENTRY(c->by_use.next, struct page_map_entry, link)->number);
    if (!p)
        p = mem_alloc(sizeof(*p));
    if (!p)
        return false;
    p->next = NULL;
    p->number = number;
    memcpy(p->bytes, bytes, WIRE_PAGE_BYTES);
    *place_of(c, number) = p;
    list_init(&p->link);
    list_push_back(&c->by_use, &p->link);
    c->count++;
    return true;
}

bool page_map_remove(struct page_map *c, uint32_t number)
{
    struct page_map_entry *p = page_map_take(c, number);
    const bool existed = p != NULL;

    mem_free(p);
    return existed;
}

void page_map_truncate(struct page_map *c, uint32_t page_count)
{
    for (struct list *l = c->by_use.next, *next; l != &c->by_use; l = next) {
        const uint32_t number = LIST_ENTRY(l, struct page_map_entry, link)->number;
        next = l->next;
        if (number > page_count)
            (void)page_map_remove(c, number);
    }
}
