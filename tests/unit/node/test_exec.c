/* test_exec.c — writes that a leader executes before it proposes them, in a cluster of three. */
#include "node_fixture.h"

#define ENDLESS "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) "

struct outcome {
    const char *sql;
    struct server *at;
    uint64_t db_timeout_ns, ticket;
    bool waits_while_connected, answered;
    int rc;
    char text[200];
};

static void on_reply(void *ctx, const struct node_answer *a)
{
    struct outcome *o = ctx;

    assert_false(o->answered);
    o->answered = true;
    o->rc = a->rc;
    (void)snprintf(o->text, sizeof(o->text), "%s", a->rc && a->text ? a->text : "");
}

static void submit_now(struct env *e, void *ctx)
{
    struct outcome *o = ctx;
    struct node_request r = {
        .f = {.kind = WIRE_EXECUTE, .timeout_ms = 30000, .db_timeout_ns = o->db_timeout_ns},
        .waits_while_connected = o->waits_while_connected};
    struct buf b;

    (void)e;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(o->sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(o->at->node, &r, on_reply, o, &o->ticket), 0);
    buf_fini(&b);
}

static void submit(struct outcome *o, struct server *at, const char *sql)
{
    *o = (struct outcome){.sql = sql,
                          .at = at,
                          .db_timeout_ns = o->db_timeout_ns,
                          .waits_while_connected = o->waits_while_connected};
    assert_true(host_call(at->host, submit_now, o));
}

static void await(const struct outcome *o)
{
    for (int i = 0; i < 6000 && !o->answered; i++)
        run_ms(10);
    assert_true(o->answered);
}

static void join(struct server *s)
{
    host_start(s->host, boot, s);
    run_ms(500);
    host_post(s->host, 0, join_now, s);
    run_ms(5000);
    assert_true(s->joined);
}

static void begin_alone(bool on_disk)
{
    memset(&t, 0, sizeof(t));
    t.on_disk = on_disk;
    t.statements_may_fail = true;
    t.step_ns = 100 * 1000;
    world_begin();
    server_init(&t.a, "a", true);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
}

static void begin(bool on_disk)
{
    begin_alone(on_disk);
    server_init(&t.b, "b", false);
    server_init(&t.c, "c", false);
    join(&t.b);
    join(&t.c);
}

static void expect_equal(void)
{
    run_ms(1000);
    for (int i = 0; i < 60 && (t.b.node->applied_index < t.a.node->applied_index ||
                               t.c.node->applied_index < t.a.node->applied_index);
         i++)
        run_ms(1000);
    assert_int_equal(t.a.node->applied_index, t.b.node->applied_index);
    assert_int_equal(t.a.node->applied_index, t.c.node->applied_index);
    assert_int_equal(t.a.node->request.apply.state.digest, t.b.node->request.apply.state.digest);
    assert_int_equal(t.a.node->request.apply.state.digest, t.c.node->request.apply.state.digest);
}

/* RUN: its job was submitted. HELD: it was executed and proposed; that it is committed is not known
 * yet. */
static void run_until(enum request_exec_state state)
{
    for (int i = 0; i < 1000000 && t.a.node->request.exec.state != state; i++)
        assert_true(world_step(t.world));
    assert_int_equal(t.a.node->request.exec.state, state);
}

