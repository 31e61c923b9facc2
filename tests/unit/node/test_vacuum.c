/* test_vacuum.c — tests that a large VACUUM ends no reader and fills no disk, on any member. */
#include "node_client.h"

#include <env/world_int.h>
#include <rq/db/space.h>

static void configure(struct node_config *c)
{
    c->db.delta_bytes = 16 * 1024;
    c->unpublished_bytes = 64 * 1024;
    c->db.limits = c->limits = (struct limits){.load_bytes_since_snapshot = 128 * 1024,
                                               .retained_bytes = 128 * 1024,
                                               .vacuum_file_bytes = 512 * 1024};
}

/* The result of a VACUUM has 1 MB. */
static void begin(bool on_disk)
{
    cluster_begin(3, on_disk, configure);
    execute_at(&t.a, ENDLESS "INSERT INTO t SELECT i, randomblob(4000) FROM c LIMIT 300");
    execute_at(&t.a, "DELETE FROM t WHERE id <= 50");
    run_ms(2000);
}

static void end(bool vacuumed, bool as_file)
{
    execute_at(&t.a, "INSERT INTO t VALUES(1, 1)");
    expect_everywhere("SELECT count(*) FROM t WHERE (SELECT * FROM pragma_integrity_check)='ok'",
                      251);
    run_ms(5000);
    const struct node *n = t.c.node;
    assert_int_equal(n->default_db->state.page_count < 300, vacuumed);
    assert_int_equal(n->default_db->snapshot->replace.index != 0, as_file);
    assert_int_equal(
        snapshot_store_now(n->default_db->snapshot->stored.store)->set[SNAPSHOT_LOAD].page_count,
        0);
    assert_int_equal(repairs_begun(), 0);
    world_destroy(t.world);
}

static void backup_replied(void *ctx, const struct node_answer *a)
{
    if (!a->more)
        call_replied(ctx, a);
}

static void part_request(struct env *e, void *ctx)
{
    const struct call *c = ctx;

    (void)e;
    if (!answered(c) && request_pending_find(c->at->node, c->ticket)->client == CLIENT_READING_PART)
        node_request_next_part(c->at->node, c->ticket);
}

/* Returns the result of a VACUUM, during which a reader stays open. late: it begins between the chunks. */
static int vacuum_beside_reader(struct server *at, bool is_backup, bool late)
{
    struct call vacuum = {.key = "k"}, reader = {.is_backup = true};

    if (late) {
        submit(&vacuum, &t.a, "VACUUM");
        RUN_UNTIL(t.b.node->default_db->state.load_bytes_since_snapshot > 0);
    }
    if (!is_backup)
        reader = (struct call){.is_query = true, .step = WIRE_STEP_SNAPSHOT, .transaction = 7};
    submit(&reader, at, "SELECT 1 FROM t LIMIT 1");
    request_pending_find(at->node, reader.ticket)->reply = backup_replied;
    if (!late)
        submit(&vacuum, &t.a, "VACUUM");
    const int rc = await(&vacuum);
    run_ms(3000);
    if (!is_backup) {
        reader.step = WIRE_STEP_READ;
        submit(&reader, at, "SELECT count(*) FROM t");
        assert_int_equal(await(&reader), 0);
        assert_int_equal(reader.reply.value, 250);
    }
    for (; !answered(&reader); run_ms(10))
        assert_true(host_call(at->host, part_request, &reader));
    assert_int_equal(reader.reply.rc, 0);
    return rc;
}

static void test_readers_continue(void **state)
{
    (void)state;
    for (int i = 0; i < 8; i++) {
        begin(i % 3 != 0);
        assert_int_equal(vacuum_beside_reader(i & 2 ? &t.a : &t.c, i & 4, i & 1), 0);
        end(true, false);
    }
}

static void test_only_the_readers_of_its_database_count(void **state)
{
    const struct wire_catalog_change create = {.operation = WIRE_CATALOG_CREATE,
                                               .name = slice_str("one")};

    (void)state;
    for (int own = 0; own < 2; own++) {
        struct call c = {.change = &create};
        struct call reader = {.database = own ? "one" : NULL,
                              .is_query = true,
                              .step = WIRE_STEP_SNAPSHOT,
                              .transaction = 7};
        begin(true);
        submit(&c, &t.a, NULL);
        assert_int_equal(await(&c), 0);
        const uint64_t id = c.reply.index;
        c = (struct call){.database = "one"};
        submit(&c, &t.a, "CREATE TABLE t AS SELECT randomblob(1000000)");
        assert_int_equal(await(&c), 0);
        run_ms(2000);
        submit(&reader, &t.c, "SELECT 1 FROM t LIMIT 1");
        assert_int_equal(await(&reader), 0);
        submit(&c, &t.a, "VACUUM");
        assert_int_equal(await(&c), 0);
        execute_at(&t.a, "VACUUM");
        run_ms(2000);
        assert_int_equal(database_find_open(t.c.node, id)->snapshot->replace.index == 0, own);
        reader.step = WIRE_STEP_READ;
        submit(&reader, &t.c, "SELECT count(*) FROM t");
        assert_int_equal(await(&reader), 0);
        end(true, own);
    }
}

