/* join.h — contacts other nodes: requests to join their cluster (reference/cluster.md, "Joining"), or
 * notifies them for a bootstrap. Uses only the public headers of env and node,
 * so it runs in any environment. LOOP thread. */
#ifndef RQ_DAEMON_JOIN_H
#define RQ_DAEMON_JOIN_H

#include "search.h"

/* An address is a Raft address "host:port", or the URL of an HTTP API "http://host:port". */
struct join {
    const struct search *search;
    struct watch *watch; /* may be NULL */
    /* There may be no cluster yet, and some nodes may not run: this is logged only if report is
     * set, and not as a failure. */
    bool creating, report;
    bool was_refused; /* a result: a node has replied with a permanent error */
};

/* These log their failures, and may also return ERR_CANCELED. */

/* Asks one address after the other until the node is a member, in at most `passes` passes over the list.
 * Returns 0, or ERR_REFUSED if no request has succeeded. */
int join_cluster(struct join *j, const char *const *addrs, uint32_t count, int64_t passes) MUST_USE;
/* Sends a notice to each address. Returns 0 or the first error. */
int join_notify(struct join *j, const char *const *addrs, uint32_t count) MUST_USE;
/* Returns as node_reserve. */
int join_reserve(struct join *j, const char *addr) MUST_USE;

/* Returns "host[:port]" of an address, borrowed from it. */
struct slice join_authority(const char *addr);
/* Returns true if the node must not exit when its time for joining is over: it is receiving data
 * from a leader, or it is a member whose vote the others may need. */
bool join_must_go_on(const struct node *n);
/* Returns true if the node is a member at its present address, and knows a leader.
 * With `as_voter` it must have its vote, unless it was demoted. */
bool join_is_complete(const struct node *n, bool as_voter);

#endif
