/* sim_transitions.c — implements sim_transitions.h. */
#include "sim_transitions.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

static struct sim_machine_use *use_of(struct sim_transitions *t, const struct machine *m)
{
    for (unsigned i = 0; i < t->count; i++)
        if (t->machines[i].machine == m)
            return &t->machines[i];
    ASSERT(t->count < SIM_MACHINES_MAX && m->state_count <= SIM_MACHINE_STATES_MAX);
    t->machines[t->count].machine = m;
    return &t->machines[t->count++];
}

void sim_transitions_note(struct sim_transitions *t, const struct machine *m, unsigned from,
                          unsigned to)
{
    use_of(t, m)->taken[from] |= TO(to);
}

void sim_transitions_add(struct sim_transitions *sums, const struct sim_transitions *t)
{
    for (const struct sim_machine_use *u = t->machines; u < t->machines + t->count; u++) {
        struct sim_machine_use *sum = use_of(sums, u->machine);
        for (unsigned from = 0; from < u->machine->state_count; from++)
            sum->taken[from] |= u->taken[from];
    }
}

static void use_print(FILE *out, const struct sim_machine_use *u)
{
    const struct machine *m = u->machine;
    int taken = 0, allowed = 0;

    for (unsigned from = 0; from < m->state_count; from++) {
        taken += __builtin_popcount(u->taken[from]);
        allowed += __builtin_popcount(m->states[from].next);
    }
    (void)fprintf(out, "  %s: %d of %d\n", m->name, taken, allowed);
    for (unsigned from = 0; from < m->state_count; from++)
        for (unsigned to = 0; to < m->state_count; to++)
            if (m->states[from].next & ~u->taken[from] & TO(to))
                (void)fprintf(out, "    never taken: %s: %s -> %s\n", m->name, m->states[from].name,
                              m->states[to].name);
}

static int use_compare(const void *a, const void *b)
{
    const struct sim_machine_use *x = a, *y = b;

    return strcmp(x->machine->name, y->machine->name);
}

void sim_transitions_print(FILE *out, const struct sim_transitions *t)
{
    struct sim_transitions sorted = *t;

    qsort(sorted.machines, sorted.count, sizeof(sorted.machines[0]), use_compare);
    (void)fprintf(out, "transitions taken, in the %u tables that were used:\n", sorted.count);
    for (unsigned i = 0; i < sorted.count; i++)
        use_print(out, &sorted.machines[i]);
}
