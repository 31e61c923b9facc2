/* test_upload.c — tests the upload of a client's file into the log: its disk usage, and the cleanup
 * after a refusal, a cancel or a shutdown. */
#include "node_fixture.h"
#include "node_load_int.h"
#include "snapshot_taking_int.h"
#include <openssl/sha.h>
#include <sqlite3.h>

enum {
    PIECE_BYTES = 16 * 1024,
    GIVEN_BYTES = 50000,
    ROWS = 1000, /* of a page each */
};

static struct {
    struct slice file;
    size_t given;
    struct node_load *upload;
    uint64_t announced; /* bytes; 0: not */
    uint32_t taken, done;
    int rc;
    bool unknown, empty_last, adds, boots;
    char why[WIRE_TEXT_MAX + 1];
    uint64_t disk_most;
} up;

static struct slice file_small, file_large, file_odd; /* of pages not 4096 bytes large */

static struct slice file_make(int page_bytes, int rows)
{
    sqlite3 *conn;
    sqlite3_int64 len;
    char sql[400];

    (void)snprintf(sql, sizeof(sql),
                   "PRAGMA page_size=%d; CREATE TABLE t(id INTEGER PRIMARY KEY, b);"
                   "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<%d)"
                   "INSERT INTO t(b) SELECT zeroblob(4000) FROM n",
                   page_bytes, rows);
    assert_int_equal(sqlite3_open(":memory:", &conn), SQLITE_OK);
    assert_int_equal(sqlite3_exec(conn, sql, NULL, NULL, NULL), SQLITE_OK);
    unsigned char *bytes = sqlite3_serialize(conn, "main", &len, 0);
    assert_non_null(bytes);
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
    return slice_of(bytes, (size_t)len);
}

/* ---- the requester --------------------------------------------------------------------------- */

static void give_next(void)
{
    size_t left = up.file.len - up.given, part = left < GIVEN_BYTES ? left : GIVEN_BYTES;
    struct slice bytes = slice_of(up.file.data + up.given, part);

    up.given += part;
    node_load_give(up.upload, bytes, up.given == up.file.len);
}

static void upload_taken(void *ctx)
{
    (void)ctx;
    up.taken++;
    assert_int_equal(up.done, 0);
    give_next();
}

static void upload_done(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                        const char *served_by)
{
    (void)ctx;
    (void)served_by;
    up.done++;
    up.rc = rc;
    up.unknown = rc && !wire_changed_nothing(outcome);
    (void)snprintf(up.why, sizeof(up.why), "%s", why ? why : "");
}

static void upload_text(void *ctx, struct slice sql)
{
    assert_true(slice_equal(sql, up.file));
    upload_done(ctx, 0, false, "passed back", NULL);
}

static void begin_now(struct env *e, void *ctx)
{
    const struct node_load_args ask = {.bytes = up.announced,
                                       .boot = up.boots,
                                       .timeout_ms = 30000,
                                       .taken = upload_taken,
                                       .done = upload_done,
                                       .text = up.adds ? upload_text : NULL};
    struct node_load *second;

    (void)e;
    (void)ctx;
    assert_int_equal(node_load_begin(t.a.node, &ask, &up.upload), 0);
    assert_int_equal(node_load_begin(t.a.node, &ask, &second), ERR_BUSY);
}

static void cancel_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    if (up.done == 0)
        node_load_cancel(up.upload);
}

static void file_seen(void *ctx, const char *path, uint64_t size)
{
    if (strstr(path, "/log/") || strstr(path, ".log"))
        *(uint64_t *)ctx += size;
}

/* Beside the log. */
static uint64_t disk_bytes(void)
{
    uint64_t log = 0;

    sim_disk_list(host_disk(t.a.host), false, file_seen, &log);
    return sim_disk_used_bytes(host_disk(t.a.host)) - log;
}

static void upload_start(struct slice file, bool announced)
{
    memset(&up, 0, sizeof(up));
    up.file = file;
    up.announced = announced ? file.len : 0;
    assert_true(host_call(t.a.host, begin_now, NULL));
}