static void spare_set(struct server *s, uint64_t bytes)
{
    struct sim_disk *disk = host_disk(s->host);
    const uint64_t size = sim_disk_used_bytes(disk) + bytes;

    sim_disk_config(disk)->quota_bytes = size;
    for (int i = 0; i < 10; i++) /* the reserve depends on the size */
        sim_disk_config(disk)->quota_bytes =
            size + limit_disk_reserve(sim_disk_config(disk)->quota_bytes);
    run_ms(2000);
}

static void test_a_follower_without_space_refuses_it_before_the_first_entry(void **state)
{
    struct call c = {0};

    (void)state;
    begin(true);
    spare_set(&t.c, 300000);
    const uint64_t index = t.a.node->view.last_index;
    submit(&c, &t.a, "VACUUM");
    assert_int_equal(await(&c), ERR_NOSPC);
    assert_non_null(strstr(c.reply.text, "node c has"));
    assert_int_equal(t.a.node->view.last_index, index);
    sim_disk_config(host_disk(t.c.host))->quota_bytes = 0;
    end(false, false);
}

static void test_without_space_for_a_series_it_succeeds_only_after_the_backup(void **state)
{
    (void)state;
    for (int late = 0; late < 2; late++) {
        begin(true);
        /* Otherwise the snapshot that so little space causes would take most of it. */
        assert_true(host_call(t.c.host, snapshot_now, &t.c));
        run_ms(2000);
        spare_set(&t.c, 3500000);
        assert_int_equal(vacuum_beside_reader(&t.b, true, late), ERR_NOSPC);
        assert_int_equal(snapshot_store_now(t.c.node->default_db->snapshot->stored.store)
                             ->set[SNAPSHOT_LOAD]
                             .page_count,
                         0);
        spare_set(&t.c, 3500000); /* the log has grown */
        execute_at(&t.a, "VACUUM");
        end(true, true);
    }
}

static void test_a_silent_member_prevents_nothing(void **state)
{
    (void)state;
    begin(true);
    links_set(&t.b, false);
    execute_at(&t.a, "VACUUM");
    links_set(&t.b, true);
    end(true, true);
}

static void test_the_leader_stops_while_it_asks(void **state)
{
    struct call c = {0};

    (void)state;
    begin(true);
    links_set(&t.b, false);
    submit(&c, &t.a, "VACUUM");
    RUN_UNTIL(t.a.node->default_db->write->writer.vacuum.survey.asking);
    t.statements_may_fail = true; /* the next leader executes it, and is interrupted */
    stop_a();
    assert_true(answered(&c));
    world_destroy(t.world);
}

static void configure_shared(struct node_config *c)
{
    configure(c);
    c->db.shared = true;
}

/* Another process fills the disk at the switch. again: it also takes each block that the node frees,
 * but empty files can be created. */
static void switch_on_a_full_disk(bool again)
{
    struct call keyed = {.key = "k"}, vacuum = {0};
    uint64_t size;

    cluster_begin(1, true, configure_shared);
    struct sim_disk *disk = host_disk(t.a.host);
    submit(&keyed, &t.a, ENDLESS "INSERT INTO t(x) SELECT randomblob(4000) FROM c LIMIT 200");
    assert_int_equal(await(&keyed), 0);
    submit(&vacuum, &t.a, "VACUUM");
    RUN_UNTIL(t.a.node->default_db->snapshot->replace.step == REPLACE_APPLY);
    t.world->config.switch_every = 1;
    RUN_UNTIL(was_logged("replaces the database"));
    while (t.a.node->default_db->snapshot->replace.step != REPLACE_IDLE) {
        if (again || sim_disk_cache_size(disk, "data/" DB_SPARE_NAME, &size) == 0)
            sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + again;
        assert_true(world_step(t.world));
        assert_false(was_logged("to open the new database"));
    }
    t.world->config.switch_every = 0;
    assert_int_equal(was_logged("stays in memory"), again);
    assert_int_equal(number(&t.a, "SELECT count(*) FROM t"), 200);

    sim_disk_config(disk)->quota_bytes = 0;
    run_ms(3000);
    struct call later = {.key = "l", .sql = "INSERT INTO t(x) VALUES(1)"};
    for (int i = 0; i < 2; i++) { /* both keys are known after a restart */
        submit(&keyed, &t.a, keyed.sql);
        submit(&later, &t.a, later.sql);
        assert_int_equal(await(&keyed), 0);
        assert_int_equal(await(&later), 0);
        assert_int_equal(number(&t.a, "SELECT count(*) FROM t"), 201);
        assert_true(host_call(t.a.host, snapshot_now, NULL));
        run_ms(3000);
        host_crash(t.a.host, HOST_CRASH_POWER);
        host_start(t.a.host, boot, &t.a);
        run_ms(3000);
    }
    world_destroy(t.world);
}

