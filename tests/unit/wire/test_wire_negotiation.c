/* test_wire_negotiation.c — clients and nodes with all ranges of formats. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/wire/negotiation.h>

/* Returns the format on which they agree; 0: none. */
static unsigned agreed(uint8_t oldest, uint8_t newest, struct version_range node)
{
    struct err_text response;
    uint8_t format = newest;

    while (wire_format_is_refused(slice_of(&format, 1), node, &response))
        if (!wire_format_lower(&format, oldest, 400, slice_str(response.text)))
            return 0;
    return format;
}

static void test_they_agree_on_the_newest_common_format(void **state)
{
    const struct version_range node = {.min = 9, .max = 11};

    (void)state;
    assert_int_equal(agreed(3, 8, node), 0);
    assert_int_equal(agreed(3, 9, node), 9);
    assert_int_equal(agreed(3, 11, node), 11);
    assert_int_equal(agreed(3, 255, node), 11);
    assert_int_equal(agreed(11, 12, node), 11);
    assert_int_equal(agreed(12, 13, node), 0);
}

static void test_only_a_refusal_lowers_the_format(void **state)
{
    uint8_t format = 5;

    (void)state;
    assert_false(wire_format_lower(&format, 3, 503, slice_str("accepted formats: 3-3;")));
    assert_false(wire_format_lower(&format, 3, 400, slice_str("accepted formats: 3-5;")));
    assert_false(wire_format_lower(&format, 3, 400, slice_str("accepted formats: 3-259;")));
    assert_false(wire_format_lower(&format, 3, 400, slice_str("accepted formats: ")));
    assert_false(wire_format_lower(&format, 3, 400, slice_str("")));
    assert_int_equal(format, 5);
    assert_true(wire_format_lower(&format, 3, 400, slice_str("accepted formats: 3-3; any text\n")));
    assert_int_equal(format, 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_they_agree_on_the_newest_common_format),
        cmocka_unit_test(test_only_a_refusal_lowers_the_format),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
