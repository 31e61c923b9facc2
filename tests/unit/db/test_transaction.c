/* test_transaction.c — transactions over several requests: one holds the writer, or reads a
 * snapshot and repeats these reads before its first write. */
#include "db_fixture.h"

#include <rq/db/replay.h>

static struct node_db node;
static struct db_write last;
static const struct wire_seed seed = {{3, 4, 5, 6}};

static int set_up(void **state)
{
    struct db_config config = config_default();

    (void)state;
    config.cache_pages = 10;
    config.foreign_keys = true;
    node_db_init(&node, 1, &config);
    (void)apply(&node, 'e',
                "CREATE TABLE t(id INTEGER PRIMARY KEY, n UNIQUE); INSERT INTO t VALUES(7, 1)");
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    node_db_fini(&node);
    return 0;
}

static int step_try(enum wire_step step, struct payload p, uint64_t deadline_ns)
{
    static struct db_step of_transaction;

    of_transaction = (struct db_step){.recording.replay.seed = seed};
    last = (struct db_write){.step = step,
                             .of_transaction = &of_transaction,
                             .transaction = 5,
                             .limit.deadline_ns = deadline_ns,
                             .session = step == WIRE_STEP_BEGIN ? (struct wire_session){.own = true}
                                                                : last.session_after};
    return write_with(&node, p, &last);
}

static const char *step(enum wire_step which, const char *sql)
{
    assert_int_equal(step_try(which, payload_make('r', &sql, sql != NULL), 0), 0);
    return node.last.text;
}

static const char *next(const char *sql)
{
    return step(WIRE_STEP_CONTINUE, sql);
}

static const char *commit(const char *key)
{
    assert_int_equal(
        step_try(WIRE_STEP_COMMIT, payload_make_keyed('r', slice_str(key), NULL, 0), 0), 0);
    commit_all(&node);
    return node.last.text;
}

/* Also shows what is left on the tip. */
static const char *values(void)
{
    (void)apply(&node, 'e', "SELECT 1");
    return row_of(node.follower, "SELECT group_concat(n) FROM t");
}

static void test_a_client_sees_its_writes_and_others_do_not(void **state)
{
    (void)state;
    assert_string_equal(step(WIRE_STEP_BEGIN, "SELECT last_insert_rowid() AS r"),
                        "columns r:\nrow 0\nend\n");
    assert_string_equal(next("INSERT INTO t(n) VALUES(2)"), "write 8 1\n");
    assert_non_null(
        strstr(next("SELECT sum(n), last_insert_rowid(), changes() FROM t"), "row 3|8|1\n"));
    assert_true(node.batch.in_transaction);
    assert_false(node.batch.has_entry);
    assert_string_equal(row_of(&node, "SELECT sum(n) FROM t"), "1");
    assert_string_equal(commit(""), "");
    assert_string_equal(values(), "1,2");
}

static void test_schemas_savepoints_and_temporary_tables(void **state)
{
    (void)state;
    (void)step(WIRE_STEP_BEGIN, "CREATE VIRTUAL TABLE f USING fts5(x); CREATE TEMP TABLE u(n)");
    (void)next("INSERT INTO f VALUES('one two'); INSERT INTO u VALUES(3)");
    assert_non_null(strstr(next("SELECT count(*) FROM f('two')"), "row 1\n"));
    (void)next("SAVEPOINT a");
    (void)next("INSERT INTO t(n) VALUES(2)");
    (void)next("ROLLBACK TO a");
    (void)next("INSERT INTO t(n) SELECT n FROM u");
    (void)next("RELEASE a; PRAGMA user_version=7");
    assert_string_equal(commit(""), "");
    assert_string_equal(values(), "1,3");
    assert_string_equal(row_of(node.follower, "SELECT count(*) FROM f('two')"), "1");
    assert_string_equal(row_of(node.follower, "PRAGMA user_version"), "7");
    assert_string_equal(apply(&node, 'e', "DELETE FROM u"), "error no such table: u\n");
}

static void test_no_control_statement_ends_the_transaction(void **state)
{
    static const char *const texts[] = {"COMMIT",   "; /* x */ end",
                                        "ROLLBACK", "ROLLBACK TRANSACTION",
                                        "BEGIN",    "INSERT INTO t(n) VALUES(5); COMMIT; SELECT 1"};

    (void)state;
    (void)step(WIRE_STEP_BEGIN, "INSERT INTO t(n) VALUES(2)");
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        assert_non_null(strstr(next(texts[i]), "error BEGIN, COMMIT and ROLLBACK cannot be"));
    assert_non_null(strstr(next("INSERT INTO t(n) VALUES(2)"), "error UNIQUE"));
    assert_string_equal(commit(""), "");
    assert_string_equal(values(), "1,2");
}

