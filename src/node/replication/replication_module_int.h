/* replication_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use replication_int.h. */
#ifndef RQ_NODE_REPLICATION_MODULE_INT_H
#define RQ_NODE_REPLICATION_MODULE_INT_H

#include "node_int.h"

/* ---- raft_driver.c, raft_logging.c ----------------------------------------------------------- */

/* The entries of the AppendEntries message that is the input of the current step. */
struct raft_driver_incoming {
    uint64_t first;
    uint32_t count, cap;
    struct log_entry **entries;
    struct raft_entry *meta;
    /* A joining node receives all changes of its cluster at once. */
    struct raft_conf *confs[RAFT_ENTRIES_PER_STEP];
    uint32_t conf_count;
};

void raft_logging_step(const struct node *n, const struct raft_driver_previous *was);

/* ---- entry_cache.c --------------------------------------------------------------------------- */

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

/* ---- log_writer.c ---------------------------------------------------------------------------- */

enum log_writer_phase {
    LOG_WRITER_IDLE,
    LOG_WRITER_WRITING,
    LOG_WRITER_FULL,     /* the last job ended with ERR_NOSPC */
    LOG_WRITER_RETRYING, /* a job repeats its work */
};

/* What one job writes. A value counts only with its flag. */
struct log_work {
    bool has_hard, has_range, has_reset, has_compact;
    struct raft_hard hard;
    uint64_t first; /* the disk must become equal to the cache from here to its end */
    struct wire_position reset, compact;
};

struct log_writer {
    enum log_writer_phase phase;
    struct env_job job;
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
    struct log_work pending;
    uint64_t seq_pending; /* newest output of Raft that needs a sync */

    /* Work and results of the running job. */
    struct log_work running;
    bool compact_continues; /* result: the job has left segments for the next one to remove */
    uint64_t run_seq, run_hint;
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
/* These two only note work for log_writer_start_next. seq: of the output of Raft that demands
 * it. */
void log_writer_save_hard_state(struct node *n, const struct raft_hard *hard, uint64_t seq);
void log_writer_append_from(struct node *n, uint64_t first, uint64_t seq);
void log_writer_start_next(struct node *n);

/* ---- cluster_version.c ----------------------------------------------------------------------- */

struct cluster_version {
    /* For each version, the first known index that has it; 0: neither the log nor the catalog has. */
    uint64_t first_index[CLUSTER_VERSION_SLOTS];
    _Atomic uint32_t committed; /* 0: none is known yet */
    struct env_log_limit log_limit;
};

/* After each step of Raft, before its entries are applied. */
void cluster_version_update(struct node *n);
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

void latency_on_sync(struct node *n, uint64_t first, uint32_t count, uint64_t ns);

/* ---- state of the module --------------------------------------------------------------------- */

struct replication_module {
    struct node *node;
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
