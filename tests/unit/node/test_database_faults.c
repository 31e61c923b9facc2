/* test_database_faults.c — damage, a full disk, a slow member and a recovery, with several databases. */
#include "node_databases.h"

#define INSERT "INSERT INTO t VALUES(randomblob(20000))"

static void configure(struct node_config *c)
{
    c->limits.open_databases = 4;
    c->limits.database_idle_ms = 5000;
    c->segment_bytes = 64 * 1024;
}

static int tear_down(void **state)
{
    (void)state;
    stop_a();
    world_destroy(t.world);
    return 0;
}

static const struct wire_database *record_of(const struct server *s, const char *name)
{
    return &catalog_find(&s->node->catalog, slice_str(name))->database;
}

static struct database *one_of(const struct server *s)
{
    return database_find_open(s->node, record_of(s, "one")->id);
}

static const char *file_of_one(const char *name)
{
    static char path[128];

    (void)snprintf(path, sizeof(path), "data/databases/%016llx/%s",
                   (unsigned long long)record_of(&t.a, "one")->id, name);
    return path;
}

static void flip(struct server *s, const char *name, uint64_t offset)
{
    assert_int_equal(sim_disk_flip(host_disk(s->host), file_of_one(name), offset, 5), 0);
}

static void records_damage(struct server *s)
{
    flip(s, "snapshot/record.a", 20);
    flip(s, "snapshot/record.b", 20);
}

static void all_close(void)
{
    for (int i = 0; i < 3; i++)
        RUN_UNTIL(!host_up(all[i]->host) || all[i]->node->databases.count == 0);
    run_ms(2000);
}

static struct node_status status;

static void status_now(struct env *e, void *node)
{
    (void)e;
    node_status_get(node, &status);
}

static const struct node_status *status_of(struct server *s)
{
    assert_true(host_call(s->host, status_now, s->node));
    return &status;
}

static void damage_now(struct env *e, void *database)
{
    (void)e;
    assert_true(repair_on_damaged_database(database, "a test"));
}

static void snapshot_ended(void *result, int rc, const char *why)
{
    (void)why;
    *(int *)result = rc;
}

static void snapshot_begin(struct env *e, void *result)
{
    (void)e;
    assert_int_equal(node_snapshot(t.a.node, 0, snapshot_ended, result), 0);
}

