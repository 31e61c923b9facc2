/* db_program.h — a program with its own SQLite, which commits the pages that its SQL has changed. */
#ifndef DB_PROGRAM_H
#define DB_PROGRAM_H

#include "db_fixture.h"
#include <rq/wire/pages.h>
#include <rq/wire/sqlite_file.h>

enum { PAGE = WIRE_PAGE_BYTES };

static int file_page_add(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    struct payload *file = ctx;

    if (set == DB_SET_MAIN)
        memcpy(file->bytes + (size_t)(number - 1) * PAGE, bytes, PAGE);
    return 0;
}

/* Returns the published pages; free() them. */
static struct payload file_of(struct node_db *n)
{
    static const uint32_t none[DB_SET_COUNT];
    struct payload file = {.len = state_of(n).page_count * PAGE};
    struct db_snapshot *c;

    file.bytes = calloc(1, file.len);
    assert_int_equal(db_snapshot_begin(n->db, &c, &n->why), 0);
    assert_int_equal(db_snapshot_pages(c, none, file_page_add, &file), 0);
    db_snapshot_end(c, false);
    return file;
}

/* Returns a connection to a copy of the database, in memory. */
static sqlite3 *program_open(struct node_db *n)
{
    const struct payload file = file_of(n);
    uint8_t *bytes = sqlite3_malloc64(file.len);
    sqlite3 *conn;

    memcpy(bytes, file.bytes, file.len);
    free(file.bytes);
    bytes[FILE_WRITE_VERSION_AT] = bytes[FILE_READ_VERSION_AT] = 1;
    assert_int_equal(sqlite3_open(":memory:", &conn), SQLITE_OK);
    assert_int_equal(
        sqlite3_deserialize(conn, "main", bytes, (sqlite3_int64)file.len, (sqlite3_int64)file.len,
                            SQLITE_DESERIALIZE_FREEONCLOSE | SQLITE_DESERIALIZE_RESIZEABLE),
        SQLITE_OK);
    return conn;
}

/* Closes the connection, and returns its pages; free() them. */
static struct payload program_close(sqlite3 *conn)
{
    sqlite3_int64 len;
    uint8_t *bytes = sqlite3_serialize(conn, "main", &len, 0);
    const struct payload file = {malloc((size_t)len), (size_t)len};

    memcpy(file.bytes, bytes, file.len);
    sqlite3_free(bytes);
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
    return file;
}

static int pages_request_run(struct node_db *n, const struct wire_pages_request *q,
                             struct slice pages)
{
    struct db_write w = {
        .of_program = true, .step = wire_pages_step(q->operation), .transaction = q->transaction};
    struct buf b;

    buf_init(&b, LIMIT_ENTRY_BYTES);
    wire_pages_request_put(&b, q);
    assert_int_equal(buf_append_slice(&b, pages), 0);
    const int rc = write_with(n, payload_take(&b), &w);
    return rc == 0 && w.aborted ? ERR_ABORTED : rc;
}

/* Commits the pages in which the file differs from the database, and frees it. */
static int file_commit(struct node_db *n, struct payload file)
{
    static uint64_t transaction;
    const struct payload old = file_of(n);
    const struct db_state s = state_of(n);
    struct wire_pages_request q = {.operation = WIRE_PAGES_LOCK,
                                   .transaction = ++transaction,
                                   .version = {.index = s.applied_index,
                                               .sum = s.main_sum,
                                               .page_count = (uint32_t)s.page_count}};
    struct buf pages;

    buf_init(&pages, LIMIT_ENTRY_BYTES);
    file_header_restore(file.bytes, old.bytes, 0);
    for (size_t at = 0; at < file.len; at += PAGE) {
        const bool is_new = at >= old.len;
        const struct wire_page p = {.file = is_new ? WIRE_PAGE_FROM_ZEROS : WIRE_PAGE_FROM_BASE,
                                    .number = (uint32_t)(at / PAGE + 1),
                                    .crc = crc32c(0, file.bytes + at, PAGE)};
        (void)wire_delta_page(&pages, &p, is_new ? NULL : old.bytes + at, file.bytes + at);
    }
    int rc = pages_request_run(n, &q, slice_str(""));
    q.operation = WIRE_PAGES_COMMIT;
    q.new_page_count = (uint32_t)(file.len / PAGE);
    rc = rc ? rc : pages_request_run(n, &q, buf_slice(&pages));
    commit_all(n);
    buf_fini(&pages);
    free(old.bytes);
    free(file.bytes);
    return rc;
}

static void sql_run(sqlite3 *conn, const char *sql)
{
    if (sqlite3_exec(conn, sql, NULL, NULL, NULL) != SQLITE_OK)
        fail_msg("%s: %s", sql, sqlite3_errmsg(conn));
}

#endif
