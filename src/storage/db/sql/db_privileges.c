/* db_privileges.c — enforces the privileges of a client that is limited to some tables
 * (internals/sql.md, "Permissions for tables"). The authorizers call it.
 *
 * The client needs a privilege for each table that its own text names. What the views, triggers, foreign keys
 * and virtual tables of the schema do in turn is allowed, because only a client without limits can define
 * them. */
#include "db_int.h"

#include <rq/wire/privileges.h>

struct db_privileges db_privileges_of(struct env *e, struct slice list, bool has_session)
{
    if (list.len == 0)
        return (struct db_privileges){};
    return (struct db_privileges){.list = list,
                                  .id = prng_hash(0, list.data, list.len) | 1,
                                  .env = e,
                                  .has_session = has_session};
}

/* ---- the text of a statement ----------------------------------------------------------------- */

static bool has_words(struct slice statement, const char *words)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, statement);
    while (!sql_tokens_take(&tokens, words))
        if (sql_tokens_next(&tokens).kind == SQL_TOKEN_END)
            return false;
    return true;
}

const char *db_privileges_statement_begin(struct db_privileges *g, struct slice sql)
{
    struct slice statement;

    ASSERT(g->id != 0);
    if (!RQ_SQLITE_HAS_HOOKS)
        return "permissions for tables need a node that was built with -DRQ_SQLITE=pinned";
    if (!sql_split_next(&sql, &statement))
        return NULL;
    /* db_run.c executes some of the other statements itself, without the authorizer. */
    if (!sql_begins_with(statement,
                         "SELECT VALUES WITH INSERT REPLACE UPDATE DELETE EXPLAIN PRAGMA "
                         "BEGIN COMMIT END ROLLBACK SAVEPOINT RELEASE"))
        return "not authorized: a client with permissions for tables may only read and change rows";
    g->replaces = has_words(statement, "REPLACE INTO") || has_words(statement, "UPDATE OR REPLACE");
    g->skips_violations =
        has_words(statement, "INSERT OR IGNORE") || has_words(statement, "UPDATE OR IGNORE") ||
        has_words(statement, "INSERT OR FAIL") || has_words(statement, "UPDATE OR FAIL");
    g->returns_rows = sql_has_word(statement, "RETURNING");
    return NULL;
}

/* ---- the authorizer -------------------------------------------------------------------------- */

/* The functions of PRAGMAs pass the authorizer again when they are executed, and so does the table of
 * vector_top_k. Others, such as dbstat, show what is in tables. */
static bool is_readable_by_all(const char *table, const char *kind)
{
    const struct slice name = slice_str(table);

    if (strcmp(kind, DB_KIND_FUNCTION) != 0)
        return text_is_one_of(name, "sqlite_master sqlite_temp_master");
    return sqlite3_strnicmp(table, "pragma_", (int)strlen("pragma_")) == 0 ||
           text_is_one_of(name, "json_each json_tree jsonb_each jsonb_tree vector_top_k");
}

/* The WHERE clause and the count of changed rows show what a table contains, so UPDATE and DELETE also
 * need `select`. An INSERT into a full-text table can be a command such as 'delete-all'. */
static bool change_is_allowed(const struct db_privileges *g, enum wire_action action,
                              const char *table, const char *kind)
{
    unsigned needed = action;

    if (sqlite3_strnicmp(table, "sqlite_", (int)strlen("sqlite_")) == 0)
        return db_denial_set(
            "not authorized: a client with permissions for tables may not change %.200s", table);
    if (action != WIRE_ACTION_INSERT || g->returns_rows)
        needed |= WIRE_ACTION_SELECT;
    if (g->replaces)
        needed |= WIRE_ACTION_DELETE;
    if (strcmp(kind, DB_KIND_STORED) != 0)
        needed |= WIRE_ACTIONS_WRITE;
    return db_denial_unless_granted(g, table, needed);
}

/* The client's rule for conflicts also overrides those in the statements of triggers. With it, a client could
 * delete rows of their tables, or keep its own change without that of the trigger. */
static bool rule_is_allowed(const struct db_privileges *g, const char *table)
{
    if (g->skips_violations)
        return db_denial_unless_granted(g, table, WIRE_ACTIONS_WRITE);
    return !g->replaces || db_denial_unless_granted(g, table, WIRE_ACTION_DELETE);
}

/* The SQL that a function executes would count as that of the schema. */
static bool function_is_allowed(const struct db_privileges *g, const char *name)
{
    if (sqlite3_stricmp(name, "rtreecheck") != 0 && !db_extensions_is_volatile(g->env, name))
        return true;
    return db_denial_set("not authorized: a client with permissions for tables may not call %.200s",
                         name);
}

bool db_privileges_allow(int action, const char *a, const char *b, const char *trigger)
{
    const struct db_privileges *g = db_exec_context()->privileges;

    switch (action) {
    case DB_AUTHORIZE_OWN + SQLITE_READ:
        return is_readable_by_all(a, b) || db_denial_unless_granted(g, a, WIRE_ACTION_SELECT);
    case DB_AUTHORIZE_OWN + SQLITE_INSERT:
        return change_is_allowed(g, WIRE_ACTION_INSERT, a, b);
    case DB_AUTHORIZE_OWN + SQLITE_UPDATE:
        return change_is_allowed(g, WIRE_ACTION_UPDATE, a, b);
    case DB_AUTHORIZE_OWN + SQLITE_DELETE:
        return change_is_allowed(g, WIRE_ACTION_DELETE, a, b);
    case SQLITE_INSERT:
    case SQLITE_UPDATE:
        return !trigger || rule_is_allowed(g, a);
    case SQLITE_FUNCTION:
        return function_is_allowed(g, b);
    case SQLITE_DELETE:
    case SQLITE_READ:
    case SQLITE_SELECT:
    case SQLITE_RECURSIVE:
    case SQLITE_TRANSACTION:
    case SQLITE_SAVEPOINT:
    case SQLITE_PRAGMA: /* db_pragma.c decides */
        return true;
    default:
        return db_denial_set(
            "not authorized: a client with permissions for tables may not change the schema");
    }
}

/* ---- explanations ---------------------------------------------------------------------------- */

void db_privileges_explain(const struct db_privileges *g, struct db_authorizer *authorizer)
{
    struct db_exec_context *now = db_exec_context();
    const size_t len = strlen(now->denial.text);
    struct slice rest = g->list;
    int exists = 1;

    for (struct wire_privilege privilege; exists && wire_privileges_next(&rest, &privilege);) {
        char *sql = sqlite3_mprintf("SELECT count(*) FROM pragma_table_list(%Q)", privilege.table);
        if (sql && privilege.table[0] != '\0' && db_query_integer(authorizer, sql, &exists) == 0 &&
            !exists)
            (void)snprintf(now->denial.text + len, sizeof(now->denial.text) - len,
                           "; this client has a permission for %.200s, which the database does not "
                           "have: check its spelling",
                           privilege.table);
        sqlite3_free(sql);
    }
}
