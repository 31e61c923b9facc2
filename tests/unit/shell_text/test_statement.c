/* test_statement.c — tests the detection of incomplete statements, and the parsing of commands. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/shell_text/statement.h>
#include <sqlite3.h>

static sqlite3 *parser;

static int parser_up(void **state)
{
    (void)state;
    return sqlite3_open(":memory:", &parser);
}

static int parser_down(void **state)
{
    (void)state;
    return sqlite3_close(parser);
}

static void test_complete_statements_run_at_once(void **state)
{
    static const char *const texts[] = {"SELECT 1",
                                        "SELECT 1;",
                                        "SELECT * FROM nosuch",
                                        "INSERT INTO t VALUES(1), (2)",
                                        "SELEC 'open",      /* an error before the open quote */
                                        "SELECT 1 -- it's", /* the quote is in a comment */
                                        "SELECT 1; SELECT 2",
                                        ";",
                                        "PRAGMA foreign_keys",
                                        "quit;",
                                        "CREATE TRIGGER t AFTER INSERT ON x BEGIN SELECT 1; END",
                                        "CREATE TRIGGER t FOO"};
    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        if (statement_is_open(parser, slice_str(texts[i])))
            fail_msg("%s", texts[i]);
}

static void test_open_statements_need_more_input(void **state)
{
    static const char *const texts[] = {"SELECT 'a",
                                        "SELECT \"a;",
                                        "SELECT 1 /* x",
                                        "/* x",
                                        "SELECT (1",
                                        "CREATE TABLE t (",
                                        "CREATE TABLE t (a,",
                                        "SELECT 1,",
                                        "SELECT * FROM",
                                        "INSERT INTO nosuch",
                                        "SELECT 1; SELECT",
                                        "PRAGMA user_version='",
                                        "CREATE TRIGGER t AFTER INSERT ON x BEGIN",
                                        "CREATE TRIGGER t AFTER INSERT ON x BEGIN SELECT 1;"};
    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        if (!statement_is_open(parser, slice_str(texts[i])))
            fail_msg("%s", texts[i]);
}

static void test_scan_follows_quotes_and_comments_over_lines(void **state)
{
    static const struct {
        const char *line;
        uint8_t closer, last;
    } lines[] = {{" -- it's;\n", 0, 0},  {"/*/ ;\n", '*', 0},       {"**/ 'a'';\n", '\'', '\''},
                 {"--' [x\n", ']', '['}, {"]; /* */ \r\n", 0, ';'}, {"\"`\" -", 0, '-'}};
    struct statement_scan scan = {0};
    (void)state;

    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        statement_scan_line(&scan, slice_str(lines[i].line));
        assert_int_equal(scan.closer, lines[i].closer);
        assert_int_equal(scan.last, lines[i].last);
    }
}

static void test_trigger_with_an_error_stays_one_statement(void **state)
{
    struct slice rest = slice_str("CREATE TRIGGER g; DELETE FROM t; END; SELECT 1"), statement;
    (void)state;

    assert_true(statement_next(&rest, &statement));
    assert_true(slice_equal_str(statement, "CREATE TRIGGER g; DELETE FROM t; END;"));
    assert_true(statement_next(&rest, &statement));
    assert_true(slice_equal_str(statement, "SELECT 1"));
    assert_false(statement_next(&rest, &statement));
}

static void test_kinds(void **state)
{
    static const struct {
        const char *text;
        enum statement_kind kind;
    } rows[] = {{"select 1", STATEMENT_READ},
                {"-- x\nVALUES(1);", STATEMENT_READ},
                {"", STATEMENT_READ},
                {"SELECT 1; SELECT 2", STATEMENT_READ},
                {"SELECT 1; DELETE FROM t", STATEMENT_WRITE},
                {"WITH a AS (SELECT 1) SELECT * FROM a", STATEMENT_READ},
                {"WITH a AS (SELECT 1) INSERT INTO t SELECT * FROM a", STATEMENT_WRITE},
                {"WITH a(x) AS (VALUES('a')) SELECT replace(x, 'a', 'b') FROM a", STATEMENT_READ},
                {"WITH replace AS (SELECT (1) replace) SELECT (2) replace", STATEMENT_READ},
                {"WITH a(x) AS (SELECT ')'), b AS MATERIALIZED (SELECT (1)) DELETE FROM t",
                 STATEMENT_WRITE},
                {"WITH a AS (SELECT 1) REPLACE INTO t VALUES(1)", STATEMENT_WRITE},
                {"WITH a AS (SELECT", STATEMENT_READ},
                {"CREATE TABLE t(a)", STATEMENT_WRITE},
                {"begin immediate;", STATEMENT_BEGIN},
                {"BEGIN; DELETE FROM t; COMMIT", STATEMENT_WRITE},
                {"END TRANSACTION", STATEMENT_COMMIT},
                {"COMMIT", STATEMENT_COMMIT},
                {"ROLLBACK", STATEMENT_ROLLBACK},
                {"ROLLBACK TO a", STATEMENT_WRITE}};
    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        if (statement_kind_of(slice_str(rows[i].text)) != rows[i].kind)
            fail_msg("%s", rows[i].text);
}

static void test_words(void **state)
{
    struct statement_words w;
    struct arena storage;
    (void)state;
    arena_init(&storage, 1 << 16);
    assert_int_equal(
        statement_split_words(slice_str("  a 'b c'\t\"d\"  "), "/home/x", &storage, &w), 0);
    assert_int_equal(w.count, 3);
    assert_string_equal(w.words[1], "b c");
    assert_string_equal(w.words[2], "d");
    assert_string_equal(w.all, "a b c\td");
    assert_int_equal(statement_split_words(slice_str(" ~/my file.db "), "/home/x", &storage, &w),
                     0);
    assert_string_equal(w.all, "/home/x/my file.db");
    assert_int_equal(statement_split_words(slice_str("'~/a'"), "/home/x", &storage, &w), 0);
    assert_string_equal(w.all, "~/a");
    assert_int_equal(statement_split_words(slice_str(" "), NULL, &storage, &w), 0);
    assert_int_equal(w.count, 0);
    assert_string_equal(w.all, "");
    assert_null(w.words[0]);
    assert_int_equal(statement_split_words(slice_str("a 'b"), NULL, &storage, &w), ERR_INVALID);
    arena_fini(&storage);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_complete_statements_run_at_once),
        cmocka_unit_test(test_open_statements_need_more_input),
        cmocka_unit_test(test_scan_follows_quotes_and_comments_over_lines),
        cmocka_unit_test(test_trigger_with_an_error_stays_one_statement),
        cmocka_unit_test(test_kinds),
        cmocka_unit_test(test_words),
    };
    return cmocka_run_group_tests(tests, parser_up, parser_down);
}
