/* library_load.h with librqlite-node and the system's SQLite. Arguments: DIRECTORY OPTION…
 * A target is a URI, so it can also be a local file. With WITHOUT_NODE the library is not needed. */
#include "library_load.h"
#include <sqlite3.h>
#include <stddef.h>

enum { TIMEOUT_MS = 30000 };

#ifdef WITHOUT_NODE
void node_start(char **arguments)
{
    (void)arguments;
}

void node_stop(void)
{
}

int node_leads(void)
{
    return 0;
}
#else
#include <rqlite_node.h>

static rqlite_node node;

void node_start(char **arguments)
{
    REQUIRE(rqlite_node_register() == 0, "failed");
    REQUIRE(rqlite_node_open(arguments[0], (const char *const *)arguments + 1, NULL, &node) == 0,
            rqlite_node_error());
    REQUIRE(rqlite_node_wait_ready(node, TIMEOUT_MS) == 0, rqlite_node_error());
}

void node_stop(void)
{
    REQUIRE(rqlite_node_close(node) == 0, rqlite_node_error());
}

int node_leads(void)
{
    struct rqlite_node_status status = {.size = sizeof(status)};

    REQUIRE(rqlite_node_status(node, &status) == 0, rqlite_node_error());
    return status.is_leader;
}
#endif

struct statement *statement_open(const char *target, const char *sql)
{
    const int flags =
        SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX;
    sqlite3 *db;
    sqlite3_stmt *s;

    REQUIRE(sqlite3_open_v2(target, &db, flags, NULL) == SQLITE_OK, sqlite3_errmsg(db));
    sqlite3_busy_timeout(db, TIMEOUT_MS);
    REQUIRE(sqlite3_prepare_v2(db, sql, -1, &s, NULL) == SQLITE_OK, sqlite3_errmsg(db));
    return (struct statement *)s;
}

int64_t statement_run(struct statement *statement, int64_t parameter)
{
    sqlite3_stmt *s = (sqlite3_stmt *)statement;
    sqlite3 *db = sqlite3_db_handle(s);

    if (sqlite3_bind_parameter_count(s))
        sqlite3_bind_int64(s, 1, parameter);
    const int64_t result =
        sqlite3_step(s) == SQLITE_ROW ? sqlite3_column_int64(s, 0) : sqlite3_changes(db);
    REQUIRE(sqlite3_reset(s) == SQLITE_OK, sqlite3_errmsg(db));
    return result;
}

void statement_close(struct statement *statement)
{
    sqlite3 *db = sqlite3_db_handle((sqlite3_stmt *)statement);

    sqlite3_finalize((sqlite3_stmt *)statement);
    REQUIRE(sqlite3_close(db) == SQLITE_OK, sqlite3_errmsg(db));
}
