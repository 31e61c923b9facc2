/* replication_int.h — the lowest module of src/node: Raft, its log entries in memory and on disk,
 * and its messages. Included by node_int.h.
 *
 * All higher modules give their inputs to Raft through raft_driver_step, and learn of its
 * outputs through struct node_events. This module guarantees that a vote or an acknowledgement
 * is sent only after the state that it reports is synced, and that Raft counts this node's copy
 * of an entry only after its sync.
 *
 *   an entry:  in the cache ─► in a job of log_writer.c ─► durable ─► routed ─► evicted
 *
 * The cache always ends at Raft's last index. An entry that was committed through other members
 * can be routed before it is durable here, but it is evicted only when it is both. After that,
 * log_reader.c reads it from disk. If the disk is full, the writer keeps its work and tries
 * again; after any other error the node stops. */
#ifndef RQ_REPLICATION_INT_H
#define RQ_REPLICATION_INT_H

#include <rq/log_store.h>
#include <rq/node.h>
#include <rq/raft.h>
#include <rq/wire.h>

/* ---- raft_driver.c, raft_logging.c ----------------------------------------------------------- */

/* The state before a step. */
struct raft_driver_previous {
    enum raft_role role;
    raft_id leader;
    uint64_t term, conf_index;
};

/* The entries of the AppendEntries message that is the input of the current step. */
struct raft_driver_incoming {
    uint64_t first;
    uint32_t count, cap;
    struct log_entry **entries;
    struct raft_entry *meta;
    struct raft_conf **confs; /* a joining node receives all changes of its cluster at once */
    uint32_t conf_count;
};

void raft_driver_start(struct node *n);
/* Calls raft_step and processes its outputs. Returns the result of raft_step; also 0, without a
 * step, if the node is not open, or Raft has stopped, or is paused and the input is neither
 * RAFT_IN_STORED nor RAFT_IN_SNAPSHOT. An error changes nothing, and only the
 * inputs that raft_step lists can get one. */
int raft_driver_step(struct node *n, struct raft_in *in);
/* The same for an input that appends the configuration conf, whose members it must have. */
int raft_driver_step_conf(struct node *n, struct raft_in *in, const struct wire_conf *conf);
/* A paused node is a follower without a leader, which neither dials members nor processes messages. It
 * completes its writes to disk. Neither function may be called within a step. */
void raft_driver_pause(struct node *n);
void raft_driver_resume(struct node *n);

