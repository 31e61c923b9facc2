/* slot_int.h — how entries and requests reach one of many databases (docs/internals/databases.md).
 * LOOP.
 *
 *   catalog_record   every database has one; it is all that a closed database needs
 *   database_slot    exists while the database is open, or entries or requests wait for that
 *   struct database  exists while it is open (node_int.h) */
#ifndef RQ_NODE_SLOT_INT_H
#define RQ_NODE_SLOT_INT_H

#include "replication_int.h"
#include <rq/catalog.h>
#include <rq/db.h>
#include <rq/db/space.h>
#include <rq/node/local.h>
#include <rq/util/list.h>

struct database;

/* ---- database_slot.c ------------------------------------------------------------------------- */

struct queued_entry {
    uint64_t index, term;
    struct log_entry *entry; /* NULL: it must be read from the log again */
    bool skips;              /* it only advances the database to this index and term */
};

struct database_slot {
    struct list link, wanted_link; /* in node.databases.slots and .wanted */
    struct node *node;
    uint64_t id;
    struct catalog_record *record; /* NULL: it was dropped */
    struct database *database;     /* NULL: it is closed */
    struct list requests;          /* that wait until it is open */
    uint64_t not_before_ns;        /* of the next attempt to open it; 0: none has failed */
    uint64_t wanted_ns;            /* when it last began to wait for a place */
    bool for_transfer;             /* it is wanted in order to send, receive or back up pages */
    bool for_load;                 /* it is wanted for a load, which has no request yet */
    /* The leader's last request to deliver its changes up to an index; from == 0: none. */
    struct delivery_request {
        raft_id from;
        uint64_t until, received_ns;
    } delivery;

    /* Its committed entries that are not applied: entries[first .. end - 1]. */
    struct queued_entry *entries;
    size_t first, end, cap;
    uint64_t held_bytes;    /* of their payloads in memory */
    uint64_t routed_index;  /* the last one so far that does not skip */
    uint64_t unsaved_index; /* its stored snapshot has all entries before this one; 0: it has all */
};

/* While databases wait for a place, the open ones give up theirs in turn (database_turns.c). */
struct database_turn {
    enum database_turn_state {
        TURN_RUNNING,
        TURN_ENDING, /* new requests wait; those that have begun, and transactions, continue */
        TURN_OVER,   /* these are ended too */
    } state;
    uint64_t since_ns; /* of this state */
};

struct database_slot *database_slot_new(struct node *n, struct catalog_record *record);
void database_slot_free(struct database_slot *s);
/* Returns the slot of a database. Asks the pool to open the database, or marks an open one as
 * used. */
struct database_slot *database_slot_want(struct node *n, struct catalog_record *record);
/* e: referenced if the queue keeps it; NULL: an entry that skips. */
void database_slot_push(struct database_slot *s, uint64_t index, uint64_t term,
                        struct log_entry *e);
void database_slot_trim(struct database_slot *s,
                        uint64_t index); /* removes the entries up to index */
/* A repair has taken the database back to this index: queues the later entries again. */
void database_slot_rewind(struct database_slot *s, uint64_t index);
/* Frees memory: queued entries keep only their index, except those of this node's writer. */
void database_slot_release_payloads(struct database_slot *s);
uint64_t database_slots_held_bytes(const struct node *n); /* the sum for all slots */
static inline bool database_slot_is_empty(const struct database_slot *s)
{
    return s->first == s->end;
}
static inline bool database_slot_is_dropped(const struct database_slot *s)
{
    return !s->record;
}

/* Returns the database if it is open; else NULL. */
struct database *database_find_open(const struct node *n, uint64_t id);
/* Returns true if d is open and, on a leader, has a regular place. A write keeps its database open
 * until it is committed. That may need a member which first needs the snapshot of another database,
 * so the places beyond the limit must stay available. */
bool database_admits_requests(const struct database *d);
/* Returns the index up to which the log has no entry that the database still has to apply. */
uint64_t database_current_index(const struct database *d);
/* The same for all databases. If there are several, those that are damaged, stalled or cannot be
 * opened do not count. */
uint64_t database_applied_index(const struct node *n);
/* Returns the size of the WAL, in bytes, that the memory allows; UINT64_MAX: it is on disk. */
uint64_t database_wal_memory_limit(const struct database *d);
/* Returns its first queued entry that does not skip; NULL: none. */
const struct queued_entry *database_slot_oldest(const struct database_slot *s);
const char *database_name(const struct database *d); /* for log lines */
void database_touch(struct database *d);             /* it is not idle */
void database_schedule(struct database *d);          /* it has work at the end of this turn */
/* Like env_job_submit, but APPLY jobs of a pooled database run one at a time, in a queue of its own. */
void database_job_submit(struct database *d, enum env_lane lane, struct env_job *job);

/* ---- database_access.c ----------------------------------------------------------------------- */

enum database_access {
    ACCESS_SERVING,
    ACCESS_LOADING,           /* a loaded file replaces the main file */
    ACCESS_STALLED,           /* that waits for a snapshot that cannot be taken now */
    ACCESS_INSTALLING,        /* a received snapshot replaces the database */
    ACCESS_REPAIRING,         /* the database is damaged */
    ACCESS_REPAIR_INSTALLING, /* a received snapshot replaces such a database */
    ACCESS_CLOSED,            /* it is pooled, and has stopped */
};

