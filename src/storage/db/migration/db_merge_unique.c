/* db_merge_unique.c — the UNIQUE constraints and indexes of the source. A REPLACE deletes rows because of them,
 * and would keep these if the migration has changed the constraint or the values. */
#include "db_migration_int.h"

/* Sets is_unique. Appends the columns of the index to `rows` as SQL, with their names in the target. */
static int index_read(const struct db_schema *source, struct db_merge_table *t, const char *index,
                      bool is_partial, sqlite3_str *rows)
{
    sqlite3_stmt *terms = db_schema_prepare(
        source, "SELECT name, upper(coll) FROM pragma_index_xinfo(%Q) WHERE key", index);

    while (terms && sqlite3_step(terms) == SQLITE_ROW) {
        const bool is_expression = sqlite3_column_type(terms, 0) == SQLITE_NULL;
        const char *target_name = "";
        for (struct db_merge_column *c = t->columns; c < t->columns + t->column_count; c++) {
            const bool is_term = !is_expression && strcmp(c->name, db_column_text(terms, 0)) == 0;
            c->is_unique |= is_term || is_expression || is_partial;
            if (is_term && c->position != DB_MERGE_DROPPED)
                target_name = t->target->columns[c->position].name;
        }
        sqlite3_str_appendf(rows, "%s(%Q, %Q)", sqlite3_str_length(rows) ? "," : "", target_name,
                            db_column_text(terms, 1));
    }
    return db_statement_finish(terms, sqlite3_str_errcode(rows) == SQLITE_OK);
}

/* Returns true if the target has a unique index of all rows on just these columns. */
static bool target_has_index(const struct db_merge *m, const struct db_merge_table *t,
                             const char *rows)
{
    sqlite3_stmt *index = db_schema_prepare(
        &m->target,
        "WITH wanted AS (VALUES %s) SELECT 1 FROM pragma_index_list(%Q) l,"
        " pragma_index_xinfo(l.name) x WHERE l.\"unique\" AND NOT l.partial AND x.key"
        " GROUP BY l.name HAVING count(*) = (SELECT count(*) FROM wanted)"
        " AND count(*) = total((x.name, upper(x.coll)) IN wanted)",
        rows, t->target_name);
    const bool exists = index && sqlite3_step(index) == SQLITE_ROW;

    (void)sqlite3_finalize(index);
    return exists;
}

/* Returns 0, or as db_machine_code. */
static int table_plan(const struct db_merge *m, const struct db_schema *source,
                      struct db_merge_table *t)
{
    enum { NAME, HAS_DEFINITION, IS_PARTIAL };
    sqlite3_stmt *indexes = db_schema_prepare(
        source, "SELECT name, origin = 'c', partial FROM pragma_index_list(%Q) WHERE \"unique\"",
        t->source_name);
    int rc = 0;

    while (rc == 0 && indexes && sqlite3_step(indexes) == SQLITE_ROW) {
        const char *name = db_column_text(indexes, NAME);
        const bool continues = sqlite3_column_int(indexes, HAS_DEFINITION) &&
                               db_merge_object_continues(m, source, "index", name);
        sqlite3_str *rows = sqlite3_str_new(NULL);
        rc = index_read(source, t, name, sqlite3_column_int(indexes, IS_PARTIAL), rows);
        if (rc == 0 && !continues)
            t->has_lost_unique |= !target_has_index(m, t, sqlite3_str_value(rows));
        sqlite3_free(sqlite3_str_finish(rows));
    }
    return db_statement_finish(indexes, rc == 0);
}

int db_merge_unique_plan(struct db_merge *m, const struct db_schema *source, struct err_text *why)
{
    int rc = 0;

    for (struct db_merge_table *t = m->tables; rc == 0 && t < m->tables + m->table_count; t++)
        if (t->target)
            rc = table_plan(m, source, t);
    return db_merge_failed(rc, why);
}
