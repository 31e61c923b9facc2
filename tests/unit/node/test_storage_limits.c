/* test_storage_limits.c — runs one virtual hour of writes on one node. Log, WAL and snapshot stay
 * within their limits, also with a series of stalled readers. A long WAL shrinks again (O11.1). */
#include "node_fixture.h"

enum {
    WRITES = 2 * 3600,
    ROWS = 100,
    WAL_LIMIT_BYTES = 256 * 1024,
    /* A node's directory has the database twice (file and journal, or snapshot and journal), the
     * WAL at its limit (twice that during a snapshot), and log segments. */
    SEGMENT_BYTES = 256 * 1024,
    DISK_BYTES_MAX = 4 * 1024 * 1024,
    WAL_BYTES_MAX = 1024 * 1024,
};

static struct {
    uint64_t wal_bytes; /* the longest */
    uint64_t disk_bytes;
    uint32_t readers, readers_ended;
} seen;

/* ---- a reader that takes one part and no more ------------------------------------------------ */

static void reader_replied(void *ctx, const struct node_answer *a)
{
    (void)ctx;
    seen.readers_ended += !a->more;
}

static void read_now(struct env *e, void *ctx)
{
    struct node_request r = {.f = {.kind = WIRE_QUERY, .timeout_ms = 30000, .in_parts = true}};
    struct buf b;

    (void)e;
    (void)ctx;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str("SELECT b FROM t, (SELECT 1 UNION ALL SELECT 2)"));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(t.a.node, &r, reader_replied, NULL, NULL), 0);
    buf_fini(&b);
    seen.readers++;
}

/* ---- the hour -------------------------------------------------------------------------------- */

static void look(void)
{
    uint64_t used = sim_disk_used_bytes(host_disk(t.a.host));

    const uint64_t wal_bytes = t.a.node->default_db->state.wal_bytes;
    seen.wal_bytes = wal_bytes > seen.wal_bytes ? wal_bytes : seen.wal_bytes;
    seen.disk_bytes = used > seen.disk_bytes ? used : seen.disk_bytes;
}

static void hour(bool on_disk)
{
    char sql[200];

    memset(&t, 0, sizeof(t));
    memset(&seen, 0, sizeof(seen));
    t.on_disk = on_disk;
    world_begin();
    server_init(&t.a, "a", true);
    t.a.config.db.wal_limit_bytes = WAL_LIMIT_BYTES;
    t.a.config.segment_bytes = SEGMENT_BYTES;
    t.a.config.snapshot.entries = 500;
    t.a.config.snapshot.trailing = 100;
    t.a.config.snapshot.wal_bytes = WAL_LIMIT_BYTES;
    t.a.config.snapshot.interval_ms = 1000;
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, b BLOB)");
    for (uint32_t i = 0; i < WRITES; i++) {
        (void)snprintf(sql, sizeof(sql), "INSERT OR REPLACE INTO t VALUES(%u, randomblob(3000))",
                       i % ROWS);
        execute(sql);
        run_ms(490);
        look();
        if (i % 60 == 30)
            assert_true(host_call(t.a.host, read_now, NULL));
    }
    print_message("%s: WAL at most %llu KB, disk at most %llu KB, %u readers\n",
                  on_disk ? "on disk" : "in memory", (unsigned long long)seen.wal_bytes / 1024,
                  (unsigned long long)seen.disk_bytes / 1024, seen.readers);
    assert_in_range(seen.readers, 100, 1000);
    assert_true(seen.readers_ended + 4 >= seen.readers); /* each gets a final reply */
    assert_in_range(seen.disk_bytes, 1, DISK_BYTES_MAX);
    if (on_disk)
        assert_in_range(seen.wal_bytes, 1, WAL_BYTES_MAX);
    assert_in_range(t.a.node->counters.snapshots, 10, 10000);
    world_destroy(t.world);
}

static void test_an_hour_of_writes_in_memory_stays_within_limits(void **state)
{
    (void)state;
    hour(false);
}

static void test_an_hour_of_writes_on_disk_stays_within_limits(void **state)
{
    (void)state;
    hour(true);
}

/* ---- a large spill file ---------------------------------------------------------------------- */

enum { LONG_ROWS = 5000, LONG_BYTES = LONG_ROWS * 4096 };

static void spill_file_seen(void *ctx, const char *path, uint64_t size)
{
    if (strstr(path, "-spill-"))
        *(uint64_t *)ctx += size;
}

static uint64_t spilled_bytes(void)
{
    uint64_t bytes = 0;

    sim_disk_list(host_disk(t.a.host), false, spill_file_seen, &bytes);
    return bytes;
}

static void filled(void)
{
    memset(&t, 0, sizeof(t));
    t.on_disk = true;
    world_begin();
    server_init(&t.a, "a", true);
    t.a.config.db.wal_limit_bytes = WAL_LIMIT_BYTES;
    t.a.config.db.memory = mem_plan_of(UINT64_C(1) << 30);
    t.a.config.db.memory.changed_pages = 0;
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, b BLOB)");
    for (int i = 0; i < 10; i++)
        execute("INSERT INTO t(b) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n "
                "WHERE i<500) SELECT randomblob(4000) FROM n");
    assert_true(spilled_bytes() > LONG_BYTES);
}

static void test_a_snapshot_removes_the_spill_file_without_further_writes(void **state)
{
    (void)state;
    filled();
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    run_ms(10000);
    assert_true(t.snapshot_taken);
    assert_in_range(spilled_bytes(), 0, WAL_LIMIT_BYTES);
    world_destroy(t.world);
}

/* The new pages are stored in the spill file, in the log, and in the journal of the next snapshot. SQLite
 * also needs a temporary file. */
static void test_vacuum_needs_five_times_the_database(void **state)
{
    (void)state;
    filled();
    struct sim_disk *disk = host_disk(t.a.host);
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + (uint64_t)LONG_BYTES / 10 * 52;
    execute("VACUUM");
    assert_int_equal(t.a.node->default_db->state.counters.vacuums.failed, 0);
    run_ms(10000);
    assert_int_equal(t.a.node->default_db->stored.index, t.a.node->default_db->applied_index);
    assert_in_range(spilled_bytes(), 0, WAL_LIMIT_BYTES);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_hour_of_writes_in_memory_stays_within_limits),
        cmocka_unit_test(test_an_hour_of_writes_on_disk_stays_within_limits),
        cmocka_unit_test(test_a_snapshot_removes_the_spill_file_without_further_writes),
        cmocka_unit_test(test_vacuum_needs_five_times_the_database),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
