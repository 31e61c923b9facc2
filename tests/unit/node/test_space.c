/* test_space.c — writes are refused while the disk still has a reserve. Reads, deletes and
 * snapshots continue. */
#include "node_fixture.h"

static struct {
    bool answered;
    int rc;
    char text[200];
} last;

static void on_reply(void *ctx, const struct node_answer *a)
{
    (void)ctx;
    last.answered = true;
    last.rc = a->rc;
    (void)snprintf(last.text, sizeof(last.text), "%s", a->text ? a->text : "");
}

static void attempt_now(struct env *e, void *ctx)
{
    struct node_request r = {.f = {.kind = WIRE_EXECUTE, .timeout_ms = 30000}};
    struct buf b;

    (void)e;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(ctx));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(t.a.node, &r, on_reply, NULL, NULL), 0);
    buf_fini(&b);
}

static int attempt(const char *sql)
{
    last.answered = false;
    assert_true(host_call(t.a.host, attempt_now, (void *)(uintptr_t)sql));
    for (int i = 0; i < 1000 && !last.answered; i++)
        run_ms(10);
    assert_true(last.answered);
    return last.rc;
}

/* So much of the disk is free, in 1/160 of its size. */
static void free_set(uint64_t parts)
{
    struct sim_disk *disk = host_disk(t.a.host);
    uint64_t used = sim_disk_used_bytes(disk);

    sim_disk_config(disk)->quota_bytes = parts ? used * 160 / (160 - parts) : 0;
    (void)attempt(
        "DELETE FROM t WHERE id<0"); /* a write triggers the check, at most once per second */
    run_ms(1100);
    (void)attempt("DELETE FROM t WHERE id<0");
    run_ms(100);
}

static void test_writes_are_refused_before_the_disk_is_full(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    t.on_disk = true;
    world_begin();
    server_init(&t.a, "a", true);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, b BLOB)");
    execute("INSERT INTO t(b) VALUES(zeroblob(1000000)), (zeroblob(1000000))");
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    run_ms(5000);
    assert_true(t.snapshot_taken);
    free_set(11);
    assert_int_equal(attempt("INSERT INTO t(b) VALUES(1)"), 0);
    free_set(9);
    assert_int_equal(attempt("INSERT INTO t(b) VALUES(2)"), ERR_NOSPC);
    assert_non_null(strstr(last.text, "no space left for writes"));
    run_ms(2000); /* until the health was measured */
    assert_int_equal(attempt("DELETE FROM t WHERE id=1; INSERT INTO t(b) VALUES(3)"), ERR_NOSPC);
    assert_int_equal(attempt("/* one */ DELETE FROM t WHERE id=1; delete from t WHERE id=2"), 0);
    run_ms(5000);
    assert_true(was_logged("writes are refused"));
    assert_int_equal(t.a.node->default_db->stored.index, t.a.node->default_db->applied_index);
    assert_int_equal(attempt("INSERT INTO t(b) VALUES(zeroblob(10000))"), 0); /* free pages */
    free_set(0);
    assert_int_equal(attempt("INSERT INTO t(b) VALUES(4)"), 0);
    run_ms(3000);
    assert_true(was_logged("disk_full of node a has ended"));
    world_destroy(t.world);
}

static void test_a_database_in_memory_keeps_a_reserve(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "a", true);
    t.a.config.db.memory = mem_plan_of(4000000);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, b BLOB)");
    for (int i = 0; i < 10; i++)
        (void)attempt("INSERT INTO t(b) VALUES(zeroblob(500000))");
    assert_int_equal(last.rc, ERR_NOSPC);
    assert_non_null(strstr(last.text, "no memory left for writes"));
    assert_int_equal(attempt("DELETE FROM t"), 0);
    assert_int_equal(attempt("INSERT INTO t(b) VALUES(zeroblob(500000))"), 0);
    world_destroy(t.world);
}

static void transfer_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    assert_int_equal(node_transfer(t.b.node, slice_str("a"), NULL, NULL), 0);
}

static void join(struct server *s, const char *name)
{
    server_init(s, name, false);
    host_start(s->host, boot, s);
    run_ms(500);
    assert_true(host_call(s->host, join_now, s));
    run_ms(5000);
    assert_true(s->joined);
}

/* Writes succeed again, through another leader. */
static void expect_another_leader(void)
{
    assert_int_equal(t.a.node->view.role, RAFT_LEADER);
    for (int i = 0; i < 150 && t.b.node->view.role != RAFT_LEADER; i++) {
        (void)attempt("INSERT INTO t(b) VALUES(1)");
        run_ms(100);
    }
    assert_int_equal(t.b.node->view.role, RAFT_LEADER);
    assert_int_equal(attempt("INSERT INTO t(b) VALUES(1)"), 0);
}

static void test_a_leader_with_low_disk_space_always_transfers_leadership(void **state)
{
    struct sim_disk *disk;

    (void)state;
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "a", true);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, b BLOB)");
    join(&t.b, "b");
    disk = host_disk(t.a.host);
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) * 160 / 155;
    expect_another_leader();
    assert_true(host_call(t.b.host, transfer_now, NULL));
    run_ms(1000);
    expect_another_leader();
    world_destroy(t.world);
}

static void test_a_full_follower_keeps_no_entries_before_its_snapshot(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    t.segment_bytes = 64 * 1024;
    three_begin();
    struct node *n = t.c.node;
    struct sim_disk *disk = host_disk(t.c.host);
    n->config.snapshot.trailing = 1000;
    execute("CREATE TABLE t(b)");
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + 1000000;
    for (int i = 0; i < 60; i++) {
        execute("INSERT INTO t VALUES(randomblob(12000))");
        run_ms(100);
    }
    run_ms(3000);
    assert_true(n->view.snapshot_index < n->default_db->stored.index);
    execute("INSERT INTO t VALUES(randomblob(1000000))");
    run_ms(5000);
    assert_true(n->default_db->applied_index < t.a.node->default_db->applied_index);
    assert_int_equal(n->view.snapshot_index, n->default_db->stored.index);
    sim_disk_config(disk)->quota_bytes = 0;
    run_ms(5000);
    assert_int_equal(n->default_db->applied_index, t.a.node->default_db->applied_index);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_writes_are_refused_before_the_disk_is_full),
        cmocka_unit_test(test_a_database_in_memory_keeps_a_reserve),
        cmocka_unit_test(test_a_leader_with_low_disk_space_always_transfers_leadership),
        cmocka_unit_test(test_a_full_follower_keeps_no_entries_before_its_snapshot),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
