/* sim_peers_recovery.c — storage case FORCED: all nodes lose power, and the operator recovers some
 * of them with raft/peers.json.
 *
 *   all nodes lose power ─► the node with the most advanced log gets a peers.json and starts,
 *   either alone, with all others, or with some of them ─► it accepts requests ─►
 *   the operator lets the new cluster replace the old one ─►
 *   the other nodes get empty disks and join ─► all are members again
 *
 * The most advanced log of a voter contains every acknowledged write, so no write may be missing
 * afterwards: all oracles continue. The new cluster may not know the last terms of the old one,
 * so the tables of R1, R3, R7 and R12 start again (sim_raft_forced). Called by
 * sim_storage_case.c. */
#include "sim_int.h"
#include <rq/node/identity.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SERVES_WITHIN_S = 60, BACK_WITHIN_S = 120 };

/* ---- which nodes are recovered --------------------------------------------------------------- */

struct end_of_log {
    uint64_t term, index;
};

/* The end of the log that a start would find. */
static bool end_of(struct sim *s, struct sim_server *v, struct end_of_log *out)
{
    const struct sim_power_loss *x = sim_power_loss_take(s, v);

    if (x->rc)
        return false;
    out->index = x->last_index > x->stored_index ? x->last_index : x->stored_index;
    out->term = out->index >= x->first_index && out->index <= x->last_index && x->last_index
                    ? x->terms[out->index]
                    : sim_raft_committed_term(s, out->index);
    return true;
}

static bool has_log_of(struct sim *s, struct sim_server *v, struct sim_server *first)
{
    struct end_of_log end, best;

    return end_of(s, v, &end) && end_of(s, first, &best) && end.term == best.term &&
           end.index >= best.index;
}

/* A read replica can have entries that no voter has synced. It then prevents the election, and the
 * operator leaves it out. */
static bool is_replica_ahead_of(struct sim *s, struct sim_server *v, struct sim_server *first)
{
    struct end_of_log end, best;

    if (!v->plan->replica || !end_of(s, v, &end) || !end_of(s, first, &best))
        return false;
    return end.term > best.term || (end.term == best.term && end.index > best.index);
}

/* NULL: one of the disks cannot be read. */
static struct sim_server *most_advanced(struct sim *s)
{
    struct end_of_log best = {0, 0}, end;
    struct sim_server *found = NULL;

    for (uint32_t i = 0; i < s->plan.voter_count; i++) {
        if (!end_of(s, &s->servers[i], &end))
            return NULL;
        if (end.term > best.term || (end.term == best.term && end.index > best.index)) {
            best = end;
            found = &s->servers[i];
        }
    }
    return found;
}

/* ---- peers.json ------------------------------------------------------------------------------ */

static void file_put(struct sim *s, const bool *chosen)
{
    char text[SIM_NODES_MAX * 100] = "[";
    size_t len = 1;

    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        const struct sim_server *v = &s->servers[i];
        if (chosen[i])
            len += (size_t)snprintf(text + len, sizeof(text) - len,
                                    "%s{\"id\": \"%s\", \"address\": \"%s\"%s}",
                                    len > 1 ? ",\n " : "", v->name, v->raft_addr,
                                    v->plan->replica ? ", \"non_voter\": true" : "");
    }
    len += (size_t)snprintf(text + len, sizeof(text) - len, "]\n");
    ASSERT(len < sizeof(text));
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (chosen[i])
            sim_disk_file_put(host_disk(s->servers[i].host), "data/raft/peers.json", text, len);
}

/* ---- power failure and restart --------------------------------------------------------------- */

static void all_down(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        s->servers[i].stays_down = true; /* prevents an automatic restart */
        if (host_up(s->servers[i].host))
            host_crash(s->servers[i].host, HOST_CRASH_POWER);
    }
    (void)sim_go(s, ENV_S_NS, NULL);
}

static void start(struct sim *s, struct sim_server *v, bool chosen)
{
    if (!chosen) {
        sim_disk_wipe(host_disk(v->host));
        sim_raft_wiped(s, v);
        v->bootstrap = v->was_member = false;
        v->rejoins = true;
        v->wiped = true;
    }
    v->stays_down = false;
    sim_server_start(v);
}

static bool has_leader(struct sim *s)
{
    return sim_leader(s) != NULL;
}

