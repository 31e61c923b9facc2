/* db_vector_index.c — stores libSQL's vector index as an index that plain SQLite understands
 * (internals/sql.md, "The SQL of libSQL"). The statement
 *
 *   CREATE INDEX i ON t(libsql_vector_idx(v, 'metric=l2')) WHERE condition
 *
 * becomes a partial index that never has an entry:
 *
 *   CREATE INDEX i ON t(v) MARKER WHERE (condition) AND CASE …
 *
 * MARKER is a comment with the metric. The CASE is false for a value that fits the type of the
 * column, and raises an error for any other. db_vector_search.c scans the table itself. */
#include "db_steps.h"
#include "db_vector.h"

#include <rq/util/text.h>
#include <rq/wire/privileges.h>

#define MARKER "/* libsql_vector_idx metric="
/* Plain SQLite has no function that raises an error with a chosen text. But the error for an
 * invalid JSON path quotes that path, so the text is passed as one. */
#define ERROR_WRAPPER "bad JSON path: '"
#define ERROR_START "vector index(insert): "

struct definition {
    struct slice head; /* up to the parenthesis after the table */
    struct sql_token table, column;
    struct slice condition;
    enum db_vector_metric metric;
    enum db_vector_type type;
    uint32_t count;
};

/* Moves *t after "CREATE INDEX … ON table (". */
static bool head_parse(struct sql_tokens *t, struct sql_token *table)
{
    if (!sql_token_is(sql_tokens_first(t), "CREATE") || !sql_tokens_take(t, "INDEX"))
        return false;
    (void)sql_tokens_take(t, "IF NOT EXISTS");
    (void)db_main_name_take(t);
    if (!sql_tokens_take(t, "ON"))
        return false;
    *table = sql_tokens_next(t);
    return sql_tokens_take(t, "(");
}

/* Parses a type such as F32_BLOB(384). */
static bool type_parse(const char *type, struct definition *d)
{
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(type));
    if (sql_tokens_take(&t, "F32_BLOB(") || sql_tokens_take(&t, "FLOAT32("))
        d->type = DB_VECTOR_32;
    else if (sql_tokens_take(&t, "F64_BLOB(") || sql_tokens_take(&t, "FLOAT64("))
        d->type = DB_VECTOR_64;
    else
        d->type = 0;
    uint64_t count = 0;
    (void)text_number(sql_tokens_next(&t).text, DB_VECTOR_COUNT_MAX, &count);
    d->count = (uint32_t)count;
    return d->type && count > 0 && sql_tokens_take(&t, ")");
}

/* Reads the type of the column. Returns the key of the table as SQL; free it with sqlite3_free.
 * NULL: why has the error. */
static char *table_read(sqlite3 *conn, struct definition *d, struct err_text *why)
{
    struct db_steps s = {
        .conn = conn, .table = db_name_of(d->table), .column = db_name_of(d->column), .why = why};

    if (!s.table || !s.column)
        db_steps_refuse(&s, "vector index: expected the names of a table and a column", "");
    if (!db_steps_run(&s, "SELECT 1 WHERE " DB_STEPS_IS_ORDINARY))
        db_steps_refuse(&s, "vector index: not an ordinary table of the schema main: ", s.table);
    char *type =
        db_steps_text(&s, "SELECT type FROM pragma_table_xinfo(?1) WHERE name = ?2 COLLATE NOCASE");
    if (!type)
        db_steps_refuse(&s, "vector index: no such column: ", s.column);
    else if (!type_parse(type, d))
        s.rc = err_set(
            why, SQLITE_ERROR,
            "vector index: unexpected vector column type: %s; use F32_BLOB(n) or F64_BLOB(n)",
            type);
    sqlite3_free(type);
    char *key = db_steps_text(
        &s, "WITH c AS (SELECT * FROM pragma_table_xinfo(?1)) SELECT iif(wr,"
            " (SELECT format('\"%%w\"', name) FROM c WHERE pk GROUP BY NULL HAVING count(*) = 1),"
            " (VALUES ('rowid'), ('_rowid_'), ('oid') EXCEPT SELECT lower(name) FROM c))"
            " FROM pragma_table_list(?1)");
    if (!key)
        db_steps_refuse(
            &s, "vector index: unsupported for tables without ROWID and composite primary key", "");
    (void)db_steps_end(&s);
    return key;
}

