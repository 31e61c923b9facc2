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

/* Creates Raft from the log that was opened, and the terms of its entries after the saved index. Returns
 * 0, or an error of raft_create. */
int raft_driver_create(struct node *n, const struct log_store_recovered *log,
                       const struct raft_term_run *runs, uint32_t run_count,
                       struct err_text *why) MUST_USE;
void raft_driver_start(struct node *n, bool paused);
void raft_driver_stop(struct node *n); /* no further tick follows */
/* Gives n->view the progress of the followers up to now. */
void raft_driver_view_refresh(struct node *n);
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
bool raft_driver_is_paused(const struct node *n);
/* Makes this node, even a paused one, continue in the cluster conf. term: as for succession_enter. An
 * error changes nothing. */
int raft_driver_recover(struct node *n, const struct wire_conf *conf, uint64_t term) MUST_USE;
/* This node was removed: Raft takes no further step. */
void raft_driver_shut_down(struct node *n);
bool raft_driver_is_shut_down(const struct node *n);

struct peer_conns_entry;
void raft_logging_line(const struct node *n, enum node_raft_log level, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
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

struct log_entry *entry_cache_new_entry(size_t len); /* refs 1; NULL if memory is short */
struct log_entry *entry_cache_ref(struct log_entry *e);
void entry_cache_unref(struct log_entry *e); /* e may be NULL */

/* ---- log_cache.c ----------------------------------------------------------------------------- */

/* Returns a borrowed entry; NULL: it is not in memory. */
struct log_entry *log_cache_get(const struct node *n, uint64_t index);
/* Returns true and the payload's size if the entry is in memory or was evicted recently. */
bool log_cache_size(const struct node *n, uint64_t index, uint32_t *bytes);
uint64_t log_cache_first_index(const struct node *n); /* older entries are only on disk */
/* For the event `appended`. The cache takes a new reference. */
void log_cache_append(struct node *n, struct log_entry *e);
/* The limit applies from the next eviction on, and never exceeds the configured one. */
void log_cache_limit(struct node *n, uint64_t bytes);
void log_cache_usage(const struct node *n, limit_usage_fn *visit, void *ctx); /* for node_usage */

/* ---- conf_list.c ----------------------------------------------------------------------------- */

/* A full list loses its oldest configuration. */
void conf_list_push(struct node *n, uint64_t index, const struct wire_conf *conf);
/* Removes the configurations at index and after it. */
void conf_list_truncate(struct node *n, uint64_t index);
/* Returns the latest configuration in the log, committed or not (thesis §4.1); NULL: none. */
const struct wire_conf *node_conf(const struct node *n);
/* Returns the configuration that is valid at an index, and sets the index of its entry; NULL: the list
 * has none so old. */
const struct wire_conf *conf_list_at(const struct node *n, uint64_t index, uint64_t *conf_index);
uint32_t conf_quorum(const struct wire_conf *conf); /* the smallest majority of its voters */
/* These two return NULL if there is none. */
const struct wire_member *conf_member_by_id(const struct wire_conf *c, raft_id id);
const struct wire_member *conf_member_by_name(const struct wire_conf *c, struct slice name);

/* ---- node_identity.c ------------------------------------------------------------------------- */

/* Returns true if this node takes part in a recovery, and does not have its first entry durably yet. */
bool node_lacks_first_entry(const struct node *n);

/* ---- log_writer.c ---------------------------------------------------------------------------- */

void log_writer_stop(struct node *n); /* at the end of a shutdown: no job is repeated */
/* Returns the index up to which no member needs entries from this node. */
uint64_t log_writer_replicated_index(const struct node *n);
/* After all earlier work: empties the log, which then starts after index. Event: log_reset. */
void log_writer_reset(struct node *n, uint64_t index, uint64_t term);
void log_writer_compact(struct node *n, uint64_t index, uint64_t term);
/* Returns true while segments are being removed, or can be. */
bool log_writer_is_compacting(const struct node *n);
bool log_writer_is_full(const struct node *n); /* the last job has found the disk full */
bool log_writer_is_busy(const struct node *n);
uint64_t log_writer_running_ns(const struct node *n); /* of its job; 0: it has none */
/* Returns true if the running job, or one that has ended so recently, has outlasted the heartbeat
 * timeout. */
bool log_writer_was_slow(const struct node *n, uint64_t within_ns);
const struct log_store_stat *log_writer_stat(const struct node *n); /* after the last job */
/* Later jobs leave so much of the disk free (log_store_keep_free). */
void log_writer_keep_free(struct node *n, uint64_t bytes);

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

/* Both invalidate the pointers to entries. The first returns 0 or ERR_NOMEM. */
int peer_conns_add(struct node *n, peer_conn c, bool dialled, const struct wire_hello *h) MUST_USE;
void peer_conns_remove(struct node *n, struct peer_conns_entry *k);
/* Returns the next entry, or with NULL the first; NULL: there is none. */
struct peer_conns_entry *peer_conns_after(const struct node *n, const struct peer_conns_entry *k);
// NOLINTBEGIN(bugprone-macro-parentheses): k is the name of a variable
#define EACH_PEER_CONN(n, k)                                                                       \
    for (struct peer_conns_entry *k = peer_conns_after(n, NULL); k; k = peer_conns_after(n, k))
// NOLINTEND(bugprone-macro-parentheses)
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
/* Returns true if a higher version is known to be committed. */
bool cluster_version_exceeds(const struct node *n, uint32_t version);
/* Ends the process if the cluster still has a version that this build only reads, and h is from a member
 * that runs with that version. */
void cluster_version_check_peer(struct node *n, const struct wire_hello *h);
/* Returns the versions that a member supports; zeros if this node has no connection to it. */
struct version_range cluster_version_of_member(const struct node *n, raft_id id);
/* Returns ERR_VERSION, and explains that a node lacks support for the version of the cluster. */
int cluster_version_refusal(struct slice name, struct version_range supported, uint32_t version,
                            struct err_text *why);

/* ---- message_receive.c ----------------------------------------------------------------------- */

/* Returns 0 if the message and its entries are valid. message_receive_end must follow in any case. */
int message_receive_decode(struct node *n, struct slice body, struct raft_msg *m) MUST_USE;
/* Passes that message to Raft. Returns as raft_driver_step. */
int message_receive_step(struct node *n, struct raft_msg *m) MUST_USE;
/* Frees the entries, and logs rc, the result of the last of those two calls. */
void message_receive_end(struct node *n, const struct peer_conns_entry *from, int rc);

/* ---- sqlite_build.c -------------------------------------------------------------------------- */

/* Returns db_library_identity(), or what a test has set instead. Valid as long as n. */
const char *sqlite_build(const struct node *n);
uint16_t sqlite_build_id(const struct node *n); /* its db_build_id, for wire_cmd_seal */
/* Compares the SQLite of another node with that of this node, and logs a new difference. */
void sqlite_build_on_handshake(struct node *n, const struct wire_hello *h);
/* Returns the version of a node with another build, valid until the next handshake; NULL: the same
 * build, or unknown. */
const char *sqlite_build_other(const struct node *n, raft_id id);

/* ---- latency.c ------------------------------------------------------------------------------- */

void latency_on_commit(struct node *n, uint64_t index);
/* Returns when the entry was committed; 0: unknown. Discards the times of older entries. */
uint64_t latency_commit_ns(struct node *n, uint64_t index);
/* Returns the duration of the fastest sync since the last call; 0: there was no sync. */
uint64_t latency_take_fastest_sync(struct node *n);
/* Returns the duration of the job that synced the entry on this node; 0: not ended, or long ago. */
uint64_t latency_sync_ns(const struct node *n, uint64_t index);
struct node_times *latency_times(struct node *n); /* the histograms, to which all modules add */

/* ---- replication_module.c -------------------------------------------------------------------- */

/* In LOG: calls log_store_open. The context of visit is n. */
int replication_log_open(struct node *n, const struct log_store_config *config,
                         int (*visit)(void *ctx, uint64_t index, const struct wire_entry *e),
                         struct log_store_recovered *recovered, struct err_text *why) MUST_USE;
/* Only for jobs of lane LOG, while the log writer has nothing to do: at the start, or without a cluster. */
struct log_store *replication_log_store(struct node *n);
void replication_log_close(struct node *n); /* LOG; also if it is not open */
/* The log ends at last_index when the process starts. Returns db_config.start_index, which from now on
 * is lowered when such entries are replaced. */
_Atomic uint64_t *replication_start_index_follow(struct node *n, uint64_t last_index);
/* After log_writer_reset: the log in memory continues after index, with this configuration. */
void replication_log_restart(struct node *n, uint64_t index, uint64_t conf_index,
                             const struct wire_conf *conf);
bool replication_module_has_jobs(const struct node *n);
void replication_module_check(const struct node *n); /* asserts the invariants */
void replication_module_status(const struct node *n, struct node_status *out);

#endif
