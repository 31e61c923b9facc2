/* db_page_sums.c — the place and the checksum of each version of each page of a replicated file
 * (docs/decisions/0038).
 *
 *   pages[7].last ─► blocks[9] ─► blocks[4] ─► 0: pages[7].crc, the version in the main file
 *
 * Pages are found through these tables, whose links and positions have a parity bit. SQLite's writer
 * finds a page through the WAL index, and the tables tell independently whether that is the right
 * frame. So a read fails if the page, the WAL index or the tables are damaged, even if it finds an
 * intact older version.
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

/* ---- links ----------------------------------------------------------------------------------- */

static uint64_t position_put(uint64_t position)
{
    return position << 1 | (uint64_t)__builtin_parityll(position);
}

static uint64_t position_of(const struct db_block *b) /* UINT64_MAX: it is damaged */
{
    return __builtin_parityll(b->position) ? UINT64_MAX : b->position >> 1;
}

/* Returns the block to which a link of this page leads. It must have an earlier version than the one
 * at position `later`; any other order, or page, shows damage and gives NULL. link: not 0. */
static struct db_block *block_at(const struct db_page_sums *s, uint32_t link, uint32_t number,
                                 uint64_t later)
{
    const uint32_t block = db_link_get(link);

    if (block > s->base + s->frame_count)
        return NULL;
    struct db_block *b = &s->blocks[block];
    return db_link_get(b->page) == number && position_of(b) < later ? b : NULL;
}

/* Follows the versions of a page from `link` on, from new to old. Returns the first link that leads to
 * a version of the state `view`, or is 0; NULL: the tables are damaged. */
static uint32_t *link_find(const struct db_page_sums *s, uint32_t *link, uint32_t number,
                           uint64_t view)
{
    for (uint64_t later = UINT64_MAX; *link != 0;) {
        struct db_block *b = block_at(s, *link, number, later);
        if (!b)
            return NULL;
        later = position_of(b);
        if (later <= view)
            break;
        link = &b->previous;
    }
    return link;
}

/* A damaged page number leads to element 0, which no page uses. */
static struct db_page_sum *page_of(struct db_page_sums *s, uint32_t block)
{
    ASSERT(block > 0);
    ASSERT(block < s->block_cap);
    const uint32_t number = db_link_get(s->blocks[block].page);
    if (number < s->page_cap)
        return &s->pages[number];
    s->is_damaged = true;
    return &s->pages[0];
}

/* ---- lookups --------------------------------------------------------------------------------- */

static struct db_version version_of(const struct db_page_sums *s, uint32_t number, uint32_t block)
{
    const struct db_page_sum *page = &s->pages[number < s->page_cap ? number : 0];
    struct db_version v = {.block = block,
                           .crc = page->crc,
                           .serial = page->serial,
                           .is_newest = db_link_get(page->last) == block};

    if (block != 0) {
        v.crc = s->blocks[block].crc;
        v.serial = s->blocks[block].serial;
        v.position = position_of(&s->blocks[block]);
    }
    return v;
}

bool db_page_sums_find(const struct db_page_sums *s, uint64_t view, uint32_t number,
                       struct db_version *out)
{
    const bool is_frame = view > s->dropped && view - s->dropped <= s->frame_count;
    const uint32_t frame = is_frame ? (uint32_t)(view - s->dropped) : 0;
    uint32_t first = s->pages[number < s->page_cap ? number : 0].last;

    /* Callers that visit each frame would otherwise pass all later versions of its page. */
    if (is_frame && db_page_sums_page(s, frame) == number)
        first = db_link_put(s->base + frame);
    const uint32_t *link = link_find(s, &first, number, view);
    *out = version_of(s, number, link ? db_link_get(*link) : 0);
    return link && !s->is_damaged;
}

bool db_page_sums_previous(const struct db_page_sums *s, uint32_t frame, uint64_t *position)
{
    const uint32_t number = db_page_sums_page(s, frame), link = s->blocks[s->base + frame].previous;
    const struct db_block *b = link ? block_at(s, link, number, s->dropped + frame) : NULL;

    *position = b ? position_of(b) : 0;
    return number < s->page_cap && (b || link == 0) && !s->is_damaged;
}

