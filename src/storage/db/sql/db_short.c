/* db_short.c — a read connection on which no query can take long (internals/runtime.md, "Short reads").
 *
 * Counting instructions is not enough: SQLite cannot be interrupted within one, and one can call a
 * slow function or read a whole table. So each way to spend time has its own limit:
 *
 *   loops, query planning          progress handler
 *   instructions without a loop    SQLITE_LIMIT_VDBE_OP; a limit for the statements of a request
 *   PRAGMAs, changes               authorizer: only SELECT
 *   functions                      the connection has only some with linear cost
 *   collations                     the connection has only those of SQLite, which are linear
 *   virtual tables                 the connection has no modules; SQLITE_PREPARE_NO_VTAB
 *   large values                   SQLITE_LIMIT_LENGTH
 *   preparing, also of views       memory limit; limits for SELECTs and for the size of the schema;
 *                                  on the LOOP only simple queries (db_simple.c)
 *   count(*), overflow pages       limits for the pages from the cache and from the VFS
 *   the disk                       only pages that the operating system has cached are read
 *   locks                          no busy timeout; the VFS does not sleep
 *
 * Each limit makes the statement fail. No error of this connection reaches a client: the caller
 * repeats the query on an ordinary one. */
#include "db_int.h"

enum {
    STEPS_PER_CHECK = 100,
    CHECKS_MAX = 6,
    PROGRAM_STEPS_MAX = 400,
    TEXTS_MAX = 32,
    SELECTS_MAX = 32, /* that one request prepares, including subqueries and views */
    SCHEMA_BYTES_MAX = 1024 * 1024,
    PARSED_SCHEMA_BYTES_MAX = 8 * 1024 * 1024,
    TABLE_SCHEMA_BYTES_MAX = 64 * 1024, /* the SQL of one view, or of a table and its indexes */
    PAGE_FETCHES_MAX = 1024,
    PAGE_READS_MAX = 32,
    VALUE_BYTES_MAX = 16 * 1024,
    HEAP_BYTES_MAX = 512 * 1024,
    SKIP_SLOTS = 256,
    SKIP_COUNT = 32, /* a text that was not short is tried again after so many requests */
};

struct db_short {
    struct db_reader *reader;
    sqlite3_stmt *snapshot;  /* stepped once: it keeps a read transaction open */
    uint32_t checks;         /* calls of the progress handler for the current query */
    bool may_block;          /* see db_short_may_block */
    uint32_t selects;        /* that the current query has prepared */
    bool schema_is_small;    /* otherwise no query is tried */
    bool on_loop, needs_job; /* see db_short_query_on_loop */
    struct slice cached_sql; /* on the LOOP: the current text, if its statement is from the cache */
    struct db_simple simple;
    struct skipped_text {
        uint64_t hash;
        uint32_t count;
    } skipped[SKIP_SLOTS];
};

/* ---- limits ---------------------------------------------------------------------------------- */

static bool function_is_linear(const char *name)
{
    return text_is_one_of(slice_str(name),
                          "abs avg coalesce count date datetime hex ifnull iif length lower max "
                          "min nullif round substr sum total typeof unixepoch upper");
}

static bool may_prepare_on_loop(struct db_short *s, struct slice sql)
{
    s->needs_job |= !db_simple_is(&s->simple, sql);
    return !s->needs_job;
}

/* SQLite calls the authorizer for a SELECT before it resolves any name, so costly work can still be
 * refused here. SQLite also prepares cached statements again, for other parameters or after it has
 * read a newer schema than s->simple describes. */
static bool select_is_allowed(struct db_short *s)
{
    if (s->on_loop && !db_short_is_current(s))
        return false;
    if (s->cached_sql.len > 0 && !may_prepare_on_loop(s, s->cached_sql))
        return false;
    return ++s->selects <= SELECTS_MAX;
}

static int authorize(void *ctx, int action, const char *a, const char *b, const char *schema,
                     const char *view)
{
    struct db_short *s = ctx;
    bool allowed = (action == SQLITE_SELECT && select_is_allowed(s)) || action == SQLITE_READ ||
                   action == DB_AUTHORIZE_OWN + SQLITE_READ ||
                   (action == SQLITE_FUNCTION && b && function_is_linear(b));

    (void)schema;
    if (db_exec_context()->privileges && !db_privileges_allow(action, a, b, view))
        return SQLITE_DENY;
    if (s->reader->authorizer.collects_names)
        db_names_note(&s->reader->authorizer, action, a, b);
    return allowed ? SQLITE_OK : SQLITE_DENY;
}

static int on_progress(void *ctx)
{
    struct db_short *s = ctx;

    return ++s->checks >= CHECKS_MAX;
}

static void function_refuse(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_error_code(c, SQLITE_AUTH);
}

struct function {
    char name[64];
    int argument_count;
};

