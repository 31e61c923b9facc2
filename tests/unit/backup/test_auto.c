/* Tests automatic restore and backup in the simulated world (docs/reference/backups.md and
 * reference/backups.md, "Restores"). A node restores the file /store/db and backs its database up to
 * the same file, while its process and its machine crash at random times.
 *
 * After each crash, the backup must be a complete database with the restored row, and no older than
 * before. At the end, the backup must contain the last write. */
#include <rq/backup/auto_backup.h>
#include <rq/backup/auto_restore.h>

#include <env/world.h>
#include <rq/node/health.h>
#include <rq/util/mem.h>
#include <sqlite3.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { SEEDS = 50, CRASHES = 12, CALLS = 300, BYTES_MAX = 1 << 20, WRITE_MS = 150 };

static struct {
    struct world *world;
    struct host *host;
    /* state of the incarnation; lost in a crash */
    struct node *node;
    struct auto_restore *restore;
    struct auto_backup *backup;
    struct env_timer writer;
    uint64_t seed;
    int64_t rows;          /* INSERTs that were sent */
    int64_t rows_answered; /* … that succeeded */
    int64_t rows_stored;   /* in the backup after the last crash */
    bool writes;           /* it continues to write */
} t;

static struct sim_disk *disk(void)
{
    return host_disk(t.host);
}

/* ---- databases outside the node -------------------------------------------------------------- */

static void store_put(void)
{
    sqlite3 *db;
    sqlite3_int64 size = 0;
    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    assert_int_equal(
        sqlite3_exec(db, "CREATE TABLE t(v); INSERT INTO t VALUES('restored')", NULL, NULL, NULL),
        SQLITE_OK);
    unsigned char *bytes = sqlite3_serialize(db, "main", &size, 0);
    assert_non_null(bytes);
    sim_disk_file_put(disk(), "/store/db", bytes, (size_t)size);
    sqlite3_free(bytes);
    sqlite3_close(db);
}

static int64_t number(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *s = NULL;
    int64_t value = -1;
    if (sqlite3_prepare_v2(db, sql, -1, &s, NULL) == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        value = sqlite3_column_int64(s, 0);
    sqlite3_finalize(s);
    return value;
}

/* Rows that were written after the restore, as the backup has them; -1: there is none; -2: it is
 * not whole. */
static int64_t backup_rows(bool durable)
{
    static unsigned char bytes[BYTES_MAX];
    uint64_t size = 0;
    size_t got = 0;
    sqlite3 *db;
    if ((durable ? sim_disk_durable_size : sim_disk_cache_size)(disk(), "/store/db", &size) != 0)
        return -1;
    assert_true(size <= sizeof(bytes));
    if (size < 100 || (durable ? sim_disk_durable_read : sim_disk_cache_read)(
                          disk(), "/store/db", bytes, (size_t)size, 0, &got) != 0)
        return -2;
    bytes[18] = bytes[19] = 1; /* a copy in memory cannot be in WAL mode */
    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    assert_int_equal(sqlite3_deserialize(db, "main", bytes, (sqlite3_int64)size,
                                         (sqlite3_int64)size, SQLITE_DESERIALIZE_READONLY),
                     SQLITE_OK);
    int64_t rows = number(db, "SELECT count(*) FROM t WHERE v = 'restored'") == 1
                       ? number(db, "SELECT count(*) - 1 FROM t")
                       : -2;
    sqlite3_close(db);
    return rows;
}

static void check_invariants(void)
{
    /* After a crash between rename and sync, a power failure can still undo the rename. */
    int64_t rows = backup_rows(true), visible = backup_rows(false);
    if (rows < t.rows_stored || visible < rows || visible > t.rows)
        fail_msg("seed %llu: the backup has %lld of %lld rows", (unsigned long long)t.seed,
                 (long long)rows, (long long)t.rows);
    t.rows_stored = rows;
}

/* ---- the program ----------------------------------------------------------------------------- */

static void answered(void *ctx, const struct node_answer *a)
{
    (void)ctx;
    if (a->rc == 0)
        t.rows_answered++;
}

static void write_one(struct env_timer *timer)
{
    struct node_request r = {.f = {.kind = WIRE_EXECUTE, .timeout_ms = 1000}};
    struct buf b;
    env_timer_arm(timer, WRITE_MS * ENV_MS_NS);
    if (!t.writes)
        return;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str("INSERT INTO t VALUES(random())"));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    t.rows++;
    if (node_submit(t.node, &r, answered, NULL, NULL) != 0)
        t.rows--;
    buf_fini(&b);
}

