/* db_page_events.c — makes the events for the rows of one table that a program's commit has changed.
 *
 * The pages show which rows may have changed. Each is then read before and after the commit, so SQLite
 * supplies the values, with their affinities and defaults. A key is visited at most once on each side, and
 * the first side gives only the DELETEs. So no row has two events, and no list of keys is needed. */
#include "db_page_rows_int.h"

struct rows {
    struct db_events *events;
    struct db_schema *schemas[DB_SIDES];
    struct db_table *tables[DB_SIDES];
    bool is_altered;
    enum db_side side; /* whose records are visited */
};

static bool is_unchanged(const struct rows *r, const struct db_row *before,
                         const struct db_row *after)
{
    if (!before->table || r->is_altered)
        return false;
    for (uint32_t i = 0; i < after->table->column_count; i++)
        if (!db_values_equal(db_row_value(before, i), db_row_value(after, i)))
            return false;
    return true;
}

/* Returns false if the query fails. The caller resets out->query in any case. */
static bool row_read(const struct rows *r, enum db_side side, const struct db_value *key,
                     struct db_row *out)
{
    struct db_table *t = r->tables[side];
    sqlite3_stmt *query = db_schema_query(r->schemas[side], &t->row, key, t->key_count);
    const int step = query ? sqlite3_step(query) : SQLITE_ERROR;

    *out = step == SQLITE_ROW ? db_row_of_query(t, query) : (struct db_row){.query = query};
    return step == SQLITE_ROW || step == SQLITE_DONE;
}

static int key_visit(void *ctx, const struct db_value *key)
{
    const struct rows *r = ctx;
    struct db_row rows[DB_SIDES] = {{.table = NULL}, {.table = NULL}};
    bool continues = row_read(r, DB_AFTER, key, &rows[DB_AFTER]);
    const bool is_for_other_side = r->side == DB_BEFORE && rows[DB_AFTER].table;

    if (continues && !is_for_other_side) {
        /* With a collation of a program, SQLite may not find a row that exists. */
        continues = row_read(r, DB_BEFORE, key, &rows[DB_BEFORE]) && rows[r->side].table;
        if (continues &&
            (r->side == DB_BEFORE || !is_unchanged(r, &rows[DB_BEFORE], &rows[DB_AFTER])))
            continues = db_events_row(r->events, &rows[DB_BEFORE], &rows[DB_AFTER]);
    }
    (void)sqlite3_reset(rows[DB_BEFORE].query);
    (void)sqlite3_reset(rows[DB_AFTER].query);
    if (!continues) /* no effect if the size limit has caused a GAP already */
        db_events_gap(r->events, r->tables[DB_AFTER]->name, DB_GAP_UNREADABLE);
    return continues ? 0 : DB_MORE;
}

int db_page_events(struct db_commit *c, struct db_object *table)
{
    struct rows r = {.events = db_capture_buffer(c->db->capture),
                     .schemas[DB_AFTER] = c->schema,
                     .tables[DB_AFTER] = table->description};
    struct db_object *former = NULL;

    if (!db_tree_is_changed(db_commit_tree(c, table)) ||
        !db_events_include(r.events, c->schema, table))
        return 0;
    int rc = db_commit_former(c, table, &r.schemas[DB_BEFORE], &former);
    if (rc || !former) /* the rows of a new table follow its SCHEMA event */
        return rc;
    rc = db_schema_table(r.schemas[DB_BEFORE], former, &r.tables[DB_BEFORE]);
    if (rc)
        return rc;
    r.is_altered = strcmp(former->sql, table->sql) != 0;
    if (r.tables[DB_BEFORE]->key_count != r.tables[DB_AFTER]->key_count) {
        db_events_gap(r.events, table->name, DB_GAP_UNREADABLE);
        return 0;
    }
    for (r.side = DB_BEFORE; rc == 0 && r.side < DB_SIDES; r.side++)
        rc = db_commit_keys(c, table, NULL, r.side, key_visit, &r);
    return rc;
}
