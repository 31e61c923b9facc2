/* sim_step.c — advances virtual time and runs the oracles after every event. */
#include "sim_grants.h"

bool sim_after_event(struct sim *s)
{
    if (s->on.branched)
        s->on.branched(s);
    if (s->plan.record)
        sim_record_observe(s);
    sim_raft_inspect(s);
    sim_grants_inspect(s);
    sim_durability_check(s);
    return !s->result->violated;
}

struct going {
    struct sim *sim;
    bool (*met)(struct sim *s);
    bool held;
};

static bool going_unmet(void *ctx)
{
    struct going *g = ctx;

    if (!sim_after_event(g->sim))
        return false;
    g->held = g->met && g->met(g->sim);
    return !g->held;
}

bool sim_go(struct sim *s, uint64_t ns, bool (*met)(struct sim *s))
{
    struct going g = {.sim = s, .met = met};

    if (s->result->violated)
        return false;
    (void)world_run_while(s->world, ns, going_unmet, &g);
    return g.held;
}
