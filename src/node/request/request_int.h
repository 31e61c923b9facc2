/* request_int.h — requests of clients and of other nodes, from node_submit to the reply. This
 * folder has what all kinds of requests share. LOOP, except within jobs.
 *
 * Guarantees: a request gets exactly one last reply, unless its caller abandons it. A write is
 * reported as successful only after its entry is applied. It is executed or forwarded again only if
 * the earlier attempt can never be committed. An error has the outcome UNKNOWN whenever the request
 * may still take effect.
 *
 * request_route.c chooses the path through the states:
 *
 *   SUBMITTED ─┬─► WRITE_QUEUED ─► EXECUTE ─► PROPOSED              request_write.c, writer.c
 *              ├─► CONFIRM or LEADER_INDEX ─► INDEX ─┐              read_index.c
 *              ├─────────────────────────────────────┴─► READ ⇄ PAUSED   request_read.c
 *              ├─► CLASSIFY ─► one of the other paths
 *              └─► FORWARD ⇄ RETRY                                  request_forward.c
 *
 * A COMMIT waits for the writer's job in WRITE_QUEUED, and for a quorum in PROPOSED. If leadership
 * is lost before PROPOSED, it has changed nothing (writer_on_step_down); afterwards its outcome is
 * unknown (request_write_on_step_down). Limits are in rq/limits.h. */
#ifndef RQ_NODE_REQUEST_INT_H
#define RQ_NODE_REQUEST_INT_H

#include "slot_int.h"
#include <rq/db/calls.h>
#include <rq/sql.h>
#include <rq/wire/pages.h>
#include <stdatomic.h>

/* ---- request_pending.c ----------------------------------------------------------------------- */

enum request_state {
    REQUEST_FREE = 0,
    REQUEST_SUBMITTED,    /* dispatched at the end of this turn */
    REQUEST_OPEN,         /* waits until its database is open */
    REQUEST_WRITE_QUEUED, /* waits for the writer, or to be proposed */
    REQUEST_EXECUTE,      /* the writer executes it, or makes its entries */
    REQUEST_PROPOSED,     /* has a log index */
    REQUEST_CLASSIFY,     /* waits for, or is in, a READ job that checks if it only reads */
    REQUEST_CONFIRM,      /* linearizable, on the leader: Raft confirms the leadership */
    REQUEST_LEADER_INDEX, /* linearizable, on a follower: waits for the leader's commit index */
    REQUEST_INDEX,        /* waits until read_index.awaited is applied */
    REQUEST_READ,         /* waits for, or is in, a READ job that runs the query */
    REQUEST_PAUSED,       /* the client is reading a part, or it keeps a snapshot after its reply */
    REQUEST_FORWARD,      /* sent to the leader */
    REQUEST_HTTP,         /* the HTTP API of this node executes it for another member */
    REQUEST_RETRY,        /* the leader was not reachable: another attempt follows */
    REQUEST_LEASE,        /* waits for news about a lease; its timer dispatches it again */
};

enum request_class { CLASS_UNKNOWN, CLASS_READS, CLASS_WRITES };

/* What the caller of node_submit is doing. */
enum request_client {
    CLIENT_WAITING,
    CLIENT_READING_PART, /* until node_request_next_part */
    CLIENT_ANSWERED,     /* it is in its last reply, or keeps a snapshot after it */
    CLIENT_GONE,         /* no reply may run; the request is freed when nothing uses it */
};

/* The part of a request for read_index.c. */
struct request_read_index {
    uint64_t awaited;      /* INDEX */
    uint64_t until_ns;     /* limit of a linearizable read; 0: not started */
    uint64_t index, term;  /* confirmed commit index; 0: none. Term 0: confirmed on this node */
    uint64_t confirm_ns;   /* start of CONFIRM */
    uint32_t confirmation; /* CONFIRM: equal for the reads that Raft confirms together */
    /* INDEX and OPEN: the timer is that of read_index_limit_catch_up; it has fired. */
    bool limits_catch_up, is_left_to_leader;
};

