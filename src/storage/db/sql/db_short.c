/* db_short.c — a read connection on which no query can take long (docs/decisions/0015).
 *
 * Counting instructions is not enough: SQLite cannot be interrupted within one, and one can call a
 * slow function or read a whole table. So each way to spend time has its own limit:
 *
 *   loops, query planning          progress handler
 *   functions, PRAGMAs             authorizer: only SELECT, and functions with linear cost
 *   functions of generated columns authorizer: their tables are refused
 *   virtual tables                 the connection has no modules
 *   large values, large programs   SQLITE_LIMIT_LENGTH, memory limit
 *   count(*)                       a small page cache, and a limit for page reads in the VFS
 *   the disk                       only pages that the operating system has cached are read
 *   locks                          no busy timeout; the VFS does not sleep
 *
 * Each limit makes the statement fail. No error of this connection reaches a client: the caller
 * repeats the query on an ordinary one. */
#include "db_int.h"

enum {
    STEPS_PER_CHECK = 100,
    CHECKS_MAX = 6,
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
    uint64_t refused_tables; /* one bit for each hash of a name */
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

static uint64_t table_bit(const char *name)
{
    return UINT64_C(1) << prng_hash(0, name, strlen(name)) % 64;
}

static int authorize(void *ctx, int action, const char *a, const char *b, const char *schema,
                     const char *view)
{
    const struct db_short *s = ctx;
    bool allowed = action == SQLITE_SELECT ||
                   (action == SQLITE_READ && a && !(s->refused_tables & table_bit(a))) ||
                   (action == SQLITE_FUNCTION && b && function_is_linear(b));

    (void)schema;
    (void)view;
    return allowed ? SQLITE_OK : SQLITE_DENY;
}

static int on_progress(void *ctx)
{
    struct db_short *s = ctx;

    return ++s->checks >= CHECKS_MAX;
}

/* In a stored CREATE TABLE, a generated column always has the keyword AS. */
static int table_inspect(void *ctx, int count, char **values, char **names)
{
    struct db_short *s = ctx;
    struct sql_tokens tokens;
    struct sql_token t;

    (void)names;
    if (count != 2 || !values[0] || !values[1])
        return 1;
    sql_tokens_init(&tokens, slice_str(values[1]));
    do
        t = sql_tokens_next(&tokens);
    while (t.kind != SQL_TOKEN_END && t.kind != SQL_TOKEN_ILLEGAL && !sql_token_is(t, "AS"));
    if (t.kind != SQL_TOKEN_END)
        s->refused_tables |= table_bit(values[0]);
    return 0;
}

/* The cache is for the inner pages of large tables, which leaves displace. On disk each miss is a system call. */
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
    (void)snprintf(sql, sizeof(sql),
                   "PRAGMA cache_size=%u;SELECT name, sql FROM sqlite_schema WHERE type='table'",
                   cache_pages(&s->reader->db->config));
    int rc = sqlite3_exec(conn, sql, table_inspect, s, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_prepare_v2(conn, "SELECT 1 FROM sqlite_schema", -1, &s->snapshot, NULL);
    db_context_idle();
    (void)sqlite3_set_authorizer(conn, authorize, s);
    sqlite3_progress_handler(conn, STEPS_PER_CHECK, on_progress, s);
    (void)sqlite3_busy_timeout(conn, 0);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX);
    return rc == SQLITE_OK && sqlite3_drop_modules(conn, NULL) == SQLITE_OK;
}

/* ---- connection ------------------------------------------------------------------------------ */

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
}

static void limits_end(void)
{
    db_heap_limit(0);
    db_context_idle();
}

void db_short_batch_begin(struct db_short *s)
{
    limits_begin(s, 0);
    if (sqlite3_step(s->snapshot) != SQLITE_ROW || db_exec_context()->machine_rc)
        db_short_batch_end(s);
    limits_end();
}

void db_short_batch_end(struct db_short *s)
{
    (void)sqlite3_reset(s->snapshot);
}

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
    if (db_run_text(run, sql, &ok) == 0 && ok)
        return true;
    db_run_end(run);
    if (db_exec_context()->uncached_page == 0)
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
                         .env = r->db->env,
                         .mode = DB_RUN_QUERY,
                         .qualify = q->qualify_columns,
                         .sink = q->sink,
                         .timeout_text = "",
                         .pause = q->pause,
                         .pause_ctx = q->pause_ctx};

    ASSERT(q->payload.len <= LIMIT_SHORT_REQUEST_BYTES);
    *uncached = 0;
    if (wire_cmd_open(q->payload, false, &cmd) || (cmd.flags & WIRE_CMD_TRANSACTION))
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
