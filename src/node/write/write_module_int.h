/* write_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use write_int.h. */
#ifndef RQ_NODE_WRITE_MODULE_INT_H
#define RQ_NODE_WRITE_MODULE_INT_H

#include "node_int.h"
#include <rq/db/statistics.h>
#include <rq/util/clamp.h>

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
    bool is_valid_sql; /* SQLite has executed that statement */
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
/* No effect if sql is empty. */
void write_client_statement_set(struct write_client *c, struct slice sql, bool is_valid_sql);
/* Returns the database, the client and its statement for a line of the log, stored in out. */
const char *write_client_text(struct node *n, const struct write_client *c, struct err_text *out);
/* Tells the client's node that its transaction has lost the writer. */
void write_client_report_lost(struct node *n, const struct write_client *c);
/* Tells all members, including this one, that an operator has ended the transaction or load. */
void write_client_report_ended(struct node *n, const struct write_client *c);
bool write_client_is_ended(const struct database *d, uint64_t number);
/* Call it for each request that is queued. Returns false if it belongs to a load that was ended. */
bool write_client_load_note(const struct request_pending *req);

/* ---- write_admission.c ----------------------------------------------------------------------- */

/* Returns the name of the most serious reason for which writes of any database wait; a static text. */
const char *write_admission_status(const struct node *n);
const char *write_admission_name(enum write_delay delay); /* static; NULL for DELAY_NONE */

/* ---- request_write.c ------------------------------------------------------------------------- */

/* Queues an executed request before all others, without its results. It ends instead if it was
 * canceled or its database stops. */
void request_write_again(struct request_pending *req);
/* Returns true if the next batch must run even without requests. */
bool request_write_is_due(const struct database *d);
/* Proposes the requests that are entries themselves: strong reads and, with `loads`, those of loads. */
void request_write_propose(struct database *d, bool loads);
/* Returns true if the entry of a load that will be proposed next is of this kind. */
bool request_write_next_of_load_is(const struct database *d, enum wire_cmd_kind kind);
/* The request, which is in no queue, waits until entry `index` is applied. */
void request_write_proposed(struct request_pending *req, uint64_t index, struct list *proposed);
/* Passes a proposal that Raft has appended to the entry cache, which takes a reference. Sets its
 * term, and counts its bytes. */
void request_write_cache(struct node *n, struct log_entry *e);
/* Raft has appended the entries of request_write_propose. */
void request_write_on_appended(struct database *d, uint64_t first, uint32_t count);
/* Fails those requests in `proposed` whose entries are not known to be committed. */
void request_write_on_step_down(struct node *n, struct list *proposed);

/* ---- request_database.c ---------------------------------------------------------------------- */

/* Raft has appended the entry of write_module.change. */
void request_database_on_appended(struct node *n);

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
    uint64_t last_change_index; /* of the latest proposal that is not a strong read */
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
/* Raft has appended writer.proposal. The same step may end the leadership. */
void writer_on_appended(struct database *d);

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
void concurrent_usage(const struct node *n, limit_usage_fn *visit, void *ctx); /* for node_usage */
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
/* Stops the writes of the holder, without any reply. Returns true if none can get an entry any more. */
bool lease_fence_close(struct node *n, struct catalog_lease *l);
void lease_fence_on_elected(struct node *n);

void lease_request_on_appended(struct node *n); /* Raft has appended lease_module.proposal */

/* ---- hosts.c: see also rq/node/applications.h ------------------------------------------------ */

struct node_application;

uint32_t hosts_expire(struct node *n); /* forgets old hosts, and returns how many remain */
/* Sets *a to the application whose first host is at position i. Returns the position of the next one. */
uint32_t hosts_application_at(const struct node *n, uint32_t i, struct node_application *a);
/* Returns when the host has last reported; 0: it is unknown. */
uint64_t hosts_reported_ns(const struct node *n, uint64_t id);
void hosts_on_lease_removed(struct node *n, struct slice name); /* forgets its silent hosts */
void hosts_forget(struct node *n); /* all hosts: when the leadership ends, and at the end */

/* ---- auto_statistics.c ----------------------------------------------------------------------- */

struct statistics_mark { /* what can outdate statistics, at one moment */
    uint64_t term;       /* 0: they were not checked since the database was opened */
    uint64_t loads, plans_index, changed_rows;
};

