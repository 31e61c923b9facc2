/* test_series.c — under steady writes, messages and syncs are combined. No read
 * waits for that, and a write waits for at most one delay
 * (internals/replication.md, "Combining work under steady writes"). */
#include "node_fixture.h"

enum { DELAY_MS = 20 }; /* several times a simulated sync */

static struct {
    bool writing, read;
    int row_bytes;                /* of write_many */
    uint64_t last_ns, longest_ns; /* of the replies to writes */
} s;

static void submit(struct node *n, struct node_request *r, const char *sql, node_reply_fn *reply)
{
    struct buf b;

    buf_init(&b, 4096);
    wire_cmd_begin(&b, r->f.kind == WIRE_QUERY ? WIRE_CMD_QUERY : WIRE_CMD_EXECUTE, 0,
                   slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r->f.payload = buf_slice(&b);
    r->f.timeout_ms = r->f.linearizable_timeout_ms = 30000;
    assert_int_equal(node_submit(n, r, reply, NULL, NULL), 0);
    buf_fini(&b);
}

static void write_next(void *ctx, const struct node_answer *a)
{
    uint64_t now_ns = env_now_ns(t.a.node->env);

    replied(ctx, a);
    if (s.last_ns && now_ns - s.last_ns > s.longest_ns)
        s.longest_ns = now_ns - s.last_ns;
    s.last_ns = now_ns;
    if (s.writing)
        submit(t.a.node, &(struct node_request){.f.kind = WIRE_EXECUTE}, "INSERT INTO t VALUES(1)",
               write_next);
}

static void write_first(struct env *e, void *ctx)
{
    (void)e;
    write_next(ctx, &(struct node_answer){0});
}

static int set_up(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    memset(&s, 0, sizeof(s));
    t.delay_ms = DELAY_MS;
    three_begin();
    execute("CREATE TABLE t(x)");
    s.writing = true;
    assert_true(host_call(t.a.host, write_first, NULL));
    run_ms(500);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    world_destroy(t.world);
    return 0;
}

/* Runs until a follower has just begun to lag, and returns it. */
static struct server *lagging(void)
{
    for (int i = 0; i < 1000; i++, run_ms(1)) {
        struct server *f = t.b.node->view.last_index < t.c.node->view.last_index ? &t.b : &t.c;
        uint64_t behind = t.a.node->view.last_index - f->node->view.last_index;
        if (behind == 3 || behind == 4)
            return f;
    }
    fail_msg("no follower lags");
    return NULL;
}

static void test_followers_combine_their_work_and_catch_up_in_a_pause(void **state)
{
    (void)state;
    run_ms(2000);
    assert_true(t.b.node->replication->log.stat.batch_count +
                    t.c.node->replication->log.stat.batch_count <
                t.answered * 3 / 2);
    (void)lagging();
    s.writing = false;
    run_ms(DELAY_MS * 3 / 2);
    assert_int_equal(t.b.node->default_db->applied_index, t.a.node->view.last_index);
    assert_int_equal(t.c.node->default_db->applied_index, t.a.node->view.last_index);
}

/* Several times: a heartbeat can end the wait earlier. */
static void test_losing_the_follower_of_the_quorum_costs_one_delay(void **state)
{
    uint64_t longest_ns = 0;

    (void)state;
    for (int i = 0; i < 4; i++) {
        for (int skipped = 0; skipped < i; skipped++, run_ms(DELAY_MS / 2))
            (void)lagging();
        struct server *f = lagging() == &t.b ? &t.c : &t.b;
        host_crash(f->host, HOST_CRASH_POWER);
        s.longest_ns = 0;
        run_ms(5 * DELAY_MS);
        longest_ns = s.longest_ns > longest_ns ? s.longest_ns : longest_ns;
        host_start(f->host, boot, f);
        run_ms(1030);
    }
    assert_in_range(longest_ns / ENV_MS_NS, DELAY_MS / 2, DELAY_MS * 3 / 2);
}

/* freshness_strict relies on this. A heartbeat alone announces only what the follower already has.
 */
static void test_each_contact_announces_the_commit_index(void **state)
{
    const struct node *followers[] = {t.b.node, t.c.node};
    enum { STEP_MS = 2 }; /* longer than a message takes */

    (void)state;
    for (int i = 0; i < 500; i++) {
        const struct read_freshness *f = &followers[i % 2]->read->freshness;
        uint64_t committed = t.a.node->view.commit_index;
        run_ms(STEP_MS);
        uint64_t contact_ns = f->contact_ns;
        run_ms(STEP_MS + 1);
        bool contacted = f->contact_ns != contact_ns;
        run_ms(STEP_MS);
        assert_true(!contacted || f->announced >= committed);
    }
}

static void read_done(void *ctx, const struct node_answer *a)
{
    replied(ctx, a);
    s.read = true;
}

static void read_now(struct env *e, void *ctx)
{
    submit(e == t.b.node->env ? t.b.node : t.c.node, ctx, "SELECT 1", read_done);
}

static void test_reads_on_the_lagging_follower_do_not_wait_for_a_delay(void **state)
{
    (void)state;
    for (int i = 0; i < 10; i++) {
        struct server *f = lagging();
        uint64_t index = t.a.node->default_db->applied_index;
        struct node_request r = {.f = {.kind = WIRE_QUERY,
                                       .level = i % 2 ? WIRE_LEVEL_LINEARIZABLE : WIRE_LEVEL_NONE,
                                       .wait_index = i % 2 ? 0 : index}};
        s.read = false;
        assert_true(host_call(f->host, read_now, &r));
        run_ms(DELAY_MS / 2);
        assert_true(s.read);
        assert_true(f->node->default_db->applied_index >= index);
    }
}

static void write_many(struct env *e, void *ctx)
{
    char sql[100];

    (void)e;
    (void)snprintf(sql, sizeof(sql), "INSERT INTO t VALUES(randomblob(%d))", s.row_bytes);
    for (int i = 0; i < *(const int *)ctx; i++)
        submit(t.a.node, &(struct node_request){.f.kind = WIRE_EXECUTE}, sql, replied);
}

/* Returns after all replies. */
static void group_write(int count)
{
    assert_true(host_call(t.a.host, write_many, &count));
    while (t.a.node->request->table.live_count > 0)
        (void)world_run_for(t.world, 10 * 1000);
}

static void test_large_entries_stay_in_memory_only_for_a_follower(void **state)
{
    enum { MB = 1024 * 1024 };

    (void)state;
    s.writing = false;
    s.row_bytes = 3500;
    host_crash(t.c.host, HOST_CRASH_POWER);
    for (int i = 0; i < 15; i++)
        group_write(100);
    assert_true(t.a.node->replication->cache.bytes > 5 * MB);
    assert_true(t.b.node->replication->cache.bytes < 4 * MB);
    host_start(t.c.host, boot, &t.c);
    run_ms(5000);
    group_write(1);
    run_ms(100);
    assert_true(t.a.node->replication->cache.bytes <= 2 * MB);
}

static void contact_check(struct env *e, void *ctx)
{
    static struct node_status status;

    (void)e;
    (void)ctx;
    node_status_get(t.b.node, &status);
    assert_true(status.leader_contact_ns > 0);
}

/* An age of 0 means that the node is the leader. */
static void test_follower_never_reports_a_contact_of_age_zero(void **state)
{
    (void)state;
    for (int i = 0; i < 1000; i++) {
        (void)world_run_for(t.world, 200 * 1000);
        assert_true(host_call(t.b.host, contact_check, NULL));
    }
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_followers_combine_their_work_and_catch_up_in_a_pause),
        T(test_losing_the_follower_of_the_quorum_costs_one_delay),
        T(test_each_contact_announces_the_commit_index),
        T(test_reads_on_the_lagging_follower_do_not_wait_for_a_delay),
        T(test_follower_never_reports_a_contact_of_age_zero),
        T(test_large_entries_stay_in_memory_only_for_a_follower),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