/* Its pages exceed the cache, so the WAL has frames of it. */
static void test_every_other_end_takes_all_back(void **state)
{
    static const char endless[] =
        "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) SELECT max(i) FROM c";

    (void)state;
    for (int end = 0; end < 4; end++) {
        (void)write_ahead(&node, "UPDATE t SET id=id+1");
        (void)step(WIRE_STEP_BEGIN, "INSERT INTO t(n) VALUES(zeroblob(200000))");
        (void)next("PRAGMA auto_vacuum=FULL");
        commit_all(&node);
        if (end == 0)
            (void)step(WIRE_STEP_ROLLBACK, NULL);
        if (end == 1)
            assert_non_null(strstr(next("INSERT OR ROLLBACK INTO t(n) VALUES(1)"), "error UNIQUE"));
        if (end == 2)
            assert_int_equal(step_try(WIRE_STEP_CONTINUE, payload_make('r', ARRAY(endless)),
                                      env_now_ns(node.env) + 3 * ENV_MS_NS),
                             ERR_TIMEOUT);
        if (end == 3) {
            term_begin(&node);
        } else {
            assert_false(node.batch.in_transaction);
            assert_false(node.batch.has_entry);
        }
        assert_string_equal(values(), "1");
        (void)apply(&node, 'e', "VACUUM");
        assert_string_equal(row_of(&node, "PRAGMA auto_vacuum"), "0");
    }
}

static void test_a_refused_commit_leaves_the_transaction_open(void **state)
{
    (void)state;
    (void)apply(&node, 'e', "CREATE TABLE c(p REFERENCES t DEFERRABLE INITIALLY DEFERRED)");
    (void)step(WIRE_STEP_BEGIN, "INSERT INTO c VALUES(8)");
    assert_string_equal(commit("k"), "request error FOREIGN KEY constraint failed\n");
    assert_true(node.batch.in_transaction);
    (void)next("INSERT INTO t VALUES(8, 2)");
    assert_string_equal(commit("k"), "");
    assert_string_equal(values(), "1,2");
}

static void test_a_commit_with_a_key_can_be_repeated(void **state)
{
    (void)state;
    (void)step(WIRE_STEP_BEGIN, "INSERT INTO t(n) VALUES(2)");
    assert_string_equal(commit("k"), "");
    term_begin(&node);
    assert_string_equal(commit("k"), "note replayed 3\n");
    assert_false(last.aborted);
    (void)commit("unknown");
    assert_true(last.aborted);
    assert_string_equal(values(), "1,2");
}

/* Reads from one snapshot while another client writes, and then begins to write. */
static int upgrade(const char *read, const char *other)
{
    const char *sql[] = {"",  " -- nothing", read, "EXPLAIN SELECT 1", "SELECT * FROM nowhere",
                         read};
    struct db_reader *r;
    struct buf b, record;

    buf_init(&record, 1 << 20);
    assert_int_equal(db_reader_open(node.db, &r, &node.why), 0);
    for (size_t i = 0; i < 6; i++) {
        struct payload p = payload_make('r', &sql[i], 1);
        struct db_recording recording = {
            .replay = {.serial = (uint32_t)i + 1, .records = true, .seed = seed},
            .snapshot_wall_ns = 1650000000000000000};
        buf_init(&recording.receipt, 1024);
        const struct db_query q = {.payload = slice_of(p.bytes, p.len),
                                   .session.own = true,
                                   .step = &recording,
                                   .sink = &node.last.sink};
        assert_int_equal(db_query(r, &q, &node.why), 0);
        wire_record_append(&record, &q.session, q.payload, buf_slice(&recording.receipt));
        buf_fini(&recording.receipt);
        free(p.bytes);
        if (i == 0)
            (void)apply(&node, 'e', other);
    }
    db_reader_close(r);
    buf_init(&b, 1 << 20);
    wire_cmd_begin(&b, WIRE_CMD_REQUEST, 0, slice_of(NULL, 0));
    wire_cmd_record(&b, buf_slice(&record));
    buf_fini(&record);
    add_statement(&b, "UPDATE t SET n=n+10 WHERE id=7");
    assert_int_equal(wire_cmd_finish(&b), 0);
    return step_try(WIRE_STEP_BEGIN, payload_take(&b), 0);
}

static void test_what_it_has_read_must_not_change(void **state)
{
    static const char read[] = "SELECT n, random() FROM t WHERE id=7";

    (void)state;
    assert_int_equal(upgrade(read, "INSERT INTO t VALUES(8, 50)"), 0);
    assert_string_equal(node.last.text, "write 0 1\n");
    assert_string_equal(commit(""), "");
    assert_int_equal(upgrade(read, "UPDATE t SET n=12 WHERE id=7"), ERR_ABORTED);
    assert_false(node.batch.in_transaction);
    assert_string_equal(values(), "12,50");
}

