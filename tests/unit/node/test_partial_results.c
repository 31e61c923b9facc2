/* test_partial_results.c — tests reads in parts that are pulled, stalled or canceled, and
 * long-running reads. Only the database and the read path of the node are running. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "node_parts.h"
#include <cmocka.h>
#include <env/world.h>
#include <stdlib.h>

enum { JOBS = 1, LONG_JOBS = 1, PARTS = 2, PART_BYTES = 100, REQUESTERS = 5, ROWS = 200 };
enum { CONNECTIONS = JOBS + LONG_JOBS + 1 + PARTS }; /* one for health checks */

struct requester { /* the replies that it received */
    uint64_t ticket;
    uint8_t got[4096];
    size_t got_len;
    uint32_t parts, ends;
    int rc;
    bool part_out;
    bool pulls_in_reply;   /* pulls within reply */
    bool cancels_in_reply; /* cancels within reply */
};

static struct {
    struct world *world;
    struct host *host;
    struct node node;
    struct env_job job;
    struct requester requesters[REQUESTERS];
    bool interrupts; /* a query may be ended from outside */
} t;

/* ---- a codec: each row is a number and a line end -------------------------------------------- */

struct lines {
    struct db_sink sink; /* first */
    struct buf *out;
};

static int on_row(struct db_sink *s, const struct db_value *v, uint32_t count)
{
    struct lines *l = (struct lines *)(void *)s;
    (void)count;
    if (v[0].integer < 0) { /* stands for a page that the disk delivers after so many ms */
        atomic_uint *waits = &LIST_ENTRY(l->out, struct request_pending, out)->read.disk_waits;
        atomic_fetch_add(waits, 1);
        (void)env_job_sleep(t.node.env, (uint64_t)-v[0].integer * ENV_MS_NS, NULL);
        atomic_fetch_add(waits, 1);
    }
    return buf_printf(l->out, "%lld\n", (long long)v[0].integer);
}
static void on_columns(struct db_sink *s, const struct db_columns *c)
{
    (void)s;
    (void)c;
}
static void on_end(struct db_sink *s, uint64_t elapsed_ns)
{
    (void)s;
    (void)elapsed_ns;
}
static void on_error(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    (void)s;
    (void)as_query;
    (void)sqlite_rc;
    if (!t.interrupts)
        fail_msg("%.*s", (int)text.len, (const char *)text.data);
}
static const struct db_sink_ops lines_ops = {
    .columns = on_columns, .row = on_row, .end = on_end, .error = on_error};

static struct db_sink *codec_new(uint32_t options, struct buf *out)
{
    struct lines *l = mem_zalloc(sizeof(*l));
    (void)options;
    assert_non_null(l);
    l->sink.ops = &lines_ops;
    l->out = out;
    return &l->sink;
}
static void codec_none(struct db_sink *s)
{
    (void)s;
}
static bool codec_pause(struct db_sink *s)
{
    (void)s;
    return true;
}
static void codec_resume(struct db_sink *s)
{
    assert_int_equal(buf_len(((struct lines *)(void *)s)->out), 0);
}
static void codec_free(struct db_sink *s)
{
    mem_free(s);
}
static const struct node_codec codec = {.sink_new = codec_new,
                                        .sink_finish = codec_none,
                                        .sink_pause = codec_pause,
                                        .sink_resume = codec_resume,
                                        .sink_free = codec_free};

/* ---- a node ---------------------------------------------------------------------------------- */

static void job_ended(struct database *d)
{
    (void)d;
}

static void open_run(struct env_job *j)
{
    static const struct db_config config = {
        .path = "memory", .cache_pages = 10, .wal_limit_bytes = 1 << 20};
    struct err_text why;

    (void)j;
    assert_int_equal(db_open(t.node.env, &config, NULL, &t.node.default_db->db, &why), 0);
}

static void close_run(struct env_job *j)
{
    (void)j;
    for (uint32_t i = 0; i < CONNECTIONS; i++)
        if (t.node.default_db->read->readers[i].reader)
            db_reader_close(t.node.default_db->read->readers[i].reader);
    db_close(t.node.default_db->db);
    t.node.default_db->db = NULL;
}

static void job_done(struct env_job *j)
{
    (void)j;
}

