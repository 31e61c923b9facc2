/* test_backup.c — tests backups in parts that are pulled, stalled, canceled or over the limit. Only
 * the database of the node is running. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "node_parts.h"
#include <cmocka.h>
#include <env/world.h>
#include <stdlib.h>

enum { PART_BYTES = 4096, REQUESTERS = LIMIT_BACKUPS + 2, PAGES = 200 };

struct requester { /* the replies that it received */
    uint64_t ticket;
    size_t bytes;
    uint8_t head[16];
    uint32_t parts, ends;
    int rc;
    bool part_out;
    bool pulls_in_reply; /* pulls within reply */
};

static struct {
    struct world *world;
    struct host *host;
    struct node node;
    struct env_job job;
    struct requester requesters[REQUESTERS];
    uint32_t copies; /* files of vacuumed ones */
} t;

static void job_ended(struct database *d)
{
    (void)d;
}

static void apply(enum raft_entry_kind kind, struct slice payload)
{
    struct err_text why;
    struct db_state s;

    db_state(t.node.default_db->db, &s);
    struct db_entry e = {.index = s.applied_index + 1, .term = 1, .kind = kind, .payload = payload};
    assert_int_equal(db_apply(t.node.default_db->db, &e, 1, &why), 0);
}

static void on_write(struct db_sink *s, int64_t id, int64_t rows, uint64_t ns)
{
    (void)s;
    (void)id;
    (void)rows;
    (void)ns;
}

static void apply_sql(const char *sql)
{
    static const struct db_sink_ops ops = {.write = on_write};
    struct err_text why;
    struct db_state s;
    struct buf b;

    buf_init(&b, LIMIT_ENTRY_BYTES);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    struct db_write w = {.payload = buf_slice(&b), .sink = &(struct db_sink){.ops = &ops}};
    db_state(t.node.default_db->db, &s);
    struct db_batch batch = {
        .term = 1, .proposed_index = s.applied_index, .writes = &w, .count = 1};
    assert_int_equal(db_write(t.node.default_db->db, &batch, &why), 0);
    buf_reset(&b, 0);
    assert_int_equal(db_write_entry(t.node.default_db->db, &b, &why), 0);
    apply(RAFT_ENTRY_NORMAL, buf_slice(&b));
    buf_fini(&b);
}

static void open_run(struct env_job *j)
{
    static const struct db_config config = {
        .path = "memory", .cache_pages = 10, .wal_limit_bytes = 1 << 20};
    struct err_text why;

    (void)j;
    assert_int_equal(env_dir_create(t.node.env, t.node.dir), 0);
    assert_int_equal(db_open(t.node.env, &config, NULL, &t.node.default_db->db, &why), 0);
    apply(RAFT_ENTRY_NOOP, slice_of(NULL, 0));
    apply_sql("CREATE TABLE a(x)");
    apply_sql("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<200) "
              "INSERT INTO a SELECT zeroblob(3900) FROM n");
}

static void close_run(struct env_job *j)
{
    (void)j;
    db_close(t.node.default_db->db);
    t.node.default_db->db = NULL;
}

static void note_copy(void *ctx, const char *name)
{
    (void)ctx;
    t.copies += strncmp(name, "rqlite-backup-", 14) == 0;
}

static void list_run(struct env_job *j)
{
    (void)j;
    t.copies = 0;
    assert_int_equal(env_dir_list(t.node.env, t.node.dir, note_copy, NULL), 0);
}

static void sweep_run(struct env_job *j)
{
    struct env_file *f;
    (void)j;
    assert_int_equal(
        env_file_open(t.node.env, "n/rqlite-backup-temp-77.sqlite", ENV_FILE_CREATE, &f), 0);
    env_file_close(f);
    request_backup_remove_leftovers(t.node.default_db);
}

static void job_done(struct env_job *j)
{
    (void)j;
}

static void boot(struct env *e, void *ctx)
{
    struct node *n = &t.node;

    (void)ctx;
    n->env = e;
    n->phase = NODE_OPEN;
    strcpy(n->dir, "n");
    static const struct node_events events = {.database_job_ended = job_ended,
                                              .is_impaired = never_impaired};
    n->events = &events;
    n->config.limits = limits_complete((struct limits){0});
    n->config.part_bytes = PART_BYTES;
    partial_node_init(n);
    t.job.run = open_run;
    t.job.done = job_done;
    env_job_submit(e, ENV_LANE_APPLY, &t.job);
}

