/* archive_writer.h — the parts of the uploader. A file calls only files below it:
 *
 *   archive_writer.c            the order of a round; start and stop
 *   archive_writer_claim.c      the confirmation of the leader, and its claim to the store
 *   archive_writer_log.c        segments and end markers
 *   archive_writer_snapshot.c   when a snapshot begins
 *   archive_writer_look.c       the listing and its summary
 *   archive_writer_request.c    the callers that wait for rounds
 *   archive_writer_schedule.c   when a round begins, and how much it reads
 *   archive_writer_status.c     errors and counters
 *
 * A step of a round runs in the procedure of the rounds, and returns:
 *
 *   0
 *   ERR_CANCELED     the uploader stops, so the node must not be used
 *   ERR_NOT_LEADER   the term of the round is over
 *   ERR_NOSPC        with `why`: the store is full, and this leader may remove objects
 *   another error    with `why`, which was empty before */
#ifndef RQ_ARCHIVE_WRITER_H
#define RQ_ARCHIVE_WRITER_H

#include "archive_int.h"

#include <rq/node.h>

enum { ARCHIVE_BAD_SEGMENTS_MAX = 16 };

/* How much a round reads of the store. */
enum archive_look {
    LOOK_NOTHING,
    LOOK_CLAIMS,
    LOOK_NEW, /* the claims, and the recent segments and end markers */
    LOOK_ALL,
};

struct archive_schedule {
    uint64_t requested_ns;   /* the time for which a round was requested; ENV_NEVER: none */
    uint32_t rounds_to_list; /* 0: the next look must be at all objects */
    uint32_t left_out;       /* rounds since the last look */
    uint32_t idle_pause;     /* a leader leaves out so many if nothing changes; it doubles */
    uint64_t look_ns;        /* start of the last round with a look */
    /* A change that the store lacked, and since when this node has it; 0: none. */
    uint64_t lacking_index, lacking_ns;
    uint64_t stopped_ns; /* see archive_counters */
};

struct archive_update { /* a call of archive_update */
    enum archive_update_state {
        UPDATE_NONE,
        UPDATE_QUEUED,          /* no round has begun after the call */
        UPDATE_NEEDS_SNAPSHOT,  /* which has not begun */
        UPDATE_AWAITS_SNAPSHOT, /* which is running */
        UPDATE_RUNNING,         /* it needs no snapshot of its own, or that has ended */
    } state;
    bool wants_snapshot; /* the argument */
    void (*done)(void *ctx, int rc);
    void *ctx;
};

struct archive_finish { /* a call of archive_finish */
    enum archive_finish_state {
        FINISH_NONE,
        FINISH_QUEUED, /* no round has begun after the call */
        FINISH_RUNNING,
        FINISH_ENDED,
    } state;
    void (*done)(void *ctx);
    void *ctx;
};

struct archive_snapshots {
    struct archive_snapshot *uploader;
    enum archive_snapshot_state {
        SNAPSHOT_NONE,
        SNAPSHOT_RUNNING,
        SNAPSHOT_ENDED, /* and no round has begun since, so the listing may lack its objects */
    } state;
    uint64_t base;     /* of the running one */
    bool has_uploaded; /* the ended one may have changed the store */
    /* Of bad objects: all; those before the start of the last snapshot; those before a success. */
    uint64_t reports, reports_taken, reports_served;
    uint64_t failures_in_row, after_ns; /* one that is merely due does not begin earlier */
    uint64_t count, bytes;
    struct err_text error;
};

struct archive_ownership {
    struct archive_decision decision; /* of the last round */
    uint64_t term;                    /* of that round; 0: none yet */
    struct archive_parents parents;
    uint64_t ordered_id; /* see archive_take_over */
};

struct archive_log {
    bool lacks_entries; /* the log does not continue the archive */
    bool has_bad_end;   /* a verification could not read the end marker */
    struct archive_object bad_segments[ARCHIVE_BAD_SEGMENTS_MAX];
    size_t bad_segment_count;
};

struct archive {
    struct env *env;
    struct node *node; /* NULL after archive_stop */
    const char *config_path, *dir;
    struct env_proc proc; /* runs the rounds */
    atomic_uint stalls;   /* of both stores; any thread */

    /* Only the rounds use these, also in their jobs. */
    struct objstore_config settings;         /* constant, except for the recipients */
    struct objstore *store, *snapshot_store; /* the rounds only open the second one */
    struct archive_listing listing;
    struct archive_summary found;
    struct err_text found_key_error;      /* why the recipients are not the configured ones */
    struct node_export_position position; /* of this round, with the id of the branch */
    struct archive_lineage lineage;
    uint64_t least_merge_base; /* the log of this leader lacks earlier entries */
    uint64_t checked_term;     /* in which this leader has chosen the branch */
    uint64_t spare_bytes;      /* of the disk, above the reserve of the node */
    uint64_t archived_bytes;   /* see node_export_pace */
    struct archive_retention retention;

    /* Copies of `found`, found_key_error and settings.recipients, which no job changes. */
    struct archive_summary summary;
    struct err_text key_error;
    struct age_keys recipients;

