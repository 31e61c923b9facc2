/* test_sql_redact.c — tests that SQL for the log has no values, even if it is invalid. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/sql/redact.h>

static char out[200];

static void test_unchecked_text_keeps_only_its_command_and_table(void **state)
{
    static const char *const rows[][2] = {
        {"", ""},
        {"BEGIN;", "BEGIN"},
        {"UPDATE t SET mail = ann.lee@example.org", "UPDATE t ..."},
        {"; insert /* note */ or replace into \"t\" values(secret)",
         "insert or replace into \"t\" ..."},
        {"DROP TABLE IF EXISTS t", "DROP TABLE IF EXISTS t"},
        {"DELETE FROM 'secret'", "DELETE FROM ..."},
        {"SELECT secret FROM t", "SELECT ..."},
        {"secret, from a, file", " ..."},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_string_equal(sql_redact_unchecked(slice_str(rows[i][0]), out, sizeof(out)),
                            rows[i][1]);
}

static void test_a_statement_ends_at_its_first_string(void **state)
{
    static const char *const rows[][2] = {
        {"", ""},
        {"UPDATE t SET v = 7 WHERE id = -3;", "UPDATE t SET v = ? WHERE id = ?"},
        {"INSERT INTO t VALUES('O'Brien', 1)", "INSERT INTO t VALUES(? ..."},
        {"SELECT a FROM t WHERE b = 'was cut", "SELECT a FROM t WHERE b = ?"},
        {"SELECT \"t\".\"a\", \"value\" /* note */", "SELECT \"t\".\"a\", ?"},
        {"SELECT 1; PRAGMA key = word", "SELECT ? ..."},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_string_equal(sql_redact(slice_str(rows[i][0]), out, sizeof(out)), rows[i][1]);
}

static void test_a_change_of_the_schema_keeps_its_quoted_names(void **state)
{
    static const char *const rows[][2] = {
        {"DROP TABLE IF EXISTS \"t\"", "DROP TABLE IF EXISTS \"t\""},
        {"ALTER TABLE \"t\" ADD \"c\" DEFAULT \"v\"", "ALTER TABLE \"t\" ADD \"c\" DEFAULT ?"},
        {"CREATE VIEW \"v\" AS SELECT 'a', \"b\"", "CREATE VIEW \"v\" AS SELECT ?, ?"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_string_equal(sql_redact_schema(slice_str(rows[i][0]), out, sizeof(out)), rows[i][1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_unchecked_text_keeps_only_its_command_and_table),
        cmocka_unit_test(test_a_statement_ends_at_its_first_string),
        cmocka_unit_test(test_a_change_of_the_schema_keeps_its_quoted_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
