/* test_read_index.c — tests reads that wait for an index, and the read index request to the leader.
 * Only these lists of the node are initialized, and its messages are dropped. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "node_parts.h"
#include <cmocka.h>
#include <env/world.h>
#include <stdlib.h>

enum { WAITS = 6, LEADER = 7, CONN = 3, STREAM = 5 };

static struct {
    struct world *world;
    struct host *host;
    struct node node;
    struct request_pending waits[WAITS];
    uint32_t order[WAITS], count; /* dispatched: which, in order */
} t;

static void on_dispatch(struct request_pending *w)
{
    t.order[t.count++] = (uint32_t)(w - t.waits);
}

static void turn_ran(struct env_turn *turn)
{
    (void)turn;
}

static void timer_fired(struct env_timer *timer)
{
    (void)timer;
}

static void boot(struct env *e, void *ctx)
{
    struct node *n = &t.node;

    (void)ctx;
    memset(n, 0, sizeof(*n));
    n->env = e;
    static const struct node_events events = {.dispatch = on_dispatch,
                                              .is_impaired = never_impaired};
    n->events = &events;
    n->view.role = RAFT_FOLLOWER;
    n->view.leader = LEADER;
    n->view.hard.term = 4;
    env_turn_init(&n->turn, e, turn_ran, n);
    partial_node_init(&t.node);
    t.count = 0;
    for (uint32_t i = 0; i < WAITS; i++) {
        memset(&t.waits[i], 0, sizeof(t.waits[i]));
        t.waits[i].node = n;
        t.waits[i].database = n->default_db;
        t.waits[i].state = REQUEST_SUBMITTED;
        t.waits[i].args.f.linearizable_timeout_ms = 1000;
        list_init(&t.waits[i].link);
        env_timer_init(&t.waits[i].timer, e, timer_fired, NULL);
    }
}

static int set_up(void **state)
{
    struct world_config config;

    (void)state;
    memset(&t, 0, sizeof(t));
    world_config_default(&config, 1);
    t.world = world_create(&config);
    t.host = world_host_add(t.world, "n", NULL);
    host_start(t.host, boot, NULL);
    (void)world_run(t.world, ENV_MS_NS);
    return t.node.env ? 0 : -1;
}

static int tear_down(void **state)
{
    (void)state;
    world_destroy(t.world);
    return 0;
}

/* ---- on the host ----------------------------------------------------------------------------- */

static const uint64_t wanted[4] = {9, 5, 7, 5};

static void await_four(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    t.node.default_db->applied_index = 4;
    t.node.routed_index = 20;
    for (uint64_t index = 5; index <= t.node.routed_index; index++) {
        struct log_entry *entry = entry_cache_new_entry(0);
        database_slot_push(t.node.default_db->slot, index, 1, entry);
        entry_cache_unref(entry);
    }
    for (uint32_t i = 0; i < 4; i++)
        read_index_wait(&t.waits[i], wanted[i]);
}

static void apply_to(struct env *e, void *ctx)
{
    (void)e;
    t.node.default_db->applied_index = *(const uint64_t *)ctx;
    database_slot_trim(t.node.default_db->slot, t.node.default_db->applied_index);
    read_index_on_applied(t.node.default_db);
    read_index_check(t.node.default_db);
}

/* Two reads share a request. A third read arrives after the request was sent. */
static void ask_two_and_one(struct env *e, void *ctx)
{
    struct read_index_state *x = &t.node.read->index;

    (void)e;
    (void)ctx;
    read_index_request(&t.waits[0]);
    read_index_request(&t.waits[1]);
    for (struct list *l; (l = list_pop_front(&x->unsent));) /* as read_index_end_of_turn does */
        list_push_back(&x->sent, l);
    x->in_flight = true;
    x->conn = CONN;
    x->stream = STREAM;
    x->leader = LEADER;
    x->term = 4;
    read_index_request(&t.waits[2]);
    read_index_end_of_turn(&t.node);
    read_index_check(t.node.default_db);
}

struct reply {
    peer_conn conn;
    uint32_t stream;
    struct wire_index a;
};

static void answer(struct env *e, void *ctx)
{
    const struct reply *r = ctx;
    struct buf b;

    (void)e;
    buf_init(&b, 1024);
    (void)wire_index_put(&b, &r->a);
    struct wire_frame f = {WIRE_INDEX_RES, r->stream, buf_slice(&b)};
    read_index_on_reply(&t.node, r->conn, &f);
    buf_fini(&b);
    read_index_check(t.node.default_db);
}

static void follow_another(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    t.node.view.leader = LEADER + 1;
    t.node.view.hard.term = 5;
    read_index_on_leader_changed(&t.node);
}

static void dispatch(struct env *e, void *ctx)
{
    (void)e;
    request_route_dispatch(ctx);
}

/* The first read times out without a reply. */
static void give_up(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    list_remove(&t.waits[0].link);
    t.node.read->index.late = true;
    t.node.view.leader = 0; /* no leader for a new request yet */
    read_index_end_of_turn(&t.node);
}