static void must_not_fail(void *ctx, const char *why)
{
    (void)ctx;
    fail_msg("seed %llu: %s", (unsigned long long)t.seed, why);
}

static void restore_finished(void *ctx)
{
    static const struct auto_backup_config config = {
        .path = "/b.json", .dir = "data", .failed = must_not_fail};
    struct env *e = ctx;
    assert_int_equal(auto_backup_start(e, t.node, &config, &t.backup), 0);
    env_timer_init(&t.writer, e, write_one, NULL);
    env_timer_arm(&t.writer, WRITE_MS * ENV_MS_NS);
}

static void opened(void *ctx, int rc, const char *why)
{
    if (rc != 0)
        must_not_fail(ctx, why);
}

static void measure(void *ctx, struct health *h)
{
    (void)ctx;
    if (t.backup)
        auto_backup_health(t.backup, h);
}

static void node_open(struct env *e)
{
    struct err_text why;
    const struct node_config config = {
        .name = "n",
        .dir = "data",
        .raft_bind = "n:4002",
        .raft_addr = "n:4002",
        .api_url = "http://api",
        .version = "v10",
        .codec = api_codec(),
        .report.health = measure,
        .bootstrap = true,
        .awaits_restore = !auto_restore_is_finished(t.restore),
        .db = {.statement_cache = 4, .cache_pages = 100, .wal_limit_bytes = 1 << 20},
        .segment_bytes = 64 * 1024,
        .heartbeat_timeout_ms = 100,
        .election_timeout_ms = 100,
        .apply_timeout_ms = 1000,
        .reader_count = 2,
        .reader_jobs = 1,
    };
    assert_int_equal(node_create(e, &config, opened, NULL, &t.node, &why), 0);
    auto_restore_node(t.restore, t.node);
}

static void note_entry(void *ctx, const char *path, uint64_t size)
{
    (void)size;
    if (strncmp(path, "data/raft/", strlen("data/raft/")) == 0)
        *(bool *)ctx = true;
}

static void boot(struct env *e, void *ctx)
{
    bool state_found = false;
    (void)ctx;
    t.backup = NULL;
    sim_disk_list(disk(), false, note_entry, &state_found);
    const struct auto_restore_config config = {
        .path = "/r.json",
        .dir = "data",
        .state_found = state_found,
        .failed = must_not_fail,
        .finished = restore_finished,
        .ctx = e,
    };
    assert_int_equal(auto_restore_start(e, &config, &t.restore), 0);
    node_open(e);
}

/* ---- the world ------------------------------------------------------------------------------- */

static void begin(uint64_t seed)
{
    static const char store[] =
        "{\"type\":\"file\",\"timeout\":\"1h\",\"sub\":{\"dir\":\"/store\",\"name\":\"db\"}}";
    static const char out[] = "{\"type\":\"file\",\"interval\":\"200ms\",\"no_compress\":true,"
                              "\"sub\":{\"dir\":\"/store\",\"name\":\"db\"}}";
    struct world_config config;
    memset(&t, 0, sizeof(t));
    t.seed = seed;
    t.writes = true;
    world_config_default(&config, seed);
    t.world = world_create(&config);
    t.host = world_host_add(t.world, "n", NULL);
    store_put();
    sim_disk_file_put(disk(), "/r.json", store, strlen(store));
    sim_disk_file_put(disk(), "/b.json", out, strlen(out));
    host_start(t.host, boot, NULL);
}

static void end(void)
{
    for (int i = 0; i < 200 && t.rows_answered == 0; i++)
        (void)world_run_for(t.world, 100 * ENV_MS_NS);
    if (t.rows_answered == 0)
        fail_msg("seed %llu: the restore does not end", (unsigned long long)t.seed);
    t.writes = false;
    int64_t rows = -1;
    for (int i = 0; i < 200 && (rows < t.rows_answered || i < 10); i++) {
        (void)world_run_for(t.world, 100 * ENV_MS_NS);
        rows = backup_rows(true);
    }
    check_invariants();
    if (rows < t.rows_answered)
        fail_msg("seed %llu: the backup has %lld rows, %lld were written",
                 (unsigned long long)t.seed, (long long)rows, (long long)t.rows_answered);
    world_destroy(t.world);
}

