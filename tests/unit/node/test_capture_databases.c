/* Tests the changes of more databases than can be open. The n-th row of a database has the rowid n and
 * the name of the database as its value. RQ_CAPTURE_SEEDS sets the number of runs with faults. */
#include "node_client.h"

enum { DATABASES = 4, SEEDS = 2, ROUNDS = 6, CALLS = 600 };

static struct server *const servers[] = {&t.a, &t.b, &t.c};
static const char *const names[DATABASES] = {"db0", "db1", "db2", "db3"};
static struct {
    struct prng rng;
    struct cdc_config config;
    uint64_t fail_percent, posts, gaps, ids[DATABASES], rows[DATABASES];
    bool gap_allowed;
    struct cdc_reader reader; /* of db0 on node b */
    uint64_t read_rows;
    bool dropped;
} k;

static void rows_receive(struct slice body, int database, uint64_t *rows)
{
    static char text[65536];

    (void)snprintf(text, sizeof(text), "%.*s", (int)body.len,
                   body.len ? (const char *)body.data : "");
    k.gaps += strstr(text, "GAP") != NULL;
    assert_true(k.gaps == 0 || k.gap_allowed);
    for (int i = 0; i < DATABASES; i++)
        assert_true(i == database || !strstr(text, names[i]));
    for (const char *p = text; (p = strstr(p, "new_row_id\":")); p++) {
        const uint64_t row = strtoull(strchr(p, ':') + 1, NULL, 10);
        assert_true(row <= *rows + 1 || k.gaps > 0);
        *rows = row > *rows ? row : *rows;
    }
}

static int post(void *ctx, [[maybe_unused]] uint64_t cluster_id, struct slice body,
                const atomic_bool *cancel, struct err_text *why)
{
    const int database = body.data[strlen("{\"node_id\":\"a\",\"database\":\"db")] - '0';

    (void)ctx;
    (void)cancel;
    assert_in_range(database, 0, DATABASES - 1);
    if (prng_below(&k.rng, 100) < k.fail_percent)
        return err_set(why, ERR_REFUSED, "503");
    k.posts++;
    rows_receive(body, database, &k.rows[database]);
    return 0;
}

static void boot_capturing(struct env *e, void *ctx)
{
    struct server *s = ctx;

    boot(e, s);
    (void)node_capture_enable(s->node, &k.config);
}

static uint64_t change(enum wire_catalog_operation operation, int database)
{
    const struct wire_catalog_change body = {.operation = operation,
                                             .name = slice_str(names[database])};
    struct call c = {.change = &body};

    submit(&c, &t.a, NULL);
    assert_int_equal(await(&c), 0);
    return c.reply.index;
}

static void write_some(struct server *at, int rounds)
{
    for (int i = 0; i < rounds * DATABASES; i++) {
        struct call c = {.database = names[i % DATABASES]};
        char sql[128];
        (void)snprintf(
            sql, sizeof(sql),
            "CREATE TABLE IF NOT EXISTS t(v); INSERT INTO t VALUES('%s' || hex(zeroblob(200)))",
            c.database);
        submit(&c, at, sql);
        (void)await(&c);
    }
}

static void begin(uint64_t seed, uint64_t queue_bytes)
{
    memset(&t, 0, sizeof(t));
    memset(&k, 0, sizeof(k));
    prng_init(&k.rng, seed);
    t.statements_may_fail = true;
    t.on_disk = seed % 2 == 0;
    world_begin();
    k.config = (struct cdc_config){.post = post,
                                   .batch_size = 3,
                                   .batch_delay_ns = 50 * ENV_MS_NS,
                                   .watermark_interval_ns = 200 * ENV_MS_NS,
                                   .backoff_min_ns = 100 * ENV_MS_NS,
                                   .retention_bytes = queue_bytes,
                                   .queue_bytes = queue_bytes};
    for (int i = 0; i < 3; i++) {
        struct server *s = servers[i];
        server_init(s, (char[]){(char)('a' + i), 0}, i == 0);
        s->config.snapshot.trailing = 1;
        s->config.segment_bytes = 64 * 1024;
        s->config.limits.open_databases = 2;
        s->config.limits.database_idle_ms = 2000;
        s->config.limits.databases_log_bytes = 4096;
        host_start(s->host, boot_capturing, s);
        run_ms(3000);
        if (i > 0)
            assert_true(host_call(s->host, join_now, s));
        run_ms(1000);
    }
    for (int i = 0; i < DATABASES; i++)
        k.ids[i] = change(WIRE_CATALOG_CREATE, i);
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
    run_ms(6000);
}

static void all_restart(void)
{
    for (int i = 0; i < 3; i++)
        host_crash(servers[i]->host, HOST_CRASH_POWER);
    heal();
}

static void await_closed(void)
{
    run_ms(15000);
    for (int i = 0; i < 3; i++)
        assert_int_equal(servers[i]->node->databases.count, 0);
}

