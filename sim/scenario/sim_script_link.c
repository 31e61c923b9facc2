/* sim_script_link.c — scenarios with partial partitions: links that are broken permanently, in one
 * or both directions.
 *
 * Pre-vote, leader stickiness and check-quorum together must keep a leader that reaches a quorum,
 * replace one that does not, and keep the term stable. Each of them alone was not sufficient in a
 * real cluster. */
#include "sim_script_ask.h"
#include <stdlib.h>
#include <string.h>

enum { LONG = 60, QUICK = 3, ELECTION = 10 };

/* In half of the seeds no client writes. Then all logs are equal, and only nodes with leader
 * contact refuse a vote. */
static void plan_quiet(struct sim_plan *p)
{
    if (p->seed % 2)
        p->client_count = 0;
}

static void pass_quietly(struct sim_script *g)
{
    if (g->sim->plan.client_count == 0)
        sim_script_idle(g, LONG);
    sim_script_pass(g, g->sim->plan.client_count ? LONG : QUICK);
}

/* ---- both directions ------------------------------------------------------------------------- */

static void play_half_linked(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *unlinked = sim_script_other(g, leader, 0);
    sim_script_break_link(g, leader, unlinked);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(unlinked), QUICK, 0);
    pass_quietly(g);
    if (sim_leader(s) == leader)
        sim_script_met(g);
}

static const struct sim_scenario half_linked = {
    .name = "november_2020",
    .text = "the link between leader and one follower is broken; both reach the other follower",
    .nodes = 3,
    .plan = plan_quiet,
    .play = play_half_linked,
};

static void play_leader_crash(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *unlinked = sim_script_other(g, leader, 0);
    sim_script_break_link(g, leader, unlinked);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(unlinked), QUICK, 0);
    sim_script_pass(g, 5 + (uint32_t)(s->plan.seed % 5));
    sim_script_kill(g, leader);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), ELECTION, 3);
    sim_script_pass(g, LONG);
    sim_script_met(g);
    sim_script_restart(g, leader);
}

static const struct sim_scenario leader_crash = {
    .name = "leader_crash_with_broken_link",
    .text =
        "the leader crashes; one follower had no contact with it for a long time, the other had",
    .nodes = 3,
    .play = play_leader_crash,
};

/* Howard and Abraham, "Raft does not guarantee liveness in the face of network faults", first
 * example. */
static void play_two_outside(struct sim_script *g, struct sim_server *three)
{
    struct sim *s = g->sim;
    struct sim_server *one = sim_script_other(g, three, 0), *two = sim_script_other(g, three, 1),
                      *four = sim_script_other(g, three, 2), *five = sim_script_other(g, three, 3);
    sim_script_isolate(g, four);
    sim_script_isolate(g, five);
    sim_script_repair(g, four, two);
    sim_script_repair(g, five, three);
    sim_script_watch(g, sim_script_bit(one) | sim_script_bit(two) | sim_script_bit(three), QUICK,
                     0);
    pass_quietly(g);
    if (sim_leader(s) == three)
        sim_script_met(g);
}

static const struct sim_scenario two_outside = {
    .name = "two_nodes_with_one_link_each",
    .text = "three nodes are connected; the fourth reaches one of them, the fifth another one",
    .nodes = 5,
    .plan = plan_quiet,
    .play = play_two_outside,
};

/* The same paper, second example: a follower that still has contact with the partitioned leader
 * must not keep it in place. */
static void play_all_but_one(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *linked = sim_script_other(g, leader, 0),
                      *dead = sim_script_other(g, leader, 3);
    sim_script_kill(g, dead);
    sim_script_isolate(g, leader);
    sim_script_repair(g, leader, linked);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader) & ~sim_script_bit(dead),
                     ELECTION, 3);
    sim_script_pass(g, LONG);
    if (sim_leader(s) != leader)
        sim_script_met(g);
    sim_script_restart(g, dead);
}

static const struct sim_scenario all_but_one = {
    .name = "leader_reaches_one_follower",
    .text = "the leader reaches one of four nodes, another is down: a new leader is necessary",
    .nodes = 5,
    .play = play_all_but_one,
};

/* Only one of five nodes is linked to a quorum, and it is not the leader (Omni-Paxos, EuroSys 2023,
 * "quorum loss"). */
