/* db_reindex.c — rebuilds indexes whose content another version of SQLite may have computed
 * differently: indexes on expressions, on virtual generated columns, and partial indexes. With the
 * old content, an UPDATE of such a row fails with "database disk image is malformed". Called before
 * the first write of a leader whose build is not that of the last one (db_batch.c).
 *
 * Source: https://sqlite.org/lang_reindex.html */
#include "db_int.h"

/* For all indexes of a database. The limit of a request could be too short for an ordinary index. */
enum { BASE_S = 10 * 60, BYTES_PER_S = 1024 * 1024 };

/* An index that cannot be rebuilt stays as it is: all other writes remain possible. */
static int rebuild(struct db *d, const char *name, const struct db_limit *limit,
                   struct err_text *why)
{
    sqlite3 *conn = d->writer.conn;
    char *sql = sqlite3_mprintf("REINDEX main.\"%w\"", name);
    struct db_undo before;

    db_undo_save(d, &before);
    db_context_statement();
    db_limit_set(d, limit);
    mem_mode_set(MEM_COUNTED); /* a passing shortage must not leave an outdated index */
    bool ok = sql && sqlite3_exec(conn, sql, NULL, NULL, NULL) == SQLITE_OK;
    db_limit_set(d, NULL);
    int rc = db_exec_context()->machine_rc;
    sqlite3_free(sql);
    if (rc == ERR_IO || rc == ERR_CORRUPT)
        return rc;
    /* A loaded file has a collation of another program. No statement can change this index. */
    if (rc || (!ok && sqlite3_extended_errcode(conn) != SQLITE_ERROR_MISSING_COLLSEQ))
        env_error(d->env, "store",
                  "the index %s cannot be rebuilt for SQLite %s: %s. If it needs an extension, add "
                  "that to -extensions-path; otherwise remove the cause and run REINDEX",
                  name, sqlite3_libversion(), rc ? err_text_of(rc) : sqlite3_errmsg(conn));
    if (rc)
        db_undo_restore(d, &before);
    return db_writer_open(d, why);
}

int db_reindex(struct db *d, struct err_text *why)
{
    enum db_authorizer_mode mode = d->writer.authorizer.mode;
    sqlite3_stmt *find = NULL;
    struct buf names;
    bool allowed;

    ASSERT(db_writer_is_idle(&d->writer));
    int rc = db_settings_allow_maintenance(d, &allowed);
    if (rc)
        return rc;
    buf_init(&names, LIMIT_ENTRY_BYTES);
    d->writer.authorizer.mode = DB_AUTHORIZER_OFF;
    if (sqlite3_prepare_v2(d->writer.conn, DB_COMPUTED_INDEXES_SQL, -1, &find, NULL) == SQLITE_OK)
        while (sqlite3_step(find) == SQLITE_ROW)
            (void)buf_append(&names, sqlite3_column_text(find, 0),
                             (size_t)sqlite3_column_bytes(find, 0) + 1);
    (void)sqlite3_finalize(find);
    d->writer.authorizer.mode = mode;
    rc = db_exec_context()->machine_rc ? db_exec_context()->machine_rc : names.failed;
    struct slice all = buf_slice(&names);
    if (!allowed && all.len > 0)
        env_warn(d->env, "store",
                 "%sthe indexes on expressions are not rebuilt for SQLite %s, because the setting "
                 "maintenance is off: run PRAGMA integrity_check, and REINDEX if that is needed",
                 text_or(d->config.label, ""), sqlite3_libversion());
    const uint64_t seconds = BASE_S + db_files_bytes(&d->files) / BYTES_PER_S;
    const struct db_limit limit = {.deadline_ns = env_now_ns(d->env) + seconds * ENV_S_NS};
    for (size_t at = 0; allowed && rc == 0 && at < all.len;
         at += strlen((const char *)all.data + at) + 1)
        rc = rebuild(d, (const char *)all.data + at, &limit, why);
    buf_fini(&names);
    return rc;
}
