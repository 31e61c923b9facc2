/* test_text_parts.c — the limits of the functions of text.h. */
#include <rq/util/text.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_copy_truncates_and_says_so(void **state)
{
    char out[3];
    (void)state;
    assert_true(text_copy(out, sizeof(out), slice_of(NULL, 0)));
    assert_true(text_copy(out, sizeof(out), slice_str("ab")));
    assert_false(text_copy(out, sizeof(out), slice_str("xyz")));
    assert_string_equal(out, "xy");
}

static void test_terminated_buffer_can_grow_until_it_fails(void **state)
{
    struct buf b;
    (void)state;
    buf_init(&b, 7);
    assert_string_equal(text_terminate(&b), "");
    text_quote(&b, slice_str("a'b"), '\'');
    assert_string_equal(text_terminate(&b), "'a''b'");
    assert_int_equal(buf_append_byte(&b, 'c'), 0);
    assert_string_equal(text_terminate(&b), "");
    assert_int_equal(b.failed, ERR_TOO_BIG);
    buf_fini(&b);
}

static void test_cut_keeps_empty_parts(void **state)
{
    struct slice rest = slice_str("a,,bc");
    (void)state;
    assert_true(slice_equal_str(text_cut(&rest, ','), "a"));
    assert_int_equal(text_cut(&rest, ',').len, 0);
    assert_false(text_take(&rest, "bcd"));
    assert_true(text_take(&rest, "b"));
    assert_true(slice_equal_str(text_cut(&rest, ','), "c"));
    assert_int_equal(rest.len, 0);
}

static void test_number_has_only_digits_and_a_maximum(void **state)
{
    uint64_t n = 0;
    (void)state;
    assert_true(text_number(slice_str("18446744073709551615"), UINT64_MAX, &n));
    assert_false(text_number(slice_str("18446744073709551616"), UINT64_MAX, &n));
    assert_false(text_number(slice_str("6"), 5, &n));
    assert_false(text_number(slice_str("-1"), 5, &n));
    assert_false(text_number(slice_str(""), 5, &n));
    assert_true(n == UINT64_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_copy_truncates_and_says_so),
        cmocka_unit_test(test_terminated_buffer_can_grow_until_it_fails),
        cmocka_unit_test(test_cut_keeps_empty_parts),
        cmocka_unit_test(test_number_has_only_digits_and_a_maximum),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
