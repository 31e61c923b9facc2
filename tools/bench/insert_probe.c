/* insert_probe — SQLite alone: the reference for requests that insert many rows.
 *
 *   insert_probe FILE SECONDS ROWS SQL     SQL creates the table foo(id, name, age)
 *
 * One thread repeats transactions of ROWS executions of one prepared INSERT. Each commit is durable
 * (WAL, synchronous=FULL), unless FILE is ":memory:". Prints the transactions and microseconds. */
#include <sqlite3.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static sqlite3 *db;

static void must(bool ok)
{
    if (ok)
        return;
    (void)fprintf(stderr, "insert_probe: %s\n", sqlite3_errmsg(db));
    exit(1);
}

static long long now_us(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000LL + t.tv_nsec / 1000;
}

static void exec(const char *sql)
{
    must(sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK);
}

static void transaction(sqlite3_stmt *insert, int rows)
{
    exec("BEGIN");
    for (int i = 0; i < rows; i++)
        must(!sqlite3_bind_text(insert, 1, "fiona", 5, SQLITE_STATIC) &&
             !sqlite3_bind_int(insert, 2, 20) && sqlite3_step(insert) == SQLITE_DONE &&
             !sqlite3_reset(insert));
    exec("COMMIT");
}

int main(int argc, char **argv)
{
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;
    sqlite3_stmt *insert;
    long long count = 0;

    if (argc != 5)
        return fprintf(stderr, "usage: insert_probe FILE SECONDS ROWS SQL\n"), 2;
    must(!sqlite3_open_v2(argv[1], &db, flags, NULL));
    exec("PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL");
    /* The WAL gets its full size first: a sync is slower while a file grows. */
    exec("CREATE TABLE filler AS SELECT zeroblob(5000000); DROP TABLE filler");
    exec(argv[4]);
    must(!sqlite3_prepare_v2(db, "INSERT INTO foo(name, age) VALUES(?, ?)", -1, &insert, NULL));
    long long began_us = now_us(), end_us = began_us + atoi(argv[2]) * 1000000LL;
    for (; now_us() < end_us; count++)
        transaction(insert, atoi(argv[3]));
    printf("%lld %lld\n", count, now_us() - began_us);
    must(!sqlite3_finalize(insert) && !sqlite3_close(db));
    return 0;
}
