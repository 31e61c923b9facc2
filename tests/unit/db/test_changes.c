/* test_changes.c — the digest covers which rows an entry changed. Two databases differ in one value
 * that no digest has seen. Then one statement changes other rows on them, with equal row counts and
 * rowids. */
#include "db_fixture.h"
#include "db_int.h"

static const struct change {
    const char *name;
    const char *schema,
        *differs; /* differs: executed on the second database only, outside of the log */
    const char *statement;
    bool foreign_keys;
} changes[] = {
    {"update", "CREATE TABLE t(id INTEGER PRIMARY KEY, k, v); INSERT INTO t VALUES(1,1,0),(2,2,0)",
     "UPDATE t SET k=3-k", "UPDATE t SET v=v+1 WHERE k=1", false},
    {"delete", "CREATE TABLE t(id INTEGER PRIMARY KEY, k); INSERT INTO t VALUES(1,1),(2,2)",
     "UPDATE t SET k=3-k", "DELETE FROM t WHERE k=1", false},
    {"insert of another value", "CREATE TABLE s(v); CREATE TABLE t(v); INSERT INTO s VALUES(1.5)",
     "UPDATE s SET v=2.5", "INSERT INTO t SELECT v FROM s", false},
    {"update without rowid",
     "CREATE TABLE t(a, b, k, v, PRIMARY KEY(b, a)) WITHOUT ROWID; INSERT INTO t "
     "VALUES(1,1,1,0),(1,2,2,0)",
     "UPDATE t SET k=3-k", "UPDATE t SET v=v+1 WHERE k=1", false},
    {"delete without rowid",
     "CREATE TABLE t(a, b, k, PRIMARY KEY(b, a)) WITHOUT ROWID; INSERT INTO t "
     "VALUES(1,1,1),(1,2,2)",
     "UPDATE t SET k=3-k", "DELETE FROM t WHERE k=1", false},
    {"upsert",
     "CREATE TABLE t(id INTEGER PRIMARY KEY, k UNIQUE, v); INSERT INTO t(id,k) VALUES(1,1),(2,2)",
     "UPDATE t SET k=-k; UPDATE t SET k=3+k",
     "INSERT INTO t(id,k) VALUES(9,1) ON CONFLICT(k) DO UPDATE SET v=5", false},
    {"replaced row",
     "CREATE TABLE t(id INTEGER PRIMARY KEY, k UNIQUE); INSERT INTO t VALUES(1,1),(2,2)",
     "UPDATE t SET k=-k; UPDATE t SET k=3+k", "REPLACE INTO t VALUES(9,1)", false},
    {"trigger",
     "CREATE TABLE o(id INTEGER PRIMARY KEY, k, v); CREATE TABLE t(x); INSERT INTO o "
     "VALUES(1,1,0),(2,2,0);"
     "CREATE TRIGGER r AFTER INSERT ON t BEGIN UPDATE o SET v=1 WHERE k=new.x; END",
     "UPDATE o SET k=3-k", "INSERT INTO t VALUES(1)", false},
    {"trigger that deletes all rows",
     "CREATE TABLE o(id INTEGER PRIMARY KEY); CREATE TABLE t(x); INSERT INTO o VALUES(1);"
     "CREATE TRIGGER r AFTER DELETE ON t BEGIN DELETE FROM o; END; INSERT INTO t VALUES(1)",
     "UPDATE o SET id=2", "DELETE FROM t", false},
    {"foreign key action",
     "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(id INTEGER PRIMARY KEY, p REFERENCES "
     "p ON DELETE CASCADE);"
     "INSERT INTO p VALUES(1),(2); INSERT INTO c VALUES(1,1),(2,2)",
     "UPDATE c SET p=3-p", "DELETE FROM p WHERE id=1", true},
    {"table from a select",
     "CREATE TABLE t(id INTEGER PRIMARY KEY, k); INSERT INTO t VALUES(1,1),(2,2)",
     "UPDATE t SET k=3-k", "CREATE TABLE u AS SELECT id FROM t WHERE k=1", false},
    {"full-text search",
     "CREATE VIRTUAL TABLE f USING fts5(x); CREATE TABLE t(x); INSERT INTO t VALUES('one')",
     "UPDATE t SET x='two'", "INSERT INTO f SELECT x FROM t", false},
};

static void change_unseen(struct node_db *n, const char *sql)
{
    struct db *d = n->db;
    enum db_authorizer_mode mode = d->authorizer.mode;

    db_context_entry(0, 0, 0);
    d->authorizer.mode = DB_AUTHORIZER_OFF;
    assert_int_equal(db_exec(d->writer, sql, NULL), 0);
    d->authorizer.mode = mode;
    db_context_idle();
}