static void forget_now(struct env *e, void *ctx)
{
    (void)e;
    node_abandon(t.a.node, ((struct outcome *)ctx)->ticket);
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

static void test_an_endless_write_is_refused_and_others_continue(void **state)
{
    struct outcome endless = {.db_timeout_ns = 2 * ENV_S_NS}, other = {0};

    (void)state;
    begin(false);
    uint64_t term = t.a.node->view.hard.term, last = t.a.node->view.last_index;
    submit(&endless, &t.a, ENDLESS "INSERT INTO t(x) SELECT i FROM c");
    run_ms(10);
    submit(&other, &t.a, "INSERT INTO t(x) VALUES(1)");
    run_ms(1000);
    assert_false(other.answered);
    await(&endless);
    assert_int_equal(endless.rc, ERR_SQL);
    assert_non_null(strstr(endless.text, "execute timeout"));
    await(&other);
    assert_int_equal(other.rc, 0);
    assert_int_equal(t.a.node->view.hard.term, term);
    assert_int_equal(t.a.node->view.last_index, last + 1);
    expect_equal();
    world_destroy(t.world);
}

static void test_writes_wait_for_a_long_one_longer_than_the_apply_timeout(void **state)
{
    struct outcome long_one = {0}, other = {0};

    (void)state;
    begin(false);
    uint64_t term = t.a.node->view.hard.term;
    submit(&long_one, &t.a,
           ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 7000)");
    run_ms(10);
    submit(&other, &t.a, "INSERT INTO t(x) VALUES(1)");
    run_ms(12000);
    assert_false(long_one.answered);
    await(&other);
    assert_int_equal(long_one.rc, 0);
    assert_int_equal(other.rc, 0);
    assert_int_equal(t.a.node->view.hard.term, term);
    expect_equal();
    world_destroy(t.world);
}

static void test_a_client_that_leaves_ends_its_write(void **state)
{
    struct outcome endless = {0}, other = {0};

    (void)state;
    begin(false);
    submit(&endless, &t.a, ENDLESS "INSERT INTO t(x) SELECT i FROM c");
    run_until(EXEC_RUN);
    assert_true(host_call(t.a.host, forget_now, &endless));
    submit(&other, &t.a, "INSERT INTO t(x) VALUES(1)");
    await(&other);
    assert_false(endless.answered);
    assert_int_equal(other.rc, 0);
    expect_equal();
    world_destroy(t.world);
}

/* Requests that wait are executed and proposed together; one that takes long goes alone. */
static void test_writes_that_wait_share_a_transaction(void **state)
{
    static const char *const forms[] = {
        "UPDATE t SET x=x+1 WHERE x>=0",
        "INSERT INTO t(x) VALUES(7)",
        "INSERT INTO nowhere VALUES(1)",
        "INSERT INTO t(x) SELECT count(*) FROM t",
        "INSERT OR ROLLBACK INTO t(id) SELECT 1", /* it ends the transaction of the others */
        ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 2000)"};
    enum { WRITES = 60 };
    static struct outcome o[WRITES];

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        memset(o, 0, sizeof(o));
        begin(on_disk);
        uint64_t before = t.a.node->view.last_index;
        execute("INSERT INTO t(id,x) VALUES(1,1)");
        for (size_t i = 0; i < WRITES; i++)
            submit(&o[i], &t.a, forms[i % 6]);
        for (int i = 0;
             i < 1000000 && t.a.node->request.exec.last_index <= t.a.node->request.exec.first_index;
             i++)
            assert_true(world_step(t.world));
        assert_true(t.a.node->request.exec.last_index > t.a.node->request.exec.first_index);
        for (size_t i = 0; i < WRITES; i++) {
            await(&o[i]);
            assert_int_equal(o[i].rc, 0);
        }
        assert_int_equal(t.a.node->view.last_index, before + 1 + WRITES);
        expect_equal();
        world_destroy(t.world);
    }
}

static uint64_t executed_first(const char *sql)
{
    uint64_t before = t.a.node->counters.executions_first;

    execute(sql);
    return t.a.node->counters.executions_first - before;
}

/* What was found out about a text holds for one schema. */
static void test_a_trigger_makes_a_cheap_write_expensive(void **state)
{
    static const char insert[] = "INSERT INTO t(x) VALUES(1)";

    (void)state;
    begin_alone(false);
    assert_int_equal(executed_first(insert), 1); /* its form was unknown */
    assert_int_equal(executed_first(insert), 0);
    assert_int_equal(executed_first("INSERT INTO t(x) VALUES(2)"), 0);
    assert_int_equal(executed_first(insert), 0);
    execute("CREATE TRIGGER grow AFTER INSERT ON t BEGIN UPDATE t SET x=x+1; END");
    assert_int_equal(executed_first(insert), 1);
    assert_int_equal(executed_first(insert), 1);
    execute("DROP TRIGGER grow");
    assert_int_equal(executed_first(insert), 1);
    assert_int_equal(executed_first(insert), 0);
    world_destroy(t.world);
}

