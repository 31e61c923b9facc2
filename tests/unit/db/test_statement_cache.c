/* test_statement_cache.c — a cached statement is not compiled again for other parameters. */
#include "db_fixture.h"
#include "db_int.h"

static void test_a_query_with_equality_and_order_is_compiled_once(void **state)
{
    const struct slice sql = slice_str("SELECT b FROM t WHERE a = ? ORDER BY id DESC LIMIT 10");
    const struct db_config config = config_default();
    static struct node_db node;
    struct db_reader *r;
    struct db_stmt *s;
    struct slice tail;

    (void)state;
    node_db_init(&node, 1, &config);
    apply(&node, 'e', "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); CREATE INDEX by_a ON t(a)");
    assert_int_equal(db_reader_open(node.db, &r, &node.why), 0);
    assert_int_equal(db_stmts_prepare(&r->stmts, r->conn, sql, &s, &tail), SQLITE_OK);
    for (int value = 10; value < 20; value++) {
        assert_int_equal(sqlite3_bind_int(s->stmt, 1, value), SQLITE_OK);
        assert_int_equal(sqlite3_step(s->stmt), SQLITE_DONE);
        assert_int_equal(sqlite3_stmt_status(s->stmt, SQLITE_STMTSTATUS_RUN, 0), value - 9);
        assert_int_equal(sqlite3_stmt_status(s->stmt, SQLITE_STMTSTATUS_REPREPARE, 0), 0);
        db_stmt_release(s);
    }
    db_reader_close(r);
    node_db_fini(&node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_query_with_equality_and_order_is_compiled_once),
    };

    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
