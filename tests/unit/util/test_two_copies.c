/* test_two_copies.c — every state in which a start can find the two copies of a record. */
#include <rq/util/two_copies.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void test_the_only_valid_copy_is_used_and_not_written(void **state)
{
    const struct two_copies only_a = {{true, false}, {4, 9}}, only_b = {{false, true}, {9, 4}};

    (void)state;
    assert_int_equal(two_copies_newest(only_a), COPY_A);
    assert_int_equal(two_copies_durable(only_a, COPY_B), COPY_A);
    assert_false(two_copies_must_write_a(only_a));
    assert_int_equal(two_copies_newest(only_b), COPY_B);
    assert_int_equal(two_copies_durable(only_b, COPY_A), COPY_B);
    assert_true(two_copies_must_write_a(only_b));
}

static void test_of_different_versions_the_older_is_durable(void **state)
{
    const struct two_copies a_newer = {{true, true}, {5, 4}}, b_newer = {{true, true}, {4, 5}};

    (void)state;
    assert_int_equal(two_copies_newest(a_newer), COPY_A);
    assert_int_equal(two_copies_durable(a_newer, COPY_A), COPY_B);
    assert_true(two_copies_must_write_a(a_newer));
    assert_int_equal(two_copies_newest(b_newer), COPY_B);
    assert_int_equal(two_copies_durable(b_newer, COPY_B), COPY_A);
    assert_true(two_copies_must_write_a(b_newer));
}

static void test_of_equal_versions_the_first_is_durable(void **state)
{
    const struct two_copies equal = {{true, true}, {4, 4}};

    (void)state;
    assert_int_equal(two_copies_durable(equal, COPY_A), COPY_A);
    assert_int_equal(two_copies_durable(equal, COPY_B), COPY_B);
    assert_false(two_copies_must_write_a(equal));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_only_valid_copy_is_used_and_not_written),
        cmocka_unit_test(test_of_different_versions_the_older_is_durable),
        cmocka_unit_test(test_of_equal_versions_the_first_is_durable),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
