/* test_idempotency.c — a request with an idempotency key is applied once. Its retry gets the first
 * outcome in any batch, after a restart and on every node. Only the log determines which keys are
 * stored and for how long. */
#include "db_fixture.h"
#include "db_int.h"
#include <rq/db/keys.h>

enum { HOUR_S = 3600 };

static struct node_db node;

static int open_node(void **state)
{
    struct db_config c = config_default();

    (void)state;
    library_once();
    node_db_init(&node, 1, &c);
    apply(&node, 'e', "CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT UNIQUE)");
    return 0;
}

static int close_node(void **state)
{
    (void)state;
    node_db_fini(&node);
    return 0;
}

static struct payload keyed(const char *key, int64_t wall_s, char kind, const char *const *sql,
                            size_t count)
{
    env_sim_wall_set(node.env, wall_s * 1000000000);
    db_keys_time_set(node.db, wall_s * 1000000000, wall_s * 1000000000);
    return payload_make_keyed(kind, slice_str(key), sql, count);
}

static const char *once_many(const char *key, char kind, const char *const *sql, size_t count)
{
    return apply_payload(&node, keyed(key, 1000, kind, sql, count), false);
}

static const char *once(const char *key, char kind, const char *sql)
{
    return once_many(key, kind, &sql, 1);
}

static const char *once_at(int64_t wall_s, const char *key, const char *sql)
{
    return apply_payload(&node, keyed(key, wall_s, 'e', &sql, 1), false);
}

static int64_t count_rows(void)
{
    const char *reported = apply(&node, 'r', "SELECT count(*) FROM t");
    return strtoll(strstr(reported, "row ") + 4, NULL, 10);
}

static void test_retry_gets_the_first_outcome_and_writes_nothing(void **state)
{
    (void)state;
    assert_string_equal(once("k", 'e', "INSERT INTO t(v) VALUES(?)" US "ta"), "write 1 1\n");
    apply(&node, 'e', "INSERT INTO t(v) VALUES('between')");
    assert_string_equal(once("k", 'e', "INSERT INTO t(v) VALUES(?)" US "ta"),
                        "note replayed 3\nwrite 1 1\n");
    assert_string_equal(once("k", 'e', "INSERT INTO t(v) VALUES(?)" US "ta"),
                        "note replayed 3\nwrite 1 1\n");
    assert_int_equal(count_rows(), 2);
}

static bool is_qualified;

static void columns_note(struct db_sink *s, const struct db_columns *c)
{
    (void)s;
    is_qualified = slice_equal_str(c->names[0], "t.v");
}

static void test_names_are_qualified_or_the_retry_fails(void **state)
{
    static const struct db_sink_ops ops = {.columns = columns_note};
    const struct slice name = slice_str("v"), table = slice_str("t");
    const struct db_columns c = {.count = 1, .names = &name, .decltypes = &name, .tables = &table};
    struct db_sink client = {.ops = &ops};
    struct db_outcome_record record;
    struct slice outcome;
    bool fired = true;

    (void)state;
    db_outcome_init(&record);
    struct db_sink *sink = db_outcome_begin(&record, &(struct db_write){.sink = &client});
    sink->ops->columns(sink, &c);
    assert_int_equal(db_outcome_end(&record, UINT64_MAX, &outcome), 0);
    for (unsigned long k = 1; fired; k++) {
        mem_fault_arm(k);
        int rc = db_outcome_replay(outcome, 3, &client, true);
        fired = mem_fault_fired();
        mem_fault_arm(0);
        assert_true(rc == 0 ? is_qualified : fired && rc == ERR_NOMEM);
    }
    db_outcome_fini(&record);
}

/* Other entries precede each write, so its index is higher than its commit number. */
static void test_retry_gets_the_index_of_the_entry(void **state)
{
    static const char *const keys[] = {"a", "b", "c"};
    char expected[3][64];

    (void)state;
    for (int i = 0; i < 3; i++) {
        propose(&node, (struct payload){NULL, 0});
        once(keys[i], 'e', "");
        snprintf(expected[i], sizeof(expected[i]), "note replayed %d\n", (int)node.applied);
        for (int k = 0; k <= i; k++)
            assert_string_equal(once(keys[k], 'e', ""), expected[k]);
        term_begin(&node);
        assert_string_equal(once(keys[i], 'e', ""), expected[i]);
    }
}

