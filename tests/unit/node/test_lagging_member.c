/* test_lagging_member.c — the leader waits for a member that lags, but within limits. */
#include "node_client.h"
#include "snapshot_taking_int.h"

enum { POSTPONED_BYTES = 512 * 1024 };

static void frequent_snapshots(struct node_config *c)
{
    c->snapshot.entries = 2;
    c->segment_bytes = 16 * 1024;
    c->limits.snapshot_postponed_bytes = POSTPONED_BYTES;
}

/* Node c replies to the leader, but stores no more entries. */
static void fill_the_disk_of_c(void)
{
    t.a.node->default_db->snapshot->taking->policy.last_receiver =
        0; /* or the log would be kept for c */
    sim_disk_config(host_disk(t.c.host))->quota_bytes = 1;
    for (int i = 0; i < 20; i++)
        execute("INSERT INTO t(x) VALUES(randomblob(9000))");
    run_ms(1000);
}

/* ---- entries --------------------------------------------------------------------------------- */

static void no_entry_cache(struct node_config *c)
{
    c->entry_cache_bytes = 1;
    c->segment_bytes = 16 * 1024;
    c->heartbeat_timeout_ms = 1000;
}

/* One message has an entry that is only on the leader's disk, and one that is only in its memory. */
static void test_a_leader_with_a_full_disk_sends_all_its_entries(void **state)
{
    struct call unstored = {0};

    (void)state;
    cluster_begin(3, false, no_entry_cache);
    host_crash(t.c.host, HOST_CRASH_POWER);
    for (int i = 0; i < 3; i++)
        execute_at(&t.a, "INSERT INTO t(x) VALUES(1)");
    host_crash(t.b.host, HOST_CRASH_POWER);
    sim_disk_config(host_disk(t.a.host))->quota_bytes = 1;
    submit(&unstored, &t.a, "INSERT INTO t(x) VALUES(randomblob(50000))");
    RUN_UNTIL(log_writer_is_full(t.a.node));
    const uint64_t last_index = t.a.node->view.last_index;
    host_start(t.c.host, boot, &t.c);
    run_ms(5000);
    assert_true(t.c.node->view.last_index >= last_index);
    world_destroy(t.world);
}

/* Tells Raft what the end of a transfer does, for a snapshot that ends at the last entry of c. */
static void report_installed_snapshot(struct env *e, void *ctx)
{
    struct node *n = t.c.node;
    struct raft_conf conf;
    struct raft_in in = {.kind = RAFT_IN_SNAPSHOT,
                         .u.snapshot = {.index = n->view.last_index,
                                        .term = n->view.hard.term,
                                        .conf = &conf,
                                        .installed = true}};

    (void)e;
    (void)ctx;
    wire_conf_to_raft(node_conf(n), n->id, n->store_id, &conf);
    assert_int_equal(raft_driver_step(n, &in), 0);
}

