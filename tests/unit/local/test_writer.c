/* test_writer.c — connections of one process that write. Each is a job, which raises the user version
 * in the header of the file. */
#include "../node/node_databases.h"

#include <env/sim_net.h>
#include <rq/local.h>
#include <rq/util/endian.h>
#include <rq/util/text.h>

enum { VALUE_AT = 60, POLL_US = 50 };

static struct local *local;
static struct server *home;

struct thread {
    struct env_job job;
    const char *database; /* NULL: `default` */
    enum local_level level;
    uint64_t start_ms, work_ms; /* before its transaction, and within it */
    enum { RAISES, CHANGES_NOTHING, WRITES_SAME_PAGE, WRITES_INVALID_PAGE, READS } action;
    uint64_t scan_ms; /* before its work, it reads pages for so long */
    bool gives_up;

    struct local_conn *conn;
    bool began, done;
    int rc;
    uint32_t seen, seen_afterwards;
};

static void configure(struct node_config *c)
{
    c->heartbeat_timeout_ms = 1000;
    c->limits.open_databases = 2;
}

static void nothing(void *ctx)
{
    (void)ctx;
}

static void *condition_create(void *ctx)
{
    return ctx;
}

static void condition_ignore(void *ctx, void *condition)
{
    (void)ctx, (void)condition;
}

static void condition_wait(void *ctx, void *condition, uint64_t until_ns)
{
    (void)condition, (void)until_ns;
    (void)env_job_sleep(ctx, POLL_US * UINT64_C(1000), NULL);
}

static void poll_now(struct env *e, void *ctx)
{
    (void)e, (void)ctx;
    local_poll(local);
}

static void wake_loop(void *ctx)
{
    (void)ctx;
    host_post(home->host, 0, poll_now, NULL);
}

static void local_start(struct env *e, void *ctx)
{
    const struct local_host host = {nothing,          nothing,        condition_create,
                                    condition_ignore, condition_wait, condition_ignore,
                                    wake_loop,        .ctx = e,       .bundle_ns = 50 * ENV_MS_NS};

    home = ctx;
    local = local_create(e, &host);
    local_node_set(local, home->node);
}

static int on_leader(void **state)
{
    return set_up(state) || !host_call(t.a.host, local_start, &t.a);
}

static int on_follower(void **state)
{
    return set_up(state) || !host_call(t.b.host, local_start, &t.b);
}

static int tear_down(void **state)
{
    (void)state;
    world_destroy(t.world);
    return 0;
}

static bool busy(void *ctx)
{
    struct thread *th = ctx;

    local_sleep(th->conn, 100 * ENV_MS_NS);
    return !th->gives_up;
}

static int transact(struct thread *th, struct env *e)
{
    uint8_t changed[WIRE_PAGE_BYTES];
    const uint8_t *page;
    int rc = local_begin(th->conn, th->action != READS);

    rc = rc ? rc : local_page(th->conn, 1, &page);
    if (rc)
        return rc;
    th->began = true;
    th->seen = get_be32(page + VALUE_AT);
    memcpy(changed, page, sizeof(changed));
    put_be32(changed + VALUE_AT, th->seen + (th->action == RAISES));
    changed[0] ^= th->action == WRITES_INVALID_PAGE;
    for (uint64_t ms = 0; ms < th->scan_ms; ms += 20) {
        if ((rc = local_page(th->conn, 2, &page)))
            return rc;
        (void)env_job_sleep(e, 20 * ENV_MS_NS, NULL);
    }
    (void)env_job_sleep(e, th->work_ms * ENV_MS_NS, NULL);
    if (th->action == CHANGES_NOTHING || th->action == READS)
        return local_unlock(th->conn);
    rc = local_page_write(th->conn, 1, changed);
    rc = rc ? rc : local_commit(th->conn, local_page_count(th->conn));
    rc = rc ? rc : local_page(th->conn, 1, &page);
    th->seen_afterwards = rc ? 0 : get_be32(page + VALUE_AT);
    return rc;
}

static void thread_run(struct env_job *job)
{
    struct thread *th = LIST_ENTRY(job, struct thread, job);
    const struct local_options o = {.database = text_or(th->database, "default"),
                                    .level = th->level,
                                    .timeout_ns = 5 * ENV_S_NS,
                                    .busy = busy,
                                    .busy_ctx = th};
    struct err_text why;

    th->rc = local_open(local, &o, &th->conn, &why);
    if (th->rc)
        return;
    (void)env_job_sleep(home->node->env, th->start_ms * ENV_MS_NS, NULL);
    th->rc = transact(th, home->node->env);
    local_close(th->conn);
}

static void thread_done(struct env_job *job)
{
    LIST_ENTRY(job, struct thread, job)->done = true;
}

