/* sim_record.c — fills the record of a run, if its plan has one. It only observes, so a run has the
 * same hash with and without a record. */
#include "sim_int.h"
#include <string.h>

struct sim_mark *sim_mark(struct sim *s, enum sim_mark_kind kind, uint32_t node, uint32_t what)
{
    struct sim_record *r = s->plan.record;

    if (!r || r->mark_count == SIM_MARKS_MAX)
        return NULL;
    r->now_ns = world_now_ns(s->world);
    r->marks[r->mark_count] =
        (struct sim_mark){.at_ns = r->now_ns, .kind = kind, .node = node, .what = what};
    return &r->marks[r->mark_count++];
}

void sim_record_ended(struct sim *s, const struct sim_server *v, const char *reason)
{
    static const char *const reasons[] = {"crash", "power", "halt", "exit"};

    for (uint32_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++)
        if (strcmp(reason, reasons[i]) == 0)
            (void)sim_mark(s, SIM_MARK_END, v->at, i);
}

static void state_observe(struct sim *s, const struct sim_server *v)
{
    struct sim_mark *last = &s->plan.record->states[v->at];
    uint64_t term;
    uint32_t states = sim_server_states(v, &term);
    uint32_t state =
        states >> SIM_STATE_PAUSED & 1 ? SIM_STATE_PAUSED : (uint32_t)__builtin_ctz(states);

    if (state == last->what && term == last->value)
        return;
    struct sim_mark *m = sim_mark(s, SIM_MARK_STATE, v->at, state);
    if (m) {
        m->value = term;
        *last = *m;
    }
}

void sim_record_observe(struct sim *s)
{
    struct sim_record *r = s->plan.record;
    uint64_t links = 0;

    r->now_ns = world_now_ns(s->world);
    for (uint32_t from = 0; from < s->plan.node_count; from++) {
        state_observe(s, &s->servers[from]);
        for (uint32_t to = 0; to < s->plan.node_count; to++)
            if (!world_link_get(s->world, s->servers[from].host, s->servers[to].host))
                links |= SIM_LINK_BIT(from, to);
    }
    struct sim_mark *m = links != r->links ? sim_mark(s, SIM_MARK_LINKS, SIM_NODES_MAX, 0) : NULL;
    if (m)
        r->links = m->value = links;
}