static uint64_t digest_of(struct node_db *n)
{
    struct db_state s;

    db_state(n->db, &s);
    return s.digest;
}

/* Are the digests equal after the statement? */
static bool equal_after(const struct change *c, bool differs, bool earlier_program)
{
    struct db_config config = config_default();
    struct node_db n[2];
    uint64_t digest[2];
    char reported[200];

    config.foreign_keys = c->foreign_keys;
    for (int i = 0; i < 2; i++) {
        node_db_init(&n[i], 1 + (uint64_t)i, &config);
        apply(&n[i], 'e', c->schema);
        assert_null(strstr(n[i].last.text, "error"));
    }
    assert_true(digest_of(&n[0]) == digest_of(&n[1]));
    if (differs)
        change_unseen(&n[1], c->differs);
    for (int i = 0; i < 2; i++) {
        struct payload p = payload_make('e', &c->statement, 1);
        if (earlier_program)
            wire_cmd_stamp(p.bytes, 0, false);
        if (c->foreign_keys)
            wire_cmd_stamp_foreign_keys(p.bytes, 0);
        wire_cmd_seal(p.bytes, p.len, 1, 2);
        apply_payload(&n[i], p, 0);
        assert_null(strstr(n[i].last.text, "error"));
        digest[i] = digest_of(&n[i]);
        if (i == 0)
            snprintf(reported, sizeof(reported), "%s", n[i].last.text);
        assert_string_equal(reported, n[i].last.text); /* the client sees no difference */
        node_db_fini(&n[i]);
    }
    return digest[0] == digest[1];
}

static void test_digest_shows_which_rows_changed(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        bool equal = equal_after(&changes[i], false, false);
        bool unseen = equal_after(&changes[i], true, false);
        if (!equal || unseen == db_library_reports_rows())
            fail_msg("%s: digests are %s", changes[i].name,
                     equal ? "equal" : "different for equal rows");
    }
}

/* A node that replays such an entry must come to the digest that the earlier program had. */
static void test_entries_of_earlier_programs_have_a_digest_without_rows(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++)
        assert_true(equal_after(&changes[i], true, true));
}

/* The planner decides in which order an UPDATE visits the rows, and versions of SQLite decide
 * differently. */
static void test_order_of_changes_does_not_matter(void **state)
{
    static const char *const schemas[] = {"CREATE INDEX i ON t(k) WHERE k>0",
                                          "CREATE INDEX i ON t(k) WHERE k<0"};
    struct db_config config = config_default();
    struct node_db n[2];

    (void)state;
    for (int i = 0; i < 2; i++) {
        node_db_init(&n[i], 1, &config);
        apply(&n[i], 'e',
              "CREATE TABLE t(id INTEGER PRIMARY KEY, k, v); INSERT INTO t "
              "VALUES(1,9,0),(2,8,0),(3,7,0)");
        change_unseen(&n[i], schemas[i]);
        apply(&n[i], 'e', "UPDATE t SET v=1 WHERE k>0");
    }
    assert_true(digest_of(&n[0]) == digest_of(&n[1]));
    for (int i = 0; i < 2; i++)
        node_db_fini(&n[i]);
}

/* With a hook SQLite deletes row by row, which takes far longer. */
static void test_delete_of_all_rows_clears_the_table(void **state)
{
    static const char delete_all[] = "DELETE FROM t";
    struct db_config config = config_default();
    struct node_db n;

    (void)state;
    node_db_init(&n, 1, &config);
    apply(&n, 'e',
          "CREATE TABLE t(v); WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE "
          "i<1000)"
          " INSERT INTO t SELECT i FROM c");
    assert_string_equal(apply(&n, 'e', delete_all), "write 1000 1000\n");
    struct slice sql = slice_str(delete_all);
    const struct db_stmt *s = db_stmts_find(&n.db->stmts, sql);
    assert_non_null(s);
    assert_true(sqlite3_stmt_status(s->stmt, SQLITE_STMTSTATUS_VM_STEP, 0) < 100);
    node_db_fini(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_digest_shows_which_rows_changed),
        cmocka_unit_test(test_entries_of_earlier_programs_have_a_digest_without_rows),
        cmocka_unit_test(test_order_of_changes_does_not_matter),
        cmocka_unit_test(test_delete_of_all_rows_clears_the_table),
    };

    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
