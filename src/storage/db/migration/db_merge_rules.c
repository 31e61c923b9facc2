/* db_merge_rules.c — the triggers and the foreign keys of the migrated schema, while rows are merged.
 *
 * The changed rows already contain the effects of the original's triggers and cascades, so both are off.
 *
 * A trigger that the original does not have must fire. It does so as a TEMP copy, which SQLite does not
 * switch off. It may change only new tables and new columns, because the original may have a trigger with the
 * same purpose, and the application does not know of other changes.
 *
 * Foreign keys hold only at the end of a round. So TEMP triggers collect the keys to check then. */
#include "db_migration_int.h"

struct db_merge_key {
    const char *child, *parent;  /* target names */
    struct db_query_text orphan; /* selects a collected key that has a child and no parent */
    bool is_ignored;             /* the original violates it too */
};

/* ---- triggers -------------------------------------------------------------------------------- */

static int authorize(void *ctx, int action, const char *table, const char *column,
                     const char *schema, const char *trigger)
{
    struct db_merge *m = ctx;
    const bool writes =
        action == SQLITE_INSERT || action == SQLITE_UPDATE || action == SQLITE_DELETE;

    if (action == SQLITE_FUNCTION && sqlite3_stricmp(column, "load_extension") == 0)
        return SQLITE_DENY;
    if (!writes || !trigger || sqlite3_stricmp(schema, "temp") == 0)
        return SQLITE_OK;
    const struct db_merge_table *old = db_merge_table_of(m, table);
    if (!old)
        return SQLITE_OK;
    if (RQ_SQLITE_HAS_PREUPDATE && action == SQLITE_UPDATE && old->target &&
        !db_merge_column_is_old(old, column))
        return SQLITE_OK;
    (void)err_set(&m->denial, 0,
                  "the trigger %.80s is new or changed, and writes data of %.80s that the "
                  "application writes too; create it after the migration",
                  trigger, table);
    return SQLITE_DENY;
}

#if RQ_SQLITE_HAS_PREUPDATE
/* The UPDATE of a new column can still remove rows by REPLACE, or change a rowid. */
static void on_preupdate(void *ctx, sqlite3 *conn, int op, const char *schema, const char *table,
                         sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db_merge *m = ctx;
    const bool keeps_row = op == SQLITE_UPDATE && old_rowid == new_rowid;

    if (sqlite3_preupdate_depth(conn) > 0 && !keeps_row && strcmp(schema, "main") == 0 &&
        db_merge_table_of(m, table))
        (void)err_set(&m->denial, 0,
                      "a new trigger has removed or moved a row of %.80s; create it after the "
                      "migration",
                      table);
}
#endif

static int triggers_copy(const struct db_merge *m, const struct db_schema *source,
                         struct err_text *why)
{
    const struct db_schema *s = &m->target;
    int rc = 0;

    for (const struct db_object *o = s->objects; rc == 0 && o < s->objects + s->count; o++) {
        if (strcmp(o->type, "trigger") != 0)
            continue;
        const struct db_object *old = db_schema_find(source, "trigger", o->name);
        if (old && db_merge_sql_continues(m->names, old->sql, o->sql))
            continue;
        struct db_merge_table *table = db_merge_table_of(m, o->table);
        if (table)
            table->has_new_trigger = true;
        struct sql_tokens t;
        sql_tokens_init(&t, slice_str(o->sql));
        if (!sql_tokens_take(&t, "CREATE TRIGGER"))
            return err_set(why, ERR_SQL, "the trigger %.100s cannot be read", o->name);
        /* SQLite ignores any further statement in the schema, and so must this. */
        sqlite3_stmt *create = db_schema_prepare(s, "CREATE TEMP TRIGGER %s", o->sql + t.at);
        if (create)
            (void)sqlite3_step(create);
        rc = db_statement_finish(create, true);
        if (rc)
            (void)err_set(why, rc, "the trigger %.100s: %.200s", o->name, sqlite3_errmsg(s->conn));
    }
    return rc;
}

/* ---- foreign keys ---------------------------------------------------------------------------- */

/* One row for each foreign key. A collected value is stored twice: as it is in k0, k1, …, which finds the
 * child that it came from, and with the affinity of the parent in t0, t1, …, which finds the children of a
 * parent. Both comparisons use the parent's collation (https://sqlite.org/foreignkeys.html#fk_basics). */
