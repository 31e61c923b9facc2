/* db_merge_plan.c — decides which table and column of the file continues which one of the original.
 *
 * A name continues under the same name, unless the user has said that it is dropped or renamed. Nothing in
 * a schema tells these two apart, so a missing name is an error, even if no row has changed. */
#include "db_migration_int.h"

#include <stdlib.h>

static bool is_same(const char *a, const char *b)
{
    return sqlite3_stricmp(a, b) == 0;
}

bool db_merge_is_statistics(const struct db_object *o)
{
    return sqlite3_strnicmp(o->table, "sqlite_stat", (int)strlen("sqlite_stat")) == 0;
}

/* ---- the names of the user ------------------------------------------------------------------- */

/* Returns NULL if the next token is no name, or if memory is short. */
static const char *name_take(struct db_merge_names *n, struct sql_tokens *t)
{
    char *name = db_name_of(sql_tokens_next(t));
    const char *kept = name ? arena_dup(&n->arena, name, strlen(name)) : NULL;

    sqlite3_free(name);
    return kept;
}

static bool name_exists(const struct db_merge_name *name, const struct db_schema *source)
{
    return db_schema_find(source, "table", name->table) &&
           (!name->column ||
            sqlite3_table_column_metadata(source->conn, "main", name->table, name->column, NULL,
                                          NULL, NULL, NULL, NULL) == SQLITE_OK);
}

static int list_read(struct db_merge_names *n, struct slice list, bool renames,
                     const struct db_schema *source, struct err_text *why)
{
    struct sql_tokens t;
    bool is_valid = true;

    sql_tokens_init(&t, list);
    for (bool has_more = list.len > 0; has_more; has_more = sql_tokens_take(&t, ",")) {
        struct db_merge_name *name = &n->at[n->count];
        *name = (struct db_merge_name){.table = name_take(n, &t)};
        is_valid = name->table != NULL;
        if (is_valid && sql_tokens_take(&t, "."))
            is_valid = (name->column = name_take(n, &t)) != NULL;
        if (is_valid && renames)
            is_valid = sql_tokens_take(&t, "=") && (name->new_name = name_take(n, &t)) != NULL;
        if (!is_valid)
            break;
        if (!name_exists(name, source))
            return err_set(why, ERR_SQL, "%s: the database has no %s %.100s%s%.100s",
                           renames ? "renamed" : "dropped", name->column ? "column" : "table",
                           name->table, name->column ? "." : "", text_or(name->column, ""));
        n->count++;
    }
    if (is_valid && sql_tokens_next(&t).kind == SQL_TOKEN_END)
        return 0;
    return err_set(why, ERR_SQL, "%s, with commas between several",
                   renames ? "renamed must be TABLE=NEW or TABLE.COLUMN=NEW"
                           : "dropped must be TABLE or TABLE.COLUMN");
}

int db_merge_names_read(struct db_merge_names *n, const struct wire_migration *run,
                        struct db_schema *source, struct err_text *why)
{
    const size_t count_max = (run->dropped.len + run->renamed.len) / 2 + 4; /* each needs a comma */

    arena_init(&n->arena, SIZE_MAX / 2);
    n->at = arena_alloc(&n->arena, count_max * sizeof(*n->at));
    if (!n->at)
        return db_merge_failed(ERR_NOMEM, why);
    const int rc = list_read(n, run->dropped, false, source, why);
    return rc ? rc : list_read(n, run->renamed, true, source, why);
}

void db_merge_names_fini(struct db_merge_names *n)
{
    arena_fini(&n->arena);
    memset(n, 0, sizeof(*n));
}

/* Returns NULL if the user has not named it. column: NULL for the table. */
static const struct db_merge_name *name_find(const struct db_merge_names *n, const char *table,
                                             const char *column)
{
    for (const struct db_merge_name *name = n->at; name < n->at + n->count; name++)
        if (is_same(name->table, table) && !name->column == !column &&
            (!column || is_same(name->column, column)))
            return name;
    return NULL;
}

