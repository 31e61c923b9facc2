/* write_int.h — requests that go through the log, on the leader: it admits them, executes them,
 * proposes their entries, and replies when these are applied. LOOP, except within jobs. */
#ifndef RQ_NODE_WRITE_INT_H
#define RQ_NODE_WRITE_INT_H

#include "request_int.h"
#include <rq/db/replay.h>
#include <rq/node/writers.h>
#include <rq/util/clamp.h>
#include <rq/util/prng.h>

/* ---- write_client.c -------------------------------------------------------------------------- */

/* What operators see of a transaction, a load or a single write. Long texts are truncated. */
struct write_client {
    uint64_t id;     /* of its first request; `number` is not shown, because it gives access */
    uint64_t number; /* of the transaction, or the id of the load; 0: a single write */
    uint64_t database_id;
    uint64_t lease_token;
    raft_id node; /* to which the client is connected */
    uint64_t began_ns, seen_ns;
    struct wire_client origin;
    char user[64], last_statement[200];
};

/* The load whose entries this leader has received last. */
struct write_load {
    struct write_client client;
    uint64_t term;   /* 0: there is none */
    uint64_t ticket; /* of its last request */
    bool installs;   /* that request replaces the database */
};

enum { WRITE_CLIENTS_ENDED_MAX = 256 };
struct write_clients {
    /* Those that operators have ended, on any leader; oldest first. */
    struct wire_writer_lost ended[WRITE_CLIENTS_ENDED_MAX];
    uint32_t ended_count;
    node_writer_lost_fn *lost;
    void *lost_ctx;
    struct env_log_limit log_limit;
};

#define WRITE_CLIENT_ENDED_TEXT "the transaction was rolled back: it was ended by an operator"

/* Describes the client of req, without a statement. */
void write_client_init(struct write_client *c, const struct request_pending *req);
void write_client_statement_set(struct write_client *c, struct slice sql); /* unless sql is empty */
/* Returns the database, the client and its statement for a line of the log, stored in out. */
const char *write_client_text(struct node *n, const struct write_client *c, struct err_text *out);
/* Tells the client's node that its transaction has lost the writer. */
void write_client_report_lost(struct node *n, const struct write_client *c);
/* Tells all members, including this one, that an operator has ended the transaction or load. */
void write_client_report_ended(struct node *n, const struct write_client *c);
void write_client_on_frame(struct node *n, struct slice body); /* WIRE_WRITER_LOST */
bool write_client_is_ended(const struct database *d, uint64_t number);
/* Call it for each request that is queued. Returns false if it belongs to a load that was ended. */
bool write_client_load_note(const struct request_pending *req);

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
/* Returns the name of the most serious reason for which writes of any database wait; a static text. */
const char *write_admission_status(const struct node *n);
const char *write_admission_name(enum write_delay delay); /* static; NULL for DELAY_NONE */

/* ---- request_write.c ------------------------------------------------------------------------- */

/* Queues a request for the log: in `queue`, or with NULL in the one for its kind. It fails if the
 * leader accepts no writes. */
void request_write_queue(struct request_pending *req, struct list *queue);
/* Queues an executed request before all others, without its results. It ends instead if it was
 * canceled or its database stops. */
void request_write_again(struct request_pending *req);
/* Returns true if the next batch must run even without requests. */
bool request_write_is_due(const struct database *d);
/* Proposes the requests that are entries themselves: strong reads and, with `loads`, chunks. */
void request_write_propose(struct database *d, bool loads);
/* The request, which is in no queue, waits until entry `index` is applied. */
void request_write_proposed(struct request_pending *req, uint64_t index, struct list *proposed);
/* Passes a proposal that Raft has appended to the entry cache, which takes a reference. Sets its
 * term, and counts its bytes. */
void request_write_cache(struct node *n, struct log_entry *e);
/* Raft has appended the entries of request_write_propose. */
void request_write_on_appended(struct database *d, uint64_t first, uint32_t count);
/* Fails the writes that wait, or passes them to another leader (ERR_NOT_LEADER). text: may be NULL.
 */
