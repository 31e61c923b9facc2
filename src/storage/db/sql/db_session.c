/* db_session.c — gives a connection the state that SQLite would keep for one client: some PRAGMAs,
 * last_insert_rowid(), changes() and total_changes(). All clients use the same few connections, so
 * this state travels with their requests (struct wire_session).
 *
 * The settings are bits, one for each name below. SQLite has no function that sets the two counts
 * of changes, and its own functions cannot fail for an unknown value, so all three are replaced. */
#include "db_int.h"

#include <rq/wire/session.h>

static const char *const pragmas[] = {"foreign_keys", "recursive_triggers",
                                      "ignore_check_constraints", "legacy_alter_table",
                                      "reverse_unordered_selects"};
enum { PRAGMA_COUNT = sizeof(pragmas) / sizeof(pragmas[0]) };

static void sql_last_insert_rowid(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    const int64_t rowid = sqlite3_last_insert_rowid(sqlite3_context_db_handle(c));

    (void)argc;
    (void)argv;
    if (rowid != WIRE_NO_ROWID)
        sqlite3_result_int64(c, rowid);
    else
        sqlite3_result_error(c,
                             "last_insert_rowid() has no value, because this request has inserted "
                             "no row: send both statements in one request or transaction, or use "
                             "RETURNING",
                             -1);
}

static void count_refuse(sqlite3_context *c)
{
    sqlite3_result_error(c,
                         "changes() and total_changes() have no value before the first INSERT, "
                         "UPDATE or DELETE of a request: use the rows_affected of the earlier one",
                         -1);
}

/* Within a trigger, the function counts the statements of the trigger. */
static void sql_changes(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    const struct db_session *s = sqlite3_user_data(c);

    (void)argc;
    (void)argv;
    if (s->changes < 0 && !s->only_triggers_count)
        count_refuse(c);
    else
        sqlite3_result_int64(c, s->triggers ? sqlite3_changes64(s->authorizer->conn) : s->changes);
}

static int64_t total_of(const struct db_session *s)
{
    return (int64_t)((uint64_t)sqlite3_total_changes64(s->authorizer->conn) + s->total_shift);
}

static void sql_total_changes(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    const struct db_session *s = sqlite3_user_data(c);

    (void)argc;
    (void)argv;
    if (s->total == DB_TOTAL_KNOWN || s->only_triggers_count)
        sqlite3_result_int64(c, total_of(s));
    else if (s->total == DB_TOTAL_LOST)
        sqlite3_result_error(c,
                             "total_changes() has no value, because earlier writes of this client "
                             "were other requests: use changes()",
                             -1);
    else
        count_refuse(c);
}

int64_t db_session_rowid(sqlite3 *conn)
{
    const int64_t rowid = sqlite3_last_insert_rowid(conn);

    return rowid == WIRE_NO_ROWID ? 0 : rowid;
}

