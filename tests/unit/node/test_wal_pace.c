/* test_wal_pace.c — tests that the WAL stays bounded when snapshots are slower than the writes. */
#include "node_databases.h"

enum { WAL_BYTES = 512 * 1024, ROWS = 16, WRITES = 100 };

static uint64_t longest_bytes;

static void configure(struct node_config *c)
{
    c->db.delta_bytes = 16 * 1024;
    c->db.wal_limit_bytes = c->snapshot.wal_bytes = WAL_BYTES / 4;
    c->segment_bytes = 64 * 1024;
    c->snapshot.trailing = 10000;
    c->db.limits = c->limits = (struct limits){.wal_bytes = WAL_BYTES, .io_chunk_bytes = 8192};
}

/* Returns the statement that changes the rows of write i. Rewriting a page would not extend the WAL. */
static const char *update_of(unsigned i, const char *more)
{
    static char sql[128];

    (void)snprintf(sql, sizeof(sql), "UPDATE u SET n = n + 1%s WHERE rowid BETWEEN %u AND %u", more,
                   i * ROWS + 1, (i + 1) * ROWS);
    return sql;
}

/* Each row has its own page. */
static void begin(void)
{
    cluster_begin(3, true, configure);
    execute_at(&t.a, "CREATE TABLE u(n, x)");
    execute_at(&t.a, ENDLESS "INSERT INTO u SELECT 2, zeroblob(3900) FROM c LIMIT 1600");
    run_ms(10000);
    longest_bytes = 0;
}

static void end(void)
{
    assert_in_range(longest_bytes, 1, 3 * WAL_BYTES);
    expect_everywhere("SELECT sum(n - 2) FROM u", ROWS * WRITES);
    world_destroy(t.world);
}

/* Notes the size of the WAL, and returns `done`. */
static bool measure(const struct server *s, bool done)
{
    if (s->node->default_db->state.wal_used_bytes > longest_bytes)
        longest_bytes = s->node->default_db->state.wal_used_bytes;
    return done;
}

static void catch_up_with(const char *more)
{
    begin();
    links_set(&t.c, false);
    for (unsigned i = 0; i < WRITES; i++)
        execute_at(&t.a, update_of(i, more));
    sim_disk_config(host_disk(t.c.host))->sync_ns = 20 * ENV_MS_NS;
    links_set(&t.c, true);
    RUN_UNTIL(measure(&t.c, caught_up(&t.c)));
    assert_int_equal(t.c.node->default_db->snapshot->replace.index, 0); /* it has used the log */
    end();
}

static void test_a_follower_catches_up_with_series(void **state)
{
    (void)state;
    catch_up_with(", x = randomblob(3900)");
}

static void test_a_follower_catches_up_with_small_entries_of_many_pages(void **state)
{
    (void)state;
    catch_up_with("");
}

static void test_the_next_transaction_always_waits_for_the_writer(void **state)
{
    struct call calls[2];

    (void)state;
    begin();
    sim_disk_config(host_disk(t.a.host))->sync_ns = 5 * ENV_MS_NS;
    for (unsigned i = 0; i <= WRITES; i++) {
        struct call *next = &calls[i % 2], *holder = &calls[1 - i % 2];
        *next = (struct call){.step = WIRE_STEP_BEGIN, .transaction = i + 1};
        if (i < WRITES)
            submit(next, &t.a, update_of(i, ""));
        if (i == 0)
            continue;
        assert_int_equal(await(holder), 0);
        run_ms(i % 4 * i);
        holder->step = WIRE_STEP_COMMIT;
        submit(holder, &t.a, NULL);
        RUN_UNTIL(measure(&t.a, answered(holder)));
    }
    end();
}

static void test_a_new_leader_applies_its_backlog(void **state)
{
    (void)state;
    begin();
    database_gate_enter(t.c.node->default_db, USER_LOG_READ);
    for (unsigned i = 0; i < WRITES; i++)
        execute_at(&t.a, update_of(i, ""));
    leadership_transfer(&t.a, &t.c);
    sim_disk_config(host_disk(t.c.host))->sync_ns = 20 * ENV_MS_NS;
    database_gate_leave(t.c.node->default_db, USER_LOG_READ);
    RUN_UNTIL(measure(&t.c, caught_up(&t.c)));
    end();
}

