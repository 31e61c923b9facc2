/* db_tables.c — tells tests and the simulator where the tables are that lead to a page or verify
 * it, so that they can damage them. */
#include "db_int.h"

#include <rq/db/tables.h>

static uint8_t *random_byte_of(void *start, size_t len, struct prng *r)
{
    return start && len ? (uint8_t *)start + prng_below(r, len) : NULL;
}

/* Returns a number from 1 to count. The last frames and the first pages are read most often. */
static uint32_t mostly_low(uint32_t count, struct prng *r)
{
    return 1 + (uint32_t)prng_below(r, count > 8 && prng_below(r, 2) ? 8 : count);
}

/* Chooses a byte in this part of the WAL index (sqlite.org/walformat.html §2.1, §2.3), mostly one
 * of a recent frame. NULL: there is none. */
static uint8_t *index_byte(struct db_files *f, enum db_table table, struct prng *r)
{
    enum { START_WORDS = 34, NUMBERS = 4096, SLOTS = 8192 };
    const uint32_t frames = f->wal.table.frame_count;

    if (table == DB_TABLE_INDEX_HEADER)
        return random_byte_of(prng_below(r, 4) ? f->shm[0] : f->wal.readers,
                              START_WORDS * sizeof(uint32_t), r);
    if (frames == 0)
        return NULL;
    const uint32_t word = START_WORDS + frames - mostly_low(frames, r);
    uint32_t *numbers = (void *)db_shm_region(f, word / NUMBERS);
    if (!numbers)
        return NULL;
    if (table == DB_TABLE_INDEX_NUMBERS)
        return random_byte_of(&numbers[word % NUMBERS], sizeof(*numbers), r);
    uint16_t *slots = (void *)(numbers + NUMBERS);
    size_t slot = 0;
    const uint32_t frame_in_region = word % NUMBERS + 1 - (word < NUMBERS ? START_WORDS : 0);
    while (slot < SLOTS && slots[slot] != frame_in_region)
        slot++;
    /* A search also reads the next slot, which may be free. */
    return random_byte_of(&slots[(slot + prng_below(r, 2)) % SLOTS], sizeof(*slots), r);
}

/* Chooses a byte of a recent frame, or of an older version of a page. */
static uint8_t *frame_byte(struct db_page_table *t, struct prng *r)
{
    if (t->older_end > 0 && prng_below(r, 2))
        return random_byte_of(&t->older[mostly_low(t->older_end, r)], sizeof(*t->older), r);
    if (t->frame_count == 0)
        return NULL;
    return random_byte_of(&t->frames[t->frame_count + 1 - mostly_low(t->frame_count, r)],
                          sizeof(*t->frames), r);
}

static uint8_t *former_byte(struct db_versions *v, struct prng *r)
{
    if (v->count == 0)
        return NULL;
    struct db_former_page *p = &v->ring[(v->first + v->count - mostly_low(v->count, r)) % v->cap];
    if (prng_below(r, 4) == 0)
        return random_byte_of(p->bytes, DB_PAGE_BYTES, r);
    return random_byte_of(&p->index, sizeof(*p) - offsetof(struct db_former_page, index), r);
}

uint8_t *db_table_byte(struct db *d, enum db_table table, struct prng *r)
{
    struct db_files *f = db_files_of(d, prng_below(r, 4) ? DB_SET_MAIN : DB_SET_KEYS);
    struct db_page_table *t = &f->wal.table;
    struct db_versions *v = &d->versions;

    if (!f->shm[0] || db_wal_published(f).page_count == 0)
        return NULL;
    const uint32_t page = mostly_low(db_wal_published(f).page_count, r);
    switch (table) {
    case DB_TABLE_PAGE_SUMS:
        return random_byte_of(&t->pages[page], sizeof(*t->pages), r);
    case DB_TABLE_FRAME_SUMS:
        return frame_byte(t, r);
    case DB_TABLE_DIRTY:
        return page < f->dirty.cap ? &f->dirty.page[page] : NULL;
    case DB_TABLE_CHANGED_AT:
        return page < v->page_cap ? random_byte_of(&v->changed_at[page], sizeof(*v->changed_at), r)
                                  : NULL;
    case DB_TABLE_FORMER_PAGES:
        return former_byte(v, r);
    case DB_TABLE_INDEX_HEADER:
    case DB_TABLE_INDEX_NUMBERS:
    case DB_TABLE_INDEX_SLOTS:
        return index_byte(f, table, r);
    case DB_TABLE_COUNT:
        break;
    }
    UNREACHABLE();
}

uint64_t db_table_published_sum(const struct db *d)
{
    return d->view.state.files[DB_SET_MAIN].sum;
}
