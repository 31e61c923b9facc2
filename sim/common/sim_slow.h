/* sim_slow — lasting slowness of the servers, and the oracles for latency (L10) and for the
 * conditions of health (H1 to H3). A set of servers has bit i for server i. */
#ifndef SIM_SLOW_H
#define SIM_SLOW_H

#include "sim_int.h"
#include <rq/health.h>

/* With the slowness at 100 percent. Links are those to all other servers, in both directions. */
enum sim_resource {
    SIM_SLOW_SYNCS,  /* 500 ms each */
    SIM_SLOW_WRITES, /* 100 ms each */
    SIM_SLOW_READS,  /* 200 ms each */
    SIM_HUNG_SYNCS,
    SIM_HUNG_READS,
    SIM_HUNG_DISK,      /* reads, writes and syncs */
    SIM_SLOW_BANDWIDTH, /* 16 kB/s */
    SIM_SLOW_DELAY,     /* 150 ms in each direction */
    SIM_SLOW_CPU,       /* 5 ms in every 100 ms */
    SIM_RESOURCE_COUNT
};

/* ---- sim_slow_case.c ------------------------------------------------------------------------- */

/* A client that sends a write and a read in each round, and measures how long the two take. */
struct sim_slow_case {
    struct sim_server *through; /* gets the requests, and is asked for the conditions */
    bool asks_leader;           /* but the requests go to the leader, while there is one */
    enum sim_resource resource;
    const char *only_query; /* not NULL: a round is only a read, with this body */
    bool reads_weakly;      /* so the leader executes the reads, whichever node gets them */
    uint64_t normal_ns; /* the longest round that counts as normal; set by sim_slow_case_begin */
};
/* Measures the healthy cluster. Returns false if requests fail even there. */
bool sim_slow_case_begin(struct sim_slow_case *c);
/* Makes the resource of these servers slow, and leaves it so. Checks H1 and H2, and also L10 if the
 * other voters are a quorum. */
void sim_slow_case_play(const struct sim_slow_case *c, uint32_t servers);
/* Sends further rounds for this time, without checks. */
void sim_slow_case_continue(const struct sim_slow_case *c, uint32_t seconds);
/* In seeds with SIM_FAMILY_SLOW: one random case, after the other clients have stopped. */
void sim_slow_case_after_faults(struct sim *s);

/* ---- sim_slow.c ------------------------------------------------------------------------------ */

/* percent: 0 ends the slowness; otherwise at least 10. */
void sim_slow_set(struct sim_server *v, enum sim_resource r, uint32_t percent);
void sim_slow_heal(struct sim *s); /* all resources of all servers */
const char *sim_resource_name(enum sim_resource r);

/* ---- sim_health.c ---------------------------------------------------------------------------- */

enum health_kind sim_resource_condition(enum sim_resource r);
/* Returns the servers that v blames for this kind of condition; 0 also if v does not run. */
uint32_t sim_health_blamed(struct sim_server *v, enum health_kind kind);
/* H2: v knows no slow resource, other than `kind` of these servers. */
void sim_health_require_only(struct sim_server *v, enum health_kind kind, uint32_t servers);
/* H2, until the faults end: a resource is called slow only after a fault that can make it so. */
void sim_health_watch(struct sim *s);
/* H2 and H3, after the faults: time passes until the conditions that they have caused have ended. */
void sim_health_check_recovered(struct sim *s);

#endif
