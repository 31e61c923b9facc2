/* plain_sqlite.c — the reference of test_differential.py: the SQLite of this build with its
 * defaults, on one connection to a database in memory, or to the file that its argument names.
 *
 * Each line of the input is a statement in hexadecimal digits. Each line of the output is a JSON
 * object: {"rows":[…],"changes":N,"rowid":N,"error":"HEX"|null,"autocommit":0|1}. A value is null,
 * an integer, or a string of a letter and the value: r and a hexadecimal float, t or b and bytes.
 * If the statement cannot be prepared, the object also has "unprepared":true.
 *
 * Two SQL functions do what otherwise needs the C interface: enforce_foreign_keys(on), which also
 * works inside a transaction, and refuse_commits(on), which turns each commit into a rollback.
 */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/types.h>

static void print_bytes(const char *prefix, const unsigned char *bytes, int len)
{
    printf("\"%s", prefix);
    for (int i = 0; i < len; i++)
        printf("%02x", bytes[i]);
    printf("\"");
}

static void print_value(sqlite3_stmt *s, int i)
{
    int type = sqlite3_column_type(s, i);

    if (type == SQLITE_NULL) {
        printf("null");
    } else if (type == SQLITE_INTEGER) {
        printf("%lld", sqlite3_column_int64(s, i));
    } else if (type == SQLITE_FLOAT) {
        printf("\"r%a\"", sqlite3_column_double(s, i));
    } else {
        const unsigned char *bytes = sqlite3_column_blob(s, i);
        print_bytes(type == SQLITE_TEXT ? "t" : "b", bytes, sqlite3_column_bytes(s, i));
    }
}

static void run(sqlite3 *conn, const char *sql)
{
    sqlite3_stmt *s = NULL;

    printf("{\"rows\":[");
    int rc = sqlite3_prepare_v2(conn, sql, -1, &s, NULL);
    const bool is_prepared = rc == SQLITE_OK;
    for (int row = 0; s && (rc = sqlite3_step(s)) == SQLITE_ROW; row++) {
        printf("%s[", row ? "," : "");
        for (int i = 0; i < sqlite3_column_count(s); i++) {
            printf("%s", i ? "," : "");
            print_value(s, i);
        }
        printf("]");
    }
    printf("],\"error\":");
    if (rc == SQLITE_OK || rc == SQLITE_DONE)
        printf("null");
    else
        print_bytes("", (const unsigned char *)sqlite3_errmsg(conn),
                    (int)strlen(sqlite3_errmsg(conn)));
    (void)sqlite3_finalize(s);
    if (!is_prepared)
        printf(",\"unprepared\":true");
    printf(",\"changes\":%d,\"rowid\":%lld,\"autocommit\":%d}\n", sqlite3_changes(conn),
           sqlite3_last_insert_rowid(conn), sqlite3_get_autocommit(conn));
    (void)fflush(stdout);
}

static void enforce_foreign_keys(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)sqlite3_db_config(sqlite3_context_db_handle(c), SQLITE_DBCONFIG_ENABLE_FKEY,
                            sqlite3_value_int(argv[0]), NULL);
}

static int commit_refuse(void *ctx)
{
    (void)ctx;
    return 1;
}

static void refuse_commits(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)sqlite3_commit_hook(sqlite3_context_db_handle(c),
                              sqlite3_value_int(argv[0]) ? commit_refuse : NULL, NULL);
}

static int functions_create(sqlite3 *conn)
{
    int rc = sqlite3_create_function(conn, "enforce_foreign_keys", 1, SQLITE_UTF8, NULL,
                                     enforce_foreign_keys, NULL, NULL);

    return rc ? rc
              : sqlite3_create_function(conn, "refuse_commits", 1, SQLITE_UTF8, NULL,
                                        refuse_commits, NULL, NULL);
}

/* For an extension that registers a VFS, which the argument then names in a URI. */
static int extension_load(const char *path)
{
    sqlite3 *conn = NULL;
    int rc = sqlite3_config(SQLITE_CONFIG_URI, 1);

    rc = rc ? rc : sqlite3_open(":memory:", &conn);
    rc = rc ? rc : sqlite3_enable_load_extension(conn, 1);
    rc = rc ? rc : sqlite3_load_extension(conn, path, NULL, NULL);
    (void)sqlite3_close(conn);
    return rc;
}

int main(int argc, char **argv)
{
    sqlite3 *conn;
    char *line = NULL;
    size_t cap = 0;
    const char *extension = getenv("PLAIN_SQLITE_EXTENSION");

    if (extension && extension_load(extension) != SQLITE_OK)
        return 1;
    if (sqlite3_open(argc > 1 ? argv[1] : ":memory:", &conn) != SQLITE_OK ||
        functions_create(conn) != SQLITE_OK)
        return 1;
    for (ssize_t len; (len = getline(&line, &cap, stdin)) > 0;) {
        for (ssize_t i = 0; i < len / 2; i++) {
            const char digits[] = {line[2 * i], line[2 * i + 1], '\0'};
            line[i] = (char)strtol(digits, NULL, 16);
        }
        line[len / 2] = '\0';
        run(conn, line);
    }
    free(line);
    return sqlite3_close(conn);
}
