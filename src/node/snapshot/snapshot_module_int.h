/* snapshot_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use snapshot_int.h. */
#ifndef RQ_SNAPSHOT_MODULE_INT_H
#define RQ_SNAPSHOT_MODULE_INT_H

#include "node_int.h"
#include <rq/node/entry_fetch.h>
#include <rq/node/export.h>
#include <rq/snapshot_store.h>
#include <rq/util/machine.h>

/* ---- snapshot_tasks.c ------------------------------------------------------------------------ */

/* A job that uses the stored snapshot: run() in a lane, then done() on the LOOP thread. */
struct snapshot_task {
    struct list link;
    struct database *database;
    enum env_lane lane;
    bool queued;          /* until done() is called */
    bool may_pause_write; /* in lane APPLY it need not wait for the end of a long write */
    void (*run)(struct snapshot_task *t);
    void (*done)(struct snapshot_task *t);
    int rc; /* ERR_IO stops the node before done() */
    struct err_text why;
};

struct snapshot_tasks {
    atomic_bool stopping; /* ends snapshot_tasks_await_remedy */
    struct snapshot_store *store;
    struct list tasks;
    struct snapshot_task *running;
    struct env_timer write_timer; /* while the next task waits for a write */
    uint64_t write_wait_ns;       /* since when it does; 0: it does not */
    bool pauses_write;            /* db_write_resume is due */
    struct env_job job;
    struct buf state;    /* stored with the pages of the next snapshot */
    struct err_text why; /* error of a page that db has read */
};

/* In a task that has closed the old database and cannot go back: pauses and returns true if rc is
 * ERR_NOSPC or ERR_BUSY, so that the caller repeats its step. Returns false once the database stops. */
bool snapshot_tasks_await_remedy(void *database, int rc);
/* In a task: returns true if it has removed the file DB_SPARE_NAME. */
bool snapshot_tasks_remove_spare(struct database *d);
void snapshot_tasks_init(struct database *d);
void snapshot_tasks_fini(struct database *d);
void snapshot_tasks_start_next(struct database *d);
void snapshot_tasks_submit(struct database *d, struct snapshot_task *t, enum env_lane lane,
                           void (*run)(struct snapshot_task *t),
                           void (*done)(struct snapshot_task *t));
int snapshot_tasks_encode_state(struct database *d,
                                struct slice db_state); /* to snapshot_tasks.state */
/* APPLY; it may be closed. is_replaced: its main file will never be used again. */
void snapshot_tasks_close_database(struct database *d, bool is_replaced);

/* ---- io_throttle.c --------------------------------------------------------------------------- */

struct io_throttle {
    struct snapshot_task *task;
    uint64_t chunk_bytes; /* of the next chunk */
    uint64_t pause_ns;    /* before it */
    uint64_t sync_ns;     /* the shortest time of a chunk since the last one of the smallest size */
    struct env_timer timer;
    void (*run)(struct snapshot_task *t);
    void (*done)(struct snapshot_task *t);
};

void io_throttle_init(struct io_throttle *throttle, struct database *d, struct snapshot_task *task);
/* Submits the next chunk to the READ lane; after a pause, unless `hurry`. */
void io_throttle_submit(struct io_throttle *throttle, bool hurry,
                        void (*run)(struct snapshot_task *t),
                        void (*done)(struct snapshot_task *t));
/* For the task, in its lane: how long it took to write chunk_bytes. */
void io_throttle_measured(struct io_throttle *throttle, uint64_t took_ns);
void io_throttle_stop(struct io_throttle *throttle);

/* ---- snapshot_take.c, snapshot_jobs.c, log_compact.c ----------------------------------------- */

void snapshot_take_close(
    struct database *d); /* APPLY: abandons the one that a stop has interrupted */
/* Returns true if none is in progress and the state of the database allows one. */
bool snapshot_take_possible(const struct database *d);
/* None may be in progress. It is USER_SNAPSHOT until it ends. */
void snapshot_take_begin(struct database *d);
/* These three start a snapshot only if that is possible: for a waiting snapshot_take_manual; if
 * there are new entries; with all pages, followed by the event `repaired`. */
