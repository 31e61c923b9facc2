/* machine.h — a phase as one enum, with a table of the transitions that are allowed.
 *
 *   static const struct machine_state door_states[] = {
 *       [DOOR_CLOSED] = {"closed", TO(DOOR_OPEN) | TO(DOOR_LOCKED)}, …};
 *   static const struct machine door_machine = MACHINE("door", door_states);
 *
 * Its owner has one function that changes the phase. That calls machine_check, and asserts the owner's
 * invariant. Any thread. */
#ifndef RQ_UTIL_MACHINE_H
#define RQ_UTIL_MACHINE_H

#include <stdint.h>

struct machine_state {
    const char *name;
    uint32_t next; /* TO() of each state that may follow */
};
#define TO(state) (UINT32_C(1) << (state))

struct machine {
    const char *name;
    const struct machine_state *states;
    unsigned state_count;
};
#undef MACHINE /* FreeBSD's <sys/param.h> names the processor with it */
#define MACHINE(name, states) {name, states, sizeof(states) / sizeof((states)[0])}

/* Aborts the process, naming both states, unless the table allows the transition. */
void machine_check(const struct machine *m, unsigned from, unsigned to);

/* Called for each transition, and does nothing. rqsim links a function of its own, as for probes. */
void machine_trace(const struct machine *m, unsigned from, unsigned to);

#endif
