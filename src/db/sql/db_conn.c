/* db_conn.c — opens a connection with the settings of this module, and executes internal SQL. db.c
 * opens the writer's connection with it, db_query.c those of the readers. */
#include "db_int.h"

void db_fold(uint64_t *digest, uint64_t value)
{
    *digest = prng_mix(*digest, value);
}

int db_machine_code(int sqlite_rc)
{
    ASSERT(sqlite_rc != SQLITE_OK);
    switch (sqlite_rc & 0xFF) {
    case SQLITE_NOMEM:
        return ERR_NOMEM;
    case SQLITE_FULL:
        return ERR_NOSPC;
    case SQLITE_INTERRUPT: /* the limit of a write also interrupts internal SQL */
        return ERR_CANCELED;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
        return ERR_CORRUPT;
    default:
        return ERR_IO;
    }
}

int db_exec(sqlite3 *conn, const char *sql, struct err_text *why)
{
    ASSERT(conn);
    int rc = sqlite3_exec(conn, sql, NULL, NULL, NULL);
    return rc == SQLITE_OK ? 0
                           : err_set(why, db_machine_code(rc), "%s: %s", sql, sqlite3_errmsg(conn));
}

int db_exec_internal(struct db_authorizer *g, const char *sql, struct err_text *why)
{
    enum db_authorizer_mode mode = g->mode;

    g->mode = DB_AUTHORIZER_OFF;
    int rc = db_exec(g->conn, sql, why);
    g->mode = mode;
    return rc;
}

int db_query_integer(struct db_authorizer *g, const char *sql, int *out)
{
    sqlite3_stmt *s = NULL;
    enum db_authorizer_mode mode = g->mode;

    g->mode = DB_AUTHORIZER_OFF;
    int rc = sqlite3_prepare_v2(g->conn, sql, -1, &s, NULL);
    if (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        *out = sqlite3_column_int(s, 0);
    if (rc == SQLITE_OK)
        rc = sqlite3_finalize(s);
    g->mode = mode;
    return rc == SQLITE_OK ? 0 : db_machine_code(rc);
}

/* Size limits of a statement. They are equal on all nodes, and low enough for every supported
 * machine. */
static void set_limits(sqlite3 *conn)
{
    (void)sqlite3_limit(conn, SQLITE_LIMIT_LENGTH, LIMIT_ENTRY_BYTES * 4);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_SQL_LENGTH, LIMIT_ENTRY_BYTES);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_COLUMN, 2000);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_EXPR_DEPTH, 1000);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_COMPOUND_SELECT, 500);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_VDBE_OP, 250000000);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_FUNCTION_ARG, 100);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_ATTACHED, 1); /* VACUUM needs one attached database */
    (void)sqlite3_limit(conn, SQLITE_LIMIT_LIKE_PATTERN_LENGTH, 50000);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_VARIABLE_NUMBER, LIMIT_PARAMS_PER_STATEMENT);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_TRIGGER_DEPTH, 1000);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_WORKER_THREADS, 0);
}

static int set_up(sqlite3 *conn, const struct db_config *config, const int64_t *total_shift,
                  bool fresh, bool spills, struct err_text *why)
{
    char sql[512];

    /* Each execution of a statement allocates its cursors and values. */
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_LOOKASIDE, NULL, 1200, 24);
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
    /* First, so that the limits and functions below replace those of an extension. */
    int rc = db_extensions_install(conn, why);
    if (rc)
        return rc;
    set_limits(conn);
    if (db_functions_install(conn, total_shift))
        return err_set(why, ERR_NOMEM, "cannot install functions");
    (void)sqlite3_extended_result_codes(conn, 1);
    (void)snprintf(sql, sizeof(sql),
                   "%sPRAGMA synchronous=OFF;PRAGMA cache_spill=%s;"
                   "PRAGMA temp_store=FILE;PRAGMA recursive_triggers=OFF;PRAGMA cache_size=%u;"
                   "PRAGMA foreign_keys=OFF;PRAGMA busy_timeout=5000;%s",
                   /* A reader never commits, so the value 1000 has no effect. It is SQLite's
                    * default, which tools compare (http-api.md §19.5). */
                   /* The WAL is truncated to this size after a large commit. */
                   total_shift ? "PRAGMA journal_mode=WAL;PRAGMA wal_autocheckpoint=0;"
                                 "PRAGMA journal_size_limit=67108864;"
                               : "",
                   spills ? "ON" : "OFF", config->cache_pages,
                   /* The first read of the schema fixes the text encoding. */
                   !total_shift ? "PRAGMA query_only=ON;"
                   : fresh      ? "PRAGMA user_version=0;SELECT 1 FROM sqlite_schema;"
                                : "SELECT 1 FROM sqlite_schema;");
    return db_exec(conn, sql, why);
}

static int conn_open(struct db_files *files, const struct db_config *config,
                     const int64_t *total_shift, int access, sqlite3 **out, struct err_text *why)
{
    bool writer = total_shift != NULL, fresh = files->stores[DB_SLOT_MAIN].size == 0;
    int flags = SQLITE_OPEN_NOMUTEX | access;

    db_vfs_opening(files);
    int rc =
        sqlite3_open_v2(files->path, out, flags, writer ? db_vfs_writer_name : db_vfs_reader_name);
    rc = rc == SQLITE_OK ? set_up(*out, config, total_shift, fresh, writer && files->spills, why)
                         : err_set(why, db_machine_code(rc), "cannot open the database: %s",
                                   sqlite3_errstr(rc));
    db_vfs_opening(NULL);
    /* Recorded by the VFS or the allocator; more precise than SQLite's code. */
    int machine = db_exec_context()->machine_rc;
    return machine ? machine : rc;
}

int db_conn_open(struct db_files *files, const struct db_config *config, const int64_t *total_shift,
                 sqlite3 **out, struct err_text *why)
{
    int access = total_shift ? SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE : SQLITE_OPEN_READONLY;

    return conn_open(files, config, total_shift, access, out, why);
}

int db_conn_open_with_checks(struct db_files *files, const struct db_config *config, sqlite3 **out,
                             struct err_text *why)
{
    return conn_open(files, config, NULL, SQLITE_OPEN_READWRITE, out, why);
}
