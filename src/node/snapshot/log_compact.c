/* log_compact.c — deletes log entries up to the saved index (thesis §5.1). Some entries
 * before that index are kept, so that a follower that is slightly behind needs no snapshot. */
#include "snapshot_module_int.h"

/* The size of entries that the cache does not know is estimated by the average. */
static uint64_t trailing_start(const struct node *n, uint64_t stored_index, uint64_t bytes_max)
{
    const struct log_store_stat *s = log_writer_stat(n);
    uint64_t keep = n->config.snapshot.trailing, bytes = 0;
    uint64_t index = stored_index > keep ? stored_index - keep : 0;
    ASSERT(s->first_index <= s->last_index + 1);
    uint64_t average = s->disk_bytes / (s->last_index - s->first_index + 2);

    for (uint64_t i = stored_index; i > index; i--) {
        uint32_t size;
        bytes += log_cache_size(n, i, &size) ? size : average;
        if (bytes > bytes_max)
            return i;
    }
    return index;
}

uint64_t log_compact_default_index(const struct node *n, uint64_t stored_index)
{
    return trailing_start(n, stored_index, n->config.limits.log_trailing_bytes);
}

/* Returns the index up to which the files of the log may be deleted (node_export_keep).
 * The size of entries is estimated by the average. If it is far too low, nothing is kept. */
static uint64_t files_limit(const struct node *n, uint64_t index)
{
    const struct node_export *x = &n->snapshot->segment;
    const struct log_store_stat *s = log_writer_stat(n);

    if (x->keep_index >= index || s->disk_bytes / 2 >= x->keep_bytes)
        return index;
    uint64_t count = x->keep_bytes / (1 + s->disk_bytes / (s->last_index - s->first_index + 2));
    return index - x->keep_index > count ? index - count : x->keep_index;
}

void log_compact(struct node *n, uint64_t index)
{
    index = min_u64(index, min_u64(n->snapshot->catalog.durable_index, n->routed_index));
    if (index <= n->view.snapshot_index || raft_driver_is_shut_down(n) || node_resets_log(n))
        return;
    uint64_t term = raft_term_at(node_raft(n), index);
    ASSERT(term != 0);
    struct raft_in in = {.kind = RAFT_IN_SNAPSHOT,
                         .u.snapshot = {.index = index, .term = term, .installed = false}};
    int rc = raft_driver_step(n, &in);
    ASSERT(rc == 0);
    /* The log uses the term only if all entries are deleted. */
    log_writer_compact(n, files_limit(n, index), term);
}

/* A member with an equally full disk has no space to receive a snapshot. So its entries are kept as
 * long as it makes progress. */
void log_compact_for_space(struct node *n)
{
    enum { PROGRESS_MS = 10000 };
    struct catch_up *c = &n->snapshot->catch_up;

    if (n->phase != NODE_OPEN || !disk_reserve_is_near(n))
        return;
    const struct disk_space space = disk_reserve_space(n);
    /* A node that cannot store or apply entries needs the space of the old ones. */
    bool blocked = log_writer_is_full(n) || space.blocks_entries;
    uint64_t keep_bytes = blocked ? 0 : space.reserve_bytes / 2;
    uint64_t index = trailing_start(n, n->saved.index, keep_bytes);
    uint64_t now_ns = env_now_ns(n->env);
    raft_driver_view_refresh(n);
    uint64_t replicated = n->view.role == RAFT_LEADER ? log_writer_replicated_index(n) : index;
    if (replicated != c->replicated_index || replicated >= index)
        c->replicated_ns = now_ns;
    c->replicated_index = replicated;
    bool keeps = replicated < index && now_ns - c->replicated_ns < PROGRESS_MS * ENV_MS_NS;
    log_compact(n, keeps ? replicated : index);
}
