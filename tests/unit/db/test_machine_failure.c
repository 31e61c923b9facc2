/* test_machine_failure.c — injects a failure at every disk operation and every allocation, on a
 * leader and on a follower. The call returns that error or the correct results. The error never
 * becomes the result of a statement. After a lack of space or memory the call can be repeated. */
#include "db_replicas.h"
#include <sampling.h>

static const struct {
    char kind;
    const char *sql[4];
} requests[] = {
    {'e', {"CREATE TABLE t(k INTEGER PRIMARY KEY, v UNIQUE, w DEFAULT (random()))"}},
    {'e', {"INSERT INTO t(v) VALUES(?)" US "tone", "INSERT INTO t(v) VALUES(randomblob(5000))"}},
    {'e', {"CREATE INDEX i ON t(w)", "INSERT INTO t(v) VALUES('one')"}},
    {'E', {"INSERT INTO t(v) VALUES('two')", "UPDATE t SET w=hex(w) RETURNING k, w"}},
    {'E', {"INSERT INTO t(v) VALUES('three')", "INSERT INTO t(v) VALUES('one')"}},
    {'r',
     {"SELECT k, upper(v), w, datetime('now') FROM t ORDER BY random()",
      "DELETE FROM t WHERE k=2"}},
    {'e', {"INSERT OR ROLLBACK INTO t(v) VALUES('one')"}},
    {'e',
     {"INSERT INTO t(v) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<40)"
      " SELECT i||hex(randomblob(300)) FROM n"}},
    {'e', {"CREATE VIRTUAL TABLE ft USING fts5(body)"}},
    {'e', {"INSERT INTO ft VALUES('a b c'),('b c d')", "ANALYZE"}},
    {'r', {"SELECT * FROM ft WHERE ft MATCH 'b'", "PRAGMA user_version=4"}},
    {'e', {"DROP TABLE ft"}},
    {'e', {"VACUUM", "ALTER TABLE t ADD COLUMN x DEFAULT 1"}},
    {'q', {"SELECT count(*), changes() FROM t"}},
};

/* The second file fails too. */
static const struct {
    const char *key;
    char kind;
    const char *sql[3];
} keyed[] = {
    {"a", 'e', {"INSERT INTO t(v) VALUES('keyed') RETURNING *"}},
    {"a", 'e', {"INSERT INTO t(v) VALUES('keyed') RETURNING *"}},
    {"b", 'e', {"INSERT OR ROLLBACK INTO t(v) VALUES('keyed')"}}, /* the batch is done again */
    {"c", 'E', {"INSERT INTO t(v) VALUES('lost')", "INSERT INTO t(v) VALUES('one')"}},
    {"d", 'r', {"SELECT v FROM t WHERE length(v)>200 LIMIT 20"}},
    {"d", 'r', {"SELECT v FROM t WHERE length(v)>200 LIMIT 20"}},
    {"a", 'e', {"INSERT INTO t(v) VALUES('another')"}},
};

static struct replica_log l;
static struct db_config config;
static struct fake_store stored;
static struct db_replacer replacer;

/* Another main file, by a load. */
static void add_replacements(void)
{
    struct payload f = file_make(4096, "CREATE TABLE t(k INTEGER PRIMARY KEY, v);"
                                       "INSERT INTO t(v) VALUES(hex(zeroblob(6000)))");
    const char *const vacuum = "VACUUM", *const insert = "INSERT INTO t(v) VALUES(7)";
    struct wire_load next = {.id = 5};

    while (next.at < f.len) {
        size_t left = f.len - next.at;
        next.bytes = slice_of(f.bytes + next.at, left < 9000 ? left : 9000);
        log_add_load(&l, WIRE_CMD_LOAD_CHUNK, &next);
        next.at += next.bytes.len;
        log_add(&l, 'e', &insert, 1);
    }
    next = install_of(&f, next.id);
    log_add_load(&l, WIRE_CMD_LOAD_INSTALL, &next);
    log_add(&l, 'e', &insert, 1);
    log_add(&l, 'e', &vacuum, 1);
    log_add(&l, 'e', &insert, 1);
    free(f.bytes);
}

static int load(void **state)
{
    (void)state;
    library_once();
    config = config_default();
    config.wal_limit_bytes = 32 * 1024;
    config.cache_pages = 10;
    for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++) {
        size_t n = 0;
        while (n < 4 && requests[i].sql[n])
            n++;
        log_add(&l, requests[i].kind, requests[i].sql, n);
        log_remove_random(&l);
    }
    for (size_t i = 0; i < sizeof(keyed) / sizeof(keyed[0]); i++)
        log_add_keyed(&l, keyed[i].kind, keyed[i].key, keyed[i].sql, keyed[i].sql[1] ? 2 : 1);
    add_replacements();
    reference_run(&l, &config);
    config.delta_bytes = 10000;
    return 0;
}

static int unload(void **state)
{
    (void)state;
    fake_store_fini(&stored);
    log_fini(&l);
    return 0;
}

static unsigned errors; /* that calls have returned */

/* Returns true if the node can continue after the result. */
static bool goes_on(struct node_db *n, int rc, bool replaces)
{
    if (rc != 0 && rc != ERR_IO && rc != ERR_NOSPC && rc != ERR_NOMEM)
        fail_msg("%s: %s", err_text_of(rc), n->why.text);
    errors += rc != 0;
    return rc == 0 || (rc != ERR_IO && !replaces);
}

