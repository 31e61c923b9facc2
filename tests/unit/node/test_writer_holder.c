/* test_writer_holder.c — transactions that hold the leader's writer between their requests, in a
 * cluster of three: the queue for the writer, the limits of a holder, and its COMMIT. */
#include "node_client.h"

#define ROWS "SELECT count(*) FROM t"
#define SUM "SELECT sum(x) FROM t"
#define INSERT "INSERT INTO t(x) VALUES(1)"

enum { IDLE_MS = 2000, HOLD_MS = 15000, WAIT_MS = 20000 }; /* the apply timeout is 10 s */
enum { ABANDONED_MS = 100 * 1000 };

static void limits_set(struct node_config *c)
{
    c->transaction = (struct node_transaction_config){
        .idle_ms = IDLE_MS, .hold_ms = HOLD_MS, .wait_ms = WAIT_MS, .abandoned_ms = ABANDONED_MS};
}

static int set_up(void **state)
{
    (void)state;
    cluster_begin(3, false, limits_set);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    world_destroy(t.world);
    return 0;
}

static void begin(struct call *c, struct server *at, const char *sql)
{
    static uint64_t transactions;

    *c = (struct call){
        .step = WIRE_STEP_BEGIN, .transaction = ++transactions, .waits_while_connected = true};
    submit(c, at, sql);
}

static void step_submit(struct call *c, enum wire_step step, const char *sql)
{
    c->step = step;
    submit(c, c->at, sql);
}

static int step(struct call *c, enum wire_step step, const char *sql)
{
    step_submit(c, step, sql);
    return await(c);
}

/* Begins a transaction that has the writer when this returns. */
static void hold(struct call *c, struct server *at, const char *sql)
{
    begin(c, at, sql);
    assert_int_equal(await(c), 0);
    assert_true(c->reply.in_transaction);
}

static void expect_aborted(struct call *c, const char *reason)
{
    assert_int_equal(step(c, WIRE_STEP_CONTINUE, INSERT), ERR_ABORTED);
    assert_non_null(strstr(c->reply.text, reason));
    assert_int_equal(step(c, WIRE_STEP_COMMIT, NULL), ERR_ABORTED);
    assert_non_null(strstr(c->reply.text, reason));
}

static uint64_t ms_since(uint64_t ns)
{
    return (world_now_ns(t.world) - ns) / ENV_MS_NS;
}

/* ---- the queue ------------------------------------------------------------------------------- */

static void test_only_the_holder_sees_its_changes_until_it_commits(void **state)
{
    struct server *const nodes[] = {&t.a, &t.b};
    struct call c;

    (void)state;
    for (int i = 0; i < 2; i++) {
        uint64_t last = t.a.node->view.last_index;
        hold(&c, nodes[i], INSERT);
        assert_int_equal(step(&c, WIRE_STEP_CONTINUE, ROWS), 0);
        assert_int_equal(c.reply.value, i + 1);
        expect_everywhere(ROWS, i);
        assert_int_equal(t.a.node->view.last_index, last);
        assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), 0);
        assert_int_equal(c.reply.index, last + 1);
        hold(&c, nodes[i], "DELETE FROM t");
        assert_int_equal(step(&c, WIRE_STEP_ROLLBACK, NULL), 0);
        execute("UPDATE t SET x = 2");
        expect_everywhere(SUM, 2 * (i + 1));
    }
}

/* Transactions in order of arrival, from any node; between two of them, all writes that wait. */
static void test_the_queue_is_fair(void **state)
{
    enum { COUNT = 6 };
    struct server *const nodes[] = {&t.a, &t.b, &t.c};
    struct call calls[COUNT], writes[COUNT][2] = {0};

    (void)state;
    for (int i = 0; i < COUNT; i++) {
        begin(&calls[i], nodes[i % 3], ROWS);
        run_ms(20);
    }
    for (int i = 0; i < COUNT; i++) {
        assert_int_equal(await(&calls[i]), 0);
        assert_int_equal(calls[i].reply.value, 3 * i);
        submit(&writes[i][0], &t.a, INSERT);
        submit(&writes[i][1], &t.a, INSERT);
        assert_int_equal(step(&calls[i], WIRE_STEP_CONTINUE, INSERT), 0);
        run_ms(100);
        assert_false(answered(&writes[i][0]));
        assert_false(i + 1 < COUNT && answered(&calls[i + 1]));
        assert_int_equal(step(&calls[i], WIRE_STEP_COMMIT, NULL), 0);
    }
    expect_everywhere(ROWS, 3 * COUNT);
}

