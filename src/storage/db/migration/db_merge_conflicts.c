/* db_merge_conflicts.c — decides whether a change has a known result after the migration, and finds its row
 * (docs/reference/migrations.md, "How changes are merged").
 *
 * A row is found by the original's primary key, or else by its rowid. It must still have the old value in
 * each column that the change has assigned, because the application has not seen the migration's value.
 * All columns count if the key may belong to another row. If the change is ambiguous, the new columns must
 * also have their defaults: only then do all its meanings have the same result. */
#include "db_migration_int.h"

static const char ambiguous_text[] =
    "and it is not known whether the row was updated or replaced: a program has committed pages, "
    "or the row journal lacks the write; change that column after the switch";

bool db_merge_change_is_ambiguous(const struct db_change *c)
{
    return (c->flags & DB_CHANGE_NET) && c->exists[DB_BEFORE] &&
           (c->exists[DB_AFTER] || (c->flags & DB_CHANGE_BESIDE_INSERT));
}

/* Gets whether the query that was made has a row. */
static int query_run(const struct db_merge_step *s, bool *has_row)
{
    struct db_stmt *query = NULL;
    const int step = db_merge_statement_step(s->merge, &query);
    const int rc =
        step == SQLITE_ROW || step == SQLITE_DONE ? 0 : db_merge_statement_failed(s, step);

    *has_row = step == SQLITE_ROW;
    if (query)
        db_stmt_release(query);
    return rc;
}

/* ---- tables ---------------------------------------------------------------------------------- */

static sqlite3_stmt *key_range_prepare(const struct db_schema *s, const char *table,
                                       const char *column)
{
    return db_schema_prepare(s,
                             "SELECT (SELECT count(*) FROM main.\"%w\"),"
                             " (SELECT min(\"%w\") FROM main.\"%w\"),"
                             " (SELECT max(\"%w\") FROM main.\"%w\")",
                             table, column, table, column, table);
}

/* A migration that adds, removes or renumbers rows changes the number or the range of the keys. Its own
 * rows can then have the keys of other rows of the source. */
int db_merge_table_examine(struct db_merge *m, struct db_merge_table *t, struct err_text *why)
{
    bool keeps_keys = t->has_key;
    int rc = 0;

    if (t->keeps_keys != DB_MERGE_UNKNOWN)
        return 0;
    for (const struct db_merge_column *c = t->columns;
         rc == 0 && keeps_keys && c < t->columns + t->column_count; c++) {
        if (c->is_key && c->position == DB_MERGE_DROPPED)
            keeps_keys = false;
        else if (c->is_key)
            rc = db_merge_queries_compare(
                key_range_prepare(&m->states[DB_BEFORE]->schema, t->source_name, c->name),
                key_range_prepare(&m->target, t->target_name, t->target->columns[c->position].name),
                &keeps_keys);
    }
    t->keeps_keys = keeps_keys ? DB_MERGE_YES : DB_MERGE_NO;
    return db_merge_failed(rc, why);
}

/* ---- a new change ---------------------------------------------------------------------------- */

/* Returns true if this SET clause can have made the change. */
static bool set_fits(const struct db_merge_step *s, const struct db_merge_set *set)
{
    for (uint32_t i = 0; i < s->change->column_count; i++)
        if (set->assigned[i] == DB_ASSIGNED_NOTHING && !s->table->columns[i].is_generated &&
            db_change_column_differs(s->change, i))
            return false;
    return true;
}

/* The journal does not name the trigger of an update, so only what all that fit have in common is known. */
static void trigger_assignments_add(const struct db_merge_step *s)
{
    bool is_first = true;

    for (const struct db_merge_set *set = s->table->sets; set; set = set->next) {
        if (!set_fits(s, set))
            continue;
        for (uint32_t i = 0; i < s->change->column_count; i++) {
            enum db_assigned *known = &s->change->columns[i].assigned, own = set->assigned[i];
            if (is_first || *known == own)
                *known = own;
            else if (*known >= DB_ASSIGNED_CONSTANT && own >= DB_ASSIGNED_CONSTANT)
                *known = DB_ASSIGNED_COMPUTED;
            else
                *known = DB_ASSIGNED_MAYBE;
        }
        is_first = false;
    }
}

