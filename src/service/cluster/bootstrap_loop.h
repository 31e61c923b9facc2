/* bootstrap_loop.h — creates a cluster with other nodes, or joins it if it exists
 * (reference/cluster.md, "Creating a cluster of several nodes").
 * Uses only the public headers of env and node. LOOP thread. */
#ifndef RQ_DAEMON_BOOT_H
#define RQ_DAEMON_BOOT_H

#include "search.h"

/* Contacts the nodes that s->disco looks up, or else those of -join. limit_ns: the time limit, unless
 * join_must_go_on; 0: none. Returns 0 when the node has a leader and its configured role; ERR_TIMEOUT;
 * or ERR_CANCELED. */
int bootstrap_loop_run(struct search *s, uint64_t limit_ns) MUST_USE;

#endif
