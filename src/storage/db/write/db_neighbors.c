/* db_neighbors.c — finds the pages from which a page has received cells, so that its delta can copy
 * them (rq/wire/delta.h). Called by db_delta_make.c. A wrong result only makes a delta larger.
 *
 * If a leaf of a b-tree is full, SQLite moves cells between it and its siblings. A page can only
 * lose its first or its last cells that way. The outermost cell of an index moves to the parent, so
 * the second and the second last cell identify the former page (sqlite.org/fileformat2.html §1.6).
 */
#include "db_int.h"

#include <rq/util/crc.h>
#include <rq/util/endian.h>

enum { LEAF_OF_INDEX = 10, LEAF_OF_TABLE = 13, COUNT_AT = 3, POINTERS_AT = 8, CELL_BYTES_MAX = 64 };
enum { CELLS_MIN = 4, CHANGED_MIN = 4, CHANGED_MAX = 1024, SLOTS_PER_PAGE = 16 };

struct db_outer_cell {
    uint32_t hash, page;
};

/* Returns 0 unless the page is a leaf with enough cells. */
static size_t cell_count(const uint8_t *page)
{
    size_t count = get_be16(page + COUNT_AT);
    bool is_leaf = page[0] == LEAF_OF_INDEX || page[0] == LEAF_OF_TABLE;

    return is_leaf && count >= CELLS_MIN && POINTERS_AT + 2 * count <= DB_PAGE_BYTES ? count : 0;
}

/* The first byte of a short cell is the size of its payload. */
static uint32_t cell_hash(const uint8_t *page, size_t cell)
{
    size_t at = get_be16(page + POINTERS_AT + 2 * cell) % DB_PAGE_BYTES;
    size_t len = page[at] < CELL_BYTES_MAX ? page[at] + 1U : CELL_BYTES_MAX;

    return crc32c(0, page + at, at + len <= DB_PAGE_BYTES ? len : 0);
}

static bool has_same_ends(const uint8_t *old, const uint8_t *now)
{
    return cell_count(old) > 0 && cell_hash(old, 1) == cell_hash(now, 1) &&
           cell_hash(old, cell_count(old) - 2) == cell_hash(now, cell_count(now) - 2);
}

/* Fills the hash table with the outer cells that the changed pages had before. */
static int outer_cells_read(struct db_files *f, struct db_position base, struct db_changed *c)
{
    uint32_t slots = c->count * SLOTS_PER_PAGE;
    uint8_t old[DB_PAGE_BYTES];

    c->outer_cells = mem_zalloc(mem_array_bytes(slots, sizeof(*c->outer_cells)));
    if (!c->outer_cells)
        return ERR_NOMEM;
    for (uint32_t i = 0; i < c->count && c->pages[i] >> 32 <= base.page_count; i++) {
        uint32_t number = (uint32_t)(c->pages[i] >> 32);
        int rc = db_wal_read(f, base, number, old, NULL);
        if (rc)
            return rc;
        for (size_t end = 0; end < 2 && cell_count(old) > 0; end++) {
            uint32_t hash = cell_hash(old, end ? cell_count(old) - 2 : 1);
            c->outer_cells[hash % slots] = (struct db_outer_cell){hash, number};
        }
    }
    return 0;
}

int db_neighbors_find(struct db_files *f, struct db_position base, struct db_changed *c,
                      const uint8_t *old, const uint8_t *now, struct wire_page *p)
{
    size_t count = cell_count(now);

    if (count == 0 || c->count < CHANGED_MIN || c->count > CHANGED_MAX || has_same_ends(old, now))
        return 0;
    int rc = c->outer_cells ? 0 : outer_cells_read(f, base, c);
    for (size_t i = 0; rc == 0 && i < count && p->neighbor_count < WIRE_NEIGHBORS_MAX; i++) {
        uint32_t hash = cell_hash(now, i);
        const struct db_outer_cell found = c->outer_cells[hash % (c->count * SLOTS_PER_PAGE)];
        if (found.page != 0 && found.hash == hash && found.page != p->number &&
            found.page != p->neighbors[0])
            p->neighbors[p->neighbor_count++] = found.page;
    }
    return rc;
}