/* ---- creation -------------------------------------------------------------------------------- */

/* Parameters of libSQL's approximate search have no effect. */
static bool parameter_read(struct sql_token parameter, struct definition *d)
{
    static const char *const ignored[] = {"type=diskann", "compress_neighbors=", "alpha=",
                                          "search_l=",    "insert_l=",           "max_neighbors="};
    struct sql_tokens t;

    if (parameter.kind != SQL_TOKEN_STRING)
        return false;
    sql_tokens_init(&t, slice_of(parameter.text.data + 1, parameter.text.len - 2));
    for (size_t i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++)
        if (sql_tokens_take(&t, ignored[i]))
            return true;
    d->metric = sql_tokens_take(&t, "metric=l2") ? DB_VECTOR_L2 : DB_VECTOR_COSINE;
    return (d->metric == DB_VECTOR_L2 || sql_tokens_take(&t, "metric=cosine") ||
            sql_tokens_take(&t, "metric=cos")) &&
           sql_tokens_next(&t).kind == SQL_TOKEN_END;
}

/* Reads the statement after "libsql_vector_idx(". */
static bool arguments_parse(struct sql_tokens *t, struct definition *d, struct err_text *why)
{
    d->column = sql_tokens_next(t);
    while (sql_tokens_take(t, ",")) {
        const struct sql_token parameter = sql_tokens_next(t);
        if (!parameter_read(parameter, d))
            return err_set(why, 0, "vector index: invalid vector index parameter %.*s",
                           (int)parameter.text.len, (const char *)parameter.text.data);
    }
    bool closed = sql_tokens_take(t, "))");
    d->condition = sql_tokens_take(t, "WHERE") ? sql_tokens_until(t, NULL) : slice_str("1");
    if (!db_fragment_is_complete(d->condition))
        return err_set(why, 0, "vector index: syntax error in the WHERE clause");
    if (closed && sql_tokens_first(t).kind == SQL_TOKEN_END)
        return true;
    return err_set(why, 0,
                   "vector index: must contain exactly one column wrapped into the "
                   "libsql_vector_idx function");
}

static char *definition_text(const struct definition *d)
{
    const bool wide = d->type == DB_VECTOR_64;
    const uint32_t bytes = d->count * (wide ? 8 : 4);
    char *v = sqlite3_mprintf("%.*s", (int)d->column.text.len, d->column.text.data);
    /* A blob ends with its type, which is optional for 32 bits. A text has only numbers. */
    char *text = sqlite3_mprintf(
        "%.*s%s) " MARKER "%s */ WHERE (%.*s) AND CASE WHEN %s IS NULL"
        " OR typeof(%s) = 'blob' AND length(%s) >= %u AND hex(substr(%s, %u)) IN (%s)"
        " OR typeof(%s) = 'text' AND json_valid(%s) AND json_array_length(%s) = %u"
        " AND json(%s) NOT GLOB '?*[^0-9eE.,+-]*?' THEN 0"
        " ELSE json_extract('0', '" ERROR_START
        "dimensions are different: expected %u numbers of %d bits, got '"
        " || length(%s) || ' bytes') END",
        (int)d->head.len, d->head.data, v, d->metric == DB_VECTOR_L2 ? "l2" : "cosine",
        (int)d->condition.len, d->condition.data, v, v, v, bytes, v, bytes + 1,
        wide ? "'02'" : "'', '01'", v, v, v, d->count, v, d->count, wide ? 64 : 32, v);

    ASSERT(d->count - 1 < DB_VECTOR_COUNT_MAX);
    sqlite3_free(v);
    return text;
}

