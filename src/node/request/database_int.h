/* database_int.h — how entries and requests reach one of many databases (docs/internals/databases.md).
 * Included by request_int.h.
 *
 *   catalog_record   every database has one; it is all that a closed database needs
 *   database_slot    exists while the database is open, or entries or requests wait for that
 *   struct database  exists while it is open (node_int.h) */
#ifndef RQ_DATABASE_INT_H
#define RQ_DATABASE_INT_H

#include "replication_int.h"
#include <rq/catalog.h>
#include <rq/db/space.h>
#include <rq/node/local.h>
#include <rq/util/list.h>

struct database;
struct request_pending;

/* ---- database_slot.c ------------------------------------------------------------------------- */

struct queued_entry {
    uint64_t index, term;
    struct log_entry *entry; /* NULL: it must be read from the log again */
    bool skips;              /* it only advances the database to this index and term */
};

struct database_slot {
    struct list link, wanted_link; /* in log_route.slots and .wanted */
    struct node *node;
    uint64_t id;
    struct catalog_record *record; /* NULL: `default`, or it was dropped */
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

/* The lane APPLY of a database other than `default`: its jobs run one at a time, in order. */
struct database_lane {
    struct env_job job;
    struct env_job *running, *head, *tail;
};

struct database_slot *database_slot_new(struct node *n, struct catalog_record *record);
void database_slot_free(struct database_slot *s);
/* Returns the slot of a database, which is open or will be. */
struct database_slot *database_slot_want(struct node *n, struct catalog_record *record);
void database_slot_dispatch(struct database_slot *s); /* its waiting requests try again */
/* e: referenced if the queue keeps it; NULL: an entry that skips. */
void database_slot_push(struct database_slot *s, uint64_t index, uint64_t term,
                        struct log_entry *e);
void database_slot_trim(struct database_slot *s,
                        uint64_t index); /* removes the entries up to index */
/* A repair has taken the database back to this index: queues the later entries again. */
void database_slot_rewind(struct database_slot *s, uint64_t index);
void database_slot_release_payloads(struct database_slot *s);
static inline bool database_slot_is_empty(const struct database_slot *s)
{
    return s->first == s->end;
}
static inline bool database_slot_is_dropped(const struct database_slot *s)
{
    return s->id != 0 && !s->record;
}

/* Returns the database if it is open; else NULL. */
struct database *database_find_open(const struct node *n, uint64_t id);
/* A write keeps its database open until it is committed. That may need a member which first needs the
 * snapshot of another database. So on a leader, the places beyond the limit serve no requests. */
bool database_admits_requests(const struct database *d);
/* Returns the index up to which the log has no entry that the database still has to apply. */
uint64_t database_current_index(const struct database *d);
/* The same for all databases, except those that are damaged, stalled or cannot be opened. */
uint64_t database_applied_index(const struct node *n);
/* Returns its first queued entry that does not skip; NULL: none. */
const struct queued_entry *database_slot_oldest(const struct database_slot *s);
const char *database_name(const struct database *d); /* for log lines */
void database_touch(struct database *d);             /* it is not idle */
void database_schedule(struct database *d);          /* it has work at the end of this turn */
/* Like env_job_submit, but each database has a lane APPLY of its own. */
void database_job_submit(struct database *d, enum env_lane lane, struct env_job *job);

/* ---- log_route.c ----------------------------------------------------------------------------- */

struct log_route {
    uint64_t target;          /* last committed entry */
    uint64_t term;            /* of node.routed_index; 0: unknown */
    struct log_reader reader; /* entries that are no longer in the cache */
    bool running;
    uint64_t held_bytes; /* of all slots */
    uint64_t paused_ns;  /* since when that has kept it from advancing; 0: it has not */

    /* Of the databases other than `default`. */
    struct list slots;
    struct list wanted;   /* slots that wait to be opened, oldest first */
    uint64_t saved_index; /* their stored snapshots have all entries up to here */
    uint64_t bytes; /* of their entries, since all of them were last made to take a snapshot */
    bool changed;   /* the stored catalog is older than the one in memory */
};

void log_route_init(struct node *n);
void log_route_on_committed(struct node *n, uint64_t first, uint64_t last);
void log_route_start_next(struct node *n); /* also within a Raft step */
void log_route_end_of_turn(struct node *n);
void log_route_check(struct node *n); /* at intervals */
/* A snapshot of `default` was installed. */
void log_route_on_installed(struct node *n, uint64_t index, uint64_t term);
/* Advances an open database to node.routed_index, after its queued entries. */
void log_route_skip(struct database *d);

/* ---- request_database.c ---------------------------------------------------------------------- */

/* Finds the database of a request that this node executes. Returns true if it is open: req->database
 * is set. Otherwise the request has ended, or will be dispatched again. */
bool request_database_bind(struct request_pending *req, bool writes);
void request_database_not_restored(struct request_pending *req, const char *name); /* fails req */
/* On the leader: proposes a change of the catalog. */
void request_database_change(struct request_pending *req);
void request_database_on_appended(struct node *n);
/* Replies to the changes up to this entry. rc, reason: of catalog_apply. */
void request_database_on_applied(struct node *n, uint64_t index, int rc, const char *reason);

#endif