/* The leader loses its followers between the proposal and the commit: it rolls back, and later has
 * what they have. */
static void test_a_leader_that_is_deposed_rolls_back(void **state)
{
    struct outcome held = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        begin(on_disk);
        host_crash(t.b.host, HOST_CRASH_PROCESS);
        host_crash(t.c.host, HOST_CRASH_PROCESS);
        submit(&held, &t.a, "INSERT INTO t(x) SELECT 1 UNION SELECT 2");
        run_until(EXEC_HELD);
        for (int i = 0; i < 1000 && t.a.node->view.role == RAFT_LEADER; i++)
            run_ms(10);
        await(&held);
        assert_int_equal(held.rc, ERR_LEADERSHIP_LOST);
        run_ms(100);
        assert_int_equal(t.a.node->request.exec.state, EXEC_IDLE);
        host_start(t.b.host, boot, &t.b);
        host_start(t.c.host, boot, &t.c);
        run_ms(10000);
        expect_equal();
        world_destroy(t.world);
    }
}

/* A snapshot needs a committed state, so it waits until the writer's transaction has ended. */
static void test_a_snapshot_waits_for_the_open_transaction(void **state)
{
    struct outcome held = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        begin(on_disk);
        submit(&held, &t.a, "INSERT INTO t(x) SELECT 1 UNION SELECT 2");
        run_until(EXEC_HELD);
        host_post(t.a.host, 0, snapshot_now, NULL);
        await(&held);
        assert_int_equal(held.rc, 0);
        run_ms(5000);
        assert_true(t.cut);
        assert_int_equal(t.a.node->snapshot.image.index, t.a.node->applied_index);
        expect_equal();
        host_crash(t.a.host, HOST_CRASH_POWER);
        host_start(t.a.host, boot, &t.a);
        run_ms(10000);
        expect_equal();
        world_destroy(t.world);
    }
}

/* VACUUM on disk replaces the file of the database: it waits for a snapshot, which waits for the
 * writer. */
static void test_a_vacuum_and_a_snapshot_do_not_wait_for_each_other(void **state)
{
    struct outcome vacuum = {0};

    (void)state;
    begin_alone(true);
    submit(&vacuum, &t.a, "VACUUM");
    run_until(EXEC_RUN);
    host_post(t.a.host, 0, snapshot_now, NULL);
    await(&vacuum);
    assert_int_equal(vacuum.rc, 0);
    run_ms(5000);
    assert_true(t.cut);
    world_destroy(t.world);
}

/* A snapshot may free log space and needs the writer. So the open transaction must not wait for
 * space. */
static void test_a_full_disk_ends_the_open_transaction(void **state)
{
    struct outcome held = {0}, other = {0};

    (void)state;
    begin_alone(false);
    submit(&held, &t.a, "INSERT INTO t(x) SELECT 1 UNION SELECT 2");
    run_until(EXEC_RUN);
    sim_disk_config(host_disk(t.a.host))->faults.nospc_ppm = 1000000;
    run_until(EXEC_HELD);
    run_until(EXEC_PLAIN);
    assert_false(held.answered);
    sim_disk_config(host_disk(t.a.host))->faults.nospc_ppm = 0;
    await(&held);
    assert_int_equal(held.rc, 0);
    submit(&other, &t.a, "INSERT INTO t(x) SELECT 3 UNION SELECT 4");
    await(&other);
    assert_int_equal(other.rc, 0);
    assert_int_equal(t.a.node->applied_index, t.a.node->view.last_index);
    world_destroy(t.world);
}

