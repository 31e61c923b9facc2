/* test_foreign_keys.c — the flag -fk travels in the entries, and a client's PRAGMA overrides it. */
#include "db_replicas.h"

enum { NO_FLAG = -1 };
static const char schema[] =
    "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(id REFERENCES p)";

/* start: the last index when the leader started with -fk, or NO_FLAG. */
static struct payload entry(const char *sql, int start)
{
    struct payload p = payload_make('e', &sql, 1);

    if (start != NO_FLAG)
        wire_cmd_stamp_foreign_keys(p.bytes, (uint64_t)start);
    wire_cmd_seal(p.bytes, p.len, 1, 1);
    return p;
}

static bool orphan_refused(struct node_db *n, int start)
{
    return strstr(apply_payload(n, entry("INSERT INTO c VALUES(1)", start), 0), "FOREIGN KEY");
}

static void test_each_entry_of_a_batch_has_the_flag_of_its_leader(void **state)
{
    struct db_config config = config_default();

    (void)state;
    for (int own_flag = 0; own_flag < 2; own_flag++) {
        struct payload p[] = {entry(schema, NO_FLAG), entry("INSERT INTO c VALUES(1)", NO_FLAG),
                              entry("INSERT INTO c VALUES(1)", 2),
                              entry("INSERT INTO c VALUES(1)", NO_FLAG)};
        struct record results[4];
        struct node_db n;
        config.foreign_keys = own_flag;
        node_db_init(&n, 1, &config);
        apply_in_calls(&n, p, 4, 4, results, true);
        for (int i = 0; i < 4; i++) {
            assert_int_equal(strstr(results[i].text, "FOREIGN KEY") != NULL, i == 2);
            record_fini(&results[i]);
        }
        node_db_fini(&n);
    }
}

static void reopen(struct node_db *n)
{
    struct fake_image image = {0};
    struct db_snapshot *snapshot;
    struct err_text why;

    assert_int_equal(db_snapshot_begin(n->db, &snapshot, &why), 0);
    fake_image_snapshot_take(&image, snapshot);
    db_close(n->db);
    node_db_open_from(n, &image);
    fake_image_fini(&image);
}

static void test_a_pragma_lasts_until_a_leader_with_the_flag_has_started_after_it(void **state)
{
    struct db_config config = config_default();
    struct node_db n;

    (void)state;
    node_db_init(&n, 1, &config);
    (void)apply_payload(&n, entry(schema, 0), 0);
    (void)apply_payload(&n, entry("PRAGMA foreign_keys=OFF", 0), 0); /* index 2 */
    reopen(&n);
    assert_false(orphan_refused(&n, 1));
    assert_true(orphan_refused(&n, 2));
    reopen(&n);
    assert_true(orphan_refused(&n, 1));
    (void)apply_payload(&n, entry("PRAGMA foreign_keys=ON", NO_FLAG), 0);
    reopen(&n);
    assert_true(orphan_refused(&n, NO_FLAG));
    node_db_fini(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_entry_of_a_batch_has_the_flag_of_its_leader),
        cmocka_unit_test(test_a_pragma_lasts_until_a_leader_with_the_flag_has_started_after_it),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