static int snapshot(void)
{
    int rc = 1;

    assert_true(host_call(t.a.host, snapshot_begin, &rc));
    RUN_UNTIL(rc != 1);
    return rc;
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void test_a_leader_repairs_a_database_and_keeps_leading(void **state)
{
    const uint64_t term = t.a.node->view.hard.term;
    int64_t rows = 1;

    (void)state;
    for (uint64_t round = 0; round < 12; round++) { /* at each stage of a write */
        struct call c = {.database = "one"};
        submit(&c, &t.a, INSERT);
        (void)world_run_for(t.world, round * round * 100 * 1000);
        assert_true(host_call(t.a.host, damage_now, one_of(&t.a)));
        rows_add("two", 1);
        RUN_UNTIL(t.a.node->counters.repairs > round);
        rows += 1 + (await(&c) != ERR_NOT_READY);
        rows_add("one", 1);
        expect_rows("one", rows);
    }
    assert_int_equal(t.a.node->view.hard.term, term);
    assert_int_equal(repairs_begun(), 12);
    RUN_UNTIL(has_condition(&t.a, HEALTH_DATABASE_REPAIRED));
}

static void test_the_repair_of_a_leader_waits_for_its_proposals(void **state)
{
    struct call c = {.database = "one"};
    const uint64_t index = t.a.node->view.last_index;

    (void)state;
    submit(&c, &t.a, INSERT);
    RUN_UNTIL(t.a.node->view.last_index > index);
    assert_true(host_call(t.a.host, damage_now, one_of(&t.a)));
    for (const uint64_t end_ns = world_now_ns(t.world) + 250 * ENV_MS_NS;
         world_now_ns(t.world) < end_ns;) {
        t.b.node->pool->watch.refuses_entries = t.c.node->pool->watch.refuses_entries = true;
        assert_true(world_step(t.world));
    }
    assert_int_equal(t.a.node->counters.repairs, 0);
    RUN_UNTIL(t.a.node->counters.repairs == 1 && answered(&c));
    expect_rows("one", 2);
}

static void test_a_repair_ends_a_series_of_the_leader(void **state)
{
    struct call c = {.database = "one"};

    (void)state;
    submit(&c, &t.a, "INSERT INTO t VALUES(randomblob(4000000))");
    RUN_UNTIL(one_of(&t.a)->write->writer.needs_entry);
    assert_true(host_call(t.a.host, damage_now, one_of(&t.a)));
    RUN_UNTIL(t.a.node->counters.repairs == 1);
    const bool written = await(&c) == 0;
    rows_add("one", 1);
    expect_rows("one", 2 + written);
    assert_int_equal(repairs_begun(), 1);
}

static void test_lost_records_and_files_come_from_a_member(void **state)
{
    (void)state;
    all_close();
    records_damage(&t.a);
    sim_disk_file_erase(host_disk(t.c.host), file_of_one("snapshot/record.a"));
    sim_disk_file_erase(host_disk(t.c.host), file_of_one("snapshot/record.b"));
    sim_disk_file_erase(host_disk(t.c.host), file_of_one("snapshot/journal"));
    sim_disk_file_erase(host_disk(t.c.host), file_of_one("db.sqlite"));
    assert_int_equal(rows_of(&t.a, "one"), ERR_NOT_READY);
    assert_int_equal(rows_of(&t.c, "one"), ERR_NOT_READY);
    RUN_UNTIL(t.a.node->counters.repairs == 1 && t.c.node->counters.repairs == 1);
    rows_add("one", 1);
    all_restart();
    expect_rows("one", 2);
}

static void test_a_database_that_nobody_has_stops_no_other(void **state)
{
    struct call c = {.database = "one"};

    (void)state;
    all_close();
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 1);
    rows_add("two", 1);
    t.b.node->config.snapshot.entries = 1;
    rows_add("two", 1);
    log_delete();
    all_close();
    records_damage(&t.a);
    records_damage(&t.b);
    const uint64_t term = t.a.node->view.hard.term;
    submit(&c, &t.a, INSERT);
    assert_int_equal(await(&c), ERR_NOT_READY);
    assert_non_null(strstr(c.reply.text, "drop it"));
    host_start(t.c.host, boot, &t.c);
    run_ms(60000);
    expect_rows("two", 4);
    assert_in_range(t.a.node->view.hard.term, term, term + 4);
    assert_true(status_of(&t.c)->ready);
    assert_non_null(strstr(status_of(&t.a)->repair.text, "damaged databases: 1"));
    all_restart();
    expect_rows("one", ERR_NOT_READY); /* c must not serve its old copy */
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "one", ""), 0);
    all_close();
    assert_int_equal(status_of(&t.a)->repair.state, NODE_WHOLE);
}

static void test_the_database_that_keeps_the_log_is_named(void **state)
{
    (void)state;
    links_set(&t.a, false);
    assert_true(host_call(t.a.host, damage_now, one_of(&t.a)));
    assert_int_equal(snapshot(), ERR_BUSY);
    run_ms(200);
    assert_non_null(strstr(status_of(&t.a)->repair.text, "the log is kept from index"));
    assert_true(was_logged("grows until the database one"));
}

static void test_damaged_databases_give_their_places_to_others(void **state)
{
    (void)state;
    all_close();
    for (int i = 0; i < 3; i++) {
        all[i]->node->config.limits.open_databases = 1;
        records_damage(all[i]);
    }
    expect_rows("one", ERR_NOT_READY);
    expect_rows("two", 2);
}

/* ---- closed databases ------------------------------------------------------------------------ */

static void test_the_scrub_reads_closed_databases(void **state)
{
    (void)state;
    all_close();
    flip(&t.c, "db.sqlite", 3 * 4096 + 100);
    t.c.node->config.snapshot.scrub_ms = 10000;
    RUN_UNTIL(t.c.node->counters.repairs + t.c.node->counters.repaired_pages > 0);
    RUN_UNTIL(t.c.node->databases.count == 0);
    expect_rows("one", 1);
}

