/* log_store_int.h — private state and functions of the log. Calls between the files:
 *
 *   log_store.c ─► log_store_recover.c ─┬─► log_store_batch.c ─► log_store_segment.c ─┐
 *        └──────────────────────────────┴─► log_store_hard.c ──► log_store_format.c ◄─┘
 *
 * A segment is only appended to: during one use of the file, no byte is overwritten. Entries are
 * replaced by appending a batch that truncates the log first. So batches are in the order of
 * their numbers, the state before a torn batch is intact, and no remains of a longer log can
 * follow the next batch. */
#ifndef RQ_LOG_STORE_INT_H
#define RQ_LOG_STORE_INT_H

#include "log_store_format.h"
#include <rq/log_store/read_only.h>
#include <rq/util/probe.h>
#include <rq/util/two_copies.h>

enum {
    LOG_STORE_SPARES_MAX = 8,
    LOG_STORE_CHUNK_BYTES = 64 * 1024,  /* maximum size of a write, except for large payloads */
    LOG_STORE_DIRECT_BYTES = 16 * 1024, /* a payload this large is written without a copy */
    LOG_STORE_WINDOW_BYTES = 64 * 1024, /* read-ahead */
    LOG_STORE_NAME_MAX = 32,
    LOG_STORE_LOST = 0, /* in place of the offset of an entry whose batch is damaged */
};

/* An open segment file. The log entries in it are consecutive: base_index + 1 … base_index +
 * count. */
struct segment {
    struct env_file *file;
    struct log_store_seg_head head;
    uint64_t end;                   /* offset of the next batch; sector-aligned */
    uint64_t base_index, base_term; /* position before the first entry in `at` */
    uint32_t count, cap;
    uint32_t *at; /* offset / 8 of each entry's head; truncated entries are removed */
};

/* A cached range of one file. It notices no change of the file: see log_store_window_clear. */
struct window {
    uint8_t *buf;
    size_t cap, len;
    uint64_t offset;
    const struct segment *of; /* NULL: empty */
};

struct log_store {
    struct env *env;
    char *dir;
    uint32_t segment_bytes, spare_max;
    uint64_t keep_free_bytes;
    bool poisoned;
    /* Of log_store_open_read_only. Any segment may be missing, and entries may be LOG_STORE_LOST. */
    bool read_only;

    /* Ascending by number, without gaps. The last one is written to. Never empty while the log is
     * open. */
    struct segment **segments;
    uint32_t segment_count, segment_cap;
    bool spare[LOG_STORE_SPARES_MAX]; /* file spare.N exists durably and has segment_bytes */

    /* End of the log. Invariant: between calls, all entries are durable. */
    uint64_t last_index, last_term;
    uint64_t batch; /* number of the last batch */
    uint32_t chain; /* chain value of the last head */

    struct env_file *hard_file[2]; /* hard.a, hard.b */
    struct log_store_hard_rec hard;
    struct log_store_hint_rec hint;
    unsigned hint_turn; /* index of the copy that has got the last hint */

    uint8_t *out; /* encoding buffer of LOG_STORE_CHUNK_BYTES; allocated at the first write */
    struct window window;
    uint64_t sync_count, batch_count;
};

/* ---- log_store_segment.c: files and names ---------------------------------------------------- */

static inline struct segment *log_store_tail(const struct log_store *l)
{
    return l->segments[l->segment_count - 1];
}
/* Path of a file in the log's directory. The caller frees it with mem_free. */
char *log_store_path(const struct log_store *l, const char *name);
void log_store_segment_name(char out[LOG_STORE_NAME_MAX], uint64_t number);
void log_store_spare_name(char out[LOG_STORE_NAME_MAX], uint32_t slot);
uint8_t *log_store_out(struct log_store *l); /* l->out, allocated at the first call */
/* Marks the log as unusable; returns rc. */
int log_store_poison(struct log_store *l, int rc);
/* These count the syncs. A failure poisons the log. */
int log_store_file_sync(struct log_store *l, struct env_file *f) MUST_USE;
int log_store_dir_sync(struct log_store *l) MUST_USE;
/* Moves count elements to a new array with space for cap, and frees the old array. */
void *log_store_grow(void *array, size_t element_bytes, size_t count, size_t cap) MUST_USE;
/* As env_file_open and env_file_rename, for names in the log's directory. */
int log_store_file_open(struct log_store *l, const char *name, unsigned flags,
                        struct env_file **out) MUST_USE;
