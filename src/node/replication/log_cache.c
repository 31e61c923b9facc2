/* log_cache.c — the newest entries of the log, as the other folders use them. entry_cache.c is the
 * container. */
#include "replication_module_int.h"

enum { RECOUNT_EVERY = 16 };

struct log_entry *log_cache_get(const struct node *n, uint64_t index)
{
    return entry_cache_get(&n->replication->cache, index);
}

bool log_cache_size(const struct node *n, uint64_t index, uint32_t *bytes)
{
    return entry_cache_size(&n->replication->cache, index, bytes);
}

uint64_t log_cache_first_index(const struct node *n)
{
    return n->replication->cache.first;
}

void log_cache_append(struct node *n, struct log_entry *e)
{
    entry_cache_push(&n->replication->cache, e);
}

void log_cache_limit(struct node *n, uint64_t bytes)
{
    n->replication->cache.bytes_max = min_u64(n->config.entry_cache_bytes, bytes);
}

/* Entries stay in the cache until they are committed and stored. */
void log_cache_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    const struct entry_cache *c = &n->replication->cache;
    const uint64_t end = c->first + c->count;
    /* The old entries are many, and a wrong counter stays wrong, so they are seldom added up. */
    const bool all = c->evictable_index < c->first + RECOUNT_EVERY || end % RECOUNT_EVERY == 0;
    uint64_t bytes = 0, kept = 0;

    for (uint64_t index = all ? c->first : c->evictable_index + 1; index < end; index++) {
        const struct log_entry *e = entry_cache_get(c, index);
        bytes += e->len;
        kept += index > c->evictable_index ? e->len : 0;
    }
    if (all)
        visit(ctx, "counted bytes of cached entries", c->bytes, bytes);
    visit(ctx, "bytes of cached entries", (all ? bytes : c->bytes) - kept, c->bytes_max);
}