static void play_star(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *hub = sim_script_other(g, leader, 0);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (i != hub->at)
            sim_script_isolate(g, &s->servers[i]);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (i != hub->at)
            sim_script_repair(g, hub, &s->servers[i]);
    sim_script_watch(g, sim_script_all(g), ELECTION, 3);
    sim_script_pass(g, LONG);
    if (sim_leader(s) == hub)
        sim_script_met(g);
}

static const struct sim_scenario star = {
    .name = "one_node_without_links",
    .text = "four of five nodes reach only the fifth, a follower: it must become leader",
    .nodes = 5,
    .play = play_star,
};

/* ---- one direction --------------------------------------------------------------------------- */

/* Breaks the links from the first group of servers to the second, in this direction. */
static void links_break_one_way(struct sim_script *g, uint32_t from, uint32_t to)
{
    struct sim *s = g->sim;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        for (uint32_t k = 0; k < s->plan.node_count; k++)
            if (i != k && from >> i & 1 && to >> k & 1)
                sim_script_block(g, &s->servers[i], &s->servers[k]);
}

/* Another node must become leader. */
static void play_one_way_leader(struct sim_script *g, struct sim_server *leader, bool deaf)
{
    uint32_t bit = sim_script_bit(leader), others = sim_script_all(g) & ~bit;
    links_break_one_way(g, deaf ? others : bit, deaf ? bit : others);
    sim_script_watch(g, others, ELECTION, 3);
    sim_script_pass(g, LONG);
    if (sim_leader(g->sim) != leader)
        sim_script_met(g);
}

static void play_deaf_leader(struct sim_script *g, struct sim_server *leader)
{
    play_one_way_leader(g, leader, true);
}

static const struct sim_scenario leader_receives_nothing = {
    .name = "leader_receives_nothing",
    .text = "the leader reaches all nodes and receives nothing",
    .nodes = 3,
    .play = play_deaf_leader,
};

static void play_mute_leader(struct sim_script *g, struct sim_server *leader)
{
    play_one_way_leader(g, leader, false);
}

static const struct sim_scenario leader_sends_nothing = {
    .name = "leader_sends_nothing",
    .text = "the leader receives everything and reaches no node",
    .nodes = 5,
    .play = play_mute_leader,
};

/* One link is broken in one direction. The leader must stay. */
static void play_one_link(struct sim_script *g, struct sim_server *leader, bool to_follower)
{
    struct sim *s = g->sim;
    struct sim_server *follower = sim_script_other(g, leader, 0);
    sim_script_block(g, to_follower ? leader : follower, to_follower ? follower : leader);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(follower), QUICK, 0);
    pass_quietly(g);
    if (sim_leader(s) == leader)
        sim_script_met(g);
}

static void play_leader_to_follower(struct sim_script *g, struct sim_server *leader)
{
    play_one_link(g, leader, true);
}

static void play_follower_to_leader(struct sim_script *g, struct sim_server *leader)
{
    play_one_link(g, leader, false);
}

static const struct sim_scenario leader_to_follower = {
    .name = "one_way_leader_to_follower",
    .text = "one follower receives nothing from the leader, which receives its vote requests",
    .nodes = 3,
    .plan = plan_quiet,
    .play = play_leader_to_follower,
};
static const struct sim_scenario follower_to_leader = {
    .name = "one_way_follower_to_leader",
    .text = "the leader receives nothing from one follower, which receives everything",
    .nodes = 3,
    .plan = plan_quiet,
    .play = play_follower_to_leader,
};

/* It receives nothing and requests votes from all nodes. */
static void play_deaf_follower(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    uint32_t bit = sim_script_bit(sim_script_other(g, leader, 0)),
             others = sim_script_all(g) & ~bit;
    links_break_one_way(g, others, bit);
    sim_script_watch(g, others, QUICK, 0);
    sim_script_pass(g, LONG / 2);
    world_links_heal(s->world);
    sim_script_watch(g, others, QUICK, 0);
    sim_script_pass(g, LONG / 2);
    if (sim_leader(s) == leader)
        sim_script_met(g);
}

static const struct sim_scenario follower_receives_nothing = {
    .name = "follower_receives_nothing",
    .text = "a follower receives nothing but reaches all nodes; then the links are restored",
    .nodes = 3,
    .play = play_deaf_follower,
};

/* ---- pending requests of an old leader ------------------------------------------------------- */

/* A partitioned leader has accepted a write that it cannot commit. It must step down and report an
 * error to the client. */
