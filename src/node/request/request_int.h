/* request_int.h — requests of clients and of other nodes, from node_submit to the reply. Uses
 * membership/ and replication/. Included by node_int.h. LOOP, except within jobs.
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
#ifndef RQ_REQUEST_INT_H
#define RQ_REQUEST_INT_H

#include "log_apply_int.h"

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
    uint64_t awaited;     /* INDEX */
    uint64_t until_ns;    /* limit of a linearizable read; 0: not started */
    uint64_t index, term; /* confirmed commit index; 0: none. Term 0: confirmed on this node */
    uint64_t confirm_ns;  /* start of CONFIRM */
    uint32_t group;       /* CONFIRM: the reads that Raft confirms together */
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

/* A job that executes statements, for cpu_share.c. */
struct cpu_job {
    struct list link;
    struct database *database; /* NULL: it is not in the list */
    struct env_job *job;
    uint64_t started_ns;
};

/* The part of a request for queries and backups. */
struct request_read {
    enum read_place place;
    struct cpu_job cpu;
    bool awaits_overrun;                /* its timer fires if the job outlasts statement_timeout */
    bool keeps_connection;              /* between two jobs; it counts in parts_count */
    struct wire_version version;        /* WIRE_PAGES: of this node when the read was started */
    uint64_t deadline_ns;               /* of the statements; 0: none */
    uint64_t queued_ns;                 /* waits for a read connection since; 0: it does not */
    uint32_t short_statements;          /* result of db_short_query */
    uint32_t uncached_page, prefetches; /* for which it has failed; how often */
    atomic_uint disk_waits;             /* of struct db_query */
    unsigned disk_waits_seen,
        extensions; /* its value when the read last got more time; how often */
    uint64_t job_submitted_ns;
    uint64_t run_started_ns, run_ns; /* start of the first job; duration of all */
};

struct request_pending {
    struct list link; /* in the queue of its state, by arrival (PROPOSED: by index) */
    struct node *node;
    struct database *database; /* NULL: it has a name that is not resolved (request_database.c) */
    uint32_t slot, generation;
    enum request_state state;
    enum request_class class;
    /* A copy of the argument of node_submit, whose slices point to `payload` and `credentials`. The
     * execution updates f.session and seen. */
    struct node_request args;
    uint8_t *credentials;     /* user, then password; NULL: none */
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
    struct err_text why;     /* only its first byte is cleared, and nothing after it */
    char database_name[WIRE_DATABASE_MAX + 1];
};

