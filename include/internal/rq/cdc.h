/* cdc.h — the captured row changes of one database on one node: stores them, passes them to readers, and delivers
 * them to an endpoint (docs/reference/changes.md; internals/sql.md, "Row changes"). The node module
 * owns the object.
 *
 * A group is the changes of one log entry as one line of JSON (rq/db.h, struct db_capture_sink).
 * "lines" are complete groups in ascending order of their indexes. The watermark is the index up to
 * which all groups were delivered. Functions run on the LOOP unless they name a lane.
 *
 * Groups are delivered at least once, and their first copies arrive in the order of the log,
 * unless a configured limit of attempts, bytes or time drops them. A reader is told when entries are
 * missing. The groups of an entry are durable before a snapshot replaces that entry.
 *
 *   OPENING ─(first cdc_update)─► RUNNING ─(cdc_stop)─► STOPPED
 *
 * node_capture.c supplies the groups, the role and the messages of other voters. The readers are
 * the endpoint's sender (cdc_sender.c) and the clients of api_changes.c. */
#ifndef RQ_CDC_H
#define RQ_CDC_H

#include <rq/env.h>
#include <rq/util/buf.h>
#include <rq/util/list.h>
#include <stdatomic.h>

struct cdc;

struct cdc_config {
    const char *service_id; /* NULL: none */
    const char *sink_name;  /* for /status */
    bool row_ids_only, shadow_tables;
    /* As db_capture_sink.wanted, in APPLY. NULL: all tables. */
    int (*wanted)(void *ctx, const char *table, bool *out);
    /* Delivers one envelope. READ; may block until *cancel is set. Returns 0, or ERR_* and why.
     * cluster_id: of the cluster to which its indexes belong. NULL: groups are only stored. */
    int (*post)(void *ctx, uint64_t cluster_id, struct slice body, const atomic_bool *cancel,
                struct err_text *why);
    void *ctx;
    uint64_t batch_size;   /* groups in one envelope, >= 1 */
    uint64_t attempts_max; /* for one envelope; 0: no limit */
    bool exponential;
    uint64_t batch_delay_ns, watermark_interval_ns, backoff_min_ns, backoff_max_ns;
    /* Groups that only a silent voter can have count as lost after this time; 0: never. */
    uint64_t voter_timeout_ns;
    uint64_t retention_bytes; /* size of the files above which delivered groups are deleted */
    uint64_t queue_bytes;     /* … above which undelivered ones are deleted too */
};

/* ---- for the node module --------------------------------------------------------------------- */

enum { CDC_VOTERS_MAX = 64 };
enum cdc_message_kind {
    CDC_MESSAGE_WATERMARK = 1,
    CDC_MESSAGE_DELIVER,    /* the leader lacks watermark+1 .. until: the receiver sends them */
    CDC_MESSAGE_MISSING,    /* reply: the sender lacks the groups watermark+1 .. until */
    CDC_MESSAGE_DELIVERING, /* reply: the sender has the next groups, and is posting them */
};
struct cdc_message {
    enum cdc_message_kind kind;
    uint64_t watermark, until;
};

struct cdc_counters {
    uint64_t sent, failed; /* groups */
    uint64_t sent_bytes, retries;
    uint64_t dropped; /* envelopes that reached attempts_max */
    uint64_t gaps;    /* ranges of entries whose groups no voter had */
    uint64_t file_bytes;
};

/* What all databases of a node share. Together they post one envelope at a time. The node owns it,
 * and reads only `config`. */
struct cdc_common {
    const struct cdc_config *config; /* NULL: changes are not captured */
    bool posting;                    /* a database is posting an envelope */
    struct list queued;              /* the senders that wait until that post has ended */
    size_t held_bytes;               /* of lines that wait for their delivery */
    _Atomic uint64_t appended_bytes; /* see cdc_space_take_appended; jobs add to it */
    struct cdc_counters counters;    /* without file_bytes */
    struct cdc_failure {             /* posts that have failed since the last delivery */
        uint64_t first_ns, last_ns;  /* 0: none */
        struct err_text why;
    } failure;
    /* The voters that have not replied to CDC_MESSAGE_DELIVER. A database may be closed meanwhile. */
    struct cdc_silent_voter {
        uint64_t id;                  /* 0: unused */
        uint64_t asked_ns, silent_ns; /* the last request; the sum of the waits for a reply */
    } silent[CDC_VOTERS_MAX];
    uint64_t blocked_ns, blocked_for_ns; /* when a sender last waited only for those; how long */
};
/* config: borrowed until the last cdc_destroy. */
void cdc_common_init(struct cdc_common *common, const struct cdc_config *config);

