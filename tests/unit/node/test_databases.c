/* test_databases.c — several databases in one log: they are independent, are closed and opened again,
 * survive crashes, and reach a member whose entries were deleted. */
#include "node_databases.h"

static void configure(struct node_config *c)
{
    c->limits.open_databases = 2;
    c->reader_count = 16;
    c->reader_jobs = 2;
    c->limits.database_idle_ms = 20000;
    c->segment_bytes = 64 * 1024;
}

static int tear_down(void **state)
{
    (void)state;
    assert_int_equal(repairs_begun(), 0);
    stop_a();
    world_destroy(t.world);
    return 0;
}

static void test_names_lead_to_their_own_data(void **state)
{
    (void)state;
    assert_int_equal(change(&t.c, WIRE_CATALOG_CREATE, "one", ""), ERR_EXISTS);
    assert_int_equal(change(&t.c, WIRE_CATALOG_ALTER, "one", "default"), ERR_EXISTS);
    assert_int_equal(change(&t.c, WIRE_CATALOG_DROP, "default", ""), ERR_INVALID);
    assert_int_equal(change(&t.c, WIRE_CATALOG_ALTER, "one", "first"), 0);
    assert_int_equal(change(&t.c, WIRE_CATALOG_DROP, "two", ""), 0);
    assert_int_equal(write_to(&t.b, "two", "INSERT INTO t VALUES(1)"), ERR_NO_DATABASE);
    create("two", 3);
    for (int round = 0; round < 2; round++, all_restart()) {
        expect_rows("default", 0);
        expect_rows("one", ERR_NO_DATABASE);
        expect_rows("first", 1);
        expect_rows("two", 3);
    }
}

static void test_a_conditional_drop_spares_an_uncommitted_write(void **state)
{
    const struct wire_catalog_change body = {.operation = WIRE_CATALOG_DROP,
                                             .name = slice_str("one"),
                                             .if_index = t.a.node->view.last_index};
    struct call write = {.database = "one"}, drop = {.change = &body};

    (void)state;
    submit(&write, &t.a, "INSERT INTO t VALUES(1)");
    RUN_UNTIL(t.a.node->view.last_index > body.if_index);
    assert_true(t.a.node->view.commit_index <= body.if_index);
    submit(&drop, &t.a, NULL);
    assert_int_equal(await(&write), 0);
    assert_int_equal(await(&drop), ERR_ABORTED);
    expect_rows("one", 2);
}

static void test_a_long_write_delays_no_other_database(void **state)
{
    struct call endless = {.database = "one"};

    (void)state;
    t.statements_may_fail = true;
    submit(&endless, &t.a, ENDLESS "INSERT INTO t SELECT i FROM c WHERE i < 0");
    rows_add("two", 2);
    execute("INSERT INTO t(x) VALUES(1)");
    assert_false(answered(&endless));
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "one", ""), 0);
    assert_int_equal(await(&endless), ERR_NO_DATABASE);
    expect_rows("two", 4);
}

/* At 10 MB/s one entry takes 50 ms, and the whole large write 400 ms. */
static void test_a_small_write_waits_for_one_entry_of_a_large_one(void **state)
{
    struct call large = {.database = "one"};

    (void)state;
    world_link_tune(t.world, t.a.host, t.b.host, 100000, 100000);
    world_link_tune(t.world, t.a.host, t.c.host, 100000, 100000);
    submit(&large, &t.a, "INSERT INTO t VALUES(randomblob(4000000))");
    while (!answered(&large)) {
        const uint64_t began_ns = world_now_ns(t.world);
        assert_int_equal(write_to(&t.a, "two", "INSERT INTO t VALUES(1)"), 0);
        assert_in_range((world_now_ns(t.world) - began_ns) / ENV_MS_NS, 0, 120);
    }
    assert_int_equal(large.reply.rc, 0);
}

static void test_closed_databases_keep_their_rows(void **state)
{
    (void)state;
    create("three", 3);
    rows_add("one", 4);
    assert_true(t.a.node->counters.databases.closed >= 2);
    RUN_UNTIL(t.a.node->databases.count == 0 && t.c.node->databases.count == 0);
    run_ms(3000);
    all_restart();
    assert_int_equal(t.c.node->counters.databases.opened, 0);
    expect_rows("one", 5);
    expect_rows("three", 3);
}

