/* log_reader.c — reads entries back from disk in the LOG lane if they are no longer in memory: for
 * a follower that is far behind, or to replay the log after a start. Calls done() on the LOOP
 * thread. */
#include "replication_module_int.h"

enum { ENTRIES_FIRST_CAP = 64 };

static int entry_keep(void *ctx, uint64_t index, const struct wire_entry *entry)
{
    struct log_reader *l = ctx;

    ASSERT(index == l->first + l->count);
    if (l->count == l->cap) {
        uint32_t cap = l->cap ? l->cap * 2 : ENTRIES_FIRST_CAP;
        struct log_entry **grown =
            mem_realloc(l->entries, mem_array_bytes(cap, sizeof(struct log_entry *)));
        if (!grown)
            return ERR_NOMEM;
        l->entries = grown;
        l->cap = cap;
    }
    struct log_entry *e = entry_cache_new_entry(entry->payload.len);
    if (!e)
        return ERR_NOMEM;
    e->kind = entry->kind;
    e->term = entry->term;
    if (e->len)
        memcpy(e->payload, entry->payload.data, e->len);
    l->entries[l->count++] = e;
    return 0;
}

static void read_run(struct env_job *job)
{
    struct log_reader *l = LIST_ENTRY(job, struct log_reader, job);
    struct log_store *store = l->node->replication->log_store;

    if (l->optional)
        l->rc = log_store_inspect(store, l->first, l->count_max, l->bytes_max, entry_keep, l);
    else
        l->rc = log_store_read(store, l->first, l->count_max, l->bytes_max, entry_keep, l);
}

static void read_done(struct env_job *job)
{
    struct log_reader *l = LIST_ENTRY(job, struct log_reader, job);

    ASSERT(l->busy);
    ASSERT(l->count <= l->count_max);
    l->busy = false;
    if ((l->rc == ERR_IO || l->rc == ERR_CORRUPT) && !l->optional)
        env_halt(l->node->env, "the Raft log cannot be read back: stored data is damaged");
    l->done(l);
    l->node->events->job_ended(l->node);
}

void log_reader_start(struct log_reader *l, struct node *n, uint64_t first, uint32_t count_max,
                      size_t bytes_max)
{
    ASSERT(!l->busy);
    ASSERT(l->count == 0);
    l->node = n;
    l->first = first;
    l->count_max = count_max;
    l->bytes_max = bytes_max;
    l->busy = true;
    l->job.run = read_run;
    l->job.done = read_done;
    env_job_submit(n->env, ENV_LANE_LOG, &l->job);
}

/* The read ends before the first cached entry: from there on, the disk may still have entries that
 * a new leader has replaced. */
void log_reader_start_evicted(struct log_reader *l, struct node *n, uint64_t first, uint64_t last,
                              size_t bytes_max)
{
    enum { COUNT_MAX = 1024 };
    const uint64_t cached = n->replication->cache.first;
    const uint64_t count = (last < cached ? last + 1 : cached) - first;

    ASSERT(first <= last && first < cached);
    log_reader_free(l);
    log_reader_start(l, n, first, count < COUNT_MAX ? (uint32_t)count : COUNT_MAX, bytes_max);
}

void log_reader_free(struct log_reader *l)
{
    ASSERT(!l->busy);
    for (uint32_t i = 0; i < l->count; i++)
        entry_cache_unref(l->entries[i]);
    l->count = 0;
    mem_free(l->entries);
    l->entries = NULL;
    l->cap = 0;
}