static void test_restore_and_backup(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 5; seed++) {
        begin(seed);
        (void)world_run_for(t.world, 3 * ENV_S_NS);
        assert_true(t.rows_answered > 5);
        end();
    }
}

static void test_crashes_at_any_time(void **state)
{
    struct prng rng;
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        begin(seed);
        world_stream_init(t.world, &rng, "crashes", 0);
        for (int i = 0; i < CRASHES; i++) {
            enum host_crash kind = prng_below(&rng, 2) ? HOST_CRASH_PROCESS : HOST_CRASH_POWER;
            /* soon, to meet the restore; or later, to meet backups; then at any call of the
             * environment */
            (void)world_run_for(t.world, prng_below(&rng, i % 3 ? 150 : 1500) * ENV_MS_NS);
            host_crash_at_call(t.host, kind, 1 + prng_below(&rng, CALLS));
            for (int k = 0; k < 500 && host_up(t.host); k++)
                (void)world_run_for(t.world, 10 * ENV_MS_NS);
            check_invariants();
            host_start(t.host, boot, NULL);
        }
        end();
    }
}

static void kinds_get(struct env *e, void *ctx)
{
    struct health_list list;

    (void)e;
    node_health(t.node, true, &list);
    for (uint32_t i = 0; i < list.count; i++)
        *(uint32_t *)ctx |= 1U << list.items[i].kind;
}

/* Returns one bit for each kind of condition. */
static uint32_t kinds_after(uint64_t minutes)
{
    uint32_t kinds = 0;

    (void)world_run_for(t.world, minutes * 60 * ENV_S_NS);
    assert_true(host_call(t.host, kinds_get, &kinds));
    return kinds;
}

static void begin_with_short_writes(void)
{
    static const char config[] =
        "{\"type\":\"file\",\"interval\":\"1m\",\"verify_interval\":\"2m\","
        "\"sub\":{\"dir\":\"/store\",\"name\":\"out\"}}";
    begin(1);
    sim_disk_file_put(disk(), "/b.json", config, strlen(config));
    (void)world_run_for(t.world, 3 * ENV_S_NS);
    t.writes = false;
}

static void test_a_failing_backup_becomes_old(void **state)
{
    (void)state;
    begin_with_short_writes();
    sim_disk_config(disk())->quota_bytes = 1;
    const uint32_t both = 1U << HEALTH_BACKUP_FAILING | 1U << HEALTH_BACKUP_OLD;
    assert_int_equal(kinds_after(20) & both, 1U << HEALTH_BACKUP_FAILING);
    assert_int_equal(kinds_after(4) & both, both);
    sim_disk_config(disk())->quota_bytes = 0;
    assert_int_equal(kinds_after(6), 0);
    world_destroy(t.world);
}

static void test_damage_is_still_reported_after_its_repair(void **state)
{
    (void)state;
    begin_with_short_writes();
    assert_int_equal(kinds_after(25), 0); /* a backup without changes does not become old */
    sim_disk_file_erase(disk(), "/store/out");
    assert_int_equal(kinds_after(10), 1U << HEALTH_BACKUP_DAMAGED);
    world_destroy(t.world);
}

static struct health measured;

static void measure_once(struct env *e, void *ctx)
{
    measured = (struct health){.env = e, .self = "n"};
    measure(ctx, &measured);
}

/* Returns true if a check raises the condition with this cause, regardless of its delay. */
static bool is_raised(enum health_kind kind, const char *cause)
{
    assert_true(host_call(t.host, measure_once, NULL));
    for (uint32_t i = 0; i < measured.count; i++)
        if (measured.findings[i].kind == kind)
            return strstr(measured.findings[i].cause, cause) != NULL;
    return false;
}

static void raise_await(enum health_kind kind, const char *cause)
{
    for (int i = 0; !is_raised(kind, cause); i++) {
        assert_true(i < 1000);
        (void)world_run_for(t.world, 200 * ENV_MS_NS);
    }
}

