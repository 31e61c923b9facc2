/* write_int.h — requests that go through the log, on the leader: it admits them, executes them,
 * proposes their entries, and replies when these are applied. LOOP, except within jobs. */
#ifndef RQ_NODE_WRITE_INT_H
#define RQ_NODE_WRITE_INT_H

#include "request_int.h"
#include <rq/db/replay.h>
#include <rq/env_proc.h>
#include <rq/env_room.h>
#include <rq/node/writers.h>
#include <rq/util/clamp.h>
#include <rq/util/prng.h>

/* ---- write_client.c -------------------------------------------------------------------------- */

void write_client_on_frame(struct node *n, struct slice body); /* WIRE_WRITER_LOST */

/* ---- write_admission.c ----------------------------------------------------------------------- */

enum write_work {
    WORK_BATCH,    /* execute queued writes, or begin a transaction */
    WORK_STEP,     /* continue the transaction that holds the writer */
    WORK_SERIES,   /* make the next entry of writes that need several */
    WORK_PROPOSAL, /* propose the entry that the writer has made */
    WORK_LOAD,     /* propose the queued entries of a load */
    WORK_CHUNKS,   /* submit the next chunks of a load; on the node that has the file */
};

/* Why writes wait, from the most ordinary reason to the most serious. */
enum write_delay {
    DELAY_NONE,        /* no write waits */
    DELAY_WRITER,      /* the writer of the database is busy with earlier writes */
    DELAY_TRANSACTION, /* an open transaction holds the writer */
    DELAY_REPLICATION, /* too many entries of the database are not yet committed and applied */
    DELAY_LOG_SHARE,   /* large entries leave room for the entries of other databases */
    DELAY_APPLY,       /* entries of an earlier leader, a load or a VACUUM must be applied first */
    DELAY_SURVEY,      /* a VACUUM asks the members for their disk space and their readers */
    DELAY_SNAPSHOT,    /* a snapshot must store the chunks of a load or VACUUM */
    DELAY_TRANSFER,    /* leadership is being transferred */
    DELAY_FOLLOWER,    /* a load or a VACUUM waits for a slow member */
    DELAY_ARCHIVE,     /* a load waits for the upload of the log archive */
    DELAY_LEARNER,     /* writes are slowed down so that a joining voter can catch up */
    DELAY_MEMORY,      /* large entries of other databases occupy the memory */
    DELAY_WAL,         /* the WAL is too large, because writes are faster than snapshots */
    DELAY_DISK,        /* little disk space is free, so the log and the WAL must shrink first */
    DELAY_UNAVAILABLE, /* the database is being replaced, repaired or stopped */
};

/* Returns DELAY_NONE if the work may be done now. Otherwise request_write_resume is called when it is
 * worth asking again. Writes that are refused never get here (request_write_queue). */
enum write_delay write_admission(struct database *d, enum write_work work);
/* A load that waits for WORK_CHUNKS is in no queue, so it must report the end of that wait. */
void write_admission_end_chunks_wait(struct database *d);
/* For the switch of a migration: while this holds, no further write or transaction begins. */
void write_admission_hold(struct database *d, bool holds);
/* While the WAL is full, writes and entries wait for the snapshot in progress. The caller resumes them. */
void write_admission_note_wal(struct database *d, bool is_full);
bool write_admission_wal_is_full(const struct database *d);
/* member: one that joins or needs a snapshot; 0: none. pause_ms: the least time between the starts of two
 * batches, until the next call or the end of the leadership. */
void write_admission_note_catch_up(struct node *n, raft_id member, uint32_t pause_ms);
uint32_t write_admission_pause_ms(const struct node *n);

/* ---- request_write.c ------------------------------------------------------------------------- */

/* Queues a request for the log: in `queue`, or with NULL in the one for its kind. It fails if the
 * leader accepts no writes. */
void request_write_queue(struct request_pending *req, struct list *queue);
/* Fails the writes that wait, or passes them to another leader (ERR_NOT_LEADER). text: may be NULL.
 */
void request_write_refuse_all(struct database *d, int rc, const char *text);
/* Schedules the database if writes wait, because proposals may be possible again. */
void request_write_resume(struct database *d);
/* Replies to the requests of applied entries. entries: the last ones; count 0 after a snapshot. */
void request_write_on_applied(struct database *d, const struct db_entry *entries, uint32_t count);
/* Fails the requests of the committed entries up to index. */
void request_write_fail_through(struct database *d, uint64_t index, int rc, const char *text);

/* ---- request_database.c ---------------------------------------------------------------------- */

/* Finds the database of a request that this node executes. Returns true if it is open: req->database
 * is set. Otherwise the request has ended, or will be dispatched again. */
