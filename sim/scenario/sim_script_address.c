/* sim_script_address.c — scenarios in which the addresses of members change, a name
 * resolves to a former address, or a cluster shrinks (docs/internals/cluster.md). */
#include "sim_member.h"
#include "sim_script_ask.h"
#include <stdlib.h>

enum { LONG = 60, QUICK = 4, ELECTION = 10, CHANGE = 40 };

/* Each node in turn restarts with another address. */
static void play_moved(struct sim_script *g, struct sim_server *first)
{
    struct sim *s = g->sim;
    int status;

    (void)first; /* the leader may have changed */
    for (uint32_t i = 0; i < s->plan.node_count && !s->result->violated; i++) {
        struct sim_server *v = &s->servers[(i + s->plan.seed) % s->plan.node_count];
        if (!sim_script_leader(g))
            return;
        sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(v), ELECTION, 3);
        sim_script_kill(g, v);
        sim_script_pass(g, 3);
        sim_server_move(v);
        sim_script_restart(g, v);
        sim_member_await_return(g, v);
        sim_script_watch(g, sim_script_all(g), ELECTION, 3);
        sim_script_pass(g, 3);
        /* Writes succeed without this, because the others also use the connections that v opens. */
        sim_require_answer(
            g, sim_single_request(s, v, "GET", "/status?key=store.nodes", "", ENV_S_NS, &status),
            v->raft_addr, "the address in the configuration");
        sim_script_met(g);
    }
}

static const struct sim_scenario moved = {
    .name = "all_addresses_change",
    .text = "each node in turn restarts with another address",
    .nodes = 3,
    .play = play_moved,
};

static void play_moved_needed(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *down = sim_script_other(g, leader, 0);
    struct sim_server *v = sim_script_other(g, leader, 1);

    sim_script_kill(g, down);
    sim_script_kill(g, v);
    sim_server_move(v);
    sim_script_restart(g, v);
    sim_script_idle(g, LONG / 2);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(down), QUICK, 0);
    sim_script_pass(g, LONG / 6);
    if (!v->clustered && !g->sim->result->violated)
        sim_violate(g->sim, SIM_L1, "%s has not joined with its new address", v->name);
    sim_script_restart(g, down);
    sim_script_met(g);
}

static const struct sim_scenario moved_needed = {
    .name = "address_changes_while_a_voter_is_down",
    .text = "one of three voters is down, and another one restarts with a new address",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_moved_needed,
};

static void play_moved_alone(struct sim_script *g, struct sim_server *v)
{
    int status;

    sim_script_kill(g, v);
    sim_server_move(v);
    v->rejoins = false;
    sim_script_restart(g, v);
    sim_script_idle(g, ELECTION);
    sim_require_answer(g, sim_single_request(g->sim, v, "GET", "/leader", "", ENV_S_NS, &status),
                       v->raft_addr, "the address of the only node");
    sim_script_met(g);
}

static const struct sim_scenario moved_alone = {
    .name = "address_of_the_only_voter_changes",
    .text = "a single node restarts with a new address, which later members need",
    .nodes = 1,
    .plan = sim_plan_alone,
    .play = play_moved_alone,
};

static bool all_have_joined(struct sim *s)
{
    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        if (!v->clustered)
            return false;
    return true;
}

static void addresses_require(struct sim_script *g, struct sim_server *asked)
{
    struct sim *s = g->sim;
    int status;

    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        sim_require_answer(g,
                           sim_single_request(s, asked, "GET", "/status?key=store.nodes", "",
                                              5 * ENV_S_NS, &status),
                           v->raft_addr, "the address of a member");
}

static void plan_moves(struct sim_plan *p)
{
    static const enum sim_start starts[] = {SIM_START_JOIN, SIM_START_EXPECT, SIM_START_DNS_SRV};

    p->services.start = starts[p->seed % 3];
}

static void play_moves(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    const struct sim_server *stays = s->plan.seed % 2 ? NULL : sim_script_other(g, leader, 0);

    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        sim_script_kill(g, v);
    sim_script_idle(g, 1);
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        if (v != stays)
            sim_server_move(v);
        v->rejoins = s->plan.services.start == SIM_START_JOIN; /* else it keeps its flags */
    }
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        sim_script_restart(g, v);
    if (!sim_go(s, CHANGE * g->unit_ns + 10 * ENV_S_NS, all_have_joined)) {
        sim_violate(s, SIM_L1, "the members have not found each other");
        return;
    }
    sim_script_idle(g, ELECTION);
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        addresses_require(g, v);
    /* With an old address in the configuration, the others could not continue. */
    struct sim_server *lost = stays ? &s->servers[stays->at] : leader;
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(lost), ELECTION, 3);
    sim_script_kill(g, lost);
    sim_script_pass(g, 2 * ELECTION);
    sim_script_restart(g, lost);
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        v->moving = v->rejoins = false;
    sim_script_met(g);
}

