/* test_temp.c — statements that need more than the page cache: temporary files, and
 * the limit of memory for a read. */
#include "db_int.h"

#include "db_fixture.h"

#define ROWS(count)                                                                                \
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<" #count ") "

static struct node_db node;

static void open_node(bool on_disk, uint32_t cache_pages)
{
    struct db_config c = config_default();

    library_once();
    c.on_disk = on_disk;
    c.cache_pages = cache_pages;
    c.wal_limit_bytes = 4096;
    c.temp_dir = "n";
    node_db_init(&node, 1, &c);
}

static void count_temporary(void *ctx, const char *path, uint64_t size)
{
    (void)size;
    *(uint32_t *)ctx += strstr(path, DB_TEMP_PREFIX) != NULL;
}

static uint32_t temporary_files(void)
{
    uint32_t count = 0;

    sim_disk_list(node.disk, false, count_temporary, &count);
    return count;
}

static int try_query(struct db_reader *r, struct record *out, const char *sql, struct err_text *why)
{
    struct payload p = payload_make('q', &sql, 1);
    struct db_query q = {.payload = slice_of(p.bytes, p.len), .sink = &out->sink};

    on_reset(&out->sink);
    int rc = db_query(r, &q, why);
    free(p.bytes);
    return rc;
}

static const char sorted[] =
    "SELECT count(*), min(b) FROM (SELECT b FROM t ORDER BY b LIMIT -1 OFFSET 0)";

static void fill(void)
{
    apply(&node, 'e', "CREATE TABLE t(a INTEGER PRIMARY KEY, b)");
    assert_string_equal(
        apply(&node, 'e', "INSERT INTO t(b) " ROWS(4000) "SELECT hex(randomblob(500)) FROM n"),
        "write 4000 4000\n");
}

static void test_large_sorts_use_temporary_files(void **state)
{
    struct db_reader *r;
    struct record out;
    struct err_text why;

    (void)state;
    open_node(false, 10);
    fill();
    assert_int_equal(atomic_load(&node.db->temp.serial), 0);
    assert_string_equal(apply(&node, 'e', "CREATE INDEX i ON t(b)"), "write 0 0\n");
    unsigned used = atomic_load(&node.db->temp.serial);
    assert_true(used > 0);
    apply(&node, 'e', "DROP INDEX i");
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    record_init(&out);
    assert_int_equal(try_query(r, &out, sorted, &why), 0);
    assert_non_null(strstr(out.text, "row 4000|"));
    assert_true(atomic_load(&node.db->temp.serial) > used);
    assert_int_equal(temporary_files(), 0);
    db_reader_close(r);
    record_fini(&out);
    node_db_fini(&node);
}

static void test_without_disk_space_a_large_sort_fails(void **state)
{
    struct db_reader *r;
    struct record out;
    struct err_text why;

    (void)state;
    for (uint64_t space = 0; space < 3000; space += 1000) {
        open_node(false, 10);
        fill();
        sim_disk_config(node.disk)->quota_bytes =
            sim_disk_used_bytes(node.disk) + (1 + space) * 1000;
        assert_int_equal(write_with(&node, payload_make('e', ARRAY("CREATE INDEX i ON t(b)")),
                                    &(struct db_write){.sink = NULL}),
                         ERR_NOSPC);
        assert_int_equal(db_reader_open(node.db, &r, &why), 0);
        record_init(&out);
        assert_int_equal(try_query(r, &out, sorted, &why), ERR_NOSPC);
        assert_int_equal(try_query(r, &out, "SELECT count(*) FROM t", &why), 0);
        assert_int_equal(temporary_files(), 0);
        db_reader_close(r);
        record_fini(&out);
        node_db_fini(&node);
    }
}

static void test_files_of_a_killed_process_are_removed(void **state)
{
    (void)state;
    open_node(false, 10);
    db_close(node.db);
    sim_disk_file_put(node.disk, "n/" DB_TEMP_PREFIX "7", "x", 1);
    node_db_open(&node);
    assert_int_equal(temporary_files(), 0);
    node_db_fini(&node);
}

static void test_a_read_has_a_limit_of_memory(void **state)
{
    static const char large[] = "SELECT length(group_concat(hex(zeroblob(1000000)))) FROM t";
    struct db_reader *r;
    struct record out;
    struct err_text why;

    (void)state;
    open_node(false, 10);
    apply(&node, 'e', "CREATE TABLE t(b)");
    apply(&node, 'e', "INSERT INTO t " ROWS(40) "SELECT i FROM n");
    record_init(&out);
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    assert_int_equal(try_query(r, &out, large, &why), 0);
    node.db->config.memory = mem_plan_of(256 * 1024 * 1024);
    assert_int_equal(try_query(r, &out, large, &why), ERR_NOMEM);
    assert_string_equal(why.text, "the query needs more memory than the 32 MB that one may use");
    assert_int_equal(try_query(r, &out, "SELECT count(*) FROM t", &why), 0);
    assert_string_equal(out.text, "columns count(*):\nrow 40\nend\n");
    db_reader_close(r);
    record_fini(&out);
    node_db_fini(&node);
}

static int bit_flip(void *ctx)
{
    bool *flipped = ctx;

    if (!*flipped)
        *flipped =
            sim_disk_flip_cached(node.disk, "n/" DB_TEMP_PREFIX "0", 100 * 4096 - 50, 0) == 0;
    return 0;
}

static void test_a_flipped_bit_in_a_temporary_file_fails_the_write(void **state)
{
    static const char *const writes[] = {"VACUUM", "CREATE INDEX i ON t(b)",
                                         ("BEGIN; UPDATE t SET b=lower(b); SAVEPOINT s;"
                                          "UPDATE t SET b=upper(b); ROLLBACK TO s; COMMIT")};

    (void)state;
    for (size_t i = 0; i < sizeof(writes) / sizeof(writes[0]); i++) {
        bool flipped = false;
        open_node(false, 10);
        fill();
        const uint64_t before = content_of(&node);
        sqlite3_progress_handler(node.db->writer.conn, 100, bit_flip, &flipped);
        assert_int_equal(
            write_with(&node, payload_make('e', &writes[i], 1), &(struct db_write){.sink = NULL}),
            ERR_SQL);
        assert_non_null(strstr(node.why.text, "a temporary file was damaged"));
        assert_int_equal(content_of(&node), before);
        assert_null(strstr(apply(&node, 'e', writes[i]), "error"));
        expect_intact(&node);
        node_db_fini(&node);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_large_sorts_use_temporary_files),
        cmocka_unit_test(test_without_disk_space_a_large_sort_fails),
        cmocka_unit_test(test_files_of_a_killed_process_are_removed),
        cmocka_unit_test(test_a_flipped_bit_in_a_temporary_file_fails_the_write),
        cmocka_unit_test(test_a_read_has_a_limit_of_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
