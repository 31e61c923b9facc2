/* db_erase_pages.c — overwrites the unused bytes of a database file with zeros: free pages, gaps between
 * cells, and the ends of overflow pages. No byte moves.
 *
 *   follow the b-trees and the freelist, and note the uses of each page ─► rewrite the pages
 *
 * The file may be damaged in any way. A page with several uses keeps the bytes of all of them, and a
 * page with a malformed cell keeps all its bytes, so that queries have the same results as before.
 *
 * Source: https://sqlite.org/fileformat2.html §1.5 to §1.8 */
#include "db_btree_int.h"
#include "db_erase_int.h"

enum { FREEBLOCK_AT = 1 }; /* in the header of a page */

struct page_use {
    uint16_t first_bytes; /* so many are in use as an overflow page, a trunk or a pointer map */
    bool in_btree;
};

struct walk {
    struct env_file *file;
    const atomic_bool *canceled;
    uint32_t page_count;
    size_t usable;           /* bytes of a page */
    struct page_use *uses;   /* by page number */
    uint64_t overflow_pages; /* that were followed */
    uint8_t page[DB_PAGE_BYTES];
};

static bool exists(const struct walk *w, uint32_t number)
{
    return number >= 1 && number <= w->page_count;
}

static int page_read(const struct walk *w, uint32_t number, uint8_t *to, size_t len)
{
    size_t got = 0;

    ASSERT(exists(w, number));
    if (atomic_load(w->canceled))
        return ERR_CANCELED;
    const int rc = env_file_read(w->file, to, len, db_page_offset(number), &got);
    return rc == 0 && got != len ? ERR_IO : rc;
}

/* ---- a page of a b-tree ---------------------------------------------------------------------- */

/* Copies the bytes that are in use. Returns false if the page is malformed. */
static bool btree_page_copy(const struct walk *w, const struct db_btree_page *p, uint8_t *to)
{
    memcpy(to, w->page, p->pointers + 2 * p->cell_count);
    for (size_t i = 0; i < p->cell_count; i++) {
        const struct db_btree_cell c = db_btree_cell_get(p, i);
        if (c.to > w->usable)
            return false;
        memcpy(to + c.from, w->page + c.from, c.to - c.from);
    }
    /* The header of each free block stays. Their offsets must ascend, which also ends a cycle. */
    for (size_t at = get_be16(w->page + p->head + FREEBLOCK_AT), before = 0;
         at > before && at + 4 <= w->usable; at = get_be16(w->page + at)) {
        memcpy(to + at, w->page + at, 4);
        before = at;
    }
    return true;
}

/* ---- the uses of pages ----------------------------------------------------------------------- */

static void first_bytes_note(struct walk *w, uint32_t number, uint64_t bytes)
{
    bytes = bytes < w->usable ? bytes : w->usable;
    if (bytes > w->uses[number].first_bytes)
        w->uses[number].first_bytes = (uint16_t)bytes;
}

/* Notes the used bytes of the overflow chain that begins at this page and has so many bytes of
 * payload. The limit on all chains together ends the cycles of a damaged file. */
static int overflow_follow(struct walk *w, uint32_t number, uint64_t bytes, struct err_text *why)
{
    uint8_t next[4];

    for (; exists(w, number); bytes -= w->usable - 4) {
        first_bytes_note(w, number, 4 + bytes);
        if (bytes <= w->usable - 4)
            break;
        if (++w->overflow_pages > 2 * (uint64_t)w->page_count)
            return err_set(why, ERR_INVALID, "its rows are larger than its file");
        const int rc = page_read(w, number, next, sizeof(next));
        if (rc)
            return rc;
        number = get_be32(next);
    }
    return 0;
}

/* Notes all pages of the b-trees, and their overflow pages. stack: the u32 pages that are still to
 * be visited, at first the roots. */
