/* supervisor.h — runs the program of `rqlite mount` and of `rqlite run --single`: holds its lease,
 * forwards signals, ends its process tree, reports to the leader, and serves /health and /metrics
 * (docs/use/single.md, internals/programs.md, "The supervisor"). It is built only for Linux. Only the
 * main thread calls it, in this order:
 *
 *   create ─► start ─► run ─► stop ─► destroy          after an error: stop, destroy */
#ifndef RQ_SUPERVISOR_H
#define RQ_SUPERVISOR_H

#include <rq/client_http.h>
#include <rq/env.h>
#include <rq/wire/host.h>

#include <sys/types.h>

enum { SUPERVISOR_FAILED = 125, SUPERVISOR_NOT_STARTED = 127 }; /* exit statuses, as of env(1) */

struct supervisor_options { /* of the command line; NULL: not given */
    const char *single, *single_timeout, *health_addr;
};

struct supervisor_config { /* all pointers are borrowed until supervisor_destroy */
    const char *command;   /* "mount" or "run", for messages */
    char **program;        /* ends with NULL, and may be empty */
    struct supervisor_options options;
    const struct client_http_options *remote; /* the cluster of the lease and of the reports */

    void *ctx;
    /* Runs in the program's process before exec, with the memory as it was at supervisor_create.
     * token: the fencing token; 0 without --single. Returns 0, or an error with why. */
    int (*prepare)(void *ctx, uint64_t token, struct err_text *why);
    /* The others may be NULL. They run within supervisor_run, and must not wait for the cluster. */
    /* With --single: before each start of the program, and when its process tree has ended. */
    void (*set_active)(void *ctx, bool active);
    /* Each second, and after SIGCHLD. Returns the exit status if the command has to end; else -1. */
    int (*check)(void *ctx);
    void (*metrics)(void *ctx, struct buf *out); /* appends them in the format of Prometheus */
    /* Adds the fields of a mount to a report. It runs on another thread, and until supervisor_stop. */
    void (*report)(void *ctx, struct wire_host *host, struct wire_host_work *work);
};

struct supervisor;
/* Checks the options, and forks the parent of the program. So the process must have one thread, and the
 * program inherits the present environment, limits and descriptors. config: copied. Returns 0, or an
 * error with why. *out is set in both cases. */
int supervisor_create(const struct supervisor_config *config, struct supervisor **out,
                      struct err_text *why) MUST_USE;
void supervisor_forked(const struct supervisor *s); /* in a later child that does not exec */
/* Blocks or unblocks the signals that supervisor_run handles. Each thread must have them blocked. */
void supervisor_signals_block(bool blocked);
/* Listens at --health-addr. With --single, the cluster refuses the writes of this process from now on,
 * except while it holds the lease. env: for the log, borrowed until supervisor_destroy. helper: a child
 * that the supervisor neither kills nor reaps; 0: none. Returns 0, or an error with why. */
int supervisor_start(struct supervisor *s, struct env *env, pid_t helper,
                     struct err_text *why) MUST_USE;
/* After supervisor_start: returns the id in the reports of this host. Any thread. */
uint64_t supervisor_host_id(const struct supervisor *s);
/* Returns the exit status when the program has exited, or when a signal or check() ends the command.
 * As process 1 it also reaps orphans. */
int supervisor_run(struct supervisor *s);
/* Kills the process tree, and releases the lease. This and the next function accept NULL, and wait for
 * a few seconds at most. */
void supervisor_stop(struct supervisor *s);
void supervisor_destroy(struct supervisor *s);

/* All of the above, for a command without other work. Prints any error, and returns the exit status. */
int supervisor_main(const struct supervisor_config *config);

#endif
