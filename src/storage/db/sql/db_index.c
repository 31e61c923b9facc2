/* db_index.c — finds out if this connection computes the entries of an index, and the values of stored
 * generated columns, as their writer did. Unlike PRAGMA integrity_check, it can check one index and
 * single rows. Each index has these queries:
 *
 *   keys     SELECT term, …, key of the row FROM t NOT INDEXED WHERE (condition) [AND key = ?]
 *   lookup   SELECT (condition) AS c FROM t INDEXED BY i WHERE c AND term IS ? AND … AND key IS ?
 *   equals   the same without the key of the row, and with the last term BETWEEN ? AND ?. For "=", SQLite
 *            would rely on the uniqueness, and stop at the first entry
 *   count    SELECT count(*), (condition) AS c FROM t INDEXED BY i WHERE c
 *
 * Without the alias, SQLite would simplify "x IS NOT NULL" for a NOT NULL column, and then refuse the index.
 * SQLite does not evaluate the condition again for the entries of a partial index, so the count includes
 * those that should not exist. */
#include "db_schema_int.h"
#include "db_steps.h"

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

/* Columns of PRAGMA index_xinfo. */
enum { FIELD_NUMBER = 1, FIELD_NAME = 2, FIELD_COLLATION = 4, FIELD_IS_TERM = 5 };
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

/* Appends each field to the list `keys`, and a comparison with it to `lookup` and to `equals`. */
static int fields_read(const struct db_schema *s, const struct db_table *t, struct db_index *index,
                       sqlite3_str *keys, sqlite3_str *lookup, sqlite3_str *equals)
{
    sqlite3_stmt *field = db_schema_prepare(s, "PRAGMA main.index_xinfo(%Q)", index->name);
    struct sql_tokens terms = list_of(index->object ? index->object->sql : "");
    const uint32_t count_max = index->object ? UINT32_MAX : t->key_count;
    uint32_t term_count = 0;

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
        if (!sqlite3_column_int(field, FIELD_IS_TERM))
            continue;
        sqlite3_str_appendall(equals, term_count++ > 0 ? " = ? AND " : " AND ");
        field_put(equals, s, t, field, term);
        sqlite3_str_appendf(equals, " COLLATE \"%w\"", collation);
    }
    sqlite3_str_appendf(equals, " BETWEEN ?%u AND ?%u", term_count, term_count);
    return db_statement_finish(field, true);
}

static int index_describe(struct db_schema *s, const struct db_table *t, struct db_index *index,
                          bool is_unique)
{
    struct sql_tokens end = list_of(index->object ? index->object->sql : "");

    (void)sql_tokens_until(&end, NULL);
    index->is_partial = sql_tokens_take(&end, ") WHERE");
    const struct slice condition =
        index->is_partial ? sql_tokens_until(&end, NULL) : slice_str("1");
    const char *where = db_schema_printf(s, "WHERE (%.*s)", (int)condition.len, condition.data);
    const char *entries = db_schema_printf(
        s, "(%.*s) AS rq_is_indexed FROM main.\"%w\" INDEXED BY \"%w\" WHERE rq_is_indexed",
        (int)condition.len, condition.data, t->name, index->name);
    index->key_fields = arena_alloc(&s->arena, t->key_count * sizeof(*index->key_fields));
    if (!where || !entries || !index->key_fields)
        return ERR_NOMEM;
    memset(index->key_fields, 0, t->key_count * sizeof(*index->key_fields));

    sqlite3_str *keys = sqlite3_str_new(s->conn), *lookup = sqlite3_str_new(s->conn);
    sqlite3_str_appendall(keys, "SELECT ");
    sqlite3_str_appendf(lookup, "SELECT %s", entries);
    sqlite3_str *equals = sqlite3_str_new(s->conn);
    sqlite3_str_appendf(equals, "SELECT %s", entries);
    const int rc = fields_read(s, t, index, keys, lookup, equals);
    const char *equals_sql = db_schema_keep(s, equals);
    index->equals.sql = is_unique ? equals_sql : NULL;
    sqlite3_str_appendf(keys, " FROM %s %s", t->from, where);
    index->keys_sql = db_schema_keep(s, keys);
    index->lookup.sql = db_schema_keep(s, lookup);
    index->row_keys.sql = db_schema_printf(s, "%s AND %s", index->keys_sql, t->has_key);
    index->count_sql = db_schema_printf(s, "SELECT count(*), %s", entries);
    if (rc == 0 && !(index->keys_sql && index->lookup.sql && equals_sql && index->row_keys.sql &&
                     index->count_sql))
        return ERR_NOMEM;
    return rc;
}

