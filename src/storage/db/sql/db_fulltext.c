/* db_fulltext.c — refuses schemas in which full-text tables could depend on each other.
 *
 * A full-text table keeps the prepared statements that read its content, and a statement keeps each
 * virtual table that it reads. SQLite never frees a cycle of such references, and makes a new one
 * whenever it has read the schema again. Each table of a cycle has content that comes from a virtual
 * table. So the rule is: such a table is not itself read as content.
 *
 * SQLite resolves the names in a view late, so any new object can complete a cycle. The check
 * therefore follows each CREATE and ALTER, each load, and each change of the schema by librqlite.
 * Source: https://sqlite.org/fts5.html#external_content_tables, and §6.2.2 of fts3.html */
#include "db_int.h"

struct check {
    sqlite3 *conn;
    const char *schema;
    struct buf indirect; /* names with their NUL: the tables with content from a virtual table */
    bool reads;          /* the last prepared statement reads any table */
    bool reads_indirect; /* any of them reads one of `indirect` */
};

static bool is_indirect(const struct check *c, const char *table)
{
    const struct slice names = buf_slice(&c->indirect);

    for (size_t at = 0; at < names.len; at += strlen((const char *)names.data + at) + 1)
        if (sqlite3_stricmp((const char *)names.data + at, table) == 0)
            return true;
    return false;
}

static int on_access(void *ctx, int action, const char *table, const char *column,
                     const char *schema, const char *view)
{
    struct check *c = ctx;

    (void)column, (void)schema, (void)view;
    c->reads |= action == SQLITE_READ;
    c->reads_indirect |= action == SQLITE_READ && is_indirect(c, table);
    return SQLITE_OK;
}

static bool prepares(struct check *c, const char *content, unsigned flags)
{
    char *sql = sqlite3_mprintf("SELECT * FROM %s.\"%w\"", c->schema, content);
    sqlite3_stmt *s = NULL;

    c->reads = false;
    bool ok = sql && sqlite3_prepare_v3(c->conn, sql, -1, flags, &s, NULL) == SQLITE_OK;
    (void)sqlite3_finalize(s);
    sqlite3_free(sql);
    return ok;
}

/* content: transferred; may be NULL. It need not exist. */
static void content_check(struct check *c, const char *table, char *content)
{
    if (content && !prepares(c, content, SQLITE_PREPARE_NO_VTAB)) {
        (void)prepares(c, content, 0);
        if (c->reads && !is_indirect(c, table))
            (void)buf_append(&c->indirect, table, strlen(table) + 1);
    }
    sqlite3_free(content);
}

/* Returns the table that an argument of the module names as content, or NULL. FTS5 accepts any
 * prefix of the word "content" and spaces around "="; FTS4 takes the rest as it is. */
static char *content_of(struct slice argument, bool fts5)
{
    struct slice key = argument, value;
    const uint8_t *equals = argument.len ? memchr(argument.data, '=', argument.len) : NULL;
    struct sql_tokens t;

    if (!equals)
        return NULL;
    value = slice_of(equals + 1, argument.len - (size_t)(equals + 1 - argument.data));
    key.len -= value.len + 1;
    while (key.len > 0 && key.data[key.len - 1] <= ' ')
        key.len--;
    if (sqlite3_strnicmp((const char *)key.data, "content", (int)key.len) != 0)
        return NULL;
    while (fts5 && value.len > 0 && value.data[0] <= ' ')
        value = slice_of(value.data + 1, value.len - 1);
    sql_tokens_init(&t, value);
    return value.len > 0 && strchr("'\"`[", value.data[0])
               ? db_name_of(sql_tokens_next(&t))
               : sqlite3_mprintf("%.*s", (int)value.len, (const char *)value.data);
}

/* Unlike sql_tokens_until, it continues after a semicolon, which an argument may contain. */
static struct slice argument_take(struct sql_tokens *t)
{
    struct slice text = slice_of(t->input.data + t->at, 0);

    for (int depth = 0;;) {
        struct sql_tokens after = *t;
        const struct slice next = sql_tokens_next(&after).text;
        if (next.len == 0 || (depth == 0 && (next.data[0] == ',' || next.data[0] == ')')))
            return text;
        depth += (next.data[0] == '(') - (next.data[0] == ')');
        text.data = text.len > 0 ? text.data : next.data;
        text.len = (size_t)(next.data - text.data) + next.len;
        *t = after;
    }
}

static void table_check(struct check *c, const char *table, const char *create)
{
    struct sql_tokens t;
    const struct sql_token module = db_module_take(&t, create);
    const bool fts5 = sql_token_is(module, "fts5");

    if (!fts5 && !sql_token_is(module, "fts4") && !sql_token_is(module, "fts3"))
        return;
    (void)sqlite3_set_authorizer(c->conn, on_access, c);
    content_check(c, table, sqlite3_mprintf("%s_content", table)); /* a load can replace it */
    for (bool more = sql_tokens_take(&t, "("); more; more = sql_tokens_take(&t, ","))
        content_check(c, table, content_of(argument_take(&t), fts5));
}

/* Returns a SQLite code. The pattern skips ordinary tables, triggers and indexes. */
static int tables_check(struct check *c, struct db_authorizer *g)
{
    char sql[128];
    sqlite3_stmt *s = NULL;
    bool any = false;

    (void)snprintf(sql, sizeof(sql),
                   "SELECT name, sql FROM %s.sqlite_schema WHERE sql NOT GLOB 'CREATE [TIU]*'",
                   c->schema);
    int rc = sqlite3_prepare_v2(c->conn, sql, -1, &s, NULL);
    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW) {
        const char *table = (const char *)sqlite3_column_text(s, 0);
        if (table)
            table_check(c, table, (const char *)sqlite3_column_text(s, 1));
        any = true;
    }
    if (any)
        db_authorizer_install(c->conn, g);
    return rc == SQLITE_OK ? sqlite3_finalize(s) : rc;
}

static int schema_check(struct db_authorizer *g, const char *schema)
{
    struct check c = {.conn = g->conn, .schema = schema};

    buf_init(&c.indirect, LIMIT_ENTRY_BYTES);
    int sqlite_rc = tables_check(&c, g);
    if (sqlite_rc == SQLITE_OK && buf_len(&c.indirect) > 0)
        sqlite_rc = tables_check(&c, g); /* now with the whole list */
    int rc = sqlite_rc ? db_machine_code(sqlite_rc) : db_exec_context()->machine_rc;
    rc = rc ? rc : c.indirect.failed;
    buf_fini(&c.indirect);
    if (rc || !c.reads_indirect)
        return rc;
    db_exec_context()->sql_error =
        "not supported: the content of a full-text table comes from a full-text table whose own "
        "content comes from a virtual table; give both the same content";
    return ERR_SQL;
}

int db_fulltext_check(struct db_authorizer *g)
{
    const enum db_authorizer_mode mode = g->mode;

    g->mode = DB_AUTHORIZER_OFF;
    int rc = schema_check(g, "main");
    if (rc == 0 && g->temporary)
        rc = schema_check(g, "temp");
    g->mode = mode;
    return rc;
}
