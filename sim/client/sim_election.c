/* sim_election.c — see sim_election.h. */
#include "sim_election.h"
#include "env/sim_mem.h"
#include "env/sim_mutex.h"
#include "sim_workload_int.h"

enum {
    /* The first ones remove what earlier clients have left in the writer. */
    TRANSACTIONS_BEFORE = 2,
    TRANSACTIONS_DURING = 3,
    QUIET_MS = 1500, /* a client expects competition for a second after it has met some */
    ENDS_WITHIN_S = 120,
};

struct sim_election {
    struct prng rng;
    uint32_t transactions; /* that have begun */
    struct host *frozen;   /* NULL: none */
};

static void thaw(void *ctx)
{
    struct sim_election *e = ((struct sim *)ctx)->programs.election;

    if (!e || !e->frozen)
        return;
    host_resume(e->frozen);
    e->frozen = NULL;
}

static void freeze(void *ctx)
{
    struct sim *s = ctx;
    struct sim_election *e = s->programs.election;

    /* The client that has started this timer may have finished, and the next one may have begun. */
    if (!e || e->transactions <= TRANSACTIONS_BEFORE || !sim_leader(s))
        return;
    sim_evaluated(s, SIM_L13);
    e->frozen = sim_leader(s)->host;
    host_pause(e->frozen);
    world_after(s->world, prng_range(&e->rng, 500, 6000) * ENV_MS_NS, thaw, s);
}

bool sim_election_continues(struct sim *s)
{
    struct sim_election *e = s->programs.election;

    if (e && e->transactions == TRANSACTIONS_BEFORE) {
        struct sim_pool *pool = sim_pool_switch(NULL); /* a wait restores only that of the host */
        sim_mutex_wait(NULL, s, QUIET_MS * ENV_MS_NS);
        (void)sim_pool_switch(pool);
        e = s->programs.election;
    }
    if (!e)
        return false;
    if (e->transactions++ == TRANSACTIONS_BEFORE)
        world_after(s->world, (50 * ENV_MS_NS) >> prng_below(&e->rng, 8), freeze, s);
    return e->transactions <= TRANSACTIONS_BEFORE + TRANSACTIONS_DURING;
}

void sim_election_failed(struct sim *s, const char *call, const char *text)
{
    struct sim_election *e = s->programs.election;

    if (e && e->transactions > TRANSACTIONS_BEFORE)
        sim_violate(s, SIM_L13, "%.40s of the only client fails: %s", call, text);
    else if (e)
        e->transactions = 0;
}

/* Damage, or the removal of the frozen member, would be a second fault. */
static bool can_spare_leader(struct sim *s)
{
    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        if (!v->clustered || v->stopping || v->stays_down || sim_excused(v) ||
            sim_may_have_damage(v) || s->plan.nodes[v->at].reap_voter_ms)
            return false;
    return sim_leader(s) && sim_conf_voters(s) >= 3;
}

void sim_election_play(struct sim *s, void (*start)(struct sim *s),
                       bool (*has_ended)(struct sim *s))
{
    struct sim_election e = {.transactions = 0};

    if (s->result->violated || s->plan.scenario || !can_spare_leader(s))
        return;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        sim_disk_cancel_failures(host_disk(s->servers[i].host));
    world_stream_init(s->world, &e.rng, "election", 0);
    s->programs.election = &e;
    start(s);
    if (!sim_go(s, ENDS_WITHIN_S * ENV_S_NS, has_ended))
        sim_violate(s, SIM_L13, "the only client does not finish within %d s", ENDS_WITHIN_S);
    thaw(s);
    s->programs.election = NULL;
}