void snapshot_take_resume(struct database *d);
void snapshot_take_request(struct database *d);
void snapshot_take_rewrite_all(struct database *d);
/* Takes a snapshot of d, with the results of node_snapshot. done() waits neither for the stored
 * catalog nor for the compaction of the log. */
int snapshot_take_manual(struct database *d, node_done_fn *done, void *ctx);
/* At a stop: disarms the timers and fails a waiting snapshot_take_manual. A running job
 * continues. */
void snapshot_take_cancel(struct database *d);
/* Returns true if the snapshot in progress waits for something that this node does not control:
 * disk space, or the end of a read in another process. */
bool snapshot_take_stalled(const struct database *d);
/* Returns why the snapshot in progress cannot continue, or why the last one has failed; else "". */
const char *snapshot_take_obstacle(const struct database *d);
/* Returns true if a snapshot with at least this index has ended without being stored. */
bool snapshot_take_has_failed(const struct database *d, uint64_t index);
bool snapshot_take_hurries(const struct database *d);
void snapshot_take_end_postponement(
    struct database *d); /* a snapshot has begun, or was installed */
const char *snapshot_take_step_name(const struct database *d); /* for /status */

/* Returns the index that leaves at most config.snapshot.trailing entries and
 * LIMIT_LOG_TRAILING_BYTES before stored_index. */
uint64_t log_compact_default_index(const struct node *n, uint64_t stored_index);
/* Deletes the entries up to index, but none after the durable saved index. */
void log_compact(struct node *n, uint64_t index);

/* ---- snapshot_policy.c ----------------------------------------------------------------------- */

/* These two create and free struct snapshot_taking. */
void snapshot_policy_init(struct database *d);
void snapshot_policy_fini(struct database *d);
void snapshot_policy_start(struct database *d); /* it has been opened */
/* A transfer to this member begins. If it is not the first, snapshots wait until it has caught up. */
void snapshot_policy_on_transfer(struct database *d, raft_id to);
/* Writes have outrun the transfer to this member, so snapshots wait in the same way. */
void snapshot_policy_on_outrun(struct database *d, raft_id to);
void snapshot_policy_stop(struct database *d);

/* ---- catch_up.c ------------------------------------------------------------------------------ */

struct catch_up {
    uint64_t compact_index; /* the log is compacted up to here when no member needs it */
    raft_id receiver;       /* the last member that has fetched the catalog; 0: none */
    uint64_t sent_index;    /* it will need the entries after this one */
    uint64_t checked_ms;
    /* Near the disk's reserve: the last entry that all members have, and since when. */
    uint64_t replicated_index, replicated_ns;
    struct catch_up_learner {
        raft_id id;                                /* 0: none */
        uint64_t match, commit_index, progress_ms; /* at its last progress */
        uint64_t trial_ms, trial_lag;              /* it must get closer from here; 0: not yet */
        bool outrun;                               /* since then writes have outrun its transfer */
        bool given_up;
    } learner;
};

/* Like log_compact, but entries that a member still needs are deleted later. */
void catch_up_compact(struct node *n, uint64_t index);
void catch_up_on_chunk(const struct database *d); /* a transfer has sent a chunk of its snapshot */

/* ---- lease_expiry.c -------------------------------------------------------------------------- */

struct lease_expiry {
    struct snapshot_task task;
    uint64_t began_ns; /* of the last one */
};

/* ---- main_file_guard.c ----------------------------------------------------------------------- */

enum { RETIRED_FILES_MAX = 8 }; /* a further one takes the place of the oldest */

struct main_file_guard {
    struct env_file *next; /* the new main file, until the database takes it; NULL: none */
    struct env_file *retired[RETIRED_FILES_MAX]; /* oldest first */
    uint32_t retired_count;
};

