/* latency.c — records when entries were committed and how long the jobs of the log took, until the
 * values are read. The memory is bounded: if more commits wait to be applied than there are
 * samples, the newest sample also counts for all later commits, and their apply time looks longer
 * than it was. */
#include "replication_module_int.h"

void latency_on_commit(struct node *n, uint64_t index)
{
    struct latency_samples *c = &n->replication->latency;
    uint32_t at = (c->commit_head + c->commit_count) % NODE_COMMIT_SAMPLES;

    ASSERT(c->commit_count == 0 || index >= c->commits[c->commit_head].index);
    if (c->commit_count == NODE_COMMIT_SAMPLES) {
        at = (at + NODE_COMMIT_SAMPLES - 1) % NODE_COMMIT_SAMPLES;
    } else {
        c->commits[at].ns = env_now_ns(n->env);
        c->commit_count++;
    }
    c->commits[at].index = index;
}

uint64_t latency_commit_ns(struct node *n, uint64_t index)
{
    struct latency_samples *c = &n->replication->latency;

    while (c->commit_count && c->commits[c->commit_head].index < index) {
        c->commit_head = (c->commit_head + 1) % NODE_COMMIT_SAMPLES;
        c->commit_count--;
    }
    return c->commit_count ? c->commits[c->commit_head].ns : 0;
}

void latency_on_sync(struct node *n, uint64_t first, uint32_t count, uint64_t ns)
{
    struct latency_samples *c = &n->replication->latency;

    histogram_add(&c->times.log_sync, ns);
    c->syncs[c->sync_next].first = first;
    c->syncs[c->sync_next].end = first + count;
    c->syncs[c->sync_next].ns = ns;
    c->sync_next = (c->sync_next + 1) % NODE_SYNC_SAMPLES;
    if (c->fastest_sync_ns == 0 || ns < c->fastest_sync_ns)
        c->fastest_sync_ns = max_u64(ns, 1);
}

uint64_t latency_take_fastest_sync(struct node *n)
{
    const uint64_t ns = n->replication->latency.fastest_sync_ns;

    n->replication->latency.fastest_sync_ns = 0;
    return ns;
}

uint64_t latency_sync_ns(const struct node *n, uint64_t index)
{
    const struct latency_samples *c = &n->replication->latency;

    /* Newest first: an entry may have been written again. */
    for (uint32_t i = 1; i <= NODE_SYNC_SAMPLES; i++) {
        uint32_t at = (c->sync_next + NODE_SYNC_SAMPLES - i) % NODE_SYNC_SAMPLES;
        if (c->syncs[at].first <= index && index < c->syncs[at].end)
            return c->syncs[at].ns;
    }
    return 0;
}

struct node_times *latency_times(struct node *n)
{
    return &n->replication->latency.times;
}

const struct node_times *node_times_get(const struct node *n)
{
    return &n->replication->latency.times;
}
