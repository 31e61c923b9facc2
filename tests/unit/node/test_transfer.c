/* test_transfer.c — tests the transfer of a snapshot to a joining node: interrupted, compressed,
 * and with a sender that crashes. */
#include "node_client.h"
#include "snapshot_taking_int.h"

enum { ROWS = 60, ROW_BYTES = 4000 };

static void begin(bool compress)
{
    memset(&t, 0, sizeof(t));
    t.compress = compress;
    world_begin();
    server_init(&t.a, "n1", true);
    server_init(&t.b, "n2", false);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
    for (int i = 0; i < ROWS; i++)
        execute(compress ? "INSERT INTO t(v) VALUES(zeroblob(4000))"
                         : "INSERT INTO t(v) VALUES(randomblob(4000))");
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    run_ms(2000);
    assert_true(t.snapshot_taken);
    host_start(t.b.host, boot, &t.b);
    run_ms(1000);
    assert_true(t.b.open);
    assert_true(host_call(t.b.host, join_now, &t.b));
}

/* Until b has taken so many chunks, or the stored snapshot. */
static void run_to_chunk(uint32_t count)
{
    for (int i = 0; i < 200000 && t.b.node->counters.snapshot_receive.chunks < count &&
                    !t.b.node->counters.installs;
         i++)
        (void)world_run_for(t.world, 50 * 1000);
}

static void expect_equal(void)
{
    for (int i = 0; i < 600 && !t.b.joined; i++) {
        run_ms(100);
        if (t.b.refused) /* as the daemon asks again */
            assert_true(host_call(t.b.host, join_now, &t.b));
    }
    assert_true(t.b.joined);
    execute("INSERT INTO t(v) VALUES(1)");
    run_ms(3000);
    assert_int_equal(t.b.node->counters.installs, 1);
    assert_int_equal(t.b.node->default_db->applied_index, t.a.node->default_db->applied_index);
    assert_int_equal(t.b.node->default_db->state.checksum, t.a.node->default_db->state.checksum);
    node_check(t.a.node);
    node_check(t.b.node);
}

static void test_an_undisturbed_transfer_sends_each_chunk_once(void **state)
{
    (void)state;
    begin(false);
    expect_equal();
    const struct node_counters *c = &t.b.node->counters;
    assert_true(c->snapshot_receive.bytes > ROWS * ROW_BYTES);
    assert_true(c->snapshot_receive.bytes < 2 * ROWS * ROW_BYTES);
    assert_int_equal(c->snapshot_receive.chunks, t.a.node->counters.snapshot_send.chunks);
    assert_int_equal(c->snapshot_receive.resumed + c->snapshot_receive.failed, 0);
    world_destroy(t.world);
}

static void test_an_interrupted_transfer_resumes(void **state)
{
    (void)state;
    begin(false);
    expect_equal();
    uint64_t whole = t.b.node->counters.snapshot_receive.chunks;
    world_destroy(t.world);
    begin(false);
    uint32_t resets = 0;
    for (uint32_t at = 3; at + 3 < whole; at += 5) {
        run_to_chunk(at);
        world_reset_all(t.world, t.a.host, t.b.host);
        resets++;
        RUN_UNTIL(t.b.node->counters.snapshot_receive.resumed >= resets);
    }
    assert_int_equal(t.b.node->counters.installs, 0);
    expect_equal();
    const struct node_counters *c = &t.b.node->counters;
    assert_true(resets > 3);
    assert_int_equal(c->snapshot_receive.failed, 0);
    assert_int_equal(c->snapshot_receive.resumed, resets);
    assert_int_equal(t.a.node->counters.snapshot_send.resumed, resets);
    /* Only the chunks that were in flight are sent again. */
    assert_true(c->snapshot_receive.chunks <= whole + (uint64_t)resets * NODE_SNAPSHOT_WINDOW);
    world_destroy(t.world);
}

/* Delivers a chunk that skips a sequence number. */
static void skip_now(struct env *e, void *ctx)
{
    struct snapshot_receiver *f = &t.b.node->default_db->snapshot->receiver;
    struct wire_snapshot_res res = {
        .transfer = f->transfer, .seq = f->arrived + 1, .chunk = slice_str("page")};
    struct buf body;

    (void)e;
    (void)ctx;
    buf_init(&body, 4096);
    assert_int_equal(wire_snapshot_res_put(&body, &res), 0);
    const struct wire_frame frame = {WIRE_SNAPSHOT_RES, f->stream, buf_slice(&body)};
    snapshot_receive_on_reply(t.b.node->default_db, f->conn, &frame);
    buf_fini(&body);
}

static void test_a_chunk_out_of_sequence_ends_the_transfer(void **state)
{
    (void)state;
    begin(false);
    run_to_chunk(5);
    assert_true(host_call(t.b.host, skip_now, NULL));
    run_ms(100);
    assert_true(was_logged("the reply does not match the request"));
    assert_int_equal(t.b.node->counters.snapshot_receive.failed, 1);
    expect_equal(); /* by another */
    world_destroy(t.world);
}

