/* db_index_check.c — verifies that a program has computed the entries of an index as this SQLite
 * does. Only rows that have changed, or whose entries have, are looked up (db_index.c). A page does
 * not name its table, so each such rowid is tried in each table. Called by db_page_commit.c. */
#include "db_int.h"

#include <stdlib.h>

int db_index_check_prepare(struct db *d)
{
    struct db_writer *writer = &d->writer;
    const enum db_authorizer_mode mode = writer->authorizer.mode;

    buf_reset(&writer->checks.indexes, 0);
    db_context_statement();
    writer->authorizer.mode = DB_AUTHORIZER_OFF;
    int rc = db_index_list(writer->conn, DB_COMPUTED_INDEXES_SQL, NULL, &writer->checks.indexes);
    writer->authorizer.mode = mode;
    return rc;
}

/* Returns true if the program's transaction has written a page. digits: its number, in decimal. */
static bool has_written_page(const struct db *d, const char *digits)
{
    const struct db_files *f = &d->files;
    uint32_t number = 0;

    for (; *digits; digits++)
        number = number * 10 + (uint32_t)(*digits - '0');
    for (uint64_t at = d->writer.held.at[DB_SET_MAIN].frames; at < db_wal_tip(f).frames; at++)
        if (db_wal_page_of(f, (uint32_t)(at - f->wal.sums.dropped) + 1) == number)
            return true;
    return false;
}

static int rowid_compare(const void *a, const void *b)
{
    const uint64_t x = get_u64(a), y = get_u64(b);

    return (x > y) - (x < y);
}

/* A row is listed for its table and for each of its indexes. */
static void duplicates_remove(struct buf *rowids)
{
    const size_t len = buf_len(rowids);
    size_t kept = 8;

    if (len == 0 || rowids->failed)
        return;
    uint8_t *all = rowids->data + rowids->start;
    qsort(all, len / 8, 8, rowid_compare);
    for (size_t at = 8; at < len; at += 8) {
        if (rowid_compare(all + kept - 8, all + at) == 0)
            continue;
        memmove(all + kept, all + at, 8);
        kept += 8;
    }
    buf_truncate(rowids, kept);
}

int db_index_check(struct db *d, struct err_text *why)
{
    struct db_page_parts *parts = &d->writer.parts;
    struct slice list = buf_slice(&d->writer.checks.indexes);
    struct db_index index;
    bool agrees = true;

    duplicates_remove(&parts->rowids);
    const struct slice rowids = buf_slice(&parts->rowids);
    db_context_statement();
    while (agrees && !d->writer.limit_rc && db_index_next(&list, &index)) {
        /* All rows are checked if the index may be new, or if its changed rows are not known. */
        const bool has_rowid = index.rowid[0] != '\0';
        const bool rowids_suffice = has_rowid && !parts->changes_schema && !parts->lacks_rowids;
        const bool all =
            parts->rowids.failed || (!rowids_suffice && has_written_page(d, index.root_page));
        if (all || (has_rowid && rowids.len > 0))
            agrees = db_index_agrees(d->writer.conn, &index, all ? NULL : &rowids);
    }
    int rc = db_exec_context()->machine_rc ? db_exec_context()->machine_rc : d->writer.limit_rc;
    if (rc || agrees)
        return rc;
    return err_set(why, ERR_SQL,
                   "SQLite %s of the leader computes other entries for the index %.100s; "
                   "change its expression, or use the same functions and real_digits (the "
                   "database has %d; SQLite has 17 since 3.52, else 15)",
                   sqlite3_libversion(), index.name, d->writer.authorizer.database.real_digits);
}
