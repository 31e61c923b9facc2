/* sim_slow_case.c — one client measures the cluster before and while a resource is slow
 * (sim_slow.h). Oracles L10 and H1. Its requests use only rows that no other client reads. */
#include "sim_slow.h"
#include <inttypes.h>
#include <rq/util/clamp.h>
#include <stdlib.h>
#include <string.h>

enum {
    ROUND_MS = 100, /* a shorter round is followed by a pause */
    ROUNDS = 9,     /* of one measurement */
    PATIENCE_MS = 3000,
    RECOVERY_MS = 10 * 1000, /* the bound of L10 and H1 */
    TROUBLE_MS = 6000,       /* H1 applies if no round was normal for so long */
};

/* With little bandwidth the client does not wait long, so that it sends more than the links carry. */
static bool request(const struct sim_slow_case *c, const char *target, const char *body)
{
    const bool floods = c->resource == SIM_SLOW_BANDWIDTH && c->normal_ns > 0;
    const uint64_t patience_ns =
        floods ? max_u64(ROUND_MS * ENV_MS_NS, c->normal_ns) : PATIENCE_MS * ENV_MS_NS;
    struct sim_server *leader = c->asks_leader ? sim_leader(c->through->sim) : NULL;
    int status = 0;
    char *answer = sim_single_request(c->through->sim, leader ? leader : c->through, "POST", target,
                                      body, patience_ns, &status);
    const bool ok = answer && status == 200 && !strstr(answer, "\"error\"");

    free(answer);
    return ok;
}

static bool blob_write(const struct sim_slow_case *c, int bytes)
{
    char body[100];

    (void)snprintf(body, sizeof(body), "[\"REPLACE INTO child VALUES(2,NULL,randomblob(%d))\"]",
                   bytes);
    return request(c, "/db/execute", body);
}

/* Returns its duration; UINT64_MAX: it has failed. */
static uint64_t round_run(const struct sim_slow_case *c)
{
    struct sim *s = c->through->sim;
    const uint64_t began_ns = world_now_ns(s->world);
    const char *query = c->only_query ? c->only_query : "[\"SELECT count(*) FROM child\"]";
    const bool ok =
        (c->only_query || blob_write(c, c->resource == SIM_SLOW_BANDWIDTH ? 8000 : 50)) &&
        request(c, c->reads_weakly ? "/db/query?level=weak" : "/db/query", query);
    const uint64_t ns = world_now_ns(s->world) - began_ns;

    if (ns < ROUND_MS * ENV_MS_NS)
        (void)sim_go(s, ROUND_MS * ENV_MS_NS - ns, NULL);
    return ok ? ns : UINT64_MAX;
}