/* Each of these writes is a batch of its own. */
static void test_a_transaction_does_not_wait_for_all_writes(void **state)
{
    enum { COUNT = 20 };
    struct call writes[COUNT] = {0}, holder, c;

    (void)state;
    hold(&holder, &t.a, ROWS);
    for (int i = 0; i < COUNT; i++)
        submit(&writes[i], &t.a, "BEGIN; " INSERT "; COMMIT");
    begin(&c, &t.a, ROWS);
    run_ms(100);
    assert_int_equal(step(&holder, WIRE_STEP_ROLLBACK, NULL), 0);
    assert_int_equal(await(&c), 0);
    assert_in_range(c.reply.value, 0, 2);
    assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), 0);
    expect_everywhere(ROWS, COUNT);
}

static void test_rollback_ends_a_wait_and_a_running_statement(void **state)
{
    struct call holder, waiter, rollback = {.step = WIRE_STEP_ROLLBACK};

    (void)state;
    t.statements_may_fail = true;
    hold(&holder, &t.b, INSERT);
    begin(&waiter, &t.c, INSERT);
    run_ms(100);
    rollback.transaction = waiter.transaction;
    submit(&rollback, &t.c, NULL);
    assert_int_equal(await(&rollback), 0);
    assert_int_equal(await(&waiter), ERR_ABORTED);
    /* A simulated job runs to its end at once, so the ROLLBACK must arrive before it starts. */
    holder.db_timeout_ns = ENV_S_NS;
    step_submit(&holder, WIRE_STEP_CONTINUE, ENDLESS "SELECT max(i) FROM c");
    RUN_UNTIL(t.a.node->default_db->write->writer.state == WRITER_RUNNING);
    rollback.transaction = holder.transaction;
    submit(&rollback, &t.a, NULL);
    assert_int_equal(await(&rollback), 0);
    assert_int_equal(await(&holder), ERR_ABORTED);
    execute("INSERT INTO t(x) VALUES(10)");
    expect_everywhere(SUM, 10);
}

/* ---- limits ---------------------------------------------------------------------------------- */

static void test_a_holder_may_be_slow_while_nothing_waits(void **state)
{
    struct call c;

    (void)state;
    hold(&c, &t.a, INSERT);
    run_ms(2 * HOLD_MS);
    assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), 0);
    expect_everywhere(ROWS, 1);
}

/* Its node has failed, or its ROLLBACK was refused. */
static void test_an_abandoned_holder_expires_although_nothing_waits(void **state)
{
    struct call c;

    (void)state;
    hold(&c, &t.b, INSERT);
    run_ms(ABANDONED_MS - 1000);
    assert_int_equal(step(&c, WIRE_STEP_CONTINUE, INSERT), 0);
    run_ms(ABANDONED_MS - 1000);
    assert_int_equal(t.a.node->default_db->write->holder.transaction, c.transaction);
    run_ms(2000);
    assert_int_equal(t.a.node->default_db->write->holder.transaction, 0);
    expect_aborted(&c, "-tx-timeout");
    expect_everywhere(ROWS, 0);
}

static void test_an_idle_holder_is_rolled_back_for_a_write_or_a_transaction(void **state)
{
    struct call holder, next;

    (void)state;
    hold(&holder, &t.b, INSERT);
    uint64_t idle_ns = world_now_ns(t.world);
    hold(&next, &t.a, INSERT);
    assert_in_range(ms_since(idle_ns), IDLE_MS - 50, IDLE_MS + 50);
    idle_ns = world_now_ns(t.world);
    execute_at(&t.c, "INSERT INTO t(x) VALUES(10)");
    assert_in_range(ms_since(idle_ns), IDLE_MS - 50, IDLE_MS + 50);
    expect_aborted(&holder, "-tx-lock-idle");
    expect_aborted(&next, "-tx-lock-idle");
    assert_int_equal(t.a.node->counters.transactions.aborted, 2);
    expect_everywhere(SUM, 10);
}

