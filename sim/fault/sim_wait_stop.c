/* sim_wait_stop.c — counts the waits of procedures, and stops a node when it begins one: in the run
 * itself if the nemesis has armed a stop, and in a branch of the run at the places of --stop-at.
 *
 * No decision depends on the name or the order of places, which differ between builds. */
#include "sim_int.h"
#include <rq/env_proc.h>
#include <rq/util/assert.h>
#include <stdlib.h>

enum { HOLD_S = 15 };

struct sim_wait_stop {
    struct prng rng;
    const struct env_proc *to_hold; /* in a branch, until its wait ends */
    const struct env_proc *held;    /* then, until it continues */
};

/* The chance falls with each visit of a place, so a rare one is not hidden by the frequent ones. */
static void armed_stop_try(struct sim_server *v, const struct env_proc_site *site)
{
    struct sim *s = v->sim;
    struct sim_wait_stop *x = s->wait_stop;
    struct sim_wait_counts *counts = sim_waits_at(&s->result->waits, site);

    if (!s->on.stop_at_wait || v->role != SIM_ROLE_MEMBER ||
        prng_below(&x->rng, 2 + counts->reached) != 0 || !s->on.stop_at_wait(s, v))
        return;
    world_trace(s->world, "%s is stopped at %s:%d", v->name, site->file, site->line);
    s->on.stop_at_wait = NULL;
    counts->stops++;
}

static void wait_begins(void *sim, struct host *h, struct env_proc *p,
                        const struct env_proc_site *site)
{
    struct sim *s = sim;
    struct sim_server *v = sim_any_server_of(s, h);
    const struct sim_stop_places *places = s->plan.stop_places;

    if (!v || p == s->wait_stop->held)
        return;
    sim_waits_at(&s->result->waits, site)->reached++;
    world_trace(s->world, "wait %s %s:%d", v->name, site->file, site->line);
    /* Oracle L13 allows no second fault while it freezes the leader. */
    const bool may_branch = places && !s->result->violated && !s->programs.election;
    if (may_branch && sim_stop_places_want(places, &s->result->waits, site) &&
        sim_stop_branch(v, site))
        s->wait_stop->to_hold = p;
    else
        armed_stop_try(v, site);
}

/* A node first hands over its leadership and ends its requests. So that the procedure is still at this
 * place when the stop cancels it, the wait ends late, which is always possible. */
static void hold(struct sim_wait_stop *x, struct env_proc *p, const struct env_proc_site *site)
{
    x->to_hold = NULL;
    if (!site->is_cancelable && atomic_load(&p->cancel))
        return;
    x->held = p;
    (void)!env_proc_sleep_at(p, site, HOLD_S * ENV_S_NS);
    x->held = NULL;
}

static void wait_ends(void *sim, struct host *h, struct env_proc *p,
                      const struct env_proc_site *site)
{
    struct sim *s = sim;
    const struct sim_server *v = sim_any_server_of(s, h);

    if (!v || p == s->wait_stop->held)
        return;
    if (p == s->wait_stop->to_hold)
        hold(s->wait_stop, p, site);
    sim_waits_at(&s->result->waits, site)->canceled += v->stopping && atomic_load(&p->cancel);
}

void sim_wait_stop_create(struct sim *s)
{
    s->wait_stop = calloc(1, sizeof(*s->wait_stop));
    ASSERT(s->wait_stop);
    world_stream_init(s->world, &s->wait_stop->rng, "waits", 0);
    world_on_wait(s->world, (struct world_wait_observer){wait_begins, wait_ends, s});
}

void sim_wait_stop_destroy(struct sim *s)
{
    free(s->wait_stop);
}
