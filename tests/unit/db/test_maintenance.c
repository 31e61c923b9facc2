/* test_maintenance.c — tests the leader's automatic VACUUM and ANALYZE, and what every node records
 * about them. */
#include "db_replicas.h"

#include <rq/db/statistics.h>

static const char *maintenance(struct node_db *n, const char *sql)
{
    return apply_many(n, 'u', &sql, 1);
}

static void rows_make(struct node_db *n)
{
    (void)apply(n, 'e', "CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
    (void)apply(n, 'e', "CREATE INDEX i ON t(v)");
    (void)apply(n, 'e',
                "INSERT INTO t(v) WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i+1 FROM n "
                "WHERE i<4999) SELECT CASE WHEN i<2500 THEN i ELSE 9999 END FROM n");
}

static void test_the_last_time_is_known_and_nothing_counts_as_changed(void **state)
{
    struct db_config c = config_default();
    struct node_db n;

    (void)state;
    library_once();
    node_db_init(&n, 5, &c);
    assert_int_equal(state_of(&n).maintenance.first_wall_ns, 0);
    rows_make(&n);
    struct db_state before = state_of(&n);
    assert_true(before.maintenance.first_wall_ns > 0);
    assert_int_equal(before.maintenance.vacuum.index, 0);
    (void)maintenance(&n, DB_MAINTENANCE_VACUUM);
    (void)maintenance(&n, DB_MAINTENANCE_OPTIMIZE);
    struct db_state after = state_of(&n);
    assert_int_equal(after.maintenance.first_wall_ns, before.maintenance.first_wall_ns);
    assert_int_equal(after.maintenance.vacuum.index, before.applied_index + 1);
    assert_int_equal(after.maintenance.optimize.index, before.applied_index + 2);
    assert_int_equal(after.maintenance.optimize.wall_ns, after.entry_wall_ns);
    assert_int_equal(after.changed_index, before.changed_index);
    assert_int_equal(after.counters.vacuums.done, 1);
    assert_int_equal(after.counters.optimizes.done, 1);
    assert_int_equal(after.counters.optimizes.failed, 0);
    node_db_fini(&n);
}

static void test_a_snapshot_stores_the_last_time(void **state)
{
    static struct fake_store fake_store;
    struct db_config c = config_default();
    struct node_db n;

    (void)state;
    node_db_init(&n, 5, &c);
    rows_make(&n);
    (void)maintenance(&n, DB_MAINTENANCE_VACUUM);
    (void)maintenance(&n, DB_MAINTENANCE_OPTIMIZE);
    struct db_maintenance before = state_of(&n).maintenance;
    node_db_restart(&n, &fake_store);
    struct db_maintenance after = state_of(&n).maintenance;
    assert_int_equal(after.first_wall_ns, before.first_wall_ns);
    assert_int_equal(after.vacuum.wall_ns, before.vacuum.wall_ns);
    assert_int_equal(after.vacuum.index, before.vacuum.index);
    assert_int_equal(after.optimize.wall_ns, before.optimize.wall_ns);
    assert_int_equal(after.optimize.index, before.optimize.index);
    node_db_fini(&n);
    fake_store_fini(&fake_store);
}

static struct buf gathered(struct node_db *n, struct db_statistics_order order)
{
    struct buf payload;

    buf_init(&payload, LIMIT_ENTRY_BYTES);
    assert_int_equal(db_statistics_gather(n->db, &order, &payload, &n->why), 0);
    return payload;
}

/* Returns false if there is nothing to store. */
static bool store(struct node_db *n, struct buf payload)
{
    if (buf_len(&payload) == 0)
        return false;
    assert_null(strstr(apply_payload(n, payload_take(&payload), false), "error"));
    return true;
}

static bool check(struct node_db *n)
{
    return store(n, gathered(n, (struct db_statistics_order){.counts_all = true}));
}

static void expect_statistics(struct node_db *n, const char *expected)
{
    char rows[400];

    (void)snprintf(rows, sizeof(rows), "columns s:\nrow %s\nend\n", expected);
    assert_string_equal(apply(n, 'r',
                              "SELECT group_concat(ifnull(idx, tbl) || '=' || stat, ','"
                              " ORDER BY ifnull(idx, tbl)) AS s FROM sqlite_stat1"),
                        rows);
}

/* Half of 5,000 rows have one value, which is the last in the index: a sample of the first rows would miss it. */
static void test_statistics_are_exact_and_follow_large_changes(void **)
{
    struct db_config c = config_default();
    struct node_db n;

    node_db_init(&n, 5, &c);
    (void)apply(&n, 'e',
                "CREATE TABLE small(k PRIMARY KEY) WITHOUT ROWID; INSERT INTO small VALUES(1)");
    assert_false(check(&n));
    rows_make(&n);
    const uint64_t changed_index = state_of(&n).changed_index;
    assert_true(check(&n));
    expect_statistics(&n, "i=5000 2,small=1 1");
    assert_int_equal(state_of(&n).changed_index, changed_index);
    assert_int_equal(state_of(&n).maintenance.optimize.index, 0);
    assert_false(check(&n));

    (void)apply(&n, 'e', "DELETE FROM t WHERE id <= 900");
    assert_false(check(&n));
    (void)apply(&n, 'e', "CREATE INDEX j ON t(id % 2) WHERE v = 9999");
    assert_true(check(&n));
    expect_statistics(&n, "i=4100 3,j=2500 1250,small=1 1");
    assert_false(check(&n));
    (void)apply(&n, 'e', "DELETE FROM t");
    assert_true(check(&n));
    expect_statistics(&n, "j=0 0,small=1 1");
    assert_false(check(&n));
    node_db_fini(&n);
}

static void test_edited_statistics_stay_until_the_client_analyzes(void **)
{
    const struct db_statistics_order all = {.renews_all = true};
    struct db_config c = config_default();
    struct node_db n;

    node_db_init(&n, 5, &c);
    rows_make(&n);
    (void)apply(&n, 'e', "CREATE TABLE other(a); INSERT INTO other VALUES(1); ANALYZE");
    (void)apply(&n, 'e', "INSERT INTO other VALUES(2)");
    const struct buf before_the_edit = gathered(&n, all);
    const char *const edit[] = {"UPDATE sqlite_stat1 SET stat = '7 7' WHERE idx = 'i'",
                                "SELECT changes() AS a, total_changes() AS b"};
    assert_non_null(strstr(apply_many(&n, 'r', edit, 2), "row 1|1"));
    assert_true(store(&n, before_the_edit));
    expect_statistics(&n, "i=7 7,other=2");
    assert_false(check(&n));
    assert_true(store(&n, gathered(&n, all)));
    expect_statistics(&n, "i=7 7,other=2");

    (void)apply(&n, 'e', "ANALYZE t; DELETE FROM t WHERE v = 9999");
    assert_true(check(&n));
    expect_statistics(&n, "i=2500 1,other=2");
    node_db_fini(&n);
}

static void test_an_index_that_was_dropped_meanwhile_gets_no_statistics(void **)
{
    struct db_config c = config_default();
    struct node_db n;

    node_db_init(&n, 5, &c);
    rows_make(&n);
    (void)apply(&n, 'e', "CREATE INDEX j ON t(id)");
    const struct buf payload = gathered(&n, (struct db_statistics_order){.counts_all = true});
    (void)apply(&n, 'e', "DROP INDEX i");
    assert_true(store(&n, payload));
    expect_statistics(&n, "j=5000 1");
    node_db_fini(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_last_time_is_known_and_nothing_counts_as_changed),
        cmocka_unit_test(test_a_snapshot_stores_the_last_time),
        cmocka_unit_test(test_statistics_are_exact_and_follow_large_changes),
        cmocka_unit_test(test_edited_statistics_stay_until_the_client_analyzes),
        cmocka_unit_test(test_an_index_that_was_dropped_meanwhile_gets_no_statistics),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
