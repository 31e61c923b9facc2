/* sim_record — what happened in a run, in a form that people can be shown (sim/explain/). A record
 * has no pointers and is always complete, so it can be read after its process has crashed. */
#ifndef SIM_RECORD_H
#define SIM_RECORD_H

#include "sim_plan.h"

enum sim_mark_kind {
    SIM_MARK_FAULT,   /* what: enum sim_family; value 0: it chose no node, `node` is the leader */
    SIM_MARK_HEAL,    /* the fault phase is over */
    SIM_MARK_STATE,   /* what: enum sim_state, up to SIM_STATE_PAUSED; value: the term, or 0 */
    SIM_MARK_END,     /* a process has ended; what: enum sim_process_end */
    SIM_MARK_LINKS,   /* value: bit SIM_LINK_BIT(from, to) is set for each link that is cut */
    SIM_MARK_REQUEST, /* a request has ended; what: enum sim_op_end */
};
enum sim_process_end { SIM_PROCESS_CRASH, SIM_PROCESS_POWER, SIM_PROCESS_HALT, SIM_PROCESS_EXIT };
#define SIM_LINK_BIT(from, to) (UINT64_C(1) << ((from) * SIM_NODES_MAX + (to)))

struct sim_mark {
    uint64_t at_ns;
    enum sim_mark_kind kind;
    uint32_t node; /* index; SIM_NODES_MAX: none */
    uint32_t what;
    uint64_t value;
};

enum { SIM_MARKS_MAX = 1 << 17 };

struct sim_record {
    struct sim_faults faults; /* the decisions of the nemesis; the last one may not have been due */
    uint64_t now_ns;          /* time of the last event */
    uint64_t links;           /* as in the last mark of that kind */
    struct sim_mark states[SIM_NODES_MAX]; /* the same, for each node */
    uint32_t mark_count;
    struct sim_mark marks[SIM_MARKS_MAX]; /* in the order of time; further ones are dropped */
};

#endif
