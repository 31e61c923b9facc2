/* export.h — reads the committed log entries and the stored snapshots of an open node, for
 * backups and the history. Each function has one pending call. LOOP thread. */
#ifndef RQ_NODE_EXPORT_H
#define RQ_NODE_EXPORT_H

#include <rq/limits.h>
#include <rq/util/buf.h>
#include <rq/wire.h>

#include <stdint.h>

struct node;

/* No committed entry after `index` has a time before wall_ns, or will have one. Zeros: unknown. */
struct node_idle {
    uint64_t index;
    int64_t wall_ns;
};

struct node_export_position {
    bool leads; /* it is leader, has committed an entry of its term, and awaits no restore */
    uint64_t start_id;
    uint64_t conf_index; /* of the latest configuration */
    uint64_t cluster_id, term;
    struct wire_former former[WIRE_FORMER_MAX]; /* with `leads`: as in the configuration */
    uint64_t term_start_index;                  /* leader: the first entry of its term */
    uint64_t index;                             /* last entry that was passed to its database */
    uint64_t proposed_bytes; /* of all entries of requests that this process has proposed */
    struct node_idle idle;
};
struct node_export_position node_export_position(const struct node *n);
/* After a position with `leads` and this term: returns true if that still holds. It is cheaper. */
bool node_export_leads(const struct node *n, uint64_t term);
/* With `leads`: copies the latest configuration. */
void node_export_members(const struct node *n, struct wire_conf *out);
/* Returns true if a quorum has confirmed this leader after since_ns (env_now_ns), as for a linearizable
 * read (thesis §6.4). Otherwise it asks for that: call it again later. If no write is in progress, the
 * confirmation also renews `idle`. */
bool node_export_confirm(struct node *n, uint64_t since_ns);
/* Returns a tag that only a node with the node secret can make of this printable text; 0: it has no secret. */
uint64_t node_export_tag(const struct node *n, struct slice text);
/* Returns true if a secret that this node accepts has made that tag. */
bool node_export_tag_is_valid(const struct node *n, struct slice text, uint64_t tag);

/* The last export of a planned stop. */
struct node_last_export {
    /* Called if this node has been the leader, and knows of no later change. If it returns true, the node commits
     * nothing more as a leader, and stays open until node_export_last_end, at most for config.shutdown_timeout_ms.
     * Until a successor changes something, it counts as the leader of its term for the functions of this header,
     * although no quorum can confirm that. */
    bool (*begin)(void *ctx);
    void (*end)(void *ctx); /* always called, once: all exports must stop now */
    void *ctx;
};
/* Call it before node_stop. The functions are called in later turns. */
void node_export_last_offer(struct node *n, struct node_last_export last);
void node_export_last_end(struct node *n);

/* Returns the index up to which an open database has applied its entries; 0: it is not open. */
uint64_t node_export_applied(const struct node *n, uint64_t database_id);
/* On the leader: returns true if the database is open and intact, and has the entries of earlier terms. */
bool node_export_is_current(const struct node *n, uint64_t database_id);

/* Entries are encoded as | index u64 | term u64 | kind u32 | length u32 | payload |. */
enum { NODE_EXPORT_ENTRY_HEAD = 24, NODE_EXPORT_PART_MAX = LIMIT_ENTRY_BYTES + 1024 * 1024 };
struct node_export_part {
    int rc;                         /* other than 0: the other fields are invalid */
    struct buf *bytes;              /* the callback may exchange it with a buffer of its own */
    bool last;                      /* snapshot: this is its last chunk */
    uint64_t index;                 /* last entry in this part, or in the complete snapshot */
    uint64_t parent_index;          /* snapshot: the parent that was chosen; 0: it has all pages */
    bool is_resumed;                /* snapshot: it continues node_export_source.passed */
    uint32_t page_count;            /* snapshot: see snapshot_source_passed */
    int64_t earliest_ns, latest_ns; /* times of the entries; 0: they have none */
};
/* Called once for each of the next two calls, possibly within it. */
typedef void node_export_fn(void *ctx, const struct node_export_part *part);

/* Read some entries, from `first` to at most `last`, which must be routed. rc: ERR_NOT_FOUND: the
 * log does not contain `first` any more; ERR_NOMEM. */
void node_export_entries(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                         void *ctx);
/* An earlier snapshot of the database, which the reader has. */
struct node_export_parent {
    uint64_t index;       /* 0: none; else below node_export_source.index */
    uint64_t chain_bytes; /* of it and its ancestors */
};
enum { NODE_EXPORT_PARENTS = 2 };
/* The beginning of a snapshot, which the reader has: see snapshot_source_resume. */
struct node_export_passed {
    uint64_t parent_index, start_index;
    uint32_t page_count; /* 0: none */
    bool is_required;    /* else it is not continued if most pages have changed since */
};
struct node_export_source {
    uint64_t database_id;
    uint64_t index; /* a routed entry that the snapshot must include */
    bool restart;   /* begin with the first chunk */
    /* The snapshot is an increment on the first of these for which it has at most half of all pages,
     * and for which the chain stays within twice the size of the database. */
    struct node_export_parent parents[NODE_EXPORT_PARENTS];
    struct node_export_passed passed; /* if it is continued, `parents` are not used */
    uint64_t chunk_bytes_max;
};
/* Read the next chunk (snapshot_source_next) of a snapshot of a database, which is opened for it. rc:
 * ERR_BUSY: repeat the call later; ERR_NOT_READY: taking it has failed; ERR_TIMEOUT: it waits for a
 * write; ERR_NO_DATABASE; the errors of snapshot_source_next. */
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

#endif
