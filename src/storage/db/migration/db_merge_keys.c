/* db_merge_keys.c — checks the foreign keys of the migrated schema.
 *
 * They hold only at the end of a round, so TEMP triggers collect the values to check then. SQLite's cost for
 * each such trigger grows with their number, so a table has them only while its rows are merged.
 *
 * No cascade is made. So a parent must not end while it has children that the original lacks, even if another
 * row takes its key. */
#include "db_migration_int.h"

#define COLLECTED "temp.\"rqlited collected\""
#define KEYS "temp.\"rqlited keys\""

/* One row for each foreign key whose parent has its columns. For the check, a collected value is stored
 * twice: as it is in k0, k1, …, which finds the child that it came from, and with the affinity of the parent in
 * t0, t1, …, which finds the children of a parent. Both comparisons use the parent's collation
 * (https://sqlite.org/foreignkeys.html#fk_basics). */
enum {
    CHILD,
    PARENT,
    FIRST_COLUMN, /* of the child */
    ACTIONS,
    FROM,    /* the columns of the child */
    TO,      /* those of the parent */
    VALUES,  /* as many columns of COLLECTED */
    SLOTS,   /* the definition of KEYS */
    DOUBLED, /* VALUES for those slots */
    IS_PARENT,
    AS_CHILD,
    AS_PARENT,
    SHOWN,
    FIELDS,
    WIDTH = FIELDS,
    PARENT_NUMBER /* equal for the keys with the same parent columns */
};
static const char keys_sql[] =
    "SELECT *, dense_rank() OVER (ORDER BY lower(parent), parent_columns) FROM ("
    "SELECT child, parent, max(iif(seq = 0, c, '')), on_delete || on_update,"
    " group_concat(printf('\"%w\"', c)), group_concat(printf('\"%w\"', p)) AS parent_columns,"
    " group_concat('v' || seq), group_concat(printf('k%d, t%d %s', seq, seq, type)),"
    " group_concat(printf('v%d, v%d', seq, seq)),"
    " group_concat(printf('p.\"%w\" = +k.k%d', p, seq), ' AND '),"
    " group_concat(printf('+k%d COLLATE \"%w\"', seq, collation)),"
    " group_concat(printf('t%d COLLATE \"%w\"', seq, collation)),"
    " group_concat(printf('%Q || quote(\"%w\")', c || ' = ', c), ' || '', '' || '), count(*)"
    " FROM (SELECT *, rqlited_collation(parent, p) AS collation,"
    "   (SELECT printf('\"%w\"', x.type) FROM pragma_table_xinfo(parent) x"
    "     WHERE x.name = p COLLATE NOCASE AND x.type <> '' AND NOT (x.type = 'ANY' COLLATE"
    "      NOCASE AND (SELECT strict FROM pragma_table_list(parent)))) AS type"
    "  FROM (SELECT s.name AS child, f.\"table\" AS parent, f.id, f.seq, f.\"from\" AS c,"
    "    f.on_delete, f.on_update, coalesce(f.\"to\","
    "      (SELECT name FROM pragma_table_info(f.\"table\") WHERE pk = f.seq + 1)) AS p"
    "   FROM main.sqlite_schema s, pragma_foreign_key_list(s.name) f"
    "   WHERE s.type = 'table' AND s.rootpage > 0))"
    " GROUP BY child, id HAVING count(collation) = count(*))";

struct db_merge_key {
    const char *at[FIELDS];
    int child_number, parent_number; /* of their watches */
    bool is_ignored;                 /* the original violates it too */
    /* The original has the same key and the same children, so its cascades are among the changes. */
    enum db_merge_fact is_old;
};

/* Columns of a table whose values are collected. */
struct db_merge_watch {
    struct db_merge_watch *next;
    int number;
    bool is_parent;
    const char *table, *columns, *values;
};

/* ---- the plan -------------------------------------------------------------------------------- */

/* rqlited_collation(table, column); NULL if there is no such column. No PRAGMA has that name. */
static void collation_function(sqlite3_context *ctx, int count, sqlite3_value **arguments)
{
    const char *table = (const char *)sqlite3_value_text(arguments[0]);
    const char *column = (const char *)sqlite3_value_text(arguments[1]);
    const char *collation = NULL;

    (void)count;
    if (table && column &&
        sqlite3_table_column_metadata(sqlite3_context_db_handle(ctx), "main", table, column, NULL,
                                      &collation, NULL, NULL, NULL) == SQLITE_OK)
        sqlite3_result_text(ctx, text_or(collation, "BINARY"), -1, SQLITE_TRANSIENT);
}

