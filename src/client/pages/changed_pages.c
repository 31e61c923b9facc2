/* changed_pages.c — keeps each changed page either in memory or in the temporary file. */
#include <rq/client_pages/changed_pages.h>

#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <stdlib.h>

bool changed_pages_init(struct changed_pages *c)
{
    memset(c, 0, sizeof(*c));
    buf_init(&c->spilled, UINT32_MAX / 8 + 1);
    return page_map_init(&c->memory, WIRE_PAGES_COMMIT_MAX);
}

void changed_pages_reset(struct changed_pages *c)
{
    page_map_truncate(&c->memory, 0);
    buf_reset(&c->spilled, 0);
    mem_free(c->numbers);
    c->numbers = NULL;
    c->spilled_count = c->count = 0;
}

void changed_pages_fini(struct changed_pages *c)
{
    page_map_fini(&c->memory);
    buf_fini(&c->spilled);
    mem_free(c->numbers);
}

static bool is_spilled(const struct changed_pages *c, size_t number)
{
    return number / 8 < buf_len(&c->spilled) && (c->spilled.data[number / 8] >> number % 8 & 1);
}

/* Moves the least recently used page, other than page 1, from memory to the file. */
static int oldest_spill(struct changed_pages *c)
{
    ASSERT(c->memory.count >= 2);
    const struct page_map_entry *p = LIST_ENTRY(c->memory.by_use.next, struct page_map_entry, link);

    if (p->number == 1)
        p = LIST_ENTRY(p->link.next, struct page_map_entry, link);
    ASSERT(!is_spilled(c, p->number));
    while (buf_len(&c->spilled) <= p->number / 8)
        if (buf_append_byte(&c->spilled, 0))
            return ERR_NOMEM;
    int rc = c->spill.write(c->spill.ctx, p->number, p->bytes);
    if (rc)
        return rc;
    c->spilled.data[p->number / 8] |= (uint8_t)(1U << p->number % 8);
    c->spilled_count++;
    (void)page_map_remove(&c->memory, p->number);
    return 0;
}

static int put(struct changed_pages *c, uint32_t number, const uint8_t *bytes)
{
    const uint32_t max = c->spill.write ? c->spill.memory_pages : c->memory.max;
    int rc = 0;

    if (is_spilled(c, number))
        return c->spill.write(c->spill.ctx, number, bytes);
    if (c->memory.count == max && !page_map_find(&c->memory, number))
        rc = c->spill.write ? oldest_spill(c) : ERR_TOO_BIG;
    if (rc)
        return rc;
    return page_map_put(&c->memory, number, bytes) ? 0 : ERR_NOMEM;
}

int changed_pages_put(struct changed_pages *c, uint32_t number, const uint8_t *bytes,
                      struct err_text *why)
{
    int rc = put(c, number, bytes);

    if (rc == 0)
        return 0;
    return err_set(why, rc,
                   "cannot keep the changed pages in memory or in a temporary file "
                   "(SQLITE_TMPDIR): %s",
                   err_text_of(rc));
}

bool changed_pages_has(const struct changed_pages *c, uint32_t number)
{
    return page_map_find(&c->memory, number) || is_spilled(c, number);
}

const uint8_t *changed_pages_get(struct changed_pages *c, uint32_t number)
{
    if (is_spilled(c, number))
        return c->spill.read(c->spill.ctx, number, c->page) ? NULL : c->page;
    const struct page_map_entry *p = page_map_find(&c->memory, number);
    ASSERT(p);
    return p->bytes;
}

static int compare(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x > y) - (x < y);
}

bool changed_pages_list(struct changed_pages *c, uint32_t page_count)
{
    page_map_truncate(&c->memory, page_count);
    mem_free(c->numbers);
    c->count = 0;
    c->numbers = mem_alloc(
        mem_array_bytes(((size_t)c->memory.count + c->spilled_count), sizeof(*c->numbers)));
    if (!c->numbers)
        return false;
    for (size_t number = 1; number <= page_count && number / 8 < buf_len(&c->spilled); number++)
        if (is_spilled(c, number))
            c->numbers[c->count++] = (uint32_t)number;
    for (struct list *l = c->memory.by_use.next; l != &c->memory.by_use; l = l->next)
        c->numbers[c->count++] = LIST_ENTRY(l, struct page_map_entry, link)->number;
    qsort(c->numbers, c->count, sizeof(*c->numbers), compare);
    return true;
}
