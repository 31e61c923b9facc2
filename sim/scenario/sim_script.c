/* sim_script.c — functions for the scripts of scenarios: continuous writes, term changes, links,
 * crashes and restarts. */
#include "sim_scenario.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PAUSES_PER_UNIT = 20, FORM_UNITS = 60 };

static void stage_set(struct sim_script *g, struct sim *s)
{
    memset(g, 0, sizeof(*g));
    g->sim = s;
    g->unit_ns = s->plan.heartbeat_timeout_ms * ENV_MS_NS;
    g->term_then = sim_script_term(s);
    g->terms_max = UINT64_MAX;
    world_stream_init(s->world, &g->rng, "stage", 0);
}

/* ---- terms ----------------------------------------------------------------------------------- */

uint64_t sim_script_term(struct sim *s)
{
    uint64_t highest = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        const struct sim_server *v = &s->servers[i];
        const struct raft *r = v->node && v->open ? node_raft(v->node) : NULL;
        struct raft_view view;
        if (!r)
            continue;
        raft_view_get(r, &view);
        if (view.hard.term > highest)
            highest = view.hard.term;
    }
    return highest;
}

static void check_terms(struct sim_script *g)
{
    struct sim_script_result *r = &g->sim->result->script;
    uint64_t now = sim_script_term(g->sim);
    uint64_t changes = now > g->term_then ? now - g->term_then : 0;

    sim_evaluated(g->sim, SIM_L4);
    if (changes > r->terms)
        r->terms = changes;
    if (changes > g->terms_max)
        sim_violate(g->sim, SIM_L4, "%llu term changes, at most %llu are allowed",
                    (unsigned long long)changes, (unsigned long long)g->terms_max);
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* One write through one server, with a timeout of two heartbeat timeouts. */
static bool writes(struct sim_script *g, struct sim_server *v)
{
    static const char body[] = "[\"UPDATE kv SET v=v WHERE k=-1\"]";
    char target[64];
    int status = 0;

    (void)snprintf(target, sizeof(target), "/db/execute?timeout=%llums",
                   (unsigned long long)(2 * g->unit_ns / ENV_MS_NS));
    char *answer = sim_single_request(g->sim, v, "POST", target, body, 2 * g->unit_ns, &status);
    bool ok = answer && status == 200 && !strstr(answer, "\"error\"");
    free(answer);
    return ok;
}

static void check_wait(struct sim_script *g, uint64_t since_ns)
{
    struct sim_script_result *r = &g->sim->result->script;
    uint64_t waited = world_now_ns(g->sim->world) - since_ns;

    sim_evaluated(g->sim, SIM_L1);
    if (waited > r->wait_ns)
        r->wait_ns = waited;
    if (waited > g->wait_max * g->unit_ns)
        sim_violate(g->sim, SIM_L1, "no successful write for %llu ms, at most %llu are allowed",
                    (unsigned long long)(waited / ENV_MS_NS),
                    (unsigned long long)(g->wait_max * g->unit_ns / ENV_MS_NS));
}

/* The next server through which writes must succeed. */
static struct sim_server *next(struct sim_script *g, uint32_t *turn)
{
    do
        *turn = (*turn + 1) % g->sim->plan.node_count;
    while (!(g->through >> *turn & 1));
    return &g->sim->servers[*turn];
}

static bool stage_write(struct sim_script *g, uint64_t until_ns, bool (*met)(struct sim *s))
{
    struct sim *s = g->sim;
    uint64_t last_ns = world_now_ns(s->world);
    uint32_t turn = (uint32_t)prng_below(&g->rng, s->plan.node_count);
    struct sim_server *v = g->through ? next(g, &turn) : NULL;

    while (world_now_ns(s->world) < until_ns && !s->result->violated && !(met && met(s))) {
        if (v && writes(g, v)) {
            check_wait(g, last_ns);
            last_ns = world_now_ns(s->world);
            v = next(g, &turn);
            s->result->script.writes++;
        } else if (v) {
            check_wait(g, last_ns);
            v = next(g, &turn);
        }
        check_terms(g);
        (void)sim_go(s, g->unit_ns / PAUSES_PER_UNIT, met);
    }
    return met && !s->result->violated && met(s);
}

void sim_script_watch(struct sim_script *g, uint32_t through, uint32_t wait_max, uint64_t terms_max)
{
    struct sim_script_result *r = &g->sim->result->script;

    g->through = through;
    g->wait_max = wait_max;
    g->terms_max = terms_max;
    g->term_then = sim_script_term(g->sim);
    if (wait_max * g->unit_ns > r->wait_allowed_ns)
        r->wait_allowed_ns = wait_max * g->unit_ns;
    if (terms_max > r->terms_allowed)
        r->terms_allowed = terms_max;
}

void sim_script_pass(struct sim_script *g, uint32_t units)
{
    (void)stage_write(g, world_now_ns(g->sim->world) + units * g->unit_ns, NULL);
}

bool sim_script_until(struct sim_script *g, uint32_t units, bool (*met)(struct sim *s))
{
    return stage_write(g, world_now_ns(g->sim->world) + units * g->unit_ns, met);
}

void sim_script_idle(struct sim_script *g, uint32_t units)
{
    (void)sim_go(g->sim, units * g->unit_ns, NULL);
    check_terms(g);
}

void sim_script_met(struct sim_script *g)
{
    g->sim->result->script.met++;
}

/* ---- leader and other servers ---------------------------------------------------------------- */

static bool led(struct sim *s)
{
    struct sim_server *v = sim_leader(s);
    struct raft_view view;

    if (!v)
        return false;
    raft_view_get(node_raft(v->node), &view);
    return view.committed_in_term && view.conf_committed;
}

struct sim_server *sim_script_leader(struct sim_script *g)
{
    if (!led(g->sim) && !sim_go(g->sim, FORM_UNITS * g->unit_ns, led))
        sim_violate(g->sim, SIM_L1, "there is no leader");
    return g->sim->result->violated ? NULL : sim_leader(g->sim);
}

void sim_script_play(struct sim *s, const struct sim_scenario *sc)
{
    struct sim_script g;

    stage_set(&g, s);
    s->disturbed = true;
    struct sim_server *leader = sim_script_leader(&g);
    if (leader)
        sc->play(&g, leader);
}

struct sim_server *sim_script_other(const struct sim_script *g, const struct sim_server *v,
                                    uint32_t k)
{
    uint32_t n = g->sim->plan.node_count;
    uint32_t turn = (uint32_t)(g->sim->plan.seed % (n - 1));

    return &g->sim->servers[(v->at + 1 + (turn + k) % (n - 1)) % n];
}

uint32_t sim_script_all(const struct sim_script *g)
{
    return (UINT32_C(1) << g->sim->plan.node_count) - 1;
}

/* ---- links, crashes and restarts ------------------------------------------------------------- */

void sim_script_block(struct sim_script *g, const struct sim_server *from,
                      const struct sim_server *to)
{
    world_link_set(g->sim->world, from->host, to->host, false);
}

void sim_script_break_link(struct sim_script *g, const struct sim_server *a,
                           const struct sim_server *b)
{
    sim_script_block(g, a, b);
    sim_script_block(g, b, a);
}

void sim_script_repair(struct sim_script *g, const struct sim_server *a, const struct sim_server *b)
{
    world_link_set(g->sim->world, a->host, b->host, true);
    world_link_set(g->sim->world, b->host, a->host, true);
}

void sim_script_isolate(struct sim_script *g, const struct sim_server *v)
{
    for (uint32_t i = 0; i < g->sim->plan.node_count; i++)
        if (i != v->at)
            sim_script_break_link(g, v, &g->sim->servers[i]);
}

void sim_script_kill(struct sim_script *g, struct sim_server *v)
{
    v->stays_down = true; /* prevents an automatic restart */
    host_crash(v->host, prng_chance_ppm(&g->rng, 500000) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS);
}

void sim_script_restart(struct sim_script *g, struct sim_server *v)
{
    (void)g;
    v->stays_down = false;
    sim_server_start(v);
}
