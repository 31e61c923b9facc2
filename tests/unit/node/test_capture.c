/* Tests the delivery of changes by three nodes in the simulated world (docs/reference/changes.md).
 * The endpoint is slow, fails, and loses replies. Nodes crash at any call of the environment, are
 * cut off, and install snapshots. RQ_CAPTURE_SEEDS sets the number of runs.
 *
 * Each committed write inserts the next rowid, so the first copies of the events must have the
 * rowids 1, 2, 3, … Rows that are rolled back contain "undone". */
#include "node_client.h"

#include <rq/node/webhook.h>
#include <rq/util/text.h>

enum { SEEDS = 2, ROUNDS = 10, ROWS_MAX = 4096, CALLS = 400 };

static struct server *const servers[] = {&t.a, &t.b, &t.c};
static struct {
    uint64_t seed;
    struct prng rng;
    uint64_t fail_percent;
    uint64_t rows, copies, gaps;
    uint64_t index_of[ROWS_MAX];
    bool gap_allowed, last_seen;
    struct cdc_config configs[3];
    struct cdc_reader reader; /* on node c */
    uint64_t reader_row;      /* the last one that it received; 0: none since missing entries */
} k;

/* Returns the next row id before `end` and moves *p behind it; 0: none. An entry has several. */
static uint64_t rowid_next(const char **p, const char *end)
{
    const char *at = strstr(*p, "\"new_row_id\":");

    if (!at || (end && at > end))
        return 0;
    *p = at + strlen("\"new_row_id\":");
    return strtoull(*p, NULL, 10);
}

static void row_receive(uint64_t row, uint64_t index)
{
    assert_true(row < ROWS_MAX);
    if (row <= k.rows ? k.index_of[row] != index : row != k.rows + 1 && k.gaps == 0)
        fail_msg("seed %llu: after row %llu: row %llu", (unsigned long long)k.seed,
                 (unsigned long long)k.rows, (unsigned long long)row);
    k.copies += row <= k.rows;
    k.rows = row > k.rows ? row : k.rows;
    k.index_of[row] = index;
}

static void receive(struct slice body)
{
    char text[16384];

    (void)snprintf(text, sizeof(text), "%.*s", (int)body.len, (const char *)body.data);
    if (strstr(text, "undone") || (strstr(text, "GAP") && !k.gap_allowed))
        fail_msg("seed %llu: %s", (unsigned long long)k.seed, text);
    if (strstr(text, "GAP")) {
        k.gaps++;
        return;
    }
    for (const char *p = text; (p = strstr(p + 1, "{\"index\":")) != NULL;) {
        const char *end = strstr(p + 1, "{\"index\":");
        uint64_t index = cdc_line_index(slice_str(p));
        for (uint64_t row; (row = rowid_next(&p, end)) != 0;)
            row_receive(row, index);
    }
    k.last_seen |= strstr(text, "last") != NULL;
}

static int post(void *ctx, [[maybe_unused]] uint64_t cluster_id, struct slice body,
                const atomic_bool *cancel, struct err_text *why)
{
    struct env *e = host_env(((struct server *)ctx)->host);

    (void)cancel;
    env_job_computed(e, prng_below(&k.rng, 300 * 1000)); /* up to 30 ms */
    if (prng_below(&k.rng, 100) < k.fail_percent)
        return err_set(why, ERR_REFUSED, "503");
    receive(body);
    (void)env_now_ns(e); /* the node can crash here */
    return prng_below(&k.rng, 100) < k.fail_percent ? err_set(why, ERR_TIMEOUT, "no reply") : 0;
}

/* A consumer of the change stream, which continues after each restart of its node. */
static void consume(struct cdc_reader *r, const struct cdc_chunk *chunk)
{
    for (struct slice lines = chunk->lines; lines.len > 0;) {
        const struct slice line = text_cut(&lines, '\n');
        char text[16384];
        (void)snprintf(text, sizeof(text), "%.*s", (int)line.len, (const char *)line.data);
        const char *p = text;
        for (uint64_t row; (row = rowid_next(&p, NULL)) != 0; k.reader_row = row)
            assert_true(k.reader_row == 0 || row == k.reader_row + 1);
    }
    k.reader_row = chunk->missing ? 0 : k.reader_row;
    r->after = chunk->through;
    cdc_read(t.c.node->default_db->capture.cdc, r);
}

static void boot_capturing(struct env *e, void *ctx)
{
    struct server *s = ctx;

    boot(e, s);
    (void)node_capture_enable(s->node, &k.configs[host_index(s->host)]);
    if (s != &t.c)
        return;
    k.reader.done = consume;
    list_init(&k.reader.link);
    cdc_read(s->node->default_db->capture.cdc, &k.reader);
}

static void ignore(void *ctx, const struct node_answer *a)
{
    (void)ctx;
    (void)a;
}

