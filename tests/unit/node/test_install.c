/* test_install.c — a received snapshot that cannot be installed now is dropped, and another can be
 * received. Only the stored snapshot of the node is open. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "node_parts.h"
#include "snapshot_taking_int.h"
#include <cmocka.h>
#include <env/world.h>

static struct {
    struct world *world;
    struct host *host;
    struct node node;
    struct env_job job;
    struct snapshot_sink *receive;
    struct buf chunk;
    uint8_t page[SNAPSHOT_PAGE_MIN];
} t;

static void job_ended(struct database *d)
{
    (void)d;
}

/* The pool is not woken, because its checks need an open database. */
static void databases_changed(struct node *n)
{
    (void)n;
}

static void job_done(struct env_job *j)
{
    (void)j;
}

static void open_run(struct env_job *j)
{
    struct err_text why;

    (void)j;
    assert_int_equal(snapshot_store_open(t.node.env, "n1/snapshot",
                                         &t.node.default_db->snapshot->stored.store, &why),
                     0);
}

static void turn_run(struct env_turn *turn)
{
    (void)turn;
}

static void boot(struct env *e, void *ctx)
{
    struct node *n = &t.node;

    (void)ctx;
    n->env = e;
    n->config.limits = limits_complete((struct limits){0});
    n->phase = NODE_OPEN;
    n->view.hard.term = 1;
    static const struct node_events events = {.database_job_ended = job_ended,
                                              .databases_changed = databases_changed};
    n->events = &events;
    env_turn_init(&n->turn, e, turn_run, n);
    partial_node_init(n);
    t.job.run = open_run;
    t.job.done = job_done;
    env_job_submit(e, ENV_LANE_READ, &t.job);
}

static void run_ms(uint64_t ms)
{
    (void)world_run_for(t.world, ms * ENV_MS_NS);
}

static int set_up(void **state)
{
    struct world_config config;

    (void)state;
    memset(&t, 0, sizeof(t));
    world_config_default(&config, 1);
    t.world = world_create(&config);
    t.host = world_host_add(t.world, "n", NULL);
    host_start(t.host, boot, NULL);
    run_ms(1000);
    return t.node.default_db->snapshot->stored.store ? 0 : -1;
}

static void close_run(struct env_job *j)
{
    (void)j;
    snapshot_sink_end(t.node.default_db->snapshot->install.receive);
    snapshot_store_close(t.node.default_db->snapshot->stored.store);
}

static void fini_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    snapshot_install_stop(t.node.default_db);
    snapshot_tasks_fini(t.node.default_db);
}

static void call_run(void (*run)(struct env_job *j));

static int tear_down(void **state)
{
    (void)state;
    call_run(close_run);
    assert_true(host_call(t.host, fini_now, NULL));
    world_destroy(t.world);
    return 0;
}

static void submit_now(struct env *e, void *ctx)
{
    (void)ctx;
    env_job_submit(e, ENV_LANE_READ, &t.job);
}

static void call_run(void (*run)(struct env_job *j))
{
    t.job.run = run;
    assert_true(host_call(t.host, submit_now, NULL));
    run_ms(1000);
}

/* Builds a snapshot (one page, index 10) and receives it on the same node. */
static void receive_run(struct env_job *j)
{
    struct snapshot_metadata m = {.index = 10, .term = 1, .set = {{SNAPSHOT_PAGE_MIN, 1}}};
    struct snapshot_store *from;
    struct snapshot_source *s;
    struct err_text why;
    bool done = false, last = false;

    (void)j;
    assert_int_equal(snapshot_store_open(t.node.env, "n1/other", &from, &why), 0);
    if (snapshot_store_now(from)->index == 0) {
        assert_int_equal(snapshot_update_begin(from, &m), 0);
        assert_int_equal(snapshot_update_page(from, SNAPSHOT_MAIN, 1, t.page), 0);
        assert_int_equal(snapshot_update_seal(from), 0);
        assert_int_equal(snapshot_update_apply(from, UINT64_MAX, &done), 0);
    }
    assert_int_equal(snapshot_source_begin(from, &s), 0);
    assert_int_equal(snapshot_sink_begin(t.node.default_db->snapshot->stored.store, &t.receive),
                     0); /* ASSERTs: only one */
    buf_init(&t.chunk, 1 << 20);
    while (!last) {
        assert_int_equal(snapshot_source_next(s, 1 << 16, &t.chunk, &last, &why), 0);
        assert_int_equal(snapshot_sink_chunk(t.receive, buf_slice(&t.chunk), &done, &why), 0);
    }
    assert_int_equal(snapshot_sink_finalize(t.receive), 0);
    buf_fini(&t.chunk);
    snapshot_source_end(s);
    snapshot_store_close(from);
}

