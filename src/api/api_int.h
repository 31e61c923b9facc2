/* api_int.h — private declarations of src/api. The list starts with the highest layer.
 *
 *   api.c                listens and stops; sets the callbacks of the connections
 *   api_route.c          order of the checks, table of endpoints
 *   api_unsupported.c    refuses what the endpoint of a request would ignore
 *   api_snapshot.c       /snapshot
 *   api_running.c        /db/running
 *   api_activity.c       /activity
 *   api_samples.c        /metrics/samples, /metrics/metadata
 *   api_optimize.c       /db/optimize
 *   api_writers.c        /db/writers
 *   api_applications.c   /applications
 *   api_migration.c      /db/migration, /db/execute?online, /migrations
 *   api_leases.c         /leases
 *   api_load.c           /db/load, /boot; api_db.c handles SQL text
 *   api_backup.c         /db/backup
 *   api_changes.c        /db/changes
 *   api_members.c        POST /leader, /remove, /promote, /demote; api_nodes.c handles GET /leader
 *   api_db.c             calls api_queue_request.c, api_queue_flush.c, api_queue.c
 *   api_hrana_http.c     libSQL's protocol; api_hrana.h lists its other files
 *   api_misc.c, api_console.c, api_nodes.c, api_ready.c, api_vars.c, api_metrics.c
 *   api_status.c         calls api_status_store.c (calls api_status_snapshot.c), api_json_tree.c
 *   api_relay.c          passes a request to the node that has its transaction
 *   api_choice.c         the database of a request
 *   api_auth.c           credentials of the client
 *   api_member_meta.c    requests the metadata of a member, with retries
 *   api_reply.c          one response per request, complete or in parts
 *   api_params.c         query parameters
 *   api_conn.c           input, output, timeouts; one request at a time
 *   api_job.c            decodes large requests outside of the LOOP
 *   api_write_options.c  idempotency keys and conditions of writes
 *   api_conn_buffers.c   buffers that only an active connection needs
 *   api_body.c (calls api_slots.c), api_form.c, api_value.c, api_date.c: pure
 *
 * Lower layers notify higher ones through two callbacks in struct api: dispatch and conn_removed.
 * api_encode.c is the codec: it runs in the lane that produces the rows, and uses the pure files.
 * Everything except the codec and the work of api_job.c runs on the LOOP. */
#ifndef RQ_API_INT_H
#define RQ_API_INT_H

#include "server/api_turn.h"
#include <rq/api.h>
#include <rq/auth_queue.h>
#include <rq/cdc.h>
#include <rq/http.h>
#include <rq/json.h>
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>

/* ---- query parameters ------------------------------------------------------------------------ */

#define API_FLAG_TABLE(X)                                                                          \
    X(PRETTY, "pretty")                                                                            \
    X(TIMINGS, "timings")                                                                          \
    X(TRANSACTION, "transaction")                                                                  \
    X(ASSOCIATIVE, "associative")                                                                  \
    X(BLOB_ARRAY, "blob_array")                                                                    \
    X(EXACT_BLOBS, "exact_blobs")                                                                  \
    X(EXACT_VALUES, "exact_values")                                                                \
    X(QUALIFY_COLUMNS, "qualify_columns")                                                          \
    X(RAFT_INDEX, "raft_index")                                                                    \
    X(FRESHNESS_STRICT, "freshness_strict")                                                        \
    X(REDIRECT, "redirect")                                                                        \
    X(BRIEF, "brief")                                                                              \
    X(NOFOLLOW, "nofollow")                                                                        \
    X(ALL, "all")                                                                                  \
    X(QUEUE, "queue")                                                                              \
    X(WAIT, "wait")                                                                                \
    X(NOLEADER, "noleader")                                                                        \
    X(READS, "reads")                                                                              \
    X(LOCAL, "local")                                                                              \
    X(CLUSTER, "cluster")                                                                          \
    X(NONVOTERS, "nonvoters")                                                                      \
    X(PROGRESS, "progress")                                                                        \
    X(SYNC, "sync")                                                                                \
    X(PHASES, "phases")                                                                            \
    X(NO_INTEGRITY_CHECK, "no_integrity_check")                                                    \
    X(REHEARSE, "rehearse")                                                                        \
    X(DROPPED, "dropped")                                                                          \
    X(RENAMED, "renamed")                                                                          \
    X(ONLINE, "online")                                                                            \
    X(VACUUM, "vacuum")                                                                            \
    X(COMPRESS, "compress")

enum api_flag_bit {
#define API_FLAG_BIT_(name, text) API_FLAG_BIT_##name,
    API_FLAG_TABLE(API_FLAG_BIT_)
#undef API_FLAG_BIT_
};
enum api_flag {
#define API_FLAG_(name, text) API_FLAG_##name = 1 << API_FLAG_BIT_##name,
    API_FLAG_TABLE(API_FLAG_)
#undef API_FLAG_
};

struct api_params { /* slices point into the query or the arena */
    uint32_t flags; /* enum api_flag: the flag is on */
    bool has_q, has_key, has_level, has_timeout, has_linearizable_timeout;
    /* A condition (docs/use/api.md); parsed by api_write_options.c. */
    bool has_if_index, has_if, has_is;
    struct slice q, key, ver, fmt, tables, mode, node, if_index, if_query, is_rows;
    struct slice at, since, limit; /* their endpoints parse them */
    uint32_t error_options;        /* API_ENCODE_ONLY_ERROR_…, from `errors` */
    enum wire_level level;
    int64_t timeout_ns; /* default 30 s */
    int64_t freshness_ns, db_timeout_ns, linearizable_timeout_ns;
    int64_t retries, trailing_logs;
    int64_t wait_index; /* 0: none; never negative */
    /* last_insert_id and rows_affected. `own` is false if neither is given. */
    struct wire_session session;
};
/* Returns 0; ERR_INVALID with the texts of reference/http-api.md, "Query parameters"; ERR_NOMEM. */
int api_params_parse(struct slice query, struct arena *a, struct api_params *out,
                     struct err_text *why) MUST_USE;
static inline bool api_params_has(const struct api_params *p, enum api_flag flag)
{
    return (p->flags & (uint32_t)flag) != 0;
}
uint32_t api_params_retries(const struct api_params *p); /* negative counts as 0 */
/* At least 1 ms; 0 means the default. */
uint64_t api_params_timeout_ms(const struct api_params *p);

/* ---- request bodies -------------------------------------------------------------------------- */

/* Decode the JSON form directly into a command payload. scratch: for strings with escapes; the
 * caller resets it. count: number of statements. Returns 0; ERR_INVALID with the texts of
 * reference/http-api.md, "Statement request bodies"; ERR_TOO_BIG; ERR_NOMEM. */
