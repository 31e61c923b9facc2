/* db_journal.c — stores the changed rows of each entry for an online migration (rq/db/journal.h). The table
 * is in the file of the idempotency keys, so it is replicated, and clients cannot access it.
 *
 *   journal(number, log_index, wall, total, sum_before, sum_after, changes)
 *     number: the commit number; log_index: as in struct db_journal; wall: the clock of the writes
 *     total: the bytes of this row and all earlier ones
 *     sum_before, sum_after: as db_journal_sum; changes: see db_change.c
 *
 * A migration must not make the application's writes fail. So an entry gets no row if its changes are too
 * many, or if the table is full. The sums show the reader that it is missing. */
#include "db_change_int.h"

#include <rq/util/clamp.h>

enum {
    TOTAL_BYTES = 64 * 1024 * 1024, /* or a quarter of the database, if that is more */
    ROW_BYTES = 64,                 /* beside the changes */
    SMALL_FILE_PAGES = 256,
    VACUUMED_BYTES_MAX = 8 * 1024 * 1024, /* of the keys; the entry has all their pages */
};

static const char table_sql[] =
    "CREATE TABLE IF NOT EXISTS journal(number INTEGER PRIMARY KEY, log_index, wall, total,"
    " sum_before, sum_after, changes)";

static const char insert_sql[] =
    "INSERT INTO journal SELECT ?1, ?2, ?3, total, ?4, ?5, ?8 FROM (SELECT ?6 + ifnull("
    "(SELECT total FROM journal ORDER BY number DESC LIMIT 1), 0) AS total) WHERE total <= ?7";

static uint64_t total_bytes_max(const struct db *d)
{
    enum { DATABASE_SHARE = 4, MEMORY_SHARE = 16 };
    const uint64_t file_bytes = d->writer.state.files[DB_SET_MAIN].page_count * DB_PAGE_BYTES;
    const uint64_t max = min_u64(max_u64(TOTAL_BYTES, file_bytes / DATABASE_SHARE),
                                 db_temp_working_bytes(&d->temp) / DATABASE_SHARE);
    const struct mem_budget *budget = d->keys.files.memory.budget; /* NULL: the file is on disk */

    if (!budget)
        return max;
    /* The journal gives way to the application's own pages, and to the work of the migration. */
    const uint64_t spare = budget->plan.budget - min_u64(budget->plan.budget, budget->pages);
    return min_u64(max, spare / MEMORY_SHARE);
}

static int sum_get(struct db *d, struct db_position at, const struct db_replicated *state,
                   uint64_t *sum)
{
    uint8_t first[DB_PAGE_BYTES];
    uint32_t crc = 0;
    const int rc = db_wal_read(&d->files, at, 1, first, &crc);

    *sum = db_journal_sum(state, crc);
    return rc;
}

static int row_insert(struct db *d, const uint64_t sums[DB_SIDES])
{
    const struct db_writer *writer = &d->writer;
    const struct slice changes = buf_slice(&writer->journal.changes);
    const uint64_t numbers[] = {db_commit_number(&writer->base.state),
                                writer->journal.log_index,
                                (uint64_t)writer->wall_ns,
                                sums[DB_BEFORE],
                                sums[DB_AFTER],
                                changes.len + ROW_BYTES,
                                total_bytes_max(d)};
    const int count = sizeof(numbers) / sizeof(numbers[0]);
    sqlite3_stmt *insert = NULL;
    const int rc = sqlite3_prepare_v2(d->keys.conn, insert_sql, -1, &insert, NULL);

    if (rc != SQLITE_OK)
        return db_machine_code(rc);
    for (int i = 0; i < count; i++)
        (void)sqlite3_bind_int64(insert, i + 1, (sqlite3_int64)numbers[i]);
    db_value_bind(insert, count + 1, &(struct db_value){.type = DB_BLOB, .bytes = changes});
    (void)sqlite3_step(insert);
    return db_statement_finish(insert, true);
}

static int journal_append(struct db *d)
{
    struct db_writer *writer = &d->writer;
    const struct buf *changes = &writer->journal.changes;
    uint64_t sums[DB_SIDES];

    int rc = sum_get(d, writer->base.at[DB_SET_MAIN], &writer->base.state, &sums[DB_BEFORE]);
    rc = rc ? rc : sum_get(d, db_wal_tip(&d->files), &writer->state, &sums[DB_AFTER]);
    if (rc || changes->failed || (buf_len(changes) == 0 && sums[DB_BEFORE] == sums[DB_AFTER]))
        return rc;
    writer->journal.is_removed = false;
    rc = db_idempotency_keys_open(&d->keys, &d->config);
    rc = rc ? rc : db_exec(d->keys.conn, table_sql, NULL);
    return rc ? rc : row_insert(d, sums);
}

/* Without the VACUUM, only further keys would use the pages again. */
static int journal_remove(struct db *d)
{
    const struct db_keys_sum *keys = &d->writer.state.keys;
    const uint32_t page_count = db_wal_tip(&d->keys.files).page_count;

    if (page_count == 1) /* the file has no table */
        return 0;
    int rc = db_idempotency_keys_open(&d->keys, &d->config);
    if (rc)
        return rc;
    rc = sqlite3_table_column_metadata(d->keys.conn, "main", "journal", NULL, NULL, NULL, NULL,
                                       NULL, NULL);
    if (rc != SQLITE_OK)
        return rc == SQLITE_ERROR ? db_exec_context()->machine_rc : db_machine_code(rc);
    const bool shrinks = page_count > SMALL_FILE_PAGES &&
                         keys->bytes + keys->count * 2 * LIMIT_KEY_BYTES <= VACUUMED_BYTES_MAX;
    return db_exec(d->keys.conn, shrinks ? "DROP TABLE journal;VACUUM" : "DROP TABLE journal",
                   NULL);
}

int db_journal_store(struct db *d)
{
    struct db_journal *j = &d->writer.journal;

    if (d->writer.file.on) /* that entry cannot have pages */
        return 0;
    if (j->records)
        return journal_append(d);
    if (j->is_removed)
        return 0;
    j->is_removed = true; /* also after a failure, which must not refuse each further write */
    return journal_remove(d);
}
