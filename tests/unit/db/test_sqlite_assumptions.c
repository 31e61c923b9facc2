/* test_sqlite_assumptions.c — one test for each row of
 * internals/sql.md, "What the server assumes about SQLite".
 *
 * The tests use SQLite's own VFS, and only observe its calls. So a failure names the behaviour that
 * another version of SQLite has changed, independently of our VFS. */
#include <rq/sql/message.h>
#include <rq/util/endian.h>
#include <rq/wire/sqlite_wal.h>
#include <setjmp.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

enum { PAGE = WIRE_PAGE_BYTES, CALLS_MAX = 4096, LOCK_WRITE = 0, LOCK_READ = 3 };

/* Each row has a page of its own, and the rows do not fit into the cache. */
static const char schema_sql[] =
    "PRAGMA page_size=4096; PRAGMA synchronous=OFF; PRAGMA journal_mode=WAL;"
    "PRAGMA wal_autocheckpoint=0; PRAGMA cache_size=10; CREATE TABLE t(n, filler);"
    "WITH RECURSIVE c(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM c WHERE i < 30)"
    " INSERT INTO t SELECT 1, zeroblob(3000) FROM c";

/* ---- the observer ---------------------------------------------------------------------------- */

enum call_kind { MAIN_READ, WAL_READ, WAL_WRITE, INDEX_LOCK, CALL_KINDS };
struct call {
    uint64_t offset;  /* in the file, or the first lock */
    int len;          /* bytes, or locks */
    int flags;        /* of a lock */
    unsigned fetched; /* the page that SQLite had last asked its cache for */
    uint32_t frames;  /* in the header of the WAL index */
};

static struct call calls[CALL_KINDS][CALLS_MAX];
static size_t call_count[CALL_KINDS];
static unsigned fetched;
static struct wal_index_start *wal_index;
static sqlite3_file *wal;
static sqlite3_vfs real_vfs;
static sqlite3_io_methods real_main, real_wal, observed_main, observed_wal;
static sqlite3_pcache_methods2 real_cache;

static void call_note(enum call_kind kind, sqlite3_int64 offset, int len, int flags)
{
    ASSERT(call_count[kind] < CALLS_MAX);
    calls[kind][call_count[kind]++] = (struct call){(uint64_t)offset, len, flags, fetched,
                                                    wal_index ? wal_index->header[0].frames : 0};
}

static sqlite3_pcache_page *on_fetch(sqlite3_pcache *cache, unsigned number, int create)
{
    fetched = number;
    return real_cache.xFetch(cache, number, create);
}

static int on_main_read(sqlite3_file *f, void *bytes, int len, sqlite3_int64 offset)
{
    call_note(MAIN_READ, offset, len, 0);
    return real_main.xRead(f, bytes, len, offset);
}

static int on_lock(sqlite3_file *f, int offset, int n, int flags)
{
    call_note(INDEX_LOCK, offset, n, flags);
    return real_main.xShmLock(f, offset, n, flags);
}

static int on_map(sqlite3_file *f, int region, int bytes, int extend, void volatile **out)
{
    const int rc = real_main.xShmMap(f, region, bytes, extend, out);

    ASSERT(bytes == WAL_REGION_BYTES);
    if (region == 0)
        wal_index = (struct wal_index_start *)(uintptr_t)*out;
    return rc;
}

static int on_wal_read(sqlite3_file *f, void *bytes, int len, sqlite3_int64 offset)
{
    call_note(WAL_READ, offset, len, 0);
    return real_wal.xRead(f, bytes, len, offset);
}

static int on_wal_write(sqlite3_file *f, const void *bytes, int len, sqlite3_int64 offset)
{
    call_note(WAL_WRITE, offset, len, 0);
    return real_wal.xWrite(f, bytes, len, offset);
}

static int on_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *f, int flags, int *out)
{
    const int rc = real_vfs.xOpen(vfs, name, f, flags, out);

    if (rc == SQLITE_OK && (flags & SQLITE_OPEN_MAIN_DB)) {
        observed_main = real_main = *f->pMethods;
        observed_main.xRead = on_main_read;
        observed_main.xShmLock = on_lock;
        observed_main.xShmMap = on_map;
        f->pMethods = &observed_main;
    } else if (rc == SQLITE_OK && (flags & SQLITE_OPEN_WAL)) {
        observed_wal = real_wal = *f->pMethods;
        observed_wal.xRead = on_wal_read;
        observed_wal.xWrite = on_wal_write;
        f->pMethods = &observed_wal;
        wal = f;
    }
    return rc;
}