/* Appends a struct function for each scalar function that is not known to be linear. */
static bool costly_functions_list(sqlite3 *conn, struct buf *out)
{
    enum { NAME = 0, TYPE = 2, ARGUMENT_COUNT = 4 };
    sqlite3_stmt *list = NULL;
    bool ok = sqlite3_prepare_v2(conn, "PRAGMA function_list", -1, &list, NULL) == SQLITE_OK;

    while (ok && sqlite3_step(list) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(list, NAME);
        const char *type = (const char *)sqlite3_column_text(list, TYPE);
        const int count = sqlite3_column_int(list, ARGUMENT_COUNT);
        struct function f = {.argument_count = count < 0 ? -1 : count};
        ok = name && type && snprintf(f.name, sizeof(f.name), "%s", name) < (int)sizeof(f.name);
        if (ok && type[0] == 's' && !function_is_linear(name))
            ok = buf_append(out, &f, sizeof(f)) == 0;
    }
    /* A build of SQLite without this PRAGMA returns no rows. */
    return sqlite3_finalize(list) == SQLITE_OK && ok && buf_len(out) > 0;
}

/* SQLite does not call the authorizer for expressions of the schema, such as generated columns. A
 * built-in function cannot be deleted, so it is replaced by one that fails. All connections have the
 * same functions, and listing them takes longer than opening a connection, so d keeps the list. */
static bool costly_functions_remove(struct db *d, sqlite3 *conn)
{
    struct buf *list = &d->costly_functions;
    struct function f;
    bool ok = true;

    if (buf_len(list) == 0) {
        buf_init(list, HEAP_BYTES_MAX);
        ok = costly_functions_list(conn, list);
    }
    for (size_t at = 0; ok && at < buf_len(list); at += sizeof(f)) {
        memcpy(&f, buf_slice(list).data + at, sizeof(f));
        ok = sqlite3_create_function(conn, f.name, f.argument_count, DB_PURE_FUNCTION, NULL,
                                     function_refuse, NULL, NULL) == SQLITE_OK;
    }
    if (!ok) /* the list may be incomplete */
        buf_fini(list);
    return ok;
}

/* Sets s->schema_is_small; returns false after an error. No other limit covers a large schema. The
 * planner visits all columns and indexes of a table without allocating memory. And a statement that
 * finds the schema changed frees the whole schema. */
static bool schema_measure(struct db_short *s)
{
    char sql[256];
    int is_large = 0;

    (void)snprintf(sql, sizeof(sql),
                   "SELECT sum(n)>%d OR max(n)>%d FROM (SELECT sum(length(CAST(sql AS BLOB))) n "
                   "FROM sqlite_schema GROUP BY lower(tbl_name))",
                   SCHEMA_BYTES_MAX, TABLE_SCHEMA_BYTES_MAX);
    const int rc = db_query_integer(&s->reader->authorizer, sql, &is_large);
    s->schema_is_small = !is_large && db_schema_bytes(s->reader->conn) <= PARSED_SCHEMA_BYTES_MAX;
    return rc == 0;
}

/* The cache must be large enough that leaves do not displace the inner pages of large tables. It is
 * larger for a database on disk, where each miss is a system call. */
static uint32_t cache_pages(const struct db_config *c)
{
    const uint32_t pages = c->on_disk ? 2048 : 768;

    return pages < c->cache_pages ? pages : c->cache_pages;
}

/* Reads the schema, then sets the limits. */
static bool restrict_connection(struct db_short *s)
{
    sqlite3 *conn = s->reader->conn;
    char sql[128];

    ASSERT(s->reader->stmts.count == 0); /* all statements pass the new authorizer */
    (void)sqlite3_set_authorizer(conn, NULL, NULL);
    db_context_query(0);
    (void)snprintf(sql, sizeof(sql), "PRAGMA cache_size=%u", cache_pages(&s->reader->db->config));
    const bool ok =
        db_exec(conn, sql, NULL) == 0 && schema_measure(s) &&
        db_simple_read_schema(&s->simple, conn) && costly_functions_remove(s->reader->db, conn) &&
        sqlite3_prepare_v2(conn, "SELECT 1 FROM sqlite_schema", -1, &s->snapshot, NULL) ==
            SQLITE_OK;
    if (ok && !s->schema_is_small) /* frees the schema, which no query will use */
        (void)sqlite3_exec(conn, "PRAGMA writable_schema=RESET", NULL, NULL, NULL);
    db_context_idle();
    (void)sqlite3_set_authorizer(conn, authorize, s);
    sqlite3_progress_handler(conn, STEPS_PER_CHECK, on_progress, s);
    (void)sqlite3_busy_timeout(conn, 0);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_VDBE_OP, PROGRAM_STEPS_MAX);
    /* SQLite adds some modules, such as json_each, when a statement names them. */
    s->reader->stmts.prepare_flags = SQLITE_PREPARE_NO_VTAB;
    return ok && sqlite3_drop_modules(conn, NULL) == SQLITE_OK;
}

/* ---- connection ------------------------------------------------------------------------------ */

/* Returns true if the operating system cannot tell whether a read of the main file would block. */
static bool cache_is_unknown(const struct db *d)
{
    struct env_file *file = d->files.stores[DB_SLOT_MAIN].file;
    uint8_t byte;

    return file && env_file_read_cached(file, &byte, 1, 0) == ERR_NOT_SUPPORTED;
}