/* Its connection stays open for some seconds more. The waiter of a reachable node keeps its place.
 */
static void test_an_unreachable_follower_delays_writes_only_once(void **state)
{
    struct call holder, lost[3], next;

    (void)state;
    hold(&holder, &t.b, INSERT);
    for (int i = 0; i < 3; i++)
        begin(&lost[i], &t.b, INSERT);
    run_ms(100);
    begin(&next, &t.c, INSERT);
    links_set(&t.b, false);
    uint64_t lost_ns = world_now_ns(t.world);
    assert_int_equal(await(&next), 0);
    assert_in_range(ms_since(lost_ns), 0, IDLE_MS);
    assert_int_equal(step(&next, WIRE_STEP_COMMIT, NULL), 0);
    links_set(&t.b, true);
    for (int i = 0; i < 3; i++)
        assert_int_not_equal(await(&lost[i]), 0);
    expect_everywhere(ROWS, 1);
}

/* With many statements, and with one that never ends. */
static void test_a_slow_holder_is_rolled_back_after_its_total_time(void **state)
{
    struct call holder, write = {0};

    (void)state;
    hold(&holder, &t.a, INSERT);
    uint64_t began_ns = world_now_ns(t.world);
    submit(&write, &t.a, "INSERT INTO t(x) VALUES(10)");
    while (step(&holder, WIRE_STEP_CONTINUE, INSERT) == 0) {
        assert_true(ms_since(began_ns) <= HOLD_MS + 50);
        run_ms(IDLE_MS / 4);
    }
    assert_int_equal(holder.reply.rc, ERR_ABORTED);
    assert_in_range(ms_since(began_ns), HOLD_MS - 50, HOLD_MS + IDLE_MS);
    expect_aborted(&holder, "-tx-lock-timeout");
    assert_int_equal(await(&write), 0);
    expect_everywhere(SUM, 10);
}

/* Each of the idle holders before it stays within its own limits. */
static void test_a_wait_behind_transactions_has_a_limit(void **state)
{
    enum { COUNT = WAIT_MS / IDLE_MS + 2 };
    struct call holders[COUNT], local, forwarded;

    (void)state;
    hold(&holders[0], &t.a, INSERT);
    run_ms(IDLE_MS / 4); /* so the last holder gets the writer before its own wait ends */
    for (int i = 1; i < COUNT; i++)
        begin(&holders[i], &t.a, INSERT);
    run_ms(IDLE_MS / 4);
    uint64_t began_ns = world_now_ns(t.world);
    begin(&local, &t.a, INSERT);
    begin(&forwarded, &t.b, INSERT);
    assert_int_equal(await(&local), ERR_BUSY);
    assert_in_range(ms_since(began_ns), WAIT_MS - 50, WAIT_MS + 50);
    assert_int_equal(await(&forwarded), ERR_BUSY);
    assert_in_range(ms_since(began_ns), WAIT_MS - 50, WAIT_MS + 50);
    assert_non_null(strstr(forwarded.reply.text, "-tx-busy-timeout"));
    execute("INSERT INTO t(x) VALUES(10)");
    expect_everywhere(SUM, 10);
}

static void test_a_waiting_transaction_does_not_limit_the_wait_of_a_write(void **state)
{
    struct call waiting, write = {0};

    (void)state;
    t.a.node->default_db->write->writer.barrier_index = UINT64_MAX; /* as during a long load */
    submit(&write, &t.a, INSERT);
    run_ms(WAIT_MS / 2);
    begin(&waiting, &t.a, INSERT);
    run_ms(WAIT_MS * 3 / 4);
    t.a.node->default_db->write->writer.barrier_index = 0;
    assert_int_equal(await(&write), 0);
    assert_int_equal(await(&waiting), 0);
}

/* ---- COMMIT ---------------------------------------------------------------------------------- */

