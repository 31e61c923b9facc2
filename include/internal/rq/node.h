/* node.h — one server: connects raft, log, database and peers. Only this module calls raft_step.
 * LOOP only. The api module above it reaches Raft, log and database only through this module. */
#ifndef RQ_NODE_H
#define RQ_NODE_H

#include <rq/catalog.h>
#include <rq/db.h>
#include <rq/env.h>
#include <rq/limits.h>
#include <rq/peer.h>
#include <rq/raft.h>
#include <rq/util/histogram.h>
#include <rq/util/list.h>
#include <rq/wire.h>

struct node;
struct auth_queue;
struct health;

/* Converts results to bytes. The api module implements it; it runs in the lane that reads the rows.
 * Its options are part of a forwarded request, so the leader encodes the result as the client
 * requested. */
struct node_codec {
    /* Create a sink that writes into out; free it with sink_free. NULL: out of memory. Any lane. */
    struct db_sink *(*sink_new)(uint32_t encode_options, struct buf *out);
    /* The request has ended: complete the data in out. Called in the lane of the request, or on the
     * LOOP. */
    void (*sink_finish)(struct db_sink *s);
    /* The query pauses. Returns true: the data in out can be sent, and out is empty when
     * sink_resume is called. Returns false: the request has failed and has ended; out is complete
     * as after sink_finish. */
    bool (*sink_pause)(struct db_sink *s);
    void (*sink_resume)(struct db_sink *s); /* further rows follow; out is empty */
    void (*sink_free)(struct db_sink *s);
    /* Returns the error text of a completed response if the complete request failed; else len 0,
     * also if only its results could not be encoded. Borrowed like body. */
    struct slice (*error_of)(struct slice body);
    uint32_t qualify_columns_option; /* option that sets db_query.qualify_columns */
    uint32_t describe_option; /* Option of a QUERY: its statements are described, not executed. */
    uint32_t phases_option;   /* option that requests the phases of node_answer */
};

/* -raft-log-level: maximum level of log lines about Raft; 0 in struct node_config: WARN. */
enum node_raft_log {
    NODE_RAFT_LOG_OFF = 1,
    NODE_RAFT_LOG_ERROR,
    NODE_RAFT_LOG_WARN,
    NODE_RAFT_LOG_INFO,
    NODE_RAFT_LOG_DEBUG,
    NODE_RAFT_LOG_TRACE,
};

struct node_config {
    enum node_raft_log raft_log;
    const char *name;                  /* -node-id; all strings are copied */
    const char *dir;                   /* data directory */
    const char *raft_bind, *raft_addr; /* listen address, advertised address */
    struct node_peers_config {         /* connections between nodes */
        /* Their environment (tls_net); NULL: that of the node. Borrowed until node_destroy. */
        struct env *net;
        const struct peer_secrets *secrets; /* as in struct peer_config */
        bool secret_is_optional;            /* as in struct peer_config */
        /* No user can permit a join or a notice, so its sender must have proven the secret. */
        bool joins_need_secret;
        /* Programs without credentials can connect. While this node has a leader, it therefore ignores
         * the Raft messages of other nodes that are not members. */
        bool distrusts_strangers;
        /* -node-max-request-size; 0: only the other limits apply. */
        uint64_t forwarded_bytes_max;
        uint32_t accepted_max; /* on raft_bind; 0: LIMIT_PEER_CONNECTIONS */
        /* -cluster-connect-timeout: for nodes that are not members yet; 0: 30 s. Members are
         * dialled repeatedly, for at most 2 s each time. */
        uint64_t connect_timeout_ms;
        /* Credentials of -join-as, for requests to other nodes; NULL: none. Borrowed until
         * node_destroy; the owner may change the password on the LOOP. */
        const char *join_user, *join_password;
    } peers;
    const char *api_url;            /* advertised URL "http://host:port" */
    const char *version;            /* the release of this program: "1.2.0" */
    const struct node_codec *codec; /* borrowed until node_destroy */
    /* Checks credentials of forwarded requests; NULL: everything is allowed. Borrowed until
     * node_destroy. */
    struct auth_queue *auth_queue;
    struct node_report_config { /* what other nodes show about this one */
        /* Raises the conditions of higher modules at each check. May be NULL. LOOP. */
        void (*health)(void *ctx, struct health *h);
        /* The leader is about to remove this node, and calls it repeatedly until it returns true:
         * the clients have left. May be NULL. LOOP. */
        bool (*drain)(void *ctx);
        void *ctx;
        /* Returns the memory of the process in bytes. NULL: unknown. LOOP; must not block. */
        void (*memory)(uint64_t *resident, uint64_t *mapped);
    } report;
    bool non_voter; /* -raft-non-voter */
    struct node_start_config {
        /* It will look for its cluster, so raft_addr may differ from its address in the configuration. */
        bool may_move;
        bool awaits_recovery; /* it takes no part in Raft until a recovery (rq/node/recovery.h) */
    } start;
    bool bootstrap; /* with an empty data directory: bootstrap a new cluster … */
    /* … with these voters, which have all granted a reservation (node_bootstrap_start); copied.
     * NULL: only this node. */
    const struct wire_conf *initial_members;
    uint32_t bootstrap_expect; /* -bootstrap-expect; 0: no bootstrap with other nodes */
    /* -raft-shutdown-stepdown=false: a leader stops without a leadership transfer. */
    bool no_shutdown_transfer;
    /* -shutdown-timeout: a stop waits so long for forwarded requests, but at least 5 s. */
    uint64_t shutdown_timeout_ms;
    /* Until node_restored only the restore of a backup is accepted. A cluster that this node
     * creates records that in its log: then no member accepts other requests until there is data.
     */
    bool awaits_restore;
    /* -raft-remove-shutdown: after its removal from the cluster, the node stops Raft. */
    bool remove_shutdown;
    /* The leader removes members that it could not reach for this long; 0: never. */
    struct node_reap_config {
        uint64_t voter_ms, replica_ms;
    } reap;

