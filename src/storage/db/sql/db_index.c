/* db_index.c — finds out if this connection computes the entries of an index, and the values of stored
 * generated columns, as their writer did. Unlike PRAGMA integrity_check, it can check one index and
 * single rows. Each index has these queries:
 *
 *   keys     SELECT term, …, key of the row FROM t NOT INDEXED WHERE (condition) [AND key = ?]
 *   lookup   SELECT 1 FROM t INDEXED BY i WHERE (condition) AND term IS ? AND … AND key IS ?
 *   count    SELECT count(*) FROM t INDEXED BY i WHERE (condition)
 *
 * SQLite does not evaluate the condition again for the entries of a partial index, so the count includes
 * those that should not exist. */
#include "db_schema_int.h"

static bool is_expression(const struct db_schema *s, const struct db_table *t, struct slice text)
{
    sqlite3_stmt *stmt =
        db_schema_prepare(s, "SELECT (%.*s) FROM %s", (int)text.len, text.data, t->from);

    (void)sqlite3_finalize(stmt);
    return stmt != NULL;
}

/* Returns the tokens of a CREATE statement after its first parenthesis. */
static struct sql_tokens list_of(const char *create)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, slice_str(create));
    while (!sql_tokens_take(&tokens, "(") && sql_tokens_next(&tokens).kind != SQL_TOKEN_END)
        continue;
    return tokens;
}

/* ---- the queries of an index ----------------------------------------------------------------- */

enum { FIELD_NUMBER = 1, FIELD_NAME = 2, FIELD_COLLATION = 4 }; /* columns of PRAGMA index_xinfo */
enum { NUMBER_EXPRESSION = -2, NUMBER_ROWID = -1 };

/* Appends the SQL for a field of an entry. term: its text in CREATE INDEX, used for an expression. That
 * can end with its order, but ASC and DESC can also be names of columns. */
static void field_put(sqlite3_str *out, const struct db_schema *s, const struct db_table *t,
                      sqlite3_stmt *field, struct slice term)
{
    const int number = sqlite3_column_int(field, FIELD_NUMBER);

    if (number == NUMBER_EXPRESSION) {
        const struct sql_token last = sql_last_token(term);
        if (text_is_one_of(last.text, "asc desc") && !is_expression(s, t, term))
            term.len -= last.text.len;
        sqlite3_str_appendf(out, "(%.*s)", (int)term.len, (const char *)term.data);
    } else if (number == NUMBER_ROWID) {
        sqlite3_str_appendall(out, text_or(t->rowid, ""));
    } else {
        sqlite3_str_appendf(out, "\"%w\"", db_column_text(field, FIELD_NAME));
    }
}

static void key_field_note(const struct db_table *t, struct db_index *index, uint32_t position,
                           int number)
{
    for (uint32_t i = 0; i < t->key_count; i++)
        if (number == (t->has_rowid ? NUMBER_ROWID : t->key_columns[i]))
            index->key_fields[i] = position;
}

/* Appends each field to the list `keys`, and a comparison with it to `lookup`. */
static int fields_read(const struct db_schema *s, const struct db_table *t, struct db_index *index,
                       sqlite3_str *keys, sqlite3_str *lookup)
{
    sqlite3_stmt *field = db_schema_prepare(s, "PRAGMA main.index_xinfo(%Q)", index->name);
    struct sql_tokens terms = list_of(index->object ? index->object->sql : "");
    const uint32_t count_max = index->object ? UINT32_MAX : t->key_count;

    for (uint32_t i = 0; i < count_max && field && sqlite3_step(field) == SQLITE_ROW; i++) {
        const struct slice term = sql_tokens_until(&terms, ",");
        const char *collation = db_column_text(field, FIELD_COLLATION);
        (void)sql_tokens_next(&terms);
        sqlite3_str_appendall(keys, i > 0 ? "," : "");
        field_put(keys, s, t, field, term);
        sqlite3_str_appendall(lookup, " AND ");
        field_put(lookup, s, t, field, term);
        sqlite3_str_appendf(lookup, " COLLATE \"%w\" IS ?", collation);
        index->is_collated |= sqlite3_stricmp(collation, "BINARY") != 0;
        key_field_note(t, index, i, sqlite3_column_int(field, FIELD_NUMBER));
    }
    return db_statement_finish(field, true);
}

