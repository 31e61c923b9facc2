/* sim_script_admission.c — scenarios about the nodes that may connect, join, and create a cluster
 * (reference/cluster.md, "Creating a cluster of several nodes" and "Equal names and addresses" and
 * reference/security.md, "The Raft port"). */
#include "sim_script_ask.h"
#include <rq/node.h>
#include <stdio.h>
#include <stdlib.h>

enum { QUICK = 4, ELECTION = 10, START_S = 60, FLAG_BYTES = 128 };

static bool watched_has_joined(struct sim *s)
{
    return s->watched->clustered;
}

static void plan_plain(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->services.auth = false;
    p->services.start = SIM_START_JOIN;
}

/* ---- a secret is introduced ------------------------------------------------------------------ */

/* After each restart, writes must succeed through all nodes. */
static void restart_each(struct sim_script *g, const char *const *flags)
{
    struct sim *s = g->sim;

    for (uint32_t i = 0; i < s->plan.node_count && sim_script_leader(g); i++) {
        struct sim_server *v = s->watched = &s->servers[(i + s->plan.seed) % s->plan.node_count];
        sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(v), ELECTION, 3);
        sim_script_kill(g, v);
        sim_script_pass(g, QUICK);
        v->more.secret = "the first secret of this cluster";
        v->more.flags = flags;
        sim_script_restart(g, v);
        (void)sim_go(s, START_S * ENV_S_NS, watched_has_joined);
        sim_script_watch(g, sim_script_all(g), ELECTION, 3);
        sim_script_pass(g, ELECTION);
    }
}

static void play_secret(struct sim_script *g, struct sim_server *leader)
{
    static const char *const waiver[] = {"-raft-insecure", NULL};

    (void)leader;
    restart_each(g, waiver);
    restart_each(g, NULL);
    sim_script_met(g);
}

static const struct sim_scenario secret = {
    .name = "secret_is_introduced",
    .text = "each node in turn gets an optional secret, and then each requires it",
    .nodes = 3,
    .plan = plan_plain,
    .play = play_secret,
};

/* ---- joins that would displace a member ------------------------------------------------------ */

static bool watched_has_ended_or_joined(struct sim *s)
{
    return !host_up(s->watched->host) || s->watched->clustered;
}

/* Starts v, which has one flag with the name or the address of a member. */
static void join_must_fail(struct sim_script *g, struct sim_server *v, const char *flag,
                           const char *value, bool is_replica)
{
    struct sim *s = g->sim;
    struct sim_server *leader = sim_script_leader(g);
    struct raft_view before, after;
    char join[FLAG_BYTES], claim[FLAG_BYTES];
    const char *const flags[] = {join,
                                 claim,
                                 "-join-attempts=2",
                                 "-join-interval=100ms",
                                 is_replica ? "-raft-non-voter" : "-raft-non-voter=false",
                                 NULL};

    if (!leader)
        return;
    (void)snprintf(join, sizeof(join), "-join=%s", leader->api_url);
    (void)snprintf(claim, sizeof(claim), "%s=%s", flag, value);
    raft_view_get(node_raft(leader->node), &before);
    sim_disk_wipe(host_disk(v->host));
    s->watched = v;
    v->more.flags = flags;
    sim_server_start(v);
    v->more.flags = NULL;
    (void)sim_go(s, START_S * ENV_S_NS, watched_has_ended_or_joined);
    if (!(leader = sim_script_leader(g)))
        return;
    raft_view_get(node_raft(leader->node), &after);
    sim_evaluated(s, SIM_M1);
    if (host_up(v->host) || after.conf_index != before.conf_index)
        sim_violate(s, SIM_M1, "a join with %s was not refused", claim);
}

static void play_displace(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *v = sim_outsider_add(s, SIM_ROLE_STRANGER);
    struct sim_server *member = sim_script_other(g, leader, 0);

    for (int is_replica = 0; is_replica < 2; is_replica++) {
        join_must_fail(g, v, "-raft-adv-addr", leader->raft_addr, is_replica);
        join_must_fail(g, v, "-raft-adv-addr", member->raft_addr, is_replica);
        join_must_fail(g, v, "-node-id", member->name, is_replica);
    }
    sim_script_kill(g, member);
    sim_script_idle(g, ELECTION);
    join_must_fail(g, v, "-node-id", member->name, true);
    join_must_fail(g, v, "-raft-adv-addr", member->raft_addr, true);
    join_must_fail(g, v, "-raft-adv-addr", member->raft_addr, false);
    sim_script_restart(g, member);
    sim_script_met(g);
}

static const struct sim_scenario displace = {
    .name = "joins_would_displace_a_voter",
    .text = "a new node has the ID or the address of a voter that runs, or is restarting",
    .nodes = 3,
    .plan = plan_plain,
    .play = play_displace,
};

/* ---- new nodes while the cluster is down ----------------------------------------------------- */

static void play_minority(struct sim_script *g, struct sim_server *leader)
{
    enum { ADDED = 3 };
    struct sim *s = g->sim;
    struct sim_server *added[ADDED];
    char join[2 * ADDED * FLAG_BYTES] = "-join=";
    const char *const flags[] = {join, "-bootstrap-expect=3", "-bootstrap-expect-timeout=20s",
                                 NULL};

    (void)leader;
    for (uint32_t i = 0; i < ADDED; i++) {
        added[i] = sim_outsider_add(s, SIM_ROLE_STRANGER);
        (void)snprintf(join + strlen(join), FLAG_BYTES, "%s%s,%s", i ? "," : "",
                       added[i]->raft_addr, s->servers[i].raft_addr);
        sim_script_kill(g, &s->servers[i]);
    }
    for (uint32_t i = 0; i < ADDED; i++) {
        added[i]->more.flags = flags;
        sim_server_start(added[i]);
        added[i]->more.flags = NULL;
    }
    for (uint32_t i = 0; i < ADDED; i++) {
        s->watched = added[i];
        (void)sim_go(s, START_S * ENV_S_NS, watched_has_ended_or_joined);
        sim_evaluated(s, SIM_M1);
        if (!strstr(added[i]->failure, "boot timeout"))
            sim_violate(s, SIM_M1, "half of a list has created a second cluster");
    }
    for (uint32_t i = 0; i < ADDED; i++)
        sim_script_restart(g, &s->servers[i]);
    sim_script_met(g);
}

static const struct sim_scenario minority = {
    .name = "new_nodes_start_while_all_are_down",
    .text = "three empty nodes expect three, and their list also has the three stopped members",
    .nodes = 3,
    .plan = plan_plain,
    .play = play_minority,
};

const struct sim_scenario *const sim_scripts_of_admission[] = {&secret, &displace, &minority, NULL};