struct cdc_owner {
    const char *dir, *name; /* of the database, and of the node; borrowed until cdc_destroy */
    uint64_t database_id;   /* 0: envelopes name no database, like those of rqlite */
    /* It is one of many databases that are opened and closed. It then keeps little memory, and the
     * owner stores its watermark, and passes it here. */
    bool is_pooled;
    uint64_t watermark;
    const char *(*database_name)(void *ctx);
    uint64_t (*cluster_id)(void *ctx);
    void (*submit)(void *ctx, struct env_job *job); /* to the lane APPLY of the database */
    /* Fills the ids of the other voters and returns their number. */
    uint32_t (*voters)(void *ctx, uint64_t ids[CDC_VOTERS_MAX]);
    /* Returns 0; ERR_VERSION: that node cannot capture; another ERR_*: it is not reachable now. */
    int (*send)(void *ctx, uint64_t to, const struct cdc_message *m);
    void (*job_ended)(void *ctx); /* after cdc_stop */
    void *ctx;
};

/* common: borrowed until cdc_destroy. owner: copied. */
struct cdc *cdc_create(struct env *e, struct cdc_common *common, const struct cdc_owner *owner);
/* Opens the files, and removes those of another store id. APPLY. Returns 0, or ERR_* and why. */
int cdc_open(struct cdc *c, uint64_t store_id, struct err_text *why) MUST_USE;
/* APPLY. As `append` and `sync` of struct db_capture_sink. */
void cdc_append(struct cdc *c, uint64_t after, uint64_t through, struct slice lines);
int cdc_sync(struct cdc *c, uint64_t through) MUST_USE;
/* Reports the state of the node. The first call, after cdc_open, starts the delivery. */
void cdc_update(struct cdc *c, uint64_t applied_index, bool leader);
void cdc_receive(struct cdc *c, uint64_t from, const struct cdc_message *m);
/* Gets the watermark and the size of the files. Returns false if c has never been RUNNING, so that
 * both are unknown. Do not call it during cdc_close. */
bool cdc_progress(const struct cdc *c, uint64_t *watermark, uint64_t *file_bytes);
/* Lower limits than those of the configuration; they also apply to the newest groups. 0: none. */
struct cdc_share {
    uint64_t retention_bytes, queue_bytes;
};
void cdc_share_set(struct cdc *c, struct cdc_share share);
/* After cdc_stop: moves the waiting readers to this list. */
void cdc_readers_take(struct cdc *c, struct list *out);
/* Shutdown: cdc_stop; wait until cdc_idle; cdc_close in APPLY; cdc_destroy. */
void cdc_stop(struct cdc *c);
bool cdc_idle(const struct cdc *c);
void cdc_close(struct cdc *c);
void cdc_destroy(struct cdc *c);

/* ---- readers --------------------------------------------------------------------------------- */

struct cdc_chunk {
    uint64_t through;   /* it describes the entries after+1 .. through */
    bool missing;       /* this node does not have their groups */
    struct slice lines; /* borrowed; may be empty */
};
struct cdc_reader {
    struct list link; /* list_init it once; list_remove cancels a read */
    uint64_t after;
    uint64_t database_id; /* for node_capture_read */
    void (*done)(struct cdc_reader *r, const struct cdc_chunk *chunk);
};
/* done() is called once, later, when an entry after r->after is applied; never after cdc_stop. */
void cdc_read(struct cdc *c, struct cdc_reader *r);
uint64_t cdc_applied_index(const struct cdc *c);

uint64_t cdc_line_index(struct slice line);
/* Appends the line with the events that keep() accepts; nothing, and returns false, if there is
 * none. op, table: JSON strings with their quotes; table is empty if the event has none. Pure. */
bool cdc_line_filter(struct slice line,
                     bool (*keep)(void *ctx, struct slice op, struct slice table), void *ctx,
                     struct buf *out);

/* ---- diagnostics ----------------------------------------------------------------------------- */

/* The deliveries of all databases, and the file_bytes of this one. */
void cdc_counters_get(const struct cdc *c, struct cdc_counters *out);
uint64_t cdc_backlog(const struct cdc *c); /* log entries from the watermark to the last group */
/* Returns how long the deliveries of this node have been failing, for any database; 0: they are not.
 * *cause: borrowed for this turn. */
uint64_t cdc_failing_ns(const struct cdc *c, const char **cause);
void cdc_status(const struct cdc *c, struct buf *out); /* appends the object `cdc` of /status */

#endif
