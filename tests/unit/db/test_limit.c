/* test_limit.c — a write that reaches a limit of time, memory or disk space changes nothing. */
#include "db_fixture.h"
#include "db_int.h"

#define ENDLESS "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) "

static struct node_db node;

static void open_node(bool on_disk)
{
    struct db_config config = config_default();

    config.on_disk = on_disk;
    config.cache_pages = 10;
    config.temp_dir = "n";
    node_db_init(&node, 1, &config);
    (void)apply(&node, 'e', "CREATE TABLE t(x); INSERT INTO t VALUES(1)");
}

static int set_up(void **state)
{
    (void)state;
    open_node(false);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    node_db_fini(&node);
    return 0;
}

static struct db_limit soon(void)
{
    return (struct db_limit){.deadline_ns = env_now_ns(node.env) + 3 * ENV_MS_NS};
}

/* The next entry shows what the write has left on the tip. */
static void expect_refused(int rc, struct payload p, struct db_limit limit)
{
    const struct db_state before = state_of(&node);

    assert_int_equal(write_with(&node, p, &(struct db_write){.limit = limit}), rc);
    assert_string_not_equal(node.why.text, "");
    assert_false(node.batch.has_entry);
    assert_string_equal(apply(&node, 'r', "SELECT count(*) AS n FROM t"),
                        "columns n:\nrow 1\nend\n");
    const struct db_state after = state_of(&node);
    assert_int_equal(after.checksum, before.checksum);
    assert_int_equal(wire_settings_pack(after.settings), wire_settings_pack(before.settings));
}

static void test_no_form_of_an_endless_write_passes(void **state)
{
    static const char *const forms[][4] = {
        {"INSERT INTO t VALUES(2)", ENDLESS "UPDATE t SET x=(SELECT max(i) FROM c)"},
        {"BEGIN; " ENDLESS "INSERT INTO t SELECT i FROM c; COMMIT"},
        {"BEGIN", ENDLESS "INSERT INTO t SELECT i FROM c", "COMMIT"},
        {"SAVEPOINT a; " ENDLESS "INSERT INTO t SELECT i FROM c; RELEASE a"},
        {"BEGIN; DELETE FROM t; ROLLBACK",
         ENDLESS "INSERT INTO t SELECT i FROM c WHERE EXISTS(SELECT 1 FROM t)"},
        {"PRAGMA user_version=7", ENDLESS "INSERT INTO t SELECT i FROM c"},
        {"PRAGMA user_version=7; " ENDLESS "INSERT INTO t SELECT i FROM c"},
        {"ANALYZE", ENDLESS "INSERT INTO t SELECT i FROM c"},
        {"VACUUM", ENDLESS "INSERT INTO t SELECT i FROM c"},
        {"REINDEX", ENDLESS "INSERT INTO t SELECT i FROM c"},
        {"CREATE VIRTUAL TABLE f USING fts5(x)", ENDLESS "INSERT INTO f SELECT i FROM c"},
        {"PRAGMA recursive_triggers=ON", "INSERT INTO loop VALUES(1)"},
        {"EXPLAIN PRAGMA recursive_triggers=ON", "INSERT INTO loop VALUES(1)"},
        {"PRAGMA user_version=7",
         ENDLESS "SELECT max(i) FROM c WHERE (SELECT * FROM pragma_user_version)"},
        {"PRAGMA foreign_keys='off'; CREATE TABLE k(a REFERENCES missing); INSERT INTO k "
         "VALUES(1);" ENDLESS "SELECT max(i) FROM c"},
        {"CREATE TABLE copy AS " ENDLESS "SELECT i FROM c"},
        {"EXPLAIN SELECT 1", ENDLESS "SELECT max(i) FROM c"},
    };

    (void)state;
    (void)apply_many(&node, 'e',
                     ARRAY("CREATE TABLE loop(x)",
                           "CREATE TRIGGER again AFTER INSERT ON loop BEGIN DELETE FROM loop; "
                           "INSERT INTO loop " ENDLESS "SELECT i FROM c; END"));
    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        size_t count = 0;
        while (count < 4 && forms[i][count])
            count++;
        expect_refused(ERR_TIMEOUT, payload_make('e', forms[i], count), soon());
    }
    expect_refused(ERR_TIMEOUT, payload_make('E', forms[0], 2), soon());
}