static void upload_wait(void)
{
    for (int i = 0; i < 100000 && (up.done == 0 || t.a.node->loads->at[0]); i++) {
        (void)world_run_for(t.world, ENV_MS_NS / 2);
        uint64_t now = disk_bytes();
        up.disk_most = now > up.disk_most ? now : up.disk_most;
    }
    assert_int_equal(up.done, 1);
    assert_null(t.a.node->loads->at[0]);
}

static void upload_file(struct slice file, bool announced)
{
    upload_start(file, announced);
    upload_wait();
}

static void left_seen(void *ctx, const char *path, uint64_t size)
{
    (void)size;
    *(uint32_t *)ctx +=
        strstr(path, "rqlite-load-") || (strstr(path, ".load") && !strstr(path, "/0000"));
}

static void expect_nothing_left(void)
{
    uint32_t left = 0;

    sim_disk_list(host_disk(t.a.host), false, left_seen, &left);
    assert_int_equal(left, 0);
}

/* ---- a node ---------------------------------------------------------------------------------- */

static struct slice no_error(struct slice body)
{
    (void)body;
    return slice_of(NULL, 0);
}

static struct node_codec codec_here;

static void node_start(bool on_disk)
{
    memset(&t, 0, sizeof(t));
    t.on_disk = on_disk;
    world_begin();
    if (!file_small.data) { /* SQLite is set up now */
        file_small = file_make(4096, 300);
        file_large = file_make(4096, ROWS);
        file_odd = file_make(1024, 100);
    }
    server_init(&t.a, "a", true);
    codec_here = codec;
    codec_here.error_of = no_error;
    t.a.config.codec = &codec_here;
    t.a.config.load.chunk_bytes = PIECE_BYTES;
    t.a.config.load.text_bytes = 20;
    t.a.config.snapshot.trailing = 10;
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
}

/* The database that was loaded takes writes. */
static void expect_table(void)
{
    execute("INSERT INTO t(b) VALUES('later')");
}

/* The data is on disk once as the received file, and once in the journal of the snapshot (only
 * partly for a large file). */
static void test_the_received_file_is_not_copied(void **state)
{
    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        node_start(on_disk);
        upload_file(file_large, true);
        assert_int_equal(up.rc, 0);
        run_ms(20000);
        uint64_t before = disk_bytes();
        upload_file(file_large, on_disk);
        assert_int_equal(up.rc, 0);
        print_message("%s: %llu KB, then at most %llu KB\n", on_disk ? "on disk" : "in memory",
                      (unsigned long long)before / 1024, (unsigned long long)up.disk_most / 1024);
        assert_true(up.disk_most <= before + up.file.len * 9 / 4);
        expect_table();
        expect_nothing_left();
        world_destroy(t.world);
    }
}

static void test_a_file_with_another_page_size_is_rewritten(void **state)
{
    (void)state;
    node_start(true);
    upload_file(file_odd, true);
    assert_int_equal(up.rc, 0);
    expect_table();
    expect_nothing_left();
    world_destroy(t.world);
}

/* ---- what is refused ------------------------------------------------------------------------- */

static void expect_refused(int rc, const char *message)
{
    assert_int_equal(up.rc, rc);
    assert_false(up.unknown);
    if (!strstr(up.why, message))
        fail_msg("not \"%s\": %s", message, up.why);
    expect_nothing_left();
}

static void test_without_space_nothing_changes(void **state)
{
    (void)state;
    for (int announced = 0; announced < 2; announced++) {
        node_start(false);
        upload_file(file_small, true);
        assert_int_equal(up.rc, 0);
        run_ms(5000);
        struct sim_disk *disk = host_disk(t.a.host);
        sim_disk_config(disk)->foreign_bytes = UINT64_C(4) << 30; /* so it has the whole reserve */
        sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + LIMIT_DISK_RESERVE_BYTES +
                                             (announced ? file_large.len : 0) - 4096;
        if (!announced)
            sim_disk_config(disk)->quota_bytes -= LIMIT_DISK_RESERVE_BYTES / 2;
        upload_file(file_large, announced);
        expect_refused(ERR_NOSPC, "loading needs");
        assert_true(up.taken == 0);
        sim_disk_config(disk)->quota_bytes = 0;
        expect_table();
        world_destroy(t.world);
    }
}