/* All rows arrive although no request opens their database, and none again after a restart. */
static void end(void)
{
    k.fail_percent = 0;
    await_closed();
    const uint64_t posts = k.posts;
    all_restart();
    for (int i = 0; i < DATABASES && !k.gap_allowed; i++) {
        struct call c = {.database = names[i], .is_query = true, .on_leader = true};
        submit(&c, &t.a, "SELECT count(*) FROM t");
        assert_int_equal(await(&c), 0);
        assert_int_equal(c.reply.value, k.rows[i]);
    }
    run_ms(1000);
    assert_int_equal(k.posts, posts);
    stop_a();
    world_destroy(t.world);
}

static void test_no_change_is_lost_or_crosses(void **state)
{
    const char *seeds = getenv("RQ_CAPTURE_SEEDS");

    (void)state;
    for (uint64_t seed = 1; seed <= (seeds ? strtoull(seeds, NULL, 10) : SEEDS); seed++) {
        begin(seed, 1 << 20);
        for (int round = 0; round < ROUNDS; round++) {
            const uint64_t victim = prng_below(&k.rng, 3);
            k.fail_percent = round % 2 ? 100 : 50;
            host_crash_at_call(servers[victim]->host, HOST_CRASH_POWER,
                               1 + prng_below(&k.rng, CALLS));
            write_some(servers[(victim + 1) % 3], 2);
            (prng_below(&k.rng, 3) ? heal : all_restart)();
        }
        end();
    }
}

static void test_another_voter_opens_a_database_to_deliver(void **state)
{
    (void)state;
    begin(2, 1 << 20);
    k.fail_percent = 100;
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    run_ms(5000);
    write_some(&t.a, 6);
    run_ms(5000);
    heal();
    assert_true(t.c.node->counters.installs >= DATABASES);
    /* They close an idle database before the leader repeats its request. */
    k.config.watermark_interval_ns = ENV_S_NS;
    k.config.batch_size = 100;
    k.config.batch_delay_ns = 400 * ENV_MS_NS;
    t.a.node->config.limits.database_idle_ms = t.b.node->config.limits.database_idle_ms = 10;
    leadership_transfer(&t.a, &t.c);
    run_ms(5000);
    end();
}

static void read_next(struct env *e, void *reader)
{
    (void)e;
    node_capture_read(t.b.node, reader);
}

static void consume(struct cdc_reader *r, const struct cdc_chunk *chunk)
{
    k.dropped = !chunk;
    if (!chunk)
        return;
    assert_false(chunk->missing);
    rows_receive(chunk->lines, 0, &k.read_rows);
    r->after = chunk->through;
    read_next(NULL, r);
}

static void expect_bytes(uint64_t least, uint64_t most)
{
    for (int i = 0; i < 3; i++) {
        const struct catalog *c = node_catalog(servers[i]->node);
        uint64_t bytes = 0;
        for (uint32_t j = 0; j < c->count; j++)
            bytes += c->by_id[j]->database.local.changes_bytes;
        assert_in_range(bytes, least, most);
    }
}

static void test_a_reader_keeps_neither_a_database_open_nor_its_files(void **state)
{
    (void)state;
    begin(1, 1 << 20);
    write_some(&t.a, 6);
    await_closed();
    k.reader = (struct cdc_reader){.database_id = k.ids[0], .done = consume};
    list_init(&k.reader.link);
    assert_true(host_call(t.b.host, read_next, &k.reader));
    await_closed();
    assert_int_equal(k.read_rows, 6);
    /* Each write was followed by a sync, which fills the rest of a sector. */
    expect_bytes(12000, 6 * DATABASES * 2 * 512);
    k.config.queue_bytes = 4096;
    await_closed();
    expect_bytes(0, 2048);
    write_some(&t.a, 1);
    RUN_UNTIL(k.read_rows == 7);
    (void)change(WIRE_CATALOG_DROP, 0);
    RUN_UNTIL(k.dropped);
    world_destroy(t.world);
}

static void test_undelivered_changes_are_limited_in_total(void **state)
{
    (void)state;
    begin(1, 8192);
    k.fail_percent = 100;
    write_some(&t.a, 3);
    run_ms(10000);
    expect_bytes(6000, 8192);
    write_some(&t.a, 6);
    run_ms(10000);
    expect_bytes(0, 8192);
    k.gap_allowed = true;
    end();
    assert_true(k.gaps > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_change_is_lost_or_crosses),
        cmocka_unit_test(test_another_voter_opens_a_database_to_deliver),
        cmocka_unit_test(test_a_reader_keeps_neither_a_database_open_nor_its_files),
        cmocka_unit_test(test_undelivered_changes_are_limited_in_total),
    };
    return db_library_reports_rows() ? cmocka_run_group_tests(tests, NULL, NULL) : 0;
}