static void thread_submit(struct env *e, void *ctx)
{
    struct thread *th = ctx;

    th->job = (struct env_job){.run = thread_run, .done = thread_done};
    env_job_submit(e, ENV_LANE_READ, &th->job);
}

static void start(struct thread *th)
{
    assert_true(host_call(home->host, thread_submit, th));
}

/* The second one waits for the writer when the first one commits. */
static void pair_start(struct thread *first, struct thread *second)
{
    first->work_ms += 100;
    start(first);
    RUN_UNTIL(first->began);
    start(second);
}

static int result(const struct thread *th)
{
    RUN_UNTIL(th->done);
    return th->rc;
}

static void isolate(const struct server *s)
{
    for (size_t i = 0; i < 3; i++) {
        world_link_set(t.world, s->host, all[i]->host, all[i] == s);
        world_link_set(t.world, all[i]->host, s->host, all[i] == s);
    }
}

static void test_waiting_transactions_share_an_entry(void **state)
{
    struct thread first = {0}, second = {0}, reader = {.action = READS, .level = LOCAL_LEVEL_NONE};
    const uint64_t index = t.a.node->view.last_index;

    (void)state;
    pair_start(&first, &second);
    assert_int_equal(result(&first), 0);
    assert_int_equal(result(&second), 0);
    start(&reader);
    assert_int_equal(result(&reader), 0);
    assert_int_equal(reader.seen, 2);
    assert_int_equal(first.seen_afterwards, 1);
    assert_int_equal(second.seen_afterwards, 2);
    assert_int_equal(t.a.node->view.last_index, index + 1);
}

static void test_a_slow_transaction_delays_no_commit_and_keeps_the_writer(void **state)
{
    struct thread first = {0}, slow = {.work_ms = 3 * (uint64_t)LIMIT_HOLDER_IDLE_MS};
    struct call other = {.waits_while_connected = true};

    (void)state;
    pair_start(&first, &slow);
    submit(&other, &t.c, "INSERT INTO t(x) VALUES(1)");
    assert_int_equal(result(&first), 0);
    assert_true(slow.began);
    assert_false(slow.done);
    assert_int_equal(result(&slow), 0);
    assert_int_equal(await(&other), 0);
    assert_int_equal(number(&t.a, "PRAGMA user_version"), 2);
}

static void test_a_refused_bundle_is_repeated_singly(void **state)
{
    static struct thread idle = {.start_ms =
                                     60000}; /* the last connection would forget the refusal */

    (void)state;
    start(&idle);
    for (int attempt = 0; attempt < 2; attempt++) {
        struct thread valid = {0}, invalid = {.action = WRITES_INVALID_PAGE};
        pair_start(&valid, &invalid);
        assert_int_equal(result(&valid), attempt ? 0 : ERR_ABORTED);
        assert_int_equal(result(&invalid), attempt ? ERR_INVALID : ERR_ABORTED);
        assert_int_equal(number(&t.a, "PRAGMA user_version"), attempt);
    }
}

static void test_reading_a_failed_commit_is_no_success(void **state)
{
    struct thread first = {0}, second = {.action = CHANGES_NOTHING, .level = LOCAL_LEVEL_NONE};

    (void)state;
    pair_start(&first, &second);
    isolate(home);
    assert_int_equal(result(&first), ERR_TIMEOUT);
    assert_int_equal(result(&second), ERR_ABORTED);
    assert_int_equal(second.seen, 1);
}

static void test_no_change_at_an_isolated_leader_is_no_success(void **state)
{
    for (int same = 0; same < 2; same++) {
        struct thread th = {.action = same ? WRITES_SAME_PAGE : CHANGES_NOTHING,
                            .level = LOCAL_LEVEL_NONE};
        assert_int_equal(on_leader(state), 0);
        isolate(home);
        start(&th);
        assert_int_equal(result(&th), same ? ERR_TIMEOUT : ERR_ABORTED);
        assert_true(th.began);
        world_destroy(t.world);
    }
}

static void test_giving_up_leaves_the_writer_free(void **state)
{
    struct call holder = {.step = WIRE_STEP_BEGIN, .transaction = 1};
    struct thread impatient = {.gives_up = true}, next = {.gives_up = true};

    (void)state;
    submit(&holder, &t.c, "SELECT 1");
    assert_int_equal(await(&holder), 0);
    start(&impatient);
    assert_int_equal(result(&impatient), ERR_BUSY);
    holder.step = WIRE_STEP_ROLLBACK;
    submit(&holder, &t.c, NULL);
    start(&next);
    assert_int_equal(result(&next), 0);
}

/* Writes on the leader until th has committed. Returns how many of these writes took longer than
 * limit_ms. */
