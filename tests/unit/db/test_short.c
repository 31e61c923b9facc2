/* test_short.c — tests which queries the restricted connection completes, and that their results
 * are those of an ordinary one. */
#include "db_fixture.h"

static struct node_db node;
static struct db_short *conn;
static struct db_reader *reader;
static struct record got, expected;

static bool is_short(const char *sql)
{
    struct payload p = payload_make('q', &sql, 1);
    const struct db_query q = {.payload = slice_of(p.bytes, p.len), .sink = &got.sink};

    uint32_t uncached;
    on_reset(&got.sink);
    bool complete = db_short_query(conn, &q, &uncached) == 1;
    free(p.bytes);
    if (complete)
        assert_string_equal(got.text, query(reader, &expected, 'q', sql));
    return complete;
}

static int set_up(void **state)
{
    const struct db_config config = config_default();
    struct err_text why;

    (void)state;
    node_db_init(&node, 1, &config);
    (void)apply(
        &node, 'e',
        "CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT);"
        "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300) "
        "INSERT INTO t SELECT i, printf('%0900d', i) FROM n;"
        "CREATE TABLE small(v); INSERT INTO small SELECT id FROM t;"
        "CREATE TABLE large(v); INSERT INTO large VALUES(zeroblob(20000));"
        "CREATE TABLE generated(v, g AS (instr(v, 'x'))); CREATE VIRTUAL TABLE f USING fts5(v);"
        "INSERT INTO generated VALUES('x');"
        "CREATE VIEW plain AS SELECT * FROM t; CREATE VIEW calls AS SELECT instr('a', 'b')");
    record_init(&got);
    record_init(&expected);
    conn = db_short_open(node.db);
    return conn ? db_reader_open(node.db, &reader, &why) : -1;
}

static int tear_down(void **state)
{
    (void)state;
    db_short_close(conn);
    db_reader_close(reader);
    record_fini(&got);
    record_fini(&expected);
    node_db_fini(&node);
    return 0;
}

static void test_lookups_are_short(void **state)
{
    (void)state;
    for (int i = 0; i < 200; i++) /* the limits are for each query, not for the statement */
        assert_true(is_short("SELECT * FROM t WHERE id = 7"));
    assert_true(is_short("SELECT upper(a) FROM plain WHERE id BETWEEN 5 AND 10 ORDER BY 1 DESC"));
    assert_true(is_short("SELECT 1; SELECT * FROM t WHERE id = -1"));
    (void)apply(&node, 'e', "UPDATE t SET a = 'new' WHERE id = 7");
    assert_true(db_short_is_current(conn));
    assert_true(is_short("SELECT * FROM t WHERE id = 7"));
}

static void test_each_limit_ends_a_query_and_leaves_the_connection_usable(void **state)
{
    static const char *const queries[] = {
        "SELECT sum(v) FROM small", /* instructions */
        "SELECT count(*) FROM t",   /* pages */
        "SELECT v FROM large",
        "SELECT 'a' LIKE 'b'",
        "SELECT * FROM calls",
        "SELECT g FROM GENERATED",
        "SELECT * FROM f('x')",
        "SELECT * FROM pragma_user_version",
        "SELECT * FROM json_each('[1]')",
        "PRAGMA user_version",
        "BEGIN",
        "DELETE FROM t",
        "SELECT * FROM missing",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        db_short_batch_begin(conn);
        if (is_short(queries[i]))
            fail_msg("short: %s", queries[i]);
        assert_true(is_short("SELECT * FROM t WHERE id = 150"));
        db_short_batch_end(conn);
        (void)apply(&node, 'e', "UPDATE t SET a = random() WHERE id = 150");
        assert_true(is_short("SELECT * FROM t WHERE id = 150"));
    }
}

static void test_a_text_that_was_long_is_tried_again_later(void **state)
{
    int skipped = 0;

    (void)state;
    assert_false(is_short("SELECT sum(v) FROM small"));
    (void)apply(&node, 'e', "DELETE FROM small WHERE v > 3");
    while (skipped < 100 && !is_short("SELECT sum(v) FROM small"))
        skipped++;
    assert_in_range(skipped, 1, 99);
}

static void test_a_new_schema_is_seen_before_the_connection_is_replaced(void **state)
{
    (void)state;
    assert_true(is_short("SELECT * FROM t WHERE id = 7"));
    (void)apply(&node, 'e', "ALTER TABLE t ADD COLUMN b DEFAULT 5");
    assert_false(db_short_is_current(conn));
    (void)is_short("SELECT * FROM t WHERE id = 7"); /* no result, or the right one */
}

static void schema_change(const char *sql)
{
    (void)apply(&node, 'e', sql);
    db_short_close(conn);
    conn = db_short_open(node.db);
    assert_non_null(conn);
}

static const char *repeated(const char *first, const char *middle, int count, const char *last)
{
    static char text[100 * 1024];
    char *end = stpcpy(text, first);

    while (count-- > 0)
        end = stpcpy(end, middle);
    (void)stpcpy(end, last);
    return text;
}

