/* test_pins.c — readers keep their state across checkpoints and restarts of the WAL, and the space
 * for that is bounded. The model of a state is the checksum that the log has for it. */
#include "db_fixture.h"
#include "db_int.h"

#include <rq/env_impl.h>

#define ROWS                                                                                       \
    "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 20) INSERT INTO t(y) SELECT "        \
    "randomblob(3000) FROM n"
#define REWRITE "UPDATE t SET y = randomblob(3000)"

enum { READERS = 12, WAL_PAGES = 8 };

static struct node_db node;
static struct held {
    struct db_pin pin;
    uint64_t sum;
} held[READERS];

static void start(bool on_disk, size_t retained_pages)
{
    struct db_config config = config_default();

    config.on_disk = on_disk;
    config.temp_dir = "n";
    config.wal_limit_bytes = WAL_PAGES * DB_PAGE_BYTES;
    config.limits.retained_bytes = retained_pages * DB_PAGE_BYTES;
    node_db_init(&node, 1, &config);
    node.alone = true;
    apply(&node, 'e', "PRAGMA auto_vacuum = FULL");
    apply(&node, 'e', "VACUUM");
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y)");
    apply(&node, 'e', ROWS);
}

static void finish(void)
{
    for (unsigned i = 0; i < READERS; i++)
        db_pin_end(&held[i].pin);
    db_retained_trim(&node.db->files);
    assert_int_equal(state_of(&node).retained_bytes, 0);
    assert_null(node.db->files.stores[DB_SLOT_SPILL].file);
    node_db_fini(&node);
}

static void hold(struct held *h)
{
    db_pin_end(&h->pin);
    db_pin_begin(&h->pin, &node.db->files);
    h->sum = state_of(&node).main_sum;
}

/* Returns the first error. Without one, the pages must be those of the state. */
static int read_all(const struct held *h)
{
    struct db_checksum c = {0};
    uint8_t page[DB_PAGE_BYTES];

    for (uint32_t number = 1; number <= h->pin.at.page_count; number++) {
        int rc = db_pin_read(&h->pin, number, page, NULL);
        if (rc)
            return rc;
        db_checksum_add(&c, slice_of(page, sizeof(page)));
    }
    assert_int_equal(c.sum, h->sum);
    return 0;
}

static void test_overlapping_readers_keep_their_states_and_the_wal_stays_short(void **state)
{
    static const char *const sql[] = {ROWS, REWRITE " WHERE x % 5 = 1", REWRITE " WHERE x = 1",
                                      REWRITE " WHERE x = 2", "DELETE FROM t WHERE x > 9"};
    struct prng r;

    (void)state;
    prng_init(&r, 1);
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        uint64_t most = 0, shrinks = 0;
        start(on_disk, 1000);
        for (int i = 0; i < 500; i++) {
            struct held *h = &held[prng_below(&r, READERS)];
            assert_int_equal(h->pin.files ? read_all(h) : 0, 0);
            hold(h);
            apply(&node, 'e', sql[prng_below(&r, 5)]);
            const struct db_state s = state_of(&node);
            assert_in_range(s.wal_used_bytes / DB_PAGE_BYTES, 0,
                            WAL_PAGES + s.page_count + h->pin.at.page_count);
            most = s.retained_bytes > most ? s.retained_bytes : most;
            shrinks += s.page_count < h->pin.at.page_count;
        }
        assert_in_range(most / DB_PAGE_BYTES, 1000 / 8 + 1, 999); /* the file was used */
        assert_true(shrinks > 10);
        finish();
    }
}

/* CREATE TABLE moves a page that the transaction has only allocated, and reads it again. */
static void test_a_page_that_the_file_has_lost_can_be_allocated_and_read_again(void **state)
{
    (void)state;
    start(false, 1000);
    node.db->config.wal_limit_bytes = UINT32_MAX; /* so that the index keeps the frames */
    apply(&node, 'e', REWRITE);
    apply(&node, 'e', "DELETE FROM t");
    apply(&node, 'e', "BEGIN; " ROWS "; CREATE TABLE u(x); COMMIT");
    assert_string_equal(row_of(&node, "SELECT count(*), (SELECT count(*) FROM u) FROM t"), "20|0");
    assert_int_equal(db_integrity_check(node.db, &node.why), 0);
    finish();
}

static void test_one_reader_needs_one_copy_of_each_page(void **state)
{
    (void)state;
    start(false, 1);
    hold(held);
    for (int i = 0; i < 50; i++)
        apply(&node, 'e', REWRITE);
    assert_int_equal(read_all(held), 0);
    assert_in_range(state_of(&node).retained_bytes / DB_PAGE_BYTES, 20, held->pin.at.page_count);
    finish();
}

static bool pause_always(void *ctx)
{
    (void)ctx;
    return true;
}