uint32_t db_page_sums_block(struct db_page_sums *s, uint32_t block, struct db_version *out)
{
    ASSERT(block > 0);
    ASSERT(block <= s->base + s->frame_count);
    const uint32_t number = db_link_get(s->blocks[block].page);
    if (number == 0)
        return 0;
    *out = version_of(s, number, block);
    s->is_damaged |= number >= s->page_cap || out->position == UINT64_MAX;
    return s->is_damaged ? 0 : number;
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* Returns the table with an element `at`; NULL: memory is short. New elements are zeros. */
static void *table_grow(void *table, uint32_t *cap, size_t element_bytes, uint32_t at)
{
    if (at < *cap)
        return table;
    const uint64_t count = (uint64_t)at + at / 8 + 128;
    uint8_t *grown = count <= DB_LINK_MAX ? mem_realloc(table, count * element_bytes) : NULL;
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

int db_page_sums_append(struct db_page_sums *s, uint32_t number, uint32_t crc)
{
    const uint32_t block = s->base + s->frame_count + 1;
    struct db_block *blocks = table_grow(s->blocks, &s->block_cap, sizeof(*blocks), block);

    if (!blocks)
        return ERR_NOMEM;
    s->blocks = blocks;
    if (number >= s->page_cap && db_page_sums_set(s, number, 0))
        return ERR_NOMEM;
    s->frame_count++;
    blocks[block] = (struct db_block){.crc = crc,
                                      .serial = ++s->serial,
                                      .page = db_link_put(number),
                                      .previous = s->pages[number].last,
                                      .position = position_put(s->dropped + s->frame_count)};
    s->pages[number].last = db_link_put(block);
    return 0;
}

void db_page_sums_overwrite(struct db_page_sums *s, uint32_t frame, uint32_t crc)
{
    ASSERT(frame > 0);
    ASSERT(frame <= s->frame_count);
    s->blocks[s->base + frame].crc = crc;
    s->blocks[s->base + frame].serial = ++s->serial;
}

void db_page_sums_truncate(struct db_page_sums *s, uint32_t frame_count)
{
    for (; s->frame_count > frame_count; s->frame_count--) {
        const uint32_t block = s->base + s->frame_count;
        page_of(s, block)->last = s->blocks[block].previous;
    }
}

/* ---- checkpoints ----------------------------------------------------------------------------- */

/* Frees the block to which a link leads, and makes the link lead to the version before. */
static void block_free(struct db_page_sums *s, uint32_t *link)
{
    struct db_block *b = &s->blocks[db_link_get(*link)];

    *link = b->previous;
    *b = (struct db_block){.page = 0};
    s->kept--;
}

/* Frees the versions of a page from `link` on, except for the one that the state `held` has. later: the
 * position of the version that has the link. */
static void older_versions_free(struct db_page_sums *s, uint32_t *link, uint32_t number,
                                uint64_t later, uint64_t held)
{
    while (*link != 0) {
        const struct db_block *b = block_at(s, *link, number, later);
        s->is_damaged |= !b;
        if (!b || (position_of(b) <= held && held < later))
            return;
        later = position_of(b);
        block_free(s, link);
    }
}

/* The main file has the version of the page in the state `copied`, which is still in a block. */
static void copied_versions_free(struct db_page_sums *s, uint32_t number, uint64_t copied)
{
    uint32_t *link = link_find(s, &s->pages[number].last, number, copied);

    if (!link || *link == 0) {
        s->is_damaged = true;
        return;
    }
    s->pages[number].crc = s->blocks[db_link_get(*link)].crc;
    s->pages[number].serial = s->blocks[db_link_get(*link)].serial;
    older_versions_free(s, link, number, UINT64_MAX, 0);
}

void db_page_sums_sweep(struct db_page_sums *s, uint32_t frames, uint64_t copied, uint64_t held)
{
    ASSERT(frames <= s->frame_count);
    ASSERT(held == 0 || copied <= held);
    s->base += frames;
    s->kept += frames;
    s->dropped += frames;
    s->frame_count -= frames;
    for (uint32_t block = 1; block <= s->base; block++) {
        struct db_block *b = &s->blocks[block];
        const uint64_t position = position_of(b);
        const uint32_t number = db_link_get(b->page);
        s->is_damaged |= number >= s->page_cap || position == UINT64_MAX;
        if (s->is_damaged)
            return;
        if (number != 0 && position <= copied)
            copied_versions_free(s, number, copied);
        else if (number != 0)
            older_versions_free(s, &b->previous, number, position, held);
    }
}

void db_page_sums_move(struct db_page_sums *s, uint32_t from, uint32_t to)
{
    const struct db_block b = s->blocks[from];
    uint32_t *link = link_find(s, &page_of(s, from)->last, db_link_get(b.page), position_of(&b));

    ASSERT(to > 0);
    ASSERT(to < from);
    s->is_damaged |= !link || db_link_get(*link) != from;
    if (s->is_damaged)
        return;
    *link = db_link_put(to);
    s->blocks[to] = b;
    s->blocks[from] = (struct db_block){.page = 0};
}

void db_page_sums_rebase(struct db_page_sums *s, uint32_t base)
{
    ASSERT(base < s->base);
    for (uint32_t frame = 1; frame <= s->frame_count; frame++)
        db_page_sums_move(s, s->base + frame, base + frame);
    s->base = base;
}

int db_page_sums_damaged(const struct db_files *f)
{
    env_error(f->env, "store", "%s: the checksums of the pages are damaged in memory", f->path);
    return ERR_CORRUPT;
}
