/* test_mirror.c — tests the WAL that a node writes while another process has db.sqlite open. */
#include "db_live.h"

static void test_another_process_gets_frames_that_were_written_before_it_came(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS(5));
    for (unsigned i = 0; i < 3; i++)
        write_ahead(&node, "UPDATE t SET y = randomblob(3000)");
    assert_false(others_are_admitted());
    other_process_serve();
    while (node.applied < node.log_count) {
        expect_others_see_the_published_state();
        commit_to(&node, node.applied + 1);
    }
    expect_others_see_the_published_state();
}

static void test_another_process_gets_pages_that_reach_the_main_file_while_it_waits(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS(5));
    other_process_begin();
    assert_int_equal(db_mirror_check(node.db), DB_MORE);
    apply(&node, 'e', "UPDATE t SET y = randomblob(3000)");
    snapshot_whole();
    assert_int_equal(db_mirror_open(node.db), 0);
    assert_true(others_are_admitted());
    expect_others_see_the_published_state();
}

static void test_a_full_disk_makes_another_process_wait_and_fails_no_write(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    other_process_serve();
    sim_disk_config(node.disk)->quota_bytes = sim_disk_used_bytes(node.disk);
    apply(&node, 'e', ROWS(5));
    assert_false(others_are_admitted());
    assert_int_equal(db_mirror_check(node.db), 0);
    assert_int_equal(node.db->files.stores[DB_SLOT_WAL].size, 0);
    sim_disk_config(node.disk)->quota_bytes = 0;
    assert_int_equal(db_mirror_check(node.db), 0); /* not at once */
    node.db->files.mirror.retry_ns = 0;
    other_process_serve();
    expect_others_see_the_published_state();
}

static void test_another_process_does_not_get_the_reserve_of_the_disk(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS(1000));
    /* The pages would fit, and leave less than twice the reserve of 4 MB. */
    sim_disk_config(node.disk)->quota_bytes = sim_disk_used_bytes(node.disk) + (10 << 20);
    sim_disk_config(node.disk)->foreign_bytes = 50 << 20;
    other_process_begin();
    assert_int_equal(db_mirror_check(node.db), 0);
    assert_int_equal(node.db->files.stores[DB_SLOT_WAL].size, 0);
}

static void test_a_write_that_is_taken_back_leaves_no_long_wal(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    other_process_serve();
    apply(&node, 'e', "BEGIN; " ROWS(12000) "; ROLLBACK"); /* more than SQLite keeps in its cache */
    assert_true(node.db->files.stores[DB_SLOT_WAL].size > wal_frame_offset(1500));
    other_process_serve();
    assert_true(node.db->files.stores[DB_SLOT_WAL].size < wal_frame_offset(10));
    apply(&node, 'e', ROWS(5));
    expect_others_see_the_published_state();
}

static void test_the_wal_of_another_process_stays_short(void **state)
{
    enum { PAGES = 25 };
    const struct db_backing *wal = &node.db->files.stores[DB_SLOT_WAL];

    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS(20));
    for (unsigned i = 0; i < 200; i++) {
        apply(&node, 'e', "UPDATE t SET y = randomblob(3000)");
        other_process_serve();
        assert_in_range(wal->size, 1,
                        wal_frame_offset(2 * PAGES) + node.db->config.wal_limit_bytes * 9 / 8);
    }
    expect_others_see_the_published_state();
    snapshot_whole();
    other_process_serve();
    assert_int_equal(wal->size, 0);
    expect_others_see_the_published_state();
}

/* Otherwise a process that opens the file after a crash would recover the frames. */
static void test_the_wal_has_no_header(void **state)
{
    static const uint8_t zeros[WAL_HEADER_BYTES];
    uint8_t header[WAL_HEADER_BYTES];
    size_t got = 0;

    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    other_process_serve();
    apply(&node, 'e', ROWS(5));
    assert_int_equal(
        sim_disk_cache_read(node.disk, "n/db.sqlite-wal", header, sizeof(header), 0, &got), 0);
    assert_int_equal(got, sizeof(header));
    assert_memory_equal(header, zeros, sizeof(header));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            test_another_process_gets_frames_that_were_written_before_it_came, setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_another_process_gets_pages_that_reach_the_main_file_while_it_waits, setup,
            teardown),
        cmocka_unit_test_setup_teardown(
            test_a_full_disk_makes_another_process_wait_and_fails_no_write, setup, teardown),
        cmocka_unit_test_setup_teardown(test_another_process_does_not_get_the_reserve_of_the_disk,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_write_that_is_taken_back_leaves_no_long_wal, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_the_wal_of_another_process_stays_short, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_the_wal_has_no_header, setup, teardown),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
