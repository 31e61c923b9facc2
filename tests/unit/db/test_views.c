/* test_views.c — the tip and the published view: what readers see, how unpublished frames are taken
 * back or renumbered, and which entries and pages are refused. */
#include "db_fixture.h"
#include "db_int.h" /* the positions in the WAL */

enum {
    WAL_LIMIT = 16 * DB_PAGE_BYTES,
    FIRST_REGION_FRAMES = 4062,
    BEFORE_RESTART_FRAMES = 3000,
    HASH_SLOTS = 8192
};

/* All are on disk, and start with an empty table t that a has made. */
static struct node_db a, b, c;

static int nodes_init(void **state)
{
    struct db_config config = config_default();
    struct node_db *const all[] = {&a, &b, &c};

    library_once();
    config.on_disk = true;
    config.cache_pages = 10;
    config.wal_limit_bytes = *state ? *(const uint64_t *)*state : WAL_LIMIT;
    config.delta_bytes = 2 * DB_PAGE_BYTES;
    for (size_t i = 0; i < 3; i++) {
        node_db_init(all[i], 1 + i, &config);
        all[i]->alone = true;
    }
    apply(&a, 'e', "CREATE TABLE t(k INTEGER PRIMARY KEY, v); CREATE TABLE other(v)");
    follow(&b, &a);
    follow(&c, &a);
    return 0;
}

static int nodes_fini(void **state)
{
    (void)state;
    node_db_fini(&a);
    node_db_fini(&b);
    node_db_fini(&c);
    return 0;
}

/* Makes n the leader of the next term. It has the committed entries of the former one. */
static void take_over(struct node_db *n, const struct node_db *former)
{
    follow(n, former);
    log_truncate(n, 0);
    for (n->applied = 0; n->applied < former->applied; n->applied++) {
        const struct logged *l = &former->log[n->applied];
        struct slice s = l->entry.payload;
        n->term = l->entry.term;
        propose(n, (struct payload){s.len ? memcpy(malloc(s.len), s.data, s.len) : NULL, s.len});
        n->log[n->applied].checksum = l->checksum;
    }
    term_begin(n);
}

static void expect_follows(struct node_db *n, struct node_db *leader)
{
    follow(n, leader);
    expect_equal_nodes(n, leader);
    expect_intact(n);
}

static const char *keys_of(struct node_db *n)
{
    return row_of(n, "SELECT group_concat(k) FROM t");
}

static uint64_t unpublished_of(const struct node_db *n)
{
    return db_wal_tip(&n->db->files).frames - db_wal_published(&n->db->files).frames;
}

/* Slots of lost frames do not change a search, but in the end they would fill the hash table. It is
 * the second half of a region (sqlite.org/walformat.html §2.3). */
static void expect_a_slot_for_each_frame(const struct node_db *n)
{
    const uint16_t *slots = (const uint16_t *)(const void *)n->db->files.shm[0] + HASH_SLOTS;
    uint32_t used = 0;

    for (uint32_t i = 0; i < HASH_SLOTS; i++)
        used += slots[i] != 0;
    assert_int_equal(used, db_wal_frames(&n->db->files));
}

/* Executes a write, and makes no entry yet. */
static int execute(struct node_db *n, const char *sql)
{
    struct payload p = payload_make('e', &sql, 1);
    struct db_write w = {.payload = slice_of(p.bytes, p.len), .sink = &n->last.sink};
    int rc = batch_execute(n, &w, 1);

    free(p.bytes);
    return rc;
}

/* ---- unpublished frames ---------------------------------------------------------------------- */

static void test_readers_see_only_applied_entries(void **state)
{
    static const char sql[] = "SELECT count(*) FROM t";
    struct db_reader *r;

    (void)state;
    assert_int_equal(db_reader_open(a.db, &r, &a.why), 0);
    write_ahead(&a, "INSERT INTO t VALUES(1, 0)");
    write_ahead(&a, "INSERT INTO t SELECT k + 1, 0 FROM t");
    write_ahead(&a, "DROP TABLE other");
    assert_non_null(strstr(write_ahead(&a, sql), "row 2\n"));
    for (int applied = 0; applied <= 2; applied++) {
        char row[32];
        snprintf(row, sizeof(row), "row %d\n", applied);
        assert_non_null(strstr(query(r, &a.last, 'q', sql), row));
        assert_string_equal(row_of(&a, "SELECT count(*) FROM other"), "0");
        expect_follows(&b, &a);
        commit_to(&a, a.applied + 1);
    }
    assert_non_null(strstr(query(r, &a.last, 'q', "SELECT * FROM other"), "no such table"));
    db_reader_close(r);
}