static void test_maintenance_reaches_a_database_that_is_open_briefly(void **state)
{
    (void)state;
    assert_int_equal(write_to(&t.a, "one", "DELETE FROM t"), 0);
    all_close();
    const uint64_t bytes = record_of(&t.a, "one")->local.bytes;
    t.a.node->config.maintenance.vacuum_interval_ms = 6000;
    assert_int_equal(rows_of(&t.a, "one"), 0);
    all_close();
    assert_true(record_of(&t.c, "one")->local.bytes < bytes);
}

static void test_a_restart_in_another_mode_keeps_all_databases(void **state)
{
    (void)state;
    for (int round = 1; round <= 4; round++) {
        all_close();
        rows_add("one", 1);
        t.c.config.db.on_disk = round % 3 != on_disk;
        t.c.config.db.path = round == 2 ? "other/db" : NULL;
        all_restart();
        expect_rows("one", 1 + round);
        expect_rows("two", 2);
        assert_int_equal(repairs_begun(), 0);
    }
}

/* ---- space ----------------------------------------------------------------------------------- */

static void test_a_drop_frees_a_full_disk(void **state)
{
    enum { DISK_BYTES = 8 * 1000 * 1000 };
    int rows = 0, rc = 0;

    (void)state;
    for (int i = 0; i < 3; i++)
        sim_disk_config(host_disk(all[i]->host))->quota_bytes = DISK_BYTES;
    for (all_restart(); rc == 0; rows++)
        rc = write_to(&t.a, rows % 2 ? "one" : "two", "INSERT INTO t VALUES(randomblob(50000))");
    assert_int_equal(rc, ERR_NOSPC);
    assert_in_range(rows * 50000, DISK_BYTES / 10 * 7, DISK_BYTES);
    all_close();
    for (int i = 0; i < 3; i++) {
        struct sim_disk *disk = host_disk(all[i]->host);
        sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + DISK_BYTES / 32;
    }
    run_ms(2000);
    assert_int_equal(change(&t.a, WIRE_CATALOG_CREATE, "three", ""), ERR_NOSPC);
    run_ms(500);
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "one", ""), 0);
    run_ms(1500);
    create("three", 3);
    expect_rows("three", 3);
}

static void test_a_leader_that_cannot_apply_rarely_transfers_leadership(void **state)
{
    const uint64_t term = t.a.node->view.hard.term;

    (void)state;
    for (int step = 0; step < 300; step++, run_ms(100)) {
        for (int i = 0; i < 3; i++) {
            all[i]->node->config.limits.database_idle_ms = 60000;
            (void)err_set(&one_of(all[i])->obstacle, 0, "a test");
        }
    }
    assert_in_range(t.a.node->view.hard.term, term + 1, term + 3);
    rows_add("two", 1);
}

/* ---- progress -------------------------------------------------------------------------------- */

static void test_a_requested_snapshot_covers_all_databases(void **state)
{
    (void)state;
    assert_int_equal(snapshot(), 0);
    assert_true(record_of(&t.a, "one")->local.stored_index > 0);
    assert_int_equal(t.a.node->view.snapshot_index, t.a.node->view.last_index);
}

static void stale_check(struct env *e, void *ctx)
{
    struct request_pending req = {.args = {.freshness_ns = ENV_S_NS / 2, .freshness_strict = true},
                                  .database = one_of(&t.c)};

    (void)e;
    (void)ctx;
    assert_false(read_freshness_check(t.c.node, &req));
    req.database = t.c.node->default_db;
    assert_true(read_freshness_check(t.c.node, &req));
}

static void fresh_check(struct env *e, void *ctx)
{
    const struct request_pending req = {
        .args = {.freshness_ns = ENV_S_NS / 2, .freshness_strict = true}, .database = one_of(&t.c)};
    bool *fresh = ctx;

    (void)e;
    t.c.node->read->freshness.announced++; /* a committed entry has not arrived yet */
    *fresh = read_freshness_check(t.c.node, &req);
    t.c.node->read->freshness.announced--;
}

