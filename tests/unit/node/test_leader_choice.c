/* test_leader_choice.c — which member should lead, given the reports of three voters. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "speed_module_int.h"
#include <cmocka.h>

static struct leader_field f;
static struct wire_speed *const first = &f.candidates[0].speed, *const second =
                                                                    &f.candidates[1].speed;
static const struct wire_duration slow = {500, 500}, stalled = {3000, 3000}, unknown = {0, 0};

static int all_healthy(void **state)
{
    const struct wire_speed healthy = {.candidacy = WIRE_CAN_LEAD, .log = {2, 3}, .files = {1, 1}};

    (void)state;
    f = (struct leader_field){2, 1000, healthy, 2, {{1, healthy}, {2, healthy}}};
    return 0;
}

static raft_id successor(void)
{
    const struct leader_candidate *c = leader_choice_best(&f);

    return c ? c->id : 0;
}

static void test_a_slow_log_needs_a_faster_quorum(void **state)
{
    (void)state;
    f.leader.log = (struct wire_duration){2, 900}; /* only some syncs were slow */
    assert_int_equal(successor(), 0);
    f.leader.log = slow;
    assert_int_equal(successor(), 1);
    first->candidacy = WIRE_LEADS_WITH_DELAY;
    assert_int_equal(successor(), 2);
    second->log = slow;
    assert_int_equal(successor(), 0);
    first->log = second->log = stalled;
    f.leader.log = (struct wire_duration){60000, 60000};
    assert_int_equal(successor(), 0);
}

static void test_only_a_stall_justifies_a_successor_that_is_behind(void **state)
{
    (void)state;
    first->files = unknown;
    second->candidacy = WIRE_LEADS_IF_NEEDED;
    f.leader.files = slow;
    assert_int_equal(successor(), 1);
    first->candidacy = WIRE_CANNOT_LEAD;
    assert_int_equal(successor(), 0);
    f.leader.files = stalled;
    assert_int_equal(successor(), 2);
}

static void test_links_are_compared_under_the_same_traffic(void **state)
{
    (void)state;
    first->leader_link_ms = second->leader_link_ms = 5000;
    assert_int_equal(successor(), 0);
    second->trial_ms = SPEED_INTERVAL_MS;
    assert_int_equal(successor(), 0);
    second->trial_ms = 5;
    assert_int_equal(successor(), 2);
    first->leader_link_ms = 1; /* the leader has a fast quorum */
    assert_int_equal(successor(), 0);
}

static void test_an_equal_cpu_quota_moves_nothing(void **state)
{
    (void)state;
    f.leader.is_often_late = true;
    f.leader.cpu_permille = 100;
    first->cpu_permille = 130;
    assert_int_equal(successor(), 0);
    f.leader.cpu_permille = 30;
    assert_int_equal(successor(), 0);
    second->cpu_permille = 900;
    assert_int_equal(successor(), 2);
    f.leader.log = first->log = second->log = slow;
    assert_int_equal(successor(), 0);
}

static void test_a_priority_outweighs_distance_but_not_a_slow_disk(void **state)
{
    (void)state;
    first->priority = first->configured_priority = 1;
    second->priority = second->configured_priority = 2;
    second->quorum_link_ms = 150;
    assert_int_equal(successor(), 2);
    second->log = slow;
    assert_int_equal(successor(), 1);
    f.leader.priority = f.leader.configured_priority = 3;
    first->leader_link_ms = second->leader_link_ms = 150;
    first->trial_ms = 1;
    assert_int_equal(successor(), 0);
}

/* A member that has lost leadership claims no priority for up to 16 minutes. */
static void test_a_leader_is_not_preferred_because_others_claim_no_priority(void **state)
{
    (void)state;
    f.leader.priority = f.leader.configured_priority = 1;
    first->configured_priority = second->configured_priority = 1;
    first->leader_link_ms = second->leader_link_ms = 150;
    first->trial_ms = 1;
    assert_int_equal(successor(), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_a_slow_log_needs_a_faster_quorum, all_healthy),
        cmocka_unit_test_setup(test_only_a_stall_justifies_a_successor_that_is_behind, all_healthy),
        cmocka_unit_test_setup(test_links_are_compared_under_the_same_traffic, all_healthy),
        cmocka_unit_test_setup(test_an_equal_cpu_quota_moves_nothing, all_healthy),
        cmocka_unit_test_setup(test_a_priority_outweighs_distance_but_not_a_slow_disk, all_healthy),
        cmocka_unit_test_setup(test_a_leader_is_not_preferred_because_others_claim_no_priority,
                               all_healthy),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