/* The entries of b take the places of the lost frames, with other pages. */
static void lose_writes_and_lead_again(void)
{
    struct payload keyed = payload_make_keyed('e', slice_str("key"), ARRAY("DELETE FROM t"));

    apply(&a, 'e', "INSERT INTO t VALUES(1, 0)");
    assert_int_equal(write_with(&a, keyed, &(struct db_write){.sink = NULL}), 0);
    write_ahead(&a, "CREATE TABLE lost AS SELECT zeroblob(200000)");
    assert_true(unpublished_of(&a) > 40);
    take_over(&b, &a);
    follow(&a, &b);
    assert_int_equal(unpublished_of(&a), 0);
    apply(&b, 'e', "INSERT INTO other VALUES(randomblob(30000))");
    apply(&b, 'e', "INSERT INTO t VALUES(2, 0)");
    expect_follows(&a, &b);
    assert_string_equal(keys_of(&a), "1,2");

    take_over(&a, &b);
    assert_non_null(strstr(apply(&a, 'r', "SELECT * FROM lost"), "no such table"));
    keyed = payload_make_keyed('e', slice_str("key"), ARRAY("INSERT INTO t VALUES(3, 0)"));
    assert_string_equal(apply_payload(&a, keyed, false), "write 3 1\n");
    expect_follows(&b, &a);
    assert_string_equal(keys_of(&b), "1,2,3");
}

static void test_a_newer_term_takes_unpublished_writes_back(void **state)
{
    (void)state;
    lose_writes_and_lead_again();
}

static void test_a_rewind_crosses_a_region_of_the_index(void **state)
{
    char sql[80];

    (void)state;
    snprintf(sql, sizeof(sql), "INSERT INTO other VALUES(zeroblob(%d * 4092))",
             BEFORE_RESTART_FRAMES);
    apply(&a, 'e', sql);
    write_ahead(&a, "INSERT INTO other VALUES(zeroblob(1500 * 4092))");
    assert_in_range(db_wal_frames(&a.db->files), BEFORE_RESTART_FRAMES, FIRST_REGION_FRAMES);
    assert_true(a.db->files.wal.tip_frames > FIRST_REGION_FRAMES);
    take_over(&b, &a);
    apply(&b, 'e', "INSERT INTO other VALUES(1)");
    expect_follows(&a, &b);
    take_over(&a, &b);
    write_ahead(&a, "INSERT INTO other VALUES(randomblob(1500 * 4092))");
    write_ahead(&a, "DELETE FROM t");
    assert_true(a.db->files.wal.tip_frames > FIRST_REGION_FRAMES);
    commit_to(&a, a.next - 1);
    write_ahead(&a, "INSERT INTO t VALUES(4, 0)");
    assert_string_equal(keys_of(&a), "null");
    take_over(&b, &a);
    apply(&b, 'e', "INSERT INTO other VALUES(5)");
    apply(&b, 'e', "INSERT INTO t VALUES(5, 0)");
    expect_follows(&a, &b);
    assert_string_equal(keys_of(&a), "5");
}

/* ---- series ---------------------------------------------------------------------------------- */

/* Commits the first two entries of a series on a and c. */
static void series_begin(void)
{
    uint64_t index = a.applied, bytes = bytes_of(&a);

    assert_int_equal(execute(&a, "INSERT INTO t VALUES(1, randomblob(50000))"), 0);
    assert_int_equal(entry_make(&a), DB_MORE);
    assert_int_equal(entry_make(&a), DB_MORE);
    commit_all(&a);
    expect_follows(&c, &a);
    assert_true(unpublished_of(&c) > 0);
    assert_int_equal(bytes_of(&c), bytes);
    assert_int_equal(state_of(&a).complete_index, index);
    assert_int_equal(state_of(&c).complete_index, index);
    assert_int_equal(state_of(&c).applied_index, index + 2);
}