int log_store_file_rename(struct log_store *l, const char *from, const char *to) MUST_USE;
/* 0 also if the file does not exist. */
int log_store_file_remove(struct log_store *l, const char *name) MUST_USE;
/* Add a segment with space for batch_bytes. Returns 0; ERR_NOSPC: nothing changed; other errors:
 * poisoned. */
int log_store_segment_make(struct log_store *l, uint64_t batch_bytes) MUST_USE;
/* Remove the first segment: rename it to a spare, or delete it. Durable on return. Returns 0, or an
 * error (poisoned). */
int log_store_segment_drop(struct log_store *l) MUST_USE;
/* Append s to the list; s is transferred to it. */
void log_store_segment_push(struct log_store *l, struct segment *s);
void log_store_segment_free(struct segment *s);
/* Set the end of the in-memory index to (index, term), and remove later entries. If index is below
 * the first entry or above the last one (reset), the index is empty afterwards. */
void log_store_index_truncate(struct log_store *l, uint64_t index, uint64_t term);
/* Add entry last_index + 1, which is in the last segment at this offset. */
void log_store_index_push(struct log_store *l, uint64_t offset, uint64_t term);
/* Returns the index before the first entry, and sets *term to the term at that index. */
uint64_t log_store_base(const struct log_store *l, uint64_t *term);
/* Returns the segment and the offset of an entry; base < index <= last_index. */
struct segment *log_store_index_find(const struct log_store *l, uint64_t index, uint64_t *offset);
/* Returns len bytes of s at offset, borrowed until the next call. 0, ERR_IO, ERR_CORRUPT (the file
 * is shorter). */
int log_store_window_get(struct log_store *l, const struct segment *s, uint64_t offset, size_t len,
                         const uint8_t **out) MUST_USE;
/* Call it when a segment that may be in the window gets other bytes, or is freed: a new segment can get the
 * same address. */
static inline void log_store_window_clear(struct log_store *l)
{
    l->window.of = NULL;
}

/* ---- log_store_batch.c: the only function that writes batches -------------------------------- */

struct log_store_batch {
    enum log_store_batch_kind kind;
    uint64_t number;
    uint64_t index, term; /* position before the first entry of the batch */
    const struct wire_entry *entries;
    uint32_t count;
};
/* Append the batch to the last segment (to a new one if it does not fit), sync, then update the
 * in-memory index. Returns 0; ERR_NOSPC: the log is unchanged; other errors: poisoned. */
int log_store_batch_write(struct log_store *l, const struct log_store_batch *b) MUST_USE;
/* Apply a batch head to the in-memory state. Then the caller adds the entries with
 * log_store_index_push. */
void log_store_batch_adopt(struct log_store *l, const struct log_store_batch *b, uint32_t chain,
                           uint64_t end);

/* ---- log_store_hard.c ------------------------------------------------------------------------ */

/* Content of the two files on disk. */
struct log_store_hard_found {
    bool there[2]; /* the file exists */
    bool good[2];  /* its record is valid */
    struct log_store_hard_rec rec[2];
    struct log_store_hint_rec hint; /* the hint with the higher batch number; batch 0: none */
};
int log_store_hard_inspect(struct log_store *l, struct log_store_hard_found *found,
                           struct err_text *why) MUST_USE;
/* Create both files with record number 1, durably. */
int log_store_hard_create(struct log_store *l, uint64_t store_id) MUST_USE;
/* Open both files permanently and make them equal and durable, with a hint that covers all batches.
 * So the batches must have been synced. *repaired: one copy was invalid. */
int log_store_hard_finalize(struct log_store *l, const struct log_store_hard_found *found,
                            bool *repaired) MUST_USE;
/* Write l->hard with the next record number to both copies. */
int log_store_hard_put(struct log_store *l) MUST_USE;
int log_store_hint_put(struct log_store *l) MUST_USE;
/* Makes the hints durable before a damaged log is refused. Errors are ignored: the open fails anyway. */
void log_store_hint_sync(struct log_store *l);
struct two_copies log_store_hard_copies(const struct log_store_hard_found *found);
void log_store_hard_close(struct log_store *l);

/* ---- log_store_recover.c --------------------------------------------------------------------- */

/* Open the directory and make all recovered entries durable. Sets only `fresh`, `hard_repaired` and
 * `torn_tail_removed` of *found. */
int log_store_recover(struct log_store *l, uint64_t store_id_if_fresh,
                      struct log_store_recovered *found, struct err_text *why) MUST_USE;
/* The same without any write, and for a damaged log too. */
int log_store_salvage(struct log_store *l, struct log_store_recovered *found,
                      struct log_store_damage *damage, struct err_text *why) MUST_USE;

#endif
