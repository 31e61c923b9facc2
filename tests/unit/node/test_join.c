/* test_join.c — a node that lost its data joins again, regardless of the outcome of an earlier
 * attempt. */
#include "node_fixture.h"

static void wipe_b(void)
{
    host_crash(t.b.host, HOST_CRASH_POWER);
    sim_disk_wipe(host_disk(t.b.host));
    t.b.joined = false;
    run_ms(5000); /* long enough to count as unreachable */
    host_start(t.b.host, boot, &t.b);
    run_ms(500);
    assert_true(t.b.open);
}

/* A leader started to add the node, which gave it the cluster ID. Then that change was
 * truncated. */
static void adopted_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    t.b.node->cluster_id = t.a.node->cluster_id;
    peer_conns_publish_self(t.b.node);
}

static void joins_again(void)
{
    host_post(t.b.host, 0, join_now, &t.b);
    run_ms(10000);
    assert_true(t.b.joined);
    assert_int_equal(node_conf(t.b.node)->count, 3);
    world_destroy(t.world);
}

static void test_wiped_member_is_added_again(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    three_begin();
    wipe_b();
    joins_again();
}

static void test_wiped_member_is_added_again_after_a_truncated_addition(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    three_begin();
    wipe_b();
    host_post(t.b.host, 0, adopted_now, NULL);
    run_ms(1500); /* the earlier connections are closed by then */
    joins_again();
}

/* The log starts with the members of a former cluster. The joining node takes a
 * snapshot, as a load would require, before it has applied any configuration of the current
 * cluster. */
static void test_joining_node_applies_entries_from_before_a_recovery(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "a", true); /* in memory: without a snapshot */
    t.a.config.snapshot.trailing = 1000;
    t.a.config.replication.append_count_max = 8;
    t.on_disk = true;
    server_init(&t.b, "b", false);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(x)");
    for (int i = 0; i < 20; i++)
        execute("INSERT INTO t VALUES(1)");
    uint64_t former_index = t.a.node->default_db->applied_index;
    host_crash(t.a.host, HOST_CRASH_PROCESS);
    /* As if it had crashed before the first one was stored, so that it sends its whole log. */
    sim_disk_file_erase(host_disk(t.a.host), "data/databases/catalog.a");
    sim_disk_file_erase(host_disk(t.a.host), "data/databases/catalog.b");
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    host_post(t.a.host, 0, recover_alone_now, &t.a);
    run_ms(3000);
    assert_int_equal(t.a.node->counters.recoveries, 1);
    t.b.config.snapshot.entries = 2;
    host_start(t.b.host, boot, &t.b);
    run_ms(500);
    host_post(t.b.host, 0, join_now, &t.b);
    while (t.b.node->view.last_index == 0)
        assert_true(world_step(t.world) && world_now_ns(t.world) < 120 * ENV_S_NS);
    world_link_set(t.world, t.a.host, t.b.host, false);
    run_ms(1000);
    assert_in_range(t.b.node->default_db->stored.index, 1, former_index);
    world_links_heal(t.world);
    run_ms(5000);
    execute("INSERT INTO t VALUES(2)");
    run_ms(5000);
    assert_int_equal(t.b.node->counters.installs, 0); /* by the log */
    assert_int_equal(t.b.node->default_db->applied_index, t.a.node->default_db->applied_index);

    /* And it starts again from that snapshot. */
    host_crash(t.b.host, HOST_CRASH_POWER);
    host_start(t.b.host, boot, &t.b);
    run_ms(5000);
    assert_true(t.b.open);
    execute("INSERT INTO t VALUES(3)");
    run_ms(1000);
    assert_int_equal(t.b.node->default_db->applied_index, t.a.node->default_db->applied_index);
    assert_int_equal(node_conf(t.b.node)->count, 2);
    world_destroy(t.world);
}

/* Nothing can be committed before b has the snapshot, which still names the former members. */
static void test_recovered_member_gets_a_snapshot_before_any_commit(void **state)
{
    static const char peers[] =
        "[{\"id\":\"a\",\"address\":\"a:4002\"},{\"id\":\"b\",\"address\":\"b:4002\"}]";

    (void)state;
    memset(&t, 0, sizeof(t));
    t.segment_bytes = 4096; /* so that compaction deletes files */
    three_begin();
    host_crash(t.b.host, HOST_CRASH_PROCESS);
    execute("CREATE TABLE t(x)");
    for (int i = 0; i < 30; i++)
        execute("INSERT INTO t VALUES(1)");
    host_post(t.a.host, 0, snapshot_now, NULL);
    run_ms(2000);
    assert_true(t.snapshot_taken);
    host_crash(t.a.host, HOST_CRASH_PROCESS);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    struct server *members[] = {&t.a, &t.b};
    for (int i = 0; i < 2; i++) {
        sim_disk_file_put(host_disk(members[i]->host), "data/raft/peers.json", peers,
                          sizeof(peers) - 1);
        host_start(members[i]->host, boot, members[i]);
    }
    run_ms(20000);
    assert_int_equal(t.b.node->counters.installs, 1);
    execute("INSERT INTO t VALUES(2)");
    world_destroy(t.world);
}

