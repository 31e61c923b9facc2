/* test_live.c — tests a database that uses the file of its stored snapshot. After a snapshot the
 * main file has exactly the state of the snapshot, regardless of concurrent writers and readers.
 * The file is opened in place, and corruption is detected when a page is read. */
#include "db_live.h"

enum { READERS = 6 };

static int kept_page(void *ctx, unsigned set, uint32_t number, void *dst)
{
    (void)ctx;
    assert_int_equal(set, DB_SET_KEYS); /* the main file is not read */
    memcpy(dst, kept.page[set][number], kept.metadata.page_bytes[set]);
    return 0;
}

static void open_in_place(void)
{
    struct db_source source = {
        .metadata = kept.metadata, .page = kept_page, .main_sums = kept.sums, .ctx = NULL};

    if (node.db)
        db_close(node.db);
    node_db_open_source(&node, &source);
}

/* ---- readers --------------------------------------------------------------------------------- */

struct held { /* an open query, and the state that it must continue to read */
    struct db_reader *reader;
    struct record out;
    struct payload p;
    bool open;
    uint64_t index;
    char expected[64];
};

static bool pause_always(void *ctx)
{
    (void)ctx;
    return true;
}

static void held_begin(struct held *h)
{
    static const char *const sql[] = {"SELECT 1", "SELECT sum(length(y)*x), count(*) FROM t"};
    struct record now;

    record_init(&now);
    if (!h->reader)
        assert_int_equal(db_reader_open(node.db, &h->reader, &why), 0);
    snprintf(h->expected, sizeof(h->expected), "%s",
             strstr(query(h->reader, &now, 'q', sql[1]), "row "));
    record_fini(&now);
    record_init(&h->out);
    h->p = payload_make('Q', (const char *const[]){"SELECT x FROM t LIMIT 1", sql[1]}, 2);
    struct db_query q = {.payload = slice_of(h->p.bytes, h->p.len),
                         .transaction = true,
                         .sink = &h->out.sink,
                         .pause = pause_always};
    on_reset(&h->out.sink);
    assert_int_equal(db_query_begin(h->reader, &q, &why), DB_MORE);
    h->open = true;
    h->index = node.next;
}