static int indexes_describe(struct db_schema *s, struct db_table *t)
{
    enum { NAME = 1, UNIQUE = 2, ORIGIN = 3 };
    sqlite3_stmt *stmt = db_schema_prepare(s, "PRAGMA main.index_list(%Q)", t->name);
    struct buf indexes;
    int rc = 0;

    buf_init(&indexes, INT32_MAX);
    while (rc == 0 && stmt && sqlite3_step(stmt) == SQLITE_ROW) {
        struct db_index index = {.name = db_schema_printf(s, "%s", db_column_text(stmt, NAME))};
        index.is_primary_key = strcmp(db_column_text(stmt, ORIGIN), "pk") == 0;
        index.object = index.name ? db_schema_find(s, "index", index.name) : NULL;
        rc =
            index.name ? index_describe(s, t, &index, sqlite3_column_int(stmt, UNIQUE)) : ERR_NOMEM;
        (void)buf_append(&indexes, &index, sizeof(index));
    }
    t->index_count = (uint32_t)(buf_len(&indexes) / sizeof(*t->indexes));
    t->indexes = db_schema_keep_array(s, &indexes);
    const int ended = db_statement_finish(stmt, t->indexes != NULL);
    return rc ? rc : ended;
}

/* ---- the query for stored columns ------------------------------------------------------------ */

struct definition {
    struct slice name;       /* without its outer quotes */
    struct slice expression; /* empty unless the column is generated */
    enum { UNUSED, USED, USED_AND_READ } state;
};

/* Appends a struct definition for each item of CREATE TABLE. Columns precede the constraints. */
static void definitions_read(const char *create, struct buf *definitions)
{
    struct sql_tokens items = list_of(create), item;

    do {
        sql_tokens_init(&item, sql_tokens_until(&items, ","));
        struct definition d = {.name = sql_token_unquoted(sql_tokens_next(&item)).text};
        while (!sql_tokens_take(&item, "AS (") && sql_tokens_next(&item).kind != SQL_TOKEN_END)
            continue;
        d.expression = sql_tokens_until(&item, NULL);
        (void)buf_append(definitions, &d, sizeof(d));
    } while (sql_tokens_take(&items, ","));
}

static bool has_quote(struct slice name)
{
    return text_contains(name, "\"") || text_contains(name, "'") || text_contains(name, "`");
}

/* It may mark too many. A name that contains a quote has several spellings, so it always counts. */
static void mentioned_mark(struct definition *all, size_t count, struct slice sql)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    for (struct sql_token t; (t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END;)
        for (struct definition *d = all; d < all + count; d++)
            if (d->state == UNUSED && d->expression.len > 0 &&
                (slice_equal_nocase(sql_token_unquoted(t).text, d->name) || has_quote(d->name)))
                d->state = USED;
}

/* Marks the generated columns on which an index depends, also through other generated columns. */
static void indexed_mark(const struct db_schema *s, const struct db_table *t,
                         struct definition *all, size_t count)
{
    mentioned_mark(all, count, s->new_index);
    for (uint32_t i = 0; s->new_index.len == 0 && i < t->index_count; i++)
        mentioned_mark(all, count, slice_str(t->indexes[i].keys_sql));
    for (struct definition *d = all; d < all + count;) {
        if (d->state != USED) {
            d++;
            continue;
        }
        d->state = USED_AND_READ;
        mentioned_mark(all, count, d->expression);
        d = all;
    }
}

/* The unary plus lets the comparison apply the affinity of the column. Only the conversion of a large
 * integer to REAL is not part of that. */
static void difference_put(sqlite3_str *cases, const char *name, struct slice e, uint32_t position)
{
    sqlite3_str_appendf(cases,
                        " WHEN \"%w\" COLLATE BINARY IS NOT +(%.*s) AND"
                        " (typeof(\"%w\") <> 'real' OR \"%w\" IS NOT CAST((%.*s) AS REAL)) THEN %u",
                        name, (int)e.len, e.data, name, name, (int)e.len, e.data, position);
}

