/* page_map.c — a hash table of pages with least-recently-used replacement. */
#include <rq/client_pages/page_map.h>

#include <rq/util/mem.h>

bool remote_pages_init(struct remote_pages *c, uint32_t max)
{
    *c = (struct remote_pages){.bucket_count = max / 2 | 1, .max = max};
    list_init(&c->by_use);
    c->buckets = mem_zalloc(c->bucket_count * sizeof(struct remote_page *));
    return c->buckets != NULL;
}

void remote_pages_fini(struct remote_pages *c)
{
    remote_pages_truncate(c, 0);
    mem_free(c->buckets);
}

static struct remote_page **place_of(const struct remote_pages *c, uint32_t number)
{
    struct remote_page **at = &c->buckets[number % c->bucket_count];

    while (*at && (*at)->number != number)
        at = &(*at)->next;
    return at;
}

struct remote_page *remote_pages_find(const struct remote_pages *c, uint32_t number)
{
    return c->count > 0 ? *place_of(c, number) : NULL;
}

void remote_pages_touch(struct remote_pages *c, struct remote_page *p)
{
    list_remove(&p->link);
    list_push_back(&c->by_use, &p->link);
}

struct remote_page *remote_pages_take(struct remote_pages *c, uint32_t number)
{
    struct remote_page **at = place_of(c, number), *p = *at;

    if (p) {
        *at = p->next;
        list_remove(&p->link);
        c->count--;
    }
    return p;
}

bool remote_pages_put(struct remote_pages *c, uint32_t number, const uint8_t *bytes)
{
    struct remote_page *p = remote_pages_take(c, number);

    if (!p && c->count == c->max)
        p = remote_pages_take(c, LIST_ENTRY(c->by_use.next, struct remote_page, link)->number);
    if (!p && !(p = mem_alloc(sizeof(*p))))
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

bool remote_pages_remove(struct remote_pages *c, uint32_t number)
{
    struct remote_page *p = remote_pages_take(c, number);
    const bool existed = p != NULL;

    mem_free(p);
    return existed;
}

void remote_pages_truncate(struct remote_pages *c, uint32_t page_count)
{
    for (struct list *l = c->by_use.next, *next; l != &c->by_use; l = next) {
        const uint32_t number = LIST_ENTRY(l, struct remote_page, link)->number;
        next = l->next;
        if (number > page_count)
            (void)remote_pages_remove(c, number);
    }
}