static void held_end(struct held *h)
{
    int rc;

    if (!h->open)
        return;
    while ((rc = db_query_resume(h->reader, &why)) == DB_MORE)
        continue;
    assert_int_equal(rc, 0);
    if (!strstr(h->out.text, h->expected))
        fail_msg("a query begun at %llu, until %llu: %s, not %s", (unsigned long long)h->index,
                 (unsigned long long)node.next, h->out.text, h->expected);
    record_fini(&h->out);
    free(h->p.bytes);
    h->open = false;
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void some_entry(struct prng *p)
{
    static const char *const sql[] = {
        ("INSERT INTO t(y) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<40)"
         " SELECT hex(randomblob(300)) FROM n"),
        "UPDATE t SET y=hex(randomblob(100+x%200)) WHERE x%7=3",
        "UPDATE t SET y=hex(randomblob(20)) WHERE x=(SELECT max(x) FROM t)",
        "UPDATE t SET y=hex(randomblob(20)) WHERE x=1",
        "DELETE FROM t WHERE x%3=1 AND x>9",
        "DELETE FROM t WHERE x>(SELECT max(x)/2+9 FROM t)",
        "VACUUM",
    };
    /* The first four statements are three times as likely as the others. */
    static const uint8_t choices[] = {0, 1, 2, 3, 4, 5, 2, 3, 0, 1, 2, 3, 0, 1, 6};

    apply(&node, 'e', sql[choices[prng_below(p, sizeof(choices))]]);
}

static void test_the_main_file_has_the_state_of_the_snapshot(void **state)
{
    (void)state;
    struct held held[READERS] = {0};
    struct db_snapshot *snapshot = NULL;
    bool sealed = false;
    uint32_t next = 0; /* next page to copy; 0: the file must not be changed */
    uint32_t snapshots = 0, retaining = 0, opened = 0, served = 0;
    bool is_filling = false;
    struct prng p;

    prng_init(&p, 5);
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', "INSERT INTO t(y) VALUES('a'),('b')");
    for (uint32_t step = 0; step < 5000; step++) {
        uint64_t draw = prng_below(&p, 100);
        struct held *h = &held[prng_below(&p, READERS)];
        if (draw < 55) {
            some_entry(&p);
        } else if (draw < 65) {
            if (!h->open)
                held_begin(h);
        } else if (draw < 85) {
            held_end(h);
        } else if (!snapshot) {
            snapshot = snapshot_begin();
        } else if (!sealed) {
            keep(snapshot);
            sealed = true;
        } else if (next == 0) {
            assert_int_equal(db_snapshot_wait_readers(snapshot), 0);
            retaining += state_of(&node).retained_bytes > 0;
            next = 1;
        } else if (next <= kept.metadata.page_count[0]) {
            next = copy_pages(next, 1 + (uint32_t)prng_below(&p, 40));
        } else {
            assert_int_equal(db_snapshot_copy(snapshot), 0);
            if (draw % 2)
                some_entry(&p);
            db_snapshot_end(snapshot, true);
            snapshot = NULL;
            sealed = false;
            next = 0;
            snapshots++;
            some_entry(&p);
            settle();
            expect_file_matches_snapshot();
        }
        /* Any step can come between the two halves of a filling. */
        if (is_filling)
            assert_int_equal(db_mirror_open(node.db), 0);
        other_process_begin();
        is_filling = !is_filling && prng_below(&p, 4) == 0 && db_mirror_check(node.db) == DB_MORE;
        served += others_are_admitted();
        if (others_are_admitted())
            expect_others_see_the_published_state();
        if (!snapshot && snapshots && draw % 10 == 7) { /* reopen from the file */
            for (unsigned i = 0; i < READERS; i++) {
                held_end(&held[i]);
                if (held[i].reader)
                    db_reader_close(held[i].reader);
                held[i].reader = NULL;
            }
            sim_disk_other_exit(node.disk);
            open_in_place();
            assert_int_equal(db_integrity_check(node.db, &why), 0);
            opened++;
        }
    }
    for (unsigned i = 0; i < READERS; i++) {
        held_end(&held[i]);
        if (held[i].reader)
            db_reader_close(held[i].reader);
    }
    if (snapshot)
        db_snapshot_end(snapshot, false);
    assert_true(snapshots > 50);
    assert_true(retaining > 20);
    assert_true(opened > 5);
    assert_true(served > 2000);
}

static void test_a_page_changed_after_the_snapshot_is_copied(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', "INSERT INTO t(y) VALUES('before')");
    struct db_snapshot *c = snapshot_begin();
    keep(c);
    apply(&node, 'e', "UPDATE t SET y='behind'"); /* the same page: SQLite passes over it */
    snapshot_finish(c);
    struct db_reader *r;
    struct record out;
    record_init(&out);
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    assert_non_null(strstr(query(r, &out, 'q', "SELECT y FROM t"), "row behind"));
    db_reader_close(r);
    open_in_place();
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    assert_non_null(strstr(query(r, &out, 'q', "SELECT y FROM t"), "row before"));
    db_reader_close(r);
    record_fini(&out);
}

/* Of the WAL's index the first region has 4062 frames, the others 4096: frames of four are read. */
static void test_a_long_wal_is_read_region_by_region(void **state)
{
    static const char sum[] = "SELECT sum(x*unicode(y)), group_concat(substr(y,1,9)) FROM t";
    struct db_reader *r;
    struct record before, after;

    (void)state;
    record_init(&before);
    record_init(&after);
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(
        &node, 'e',
        "INSERT INTO t(y) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<150)"
        " SELECT hex(randomblob(1500)) FROM n");
    other_process_serve();
    for (unsigned i = 0; i < 90; i++)
        apply(&node, 'e', "UPDATE t SET y=hex(randomblob(1500))");
    apply(&node, 'e', "UPDATE t SET y=hex(randomblob(1500)) WHERE x=20");
    assert_true(node.db->files.stores[DB_SLOT_WAL].size > wal_frame_offset(4062 + 2 * 4096));
    expect_others_see_the_published_state();
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    (void)query(r, &before, 'q', sum);
    db_reader_close(r);
    snapshot_whole();
    open_in_place();
    assert_int_equal(db_integrity_check(node.db, &why), 0);
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    (void)query(r, &after, 'q', sum);
    db_reader_close(r);
    assert_non_null(strstr(before.text, "row "));
    assert_string_equal(after.text, before.text);
    record_fini(&before);
    record_fini(&after);
}

/* Returns the largest number of versions outside the main file. */
static uint64_t rows_rewrite(void)
{
    uint64_t most = 0;

    for (unsigned i = 0; i < 300; i++) {
        apply(&node, 'e', "UPDATE t SET y=randomblob(3000) WHERE abs(random()) % 10 = 0");
        const uint64_t pages = state_of(&node).wal_bytes / DB_PAGE_BYTES;
        most = pages > most ? pages : most;
    }
    return most;
}

static void test_each_changed_page_is_stored_once_and_once_more_for_a_snapshot(void **state)
{
    enum { PAGES = 100, WRITE_PAGES = 30 };

    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e',
          "INSERT INTO t(y) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE "
          "i<98) SELECT randomblob(3000) FROM n");
    assert_in_range(rows_rewrite(), PAGES, PAGES + WRITE_PAGES);
    struct db_snapshot *c = snapshot_begin();
    assert_in_range(rows_rewrite(), 2 * PAGES - 2, 2 * PAGES + WRITE_PAGES);
    keep(c);
    const uint32_t *const sums[] = {kept.sums,
                                    &(uint32_t){crc32c(0, kept.page[1][1], DB_PAGE_BYTES)}};
    assert_int_equal(db_snapshot_check(&kept.metadata, sums), 0);
    snapshot_finish(c);
    assert_in_range(rows_rewrite(), PAGES - 2, PAGES + WRITE_PAGES);
    assert_in_range(state_of(&node).wal_used_bytes / DB_PAGE_BYTES, 1, PAGES + WRITE_PAGES);
}