static void test_a_newer_term_ends_a_series(void **state)
{
    (void)state;
    series_begin();
    take_over(&b, &a);
    follow(&c, &b);
    assert_int_equal(unpublished_of(&c), 0);
    expect_a_slot_for_each_frame(&c);
    assert_int_equal(state_of(&c).complete_index, b.applied);
    apply(&b, 'e', "INSERT INTO t VALUES(2, 0)");
    expect_follows(&a, &b);
    expect_follows(&c, &b);
    assert_string_equal(keys_of(&c), "2");
}

static void test_the_next_write_ends_an_abandoned_series(void **state)
{
    struct buf small;

    (void)state;
    series_begin();
    buf_init(&small, 100);
    assert_int_equal(db_write_entry(a.db, &small, &a.why), ERR_NOMEM);
    buf_fini(&small);
    apply(&a, 'e', "INSERT INTO other VALUES(2)");
    expect_follows(&c, &a);
    assert_int_equal(state_of(&c).complete_index, a.applied);
    assert_string_equal(keys_of(&c), "null");
}

/* ---- checkpoints ----------------------------------------------------------------------------- */

/* Row 1 is published and fills the WAL, so the next write starts with a checkpoint. Row 2 is not
 * published. */
static void checkpoint_prepare(int unpublished_bytes)
{
    char sql[80];

    write_ahead(&a, "INSERT INTO t VALUES(1, randomblob(300000))");
    uint64_t index = a.next - 1;
    snprintf(sql, sizeof(sql), "INSERT INTO t VALUES(2, randomblob(%d))", unpublished_bytes);
    write_ahead(&a, sql);
    commit_to(&a, index);
    assert_int_equal(state_of(&a).counters.checkpoints, 0);
}

static void checkpoint_run(void)
{
    write_ahead(&a, "INSERT INTO t SELECT 3, v FROM t WHERE k = 2");
    assert_int_equal(state_of(&a).counters.checkpoints, 1);
    assert_int_equal(state_of(&a).wal_used_bytes, 0);
    assert_int_equal(db_wal_frames(&a.db->files), 0);
    assert_string_equal(keys_of(&a), "1");
    expect_follows(&b, &a);
}

static void expect_all_rows_commit(void)
{
    commit_all(&a);
    assert_string_equal(keys_of(&a), "1,2,3");
    expect_follows(&b, &a);
}

static void test_a_restart_of_the_wal_keeps_unpublished_frames(void **state)
{
    (void)state;
    checkpoint_prepare(20000);
    checkpoint_run();
    expect_all_rows_commit();
}

static void test_renumbered_frames_can_be_taken_back(void **state)
{
    (void)state;
    checkpoint_prepare(20000);
    checkpoint_run();
    take_over(&b, &a);
    apply(&b, 'e', "INSERT INTO t VALUES(4, 0)");
    expect_follows(&a, &b);
    assert_string_equal(keys_of(&a), "1,4");
}

static void test_a_restart_keeps_more_frames_than_it_drops(void **state)
{
    (void)state;
    checkpoint_prepare(600000);
    checkpoint_run();
    expect_all_rows_commit();
}

static void test_a_reader_keeps_its_view_across_a_restart(void **state)
{
    struct payload p = payload_make('q', ARRAY("SELECT count(*), sum(length(hex(v))) FROM t"));
    struct db_recording step = {.snapshot_wall_ns = 0};
    struct db_query q = {.payload = slice_of(p.bytes, p.len), .step = &step, .sink = &c.last.sink};
    struct db_reader *r;

    (void)state;
    checkpoint_prepare(20000);
    assert_int_equal(db_reader_open(a.db, &r, &a.why), 0);
    assert_int_equal(db_query(r, &q, &a.why), 0);
    checkpoint_run();
    expect_all_rows_commit();
    on_reset(q.sink);
    assert_int_equal(db_query(r, &q, &a.why), 0);
    assert_non_null(strstr(c.last.text, "row 1|600000\n"));
    db_query_end(r);
    db_reader_close(r);
    free(p.bytes);
}

/* ---- entries for another base ---------------------------------------------------------------- */

static void expect_refused(struct node_db *n, struct db_entry e)
{
    struct db_state before = state_of(n);
    uint64_t bytes = bytes_of(n);

    e.index = before.applied_index + 1;
    assert_int_equal(db_apply(n->db, &e, 1, &n->why), ERR_CORRUPT);
    assert_non_null(strstr(n->why.text, "do not have the checksums of the log"));
    assert_int_equal(state_of(n).applied_index, before.applied_index);
    assert_int_equal(state_of(n).checksum, before.checksum);
    assert_int_equal(unpublished_of(n), 0);
    assert_int_equal(bytes_of(n), bytes);
}