int api_body_decode(struct slice body, enum wire_cmd_kind kind, uint16_t flags,
                    struct arena *scratch, struct buf *payload, uint32_t *count,
                    struct err_text *why) MUST_USE;
/* Like api_body_decode, for the body and the parameters of r. It appends to the command that was
 * started in the payload of the connection. */
struct api_request;
int api_body_statements(const struct api_request *r, uint32_t *count,
                        struct err_text *why) MUST_USE;
/* Append the condition of the parameters `if` and `is` to that command. Returns 0; ERR_INVALID with a
 * text; ERR_NOMEM. */
int api_body_condition(const struct api_request *r, struct err_text *why) MUST_USE;
/* One text without parameters (reference/http-api.md, "Statement request bodies"). */
int api_body_plain(struct slice sql, enum wire_cmd_kind kind, uint16_t flags,
                   struct buf *payload) MUST_USE;

/* Parameters of a statement, of which some are JSON objects (api_slots.c). */
struct api_slots {
    uint32_t count;       /* of parameters; each name of an object is one */
    uint32_t first_named; /* position of the first parameter from an object */
    uint32_t cap;         /* of names */
    struct slice *names;  /* of parameters first_named .. count-1; len 0: given by position */
};
/* 0; ERR_INVALID: *why names a variable that gets no value; ERR_NOMEM. */
int api_slots_check(const struct api_slots *given, struct slice sql, struct arena *arena,
                    struct err_text *why) MUST_USE;

/* ---- results --------------------------------------------------------------------------------- */

enum { /* encode_options: sent with a forwarded request */
       API_ENCODE_ASSOCIATIVE = 1,
       API_ENCODE_BLOB_ARRAY = 2,
       API_ENCODE_QUALIFY = 4,
       API_ENCODE_PRETTY = 8,
       API_ENCODE_TIMINGS = 16,
       API_ENCODE_PHASES = 32, /* not in rqlite; used by src/node, not by the encoder */
       API_ENCODE_HRANA = 64,  /* records for api_hrana.c; excludes the options above */
       API_ENCODE_DESCRIBE = 128,
       API_ENCODE_EXACT_BLOBS = 256, /* not in rqlite */
       /* Not in rqlite, and not in NODE_ENCODE_OPTIONS_1_3. */
       API_ENCODE_EXACT_VALUES = 512,
       API_ENCODE_ONLY_ERROR_V1 = 1024, /* errors=v1 */
       API_ENCODE_ONLY_ERROR_V2 = 2048, /* errors=v2; not in NODE_ENCODE_OPTIONS_1_3 */
};
/* First byte of the codec's output. The comments describe the bytes after it. */
enum {
    API_BODY_RESULTS = 'R',    /* the JSON array of results, indented as a member of the envelope */
    API_BODY_ERROR = 'E',      /* the text of the envelope's "error" */
    API_BODY_EXPIRED = 'T',    /* like ERROR, with empty results */
    API_BODY_UNMET = 'U',      /* like ERROR, with status 412 */
    API_BODY_KEY_REUSED = 'K', /* like ERROR, with status 422 */
    API_BODY_REPLAYED = 'P',   /* u64 index, little-endian, then one of the others */
    API_BODY_FAIL = 'F',       /* the text of a 500: the results cannot be encoded */
    API_BODY_HRANA = 'H',      /* see api_hrana_record.h */
};
/* In a record, instead of a result code of SQLite: the results could not be encoded. */
enum { API_HRANA_NOT_ENCODED = 0xFFFF };
/* The encoder for libSQL clients. sink_is: s belongs to this encoder. sink_failed: the results did
 * not fit into out, which contains an error instead. */
struct db_sink *api_hrana_sink_new(struct buf *out);
bool api_hrana_sink_is(const struct db_sink *s);
bool api_hrana_sink_failed(struct db_sink *s);
void api_hrana_sink_resume(struct db_sink *s);
void api_hrana_sink_free(struct db_sink *s);

enum api_column_kind { API_COLUMN_PLAIN, API_COLUMN_BOOLEAN, API_COLUMN_DATE };
struct api_column {
    struct slice name, type; /* type: lower case; of the first row's value if none was declared */
    bool declared;
    bool is_repeated; /* while the associative form is prepared: a later column has its name */
    enum api_column_kind kind;
};
/* These functions take the options API_ENCODE_…. */
void api_column_classify(struct api_column *c, uint32_t options); /* fills kind from type */
/* Writes "error" and "error_v2" into the result of a statement
 * (reference/http-api.md, "Error texts of statements"). sqlite_rc: 0: none. */
void api_error_put(struct json_writer *w, uint32_t options, int sqlite_rc, struct slice text);
/* Writes the value of "results" for a request that failed as a whole.
 * unknown: it may have been applied. */
void api_error_results_put(const struct api_request *r, struct json_writer *w, struct slice error,
                           bool unknown);
/* Returns the type of an undeclared column from its first value. */
const char *api_value_type(const struct db_value *v, uint32_t options);
void api_value_write(struct json_writer *w, const struct api_column *c, const struct db_value *v,
                     uint32_t options);
/* Writes an array of `count` values. */
void api_row_write(struct json_writer *w, const struct api_column *columns,
                   const struct db_value *values, uint32_t count, uint32_t options);

enum { API_TIME_TEXT_MAX = 48 };
/* RFC 3339 in UTC, fraction without trailing zeros; 0 if the year is outside of 0..9999. */
size_t api_time_text(int64_t seconds, uint32_t nanos, char *dst);
/* Wall clock of env as RFC 3339. */
size_t api_time_wall_text(int64_t wall_ns, char *dst);
/* reference/http-api.md, "Values": convert a date, which may have a time, to RFC 3339. Returns the
 * length, or 0 unless the whole text is a valid date whose fraction fits into nine digits. */
size_t api_time_from_text(struct slice text, char *dst);
/* Parses the same texts into whole milliseconds since 1970. Without an offset, the time is UTC. */
bool api_time_parse_ms(struct slice text, int64_t *out);

/* ---- objects of the module ------------------------------------------------------------------- */