static void assignments_complete(const struct db_merge_step *s)
{
    struct db_change *c = s->change;

    if (c->flags & DB_CHANGE_INDIRECT)
        trigger_assignments_add(s);
    for (uint32_t i = 0; i < c->column_count; i++)
        if (c->columns[i].assigned < DB_ASSIGNED_CONSTANT && db_change_column_differs(c, i))
            c->columns[i].assigned = DB_ASSIGNED_COMPUTED;
}

/* Fails if a rule that the target lacks may have made the change. */
static int lost_rules_check(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;
    const char *lost_trigger = (t->owner ? t->owner : t)->lost_trigger;
    const uint8_t flags = s->change->flags;

    if (lost_trigger && (flags & (DB_CHANGE_INDIRECT | DB_CHANGE_NET)))
        return db_merge_refuse(s,
                               "the trigger %.80s may have written it, and the migration drops or "
                               "changes that trigger; do that before or after the migration",
                               lost_trigger);
    if (t->lost_action && (flags & (DB_CHANGE_INDIRECT | DB_CHANGE_NET)) &&
        s->change->exists[DB_BEFORE])
        return db_merge_refuse(s,
                               "a cascade of its column %.80s may have written it, and the "
                               "migration drops or changes that "
                               "foreign key; do that before or after the migration",
                               t->lost_action);
    if (t->has_lost_unique && (flags & DB_CHANGE_SILENT))
        return db_merge_refuse(s, "a REPLACE has deleted it, and the migration drops or changes a "
                                  "UNIQUE constraint; do that before or after the migration");
    return 0;
}

/* Fails if a new trigger would not fire as it does after the migration. */
static int new_triggers_check(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;
    const uint8_t flags = s->change->flags;

    if (t->untimed_trigger)
        return db_merge_refuse(s, "the new trigger %.80s %s; create it after the migration",
                               t->untimed_trigger, t->untimed_reason);
    if (t->is_read_after_action && (flags & DB_CHANGE_INDIRECT) && s->change->exists[DB_BEFORE])
        return db_merge_refuse(s, "a cascade may have written it before a new trigger reads it; "
                                  "create that trigger after the migration");
    if (t->new_trigger && (flags & DB_CHANGE_NET))
        return db_merge_refuse(s,
                               "a program has committed it as pages, which do not show how often "
                               "the new trigger %.80s would fire; create it after the migration",
                               t->new_trigger);
    if (t->new_trigger && t->may_be_replaced && (flags & DB_CHANGE_INDIRECT) &&
        !s->change->exists[DB_AFTER])
        return db_merge_refuse(s,
                               "a trigger has deleted or replaced it, so it is not known whether "
                               "the new trigger %.80s would fire; create it after the migration",
                               t->new_trigger);
    return 0;
}

/* Fails unless the rows of the target can be found. */
static int key_check(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;

    /* Other rowids look like changes of the values. Those would move or drop what only the target has. */
    if (!t->has_key && (s->change->flags & DB_CHANGE_NET) && s->merge->may_be_vacuumed &&
        t->new_column_count > 0)
        return db_merge_refuse(s, "the table has no primary key, and a VACUUM may have changed its "
                                  "rowid: begin the migration again");
    if (!t->has_key && !t->target->rowid)
        return db_merge_refuse(s, "it has changed, and the migration has removed its rowid");
    for (const struct db_merge_column *c = t->columns; c < t->columns + t->column_count; c++)
        if (c->is_key && c->position == DB_MERGE_DROPPED)
            return db_merge_refuse(
                s, "it has changed, and the migration has removed the column %.80s of its key",
                c->name);
    return 0;
}

