/* database_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use database_int.h. */
#ifndef RQ_NODE_DATABASE_MODULE_INT_H
#define RQ_NODE_DATABASE_MODULE_INT_H

#include "node_int.h"

/* node_capture_pool.c: the changes of the pooled databases. */
enum { CAPTURE_VISITS = 32 };
struct capture_pool {
    struct list readers;   /* of those that are not open */
    struct capture_visit { /* a database that is opened for its stored changes */
        uint64_t id;       /* 0: none */
        uint64_t until_ns;
    } visits[CAPTURE_VISITS];
    uint32_t visit_next;        /* position in the catalog */
    uint32_t undelivered_count; /* databases without `default`, by the last complete sum */
    struct capture_sum {
        uint32_t next, count; /* the same; databases with stored changes before it */
        uint64_t bytes, largest;
        uint32_t undelivered_count;
    } sum;
    struct cdc_share share;
    uint64_t lowered_ns; /* when its retention_bytes last was */
};

/* database.c. Its job opens and closes a pooled database. */
struct database_opening {
    struct database *database;
    struct env_job job;
    struct gate_waiter closer; /* after its stop */
    bool may_repair;           /* there is another voter, so damaged records may be discarded */
    bool trims;                /* its close returns free memory to the system */
    int rc;
    struct err_text why;
};

/* d has stopped. It is closed when its last user has left, but not within this call. */
void database_pool_close_soon(struct database *d);

/* database_watch.c */
struct database_watch {
    uint32_t damaged;        /* open databases with known damage */
    bool refuses_entries;    /* wal_pace_refuses_entries of any */
    struct err_text trouble; /* for /status; "": none */
    uint64_t logged_ns;      /* of the last line about a log that cannot be compacted */
    uint64_t lanes_ns; /* when the leader last looked for databases that cannot apply entries */
};

/* database_memory.c */
struct database_memory {
    uint64_t shrunk_ns; /* when caches were last freed */
    uint64_t refusals;  /* of the budget, at the last log line */
    struct env_log_limit log;
};

/* database_recovery.c */
struct snapshot_search {
    enum { SEARCH_NOT_DONE, SEARCH_RUNNING, SEARCH_DONE } state;
    struct env_job job;
    struct wire_position newest; /* results of the job */
    bool failed;
};

/* database_pool.c */
struct database_pool {
    struct node *node;
    struct snapshot_search search;
    uint32_t opening;        /* those of databases.count whose first job runs */
    uint32_t closing;        /* those of them that are stopping or stopped */
    uint32_t extra;          /* those of them with is_extra */
    uint32_t peak;           /* of count, since memory was last returned to the system */
    uint64_t freed_ns;       /* when a place was last freed, or none was needed */
    uint64_t turned_ns;      /* when turns were last ended, a place was given, or none was needed */
    bool turns_end;          /* some database may not be in TURN_RUNNING */
    uint64_t none_waited_ns; /* like the next, but requests in an extra place also wait */
    uint64_t had_place_ns;   /* when no database last waited for a place */
    uint64_t trash_check_ns; /* the earliest time of the next database_trash_check */
    bool has_dropped;        /* an open database must be stopped */
    struct list frames;      /* requests of other members that wait for a database */
    atomic_int temp_files;   /* db_space.pooled_files */
    struct database_watch watch;
    struct database_memory memory;
    struct env_timer soon, check;
    struct capture_pool capture;
    struct env_log_limit log;
};

/* Makes d STOPPING, stops its timers and fails its queued requests. Its files stay open. */
void database_stop(struct database *d);

/* database_trash.c. On the leader: proposes the drops that are due. May be called at any rate. */
void database_trash_check(struct node *n);

/* database_turns.c */
void database_turns_begin(struct database *d); /* it is open, or has got a regular place */
/* After idle databases were closed. frees: one of them will free its place soon. */
void database_turns_progress(struct node *n, bool frees);
/* Returns true if transactions of this process keep d open. They make no requests. */
bool database_turns_has_local(const struct database *d);

/* Returns true if memory is short, and d is idle and uses some. */
bool database_memory_wants_closed(const struct database *d);

bool node_capture_delivers(const struct node *n); /* to the webhook */
/* Steps of database.c. They do nothing unless the node captures changes. */
void node_capture_create(struct database *d);
void node_capture_start(struct database *d);
void node_capture_note(struct database *d);   /* copies its progress to the catalog */
void node_capture_pool_check(struct node *n); /* at intervals */

#endif
