/* test_series.c — under steady writes, messages, syncs and SQLite commits are combined. No read
 * waits for that, and a write waits for at most one delay (docs/decisions/0020). */
#include "node_fixture.h"

enum { DELAY_MS = 20 }; /* several times a simulated sync */

static struct {
    bool writing, read;
    int text_bytes;               /* minimum for the statements of write_many */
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
    assert_true(t.b.node->replication.log.stat.batch_count +
                    t.c.node->replication.log.stat.batch_count <
                t.answered * 3 / 2);
    assert_true(t.b.node->counters.applies + t.c.node->counters.applies < t.answered / 2);
    (void)lagging();
    s.writing = false;
    run_ms(DELAY_MS * 3 / 2);
    assert_int_equal(t.b.node->applied_index, t.a.node->view.last_index);
    assert_int_equal(t.c.node->applied_index, t.a.node->view.last_index);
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

static void test_committed_entries_are_applied_without_a_further_message(void **state)
{
    (void)state;
    const struct node *f = lagging() == &t.b ? t.c.node : t.b.node;
    for (int i = 0; i < 100 && !env_timer_armed(&f->request.apply.collect_timer); i++)
        run_ms(1);
    assert_true(f->applied_index < f->view.commit_index);
    host_crash(t.a.host, HOST_CRASH_POWER);
    run_ms(DELAY_MS * 5 / 2);
    assert_int_equal(f->applied_index, f->view.commit_index);
}

/* freshness_strict relies on this. A heartbeat alone announces only what the follower already has.
 */
static void test_each_contact_announces_the_commit_index(void **state)
{
    const struct node *followers[] = {t.b.node, t.c.node};
    enum { STEP_MS = 2 }; /* longer than a message takes */

    (void)state;
    for (int i = 0; i < 500; i++) {
        const struct read_freshness *f = &followers[i % 2]->request.freshness;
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
        uint64_t index = t.a.node->applied_index;
        struct node_request r = {.f = {.kind = WIRE_QUERY,
                                       .level = i % 2 ? WIRE_LEVEL_LINEARIZABLE : WIRE_LEVEL_NONE,
                                       .wait_index = i % 2 ? 0 : index}};
        s.read = false;
        assert_true(host_call(f->host, read_now, &r));
        run_ms(DELAY_MS / 2);
        assert_true(s.read && f->node->applied_index >= index);
    }
}

enum { CLIENTS = 200 };

static void write_many(struct env *e, void *ctx)
{
    char sql[4000];

    (void)snprintf(sql, sizeof(sql), "%*s", s.text_bytes, "INSERT INTO t VALUES(1)");
    for (int i = 0; i < *(const int *)ctx; i++)
        submit(t.a.node, &(struct node_request){.f.kind = WIRE_EXECUTE}, sql, replied);
    s.last_ns = env_now_ns(e);
}

/* Returns the microseconds from the submission to the proposal; returns after all replies. */
static uint64_t group_waits_us(int count)
{
    assert_true(host_call(t.a.host, write_many, &count));
    while (t.a.node->request.table.live_count > 0)
        (void)world_run_for(t.world, 10 * 1000);
    return (t.a.node->request.proposed_ns - s.last_ns) / 1000;
}

static void test_small_group_waits_only_soon_after_a_large_one(void **state)
{
    enum { AT_ONCE_US = 100 };

    (void)state;
    s.writing = false;
    run_ms(100);
    assert_in_range(group_waits_us(2 * CLIENTS), 0, AT_ONCE_US);
    assert_in_range(group_waits_us(CLIENTS), 0, AT_ONCE_US);
    (void)group_waits_us(CLIENTS / 5);
    assert_in_range(group_waits_us(1), AT_ONCE_US, 8000);
    for (int i = 0; i < 4; i++)
        (void)group_waits_us(1);
    assert_in_range(group_waits_us(1), 0, AT_ONCE_US);
}

/* Returns the number of batches of a follower that yield. */
static int batches_yielding(int writes)
{
    const struct log_apply *a = &t.b.node->request.apply;
    uint64_t last = t.a.node->view.last_index + (uint64_t)writes, seen_ns = a->started_ns;
    int count = 0;

    assert_true(host_call(t.a.host, write_many, &writes));
    while (t.b.node->applied_index < last) {
        (void)world_run_for(t.world, 10 * 1000);
        assert_int_equal(t.a.node->request.apply.job.yields_until_ns, 0);
        assert_true(a->job.yields_until_ns <= a->started_ns + DELAY_MS * ENV_MS_NS);
        count += a->started_ns != seen_ns && a->job.yields_until_ns != 0;
        seen_ns = a->started_ns;
    }
    return count;
}

static void apply_resume(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    t.b.node->request.apply.paused = false;
    log_apply_start_next(t.b.node);
    assert_true(t.b.node->request.apply.busy);
    assert_int_equal(t.b.node->request.apply.job.yields_until_ns, 0);
}

static void test_follower_yields_in_large_batches_unless_it_is_far_behind(void **state)
{
    (void)state;
    s.writing = false;
    run_ms(100);
    assert_int_equal(batches_yielding(5), 0);
    assert_int_equal(batches_yielding(CLIENTS), 1);
    s.text_bytes = 3500;
    assert_int_equal(batches_yielding(5), 1);
    s.text_bytes = 0;
    t.b.node->request.apply.paused = true;
    (void)group_waits_us(3000);
    run_ms(200);
    assert_true(host_call(t.b.host, apply_resume, NULL));
}

/* Returns true if the followers learn the commit index of a single group at once. */
static bool commit_is_sent_at_once(int count)
{
    run_ms(2 * DELAY_MS);
    (void)group_waits_us(count);
    run_ms(DELAY_MS / 4);
    return t.b.node->view.commit_index == t.a.node->view.last_index;
}

/* Several times: a heartbeat can end the wait earlier. */
static void test_one_large_group_begins_a_series(void **state)
{
    int delayed = 0;

    (void)state;
    s.writing = false;
    for (int i = 0; i < 8; i++)
        assert_true(commit_is_sent_at_once(20) || i < 2);
    for (int i = 0; i < 4; i++)
        delayed += !commit_is_sent_at_once(40);
    assert_in_range(delayed, 2, 4);
}

static void test_large_entries_stay_in_memory_only_for_a_follower(void **state)
{
    enum { MB = 1024 * 1024 };

    (void)state;
    s.writing = false;
    s.text_bytes = 3500;
    host_crash(t.c.host, HOST_CRASH_POWER);
    for (int i = 0; i < 15; i++)
        (void)group_waits_us(100);
    assert_true(t.a.node->replication.cache.bytes > 5 * MB);
    assert_true(t.b.node->replication.cache.bytes < 4 * MB);
    host_start(t.c.host, boot, &t.c);
    run_ms(5000);
    (void)group_waits_us(1);
    run_ms(100);
    assert_true(t.a.node->replication.cache.bytes <= 2 * MB);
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
        T(test_committed_entries_are_applied_without_a_further_message),
        T(test_each_contact_announces_the_commit_index),
        T(test_reads_on_the_lagging_follower_do_not_wait_for_a_delay),
        T(test_small_group_waits_only_soon_after_a_large_one),
        T(test_follower_yields_in_large_batches_unless_it_is_far_behind),
        T(test_follower_never_reports_a_contact_of_age_zero),
        T(test_one_large_group_begins_a_series),
        T(test_large_entries_stay_in_memory_only_for_a_follower),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
