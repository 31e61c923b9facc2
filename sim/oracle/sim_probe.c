/* sim_probe.c — counts probes and transitions, starts faults at chosen ones, and describes the state
 * of a node for the matrix of faults and states. */
#include "sim_int.h"
#include <stdlib.h>

struct sim_probes {
    sim_probe_action *actions[PROBE_COUNT];
    struct prng streams[PROBE_COUNT]; /* of the actions */
    bool in_recovery[SIM_NODES_MAX], in_checkpoint[SIM_NODES_MAX];
};

/* An allowed global: a probe has no context. */
static struct sim *current;

const char *sim_probe_text(enum sim_probe p)
{
#define TEXT_(name, text) text,
    static const char *const texts[SIM_PROBE_COUNT] = {SIM_PROBE_TABLE(TEXT_)};
    return texts[p];
}

const char *sim_state_text(enum sim_state state)
{
    static const char *const texts[SIM_STATE_COUNT] = {SIM_STATE_TABLE(TEXT_)};
#undef TEXT_
    return texts[state];
}

static struct sim_server *server_running(struct sim *s)
{
    const struct host *h = world_host_running(s->world);

    for (uint32_t i = 0; h && i < s->plan.node_count; i++)
        if (s->servers[i].host == h)
            return &s->servers[i];
    return NULL; /* for example the recovery of a power-loss check */
}

/* Replaces the empty function of util. */
void probe_hit(enum probe_id p)
{
    struct sim *s = current;
    struct sim_server *v = s ? server_running(s) : NULL;

    if (!v)
        return;
    struct sim_probes *x = s->probes;
    sim_probe(s, (enum sim_probe)p, true);
    world_trace(s->world, "probe %s %s", v->name, sim_probe_text((enum sim_probe)p));
    x->in_recovery[v->at] |= p == PROBE_LOG_RECOVERY;
    if (p == PROBE_CHECKPOINT_BEGUN || p == PROBE_CHECKPOINT_ENDED)
        x->in_checkpoint[v->at] = p == PROBE_CHECKPOINT_BEGUN;
    if (p == PROBE_VACUUM_CONTINUES || p == PROBE_VACUUM_INSTALLED)
        s->vacuumed_ns = world_now_ns(s->world);
    sim_probe_action *action = x->actions[p];
    x->actions[p] = NULL;
    if (action && !s->faults_over)
        action(v, p, &x->streams[p]);
}

void probe_repair(enum probe_repair event, uint64_t database_id)
{
    struct sim_server *v = current ? server_running(current) : NULL;

    if (!v)
        return;
    v->repairs.begun += event == PROBE_REPAIR_BEGUN;
    current->on.repair(v, event, database_id);
}

/* Replaces the empty function of util. */
void machine_trace(const struct machine *m, unsigned from, unsigned to)
{
    const struct host *h = current ? world_host_running(current->world) : NULL;

    if (!h)
        return;
    sim_transitions_note(&current->result->transitions, m, from, to);
    world_trace(current->world, "transition %s %s: %s -> %s", host_name(h), m->name,
                m->states[from].name, m->states[to].name);
}

void sim_probe_await(struct sim *s, enum probe_id p, sim_probe_action *action, uint64_t seed)
{
    prng_init(&s->probes->streams[p], seed);
    s->probes->actions[p] = action;
}

void sim_probes_opened(struct sim *s, const struct sim_server *v)
{
    s->probes->in_recovery[v->at] = false;
}

void sim_probes_ended(struct sim *s, const struct sim_server *v, bool crashed)
{
    struct sim_probes *x = s->probes;

    sim_probe(s, SIM_PROBE_CRASH_IN_START, crashed && x->in_recovery[v->at]);
    sim_probe(s, SIM_PROBE_CRASH_IN_CHECKPOINT, crashed && x->in_checkpoint[v->at]);
    x->in_recovery[v->at] = x->in_checkpoint[v->at] = false;
}

static uint32_t bit_if(enum sim_state state, bool holds)
{
    return (uint32_t)holds << state;
}

uint32_t sim_server_states(const struct sim_server *v, uint64_t *term)
{
    uint32_t paused = bit_if(SIM_STATE_PAUSED, host_paused(v->host));
    struct raft_view view;
    bool sending = false;

    *term = 0;
    if (!host_up(v->host))
        return bit_if(SIM_STATE_DOWN, true);
    if (v->stopping || !v->open || !v->node || !node_raft(v->node))
        return paused | bit_if(v->stopping ? SIM_STATE_STOPPING : SIM_STATE_STARTING, true);
    raft_view_get(node_raft(v->node), &view);
    *term = view.hard.term;
    for (uint32_t i = 0; i < view.peer_count; i++)
        sending |= view.peers[i].snapshotting;
    enum sim_state role = SIM_STATE_CANDIDATE;
    if (view.role == RAFT_LEADER)
        role = SIM_STATE_LEADER;
    else if (view.role == RAFT_FOLLOWER)
        role = SIM_STATE_FOLLOWER;
    return paused | bit_if(role, true) | bit_if(SIM_STATE_NON_VOTER, !view.am_voter) |
           bit_if(SIM_STATE_SYNCING, view.durable_index < view.last_index) |
           bit_if(SIM_STATE_APPLYING, sim_applied_index(v) < view.commit_index) |
           bit_if(SIM_STATE_SENDING, sending) | bit_if(SIM_STATE_CHANGING, !view.conf_committed) |
           bit_if(SIM_STATE_TRANSFERRING, view.transferring);
}

void sim_probes_create(struct sim *s)
{
    s->probes = calloc(1, sizeof(*s->probes));
    current = s;
}

void sim_probes_destroy(struct sim *s)
{
    current = NULL;
    free(s->probes);
}
