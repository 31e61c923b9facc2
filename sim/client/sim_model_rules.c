/* sim_model_rules.c — follows the transaction of the model, to predict what the server refuses. */
#include "sim_model_rules.h"

#include <rq/util/assert.h>
#include <stdio.h>
#include <string.h>

enum { SAVEPOINTS_MAX = 256, NAME_BYTES = 64 };

struct transaction {
    sqlite3 *model;
    enum {
        USABLE,
        FAILED,  /* a statement may be half done */
        ABORTED, /* a stream has then tried to commit */
    } state;
    bool had_failed; /* before the current request */
    /* Only of a transaction that a SAVEPOINT has begun: the last character of each name. */
    char savepoints[SAVEPOINTS_MAX];
    bool was_open; /* before the current statement */
};

static int on_commit(void *ctx)
{
    const struct transaction *t = ctx;

    return t->state != USABLE;
}

static void on_rollback(void *ctx)
{
    struct transaction *t = ctx;

    t->state = USABLE;
}

/* sqlite3_close calls this before it rolls back. */
static void transaction_destroy(void *ctx)
{
    struct transaction *t = ctx;

    (void)sqlite3_rollback_hook(t->model, NULL, NULL);
    sqlite3_free(t);
}

static struct transaction *transaction_of(sqlite3 *model)
{
    struct transaction *t = sqlite3_get_clientdata(model, "transaction");

    if (!t) {
        t = sqlite3_malloc(sizeof(*t));
        ASSERT(t);
        *t = (struct transaction){.model = model};
        (void)sqlite3_set_clientdata(model, "transaction", t, transaction_destroy);
        (void)sqlite3_commit_hook(model, on_commit, t);
        (void)sqlite3_rollback_hook(model, on_rollback, t);
    }
    if (sqlite3_get_autocommit(model))
        *t = (struct transaction){.model = model, .was_open = t->was_open};
    return t;
}

static const char *start_of(const char *sql)
{
    return sql + strspn(sql, "; \n");
}

static bool begins_with(const char *sql, const char *words)
{
    return sqlite3_strnicmp(start_of(sql), words, (int)strlen(words)) == 0;
}

static void execute(sqlite3 *model, const char *sql)
{
    (void)sqlite3_exec(model, sql, NULL, NULL, NULL);
}

/* ---- savepoints ------------------------------------------------------------------------------ */

static char savepoint_of(const char *sql)
{
    sql = start_of(sql);
    return sql[strcspn(sql, ";") - 1];
}

static void savepoints_follow(struct transaction *t, const char *sql)
{
    const size_t count = strlen(t->savepoints);

    if (begins_with(sql, "SAVEPOINT") && (count > 0 || !t->was_open)) {
        ASSERT(count + 1 < SAVEPOINTS_MAX);
        t->savepoints[count] = savepoint_of(sql);
        t->savepoints[count + 1] = '\0';
    } else if (begins_with(sql, "RELEASE") || begins_with(sql, "ROLLBACK TO")) {
        char *newest = strrchr(t->savepoints, savepoint_of(sql));
        if (newest)
            newest[begins_with(sql, "ROLLBACK")] = '\0';
    }
}

/* ---- DROP TABLE ------------------------------------------------------------------------------ */

static bool has_row(sqlite3 *model, char *sql)
{
    sqlite3_stmt *s = NULL;

    (void)sqlite3_prepare_v2(model, sql, -1, &s, NULL);
    const bool found = s && sqlite3_step(s) == SQLITE_ROW;
    (void)sqlite3_finalize(s);
    sqlite3_free(sql);
    return found;
}