/* Returns the reads that wait for the next request, in order, as digits. */
static uint32_t unsent(void)
{
    const struct list *head = &t.node.read->index.unsent;
    uint32_t digits = 0;

    for (const struct list *l = head->next; l != head; l = l->next)
        digits =
            10 * digits + 1 + (uint32_t)(LIST_ENTRY(l, struct request_pending, link) - t.waits);
    return digits;
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void test_waits_wake_in_the_order_of_their_index_and_not_before(void **state)
{
    (void)state;
    const uint64_t steps[] = {4, 5, 8, 20};
    const uint32_t woken[] = {0, 2, 3, 4};

    assert_true(host_call(t.host, await_four, NULL));
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        uint64_t to = steps[i];
        assert_true(host_call(t.host, apply_to, &to));
        assert_int_equal(t.count, woken[i]);
    }
    assert_true(t.order[0] == 1);
    assert_true(t.order[1] == 3);
    assert_true(t.order[2] == 2);
    assert_true(t.order[3] == 0);
}

static void test_a_reply_serves_only_reads_from_before_the_request(void **state)
{
    (void)state;
    struct reply r = {CONN, STREAM, {0, 4, 11}};

    assert_true(host_call(t.host, ask_two_and_one, NULL));
    assert_true(host_call(t.host, answer, &r));
    assert_int_equal(t.count, 2);
    assert_true(t.order[0] == 0);
    assert_true(t.order[1] == 1);
    assert_true(t.waits[0].read_index.index == 11);
    assert_true(t.waits[0].read_index.term == 4);
    assert_int_equal(t.waits[2].read_index.index, 0);
    assert_int_equal(unsent(), 3);
}

static void test_a_reply_of_an_old_term_repeats_the_request(void **state)
{
    (void)state;
    struct reply r = {CONN, STREAM, {0, 3, 11}};

    assert_true(host_call(t.host, ask_two_and_one, NULL));
    assert_true(host_call(t.host, answer, &r));
    assert_int_equal(t.count, 0);
    assert_int_equal(unsent(), 123);
}

static void test_replies_to_other_requests_are_ignored(void **state)
{
    (void)state;
    struct reply other_conn = {CONN + 1, STREAM, {0, 4, 11}};
    struct reply other_stream = {CONN, STREAM + 1, {0, 4, 11}};

    assert_true(host_call(t.host, ask_two_and_one, NULL));
    assert_true(host_call(t.host, answer, &other_conn));
    assert_true(host_call(t.host, answer, &other_stream));
    assert_int_equal(t.count, 0);
    assert_int_equal(unsent(), 3);
}

static void test_a_leader_change_cancels_the_request(void **state)
{
    (void)state;
    struct reply late = {CONN, STREAM, {0, 4, 11}};

    assert_true(host_call(t.host, ask_two_and_one, NULL));
    assert_true(host_call(t.host, follow_another, NULL));
    assert_int_equal(unsent(), 123);
    assert_true(host_call(t.host, answer, &late));
    assert_int_equal(t.count, 0);
}

static void test_an_unanswered_request_is_canceled_when_a_read_times_out(void **state)
{
    (void)state;
    assert_true(host_call(t.host, ask_two_and_one, NULL));
    assert_true(host_call(t.host, give_up, NULL));
    assert_int_equal(unsent(), 23);
}

static void test_a_higher_term_repeats_the_request(void **state)
{
    (void)state;
    struct request_pending *w = &t.waits[4];
    struct buf b;

    buf_init(&b, 1024);
    wire_cmd_begin(&b, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str("SELECT 1"));
    assert_int_equal(wire_cmd_finish(&b), 0);
    w->payload = entry_cache_new_entry(buf_len(&b));
    memcpy(w->payload->payload, buf_slice(&b).data, buf_len(&b));
    w->args.f.payload = buf_slice(&b);
    w->args.f.kind = WIRE_QUERY;
    w->args.f.level = WIRE_LEVEL_LINEARIZABLE;
    w->read_index.index = 5;
    w->read_index.term = 3;
    t.node.default_db->applied_index = 5;
    t.node.phase = NODE_OPEN;
    assert_true(host_call(t.host, dispatch, w));
    assert_int_equal(w->state, REQUEST_LEADER_INDEX);
    assert_int_equal(unsent(), 5);
    entry_cache_unref(w->payload);
    buf_fini(&b);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_waits_wake_in_the_order_of_their_index_and_not_before),
        T(test_a_reply_serves_only_reads_from_before_the_request),
        T(test_a_reply_of_an_old_term_repeats_the_request),
        T(test_replies_to_other_requests_are_ignored),
        T(test_a_leader_change_cancels_the_request),
        T(test_an_unanswered_request_is_canceled_when_a_read_times_out),
        T(test_a_higher_term_repeats_the_request),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
