/* leader.h — the destination of a request of kind WIRE_HTTP that only the leader can execute. LOOP. */
#ifndef RQ_NODE_LEADER_H
#define RQ_NODE_LEADER_H

#include <rq/node.h>

/* Returns the node_http_address of the leader; 0: this node knows none. */
uint32_t node_leader_http_address(const struct node *n);

#endif
