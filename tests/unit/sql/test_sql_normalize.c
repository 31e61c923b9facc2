/* test_sql_normalize.c — tests that the text of a statement loses its values, and keeps its names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/sql/normalize.h>
#include <rq/util/text.h>

static char text[SQL_NORMALIZED_BYTES + 1];

static uint64_t normalize(const char *sql)
{
    struct sql_names names = {0};
    struct sql_normalized out;

    sql_names_add(&names, slice_str("Col"));
    sql_normalize(slice_str(sql), &names, &out);
    assert_true(text_copy(text, sizeof(text), slice_of(out.text, out.len)));
    return out.id;
}

static void test_texts(void **state)
{
    static const char *const rows[][2] = {
        {"; SELECT 'a''b',x'00', -1.5e3,0xF, /* c */ :n,\n?2, a-1 -- d\n;",
         "SELECT ?,?, ?,?, ?, ?, a-?"},
        {"SELECT NULL, true WHERE a IS NULL AND b IS NOT NULL",
         "SELECT ?, ? WHERE a IS NULL AND b IS NOT NULL"},
        {"SELECT a IN (1, -2, NULL, f(3, 4), \"v\"), 5", "SELECT a IN (?), ?"},
        {"SELECT 1 IN (a, b), (a,b) IN (SELECT 1, 2)",
         "SELECT ? IN (a, b), (a,b) IN (SELECT ?, ?)"},
        {"SELECT (a,b) IN (VALUES(1,2),(3,4))", "SELECT (a,b) IN (VALUES(?,?))"},
        {"INSERT INTO t VALUES(1,2),(3,f(4)),(5,6) RETURNING a, 7",
         "INSERT INTO t VALUES(?,?) RETURNING a, ?"},
        {"INSERT INTO main.\"t\"(\"a\",\"b\") VALUES(\"v\",\"w\")",
         "INSERT INTO main.\"t\"(\"a\",\"b\") VALUES(?,?)"},
        {"SELECT \"col\", \"v\" AS \"n\", \"u\".\"b\" FROM \"t\" \"u\" ORDER BY \"n\"",
         "SELECT \"col\", ? AS \"n\", \"u\".\"b\" FROM \"t\" \"u\" ORDER BY \"n\""},
        {"SELECT a IS DISTINCT FROM \"v\" FROM f(\"w\")", "SELECT a IS DISTINCT FROM ? FROM f(?)"},
        {"SELECT a, b GROUP BY 1, 2 ORDER BY 7*a LIMIT 3, 4",
         "SELECT a, b GROUP BY 1, 2 ORDER BY ?*a LIMIT ?, ?"},
        {"CREATE TABLE t(\"a\" DEFAULT v, b DEFAULT [w] CHECK(b<>\"x\"))",
         "CREATE TABLE t(\"a\" DEFAULT ?, b DEFAULT ? CHECK(b<>?))"},
        {"CREATE VIRTUAL TABLE t USING m(key=v)", "CREATE VIRTUAL TABLE t USING m(?)"},
        {"SELECT RAISE(ABORT, v), raise(FAIL, [w]), f(a, b)",
         "SELECT RAISE(ABORT, ?), raise(FAIL, ?), f(a, b)"},
        {"SELECT CAST(1 AS decimal(10,2)) FROM f(3)", "SELECT CAST(? AS decimal(10,2)) FROM f(?)"},
        {"WITH c AS MATERIALIZED (SELECT 1) SELECT (2)",
         "WITH c AS MATERIALIZED (SELECT ?) SELECT (?)"},
        {"PRAGMA key = v", "PRAGMA key = ?"},
        {"ROLLBACK TO SAVEPOINT s1", "ROLLBACK TO ?"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        (void)normalize(rows[i][0]);
        assert_string_equal(text, rows[i][1]);
    }
}

static void test_ids(void **state)
{
    (void)state;
    assert_int_equal(normalize("select A from t where a in(1)"),
                     normalize("SELECT a\nFROM t WHERE a IN (?, 'b');"));
    assert_int_not_equal(normalize("SELECT a b"), normalize("SELECT ab"));
}

static void test_the_id_of_a_cut_text_depends_on_its_end(void **state)
{
    char sql[2 * SQL_NORMALIZED_BYTES] = "";

    (void)state;
    memset(sql, '(', sizeof(sql) - 1);
    const uint64_t id = normalize(sql);
    assert_string_equal(text + strlen(text) - 5, "( ...");
    sql[sizeof(sql) - 2] = 'a';
    assert_int_not_equal(normalize(sql), id);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_texts),
        cmocka_unit_test(test_ids),
        cmocka_unit_test(test_the_id_of_a_cut_text_depends_on_its_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
