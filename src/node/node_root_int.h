/* node_root_int.h — the state of the files that create, start and stop a node. No subfolder includes it. */
#ifndef RQ_NODE_ROOT_INT_H
#define RQ_NODE_ROOT_INT_H

#include "node_int.h"

/* node_open.c */
struct node_start {
    char raft_bind[WIRE_ADDR_MAX + 1];
    struct wire_conf initial_members; /* of a new cluster; count 0: only this node */
    struct env_job job;
    bool busy;
    int rc;
    struct err_text why;
    struct log_store_recovered recovered; /* read from the log's files */
    bool bootstrapped;                    /* this start has created the cluster */
    struct raft_term_run *runs;           /* terms of the entries after the saved index */
    uint32_t run_count, run_cap;
    uint64_t saved_term; /* of the log entry at the saved index; 0: not in the log */
    node_done_fn *done;
    void *ctx;
};

/* node_stop.c */
enum stop_step {
    STOP_NONE,
    STOP_HANDING_OVER,  /* until the other nodes do not need this one */
    STOP_EXPORTING,     /* the last export runs */
    STOP_EXPORTED,      /* its owner is told that it is over */
    STOP_SAVING,        /* until the snapshots and the catalog are stored */
    STOP_SAVED,         /* until the timer fires, outside of the callback that has found that */
    STOP_DISCONNECTING, /* everything is canceled; until all connections are closed */
    STOP_DRAINING,      /* until the jobs of all lanes have ended */
    STOP_CLOSING,       /* jobs close `default` and the log */
};

struct node_stop {
    enum stop_step step;
    struct env_job job;
    struct env_timer timer; /* starts the next step */
    uint64_t follows_ns;    /* since when it waits for the requests of other nodes */
    uint64_t quiet_ns;      /* from then on, no further request of another node is expected */
    bool skips_waits;
    void (*done)(void *ctx);
    void *ctx;
    struct node_last_export export; /* its functions are NULL if there is none */
};

/* The one allocation of a node. */
struct node_root {
    struct node node;
    struct node_start start;
    struct node_stop stop;
    max_align_t parts[]; /* node_parts_bytes() */
};

/* node_parts.c */
size_t node_parts_bytes(void);
/* n has its env, events and config. memory: node_parts_bytes() zeros, which n uses until its end. */
void node_parts_init(struct node *n, void *memory);
void node_parts_fini(struct node *n); /* after the last database_free */

#endif