/* Takes a main file that will never be used again. It may be NULL. */
void main_file_guard_retire(struct database *d, struct env_file *old);
/* Closes those files that no other process has open. */
void main_file_guard_release(struct database *d);
/* snapshot_place_finalize, which keeps other processes from the new file. */
int main_file_guard_place(struct database *d, struct err_text *why) MUST_USE;
void main_file_guard_cancel(struct database *d); /* closes the new file if it was not taken */
void main_file_guard_close(struct database *d);  /* all files */

/* ---- mirror_watch.c -------------------------------------------------------------------------- */

struct mirror_watch {
    struct snapshot_task task;
    struct env_timer timer;
};

/* Returns true if other processes may read its file. */
static inline bool database_is_shared(const struct database *d)
{
    return d->id == WIRE_DEFAULT_ID && d->live && d->node->config.db.shared;
}
void mirror_watch_init(struct database *d);
void mirror_watch_start(struct database *d);
void mirror_watch_stop(struct database *d);

/* ---- snapshot_send.c, snapshot_receive.c ----------------------------------------------------- */

enum { NODE_SNAPSHOT_WINDOW = 4 }; /* chunks of a transfer that may be in flight */

enum receiver_phase {
    RECEIVER_IDLE,
    RECEIVER_CLEANING,   /* a job removes the pages of an interrupted transfer */
    RECEIVER_WAITING,    /* for chunk `next` */
    RECEIVER_DESCRIBING, /* a job makes the next summary */
    RECEIVER_STORING,    /* a job stores chunk `next`, possibly after a pause */
    RECEIVER_FILLING,    /* all chunks are stored; jobs copy the pages that are equal */
    RECEIVER_ABANDONED,  /* the transfer has failed, but its job has not ended */
    RECEIVER_CLOSING,    /* a job closes the files of the failed transfer */
};

struct snapshot_receiver {
    enum receiver_phase phase;
    /* Of the current transfer, or else of the last one. */
    enum { RECEIVE_NO_FAILURE, RECEIVE_FAILED, RECEIVE_SENDER_DAMAGED } failure;
    struct snapshot_task task;
    struct io_throttle throttle;
    /* The result of the last job that has written pages. */
    enum { SINK_LACKS_CHUNKS, SINK_LACKS_EQUAL_PAGES, SINK_READY } content;
    uint64_t chunk_bytes;   /* written since the last sync */
    bool last_resort;       /* see struct wire_snapshot_req */
    bool may_revert;        /* the stored snapshot would be recent enough, if it were intact */
    bool needs_new_files;   /* another process has prevented a patch */
    uint64_t repairs_begun; /* the counter of the node, before the first page was described */
    uint64_t began_ns, not_before_ns;
    uint64_t logged_ns, phase_bytes; /* for the lines about the progress */
    struct buf summaries[2];         /* for the chunks `next` and `next` + 1 */
    uint32_t summary_count;
    bool described;           /* the last summary, which is empty, was made */
    struct receiver_cleanup { /* of the pages of an interrupted transfer */
        struct env_timer timer;
        bool had_leader; /* when the timer last fired */
        bool at_close;   /* the database has stopped before the timer fired */
    } cleanup;
    raft_id from;
    uint64_t index;    /* the snapshot must include this entry */
    uint64_t transfer; /* number that the sender has assigned; 0: none yet */
    peer_conn conn;    /* only for this transfer; 0: lost, dialled at the next poll */
    bool connected;    /* its handshake is complete */
    uint32_t stream;
    uint32_t next, arrived; /* first chunk that is not written; first that is not received */
    struct snapshot_chunk {
        struct buf bytes;
        bool packed;
    } ring[NODE_SNAPSHOT_WINDOW]; /* next .. arrived-1 */
    struct snapshot_sink *receive;
    struct buf raw; /* an uncompressed chunk */
    uint64_t contact_ns;
    struct env_timer timer;
};