static void test_transactions_do_not_keep_all_places(void **state)
{
    (void)state;
    create("three", 3);
    for (int writes = 0; writes < 2; writes++) {
        struct call one = {.database = "one",
                           .step = writes ? WIRE_STEP_BEGIN : WIRE_STEP_SNAPSHOT,
                           .transaction = 1},
                    two = one;
        two.database = "two";
        two.transaction = 2;
        submit(&one, &t.a, "SELECT 1");
        assert_int_equal(await(&one), 0);
        submit(&two, &t.a, "SELECT 1");
        assert_int_equal(await(&two), 0);
        assert_int_equal(rows_of(&t.a, "three"), 3);
        one.step = two.step = writes ? WIRE_STEP_CONTINUE : WIRE_STEP_READ;
        submit(&one, &t.a, "SELECT 1");
        assert_int_equal(await(&one), ERR_ABORTED);
        submit(&two, &t.a, "SELECT 1");
        assert_int_equal(await(&two), 0);
    }
}

static void test_the_reason_of_a_rollback_is_kept_after_its_database_closes(void **state)
{
    struct call c = {.database = "one", .step = WIRE_STEP_BEGIN, .transaction = 1};

    (void)state;
    t.a.node->config.transaction.abandoned_ms = 30000;
    submit(&c, &t.a, "DELETE FROM t");
    assert_int_equal(await(&c), 0);
    RUN_UNTIL(t.a.node->databases.count == 0);
    c.step = WIRE_STEP_COMMIT;
    submit(&c, &t.a, NULL);
    assert_int_equal(await(&c), ERR_ABORTED);
    assert_non_null(strstr(c.reply.text, "-tx-timeout"));
}

static void long_delete_submit(struct call *c)
{
    t.statements_may_fail = true;
    *c = (struct call){
        .database = "one", .db_timeout_ns = 6 * ENV_S_NS, .waits_while_connected = true};
    submit(c, &t.a, "DELETE FROM t WHERE (" ENDLESS "SELECT max(i) FROM c)");
    run_ms(1500);
}

static void test_only_a_running_statement_delays_the_transfer_for_disk_space(void **state)
{
    struct call deletes[2];
    struct sim_disk *disk = host_disk(t.a.host);

    (void)state;
    long_delete_submit(&deletes[0]);
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) * 160 / 155;
    long_delete_submit(&deletes[1]);
    for (int i = 0; i < 2; i++) { /* none is interrupted while no write is refused */
        RUN_UNTIL(answered(&deletes[i]));
        run_ms(1500);
        long_delete_submit(&deletes[i]);
        assert_true(leads(&t.a));
        assert_true(t.a.node->write->space.low);
    }
    for (; leads(&t.a); run_ms(500)) {
        assert_false(answered(&deletes[1]));
        (void)write_to(&t.a, "two", "INSERT INTO t VALUES(1)");
    }
    assert_true(answered(&deletes[0]));
    rows_add("two", 1);
    sim_disk_config(disk)->quota_bytes = 0;
    RUN_UNTIL(answered(&deletes[1]));
}

static void test_active_transactions_keep_their_places_longer(void **state)
{
    const uint64_t idle_ms = 2000; /* database_turns.c */
    struct call waiting = {.database = "three", .is_query = true};
    uint64_t since_ns = 0;
    int rc = 0;

    (void)state;
    create("three", 3);
    for (uint64_t i = 0; rc == 0 && i < 100; i++) {
        struct call c = {.database = i % 2 ? "one" : "two",
                         .step = i < 2 ? WIRE_STEP_SNAPSHOT : WIRE_STEP_READ,
                         .transaction = 1 + i % 2};
        if (i == 2) {
            since_ns = world_now_ns(t.world);
            submit(&waiting, &t.a, "SELECT 1");
        }
        run_ms(idle_ms / 10);
        submit(&c, &t.a, "SELECT 1");
        rc = await(&c);
    }
    assert_int_equal(rc, ERR_ABORTED);
    assert_in_range((world_now_ns(t.world) - since_ns) / ENV_MS_NS, 9 * idle_ms / 2, 6 * idle_ms);
    assert_int_equal(await(&waiting), 0);
}