static void write_submit(struct env *e, void *sql)
{
    struct server *s = servers[host_index(host_of_env(e))];
    struct node_request r = {.f = {.kind = WIRE_EXECUTE, .timeout_ms = 500}};
    struct buf b;

    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, WIRE_CMD_TRANSACTION, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    (void)!node_submit(s->node, &r, ignore, NULL, NULL);
    buf_fini(&b);
}

static void write_some(int count)
{
    static char sql[][80] = {"INSERT INTO t VALUES(1)", "INSERT INTO t VALUES(2)",
                             "INSERT INTO t SELECT count(*) FROM t",
                             "INSERT INTO t VALUES('undone'); INSERT INTO t VALUES(NULL)",
                             "INSERT OR ROLLBACK INTO t VALUES('undone'),(NULL)"};

    for (int i = 0; i < count; i++) {
        struct server *s = servers[prng_below(&k.rng, 3)];
        (void)host_call(s->host, write_submit, sql[prng_below(&k.rng, 5)]);
        run_ms(prng_below(&k.rng, 2) * 60);
    }
}

static void begin(uint64_t seed)
{
    memset(&t, 0, sizeof(t));
    memset(&k, 0, sizeof(k));
    k.seed = seed;
    prng_init(&k.rng, seed);
    t.statements_may_fail = true;
    t.on_disk = seed % 2 == 0;
    world_begin();
    for (int i = 0; i < 3; i++) {
        struct server *s = servers[i];
        k.configs[i] = (struct cdc_config){.post = post,
                                           .ctx = s,
                                           .batch_size = 3,
                                           .exponential = true,
                                           .batch_delay_ns = 50 * ENV_MS_NS,
                                           .watermark_interval_ns = 200 * ENV_MS_NS,
                                           .backoff_min_ns = 10 * ENV_MS_NS,
                                           .backoff_max_ns = 100 * ENV_MS_NS,
                                           .retention_bytes = 4096,
                                           .queue_bytes = 1 << 20};
        server_init(s, (char[]){(char)('a' + i), 0}, i == 0);
        s->config.heartbeat_timeout_ms = s->config.election_timeout_ms =
            s->config.lease_timeout_ms = 300;
        s->config.snapshot.entries = 12;
        s->config.snapshot.trailing = 4;
        s->config.segment_bytes = 64 * 1024;
        host_start(s->host, boot_capturing, s);
        run_ms(1000);
        if (i > 0)
            assert_true(host_call(s->host, join_now, s));
        run_ms(1000);
    }
    execute("CREATE TABLE t(v NOT NULL)");
}

static void heal(void)
{
    world_links_heal(t.world);
    for (int i = 0; i < 3; i++) {
        if (host_up(servers[i]->host))
            host_crash_at_call(servers[i]->host, HOST_CRASH_POWER, 0);
        else
            host_start(servers[i]->host, boot_capturing, servers[i]);
    }
}

static void end(void)
{
    static char last[] = "INSERT INTO t VALUES('last')";

    heal();
    k.fail_percent = 0;
    for (int i = 0; i < 60 && !k.last_seen; i++) {
        run_ms(1000);
        (void)host_call(t.a.host, write_submit, last);
    }
    if (!k.last_seen)
        fail_msg("seed %llu: the last row has not arrived", (unsigned long long)k.seed);
    world_destroy(t.world);
}

/* O3.4, O3.5, O3.6, O3.7, O3.14 */
static void test_no_change_is_lost_or_reordered(void **state)
{
    const char *seeds = getenv("RQ_CAPTURE_SEEDS");
    uint64_t copies = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= (seeds ? strtoull(seeds, NULL, 10) : SEEDS); seed++) {
        begin(seed);
        for (int round = 0; round < ROUNDS; round++) {
            struct host *hosts[] = {t.a.host, t.b.host, t.c.host};
            uint64_t victim = prng_below(&k.rng, 3), fault = prng_below(&k.rng, 4);
            k.fail_percent = (uint64_t[]){10, 50, 90, 100}[prng_below(&k.rng, 4)];
            write_some(10);
            if (fault == 0)
                world_partition_isolate(t.world, hosts, 3, victim);
            for (uint64_t i = 0; fault > 0 && i < 3; i++)
                if (i == victim || fault == 3)
                    host_crash_at_call(hosts[i], fault == 1 ? HOST_CRASH_PROCESS : HOST_CRASH_POWER,
                                       1 + prng_below(&k.rng, CALLS));
            write_some(30);
            heal();
            run_ms(1000);
        }
        end();
        copies += k.copies;
    }
    assert_true(copies > 0);
}

static void test_changes_before_a_snapshot_survive_a_power_failure(void **state)
{
    (void)state;
    begin(1);
    k.fail_percent = 100;
    for (int i = 0; i < 3; i++)
        k.configs[i].retention_bytes = k.configs[i].queue_bytes; /* no segment ends */
    write_some(30);
    for (int i = 0; i < 3; i++)
        host_crash(servers[i]->host, HOST_CRASH_POWER);
    end();
}

