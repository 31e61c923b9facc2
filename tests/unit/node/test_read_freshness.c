/* test_read_freshness.c — when a read that bounds its age is refused
 * (reference/http-api.md, "freshness, freshness_strict"). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "read_module_int.h"
#include <cmocka.h>

enum { S = 1000000000 };

/* Last contact 2 s ago. 9 of 10 announced entries are applied, the last one 3 s after it was
 * appended. */
static const struct read_freshness_input behind = {
    .now_ns = UINT64_C(100) * S,
    .contact_ns = UINT64_C(98) * S,
    .applied = 9,
    .announced = 10,
    .appended_wall_ns = INT64_C(50) * S,
    .applied_wall_ns = INT64_C(53) * S,
};

static void test_contact_counts_to_the_nanosecond(void **state)
{
    (void)state;
    assert_true(read_freshness_allows(&behind, UINT64_C(2) * S, false));
    assert_false(read_freshness_allows(&behind, UINT64_C(2) * S - 1, false));
}

static void test_no_leader_contact_is_stale_for_any_bound(void **state)
{
    (void)state;
    struct read_freshness_input f = behind;
    f.contact_ns = 0;
    assert_false(read_freshness_allows(&f, INT64_MAX, false));
}

static void test_strict_compares_append_there_with_apply_here(void **state)
{
    (void)state;
    assert_true(read_freshness_allows(&behind, UINT64_C(3) * S, true));
    assert_false(read_freshness_allows(&behind, UINT64_C(3) * S - 1, true));
    assert_true(read_freshness_allows(&behind, UINT64_C(3) * S - 1, false));
}

static void test_strict_needs_recent_contact_too(void **state)
{
    (void)state;
    struct read_freshness_input f = behind;
    f.applied_wall_ns = f.appended_wall_ns;
    assert_true(read_freshness_allows(&f, UINT64_C(2) * S, true));
    assert_false(read_freshness_allows(&f, UINT64_C(2) * S - 1, true));
}

static void test_strict_asks_for_no_time_when_all_is_applied(void **state)
{
    (void)state;
    struct read_freshness_input f = behind;
    f.applied = 10;
    assert_true(read_freshness_allows(&f, UINT64_C(2) * S, true));
}

static void test_strict_with_the_leaders_clock_ahead_is_fresh(void **state)
{
    (void)state;
    struct read_freshness_input f = behind;
    f.applied_wall_ns = INT64_C(40) * S;
    assert_true(read_freshness_allows(&f, UINT64_C(2) * S, true));
    f.appended_wall_ns = INT64_MAX; /* no overflow on the way */
    f.applied_wall_ns = INT64_MIN;
    assert_true(read_freshness_allows(&f, UINT64_C(2) * S, true));
    f.appended_wall_ns = INT64_MIN;
    f.applied_wall_ns = INT64_MAX;
    assert_false(read_freshness_allows(&f, INT64_MAX, true));
}

static void test_strict_before_anything_with_a_time_was_applied_is_stale(void **state)
{
    (void)state;
    struct read_freshness_input f = behind;
    f.appended_wall_ns = 0;
    assert_false(read_freshness_allows(&f, INT64_MAX, true));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_contact_counts_to_the_nanosecond),
        cmocka_unit_test(test_no_leader_contact_is_stale_for_any_bound),
        cmocka_unit_test(test_strict_compares_append_there_with_apply_here),
        cmocka_unit_test(test_strict_needs_recent_contact_too),
        cmocka_unit_test(test_strict_asks_for_no_time_when_all_is_applied),
        cmocka_unit_test(test_strict_with_the_leaders_clock_ahead_is_fresh),
        cmocka_unit_test(test_strict_before_anything_with_a_time_was_applied_is_stale),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