    struct db_config db; /* path: of `default`; NULL: <dir>/db.sqlite */
    uint32_t segment_bytes;
    uint64_t heartbeat_timeout_ms; /* -raft-heartbeat-timeout of followers; randomised 1x-2x */
    /* -raft-election-timeout of candidates, randomised 1x-2x; also the limit of a leadership
     * transfer. At least the heartbeat timeout is used. */
    uint64_t election_timeout_ms;
    uint64_t lease_timeout_ms; /* -raft-leader-lease-timeout; 0: 500 */
    uint64_t apply_timeout_ms; /* -raft-apply-timeout */
    struct node_replication_config {
        uint32_t append_count_max, append_bytes_max, window_msgs, window_bytes; /* 0: defaults */
        /* raft_config.commit_delay_ms; also scales the waits for larger batches. 0: no delays. */
        uint32_t delay_ms;
        uint32_t priority; /* -raft-priority: the healthy voter with the highest one leads */
        struct version_range versions; /* supported cluster versions; zeros: those of this build */
    } replication;
    /* Read connections. Idle ones (at least one) keep large results for clients. */
    uint32_t reader_count;
    uint32_t reader_jobs; /* short reads that run in parallel; 0: reader_count */
    /* Reads that run in parallel after they have taken longer than read_short_ms; 0: reader_jobs.
     * The READ lane needs threads for both, one for health checks, and some for other jobs. */
    uint32_t reader_long_jobs;
    uint32_t read_short_ms;   /* 0: LIMIT_READ_SHORT_MS */
    uint64_t slow_ns;         /* a request that computes for longer is logged; 0: none is */
    uint64_t read_timeout_ns; /* limit for the execution of a read without db_timeout; 0: none */
    /* Limit for the execution of a write without db_timeout; 0: none. */
    uint64_t write_timeout_ns;
    /* The leader suspends or rolls back the holder of the writer after these times; the first two
     * apply only while other writes wait. */
    struct node_transaction_config {
        uint64_t idle_ms;      /* without a request; 0: LIMIT_HOLDER_IDLE_MS */
        uint64_t hold_ms;      /* in total; 0: LIMIT_HOLDER_MS */
        uint64_t wait_ms;      /* limit of a wait behind transactions; 0: LIMIT_WRITER_WAIT_MS */
        uint64_t abandoned_ms; /* without a request, if nothing waits; 0: LIMIT_TRANSACTION_MS */
    } transaction;
    struct limits limits;       /* replaces db.limits */
    size_t unpublished_bytes;   /* 0: LIMIT_UNPUBLISHED_BYTES */
    size_t part_bytes;          /* 0: LIMIT_PART_BYTES */
    uint64_t entry_cache_bytes; /* 0: LIMIT_ENTRY_CACHE_BYTES */
    struct node_snapshot_config {
        uint64_t entries; /* -raft-snap: entries between snapshots, per open database; 0: 8192 */
        /* -raft-snap-wal-size: bytes in the WAL between two snapshots; 0: not checked. */
        uint64_t wal_bytes;
        /* -raft-snap-int: interval of the checks, randomised 1x-2x; 0: after each batch. */
        uint64_t interval_ms;
        /* While writes continue, a large snapshot waits beyond the first two limits (snapshot_policy.c). */
        bool postpones;
        /* Entries kept before the snapshot, for followers that are a little behind. */
        uint64_t trailing;
        /* -scrub-interval: time for verifying all pages of the stored snapshot; 0: never. */
        uint64_t scrub_ms;
    } snapshot;
    /* Intervals of automatic VACUUM and ANALYZE (-auto-vacuum-int, -auto-optimize-int); 0:
     * never. */
    struct node_maintenance_config {
        uint64_t vacuum_interval_ms, optimize_interval_ms;
    } maintenance;
    struct node_load_config {
        size_t chunk_bytes; /* of a database file in one entry; 0: LIMIT_LOAD_CHUNK_BYTES */
        size_t text_bytes;  /* largest SQL text in one write; 0: node_load_text_bytes */
    } load;
    uint32_t snapshot_chunk_bytes; /* chunk of a snapshot transfer, at most 512 KB; 0: 512 KB */
    /* -compress-snap-transport: compress snapshots that this node sends with zstd. */
    bool compress_snapshots;
};

enum { NODE_SNAPSHOT_ENTRIES = 8192 };
/* Connections to the Raft port without a handshake are closed after this time. */
enum { NODE_HANDSHAKE_MS = 5000 };
/* Returns the default number of entries to keep before a snapshot: 10240 for 8192. */
static inline uint64_t node_snapshot_trailing(uint64_t snapshot_entries)
{
    uint64_t n = snapshot_entries ? snapshot_entries : NODE_SNAPSHOT_ENTRIES;
    return n > UINT64_MAX - n / 4 ? UINT64_MAX : n + n / 4;
}

/* Start to open the node: lock the directory, recover the log, listen, replay. Returns 0 and *out:
 * opened(rc) is called exactly once, later. If rc is not 0, why contains the reason; then call
 * node_stop and node_destroy. Another return value: nothing was started. */
int node_create(struct env *e, const struct node_config *config,
                void (*opened)(void *ctx, int rc, const char *why), void *ctx, struct node **out,
                struct err_text *why) MUST_USE;
/* Stop: transfer leadership and take snapshots, each for a limited time; reply to pending requests
 * with ERR_CANCELED, close connections, wait for the lanes. stopped() is called exactly once; then
 * call node_destroy. */
void node_stop(struct node *n, void (*stopped)(void *ctx), void *ctx);
void node_destroy(struct node *n);

