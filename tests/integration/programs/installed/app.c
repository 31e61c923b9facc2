/* app.c — an application that is built against an installed librqlite-node. It has its own SQLite,
 * and functions with names that the library also uses inside.
 *
 *   app DIRECTORY FLAG…   commits a row, and prints it with the version of the library
 */
#include <sqlite3.h>

#include <rqlite_node.h>
#include <stdio.h>
#include <stdlib.h>

#define NEVER_CALLED(name)                                                                         \
    void name(void)                                                                                \
    {                                                                                              \
        abort();                                                                                   \
    }
NEVER_CALLED(raft_step)
NEVER_CALLED(buf_init)
#ifdef BUNDLED
NEVER_CALLED(uv_loop_init)
NEVER_CALLED(OPENSSL_init_crypto)
NEVER_CALLED(cJSON_Delete)
#endif

static sqlite3 *db;

static void check(int failed, const char *step)
{
    if (failed) {
        fprintf(stderr, "%s: %s\n", step, db ? sqlite3_errmsg(db) : rqlite_node_error());
        exit(1);
    }
}

static int row_print(void *context, int count, char **values, char **names)
{
    return printf("%s %s\n", values[0], rqlite_node_version()) < 0;
}

int main(int argc, const char **argv)
{
    rqlite_node node;

    check(argc < 2 || rqlite_node_open(argv[1], argv + 2, NULL, &node), "open");
    check(rqlite_node_wait_ready(node, 60000), "wait");
    check(getenv("SSL_CERT_FILE") != NULL, "unchanged environment");
    check(sqlite3_config(SQLITE_CONFIG_URI, 1), "SQLite is not initialized yet");
    check(rqlite_node_register(), "register");
    check(sqlite3_open("file:default?vfs=rqlite-node", &db), "connect");
    check(sqlite3_busy_timeout(db, 60000), "busy timeout");
    check(
        sqlite3_exec(db, "CREATE TABLE t AS SELECT 'kept'; SELECT * FROM t", row_print, NULL, NULL),
        "commit");
    check(sqlite3_close(db), "disconnect");
    db = NULL;
    check(rqlite_node_close(node), "close");
    return 0;
}