struct request_table {
    struct request_pending **slots;
    uint32_t cap;
    uint32_t *free_slots;
    uint32_t free_count, live_count;
    uint64_t live_bytes;
    /* request_quota.c: all that it counts, and those of them that have no record. */
    struct catalog_pending counted, of_default, of_unknown;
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

static inline bool request_may_write(const struct request_pending *req)
{
    return req->args.f.kind != WIRE_QUERY && req->args.f.kind != WIRE_BACKUP;
}

/* Returns NULL if a limit is reached or memory is short; *rc has the reason. */
struct request_pending *request_pending_new(struct node *n, const struct node_request *r,
                                            node_reply_fn *reply, void *ctx, int *rc);
struct request_pending *request_pending_find(struct node *n, uint64_t ticket); /* NULL: ended */
/* These four end the request. It is freed now, or when its job has ended. An answer with an error
 * needs an outcome; its text is made here. A reason may be NULL. */
void request_pending_reply(struct request_pending *req, const struct node_answer *a);
/* The outcome follows from the state of the request. */
void request_pending_fail(struct request_pending *req, int rc, const char *reason);
/* The outcome is ROLLED_BACK: the client is told that nothing was changed. */
void request_pending_abort(struct request_pending *req, int rc, const char *reason);
void request_pending_discard(struct request_pending *req);
void request_pending_free(struct request_pending *req);
void request_pending_cancel_all(struct list *queue); /* the node or their database stops */
/* A database other than `default` may be closed afterwards. */
void request_pending_unbind(struct request_pending *req);
/* Replies, but the request stays until it is failed or discarded, which the client may do in the
 * reply. Its timer is stopped. */
void request_pending_reply_and_keep(struct request_pending *req, const struct node_answer *a);
void request_table_fini(struct request_table *t); /* when no request is pending */
/* Replies with a part. Returns true: continue when the client waits, maybe already now.
 * Returns false: the request was abandoned, and has ended. */
bool request_pending_part(struct request_pending *req, const struct node_answer *a);
/* Makes the running job end soon. rc, text: for cancel_rc and cancel_text. */
void request_pending_interrupt(struct request_pending *req, int rc, const char *text);
void request_pending_next_part(struct request_pending *req);
void request_pending_set_timeout(struct request_pending *req, uint64_t at_ns);
/* Sets the state WRITE_QUEUED and its timeout. */
void request_pending_wait_for_writer(struct request_pending *req);
/* The client's timeout does not limit the execution of SQL (http-api.md §2.3). A forwarded read
 * still ends when the other node has stopped waiting. */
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
void request_quota_release(struct request_pending *req);
/* Returns true if a database with `own` of the `all` used places may take another. */
bool request_quota_has_share(const struct node *n, uint64_t own, uint64_t all, uint64_t max);
/* Returns the deadline for statements that start now; 0: none. default_ns: without db_timeout. */
uint64_t request_quota_deadline(struct request_pending *req, uint64_t default_ns);
/* The same as a duration. */
uint64_t request_quota_timeout_ns(struct request_pending *req, uint64_t default_ns);
uint32_t request_quota_pages(const struct database *d); /* for db_batch.pages_max */
void request_quota_space_update(struct database *d);    /* passes the size limit to d->space */
bool request_quota_refuses_load(const struct request_pending *req);

/* ---- request_route.c ------------------------------------------------------------------------- */

void request_route_end_of_turn(struct env_turn *t);
/* Starts the next step of a request, from its kind, its level and the role of this node. */
void request_route_dispatch(struct request_pending *req);

/* ---- request_write.c ------------------------------------------------------------------------- */

/* Queues a request for the log: in `queue`, or with NULL in the one for its kind. It fails if the
 * leader accepts no writes. */
void request_write_queue(struct request_pending *req, struct list *queue);
/* Queues an executed request before all others, without its results. */
void request_write_again(struct request_pending *req);
/* Returns true if the next batch must run even without requests. */
bool request_write_is_due(const struct database *d);
/* Proposes the requests that are entries themselves: strong reads and, with `loads`, chunks. */
void request_write_propose(struct database *d, bool loads);
/* The request, which is in no queue, waits until entry `index` is applied. */
void request_write_proposed(struct request_pending *req, uint64_t index, struct list *proposed);
/* Passes a proposal that Raft has appended to the entry cache, which takes a reference. */
void request_write_cache(struct node *n, struct log_entry *e);
/* Raft has appended the entries of request_write_propose. */
void request_write_on_appended(struct database *d, uint64_t first, uint32_t count);
/* Fails the writes that wait, or passes them to another leader (ERR_NOT_LEADER). text: may be NULL.
 */
void request_write_refuse_all(struct database *d, int rc, const char *text);
void request_write_on_step_down(struct node *n, struct list *proposed);
/* Proposals may be possible again. */
void request_write_resume(struct database *d);
/* Replies to the requests of applied entries. entries: the last ones; count 0 after a snapshot. */
void request_write_on_applied(struct database *d, const struct db_entry *entries, uint32_t count);
/* Fails the requests of the committed entries up to index. */
void request_write_fail_through(struct database *d, uint64_t index, int rc, const char *text);

/* ---- request_read.c, read_long.c ------------------------------------------------------------- */

struct read_connection {
    struct db_reader *reader; /* opened by the first job; NULL: not yet */
    bool busy;
    bool open;                         /* reader != NULL, after the last job */
    struct db_query_counts run_counts; /* written by the job */
    struct db_query_counts counts;     /* after the last job */
};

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
/* Queues the request for a read connection. */
void request_read_start(struct request_pending *req, bool classify);
void request_read_start_next(struct node *n);
void request_read_resume(struct database *d); /* it allows USE_READ_START again */
/* Starts a request of step SNAPSHOT or READ. */
void request_read_step(struct request_pending *req);
/* Replies with rc, why and out of a read that has ended. */
void request_read_reply(struct request_pending *req);
/* Ends the read transactions that are between two requests. Returns false if there is none. */
bool request_read_end_snapshots(struct database *d);
void request_read_next_part(struct request_pending *req);
/* The database is being replaced: fails paused queries, and optionally interrupts running ones. */
void request_read_cancel_all(struct database *d, bool running);
/* All connections must be idle. READ. */
void request_read_close_connections(struct database *d);

/* Finds running reads that have become long. Places may be free afterwards. */
void read_long_check(struct node *n);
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

/* ---- request_pages.c ------------------------------------------------------------------------- */

enum { LEASE_CHECK_MS = 10 * 1000 }; /* lease_expiry.c */

/* Starts a request of kind PAGES without a step, after its index is applied. Returns true if `out`
 * has the result already; otherwise request_pages_read must run in a job with a read connection. */
bool request_pages_start(struct request_pending *req);
void request_pages_read(struct request_pending *req);
/* Sets the result of a step. index: of its entry, or of the last one if it has none. */
void request_pages_result(struct request_pending *req, const struct db_write *done, uint64_t index,
                          uint64_t sum);
bool request_pages_is_hold(const struct request_pending *req);
bool request_pages_grow(const struct request_pending *req); /* the database would become larger */
/* Returns the id of the database in which its transaction began; 0: it begins one. */
uint64_t request_pages_database_id(const struct request_pending *req);

/* ---- change_watch.c -------------------------------------------------------------------------- */

enum { WATCH_BUCKETS = 61 };

void change_watch_init(struct node *n);
void change_watch_on_applied(struct database *d);
void change_watch_check(struct node *n); /* the catalog has changed, or the node stops */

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
/* Starts a request that only reads. It is passed to request_read_start if it is not short. */
void read_short_start(struct request_pending *req);
void read_short_end_of_turn(struct database *d);

/* ---- cpu_share.c ----------------------------------------------------------------------------- */

struct cpu_share {
    struct env_timer timer; /* armed while statements run in jobs */
    struct list jobs;       /* struct cpu_job */
    uint64_t last_id;       /* the database that was used last */
    /* Until when these count as active: that database, any other, and any that is not costly. */
    uint64_t last_until_ns, other_until_ns, light_until_ns;
};

void cpu_share_init(struct node *n);
void cpu_share_on_use(struct database *d, uint64_t now_ns); /* by a request or an entry */
/* Returns true if another database was used within the last seconds. */
bool cpu_share_is_contended(const struct database *d);
/* Returns true if its statements have recently kept a thread busy for most of the time. */
bool cpu_share_is_costly(const struct database *d);
/* Call them after a job with statements of d was submitted, and in its done(). */
void cpu_share_job_started(struct cpu_job *c, struct database *d, struct env_job *job);
void cpu_share_job_ended(struct cpu_job *c);

/* ---- read_index.c ---------------------------------------------------------------------------- */

struct read_index_state {
    struct node_idle idle, idle_unconfirmed; /* of read_index_confirm_idle; zeros: none */
    struct list unsent;   /* LEADER_INDEX: arrived after the request in flight was sent */
    struct list sent;     /* LEADER_INDEX: covered by it */
    struct list unrouted; /* INDEX, by the awaited index: those that wait for the catalog */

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
        bool open;
    } peer_requests[RAFT_NODES_MAX];
    uint32_t next_token;
    uint32_t group; /* of reads of this node that were not passed to Raft yet */
};

