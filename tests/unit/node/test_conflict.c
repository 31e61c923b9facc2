/* test_conflict.c — tests nodes with a stored membership that differs from that of the others: a
 * second cluster under an old identity, a removed node that returns, and a join request from
 * another cluster. */
#include "node_fixture.h"

/* a bootstraps the cluster. b becomes leader, so that the cluster continues without a. */
static void begin(void)
{
    memset(&t, 0, sizeof(t));
    three_begin();
    execute("CREATE TABLE t(x)");
}

static struct node_status status;

static void status_now(struct env *e, void *ctx)
{
    (void)e;
    node_status_get(((struct server *)ctx)->node, &status);
}

static const struct node_status *status_of(struct server *s)
{
    assert_true(host_call(s->host, status_now, s));
    return &status;
}

static struct server *leader_of_rest(void)
{
    struct server *s = t.b.node->view.role == RAFT_LEADER ? &t.b : &t.c;

    assert_int_equal(s->node->view.role, RAFT_LEADER);
    return s;
}

/* ---- a request that is expected to fail ------------------------------------------------------ */

static struct {
    int rc;
    char text[600];
    bool over;
} outcome;

static void ended(void *ctx, const struct node_answer *a)
{
    (void)ctx;
    outcome.rc = a->rc;
    outcome.over = true;
    (void)snprintf(outcome.text, sizeof(outcome.text), "%s", a->text ? a->text : "");
}

static void write_now(struct env *e, void *ctx)
{
    struct server *s = ctx;
    struct node_request r = {.f = {.kind = WIRE_EXECUTE, .timeout_ms = 5000}};
    struct buf b;

    (void)e;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str("CREATE TABLE u(x)"));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    outcome.over = false;
    assert_int_equal(node_submit(s->node, &r, ended, NULL, NULL), 0);
    buf_fini(&b);
}

static int write_to(struct server *s)
{
    host_post(s->host, 0, write_now, s);
    run_ms(1000);
    assert_true(outcome.over);
    return outcome.rc;
}

static char removal_text[600];

static void removed(void *ctx, int rc, const char *why)
{
    (void)snprintf(removal_text, sizeof(removal_text), "%s", why);
    *(int *)ctx = rc;
}

struct removal {
    struct server *by;
    const char *name;
    int rc;
};

static void remove_now(struct env *e, void *ctx)
{
    struct removal *r = ctx;
    const struct node_member_request order = {.name = slice_str(r->name), .timeout_ms = 5000};

    (void)e;
    assert_int_equal(node_remove(r->by->node, &order, removed, &r->rc), 0);
}

static int remove_by(struct server *by, const char *name)
{
    struct removal r = {.by = by, .name = name, .rc = -1};

    host_post(by->host, 0, remove_now, &r);
    run_ms(3000);
    return r.rc;
}

/* ---- a second cluster ------------------------------------------------------------------------ */

/* The first node loses its disk and is started as before, without -join. */
static void bootstrap_second_cluster(void)
{
    begin();
    host_crash(t.a.host, HOST_CRASH_POWER);
    sim_disk_wipe(host_disk(t.a.host));
    run_ms(5000);
    host_start(t.a.host, boot, &t.a);
    run_ms(2500);
    assert_true(t.a.open);
    assert_int_equal(t.a.node->view.role, RAFT_LEADER);
}

static void test_second_cluster_is_logged_by_both_and_refuses_writes(void **state)
{
    (void)state;
    bootstrap_second_cluster();
    assert_true(was_logged("a this node (ID a) belongs to cluster"));
    assert_true(was_logged(
        "b member a at a:4002 refuses connections of this node: it belongs to another cluster"));
    assert_true(was_logged(
        "c member a at a:4002 refuses connections of this node: it belongs to another cluster"));
    assert_int_equal(write_to(&t.a), ERR_NOT_READY);
    assert_non_null(strstr(outcome.text, "start it with -join"));
    assert_int_equal(status_of(&t.a)->conflict, NODE_CONFLICT_CLUSTER);
    assert_false(status_of(&t.a)->ready);
    assert_int_equal(write_to(&t.b), 0); /* the first cluster continues */
    assert_non_null(strstr(cluster_conflict_of(t.b.node, t.a.node->id), "another cluster"));
    world_destroy(t.world);
}

static void test_second_cluster_is_kept_when_the_first_gives_the_node_up(void **state)
{
    (void)state;
    bootstrap_second_cluster();
    run_ms(20 * 1000);
    assert_int_equal(write_to(&t.a), ERR_NOT_READY); /* as long as it takes */
    world_partition_isolate(t.world, (struct host *[]){t.a.host, t.b.host, t.c.host}, 3, 0);
    run_ms(20 * 1000);
    assert_int_equal(write_to(&t.a), ERR_NOT_READY); /* also without contact */
    world_links_heal(t.world);
    assert_int_equal(remove_by(leader_of_rest(), "a"), 0);
    run_ms(5000);
    assert_int_equal(status_of(&t.a)->conflict, NODE_CONFLICT_NONE);
    assert_int_equal(write_to(&t.a), 0);
    world_destroy(t.world);
}

