/* wire.h — format of the messages between nodes, and of the payloads in the log. Pure: any thread.
 *
 * Frame (peer connections):
 *
 *   0      4        8      9      10         12         16            16+len
 *   | len  | crc32c | ver  | kind | reserved | stream   | body …      |
 *     u32    u32      u8     u8     u16 = 0    u32
 *
 * crc32c covers bytes 8 … 16+len. All integers are little-endian. `stream` assigns a reply to
 * its request on the connection (0: no reply expected). Received data is validated, never
 * asserted. */
#ifndef RQ_WIRE_H
#define RQ_WIRE_H

#include <rq/raft.h>
#include <rq/util/buf.h>
#include <rq/util/slice.h>
#include <rq/wire/failure.h>
#include <rq/wire/settings.h>
#include <rq/wire/version.h>

enum { WIRE_VERSION = 1, WIRE_FRAME_HEADER = 16 };

/* Versions of the kinds and bodies below that this program supports. Two nodes use the highest
 * version that both support. They negotiate it with WIRE_HELLO, which never changes, except for new
 * fields at its end. WIRE_VERSION is the version of the frame. */
enum {
    WIRE_PROTOCOL_MIN = WIRE_PROTOCOL_OFFSET + CLUSTER_VERSION_MIN,
    WIRE_PROTOCOL_MAX = WIRE_PROTOCOL_OFFSET + CLUSTER_VERSION_MAX,
};

enum wire_kind {
    WIRE_HELLO = 1, /* first frame in both directions */
    WIRE_RAFT,      /* one Raft message, with the payloads of its entries */
    WIRE_JOIN_REQ,  /* add a member (struct wire_join) */
    WIRE_JOIN_RES,
    WIRE_FORWARD_REQ, /* a client request, forwarded to the leader (struct wire_forward) */
    WIRE_FORWARD_RES,
    WIRE_META_REQ, /* request the node's state: no body, or the id of a database */
    WIRE_META_RES,
    WIRE_REMOVE_REQ, /* remove a member (struct wire_member_request) */
    WIRE_REMOVE_RES,
    WIRE_BYE,  /* the sender closes the connection intentionally: it did not crash */
    WIRE_PING, /* empty: keepalive; else it asks for the time (member_clock.c). Reply: WIRE_PONG */
    WIRE_PONG,
    /* Transfer leadership: struct wire_member_request; name empty: to any voter. */
    WIRE_STEPDOWN_REQ,
    WIRE_STEPDOWN_RES,
    WIRE_INDEX_REQ, /* read index request (thesis §6.4): no body */
    WIRE_INDEX_RES, /* struct wire_index */
    /* Not empty. Bytes that precede the body of the next WIRE_FORWARD_RES of this stream. */
    WIRE_FORWARD_PART,
    /* Continue or stop after a WIRE_FORWARD_RES with `more` (struct wire_forward_pull). */
    WIRE_FORWARD_PULL,
    WIRE_SNAPSHOT_REQ, /* request chunks of a snapshot (struct wire_snapshot_req) */
    WIRE_SNAPSHOT_RES, /* one chunk (struct wire_snapshot_res) */
    WIRE_NOTIFY_REQ,   /* ready to bootstrap a cluster (struct wire_join) */
    WIRE_NOTIFY_RES,
    /* Struct wire_answer with the reason. Instead of WIRE_HELLO: the connection is refused. Later:
       the sender ignores the Raft messages of the receiver. */
    WIRE_REFUSED = 25, /* the same in all versions */
    /* Delivery of changes (rq/cdc.h): u8 kind, u64 watermark, u64 until, u64 database. */
    WIRE_CDC,
    /* Before WIRE_HELLO, if the nodes have a secret (src/node/peer/peer_secret.c). */
    WIRE_CHALLENGE = 28, /* the same in all versions */
    WIRE_PAGE_REQ,    /* a damaged page: u32 number << 1 | page set, u32 its crc32c, u64 database */
    WIRE_PAGE_RES,    /* that page; empty: the member does not have it */
    WIRE_CATALOG_REQ, /* catalog_fetch.c describes these two */
    WIRE_CATALOG_RES,
    WIRE_HANDOVER,    /* a concurrent transaction, for the next leader (rq/wire/replay.h) */
    WIRE_SPEED,       /* what a member has measured about itself (rq/wire/speed.h) */
    WIRE_HEALTH,      /* the conditions that the sender has found (rq/health.h) */
    WIRE_WRITER_LOST, /* the leader has taken the writer from a client (rq/wire/replay.h) */
    WIRE_UPGRADE_REQ, /* raise the cluster version (struct wire_upgrade) */
    WIRE_UPGRADE_RES,
    WIRE_IDENTITY_REQ, /* no body; the sender may belong to any cluster */
    WIRE_IDENTITY_RES, /* struct wire_identity */
    WIRE_SEEN_AT,      /* struct wire_seen_at */
    WIRE_DRAIN_REQ,    /* the leader is about to remove the receiver: no body */
    WIRE_DRAIN_RES,    /* sent only when its clients have left: no body */
    /* The following kinds need CLUSTER_VERSION_1_4 on both ends of the connection. */
    WIRE_ENTRIES_REQ, /* entry_fetch.c describes these two */
    WIRE_ENTRIES_RES,
    WIRE_KIND_MAX_
};

