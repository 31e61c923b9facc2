/* db_btree.c — reads b-tree pages without SQLite, to find out what a program has changed
 * (db_page_commit.c). A page may have any content.
 *
 * Source: https://sqlite.org/fileformat2.html §1.6, §1.7 */
#include "db_int.h"

#include <rq/util/endian.h>

enum { INDEX_INTERIOR = 2, INTERIOR = 5, INDEX_LEAF = 10, LEAF = 13 };
enum { COUNT_AT = 3, RIGHT_CHILD_AT = 8, RESERVED_BYTES_AT = 20 };

/* Returns the offset of cell i; 0: there is none. head: the offset of the page's header. */
static size_t cell_at(const uint8_t *page, size_t head, size_t i)
{
    const size_t pointer = head + (page[head] == LEAF || page[head] == INDEX_LEAF ? 8 : 12) + 2 * i;

    if (i >= get_be16(page + head + COUNT_AT) || pointer + 2 > DB_PAGE_BYTES)
        return 0;
    const size_t at = get_be16(page + pointer);
    return at + 4 <= DB_PAGE_BYTES ? at : 0;
}

/* Sets is_cell[offset] for each cell of a page other than the first. */
static void cells_mark(const uint8_t *page, bool is_cell[DB_PAGE_BYTES])
{
    for (size_t i = 0;; i++) {
        const size_t at = cell_at(page, 0, i);
        if (at == 0)
            return;
        is_cell[at] = true;
    }
}

void db_btree_changed_rowids(const uint8_t *old, const uint8_t *now, struct buf *out)
{
    bool was_cell[DB_PAGE_BYTES] = {false};
    uint8_t rowid[8];

    if (now[0] != LEAF)
        return;
    if (old[0] == LEAF)
        cells_mark(old, was_cell);
    for (size_t i = 0;; i++) {
        const size_t start = cell_at(now, 0, i);
        if (start == 0)
            break;
        size_t at = start;
        const uint64_t payload = db_varint_take(now, &at);
        put_u64(rowid, db_varint_take(now, &at));
        if (!was_cell[start] || payload > DB_PAGE_BYTES - at ||
            memcmp(old + start, now + start, at - start + (size_t)payload) != 0)
            (void)buf_append(out, rowid, sizeof(rowid));
    }
}

/* ---- entries of indexes ---------------------------------------------------------------------- */

static bool is_index(const uint8_t *page)
{
    return page[0] == INDEX_LEAF || page[0] == INDEX_INTERIOR;
}

/* Appends the last value of the record between `at` and `end`, if that is an integer. */
static void last_integer_add(const uint8_t *page, size_t at, size_t end, struct buf *out)
{
    enum { TYPE_REAL = 7, TYPE_ONE = 9 };
    static const uint8_t sizes[TYPE_ONE + 1] = {0, 1, 2, 3, 4, 6, 8, 8, 0, 0};
    const size_t start = at;
    const uint64_t header_bytes = db_varint_take(page, &at);
    uint64_t type = 0;
    uint8_t rowid[8];

    ASSERT(end <= DB_PAGE_BYTES);
    while (at < end && at - start < header_bytes)
        type = db_varint_take(page, &at);
    if (type == 0 || type == TYPE_REAL || type > TYPE_ONE || at + sizes[type] > end)
        return;
    at = end - sizes[type];
    uint64_t value = 0;
    if (type == TYPE_ONE) /* the constant 1, which has no bytes */
        value = 1;
    else if (at < end && page[at] >= 0x80) /* negative: extends the sign */
        value = UINT64_MAX;
    for (; at < end; at++)
        value = value << 8 | page[at];
    put_u64(rowid, value);
    (void)buf_append(out, rowid, sizeof(rowid));
}

