/* sim_health.c — reads the conditions that the servers report, and checks that none of them is false
 * (oracles H2 and H3). Clocks, memory and backups are not judged, because most seeds have wrong clocks and
 * small limits. */
#include "sim_slow.h"
#include <rq/node/health.h>
#include <string.h>

enum { WATCH_MS = 1000, RECOVERY_S = 40 };

enum health_kind sim_resource_condition(enum sim_resource r)
{
    if (r == SIM_SLOW_CPU)
        return HEALTH_CPU_SLOW;
    return r == SIM_SLOW_BANDWIDTH || r == SIM_SLOW_DELAY ? HEALTH_LINK_SLOW : HEALTH_DISK_SLOW;
}

static bool is_slowness(enum health_kind kind)
{
    return kind == HEALTH_DISK_SLOW || kind == HEALTH_LINK_SLOW || kind == HEALTH_CPU_SLOW;
}

/* ---- the conditions that one server knows ---------------------------------------------------- */

enum { NO_SERVER = 1 << SIM_NODES_MAX }; /* in a set: the condition names none of them */

struct inspection {
    struct sim_server *server;
    uint32_t forbidden[HEALTH_KINDS]; /* servers that must not be blamed */
    uint32_t blamed[HEALTH_KINDS];
    struct err_text wrong;  /* one forbidden condition; "": none */
    enum sim_oracle oracle; /* that `wrong` violates */
};

/* If only one link is slow, either end may be at fault, and the cause names both. */
static uint32_t servers_named(const struct sim *s, const struct health_condition *c)
{
    const bool names_ends = c->kind == HEALTH_LINK_SLOW && !c->node[0];
    uint32_t named = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (strcmp(s->servers[i].name, c->node) == 0 ||
            (names_ends && strstr(c->cause, s->servers[i].name)))
            named |= 1U << i;
    return named ? named : NO_SERVER;
}

static void inspection_run(struct env *e, void *ctx)
{
    struct inspection *x = ctx;
    struct health_list list;

    (void)e;
    if (!x->server->node || !x->server->open)
        return;
    node_health(x->server->node, false, &list);
    for (const struct health_condition *c = list.items; c < list.items + list.count; c++) {
        const uint32_t named = servers_named(x->server->sim, c);
        x->blamed[c->kind] |= named;
        /* H2 is a best effort, so its violation must not hide one of H3. */
        if ((named & ~x->forbidden[c->kind]) != 0 || (x->wrong.text[0] && is_slowness(c->kind)))
            continue;
        x->oracle = is_slowness(c->kind) ? SIM_H2 : SIM_H3;
        (void)err_set(&x->wrong, 0, "%s reports %s of \"%s\": %s", c->reporter,
                      health_rule(c->kind)->name, c->node, c->cause);
    }
}

static void inspection_judge(const struct inspection *x, const char *when)
{
    sim_evaluated(x->server->sim, SIM_H2);
    if (x->wrong.text[0])
        sim_violate(x->server->sim, x->oracle, "%s, %s", when, x->wrong.text);
}

uint32_t sim_health_blamed(struct sim_server *v, enum health_kind kind)
{
    struct inspection x = {.server = v};

    (void)host_call(v->host, inspection_run, &x);
    return x.blamed[kind];
}

void sim_health_require_only(struct sim_server *v, enum health_kind kind, uint32_t servers)
{
    struct inspection x = {.server = v};

    for (int k = 0; k < HEALTH_KINDS; k++)
        x.forbidden[k] = is_slowness((enum health_kind)k) ? UINT32_MAX : 0;
    x.forbidden[kind] = ~servers;
    (void)host_call(v->host, inspection_run, &x);
    inspection_judge(&x, "although that resource is fast");
}

/* ---- during the faults ----------------------------------------------------------------------- */

static bool was_slowed(const struct sim_server *v, enum health_kind kind)
{
    for (int r = 0; r < SIM_RESOURCE_COUNT; r++)
        if (v->slowed >> r & 1 && sim_resource_condition((enum sim_resource)r) == kind)
            return true;
    return false;
}

/* Either end of a bad link may be blamed. Scripts also change the latency of links. With one event
 * for each byte, a link carries only about 50 kB/s. */
