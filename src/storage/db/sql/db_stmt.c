/* db_stmt.c — cache of prepared statements by SQL text, with least-recently-used replacement.
 * Results do not depend on the content of the cache. Only a text that is a single statement which
 * reads or changes rows is cached. The writer's cache is cleared after any other statement
 * (db_run.c), so that a statement that the schema no longer allows fails while it is prepared, as
 * it would without a cache. */
#include "db_int.h"
#include <rq/sql/variables.h>
#include <rq/util/crc.h>

int db_stmts_init(struct db_stmts *c, uint32_t max)
{
    memset(c, 0, sizeof(*c));
    list_init(&c->lru);
    c->max = max;
    if (max == 0)
        return 0;
    c->bucket_count = 64;
    while (c->bucket_count < max)
        c->bucket_count *= 2;
    c->buckets = mem_zalloc(mem_array_bytes(c->bucket_count, sizeof(struct db_stmt *)));
    return c->buckets ? 0 : ERR_NOMEM;
}

static struct db_stmt **bucket_of(struct db_stmts *c, uint64_t hash)
{
    ASSERT(c->bucket_count > 0);
    return &c->buckets[hash & (c->bucket_count - 1)];
}

static void stmt_free(struct db_stmt *s)
{
    (void)sqlite3_finalize(s->stmt);
    mem_free(s->normalized.text);
    mem_free(s);
}

static void cache_drop(struct db_stmts *c, struct db_stmt *s)
{
    struct db_stmt **at = bucket_of(c, s->hash);

    ASSERT(s->cached);
    ASSERT(c->count > 0);
    ASSERT(c->bytes >= s->bytes);
    ASSERT(!sqlite3_stmt_busy(s->stmt));
    while (*at != s)
        at = &(*at)->bucket_next;
    *at = s->bucket_next;
    list_remove(&s->link);
    c->count--;
    c->bytes -= s->bytes;
    stmt_free(s);
}

void db_stmts_clear(struct db_stmts *c)
{
    while (!list_empty(&c->lru))
        cache_drop(c, LIST_ENTRY(c->lru.next, struct db_stmt, link));
    ASSERT(c->count == 0);
    ASSERT(c->bytes == 0);
}

void db_stmts_fini(struct db_stmts *c)
{
    if (c->buckets)
        db_stmts_clear(c);
    mem_free(c->buckets);
    c->buckets = NULL;
    c->max = 0;
    ASSERT(c->count == 0);
}

uint64_t db_stmts_hash(struct slice sql)
{
    return crc32c(0, sql.data, sql.len);
}

struct db_stmt *db_stmts_find(const struct db_stmts *c, struct slice sql, uint64_t privileges_id)
{
    if (c->count == 0)
        return NULL;
    ASSERT(!list_empty(&c->lru));
    struct db_stmt *newest = LIST_ENTRY(c->lru.prev, struct db_stmt, link);
    if (newest->privileges_id == privileges_id &&
        slice_equal(sql, slice_of(newest->sql, newest->sql_len)))
        return newest;
    uint64_t hash = db_stmts_hash(sql);
    for (struct db_stmt *s = c->buckets[hash & (c->bucket_count - 1)]; s; s = s->bucket_next)
        if (s->hash == hash && s->privileges_id == privileges_id &&
            slice_equal(sql, slice_of(s->sql, s->sql_len)))
            return s;
    return NULL;
}

void db_stmts_used(struct db_stmts *c, struct db_stmt *s)
{
    ASSERT(s->cached);
    ASSERT(s->plain);
    c->hits++;
    if (c->lru.prev == &s->link)
        return;
    list_remove(&s->link);
    list_push_back(&c->lru, &s->link);
}

static void cache_add(struct db_stmts *c, struct db_stmt *s)
{
    ASSERT(!s->cached);
    ASSERT(c->count <= c->max);
    ASSERT(!s->is_pragma); /* it would not pass the authorizer again */
    s->bytes = s->sql_len + (unsigned)sqlite3_stmt_status(s->stmt, SQLITE_STMTSTATUS_MEMUSED, 0);
    if (s->bytes > LIMIT_STATEMENT_CACHE_BYTES)
        return;
    while (c->count == c->max || c->bytes + s->bytes > LIMIT_STATEMENT_CACHE_BYTES) {
        struct db_stmt *oldest = LIST_ENTRY(c->lru.next, struct db_stmt, link);
        ASSERT(oldest != s);
        cache_drop(c, oldest);
    }
    s->cached = true;
    s->bucket_next = *bucket_of(c, s->hash);
    *bucket_of(c, s->hash) = s;
    list_push_back(&c->lru, &s->link);
    c->count++;
    c->bytes += s->bytes;
}