    uint64_t failures, failures_in_row, success_ms, vanished_ms;
    struct err_text error; /* of the last round */

    struct archive_schedule schedule;
    struct archive_update update;
    struct archive_finish finish;
    struct archive_snapshots snapshot;
    struct archive_ownership owner;
    struct archive_log log;

    struct {
        uint32_t waits;
        void (*done)(void *ctx);
        void *ctx;
    } stop;
};

/* Returns true if the newest moment lacks entries that were committed before this round. */
static inline bool archive_is_behind(const struct archive *a)
{
    return a->settings.archive && a->summary.reach < a->position.index;
}
static inline bool archive_lacks_changes(const struct archive *a)
{
    return a->summary.reach < catalog_last_change(node_catalog(a->node), 0);
}
/* From then on, no quorum confirms the rounds, and they only upload what the store lacks. */
static inline bool archive_is_finishing(const struct archive *a)
{
    return a->finish.state != FINISH_NONE;
}

/* ---- archive_writer_status.c ----------------------------------------------------------------- */

/* Counts and logs a failure, and copies its text to `to`. */
void archive_failure_report(struct archive *a, struct err_text *to, const char *why);

/* ---- archive_writer_schedule.c --------------------------------------------------------------- */

/* The next round begins after this time, unless one was requested already. A request during a round is
 * dropped by archive_schedule_next, whose caller finds out if another round is needed. */
void archive_schedule_request(struct archive *a, uint64_t ms);
/* After a round. Returns the time of the next one if none is requested. */
uint64_t archive_schedule_next(struct archive *a);
/* Waits for the next round. Returns 0 or ERR_CANCELED. */
int archive_schedule_await(struct archive *a, uint64_t due_ns) MUST_USE;
/* Call it once at the beginning of each round, while a->position is still that of the last one. */
enum archive_look archive_schedule_look(struct archive *a, const struct node_export_position *now);
/* Call it after each look that has succeeded. */
void archive_schedule_on_look(struct archive *a, bool has_listed_all);
/* The next round lists all objects. */
void archive_schedule_relist(struct archive *a);
/* For node_export_pace. */
bool archive_schedule_hurry(void *archive);
uint64_t archive_schedule_backoff_ns(const struct archive *a, uint64_t failures_in_row);
/* Returns the longest time between two looks of an idle leader. */
uint64_t archive_schedule_idle_ns(const struct archive *a);

/* ---- archive_writer_request.c ---------------------------------------------------------------- */

void archive_requests_on_round_begin(struct archive *a);
/* Answers the request that has ended, or asks for the round that it needs.
 *   rc           0, ERR_NOT_LEADER, or ERR_IO, ERR_DENIED or ERR_VERSION with a->error
 *   has_expired  the retention has more to remove, and therefore no snapshot has begun */
void archive_requests_on_round_end(struct archive *a, int rc, bool has_expired);
void archive_requests_on_snapshot_begin(struct archive *a);
void archive_requests_on_snapshot_end(struct archive *a, int rc);
/* Logs the changes that an unfinished archive_finish leaves behind. */
void archive_requests_on_stop(const struct archive *a);

/* ---- archive_writer_look.c ------------------------------------------------------------------- */

/* A step: brings the listing and the summary up to date. look: not LOOK_NOTHING. */
int archive_look_run(struct archive *a, enum archive_look look, struct err_text *why) MUST_USE;
/* Derives a->found from the listing. run() */
void archive_look_summarize(struct archive *a);
/* The same after a change of the claims, which may lead to another branch. run() */
void archive_look_on_claims(struct archive *a);
/* Shows what the jobs have found to the LOOP thread, and tells the node which entries to keep. */
void archive_look_publish(struct archive *a);
/* Call it with the result of a job that may have changed the listing. It publishes, and returns the result of
 * a step: ERR_CANCELED, or for a failure ERR_DENIED or ERR_IO. */
int archive_look_after_job(struct archive *a, int rc, struct err_text *why) MUST_USE;

/* ---- archive_writer_snapshot.c --------------------------------------------------------------- */

/* Returns 0 or ERR_NOMEM. */
int archive_snapshots_init(struct archive *a) MUST_USE;
void archive_snapshots_on_round_begin(struct archive *a);
void archive_snapshots_begin_if_needed(struct archive *a);
/* The next snapshot does not depend on this object. */
void archive_snapshots_report(struct archive *a, const struct archive_object *bad);
/* Forgets the failures. */
void archive_snapshots_forget(struct archive *a);

/* ---- archive_writer_log.c -------------------------------------------------------------------- */

/* A step: stores the segments and the end marker that the store lacks. */
int archive_log_store(struct archive *a, struct err_text *why) MUST_USE;
/* A segment or an end marker is uploaded again, if the log has entries up to last_index for it. */
void archive_log_report(struct archive *a, const struct archive_object *bad, uint64_t last_index);

/* ---- archive_writer_claim.c ------------------------------------------------------------------ */

/* A step, after a look: returns 0 if this node is a confirmed leader whose cluster owns the store. Then
 * a->position is as of the confirmation. A follower only finds out if its cluster was replaced. */
int archive_ownership_secure(struct archive *a, struct err_text *why) MUST_USE;

#endif
