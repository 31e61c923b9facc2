/* local_int.h — private declarations of the module `local` (rq/local.h).
 *
 *   local_conn.c    opens connections, and begins their transactions
 *   local_writer.c  passes the writer between the connections, and commits
 *   local_pages.c   the pages that a connection sees
 *   local_call.c    requests to the node, on the thread of a connection
 *   local.c         the same on the LOOP
 *
 * Success is reported only when Raft has committed the transaction and all that it has read. */
#ifndef RQ_LOCAL_INT_H
#define RQ_LOCAL_INT_H

#include <rq/client_pages/changed_pages.h>
#include <rq/local.h>
#include <rq/node/local.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum { LOCAL_BUNDLE_PAGES = 256 };
#define LOCAL_NEVER UINT64_MAX
#define LOCAL_NO_INDEX UINT64_MAX

struct local {
    struct env *env;
    struct local_host host;
    /* Changes with the leader and the catalog. Each connection then asks the node again. */
    atomic_uint epoch;

    /* LOOP */
    struct node *node;
    struct node_observer observer;
    struct env_timer hold_timer;

    /* under the mutex */
    struct list databases, conns;
    struct list calls;        /* to submit or to cancel */
    uint64_t committed_index; /* of the last commit to any database */
    bool stopped;
    struct err_text stop_reason;
};

enum local_bundle_phase {
    LOCAL_BUNDLE_OPEN,
    LOCAL_BUNDLE_CLOSED, /* no further transaction joins, so a member sends it */
    LOCAL_BUNDLE_DONE,
};

/* Consecutive transactions that are committed as one. Its pages never change, so a connection reads
 * those that it knows without the mutex. */
struct local_bundle {
    uint32_t references;
    struct list members; /* the connections that wait for it */
    uint64_t began_ns;
    uint64_t timeout_ns; /* the longest one of its members */
    enum local_bundle_phase phase;
    struct wire_version base;
    uint32_t commit_count, page_count, count;
    uint32_t numbers[LOCAL_BUNDLE_PAGES]; /* the last of equal ones is valid */
    struct page_map_entry *pages[LOCAL_BUNDLE_PAGES];

    /* From LOCAL_BUNDLE_DONE on. */
    int rc;
    struct err_text why;
    struct wire_version committed;
};

struct local_database { /* exists while it has connections; under the mutex */
    struct list link;
    char name[WIRE_DATABASE_MAX + 1]; /* "": `default` */
    uint32_t conn_count;
    _Atomic uint64_t committed_index; /* a snapshot must contain this entry */

    struct local_conn *owner;    /* the one connection that may write; NULL: none */
    struct list waiting;         /* to become that, in order of arrival */
    struct local_bundle *bundle; /* not sent yet; NULL: none */
    bool joined;                 /* the owner's snapshot contains it */
    bool sending; /* a member of the last bundle uses `remote`; otherwise the owner may */
    uint64_t bundles_from_ns; /* until then, each transaction is committed alone */
    bool lags; /* for the owner: this node must catch up before it asks for the writer */
    struct client_pages *remote;
    uint64_t held_transaction; /* the one that has the leader's writer; 0: none */
    uint64_t hold_ticket;      /* of its last HOLD; 0: none */
};

struct local_call { /* belongs to the LOOP until it is done */
    struct list link;
    bool creates_database; /* the payload is a change of the catalog, and `pages` is all zero */
    struct wire_pages_request pages;
    struct slice payload;
    enum wire_level level; /* of a SYNC, also of the one that ends a LOCK */
    uint64_t wait_index;
    bool reserves; /* COMMIT: the next LOCK of this database gets the writer first */

    struct node *node; /* to which it was submitted */
    uint64_t ticket;
    bool locked, canceled, done; /* under the mutex */

    int rc;
    enum wire_outcome outcome;
    struct err_text why;
    struct node_attachment at; /* of PART and COMMIT: only the version */
    uint64_t term;             /* of the node: at the start of a LOCK, or at the end of a SYNC */
    unsigned epoch;
};

