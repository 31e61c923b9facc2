/* test_forward.c — tests the replies to requests that a follower has forwarded. */
#include "node_client.h"

static int set_up(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "a", true);
    server_init(&t.b, "b", false);
    t.a.config.limits.peer_output_bytes = 96 * 1024; /* a reply fits into one half */
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    start_and_join(&t.b);
    execute("CREATE TABLE t AS " ENDLESS "SELECT i AS x FROM c LIMIT 5000");
    t.statements_may_fail = true; /* in the attempt as a short read */
    return 0;
}

/* The connection also carries the messages of Raft, so it must stay open. */
static void test_replies_wait_for_a_full_connection(void **state)
{
    static struct call calls[100];

    (void)state;
    peer_conn before = peer_conn_of(t.b.node->peers, t.a.node->id);
    for (size_t i = 0; i < 100; i++) {
        calls[i] = (struct call){.is_query = true, .on_leader = true};
        submit(&calls[i], &t.b, "SELECT x FROM t");
    }
    run_ms(2);
    world_link_set(t.world, t.a.host, t.b.host, false);
    run_ms(500);
    world_link_set(t.world, t.a.host, t.b.host, true);
    for (size_t i = 0; i < 100; i++) {
        assert_int_equal(await(&calls[i]), 0);
        assert_int_equal(calls[i].reply.value, 1);
    }
    assert_int_equal(peer_conn_of(t.b.node->peers, t.a.node->id), before);
    world_destroy(t.world);
}

/* Otherwise a message of Raft could wait for the whole reply. */
static void test_a_large_reply_is_sent_in_several_frames(void **state)
{
    struct call c = {.is_query = true, .on_leader = true};
    struct peer_counters before, after;

    (void)state;
    peer_counters_get(t.a.node->peers, &before);
    submit(&c, &t.b, "SELECT a.x FROM t a, t b WHERE b.x <= 50");
    assert_int_equal(await(&c), 0);
    peer_counters_get(t.a.node->peers, &after);
    assert_true(after.bytes_out - before.bytes_out > 5000 * 50 * 8);
    assert_true((after.bytes_out - before.bytes_out) / (after.frames_out - before.frames_out) <
                70000);
    world_destroy(t.world);
}

static void parts_pull(void *ctx, const struct node_answer *a)
{
    struct call *c = ctx;

    if (a->more)
        node_request_next_part(c->at->node, c->ticket);
    else
        call_replied(c, a);
}

static void part_then_not_leader(struct env *e, void *ctx)
{
    static const struct wire_forward_answer answers[] = {{.more = true}, {.rc = ERR_NOT_LEADER}};
    struct request_pending *req = ctx;

    (void)e;
    for (size_t i = 0; i < 2; i++) {
        struct buf body;
        buf_init(&body, 256);
        assert_int_equal(wire_forward_answer_put(&body, &answers[i]), 0);
        const struct wire_frame frame = {.stream = req->forward.stream, .body = buf_slice(&body)};
        request_forward_on_reply(req->node, req->forward.conn, &frame);
        buf_fini(&body);
    }
}

static void test_a_read_is_not_repeated_after_its_first_part(void **state)
{
    struct call c = {.is_query = true, .on_leader = true};

    (void)state;
    submit(&c, &t.b, "SELECT 1");
    struct request_pending *req = request_pending_find(t.b.node, c.ticket);
    RUN_UNTIL(req->state == REQUEST_FORWARD);
    req->args.f.in_parts = true;
    req->forward.attempts_left = 2;
    req->reply = parts_pull;
    assert_true(host_call(t.b.host, part_then_not_leader, req));
    assert_int_equal(await(&c), ERR_PROTOCOL);
    world_destroy(t.world);
}

static void test_only_a_node_without_data_waits_for_its_restore(void **state)
{
    struct call forwarded = {0}, direct = {0};

    (void)state;
    t.a.node->config.awaits_restore = true;
    submit(&forwarded, &t.b, "DELETE FROM t");
    submit(&direct, &t.a, "DELETE FROM t");
    assert_int_equal(await(&direct), 0);
    assert_int_equal(await(&forwarded), 0);
    t.a.node->default_db->state.changed_index = 0;
    submit(&forwarded, &t.b, "DELETE FROM t");
    assert_int_equal(await(&forwarded), ERR_NOT_READY); /* before its timeout */
    world_destroy(t.world);
}