enum { CHILD, PARENT, SLOTS, NEW_FROM, OLD_TO, IS_PARENT, IS_ORIGIN, IS_CHILD, SHOWN, FIELDS };
static const char keys_sql[] =
    "SELECT child, parent, group_concat(printf('k%d, t%d %s', seq, seq, type)),"
    " group_concat(printf('new.\"%w\", new.\"%w\"', c, c)),"
    " group_concat(printf('old.\"%w\", old.\"%w\"', p, p)),"
    " group_concat(printf('p.\"%w\" = +k.k%d', p, seq), ' AND '),"
    " group_concat(printf('c.\"%w\" = +k.k%d COLLATE \"%w\"', c, seq, collation), ' AND '),"
    " group_concat(printf('c.\"%w\" = k.t%d COLLATE \"%w\"', c, seq, collation), ' AND '),"
    " group_concat(printf('%Q || quote(k%d)', c || ' = ', seq), ' || '', '' || ')"
    " FROM (SELECT *, rqlited_collation(parent, p) AS collation,"
    "   (SELECT printf('\"%w\"', x.type) FROM pragma_table_xinfo(parent) x"
    "     WHERE x.name = p COLLATE NOCASE AND x.type <> '' AND NOT (x.type = 'ANY' COLLATE"
    "      NOCASE AND (SELECT strict FROM pragma_table_list(parent)))) AS type"
    "  FROM (SELECT s.name AS child, f.\"table\" AS parent, f.id, f.seq, f.\"from\" AS c,"
    "    coalesce(f.\"to\","
    "      (SELECT name FROM pragma_table_info(f.\"table\") WHERE pk = f.seq + 1)) AS p"
    "   FROM main.sqlite_schema s, pragma_foreign_key_list(s.name) f"
    "   WHERE s.type = 'table' AND s.rootpage > 0))"
    " GROUP BY child, id";

/* rqlited_collation(table, column). No PRAGMA has that name. */
static void collation_function(sqlite3_context *ctx, int count, sqlite3_value **arguments)
{
    const char *table = (const char *)sqlite3_value_text(arguments[0]);
    const char *column = (const char *)sqlite3_value_text(arguments[1]);
    const char *collation = NULL;

    (void)count;
    (void)sqlite3_table_column_metadata(sqlite3_context_db_handle(ctx), "main", text_or(table, ""),
                                        column, NULL, &collation, NULL, NULL, NULL);
    sqlite3_result_text(ctx, text_or(collation, "BINARY"), -1, SQLITE_TRANSIENT);
}

struct definition {
    const char *at[FIELDS];
};

/* Gets the definitions whose parent table exists, before any TEMP object changes the schema. */
static int definitions_read(struct db_schema *s, struct definition **out, uint32_t *count)
{
    if (sqlite3_create_function(s->conn, "rqlited_collation", 2, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                NULL, collation_function, NULL, NULL) != SQLITE_OK)
        return ERR_NOMEM;
    sqlite3_stmt *stmt = db_schema_prepare(s, "%s", keys_sql);
    bool has_memory = true;
    struct buf all;

    buf_init(&all, INT32_MAX);
    while (has_memory && stmt && sqlite3_step(stmt) == SQLITE_ROW) {
        struct definition d;
        for (int i = 0; i < FIELDS; i++) {
            d.at[i] = db_schema_printf(s, "%s", db_column_text(stmt, i));
            has_memory &= d.at[i] != NULL;
        }
        const struct db_object *parent =
            has_memory ? db_schema_find(s, "table", d.at[PARENT]) : NULL;
        if (parent && db_object_has_rows(parent))
            (void)buf_append(&all, &d, sizeof(d));
    }
    *count = (uint32_t)(buf_len(&all) / sizeof(**out));
    *out = db_schema_keep_array(s, &all);
    return db_statement_finish(stmt, has_memory && *out);
}

static int sql_run(struct db_schema *s, const char *sql, struct err_text *why)
{
    return sql ? db_exec(s->conn, sql, why) : db_merge_failed(ERR_NOMEM, why);
}

/* Makes a trigger that collects `values` at an event. UPDATE OF would miss generated columns. */
static int collector_create(struct db_schema *s, uint32_t number, const char *name,
                            const char *event, const char *table, const char *values,
                            struct err_text *why)
{
    return sql_run(s,
                   db_schema_printf(s,
                                    "CREATE TEMP TRIGGER \"rqlited %s %u\" AFTER %s ON main.\"%w\""
                                    " BEGIN INSERT INTO \"rqlited keys %u\" VALUES(%s); END",
                                    name, number, event, table, number, values),
                   why);
}

static int key_watch(struct db_merge *m, const char *const d[FIELDS], uint32_t n,
                     struct err_text *why)
{
    struct db_schema *s = &m->target;
    struct db_merge_key *key = &m->keys[n];

