/* test_writer.c — writes that the leader executes ahead of Raft, in a cluster of three: their
 * limits, their publication, and what a change of leader leaves of them. */
#include "node_client.h"

#define ROWS "SELECT count(*) FROM t"
#define SUM "SELECT sum(x) FROM t"
/* About 50 entries with small_entries(). */
#define LARGE ENDLESS "INSERT INTO t(x) SELECT randomblob(4000) FROM c LIMIT 100"

static void small_entries(struct node_config *c)
{
    c->db.delta_bytes = 8192;
    c->unpublished_bytes = 32 * 1024;
}

static bool is_running(void)
{
    return t.a.node->default_db->write->writer.state == WRITER_RUNNING;
}

static bool is_unpublished(void)
{
    return t.a.node->default_db->write->writer.unpublished_count > 0;
}

/* ---- limits ---------------------------------------------------------------------------------- */

static void test_an_endless_write_is_refused_and_others_continue(void **state)
{
    struct call endless = {.db_timeout_ns = 2 * ENV_S_NS}, other = {0};

    (void)state;
    cluster_begin(3, false, NULL);
    t.statements_may_fail = true;
    uint64_t term = t.a.node->view.hard.term, last = t.a.node->view.last_index;
    submit(&endless, &t.a, ENDLESS "INSERT INTO t(x) SELECT i FROM c");
    run_ms(10);
    submit(&other, &t.a, "INSERT INTO t(x) VALUES(1)");
    run_ms(1000);
    assert_false(answered(&other));
    assert_int_equal(await(&endless), ERR_SQL);
    assert_string_equal(endless.reply.text,
                        "execute timeout: db_timeout sets the limit; nothing was changed");
    assert_int_equal(await(&other), 0);
    assert_int_equal(t.a.node->view.hard.term, term);
    assert_int_equal(t.a.node->view.last_index, last + 1);
    expect_everywhere(ROWS, 1);
    world_destroy(t.world);
}

static void test_writes_wait_for_a_long_one_longer_than_the_apply_timeout(void **state)
{
    struct call long_one = {0}, other = {0};

    (void)state;
    cluster_begin(3, false, NULL);
    uint64_t term = t.a.node->view.hard.term;
    submit(&long_one, &t.a,
           ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 7000)");
    run_ms(10);
    submit(&other, &t.a, "INSERT INTO t(x) VALUES(1)");
    run_ms(12000);
    assert_false(answered(&long_one));
    assert_int_equal(await(&other), 0);
    assert_int_equal(await(&long_one), 0);
    assert_int_equal(t.a.node->view.hard.term, term);
    expect_everywhere(SUM, 7001);
    world_destroy(t.world);
}

static void change_done(void *ctx, int rc, const char *why)
{
    (void)why;
    *(bool *)ctx = rc == 0;
}

static void remove_c_now(struct env *e, void *ctx)
{
    (void)e;
    assert_int_equal(member_change_remove(t.a.node, slice_str("c"), 0, change_done, ctx), 0);
}

static void snapshot_request_now(struct env *e, void *ctx)
{
    (void)e;
    assert_int_equal(node_snapshot(t.a.node, 0, change_done, ctx), 0);
}

/* With -on-disk and a long WAL, a snapshot pauses the publication of entries. */
static void test_other_entries_do_not_wait_for_a_long_write(void **state)
{
    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        struct call long_one = {0}, read = {.is_query = true, .is_strong = true};
        bool removed = false, stored = false;
        cluster_begin(3, on_disk, NULL);
        t.statements_may_fail = true;
        links_set(&t.c, false);
        run_ms(3000); /* so that its removal does not wait for its drain */
        submit(&long_one, &t.a,
               ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 7000)");
        RUN_UNTIL(is_running());
        assert_true(host_call(t.a.host, snapshot_request_now, &stored));
        assert_true(host_call(t.a.host, remove_c_now, &removed));
        submit(&read, &t.b, ROWS);
        run_ms(500);
        assert_true(removed);
        assert_true(answered(&read));
        assert_false(answered(&long_one));
        assert_int_equal(read.reply.value, 0);
        assert_int_equal(await(&long_one), 0);
        assert_true(long_one.reply.index > read.reply.index);
        RUN_UNTIL(stored && caught_up(&t.b));
        assert_int_equal(t.a.node->default_db->state.changed_index, long_one.reply.index);
        assert_int_equal(t.b.node->default_db->state.changed_index, long_one.reply.index);
        world_destroy(t.world);
    }
}