static const struct sim_scenario moves = {
    .name = "addresses_change_at_once",
    .text = "all nodes restart, and two or all three have new addresses",
    .nodes = 3,
    .plan = plan_moves,
    .play = play_moves,
};

static bool watched_leads(struct sim *s)
{
    return sim_leader(s) == s->watched;
}

static void play_stale_name(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *v = s->watched = sim_script_other(g, leader, 0);
    struct sim_server *third = sim_script_other(g, leader, 1);

    sim_script_kill(g, v);
    world_name_stale(s->world, leader->host, v->host);
    world_name_stale(s->world, third->host, v->host);
    sim_script_restart(g, v);
    sim_script_idle(g, ELECTION);
    leader->successor = v->name;
    sim_server_transfer(leader);
    const bool leads = sim_go(s, ELECTION * g->unit_ns, watched_leads);
    leader->successor = NULL;
    if (!leads)
        return;
    sim_script_idle(g, 1);
    sim_require_post(g, third, "/db/execute", SHORT_WRITE, "\"results\":[{", "a forwarded write");
    sim_require_post(g, leader, "/db/query?level=linearizable", "[\"SELECT 7\"]", "[[7]]",
                     "a linearizable read");
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(v), ELECTION, 3);
    sim_script_kill(g, v);
    sim_script_pass(g, 2 * ELECTION);
    world_links_heal(s->world);
    sim_script_restart(g, v);
    sim_script_met(g);
}

static const struct sim_scenario stale_name = {
    .name = "name_of_the_leader_is_stale",
    .text = "a restarted node becomes the leader while the others resolve its former address",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_stale_name,
};

/* As after a rolling restart in Kubernetes. */
static void play_stale_names(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *first = sim_script_other(g, leader, 0);
    struct sim_server *second = sim_script_other(g, leader, 1);

    world_name_stale(s->world, first->host, second->host);
    world_name_stale(s->world, second->host, first->host);
    sim_script_kill(g, second);
    sim_script_restart(g, second);
    (void)sim_go(s, 600 * ENV_MS_NS, NULL); /* its first dial has not timed out yet */
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), 3, 3);
    sim_script_kill(g, leader);
    sim_script_pass(g, 2 * ELECTION);
    world_links_heal(s->world);
    sim_script_restart(g, leader);
    sim_script_met(g);
}

static const struct sim_scenario stale_names = {
    .name = "names_of_followers_are_stale",
    .text = "each follower resolves the former address of the other, and the leader crashes",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_stale_names,
};

/* Like a balancer. Returns true if the node is ready. */
static bool check_passes(struct sim *s, struct sim_server *v)
{
    int status = 0;

    free(sim_single_request(s, v, "GET", "/readyz", "", 5 * ENV_S_NS, &status));
    return status == 200;
}

static void plan_shrink(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->heartbeat_timeout_ms = 2000; /* -shutdown-timeout is twice that */
}

static void play_shrink(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *v = s->plan.seed % 2 ? leader : sim_script_other(g, leader, 0);
    struct sim_server *down = sim_script_other(g, leader, 1),
                      *asked = sim_script_other(g, leader, 2);
    int status;

    const uint32_t checks_before = s->plan.seed % 4 < 2 ? 10 : 1; /* one shows no interval */
    for (uint32_t i = 0, refused = 0; refused < 3 && !s->result->violated; i++) {
        if (i == checks_before)
            sim_membership_remove(s, asked, v);
        refused += !check_passes(s, v);
        if (refused < 3)
            sim_require_post(g, v, "/db/execute", "[\"INSERT INTO child(note) VALUES(1)\"]",
                             "rows_affected", "a write during the drain");
        if (i == 100)
            sim_violate(s, SIM_L1, "a removed node stays ready");
        sim_script_pass_ms(g, 200);
    }
    sim_script_idle(g, ELECTION);
    sim_script_kill(g, down);
    sim_script_pass_ms(g, 80 * 1000);
    sim_require_answer(g, sim_single_request(s, asked, "GET", "/health", "", 5 * ENV_S_NS, &status),
                       "quorum_at_risk", "the health with two of three voters");
    sim_script_restart(g, down);
    sim_server_rejoin(v);
    sim_script_idle(g, ELECTION);
    sim_script_met(g);
}

static const struct sim_scenario shrink = {
    .name = "removed_node_drains",
    .text = "a node behind a balancer is removed, and then no further voter may fail",
    .nodes = 4,
    .plan = plan_shrink,
    .play = play_shrink,
};

const struct sim_scenario *const sim_scripts_of_addresses[] = {
    &moved, &moved_needed, &moved_alone, &moves, &stale_name, &stale_names, &shrink, NULL};
