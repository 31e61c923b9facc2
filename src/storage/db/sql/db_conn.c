/* db_conn.c — opens a connection with the settings of this module, and executes internal SQL. */
#include "db_int.h"

#include <rq/db/memory.h>
#include <rq/util/clamp.h>

/* SQLite's code alone never shows that the machine has failed: a client's schema can make any
 * statement fail, also with SQLITE_CORRUPT or SQLITE_IOERR. Pages with valid checksums are equal on
 * all nodes, so neither a stop nor a repair would help. */
int db_machine_code(int sqlite_rc)
{
    struct db_exec_context *now = db_exec_context();

    ASSERT(sqlite_rc != SQLITE_OK);
    if (now->machine_rc)
        return now->machine_rc;
    if ((sqlite_rc & 0xFF) == SQLITE_NOMEM)
        return ERR_NOMEM;
    if (sqlite_rc == SQLITE_INTERRUPT) /* the limit of a write also interrupts internal SQL */
        return ERR_CANCELED;
    now->sql_error = sqlite3_errstr(sqlite_rc);
    return ERR_SQL;
}

/* SQLite reports every failure of the VFS as an I/O error. */
static const char *error_of(sqlite3 *conn)
{
    return db_exec_context()->machine_rc == ERR_CORRUPT ? err_text_of(ERR_CORRUPT)
                                                        : sqlite3_errmsg(conn);
}

int db_exec(sqlite3 *conn, const char *sql, struct err_text *why)
{
    ASSERT(conn);
    int rc = sqlite3_exec(conn, sql, NULL, NULL, NULL);
    return rc == SQLITE_OK ? 0 : err_set(why, db_machine_code(rc), "%s: %s", sql, error_of(conn));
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

struct wire_settings db_settings_published(const struct db_files *files)
{
    return wire_settings_unpack(atomic_load(&files->settings));
}

uint8_t db_digits_possible(uint8_t wanted)
{
    const int version = sqlite3_libversion_number();
    const bool has_option = version >= 3052000 && version < 3055000;

    return has_option ? wanted : file_digits_of((uint32_t)version);
}

void db_digits_set(sqlite3 *conn, uint8_t digits)
{
    if (digits)
        (void)sqlite3_db_config(conn, FILE_DIGITS_OPTION, (int)digits, NULL);
}

/* Size limits of a statement. They are low enough for every supported machine. */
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

static void tokenizer_refuse(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_error(c, "not authorized to use function: fts3_tokenizer", -1);
}

/* SQLite's fts3_tokenizer() returns and accepts addresses, so no connection has it, whether or not
 * an authorizer is active. */
static int tokenizer_replace(sqlite3 *conn)
{
    int rc = SQLITE_OK;

    for (int argc = 1; rc == SQLITE_OK && argc <= 2; argc++)
        rc = sqlite3_create_function(conn, "fts3_tokenizer", argc, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                     NULL, tokenizer_refuse, NULL, NULL);
    return rc;
}

/* A transaction keeps its changed pages in memory beyond cache_size, so that it writes each only once.
 * A larger cache_size would also enlarge sorts, which then call no progress handler for seconds.
 * SQLite 3.40 turns spilling off if the number is a multiple of 256, so it is turned on afterwards. */
static int write_cache_set(sqlite3 *conn, const struct db_config *config)
{
    const uint64_t share = config->share_bytes ? config->share_bytes : UINT64_MAX;
    const uint64_t pages = min_u64(db_memory_plan(config)->write_cache, share) / DB_PAGE_BYTES;
    char sql[64];

    if (pages <= config->cache_pages)
        return 0;
    (void)snprintf(sql, sizeof(sql), "PRAGMA cache_spill=%u;PRAGMA cache_spill=ON",
                   (unsigned)pages);
    return db_exec(conn, sql, NULL);
}

static int set_up(struct env *e, sqlite3 *conn, const struct db_config *config, bool writer,
                  struct err_text *why)
{
    enum { BUSY_TIMEOUT_MS = 5000 };
    char sql[256];

    /* First, because a PRAGMA or an extension reads the schema, possibly while a commit is published. */
    (void)sqlite3_busy_timeout(conn, BUSY_TIMEOUT_MS);
    /* Each execution of a statement allocates its cursors and values. */
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_LOOKASIDE, NULL, 1200, 24);
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
    /* An extension may replace these functions, but not the limits and functions after it. */
    if (db_regexp_install(conn) || db_vector_functions_install(conn) ||
        db_vector_search_install(conn))
        return err_set(why, ERR_NOMEM, "no memory for the functions of a connection");
    int rc = db_extensions_install(e, conn, why);
    if (rc)
        return rc;
    set_limits(conn);
    if (db_functions_install(conn) || tokenizer_replace(conn))
        return err_set(why, ERR_NOMEM, "no memory for the functions of a connection");
    (void)sqlite3_extended_result_codes(conn, 1);
    /* A reader never commits, so it keeps SQLite's default of wal_autocheckpoint, which tools
     * compare (reference/clients.md, "Applications on a mount"). The first read of the schema fixes
     * the text encoding. */
    (void)snprintf(sql, sizeof(sql),
                   "PRAGMA synchronous=OFF;PRAGMA temp_store=FILE;PRAGMA recursive_triggers=OFF;"
                   "PRAGMA cache_size=%u;PRAGMA foreign_keys=OFF;%s",
                   config->cache_pages,
                   writer ? "PRAGMA wal_autocheckpoint=0;SELECT 1 FROM sqlite_schema"
                          : "PRAGMA cache_spill=OFF;PRAGMA query_only=ON");
    rc = db_exec(conn, sql, NULL);
    if (rc == 0 && writer)
        rc = write_cache_set(conn, config);
    return rc ? err_set(why, rc, "%s", error_of(conn)) : 0;
}