static void abandon_now(struct env *e, void *ctx)
{
    (void)e;
    node_abandon(t.a.node, ((struct call *)ctx)->ticket);
}

static void test_a_client_that_leaves_ends_its_write(void **state)
{
    struct call endless = {0};

    (void)state;
    cluster_begin(3, false, NULL);
    t.statements_may_fail = true;
    submit(&endless, &t.a, ENDLESS "INSERT INTO t(x) SELECT i FROM c");
    RUN_UNTIL(is_running());
    assert_true(host_call(t.a.host, abandon_now, &endless));
    execute("INSERT INTO t(x) VALUES(1)");
    assert_false(answered(&endless));
    expect_everywhere(ROWS, 1);
    world_destroy(t.world);
}

/* Only the client limits how long the leader may take. Neither the long write nor later writes
 * fail. */
static void test_a_follower_waits_as_long_as_its_leader_works(void **state)
{
    struct call long_one = {.waits_while_connected = true}, other = long_one, brief = {0};

    (void)state;
    cluster_begin(3, false, NULL);
    submit(&long_one, &t.b,
           ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 18000)");
    run_ms(100);
    submit(&other, &t.c, "INSERT INTO t(x) VALUES(1)");
    submit(&brief, &t.c, "INSERT INTO t(x) VALUES(0)");
    run_ms(31000);
    assert_false(answered(&long_one));
    assert_false(answered(&other));
    assert_int_equal(brief.reply.rc, ERR_TIMEOUT);
    assert_int_equal(await(&long_one), 0);
    assert_int_equal(await(&other), 0);
    expect_everywhere(SUM, 18001);
    world_destroy(t.world);
}

/* Each has the result that it would have alone. One that takes long starts another entry. */
static void test_writes_that_wait_share_an_entry(void **state)
{
    static const char *const forms[] = {
        "UPDATE t SET x=x+1 WHERE id=1", "INSERT INTO t(x) VALUES(7)",
        "INSERT INTO nowhere VALUES(1)",
        "INSERT OR ROLLBACK INTO t(id) SELECT 1", /* it ends the transaction of the others */
        ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 200)"};
    enum { FORMS = 5, ROUNDS = 6 };

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        struct call calls[FORMS * ROUNDS] = {0};
        cluster_begin(3, on_disk, NULL);
        t.statements_may_fail = true;
        execute("INSERT INTO t(id,x) VALUES(1,0)");
        uint64_t before = t.a.node->view.last_index;
        for (size_t i = 0; i < FORMS * ROUNDS; i++)
            submit(&calls[i], &t.a, forms[i % FORMS]);
        for (size_t i = 0; i < FORMS * ROUNDS; i++) {
            assert_int_equal(await(&calls[i]), 0);
            assert_true(i == 0 || calls[i].reply.index >= calls[i - 1].reply.index);
        }
        assert_in_range(t.a.node->view.last_index - before, ROUNDS, (FORMS - 1) * ROUNDS);
        expect_everywhere(SUM, ROUNDS * (1 + 7 + 200));
        world_destroy(t.world);
    }
}

/* ---- publication ----------------------------------------------------------------------------- */

/* Also an error or a write without effect may depend on an unpublished change. */
static void test_nothing_is_answered_or_read_before_it_is_committed(void **state)
{
    static const char *const sql[] = {"INSERT INTO t VALUES(1, 1)", "INSERT INTO t VALUES(1, 2)",
                                      "INSERT OR IGNORE INTO t VALUES(1, 3)"};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        struct call calls[3] = {0};
        cluster_begin(3, on_disk, NULL);
        t.statements_may_fail = true;
        uint64_t last = t.a.node->view.last_index;
        host_pause(t.b.host);
        host_pause(t.c.host);
        for (int i = 0; i < 3; i++) { /* the writer does not wait for Raft */
            submit(&calls[i], &t.a, sql[i]);
            RUN_UNTIL(t.a.node->view.last_index == last + 1 + (uint64_t)i);
        }
        run_ms(100);
        assert_int_equal(number(&t.a, ROWS), 0);
        assert_false(answered(&calls[0]));
        assert_false(answered(&calls[1]));
        assert_false(answered(&calls[2]));
        host_resume(t.b.host);
        assert_int_equal(await(&calls[0]), 0);
        assert_int_equal(number(&t.a, ROWS), 1);
        assert_int_equal(await(&calls[1]) | await(&calls[2]), 0);
        host_resume(t.c.host);
        expect_everywhere(SUM, 1);
        world_destroy(t.world);
    }
}

