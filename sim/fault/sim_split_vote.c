/* sim_split_vote.c — two candidates in one term, and a voter that restarts between their vote
 * requests.
 *
 *   the leader crashes and restarts ─► the first candidate has a slow disk: its vote requests are
 *   late
 *       ─► a voter votes for the second one ─► voter and second candidate crash; the voter restarts
 *       within milliseconds
 *
 * With pre-vote this is rare: both candidates must win the pre-vote before one of them sends its
 * request. Only crashes and slow disks are used, but at chosen times. */
#include "sim_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>

enum { RESTART_MAX_MS = 20 };

struct sim_split_vote {
    struct prng rng;
    uint64_t until_ns; /* 0: no case is active */
    uint64_t term;     /* 0: no candidate yet */
    struct sim_server *leader, *first, *second, *voter;
};

static bool is_active(const struct sim *s)
{
    return world_now_ns(s->world) < s->split_vote->until_ns;
}

/* Does nothing if the host is already running. */
static void voter_restart(void *ctx)
{
    struct sim *s = ctx;
    sim_server_start(s->split_vote->voter);
}

static void leader_restart(void *ctx)
{
    struct sim *s = ctx;
    sim_server_start(s->split_vote->leader);
}

static void voter_crash(void *ctx)
{
    struct sim *s = ctx;
    struct sim_split_vote *d = s->split_vote;

    if (!host_up(d->voter->host) || s->faults_over)
        return;
    world_trace(s->world, "duel: %s voted for %s", d->voter->name, d->second->name);
    s->result->families[SIM_FAMILY_SPLIT_VOTE]++;
    /* So that the first candidate detects it and connects again. */
    host_crash(d->voter->host, HOST_CRASH_PROCESS);
    if (host_up(d->second->host))
        host_crash(d->second->host,
                   prng_chance_ppm(&d->rng, 500000) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS);
    world_after(s->world, prng_range(&d->rng, 1, RESTART_MAX_MS) * ENV_MS_NS, voter_restart, s);
}

void sim_split_vote_begin(struct sim *s, struct prng *rng)
{
    struct sim_server *leader = sim_leader(s);

    if (!leader || is_active(s) || s->plan.voter_count < 3)
        return;
    s->split_vote->until_ns = world_now_ns(s->world) + 4 * s->plan.heartbeat_timeout_ms * ENV_MS_NS;
    s->split_vote->term = 0;
    s->split_vote->leader = leader;
    host_crash(leader->host, prng_chance_ppm(rng, 500000) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS);
    /* In a cluster of three nodes the old leader is the voter. */
    world_after(s->world, prng_range(rng, 1, RESTART_MAX_MS) * ENV_MS_NS, leader_restart, s);
}

void sim_split_vote_campaigned(struct sim *s, struct sim_server *v, uint64_t term)
{
    struct sim_split_vote *d = s->split_vote;
    uint64_t timeout_ns = s->plan.heartbeat_timeout_ms * ENV_MS_NS;

    if (!is_active(s) || d->term || s->faults_over)
        return;
    d->first = v;
    d->term = term;
    world_trace(s->world, "duel: %s campaigns first in term %llu", v->name,
                (unsigned long long)term);
    sim_disk_stall_once(host_disk(v->host), timeout_ns / 2, 2 * timeout_ns, 0);
}

void sim_split_vote_voted(struct sim *s, struct sim_server *voter, uint64_t candidate,
                          uint64_t term)
{
    struct sim_split_vote *d = s->split_vote;

    if (!is_active(s) || term != d->term || candidate == wire_member_id(slice_str(d->first->name)))
        return;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (wire_member_id(slice_str(s->servers[i].name)) == candidate)
            d->second = &s->servers[i];
    ASSERT(d->second);
    d->voter = voter;
    d->until_ns = 0;
    world_after(s->world, prng_below(&d->rng, 300) * 1000, voter_crash, s);
}

void sim_split_vote_create(struct sim *s)
{
    s->split_vote = calloc(1, sizeof(*s->split_vote));
    world_stream_init(s->world, &s->split_vote->rng, "duel", 0);
}

void sim_split_vote_destroy(struct sim *s)
{
    free(s->split_vote);
}