/* No loss may have to be accepted, because the most advanced log has all that the backup has. */
static void parent_replace(struct sim *s, uint64_t parent_id)
{
    const uint64_t deadline_ns = world_now_ns(s->world) + SERVES_WITHIN_S * ENV_S_NS;
    char order[64], *answer = NULL;
    int status = 0;

    (void)snprintf(order, sizeof(order), "{\"replace\":\"%016llx\"}",
                   (unsigned long long)parent_id);
    while (status != 200 && world_now_ns(s->world) < deadline_ns &&
           sim_go(s, SERVES_WITHIN_S * ENV_S_NS, has_leader)) {
        if (node_cluster_id(sim_leader(s)->node) == parent_id) /* the file has changed nothing */
            return;
        free(answer);
        answer =
            sim_single_request(s, sim_leader(s), "POST", "/recover", order, 30 * ENV_S_NS, &status);
        (void)sim_go(s, 100 * ENV_MS_NS, NULL);
    }
    if (status != 200)
        sim_violate(s, SIM_L1, "a recovered cluster cannot replace its parent: %.300s",
                    answer ? answer : "");
    free(answer);
}

static bool all_are_back(struct sim *s)
{
    struct sim_server *leader = sim_leader(s);
    struct raft_view view;
    uint32_t present = 0;

    if (!leader)
        return false;
    raft_view_get(node_raft(leader->node), &view);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        for (uint32_t k = 0; k < view.conf->count; k++)
            present += view.conf->members[k].id == wire_member_id(slice_str(s->servers[i].name)) &&
                       view.conf->members[k].voter == !s->servers[i].plan->replica;
    return present == s->plan.node_count && view.conf_committed;
}

/* Returns the entries that one node has applied, and another one has not. */
static uint64_t largest_lag(struct sim *s)
{
    uint64_t least = UINT64_MAX, most = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        const uint64_t applied = s->servers[i].node ? sim_applied_index(&s->servers[i]) : 0;
        least = min_u64(least, applied);
        most = max_u64(most, applied);
    }
    return most - least;
}

static bool all_come_back(struct sim *s)
{
    if (sim_members_await(s, BACK_WITHIN_S, all_are_back))
        return true;
    if (!sim_members_learner_is_too_slow(s))
        return false;
    s->stop_clients = true;
    /* A node that is several times slower than the clients needs longer than they have written. */
    for (uint64_t before = UINT64_MAX; largest_lag(s) < before;) {
        before = largest_lag(s);
        if (sim_go(s, BACK_WITHIN_S * ENV_S_NS, all_are_back))
            return true;
    }
    return false;
}

/* Such a node has crashed during a catch-up, and refuses the file (docs/internals/databases.md). */
static bool has_snapshot_beyond_log(struct sim *s, struct sim_server *v)
{
    const struct sim_power_loss *x = sim_power_loss_take(s, v);

    return x->rc == 0 && !sim_power_loss_has(x, x->default_index, x->default_term);
}

static void chosen_draw(struct sim *s, struct sim_server *first, bool *chosen)
{
    struct prng r;

    prng_init(&r, prng_mix(s->plan.seed, 0x666f7263U));
    uint64_t more = prng_below(&r, 3); /* 0: alone, 1: random others, 2: all */
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        chosen[i] =
            &s->servers[i] == first || more == 2 || (more == 1 && prng_chance_ppm(&r, 400000));
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        chosen[i] = chosen[i] && !has_snapshot_beyond_log(s, &s->servers[i]) &&
                    !is_replica_ahead_of(s, &s->servers[i], first);
    /* A node that is behind may have a catalog that is ahead of its log, and then refuses the file. */
    const bool changes_catalog = s->plan.tenant_count > 0 || s->plan.services.leases;
    for (uint32_t i = 0; changes_catalog && i < s->plan.node_count; i++)
        chosen[i] = chosen[i] && has_log_of(s, &s->servers[i], first);
}

void sim_peers_recovery_play(struct sim *s)
{
    const uint64_t parent_id = s->cluster_id;
    bool chosen[SIM_NODES_MAX];

    all_down(s);
    struct sim_server *first = most_advanced(s);
    /* Alone, it could not repair its database. */
    bool forced = first && !sim_may_have_damage(first);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        chosen[i] = true;
    if (forced) {
        chosen_draw(s, first, chosen);
        file_put(s, chosen);
        sim_raft_forced(s);
        world_trace(s->world, "forced: %s is the most advanced", first->name);
    }
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (chosen[i])
            start(s, &s->servers[i], true);
    sim_evaluated(s, SIM_L1);
    if (!sim_go(s, SERVES_WITHIN_S * ENV_S_NS, has_leader) && !s->result->violated)
        sim_violate(s, SIM_L1, "no leader within %d s of a recovery with peers.json",
                    SERVES_WITHIN_S);
    parent_replace(s, parent_id);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (!chosen[i])
            start(s, &s->servers[i], false);
    if (!all_come_back(s) && !s->result->violated)
        sim_violate(s, SIM_L1, "not all nodes are members within %d s of a recovery",
                    BACK_WITHIN_S);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        s->servers[i].wiped = false;
    s->result->storage_cases[SIM_STORAGE_CASE_FORCED] += forced;
}