static void test_errors_and_rows_are_outcomes_too(void **state)
{
    (void)state;
    const char *first =
        "write 1 1\ncolumns id:INTEGER,v:TEXT,x:\nrow 2|b|1.5r\nrow 3|\xc3\xbc|1.5r\nend\n"
        "error UNIQUE constraint failed: t.v\nblank\ncolumns r:\nrow null\nend\n";
    char again[400];
    const char *const sql[] = {"INSERT INTO t(v) VALUES('a')",
                               "INSERT INTO t(v) VALUES('b'),('\xc3\xbc') RETURNING *, 1.5 AS x",
                               "INSERT INTO t(v) VALUES('a')", "-- nothing", "SELECT NULL AS r"};

    assert_string_equal(once_many("k", 'r', sql, 5), first);
    snprintf(again, sizeof(again), "note replayed 3\n%s", first);
    assert_string_equal(once_many("k", 'r', sql, 5), again);
    assert_string_equal(once("q", 'r', "SELECT * FROM nowhere"), "error no such table: nowhere\n");
    assert_string_equal(once("q", 'r', "SELECT * FROM nowhere"),
                        "note replayed 5\nerror no such table: nowhere\n");
    assert_string_equal(once("b", 'e', "BEGIN"), "request error " DB_UNENDED_TEXT "\n");
    assert_string_equal(once("b", 'e', "BEGIN"),
                        "note replayed 7\nrequest error " DB_UNENDED_TEXT "\n");
    assert_string_equal(once("empty", 'e', ""), "");
    assert_string_equal(once("empty", 'e', ""), "note replayed 9\n");
}

static void test_another_request_under_the_key_is_refused(void **state)
{
    static const char refused[] =
        "note key reused 3\nrequest error idempotency key was used for a different request\n";

    (void)state;
    once("k", 'e', "INSERT INTO t(v) VALUES(?)" US "ta");
    assert_string_equal(once("k", 'e', "INSERT INTO t(v) VALUES(?)" US "tb"), refused);
    assert_string_equal(once("k", 'E', "INSERT INTO t(v) VALUES(?)" US "ta"), refused);
    assert_string_equal(once("k", 'r', "INSERT INTO t(v) VALUES(?)" US "ta"), refused);
    assert_string_equal(once("k", 'e', "INSERT INTO t(v) VALUES(?)" US "ba"), refused);
    assert_string_equal(once("K", 'e', "INSERT INTO t(v) VALUES(?)" US "tc"), "write 2 1\n");
    assert_int_equal(count_rows(), 2);
}

/* The options of the first client must not determine the result of a retry. */
static void test_each_client_gets_the_names_it_requests(void **state)
{
    const char *sql = "SELECT v, 1 AS one FROM t";

    (void)state;
    assert_string_equal(apply_payload(&node, keyed("k", 1, 'r', &sql, 1), true),
                        "columns t.v:TEXT,one:\nend\n");
    assert_string_equal(apply_payload(&node, keyed("k", 2, 'r', &sql, 1), false),
                        "note replayed 3\ncolumns v:TEXT,one:\nend\n");
    assert_string_equal(apply_payload(&node, keyed("k", 3, 'r', &sql, 1), true),
                        "note replayed 3\ncolumns t.v:TEXT,one:\nend\n");
}

static void test_too_large_an_outcome_is_reported_by_its_index(void **state)
{
    static const char lost[] =
        "note replayed 3\n"
        "request error the request was executed at index 3; its response was too large to store, "
        "so check whether its statements have succeeded\n";
    const char *sql =
        "INSERT INTO t(v) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n"
        " WHERE i<300) SELECT i||hex(zeroblob(200)) FROM n RETURNING v";

    (void)state;
    assert_true(strlen(once("k", 'e', sql)) > LIMIT_KEY_OUTCOME_BYTES);
    assert_string_equal(once("k", 'e', sql), lost);
    assert_int_equal(count_rows(), 300);
}

/* A client that accepts no more rows does not change the stored outcome. */
static void test_full_client_leaves_the_record_whole(void **state)
{
    const char *sql = "INSERT INTO t(v) VALUES('a'),('b'),('c') RETURNING v";

    (void)state;
    node.last.rows_max = 1;
    assert_string_equal(once("k", 'e', sql), "columns v:TEXT\nrow a\nend\n");
    node.last.rows_max = 0;
    assert_string_equal(once("k", 'e', sql),
                        "note replayed 3\ncolumns v:TEXT\nrow a\nrow b\nrow c\nend\n");
}