/* A new leader can send the entries while the snapshot of the former one is being stored. */
static void test_entries_that_a_snapshot_overtakes_still_reach_the_log(void **state)
{
    struct call calls[2] = {0};

    (void)state;
    cluster_begin(3, false, no_entry_cache);
    struct node *n = t.c.node;
    host_crash(t.b.host, HOST_CRASH_POWER); /* so that nothing commits without c */
    sim_disk_config(host_disk(t.c.host))->sync_ns = 300 * ENV_MS_NS;
    submit(&calls[0], &t.a, "INSERT INTO t(x) VALUES(1)");
    RUN_UNTIL(log_writer_is_busy(n));
    submit(&calls[1], &t.a, "INSERT INTO t(x) VALUES(2)");
    RUN_UNTIL(n->replication->log.pending.has_range);
    assert_true(host_call(t.c.host, report_installed_snapshot, NULL));
    assert_true(n->view.durable_index >= n->replication->log.pending.first);
    RUN_UNTIL(n->replication->log.stat.last_index == n->view.last_index - 1);
    assert_non_null(entry_cache_get(&n->replication->cache, n->view.last_index));
    RUN_UNTIL(n->replication->log.stat.last_index == n->view.last_index);
    world_destroy(t.world);
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static void expect_a_postponed_snapshot(const char *sql)
{
    cluster_begin(3, false, frequent_snapshots);
    execute("CREATE TABLE wide AS SELECT 1000 n, randomblob(3000) "
            "FROM json_each('[1,2,3,4,5,6,7,8,9,10]')");
    run_ms(1000);
    fill_the_disk_of_c();
    struct node *n = t.a.node;
    uint64_t index = n->default_db->stored.index, log_bytes = n->replication->log.stat.disk_bytes;
    uint64_t waiting = 0; /* bytes of changed pages, or of new log */
    n->default_db->snapshot->taking->policy.late_receiver = t.c.node->id;
    while (waiting <= 2 * POSTPONED_BYTES && n->default_db->stored.index == index) {
        log_bytes = min_u64(log_bytes, n->replication->log.stat.disk_bytes); /* by a compaction */
        uint64_t grown = n->replication->log.stat.disk_bytes - log_bytes;
        uint64_t changed = n->default_db->state.bytes_since_snapshot;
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

static void test_a_postponed_snapshot_does_not_fill_the_disk(void **state)
{
    (void)state;
    cluster_begin(3, false, frequent_snapshots);
    fill_the_disk_of_c();
    struct sim_disk *disk = host_disk(t.a.host);
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + POSTPONED_BYTES * 3 / 4;
    t.a.node->default_db->snapshot->taking->policy.late_receiver = t.c.node->id;
    for (int i = 0; i < 100; i++) {
        execute("REPLACE INTO t VALUES(1, randomblob(9000))");
        run_ms(300);
    }
    world_destroy(t.world);
}

static void small_segments(struct node_config *c)
{
    c->segment_bytes = 16 * 1024;
}

/* Removing all its segments takes three seconds. */
static void test_a_follower_replies_while_a_snapshot_replaces_its_long_log(void **state)
{
    (void)state;
    cluster_begin(3, false, small_segments);
    for (int i = 0; i < 60; i++)
        execute("REPLACE INTO t VALUES(1, randomblob(12000))");
    host_crash(t.c.host, HOST_CRASH_POWER);
    execute("INSERT INTO t(x) VALUES(1)");
    execute("INSERT INTO t(x) VALUES(1)");
    const uint64_t index = t.a.node->view.last_index;
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    RUN_UNTIL(t.a.node->view.snapshot_index >= index - 1);
    sim_disk_config(host_disk(t.c.host))->sync_ns = 50 * ENV_MS_NS;
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && node_resets_log(t.c.node));
    t.a.node->config.reap.voter_ms = 800;
    run_ms(10000);
    assert_false(was_logged("reaped"));
    assert_in_range(t.c.node->replication->log.stat.disk_bytes, 1, 8 * 16 * 1024); /* with spares */
    expect_everywhere("SELECT count(*) FROM t", 3);
    world_destroy(t.world);
}

/* ---- removals -------------------------------------------------------------------------------- */

static struct {
    bool done;
    int rc;
} removal;

static void removal_done(void *ctx, int rc, const char *why)
{
    (void)ctx;
    (void)why;
    removal.done = true;
    removal.rc = rc;
}

static void remove_now(struct env *e, void *ctx)
{
    const struct server *s = ctx;
    const struct node_member_request r = {.name = slice_str(s->name), .timeout_ms = 100000};

    (void)e;
    removal.done = false;
    assert_int_equal(node_remove(t.a.node, &r, removal_done, NULL), 0);
}

static void test_a_voter_with_a_full_disk_does_not_allow_a_removal(void **state)
{
    (void)state;
    cluster_begin(3, false, frequent_snapshots);
    fill_the_disk_of_c();
    assert_true(host_call(t.a.host, remove_now, &t.b));
    RUN_UNTIL(removal.done);
    assert_int_equal(removal.rc, ERR_INVALID);
    execute("INSERT INTO t(x) VALUES(1)");
    world_destroy(t.world);
}

static void long_transfers(struct node_config *c)
{
    frequent_snapshots(c);
    c->election_timeout_ms = 5000;
}

/* The removal waits for a leadership transfer to a node that cannot catch up. */
static void test_a_voter_that_crashed_while_a_removal_waited_does_not_allow_it(void **state)
{
    (void)state;
    cluster_begin(3, false, long_transfers);
    fill_the_disk_of_c();
    assert_true(host_call(t.a.host, transfer_now, &t.c));
    assert_true(host_call(t.a.host, remove_now, &t.c));
    run_ms(500);
    assert_false(removal.done);
    host_crash(t.b.host, HOST_CRASH_POWER);
    RUN_UNTIL(removal.done && !t.a.node->view.transferring);
    assert_int_equal(removal.rc, ERR_INVALID);
    sim_disk_config(host_disk(t.c.host))->quota_bytes = 0;
    run_ms(5000);
    execute("INSERT INTO t(x) VALUES(1)");
    world_destroy(t.world);
}

static void shuts_down_when_removed(struct node_config *c)
{
    c->remove_shutdown = true;
}

/* Its first join request may be late: the daemon first probes the addresses of -join. */
static void test_a_node_that_is_removed_during_its_start_keeps_raft_running(void **state)
{
    (void)state;
    cluster_begin(3, false, shuts_down_when_removed);
    assert_true(host_call(t.a.host, remove_now, &t.a));
    run_ms(100 * 1000);
    assert_true(removal.done);
    assert_true(removal.rc == 0);
    assert_false(t.a.node->replication->stopped);
    node_cluster_ready(t.a.node);
    run_ms(5000);
    assert_true(t.a.node->replication->stopped);
    world_destroy(t.world);
}

/* ---- learners -------------------------------------------------------------------------------- */

static struct member_change *catching_up(void)
{
    struct list *changes = &t.a.node->membership->changes;
    struct member_change *c =
        list_empty(changes) ? NULL : LIST_ENTRY(changes->next, struct member_change, link);

    return c && c->step == CHANGE_CATCHING_UP ? c : NULL;
}

/* Starts a join that does not catch up. */
static void start_a_slow_join(struct server *s, const char *name)
{
    server_init(s, name, false);
    host_start(s->host, boot, s);
    run_ms(500);
    host_post(s->host, 0, join_now, s);
    RUN_UNTIL(catching_up());
    catching_up()->catch_up_index = UINT64_MAX;
    run_ms(1000);
}

static void test_a_learner_is_removed_while_it_catches_up(void **state)
{
    (void)state;
    cluster_begin(1, false, NULL);
    start_a_slow_join(&t.b, "b");
    assert_true(host_call(t.a.host, remove_now, &t.b));
    run_ms(1000);
    assert_true(removal.done);
    assert_true(removal.rc == 0);
    assert_true(t.b.refused);
    assert_int_equal(node_conf(t.a.node)->count, 1);
    world_destroy(t.world);
}

static void test_a_voter_is_reaped_while_a_learner_catches_up(void **state)
{
    static struct server d;

    (void)state;
    cluster_begin(3, false, NULL);
    t.a.node->config.reap.voter_ms = 2000;
    start_a_slow_join(&d, "d");
    host_crash(t.c.host, HOST_CRASH_POWER);
    run_ms(4000);
    assert_true(was_logged("successfully reaped voting node c"));
    catching_up()->catch_up_index = 0;
    run_ms(1000);
    assert_true(d.joined);
    world_destroy(t.world);
}

/* With a vote for b, a would have no quorum. */
static void test_a_learner_that_crashed_after_it_caught_up_gets_no_vote(void **state)
{
    (void)state;
    cluster_begin(1, false, NULL);
    start_a_slow_join(&t.b, "b");
    assert_int_equal(t.b.node->default_db->applied_index, t.a.node->default_db->applied_index);
    host_crash(t.b.host, HOST_CRASH_POWER);
    run_ms(3000);
    catching_up()->catch_up_index = 0;
    run_ms(5000);
    assert_true(leads(&t.a));
    execute("INSERT INTO t(x) VALUES(1)");
    world_destroy(t.world);
}

static void small_appends(struct node_config *c)
{
    c->replication.append_count_max = 8;
}

/* Node b joins over a link of 50 KB per second, and lacks 400 KB of entries. */
static void join_over_a_slow_link(void)
{
    cluster_begin(1, false, small_appends);
    for (int i = 0; i < 100; i++)
        execute("REPLACE INTO t VALUES(1, randomblob(4000))");
    server_init(&t.b, "b", false);
    host_start(t.b.host, boot, &t.b);
    run_ms(500);
    world_link_tune(t.world, t.a.host, t.b.host, ENV_MS_NS, 20 * ENV_MS_NS);
    host_post(t.b.host, 0, join_now, &t.b);
}

static void test_entries_cross_a_slow_link_once(void **state)
{
    (void)state;
    join_over_a_slow_link();
    run_ms(11000);
    assert_true(was_logged("joined successfully as voter"));
    world_destroy(t.world);
}

static void test_entries_are_kept_for_a_learner_until_it_is_silent(void **state)
{
    (void)state;
    join_over_a_slow_link();
    run_ms(2000);
    struct node *n = t.a.node;
    n->config.snapshot.entries = n->config.snapshot.trailing = 1;
    execute("INSERT INTO t(x) VALUES(1)");
    RUN_UNTIL(n->default_db->stored.index > 100);
    assert_true(n->view.snapshot_index <= t.b.node->view.last_index);
    host_crash(t.b.host, HOST_CRASH_POWER);
    run_ms(20000);
    assert_int_equal(n->view.snapshot_index + 1, n->default_db->stored.index);
    world_destroy(t.world);
}

static void test_writes_are_not_slowed_down_forever(void **state)
{
    uint32_t longest_ms = 0;

    (void)state;
    join_over_a_slow_link();
    const struct write_module *writer = t.a.node->write;
    for (int i = 0; i < 3000 && !t.a.node->snapshot->catch_up.learner.given_up; i++) {
        execute_at(&t.a, "REPLACE INTO t VALUES(1, randomblob(12000))");
        run_ms(50);
        longest_ms = writer->pause_ms > longest_ms ? writer->pause_ms : longest_ms;
    }
    assert_true(was_logged("writes are slowed down so that node b can catch up"));
    assert_int_equal(longest_ms, 128);
    assert_true(t.a.node->snapshot->catch_up.learner.given_up);
    assert_true(writer->pause_ms == 0);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_leader_with_a_full_disk_sends_all_its_entries),
        cmocka_unit_test(test_entries_that_a_snapshot_overtakes_still_reach_the_log),
        cmocka_unit_test(test_changed_pages_end_the_postponement_of_a_snapshot),
        cmocka_unit_test(test_a_growing_log_ends_the_postponement_of_a_snapshot),
        cmocka_unit_test(test_a_postponed_snapshot_does_not_fill_the_disk),
        cmocka_unit_test(test_a_follower_replies_while_a_snapshot_replaces_its_long_log),
        cmocka_unit_test(test_a_voter_with_a_full_disk_does_not_allow_a_removal),
        cmocka_unit_test(test_a_voter_that_crashed_while_a_removal_waited_does_not_allow_it),
        cmocka_unit_test(test_a_node_that_is_removed_during_its_start_keeps_raft_running),
        cmocka_unit_test(test_a_learner_is_removed_while_it_catches_up),
        cmocka_unit_test(test_a_voter_is_reaped_while_a_learner_catches_up),
        cmocka_unit_test(test_a_learner_that_crashed_after_it_caught_up_gets_no_vote),
        cmocka_unit_test(test_entries_cross_a_slow_link_once),
        cmocka_unit_test(test_entries_are_kept_for_a_learner_until_it_is_silent),
        cmocka_unit_test(test_writes_are_not_slowed_down_forever),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
