/* apply_int.h — passes each committed entry to its database, which applies its entries in the order
 * of the log. LOOP, except within jobs. */
#ifndef RQ_NODE_APPLY_INT_H
#define RQ_NODE_APPLY_INT_H

#include "slot_int.h"
#include <stdatomic.h>

/* ---- log_route.c ----------------------------------------------------------------------------- */

struct log_route {
    uint64_t target;              /* last committed entry */
    uint64_t term;                /* of node.routed_index; 0: unknown */
    uint64_t led_index, led_term; /* the last entry that this node has routed as its leader */
    struct log_reader reader;     /* entries that are no longer in the cache */
    bool running;
    uint64_t held_bytes; /* of all slots */
    uint64_t paused_ns;  /* since when held_bytes has paused the routing; 0: it has not */

    struct list slots;
    struct list wanted; /* slots that wait to be opened, oldest first */
    uint64_t bytes;     /* of the entries since all databases were last made to take a snapshot */
    bool changed;       /* the stored catalog is older than the one in memory */
};

void log_route_init(struct node *n);
void log_route_on_committed(struct node *n, uint64_t first, uint64_t last);
/* Routes committed entries, up to the next change of the catalog, which could cause replies. */
void log_route_start_next(struct node *n); /* also within a Raft step */
/* The same, including changes of the catalog. Then dispatches the reads that waited for routing. */
void log_route_end_of_turn(struct node *n);
/* Ends a long pause of the routing by releasing the payloads that the slots hold. */
void log_route_check(struct node *n); /* at intervals */
/* A catch-up has given all databases their entries up to this one. */
void log_route_on_installed(struct node *n, uint64_t index, uint64_t term);
/* Advances an open database to node.routed_index, after its queued entries. */
void log_route_skip(struct database *d);

/* ---- log_apply.c ----------------------------------------------------------------------------- */

struct log_apply {
    struct env_job job;
    uint64_t former_index; /* applied before a repair; reads must not see an older state */
    uint64_t started_ns;
    struct env_timer retry;   /* armed: the next batch waits */
    struct err_text obstacle; /* memory or disk space is short; "": no */
    int obstacle_rc;          /* then ERR_NOMEM or ERR_NOSPC */
    int64_t wall_ns;          /* end of the last batch; 0: none */
    struct db_state state;    /* after the last batch */
    struct log_reader load;   /* entries that are no longer in the cache */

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

void log_apply_init(struct database *d);
void log_apply_fini(struct database *d);
/* Both start the next batch if possible. On a leader, the first leaves that to the end of the
 * turn. */
void log_apply_start_next(struct database *d);
void log_apply_end_of_turn(struct database *d);
/* Applies the remaining entries of the batch within a job of the caller: first in APPLY, then on
 * the LOOP thread. */
void log_apply_run(struct database *d);
void log_apply_finished(struct database *d);
/* Fails the requests of the batch. Its entries are applied later, or a snapshot contains them. */
void log_apply_abandon(struct database *d, int rc, const char *why);

#endif
