/* test_refused.c — tests SQL that is refused to protect the node, and SQL that works although its
 * effect depends on the node or the connection. The follower gets the same bytes. */
#include "db_fixture.h"
#include "db_int.h"

static struct node_db node;

static int set_up(void **state)
{
    const struct db_config config = config_default();

    (void)state;
    node_db_init(&node, 1, &config);
    (void)apply(&node, 'e', "CREATE TABLE t(a, b)");
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    node_db_fini(&node);
    return 0;
}

static void expect(const char *start, const char *const *sql, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strncmp(apply(&node, 'e', sql[i]), start, strlen(start)) != 0)
            fail_msg("%s: %s", sql[i], node.last.text);
}

static void test_statements_that_use_temp_internally_work(void **state)
{
    (void)state;
    expect("write ",
           ARRAY("SELECT * FROM temp.sqlite_schema", "CREATE VIEW v AS SELECT a FROM t",
                 "CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END",
                 "ALTER TABLE t RENAME a TO c", "ALTER TABLE t ADD d", "ALTER TABLE t DROP b",
                 "ALTER TABLE t RENAME TO temp", "INSERT INTO temp VALUES(1, 2)", "ANALYZE",
                 "REINDEX", "VACUUM", "VACUUM main; INSERT INTO temp VALUES(3, 4)", "DROP VIEW v",
                 "DROP TABLE temp"));
}

static void test_temporary_objects_end_with_their_request(void **state)
{
    (void)state;
    expect("write ",
           ARRAY("CREATE TABLE temp.z(a)", "CREATE TABLE \"TEMP\".z AS SELECT 1",
                 "CREATE VIEW [temp].z AS SELECT 1", "CREATE VIRTUAL TABLE 'temp'.z USING fts5(a)",
                 "CREATE TRIGGER temp.z AFTER INSERT ON t BEGIN DELETE FROM t; END", "ANALYZE temp",
                 "BEGIN; CREATE TABLE temp.z(a); COMMIT",
                 "CREATE TEMP TRIGGER z AFTER INSERT ON t BEGIN DELETE FROM t; END",
                 "CREATE TEMP TABLE z AS SELECT 7; INSERT INTO t(a) SELECT * FROM z"));
    assert_non_null(
        strstr(apply(&node, 'r', "SELECT count(*) FROM temp.sqlite_schema"), "row 0\n"));
    assert_string_equal(row_of(node.follower, "SELECT a FROM t"), "7");
}

static void test_properties_of_the_leader_can_be_stored(void **state)
{
    (void)state;
    expect("write ", ARRAY("INSERT INTO t(a) SELECT file FROM pragma_database_list",
                           "INSERT INTO t(a) VALUES(fts5_source_id()), (sqlite_source_id())",
                           "INSERT INTO t(a) SELECT * FROM pragma_compile_options",
                           "INSERT INTO t(a) VALUES(sin(692)), (datetime('now', 'localtime'))",
                           "ALTER TABLE t ADD COLUMN c DEFAULT 1 CHECK(c > 0)",
                           "CREATE TABLE s(a INT) STRICT; ALTER TABLE s ADD COLUMN b TEXT"));
}

static void test_other_files_code_and_shadow_tables_are_refused(void **state)
{
    (void)state;
    expect("write ", ARRAY("CREATE VIRTUAL TABLE f USING fts5(a)"));
    expect("error ", ARRAY("ATTACH 'other.db' AS o", "ATTACH '' AS o", "SELECT load_extension('x')",
                           "SELECT fts3_tokenizer('simple')", "DELETE FROM f_data",
                           "DELETE FROM sqlite_schema", "UPDATE sqlite_dbpage SET data=data"));
}

static void test_no_connection_has_the_function_for_tokenizers(void **state)
{
    sqlite3 *conn = NULL;

    (void)state;
    db_context_query(0);
    assert_int_equal(db_conn_open(&node.db->files, &node.db->config, DB_CONN_READER, &conn, NULL),
                     0);
    (void)sqlite3_exec(conn, "SELECT fts3_tokenizer('none')", NULL, NULL, NULL);
    assert_string_equal(sqlite3_errmsg(conn), "not authorized to use function: fts3_tokenizer");
    db_conn_close(conn);
    db_context_idle();
}

static void test_like_is_never_replaced(void **state)
{
    (void)state;
    expect("write ",
           ARRAY("PRAGMA case_sensitive_like=OFF", "CREATE INDEX i ON t(a) WHERE b LIKE 'x%'"));
    expect("error case_sensitive_like cannot be set",
           ARRAY("PRAGMA case_sensitive_like=ON", "EXPLAIN PRAGMA case_sensitive_like(1)"));
    expect("write 1 1", ARRAY("INSERT INTO t SELECT 1, 'X' WHERE 'a' LIKE 'A'"));
}

static void test_vacuum_into_is_refused_before_its_name_is_computed(void **state)
{
    (void)state;
    expect("error VACUUM INTO is not supported",
           ARRAY("VACUUM INTO 'x.db'", "; vacuum main into ''", "VACUUM INTO (SELECT json('{'))"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_statements_that_use_temp_internally_work),
        TEST(test_temporary_objects_end_with_their_request),
        TEST(test_properties_of_the_leader_can_be_stored),
        TEST(test_other_files_code_and_shadow_tables_are_refused),
        TEST(test_no_connection_has_the_function_for_tokenizers),
        TEST(test_like_is_never_replaced),
        TEST(test_vacuum_into_is_refused_before_its_name_is_computed),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
