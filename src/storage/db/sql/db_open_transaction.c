/* db_open_transaction.c — the two rules in which a client's transaction is stricter than SQLite's.
 *
 * SQLite keeps what a statement has changed before an error that it did not expect
 * (tests/upstream/sqlite_half_statement.sh). Such a transaction executes no further statement and cannot
 * commit, unless it is rolled back to a savepoint.
 *
 * SQLite ignores PRAGMA foreign_keys in a transaction. Here ON takes effect and lasts. OFF takes effect
 * until the transaction ends, because a client that relies on SQLite never switches it on again.
 *
 * The state is not stored: the replay of a suspended transaction restores it. */
#include "db_int.h"

void db_open_transaction_update(struct db_authorizer *g)
{
    if (!sqlite3_get_autocommit(g->conn))
        return;
    if (g->open.suspends_foreign_keys)
        db_foreign_keys_set(g->conn, true);
    g->open = (struct db_open_transaction){};
}

/* ---- a half-done statement ------------------------------------------------------------------- */

/* SQLite turns the COMMIT into a ROLLBACK if this returns true. */
static int on_commit(void *ctx)
{
    const struct db_authorizer *g = ctx;

    return g->open.has_half_statement;
}

void db_open_transaction_install(struct db_authorizer *g)
{
    (void)sqlite3_commit_hook(g->conn, on_commit, g);
}

const char *db_open_transaction_refusal(const struct db_authorizer *g, struct slice sql)
{
    if (!g->open.has_half_statement || sql_classify(sql) == SQL_CLASS_EMPTY)
        return NULL;
    switch (sql_control_parse(sql).kind) {
    case SQL_CONTROL_COMMIT:
    case SQL_CONTROL_ROLLBACK:
    case SQL_CONTROL_ROLLBACK_TO:
        return NULL;
    case SQL_CONTROL_NONE:
    case SQL_CONTROL_BEGIN:
    case SQL_CONTROL_SAVEPOINT:
    case SQL_CONTROL_RELEASE:
        break;
    }
    return "the transaction has failed, because an earlier statement may be half done: send "
           "ROLLBACK";
}

/* ---- foreign keys ---------------------------------------------------------------------------- */

void db_open_transaction_foreign_keys_set(struct db_authorizer *g, bool on)
{
    ASSERT(!sqlite3_get_autocommit(g->conn));
    if (on == db_foreign_keys_are_on(g->conn))
        return;
    if (on && !g->open.suspends_foreign_keys) {
        g->open.began_without_foreign_keys = true;
        g->settings = true;
    }
    g->open.suspends_foreign_keys = !on;
    db_foreign_keys_set(g->conn, on);
}