static void conf_repeat_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    assert_int_equal(member_change_propose(t.a.node, node_conf(t.a.node)), 0);
}

/* The leader no longer has the configuration at the index of its snapshot. */
static void test_members_come_from_the_log_if_a_snapshot_has_none(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    t.segment_bytes = 4096; /* so that compaction deletes files */
    three_begin();
    host_crash(t.b.host, HOST_CRASH_PROCESS);
    execute("CREATE TABLE t(x)");
    for (int i = 0; i < 30; i++)
        execute("INSERT INTO t VALUES(1)");
    host_post(t.a.host, 0, snapshot_now, NULL);
    run_ms(2000);
    for (int i = 0; i < NODE_CONFS_MAX; i++) {
        host_post(t.a.host, 0, conf_repeat_now, NULL);
        run_ms(200);
    }
    host_start(t.b.host, boot, &t.b);
    run_ms(1);
    while (t.b.node->fetch_step != FETCH_RESET_LOG)
        assert_true(world_step(t.world) && world_now_ns(t.world) < 300 * ENV_S_NS);
    assert_int_equal(t.b.node->saved.conf.count, 0);

    /* b restarts with only that snapshot, and c cannot be elected without its vote. */
    host_crash(t.a.host, HOST_CRASH_PROCESS);
    host_crash(t.b.host, HOST_CRASH_POWER);
    host_start(t.b.host, boot, &t.b);
    run_ms(20000);
    assert_int_equal(t.c.node->view.role, RAFT_LEADER);
    assert_true(t.b.node->view.am_voter);
    assert_int_equal(node_conf(t.b.node)->count, 3);
    assert_int_equal(t.b.node->view.commit_index, t.c.node->view.last_index);
    world_destroy(t.world);
}

static void test_a_learner_can_become_a_read_replica(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "a", true);
    server_init(&t.b, "b", false);
    host_start(t.a.host, boot, &t.a);
    host_start(t.b.host, boot, &t.b);
    run_ms(3000);
    host_post(t.b.host, 0, join_now, &t.b);
    while (t.a.node->view.conf->count == 1)
        assert_true(world_step(t.world));
    host_crash(t.b.host, HOST_CRASH_PROCESS);
    run_ms(70000); /* the leader gives the join up */
    t.b.config.non_voter = true;
    t.b.open = false;
    host_start(t.b.host, boot, &t.b);
    while (!t.b.open)
        assert_true(world_step(t.world));
    host_post(t.b.host, 0, join_now, &t.b);
    run_ms(5000);
    assert_true(t.b.joined);
    assert_true(t.b.node->view.am_member);
    assert_false(t.b.node->view.am_voter);
    world_destroy(t.world);
}

static void test_the_first_node_creates_its_cluster_after_any_crash(void **state)
{
    bool done = false;

    (void)state;
    for (uint64_t k = 1; !done; k += 1 + k / 20) {
        memset(&t, 0, sizeof(t));
        world_begin();
        server_init(&t.a, "a", true);
        host_start(t.a.host, boot, &t.a);
        host_crash_at_call(t.a.host, HOST_CRASH_PROCESS, k);
        while (host_up(t.a.host) && !(done = t.a.open && t.a.node->view.role == RAFT_LEADER))
            assert_true(world_step(t.world));
        if (!done) {
            host_start(t.a.host, boot, &t.a);
            run_ms(3000);
            assert_int_equal(t.a.node->view.role, RAFT_LEADER);
            assert_int_equal(t.a.node->cluster_id, node_conf(t.a.node)->cluster_id);
        }
        world_destroy(t.world);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_wiped_member_is_added_again),
        cmocka_unit_test(test_wiped_member_is_added_again_after_a_truncated_addition),
        cmocka_unit_test(test_a_learner_can_become_a_read_replica),
        cmocka_unit_test(test_the_first_node_creates_its_cluster_after_any_crash),
        cmocka_unit_test(test_joining_node_applies_entries_from_before_a_recovery),
        cmocka_unit_test(test_recovered_member_gets_a_snapshot_before_any_commit),
        cmocka_unit_test(test_members_come_from_the_log_if_a_snapshot_has_none),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
