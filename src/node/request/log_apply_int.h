/* log_apply_int.h — the users of the database's writer: committed entries, writes that are executed
 * before they are proposed, and statements of open transactions. Included by request_int.h. */
#ifndef RQ_LOG_APPLY_INT_H
#define RQ_LOG_APPLY_INT_H

#include "replication_int.h"
#include <rq/db.h>
#include <rq/sql.h>
#include <rq/util/list.h>
#include <stdatomic.h>

struct request_pending;

/* ---- database_access.c ----------------------------------------------------------------------- */

enum database_access {
    ACCESS_SERVING,
    ACCESS_VACUUMING,         /* VACUUM replaces the main file */
    ACCESS_LOADING,           /* a loaded file replaces the main file */
    ACCESS_STALLED,           /* one of these two waits for a snapshot that cannot be taken now */
    ACCESS_INSTALLING,        /* a received snapshot replaces the database */
    ACCESS_REPAIRING,         /* the database is damaged, or differs from that of other nodes */
    ACCESS_REPAIR_INSTALLING, /* a received snapshot replaces such a database */
};

enum database_use {
    USE_WRITER = 1 << 0,         /* apply entries; execute statements before a proposal */
    USE_READ_QUEUE = 1 << 1,     /* accept a read */
    USE_READ_START = 1 << 2,     /* start an accepted one */
    USE_READ_PAUSE = 1 << 3,     /* keep a query open between two parts of its result */
    USE_BACKUP = 1 << 4,         /* start or continue a backup */
    USE_PROPOSE = 1 << 5,        /* accept a write as the leader */
    USE_SNAPSHOT_QUEUE = 1 << 6, /* accept POST /snapshot */
    USE_SNAPSHOT = 1 << 7,       /* start a snapshot */
    USE_SCRUB = 1 << 8,          /* check stored pages */
};

bool database_access_allows(const struct node *n, enum database_use use);
const char *database_access_name(const struct node *n); /* for /status */

/* ---- log_apply.c ----------------------------------------------------------------------------- */

/* A batch ends at each multiple of this index, where the nodes compare their digests. */
enum { NODE_DIGEST_STEP = 1024 };

struct log_apply {
    struct env_job job;
    bool busy;       /* a job or an open transaction has the writer */
    bool paused;     /* by a snapshot that restarts SQLite's WAL */
    uint64_t target; /* last committed entry */
    uint64_t started_ns;
    struct env_timer collect_timer; /* armed: the next batch waits for more entries */
    int64_t wall_ns;                /* end of the last batch; 0: none */
    struct db_state state;          /* after the last batch */
    struct log_reader load;         /* entries that are no longer in the cache */
    atomic_uint file_operations;    /* db_config.file_operations */
    unsigned operation;             /* its value at the last check */
    uint64_t operation_ns;          /* first check with that value */

    /* The running batch. */
    uint32_t count, cap;
    bool held; /* it was executed before its proposal, and only needs a COMMIT */
    struct db_entry *entries;
    struct log_entry **refs;
    struct request_pending **requests; /* NULL for entries without a request on this node */
    uint64_t run_ended_ns;
    struct db_state run_state;
    int rc;
    struct err_text why;
};

void log_apply_init(struct node *n);
void log_apply_fini(struct node *n);
void log_apply_on_committed(struct node *n, uint64_t first, uint64_t last);
void log_apply_start_next(struct node *n);
/* Submits the remaining entries of the batch. */
void log_apply_repeat(struct node *n);
/* The same within a job of the caller: first in APPLY, then on the LOOP thread. */
void log_apply_run(struct node *n);
void log_apply_finished(struct node *n);
/* Fails the requests of the batch. Its entries are applied later, or a snapshot contains them. */
void log_apply_abandon(struct node *n, int rc, const char *why);
/* Returns true if the entries in the writer's open transaction are committed in the log. */
bool log_apply_held_committed(const struct node *n);

/* ---- statement_forms.c, request_cost.c ------------------------------------------------------- */

enum request_cost { NODE_COST_UNKNOWN, NODE_COST_LIMITED, NODE_COST_UNLIMITED };

struct node_form;
enum { NODE_TEXTS = 16, NODE_TEXT_MAX = 240 };
struct statement_forms {
    struct node_form **places; /* NULL: none yet */
    uint64_t schema_index;     /* the stored costs are valid for this schema */
    uint64_t clock;
    struct node_text { /* recent texts: most clients send the same ones again */
        uint32_t len;  /* 0: free */
        bool limited;
        uint8_t text[NODE_TEXT_MAX];
    } texts[NODE_TEXTS];
};

enum request_cost statement_forms_cost(struct statement_forms *f, uint64_t schema_index,
                                       struct slice sql);
void statement_forms_put(struct statement_forms *f, const struct sql_form *form, bool limited);
void statement_forms_fini(struct statement_forms *f);
/* Returns true if the write may be proposed without being executed first. */
bool request_cost_limited(struct request_pending *w);
/* Passes the unknown forms of the request to the job that executes it. */
void request_cost_learn(struct request_pending *w);
/* Stores the costs that the job has determined. */
void request_cost_learn_end(struct node *n);

/* ---- request_exec.c -------------------------------------------------------------------------- */

