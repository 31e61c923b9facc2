/* db_page_sums.c — the checksum of each version of each page of a replicated file
 * (docs/decisions/0038).
 *
 *   pages[7].last ─► frames[9] ─► frames[4] ─► 0: pages[7].crc, the version before the WAL
 *
 * The WAL index tells where a page is. These tables tell, independently, which checksum it has in a
 * view. So a read fails if the page, the WAL index or the tables are damaged, even if it finds an
 * intact older version. Checkpoints do not change the tables, so their mistakes are found too.
 *
 * The checksum of a whole file is the sum of db_page_share() over its pages. Each entry of the log
 * contains it. */
#include "db_int.h"

#include <rq/util/crc.h>

uint64_t db_page_share(uint32_t number, uint32_t crc)
{
    return number == DB_LOCK_PAGE ? 0 : prng_mix(number, crc);
}

void db_checksum_add(struct db_checksum *c, struct slice bytes)
{
    ASSERT(c->bytes % DB_PAGE_BYTES != 0 || c->crc == 0);
    for (size_t at = 0; at < bytes.len;) {
        size_t len = DB_PAGE_BYTES - (size_t)(c->bytes % DB_PAGE_BYTES);
        len = len < bytes.len - at ? len : bytes.len - at;
        c->crc = crc32c(c->crc, bytes.data + at, len);
        c->bytes += len;
        at += len;
        if (c->bytes % DB_PAGE_BYTES == 0) {
            c->sum += db_page_share((uint32_t)(c->bytes / DB_PAGE_BYTES), c->crc);
            c->crc = 0;
        }
    }
}

/* ---- the tables ------------------------------------------------------------------------------ */

/* Returns the table with an element `at`; NULL: memory is short. New elements are zeros. */
static void *table_grow(void *table, uint32_t *cap, size_t element_bytes, uint32_t at)
{
    if (at < *cap)
        return table;
    const uint64_t count = (uint64_t)at + at / 2 + 256;
    uint8_t *grown = count <= UINT32_MAX ? mem_realloc(table, count * element_bytes) : NULL;
    if (!grown)
        return NULL;
    memset(grown + *cap * element_bytes, 0, (count - *cap) * element_bytes);
    *cap = (uint32_t)count;
    return grown;
}

int db_page_sums_set(struct db_page_sums *s, uint32_t number, uint32_t crc)
{
    struct db_page_sum *pages = table_grow(s->pages, &s->page_cap, sizeof(*pages), number);

    if (!pages)
        return ERR_NOMEM;
    s->pages = pages;
    pages[number].crc = crc;
    return 0;
}

/* A damaged page number leads to element 0, which no page uses. */
static struct db_page_sum *page_of(const struct db_page_sums *s, uint32_t frame)
{
    ASSERT(frame > 0);
    ASSERT(frame < s->frame_cap);
    return &s->pages[s->frames[frame].page < s->page_cap ? s->frames[frame].page : 0];
}

static void frame_link(struct db_page_sums *s, struct db_frame_sum sum)
{
    const uint32_t frame = ++s->frame_count;

    s->frames[frame] = sum;
    s->frames[frame].previous = page_of(s, frame)->last;
    page_of(s, frame)->last = frame;
}

int db_page_sums_append(struct db_page_sums *s, uint32_t number, uint32_t crc)
{
    struct db_frame_sum *frames =
        table_grow(s->frames, &s->frame_cap, sizeof(*frames), s->frame_count + 1);

    if (!frames)
        return ERR_NOMEM;
    s->frames = frames;
    if (number >= s->page_cap && db_page_sums_set(s, number, 0))
        return ERR_NOMEM;
    frame_link(s, (struct db_frame_sum){.crc = crc, .page = number});
    return 0;
}

void db_page_sums_truncate(struct db_page_sums *s, uint32_t frame_count)
{
    for (; s->frame_count > frame_count; s->frame_count--)
        page_of(s, s->frame_count)->last = s->frames[s->frame_count].previous;
}

void db_page_sums_drop(struct db_page_sums *s, uint32_t frames)
{
    const uint32_t last = s->frame_count;

    ASSERT(frames <= last);
    db_page_sums_truncate(s, frames);
    for (uint32_t frame = 1; frame <= frames; frame++)
        *page_of(s, frame) = (struct db_page_sum){.crc = s->frames[frame].crc};
    s->frame_count = 0;
    for (uint32_t frame = frames + 1; frame <= last; frame++)
        frame_link(s, s->frames[frame]);
    ASSERT(s->frame_count == last - frames);
}

bool db_page_sums_find(const struct db_page_sums *s, uint32_t last, uint32_t number,
                       uint32_t *frame, uint32_t *crc)
{
    const struct db_page_sum page = s->pages[number < s->page_cap ? number : 0];
    const bool is_last = last > 0 && last <= s->frame_count && s->frames[last].page == number;
    uint32_t at = is_last ? last : page.last;

    for (uint32_t later = s->frame_count + 1; at > 0; later = at, at = s->frames[at].previous) {
        if (at >= later || s->frames[at].page != number)
            return false;
        if (at <= last)
            break;
    }
    *frame = at;
    *crc = at ? s->frames[at].crc : page.crc;
    return true;
}

/* ---- pages ----------------------------------------------------------------------------------- */

int db_page_read(struct db_files *f, uint64_t view, uint32_t number, uint32_t frame, uint8_t *page,
                 uint32_t *crc)
{
    const uint64_t offset = db_page_offset(number, frame);
    size_t got = 0;

    ASSERT(f->wal.tip); /* only replicated files have checksums */
    sqlite3_mutex_enter(f->mutex);
    uint32_t version = 0, expected = f->wal.sums.first_page_crc;
    const bool known =
        view == DB_NO_VIEW || (view >= f->wal.dropped &&
                               db_page_sums_find(&f->wal.sums, (uint32_t)(view - f->wal.dropped),
                                                 number, &version, &expected));
    int rc = db_backing_read(&f->stores[frame ? DB_SLOT_WAL : DB_SLOT_MAIN], page, DB_PAGE_BYTES,
                             offset, &got);
    sqlite3_mutex_leave(f->mutex);
    if (crc)
        *crc = expected;
    if (rc || (known && got == DB_PAGE_BYTES && crc32c(0, page, DB_PAGE_BYTES) == expected))
        return rc;
    env_error(f->env, "store", "%s%s: offset %llu: %s %u is damaged%s", f->path,
              frame ? "-wal" : "", (unsigned long long)offset, frame ? "frame" : "page",
              frame ? frame : number,
              known && version == frame ? "" : ", or the WAL index has led to a wrong version");
    return ERR_CORRUPT;
}

int db_main_page_write(struct db_files *f, uint32_t number, const uint8_t *page)
{
    int rc =
        db_backing_write(&f->stores[DB_SLOT_MAIN], page, DB_PAGE_BYTES, db_page_offset(number, 0));

    if (rc == 0 && number == 1)
        f->wal.sums.first_page_crc = crc32c(0, page, DB_PAGE_BYTES);
    return rc;
}
