/* node_health_int.h — the state of node_health.c and node_health_measure.c. LOOP. */
#ifndef RQ_NODE_HEALTH_INT_H
#define RQ_NODE_HEALTH_INT_H

#include "node_int.h"
#include <rq/node/health.h>

/* Work is stalled if some is waiting, and a number that it would change stays the same. */
struct progress {
    bool waits;
    uint64_t position, stalled_ms;
};

enum { HEALTH_LEADERS = 6 };

/* What the measurements keep from one check to the next. */
struct health_history {
    struct progress commits, writer, apply, election;
    struct {
        uint64_t seen, before;      /* the counter at the last check, and before this series */
        uint64_t first_ms, last_ms; /* of this series */
    } failures;
    uint64_t leader_term, leader_count;
    uint64_t elected_ms[HEALTH_LEADERS]; /* a ring */
    uint64_t rollback_until_ms;          /* the last rollback of a holder is reported until then */
    struct {
        uint64_t since_ms, counter_ns; /* at the start of the present period */
        uint64_t last_ms;              /* the sum in the period before */
    } pauses;
    uint64_t awaited_index, awaited_ms; /* routed, but not applied by all databases for so long */
    bool has_caught_up; /* with all databases, since the start or the last interruption */
    bool snapshots_fail;
    /* Counters at the last check. */
    uint64_t snapshots, snapshots_failed, repairs, memory_refusals, dropped_lines, rollbacks;
};

struct node_health {
    struct env_timer timer;
    struct health own;
    struct health_history history;
    uint64_t sent_ms;
    struct member_report {
        raft_id id; /* 0: unused */
        uint64_t received_ms;
        struct buf bytes;
    } reports[RAFT_NODES_MAX];
};

/* Raises what is wrong with an open node, and with the members that it observes. */
void node_health_measure(struct node *n);
/* Returns true if the cluster has a fault that can explain the failure of a request to this node. */
bool node_health_is_impaired(const struct node *n);

#endif