static void transactions_begin(struct call *first, struct call *second)
{
    hold(first, &t.a, INSERT);
    begin(second, &t.a, ROWS);
    run_ms(100);
}

/* Without a quorum, the second transaction reads the row of the first, and changes nothing. */
static void commits_submit(struct call *first, struct call *second)
{
    step_submit(first, WIRE_STEP_COMMIT, NULL);
    assert_int_equal(await(second), 0);
    assert_int_equal(second->reply.value, 1);
    step_submit(second, WIRE_STEP_COMMIT, NULL);
    run_ms(100);
    assert_false(answered(first));
    assert_false(answered(second));
    assert_int_equal(number(&t.a, ROWS), 0);
}

static void test_commit_frees_the_writer_before_raft_has_committed(void **state)
{
    struct call first, second;

    (void)state;
    transactions_begin(&first, &second);
    host_pause(t.b.host);
    host_pause(t.c.host);
    commits_submit(&first, &second);
    host_resume(t.b.host);
    host_resume(t.c.host);
    assert_int_equal(await(&first) | await(&second), 0);
    assert_true(first.reply.number < second.reply.number);
    expect_everywhere(ROWS, 1);
}

static void test_a_reader_of_a_lost_change_does_not_commit(void **state)
{
    struct call first, second;

    (void)state;
    transactions_begin(&first, &second);
    links_set(&t.a, false);
    commits_submit(&first, &second);
    assert_int_equal(await(&first), ERR_LEADERSHIP_LOST);
    assert_int_equal(await(&second), ERR_LEADERSHIP_LOST);
    (void)successor();
    links_set(&t.a, true);
    expect_everywhere(ROWS, 0);
}

/* The leader stores the COMMIT on the others, or does not, and learns neither. */
static void test_a_key_resolves_an_unknown_commit_at_another_node(void **state)
{
    struct call c;

    for (int stored = 0; stored < 2; stored++) {
        hold(&c, &t.a, INSERT);
        links_set(&t.a, false);
        world_link_set(t.world, t.a.host, t.b.host, stored);
        c.key = "key";
        assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), ERR_LEADERSHIP_LOST);
        c.at = successor() == &t.b ? &t.c : &t.b;
        run_ms(500);
        assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), stored ? 0 : ERR_ABORTED);
        links_set(&t.a, true);
        expect_everywhere(ROWS, stored);
        (void)tear_down(state);
        (void)set_up(state);
    }
}

static void test_a_late_rollback_does_not_deny_a_commit_with_a_key(void **state)
{
    struct call c, other, rollback;

    (void)state;
    hold(&c, &t.a, INSERT);
    c.key = "key";
    assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), 0);
    hold(&other, &t.a, INSERT);
    step_submit(&c, WIRE_STEP_COMMIT, NULL);
    run_ms(100);
    rollback = (struct call){.at = &t.b, .transaction = c.transaction};
    assert_int_equal(step(&rollback, WIRE_STEP_ROLLBACK, NULL), 0);
    assert_int_equal(step(&other, WIRE_STEP_ROLLBACK, NULL), 0);
    assert_int_equal(await(&c), 0);
    expect_everywhere(ROWS, 1);
}

/* ---- changes of leader ----------------------------------------------------------------------- */

/* Also if the same node leads again. One that only waited gets the writer of the new leader. */
static void test_a_change_of_leader_ends_the_holder(void **state)
{
    struct call holder, waiter;

    (void)state;
    hold(&holder, &t.c, INSERT);
    begin(&waiter, &t.a, "INSERT INTO t(x) SELECT 10 + count(*) FROM t");
    run_ms(100);
    leadership_transfer(&t.a, &t.b);
    assert_int_equal(await(&waiter), 0);
    assert_int_equal(step(&waiter, WIRE_STEP_COMMIT, NULL), 0);
    expect_aborted(&holder, "nothing was changed");
    leadership_transfer(&t.b, &t.a);
    run_ms(100);
    expect_aborted(&holder, "nothing was changed");
    execute("INSERT INTO t(x) VALUES(100)");
    expect_everywhere(SUM, 110);
    assert_int_equal(repairs_begun(), 0);
}