bool db_btree_entry_rowids(const uint8_t *page, const uint8_t *other, struct buf *out)
{
    /* A record of up to LOCAL_MAX bytes has no overflow pages. A longer one has at least LOCAL_MIN
     * bytes in its page. Both hold for any number of reserved bytes. */
    enum {
        USABLE_MIN = DB_PAGE_BYTES - 255,
        LOCAL_MAX = (USABLE_MIN - 12) * 64 / 255 - 23,
        LOCAL_MIN = (USABLE_MIN - 12) * 32 / 255 - 23
    };

    if (!is_index(page))
        return true;
    bool in_other[DB_PAGE_BYTES] = {false}, complete = true;
    if (other[0] == page[0])
        cells_mark(other, in_other);
    for (size_t i = 0;; i++) {
        const size_t start = cell_at(page, 0, i);
        if (start == 0)
            break;
        size_t at = start + (page[0] == INDEX_INTERIOR ? 4 : 0);
        const uint64_t payload = db_varint_take(page, &at);
        const size_t end = at + (payload <= LOCAL_MAX ? (size_t)payload : LOCAL_MIN);
        if (end > DB_PAGE_BYTES ||
            (in_other[start] && memcmp(page + start, other + start, end - start) == 0))
            continue;
        if (payload <= LOCAL_MAX)
            last_integer_add(page, at, end, out);
        else
            complete = false;
    }
    return complete;
}

/* ---- the pages of the schema ----------------------------------------------------------------- */

static void number_add(struct buf *list, uint32_t number)
{
    if (number)
        db_append_u32(list, number);
}

/* Returns the first overflow page of the cell of a leaf; 0: none. */
static uint32_t overflow_of(const uint8_t *page, size_t at, size_t usable)
{
    const size_t max = usable - 35, min = (usable - 12) * 32 / 255 - 23;
    const uint64_t payload = db_varint_take(page, &at);

    (void)db_varint_take(page, &at);
    if (payload <= max)
        return 0;
    const size_t local = min + (size_t)((payload - min) % (usable - 4));
    at += local <= max ? local : min;
    return at + 4 <= DB_PAGE_BYTES ? get_be32(page + at) : 0;
}

/* Reads the page whose number is at this offset of the list. Only a cycle makes the list longer
 * than the file. */
static int listed_read(struct db *d, const struct buf *list, size_t at, uint8_t *page)
{
    const struct db_position tip = db_wal_tip(&d->files);
    const uint32_t number = get_u32(buf_slice(list).data + at);

    if (buf_len(list) / 4 > tip.page_count || number > tip.page_count || number == DB_LOCK_PAGE)
        return ERR_INVALID;
    return db_wal_read(&d->files, tip, number, page, NULL);
}

int db_btree_schema_pages(struct db *d, struct slice roots, struct buf *out)
{
    uint8_t page[DB_PAGE_BYTES];
    size_t next = 0, usable = DB_PAGE_BYTES;
    struct buf overflows;
    int rc = 0;

    buf_init(&overflows, LIMIT_ENTRY_BYTES);
    number_add(out, 1);
    (void)buf_append_slice(out, roots);
    /* `out` is also the queue of the pages to visit: first those of the b-trees, then overflow pages. */
    for (; next < buf_len(out); next += 4) {
        rc = listed_read(d, out, next, page);
        if (rc)
            break;
        size_t head = 0;
        if (next == 0) { /* page 1 begins with the header of the file */
            head = FILE_HEADER_BYTES;
            usable -= page[RESERVED_BYTES_AT];
        }
        if (page[head] == INTERIOR)
            number_add(out, get_be32(page + head + RIGHT_CHILD_AT));
        for (size_t i = 0;; i++) {
            const size_t at = cell_at(page, head, i);
            if (at == 0)
                break;
            if (page[head] == INTERIOR)
                number_add(out, get_be32(page + at));
            else
                number_add(&overflows, overflow_of(page, at, usable));
        }
    }
    if (rc == 0)
        rc = overflows.failed ? overflows.failed : buf_append_slice(out, buf_slice(&overflows));
    for (; rc == 0 && next < buf_len(out); next += 4) {
        rc = listed_read(d, out, next, page);
        if (rc == 0)
            number_add(out, get_be32(page)); /* the next page of the chain */
    }
    buf_fini(&overflows);
    return rc ? rc : out->failed;
}
