/* speed.h — how fast the disks, links and processors of the members are
 * (internals/cluster.md, "Slow leaders").
 * LOOP only; the functions neither wait nor fail. */
#ifndef RQ_NODE_SPEED_H
#define RQ_NODE_SPEED_H

#include <rq/raft.h>
#include <rq/wire/speed.h>

struct node;

/* Within these limits nothing is called slow, however fast the other members are. */
enum { NODE_SLOW_DISK_MS = 20, NODE_SLOW_LINK_MS = 100, NODE_SLOW_CPU_PERMILLE = 200 };

static inline bool node_speed_lacks_cpu(const struct wire_speed *s)
{
    return s->is_often_late && s->cpu_permille > 0 && s->cpu_permille < NODE_SLOW_CPU_PERMILLE;
}

/* Returns what this node or another member has last measured about itself, borrowed until the end
 * of the callback. NULL: the member has sent nothing for two seconds. */
const struct wire_speed *node_speed(const struct node *n, raft_id member);

/* Returns how long each recent round trip to a member has at least taken, without the delays of
 * the two event loops. 0: also if nothing at all arrives from the member. */
uint32_t node_speed_link_ms(const struct node *n, raft_id member);

/* This node will stop soon. From now on, it asks the leader not to choose it as its successor. */
void node_decline_leadership(struct node *n);

#endif