static void test_only_linear_functions_compute_generated_columns(void **state)
{
    (void)state;
    schema_change("CREATE TABLE g(v, linear AS (upper(v)), built_in AS (instr(v, 'x')),"
                  " ours AS (v REGEXP 'x'), operator AS (v LIKE 'x'), variadic AS (printf(v)));"
                  "INSERT INTO g VALUES('x')");
    assert_false(is_short("SELECT built_in FROM g"));
    assert_false(is_short("SELECT ours FROM g"));
    assert_false(is_short("SELECT operator FROM g"));
    assert_false(is_short("SELECT variadic FROM g"));
    assert_false(is_short("SELECT 1 FROM g a JOIN g b USING (built_in)"));
    assert_true(is_short("SELECT v, linear FROM g"));
}

static void test_a_column_that_is_newer_than_the_connection_has_the_same_limits(void **state)
{
    (void)state;
    (void)apply(&node, 'e', "ALTER TABLE small ADD COLUMN g AS (instr(v, 'x'))");
    assert_false(is_short("SELECT * FROM small LIMIT 1"));
}

static void test_a_long_program_without_a_loop_is_not_short(void **state)
{
    (void)state;
    assert_false(is_short(repeated("SELECT 1", ",v", 450, " FROM small LIMIT 1")));
}

static void test_many_statements_are_not_short(void **state)
{
    (void)state;
    assert_false(is_short(repeated("", "SELECT 1;", 100, "")));
}

static void test_cached_pages_count_too(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) /* each attempt caches more pages */
        (void)is_short(repeated("SELECT count(*) FROM t", " ", i, ""));
    assert_true(is_short("SELECT (SELECT count(*) FROM t)"));
    assert_false(is_short(repeated("SELECT 1", ",(SELECT count(*) FROM t)", 20, "")));
}

static void test_nothing_is_prepared_with_a_large_schema(void **state)
{
    (void)state;
    schema_change(repeated("CREATE TABLE long_default(v DEFAULT '", "x", 70000, "')"));
    assert_false(is_short("SELECT * FROM t WHERE id = 7"));
}

static bool runs_on_loop(const char *sql)
{
    struct payload p = payload_make('q', &sql, 1);
    const struct db_query q = {.payload = slice_of(p.bytes, p.len), .sink = &got.sink};
    uint32_t uncached;

    on_reset(&got.sink);
    const bool complete = db_short_query_on_loop(conn, &q, &uncached) == 1;
    free(p.bytes);
    return complete;
}

static void test_the_loop_prepares_simple_queries(void **state)
{
    (void)state;
    assert_true(runs_on_loop("SELECT 1;"));
    assert_true(runs_on_loop("SELECT * FROM t WHERE id = 7"));
    assert_true(
        runs_on_loop("select x.id, length(a) from \"T\" as x where id in (1, 2) order by 1, 2"));
}

static void test_other_queries_reach_the_loop_only_from_the_cache(void **state)
{
    static const char *const queries[] = {
        "SELECT 1 FROM t, small LIMIT 1",
        "SELECT 1 FROM t JOIN small LIMIT 1",
        "SELECT 1 FROM [PLAIN] LIMIT 1",
        "SELECT 1 FROM main.plain LIMIT 1",
        "SELECT 1 FROM (plain) LIMIT 1",
        "SELECT v FROM generated",
        "SELECT 1 IN small LIMIT 0",
        "SELECT (SELECT 1)",
        "SELECT ((1))",
        "WITH c AS (SELECT 1) SELECT * FROM c",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        if (runs_on_loop(queries[i]))
            fail_msg("prepared: %s", queries[i]);
        assert_true(db_short_needs_job(conn));
        assert_true(is_short(queries[i]));
        assert_false(db_short_needs_job(conn));
        assert_true(runs_on_loop(queries[i]));
    }
    assert_false(runs_on_loop("SELECT 1; SELECT 2"));
    (void)apply(&node, 'e', "CREATE TABLE other(v)");
    assert_false(runs_on_loop(queries[0])); /* SQLite would prepare it again */
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_lookups_are_short),
        TEST(test_each_limit_ends_a_query_and_leaves_the_connection_usable),
        TEST(test_a_text_that_was_long_is_tried_again_later),
        TEST(test_a_new_schema_is_seen_before_the_connection_is_replaced),
        TEST(test_only_linear_functions_compute_generated_columns),
        TEST(test_a_column_that_is_newer_than_the_connection_has_the_same_limits),
        TEST(test_a_long_program_without_a_loop_is_not_short),
        TEST(test_many_statements_are_not_short),
        TEST(test_cached_pages_count_too),
        TEST(test_the_loop_prepares_simple_queries),
        TEST(test_other_queries_reach_the_loop_only_from_the_cache),
        TEST(test_nothing_is_prepared_with_a_large_schema),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