static bool links_may_be_slow(const struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (was_slowed(&s->servers[i], HEALTH_LINK_SLOW))
            return true;
    return s->plan.scenario || s->plan.world.net.cut == SIM_SPLIT_BYTE ||
           world_fault_count(s->world, WORLD_FAULT_LOSS) ||
           world_fault_count(s->world, WORLD_FAULT_PARTITION) ||
           world_fault_count(s->world, WORLD_FAULT_BLACK_HOLE) ||
           world_fault_count(s->world, WORLD_FAULT_HALF_OPEN);
}

static bool disk_may_be_slow(const struct sim_server *v)
{
    struct sim_disk_stat stat;

    sim_disk_stat(host_disk(v->host), &stat);
    return was_slowed(v, HEALTH_DISK_SLOW) || stat.count[SIM_DISK_STALL] > 0;
}

static void watch_run(struct env *e, void *ctx)
{
    struct inspection x = {.server = ctx};
    const struct sim *s = x.server->sim;

    x.forbidden[HEALTH_LINK_SLOW] = links_may_be_slow(s) ? 0 : UINT32_MAX;
    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        x.forbidden[HEALTH_DISK_SLOW] |= (uint32_t)!disk_may_be_slow(v) << v->at;
        x.forbidden[HEALTH_CPU_SLOW] |= (uint32_t)!was_slowed(v, HEALTH_CPU_SLOW) << v->at;
    }
    inspection_run(e, &x);
    inspection_judge(&x, "without such a fault");
}

static void watch_due(void *ctx)
{
    struct sim *s = ctx;

    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        if (sim_disk_config(host_disk(v->host))->sync_ns >= 10 * ENV_MS_NS) /* by plan or script */
            v->slowed |= 1U << SIM_SLOW_SYNCS;
        host_post(v->host, 0, watch_run, v);
    }
    if (!s->faults_over)
        world_after(s->world, WATCH_MS * ENV_MS_NS, watch_due, s);
}

void sim_health_watch(struct sim *s)
{
    watch_due(s);
}

/* ---- after the faults ------------------------------------------------------------------------ */

/* Segments that were sent on a narrow link keep their times of arrival, so the link is still slow
 * after the faults. A follower may report that only when the last frame has arrived. */
static void backlog_await(struct sim *s)
{
    enum { REPORTED_WITHIN_S = 4 };
    const uint64_t now_ns = world_now_ns(s->world), free_at_ns = world_links_free_at_ns(s->world);

    if (free_at_ns > now_ns + 100 * ENV_MS_NS)
        (void)sim_go(s, free_at_ns - now_ns + REPORTED_WITHIN_S * ENV_S_NS, NULL);
}

void sim_health_check_recovered(struct sim *s)
{
    static const enum health_kind kinds[] = {
        HEALTH_NO_LEADER,     HEALTH_COMMITS_STALLED, HEALTH_APPLY_STALLED,
        HEALTH_READS_STALLED, HEALTH_DISK_SLOW,       HEALTH_DISK_FULL,
        HEALTH_LINK_SLOW,     HEALTH_CPU_SLOW,        HEALTH_MEMBER_UNREACHABLE};

    backlog_await(s);
    const uint64_t until_ns = world_now_ns(s->world) + RECOVERY_S * ENV_S_NS;
    /* With one event for each byte, a link carries about 50 kB/s, so it really is slow. */
    if (world_net(s->world)->cut == SIM_SPLIT_BYTE)
        world_net(s->world)->cut = SIM_SPLIT_WHOLE;
    for (uint32_t i = 0; i < s->plan.node_count && !s->result->violated;) {
        struct inspection x = {.server = &s->servers[i]};
        for (size_t k = 0; k < sizeof(kinds) / sizeof(kinds[0]); k++)
            x.forbidden[kinds[k]] = UINT32_MAX;
        for (uint32_t k = 0; k < s->plan.node_count; k++)
            x.forbidden[HEALTH_MEMBER_UNREACHABLE] &= ~((uint32_t)s->servers[k].stays_down << k);
        (void)host_call(x.server->host, inspection_run, &x);
        if (x.wrong.text[0] && world_now_ns(s->world) < until_ns) {
            (void)sim_go(s, HEALTH_CHECK_MS * ENV_MS_NS, NULL);
            continue;
        }
        sim_evaluated(s, SIM_H3);
        /* If the cluster has not recovered, the condition is true, and L1 reports that. */
        if (sim_leader(s))
            inspection_judge(&x, "long after the faults");
        i++;
    }
}