void request_write_refuse_all(struct database *d, int rc, const char *text);
/* Fails those requests in `proposed` whose entries are not known to be committed. */
void request_write_on_step_down(struct node *n, struct list *proposed);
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
/* Raft has appended the entry of write_module.change. */
void request_database_on_appended(struct node *n);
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
/* Sets the answer of this node to a survey: m->spare_bytes and m->reading. */
void member_survey_fill(struct node *n, uint64_t database_id, struct wire_meta *m);

/* ---- writer.c ------------------------------------------------------------------------------- */

/* Of a batch with as_file. */
struct writer_vacuum {
    uint64_t bytes;      /* size of the new file */
    uint64_t left_bytes; /* its part that is not in an entry yet */
    enum { VACUUM_FILE, VACUUM_SERIES, VACUUM_REFUSED } choice; /* for the next job */
    bool surveys; /* `survey` has begun for the next job */
    struct member_survey survey;
};

/* Of a batch whose write has of_transaction. */
struct writer_step {
    struct db_step db;
    bool may_suspend; /* the job suspends the transaction if a replay is cheap */
    bool is_suspended;
    uint64_t writer_turns;       /* concurrent_writer_turns */
    uint64_t cost_ns;            /* writer_holder.cost_ns, to which the job adds its own */
    uint32_t receipt_bytes;      /* see node_answer */
    struct slice last_statement; /* in the payload; found by the job */
};

enum { WRITER_BATCH_MAX = 256, WRITER_LARGE_ENTRY_BYTES = 1024 * 1024 };
enum writer_state {
    WRITER_IDLE,
    WRITER_RUNNING,
    WRITER_MADE,   /* an entry waits until Raft accepts proposals */
    WRITER_SERIES, /* further entries of the same writes follow */
};
struct writer {
    enum writer_state state;
    bool stopping; /* writer_stop */
    uint64_t
        renewed_term;  /* in it, a batch has followed the last load; see db_state.needs_reindex */
    bool needs_entry;  /* also without writes: to end a series, or for a checkpoint */
    bool repeats;      /* a write has lacked space, and is executed again after a snapshot */
    bool had_requests; /* the last batch was one of requests, so a transaction is next */
    uint64_t proposed_index;    /* see struct db_batch */
    uint64_t barrier_index;     /* nothing is executed before this entry is applied */
    uint32_t unpublished_count; /* its entries that are proposed and not applied */
    uint64_t unpublished_bytes;
    struct {
        uint64_t bytes;            /* size of its entries so far */
        uint64_t ns;               /* when the last of them was proposed */
        bool continues;            /* in a further entry */
    } last_batch;                  /* that has made an entry */
    struct writer_journal {        /* migration_journal.c */
        bool records;              /* the last batch has */
        uint64_t unrecorded_index; /* no later entry lacks its rows */
        uint64_t fork_index;       /* of the log at the last exact fork, … */
        uint64_t until_ns;         /* … for which rows are recorded until then; 0: no longer */
        uint64_t log_index;        /* at the start of the last batch */
    } journal;
    struct env_timer pause;                             /* ends a timed delay of write_admission */
    struct request_pending *requests[WRITER_BATCH_MAX]; /* unless IDLE */
    uint32_t count;
    bool lost;                  /* RUNNING: leadership was lost */
    bool executes;              /* the job begins with db_write; else it continues a series */
    int64_t started_wall_ns;    /* unless IDLE: not after the time that its entries get */
    struct log_entry *proposal; /* during the Raft step that proposes it; else NULL */
    /* The job. */
    struct env_job job;
    struct db *db;
    struct db_batch batch;
    struct writer_vacuum vacuum;
    struct writer_step step;
    struct wire_reservations reserved;
    struct db_write writes[WRITER_BATCH_MAX];
    struct buf entry;
    uint64_t sum; /* checksum of the database after the entry */
    uint64_t started_ns;
    int rc;
    struct err_text why;
};

void writer_init(struct database *d);
void writer_fini(struct database *d);
/* Proposes what waits, and starts the next job if possible. */
void writer_end_of_turn(struct database *d);
/* Raft has appended writer.proposal. The same step may end the leadership. */
void writer_on_appended(struct database *d);
void writer_on_step_down(struct database *d); /* also at a stop, and for a repair */
/* Before the shutdown: interrupts the running job; no other write starts. */
void writer_stop(struct database *d);

