/* sim_transitions — the transitions that runs have taken in the tables of machine.h. */
#ifndef SIM_TRANSITIONS_H
#define SIM_TRANSITIONS_H

#include <rq/util/machine.h>
#include <stdio.h>

enum { SIM_MACHINES_MAX = 48, SIM_MACHINE_STATES_MAX = 32 };

/* A table is known from its first transition on. Workers are forked, so its address is valid in all. */
struct sim_transitions {
    unsigned count;
    struct sim_machine_use {
        const struct machine *machine;
        uint32_t taken[SIM_MACHINE_STATES_MAX]; /* like machine_state.next */
    } machines[SIM_MACHINES_MAX];
};

void sim_transitions_note(struct sim_transitions *t, const struct machine *m, unsigned from,
                          unsigned to);
void sim_transitions_add(struct sim_transitions *sums, const struct sim_transitions *t);
/* Prints a line for each table, and one for each of its transitions that was never taken. */
void sim_transitions_print(FILE *out, const struct sim_transitions *t);

#endif