    *key = (struct db_merge_key){.child = d[CHILD], .parent = d[PARENT]};
    key->orphan.sql = db_schema_printf(
        s,
        "SELECT %s FROM temp.\"rqlited keys %u\" k"
        " WHERE CASE WHEN NOT EXISTS (SELECT 1 FROM main.\"%w\" p WHERE %s)"
        " THEN EXISTS (SELECT 1 FROM main.\"%w\" c WHERE %s)"
        " OR EXISTS (SELECT 1 FROM main.\"%w\" c WHERE %s) END",
        d[SHOWN], n, d[PARENT], d[IS_PARENT], d[CHILD], d[IS_ORIGIN], d[CHILD], d[IS_CHILD]);
    const char *create =
        db_schema_printf(s, "CREATE TEMP TABLE \"rqlited keys %u\"(%s)", n, d[SLOTS]);
    int rc = sql_run(s, key->orphan.sql ? create : NULL, why);
    if (rc)
        return rc;
    /* SQLite accepts a foreign key whose parent lacks the column, but cannot enforce it either. */
    key->is_ignored = !db_schema_query(s, &key->orphan, NULL, 0);
    if (key->is_ignored)
        return db_merge_failed(db_exec_context()->machine_rc, why);
    rc = collector_create(s, n, "new child", "INSERT", d[CHILD], d[NEW_FROM], why);
    rc = rc ? rc : collector_create(s, n, "child", "UPDATE", d[CHILD], d[NEW_FROM], why);
    rc = rc ? rc : collector_create(s, n, "old parent", "DELETE", d[PARENT], d[OLD_TO], why);
    return rc ? rc : collector_create(s, n, "parent", "UPDATE", d[PARENT], d[OLD_TO], why);
}

static int keys_watch(struct db_merge *m, struct err_text *why)
{
    struct definition *all = NULL;
    uint32_t count = 0;
    int rc = db_merge_failed(definitions_read(&m->target, &all, &count), why);

    if (rc)
        return rc;
    m->keys = arena_alloc(&m->target.arena, (count + 1) * sizeof(*m->keys));
    if (!m->keys)
        return db_merge_failed(ERR_NOMEM, why);
    for (; rc == 0 && m->key_count < count; m->key_count++)
        rc = key_watch(m, all[m->key_count].at, m->key_count, why);
    return rc;
}

/* An application that does not enforce a key would fail each migration. */
static bool source_violates(const struct db_merge *m, const struct db_merge_key *key)
{
    const struct db_merge_table *child = db_merge_table_of(m, key->child);
    const struct db_merge_table *parent = db_merge_table_of(m, key->parent);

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

static int key_check(struct db_merge *m, struct db_merge_key *key, struct err_text *why)
{
    sqlite3_stmt *orphan = db_schema_query(&m->target, &key->orphan, NULL, 0);
    const int step = orphan ? sqlite3_step(orphan) : SQLITE_ERROR;
    int rc = 0;

    if (step == SQLITE_ROW)
        key->is_ignored = source_violates(m, key);
    if (step == SQLITE_ROW && !key->is_ignored)
        rc = err_set(
            why, ERR_SQL,
            "table %.80s, row with %.150s: FOREIGN KEY constraint failed, because %.80s has "
            "no such row after the changes of the application",
            key->child, db_column_text(orphan, 0), key->parent);
    else if (step != SQLITE_ROW && step != SQLITE_DONE)
        rc = db_merge_failed(db_machine_code(step), why);
    (void)sqlite3_reset(orphan);
    return rc;
}

int db_merge_keys_check(struct db_merge *m, struct err_text *why)
{
    char sql[64];
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < m->key_count; i++) {
        if (!m->keys[i].is_ignored)
            rc = key_check(m, &m->keys[i], why);
        (void)snprintf(sql, sizeof(sql), "DELETE FROM temp.\"rqlited keys %u\"", i);
        rc = rc ? rc : db_exec(m->target.conn, sql, why);
    }
    return rc;
}

int db_merge_rules_install(struct db_merge *m, const struct db_schema *source, struct err_text *why)
{
    (void)sqlite3_db_config(m->target.conn, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL);
    (void)sqlite3_set_authorizer(m->target.conn, authorize, m);
#if RQ_SQLITE_HAS_PREUPDATE
    (void)sqlite3_preupdate_hook(m->target.conn, on_preupdate, m);
#endif
    const int rc = triggers_copy(m, source, why);
    return rc ? rc : keys_watch(m, why);
}

void db_merge_rules_remove(struct db_merge *m)
{
    (void)sqlite3_set_authorizer(m->target.conn, NULL, NULL);
#if RQ_SQLITE_HAS_PREUPDATE
    (void)sqlite3_preupdate_hook(m->target.conn, NULL, NULL);
#endif
}
