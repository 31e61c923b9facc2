/* db_later_rows.c — the rows that other clients have inserted above those of a concurrent transaction
 * (docs/decisions/0083).
 *
 * A replay gives each row the rowid that it had before, so it can insert below the highest rowid. SQLite
 * itself never does that, and (SELECT max(id) FROM t) would then find the row of another client. So a
 * statement that uses such a later row has a conflict. tools/cmake/sqlite_cursor_hook.inc asks this
 * file about each row on which a cursor stops. */
#include "db_int.h"

static struct db_later_rows *later_rows_of(struct db_sqlite_hook *hook)
{
    return &LIST_ENTRY(hook, struct db_replay, hook)->later_rows;
}

static const struct db_overtaken_tree *tree_find(const struct db_later_rows *l, unsigned root)
{
    for (uint32_t i = 0; i < l->tree_count; i++)
        if (l->trees[i].root == root)
            return &l->trees[i];
    return NULL;
}

/* Rowids rise within a transaction, so the first call for a b-tree has the whole range. */
static void on_overtaken(struct db_sqlite_hook *hook, unsigned root, unsigned table_root,
                         long long own, long long highest)
{
    struct db_later_rows *l = later_rows_of(hook);

    /* After a failure, the row counts as that of another client. */
    if (root == table_root && root != DB_VIRTUAL_TABLES)
        wire_rowid_put(&l->own, (struct wire_rowid){table_root, own});
    if (tree_find(l, root))
        return;
    if (l->tree_count < DB_OVERTAKEN_TREES_MAX)
        l->trees[l->tree_count++] = (struct db_overtaken_tree){root, table_root, own, highest};
    else
        hook->has_used_later_row = true;
}

static int has_later_rows(struct db_sqlite_hook *hook, unsigned root)
{
    return tree_find(later_rows_of(hook), root) != NULL;
}

static int is_later_row(struct db_sqlite_hook *hook, unsigned root, long long rowid)
{
    const struct db_later_rows *l = later_rows_of(hook);
    const struct db_overtaken_tree *tree = tree_find(l, root);
    const struct slice own = buf_slice(&l->own);

    if (!tree || rowid <= tree->first_own || rowid > tree->highest)
        return false;
    for (size_t i = own.len / WIRE_ROWID_BYTES; i > 0; i--) {
        const struct wire_rowid r = wire_rowid_at(own, i - 1);
        if (r.table == tree->table_root && r.rowid == rowid)
            return false;
    }
    return true;
}

void db_later_rows_init(struct db_replay *r)
{
    r->hook.overtaken = on_overtaken;
    r->hook.has_later_rows = has_later_rows;
    r->hook.is_later_row = is_later_row;
    buf_init(&r->later_rows.own, LIMIT_RECORD_BYTES);
}

void db_later_rows_clear(struct db_later_rows *l)
{
    l->tree_count = 0;
    buf_reset(&l->own, 0);
}
