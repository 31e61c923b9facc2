/* sim_membership.c — removes members by name through any node, also the leader and two at once, and
 * adds them again later with the data on their disk. Sometimes a voter is only demoted, and promoted later.
 *
 * At least one voter remains. A removed node continues to run, because it may not have received the
 * removal. */
#include "sim_int.h"
#include <rq/node/role.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <stdlib.h>
#include <string.h>

enum { REAP_LIMITS = 2 };

struct removal {
    struct sim *sim;
    struct sim_server *by, *member;
};

struct role_order {
    struct sim_server *leader, *member;
    bool votes;
};

struct sim_members {
    bool healed;            /* sim_members_heal has brought all nodes back */
    bool had_longest_pause; /* of a leader's writer, during sim_members_await */
    struct prng rng;
    struct removal removals[SIM_NODES_MAX]; /* the last removal requested through each node */
    bool away[SIM_NODES_MAX];               /* removal requested, rejoin not requested yet */
    struct role_order roles[SIM_NODES_MAX][SIM_NODES_MAX]; /* the last one, by leader and member */
    struct member_back {
        struct sim *sim;
        struct sim_server *server;
        bool is_demoted; /* instead of removed */
    } back[SIM_NODES_MAX];
};

/* ---- on the host of a node ------------------------------------------------------------------- */

static void removed(void *ctx, int rc, const char *why)
{
    struct sim *s = ctx;
    (void)why;
    s->result->families[SIM_FAMILY_MEMBER] += rc == 0 || rc == ERR_NOT_FOUND;
}

static void removal_run(struct env *e, void *ctx)
{
    struct removal *r = ctx;
    struct node_member_request order = {.name = slice_str(r->member->name), .timeout_ms = 5000};

    (void)e;
    if (r->by->node && r->by->open && node_remove(r->by->node, &order, removed, r->sim))
        return; /* it has no leader contact */
}

void sim_membership_remove(struct sim *s, struct sim_server *by, struct sim_server *member)
{
    struct removal *r = &s->members->removals[by->at];

    *r = (struct removal){s, by, member};
    if (host_up(by->host))
        host_post(by->host, 0, removal_run, r);
}

/* ---- roles ----------------------------------------------------------------------------------- */

static void role_changed(void *ctx, int rc, const char *why)
{
    struct sim *s = ctx;

    (void)why;
    s->result->families[SIM_FAMILY_MEMBER] += rc == 0;
}

static void role_run(struct env *e, void *ctx)
{
    const struct role_order *o = ctx;

    (void)e;
    if (o->leader->node && o->leader->open)
        node_role_change(o->leader->node, slice_str(o->member->name), o->votes, 5000, role_changed,
                         o->leader->sim);
}

/* Does nothing while there is no leader. */
static void role_request(struct sim *s, struct sim_server *member, bool votes)
{
    struct sim_server *leader = sim_leader(s);

    if (!leader || !host_up(leader->host))
        return;
    struct role_order *o = &s->members->roles[leader->at][member->at];
    *o = (struct role_order){leader, member, votes};
    member->was_demoted |= !votes;
    host_post(leader->host, 0, role_run, o);
}

/* ---- rejoin ---------------------------------------------------------------------------------- */

static void back(void *ctx)
{
    struct member_back *b = ctx;

    b->sim->members->away[b->server->at] = false;
    if (b->sim->members->healed) /* a restart would disturb the final checks */
        return;
    if (b->server->was_demoted)
        role_request(b->sim, b->server, true);
    if (!b->is_demoted)
        sim_server_rejoin(b->server);
}

static struct sim_server *draw(struct sim *s, bool leader)
{
    struct sim_members *m = s->members;
    uint32_t at = (uint32_t)prng_below(&m->rng, s->plan.node_count);
    struct sim_server *v = leader ? sim_leader(s) : &s->servers[at];

    return v && !m->away[v->at] && sim_conf_has(s, v) ? v : NULL;
}