bool request_database_bind(struct request_pending *req, bool writes);
void request_database_not_restored(struct request_pending *req, const char *name); /* fails req */
/* On the leader: proposes a change of the catalog. */
void request_database_change(struct request_pending *req);
/* Replies to the changes up to this entry. rc, reason: of catalog_apply. */
void request_database_on_applied(struct node *n, uint64_t index, int rc, const char *reason);

/* ---- member_survey.c ------------------------------------------------------------------------- */

/* Zeros begin a survey. It must stay unchanged while `asking`. */
struct member_survey {
    uint64_t database_id; /* whose readers count */
    struct node *node;
    void (*answered)(struct member_survey *s); /* `asking` has ended; may be NULL */
    bool asking;
    uint32_t next;                /* position in the configuration of the member to ask */
    uint32_t attempts;            /* answers of that member without its free space */
    uint64_t again_ns;            /* the next step is useless before this time */
    char name[WIRE_NAME_MAX + 1]; /* of that member */
    /* Results. */
    bool reading;                    /* wire_meta.reading of any member */
    uint64_t spare_bytes;            /* the lowest wire_meta.spare_bytes; 0: none is known */
    char fullest[WIRE_NAME_MAX + 1]; /* name of the member that has reported spare_bytes */
};
/* Asks the next member and returns false, or returns true if all members have been asked. */
bool member_survey_step(struct node *n, struct member_survey *s);
/* A whole survey, in the procedure p. Returns ERR_NOSPC if another member is known to lack the space for
 * a file of this size; the text begins with `subject`. Otherwise 0 or ERR_CANCELED. */
int member_survey_require_space(struct env_proc *p, struct node *n, uint64_t bytes,
                                const char *subject, struct err_text *why) MUST_USE;
/* Sets the answer of this node to a survey: m->spare_bytes and m->reading. */
void member_survey_fill(struct node *n, uint64_t database_id, struct wire_meta *m);

/* ---- writer.c ------------------------------------------------------------------------------- */

/* Proposes what waits, and starts the next job if possible. */
void writer_end_of_turn(struct database *d);
/* Its own entries among these, which may be NULL, no longer count as unpublished. */
void writer_on_applied(struct database *d, struct log_entry *const *entries, uint32_t count);
void writer_on_step_down(struct database *d); /* also at a stop, and for a repair */
/* Before the shutdown: interrupts the running job; no other write starts. */
void writer_stop(struct database *d);

/* ---- concurrent.c ---------------------------------------------------------------------------- */

void concurrent_tick(struct node *n);
void concurrent_on_view_updated(struct node *n, uint64_t former_term);
void concurrent_on_handover(struct node *n, struct slice body);
/* Forgets the transactions of the database: under the old name, not even a ROLLBACK reaches it. */
void concurrent_on_rename(struct node *n, uint64_t database_id);

/* ---- writer_holder.c ------------------------------------------------------------------------ */

/* Returns true if a change of leader now would fail a transaction, or expose it to a conflict. */
bool writer_holder_needs_leader(const struct database *d);
/* On the leader: queues or answers a request with a step up to WIRE_STEP_ROLLBACK. */
void writer_holder_dispatch(struct request_pending *req);
/* The database must be closed to make room for another: ends the holder if no request uses the
 * database now. Returns true if a transaction is ending. */
bool writer_holder_expire(struct database *d);
/* Ends the transaction of a program, whose ROLLBACK names the database and would no longer find it. */
void writer_holder_on_rename(struct database *d);

/* ---- lease_fence.c, lease_request.c ---------------------------------------------------------- */

/* For a write with a token. After `false` it has failed, or will be dispatched again. */
bool lease_fence_admits(struct request_pending *req);

void lease_request_dispatch(struct request_pending *req); /* on any node */
void lease_request_wake_all(struct node *n);
void lease_request_on_elected(struct node *n);

/* ---- auto_maintenance.c ---------------------------------------------------------------------- */

void auto_maintenance_start(struct database *d);
/* Returns true if it has started what was due; the database then stays open. */
bool auto_maintenance_before_close(struct database *d);
/* Only disarms the timer; work that has begun continues. */
void auto_maintenance_stop(struct database *d);
/* Logs a VACUUM that has ended. */
void auto_maintenance_on_applied(struct database *d);

/* ---- disk_reserve.c -------------------------------------------------------------------------- */

/* No write is started or applied while disk space is reclaimed. */
enum reclaim_step {
    RECLAIM_IDLE,
    RECLAIM_RUNNING, /* snapshots and catalog, then log and WAL are shortened (snapshot_policy.c) */
    RECLAIM_ENDED,
    RECLAIM_CHECKING, /* the free space is read again */
};

