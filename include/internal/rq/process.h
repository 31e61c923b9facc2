/* process.h — what rqlited does because it owns its process, and a library must not: signals, limits,
 * the time zone and the banner. Thread: the one of main(), before the loop runs. */
#ifndef RQ_PROCESS_H
#define RQ_PROCESS_H

#include <rq/runner.h>

void banner_print(void); /* to stdout (reference/daemon.md, "The log") */

/* Computes the options of the log, and then sets the time zone of the process to UTC. Call it
 * before the first thread starts. Returns 0; ERR_INVALID or ERR_NOMEM with `why`. */
int log_options_of(const struct flags *f, struct env_uv_log *out, struct err_text *why) MUST_USE;

/* ---- signals --------------------------------------------------------------------------------- */

/* The receiver of signals; both pointers are borrowed until the environment is destroyed. */
struct signals {
    struct env *env; /* of env_uv */
    bool stops;      /* a signal has begun the stop */
    struct daemon *daemon;
};

/* From now on each signal is logged, SIGHUP reloads files, and some stop the daemon. s: borrowed
 * until the environment is destroyed. */
void signals_watch(struct signals *s);

/* Ends the process with status 1 if a disk hangs during its stop. Call stop_watch_start after
 * signals_watch, and stop_watch_end before e is destroyed. */
void stop_watch_start(struct env *e, uint64_t shutdown_timeout_ms);
void stop_watch_on_stopping(void); /* LOOP */
void stop_watch_end(void);

/* ---- file descriptors ------------------------------------------------------------------------ */

/* Raises the soft limit RLIMIT_NOFILE as far as the hard limit allows and the node can use it, then
 * computes the limits. Logs if clients get less than LIMIT_HTTP_CONNECTIONS. Call it before the
 * first connection. Returns like descriptors_divide. */
int descriptors_reserve(struct env *e, struct descriptors *out, struct err_text *why) MUST_USE;

#endif
