/* clock.h — the time according to the wall clocks of all members (internals/cluster.md, "Clocks").
 *
 * Code that deletes or expires something by its age asks here, because the clock of this node can
 * be wrong. Times are nanoseconds since 1970. LOOP only; the functions neither wait nor fail. */
#ifndef RQ_NODE_CLOCK_H
#define RQ_NODE_CLOCK_H

#include <rq/raft.h>

struct node;

enum {
    NODE_CLOCK_TOLERANCE_MS = 1000, /* a smaller difference or jump is not noticed */
    /* For this long after a clock has jumped, its former time may still be the right one. */
    NODE_CLOCK_SETTLE_MS = 10 * 60 * 1000,
};

/* The true time is in this range, unless a majority of the voters has had wrong clocks for
 * NODE_CLOCK_SETTLE_MS, or since this node started. Both ends can go back. */
struct node_time {
    /* For deciding that something is old. 0: too few voters have told their time lately. */
    int64_t earliest_ns;
    /* For the start of an age. If earliest_ns is 0, the latest of the clocks that are known. */
    int64_t latest_ns;
};
struct node_time node_time(const struct node *n);

/* Sets *ahead_ns to how far the clock of a member is ahead of this node's; negative: behind. The
 * error of the measurement is taken off, so the real difference is at least as large. Returns false
 * if the member has not told its time lately. */
bool node_clock_difference(const struct node *n, raft_id member, int64_t *ahead_ns);

#endif