static void run_ms(uint64_t ms)
{
    (void)world_run_for(t.world, ms * ENV_MS_NS);
}

static int set_up(void **state)
{
    struct world_config config;
    static bool library;

    (void)state;
    if (!library)
        assert_int_equal(db_library_init(true), 0);
    library = true;
    memset(&t, 0, sizeof(t));
    world_config_default(&config, 1);
    t.world = world_create(&config);
    t.host = world_host_add(t.world, "n", NULL);
    host_start(t.host, boot, NULL);
    run_ms(1000);
    return t.node.default_db->db ? 0 : -1;
}

static void in_lane_now(struct env *e, void *ctx)
{
    t.job.run = *(void (**)(struct env_job *))ctx;
    env_job_submit(e, ENV_LANE_READ, &t.job);
}

static void in_lane(void (*run)(struct env_job *))
{
    assert_true(host_call(t.host, in_lane_now, (void *)&run));
    run_ms(1000);
}

static void free_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    request_table_fini(&t.node.request->table);
}

static int tear_down(void **state)
{
    (void)state;
    assert_int_equal(t.node.read->backups[WIRE_BACKUP_FOR_CLIENT], 0); /* every test leaves none */
    assert_int_equal(t.node.default_db->read->client_backups.vacuumed, 0);
    assert_int_equal(t.node.request->table.live_count, 0);
    in_lane(list_run);
    assert_int_equal(t.copies, 0);
    in_lane(close_run);
    assert_null(t.node.default_db->db);
    assert_true(host_call(t.host, free_now, NULL));
    world_destroy(t.world);
    return 0;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void replied(void *ctx, const struct node_answer *a)
{
    struct requester *k = ctx;

    assert_false(k->part_out && a->more);
    assert_int_equal(k->ends, 0);
    if (k->bytes == 0 && a->body.len >= sizeof(k->head))
        memcpy(k->head, a->body.data, sizeof(k->head));
    k->bytes += a->body.len;
    if (!a->more) {
        k->ends++;
        k->rc = a->rc;
        return;
    }
    k->parts++;
    k->part_out = true;
    if (k->pulls_in_reply) {
        k->part_out = false;
        node_request_next_part(&t.node, k->ticket);
    }
}

struct test_request {
    struct requester *requester;
    struct wire_backup want;
    bool whole;
    struct slice payload; /* in place of want */
};

static void ask_now(struct env *e, void *ctx)
{
    const struct test_request *q = ctx;
    struct node_request r = {
        .f = {.kind = WIRE_BACKUP, .timeout_ms = 30000, .in_parts = !q->whole}};
    struct buf b;
    int rc;

    (void)e;
    buf_init(&b, 4096);
    assert_int_equal(wire_backup_put(&b, &q->want), 0);
    r.f.payload = q->payload.len ? q->payload : buf_slice(&b);
    struct request_pending *w = request_pending_new(&t.node, &r, replied, q->requester, &rc);
    assert_non_null(w);
    q->requester->ticket = request_pending_ticket(w);
    request_backup_start(w);
    buf_fini(&b);
}

static void ask_for(struct requester *k, enum wire_backup_format format, bool compress)
{
    struct test_request q = {.requester = k, .want = {.format = format, .compress = compress}};
    assert_true(host_call(t.host, ask_now, &q));
}

static void ask(struct requester *k, enum wire_backup_format format)
{
    ask_for(k, format, false);
    run_ms(1000);
}

static void pull_now(struct env *e, void *ctx)
{
    struct requester *k = ctx;
    (void)e;
    k->part_out = false;
    node_request_next_part(&t.node, k->ticket);
}

static void pull(struct requester *k)
{
    assert_true(host_call(t.host, pull_now, k));
    run_ms(1000);
}

static void forget_now(struct env *e, void *ctx)
{
    struct requester *k = ctx;
    (void)e;
    node_abandon(&t.node, k->ticket);
}

static void forget(struct requester *k)
{
    assert_true(host_call(t.host, forget_now, k));
    run_ms(1000);
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void test_each_part_comes_when_the_one_before_was_pulled(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    ask(k, WIRE_BACKUP_BINARY);
    assert_int_equal(k->parts, 1);
    run_ms(LIMIT_PARTS_STALL_MS / 2);
    assert_int_equal(k->parts, 1);
    assert_int_equal(k->bytes, PART_BYTES);
    while (k->ends == 0)
        pull(k);
    assert_int_equal(k->rc, 0);
    assert_true(k->parts > PAGES);
    assert_int_equal(k->bytes % 4096, 0);
    assert_memory_equal(k->head, "SQLite format 3", 16);
    assert_int_equal(t.node.counters.backups, 1);
}

static void test_all_forms_pulled_at_once(void **state)
{
    (void)state;
    for (int i = 0; i < 8; i++) {
        struct requester *k = &t.requesters[0];
        memset(k, 0, sizeof(*k));
        k->pulls_in_reply = true;
        ask_for(k, (enum wire_backup_format)(i & 3), i & 4);
        run_ms(60000);
        assert_int_equal(k->ends, 1);
        assert_int_equal(k->rc, 0);
        assert_true(i & 4 ? k->bytes < 100000 : k->bytes > PAGES * 4000);
        if (i & 4)
            assert_memory_equal(k->head, "\x1f\x8b", 2);
    }
}

static void test_a_backup_that_is_not_pulled_ends_with_an_error(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        struct requester *k = &t.requesters[i];
        ask(k, (enum wire_backup_format)i);
        assert_int_equal(k->parts, 1);
        run_ms(LIMIT_PARTS_STALL_MS);
        assert_int_equal(k->ends, 1);
        assert_int_equal(k->rc, ERR_TIMEOUT);
        assert_int_equal(t.node.read->backups[WIRE_BACKUP_FOR_CLIENT], 0);
    }
}

static void test_all_parts_together_have_a_limit(void **state)
{
    struct requester *k = &t.requesters[0];
    uint64_t ms = 0;

    (void)state;
    ask(k, WIRE_BACKUP_BINARY);
    for (; k->ends == 0; ms += 50000) {
        run_ms(49000);
        if (k->ends == 0)
            pull(k);
    }
    assert_int_equal(k->rc, ERR_TIMEOUT);
    assert_true(ms >= LIMIT_BACKUP_TOTAL_MS - 60000);
    assert_true(ms <= LIMIT_BACKUP_TOTAL_MS + 60000);
    assert_true(k->parts > 60);
    assert_true(k->parts < PAGES);
}

static void test_the_limit_grows_with_the_bytes_sent(void **state)
{
    struct requester *k = &t.requesters[0];
    const uint64_t began_ns = world_now_ns(t.world);

    (void)state;
    ask(k, WIRE_BACKUP_BINARY);
    while (world_now_ns(t.world) - began_ns < (LIMIT_BACKUP_TOTAL_MS - 50000) * ENV_MS_NS) {
        run_ms(30000);
        pull(k);
    }
    run_ms(LIMIT_BACKUP_TOTAL_MS + 200 - (world_now_ns(t.world) - began_ns) / ENV_MS_NS);
    assert_int_equal(k->ends, 0);
    run_ms(5000);
    assert_int_equal(k->rc, ERR_TIMEOUT);
}

static void test_one_more_is_refused_until_one_is_over(void **state)
{
    (void)state;
    for (int i = 0; i < LIMIT_BACKUPS; i++) {
        ask(&t.requesters[i], WIRE_BACKUP_SQL);
        assert_int_equal(t.requesters[i].parts, 1);
    }
    struct requester *k = &t.requesters[LIMIT_BACKUPS];
    ask(k, WIRE_BACKUP_BINARY);
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, ERR_FULL);
    forget(&t.requesters[1]);
    k = &t.requesters[LIMIT_BACKUPS + 1];
    ask(k, WIRE_BACKUP_BINARY);
    assert_int_equal(k->parts, 1);
    forget(k);
    for (int i = 0; i < LIMIT_BACKUPS; i++)
        forget(&t.requesters[i]);
}

