/* snapshot_int.h — the stored snapshot: take, send, receive and install it; detect and
 * repair damage. Uses request/ and replication/. Included by node_int.h.
 *
 * node_events.c starts the work when a job has ended or Raft offers a snapshot, and
 * node_peer_frames.c passes on the frames of transfers. This module guarantees:
 *
 *   - Log entries are deleted only after a snapshot that contains them is durable.
 *   - One task at a time uses the stored snapshot (snapshot_tasks.c), so it needs no lock.
 *   - A received snapshot is verified before it replaces anything, and is not installed over
 *     newer data, unless that is damaged.
 *   - The database is closed only when no read, backup or write uses it.
 *
 * Taking a snapshot, installing one and loading a file each have their own states: enum
 * snapshot_step, install_step and replace_step. access_state.c derives from the last two, and
 * from a repair, what requests may do with the database. */
#ifndef RQ_SNAPSHOT_INT_H
#define RQ_SNAPSHOT_INT_H

#include "membership_int.h"
#include "request_int.h"
#include <rq/node/export.h>
#include <rq/snapshot_store.h>

/* ---- snapshot_tasks.c ---------------------------------------------------------------------------
 */

/* A job that uses the stored snapshot: run() in a lane, then done() on the LOOP thread. */
struct snapshot_task {
    struct list link;
    struct node *node;
    enum env_lane lane;
    bool queued; /* until done() is called */
    void (*run)(struct snapshot_task *t);
    void (*done)(struct snapshot_task *t);
    int rc; /* ERR_IO stops the node before done() */
    struct err_text why;
};

struct snapshot_tasks {
    atomic_bool stopping; /* ends snapshot_tasks_await_space */
    struct snapshot_store *store;
    struct list tasks;
    struct snapshot_task *running;
    struct env_job job;
    struct buf state;     /* stored with the pages of the next snapshot */
    struct err_text why;  /* error of a page that db has read */
    uint64_t index, term; /* of the stored snapshot, for the LOOP thread; 0: none */
};

/* In a task that has closed the old database and cannot go back: pauses and returns true if rc is
 * ERR_NOSPC, so that the caller repeats its step. Returns false once the node stops. */
bool snapshot_tasks_await_space(void *node, int rc);
/* In a task: returns true if it has removed the file DB_SPARE_NAME. */
bool snapshot_tasks_remove_spare(struct node *n);
void snapshot_tasks_init(struct node *n);
void snapshot_tasks_fini(struct node *n);
void snapshot_tasks_start_next(struct node *n);
void snapshot_tasks_submit(struct node *n, struct snapshot_task *t, enum env_lane lane,
                           void (*run)(struct snapshot_task *t),
                           void (*done)(struct snapshot_task *t));
int snapshot_tasks_encode_state(struct buf *out, uint64_t conf_index, const struct wire_conf *conf,
                                struct slice db_state);
/* Returns 0 or ERR_CORRUPT. */
int snapshot_tasks_decode_state(struct slice state, uint64_t *conf_index, struct wire_conf *conf,
                                struct slice *db_state);
int snapshot_tasks_open_database(struct node *n, struct err_text *why); /* APPLY */
void snapshot_tasks_close_database(struct node *n); /* APPLY; it may be closed */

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

void io_throttle_init(struct io_throttle *throttle, struct node *n, struct snapshot_task *task);
/* Submits the next chunk to the READ lane; after a pause, unless `hurry`. */
void io_throttle_submit(struct io_throttle *throttle, bool hurry,
                        void (*run)(struct snapshot_task *t),
                        void (*done)(struct snapshot_task *t));
/* For the task, in its lane: how long it took to write chunk_bytes. */
void io_throttle_measured(struct io_throttle *throttle, uint64_t took_ns);
void io_throttle_stop(struct io_throttle *throttle);

/* ---- access_state.c -------------------------------------------------------------------------- */

enum database_access access_state(const struct node *n);
/* Called after each change of install.step, replace.step or repair.exclusive. */
void access_state_update(struct node *n);

/* ---- snapshot_take.c, snapshot_jobs.c, log_compact.c ----------------------------------------- */

enum snapshot_step {
    SNAPSHOT_IDLE,
    SNAPSHOT_CAPTURE,      /* start a read transaction at the applied index */
    SNAPSHOT_WRITE,        /* write changed pages to the journal, then seal it */
    SNAPSHOT_WAIT_READERS, /* live: until no reader needs the old content of the main file */
    SNAPSHOT_COPY,         /* copy pages from the journal to the page files */
    SNAPSHOT_CHECKPOINT,   /* live: SQLite records that the pages are in the main file */
    SNAPSHOT_RELEASE,      /* end the read transaction */
    SNAPSHOT_FINISH,       /* write the record; then the log is compacted */
};