static int observer_install(void **state)
{
    (void)state;
    assert_int_equal(sqlite3_config(SQLITE_CONFIG_GETPCACHE2, &real_cache), SQLITE_OK);
    sqlite3_pcache_methods2 cache = real_cache;
    cache.xFetch = on_fetch;
    assert_int_equal(sqlite3_config(SQLITE_CONFIG_PCACHE2, &cache), SQLITE_OK);
    sqlite3_vfs *vfs = sqlite3_vfs_find(NULL);
    real_vfs = *vfs;
    vfs->xOpen = on_open;
    return 0;
}

/* ---- the database ---------------------------------------------------------------------------- */

static sqlite3 *conn;
static char path[64];

/* Afterwards `calls` has only the calls for this text. */
static void run(const char *sql)
{
    memset(call_count, 0, sizeof(call_count));
    if (sqlite3_exec(conn, sql, NULL, NULL, NULL) != SQLITE_OK)
        fail_msg("%s: %s", sql, sqlite3_errmsg(conn));
}

static void expect_row(const char *sql, const char *expected)
{
    sqlite3_stmt *s = NULL;

    memset(call_count, 0, sizeof(call_count));
    assert_int_equal(sqlite3_prepare_v2(conn, sql, -1, &s, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_step(s), SQLITE_ROW);
    assert_string_equal((const char *)sqlite3_column_text(s, 0), expected);
    assert_int_equal(sqlite3_finalize(s), SQLITE_OK);
}

static void definition_replace(const char *name, const char *create)
{
    char *sql = sqlite3_mprintf("PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = %Q"
                                " WHERE name = %Q; PRAGMA writable_schema=RESET",
                                create, name);
    run(sql);
    sqlite3_free(sql);
}

static int database_create(void **state)
{
    (void)state;
    (void)snprintf(path, sizeof(path), "/tmp/rq-assumptions-XXXXXX");
    assert_int_equal(close(mkstemp(path)), 0);
    assert_int_equal(sqlite3_open(path, &conn), SQLITE_OK);
    run(schema_sql);
    return 0;
}

static int database_remove(void **state)
{
    (void)state;
    wal_index = NULL;
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
    return unlink(path);
}

static uint32_t page_in_frame(uint32_t frame)
{
    uint8_t number[4];

    assert_int_equal(real_wal.xRead(wal, number, 4, (sqlite3_int64)wal_frame_offset(frame)), 0);
    return get_be32(number);
}

static bool is_header(struct call c)
{
    return c.offset == wal_frame_offset(wal_frame_at(c.offset)) && c.len == WAL_FRAME_HEADER_BYTES;
}

static bool is_page(struct call c)
{
    return c.offset == wal_frame_offset(wal_frame_at(c.offset)) + WAL_FRAME_HEADER_BYTES &&
           c.len == PAGE;
}

/* Sets both headers of the WAL index as db_wal.c does, with a salt that the WAL does not have. */
static void view_set(uint32_t frames)
{
    struct wal_index_header h = {.change = wal_index->header[0].change + 1,
                                 .frames = frames,
                                 .page_count = wal_index->header[0].page_count,
                                 .salt = {frames, 0}};

    wal_index_header_seal(&h);
    wal_index->header[0] = wal_index->header[1] = h;
}

/* The first region of the WAL index must have exactly these frames, as sqlite_wal.h would add them. */
static void expect_index_of(uint32_t frames)
{
    uint32_t region[WAL_REGION_BYTES / sizeof(uint32_t)] = {0};

    for (uint32_t frame = 1; frame <= frames; frame++)
        wal_segment_add(wal_segment_of((uint8_t *)region, 0), frame, page_in_frame(frame));
    assert_memory_equal(wal_index + 1, region + WAL_START_WORDS,
                        WAL_REGION_BYTES - sizeof(*wal_index));
}

/* ---- files ----------------------------------------------------------------------------------- */

static void test_a_new_frame_is_two_adjacent_writes(void **state)
{
    const uint32_t before = wal_index->header[0].frames;
    const struct call *writes = calls[WAL_WRITE];

    (void)state;
    run("UPDATE t SET n = 2 WHERE rowid <= 3");
    assert_int_equal(call_count[WAL_WRITE], 6);
    const size_t header_at = is_header(writes[0]) ? 0 : 1;
    for (size_t i = 0; i < 6; i++) {
        assert_int_equal(wal_frame_at(writes[i].offset), before + 1 + i / 2);
        assert_true(i % 2 == header_at ? is_header(writes[i]) : is_page(writes[i]));
    }
}

static void test_a_page_alone_overwrites_a_frame_of_its_transaction(void **state)
{
    const uint32_t committed = wal_index->header[0].frames;

    (void)state;
    run("BEGIN; UPDATE t SET n = 2");
    assert_int_equal(sqlite3_db_cacheflush(conn), SQLITE_OK);
    run("UPDATE t SET n = 3");
    assert_true(call_count[WAL_WRITE] > 0);
    for (size_t i = 0; i < call_count[WAL_WRITE]; i++) {
        assert_true(is_page(calls[WAL_WRITE][i]));
        assert_true(wal_frame_at(calls[WAL_WRITE][i].offset) > committed);
    }
    run("COMMIT");
    assert_true(is_header(calls[WAL_WRITE][call_count[WAL_WRITE] - 1]));
}

static void test_a_frame_is_read_for_the_page_that_was_fetched_last(void **state)
{
    (void)state;
    run("UPDATE t SET n = 2");
    assert_true(call_count[WAL_READ] > 0);
    for (size_t i = 0; i < call_count[WAL_READ]; i++) {
        const struct call c = calls[WAL_READ][i];
        assert_true(is_page(c));
        assert_int_equal(c.fetched, page_in_frame(wal_frame_at(c.offset)));
    }
}

static void test_the_main_file_is_read_in_pages_after_its_header(void **state)
{
    sqlite3 *reader = NULL;

    (void)state;
    run("PRAGMA wal_checkpoint");
    assert_int_equal(sqlite3_open(path, &reader), SQLITE_OK);
    assert_int_equal(sqlite3_exec(reader, "SELECT * FROM t", NULL, NULL, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_close(reader), SQLITE_OK);
    assert_true(call_count[MAIN_READ] > 30);
    assert_int_equal(calls[MAIN_READ][0].len, 100);
    assert_int_equal(calls[MAIN_READ][1].offset, 0);
    for (size_t i = 1; i < call_count[MAIN_READ]; i++) {
        assert_int_equal(calls[MAIN_READ][i].len, PAGE);
        assert_int_equal(calls[MAIN_READ][i].offset % PAGE, 0);
    }
}

static void test_the_headers_in_the_wal_are_not_verified(void **state)
{
    static const uint8_t zeros[WAL_HEADER_BYTES];

    (void)state;
    assert_int_equal(real_wal.xWrite(wal, zeros, WAL_HEADER_BYTES, 0), SQLITE_OK);
    for (uint32_t frame = 1; frame <= wal_index->header[0].frames; frame++) {
        const sqlite3_int64 offset = (sqlite3_int64)wal_frame_offset(frame);
        assert_int_equal(real_wal.xWrite(wal, zeros, WAL_FRAME_HEADER_BYTES, offset), SQLITE_OK);
    }
    run("UPDATE t SET n = n + 1");
    expect_row("SELECT sum(n) FROM t", "60");
}

/* ---- the WAL index --------------------------------------------------------------------------- */

static void test_the_index_has_the_layout_that_we_write(void **state)
{
    struct wal_index_header sealed = wal_index->header[0];

    (void)state;
    wal_index_header_seal(&sealed);
    assert_memory_equal(&sealed, &wal_index->header[1], sizeof(sealed));
    run("UPDATE t SET n = 2");
    expect_index_of(wal_index->header[0].frames);
}

static void test_the_header_of_the_index_decides_the_view(void **state)
{
    const uint32_t before = wal_index->header[0].frames;

    (void)state;
    run("UPDATE t SET n = 2 WHERE rowid = 1");
    expect_row("SELECT n FROM t WHERE rowid = 1", "2");
    view_set(before);
    expect_row("SELECT n FROM t WHERE rowid = 1", "1");
}

static void test_a_view_without_frames_reads_only_the_main_file(void **state)
{
    (void)state;
    run("PRAGMA wal_checkpoint(TRUNCATE); UPDATE t SET n = 2");
    view_set(0);
    expect_row("SELECT sum(n) FROM t", "30");
    assert_int_equal(call_count[WAL_READ], 0);
}

static void test_a_rollback_removes_page_numbers_and_slots_together(void **state)
{
    (void)state;
    run("BEGIN; SAVEPOINT s; UPDATE t SET n = 2 WHERE rowid <= 3");
    assert_int_equal(sqlite3_db_cacheflush(conn), SQLITE_OK);
    expect_index_of(wal_index->header[0].frames + 3);
    run("ROLLBACK TO s");
    expect_index_of(wal_index->header[0].frames);
}

static void test_a_read_lock_lasts_as_long_as_its_transaction(void **state)
{
    (void)state;
    run("BEGIN; SELECT * FROM t");
    const struct call lock = calls[INDEX_LOCK][call_count[INDEX_LOCK] - 1];
    assert_true(lock.offset >= LOCK_READ);
    assert_int_equal(lock.flags, SQLITE_SHM_LOCK | SQLITE_SHM_SHARED);
    run("SELECT * FROM t");
    assert_int_equal(call_count[INDEX_LOCK], 0);
    run("COMMIT");
    assert_int_equal(call_count[INDEX_LOCK], 1);
    assert_int_equal(calls[INDEX_LOCK][0].offset, lock.offset);
    assert_int_equal(calls[INDEX_LOCK][0].flags, SQLITE_SHM_UNLOCK | SQLITE_SHM_SHARED);
}

static void test_the_write_lock_is_released_after_the_header_is_written(void **state)
{
    const uint32_t before = wal_index->header[0].frames;

    (void)state;
    run("BEGIN; UPDATE t SET n = 2 WHERE rowid = 1");
    run("COMMIT");
    assert_int_equal(calls[INDEX_LOCK][0].offset, LOCK_WRITE);
    assert_int_equal(calls[INDEX_LOCK][0].flags, SQLITE_SHM_UNLOCK | SQLITE_SHM_EXCLUSIVE);
    assert_int_equal(calls[INDEX_LOCK][0].frames, before + 1);
}

static bool has_asked_for_several_locks(void)
{
    for (size_t i = 0; i < call_count[INDEX_LOCK]; i++)
        if (calls[INDEX_LOCK][i].len > 1)
            return true;
    return false;
}

static void test_a_restart_and_a_recovery_ask_for_several_locks(void **state)
{
    (void)state;
    run("UPDATE t SET n = 2; PRAGMA wal_checkpoint");
    assert_false(has_asked_for_several_locks());
    run("UPDATE t SET n = 3"); /* all frames are copied, so the WAL restarts */
    assert_true(has_asked_for_several_locks());
    wal_index->header[0].checksum[0]++;
    run("SELECT * FROM t");
    assert_true(has_asked_for_several_locks());
}

/* ---- texts ----------------------------------------------------------------------------------- */

static void expect_message(const char *sql, enum sql_message message)
{
    assert_int_not_equal(sqlite3_exec(conn, sql, NULL, NULL, NULL), SQLITE_OK);
    if (sql_message_of(slice_str(sqlite3_errmsg(conn))) != message)
        fail_msg("%s: %s", sql, sqlite3_errmsg(conn));
}

static void expect_finding(const char *sql, const char *line, enum sql_finding finding)
{
    expect_row(sql, line);
    assert_int_equal(sql_finding_of(slice_str(line)), finding);
}

static void test_the_texts_for_unknown_names(void **state)
{
    (void)state;
    expect_message("SELECT Info", SQL_MESSAGE_OTHER);
    run("PRAGMA foreign_keys=ON; CREATE TABLE child(n REFERENCES parent(n))");
    expect_message("INSERT INTO child VALUES(1)", SQL_MESSAGE_NO_PARENT);
    run("CREATE TABLE parent(n)");
    expect_message("INSERT INTO child VALUES(1)", SQL_MESSAGE_NO_PARENT);
    run("CREATE UNIQUE INDEX parent_n ON parent(n)");
    expect_message("INSERT INTO child VALUES(1)", SQL_MESSAGE_NO_PARENT);
    expect_message("INSERT INTO t VALUES(Inf, 1)", SQL_MESSAGE_NO_COLUMN_INF);
    run("CREATE INDEX i ON t(abs(n))");
    definition_replace("i", "CREATE INDEX i ON t(own(n))");
    expect_message("PRAGMA integrity_check", SQL_MESSAGE_NO_FUNCTION);
    assert_true(slice_equal_str(sql_message_function(slice_str(sqlite3_errmsg(conn))), "own"));
    definition_replace("i", "CREATE INDEX i ON t(n COLLATE own)");
    expect_message("PRAGMA integrity_check", SQL_MESSAGE_NO_COLLATION);
}

static void test_the_text_of_a_syntax_error(void **state)
{
    (void)state;
    expect_message("SELECT FROM t", SQL_MESSAGE_SYNTAX);
    expect_message("SELECT 'a: syntax error", SQL_MESSAGE_BAD_TOKEN);
    expect_message("SELECT 1 +", SQL_MESSAGE_INCOMPLETE);
}

static void test_the_texts_of_integrity_check(void **state)
{
    (void)state;
    run("CREATE TABLE w(k TEXT PRIMARY KEY) WITHOUT ROWID; INSERT INTO w VALUES('B'), ('a');"
        "CREATE TABLE v(x TEXT); INSERT INTO v VALUES('5')");
    definition_replace("w", "CREATE TABLE w(k TEXT COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID");
    expect_finding("PRAGMA integrity_check(w)", "row not in PRIMARY KEY order for w",
                   SQL_FINDING_KEY_ORDER);
    expect_finding("PRAGMA quick_check(v)", "ok", SQL_FINDING_NONE);
    definition_replace("v", "CREATE TABLE v(x INT)");
    expect_finding("PRAGMA quick_check(v)", "TEXT value in v.x", SQL_FINDING_CONSTRAINT);

    run("CREATE TABLE c(x, y); INSERT INTO c VALUES(5, NULL)");
    definition_replace("c", "CREATE TABLE c(x CHECK(x < 5), y)");
    expect_finding("PRAGMA quick_check(c)", "CHECK constraint failed in c", SQL_FINDING_CONSTRAINT);
    definition_replace("c", "CREATE TABLE c(x, y NOT NULL)");
    expect_finding("PRAGMA quick_check(c)", "NULL value in c.y", SQL_FINDING_CONSTRAINT);
    definition_replace("c", "CREATE TABLE c(x TEXT, y)");
    expect_finding("PRAGMA quick_check(c)", "NUMERIC value in c.x", SQL_FINDING_CONSTRAINT);
    definition_replace("c", "CREATE TABLE c(x BLOB, y ANY) STRICT");
    expect_finding("PRAGMA quick_check(c)", "non-BLOB value in c.x", SQL_FINDING_CONSTRAINT);
}

static void test_the_texts_for_virtual_tables(void **state)
{
    (void)state;
    run("CREATE VIRTUAL TABLE f USING fts5(x); INSERT INTO f(rowid) VALUES(1)");
    expect_message("INSERT INTO f(rowid) VALUES(1)", SQL_MESSAGE_BARE_CONSTRAINT);
    assert_int_equal(sqlite3_db_config(conn, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL), SQLITE_OK);
    expect_message("CREATE TRIGGER g AFTER INSERT ON f_data BEGIN SELECT 1; END",
                   SQL_MESSAGE_SHADOW_TRIGGER);
}

static void test_the_steps_through_a_range_are_counted(void **state)
{
    sqlite3_stmt *s;

    (void)state;
    run("CREATE TABLE r(a, b); CREATE INDEX r_a ON r(a); INSERT INTO r "
        "VALUES(1,1),(1,2),(1,3),(1,4)");
    assert_int_equal(sqlite3_prepare_v2(conn, "SELECT 1 FROM r WHERE a=1 AND b=9", -1, &s, NULL),
                     SQLITE_OK);
    assert_int_equal(sqlite3_step(s), SQLITE_DONE);
    assert_int_equal(sqlite3_stmt_status(s, SQLITE_STMTSTATUS_FULLSCAN_STEP, 0), 0);
    assert_int_equal(sqlite3_stmt_status(s, 0, 0), 3);
    assert_int_equal(sqlite3_finalize(s), SQLITE_OK);
}

#define WITH_DATABASE(test) cmocka_unit_test_setup_teardown(test, database_create, database_remove)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_DATABASE(test_a_new_frame_is_two_adjacent_writes),
        WITH_DATABASE(test_a_page_alone_overwrites_a_frame_of_its_transaction),
        WITH_DATABASE(test_a_frame_is_read_for_the_page_that_was_fetched_last),
        WITH_DATABASE(test_the_main_file_is_read_in_pages_after_its_header),
        WITH_DATABASE(test_the_headers_in_the_wal_are_not_verified),
        WITH_DATABASE(test_the_index_has_the_layout_that_we_write),
        WITH_DATABASE(test_the_header_of_the_index_decides_the_view),
        WITH_DATABASE(test_a_view_without_frames_reads_only_the_main_file),
        WITH_DATABASE(test_a_rollback_removes_page_numbers_and_slots_together),
        WITH_DATABASE(test_a_read_lock_lasts_as_long_as_its_transaction),
        WITH_DATABASE(test_the_write_lock_is_released_after_the_header_is_written),
        WITH_DATABASE(test_a_restart_and_a_recovery_ask_for_several_locks),
        WITH_DATABASE(test_the_steps_through_a_range_are_counted),
        WITH_DATABASE(test_the_texts_for_unknown_names),
        WITH_DATABASE(test_the_text_of_a_syntax_error),
        WITH_DATABASE(test_the_texts_of_integrity_check),
        WITH_DATABASE(test_the_texts_for_virtual_tables),
    };

    return cmocka_run_group_tests(tests, observer_install, NULL);
}
