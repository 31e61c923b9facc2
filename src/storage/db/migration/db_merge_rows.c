/* db_merge_rows.c — applies the changed rows of one table to the file.
 *
 * A round sees only the net change of each row, in no useful order. A row can therefore need a unique value
 * that another one has not given up yet, and two rows can have swapped theirs. So:
 *
 *   deletes ─► updates and inserts; a row that meets a unique value is set aside ─► those rows
 *
 * In the last step all other rows are final, so a violation there is a real one. A table with a new trigger
 * sets nothing aside: the violation may be the trigger's, and the trigger would see an update as two other events.
 *
 * A row is found by the original's primary key, and must still have the old value in each column that
 * changes. Without a key it is found by its rowid, which a migration may have changed, so all columns must
 * be the same. So they must with a NULL in the key. A row with another key counts as deleted and inserted. */
#include "db_migration_int.h"

/* A row for the target. A value is NULL if its column gets the default. */
struct row {
    struct list link;
    char *key; /* for messages; NULL unless the row is set aside, and then owns its values */
    bool has_rowid;
    int64_t rowid;
    sqlite3_value *values[]; /* for db_table.columns */
};

struct visit {
    struct db_merge *merge;
    const struct db_merge_table *plan;
    struct db_table *sources[DB_SIDES];
    enum db_side side; /* whose records are visited */
    struct db_value *key;
    struct buf scratch;
    sqlite3_stmt *rows[DB_SIDES]; /* at the row with that key; NULL: that side has none */
    bool *is_changed;             /* for each column of the source */
    struct row *next;             /* the row that is being made */
    struct list aside;
    /* The statement that is being made. */
    sqlite3_str *sql;
    struct buf parameters; /* sqlite3_value pointers */
    struct err_text *why;
};

/* Results of write_run beside ERR_*. */
enum { NOT_UNIQUE = DB_MORE, ROWID_TAKEN };

/* ---- the rows of the source ------------------------------------------------------------------ */

/* Position column_count is the rowid. */
static sqlite3_value *value_of(const struct visit *v, enum db_side side, uint32_t position)
{
    return sqlite3_column_value(v->rows[side], (int)position);
}

/* Sets is_changed. Returns true if both sides have the row, with the same key. */
static bool rows_compare(struct visit *v)
{
    bool has_same_key = v->rows[DB_BEFORE] && v->rows[DB_AFTER];

    for (uint32_t i = 0; has_same_key && i < v->plan->column_count; i++) {
        v->is_changed[i] = !db_values_equal(value_of(v, DB_BEFORE, i), value_of(v, DB_AFTER, i));
        has_same_key = !(v->is_changed[i] && v->plan->columns[i].is_key);
    }
    return has_same_key;
}

/* Returns the key of the visited row, as in "id = 5"; NULL without memory. Free it with sqlite3_free. */
static char *key_text(const struct visit *v)
{
    const struct db_merge_table *t = v->plan;
    sqlite3_str *text = sqlite3_str_new(NULL);

    if (!t->has_key)
        sqlite3_str_appendf(text, "rowid = %lld", (long long)v->key[0].integer);
    for (uint32_t i = 0; i < t->column_count; i++) {
        if (!t->columns[i].is_key)
            continue;
        sqlite3_value *copy = sqlite3_value_dup(value_of(v, v->side, i));
        const bool is_blob = !copy || sqlite3_value_type(copy) == SQLITE_BLOB;
        sqlite3_str_appendf(text, "%s%s = %.60s", sqlite3_str_length(text) > 0 ? ", " : "",
                            v->sources[v->side]->columns[i].name,
                            is_blob ? "(a blob)"
                                    : text_or((const char *)sqlite3_value_text(copy), "NULL"));
        sqlite3_value_free(copy);
    }
    return sqlite3_str_finish(text);
}

/* key: NULL for that of the visited row. */
static int refuse(const struct visit *v, const char *key, const char *reason)
{
    char *own = key ? NULL : key_text(v);

    (void)err_set(v->why, ERR_SQL, "table %.80s, row with %.130s: %.280s", v->plan->source_name,
                  key ? key : text_or(own, "an unknown key"), reason);
    sqlite3_free(own);
    return ERR_SQL;
}

/* ---- statements ------------------------------------------------------------------------------ */

static void parameter_add(struct visit *v, sqlite3_value *value)
{
    (void)buf_append(&v->parameters, &value, sizeof(sqlite3_value *));
}