static bool before_step(void *step)
{
    if (*(enum snapshot_step *)step == SNAPSHOT_IDLE)
        return t.a.node->default_db->snapshot->replace.step != REPLACE_APPLY;
    const struct node *n = t.a.node;

    return n->default_db->snapshot->replace.step == REPLACE_IDLE ||
           n->default_db->snapshot->taking->take.step != *(enum snapshot_step *)step;
}

static void read_now(struct env *e, void *ctx)
{
    struct node_request r = {
        .f = {.kind = WIRE_QUERY, .level = WIRE_LEVEL_NONE, .timeout_ms = 1000}};
    struct buf b;

    (void)e;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(ctx));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(t.a.node, &r, replied, NULL, NULL), 0);
    buf_fini(&b);
}

static void expect_read(const char *sql)
{
    uint32_t before = t.answered;

    assert_true(host_call(t.a.host, read_now, (void *)(uintptr_t)sql));
    run_ms(500);
    assert_int_equal(t.answered, before + 1);
}

/* The load is committed, but the snapshot that must precede it fails (WRITE) or cannot end (COPY),
 * or the files of the new database do not fit (IDLE). */
static void test_a_load_that_waits_for_space_blocks_neither_reads_nor_the_cluster(void **state)
{
    enum snapshot_step steps[] = {SNAPSHOT_WRITE, SNAPSHOT_COPY, SNAPSHOT_IDLE, SNAPSHOT_IDLE};

    (void)state;
    for (int i = 0; i < 4; i++) {
        node_start(i == 3);
        server_init(&t.b, "b", false);
        start_and_join(&t.b);
        execute("CREATE TABLE old(a)");
        upload_start(file_small, true);
        (void)world_run_while(t.world, 10 * ENV_S_NS, before_step, &steps[i]);
        assert_false(before_step(&steps[i]));
        struct sim_disk *disk = host_disk(t.a.host);
        sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk);
        run_ms(3000);
        expect_read("SELECT * FROM old");
        assert_int_equal(up.done, 1);
        assert_true(up.unknown);
        assert_non_null(strstr(up.why, "no space left on device"));
        assert_int_equal(t.b.node->view.role, RAFT_LEADER);
        sim_disk_config(disk)->quota_bytes = 0;
        run_ms(5000);
        expect_read("SELECT * FROM t");
        assert_int_equal(t.a.node->default_db->applied_index, t.b.node->default_db->applied_index);
        world_destroy(t.world);
    }
}

static bool before_chunks(void *ctx)
{
    (void)ctx;
    return t.a.node->default_db->state.load_bytes_since_snapshot == 0;
}

static void test_a_load_that_loses_its_leader_names_a_slow_disk(void **state)
{
    (void)state;
    node_start(false);
    server_init(&t.b, "b", false);
    start_and_join(&t.b);
    upload_start(file_large, true);
    (void)world_run_while(t.world, 10 * ENV_S_NS, before_chunks, NULL);
    sim_disk_config(host_disk(t.a.host))->sync_ns = 5 * ENV_S_NS;
    host_crash(t.b.host, HOST_CRASH_PROCESS); /* otherwise the load would continue */
    run_ms(60000);
    assert_int_equal(up.rc, ERR_NOT_READY);
    assert_non_null(strstr(up.why, "for one sync"));
    world_destroy(t.world);
}

/* ---- costs in a cluster ---------------------------------------------------------------------- */

static struct server *const servers[] = {&t.a, &t.b, &t.c};
static struct {
    uint64_t written, used_most;
} cost[3];

static uint64_t bytes_written(const struct server *s)
{
    struct sim_disk_stat stat;

    sim_disk_stat(host_disk(s->host), &stat);
    return stat.bytes_written;
}