/* Counters of this module, with their "map.key" in /debug/vars. */
#define API_COUNTER_TABLE(X)                                                                       \
    X(AUTH_FAIL, "http.auth_fail")                                                                 \
    X(AUTH_OK, "http.auth_ok")                                                                     \
    X(EXECUTE_STMTS_RX, "http.execute_stmts_rx")                                                   \
    X(EXECUTIONS, "http.executions")                                                               \
    X(META_RETRIES, "cluster.num_get_node_api_req_retries")                                        \
    X(LEADER_NOT_FOUND, "http.leader_not_found")                                                   \
    X(NUM_READYZ, "http.num_readyz")                                                               \
    X(NUM_STATUS, "http.num_status")                                                               \
    X(QUERIES, "http.queries")                                                                     \
    X(QUERY_STMTS_RX, "http.query_stmts_rx")                                                       \
    X(REQUEST_STMTS_RX, "http.request_stmts_rx")                                                   \
    X(REQUESTS, "http.requests")                                                                   \
    X(SQL_ANALYZE, "http.sql_analyze")                                                             \
    X(UI, "http.ui")                                                                               \
    X(BACKUPS, "http.backups")                                                                     \
    X(LOADS, "http.loads")                                                                         \
    X(BOOT, "http.boot")                                                                           \
    X(USER_REAPS, "http.user_reaps")                                                               \
    X(USER_SNAPSHOTS, "http.user_snapshots")                                                       \
    X(QUEUED_EXECUTIONS, "http.queued_executions")                                                 \
    X(QUEUED_FAILED, "http.queued_executions_failed")                                              \
    X(QUEUED_LEADERSHIP_LOST, "http.queued_executions_leadership_lost")                            \
    X(QUEUED_NO_LEADER, "http.queued_executions_no_leader")                                        \
    X(QUEUED_NOT_LEADER, "http.queued_executions_not_leader")                                      \
    X(QUEUED_STMTS_RX, "http.queued_executions_num_stmts_rx")                                      \
    X(QUEUED_STMTS_TX, "http.queued_executions_num_stmts_tx")                                      \
    X(QUEUED_OK, "http.queued_executions_ok")                                                      \
    X(QUEUED_REQUESTS_FAILED, "") /* only in /metrics */                                           \
    X(QUEUED_UNKNOWN_ERROR, "http.queued_executions_unknown_error")                                \
    X(QUEUED_WAIT, "http.queued_executions_wait")                                                  \
    X(QUEUED_WAIT_TIMEOUT, "http.queued_executions_wait_timeout")                                  \
    X(QUEUE_FLUSH, "queue.num_flush")                                                              \
    X(QUEUE_TIMEOUT, "queue.num_timeout")                                                          \
    X(QUEUE_OBJECTS_RX, "queue.objects_rx")                                                        \
    X(QUEUE_OBJECTS_TX, "queue.objects_tx")

enum api_counter {
    API_COUNT_NONE = 0,
#define API_COUNTER_(name, text) API_COUNT_##name,
    API_COUNTER_TABLE(API_COUNTER_)
#undef API_COUNTER_
        API_COUNT_MAX_
};

struct api_conn;
struct api_route;

/* The first field of the state that an endpoint keeps while its request waits. If the connection
 * closes, the operation sends no response. It continues unless disconnected() ends it. */
struct api_op {
    struct api_conn *conn; /* NULL: the client has disconnected */
    /* Called when the client disconnects; may free the operation, because no reply of src/node follows.
     * May be NULL. */
    void (*disconnected)(struct api_op *op);
    /* Called instead of src/node when a part of the response was sent. May be NULL. */
    void (*part_sent)(struct api_op *op);
    /* Not NULL: the operation has replaced HTTP by another protocol, and consumes conn->in. Called
     * when there may be input, when output was sent, and when the server stops. It must not close
     * the connection before it returns. */
    void (*upgraded)(struct api_op *op);
    /* Called when the server stops. It must not respond before it returns. May be NULL. */
    void (*stopping)(struct api_op *op);
    /* See api_op_watch_disks: checks the disks, and may end the request. May be NULL. */
    void (*check)(struct api_op *op);
};

struct api_request;
typedef void api_catalog_fn(struct api_request *r, const struct node_answer *a);

struct api_request { /* part of its connection; valid until the response */
    struct api_conn *conn;
    const struct http_message *message; /* borrowed from the parser until the response */
    struct slice path;                  /* percent-decoded */
    struct slice path_raw, query_raw;
    struct slice database; /* a valid name; empty: `default`. `path` lacks its prefix */
    uint64_t database_id;  /* not 0: the request fails if the name has another id now */
    uint64_t lease_token;  /* of X-Rqlite-Lease; 0: none */
    bool names_database;   /* in its path, a header or its host; it may be `default` */
    bool asks_cluster;     /* it has X-Rqlite-Cluster, so the response gets that header too */
    bool has_prefix;       /* the path names the database */
    api_catalog_fn *catalog_done; /* api_choice.c */
    struct {                      /* api_choice_prepare */
        bool binds, read_only;
        api_catalog_fn *done;
    } choice;
    struct api_params params;
    const struct api_route *route;
    const struct api_request *handshake; /* of its WebSocket; NULL: it came over HTTP */
    const struct auth_basic *basic;      /* credentials of the request; NULL: none */
    struct slice privileges;             /* rq/wire/privileges.h */
    struct auth_queue_request auth_queue_request;
    struct {                 /* api_auth_check */
        unsigned options;    /* enum api_auth_option */
        struct arena *arena; /* for `privileges`; NULL: that of the connection */
        void (*done)(struct api_request *r, enum auth_queue_result answer);
        void (*again)(struct api_request *r); /* api_auth_also */
        bool has_database;                    /* the default database of its user was considered */
    } auth;
    bool has_json_errors; /* api_reply_error sends {"error":…} instead of a line of text */
    bool read_only;       /* the client has the permission `query`, but not `execute` */
    /* If its SQL fails as a whole. UNKNOWN unless it is one transaction: earlier statements are kept. */
    enum wire_outcome sql_failure_outcome;
    uint64_t started_ns;
    uint64_t ticket; /* 0: no pending request in src/node */
    bool in_parts;   /* the head and a part of the body were sent */
    bool chunked;    /* false: closing the connection ends the body (HTTP/1.0) */
    bool part_due;   /* request the next part from src/node when the output is sent */
    bool cancelable; /* call node_cancel() if the client closes its side of the connection */
    uint32_t parts_given, parts_seen; /* parts_seen: value at the last check by api_conn.c */
    bool body_open;                   /* the body is streamed and not complete yet */
    bool body_wanted;                 /* set by api_conn_body_want */
    bool body_is_fast;                /* its last piece was large */
    /* Receives the next bytes of the body (borrowed). last: the body is complete. */
    void (*body)(struct api_request *r, struct slice bytes, bool last);
    struct api_op *op; /* NULL: none */
};

enum { API_STATUS_FIRST = 200, API_STATUS_END = 600 };

