/* entry_cache.c — the newest log entries in memory, by index. Older entries are read from
 * log_store. Invariant: indexes are consecutive; the ring contains first .. first + count - 1. */
#include "replication_module_int.h"

/* A follower that is further behind gets its entries from the disk, many with each read. */
enum { ENTRIES_MAX = 12 * 1024 };
/* Entries that this node need not send are evicted above this fraction of bytes_max. */
enum { REPLICATED_DIVISOR = 32 };

struct log_entry *entry_cache_new_entry(size_t len)
{
    ASSERT(len <= LIMIT_ENTRY_BYTES);
    struct log_entry *e = mem_alloc(sizeof(*e) + len);
    if (!e)
        return NULL;
    e->refs = 1;
    e->kind = RAFT_ENTRY_NORMAL;
    e->term = 0;
    e->of_writer = false;
    e->len = (uint32_t)len;
    return e;
}

struct log_entry *entry_cache_ref(struct log_entry *e)
{
    ASSERT(e->refs > 0);
    e->refs++;
    return e;
}

void entry_cache_unref(struct log_entry *e)
{
    if (!e)
        return;
    ASSERT(e->refs > 0);
    if (--e->refs == 0)
        mem_free(e);
}

void entry_cache_init(struct entry_cache *c, uint64_t next_index, uint64_t bytes_max)
{
    memset(c, 0, sizeof(*c));
    c->first = next_index;
    c->bytes_max = bytes_max;
}

void entry_cache_fini(struct entry_cache *c)
{
    entry_cache_truncate(c, c->first);
    mem_free(c->ring);
    mem_free(c->evicted_sizes);
    entry_cache_init(c, c->first, c->bytes_max);
}

static struct log_entry **cache_slot(const struct entry_cache *c, uint64_t index)
{
    ASSERT(c->cap > 0);
    ASSERT((c->cap & (c->cap - 1)) == 0);
    return &c->ring[index & (c->cap - 1)];
}

void entry_cache_reset(struct entry_cache *c, uint64_t next_index)
{
    entry_cache_truncate(c, c->first);
    ASSERT(c->bytes == 0);
    c->first = next_index;
    c->evicted_count = 0;
}

void entry_cache_truncate(struct entry_cache *c, uint64_t index)
{
    /* The log is truncated before the first cached entry: drop all entries. */
    if (index < c->first)
        entry_cache_reset(c, index);
    while (c->count && c->first + c->count > index) {
        struct log_entry *e = *cache_slot(c, c->first + c->count - 1);
        ASSERT(c->bytes >= e->len);
        c->bytes -= e->len;
        c->count--;
        entry_cache_unref(e);
    }
}

void entry_cache_push(struct entry_cache *c, struct log_entry *e)
{
    if (c->count == c->cap) {
        uint32_t cap = c->cap ? c->cap * 2 : 1024;
        struct log_entry **ring = mem_must_alloc(mem_array_bytes(cap, sizeof(*ring)));
        for (uint32_t i = 0; i < c->count; i++) {
            uint64_t index = c->first + i;
            ring[index & (cap - 1)] = *cache_slot(c, index);
        }
        mem_free(c->ring);
        c->ring = ring;
        c->cap = cap;
    }
    *cache_slot(c, c->first + c->count) = entry_cache_ref(e);
    c->count++;
    c->bytes += e->len;
}

struct log_entry *entry_cache_get(const struct entry_cache *c, uint64_t index)
{
    if (index < c->first || index - c->first >= c->count)
        return NULL;
    return *cache_slot(c, index);
}

bool entry_cache_size(const struct entry_cache *c, uint64_t index, uint32_t *bytes)
{
    const struct log_entry *e = entry_cache_get(c, index);

    ASSERT(c->evicted_count <= ENTRIES_MAX);
    if (!e && (index >= c->first || c->first - index > c->evicted_count))
        return false;
    *bytes = e ? e->len : c->evicted_sizes[index % ENTRIES_MAX];
    return true;
}

static bool cache_is_too_large(const struct entry_cache *c, uint64_t replicated_index)
{
    return c->count > ENTRIES_MAX || c->bytes > c->bytes_max ||
           (c->first <= replicated_index && c->bytes > c->bytes_max / REPLICATED_DIVISOR);
}

void entry_cache_evict(struct entry_cache *c, uint64_t keep_index, uint64_t replicated_index)
{
    c->evictable_index = keep_index;
    while (c->first <= keep_index && cache_is_too_large(c, replicated_index)) {
        ASSERT(c->count > 0);
        struct log_entry *e = *cache_slot(c, c->first);
        if (!c->evicted_sizes)
            c->evicted_sizes = mem_must_alloc(ENTRIES_MAX * sizeof(*c->evicted_sizes));
        c->evicted_sizes[c->first % ENTRIES_MAX] = e->len;
        c->evicted_count += c->evicted_count < ENTRIES_MAX;
        ASSERT(c->bytes >= e->len);
        c->bytes -= e->len;
        c->first++;
        c->count--;
        entry_cache_unref(e);
    }
}