struct cdc_config;
/* Capture row changes (rq/cdc.h) of all databases, and return the capture of `default`. Call it in
 * the same turn as node_create. config and the result are borrowed until node_destroy. */
struct cdc *node_capture_enable(struct node *n, const struct cdc_config *config);
/* Like cdc_read, for r->database_id. A waiting reader does not keep its database open. done() gets
 * NULL if that is dropped. Cancel the read before node_destroy. */
struct cdc_reader;
void node_capture_read(struct node *n, struct cdc_reader *r);
/* Returns the index up to which this node has applied the entries of a database; at least that of
 * its creation. */
uint64_t node_capture_position(const struct node *n, const struct catalog_record *record);

/* ---- requests -------------------------------------------------------------------------------- */

struct node_request {
    /* The request. f.payload, f.database: borrowed for the call, copied. f.in_parts: replies may have
     * `more`. */
    struct wire_forward f;
    /* With f.in_parts: a part is one byte for its kind, and a text that may be divided anywhere. The
     * node then gives a large part in pieces, which all begin with that byte. */
    bool divides_parts;
    bool forwarded;   /* from another node: do not forward it again (ERR_NOT_LEADER) */
    raft_id origin;   /* the member that has forwarded it; 0: none, or unknown */
    uint32_t address; /* f.kind HTTP: node_http_address of the member that executes it */
    bool is_optional; /* its client is served without the reply, so a failure is not counted */
    /* Do not forward; ERR_NOT_LEADER if the leader is known: the caller redirects the client. */
    bool redirect;
    /* A linearizable QUERY or REQUEST whose client has not asked that this node executes it. A
     * follower leaves it to the leader if it cannot serve it soon, and with `redirect`. */
    bool leader_may_read;
    int64_t freshness_ns; /* level none; 0: off */
    bool freshness_strict;
    uint32_t retries; /* further attempts if the leader cannot be reached; < UINT32_MAX */
    /* The reply to a forwarded write may take as long as the leader is connected, not only
     * f.timeout_ms, as if the client was connected to the leader. */
    bool waits_while_connected;
    /* QUERY of level none, weak or linearizable: nothing is executed or opened. The reply has the id
     * of the database, and node_catalog is then as recent as the level demands. */
    bool finds;
    bool
        attaches; /* PAGES without a step: it only waits, for node_attach. The reply has no body. */
    /* A change of the catalog for the automatic restore: ERR_NOT_READY unless this node is the
     * leader of this term, and the log says that the restore is pending. 0: another request. */
    uint64_t restore_term;
    bool health; /* QUERY of a health check, level none: it does not wait for other reads */
    int64_t snapshot_wall_ns; /* f.step SNAPSHOT and READ: the clock of SQL functions */
};
struct node_answer {
    /* Rc is 0, body is a part: call node_request_next_part, then reply runs again. Only with
     * in_parts. */
    bool more;
    /* 0, or the reason why the complete request failed: ERR_NOT_LEADER, ERR_NO_LEADER,
     * ERR_LEADERSHIP_LOST, ERR_TIMEOUT, ERR_FULL, ERR_STALE, ERR_NOT_READY (with a reason),
     * ERR_NOT_OPEN, ERR_DENIED (both by the leader),
     * ERR_RESET / ERR_REFUSED (leader not reachable), ERR_SQL (a top-level error). */
    int rc;
    /* If rc != 0. Only `outcome` tells if the request may have written, never rc or a text. */
    enum wire_outcome outcome;
    const char *reason; /* borrowed: the cause of the error */
    const char *text; /* borrowed, for the client: the reason, and a rollback or commit in words */
    /* Borrowed: output of the codec's sink since the last part; empty unless rc is 0. */
    struct slice body;
    uint64_t raft_index;   /* 0: did not go through the log */
    uint64_t database_id;  /* of the database that has executed it; 0: `default`, or none */
    const char *served_by; /* borrowed: Raft address of the leader; NULL: this node */
    /* Duration of the phases if rc is 0 (sync_ns only if requested with the codec's phases_option),
     * measured by the node that executed the request. forward_ns: until the reply of that node; 0:
     * not forwarded. */
    struct wire_phases phases;
    uint64_t forward_ns;
    struct wire_session session; /* rc is 0, not `more`: f.session after the request */
    bool in_transaction;         /* rc is 0: the transaction of the request is still open */
    bool is_suspended;           /* with in_transaction: it has given up the writer */
    /* Steps SNAPSHOT and READ, rc is 0: a statement may write, so none was executed, and body is empty. */
    bool writes;
    /* With f.replay.records: so many bytes at the end of body are the receipt of the step
     * (rq/wire/replay.h). 0: the step cannot be replayed. */
    uint32_t receipt_bytes;
};
typedef void node_reply_fn(void *ctx, const struct node_answer *a);

/* Execute a request. BACKUP: on the leader, or with level none on this node; body contains the
 * bytes of the backup, and in_parts must be set. EXECUTE: by the leader's writer. QUERY: depends on
 * the level. REQUEST: like QUERY if it only reads, else like EXECUTE.
 *   returns  0: reply runs exactly once without `more`, later, on the LOOP. *ticket (if not NULL)
 *            identifies the request for node_cancel and node_abandon.
 *            ERR_FULL, ERR_NOMEM, ERR_TOO_BIG, ERR_NOT_OPEN: reply never runs; nothing was done.
 */
int node_submit(struct node *n, const struct node_request *r, node_reply_fn *reply, void *ctx,
                uint64_t *ticket) MUST_USE;
