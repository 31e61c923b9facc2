/* apply_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use apply_int.h. */
#ifndef RQ_NODE_APPLY_MODULE_INT_H
#define RQ_NODE_APPLY_MODULE_INT_H

#include "node_int.h"

/* ---- log_route.c ----------------------------------------------------------------------------- */

struct log_route {
    uint64_t term;                /* of node.routed_index; 0: unknown */
    uint64_t led_index, led_term; /* the last entry that this node has routed as its leader */
    struct log_reader reader;     /* entries that are no longer in the cache */
    bool running;
    uint64_t
        paused_ns; /* since when the payloads in the slots have paused the routing; 0: they have not */
    uint64_t bytes; /* see log_route_bytes */
    node_applied_fn *on_applied;
    void *on_applied_ctx;
};

/* ---- log_apply.c ----------------------------------------------------------------------------- */

struct log_apply {
    struct database *database;
    struct env_job job;
    uint64_t started_ns;
    struct env_timer retry; /* armed: the next batch waits */
    int obstacle_rc;        /* of database.obstacle: ERR_NOMEM or ERR_NOSPC */
    int64_t wall_ns;        /* end of the last batch; 0: none */
    struct log_reader load; /* entries that are no longer in the cache */

    /* Passes captured rows to their store, after entries were applied without a job. */
    struct env_job capture_job;
    uint64_t captured_index, run_captured_index; /* the store has the rows up to here */
    /* The running batch. */
    uint32_t count;
    struct db_entry *entries;
    struct log_entry **refs;
    uint64_t run_ended_ns;
    struct db_state run_state;
    int rc;
    struct err_text why;
};

#endif