enum { API_CHECKERS_MAX = 32 };
struct api_drain { /* api_drain.c */
    enum {
        API_DRAIN_NONE,
        API_DRAIN_BALANCERS,   /* until their health checks have failed */
        API_DRAIN_STREAMS,     /* until transactions have ended and WebSockets are closed */
        API_DRAIN_CONNECTIONS, /* the same; the port is closed, and connections get a last request */
        API_DRAIN_ENDED,
    } phase;
    bool has_balancer;
    uint64_t since_ns, limit_ns; /* of the present wait */
    uint64_t request_ns;         /* the last request of a client for a database; 0: none */
    struct api_removal {         /* api_drain_for_removal */
        uint64_t until_ns;       /* the node is not ready until then */
        bool awaits_balancers;   /* else it waits for requests and streams to end */
    } removal;
    struct env_timer timer;
    void (*done)(void *ctx);
    void *ctx;
    struct api_checker { /* a client of /readyz */
        uint64_t id;
        uint64_t last_ns, gap_ns; /* its last check, and the time before that one */
        uint64_t interval_ns;     /* 0: its checks are not regular */
        uint32_t refusals;        /* checks since the start of the drain */
    } checkers[API_CHECKERS_MAX];
};
/* Returns the reason why the node reports "not ready" although it serves; NULL: it does not. */
const char *api_checkers_refusal(const struct api *a);
void api_checkers_note(const struct api_request *r); /* r is a health check */
/* Returns true if a balancer may still take this node for ready. */
bool api_checkers_send_requests(const struct api_drain *d, uint64_t now_ns);

enum { API_TICKETS_MAX = 256 };
struct api_tickets { /* api_console_ticket.c */
    uint64_t issuer; /* identifies this process; 0: it has issued none yet */
    struct {
        uint64_t number;
        uint64_t user;         /* a hash of the name */
    } unused[API_TICKETS_MAX]; /* the oldest first */
    size_t count;
};

struct api {
    struct env *env;
    struct node *node; /* NULL: none yet */
    struct cdc *cdc;   /* NULL: changes are not captured */
    struct auth_queue *auth_queue;
    struct env_listener *listener;
    struct arena arena; /* holds the strings below */
    const char *bind_addr, *adv_addr, *raft_addr, *version;
    struct { /* as in api_config */
        const char *origin;
        const char *hosts; /* also NULL if the port is not on loopback */
    } allowed;
    struct api_monitor monitor;
    struct api_history history;
    struct api_facts facts;
    struct {
        struct buf common;    /* headers that are the same in every response */
        struct buf preflight; /* replaces them for a CORS preflight: a proxy may allow the origin */
    } headers;
    struct {
        struct buf header; /* Date */
        int64_t second;
    } date;
    uint64_t responses[API_STATUS_END - API_STATUS_FIRST]; /* by status */
    struct env_log_limit refusals_limit;
    int64_t start_wall_ns;
    uint64_t start_ns;
    /* All connections that are not freed yet. Idle ones are in the order in which they became
     * idle. */
    struct list conns;
    uint32_t conn_count;
    uint32_t conn_closed_count; /* those that have no file descriptor any more */
    uint32_t conn_max;          /* of the open ones that are not in the reserve */
    struct limits limits;
    struct {                    /* effects of conn_max */
        uint32_t reserve_count; /* connections with in_reserve */
        uint64_t refused, unused_closed;
        uint64_t logged_ns; /* time of the last log line; 0: none */
    } overflow;
    struct {
        size_t input;         /* of all connections */
        size_t hrana_answers; /* the responses to libSQL clients that are being built */
        size_t transactions;  /* the recorded reads of open transactions */
    } bytes;
    struct api_jobs {        /* api_job.c */
        struct list waiting; /* at most one for each connection, and each stream of a WebSocket */
        bool running;
    } jobs[LIMIT_DECODE_JOBS]; /* for moderate inputs, and for the largest */
    struct api_spare_buffers {
        struct list stores; /* unused buffers (api_conn_buffers.c) */
        uint32_t store_count;
        struct buf out, payload; /* api_conn_buffer_borrow */
    } spare;
    struct {                  /* api_conn_handle */
        uint64_t spent_ns;    /* since the timer last fired */
        struct list deferred; /* connections, oldest first */
        struct env_timer timer;
    } handlers;
    void (*dispatch)(struct api_request *r); /* responds now or later, with api_reply */
    void (*conn_removed)(struct api *a);     /* a connection, job or batch has ended */
    uint64_t counters[API_COUNT_MAX_];
    struct api_queued *queued; /* of `default` (api_queue.h) */
    struct {
        const char *domain; /* NULL: host names choose none */
        bool auto_create;
        bool local_reads;       /* api_config.libsql_local_reads */
        struct list queues;     /* `queued`, then those of the other databases that have requests */
        uint64_t last_sequence; /* the highest one of the queues that were freed */
        struct env_log_limit queue_failures_limit;
        struct api_turns forks, restores, searches;
    } databases;
    struct {                           /* what has happened lately */
        struct api_activity *activity; /* api_activity.c */
        struct api_samples *samples;   /* api_samples.c */
    } recent;
    struct {                         /* each of these can have a transaction */
        struct list imports;         /* api_import.c */
        struct api_streams *streams; /* api_stream.c */
    };
    uint32_t transaction_count; /* until api_transaction_end, also failed ones */
    struct api_transaction_config transactions;
    /* Nanoseconds from request to response, for requests that src/node handled. */
    struct {
        struct histogram write, read;
        uint64_t sql_failures; /* requests with a failed statement, which those leave out */
    } latency;

    int64_t backup_wall_ns; /* end of the last backup through this node; 0: none */
    struct api_drain drain;
    struct api_tickets tickets;
    bool stopping;
    struct {
        bool reported;
        struct env_timer grace; /* of api_stop */
        struct env_turn turn;
        void (*done)(void *ctx);
        void *ctx;
    } stopped;
};

enum api_conn_state { API_CONN_OPEN, API_CONN_FINISHING, API_CONN_CLOSED };

/* Tells an endpoint if the client closes the connection before it sends another request. */
struct api_conn_watch {
    void (*ended)(struct api_conn_watch *w, struct api *a, bool is_closed); /* called once */
};

struct api_conn { /* api_conn.c */
    struct list link;
    struct api *api;
    struct env_stream *stream;
    enum api_conn_state state;
    bool reading;         /* the stream delivers input */
    bool saw_eof;         /* the client has closed its side */
    bool busy;            /* `request` is in progress */
    bool pumping;         /* conn_pump is running, and must not be entered again */
    bool output_blocked;  /* too much output is pending, so no input is parsed */
    bool close_after;     /* the current response is the last one */
    bool retiring;        /* shutdown: accept one more request if it arrives soon */
    bool ends_keep_alive; /* shutdown: the next response is the last one */
    bool over_share;      /* api_conn_admit has refused it */
    bool in_reserve;      /* it is beyond conn_max, and serves no database */
    uint32_t source;      /* in_reserve: auth_queue_source of its client */
    bool has_owner;
    uint64_t owner;                 /* id of the database for which it was last admitted */
    uint64_t unused_ns;             /* time of the accept or of the last response */
    struct api_conn_buffers *store; /* NULL: idle; the next seven fields are empty */
    struct http_conn_parser *parser;
    size_t input_bytes; /* memory for input at the last count */
    struct buf in;      /* input that waits until the current request ends */
    struct buf out;     /* responses collected while the input is processed */
    struct buf payload; /* of the request being decoded */
    struct buf text;    /* response text around the results */
    struct arena arena; /* of the request */
    struct env_timer timer;
    uint64_t deadline_ns; /* the timer may fire earlier and is armed again */
    size_t unsent_then;   /* unsent output when the deadline was set; must decrease until then */
    struct api_conn_watch *watch; /* NULL: none */
    struct api_job *job;          /* of the request; NULL: none */
    struct {
        struct list link; /* in api.handlers.deferred, or empty */
        void (*run)(struct api_request *r);
    } deferred;
    struct api_request request;
};

