/* supervisor_int.h — private declarations of the module supervisor.
 *
 *   rqlite ─┬─ rq-keeper ─┬─ the program ── its children
 *           │             └─ orphans of the program, such as daemons
 *           └─ a helper, such as the cache process of a mount
 *
 * Fields that end in _ns are times of client_http_now_ns. */
#ifndef RQ_SUPERVISOR_INT_H
#define RQ_SUPERVISOR_INT_H

#define _GNU_SOURCE

#include <rq/client_lease.h>
#include <rq/http.h>
#include <rq/supervisor.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

/* ---- process_tree.c -------------------------------------------------------------------------- */

/* Kills and reaps all descendants of this process, which is a subreaper, except `spared` (0: none).
 * Returns when they have ended; or false if it has a child left that it cannot or must not kill. */
bool process_tree_kill(pid_t spared);

/* ---- lease_thread.c -------------------------------------------------------------------------- */

struct lease_thread {
    struct client_http *client; /* NULL: there is no thread */
    pthread_t thread;
    int event_fd;          /* borrowed; the thread increments it after each request */
    pthread_mutex_t mutex; /* for the rest */
    pthread_cond_t has_order;
    enum { LEASE_CONTINUE, LEASE_RELEASE, LEASE_RESTART, LEASE_STOP } order;
    struct client_lease lease; /* after the last request; with LEASE_RESTART, the next claim */
};
/* first, next: results of client_lease_init; copied. */
int lease_thread_start(struct lease_thread *t, const struct client_http_options *remote,
                       const struct client_lease *first, int event_fd,
                       struct err_text *why) MUST_USE;
struct client_lease lease_thread_get(struct lease_thread *t);
/* Makes the thread release its claim, and then wait. lease_thread_get keeps its result. */
void lease_thread_release(struct lease_thread *t);
/* Makes it compete with the next claim, once that release has succeeded. */
void lease_thread_restart(struct lease_thread *t, const struct client_lease *next);
void lease_thread_stop(struct lease_thread *t); /* releases the lease, and joins any thread */
/* Tries to release the lease for a short time. After a failure, the lease expires. */
void lease_give_up(struct client_http *client, struct client_lease *l);

/* ---- host_report.c --------------------------------------------------------------------------- */

struct host_report {
    /* The owner sets these two before the start, and may change the second one at any time. */
    struct wire_host constant; /* the fields that never change */
    const char *_Atomic state; /* static; one of WIRE_HOST_STATES */

    const struct supervisor_config *config;
    struct client_http *client; /* NULL: there is no thread */
    pthread_t thread;
    int stop_fd;
    _Atomic uint64_t stop_ns; /* 0: it runs */
    bool is_planned_stop;     /* valid once stop_ns is set */
};
/* config: borrowed until the stop. */
int host_report_start(struct host_report *r, const struct supervisor_config *config,
                      struct err_text *why) MUST_USE;
/* Joins any thread. Unless the stop is planned, the leader is not told, and finds the host silent. */
void host_report_stop(struct host_report *r, bool is_planned);

/* ---- keeper.c -------------------------------------------------------------------------------- */

struct keeper_order {
    enum { KEEPER_START, KEEPER_DEADLINE, KEEPER_SIGNAL } kind;
    int signal;
    uint64_t deadline_ns;      /* START, DEADLINE: when the tree is killed; UINT64_MAX: never */
    struct client_lease lease; /* START, with --single */
};
/* When the tree of a START has ended, the keeper sends an int: the exit status, or KEEPER_EXPIRED. At the
 * deadline it first sends KEEPER_KILLS, because a process cannot end during its call to a mount. */
enum { KEEPER_EXPIRED = -1, KEEPER_KILLS = -2 };
/* The main function of the keeper. When the socket is closed, it kills the tree, releases the lease,
 * and returns. */
void keeper_run(const struct supervisor_config *config, int socket);

/* ---- health_server.c ------------------------------------------------------------------------- */

enum { HEALTH_CLIENTS_MAX = 32, HEALTH_POLL_COUNT = 1 + HEALTH_CLIENTS_MAX };
struct health_server {
    int listener; /* -1: none */
    /* On loopback, the only name in Host besides addresses and `localhost`. Empty: any is accepted. */
    struct slice name;
    /* Appends the body for a GET, may set its content type, and returns the status. */
    int (*respond)(void *ctx, struct slice path, struct buf *body, const char **type);
    void *ctx;
    uint64_t accepted; /* counts connections */
    struct health_client {
        struct http_conn_parser *parser; /* NULL: this element is free */
        int fd;
        uint64_t number;     /* `accepted` at its start; 0 if it is free */
        struct buf response; /* empty until the request is complete */
        size_t sent;
    } clients[HEALTH_CLIENTS_MAX];
};
int health_server_listen(struct health_server *h, const char *address,
                         struct err_text *why) MUST_USE;
/* Call these before and after poll(2), with HEALTH_POLL_COUNT elements. */
void health_server_watch(const struct health_server *h, struct pollfd *fds);
void health_server_serve(struct health_server *h, const struct pollfd *fds);
void health_server_close(struct health_server *h);

/* ---- supervisor.c, supervisor_report.c ------------------------------------------------------- */

struct supervisor {
    struct supervisor_config config;
    struct env *env;
    uint64_t timeout_ns; /* the duration of --single-timeout; 0: no limit */
    pid_t helper;
    int keeper_socket, signal_fd, event_fd;             /* -1: none */
    pid_t keeper;                                       /* 0: none, or it was reaped */
    enum { TREE_NONE, TREE_RUNNING, TREE_KILLED } tree; /* as the keeper has reported it */
    bool was_told_to_stop;                              /* so it does not become a standby again */
    uint64_t deadline_ns;                               /* the last one that the keeper has got */
    uint64_t check_ns;                                  /* of the next config.check */
    uint64_t starts, losses;                            /* of the program; of the lease */
    struct client_lease lease;                          /* the last copy */
    struct err_text logged;                             /* the last line about it */
    struct err_text logged_reason;                      /* of the last failure in the log */
    uint64_t logged_ns;
    struct lease_thread lease_thread;
    struct health_server health;
    struct host_report report;
    bool has_failed; /* with --single: the command ends, although its application should run */
};

const char *supervisor_report_state(const struct supervisor *s); /* as in /health; static */
/* As `respond` of struct health_server. */
int supervisor_report_respond(void *supervisor, struct slice path, struct buf *body,
                              const char **type);
/* Tells the log and systemd about the lease, if there is news. */
void supervisor_report_lease(struct supervisor *s);

#endif
