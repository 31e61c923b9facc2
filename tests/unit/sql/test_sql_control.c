/* test_sql_control.c — tests the parsing of statements that control a transaction. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/sql.h>

#define PARSE(sql) sql_control_parse(slice_str(sql))

static void test_kinds(void **state)
{
    static const struct {
        const char *sql;
        enum sql_control_kind kind;
    } rows[] = {
        {"; /* x */ begin;", SQL_CONTROL_BEGIN},
        {"BEGIN DEFERRED TRANSACTION t", SQL_CONTROL_BEGIN},
        {"End Transaction", SQL_CONTROL_COMMIT},
        {"COMMIT; SELECT 1", SQL_CONTROL_COMMIT},
        {"ROLLBACK TRANSACTION", SQL_CONTROL_ROLLBACK},
        {"ROLLBACK TRANSACTION TO a", SQL_CONTROL_ROLLBACK_TO},
        {"ROLLBACK TRANSACTION 't' TO SAVEPOINT a", SQL_CONTROL_ROLLBACK_TO},
        {"SAVEPOINT savepoint", SQL_CONTROL_SAVEPOINT},
        {"RELEASE SAVEPOINT a", SQL_CONTROL_RELEASE},
        {"", SQL_CONTROL_NONE},
        {"SELECT 1", SQL_CONTROL_NONE},
        {"\"COMMIT\"", SQL_CONTROL_NONE},
        {"EXPLAIN COMMIT", SQL_CONTROL_NONE},
        {"COMMIT now", SQL_CONTROL_NONE},
        {"ROLLBACK TO", SQL_CONTROL_NONE},
        {"RELEASE a b", SQL_CONTROL_NONE},
        {"SAVEPOINT 'a", SQL_CONTROL_NONE},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        if (PARSE(rows[i].sql).kind != rows[i].kind)
            fail_msg("%s", rows[i].sql);
}

static void test_modes(void **state)
{
    (void)state;
    assert_int_equal(PARSE("BEGIN").mode, SQL_TRANSACTION_DEFERRED);
    assert_int_equal(PARSE("SAVEPOINT a").mode, SQL_TRANSACTION_DEFERRED);
    assert_int_equal(PARSE("begin immediate").mode, SQL_TRANSACTION_WRITE);
    assert_int_equal(PARSE("BEGIN EXCLUSIVE TRANSACTION").mode, SQL_TRANSACTION_EXCLUSIVE);
    assert_int_equal(PARSE("BEGIN CONCURRENT").mode, SQL_TRANSACTION_CONCURRENT);
    assert_int_equal(PARSE("BEGIN TRANSACTION READONLY").mode, SQL_TRANSACTION_READ);
}

static void test_names_are_compared_as_in_sqlite(void **state)
{
    (void)state;
    assert_int_equal(PARSE("SAVEPOINT ab").name, PARSE("RELEASE \"AB\"").name);
    assert_int_equal(PARSE("SAVEPOINT [a\"b]").name, PARSE("ROLLBACK TO \"a\"\"b\"").name);
    assert_int_not_equal(PARSE("SAVEPOINT ab").name, PARSE("SAVEPOINT ba").name);
}

static void test_effects(void **state)
{
    (void)state;
    assert_int_equal(sql_effect_of(slice_str("; select 1")), SQL_EFFECT_READS);
    assert_int_equal(sql_effect_of(slice_str("-- x\nReplace INTO t")), SQL_EFFECT_WRITES);
    assert_int_equal(sql_effect_of(slice_str("WITH a AS (SELECT 1)")), SQL_EFFECT_UNKNOWN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_kinds),
        cmocka_unit_test(test_modes),
        cmocka_unit_test(test_names_are_compared_as_in_sqlite),
        cmocka_unit_test(test_effects),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