/* Without an index, another value does no harm, and may be the one that the application has seen. */
static int stored_describe(struct db_schema *s, const struct db_object *o, struct db_table *t)
{
    struct buf definitions;

    buf_init(&definitions, INT32_MAX);
    definitions_read(o->sql, &definitions);
    const size_t count = buf_len(&definitions) / sizeof(struct definition);
    struct definition *all = db_schema_keep_array(s, &definitions);
    if (!all)
        return ERR_NOMEM;
    indexed_mark(s, t, all, count);

    sqlite3_str *cases = sqlite3_str_new(s->conn);
    for (uint32_t i = 0; i < t->column_count; i++) {
        const struct db_column *c = &t->columns[i];
        const struct definition *d = (size_t)c->number < count ? &all[c->number] : NULL;
        if (d && d->state != UNUSED && is_expression(s, t, d->expression))
            difference_put(cases, c->name, d->expression, i);
    }
    const char *whens = db_schema_keep(s, cases);
    if (!whens || whens[0] == '\0')
        return whens ? 0 : ERR_NOMEM;
    t->differing_column = db_schema_printf(s, "CASE%s END", whens);
    t->row_difference.sql =
        db_schema_printf(s, "SELECT CASE%s END FROM %s WHERE %s", whens, t->from, t->has_key);
    return t->differing_column && t->row_difference.sql ? 0 : ERR_NOMEM;
}

static bool has_stored_column(const struct db_table *t)
{
    for (uint32_t i = 0; i < t->column_count; i++)
        if (t->columns[i].is_generated)
            return true;
    return false;
}