static void install_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    snapshot_install_start(t.node.default_db, t.receive);
}

static void snapshot_waits(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    t.node.default_db->snapshot->taking->take.step =
        SNAPSHOT_COPY; /* sealed, and without space to continue */
    (void)err_set(&t.node.default_db->snapshot->taking->take.obstacle, ERR_NOSPC,
                  "no space left on device");
}

static void test_a_received_snapshot_is_dropped_if_a_snapshot_waits_for_space(void **state)
{
    (void)state;
    assert_true(host_call(t.host, snapshot_waits, NULL));
    for (int i = 0; i < 2; i++) { /* and another may be received */
        call_run(receive_run);
        assert_true(host_call(t.host, install_now, NULL));
        run_ms(1000);
        assert_int_equal(t.node.default_db->access, ACCESS_SERVING);
        assert_null(t.node.default_db->snapshot->install.receive);
    }
    assert_int_equal(snapshot_store_now(t.node.default_db->snapshot->stored.store)->index, 0);
}

/* A repair accepts a snapshot of the applied index, which is 0 before the first entry. */
static void test_a_repair_does_not_install_a_malformed_snapshot(void **state)
{
    (void)state;
    t.node.default_db->snapshot->repair.active = t.node.default_db->snapshot->repair.exclusive =
        true;
    call_run(receive_run);
    assert_true(host_call(t.host, install_now, NULL));
    run_ms(1000);
    assert_int_equal(t.node.default_db->snapshot->install.step, INSTALL_IDLE);
    assert_int_equal(snapshot_store_now(t.node.default_db->snapshot->stored.store)->index, 0);
}

static void test_a_snapshot_that_came_too_late_is_dropped(void **state)
{
    (void)state;
    t.node.default_db->applied_index = t.node.routed_index = t.node.committed_index = 10;
    for (int i = 0; i < 2; i++) {
        call_run(receive_run);
        assert_true(host_call(t.host, install_now, NULL));
        run_ms(1000);
        assert_int_equal(t.node.default_db->access, ACCESS_SERVING);
    }
    assert_int_equal(t.node.default_db->applied_index, 10);
}

static void read_end(struct env *, void *)
{
    database_gate_leave(t.node.default_db, USER_READER);
}

static void test_nothing_is_switched_during_a_read(void **state)
{
    (void)state;
    database_gate_enter(t.node.default_db, USER_READER);
    call_run(receive_run);
    assert_true(host_call(t.host, install_now, NULL));
    run_ms(60000);
    assert_int_equal(t.node.default_db->access, ACCESS_INSTALLING);
    assert_int_equal(t.node.default_db->snapshot->install.step, INSTALL_WAIT);
    assert_true(host_call(t.host, read_end, NULL));
    run_ms(1000); /* no job ends, so only the gate can wake the installation */
    assert_int_equal(t.node.default_db->snapshot->install.step, INSTALL_IDLE);
}

static void look_again(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    database_gate_leave(t.node.default_db, USER_READER);
    t.node.default_db->snapshot->install.index = 10;
}

/* The sender follows a leader of a later term. After an install, the log on disk would start above
 * the term of this node. */
static void test_a_snapshot_of_a_later_term_is_dropped(void **state)
{
    (void)state;
    t.node.view.hard.term = 0; /* the stored snapshot's is 1 */
    database_gate_enter(t.node.default_db, USER_READER);
    call_run(receive_run);
    assert_true(host_call(t.host, install_now, NULL));
    assert_int_equal(t.node.default_db->access, ACCESS_INSTALLING);
    assert_true(host_call(t.host, look_again, NULL));
    run_ms(1000);
    assert_int_equal(t.node.default_db->access, ACCESS_SERVING);
    assert_null(t.node.default_db->snapshot->install.receive);
    assert_int_equal(snapshot_store_now(t.node.default_db->snapshot->stored.store)->index, 0);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_repair_does_not_install_a_malformed_snapshot, set_up,
                                        tear_down),
        CASE(test_a_received_snapshot_is_dropped_if_a_snapshot_waits_for_space),
        CASE(test_a_snapshot_that_came_too_late_is_dropped),
        CASE(test_a_snapshot_of_a_later_term_is_dropped),
        CASE(test_nothing_is_switched_during_a_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
