/* node_client.h — requests to the nodes of node_fixture.h, with their replies, and a cluster with a
 * table t(id, x). All definitions are static. */
#ifndef NODE_CLIENT_H
#define NODE_CLIENT_H

#include "node_fixture.h"

#include <rq/node/health.h>

#define ENDLESS "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) "

struct call {
    /* The caller may set these before submit(). */
    const char *database;                     /* NULL: `default` */
    const struct wire_catalog_change *change; /* instead of SQL */
    uint64_t db_timeout_ns;
    uint32_t timeout_ms; /* 0: 30 s */
    bool waits_while_connected, is_query, is_backup;
    bool on_leader; /* a query is forwarded */
    bool is_strong; /* … and goes through the log */
    bool is_linearizable;
    enum wire_step step;
    uint64_t transaction;
    const char *key;

    const char *sql; /* NULL: no statement */
    bool is_request; /* may read or write */
    struct server *at;
    uint64_t ticket;
    struct call_reply {
        uint32_t number; /* of this reply among all, from 1; 0: none yet */
        int rc;
        bool in_transaction;
        uint64_t index;
        int64_t value; /* first column of the first row; -1: none */
        char text[200];
    } reply;
};

static void call_replied(void *ctx, const struct node_answer *a)
{
    static uint32_t replies;
    struct call_reply *r = &((struct call *)ctx)->reply;

    assert_int_equal(r->number, 0);
    *r = (struct call_reply){.number = ++replies,
                             .rc = a->rc,
                             .in_transaction = a->in_transaction,
                             .index = a->raft_index,
                             .value = -1};
    if (a->body.len >= sizeof(r->value))
        memcpy(&r->value, a->body.data, sizeof(r->value));
    (void)snprintf(r->text, sizeof(r->text), "%s", a->rc && a->text ? a->text : "");
}

static void call_submit(struct env *e, void *ctx)
{
    struct call *c = ctx;
    struct node_request r = {.f = {.kind = WIRE_EXECUTE,
                                   .level = WIRE_LEVEL_NONE,
                                   .encode_options = ENCODE_VALUES,
                                   .timeout_ms = c->timeout_ms ? c->timeout_ms : 30000,
                                   .db_timeout_ns = c->db_timeout_ns,
                                   .session.own = c->step != WIRE_STEP_NONE,
                                   .step = c->step,
                                   .transaction = c->transaction},
                             .waits_while_connected = c->waits_while_connected};
    enum wire_cmd_kind command = WIRE_CMD_EXECUTE;
    struct buf b;

    (void)e;
    if (c->is_query) {
        r.f.kind = WIRE_QUERY;
        command = WIRE_CMD_QUERY;
    } else if (c->step || c->is_request) {
        r.f.kind = WIRE_REQUEST;
        command = WIRE_CMD_REQUEST;
    }
    if (c->is_strong)
        r.f.level = WIRE_LEVEL_STRONG;
    else if (c->on_leader)
        r.f.level = WIRE_LEVEL_WEAK;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, command, 0, slice_str(c->key ? c->key : ""));
    if (c->sql)
        wire_cmd_statement(&b, slice_str(c->sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    if (c->is_backup) {
        buf_truncate(&b, 0);
        assert_int_equal(wire_backup_put(&b, &(struct wire_backup){0}), 0);
        r.f.kind = WIRE_BACKUP;
        r.f.in_parts = true;
    }
    if (c->change) {
        buf_truncate(&b, 0);
        assert_int_equal(wire_cmd_catalog(&b, c->change), 0);
    }
    r.f.level = c->is_linearizable ? WIRE_LEVEL_LINEARIZABLE : r.f.level;
    r.f.linearizable_timeout_ms = c->is_linearizable ? r.f.timeout_ms : 0;
    r.f.database = slice_str(c->database ? c->database : "");
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(c->at->node, &r, call_replied, c, &c->ticket), 0);
    buf_fini(&b);
}

static UNUSED void submit(struct call *c, struct server *at, const char *sql)
{
    c->sql = sql;
    c->at = at;
    c->reply = (struct call_reply){.number = 0};
    assert_true(host_call(at->host, call_submit, c));
}

static UNUSED bool answered(const struct call *c)
{
    return c->reply.number != 0;
}

/* Runs events while the condition is false, for at most two minutes. */
#define RUN_UNTIL(condition)                                                                       \
    do {                                                                                           \
        const uint64_t until_ns = world_now_ns(t.world) + 120 * ENV_S_NS;                          \
        while (!(condition))                                                                       \
            assert_true(world_step(t.world) && world_now_ns(t.world) < until_ns);                  \
    } while (0)

/* Returns the result code of the reply. */
static UNUSED int await(const struct call *c)
{
    RUN_UNTIL(answered(c));
    return c->reply.rc;
}