static bool remove_one(struct sim *s, struct sim_server *member)
{
    struct sim_members *m = s->members;
    struct sim_server *by = &s->servers[prng_below(&m->rng, s->plan.node_count)];
    uint64_t timeout_ns = s->plan.heartbeat_timeout_ms * ENV_MS_NS;
    uint32_t voters = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        voters += !m->away[i] && sim_conf_votes(s, &s->servers[i]);
    if (!member || (voters <= 1 && sim_conf_votes(s, member)))
        return false;
    m->away[member->at] = true;
    const bool demotes = !member->plan->replica && prng_chance_ppm(&m->rng, 250000);
    if (demotes)
        role_request(s, member, false);
    else
        sim_membership_remove(s, by, member);
    m->back[member->at] = (struct member_back){s, member, demotes};
    world_after(s->world, prng_range(&m->rng, 1, 40) * timeout_ns / 4, back, &m->back[member->at]);
    return true;
}

void sim_membership_change(struct sim *s)
{
    struct prng *r = &s->members->rng;

    if (sim_wipe_pending(s))
        return;
    if (prng_chance_ppm(r, 100000)) /* a join request of a node that is a member */
        sim_server_rejoin(&s->servers[prng_below(r, s->plan.node_count)]);
    if (remove_one(s, draw(s, prng_chance_ppm(r, 500000))) && prng_chance_ppm(r, 200000))
        (void)remove_one(s, draw(s, false));
}

/* ---- a joining voter that is slower than the clients ----------------------------------------- */

static bool is_joining(const struct sim *s, raft_id id)
{
    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        if (sim_server_is(v, id))
            return !v->plan->replica && !sim_conf_votes(s, v);
    return false;
}

static uint64_t chunks_sent(const struct sim_server *v)
{
    struct node_counters counters;

    node_counters_get(v->node, &counters);
    return counters.snapshot_send.chunks;
}

/* Returns true if a joining voter gets entries or a snapshot, but stays seconds behind the leader. */
static bool learner_stays_behind(struct sim *s)
{
    enum { PROGRESS_WITHIN_S = 5 };
    struct sim_server *leader = sim_leader(s);
    struct raft_view before, after;

    if (!leader)
        return false;
    raft_view_get(node_raft(leader->node), &before);
    const uint64_t chunks_before = chunks_sent(leader);
    (void)sim_go(s, PROGRESS_WITHIN_S * ENV_S_NS, NULL);
    if (sim_leader(s) != leader)
        return false;
    raft_view_get(node_raft(leader->node), &after);
    for (uint64_t i = 0; i < min_u64(before.peer_count, after.peer_count); i++) {
        const struct raft_peer_view *p = &after.peers[i];
        const bool gets_entries = p->match > before.peers[i].match;
        const bool gets_snapshot = p->snapshotting && chunks_sent(leader) > chunks_before;
        if (is_joining(s, p->id) && (gets_entries || gets_snapshot) &&
            p->match < before.commit_index)
            return true;
    }
    return false;
}

static void pause_inspect(struct env *e, void *ctx)
{
    enum { LONGEST_PAUSE_MS = 128 }; /* src/node/snapshot/catch_up.c */
    struct sim_server *leader = ctx;
    struct node_status status;

    (void)e;
    node_status_get(leader->node, &status);
    leader->sim->members->had_longest_pause |= status.transfers.write_pause_ms >= LONGEST_PAUSE_MS;
}

bool sim_members_await(struct sim *s, uint32_t seconds, bool (*are_back)(struct sim *s))
{
    for (uint32_t second = 0; second < seconds; second++) {
        if (sim_go(s, ENV_S_NS, are_back)) {
            s->members->had_longest_pause = false; /* it must not excuse a later join */
            return true;
        }
        struct sim_server *leader = sim_leader(s);
        if (leader)
            (void)host_call(leader->host, pause_inspect, leader);
    }
    return false;
}

/* A demoted member is a replica, for which the leader does not slow the writes down. */
static bool awaits_promotion(const struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->members->back[i].is_demoted && !sim_conf_votes(s, &s->servers[i]))
            return true;
    return false;
}