/* The entries have twelve times WAL_BYTES. */
static void test_a_follower_that_applies_slowly_bounds_its_memory_and_its_log(void **state)
{
    (void)state;
    begin();
    struct node *n = t.c.node;
    n->replication->cache.bytes_max = WAL_BYTES / 4;
    database_gate_enter(n->default_db, USER_LOG_READ);
    for (unsigned i = 0; i < WRITES; i++)
        execute_at(&t.a, update_of(i, ", x = randomblob(3900)"));
    run_ms(5000);
    assert_in_range(n->replication->cache.bytes, 0, WAL_BYTES / 2);
    assert_in_range(n->view.last_index, 0, t.a.node->view.last_index / 2);
    assert_int_equal(n->view.leader, t.a.node->id);
    database_gate_leave(n->default_db, USER_LOG_READ);
    RUN_UNTIL(measure(&t.c, caught_up(&t.c)));
    end();
}

static const char *write_delay(void)
{
    return write_admission_status(t.a.node);
}

static void test_the_status_says_why_a_write_waits(void **state)
{
    struct call holder = {.step = WIRE_STEP_BEGIN, .transaction = 1}, waiter = {0};
    bool waited_for_wal = false;

    (void)state;
    begin();
    submit(&holder, &t.a, update_of(0, ""));
    assert_int_equal(await(&holder), 0);
    assert_string_equal(write_delay(), "none");
    submit(&waiter, &t.a, update_of(0, ""));
    run_ms(5);
    assert_string_equal(write_delay(), "transaction");
    assert_int_equal(await(&waiter), 0);

    sim_disk_config(host_disk(t.a.host))->sync_ns = 20 * ENV_MS_NS;
    for (unsigned i = 0; i < WRITES && !waited_for_wal; i++) {
        submit(&waiter, &t.a, update_of(i, ""));
        while (!answered(&waiter) && world_step(t.world))
            waited_for_wal |= strcmp(write_delay(), "wal") == 0;
    }
    assert_true(waited_for_wal);
    assert_string_equal(write_delay(), "none");
    world_destroy(t.world);
}

/* Rewrites the same pages every 10 ms. Returns the number of snapshots that the leader has taken. */
static uint64_t snapshots_beside_writes(unsigned count)
{
    const uint64_t before = t.a.node->counters.snapshots;

    for (unsigned i = 0; i < count; i++, run_ms(10))
        execute_at(&t.a, update_of(i % 3, ""));
    return t.a.node->counters.snapshots - before;
}

static void test_a_large_snapshot_waits_while_writes_continue(void **state)
{
    (void)state;
    begin();
    struct node_config *c = &t.a.node->config;
    c->snapshot.interval_ms = 100;
    assert_true(snapshots_beside_writes(100) > 3);
    run_ms(1000);
    c->snapshot.postpones = true;
    assert_int_equal(snapshots_beside_writes(100), 0);
    assert_string_equal(snapshot_take_step_name(t.a.node->default_db), "postponed");
    run_ms(1000); /* the writes have ended */
    assert_string_equal(snapshot_take_step_name(t.a.node->default_db), "idle");
    assert_int_equal(t.a.node->default_db->state.wal_used_bytes, 0);
    c->limits.replay_bytes = 100 * ROWS * 4096; /* the work of a restart stays limited */
    assert_in_range(snapshots_beside_writes(300), 2, 6);
    world_destroy(t.world);
}

static void test_an_installed_snapshot_ends_the_wait(void **state)
{
    (void)state;
    begin();
    t.a.node->config.snapshot.trailing = t.b.node->config.snapshot.trailing = 1;
    t.c.node->config.snapshot.interval_ms = 100;
    t.c.node->config.snapshot.postpones = true;
    (void)snapshots_beside_writes(100);
    t.c.node->config.snapshot.interval_ms = 3600 * 1000; /* the next check is the last one */
    (void)snapshots_beside_writes(30);
    links_set(&t.c, false);
    for (unsigned i = 0; i < WRITES; i++)
        execute_at(&t.a, update_of(i, ", x = randomblob(3900)"));
    run_ms(10000);
    const uint64_t installs = t.c.node->counters.installs;
    assert_string_equal(snapshot_take_step_name(t.c.node->default_db), "postponed");
    links_set(&t.c, true);
    RUN_UNTIL(t.c.node->counters.installs > installs);
    assert_string_equal(snapshot_take_step_name(t.c.node->default_db), "idle");
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_next_transaction_always_waits_for_the_writer),
        cmocka_unit_test(test_a_follower_catches_up_with_series),
        cmocka_unit_test(test_a_follower_catches_up_with_small_entries_of_many_pages),
        cmocka_unit_test(test_a_new_leader_applies_its_backlog),
        cmocka_unit_test(test_a_large_snapshot_waits_while_writes_continue),
        cmocka_unit_test(test_an_installed_snapshot_ends_the_wait),
        cmocka_unit_test(test_the_status_says_why_a_write_waits),
        cmocka_unit_test(test_a_follower_that_applies_slowly_bounds_its_memory_and_its_log),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