/* The limits are small, in proportion to the files. */
static void cluster_start(void)
{
    node_start(true); /* makes the files */
    world_destroy(t.world);
    memset(&t, 0, sizeof(t));
    t.on_disk = true;
    t.segment_bytes = 256 * 1024;
    world_begin();
    for (int i = 0; i < 3; i++) {
        struct node_config *c = &servers[i]->config;
        server_init(servers[i], (const char[]){(char)('a' + i), 0}, i == 0);
        c->codec = &codec_here;
        c->load.chunk_bytes = c->db.delta_bytes = PIECE_BYTES;
        c->unpublished_bytes = 4 * PIECE_BYTES;
        c->snapshot.trailing = 1000;
        c->db.limits = c->limits = (struct limits){.load_bytes_since_snapshot = 256 * 1024,
                                                   .load_ahead_bytes = 768 * 1024,
                                                   .log_trailing_bytes = 512 * 1024,
                                                   .vacuum_file_bytes = 1024 * 1024};
    }
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    start_and_join(&t.b);
    start_and_join(&t.c);
}

/* Runs until all nodes have installed a file from the log. */
static void costs_measure(void)
{
    const uint64_t before = t.a.node->default_db->applied_index;

    for (int i = 0; i < 3; i++) {
        cost[i].written = bytes_written(servers[i]);
        cost[i].used_most = 0;
    }
    for (int ms = 0, done = 0; done < 3; ms++) {
        assert_true(ms < 200000);
        run_ms(1);
        done = 0;
        for (int i = 0; i < 3; i++) {
            const struct node *n = servers[i]->node;
            uint64_t used = sim_disk_used_bytes(host_disk(servers[i]->host));
            cost[i].used_most = used > cost[i].used_most ? used : cost[i].used_most;
            done += n->default_db->snapshot->replace.index > before &&
                    n->default_db->applied_index >= n->default_db->snapshot->replace.index;
            assert_int_equal(n->counters.installs, 0);
        }
    }
    run_ms(1000);
    for (int i = 0; i < 3; i++) {
        cost[i].written = bytes_written(servers[i]) - cost[i].written;
        assert_int_equal(servers[i]->node->default_db->state.checksum,
                         t.a.node->default_db->state.checksum);
        print_message("%s: %llu KB written, at most %llu KB used\n", servers[i]->name,
                      (unsigned long long)cost[i].written / 1024,
                      (unsigned long long)cost[i].used_most / 1024);
    }
}

static void test_a_load_is_written_twice_and_a_vacuum_needs_one_more_file(void **state)
{
    (void)state;
    cluster_start();
    const struct slice file = file_make(4096, 3 * ROWS);
    upload_start(file, true);
    costs_measure();
    /* The log grows by up to two segments while its compaction waits for the catalog. */
    for (int i = 0; i < 3; i++) {
        assert_in_range(cost[i].written, file.len, file.len * 22 / 10 + t.segment_bytes);
        assert_in_range(cost[i].used_most, file.len, file.len * 12 / 10 + 2 * t.segment_bytes);
    }
    execute("DELETE FROM t WHERE id=1");
    const uint32_t answered = t.answered;
    assert_true(host_call(t.a.host, execute_now, (void *)(uintptr_t)"VACUUM"));
    assert_true(host_call(t.a.host, execute_now, (void *)(uintptr_t)"CREATE TABLE later(a)"));
    costs_measure();
    for (int i = 0; i < 3; i++)
        assert_in_range(cost[i].used_most, file.len, file.len * (i == 0 ? 33 : 23) / 10);
    assert_int_equal(t.answered, answered + 2);
    execute("INSERT INTO later SELECT count(*) FROM t");
    world_destroy(t.world);
    sqlite3_free((void *)(uintptr_t)file.data);
}

static void test_a_slow_follower_needs_no_snapshot(void **state)
{
    (void)state;
    cluster_start();
    sim_disk_config(host_disk(t.c.host))->ns_per_kib = ENV_MS_NS / 16;
    t.a.node->config.apply_timeout_ms = 1; /* the leader delays chunks for longer */
    upload_start(file_large, true);
    costs_measure();
    assert_true(host_call(t.a.host, execute_now, (void *)(uintptr_t)"VACUUM"));
    costs_measure();
    world_destroy(t.world);
}