static void stmt_describe(struct db_stmt *s, struct slice sql)
{
    struct sql_tokens t;

    ASSERT(s->stmt);
    s->is_explain = sqlite3_stmt_isexplain(s->stmt) != 0;
    s->param_count = sqlite3_bind_parameter_count(s->stmt);
    s->column_count = sqlite3_column_count(s->stmt);
    sql_tokens_init(&t, sql);
    struct sql_token first = sql_tokens_first(&t);
    /* SQLite reports DROP TRIGGER IF EXISTS and CREATE TRIGGER IF NOT EXISTS as read-only if they
     * have no effect on the schema that the connection knows. That schema can be outdated. */
    s->read_only = sqlite3_stmt_readonly(s->stmt) && !text_is_one_of(first.text, "CREATE DROP");
    s->is_dml = !s->read_only && !s->is_explain &&
                text_is_one_of(first.text, "INSERT REPLACE UPDATE DELETE WITH");
    s->is_insert = s->is_dml && sql_is_insert(slice_str(sqlite3_sql(s->stmt)));
    const bool creates = sql_token_is(first, "CREATE");
    if (creates && !sql_tokens_take(&t, "TEMP"))
        (void)sql_tokens_take(&t, "TEMPORARY");
    s->defines = sql_token_is(first, "ALTER") ||
                 (creates && (sql_tokens_take(&t, "VIEW") || sql_tokens_take(&t, "VIRTUAL")));
    struct sql_pragma ignored;
    s->is_pragma = sql_pragma_parse(sql, &ignored); /* also after EXPLAIN */
    s->plain = !s->is_pragma && (s->read_only || s->is_dml || s->is_explain) &&
               !sql_token_is(first, "ROLLBACK");
}

/* SQLite copies a text that does not end with a NUL before it prepares the first statement. So it
 * gets only that statement of a long text; otherwise a script would take quadratic time. */
static struct slice text_to_prepare(struct slice sql)
{
    struct slice rest = sql, first;

    return sql.len > DB_SHORT_TEXT_BYTES && sql_split_next(&rest, &first)
               ? slice_of(sql.data, sql.len - rest.len)
               : sql;
}

static bool adds_to_schema(struct slice sql)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    const struct sql_token first = sql_tokens_next(&tokens);
    return sql_token_is(first, "CREATE") || sql_token_is(first, "ALTER");
}

/* After a failed ALTER TABLE, SQLite 3.54 keeps its copy of the schema through a rollback, and reports
 * that the objects which were rolled back already exist. A read makes it check that copy
 * (tests/upstream/sqlite_stale_schema_after_rollback.sh). */
static int prepare_with_current_schema(sqlite3 *conn, struct slice text, unsigned flags,
                                       sqlite3_stmt **stmt, const char **rest)
{
    const char *sql = (const char *)text.data;
    const int rc = sqlite3_prepare_v3(conn, sql, (int)text.len, flags, stmt, rest);

    if (rc != SQLITE_ERROR || !adds_to_schema(text))
        return rc;
    (void)sqlite3_exec(conn, "SELECT 1 FROM sqlite_schema LIMIT 1", NULL, NULL, NULL);
    return sqlite3_prepare_v3(conn, sql, (int)text.len, flags, stmt, rest);
}

static bool has_variable_as_column_name(sqlite3_stmt *stmt)
{
    for (int i = 0; i < sqlite3_column_count(stmt); i++)
        if (strchr(text_or(sqlite3_column_name(stmt, i), "?"), '?'))
            return true;
    return false;
}

/* SQLite compares the name of each variable with all earlier ones. So a statement with many names is
 * prepared without them. Returns NULL if it has few, or if that fails or shows in its result. */
static sqlite3_stmt *prepare_without_names(sqlite3 *conn, struct slice statement, unsigned flags)
{
    enum { FEW_NAMES = 256 };
    struct sql_variables variables;
    sqlite3_stmt *stmt = NULL;
    struct arena arena;
    struct buf text;

    arena_init(&arena, SIZE_MAX);
    buf_init(&text, LIMIT_DUMP_STATEMENT_BYTES);
    if (sql_variables_read(statement, &arena, &variables) == 0 &&
        variables.names.count > FEW_NAMES && variables.slot_count <= LIMIT_PARAMS_PER_STATEMENT &&
        sql_variables_unname(statement, &variables, &text) == 0)
        (void)sqlite3_prepare_v3(conn, (const char *)buf_slice(&text).data, (int)buf_len(&text),
                                 flags, &stmt, NULL);
    buf_fini(&text);
    arena_fini(&arena);
    if (!stmt || !has_variable_as_column_name(stmt))
        return stmt;
    (void)sqlite3_finalize(stmt);
    return NULL;
}