/* ON CONFLICT of the table must not discard a row. OR ABORT also overrides the triggers, so it is only
 * used where it is needed. */
static void write_begin(struct visit *v, const char *verb, const char *preposition)
{
    const bool is_delete = strcmp(verb, "DELETE") == 0;

    sqlite3_str_appendf(v->sql, "%s%s%s main.\"%w\"", verb,
                        v->plan->has_on_conflict && !is_delete ? " OR ABORT" : "", preposition,
                        v->plan->target_name);
}

/* Returns true if no other row of the source can have had the key of this one. */
static bool key_is_unique(const struct visit *v)
{
    const struct db_merge_table *t = v->plan;

    for (uint32_t i = 0; i < t->column_count; i++)
        if (t->columns[i].is_key && sqlite3_value_type(value_of(v, DB_BEFORE, i)) == SQLITE_NULL)
            return false;
    return t->has_key;
}

static void comparison_add(struct visit *v, uint32_t column, const char *collation)
{
    const struct db_merge_table *t = v->plan;

    sqlite3_str_appendf(v->sql, " AND \"%w\" IS ?%s",
                        t->target->columns[t->columns[column].position].name, collation);
    parameter_add(v, value_of(v, DB_BEFORE, column));
}

/* Appends the condition for the row before the change. checks_all: else only the changed columns. */
static void condition_add(struct visit *v, bool checks_all)
{
    const struct db_merge_table *t = v->plan;

    checks_all |= !key_is_unique(v);
    sqlite3_str_appendall(v->sql, " WHERE 1");
    if (!t->has_key) {
        sqlite3_str_appendf(v->sql, " AND %s = ?", t->target->rowid);
        parameter_add(v, value_of(v, DB_BEFORE, t->column_count));
    }
    for (uint32_t i = 0; i < t->column_count; i++) {
        const struct db_merge_column c = t->columns[i];
        if (c.position == DB_MERGE_DROPPED)
            continue;
        if (c.is_key) /* for its index */
            comparison_add(v, i, "");
        if (c.is_key || checks_all || v->is_changed[i])
            comparison_add(v, i, " COLLATE BINARY");
    }
}

/* Prepares the statement that was made, and begins the next one. Returns a SQLite code. */
static int statement_take(struct visit *v, struct db_stmt **out)
{
    struct db_merge *m = v->merge;
    const struct slice sql =
        slice_of(sqlite3_str_value(v->sql), (size_t)sqlite3_str_length(v->sql));
    struct slice tail;
    int rc = v->parameters.failed ? SQLITE_NOMEM : sqlite3_str_errcode(v->sql);

    *out = rc ? NULL : db_stmts_find(&m->stmts, sql);
    if (*out)
        db_stmts_used(&m->stmts, *out);
    else if (rc == SQLITE_OK)
        rc = db_stmts_prepare(&m->stmts, m->target.conn, sql, out, &tail);
    for (size_t i = 0; rc == SQLITE_OK && i < buf_len(&v->parameters) / sizeof(void *); i++) {
        sqlite3_value *value;
        memcpy(&value, buf_slice(&v->parameters).data + i * sizeof(void *), sizeof(void *));
        rc = sqlite3_bind_value((*out)->stmt, (int)i + 1, value);
    }
    sqlite3_str_reset(v->sql);
    buf_truncate(&v->parameters, 0);
    return rc;
}

static int statement_failed(const struct visit *v, int sqlite_rc, const char *key)
{
    const struct db_merge *m = v->merge;
    const int rc = db_machine_code(sqlite_rc);

    if (rc != ERR_SQL || db_exec_context()->machine_rc)
        return db_merge_failed(rc, v->why);
    return refuse(v, key, m->denial.text[0] ? m->denial.text : sqlite3_errmsg(m->target.conn));
}

/* Runs the statement that was made, which must change one row. row: that it inserts, or NULL. Returns 0;
 * NOT_UNIQUE or ROWID_TAKEN, with why, and nothing has changed; an error. */