/* ---- writer_step.c --------------------------------------------------------------------------- */

/* Before the job. concurrent_count: the result of concurrent_reservations. */
void writer_step_begin(struct database *d, uint32_t concurrent_count);
/* In the job: executes the step, and finishes its reply. Returns as db_write. */
int writer_step_run(struct writer *writer, struct env *env);
/* After the job, unless leadership was lost. A request that is blocked leaves the batch. */
void writer_step_end(struct database *d);

/* ---- concurrent.c ---------------------------------------------------------------------------- */

enum { CONCURRENT_LISTS = 64 };
/* The node keeps the transactions, because their database need not be open. */
struct concurrent_table {
    struct list lists[CONCURRENT_LISTS]; /* by a hash of the database */
    uint32_t count;
    bool is_handed_over; /* for the running leadership transfer */
    uint64_t checked_ns; /* for abandoned transactions */
};
/* The tables and indexes at which the concurrent transactions of a database take turns. */
struct turns {
    uint64_t trees; /* as in struct db_step_result */
    uint64_t since_ns, until_ns;
};

void concurrent_init(struct node *n);
void concurrent_fini(struct node *n);
void concurrent_tick(struct node *n);
void concurrent_usage(const struct node *n, limit_usage_fn *visit, void *ctx); /* for node_usage */
void concurrent_on_view_updated(struct node *n, uint64_t former_term);
void concurrent_on_handover(struct node *n, struct slice body);
/* Forgets the transactions of the database: under the old name, not even a ROLLBACK reaches it. */
void concurrent_on_rename(struct node *n, uint64_t database_id);
void concurrent_review_timer_fired(struct env_timer *timer); /* its context is the database */
/* Gets the reserved rowids of the database. Returns the number of its concurrent transactions. */
uint32_t concurrent_reservations(struct database *d, struct wire_reservations *out);
/* Sets step->reserved. Returns false if there is no room for another transaction. */
bool concurrent_step_begin(const struct request_pending *req, struct db_step *step);
/* Returns true if an executed step must wait for one of its claims. The request is then in
 * holder.blocked, without its results, and the caller must suspend the transaction. */
bool concurrent_block(struct request_pending *req, const struct wire_claims *claims);
/* Keeps the rowids and claims of the step. */
void concurrent_step_end(const struct request_pending *req, const struct db_step *step);
/* The clients are borrowed until the next call that changes the table. NULL: it is not in the table. */
const struct write_client *concurrent_client(struct node *n, uint64_t database_id,
                                             uint64_t transaction);
void concurrent_clients_visit(struct node *n,
                              void (*visit)(void *ctx, const struct write_client *c), void *ctx);
/* Returns the transaction for whose claim a queued request waits; NULL: none. */
const struct write_client *concurrent_blocker(const struct request_pending *req);
/* Like concurrent_end, but the database need not be open. */
void concurrent_remove(struct node *n, uint64_t database_id, uint64_t transaction);
/* Returns the tables and indexes whose transactions keep the writer now, because of conflicts. */
uint64_t concurrent_writer_turns(const struct database *d);
/* These two have no effect for an unknown transaction. */
void concurrent_conflict_note(struct database *d, uint64_t transaction,
                              const struct db_step_result *result);
void concurrent_end(struct database *d, uint64_t transaction);

/* ---- writer_holder.c ------------------------------------------------------------------------ */