bool snapshot_send_is_active(struct database *d, raft_id to);
/* Only stops the timers. The next two close the sources and free the transfers. */
void snapshot_send_stop(struct database *d);
void snapshot_send_close(struct database *d); /* APPLY */
void snapshot_send_fini(struct database *d);

void snapshot_receive_init(struct database *d);
/* Returns true from the start of a transfer until all its resources are released. */
bool snapshot_receive_is_active(const struct database *d);
void snapshot_receive_free_buffers(struct database *d);
/* Requests a snapshot that includes the entry at index. No effect during another transfer. */
void snapshot_receive_start(struct database *d, raft_id from, uint64_t index);
/* Removes the pages of interrupted transfers, unless another transfer begins soon. */
void snapshot_receive_clean_later(struct database *d);
void snapshot_receive_stop(struct database *d);
void snapshot_receive_close(struct database *d); /* APPLY */

/* ---- snapshot_install.c ---------------------------------------------------------------------- */

enum install_step {
    INSTALL_IDLE,
    INSTALL_WAIT,   /* until nothing uses the old database */
    INSTALL_SWITCH, /* jobs switch to the received files, or delete them */
};

struct snapshot_install {
    enum install_step step;
    struct gate_waiter waiter;
    struct snapshot_task task;
    struct env_timer timeout; /* interrupts running reads */
    struct snapshot_sink *receive;
    bool in_place;
    uint64_t index, term;
    struct db_state state;
    struct db_settings settings;
};

void snapshot_install_init(struct database *d);
/* Only disarms the timeout for reads. */
void snapshot_install_stop(struct database *d);
/* Takes ownership of `receive`. When nothing uses the database, the snapshot is installed, or
 * dropped if it is invalid or unsuitable. The log does not change. */
void snapshot_install_start(struct database *d, struct snapshot_sink *receive);
/* For the repair of a database without a stored snapshot: returns to the empty database. */
void snapshot_install_empty(struct database *d);

/* ---- main_file_replace.c --------------------------------------------------------------------- */

enum replace_step {
    REPLACE_IDLE,
    REPLACE_WAIT_READERS,  /* until nothing uses the database */
    REPLACE_WAIT_SNAPSHOT, /* until the stored snapshot has the index before the entry */
    REPLACE_STALLED,       /* the same, but snapshots fail or cannot end: reads continue */
    REPLACE_APPLY,         /* jobs close the readers and apply the entry */
};

struct main_file_replace {
    bool lacks_space; /* for the files of the new database */
    enum replace_step step;
    struct gate_waiter waiter;
    struct snapshot_task task;
    struct env_timer timer; /* limits WAIT_READERS; repeats a failed snapshot */
    uint64_t index, term;   /* of the entry */
    struct db_replacer replacer;
    struct err_text stall; /* the response to writes while the step is STALLED */
    uint64_t transfer_ns;  /* of the last leadership transfer in that step; 0: none */

    /* Results of the job. */
    bool done; /* the stored snapshot was replaced */
    struct db_settings settings;
    struct env_file
        *old_file; /* from the close of the database until the stored snapshot is replaced */
};

void main_file_replace_init(struct database *d);
void main_file_replace_stop(struct database *d);

/* ---- page_repair.c --------------------------------------------------------------------------- */

struct page_repair {
    atomic_bool possible; /* another node may answer */
    atomic_int state;
    _Atomic uint64_t wanted_id;
    _Atomic uint64_t found_ns; /* when the last page arrived */
    /* These two belong to the job or to the LOOP, according to the state. */
    uint64_t found_id;
    uint8_t page[WIRE_PAGE_BYTES];
    /* LOOP */
    uint64_t asked_id;
    uint32_t stream, unanswered;
    uint64_t period_end_ns, period_count; /* for LIMIT_PAGE_REPAIRS */
    uint32_t lookups;                     /* running jobs for other members */
    uint64_t other_damaged_ns;            /* when another member last needed a repair; 0: never */
    struct env_timer poll;
};