static int index_describe(struct db_schema *s, const struct db_table *t, struct db_index *index)
{
    struct sql_tokens end = list_of(index->object ? index->object->sql : "");

    (void)sql_tokens_until(&end, NULL);
    index->is_partial = sql_tokens_take(&end, ") WHERE");
    const struct slice condition =
        index->is_partial ? sql_tokens_until(&end, NULL) : slice_str("1");
    const char *where = db_schema_printf(s, "WHERE (%.*s)", (int)condition.len, condition.data);
    index->key_fields = arena_alloc(&s->arena, t->key_count * sizeof(*index->key_fields));
    if (!where || !index->key_fields)
        return ERR_NOMEM;
    memset(index->key_fields, 0, t->key_count * sizeof(*index->key_fields));

    sqlite3_str *keys = sqlite3_str_new(s->conn), *lookup = sqlite3_str_new(s->conn);
    sqlite3_str_appendall(keys, "SELECT ");
    sqlite3_str_appendf(lookup, "SELECT 1 FROM main.\"%w\" INDEXED BY \"%w\" %s", t->name,
                        index->name, where);
    const int rc = fields_read(s, t, index, keys, lookup);
    sqlite3_str_appendf(keys, " FROM %s %s", t->from, where);
    index->keys_sql = db_schema_keep(s, keys);
    index->lookup.sql = db_schema_keep(s, lookup);
    index->row_keys.sql = db_schema_printf(s, "%s AND %s", index->keys_sql, t->has_key);
    index->count_sql = db_schema_printf(s, "SELECT count(*) FROM main.\"%w\" INDEXED BY \"%w\" %s",
                                        t->name, index->name, where);
    if (rc == 0 &&
        !(index->keys_sql && index->lookup.sql && index->row_keys.sql && index->count_sql))
        return ERR_NOMEM;
    return rc;
}

static int indexes_describe(struct db_schema *s, struct db_table *t)
{
    enum { NAME = 1 };
    sqlite3_stmt *stmt = db_schema_prepare(s, "PRAGMA main.index_list(%Q)", t->name);
    struct buf indexes;
    int rc = 0;

    buf_init(&indexes, INT32_MAX);
    while (rc == 0 && stmt && sqlite3_step(stmt) == SQLITE_ROW) {
        struct db_index index = {.name = db_schema_printf(s, "%s", db_column_text(stmt, NAME))};
        index.object = index.name ? db_schema_find(s, "index", index.name) : NULL;
        rc = index.name ? index_describe(s, t, &index) : ERR_NOMEM;
        (void)buf_append(&indexes, &index, sizeof(index));
    }
    t->index_count = (uint32_t)(buf_len(&indexes) / sizeof(*t->indexes));
    t->indexes = db_schema_keep_array(s, &indexes);
    const int ended = db_statement_finish(stmt, t->indexes != NULL);
    return rc ? rc : ended;
}

/* ---- the query for stored columns ------------------------------------------------------------ */

/* Returns the expression of a generated column. Columns precede the constraints of a table. */
static struct slice expression_of(const char *create, int number)
{
    struct sql_tokens items = list_of(create), item;

    for (int i = 0; i < number; i++) {
        (void)sql_tokens_until(&items, ",");
        (void)sql_tokens_next(&items);
    }
    sql_tokens_init(&item, sql_tokens_until(&items, ","));
    while (!sql_tokens_take(&item, "AS (") && sql_tokens_next(&item).kind != SQL_TOKEN_END)
        continue;
    return sql_tokens_until(&item, NULL);
}

/* The unary plus lets the comparison apply the affinity of the column. Only the conversion of a large
 * integer to REAL is not part of that. */