struct wire_frame {
    enum wire_kind kind;
    uint32_t stream;
    struct slice body; /* borrowed: points into the input */
};

/* Append one frame. Returns 0, ERR_TOO_BIG (body larger than LIMIT_PEER_FRAME_BYTES), or the error
 * of the buffer. */
int wire_frame_put(struct buf *out, enum wire_kind kind, uint32_t stream, struct slice body);
/* Frame with a body that is encoded in place: wire_frame_begin returns the start of the frame,
 * relative to buf_len; wire_frame_end sets length and checksum. */
size_t wire_frame_begin(struct buf *out, enum wire_kind kind, uint32_t stream);
/* Returns 0, or the reason why the frame was removed again (out->failed, ERR_TOO_BIG); out is then
 * usable. */
int wire_frame_end(struct buf *out, size_t begun_at);
/* Decode the frame at the start of `in`. Returns 0: *frame is set, and has *used bytes. ERR_EOF:
 * incomplete; *need bytes are necessary. ERR_CORRUPT, ERR_VERSION, ERR_TOO_BIG: close the
 * connection. */
int wire_frame_get(struct slice in, struct wire_frame *frame, size_t *used, size_t *need) MUST_USE;
/* Returns true if `in` starts with a header of this kind. The checksum is not verified. */
bool wire_frame_has_kind(struct slice in, enum wire_kind kind);

/* ---- bodies ---------------------------------------------------------------------------------- */

enum {
    WIRE_NAME_MAX = 255,
    WIRE_ADDR_MAX = 255,
    WIRE_TEXT_MAX = 511,
    WIRE_USER_MAX = 255,
    WIRE_DATABASE_MAX = 63,
    WIRE_PASSWORD_MAX = 8192, /* it may be a signed token */
};

/* Each wire_x_put appends to out and returns out->failed; a text longer than its maximum gives
 * ERR_TOO_BIG. Each wire_x_get accepts exactly what wire_x_put writes, and returns slices that are
 * borrowed from its input. Texts contain no NUL. The files in src/format/wire specify the formats.
 */

/* Numbers for ERR_* codes in messages. They never change. */
uint16_t wire_rc_put(int rc);                           /* rc: 0 or an ERR_* */
int wire_rc_get(uint16_t number, int32_t *rc) MUST_USE; /* 0, or ERR_PROTOCOL: unknown number */

/* Handshake. Slices are borrowed; after decoding, from the body. */
struct wire_hello {
    uint16_t protocol_min, protocol_max; /* supported versions; 1 <= min <= max */
    uint64_t cluster_id;                 /* 0: not a member of a cluster yet */
    uint64_t store_id;                   /* random, created with the data directory; never 0 */
    raft_id id;
    /* Raft id of the node that the caller wants to reach; 0: any (join). */
    uint64_t expect_id;
    uint64_t expect_store_id; /* 0: unknown */
    struct slice name;        /* -node-id */
    struct slice raft_addr;   /* advertised address */
    struct slice api_url;     /* "http://host:port" */
    struct slice version;     /* "v10.x" of the program */
    /* SQLite source id, hash of the options, architecture; may differ (docs/reference/daemon.md). */
    struct slice sqlite;
    uint64_t start_id; /* random for each start of the node; 0 if protocol_max is below 9 */
};
int wire_hello_put(struct buf *out, const struct wire_hello *h);
size_t wire_hello_bytes(const struct wire_hello *h); /* that wire_hello_put appends */
/* Returns 0 or ERR_PROTOCOL. Unknown bytes at the end are ignored if the sender supports a later
 * version. */
int wire_hello_get(struct slice body, struct wire_hello *h) MUST_USE;
/* Returns the highest version that is in min..max and that the sender of h supports; 0: none. */
uint16_t wire_protocol_common(uint16_t min, uint16_t max, const struct wire_hello *h);
/* Returns the cluster versions that the sender of h supports; zeros for a release before 1.2. */
struct version_range wire_hello_versions(const struct wire_hello *h);