struct writer_holder {
    uint64_t transaction;      /* the one that holds the writer; 0: none */
    uint64_t began_ns;         /* start of the holder's first job */
    uint64_t idle_ns;          /* end of the writer's last job */
    uint64_t alive_ns;         /* the last HOLD of its program */
    uint64_t host_id;          /* of its program, as that HOLD has named it; 0: unknown */
    uint64_t worked_ns;        /* began_ns, or when its host has last reported that it works */
    uint64_t sending_until_ns; /* not 0: its program has begun to send the pages */
    raft_id node;              /* from which its last request or HOLD has come */
    bool of_program;           /* the holder sends pages (WIRE_PAGES), not SQL */
    /* The transaction that has reserved the writer for the next one with the same hold id; 0: none.
     * It stays set while that next one holds the writer, which therefore cannot reserve again. */
    uint64_t reserved_by;
    const char *ending;  /* not NULL: it must be rolled back, for this reason */
    struct list steps;   /* its requests that wait */
    struct list waiting; /* requests that begin or resume other transactions, in order of arrival */
    struct env_timer timer;
    struct write_client client;

    /* For suspending the holder (writer_step.c). */
    uint32_t serial;        /* wire_replay.serial of its last step */
    bool is_resumable;      /* its node has the record of all its steps */
    bool is_concurrent;     /* otherwise it excludes other writes until it ends */
    bool keeps_writer;      /* it is not concurrent, or a replay would probably fail */
    uint64_t cost_ns;       /* of a replay */
    uint64_t paused_ns;     /* its pauses that have ended while others waited */
    uint64_t idle_limit_ns; /* while others wait */

    /* concurrent.c */
    struct list blocked; /* requests that wait for a claim */
    struct env_timer review_timer;
    struct turns row_turns, writer_turns;
};

/* The last transactions that reached a limit. The node keeps them, because their database may be
 * closed before their next request. */
enum { HOLDER_ENDED_MAX = 256 };
struct ended_holders {
    struct {
        uint64_t transaction;
        const char *reason;
        uint64_t ended_ns;
    } ring[HOLDER_ENDED_MAX];
    uint32_t next;
};

void writer_holder_init(struct database *d);
/* Returns true if a change of leader now would fail a transaction, or expose it to a conflict. */
bool writer_holder_needs_leader(const struct database *d);
/* On the leader: queues or answers a request with a step up to WIRE_STEP_ROLLBACK. */
void writer_holder_dispatch(struct request_pending *req);
/* Makes the transaction of a request from `waiting` the holder, unless it only asks for an outcome. */
void writer_holder_begin(const struct request_pending *req);
/* Makes the writer roll the holder back. Its node can resume it. */
void writer_holder_suspend(struct database *d);
/* Rolls the holder back for an operator. Its COMMIT must not be running. */
void writer_holder_terminate(struct database *d);
void writer_holder_fence(struct database *d, uint64_t lease_token); /* ends a holder with it */
/* A host has reported that the program with its write lock works. */
void writer_holder_on_work(struct database *d, uint64_t host_id);
bool writer_holder_has_waiters(const struct database *d);
void writer_holder_end(struct database *d); /* frees the lock */
/* Call it while no transaction holds the writer. Returns true if a program has reserved the writer.
 * *arrived: the BEGIN of that program is queued, and has been moved to the front of `waiting`. */
bool writer_holder_is_reserved(struct database *d, bool *arrived);
/* Sets `ending` if the transaction has made others wait for too long, or is abandoned. */
void writer_holder_check(struct database *d);
/* The database must be closed to make room for another: ends the holder if no request uses the
 * database now. Returns true if a transaction is ending. */
bool writer_holder_expire(struct database *d);
/* Ends the transaction of a program, whose ROLLBACK names the database and would no longer find it. */
void writer_holder_on_rename(struct database *d);

/* ---- lease_fence.c, lease_request.c ---------------------------------------------------------- */

enum { LEASE_CHANGES_MAX = 64 };
struct lease_module {
    struct list waiting;          /* struct request_pending in the state LEASE */
    uint64_t elected_ns;          /* when this node last became the leader */
    struct lease_change {         /* that it has proposed since then */
        uint64_t index;           /* the element is free once this entry is routed */
        uint64_t name, owner;     /* hashes */
        uint64_t ended_token;     /* 0: the lease was free */
    } changes[LEASE_CHANGES_MAX]; /* a ring, in the order of the log */
    uint32_t next_change;
    struct log_entry *proposal; /* during the Raft step that proposes the next one; else NULL */
};

struct catalog_lease_contact *lease_contact(struct node *n,
                                            struct catalog_lease *l); /* of this term */
