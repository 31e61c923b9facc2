/* sim_script_member.c — scenarios in which membership changes coincide with crashes and changes of
 * leader. */
#include "sim_member.h"
#include "sim_script_ask.h"
#include <stdio.h>

enum { LONG = 60, QUICK = 4, ELECTION = 10, CHANGE = 40 };

/* ---- reaping --------------------------------------------------------------------------------- */

static void plan_reaping(struct sim_plan *p)
{
    p->voter_count = p->seed % 3 == 0 ? p->node_count - 1 : p->node_count;
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].replica = i >= p->voter_count;
        p->nodes[i].reap_voter_ms = 6 * p->heartbeat_timeout_ms;
        p->nodes[i].reap_replica_ms = 4 * p->heartbeat_timeout_ms;
    }
}

/* It restarts when the leader appends the removal, a little earlier, or when the removal is
 * committed. */
static void play_reaped(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *dead = sim_script_other(g, leader, 0);
    if (s->plan.voter_count < s->plan.node_count && leader->at + 1 != s->plan.node_count)
        dead = &s->servers[s->plan.node_count - 1]; /* the read replica */
    uint64_t limit_ms =
        dead->plan->replica ? dead->plan->reap_replica_ms : dead->plan->reap_voter_ms;
    s->watched = dead;
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(dead), QUICK, 0);
    sim_script_kill(g, dead);
    uint64_t crashed_ns = world_now_ns(s->world);
    if (s->plan.seed % 2) { /* a leader that never had contact counts from the start of its term */
        sim_script_watch(g, g->through, ELECTION, 3);
        sim_server_transfer(leader);
    }
    if (s->plan.seed % 4 == 0)
        (void)sim_go(s, limit_ms * ENV_MS_NS - prng_below(&g->rng, g->unit_ns / 4), NULL);
    else
        (void)sim_go(s, 3 * limit_ms * ENV_MS_NS,
                     prng_chance_ppm(&g->rng, 500000) ? sim_member_is_removed_in_log
                                                      : sim_member_is_removed);
    if (sim_member_is_removed_in_log(s) &&
        world_now_ns(s->world) - crashed_ns < limit_ms * ENV_MS_NS * 95 / 100)
        sim_violate(s, SIM_L1, "%s was reaped after %llu ms instead of %llu", dead->name,
                    (unsigned long long)((world_now_ns(s->world) - crashed_ns) / ENV_MS_NS),
                    (unsigned long long)limit_ms);
    sim_script_restart(g, dead);
    sim_script_pass(g, LONG / 3);
    if (sim_member_is_removed(s))
        sim_script_met(g);
    sim_server_rejoin(dead);
    sim_member_await_return(g, dead);
    sim_script_watch(g, sim_script_all(g), QUICK, 0);
    sim_script_pass(g, LONG / 3);
}

static const struct sim_scenario reaped = {
    .name = "node_reaped_while_restarting",
    .text = "a node restarts at the time when the leader removes it as unreachable",
    .nodes = 3,
    .plan = plan_reaping,
    .play = play_reaped,
};

/* ---- its own removal ------------------------------------------------------------------------- */

static void plan_retiring(struct sim_plan *p)
{
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].remove_shutdown = true;
        p->nodes[i].snapshot_entries = 0;
        p->nodes[i].append_count_max = 1 + (uint32_t)(p->seed % 3);
    }
}

/* It replays its own removal from the log, and must be a member nevertheless
 * (RedisLabs/redisraft#2, canonical/raft#407). */
static void play_readded(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *member = sim_script_other(g, leader, 0);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(member), QUICK, 0);
    sim_script_kill(g, member);
    if (!sim_member_remove(g, member))
        return;
    sim_script_pass(g, 3);
    if (s->plan.seed % 2)
        sim_wipe_server(s, member);
    sim_server_rejoin(member);
    sim_script_restart(g, member);
    sim_member_await_return(g, member);
    sim_script_watch(g, sim_script_all(g), QUICK, 0);
    sim_script_pass(g, LONG / 3);
    sim_script_met(g);
}

static const struct sim_scenario readded = {
    .name = "node_reads_its_own_removal",
    .text = "a node is removed while it is down, and added again with its disk or an empty one",
    .nodes = 3,
    .plan = plan_retiring,
    .play = play_readded,
};

/* The leader commits a change that removes itself, and crashes before it is committed
 * (microsoft/CCF#5919). */
static void play_removed_leader(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;

    s->watched = leader;
    sim_membership_remove(s, leader, leader);
    if (!sim_go(s, CHANGE * g->unit_ns, sim_member_is_removed_in_log))
        return;
    (void)sim_go(s, prng_below(&g->rng, 1000) * 1000, NULL);
    if (sim_leader(s) == leader)
        sim_script_met(g);
    sim_script_kill(g, leader);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), ELECTION, 3);
    sim_script_pass(g, LONG / 2);
    sim_server_rejoin(leader);
    sim_script_restart(g, leader);
    sim_member_await_return(g, leader);
}

