/* Tests loads that create their database, while nodes crash or stop: afterwards it is complete or
 * does not exist. RQ_FORK_SEEDS sets the number of runs. */
#include "node_client.h"

enum { SEEDS = 12, ROWS = 30, CALLS = 500 };

static struct server *const servers[] = {&t.a, &t.b, &t.c};
static struct {
    struct node_load_args config;
    struct node_load *upload;
    bool done;
    int rc;
    enum wire_outcome outcome;
} k;

static struct slice no_error(struct slice body)
{
    (void)body;
    return slice_of(NULL, 0);
}

static void configure(struct node_config *c)
{
    static struct node_codec with_errors;

    with_errors = codec;
    with_errors.error_of = no_error;
    c->codec = &with_errors;
    c->limits.open_databases = 1;
    c->part_bytes = c->load.chunk_bytes = 16 * 1024;
    c->load.text_bytes = 1;
}

static void done(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                 const char *served_by)
{
    (void)ctx;
    (void)why;
    (void)served_by;
    assert_false(k.done);
    k.done = true;
    k.rc = rc;
    k.outcome = outcome;
}

static void taken(void *ctx)
{
    (void)ctx;
}

static void text(void *ctx, struct slice sql)
{
    (void)ctx;
    (void)sql;
    fail();
}

static void upload_begin(struct env *e, void *server)
{
    (void)e;
    assert_int_equal(node_load_begin(((struct server *)server)->node, &k.config, &k.upload), 0);
}

static void upload_give(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    node_load_give(k.upload, slice_str("CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1);"),
                   true);
}

/* from NULL: it loads into an existing database. */
static void start(struct server *at, const char *name, const char *from)
{
    k.done = false;
    k.config = (struct node_load_args){.database = slice_str(name),
                                       .creates = from != NULL,
                                       .from = slice_str(from ? from : ""),
                                       .timeout_ms = 20000,
                                       .taken = taken,
                                       .done = done,
                                       .text = from ? NULL : text};
    (void)host_call(at->host, upload_begin, at);
}

static void await_success(void)
{
    RUN_UNTIL(k.done);
    assert_int_equal(k.rc, 0);
}

static int64_t rows_of(struct server *at, const char *name)
{
    struct call c = {.database = name, .is_query = true};

    run_ms(500);
    submit(&c, at, "SELECT count(*) FROM t");
    return await(&c) ? c.reply.rc : c.reply.value;
}

static void begin(bool on_disk)
{
    cluster_begin(3, on_disk, configure);
    execute_at(&t.a, ENDLESS "INSERT INTO t SELECT i, randomblob(4000) FROM c LIMIT 30");
    start(&t.b, "source", "default");
    await_success();
}

static void test_a_fork_is_complete_or_absent(void **state)
{
    const char *seeds = getenv("RQ_FORK_SEEDS");
    uint32_t absent = 0;
    struct prng rng;

    (void)state;
    for (uint64_t seed = 1; seed <= (seeds ? strtoull(seeds, NULL, 10) : SEEDS); seed++) {
        prng_init(&rng, seed);
        begin(prng_below(&rng, 2));
        struct server *victim = servers[seed % 3 == 1];
        start(servers[seed % 2], "fork", "source");
        for (uint64_t i = prng_below(&rng, CALLS); i > 0; i--)
            assert_true(world_step(t.world));
        if (seed % 3 == 0)
            stop_a();
        if (host_up(victim->host))
            host_crash(victim->host, HOST_CRASH_POWER);
        host_start(victim->host, boot, victim);
        run_ms(150 * t.a.config.heartbeat_timeout_ms);
        const int64_t rows = rows_of(&t.c, "fork");
        assert_true(rows == ROWS || rows == ERR_NO_DATABASE);
        assert_true(rows_of(&t.a, "fork") == rows);
        assert_true(rows_of(&t.b, "fork") == rows);
        if (k.done && (k.rc == 0 || wire_changed_nothing(k.outcome)))
            assert_int_equal(rows == ROWS, k.rc == 0);
        absent += rows != ROWS;
        assert_int_equal(repairs_begun(), 0);
        world_destroy(t.world);
    }
    assert_true(absent > 0);
}

static void test_a_slow_creation_is_not_dropped(void **state)
{
    const struct wire_catalog_change late = {.operation = WIRE_CATALOG_DROP,
                                             .name = slice_str("slow"),
                                             .given = 1U << WIRE_DATABASE_INCOMPLETE,
                                             .settings[WIRE_DATABASE_INCOMPLETE] = 1};
    struct call c = {.change = &late};

    (void)state;
    begin(true);
    start(&t.b, "slow", "");
    run_ms(200 * t.a.config.heartbeat_timeout_ms);
    assert_int_equal(rows_of(&t.a, "slow"), ERR_NOT_READY);
    assert_true(host_call(t.b.host, upload_give, NULL));
    await_success();
    submit(&c, &t.a, NULL);
    assert_int_equal(await(&c), ERR_EXISTS);

    start(&t.c, "slow", NULL); /* text is executed on a copy of this database */
    assert_int_equal(rows_of(&t.c, "source"), ROWS);
    assert_true(host_call(t.c.host, upload_give, NULL));
    await_success();
    assert_int_equal(rows_of(&t.a, "slow"), 2);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_fork_is_complete_or_absent),
        cmocka_unit_test(test_a_slow_creation_is_not_dropped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
