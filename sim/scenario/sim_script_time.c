/* sim_script_time.c — scenarios with links that fail and recover, and nodes that miss several
 * terms. */
#include "sim_scenario.h"

enum { LONG = 60, QUICK = 3, ELECTION = 10, SECONDS = 60 };

/* ---- flapping -------------------------------------------------------------------------------- */

/* Long enough for all nodes to reconnect. */
static uint32_t reconnect_units(const struct sim_script *g)
{
    return (uint32_t)(3 * ENV_S_NS / g->unit_ns) + 1;
}

/* Of three nodes, one stays connected and two are partitioned; then all links are restored, several
 * times. A returning node must not cause an election. The leader changes only if it was
 * partitioned. */
static void play_flapping(struct sim_script *g, struct sim_server *first)
{
    struct sim *s = g->sim;

    (void)first; /* the leader may have changed */
    for (uint32_t round = 0; round < 6 && !s->result->violated; round++) {
        struct sim_server *leader = sim_script_leader(g);
        struct sim_server *away[2] = {NULL, NULL};
        uint32_t stays = (uint32_t)prng_below(&g->rng, 3), through = sim_script_all(g);
        for (uint32_t k = 0, n = 0; leader && k < 3; k++) /* servers 0, 1, 2 flap */
            if (k != stays)
                away[n++] = &s->servers[k];
        for (uint32_t k = 0; leader && k < 2; k++) {
            sim_script_isolate(g, away[k]);
            through &= ~sim_script_bit(away[k]);
        }
        sim_script_watch(g, through, ELECTION, leader == away[0] || leader == away[1] ? 3 : 0);
        sim_script_pass(g, ELECTION);
        world_links_heal(s->world);
        sim_script_watch(g, through, QUICK, 0);
        sim_script_pass(g, reconnect_units(g));
        sim_script_met(g);
    }
}

static const struct sim_scenario flapping = {
    .name = "three_of_five_links_flap",
    .text = "two nodes stay connected; of three others one, another one or all are connected",
    .nodes = 5,
    .play = play_flapping,
};

/* ---- resets ---------------------------------------------------------------------------------- */

enum { RESET_EVERY_MS = 10, RESETS_LEAST = 200, LINE_LIVES_MS = 100 };

struct resets {
    struct sim *sim;
    /* only connections of this server, as soon as they are opened; NULL: all, after they have been
     * open for a while. */
    struct sim_server *only;
    struct prng rng;
    uint64_t until_ns;
    uint64_t bytes[SIM_NODES_MAX][SIM_NODES_MAX]; /* number of bytes after which the next connection
                                                   * breaks */
    struct line {
        uint64_t id, since_ns; /* start of the connection */
    } lines[SIM_NODES_MAX][SIM_NODES_MAX];
};

/* True if the connection has been open long enough for the first messages. */
static bool connected(struct resets *r, const struct sim_server *a, const struct sim_server *b)
{
    struct line *l = a->at < b->at ? &r->lines[a->at][b->at] : &r->lines[b->at][a->at];
    uint64_t id = world_connection_between(r->sim->world, a->host, b->host);

    if (id != l->id)
        *l = (struct line){id, world_now_ns(r->sim->world)};
    return id && world_now_ns(r->sim->world) - l->since_ns >= LINE_LIVES_MS * ENV_MS_NS;
}

/* Each ordered pair of nodes loses its connection one byte later than the previous time. */
static void reset_next(void *ctx)
{
    struct resets *r = ctx;
    struct sim *s = r->sim;
    uint32_t n = s->plan.node_count, from = (uint32_t)prng_below(&r->rng, n),
             to = (from + 1 + (uint32_t)prng_below(&r->rng, n - 1)) % n;
    struct sim_server *a = &s->servers[from], *b = &s->servers[to];

    if (world_now_ns(s->world) >= r->until_ns || s->faults_over)
        return;
    if (r->only ? a == r->only || b == r->only : connected(r, a, b))
        world_reset_after(s->world, a->host, b->host, r->bytes[from][to]++,
                          r->only ? (enum sim_net_learn)prng_below(&r->rng, 3) : SIM_LEARN_BOTH);
    world_after(s->world, RESET_EVERY_MS * ENV_MS_NS, reset_next, r);
}

static void plan_resets(struct sim_plan *p)
{
    p->heartbeat_timeout_ms = 1000;
}

static void play_resets(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct resets r = {.sim = s, .rng = g->rng, .only = sim_script_other(g, leader, 0)};
    uint64_t before = world_fault_count(s->world, WORLD_FAULT_RESET);
    for (uint32_t half = 0; half < 2; half++) {
        uint32_t spared = half ? 0 : sim_script_bit(r.only);
        r.until_ns = world_now_ns(s->world) + SECONDS / 2 * ENV_S_NS;
        reset_next(&r);
        sim_script_watch(g, sim_script_all(g) & ~spared, QUICK, 0);
        sim_script_pass(g, SECONDS / 2 + 1);
        r.only = NULL;
    }
    if (world_fault_count(s->world, WORLD_FAULT_RESET) - before >= RESETS_LEAST &&
        sim_leader(s) == leader)
        sim_script_met(g);
}

