/* join.h — contacts other nodes: requests to join their cluster (daemon.md §3.3, P-1), or notifies
 * them for a bootstrap (§3.5). Uses only the public headers of env and node, so it runs in any
 * environment. LOOP thread. */
#ifndef RQ_DAEMON_JOIN_H
#define RQ_DAEMON_JOIN_H

#include <rq/node.h>

struct join;

enum join_purpose {
    JOIN_MEMBER,  /* until one request succeeds */
    JOIN_NOTIFY,  /* notify all nodes */
    JOIN_RESERVE, /* request a reservation of all nodes (node_reserve) */
};
struct join_config {
    enum join_purpose purpose;
    /* Borrowed until done() or join_cancel: Raft addresses "host:port", or URLs of HTTP APIs
     * "http://host:port". */
    const char *const *addrs;
    uint32_t count;
    struct env *https; /* for https:// addresses; NULL: there are none */
    int64_t attempts;  /* passes over the list, for JOIN_MEMBER */
    int64_t interval_ns;
    uint64_t delay_ns; /* before the first pass */
    uint64_t connect_timeout_ms;
    bool anonymous; /* the requests have no credentials; used for a hint after a failure */
    /* There may be no cluster yet, and some nodes may not run: this is logged only if report is
     * set, and not as a failure. */
    bool creating, report;
};

/* done() is called exactly once, in a later turn, unless join_cancel is called before. addr: the
 * address that succeeded. JOIN_MEMBER: rc is ERR_DENIED if a node has refused the request,
 * ERR_REFUSED after other failures. For the other purposes, rc is the first error. */
int join_start(struct env *e, struct node *n, const struct join_config *config,
               void (*done)(void *ctx, int rc, const char *addr), void *ctx,
               struct join **out) MUST_USE;
/* Returns "host[:port]" of an element of join_config.addrs, borrowed from it. */
struct slice join_authority(const char *addr);
/* Returns true if the node must not exit when its time for joining is over: it is receiving data
 * from a leader, or it is a member whose vote the others may need. */
bool join_must_go_on(const struct node *n);
/* Returns true if the node is a member at its present address, and knows a leader.
 * With `as_voter` it must have its vote, unless it was demoted. */
bool join_is_complete(const struct node *n, bool as_voter);
/* done() will not be called. j may be NULL. Call it before the node is stopped. */
void join_cancel(struct join *j);

#endif