void read_index_init(struct node *n);
/* Determines the index of a linearizable read, then dispatches it. */
void read_index_request(struct request_pending *req);
/* Dispatches the request when the index is applied. */
void read_index_wait(struct request_pending *req, uint64_t index);
/* On a leader that has applied all its writes: updates `idle` once a quorum has confirmed it. */
void read_index_confirm_idle(struct node *n);
void read_index_end_of_turn(struct node *n);
void read_index_on_applied(struct database *d);
/* The same as read_index_wait and read_index_on_applied, for node.routed_index. */
void read_index_wait_routed(struct request_pending *req, uint64_t index);
void read_index_on_routed(struct node *n);
void read_index_on_confirmed(struct node *n, const struct raft_read *r);
void read_index_on_leader_changed(struct node *n);
void read_index_on_request(struct node *n, peer_conn c, const struct wire_frame *f);
void read_index_on_reply(struct node *n, peer_conn c, const struct wire_frame *f);
void read_index_on_disconnect(struct node *n, peer_conn c);
void read_index_check(const struct database *d);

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

bool read_freshness_allows(const struct read_freshness_input *f, uint64_t bound_ns, bool strict);
bool read_freshness_check(const struct node *n, const struct request_pending *req);
void read_freshness_on_contact(struct node *n, const struct raft_msg *m);
void read_freshness_on_applied(struct node *n, const struct db_entry *entries, uint32_t count);

