/* db_wal.c — determines when SQLite restarts its WAL. SQLite then uses its random generator, which
 * also chooses rowids after 2^63−1. With a page cache that spills, it would restart the WAL in the
 * middle of a statement, and the following random numbers of the statement would differ between
 * nodes (docs/decisions/0001).
 *
 *   all frames are in the main file ─► an internal transaction writes the next frame,
 *   and restarts the WAL if no reader needs it ─► entries
 *
 * SQLite restarts the WAL only in a transaction that has the first read lock. A checkpoint may end
 * at any time, so for entries db_shm.c refuses this lock to the writer's connection, which then
 * takes another one. */
#include "db_int.h"

int db_wal_begin(struct db *d)
{
    enum db_authorizer_mode mode = d->authorizer.mode;
    char sql[64];
    int version = 0;

    if (!d->files.spills || !db_pages_all_copied(&d->files))
        return 0;
    db_context_statement();
    int rc = db_query_integer(&d->authorizer, "PRAGMA user_version", &version);
    /* Writes page 1 with its current content. */
    (void)snprintf(sql, sizeof(sql), "PRAGMA user_version=%d", version);
    d->authorizer.mode = DB_AUTHORIZER_OFF;
    d->files.wal_may_begin = true;
    if (rc == 0)
        rc = db_exec(d->writer, sql, NULL);
    d->files.wal_may_begin = false;
    d->authorizer.mode = mode;
    return rc && db_exec_context()->machine_rc ? db_exec_context()->machine_rc : rc;
}
