/* test_single_node.c — tests short reads and the states in the status of one node, with the
 * database in memory and on disk. */
#include "node_fixture.h"

enum { READS = 300 }; /* more than one batch */

static uint64_t tickets[READS];
static char seen[300];
static const char *last_step, *last_access;

static void start(bool on_disk)
{
    memset(&t, 0, sizeof(t));
    t.on_disk = on_disk;
    world_begin();
    server_init(&t.a, "a", true);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY)");
}

/* Every third read is not short. */
static void submit_reads(struct env *e, void *ctx)
{
    struct node_request r = {
        .f = {.kind = WIRE_QUERY, .level = WIRE_LEVEL_NONE, .timeout_ms = 30000}};
    struct buf b;

    (void)e;
    (void)ctx;
    t.answered = 0;
    t.statements_may_fail = true; /* on the restricted connection */
    for (int i = 0; i < READS; i++) {
        buf_init(&b, 4096);
        wire_cmd_begin(&b, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
        wire_cmd_statement(&b, slice_str(i % 3 ? "SELECT * FROM t" : "SELECT random()"));
        assert_int_equal(wire_cmd_finish(&b), 0);
        r.f.payload = buf_slice(&b);
        assert_int_equal(node_submit(t.a.node, &r, replied, NULL, &tickets[i]), 0);
        buf_fini(&b);
    }
}

static void abandon_reads(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    assert_false(list_empty(&t.a.node->default_db->read->short_reads.batch));
    for (int i = 0; i < READS; i++)
        node_abandon(t.a.node, tickets[i]);
}

static void test_each_read_is_answered_and_counted_once(void **state)
{
    struct node_counters c;

    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        start(on_disk);
        assert_true(host_call(t.a.host, submit_reads, NULL));
        run_ms(2000);
        node_counters_get(t.a.node, &c);
        assert_int_equal(t.answered, READS);
        assert_int_equal(c.short_reads, READS * 2 / 3);
        assert_int_equal(c.queries.statements, READS);
        assert_int_equal(c.queries.errors, 0);
        world_destroy(t.world);
    }
}

static void test_reads_can_be_abandoned_in_a_batch_and_in_its_queue(void **state)
{
    (void)state;
    start(true);
    assert_true(host_call(t.a.host, submit_reads, NULL));
    assert_true(host_call(t.a.host, abandon_reads, NULL));
    run_ms(2000);
    assert_int_equal(t.answered, 0);
    assert_int_equal(t.a.node->request->table.live_count, 0);
    world_destroy(t.world);
}

static void append_if_changed(const char **last, const char *now)
{
    if (*last && *last != now)
        (void)snprintf(seen + strlen(seen), sizeof(seen) - strlen(seen), "%s ", now);
    *last = now;
}

/* Returns the states that the node enters after the call, in their order. */
static const char *states_after(void (*call)(struct env *, void *), void *ctx)
{
    seen[0] = '\0';
    last_step = snapshot_take_step_name(t.a.node->default_db);
    last_access = database_access_name(t.a.node->default_db);
    host_post(t.a.host, 0, call, ctx);
    for (int i = 0; i < 500 && world_step(t.world); i++) {
        append_if_changed(&last_access, database_access_name(t.a.node->default_db));
        append_if_changed(&last_step, snapshot_take_step_name(t.a.node->default_db));
    }
    return seen;
}

static void test_states_follow_each_other_as_documented(void **state)
{
    (void)state;
    start(false);
    assert_string_equal(states_after(snapshot_now, NULL),
                        "capture write release copy finish idle ");
    world_destroy(t.world);
    start(true);
    assert_string_equal(states_after(snapshot_now, NULL),
                        "capture write wait_readers copy checkpoint release finish idle ");
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_read_is_answered_and_counted_once),
        cmocka_unit_test(test_reads_can_be_abandoned_in_a_batch_and_in_its_queue),
        cmocka_unit_test(test_states_follow_each_other_as_documented),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
