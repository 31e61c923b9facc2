/* db_dump_keys.c — postpones the foreign keys of the tables that a dump creates. Called by db_run.c. */
#include "db_dump_keys.h"

#include "db_steps.h"

/* Returns true for a statement that neither changes nor reads the rows of a user's table. */
static bool is_neutral(struct slice sql)
{
    struct sql_tokens t;
    struct sql_pragma pragma;

    if (sql_pragma_parse(sql, &pragma))
        return !slice_equal_str_nocase(pragma.name, "foreign_keys");
    sql_tokens_init(&t, sql);
    const struct sql_token first = sql_tokens_first(&t);
    if (sql_token_is(first, "CREATE"))
        return !sql_creates_temporary(sql);
    if (sql_token_is(first, "ANALYZE"))
        return true;
    return text_is_one_of(first.text, "INSERT DELETE") &&
           text_is_one_of(sql_tokens_next(&t).text, "INTO FROM") &&
           slice_begins_with(sql_token_unquoted(sql_tokens_next(&t)).text, "sqlite_");
}

/* Returns true for an INSERT whose own text cannot change or delete a row. */
static bool insert_parse(struct slice sql, struct sql_token *table)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    if (!sql_token_is(sql_tokens_first(&t), "INSERT") ||
        !(sql_tokens_take(&t, "INTO") || sql_tokens_take(&t, "OR IGNORE INTO")))
        return false;
    *table = db_main_name_take(&t);
    for (struct sql_token next = *table; next.kind != SQL_TOKEN_SEMICOLON;) {
        next = sql_tokens_next(&t);
        if (next.kind == SQL_TOKEN_END)
            break;
        if (sql_token_is(next, "UPDATE"))
            return false;
    }
    return table->kind == SQL_TOKEN_WORD || table->kind == SQL_TOKEN_QUOTED ||
           table->kind == SQL_TOKEN_STRING;
}

/* Returns true if the transaction has created the table, and an INSERT only adds rows to it. */
static bool table_is_new(struct db_dump_keys *k, struct db_steps *s, struct sql_token table)
{
    if (slice_equal_str(table.text, k->table))
        return true;
    s->table = db_name_of(table);
    const bool is_new =
        s->table &&
        db_steps_run(s,
                     "SELECT nullif(min(type <> 'trigger') AND"
                     "  max(type = 'table' AND sql NOT LIKE '%%conflict%%replace%%'), 0)"
                     " FROM main.sqlite_schema WHERE rowid > %d AND tbl_name = ?1 COLLATE NOCASE",
                     k->old_schema_rowid);
    if (!is_new || !text_copy(k->table, sizeof(k->table), table.text))
        k->table[0] = '\0';
    return is_new;
}

/* Checks the tables after that row of sqlite_schema. An empty table is left out, because the index
 * that its parent needs may not exist yet. */
static void rows_check(struct db_steps *s, int schema_rowid)
{
    static const char query[] =
        "SELECT format('FOREIGN KEY constraint failed: %%s of %%s has no parent in %%s',"
        " ifnull('the row with the rowid ' || c.rowid, 'a row'), c.\"table\", c.parent)"
        " FROM (SELECT 1 FROM main.\"%w\" LIMIT 1) CROSS JOIN pragma_foreign_key_check(%Q, 'main') "
        "c";
    char *queries = db_steps_text(s,
                                  "SELECT group_concat(format(%Q, name, name), ';')"
                                  " FROM main.sqlite_schema WHERE rowid > %d AND type = 'table'"
                                  " AND sql LIKE '%%references%%'",
                                  query, schema_rowid);

    if (queries)
        db_steps_check(s, "%s", queries);
    if (queries && s->rc == SQLITE_ERROR)
        s->rc = SQLITE_CONSTRAINT_FOREIGNKEY;
    sqlite3_free(queries);
}

/* Returns false only for a statement that is certain not to commit. */
static bool may_commit(const struct db_dump_keys *k, struct slice sql)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    const struct sql_token first = sql_tokens_first(&t);
    if (!sql_token_is(first, "RELEASE"))
        return text_is_one_of(first.text, "COMMIT END");
    const struct sql_control release = sql_control_parse(sql);
    if (k->opening.kind == SQL_CONTROL_SAVEPOINT && release.kind == SQL_CONTROL_RELEASE)
        return release.name == k->opening.name;
    return k->opening.kind != SQL_CONTROL_BEGIN;
}

/* SQLite only counts violations, and the parent of an uncounted row lowers that count too. So it can
 * miss an orphan in any table, or report one that does not exist. The PRAGMA resets the count. */
static void commit_check(struct db_steps *s)
{
    rows_check(s, 0);
    (void)db_steps_run(s, "PRAGMA defer_foreign_keys=OFF");
}

/* Returns true if the statement is to run without foreign keys. */
static bool adding_follow(struct db_dump_keys *k, struct db_steps *s, struct slice sql)
{
    struct sql_token table;

    if (is_neutral(sql)) {
        k->table[0] = '\0'; /* it may get a trigger */
        return false;
    }
    if (insert_parse(sql, &table) && table_is_new(k, s, table)) {
        k->has_unchecked_rows = true;
        return true;
    }
    if (k->has_unchecked_rows && sql_control_parse(sql).kind != SQL_CONTROL_ROLLBACK)
        rows_check(s, k->old_schema_rowid);
    k->phase = s->rc == SQLITE_OK ? DB_DUMP_KEYS_CHECKED : DB_DUMP_KEYS_AWAITING_PARENTS;
    if (s->rc == SQLITE_CONSTRAINT_FOREIGNKEY && !may_commit(k, sql))
        s->rc = SQLITE_OK;
    return false;
}

int db_dump_keys_follow(struct db_dump_keys *k, struct db_authorizer *g, struct slice sql,
                        bool *postpones, struct err_text *why)
{
    struct db_steps s = {.conn = g->conn, .why = why};
    const enum db_authorizer_mode mode = g->mode;

    *postpones = false;
    if (sqlite3_get_autocommit(g->conn)) {
        *k = (struct db_dump_keys){.opening = sql_control_parse(sql)};
        return SQLITE_OK;
    }
    if (k->phase == DB_DUMP_KEYS_OUTSIDE) {
        /* A temporary table of an earlier transaction could have the name of a new one. */
        const bool applies = db_foreign_keys_are_on(g->conn) && !g->temporary &&
                             db_query_integer(g, "SELECT max(rowid) FROM main.sqlite_schema",
                                              &k->old_schema_rowid) == 0;
        k->phase = applies ? DB_DUMP_KEYS_ADDING : DB_DUMP_KEYS_CHECKED;
    }
    if (k->phase == DB_DUMP_KEYS_CHECKED)
        return SQLITE_OK;
    ASSERT(k->phase != DB_DUMP_KEYS_ADDING || db_foreign_keys_are_on(g->conn));
    g->mode = DB_AUTHORIZER_OFF;
    if (k->phase == DB_DUMP_KEYS_ADDING)
        *postpones = adding_follow(k, &s, sql);
    else if (may_commit(k, sql))
        commit_check(&s);
    g->mode = mode;
    return db_steps_end(&s);
}
