/* test_snapshot_failure.c — a snapshot that fails before its journal is reported, is not repeated at
 * once, and does not keep a leader with a full disk from transferring leadership. */
#include "node_client.h"

static int sync_fails(void *ctx, uint64_t through)
{
    (void)ctx;
    (void)through;
    return ERR_NOSPC;
}

static struct node *begin(int count)
{
    cluster_begin(count, false, NULL);
    t.a.node->config.snapshot.entries = 1;
    t.a.node->config.snapshot.interval_ms = 0;
    return t.a.node;
}

static void test_a_failed_capture_waits_for_new_entries(void **state)
{
    struct node *n = begin(1);

    (void)state;
    n->default_db->capture.sink.sync = sync_fails;
    execute("INSERT INTO t(x) VALUES(1)");
    run_ms(100);
    assert_in_range(n->counters.snapshots_failed, 1, 3);
    n->default_db->capture.sink.sync = NULL;
    execute("INSERT INTO t(x) VALUES(2)");
    RUN_UNTIL(n->default_db->stored.index == n->default_db->applied_index);
    world_destroy(t.world);
}

static void test_a_state_that_cannot_be_encoded_is_a_failure(void **state)
{
    struct node *n = begin(1);

    (void)state;
    buf_init(&n->default_db->snapshot->stored.state, 1);
    execute("INSERT INTO t(x) VALUES(1)");
    run_ms(100);
    assert_in_range(n->counters.snapshots_failed, 1, 3);
    assert_true(was_logged("a snapshot at index"));
    RUN_UNTIL(has_condition(&t.a, HEALTH_SNAPSHOTS_FAILING));
    world_destroy(t.world);
}

static void snapshot_again(void *ctx, int rc, const char *why)
{
    (void)rc;
    (void)why;
    assert_int_equal(node_snapshot(ctx, 0, snapshot_again, ctx), 0);
}

static void snapshots_begin(struct env *e, void *ctx)
{
    (void)e;
    snapshot_again(ctx, 0, "");
}

static void test_writes_do_not_wait_for_a_sequence_of_failing_snapshots(void **state)
{
    struct node *n = begin(3);
    struct sim_disk *disk = host_disk(t.a.host);
    struct call c = {0};

    (void)state;
    n->default_db->capture.sink.sync = sync_fails;
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk);
    n->write->space.reclaim = RECLAIM_RUNNING;
    n->write->space.write_ns = 0; /* the next write checks the space */
    assert_true(host_call(t.a.host, snapshots_begin, n));
    submit(&c, &t.a, "INSERT INTO t(x) VALUES(1)");
    for (int i = 0; i < 50 && leads(&t.a); i++)
        run_ms(10);
    assert_false(leads(&t.a));
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_failed_capture_waits_for_new_entries),
        cmocka_unit_test(test_a_state_that_cannot_be_encoded_is_a_failure),
        cmocka_unit_test(test_writes_do_not_wait_for_a_sequence_of_failing_snapshots),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
