/* embed_int.h — the implementation of rqlite_node.h (internals/library.md, "Handles and callbacks").
 * It guarantees that no call uses a node after it was freed, and that the LOOP never waits for the
 * application.
 *
 *   embed.c       open, close and exit
 *   operations.c  the other calls, as blocking sequences of requests
 *   owner.c       the thread that owns the environment and the daemon
 *   requests.c    single requests to the LOOP
 *   handles.c     the table of nodes, errors and fork
 *   callbacks.c   the queue and the thread of the callbacks
 *
 * One mutex guards the table and the shared fields of all nodes. Transactions do not use it. Nothing
 * blocks or takes another mutex of this module while it is held. */
#ifndef RQ_EMBED_INT_H
#define RQ_EMBED_INT_H

#include <rq/embed.h>
#include <rq/node.h>
#include <rq/runner.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rqlite_node.h>

#include <pthread.h>
#include <string.h>
#include <uv.h>

enum embed_phase { /* of the thread that owns the node */
                   EMBED_PREPARING,
                   EMBED_OPENING, /* the environment exists, so the LOOP can be woken */
                   EMBED_RUNNING,
                   EMBED_STOPPED, /* the LOOP has ended, but connections may still use `local` and the environment */
                   EMBED_DRAINED, /* the jobs have ended too; after a halt, they can outlast the LOOP */
                   EMBED_RELEASED, /* only the owner still uses the node */
};

enum embed_handle_phase {
    EMBED_HANDLE_HIDDEN, /* the node has not reached EMBED_RUNNING */
    EMBED_HANDLE_VALID,  /* it finds the node, also one that has stopped */
    EMBED_HANDLE_CLOSED,
};

struct embed_node {
    /* Constant from EMBED_RUNNING on. */
    rqlite_node handle;
    struct arena strings;
    const char **args;
    struct flags flags;
    struct env_uv_log log;
    struct callbacks *callbacks; /* NULL: none */
    struct local *local;
    pthread_t owner;

    /* Shared. */
    struct list link;
    uv_cond_t changed;
    enum embed_phase phase;
    enum embed_handle_phase handle_phase;
    bool stop_wanted; /* by a close or the exit, in any phase */
    unsigned calls, connections;
    struct list queued, started; /* requests */
    int failure_code;            /* from EMBED_STOPPED on, as is the next field */
    struct err_text failure;

    atomic_bool has_news; /* the LOOP must look at the shared fields */
    atomic_bool has_left; /* a leader has confirmed the removal of this node */
    pthread_mutex_t local_mutex;

    /* LOOP */
    struct runner runner;
    struct daemon_parts parts; /* node is NULL unless it is open */
    struct env_timer leader_timer;
    char leader[WIRE_NAME_MAX + 1]; /* as last reported */
};

/* ---- handles.c ------------------------------------------------------------------------------- */

/* Sets the text for rqlite_node_error, and returns code. */
int handles_error(int code, const char *format, ...) PRINTF_LIKE(2, 3);
void handles_lock(void);
void handles_unlock(void);
/* Gives n its handle, and adds it to the table. Lookups skip it while that is hidden, so no call can
 * use or close it, and the caller may free it after a failed start. Only handles_at_exit returns it earlier.
 * This function and the next return a code of rqlite_node.h, and set its text. */
int handles_add(struct embed_node *n);
int handles_call_begin(rqlite_node handle, struct embed_node **out); /* the node is running */
void handles_call_end(struct embed_node *n);
/* The rest needs the mutex. */
int handles_find(rqlite_node handle, struct embed_node **out); /* it may have stopped */
void handles_phase_set(struct embed_node *n, enum embed_handle_phase phase);
int handles_check_running(const struct embed_node *n);
/* Returns all nodes, and refuses new ones from now on. */
struct list *handles_at_exit(void);
/* Waits for n->changed. Returns false if until_ns of uv_hrtime has passed; UINT64_MAX: never. */
bool handles_wait(struct embed_node *n, uint64_t until_ns);
void handles_wake_loop(struct embed_node *n);

/* ---- requests.c ------------------------------------------------------------------------------ */

enum request_kind {
    REQUEST_STATUS,
    REQUEST_RELOAD,
    /* These go to the leader. */
    REQUEST_COMMIT_INDEX,
    REQUEST_TRANSFER,
    REQUEST_REMOVE,
    REQUEST_UPGRADE,
};
struct embed_request {
    enum request_kind kind;
    char member[WIRE_NAME_MAX + 1];
    uint32_t version; /* of UPGRADE */
    /* Results. TRANSFER is refused unless status still has the present term. */
    struct node_status status; /* before the request; without its pointers */
    bool clustered;
    int rc;
    struct err_text why;
    uint64_t leader_term, leader_commit_index;
};
/* Executes r on the LOOP, and waits for its results. Returns a code of rqlite_node.h; RQLITE_NODE_OK also
 * if r->rc is an error. */
int requests_run(struct embed_node *n, struct embed_request *r, uint64_t until_ns);
void requests_start(struct embed_node *n); /* LOOP */
void requests_free(struct embed_node *n);  /* when neither the LOOP nor a call is running */

/* ---- owner.c --------------------------------------------------------------------------------- */

void *owner_main(void *node);
void owner_phase_set(struct embed_node *n, enum embed_phase phase); /* with the mutex */

/* ---- callbacks.c: any thread; c may be NULL; only destroy waits for the application ---------- */

/* Starts a thread that gets none of the application's signals. Returns false if that fails. */
bool embed_thread_start(pthread_t *thread, void *(*run)(void *), void *arg);

struct callbacks *callbacks_create(const struct rqlite_node_callbacks *of); /* NULL: no memory */
void callbacks_destroy(struct callbacks *c); /* delivers what is queued */
void callbacks_mute_all(void);               /* no further one begins in this process */
void callbacks_log(void *callbacks, enum env_log_level level, const char *line);
void callbacks_leader(struct callbacks *c, const char *id, bool is_this_node);
bool callbacks_want_changes(const struct callbacks *c);
void callbacks_changed(struct callbacks *c, const char *database, uint64_t index);
void callbacks_stopped(struct callbacks *c, const char *reason);

#endif
