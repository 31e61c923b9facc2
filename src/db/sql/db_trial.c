/* db_trial.c — executes an entry that runs in autocommit inside one transaction, so that all of it
 * can be rolled back. The purpose is to test if the entry ends within its limit (db_hold.c); its
 * results are not used.
 *
 *   in the entry                        in the trial
 *   BEGIN, SAVEPOINT, COMMIT, ROLLBACK  the same, on a savepoint that replaces the client's
 *                                       transaction
 *   PRAGMA of a setting                 takes effect; db_hold.c restores the old value
 *   VACUUM, ANALYZE, REINDEX, others    not executed: the size of the database limits their cost
 *
 * Where the trial differs from the real execution, it executes more statements, never fewer: an
 * incorrect BEGIN or COMMIT does not end a text here. A statement that ends the outer transaction
 * (OR ROLLBACK) has no effect when it runs alone: the trial is repeated without it. */
#include "db_int.h"

#define CLIENT_SAVEPOINT "rq_client"

/* ---- transactions of the client -------------------------------------------------------------- */

static void client_begin(struct db_trial *t, sqlite3 *conn)
{
    if (t->open)
        return;
    (void)sqlite3_exec(conn, "SAVEPOINT " CLIENT_SAVEPOINT, NULL, NULL, NULL);
    t->open = true;
    t->outer_count = 0;
}

static void client_end(struct db_trial *t, sqlite3 *conn, bool keep)
{
    if (!t->open)
        return;
    if (!keep)
        (void)sqlite3_exec(conn, "ROLLBACK TO " CLIENT_SAVEPOINT, NULL, NULL, NULL);
    (void)sqlite3_exec(conn, "RELEASE " CLIENT_SAVEPOINT, NULL, NULL, NULL);
    t->open = false;
}

static void savepoint_name(struct sql_tokens *tokens, struct db_trial_name *name)
{
    struct sql_token t = sql_tokens_next(tokens);

    if (sql_token_is(t, "SAVEPOINT"))
        t = sql_tokens_next(tokens);
    name->len = t.text.len < sizeof(name->text) ? t.text.len : sizeof(name->text);
    if (name->len)
        memcpy(name->text, t.text.data, name->len);
}

static bool is_outer(const struct db_trial *t, const struct db_trial_name *name)
{
    return t->outer_count > 0 && t->outer.len == name->len &&
           sqlite3_strnicmp((const char *)t->outer.text, (const char *)name->text,
                            (int)name->len) == 0;
}

static void saved(struct db_trial *t, sqlite3 *conn, const struct db_trial_name *name)
{
    if (!t->open) {
        client_begin(t, conn);
        t->outer = *name;
        t->outer_count = 1;
    } else if (is_outer(t, name)) {
        t->outer_count++;
    }
}

/* RELEASE of the outermost savepoint ends a transaction that was started by SAVEPOINT. */
static void released(struct db_trial *t, sqlite3 *conn, const struct db_trial_name *name)
{
    if (is_outer(t, name) && --t->outer_count == 0)
        client_end(t, conn, true);
}

/* Returns true if SQLite executes the statement itself. */
static bool control(struct db_trial *t, sqlite3 *conn, struct slice sql)
{
    struct sql_tokens tokens;
    struct db_trial_name name;

    sql_tokens_init(&tokens, sql);
    struct sql_token word = sql_tokens_first(&tokens);
    if (sql_token_is(word, "BEGIN")) {
        client_begin(t, conn);
    } else if (sql_token_is(word, "SAVEPOINT")) {
        savepoint_name(&tokens, &name);
        saved(t, conn, &name);
        return true;
    } else if (sql_token_is(word, "RELEASE")) {
        savepoint_name(&tokens, &name);
        released(t, conn, &name);
        return t->open;
    } else if (sql_token_is(word, "ROLLBACK")) {
        do {
            word = sql_tokens_next(&tokens);
        } while (sql_token_is(word, "TRANSACTION"));
        if (sql_token_is(word, "TO"))
            return true;
        client_end(t, conn, false);
    } else {
        client_end(t, conn, true);
    }
    return false;
}

/* ---- settings -------------------------------------------------------------------------------- */

/* As in SQLite, a value may be quoted, and an unknown word means off. */
static bool is_on(struct slice value)
{
    if (value.len >= 2 && strchr("'\"`[", value.data[0]))
        value = slice_of(value.data + 1, value.len - 2);
    const struct sql_token word = {SQL_TOKEN_WORD, value};
    size_t at = 0;

    while (at < value.len && (value.data[at] == '+' || value.data[at] == '0'))
        at++;
    return (at < value.len && value.data[at] >= '1' && value.data[at] <= '9') ||
           sql_token_is(word, "on") || sql_token_is(word, "yes") || sql_token_is(word, "true");
}

/* Handles a PRAGMA: SQLite ignores foreign_keys inside a transaction. Returns true if SQLite
 * executes the statement itself. */
static bool setting(const struct db_trial *t, sqlite3 *conn, struct slice sql)
{
    static const char *const native[] = {"recursive_triggers", "ignore_check_constraints",
                                         "legacy_alter_table", "defer_foreign_keys",
                                         "user_version",       "application_id"};
    struct sql_pragma p;

    if (!sql_pragma_parse(sql, &p) || !p.has_value)
        return false;
    if (p.name.len == strlen("foreign_keys") &&
        sqlite3_strnicmp((const char *)p.name.data, "foreign_keys", (int)p.name.len) == 0) {
        if (!t->open)
            (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_FKEY, is_on(p.value), NULL);
        return false;
    }
    for (size_t i = 0; i < sizeof(native) / sizeof(native[0]); i++)
        if (p.name.len == strlen(native[i]) &&
            sqlite3_strnicmp((const char *)p.name.data, native[i], (int)p.name.len) == 0)
            return true;
    return false;
}

/* ---- statements ------------------------------------------------------------------------------ */

enum db_trial_action db_trial_take(struct db_trial *t, sqlite3 *conn, struct slice *rest)
{
    struct slice after = *rest, sql;
    bool run = true;

    t->ordinal++;
    for (uint32_t i = 0; i < t->skipped_count; i++)
        if (t->skipped[i] == t->ordinal)
            return DB_TRIAL_FAIL;
    if (!sql_split_next(&after, &sql))
        return DB_TRIAL_RUN;
    switch (sql_classify(sql)) {
    case SQL_CLASS_EMPTY:
    case SQL_CLASS_ORDINARY:
        break;
    case SQL_CLASS_TRANSACTION:
        run = control(t, conn, sql);
        break;
    case SQL_CLASS_PRAGMA:
    case SQL_CLASS_EXPLAIN: /* EXPLAIN PRAGMA also changes a setting */
        run = setting(t, conn, sql);
        break;
    case SQL_CLASS_ALONE:
        run = false;
        break;
    }
    if (run)
        return DB_TRIAL_RUN;
    *rest = after;
    return DB_TRIAL_DONE;
}

bool db_trial_again(struct db_trial *t)
{
    uint32_t ordinal = t->ordinal;

    if (t->skipped_count == DB_TRIAL_SKIPPED_MAX)
        return false;
    t->skipped[t->skipped_count++] = ordinal;
    t->ordinal = 0;
    t->open = false;
    return true;
}