/* The row does not show whether its INSERT has named a column, nor whether SET DEFAULT has changed it. */
static int defaults_check(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;
    bool may_be_default = false;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < t->column_count; i++) {
        if (!t->columns[i].is_former_default ||
            (s->change->exists[DB_BEFORE] && !db_change_column_differs(s->change, i)))
            continue;
        sqlite3_str_appendf(s->merge->sql, "SELECT 1 WHERE %s", t->columns[i].is_former_default);
        db_merge_parameter_add(s->merge, s->change->columns[i].values[DB_AFTER]);
        rc = query_run(s, &may_be_default);
        if (rc == 0 && may_be_default)
            rc = db_merge_refuse(s,
                                 "its column %.80s may have got the default, which the migration "
                                 "changes; do that while no such rows are inserted",
                                 t->columns[i].name);
    }
    return rc;
}

int db_merge_change_examine(const struct db_merge_step *s)
{
    const struct db_change *c = s->change;
    const bool may_be_action = db_change_is_update(c) && s->table->is_action_child &&
                               (c->flags & (DB_CHANGE_INDIRECT | DB_CHANGE_NET));
    int rc = lost_rules_check(s);

    rc = rc ? rc : new_triggers_check(s);
    if (rc == 0 && (!c->exists[DB_BEFORE] || may_be_action))
        rc = defaults_check(s);
    if (rc == 0 && db_change_is_update(c))
        assignments_complete(s);
    return rc == 0 && c->exists[DB_BEFORE] ? key_check(s) : rc;
}

/* ---- finding the row ------------------------------------------------------------------------- */

/* Returns true if no other row of the source can have had the key of this one. */
static bool key_is_unique(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;

    for (uint32_t i = 0; i < t->column_count; i++)
        if (t->columns[i].is_key && s->change->columns[i].values[DB_BEFORE].type == DB_NULL)
            return false;
    return t->has_key;
}

/* Returns true if a cascade, a trigger or a REPLACE, not the application, may have chosen the deleted row
 * by this column. After the migration, it would have seen the migration's value. */
static bool may_select_deletion(const struct db_merge_step *s, const struct db_merge_column *c)
{
    const uint8_t flags = s->change->flags;

    if (s->change->exists[DB_AFTER])
        return false;
    if (flags & DB_CHANGE_SILENT)
        return c->is_unique;
    if (s->table->has_cascade)
        return c->cascades && (flags & (DB_CHANGE_INDIRECT | DB_CHANGE_NET));
    return (flags & DB_CHANGE_INDIRECT) && !c->is_set_by_trigger;
}

/* Returns true if this column, which is not of the key, must still have its old value. One that a trigger
 * sets, such as `updated_at`, also changes in each row of a backfill. */
static bool must_be_unchanged(const struct db_merge_step *s, uint32_t column, bool is_key_unique)
{
    const struct db_merge_column *c = &s->table->columns[column];
    const enum db_assigned assigned = s->change->columns[column].assigned;
    const bool is_update = db_change_is_update(s->change);

    if (c->is_key || c->position == DB_MERGE_DROPPED)
        return false;
    if (db_merge_change_is_ambiguous(s->change) || may_select_deletion(s, c))
        return true;
    if (is_update && assigned != DB_ASSIGNED_NOTHING)
        return assigned != DB_ASSIGNED_CONSTANT || !c->is_set_by_trigger;
    const bool may_be_other_row =
        !is_key_unique || (!is_update && s->table->keeps_keys != DB_MERGE_YES);
    return may_be_other_row && !c->is_set_by_trigger;
}

static void comparison_add(const struct db_merge_step *s, uint32_t column, const char *collation)
{
    const struct db_merge_table *t = s->table;

    sqlite3_str_appendf(s->merge->sql, " AND \"%w\" IS ?%s",
                        t->target->columns[t->columns[column].position].name, collation);
    db_merge_parameter_add(s->merge, s->change->columns[column].values[DB_BEFORE]);
}