/* ---- batches and replicas -------------------------------------------------------------------- */

struct step {
    const char *key, *sql;
};
static const struct step steps[] = {
    {"", "CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)"},
    {"a", "INSERT INTO t(v) VALUES('a')"},
    {"a", "INSERT INTO t(v) VALUES('a')"},
    {"b", "INSERT INTO t(v) VALUES('b') RETURNING id"},
    {"", "INSERT OR ROLLBACK INTO t(v) VALUES('a')"}, /* the batch is done again */
    {"b", "INSERT INTO t(v) VALUES('b') RETURNING id"},
    {"a", "INSERT INTO t(v) VALUES('x')"},
    {"c", "INSERT OR ROLLBACK INTO t(v) VALUES('a')"},
    {"c", "INSERT OR ROLLBACK INTO t(v) VALUES('a')"},
};
enum { STEPS = sizeof(steps) / sizeof(steps[0]) };

static void run_steps(struct node_db *n, uint32_t at_once, struct record *reported)
{
    struct payload p[STEPS];

    for (uint32_t i = 0; i < STEPS; i++)
        p[i] = keyed(steps[i].key, 5000 + i, 'e', &steps[i].sql, 1);
    apply_in_batches(n, p, STEPS, at_once, reported);
}

static void test_results_are_the_same_in_any_batch(void **state)
{
    static const struct {
        uint32_t at_once, cache;
        bool on_disk;
    } ways[] = {{1, 0, false}, {2, 3, true}, {STEPS, 100, false}};
    struct record first[STEPS], reported[STEPS];

    (void)state;
    for (size_t w = 0; w < sizeof(ways) / sizeof(ways[0]); w++) {
        struct db_config c = config_default();
        struct node_db n;
        c.statement_cache = ways[w].cache;
        c.on_disk = ways[w].on_disk;
        node_db_init(&n, 10 + w, &c);
        run_steps(&n, ways[w].at_once, w ? reported : first);
        assert_true(ways[w].at_once < STEPS || state_of(&n).batches_redone > 0);
        for (uint32_t i = 0; w && i < STEPS; i++) {
            assert_true(results_equal(reported[i].text, first[i].text));
            record_fini(&reported[i]);
        }
        node_db_fini(&n);
    }
    assert_string_equal(first[2].text, "note replayed 3\nwrite 1 1\n");
    assert_string_equal(first[5].text, "note replayed 5\ncolumns id:INTEGER\nrow 2\nend\n");
    assert_string_equal(
        first[6].text,
        "note key reused 3\nrequest error idempotency key was used for a different request\n");
    assert_string_equal(first[8].text, "note replayed 9\nerror UNIQUE constraint failed: t.v\n");
    for (uint32_t i = 0; i < STEPS; i++)
        record_fini(&first[i]);
}

/* The keys come with the log, and with nothing else. */
static void test_the_next_leader_has_the_keys_of_committed_entries(void **state)
{
    const char *sql = "INSERT INTO t(v) VALUES(NULL)";
    struct db_write w = {.sink = NULL};

    (void)state;
    once("kept", 'e', sql);
    assert_int_equal(write_with(&node, keyed("lost", 1000, 'e', &sql, 1), &w), 0);
    assert_int_equal(write_with(&node, keyed("lost", 1000, 'e', &sql, 1), &w), 0);
    assert_string_equal(node.last.text, "note replayed 4\nwrite 2 1\n");
    struct db *leader = node.db;
    node.db = node.follower->db;
    node.follower->db = leader;
    term_begin(&node);
    env_sim_wall_set(node.follower->env, 1000 * INT64_C(1000000000));
    assert_string_equal(once("kept", 'e', sql), "note replayed 3\nwrite 1 1\n");
    assert_string_equal(once("lost", 'e', sql), "write 2 1\n");
    node.follower->db = node.db;
    node.db = leader;
}