/* ---- request_backup.c ------------------------------------------------------------------------ */

void request_backup_start(struct request_pending *req);
void request_backup_next_part(struct request_pending *req);
/* Removes files of a crashed process, in a job. */
void request_backup_remove_leftovers(struct database *d);

/* ---- request_forward.c, request_retry.c: on the node that the client uses -------------------- */

void request_forward(struct request_pending *req);
void request_forward_http(struct request_pending *req); /* to the member with args.address */
void request_forward_on_reply(struct node *n, peer_conn c, const struct wire_frame *f);
void request_forward_part(struct node *n, peer_conn c, const struct wire_frame *f);
void request_forward_on_disconnect(struct node *n, peer_conn c);
void request_forward_next_part(struct request_pending *req);
/* Makes the leader call node_cancel() for the request. */
void request_forward_cancel(struct request_pending *req);

void request_retry_init(struct node *n);
/* The leader was not reachable: dispatches the request again later, or fails it with rc and text,
 * which may be NULL. */
void request_retry(struct request_pending *req, int rc, const char *text);
/* The same for an obstacle on this node. It uses none of the attempts. */
void request_retry_until_timeout(struct request_pending *req, int rc, const char *text);
void request_retry_leaderless(struct request_pending *req);
/* There is a new connection, or another leader. */
void request_retry_now(struct node *n);
void request_retry_end_of_turn(struct node *n);

/* ---- forwarded_request.c, forwarded_reply.c: on the leader ----------------------------------- */

enum forwarded_reply_state { REPLY_RUNNING, REPLY_SENDING, REPLY_PART_SENT };

/* The reply to one request of another node. In memory of the caller, until over() is called. */
struct forwarded_reply {
    struct list link;
    struct node *node;
    peer_conn conn;
    uint32_t stream;
    uint64_t ticket;
    enum forwarded_reply_state state;
    struct wire_forward_answer answer; /* the last one; its text and body are not valid */
    struct buf unsent;                 /* SENDING: the body, or the text of rc */
    void (*over)(struct forwarded_reply *r);
};

void forwarded_request_run(struct node *n, peer_conn c, const struct wire_frame *f);
void forwarded_request_cancel_all(struct node *n);
void forwarded_reply_init(struct forwarded_reply *r, struct node *n, peer_conn c, uint32_t stream,
                          void (*over)(struct forwarded_reply *r));
/* The request was submitted, and can be canceled from now on. */
void forwarded_reply_started(struct forwarded_reply *r);
/* A node_reply_fn; ctx is the struct forwarded_reply. */
void forwarded_reply_send(void *ctx, const struct node_answer *a);
void forwarded_reply_next_part(struct node *n, peer_conn c, const struct wire_frame *f);
void forwarded_reply_on_drained(struct node *n, peer_conn c);
void forwarded_reply_on_disconnect(struct node *n, peer_conn c);
void forwarded_reply_fini(struct node *n);

/* ---- forwarded_http.c ------------------------------------------------------------------------ */

struct forwarded_http {
    struct list running;                               /* requests in the state HTTP */
    void (*accepted)(void *ctx, struct env_stream *s); /* of node_http_listen */
    void *ctx;
};

/* Executes a request of kind WIRE_HTTP that another node has forwarded. */
void forwarded_http_start(struct request_pending *req);

/* ---- request_running.c ----------------------------------------------------------------------- */