/* Only the client limits how long the leader may take. Neither the long write nor later writes
 * fail. */
static void test_a_follower_waits_as_long_as_its_leader_works(void **state)
{
    struct outcome long_one = {.waits_while_connected = true},
                   other = {.waits_while_connected = true},
                   brief = {.waits_while_connected = false};

    (void)state;
    begin(false);
    submit(&long_one, &t.b,
           ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 18000)");
    run_ms(100);
    submit(&other, &t.c, "INSERT INTO t(x) VALUES(1)");
    submit(&brief, &t.c, "INSERT INTO t(x) VALUES(2)");
    run_ms(31000);
    assert_false(long_one.answered || other.answered);
    assert_int_equal(brief.rc, ERR_TIMEOUT);
    await(&long_one);
    await(&other);
    assert_int_equal(long_one.rc, 0);
    assert_int_equal(other.rc, 0);
    expect_equal();
    world_destroy(t.world);
}

/* In a job, or between two: what was executed and is not committed is rolled back. */
static void test_a_node_stops_in_the_midst_of_a_write(void **state)
{
    static const enum request_exec_state states[] = {EXEC_RUN, EXEC_HELD};
    struct outcome held = {.db_timeout_ns = ENV_S_NS};

    (void)state;
    for (int i = 0; i < 4; i++) {
        begin(i % 2);
        submit(&held, &t.a, "INSERT INTO t(x) SELECT 1 UNION SELECT 2");
        run_until(states[i / 2]);
        stopped = false;
        assert_true(host_call(t.a.host, stop_now, NULL));
        await(&held);
        for (int k = 0; k < 6000 && !stopped; k++)
            run_ms(10);
        assert_true(stopped);
        assert_true(t.b.node->view.role == RAFT_LEADER || t.c.node->view.role == RAFT_LEADER);
        assert_int_equal(t.b.node->request.apply.state.digest,
                         t.c.node->request.apply.state.digest);
        world_destroy(t.world);
    }
}

static bool limited;

static void cost_examine(struct env *e, void *ctx)
{
    (void)e;
    limited = request_cost_limited(ctx);
}

static void test_cost_of_a_waiting_write_is_examined_again_with_a_new_schema(void **state)
{
    static const char sql[] = "INSERT INTO t(x) VALUES(1)";
    struct outcome o = {0};

    (void)state;
    begin_alone(false);
    execute(sql);
    submit(&o, &t.a, sql);
    struct request_pending waiting = {
        .node = t.a.node,
        .payload = entry_cache_ref(request_pending_find(t.a.node, o.ticket)->payload)};
    await(&o);
    assert_true(host_call(t.a.host, cost_examine, &waiting) && limited);
    execute("CREATE TRIGGER slow AFTER INSERT ON t BEGIN UPDATE t SET x=x+1; END");
    assert_true(host_call(t.a.host, cost_examine, &waiting) && !limited);
    world_destroy(t.world); /* it frees all memory of the node */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_endless_write_is_refused_and_others_continue),
        cmocka_unit_test(test_writes_wait_for_a_long_one_longer_than_the_apply_timeout),
        cmocka_unit_test(test_a_client_that_leaves_ends_its_write),
        cmocka_unit_test(test_writes_that_wait_share_a_transaction),
        cmocka_unit_test(test_a_trigger_makes_a_cheap_write_expensive),
        cmocka_unit_test(test_a_leader_that_is_deposed_rolls_back),
        cmocka_unit_test(test_a_snapshot_waits_for_the_open_transaction),
        cmocka_unit_test(test_a_vacuum_and_a_snapshot_do_not_wait_for_each_other),
        cmocka_unit_test(test_a_full_disk_ends_the_open_transaction),
        cmocka_unit_test(test_a_follower_waits_as_long_as_its_leader_works),
        cmocka_unit_test(test_a_node_stops_in_the_midst_of_a_write),
        cmocka_unit_test(test_cost_of_a_waiting_write_is_examined_again_with_a_new_schema),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
