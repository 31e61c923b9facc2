/* test_programs.c — the requests of librqlite at the limits of a node: time, disk space and open
 * databases. */
#include "node_databases.h"

enum { HOLD_MS = 4000, WRITE_MS = 20000, PAUSE_MS = 500, DATABASE_IDLE_MS = 5000 };
enum { ABANDONED_MS = 30000 };

static struct wire_pages_request request; /* of the program */
static const char *database = "one";

static void configure(struct node_config *c)
{
    c->transaction.hold_ms = HOLD_MS;
    c->transaction.abandoned_ms = ABANDONED_MS;
    c->write_timeout_ns = WRITE_MS * ENV_MS_NS;
    c->limits.open_databases = 2;
    c->limits.database_idle_ms = DATABASE_IDLE_MS;
}

static int tear_down(void **state)
{
    (void)state;
    stop_a();
    world_destroy(t.world);
    return 0;
}

static void pages_replied(void *ctx, const struct node_answer *a)
{
    struct wire_pages_reply reply;

    if (request.operation == WIRE_PAGES_SYNC) {
        assert_int_equal(wire_pages_reply_get(a->body, WIRE_PAGES_SYNC, &reply), 0);
        request.version = reply.version;
    }
    call_replied(ctx, a);
}

static void pages_submit(struct env *e, void *ctx)
{
    static const enum wire_step steps[] = {[WIRE_PAGES_LOCK] = WIRE_STEP_BEGIN,
                                           [WIRE_PAGES_COMMIT] = WIRE_STEP_COMMIT,
                                           [WIRE_PAGES_PART] = WIRE_STEP_CONTINUE,
                                           [WIRE_PAGES_HOLD] = WIRE_STEP_CONTINUE};
    const enum wire_step step = steps[request.operation];
    struct node_request r = {.f = {.kind = WIRE_PAGES,
                                   .database = slice_str(database),
                                   .level = WIRE_LEVEL_NONE,
                                   .timeout_ms = 30000,
                                   .session.own = step != WIRE_STEP_NONE,
                                   .step = step,
                                   .transaction = step ? request.transaction : 0}};
    struct buf b;

    (void)e;
    buf_init(&b, 4096);
    wire_pages_request_put(&b, &request);
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(t.a.node, &r, pages_replied, ctx, NULL), 0);
    buf_fini(&b);
}

static int ask(enum wire_pages_operation operation)
{
    struct call c = {0};

    request.operation = operation;
    assert_true(host_call(t.a.host, pages_submit, &c));
    int rc = await(&c);
    request.part += rc == 0 && operation == WIRE_PAGES_PART;
    return rc;
}

static void snapshot_lease(void)
{
    request = (struct wire_pages_request){.transaction = request.transaction + 1, .lease_id = 77};
    assert_int_equal(ask(WIRE_PAGES_SYNC), 0);
}

static void writer_lock(void)
{
    snapshot_lease();
    assert_int_equal(ask(WIRE_PAGES_LOCK), 0);
    request.new_page_count = request.version.page_count;
}

/* Repeats the operation for at most so long, and returns for how long it has succeeded. */
static int repeat_ms(enum wire_pages_operation operation, int max_ms)
{
    int ms = 0;

    for (; ms < max_ms && ask(operation) == 0; ms += PAUSE_MS)
        run_ms(PAUSE_MS);
    return ms;
}

static void test_the_parts_have_the_time_of_a_write(void **state)
{
    enum { ENDS, NEVER_ENDS, STALLS, NEVER_BEGINS };

    (void)state;
    for (int upload = ENDS; upload <= NEVER_BEGINS; upload++) {
        struct call other = {.database = "one", .waits_while_connected = true};
        writer_lock();
        submit(&other, &t.a, "INSERT INTO t VALUES(1)");
        if (upload == NEVER_ENDS)
            assert_in_range(repeat_ms(WIRE_PAGES_PART, 2 * WRITE_MS), WRITE_MS - PAUSE_MS,
                            WRITE_MS + PAUSE_MS);
        else if (upload != NEVER_BEGINS)
            assert_int_equal(repeat_ms(WIRE_PAGES_PART, 2 * HOLD_MS), 2 * HOLD_MS);
        if (upload >= STALLS)
            assert_in_range(repeat_ms(WIRE_PAGES_HOLD, WRITE_MS), HOLD_MS - PAUSE_MS,
                            HOLD_MS + PAUSE_MS);
        assert_int_equal(ask(WIRE_PAGES_COMMIT), upload == ENDS ? 0 : ERR_ABORTED);
        assert_int_equal(await(&other), 0);
    }
    expect_rows("one", 5);
}