bool db_short_may_block(const struct db_short *s)
{
    return s->may_block;
}

void db_short_prefetch(struct db *d, uint32_t number)
{
    uint8_t page[DB_PAGE_BYTES];

    (void)db_published_read(&d->files, number, page); /* the query reports an error */
}

struct db_short *db_short_open(struct db *d)
{
    struct db_short *s = mem_zalloc(sizeof(*s));
    struct err_text why;

    if (s)
        s->may_block = cache_is_unknown(d);
    if (s && db_reader_open(d, &s->reader, &why) == 0 && restrict_connection(s))
        return s;
    db_short_close(s);
    return NULL;
}

void db_short_close(struct db_short *s)
{
    if (s && s->reader) {
        (void)sqlite3_finalize(s->snapshot);
        db_reader_close(s->reader);
    }
    mem_free(s);
}

bool db_short_is_current(const struct db_short *s)
{
    return s && s->reader->plans == atomic_load(&s->reader->db->plans);
}

/* ---- queries --------------------------------------------------------------------------------- */

static void limits_begin(struct db_short *s, int64_t wall_ns)
{
    db_context_query(wall_ns);
    db_exec_context()->page_reads_max = PAGE_READS_MAX;
    db_exec_context()->cached_only = !s->may_block;
    db_heap_limit(HEAP_BYTES_MAX);
    s->checks = 0;
    s->selects = 0;
    db_exec_context()->page_fetches_max = PAGE_FETCHES_MAX;
}

static void limits_end(void)
{
    db_heap_limit(0);
    db_context_idle();
}

void db_short_batch_begin(struct db_short *s)
{
    if (!s->schema_is_small)
        return;
    limits_begin(s, 0);
    if (sqlite3_step(s->snapshot) != SQLITE_ROW || db_exec_context()->machine_rc)
        db_short_batch_end(s);
    limits_end();
}

void db_short_batch_end(struct db_short *s)
{
    (void)sqlite3_reset(s->snapshot);
}

/* Returns false if the text was not answered. It is then skipped for SKIP_COUNT requests, unless it
 * only lacked a cached page or must be prepared in a job. */
static bool text_run(struct db_short *s, struct db_run *run, struct slice sql)
{
    uint64_t hash = db_stmts_hash(sql);
    struct skipped_text *skipped = &s->skipped[hash % SKIP_SLOTS];
    bool ok;

    ASSERT(db_exec_context()->page_reads_max > 0);
    if (skipped->hash == hash && skipped->count > 0) {
        skipped->count--;
        return false;
    }
    if (s->on_loop && db_stmts_find(run->stmts, sql, run->privileges.id))
        s->cached_sql = sql;
    else if (s->on_loop && !may_prepare_on_loop(s, sql))
        return false;
    const int rc = db_run_text(run, sql, &ok);
    s->cached_sql.len = 0;
    if (rc == 0 && ok)
        return true;
    db_run_end(run);
    if (db_exec_context()->uncached_page == 0 && !s->needs_job)
        *skipped = (struct skipped_text){.hash = hash, .count = SKIP_COUNT};
    return false;
}

uint32_t db_short_query(struct db_short *s, const struct db_query *q, uint32_t *uncached)
{
    struct db_reader *r = s->reader;
    struct wire_cmd cmd;
    struct slice sql;
    uint32_t params, count = 0;
    bool ok = true;
    struct db_run run = {.conn = r->conn,
                         .stmts = &r->stmts,
                         .authorizer = &r->authorizer,
                         .privileges = db_privileges_of(r->db->env, q->privileges, false),
                         .env = r->db->env,
                         .mode = DB_RUN_QUERY,
                         .qualify = q->qualify_columns,
                         .sink = q->sink,
                         .calls = q->calls,
                         .timeout_text = "",
                         .pause = q->pause,
                         .pause_ctx = q->pause_ctx};

    ASSERT(q->payload.len <= LIMIT_SHORT_REQUEST_BYTES);
    *uncached = 0;
    s->needs_job = false;
    if (!s->schema_is_small || wire_cmd_open(q->payload, false, &cmd) ||
        (cmd.flags & WIRE_CMD_TRANSACTION) || cmd.statement_count > TEXTS_MAX)
        return 0;
    limits_begin(s, env_wall_ns(r->db->env));
    db_exec_context()->running.user = q->user;
    while (ok && wire_cmd_next(&cmd, &sql, &params) == 0) {
        ok = db_params_read(&r->params, &cmd, params) == 0;
        run.params = r->params;
        ok = ok && text_run(s, &run, sql);
        count++;
    }
    *uncached = db_exec_context()->uncached_page;
    limits_end();
    ASSERT(sqlite3_get_autocommit(r->conn));
    return ok ? count : 0;
}

uint32_t db_short_query_on_loop(struct db_short *s, const struct db_query *q, uint32_t *uncached)
{
    s->on_loop = true;
    const uint32_t count = db_short_query(s, q, uncached);
    s->on_loop = false;
    return count;
}

bool db_short_needs_job(const struct db_short *s)
{
    return s->needs_job;
}
