/* sim_script_lease.c — when the lease of an application moves, when it stays, and what happens to the
 * writes of its holder (internals/programs.md, "Leases"). */
#include "sim_lease.h"
#include "sim_script_ask.h"
#include "sim_slow.h"
#include <stdlib.h>
#include <string.h>

enum { SETTLE_MS = 2500, OUTAGE_MS = 7000 };

static void plan(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->services.leases = true;
    p->heartbeat_timeout_ms = 1000;
    p->holder_idle_ms = p->holder_ms = p->writer_wait_ms = 60 * 1000;
    p->world.net.latency_min_ns = p->world.net.latency_max_ns = ENV_MS_NS;
    p->disk.sync_ns = ENV_MS_NS;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].leaves = false;
}

/* The scripts disturb the holders of this lease. The other leases must not move. */
static struct sim_lease *lease_of(struct sim *s)
{
    return &s->programs.leases->at[0];
}

/* Returns NULL after a violation. */
static struct sim_instance *holder_await(struct sim_script *g)
{
    sim_script_pass_ms(g, SETTLE_MS);
    if (sim_script_leader(g) && !sim_lease_holder(lease_of(g->sim)))
        sim_violate(g->sim, SIM_F3, "no instance has the lease");
    return g->sim->result->violated ? NULL : sim_lease_holder(lease_of(g->sim));
}

static void proxies_set(struct sim *s, bool has_proxy)
{
    for (uint32_t i = 0; i < SIM_INSTANCES; i++)
        lease_of(s)->instances[i].has_proxy = has_proxy;
}

static void require_move(struct sim_script *g, enum sim_instance_fault fault, uint64_t limit_ms,
                         const char *cause)
{
    struct sim_instance *x = sim_lease_holder(lease_of(g->sim));
    const struct sim_grant *before = lease_of(g->sim)->newest;

    if (!x)
        return;
    sim_instance_disturb(x, fault, limit_ms);
    sim_script_pass_ms(g, limit_ms);
    if (lease_of(g->sim)->newest == before)
        sim_violate(g->sim, SIM_F3, "no standby has the lease %llu ms after %s",
                    (unsigned long long)limit_ms, cause);
}

/* ---- it moves -------------------------------------------------------------------------------- */

static void moves_play(struct sim_script *g, struct sim_server *leader)
{
    if (holder_await(g)) /* the release waits for the reply to a renewal */
        require_move(g, SIM_INSTANCE_RELEASE, WIRE_LEASE_ROUND_MS + 150, "a release");
    if (holder_await(g))
        require_move(g, SIM_INSTANCE_KILL, 800, "a kill");
    if (holder_await(g))
        require_move(g, SIM_INSTANCE_PAUSE, 5600, "the holder fell silent");
    proxies_set(g->sim, true);
    if (holder_await(g))
        require_move(g, SIM_INSTANCE_KILL, 800, "a kill behind a proxy");
    if (!holder_await(g))
        return;
    leader = sim_leader(g->sim);
    host_pause(leader->host);
    require_move(g, SIM_INSTANCE_PAUSE, 9000, "the holder and the leader fell silent");
    host_resume(leader->host);
    sim_script_met(g);
}

static const struct sim_scenario lease_moves = {
    .name = "lease_moves",
    .text = "a standby gets the lease in time after a release, a kill and silence",
    .nodes = 3,
    .plan = plan,
    .play = moves_play,
};

/* ---- it stays -------------------------------------------------------------------------------- */

enum outage { FREEZE, KILL, ISOLATION, STOP, OUTAGES };

static void outage_play(struct sim_script *g, uint32_t servers, enum outage kind)
{
    struct sim *s = g->sim;

    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        if (!(servers & sim_script_bit(v)))
            continue;
        if (kind == FREEZE)
            host_pause(v->host);
        else if (kind == KILL)
            sim_script_kill(g, v);
        else if (kind == ISOLATION)
            sim_script_isolate(g, v);
        else
            sim_server_stop(v);
    }
    sim_script_pass_ms(g, PICK(&g->rng, 1200, OUTAGE_MS, OUTAGE_MS));
    world_links_heal(s->world);
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        if (host_paused(v->host))
            host_resume(v->host);
        else if (v->stays_down)
            sim_script_restart(g, v);
    }
}