static const struct sim_scenario removed_leader = {
    .name = "removed_leader_crashes",
    .text = "the leader removes itself and crashes before the removal is committed",
    .nodes = 3,
    .play = play_removed_leader,
};

/* Without the follower, the leader and the node that is down would be the only voters. */
static void play_needed(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *down = sim_script_other(g, leader, 0);
    struct sim_server *needed = g->sim->plan.seed % 2 ? leader : sim_script_other(g, leader, 1);
    char body[64];
    int status;

    sim_script_kill(g, down);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(down), QUICK, 0);
    sim_script_pass_ms(g, 20 + prng_below(&g->rng, 100)); /* its last replies arrive */
    (void)snprintf(body, sizeof(body), "{\"id\":\"%s\"}", needed->name);
    sim_require_answer(
        g,
        sim_single_request(g->sim, leader, "DELETE", "/remove", body, CHANGE * g->unit_ns, &status),
        "would have no quorum", "the removal of a voter that the quorum needs");
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(down), QUICK, 0);
    sim_script_pass(g, LONG / 6);
    sim_script_restart(g, down);
    sim_script_met(g);
}

static const struct sim_scenario needed = {
    .name = "removal_would_end_the_quorum",
    .text = "one of three voters is down, and the removal of another one is requested",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_needed,
};

/* ---- voters on slow links -------------------------------------------------------------------- */

static void plan_slow_voters(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->heartbeat_timeout_ms = 1000; /* the default */
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++)
        n->delta_bytes = 0;
}

static void links_tune(struct sim *s, uint64_t ns_per_kib)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        for (uint32_t k = 0; k < s->plan.node_count; k++)
            if (i != k)
                world_link_tune(s->world, s->servers[i].host, s->servers[k].host, ENV_MS_NS,
                                ns_per_kib);
}

/* At 4 Mbit/s the entry takes 3 s: longer than the lease and every election timeout. A second copy
 * of it would delay the next write as long. */
static void play_slow_voters(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    uint64_t term = sim_script_term(s);
    const char *large = "[\"REPLACE INTO child VALUES(2,NULL,randomblob(1500000))\"]";
    const char *small = "[\"REPLACE INTO child VALUES(3,NULL,1)\"]";
    int status = 0;

    links_tune(s, 2 * ENV_MS_NS);
    char *answer =
        sim_single_request(s, leader, "POST", "/db/execute", large, 8 * ENV_S_NS, &status);
    sim_require_answer(g, answer, "rows_affected", "a large write over slow links");
    answer = sim_single_request(s, leader, "POST", "/db/execute", small, 2 * ENV_S_NS, &status);
    sim_require_answer(g, answer, "rows_affected", "the write after a large one");
    if (sim_script_term(s) != term && !s->result->violated)
        sim_violate(s, SIM_L1, "a large entry on slow links caused an election");
    links_tune(s, 0);
    sim_script_met(g);
}

static const struct sim_scenario slow_voters = {
    .name = "voters_on_slow_links",
    .text = "one entry takes longer to arrive than an election timeout",
    .nodes = 3,
    .plan = plan_slow_voters,
    .play = play_slow_voters,
};

/* ---- another version of SQLite --------------------------------------------------------------- */

struct look {
    struct node *node;
    struct node_status status;
};

static void look_run(struct env *e, void *ctx)
{
    struct look *l = ctx;

    (void)e;
    node_status_get(l->node, &l->status);
}

static bool has_database(struct sim *s)
{
    struct sim_server *v = s->watched;
    struct look l = {.node = v->node};

    /* node_status_get reads the clock, so it must run on the node's own host. */
    return sim_member_is_back(s) && host_call(v->host, look_run, &l) && !l.status.repair.held;
}

/* Each node in turn is killed and restarted with another version. The last leader with the old
 * version is the last one. */
static void play_upgraded(struct sim_script *g, struct sim_server *first)
{
    struct sim *s = g->sim;

    (void)first; /* each round uses the current leader */
    for (uint32_t i = 0; i < s->plan.node_count && !s->result->violated; i++) {
        struct sim_server *leader = sim_script_leader(g), *v = leader;
        if (!leader)
            return;
        for (uint32_t k = 0; k < s->plan.node_count;
             k++) /* the leader last, if it still has the old version */
            if (!s->servers[k].build && (v->build || v == leader))
                v = &s->servers[k];
        sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(v), ELECTION, 3);
        sim_script_kill(g, v);
        sim_script_pass(g, 3);
        v->build = "4.0 simulated";
        sim_script_restart(g, v);
        sim_member_await_return(g, v);
        if (!sim_script_until(g, CHANGE, has_database) && !s->result->violated)
            sim_violate(s, SIM_L1, "%s has no database within %d heartbeat timeouts", v->name,
                        CHANGE);
        sim_script_watch(g, sim_script_all(g), ELECTION, 3);
        sim_script_pass(g, 5);
        sim_script_met(g);
    }
}