/* Two open databases are too few for the other reason to return memory. */
static void test_each_512th_close_returns_memory(void **state)
{
    struct node *n = t.a.node;

    (void)state;
    RUN_UNTIL(n->databases.count == 0);
    n->counters.databases.closed = 510;
    for (int number = 511; number <= 513; number++) {
        assert_int_equal(rows_of(&t.a, "one"), 1);
        const struct database_slot *s = catalog_find(&n->catalog, slice_str("one"))->ctx;
        RUN_UNTIL(s->database->phase == NODE_STOPPED);
        assert_int_equal(s->database->opening->trims, number == 512);
        RUN_UNTIL(n->databases.count == 0);
    }
}

static void test_a_database_is_not_empty_before_it_is_fetched(void **state)
{
    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    create("new", 3);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && t.c.node->catalog.count == 4);
    assert_int_equal(rows_of(&t.c, "new"), 3);
}

static void test_the_log_keeps_what_a_database_has_not_saved(void **state)
{
    (void)state;
    for (int i = 0; i < 3; i++)
        all[i]->node->config.snapshot.entries = 1;
    for (int i = 0; i < 20; i++, run_ms(200))
        execute("INSERT INTO t(x) VALUES(randomblob(30000))");
    assert_true(t.a.node->counters.snapshots > 5);
    all_restart();
    expect_rows("two", 2);
}

static void status_of_b(struct env *e, void *out)
{
    (void)e;
    node_status_get(t.b.node, out);
}

static void test_default_sees_nothing_of_the_entries_of_others(void **state)
{
    const struct database *d = t.b.node->default_db;

    (void)state;
    log_delete();
    const uint64_t applied = d->applied_index, stored = d->stored.index;
    rows_add("one", 5);
    log_delete();
    assert_int_equal(d->applied_index, applied);
    assert_int_equal(d->stored.index, stored);
    static struct node_status status;
    assert_true(host_call(t.b.host, status_of_b, &status));
    assert_int_equal(status.db.applied_index, applied); /* change streams wait for this one */
    assert_int_equal(status.checksum_index, t.b.node->routed_index);
    assert_true(t.a.node->view.snapshot_index > t.a.node->default_db->stored.index);
    all_restart();
    expect_rows("one", 6);
}

static void test_an_idle_database_does_not_keep_the_entries_of_others(void **state)
{
    (void)state;
    execute("INSERT INTO t(x) VALUES(1)");
    const uint64_t index = t.a.node->routed_index;
    t.a.node->config.snapshot.entries = 4;
    for (int i = 0; i < 20; i++, run_ms(200))
        rows_add("one", 1);
    assert_true(t.a.node->saved.index >= index);
}

static void test_the_entries_of_dropped_databases_are_deleted(void **state)
{
    (void)state;
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "one", ""), 0);
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "two", ""), 0);
    const uint64_t index = t.a.node->routed_index;
    t.a.node->config.limits.databases_log_bytes = t.a.node->route->bytes + 100000;
    for (int i = 0; i < 5; i++, run_ms(200)) {
        create("brief", 0);
        assert_int_equal(write_to(&t.a, "brief", "INSERT INTO t VALUES(randomblob(30000))"), 0);
        assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "brief", ""), 0);
    }
    assert_true(t.a.node->saved.index >= index);
}

static void test_a_catch_up_needs_no_new_snapshot_of_its_sender(void **state)
{
    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 1);
    rows_add("two", 1);
    log_delete();
    rows_add("one", 1);
    const uint64_t snapshots = t.a.node->counters.snapshots;
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && t.c.node->routed_index == t.a.node->routed_index);
    assert_int_equal(t.a.node->counters.snapshots, snapshots);
    expect_rows("one", 3);
}

static void test_an_open_database_does_not_keep_the_entries_of_default(void **state)
{
    const uint64_t index = t.a.node->routed_index;

    (void)state;
    t.a.node->config.snapshot.entries = 2;
    t.a.node->config.limits.databases_log_bytes = t.a.node->route->bytes + 100000;
    for (int i = 0; i < 20; i++, run_ms(200))
        execute("INSERT INTO t(x) VALUES(randomblob(30000))");
    assert_int_equal(t.a.node->counters.databases.closed, 0);
    assert_true(t.a.node->saved.index > index);
}

static void test_a_member_gets_only_the_changed_databases(void **state)
{
    (void)state;
    create("same", 30);
    run_ms(1000);
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 1);
    create("new", 3);
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "two", ""), 0);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    expect_everywhere("SELECT count(*) FROM t", 0);
    assert_in_range(t.c.node->counters.installs, 3, 4);
    for (int round = 0; round < 2; round++, all_restart()) {
        expect_rows("one", 2);
        expect_rows("two", ERR_NO_DATABASE);
        expect_rows("new", 3);
        expect_rows("same", 30);
    }
}