static void begin_with_archive(const char *snapshot_interval, const char *verify_interval)
{
    char config[256];

    (void)snprintf(config, sizeof(config),
                   "{\"type\":\"file\",\"archive\":true,\"interval\":\"24h\","
                   "\"archive_snapshot_interval\":\"%s\","
                   "\"verify_interval\":\"%s\",\"sub\":{\"dir\":\"/store\",\"name\":\"out\"}}",
                   snapshot_interval, verify_interval);
    begin(1);
    sim_disk_file_put(disk(), "/b.json", config, strlen(config));
    (void)world_run_for(t.world, 20 * ENV_S_NS);
    assert_false(is_raised(HEALTH_BACKUP_OLD, ""));
    assert_int_equal(measured.count, 0);
}

static char object_path[512];

static void object_find(void *ctx, const char *path, uint64_t size)
{
    (void)size;
    if (strstr(path, "/store/") && strstr(path, *(const char **)ctx))
        (void)snprintf(object_path, sizeof(object_path), "%s", path);
}

static void objects_erase(const char *suffix)
{
    for (;;) {
        object_path[0] = '\0';
        sim_disk_list(disk(), false, object_find, (void *)&suffix);
        if (!object_path[0])
            return;
        sim_disk_file_erase(disk(), object_path);
    }
}

static void test_an_archive_that_stays_behind_is_old(void **state)
{
    (void)state;
    begin_with_archive("24h", "24h");
    sim_disk_config(disk())->quota_bytes = 1;
    raise_await(HEALTH_BACKUP_FAILING, "");
    host_wall_jump(t.host, 10 * 60 * (int64_t)ENV_S_NS);
    assert_false(is_raised(HEALTH_BACKUP_OLD, ""));
    host_wall_jump(t.host, 6 * 60 * (int64_t)ENV_S_NS);
    assert_true(is_raised(HEALTH_BACKUP_OLD, "the log archive lacks"));
    world_destroy(t.world);
}

static void counters_get(struct env *e, void *counters)
{
    (void)e;
    auto_backup_counters(t.backup, counters);
}

static void test_lost_segments_are_uploaded_again_from_the_log(void **state)
{
    (void)state;
    begin_with_archive("5s", "0s");
    objects_erase(".log");
    host_crash(t.host, HOST_CRASH_PROCESS); /* a new leader lists the store */
    host_start(t.host, boot, NULL);
    (void)world_run_for(t.world, 30 * ENV_S_NS);
    struct api_transfers counters = {.archive_gaps = 1};
    (void)host_call(t.host, counters_get, &counters);
    assert_true(counters.archive_index > 0);
    assert_int_equal(counters.archive_gaps, 0);
    assert_false(is_raised(HEALTH_BACKUP_DAMAGED, ""));
    world_destroy(t.world);
}

static void test_a_backup_that_cannot_be_restored_is_old(void **state)
{
    (void)state;
    begin_with_archive("24h", "10s");
    t.writes = false;
    objects_erase(".image");
    raise_await(HEALTH_BACKUP_OLD, "cannot be restored");
    assert_true(is_raised(HEALTH_BACKUP_DAMAGED, "is lost"));
    (void)kinds_after(1);
    assert_false(is_raised(HEALTH_BACKUP_OLD, ""));
    world_destroy(t.world);
}

static void test_a_late_or_failed_verification_is_reported(void **state)
{
    (void)state;
    begin_with_archive("24h", "10s");
    t.writes = false;
    host_wall_jump(t.host, 11 * 3600 * (int64_t)ENV_S_NS);
    assert_false(is_raised(HEALTH_BACKUP_UNVERIFIED, ""));
    host_wall_jump(t.host, 2 * 3600 * (int64_t)ENV_S_NS);
    assert_true(is_raised(HEALTH_BACKUP_UNVERIFIED, "13 hours ago"));
    sim_disk_config(disk())->quota_bytes = 1;
    raise_await(HEALTH_BACKUP_UNVERIFIED, "has failed");
    world_destroy(t.world);
}

static int group_set_up(void **state)
{
    (void)state;
    return db_library_init(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_restore_and_backup),
        cmocka_unit_test(test_a_failing_backup_becomes_old),
        cmocka_unit_test(test_damage_is_still_reported_after_its_repair),
        cmocka_unit_test(test_an_archive_that_stays_behind_is_old),
        cmocka_unit_test(test_lost_segments_are_uploaded_again_from_the_log),
        cmocka_unit_test(test_a_backup_that_cannot_be_restored_is_old),
        cmocka_unit_test(test_a_late_or_failed_verification_is_reported),
        cmocka_unit_test(test_crashes_at_any_time),
    };
    return cmocka_run_group_tests(tests, group_set_up, NULL);
}
