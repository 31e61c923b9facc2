/* test_foreign_keys.c — the flag -fk of the leader applies, unless a client's PRAGMA overrides it.
 */
#include "db_replicas.h"

static struct node_db node;
static struct fake_store stored;
static _Atomic uint64_t start_index;

static int set_up(void **state)
{
    struct db_config config = config_default();

    (void)state;
    config.start_index = &start_index;
    node_db_init(&node, 1, &config);
    (void)apply(&node, 'e',
                "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(id REFERENCES p)");
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    fake_store_fini(&stored);
    node_db_fini(&node);
    return 0;
}

/* start: the last index when the process of the next leader started. */
static void leader_change(bool flag, uint64_t start)
{
    node.config.foreign_keys = flag;
    start_index = start;
    node_db_restart(&node, &stored);
}

static bool orphan_refused(void)
{
    return strstr(apply(&node, 'e', "INSERT INTO c VALUES(1)"), "FOREIGN KEY");
}

static void test_the_flag_of_the_leader_applies(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        leader_change(i % 2, 0);
        assert_int_equal(orphan_refused(), i % 2);
    }
}

static void test_a_pragma_lasts_until_a_leader_with_the_flag_has_started_after_it(void **state)
{
    (void)state;
    leader_change(true, 0);
    (void)apply(&node, 'e', "PRAGMA foreign_keys=OFF"); /* index 3 */
    leader_change(true, 2);
    assert_false(orphan_refused());
    leader_change(true, 3);
    assert_true(orphan_refused());
    leader_change(true, 2);
    assert_true(orphan_refused());
    leader_change(false, 0);
    (void)apply(&node, 'e', "PRAGMA foreign_keys=ON");
    leader_change(false, node.applied);
    assert_true(orphan_refused());
}

static void test_each_client_of_a_batch_has_its_own_settings(void **state)
{
    const char *on = "PRAGMA foreign_keys=ON", *orphan = "INSERT INTO c VALUES(1)";
    struct payload p = payload_make('e', &orphan, 1);
    struct db_write first = {.session.own = true}, w[4];
    struct record results[4];

    (void)state;
    assert_int_equal(write_with(&node, payload_make('e', &on, 1), &first), 0);
    for (int i = 0; i < 4; i++) {
        record_init(&results[i]);
        w[i] = (struct db_write){.payload = slice_of(p.bytes, p.len), .sink = &results[i].sink};
    }
    w[2].session = first.session_after;
    assert_int_equal(batch_propose(&node, w, 4), 0);
    assert_int_equal(node.batch.done, 4);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(strstr(results[i].text, "FOREIGN KEY") != NULL, i == 2);
        record_fini(&results[i]);
    }
    free(p.bytes);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_the_flag_of_the_leader_applies),
        TEST(test_a_pragma_lasts_until_a_leader_with_the_flag_has_started_after_it),
        TEST(test_each_client_of_a_batch_has_its_own_settings),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