static void boot(struct env *e, void *ctx)
{
    struct node *n = &t.node;

    (void)ctx;
    n->env = e;
    n->phase = NODE_OPEN;
    static const struct node_events events = {.database_job_ended = job_ended,
                                              .is_impaired = never_impaired};
    n->events = &events;
    n->config.codec = &codec;
    n->config.limits = limits_complete((struct limits){0});
    n->config.reader_count = CONNECTIONS;
    n->config.reader_jobs = JOBS;
    n->config.reader_long_jobs = LONG_JOBS;
    n->config.read_short_ms = LIMIT_READ_SHORT_MS;
    n->config.read_timeout_ns = 20 * ENV_S_NS;
    n->config.part_bytes = PART_BYTES;
    partial_node_init(n);
    t.job.run = open_run;
    t.job.done = job_done;
    env_job_submit(e, ENV_LANE_APPLY, &t.job);
}

static void run_ms(uint64_t ms)
{
    (void)world_run_for(t.world, ms * ENV_MS_NS);
}

/* A lane's thread for each job, or one for all of them. */
static int set_up_with(unsigned read_width)
{
    struct world_config config;
    static bool library;

    if (!library)
        assert_int_equal(db_library_init(true), 0);
    library = true;
    memset(&t, 0, sizeof(t));
    world_config_default(&config, 1);
    config.read_width = read_width;
    config.step_ns = 10000;
    t.world = world_create(&config);
    t.host = world_host_add(t.world, "n", NULL);
    host_start(t.host, boot, NULL);
    run_ms(1000);
    return t.node.default_db->db ? 0 : -1;
}

static int set_up(void **state)
{
    (void)state;
    return set_up_with(CONNECTIONS);
}

static int set_up_one_thread(void **state)
{
    (void)state;
    return set_up_with(1);
}

static void close_now(struct env *e, void *ctx)
{
    (void)ctx;
    t.job.run = close_run;
    env_job_submit(e, ENV_LANE_READ, &t.job);
}

static void free_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    request_table_fini(&t.node.request->table);
    statement_tables_fini(&t.node.request->statements);
}

