/* test_print.c — each output mode of reference/shell.md, "Output modes". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/shell_text/print.h>
#include <rq/shell_text/width.h>

#include <stdio.h>

static const char reply[] = "{\"columns\":[\"id\",\"name\",\"score\",\"note\"],\"types\":["
                            "\"integer\",\"text\",\"real\",\"text\"],"
                            "\"values\":[[1,\"fiona\",3.5,null],[2,\"O'Neil, \\\"Jo\\\"\",-2,\"a<b "
                            "& c\"],[3,\"n\\u00e9\",null,"
                            "\"\"]]}";

static struct print_style style_of(const char *mode)
{
    return (struct print_style){.mode = print_mode_of(mode), .null_text = "NULL", .headers = true};
}

static void shows(const char *json, struct print_style style, const char *expected)
{
    struct arena arena;
    struct buf out;

    arena_init(&arena, 1 << 20);
    buf_init(&out, 1 << 20);
    struct json_value *result;
    assert_int_equal(json_value_read(slice_str(json), JSON_VALUE_FOLDED, &arena, &result), 0);
    assert_true(print_result(&out, result, &style));
    assert_int_equal(out.failed, 0);
    (void)buf_append_byte(&out, '\0');
    assert_string_equal((const char *)buf_slice(&out).data, expected);
    buf_fini(&out);
    arena_fini(&arena);
}

/* S1.14.2 S1.14.5 S4.60 */
static void test_column(void **state)
{
    (void)state;
    shows(reply, style_of("column"),
          "+----+--------------+-------+---------+\n"
          "| id | name         | score | note    |\n"
          "+----+--------------+-------+---------+\n"
          "| 1  | fiona        | 3.5   | NULL    |\n"
          "+----+--------------+-------+---------+\n"
          "| 2  | O'Neil, \"Jo\" | -2    | a<b & c |\n"
          "+----+--------------+-------+---------+\n"
          "| 3  | né           | NULL  |         |\n"
          "+----+--------------+-------+---------+\n");
    shows("{\"columns\":[\"word\"],\"values\":[[\"né\"],[\"日本\"],[\"a\\nbcdef\"],[[1]]]}",
          style_of("table"),
          "+-------+\n"
          "| word  |\n"
          "+-------+\n"
          "| né    |\n"
          "+-------+\n"
          "| 日本  |\n"
          "+-------+\n"
          "| a     |\n"
          "| bcdef |\n"
          "+-------+\n"
          "| x'01' |\n"
          "+-------+\n");
}

/* S1.14.3 S4.66 S4.68 */
static void test_plain_modes(void **state)
{
    (void)state;
    shows(reply, style_of("csv"),
          "id,name,score,note\n1,fiona,3.5,NULL\n2,\"O'Neil, \"\"Jo\"\"\",-2,a<b & "
          "c\n3,né,NULL,\"\"\n");
    shows("{\"columns\":[\"a\"],\"values\":[[\"a b\"],[\" "
          "a\"],[\"a,b\"],[\"\\\\.\"],[\"NULL\"],[\"a\\rb\"]]}",
          style_of("csv"), "a\na b\n\" a\"\n\"a,b\"\n\"\\.\"\n\"NULL\"\n\"a\rb\"\n");
    shows(reply, style_of("line"),
          "   id = 1\n name = fiona\nscore = 3.5\n note = NULL\n\n"
          "   id = 2\n name = O'Neil, \"Jo\"\nscore = -2\n note = a<b & c\n\n"
          "   id = 3\n name = né\nscore = NULL\n note = \n");
    shows(reply, style_of("list"),
          "id|name|score|note\n1|fiona|3.5|NULL\n2|O'Neil, \"Jo\"|-2|a<b & c\n3|né|NULL|\n");
    struct print_style insert = style_of("insert");
    insert.table = "t\"x";
    shows("{\"columns\":[\"a\",\"b\"],\"values\":[[[104,255],\"it's\"],[null,9007199254740993]]}",
          insert,
          "INSERT INTO \"t\"\"x\"(\"a\",\"b\") VALUES(x'68ff','it''s');\n"
          "INSERT INTO \"t\"\"x\"(\"a\",\"b\") VALUES(NULL,9007199254740993);\n");
    shows("{\"columns\":[\"a\"],\"values\":[[\"<&\"]]}", style_of("html"),
          "<table>\n<tr><th>a</th></tr>\n<tr><td>&lt;&amp;</td></tr>\n</table>\n");
}

/* S1.14.4 S4.62 */
static void test_json_keeps_columns_and_numbers(void **state)
{
    (void)state;
    shows("{\"columns\":[\"b\",\"a\",\"b\"],\"values\":[[-9223372036854775808,\"a<b\",null]]}",
          style_of("json"),
          "[\n  {\n    \"b\": -9223372036854775808,\n    \"a\": \"a<b\",\n    \"b:1\": null\n  "
          "}\n]\n");
    shows("{\"columns\":[\"b\",\"a\"],\"values\":[[1,2],[3,4]]}", style_of("jsonl"),
          "{\"b\":1,\"a\":2}\n{\"b\":3,\"a\":4}\n");
}

static void test_no_rows(void **state)
{
    static const char none[] = "{\"columns\":[\"id\",\"name\"],\"types\":[\"integer\",\"text\"]}";
    (void)state;
    shows(none, style_of("column"), "+----+------+\n| id | name |\n+----+------+\n");
    shows(none, style_of("box"), "┌────┬──────┐\n│ id │ name │\n└────┴──────┘\n");
    shows(none, style_of("csv"), "id,name\n");
    shows(none, style_of("json"), "[]\n");
    shows(none, style_of("line"), "");
}