/* Logs a request that has computed for config.slow_ns or longer. kind: "read" or "write". */
void request_running_log_slow(const struct request_pending *req, const char *kind, uint64_t run_ns);
/* Ends the requests that keep d open, as far as they have had no effect. only_unread: only those
 * whose client is reading a part. Returns true if there were any. */
bool request_running_end_turn(struct database *d, bool only_unread);

/* ---- state of the module --------------------------------------------------------------------- */

struct database_requests {
    /* Queues of struct request_pending. indexed: state INDEX, by the awaited index. */
    struct list write_queue, entry_queue, proposed, indexed;
    struct list blocked_reads; /* that `access` keeps from starting */
    struct database_lane lane;
    struct database_cpu {
        struct list read_queue; /* reads that wait for a place for short reads */
        struct list turn_link;  /* in read_long.turns */
        uint32_t reads_running; /* its part of those of the node */
        struct cpu_job writer;
        uint64_t busy_until_ns; /* ahead of the clock by the recent time of its statements */
    } cpu;

    /* Set by the module snapshot. */
    bool wal_is_full; /* writes wait for the snapshot in progress (wal_pace.c) */
    enum database_access access;
    const char *write_refusal; /* the response to writes while `access` does not allow them */
    uint64_t snapshot_bytes;   /* what the running snapshot stores */

    /* Reads. */
    struct read_connection *readers;                /* config.reader_count */
    uint32_t readers_busy;                          /* with a running or paused query */
    uint32_t backup_count, parts_count, long_count; /* its part of those of the node */
    struct {
        uint32_t count, vacuumed;
    } client_backups; /* within backup_count */
    struct read_short short_reads;
    uint64_t observed_index;  /* the observer needs no report of the changes up to here */
    uint64_t leased_until_ns; /* snapshots of librqlite may be kept until then; 0: none is */

    /* Writes. */
    struct disk_use counted; /* its part of space.others */
    struct log_apply apply;
    struct writer writer;
    struct writer_holder holder;
    struct auto_maintenance maintenance;
    struct load_pace pace;
};

/* request_memory.c. Enters the account for the execution of a database's requests. */
struct mem_scope request_memory_enter(const struct node *n, struct slice database,
                                      enum mem_mode mode);
/* Any thread: enters the account for work that belongs to no request. */
struct mem_scope request_memory_enter_node(const struct node *n);
/* Ends the scope of a job of req. If the budget has caused req->rc, req->why says so. */
void request_memory_leave(struct request_pending *req, struct mem_scope outer);
const char *request_memory_owner(const struct node *n, const struct mem_account *a); /* a name */

struct request_module {
    struct env_log_limit slow_log;
    struct request_table table;
    /* Queues of struct request_pending, by state. changes: those of the catalog that are proposed. */
    struct list submitted, changes, confirming, paused, forwarding, retrying;
    struct env_turn turn; /* request_route_end_of_turn */
    struct list due;      /* the databases that have work in it */

    /* Writes. */
    uint32_t *propose_bytes; /* sizes of the entries of one proposal */
    /* During the Raft step of a proposal, one of these two is its origin. */
    struct database *proposer;
    struct request_pending *change;
    struct log_route route;
    struct disk_reserve space;
    struct ended_holders ended_holders;

    /* Reads. */
    uint32_t reads_running; /* short reads in a job */
    uint32_t parts_count;   /* reads that keep their connection between two jobs */
    struct read_long reading;
    struct read_short_totals short_reads;
    struct cpu_share cpu;
    struct list watches[WATCH_BUCKETS];   /* struct node_watch, by the id of its database */
    const struct node_observer *observer; /* NULL: none */
    struct read_index_state read_index;
    struct read_freshness freshness;
    struct err_text read_timeout_text;     /* error of a read that exceeds config.read_timeout_ns */
    uint64_t strong_read_term;             /* of the last strong read */
    uint32_t backups[WIRE_BACKUP_READERS]; /* in progress */

    /* Requests to and from other nodes. */
    struct env_timer retry_timer;
    bool retry_now;          /* all of `retrying` are due at the end of this turn */
    struct list authorizing; /* incoming requests during the check of their credentials */
    size_t authorizing_bytes;
    struct list forwarded_replies; /* struct forwarded_reply */
    struct forwarded_http http;
};

#endif