static void test_strict_freshness_compares_two_times_of_one_entry(void **state)
{
    bool fresh;

    (void)state;
    database_gate_enter(one_of(&t.c), USER_LOG_READ);
    rows_add("one", 1);
    run_ms(1000);
    database_gate_leave(one_of(&t.c), USER_LOG_READ);
    run_ms(200);
    assert_true(host_call(t.c.host, fresh_check, &fresh));
    assert_false(fresh);
    rows_add("one", 1);
    run_ms(200);
    assert_true(host_call(t.c.host, fresh_check, &fresh));
    assert_true(fresh);
}

static void test_a_slow_database_makes_its_node_late(void **state)
{
    const uint64_t index = t.a.node->view.last_index;

    (void)state;
    database_gate_enter(one_of(&t.c), USER_LOG_READ);
    rows_add("one", 1);
    run_ms(1000);
    rows_add("two", 1);
    run_ms(200);
    assert_int_equal(status_of(&t.c)->applied_index, index);
    assert_false(node_has_caught_up(&status, status.term, status.commit_index));
    assert_true(host_call(t.c.host, stale_check, NULL));
    database_gate_leave(one_of(&t.c), USER_LOG_READ);
    run_ms(200);
    assert_int_equal(status_of(&t.c)->applied_index, index + 2);
}

static void test_a_slow_database_leaves_its_node_a_candidate(void **state)
{
    (void)state;
    run_ms(1500);
    database_gate_enter(one_of(&t.c), USER_APPLY); /* as during a long job */
    rows_add("one", 1);
    run_ms(6000);
    assert_true(has_condition(&t.c, HEALTH_DATABASE_BEHIND));
    assert_false(has_condition(&t.c, HEALTH_APPLY_STALLED));
    assert_int_equal(t.c.node->speed->report.candidacy, WIRE_LEADS_WITH_DELAY);
    links_set(&t.c, false); /* after an interruption, all databases count */
    run_ms(8000);
    links_set(&t.c, true);
    run_ms(8000);
    assert_int_equal(t.c.node->speed->report.candidacy, WIRE_LEADS_IF_NEEDED);
    database_gate_leave(one_of(&t.c), USER_APPLY);
}

static void test_a_follower_does_not_store_far_more_than_it_applies(void **state)
{
    (void)state;
    t.c.config.entry_cache_bytes = t.c.config.limits.wal_bytes = 200 * 1000;
    t.c.config.db.wal_limit_bytes = 100 * 1000;
    host_crash(t.c.host, HOST_CRASH_POWER);
    host_start(t.c.host, boot, &t.c);
    run_ms(2000);
    database_gate_enter(one_of(&t.c), USER_LOG_READ);
    for (int i = 0; i < 40; i++, run_ms(50))
        rows_add("one", 1);
    assert_true(t.c.node->view.last_index + 10 < t.a.node->view.last_index);
    database_gate_leave(one_of(&t.c), USER_LOG_READ);
    expect_everywhere("SELECT count(*) FROM t", 0);
    expect_rows("one", 41);
}

static void test_a_member_catches_up_with_many_busy_databases(void **state)
{
    enum { COUNT = 12 };
    char names[COUNT][16];
    int writes = 0;

    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    for (int i = 0; i < COUNT; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "d%d", i);
        create(names[i], 8);
    }
    log_delete();
    t.a.node->config.limits.databases_log_bytes = t.a.node->config.limits.snapshot_postponed_bytes =
        1000;
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    for (; !t.c.open || status_of(&t.c)->applied_index + 3 < t.a.node->view.last_index;
         run_ms(30)) {
        assert_int_equal(
            write_to(&t.a, names[writes++ % COUNT], "INSERT INTO t VALUES(randomblob(300))"), 0);
        assert_true(writes < 300);
    }
    assert_in_range(t.c.node->counters.installs, COUNT + 1, COUNT + 3);
    expect_rows("d11", 8 + writes / COUNT);
}

