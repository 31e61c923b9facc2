/* leader.h — the present leader, and its planned replacement (internals/cluster.md, "Planned stops").
 * LOOP. */
#ifndef RQ_NODE_LEADER_H
#define RQ_NODE_LEADER_H

#include <rq/node.h>

/* Returns the node_http_address of any member. */
static inline uint32_t node_http_address_of(raft_id id)
{
    return (uint32_t)(id >> 32);
}
/* Returns the node_http_address of the leader; 0: this node knows none. */
uint32_t node_leader_http_address(const struct node *n);
/* Returns true if the leader has just given up its leadership. Requests wait for the next one. */
bool node_awaits_successor(const struct node *n);
/* Before or during node_stop: it waits neither for transactions nor for requests of other nodes. */
void node_stop_skip_waits(struct node *n);

#endif