/* The part of a request for request_forward.c and request_retry.c. */
struct request_forward {
    peer_conn conn; /* 0: the leader does not have the request */
    uint32_t stream;
    uint64_t sent_ns;
    uint32_t attempts_left;
    uint64_t retry_at_ns;
};

/* The kind of place in which a read runs (read_long.c). */
enum read_place {
    PLACE_SHORT,
    PLACE_YIELDING, /* interrupted, because no place for long reads is free: it starts again */
    PLACE_LONG,     /* it has such a place, or waits for one */
};

/* The part of a request for queries and backups. */
struct request_read {
    enum read_place place;
    struct cpu_job cpu;
    bool awaits_overrun;         /* its timer fires if the job outlasts statement_timeout */
    bool keeps_connection;       /* between two jobs; it counts in parts_count */
    struct wire_version version; /* WIRE_PAGES: of this node when the read was started */
    uint64_t deadline_ns;        /* of the statements; 0: none */
    uint64_t queued_ns;          /* waits for a read connection since; 0: it does not */
    uint32_t receipt_bytes;      /* see node_answer */
    uint32_t short_statements;   /* result of db_short_query */
    uint32_t uncached_page;      /* the short read has failed for lack of this page; 0: none */
    uint32_t prefetches;         /* pages that jobs have read for it */
    atomic_uint disk_waits;      /* of struct db_query: odd while the read waits for the disk */
    unsigned disk_waits_seen;    /* disk_waits at the last extension */
    unsigned extensions;         /* how often the read got more time in a place for short reads */
    uint64_t job_submitted_ns;
    uint64_t run_started_ns, run_ns; /* start of the first job; duration of all */
};

/* What lists and log lines show of a payload. All zero: it has no SQL. */
struct request_summary {
    struct slice first, last; /* statements, in the payload */
    uint32_t count;
    bool has_record, is_maintenance;
};

/* The part of a request for request_calls.c. */
struct request_cost {
    struct request_summary summary; /* only of a large payload; see request_calls_summary */
    struct db_calls calls;
    uint64_t write_began_ns; /* of the writer's job that has executed it; 0: none has */
    uint64_t write_ns;       /* the duration of that job, if this was its first request; else 0 */
};

struct request_pending {
    struct list link; /* in the queue of its state, by arrival (PROPOSED: by index) */
    struct node *node;
    struct database *database; /* NULL: it has a name that is not resolved (request_database.c) */
    uint32_t slot, generation;
    enum request_state state;
    enum request_class class;
    /* A copy of the argument of node_submit, whose slices point to `payload` and `credentials`. The
     * execution updates f.session. */
    struct node_request args;
    uint8_t *credentials;     /* user, password, privileges; NULL: none */
    struct log_entry *marker; /* large strong read: its entry, without the statements; or NULL */
    struct log_entry *payload;
    struct env_timer timer;
    uint64_t submitted_ns;
    uint64_t until_ns; /* the client's timeout */

    /* The reply. */
    node_reply_fn *reply;
    void *ctx;
    struct buf out;
    struct db_sink *sink; /* writes into out */
    enum request_client client;
    bool replying;         /* within the call of reply by request_pending_part */
    uint64_t parts_end_ns; /* limit for all parts; 0: none was sent yet */
    /* Ends the use of a connection, then frees the request. NULL: it uses none. */
    void (*release)(struct request_pending *req);

    /* Requests that go through the log. */
    uint64_t index, term;
    uint64_t proposed_ns, committed_ns;
    uint64_t strong_index; /* a strong read after its entry was applied; else 0 */

    struct {
        uint64_t id;      /* of the database for which it is counted */
        bool counted;     /* by request_quota_admit */
        bool limits_time; /* its deadline is that of the database */
    } quota;
    struct request_read_index read_index;
    struct request_forward forward;
    struct request_read read;
    struct request_cost cost;
    struct read_connection *reader; /* from the start of a query to its end */
    struct node_backup *backup;     /* from the start of a backup to its end */
    struct env_stream *stream;      /* state HTTP */