static int tear_down(void **state)
{
    (void)state;
    assert_int_equal(database_gate_count(t.node.default_db, USER_READER),
                     0); /* every test leaves them free */
    assert_int_equal(t.node.read->reads_running, 0);
    assert_int_equal(t.node.read->parts_count, 0);
    assert_int_equal(t.node.request->table.live_count, 0);
    assert_true(host_call(t.host, close_now, NULL));
    run_ms(1000);
    assert_null(t.node.default_db->db);
    assert_true(host_call(t.host, free_now, NULL));
    world_destroy(t.world);
    return 0;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void replied(void *ctx, const struct node_answer *a)
{
    struct requester *k = ctx;

    assert_false(k->part_out && a->more);
    assert_int_equal(k->ends, 0);
    assert_true(k->got_len + a->body.len <= sizeof(k->got));
    if (a->body.len)
        memcpy(k->got + k->got_len, a->body.data, a->body.len);
    k->got_len += a->body.len;
    if (!a->more) {
        k->ends++;
        k->rc = a->rc;
        return;
    }
    k->parts++;
    k->part_out = true;
    if (k->cancels_in_reply)
        node_abandon(&t.node, k->ticket);
    else if (k->pulls_in_reply) {
        k->part_out = false;
        node_request_next_part(&t.node, k->ticket);
    }
}

struct test_request {
    struct requester *requester;
    const char *sql;
    bool whole, health;
};

static void ask_now(struct env *e, void *ctx)
{
    const struct test_request *q = ctx;
    struct node_request r = {.f = {.kind = WIRE_QUERY, .timeout_ms = 30000, .in_parts = !q->whole},
                             .health = q->health};
    struct buf b;
    int rc;

    (void)e;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(q->sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    struct request_pending *w = request_pending_new(&t.node, &r, replied, q->requester, &rc);
    assert_non_null(w);
    q->requester->ticket = request_pending_ticket(w);
    request_read_start(w, false);
    buf_fini(&b);
}

static const char rows_sql[] =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<200) SELECT i FROM n";

static void ask(struct requester *k, const char *sql)
{
    struct test_request q = {.requester = k, .sql = sql};
    assert_true(host_call(t.host, ask_now, &q));
    run_ms(1000);
}

static void pull_now(struct env *e, void *ctx)
{
    struct requester *k = ctx;
    (void)e;
    k->part_out = false;
    node_request_next_part(&t.node, k->ticket);
}

static void pull(struct requester *k)
{
    assert_true(host_call(t.host, pull_now, k));
    run_ms(1000);
}

static void forget_now(struct env *e, void *ctx)
{
    struct requester *k = ctx;
    (void)e;
    node_abandon(&t.node, k->ticket);
}

static void expect_rows(struct requester *k)
{
    struct buf all;

    buf_init(&all, 1 << 20);
    for (int i = 1; i <= ROWS; i++)
        (void)buf_printf(&all, "%d\n", i);
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, 0);
    assert_true(slice_equal(buf_slice(&all), slice_of(k->got, k->got_len)));
    buf_fini(&all);
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void test_each_part_comes_when_the_one_before_was_pulled(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    ask(k, rows_sql);
    assert_int_equal(k->parts, 1);
    run_ms(LIMIT_PARTS_STALL_MS / 2);
    assert_int_equal(k->parts, 1);
    assert_true(k->got_len >= PART_BYTES);
    assert_true(k->got_len < PART_BYTES + 8);
    for (uint32_t n = 2; k->ends == 0; n++) {
        pull(k);
        assert_int_equal(k->parts + k->ends, n);
    }
    assert_true(k->parts > 5);
    expect_rows(k);
}

struct replacement { /* of the database, while requests are running */
    struct requester *pulled;
    struct test_request test_request; /* started just before */
    bool running;
};

static void replace_now(struct env *e, void *ctx)
{
    struct replacement *p = ctx;

    ask_now(e, &p->test_request);
    if (p->pulled)
        pull_now(e, p->pulled);
    t.node.default_db->access = ACCESS_INSTALLING;
    request_read_cancel_all(t.node.default_db, p->running);
}

static void test_a_replaced_database_ends_reads_that_pause(void **state)
{
    struct requester *parked = &t.requesters[0], *pulled = &t.requesters[1],
                     *running = &t.requesters[2];
    struct replacement p = {.pulled = pulled,
                            .test_request = {.requester = running, .sql = rows_sql}};

    (void)state;
    ask(parked, rows_sql);
    ask(pulled, rows_sql);
    assert_true(
        host_call(t.host, replace_now, &p)); /* running has the only job: pulled waits for it */
    assert_int_equal(parked->rc, ERR_CANCELED);
    assert_int_equal(pulled->rc, ERR_CANCELED);
    assert_int_equal(running->ends, 0);
    run_ms(1000); /* it wants to pause */
    assert_int_equal(running->parts, 0);
    assert_int_equal(running->rc, ERR_CANCELED);
}

static void test_a_replaced_database_interrupts_running_reads(void **state)
{
    struct requester *k = &t.requesters[0];
    struct replacement p = {.test_request = {.requester = k, .sql = rows_sql, .whole = true},
                            .running = true};

    (void)state;
    t.interrupts = true;
    assert_true(host_call(t.host, replace_now, &p));
    run_ms(1000);
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, ERR_CANCELED);
    assert_int_equal(k->got_len, 0);
}

static void test_pulling_within_the_reply_gives_all(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    k->pulls_in_reply = true;
    ask(k, rows_sql);
    run_ms(1000);
    assert_true(k->parts > 5);
    expect_rows(k);
}

static void test_a_requester_without_parts_gets_the_whole_result(void **state)
{
    struct test_request q = {.requester = &t.requesters[0], .sql = rows_sql, .whole = true};

    (void)state;
    assert_true(host_call(t.host, ask_now, &q));
    run_ms(1000);
    assert_int_equal(q.requester->parts, 0);
    expect_rows(q.requester);
}

static void test_a_read_that_is_not_pulled_in_time_ends(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    ask(k, rows_sql);
    run_ms(LIMIT_PARTS_STALL_MS - 2000);
    pull(k);
    assert_int_equal(k->parts, 2);
    run_ms(LIMIT_PARTS_STALL_MS - 2000);
    assert_int_equal(k->ends, 0);
    run_ms(2000);
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, ERR_TIMEOUT);
}

static void test_all_parts_together_are_bounded(void **state)
{
    struct requester *k = &t.requesters[0];
    uint32_t waited_ms = 1000;

    (void)state;
    ask(k, "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) SELECT i FROM n");
    while (waited_ms + LIMIT_PARTS_STALL_MS < LIMIT_PARTS_TOTAL_MS) {
        run_ms(LIMIT_PARTS_STALL_MS - 2000);
        pull(k);
        waited_ms += LIMIT_PARTS_STALL_MS - 1000;
        assert_int_equal(k->ends, 0);
    }
    run_ms(LIMIT_PARTS_TOTAL_MS - waited_ms + 1000); /* less than a stall */
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, ERR_TIMEOUT);
}

