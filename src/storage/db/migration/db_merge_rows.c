/* db_merge_rows.c — makes and runs the statement that applies one change to the file. */
#include "db_migration_int.h"

/* ---- statements ------------------------------------------------------------------------------ */

/* ON CONFLICT of the table must not discard a row. OR ABORT also overrides the triggers, so it is only
 * used where it is needed. */
static void write_begin(const struct db_merge_step *s, const char *verb, const char *preposition)
{
    sqlite3_str_appendf(s->merge->sql, "%s%s%s main.\"%w\"", verb,
                        s->table->has_on_conflict ? " OR ABORT" : "", preposition,
                        s->table->target_name);
}

/* Runs the statement that was made, which must change one row. *sqlite_rc: its result. Returns 0,
 * DB_MERGE_VIOLATES, or an error. */
static int write_run(const struct db_merge_step *s, bool inserts, int *sqlite_rc)
{
    struct db_merge *m = s->merge;
    struct db_stmt *stmt = NULL;
    const int step = *sqlite_rc = db_merge_statement_step(m, &stmt);
    const bool has_changed_row = sqlite3_changes64(m->target.conn) == 1;
    int rc = 0;

    if (step != SQLITE_DONE)
        rc = db_merge_statement_failed(s, step);
    else if (m->denial.text[0])
        rc = db_merge_refuse(s, "%s", m->denial.text);
    if (stmt)
        db_stmt_release(stmt);
    if (rc == 0 && !has_changed_row)
        return inserts ? db_merge_refuse(s, "a new trigger has discarded it")
                       : db_merge_conflict_explain(s);
    /* OR ROLLBACK in a trigger has ended the transaction. */
    const bool violates = (step & 0xFF) == SQLITE_CONSTRAINT && s->change->exists[DB_AFTER] &&
                          !sqlite3_get_autocommit(m->target.conn);
    return rc == ERR_SQL && violates ? DB_MERGE_VIOLATES : rc;
}

/* ---- rowids ---------------------------------------------------------------------------------- */

/* Returns true if a row is found by its rowid, or if a full-text index may refer to that. */
static bool needs_rowid(const struct db_merge_step *s)
{
    return !s->table->has_key || s->merge->has_virtual_table;
}

/* Returns true if a row gets its rowid from the source, and not through a column. A new INTEGER PRIMARY KEY
 * gets it only if it is needed; otherwise SQLite chooses a value. */
static bool carries_rowid(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;

    if (!t->has_rowid || !t->target->rowid)
        return false;
    return t->alias_position < 0 ||
           (needs_rowid(s) && !db_merge_column_of(t, t->target->columns[t->alias_position].name));
}

static bool changes_rowid(const struct db_merge_step *s)
{
    return s->change->rowids[DB_BEFORE] != s->change->rowids[DB_AFTER] && needs_rowid(s) &&
           carries_rowid(s);
}

static struct db_value integer_of(int64_t integer)
{
    return (struct db_value){.type = DB_INTEGER, .integer = integer};
}

/* ---- inserting ------------------------------------------------------------------------------- */

/* Adds a column to an INSERT that has `count` so far. */
static void insert_add(struct db_merge *m, uint32_t *count, const char *column, struct db_value v)
{
    sqlite3_str_appendf(m->sql, "%s\"%w\"", (*count)++ ? "," : "(", column);
    db_merge_parameter_add(m, v);
}

/* former: the row of the target that is put back, as its side DB_BEFORE; NULL: the row is new. */
static int insert_run(const struct db_merge_step *s, const struct db_change *former,
                      const int64_t *rowid, int *sqlite_rc)
{
    const struct db_merge_table *t = s->table;
    struct db_merge *m = s->merge;
    uint32_t count = 0;

    write_begin(s, "INSERT", " INTO");
    for (uint32_t i = 0; former && i < t->target->column_count; i++)
        if (!t->target->columns[i].is_generated)
            insert_add(m, &count, t->target->columns[i].name, former->columns[i].values[DB_BEFORE]);
    for (uint32_t i = 0; !former && i < t->column_count; i++)
        if (t->columns[i].position != DB_MERGE_DROPPED)
            insert_add(m, &count, t->target->columns[t->columns[i].position].name,
                       s->change->columns[i].values[DB_AFTER]);
    if (rowid)
        insert_add(m, &count, t->target->rowid, integer_of(*rowid));
    for (uint32_t i = 0; i < count; i++)
        sqlite3_str_appendall(m->sql, i ? ",?" : ") VALUES(?");
    sqlite3_str_appendall(m->sql, count ? ")" : " DEFAULT VALUES");
    return write_run(s, true, sqlite_rc);
}

/* rowid: NULL if a column or SQLite gives it. The migration may have given it to another row. */
static int row_insert(const struct db_merge_step *s, const struct db_change *former,
                      const int64_t *rowid)
{
    int sqlite_rc = SQLITE_OK;
    const int rc = insert_run(s, former, rowid, &sqlite_rc);

    if (rc == DB_MERGE_VIOLATES && sqlite_rc == SQLITE_CONSTRAINT_ROWID && !needs_rowid(s))
        return insert_run(s, former, NULL, &sqlite_rc);
    return rc;
}