static int writes_delayed_by(const struct thread *th, uint64_t limit_ms)
{
    int count = 0;

    for (int i = 0; i < 500 && !th->done; i++) {
        struct call other = {.waits_while_connected = true};
        const uint64_t began_ns = world_now_ns(t.world);
        submit(&other, &t.a, "INSERT INTO t(x) VALUES(1)");
        assert_int_equal(await(&other), 0);
        count += world_now_ns(t.world) - began_ns > limit_ms * ENV_MS_NS;
        run_ms(20);
    }
    assert_true(th->done);
    assert_true(th->rc == 0);
    return count;
}

static void test_a_node_that_lags_does_not_keep_the_writer(void **state)
{
    struct thread th = {.start_ms = 1000};

    (void)state;
    start(&th);
    RUN_UNTIL(th.conn);
    sim_disk_stall_once(host_disk(home->host), 5 * ENV_S_NS, 5 * ENV_S_NS, 0);
    assert_int_equal(writes_delayed_by(&th, 1000), 0);
}

static void test_a_slow_node_commits_at_its_second_attempt(void **state)
{
    struct thread th = {.start_ms = 1000};

    (void)state;
    start(&th);
    RUN_UNTIL(th.conn);
    sim_disk_config(host_disk(home->host))->sync_ns = 400 * ENV_MS_NS;
    assert_int_equal(writes_delayed_by(&th, 100), 2);
}

static void test_a_reader_keeps_a_place_that_was_needed_earlier(void **state)
{
    struct node *n = home->node;
    const uint64_t idle_ms = n->config.transaction.idle_ms;
    const uint64_t id = catalog_find(&n->catalog, slice_str("one"))->database.id;
    struct thread one = {.database = "one", .action = READS, .work_ms = 3 * idle_ms},
                  two = {.database = "two", .action = READS, .work_ms = 3 * idle_ms / 2};

    (void)state;
    create("three", 3);
    start(&one);
    RUN_UNTIL(one.began);
    start(&two);
    RUN_UNTIL(two.began);
    /* As a long request does, so that `two` is closed instead. */
    database_gate_enter(database_find_open(n, id), USER_CLIENT);
    assert_int_equal(rows_of(home, "three"), 3);
    database_gate_leave(database_find_open(n, id), USER_CLIENT);
    run_ms(200);
    assert_int_equal(rows_of(home, "two"), 2);
    assert_non_null(database_find_open(n, id));
    assert_int_equal(result(&one), 0);
}

static void test_a_scan_is_not_idle(void **state)
{
    const uint64_t idle_ms = home->node->config.transaction.idle_ms;
    struct thread scan = {.database = "one", .action = READS, .scan_ms = 2 * idle_ms},
                  idle = {.database = "two", .action = READS, .work_ms = 2 * idle_ms};

    (void)state;
    create("three", 3);
    start(&scan);
    RUN_UNTIL(scan.began);
    rows_add("one", 1);
    start(&idle);
    RUN_UNTIL(idle.began);
    assert_int_equal(rows_of(home, "three"), 3);
    assert_int_equal(result(&scan), 0);
    RUN_UNTIL(idle.done);
}

static void test_reports_to_a_frozen_leader_do_not_accumulate(void **state)
{
    struct thread th = {.work_ms = 600};

    (void)state;
    home->node->config.transaction.idle_ms = 40;
    start(&th);
    RUN_UNTIL(th.began);
    host_pause(t.a.host);
    run_ms(300);
    assert_int_equal(home->node->request->table.live_count, 1);
    host_resume(t.a.host);
    assert_int_equal(result(&th), 0);
}

int main(void)
{
#define T(name)                                                                                    \
    cmocka_unit_test_setup_teardown(name, on_leader, tear_down),                                   \
        cmocka_unit_test_setup_teardown(name, on_follower, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_waiting_transactions_share_an_entry),
        T(test_a_slow_transaction_delays_no_commit_and_keeps_the_writer),
        T(test_a_refused_bundle_is_repeated_singly),
        T(test_reading_a_failed_commit_is_no_success),
        cmocka_unit_test(test_no_change_at_an_isolated_leader_is_no_success),
        T(test_giving_up_leaves_the_writer_free),
        cmocka_unit_test_setup_teardown(test_a_node_that_lags_does_not_keep_the_writer, on_follower,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_slow_node_commits_at_its_second_attempt, on_follower,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_reader_keeps_a_place_that_was_needed_earlier,
                                        on_leader, tear_down),
        cmocka_unit_test_setup_teardown(test_a_scan_is_not_idle, on_leader, tear_down),
        cmocka_unit_test_setup_teardown(test_reports_to_a_frozen_leader_do_not_accumulate,
                                        on_follower, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