static UNUSED void execute_at(struct server *at, const char *sql)
{
    struct call c = {0};

    submit(&c, at, sql);
    if (await(&c))
        fail_msg("%s: %s", sql, c.reply.text);
}

/* Returns the first value of a query on the published view of a node. */
static UNUSED int64_t number(struct server *at, const char *sql)
{
    struct call c = {.is_query = true};
    bool may_fail = t.statements_may_fail;

    t.statements_may_fail = true; /* the attempt as a short read refuses most functions */
    submit(&c, at, sql);
    if (await(&c) || c.reply.value == -1)
        fail_msg("%s: %s", sql, c.reply.text);
    t.statements_may_fail = may_fail;
    return c.reply.value;
}

/* ---- the cluster ----------------------------------------------------------------------------- */

/* configure: changes the configuration of each node; may be NULL. */
static UNUSED void cluster_begin(int count, bool on_disk, void (*configure)(struct node_config *c))
{
    static const char *const names[] = {"a", "b", "c"};
    struct server *const all[] = {&t.a, &t.b, &t.c};

    memset(&t, 0, sizeof(t));
    t.on_disk = on_disk;
    t.step_ns = 100 * 1000;
    world_begin();
    for (int i = 0; i < count; i++) {
        server_init(all[i], names[i], i == 0);
        if (configure)
            configure(&all[i]->config);
        if (i > 0) {
            start_and_join(all[i]);
        } else {
            host_start(t.a.host, boot, &t.a);
            run_ms(3000);
        }
    }
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
    run_ms(100);
}

/* Cuts or restores all links of a node. */
static UNUSED void links_set(struct server *s, bool allowed)
{
    for (size_t i = 0; i < world_host_count(t.world); i++) {
        struct host *other = world_host_at(t.world, i);
        world_link_set(t.world, s->host, other, allowed || other == s->host);
        world_link_set(t.world, other, s->host, allowed || other == s->host);
    }
}

static UNUSED bool leads(const struct server *s)
{
    return host_up(s->host) && s->open && s->node->view.role == RAFT_LEADER;
}

/* Waits until b or c is the leader, and returns it. */
static UNUSED struct server *successor(void)
{
    RUN_UNTIL(leads(&t.b) || leads(&t.c));
    return leads(&t.b) ? &t.b : &t.c;
}

static bool caught_up(const struct server *s)
{
    return s->open && s->node->view.leader != 0 &&
           s->node->view.hard.term == t.a.node->view.hard.term &&
           database_current_index(s->node->default_db) == s->node->view.last_index &&
           database_slot_is_empty(s->node->default_db->slot) &&
           s->node->routed_index == t.a.node->routed_index &&
           !s->node->default_db->snapshot->repair.active;
}

/* Waits until the three nodes have applied the same log. Then they must have the same pages, and
 * the query must give the value on each. */
static UNUSED void expect_everywhere(const char *sql, int64_t value)
{
    struct server *const all[] = {&t.a, &t.b, &t.c};

    run_ms(1000);
    RUN_UNTIL(caught_up(&t.a) && caught_up(&t.b) && caught_up(&t.c));
    for (int i = 0; i < 3; i++) {
        assert_int_equal(all[i]->node->default_db->state.checksum,
                         t.a.node->default_db->state.checksum);
        assert_int_equal(number(all[i], sql), value);
        node_check(all[i]->node);
    }
}

static UNUSED uint64_t repairs_begun(void)
{
    return t.a.node->counters.repairs_begun + t.b.node->counters.repairs_begun +
           t.c.node->counters.repairs_begun;
}

/* Returns true if the node has measured such a condition itself. */
static UNUSED bool has_condition(const struct server *s, enum health_kind kind)
{
    struct health_list list;

    node_health(s->node, true, &list);
    for (uint32_t i = 0; i < list.count; i++)
        if (list.items[i].kind == kind)
            return true;
    return false;
}

static void transfer_done(void *ctx, int rc, const char *why)
{
    (void)ctx;
    (void)rc;
    (void)why;
}

static UNUSED void transfer_now(struct env *e, void *ctx)
{
    struct node *n = t.c.node;

    if (e == host_env(t.a.host))
        n = t.a.node;
    else if (e == host_env(t.b.host))
        n = t.b.node;
    assert_int_equal(node_transfer(n, slice_str(((struct server *)ctx)->name), transfer_done, NULL),
                     0);
}

static UNUSED void leadership_transfer(struct server *from, struct server *to)
{
    assert_true(host_call(from->host, transfer_now, to));
    RUN_UNTIL(leads(to));
}

static void stop_done(void *ctx)
{
    *(bool *)ctx = true;
}

static void stop_now(struct env *e, void *ctx)
{
    (void)e;
    node_stop(t.a.node, stop_done, ctx);
}

static UNUSED void stop_a(void)
{
    bool stopped = false;

    assert_true(host_call(t.a.host, stop_now, &stopped));
    RUN_UNTIL(stopped);
}

#endif