static void ends_row_function(sqlite3_context *ctx, int count, sqlite3_value **arguments)
{
    const struct db_merge *m = sqlite3_user_data(ctx);

    (void)count;
    (void)arguments;
    sqlite3_result_int(ctx, m->ends_row);
}

/* Returns false if memory is short. */
static bool watch_add(struct db_merge *m, struct db_merge_watch watch)
{
    struct db_merge_object *o = db_merge_object_of(m, watch.table);

    for (const struct db_merge_watch *w = o->watches; w; w = w->next)
        if (w->number == watch.number)
            return true;
    watch.next = o->watches;
    o->watches = arena_alloc(&m->target.arena, sizeof(watch));
    if (o->watches)
        *o->watches = watch;
    return o->watches != NULL;
}

/* Returns true if the schema has a foreign key with these tables, first column and actions. */
static bool key_exists(const struct db_schema *s, const char *child, const char *parent,
                       const char *first_column, const char *actions)
{
    sqlite3_stmt *stmt = db_schema_prepare(
        s,
        "SELECT 1 FROM pragma_foreign_key_list(%Q) WHERE \"table\" = %Q COLLATE NOCASE AND"
        " seq = 0 AND \"from\" = %Q AND on_delete || on_update = %Q",
        child, parent, first_column, actions);
    const bool exists = stmt && sqlite3_step(stmt) == SQLITE_ROW;

    (void)sqlite3_finalize(stmt);
    return exists;
}

static bool source_defines(const struct db_merge *m, const struct db_schema *source,
                           const char *const d[FIELDS])
{
    const struct db_merge_table *child = db_merge_table_of(m, d[CHILD]);
    const struct db_merge_table *parent = db_merge_table_of(m, d[PARENT]);
    const struct db_merge_column *first = child ? db_merge_column_of(child, d[FIRST_COLUMN]) : NULL;

    return first && parent &&
           key_exists(source, child->source_name, parent->source_name, first->name, d[ACTIONS]);
}

/* Sets t->lost_action, and who is the child or the parent of an action. Returns 0, or as db_machine_code. */
static int actions_find(const struct db_merge *m, const struct db_schema *source,
                        struct db_merge_table *t)
{
    sqlite3_stmt *keys = db_schema_prepare(
        source,
        "SELECT \"table\", \"from\", on_delete || on_update FROM pragma_foreign_key_list(%Q)"
        " WHERE seq = 0 AND (on_delete NOT IN ('NO ACTION', 'RESTRICT') OR"
        " on_update NOT IN ('NO ACTION', 'RESTRICT'))",
        t->source_name);

    while (keys && sqlite3_step(keys) == SQLITE_ROW) {
        struct db_merge_table *parent = db_merge_table_from(m, slice_str(db_column_text(keys, 0)));
        t->is_action_child = true;
        if (parent)
            parent->is_action_parent = true;
        for (const struct db_merge_column *c = t->columns; c < t->columns + t->column_count; c++) {
            if (strcmp(c->name, db_column_text(keys, 1)) != 0)
                continue;
            if (!parent || c->position == DB_MERGE_DROPPED ||
                !key_exists(&m->target, t->target_name, parent->target_name,
                            t->target->columns[c->position].name, db_column_text(keys, 2)))
                t->lost_action = c->name;
        }
    }
    return db_statement_finish(keys, true);
}

/* Returns 0, or as db_machine_code. */
static int cascades_find(const struct db_schema *source, struct db_merge_table *t)
{
    sqlite3_stmt *keys = db_schema_prepare(
        source, "SELECT \"from\" FROM pragma_foreign_key_list(%Q) WHERE on_delete = 'CASCADE'",
        t->source_name);

    while (keys && sqlite3_step(keys) == SQLITE_ROW) {
        t->has_cascade = true;
        for (struct db_merge_column *c = t->columns; c < t->columns + t->column_count; c++)
            c->cascades |= strcmp(c->name, db_column_text(keys, 0)) == 0;
    }
    return db_statement_finish(keys, true);
}

/* Appends the key at which keys_sql is, unless its parent is no table. Returns false if memory is short. */
static bool key_read(struct db_merge *m, const struct db_schema *source, sqlite3_stmt *row,
                     struct buf *keys)
{
    struct db_merge_key key = {.child_number = 2 * (int)(buf_len(keys) / sizeof(key)),
                               .parent_number = 2 * sqlite3_column_int(row, PARENT_NUMBER) + 1};
    const char *const *d = key.at;

