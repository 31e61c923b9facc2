/* db_merge_difference.c — the net changes of one table between the two states of a round. The pages name the
 * rows that may have changed, as for the commit of a program (db_page_rows.c), and SQLite reads them. */
#include "db_migration_int.h"

struct visit {
    const struct db_merge_difference *difference;
    uint64_t *effect;  /* NULL: the changes are applied */
    enum db_side side; /* whose records are visited */
    struct db_row_pair rows;
    struct db_value *key;
    struct buf scratch;
    struct db_change change;
};

static int unreadable(const struct db_merge_difference *d)
{
    const int machine_rc = db_exec_context()->machine_rc;

    if (machine_rc)
        return db_merge_failed(machine_rc, d->why);
    return err_set(
        d->why, ERR_SQL,
        "the changed rows of the table %.100s cannot be read: it is malformed, or needs a "
        "collation or a function of a program",
        d->table->source_name);
}

/* The first side gives only the deletions, so each row has one change. */
static int rows_visit(struct visit *v)
{
    const struct db_merge_difference *d = v->difference;
    struct db_change *c = &v->change;

    if (v->side == DB_BEFORE && v->rows.at[DB_AFTER].table)
        return 0;
    if (db_change_set(c, &v->rows.at[DB_BEFORE], &v->rows.at[DB_AFTER]))
        return db_merge_failed(ERR_NOMEM, d->why);
    if (db_change_is_empty(c)) /* it has only moved, or shares its page with a changed row */
        return 0;
    if (v->effect) {
        *v->effect += db_change_effect(c);
        d->table->round.has_delete |= !c->exists[DB_AFTER];
        d->table->round.has_net_insert |= !c->exists[DB_BEFORE];
        return 0;
    }
    c->flags = DB_CHANGE_NET | (d->table->round.has_net_insert ? DB_CHANGE_BESIDE_INSERT : 0);
    return db_merge_change_apply(&(struct db_merge_step){d->merge, d->table, c, d->why});
}

static int record_visit(void *ctx, const struct db_record *r)
{
    struct visit *v = ctx;
    const struct db_table *t = v->rows.tables[v->side];

    if ((r->page->type == DB_TABLE_LEAF) != t->has_rowid)
        return ERR_INVALID;
    if (t->has_rowid)
        v->key[0] = (struct db_value){.type = DB_INTEGER, .integer = r->cell.rowid};
    else if (db_record_fields(r, t->key_fields, t->key_count, &v->scratch, v->key))
        return ERR_INVALID;
    const bool is_readable = db_row_pair_read(&v->rows, v->key) && v->rows.at[v->side].table;
    const int rc = is_readable ? rows_visit(v) : ERR_INVALID;
    db_row_pair_release(&v->rows);
    return rc;
}

static int changes_visit(const struct db_merge_difference *d, uint64_t *effect)
{
    struct visit v = {.difference = d, .effect = effect};
    int rc = 0;

    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++) {
        struct db_schema *s = v.rows.schemas[side] = &d->merge->states[side]->schema;
        rc = db_schema_table(s, db_schema_find(s, "table", d->table->source_name),
                             &v.rows.tables[side]);
        if (rc)
            return db_merge_failed(rc, d->why);
        ASSERT(v.rows.tables[side]->column_count == d->table->column_count);
    }
    v.key = mem_alloc(mem_array_bytes(v.rows.tables[DB_AFTER]->key_count, sizeof(*v.key)));
    if (!v.key)
        return db_merge_failed(ERR_NOMEM, d->why);
    buf_init(&v.scratch, 4 * (size_t)LIMIT_ENTRY_BYTES + DB_PAGE_BYTES);
    for (v.side = DB_BEFORE; rc == 0 && v.side < DB_SIDES; v.side++)
        rc = db_trees_visit(d->merge->trees, d->comparison, d->tree, v.side, record_visit, &v);
    db_change_fini(&v.change);
    buf_fini(&v.scratch);
    mem_free(v.key);
    return rc == ERR_INVALID ? unreadable(d) : rc;
}

int db_merge_difference_effect(const struct db_merge_difference *d, uint64_t *effect)
{
    *effect = 0;
    return changes_visit(d, effect);
}

int db_merge_difference_apply(const struct db_merge_difference *d)
{
    return changes_visit(d, NULL);
}
