/* identity.h — the cluster and the term that a node is in (docs/internals/cluster.md). Unlike
 * node_status_get, these are cheap enough for each request. LOOP. */
#ifndef RQ_NODE_IDENTITY_H
#define RQ_NODE_IDENTITY_H

#include <rq/node.h>

uint64_t node_term(const struct node *n);       /* the latest that it knows */
uint64_t node_cluster_id(const struct node *n); /* 0: it is not open, or in no cluster yet */
/* Returns true if its cluster has this id, which is not 0, or has replaced that cluster. */
bool node_is_of_cluster(const struct node *n, uint64_t cluster_id);
/* Returns the cluster of which this one is only a copy; 0: none. A copy must not act in its place. */
uint64_t node_original_id(const struct node *n);
/* Returns why the node neither reads nor writes data: it has created a second cluster by mistake, or
 * has stopped (NODE_CONFLICT_STOPPED). NULL: neither. Borrowed until the end of the turn. */
const char *node_data_refusal(const struct node *n);
/* Returns ERR_NOT_RESTORED with `why` if the database could not be restored from its backup, as far
 * as this node knows; else 0. id 0: `default`. */
int node_database_refusal(const struct node *n, uint64_t id, struct err_text *why) MUST_USE;

#endif