bool page_repair_fetch(void *database, struct db_page_id page,
                       void *dst); /* see struct db_repairer */
void page_repair_init(struct database *d);

/* ---- repair.c, scrub.c ----------------------------------------------------------------------- */

struct repair {
    bool active;
    bool exclusive; /* the database must not be used; else only the stored snapshot is damaged */
    struct err_text text; /* the damage; if not active: damage that cannot be repaired */
    int64_t since_ns;     /* wall clock */
    uint32_t tries;
    uint32_t led_tries;  /* `tries` when this node was last the leader */
    uint32_t offers;     /* of its leadership, in this term */
    bool sender_damaged; /* a transfer has failed for that reason */
    /* As the leader of that term, it has proposed nothing after this index. */
    uint64_t quiet_term, quiet_index;
    uint64_t yield_ns, yield_pause_ms; /* of the last repair_yield_leadership */
    struct env_timer timer;
};

struct scrub {
    struct snapshot_task task;
    struct env_timer timer;
    uint32_t step_pages;
    uint64_t end_ns; /* of the current pass; 0: none has begun */
    bool is_partial; /* it has not begun at the first page */
    /* Written by the job: */
    uint64_t count, run_ns;          /* its pages and its duration */
    uint64_t at, left;               /* pages of the current pass */
    uint64_t pages, passes, damaged; /* totals since the database was opened */
};

/* Visits the pooled databases, one at a time. */
struct scrub_round {
    uint64_t id; /* of the current or last one */
    enum visit_step { VISIT_NONE, VISIT_OPENING, VISIT_READING } step;
    uint64_t began_ns;
    uint64_t used_ns; /* database.used_ns if it was opened for the visit; else 0 */
};

void repair_init(struct database *d);
/* A page of the stored snapshot is damaged. */
void repair_on_damage(struct database *d, const char *text);
/* Returns true if a transfer may come from a node that is damaged too. Only a CRC-32C
 * identifies a page that its sender cannot read, so the leader is asked first. */
enum { REPAIR_LEADER_TRIES = 3 };
static inline bool repair_is_last_resort(const struct repair *r)
{
    return r->exclusive && r->tries > REPAIR_LEADER_TRIES;
}
/* Returns true if the leader of that term may install a snapshot with that index. */
static inline bool repair_is_quiet_after(const struct repair *r, uint64_t term, uint64_t index)
{
    return r->exclusive && r->quiet_term == term && index >= r->quiet_index;
}
void repair_stop(struct database *d);
void scrub_start(struct database *d);
void scrub_stop(struct database *d);

/* ---- node_export.c --------------------------------------------------------------------------- */

struct node_export {
    struct log_reader reader;
    struct snapshot_task task;
    struct node_export_source source; /* of the task */
    uint64_t parent_index;            /* that its first chunk has chosen */
    bool is_resumed;                  /* by that chunk */
    uint64_t read_bytes, all_bytes;   /* since that chunk; of the database at that chunk */
    uint64_t rounds;                  /* LOOP: see node_export_rounds */
    uint64_t until_ns;                /* its database stays open for the next chunk */
    struct node_export_part part;
    struct buf bytes;
    node_export_fn *done; /* NULL: no call is pending, or it was canceled */
    void *ctx;
    uint64_t keep_index, keep_bytes; /* of node_export_keep */
};

/* Returns how many times a running export of d has read as many bytes as d has. It reads the pages that
 * a snapshot changes again, so it ends only if there is a pause between snapshots. */
uint64_t node_export_rounds(const struct database *d);
/* Ends the calls of node_export_database for d whose task has not begun, with ERR_BUSY. */
void node_export_stop(struct database *d);
void node_export_close(struct database *d); /* APPLY */

/* As node_export_entries, for another member. */
void node_export_serve(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                       void *ctx);

/* ---- entry_fetch.c --------------------------------------------------------------------------- */