enum snapshot_journal { JOURNAL_NONE, JOURNAL_OPEN, JOURNAL_SEALED, JOURNAL_COPIED };
enum snapshot_result { SNAPSHOT_FAILED, SNAPSHOT_NOTHING_NEW, SNAPSHOT_DONE };

/* A call of node_snapshot. It waits for a snapshot that starts after the call. */
struct snapshot_manual {
    node_done_fn *done; /* NULL: none */
    void *ctx;
    uint64_t trailing;
    bool started;
};

struct snapshot_take {
    enum snapshot_step step;
    enum snapshot_result result; /* FAILED until another one is known */
    struct snapshot_task task;
    struct io_throttle throttle;
    struct snapshot_manual manual;
    bool rewrite_all;         /* write all pages, because the stored snapshot is damaged */
    bool final;               /* the node stops after it */
    bool restart_wal;         /* this snapshot tries to restart SQLite's WAL */
    uint32_t repeats;         /* snapshots directly before this one */
    uint64_t index, term;     /* of the last CAPTURE; the index also if it has failed */
    uint64_t failed_ns;       /* when a snapshot last failed; 0: none since the last success */
    uint64_t new_bytes;       /* part of SQLite's WAL that the stored snapshot does not contain */
    struct env_timer retry;   /* repeats a step that has no disk space, or that readers block */
    uint64_t blocked_ns;      /* blocked since; 0: not blocked */
    struct err_text obstacle; /* why it cannot continue, or why it failed; else empty */

    /* Written by the jobs. */
    struct db_snapshot *pinned; /* from CAPTURE to RELEASE; else NULL */
    enum snapshot_journal journal;
    uint64_t chunk_bytes; /* written by the current or last job of WRITE or COPY */
    struct db_state released_state;
};

void snapshot_take_init(struct node *n);
/* Returns true if none is in progress and the state of the database allows one. */
bool snapshot_take_possible(const struct node *n);
/* The step must be IDLE. */
void snapshot_take_begin(struct node *n);
/* These three start one only if it is possible: for a waiting call of node_snapshot; for another
 * node; with all pages, followed by the event `repaired`. */
void snapshot_take_resume(struct node *n);
void snapshot_take_request(struct node *n);
void snapshot_take_rewrite_all(struct node *n);
void snapshot_take_cancel(struct node *n);
/* Returns true if the snapshot in progress waits for something that this node does not control:
 * disk space, or the end of a read in another process. `obstacle` then names it. */
bool snapshot_take_stalled(const struct node *n);
const char *snapshot_take_step_name(const struct node *n); /* for /status */

/* Executes the current step, in its lane. */
void snapshot_jobs_run(struct snapshot_task *t);

/* Keeps fewer entries than usual if the disk is near its reserve. */
void log_compact_for_space(struct node *n);
/* Returns the index that leaves at most config.snapshot.trailing entries and
 * LIMIT_LOG_TRAILING_BYTES before stored_index. */
uint64_t log_compact_default_index(const struct node *n, uint64_t stored_index);
/* Deletes the entries up to index, which the stored snapshot must contain. */
void log_compact(struct node *n, uint64_t index);

/* ---- snapshot_policy.c ----------------------------------------------------------------------- */

struct snapshot_policy {
    struct env_timer timer; /* the next check */
    uint64_t started_bytes,
        started_load_bytes; /* not in the stored snapshot when the last one started */
    bool wanted;            /* the stored snapshot has members of a former cluster */
    raft_id last_receiver;  /* of the stored snapshot; 0: none */
    raft_id late_receiver;  /* snapshots are postponed until it has caught up; 0: none */
    uint64_t log_bytes_max; /* ends the postponement; 0: no snapshot is postponed */
    uint64_t running_ns;    /* a snapshot was last seen running near the disk's reserve */
    uint64_t replicated_index, replicated_ns; /* what all members have, and since when */
};

void snapshot_policy_init(struct node *n);
/* Entries may have been applied. */
void snapshot_policy_check(struct node *n);
/* A job has ended: starts or ends the reclaiming of disk space (enum reclaim_step). */
void snapshot_policy_reclaim(struct node *n);
/* Starts the snapshot of a shutdown. Returns true: done() will run; false: none is taken. */
bool snapshot_policy_final(struct node *n, node_done_fn *done, void *ctx);
void snapshot_policy_stop(struct node *n);