static void test_a_catch_up_survives_power_failures(void **state)
{
    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 2);
    create("new", 3);
    log_delete();
    for (uint64_t ms = 100; ms < 2000; ms += 70) {
        host_start(t.c.host, boot, &t.c);
        run_ms(ms);
        host_crash(t.c.host, HOST_CRASH_POWER);
        rows_add("two", 1);
    }
    host_start(t.c.host, boot, &t.c);
    expect_everywhere("SELECT count(*) FROM t", 0);
    expect_rows("one", 3);
    expect_rows("two", 30);
    expect_rows("new", 3);
}

/* After its restart, a does not know that the entries in the snapshot of b are committed, and it commits nothing without c. */
static void test_a_catch_up_begins_again_with_a_new_leader(void **state)
{
    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("two", 1);
    log_delete();
    rows_add("one", 2);
    leadership_transfer(&t.a, &t.b);
    run_ms(200);
    assert_true(host_call(t.b.host, snapshot_now, &t.b));
    run_ms(2000);
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && t.c.node->fetch_step == FETCH_DATABASES);
    host_crash(t.b.host, HOST_CRASH_POWER);
    host_crash(t.a.host, HOST_CRASH_POWER);
    host_start(t.a.host, boot, &t.a);
    run_ms(8000);
    rows_add("one", 1);
    assert_int_equal(rows_of(&t.a, "one"), 4);
    host_start(t.b.host, boot, &t.b);
    expect_rows("one", 4);
}

static void test_uncommitted_writes_leave_a_place_for_transfers(void **state)
{
    static const char *const names[] = {"a", "b", "c", "d", "e", "f", "g", "h"};
    enum { COUNT = sizeof(names) / sizeof(names[0]) };
    struct call writes[COUNT] = {0};

    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    for (int i = 0; i < COUNT; i++)
        create(names[i], 0);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && t.c.node->fetch_step == FETCH_DATABASES);
    host_crash(t.b.host, HOST_CRASH_POWER);
    for (int i = COUNT - 1; i >= 0; i--) {
        writes[i] = (struct call){.database = names[i], .waits_while_connected = true};
        submit(&writes[i], &t.a, "INSERT INTO t VALUES(1)");
    }
    for (int i = 0; i < COUNT; i++)
        assert_int_equal(await(&writes[i]), 0);
    host_start(t.b.host, boot, &t.b);
    run_ms(1000);
}

static void test_one_database_cannot_have_all_pending_requests(void **state)
{
    (void)state;
    t.statements_may_fail = true;
    for (int by_bytes = 0; by_bytes < 2; by_bytes++) {
        const char *name = by_bytes ? "two" : "one";
        struct limits *limits = &t.b.node->config.limits; /* it only forwards them */
        struct call calls[8];
        for (int i = 0; i < 8; i++) {
            calls[i] = (struct call){.database = name};
            submit(&calls[i], &t.b, ENDLESS "INSERT INTO t SELECT i FROM c WHERE i < 0");
            run_ms(2);
            assert_int_equal(answered(&calls[i]), i >= 6);
            limits->pending_count = by_bytes ? 100 : 8;
            if (by_bytes && i == 0)
                limits->pending_bytes = 8 * (uint32_t)t.b.node->request->table.live_bytes;
        }
        assert_int_equal(write_to(&t.b, "default", "INSERT INTO t(x) VALUES(1)"), 0);
        assert_int_equal(change(&t.b, WIRE_CATALOG_DROP, name, ""), 0);
        for (int i = 0; i < 8; i++)
            assert_int_equal(await(&calls[i]), i >= 6 ? ERR_FULL : ERR_NO_DATABASE);
        assert_int_equal(t.b.node->request->table.counted.bytes, 0);
    }
}

static void test_a_follower_asks_before_it_calls_a_database_incomplete(void **state)
{
    struct wire_catalog_change body = {.operation = WIRE_CATALOG_ALTER,
                                       .name = slice_str("one"),
                                       .given = 1 << WIRE_DATABASE_INCOMPLETE,
                                       .settings[WIRE_DATABASE_INCOMPLETE] = 1};
    struct call c = {.change = &body};

    (void)state;
    submit(&c, &t.a, NULL);
    expect_rows("one", ERR_NOT_READY);
    body.settings[WIRE_DATABASE_INCOMPLETE] = 0;
    submit(&c, &t.a, NULL);
    assert_int_equal(await(&c), 0);
    assert_int_equal(rows_of(&t.c, "one"), 1);
}