static bool has_stayed(struct sim_script *g, const char *cause)
{
    if (holder_await(g) && g->sim->programs.grants->count > SIM_LEASES)
        sim_violate(g->sim, SIM_F3, "a live holder has lost the lease by %s", cause);
    return !g->sim->result->violated;
}

static void stays_play(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_instance *x = holder_await(g);

    (void)leader;
    for (uint32_t i = 0; x && i < 3; i++) {
        const uint32_t servers[] = {sim_script_bit(x->server), sim_script_bit(sim_leader(s)),
                                    sim_script_all(g)};
        outage_play(g, servers[i], (enum outage)((s->plan.seed + i) % OUTAGES));
        if (!has_stayed(g, "an outage of nodes"))
            return;
    }
    if (!x)
        return;
    x->has_proxy = true;
    sim_script_pass_ms(g, 2 * (uint64_t)SETTLE_MS);
    sim_instance_disturb(x, SIM_INSTANCE_PROXY_STOP, 4000);
    sim_script_pass_ms(g, 4000);
    proxies_set(s, true);
    if (!has_stayed(g, "the restart of its own proxy"))
        return;
    for (int fault = SIM_INSTANCE_PAUSE; fault <= SIM_INSTANCE_PROXY_STOP; fault++) {
        for (uint32_t i = 0; i < SIM_INSTANCES; i++) { /* the holder returns last */
            struct sim_instance *y = &lease_of(s)->instances[i];
            sim_instance_disturb(y, (enum sim_instance_fault)fault, OUTAGE_MS - (y == x ? 0 : 200));
        }
        sim_script_pass_ms(g, OUTAGE_MS);
        if (!has_stayed(g, "an outage of the common proxy"))
            return;
    }
    sim_script_met(g);
}

static const struct sim_scenario lease_stays = {
    .name = "lease_stays",
    .text = "a holder keeps its lease while nodes, leaders and proxies fail",
    .nodes = 3,
    .plan = plan,
    .play = stays_play,
};

/* ---- writes that have begun ------------------------------------------------------------------ */

/* Returns the grant with whose token the request was sent. */
static const struct sim_grant *ask_with_token(struct sim *s, struct sim_server *v, const char *body)
{
    const struct sim_grant *grant = lease_of(s)->newest;
    char header[SIM_TOKEN_HEADER_BYTES];
    struct sim_text q = {0};

    sim_http_request_add(&q, &(struct sim_http_client){.sim = s}, "POST", "/db/execute?raft_index",
                         sim_lease_header(grant, header), slice_str(body));
    sim_ask_long(s, v, q.data, "");
    sim_text_free(&q);
    return grant;
}

static void answer_check(struct sim *s, const struct sim_grant *grant)
{
    static const char key[] = "\"raft_index\":";
    int status = 0;

    (void)sim_go(s, 30 * ENV_S_NS, sim_ask_long_done);
    char *answer = sim_ask_long_end(s, &status);
    const char *index = answer && !strstr(answer, "\"error\"") ? strstr(answer, key) : NULL;
    if (index && grant)
        sim_grants_check_write(s, grant, 0, strtoull(index + strlen(key), NULL, 10));
    if (status == 412 && grant)
        sim_grants_check_refusal(s, grant);
    free(answer);
}

/* It takes about 2 s. */
#define SLOW_WRITE                                                                                 \
    "[\"DELETE FROM kv WHERE k=(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c "     \
    "WHERE i<1000) SELECT -max(i) FROM c)\"]"

static void fences_play(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;

    if (!holder_await(g))
        return;
    const struct sim_grant *grant = ask_with_token(s, leader, SLOW_WRITE);
    require_move(g, SIM_INSTANCE_KILL, 1000, "a kill during a write");
    answer_check(s, grant);

    if (!holder_await(g))
        return;
    sim_ask_long(s, leader, "/db/execute", SLOW_WRITE);
    sim_script_pass_ms(g, 100);
    grant = ask_with_token(s, sim_script_other(g, leader, 0), SHORT_WRITE);
    require_move(g, SIM_INSTANCE_KILL, 3000, "a kill while a write is queued");
    answer_check(s, NULL);
    answer_check(s, grant);
    sim_script_met(g);
}