/* A snapshot has the published view, and does not wait for the entries after it. */
static void test_a_snapshot_has_no_unpublished_write(void **state)
{
    struct call lost = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        cluster_begin(3, on_disk, NULL);
        execute("INSERT INTO t(x) VALUES(1)");
        links_set(&t.a, false);
        submit(&lost, &t.a, "INSERT INTO t(x) VALUES(2)");
        RUN_UNTIL(is_unpublished());
        host_post(t.a.host, 0, snapshot_now, NULL);
        RUN_UNTIL(t.snapshot_taken);
        assert_int_equal(t.a.node->default_db->stored.index, t.a.node->view.last_index - 1);
        host_crash(t.a.host, HOST_CRASH_POWER);
        execute_at(successor(), "INSERT INTO t(x) VALUES(4)");
        links_set(&t.a, true);
        host_start(t.a.host, boot, &t.a);
        expect_everywhere(SUM, 5);
        assert_int_equal(repairs_begun(), 0);
        world_destroy(t.world);
    }
}

static void test_a_vacuum_and_a_snapshot_do_not_wait_for_each_other(void **state)
{
    struct call vacuum = {0};

    (void)state;
    cluster_begin(1, true, NULL);
    submit(&vacuum, &t.a, "VACUUM");
    RUN_UNTIL(is_running());
    host_post(t.a.host, 0, snapshot_now, NULL);
    assert_int_equal(await(&vacuum), 0);
    RUN_UNTIL(t.snapshot_taken);
    world_destroy(t.world);
}

static void test_a_write_waits_for_space_in_the_log(void **state)
{
    struct call held = {0};

    (void)state;
    cluster_begin(1, false, NULL);
    submit(&held, &t.a, "INSERT INTO t(x) VALUES(1)");
    RUN_UNTIL(is_running());
    sim_disk_config(host_disk(t.a.host))->faults.nospc_ppm = 1000000;
    RUN_UNTIL(log_writer_is_full(t.a.node));
    assert_int_equal(number(&t.a, ROWS), 0);
    assert_false(answered(&held));
    sim_disk_config(host_disk(t.a.host))->faults.nospc_ppm = 0;
    assert_int_equal(await(&held), 0);
    execute("INSERT INTO t(x) VALUES(2)");
    assert_int_equal(number(&t.a, SUM), 3);
    world_destroy(t.world);
}

/* ---- changes of leader ----------------------------------------------------------------------- */

/* The other nodes commit another row at the index that a has lost. Then a leads again, and its
 * writer must not see what it had executed. */
static void expect_taken_back(void)
{
    struct server *leader = successor();

    execute_at(leader, "INSERT INTO t(x) VALUES(2)");
    assert_int_equal(number(&t.a, ROWS), 0);
    links_set(&t.a, true);
    expect_everywhere(SUM, 2);
    leadership_transfer(leader, &t.a);
    execute("INSERT INTO t(x) SELECT 10 * count(*) FROM t");
    expect_everywhere(SUM, 12);
    assert_int_equal(repairs_begun(), 0);
    world_destroy(t.world);
}

static void test_a_deposed_leader_takes_its_writes_back(void **state)
{
    struct call rows = {0}, schema = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        cluster_begin(3, on_disk, NULL);
        links_set(&t.a, false);
        submit(&rows, &t.a, "INSERT INTO t(x) VALUES(100), (200)");
        submit(&schema, &t.a, "ALTER TABLE t RENAME TO gone");
        assert_int_equal(await(&rows), ERR_LEADERSHIP_LOST);
        assert_int_equal(await(&schema), ERR_LEADERSHIP_LOST);
        expect_taken_back();
    }
}

/* Gives the queued write the token of a grant that has ended, as if that had happened under another
 * leader, and reports the election of this node. */
static void elect_after_lease_end(struct env *e, void *ctx)
{
    struct node *n = t.a.node;

    (void)e;
    (void)ctx;
    for (uint32_t i = 0; i < n->request->table.cap; i++) {
        struct request_pending *req = n->request->table.slots[i];
        if (req && req->state == REQUEST_WRITE_QUEUED)
            req->args.f.lease_token = 7;
    }
    lease_request_on_elected(n);
}