/* ALTER TABLE writes a new name with or without quotes. */
static bool token_continues(const struct db_merge_names *n, struct sql_token old,
                            struct sql_token now)
{
    const bool are_names = (old.kind == SQL_TOKEN_WORD || old.kind == SQL_TOKEN_QUOTED) &&
                           (now.kind == SQL_TOKEN_WORD || now.kind == SQL_TOKEN_QUOTED);

    if (!are_names)
        return slice_equal(old.text, now.text);
    for (const struct db_merge_name *name = n->at; name < n->at + n->count; name++) {
        if (!db_token_names(old, text_or(name->column, name->table)))
            continue;
        /* A name of a dropped column can also belong to another table. */
        if (!name->new_name && !name->column)
            return false;
        if (name->new_name && db_token_names(now, name->new_name))
            return true;
    }
    return slice_equal_nocase(sql_token_unquoted(old).text, sql_token_unquoted(now).text);
}

bool db_merge_sql_continues(const struct db_merge_names *n, const char *source_sql,
                            const char *target_sql)
{
    struct sql_tokens source, target;

    sql_tokens_init(&source, slice_str(source_sql));
    sql_tokens_init(&target, slice_str(target_sql));
    for (;;) {
        const struct sql_token old = sql_tokens_next(&source), now = sql_tokens_next(&target);
        if (old.kind == SQL_TOKEN_END || now.kind == SQL_TOKEN_END)
            return old.kind == now.kind;
        if (!token_continues(n, old, now))
            return false;
    }
}

bool db_merge_object_continues(const struct db_merge *m, const struct db_schema *source,
                               const char *type, const char *name)
{
    const struct db_object *old = db_schema_find(source, type, name);
    const struct db_object *now = db_schema_find(&m->target, type, name);

    return old && now && db_merge_sql_continues(m->names, old->sql, now->sql);
}

/* ---- tables ---------------------------------------------------------------------------------- */

/* Gets the name of a table in the target, or NULL if it is dropped. The tables of a virtual table follow
 * that one. Returns 0 or ERR_NOMEM. */
static int target_name_get(struct db_merge *m, const struct db_schema *source, const char *table,
                           const char **out)
{
    const struct db_object *owner = db_schema_owner(source, table);
    const char *stem = owner ? owner->name : table;
    const struct db_merge_name *named = name_find(m->names, stem, NULL);

    *out = NULL;
    if (named && !named->new_name)
        return 0;
    *out = named ? db_schema_printf(&m->target, "%s%s", named->new_name, table + strlen(stem))
                 : db_schema_printf(&m->target, "%s", table);
    return *out ? 0 : ERR_NOMEM;
}

/* Returns -1 if the table has no such column, or computes its values. */
static int position_of(const struct db_table *t, const char *column)
{
    for (uint32_t i = 0; i < t->column_count; i++)
        if (is_same(t->columns[i].name, column) && !t->columns[i].is_generated)
            return (int)i;
    return -1;
}

static bool is_key(sqlite3 *conn, const struct db_table *t, const struct db_column *c)
{
    int is_primary = 0;

    (void)sqlite3_table_column_metadata(conn, "main", t->name, c->name, NULL, NULL, NULL,
                                        &is_primary, NULL);
    return is_primary != 0;
}

/* Any other primary key has an index. */
static int alias_find(struct db_merge *m, struct db_merge_table *t)
{
    sqlite3_stmt *stmt =
        db_schema_prepare(&m->target,
                          "SELECT name FROM pragma_table_info(%Q) WHERE pk AND NOT EXISTS"
                          " (SELECT 1 FROM pragma_index_list(%Q) WHERE origin = 'pk')",
                          t->target_name, t->target_name);

    t->alias_position = -1;
    if (stmt && sqlite3_step(stmt) == SQLITE_ROW)
        t->alias_position = position_of(t->target, db_column_text(stmt, 0));
    return db_statement_finish(stmt, true);
}