/* A machine of an abandoned cluster starts again. It must not stop the cluster that replaced it. */
static void test_cluster_without_leader_stops_no_writes(void **state)
{
    (void)state;
    begin();
    host_crash(t.a.host, HOST_CRASH_POWER);
    host_crash(t.b.host, HOST_CRASH_POWER);
    run_ms(3000); /* until c has noticed that it has no leader */
    sim_disk_wipe(host_disk(t.a.host));
    host_start(t.a.host, boot, &t.a);
    run_ms(10 * 1000);
    assert_true(was_logged("c member a at a:4002 refuses connections of this node"));
    assert_true(was_logged("has this node as a member, but no leader: writes are accepted here"));
    assert_int_equal(status_of(&t.a)->conflict, NODE_CONFLICT_NONE);
    assert_int_equal(write_to(&t.a), 0);
    host_start(t.b.host, boot, &t.b); /* now it has a quorum */
    run_ms(10 * 1000);
    assert_int_equal(status_of(&t.a)->conflict, NODE_CONFLICT_CLUSTER);
    assert_int_equal(write_to(&t.a), ERR_NOT_READY);
    world_destroy(t.world);
}

/* The operator has recovered a without b and c, which were lost; now they return. */
static void test_former_members_that_return_stop(void **state)
{
    (void)state;
    begin();
    host_crash(t.b.host, HOST_CRASH_PROCESS);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    run_ms(3000);
    host_post(t.a.host, 0, recover_alone_now, &t.a);
    run_ms(3000);
    host_crash(t.a.host, HOST_CRASH_PROCESS);
    host_start(t.a.host, boot, &t.a);
    host_start(t.b.host, boot, &t.b);
    host_start(t.c.host, boot, &t.c);
    run_ms(5000);
    assert_int_equal(status_of(&t.a)->conflict, NODE_CONFLICT_NONE);
    assert_int_equal(write_to(&t.a), 0);

    host_crash(t.a.host, HOST_CRASH_PROCESS);
    host_crash(t.b.host, HOST_CRASH_POWER);
    host_start(t.b.host, boot, &t.b);
    run_ms(5000);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(status_of(i ? &t.b : &t.c)->conflict, NODE_CONFLICT_STOPPED);
        assert_int_equal(write_to(i ? &t.b : &t.c), ERR_NOT_READY);
    }
    world_destroy(t.world);
}

static void test_join_to_another_cluster_names_the_reason(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "a", true);
    server_init(&t.b, "b", true); /* created a cluster of its own */
    host_start(t.a.host, boot, &t.a);
    host_start(t.b.host, boot, &t.b);
    run_ms(3000);
    host_post(t.b.host, 0, join_now, &t.b);
    run_ms(3000);
    assert_true(t.b.refused);
    assert_non_null(strstr(t.b.why, "belongs to another cluster"));
    assert_true(
        was_logged("a refusing node b at b:4002: the node at a:4002 belongs to another cluster"));
    assert_int_equal(write_to(&t.a), 0); /* an unknown node changes nothing */
    world_destroy(t.world);
}

/* ---- a removed node -------------------------------------------------------------------------- */

/* D3.26 */
static void test_removed_node_that_returns_reports_its_removal(void **state)
{
    (void)state;
    begin();
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    assert_int_equal(remove_by(&t.a, "c"), 0);
    uint64_t term = t.a.node->view.hard.term;
    host_start(t.c.host, boot, &t.c);
    run_ms(10 * 1000);
    assert_int_equal(status_of(&t.c)->conflict, NODE_CONFLICT_REMOVED);
    assert_true(was_logged("c this node (ID c) was removed from its cluster"));
    assert_int_equal(t.a.node->view.hard.term, term); /* undisturbed */
    assert_int_equal(t.a.node->view.role, RAFT_LEADER);
    host_post(t.c.host, 0, join_now, &t.c); /* it rejoins, as the message advises */
    run_ms(10 * 1000);
    assert_true(t.c.joined);
    assert_int_equal(status_of(&t.c)->conflict, NODE_CONFLICT_NONE);
    assert_true(status_of(&t.c)->ready);
    world_destroy(t.world);
}

/* It was running, so that its log contains the removal. */
static void test_running_node_reports_its_removal(void **state)
{
    (void)state;
    begin();
    assert_int_equal(remove_by(&t.a, "c"), 0);
    run_ms(10 * 1000);
    assert_int_equal(status_of(&t.c)->conflict, NODE_CONFLICT_REMOVED);
    world_destroy(t.world);
}

static void test_removal_is_in_doubt_if_the_leader_steps_down(void **state)
{
    struct removal r = {.by = &t.a, .name = "c", .rc = -1};

    (void)state;
    begin();
    host_post(t.a.host, 0, remove_now, &r);
    while (node_conf(t.a.node)->count == 3)
        assert_true(world_step(t.world) && world_now_ns(t.world) < 120 * ENV_S_NS);
    host_crash(t.b.host, HOST_CRASH_POWER);
    run_ms(3000);
    assert_int_equal(r.rc, ERR_LEADERSHIP_LOST);
    world_destroy(t.world);
}

