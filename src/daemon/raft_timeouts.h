/* raft_timeouts.h — computes the timeouts of Raft from the flags
 * (reference/cluster.md, "Timeouts of Raft"). No side effects. */
#ifndef RQ_DAEMON_TIMING_H
#define RQ_DAEMON_TIMING_H

#include <rq/daemon/flags.h>

struct raft_timeouts { /* nanoseconds, with defaults */
    int64_t heartbeat, election, lease, commit, apply, snapshot_interval;
};
/* Returns 0, or ERR_INVALID with the text. */
int raft_timeouts_of(const struct flags *f, struct raft_timeouts *out,
                     struct err_text *why) MUST_USE;
/* Returns node_config.replication.delay_ms. All delays together stay below t->commit. */
uint32_t replication_delay_ms(const struct raft_timeouts *t);

#endif