static bool chunks_wait(void)
{
    return strcmp(write_admission_status(t.a.node), "snapshot") == 0;
}

static void test_the_status_shows_a_load_that_waits_for_a_snapshot(void **state)
{
    (void)state;
    cluster_start();
    t.a.node->config.limits.load_ahead_bytes = 1; /* too little to start a snapshot */
    upload_start(file_large, true);
    for (int ms = 0; ms < 5000 && !chunks_wait(); ms++)
        run_ms(1);
    assert_true(chunks_wait());
    assert_true(host_call(t.a.host, cancel_now, NULL));
    run_ms(1000);
    assert_string_equal(write_admission_status(t.a.node), "none");
    world_destroy(t.world);
}

static bool before_index(void *index)
{
    return t.a.node->default_db->applied_index < *(uint64_t *)index;
}

static void test_a_load_continues_after_a_loss_of_the_quorum(void **state)
{
    (void)state;
    for (uint64_t part = 0; part <= 2; part++) {
        cluster_start();
        const uint64_t first = t.a.node->default_db->applied_index,
                       chunks = file_small.len / PIECE_BYTES;
        uint64_t index = first + 2 + (chunks - 8) * part / 2;
        upload_start(file_small, true);
        (void)world_run_while(t.world, 10 * ENV_S_NS, before_index, &index);
        host_crash(t.b.host, HOST_CRASH_PROCESS);
        host_crash(t.c.host, HOST_CRASH_PROCESS);
        run_ms(10000);
        assert_int_not_equal(t.a.node->view.role, RAFT_LEADER);
        assert_int_equal(up.done, 0);
        host_start(t.b.host, boot, &t.b);
        upload_wait();
        assert_int_equal(up.rc, 0);
        assert_in_range(t.a.node->default_db->applied_index - first, chunks,
                        chunks + 3 * LIMIT_LOAD_WINDOW);
        expect_table();
        world_destroy(t.world);
    }
}

static void test_pages_of_zeros_are_not_written(void **state)
{
    sqlite3 *conn;
    sqlite3_int64 len;

    (void)state;
    cluster_start();
    assert_int_equal(sqlite3_open(":memory:", &conn), SQLITE_OK);
    assert_int_equal(sqlite3_exec(conn,
                                  "PRAGMA secure_delete=ON; CREATE TABLE t(b);"
                                  "INSERT INTO t VALUES(zeroblob(8000000)); DELETE FROM t",
                                  NULL, NULL, NULL),
                     SQLITE_OK);
    unsigned char *bytes = sqlite3_serialize(conn, "main", &len, 0);
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
    upload_start(slice_of(bytes, (size_t)len), true);
    costs_measure();
    for (int i = 0; i < 3; i++)
        assert_in_range(cost[i].written, 1, up.file.len / 5);
    execute("INSERT INTO t VALUES(zeroblob(100000))");
    world_destroy(t.world);
    sqlite3_free(bytes);
}

static void test_a_follower_without_space_refuses_a_load(void **state)
{
    (void)state;
    cluster_start();
    struct sim_disk *disk = host_disk(t.c.host);
    const uint64_t index = t.a.node->view.last_index;
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + file_large.len / 2;
    for (int announced = 0; announced < 2; announced++) {
        upload_file(file_large, announced);
        expect_refused(ERR_NOSPC, "node c has");
        assert_int_equal(up.taken == 0, announced);
        assert_int_equal(t.a.node->view.last_index, index);
    }
    world_destroy(t.world);
}

static bool before_half(void *ctx)
{
    (void)ctx;
    return sim_disk_used_bytes(host_disk(t.b.host)) < cost[1].used_most + file_large.len / 2;
}

