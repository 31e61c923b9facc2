/* Tests that indexes and stored columns stay in agreement with the SQLite of the node, whatever a program
 * computes (internals/programs.md, "Rows from pages"). */
#include "db_int.h"
#include "db_program.h"

static struct node_db node;

static int setup(void **state)
{
    const struct db_config config = config_default();

    (void)state;
    library_once();
    node_db_init(&node, 1, &config);
    lead(&node);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    node_db_fini(&node);
    return 0;
}

static void identity(sqlite3_context *c, int count, sqlite3_value **values)
{
    (void)count;
    sqlite3_result_value(c, values[0]);
}

static int reverse(void *ctx, int a_len, const void *a, int b_len, const void *b)
{
    const int order = memcmp(b, a, (size_t)(a_len < b_len ? a_len : b_len));

    (void)ctx;
    return order ? order : b_len - a_len;
}

/* The abs() of this program keeps the sign, and its RTRIM sorts backwards. */
static struct payload foreign_file(const char *sql)
{
    sqlite3 *conn = program_open(&node);

    assert_int_equal(
        sqlite3_create_function(conn, "abs", 1, DB_PURE_FUNCTION, NULL, identity, NULL, NULL),
        SQLITE_OK);
    assert_int_equal(sqlite3_create_collation(conn, "RTRIM", SQLITE_UTF8, NULL, reverse),
                     SQLITE_OK);
    sql_run(conn, sql);
    return program_close(conn);
}

#define ROWS                                                                                       \
    "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 3000)"                     \
    " INSERT INTO t(k, v) SELECT i, i FROM c; INSERT INTO t(k, v) VALUES(5000, -1);"
#define LONG_ROW "UPDATE t SET big = zeroblob(20000), v = 100 WHERE k = 7;"

static void test_a_commit_with_other_values_is_refused(void **state)
{
    static const struct {
        const char *prepared, *refused, *reason;
    } cases[] = {
        {"CREATE INDEX i ON t(abs(v));", "UPDATE t SET v = -5 WHERE k = 7",
         "index i of the table t"},
        {"CREATE INDEX i ON t(abs(v));" LONG_ROW, "UPDATE t SET v = -100 WHERE k = 7", "index i"},
        {"CREATE INDEX i ON t(abs(v));", "REINDEX i", "index i"},
        {"CREATE INDEX i ON t(printf('%2000d', 0) || abs(v)) WHERE k > 2990;", "REINDEX i",
         "index i"},
        {"CREATE INDEX i ON t(k) WHERE abs(v) > 0;", "INSERT INTO t(k, v) VALUES(0, -2)",
         "index i"},
        {"CREATE INDEX i ON t(k) WHERE abs(v) < 0;", "INSERT INTO t(k, v) VALUES(0, -2)",
         "index i"},
        /* The program does not remove the entry, because it does not expect one. */
        {"CREATE INDEX i ON t(k) WHERE abs(v) > 0;", "DELETE FROM t WHERE v = -1", "index i"},
        /* Only an overflow page of the table changes, and no page of the index. */
        {"CREATE INDEX i ON t(k) WHERE abs(v) > 200;" LONG_ROW "UPDATE t SET v = 150 WHERE k = 7;",
         "UPDATE t SET v = -300 WHERE k = 7", "index i"},
        {"", "CREATE INDEX i ON t(k) WHERE abs(v) < 0", "index i"},
        {"", "CREATE INDEX i ON t(k) WHERE v < 0 AND abs(v) > 0", "index i"},
        {"UPDATE t SET big = 'x' || k;", "CREATE INDEX i ON t(big COLLATE RTRIM)", "index i"},
        {"",
         "CREATE TABLE u(k COLLATE RTRIM PRIMARY KEY) WITHOUT ROWID; INSERT INTO u SELECT 'x' || k "
         "FROM t",
         "table u"},
        {"CREATE TABLE u(v, other, s as (abs(v)) STORED); CREATE INDEX i ON u(s); INSERT INTO u "
         "VALUES(-1, 0);",
         "UPDATE u SET other = 1", "table u"},
        {"CREATE TABLE u(v, s TEXT GENERATED ALWAYS AS (abs(v)) STORED); CREATE INDEX i ON u(s);",
         "INSERT INTO u VALUES(-1)", "stored column s of the table u"},
        {"CREATE TABLE u(v, c AS ([s s]), \"S s\" AS (abs(v)) STORED); CREATE INDEX i ON u(v) "
         "WHERE c;",
         "INSERT INTO u VALUES(-1)", "stored column S s of the table u"},
        {"CREATE TABLE u(v NOT NULL); CREATE INDEX i ON u(abs(v)) WHERE v IS NOT NULL;",
         "INSERT INTO u VALUES(-1)", "index i"},
        {"CREATE INDEX i ON t(abs(v)) WHERE NOT 0 AND v;", "UPDATE t SET v = -5 WHERE k = 7",
         "index i"},
    };

    (void)state;
    for (size_t i = 0; i < 2 * sizeof(cases) / sizeof(cases[0]); i++) {
        char *sql = sqlite3_mprintf("DROP TABLE IF EXISTS t; DROP TABLE IF EXISTS u;"
                                    "CREATE TABLE t(k INTEGER PRIMARY KEY, big, v) %s;" ROWS "%s",
                                    i % 2 ? "WITHOUT ROWID" : "", cases[i / 2].prepared);
        assert_null(strstr(apply(&node, 'e', sql), "error"));
        sqlite3_free(sql);
        assert_int_equal(file_commit(&node, foreign_file("INSERT INTO t(k, v) VALUES(6000, 1)")),
                         0);
        const uint64_t sum = state_of(&node).main_sum;
        if (file_commit(&node, foreign_file(cases[i / 2].refused)) != ERR_SQL ||
            !strstr(node.why.text, cases[i / 2].reason))
            fail_msg("case %zu, %s: %s", i, cases[i / 2].refused, node.why.text);
        assert_int_equal(state_of(&node).main_sum, sum);
        expect_intact(&node);
    }
}