/* Opening reads the schema and the statistics, and often has no client whose time limit applies. So
 * the number of page fetches is limited instead: an intact file needs each page only a few
 * times. */
static int set_up_bounded(struct db_files *files, sqlite3 *conn, const struct db_config *config,
                          bool writer, struct err_text *why)
{
    enum { FETCHES_MIN = 1000, FETCHES_PER_PAGE = 8, PAGE_BYTES_MIN = 512 };
    struct db_exec_context *now = db_exec_context();
    const uint64_t pages =
        db_files_bytes(files) / (db_files_are_replicated(files) ? DB_PAGE_BYTES : PAGE_BYTES_MIN);
    const uint64_t max = FETCHES_MIN + FETCHES_PER_PAGE * pages;

    ASSERT(now->page_fetches_max == 0);
    now->page_fetches_max = max < INT32_MAX ? (uint32_t)max : INT32_MAX;
    int rc = set_up(files->env, conn, config, writer, why);
    if (now->page_fetches > now->page_fetches_max && now->machine_rc == ERR_CANCELED) {
        now->machine_rc = 0;
        now->sql_error = "the pages of the schema or of its statistics are malformed";
        rc = err_set(why, ERR_SQL, "%s", now->sql_error);
    }
    now->page_fetches_max = now->page_fetches = 0;
    return rc;
}

int db_conn_open(struct db_files *files, const struct db_config *config, enum db_conn_kind kind,
                 sqlite3 **out, struct err_text *why)
{
    bool writer = kind == DB_CONN_WRITER;
    int access = writer || kind == DB_CONN_CHECKING ? SQLITE_OPEN_READWRITE : SQLITE_OPEN_READONLY;

    ASSERT(!writer || db_files_are_replicated(files));
    db_vfs_opening(files);
    int rc = sqlite3_open_v2(files->path, out, SQLITE_OPEN_NOMUTEX | access,
                             writer ? db_vfs_writer_name : db_vfs_reader_name);
    if (rc != SQLITE_OK) {
        rc = err_set(why, db_machine_code(rc), "cannot open the database: %s", sqlite3_errstr(rc));
    } else {
        db_digits_set(*out, db_settings_published(files).real_digits);
        sqlite3_progress_handler(*out, DB_PROGRESS_STEPS, db_work_on_progress, NULL);
        rc = set_up_bounded(files, *out, config, writer, why);
    }
    db_vfs_opening(NULL);
    return db_exec_context()->machine_rc ? db_exec_context()->machine_rc : rc;
}

