/* local.h — the databases of a node, for other threads of the same process
 * (docs/internals/library.md). A connection reads the node's pages on the calling thread, and passes
 * locks and commits to the LOOP. Transactions that wait for each other share one log entry.
 *
 *   begin ─► page … ─► lock ─► page_write … ─► commit ─► page …, or lock again ─► end
 *     └── for writing ───────────┘
 *
 * The functions of a connection block. One thread at a time calls them, and never the LOOP; in the
 * simulator a job does. Each may fail with ERR_NOMEM; ERR_DENIED, by the leader; ERR_NO_DATABASE;
 * ERR_UNREACHABLE: no answer within the timeout, or the node has stopped. local_error has the text. */
#ifndef RQ_LOCAL_H
#define RQ_LOCAL_H

#include <rq/client_pages.h>
#include <rq/env.h>

struct local;
struct local_conn;
struct node;

/* ---- one for each node ----------------------------------------------------------------------- */

struct local_host {
    /* One mutex. Nothing blocks while it is held, so the LOOP uses it too. */
    void (*lock)(void *ctx);
    void (*unlock)(void *ctx);
    /* Condition variables of that mutex, each with at most one waiting thread. create returns NULL if
     * memory is short. wait ends at until_ns of env_now_ns (UINT64_MAX: never), or earlier. */
    void *(*condition_create)(void *ctx);
    void (*condition_destroy)(void *ctx, void *condition);
    void (*wait)(void *ctx, void *condition, uint64_t until_ns);
    void (*signal)(void *ctx, void *condition);
    /* Makes the LOOP call local_poll soon. Any thread, without the mutex; also after local_stop. */
    void (*wake_loop)(void *ctx);

    /* LOOP; they may be NULL, and must not block or change the node. */
    void (*leader_changed)(void *ctx); /* the leader that this node knows, or the term */
    /* Reads on this node now see the changes of this database up to that log index. */
    void (*database_changed)(void *ctx, const char *name, uint64_t index);
    void *ctx;

    /* For the simulator; 0: the default. */
    uint32_t part_bytes;   /* as in struct client_pages_config */
    uint32_t bundle_pages; /* changed pages of transactions that share an entry */
    uint64_t bundle_ns;    /* a commit waits for so long for later transactions */
};
/* host: copied. Only local_destroy works without e. Returns NULL if memory is short. LOOP. */
struct local *local_create(struct env *e, const struct local_host *host);
/* Sets the node when it has opened, and NULL before it is destroyed. No effect if it is the same.
 * Connections wait for a node, within their timeout. LOOP. */
void local_node_set(struct local *l, struct node *n);
void local_poll(struct local *l); /* LOOP */
/* The LOOP will never run again, as after env_halt. Ends all waits, and fails all later operations
 * with this reason (copied). From its return on, no connection uses the node or its files. Any thread. */
void local_stop(struct local *l, const char *reason);
/* After local_stop or local_node_set(NULL), when all connections are closed. l may be NULL. */
void local_destroy(struct local *l);

/* ---- connections ----------------------------------------------------------------------------- */

/* What a snapshot for reading contains. At each level it has all commits that were made through
 * this struct local. */
enum local_level {
    /* On the leader, what it has committed; a quorum has confirmed it within the last second. On other
     * nodes the same as linearizable. */
    LOCAL_LEVEL_WEAK,
    LOCAL_LEVEL_NONE,         /* what this node has applied; it needs no leader */
    LOCAL_LEVEL_LINEARIZABLE, /* all writes that were acknowledged before (thesis §6.4) */
};
struct local_options {
    const char *database; /* its name, such as "default"; copied */
    bool creates;         /* create the database if it is missing */
    enum local_level level;
    uint64_t timeout_ns;             /* as in struct client_pages_config; 0: 30 s */
    struct client_pages_spill spill; /* zeros: none */
    /* Is called repeatedly when a transaction has waited for the writer for some time. It should sleep
     * with local_sleep. Returns false to give up; NULL does that at once. */
    bool (*busy)(void *ctx);
    void *busy_ctx;
};
/* Returns 0 and *out; else why, also with ERR_INVALID for a wrong name, or ERR_NOSPC. */
int local_open(struct local *l, const struct local_options *o, struct local_conn **out,
               struct err_text *why) MUST_USE;
void local_close(struct local_conn *c);              /* includes local_end */
const char *local_error(const struct local_conn *c); /* borrowed until the next call */
void local_sleep(struct local_conn *c, uint64_t ns); /* within busy(); ends early with the wait */

/* Takes a snapshot in place of the last one; c does not have the writer. for_writing: first waits for
 * the writer. That snapshot may contain transactions of other connections whose commits are pending.
 * Also fails with ERR_BUSY: busy() has given up; ERR_NOSPC. After an error there is no snapshot. */
int local_begin(struct local_conn *c, bool for_writing) MUST_USE;
/* These four are like those of rq/client_pages.h. */
uint32_t local_page_count(const struct local_conn *c);
uint32_t local_generation(const struct local_conn *c);
uint32_t local_replacements(const struct local_conn *c);
bool local_short_digits(const struct local_conn *c);
/* Gets the page with the changes of the transaction; zeros beyond the snapshot. Borrowed until the next
 * call. Also fails with ERR_STALE: the snapshot was lost, as by a load; ERR_IO. */
int local_page(struct local_conn *c, uint32_t number, const uint8_t **page) MUST_USE;

/* Waits for the writer, unless c has it. Fails like local_begin, and with ERR_ABORTED: the snapshot is
 * outdated. After any error it can still be read. */
int local_lock(struct local_conn *c) MUST_USE;
/* Waits until the snapshot is committed, and a quorum has confirmed it as current. c has the writer,
 * keeps it, and has written no page yet. Returns 0; ERR_ABORTED: c must roll back. */
int local_confirm(struct local_conn *c) MUST_USE;
/* Like client_pages_write. c has the writer. */
int local_page_write(struct local_conn *c, uint32_t number, const uint8_t *bytes) MUST_USE;
/* Like client_pages_commit: only after ERR_TIMEOUT is the outcome unknown. It always frees the writer. The
 * committed pages stay in the snapshot, so the temporary file is needed until local_end. */
int local_commit(struct local_conn *c, uint32_t page_count) MUST_USE;
/* Discards uncommitted pages, and frees the writer if c has it; the snapshot stays. It waits for the
 * pending commits that the snapshot contains. */
void local_rollback(struct local_conn *c);
/* The same for the COMMIT of a transaction that has changed nothing. Returns 0; ERR_ABORTED: what it
 * has read may not be committed or current, so it must not report success. */
int local_unlock(struct local_conn *c) MUST_USE;
void local_end(struct local_conn *c); /* local_rollback, and ends the snapshot if there is one */

#endif
