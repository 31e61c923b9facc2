/* test_cancel.c — cancels requests at any time, on the leader and on a follower. A request that
 * node_cancel() or node_running_end() has ended must have changed nothing. */
#include "node_fixture.h"

enum { WRITES = 400, STEP_NS = 50 * 1000 };
enum { AT_ONCE = 40 }; /* so many are canceled before any job can start */

struct asked {
    struct server *at;
    enum wire_request_kind kind;
    uint64_t wait_index;
    uint64_t ticket;
    bool answered;
    int rc;
};

static void on_reply(void *ctx, const struct node_answer *a)
{
    struct asked *k = ctx;

    assert_false(k->answered);
    k->answered = true;
    k->rc = a->rc;
}

static char sql[200];

static void submit_now(struct env *e, void *ctx)
{
    struct asked *k = ctx;
    struct node_request r = {.f = {.kind = k->kind,
                                   .level = WIRE_LEVEL_WEAK,
                                   .wait_index = k->wait_index,
                                   .timeout_ms = 30000}};
    struct buf b;

    (void)e;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, k->kind == WIRE_QUERY ? WIRE_CMD_QUERY : WIRE_CMD_REQUEST, 0,
                   slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(k->at->node, &r, on_reply, k, &k->ticket), 0);
    buf_fini(&b);
}

static void cancel_now(struct env *e, void *ctx)
{
    const struct asked *k = ctx;

    (void)e;
    node_cancel(k->at->node, k->ticket);
}

static void forget_now(struct env *e, void *ctx)
{
    const struct asked *k = ctx;

    (void)e;
    node_abandon(k->at->node, k->ticket);
}

static void begin(void)
{
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "a", true);
    server_init(&t.b, "b", false);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    host_start(t.b.host, boot, &t.b);
    run_ms(500);
    host_post(t.b.host, 0, join_now, &t.b);
    run_ms(5000);
    assert_true(t.b.joined);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY)");
}

/* The codec ends the test at an error. */
static void expect_row(int id, bool there)
{
    if (there)
        (void)snprintf(sql, sizeof(sql),
                       "INSERT INTO t SELECT 'row %d is missing' WHERE NOT EXISTS (SELECT 1 FROM t "
                       "WHERE id=%d)",
                       id, id);
    else
        (void)snprintf(sql, sizeof(sql), "INSERT INTO t VALUES(%d)", id);
    execute(sql);
}

static void test_what_was_canceled_has_changed_nothing(void **state)
{
    static struct asked asked[WRITES];
    uint32_t canceled[2] = {0}, done[2] = {0};

    (void)state;
    begin();
    for (int i = 0; i < WRITES; i++) {
        struct asked *k = &asked[i];
        *k = (struct asked){.at = i % 2 ? &t.b : &t.a, .kind = WIRE_REQUEST};
        (void)snprintf(sql, sizeof(sql), "INSERT INTO t VALUES(%d)", i);
        assert_true(host_call(k->at->host, submit_now, k));
        if (i >= AT_ONCE)
            (void)world_run_for(t.world, (uint64_t)(i - AT_ONCE) * STEP_NS);
        assert_true(host_call(k->at->host, cancel_now, k));
        run_ms(100);
        assert_true(k->answered);
        assert_true(k->rc == 0 || k->rc == ERR_CANCELED);
        canceled[i % 2] += k->rc != 0;
        done[i % 2] += k->rc == 0;
    }
    for (int i = 0; i < WRITES; i++)
        expect_row(i, asked[i].rc == 0);
    for (int i = 0; i < 2; i++) {
        assert_true(canceled[i] > 0);
        assert_true(done[i] > 0);
    }
    world_destroy(t.world);
}

/* The leader waits for an index that does not come. */
static void test_the_leader_is_notified_of_a_canceled_request(void **state)
{
    static const enum wire_request_kind kinds[] = {WIRE_QUERY, WIRE_REQUEST};

    (void)state;
    begin();
    (void)snprintf(sql, sizeof(sql), "SELECT 1");
    for (int i = 0; i < 4; i++) {
        struct asked k = {.at = &t.b, .kind = kinds[i / 2], .wait_index = 1000000};
        assert_true(host_call(t.b.host, submit_now, &k));
        run_ms(100);
        assert_int_equal(t.a.node->request->table.live_count, 1);
        assert_true(host_call(t.b.host, i % 2 ? cancel_now : forget_now, &k));
        run_ms(100);
        assert_int_equal(t.a.node->request->table.live_count, 0);
        assert_int_equal(t.b.node->request->table.live_count, 0);
        assert_int_equal(k.answered, i % 2);
        assert_int_equal(k.rc, i % 2 ? ERR_CANCELED : 0);
    }
    world_destroy(t.world);
}