static void key_add(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;

    sqlite3_str_appendall(s->merge->sql, " WHERE 1");
    if (!t->has_key) {
        sqlite3_str_appendf(s->merge->sql, " AND %s = ?", t->target->rowid);
        db_merge_parameter_add(
            s->merge,
            (struct db_value){.type = DB_INTEGER, .integer = s->change->rowids[DB_BEFORE]});
    }
    for (uint32_t i = 0; i < t->column_count; i++) {
        if (!t->columns[i].is_key)
            continue;
        comparison_add(s, i, ""); /* for its index */
        comparison_add(s, i, " COLLATE BINARY");
    }
}

/* The conditions beside the key are numbered: the columns of the source, and then the new ones. */
static uint32_t check_count(const struct db_merge_step *s)
{
    return s->table->column_count +
           (db_merge_change_is_ambiguous(s->change) ? s->table->new_column_count : 0);
}

static void check_add(const struct db_merge_step *s, uint32_t number, bool is_key_unique)
{
    const struct db_merge_table *t = s->table;

    if (number >= t->column_count) {
        const struct db_merge_new_column *c = &t->new_columns[number - t->column_count];
        sqlite3_str_appendf(s->merge->sql, " AND \"%w\" IS %s COLLATE BINARY", c->name,
                            c->default_sql);
    } else if (must_be_unchanged(s, number, is_key_unique)) {
        comparison_add(s, number, " COLLATE BINARY");
    }
}

void db_merge_condition_add(const struct db_merge_step *s)
{
    const bool is_key_unique = key_is_unique(s);

    key_add(s);
    for (uint32_t i = 0; i < check_count(s); i++)
        check_add(s, i, is_key_unique);
}

/* Gets whether a row has the key, and meets the first `count` other conditions. */
static int row_find(const struct db_merge_step *s, uint32_t count, bool *exists)
{
    const bool is_key_unique = key_is_unique(s);

    sqlite3_str_appendf(s->merge->sql, "SELECT 1 FROM main.\"%w\"", s->table->target_name);
    key_add(s);
    for (uint32_t i = 0; i < count; i++)
        check_add(s, i, is_key_unique);
    return query_run(s, exists);
}

static int check_explain(const struct db_merge_step *s, uint32_t number)
{
    const struct db_merge_table *t = s->table;
    const char *column = number < t->column_count ? t->columns[number].name
                                                  : t->new_columns[number - t->column_count].name;

    if (db_merge_change_is_ambiguous(s->change))
        return db_merge_refuse(s, "the migration has written its column %.80s, %s", column,
                               ambiguous_text);
    if (db_change_is_update(s->change) &&
        s->change->columns[number].assigned != DB_ASSIGNED_NOTHING)
        return db_merge_refuse(s,
                               "the migration has changed its column %.80s, which the application "
                               "or one of its triggers has written too",
                               column);
    if (may_select_deletion(s, &t->columns[number]))
        return db_merge_refuse(s,
                               "the migration has changed its column %.80s, by which a cascade, "
                               "a trigger or a REPLACE may have deleted it",
                               column);
    const char *reason = t->has_key ? "its key has a NULL" : "the table has no primary key";
    if (key_is_unique(s))
        reason = "the table has other keys after the migration";
    return db_merge_refuse(
        s, "%s, and the migration has changed its column %.80s, so it may be another row", reason,
        column);
}

int db_merge_conflict_explain(const struct db_merge_step *s)
{
    bool exists = false;
    int rc = row_find(s, 0, &exists);

    if (rc == 0 && !exists)
        return db_merge_refuse(s, s->table->has_key
                                      ? "the migration has removed it"
                                      : "the table has no primary key, and the "
                                        "migration has removed or renumbered the row");
    for (uint32_t i = 0; rc == 0 && i < check_count(s); i++) {
        rc = row_find(s, i + 1, &exists);
        if (rc == 0 && !exists)
            return check_explain(s, i);
    }
    if (rc)
        return rc;
    return db_merge_refuse(s, s->table->new_trigger
                                  ? "a new trigger has discarded its change"
                                  : "several rows have that key after the migration");
}
