/* db_rebuild.c — the DROP TABLE of a migration tool that cannot switch foreign keys off, with the
 * flag -fk-rebuild-prefix (docs/decisions/0034). */
#include "db_steps.h"

/* Returns NULL if the first statement is not a complete DROP TABLE. */
static char *table_of(struct slice sql)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    if (!sql_token_is(sql_tokens_first(&t), "DROP") || !sql_tokens_take(&t, "TABLE"))
        return NULL;
    (void)sql_tokens_take(&t, "IF EXISTS");
    const struct sql_token table = db_main_name_take(&t);
    const enum sql_token_kind next = sql_tokens_next(&t).kind;
    return next == SQL_TOKEN_END || next == SQL_TOKEN_SEMICOLON ? db_name_of(table) : NULL;
}

int db_rebuild_drop(sqlite3 *conn, const char *prefix, struct slice sql, struct err_text *why)
{
    struct db_steps s = {.conn = conn, .table = table_of(sql), .why = why};
    char *replacement = NULL;
    int enforced = 0;

    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_FKEY, -1, &enforced);
    if (s.table && enforced)
        replacement = db_steps_text(&s,
                                    "SELECT name FROM pragma_table_list(%Q || ?1) WHERE"
                                    " schema = 'main' AND type = 'table' AND " DB_STEPS_IS_ORDINARY,
                                    prefix);
    if (!replacement)
        return db_steps_end(&s);
    db_steps_foreign_keys_check(&s, replacement);
    sqlite3_free(replacement);
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_FKEY, 0, NULL);
    db_steps_run(&s, "DROP TABLE main.\"%w\"", s.table);
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_FKEY, 1, NULL);
    return db_steps_end(&s) ? s.rc : SQLITE_DONE;
}
