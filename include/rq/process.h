/* process.h — what main() of rqlited needs from the operating system directly: signals, limits of
 * the process, and facts about the machine. It does not go through env, and the simulator does not
 * link it. Thread: the one of main(), before the loop runs, unless stated otherwise. */
#ifndef RQ_PROCESS_H
#define RQ_PROCESS_H

#include <rq/daemon.h>
#include <rq/env_uv.h>

void banner_print(void); /* to stdout (daemon.md §1.8) */

/* Computes the options of the log, and then sets the time zone of the process to UTC. Call it
 * before the first thread starts. Returns 0; ERR_INVALID or ERR_NOMEM with `why`. */
int log_options_of(const struct flags *f, struct env_uv_log *out, struct err_text *why) MUST_USE;

/* ---- signals (daemon.md §1.10) --------------------------------------------------------------- */

/* The receiver of signals; both pointers are borrowed until the environment is destroyed. */
struct signals {
    struct env *env; /* of env_uv */
    struct daemon *daemon;
};

/* From now on each signal is logged, SIGHUP reloads files, and some stop the daemon. s: borrowed
 * until the environment is destroyed. */
void signals_watch(struct signals *s);

/* ---- file descriptors ------------------------------------------------------------------------ */

/* The descriptors of the process are divided between the node's files and connections. Otherwise
 * idle connections could use them all, and the node would stop at its next snapshot. */
struct descriptors {
    uint32_t http_max;     /* connections of clients */
    uint32_t peer_max;     /* connections that other nodes open */
    uint32_t database_max; /* open ones, without `default`; at least 1 */
};

/* Computes the limits. limit: descriptors that the process may have. Returns 0, or ERR_INVALID if
 * there are too few; why contains the necessary number. No side effects. */
int descriptors_divide(uint64_t limit, struct descriptors *out, struct err_text *why) MUST_USE;
/* Raises the soft limit RLIMIT_NOFILE as far as the hard limit allows and the node can use it, then
 * computes the limits. Logs if clients get less than LIMIT_HTTP_CONNECTIONS. Call it before the
 * first connection. Returns like descriptors_divide. */
int descriptors_reserve(struct env *e, struct descriptors *out, struct err_text *why) MUST_USE;

/* ---- the machine ----------------------------------------------------------------------------- */

/* Fills out with the network interfaces, ordered by name. Returns their number, at most max. */
uint32_t host_info_interfaces(struct api_interface *out, uint32_t max);
/* Returns the current use of CPU and descriptors. Any thread. */
void host_info_usage(struct api_process_usage *out);
/* Returns the memory that this process may use, in bytes: that of the machine, or the limit of the
 * control group (cgroups(7)) or RLIMIT_DATA. 0: unknown. */
uint64_t host_info_memory_max(void);

#endif