/* One log entry, in messages and on disk. */
struct wire_entry {
    uint64_t term;
    enum raft_entry_kind kind;
    struct slice payload; /* borrowed. NORMAL: wire_cmd; CONF: wire_conf; NOOP: empty */
};
/* Encode a Raft message. entries: borrowed; msg->span.count of them for APPEND_REQ, else NULL. */
int wire_raft_put(struct buf *out, const struct raft_msg *msg, const struct wire_entry *entries);
/* Decode a Raft message and call visit for its entries, in order. Their payloads are borrowed from
 * body. visit may be NULL. Returns 0; ERR_PROTOCOL: invalid, visit was not called; or the error of
 * visit, which ends the iteration. span.first is log_index + 1 in APPEND_REQ. msg->entries is NULL:
 * the caller collects the entries. */
int wire_raft_get(struct slice body, struct raft_msg *msg,
                  int (*visit)(void *ctx, uint64_t index, const struct wire_entry *e),
                  void *ctx) MUST_USE;

/* The replicated configuration: payload of CONF entries. */
struct wire_member {
    raft_id id; /* wire_member_id(name) */
    /* Id of the member's data directory. 0: unknown, only after a recovery by release 1.2. */
    uint64_t store_id;
    bool voter;
    /* Permanently a non-voter (read replica). A learner that will become a voter has voter=false,
     * replica=false. */
    bool replica;
    char name[WIRE_NAME_MAX + 1];
    char addr[WIRE_ADDR_MAX + 1];
};
/* A cluster whose log this one continues after a recovery (docs/internals/cluster.md). */
enum { WIRE_FORMER_MAX = 4 };
struct wire_former {
    uint64_t cluster_id; /* 0: none */
    /* The last entry that was inherited. Release 1.2 has recorded the last change, and no term. */
    uint64_t last_index, last_term;
    bool is_copy; /* the operator has not said that this cluster replaces the former one */
};
struct wire_conf {
    uint64_t cluster_id;
    /* The cluster version, at most 65536. It may be one that this build does not support. If it is
     * not set, CLUSTER_VERSION_FIRST is encoded. */
    uint32_t version;
    struct wire_former former[WIRE_FORMER_MAX]; /* the latest first */
    uint32_t count;
    struct wire_member members[RAFT_NODES_MAX]; /* ascending by id */
};
raft_id wire_member_id(struct slice name); /* never 0 */
int wire_conf_put(struct buf *out, const struct wire_conf *c);
/* Returns 0; ERR_VERSION: it has the layout of a newer release; ERR_PROTOCOL. */
int wire_conf_get(struct slice payload, struct wire_conf *c) MUST_USE;
/* Adds a member at the place of its id. c has room for it, and no member with that id. */
void wire_conf_insert(struct wire_conf *c, const struct wire_member *m);
/* Returns the member that follows `name` in alphabetical order; NULL: none. */
const struct wire_member *wire_conf_next_by_name(const struct wire_conf *conf, const char *name);
/* Returns the element of c->former with this id; NULL: none, or the id is 0. */
const struct wire_former *wire_conf_former(const struct wire_conf *c, uint64_t cluster_id);
/* Converts to the configuration of the raft module, for the node with this id and store id. */
void wire_conf_to_raft(const struct wire_conf *c, raft_id self, uint64_t store_id,
                       struct raft_conf *out);

/* JOIN: add this node. NOTIFY: this node is ready to bootstrap a cluster. */
struct wire_join {
    struct slice name, addr;
    uint64_t store_id;
    bool voter;
    /* NOTIFY: request a bootstrap reservation: the receiver must not bootstrap with another node.
     * false: the reservation is not needed any more. */
    bool reserve;
    bool restores;               /* NOTIFY: the new cluster must wait for a backup */
    uint64_t serial;             /* NOTIFY: increases with each message of this data directory */
    struct slice user, password; /* user.len 0: no credentials */
};
int wire_join_put(struct buf *out, const struct wire_join *j);
int wire_join_get(struct slice body, struct wire_join *j) MUST_USE;

/* A member request for the leader, with the credentials of the client. */
struct wire_member_request {
    struct slice name;
    struct slice user, password; /* user.len 0: no credentials */
};
int wire_member_request_put(struct buf *out, const struct wire_member_request *o);
/* Returns 0, ERR_PROTOCOL. */
int wire_member_request_get(struct slice body, struct wire_member_request *o) MUST_USE;

/* The confirmation of an upgrade for the leader, with the credentials of the client. */
struct wire_upgrade {
    uint32_t version;            /* the new cluster version */
    struct slice user, password; /* user.len 0: no credentials */
};
int wire_upgrade_put(struct buf *out, const struct wire_upgrade *u);
int wire_upgrade_get(struct slice body, struct wire_upgrade *u) MUST_USE; /* 0, ERR_PROTOCOL */

/* Reply to JOIN, NOTIFY, REMOVE, STEPDOWN, UPGRADE: rc; the leader's address if rc is
 * ERR_NOT_LEADER; an error text otherwise. */