static void test_a_cancel_at_any_time_frees_the_connection(void **state)
{
    (void)state;
    for (uint32_t pulls = 0; pulls < 4; pulls++) {
        struct requester *k = &t.requesters[0];
        memset(k, 0, sizeof(*k));
        ask(k, rows_sql);
        for (uint32_t i = 0; i < pulls; i++)
            pull(k);
        assert_int_equal(database_gate_count(t.node.default_db, USER_READER), 1);
        assert_true(host_call(t.host, forget_now, k));
        run_ms(1000);
        assert_int_equal(database_gate_count(t.node.default_db, USER_READER), 0);
        assert_int_equal(k->ends, 0);
    }
}

static void test_a_read_canceled_while_running_gets_no_reply(void **state)
{
    struct requester *k = &t.requesters[0];
    struct test_request q = {.requester = k, .sql = rows_sql};

    (void)state;
    assert_true(host_call(t.host, ask_now, &q));
    assert_int_equal(t.node.read->reads_running, 1);
    assert_true(host_call(t.host, forget_now, k));
    run_ms(1000);
    assert_int_equal(k->parts + k->ends, 0);
}

static void test_a_read_can_be_canceled_within_the_reply(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    k->cancels_in_reply = true;
    ask(k, rows_sql);
    assert_int_equal(k->parts, 1);
    assert_int_equal(k->ends, 0);
}

static void test_one_more_large_result_is_refused_and_small_ones_are_not(void **state)
{
    struct requester *k = t.requesters;

    (void)state;
    for (int i = 0; i < 3; i++)
        ask(&k[i], rows_sql);
    assert_int_equal(k[0].parts + k[1].parts, 2);
    assert_int_equal(k[2].parts, 0);
    assert_int_equal(k[2].ends, 1);
    assert_int_equal(k[2].rc, ERR_FULL);
    ask(&k[3], "SELECT 7");
    assert_int_equal(k[3].ends, 1);
    assert_true(slice_equal_str(slice_of(k[3].got, k[3].got_len), "7\n"));
    while (k[0].ends == 0)
        pull(&k[0]);
    expect_rows(&k[0]);
    k[4].pulls_in_reply = true;
    ask(&k[4], rows_sql);
    expect_rows(&k[4]);
    assert_true(host_call(t.host, forget_now, &k[1]));
    run_ms(1000);
}

/* ---- reads that compute for long ------------------------------------------------------------- */

/* A query that computes for about so many seconds of the world. */
static const char *seconds_sql(unsigned seconds)
{
    static char text[4][160];
    static unsigned next;
    char *sql = text[next++ % 4];

    (void)snprintf(sql, sizeof(text[0]),
                   "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT %u) SELECT "
                   "count(*) FROM n",
                   seconds * 5000);
    return sql;
}

static void submit(struct requester *k, const char *sql)
{
    struct test_request q = {.requester = k, .sql = sql};
    assert_true(host_call(t.host, ask_now, &q));
}

static void expect_text(const struct requester *k, const char *text)
{
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, 0);
    assert_true(slice_equal_str(slice_of(k->got, k->got_len), text));
}

static void test_a_long_read_frees_its_slot_for_others(void **state)
{
    (void)state;
    submit(&t.requesters[0], seconds_sql(10));
    run_ms(10);
    submit(&t.requesters[1], "SELECT 7");
    run_ms(2 * LIMIT_READ_SHORT_MS);
    expect_text(&t.requesters[1], "7\n");
    assert_int_equal(t.requesters[0].ends, 0);
    assert_int_equal(t.node.read->places.long_count, 1);
    run_ms(20000);
    expect_text(&t.requesters[0], "50000\n");
}

static void test_a_health_check_never_waits_for_others(void **state)
{
    struct test_request health = {.requester = &t.requesters[2], .sql = "SELECT 7", .health = true};

    (void)state;
    submit(&t.requesters[0], seconds_sql(10));
    run_ms(2 * LIMIT_READ_SHORT_MS);
    submit(&t.requesters[1], seconds_sql(10));
    run_ms(2 * LIMIT_READ_SHORT_MS);
    assert_true(host_call(t.host, ask_now, &health));
    run_ms(10);
    expect_text(&t.requesters[2], "7\n");
    run_ms(20000);
    expect_text(&t.requesters[1], "50000\n");
}

/* The only thread has a long read. The second one stands in the lane until it counts as long, too:
 * it is interrupted as soon as it runs, because the third one waits. */
