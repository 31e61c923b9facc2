/* db_page_sums.c — the checksum of each version of each page of a replicated file
 * (docs/decisions/0038).
 *
 *   pages[7].last ─► frames[9] ─► frames[4] ─► 0: pages[7].crc, the version before the WAL
 *
 * Readers find a page through these tables, whose links have a parity bit. The writer finds it
 * through the WAL index, and the tables tell independently which checksum it must have. So a read
 * fails if the page, the WAL index or the tables are damaged, even if it finds an intact older
 * version. Checkpoints do not change the tables, so their mistakes are found too.
 *
 * The checksum of a whole file is the sum of wire_page_share() over its pages. Each entry of the log
 * contains it. */
#include "db_int.h"

#include <rq/util/crc.h>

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
            c->sum += wire_page_share((uint32_t)(c->bytes / DB_PAGE_BYTES), c->crc);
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
static struct db_page_sum *page_of(struct db_page_sums *s, uint32_t frame)
{
    ASSERT(frame > 0);
    ASSERT(frame < s->frame_cap);
    const uint32_t number = db_page_sums_page(s, frame);
    if (number < s->page_cap)
        return &s->pages[number];
    s->is_damaged = true;
    return &s->pages[0];
}

static void frame_link(struct db_page_sums *s, struct db_frame_sum sum)
{
    const uint32_t frame = ++s->frame_count;

    s->frames[frame] = sum;
    s->frames[frame].previous = page_of(s, frame)->last;
    page_of(s, frame)->last = db_link_put(frame);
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
    frame_link(s, (struct db_frame_sum){.crc = crc, .page = db_link_put(number)});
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
    /* Unlink the frames that stay, move the checksums of the dropped frames to their pages, and
     * then link the remaining frames again with their new numbers. */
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
    const bool is_last = last > 0 && last <= s->frame_count && db_page_sums_page(s, last) == number;
    uint32_t at = is_last ? last : db_link_get(page.last);

    /* Follow the frames of the page from new to old. Any other order, or page, shows damage. */
    uint32_t later = s->frame_count + 1;
    while (at > 0) {
        if (at >= later || db_page_sums_page(s, at) != number)
            return false;
        if (at <= last)
            break;
        later = at;
        at = db_link_get(s->frames[at].previous);
    }
    *frame = at;
    *crc = at ? s->frames[at].crc : page.crc;
    return !s->is_damaged;
}

int db_page_sums_damaged(const struct db_files *f)
{
    env_error(f->env, "store", "%s: the checksums of the pages are damaged in memory", f->path);
    return ERR_CORRUPT;
}
