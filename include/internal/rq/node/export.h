/* export.h — reads the applied log entries and the stored snapshot of an open node, for the
 * log archive and the history. Each function has one pending call. LOOP thread. */
#ifndef RQ_NODE_EXPORT_H
#define RQ_NODE_EXPORT_H

#include <rq/limits.h>
#include <rq/util/buf.h>
#include <rq/wire.h>

#include <stdbool.h>
#include <stdint.h>

struct node;

/* No committed entry after `index` has a time before wall_ns, or will have one. Zeros: unknown. */
struct node_idle {
    uint64_t index;
    int64_t wall_ns;
};

struct node_export_position {
    /* The node is leader, has applied an entry of its term, has an intact `default`, and does not wait
     * for a restore. After a restore, a client has changed data: until then the cluster may be a
     * test, and must leave the store to the cluster that wrote the backup. */
    bool leads;
    uint64_t cluster_id, term;
    struct wire_former former[WIRE_FORMER_MAX]; /* with `leads`: as in the configuration */
    uint64_t term_start_index;                  /* leader: the first entry of its term */
    uint64_t index, checksum; /* `default` has its entries up to index; its db_state.checksum */
    uint64_t routed_index;    /* last entry that was passed to its database */
    uint64_t proposed_bytes;  /* of all entries of requests that this process has proposed */
    struct node_idle idle;
};
struct node_export_position node_export_position(const struct node *n);
/* If this node is leader and no write is in progress, `idle` gets the time of this call after one
 * round of heartbeats, as for a linearizable read (thesis §6.4). */
void node_export_confirm_idle(struct node *n);

/* Entries are encoded as | index u64 | term u64 | kind u32 | length u32 | payload |. */
enum { NODE_EXPORT_ENTRY_HEAD = 24, NODE_EXPORT_PART_MAX = LIMIT_ENTRY_BYTES + 1024 * 1024 };
struct node_export_part {
    int rc;            /* other than 0: the other fields are invalid */
    struct buf *bytes; /* the callback may exchange it with a buffer of its own */
    bool last;         /* snapshot: this is its last chunk */
    uint64_t index;    /* last entry in this part, or in the complete snapshot */
    int64_t wall_ns;   /* upper bound of the times of the entries; 0: they have none */
};
/* Called once for each of the next three calls, possibly within it. */
typedef void node_export_fn(void *ctx, const struct node_export_part *part);

/* Read some entries, from `first` to at most `last`, which must be routed. rc: ERR_NOT_FOUND: the
 * log does not contain `first` any more; ERR_NOMEM. */
void node_export_entries(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                         void *ctx);
/* Read the next chunk (snapshot_source_next) of a snapshot of `default` that includes the applied
 * entry `index`; with restart, the first one. rc: ERR_BUSY: repeat the call later; ERR_NOT_READY:
 * taking it has failed; the errors of snapshot_source_next. */
void node_export_snapshot(struct node *n, uint64_t index, bool restart, node_export_fn *done,
                          void *ctx);
/* The same for a database other than `default`, which is opened for it. Each reader has one pending
 * call. rc also ERR_NO_DATABASE; ERR_TIMEOUT: its snapshot waits for a write. */
enum node_export_reader { NODE_EXPORT_FOR_ARCHIVE, NODE_EXPORT_FOR_BACKUP, NODE_EXPORT_READERS };
struct node_export_source {
    enum node_export_reader reader;
    uint64_t database_id, index;
    bool restart;
};
void node_export_database(struct node *n, const struct node_export_source *source,
                          node_export_fn *done, void *ctx);
/* Their callbacks do not run after this call, and no further call is allowed. Call it before
 * node_stop. */
void node_export_cancel(struct node *n);

/* For the history: as node_export_entries and node_export_cancel, beside the calls of the archive.
 */
void node_export_history(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                         void *ctx);
void node_export_history_cancel(struct node *n);
/* Returns the index of the first entry that is known to be in the log; at least 1. */
uint64_t node_export_first_index(const struct node *n);

/* Compaction keeps the entries after index on disk, but only the newest of about bytes_max. */
void node_export_keep(struct node *n, uint64_t index, uint64_t bytes_max);

/* Slow loads down, so that the entries that are not archived stay well below that bytes_max.
 *   archived_bytes  proposed_bytes of the last position that the archive has reached
 *   hurry           called repeatedly while an upload should begin; it must not change the node.
 *                   If it returns false or is NULL, loads do not wait */
void node_export_pace(struct node *n, uint64_t archived_bytes, bool (*hurry)(void *ctx), void *ctx);

/* Find the state of db in the state of an exported snapshot. Returns 0, ERR_CORRUPT or ERR_VERSION.
 * Any thread. */
int node_export_db_state(struct slice state, struct slice *db_state);
/* Returns catalog.first_index as of such a state of `default`, or of a later one. Any thread. */
uint64_t node_export_first_database(struct slice state);

#endif