static uint64_t median_ns(const struct sim_slow_case *c)
{
    uint64_t sorted[ROUNDS];

    for (int i = 0; i < ROUNDS; i++) {
        const uint64_t ns = round_run(c);
        int at = i;
        for (; at > 0 && sorted[at - 1] > ns; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = ns;
    }
    return sorted[ROUNDS / 2];
}

bool sim_slow_case_begin(struct sim_slow_case *c)
{
    /* The next leader may have longer links, and other settings, such as more snapshots. */
    enum { HOPS = 8, SYNCS = 4, SETTINGS_MS = 25 };
    const uint64_t hop_ns = c->through->sim->plan.world.net.latency_max_ns;
    const uint64_t sync_ns = c->through->sim->plan.disk.sync_ns;

    c->normal_ns = 0;
    const uint64_t ns = median_ns(c);
    if (ns == UINT64_MAX)
        return false;
    c->normal_ns = 2 * ns + HOPS * hop_ns + SYNCS * sync_ns + SETTINGS_MS * ENV_MS_NS;
    return true;
}

static bool has_healthy_quorum(const struct sim *s, uint32_t slow)
{
    uint32_t healthy = 0;

    for (uint32_t i = 0; i < s->plan.voter_count; i++)
        healthy += !(slow >> i & 1) && !s->servers[i].stays_down;
    return healthy > s->plan.voter_count / 2;
}

/* A VACUUM holds the writer while it asks each member for its readers and its disk space. Some seeds
 * run one twice a second. A slow leader must be replaced nevertheless. */
static void latency_check(const struct sim_slow_case *c, uint32_t servers)
{
    struct sim *s = c->through->sim;
    const uint64_t began_ns = world_now_ns(s->world);
    const bool had_fast_leader = sim_leader(s) && !(servers >> sim_leader(s)->at & 1);
    const uint64_t ns = median_ns(c);

    sim_evaluated(s, SIM_L10);
    if (ns > c->normal_ns &&
        !sim_skipped(s, SIM_SKIP_SURVEY, had_fast_leader && s->vacuumed_ns >= began_ns))
        sim_violate(s, SIM_L10,
                    "after %d ms with %s on the servers 0x%x, most requests fail or take %" PRIu64
                    " ms; %" PRIu64 " ms are normal",
                    RECOVERY_MS, sim_resource_name(c->resource), servers,
                    min_u64(ns / ENV_MS_NS, PATIENCE_MS), c->normal_ns / ENV_MS_NS);
}

/* A leader with a higher priority stays until a round trip takes 400 ms
 * (internals/cluster.md, "Slow leaders"). The usual delay is below that, and so is the time of a small
 * entry with the usual bandwidth. */
static uint32_t strength_percent(const struct sim_slow_case *c, uint32_t server)
{
    const struct sim_plan *p = &c->through->sim->plan;
    bool is_preferred = false;

    for (uint32_t i = 0; i < p->voter_count; i++)
        is_preferred |= p->nodes[server].priority > p->nodes[i].priority;
    if (c->resource == SIM_SLOW_BANDWIDTH && is_preferred)
        return 300;
    return c->resource == SIM_SLOW_DELAY && is_preferred ? 150 : 100;
}

void sim_slow_case_play(const struct sim_slow_case *c, uint32_t servers)
{
    struct sim *s = c->through->sim;
    const enum health_kind kind = sim_resource_condition(c->resource);
    const uint64_t began_ns = world_now_ns(s->world);
    uint64_t normal_at_ns = began_ns, trouble_ns = 0;
    bool was_named = false;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (servers >> i & 1)
            sim_slow_set(&s->servers[i], c->resource, strength_percent(c, i));
    while (world_now_ns(s->world) - began_ns < RECOVERY_MS * ENV_MS_NS && !s->result->violated) {
        if (round_run(c) <= c->normal_ns)
            normal_at_ns = world_now_ns(s->world);
        trouble_ns = max_u64(trouble_ns, world_now_ns(s->world) - normal_at_ns);
        was_named |= (sim_health_blamed(c->through, kind) & servers) != 0;
        sim_health_require_only(c->through, kind, servers);
    }
    world_trace(s->world, "slowness: no normal round for %" PRIu64 " ms", trouble_ns / ENV_MS_NS);
    if (has_healthy_quorum(s, servers))
        latency_check(c, servers);
    sim_evaluated(s, SIM_H1);
    if (trouble_ns >= TROUBLE_MS * ENV_MS_NS && !was_named)
        sim_violate(s, SIM_H1,
                    "with %s on the servers 0x%x, requests have failed or waited for %" PRIu64
                    " ms, but %s knows no %s",
                    sim_resource_name(c->resource), servers, trouble_ns / ENV_MS_NS,
                    c->through->name, health_rule(kind)->name);
}

void sim_slow_case_continue(const struct sim_slow_case *c, uint32_t seconds)
{
    struct sim *s = c->through->sim;
    const uint64_t until_ns = world_now_ns(s->world) + seconds * ENV_S_NS;

    while (world_now_ns(s->world) < until_ns && !s->result->violated)
        (void)round_run(c);
}

/* Damage would be a second fault. */
static bool all_are_sound(struct sim *s)
{
    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        if (!v->clustered || v->stopping || sim_excused(v) || sim_may_have_damage(v))
            return false;
    return sim_leader(s) != NULL && sim_conf_voters(s) == s->plan.voter_count;
}

void sim_slow_case_after_faults(struct sim *s)
{
    const uint32_t voters = s->plan.voter_count;
    struct prng r;

    if (!s->plan.family[SIM_FAMILY_SLOW] || voters < 3 || s->plan.world.net.cut == SIM_SPLIT_BYTE ||
        s->result->violated || !all_are_sound(s))
        return;
    world_stream_init(s->world, &r, "slow", 0);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        sim_disk_cancel_failures(host_disk(s->servers[i].host));
    const uint32_t leader = sim_leader(s)->at;
    const uint32_t slow = prng_chance_ppm(&r, 800000) ? leader : (leader + 2) % voters;
    struct sim_slow_case c = {.through = &s->servers[(leader + 1) % voters],
                              .resource = (enum sim_resource)prng_below(&r, SIM_RESOURCE_COUNT)};
    if (!sim_slow_case_begin(&c))
        return;
    c.asks_leader = prng_chance_ppm(&r, 500000);
    sim_slow_case_play(&c, 1U << slow);
    sim_slow_heal(s);
    (void)sim_go(s, ENV_S_NS, NULL);
}
