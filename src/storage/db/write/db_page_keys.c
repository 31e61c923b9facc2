/* db_page_keys.c — finds the rows that belong to the changed records of a program's commit. */
#include "db_page_rows_int.h"

struct visit {
    struct db_commit *commit;
    const struct db_table *table;
    const uint32_t *fields; /* of the key in a record; NULL: it is the rowid of the cell */
    enum db_side side;
    int (*call)(void *ctx, const struct db_value *key);
    void *ctx;
};

static int record_visit(void *ctx, const struct db_record *r)
{
    const struct visit *v = ctx;
    struct db_commit *c = v->commit;
    int rc = 0;

    if ((r->page->type == DB_TABLE_LEAF) != (v->fields == NULL))
        rc = ERR_INVALID;
    else if (v->fields)
        rc = db_record_fields(r, v->fields, v->table->key_count, &c->scratch, c->key);
    else
        c->key[0] = (struct db_value){.type = DB_INTEGER, .integer = r->cell.rowid};
    if (rc)
        return rc == ERR_INVALID && v->side == DB_BEFORE ? 0 : rc;
    rc = v->call(v->ctx, c->key);
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    return db_limit_reached(c->db) ? c->db->writer.limit_rc : rc;
}

int db_commit_keys(struct db_commit *c, const struct db_object *table, const struct db_index *index,
                   enum db_side side, int (*visit)(void *ctx, const struct db_value *key),
                   void *ctx)
{
    const struct db_table *t = table->description;
    const struct db_tree *tree = db_commit_tree(c, index ? index->object : table);
    struct visit v = {c, t, NULL, side, visit, ctx};

    if (index)
        v.fields = index->key_fields;
    else if (!t->has_rowid)
        v.fields = t->key_fields;
    ASSERT(!c->key);
    c->key = mem_alloc(mem_array_bytes(t->key_count, sizeof(*c->key)));
    const int rc =
        c->key ? db_trees_visit(c->db->writer.trees, &c->comparison, tree, side, record_visit, &v)
               : ERR_NOMEM;
    mem_free(c->key);
    c->key = NULL;
    return rc == DB_MORE ? 0 : rc;
}

int db_commit_former(struct db_commit *c, const struct db_object *table, struct db_schema **schema,
                     struct db_object **out)
{
    const int rc = db_former_schema(c->db, c->former, schema);

    *out = NULL;
    if (rc)
        return rc;
    db_digits_set((*schema)->conn, c->db->writer.authorizer.database.real_digits);
    *out = db_schema_former(*schema, c->schema, table);
    if (*out && !db_object_has_rows(*out))
        *out = NULL;
    return 0;
}
