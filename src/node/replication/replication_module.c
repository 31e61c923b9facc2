/* replication_module.c — creates and frees the state of this folder, opens its log, and reports both. */
#include "replication_module_int.h"

static void init(struct node *n, void *memory)
{
    n->replication = memory;
    n->replication->node = n;
    log_writer_init(n);
    sqlite_build_init(n);
}

static void fini(struct node *n)
{
    struct replication_module *m = n->replication;

    ASSERT(!env_timer_armed(&m->tick));
    message_send_fini(n);
    log_writer_fini(n);
    entry_cache_fini(&m->cache);
    if (m->raft)
        raft_destroy(m->raft);
    mem_free(m->conns);
    mem_free(m->incoming.entries);
    mem_free(m->incoming.meta);
}

const struct node_part replication_node_part = {
    .bytes = sizeof(struct replication_module), .init = init, .fini = fini};

int replication_log_open(struct node *n, const struct log_store_config *config,
                         int (*visit)(void *ctx, uint64_t index, const struct wire_entry *e),
                         struct log_store_recovered *recovered, struct err_text *why)
{
    return log_store_open(n->env, config, n->store_id, visit, n, recovered,
                          &n->replication->log_store, why);
}

struct log_store *replication_log_store(struct node *n)
{
    return n->replication->log_store;
}

void replication_log_close(struct node *n)
{
    ASSERT(!log_writer_is_busy(n));
    if (n->replication->log_store)
        log_store_close(n->replication->log_store);
    n->replication->log_store = NULL;
}

_Atomic uint64_t *replication_start_index_follow(struct node *n, uint64_t last_index)
{
    n->replication->start_index = last_index;
    return &n->replication->start_index;
}

void replication_log_restart(struct node *n, uint64_t index, uint64_t conf_index,
                             const struct wire_conf *conf)
{
    entry_cache_reset(&n->replication->cache, index + 1);
    n->replication->confs.count = 0;
    conf_list_push(n, conf_index, conf);
    cluster_version_truncate(n, 1);
    cluster_version_note(n, index, conf->version);
}

bool replication_module_has_jobs(const struct node *n)
{
    for (uint32_t i = 0; i < n->replication->link_count; i++)
        if (n->replication->links[i].load.busy)
            return true;
    return log_writer_is_busy(n);
}

void replication_module_check(const struct node *n)
{
    const struct replication_module *m = n->replication;

    raft_check(m->raft);
    ASSERT(m->cache.first + m->cache.count == n->view.last_index + 1);
    ASSERT(m->log.seq_stored <= m->log.seq_pending);
}

void replication_module_status(const struct node *n, struct node_status *out)
{
    const struct log_store_stat *stat = &n->replication->log.stat;

    out->shutdown = n->replication->stopped;
    out->log.first_index = stat->first_index;
    out->log.oldest_segment_entries = stat->oldest_segment_entries;
    out->log.last_index = stat->last_index;
    out->log.durable_index = n->view.durable_index;
    out->log.disk_bytes = stat->disk_bytes;
    out->log.sync_count = stat->sync_count;
    out->log.cache_bytes = n->replication->cache.bytes;
}