static bool installs(const struct db_entry *e)
{
    return wire_cmd_kind_of(e->payload) == WIRE_CMD_LOAD_INSTALL;
}

/* Both return false if the node must stop. */
static bool as_follower(struct node_db *n)
{
    const struct node_db *leader = &l.reference;

    for (uint64_t i = 0; i < leader->applied;) {
        int rc = follow_one(n, leader);
        if (!goes_on(n, rc, installs(&leader->log[i].entry)))
            return false;
        i += rc == 0;
        assert_int_equal(state_of(n).applied_index, i);
        assert_true(i == 0 || state_of(n).checksum == leader->log[i - 1].checksum);
    }
    return true;
}

static bool as_leader(struct node_db *n)
{
    lead(n);
    for (uint32_t i = 0; i < l.count;) {
        int rc = 0;
        if (is_write(l.kind[i]))
            rc = log_execute(n, &l, i, 1, &n->last);
        else
            log_propose(n, &l, i);
        if (!goes_on(n, rc, false))
            return false;
        if (rc == 0 && is_write(l.kind[i]) && !results_equal(n->last.text, l.answer[i]))
            fail_msg("request %u: %s-- expected:\n%s", i, n->last.text, l.answer[i]);
        i += rc == 0;
        while (n->applied < n->log_count) {
            bool replaces = installs(&n->log[n->applied].entry);
            if (!goes_on(n, commit_one(n), replaces))
                return false;
        }
    }
    return true;
}

/* No failure is armed any more. */
static void finish(struct node_db *n, bool complete)
{
    if (complete)
        assert_int_equal(content_of(n), l.content[l.count - 1]);
    if (complete && n->applied > 0)
        expect_log_is_complete(n);
    node_db_fini(n);
}

static void fail_disk(enum sim_disk_once kind, enum sim_disk_event event, uint64_t stride)
{
    config.on_disk = true;
    config.temp_dir = "n";
    config.memory = mem_plan_of(UINT64_C(1) << 30);
    config.memory.changed_pages = UINT64_C(4) * 4096; /* so that writes use the spill file */
    for (int leads = 0; leads < 2; leads++) {
        bool fired = true;
        errors = 0;
        for (uint64_t k = 0; fired; k += stride) {
            struct sim_disk_stat stat;
            struct node_db n;
            node_db_init_snapshot(&n, 7, config, &stored, &replacer);
            sim_disk_fail_once(n.disk, kind, k);
            bool complete = leads ? as_leader(&n) : as_follower(&n);
            sim_disk_stat(n.disk, &stat);
            sim_disk_cancel_failures(n.disk);
            fired = stat.count[event] > 0;
            if (kind != SIM_ONCE_NOSPC && complete == fired)
                fail_msg("operation %llu: the error was ignored", (unsigned long long)k);
            finish(&n, complete);
        }
        assert_true(errors > 10 / SAMPLE_STEP);
    }
}

static void test_every_failed_write_stops_the_node(void **state)
{
    (void)state;
    fail_disk(SIM_ONCE_WRITE_EIO, SIM_DISK_EIO_WRITE, SAMPLE_STEP);
}

static void test_every_failed_read_stops_the_node(void **state)
{
    (void)state;
    fail_disk(SIM_ONCE_READ_EIO, SIM_DISK_EIO_READ, SAMPLE_STEP);
}

static void test_a_full_disk_does_no_harm(void **state)
{
    (void)state;
    fail_disk(SIM_ONCE_NOSPC, SIM_DISK_NOSPC, SAMPLE_STEP);
}

static void test_a_failed_allocation_does_no_harm(void **state)
{
    (void)state;
    config.on_disk = false;
    for (int leads = 0; leads < 2; leads++) {
        bool fired = true;
        errors = 0;
        for (unsigned long k = 1; fired; k += SAMPLE_STEP * (k < 300 ? 1UL : 17UL)) {
            struct node_db n;
            node_db_init_snapshot(&n, 7, config, &stored, &replacer);
            mem_fault_arm(k);
            bool complete = leads ? as_leader(&n) : as_follower(&n);
            fired = mem_fault_fired();
            mem_fault_arm(0);
            finish(&n, complete);
        }
        assert_true(errors > 20 / SAMPLE_STEP);
    }
}

static void test_failed_open_leaves_nothing(void **state)
{
    (void)state;
    for (int disk = 0; disk < 2; disk++) {
        bool opened = false;
        config.on_disk = disk;
        struct node_db n;
        node_db_init(&n, 7, &config);
        for (unsigned long k = 1; !opened; k += SAMPLE_STEP) {
            struct err_text why;
            db_close(n.db);
            n.db = NULL;
            mem_fault_arm(k);
            int rc = db_open(n.env, &n.config, NULL, &n.db, &why);
            opened = !mem_fault_fired();
            mem_fault_arm(0);
            assert_true(rc == 0 || rc == ERR_NOMEM);
            assert_true(rc == 0 || !opened);
            if (rc)
                node_db_open(&n);
        }
        node_db_fini(&n);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_failed_write_stops_the_node),
        cmocka_unit_test(test_a_full_disk_does_no_harm),
        cmocka_unit_test(test_every_failed_read_stops_the_node),
        cmocka_unit_test(test_a_failed_allocation_does_no_harm),
        cmocka_unit_test(test_failed_open_leaves_nothing),
    };
    return cmocka_run_group_tests(tests, load, unload);
}
