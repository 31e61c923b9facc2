/* sim_script_learner.c — scenarios in which a node that joins is delayed, or a crash comes before
 * its promotion to a voter. */
#include "sim_member.h"
#include "sim_script_ask.h"

enum { LONG = 60, QUICK = 4, ELECTION = 10, CHANGE = 40 };

static bool is_being_promoted(struct sim *s)
{
    bool known, committed;
    const struct raft_member *m = sim_member_in_log(s, &known, &committed);
    return m && m->voter;
}

/* ---- promotion ------------------------------------------------------------------------------- */

/* The leader has promoted a learner and crashes before the learner receives that. Without the
 * learner's vote there is no quorum (etcd-io/etcd#10998). */
static void play_promoted(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;

    sim_script_watch(g, sim_script_all(g), ELECTION, 3);
    if (s->plan.seed % 2) { /* with a new leader */
        sim_server_transfer(leader);
        sim_script_pass(g, 4);
        leader = sim_script_leader(g);
    }
    struct sim_server *learner = leader ? sim_script_other(g, leader, 0) : NULL;
    if (!learner)
        return;
    g->through &= ~sim_script_bit(learner);
    if (!sim_member_remove(g, learner))
        return;
    sim_server_rejoin(learner);
    bool promoting = sim_go(s, CHANGE * g->unit_ns, is_being_promoted);
    if (!promoting || sim_leader(s) != leader)
        return;
    sim_script_block(g, leader, learner);
    for (uint32_t i = 0; i < 1000 && !sim_member_is_back(s) && !s->result->violated;
         i++) { /* until the other node has the promotion */
        bool known, committed;
        (void)sim_member_in_log(s, &known, &committed);
        if (committed)
            break;
        (void)sim_go(s, ENV_MS_NS / 10, NULL);
    }
    struct raft_view view;
    raft_view_get(node_raft(learner->node), &view);
    sim_script_kill(g, leader);
    world_links_heal(s->world);
    if (!view.am_voter)
        sim_script_met(g);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), ELECTION, 3);
    sim_script_pass(g, LONG / 2);
    sim_script_restart(g, leader);
}

static const struct sim_scenario promoted = {
    .name = "leader_crash_during_promotion",
    .text =
        "the leader crashes after it promoted a learner that has not received the promotion yet",
    .nodes = 3,
    .play = play_promoted,
};

/* The watched server has received a configuration in which it is a learner. */
static bool knows_it_is_a_learner(struct sim *s)
{
    struct sim_server *v = s->watched;
    bool known, committed;
    const struct raft_member *m = sim_member_in_log(s, &known, &committed);
    struct raft_view view;

    if (!m || m->voter || !v->open)
        return false;
    raft_view_get(node_raft(v->node), &view);
    return view.am_member;
}

/* The join request ends with the leader, and the learner does not send another one. */
static void play_forgotten(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *learner = sim_script_other(g, leader, 0);

    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(learner), ELECTION, 3);
    if (!sim_member_remove(g, learner))
        return;
    sim_server_rejoin(learner);
    if (!sim_go(s, CHANGE * g->unit_ns, knows_it_is_a_learner) || sim_leader(s) != leader)
        return;
    sim_script_kill(g, leader);
    sim_script_idle(g, 1);
    sim_script_kill(g, learner);
    learner->rejoins = false;
    sim_script_restart(g, leader);
    sim_script_restart(g, learner);
    if (!sim_script_leader(g))
        return;
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(learner), ELECTION, 3);
    sim_member_await_return(g, learner);
    sim_script_met(g);
}

static const struct sim_scenario forgotten = {
    .name = "learner_restarts_without_join",
    .text = "the leader and a learner crash before the promotion, and no join request follows",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_forgotten,
};

/* ---- a learner that crashes ------------------------------------------------------------------ */

static bool is_learner(struct sim *s)
{
    bool known, committed;
    const struct raft_member *m = sim_member_in_log(s, &known, &committed);
    return m && !m->voter;
}

