/* db_merge_deferred.c — applies the changes of a table, and defers those that violate a constraint.
 *
 * The application may have corrected such a row later, and net changes have no order, so a row can need a
 * unique value that another one has not given up yet. A deferred change absorbs the later ones of its row.
 * At the end all other rows are final, so a violation is a real one.
 *
 * Nothing is deferred in a table that a new trigger uses, because the trigger would see other rows. */
#include "db_migration_int.h"

#define DEFERRED "temp.\"rqlited deferred\""

int db_merge_deferred_open(struct db_merge *m, struct err_text *why)
{
    return db_exec(m->target.conn, "CREATE TABLE " DEFERRED "(row UNIQUE, change)", why);
}

/* Appends what identifies the row on one side of the change. */
static void identity_put(struct buf *out, const struct db_merge_step *s, enum db_side side)
{
    const struct db_merge_table *t = s->table;

    db_value_put(out, &(struct db_value){.type = DB_INTEGER, .integer = s->change->rowids[side]});
    for (uint32_t i = 0; !t->has_rowid && i < t->column_count; i++) {
        struct db_value v = s->change->columns[i].values[side];
        if (v.type == DB_INTEGER || v.type == DB_REAL)
            v = (struct db_value){.type = DB_INTEGER, .integer = (int64_t)db_value_hash(&v)};
        if (t->columns[i].is_key)
            db_value_put(out, &v);
    }
}

static void blob_add(struct db_merge *m, const struct buf *bytes)
{
    db_merge_parameter_add(m, (struct db_value){.type = DB_BLOB, .bytes = buf_slice(bytes)});
    m->parameters.failed = m->parameters.failed ? m->parameters.failed : bytes->failed;
}

static int change_defer(const struct db_merge_step *s)
{
    struct db_merge *m = s->merge;
    struct buf identity, encoded;
    struct db_stmt *insert = NULL;

    buf_init(&identity, INT32_MAX);
    buf_init(&encoded, INT32_MAX);
    identity_put(&identity, s, DB_AFTER);
    db_change_put(&encoded, s->change);
    sqlite3_str_appendall(m->sql, "INSERT INTO " DEFERRED " VALUES(?, ?)");
    blob_add(m, &identity);
    blob_add(m, &encoded);
    const int step = db_merge_statement_step(m, &insert);
    const int rc = step == SQLITE_DONE ? 0 : db_merge_statement_failed(s, step);
    if (insert)
        db_stmt_release(insert);
    buf_fini(&encoded);
    buf_fini(&identity);
    m->deferred_count++;
    return rc;
}

/* Moves the deferred change of the same row to `encoded`, if there is one. */
static int deferred_take(const struct db_merge_step *s, struct buf *encoded)
{
    struct db_merge *m = s->merge;
    struct db_stmt *take = NULL;
    struct buf identity;

    buf_init(&identity, INT32_MAX);
    identity_put(&identity, s, DB_BEFORE);
    sqlite3_str_appendall(m->sql, "DELETE FROM " DEFERRED " WHERE row = ? RETURNING change");
    blob_add(m, &identity);
    const int step = db_merge_statement_step(m, &take);
    int rc = step == SQLITE_ROW || step == SQLITE_DONE ? 0 : db_merge_statement_failed(s, step);
    if (step == SQLITE_ROW) {
        m->deferred_count--;
        rc = db_merge_failed(buf_append_slice(encoded, db_column_blob(take->stmt, 0)), s->why);
    }
    if (take)
        db_stmt_release(take);
    buf_fini(&identity);
    return rc;
}

/* Makes c begin where the earlier change of its row began. */
static void change_extend(struct db_change *c, const struct db_change *earlier)
{
    c->flags |= earlier->flags;
    c->exists[DB_BEFORE] = earlier->exists[DB_BEFORE];
    c->rowids[DB_BEFORE] = earlier->rowids[DB_BEFORE];
    for (uint32_t i = 0; i < c->column_count; i++) {
        c->columns[i].values[DB_BEFORE] = earlier->columns[i].values[DB_BEFORE];
        if (c->columns[i].assigned < earlier->columns[i].assigned)
            c->columns[i].assigned = earlier->columns[i].assigned;
    }
}