static int btrees_follow(struct walk *w, struct buf *stack, struct err_text *why)
{
    struct db_btree_page p;
    int rc = 0;

    while (rc == 0 && !stack->failed && buf_len(stack) > 0) {
        const uint32_t number = get_u32(buf_slice(stack).data + buf_len(stack) - 4);
        buf_truncate(stack, buf_len(stack) - 4);
        if (!exists(w, number) || w->uses[number].in_btree)
            continue;
        w->uses[number].in_btree = true;
        rc = page_read(w, number, w->page, DB_PAGE_BYTES);
        if (rc || !db_btree_page_get(&p, w->page, number, w->usable))
            continue;
        if (db_btree_is_interior(&p))
            db_append_u32(stack, db_btree_child(&p, p.cell_count));
        for (size_t i = p.cell_count; rc == 0 && i > 0; i--) { /* the first child is read first */
            const struct db_btree_cell c = db_btree_cell_get(&p, i - 1);
            if (c.child)
                db_append_u32(stack, c.child);
            rc = overflow_follow(w, c.overflow, c.overflow_bytes, why);
        }
    }
    return rc ? rc : stack->failed;
}

/* Notes the header, the pointer maps and the trunks of the freelist. */
static int header_follow(struct walk *w)
{
    int rc = page_read(w, 1, w->page, FILE_HEADER_BYTES);

    w->usable = DB_PAGE_BYTES - (size_t)w->page[FILE_RESERVED_BYTES_AT];
    first_bytes_note(w, 1, FILE_HEADER_BYTES);
    const bool has_pointer_maps = get_be32(w->page + FILE_AUTO_VACUUM_AT) != 0;
    const size_t pages_per_map = w->usable / 5;
    for (uint64_t map = 2; has_pointer_maps && map < w->page_count; map += pages_per_map + 1) {
        const uint64_t number = map == DB_LOCK_PAGE ? map + 1 : map;
        first_bytes_note(w, (uint32_t)number, w->usable);
    }
    uint32_t trunk = get_be32(w->page + FILE_FREELIST_AT);
    for (uint32_t count = 0; rc == 0 && exists(w, trunk) && count < w->page_count; count++) {
        rc = page_read(w, trunk, w->page, 8);
        first_bytes_note(w, trunk, 8 + 4 * (uint64_t)get_be32(w->page + 4));
        trunk = get_be32(w->page);
    }
    return rc;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* Rewrites the page with only the bytes that are in use, and its reserved bytes. */
static int page_erase(struct walk *w, uint32_t number)
{
    const struct page_use use = w->uses[number];
    uint8_t kept[DB_PAGE_BYTES] = {0};
    struct db_btree_page p;

    const int rc = page_read(w, number, w->page, DB_PAGE_BYTES);
    if (rc)
        return rc;
    if (use.in_btree && db_btree_page_get(&p, w->page, number, w->usable) &&
        !btree_page_copy(w, &p, kept))
        return 0;
    memcpy(kept, w->page, use.first_bytes);
    memcpy(kept + w->usable, w->page + w->usable, DB_PAGE_BYTES - w->usable);
    if (memcmp(kept, w->page, DB_PAGE_BYTES) == 0)
        return 0;
    return env_file_write(w->file, kept, DB_PAGE_BYTES, db_page_offset(number));
}

int db_erase_pages(struct env *e, const struct db_erase *config, struct buf *roots, uint64_t *bytes,
                   struct err_text *why)
{
    struct walk w = {.canceled = config->limits.canceled};

    int rc = env_file_open(e, config->path, 0, &w.file);
    rc = rc ? rc : env_file_size(w.file, bytes);
    if (rc == 0) {
        w.page_count = (uint32_t)(*bytes / DB_PAGE_BYTES);
        w.uses = mem_zalloc(mem_array_bytes(((size_t)w.page_count + 1), sizeof(*w.uses)));
        rc = w.uses ? header_follow(&w) : ERR_NOMEM;
    }
    rc = rc ? rc : btrees_follow(&w, roots, why);
    for (uint32_t i = 0; rc == 0 && i < w.page_count; i++)
        rc = page_erase(&w, i + 1);
    mem_free(w.uses);
    env_file_close(w.file);
    return rc;
}