    /* Jobs. */
    struct env_job job;
    bool in_lane;            /* a job uses the request: only its done() may free it */
    atomic_bool canceled;    /* read by the job: the result is not needed */
    int cancel_rc;           /* not 0: the request fails with this error after the job */
    const char *cancel_text; /* static */
    int rc;                  /* result of the job */
    struct err_text why; /* slot_alloc clears the struct only up to the first byte of this field */
    char database_name[WIRE_DATABASE_MAX + 1];
};

enum { HTTP_RESULT_BYTES = LIMIT_RESULT_BYTES + LIMIT_HTTP_OUTPUT_BYTES }; /* of kind WIRE_HTTP */

/* With ERR_RESET, because ERR_NOMEM and ERR_TOO_BIG promise that nothing was executed. */
#define NODE_REPLY_LOST_TEXT                                                                       \
    "the response is too large for the memory or malformed; the request may have been executed"

static inline uint64_t request_pending_ticket(const struct request_pending *req)
{
    return ((uint64_t)req->generation << 32) | (req->slot + 1U);
}

/* Returns the kind of the command in the payload; 0: the payload is no command. */
static inline enum wire_cmd_kind request_command(const struct request_pending *req)
{
    return req->args.f.kind < WIRE_BACKUP ? wire_cmd_kind_of(req->args.f.payload) : 0;
}

/* Returns true for an entry of a loaded file; false for a load of SQL text, which is a plain write. */
static inline bool request_is_part_of_file(const struct request_pending *req)
{
    const enum wire_cmd_kind kind = request_command(req);

    return req->args.f.kind == WIRE_LOAD && wire_cmd_loads(&(struct wire_cmd){.kind = kind});
}

static inline bool request_may_write(const struct request_pending *req)
{
    return req->args.f.kind != WIRE_QUERY && req->args.f.kind != WIRE_BACKUP;
}

/* Returns true if the transaction is that of the step req, or another one of the same program, such as
 * an attempt that the program has given up. of_program: it sends pages, not SQL. */
static inline bool request_is_of_client(const struct request_pending *req, uint64_t transaction,
                                        bool of_program)
{
    if (of_program && req->args.f.kind == WIRE_PAGES)
        return wire_pages_same_client(req->args.f.transaction, transaction);
    return req->args.f.transaction == transaction;
}

/* The same for the transaction of another request. */
static inline bool request_has_same_client(const struct request_pending *req,
                                           const struct request_pending *other)
{
    return request_is_of_client(req, other->args.f.transaction, other->args.f.kind == WIRE_PAGES);
}

struct request_pending *request_pending_find(struct node *n, uint64_t ticket); /* NULL: ended */
/* Returns the next pending request in the table, or with NULL the first; NULL: there is none. req may
 * have ended, so the body of the loop may end any request. */
struct request_pending *request_pending_after(const struct node *n,
                                              const struct request_pending *req);
// NOLINTBEGIN(bugprone-macro-parentheses): req is the name of a variable
#define EACH_REQUEST(n, req)                                                                       \
    for (struct request_pending *req = request_pending_after(n, NULL); req;                        \
         req = request_pending_after(n, req))
// NOLINTEND(bugprone-macro-parentheses)
/* Both take requests from their queue, and dispatch them again at the end of this turn. */
void request_pending_resubmit(struct request_pending *req);
void request_pending_resubmit_all(struct list *queue);
/* The same, but the caller schedules the end of the turn. The second is for a request that is in no
 * queue, and puts it before all others. */
void request_pending_requeue(struct request_pending *req);
void request_pending_requeue_first(struct request_pending *req);
/* Appends the requests that must be dispatched to `out`, in their order. */
void request_pending_take_submitted(struct node *n, struct list *out);
/* These four end the request. It is freed now, or when its job has ended. An answer with an error
 * needs an outcome; its text is made here. A reason may be NULL. */
