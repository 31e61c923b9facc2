/* node_health.c — checks the health of the node at intervals, and exchanges the conditions with the
 * other members (rq/node/health.h).
 *
 * A node sends WIRE_HEALTH when a condition begins or ends, and repeats it while it has any. So every
 * node can answer for the cluster at once, and a healthy cluster sends nothing. */
#include "node_health_int.h"

#include <rq/env_watch.h>

enum {
    REPEAT_MS = 1000,
    REPORT_LIFE_MS = 5000,
};

static void reports_send(struct node *n, bool changed)
{
    struct node_health *h = n->health;
    const struct wire_conf *conf = node_conf(n);
    const uint64_t age_ms = node_now_ms(n) - h->sent_ms;
    struct buf report;

    if (!conf || (!changed && age_ms < REPEAT_MS))
        return;
    buf_init(&report, HEALTH_REPORT_BYTES_MAX);
    health_report_put(&h->own, &report);
    if (!report.failed && (changed || buf_len(&report) > 0)) {
        h->sent_ms = node_now_ms(n);
        /* A lost report is repeated. If it was empty, the one before it expires at the receiver. */
        for (uint32_t i = 0; i < conf->count; i++)
            if (conf->members[i].id != n->id)
                (void)!peer_send(n->peers, peer_conns_other(n, conf->members[i].id), WIRE_HEALTH, 0,
                                 buf_slice(&report));
    }
    buf_fini(&report);
}

void node_health_on_report(struct node *n, raft_id from, struct slice body)
{
    struct member_report *reports = n->health->reports, *r = reports;

    for (uint32_t i = 0; i < RAFT_NODES_MAX && r->id != from; i++)
        if (reports[i].id == from || reports[i].received_ms < r->received_ms)
            r = &reports[i];
    buf_reset(&r->bytes, 0);
    r->id = buf_append_slice(&r->bytes, body) == 0 ? from : 0;
    r->received_ms = node_now_ms(n);
}

static void check(struct env_timer *timer)
{
    struct node *n = timer->ctx;

    env_timer_arm(timer, HEALTH_CHECK_MS * ENV_MS_NS);
    if (n->phase != NODE_OPEN)
        return;
    if (disk_reserve_is_short(n)) /* without writes, nothing else would notice new space */
        disk_reserve_check(n);
    node_health_measure(n);
    if (n->config.report.health)
        n->config.report.health(n->config.report.ctx, &n->health->own);
    reports_send(n, health_check_end(&n->health->own));
}

int node_health_create(struct node *n)
{
    struct node_health *h = mem_zalloc(sizeof(*h));

    if (!h)
        return ERR_NOMEM;
    n->health = h;
    h->own.env = n->env;
    h->own.self = n->name;
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++)
        buf_init(&h->reports[i].bytes, HEALTH_REPORT_BYTES_MAX);
    env_timer_init(&h->timer, n->env, check, n);
    env_timer_arm(&h->timer, HEALTH_CHECK_MS * ENV_MS_NS);
    return 0;
}

void node_health_stop(struct node *n)
{
    env_timer_disarm(&n->health->timer);
}

void node_health_destroy(struct node *n)
{
    if (!n->health)
        return;
    node_health_stop(n);
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++)
        buf_fini(&n->health->reports[i].bytes);
    mem_free(n->health);
}

/* ---- results --------------------------------------------------------------------------------- */

/* member: 0 for all. */
static void reports_list(const struct node *n, raft_id member, struct health_list *list)
{
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++) {
        const struct member_report *r = &n->health->reports[i];
        if (!r->id || (member && r->id != member) ||
            node_now_ms(n) - r->received_ms > REPORT_LIFE_MS)
            continue;
        const struct wire_member *m = node_member(n, r->id);
        if (m)
            health_list_report(buf_slice(&r->bytes), m->name, list);
    }
}

