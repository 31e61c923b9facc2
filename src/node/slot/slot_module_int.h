/* slot_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use slot_int.h. */
#ifndef RQ_NODE_SLOT_MODULE_INT_H
#define RQ_NODE_SLOT_MODULE_INT_H

#include "node_int.h"

/* ---- database_slot.c ------------------------------------------------------------------------- */

/* A pooled database's queue of APPLY jobs. They run one at a time, in order, in ENV_LANE_DATABASES. */
struct database_jobs {
    struct env_job job;
    struct env_job *running, *head, *tail;
};

/* ---- database_gate.c ------------------------------------------------------------------------- */

struct database_gate {
    unsigned present;
    uint32_t counts[DATABASE_USER_KINDS];
    struct list waiting, woken; /* struct gate_waiter */
    struct env_turn turn;       /* calls those that are woken */
};

void database_gate_init(struct database *d);
void database_gate_fini(struct database *d);

/* ---- cpu_share.c ----------------------------------------------------------------------------- */

/* The use of threads and processors by one database. */
struct database_cpu {
    struct cpu_job writer;
    uint64_t busy_until_ns; /* ahead of the clock by the recent time of its statements */
};

struct cpu_share {
    struct env_timer timer; /* armed while statements run in jobs */
    struct list jobs;       /* struct cpu_job */
    uint64_t last_id;       /* the database that was used last */
    /* Until when these count as active: that database, any other, and any that is not costly. */
    uint64_t last_until_ns, other_until_ns, light_until_ns;
};

void cpu_share_init(struct node *n);

/* ---- state of the module --------------------------------------------------------------------- */

struct database_activity {
    struct database *database;
    struct database_gate gate;
    struct database_jobs jobs;
    struct database_cpu cpu;
};

struct slot_module {
    uint64_t held_bytes; /* of all slots */
    struct cpu_share cpu;
};

#endif