static void test_only_the_oldest_readers_end_at_the_limit(void **state)
{
    struct payload p = payload_make('q', (const char *const[]){"SELECT x FROM t"}, 1);
    struct db_backup *backups[2];
    struct db_reader *reader;
    struct buf out;
    int rc;

    (void)state;
    start(false, 70);
    const struct db_query q = {
        .payload = slice_of(p.bytes, p.len), .sink = &node.last.sink, .pause = pause_always};
    assert_int_equal(db_reader_open(node.db, &reader, &node.why), 0);
    assert_int_equal(db_query_begin(reader, &q, &node.why), DB_MORE);
    for (int i = 0; i < 2; i++) {
        const struct db_backup_config config = {.format = i ? DB_BACKUP_SQL : DB_BACKUP_WAL};
        assert_int_equal(db_backup_begin(node.db, &config, &backups[i], &node.why), 0);
    }
    for (unsigned i = 0; i < 6; i++) {
        hold(&held[i]);
        apply(&node, 'e', REWRITE);
        assert_in_range(state_of(&node).retained_bytes / DB_PAGE_BYTES, 0, 70);
    }
    for (unsigned i = 0; i < 6;
         i++) /* three states fit, and no checkpoint has followed the last write */
        assert_int_equal(read_all(&held[i]), i < 2 ? ERR_ABORTED : 0);
    while ((rc = db_query_resume(reader, &node.why)) == DB_MORE)
        continue;
    assert_int_equal(rc, ERR_CANCELED);
    assert_non_null(strstr(node.why.text, "the query was too slow"));
    assert_int_equal(db_query(reader, &q, &node.why), 0);
    buf_init(&out, 1 << 20);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(db_backup_step(backups[i], &out, 1 << 19, &node.why), ERR_CANCELED);
        assert_non_null(strstr(node.why.text, "the backup was too slow"));
        db_backup_end(backups[i]);
    }
    buf_fini(&out);
    db_reader_close(reader);
    free(p.bytes);
    finish();
}

static struct wire_version lease(uint32_t reader)
{
    struct wire_version v = {0};

    db_lease_take(&node.db->files, reader, &v);
    apply(&node, 'e', REWRITE);
    return v;
}

static bool is_readable(uint32_t reader, struct wire_version v)
{
    struct held h = {.sum = v.sum};

    if (!db_lease_pin(&h.pin, &node.db->files, reader, &v))
        return false;
    assert_int_equal(read_all(&h), 0);
    db_pin_end(&h.pin);
    return true;
}

static void test_a_lease_moves_and_ends_before_other_readers(void **state)
{
    struct wire_version versions[6];

    (void)state;
    start(false, 70);
    hold(held);
    for (uint32_t i = 0; i < 6; i++)
        versions[i] = lease(1 + i);
    assert_int_equal(read_all(held), 0);
    assert_false(is_readable(2, versions[1]));
    assert_true(db_lease_verifies(&node.db->files, &versions[1]));
    assert_true(is_readable(5, versions[4]));
    assert_true(is_readable(6, versions[5]));
    assert_true(is_readable(6, lease(6)));
    assert_false(is_readable(6, versions[5]));
    assert_int_equal(state_of(&node).counters.readers_ended, 0);
    for (uint32_t i = 0; i < 6; i++)
        db_lease_release(&node.db->files, 1 + i);
    finish();
}

static uint64_t clock_ns;

static uint64_t clock_read(struct env *e)
{
    (void)e;
    return clock_ns;
}

static void test_an_unused_lease_expires(void **state)
{
    (void)state;
    start(false, 70);
    const struct env_ops *own = node.env->ops;
    struct env_ops ops = *own;
    clock_ns = env_now_ns(node.env);
    ops.now_ns = clock_read;
    node.env->ops = &ops;
    const struct wire_version used = lease(1), unused = lease(2);
    for (int i = 0; i < 4; i++) {
        clock_ns += LIMIT_TRANSACTION_MS / 2 * ENV_MS_NS;
        db_pages_expire(node.db);
        assert_int_equal(is_readable(i == 0, used), i < 2);
        assert_int_equal(is_readable(0, unused), i < 1);
        assert_int_equal(state_of(&node).retained_bytes > 0, i < 2);
    }
    node.env->ops = own;
    finish();
}

static void test_a_full_disk_ends_the_reader_and_not_the_write(void **state)
{
    (void)state;
    start(false, 8);
    hold(held);
    sim_disk_config(node.disk)->quota_bytes = sim_disk_used_bytes(node.disk) + 5 * DB_PAGE_BYTES;
    apply(&node, 'e', REWRITE);
    apply(&node, 'e', REWRITE);
    assert_int_equal(read_all(held), ERR_ABORTED);
    assert_int_equal(state_of(&node).counters.readers_ended, 1);
    finish();
}

static const struct env_ops *real_ops;
static unsigned reads_left;