static int stored_describe(struct db_schema *s, const struct db_object *o, struct db_table *t)
{
    sqlite3_str *cases = sqlite3_str_new(s->conn);

    for (uint32_t i = 0; i < t->column_count; i++) {
        const struct db_column *c = &t->columns[i];
        const struct slice e = c->is_generated ? expression_of(o->sql, c->number) : slice_str("");
        if (c->is_generated && is_expression(s, t, e))
            sqlite3_str_appendf(
                cases,
                " WHEN \"%w\" COLLATE BINARY IS NOT +(%.*s) AND (typeof(\"%w\") <> "
                "'real' OR typeof(%.*s) <> 'integer' OR \"%w\" <> (%.*s) + 0.0) THEN %u",
                c->name, (int)e.len, e.data, c->name, (int)e.len, e.data, c->name, (int)e.len,
                e.data, i);
    }
    const char *all = db_schema_keep(s, cases);
    if (!all || all[0] == '\0')
        return all ? 0 : ERR_NOMEM;
    t->differing_column = db_schema_printf(s, "CASE%s END", all);
    t->row_difference.sql =
        db_schema_printf(s, "SELECT CASE%s END FROM %s WHERE %s", all, t->from, t->has_key);
    return t->differing_column && t->row_difference.sql ? 0 : ERR_NOMEM;
}

int db_indexes_read(struct db_schema *s, struct db_object *o, struct db_table **out)
{
    int rc = db_schema_table(s, o, out);

    if (rc || (*out)->has_indexes_read)
        return rc;
    rc = indexes_describe(s, *out);
    rc = rc ? rc : stored_describe(s, o, *out);
    rc = rc ? rc : db_exec_context()->machine_rc; /* is_expression does not report it */
    (*out)->has_indexes_read = rc == 0;
    return rc;
}

/* ---- verifying ------------------------------------------------------------------------------- */

static enum db_verdict verdict_of_error(int sqlite_rc)
{
    const bool is_malformed = (sqlite_rc & 0xFF) == SQLITE_CORRUPT;

    return is_malformed && !db_exec_context()->machine_rc ? DB_DIFFERS : DB_UNDECIDED;
}

/* keys: at a row. */
static enum db_verdict entry_find(struct db_schema *s, struct db_index *index, sqlite3_stmt *keys)
{
    enum { SEARCH_STEPS_MAX = 10000 };
    sqlite3_stmt *lookup = index->needs_scans ? NULL : db_schema_query(s, &index->lookup, NULL, 0);

    if (!lookup)
        return DB_UNDECIDED;
    for (int i = 0; i < sqlite3_column_count(keys); i++)
        (void)sqlite3_bind_value(lookup, i + 1, sqlite3_column_value(keys, i));
    const int step = sqlite3_step(lookup);
    index->needs_scans = sqlite3_stmt_status(lookup, SQLITE_STMTSTATUS_VM_STEP, 1) >
                         SEARCH_STEPS_MAX + 100 * sqlite3_column_count(keys);
    (void)sqlite3_reset(lookup);
    db_bindings_clear(lookup);
    if (step == SQLITE_ROW)
        return DB_AGREES;
    return step == SQLITE_DONE ? DB_DIFFERS : verdict_of_error(step);
}

static enum db_verdict count_verify(const struct db_schema *s, const struct db_index *index,
                                    int64_t expected)
{
    sqlite3_stmt *count = db_schema_prepare(s, "%s", index->count_sql);
    const int step = count ? sqlite3_step(count) : SQLITE_ERROR;
    const bool is_equal = step == SQLITE_ROW && sqlite3_column_int64(count, 0) == expected;

    (void)sqlite3_finalize(count);
    if (step != SQLITE_ROW)
        return verdict_of_error(step);
    return is_equal ? DB_AGREES : DB_DIFFERS;
}

enum db_verdict db_index_verify(struct db_schema *s, struct db_index *index)
{
    sqlite3_stmt *keys = db_schema_prepare(s, "%s", index->keys_sql);
    enum db_verdict verdict = keys ? DB_AGREES : DB_UNDECIDED;
    int64_t row_count = 0;