struct local_conn {
    struct list link, queue_link; /* in local.conns; in `waiting` or `members` */
    struct local *local;
    struct local_database *database;
    struct local_options options;
    void *condition;
    bool (*awaited)(const struct local_conn *c);
    struct local_call call;
    uint64_t writer_term; /* in which it has got the leader's writer */
    uint64_t catch_up_ns; /* a LOCK keeps the writer for so long while this node is behind */
    struct err_text error;

    /* It may take snapshots without asking the node, in this epoch, and until this time. */
    unsigned epoch;
    uint64_t valid_until_ns;
    uint64_t applied_index; /* the node has applied the database at least up to here */

    /* Its pages: `changed`, else those of the bundle, else those of the reader. */
    struct db_local *reader;
    bool reattached; /* since the last snapshot */
    struct wire_version pinned;
    struct local_bundle *bundle; /* may be NULL */
    uint32_t bundle_count;       /* so many of its pages */
    struct changed_pages changed;
    /* Without pending changes. The index is LOCAL_NO_INDEX if no entry has this state. */
    struct wire_version version;
    uint32_t generation, replacements;
    /* False outside a transaction, or if the snapshot has pages of a commit that has failed. */
    bool has_snapshot;
    bool writes;
    bool has_first; /* SQLite reads the first page in every transaction */
    uint8_t first[WIRE_PAGE_BYTES], page[WIRE_PAGE_BYTES];
};

static inline void local_mutex_lock(struct local *l)
{
    l->host.lock(l->host.ctx);
}

static inline void local_mutex_unlock(struct local *l)
{
    l->host.unlock(l->host.ctx);
}

static inline void local_signal(struct local_conn *c)
{
    c->local->host.signal(c->local->host.ctx, c->condition);
}

static inline uint64_t local_now_ns(const struct local_conn *c)
{
    return env_now_ns(c->local->env);
}

/* ---- local_call.c ---------------------------------------------------------------------------- */

/* Under the mutex. Returns false if the time has come first. */
bool local_wait(struct local_conn *c, bool (*awaited)(const struct local_conn *c),
                uint64_t until_ns);
/* The same with the busy handler. Returns 0, ERR_TIMEOUT, or ERR_BUSY with its text. */
int local_wait_busy(struct local_conn *c, bool (*awaited)(const struct local_conn *c),
                    uint64_t until_ns) MUST_USE;
/* Waits until the node has what a read of this level needs, and attaches the reader. */
int local_call_sync(struct local_conn *c, enum wire_level level) MUST_USE;
int local_call_create(struct local_conn *c) MUST_USE;
/* After local_call_sync: makes the node read a page, so that it finds its damage. */
void local_call_read(struct local_conn *c, uint32_t number);

enum local_run {
    LOCAL_RUN_PLAIN,
    LOCAL_RUN_RESERVES, /* a commit; see local_call.reserves */
    LOCAL_RUN_RESERVED, /* the LOCK after it: one attempt, without the busy handler */
};
/* Completes an operation of the database's struct client_pages; rc: the result of its function. After an
 * error the writer is free. ERR_NOT_READY: a LOCK was granted, but this node was behind. */
int local_call_run(struct local_conn *c, int rc, enum local_run how) MUST_USE;
void local_call_unlock(struct local_conn *c);
/* Waits before a refused request is repeated. Returns true if the node has stopped. */
bool local_call_pause(struct local_conn *c);

/* ---- local_pages.c --------------------------------------------------------------------------- */

/* Makes the published pages the snapshot. Arguments and result are those of db_local_pin. */
enum db_local_state local_pages_pin(struct local_conn *c, bool if_unchanged);
void local_pages_drop(struct local_conn *c); /* its own pages, and those of its bundle */
/* Gets a page from the first bundle_count of the bundle, or else from the reader. Returns as
 * db_local_read, but zeros in place of ERR_EOF. */
int local_pages_get(struct local_conn *c, uint32_t bundle_count, uint32_t number,
                    const uint8_t **page) MUST_USE;

/* ---- local_writer.c -------------------------------------------------------------------------- */

int local_writer_take(struct local_conn *c, bool keeps_snapshot) MUST_USE;

#endif
