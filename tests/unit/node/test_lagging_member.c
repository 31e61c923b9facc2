/* test_lagging_member.c — the leader waits for a member that lags, but within limits. */
#include "node_client.h"

enum { POSTPONED_BYTES = 512 * 1024 };

static void frequent_snapshots(struct node_config *c)
{
    c->snapshot.entries = 2;
    c->segment_bytes = 16 * 1024;
    c->limits.snapshot_postponed_bytes = POSTPONED_BYTES;
}

static void expect_a_postponed_snapshot(const char *sql)
{
    cluster_begin(3, false, frequent_snapshots);
    execute("CREATE TABLE wide AS SELECT 1000 n, randomblob(3000) "
            "FROM json_each('[1,2,3,4,5,6,7,8,9,10]')");
    run_ms(1000);
    /* c replies to the leader, but soon stores no more entries. */
    struct sim_disk *disk = host_disk(t.c.host);
    sim_disk_config(disk)->quota_bytes = 1;
    for (int i = 0; i < 20; i++)
        execute("INSERT INTO t(x) VALUES(randomblob(9000))");
    run_ms(1000);
    struct node *n = t.a.node;
    uint64_t index = n->snapshot.stored.index, log_bytes = n->replication.log.stat.disk_bytes;
    uint64_t waiting = 0; /* bytes of changed pages, or of new log */
    n->snapshot.policy.late_receiver = t.c.node->id;
    while (waiting <= 2 * POSTPONED_BYTES && n->snapshot.stored.index == index) {
        uint64_t grown = n->replication.log.stat.disk_bytes - log_bytes;
        uint64_t changed = n->request.apply.state.bytes_since_snapshot;
        waiting = grown > changed ? grown : changed;
        execute_at(&t.a, sql);
        run_ms(100);
    }
    assert_in_range(waiting, POSTPONED_BYTES / 2, 2 * POSTPONED_BYTES);
    world_destroy(t.world);
}

static void test_changed_pages_end_the_postponement_of_a_snapshot(void **state)
{
    (void)state;
    expect_a_postponed_snapshot("UPDATE wide SET n=n+1");
}

static void test_a_growing_log_ends_the_postponement_of_a_snapshot(void **state)
{
    char sql[4000];

    (void)state;
    (void)snprintf(sql, sizeof(sql), "DELETE FROM t WHERE x='%0*d'", (int)sizeof(sql) - 100, 0);
    expect_a_postponed_snapshot(sql);
}

static struct member_change *catching_up(void)
{
    struct list *changes = &t.a.node->membership.changes;
    struct member_change *c =
        list_empty(changes) ? NULL : LIST_ENTRY(changes->next, struct member_change, link);

    return c && c->step == CHANGE_CATCHING_UP ? c : NULL;
}

/* With a vote for b, a would have no quorum. */
static void test_a_learner_that_crashed_after_it_caught_up_gets_no_vote(void **state)
{
    (void)state;
    cluster_begin(1, false, NULL);
    server_init(&t.b, "b", false);
    host_start(t.b.host, boot, &t.b);
    run_ms(500);
    host_post(t.b.host, 0, join_now, &t.b);
    RUN_UNTIL(catching_up());
    catching_up()->catch_up_index = UINT64_MAX; /* as if its join waited behind others */
    run_ms(1000);
    assert_int_equal(t.b.node->applied_index, t.a.node->applied_index);
    host_crash(t.b.host, HOST_CRASH_POWER);
    run_ms(3000);
    catching_up()->catch_up_index = 0;
    run_ms(5000);
    assert_true(leads(&t.a));
    execute("INSERT INTO t(x) VALUES(1)");
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_changed_pages_end_the_postponement_of_a_snapshot),
        cmocka_unit_test(test_a_growing_log_ends_the_postponement_of_a_snapshot),
        cmocka_unit_test(test_a_learner_that_crashed_after_it_caught_up_gets_no_vote),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