/* SQLite's own count is that of the last statement on the writer, of any client. */
static void test_triggers_and_views_see_the_changes_of_their_client(void **state)
{
    (void)state;
    (void)apply(&node, 'e',
                "CREATE TABLE seen(c); CREATE VIEW v AS SELECT changes() AS c;"
                "CREATE TRIGGER g AFTER DELETE ON t BEGIN INSERT INTO seen VALUES(changes());"
                " INSERT INTO seen VALUES(changes()); END;"
                "INSERT INTO t(n) VALUES(2),(3),(4)");
    assert_non_null(strstr(step(WIRE_STEP_BEGIN, "SELECT c FROM v"), "row 0\n"));
    assert_string_equal(next("DELETE FROM t WHERE n=2"), "write 0 1\n");
    assert_non_null(strstr(next("SELECT total_changes()"), "row 3\n"));
    assert_string_equal(commit(""), "");
    assert_string_equal(apply(&node, 'e', "DELETE FROM t WHERE n=3"), "write 0 1\n");
    assert_string_equal(row_of(&node, "SELECT group_concat(c) FROM seen"), "0,1,0,1");
}

/* With the flag `transaction`. */
static struct payload atomic(const char *sql)
{
    struct buf b;

    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_REQUEST, WIRE_CMD_TRANSACTION, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    return payload_take(&b);
}

/* An insert into f succeeds, but its terms cannot be stored. */
static void full_text_table_break(void)
{
    if (sqlite3_libversion_number() >= 3055000) {
        print_message("since SQLite 3.55, a client cannot create an index on a shadow table\n");
        skip();
    }
    (void)apply(&node, 'e',
                "CREATE VIRTUAL TABLE f USING fts5(a); CREATE UNIQUE INDEX i ON f_idx((1))");
    (void)apply(&node, 'e', "INSERT INTO f VALUES('a')");
}

static void test_a_savepoint_that_fails_ends_the_transaction(void **state)
{
    (void)state;
    full_text_table_break();
    (void)step(WIRE_STEP_BEGIN, "INSERT INTO t(n) VALUES(2); INSERT INTO f VALUES('b')");
    assert_int_equal(step_try(WIRE_STEP_CONTINUE, atomic("INSERT INTO t(n) VALUES(3)"), 0), 0);
    assert_non_null(strstr(node.last.text, "constraint failed"));
    assert_false(node.batch.in_transaction);
    assert_string_equal(values(), "1");
}

static void test_in_a_batch_a_full_text_table_fails_its_own_write(void **state)
{
    const char *sql[] = {"INSERT INTO f VALUES('b')", "INSERT INTO t(n) VALUES(2),(abs(3))",
                         "INSERT INTO f VALUES('c')"};
    struct db_write writes[2];
    struct record results[2];

    (void)state;
    full_text_table_break();
    for (int round = 0; round < 2; round++) {
        struct payload p[] = {payload_make('r', &sql[2 * round], 1),
                              round ? atomic("INSERT INTO t(n) VALUES(4)")
                                    : payload_make('r', &sql[1], 1)};
        for (int i = 0; i < 2; i++) {
            record_init(&results[i]);
            writes[i] = (struct db_write){.payload = slice_of(p[i].bytes, p[i].len),
                                          .sink = &results[i].sink};
        }
        assert_int_equal(batch_propose(&node, writes, 2), 0);
        commit_all(&node);
        assert_non_null(strstr(results[0].text, "constraint failed"));
        for (int i = 0; i < 2; i++) {
            record_fini(&results[i]);
            free(p[i].bytes);
        }
    }
    assert_string_equal(values(), "1,2,3,4");
}

static void test_a_failed_request_with_the_flag_transaction_has_no_effect(void **state)
{
    (void)state;
    (void)step(WIRE_STEP_BEGIN, "SAVEPOINT a");
    assert_int_equal(
        step_try(WIRE_STEP_CONTINUE, atomic("ROLLBACK TO a; INSERT INTO t(n) VALUES(2); bad"), 0),
        0);
    assert_string_equal(commit(""), "");
    (void)apply_payload(&node, atomic("INSERT INTO t(n) VALUES(3); COMMIT TRANSACTION begin; bad"),
                        false);
    assert_string_equal(values(), "1");
}

static void test_statements_of_other_clients_are_not_shown(void **state)
{
    (void)state;
    assert_non_null(strstr(apply(&node, 'r', "SELECT sql FROM sqlite_stmt"), "not supported"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_a_client_sees_its_writes_and_others_do_not),
        TEST(test_schemas_savepoints_and_temporary_tables),
        TEST(test_triggers_and_views_see_the_changes_of_their_client),
        TEST(test_no_control_statement_ends_the_transaction),
        TEST(test_every_other_end_takes_all_back),
        TEST(test_a_refused_commit_leaves_the_transaction_open),
        TEST(test_a_commit_with_a_key_can_be_repeated),
        TEST(test_what_it_has_read_must_not_change),
        TEST(test_a_savepoint_that_fails_ends_the_transaction),
        TEST(test_in_a_batch_a_full_text_table_fails_its_own_write),
        TEST(test_a_failed_request_with_the_flag_transaction_has_no_effect),
        TEST(test_statements_of_other_clients_are_not_shown),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