static void test_one_is_vacuumed_at_a_time(void **state)
{
    (void)state;
    ask(&t.requesters[0], WIRE_BACKUP_VACUUM);
    in_lane(list_run);
    assert_int_equal(t.copies, 1);
    ask(&t.requesters[1], WIRE_BACKUP_VACUUM);
    assert_int_equal(t.requesters[1].rc, ERR_FULL);
    ask(&t.requesters[2], WIRE_BACKUP_BINARY);
    assert_int_equal(t.requesters[2].parts, 1);
    forget(&t.requesters[2]);
    forget(&t.requesters[0]);
    ask(&t.requesters[3], WIRE_BACKUP_VACUUM);
    assert_int_equal(t.requesters[3].parts, 1);
    forget(&t.requesters[3]);
}

/* The requester cancels during the start, while a part is built, or after a part was delivered. */
static void test_a_backup_can_be_canceled_at_any_time(void **state)
{
    (void)state;
    for (uint64_t us = 0; us < 3000; us += 37) {
        for (int format = 0; format < 4; format++) {
            struct requester *k = &t.requesters[0];
            memset(k, 0, sizeof(*k));
            k->pulls_in_reply = us % 2;
            ask_for(k, (enum wire_backup_format)format, us % 3 == 0);
            (void)world_run_for(t.world, us * 1000);
            uint32_t parts = k->parts, ends = k->ends;
            if (ends == 0)
                forget(k);
            run_ms(1000);
            assert_int_equal(k->parts, parts);
            assert_int_equal(k->ends, ends);
            assert_int_equal(t.node.read->backups[WIRE_BACKUP_FOR_CLIENT], 0);
        }
    }
}