/* A part of the work on a request (api_job.c). As `work` it may run on any thread: it may read the
 * message and the parameters, and use payload, text and arena of the connection. */
typedef void api_job_fn(struct api_request *r, void *state);
/* Calls work() in a job, and afterwards then() unless the request was dropped. Both get a copy of
 * state. Returns false, and calls nothing, if memory is short. */
bool api_job_start(struct api_request *r, size_t input_bytes, api_job_fn *work, api_job_fn *then,
                   const void *state, size_t state_bytes) MUST_USE;
/* Calls work() now, within the memory budget unless the input is very small. */
void api_job_work_now(struct api_request *r, size_t input_bytes, api_job_fn *work, void *state);
/* Like api_job_start, but both are called now if the input of work() is small, or memory is short. */
static inline void api_job_run(struct api_request *r, size_t input_bytes, api_job_fn *work,
                               api_job_fn *then, void *state, size_t state_bytes)
{
    if (input_bytes > r->conn->api->limits.loop_decode_bytes &&
        api_job_start(r, input_bytes, work, then, state, state_bytes))
        return;
    api_job_work_now(r, input_bytes, work, state);
    then(r, state);
}
static inline size_t api_request_bytes(const struct api_request *r)
{
    return r->message->target.len + r->message->body.len;
}
void api_job_drop(struct api_conn *c); /* its request is dropped */
/* After the request was dropped: calls release(), which frees memory that work() uses, now or when
 * the job has ended. */
void api_job_release(struct api_conn *c, void (*release)(void *ctx), void *ctx);

/* Assign parser, buffers and arena to c, unless it has them. Returns false if out of memory. */
bool api_conn_buffers_take(struct api_conn *c) MUST_USE;
/* Release them, if c has any, and discard their content. */
void api_conn_buffers_give(struct api_conn *c);
/* For buffers that are filled and emptied within one callback: all connections use the same memory,
 * which stays in the CPU cache. Returning empties b, and is optional. */
void api_conn_buffer_borrow(struct buf *b, struct buf *spare);
void api_conn_buffer_return(struct buf *b, struct buf *spare);
void api_conn_buffers_free_all(struct api *a);
/* Count the input memory of c, with more_bytes that its operation holds. Returns false if the total
 * exceeds LIMIT_HTTP_INPUT_BYTES and c uses more than LIMIT_HTTP_INPUT_SMALL_BYTES. */
bool api_conn_buffers_count(struct api_conn *c, size_t more_bytes) MUST_USE;

/* Create a connection. Ownership of s is transferred. */
void api_conn_accept(struct api *a, struct env_stream *s);
void api_conns_init(struct api *a);
/* Calls run for the request of c: now, or in a later turn if handlers have used up their time of the
 * LOOP. It is not called if the request ends before. */
void api_conn_handle(struct api_conn *c, void (*run)(struct api_request *r));
/* Counts c for the database of its authorized request, until it is used for another. Returns NULL, or
 * the static text with which the caller refuses the request, which is the last one. */
const char *api_conn_admit(struct api_conn *c) MUST_USE;
/* Send the body and end the current request. The head is already in c->out. keep: the connection
 * may be used again. */
void api_conn_answer(struct api_conn *c, const struct slice *parts, uint32_t count, bool keep);
/* Send a part of the body immediately; the request continues. When the part is sent, the next one
 * is requested from op->part_sent, or else from src/node, possibly before this returns. Send the
 * last part with api_conn_answer. */
void api_conn_part(struct api_conn *c, const struct slice *parts, uint32_t count);
/* From now on, the current request is canceled shortly after the client has closed its side of the
 * connection: with node_cancel(), or else by closing the connection. */
void api_conn_cancelable(struct api_conn *c);
/* Call op->check of the current request after this time or earlier. */
void api_conn_check_within(struct api_conn *c, uint64_t ms);
/* Request the next bytes of the body. r->body is called once, possibly before this returns. */
void api_conn_body_want(struct api_conn *c);
/* For an operation that is `upgraded`: sends bytes, and reads again if conn->in has room. last: the
 * connection ends after them. It may call op->disconnected. */
void api_conn_send(struct api_conn *c, struct slice bytes, bool last);
/* Abandons the current request, whose response cannot be delivered, and calls op->disconnected. A
 * write that was submitted may still be applied. */
void api_conn_request_drop(struct api_conn *c);
/* Close now. The current request gets no response. */
void api_conn_close(struct api_conn *c);
void api_conn_watch_end(struct api_conn *c, bool is_closed); /* if c has one */
/* For a stop: close after the current request. An idle connection first waits briefly for one more
 * request. */
void api_conn_retire(struct api_conn *c);

/* Streamed bodies: files and large texts for /db/load and /boot (reference/loads.md, "Loads"). */
enum { API_BODY_START_BYTES = 14 };
bool api_body_is_sqlite(struct slice start);
uint64_t api_body_announced_bytes(const struct http_message *m); /* 0: unknown */
/* Returns true if the endpoint gets the body while it arrives. start: the first bytes of the body;
 * if it is empty, true means only that the body may be streamed. */
bool api_body_streams(const void *api, const struct http_message *m, struct slice start);

/* Detect bodies in a form that no endpoint accepts (api_form.c). Both return the text for a 400, or
 * NULL if the form is not recognised. */
const char *api_form_not_statements(const struct http_message *m); /* for a body that is no JSON */
const char *api_form_not_database(const struct http_message *m);   /* for a load */

/* ---- responses ------------------------------------------------------------------------------- */

enum { API_REPLY_PARTS_MAX = 3 };
struct api_reply {
    int status;
    struct wire_failure failure; /* for the headers; each status from 400 on needs one */
    const char *content_type;    /* NULL: none */
    bool no_sniff, retry_after, replayed, preflight;
    const char *served_by; /* NULL: header absent */
    struct slice location; /* len 0: header absent */
    struct slice headers;  /* additional headers, each with its line end */
    bool no_challenge;     /* omit WWW-Authenticate, which opens a browser's password dialog */
    uint64_t total_bytes;  /* api_reply_begin: of the whole body; 0: unknown */
    struct slice parts[API_REPLY_PARTS_MAX]; /* the body, in order */
};
#define API_TYPE_JSON "application/json; charset=utf-8"
#define API_TYPE_TEXT "text/plain; charset=utf-8"