enum {
    NODE_EXEC_LEARN = 8,                   /* forms that one job examines, at most */
    NODE_EXEC_GROUP = 256,                 /* requests in one transaction, at most */
    NODE_EXEC_GROUP_NS = 20 * 1000 * 1000, /* others join the first request for this time */
};

/* In RUN, HELD, COMMIT and DROP, log_apply.busy is set. */
enum request_exec_state {
    EXEC_IDLE,
    EXEC_RUN,    /* a job has the writer */
    EXEC_HELD,   /* proposed as entries first_index .. last_index; their transaction is open */
    EXEC_COMMIT, /* committed in the log; the transaction is being committed */
    EXEC_DROP,   /* the transaction is being rolled back */
    EXEC_PLAIN,  /* proposed; applied like other entries */
};

struct request_exec {
    enum request_exec_state state;
    bool stopping;  /* request_exec_stop */
    uint64_t floor; /* last entry at the election: the schema is known when it is applied */
    struct statement_forms forms;
    struct request_pending *requests[NODE_EXEC_GROUP]; /* RUN */
    uint32_t count;
    bool lost;     /* RUN: leadership was lost */
    bool released; /* DROP: the entries stay in the log, and are applied as PLAIN */
    uint64_t first_index, last_index, term;

    /* The job. */
    struct env_job job;
    struct db *db;
    struct db_entry entries[NODE_EXEC_GROUP];
    bool mixed;                               /* members have different builds of SQLite */
    struct buf rows[NODE_EXEC_GROUP];         /* mixed: the payloads with the changed rows */
    struct log_entry *plain[NODE_EXEC_GROUP]; /* during the proposal: those without, or NULL */
    uint32_t held;                            /* if rc is 0: number of executed requests */
    uint32_t learn_count;
    struct slice learn[NODE_EXEC_LEARN];
    bool learned[NODE_EXEC_LEARN];
    int rc;
    struct err_text why;
};

/* Returns true if nothing may be proposed now: a write is being executed before its proposal, or
 * the schema is not known yet. */
static inline bool request_exec_blocks(const struct request_exec *x, uint64_t applied_index)
{
    return x->state != EXEC_IDLE || applied_index < x->floor;
}

/* Executes the first queued write, if the writer is free. */
void request_exec_begin(struct node *n);
void request_exec_check(struct node *n);   /* entries may have been applied */
void request_exec_elected(struct node *n); /* this node has become leader */
void request_exec_lost(struct node *n);    /* it is no longer leader, or stops */
/* Before the shutdown: interrupts the running job; no other one starts. */
void request_exec_stop(struct node *n);
/* Interrupts a write that is being executed together with others; returns false for any other
 * request. The caller must not fail it: if the job is complete, the whole group is proposed. */
bool request_exec_interrupt_in_group(struct request_pending *w);
void request_exec_fini(struct node *n);

/* ---- request_tentative.c --------------------------------------------------------------------- */

struct request_tentative {
    struct list queue;
    struct request_pending *running; /* NULL: none */
    bool stopping;                   /* request_tentative_stop */
    bool yields;                     /* it had the writer last, so committed entries are next */

    /* The job. */
    struct env_job job;
    struct db *db;
    struct db_entry entry;
    struct db_tentative result;
    int rc;
    struct err_text why;
};

void request_tentative_init(struct node *n);
/* Queues the request for the writer. */
void request_tentative_start(struct request_pending *w);
/* Starts the next job if the writer is free. Returns true if it has. */
bool request_tentative_start_next(struct node *n);
/* The same, unless it is the turn of committed entries. */
bool request_tentative_before_apply(struct node *n);
/* Before the shutdown: interrupts the running job; no other one starts. */
void request_tentative_stop(struct node *n);

/* ---- auto_maintenance.c ---------------------------------------------------------------------- */

struct auto_maintenance {
    struct env_timer timer; /* the next check */
    struct env_job job;     /* reads the free disk space, before a VACUUM */
    bool in_lane;           /* that job is running */
    bool busy;              /* an entry for maintenance is pending */
    uint64_t not_before_ns; /* next attempt of a VACUUM that had too little space */
    uint64_t free_bytes;    /* result of the job */
    uint64_t vacuums;       /* number of them that were logged */
};

void auto_maintenance_init(struct node *n);
void auto_maintenance_start(struct node *n);
void auto_maintenance_stop(struct node *n);
void auto_maintenance_on_applied(struct node *n);

/* ---- disk_reserve.c -------------------------------------------------------------------------- */

struct disk_reserve {
    struct env_job job; /* reads the free disk space */
    struct env *env;
    const char *dir;
    bool in_lane;
    bool low;
    uint64_t checked_ns;                 /* the last job was submitted; 0: never */
    uint64_t free_bytes, reserve_bytes;  /* results of the last job; 0, 0: none */
    uint64_t transfer_ns, transfer_term; /* last attempt to transfer leadership; 0: none */

    /* Results of the running job. */
    bool run_known;
    uint64_t run_free_bytes, run_reserve_bytes;
};

void disk_reserve_init(struct node *n);
/* Returns a text for the client if disk space or memory is too low for this write; else NULL. */
const char *disk_reserve_refusal(struct node *n, const struct log_entry *e);

#endif