void disk_reserve_count(struct database *d); /* updates its part of the node's use of the disk */
/* Returns wire_meta.spare_bytes. 0: the space is being measured, or cannot be. */
uint64_t disk_reserve_spare(struct node *n);
/* A job has ended: reads the free space again if it may have changed much. */
void disk_reserve_check(struct node *n);
/* Returns true if so little is free that log and WAL must be kept short. */
bool disk_reserve_is_near(const struct node *n);
/* Returns how long an idle database stays open: briefly if memory or disk space is short. */
uint64_t disk_reserve_idle_ms(const struct node *n);

/* The disk, by its last check. All zero: it has not been checked. */
struct disk_space {
    uint64_t free_bytes, reserve_bytes;
    uint64_t changed_bytes; /* of the open databases, since their snapshots */
    bool is_low;            /* writes that add data are refused */
    bool is_over_quota;     /* files cannot grow, although the file system reports free space */
    bool blocks_entries;    /* a database lacks the space or the memory to apply its entries */
};
struct disk_space disk_reserve_space(const struct node *n);
bool disk_reserve_is_short(const struct node *n);    /* it is low, or over its quota */
bool disk_reserve_is_checking(const struct node *n); /* in a job */
/* Returns true if writes last had to wait until the slowest member has more entries. */
bool disk_reserve_has_member_wait(const struct node *n);
/* The running snapshot of d stores so many bytes; 0: it has ended. */
void disk_reserve_note_snapshot(struct database *d, uint64_t bytes);
enum reclaim_step disk_reserve_reclaim_step(const struct node *n);
void disk_reserve_reclaim_begin(struct node *n); /* no effect unless the step is IDLE */
void disk_reserve_reclaim_end(struct node *n);   /* the next disk_reserve_check continues */

/* ---- load_pace.c ----------------------------------------------------------------------------- */

uint64_t load_pace_proposed_bytes(const struct node *n); /* of all entries of this process */
/* For node_export_pace. keep_bytes: of the log that is kept for the archive. */
void load_pace_note_archive(struct node *n, uint64_t archived_bytes, uint64_t keep_bytes,
                            bool (*hurry)(void *ctx), void *ctx);

/* ---- writer_state.c -------------------------------------------------------------------------- */

bool writer_is_idle(const struct database *d);    /* it has no batch; a transaction may hold it */
bool writer_is_free(const struct database *d);    /* it is idle, and no transaction holds it */
bool writer_is_running(const struct database *d); /* in a job */
/* Returns true if its job executes statements, and does not only make the next entry of a series. */
bool writer_is_executing(const struct database *d);
uint64_t writer_started_ns(const struct database *d); /* of its last job */
/* Returns true if it must make a further entry even without writes: to end a series, or for a
 * checkpoint. */
bool writer_owes_entry(const struct database *d);
/* Returns true if closing the database would interrupt a write or a transaction. */
bool writer_needs_database(const struct database *d);
/* Returns true if a change of leader would interrupt work that has lasted so long already. */
bool writer_has_long_work(const struct database *d, uint64_t limit_ns);
/* Returns true if the leadership was lost during its job, whose result is therefore discarded. */
bool writer_has_lost_batch(const struct database *d);
bool writer_runs_first(const struct request_pending *req); /* in its batch; req is in EXECUTE */

struct writer_hold {
    bool of_program;
    uint64_t held_ms, idle_ms;
    uint64_t waiting; /* writes and transactions */
};
/* Returns false unless a transaction holds the writer, and is between two steps. */
bool writer_hold_get(const struct database *d, struct writer_hold *out);

/* ---- write_wait.c ---------------------------------------------------------------------------- */

/* The timer of a request in WRITE_QUEUED has fired. Returns 0 if it continues to wait; else the error. */
int write_wait_on_timeout(struct request_pending *req, struct err_text *t);

/* ---- migration_journal.c --------------------------------------------------------------------- */

bool migration_writer_is_idle(const struct database *d); /* and all its entries are published */
/* Returns true if all writes after the published state will be recorded, or if none can be. */
bool migration_journal_has_begun(const struct database *d);
/* Before an exact fork reads the database. Returns as migration_journal_has_begun. */
bool migration_journal_prepare_fork(struct database *d);

/* ---- write_module.c -------------------------------------------------------------------------- */

/* Raft has appended the entries that this folder has proposed. */
void write_module_on_appended(struct node *n, uint64_t first, uint32_t count);
void write_module_on_step_down(struct node *n);
/* Stops the writer, and fails the requests that wait for it or for their entry. */
void write_module_stop_database(struct database *d);
/* After all databases: fails the remaining requests, and forgets transactions and hosts. */
void write_module_stop(struct node *n);
void write_module_check(const struct database *d); /* asserts the invariants */
/* Sets the fields about writes and disk space. */
void write_module_status(const struct node *n, struct node_status *out);
void write_module_counters_add(const struct database *d, struct node_writer_counters *sum);
void write_module_usage(const struct node *n, limit_usage_fn *visit, void *ctx);

#endif