static void test_a_long_read_without_a_slot_starts_again(void **state)
{
    (void)state;
    t.interrupts = true;
    submit(&t.requesters[0], seconds_sql(10));
    run_ms(2 * LIMIT_READ_SHORT_MS);
    submit(&t.requesters[1], seconds_sql(1));
    submit(&t.requesters[2], "SELECT 7");
    run_ms(2 * LIMIT_READ_SHORT_MS);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(t.requesters[i].ends, 0);
    for (int i = 0; i < 2000 && t.requesters[2].ends == 0; i++)
        run_ms(10);
    expect_text(&t.requesters[0], "50000\n");
    expect_text(&t.requesters[2], "7\n");
    run_ms(3000);
    expect_text(&t.requesters[1], "5000\n");
}

static void test_a_canceled_read_does_not_run_to_its_end(void **state)
{
    (void)state;
    t.interrupts = true;
    submit(&t.requesters[0], seconds_sql(1));
    submit(&t.requesters[1], seconds_sql(15));
    run_ms(2 * LIMIT_READ_SHORT_MS);
    assert_int_equal(database_gate_count(t.node.default_db, USER_READER), 2);
    assert_true(host_call(t.host, forget_now, &t.requesters[1]));
    run_ms(3000);
    assert_int_equal(database_gate_count(t.node.default_db, USER_READER), 0);
    assert_int_equal(t.requesters[1].ends, 0);
}

static void test_a_read_has_a_time_limit(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    t.interrupts = true;
    submit(k, seconds_sql(60));
    run_ms(19000);
    assert_int_equal(k->ends, 0);
    run_ms(2000);
    expect_text(k, "");
}

static void test_a_read_that_waits_for_the_disk_lends_its_slot(void **state)
{
    (void)state;
    t.node.config.db.on_disk = true;
    submit(&t.requesters[0], "SELECT -80");
    submit(&t.requesters[1], "SELECT -80");
    submit(&t.requesters[2], "SELECT 7");
    run_ms(40);
    expect_text(&t.requesters[2], "7\n");
    submit(&t.requesters[3], "SELECT -80");
    submit(&t.requesters[4], "SELECT 8"); /* no spare connection is left */
    run_ms(20);
    assert_int_equal(t.requesters[0].ends + t.requesters[4].ends, 0);
    run_ms(200);
    expect_text(&t.requesters[4], "8\n");
}

static void test_a_read_is_not_refused_for_the_time_that_it_shared_its_slot(void **state)
{
    struct requester *k = &t.requesters[1];

    (void)state;
    t.node.config.db.on_disk = t.interrupts = true;
    submit(&t.requesters[0], seconds_sql(3)); /* has the slot for long reads */
    /* After the first part it cannot start again. Then it waits for 50 ms, and computes for 200. */
    ask(k, "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<1000) "
           "SELECT iif(i=40, -50, i) FROM n WHERE i<=40");
    assert_true(host_call(t.host, pull_now, k));
    run_ms(40);
    submit(&t.requesters[2], "SELECT -80");
    submit(&t.requesters[3], "SELECT 7");
    run_ms(5000);
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, 0);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
#define ONE_THREAD(name) cmocka_unit_test_setup_teardown(name, set_up_one_thread, tear_down)
    const struct CMUnitTest tests[] = {
        CASE(test_each_part_comes_when_the_one_before_was_pulled),
        CASE(test_a_replaced_database_ends_reads_that_pause),
        CASE(test_a_replaced_database_interrupts_running_reads),
        CASE(test_pulling_within_the_reply_gives_all),
        CASE(test_a_requester_without_parts_gets_the_whole_result),
        CASE(test_a_read_that_is_not_pulled_in_time_ends),
        CASE(test_all_parts_together_are_bounded),
        CASE(test_a_cancel_at_any_time_frees_the_connection),
        CASE(test_a_read_canceled_while_running_gets_no_reply),
        CASE(test_a_read_can_be_canceled_within_the_reply),
        CASE(test_one_more_large_result_is_refused_and_small_ones_are_not),
        CASE(test_a_long_read_frees_its_slot_for_others),
        CASE(test_a_health_check_never_waits_for_others),
        ONE_THREAD(test_a_long_read_without_a_slot_starts_again),
        ONE_THREAD(test_a_canceled_read_does_not_run_to_its_end),
        CASE(test_a_read_has_a_time_limit),
        CASE(test_a_read_that_waits_for_the_disk_lends_its_slot),
        CASE(test_a_read_is_not_refused_for_the_time_that_it_shared_its_slot),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
