/* db_dirty.c — records which pages were published since the last snapshot. */
#include "db_int.h"

enum { CHANGED = 0xFF }; /* a flipped bit cannot hide a page from the next snapshot */

static int dirty_grow(struct db_dirty *d, uint32_t page)
{
    if (page < d->cap)
        return 0;
    ASSERT(page <= UINT32_MAX / 2); /* 8 TB; the next expression does not overflow */
    uint32_t cap = page + page / 2 + 256;
    uint8_t *grown = mem_zalloc(cap);
    if (!grown)
        return ERR_NOMEM;
    if (d->cap)
        memcpy(grown, d->page, d->cap);
    mem_free(d->page);
    d->page = grown;
    d->cap = cap;
    return 0;
}

static void page_mark(struct db_dirty *d, uint32_t page)
{
    if (dirty_grow(d, page) != 0) {
        d->all = true; /* no memory for the record */
        return;
    }
    d->count += d->page[page] == 0;
    d->page[page] = CHANGED;
}

void db_dirty_note(struct db_dirty *d, uint32_t page)
{
    page_mark(d, page);
    d->bytes += WAL_FRAME_BYTES;
}

void db_dirty_merge(struct db_dirty *into, struct db_dirty *from)
{
    ASSERT(!from->page || from->page != into->page);
    into->all |= from->all;
    into->bytes += from->bytes;
    for (uint32_t i = 0; i < from->cap; i++)
        if (from->page[i])
            page_mark(into, i);
    mem_free(from->page);
    *from = (struct db_dirty){0};
}