static int columns_plan(struct db_merge *m, sqlite3 *source_conn, const struct db_table *source,
                        struct db_merge_table *t, struct err_text *why)
{
    t->column_count = source->column_count;
    t->columns = arena_alloc(&m->target.arena, (t->column_count + 1) * sizeof(*t->columns));
    if (!t->columns)
        return db_merge_failed(ERR_NOMEM, why);
    for (uint32_t i = 0; i < t->column_count; i++) {
        const struct db_column *c = &source->columns[i];
        const struct db_merge_name *named = name_find(m->names, source->name, c->name);
        const char *name = named ? named->new_name : c->name;
        const int position = name ? position_of(t->target, name) : -1;
        if (name && position < 0 && !c->is_generated)
            return err_set(
                why, ERR_SQL,
                "after the migration, %.100s has no column %.100s: say that %.100s.%.100s "
                "is dropped or renamed, with the option of that name",
                t->target_name, name, source->name, c->name);
        for (uint32_t other = 0; position >= 0 && other < i; other++)
            if (t->columns[other].position == position)
                return err_set(why, ERR_SQL,
                               "two columns would become %.100s.%.100s: say that one is dropped",
                               t->target_name, name);
        t->columns[i] =
            (struct db_merge_column){.name = db_schema_printf(&m->target, "%s", c->name),
                                     .position = position < 0 ? DB_MERGE_DROPPED : position,
                                     .is_key = is_key(source_conn, source, c),
                                     .is_generated = c->is_generated};
        if (!t->columns[i].name)
            return db_merge_failed(ERR_NOMEM, why);
        t->has_key |= t->columns[i].is_key;
    }
    return db_merge_failed(alias_find(m, t), why);
}

/* t: has its names. */
static int table_plan(struct db_merge *m, struct db_schema *source, struct db_object *old,
                      struct db_merge_table *t, struct err_text *why)
{
    struct db_object *now = db_schema_find(&m->target, "table", t->target_name);
    struct db_table *description = NULL;

    if (!now)
        return err_set(
            why, ERR_SQL,
            "after the migration, there is no table %.100s: say that %.100s is dropped or "
            "renamed",
            t->target_name, old->name);
    if (db_merge_table_of(m, t->target_name))
        return err_set(why, ERR_SQL, "two tables would become %.100s: say that one is dropped",
                       t->target_name);
    if (old->root == 0 || now->root == 0) {
        if (db_merge_sql_continues(m->names, old->sql, now->sql))
            return 0;
        return err_set(why, ERR_SQL,
                       "the virtual table %.100s has another definition: if triggers fill it, "
                       "say that it is dropped",
                       old->name);
    }
    int rc = db_schema_table(source, old, &description);
    rc = rc ? rc : db_schema_table(&m->target, now, &t->target);
    if (rc)
        return db_merge_failed(rc, why);
    t->has_on_conflict = sql_has_word(slice_str(now->sql), "CONFLICT");
    t->has_rowid = description->has_rowid;
    rc = columns_plan(m, source->conn, description, t, why);
    return rc ? rc : db_merge_failed(db_merge_defaults_plan(m, source, t), why);
}

/* ---- the whole plan -------------------------------------------------------------------------- */

static bool trigger_names(const struct db_schema *s, const char *table)
{
    for (const struct db_object *o = s->objects; o < s->objects + s->count; o++) {
        struct sql_tokens t;
        sql_tokens_init(&t, slice_str(strcmp(o->type, "trigger") == 0 ? o->sql : ""));
        for (struct sql_token word; (word = sql_tokens_next(&t)).kind != SQL_TOKEN_END;)
            if (db_token_names(word, table))
                return true;
    }
    return false;
}

/* Returns true if the target has this name, and nothing of the source has been renamed to it. A virtual
 * table may be created again, and then be filled by its triggers. */
static bool dropped_remains(const struct db_merge *m, const struct db_schema *source,
                            const struct db_merge_name *name)
{
    if (!name->column) {
        const bool is_filled = !db_object_has_rows(db_schema_find(source, "table", name->table)) &&
                               trigger_names(&m->target, name->table);
        return !is_filled && db_schema_find(&m->target, "table", name->table) &&
               !db_merge_table_of(m, name->table);
    }
    const struct db_merge_table *t = db_merge_table_from(m, slice_str(name->table));
    const int position = t && t->target ? position_of(t->target, name->column) : -1;
    return position >= 0 && !db_merge_column_of(t, name->column);
}

/* The changes of what is dropped are discarded, so a wrong name would lose writes. */
static int dropped_check(const struct db_merge *m, const struct db_schema *source,
                         struct err_text *why)
{
    const struct db_merge_names *n = m->names;