enum database_use {
    USE_WRITER = 1 << 0,         /* apply entries; execute writes */
    USE_READ_QUEUE = 1 << 1,     /* accept a read */
    USE_READ_START = 1 << 2,     /* start an accepted one */
    USE_READ_PAUSE = 1 << 3,     /* keep a query open between two parts of its result */
    USE_BACKUP = 1 << 4,         /* start or continue a backup */
    USE_PROPOSE = 1 << 5,        /* accept a write as the leader */
    USE_SNAPSHOT_QUEUE = 1 << 6, /* accept POST /snapshot */
    USE_SNAPSHOT = 1 << 7,       /* start a snapshot */
    USE_SCRUB = 1 << 8,          /* check stored pages */
};

#define DATABASE_DAMAGED_TEXT                                                                      \
    "the database is damaged on this node, and is being repaired if another member has an intact " \
    "copy; otherwise drop it, and create it from a backup"

bool database_access_allows(const struct database *d, enum database_use use);
const char *database_access_name(const struct database *d); /* for /status */

/* ---- database_gate.c ------------------------------------------------------------------------- */

enum database_user {
    USER_CLIENT = 1 << 0,   /* a request or a load that names the database, even while it waits */
    USER_APPLY = 1 << 1,    /* a batch of committed entries */
    USER_LOG_READ = 1 << 2, /* a job that reads such entries back from the log */
    USER_CAPTURE = 1 << 3,  /* a job that passes captured rows to their store */
    USER_WRITER = 1 << 4,   /* a job that executes writes, or makes their entries */
    USER_READER = 1 << 5,   /* a running or paused query, or a job that reads a page */
    USER_BACKUP = 1 << 6,   /* from its first step to its end */
    USER_SNAPSHOT = 1 << 7, /* one that is being taken, also between its jobs */
    USER_TASK = 1 << 8,     /* a job that uses the stored snapshot */
    USER_MAINTENANCE = 1 << 9, /* an automatic VACUUM or ANALYZE, or its check of the disk */
    USER_SURVEY = 1 << 10,     /* a question to another member, before a VACUUM */
    USER_QUEUED_JOB = 1 << 11, /* any job in the queue of a pooled database */
};
enum {
    DATABASE_USER_KINDS = 12,
    USERS_ALL = (1 << DATABASE_USER_KINDS) - 1,
    /* Jobs of these can run beside one in lane APPLY. */
    USERS_READING = USER_READER | USER_BACKUP | USER_SNAPSHOT,
    /* While one of these is present, the content of the database cannot be replaced. */
    USERS_OF_CONTENT = USERS_READING | USER_APPLY | USER_LOG_READ | USER_CAPTURE | USER_WRITER,
    /* A job or a reply will call back for these, so the database cannot be closed. */
    USERS_IN_FLIGHT = USERS_ALL & ~(USER_CLIENT | USER_SNAPSHOT),
};

void database_gate_enter(struct database *d, enum database_user user);
void database_gate_leave(struct database *d, enum database_user user); /* it has entered */
/* Returns true if any of these kinds of users is present. */
bool database_gate_has(const struct database *d, unsigned users);
uint32_t database_gate_count(const struct database *d, enum database_user user);

/* It is part of the state of its database, and needs no cleanup. */
struct gate_waiter {
    struct list link;
    unsigned users;
    void (*woken)(struct database *d);
};

void database_gate_waiter_init(struct gate_waiter *w, void (*woken)(struct database *d));
/* Calls woken() once, at the end of the turn in which the last of these users leaves, or in which
 * database_gate_wake is called. Others may have entered by then, so it must look again. A further call
 * replaces the wait. */
void database_gate_await(struct database *d, unsigned users, struct gate_waiter *w);
/* Wakes all waiters, because something other than a user may have ended their wait. */
void database_gate_wake(struct database *d);

/* ---- cpu_share.c ----------------------------------------------------------------------------- */

/* A job that executes statements, for cpu_share.c. */
struct cpu_job {
    struct list link;
    struct database *database; /* NULL: it is not in the list */
    struct env_job *job;
    uint64_t started_ns;
};

void cpu_share_stop(struct node *n);                        /* when no job is left */
void cpu_share_on_use(struct database *d, uint64_t now_ns); /* by a request or an entry */
/* Returns true if another database was used within the last seconds. */
bool cpu_share_is_contended(const struct database *d);
/* Returns true if its statements have recently kept a thread busy for most of the time. */
bool cpu_share_is_costly(const struct database *d);
/* Call them after a job with statements of d was submitted, and in its done(). */
void cpu_share_job_started(struct cpu_job *c, struct database *d, struct env_job *job);
void cpu_share_job_ended(struct cpu_job *c);
/* The same for the job of its writer, which database_job_submit has got. */
void cpu_share_writer_started(struct database *d, struct env_job *job);
void cpu_share_writer_ended(struct database *d);

#endif
