/* log_store.h — Raft's log and hard state on disk. docs/internals/storage.md describes the
 * formats. The node opens it in node_open.c; after that, log_writer.c writes and log_reader.c
 * reads.
 *
 * What a successful call has stored survives a power failure; only the commit hint is not
 * synced. A batch of entries is stored completely or not at all, and an entry is verified each
 * time it is read. The open removes a last batch that was torn, but refuses a log in which a
 * batch that is known to have been synced is damaged.
 *
 *   closed ─► open ─(ERR_IO, ERR_CORRUPT)─► poisoned
 *
 * ERR_NOSPC leaves the log open and unchanged. Once it is poisoned, each call returns ERR_IO,
 * and the caller must stop the node: a repeated sync could succeed without having stored
 * anything.
 *
 * Thread: all calls in lane LOG, in run(), one at a time. */
#ifndef RQ_LOG_STORE_H
#define RQ_LOG_STORE_H

#include <rq/env.h>
#include <rq/raft.h>
#include <rq/wire.h>

struct log_store;

struct log_store_config {
    /* copied; created if it does not exist. Files: hard.a, hard.b, NNNNNNNNNN.seg. */
    const char *dir;
    /* Size of a segment file, filled with zeros at creation; >= 4096. A large batch gets a larger
     * file. */
    uint32_t segment_bytes;
    uint32_t spare_count; /* recycled segments that are kept; 0..8 */
};

/* Identity of the data directory, stored with the hard state. */
struct log_store_identity {
    uint64_t store_id;   /* random, never 0; set at creation */
    uint64_t cluster_id; /* 0 until bootstrapped or joined */
};

struct log_store_recovered {
    bool fresh; /* the directory was empty */
    struct log_store_identity identity;
    struct raft_hard hard;
    /* first_index is compacted_index + 1. Empty log: last_index is first_index - 1. */
    uint64_t first_index, last_index;
    uint64_t compacted_index, compacted_term; /* position before the first entry; 0, 0: none */
    uint64_t hinted_index;                    /* highest commit index of log_store_hint; 0: none */
    bool torn_tail_removed;                   /* an unacknowledged batch at the end was removed */
    bool hard_repaired; /* one copy of the hard state was invalid and was rewritten */
};

/* Open a log, or create it with the given store id. Calls visit() for each entry, in order; the
 * payload is borrowed. All recovered entries are durable on return: after a process crash, some may
 * have been only in the page cache.
 *   returns  0            *out is returned to the caller, which frees it with log_store_close
 *            ERR_CORRUPT  entries that may have been acknowledged are damaged, or both hard state
 *                         copies; why names file and offset; the disk is unchanged
 *            ERR_VERSION  written by another version
 *            ERR_IO, ERR_NOSPC, ERR_NOMEM; or the non-zero result of visit
 *   source   thesis §3.8; docs/internals/storage.md, "Torn or damaged" */
int log_store_open(struct env *e, const struct log_store_config *config, uint64_t store_id_if_fresh,
                   int (*visit)(void *ctx, uint64_t index, const struct wire_entry *entry),
                   void *ctx, struct log_store_recovered *found, struct log_store **out,
                   struct err_text *why) MUST_USE;
void log_store_close(
    struct log_store *l); /* Needs no sync: all acknowledged entries are durable. */

/* Make entries first .. first+count-1 durable. They replace all entries from `first` on. A call
 * writes one batch and syncs once, plus the syncs of a new segment.
 *   first    compacted_index + 1 <= first <= last_index + 1
 *   entries  borrowed; count 0 with first <= last_index: only truncate
 *   returns  0          all of them survive a power failure
 *            ERR_NOSPC  no acknowledged entry is lost. The log contains the entries below first or
 *                       is unchanged. The caller may retry later.
 *            ERR_IO     poisoned */
int log_store_append(struct log_store *l, uint64_t first, const struct wire_entry *entries,
                     uint32_t count) MUST_USE;

/* Make term and vote durable: write copy A, sync, write copy B, sync. Returns 0 or ERR_IO
 * (poisoned). The term must not decrease (ASSERT). */
int log_store_hard_save(struct log_store *l, const struct raft_hard *hard) MUST_USE;
/* Store the cluster id; never 0. It changes while the log is empty, and in a recovery.
 * Durable on return. Returns 0 or ERR_IO. */
int log_store_identity_save(struct log_store *l, uint64_t cluster_id) MUST_USE;
/* log_store_hard_save and log_store_identity_save in one atomic step, with the same results. */
int log_store_recovery_save(struct log_store *l, const struct raft_hard *hard,
                            uint64_t cluster_id) MUST_USE;
/* Write the commit index without a sync. During recovery, an invalid batch that the hint covers is
 * damage, not a torn tail. Returns 0 or ERR_IO. */
int log_store_hint(struct log_store *l, uint64_t commit_index) MUST_USE;

typedef int log_store_visit_fn(void *ctx, uint64_t index, const struct wire_entry *entry);
/* Read entries from `first` on and verify their checksums. Calls visit() for each one, until count,
 * bytes_max (at least one entry) or the end of the log.
 *   returns  0
 *            ERR_NOT_FOUND  first was compacted; visit was not called
 *            ERR_CORRUPT    new damage; poisoned
 *            ERR_IO; or the non-zero result of visit */
int log_store_read(struct log_store *l, uint64_t first, uint32_t count, size_t bytes_max,
                   log_store_visit_fn *visit, void *ctx) MUST_USE;
/* Like log_store_read, for entries that the node does not need: damage does not poison the store.
 */
int log_store_inspect(struct log_store *l, uint64_t first, uint32_t count, size_t bytes_max,
                      log_store_visit_fn *visit, void *ctx) MUST_USE;

/* A durable snapshot covers the entries up to index: remove the segments that contain only such
 * entries, oldest first and at most segments_max of them. Each one costs a sync of the directory.
 * index <= last_index. Returns 0, or ERR_IO: poisoned. */
int log_store_compact(struct log_store *l, uint64_t index, uint64_t term,
                      uint32_t segments_max) MUST_USE;
/* Returns true if log_store_compact would remove a segment. It does not use the disk. */
bool log_store_can_compact(const struct log_store *l, uint64_t index);
/* A snapshot at index replaces the complete log. The former segments stay, without entries, until
 * log_store_compact removes them. Returns 0, ERR_IO, ERR_NOSPC. */
int log_store_reset(struct log_store *l, uint64_t index, uint64_t term) MUST_USE;

/* From now on, a write fails with ERR_NOSPC if it needs a new file that would leave fewer bytes
 * free on the disk. 0, the initial value: no limit. */
void log_store_keep_free(struct log_store *l, uint64_t bytes);

struct log_store_stat {
    uint64_t first_index, last_index, disk_bytes, sync_count, batch_count;
    uint64_t oldest_segment_entries; /* they can only be deleted together */
};
void log_store_stat(const struct log_store *l, struct log_store_stat *out);
void log_store_check(const struct log_store *l); /* asserts the invariants of the in-memory index */

#endif