int db_indexes_read(struct db_schema *s, struct db_object *o, struct db_table **out)
{
    int rc = db_schema_table(s, o, out);

    if (rc || (*out)->has_indexes_read)
        return rc;
    rc = indexes_describe(s, *out);
    if (rc == 0 && has_stored_column(*out))
        rc = stored_describe(s, o, *out);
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

/* Searches a unique index for entries with the terms of `keys`, which is at a row. Returns SQLITE_ROW if it
 * has at least `count` of them, SQLITE_DONE if it has fewer, or an error. */
static int equals_find(struct db_schema *s, struct db_index *index, sqlite3_stmt *keys, int count)
{
    sqlite3_stmt *equals = db_schema_query(s, &index->equals, NULL, 0);
    int step = SQLITE_ROW;

    if (!equals)
        return SQLITE_ERROR;
    for (int i = 0; i < sqlite3_bind_parameter_count(equals); i++)
        (void)sqlite3_bind_value(equals, i + 1, sqlite3_column_value(keys, i));
    for (int i = 0; step == SQLITE_ROW && i < count; i++)
        step = sqlite3_step(equals);
    (void)sqlite3_reset(equals);
    db_bindings_clear(equals);
    return step;
}

bool db_index_may_have(struct db_schema *s, struct db_index *index, sqlite3_stmt *entry)
{
    ASSERT(index->equals.sql);
    return index->needs_scans || equals_find(s, index, entry, 1) != SQLITE_DONE;
}

/* A program with its own NOCASE may have told two keys apart that are equal here. keys: at a row. */
static enum db_verdict uniqueness_verify(struct db_schema *s, struct db_index *index,
                                         sqlite3_stmt *keys)
{
    if (!index->equals.sql || !index->is_collated)
        return DB_AGREES;
    const int step = equals_find(s, index, keys, 2);
    if (step == SQLITE_DONE)
        return DB_AGREES;
    return step == SQLITE_ROW ? DB_DIFFERS : verdict_of_error(step);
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
        return uniqueness_verify(s, index, keys);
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

/* A finding of integrity_check about an index ends with "index NAME". */
static bool names_index(const char *finding, const struct db_index *index)
{
    const char *words = strstr(finding, " index ");

    return words && strcmp(words + strlen(" index "), index->name) == 0;
}

/* This reads the whole table and all its indexes. */
static enum db_verdict integrity_verify(const struct db_schema *s, const struct db_index *index)
{
    sqlite3_stmt *check =
        db_schema_prepare(s, "PRAGMA main.integrity_check(%Q)", index->object->table);
    bool differs = false;

    while (!differs && check && sqlite3_step(check) == SQLITE_ROW)
        differs = names_index(db_column_text(check, 0), index);
    const int rc = check ? sqlite3_finalize(check) : SQLITE_ERROR;
    if (differs)
        return DB_DIFFERS;
    return rc == SQLITE_OK ? DB_AGREES : verdict_of_error(rc);
}

bool db_index_refuses_queries(struct db_schema *s, struct db_index *index)
{
    return index->is_partial && !db_schema_query(s, &index->lookup, NULL, 0);
}

enum db_verdict db_index_verify(struct db_schema *s, struct db_index *index)
{
    if (db_index_refuses_queries(s, index))
        return integrity_verify(s, index);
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

/* ---- a new index ----------------------------------------------------------------------------- */

/* Returns true if sql begins with CREATE INDEX for the main schema. */
static bool creation_parse(struct slice sql, struct sql_token *index, struct sql_token *table)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    if (!sql_token_is(sql_tokens_first(&t), "CREATE") ||
        !(sql_tokens_take(&t, "INDEX") || sql_tokens_take(&t, "UNIQUE INDEX")))
        return false;
    (void)sql_tokens_take(&t, "IF NOT EXISTS");
    *index = db_main_name_take(&t);
    if (!sql_tokens_take(&t, "ON"))
        return false;
    *table = sql_tokens_next(&t);
    return true;
}

/* Returns true if a row of the PRAGMA has this value in its column `field`; for NULL, if it has any row. */
static bool pragma_has(const struct db_schema *s, const char *pragma, struct sql_token name,
                       int field, const char *value)
{
    sqlite3_stmt *stmt =
        db_schema_prepare(s, "PRAGMA main.%s(%.*s)", pragma, (int)name.text.len, name.text.data);
    bool has = false;

    while (!has && stmt && sqlite3_step(stmt) == SQLITE_ROW)
        has = !value || strcmp(db_column_text(stmt, field), value) == 0;
    (void)sqlite3_finalize(stmt);
    return has;
}

/* Sets *column to a stored column that differs, and on which s->new_index would depend. */
static int new_index_verify(struct db_schema *s, struct sql_token table, const char **column)
{
    enum { NAME = 1 };
    sqlite3_stmt *listed =
        db_schema_prepare(s, "PRAGMA main.table_list(%.*s)", (int)table.text.len, table.text.data);
    struct db_object *o = listed && sqlite3_step(listed) == SQLITE_ROW
                              ? db_schema_find(s, "table", db_column_text(listed, NAME))
                              : NULL;
    struct db_table *t;

    (void)sqlite3_finalize(listed);
    if (!o || !db_object_has_rows(o))
        return 0;
    const int rc = db_indexes_read(s, o, &t);
    *column = rc ? NULL : db_stored_difference(s, t, NULL);
    return rc;
}

int db_index_creation_guard(sqlite3 *conn, struct slice sql, struct err_text *why)
{
    enum { HIDDEN = 6 };
    const struct db_schema unread = {.conn = conn};
    struct db_schema s = {.conn = NULL};
    struct sql_token index, table;
    struct slice statement;
    const char *column = NULL;

    if (!creation_parse(sql, &index, &table) ||
        !pragma_has(&unread, "table_xinfo", table, HIDDEN, "3" /* stored */) ||
        pragma_has(&unread, "index_xinfo", index, 0, NULL) || !sql_split_next(&sql, &statement))
        return 0;
    int rc = db_schema_read(&s, conn);
    s.new_index = statement;
    rc = rc ? rc : new_index_verify(&s, table, &column);
    if (rc)
        rc = err_set(why, rc == ERR_NOMEM ? db_context_failed(rc) : rc, "CREATE INDEX: %s",
                     db_context_error_text(rc));
    else if (column)
        rc = err_set(
            why, ERR_SQL,
            "the stored column %.100s has other values than SQLite %s computes, so an UPDATE "
            "would corrupt this index; first renew them by updating all rows, for example "
            "with UPDATE t SET x = x",
            column, sqlite3_libversion());
    db_schema_fini(&s);
    return rc;
}