/* Transactions over several requests (internals/transactions.md, "A transaction holds the writer",
 * 0083). One request of a transaction may be pending at a time, except ROLLBACK. Replies have no
 * parts. BEGIN, COMMIT and ROLLBACK as SQL text fail as a statement; savepoints work. Replies by f.step:
 *
 *   BEGIN, CONTINUE  At once, without a log entry. in_transaction is false if a statement has
 *                    rolled the transaction back (OR ROLLBACK, RAISE(ROLLBACK)); later statements
 *                    of the request were not executed. After any rc other than 0 the transaction
 *                    has changed nothing. Send ROLLBACK, or the step again with the record.
 *                    ERR_STALE (also for COMMIT): the transaction is suspended, so the step needs
 *                    the record.
 *                    ERR_BUSY: BEGIN waited too long. ERR_ABORTED: the text has the reason (idle,
 *                    too long, another leader; "conflict: …" after a replay).
 *   COMMIT           When Raft has committed it; the body has no results. With a request error
 *                    and in_transaction: a deferred foreign key is violated, and the transaction
 *                    continues. ERR_ABORTED: nothing was changed. Other errors: as for a write.
 *                    With an idempotency key any node may repeat it (f.repeated): the body is then
 *                    that of a replayed request, or rc is ERR_ABORTED. ERR_NOT_FOUND: keys after
 *                    f.begin_index were removed, so the outcome cannot be known any more.
 *   ROLLBACK         At once, also for an unknown transaction.
 *   SNAPSHOT, READ   Executed on this node; the level of SNAPSHOT is linearizable or none. After
 *                    any rc other than 0 the snapshot has ended; ERR_ABORTED: this node had to end
 *                    it earlier. Otherwise it stays open, also with `writes`, until
 *                    node_snapshot_release. To write, send BEGIN with the record of the reads. */

/* End the read transaction of WIRE_STEP_SNAPSHOT. No effect if it has ended, or if one of its
 * requests is pending: abandon that one instead. LOOP; may be called inside of reply. */
void node_snapshot_release(struct node *n, uint64_t transaction);

/* Waits for a change of a database. It is no request: it has no timeout, counts for no limit, and
 * does not keep the database open. In memory of the caller, who ends it with list_remove(&link). */
struct node_watch {
    struct list link;
    uint64_t database_id;
    uint64_t index; /* wire_version.index that this node has reported */
    /* Called once, when this node has applied another transaction, the database is dropped or
     * altered, or the node stops. */
    void (*changed)(struct node_watch *w);
};
/* Begins the watch. Returns false, without beginning it, if one of those events may have happened
 * already. LOOP; may be called inside of reply. */
bool node_watch_begin(struct node *n, struct node_watch *w) MUST_USE;

/* Request the next part after a reply with `more`. It arrives in another reply, later. May be
 * called inside of reply. An error after some parts is reported in rc. If this is not called within
 * LIMIT_PARTS_STALL_MS, the request ends with ERR_TIMEOUT. */
void node_request_next_part(struct node *n, uint64_t ticket);
/* Returns true if the last reply for this ticket is still to come. Any ticket is valid, also 0. LOOP. */
bool node_is_pending(struct node *n, uint64_t ticket);
/* The client has disconnected: reply will not run any more. A proposed write may still be applied.
 * May be called inside of reply. */
void node_abandon(struct node *n, uint64_t ticket);
/* The client may have disconnected. Cancels a request that has changed nothing and is not in the
 * log: a read, or a write that was not proposed. Its reply runs with ERR_CANCELED, within this call
 * or later. Other requests continue, and may be canceled later, e.g. a strong read after its log
 * entry. A write that is being executed together with others succeeds, or fails with ERR_SQL. Must
 * not be called inside of reply. LOOP. */
void node_cancel(struct node *n, uint64_t ticket);

/* An SQL request that has no reply yet (reference/monitoring.md, "Running requests"). */
struct node_running {
    uint64_t id;          /* for node_running_end */
    const char *database; /* its name; NULL: it is the one that was asked for. Borrowed like sql. */
    uint64_t age_ns;      /* since it arrived at this node */
    const char *state;    /* static text */
    struct slice sql;     /* its first statement; borrowed until the next call of this module */
    uint32_t statement_count;
    bool can_end;
};
/* Stores the oldest requests of a database in out, oldest first. Returns their number, at most max
 * (> 0). database: a name; empty: `default`. others: further databases; may be NULL. LOOP. */
struct node_writers_scope;
uint32_t node_running_list(struct node *n, struct slice database,
                           const struct node_writers_scope *others, struct node_running *out,
                           uint32_t max);
/* End a listed request. Must not be called inside of a reply. LOOP.
 * Returns 0: its reply runs with ERR_SQL, within this call or later, and nothing is changed. A
 *            write whose execution is just complete may succeed instead.
 *         ERR_NOT_FOUND: it has ended. ERR_INVALID: it cannot be ended, and continues. */
int node_running_end(struct node *n, struct slice database, uint64_t id,
                     struct err_text *why) MUST_USE;
/* The same for a ticket of node_submit. It has no effect where node_running_end fails. */
void node_interrupt(struct node *n, uint64_t ticket);

/* ---- databases -------------------------------------------------------------------------------
 *
 * A request for a database that does not exist, or is dropped meanwhile, ends with ERR_NO_DATABASE.
 * To change the catalog, submit an EXECUTE with a payload of wire_cmd_catalog. Its reply has no body,
 * and the rc of catalog_apply; raft_index is the id of a new database. */

/* Returns the catalog of this node, including `default`, borrowed for this turn. It is empty until
 * the node is open. */
const struct catalog *node_catalog(const struct node *n);

/* Each database has two accounts in the memory budget. Input that waits must not take the memory that
 * its execution needs. */
enum node_memory_use { NODE_MEMORY_EXECUTION, NODE_MEMORY_INPUT };
#define NODE_UNKNOWN_DATABASE UINT64_MAX /* in place of an id */
/* name: empty for `default`. Returns NODE_UNKNOWN_DATABASE if this node does not know it. */
uint64_t node_database_id(const struct node *n, struct slice name);
/* Both return NULL if n is NULL or has no budget. */
struct mem_budget *node_memory_budget(const struct node *n);
struct mem_account *node_memory_account(const struct node *n, uint64_t database_id,
                                        enum node_memory_use use);