static void test_the_busy_timeout_applies_only_to_transactions(void **state)
{
    struct call c = {0};

    (void)state;
    t.a.node->config.transaction.wait_ms = 1;
    t.a.node->default_db->write->writer.stopping = true; /* it is idle, but starts nothing */
    submit(&c, &t.b, "DELETE FROM t");
    run_ms(t.a.node->config.apply_timeout_ms - 100);
    assert_false(answered(&c));
    run_ms(200);
    assert_string_equal(c.reply.text, "timed out enqueuing operation");
    world_destroy(t.world);
}

/* The follower cannot know that this request only reads, so it leaves the limit to the leader. */
static void test_the_timeout_of_a_running_read_names_its_cause(void **state)
{
    struct call c = {
        .is_request = true, .on_leader = true, .waits_while_connected = true, .timeout_ms = 100};

    (void)state;
    submit(&c, &t.b, ENDLESS "SELECT count(*) FROM c");
    assert_int_equal(await(&c), ERR_TIMEOUT);
    assert_non_null(strstr(c.reply.text, "the leader has not finished this read"));
    world_destroy(t.world);
}

static void dial_leader(struct env *e, void *ctx)
{
    (void)e;
    assert_int_equal(peer_dial(t.b.node->peers, t.a.addr, 1000, ctx), 0);
}

static void large_http_submit(struct env *e, void *ctx)
{
    static const uint8_t bytes[2000];
    struct call *c = ctx;
    const struct node_request r = {
        .f = {.kind = WIRE_HTTP, .timeout_ms = 30000, .payload = slice_of(bytes, sizeof(bytes))},
        .address = node_http_address(t.b.node)};

    (void)e;
    t.a.node->config.part_bytes = sizeof(bytes) / 2;
    assert_int_equal(node_submit(t.a.node, &r, call_replied, c, &c->ticket), 0);
}

/* Returns the connection on which the leader sends a large HTTP request to the follower. */
static peer_conn large_http_conn(void)
{
    struct call c = {0};

    assert_true(host_call(t.a.host, large_http_submit, &c));
    const struct request_pending *req = request_pending_find(t.a.node, c.ticket);
    RUN_UNTIL(req->state == REQUEST_FORWARD);
    const peer_conn conn = req->forward.conn;
    (void)await(&c);
    return conn;
}

/* A member opens such a connection for a snapshot, and closes it when the transfer has ended. */
static void test_a_large_http_request_avoids_a_temporary_connection(void **state)
{
    peer_conn dialled;

    (void)state;
    run_ms(1000);
    const peer_conn permanent = peer_conns_other(t.a.node, t.b.node->id);
    assert_int_not_equal(permanent, peer_conn_of(t.a.node->peers, t.b.node->id));
    assert_int_equal(large_http_conn(), permanent);

    const uint32_t conn_count = t.a.node->replication->conn_count;
    assert_true(host_call(t.b.host, dial_leader, &dialled));
    run_ms(1000);
    assert_true(t.a.node->replication->conn_count > conn_count);
    assert_int_equal(large_http_conn(), permanent);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_replies_wait_for_a_full_connection, set_up),
        cmocka_unit_test_setup(test_a_large_reply_is_sent_in_several_frames, set_up),
        cmocka_unit_test_setup(test_a_read_is_not_repeated_after_its_first_part, set_up),
        cmocka_unit_test_setup(test_only_a_node_without_data_waits_for_its_restore, set_up),
        cmocka_unit_test_setup(test_the_busy_timeout_applies_only_to_transactions, set_up),
        cmocka_unit_test_setup(test_the_timeout_of_a_running_read_names_its_cause, set_up),
        cmocka_unit_test_setup(test_a_large_http_request_avoids_a_temporary_connection, set_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