struct wire_answer {
    int32_t rc; /* 0 or ERR_*; encoded with wire_rc_put */
    uint64_t cluster_id;
    struct slice leader_addr;
    struct slice text; /* truncated to WIRE_TEXT_MAX by put */
};
int wire_answer_put(struct buf *out, const struct wire_answer *a);
int wire_answer_get(struct slice body, struct wire_answer *a) MUST_USE;

/* Reason why a member has not had committed entries for a while, as seen by the leader. */
enum wire_behind_why {
    WIRE_BEHIND_SILENT = 1, /* no replies */
    /* Its data directory is an older copy: it lost entries that it had acknowledged. */
    WIRE_BEHIND_OLDER,
    /* It needs entries that were removed from the log, and receives a snapshot. */
    WIRE_BEHIND_SNAPSHOT,
    WIRE_BEHIND_SLOW, /* it stores entries more slowly than they are appended */
};
struct wire_behind {
    raft_id id;
    uint64_t entries; /* not 0 */
    enum wire_behind_why why;
};
const char *wire_behind_text(enum wire_behind_why why); /* a phrase, e.g. "it does not answer" */
struct wire_usage {
    bool known;            /* false: the other fields are not sent */
    uint64_t disk_bytes;   /* the log, and the database if it is on disk */
    uint64_t memory_bytes; /* resident; 0: unknown */
    uint64_t contact_ms; /* since the last message of a leader; 0 on a leader; UINT64_MAX: never */
};
struct wire_meta {
    uint64_t commit_index, applied_index, term;
    bool leader, ready;
    bool reading; /* a backup, a read transaction or a long read is open */
    struct slice api_url, version;
    struct wire_usage usage;
    uint64_t
        spare_bytes; /* free disk space beyond the reserve, at least 1; 0: not measured lately */
    /* Only from a leader. */
    uint32_t behind_count;
    struct wire_behind behind[RAFT_NODES_MAX];
};
int wire_meta_put(struct buf *out, const struct wire_meta *m);
int wire_meta_get(struct slice body, struct wire_meta *m) MUST_USE;

/* Reply to WIRE_INDEX_REQ: leadership in this term was confirmed after the request had arrived. A
 * database that contains the index may execute all reads that began before the request was sent
 * (thesis §6.4). */
struct wire_index {
    int32_t rc;           /* 0, or the reason for the failure */
    uint64_t term, index; /* not 0 if rc is 0, else 0 */
};
int wire_index_put(struct buf *out, const struct wire_index *a);
int wire_index_get(struct slice body, struct wire_index *a) MUST_USE;

/* A client request that is forwarded to the leader. */
enum wire_request_kind {
    WIRE_EXECUTE = 1,
    WIRE_QUERY,
    WIRE_REQUEST,
    /* As EXECUTE, with the permission to load: SQL text, or a chunk of a database file. */
    WIRE_LOAD,
    /* The payload of the following kinds is no wire_cmd. */
    WIRE_BACKUP, /* struct wire_backup */
    WIRE_PAGES,  /* payload and result: rq/wire/pages.h. It writes if it has a step. */
    /* Payload and result: an HTTP request and its response. It is forwarded to the member that has
     * the client's transaction, which need not be the leader. */
    WIRE_HTTP,
    WIRE_LEASE, /* payload and result: rq/wire/lease.h. `database` is the name of the lease. */
};
enum wire_level {
    WIRE_LEVEL_NONE,
    WIRE_LEVEL_WEAK,
    WIRE_LEVEL_LINEARIZABLE,
    WIRE_LEVEL_STRONG,
    WIRE_LEVEL_AUTO
};
enum { /* bits of wire_session.settings; src/storage/db/sql/db_session.c has the others */
       WIRE_SETTING_FOREIGN_KEYS = 1,
};
/* What SQLite keeps for a connection. A client that has a connection of its own (a libSQL stream,
 * a transaction) sends it with each request, and gets it back with the reply. */
struct wire_session {
    bool own;          /* false: the state that all clients share is used; other fields are zero */
    bool has_settings; /* false: the cluster's settings apply */
    bool transaction;  /* the session is one transaction, which the server begins */
    uint32_t settings;
    int64_t last_insert_rowid, changes, total_changes;
};
/* What a request does in a transaction over several requests. The state of that transaction is only
 * in src/api/transaction/api_transaction.h. */
enum wire_step {
    WIRE_STEP_NONE,
    /* On the leader, in one SQLite transaction of its writer. */
    WIRE_STEP_BEGIN,    /* wait for the writer, begin, and execute the statements */
    WIRE_STEP_CONTINUE, /* execute the statements */
    WIRE_STEP_COMMIT,   /* the payload has no statements; it may have an idempotency key */
    WIRE_STEP_ROLLBACK, /* the payload has no statements */
    /* On the node of the client, in one read transaction. Never sent to another node. */
    WIRE_STEP_SNAPSHOT, /* begin, and execute the statements */
    WIRE_STEP_READ,     /* execute the statements */
};
enum { WIRE_SEED_WORDS = 4 };
struct wire_seed { /* secret */
    uint64_t words[WIRE_SEED_WORDS];
};
/* The part of a step with SQL that lets its transaction be suspended and resumed (rq/wire/replay.h).
 * Zeros for other requests. */
