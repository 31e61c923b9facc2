/* test_upgrade.c — restarts nodes with another version of SQLite. The SQL function build()
 * represents functions with version-dependent results. */
#include "node_client.h"
#include "node_health_int.h"
#include <sqlite3.h>

#define DAMAGE "SELECT count(*) FROM pragma_integrity_check WHERE integrity_check<>'ok'"

static const char *const builds[] = {"1.0 test", "2.0 test"};

/* Finds the host of the database by its directory. */
static void build_of(sqlite3_context *ctx, int argc, sqlite3_value **argv)
{
    const char *file = sqlite3_db_filename(sqlite3_context_db_handle(ctx), "main");
    const struct server *all[] = {&t.a, &t.b, &t.c};

    (void)argc;
    (void)argv;
    for (int i = 0; i < 3; i++)
        if (all[i]->name[0] && strstr(file, all[i]->addr))
            sqlite3_result_int(ctx, all[i]->config.db.build == builds[0] ? 1 : 2);
}

static int on_connection(sqlite3 *conn, char **error, const struct sqlite3_api_routines *api)
{
    (void)error;
    (void)api;
    return sqlite3_create_function(conn, "build", 1,
                                   SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS, NULL,
                                   build_of, NULL, NULL);
}

static void configure(struct node_config *c)
{
    assert_int_equal(sqlite3_auto_extension((void (*)(void))on_connection), SQLITE_OK);
    c->dir = c->raft_addr;
    c->db.build = builds[0];
}

static void begin(int count, bool on_disk)
{
    cluster_begin(count, on_disk, configure);
    execute("CREATE INDEX i ON t(x + build(x))");
    execute("INSERT INTO t(x) VALUES(build(0)), (build(0))");
}

static void end(void)
{
    sqlite3_reset_auto_extension();
    world_destroy(t.world);
}

static void restart_as(struct server *s, int version)
{
    host_crash(s->host, HOST_CRASH_PROCESS);
    s->config.db.build = builds[version - 1];
    host_start(s->host, boot, s);
    run_ms(5000);
    assert_true(s->open);
}

/* From the log, and from a snapshot. */
static void test_values_stay_and_indexes_are_rebuilt_after_an_upgrade(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        begin(1, i % 2);
        if (i >= 2) {
            assert_true(host_call(t.a.host, snapshot_now, NULL));
            RUN_UNTIL(t.snapshot_taken);
        }
        restart_as(&t.a, 2);
        assert_int_equal(number(&t.a, "SELECT sum(x) FROM t"), 2);
        assert_int_equal(number(&t.a, "SELECT count(*) FROM t WHERE x + build(x) = 3"), 2);
        execute("UPDATE t SET x = x + 10 WHERE id = 1");
        assert_int_equal(number(&t.a, DAMAGE), 0);
        restart_as(&t.a, 1);
        execute("UPDATE t SET x = x + 100");
        assert_int_equal(number(&t.a, "SELECT sum(x) FROM t"), 212);
        assert_int_equal(number(&t.a, DAMAGE), 0);
        end();
    }
}

static void test_during_a_rolling_upgrade_the_data_is_the_leaders(void **state)
{
    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        begin(3, on_disk);
        restart_as(&t.c, 2);
        restart_as(&t.b, 2);
        assert_string_equal(sqlite_build_other(t.a.node, t.c.node->id), "2.0");
        assert_true(was_logged("a node c has SQLite 2.0, this node has 1.0"));
        t.a.node->health->own.now_ms += 30 * 60 * 1000;
        RUN_UNTIL(has_condition(&t.a, HEALTH_BUILDS_DIFFER));
        execute_at(&t.b, "INSERT INTO t(x) VALUES(10 * build(0))");
        expect_everywhere("SELECT sum(x) FROM t", 12);
        restart_as(&t.a, 2);
        execute("UPDATE t SET x = x + 100 * build(0)");
        expect_everywhere("SELECT sum(x) FROM t", 612);
        expect_everywhere(DAMAGE, 0);
        assert_null(sqlite_build_other(t.b.node, t.a.node->id));
        assert_int_equal(repairs_begun(), 0);
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values_stay_and_indexes_are_rebuilt_after_an_upgrade),
        cmocka_unit_test(test_during_a_rolling_upgrade_the_data_is_the_leaders),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
