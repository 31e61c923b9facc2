/* node.c — creates and destroys a node. The daemon owns it; the API and the services call it.
 *
 *   OPENING ─► OPEN ─► STOPPING ─► STOPPED
 *      └──────────────────▲
 *
 * Only an open node steps Raft and accepts requests. A failed start stays in OPENING until its
 * owner stops it. When STOPPED is reported, every accepted request has ended, no job is running,
 * and the lock of the data directory is released. */
#include "node_int.h"

enum {
    DEFAULT_APPEND_COUNT = 1024,
    DEFAULT_APPEND_BYTES = 1024 * 1024,
    DEFAULT_WINDOW_MSGS = 16,
    DEFAULT_WINDOW_BYTES = 4 * 1024 * 1024,
    DEFAULT_SEGMENT_BYTES = 16 * 1024 * 1024,
    DEFAULT_LEASE_MS = 500,
    DEFAULT_CONNECT_MS = 30 * 1000,
};

#define DEFAULT_TO(field, value) ((field) = (field) ? (field) : (value))

static int copy_text(char *dst, size_t cap, const char *src, const char *what, struct err_text *why)
{
    if (!src || !*src || strlen(src) >= cap)
        return err_set(why, ERR_INVALID, "%s is missing or longer than %zu bytes", what, cap - 1);
    memcpy(dst, src, strlen(src) + 1);
    return 0;
}

static int copy_config(struct node *n, const struct node_config *config, struct err_text *why)
{
    n->config = *config;
    int rc = copy_text(n->name, sizeof(n->name), config->name, "node ID", why);
    if (!rc)
        rc = copy_text(n->dir, sizeof(n->dir), config->dir, "data directory", why);
    if (!rc)
        rc = copy_text(n->raft_bind, sizeof(n->raft_bind), config->raft_bind, "Raft address", why);
    if (!rc)
        rc = copy_text(n->raft_addr, sizeof(n->raft_addr), config->raft_addr,
                       "advertised Raft address", why);
    if (!rc && config->api_url && config->api_url[0] != '\0')
        rc = copy_text(n->api_url, sizeof(n->api_url), config->api_url, "API address", why);
    if (!rc)
        rc = copy_text(n->version, sizeof(n->version), config->version, "version", why);
    if (rc)
        return rc;
    if (config->initial_members)
        n->initial_members = *config->initial_members;
    if (config->db.path && (!config->db.path[0] || strlen(config->db.path) >= DB_PATH_MAX))
        return err_set(why, ERR_INVALID, "database path is missing or longer than %d bytes",
                       DB_PATH_MAX - 1);
    struct node_config *c = &n->config;
    c->db.limits = c->limits = limits_complete(c->limits);
    if (c->db.memory.limit == 0)
        c->db.memory = mem_plan_of(0);
    DEFAULT_TO(c->replication.append_count_max, DEFAULT_APPEND_COUNT);
    DEFAULT_TO(c->replication.append_bytes_max, DEFAULT_APPEND_BYTES);
    DEFAULT_TO(c->replication.window_msgs, DEFAULT_WINDOW_MSGS);
    DEFAULT_TO(c->replication.window_bytes, DEFAULT_WINDOW_BYTES);
    if (c->replication.versions.max == 0)
        c->replication.versions = version_range_of_build();
    ASSERT(c->replication.versions.max < CLUSTER_VERSION_SLOTS);
    DEFAULT_TO(c->segment_bytes, DEFAULT_SEGMENT_BYTES);
    DEFAULT_TO(c->entry_cache_bytes, LIMIT_ENTRY_CACHE_BYTES);
    DEFAULT_TO(c->lease_timeout_ms, DEFAULT_LEASE_MS);
    DEFAULT_TO(c->peers.connect_timeout_ms, DEFAULT_CONNECT_MS);
    DEFAULT_TO(c->raft_log, NODE_RAFT_LOG_WARN);
    DEFAULT_TO(c->reader_count, 1);
    DEFAULT_TO(c->reader_jobs, c->reader_count);
    DEFAULT_TO(c->reader_long_jobs, c->reader_jobs);
    DEFAULT_TO(c->read_short_ms, LIMIT_READ_SHORT_MS);
    uint32_t at_work = c->reader_jobs + c->reader_long_jobs + 1; /* plus one for a health check */
    if (c->reader_count <= at_work)
        c->reader_count = at_work + 1;
    DEFAULT_TO(c->peers.accepted_max, LIMIT_PEER_CONNECTIONS);
    DEFAULT_TO(c->transaction.idle_ms, LIMIT_HOLDER_IDLE_MS);
    DEFAULT_TO(c->transaction.hold_ms, LIMIT_HOLDER_MS);
    DEFAULT_TO(c->transaction.abandoned_ms, LIMIT_TRANSACTION_MS);
    DEFAULT_TO(c->transaction.wait_ms, LIMIT_WRITER_WAIT_MS);
    DEFAULT_TO(c->unpublished_bytes, LIMIT_UNPUBLISHED_BYTES);
    DEFAULT_TO(c->part_bytes, LIMIT_PART_BYTES);
    DEFAULT_TO(c->load.chunk_bytes, LIMIT_LOAD_CHUNK_BYTES);
    DEFAULT_TO(c->load.text_bytes, node_load_text_bytes(c->db.budget));
    DEFAULT_TO(c->snapshot.entries, NODE_SNAPSHOT_ENTRIES);
    DEFAULT_TO(c->snapshot_chunk_bytes, NODE_CHUNK_BYTES);
    (void)err_set(
        &n->read.timeout_text, 0,
        "query timeout: it computed for more than %llu s; a request can set another limit "
        "with the parameter db_timeout",
        (unsigned long long)(c->read_timeout_ns / ENV_S_NS));
    if (c->heartbeat_timeout_ms < 5 || !c->codec)
        return err_set(why, ERR_INVALID, "the heartbeat timeout must be at least 5ms");
    return rc;
}