static void test_another_voter_delivers_what_a_snapshot_skipped(void **state)
{
    (void)state;
    begin(1);
    k.fail_percent = 100;
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    write_some(80);
    heal();
    run_ms(5000);
    assert_true(t.c.node->counters.installs > 0);
    leadership_transfer(&t.a, &t.c);
    run_ms(1000);
    assert_true(t.c.node->view.role == RAFT_LEADER);
    assert_true(k.rows == 0);
    end();
}

static void test_changes_that_no_voter_has_are_reported(void **state)
{
    (void)state;
    begin(1);
    k.fail_percent = 100;
    for (int i = 0; i < 3; i++)
        k.configs[i].queue_bytes = k.configs[i].retention_bytes;
    write_some(120);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    run_ms(500);
    k.fail_percent = 0;
    run_ms(2000);
    assert_true(was_logged("max_queue_bytes is reached"));
    assert_true(was_logged("delivery waits"));
    k.gap_allowed = true;
    end();
    assert_true(k.gaps > 0);
}

static void webhook_get(struct env *e, void *out)
{
    node_webhook(servers[host_index(host_of_env(e))]->node, out);
}

/* Only c has the changes. */
static void test_a_lost_voter_delays_the_delivery_for_a_limited_time(void **state)
{
    struct node_webhook w;

    (void)state;
    begin(1);
    k.fail_percent = 100;
    for (int i = 0; i < 2; i++) {
        k.configs[i].queue_bytes = k.configs[i].retention_bytes;
        k.configs[i].voter_timeout_ns = 5 * ENV_S_NS;
    }
    write_some(120);
    leadership_transfer(&t.a, &t.b);
    host_crash(t.a.host, HOST_CRASH_PROCESS); /* it still has the first envelope in memory */
    host_start(t.a.host, boot_capturing, &t.a);
    run_ms(10 * 1000);
    assert_false(was_logged("GAP event")); /* c replies, and only the endpoint fails */
    assert_true(host_call(t.c.host, webhook_get, &w));
    assert_true(w.failing_ns > 5 * ENV_S_NS);
    assert_string_equal(w.cause, "503");

    host_crash(t.c.host, HOST_CRASH_PROCESS);
    k.fail_percent = 0;
    run_ms(4000);
    assert_true(host_call(t.b.host, webhook_get, &w));
    assert_true(w.backlog_entries > 0 && w.backlog_databases == 1 && w.failing_ns > 3 * ENV_S_NS);
    k.gap_allowed = true;
    run_ms(10 * 1000);
    assert_true(k.gaps > 0 && k.rows > 0);
    assert_true(host_call(t.b.host, webhook_get, &w));
    assert_true(w.backlog_entries == 0 && w.backlog_databases == 0 && w.failing_ns == 0);
    end();
}

enum { MANY_READERS = 64 };
static struct {
    struct cdc_reader readers[MANY_READERS];
    uint32_t served;
    size_t bytes;
} many;

static void many_served(struct cdc_reader *r, const struct cdc_chunk *chunk)
{
    (void)r;
    assert_true(chunk->lines.len > 0);
    many.served++;
    many.bytes += chunk->lines.len;
}

static void many_wait(struct env *e, void *ctx)
{
    struct cdc *c = t.a.node->default_db->capture.cdc;

    (void)e;
    (void)ctx;
    for (struct cdc_reader *r = many.readers; r < many.readers + MANY_READERS; r++) {
        *r = (struct cdc_reader){.after = cdc_applied_index(c), .done = many_served};
        list_init(&r->link);
        cdc_read(c, r);
    }
}

/* Each reader filters and copies the chunk on the event loop, which must also send heartbeats. */
static void test_many_readers_of_a_large_group_take_turns(void **state)
{
    static char large[] = "INSERT INTO t VALUES(hex(zeroblob(250000)))";

    (void)state;
    begin(1);
    k.configs[0].retention_bytes = k.configs[0].queue_bytes;
    run_ms(1000);
    assert_true(host_call(t.a.host, many_wait, NULL));
    assert_true(host_call(t.a.host, write_submit, large));
    RUN_UNTIL(many.served > 0);
    assert_in_range(many.bytes, 1, 10 * 1024 * 1024);
    RUN_UNTIL(many.served == MANY_READERS);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_change_is_lost_or_reordered),
        cmocka_unit_test(test_changes_before_a_snapshot_survive_a_power_failure),
        cmocka_unit_test(test_another_voter_delivers_what_a_snapshot_skipped),
        cmocka_unit_test(test_changes_that_no_voter_has_are_reported),
        cmocka_unit_test(test_a_lost_voter_delays_the_delivery_for_a_limited_time),
        cmocka_unit_test(test_many_readers_of_a_large_group_take_turns),
    };
    return db_library_reports_rows() ? cmocka_run_group_tests(tests, NULL, NULL) : 0;
}