static void play_deposed(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    int status = 0;

    sim_script_watch(g, 0, QUICK, 3);
    sim_script_isolate(g, leader);
    uint64_t asked_ns = world_now_ns(s->world);
    char *answer =
        sim_single_request(s, leader, "POST", "/db/execute?timeout=60s",
                           "[\"UPDATE kv SET v=v WHERE k=-1\"]", LONG * g->unit_ns, &status);
    sim_evaluated(s, SIM_L2);
    if (!s->result->violated && (!answer || world_now_ns(s->world) - asked_ns > QUICK * g->unit_ns))
        sim_violate(
            s, SIM_L2,
            "%s did not report within %d heartbeat timeouts that it is not the leader any more",
            leader->name, QUICK);
    if (answer && strstr(answer, "\"error\""))
        sim_script_met(g);
    free(answer);
    sim_script_idle(g, LONG / 3);
}

static const struct sim_scenario deposed = {
    .name = "partitioned_leader_replies",
    .text = "a partitioned leader reports an error for a write that is waiting",
    .nodes = 3,
    .play = play_deposed,
};

/* ---- writes that a broken link interrupts ---------------------------------------------------- */

enum { WRITE_MS = 300 }; /* less than the heartbeat timeout */

static void play_lost_reply(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *follower = sim_script_other(g, leader, 0);

    sim_require_post(g, follower, "/db/execute", "[\"CREATE TABLE once(v)\"]", "\"results\"",
                     "a write through a follower");
    sim_script_block(g, leader, follower);
    sim_ask_long(s, follower, "/db/execute?retries=3", "[\"INSERT INTO once VALUES(1)\"]");
    sim_script_pass_ms(g, WRITE_MS);
    world_reset_all(s->world, leader->host, follower->host);
    sim_script_repair(g, leader, follower);
    sim_require_long(g, LONG * g->unit_ns / ENV_MS_NS, "", "a write whose reply is lost");
    sim_require_post(g, leader, "/db/query?level=strong", "[\"SELECT count(*)<2 FROM once\"]",
                     "[[1]]", "a write is executed at most once");
    sim_script_met(g);
}

static const struct sim_scenario lost_reply = {
    .name = "forwarded_write_loses_its_reply",
    .text = "a connection breaks after the leader has executed a write: it is not sent again",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_lost_reply,
};

/* Each page is an entry, and is replicated alone. */
static void plan_cut_series(struct sim_plan *p)
{
    sim_plan_alone(p);
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++) {
        n->delta_bytes = 200;
        n->append_count_max = n->window_msgs = 1;
    }
}

static void play_cut_series(struct sim_script *g, struct sim_server *leader)
{
    enum { COMMITTED_ENTRIES = 10 };
    struct sim *s = g->sim;
    const uint64_t index = sim_applied_index(leader) + COMMITTED_ENTRIES;
    int status;

    sim_ask_long(s, leader, "/db/execute", "[\"CREATE TABLE large AS SELECT randomblob(300000)\"]");
    for (int ms = 0; ms < PROMPT_MS && !sim_raft_committed_ns(s, index); ms++)
        sim_script_pass_ms(g, 1);
    if (!sim_ask_long_done(s))
        sim_script_met(g);
    sim_script_isolate(g, leader);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), LONG, ELECTION);
    sim_script_pass(g, ELECTION);
    free(sim_ask_long_end(s, &status));
}

static const struct sim_scenario cut_series = {
    .name = "leader_cut_off_within_a_series",
    .text = "only the first entries of a large write are committed: all nodes drop their pages",
    .nodes = 3,
    .plan = plan_cut_series,
    .play = play_cut_series,
};

/* ---- a candidate that loses ------------------------------------------------------------------ */

static bool is_candidate(struct sim *s)
{
    struct raft_view view;

    raft_view_get(node_raft(s->watched->node), &view);
    return view.role == RAFT_CANDIDATE;
}

/* Only one of four followers has the last entry. It campaigns first, but its vote requests are
 * late. So it meets the leader of its own term, whose log has another entry at that index. */
static void play_loser(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *loser = s->watched = sim_script_other(g, leader, 0);

    for (uint32_t k = 1; k < 4; k++) {
        sim_script_isolate(g, sim_script_other(g, leader, k));
        sim_script_repair(g, sim_script_other(g, leader, k), loser);
    }
    sim_ask_long(s, leader, "/db/execute", "[\"CREATE TABLE lost(v)\"]");
    sim_require_long(g, LONG * g->unit_ns / ENV_MS_NS, "leadership lost",
                     "a write without a quorum");
    for (uint32_t k = 1; k < 4; k++)
        world_reset_all(s->world, leader->host, sim_script_other(g, leader, k)->host);
    sim_script_kill(g, leader);
    if (sim_script_until(g, ELECTION, is_candidate))
        sim_script_met(g);
    world_links_heal(s->world);
    sim_script_isolate(g, loser);
    (void)sim_script_leader(g);
    world_links_heal(s->world);
    sim_script_restart(g, leader);
}