int db_session_open(struct db_session *s, struct db_authorizer *g)
{
    const int flags = SQLITE_UTF8 | SQLITE_INNOCUOUS;

    *s = (struct db_session){.authorizer = g};
    int rc = sqlite3_create_function(g->conn, "changes", 0, flags, s, sql_changes, NULL, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_create_function(g->conn, "total_changes", 0, flags, s, sql_total_changes, NULL,
                                     NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_create_function(g->conn, "last_insert_rowid", 0, flags, NULL,
                                     sql_last_insert_rowid, NULL, NULL);
    return rc == SQLITE_OK ? 0 : ERR_NOMEM;
}

int db_settings_apply(sqlite3 *conn, uint32_t from, uint32_t to)
{
    int rc = 0;

    db_foreign_keys_set(conn, to & DB_SETTING_FOREIGN_KEYS);
    for (unsigned i = 1; rc == 0 && i < PRAGMA_COUNT; i++) {
        char sql[64];
        if (((from ^ to) >> i & 1U) == 0)
            continue;
        (void)snprintf(sql, sizeof(sql), "PRAGMA %s=%u", pragmas[i], to >> i & 1U);
        rc = db_exec(conn, sql, NULL);
    }
    return rc;
}

int db_session_enter(struct db_session *s, const struct wire_session *client)
{
    struct db_authorizer *g = s->authorizer;
    enum db_authorizer_mode mode = g->mode;

    db_open_transaction_update(g);
    sqlite3_set_last_insert_rowid(g->conn, client->last_insert_rowid);
    g->transaction = client->transaction;
    s->changes = client->changes;
    s->total = client->own ? DB_TOTAL_LOST : DB_TOTAL_UNSET;
    if (client->total_changes >= 0)
        s->total = DB_TOTAL_KNOWN;
    s->total_shift = (s->total == DB_TOTAL_KNOWN ? (uint64_t)client->total_changes : 0) -
                     (uint64_t)sqlite3_total_changes64(g->conn);
    if (!g->settings && s->settings == client->settings)
        return 0;
    g->mode = DB_AUTHORIZER_OFF;
    int rc =
        db_settings_apply(g->conn, g->settings ? ~client->settings : s->settings, client->settings);
    if (rc == 0 && g->settings) /* the last request has set a PRAGMA, and did not reach its end */
        rc = db_exec(g->conn, "PRAGMA defer_foreign_keys=OFF", NULL);
    g->mode = mode;
    g->settings = rc != 0; /* then they are unknown */
    s->settings = client->settings;
    return rc;
}

/* Gives SQLite itself the client's changes(), which a trigger reads until one of its statements has
 * ended. */
static int changes_restore(struct db_session *s)
{
    struct db_authorizer *g = s->authorizer;
    const int64_t changes = s->changes > 0 ? s->changes : 0;
    char sql[400];

    if (sqlite3_changes64(g->conn) == changes)
        return SQLITE_OK;
    /* One row is changed again and again. */
    (void)snprintf(sql, sizeof(sql),
                   "CREATE TEMP TABLE rq_changes(x PRIMARY KEY) WITHOUT ROWID;"
                   "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT 1 FROM c)"
                   " REPLACE INTO temp.rq_changes SELECT i FROM c LIMIT %lld;"
                   "DROP TABLE temp.rq_changes",
                   (long long)changes);
    const int rc = sqlite3_exec(g->conn, sql, NULL, NULL, NULL);
    g->temporary |= rc != SQLITE_OK; /* the table may be left */
    return rc;
}

int db_session_counters_restore(struct db_session *s, const struct db_stmt *stmt)
{
    struct db_authorizer *g = s->authorizer;
    const enum db_authorizer_mode mode = g->mode;
    const int64_t total = total_of(s), rowid = sqlite3_last_insert_rowid(g->conn);
    int rc = SQLITE_OK;

    if (!stmt->is_dml)
        return SQLITE_OK;
    g->mode = DB_AUTHORIZER_OFF;
    /* Otherwise a full-text index writes its pending terms when the statement begins, and replaces both
     * values (tests/upstream/sqlite_fts5_replaces_changes.sh, tests/upstream/sqlite_fts4_resets_rowid.sh). */
    if (!sqlite3_get_autocommit(g->conn))
        rc = sqlite3_exec(g->conn, "SAVEPOINT rq_changes;RELEASE rq_changes", NULL, NULL, NULL);
    if (rc == SQLITE_OK && stmt->triggers && stmt->calls_changes)
        rc = changes_restore(s);
    g->mode = mode;
    sqlite3_set_last_insert_rowid(g->conn, rowid);
    s->total_shift = (uint64_t)total - (uint64_t)sqlite3_total_changes64(g->conn);
    return rc;
}

int db_session_leave(struct db_session *s, struct wire_session *client)
{
    struct db_authorizer *g = s->authorizer;

    client->last_insert_rowid = sqlite3_last_insert_rowid(g->conn);
    client->changes = s->changes;
    client->total_changes = s->total == DB_TOTAL_KNOWN ? total_of(s) : WIRE_NO_COUNT;
    if (!g->settings)
        return 0;
    s->settings = g->open.suspends_foreign_keys ? DB_SETTING_FOREIGN_KEYS : 0;
    for (unsigned i = 0; i < PRAGMA_COUNT; i++) {
        char sql[64];
        int on = 0;
        (void)snprintf(sql, sizeof(sql), "PRAGMA %s", pragmas[i]);
        int rc = db_query_integer(g, sql, &on);
        if (rc)
            return rc;
        s->settings |= on ? 1U << i : 0;
    }
    g->settings = false;
    client->has_settings = true;
    client->settings = s->settings;
    return 0;
}