/* a and b differ in one byte of t. c follows a, and gets the next entry of b. */
static void expect_refused_after_divergence(const char *sql)
{
    take_over(&b, &a);
    term_begin(&a);
    apply(&a, 'e', "INSERT INTO t VALUES(1, 'a')");
    apply(&b, 'e', "INSERT INTO t VALUES(1, 'b')");
    follow(&c, &a);
    apply(&b, 'e', sql);
    expect_refused(&c, b.log[b.applied - 1].entry);
    apply(&a, 'e', sql);
    expect_follows(&c, &a);
}

static void test_an_entry_is_refused_if_its_page_differs(void **state)
{
    (void)state;
    expect_refused_after_divergence("INSERT INTO t VALUES(2, zeroblob(100))");
}

static void test_an_entry_is_refused_if_another_page_differs(void **state)
{
    (void)state;
    expect_refused_after_divergence("INSERT INTO other VALUES(2)");
}

static void test_a_series_is_refused_without_its_first_entry(void **state)
{
    (void)state;
    apply(&a, 'e', "INSERT INTO t VALUES(1, randomblob(50000))");
    expect_refused(&c, a.log[state_of(&c).applied_index + 1].entry);
    expect_follows(&c, &a);
}

/* ---- a changed bit --------------------------------------------------------------------------- */

/* Changes an unused byte in the last frame of the WAL, so only its checksum shows the damage. */
static void last_frame_damage(struct node_db *n)
{
    struct db_files *f = &n->db->files;
    const uint32_t number = db_wal_page_of(f, f->wal.tip_frames);
    uint8_t page[DB_PAGE_BYTES];
    struct db_version v;

    assert_int_equal(db_version_read(f, db_wal_tip(f).frames, number, false, page, &v), 0);
    page[DB_PAGE_BYTES / 2] ^= 8;
    assert_int_equal(db_place_write(f, &v, page), 0);
}

static void test_a_damaged_frame_is_not_read(void **state)
{
    static const uint32_t none[DB_SET_COUNT];
    struct payload p = payload_make('q', ARRAY("SELECT * FROM t"));
    struct db_query q = {.payload = slice_of(p.bytes, p.len), .sink = &c.last.sink};
    struct db_snapshot *snapshot;
    struct db_reader *r;
    uint64_t hash = 0;

    (void)state;
    apply(&a, 'e', "INSERT INTO t VALUES(1, 0)");
    follow(&c, &a);
    last_frame_damage(&c);

    assert_int_equal(db_reader_open(c.db, &r, &c.why), 0);
    assert_int_equal(db_query(r, &q, &c.why), ERR_CORRUPT);
    db_reader_close(r);
    free(p.bytes);

    assert_int_equal(db_snapshot_begin(c.db, &snapshot, &c.why), 0);
    assert_int_equal(db_snapshot_pages(snapshot, none, page_hash, &hash), ERR_CORRUPT);
    db_snapshot_end(snapshot, false);

    apply(&a, 'e', "INSERT INTO t VALUES(2, 0)");
    assert_int_equal(follow_one(&c, &a), ERR_CORRUPT);
}

static void test_a_damaged_frame_does_not_become_an_entry(void **state)
{
    (void)state;
    assert_int_equal(execute(&a, "INSERT INTO t VALUES(1, 0)"), 0);
    last_frame_damage(&a);
    assert_int_equal(entry_make(&a), ERR_CORRUPT);
    assert_int_equal(unpublished_of(&a), 0);
}

/* A copy would get a new checksum, which would hide the damage. */
static void test_a_damaged_frame_is_not_copied(void **state)
{
    (void)state;
    apply(&a, 'e', "INSERT INTO t VALUES(1, randomblob(80000))");
    last_frame_damage(&a);
    assert_int_equal(execute(&a, "INSERT INTO other VALUES(1)"), ERR_CORRUPT);
}

/* ---- the size of entries --------------------------------------------------------------------- */

