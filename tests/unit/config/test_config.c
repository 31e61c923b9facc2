/* test_config.c — the reader of configuration: forms of files, positions, keys, types, variables. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/config.h>
#include <rq/json/fields.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static const struct config_key inner_keys[] = {{.name = "secret", .type = CONFIG_TEXT}, {}};
static const struct config_key keys[] = {
    {.name = "name", .type = CONFIG_TEXT},
    {.name = "vacuum", .type = CONFIG_BOOL},
    {.name = "port", .type = CONFIG_INTEGER},
    {.name = "interval", .type = CONFIG_DURATION},
    {.name = "hosts", .type = CONFIG_TEXTS},
    {.name = "sub", .type = CONFIG_OBJECT, .keys = inner_keys},
    {},
};

static struct arena arena;
static struct err_text why;

static const char *variable_get(void *ctx, const char *name)
{
    static const char *const all[][2] = {
        {"A", "a"},       {"EMPTY", ""},
        {"PORT", "4002"}, {"YES", "true"},
        {"NEXT", "$A"},   {"QUOTES", "x\", \"vacuum\": true, \"y\": \"\\n"},
        {"NONE", "null"}, {"MEMBERS", "1, \"vacuum\": true"},
    };

    (void)ctx;
    for (size_t i = 0; i < COUNT(all); i++)
        if (strcmp(all[i][0], name) == 0)
            return all[i][1];
    return NULL;
}

static int slice_read(struct slice text, const struct json_value **root)
{
    static const struct config_variables variables = {.get = variable_get};

    arena_reset(&arena);
    const int rc = config_parse(text, &variables, &arena, root, &why);
    return rc ? rc : config_check(*root, keys, &why);
}

static const struct json_value *accepted(const char *text)
{
    const struct json_value *root;

    if (slice_read(slice_str(text), &root) != 0)
        fail_msg("%s: %s", text, why.text);
    return root;
}

/* Each row has a text, and the start of its refusal. */
static void refusals_check(const char *const rows[][2], size_t count)
{
    const struct json_value *root;

    for (size_t i = 0; i < count; i++) {
        assert_int_equal(slice_read(slice_str(rows[i][0]), &root), ERR_INVALID);
        if (strncmp(why.text, rows[i][1], strlen(rows[i][1])) != 0 || strstr(why.text, "hunter"))
            fail_msg("%s: %s", rows[i][0], why.text);
    }
}

static void test_files_are_read_as_editors_save_them(void **state)
{
    static const char *const texts[] = {"{\"name\":\"a\"}", "\xef\xbb\xbf{\"name\":\"a\"}\n",
                                        "\r\n{\r\n\t\"name\" : \"a\"\r\n}\r\n\r\n"};

    (void)state;
    for (size_t i = 0; i < COUNT(texts); i++)
        assert_string_equal(config_text(accepted(texts[i]), "name"), "a");
}

static void test_utf16_is_refused_with_its_cause(void **state)
{
    const struct json_value *root;

    (void)state;
    assert_int_equal(slice_read(slice_of("\xff\xfe{\0}\0", 6), &root), ERR_INVALID);
    assert_non_null(strstr(why.text, "UTF-16"));
}