    for (int i = 0; i < FIELDS; i++)
        if (!(key.at[i] = db_schema_printf(&m->target, "%s", db_column_text(row, i))))
            return false;
    const struct db_object *parent = db_schema_find(&m->target, "table", d[PARENT]);
    if (!parent || !db_object_has_rows(parent))
        return true;
    key.is_old = source_defines(m, source, d) ? DB_MERGE_UNKNOWN : DB_MERGE_NO;
    return watch_add(m, (struct db_merge_watch){NULL, key.child_number, false, d[CHILD], d[FROM],
                                                d[VALUES]}) &&
           watch_add(m, (struct db_merge_watch){NULL, key.parent_number, true, d[PARENT], d[TO],
                                                d[VALUES]}) &&
           buf_append(keys, &key, sizeof(key)) == 0;
}

static int collected_create(struct db_merge *m, int width, struct err_text *why)
{
    sqlite3_str *sql = sqlite3_str_new(NULL);

    sqlite3_str_appendall(sql, "CREATE TABLE " COLLECTED "(watch, has_ended");
    for (int i = 0; i < width; i++)
        sqlite3_str_appendf(sql, ", v%d", i);
    sqlite3_str_appendall(sql,
                          ");CREATE INDEX temp.\"rqlited watch\" ON \"rqlited collected\"(watch)");
    const char *kept = db_schema_keep(&m->target, sql);
    return kept ? db_exec(m->target.conn, kept, why) : db_merge_failed(ERR_NOMEM, why);
}

int db_merge_keys_plan(struct db_merge *m, struct db_schema *source, struct err_text *why)
{
    sqlite3 *conn = m->target.conn;
    bool has_memory = true;
    struct buf keys;
    int width = 0;

    if (sqlite3_create_function(conn, "rqlited_collation", 2, SQLITE_UTF8 | SQLITE_DIRECTONLY, NULL,
                                collation_function, NULL, NULL) != SQLITE_OK ||
        sqlite3_create_function(conn, "rqlited_ends_row", 0, SQLITE_UTF8, m, ends_row_function,
                                NULL, NULL) != SQLITE_OK)
        return db_merge_failed(ERR_NOMEM, why);
    sqlite3_stmt *rows = db_schema_prepare(&m->target, "%s", keys_sql);
    buf_init(&keys, INT32_MAX);
    while (has_memory && rows && sqlite3_step(rows) == SQLITE_ROW) {
        has_memory = key_read(m, source, rows, &keys);
        width = width > sqlite3_column_int(rows, WIDTH) ? width : sqlite3_column_int(rows, WIDTH);
    }
    m->key_count = (uint32_t)(buf_len(&keys) / sizeof(*m->keys));
    m->keys = db_schema_keep_array(&m->target, &keys);
    int rc = db_statement_finish(rows, has_memory && m->keys);
    for (struct db_merge_table *t = m->tables; rc == 0 && t < m->tables + m->table_count; t++) {
        rc = actions_find(m, source, t);
        rc = rc ? rc : cascades_find(source, t);
    }
    return rc ? db_merge_failed(rc, why) : collected_create(m, width, why);
}

/* ---- collecting ------------------------------------------------------------------------------ */

/* Appends the columns of a watch. format: for each, with up to two %.*s. */
static void columns_append(sqlite3_str *sql, const struct db_merge_watch *w, const char *format)
{
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(w->columns));
    do {
        const struct slice name = sql_tokens_next(&t).text;
        sqlite3_str_appendf(sql, format, (int)name.len, name.data, (int)name.len, name.data);
    } while (sql_tokens_take(&t, ","));
}

/* A value with a NULL refers to no row. UPDATE OF would miss generated columns. */
static void collector_append(sqlite3_str *sql, const struct db_merge_watch *w, const char *event)
{
    sqlite3_str_appendf(sql, "CREATE TEMP TRIGGER \"rqlited %s %d\" AFTER %s ON main.\"%w\" WHEN 1",
                        event, w->number, event, w->table);
    columns_append(sql, w, w->is_parent ? " AND old.%.*s NOTNULL" : " AND new.%.*s NOTNULL");
    if (strcmp(event, "UPDATE") == 0) {
        sqlite3_str_appendall(sql, w->is_parent ? " AND (rqlited_ends_row()" : " AND (0");
        columns_append(sql, w, " OR old.%.*s IS NOT new.%.*s COLLATE BINARY");
        sqlite3_str_appendall(sql, ")");
    }
    sqlite3_str_appendf(sql,
                        " BEGIN INSERT INTO \"rqlited collected\"(watch, has_ended, %s)"
                        " VALUES(%d, %s",
                        w->values, w->number, w->is_parent ? "rqlited_ends_row()" : "0");
    columns_append(sql, w, w->is_parent ? ", old.%.*s" : ", new.%.*s");
    sqlite3_str_appendall(sql, "); END;");
}

