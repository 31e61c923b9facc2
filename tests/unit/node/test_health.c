/* test_health.c — which conditions a cluster of three reports, and when (docs/reference/monitoring.md). */
#include "node_client.h"

#include <rq/node/health.h>

static char found[1024];
static bool is_unready, cannot_read;

static void ask(struct env *e, void *ctx)
{
    const struct server *s = ctx;
    struct health_list list;
    struct err_text why;

    (void)e;
    node_health(s->node, false, &list);
    found[0] = '\0';
    for (uint32_t i = 0; i < list.count; i++)
        (void)snprintf(found + strlen(found), 64, "%s:%s ", health_rule(list.items[i].kind)->name,
                       list.items[i].node);
    is_unready = node_health_is_unready(s->node, &why);
    cannot_read = node_health_cannot_read(s->node, &why);
}

static const char *conditions(struct server *s)
{
    assert_true(host_call(s->host, ask, s));
    return found;
}

static void expect_recovery(void)
{
    run_ms(20000);
    assert_string_equal(conditions(&t.a), "");
    assert_string_equal(conditions(&t.b), "");
    assert_false(is_unready);
    world_destroy(t.world);
}

static void test_a_long_statement_is_no_condition(void **state)
{
    struct call write = {0}, read = {.is_query = true}, next = {0};

    (void)state;
    cluster_begin(3, true, NULL);
    t.statements_may_fail = true; /* the attempt as a short read does */
    submit(&write, &t.b, ENDLESS "INSERT INTO t(x) SELECT count(*) FROM c");
    submit(&read, &t.a, ENDLESS "SELECT count(*) FROM c");
    submit(&next, &t.b, "INSERT INTO t(x) VALUES(1)");
    run_ms(9000);
    assert_false(answered(&write));
    assert_false(answered(&read));
    assert_string_equal(conditions(&t.b), "");
    assert_false(was_logged("has ended"));
    world_destroy(t.world);
}

static void small_segments(struct node_config *c)
{
    c->segment_bytes = 64 * 1024;
}

static void test_one_voter_down_and_one_full_stall_commits(void **state)
{
    struct call write = {0};

    (void)state;
    cluster_begin(3, false, small_segments);
    struct sim_disk_config *disk = sim_disk_config(host_disk(t.b.host));
    disk->quota_bytes = 1;
    host_pause(t.c.host);
    submit(&write, &t.a, "INSERT INTO t(x) VALUES(randomblob(200000))");
    run_ms(8000);
    assert_string_equal(conditions(&t.b),
                        "commits_stalled:b commits_stalled:c disk_full:b member_unreachable:c ");
    assert_true(is_unready);
    assert_false(cannot_read);
    disk->quota_bytes = 0;
    host_resume(t.c.host);
    run_ms(3000);
    assert_false(was_logged("c member_unreachable")); /* it blames no other node for its pause */
    expect_recovery();
}

static void test_failures_without_a_leader_are_counted(void **state)
{
    (void)state;
    cluster_begin(3, false, NULL);
    links_set(&t.c, false);
    run_ms(4000);
    for (int i = 0; i < 7; i++) {
        struct call write = {0};
        submit(&write, &t.c, "INSERT INTO t(x) VALUES(1)");
        assert_int_not_equal(await(&write), 0);
        run_ms(1000);
    }
    assert_string_equal(conditions(&t.b), "member_unreachable:c ");
    assert_false(is_unready);
    assert_string_equal(conditions(&t.c),
                        "no_leader: requests_failing: member_unreachable:a member_unreachable:b ");
    assert_false(cannot_read);
    links_set(&t.c, true);
    expect_recovery();
}

