/* fuzz_fts5.c — fuzzes the reader of FTS5 indexes, which gets the records of loaded files and of programs.
 * The first byte selects the format of the entries. The rest is a series of edits to an intact index of several
 * segments. Each has the position of a record, an offset in it, and a value. */
#include "db_fts5_flags.h"
#include "fuzz_int.h"

enum { EDIT_BYTES = 3 };

static void run(sqlite3 *conn, char *sql)
{
    ASSERT(sql);
    ASSERT(sqlite3_exec(conn, sql, NULL, NULL, NULL) == SQLITE_OK);
    sqlite3_free(sql);
}

static void index_make(sqlite3 *conn, const char *detail)
{
    run(conn, sqlite3_mprintf("CREATE VIRTUAL TABLE f USING fts5(body, detail=%s);"
                              "INSERT INTO f(f, rank) VALUES('pgsz', 32)",
                              detail));
    for (int i = 0; i < 6; i++)
        run(conn,
            sqlite3_mprintf("REPLACE INTO f(rowid, body) VALUES(%d, "
                            "'common commons w%d ' || replace(hex(zeroblob(40)), '00', 'a '))",
                            i % 3, i));
}

/* An offset beyond the record shortens it instead. */
static void edit_apply(sqlite3 *conn, const uint8_t edit[EDIT_BYTES])
{
    run(conn,
        sqlite3_mprintf(
            "UPDATE f_data SET block = iif(%d < length(block), unhex(hex(substr(block, 1, %d))"
            " || '%02x' || hex(substr(block, %d + 2))), substr(block, 1, %d))"
            " WHERE id = (SELECT id FROM f_data ORDER BY id"
            " LIMIT 1 OFFSET %d %% (SELECT count(*) FROM f_data))",
            edit[1], edit[1], edit[2], edit[1], edit[2], edit[0]));
}

static int table_count(void *count, const char *table)
{
    ASSERT(strcmp(table, "f") == 0);
    ++*(int *)count;
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    sqlite3 *conn;
    int count = 0;

    ASSERT(sqlite3_open(":memory:", &conn) == SQLITE_OK);
    index_make(conn, size > 0 && data[0] % 2 ? "none" : "full");
    ASSERT(db_fts5_each_unflagged(conn, table_count, &count) == 0);
    ASSERT(count == 0);
    for (size_t at = 1; at + EDIT_BYTES <= size; at += EDIT_BYTES)
        edit_apply(conn, data + at);
    ASSERT(db_fts5_each_unflagged(conn, table_count, &count) == 0);
    ASSERT(sqlite3_close(conn) == SQLITE_OK);
    return 0;
}