static void test_unknown_node_is_removed_with_a_text(void **state)
{
    (void)state;
    begin();
    assert_int_equal(remove_by(&t.b, "nobody"), ERR_NOT_FOUND);
    assert_string_equal(removal_text,
                        "nothing was removed: no node has the ID nobody. The members are a, b, c");
    assert_true(was_logged("a nothing was removed: no node has the ID nobody"));
    assert_int_equal(remove_by(&t.b, "c"), 0);
    assert_string_equal(removal_text, "");
    assert_true(was_logged("a node with ID c, at c:4002, removed from the cluster"));
    world_destroy(t.world);
}

/* ---- an older copy of a data directory ------------------------------------------------------- */

static void test_node_with_an_older_copy_catches_up(void **state)
{
    (void)state;
    begin();
    struct sim_disk *copy = sim_disk_clone(host_disk(t.c.host), 7);
    for (int i = 0; i < 20; i++)
        execute("INSERT INTO t VALUES(1)");
    run_ms(1000);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    sim_disk_destroy(host_disk_swap(t.c.host, copy));
    host_start(t.c.host, boot, &t.c);
    run_ms(5000);
    assert_true(was_logged("c the data directory of this node (ID c) is an older copy"));
    assert_true(was_logged("a member c at c:4002 lacks entries that it acknowledged"));
    assert_true(was_logged("c this node has all entries again"));
    assert_int_equal(status_of(&t.c)->conflict, NODE_CONFLICT_NONE);
    assert_true(status_of(&t.c)->ready);
    assert_int_equal(t.c.node->default_db->applied_index, t.a.node->default_db->applied_index);
    assert_int_equal(t.c.node->view.hard.missing_index, 0);
    world_destroy(t.world);
}

/* c has lost a write with its newer directory, and elects b, which never had it. */
static void test_node_with_a_write_that_its_leader_lacks_stops(void **state)
{
    (void)state;
    begin();
    run_ms(1000);
    struct sim_disk *copy = sim_disk_clone(host_disk(t.c.host), 7);
    host_crash(t.b.host, HOST_CRASH_PROCESS);
    execute("INSERT INTO t VALUES(1)");
    world_partition_isolate(t.world, (struct host *[]){t.a.host, t.b.host, t.c.host}, 3, 0);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    sim_disk_destroy(host_disk_swap(t.c.host, copy));
    host_start(t.b.host, boot, &t.b);
    host_start(t.c.host, boot, &t.c);
    run_ms(8000);
    assert_int_equal(write_to(leader_of_rest()), 0);
    world_links_heal(t.world);
    run_ms(8000);
    assert_int_equal(status_of(&t.a)->conflict, NODE_CONFLICT_STOPPED);
    assert_int_equal(status_of(&t.b)->conflict, NODE_CONFLICT_NONE);
    assert_true(was_logged("the leader lacks a committed write"));
    world_destroy(t.world);
}

/* ---- members that are behind ----------------------------------------------------------------- */

static const struct node_member_view *member_c(struct server *as_seen_by)
{
    const struct node_status *s = status_of(as_seen_by);

    assert_string_equal(s->members[2].name, "c");
    return &s->members[2];
}

static void test_leader_reports_lagging_members(void **state)
{
    (void)state;
    begin();
    run_ms(3000);
    assert_null(member_c(&t.a)->behind_why);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    for (int i = 0; i < 20; i++)
        execute("INSERT INTO t VALUES(1)");
    run_ms(3000);
    assert_int_equal(member_c(&t.a)->behind, 20);
    assert_string_equal(member_c(&t.a)->behind_why, "it does not answer");
    assert_null(member_c(&t.b)->behind_why); /* only the leader has this value */
    host_start(t.c.host, boot, &t.c);
    run_ms(5000);
    assert_null(member_c(&t.a)->behind_why);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_second_cluster_is_logged_by_both_and_refuses_writes),
        cmocka_unit_test(test_second_cluster_is_kept_when_the_first_gives_the_node_up),
        cmocka_unit_test(test_cluster_without_leader_stops_no_writes),
        cmocka_unit_test(test_former_members_that_return_stop),
        cmocka_unit_test(test_join_to_another_cluster_names_the_reason),
        cmocka_unit_test(test_removed_node_that_returns_reports_its_removal),
        cmocka_unit_test(test_running_node_reports_its_removal),
        cmocka_unit_test(test_removal_is_in_doubt_if_the_leader_steps_down),
        cmocka_unit_test(test_unknown_node_is_removed_with_a_text),
        cmocka_unit_test(test_node_with_an_older_copy_catches_up),
        cmocka_unit_test(test_node_with_a_write_that_its_leader_lacks_stops),
        cmocka_unit_test(test_leader_reports_lagging_members),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