static void test_a_new_leader_checks_the_lease_of_a_queued_write_again(void **state)
{
    struct call slow = {0}, queued = {0};

    (void)state;
    cluster_begin(3, false, NULL);
    submit(&slow, &t.a, ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 500)");
    RUN_UNTIL(is_running());
    submit(&queued, &t.a, "INSERT INTO t(x) VALUES(1)");
    run_ms(10);
    assert_true(host_call(t.a.host, elect_after_lease_end, NULL));
    assert_int_equal(await(&queued), ERR_FENCED);
    assert_int_equal(await(&slow), 0);
    expect_everywhere(SUM, 500);
    world_destroy(t.world);
}

static void tick_disarm(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    env_timer_disarm(&t.a.node->replication->tick);
}

/* Without its tick, the leader notices the end of its lease in the step that proposes. */
static void test_leadership_ends_in_the_step_that_proposes(void **state)
{
    struct call lost = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        cluster_begin(3, on_disk, NULL);
        uint64_t last = t.a.node->view.last_index;
        links_set(&t.a, false);
        run_ms(10);
        assert_true(host_call(t.a.host, tick_disarm, NULL));
        run_ms(600);
        submit(&lost, &t.a, "INSERT INTO t(x) VALUES(100)");
        RUN_UNTIL(t.a.node->view.last_index > last || !leads(&t.a));
        assert_true(t.a.node->view.last_index > last);
        assert_false(leads(&t.a));
        assert_int_equal(await(&lost), ERR_LEADERSHIP_LOST);
        assert_int_equal(t.a.node->default_db->write->writer.state, WRITER_IDLE);
        assert_false(is_unpublished());
        expect_taken_back();
    }
}

/* It was not proposed, so the new leader executes it, once. */
static void test_a_write_that_runs_during_a_transfer_is_executed_once(void **state)
{
    struct call slow = {0};

    (void)state;
    cluster_begin(3, false, NULL);
    t.statements_may_fail = true;
    submit(&slow, &t.a, ENDLESS "INSERT INTO t(x) SELECT max(i) FROM (SELECT i FROM c LIMIT 500)");
    RUN_UNTIL(is_running());
    leadership_transfer(&t.a, &t.b);
    assert_int_equal(await(&slow), 0);
    expect_everywhere(SUM, 500);
    world_destroy(t.world);
}

/* ---- series ---------------------------------------------------------------------------------- */

static bool within_series(const struct server *s)
{
    return s->node->default_db->applied_index >= s->node->default_db->state.complete_index + 3;
}

static void test_a_large_write_is_published_at_once_and_has_few_bytes_in_flight(void **state)
{
    struct call large = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        cluster_begin(3, on_disk, small_entries);
        uint64_t last = t.a.node->view.last_index;
        submit(&large, &t.a, LARGE);
        RUN_UNTIL(within_series(&t.b));
        host_pause(t.c.host);
        world_link_set(t.world, t.a.host, t.b.host, false);
        assert_int_equal(number(&t.a, ROWS) | number(&t.b, ROWS), 0);
        run_ms(100);
        assert_in_range(t.a.node->default_db->write->writer.unpublished_bytes, 32 * 1024,
                        48 * 1024);
        assert_false(answered(&large));
        world_links_heal(t.world);
        host_resume(t.c.host);
        assert_int_equal(await(&large), 0);
        assert_true(large.reply.index > last + 30);
        expect_everywhere(ROWS, 100);
        world_destroy(t.world);
    }
}

/* All nodes have applied a part of it. Its last entry was not proposed, so the client learns that
 * nothing was changed. */
static void test_a_series_without_its_end_is_dropped_in_the_next_term(void **state)
{
    struct call large = {0};

    (void)state;
    for (int i = 0; i < 4; i++) {
        cluster_begin(3, i % 2, small_entries);
        submit(&large, &t.a, LARGE);
        RUN_UNTIL(within_series(&t.b) && within_series(&t.c));
        assert_true(host_call(t.a.host, abandon_now, &large));
        links_set(&t.a, false);
        if (i >= 2) { /* it applies the incomplete series again */
            host_crash(t.c.host, HOST_CRASH_POWER);
            t.c.open = false;
            host_start(t.c.host, boot, &t.c);
        }
        expect_taken_back();
    }
}

static void test_a_series_that_a_transfer_interrupts_is_executed_once(void **state)
{
    struct call large = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        cluster_begin(3, on_disk, small_entries);
        submit(&large, &t.a, LARGE);
        RUN_UNTIL(within_series(&t.b) && within_series(&t.c));
        leadership_transfer(&t.a, &t.b);
        assert_false(answered(&large));
        assert_int_equal(await(&large), 0);
        expect_everywhere(ROWS, 100);
        assert_int_equal(repairs_begun(), 0);
        world_destroy(t.world);
    }
}

