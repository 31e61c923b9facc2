/* db_dump_statement.c — handles the statements that dumps contain and that other SQL may not use.
 * Called by db_run.c for the SQL text of a load.
 *
 *   PRAGMA writable_schema=…            no effect: each of the next two forms is checked instead
 *   INSERT INTO sqlite_schema …         only the row of a virtual table; the dump itself creates
 *                                       and fills the shadow tables
 *   CREATE TABLE sqlite_sequence …      creates that table if it is missing; also sqlite_stat1
 *   DELETE FROM sqlite_sequence         first creates that table too, because a dump has this
 *                                       statement even if no table uses AUTOINCREMENT
 *   CREATE or INSERT of sqlite_stat4    no effect: this build of SQLite does not read such samples
 *   Inf as a value                      9e999 (tests/upstream/sqlite_dump_infinity.sh)
 *
 * Source: https://sqlite.org/cli.html#converting_an_entire_database_to_a_text_file */
#include "db_int.h"
#include <rq/sql/message.h>

/* Returns true if the token is this name, with or without quotes. */
static bool is_name(struct sql_token t, const char *name)
{
    return sql_token_is(sql_token_unquoted(t), name);
}

/* sql: transferred; NULL: out of memory. Returns false after an error. */
static bool run(struct db_authorizer *g, char *sql, struct err_text *why)
{
    int rc = sql ? db_exec_internal(g, sql, NULL) : ERR_NOMEM;

    if (rc)
        (void)err_set(why, rc, "%s", sqlite3_errmsg(g->conn));
    sqlite3_free(sql);
    return rc == 0;
}

/* Returns true if the schema has an object of this name, which is an SQL string with its quotes. */
static bool exists(struct db_authorizer *g, struct slice name)
{
    char *sql = sqlite3_mprintf("SELECT count(*) FROM sqlite_schema WHERE type<>'trigger' AND "
                                "name=%.*s COLLATE NOCASE",
                                (int)name.len, name.data);
    int count = 0;

    if (sql)
        (void)db_query_integer(g, sql, &count);
    sqlite3_free(sql);
    return count > 0;
}

/* ---- virtual tables -------------------------------------------------------------------------- */

/* Reads the rest of INSERT INTO sqlite_schema. name and sql: SQL strings with their quotes. */
static bool virtual_table_parse(struct sql_tokens *t, struct slice *name, struct slice *sql)
{
    static const char create[] = "'CREATE VIRTUAL TABLE ";

    (void)sql_tokens_take(t, "(type, name, tbl_name, rootpage, sql)");
    if (!sql_tokens_take(t, "VALUES('table',"))
        return false;
    *name = sql_tokens_next(t).text;
    if (!sql_tokens_take(t, ",") || !slice_equal(sql_tokens_next(t).text, *name) ||
        !sql_tokens_take(t, ", 0,"))
        return false;
    *sql = sql_tokens_next(t).text;
    return sql_tokens_take(t, ")") && sql_tokens_first(t).kind == SQL_TOKEN_END &&
           name->data[0] == '\'' && sql->len > strlen(create) &&
           memcmp(sql->data, create, strlen(create)) == 0;
}

/* Executes the INSERT INTO sqlite_schema whose rest is in t. Returns 0, or ERR_SQL with the
 * text. */
static int virtual_table_add(struct db_authorizer *g, struct sql_tokens *t, struct err_text *why)
{
    struct slice name, sql;

    if (!virtual_table_parse(t, &name, &sql))
        return err_set(why, ERR_SQL, "a dump may insert only virtual tables into sqlite_schema");
    if (exists(g, name))
        return err_set(why, ERR_SQL, "table %.*s already exists", (int)name.len,
                       (const char *)name.data);

    /* Other connections read the schema again because its version changes. This connection reads it
     * at once, so that a row that SQLite cannot parse is never committed. */
    int version = 0;
    if (db_query_integer(g, "PRAGMA schema_version", &version))
        return err_set(why, ERR_SQL, "%s", sqlite3_errmsg(g->conn));
    bool ok = run(g,
                  sqlite3_mprintf("SAVEPOINT rq_entry_schema; PRAGMA writable_schema=ON;"
                                  "INSERT INTO sqlite_schema VALUES('table',%.*s,%.*s,0,%.*s);"
                                  "PRAGMA schema_version=%d; PRAGMA writable_schema=RESET;"
                                  "SELECT 1 FROM sqlite_schema LIMIT 1; RELEASE rq_entry_schema",
                                  (int)name.len, name.data, (int)name.len, name.data, (int)sql.len,
                                  sql.data, (int)((unsigned)version + 1)),
                  why);
    if (!ok) {
        (void)db_exec_internal(g, "ROLLBACK TO rq_entry_schema; RELEASE rq_entry_schema", NULL);
        (void)db_exec_internal(g, "PRAGMA writable_schema=RESET", NULL);
    }
    return ok ? 0 : ERR_SQL;
}