static void test_values_that_agree_are_accepted(void **state)
{
    (void)state;
    assert_int_equal(
        file_commit(
            &node,
            foreign_file(
                "CREATE TABLE t(a, r REAL, desc, j, s1 TEXT AS (r) STORED, s2 REAL AS (a) STORED,"
                " s3 INT AS ('0' || a) STORED, s4 AS (r || '') STORED, s5 AS (json_array(j)) "
                "STORED,"
                " v REAL AS (a), oid, UNIQUE(a, a));"
                "CREATE INDEX i1 ON t(s1, s2 DESC, s3, v); CREATE INDEX i2 ON t(a + desc, 7, -desc "
                "DESC);"
                "CREATE INDEX i3 ON t(j ->> 'x') WHERE json_valid(j) AND t.a IS NOT 5;"
                "INSERT INTO t(a, r, j) VALUES(9007199254740993, 1, 'no json'), (NULL, 1.0/3, "
                "'{\"x\":1}'),"
                " (NULL, 1e300, NULL), (x'00', '', 2), ('text', -0.0, '[1]'), (5, 9e999, '[]');")),
        0);
    assert_int_equal(
        file_commit(&node, foreign_file("UPDATE t SET desc = 2; DELETE FROM t WHERE a = 5")), 0);
    expect_intact(&node);
}

static void test_a_stored_column_matters_only_with_an_index(void **state)
{
    (void)state;
    assert_int_equal(
        file_commit(
            &node,
            foreign_file(
                "CREATE TABLE t(v, s AS (abs(v)) STORED, r REAL AS ('1700000000123456789') STORED);"
                "CREATE INDEX i ON t(v, r); INSERT INTO t VALUES(-1)")),
        0);
    node.db->build++;
    assert_null(
        strstr(apply(&node, 'e', "CREATE INDEX j ON t(v); CREATE INDEX IF NOT EXISTS j ON t(s)"),
               "error"));
    assert_string_equal(row_of(&node, "SELECT s FROM t"), "-1");

    assert_int_equal(file_commit(&node, foreign_file("CREATE INDEX k ON t(s)")), ERR_SQL);
    assert_non_null(
        strstr(apply(&node, 'e', "CREATE UNIQUE INDEX main.k ON [T](s + 1)"), "first renew them"));
    assert_null(strstr(apply(&node, 'e', "UPDATE t SET v = v; CREATE INDEX k ON t(s)"), "error"));
    assert_string_equal(row_of(&node, "SELECT s FROM t"), "1");
}

/* A lookup that scanned all entries with the same value would make each commit slow. */
static void test_the_work_does_not_grow_with_equal_keys(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        char *sql = sqlite3_mprintf(
            "DROP TABLE IF EXISTS t; CREATE TABLE t(k INTEGER PRIMARY KEY, big UNIQUE, v) %s;" ROWS
            "CREATE INDEX a ON t(big DESC); CREATE INDEX b ON t(v > 0, 7); CREATE INDEX c ON "
            "t(big) WHERE big IS NULL;"
            "CREATE INDEX f ON t(v) WHERE k IS NOT NULL;"
            "CREATE INDEX d ON t((big || '') COLLATE NOCASE); CREATE INDEX e ON t(big, big); "
            "ANALYZE",
            i ? "WITHOUT ROWID" : "");
        assert_null(strstr(apply(&node, 'e', sql), "error"));
        sqlite3_free(sql);
        assert_int_equal(file_commit(&node, foreign_file("INSERT INTO t(k, v) VALUES(6000, 1)")),
                         0);
        const uint64_t before = node.db->writer.replay.progress_calls;
        assert_int_equal(file_commit(&node, foreign_file("INSERT INTO t(k, v) VALUES(6001, 1)")),
                         0);
        assert_in_range((node.db->writer.replay.progress_calls - before) * DB_PROGRESS_STEPS, 1,
                        1000);
    }
}