static const struct sim_scenario upgraded = {
    .name = "sqlite_upgraded_under_writes",
    .text = "each node in turn is killed and restarts with another version of SQLite",
    .nodes = 3,
    .play = play_upgraded,
};

/* ---- leaving at shutdown --------------------------------------------------------------------- */

static void plan_leaving(struct sim_plan *p)
{
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].leaves = true;
}

static bool is_down(struct sim *s)
{
    return !host_up(s->watched->host);
}

/* All nodes but one leave at shutdown, including the leader. The remaining node must accept
 * requests. */
static void play_leaving(struct sim_script *g, struct sim_server *first)
{
    struct sim *s = g->sim;
    struct sim_server *gone[SIM_NODES_MAX];
    uint32_t left = sim_script_all(g), count = 0;

    (void)first; /* the leader may have changed */
    while (count + 1 < s->plan.node_count && !s->result->violated) {
        struct sim_server *leader = sim_script_leader(g);
        if (!leader)
            return;
        struct sim_server *v = leader;
        for (uint32_t k = 0; s->plan.seed % 2 && count == 0 && k == 0; k++)
            v = sim_script_other(g, leader, 0);
        left &= ~sim_script_bit(v);
        sim_script_watch(g, left, ELECTION, 3);
        s->watched = v;
        sim_server_stop(v);
        v->stays_down = true;
        if (!sim_script_until(g, CHANGE, sim_member_is_removed))
            return;
        (void)sim_script_until(g, CHANGE, is_down);
        gone[count++] = v;
        sim_script_pass(g, 5);
        sim_script_met(g);
    }
    for (uint32_t i = 0; i < count && !s->result->violated; i++) {
        sim_server_rejoin(gone[i]);
        sim_script_restart(g, gone[i]);
        sim_member_await_return(g, gone[i]);
    }
}

static const struct sim_scenario leaving = {
    .name = "all_but_one_node_leave",
    .text = "each node leaves the cluster at shutdown, until one remains; then all join again",
    .nodes = 3,
    .plan = plan_leaving,
    .play = play_leaving,
};

/* ---- an older copy of a data directory ------------------------------------------------------- */

static const struct raft *raft_of(const struct sim_server *v)
{
    return v->node && v->open ? node_raft(v->node) : NULL;
}

static bool has_missing_index(struct sim *s)
{
    const struct raft *r = raft_of(s->watched);
    struct raft_view view;

    if (!r)
        return false;
    raft_view_get(r, &view);
    return view.hard.missing_index != 0;
}

static bool has_caught_up(struct sim *s)
{
    const struct raft *r = raft_of(s->watched);
    const struct sim_server *leader = sim_leader(s);
    struct raft_view own, of_leader;

    if (!r || !leader || leader == s->watched)
        return false;
    raft_view_get(r, &own);
    raft_view_get(node_raft(leader->node), &of_leader);
    return own.hard.missing_index == 0 && own.leader != 0 &&
           own.commit_index >= of_leader.commit_index;
}

/* One node misses entries that the leader and a second follower have. The second follower restarts
 * with an older copy of its directory. The leader reports the missing entries to it and crashes.
 * The follower must not vote for the node that never had the entries. With even seeds it only has
 * to catch up. */
static void play_older_copy(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *copied = sim_script_other(g, leader, 0),
                      *outdated = sim_script_other(g, leader, 1);
    struct sim_disk *copy = sim_disk_clone(host_disk(copied->host), s->plan.seed);

    s->watched = copied;
    sim_script_watch(g, sim_script_bit(leader), QUICK, 0);
    if (s->plan.seed % 2)
        sim_script_isolate(g, outdated);
    sim_script_pass(g, 5);
    sim_script_idle(g, 1);
    sim_script_kill(g, copied);
    sim_disk_destroy(host_disk_swap(copied->host, copy));
    sim_raft_wiped(s, copied);
    copied->wiped = true; /* other nodes have what it acknowledged */
    sim_script_restart(g, copied);
    if (s->plan.seed % 2 && sim_go(s, CHANGE * g->unit_ns, has_missing_index)) {
        sim_script_met(g);
        sim_script_kill(g, leader);
        world_links_heal(s->world);
        sim_script_watch(g, 0, LONG, ELECTION);
        sim_script_idle(g, ELECTION);
        sim_script_restart(g, leader);
    }
    world_links_heal(s->world);
    sim_script_watch(g, sim_script_all(g), ELECTION, ELECTION);
    if (!sim_script_until(g, CHANGE, has_caught_up) && !s->result->violated)
        sim_violate(s, SIM_L1,
                    "%s, with an older copy of its directory, did not catch up within %d heartbeat "
                    "timeouts",
                    copied->name, CHANGE);
    copied->wiped = false;
    sim_script_pass(g, LONG / 6);
    if (s->plan.seed % 2 == 0)
        sim_script_met(g);
}