static const char *other_event(const struct db_merge_watch *w)
{
    return w->is_parent ? "DELETE" : "INSERT";
}

int db_merge_keys_watch(struct db_merge *m, const struct db_merge_object *o, struct err_text *why)
{
    int rc = 0;

    for (const struct db_merge_watch *w = o->watches; rc == 0 && w; w = w->next) {
        collector_append(m->sql, w, other_event(w));
        collector_append(m->sql, w, "UPDATE");
        rc = sqlite3_str_errcode(m->sql) == SQLITE_OK
                 ? db_exec(m->target.conn, sqlite3_str_value(m->sql), why)
                 : db_merge_failed(ERR_NOMEM, why);
        sqlite3_str_reset(m->sql);
    }
    return rc;
}

int db_merge_keys_unwatch(struct db_merge *m, const struct db_merge_object *o, struct err_text *why)
{
    int rc = 0;

    for (const struct db_merge_watch *w = o->watches; rc == 0 && w; w = w->next)
        rc = db_merge_exec(m, why,
                           "DROP TRIGGER temp.\"rqlited %s %d\";"
                           "DROP TRIGGER temp.\"rqlited UPDATE %d\"",
                           other_event(w), w->number, w->number);
    return rc;
}

/* ---- checking -------------------------------------------------------------------------------- */

/* Gets a child that has one of the values in KEYS for which `which` holds, as in "p = 2"; else "". The children
 * are only read if there is such a value, and at most twice if they have no index. */
static int child_find(struct db_merge *m, const struct db_merge_key *key, const char *which,
                      struct err_text *shown)
{
    const char *const *d = key->at;
    sqlite3_stmt *stmt = db_schema_prepare(
        &m->target,
        "WITH \"rqlited values\" AS MATERIALIZED (SELECT * FROM " KEYS " k WHERE %s"
        " EXISTS (SELECT 1 FROM main.\"%w\" p WHERE %s))"
        " SELECT CASE WHEN EXISTS (SELECT 1 FROM \"rqlited values\") THEN coalesce("
        "(SELECT %s FROM main.\"%w\" WHERE (%s) IN (SELECT %s FROM \"rqlited values\")),"
        "(SELECT %s FROM main.\"%w\" WHERE (%s) IN (SELECT %s FROM \"rqlited values\"))) END",
        which, d[PARENT], d[IS_PARENT], d[SHOWN], d[CHILD], d[FROM], d[AS_CHILD], d[SHOWN],
        d[CHILD], d[FROM], d[AS_PARENT]);

    shown->text[0] = '\0';
    if (stmt && sqlite3_step(stmt) == SQLITE_ROW)
        (void)err_set(shown, 0, "%s", db_column_text(stmt, 0));
    return db_statement_finish(stmt, true);
}

/* An application that does not enforce a key would fail each migration. */
static bool source_violates(const struct db_merge *m, const struct db_merge_key *key)
{
    const struct db_merge_table *child = db_merge_table_of(m, key->at[CHILD]);
    const struct db_merge_table *parent = db_merge_table_of(m, key->at[PARENT]);

    if (!child || !parent)
        return false;
    sqlite3_stmt *stmt = db_schema_prepare(
        &m->states[DB_AFTER]->schema,
        "SELECT 1 FROM pragma_foreign_key_check(%Q) WHERE parent = %Q COLLATE NOCASE",
        child->source_name, parent->source_name);
    const bool violates = stmt && sqlite3_step(stmt) == SQLITE_ROW;
    (void)sqlite3_finalize(stmt);
    return violates;
}

static int orphans_check(struct db_merge *m, struct db_merge_key *key, struct err_text *why)
{
    struct err_text child;
    const int rc = db_merge_failed(child_find(m, key, "NOT", &child), why);

    if (rc || child.text[0] == '\0')
        return rc;
    key->is_ignored = source_violates(m, key);
    if (key->is_ignored)
        return 0;
    return err_set(why, ERR_SQL,
                   "table %.80s, row with %.150s: FOREIGN KEY constraint failed, because %.80s has "
                   "no such row after the changes of the application",
                   key->at[CHILD], child.text, key->at[PARENT]);
}