/* Returns true if this node is the leader, and nearly all of its used budget belongs to this open
 * database. Then no other database is the cause if a write lacks memory. n may be NULL. */
bool node_memory_is_used_only_by(const struct node *n, uint64_t database_id);
/* Returns the size above which a SQL text is loaded as a file, because one write needs three copies of
 * it in memory. b may be NULL. */
static inline size_t node_load_text_bytes(const struct mem_budget *b)
{
    return b ? (size_t)b->plan.load_text : LIMIT_LOAD_TEXT_BYTES;
}
/* Writes the text for a client whose request the budget has refused, and returns it. Any thread. */
const char *node_memory_refusal(const struct node *n, struct slice database, struct err_text *out);

/* ---- HTTP requests for another member ---------------------------------------------------------
 *
 * A request of kind WIRE_HTTP is forwarded like a write, but to the member with its address, and in
 * one attempt. ERR_NOT_FOUND: there is no such member. ERR_UNREACHABLE: it is not connected. */

/* Returns the number under which other members reach this node. It depends only on its name. */
uint32_t node_http_address(const struct node *n);
/* Pass each such request of another member to accepted(), as a stream (rq/env.h) that has all its
 * bytes in one call of data(). What was written becomes the reply at env_stream_finish. If the other
 * member gives up, ended() has ERR_RESET. accepted NULL: they are refused. LOOP. */
void node_http_listen(struct node *n, void (*accepted)(void *ctx, struct env_stream *s), void *ctx);

/* ---- loading a database file ----------------------------------------------------------------- */

/* Replaces the database by a file: the caller passes it in chunks. It is stored on disk, checked,
 * proposed in chunks and installed (rq/db.h), by this node or through its leader. A node runs one
 * at a time for each database. If two run in a cluster, the one that began later wins. A drop or a
 * rename of the database ends it with ERR_NO_DATABASE.
 * The file is a database or SQL text, either of them possibly compressed with gzip. From SQL text,
 * the node first makes a database file.
 *
 *   begin ─► taken ─► give ─► taken ─► give … ─► give(last) ─► done
 *
 * done() is called exactly once, at any time, unless canceled. From then on u must not be used. */
struct node_load;
enum { NODE_LOAD_SHA256_BYTES = 32 };
struct node_load_args {
    struct slice database; /* as in struct wire_forward; copied */
    uint64_t database_id;  /* the same; 0: the one that has the name at the beginning */
    /* The database is created first, with these settings (or ERR_EXISTS). It is incomplete until the
     * file is installed, and is dropped after a failure. Not with `resumable` or text(). */
    bool creates;
    uint64_t settings[WIRE_DATABASE_SETTINGS];
    struct slice path; /* with `creates`, as in struct wire_catalog_change; copied */
    uint64_t if_index; /* as in struct wire_load; only for a database file */
    /* Not empty: the file is a backup of the database with this valid name, which has all
     * acknowledged writes, and taken() is never called. Copied. */
    struct slice from;
    enum db_import_checks checks; /* of a database file; HEADER sets wire_load.was_stored */
    /* The file is the content of another database. It must be within the size limit, unless that
     * database has the same limit. */
    struct {
        bool on;
        bool is_exact; /* it keeps the remains of deleted rows, and so all pages of its source */
        uint64_t source_limit; /* WIRE_DATABASE_MAX_BYTES */
    } fork;
    bool boot;           /* this node is the complete cluster: a snapshot follows immediately */
    uint64_t bytes;      /* announced size; 0: unknown, unless `empty` */
    uint64_t origin;     /* as in struct wire_load; 0: this is not a restore */
    uint64_t timeout_ms; /* for each request to the leader */
    bool waits_while_connected; /* as in struct node_request */
    uint32_t retries;
    struct slice user, password; /* as in struct wire_forward; copied */
    struct wire_client client;
    uint64_t lease_token; /* as in struct wire_forward */
    bool empty;           /* no bytes will be passed */
    bool resumable; /* the complete file must have this digest, which also identifies the load */
    uint8_t sha256[NODE_LOAD_SHA256_BYTES];
    /* Not 0: continues a suspended load, and `bytes` is the rest. Of its config only ctx changes. */
    uint64_t offset;
    void (*taken)(void *ctx); /* the next chunk can be passed */
    /* rc: 0; ERR_INVALID (the file cannot be loaded, or the entry was refused: nothing changed),
     * ERR_SQL (a statement of SQL text failed: nothing changed), ERR_NOSPC, ERR_NO_LEADER,
     * ERR_DENIED, … as of node_submit. outcome: of its installation, if rc != 0. why: error
     * text. served_by: as in struct node_answer. */
    void (*done)(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                 const char *served_by);
    /* NULL: SQL text is executed on an empty database. Otherwise it is executed on a copy of the
     * current one, and the load fails if other writes change that meanwhile. But a text of at most
     * load.text_bytes is passed to this function instead of done(); sql: borrowed. */
    void (*text)(void *ctx, struct slice sql);
    void *ctx;
};
/* Begins a load, or continues a suspended one. ask: copied.
 *   returns  0              taken() or done() follows
 *            ERR_BUSY       another load of the database is running; a suspended one is dropped
 *            ERR_FULL       too many loads of other databases are running
 *            ERR_NOT_FOUND  no suspended load has this user, digest, offset and size
 *            ERR_EXISTS, ERR_TOO_BIG, ERR_NOT_OPEN, ERR_NOMEM */
int node_load_begin(struct node *n, const struct node_load_args *ask,
                    struct node_load **out) MUST_USE;