/* ---- updating and deleting ------------------------------------------------------------------- */

static bool is_written(const struct db_merge_step *s, uint32_t column)
{
    return s->table->columns[column].position != DB_MERGE_DROPPED &&
           s->change->columns[column].assigned >= DB_ASSIGNED_CONSTANT;
}

static void update_add(const struct db_merge_step *s, uint32_t *count, const char *column,
                       struct db_value v)
{
    if (*count == 0)
        write_begin(s, "UPDATE", "");
    sqlite3_str_appendf(s->merge->sql, "%s\"%w\" = ?", (*count)++ ? ", " : " SET ", column);
    db_merge_parameter_add(s->merge, v);
}

static int row_update(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;
    /* Such a change needs its check also if it has written only to dropped columns. */
    const bool needs_check = db_merge_change_is_ambiguous(s->change);
    uint32_t count = 0;

    for (uint32_t i = 0; i < t->column_count; i++)
        if (is_written(s, i) ||
            (needs_check && count == 0 && t->columns[i].position != DB_MERGE_DROPPED))
            update_add(s, &count, t->target->columns[t->columns[i].position].name,
                       s->change->columns[i].values[DB_AFTER]);
    if (changes_rowid(s))
        update_add(s, &count, t->target->rowid, integer_of(s->change->rowids[DB_AFTER]));
    if (count == 0)
        return 0;
    db_merge_condition_add(s);
    return write_run(s, false, &(int){0});
}

static int row_delete(const struct db_merge_step *s)
{
    sqlite3_str_appendf(s->merge->sql, "DELETE FROM main.\"%w\"", s->table->target_name);
    db_merge_condition_add(s);
    return write_run(s, false, &(int){0});
}

/* Sets what the triggers need to know about the change. */
static void change_announce(const struct db_merge_step *s)
{
    const struct db_change *c = s->change;
    bool ends_row = !c->exists[DB_AFTER] || db_merge_change_is_ambiguous(c);

    for (uint32_t i = 0; !ends_row && i < c->column_count; i++)
        ends_row = s->table->columns[i].is_key && db_change_column_differs(c, i);
    s->merge->ends_row = ends_row && c->exists[DB_BEFORE];
    s->merge->is_silent = (c->flags & DB_CHANGE_SILENT) && !c->exists[DB_AFTER];
}

int db_merge_row_apply(const struct db_merge_step *s)
{
    const struct db_change *c = s->change;

    change_announce(s);
    if (!c->exists[DB_BEFORE])
        return row_insert(s, NULL, carries_rowid(s) ? &c->rowids[DB_AFTER] : NULL);
    return c->exists[DB_AFTER] ? row_update(s) : row_delete(s);
}

/* ---- an update in two halves ----------------------------------------------------------------- */

int db_merge_row_take_out(const struct db_merge_step *s, struct buf *rows)
{
    const struct db_table *target = s->table->target;
    struct db_change former = {.columns = NULL};
    struct db_stmt *query = NULL;

    sqlite3_str_appendall(s->merge->sql, "SELECT ");
    for (uint32_t i = 0; i < target->column_count; i++)
        sqlite3_str_appendf(s->merge->sql, "\"%w\",", target->columns[i].name);
    sqlite3_str_appendf(s->merge->sql, "%s FROM main.\"%w\"", text_or(target->rowid, "0"),
                        target->name);
    db_merge_condition_add(s);
    const int step = db_merge_statement_step(s->merge, &query);
    int rc = step == SQLITE_ROW || step == SQLITE_DONE ? 0 : db_merge_statement_failed(s, step);
    if (step == SQLITE_ROW) {
        const struct db_row row = db_row_of_query(target, query->stmt);
        rc = db_change_set(&former, &row, &(struct db_row){.table = NULL});
        if (rc == 0)
            db_change_put(rows, &former);
        rc = db_merge_failed(rc ? rc : rows->failed, s->why);
    }
    if (query)
        db_stmt_release(query);
    db_change_fini(&former);
    change_announce(s);
    return rc ? rc : row_delete(s); /* it also explains a missing row */
}

int db_merge_row_put_back(const struct db_merge_step *s, struct slice *rows)
{
    const struct db_merge_table *t = s->table;
    struct db_change former = {.columns = NULL};
    int rc = db_merge_failed(db_change_take(rows, &former), s->why);

    for (uint32_t i = 0; rc == 0 && i < t->column_count; i++)
        if (is_written(s, i))
            former.columns[t->columns[i].position].values[DB_BEFORE] =
                s->change->columns[i].values[DB_AFTER];
    const int64_t rowid = changes_rowid(s) ? s->change->rowids[DB_AFTER] : former.rowids[DB_BEFORE];
    const bool has_rowid = changes_rowid(s) || (t->target->rowid && t->alias_position < 0);
    if (rc == 0)
        rc = row_insert(s, &former, has_rowid ? &rowid : NULL);
    db_change_fini(&former);
    return rc;
}