static void test_an_interrupted_vacuum_frees_its_space(void **state)
{
    (void)state;
    cluster_start();
    upload_start(file_large, true);
    costs_measure();
    const uint64_t checksum = t.b.node->default_db->state.checksum;
    assert_true(host_call(t.a.host, execute_now, (void *)(uintptr_t)"VACUUM"));
    (void)world_run_while(t.world, 10 * ENV_S_NS, before_half, NULL);
    assert_false(before_half(NULL));
    host_crash(t.a.host, HOST_CRASH_PROCESS);
    run_ms(10000);
    assert_int_equal(t.b.node->default_db->state.checksum, checksum);
    assert_int_equal(snapshot_store_now(t.b.node->default_db->snapshot->stored.store)
                         ->set[SNAPSHOT_LOAD]
                         .page_count,
                     0);
    world_destroy(t.world);
}

/* The main file of a database in WAL mode whose tables are all in its -wal file. */
static void unused_make(uint8_t page[4096])
{
    sqlite3 *conn;

    assert_int_equal(sqlite3_open(":memory:", &conn), SQLITE_OK);
    assert_int_equal(sqlite3_exec(conn, "PRAGMA user_version=1", NULL, NULL, NULL), SQLITE_OK);
    unsigned char *bytes = sqlite3_serialize(conn, "main", NULL, 0);
    memcpy(page, bytes, 4096);
    page[18] = page[19] = 2;
    sqlite3_free(bytes);
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
}

static void test_a_file_that_is_no_database_is_refused(void **state)
{
    static uint8_t bytes[100000];

    (void)state;
    node_start(false);
    upload_file(file_small, true);
    memset(bytes, 'x', sizeof(bytes));
    upload_file(slice_of(bytes, sizeof(bytes)), true);
    expect_refused(ERR_SQL, "line 1: near");
    memcpy(bytes, file_small.data, sizeof(bytes)); /* the rest is missing */
    upload_file(slice_of(bytes, sizeof(bytes)), false);
    expect_refused(ERR_INVALID, "");
    upload_file(slice_of(bytes, 20), false);
    expect_refused(ERR_INVALID, "");
    unused_make(bytes);
    upload_file(slice_of(bytes, 4096), false);
    expect_refused(ERR_INVALID, "VACUUM INTO");
    expect_table();
    world_destroy(t.world);
}

/* Another node may have data that this one lacks. */
static void test_only_a_leader_knows_that_the_database_is_empty(void **state)
{
    static uint8_t page[4096];

    (void)state;
    cluster_start();
    host_crash(t.b.host, HOST_CRASH_PROCESS);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    run_ms(10000);
    unused_make(page);
    upload_file(slice_of(page, sizeof(page)), false);
    expect_refused(ERR_INVALID, "VACUUM INTO");
    world_destroy(t.world);
}

/* ---- the end, at any time -------------------------------------------------------------------- */

static void test_canceled_at_any_time_it_leaves_nothing(void **state)
{
    uint32_t canceled = 0, installed = 0;

    (void)state;
    node_start(true);
    upload_file(file_small, true);
    for (uint64_t us = 0; installed < 3 && us < 1000000; us += 1 + us / 10) {
        upload_start(us % 2 ? file_small : file_odd, us % 3 == 0);
        (void)world_run_for(t.world, us * 1000);
        if (up.done == 0)
            canceled++;
        else
            installed++;
        assert_true(host_call(t.a.host, cancel_now, NULL));
        for (int i = 0; i < 20000 && t.a.node->loads->at[0]; i++)
            run_ms(1);
        assert_null(t.a.node->loads->at[0]);
        assert_in_range(up.done, 0, 1);
        run_ms(50);
        expect_nothing_left();
        expect_table();
    }
    print_message("%u canceled, %u were over before\n", canceled, installed);
    assert_true(canceled > 50);
    assert_true(installed == 3);
    world_destroy(t.world);
}

static bool stopped;

static void stop_done(void *ctx)
{
    (void)ctx;
    stopped = true;
}

static void stop_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    node_stop(t.a.node, stop_done, NULL);
}

