/* version.h — the cluster version, which says what may be written (docs/reference/versions.md).
 * LOOP, unless stated otherwise. */
#ifndef RQ_NODE_VERSION_H
#define RQ_NODE_VERSION_H

#include <rq/node.h>

/* Returns the highest cluster version that this node knows to be committed, but at least the lowest
 * supported one. Formats up to this version may be stored, and sent on any connection. The value
 * never falls while the node runs. After a start it is that of the stored catalog, until a leader
 * reports its commit index. Any lane. */
uint32_t node_cluster_version(const struct node *n);

/* The remedy for a running cluster whose version is below CLUSTER_VERSION_MIN. */
#define CLUSTER_VERSION_REMEDY                                                                     \
    "run all nodes with release 1.3 and confirm it with `.upgrade 2`; or stop all nodes, and "     \
    "then start them with this release"

/* The encode_options that release 1.3 knows, and the one for errors=v1, its only form. It would ignore any other, so a request that has one is not
 * sent to such a node, and fails with ERR_NOT_READY and this text. */
enum { NODE_ENCODE_OPTIONS_1_3 = 0x5FF };
#define NODE_NEWER_OPTION_TEXT                                                                     \
    "the node that must execute this request runs a release without exact_values and "             \
    "errors=v2: finish the upgrade, or omit that parameter"

/* Raise the cluster version to o->version, through the leader. o: borrowed for the call.
 *   returns  0: done() is called exactly once; otherwise nothing was started: ERR_NOT_READY,
 *            ERR_NO_LEADER, ERR_REFUSED, ERR_RESET, ERR_FULL, ERR_NOMEM
 *   done     0: the cluster has that version, possibly from an earlier call
 *            ERR_VERSION: nothing has changed, because a member does not support the version or has
 *            not replied, or the cluster has a higher one; `why` has the details
 *            ERR_DENIED: nothing has changed
 *            another error: the version may still rise; the call can be repeated */
int node_upgrade(struct node *n, const struct node_member_request *o,
                 void (*done)(void *ctx, int rc, const char *why), void *ctx) MUST_USE;

#endif
