/* daemon_int.h — the state of a daemon. One procedure starts its parts, waits, and stops them.
 *
 *   daemon.c         the public functions, and the procedure
 *   daemon_start.c   the order of the start
 *   daemon_stop.c    the order of the stop
 *   daemon_node.c    opens and closes the node
 *   daemon_api.c     configures the API, and passes its requests to the services
 *   daemon_state.c   the reasons to stop, and the observer */
#ifndef RQ_DAEMON_INT_H
#define RQ_DAEMON_INT_H

#include <rq/daemon.h>

#include "data_dir.h"
#include "flags_int.h"
#include "secrets.h"
#include "start_watch.h"

enum { DAEMON_PATH_BYTES = 4096 + FLAGS_DIR_MAX };

struct daemon {
    struct env *env;
    struct daemon_config config;
    const struct flags *flags;
    char dir[DAEMON_PATH_BYTES]; /* the data directory; absolute if possible */
    char api_url[300];           /* "": no HTTP */
    void (*finished)(void *ctx, int status);
    void *ctx;
    struct env_proc proc; /* it is canceled when the daemon must stop */

    struct api *api;
    struct node *node;
    struct secrets secrets;
    struct db_query_log query_log;
    struct monitor *monitor;
    struct start_watch start_watch;
    struct capture *capture;         /* NULL: no -cdc-config */
    struct cluster *cluster;         /* NULL: not started */
    struct auto_backup *backup;      /* NULL: not started */
    struct past_restore *past;       /* NULL: not requested yet */
    struct history *history;         /* NULL: not requested yet */
    struct auto_restore *restore;    /* NULL: not started */
    struct store_check *store_check; /* NULL: not needed yet */
    struct recovery *recovery;       /* NULL: not requested yet */
    struct env_log_limit backup_log;

    /* The job that checks the data directory writes these. */
    struct data_dir found;
    struct extensions *extensions;
    struct wire_conf listed; /* in raft/peers.json; count 0: there is no such file */
    bool takes_over;         /* see auto_restore_config */

    /* Results that the procedure waits for. They are not on its stack, because they can arrive after it
     * was canceled. */
    struct daemon_opening {
        bool has_ended;
        int rc;
        struct err_text why;
    } opening;
    bool has_recovered; /* see recovery_config.settled */

    /* As in struct daemon_parts. */
    bool open, clustered;
    struct err_text failure;
    int failure_rc;

    uint64_t stop_wait_ms;           /* -shutdown-timeout; 0 after a failure or a second signal */
    struct env_timer transfer_timer; /* armed only during the drain */
};

static inline bool daemon_is_stopping(const struct daemon *d)
{
    return atomic_load(&d->proc.cancel);
}
static inline bool daemon_has_failed(const struct daemon *d)
{
    return d->failure.text[0] != '\0';
}

/* ---- daemon_state.c -------------------------------------------------------------------------- */

void daemon_observer_notify(const struct daemon *d);
/* A fatal error after the flags were parsed: logs it, and begins the stop. Returns ERR_CANCELED. */
int daemon_fail(struct daemon *d, const char *what, const char *why);

/* ---- countdown.c ----------------------------------------------------------------------------- */

/* Counts the callbacks that the procedure waits for, also after its cancellation. */
struct countdown {
    struct daemon *daemon;
    uint32_t count;
};
/* Returns the argument for one call of countdown_done. */
void *countdown_add(struct countdown *c);
void countdown_done(void *countdown);
void countdown_await(const struct countdown *c);

/* ---- daemon_start.c -------------------------------------------------------------------------- */

/* Returns 0 when all parts run, or ERR_CANCELED. */
int daemon_parts_start(struct daemon *d) MUST_USE;
/* Creates d->recovery unless it exists. Returns 0 or ERR_NOMEM. */
int daemon_recovery_begin(struct daemon *d) MUST_USE;

/* ---- daemon_stop.c --------------------------------------------------------------------------- */

void daemon_parts_stop(struct daemon *d);

/* ---- daemon_node.c --------------------------------------------------------------------------- */

/* These wait until the node is open. They return 0 or ERR_CANCELED. */
int daemon_node_open(struct daemon *d) MUST_USE;
/* Replaces the node by one that starts with this first configuration; NULL: only this node. */
int daemon_node_bootstrap(struct daemon *d, const struct wire_conf *initial_members) MUST_USE;
/* Makes the API and the observer stop using the node. */
void daemon_node_withdraw(struct daemon *d);
/* Stops the node, waits for that, and destroys it. */
void daemon_node_close(struct daemon *d);

/* ---- daemon_api.c ---------------------------------------------------------------------------- */

/* Creates d->monitor and d->api. */
int daemon_api_open(struct daemon *d, struct err_text *why) MUST_USE;

#endif
