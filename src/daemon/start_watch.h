/* start_watch.h — decides when the start of a node has ended for a service manager, whose user may
 * then restart the next node (internals/cluster.md, "Readiness"). LOOP thread. */
#ifndef RQ_DAEMON_START_WATCH_H
#define RQ_DAEMON_START_WATCH_H

#include <rq/node.h>

struct start_watch { /* zeroed at first */
    struct env *env;
    struct node *node; /* NULL: not watching */
    struct env_timer timer;
    uint64_t led_ns;             /* the last time at which the node had a leader */
    uint64_t term, commit_index; /* of the leader's last reply; term 0: none */
    void (*started)(void *ctx);
    void *ctx;
};

/* started() is called once, in a later turn: when the node has caught up, or has waited some
 * seconds for other nodes or for the operator. w must outlive the node. */
void start_watch_begin(struct start_watch *w, struct env *e, struct node *n,
                       void (*started)(void *ctx), void *ctx);
/* Call it before the node is stopped. started() will not be called. */
void start_watch_cancel(struct start_watch *w);

#endif
