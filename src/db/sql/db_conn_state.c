/* db_conn_state.c — saves and restores what entries change outside the database: the three counters
 * that SQL can read, the digest, and the index of the last entry that changed data. Before a batch
 * is repeated, these values must be as they were before the first attempt.
 *
 * SQLite has a function to set last_insert_rowid(). total_changes() is replaced by a function of
 * this module and corrected (db_exec_context.c). changes() can be set only by changing rows: this
 * many rows of a temporary table are changed. */
#include "db_int.h"

void db_conn_state_save(const struct db *d, struct db_conn_state *s)
{
    ASSERT(d->writer);
    s->digest = d->digest;
    s->foreign_keys = d->foreign_keys;
    s->changed_index = d->changed_index;
    s->rowid = sqlite3_last_insert_rowid(d->writer);
    s->changes = sqlite3_changes64(d->writer);
    s->total = sqlite3_total_changes64(d->writer) + d->total_shift;
}

static int change_rows(struct db *d, int64_t count)
{
    char sql[400];

    ASSERT(count >= 0);
    /* Inserts one row and updates it, so the size of the table does not depend on count. */
    (void)snprintf(sql, sizeof(sql),
                   "CREATE TEMP TABLE rq_changes(x INTEGER PRIMARY KEY);"
                   "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c)"
                   " INSERT INTO temp.rq_changes SELECT 1 FROM c WHERE true LIMIT %lld"
                   " ON CONFLICT DO UPDATE SET x=1;"
                   "DROP TABLE temp.rq_changes;",
                   (long long)count);
    int rc = db_exec_internal(&d->authorizer, sql, NULL);
    ASSERT(rc || sqlite3_changes64(d->writer) == count);
    return rc;
}

int db_conn_state_restore(struct db *d, const struct db_conn_state *s)
{
    int rc = 0;

    db_context_statement();
    if (sqlite3_changes64(d->writer) != s->changes)
        rc = change_rows(d, s->changes);
    sqlite3_set_last_insert_rowid(d->writer, s->rowid);
    d->total_shift = s->total - sqlite3_total_changes64(d->writer);
    d->digest = s->digest;
    d->foreign_keys = s->foreign_keys;
    d->changed_index = s->changed_index;
    ASSERT(sqlite3_last_insert_rowid(d->writer) == s->rowid);
    return rc;
}