void request_pending_reply(struct request_pending *req, const struct node_answer *a);
/* The outcome follows from the state of the request. */
void request_pending_fail(struct request_pending *req, int rc, const char *reason);
/* The outcome is ROLLED_BACK: the client is told that nothing was changed. */
void request_pending_abort(struct request_pending *req, int rc, const char *reason);
/* Without a reply. */
void request_pending_discard(struct request_pending *req);
void request_pending_free(struct request_pending *req);
void request_pending_cancel_all(struct list *queue); /* the node or their database stops */
/* Ends the request's use of its database, so that a pooled database can be closed. */
void request_pending_unbind(struct request_pending *req);
/* Replies, but the request stays until it is failed or discarded, which the client may do in the
 * reply. Its timer is stopped. */
void request_pending_reply_and_keep(struct request_pending *req, const struct node_answer *a);
/* Replies with a part. Returns true: continue when the client waits, maybe already now.
 * Returns false: the request was abandoned, and has ended. */
bool request_pending_part(struct request_pending *req, const struct node_answer *a);
/* In a job, after the sink has finished: appends a receipt to the reply if it is complete and fits.
 * Returns node_answer.receipt_bytes. */
uint32_t request_pending_append_receipt(struct request_pending *req, const struct buf *receipt);
/* Makes the running job end soon. rc, text: for cancel_rc and cancel_text. */
void request_pending_interrupt(struct request_pending *req, int rc, const char *text);
/* Only notes that the client waits again, and renews the timeout; the caller produces the part. */
void request_pending_next_part(struct request_pending *req);
void request_pending_set_timeout(struct request_pending *req, uint64_t at_ns);
/* Sets the state WRITE_QUEUED and its timeout. */
void request_pending_wait_for_writer(struct request_pending *req);
/* The client's timeout does not limit the execution of SQL
 * (reference/http-api.md, "Query parameters"). A forwarded read still ends when the other node has
 * stopped waiting, and request_stall.c ends any request that cannot make progress. */
void request_pending_clear_timeout(struct request_pending *req);
/* Computes the phases of a request that went through the log, until applied_ns. */
void request_pending_phases(const struct request_pending *req, uint64_t applied_ns,
                            struct wire_phases *p);
/* Returns "BEFORE LEADER-ADDRESS: AFTER", stored in t. */
const char *request_pending_leader_text(const struct node *n, const char *before, const char *after,
                                        struct err_text *t);

/* ---- request_quota.c ------------------------------------------------------------------------- */

#define QUOTA_TIMEOUT_TEXT "timeout: the limit statement_timeout of the database was reached"

/* Counts a new request for its database. Returns false if it has failed instead. */
bool request_quota_admit(struct request_pending *req);
bool request_quota_is_maintenance(const struct request_pending *req); /* of auto_maintenance.c */
/* Returns true if a database with `own` of the `all` used places may take another. */
bool request_quota_has_share(const struct node *n, uint64_t own, uint64_t all, uint64_t max);
/* Returns the deadline for statements that start now; 0: none. default_ns: without db_timeout. */
uint64_t request_quota_deadline(struct request_pending *req, uint64_t default_ns);
/* The same as a duration. */
uint64_t request_quota_timeout_ns(struct request_pending *req, uint64_t default_ns);
uint32_t request_quota_pages(const struct database *d); /* for db_batch.pages_max */
void request_quota_space_update(struct database *d);    /* passes the size limit to d->space */
/* Returns true if the request is part of a load that exceeds the size limit of its database. */
bool request_quota_refuses_load(const struct request_pending *req);

/* ---- request_memory.c ------------------------------------------------------------------------ */

/* Enters the account for the execution of a database's requests. */
struct mem_scope request_memory_enter(const struct node *n, struct slice database,
                                      enum mem_mode mode);
/* Any thread: enters the account for work that belongs to no request. */
struct mem_scope request_memory_enter_node(const struct node *n);
/* Ends the scope of a job of req. If the budget has caused req->rc, req->why says so. */
void request_memory_leave(struct request_pending *req, struct mem_scope outer);
const char *request_memory_owner(const struct node *n, const struct mem_account *a); /* a name */

/* ---- request_calls.c ------------------------------------------------------------------------- */