    for (const struct db_merge_name *name = n->at; name < n->at + n->count; name++)
        if (!name->new_name && dropped_remains(m, source, name))
            return err_set(why, ERR_SQL,
                           "%.100s%s%.100s still exists after the migration: do not say that it is "
                           "dropped, or create it again in a later migration",
                           name->table, name->column ? "." : "", text_or(name->column, ""));
    return 0;
}

/* Sets has_virtual_table, and each owner and is_written. */
static int virtual_tables_plan(struct db_merge *m, struct db_schema *source, struct err_text *why)
{
    int rc = 0;

    for (struct db_merge_table *t = m->tables; rc == 0 && t < m->tables + m->table_count; t++) {
        const struct db_object *owner = t->target ? db_schema_owner(source, t->source_name) : NULL;
        bool is_unchanged = false;
        m->has_virtual_table |= !t->target;
        t->owner = owner ? db_merge_table_from(m, slice_str(owner->name)) : NULL;
        if (!t->owner || t->owner->is_written)
            continue;
        const struct db_table *old = db_schema_find(source, "table", t->source_name)->description;
        rc = db_merge_queries_compare(db_schema_prepare(source, "%s", old->rows_sql),
                                      db_schema_prepare(&m->target, "%s", t->target->rows_sql),
                                      &is_unchanged);
        t->owner->is_written = !is_unchanged;
    }
    return db_merge_failed(rc, why);
}

int db_merge_plan(struct db_merge *m, struct db_schema *source, struct err_text *why)
{
    const size_t objects_bytes = (m->target.count + 1) * sizeof(*m->objects);

    m->tables = arena_alloc(&m->target.arena, (source->count + 1) * sizeof(*m->tables));
    m->objects = arena_alloc(&m->target.arena, objects_bytes);
    if (!m->tables || !m->objects)
        return db_merge_failed(ERR_NOMEM, why);
    memset(m->objects, 0, objects_bytes);
    for (uint32_t i = 0; i < source->count; i++) {
        struct db_object *o = source->by_name[i];
        struct db_merge_table *t = &m->tables[m->table_count];
        if (strcmp(o->type, "table") != 0 || db_merge_is_statistics(o) ||
            is_same(o->name, "sqlite_sequence"))
            continue;
        *t = (struct db_merge_table){.source_name = db_schema_printf(&m->target, "%s", o->name)};
        if (!t->source_name || target_name_get(m, source, o->name, &t->target_name))
            return db_merge_failed(ERR_NOMEM, why);
        if (!t->target_name)
            continue;
        const int rc = table_plan(m, source, o, t, why);
        if (rc)
            return rc;
        db_merge_object_of(m, t->target_name)->table = t;
        m->table_count++;
    }
    const int rc = dropped_check(m, source, why);
    return rc ? rc : virtual_tables_plan(m, source, why);
}

/* ---- using the plan -------------------------------------------------------------------------- */

const struct db_merge_column *db_merge_column_of(const struct db_merge_table *t,
                                                 const char *target_column)
{
    for (const struct db_merge_column *c = t->columns; c < t->columns + t->column_count; c++)
        if (c->position != DB_MERGE_DROPPED &&
            is_same(t->target->columns[c->position].name, target_column))
            return c;
    return NULL;
}

struct db_merge_object *db_merge_object_of(const struct db_merge *m, const char *target_name)
{
    const struct db_object *o = db_schema_find(&m->target, "table", target_name);

    return o ? &m->objects[o - m->target.objects] : NULL;
}

struct db_merge_table *db_merge_table_of(const struct db_merge *m, const char *target_name)
{
    const struct db_merge_object *o = db_merge_object_of(m, target_name);

    return o ? o->table : NULL;
}

static int source_name_compare(const void *name, const void *table)
{
    const struct db_merge_table *t = table;

    return slice_compare_nocase(*(const struct slice *)name, slice_str(t->source_name));
}

struct db_merge_table *db_merge_table_from(const struct db_merge *m, struct slice source_name)
{
    return bsearch(&source_name, m->tables, m->table_count, sizeof(*m->tables),
                   source_name_compare);
}