static bool is_referring(const struct db_merge_key *key, const char *target_column)
{
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(key->at[FROM]));
    for (struct sql_token name; (name = sql_tokens_next(&t)).kind != SQL_TOKEN_END;)
        if (db_token_names(name, target_column))
            return true;
    return false;
}

/* Prepares a query for the key and the reference of each child, in the source or in the target. */
static sqlite3_stmt *children_prepare(const struct db_merge *m, const struct db_merge_key *key,
                                      bool in_source)
{
    const struct db_merge_table *t = db_merge_table_of(m, key->at[CHILD]);
    sqlite3_str *columns = sqlite3_str_new(NULL);

    sqlite3_str_appendall(columns, "NULL");
    for (const struct db_merge_column *c = t->columns; c < t->columns + t->column_count; c++) {
        if (c->position == DB_MERGE_DROPPED)
            continue;
        const char *target_name = t->target->columns[c->position].name;
        if (c->is_key || is_referring(key, target_name))
            sqlite3_str_appendf(columns, ", \"%w\" COLLATE BINARY",
                                in_source ? c->name : target_name);
    }
    char *list = sqlite3_str_finish(columns);
    if (!list)
        return NULL;
    sqlite3_stmt *query = db_schema_prepare(in_source ? &m->states[DB_AFTER]->schema : &m->target,
                                            "SELECT %s FROM main.\"%w\" ORDER BY %s", list,
                                            in_source ? t->source_name : t->target_name, list);
    sqlite3_free(list);
    return query;
}

/* Sets key->is_old. Both sides have all changes of the round. */
static int children_compare(struct db_merge *m, struct db_merge_key *key)
{
    bool are_equal = false;
    const int rc = db_merge_queries_compare(children_prepare(m, key, true),
                                            children_prepare(m, key, false), &are_equal);

    key->is_old = are_equal ? DB_MERGE_YES : DB_MERGE_NO;
    return rc;
}

static int ended_parents_check(struct db_merge *m, struct db_merge_key *key, struct err_text *why)
{
    struct err_text child;

    if (key->is_old == DB_MERGE_YES)
        return 0;
    int rc = child_find(m, key, "has_ended AND", &child);
    if (rc == 0 && child.text[0] && key->is_old == DB_MERGE_UNKNOWN)
        rc = children_compare(m, key);
    if (rc || child.text[0] == '\0' || key->is_old == DB_MERGE_YES)
        return db_merge_failed(rc, why);
    return err_set(why, ERR_SQL,
                   "table %.80s, row with %.150s: the migration has added such references, and "
                   "the application may have given that key of %.80s to another row; add them "
                   "after the switch",
                   key->at[CHILD], child.text, key->at[PARENT]);
}

/* Returns true also after an error, which the next statement reports. */
static bool has_values(struct db_merge *m, const struct db_merge_key *key)
{
    struct db_stmt *query = NULL;

    sqlite3_str_appendall(m->sql, "SELECT 1 FROM " COLLECTED " WHERE watch IN (?, ?)");
    db_merge_parameter_add(m, (struct db_value){.type = DB_INTEGER, .integer = key->child_number});
    db_merge_parameter_add(m, (struct db_value){.type = DB_INTEGER, .integer = key->parent_number});
    const int step = db_merge_statement_step(m, &query);
    if (query)
        db_stmt_release(query);
    return step != SQLITE_DONE;
}

static int key_check(struct db_merge *m, struct db_merge_key *key, struct err_text *why)
{
    int rc = db_merge_exec(m, why,
                           "CREATE TABLE " KEYS "(has_ended, %s);INSERT INTO " KEYS
                           " SELECT has_ended, %s FROM " COLLECTED " WHERE watch IN (%d, %d)",
                           key->at[SLOTS], key->at[DOUBLED], key->child_number, key->parent_number);

    rc = rc ? rc : orphans_check(m, key, why);
    if (rc == 0 && !key->is_ignored)
        rc = ended_parents_check(m, key, why);
    return rc ? rc : db_exec(m->target.conn, "DROP TABLE " KEYS, why);
}

int db_merge_keys_check(struct db_merge *m, struct err_text *why)
{
    int rc = 0;

    for (struct db_merge_key *key = m->keys; rc == 0 && key < m->keys + m->key_count; key++)
        if (!key->is_ignored && has_values(m, key))
            rc = key_check(m, key, why);
    return rc ? rc : db_exec(m->target.conn, "DELETE FROM " COLLECTED, why);
}