/* The key of a refused request is as unknown as before: its retry is executed. */
static void test_a_refused_request_leaves_no_key(void **state)
{
    const struct slice key = slice_str("k");

    (void)state;
    expect_refused(ERR_TIMEOUT,
                   payload_make_keyed('e', key, ARRAY(ENDLESS "INSERT INTO t SELECT i FROM c")),
                   soon());
    assert_string_equal(
        apply_payload(&node, payload_make_keyed('e', key, ARRAY("INSERT INTO t VALUES(1)")), false),
        "write 2 1\n");
}

/* SQLite counts the steps of a statement over all its executions. So the limit sometimes interrupts
 * an internal statement. */
static void test_a_canceled_write_is_never_a_machine_failure(void **state)
{
    const atomic_bool canceled = true;
    const struct db_limit limit = {.canceled = &canceled, .deadline_ns = soon().deadline_ns};

    (void)state;
    /* Whether the writes below interrupt an internal statement depends on their step counts. */
    assert_int_equal(db_machine_code(SQLITE_INTERRUPT), ERR_CANCELED);
    expect_refused(ERR_CANCELED, payload_make('e', ARRAY(ENDLESS "INSERT INTO t SELECT i FROM c")),
                   limit);
    for (int i = 0; i < 400; i++)
        expect_refused(ERR_CANCELED, payload_make('E', ARRAY("INSERT INTO t VALUES(2)")), limit);
    /* These limits are reached only after the write has started. */
    for (int i = 0; i < 1000; i++) {
        struct db_write w = {.limit.deadline_ns = env_now_ns(node.env) + 1};
        int rc = write_with(&node, payload_make('E', ARRAY("UPDATE t SET x = x + 1")), &w);
        assert_true(rc == 0 || rc == ERR_TIMEOUT);
        commit_all(&node);
    }
}

static void test_a_long_write_does_not_fail_those_before_it(void **state)
{
    const char *sql[] = {"INSERT INTO t VALUES(2)", ENDLESS "SELECT max(i) FROM c"};
    struct payload p[2];
    struct record results[2];
    struct db_write w[2];

    (void)state;
    for (int i = 0; i < 2; i++) {
        p[i] = payload_make('e', &sql[i], 1);
        record_init(&results[i]);
        w[i] =
            (struct db_write){.payload = slice_of(p[i].bytes, p[i].len), .sink = &results[i].sink};
    }
    assert_int_equal(batch_propose(&node, w, 2), 0);
    assert_int_equal(node.batch.done, 1);
    assert_string_equal(results[0].text, "write 2 1\n");
    commit_all(&node);
    assert_string_equal(row_of(&node, "SELECT group_concat(x) FROM t"), "1,2");
    for (int i = 0; i < 2; i++) {
        record_fini(&results[i]);
        free(p[i].bytes);
    }
}

#define LARGE ENDLESS "INSERT INTO t SELECT zeroblob(1000000) FROM c LIMIT 20"

static void test_a_write_has_a_limit_of_memory(void **state)
{
    const struct db_limit none = {.deadline_ns = 0};

    (void)state;
    node.db->config.memory = mem_plan_of(32 * 1024 * 1024);
    expect_refused(ERR_TOO_BIG, payload_make('e', ARRAY("BEGIN; DELETE FROM t; COMMIT", LARGE)),
                   none);
    expect_refused(ERR_TOO_BIG, payload_make('e', ARRAY("SELECT hex(zeroblob(20000000))")), none);
    node_db_fini(&node);
    open_node(true); /* changed pages leave the cache */
    node.db->config.memory = mem_plan_of(32 * 1024 * 1024);
    assert_string_equal(apply(&node, 'e', LARGE), "write 21 20\n");
}