struct wire_replay {
    uint32_t serial; /* counts the attempts to send a step of the transaction, from 1 */
    /* Serial of the last attempt whose reply the client has got; 0: none. The writer continues only
     * from that attempt: another one may have had other results. */
    uint32_t after;
    bool resumable; /* the client's node has the record of all earlier steps */
    bool records;   /* it also has room for this step, and wants the receipt */
    bool concurrent;
    struct wire_seed seed; /* of the random numbers and the digests */
};
/* The client of a write, as shown to operators. Nothing depends on it. Empty texts: unknown. */
struct wire_client {
    char address[56];
    char program[56]; /* the start of its User-Agent */
};
struct wire_forward {
    enum wire_request_kind kind;
    struct slice database; /* a valid name (rq/wire/catalog.h); empty: `default` */
    /* Not 0: the request fails unless the name still has this id. For a request that continues an
     * earlier one. */
    uint64_t database_id;
    enum wire_level level;
    /* Options for encoding the results as JSON; only the api module uses them. */
    uint32_t encode_options;
    uint64_t timeout_ms; /* for the complete request */
    uint64_t linearizable_timeout_ms;
    uint64_t db_timeout_ns; /* 0: none */
    /* Execute a read only after this entry is applied; 0: immediately. < 2^63. */
    uint64_t wait_index;
    bool in_parts; /* replies with `more` are allowed */
    struct slice payload;
    /* Credentials of the client, which the leader checks; user.len 0: none. */
    struct slice user, password;
    struct slice
        privileges; /* rq/wire/privileges.h; unless it is empty, it needs CLUSTER_VERSION_1_4 */
    bool further;   /* LOAD: not the first chunk; used to count loads */
    struct wire_session session;
    enum wire_step step;  /* other than NONE: the kind is REQUEST or PAGES; session.own is set */
    uint64_t transaction; /* with a step: a random number, not 0, that the client's node chose */
    bool repeated;        /* ROLLBACK, then COMMIT with a key: asks for an earlier outcome */
    /* COMMIT with a key: an entry that was committed before the transaction began. */
    uint64_t begin_index;
    struct wire_replay replay;
    struct wire_client client;
    /* Not 0: a write fails with ERR_FENCED unless the grant with this token is in force at its entry. */
    uint64_t lease_token;
};
int wire_forward_put(struct buf *out, const struct wire_forward *f);
int wire_forward_get(struct slice body, struct wire_forward *f) MUST_USE;
/* Duration of the phases of a request, in nanoseconds. A write has the first four, a read the last
 * two. */
struct wire_phases {
    uint64_t queue_ns;  /* submitted → executed and proposed */
    uint64_t sync_ns;   /* log write of the leader; 0: the reply did not wait for it */
    uint64_t quorum_ns; /* proposed → committed */
    uint64_t apply_ns;  /* committed → published */
    uint64_t wait_ns;   /* submitted → execution began */
    uint64_t run_ns;
};
struct wire_forward_answer {
    int32_t rc;
    enum wire_outcome outcome; /* if rc != 0 */
    /* Rc is 0 and body is a part; the next part follows after a wire_forward_pull. */
    bool more;
    uint64_t raft_index; /* 0: not a log entry */
    uint64_t database_id;
    struct wire_phases phases;
    struct wire_session session; /* after the request */
    bool in_transaction;         /* the transaction of the request is still open */
    bool is_suspended;           /* see node_answer */
    uint32_t receipt_bytes;      /* see node_answer */
    struct slice text;           /* node_answer.reason */
    struct slice body;           /* results, as encoded by the api module of the leader */
};
int wire_forward_answer_put(struct buf *out, const struct wire_forward_answer *a);
int wire_forward_answer_get(struct slice body, struct wire_forward_answer *a) MUST_USE;
struct wire_forward_pull {
    bool stop;   /* the rest is not needed; no reply follows */
    bool cancel; /* node_cancel() the request; its reply follows */
};
int wire_forward_pull_put(struct buf *out, const struct wire_forward_pull *p);
int wire_forward_pull_get(struct slice body, struct wire_forward_pull *p) MUST_USE;

/* Parameters of a backup. `tables` contains the table names: build it with wire_backup_table, read
 * it with wire_backup_next. */