static void test_only_a_program_that_is_gone_loses_the_writer_while_nothing_waits(void **state)
{
    (void)state;
    writer_lock();
    assert_int_equal(repeat_ms(WIRE_PAGES_HOLD, 2 * ABANDONED_MS), 2 * ABANDONED_MS);
    run_ms(ABANDONED_MS);
    assert_int_equal(ask(WIRE_PAGES_HOLD), ERR_ABORTED);
    assert_int_equal(ask(WIRE_PAGES_COMMIT), ERR_ABORTED);
    request.transaction++;
    assert_int_equal(ask(WIRE_PAGES_LOCK), 0);
    assert_int_equal(ask(WIRE_PAGES_COMMIT), 0); /* its version is still the latest */
}

/* Submits the LOCK of a program that has not met another client. */
static void lock_submit(struct call *c, uint64_t client, uint64_t attempt)
{
    request.operation = WIRE_PAGES_LOCK;
    request.only_if_free = true;
    request.transaction = client << 44 | attempt << 32 | 1;
    assert_true(host_call(t.a.host, pages_submit, c));
    run_ms(10);
}

/* The program has given up its first two attempts, but the leader does not know that. */
static void test_earlier_attempts_of_a_lock_are_not_taken_for_other_clients(void **state)
{
    struct call attempts[3] = {0}, other = {0};

    (void)state;
    t.a.node->config.transaction.wait_ms = 30;
    snapshot_lease();
    for (int i = 0; i < 3; i++)
        lock_submit(&attempts[i], 7, (uint64_t)i);
    lock_submit(&other, 8, 0);
    assert_true(answered(&other));
    assert_int_equal(other.reply.rc, ERR_BUSY);
    for (int i = 0; i < 3; i++)
        assert_int_equal(await(&attempts[i]), 0);
}

static void test_the_first_commit_of_a_leader_is_not_taken_for_another_client(void **state)
{
    struct call lock = {0};

    (void)state;
    t.a.node->config.transaction.wait_ms = 30;
    leadership_transfer(&t.a, &t.b);
    run_ms(500);
    request = (struct wire_pages_request){.transaction = 0};
    for (int i = 0; i < 3; i++)
        sim_disk_config(host_disk(all[i]->host))->sync_ns = 100 * ENV_MS_NS;
    leadership_transfer(&t.b, &t.a);
    database = ""; /* the lookup of a name would wait for that commit before the LOCK is queued */
    lock_submit(&lock, 7, 0);
    database = "one";
    run_ms(40);
    assert_true(t.a.node->view.commit_index < t.a.node->view.term_start_index);
    assert_int_equal(await(&lock), 0);
}

static void test_a_lease_keeps_its_database_open_until_it_expires(void **state)
{
    (void)state;
    snapshot_lease();
    run_ms(LIMIT_TRANSACTION_MS);
    assert_int_equal(t.a.node->databases.count, 1);
    assert_int_equal(t.b.node->databases.count, 0);
    RUN_UNTIL(t.a.node->databases.count == 0);
}

static void test_a_lease_does_not_keep_a_place_that_is_needed(void **state)
{
    struct call holder = {.database = "two", .step = WIRE_STEP_BEGIN, .transaction = 1};

    (void)state;
    snapshot_lease();
    submit(&holder, &t.a, "SELECT 1");
    assert_int_equal(await(&holder), 0);
    create("three", 1);
    holder.step = WIRE_STEP_COMMIT;
    submit(&holder, &t.a, NULL);
    assert_int_equal(await(&holder), 0);
}

/* A program must be able to delete rows. */
static void test_a_nearly_full_disk_refuses_only_growth(void **state)
{
    (void)state;
    cluster_begin(1, true, configure);
    execute("INSERT INTO t(x) VALUES(zeroblob(4000000))");
    assert_int_equal(change(&t.a, WIRE_CATALOG_CREATE, "one", ""), 0);
    assert_int_equal(write_to(&t.a, "one", "CREATE TABLE t(x)"), 0);
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    run_ms(10000);
    struct sim_disk *disk = host_disk(t.a.host);
    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) * 160 / 153;
    for (int i = 0; write_to(&t.a, "one", "INSERT INTO t VALUES(1)") != ERR_NOSPC; i++) {
        assert_true(i < 10);
        run_ms(1100);
    }
    writer_lock();
    request.new_page_count++;
    assert_int_equal(ask(WIRE_PAGES_PART), ERR_NOSPC);
    request.new_page_count--;
    assert_int_equal(ask(WIRE_PAGES_PART), 0);
    assert_int_equal(ask(WIRE_PAGES_COMMIT), 0);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_the_parts_have_the_time_of_a_write),
        T(test_only_a_program_that_is_gone_loses_the_writer_while_nothing_waits),
        T(test_earlier_attempts_of_a_lock_are_not_taken_for_other_clients),
        T(test_the_first_commit_of_a_leader_is_not_taken_for_another_client),
        T(test_a_lease_keeps_its_database_open_until_it_expires),
        T(test_a_lease_does_not_keep_a_place_that_is_needed),
        cmocka_unit_test_teardown(test_a_nearly_full_disk_refuses_only_growth, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