/* Its join stays in the queue of the leader for a minute. */
static void play_dead_learner(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *learner = sim_script_other(g, leader, 0);

    if (!sim_member_remove(g, learner))
        return;
    sim_server_rejoin(learner);
    if (!sim_go(g->sim, CHANGE * g->unit_ns, is_learner))
        return;
    sim_script_kill(g, learner);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(learner), QUICK, 0);
    if (g->sim->plan.seed % 2)
        (void)sim_member_remove(g, learner);
    else if (!sim_script_until(g, 4 * CHANGE, sim_member_is_removed) && !g->sim->result->violated)
        sim_violate(g->sim, SIM_L1, "the learner %s is not reaped", learner->name);
    sim_script_met(g);
    sim_server_rejoin(learner);
    sim_script_restart(g, learner);
    sim_member_await_return(g, learner);
}

static void plan_dead_learner(struct sim_plan *p)
{
    sim_plan_alone(p);
    for (uint32_t i = 0; i < p->node_count && p->seed % 2 == 0; i++)
        p->nodes[i].reap_voter_ms = 10 * p->heartbeat_timeout_ms;
}

static const struct sim_scenario dead_learner = {
    .name = "learner_crashes",
    .text = "a node crashes in the middle of its join; it is removed by a request, or reaped",
    .nodes = 3,
    .plan = plan_dead_learner,
    .play = play_dead_learner,
};

/* ---- a learner on a slow link ---------------------------------------------------------------- */

/* With an odd seed the learner first needs a snapshot. */
static void plan_slow_learner(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->limits.snapshot_postponed_bytes = 0;
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++) {
        n->snapshot_entries = p->seed % 2 ? 50 : 8192;
        n->snapshot_wal_bytes = 1 << 30;
        n->snapshot_trailing = 10;
        n->append_count_max = 16;
        n->window_msgs = n->delta_bytes = 0;
    }
}

/* The link carries about 40 of these writes in a second. */
static void play_slow_learner(struct sim_script *g, struct sim_server *leader)
{
    enum { MISSED_WRITES = 100, WRITES_MAX = 2000, MS_PER_KIB = 10 };
    struct sim *s = g->sim;
    struct sim_server *learner = sim_script_other(g, leader, 0);
    int status = 0;

    if (!sim_member_remove(g, learner))
        return;
    world_link_tune(s->world, leader->host, learner->host, ENV_MS_NS, MS_PER_KIB * ENV_MS_NS);
    for (uint32_t i = 0; i < WRITES_MAX && !is_being_promoted(s) && !s->result->violated; i++) {
        if (i == MISSED_WRITES)
            sim_server_rejoin(learner);
        sim_require_post(g, leader, "/db/execute",
                         "[\"REPLACE INTO child VALUES(2,NULL,randomblob(2000))\"]",
                         "rows_affected", "a write while a learner catches up");
        sim_script_pass_ms(g, 5);
    }
    if (!is_being_promoted(s) && !s->result->violated)
        sim_violate(s, SIM_L1, "%s has no vote after %d writes", learner->name, WRITES_MAX);
    world_link_tune(s->world, leader->host, learner->host, ENV_MS_NS, 0);
    sim_script_pass_ms(g, 3000);
    sim_require_answer(g, sim_single_request(s, leader, "GET", "/status", "", ENV_S_NS, &status),
                       "\"write_pause_ms\":0}", "the writer after the join");
    sim_script_met(g);
}

static const struct sim_scenario slow_learner = {
    .name = "learner_on_a_slow_link",
    .text = "a client writes faster than the link to a joining node can carry",
    .nodes = 3,
    .plan = plan_slow_learner,
    .play = play_slow_learner,
};

const struct sim_scenario *const sim_scripts_of_learners[] = {&promoted, &forgotten, &dead_learner,
                                                              &slow_learner, NULL};
