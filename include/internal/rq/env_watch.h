/* env_watch.h — tells the LOOP that a disk or the standard error does not respond
 * (internals/runtime.md, "Operations that hang"). */
#ifndef RQ_ENV_WATCH_H
#define RQ_ENV_WATCH_H

#include <rq/env.h>

/* Names the files of the node: those whose path begins with one of the two texts. database_path may
 * be "". Call it before the first job. Without it, all files count as those of the node. */
void env_disk_watch(struct env *e, const char *dir, const char *database_path);
/* Returns how long an operation on a file of the node has been running, on any thread; 0: none is
 * known. Operations read no clock, so the time counts from the first or second call after the start
 * of the operation: call it regularly. The result is never too high. LOOP. */
uint64_t env_disk_wait_ns(struct env *e);
/* The same for all other files, such as those in a directory for backups. */
uint64_t env_other_disk_wait_ns(struct env *e);

enum { ENV_STALL_CHECK_MS = 100, ENV_STALL_MIN_MS = 1000 };
/* Returns true if a request of this age must fail, because what it needs has made no progress for
 * its whole timeout. stalled_ns is measured every ENV_STALL_CHECK_MS, and so misses up to two
 * intervals. A stall below ENV_STALL_MIN_MS is ordinary load. Pure. */
static inline bool env_stall_exceeds(uint64_t stalled_ns, uint64_t age_ns, uint64_t timeout_ms)
{
    const uint64_t stalled_ms = stalled_ns / ENV_MS_NS + 2 * ENV_STALL_CHECK_MS;

    return stalled_ms >= ENV_STALL_MIN_MS && stalled_ms >= timeout_ms &&
           age_ns / ENV_MS_NS >= timeout_ms;
}

/* Returns the number of log lines that the standard error has not accepted. Any thread. */
uint64_t env_log_dropped(struct env *e);
/* Returns for how long the write of a log line has been waiting; 0: none is. Any thread. */
uint64_t env_log_wait_ns(struct env *e);

#endif