/* Like a leader that was paused, a notices late that it has lost its quorum. */
static void a_has_long_timeouts(struct node_config *c)
{
    limits_set(c);
    if (c->bootstrap)
        c->lease_timeout_ms = c->heartbeat_timeout_ms = c->election_timeout_ms = 4000;
}

static void test_a_transaction_does_not_begin_on_a_replaced_leader(void **state)
{
    struct call c;

    (void)tear_down(state);
    cluster_begin(3, false, a_has_long_timeouts);
    links_set(&t.a, false);
    execute_at(successor(), INSERT);
    begin(&c, &t.a, ROWS);
    run_ms(100);
    assert_true(leads(&t.a));
    links_set(&t.a, true);
    while (await(&c) == ERR_NO_LEADER) { /* the API repeats the step too */
        run_ms(25);
        begin(&c, &t.a, ROWS);
    }
    assert_int_equal(c.reply.rc, 0);
    assert_int_equal(c.reply.value, 1);
    assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), 0);
}

static void test_a_snapshot_does_not_wait_for_the_holder(void **state)
{
    struct call c;

    for (int on_disk = 0; on_disk < 2; on_disk++) {
        (void)tear_down(state);
        cluster_begin(3, on_disk, limits_set);
        /* More pages than the cache has: some are in the WAL. */
        hold(&c, &t.a, ENDLESS "INSERT INTO t(x) SELECT zeroblob(4000) FROM c LIMIT 50");
        host_post(t.a.host, 0, snapshot_now, NULL);
        RUN_UNTIL(t.snapshot_taken);
        assert_int_equal(step(&c, WIRE_STEP_CONTINUE, INSERT), 0);
        assert_int_equal(step(&c, WIRE_STEP_COMMIT, NULL), 0);
        host_crash(t.a.host, HOST_CRASH_POWER);
        host_start(t.a.host, boot, &t.a);
        expect_everywhere(ROWS, 51);
        assert_int_equal(repairs_begun(), 0);
    }
}

static void test_a_node_that_stops_ends_holder_and_waiters(void **state)
{
    struct call holder, waiter;

    (void)state;
    t.statements_may_fail = true;
    hold(&holder, &t.a, INSERT);
    begin(&waiter, &t.a, INSERT);
    holder.db_timeout_ns = ENV_S_NS;
    step_submit(&holder, WIRE_STEP_CONTINUE, ENDLESS "SELECT max(i) FROM c");
    RUN_UNTIL(t.a.node->default_db->write->writer.state == WRITER_RUNNING);
    stop_a();
    assert_true(answered(&holder));
    assert_true(answered(&waiter));
    assert_int_not_equal(holder.reply.rc, 0);
    host_crash(t.a.host, HOST_CRASH_PROCESS);
    host_start(t.a.host, boot, &t.a);
    expect_everywhere(ROWS, 0);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_only_the_holder_sees_its_changes_until_it_commits),
        T(test_the_queue_is_fair),
        T(test_a_transaction_does_not_wait_for_all_writes),
        T(test_rollback_ends_a_wait_and_a_running_statement),
        T(test_a_holder_may_be_slow_while_nothing_waits),
        T(test_an_abandoned_holder_expires_although_nothing_waits),
        T(test_an_idle_holder_is_rolled_back_for_a_write_or_a_transaction),
        T(test_an_unreachable_follower_delays_writes_only_once),
        T(test_a_slow_holder_is_rolled_back_after_its_total_time),
        T(test_a_wait_behind_transactions_has_a_limit),
        T(test_a_waiting_transaction_does_not_limit_the_wait_of_a_write),
        T(test_commit_frees_the_writer_before_raft_has_committed),
        T(test_a_reader_of_a_lost_change_does_not_commit),
        T(test_a_key_resolves_an_unknown_commit_at_another_node),
        T(test_a_late_rollback_does_not_deny_a_commit_with_a_key),
        T(test_a_change_of_leader_ends_the_holder),
        T(test_a_transaction_does_not_begin_on_a_replaced_leader),
        T(test_a_snapshot_does_not_wait_for_the_holder),
        T(test_a_node_that_stops_ends_holder_and_waiters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