bool db_foreign_keys_are_on(sqlite3 *conn)
{
    int on = 0;

    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_FKEY, -1, &on);
    return on;
}

void db_foreign_keys_set(sqlite3 *conn, bool on)
{
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_FKEY, (int)on, NULL);
}

uint64_t db_schema_bytes(sqlite3 *conn)
{
    int bytes = 0, most = 0;

    (void)sqlite3_db_status(conn, SQLITE_DBSTATUS_SCHEMA_USED, &bytes, &most, 0);
    return (uint32_t)bytes;
}

/* Each connection keeps a copy of the schema, and a node cannot refuse to open a database. So a
 * large schema must be refused before it is committed. */
int db_schema_size_check(uint64_t bytes, struct err_text *why)
{
    const struct mem_account *account = mem_scope_account();
    const uint64_t max = account ? account->budget->plan.schema : UINT64_MAX;

    if (bytes <= max)
        return 0;
    return err_set(
        why, ERR_SQL,
        "the schema of this database would take more than %llu MB, a sixteenth of the node's "
        "memory: drop tables, views or triggers, or give the nodes more memory",
        (unsigned long long)max >> 20);
}

int db_statistics_check(sqlite3 *conn, struct buf *roots, struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    bool differs = false;

    int rc = sqlite3_prepare_v2(
        conn,
        "SELECT rootpage, sql FROM main.sqlite_schema WHERE lower(tbl_name) GLOB 'sqlite_stat[14]'",
        -1, &s, NULL);
    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW) {
        const uint32_t root = (uint32_t)sqlite3_column_int64(s, 0);
        const struct slice sql = slice_str(text_or((const char *)sqlite3_column_text(s, 1), ""));
        differs |= sql_has_word(sql, "AS") || sql_has_word(sql, "INDEX") ||
                   sql_has_word(sql, "PRIMARY") || sql_has_word(sql, "UNIQUE");
        if (roots && root)
            db_append_u32(roots, root);
    }
    rc = rc == SQLITE_OK ? sqlite3_finalize(s) : rc;
    if (rc != SQLITE_OK)
        return err_set(why, db_machine_code(rc), "%s", error_of(conn));
    if (differs)
        return err_set(why, ERR_SQL,
                       "a table of statistics is not as ANALYZE creates it: drop "
                       "sqlite_stat1 and sqlite_stat4");
    return 0;
}

/* Closes the file of a schema without SQLite's knowledge; see db_conn_close. */
static void file_abandon(sqlite3 *conn, const char *schema)
{
    sqlite3_file *file = NULL;

    if (sqlite3_file_control(conn, schema, SQLITE_FCNTL_FILE_POINTER, &file) || !file->pMethods)
        return;
    if (strcmp(schema, "main") == 0)
        (void)file->pMethods->xShmUnmap(file, 0);
    (void)file->pMethods->xClose(file);
}

/* SQLite refuses to close a connection that has a prepared statement. Extensions and virtual tables
 * can leave one, depending on the schema, and only its owner may finalize it. Such a connection
 * gives up its locks, files and caches, and is never used again; the rest of its memory is lost. */
void db_conn_close(sqlite3 *conn)
{
    if (sqlite3_close(conn) == SQLITE_OK)
        return;
    (void)sqlite3_set_authorizer(conn, NULL, NULL);
    sqlite3_progress_handler(conn, 0, NULL, NULL);
    for (sqlite3_stmt *s = sqlite3_next_stmt(conn, NULL); s; s = sqlite3_next_stmt(conn, s))
        (void)sqlite3_reset(s);
    (void)sqlite3_exec(conn, "ROLLBACK", NULL, NULL, NULL);
    (void)sqlite3_exec(conn, "PRAGMA writable_schema=RESET", NULL, NULL, NULL);
    (void)sqlite3_db_release_memory(conn);
    file_abandon(conn, "temp");
    file_abandon(conn, "main");
}
