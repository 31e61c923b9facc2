/* role.h — makes a voter of a read replica, or the reverse (reference/cluster.md, "Read replicas").
 * LOOP. */
#ifndef RQ_NODE_ROLE_H
#define RQ_NODE_ROLE_H

#include <rq/node.h>

/* On the leader, gives a member its vote or takes it away. The request is not forwarded.
 *   name  borrowed for the call
 *   done  called exactly once, possibly before this returns
 *         0: the member has that role, possibly from an earlier call
 *         ERR_LEADERSHIP_LOST, ERR_TIMEOUT, ERR_CANCELED: the role may still change
 *         any other error, of which `why` has the details: nothing has changed */
void node_role_change(struct node *n, struct slice name, bool votes, uint64_t timeout_ms,
                      void (*done)(void *ctx, int rc, const char *why), void *ctx);

#endif