static int write_run(struct visit *v, const struct row *row)
{
    struct db_stmt *s = NULL;
    int step = statement_take(v, &s), rc = 0;

    if (step == SQLITE_OK && row && row->has_rowid)
        step = sqlite3_bind_int64(s->stmt, sqlite3_bind_parameter_count(s->stmt), row->rowid);
    if (step == SQLITE_OK)
        step = sqlite3_step(s->stmt);
    if (step != SQLITE_DONE)
        rc = statement_failed(v, step, row ? row->key : NULL);
    else if (v->merge->denial.text[0])
        rc = refuse(v, row ? row->key : NULL, v->merge->denial.text);
    else if (sqlite3_changes64(v->merge->target.conn) != 1 && row)
        rc = refuse(v, row->key, "a new trigger has discarded it");
    else if (sqlite3_changes64(v->merge->target.conn) != 1)
        rc = refuse(v, NULL,
                    v->plan->has_key
                        ? "the migration has removed it, or has changed a value that the "
                          "application has changed too"
                        : "the table has no primary key, and the migration has changed the row "
                          "or its rowid");
    if (s)
        db_stmt_release(s);
    /* OR ROLLBACK in a trigger has ended the transaction. */
    if (rc == ERR_SQL && step == SQLITE_CONSTRAINT_ROWID && row && row->has_rowid &&
        !sqlite3_get_autocommit(v->merge->target.conn))
        return ROWID_TAKEN;
    const bool is_not_unique =
        step == SQLITE_CONSTRAINT_UNIQUE || step == SQLITE_CONSTRAINT_PRIMARYKEY;
    return rc == ERR_SQL && is_not_unique && !v->plan->has_new_trigger ? NOT_UNIQUE : rc;
}

/* ---- the rows of the target ------------------------------------------------------------------ */

static size_t row_bytes(const struct visit *v)
{
    return sizeof(struct row) + v->plan->target->column_count * sizeof(sqlite3_value *);
}

static void row_free(const struct visit *v, struct row *r)
{
    for (uint32_t i = 0; i < v->plan->target->column_count; i++)
        sqlite3_value_free(r->values[i]);
    sqlite3_free(r->key);
    mem_free(r);
}

/* Keeps a copy of v->next for the last step. */
static int row_set_aside(struct visit *v)
{
    struct row *r = mem_zalloc(row_bytes(v));

    if (!r)
        return db_merge_failed(ERR_NOMEM, v->why);
    list_init(&r->link);
    list_push_back(&v->aside, &r->link);
    r->has_rowid = v->next->has_rowid;
    r->rowid = v->next->rowid;
    r->key = key_text(v);
    bool has_memory = r->key != NULL;
    for (uint32_t i = 0; i < v->plan->target->column_count; i++) {
        r->values[i] = sqlite3_value_dup(v->next->values[i]);
        has_memory &= r->values[i] || !v->next->values[i];
    }
    return db_merge_failed(has_memory ? 0 : ERR_NOMEM, v->why);
}

/* Returns true if a row is found by its rowid, or if a full-text index may refer to that. */
static bool needs_rowid(const struct visit *v)
{
    return !v->plan->has_key || v->merge->has_virtual_table;
}

/* Decides whether v->next, whose values must be complete, keeps its rowid. It does, unless the target has an
 * INTEGER PRIMARY KEY. Then a value for that column is the rowid. Without a value SQLite chooses one,
 * except if the old rowid is needed. */
static void rowid_set(const struct visit *v, int64_t rowid)
{
    const int alias = v->plan->alias_position;

    v->next->rowid = rowid;
    v->next->has_rowid =
        v->plan->target->rowid && (alias < 0 || (!v->next->values[alias] && needs_rowid(v)));
}

static int insert_run(struct visit *v, const struct row *r)
{
    const struct db_table *t = v->plan->target;
    uint32_t count = 0;

    write_begin(v, "INSERT", " INTO");
    for (uint32_t i = 0; i < t->column_count; i++) {
        if (!r->values[i])
            continue;
        sqlite3_str_appendf(v->sql, "%s\"%w\"", count++ ? "," : "(", t->columns[i].name);
        parameter_add(v, r->values[i]);
    }
    if (r->has_rowid)
        sqlite3_str_appendf(v->sql, "%s%s", count++ ? "," : "(", t->rowid);
    for (uint32_t i = 0; i < count; i++)
        sqlite3_str_appendall(v->sql, i ? ",?" : ") VALUES(?");
    sqlite3_str_appendall(v->sql, count ? ")" : " DEFAULT VALUES");
    return write_run(v, r);
}