static void test_a_malformed_tree_is_refused_or_harmless(void **state)
{
    uint32_t refused_count = 0;
    struct prng rng;

    (void)state;
    prng_init(&rng, 1);
    (void)apply(
        &node, 'e',
        "CREATE TABLE t(k INTEGER PRIMARY KEY, big, v); CREATE INDEX i ON t(v, big) WHERE k > "
        "5;" ROWS LONG_ROW
        "CREATE TABLE u(k PRIMARY KEY, v) WITHOUT ROWID; INSERT INTO u SELECT k, big FROM t");
    const struct payload intact = file_of(&node);
    for (int i = 0; i < 400; i++) {
        struct payload file = {malloc(intact.len), intact.len};
        memcpy(file.bytes, intact.bytes, file.len);
        for (int edit = 0; edit < 3; edit++) {
            uint8_t *page = file.bytes + (1 + prng_below(&rng, file.len / PAGE - 1)) * PAGE;
            page[prng_below(&rng, 2) ? prng_below(&rng, 16) : PAGE - 1 - prng_below(&rng, 32)] =
                (uint8_t)prng_below(&rng, prng_below(&rng, 2) ? 16 : 256);
        }
        const int rc = file_commit(&node, file);
        assert_true(rc == 0 || rc == ERR_SQL);
        refused_count += rc != 0;
    }
    assert_in_range(refused_count, 100, 399);
    free(intact.bytes);
}

/* ---- renewing -------------------------------------------------------------------------------- */

#define LABELS                                                                                     \
    "CREATE TABLE t(lat REAL CHECK(lat > 1), other, label AS ('lat ' || lat) STORED, constant AS " \
    "('' || (1.0 / 3)) STORED);"                                                                   \
    "CREATE INDEX plain ON t(label); CREATE INDEX fixed ON t(constant); CREATE INDEX computed ON " \
    "t(lat || '');"                                                                                \
    "CREATE TABLE log(x); CREATE TRIGGER g AFTER UPDATE OF lat ON t BEGIN INSERT INTO log "        \
    "VALUES(1); END;"                                                                              \
    "PRAGMA ignore_check_constraints=ON; INSERT INTO t(lat) VALUES(1.0 / 3), (2);"

static void expect_label(const char *label)
{
    expect_intact(&node);
    assert_string_equal(row_of(&node, "SELECT label, (SELECT count(*) FROM log) FROM t"), label);
    assert_null(strstr(apply(&node, 'e', "UPDATE t SET other = 1"), "error"));
    expect_intact(&node);
    assert_non_null(strstr(apply(&node, 'e', "INSERT INTO t(lat) VALUES(0)"), "CHECK"));
}

/* SQLite computes a stored column again at an UPDATE of another one, but does not change its index. */
static void test_a_change_of_real_digits_renews_stored_columns(void **state)
{
    (void)state;
    if (db_digits_possible(15) == db_digits_possible(17))
        skip();
    assert_null(strstr(apply(&node, 'e', LABELS), "error"));
    assert_null(strstr(apply(&node, 'e', "PRAGMA rqlite_settings='real_digits=15'"), "error"));
    expect_label("lat 0.333333333333333|0");
}

/* Imitates another build by changing the digits without the conversion. */
static void build_change(void)
{
    db_writer_settings_store(
        node.db, (struct wire_settings){.real_digits = 15, .maintenance = WIRE_SWITCH_OFF});
    node.db->build++;
}

static void test_another_build_renews_stored_columns_and_indexes(void **state)
{
    (void)state;
    if (db_digits_possible(15) == db_digits_possible(17))
        skip();
    assert_null(strstr(apply(&node, 'e', LABELS), "error"));
    build_change();
    (void)apply(&node, 'e', "SELECT 1");
    expect_label("lat 0.333333333333333|0");
}

static void test_a_program_cannot_commit_on_pages_that_were_renewed_meanwhile(void **state)
{
    (void)state;
    if (db_digits_possible(15) == db_digits_possible(17))
        skip();
    assert_null(strstr(apply(&node, 'e', LABELS), "error"));
    const struct payload file = foreign_file("INSERT INTO t(lat) VALUES(3)");
    build_change();
    assert_int_equal(file_commit(&node, file), ERR_ABORTED);
    expect_label("lat 0.333333333333333|0");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_commit_with_other_values_is_refused, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_values_that_agree_are_accepted, setup, teardown),
        cmocka_unit_test_setup_teardown(test_the_work_does_not_grow_with_equal_keys, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_malformed_tree_is_refused_or_harmless, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_stored_column_matters_only_with_an_index, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_a_change_of_real_digits_renews_stored_columns, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_another_build_renews_stored_columns_and_indexes, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            test_a_program_cannot_commit_on_pages_that_were_renewed_meanwhile, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
