/* descriptors.h — divides the file descriptors of the process between the node's files and
 * connections. Otherwise idle connections could use all descriptors, and the node would stop at its
 * next snapshot. Called by main.c. */
#ifndef RQ_DAEMON_DESCRIPTORS_H
#define RQ_DAEMON_DESCRIPTORS_H

#include <rq/env.h>

struct descriptors {
    uint32_t http_max; /* connections of clients */
    uint32_t peer_max; /* connections that other nodes open */
};

/* Computes the limits. limit: descriptors that the process may have. Returns 0, or ERR_INVALID if
 * there are too few; why contains the necessary number. No side effects. */
int descriptors_divide(uint64_t limit, struct descriptors *out, struct err_text *why) MUST_USE;
/* Raises the soft limit RLIMIT_NOFILE as far as the hard limit allows and the node can use it, then
 * computes the limits. Logs if clients get less than LIMIT_HTTP_CONNECTIONS. Call it before the
 * first connection. Returns like descriptors_divide. */
int descriptors_reserve(struct env *e, struct descriptors *out, struct err_text *why) MUST_USE;

#endif
