/* sim_node_leave.c — nodes that leave the cluster and join again (profile `membership`):
 *
 *   MOVE   crashes, restarts with another address, sends join requests
 *   REAP   stays down until the leader removes it; restarts at that time or later; sends join
 *          requests
 *   LEAVE  leaves the cluster at shutdown; restarts, sends join requests
 *
 * While a node with a replaced disk is not a voter again, no other node leaves: the others have
 * the data that it acknowledged. */
#include "sim_int.h"
#include <stdlib.h>

struct sim_leave_state {
    struct prng rng;
    struct sim_server *held; /* down until it is reaped; NULL: none */
    uint64_t until_ns;       /* latest time of its restart */
    bool at_once;            /* restart when the removal is in the log of the leader; else at
                              * until_ns */
};

static struct sim_server *draw(struct sim *s)
{
    struct sim_server *v = &s->servers[prng_below(&s->node_leave->rng, s->plan.node_count)];

    return host_up(v->host) && v->open && !v->stopping && sim_conf_has(s, v) ? v : NULL;
}

/* One node at a time: two nodes with new addresses could not find each other. */
static void leave_move(struct sim *s, struct sim_server *v)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].moving)
            return;
    world_trace(s->world, "depart: %s moves", v->name);
    host_crash(v->host, prng_chance_ppm(&s->node_leave->rng, 300000) ? HOST_CRASH_POWER
                                                                     : HOST_CRASH_PROCESS);
    sim_server_move(v);
}

/* ---- reaping --------------------------------------------------------------------------------- */

static bool removed_in_log(struct sim *s)
{
    struct sim_server *leader = sim_leader(s);
    struct raft_view view;

    if (!leader)
        return false;
    raft_view_get(node_raft(leader->node), &view);
    for (uint32_t i = 0; i < view.conf->count; i++)
        if (sim_server_is(s->node_leave->held, view.conf->members[i].id))
            return false;
    return true;
}

static void restart_held(struct sim *s)
{
    struct sim_leave_state *d = s->node_leave;
    struct sim_server *v = d->held;

    s->result->families[SIM_FAMILY_REAP] += !sim_conf_has(s, v) || removed_in_log(s);
    d->held = NULL;
    world_trace(s->world, "depart: %s returns, %s", v->name,
                sim_conf_has(s, v) ? "a member" : "no member any more");
    v->stays_down = false;
    v->rejoins = true;
    sim_server_start(v);
}

static void watch(void *ctx)
{
    struct sim *s = ctx;
    struct sim_leave_state *d = s->node_leave;

    if (!d->held)
        return;
    if (world_now_ns(s->world) >= d->until_ns || (d->at_once && removed_in_log(s)))
        restart_held(s);
    else
        world_after(s->world, 5 * ENV_MS_NS, watch, s);
}

static void leave_reap(struct sim *s, struct sim_server *v)
{
    struct sim_leave_state *d = s->node_leave;
    uint64_t limit_ms = v->plan->replica ? v->plan->reap_replica_ms : v->plan->reap_voter_ms;

    if (d->held || limit_ms == 0)
        return;
    d->held = v;
    d->at_once = prng_chance_ppm(&d->rng, 750000);
    d->until_ns =
        world_now_ns(s->world) +
        (d->at_once ? 4 * limit_ms : prng_range(&d->rng, limit_ms * 9 / 10, 2 * limit_ms)) *
            ENV_MS_NS;
    v->stays_down = true;
    host_crash(v->host, prng_chance_ppm(&d->rng, 300000) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS);
    watch(s);
}

/* ---- all kinds ------------------------------------------------------------------------------- */

void sim_node_leave(struct sim *s, enum sim_family f)
{
    struct sim_server *v = sim_wipe_pending(s) ? NULL : draw(s);

    if (!v)
        return;
    if (f == SIM_FAMILY_MOVE)
        leave_move(s, v);
    else if (f == SIM_FAMILY_REAP)
        leave_reap(s, v);
    else if (v->plan->leaves)
        sim_server_stop(v);
}

void sim_node_leave_heal(struct sim *s)
{
    if (s->node_leave->held)
        restart_held(s);
}

void sim_node_leave_create(struct sim *s)
{
    s->node_leave = calloc(1, sizeof(*s->node_leave));
    world_stream_init(s->world, &s->node_leave->rng, "departs", 0);
}

void sim_node_leave_destroy(struct sim *s)
{
    free(s->node_leave);
}
