/* db_page_journal.c — adds the rows of one table that a program's commit has changed to the journal of an
 * online migration. The pages show only the net change of each row, so deletions come first. */
#include "db_change_int.h"
#include "db_page_rows_int.h"

struct recording {
    struct buf *out;
    struct db_row_pair rows;
    struct db_change change;
    enum { FINDS_INSERT, DELETES, WRITES } pass;
    bool has_insert;
};

static int change_record(struct recording *r)
{
    const struct db_row *before = &r->rows.at[DB_BEFORE], *after = &r->rows.at[DB_AFTER];

    if (r->pass == FINDS_INSERT) {
        r->has_insert = !before->table;
        return r->has_insert ? DB_MORE : 0;
    }
    if (r->pass == DELETES && after->table)
        return 0;
    if (db_change_set(&r->change, before, after))
        return ERR_NOMEM;
    r->change.flags = DB_CHANGE_NET | (r->has_insert ? DB_CHANGE_BESIDE_INSERT : 0);
    if (!db_change_is_empty(&r->change))
        db_change_put(r->out, &r->change);
    return 0;
}

static int key_visit(void *ctx, const struct db_value *key)
{
    struct recording *r = ctx;
    const enum db_side side = r->pass == DELETES ? DB_BEFORE : DB_AFTER;
    const bool is_readable = db_row_pair_read(&r->rows, key) && r->rows.at[side].table;
    const int rc = is_readable ? change_record(r) : ERR_INVALID;

    db_row_pair_release(&r->rows);
    if (rc < 0) /* the commit is not refused for that; its entry gets no row in the journal */
        r->out->failed = rc;
    return r->out->failed ? DB_MORE : rc;
}

int db_page_journal(struct db_commit *c, struct db_object *table)
{
    struct recording r = {
        .out = &c->db->writer.journal.changes,
        .rows = {.schemas[DB_AFTER] = c->schema, .tables[DB_AFTER] = table->description}};
    struct db_object *former = NULL;

    if (!db_tree_is_changed(db_commit_tree(c, table)) || !db_journal_includes(c->schema, table))
        return 0;
    int rc = db_commit_former(c, table, &r.rows.schemas[DB_BEFORE], &former);
    if (rc || !former || strcmp(former->sql, table->sql) != 0) /* the migration fails anyway */
        return rc;
    rc = db_schema_table(r.rows.schemas[DB_BEFORE], former, &r.rows.tables[DB_BEFORE]);
    for (r.pass = FINDS_INSERT; rc == 0 && r.pass <= WRITES && !r.out->failed; r.pass++)
        rc =
            db_commit_keys(c, table, NULL, r.pass == DELETES ? DB_BEFORE : DB_AFTER, key_visit, &r);
    db_change_fini(&r.change);
    return rc;
}