static void test_write_without_a_key_leaves_the_second_file_alone(void **state)
{
    (void)state;
    const struct db_files *f = &node.db->keys.files;
    const uint64_t frames = db_wal_tip(f).frames;

    for (int i = 0; i < 50; i++)
        apply(&node, 'e', "INSERT INTO t(v) VALUES(hex(randomblob(100)))");
    assert_int_equal(db_wal_tip(f).frames, frames);
    once("k", 'e', "INSERT INTO t(v) VALUES('a')");
    assert_true(db_wal_tip(f).frames > frames);
}

static void test_users_cannot_see_the_keys(void **state)
{
    (void)state;
    once("k", 'e', "INSERT INTO t(v) VALUES('a')");
    assert_string_equal(apply(&node, 'r', "SELECT name FROM sqlite_schema WHERE type='table'"),
                        "columns name:TEXT\nrow t\nend\n");
    assert_string_equal(apply(&node, 'r', "SELECT * FROM seen"), "error no such table: seen\n");
    assert_string_equal(apply(&node, 'e', "ATTACH 'n/db.sqlite-keys' AS k"),
                        "error ATTACH is not supported\n");
}

static void test_second_files_wal_stays_bounded(void **state)
{
    char key[20];

    (void)state;
    for (int i = 0; i < 800; i++) {
        snprintf(key, sizeof(key), "key %d", i);
        once(key, 'e', "SELECT 1");
    }
    assert_true(db_files_wal_bytes(&node.db->keys.files) < 2 * node.config.wal_limit_bytes);
    assert_true(db_files_main_bytes(&node.db->keys.files) > 10 * 4096);
}

/* ---- expiry ---------------------------------------------------------------------------------- */

static const char insert_null[] = "INSERT INTO t(v) VALUES(NULL)";

static bool replayed(const char *reported)
{
    return strncmp(reported, "note replayed", 13) == 0;
}

static void test_key_expires_after_a_day(void **state)
{
    (void)state;
    once_at(1000, "a", insert_null);
    assert_true(replayed(once_at(1000 + 24 * HOUR_S, "a", insert_null)));
    assert_false(replayed(once_at(1001 + 24 * HOUR_S, "a", insert_null)));
    assert_true(replayed(once_at(1002 + 24 * HOUR_S, "a", insert_null)));
    assert_int_equal(node.db->writer.state.keys.count, 1);
    assert_int_equal(count_rows(), 2);
}

/* A leader with a slow clock does not extend the lifetime of keys or restore expired keys. */
static void test_clock_that_goes_back_does_not_bring_keys_back(void **state)
{
    (void)state;
    once_at(1000, "a", insert_null);
    once_at(1001 + 24 * HOUR_S, "b", insert_null);
    assert_int_equal(node.db->writer.state.keys.count, 1);
    assert_false(replayed(once_at(1000, "a", insert_null)));
    assert_true(replayed(once_at(2000 + 24 * HOUR_S, "a", insert_null)));
    /* recorded at the newest clock, not at its own */
    assert_true(replayed(once_at(1000 + 48 * HOUR_S, "a", insert_null)));
    once_at(INT64_MIN / 1000000000 + 100, "c", insert_null);
    assert_true(replayed(once_at(INT64_MAX / 1000000000 - 100, "c", insert_null)) == false);
}

static const char *once_between(int64_t earliest_s, int64_t latest_s, const char *key)
{
    const char *sql = insert_null;
    const struct payload payload = keyed(key, latest_s, 'e', &sql, 1);

    db_keys_time_set(node.db, earliest_s * 1000000000, latest_s * 1000000000);
    return apply_payload(&node, payload, false);
}

static void test_uncertain_time_affects_no_other_key(void **state)
{
    (void)state;
    once_between(0, 1000, "before");
    once_between(1000, 720 * HOUR_S, "during");
    assert_true(replayed(once_between(1000, 720 * HOUR_S, "before")));
    once_at(1000, "after", insert_null);
    assert_true(replayed(once_at(1000 + 24 * HOUR_S, "before", insert_null)));
    assert_false(replayed(once_at(1001 + 24 * HOUR_S, "after", insert_null)));
    assert_true(replayed(once_at(744 * HOUR_S, "during", insert_null)));
}