/* ---- statements ------------------------------------------------------------------------------ */

static bool sequence_create(struct db_authorizer *g, struct err_text *why)
{
    return exists(g, slice_str("'sqlite_sequence'")) ||
           run(g, sqlite3_mprintf("%s", DB_SEQUENCE_CREATE_SQL), why);
}

static bool is_samples_table(struct sql_token table)
{
    return is_name(table, "sqlite_stat4") || is_name(table, "sqlite_stat3");
}

static enum db_dump_action create_handle(struct db_authorizer *g, struct sql_token table,
                                         struct err_text *why)
{
    bool ok = true;

    if (is_name(table, "sqlite_sequence"))
        ok = sequence_create(g, why);
    else if (is_name(table, "sqlite_stat1"))
        ok = run(g, sqlite3_mprintf("ANALYZE sqlite_schema"), why);
    else if (!is_samples_table(table))
        return DB_DUMP_RUN;
    return ok ? DB_DUMP_DONE : DB_DUMP_FAIL;
}

static enum db_dump_action insert_handle(struct db_authorizer *g, struct slice sql,
                                         struct sql_tokens *t, struct err_text *why)
{
    struct sql_token table = sql_tokens_next(t);
    struct slice rest = sql, statement;

    if (is_samples_table(table))
        return DB_DUMP_DONE;
    if (!is_name(table, "sqlite_schema") && !is_name(table, "sqlite_master"))
        return DB_DUMP_RUN;
    (void)sql_split_next(&rest, &statement);
    t->input.len = sql.len - rest.len; /* the tokens end with this statement */
    return virtual_table_add(g, t, why) == 0 ? DB_DUMP_DONE : DB_DUMP_FAIL;
}

enum db_dump_action db_dump_statement(struct db_authorizer *g, struct slice sql,
                                      struct err_text *why)
{
    struct sql_tokens t;
    struct sql_pragma p;

    sql_tokens_init(&t, sql);
    struct sql_token first = sql_tokens_first(&t);
    if (sql_token_is(first, "INSERT") &&
        (sql_tokens_take(&t, "INTO") || sql_tokens_take(&t, "OR IGNORE INTO")))
        return insert_handle(g, sql, &t, why);
    if (sql_token_is(first, "CREATE") &&
        (sql_tokens_take(&t, "TABLE IF NOT EXISTS") || sql_tokens_take(&t, "TABLE")))
        return create_handle(g, sql_tokens_next(&t), why);
    if (sql_token_is(first, "DELETE") && sql_tokens_take(&t, "FROM") &&
        is_name(sql_tokens_next(&t), "sqlite_sequence"))
        return sequence_create(g, why) ? DB_DUMP_RUN : DB_DUMP_FAIL;
    if (sql_pragma_parse(sql, &p) && slice_equal_str_nocase(p.name, "writable_schema"))
        return DB_DUMP_DONE;
    return DB_DUMP_RUN;
}

char *db_dump_statement_with_infinity(sqlite3 *conn, struct slice statement)
{
    const uint8_t *from = statement.data; /* the first byte that is not copied yet */
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, statement);
    if (sql_message_of(slice_str(sqlite3_errmsg(conn))) != SQL_MESSAGE_NO_COLUMN_INF ||
        !sql_tokens_take(&tokens, "INSERT INTO"))
        return NULL;
    sqlite3_str *s = sqlite3_str_new(NULL);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        const bool precedes_values = from == statement.data && !sql_token_is(t, "VALUES");
        if (precedes_values)
            continue; /* a table or a column may be named Inf */
        sqlite3_str_append(s, (const char *)from, (int)(t.text.data - from));
        from = t.text.data;
        if (!slice_equal_str(t.text, "Inf"))
            continue;
        sqlite3_str_appendall(s, "9e999");
        from += t.text.len;
    }
    sqlite3_str_append(s, (const char *)from, (int)(statement.data + statement.len - from));
    return sqlite3_str_finish(s);
}