static const struct sim_scenario resets = {
    .name = "connection_reset_at_every_byte",
    .text = "connections of one follower, then all connections, break every 10 ms, each time one "
            "byte later",
    .nodes = 3,
    .plan = plan_resets,
    .play = play_resets,
};

/* ---- a node misses several terms ------------------------------------------------------------- */

static bool transfer_done(struct sim *s)
{
    struct sim_server *v = sim_leader(s);
    struct raft_view view;

    if (!v)
        return false;
    raft_view_get(node_raft(v->node), &view);
    return !view.transferring && view.committed_in_term;
}

/* It returns with an old term after several elections and must not cause another one
 * (etcd-io/etcd#8243). */
static void play_left_behind(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *alone = sim_script_other(g, leader, 0);
    sim_script_isolate(g, alone);
    for (uint32_t i = 0; i < 5 && !s->result->violated; i++) {
        sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(alone), ELECTION, 3);
        struct sim_server *now = sim_script_leader(g);
        if (!now)
            return;
        sim_server_transfer(now);
        sim_script_pass(g, 5);
        (void)sim_script_until(g, ELECTION, transfer_done);
    }
    world_links_heal(s->world);
    sim_script_watch(g, sim_script_all(g), ELECTION, 0);
    sim_script_pass(g, LONG / 2);
    sim_script_met(g);
}

static const struct sim_scenario left_behind = {
    .name = "follower_misses_five_terms",
    .text = "one node is partitioned during several leadership transfers, and returns",
    .nodes = 3,
    .play = play_left_behind,
};

/* ---- no possible leader ---------------------------------------------------------------------- */

static bool has_leader(struct sim *s)
{
    return transfer_done(s);
}

/* The only node that is linked to a quorum has a shorter log than its voters, so no node can be
 * elected. That is a limit of Raft. But the term must stay the same, and one restored link must be
 * enough for an election. */
static void play_constrained(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *hub = sim_script_other(g, leader, 0);
    sim_script_isolate(g, hub);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(hub), QUICK, 0);
    sim_script_pass(g, 4);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        sim_script_isolate(g, &s->servers[i]);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (&s->servers[i] != hub && &s->servers[i] != leader)
            sim_script_repair(g, hub, &s->servers[i]);
    sim_script_watch(g, 0, QUICK, 2);
    sim_script_idle(g, LONG);
    if (!has_leader(s))
        sim_script_met(g);
    struct sim_server *first = sim_script_other(g, leader, 1),
                      *second = sim_script_other(g, leader, 2);
    sim_script_repair(g, first, second);
    sim_script_watch(g, sim_script_bit(hub) | sim_script_bit(first) | sim_script_bit(second),
                     2 * ELECTION, 6);
    sim_script_pass(g, LONG / 2);
}

static const struct sim_scenario constrained = {
    .name = "only_oldest_log_connected",
    .text = "no node can be elected until one link is restored; until then the term stays the same",
    .nodes = 5,
    .play = play_constrained,
};

/* ---- a leader that cannot work --------------------------------------------------------------- */

static bool is_transferring(struct sim *s)
{
    struct sim_server *v = sim_leader(s);
    struct raft_view view;

    if (!v)
        return false;
    raft_view_get(node_raft(v->node), &view);
    return view.transferring;
}

/* The target of a leadership transfer is partitioned. The leader must continue after the transfer
 * fails (hashicorp/raft#570). */
static void play_transfer_fails(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *successor = sim_script_other(g, leader, 0);
    sim_script_isolate(g, successor);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(successor), QUICK, 0);
    leader->successor = successor->name;
    for (uint32_t i = 0; i < 3 && !s->result->violated; i++) {
        sim_script_pass(g, 2);
        sim_server_transfer(leader);
        if (sim_go(s, g->unit_ns, is_transferring))
            sim_script_met(g);
        sim_script_pass(g, ELECTION);
    }
}

static const struct sim_scenario transfer_fails = {
    .name = "transfer_to_unreachable_node",
    .text = "the target of a leadership transfer is partitioned",
    .nodes = 3,
    .play = play_transfer_fails,
};

enum { STALL_S = 30 };

/* The disk of the leader stalls while its heartbeats continue (etcd-io/etcd#12528, #15247). It must
 * transfer leadership, and later accept the new leader. */
static void play_stalled(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    sim_disk_stall_once(host_disk(leader->host), STALL_S * ENV_S_NS, STALL_S * ENV_S_NS,
                        prng_below(&g->rng, 4));
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), ELECTION, 3);
    sim_script_pass(g, (uint32_t)(STALL_S * ENV_S_NS / g->unit_ns) + 1);
    if (sim_leader(s) != leader)
        sim_script_met(g);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), ELECTION, 3);
    sim_script_pass(g, ELECTION);
}

static const struct sim_scenario stalled = {
    .name = "leader_with_stalled_disk",
    .text = "one sync of the leader takes half a minute, and its heartbeats continue",
    .nodes = 3,
    .play = play_stalled,
};

const struct sim_scenario *const sim_scripts_of_time[] = {
    &flapping, &resets, &left_behind, &constrained, &transfer_fails, &stalled, NULL};