/* The leader is within a series of `one`, whose end cannot commit without c. */
static void test_a_catch_up_does_not_wait_for_the_end_of_a_series(void **state)
{
    struct call c = {.database = "one"};
    const struct database *d = one_of(&t.a);

    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 1);
    log_delete();
    submit(&c, &t.a, "INSERT INTO t VALUES(randomblob(20000000))");
    RUN_UNTIL(d->applied_index > d->state.complete_index);
    host_crash(t.b.host, HOST_CRASH_POWER);
    run_ms(20);
    host_start(t.c.host, boot, &t.c);
    run_ms(20 * 1000);
    assert_true(t.c.node->fetch_step == FETCH_IDLE);
    assert_int_equal(t.c.node->counters.databases.postponed, 0);
    assert_true(t.c.node->counters.installs > 0);
    rows_add("two", 1);
    rows_add("one", 1);
    host_start(t.b.host, boot, &t.b);
    run_ms(20 * 1000);
    expect_rows("one", rows_of(&t.a, "one"));
}

/* As after a crash between a snapshot and the next catalog, if the start finds the snapshot damaged. */
static void test_a_damaged_leader_tells_the_index_of_its_snapshot(void **state)
{
    (void)state;
    rows_add("one", 1);
    log_delete();
    struct database *d = one_of(&t.a);
    assert_true(host_call(t.a.host, damage_now, d));
    d->slot->record->database.local.stored_index = 0;
    catalog_save_note(d);
    assert_int_equal(record_of(&t.a, "one")->local.stored_index, d->stored.index);
    run_ms(5000);
    expect_rows("one", 2);
}

/* ---- recovery -------------------------------------------------------------------------------- */

static struct wire_identity identity;

static void identity_now(struct env *e, void *ctx)
{
    (void)e;
    node_identity_get(((struct server *)ctx)->node, &identity);
}

/* Restarts c alone. Returns false if its log lacks an entry that its databases contain, which is when the
 * recovery service refuses. */
static bool c_recover(void)
{
    host_crash(t.c.host, HOST_CRASH_POWER);
    links_set(&t.c, false);
    host_start(t.c.host, boot, &t.c);
    run_ms(3000);
    do {
        run_ms(100);
        assert_true(host_call(t.c.host, identity_now, &t.c));
    } while (identity.is_incomplete);
    if (!node_log_has(t.c.node, identity.committed))
        return false;
    host_post(t.c.host, 0, recover_alone_now, &t.c);
    run_ms(3000);
    return true;
}

static void test_a_recovery_keeps_all_databases(void **state)
{
    (void)state;
    all_close();
    rows_add("one", 1);
    run_ms(200);
    assert_true(c_recover());
    assert_int_equal(write_to(&t.c, "one", INSERT), 0);
    assert_int_equal(rows_of(&t.c, "one"), 3);
    assert_int_equal(rows_of(&t.c, "two"), 2);
}

static void test_a_node_is_recovered_during_its_first_transfer(void **state)
{
    (void)state;
    all_close();
    host_crash(t.c.host, HOST_CRASH_POWER);
    execute("INSERT INTO t(x) VALUES(randomblob(20000000))");
    rows_add("one", 1);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && t.c.node->counters.snapshot_receive.stored_bytes > 10000000);
    links_set(&t.c, false);
    run_ms(3000);
    assert_true(c_recover());
    assert_int_equal(rows_of(&t.c, "one"), 1);
}

static void test_a_node_that_was_catching_up_is_not_recovered(void **state)
{
    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 1);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && record_of(&t.c, "one")->local.stored_index > t.c.node->view.last_index);
    assert_false(c_recover());
}