    for (; verdict == DB_AGREES && sqlite3_step(keys) == SQLITE_ROW; row_count++)
        verdict = entry_find(s, index, keys);
    const int rc = sqlite3_finalize(keys);
    if (verdict != DB_AGREES)
        return verdict;
    return rc == SQLITE_OK ? count_verify(s, index, row_count) : verdict_of_error(rc);
}

enum db_verdict db_index_verify_row(struct db_schema *s, const struct db_table *t,
                                    struct db_index *index, const struct db_value *key,
                                    bool *needs_entry)
{
    sqlite3_stmt *keys = db_schema_query(s, &index->row_keys, key, t->key_count);
    const int step = keys ? sqlite3_step(keys) : SQLITE_ERROR;
    enum db_verdict verdict = DB_AGREES;

    *needs_entry = step == SQLITE_ROW;
    if (step == SQLITE_ROW)
        verdict = entry_find(s, index, keys);
    else if (step != SQLITE_DONE)
        verdict = verdict_of_error(step);
    (void)sqlite3_reset(keys);
    return verdict;
}

const char *db_stored_difference(struct db_schema *s, struct db_table *t,
                                 const struct db_value *key)
{
    const char *name = NULL;

    ASSERT(t->has_indexes_read);
    if (!t->differing_column)
        return NULL;
    sqlite3_stmt *stmt =
        key ? db_schema_query(s, &t->row_difference, key, t->key_count)
            : db_schema_prepare(s, "SELECT %s FROM %s", t->differing_column, t->from);
    while (!name && stmt && sqlite3_step(stmt) == SQLITE_ROW)
        if (sqlite3_column_type(stmt, 0) == SQLITE_INTEGER)
            name = t->columns[sqlite3_column_int(stmt, 0)].name;
    (void)(key ? sqlite3_reset(stmt) : sqlite3_finalize(stmt));
    return name;
}

/* ---- all tables ------------------------------------------------------------------------------ */

int db_tables_each(sqlite3 *conn, int (*visit)(void *ctx, struct db_schema *s, struct db_table *t),
                   void *ctx)
{
    struct db_schema s = {.conn = NULL};
    struct db_table *t;
    int rc = db_schema_read(&s, conn);

    for (uint32_t i = 0; rc == 0 && i < s.count; i++) {
        if (!db_object_has_rows(&s.objects[i]))
            continue;
        rc = db_indexes_read(&s, &s.objects[i], &t);
        rc = rc ? rc : visit(ctx, &s, t);
        rc = db_exec_context()->machine_rc ? db_exec_context()->machine_rc : rc;
        db_schema_trim(&s);
    }
    db_schema_fini(&s);
    return rc == ERR_NOMEM ? db_context_failed(rc) : rc;
}

struct guard {
    enum db_indexes which;
    const char *table, *statement;
    struct err_text *why;
    bool refuses;
};

static int table_guard(void *ctx, struct db_schema *s, struct db_table *t)
{
    struct guard *g = ctx;

    if (g->table && sqlite3_stricmp(g->table, t->name) != 0)
        return 0;
    for (struct db_index *index = t->indexes; index < t->indexes + t->index_count; index++) {
        if (g->which == DB_INDEXES_COLLATED && !index->is_collated)
            continue;
        g->refuses = db_index_verify(s, index) == DB_DIFFERS;
        if (g->refuses)
            return err_set(g->why, ERR_SQL,
                           "%s would rebuild the index %.100s, which was written with another "
                           "collation or function than this node has: do it in the program that "
                           "uses the index, or run REINDEX first if there is no such program",
                           g->statement, index->name);
    }
    return 0;
}

int db_index_guard(sqlite3 *conn, enum db_indexes which, const char *table, const char *statement,
                   struct err_text *why)
{
    struct guard g = {which, table, statement, why, false};
    const int rc = db_tables_each(conn, table_guard, &g);

    return rc && !g.refuses ? err_set(why, rc, "%s: %s", statement, db_context_error_text(rc)) : rc;
}