/* Pass the next chunk after taken(). bytes: copied; may be empty. last: the file is complete. */
void node_load_give(struct node_load *u, struct slice bytes, bool last);
/* The client has disconnected: done() is not called. An installation that was proposed continues.
 * Before that, the load is dropped or, if it is resumable, suspended for a limited time
 * (reference/loads.md, "Loads"). */
void node_load_cancel(struct node_load *u);
/* Returns the offset at which the load with ask's user and digest can be continued; 0: it cannot.
 * If it still has a client, it is suspended, and done() is called at once with ERR_BUSY. */
uint64_t node_load_suspend(struct node *n, const struct node_load_args *ask);

/* Clears node_config.awaits_restore. */
void node_restored(struct node *n);

/* ---- cluster --------------------------------------------------------------------------------- */

/* Send a join request for this node to the node at raft_addr, which redirects it to its leader.
 * done() is called exactly once; rc 0: this node is in the committed configuration. */
int node_join(struct node *n, const char *raft_addr, uint64_t timeout_ms,
              void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;

/* This node has found its cluster, and will send no more join requests. node_config.remove_shutdown
 * takes effect only after this call. */
void node_cluster_ready(struct node *n);

/* Bootstrap with other nodes (reference/cluster.md, "Creating a cluster of several nodes"): notify all
 * nodes until the set is complete; request the reservations; then create the node again with
 * `bootstrap` and `initial_members`. */

/* Notify the node at raft_addr, which may be this one, that this node is ready to bootstrap. done()
 * is called exactly once. */
int node_notify(struct node *n, const char *raft_addr, uint64_t timeout_ms,
                void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;
/* Returns true if the expected number of nodes has notified this node and no cluster is known: *out
 * contains them. */
bool node_bootstrap_members(const struct node *n, struct wire_conf *out);
/* Returns true if one of those nodes has awaits_restore. The new cluster must then have it too. */
bool node_bootstrap_awaits_restore(const struct node *n);
/* Returns true if a handshake in the last minute has shown that a cluster may exist already. The caller
 * must not create one then. */
bool node_bootstrap_is_postponed(const struct node *n);
/* Request a reservation from the node at raft_addr, which may be this one. done() is called exactly
 * once. rc 0: it is in no cluster, and will help no other node to create one; ERR_BUSY: it refuses. */
int node_reserve(struct node *n, const char *raft_addr, uint64_t timeout_ms,
                 void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;
/* Reservations expire, so the caller must have the last one NODE_RESERVE_BY_MS after its first request. */
enum { NODE_RESERVE_BY_MS = 20 * 1000, NODE_FOUND_BY_MS = 20 * 1000 };
/* Request a reservation from all of them: they will bootstrap only with this node. done() is called
 * exactly once. rc 0: granted; the result of node_bootstrap_members is valid for NODE_FOUND_BY_MS,
 * and the bootstrap must begin within that time, or a new reservation is necessary. ERR_BUSY:
 * another node bootstraps, or will; other errors: a node was not reached and was removed from the
 * set. Immediate ERR_BUSY, ERR_NOT_READY: incomplete, a request is running, or not open. timeout_ms:
 * for each node. */
int node_bootstrap_start(struct node *n, uint64_t timeout_ms,
                         void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;

/* A client's request about a member, for the leader. If another node is the leader, it checks the
 * credentials with its own file: ERR_DENIED. */
struct node_member_request {
    struct slice name;
    struct slice user, password; /* user.len 0: no credentials */
    uint64_t timeout_ms;
    uint32_t version; /* for node_upgrade, which uses no name */
};
/* Remove a member by name, through the leader. If it is unknown, done gets ERR_NOT_FOUND and a
 * text that lists the members. o: borrowed for the call. If it returns an error, nothing has begun and
 * done is not called. The member may be removed although done gets one of these errors:
 *   ERR_LEADERSHIP_LOST      the leader has stepped down or stopped after it proposed the change
 *   ERR_TIMEOUT              the change, or the reply of the leader, took too long
 *   ERR_RESET, ERR_PROTOCOL  that reply was lost, or is malformed
 *   ERR_CANCELED             this node stops
 * With any other error the change was not proposed. */
int node_remove(struct node *n, const struct node_member_request *o,
                void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;
/* The same as node_transfer, through the leader. May also return ERR_NO_LEADER, ERR_REFUSED,
 * ERR_NOT_READY, ERR_FULL. The errors that leave the outcome unknown are among those of node_remove. */
int node_stepdown(struct node *n, const struct node_member_request *o,
                  void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;
/* Transfer leadership to a member, or (len 0) to any. Returns ERR_NOT_LEADER, ERR_NOT_FOUND,
 * ERR_INVALID, or ERR_BUSY (a transfer is running) immediately; 0: done() is called when the
 * transfer has ended. */
int node_transfer(struct node *n, struct slice name,
                  void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;

/* Take a snapshot of each database with new entries, store the catalog, and compact the log except
 * for `trailing` entries (POST /snapshot). Returns 0: done() is called exactly once. ERR_EXISTS:
 * all snapshots are current; ERR_BUSY: another request is running; ERR_NOT_READY. */
int node_snapshot(struct node *n, uint64_t trailing,
                  void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;

/* Returns the numeric address for other nodes; "" before it listens. Borrowed until
 * node_destroy. */
const char *node_bound_addr(const struct node *n);

/* Replies of other nodes that contradict the membership stored on this node. */
enum cluster_conflict_kind {
    NODE_CONFLICT_NONE,
    NODE_CONFLICT_CLUSTER, /* another cluster has this node as a member; it serves no data */
    NODE_CONFLICT_REMOVED, /* this node was removed from its cluster */
    /* Its data directory is an older copy: it lost entries that it had acknowledged. */
    NODE_CONFLICT_OLDER,
    /* Its cluster was replaced, or has lost an entry that this node has committed; it serves no data. */
    NODE_CONFLICT_STOPPED,
    NODE_CONFLICT_RECOVERY, /* see node_start_config.awaits_recovery */
};

enum { NODE_SQLITE_MAX = 31 };
struct node_member_view {
    char name[WIRE_NAME_MAX + 1], addr[WIRE_ADDR_MAX + 1];
    bool voter, replica; /* neither: it is joining as a voter */
    bool leader, self;
    bool has_moved;                /* it is this node, which now has another address */
    bool has_this_directory;       /* also if this node was started with another ID */
    bool connected;                /* in either direction */
    struct version_range versions; /* the cluster versions that it supports; zeros: not connected */
    /* Committed entries that it has not had for a while; only known on the leader, else 0. */
    uint64_t behind;
    const char *behind_why; /* NULL: it is not behind */
    bool build_differs;     /* it has another SQLite build or CPU architecture than this node */
    char sqlite[NODE_SQLITE_MAX + 1]; /* its SQLite version, if build_differs */
    bool
        extensions_differ; /* sqlite has the digest of its extensions after a "+", or it has none */
    /* Only known on the leader, else 0. */
    uint64_t match_index; /* the last entry that it has stored */
    uint64_t lag_ms;      /* time since it had all committed entries; 0: it has them */
};
/* Fields that describe one database are those of `default`: snapshot_*, db*, applied_wall_ns,
 * readers, writer_busy, database_access, and transfers.receiving and .sending. */
struct node_status {
    bool open;                    /* the store is open */
    char name[WIRE_NAME_MAX + 1]; /* this node's */
    /* Term of the last strong read that was answered on this node; 0: none. */
    uint64_t strong_read_term;
    /* Open, leader known, a voter or read replica, the log from before the start is applied, and no
     * snapshot is being received. It may still be behind: see node_has_caught_up. */
    bool ready;
    struct err_text not_ready; /* reason; "": ready */
    bool awaits_restore;       /* ready, except that it waits for the restore of a backup */
    enum raft_role role;
    bool shutdown; /* removed from the cluster, and Raft has stopped (remove_shutdown) */
    bool voter, has_leader;
    char leader_name[WIRE_NAME_MAX + 1], leader_addr[WIRE_ADDR_MAX + 1],
        leader_api_url[WIRE_ADDR_MAX + 1];
    uint64_t term, commit_index, applied_index, last_log_index, last_log_term, conf_index;
    int64_t leader_contact_ns; /* time since the last contact; -1: never; 0 on the leader */
    uint32_t member_count;
    struct node_member_view members[RAFT_NODES_MAX]; /* ordered by name */
    uint64_t cluster_id;                             /* 0: the node has no entry and no snapshot */
    uint64_t store_id;
    struct node_versions {
        uint32_t current; /* the highest that is known to be committed */
        uint32_t pending; /* a higher one in the log, not known to be committed; 0: none */
        uint32_t
            available; /* the highest that all members are known to support; at least current */
        struct version_range supported; /* by this node */
    } versions;
    enum cluster_conflict_kind conflict;
    /* Reason and next step for the operator; NULL: none. Borrowed for this turn. */
    const char *conflict_text;
    uint64_t snapshot_index, snapshot_term; /* not Raft's: that is saved_index; 0: none */
    struct db_state db;                     /* after the last completed batch */
    uint64_t checksum_index; /* db.checksum holds up to here, past the entries of other databases */
    struct db_settings db_settings;
    struct {
        uint64_t first_index, last_index, disk_bytes, sync_count, oldest_segment_entries;
        uint64_t durable_index;    /* the last entry that is synced, or in a snapshot */
        uint64_t cache_bytes;      /* recent entries in memory */
        uint32_t append_count_max; /* entries in one message to another node */
        bool recovered;            /* its cluster was made by a recovery */
    } log;
    /* All requests in progress, including reads; the reads among them that wait to start. */
    uint32_t pending_writes, pending_reads;
    uint64_t pending_bytes;
    int64_t applied_wall_ns; /* time of the last applied batch; 0: none */
    struct {
        uint32_t max, open, busy; /* read connections */
    } readers;
    bool writer_busy;
    struct {
        uint64_t free_bytes, reserve_bytes; /* 0, 0: not measured yet */
        bool low;                           /* writes are refused */
    } disk;
    struct {
        enum { NODE_WHOLE, NODE_DAMAGED } state; /* DAMAGED: any open database is */
        bool held;        /* `default` refuses requests until it is repaired */
        const char *text; /* description of the damage; "": none. Borrowed for this turn. */
        int64_t since_ns; /* wall clock; start of the last repair of `default` */
    } repair;
    /* Static texts (internals/storage.md, "Taking a snapshot"); NULL until the node is open. */
    const char *database_access, *snapshot_step;
    const char *write_delay; /* why writes wait, or "none"; static; NULL until the node is open */
    struct {
        bool receiving;
        uint32_t sending;
        uint32_t write_pause_ms; /* between batches, so that a joining node catches up */
    } transfers;                 /* of snapshots */
};
void node_status_get(const struct node *n, struct node_status *out);

/* Returns the record of the node in its own configuration; NULL: it has none. */
static inline const struct node_member_view *node_status_self(const struct node_status *s)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (s->members[i].self)
            return &s->members[i];
    return NULL;
}

/* Returns true if the node has synced and applied all entries that were committed when a leader
 * reported this term and commit index (internals/cluster.md, "Readiness"). The commit index of a new
 * leader can be too low, so an entry of its term is required as well (thesis §6.4). That is enough on the
 * leader, which acknowledges a write only after applying it. */
static inline bool node_has_caught_up(const struct node_status *s, uint64_t term,
                                      uint64_t commit_index)
{
    return s->db.applied_term >= term &&
           ((s->role == RAFT_LEADER && s->term == term) ||
            (s->applied_index >= commit_index && s->log.durable_index >= commit_index));
}

/* Totals since the start. */
struct node_counters {
    struct node_forwarded_counters { /* client requests forwarded to the leader */
        uint64_t executions, queries, requests, loads, backups, removals, stepdowns;
        uint64_t executions_failed, queries_failed, requests_failed; /* error reply or disconnect */
    } forwarded;
    struct node_retried_counters { /* further attempts to reach a leader */
        uint64_t executions, queries, requests, loads;
        uint64_t last_attempts; /* retries that used a request's last attempt, for any cause */
    } retried;
    struct node_failed_counters { /* requests of this node that failed because of the cluster */
        uint64_t count;
        int last_rc;
    } failed;
    struct node_served_counters { /* requests of other nodes */
        uint64_t executions, queries, requests, loads, backups, removals, stepdowns;
        uint64_t joins, notifies, metas, meta_replies;
    } served;
    struct node_database_counters {
        uint64_t opened, closed;
        uint64_t postponed; /* left to a repair by a catch-up, because no member could send them */
        uint64_t count, open, bytes, saved_index; /* present values; only in node_counters_get */
    } databases;             /* only postponed and saved_index cover `default` */
    uint64_t self_metas;     /* requests of this node about itself */
    uint64_t asks_timed_out; /* requests of this node that timed out */
    /* Requests that got an entry, which several can share; bytes of those entries. */
    uint64_t commands_proposed, command_bytes_proposed;
    uint64_t executions_refused;       /* writes that failed in the writer without an entry */
    struct node_transaction_counters { /* on the leader */
        uint64_t aborted;              /* rolled back because they made others wait */
        uint64_t suspensions, replays, replay_ns, conflicts;
        uint64_t waits;     /* steps that were blocked by the claim of another transaction */
        uint64_t paused_ns; /* between steps of those that keep the writer, while writes waited */
    } transactions;
    uint64_t joins, joins_ignored, removed_before_joins;
    uint64_t reads_confirmed, reads_unconfirmed; /* linearizable */
    uint64_t confirm_last_ns;                    /* duration of the last confirmation */
    uint64_t members_reaped, members_not_reaped;
    uint64_t members_suspected;      /* lost connections of members that then refused a new one */
    uint64_t leader_changes;         /* another leader, or none */
    uint64_t applies, apply_last_ns; /* applied batches, and duration of the last one */
    uint64_t short_reads;            /* answered without a job of their own */
    uint64_t reader_waits, reader_wait_ns; /* reads that waited for a connection */
    uint64_t snapshots, snapshots_asked; /* snapshots; part of them that node_snapshot requested */
    uint64_t snapshots_wal;              /* because of snapshot.wal_bytes */
    uint64_t snapshots_failed, snapshots_asked_failed;
    uint64_t vacuums_put_off;         /* not enough disk space */
    uint64_t recoveries;              /* that this process has taken part in */
    uint64_t backups, backups_failed; /* on this node */
    uint64_t installs;                /* received snapshots that were installed */
    struct node_transfer_counters {
        uint64_t chunks,
            bytes; /* as transferred; bytes: with the summaries, which go the other way */
        uint64_t failed, resumed;
        uint64_t stored_bytes; /* receiver: chunks, uncompressed and each only once */
        uint64_t in_place;     /* receiver: installs without new files */
    } snapshot_receive, snapshot_send;
    struct {
        uint64_t pages, passes, damaged;
    } scrub; /* of stored snapshots */
    uint64_t repairs_begun, repairs, repaired_pages;
    struct db_query_counts queries; /* of read connections */
    struct node_writer_counters {   /* those of struct db_state, summed over all databases */
        uint64_t statements_prepared, statements_cached, batches, batches_redone;
        struct db_counters db; /* its durations are those of `default` */
        uint64_t waiting;      /* writes and transactions that now wait for a writer */
        uint64_t held;         /* writers that an open transaction holds now */
    } writers;
    struct peer_counters peers;
};
void node_counters_get(const struct node *n, struct node_counters *out);
/* Returns the size of the files of all databases of an open node; 0 if they are in memory. */
uint64_t node_database_disk_bytes(const struct node *n);

/* Histograms of durations on this node, in nanoseconds. LOOP; borrowed until node_destroy. */
struct node_times {
    /* One value per write of a client, as in wire_phases. */
    struct histogram write_queue, write_quorum, write_apply;
    /* One value per job that appends to the log and syncs it. */
    struct histogram log_sync;
    struct histogram read_wait, read_run; /* one value per read */
    struct histogram forward;             /* one value per forwarded request with a reply */
};
const struct node_times *node_times_get(const struct node *n);

/* Request the state of a member (GET /nodes, /leader, readyz's sync). name: also that of this node.
 * Returns ERR_NOT_READY, ERR_NOT_FOUND, ERR_FULL, or 0: done is called exactly once, in a later
 * turn; meta: borrowed, NULL unless rc is 0. */
int node_meta(struct node *n, struct slice name, uint64_t timeout_ms,
              void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why),
              void *ctx) MUST_USE;

/* For oracles and tests: internal state, read-only; not for the api module. */
const struct raft *node_raft(const struct node *n); /* NULL while opening */
void node_check(const struct node *n);              /* asserts the invariants of the module */
struct db *node_database(const struct node *n);     /* `default`; may be NULL */
/* Calls visit for each queue and buffer of the node. It counts their elements, so it is slow. */
void node_usage(const struct node *n, limit_usage_fn *visit, void *ctx);
/* Simulator: fn is called after each batch of applied entries of any database, and without entries
 * after the installation of a snapshot. NULL: off. */
typedef void node_applied_fn(void *ctx, uint64_t database_id, uint64_t index,
                             const struct db_entry *entries, uint32_t count,
                             const struct db_state *state);
void node_on_applied(struct node *n, node_applied_fn *fn, void *ctx);

#endif