static void test_a_transfer_continues_after_a_restart_of_either_node(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        struct server *s = i ? &t.a : &t.b;
        begin(false);
        run_to_chunk(ROWS * ROW_BYTES / CHUNK_BYTES * 3 / 4);
        uint64_t before = t.b.node->counters.snapshot_receive.stored_bytes;
        assert_in_range(before, ROWS * ROW_BYTES / 3, ROWS * ROW_BYTES);
        host_crash(s->host, HOST_CRASH_PROCESS);
        run_ms(500);
        host_start(s->host, boot, s);
        run_ms(500);
        t.b.refused |= s == &t.b;
        expect_equal();
        assert_in_range(t.b.node->counters.snapshot_receive.stored_bytes + (s == &t.b ? before : 0),
                        ROWS * ROW_BYTES * 9 / 10, ROWS * ROW_BYTES * 5 / 4);
        world_destroy(t.world);
    }
}

static void test_chunks_are_compressed_if_the_sender_is_configured_to(void **state)
{
    (void)state;
    begin(true);
    expect_equal();
    const struct node_counters *c = &t.b.node->counters;
    assert_true(c->snapshot_receive.bytes < ROWS * ROW_BYTES / 5);
    world_destroy(t.world);
}

static void slow_syncs(struct server *s, uint64_t ms)
{
    sim_disk_config(host_disk(s->host))->sync_ns = ms * ENV_MS_NS;
}

static void test_slow_syncs_do_not_shrink_the_chunks_of_a_snapshot(void **state)
{
    (void)state;
    begin(false);
    expect_equal();
    slow_syncs(&t.a, 20);
    execute("INSERT INTO t(v) VALUES(zeroblob(12000000))");
    t.snapshot_taken = false;
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    run_ms(4000); /* chunks of 128 KB would take 11 s */
    assert_true(t.snapshot_taken);
    world_destroy(t.world);
}

static void test_a_transfer_outlasts_a_long_snapshot_of_the_sender(void **state)
{
    (void)state;
    begin(false);
    run_to_chunk(2);
    host_pause(t.b.host);
    t.a.node->config.limits.io_chunk_bytes =
        t.a.node->default_db->snapshot->taking->take.throttle.chunk_bytes = 512;
    execute("INSERT INTO t(v) VALUES(zeroblob(1200000))");
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    for (int i = 0; i < 10000 && t.a.node->default_db->snapshot->taking->take.step != SNAPSHOT_COPY;
         i++)
        run_ms(1);
    slow_syncs(&t.a, 200);
    run_ms(500);
    host_resume(t.b.host);
    run_ms(30000);
    assert_int_equal(t.a.node->default_db->snapshot->taking->take.step, SNAPSHOT_COPY);
    assert_int_equal(t.b.node->counters.snapshot_receive.failed, 0);
    slow_syncs(&t.a, 1);
    expect_equal();
    assert_true(was_logged("receiving the pages that differ"));
    world_destroy(t.world);
}

static void test_a_receiver_gives_up_a_sender_whose_snapshot_is_stalled(void **state)
{
    (void)state;
    begin(false);
    run_to_chunk(2);
    host_pause(t.b.host);
    execute("INSERT INTO t(v) VALUES(zeroblob(1200000))");
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    RUN_UNTIL(t.a.node->default_db->snapshot->taking->take.step == SNAPSHOT_COPY);
    t.a.node->default_db->snapshot->taking->take.manual.done =
        NULL; /* the fixture expects no error */
    sim_disk_config(host_disk(t.a.host))->quota_bytes = 1;
    RUN_UNTIL(snapshot_take_stalled(t.a.node->default_db));
    host_resume(t.b.host);
    run_ms(27000);
    assert_true(was_logged("no answer came in time"));
    run_ms(100000);
    assert_in_range(t.a.node->default_db->snapshot->sender_count, 0, 2);
    sim_disk_config(host_disk(t.a.host))->quota_bytes = 0;
    expect_equal();
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_undisturbed_transfer_sends_each_chunk_once),
        cmocka_unit_test(test_an_interrupted_transfer_resumes),
        cmocka_unit_test(test_slow_syncs_do_not_shrink_the_chunks_of_a_snapshot),
        cmocka_unit_test(test_a_transfer_outlasts_a_long_snapshot_of_the_sender),
        cmocka_unit_test(test_a_chunk_out_of_sequence_ends_the_transfer),
        cmocka_unit_test(test_a_transfer_continues_after_a_restart_of_either_node),
        cmocka_unit_test(test_chunks_are_compressed_if_the_sender_is_configured_to),
        cmocka_unit_test(test_a_receiver_gives_up_a_sender_whose_snapshot_is_stalled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