static void fences_plan(struct sim_plan *p)
{
    sim_plan_slow(p);
    plan(p);
}

static const struct sim_scenario lease_fences = {
    .name = "lease_fences",
    .text = "the lease moves while writes of its holder are running or queued",
    .nodes = 3,
    .plan = fences_plan,
    .play = fences_play,
};

/* ---- writes that outlast a term -------------------------------------------------------------- */

static bool watched_leads(struct sim *s)
{
    return sim_leader(s) == s->watched;
}

static bool leadership_pass(struct sim *s, struct sim_server *to)
{
    struct sim_server *leader = sim_leader(s);

    if (!leader)
        return false;
    s->watched = to;
    leader->successor = to->name;
    sim_server_transfer(leader);
    return sim_go(s, 2 * ENV_S_NS, watched_leads);
}

/* Its log becomes the longest, and only one other node runs. So no other node leads meanwhile. */
static bool reelect(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    const uint64_t term = sim_script_term(s);
    int status;

    sim_script_kill(g, sim_script_other(g, leader, 0));
    sim_script_kill(g, sim_script_other(g, leader, 1));
    free(sim_single_request(s, leader, "POST", "/db/query?level=strong", "[\"SELECT 1\"]",
                            100 * ENV_MS_NS, &status));
    sim_script_pass_ms(g, 1500);
    sim_script_restart(g, sim_script_other(g, leader, 0));
    s->watched = leader;
    const bool leads = sim_go(s, 5 * ENV_S_NS, watched_leads);
    sim_script_restart(g, sim_script_other(g, leader, 1));
    return leads && sim_script_term(s) > term;
}

static bool move_at_another_leader(struct sim_script *g, struct sim_server *leader)
{
    if (!leadership_pass(g->sim, sim_script_other(g, leader, 0)))
        return false;
    require_move(g, SIM_INSTANCE_RELEASE, 500, "a release at the next leader");
    return leadership_pass(g->sim, leader);
}

/* A hung read keeps one write running and another one queued. A node forwards its queue as soon as
 * it knows another leader, so only the running one can outlast the grant. */
static void later_play(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;

    sim_require_post(
        g, leader, "/db/execute",
        "[\"CREATE TABLE wide AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 "
        "FROM c LIMIT 30) SELECT zeroblob(3000) b FROM c\"]",
        "\"results\"", "a table that is larger than the cache");
    if (!holder_await(g))
        return;
    leader = sim_leader(s);
    sim_slow_set(leader, SIM_HUNG_READS, 100);
    const struct sim_grant *grant = ask_with_token(s, leader, "[\"DELETE FROM wide WHERE b=1\"]");
    sim_script_pass_ms(g, 50);
    (void)ask_with_token(s, leader, SHORT_WRITE);
    sim_script_pass_ms(g, 20);
    const bool stays = s->plan.seed % 3 == 0;
    if (stays ? reelect(g, leader) : move_at_another_leader(g, leader))
        sim_script_met(g);
    sim_slow_heal(s);
    answer_check(s, grant);
    if (stays)
        sim_require_long(g, PROMPT_MS, "\"raft_index\"", "the queued write of the holder");
    else
        answer_check(s, grant);
}

static void later_plan(struct sim_plan *p)
{
    plan(p);
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++) {
        n->on_disk = true;
        n->cache_pages = 10;
        n->page_cache_pages = 8;
    }
}

static const struct sim_scenario lease_fences_later = {
    .name = "lease_fences_in_a_later_term",
    .text = "a node leads again while it still has writes of a present or former holder",
    .nodes = 3,
    .plan = later_plan,
    .play = later_play,
};

const struct sim_scenario *const sim_scripts_of_leases[] = {
    &lease_moves, &lease_stays, &lease_fences, &lease_fences_later, NULL};
