/* db_merge_defaults.c — reads the defaults of a table's columns. A new column with its default has no
 * backfill, and a changed default can make an inserted value ambiguous (db_merge_conflicts.c). */
#include "db_migration_int.h"

enum { NAME = 1, DEFAULT = 4, HIDDEN = 6 }; /* of PRAGMA table_xinfo */

/* Returns the default of the column at which the PRAGMA is, as an expression; NULL without memory. SQLite takes
 * a single name for a text. */
static const char *default_keep(struct db_schema *keeper, sqlite3_stmt *column)
{
    const char *text = db_column_text(column, DEFAULT);
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(text));
    const struct sql_token first = sql_tokens_next(&t);
    const bool is_name = (first.kind == SQL_TOKEN_WORD || first.kind == SQL_TOKEN_QUOTED) &&
                         sql_tokens_next(&t).kind == SQL_TOKEN_END &&
                         !sql_begins_with(first.text, "NULL TRUE FALSE CURRENT_DATE CURRENT_TIME "
                                                      "CURRENT_TIMESTAMP");
    if (!is_name)
        return db_schema_printf(keeper, "(%s\n)", first.kind == SQL_TOKEN_END ? "NULL" : text);
    char *name = db_name_of(first);
    const char *kept = name ? db_schema_printf(keeper, "%Q", name) : NULL;
    sqlite3_free(name);
    return kept;
}

/* Returns true if SQLite accepts the expression for a generated column. */
static bool is_constant(sqlite3 *conn, const char *expression)
{
    char *sql = sqlite3_mprintf("CREATE TEMP TABLE \"rqlited default\"(a, b AS (%s) STORED);"
                                "INSERT INTO temp.\"rqlited default\" DEFAULT VALUES",
                                expression);
    const bool is_accepted = sql && sqlite3_exec(conn, sql, NULL, NULL, NULL) == SQLITE_OK;

    sqlite3_free(sql);
    (void)sqlite3_exec(conn, "DROP TABLE IF EXISTS temp.\"rqlited default\"", NULL, NULL, NULL);
    return is_accepted;
}

/* The affinity of the column may have converted the default. */
static const char *equality_keep(struct db_schema *keeper, const char *a, const char *b)
{
    return db_schema_printf(keeper,
                            "(%s IS %s OR CAST(%s AS TEXT) = CAST(%s AS TEXT) OR"
                            " (typeof(%s) IN ('integer', 'real') AND CAST(%s AS NUMERIC) = %s))",
                            a, b, a, b, a, a, b);
}

/* Returns 0 or ERR_NOMEM. */
static int change_plan(struct db_merge *m, struct db_merge_column *c, const char *old,
                       const char *now)
{
    if (db_merge_sql_continues(m->names, old, now))
        return 0;
    if (!is_constant(m->target.conn, old)) {
        c->is_former_default = "?1 IS ?1";
        return 0;
    }
    const char *is_same = equality_keep(&m->target, old, now);
    sqlite3_stmt *query =
        is_same ? db_schema_prepare(&m->target, "SELECT 1 WHERE %s", is_same) : NULL;
    const bool is_changed = !query || sqlite3_step(query) != SQLITE_ROW;
    (void)sqlite3_finalize(query);
    if (is_changed)
        c->is_former_default = equality_keep(&m->target, "?1", old);
    return is_changed && !c->is_former_default ? ERR_NOMEM : 0;
}

/* Sets t->new_columns. defaults: receives those of the target, for each column of the source. */
static int target_read(struct db_merge *m, struct db_merge_table *t, const char **defaults)
{
    struct db_schema *s = &m->target;
    sqlite3_stmt *column = db_schema_prepare(s, "PRAGMA main.table_xinfo(%Q)", t->target_name);
    bool has_memory = true;

    while (has_memory && column && sqlite3_step(column) == SQLITE_ROW) {
        const char *name = db_column_text(column, NAME), *sql = default_keep(s, column);
        const struct db_merge_column *old = db_merge_column_of(t, name);
        has_memory = sql != NULL;
        if (old) {
            defaults[old - t->columns] = sql;
        } else if (sqlite3_column_int(column, HIDDEN) == 0) {
            struct db_merge_new_column *c = &t->new_columns[t->new_column_count++];
            *c = (struct db_merge_new_column){db_schema_printf(s, "%s", name), sql};
            has_memory &= c->name != NULL;
        }
    }
    return db_statement_finish(column, has_memory);
}

static int source_read(struct db_merge *m, struct db_schema *source, struct db_merge_table *t,
                       const char *const *defaults)
{
    sqlite3_stmt *column = db_schema_prepare(source, "PRAGMA main.table_xinfo(%Q)", t->source_name);
    int rc = 0;

    while (rc == 0 && column && sqlite3_step(column) == SQLITE_ROW) {
        for (uint32_t i = 0; rc == 0 && i < t->column_count; i++) {
            struct db_merge_column *c = &t->columns[i];
            if (!defaults[i] || c->is_generated ||
                strcmp(c->name, db_column_text(column, NAME)) != 0)
                continue;
            const char *old = default_keep(&m->target, column);
            rc = old ? change_plan(m, c, old, defaults[i]) : ERR_NOMEM;
        }
    }
    return db_statement_finish(column, rc == 0);
}

int db_merge_defaults_plan(struct db_merge *m, struct db_schema *source, struct db_merge_table *t)
{
    const char **defaults = mem_zalloc(mem_array_bytes(t->column_count + 1, sizeof(*defaults)));

    t->new_columns =
        arena_alloc(&m->target.arena, (t->target->column_count + 1) * sizeof(*t->new_columns));
    int rc = defaults && t->new_columns ? target_read(m, t, defaults) : ERR_NOMEM;
    rc = rc ? rc : source_read(m, source, t, defaults);
    mem_free(defaults);
    return rc;
}
