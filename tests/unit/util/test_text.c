/* test_text.c — base64 against the vectors of RFC 4648 §10, and dates against the C library. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/util/base64.h>
#include <rq/util/date.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <string.h>
#include <time.h>

static void test_base64_has_the_vectors_of_its_standard(void **state)
{
    static const char *const texts[] = {"",         "Zg==",     "Zm8=",    "Zm9v",
                                        "Zm9vYg==", "Zm9vYmE=", "Zm9vYmFy"};
    uint8_t bytes[6];
    size_t len = 0;

    (void)state;
    for (size_t i = 0; i <= sizeof(bytes); i++) {
        const struct slice unpadded = slice_of(texts[i], strcspn(texts[i], "="));
        struct buf text;
        buf_init(&text, 100);
        assert_int_equal(base64_append(&text, slice_of("foobar", i)), 0);
        assert_true(slice_equal_str(buf_slice(&text), texts[i]));
        buf_fini(&text);
        assert_true(base64_decode(slice_str(texts[i]), bytes, i, &len));
        assert_true(len == i);
        assert_true(base64_decode(unpadded, bytes, i, &len));
        assert_true(len == i);
        assert_memory_equal(bytes, "foobar", i);
        assert_true(i == 0 || !base64_decode(unpadded, bytes, i - 1, &len));
    }
}

static void test_base64_refuses_other_texts(void **state)
{
    static const char *const texts[] = {"Z", "Z*==", "Zg===", "Z=g=", "Zm9v\n", "Zm-_"};
    uint8_t bytes[8];
    size_t len;

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        assert_false(base64_decode(slice_str(texts[i]), bytes, sizeof(bytes), &len));
}

static void test_dates_equal_those_of_the_c_library(void **state)
{
    char text[DATE_TEXT_MAX];
    struct date parsed;
    struct tm t;

    (void)state;
    for (time_t s = -62167219200; s <= 253402300799; s += 29 * 86400 + 3671) { /* years 0 to 9999 */
        const struct date d = date_of_seconds(s);
        assert_non_null(gmtime_r(&s, &t));
        assert_true(d.year == t.tm_year + 1900);
        assert_true((int)d.month == t.tm_mon + 1);
        assert_true((int)d.day == t.tm_mday);
        assert_true((int)d.hour == t.tm_hour);
        assert_true((int)d.minute == t.tm_min);
        assert_true((int)d.second == t.tm_sec);
        assert_true(date_parse(date_text(d, text), &parsed));
        assert_true(date_seconds(&parsed) == s);
    }
}

static void test_invalid_dates_are_refused(void **state)
{
    static const char *const texts[] = {"",
                                        "2024-02-29",
                                        "2100-02-29T00:00:00",
                                        "2024-13-01T00:00:00",
                                        "2024-01-00T00:00:00",
                                        "2024-01-01T24:00:00",
                                        "2024-01-01 00:00:00"};
    struct date d;

    (void)state;
    assert_true(date_parse("2000-02-29T23:59:59.5Z", &d));
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        assert_false(date_parse(texts[i], &d));
}

static void test_hexadecimal_identifiers_are_lower_case(void **state)
{
    static const char *const bad[] = {"", "A", "g", "-1", " 1", "0x1", "00000000000000001"};
    char text[5];
    uint64_t value;

    (void)state;
    assert_true(hex_parse(slice_str("fedcba9876543210"), &value));
    assert_true(value == UINT64_C(0xfedcba9876543210));
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_false(hex_parse(slice_str(bad[i]), &value));
    for (int c = 0; c < 256; c++)
        assert_int_equal(hex_value((uint8_t)c) >= 0, c && strchr("0123456789abcdefABCDEF", c));
    *hex_write(slice_str("\x0a\xf1"), HEX_UPPER, text) = '\0';
    assert_string_equal(text, "0AF1");
}

static void test_wall_times(void **state)
{
    char text[DATE_WALL_TEXT_MAX];

    (void)state;
    assert_string_equal(date_wall_text(0, true, text), "0001-01-01T00:00:00Z");
    assert_string_equal(date_wall_text(1999999999, false, text), "1970-01-01T00:00:01Z");
    assert_string_equal(date_wall_text(1000000020, true, text), "1970-01-01T00:00:01.000000020Z");
    assert_string_equal(date_wall_text(-1, true, text), "1969-12-31T23:59:59.999999999Z");
}

static void test_parts_and_words_are_found_only_within_the_text(void **state)
{
    (void)state;
    assert_true(text_contains(slice_str("aab"), "ab"));
    assert_true(text_contains(slice_str("ab"), "ab"));
    assert_false(text_contains(slice_of("aab", 2), "ab"));
    assert_false(text_contains(slice_of(NULL, 0), "a"));
    assert_true(text_is_one_of(slice_str("one"), "ONE two"));
    assert_true(text_is_one_of(slice_of("Twofold", 3), "ONE two"));
    assert_false(text_is_one_of(slice_str("on"), "ONE two"));
    assert_false(text_is_one_of(slice_str("one two"), "ONE two"));
    assert_false(text_is_one_of(slice_of(NULL, 0), "ONE two"));
}

static void test_distance(void **state)
{
    (void)state;
    assert_int_equal(text_distance(slice_str("kitten"), slice_str("sitting")), 3);
    assert_int_equal(text_distance(slice_str("sitting"), slice_str("KITTEN")), 3);
    assert_int_equal(text_distance(slice_str(""), slice_str("ab")), 2);
    assert_int_equal(text_distance(slice_str("ab"), slice_str("")), 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hexadecimal_identifiers_are_lower_case),
        cmocka_unit_test(test_parts_and_words_are_found_only_within_the_text),
        cmocka_unit_test(test_distance),
        cmocka_unit_test(test_wall_times),
        cmocka_unit_test(test_base64_has_the_vectors_of_its_standard),
        cmocka_unit_test(test_base64_refuses_other_texts),
        cmocka_unit_test(test_dates_equal_those_of_the_c_library),
        cmocka_unit_test(test_invalid_dates_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