/* The log of c reaches beyond the fetched catalog, but with entries that were never committed. */
static void test_a_stale_log_does_not_hide_a_fetched_catalog(void **state)
{
    const struct wire_catalog_change body = {.operation = WIRE_CATALOG_CREATE,
                                             .name = slice_str("stale")};
    struct call calls[12];

    (void)state;
    all_close();
    leadership_transfer(&t.a, &t.c);
    run_ms(200);
    links_set(&t.c, false);
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        calls[i] = (struct call){.change = &body};
        submit(&calls[i], &t.c, NULL);
    }
    run_ms(100);
    host_crash(t.c.host, HOST_CRASH_POWER);
    run_ms(8000);
    if (t.b.node->view.role == RAFT_LEADER)
        leadership_transfer(&t.b, &t.a);
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "two", ""), 0);
    rows_add("one", 1);
    log_delete();
    links_set(&t.c, true);
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && t.c.node->fetch_step == FETCH_DATABASES);
    links_set(&t.c, false);
    t.c.node->counters.installs++; /* as if another database had arrived */
    run_ms(3000);                  /* it stores the catalog, but cannot fetch `one` */
    assert_true(t.c.node->catalog.index < t.c.node->view.last_index);

    host_crash(t.c.host, HOST_CRASH_POWER); /* the next start stores the catalog again */
    links_set(&t.c, false);
    host_start(t.c.host, boot, &t.c);
    run_ms(3000);
    assert_false(c_recover());

    host_crash(t.c.host, HOST_CRASH_POWER);
    links_set(&t.c, true);
    host_start(t.c.host, boot, &t.c);
    run_ms(8000);
    assert_true(c_recover());
    assert_int_equal(write_to(&t.c, "one", INSERT), 0);
}

static void test_damage_does_not_stop_a_single_node(void **state)
{
    (void)state;
    all_close();
    assert_true(c_recover());
    assert_int_equal(write_to(&t.c, "one", INSERT), 0);
    host_crash(t.c.host, HOST_CRASH_POWER);
    sim_disk_file_erase(host_disk(t.c.host), file_of_one("db.sqlite"));
    host_start(t.c.host, boot, &t.c);
    run_ms(5000);
    assert_int_equal(write_to(&t.c, "one", INSERT), ERR_NOT_READY);
    assert_int_equal(write_to(&t.c, "two", INSERT), 0);
    assert_true(status_of(&t.c)->ready);
    assert_int_equal(status.repair.state, NODE_DAMAGED);
    assert_int_equal(change(&t.c, WIRE_CATALOG_DROP, "one", ""), 0);
    all_close();
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_a_leader_repairs_a_database_and_keeps_leading),
        T(test_the_repair_of_a_leader_waits_for_its_proposals),
        T(test_a_repair_ends_a_series_of_the_leader),
        T(test_lost_records_and_files_come_from_a_member),
        T(test_a_database_that_nobody_has_stops_no_other),
        T(test_the_database_that_keeps_the_log_is_named),
        T(test_damaged_databases_give_their_places_to_others),
        T(test_the_scrub_reads_closed_databases),
        T(test_maintenance_reaches_a_database_that_is_open_briefly),
        T(test_a_restart_in_another_mode_keeps_all_databases),
        T(test_a_drop_frees_a_full_disk),
        T(test_a_leader_that_cannot_apply_rarely_transfers_leadership),
        T(test_a_requested_snapshot_covers_all_databases),
        T(test_a_slow_database_makes_its_node_late),
        T(test_strict_freshness_compares_two_times_of_one_entry),
        T(test_a_slow_database_leaves_its_node_a_candidate),
        T(test_a_follower_does_not_store_far_more_than_it_applies),
        T(test_a_member_catches_up_with_many_busy_databases),
        T(test_a_catch_up_does_not_wait_for_the_end_of_a_series),
        T(test_a_recovery_keeps_all_databases),
        T(test_a_node_is_recovered_during_its_first_transfer),
        T(test_a_damaged_leader_tells_the_index_of_its_snapshot),
        T(test_a_node_that_was_catching_up_is_not_recovered),
        T(test_a_stale_log_does_not_hide_a_fetched_catalog),
        T(test_damage_does_not_stop_a_single_node),
    };
    const int failed = cmocka_run_group_tests_name("in memory", tests, NULL, NULL);

    on_disk = true;
    return failed + cmocka_run_group_tests_name("on disk", tests, NULL, NULL);
}
