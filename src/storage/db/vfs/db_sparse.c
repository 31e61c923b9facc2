/* db_sparse.c — the content of a file that stays in memory until it needs a real one (db_config.lazy).
 *
 * Each chunk has the size and the place of one frame of a WAL, and a missing one reads as zeros. So the
 * frames that nobody reads any more can be freed, and a database whose writes change the same few pages
 * needs no file operation between its snapshots. */
#include "db_int.h"
#include <rq/util/mem_region.h>

enum { SHIFT = WAL_FRAME_BYTES - WAL_HEADER_BYTES }; /* chunk 0 ends with the header */

static size_t chunk_at(uint64_t offset)
{
    return (size_t)((offset + SHIFT) / WAL_FRAME_BYTES);
}

/* Memory is limited by DB_SPARSE_CHUNKS, and a restart of the WAL must not fail. */
static uint8_t *chunk_create(struct db_backing *s, size_t i)
{
    if (i >= s->chunk_count) {
        const size_t count = 2 * i + 8;
        uint8_t **grown = mem_must_zalloc(count * sizeof(uint8_t *));
        if (s->chunks)
            memcpy(grown, s->chunks, s->chunk_count * sizeof(uint8_t *));
        mem_free(s->chunks);
        s->chunks = grown;
        s->chunk_count = s->chunk_cap = count;
    }
    s->sparse_count++;
    s->chunks[i] = mem_region_must_zalloc(WAL_FRAME_BYTES);
    return s->chunks[i];
}

static void chunk_free(struct db_backing *s, size_t i)
{
    if (i >= s->chunk_count || !s->chunks[i])
        return;
    mem_region_free(s->chunks[i]);
    s->chunks[i] = NULL;
    s->sparse_count--;
}

void db_sparse_copy(struct db_backing *s, uint8_t *bytes, size_t len, uint64_t offset, bool out)
{
    ASSERT(s->sparse);
    ASSERT(!s->file);
    for (size_t n; len > 0; bytes += n, offset += n, len -= n) {
        const size_t i = chunk_at(offset), at = (size_t)((offset + SHIFT) % WAL_FRAME_BYTES);
        uint8_t *chunk = i < s->chunk_count ? s->chunks[i] : NULL;
        n = WAL_FRAME_BYTES - at < len ? WAL_FRAME_BYTES - at : len;
        if (!out)
            memcpy((chunk ? chunk : chunk_create(s, i)) + at, bytes, n);
        else if (chunk)
            memcpy(bytes, chunk + at, n);
        else
            memset(bytes, 0, n);
    }
}

void db_sparse_truncate(struct db_backing *s, uint64_t size)
{
    const size_t last = chunk_at(size), at = (size_t)((size + SHIFT) % WAL_FRAME_BYTES);

    for (size_t i = at ? last + 1 : last; i < s->chunk_count; i++)
        chunk_free(s, i);
    if (last < s->chunk_count && s->chunks[last])
        memset(s->chunks[last] + at, 0, WAL_FRAME_BYTES - at);
    s->size = size;
}

/* Frees nothing during a snapshot: its pin is not in the list, and it may be copying a frame for a pin
 * that has just ended (db_retained.c). */
void db_sparse_free_frames(struct db_files *f)
{
    struct db_backing *s = &f->stores[DB_SLOT_WAL];
    struct db_wal *w = &f->wal;
    uint64_t oldest = db_wal_published(f).frames;

    if (!f->lazy || w->snapshot || w->freed == oldest)
        return;
    sqlite3_mutex_enter(f->mutex);
    for (struct list *l = w->pins.next; l != &w->pins; l = l->next) {
        const uint64_t frames = LIST_ENTRY(l, struct db_pin, link)->at.frames;
        oldest = frames < oldest ? frames : oldest;
    }
    if (w->freed < w->sums.dropped)
        w->freed = w->sums.dropped;
    /* Once every view contains a frame, no view needs the previous frame of the same page. */
    while (s->sparse && w->freed < oldest) {
        w->freed++;
        const uint32_t block = w->sums.base + (uint32_t)(w->freed - w->sums.dropped);
        const uint32_t previous = db_link_get(w->sums.blocks[block].previous);
        if (previous != 0)
            chunk_free(s, previous);
    }
    sqlite3_mutex_leave(f->mutex);
}