/* Like sqlite3_prepare_v3, for the result of text_to_prepare. */
static int text_prepare(sqlite3 *conn, struct slice text, unsigned flags, sqlite3_stmt **stmt,
                        const char **rest)
{
    if (text.len > DB_SHORT_TEXT_BYTES && sql_classify(text) == SQL_CLASS_ORDINARY &&
        !sql_changes_schema(text))
        *stmt = prepare_without_names(conn, text, flags);
    if (!*stmt)
        return prepare_with_current_schema(conn, text, flags, stmt, rest);
    *rest = (const char *)text.data + text.len;
    return SQLITE_OK;
}

int db_stmts_prepare(struct db_stmts *c, sqlite3 *conn, struct slice sql, struct db_stmt **out,
                     struct slice *tail)
{
    const char *rest = NULL;

    *out = NULL;
    *tail = slice_of(sql.data + sql.len, 0);
    struct slice text = text_to_prepare(sql);
    if (text.len > LIMIT_DUMP_STATEMENT_BYTES)
        return SQLITE_TOOBIG;
    bool keep = c->max > 0 && text.len == sql.len && sql_classify(sql) == SQL_CLASS_ORDINARY;
    struct db_stmt *s = mem_alloc(sizeof(*s) + (keep ? sql.len : 0));
    if (!s) {
        (void)db_context_failed(ERR_NOMEM);
        return SQLITE_NOMEM;
    }
    memset(s, 0, sizeof(*s));
    list_init(&s->link);
    int rc = text_prepare(conn, text, c->prepare_flags | (keep ? SQLITE_PREPARE_PERSISTENT : 0),
                          &s->stmt, &rest);
    c->prepared++;
    if (rest) {
        ASSERT((const uint8_t *)rest >= sql.data && (const uint8_t *)rest <= sql.data + sql.len);
        *tail = slice_of(rest, (size_t)((const char *)(sql.data + sql.len) - rest));
    }
    if (rc != SQLITE_OK || !s->stmt) {
        mem_free(s);
        return rc;
    }
    stmt_describe(s, sql);
    s->privileges_id = db_exec_context()->privileges ? db_exec_context()->privileges->id : 0;
    if (keep && tail->len == 0 && s->plain && !db_stmts_find(c, sql, s->privileges_id)) {
        s->sql_len = sql.len;
        s->hash = db_stmts_hash(sql);
        memcpy(s->sql, sql.data, sql.len);
        cache_add(c, s);
    }
    *out = s;
    return SQLITE_OK;
}

void db_stmt_release(struct db_stmt *s)
{
    ASSERT(s->stmt);
    ASSERT(s->cached != list_empty(&s->link));
    (void)sqlite3_reset(s->stmt);
    if (!s->cached) {
        stmt_free(s);
        return;
    }
    db_bindings_clear(s->stmt);
}

void db_bindings_clear(sqlite3_stmt *stmt)
{
    for (int i = sqlite3_bind_parameter_count(stmt); i > 0; i--)
        (void)sqlite3_bind_null(stmt, i);
}

int db_stmt_explain(const struct db_stmt *s, sqlite3_stmt **program)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, slice_str(sqlite3_sql(s->stmt)));
    char *sql = sqlite3_mprintf("EXPLAIN %s", sql_tokens_first(&tokens).text.data);
    const int rc =
        sql ? sqlite3_prepare_v2(sqlite3_db_handle(s->stmt), sql, -1, program, NULL) : SQLITE_NOMEM;
    sqlite3_free(sql);
    return rc;
}

/* ---- what a statement writes ----------------------------------------------------------------- */

/* Quotes do not count, so a token has the same hash as the name that it stands for. */
static uint64_t name_hash(struct slice name)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < name.len; i++)
        if (!strchr("\"'`[]", name.data[i]))
            hash = prng_mix(hash, slice_byte_lower(name.data[i]));
    return hash;
}

/* The table follows the first of three keywords, none of which can occur in a WITH clause. */
static uint64_t written_table_of(const struct db_stmt *s)
{
    struct sql_tokens tokens;
    uint64_t table;

    sql_tokens_init(&tokens, slice_str(sqlite3_sql(s->stmt)));
    struct sql_token t = sql_tokens_first(&tokens);
    while (t.kind != SQL_TOKEN_END && !text_is_one_of(t.text, "INTO UPDATE DELETE"))
        t = sql_tokens_next(&tokens);
    (void)sql_tokens_take(&tokens, "FROM");
    if (sql_tokens_take(&tokens, "OR"))
        (void)sql_tokens_next(&tokens);
    do /* the name of a schema may come first */
        table = name_hash(sql_tokens_next(&tokens).text);
    while (slice_equal_str(sql_tokens_next(&tokens).text, "."));
    return table;
}

bool db_stmt_writes_to(struct db_stmt *s, const char *table)
{
    if (s->written_table == 0)
        s->written_table = written_table_of(s);
    return s->written_table == name_hash(slice_str(table));
}
