/* message_receive.c — decodes a Raft message of another node, validates its entries, and keeps them
 * during the step of Raft that may append them. */
#include "replication_module_int.h"

static int incoming_reserve(struct raft_driver_incoming *in)
{
    if (in->count < in->cap)
        return 0;
    uint32_t cap = in->cap ? in->cap * 2 : 256;
    void *entries = mem_realloc(in->entries, mem_array_bytes(cap, sizeof(struct log_entry *)));
    if (!entries)
        return ERR_NOMEM;
    in->entries = entries;
    void *meta = mem_realloc(in->meta, mem_array_bytes(cap, sizeof(struct raft_entry)));
    if (!meta)
        return ERR_NOMEM;
    in->meta = meta;
    in->cap = cap;
    return 0;
}

static int incoming_conf(struct node *n, const struct wire_entry *e, struct raft_entry *meta)
{
    struct wire_conf conf;

    if (n->replication->incoming.conf_count == RAFT_ENTRIES_PER_STEP)
        return ERR_PROTOCOL;
    int rc = wire_conf_get(e->payload, &conf);
    if (rc)
        return rc;
    if (conf.version > n->config.replication.versions.max)
        return ERR_VERSION;
    struct raft_conf *out = mem_alloc(sizeof(*out));
    if (!out)
        return ERR_NOMEM;
    n->replication->incoming.confs[n->replication->incoming.conf_count++] = out;
    wire_conf_to_raft(&conf, n->id, n->store_id, out);
    meta->conf = out;
    return 0;
}

static int incoming_visit(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct node *n = ctx;
    struct wire_cmd cmd;

    ASSERT(n->replication->incoming.conf_count <= n->replication->incoming.count);
    (void)index;
    if (incoming_reserve(&n->replication->incoming))
        return ERR_NOMEM;
    struct raft_entry *meta = &n->replication->incoming.meta[n->replication->incoming.count];
    memset(meta, 0, sizeof(*meta));
    meta->term = e->term;
    meta->kind = e->kind;
    meta->bytes = (uint32_t)e->payload.len;
    int rc = 0;
    if (e->kind == RAFT_ENTRY_CONF)
        rc = incoming_conf(n, e, meta);
    else if (e->kind == RAFT_ENTRY_NORMAL)
        rc = wire_cmd_open(e->payload, true, &cmd);
    if (rc)
        return rc;
    struct log_entry *copy = entry_cache_new_entry(e->payload.len);
    if (!copy)
        return ERR_NOMEM;
    copy->term = e->term;
    copy->kind = e->kind;
    if (copy->len)
        memcpy(copy->payload, e->payload.data, copy->len);
    n->replication->incoming.entries[n->replication->incoming.count++] = copy;
    return 0;
}

int message_receive_decode(struct node *n, struct slice body, struct raft_msg *m)
{
    ASSERT(n->replication->incoming.count == 0);
    memset(m, 0, sizeof(*m));
    return wire_raft_get(body, m, incoming_visit, n);
}

int message_receive_step(struct node *n, struct raft_msg *m)
{
    struct raft_in in = {.kind = RAFT_IN_MSG, .u.msg = m};

    n->replication->incoming.first = m->log_index + 1;
    m->entries = n->replication->incoming.meta;
    return raft_driver_step(n, &in);
}

void message_receive_end(struct node *n, const struct peer_conns_entry *from, int rc)
{
    if (rc == ERR_VERSION)
        env_log_limited(
            n->env, &n->replication->version.log_limit, ENV_LOG_ERROR, "cluster",
            "refusing log entries from %s, which need a newer release: upgrade this node",
            from->raft_addr);
    else if (rc)
        raft_logging_line(n, NODE_RAFT_LOG_ERROR, "ignoring a malformed message: error=\"%s\"",
                          err_text_of(rc));

    for (uint32_t i = 0; i < n->replication->incoming.count; i++)
        entry_cache_unref(n->replication->incoming.entries[i]);
    for (uint32_t i = 0; i < n->replication->incoming.conf_count; i++)
        mem_free(n->replication->incoming.confs[i]);
    n->replication->incoming.count = 0;
    n->replication->incoming.conf_count = 0;
}