void node_health(const struct node *n, bool only_own, struct health_list *out)
{
    out->count = 0;
    if (n->phase != NODE_OPEN)
        return;
    health_list_own(&n->health->own, out);
    if (only_own)
        return;
    reports_list(n, 0, out);
    /* If this node has a leader, only the reporter lacks one. That kind is first in a list. */
    if (n->view.leader && out->count > 0 && out->items[0].kind == HEALTH_NO_LEADER) {
        struct health_condition c = out->items[0];
        memmove(out->items, out->items + 1, --out->count * sizeof(c));
        c.kind = HEALTH_NOT_READY;
        c.node = c.reporter;
        health_list_add(out, &c);
    }
}

/* leader: the name of the leader that the requests need; NULL: they need none. */
static bool prevents_requests(const struct node *n, const struct health_condition *c,
                              const char *leader)
{
    const enum health_effect effect = health_rule(c->kind)->effect;

    if (effect == HEALTH_STOPS_NODE)
        return strcmp(c->node, n->name) == 0 || (leader && strcmp(c->node, leader) == 0);
    /* What was measured before the election of this leader is out of date. */
    return effect == HEALTH_STOPS_WRITES && leader && c->kind != HEALTH_NO_LEADER &&
           strcmp(c->reporter, leader) == 0;
}

static bool has_obstacle(const struct node *n, const char *leader, struct err_text *why)
{
    struct health_list list;

    node_health(n, true, &list);
    if (n->view.leader)
        reports_list(n, n->view.leader, &list);
    for (const struct health_condition *c = list.items; c < list.items + list.count; c++) {
        if (prevents_requests(n, c, leader)) {
            (void)err_set(why, 0, "%s of node %s: %s", health_rule(c->kind)->name, c->node,
                          c->cause);
            return true;
        }
    }
    return false;
}

static bool can_fail_requests(const struct node *n, const struct health_condition *c,
                              const char *leader)
{
    static const bool delays_or_refuses[HEALTH_KINDS] = {
        [HEALTH_DISK_SLOW] = true,         [HEALTH_LINK_SLOW] = true,
        [HEALTH_CPU_SLOW] = true,          [HEALTH_DISK_FULL] = true,
        [HEALTH_MEMORY_LOW] = true,        [HEALTH_DATABASE_DAMAGED] = true,
        [HEALTH_MEMBER_UNREACHABLE] = true};

    if (!delays_or_refuses[c->kind])
        return prevents_requests(n, c, leader);
    return !c->node[0] || strcmp(c->node, n->name) == 0 || strcmp(c->node, leader) == 0;
}

bool node_health_is_impaired(const struct node *n)
{
    enum { WAIT_MS = 400 };
    const struct wire_member *leader = node_member(n, n->view.leader);
    struct health_list list;

    /* These faults need some seconds to become conditions. */
    if (!leader || !node_is_ready(n) || disk_reserve_space(n).is_low || log_writer_is_full(n) ||
        max_u64(env_disk_wait_ns(n->env), request_stall_commit_ns(n)) >= WAIT_MS * ENV_MS_NS)
        return true;
    node_health(n, false, &list);
    for (uint32_t i = 0; i < list.count; i++)
        if (can_fail_requests(n, &list.items[i], leader->name))
            return true;
    return false;
}

bool node_health_is_unready(const struct node *n, struct err_text *why)
{
    const struct wire_member *leader = node_member(n, n->view.leader);

    return has_obstacle(n, leader ? leader->name : NULL, why);
}

bool node_health_is_cut_off(const struct node *n)
{
    struct health_list list;
    struct err_text why;

    if (cluster_conflict_current(n) != NODE_CONFLICT_NONE || node_health_is_unready(n, &why))
        return true;
    node_health(n, true, &list);
    for (uint32_t i = 0; i < list.count; i++)
        if (list.items[i].kind == HEALTH_NO_LEADER)
            return n->view.leader == 0;
    return false;
}

bool node_health_cannot_read(const struct node *n, struct err_text *why)
{
    return node_lacks_data(n, why) || has_obstacle(n, NULL, why);
}