/* Returns as write_run, but not ROWID_TAKEN. The migration may have given the rowid to another row. */
static int row_insert(struct visit *v, struct row *r)
{
    const int rc = insert_run(v, r);

    if (rc != ROWID_TAKEN || needs_rowid(v))
        return rc == ROWID_TAKEN ? ERR_SQL : rc;
    r->has_rowid = false;
    return insert_run(v, r);
}

static int aside_insert(struct visit *v, struct row *r)
{
    const int rc = row_insert(v, r);

    return rc == NOT_UNIQUE ? ERR_SQL : rc;
}

/* ---- changes --------------------------------------------------------------------------------- */

static int insert_apply(struct visit *v)
{
    const struct db_merge_table *t = v->plan;

    memset(v->next, 0, row_bytes(v));
    for (uint32_t i = 0; i < t->column_count; i++)
        if (t->columns[i].position != DB_MERGE_DROPPED)
            v->next->values[t->columns[i].position] = value_of(v, DB_AFTER, i);
    if (v->sources[DB_AFTER]->has_rowid)
        rowid_set(v, v->key[0].integer);
    v->merge->rows.inserted++;
    const int rc = row_insert(v, v->next);
    return rc == NOT_UNIQUE ? row_set_aside(v) : rc;
}

/* Returns 0 if the rows of the target can be found. */
static int key_check(const struct visit *v)
{
    const struct db_merge_table *t = v->plan;
    bool is_kept = t->has_key || t->target->rowid;

    /* Other rowids look like changes of the values. Those would move or drop what only the target has. */
    if (!t->has_key && v->merge->may_be_vacuumed && (t->has_new_column || t->has_new_trigger))
        return refuse(v, NULL,
                      "the table has no primary key, and a VACUUM may have changed its rowid: "
                      "begin the migration again");
    for (uint32_t i = 0; i < t->column_count; i++)
        is_kept &= !t->columns[i].is_key || t->columns[i].position != DB_MERGE_DROPPED;
    return is_kept ? 0 : refuse(v, NULL, "it has changed, and the migration has removed that key");
}

static int row_delete(struct visit *v, bool checks_all)
{
    write_begin(v, "DELETE", " FROM");
    condition_add(v, checks_all);
    return write_run(v, NULL);
}

/* Takes the row out of the target, with its new values. */
static int update_set_aside(struct visit *v)
{
    const struct db_merge_table *t = v->plan;
    struct db_stmt *s = NULL;

    sqlite3_str_appendf(v->sql, "SELECT ");
    for (uint32_t i = 0; i < t->target->column_count; i++)
        sqlite3_str_appendf(v->sql, "\"%w\",", t->target->columns[i].name);
    sqlite3_str_appendf(v->sql, "%s FROM main.\"%w\"", text_or(t->target->rowid, "0"),
                        t->target_name);
    condition_add(v, false);
    int step = statement_take(v, &s);
    if (step == SQLITE_OK)
        step = sqlite3_step(s->stmt);
    int rc = step == SQLITE_ROW ? 0 : statement_failed(v, step, NULL);
    if (rc == 0) {
        for (uint32_t i = 0; i < t->target->column_count; i++)
            v->next->values[i] =
                t->target->columns[i].is_generated ? NULL : sqlite3_column_value(s->stmt, (int)i);
        for (uint32_t i = 0; i < t->column_count; i++)
            if (v->is_changed[i] && t->columns[i].position != DB_MERGE_DROPPED)
                v->next->values[t->columns[i].position] = value_of(v, DB_AFTER, i);
        rowid_set(v, sqlite3_column_int64(s->stmt, (int)t->target->column_count));
        rc = row_set_aside(v);
    }
    if (s)
        db_stmt_release(s);
    return rc ? rc : row_delete(v, false);
}

static int update_apply(struct visit *v)
{
    const struct db_merge_table *t = v->plan;
    uint32_t count = 0;

    for (uint32_t i = 0; i < t->column_count; i++) {
        if (!v->is_changed[i] || t->columns[i].position == DB_MERGE_DROPPED)
            continue;
        if (count == 0)
            write_begin(v, "UPDATE", "");
        sqlite3_str_appendf(v->sql, "%s\"%w\" = ?", count++ ? ", " : " SET ",
                            t->target->columns[t->columns[i].position].name);
        parameter_add(v, value_of(v, DB_AFTER, i));
    }
    if (count == 0) /* it has only moved to another page, or has changed in dropped columns */
        return 0;
    int rc = key_check(v);
    if (rc)
        return rc;
    condition_add(v, false);
    v->merge->rows.updated++;
    rc = write_run(v, NULL);
    return rc == NOT_UNIQUE ? update_set_aside(v) : rc;
}