bool sim_members_learner_is_too_slow(struct sim *s)
{
    return sim_skipped(s, SIM_SKIP_SLOW_JOIN,
                       !s->stop_clients && (s->members->had_longest_pause || awaits_promotion(s)) &&
                           learner_stays_behind(s));
}

/* ---- end of the faults ----------------------------------------------------------------------- */

/* True if the log of the leader has v with its planned role. */
static bool is_back(struct sim *s, const struct sim_server *v)
{
    struct sim_server *leader = sim_leader(s);
    struct raft_view view;

    if (!leader)
        return false;
    raft_view_get(node_raft(leader->node), &view);
    for (uint32_t k = 0; k < view.conf->count; k++)
        if (view.conf->members[k].id == wire_member_id(slice_str(v->name)))
            return view.conf->members[k].voter == !v->plan->replica && view.conf_committed;
    return false;
}

static bool all_back(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        const struct sim_server *v = &s->servers[i];
        if (!v->stays_down && (v->rejoins || !is_back(s, v)))
            return false;
    }
    return true;
}

static bool has_leader(struct sim *s)
{
    return sim_leader(s) != NULL;
}

static void shutdown_inspect(struct env *e, void *ctx)
{
    struct sim_server *v = ctx;
    struct node_status status;

    (void)e;
    node_status_get(v->node, &status);
    if (status.shutdown) /* -raft-remove-shutdown: only a restart ends that */
        sim_server_rejoin(v);
}

void sim_members_rejoin_missing(struct sim *s)
{
    (void)sim_go(s, 10 * ENV_S_NS, has_leader);
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        if (v->was_demoted && sim_conf_has(s, v) && !sim_conf_votes(s, v) && !v->rejoins)
            role_request(s, v, true);
        else if (!is_back(s, v) || v->rejoins)
            sim_server_rejoin(v);
        else if (v->open)
            (void)host_call(v->host, shutdown_inspect, v);
    }
}

/* A node that has missed the last election may have a configuration that was never committed. If it still
 * counts itself as the leader, the others may even have removed it. */
static bool all_follow(struct sim *s)
{
    struct raft_view view, other;

    raft_view_get(node_raft(sim_leader(s)->node), &view);
    if (view.hard.term < sim_raft_elected_term(s)) /* all that know of its successor may be down */
        return false;
    for (uint32_t i = 0; i < view.peer_count; i++)
        if (view.peers[i].match < view.term_start_index)
            return false;
    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        if (!v->open)
            continue;
        raft_view_get(node_raft(v->node), &other);
        if (other.hard.term > view.hard.term)
            return false;
    }
    return true;
}

bool sim_members_settled(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->members->away[i] || s->servers[i].rejoins || s->servers[i].stopping)
            return false;
    return !s->plan.family[SIM_FAMILY_MEMBER] ||
           (all_back(s) && has_leader(s) && !sim_skipped(s, SIM_SKIP_WIPE, !all_follow(s)));
}

void sim_members_heal(struct sim *s)
{
    if (!s->plan.family[SIM_FAMILY_MEMBER])
        return;
    sim_evaluated(s, SIM_L1);
    /* Repeated, because a pending removal may take effect after the node was reported as a
     * member. */
    for (uint32_t attempt = 0; attempt < 4 && !s->result->violated; attempt++) {
        sim_members_rejoin_missing(s);
        if (!sim_members_await(s, 30, all_back))
            continue;
        /* A leader may still reap a node that was unreachable for too long before the links were
         * restored. */
        (void)sim_go(s, REAP_LIMITS * s->plan.nodes[0].reap_voter_ms * ENV_MS_NS, NULL);
        s->members->healed = all_back(s);
        if (s->members->healed)
            return;
    }
    /* This function is called again when the clients have stopped. */
    if (!s->result->violated && !sim_members_learner_is_too_slow(s))
        sim_violate(s, SIM_L1, "not all nodes are members again within 120 s");
}

void sim_members_create(struct sim *s)
{
    s->members = calloc(1, sizeof(*s->members));
    world_stream_init(s->world, &s->members->rng, "members", 0);
}

void sim_members_destroy(struct sim *s)
{
    free(s->members);
}