bool db_vector_index_is(struct slice sql)
{
    struct sql_token table;
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    return head_parse(&t, &table) && sql_tokens_take(&t, "libsql_vector_idx(");
}

char *db_vector_index_translate(sqlite3 *conn, struct slice statement, struct err_text *why)
{
    struct definition d = {.metric = DB_VECTOR_COSINE};
    struct sql_tokens t;

    sql_tokens_init(&t, statement);
    if (!head_parse(&t, &d.table)) { /* the statement has ended before its parenthesis */
        (void)err_set(why, 0, "vector index: syntax error");
        return NULL;
    }
    d.head = slice_of(statement.data, t.at);
    (void)sql_tokens_take(&t, "libsql_vector_idx(");
    char *key = arguments_parse(&t, &d, why) ? table_read(conn, &d, why) : NULL;
    char *text = key ? definition_text(&d) : NULL;
    sqlite3_free(key);
    return text;
}

struct slice db_vector_index_error(const char *text)
{
    static const char start[] = ERROR_WRAPPER ERROR_START;

    return strncmp(text, start, strlen(start)) == 0
               ? slice_of(text + strlen(ERROR_WRAPPER), strlen(text) - strlen(ERROR_WRAPPER) - 1)
               : slice_str(text);
}

/* ---- the stored index ------------------------------------------------------------------------ */

/* The client has chosen this table, although the text of its statement names only the index. */
static bool may_read(struct sql_token table, struct err_text *why)
{
    if (!db_exec_context()->privileges)
        return true;
    char *name = db_name_of(table);
    const bool allowed =
        name && db_denial_unless_granted(db_exec_context()->privileges, name, WIRE_ACTION_SELECT);

    sqlite3_free(name);
    return allowed || err_set(why, 0, "%s", text_or(db_exec_context()->refused, "out of memory"));
}

static bool stored_parse(sqlite3 *conn, const char *sql, struct db_vector_index *out,
                         struct err_text *why)
{
    static const char after_column[] = ") " MARKER;
    struct definition d;
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(sql));
    bool valid = head_parse(&t, &d.table);
    d.column = sql_tokens_next(&t);
    const char *marker = sql + t.at;
    if (!valid || strncmp(marker, after_column, strlen(after_column)) != 0 ||
        !sql_tokens_take(&t, ") WHERE ("))
        return err_set(why, 0, "vector index(search): this is not a vector index");
    char *key = may_read(d.table, why) ? table_read(conn, &d, why) : NULL;
    if (!key)
        return false;
    const struct slice condition = sql_tokens_until(&t, NULL);
    *out = (struct db_vector_index){
        .metric = marker[strlen(after_column)] == 'l' ? DB_VECTOR_L2 : DB_VECTOR_COSINE,
        .type = d.type,
        .count = d.count,
        .query =
            sqlite3_mprintf("SELECT %.*s, %s FROM main.%.*s WHERE (%.*s)", (int)d.column.text.len,
                            d.column.text.data, key, (int)d.table.text.len, d.table.text.data,
                            (int)condition.len, condition.data)};
    sqlite3_free(key);
    if (!out->query)
        (void)err_set(why, 0, "out of memory");
    return out->query != NULL;
}

bool db_vector_index_find(sqlite3 *conn, const char *name, struct db_vector_index *out,
                          struct err_text *why)
{
    struct db_steps s = {.conn = conn, .why = why};
    char *sql = db_steps_text(&s,
                              "SELECT sql FROM sqlite_schema WHERE type = 'index'"
                              " AND lower(%Q) IN (lower(name), 'main.' || lower(name))",
                              name);
    const bool found = sql && stored_parse(conn, sql, out, why);

    if (!sql)
        db_steps_refuse(&s, "vector index(search): index not found", "");
    sqlite3_free(sql);
    return found;
}