static void test_a_linearizable_read_finds_the_new_database_of_a_name(void **state)
{
    struct call c = {.database = "one", .is_query = true, .is_linearizable = true};

    (void)state;
    expect_rows("one", 1);
    links_set(&t.c, false);
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "one", ""), 0);
    create("one", 2);
    submit(&c, &t.c, "SELECT count(*) FROM t");
    run_ms(10);
    links_set(&t.c, true);
    assert_int_equal(await(&c), 0);
    assert_int_equal(c.reply.value, 2);
}

static void test_a_catch_up_removes_files_that_no_catalog_knows(void **state)
{
    char path[100];

    (void)state;
    run_ms(3000);
    host_crash(t.c.host, HOST_CRASH_POWER);
    create("brief", 0);
    (void)snprintf(
        path, sizeof(path), "data/databases/%016llx/db.sqlite",
        (unsigned long long)catalog_find(&t.a.node->catalog, slice_str("brief"))->database.id);
    sim_disk_file_put(host_disk(t.c.host), path, "x", 1);
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "brief", ""), 0);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    expect_everywhere("SELECT count(*) FROM t", 0);
    run_ms(3000);
    assert_int_equal(sim_disk_inode(host_disk(t.c.host), path), 0);
}

/* Returns the rows that c reports under a new name, while it is late with the entries. */
static int64_t rows_after_rename(bool knows_name)
{
    struct call c = {.database = "live", .is_query = true};

    expect_rows("one", 1);
    const struct database_slot *s = catalog_find(&t.c.node->catalog, slice_str("one"))->ctx;
    links_set(&t.c, knows_name);
    database_gate_enter(s->database, USER_LOG_READ);
    rows_add("one", knows_name ? 2 : 0);
    assert_int_equal(change(&t.a, WIRE_CATALOG_ALTER, "one", "live"), 0);
    rows_add("live", knows_name ? 0 : 2);
    run_ms(knows_name ? 500 : 0);
    submit(&c, &t.c, "SELECT count(*) FROM t");
    run_ms(1);
    links_set(&t.c, true);
    run_ms(3000);
    database_gate_leave(s->database, USER_LOG_READ);
    return await(&c) ? c.reply.rc : c.reply.value;
}

static void test_a_local_read_that_asked_for_its_name_awaits_that_index(void **state)
{
    (void)state;
    assert_int_equal(rows_after_rename(false), 3);
}

static void test_a_name_does_not_show_content_from_before_it_was_given(void **state)
{
    (void)state;
    assert_int_equal(rows_after_rename(true), 3);
}

static void test_a_catch_up_does_not_show_a_name_before_its_content(void **state)
{
    (void)state;
    log_delete();
    run_ms(30000);
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 2);
    assert_int_equal(change(&t.a, WIRE_CATALOG_ALTER, "one", "live"), 0);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && catalog_find(&t.c.node->catalog, slice_str("live")));
    assert_int_equal(rows_of(&t.c, "live"), 3);
}

static void test_an_open_database_does_not_keep_changes_of_the_catalog(void **state)
{
    const uint64_t index = t.a.node->routed_index;

    (void)state;
    t.a.node->config.limits.databases_log_bytes = t.a.node->route->bytes + 200;
    for (int i = 0; i < 20; i++, run_ms(200))
        assert_int_equal(change(&t.a, WIRE_CATALOG_CREATE, "one", ""), ERR_EXISTS);
    assert_true(t.a.node->saved.index > index);
}

static void exported(void *rc, const struct node_export_part *part)
{
    *(int *)rc = part->rc;
}

static void export_one(struct env *e, void *rc)
{
    const struct wire_database *d = &catalog_find(&t.a.node->catalog, slice_str("one"))->database;
    const struct node_export_source source = {
        .database_id = d->id, .index = d->last_index, .restart = true};

    (void)e;
    node_export_database(t.a.node, &source, exported, rc);
}