struct auto_statistics {
    struct statistics_mark checked;
    uint64_t began_ns, not_before_ns; /* of the last job, and of the next one */
    struct gate_waiter waiter;
    atomic_bool canceled;
    void (*store)(struct database *d, struct slice payload);
    /* These belong to the job while it runs. */
    struct env_job job;
    struct db_statistics_order order;
    struct buf payload;
    struct env_log_limit failure_log;
    int rc;
};

void auto_statistics_init(struct database *d);
bool auto_statistics_may_be_outdated(const struct database *d); /* since the last job */
/* Starts a job, unless one runs for any database, or it is too early. If that has new statistics, it
 * calls store() with their write. */
void auto_statistics_gather(struct database *d, bool renews_all,
                            void (*store)(struct database *d, struct slice payload));
void auto_statistics_failed(struct database *d); /* that write has */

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
/* An operator has ended the maintenance, so it must not begin again at once. */
void auto_maintenance_put_off(struct database *d);

/* ---- disk_reserve.c -------------------------------------------------------------------------- */

struct disk_use {
    uint64_t changed;   /* db_state.bytes_since_snapshot */
    uint64_t pending;   /* see disk_reserve_pending */
    uint64_t obstacles; /* databases with an obstacle */
};

struct disk_reserve {
    struct node *node;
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
    struct member_wait {
        bool is_active; /* the last result of disk_reserve_awaits_member */
        uint64_t index; /* the last entry that the slowest member has */
        uint64_t ns;    /* since when writes wait for it to get more; 0: they do not */
    } member;
    uint64_t checked_ns;                 /* when the last job was submitted; 0: never */
    uint64_t write_ns;                   /* when a write last asked for a job; 0: never */
    uint64_t checked_bytes;              /* total.changed at checked_ns */
    struct disk_use total;               /* of the open databases */
    uint64_t free_bytes, reserve_bytes;  /* results of the last job; 0, 0: none */
    uint64_t transfer_ns, transfer_term; /* last attempt to transfer leadership; 0: none */
    uint64_t transfer_due_ns;            /* since when the next one waits; 0: it does not */
    uint64_t refused_ns;                 /* the last refusal of a write; 0: none */
    struct archive_pace {                /* see node_export_pace */
        uint64_t proposed_bytes, archived_bytes, keep_bytes;
        bool (*hurry)(void *ctx);
        void *hurry_ctx;
    } archive;
    struct disk_check { /* belongs to the job while it runs */
        bool probes;    /* its input: it looks for a quota */
        bool is_known, is_over_quota;
        struct disk_room room;
    } check;
};

void disk_reserve_init(struct node *n);
/* Returns an upper limit for the bytes that snapshots still need for the applied entries. */
uint64_t disk_reserve_pending(const struct node *n);
/* A job of a writer has found no space. is_refused: its write is not repeated after the reclaim. */
void disk_reserve_on_no_space(struct node *n, bool is_refused);
/* Returns true if the next write must wait until the slowest member has more entries. */
bool disk_reserve_awaits_member(struct node *n);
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

/* ---- migration_journal.c --------------------------------------------------------------------- */

bool migration_is_pending(const struct database *d); /* one of it is open or runs */
/* Sets writer.journal.records for the next batch, which must not continue a transaction. */
void migration_journal_decide(struct database *d);

/* ---- state of the module --------------------------------------------------------------------- */

struct database_writes {
    struct database *database;
    /* Queues of struct request_pending. */
    struct list queue;       /* wait for the writer */
    struct list entry_queue; /* are entries themselves, and wait to be proposed */
    struct list proposed;    /* by index */

    struct writer writer;
    struct writer_holder holder;
    struct auto_maintenance maintenance;
    struct auto_statistics statistics;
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
    struct list changes;   /* struct request_pending: proposed changes of the catalog */
    uint64_t change_index; /* of the last one that this node has proposed */
    uint32_t propose_bytes[RAFT_ENTRIES_PER_STEP]; /* sizes of the entries of one proposal */
    /* During the Raft step of a proposal, one of these two or `leases` is its origin. */
    struct database *proposer;
    struct request_pending *change;
    struct ended_holders ended_holders;
    struct concurrent_table concurrent;
    struct write_clients clients;
    struct lease_module leases;
    struct disk_reserve space;
    struct database *gatherer; /* the one whose statistics a job gathers; NULL: none */
    struct host_table *hosts;  /* NULL: none has reported to this leader */
    uint32_t pause_ms;         /* least time between the starts of two batches; set by catch_up.c */
    raft_id catching_up; /* a member that joins or needs a snapshot; 0: none. Set by catch_up.c */
    uint64_t strong_read_term; /* of the last strong read */
};

#endif
