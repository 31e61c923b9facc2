/* db_page_verify.c — verifies that a program has computed the indexes and stored columns of one table as
 * this SQLite does.
 *
 * An index agrees with its table if each row that belongs to it has its entry, and there are no more entries
 * than such rows. If it agreed before the commit, three checks are enough:
 *
 *   - Each changed row has its entry.
 *   - Each row whose entry was removed has one again, or is gone. REINDEX changes entries, but no rows.
 *   - The number of entries has changed like the number of rows that belong to the index.
 *
 * An index that is new, or was built again, is verified for all rows, and so are the stored columns then. */
#include "db_page_rows_int.h"

enum { SMALL_INDEX_PAGES = 8 };

struct check {
    struct db_commit *commit;
    struct db_object *table;
    /* The current visit. */
    struct db_schema *schema;
    struct db_table *description; /* in that schema */
    struct db_index *index;
    bool row_exists;        /* its keys are from the table after the commit */
    int64_t selected_count; /* rows that belong to the index */
    enum db_verdict verdict;
    const char *column; /* that differs */
};

static int64_t growth_of(const struct db_tree *tree)
{
    return (int64_t)(tree->parts[DB_AFTER].record_count - tree->parts[DB_BEFORE].record_count);
}

/* A row that cannot be computed does not end the check, because another may differ. */
static int row_verify(void *ctx, const struct db_value *key)
{
    struct check *k = ctx;
    bool needs_entry;
    enum db_verdict verdict =
        db_index_verify_row(k->schema, k->description, k->index, key, &needs_entry);

    /* Without a rowid, the table itself can have another order. */
    if (verdict == DB_AGREES && k->row_exists && !needs_entry && !k->index->is_partial)
        verdict = DB_DIFFERS;
    if (verdict != DB_AGREES)
        k->verdict = verdict;
    k->selected_count += needs_entry;
    return verdict == DB_DIFFERS ? DB_MORE : 0;
}

/* Counts the changed rows that belonged to the index before the commit. */
static int former_rows_count(const struct check *now, int64_t *count, bool *is_known)
{
    struct check k = {.verdict = DB_AGREES};
    struct db_object *former;

    *is_known = false;
    int rc = db_commit_former(now->commit, now->table, &k.schema, &former);
    if (rc || !former)
        return rc;
    rc = db_indexes_read(k.schema, former, &k.description);
    for (uint32_t i = 0; rc == 0 && i < k.description->index_count; i++)
        if (strcmp(k.description->indexes[i].name, now->index->name) == 0)
            k.index = &k.description->indexes[i];
    if (rc || !k.index || k.description->key_count != now->description->key_count)
        return rc;
    rc = db_commit_keys(now->commit, now->table, NULL, DB_BEFORE, row_verify, &k);
    *count = k.selected_count;
    *is_known = k.verdict == DB_AGREES;
    return rc;
}

/* Sets k->verdict. */
static int changes_verify(struct check *k)
{
    struct db_commit *c = k->commit;
    int64_t growth = growth_of(db_commit_tree(c, k->table)), former_count = 0;
    bool is_known = true;

    k->row_exists = true;
    int rc = db_commit_keys(c, k->table, NULL, DB_AFTER, row_verify, k);
    if (rc || k->verdict == DB_DIFFERS || !k->index->object)
        return rc;
    if (k->index->is_partial) {
        rc = former_rows_count(k, &former_count, &is_known);
        growth = k->selected_count - former_count;
        is_known &= k->verdict == DB_AGREES;
    }
    if (rc == 0 && is_known && growth != growth_of(db_commit_tree(c, k->index->object))) {
        k->verdict = DB_DIFFERS;
        return 0;
    }
    k->row_exists = false;
    return rc ? rc : db_commit_keys(c, k->table, k->index, DB_BEFORE, row_verify, k);
}

/* A small index shares no pages after most commits, but its table can be large if it is partial. */
static bool is_built_anew(const struct db_commit *c, const struct db_tree *tree)
{
    return db_tree_is_changed(tree) && !tree->shares_pages &&
           (c->changes_schema || tree->parts[DB_AFTER].page_count > SMALL_INDEX_PAGES);
}

static int stored_verify(void *ctx, const struct db_value *key)
{
    struct check *k = ctx;

    k->column = db_stored_difference(k->schema, k->description, key);
    return k->column ? DB_MORE : 0;
}

static int refuse(const struct check *k, const char *what, const char *name, struct err_text *why)
{
    return err_set(why, ERR_SQL,
                   "SQLite %s of the leader computes other %s %.60s of the table %.60s; change its "
                   "definition, or use the same functions and real_digits (the database has %d; "
                   "SQLite has 17 since 3.52, else 15)",
                   sqlite3_libversion(), what, name, k->table->name,
                   k->commit->db->writer.authorizer.database.real_digits);
}

int db_page_verify(struct db_commit *c, struct db_object *table, struct err_text *why)
{
    struct db_table *t = table->description;
    const struct check start = {.commit = c, .table = table, .schema = c->schema, .description = t};
    struct check k = start;
    bool has_new_index = false;
    int rc = 0;

    ASSERT(t->has_indexes_read);
    for (struct db_index *i = t->indexes; rc == 0 && i < t->indexes + t->index_count; i++) {
        k = start;
        k.index = i;
        const bool is_new = is_built_anew(c, db_commit_tree(c, i->object ? i->object : table));
        has_new_index |= is_new;
        if (is_new || db_index_refuses_queries(c->schema, i))
            k.verdict = db_index_verify(c->schema, i);
        else
            rc = changes_verify(&k);
        if (rc == 0 && k.verdict == DB_DIFFERS)
            return refuse(&k, "entries for the index", i->name, why);
    }
    if (rc == 0 && has_new_index)
        k.column = db_stored_difference(c->schema, t, NULL);
    else if (rc == 0 && t->differing_column)
        rc = db_commit_keys(c, table, NULL, DB_AFTER, stored_verify, &k);
    return rc == 0 && k.column ? refuse(&k, "values for the stored column", k.column, why) : rc;
}
