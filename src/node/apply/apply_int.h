/* apply_int.h — passes each committed entry to its database, which applies its entries in the order
 * of the log. LOOP, except within jobs. */
#ifndef RQ_NODE_APPLY_INT_H
#define RQ_NODE_APPLY_INT_H

#include "slot_int.h"
#include <stdatomic.h>

/* ---- log_route.c ----------------------------------------------------------------------------- */

struct log_route {
    uint64_t target;          /* last committed entry */
    uint64_t term;            /* of node.routed_index; 0: unknown */
    struct log_reader reader; /* entries that are no longer in the cache */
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

/* ---- apply_memory.c -------------------------------------------------------------------------- */

/* The memory for the pages of a backlog. A backlog ends with a batch that has all queued entries.
 * The fields stay 0 unless the database is pooled and in memory. */
struct apply_growth {
    uint64_t earlier_bytes; /* that its applied batches have added */
    /* Of the batch that runs or waits: */
    uint64_t batch_bytes;  /* the most that it can add */
    uint64_t pages_before; /* of the database */
    bool continues;        /* further entries were queued */
};

/* Returns true if the next batch of d must wait for other databases. */
bool apply_memory_must_wait(const struct database *d);
/* Returns true if d waits between two transactions, so that it can continue from a snapshot. */
bool apply_memory_allows_close(const struct database *d);
/* Returns true while a database runs a batch for which others would have to wait. */
bool apply_memory_any_grows(const struct node *n);
/* Returns the bytes of memory that one WAL should not exceed; UINT64_MAX: no limit. */
uint64_t apply_memory_wal_max(const struct node *n);
/* Counts the batch that was just filled. Returns false if it must wait. */
bool apply_memory_admits_batch(struct database *d);
/* Schedules the waiting databases if d has stopped growing. Returns the one with the oldest entry,
 * which should start before d continues; or NULL. */
struct database *apply_memory_on_batch_end(struct database *d);

/* ---- log_apply.c ----------------------------------------------------------------------------- */

struct log_apply {
    struct env_job job;
    bool busy;             /* a job applies entries */
    bool paused;           /* by a snapshot that restarts SQLite's WAL */
    uint64_t former_index; /* applied before a repair; reads must not see an older state */
    uint64_t started_ns;
    struct env_timer retry;   /* armed: the next batch waits */
    struct err_text obstacle; /* memory or disk space is short; "": no */
    int obstacle_rc;          /* then ERR_NOMEM or ERR_NOSPC */
    int64_t wall_ns;          /* end of the last batch; 0: none */
    struct db_state state;    /* after the last batch */
    struct log_reader load;   /* entries that are no longer in the cache */
    struct apply_growth growth;

    /* Passes captured rows to their store, after entries were applied without a job. */
    struct env_job capture_job;
    bool capture_busy;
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