static void test_control_characters_do_not_reach_a_terminal(void **state)
{
    struct print_style style = style_of("list");
    (void)state;
    style.escape = true;
    shows("{\"columns\":[\"a\\u001b\"],\"values\":[[\"\\u001b[2J\\u009b\\u007f\"]]}", style,
          "a\\x1b\n\\x1b[2J\\x9b\\x7f\n");
}

static void test_repeated_names_become_unique(void **state)
{
    static const char repeated[] =
        "{\"columns\":[\"a\",\"A\",\"a:1\",\"a\"],\"values\":[[1,2,3,4]]}";
    struct print_style file = style_of("csv");
    (void)state;

    shows(repeated, style_of("jsonl"), "{\"a\":1,\"A:2\":2,\"a:1\":3,\"a:3\":4}\n");
    shows(repeated, style_of("insert"),
          "INSERT INTO \"table\"(\"a\",\"A:2\",\"a:1\",\"a:3\") VALUES(1,2,3,4);\n");
    shows(repeated, file, "a,A,a:1,a\n1,2,3,4\n");
    file.guards = true;
    shows(repeated, file, "a,A:2,a:1,a:3\n1,2,3,4\n");
}

static void test_markdown_shows_markup_as_text(void **state)
{
    (void)state;
    shows("{\"columns\":[\"a|b_c\"],\"values\":[[\"<b>&\"],[\"`*_\\\\|\"],[\"[a](b)\"],"
          "[\"a\\r\\nb\\rc\\n\"]]}",
          style_of("markdown"),
          "| a\\|b_c          |\n"
          "|-----------------|\n"
          "| &lt;b&gt;&amp;  |\n"
          "| \\`\\*\\_\\\\\\|      |\n"
          "| \\[a\\](b)        |\n"
          "| a<br>b<br>c<br> |\n");
}

static void test_escapes_keep_the_values_of_json_and_insert(void **state)
{
    static const char hidden[] =
        "{\"columns\":[\"a\"],\"values\":[[\"\\u009b\\u202e\"],[{\"text\":[77,155]}]]}";
    struct print_style screen = style_of("list");
    (void)state;

    shows(hidden, style_of("jsonl"), "{\"a\":\"\\u009b\\u202e\"}\n{\"a\":{\"$text\":\"TZs=\"}}\n");
    shows(hidden, style_of("insert"),
          "INSERT INTO \"table\"(\"a\") VALUES(CAST(x'c29be280ae' AS TEXT));\n"
          "INSERT INTO \"table\"(\"a\") VALUES(CAST(x'4d9b' AS TEXT));\n");
    screen.escape = true;
    shows(hidden, screen, "a\n\\x9b\\u202e\nM\\x9b\n");
}

static void test_nested(void **state)
{
    struct arena arena;
    struct buf out;
    (void)state;
    arena_init(&arena, 1 << 20);
    buf_init(&out, 1 << 20);
    const struct json_value *root = json_value_parse(
        slice_str("{\"z\":1,\"http\":{\"auth\":\"disabled\",\"queue\":{},\"protos\":[\"a\",\"b\"],"
                  "\"x\":null,\"list\":[{\"b\":2,\"a\":null}]},\"10\":true,\"2\":false}"),
        &arena);
    assert_non_null(root);
    print_nested(&out, root, NULL);
    print_nested(&out, root, "z");
    print_nested(&out, root, "nosuch");
    (void)buf_append_byte(&out, '\0');
    assert_string_equal((const char *)buf_slice(&out).data,
                        "10: true\n2: false\nhttp:\n  auth: disabled\n  list: [map[a:<nil> b:2]]\n"
                        "  protos: [a b]\n  queue:\nz: 1\nz: 1\n");
    buf_fini(&out);
    arena_fini(&arena);
}

static void test_a_table_fits_the_screen(void **state)
{
    static const char wide[] = "{\"columns\":[\"id\",\"text\"],"
                               "\"values\":[[1,\"one two three four\"],[2,\"five\"]]}";
    struct print_style style = style_of("table");
    (void)state;

    style.screen_columns = 27;
    shows(wide, style,
          "+----+--------------------+\n"
          "| id | text               |\n"
          "+----+--------------------+\n"
          "| 1  | one two three four |\n"
          "| 2  | five               |\n"
          "+----+--------------------+\n");
    style.screen_columns = 26;
    shows(wide, style,
          "+----+----------------+\n"
          "| id | text           |\n"
          "+----+----------------+\n"
          "| 1  | one two three  |\n"
          "|    | four           |\n"
          "+----+----------------+\n"
          "| 2  | five           |\n"
          "+----+----------------+\n");
    style.screen_columns = 20;
    style.layout.rows_max = 1;
    shows(wide, style, "  id = 1\ntext = one two three four\n(1 of 2 rows)\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_column),
        cmocka_unit_test(test_a_table_fits_the_screen),
        cmocka_unit_test(test_plain_modes),
        cmocka_unit_test(test_json_keeps_columns_and_numbers),
        cmocka_unit_test(test_no_rows),
        cmocka_unit_test(test_control_characters_do_not_reach_a_terminal),
        cmocka_unit_test(test_repeated_names_become_unique),
        cmocka_unit_test(test_markdown_shows_markup_as_text),
        cmocka_unit_test(test_escapes_keep_the_values_of_json_and_insert),
        cmocka_unit_test(test_nested),
    };
    width_locale_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
