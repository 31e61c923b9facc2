/* sim_bounds.c — draws small limits for a seed, and checks that queues, buffers, memory (N2) and
 * files (N3) stay within their bounds. The server reports its queues and buffers itself
 * (node_usage, api_usage). */
#include "env/sim_mem.h"
#include "sim_int.h"
#include <fnmatch.h>
#include <string.h>

#define ULL unsigned long long

/* ---- small limits ---------------------------------------------------------------------------- */

/* Returns 0, the default, in about half of the cases. */
static uint32_t small(struct prng *r, uint32_t least, uint32_t most)
{
    uint32_t value = (uint32_t)prng_range(r, least, prng_range(r, least, most));

    return prng_chance_ppm(r, 450000) ? value : 0;
}

/* Each limit leaves room for the largest request of a client, if it is alone. */
static void limits_draw(struct limits *l, struct prng *r)
{
    l->http_header_bytes = small(r, 2000, 4000);
    l->http_body_bytes = small(r, 4000, 16000);
    l->http_input_bytes = small(r, 1, 20000);
    l->http_input_small_bytes = small(r, 12000, 20000);
    l->http_waiting_bytes = small(r, 1, 2000);
    l->http_output_bytes = small(r, 1, 4000);
    l->http_refusals = small(r, 1, 2);
    l->streams = small(r, 2, 6);
    l->stream_texts = small(r, 2, 3);
    l->transaction_bytes = small(r, 200, 2000);
    l->transactions_bytes = small(r, 200, 2000);
    l->hrana_answer_bytes = small(r, 1000, 8000);
    l->queue_bytes = small(r, 1, 1000);
    l->queue_batch_bytes = small(r, 1, 500);
    l->queue_blocked_count = small(r, 1, 2);
    l->pending_count = small(r, LIMIT_LOAD_WINDOW, 8);
    l->pending_bytes = small(r, 4000, 8000);
    l->result_bytes = small(r, 12000, 20000);
    l->backups = small(r, 1, 2);
    l->held_wal_bytes = small(r, 1, 100000);
    l->peer_output_bytes = small(r, 500, 30000);
    l->log_trailing_bytes = small(r, 1, 20000);
    l->load_bytes_since_snapshot = small(r, 1, 20000);
    l->load_ahead_bytes = l->load_bytes_since_snapshot ? small(r, 20000, 40000) : 0;
    l->temp_memory_bytes = small(r, 1, 20000);
}

/* The storage cases need responses to their requests, so they keep the defaults. */
void sim_bounds_draw(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->seed, 0x626f756e64U));
    p->stream_idle_ms = (uint32_t)prng_range(&r, 200, 1500);
    p->limits.keys_count = prng_chance_ppm(&r, 200000) ? prng_range(&r, 1, 2) : 0;
    if (p->storage_case != SIM_STORAGE_CASE_NONE || prng_chance_ppm(&r, 200000))
        return;
    limits_draw(&p->limits, &r);
    p->connection_max = small(&r, 5, 12);
    p->transaction_max = small(&r, 1, 4);
    p->queue_capacity = small(&r, 1, 4);
    p->queue_batch_size = small(&r, 1, 4);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        struct sim_node_plan *n = &p->nodes[i];
        if (p->limits.pending_bytes)
            n->load_chunk_bytes = 700;
        if (p->limits.result_bytes && n->part_bytes == 0)
            n->part_bytes = 4000;
    }
}

void sim_bounds_configure_api(const struct sim_plan *p, struct api_config *c)
{
    c->limits = p->limits;
    c->limits.stream_idle_ms = c->transactions.idle_ms = p->stream_idle_ms;
    c->connection_max = p->connection_max;
    c->transactions.open_max = p->transaction_max;
    c->queue.capacity = p->queue_capacity ? p->queue_capacity : 64;
    c->queue.batch_size = p->queue_batch_size ? p->queue_batch_size : 8;
}

/* ---- N2 -------------------------------------------------------------------------------------- */

static void usage_check(void *ctx, const char *what, uint64_t used, uint64_t max)
{
    const struct sim_server *v = ctx;

    if (used > max)
        sim_violate(v->sim, SIM_N2, "%s: %s: %llu, at most %llu are allowed", v->name, what,
                    (ULL)used, (ULL)max);
}

void sim_bounds_inspect(struct sim *s, struct sim_server *v)
{
    if (!v->open)
        return;
    sim_evaluated(s, SIM_N2);
    node_usage(v->node, usage_check, v);
    api_usage(v->api, usage_check, v);
}

/* ---- a node without clients ------------------------------------------------------------------ */

struct idle_check {
    struct sim_server *server;
    struct node_status status;
    struct node_counters counters;
    uint32_t snapshots; /* in the directory */
    enum sim_oracle oracle;
    struct err_text excess; /* "": none */
};