static void test_invalid_requests_are_refused(void **state)
{
    struct test_request q = {.requester = &t.requesters[0], .payload = slice_str("nonsense")};

    (void)state;
    assert_true(host_call(t.host, ask_now, &q));
    assert_int_equal(t.requesters[0].rc, ERR_PROTOCOL);
    q = (struct test_request){.requester = &t.requesters[1], .whole = true}; /* cannot take parts */
    assert_true(host_call(t.host, ask_now, &q));
    assert_int_equal(t.requesters[1].rc, ERR_PROTOCOL);
}

static void test_a_new_database_ends_it(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    ask(k, WIRE_BACKUP_BINARY);
    t.node.default_db->access = ACCESS_INSTALLING;
    pull(k);
    assert_int_equal(k->ends, 1);
    assert_int_equal(k->rc, ERR_CANCELED);
    assert_int_equal(t.node.read->backups[WIRE_BACKUP_FOR_CLIENT], 0);
    ask(&t.requesters[1], WIRE_BACKUP_BINARY);
    assert_int_equal(t.requesters[1].rc, ERR_FULL);
}

static void test_a_stop_ends_it(void **state)
{
    struct requester *k = &t.requesters[0];

    (void)state;
    ask(k, WIRE_BACKUP_SQL);
    t.node.default_db->phase = NODE_STOPPING;
    pull(k);
    assert_int_equal(k->rc, ERR_CANCELED);
    assert_int_equal(t.node.read->backups[WIRE_BACKUP_FOR_CLIENT], 0);
}

static void test_leftovers_of_a_crash_are_removed(void **state)
{
    (void)state;
    in_lane(sweep_run);
    in_lane(list_run);
    assert_int_equal(t.copies, 0);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        T(test_each_part_comes_when_the_one_before_was_pulled),
        T(test_all_forms_pulled_at_once),
        T(test_a_backup_that_is_not_pulled_ends_with_an_error),
        T(test_all_parts_together_have_a_limit),
        T(test_the_limit_grows_with_the_bytes_sent),
        T(test_one_more_is_refused_until_one_is_over),
        T(test_one_is_vacuumed_at_a_time),
        T(test_a_backup_can_be_canceled_at_any_time),
        T(test_invalid_requests_are_refused),
        T(test_a_new_database_ends_it),
        T(test_a_stop_ends_it),
        T(test_leftovers_of_a_crash_are_removed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
