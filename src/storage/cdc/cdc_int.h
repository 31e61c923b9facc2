/* cdc_int.h — private declarations of src/storage/cdc. The list starts with the highest layer.
 *
 *   cdc.c         create, stop, status
 *   cdc_sender.c  delivers groups to the endpoint; messages between the voters
 *   cdc_feed.c    the job that uses the files for the LOOP: reads, stores the watermark
 *   cdc_store.c   the files; APPLY only
 *   cdc_line.c    parts of a group; pure */
#ifndef RQ_CDC_INT_H
#define RQ_CDC_INT_H

#include <rq/cdc/space.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>

#define CDC_LOG "cdc-service"

enum {
    CDC_CHUNK_BYTES = 256 * 1024,         /* a read ends after the record that reaches this size */
    CDC_KEEP_BYTES = 4 * CDC_CHUNK_BYTES, /* larger buffers are freed after their use */
    CDC_BYTES_MAX = 40 * 1024 * 1024,     /* of a record: more than the largest transaction */
    CDC_POSITIONS = 256,
    CDC_PATH_MAX = 1100,
};

/* Returns the lines whose index is above `after`. */
struct slice cdc_lines_after(struct slice lines, uint64_t after);

struct cdc_store {
    struct env *env;
    const struct cdc_config *config;
    char dir[CDC_PATH_MAX];
    uint64_t id;
    struct cdc_segment {
        uint64_t after, bytes;
        uint64_t synced_bytes; /* by this process */
    } *segments;               /* in ascending order */
    uint32_t count;
    struct env_file *file;          /* of the last segment; NULL: not open */
    struct buf pending;             /* lines that are not written yet */
    uint64_t last, written, synced; /* indexes */
    uint64_t last_group;            /* no group has a higher index */
    uint64_t watermark;             /* in its file */
    bool is_pooled;                 /* see struct cdc_owner */
    struct cdc_share share;
    bool failing;         /* a failed write was logged */
    struct cdc_position { /* where recent reads ended */
        uint64_t segment, through, offset;
    } positions[CDC_POSITIONS];
    uint32_t position_next;
    _Atomic uint64_t reserve_bytes; /* shared with the LOOP: rq/cdc/space.h */
};
static inline size_t cdc_keep_bytes(const struct cdc_store *s)
{
    return s->is_pooled ? 0 : CDC_KEEP_BYTES; /* a thousand databases may be open */
}
int cdc_store_open(struct cdc_store *s, uint64_t id);
void cdc_store_close(struct cdc_store *s);
/* Returns 0; ERR_*: the lines are not stored, and later read as missing. */
int cdc_store_append(struct cdc_store *s, uint64_t after, uint64_t through, struct slice lines);
int cdc_store_sync(struct cdc_store *s);
/* after < s->last. out->lines points into text. Returns 0; ERR_*: try again later. */
int cdc_store_read(struct cdc_store *s, uint64_t after, struct buf *text, struct cdc_chunk *out);
/* Stores the watermark, then deletes old segments. */
void cdc_store_prune(struct cdc_store *s, uint64_t watermark);
uint64_t cdc_store_bytes(const struct cdc_store *s);

struct cdc_feed {
    struct list readers; /* waiting, the oldest first */
    struct env_timer timer;
    bool busy, prune_due;
    uint64_t due;        /* readers before this index do not wait for the timer */
    uint64_t last_group; /* of the store, after the last job */

    /* The job. */
    struct env_job job;
    bool reads, prunes;
    struct cdc_share share;
    uint64_t after, applied, watermark;
    int rc;
    struct buf text;
    struct cdc_chunk chunk;
    uint64_t run_bytes, run_last_group;
};
void cdc_feed_init(struct cdc *c);
void cdc_feed_schedule(struct cdc *c); /* call it when there may be work */

enum cdc_sender_state {
    CDC_SENDER_IDLE,
    CDC_SENDER_READING,
    CDC_SENDER_DELAYING, /* waits for more groups */
    CDC_SENDER_QUEUED,   /* another database is posting */
    CDC_SENDER_POSTING,
    CDC_SENDER_BACKOFF,
    CDC_SENDER_MISSING, /* a leader waits for another voter to deliver */
};
struct cdc_sender {
    enum cdc_sender_state state;
    struct cdc_reader reader;
    struct list link;  /* QUEUED: in cdc_common.queued */
    size_t held_bytes; /* its part of cdc_common.held_bytes */
    struct env_timer timer;
    struct buf lines;               /* all groups after the watermark … */
    uint64_t through;               /* … up to this index */
    bool delayed;                   /* the first of them has waited for batch_delay_ns */
    uint64_t asked_by, asked_until; /* of the last CDC_MESSAGE_DELIVER */
    /* MISSING: this node and these voters lack the groups from the watermark up to
     * missing_until. */
    uint64_t missing_until, lacking[CDC_VOTERS_MAX];
    uint32_t lacking_count;
    uint64_t missing_ns; /* start of that state */
    uint64_t logged_until;

    /* The envelope and its job. */
    struct env_job job;
    struct buf body;
    uint64_t cluster_id;
    uint64_t body_through, body_groups, attempts, backoff_ns;
    atomic_bool cancel;
    int rc;
    struct err_text why;
};
void cdc_sender_init(struct cdc *c);
void cdc_sender_restart(
    struct cdc *c); /* the role or the watermark has changed, or the node stops */
void cdc_sender_tick(struct cdc *c);

struct cdc {
    struct env *env;
    const struct cdc_config *config;
    struct cdc_owner owner;
    enum { CDC_OPENING, CDC_RUNNING, CDC_STOPPED } phase;
    bool leader, has_run;
    struct cdc_common *common;
    struct cdc_share share;
    uint64_t applied, watermark;
    uint64_t tick_applied, tick_watermark; /* at the last tick */
    struct env_timer tick;
    uint64_t file_bytes; /* of the store, after the last job */
    struct cdc_store store;
    struct cdc_feed feed;
    struct cdc_sender sender;
};

#endif