static void idle_require(struct idle_check *c, enum sim_oracle oracle, const char *what,
                         uint64_t used, uint64_t max)
{
    if (used <= max)
        return;
    c->oracle = oracle;
    (void)err_set(&c->excess, 0, "%s: %llu, at most %llu are allowed", what, (ULL)used, (ULL)max);
}

/* The fixed part is for tables and buffers. Each connection to SQLite may cache all pages. */
static void memory_check(struct idle_check *c)
{
    enum { FIXED_BYTES = 7 * 1024 * 1024, CONNECTION_BYTES = 200 * 1024 };
    const struct node_status *x = &c->status;
    uint64_t page_bytes = x->db.page_count * 4096;
    uint64_t max = FIXED_BYTES + (4 + x->readers.open) * (CONNECTION_BYTES + page_bytes) +
                   2 * x->cache_bytes + (c->server->plan->on_disk ? 0 : 2 * x->db.wal_bytes);

    idle_require(c, SIM_N2, "bytes of memory", sim_pool_live_bytes(host_pool(c->server->host)),
                 max);
    idle_require(c, SIM_N2, "bytes of requests", x->pending_bytes, 0);
    idle_require(c, SIM_N2, "read connections in use", x->readers.busy, 0);
}

/* The chunks of an interrupted load stay until further entries or another load follow. */
static void file_check(void *ctx, const char *path, uint64_t size)
{
    static const char *const permanent[] = {"data/lock",
                                            "data/owned",
                                            "data/db.sqlite",
                                            "data/db.sqlite-wal",
                                            "data/db.sqlite-shm",
                                            "data/db.sqlite-keys*",
                                            "data/db.sqlite-load[01]",
                                            "data/cdc/*.changes",
                                            "data/cdc/mark",
                                            "data/image/*.main*",
                                            "data/image/*.keys*",
                                            "data/image/*.load*",
                                            "data/image/record.[ab]",
                                            "data/image/cut",
                                            "data/raft/hard.[ab]",
                                            "data/raft/*.seg",
                                            "data/raft/spare.?",
                                            "data/raft/peers.info",
                                            "data/raft/forced",
                                            "data/raft/former"};
    struct idle_check *c = ctx;
    bool known = fnmatch("data/*", path, 0) != 0;

    (void)size;
    for (size_t i = 0; i < sizeof(permanent) / sizeof(permanent[0]); i++)
        known = known || fnmatch(permanent[i], path, 0) == 0;
    /* With garbage in its header, or after damage, a file is no longer recognized as the node's. */
    if (c->server->sim->plan.disk_profile == SIM_DISK_WEIRD || c->server->corrupted)
        known = known || fnmatch("data/db.sqlite.kept-*", path, 0) == 0;
    idle_require(c, SIM_N3, path, !known, 0);
    c->snapshots += fnmatch("data/image/*.keys", path, 0) == 0;
}

/* The log is deleted in whole segments, after a snapshot. */
static void disk_check(struct idle_check *c)
{
    enum { ENTRY_BYTES_MIN = 32 };
    const struct sim_node_plan *p = c->server->plan;
    const struct node_status *x = &c->status;

    sim_disk_list(host_disk(c->server->host), false, file_check, c);
    idle_require(c, SIM_N3, "snapshots", c->snapshots, 1);
    if (p->snapshot_entries)
        idle_require(c, SIM_N3, "entries after the snapshot",
                     x->db.complete_index - x->snapshot_index, p->snapshot_entries);
    /* The archive keeps entries until they are uploaded; the next snapshot deletes them. */
    if (c->counters.snapshots > 0 && !c->server->sim->plan.services.archive &&
        x->snapshot_index > x->log.first_index)
        idle_require(c, SIM_N3, "entries before the snapshot",
                     x->snapshot_index - x->log.first_index,
                     p->snapshot_trailing + p->segment_bytes / ENTRY_BYTES_MIN);
}

static void idle_inspect(struct env *e, void *ctx)
{
    struct idle_check *c = ctx;

    (void)e;
    node_status_get(c->server->node, &c->status);
    node_counters_get(c->server->node, &c->counters);
    memory_check(c);
    disk_check(c);
}

/* Abandoned transactions and results expire (LIMIT_PARTS_STALL_MS), and a snapshot may be due. */
void sim_bounds_check_idle(struct sim *s)
{
    enum { WAIT_S = 90 };
    uint64_t until_ns = world_now_ns(s->world) + WAIT_S * ENV_S_NS;

    for (uint32_t i = 0; i < s->plan.node_count && !s->result->violated;) {
        struct idle_check c = {.server = &s->servers[i]};
        if (c.server->open)
            (void)host_call(c.server->host, idle_inspect, &c);
        sim_evaluated(s, SIM_N3);
        if (!c.excess.text[0])
            i++;
        else if (world_now_ns(s->world) < until_ns)
            (void)sim_go(s, 130 * ENV_MS_NS, NULL);
        else
            sim_violate(s, c.oracle, "%s, %d s after the last request: %s", c.server->name, WAIT_S,
                        c.excess.text);
    }
}