/* Returns where db notes the calls of the request; NULL: they are not counted. */
static inline struct db_calls *request_calls(struct request_pending *req)
{
    return req->args.health ? NULL : &req->cost.calls;
}
void request_calls_discard(struct request_pending *req); /* it will be executed again */
/* Takes a short time for a payload of any size. Any thread. */
struct request_summary request_calls_summary(const struct request_pending *req);
/* Returns true if SQLite has executed all its statements without an error. Not while a job has it. */
bool request_calls_have_succeeded(const struct request_pending *req);

/* ---- request_retry.c ------------------------------------------------------------------------- */

/* No leader was known or reachable, or its connection was full: uses one attempt to dispatch the
 * request again later. If none is left, fails it with rc and text, which may be NULL. */
void request_retry(struct request_pending *req, int rc, const char *text);
/* The same for an obstacle on this node. It uses none of the attempts. */
void request_retry_until_timeout(struct request_pending *req, int rc, const char *text);
void request_retry_on_view_updated(struct node *n, raft_id former_leader, uint64_t former_term);
/* The node that this one takes for the leader has replied with ERR_NOT_LEADER. */
void request_retry_on_resigned(struct node *n);
/* Retries only during node_awaits_successor, or if the client has asked for retries and not for a
 * redirect; else ERR_NO_LEADER. */
void request_retry_leaderless(struct request_pending *req);
/* Makes all retries due in this turn: there is a new connection, or another leader. */
void request_retry_now(struct node *n);
void request_retry_end_of_turn(struct node *n);
void request_retry_cancel_all(struct node *n); /* the node stops */

/* ---- request_stall.c ------------------------------------------------------------------------- */

bool request_stall_disk_hangs(const struct node *n);
/* Returns for how long this leader had committed nothing at the last check. */
uint64_t request_stall_commit_ns(const struct node *n);
/* For a request whose entry the writer does not limit. Returns true if it has failed, because
 * commits have stalled for so long that the log must not grow any further. */
bool request_stall_refuse(struct request_pending *req);

/* ---- request_pages.c ------------------------------------------------------------------------- */

enum { LEASE_CHECK_MS = 10 * 1000 }; /* lease_expiry.c */

/* Starts a request of kind PAGES without a step, after its index is applied. Returns true if `out`
 * has the result already; otherwise request_pages_read must run in a job with a read connection. */
bool request_pages_start(struct request_pending *req);
void request_pages_read(struct request_pending *req, struct db_reader *reader);
/* Sets the result of a step. index: of its entry, or of the last one if it has none. */
void request_pages_result(struct request_pending *req, const struct db_write *done, uint64_t index,
                          uint64_t sum);
struct wire_pages_request request_pages_decode(const struct request_pending *req);
bool request_pages_grow(const struct request_pending *req); /* the database would become larger */
/* Returns the id of the database in which its transaction began; 0: `default`, or it begins one. */
uint64_t request_pages_database_id(const struct request_pending *req);

/* ---- request_running.c ----------------------------------------------------------------------- */

uint64_t request_running_id(const struct request_pending *req); /* for operators; not 0 */
struct request_pending *request_running_find(struct node *n, uint64_t id); /* NULL: it has ended */
/* Returns NULL if its database was dropped, or is not known. */
const struct catalog_record *request_running_database(const struct request_pending *req);
/* Returns the reason why the request cannot be ended now; NULL: node_interrupt ends it. */
const char *request_running_refusal(const struct request_pending *req);
/* Ends the requests that keep d open, as far as they have had no effect. only_unread: only those
 * whose client is reading a part. Returns true if there were any. */
bool request_running_end_turn(struct database *d, bool only_unread);

/* ---- request_module.c ------------------------------------------------------------------------ */

/* Disarms the timers, and fails the requests that were not dispatched yet. */
void request_module_stop(struct node *n);
/* The tables of statements give up what exceeds the limit when they get a new one. */
void request_module_limit_statements(struct node *n, size_t bytes);
void request_module_check(const struct node *n); /* asserts the invariants */
void request_module_status(const struct node *n, struct node_status *out);
/* For node_usage. Returns the number of pending requests. */
uint64_t request_module_usage(const struct node *n, limit_usage_fn *visit, void *ctx);

#endif