bool lease_end_is_proposed(const struct node *n, const struct catalog_lease *l);
bool lease_is_valid(const struct node *n, const struct catalog_lease *l); /* l may be NULL */
/* If this returns true, the request waits, and is dispatched again when the catalog has the grants of
 * earlier leaders. */
bool lease_awaits_catalog(struct request_pending *req);
/* For a write with a token. After `false` it has failed, or will be dispatched again. */
bool lease_fence_admits(struct request_pending *req);
/* Stops the writes of the holder, without any reply. Returns true if none can get an entry any more. */
bool lease_fence_close(struct node *n, struct catalog_lease *l);
void lease_fence_on_elected(struct node *n);

void lease_request_dispatch(struct request_pending *req); /* on any node */
void lease_request_wake_all(struct node *n);
void lease_request_on_appended(struct node *n); /* Raft has appended lease_module.proposal */
void lease_request_on_elected(struct node *n);

/* ---- hosts.c: see also rq/node/applications.h ------------------------------------------------ */

struct node_application;

uint32_t hosts_expire(struct node *n); /* forgets old hosts, and returns how many remain */
/* Sets *a to the application whose first host is at position i. Returns the position of the next one. */
uint32_t hosts_application_at(const struct node *n, uint32_t i, struct node_application *a);
/* Returns when the host has last reported; 0: it is unknown. */
uint64_t hosts_reported_ns(const struct node *n, uint64_t id);
void hosts_on_lease_removed(struct node *n, struct slice name); /* forgets its silent hosts */
void hosts_forget(struct node *n); /* all hosts: when the leadership ends, and at the end */

/* ---- auto_maintenance.c ---------------------------------------------------------------------- */

struct auto_maintenance {
    struct env_timer timer;   /* the next check */
    struct env_job job;       /* reads the free disk space, before a VACUUM */
    bool awaits_member;       /* a VACUUM is due, but waits for write_module.catching_up */
    uint64_t not_before_ns;   /* next attempt of a VACUUM that had too little space */
    uint64_t paused_until_ns; /* auto_maintenance_put_off */
    uint64_t free_bytes;      /* result of the job */
    uint32_t closing_checks;  /* calls of auto_maintenance_before_close that have checked */
    uint64_t vacuums;         /* number of VACUUMs that were logged */
};

void auto_maintenance_init(struct database *d);
void auto_maintenance_start(struct database *d);
/* Returns true if it has started what was due; the database then stays open. */
bool auto_maintenance_before_close(struct database *d);
/* An operator has ended the maintenance, so it must not begin again at once. */
void auto_maintenance_put_off(struct database *d);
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

struct disk_use {
    uint64_t changed;   /* db_state.bytes_since_snapshot */
    uint64_t pending;   /* see disk_reserve_pending */
    uint64_t obstacles; /* databases with log_apply.obstacle */
};

struct disk_reserve {
    struct env_job job; /* reads the free disk space */
    struct env *env;
    const char *dir;
    bool in_lane;
    bool low;         /* writes that add data are refused */
    bool over_quota;  /* files cannot grow, although the file system reports free space */
    bool needs_probe; /* a write has lacked space, so the next job looks for a quota */
    bool for_write;   /* a write has asked for the running job */
    uint32_t repeats; /* writers with `repeats` */
    enum reclaim_step reclaim;
    bool awaits_member;     /* the last result of disk_reserve_awaits_member */
    uint64_t member_index;  /* the last entry that the slowest member has */
    uint64_t member_ns;     /* since when writes wait for it to get more; 0: they do not */
    uint64_t checked_ns;    /* when the last job was submitted; 0: never */
    uint64_t write_ns;      /* when a write last asked for a job; 0: never */
    uint64_t checked_bytes; /* total.changed at checked_ns */
    struct disk_use total;  /* of the open databases */
    uint64_t free_bytes, reserve_bytes;  /* results of the last job; 0, 0: none */
    uint64_t transfer_ns, transfer_term; /* last attempt to transfer leadership; 0: none */
    uint64_t transfer_due_ns;            /* since when the next one waits; 0: it does not */
    uint64_t refused_ns;                 /* the last refusal of a write; 0: none */
    struct archive_pace {                /* see node_export_pace */
        uint64_t proposed_bytes, archived_bytes, keep_bytes;
        bool (*hurry)(void *ctx);
        void *hurry_ctx;
    } archive;