enum wire_backup_format {
    WIRE_BACKUP_BINARY,
    WIRE_BACKUP_DELETE,
    WIRE_BACKUP_SQL,
    WIRE_BACKUP_VACUUM
};
/* Each has its own share of the backups that a node makes at the same time. */
enum wire_backup_reader { WIRE_BACKUP_FOR_CLIENT, WIRE_BACKUP_FOR_LOAD, WIRE_BACKUP_FOR_STORE };
enum { WIRE_BACKUP_READERS = WIRE_BACKUP_FOR_STORE + 1 };
struct wire_backup {
    enum wire_backup_format format;
    enum wire_backup_reader reader;
    bool compress;
    bool is_exact; /* for a fork that can be the base of a migration; needs CLUSTER_VERSION_1_4 */
    uint32_t table_count;
    struct slice tables; /* borrowed */
};
/* Errors are stored in tables->failed. */
void wire_backup_table(struct buf *tables, struct slice name);
bool wire_backup_next(struct slice *tables, struct slice *name); /* false: no more names */
int wire_backup_put(struct buf *out, const struct wire_backup *b);
/* Returns 0, ERR_PROTOCOL, ERR_VERSION. */
int wire_backup_get(struct slice payload, struct wire_backup *b) MUST_USE;

/* Requests chunks of a snapshot (rq/snapshot_store.h): all chunks before `next` were received; send
 * up to `window` more. Chunks are numbered from 0 in each transfer. The same message on a new
 * connection resumes an interrupted transfer. */
struct wire_snapshot_req {
    uint64_t transfer; /* chosen by the sender of the snapshot; 0: start a new transfer */
    uint64_t index;    /* minimum last index of the snapshot */
    uint32_t next;
    uint8_t window;   /* not 0 */
    bool zstd;        /* chunks may be compressed */
    bool last_resort; /* a sender that awaits its own repair may omit its damaged pages */
    /* Of snapshot_sink_describe; borrowed. Chunk `next` answers it. Pages follow the answer to the first empty one. */
    struct slice summary;
    uint64_t database_id;
};
int wire_snapshot_req_put(struct buf *out, const struct wire_snapshot_req *q);
int wire_snapshot_req_get(struct slice body, struct wire_snapshot_req *q) MUST_USE;
struct wire_snapshot_res {
    /* ERR_NOT_READY: the next chunk is late. Any other error ends the transfer; text has the reason. */
    int32_t rc;
    uint64_t transfer;
    uint32_t seq;
    bool packed;              /* chunk is one zstd frame */
    struct slice chunk, text; /* borrowed; text: truncated to WIRE_TEXT_MAX by put */
};
int wire_snapshot_res_put(struct buf *out, const struct wire_snapshot_res *r);
int wire_snapshot_res_get(struct slice body, struct wire_snapshot_res *r) MUST_USE;

/* ---- commands -------------------------------------------------------------------------------- */

/* Payload of a request, and of a NORMAL entry: a head of WIRE_CMD_HEAD bytes, a body and a CRC32C
 * over all of it. The kinds EXECUTE and REQUEST are never in the log: the leader executes them, and
 * proposes a DELTA (rq/wire/delta.h).
 *
 *   0     1      2       4       8         16      24      28          30      32
 *   | ver | kind | flags | zeros | wall ns | db id | count | key bytes | build |
 *     u8    u8     u16             i64       u64     u32     u16         u16
 *   32
 *   | key … condition … statements … crc32c |
 *
 *   condition:  flag RECORD: u32 bytes, a record (rq/wire/replay.h);
 *               flag IF_INDEX: u64 index;
 *               flag IF: u32 n, n statements: the query and, with flag IS, the expected
 *               rows, each as a statement without text. Its parameters are the values of the row.
 *   statement:  u32 sql bytes, sql, u32 parameter count, parameters
 *   parameter:  u8 type, u8 name bytes, name, value: NULL -; INTEGER i64; REAL f64 bits;
 *               TEXT/BLOB u32 len, bytes
 *   load:       CHUNK: u64 load, u64 offset, bytes; INSTALL: u64 load, u64 total bytes, u32 crc32c
 *               of all of them, u64 checksum of the database, with flag IF_INDEX u64 index; DROP,
 *               AWAIT: u64 load. With flag RESTORE, u64 origin follows load.
 *
 * wire_cmd_seal sets wall, build and crc on the leader that proposes the entry. */
enum { WIRE_CMD_HEAD = 32 };
/* An idempotency key is possible for commands that may write: EXECUTE or REQUEST. Keys that nodes
 * create begin with this byte, which clients cannot send (only visible ASCII characters, at most
 * LIMIT_KEY_BYTES). */