void api_reply(struct api_request *r, const struct api_reply *reply);
/* A response of unknown length: begin, any number of parts, end. api_conn_part requests each
 * further part. */
void api_reply_begin(struct api_request *r, const struct api_reply *reply); /* parts[0] and [1] */
void api_reply_part(struct api_request *r, struct slice bytes);
void api_reply_end(struct api_request *r, struct slice bytes, struct slice tail);
/* Abort the response: close the connection without ending the body. why is logged. */
void api_reply_abort(struct api_request *r, const char *why);
/* Responds with an error as one line of text (reference/http-api.md, "Error bodies"). text: NULL or
 * "": that of f.rc. */
void api_reply_error(struct api_request *r, int status, struct wire_failure f, const char *text);
/* The same for a request that was not executed, with the usual status of rc. */
void api_refuse(struct api_request *r, int rc, const char *text);
/* The same without a body. is_json: with the type JSON nevertheless
 * (reference/http-api.md, "Error bodies"). */
void api_refuse_empty(struct api_request *r, int rc, bool is_json);
/* Responds with an error in the form that clients of libSQL show. */
void api_reply_libsql_error(struct api_request *r, int status, struct wire_failure f,
                            const char *code, const char *text);
static inline struct wire_failure api_failure_of(const struct node_answer *a)
{
    return (struct wire_failure){a->rc, a->outcome};
}
/* Returns the answer to a request that src/node has not accepted. */
static inline struct node_answer api_refusal(int rc)
{
    return (struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED};
}
void api_reply_empty(struct api_request *r, int status); /* status: below 400 */
void api_reply_json(struct api_request *r, struct slice body);
void api_reply_location(struct api_request *r, int status, struct slice location);
/* Begins the head of a response, and counts it. */
static inline void api_status_put(struct api *a, struct buf *head, int status)
{
    ASSERT(status >= API_STATUS_FIRST);
    ASSERT(status < API_STATUS_END);
    a->responses[status - API_STATUS_FIRST]++;
    http_put_status(head, status);
}

/* Appends the code and the outcome of an error to a head. */
static inline void api_failure_put(struct buf *head, struct wire_failure f)
{
    http_put_header(head, WIRE_CODE_HEADER, slice_str(wire_failure_code(f.rc)));
    http_put_header(head, WIRE_OUTCOME_HEADER, slice_str(wire_outcome_name(f.outcome)));
}

/* Send body, or a 503 if the buffer ran out of memory. */
void api_reply_buf(struct api_request *r, const char *content_type, const struct buf *body);

/* Helpers of several endpoints. */
/* Respond with a 301 to the API of the leader, or with a 500
 * (reference/http-api.md, "Forwarding and redirection to the leader"). */
void api_redirect_leader(struct api_request *r);
void api_leader_not_found(struct api_request *r, int status);
/* Respond if f means: there is no leader; another node is leader and the client requested a
 * redirect; or another node denied access. Otherwise returns false and sends nothing. */
bool api_leader_refused(struct api_request *r, struct wire_failure f);
/* Respond with 503 and the text for ERR_NOT_RESTORED and ERR_NOT_READY. Otherwise returns
 * false and sends nothing. text: borrowed, or NULL. */
bool api_not_ready_explained(struct api_request *r, struct wire_failure f, const char *text);
/* Allocate a zeroed operation, which the caller frees, and bind it to the request. size >=
 * sizeof(struct api_op). If out of memory, sends the response and returns NULL. */
void *api_op_begin(struct api_request *r, size_t size);
/* Unbind the operation. Returns its request, or NULL if the client has disconnected. */
struct api_request *api_op_end(struct api_op *op);
/* For an operation that uses files and has no time limit. If a disk hangs for the timeout of the
 * request, the client gets an error, and the operation sees a disconnection. with_backups: a
 * directory for backups counts too. */
void api_op_watch_disks(struct api_op *op, bool with_backups);

/* ---- metadata of members (api_member_meta.c) ------------------------------------------------- */

struct api_meta { /* the caller sets done and ctx; the other fields are private */
    void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why);
    void *ctx;
    struct api *api;
    char name[WIRE_NAME_MAX + 1];
    uint32_t retries; /* remaining */
    uint64_t deadline_ns;
    struct env_timer timer; /* until the next attempt */
};
/* done() is called exactly once, possibly before this returns. p: timeout and retries. */
void api_member_meta_ask(struct api_meta *m, struct api *a, const char *name,
                         const struct api_params *p);
/* Stop further attempts. If no attempt is running, done() is called now. */
void api_member_meta_give_up(struct api_meta *m);

/* ---- requests for other nodes (api_relay.c) -------------------------------------------------- */

/* Sends the response. rc ERR_RESET: the request may have been executed. Otherwise it was not sent;
 * ERR_NOT_FOUND: the node is not a member. */
typedef void api_relay_failed_fn(struct api_request *r, int rc);
/* Respond with the response of the member with this address (node_http_address); or call failed,
 * possibly before this returns. The api must have a node. */
void api_relay(struct api_request *r, uint32_t address, api_relay_failed_fn *failed);
void api_relay_within(struct api_request *r, uint32_t address, uint64_t timeout_ms,
                      api_relay_failed_fn *failed);
/* For a request that only the leader executes. Returns true on the leader. Otherwise it relays or
 * redirects the request, or responds that there is no leader. */
bool api_relay_unless_leader(struct api_request *r) MUST_USE;
const char *api_relay_text(int rc); /* for the client; static */
struct wire_failure api_relay_failure(int rc);

/* ---- queued writes --------------------------------------------------------------------------- */

struct api_queue_view {
    struct api_queue_config config;
    uint64_t finished; /* number of the last finished batch; 0: none */
};
int api_queue_create(struct api *a, const struct api_queue_config *config) MUST_USE; /* a->queued */
void api_queue_destroy(struct api *a);
/* Send queued requests without waiting for more. Calls a->conn_removed when a batch has finished.
 */
void api_queue_stop(struct api *a);
bool api_queue_idle(const struct api *a); /* no request is queued or in progress */
void api_queue_abandon(struct api *a);    /* discards the remaining requests and logs that */
void api_queue_view_get(const struct api *a, struct api_queue_view *out);

/* ---- keys and conditions --------------------------------------------------------------------- */

/* Start the payload of a request that may write, with its idempotency key and its condition.
 * Returns 0; ERR_INVALID with the text for a 400; ERR_NOMEM. Errors of the builder are reported
 * when the payload is finished. */