static void test_the_steps_of_a_transaction_share_the_limit(void **state)
{
    int rc = 0;

    (void)state;
    node.db->config.memory = mem_plan_of(32 * 1024 * 1024);
    for (int i = 0; rc == 0 && i < 100; i++) {
        char savepoint[300000] = "SAVEPOINT ";
        memset(savepoint + strlen(savepoint), 'a', sizeof(savepoint) - 20);
        rc = write_with(
            &node, payload_make('r', ARRAY(savepoint)),
            &(struct db_write){.step = i ? WIRE_STEP_CONTINUE : WIRE_STEP_BEGIN, .transaction = 5});
    }
    assert_int_equal(rc, ERR_TOO_BIG);
}

/* Otherwise no write would ever succeed again. */
static void test_an_index_that_cannot_be_rebuilt_blocks_no_write(void **state)
{
    (void)state;
    (void)apply(&node, 'e', "CREATE INDEX large ON t(zeroblob(20000000) || x); CREATE TABLE u(x)");
    node.db->config.memory = mem_plan_of(32 * 1024 * 1024);
    node.db->build++;
    assert_string_equal(apply(&node, 'e', "INSERT INTO u VALUES(1)"), "write 1 1\n");
    assert_false(state_of(&node).needs_reindex);
}

static void test_another_build_changes_no_index_that_agrees(void **state)
{
    (void)state;
    (void)apply(&node, 'e', "CREATE TABLE u(x); CREATE INDEX i ON u(-x)");
    (void)apply(&node, 'e', "INSERT INTO u VALUES(1), (3), (2)"); /* REINDEX would sort the cells */
    const uint64_t sum = state_of(&node).main_sum;
    node.db->build++;
    (void)apply(&node, 'e', "SELECT 1");
    assert_int_equal(state_of(&node).main_sum, sum);
    assert_false(state_of(&node).needs_reindex);
}

/* The pages of a write must also fit into the log and into the next snapshot. */
static void test_a_write_has_a_limit_of_disk_space(void **state)
{
    static const uint64_t space[] = {100000, 40000000};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        node_db_fini(&node);
        open_node(true);
        sim_disk_config(node.disk)->quota_bytes = sim_disk_used_bytes(node.disk) + space[i];
        expect_refused(ERR_NOSPC, payload_make('e', ARRAY("BEGIN; DELETE FROM t; COMMIT", LARGE)),
                       (struct db_limit){.deadline_ns = 0});
    }
}

static void test_a_client_cannot_release_the_internal_savepoint(void **state)
{
    (void)state;
    assert_string_equal(apply(&node, 'E', "SAVEPOINT a; RELEASE rq_entry"),
                        "error savepoint names with rq_entry are reserved\n");
}

static void test_cached_statements_have_a_limit_of_memory(void **state)
{
    enum { SQL_BYTES = 1024 * 1024, COPIES = 3 }; /* our text, that of SQLite, and the literal */
    char *sql = malloc(SQL_BYTES + 100);

    (void)state;
    for (int i = 0; i < 6; i++) {
        (void)sprintf(sql, "DELETE FROM t WHERE x='%0*d'", SQL_BYTES, i);
        (void)apply(&node, 'e', sql);
    }
    assert_in_range(node.db->writer.stmts.count, 1,
                    LIMIT_STATEMENT_CACHE_BYTES / COPIES / SQL_BYTES);
    free(sql);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_no_form_of_an_endless_write_passes),
        TEST(test_a_refused_request_leaves_no_key),
        TEST(test_a_canceled_write_is_never_a_machine_failure),
        TEST(test_a_long_write_does_not_fail_those_before_it),
        TEST(test_a_write_has_a_limit_of_memory),
        TEST(test_the_steps_of_a_transaction_share_the_limit),
        TEST(test_an_index_that_cannot_be_rebuilt_blocks_no_write),
        TEST(test_another_build_changes_no_index_that_agrees),
        TEST(test_cached_statements_have_a_limit_of_memory),
        TEST(test_a_write_has_a_limit_of_disk_space),
        TEST(test_a_client_cannot_release_the_internal_savepoint),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