enum { WIRE_KEY_OF_NODE = 0x01 };
enum wire_cmd_kind {
    WIRE_CMD_EXECUTE = 1,
    WIRE_CMD_REQUEST,
    WIRE_CMD_QUERY, /* in the log it only marks the place of a strong read */
    /* Parts of a loaded database file (rq/db.h): without key and statements. */
    WIRE_CMD_LOAD_CHUNK,
    WIRE_CMD_LOAD_INSTALL,
    WIRE_CMD_LOAD_DROP,
    /* The cluster is created to restore a backup (docs/internals/cluster.md). */
    WIRE_CMD_LOAD_AWAIT,
    WIRE_CMD_DELTA,   /* only in the log */
    WIRE_CMD_CATALOG, /* rq/wire/catalog.h; its request has the kind WIRE_EXECUTE */
};
enum { /* flags */
       WIRE_CMD_TRANSACTION = 1,
       WIRE_CMD_QUEUED = 2,
       WIRE_CMD_IF_INDEX = 4, /* a condition of EXECUTE or REQUEST; set by the builder */
       WIRE_CMD_IF = 8,
       WIRE_CMD_IS = 16,
       WIRE_CMD_MAINTENANCE = 32, /* automatic maintenance by the leader (rq/db.h) */
       /* EXECUTE of a dump: it must end its own transaction, and changes of settings are undone.
        * With TRANSACTION: its statements begin and end that transaction, and the first error ends
        * the entry. */
       WIRE_CMD_LOAD_TEXT = 64,
       /* REQUEST: it has the record of the earlier steps of its transaction. Set by the builder. */
       WIRE_CMD_RECORD = 128,
       WIRE_CMD_RESTORE = 256, /* LOAD_INSTALL with an origin. Set by the builder. */
       /* LOAD_CHUNK with u64 zero_pages before its bytes. Set by the builder. */
       WIRE_CMD_SPARSE = 512,
       WIRE_CMD_SETTINGS =
           2048, /* LOAD_INSTALL ends with u32 settings, u16 index_build. Set by the builder. */
       /* LOAD_CHUNK or LOAD_INSTALL with wire_load.migration. Set by the builder. */
       WIRE_CMD_MIGRATION = 0x1000,
       WIRE_CMD_JOINED = 0x2000, /* see rq/wire/joined.h. Set by the builder. */
       WIRE_CMD_STORED = 0x4000, /* see wire_load.was_stored. Set by the builder. */
};
enum wire_param_type { WIRE_NULL = 0, WIRE_INTEGER, WIRE_REAL, WIRE_TEXT, WIRE_BLOB };

struct wire_param {
    enum wire_param_type type;
    struct slice name; /* empty: positional; without the prefix character */
    int64_t integer;
    double real;
    struct slice bytes; /* TEXT, BLOB */
};

/* Builder. Call order, on an empty buffer: wire_cmd_begin; the condition, if there is one; for each
 * statement wire_cmd_statement, then its parameters; wire_cmd_finish. Errors are stored in
 * b->failed: ERR_TOO_BIG (bytes), ERR_INVALID (more statements, parameters or bytes of a parameter
 * name than the limits), ERR_NOMEM. */
void wire_cmd_begin(struct buf *b, enum wire_cmd_kind kind, uint16_t flags,
                    struct slice idempotency_key);
void wire_cmd_statement(struct buf *b, struct slice sql);
void wire_cmd_param(struct buf *b, const struct wire_param *p);
/* Call it directly after wire_cmd_begin. No other condition is possible in addition. */
void wire_cmd_record(struct buf *b, struct slice record);
/* Condition: an index; or, between begin and end, the query and its expected rows as statements
 * without text. */
void wire_cmd_if_index(struct buf *b, uint64_t index);
void wire_cmd_if_begin(struct buf *b, bool with_rows);
void wire_cmd_if_end(struct buf *b);
/* Returns 0 or b->failed. Then the buffer contains one payload, which is not sealed yet. */
int wire_cmd_finish(struct buf *b);
/* Append all statements of another finished payload, without its kind, flags and key. payload:
 * borrowed. An invalid payload gives ERR_PROTOCOL in b->failed. */
void wire_cmd_join(struct buf *b, struct slice payload);
/* Change the kind of an unsealed REQUEST to QUERY, because all its statements are reads. */
void wire_cmd_make_query(uint8_t *payload, size_t len);
/* Set wall clock, SQLite build (db_build_id) and checksum in place. len: size of the finished
 * payload. */
void wire_cmd_seal(uint8_t *payload, size_t len, int64_t wall_ns, uint16_t build);

/* The id of the database to which an entry belongs. It is set on a finished payload, before the seal. */
void wire_cmd_set_database(uint8_t *payload, uint64_t id);
uint64_t wire_cmd_database(struct slice payload); /* that wire_cmd_open has accepted */

/* Reads only the head. Returns 0 if there is none. */
enum wire_cmd_kind wire_cmd_kind_of(struct slice payload);
/* Returns true if the head has a layout or a kind that only a newer release knows. The caller must
 * have verified a checksum over it. */