static void catch_up_during_a_long_write(bool pauses)
{
    struct call endless = {.database = "one"};

    t.statements_may_fail = true;
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 2);
    log_delete();
    rows_add("one", 1);
    submit(&endless, &t.a, ENDLESS "INSERT INTO t SELECT i FROM c WHERE i < 0");
    run_ms(100);
    EACH_DATABASE (t.a.node, d) /* like one long instruction, which cannot pause */
        if (!pauses && d->write->writer.state == WRITER_RUNNING)
            d->write->writer.started_ns += 3600 * ENV_S_NS;
    execute("INSERT INTO t(x) VALUES(1)");
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    run_ms(1000);
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(caught_up(&t.c));
    assert_int_equal(t.c.node->counters.snapshot_receive.failed, 0);
    assert_int_equal(t.a.node->snapshot->catalog.manual.done == NULL, pauses);
    run_ms(5000);
    int rc = 1;
    assert_true(host_call(t.a.host, export_one, &rc));
    RUN_UNTIL(rc != 1);
    assert_int_equal(rc, pauses ? 0 : ERR_TIMEOUT);
    assert_int_equal(change(&t.a, WIRE_CATALOG_DROP, "one", ""), 0);
    assert_int_equal(await(&endless), ERR_NO_DATABASE);
    RUN_UNTIL(!t.a.node->snapshot->catalog.manual.done);
}

static void test_a_catch_up_does_not_wait_for_a_long_instruction(void **state)
{
    (void)state;
    catch_up_during_a_long_write(false);
}

static void test_a_long_write_pauses_for_a_snapshot(void **state)
{
    (void)state;
    catch_up_during_a_long_write(true);
}

static void stop_c(struct env *e, void *ctx)
{
    (void)e;
    node_stop(t.c.node, stop_done, ctx);
}

static void test_a_member_stops_while_its_log_is_deleted(void **state)
{
    bool stopped = false;

    (void)state;
    host_crash(t.c.host, HOST_CRASH_POWER);
    rows_add("one", 2);
    log_delete();
    host_start(t.c.host, boot, &t.c);
    run_ms(1);
    RUN_UNTIL(t.c.open && node_resets_log(t.c.node));
    assert_true(host_call(t.c.host, stop_c, &stopped));
    RUN_UNTIL(stopped);
    node_check(t.c.node);
    all_restart();
    expect_rows("one", 3);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_names_lead_to_their_own_data),
        T(test_a_conditional_drop_spares_an_uncommitted_write),
        T(test_a_long_write_delays_no_other_database),
        T(test_one_database_cannot_have_all_pending_requests),
        T(test_a_small_write_waits_for_one_entry_of_a_large_one),
        T(test_default_sees_nothing_of_the_entries_of_others),
        T(test_an_idle_database_does_not_keep_the_entries_of_others),
        T(test_the_entries_of_dropped_databases_are_deleted),
        T(test_a_catch_up_needs_no_new_snapshot_of_its_sender),
        T(test_closed_databases_keep_their_rows),
        T(test_transactions_do_not_keep_all_places),
        T(test_the_reason_of_a_rollback_is_kept_after_its_database_closes),
        T(test_only_a_running_statement_delays_the_transfer_for_disk_space),
        T(test_active_transactions_keep_their_places_longer),
        T(test_each_512th_close_returns_memory),
        T(test_a_database_is_not_empty_before_it_is_fetched),
        T(test_the_log_keeps_what_a_database_has_not_saved),
        T(test_an_open_database_does_not_keep_the_entries_of_default),
        T(test_a_member_gets_only_the_changed_databases),
        T(test_a_member_stops_while_its_log_is_deleted),
        T(test_a_follower_asks_before_it_calls_a_database_incomplete),
        T(test_a_linearizable_read_finds_the_new_database_of_a_name),
        T(test_a_catch_up_removes_files_that_no_catalog_knows),
        T(test_a_local_read_that_asked_for_its_name_awaits_that_index),
        T(test_a_name_does_not_show_content_from_before_it_was_given),
        T(test_a_catch_up_does_not_show_a_name_before_its_content),
        T(test_an_open_database_does_not_keep_changes_of_the_catalog),
        T(test_a_catch_up_does_not_wait_for_a_long_instruction),
        T(test_a_long_write_pauses_for_a_snapshot),
        T(test_a_catch_up_survives_power_failures),
        T(test_a_catch_up_begins_again_with_a_new_leader),
        T(test_uncommitted_writes_leave_a_place_for_transfers),
    };
    const int failed = cmocka_run_group_tests_name("in memory", tests, NULL, NULL);

    on_disk = true;
    return failed + cmocka_run_group_tests_name("on disk", tests, NULL, NULL);
}