/* A reader that starts during the copy and outlasts it reads only committed data. */
static void test_readers_and_writers_continue_while_pages_are_copied(void **state)
{
    (void)state;
    struct held h[3] = {0};

    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    for (unsigned i = 0; i < 3; i++)
        apply(&node, 'e',
              "INSERT INTO t(y) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE "
              "i<99) SELECT hex(randomblob(300)) FROM n");
    struct db_snapshot *c = snapshot_begin();
    keep(c);
    assert_int_equal(db_snapshot_wait_readers(c), 0);
    uint32_t next = 1;
    for (unsigned i = 0; i < 3; i++) {
        held_begin(&h[i]);
        next = copy_pages(next, kept.metadata.page_count[0] / 4);
        apply(&node, 'e', "UPDATE t SET y=hex(randomblob(99)) WHERE x%7=3");
    }
    (void)copy_pages(next, UINT32_MAX);
    assert_int_equal(db_snapshot_copy(c), 0);
    db_snapshot_end(c, true);
    settle();
    expect_file_matches_snapshot();
    for (unsigned i = 0; i < 3; i++) {
        held_end(&h[i]);
        db_reader_close(h[i].reader);
    }
    open_in_place();
    assert_int_equal(db_integrity_check(node.db, &why), 0);
}

/* SQLite alone has only four read marks. */
static void test_older_readers_block_no_snapshot(void **state)
{
    (void)state;
    struct held h[READERS] = {0};

    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    for (unsigned i = 0; i < READERS; i++) {
        apply(&node, 'e', "INSERT INTO t(y) VALUES('a')");
        held_begin(&h[i]);
    }
    for (unsigned i = 0; i < READERS; i++) {
        apply(&node, 'e', "UPDATE t SET y=y||'b'");
        snapshot_whole();
        assert_int_equal(db_checkpoint_after_snapshot(node.db), 0);
        assert_int_equal(state_of(&node).wal_used_bytes, 0);
        held_end(&h[i]);
        db_reader_close(h[i].reader);
    }
}

static uint64_t disk_writes(void)
{
    struct sim_disk_stat stat;

    sim_disk_stat(node.disk, &stat);
    return stat.writes;
}

static void test_writes_that_fit_the_pool_touch_no_file(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS(10));
    snapshot_whole();
    const uint64_t before = disk_writes();
    for (unsigned i = 0; i < 300; i++) {
        apply(&node, 'e', "UPDATE t SET y = randomblob(3000)");
        assert_int_equal(db_mirror_check(node.db), 0);
    }
    assert_int_equal(disk_writes(), before);
}

static void test_a_snapshot_frees_the_pool_and_the_spill_file(void **state)
{
    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS(1000));
    assert_int_equal(budget->changed, POOL_PAGES * DB_PAGE_BYTES);
    assert_true(node.db->files.stores[DB_SLOT_SPILL].size > 900 * DB_PAGE_BYTES);
    snapshot_whole();
    assert_int_equal(budget->changed, 0);
    assert_int_equal(state_of(&node).wal_bytes, 0);
    assert_null(node.db->files.stores[DB_SLOT_SPILL].file);
    assert_int_equal(db_integrity_check(node.db, &why), 0);
}