bool wire_cmd_is_newer(struct slice payload);
/* For a sealed payload that wire_cmd_open has accepted. */
int64_t wire_cmd_wall_ns(struct slice payload);

struct wire_load {
    uint64_t id; /* id of the load; never 0 */
    /* INSTALL, unless 0: the file restores the stored backup with this fingerprint. It is installed
     * only if no entry has changed the database. */
    uint64_t origin;
    uint64_t at;        /* CHUNK, INSTALL: how many bytes of the file the earlier CHUNKs have */
    uint32_t digest;    /* INSTALL: crc32c of the file */
    uint64_t sum;       /* INSTALL: checksum of the database (struct db_checksum) */
    uint64_t if_index;  /* INSTALL: refused if an entry after this one changed data; 0: never */
    struct slice bytes; /* CHUNK: 1 .. LIMIT_LOAD_CHUNK_BYTES bytes; borrowed */
    /* CHUNK, set by wire_cmd_open. Bit i: page i of the chunk has only zeros, and is not in `bytes`,
     * which may then be empty. The builder finds such pages. */
    uint64_t zero_pages;
    /* CHUNK, INSTALL: the cluster has stored this content before. So it is accepted also above the
     * size limit, and if SQLite cannot read its schema. */
    bool was_stored;
    bool has_settings;             /* INSTALL; false in the log of a build without settings */
    struct wire_settings settings; /* the database keeps those that are not given */
    /* With has_settings: the build that has computed indexes which were not checked; else 0. */
    uint16_t index_build;
    /* CHUNK, INSTALL: the load belongs to an online migration. Its chunks
     * have whole pages in any order, and may replace earlier ones. `at` and `digest` then refer to the
     * bytes of all chunks, not to the file. */
    struct wire_load_migration {
        uint64_t id;          /* as in rq/wire/migration.h; 0: any other load */
        uint32_t page_count;  /* of the file after this entry */
        struct slice numbers; /* CHUNK: a little-endian u32 for each page in `bytes`; borrowed */
        /* INSTALL: what the migration has done, as in wire_delta.commands; borrowed. Unless it is
         * empty, it needs CLUSTER_VERSION_1_4. */
        struct slice commands;
    } migration;
};
/* Returns the size of a chunk in the file. */
size_t wire_load_chunk_bytes(const struct wire_load *chunk);
/* Build a complete payload of one of the load kinds on an empty buffer, not yet sealed.
 * Returns 0 or b->failed. */
int wire_cmd_load(struct buf *b, enum wire_cmd_kind kind, const struct wire_load *l);

struct wire_cmd { /* reader; slices are borrowed from the payload */
    enum wire_cmd_kind kind;
    uint16_t flags;
    uint16_t build; /* SQLite build of the leader that proposed it; 0: unknown */
    int64_t wall_ns;
    struct slice idempotency_key;
    struct slice body;    /* all bytes between key and checksum */
    struct slice record;  /* flag RECORD: not empty, and not validated; else empty */
    uint64_t if_index;    /* flag IF_INDEX; else 0 */
    uint32_t if_count;    /* flag IF: number of statements, query and rows */
    struct slice if_body; /* private */
    uint32_t statement_count;
    struct slice rest;     /* private: unread statements */
    uint32_t params_left;  /* private: unread parameters of the current statement */
    struct wire_load load; /* only for the load kinds */
};
static inline bool wire_cmd_loads(const struct wire_cmd *c)
{
    return c->kind >= WIRE_CMD_LOAD_CHUNK && c->kind <= WIRE_CMD_LOAD_AWAIT;
}
/* Validate the payload completely. sealed: it is that of a log entry, with a checksum; otherwise
 * that of a request. Returns 0, ERR_PROTOCOL,
 * ERR_VERSION, ERR_CORRUPT. */
int wire_cmd_open(struct slice payload, bool sealed, struct wire_cmd *c) MUST_USE;
/* Create a reader for the condition: first the query, then each row. Flag IF must be set. */
void wire_cmd_if_open(const struct wire_cmd *c, struct wire_cmd *condition);
/* Returns true if the command needs the writer even if it only reads (key or condition). Reads only
 * the head. */
bool wire_cmd_must_log(struct slice payload);
/* These two read only the head. */
bool wire_cmd_has_record(struct slice payload);
bool wire_cmd_is_maintenance(struct slice payload);
/* Read the next statement: SQL text and number of parameters. Unread parameters of the previous one
 * are skipped. Returns 0, or ERR_EOF at the end. */
int wire_cmd_next(struct wire_cmd *c, struct slice *sql, uint32_t *param_count) MUST_USE;
/* Read the next parameter of the current statement. Returns 0, or ERR_EOF after the last one. */
int wire_cmd_next_param(struct wire_cmd *c, struct wire_param *p) MUST_USE;

#endif
