/* db_drop.c — keeps DROP TABLE from changing the rows of other tables.
 *
 * While foreign keys are enforced, SQLite first deletes the rows of the table, which runs the ON DELETE
 * actions of its children. A tool that rebuilds a table never wants that. So such a DROP is refused, or
 * executed without foreign keys if the client or the operator has asked for that. */
#include "db_steps.h"

/* ---- what the statement would do ------------------------------------------------------------- */

/* SQLite names the table, and then the tables of each action that it compiles. */
void db_drop_note(struct db_drop *drop, int action, const char *table, const char *schema)
{
    if ((action == SQLITE_DROP_TABLE || action == SQLITE_DROP_TEMP_TABLE) && !drop->table) {
        drop->is_temporary = action == SQLITE_DROP_TEMP_TABLE;
        drop->table = sqlite3_mprintf("%s", table);
        if (!drop->table)
            (void)db_context_failed(ERR_NOMEM);
    } else if ((action == SQLITE_DELETE || action == SQLITE_UPDATE) && drop->table && schema &&
               sqlite3_stricmp(table, drop->table) != 0 &&
               sqlite3_strnicmp(table, "sqlite_", 7) != 0) {
        (void)buf_append(&drop->changed, table, strlen(table) + 1);
    }
}

static int drop_describe(struct db_authorizer *g, struct slice statement, struct db_drop *drop)
{
    sqlite3_stmt *stmt = NULL;

    g->drop = drop;
    const int rc =
        sqlite3_prepare_v2(g->conn, (const char *)statement.data, (int)statement.len, &stmt, NULL);
    g->drop = NULL;
    (void)sqlite3_finalize(stmt);
    if (drop->changed.failed)
        (void)db_context_failed(ERR_NOMEM);
    return db_exec_context()->machine_rc ? SQLITE_NOMEM : rc;
}

static const char *schema_of(const struct db_drop *drop)
{
    return drop->is_temporary ? "temp" : "main";
}

/* A row whose foreign key has no NULL counts as a child. Looking for its parent would only let a row
 * pass that already violates the key. */
static void children_check(struct db_steps *s, const char *schema, const char *child)
{
    static const char queries_sql[] =
        "SELECT group_concat(format('SELECT %%Q FROM %s.\"%%w\" WHERE %%s', refusal, %Q, filled), "
        "';')"
        " FROM (SELECT group_concat(format('\"%%w\" NOT NULL', \"from\"), ' AND ') filled,"
        "  format('DROP TABLE %%s would %%s rows of %%s (ON DELETE %%s). To keep them, send"
        " PRAGMA foreign_keys=OFF on the same connection first. To run that action, first send"
        " DELETE FROM %%s', ?1, iif(on_delete = 'CASCADE', 'delete', 'change'), %Q, on_delete, ?1) "
        "refusal"
        "  FROM pragma_foreign_key_list(%Q, %Q) WHERE \"table\" = ?1 COLLATE NOCASE"
        "   AND on_delete NOT IN ('NO ACTION', 'RESTRICT') GROUP BY id)";
    char *queries = db_steps_text(s, queries_sql, schema, child, child, child, schema);

    if (queries)
        db_steps_check(s, "%s", queries);
    sqlite3_free(queries);
}

static void actions_check(struct db_steps *s, const struct db_drop *drop)
{
    struct slice rest = buf_slice(&drop->changed);

    if (rest.len == 0 || !db_steps_run(s, "SELECT 1 FROM %s.\"%w\"", schema_of(drop), s->table))
        return;
    while (rest.len > 0)
        children_check(s, schema_of(drop), (const char *)text_cut(&rest, '\0').data);
}

/* ---- a DROP without foreign keys ------------------------------------------------------------- */

/* -fk-rebuild-prefix (internals/tools.md, "Streams of libSQL"): returns true if there is a table that
 * will replace this one.
 * The step fails unless it has the parents of all child rows. */
static bool replacement_check(struct db_steps *s, const char *prefix)
{
    char *replacement =
        db_steps_text(s,
                      "SELECT name FROM pragma_table_list(%Q || ?1) WHERE"
                      " schema = 'main' AND type = 'table' AND " DB_STEPS_IS_ORDINARY,
                      prefix);

    if (!replacement)
        return false;
    db_steps_foreign_keys_check(s, replacement);
    sqlite3_free(replacement);
    return true;
}

static void drop_without_actions(struct db_steps *s, const struct db_drop *drop)
{
    db_foreign_keys_set(s->conn, false);
    db_steps_run(s, "DROP TABLE %s.\"%w\"", schema_of(drop), s->table);
    db_foreign_keys_set(s->conn, true);
}

int db_drop_guard(struct db_authorizer *g, const char *prefix, struct slice statement,
                  struct err_text *why)
{
    struct db_drop drop = {.table = NULL};
    bool keeps_children = false;

    if (!db_foreign_keys_are_on(g->conn))
        return SQLITE_OK;
    buf_init(&drop.changed, LIMIT_ENTRY_BYTES);
    struct db_steps s = {.conn = g->conn, .why = why, .rc = drop_describe(g, statement, &drop)};
    s.table = drop.table;
    if (s.rc == SQLITE_OK && s.table) {
        keeps_children = g->open.began_without_foreign_keys ||
                         (prefix && !drop.is_temporary && replacement_check(&s, prefix));
        if (keeps_children)
            drop_without_actions(&s, &drop);
        else
            actions_check(&s, &drop);
    }
    buf_fini(&drop.changed);
    return db_steps_end(&s) == SQLITE_OK && keeps_children ? SQLITE_DONE : s.rc;
}
