/* sample_extension.c — a SQLite extension for tests.
 *
 *   rot13(x)   rotates lower-case letters by SHIFT
 *   hex(x)     replaces the built-in function; returns 0
 *   process()  differs between nodes
 *   token()    a number from SQLite's generator
 *   forget()   begins a query, and never finalizes it
 *   await(x)   returns when the file x exists
 *   stack(n)   uses n kilobytes of stack, and allocates memory there */
#include <sqlite3ext.h>
#include <unistd.h>
SQLITE_EXTENSION_INIT1

#ifndef SHIFT
#define SHIFT 13
#define ENTRY sqlite3_extension_init
#endif

static void zero(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_int(c, 0);
}

static void rotate(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    char *text = sqlite3_mprintf("%s", sqlite3_value_text(argv[0]));

    (void)argc;
    for (char *p = text; p && *p; p++)
        if (*p >= 'a' && *p <= 'z')
            *p = (char)('a' + (*p - 'a' + SHIFT) % 26);
    sqlite3_result_text(c, text, -1, sqlite3_free);
}

static void process(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_int(c, getpid());
}

static void token(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    sqlite3_int64 value;

    (void)argc;
    (void)argv;
    sqlite3_randomness(sizeof(value), &value);
    sqlite3_result_int64(c, value);
}

static int descend(int kilobytes)
{
    volatile char frame[16 * 1024];

    frame[0] = 0;
    if (kilobytes > 16)
        return descend(kilobytes - 16) + frame[0];
    void *block = sqlite3_malloc(1);
    sqlite3_free(block);
    return block != 0;
}

static void stack(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    if (descend(sqlite3_value_int(argv[0])))
        sqlite3_result_int(c, 1);
    else
        sqlite3_result_error_nomem(c);
}

static void forget(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    sqlite3_stmt *s = 0;

    (void)argc;
    (void)argv;
    sqlite3_prepare_v2(sqlite3_context_db_handle(c), "SELECT 1 FROM sqlite_schema", -1, &s, 0);
    sqlite3_result_int(c, sqlite3_step(s) == SQLITE_ROW);
}

static void await(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    while (access((const char *)sqlite3_value_text(argv[0]), F_OK) != 0)
        usleep(20000);
    sqlite3_result_int(c, 1);
}

int ENTRY(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    const int pure = SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS;

    (void)error;
    SQLITE_EXTENSION_INIT2(api);
    return sqlite3_create_function(db, "rot13", 1, pure, 0, rotate, 0, 0) ||
           sqlite3_create_function(db, "hex", 1, pure, 0, zero, 0, 0) ||
           sqlite3_create_function(db, "token", 0, SQLITE_UTF8, 0, token, 0, 0) ||
           sqlite3_create_function(db, "stack", 1, pure, 0, stack, 0, 0) ||
           sqlite3_create_function(db, "await", 1, SQLITE_UTF8, 0, await, 0, 0) ||
           sqlite3_create_function(db, "forget", 0, SQLITE_UTF8, 0, forget, 0, 0) ||
           sqlite3_create_function(db, "process", 0, SQLITE_UTF8, 0, process, 0, 0);
}