int api_write_options_begin(const struct api_request *r, enum wire_cmd_kind kind, uint16_t flags,
                            struct err_text *why) MUST_USE;
/* Get the idempotency key; length 0: none. Returns 0; ERR_INVALID with the text for a 400. */
int api_write_options_key(const struct api_request *r, struct slice *key,
                          struct err_text *why) MUST_USE;
/* Returns NULL unless the request has a key or a condition; then the text for a 400 to a queued
 * write. */
const char *api_write_options_refused(const struct api_request *r);

/* ---- credentials ----------------------------------------------------------------------------- */

/* Fill r->basic from the Authorization header. 0, ERR_NOMEM. */
int api_auth_read(struct api_request *r) MUST_USE;
static inline struct slice api_auth_user(const struct api_request *r)
{
    return r->basic ? r->basic->user : slice_of(NULL, 0);
}
static inline struct slice api_auth_password(const struct api_request *r)
{
    return r->basic ? r->basic->password : slice_of(NULL, 0);
}
/* Returns the address and the program of the client, which must still be connected. */
struct wire_client api_auth_client(const struct api_request *r);
/* Returns a linearizable request with the credentials and the timeout of r. It borrows from r. */
static inline struct node_request
api_node_request(const struct api_request *r, enum wire_request_kind kind, struct slice payload)
{
    return (struct node_request){.f = {.kind = kind,
                                       .database = r->database,
                                       .database_id = r->database_id,
                                       .lease_token = r->lease_token,
                                       .level = WIRE_LEVEL_LINEARIZABLE,
                                       .timeout_ms = api_params_timeout_ms(&r->params),
                                       .linearizable_timeout_ms = 10 * 1000,
                                       .payload = payload,
                                       .user = api_auth_user(r),
                                       .password = api_auth_password(r),
                                       .privileges = r->privileges}};
}
/* Like node_submit, but returns ERR_NOT_OPEN while there is no node. */
static inline int api_submit(struct api *a, const struct node_request *request,
                             node_reply_fn *reply, void *ctx, uint64_t *ticket)
{
    if (!request->health)
        a->drain.request_ns = env_now_ns(a->env);
    return a->node ? node_submit(a->node, request, reply, ctx, ticket) : ERR_NOT_OPEN;
}

/* Returns an account of the database that c serves; NULL: the node has no memory budget. */
static inline struct mem_account *api_conn_account(const struct api_conn *c,
                                                   enum node_memory_use use)
{
    /* A stream of a WebSocket has no transport, and is not admitted itself. */
    uint64_t id = c->stream ? NODE_UNKNOWN_DATABASE : c->request.database_id;

    if (c->has_owner)
        id = c->owner;
    return node_memory_account(c->api->node, id, use);
}
/* Like mem_enter, for input that c keeps. Connections without a database share one account, which
 * any client can fill. So they are not refused small blocks. */
static inline struct mem_scope api_conn_input_enter(const struct api_conn *c)
{
    return mem_enter(api_conn_account(c, NODE_MEMORY_INPUT),
                     c->has_owner || !c->stream ? MEM_STRICT : MEM_LIMITED);
}
/* The same for the head of a request, whose database can differ from that of the previous request. */
static inline struct mem_scope api_head_input_enter(const struct api *a)
{
    return mem_enter(node_memory_account(a->node, NODE_UNKNOWN_DATABASE, NODE_MEMORY_INPUT),
                     MEM_LIMITED);
}
/* Like http_parser_feed for c->parser, within the memory budget. It may need more before it has used all bytes. */
enum http_progress api_conn_buffers_feed(struct api_conn *c, struct slice bytes, size_t *used,
                                         const struct http_message **message,
                                         struct http_refusal *refusal);

/* Returns true if there are databases besides `default`, so that each gets only a share of a
 * limit. */
static inline bool api_has_databases(const struct api *a)
{
    return a->node && node_catalog(a->node)->count > 1;
}

/* Like node_status_get, but all fields are zero while there is no node. Returns out->open. */
static inline bool api_node_status(const struct api *a, struct node_status *out)
{
    if (a->node)
        node_status_get(a->node, out);
    else
        memset(out, 0, sizeof(*out));
    return out->open;
}
enum api_auth_option {
    API_AUTH_OR_READ_ONLY = 1, /* `query` alone suffices too, and sets r->read_only */
    API_AUTH_OR_TABLES = 2,    /* permissions for some tables suffice too, and set r->privileges */
};
/* Checks that r->basic has all of perms for r->database, and counts and logs the result. A request
 * for data without names_database first gets the default database of its user.
 * done() is called once, possibly before this returns, but never with AUTH_QUEUE_LATER, and not if the
 * request is dropped. */
void api_auth_check(struct api_request *r, uint32_t perms, unsigned options,
                    void (*done)(struct api_request *r, enum auth_queue_result answer));
/* For a permission that only adds to the response of an authorized request: as api_auth_check, but
 * a refusal is neither logged nor counted. */
void api_auth_optional(struct api_request *r, uint32_t perms,
                       void (*done)(struct api_request *r, enum auth_queue_result answer));
/* For a permission that depends on the body. Returns true if the client is known to have it.
 * Otherwise it responds with a refusal, now or later, or calls again() once the password was
 * accepted. */
bool api_auth_also(struct api_request *r, uint32_t perms, struct slice database,
                   void (*again)(struct api_request *r));
/* After a check of AUTH_LIST: returns true if the client has all of perms for that database. */
bool api_auth_allows(struct api_request *r, uint32_t perms, struct slice database);
/* After a check of AUTH_LIST: like auth_queue_patterns. */
int api_auth_patterns(const struct api_request *r, struct buf *out) MUST_USE;
/* For a response without an end: checks the credentials again, because the file may have changed.
 * If they are refused, now or after bcrypt, the connection is closed. Returns false if that has
 * happened now. */
bool api_auth_continues(struct api_request *r, uint32_t perms);
/* Respond that the leader, which is another node, denied access
 * (reference/http-api.md, "Forwarding and redirection to the leader"). */
void api_auth_denied_remote(struct api_request *r, enum wire_outcome outcome);

/* ---- routes ---------------------------------------------------------------------------------- */

void api_dispatch(struct api_request *r); /* api_route.c */
/* Returns the path of its endpoint, which has no names or ids of the client. */
const char *api_route_path(const struct api_request *r);
/* Responds and returns true if a web page that may not use the node has sent the request. */
bool api_origin_refuses(struct api_request *r);