static int change_try(const struct db_merge_step *s)
{
    const int rc = db_merge_row_apply(s);

    if (rc != DB_MERGE_VIOLATES)
        return rc;
    return db_merge_is_ordered(s->merge, s->table) ? ERR_SQL : change_defer(s);
}

/* For a row that may have a deferred change. */
static int change_continue(const struct db_merge_step *s)
{
    struct db_change earlier = {.columns = NULL};
    struct buf encoded;

    buf_init(&encoded, INT32_MAX);
    int rc = deferred_take(s, &encoded);
    struct slice rest = buf_slice(&encoded);
    if (rc == 0 && rest.len > 0)
        rc = db_merge_failed(db_change_take(&rest, &earlier), s->why);
    if (rc == 0 && earlier.exists[DB_AFTER])
        change_extend(s->change, &earlier);
    if (rc == 0 && (s->change->exists[DB_BEFORE] || s->change->exists[DB_AFTER]))
        rc = change_try(s);
    db_change_fini(&earlier);
    buf_fini(&encoded);
    return rc;
}

int db_merge_change_apply(const struct db_merge_step *s)
{
    struct db_merge *m = s->merge;
    const bool *exists = s->change->exists;
    const int rc = db_merge_change_examine(s);

    if (rc)
        return rc;
    m->rows.inserted += !exists[DB_BEFORE];
    m->rows.updated += exists[DB_BEFORE] && exists[DB_AFTER];
    m->rows.deleted += !exists[DB_AFTER];
    return m->deferred_count > 0 && exists[DB_BEFORE] ? change_continue(s) : change_try(s);
}

/* ---- the end of a table ---------------------------------------------------------------------- */

/* The rows of the deferred updates leave the table, and then all rows enter it. */
struct finish {
    struct db_merge_step step;
    struct buf taken_out;
    struct slice to_put_back;
};

static int row_take_out(struct finish *f)
{
    return db_change_is_update(f->step.change) ? db_merge_row_take_out(&f->step, &f->taken_out) : 0;
}

static int row_put_in(struct finish *f)
{
    return db_change_is_update(f->step.change) ? db_merge_row_put_back(&f->step, &f->to_put_back)
                                               : db_merge_row_apply(&f->step);
}

static int deferred_each(struct finish *f, int (*visit)(struct finish *f))
{
    sqlite3_stmt *rows =
        db_schema_prepare(&f->step.merge->target, "SELECT change FROM " DEFERRED " ORDER BY rowid");
    int rc = 0;

    while (rc == 0 && rows && sqlite3_step(rows) == SQLITE_ROW) {
        struct slice encoded = db_column_blob(rows, 0);
        rc = db_merge_failed(db_change_take(&encoded, f->step.change), f->step.why);
        rc = rc ? rc : visit(f);
    }
    const int finished = db_statement_finish(rows, true);
    if (rc)
        return rc == DB_MERGE_VIOLATES ? ERR_SQL : rc;
    return db_merge_failed(finished, f->step.why);
}

int db_merge_deferred_apply(struct db_merge *m, struct db_merge_table *t, struct err_text *why)
{
    struct db_change change = {.columns = NULL};
    struct finish f = {.step = {m, t, &change, why}};

    if (m->deferred_count == 0)
        return 0;
    buf_init(&f.taken_out, SIZE_MAX / 2);
    int rc = deferred_each(&f, row_take_out);
    f.to_put_back = buf_slice(&f.taken_out);
    rc = rc ? rc : deferred_each(&f, row_put_in);
    buf_fini(&f.taken_out);
    db_change_fini(&change);
    m->deferred_count = 0;
    return rc ? rc : db_exec(m->target.conn, "DELETE FROM " DEFERRED, why);
}