static const struct sim_scenario older_copy = {
    .name = "older_copy_returns",
    .text = "a node restarts with an older copy of its data directory, and the leader crashes",
    .nodes = 3,
    .play = play_older_copy,
};

/* ---- replies to a removal -------------------------------------------------------------------- */

static bool another_leads(struct sim *s)
{
    return sim_leader(s) && sim_leader(s) != s->watched;
}

static void play_retires(struct sim_script *g, struct sim_server *leader)
{
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), ELECTION, 3);
    if (!sim_member_remove(g, leader))
        return;
    if (!sim_script_until(g, ELECTION, another_leads) && !g->sim->result->violated)
        sim_violate(g->sim, SIM_L1, "%s leads although it was removed", leader->name);
    sim_server_rejoin(leader);
    sim_member_await_return(g, leader);
    sim_script_met(g);
}

static const struct sim_scenario retires = {
    .name = "leader_removes_itself",
    .text = "the leader removes itself and keeps running: another node takes over",
    .nodes = 3,
    .play = play_retires,
};

static void play_unanswered(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *follower = sim_script_other(g, leader, 0);

    host_pause(leader->host);
    sim_ask_long(
        g->sim, follower,
        "DELETE /remove HTTP/1.1\r\nHost: sim\r\nContent-Length: 11\r\n\r\n{\"id\":\"n9\"}", "");
    sim_script_pass_ms(g, 30);
    sim_script_kill(g, leader);
    sim_require_long(g, PROMPT_MS, "connection", "a removal that the leader never read");
    sim_script_restart(g, leader);
    sim_script_met(g);
}

static const struct sim_scenario unanswered = {
    .name = "removal_gets_no_reply",
    .text = "the leader crashes before it reads a forwarded removal of a node that the follower "
            "does not know",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_unanswered,
};

/* The next leader may or may not commit the removal, so the response must not report a success. */
static void play_in_doubt(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *member = sim_script_other(g, leader, 0);
    char request[128];

    (void)snprintf(
        request, sizeof(request),
        "DELETE /remove HTTP/1.1\r\nHost: sim\r\nContent-Length: 11\r\n\r\n{\"id\":\"%s\"}",
        member->name);
    s->watched = member;
    sim_ask_long(s, leader, request, "");
    (void)sim_go(s, CHANGE * g->unit_ns, sim_member_is_removed_in_log);
    sim_script_isolate(g, leader);
    sim_require_long(g, 2 * PROMPT_MS, "leadership lost", "a removal that is not committed");
    sim_script_met(g);
    world_links_heal(s->world);
    sim_script_idle(g, ELECTION);
    sim_server_rejoin(member);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(member), ELECTION, 3);
    sim_member_await_return(g, member);
}

static const struct sim_scenario in_doubt = {
    .name = "removal_is_in_doubt",
    .text = "the leader is cut off when it has proposed a removal",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_in_doubt,
};

/* ---- removed without its knowledge ----------------------------------------------------------- */

static void play_uninformed(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *member = sim_script_other(g, leader, 0);
    int status;

    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(member), QUICK, 0);
    sim_script_kill(g, member);
    if (!sim_member_remove(g, member))
        return;
    sim_script_restart(g, member);
    sim_script_pass(g, LONG / 3);
    sim_require_answer(g,
                       sim_single_request(g->sim, member, "GET", "/metrics", "", ENV_S_NS, &status),
                       "\nrqlited_removed 1", "the metrics of a removed node");
    sim_server_rejoin(member);
    sim_member_await_return(g, member);
    sim_script_met(g);
}

static const struct sim_scenario uninformed = {
    .name = "removed_node_returns",
    .text = "a node is removed while it is down, and starts without -join: the members tell it",
    .nodes = 3,
    .play = play_uninformed,
};

const struct sim_scenario *const sim_scripts_of_members[] = {
    &retires,        &unanswered, &uninformed, &reaped,     &readded,
    &removed_leader, &upgraded,   &leaving,    &older_copy, &needed,
    &slow_voters,    &in_doubt,   NULL};