struct entry_fetch {
    entry_fetch_fn *done; /* NULL: no call is pending */
    void *ctx;
    uint64_t first, last;
    uint32_t
        position; /* in the configuration; the next call begins with the member that has replied */
    uint32_t asked_count;
    struct env_timer timer;
    peer_conn conn, served_conn; /* of the request of this node; of the one that it serves */
    uint32_t stream, served_stream;
};

/* ---- catalog_save.c, catalog_fetch.c --------------------------------------------------------- */

struct catalog_save {
    struct node *node;
    struct catalog_files files;
    /* For the next job, because a running one uses `files`. */
    struct catalog_origin origin;

    uint64_t durable_index;  /* the saved index that this process has stored; 0: none yet */
    uint64_t demanded_index; /* the saved index must reach this soon */
    uint64_t stored_ns;      /* end of the last job */
    bool has_failed;         /* the last job could not store the catalog */
    bool has_dropped;        /* there may be files to remove */
    bool is_blocked;         /* only databases with an obstacle delay demanded_index */
    uint64_t total_bytes;    /* of the databases, when the last job began */
    uint64_t reclaim_index;  /* writes wait for this saved index; 0: they do not */
    uint64_t reclaim_ns;     /* the end of that wait, or of the pause after one that failed */
    struct catalog_manual {  /* a call of node_snapshot */
        node_done_fn *done;  /* NULL: none */
        void *ctx;
        uint64_t trailing;
        uint64_t index; /* the awaited saved index; 0: the snapshot of `default` has not ended */
    } manual;
    struct env_log_limit log;
    /* The job. */
    struct env_job job;
    bool busy;
    struct buf encoded;
    struct catalog_position run_saved;
    uint64_t *ids, run_index; /* for catalog_files_prune; NULL: it is not called */
    uint32_t id_count;
    int rc, prune_rc;
};

/* Sets *out to the term and the members at index; it stores nothing. index: routed, and not before
 * the start of Raft's log. */
void catalog_save_position(const struct node *n, uint64_t index, struct catalog_position *out);
/* During RECLAIM_RUNNING: saves all databases. Returns true while writes should wait for that. */
bool catalog_save_reclaim(struct node *n);

struct catalog_fetch {
    raft_id from;
    uint64_t installs; /* the counter of the node, at the offer */
    uint64_t offered_index;
    struct catalog_position target; /* from FETCH_DATABASES on */
    uint64_t next_id;               /* the databases before it are up to date */
    uint64_t failures;              /* of transfers, when the catalog last arrived */
    uint64_t damage_ns;             /* when a sender was first found damaged; 0: none was */
    uint64_t ask_ns, logged_ns;
};

/* Returns true during a catch-up that has replaced no database yet. If the leader is lost now, the node
 * can still be recovered with its former data (database_recovery.c). So the fetched catalog is not
 * stored yet, and no small database is installed before the first transfer has ended. */
bool catalog_fetch_is_reversible(const struct node *n);

/* ---- state of the module --------------------------------------------------------------------- */

struct database_snapshots {
    struct snapshot_source *export; /* NULL: it is not being read */
    struct snapshot_tasks stored;
    struct snapshot_taking *taking; /* private: snapshot_taking_int.h */
    struct lease_expiry lease_expiry;
    struct mirror_watch mirror;
    struct main_file_guard guard;
    struct list senders; /* transfers to other nodes */
    uint32_t sender_count;
    struct snapshot_receiver receiver;
    struct snapshot_install install;
    struct main_file_replace replace;
    struct repair repair;
    struct page_repair pages;
    struct scrub scrub;
};

struct snapshot_module {
    uint64_t last_export_term; /* see node_export_last_offer; 0: it does not run */
    struct catch_up catch_up;
    struct scrub_round scrub;
    uint64_t yield_ns; /* of any database, see struct repair */
    struct catalog_save catalog;
    struct catalog_fetch fetch;
    struct node_export image, segment; /* for the backup; `segment` also has what the log keeps */
    struct node_export history, served;
    struct entry_fetch entry_fetch;
};

#endif