static void test_a_damaged_page_is_refused_where_it_is_read(void **state)
{
    (void)state;
    struct db_reader *r;
    struct record out;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(
        &node, 'e',
        "INSERT INTO t(y) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<99)"
        " SELECT hex(zeroblob(500)) FROM n");
    snapshot_whole();
    db_close(node.db);
    node.db = NULL;
    assert_int_equal(env_dir_sync(node.env, "n"), 0);
    assert_int_equal(sim_disk_flip(node.disk, "n/db.sqlite", 20 * 4096 + 1000, 3), 0);
    open_in_place(); /* the page is not read */
    record_init(&out);
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    assert_non_null(strstr(query(r, &out, 'q', "SELECT count(*) FROM t WHERE x<9"), "row 8"));
    const char *const sql[] = {"SELECT sum(length(y)) FROM t"};
    struct payload p = payload_make('q', sql, 1);
    struct db_query q = {.payload = slice_of(p.bytes, p.len), .sink = &out.sink};
    assert_int_equal(db_query(r, &q, &why), ERR_CORRUPT);
    assert_int_equal(db_query(r, &q, &why), ERR_CORRUPT); /* and again */
    free(p.bytes);
    db_reader_close(r);
    record_fini(&out);
    follower_drop(&node);
}

/* Its journal is sealed, so it cannot be given up. */
static void test_a_snapshot_ends_although_the_table_of_pages_is_damaged_meanwhile(void **state)
{
    uint8_t page[DB_PAGE_BYTES];

    (void)state;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS(5));
    struct db_snapshot *c = snapshot_begin();
    keep(c);
    node.db->files.wal.table.pages[2].crc ^= 1;
    assert_int_equal(db_published_read(&node.db->files, 2, page), ERR_CORRUPT);
    snapshot_finish(c);
    assert_int_equal(db_published_read(&node.db->files, 1, page), ERR_CORRUPT);
    open_in_place();
    assert_int_equal(db_integrity_check(node.db, &why), 0);
}

static void test_a_file_that_is_too_short_is_refused(void **state)
{
    (void)state;
    struct db_source source = {.page = kept_page, .main_sums = kept.sums};
    struct env_file *f;

    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    snapshot_whole();
    db_close(node.db);
    node.db = NULL;
    assert_int_equal(env_file_protect(node.env, node.config.path, false), 0);
    assert_int_equal(env_file_open(node.env, "n/db.sqlite", 0, &f), 0);
    assert_int_equal(env_file_truncate(f, 4096), 0);
    env_file_close(f);
    source.metadata = kept.metadata;
    assert_int_equal(db_open(node.env, &node.config, &source, &node.db, &why), ERR_CORRUPT);
    assert_null(node.db);
}

static void test_a_state_of_release_1_0_is_read(void **state)
{
    enum {
        MISSING_BYTES = 5 * 8,
        TAIL_BYTES = 64
    }; /* commit numbers and settings; what follows them */
    struct db_state opened;

    (void)state;
    struct db_source source = {.page = kept_page, .main_sums = kept.sums};

    apply(&node, 'e', "CREATE TABLE t(x)");
    snapshot_whole();
    db_close(node.db);
    node.db = NULL;
    source.metadata = kept.metadata;
    uint8_t *tail = kept.state + kept.metadata.state.len - TAIL_BYTES;
    memmove(tail - MISSING_BYTES, tail, TAIL_BYTES);
    source.metadata.state.len -= MISSING_BYTES;
    assert_int_equal(db_open(node.env, &node.config, &source, &node.db, &why), 0);
    db_state(node.db, &opened);
    assert_int_equal(opened.transaction_index, kept.metadata.index);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_state_of_release_1_0_is_read, setup, teardown),
        cmocka_unit_test_setup_teardown(test_the_main_file_has_the_state_of_the_snapshot, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_page_changed_after_the_snapshot_is_copied, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_long_wal_is_read_region_by_region, setup, teardown),
        cmocka_unit_test_setup_teardown(test_readers_and_writers_continue_while_pages_are_copied,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_each_changed_page_is_stored_once_and_once_more_for_a_snapshot, setup, teardown),
        cmocka_unit_test_setup_teardown(test_older_readers_block_no_snapshot, setup, teardown),
        cmocka_unit_test_setup_teardown(test_writes_that_fit_the_pool_touch_no_file, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_snapshot_frees_the_pool_and_the_spill_file, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            test_a_snapshot_ends_although_the_table_of_pages_is_damaged_meanwhile, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_damaged_page_is_refused_where_it_is_read, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_file_that_is_too_short_is_refused, setup, teardown),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