/* ---- catch_up.c ------------------------------------------------------------------------------ */

struct catch_up {
    uint64_t compact_index; /* the log is compacted up to here when no member needs it */
    uint64_t sent_index;    /* of the stored snapshot when the last chunk of a transfer was made */
    uint64_t checked_ms;
    struct catch_up_learner {
        raft_id id;                                /* 0: none */
        uint64_t match, commit_index, progress_ms; /* at its last progress */
        uint64_t trial_ms, trial_lag;              /* it must get closer from here; 0: not yet */
        bool outrun;                               /* since then its transfer has repeated pages */
        bool given_up;
    } learner;
};

/* Like log_compact, but entries that a member still needs are deleted later. */
void catch_up_compact(struct node *n, uint64_t index);
void catch_up_tick(struct node *n);

/* ---- wal_pace.c ------------------------------------------------------------------------------ */

struct wal_pace {
    uint64_t start_bytes;   /* of the WAL when it had exceeded its limit; 0: it is within it */
    uint64_t allowed_bytes; /* to which it may grow now */
    /* For node_usage: its last size, and the most that it has grown at once. */
    uint64_t last_bytes, growth_bytes;
};

uint64_t wal_pace_limit(const struct node *n);
/* The size of the WAL or the step of the snapshot may have changed. Sets request.wal_is_full. */
void wal_pace_update(struct node *n);
/* A snapshot has written so many bytes, to the journal or to the files. */
void wal_pace_on_progress(struct node *n, uint64_t bytes);
/* Returns true if the WAL may only grow after further progress of a snapshot. */
bool wal_pace_is_exceeded(const struct node *n);
/* Returns true if this follower must apply some of its entries before it accepts more. */
bool wal_pace_refuses_entries(const struct node *n);

/* ---- wal_truncate.c -------------------------------------------------------------------------- */

struct wal_truncate {
    struct snapshot_task task;
    struct io_throttle throttle;
    bool active;
    bool more; /* result of the job */
};

void wal_truncate_init(struct node *n);
void wal_truncate_check(struct node *n); /* entries may have been applied */
void wal_truncate_stop(struct node *n);

/* ---- snapshot_send.c, snapshot_receive.c ----------------------------------------------------- */

enum { NODE_SNAPSHOT_WINDOW = 4 }; /* chunks of a transfer that may be in flight */
enum { NODE_CHUNK_BYTES = 512 * 1024, NODE_CHUNK_MAX = 1024 * 1024 };

struct snapshot_receiver {
    struct snapshot_task task;
    struct io_throttle throttle;
    uint64_t chunk_bytes;   /* written since the last sync */
    bool active;            /* until all its resources are released */
    bool over;              /* it has failed, and waits for its job */
    bool storing;           /* the task processes chunk `next` */
    bool last_resort;       /* see struct wire_snapshot_req */
    bool may_revert;        /* the stored snapshot would be recent enough, if it were intact */
    bool needs_new_files;   /* another process has prevented a patch */
    bool complete, ready;   /* results of the job: all chunks are stored; it can be installed */
    uint64_t repairs_begun; /* the counter of the node, before the first page was described */
    uint64_t began_ns, not_before_ns;
    uint64_t logged_ns, phase_bytes; /* for the lines about the progress */
    struct buf summaries[2];         /* for the chunks `next` and `next` + 1 */
    uint32_t summary_count;
    bool described;           /* the last summary, which is empty, was made */
    struct env_timer cleanup; /* removes the pages of an interrupted transfer */
    bool had_leader;          /* when that timer last fired */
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

void snapshot_send_on_request(struct node *n, peer_conn c, const struct wire_frame *f);
void snapshot_send_on_drained(struct node *n, peer_conn c);
void snapshot_send_on_disconnect(struct node *n, peer_conn c);
bool snapshot_send_is_active(struct node *n, raft_id to);
void snapshot_send_stop(struct node *n);
void snapshot_send_close(struct node *n); /* APPLY */
void snapshot_send_fini(struct node *n);

void snapshot_receive_init(struct node *n);
void snapshot_receive_fini(struct node *n);
/* The leader offers a snapshot (thesis §5.1). */
void snapshot_receive_request(struct node *n, raft_id from, uint64_t index);
/* Requests a snapshot that includes the entry at index. No effect during another transfer. */
void snapshot_receive_start(struct node *n, raft_id from, uint64_t index);
/* Removes the pages of interrupted transfers, unless another transfer begins soon. */
void snapshot_receive_clean_later(struct node *n);
void snapshot_receive_on_connect(struct node *n, peer_conn c);
void snapshot_receive_on_reply(struct node *n, peer_conn c, const struct wire_frame *f);
void snapshot_receive_on_disconnect(struct node *n, peer_conn c);
void snapshot_receive_stop(struct node *n);
void snapshot_receive_close(struct node *n); /* APPLY */

/* ---- snapshot_install.c ---------------------------------------------------------------------- */

enum install_step {
    INSTALL_IDLE,
    INSTALL_WAIT,      /* until nothing uses the old database */
    INSTALL_SWITCH,    /* jobs switch to the received files, or delete them */
    INSTALL_RESET_LOG, /* the log is being deleted: new entries are dropped */
};

struct snapshot_install {
    enum install_step step;
    struct snapshot_task task;
    struct env_timer timeout; /* interrupts running reads */
    struct snapshot_sink *receive;
    bool in_place;
    uint64_t index, term, conf_index;
    struct wire_conf conf;
    struct db_state state;
    struct db_settings settings;
};

void snapshot_install_init(struct node *n);
void snapshot_install_stop(struct node *n);
/* receive: transferred. */
void snapshot_install_start(struct node *n, struct snapshot_sink *receive);
/* For the repair of a node without a stored snapshot: returns to the empty database. */
void snapshot_install_empty(struct node *n);
void snapshot_install_progress(struct node *n);
void snapshot_install_on_log_reset(struct node *n);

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
    struct snapshot_task task;
    struct env_timer timer; /* limits WAIT_READERS; repeats a failed snapshot */
    uint64_t index, term;   /* of the entry */
    struct db_replacer replacer;
    struct err_text stall; /* the response to writes while the step is STALLED */
    uint64_t transfer_ns;  /* of the last leadership transfer in that step; 0: none */