static int read_after_writes(struct env_file *f, void *dst, size_t len, uint64_t offset,
                             size_t *got)
{
    for (int i = reads_left-- == 0 ? 3 : 0; i > 0; i--)
        apply(&node, 'e', REWRITE);
    return real_ops->file_read(f, dst, len, offset, got);
}

static void test_a_page_moves_while_it_is_read(void **state)
{
    (void)state;
    start(true, 1000);
    struct env_ops ops = *(real_ops = node.env->ops);
    ops.file_read = read_after_writes;
    for (int from_main = 0; from_main < 2; from_main++) {
        if (from_main)
            apply(&node, 'e', REWRITE " WHERE x = 1");
        hold(held);
        reads_left = 10;
        node.env->ops = &ops;
        assert_int_equal(read_all(held), 0);
        node.env->ops = real_ops;
    }
    finish();
}

static void test_no_flipped_bit_leads_to_another_version(void **state)
{
    unsigned found = 0;

    (void)state;
    start(false, 1000);
    for (unsigned i = 0; i < 3; i++) {
        hold(&held[i]);
        apply(&node, 'e', REWRITE);
    }
    struct db_wal *w = &node.db->files.wal;
    const struct slice tables[] = {slice_of(&w->table.pages[11], sizeof(*w->table.pages)),
                                   slice_of(&w->table.older[8], sizeof(*w->table.older))};
    hold(&held[3]);
    for (const struct slice *t = tables; t < tables + 2; t++) {
        for (size_t bit = 0; bit < 8 * t->len; bit++) {
            uint8_t *byte = (uint8_t *)(uintptr_t)t->data + bit / 8;
            *byte ^= (uint8_t)(1U << bit % 8);
            for (unsigned i = 0; i < 4; i++)
                found += read_all(&held[i]) != 0;
            *byte ^= (uint8_t)(1U << bit % 8);
            w->table.is_damaged = false;
        }
    }
    assert_true(found > 400);
    finish();
}

static bool fetch_in_vain(void *ctx, struct db_page_id page, void *dst)
{
    (void)page;
    (void)dst;
    ++*(int *)ctx;
    for (int i = 0; i < 3; i++)
        apply(&node, 'e', REWRITE);
    return false;
}

static void test_a_page_that_moves_after_a_read_error_is_not_damaged(void **state)
{
    uint8_t page[DB_PAGE_BYTES];
    int fetches = 0;

    (void)state;
    start(true, 1000);
    apply(&node, 'e', "SELECT 1"); /* its checkpoint writes the main file */
    hold(held);
    node.db->files.repairer = (struct db_repairer){.fetch = fetch_in_vain, .ctx = &fetches};
    sim_disk_fail_once(node.disk, SIM_ONCE_READ_EIO, 0);
    assert_int_equal(db_pin_read(&held->pin, 10, page, NULL), 0);
    assert_int_equal(fetches, 1);
    finish();
}

static void test_a_read_transaction_keeps_no_large_cache(void **state)
{
    const char *sql = "SELECT sum(length(hex(y))) FROM t";
    struct payload p = payload_make('q', &sql, 1);
    struct db_recording step = {.snapshot_wall_ns = 0};
    struct db_query q = {
        .payload = slice_of(p.bytes, p.len), .step = &step, .sink = &node.last.sink};
    struct db_reader *r;
    int bytes, most;

    (void)state;
    start(true, 1000);
    for (int i = 0; i < 20; i++)
        apply(&node, 'e', ROWS);
    assert_int_equal(db_reader_open(node.db, &r, &node.why), 0);
    for (int i = 0; i < 2; i++) {
        on_reset(q.sink);
        assert_int_equal(db_query(r, &q, &node.why), 0);
        assert_non_null(strstr(node.last.text, "row 2520000\n"));
        (void)sqlite3_db_status(r->conn, SQLITE_DBSTATUS_CACHE_USED, &bytes, &most, 0);
        assert_in_range(bytes, 0, 1024 * 1024);
        apply(&node, 'e', ROWS);
    }
    db_reader_close(r);
    free(p.bytes);
    finish();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_read_transaction_keeps_no_large_cache),
        cmocka_unit_test(test_a_page_that_moves_after_a_read_error_is_not_damaged),
        cmocka_unit_test(test_overlapping_readers_keep_their_states_and_the_wal_stays_short),
        cmocka_unit_test(test_a_page_that_the_file_has_lost_can_be_allocated_and_read_again),
        cmocka_unit_test(test_one_reader_needs_one_copy_of_each_page),
        cmocka_unit_test(test_only_the_oldest_readers_end_at_the_limit),
        cmocka_unit_test(test_a_lease_moves_and_ends_before_other_readers),
        cmocka_unit_test(test_an_unused_lease_expires),
        cmocka_unit_test(test_a_full_disk_ends_the_reader_and_not_the_write),
        cmocka_unit_test(test_a_page_moves_while_it_is_read),
        cmocka_unit_test(test_no_flipped_bit_leads_to_another_version),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
