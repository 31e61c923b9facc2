/* db_page_events.c — makes the events for the rows of one table that a program's commit has changed.
 *
 * The pages show which rows may have changed. Each is then read before and after the commit, so SQLite
 * supplies the values, with their affinities and defaults. A key is visited at most once on each side, and
 * the first side gives only the DELETEs. So no list of keys is needed.
 *
 * The order of execution is unknown, and a copy must never have a unique value twice. So a row is deleted and
 * inserted instead of updated if it gets another primary key, or if another row takes one of its unique values. */
#include "db_page_rows_int.h"

/* A unique index whose entries the commit may have changed. */
struct unique {
    struct db_index *at[DB_SIDES];
};

struct rows {
    struct db_events *events;
    struct db_schema *schemas[DB_SIDES];
    struct db_table *tables[DB_SIDES];
    struct unique *uniques;
    uint32_t unique_count;
    bool is_altered;
    enum db_side side; /* whose records are visited */
};

/* ---- unique values --------------------------------------------------------------------------- */

/* Sets r->uniques. A copy creates a new index only after the events of the rows, so that one does not count. */
static int uniques_find(struct rows *r, const struct db_commit *c)
{
    const struct db_table *before = r->tables[DB_BEFORE], *after = r->tables[DB_AFTER];

    r->uniques = mem_alloc(mem_array_bytes(after->index_count + 1, sizeof(*r->uniques)));
    if (!r->uniques)
        return ERR_NOMEM;
    for (struct db_index *i = after->indexes; i < after->indexes + after->index_count; i++) {
        /* Without rowid, the two rows have equal keys, which only a collation lets differ. */
        const bool may_differ =
            i->object ? db_tree_is_changed(db_commit_tree(c, i->object)) : i->is_collated;
        for (uint32_t k = 0; i->equals.sql && may_differ && k < before->index_count; k++)
            if (strcmp(before->indexes[k].name, i->name) == 0)
                r->uniques[r->unique_count++] = (struct unique){{&before->indexes[k], i}};
    }
    return 0;
}

/* Both queries are at an entry of the index. */
static bool entries_are_equal(sqlite3_stmt *a, sqlite3_stmt *b)
{
    if (sqlite3_column_count(a) != sqlite3_column_count(b))
        return false;
    for (int i = 0; i < sqlite3_column_count(a); i++)
        if (!db_values_equal(sqlite3_column_value(a, i), sqlite3_column_value(b, i)))
            return false;
    return true;
}

/* Returns true if the row must give up its former entry first, or if this SQLite cannot find that out. */
static bool must_release(const struct rows *r, const struct unique *u, const struct db_value *key)
{
    sqlite3_stmt *entries[DB_SIDES];
    int steps[DB_SIDES];
    bool must = false;

    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++) {
        entries[side] = db_schema_query(r->schemas[side], &u->at[side]->row_keys, key,
                                        r->tables[side]->key_count);
        steps[side] = entries[side] ? sqlite3_step(entries[side]) : SQLITE_ERROR;
        must |= steps[side] != SQLITE_ROW && steps[side] != SQLITE_DONE;
    }
    if (!must && steps[DB_BEFORE] == SQLITE_ROW &&
        (steps[DB_AFTER] == SQLITE_DONE ||
         !entries_are_equal(entries[DB_BEFORE], entries[DB_AFTER])))
        must = u->at[DB_AFTER]->is_primary_key ||
               db_index_may_have(r->schemas[DB_AFTER], u->at[DB_AFTER], entries[DB_BEFORE]);
    (void)sqlite3_reset(entries[DB_BEFORE]);
    (void)sqlite3_reset(entries[DB_AFTER]);
    return must;
}

/* For a row that exists on both sides. The result is the same for its two visits. */
static bool is_replaced(const struct rows *r, const struct db_value *key)
{
    for (uint32_t i = 0; i < r->unique_count; i++)
        if (must_release(r, &r->uniques[i], key))
            return true;
    return false;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static bool is_unchanged(const struct rows *r, const struct db_row *before,
                         const struct db_row *after)
{
    if (r->is_altered)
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

/* Adds the event of the row for the side that is visited, if it has one. Returns as db_events_row. */
static bool event_add(const struct rows *r, const struct db_value *key,
                      const struct db_row rows[DB_SIDES])
{
    const struct db_row *before = &rows[DB_BEFORE], *after = &rows[DB_AFTER];
    const struct db_row none = {.table = NULL};

    if (before->table && after->table) {
        if (is_unchanged(r, before, after))
            return true;
        if (!is_replaced(r, key))
            return r->side == DB_BEFORE || db_events_row(r->events, before, after);
    }
    return r->side == DB_BEFORE ? db_events_row(r->events, before, &none)
                                : db_events_row(r->events, &none, after);
}

static int key_visit(void *ctx, const struct db_value *key)
{
    const struct rows *r = ctx;
    struct db_row rows[DB_SIDES] = {{.table = NULL}, {.table = NULL}};
    bool continues = row_read(r, DB_AFTER, key, &rows[DB_AFTER]);
    const bool is_for_other_side =
        r->side == DB_BEFORE && rows[DB_AFTER].table && r->unique_count == 0;

    /* With a collation of a program, SQLite may not find a row that exists. */
    if (continues && !is_for_other_side)
        continues = row_read(r, DB_BEFORE, key, &rows[DB_BEFORE]) && rows[r->side].table &&
                    event_add(r, key, rows);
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
    rc = db_indexes_read(r.schemas[DB_BEFORE], former, &r.tables[DB_BEFORE]);
    if (rc)
        return rc;
    r.is_altered = strcmp(former->sql, table->sql) != 0;
    if (r.tables[DB_BEFORE]->key_count != r.tables[DB_AFTER]->key_count) {
        db_events_gap(r.events, table->name, DB_GAP_UNREADABLE);
        return 0;
    }
    rc = uniques_find(&r, c);
    for (r.side = DB_BEFORE; rc == 0 && r.side < DB_SIDES; r.side++)
        rc = db_commit_keys(c, table, NULL, r.side, key_visit, &r);
    mem_free(r.uniques);
    return rc;
}