static void test_a_node_that_stops_ends_it(void **state)
{
    (void)state;
    uint32_t ended = 0;

    for (uint64_t us = 10; us < 300000; us = us * 3 / 2) {
        node_start(false);
        upload_file(file_small, true);
        upload_start(file_small, true);
        (void)world_run_for(t.world, us * 1000);
        bool before = up.done > 0;
        stopped = false;
        assert_true(host_call(t.a.host, stop_now, NULL));
        for (int i = 0; i < 20000 && !stopped; i++)
            run_ms(1);
        assert_true(stopped);
        assert_int_equal(up.done, 1);
        ended += !before && up.rc != 0;
        expect_nothing_left();
        world_destroy(t.world);
    }
    assert_true(ended > 3);
}

static void loads_stop_now(struct env *, void *)
{
    node_load_stop(t.a.node);
}

static void test_a_stop_does_not_deny_an_installed_file(void **)
{
    node_start(true);
    memset(&up, 0, sizeof(up));
    up.file = file_small;
    up.boots = true;
    assert_true(host_call(t.a.host, begin_now, NULL));
    while (up.done == 0 && t.a.node->loads->at[0]->phase != LOAD_INSTALLED)
        (void)world_run_for(t.world, ENV_MS_NS / 100);
    assert_int_equal(up.done, 0); /* it waits for its snapshot */
    assert_true(host_call(t.a.host, loads_stop_now, NULL));
    upload_wait();
    assert_int_equal(up.rc, ERR_CANCELED);
    assert_true(up.unknown);
    expect_table();
    world_destroy(t.world);
}

/* ---- SQL text -------------------------------------------------------------------------------- */

static const char text_create[] = "CREATE TABLE added(x);\nINSERT INTO added SELECT id FROM t;";

static void text_start(const char *sql)
{
    memset(&up, 0, sizeof(up));
    up.file = slice_str(sql);
    up.adds = true;
    assert_true(host_call(t.a.host, begin_now, NULL));
}

static void text_add(const char *sql)
{
    text_start(sql);
    upload_wait();
}

static uint64_t loads(void)
{
    return t.a.node->default_db->state.counters.loads;
}

static void test_a_large_text_is_executed_on_a_copy(void **state)
{
    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        node_start(on_disk);
        upload_file(file_small, true);
        text_add("SELECT 1");
        assert_string_equal(up.why, "passed back");
        text_add("DROP TABLE t;\n\nINSERT INTO missing VALUES(1);");
        expect_refused(ERR_SQL, "line 3: no such table: missing");
        text_add("ATTACH 'other' AS other;");
        expect_refused(ERR_SQL, "ATTACH is not supported");
        assert_int_equal(loads(), 1);
        text_add(text_create);
        assert_int_equal(up.rc, 0);
        text_add(text_create);
        expect_refused(ERR_SQL, "table added already exists");
        world_destroy(t.world);
    }
}

static void test_a_text_canceled_at_any_time_leaves_nothing(void **state)
{
    (void)state;
    node_start(false);
    upload_file(file_small, true);
    for (uint64_t ns = 1000; up.done == 0 || ns == 1000; ns += ns / 4) {
        text_start("CREATE TABLE IF NOT EXISTS added(x);");
        (void)world_run_for(t.world, ns);
        assert_true(host_call(t.a.host, cancel_now, NULL));
        run_ms(1000);
        assert_null(t.a.node->loads->at[0]);
        assert_int_equal(database_gate_count(t.a.node->default_db, USER_BACKUP), 0);
        expect_nothing_left();
    }
    assert_int_equal(up.rc, 0);
    world_destroy(t.world);
}

/* ---- suspended loads ------------------------------------------------------------------------- */

static struct node_load_args resumable;

static void resumable_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    up.done = 0;
    up.given = resumable.offset;
    resumable.bytes = up.file.len - up.given;
    assert_int_equal(node_load_begin(t.a.node, &resumable, &up.upload), 0);
}

static void suspend_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    resumable.offset = node_load_suspend(t.a.node, &resumable);
    resumable.bytes = 0;
    if (resumable.offset == 0)
        return;
    assert_int_equal(resumable.offset, up.given);
    assert_int_equal(up.rc, ERR_BUSY);
    struct node_load_args wrong[] = {resumable, resumable, resumable, resumable};
    wrong[0].user = slice_str("other");
    wrong[1].sha256[31] ^= 1;
    wrong[2].offset--;
    wrong[3].bytes = up.file.len;
    for (int i = 0; i < 4; i++)
        assert_int_equal(node_load_begin(t.a.node, &wrong[i], &up.upload), ERR_NOT_FOUND);
    assert_int_equal(node_load_suspend(t.a.node, &wrong[0]), 0);
}