static void test_few_keys_expire_at_a_time(void **state)
{
    char key[20];

    (void)state;
    for (int i = 0; i < 30; i++) {
        snprintf(key, sizeof(key), "old %d", i);
        once_at(1000, key, insert_null);
    }
    once_at(1000 + 30 * HOUR_S, "new 1", insert_null);
    assert_int_equal(node.db->writer.state.keys.count, 30 - 8 + 1);
    /* one that is too old, but still in the file, is not known either */
    assert_false(replayed(once_at(1000 + 30 * HOUR_S, "old 29", insert_null)));
    for (int i = 2; i < 5; i++) {
        snprintf(key, sizeof(key), "new %d", i);
        once_at(1000 + 30 * HOUR_S, key, insert_null);
    }
    assert_int_equal(node.db->writer.state.keys.count, 5);
}

static void test_oldest_keys_are_evicted(void **state)
{
    char key[20];

    (void)state;
    node.db->keys.limit.count = 5;
    for (int i = 0; i < 9; i++) {
        snprintf(key, sizeof(key), "%d", i);
        once_at(1000, key, insert_null);
    }
    assert_int_equal(node.db->writer.state.keys.count, 5);
    assert_true(replayed(once_at(1000, "4", insert_null)));
    assert_false(replayed(once_at(1000, "3", insert_null)));
    assert_false(replayed(once_at(1000, "4", insert_null)));
}

static void test_stored_outcomes_have_a_byte_limit(void **state)
{
    const char *rows = "SELECT hex(zeroblob(400))";

    (void)state;
    node.db->keys.limit.bytes = 2500;
    for (int i = 0; i < 20; i++) {
        char key[20];
        snprintf(key, sizeof(key), "%d", i);
        once(key, 'r', i % 2 ? rows : "SELECT 1");
        assert_true(node.db->writer.state.keys.bytes <= 2500);
    }
    assert_true(replayed(once("19", 'r', rows)));
    assert_true(replayed(once("16", 'r', "SELECT 1")));
    assert_false(replayed(once("13", 'r', rows)));
}

static void test_cached_counts_match_the_file(void **state)
{
    sqlite3_stmt *s;
    char key[20];

    (void)state;
    node.db->keys.limit.count = 7;
    for (int i = 0; i < 25; i++) {
        snprintf(key, sizeof(key), "%d", i % 11);
        once_at(1000 + i * 4 * HOUR_S - i % 3 * HOUR_S, key,
                "INSERT INTO t(v) VALUES('a') RETURNING *");
    }
    struct db_idempotency_keys *k = &node.db->keys;
    assert_int_equal(
        sqlite3_prepare_v2(k->conn,
                           "SELECT count(*), sum(length(outcome)), max(wall),"
                           " (SELECT wall FROM seen ORDER BY row DESC LIMIT 1) FROM seen",
                           -1, &s, NULL),
        0);
    assert_int_equal(sqlite3_step(s), SQLITE_ROW);
    assert_int_equal(sqlite3_column_int64(s, 0), k->sum->count);
    assert_int_equal(sqlite3_column_int64(s, 1), k->sum->bytes);
    assert_int_equal(sqlite3_column_int64(s, 2), k->sum->wall_ns);
    assert_int_equal(sqlite3_column_int64(s, 3), k->sum->wall_ns);
    sqlite3_finalize(s);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, open_node, close_node)
    const struct CMUnitTest tests[] = {
        TEST(test_retry_gets_the_first_outcome_and_writes_nothing),
        TEST(test_retry_gets_the_index_of_the_entry),
        TEST(test_names_are_qualified_or_the_retry_fails),
        TEST(test_errors_and_rows_are_outcomes_too),
        TEST(test_another_request_under_the_key_is_refused),
        TEST(test_each_client_gets_the_names_it_requests),
        TEST(test_too_large_an_outcome_is_reported_by_its_index),
        TEST(test_full_client_leaves_the_record_whole),
        TEST(test_results_are_the_same_in_any_batch),
        TEST(test_the_next_leader_has_the_keys_of_committed_entries),
        TEST(test_write_without_a_key_leaves_the_second_file_alone),
        TEST(test_users_cannot_see_the_keys),
        TEST(test_second_files_wal_stays_bounded),
        TEST(test_key_expires_after_a_day),
        TEST(test_clock_that_goes_back_does_not_bring_keys_back),
        TEST(test_uncertain_time_affects_no_other_key),
        TEST(test_few_keys_expire_at_a_time),
        TEST(test_oldest_keys_are_evicted),
        TEST(test_stored_outcomes_have_a_byte_limit),
        TEST(test_cached_counts_match_the_file),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
