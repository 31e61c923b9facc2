/* snapshot_taking_int.h — the state of the files that decide on a snapshot and take it. All other files
 * use their functions in snapshot_int.h and snapshot_module_int.h. */
#ifndef RQ_SNAPSHOT_TAKING_INT_H
#define RQ_SNAPSHOT_TAKING_INT_H

#include "snapshot_module_int.h"

/* ---- snapshot_take.c, snapshot_jobs.c -------------------------------------------------------- */

enum snapshot_step {
    SNAPSHOT_IDLE,
    SNAPSHOT_CAPTURE,      /* start a read transaction at the applied index */
    SNAPSHOT_WRITE,        /* write changed pages to the journal, then seal it */
    SNAPSHOT_WAIT_READERS, /* live: until no reader needs the old content of the main file */
    SNAPSHOT_COPY,         /* copy pages from the journal to the page files */
    SNAPSHOT_CHECKPOINT,   /* live: record that the pages are in the main file */
    SNAPSHOT_RELEASE,      /* end the read transaction */
    SNAPSHOT_FINISH,       /* write the record */
};

enum snapshot_journal { JOURNAL_NONE, JOURNAL_OPEN, JOURNAL_SEALED, JOURNAL_COPIED };
enum snapshot_result { SNAPSHOT_FAILED, SNAPSHOT_NOTHING_NEW, SNAPSHOT_DONE };

/* A call of snapshot_take_manual. It waits for a snapshot that starts after the call. */
struct snapshot_manual {
    node_done_fn *done; /* NULL: none */
    void *ctx;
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
    uint64_t index, term;     /* of the last CAPTURE; the index also if it has failed */
    uint64_t failed_ns;       /* when a snapshot last failed; 0: none since the last success */
    uint64_t demand_ns;       /* see snapshot_take_demand */
    struct env_timer retry;   /* repeats a step that has no disk space, or that readers block */
    uint64_t blocked_ns;      /* blocked since; 0: not blocked */
    struct err_text obstacle; /* why it cannot continue, or why it failed; else empty */

    /* Written by the jobs. */
    struct db_snapshot *pinned; /* from CAPTURE to RELEASE; else NULL */
    enum snapshot_journal journal;
    uint64_t chunk_bytes; /* written by the current or last job of WRITE or COPY */
    struct db_state released_state;
};

void snapshot_take_init(struct database *d);
/* Executes the current step, in its lane. */
void snapshot_jobs_run(struct snapshot_task *t);

/* ---- snapshot_policy.c ----------------------------------------------------------------------- */

struct snapshot_policy {
    struct env_timer timer; /* the next check */
    uint64_t started_bytes,
        started_load_bytes; /* not in the stored snapshot when the last one started */
    uint64_t opened_index;  /* routed when the database was opened */
    raft_id last_receiver;  /* of the stored snapshot; 0: none */
    raft_id late_receiver;  /* snapshots are postponed until it has caught up; 0: none */
    uint64_t log_bytes_max; /* ends the postponement; 0: no snapshot is postponed */
    struct snapshot_postponement {
        uint64_t end_ns;        /* 0: the snapshot is not postponed for the sake of writes */
        uint64_t bytes_max;     /* of bytes_since_snapshot */
        uint64_t checked_bytes; /* that value at the last check */
    } postponed;
    uint64_t running_ns; /* a snapshot was last seen running near the disk's reserve */
};

/* ---- wal_pace.c ------------------------------------------------------------------------------ */

struct wal_pace {
    uint64_t start_bytes;   /* of the WAL when it had exceeded its limit; 0: it is within it */
    uint64_t allowed_bytes; /* to which it may grow now */
    /* For node_usage: its last size, and the most that it has grown at once. */
    uint64_t last_bytes, growth_bytes;
};

/* A snapshot has written so many bytes, to the journal or to the files. */
void wal_pace_on_progress(struct database *d, uint64_t bytes);
/* Returns true if the WAL may only grow after further progress of a snapshot. */
bool wal_pace_is_exceeded(const struct database *d);
/* Returns true if the pages that no snapshot has begun to store take half of that limit. */
bool wal_pace_is_half_used(const struct database *d);

struct snapshot_taking {
    struct snapshot_take take;
    struct snapshot_policy policy;
    struct wal_pace wal_pace;
};

#endif