/* Ends all requests of a node that can be ended, as an operator does. */
static void end_all_now(struct env *e, void *ctx)
{
    const struct server *s = ctx;
    struct node_running list[4];
    struct err_text why;

    (void)e;
    uint32_t count = node_running_list(s->node, slice_str(""), NULL, list, 4);
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(
            node_running_end(s->node, slice_str(""), list[i].id ^ (UINT64_C(1) << 40), &why),
            ERR_NOT_FOUND);
        assert_int_equal(node_running_end(s->node, slice_str(""), list[i].id, &why),
                         list[i].can_end ? 0 : ERR_INVALID);
    }
    assert_int_equal(node_running_end(s->node, slice_str(""), 0, &why), ERR_NOT_FOUND);
}

/* The writes are executed before they are proposed. */
static void test_what_an_operator_ended_has_changed_nothing(void **state)
{
    static struct asked asked[WRITES];
    int count = 0, ended = 0;

    (void)state;
    begin();
    for (uint64_t round = 0; count + 2 <= WRITES; round++) {
        struct server *at = round % 3 ? &t.a : &t.b;
        for (uint64_t i = 0; i <= round % 2; i++, count++) {
            asked[count] = (struct asked){.at = at, .kind = WIRE_EXECUTE};
            (void)snprintf(sql, sizeof(sql), "INSERT INTO t SELECT %d + 0 * count(*) FROM t",
                           count);
            assert_true(host_call(at->host, submit_now, &asked[count]));
        }
        (void)world_run_for(t.world, round * round * 100);
        assert_true(host_call(t.b.host, end_all_now, &t.b));
        assert_true(host_call(t.a.host, end_all_now, &t.a));
        run_ms(100);
    }
    for (int i = 0; i < count; i++) {
        assert_true(asked[i].answered);
        assert_true(asked[i].rc == 0 || asked[i].rc == ERR_SQL);
        expect_row(i, asked[i].rc == 0);
        ended += asked[i].rc != 0;
    }
    assert_in_range(ended, 1, count - 1);
    world_destroy(t.world);
}

static void submit_two_now(struct env *e, void *ctx)
{
    struct asked *asked = ctx;

    for (int i = 0; i < 2; i++) {
        asked[i] = (struct asked){.at = &t.a, .kind = WIRE_EXECUTE};
        (void)snprintf(sql, sizeof(sql),
                       "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT %d) INSERT INTO t "
                       "SELECT max(i) FROM n",
                       1000 + i);
        submit_now(e, &asked[i]);
    }
}

/* The job has executed both writes, but its completion has not run yet. */
static void test_a_group_that_is_ended_too_late_reports_success(void **state)
{
    struct asked asked[2];

    (void)state;
    for (int way = 0; way < 3; way++) { /* by the first client, the second, an operator */
        begin();
        assert_true(host_call(t.a.host, submit_two_now, asked));
        const struct writer *x = &t.a.node->default_db->write->writer;
        while (!(x->count == 2 && x->batch.done == 2) && !asked[0].answered)
            (void)world_run_for(t.world, 1000);
        assert_int_equal(x->state, WRITER_RUNNING);
        assert_true(way < 2 ? host_call(t.a.host, cancel_now, &asked[way])
                            : host_call(t.a.host, end_all_now, &t.a));
        run_ms(100);
        for (int i = 0; i < 2; i++) {
            expect_row(1000 + i, true);
            assert_true(asked[i].answered);
            assert_true(asked[i].rc == 0);
        }
        world_destroy(t.world);
    }
}

static void expect_oldest_now(struct env *e, void *ctx)
{
    struct node_running list[2];

    (void)e;
    (void)ctx;
    assert_int_equal(node_running_list(t.b.node, slice_str(""), NULL, list, 2), 2);
    assert_true(slice_equal_str(list[0].sql, "SELECT 1"));
    assert_true(slice_equal_str(list[1].sql, "SELECT 2"));
    assert_string_equal(list[0].state, "forwarded");
}

static void test_the_oldest_requests_are_listed(void **state)
{
    struct asked asked[4];

    (void)state;
    begin();
    for (int i = 0; i < 4; i++) {
        if (i == 3) /* the newest request gets the slot of the first */
            assert_true(host_call(t.b.host, cancel_now, &asked[0]));
        asked[i] = (struct asked){.at = &t.b, .kind = WIRE_QUERY, .wait_index = 1000000};
        (void)snprintf(sql, sizeof(sql), "SELECT %d", i);
        assert_true(host_call(t.b.host, submit_now, &asked[i]));
        run_ms(100);
    }
    assert_true(host_call(t.b.host, expect_oldest_now, NULL));
    assert_true(host_call(t.b.host, end_all_now, &t.b));
    run_ms(100);
    assert_int_equal(asked[3].rc, ERR_SQL);
    assert_int_equal(t.a.node->request->table.live_count, 0);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_what_was_canceled_has_changed_nothing),
        cmocka_unit_test(test_the_leader_is_notified_of_a_canceled_request),
        cmocka_unit_test(test_what_an_operator_ended_has_changed_nothing),
        cmocka_unit_test(test_a_group_that_is_ended_too_late_reports_success),
        cmocka_unit_test(test_the_oldest_requests_are_listed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