static void test_only_the_wrong_clock_is_named_until_its_report_expires(void **state)
{
    (void)state;
    cluster_begin(3, false, NULL);
    host_wall_jump(t.c.host, -30 * (int64_t)ENV_S_NS);
    run_ms(6000);
    assert_string_equal(conditions(&t.b), "clock_wrong:c ");
    assert_true(was_logged("its clock is 30 s behind"));
    host_pause(t.c.host);
    run_ms(8000);
    assert_string_equal(conditions(&t.b), "member_unreachable:c ");
    host_wall_jump(t.c.host, 30 * (int64_t)ENV_S_NS);
    host_resume(t.c.host);
    expect_recovery();
}

static void test_an_idle_holder_leaves_the_nodes_ready(void **state)
{
    struct call begin = {.step = WIRE_STEP_BEGIN, .transaction = 7};

    (void)state;
    cluster_begin(3, false, NULL);
    submit(&begin, &t.b, "INSERT INTO t(x) VALUES(1)");
    run_ms(9500);
    assert_string_equal(conditions(&t.c), "writer_held:a ");
    assert_false(is_unready);
    execute("INSERT INTO t(x) VALUES(2)");
    run_ms(5000);
    assert_string_equal(conditions(&t.c), "writer_held:a "); /* because of its rollback */
    expect_recovery();
}

static void test_many_short_pauses_are_a_condition(void **state)
{
    struct call c, write;

    (void)state;
    cluster_begin(3, false, NULL);
    for (uint64_t i = 1; i <= 25; i++) {
        c = (struct call){.step = WIRE_STEP_BEGIN, .transaction = i};
        write = (struct call){0};
        submit(&c, &t.a, "INSERT INTO t(x) VALUES(1)");
        run_ms(50);
        submit(&write, &t.a, "INSERT INTO t(x) VALUES(2)");
        run_ms(900);
        c.step = WIRE_STEP_COMMIT;
        submit(&c, &t.a, "SELECT 1");
        run_ms(100);
    }
    assert_string_equal(conditions(&t.c), "writer_held:a ");
    run_ms(10000);
    expect_recovery();
}

static void test_a_busy_holder_without_waiting_writes_is_no_condition(void **state)
{
    struct call c = {.step = WIRE_STEP_BEGIN, .transaction = 7};

    (void)state;
    cluster_begin(3, false, NULL);
    for (int i = 0; i < 12; i++, c.step = WIRE_STEP_CONTINUE) {
        submit(&c, &t.a, "INSERT INTO t(x) VALUES(1)");
        assert_int_equal(await(&c), 0);
        run_ms(800);
    }
    assert_string_equal(conditions(&t.a), "");
    world_destroy(t.world);
}

static void test_timeouts_of_slow_statements_are_no_failures(void **state)
{
    struct call read = {.is_query = true, .on_leader = true, .timeout_ms = 600};

    (void)state;
    cluster_begin(3, false, NULL);
    t.statements_may_fail = true;
    submit(&read, &t.b, ENDLESS "SELECT count(*) FROM c");
    assert_int_equal(await(&read), ERR_TIMEOUT);
    assert_int_equal(t.b.node->counters.failed.count, 0);
    world_destroy(t.world);
}

static void pool_shrink(struct node_config *c)
{
    c->db.memory = mem_plan_of(UINT64_C(1) << 30);
    c->db.memory.changed_pages = UINT64_C(16) * 4096;
}

static void test_a_leader_over_its_quota_is_named_and_replaced(void **state)
{
    struct call write = {0};

    (void)state;
    cluster_begin(3, true, pool_shrink);
    t.statements_may_fail = true;
    struct sim_disk_config *disk = sim_disk_config(host_disk(t.a.host));
    disk->hides_quota = true;
    disk->quota_bytes = sim_disk_used_bytes(host_disk(t.a.host)) + 200000;
    submit(&write, &t.a, "INSERT INTO t(x) VALUES(randomblob(600000))");
    assert_int_equal(await(&write), ERR_NOSPC);
    run_ms(5000);
    assert_string_equal(conditions(&t.b), "disk_full:a ");
    assert_true(was_logged("a quota is probably exceeded"));
    execute_at(successor(), write.sql);
    disk->quota_bytes = 0;
    expect_recovery();
}

