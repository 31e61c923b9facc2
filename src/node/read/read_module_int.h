/* read_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use read_int.h. */
#ifndef RQ_NODE_READ_MODULE_INT_H
#define RQ_NODE_READ_MODULE_INT_H

#include "node_int.h"

/* ---- request_read.c, read_long.c ------------------------------------------------------------- */

struct read_connection {
    struct db_reader *reader; /* opened by the first job; NULL: not yet */
    bool busy;
    bool open; /* `reader` was set at the end of its last use; for /status */
    struct db_query_counts run_counts; /* written by the job */
    struct db_query_counts counts;     /* after the last job */
};

/* The places in which reads run. A place is the right to occupy a thread of the READ lane. */
struct read_long {
    struct list turns;   /* the databases that may have queued reads; the first one is next */
    struct list running; /* short reads in a job, oldest first */
    struct list waiting; /* long reads without a place */
    uint32_t long_count; /* long reads in a job */
    uint64_t crowded_ns; /* when more reads than places were last running because of the disk */
    struct env_timer timer;
    bool polls; /* the timer is armed to look for reads that wait for the disk */
};

void request_read_init(struct node *n);
/* Starts the jobs of queued reads, as long as places are free. */
void request_read_start_next(struct node *n);
/* Replies with rc, why and out of a read that has ended. */
void request_read_reply(struct request_pending *req);

/* Finds running reads that have become long. Places may be free afterwards. */
void read_long_check(struct node *n);
/* Fails the long reads that are in a job, because the node stops. */
void read_long_stop(struct node *n);
/* Queues a read for a place for short reads. */
void read_long_enqueue(struct request_pending *req);
/* Removes the next read from its queue; NULL: none may start now. */
struct request_pending *read_long_start_next(struct node *n);
void read_long_job_started(struct request_pending *req);
void read_long_job_ended(struct request_pending *req);
/* After a job: returns true if the read was interrupted because no place was free. */
bool read_long_yielded(struct request_pending *req);
/* Queues such a read for a place. */
void read_long_wait(struct request_pending *req);

/* ---- read_short.c ---------------------------------------------------------------------------- */

struct read_short {
    struct list queue;
    struct list batch; /* of the running job; empty: there is none */
    struct env_job job;
    struct list uncached; /* wait for a job that prefetches their page */
    uint32_t prefetch_jobs;
    struct db_short *conn; /* NULL: not open */
    struct list link;      /* in read_short_totals.waiting */
    uint64_t excess_ns;    /* by which its reads on the LOOP have exceeded their average time */
    uint64_t excluded_until_ns; /* until then each read gets a job; 0: not excluded */
};

/* For all databases together. */
struct read_short_totals {
    uint64_t turn_ns;    /* spent on the LOOP in this turn */
    uint32_t jobs;       /* batches and prefetches */
    struct list waiting; /* struct read_short that need a job, oldest first */
};

void read_short_init(struct database *d);

/* ---- read_index.c ---------------------------------------------------------------------------- */

struct read_index_state {
    struct node_idle idle, idle_unconfirmed; /* of read_index_confirm_leader; zeros: none */
    /* When its pending and its last successful confirmation began; 0: none. */
    uint64_t leader_asked_ns, leader_confirmed_ns;
    struct list unsent;   /* LEADER_INDEX: arrived after the request in flight was sent */
    struct list sent;     /* LEADER_INDEX: covered by it */
    struct list unrouted; /* INDEX, by the awaited index: those that wait for routing */

    /* On a follower: its request to the leader. */
    bool in_flight;
    bool wanted; /* also without reads: it makes the leader send delayed entries, for wait_index */
    bool late;   /* a read has timed out while it waited for the reply */
    raft_id leader;
    uint64_t term;
    peer_conn conn;
    uint32_t stream;

    /* On the leader: the newest request of each member. */
    struct read_index_peer_request {
        raft_id id; /* 0: free */
        peer_conn conn;
        uint32_t stream;
        uint32_t token; /* identifies Raft's confirmation */
        bool open;      /* not answered yet */
    } peer_requests[RAFT_NODES_MAX];
    uint32_t next_token;
    uint32_t confirmation; /* number of the next confirmation of this node's own reads */
    uint32_t gather_turns; /* for which that confirmation has been put off */
};

void read_index_init(struct node *n);

/* ---- read_freshness.c ------------------------------------------------------------------------ */

struct read_freshness {
    uint64_t contact_ns;      /* last contact with the leader; 0: never */
    uint64_t announced;       /* highest commit index that a leader has sent */
    int64_t appended_wall_ns; /* the leader's clock in the last applied entry; 0: none */
    int64_t applied_wall_ns;  /* this node's clock when it applied that entry */
};

struct read_freshness_input {
    uint64_t now_ns, contact_ns;
    uint64_t applied, announced;
    int64_t appended_wall_ns, applied_wall_ns;
};

/* Returns true if the last contact with the leader is within the bound. strict: a node that is
 * behind must also have applied its last entry within the bound after the leader appended it. */
bool read_freshness_allows(const struct read_freshness_input *f, uint64_t bound_ns, bool strict);

/* ---- change_watch.c -------------------------------------------------------------------------- */

enum { WATCH_BUCKETS = 61 };

void change_watch_init(struct node *n);

/* ---- state of the module --------------------------------------------------------------------- */

struct database_reads {
    struct database *database;
    struct list read_queue; /* reads that wait for a place for short reads */
    struct list turn_link;  /* in read_long.turns */
    struct list indexed;    /* requests in the state INDEX, by the awaited index */
    struct list blocked;    /* requests that database.access keeps from starting */
    /* This database's part of the counts in struct read_module and struct read_long. */
    uint32_t reads_running, parts_count, long_count;
    struct {
        uint32_t count, vacuumed;
    } client_backups; /* of those in the gate */
    struct read_short short_reads;
    uint64_t observed_index;          /* the observer needs no report of the changes up to here */
    struct read_connection readers[]; /* config.reader_count */
};

struct read_module {
    struct list confirming, paused; /* struct request_pending in the states CONFIRM and PAUSED */
    uint32_t reads_running;         /* short reads in a job */
    uint32_t parts_count;           /* reads that keep their connection between two jobs */
    struct read_long places;
    struct read_short_totals short_reads;
    struct list watches[WATCH_BUCKETS];   /* struct node_watch, by the id of its database */
    const struct node_observer *observer; /* NULL: none */
    struct read_index_state index;
    struct read_freshness freshness;
    struct err_text timeout_text;          /* error of a read that exceeds config.read_timeout_ns */
    uint32_t backups[WIRE_BACKUP_READERS]; /* in progress */
};

#endif
