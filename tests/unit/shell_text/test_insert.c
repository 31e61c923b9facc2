/* test_insert.c — the requests that .import sends. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/shell_text/insert.h>

static struct insert rows;

static int rows_up(void **state)
{
    (void)state;
    insert_init(&rows, slice_str("t\"x"));
    insert_column(&rows, slice_str("a"));
    insert_column(&rows, slice_str("b c"));
    return 0;
}

static int rows_down(void **state)
{
    (void)state;
    insert_fini(&rows);
    return 0;
}

static void add(const char *text, const char *json)
{
    assert_int_equal(insert_text(&rows, slice_str(text)), 0);
    insert_json(&rows, slice_str(json));
    insert_row(&rows);
}

static void body_is(const char *first, bool single, const char *expected)
{
    struct buf out;
    buf_init(&out, 1 << 24);
    assert_true(insert_body(&rows, slice_str(first), single, &out));
    (void)buf_append_byte(&out, '\0');
    assert_string_equal((const char *)buf_slice(&out).data, expected);
    buf_fini(&out);
}

#define INTO "INSERT INTO \\\"t\\\"\\\"x\\\"(\\\"a\\\",\\\"b c\\\") VALUES"

static void test_rows_share_a_statement(void **state)
{
    (void)state;
    body_is("", false, "[]");
    add("x", "1");
    add("it's \"\n", "null");
    body_is("", false, "[[\"" INTO "(?,?),(?,?)\",\"x\",1,\"it's \\\"\\n\",null]]");
    body_is("CREATE", false,
            "[\"CREATE\",[\"" INTO "(?,?),(?,?)\",\"x\",1,\"it's \\\"\\n\",null]]");
    body_is("", true, "[[\"" INTO "(?,?)\",\"x\",1],[\"" INTO "(?,?)\",\"it's \\\"\\n\",null]]");
    insert_clear(&rows);
    body_is("", false, "[]");
}

static void test_text_that_looks_like_a_blob_stays_text(void **state)
{
    (void)state;
    add("1", "1");
    add("x'4'", "2");
    add("3", "3");
    body_is("", false,
            "[[\"" INTO "(?,?)\",\"1\",1],[\"" INTO
            "(CAST(? AS TEXT),?)\",[120,39,52,39],2],[\"" INTO "(?,?)\",\"3\",3]]");
}

static void test_a_statement_has_a_limit(void **state)
{
    struct buf out;
    size_t statements = 0;
    (void)state;
    for (int i = 0; i < 250; i++)
        add("x", "1");
    buf_init(&out, 1 << 24);
    assert_true(insert_body(&rows, slice_str(""), false, &out));
    (void)buf_append_byte(&out, '\0');
    for (const char *at = (const char *)out.data; (at = strstr(at, "INSERT")) != NULL; at++)
        statements++;
    assert_int_equal(statements, 3);
    buf_fini(&out);
}

static void test_invalid_utf8_is_refused(void **state)
{
    (void)state;
    assert_int_equal(insert_text(&rows, slice_str("caf\xe9")), ERR_INVALID);
    assert_int_equal(insert_text(&rows, slice_str("caf\xc3\xa9 \xef\xbf\xbd")), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_rows_share_a_statement, rows_up, rows_down),
        cmocka_unit_test_setup_teardown(test_text_that_looks_like_a_blob_stays_text, rows_up,
                                        rows_down),
        cmocka_unit_test_setup_teardown(test_a_statement_has_a_limit, rows_up, rows_down),
        cmocka_unit_test_setup_teardown(test_invalid_utf8_is_refused, rows_up, rows_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