static void test_syntax_errors_have_a_position_and_a_remedy(void **state)
{
    static const char *const rows[][2] = {
        {"", "line 1, column 1: the text ends too early"},
        {"name: hunter2", "line 1, column 1: this is not valid JSON: expected an object"},
        {"{\r\n \"port\": 1,\r\n}", "line 2, column 11: JSON allows no comma before }"},
        {"{\"hosts\": [\"a\" , ]}", "line 1, column 16: JSON allows no comma before ]"},
        {"\xef\xbb\xbf{ // hunter2\n}", "line 1, column 3: JSON has no comments"},
        {"{\"name\": 'hunter2'}", "line 1, column 10: JSON has no single quotes"},
        {"{\xe2\x80\x9cname\xe2\x80\x9d: 1}", "line 1, column 2: this is a typographic quote"},
        {"{\"name\": \"\xc3\xa4\" \"port\": 1}",
         "line 1, column 14: this is not valid JSON: expected a comma or }"},
        {"{\"name\" \"hunter2\"}", "line 1, column 9: this is not valid JSON: expected a colon"},
        {"{name: 1}", "line 1, column 2: this is not valid JSON: expected a key in quotes"},
        {"{\"name\": hunter2}", "line 1, column 10: this is not valid JSON: expected a value"},
        {"{\"interval\": 15m}", "line 1, column 14: this is not valid JSON: expected a value"},
        {"{\"name\": \"C:\\hunter2\"}", "line 1, column 10: this string is not valid JSON"},
        {"{\"name\": \"hunter\xe4\"}", "line 1, column 10: this string is not valid UTF-8"},
        {"{\"name\": \"hunter\\u0000\"}", "line 1, column 10: this string has a NUL"},
        {"{\"port\": 1\n", "line 2, column 1: the text ends too early: add a comma or }"},
        {"{}\n{}", "line 2, column 1: this is not valid JSON: expected nothing after"},
        {"[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[", "line 1, column 33: more than 32 levels"},
    };

    (void)state;
    refusals_check(rows, COUNT(rows));
}

static void test_unknown_and_repeated_keys_are_refused(void **state)
{
    static const char *const rows[][2] = {
        {"{\"vacum\": true}", "line 1, column 2: unknown key \"vacum\": did you mean \"vacuum\"?"},
        {"{\"sub\": {\n\"zzz\": null}}",
         "line 2, column 1: unknown key \"zzz\": remove it, or use one of these: secret"},
        {"{\"name:hunter2\": 1}", "line 1, column 2: unknown key: "},
        {"{\"$A\": 1}", "line 1, column 2: unknown key"},
        {"{\"port\": 1,\n\"Port\": 2}", "line 2, column 1: the key \"Port\" is already in line 1"},
        {"{\"sub\": {\"secret\": \"hunter2\", \"secre\\u0074\": null}}",
         "line 1, column 31: the key \"secret\" is already"},
    };

    (void)state;
    refusals_check(rows, COUNT(rows));
}

static void test_values_of_another_type_are_refused(void **state)
{
    static const char *const rows[][2] = {
        {"[]", "line 1, column 1: this must be an object"},
        {"{\"name\": 1}", "line 1, column 2: name must be a text"},
        {"{\"vacuum\": \"hunter2\"}", "line 1, column 2: vacuum must be true or false"},
        {"{\"port\": \"1\"}", "line 1, column 2: port must be an integer"},
        {"{\"port\": 1.5}", "line 1, column 2: port must be an integer"},
        {"{\"port\": 9223372036854775808}", "line 1, column 2: port must be an integer"},
        {"{\"hosts\": [\"a\", null]}", "line 1, column 2: hosts must be an array of texts"},
        {"{\"sub\": []}", "line 1, column 2: sub must be an object"},
        {"{\"interval\": \"900\"}", "line 1, column 2: interval must be a duration"},
        {"{\"interval\": 900}", "line 1, column 2: interval is less than 1ms, because a number"},
        {"{\"interval\": 999999}", "line 1, column 2: interval is less than 1ms"},
        {"{\"interval\": \"999us\"}", "line 1, column 2: interval must be at least 1ms"},
    };

    (void)state;
    refusals_check(rows, COUNT(rows));
}

static void test_values_are_found_whatever_the_case_of_their_keys(void **state)
{
    (void)state;
    const struct json_value *root =
        accepted("{\"NAME\": null, \"Vacuum\": true, \"port\": 9007199254740993,"
                 "\"Sub\": {\"SECRET\": \"S\"}}");
    assert_string_equal(config_text(root, "name"), "");
    assert_true(config_bool(root, "vacuum"));
    assert_int_equal(config_number(root, "port", 0), INT64_C(9007199254740993));
    assert_int_equal(config_number(root, "interval", 7), 7);
    assert_string_equal(config_text(json_field(root, "sub"), "secret"), "S");
}

