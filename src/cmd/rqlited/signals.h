/* signals.h — the reaction of the daemon to signals (daemon.md §1.10). */
#ifndef RQ_DAEMON_SIGNALS_H
#define RQ_DAEMON_SIGNALS_H

#include "daemon.h"

/* The receiver of signals; both pointers are borrowed until the environment is destroyed. */
struct signals {
    struct env *env; /* of env_uv */
    struct daemon *daemon;
};

/* From now on each signal is logged, and some stop the daemon. s: borrowed until the environment is
 * destroyed. LOOP. */
void signals_watch(struct signals *s);

#endif