struct peer_conns_entry;
void raft_logging_line(const struct node *n, enum node_raft_log level, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
void raft_logging_step(const struct node *n, const struct raft_driver_previous *was);
void raft_logging_peer(const struct node *n, const struct peer_conns_entry *c, bool lost);

/* ---- entry_cache.c --------------------------------------------------------------------------- */

/* One log entry, shared by the cache, jobs and requests. Immutable after it is sealed. */
struct log_entry {
    uint32_t refs; /* LOOP only */
    enum raft_entry_kind kind;
    uint64_t term;
    bool of_writer; /* this process has made it: it counts in writer.unpublished_count */
    uint32_t len;
    uint8_t payload[];
};

/* The newest entries, first .. first+count-1, in a ring. */
struct entry_cache {
    struct log_entry **ring;
    uint32_t cap; /* power of two */
    uint32_t count;
    uint64_t first;
    uint64_t bytes, bytes_max;
    uint64_t evictable_index; /* keep_index of the last entry_cache_evict */
    uint32_t *evicted_sizes;  /* a ring, for the evicted_count entries before first */
    uint32_t evicted_count;
};

struct log_entry *entry_cache_new_entry(size_t len); /* refs 1; NULL if memory is short */
struct log_entry *entry_cache_ref(struct log_entry *e);
void entry_cache_unref(struct log_entry *e); /* e may be NULL */
void entry_cache_init(struct entry_cache *c, uint64_t next_index, uint64_t bytes_max);
void entry_cache_fini(struct entry_cache *c);
/* Removes the entry at index and all after it. */
void entry_cache_truncate(struct entry_cache *c, uint64_t index);
void entry_cache_reset(struct entry_cache *c, uint64_t next_index); /* removes all entries */
/* Appends e at first + count, with a new reference. */
void entry_cache_push(struct entry_cache *c, struct log_entry *e);
/* Returns a borrowed entry; NULL: not in memory. */
struct log_entry *entry_cache_get(const struct entry_cache *c, uint64_t index);
/* Returns true and the payload's size if the entry is in memory or was evicted recently. */
bool entry_cache_size(const struct entry_cache *c, uint64_t index, uint32_t *bytes);
/* Removes the oldest entries while the cache is too large, but none after keep_index. A lower limit
 * applies up to replicated_index: those entries need not be sent again. */
void entry_cache_evict(struct entry_cache *c, uint64_t keep_index, uint64_t replicated_index);

static inline struct wire_entry entry_cache_wire(const struct log_entry *e)
{
    return (struct wire_entry){
        .term = e->term, .kind = e->kind, .payload = slice_of(e->payload, e->len)};
}

/* ---- conf_list.c ----------------------------------------------------------------------------- */

enum { NODE_CONFS_MAX = 32 };
struct conf_list {
    struct {
        uint64_t index;
        struct wire_conf conf;
    } at[NODE_CONFS_MAX];
    uint32_t count;
};

/* A full list loses its oldest configuration. */
void conf_list_push(struct conf_list *c, uint64_t index, const struct wire_conf *conf);
/* Removes the configurations at index and after it. */
void conf_list_truncate(struct conf_list *c, uint64_t index);
uint32_t conf_quorum(const struct wire_conf *conf); /* the smallest majority of its voters */
/* These three return NULL if there is none. */
const struct wire_conf *conf_list_latest(const struct conf_list *c);
const struct wire_member *conf_member_by_id(const struct wire_conf *c, raft_id id);
const struct wire_member *conf_member_by_name(const struct wire_conf *c, struct slice name);

/* ---- node_identity.c ------------------------------------------------------------------------- */

/* Returns true if this node takes part in a recovery, and does not have its first entry durably yet. */
bool node_lacks_first_entry(const struct node *n);

/* ---- log_writer.c ---------------------------------------------------------------------------- */

struct log_writer {
    struct env_job job;
    bool busy;
    bool full; /* the last job ended with ERR_NOSPC */
    struct log_writer_settings {
        uint64_t keep_free_bytes; /* see log_store_keep_free */
        uint64_t cluster_id;      /* after a recovery: it is saved with each hard state; else 0 */
    } settings, run_settings;
    uint32_t run_version;       /* the cluster version when the last job began */
    uint32_t marked_version;    /* whose marker a job has written (rq/format_marker.h) */
    uint64_t slow_ns;           /* when the last job ended that outlasted the heartbeat timeout */
    struct env_timer retry;     /* repeats a job that has found the disk full */
    uint64_t started_ns;        /* of the running job */
    uint64_t seq_stored;        /* Raft was notified of its outputs up to this one */
    uint64_t hint_written;      /* last commit index that was passed to log_store_hint */
    struct log_store_stat stat; /* after the last job */

    /* Work for the next job. */
    bool hard_pending, range_pending, reset_pending, compact_pending;
    uint64_t reset_index, reset_term, compact_index, compact_term;
    struct raft_hard hard;
    uint64_t range_first; /* the disk must become equal to the cache from here to its end */
    uint64_t seq_pending; /* newest output of Raft that needs a sync */

    /* Work and results of the running job. */
    bool run_hard, run_range, run_reset, run_compact;
    uint64_t run_reset_index, run_reset_term, run_compact_index, run_compact_term;
    bool compact_continues; /* result: the job has left segments for the next one to remove */
    struct raft_hard run_hard_value;
    uint64_t run_first, run_seq, run_hint;
    uint32_t run_count, run_cap;
    struct wire_entry *run_entries;
    struct log_entry **run_refs;
    int rc;
    uint64_t run_ns;
    uint64_t write_ns; /* the part before the compaction, which can be compared between members */
    struct log_store_stat run_stat;
};

void log_writer_init(struct node *n);
void log_writer_fini(struct node *n);
/* Returns the index up to which no member needs entries from this node. */
uint64_t log_writer_replicated_index(const struct node *n);
/* These two only note work for log_writer_start_next. seq: of the output of Raft that demands
 * it. */
void log_writer_save_hard_state(struct node *n, const struct raft_hard *hard, uint64_t seq);
void log_writer_append_from(struct node *n, uint64_t first, uint64_t seq);
/* After all earlier work: empties the log, which then starts after index. Event: log_reset. */
void log_writer_reset(struct node *n, uint64_t index, uint64_t term);
void log_writer_compact(struct node *n, uint64_t index, uint64_t term);
/* Returns true while segments are being removed, or can be. */
bool log_writer_is_compacting(const struct node *n);
void log_writer_start_next(struct node *n);

/* ---- log_reader.c ---------------------------------------------------------------------------- */

enum { LOG_READER_BYTES_MAX = 16 * 1024 * 1024 }; /* of one read of committed entries */

struct log_reader {
    struct env_job job;
    struct node *node;
    uint64_t first;
    uint32_t count_max;
    size_t bytes_max;
    bool busy;
    bool
        optional; /* the node does not need the entries: damage is reported, and does not stop it */
    struct log_entry **entries; /* owned until log_reader_free */
    uint32_t count, cap;
    int rc;
    void (*done)(struct log_reader *l);
    void *ctx;
};

/* Reads entries from disk in a job, then calls l->done(), which the caller has set. */
void log_reader_start(struct log_reader *l, struct node *n, uint64_t first, uint32_t count_max,
                      size_t bytes_max);
/* Frees the entries of the last read, and reads from `first` on, which must have left the cache. It
 * may end before `last`, but reads one entry even if that exceeds bytes_max. */
void log_reader_start_evicted(struct log_reader *l, struct node *n, uint64_t first, uint64_t last,
                              size_t bytes_max);
void log_reader_free(struct log_reader *l);
/* Returns a borrowed entry of the last read, which has ended; or NULL. */
static inline struct log_entry *log_reader_get(const struct log_reader *l, uint64_t index)
{
    return index >= l->first && index - l->first < l->count ? l->entries[index - l->first] : NULL;
}

/* ---- peer_conns.c ---------------------------------------------------------------------------- */

/* The node at the other end of a connection, from its handshake. */
struct peer_conns_entry {
    peer_conn conn;
    raft_id id;
    uint64_t store_id, cluster_id, start_id;
    bool dialled;                  /* by this node */
    struct version_range versions; /* the cluster versions that the other node supports */
    /* The other node has dialled it to reach a member, and keeps it open. It closes others when their
     * snapshot transfer or their single request has ended. */
    bool is_permanent;
    /* Not 0: the other node may be a copy of the member on that connection (member_copy.c). */
    peer_conn original;
    uint32_t probe; /* stream of the request to that member; 0: not sent yet */
    char api_url[WIRE_ADDR_MAX + 1], raft_addr[WIRE_ADDR_MAX + 1];
};

struct peer_conns_entry *peer_conns_find(struct node *n, peer_conn c); /* NULL: none */
/* Returns a lasting connection with a member, whichever of the two has opened it; 0: the member is not
 * connected. */
peer_conn peer_conns_to(const struct node *n, raft_id to);
/* The same, but it prefers the one that the member has opened. */
peer_conn peer_conns_other(const struct node *n, raft_id to);
/* Returns true if the node has another data directory than the member with its name. */
bool peer_conns_is_another(const struct node *n, const struct peer_conns_entry *from);
/* Updates the identity that this node sends in handshakes. */
void peer_conns_publish_self(struct node *n);
/* The same after n->cluster_id has changed. Also closes the connections with other clusters. */
void peer_conns_on_new_cluster(struct node *n);
/* Tells the member at the other end of a new connection where this node sees the other members. */
void peer_conns_addresses_tell(struct node *n, const struct peer_conns_entry *to);
/* Handles WIRE_SEEN_AT of a member. */
void peer_conns_on_seen_at(struct node *n, struct slice body);

/* ---- cluster_version.c ----------------------------------------------------------------------- */

enum { CLUSTER_VERSION_SLOTS = 32 };
struct cluster_version {
    /* For each version, the first known index that has it; 0: neither the log nor the catalog has. */
    uint64_t first_index[CLUSTER_VERSION_SLOTS];
    _Atomic uint32_t committed; /* 0: none is known yet */
    struct env_log_limit log_limit;
};

/* Returns 0, or ERR_VERSION with `why` if this node cannot use stored data of that version. */
int cluster_version_check_stored(const struct node *n, uint32_t version, struct err_text *why);
/* The configuration at this index has a version, which is at most the highest supported one. These
 * first three functions also run in LOG, at the start. */
void cluster_version_note(struct node *n, uint64_t index, uint32_t version);
/* The entries from this index on were removed. */
void cluster_version_truncate(struct node *n, uint64_t index);
/* These two return the version at an index, and at the end of the log; 0: there is none. */
uint32_t cluster_version_at(const struct node *n, uint64_t index);
uint32_t cluster_version_latest(const struct node *n);
/* Returns the lowest version that a new configuration may have. */
uint32_t cluster_version_least(const struct node *n);
/* Unlike node_cluster_version(), this can be a version that the build only reads. */
uint32_t cluster_version_committed(const struct node *n);
/* Ends the process if the cluster still has a version that this build only reads, and h is from a member
 * that runs with that version. */
void cluster_version_check_peer(struct node *n, const struct wire_hello *h);
/* After each step of Raft, before its entries are applied. */
void cluster_version_update(struct node *n);
/* Returns the versions that a member supports; zeros if this node has no connection to it. */
struct version_range cluster_version_of_member(const struct node *n, raft_id id);
/* Returns ERR_VERSION, and explains that a node lacks support for the version of the cluster. */
int cluster_version_refusal(struct slice name, struct version_range supported, uint32_t version,
                            struct err_text *why);
/* Returns false if the message must be dropped, because its receiver cannot read this node's log. */
bool cluster_version_may_send(struct node *n, const struct peer_conns_entry *to,
                              enum raft_msg_kind kind);

/* ---- message_send.c -------------------------------------------------------------------------- */

/* A message that may be sent only after the output `seq` of Raft is durable. */
struct deferred_message {
    uint64_t seq;
    struct raft_msg msg;
};

/* AppendEntries messages for one member, in order. The first may wait for a read from disk. */
enum { NODE_SEND_QUEUE_MAX = 64 };
struct member_link {
    raft_id id;
    struct raft_msg queue[NODE_SEND_QUEUE_MAX];
    uint32_t head, count;
    struct log_reader load;
};

/* Adapts the connections and links to the latest configuration. */
void message_send_set_members(struct node *n);
void message_send_fini(struct node *n);
/* The message may be dropped, for example if the member's queue is full. */
void message_send(struct node *n, const struct raft_msg *m);
void message_send_after_sync(struct node *n, const struct raft_msg *m, uint64_t seq);
/* Sends the messages whose state is durable now, and drops those of earlier terms. */
void message_send_release_deferred(struct node *n);
/* Sends the deferred messages about votes up to this output of Raft, whose hard state is durable. */
void message_send_release_votes(struct node *n, uint64_t seq);

/* ---- sqlite_build.c -------------------------------------------------------------------------- */

struct node_builds {
    uint16_t own; /* db_build_id of this node */
    uint32_t count;
    struct sqlite_build_member { /* a node that has, or had, another build */
        raft_id id;
        bool differs;
        char sqlite[NODE_SQLITE_MAX + 1]; /* "3.54.1" */
    } members[RAFT_NODES_MAX];
};

void sqlite_build_init(struct node *n);
/* Returns db_library_identity(), or what a test has set instead. Valid as long as n. */
const char *sqlite_build(const struct node *n);
/* Compares the SQLite of another node with that of this node, and logs a new difference. */
void sqlite_build_on_handshake(struct node *n, const struct wire_hello *h);
/* Returns the version of a node with another build, valid until the next handshake; NULL: the same
 * build, or unknown. */
const char *sqlite_build_other(const struct node *n, raft_id id);

/* ---- latency.c ------------------------------------------------------------------------------- */

enum { NODE_COMMIT_SAMPLES = 512, NODE_SYNC_SAMPLES = 64 };
struct latency_samples {
    struct node_times times;
    /* Commit times of entries that are not applied yet: a ring, oldest first. */
    struct {
        uint64_t index, ns;
    } commits[NODE_COMMIT_SAMPLES];
    uint32_t commit_head, commit_count;
    /* Entries and duration of the newest jobs of the log. */
    struct {
        uint64_t first, end, ns;
    } syncs[NODE_SYNC_SAMPLES];
    uint32_t sync_next;
    uint64_t fastest_sync_ns; /* for latency_take_fastest_sync */
};

void latency_on_commit(struct node *n, uint64_t index);
/* Returns when the entry was committed; 0: unknown. Discards the times of older entries. */
uint64_t latency_commit_ns(struct node *n, uint64_t index);
void latency_on_sync(struct node *n, uint64_t first, uint32_t count, uint64_t ns);
/* Returns the shortest of those times since the last call; 0: there was no sync. */
uint64_t latency_take_fastest_sync(struct node *n);
/* Returns the duration of the job that synced the entry on this node; 0: not ended, or long ago. */
uint64_t latency_sync_ns(const struct node *n, uint64_t index);

/* ---- state of the module --------------------------------------------------------------------- */

struct replication_module {
    /* The entries up to this index were in the log when the process started. */
    _Atomic uint64_t start_index;
    struct raft *raft; /* NULL until the node is open */
    struct env_timer tick;
    bool stopped;   /* this node was removed, with -raft-remove-shutdown */
    bool is_paused; /* see raft_driver_pause */
    struct raft_driver_incoming incoming;
    struct log_entry *conf_entry; /* the configuration that the current step proposes */

    struct log_store *log_store;
    struct log_writer log;
    struct entry_cache cache;
    struct conf_list confs;
    struct cluster_version version;

    uint64_t start_id; /* of this node, for its handshakes */
    struct peer_conns_entry *conns;
    uint32_t conn_count, conn_cap;
    struct member_link links[RAFT_NODES_MAX];
    uint32_t link_count;
    struct deferred_message *deferred; /* a ring */
    uint32_t deferred_head, deferred_count, deferred_cap;

    struct node_builds builds;
    struct latency_samples latency;
};

#endif