static int create_peers(struct node *n)
{
    const struct version_range versions = n->config.replication.versions;
    struct peer_config config = {
        .protocol_min = (uint16_t)(WIRE_PROTOCOL_OFFSET + versions.min),
        .protocol_max = (uint16_t)(WIRE_PROTOCOL_OFFSET + versions.max),
        .net = n->config.peers.net,
        .dial_timeout_ms = node_member_dial_ms(n),
        .backoff_min_ms = 20,
        .backoff_max_ms = 1000,
        .secrets = n->config.peers.secrets,
        .secret_is_optional = n->config.peers.secret_is_optional,
        .hello_timeout_ms = NODE_HANDSHAKE_MS,
        .idle_timeout_ms = 2000,
        .receiving_ms = (n->config.lease_timeout_ms + 4) / 5,
        .output_bytes_max = n->config.limits.peer_output_bytes,
        .accepted_max = n->config.peers.accepted_max,
    };
    struct peer_self self = {
        .id = n->id,
        .store_id = n->store_id,
        .start_id = n->replication.start_id,
        .name = n->name,
        .raft_addr = n->raft_addr,
        .api_url = n->api_url,
        .version = n->version,
        .sqlite = sqlite_build(n),
    };
    return peer_set_create(n->env, &config, &self, &node_peer_events, n, &n->peers);
}

static void init_state(struct node *n)
{
    list_init(&n->request.submitted);
    list_init(&n->read.confirming);
    list_init(&n->write.changes);
    list_init(&n->write.leases.waiting);
    concurrent_init(n);
    list_init(&n->request.due);
    log_route_init(n);
    database_pool_init(n);
    request_read_init(n);
    list_init(&n->dispatch.forwarded_replies);
    list_init(&n->forward.sent);
    read_index_init(n);
    request_retry_init(n);
    request_stall_init(n);
    statement_tables_init(&n->request.statements, n->config.db.memory.statement_tables);
    list_init(&n->membership.address_checks);
    list_init(&n->membership.rpcs);
    list_init(&n->forward.http.running);
    list_init(&n->dispatch.authorizing);
    log_writer_init(n);
    disk_reserve_init(n);
    sqlite_build_init(n);
    cluster_conflict_init(n);
    member_change_init(n);
    succession_init(n);
    snapshot_module_create(n);
    n->membership.bootstrap.set.version = n->config.replication.versions.max;
    n->id = wire_member_id(slice_str(n->name));
    do
        n->store_id = env_random_u64(n->env);
    while (n->store_id == 0);
    n->replication.start_id = n->store_id; /* the data directory replaces only the store id */
    do
        n->cluster_id = env_random_u64(n->env); /* used if this node creates a cluster */
    while (n->cluster_id == 0);
}

int node_create(struct env *e, const struct node_config *config,
                void (*opened)(void *ctx, int rc, const char *why), void *ctx, struct node **out,
                struct err_text *why)
{
    struct node *n = mem_zalloc(sizeof(*n));

