/* db_reindex.c — rebuilds indexes whose content another version of SQLite may have computed
 * differently: indexes on expressions, on virtual generated columns, and partial indexes. With the
 * old content, an UPDATE of such a row fails with "database disk image is malformed". Called before
 * the first write of a leader whose build is not that of the last one (db_batch.c).
 *
 * Source: https://sqlite.org/lang_reindex.html */
#include "db_int.h"

/* cid -2 is an expression of an index; hidden 2 is a virtual generated column. */
static const char find_sql[] =
    "SELECT DISTINCT i.name FROM sqlite_schema t, pragma_index_list(t.name) i,"
    " pragma_index_xinfo(i.name) x LEFT JOIN pragma_table_xinfo(t.name) c ON c.cid=x.cid"
    " WHERE t.type='table' AND t.rootpage>0 AND (x.cid=-2 OR i.partial OR c.hidden=2)";

/* An index that cannot be rebuilt stays as it is: all other writes remain possible. */
static int rebuild(struct db *d, const char *name)
{
    sqlite3 *conn = d->writer.conn;
    char *sql = sqlite3_mprintf("REINDEX main.\"%w\"", name);
    int rc = sql ? sqlite3_exec(conn, sql, NULL, NULL, NULL) : SQLITE_NOMEM;

    sqlite3_free(sql);
    /* A loaded file has a collation of another program. No statement can change this index. */
    if (rc != SQLITE_OK && sqlite3_extended_errcode(conn) != SQLITE_ERROR_MISSING_COLLSEQ)
        env_log(d->env, "store",
                "the index %s cannot be rebuilt for SQLite %s: %s. If it needs an extension, add "
                "that to -extensions-path; otherwise correct the rows and run REINDEX",
                name, sqlite3_libversion(), sqlite3_errmsg(conn));
    return db_exec_context()->machine_rc;
}

int db_reindex(struct db *d)
{
    enum db_authorizer_mode mode = d->writer.authorizer.mode;
    sqlite3_stmt *find = NULL;
    struct buf names;
    int rc = 0;

    buf_init(&names, LIMIT_ENTRY_BYTES);
    d->writer.authorizer.mode = DB_AUTHORIZER_OFF;
    if (sqlite3_prepare_v2(d->writer.conn, find_sql, -1, &find, NULL) == SQLITE_OK)
        while (sqlite3_step(find) == SQLITE_ROW)
            (void)buf_append(&names, sqlite3_column_text(find, 0),
                             (size_t)sqlite3_column_bytes(find, 0) + 1);
    (void)sqlite3_finalize(find);
    rc = db_exec_context()->machine_rc ? db_exec_context()->machine_rc : names.failed;
    struct slice all = buf_slice(&names);
    for (size_t at = 0; rc == 0 && at < all.len; at += strlen((const char *)all.data + at) + 1)
        rc = rebuild(d, (const char *)all.data + at);
    d->writer.authorizer.mode = mode;
    buf_fini(&names);
    return rc;
}