/* The log must keep the first entries of the series, because the snapshot ends before them. */
static void test_a_snapshot_within_a_series_survives_a_restart(void **state)
{
    struct call large = {0};

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        cluster_begin(3, on_disk, small_entries);
        submit(&large, &t.a, LARGE);
        RUN_UNTIL(within_series(&t.a));
        host_post(t.a.host, 0, snapshot_now, NULL);
        assert_int_equal(await(&large), 0);
        RUN_UNTIL(t.snapshot_taken);
        assert_true(t.a.node->default_db->stored.index < large.reply.index - 30);
        host_crash(t.a.host, HOST_CRASH_POWER);
        host_start(t.a.host, boot, &t.a);
        expect_everywhere(ROWS, 100);
        assert_int_equal(repairs_begun(), 0);
        world_destroy(t.world);
    }
}

/* ---- shutdown -------------------------------------------------------------------------------- */

/* In a job, after the proposal, and within a series. A reply is true also after the restart. */
static void test_a_node_stops_in_the_midst_of_a_write(void **state)
{
    struct call large = {0};

    (void)state;
    for (int i = 0; i < 6; i++) {
        cluster_begin(3, i % 2, i < 4 ? NULL : small_entries);
        t.statements_may_fail = true;
        submit(&large, &t.a, LARGE);
        if (i < 2)
            RUN_UNTIL(is_running());
        else if (i < 4)
            RUN_UNTIL(is_unpublished());
        else
            RUN_UNTIL(within_series(&t.b));
        stop_a();
        assert_true(answered(&large));
        assert_true(leads(&t.b) || leads(&t.c));
        host_crash(t.a.host, HOST_CRASH_PROCESS);
        host_start(t.a.host, boot, &t.a);
        run_ms(5000);
        int64_t rows = number(&t.b, ROWS);
        assert_true(rows == 100 || (rows == 0 && large.reply.rc != 0));
        expect_everywhere(ROWS, rows);
        assert_int_equal(repairs_begun(), 0);
        world_destroy(t.world);
    }
}

/* Some requests are in a job when the queues are emptied, and turn out to write. */
static void test_a_node_stops_while_it_classifies_requests(void **state)
{
    enum { CALLS = 100 };
    struct call calls[CALLS];

    (void)state;
    cluster_begin(1, false, NULL);
    t.a.node->default_db->state.bytes_since_snapshot = 0; /* no snapshot delays the stop */
    for (size_t i = 0; i < CALLS; i++) {
        calls[i] = (struct call){.is_request = true, .on_leader = true};
        submit(&calls[i], &t.a, "INSERT INTO t(x) VALUES(1)");
    }
    stop_a();
    for (size_t i = 0; i < CALLS; i++)
        assert_true(answered(&calls[i]));
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_endless_write_is_refused_and_others_continue),
        cmocka_unit_test(test_writes_wait_for_a_long_one_longer_than_the_apply_timeout),
        cmocka_unit_test(test_other_entries_do_not_wait_for_a_long_write),
        cmocka_unit_test(test_a_client_that_leaves_ends_its_write),
        cmocka_unit_test(test_a_follower_waits_as_long_as_its_leader_works),
        cmocka_unit_test(test_writes_that_wait_share_an_entry),
        cmocka_unit_test(test_nothing_is_answered_or_read_before_it_is_committed),
        cmocka_unit_test(test_a_snapshot_has_no_unpublished_write),
        cmocka_unit_test(test_a_vacuum_and_a_snapshot_do_not_wait_for_each_other),
        cmocka_unit_test(test_a_write_waits_for_space_in_the_log),
        cmocka_unit_test(test_a_deposed_leader_takes_its_writes_back),
        cmocka_unit_test(test_a_new_leader_checks_the_lease_of_a_queued_write_again),
        cmocka_unit_test(test_leadership_ends_in_the_step_that_proposes),
        cmocka_unit_test(test_a_write_that_runs_during_a_transfer_is_executed_once),
        cmocka_unit_test(test_a_large_write_is_published_at_once_and_has_few_bytes_in_flight),
        cmocka_unit_test(test_a_series_without_its_end_is_dropped_in_the_next_term),
        cmocka_unit_test(test_a_series_that_a_transfer_interrupts_is_executed_once),
        cmocka_unit_test(test_a_snapshot_within_a_series_survives_a_restart),
        cmocka_unit_test(test_a_node_stops_in_the_midst_of_a_write),
        cmocka_unit_test(test_a_node_stops_while_it_classifies_requests),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
