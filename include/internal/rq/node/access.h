/* access.h — the state of `default`, for oracles. Unlike node_status_get it reads no clock, so it can
 * also be called between two turns of the node's LOOP thread. */
#ifndef RQ_NODE_ACCESS_H
#define RQ_NODE_ACCESS_H

struct node;

/* Returns true while a load of `default` waits for a snapshot or for disk space. n: open. */
bool node_default_is_stalled(const struct node *n);

#endif