static void test_durations_are_texts_or_nanoseconds(void **state)
{
    static const struct {
        const char *text;
        int64_t ns;
    } rows[] = {{"{\"interval\": \"1m\"}", 60'000'000'000},
                {"{\"interval\": 1000000}", 1'000'000},
                {"{\"interval\": 9e11}", 900'000'000'000},
                {"{\"interval\": 0}", 0}};

    (void)state;
    for (size_t i = 0; i < COUNT(rows); i++)
        assert_int_equal(config_number(accepted(rows[i].text), "interval", -1), rows[i].ns);
}

static void test_variables_are_values(void **state)
{
    static const char *const rows[][2] = {
        {"{\"name\": \"$A/${A}b\\t$EMPTY\"}", "a/ab\t"},
        {"{\"name\": \"\\\\$A\\\"\"}", "\\a\""},
        {"{\"name\": \"$NEXT\"}", "$A"},
        {"{\"name\": \"$QUOTES\"}", "x\", \"vacuum\": true, \"y\": \"\\n"},
        {"{\"name\": \"pa\\u0024\\u0024word $ 5$\"}", "pa$$word $ 5$"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        const struct json_value *root = accepted(rows[i][0]);
        assert_string_equal(config_text(root, "name"), rows[i][1]);
        assert_int_equal(root->count, 1);
    }
    const struct json_value *root = accepted("{\"port\": $PORT, \"vacuum\": ${YES}}");
    assert_int_equal(config_number(root, "port", 0), 4002);
    assert_true(config_bool(root, "vacuum"));
}

static void test_variables_without_a_clear_value_are_refused(void **state)
{
    static const char *const rows[][2] = {
        {"{\"name\": \"pa$hunter2\"}", "line 1, column 13: this variable is not set"},
        {"{\"name\": \"pa$$hunter2\"}", "line 1, column 13: this is not a variable"},
        {"{\"name\": \"$1hunter2\"}", "line 1, column 11: this is not a variable"},
        {"{\"name\": \"${A:-hunter2}\"}", "line 1, column 11: this is not a variable"},
        {"{\"name\": \"${A\"}", "line 1, column 11: this is not a variable"},
        {"{\"port\": $MEMBERS}", "line 1, column 10: a variable without quotes must be"},
        {"{\"port\": $EMPTY}", "line 1, column 10: a variable without quotes must be"},
        {"{\"name\": $NONE}", "line 1, column 10: a variable without quotes must be"},
        {"{\"name\": \"$QUOTES\", \"x\": 1}", "line 1, column 21: unknown key"},
    };

    (void)state;
    refusals_check(rows, COUNT(rows));
}

static void test_without_variables_a_dollar_sign_is_a_character(void **state)
{
    const struct json_value *root;

    (void)state;
    assert_int_equal(config_parse(slice_str("{\"name\": \"$2b$A\"}"), NULL, &arena, &root, &why),
                     0);
    assert_string_equal(config_text(root, "name"), "$2b$A");
}

static void test_short_memory_is_not_taken_for_a_bad_file(void **state)
{
    static const struct config_variables variables = {.get = variable_get};
    const struct slice text = slice_str("{\"n\\u0061me\": \"\\t$A\", \"hosts\": [1, $PORT]}");
    const struct json_value *root;
    int rc = ERR_NOMEM;

    (void)state;
    for (size_t bytes = 1; rc == ERR_NOMEM; bytes++) {
        struct arena small;
        arena_init(&small, bytes);
        rc = config_parse(text, &variables, &small, &root, &why);
        arena_fini(&small);
    }
    assert_int_equal(rc, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_files_are_read_as_editors_save_them),
        cmocka_unit_test(test_utf16_is_refused_with_its_cause),
        cmocka_unit_test(test_syntax_errors_have_a_position_and_a_remedy),
        cmocka_unit_test(test_unknown_and_repeated_keys_are_refused),
        cmocka_unit_test(test_values_of_another_type_are_refused),
        cmocka_unit_test(test_values_are_found_whatever_the_case_of_their_keys),
        cmocka_unit_test(test_durations_are_texts_or_nanoseconds),
        cmocka_unit_test(test_variables_are_values),
        cmocka_unit_test(test_variables_without_a_clear_value_are_refused),
        cmocka_unit_test(test_without_variables_a_dollar_sign_is_a_character),
        cmocka_unit_test(test_short_memory_is_not_taken_for_a_bad_file),
    };

    arena_init(&arena, 1024 * 1024);
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    arena_fini(&arena);
    return failed;
}