/* Returns false if that was too early or too late; the load has then ended. */
static bool suspend_after(struct slice file, uint64_t ns)
{
    up.file = file;
    resumable = (struct node_load_args){.resumable = true,
                                        .timeout_ms = 3000,
                                        .taken = upload_taken,
                                        .done = upload_done,
                                        .text = upload_text};
    (void)SHA256(file.data, file.len, resumable.sha256);
    assert_true(host_call(t.a.host, resumable_now, NULL));
    (void)world_run_for(t.world, ns);
    assert_true(host_call(t.a.host, suspend_now, NULL));
    if (resumable.offset == 0)
        upload_wait();
    return resumable.offset > 0;
}

static void test_a_suspended_load_continues_or_is_replaced_or_expires(void **state)
{
    uint32_t turn = 0, partial = 0, complete = 0;

    (void)state;
    node_start(true);
    for (uint64_t ns = 20000; ns < 200 * ENV_MS_NS; ns += ns / 40, turn++) {
        const uint64_t before = loads();
        if (!suspend_after(turn % 3 ? file_odd : slice_str("CREATE TABLE IF NOT EXISTS t(b);"), ns))
            continue;
        ++*(resumable.offset < up.file.len ? &partial : &complete);
        if (turn % 4 < 2)
            run_ms(turn % 4 ? 2000 : 4000);
        assert_int_equal(loads(), before);
        if (turn % 4 == 0) {
            assert_null(t.a.node->loads->at[0]);
        } else {
            resumable.offset = turn % 4 == 3 ? 0 : resumable.offset;
            assert_true(host_call(t.a.host, resumable_now, NULL));
            upload_wait();
            assert_int_equal(up.rc, 0);
            assert_int_equal(loads(), before + 1);
        }
        expect_nothing_left();
    }
    assert_in_range(partial, 4, turn);
    assert_in_range(complete, 12, turn);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_received_file_is_not_copied),
        cmocka_unit_test(test_a_file_with_another_page_size_is_rewritten),
        cmocka_unit_test(test_without_space_nothing_changes),
        cmocka_unit_test(test_a_load_that_waits_for_space_blocks_neither_reads_nor_the_cluster),
        cmocka_unit_test(test_a_load_that_loses_its_leader_names_a_slow_disk),
        cmocka_unit_test(test_a_load_is_written_twice_and_a_vacuum_needs_one_more_file),
        cmocka_unit_test(test_a_slow_follower_needs_no_snapshot),
        cmocka_unit_test(test_the_status_shows_a_load_that_waits_for_a_snapshot),
        cmocka_unit_test(test_a_load_continues_after_a_loss_of_the_quorum),
        cmocka_unit_test(test_pages_of_zeros_are_not_written),
        cmocka_unit_test(test_a_follower_without_space_refuses_a_load),
        cmocka_unit_test(test_an_interrupted_vacuum_frees_its_space),
        cmocka_unit_test(test_a_file_that_is_no_database_is_refused),
        cmocka_unit_test(test_only_a_leader_knows_that_the_database_is_empty),
        cmocka_unit_test(test_canceled_at_any_time_it_leaves_nothing),
        cmocka_unit_test(test_a_suspended_load_continues_or_is_replaced_or_expires),
        cmocka_unit_test(test_a_node_that_stops_ends_it),
        cmocka_unit_test(test_a_stop_does_not_deny_an_installed_file),
        cmocka_unit_test(test_a_large_text_is_executed_on_a_copy),
        cmocka_unit_test(test_a_text_canceled_at_any_time_leaves_nothing),
    };
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    sqlite3_free((void *)(uintptr_t)file_small.data);
    sqlite3_free((void *)(uintptr_t)file_large.data);
    sqlite3_free((void *)(uintptr_t)file_odd.data);
    return failed;
}
