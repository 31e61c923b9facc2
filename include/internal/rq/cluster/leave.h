/* leave.h — removes this node from its cluster before it stops
 * (reference/cluster.md, "Leaving at a stop"). LOOP thread. */
#ifndef RQ_CLUSTER_LEAVE_H
#define RQ_CLUSTER_LEAVE_H

#include <rq/node.h>

/* user, password: of -join-as; user NULL: none; borrowed until done(). done() is called exactly
 * once, in a later turn. rc is 0 if the leader has removed this node, or if the node is the only
 * member. transfers: a leader first tries to transfer its leadership. */
int leave_start(struct env *e, struct node *n, const char *user, const char *password,
                bool transfers, void (*done)(void *ctx, int rc, const char *why),
                void *ctx) MUST_USE;

#endif