static void test_a_member_with_a_hung_log_is_behind(void **state)
{
    (void)state;
    cluster_begin(3, false, NULL);
    sim_disk_config(host_disk(t.c.host))->sync_ns = 60 * ENV_S_NS;
    execute("INSERT INTO t(x) VALUES(1)");
    run_ms(18000);
    assert_non_null(strstr(conditions(&t.c), "member_behind:c"));
    assert_true(is_unready);
    world_destroy(t.world);
}

static void test_a_member_without_the_leader_is_only_not_ready(void **state)
{
    (void)state;
    cluster_begin(3, false, NULL);
    world_link_set(t.world, t.a.host, t.c.host, false);
    world_link_set(t.world, t.c.host, t.a.host, false);
    RUN_UNTIL(has_condition(&t.c, HEALTH_NO_LEADER));
    run_ms(1000);
    assert_null(strstr(conditions(&t.b), "no_leader"));
    assert_non_null(strstr(found, "not_ready:c"));
    world_destroy(t.world);
}

static void test_frequent_elections_are_reported(void **state)
{
    (void)state;
    cluster_begin(3, false, NULL);
    for (int i = 0; i < 3; i++) {
        assert_string_equal(conditions(&t.c), "");
        leadership_transfer(&t.a, &t.b);
        run_ms(1000);
        leadership_transfer(&t.b, &t.a);
        run_ms(1000);
    }
    assert_string_equal(conditions(&t.c), "leader_unstable: ");
    world_destroy(t.world);
}

static void test_a_report_is_read_up_to_its_first_fault(void **state)
{
    static const char report[] = "\xff\0\0\0\0a\0unknown\0\1\7\0\0\0b\0known";
    struct health_list list = {0};

    (void)state;
    for (size_t len = 0; len <= sizeof(report); len++) {
        health_list_report(slice_of(report, len), "a", &list);
        assert_int_equal(list.count, len == sizeof(report));
    }
    assert_string_equal(list.items[0].cause, "known");
    assert_int_equal(list.items[0].age_s, 7);
}

static void test_a_full_list_keeps_critical_conditions(void **state)
{
    char names[HEALTH_LIST_MAX + 1][16];
    struct health_list list = {0};

    (void)state;
    for (int i = 0; i <= HEALTH_LIST_MAX; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "%03d", i);
        health_list_add(&list,
                        &(struct health_condition){.kind = HEALTH_DISK_SLOW, .node = names[i]});
    }
    health_list_add(&list, &(struct health_condition){.kind = HEALTH_DISK_FULL, .node = "a"});
    assert_int_equal(list.count, HEALTH_LIST_MAX);
    assert_int_equal(list.items[0].kind, HEALTH_DISK_FULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_long_statement_is_no_condition),
        cmocka_unit_test(test_one_voter_down_and_one_full_stall_commits),
        cmocka_unit_test(test_failures_without_a_leader_are_counted),
        cmocka_unit_test(test_only_the_wrong_clock_is_named_until_its_report_expires),
        cmocka_unit_test(test_an_idle_holder_leaves_the_nodes_ready),
        cmocka_unit_test(test_many_short_pauses_are_a_condition),
        cmocka_unit_test(test_a_busy_holder_without_waiting_writes_is_no_condition),
        cmocka_unit_test(test_timeouts_of_slow_statements_are_no_failures),
        cmocka_unit_test(test_a_leader_over_its_quota_is_named_and_replaced),
        cmocka_unit_test(test_a_member_with_a_hung_log_is_behind),
        cmocka_unit_test(test_a_member_without_the_leader_is_only_not_ready),
        cmocka_unit_test(test_frequent_elections_are_reported),
        cmocka_unit_test(test_a_report_is_read_up_to_its_first_fault),
        cmocka_unit_test(test_a_full_list_keeps_critical_conditions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
