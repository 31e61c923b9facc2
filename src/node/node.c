/* node.c — creates and destroys a node. The daemon owns it; the API and the services call it.
 *
 *   OPENING ─► OPEN ─► STOPPING ─► STOPPED
 *      └──────────────────▲
 *
 * Only an open node steps Raft and accepts requests. A failed start stays in OPENING until its
 * owner stops it. When STOPPED is reported, every accepted request has ended, no job is running,
 * and the lock of the data directory is released. */
#include "node_root_int.h"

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
        rc = copy_text(n->start->raft_bind, sizeof(n->start->raft_bind), config->raft_bind,
                       "Raft address", why);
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
        n->start->initial_members = *config->initial_members;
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
        .start_id = n->start_id,
        .name = n->name,
        .raft_addr = n->raft_addr,
        .api_url = n->api_url,
        .version = n->version,
        .sqlite = sqlite_build(n),
    };
    return peer_set_create(n->env, &config, &self, &node_peer_events, n, &n->peers);
}

static void ids_choose(struct node *n)
{
    n->id = wire_member_id(slice_str(n->name));
    do
        n->store_id = env_random_u64(n->env);
    while (n->store_id == 0);
    n->start_id = n->store_id; /* the data directory replaces only the store id */
    do
        n->cluster_id = env_random_u64(n->env); /* used if this node creates a cluster */
    while (n->cluster_id == 0);
}

static void node_free(struct node *n)
{
    node_health_destroy(n);
    if (n->default_db)
        database_free(n->default_db);
    node_parts_fini(n);
    catalog_fini(&n->catalog);
    if (n->peers)
        peer_set_destroy(n->peers);
    mem_free(LIST_ENTRY(n, struct node_root, node));
}

int node_create(struct env *e, const struct node_config *config,
                void (*opened)(void *ctx, int rc, const char *why), void *ctx, struct node **out,
                struct err_text *why)
{
    struct node_root *root = mem_zalloc(sizeof(*root) + node_parts_bytes());

    if (!root)
        return ERR_NOMEM;
    struct node *n = &root->node;
    n->env = e;
    n->events = &node_events_table;
    n->start = &root->start;
    n->stop = &root->stop;
    n->start->done = opened;
    n->start->ctx = ctx;
    int rc = copy_config(n, config, why);
    if (rc) {
        mem_free(root);
        return rc;
    }
    node_parts_init(n, root->parts);
    ids_choose(n);
    n->default_db = database_new(database_slot_new(n, catalog_add_default(&n->catalog)));
    rc = n->default_db ? node_health_create(n) : ERR_NOMEM;
    if (rc == 0)
        rc = create_peers(n);
    if (rc) {
        node_free(n);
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
    node_free(n);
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

const struct catalog *node_catalog(const struct node *n)
{
    static const struct catalog empty;

    return node_raft(n) ? &n->catalog : &empty;
}

void node_check(const struct node *n)
{
    if (!node_raft(n))
        return;
    replication_module_check(n);
    membership_module_check(n);
    request_module_check(n);
    ASSERT(n->view.snapshot_index <= n->saved.index);
    ASSERT(n->routed_index <= n->committed_index && n->routed_index <= n->catalog.index);
    ASSERT(n->committed_index <= n->view.commit_index);
    EACH_DATABASE (n, d) {
        write_module_check(d);
        read_index_check(d);
        snapshot_module_check(d);
    }
}
