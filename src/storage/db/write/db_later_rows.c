/* db_later_rows.c — the rows that other clients have inserted above those of a concurrent transaction
 * (internals/transactions.md, "Suspend and replay").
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

/* The first call for a b-tree has the whole range. */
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

static struct wire_rowid *first_own_find(struct db_later_rows *l, uint32_t table)
{
    for (uint32_t i = 0; i < l->first_own_count; i++)
        if (l->first_own[i].table == table)
            return &l->first_own[i];
    return NULL;
}

static long long first_own(struct db_sqlite_hook *hook, const char *table)
{
    const struct wire_rowid *first = first_own_find(later_rows_of(hook), db_rowids_table(table));

    return first ? first->rowid : INT64_MAX;
}

/* The replay reports a malformed record. */
void db_later_rows_expect(struct db_replay *r, struct slice record)
{
    struct db_later_rows *l = &r->later_rows;
    struct wire_receipt receipt;
    struct slice payload;

    while (record.len > 0 && wire_record_next(&record, &payload, &receipt) == 0) {
        for (size_t i = 0; receipt.serial != 0 && i < receipt.rowids.len / WIRE_ROWID_BYTES; i++) {
            const struct wire_rowid own = wire_rowid_at(receipt.rowids, i);
            struct wire_rowid *first = first_own_find(l, own.table);
            if (first) /* after ROLLBACK TO, a rowid can be lower than an earlier one */
                first->rowid = own.rowid < first->rowid ? own.rowid : first->rowid;
            else if (l->first_own_count < WIRE_RESERVATIONS_MAX)
                l->first_own[l->first_own_count++] = own;
            else
                r->hook.has_used_later_row = true;
        }
    }
    r->hook.first_own = l->first_own_count > 0 ? first_own : NULL;
}

uint64_t db_later_rows_trees(const struct db_later_rows *l)
{
    uint64_t trees = 0;

    for (uint32_t i = 0; i < l->tree_count; i++)
        trees |= UINT64_C(1) << DB_TREE_BIT(l->trees[i].table_root);
    return trees;
}

void db_later_rows_init(struct db_replay *r)
{
    r->hook.overtaken = on_overtaken;
    r->hook.has_later_rows = has_later_rows;
    r->hook.is_later_row = is_later_row;
    buf_init(&r->later_rows.own, LIMIT_RECORD_BYTES);
}

void db_later_rows_clear(struct db_replay *r)
{
    r->later_rows.tree_count = r->later_rows.first_own_count = 0;
    buf_reset(&r->later_rows.own, 0);
    r->hook.first_own = NULL;
    r->hook.has_used_later_row = false;
}