    if (!n)
        return ERR_NOMEM;
    n->env = e;
    n->events = &node_events_table;
    n->start.done = opened;
    n->start.ctx = ctx;
    int rc = copy_config(n, config, why);
    if (rc) {
        mem_free(n);
        return rc;
    }
    init_state(n);
    struct database_slot *slot = database_slot_new(n, catalog_add_default(&n->catalog));
    n->default_db = database_new(slot);
    n->write.propose_bytes = mem_alloc(RAFT_ENTRIES_PER_STEP * sizeof(*n->write.propose_bytes));
    n->replication.incoming.confs =
        mem_alloc(RAFT_ENTRIES_PER_STEP * sizeof(*n->replication.incoming.confs));
    rc = n->default_db && n->write.propose_bytes && n->replication.incoming.confs
             ? node_health_create(n)
             : ERR_NOMEM;
    if (rc == 0)
        rc = create_peers(n);
    if (rc) {
        node_health_destroy(n);
        if (n->default_db)
            database_free(n->default_db);
        database_pool_fini(n);
        snapshot_module_destroy(n);
        mem_free(n->write.propose_bytes);
        mem_free(n->replication.incoming.confs);
        mem_free(n);
        return rc;
    }
    member_clock_start(n);
    speed_start(n);
    (void)node_open_start(n);
    *out = n;
    return 0;
}

void node_destroy(struct node *n)
{
    ASSERT(n->phase == NODE_STOPPED);
    ASSERT(n->loads.count == 0);
    ASSERT(n->membership.rpc_count == 0);
    ASSERT(n->membership.address_check_count == 0);
    ASSERT(!env_timer_armed(&n->replication.tick));
    node_health_destroy(n);
    message_send_fini(n);
    forwarded_reply_fini(n);
    database_free(n->default_db);
    statement_tables_fini(&n->request.statements);
    database_pool_fini(n);
    snapshot_module_destroy(n);
    log_writer_fini(n);
    entry_cache_fini(&n->replication.cache);
    ASSERT(n->request.table.live_count == 0);
    request_table_fini(&n->request.table);
    if (n->replication.raft)
        raft_destroy(n->replication.raft);
    peer_set_destroy(n->peers);
    mem_free(n->replication.conns);
    mem_free(n->write.propose_bytes);
    mem_free(n->replication.incoming.entries);
    mem_free(n->replication.incoming.meta);
    mem_free(n->replication.incoming.confs);
    mem_free(n);
}

void node_restored(struct node *n)
{
    n->config.awaits_restore = false;
}

const char *node_bound_addr(const struct node *n)
{
    return peer_set_bound_addr(n->peers);
}

struct db *node_database(const struct node *n)
{
    return n->default_db->db;
}

const struct raft *node_raft(const struct node *n)
{
    return n->replication.raft;
}

void node_on_applied(struct node *n, node_applied_fn *fn, void *ctx)
{
    n->on_applied = fn;
    n->on_applied_ctx = ctx;
}

const struct catalog *node_catalog(const struct node *n)
{
    static const struct catalog empty;

    return n->replication.raft ? &n->catalog : &empty;
}

static void database_check(const struct database *d)
{
    const struct list *proposed = &d->write.proposed;
    uint64_t index = 0;

    ASSERT(d->node->view.role == RAFT_LEADER || d->write.holder.transaction == 0);
    for (const struct list *l = proposed->next; l != proposed; l = l->next) {
        const struct request_pending *w = LIST_ENTRY(l, struct request_pending, link);
        ASSERT(w->index >= index && w->term != 0 && w->database == d);
        index = w->index;
    }
    read_index_check(d);
    snapshot_module_check(d);
}

void node_check(const struct node *n)
{
    if (!n->replication.raft)
        return;
    raft_check(n->replication.raft);
    ASSERT(list_empty(&n->membership.rpcs) == (n->membership.rpc_count == 0));
    ASSERT(n->replication.cache.first + n->replication.cache.count == n->view.last_index + 1);
    ASSERT(n->view.snapshot_index <= n->saved.index);
    ASSERT(n->routed_index <= n->route.target && n->routed_index <= n->catalog.index);
    ASSERT(n->route.target <= n->view.commit_index);
    ASSERT(n->replication.log.seq_stored <= n->replication.log.seq_pending);
    ASSERT(n->request.table.live_count + n->request.table.free_count == n->request.table.cap);

    EACH_DATABASE (n, d)
        database_check(d);
}