/* All foreign keys of the generated tables have one column. */
static bool drop_changes_children(sqlite3 *model, const char *sql)
{
    static const char children_sql[] =
        "SELECT t.name, k.[from] FROM sqlite_schema t, pragma_foreign_key_list(t.name) k,"
        " pragma_foreign_keys WHERE foreign_keys AND t.type = 'table' AND k.[table] = ?1"
        " AND t.name <> ?1 AND k.on_delete IN ('CASCADE', 'SET NULL')";
    char table[NAME_BYTES];
    sqlite3_stmt *children = NULL;
    bool changes = false;

    if (sscanf(start_of(sql), "DROP TABLE %63[a-z0-9_]", table) != 1 ||
        !has_row(model, sqlite3_mprintf("SELECT 1 FROM %s", table)))
        return false;
    (void)sqlite3_prepare_v2(model, children_sql, -1, &children, NULL);
    (void)sqlite3_bind_text(children, 1, table, -1, SQLITE_STATIC);
    while (!changes && sqlite3_step(children) == SQLITE_ROW)
        changes = has_row(model, sqlite3_mprintf("SELECT 1 FROM %s WHERE [%s] NOT NULL",
                                                 sqlite3_column_text(children, 0),
                                                 sqlite3_column_text(children, 1)));
    (void)sqlite3_finalize(children);
    return changes;
}

/* ---- statements ------------------------------------------------------------------------------ */

static bool is_blank(const char *sql)
{
    return *start_of(sql) == '\0' || begins_with(sql, "--") || begins_with(sql, "/* no statement");
}

/* A stream also commits with the RELEASE of the savepoint that has begun its transaction. */
static bool commits(const struct transaction *t, const char *sql, bool on_stream)
{
    if (on_stream && begins_with(sql, "RELEASE"))
        return strrchr(t->savepoints, savepoint_of(sql)) == t->savepoints;
    return begins_with(sql, "COMMIT") || begins_with(sql, "END");
}

bool sim_model_refuses(sqlite3 *model, const char *sql, bool on_stream)
{
    struct transaction *t = transaction_of(model);

    if (t->state == ABORTED && begins_with(sql, "BEGIN")) {
        execute(model, "ROLLBACK");
        t = transaction_of(model);
    }
    t->was_open = !sqlite3_get_autocommit(model);
    if (t->state == USABLE)
        return drop_changes_children(model, sql);
    if (commits(t, sql, on_stream)) {
        /* A stream stays in its transaction until the client ends it. */
        if (on_stream) {
            execute(model, "ROLLBACK;BEGIN");
            t->state = ABORTED;
        } else {
            execute(model, "COMMIT"); /* on_commit rolls back, unless a deferred key fails first */
        }
        return true;
    }
    if (begins_with(sql, "ROLLBACK TO"))
        return t->state == ABORTED;
    return !is_blank(sql) && !begins_with(sql, "ROLLBACK");
}

void sim_model_follow(sqlite3 *model, sqlite3_stmt *s, int rc)
{
    struct transaction *t = transaction_of(model);
    const char *sql = sqlite3_sql(s);
    const bool violates = rc == SQLITE_CONSTRAINT &&
                          sqlite3_extended_errcode(model) != SQLITE_CONSTRAINT_DATATYPE &&
                          strcmp(sqlite3_errmsg(model), "constraint failed") != 0;

    if (sqlite3_get_autocommit(model))
        return;
    if (rc == SQLITE_DONE)
        savepoints_follow(t, sql);
    if (rc == SQLITE_DONE && begins_with(sql, "ROLLBACK TO"))
        t->state = USABLE;
    if (rc != SQLITE_DONE && !violates && !sqlite3_stmt_readonly(s) && !begins_with(sql, "BEGIN"))
        t->state = FAILED;
}

void sim_model_request_begin(sqlite3 *model)
{
    struct transaction *t = transaction_of(model);

    t->had_failed = t->state != USABLE;
    execute(model, "SAVEPOINT request");
}

void sim_model_request_end(sqlite3 *model, bool ok)
{
    struct transaction *t = transaction_of(model);

    t->state = t->had_failed ? FAILED : USABLE;
    execute(model, ok ? "RELEASE request" : "ROLLBACK TO request;RELEASE request");
}