static void test_cells_that_move_between_pages_are_not_sent(void **state)
{
    static const char insert[] = "INSERT INTO k WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT "
                                 "i+1 FROM c LIMIT 10) SELECT hex(randomblob(16)) FROM c";
    size_t bytes = 0;

    (void)state;
    apply(&a, 'e', "CREATE TABLE k(id PRIMARY KEY)");
    for (int i = 0; i < 300; i++)
        apply(&a, 'e', insert);
    for (uint64_t i = a.log_count - 200; i < a.log_count; i++)
        bytes += a.log[i].entry.payload.len;
    assert_in_range(bytes / 2000, 64, 400);
    expect_follows(&b, &a);
}

/* ---- the size of the file -------------------------------------------------------------------- */

static void test_the_file_shrinks_and_grows(void **state)
{
    uint64_t pages = state_of(&a).page_count;

    (void)state;
    for (int round = 0; round < 2; round++) {
        write_ahead(&a, "INSERT INTO t VALUES(1, randomblob(200000))");
        uint64_t grown = a.next - 1;
        write_ahead(&a, "DELETE FROM t; VACUUM");
        uint64_t shrunk = a.next - 1;
        write_ahead(&a, "INSERT INTO t VALUES(2, zeroblob(100000))");
        commit_to(&a, grown);
        expect_follows(&b, &a);
        assert_true(state_of(&b).page_count > pages + 40);
        commit_to(&a, shrunk);
        expect_follows(&b, &a);
        assert_int_equal(state_of(&b).page_count, pages);
        commit_all(&a);
        expect_follows(&b, &a);
        assert_string_equal(row_of(&b, "SELECT v = zeroblob(100000) FROM t"), "1");
    }
}

/* The format of the WAL allows a commit to extend the file by pages without frames. No SQL is known
 * that always does it, so the test extends the tip itself, over pages that were in use before. */
static void test_pages_that_were_never_written_are_zeros(void **state)
{
    static const uint8_t zeros[DB_PAGE_BYTES];
    uint8_t page[DB_PAGE_BYTES];
    struct db_files *f = &a.db->files;

    (void)state;
    apply(&a, 'e', "INSERT INTO t VALUES(1, randomblob(80000))");
    apply(&a, 'e', "DELETE FROM t; VACUUM");
    assert_int_equal(execute(&a, "INSERT INTO t VALUES(2, randomblob(10000))"), 0);
    const struct db_position written = db_wal_tip(f);
    db_wal_rewind(
        f, (struct db_position){.frames = written.frames, .page_count = written.page_count + 3});
    while (entry_make(&a) == DB_MORE) {
    }
    commit_all(&a);
    expect_follows(&b, &a);
    assert_int_equal(state_of(&b).page_count, written.page_count + 3);
    for (uint32_t number = written.page_count + 1; number <= written.page_count + 3; number++) {
        assert_int_equal(db_wal_read(f, db_wal_published(f), number, page, NULL), 0);
        assert_memory_equal(page, zeros, sizeof(page));
    }
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, nodes_init, nodes_fini)

int main(void)
{
    static uint64_t long_wal = 1 << 30;
    const struct CMUnitTest tests[] = {
        TEST(test_readers_see_only_applied_entries),
        TEST(test_a_newer_term_takes_unpublished_writes_back),
        cmocka_unit_test_prestate_setup_teardown(test_a_rewind_crosses_a_region_of_the_index,
                                                 nodes_init, nodes_fini, &long_wal),
        TEST(test_a_newer_term_ends_a_series),
        TEST(test_the_next_write_ends_an_abandoned_series),
        TEST(test_a_restart_of_the_wal_keeps_unpublished_frames),
        TEST(test_renumbered_frames_can_be_taken_back),
        TEST(test_a_restart_keeps_more_frames_than_it_drops),
        TEST(test_a_reader_keeps_its_view_across_a_restart),
        TEST(test_an_entry_is_refused_if_its_page_differs),
        TEST(test_an_entry_is_refused_if_another_page_differs),
        TEST(test_a_series_is_refused_without_its_first_entry),
        TEST(test_a_damaged_frame_is_not_read),
        TEST(test_a_damaged_frame_does_not_become_an_entry),
        TEST(test_a_damaged_frame_is_not_copied),
        TEST(test_cells_that_move_between_pages_are_not_sent),
        TEST(test_the_file_shrinks_and_grows),
        TEST(test_pages_that_were_never_written_are_zeros),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