static void test_the_new_file_opens_on_a_full_disk(void **state)
{
    (void)state;
    switch_on_a_full_disk(true);
    switch_on_a_full_disk(false);
}

static void configure_automatic(struct node_config *c)
{
    configure(c);
    c->maintenance.vacuum_interval_ms = 500;
    c->snapshot.trailing = 1;
}

static uint64_t vacuums_while_writing(int ms)
{
    const uint64_t before = t.a.node->default_db->write->maintenance.vacuums;

    for (int i = 0; i < ms / 100; i++) {
        execute_at(&t.a, "DELETE FROM t WHERE id = (SELECT min(id) FROM t);"
                         "INSERT INTO t(x) VALUES(randomblob(4000))");
        run_ms(100);
    }
    return t.a.node->default_db->write->maintenance.vacuums - before;
}

/* Each link needs 4 s for the database. */
static void slow_links_to_c(void)
{
    world_link_tune(t.world, t.a.host, t.c.host, ENV_MS_NS, 4 * ENV_MS_NS);
    world_link_tune(t.world, t.b.host, t.c.host, ENV_MS_NS, 4 * ENV_MS_NS);
}

static void automatic_begin(int count)
{
    cluster_begin(count, false, configure_automatic);
    execute_at(&t.a, ENDLESS "INSERT INTO t SELECT i, randomblob(4000) FROM c LIMIT 250");
}

static void test_an_automatic_vacuum_waits_for_a_joining_voter(void **state)
{
    (void)state;
    automatic_begin(2);
    assert_true(vacuums_while_writing(2000) > 0);
    server_init(&t.c, "c", false);
    configure(&t.c.config);
    host_start(t.c.host, boot, &t.c);
    run_ms(500);
    slow_links_to_c();
    host_post(t.c.host, 0, join_now, &t.c);
    for (int i = 0; i < 200 && !t.c.joined; i++)
        (void)vacuums_while_writing(100);
    assert_true(t.c.joined);
    assert_true(was_logged("automatic VACUUM put off until node c has caught up"));
    assert_true(vacuums_while_writing(2000) > 0);
    world_destroy(t.world);
}

static void test_an_automatic_vacuum_waits_for_a_snapshot_but_not_for_a_dead_member(void **state)
{
    (void)state;
    automatic_begin(3);
    host_crash(t.c.host, HOST_CRASH_POWER);
    (void)vacuums_while_writing(11000);
    assert_true(vacuums_while_writing(2000) > 0);
    const uint64_t index = t.a.node->view.last_index;
    slow_links_to_c();
    host_start(t.c.host, boot, &t.c);
    RUN_UNTIL(t.a.node->write->catching_up != 0);
    assert_in_range(vacuums_while_writing(2000), 0, 1); /* one may have begun before */
    for (int i = 0; i < 200 && t.c.node->default_db->applied_index < index; i++)
        (void)vacuums_while_writing(100);
    assert_true(t.c.node->default_db->applied_index >= index);
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_readers_continue),
        cmocka_unit_test(test_only_the_readers_of_its_database_count),
        cmocka_unit_test(test_a_follower_without_space_refuses_it_before_the_first_entry),
        cmocka_unit_test(test_without_space_for_a_series_it_succeeds_only_after_the_backup),
        cmocka_unit_test(test_a_silent_member_prevents_nothing),
        cmocka_unit_test(test_the_leader_stops_while_it_asks),
        cmocka_unit_test(test_the_new_file_opens_on_a_full_disk),
        cmocka_unit_test(test_an_automatic_vacuum_waits_for_a_joining_voter),
        cmocka_unit_test(test_an_automatic_vacuum_waits_for_a_snapshot_but_not_for_a_dead_member),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