static int change_apply(struct visit *v)
{
    const bool continues = rows_compare(v);

    if (v->side == DB_AFTER)
        return continues ? update_apply(v) : insert_apply(v);
    if (continues)
        return 0;
    v->merge->rows.deleted++;
    const int rc = key_check(v);
    return rc ? rc : row_delete(v, true);
}

/* ---- the records that may have changed ------------------------------------------------------- */

static int unreadable(const struct visit *v)
{
    const int machine_rc = db_exec_context()->machine_rc;

    if (machine_rc)
        return db_merge_failed(machine_rc, v->why);
    return err_set(
        v->why, ERR_SQL,
        "the changed rows of the table %.100s cannot be read: it is malformed, or needs a "
        "collation or a function of a program",
        v->plan->source_name);
}

static int record_visit(void *ctx, const struct db_record *r)
{
    struct visit *v = ctx;
    const struct db_table *t = v->sources[v->side];
    sqlite3_stmt *queries[DB_SIDES] = {NULL, NULL};
    bool is_readable = (r->page->type == DB_TABLE_LEAF) == t->has_rowid;

    if (t->has_rowid)
        v->key[0] = (struct db_value){.type = DB_INTEGER, .integer = r->cell.rowid};
    else if (is_readable)
        is_readable = db_record_fields(r, t->key_fields, t->key_count, &v->scratch, v->key) == 0;
    for (enum db_side side = DB_BEFORE; is_readable && side < DB_SIDES; side++) {
        queries[side] = db_schema_query(&v->merge->states[side]->schema, &v->sources[side]->row,
                                        v->key, t->key_count);
        const int step = queries[side] ? sqlite3_step(queries[side]) : SQLITE_ERROR;
        v->rows[side] = step == SQLITE_ROW ? queries[side] : NULL;
        is_readable = step == SQLITE_ROW || (step == SQLITE_DONE && side != v->side);
    }
    const int rc = is_readable ? change_apply(v) : unreadable(v);
    (void)sqlite3_reset(queries[DB_BEFORE]);
    (void)sqlite3_reset(queries[DB_AFTER]);
    return rc;
}

static int records_visit(struct visit *v, const struct db_comparison *c, const struct db_tree *tree)
{
    int rc = 0;

    for (v->side = DB_BEFORE; rc == 0 && v->side < DB_SIDES; v->side++)
        rc = db_trees_visit(v->merge->trees, c, tree, v->side, record_visit, v);
    if (rc == ERR_INVALID)
        rc = unreadable(v);
    for (struct list *l; (l = list_pop_front(&v->aside));) {
        struct row *r = LIST_ENTRY(l, struct row, link);
        rc = rc ? rc : aside_insert(v, r);
        row_free(v, r);
    }
    return rc;
}

int db_merge_rows(struct db_merge *m, const struct db_merge_table *t, const struct db_comparison *c,
                  const struct db_tree *tree, struct err_text *why)
{
    struct visit v = {.merge = m, .plan = t, .why = why};

    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++) {
        struct db_schema *s = &m->states[side]->schema;
        const int rc =
            db_schema_table(s, db_schema_find(s, "table", t->source_name), &v.sources[side]);
        if (rc)
            return db_merge_failed(rc, why);
        ASSERT(v.sources[side]->column_count == t->column_count);
    }
    list_init(&v.aside);
    buf_init(&v.scratch, 4 * (size_t)LIMIT_ENTRY_BYTES + DB_PAGE_BYTES);
    buf_init(&v.parameters, INT32_MAX);
    v.sql = sqlite3_str_new(NULL);
    v.key = mem_alloc(v.sources[DB_AFTER]->key_count * sizeof(*v.key));
    v.is_changed = mem_zalloc(t->column_count + 1);
    v.next = mem_zalloc(row_bytes(&v));
    const int rc = v.key && v.is_changed && v.next ? records_visit(&v, c, tree)
                                                   : db_merge_failed(ERR_NOMEM, why);
    mem_free(v.next);
    mem_free(v.is_changed);
    mem_free(v.key);
    sqlite3_free(sqlite3_str_finish(v.sql));
    buf_fini(&v.parameters);
    buf_fini(&v.scratch);
    return rc;
}