    /* Results of the job. */
    bool done; /* the stored snapshot was replaced */
    struct db_settings settings;
};

void main_file_replace_init(struct node *n);
/* The first entry of the current batch replaces the main file. */
void main_file_replace_begin(struct node *n);
void main_file_replace_progress(struct node *n);
void main_file_replace_stop(struct node *n);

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

bool page_repair_fetch(void *node, struct db_page_id page, void *dst); /* see struct db_repairer */
void page_repair_check(struct node *n); /* asks the members for the page that a job waits for */
void page_repair_init(struct node *n);
void page_repair_on_frame(struct node *n, const struct peer_conns_entry *from,
                          const struct wire_frame *f);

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
    uint64_t pages, passes, damaged; /* totals since the start */
};

void repair_init(struct node *n);
/* A page of the stored snapshot is damaged. */
void repair_on_damage(struct node *n, const char *text);
/* Returns false if no other member can replace the database. */
bool repair_on_damaged_database(struct node *n, const char *text);
/* Returns true if there is another voter. */
bool repair_possible(const struct node *n);
/* Returns true if a transfer may come from a node that is damaged too. */
bool repair_is_last_resort(const struct node *n);
/* Returns true if a transfer of leadership to this node is to be ignored. */
bool repair_refuses_leadership(const struct node *n);
void repair_on_elected(struct node *n);
void repair_finish(struct node *n);
void repair_stop(struct node *n);
void scrub_start(struct node *n);
void scrub_stop(struct node *n);

/* ---- node_export.c --------------------------------------------------------------------------- */

struct node_export {
    struct log_reader reader;
    struct snapshot_task task;
    struct snapshot_source *send; /* NULL: no snapshot is being read */
    bool restart;                 /* the task starts with the first chunk */
    struct node_export_part part;
    struct buf bytes;
    node_export_fn *done; /* NULL: no call is pending, or it was canceled */
    void *ctx;
    uint64_t keep_index, keep_bytes; /* of node_export_keep */
};

void node_export_close(struct node *n); /* APPLY */

/* ---- state of the module --------------------------------------------------------------------- */

struct snapshot_module {
    struct snapshot_tasks stored;
    struct snapshot_take take;
    struct snapshot_policy policy;
    struct catch_up catch_up;
    struct wal_pace wal_pace;
    struct wal_truncate wal_truncate;
    struct list senders; /* transfers to other nodes */
    uint32_t sender_count;
    struct snapshot_receiver receiver;
    struct snapshot_install install;
    struct main_file_replace replace;
    struct repair repair;
    struct page_repair pages;
    struct scrub scrub;
    struct node_export exported;         /* the snapshot for the archive, and what the log keeps */
    struct node_export segment, history; /* entries for the archive, and for the history */
};

#endif
