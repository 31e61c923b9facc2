/* node_usage.c — reports the size of each queue and buffer together with its bound (rq/node.h).
 * Sizes are computed from the elements. A counter that enforces a limit is also reported, with the
 * computed size as its bound, so that a wrong counter shows in either direction. */
#include "node_int.h"

void node_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    uint64_t lookup_jobs = 0;

    if (n->phase != NODE_OPEN)
        return;
    const uint64_t request_count = request_module_usage(n, visit, ctx);
    dispatch_module_usage(n, request_count, visit, ctx);
    EACH_DATABASE (n, d) {
        lookup_jobs += page_repair_job_count(d);
        wal_pace_usage(d, visit, ctx);
    }
    read_module_usage(n, lookup_jobs, NODE_LOADS + 1, visit, ctx);
    write_module_usage(n, visit, ctx);
    log_cache_usage(n, visit, ctx);
    peer_set_usage(n->peers, visit, ctx);
}