/* What an endpoint does with a request of a certain method (api_unsupported.c). */
enum api_use {
    API_USE_BODY = 1 << 0,
    API_USE_STATEMENTS =
        1 << 1, /* it takes SQL in the form of reference/http-api.md, "Statement request bodies" */
    API_USE_CONDITION = 1 << 2, /* it supports conditions, or refuses them itself */
    API_USE_MODE = 1 << 3,
    API_USE_FORMAT = 1 << 4,
    API_USE_TABLES = 1 << 5,
    API_USE_LIBSQL = 1 << 6,
    API_USE_LOAD = 1 << 7,
};
/* Responds and returns true if the endpoint would ignore a part of the request that matters. */
bool api_unsupported_refuses(struct api_request *r, uint32_t uses);

void api_db_execute(struct api_request *r);    /* api_db.c */
void api_queue_execute(struct api_request *r); /* api_queue_request.c */
void api_db_query(struct api_request *r);
/* Returns the session of the parameters last_insert_id and rows_affected. Without them, `own` is false. */
struct wire_session api_db_session(const struct api_request *r, bool is_transaction);
void api_db_request(struct api_request *r);
/* /db/sql: returns the statements without executing them. */
void api_db_sql(struct api_request *r);         /* api_misc.c */
void api_hrana_pipeline(struct api_request *r); /* api_hrana_http.c */
void api_hrana_cursor(struct api_request *r);
void api_hrana_v1_execute(struct api_request *r);
void api_hrana_v1_batch(struct api_request *r);
void api_hrana_supported(struct api_request *r); /* GET /v1, /v2, /v3 */
void api_hrana_no_protobuf(struct api_request *r);
/* Refuses the endpoints of libSQL's embedded replicas. */
void api_hrana_no_replica(struct api_request *r);
void api_hrana_version(struct api_request *r);
void api_hrana_dump(struct api_request *r);
void api_hrana_unauthorized(struct api_request *r);
/* api_hrana_socket.c. Returns false, and sends nothing, if the request is no WebSocket handshake.
 */
bool api_hrana_socket(struct api_request *r);
int api_streams_create(struct api *a) MUST_USE; /* api_stream.c: a->streams */
void api_streams_usage(const struct api *a, limit_usage_fn *visit, void *ctx);
/* Returns true if a stream has an open transaction, or its client is likely to continue it soon. */
bool api_streams_are_active(const struct api *a);
void api_streams_close_all(struct api *a); /* no request may use one */
void api_streams_destroy(struct api *a);
struct wire_writer_lost;
void api_streams_on_writer_lost(void *api, const struct wire_writer_lost *lost);
void api_transaction_defaults(struct api_transaction_config *c); /* replaces zeros */
void api_status(struct api_request *r);
void api_vars(struct api_request *r);
void api_metrics(struct api_request *r);
void api_activity(struct api_request *r);
int api_activity_create(struct api *a) MUST_USE; /* 0 or ERR_NOMEM; api_free frees it */
int api_samples_create(struct api *a) MUST_USE;  /* the same; api_samples.c */
void api_samples_record(struct api *a, const struct node_status *status); /* if one is due */
void api_samples(struct api_request *r);
void api_samples_metadata(struct api_request *r);
void api_nodes(struct api_request *r);
void api_leader_get(struct api_request *r); /* api_nodes.c */
void api_leader(struct api_request *r);     /* api_members.c */
void api_remove(struct api_request *r);
void api_promote(struct api_request *r);
void api_demote(struct api_request *r);
void api_optimize(struct api_request *r);
void api_cluster_version(struct api_request *r);
void api_trash(struct api_request *r);
void api_ready(struct api_request *r);
#define API_CONSOLE_STATIC "/console/static/"
void api_console(struct api_request *r); /* api_console.c */
void api_openapi(struct api_request *r);
/* Both redirect to /console/. */
void api_console_slash(struct api_request *r);
void api_root(struct api_request *r);
/* Respond to a request without permission if it is a browser's request for the console. Otherwise
 * returns false and sends nothing. */
bool api_console_sign_in(struct api_request *r);
void api_licenses(struct api_request *r); /* api_licenses.c */
void api_pprof(struct api_request *r);
void api_backup(struct api_request *r); /* api_backup.c */
void api_load(struct api_request *r);   /* api_load.c */
/* api_db.c: executes the SQL text of /db/load as one write. sql: borrowed until the response.
 * refused: returns NULL, or the text for a 400; any thread. */
void api_db_load_text(struct api_request *r, struct slice sql,
                      const char *(*refused)(struct slice sql));
/* Responds with status 200 and empty results. served_by: may be NULL. */
void api_db_reply_nothing(struct api_request *r, const char *served_by);
/* Respond with the results or the error. Not for responses in parts. */
void api_db_reply(struct api_request *r, const struct node_answer *answer);
void api_db_reply_error(struct api_request *r, int status, struct wire_failure f, const char *text);
/* The same with status 200 and "results":[], as in rqlite. For the three refusals that the request
 * itself causes: a disallowed pragma, a stale read, and a db_timeout before the first statement. */
void api_db_reply_own_fault(struct api_request *r, struct wire_failure f, const char *text);
uint32_t api_db_encode_options(const struct api_request *r); /* of a REQUEST */
uint16_t api_db_cmd_flags(const struct api_request *r);
void api_db_transaction(struct api_request *r); /* api_db_transaction.c */
void api_import(struct api_request *r);
void api_pages_read(struct api_request *r); /* api_pages.c */
void api_pages_write(struct api_request *r);
/* Restores r->database to the time or index `at`. found: the id of the database, or
 * ERR_NO_DATABASE. */
void api_load_past(struct api_request *r, struct slice at, const struct node_answer *found);
void api_boot(struct api_request *r);
void api_changes(struct api_request *r);
void api_snapshot(struct api_request *r);
void api_auto_backup(struct api_request *r);
void api_recover(struct api_request *r);
void api_history(struct api_request *r);
void api_restore(struct api_request *r);
void api_running(struct api_request *r);
/* DELETE /db/running/ID: ends that request. */
void api_running_end(struct api_request *r);
void api_writers(struct api_request *r); /* api_writers.c: GET and DELETE */
void api_leases(struct api_request *r);  /* api_leases.c: GET */
void api_lease(struct api_request *r);   /* POST and DELETE */
/* After a check of AUTH_LIST: returns true if the client may see that lease. */
bool api_lease_is_shown(struct api_request *r, struct slice name);
void api_applications(struct api_request *r); /* api_applications.c: GET and POST */
/* api_migration.c. A migration replaces the file, and its errors can quote rows. */
enum { API_MIGRATION_PERMS = AUTH_EXECUTE | AUTH_QUERY | AUTH_LOAD };
void api_migration(struct api_request *r); /* /db/migration, and /db/execute?online */
void api_migrations(struct api_request *r);
/* /reap exists for clients of rqlite, and removes nothing. */
void api_reap(struct api_request *r);

#endif