    /* Results of the running job. */
    bool run_probes; /* its input */
    bool run_known, run_over_quota;
    uint64_t run_free_bytes, run_reserve_bytes;
};

void disk_reserve_init(struct node *n);
void disk_reserve_count(struct database *d); /* updates its part of space.total */
/* Returns wire_meta.spare_bytes. 0: the space is being measured, or cannot be. */
uint64_t disk_reserve_spare(struct node *n);
/* A job has ended: reads the free space again if it may have changed much. */
void disk_reserve_check(struct node *n);
/* Returns an upper limit for the bytes that snapshots still need for the applied entries. */
uint64_t disk_reserve_pending(const struct node *n);
/* Returns true if the next write must wait until the slowest member has more entries. */
bool disk_reserve_awaits_member(struct node *n);
/* Returns true if so little is free that log and WAL must be kept short. */
bool disk_reserve_is_near(const struct node *n);
/* Returns how long an idle database stays open: briefly if memory or disk space is short. */
uint64_t disk_reserve_idle_ms(const struct node *n);
/* Returns a text for the client if disk space or memory is too low for this write; else NULL. */
const char *disk_reserve_refusal(struct node *n, const struct request_pending *req);

/* ---- load_pace.c ----------------------------------------------------------------------------- */

struct load_pace {
    struct env_timer timer;
    uint64_t snapshot_ns, member_ns; /* since when a chunk waits for them; 0: it does not */
    uint64_t archive_ms;             /* how long the present chunks wait for the archive */
};

/* If one of these three reports a wait, a timer resumes the writer. */
/* For the next job of a VACUUM. With DELAY_NONE it has set the choice, and writer.why for a refusal. */
enum write_delay load_pace_vacuum_delay(struct database *d);
/* On the leader: whether the next chunk waits for a member or for the log archive. */
enum write_delay load_pace_chunk_delay(struct database *d);
/* On the node that makes the chunks: returns true if too many of them are not in a snapshot yet. */
bool load_pace_awaits_snapshot(struct database *d);
void load_pace_init(struct database *d);

/* ---- state of the module --------------------------------------------------------------------- */

struct database_writes {
    /* Queues of struct request_pending. */
    struct list queue;       /* wait for the writer */
    struct list entry_queue; /* are entries themselves, and wait to be proposed */
    struct list proposed;    /* by index */

    struct writer writer;
    struct writer_holder holder;
    struct auto_maintenance maintenance;
    struct load_pace pace;
    struct write_load load;
    /* The last results of write_admission: for WORK_LOAD, WORK_CHUNKS, and any other work. */
    enum write_delay load_delay, chunks_delay, writer_delay;
    struct disk_use counted; /* its part of space.total */

    bool is_held; /* set by migration/: no further write or transaction begins until its switch */
    /* Set by snapshot/. */
    bool wal_is_full;        /* writes wait for the snapshot in progress (wal_pace.c) */
    uint64_t snapshot_bytes; /* what the running snapshot stores */
};

struct write_module {
    struct list changes;     /* struct request_pending: proposed changes of the catalog */
    uint64_t change_index;   /* of the last one that this node has proposed */
    uint32_t *propose_bytes; /* sizes of the entries of one proposal */
    /* During the Raft step of a proposal, one of these two or `leases` is its origin. */
    struct database *proposer;
    struct request_pending *change;
    struct ended_holders ended_holders;
    struct concurrent_table concurrent;
    struct write_clients clients;
    struct lease_module leases;
    struct host_table *hosts; /* NULL: none has reported to this leader */
    uint32_t pause_ms;        /* least time between the starts of two batches; set by catch_up.c */
    raft_id catching_up; /* a member that joins or needs a snapshot; 0: none. Set by catch_up.c */
    uint64_t strong_read_term; /* of the last strong read */
};

#endif