static const struct sim_scenario loser = {
    .name = "candidate_with_longer_log_loses",
    .text = "a candidate must replace its last entry by that of the winner of its term",
    .nodes = 5,
    .plan = sim_plan_alone,
    .play = play_loser,
};

/* ---- a distant follower ---------------------------------------------------------------------- */

static void plan_distant(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->limits.io_chunk_bytes = p->seed % 3 ? 0 : 4096;
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++) {
        n->snapshot_entries = 2;
        n->snapshot_trailing = 1;
        n->snapshot_interval_ms = 0;
        n->append_count_max = n->window_msgs = n->delta_bytes = 0;
    }
}

static uint64_t commit_index(const struct sim_server *v)
{
    struct raft_view view = {0};

    if (v->open && node_raft(v->node))
        raft_view_get(node_raft(v->node), &view);
    return view.commit_index;
}

/* With an odd seed each write is a small entry, but changes more pages than a transfer sends until
 * the next one. With an even seed a transfer ends soon, but the entries after it are deleted. */
static void play_distant(struct sim_script *g, struct sim_server *leader)
{
    enum { WRITES_MAX = 400, NEAR_ENTRIES = 12, LATENCY_MS = 100 };
    struct sim_server *follower = sim_script_other(g, leader, 0);
    const char *update = g->sim->plan.seed % 2 ? "[\"UPDATE wide SET n=n+1\"]"
                                               : "[\"UPDATE wide SET n=n+1 WHERE rowid=1\"]";
    uint32_t near_count = 0;
    char request[256];
    int status = 0;

    sim_require_post(g, leader, "/db/execute",
                     "[\"CREATE TABLE wide AS SELECT 1000 n,randomblob(3000) FROM "
                     "json_each('[1,2,3,4,5,6,7,8,9,10]')\"]",
                     "\"results\"", "a table with one row in each page");
    sim_script_kill(g, follower);
    world_link_tune(g->sim->world, leader->host, follower->host, LATENCY_MS * ENV_MS_NS, 0);
    for (uint32_t i = 0; i < WRITES_MAX && near_count < 30 && !g->sim->result->violated; i++) {
        if (i == 2 * NEAR_ENTRIES)
            sim_script_restart(g, follower);
        /* With a key, the write also changes the second file of the snapshot. */
        (void)snprintf(request, sizeof(request),
                       "POST /db/execute HTTP/1.1\r\nHost: sim\r\nIdempotency-Key: %u\r\n"
                       "Content-Length: %zu\r\n\r\n%s",
                       i, strlen(update), update);
        sim_require_post(g, leader, request, "", "rows_affected",
                         "a write while a follower catches up");
        sim_script_pass_ms(g, 40);
        bool near = commit_index(follower) + NEAR_ENTRIES > commit_index(leader);
        near_count = near ? near_count + 1 : 0;
    }
    if (near_count < 30 && !g->sim->result->violated)
        sim_violate(g->sim, SIM_L1, "%s has not caught up after %d writes", follower->name,
                    WRITES_MAX);
    /* The pages that have changed during a transfer were sent again. */
    sim_require_answer(
        g, sim_single_request(g->sim, follower, "GET", "/status", "", ENV_S_NS, &status),
        "\"received_failed\":0,", "the transfers of the follower");
    sim_script_met(g);
}

static const struct sim_scenario distant = {
    .name = "snapshots_outrun_a_transfer",
    .text = "a distant follower needs a snapshot, while the leader takes one after the other",
    .nodes = 3,
    .plan = plan_distant,
    .play = play_distant,
};

const struct sim_scenario *const sim_scripts_of_links[] = {
    &half_linked,
    &leader_crash,
    &two_outside,
    &all_but_one,
    &star,
    &leader_receives_nothing,
    &leader_sends_nothing,
    &leader_to_follower,
    &follower_to_leader,
    &follower_receives_nothing,
    &deposed,
    &lost_reply,
    &cut_series,
    &loser,
    &distant,
    NULL,
};
