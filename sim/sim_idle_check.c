/* sim_idle_check.c — checks the memory (N2) and the files (N3) of nodes without clients, at the end
 * of a run. */
#include "cluster/sim_operator.h"
#include "env/sim_mem.h"
#include "sim_tenant_model.h"
#include <fnmatch.h>
#include <rq/util/clamp.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long

struct idle_check {
    struct sim_server *server;
    struct node_status status;
    struct node_counters counters;
    uint32_t snapshots, segments; /* in the directory */
    bool log_excused;             /* it is longer than its bound, for a documented reason */
    bool awaits_expiry;           /* the only excess is transactions that hold a writer */
    bool
        has_stale_database; /* it is open without a transaction, or its files remain after a drop */
    uint32_t open_databases; /* without `default` */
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
    enum { FIXED_BYTES = 8 * 1024 * 1024, CONNECTION_BYTES = 200 * 1024 };
    const struct node_status *x = &c->status;
    uint64_t page_bytes = x->db.page_count * 4096;
    uint64_t max = FIXED_BYTES + (4 + x->readers.open) * (CONNECTION_BYTES + page_bytes) +
                   2 * x->log.cache_bytes + 2 * x->db.wal_bytes;

    idle_require(c, SIM_N2, "bytes of memory", sim_pool_live_bytes(host_pool(c->server->host)),
                 max);
    idle_require(c, SIM_N2, "bytes of requests", x->pending_bytes, 0);
    idle_require(c, SIM_N2, "read connections in use", x->readers.busy, 0);
}

/* The directory of a database has the same files as the data directory has for `default`. Returns true
 * if it may have further ones: what a crash has left stays until the database is opened again. */
static bool path_of_default(struct idle_check *c, const char *path, char *out, size_t cap)
{
    char *rest;

    (void)snprintf(out, cap, "%s", path);
    if (fnmatch("data/databases/0*/*", path, 0) != 0)
        return false;
    const uint64_t id = strtoull(path + strlen("data/databases/"), &rest, 16);
    const struct catalog_record *record = catalog_find_id(node_catalog(c->server->node), id);
    idle_require(c, SIM_L7, path, !record, 0);
    c->has_stale_database |= !record;
    (void)snprintf(out, cap, "data%s", rest);
    return record && !record->clean && host_incarnation(c->server->host) > 1;
}

static void databases_check(struct idle_check *c)
{
    const struct catalog *all = node_catalog(c->server->node);
    uint32_t open = 0;

    for (uint32_t i = 1; i < all->count; i++) /* `default` is never closed */
        open += all->by_id[i]->ctx != NULL;
    if (all->first_index)
        sim_evaluated(c->server->sim, SIM_L7);
    idle_require(c, SIM_L7, "open databases", open, c->counters.writers.held);
    c->has_stale_database |= open > c->counters.writers.held;
    c->open_databases = open;
}

/* The chunks of an interrupted load stay until further entries or another load follow. */
static void file_check(void *ctx, const char *path, uint64_t size)
{
    static const char *const permanent[] = {"data/lock",
                                            "data/owned",
                                            "data/format.[23]",
                                            "data/databases/catalog.[ab]",
                                            "data/db.sqlite",
                                            "data/db.sqlite-wal",
                                            "data/db.sqlite-shm",
                                            "data/db.sqlite-keys*",
                                            "data/db.sqlite-load[01]",
                                            "data/cdc/*.changes",
                                            "data/cdc/mark",
                                            "data/snapshot/0*.main*",
                                            "data/snapshot/0*.keys*",
                                            "data/snapshot/0*.load*",
                                            "data/snapshot/record.[ab]",
                                            "data/snapshot/journal",
                                            "data/raft/hard.[ab]",
                                            "data/raft/*.seg",
                                            "data/raft/spare.?",
                                            "data/raft/peers.info"};
    struct idle_check *c = ctx;
    bool known = fnmatch("data/*", path, 0) != 0;
    char plain[256];

    (void)size;
    known |= path_of_default(c, path, plain, sizeof(plain));
    for (size_t i = 0; i < sizeof(permanent) / sizeof(permanent[0]); i++)
        known = known || fnmatch(permanent[i], plain, 0) == 0;
    if (c->server->sim->upgrade.raised_index != 0 || c->server->release.skips)
        known = known || fnmatch("data/format.*", path, 0) == 0;
    /* On disk, it has changed pages until they reach the main file. */
    if (c->server->process->flags.on_disk || strcmp(path, plain) != 0)
        known = known || fnmatch("data/rqlite-temp-spill-*", plain, 0) == 0;
    /* With garbage in its header, or after damage, a file is no longer recognized as the node's. */
    if (c->server->sim->plan.disk.profile == SIM_DISK_WEIRD || sim_may_have_damage(c->server))
        known = known || fnmatch("data/db.sqlite.kept-*", plain, 0) == 0;
    idle_require(c, SIM_N3, path, !known, 0);
    c->segments += fnmatch("data/raft/*.seg", path, 0) == 0;
    c->snapshots += fnmatch("data/snapshot/0*.keys", path, 0) == 0;
}

/* The log is deleted in whole segments, after a snapshot. One batch can exceed their usual size. */
static void disk_check(struct idle_check *c)
{
    enum { ENTRY_BYTES_MIN = 32, EXTRA_PLACES = 2 };
    const struct sim_node_plan *p = c->server->plan;
    const struct node_status *x = &c->status;

    sim_disk_list(host_disk(c->server->host), false, file_check, c);
    idle_require(c, SIM_N3, "snapshots", c->snapshots, 1);
    /* After a failed snapshot, the node waits for as many new entries. */
    sim_bounds_note_snapshots(c->server, &c->counters);
    const uint64_t failed = c->server->failed_snapshots.index;
    const uint64_t since =
        max_u64(max_u64(failed, x->snapshot_index), c->counters.databases.saved_index);
    /* The threshold is multiplied by the number of databases that were open at the last check. */
    const uint64_t open_max =
        1 + min_u64(c->counters.databases.opened,
                    limits_complete(c->server->sim->plan.limits).open_databases + EXTRA_PLACES);
    const bool needs_none = open_max > 1 && x->db.changed_index <= x->snapshot_index;
    if (p->snapshot_entries && x->db.complete_index > since && !needs_none)
        idle_require(c, SIM_N3, "entries after the last snapshot or attempt",
                     x->db.complete_index - since, p->snapshot_entries * open_max);
    /* The archive keeps entries until they are uploaded; the next snapshot deletes them. After a
     * start, nothing is deleted until new trailing entries follow the snapshot of the start. */
    struct raft_view view;
    raft_view_get(node_raft(c->server->node), &view);
    const uint64_t max = 2 * p->snapshot_trailing + p->segment_bytes / ENTRY_BYTES_MIN;
    if (c->segments <= 2 + x->log.last_index - x->snapshot_index ||
        x->snapshot_index <= x->log.first_index + max ||
        x->snapshot_index <=
            x->log.first_index + x->log.oldest_segment_entries + p->snapshot_trailing)
        return;
    c->log_excused = c->counters.snapshots == 0 || c->server->sim->plan.services.archive ||
                     view.snapshot_index + p->snapshot_trailing > x->snapshot_index;
    if (!c->log_excused)
        idle_require(c, SIM_N3, "entries before the snapshot",
                     x->snapshot_index - x->log.first_index, max);
}

static void idle_inspect(struct env *e, void *ctx)
{
    struct idle_check *c = ctx;

    (void)e;
    node_status_get(c->server->node, &c->status);
    node_counters_get(c->server->node, &c->counters);
    memory_check(c);
    disk_check(c);
    databases_check(c);
    c->awaits_expiry = !c->excess.text[0] && c->counters.writers.held > 0;
    if (c->awaits_expiry)
        idle_require(c, SIM_L7, "transactions that hold a writer", c->counters.writers.held, 0);
}

static bool has_renamed_database_open(const struct sim_server *v)
{
    const struct sim_tenant_model *m = v->sim->tenants;
    const struct catalog *all = node_catalog(v->node);

    for (uint32_t i = 0; i < all->count; i++) {
        const struct sim_name *name = sim_name_find(v->sim, all->by_id[i]->database.name);
        if (!name || !all->by_id[i]->ctx)
            continue;
        for (const struct sim_database *d = m->databases; d < m->databases + m->count; d++)
            if (d->was_renamed && sim_name_may_be_of(name, d))
                return true;
    }
    return false;
}

static bool had_fault(const struct sim *s)
{
    for (int f = 0; f < SIM_FAMILY_COUNT; f++)
        if (sim_was_injected(s, (enum sim_family)f))
            return true;
    for (int f = 0; f < WORLD_FAULT_COUNT; f++)
        if (f != WORLD_FAULT_SWITCH && world_fault_count(s->world, (enum world_fault)f) > 0)
            return true;
    return false;
}

/* A node sends a ROLLBACK once. A fault, a full queue or a rename can keep it from the leader. */
static bool rollback_may_be_lost(const struct sim_server *leader)
{
    const struct sim *s = leader->sim;
    const struct limits *limits = &s->plan.limits;

    if (had_fault(s))
        return true;
    if (limits->pending_count || limits->pending_bytes || limits->peer_output_bytes)
        return true;
    return has_renamed_database_open(leader);
}

/* Returns true if a transaction that has yet to expire explains the excess. The program of
 * sim_page_client.c stops in the middle of one, but it uses only `default`. */
static bool expiry_is_awaited(struct sim *s, const struct idle_check *c)
{
    if (c->has_stale_database)
        return false;
    if (sim_skipped(s, SIM_SKIP_LEASE, s->page_client && c->open_databases == 0))
        return true;
    const bool may_be_only_holders = c->awaits_expiry || s->page_client;
    return sim_skipped(s, SIM_SKIP_ROLLBACK,
                       may_be_only_holders && rollback_may_be_lost(c->server));
}

/* A node also keeps a concurrent transaction until it expires if it has got it by a handover, or if
 * its database was dropped. Waiting for that would take too long. */
static void concurrent_check(void *ctx, const char *what, uint64_t used, uint64_t max)
{
    struct idle_check *c = ctx;
    struct sim *s = c->server->sim;

    (void)max;
    if (used == 0 || strcmp(what, "concurrent transactions") != 0)
        return;
    if (!sim_skipped(s, SIM_SKIP_CONCURRENT,
                     rollback_may_be_lost(c->server) || s->result->elections > 1 ||
                         (s->plan.all_concurrent && s->plan.tenant_count > 0)))
        idle_require(c, SIM_N2, what, used, 0);
}

/* The scrub opens one database after the other at a fixed period. Checks at a fixed period could
 * all miss the moments in which none is open. */
static uint64_t pause_ns(const struct sim *s)
{
    return (80 + prng_mix(s->plan.seed, world_now_ns(s->world)) % 100) * ENV_MS_NS;
}

/* Within WAIT_S, abandoned streams and results expire (LIMIT_PARTS_STALL_MS), and a snapshot that is
 * due is taken. The scrub may have a database open just then, so the verdict is that of the last check
 * without a stale database, if there was one within RECENT_S. */
void sim_bounds_check_idle(struct sim *s)
{
    enum { WAIT_S = 90, RECENT_S = 3, LONG_WAIT_S = WAIT_S + LIMIT_TRANSACTION_MS / 1000 };
    const uint64_t began_ns = world_now_ns(s->world);
    unsigned wait_s = WAIT_S;
    struct idle_check judged = {.server = NULL};
    uint64_t judged_until_ns = 0;

    for (uint32_t i = 0; i < s->plan.node_count && !s->result->violated;) {
        struct idle_check c = {.server = &s->servers[i]};
        if (c.server->open)
            (void)host_call(c.server->host, idle_inspect, &c);
        if (c.server->open && !c.excess.text[0])
            node_usage(c.server->node, concurrent_check, &c);
        sim_evaluated(s, SIM_N3);
        (void)sim_skipped(s, SIM_SKIP_LOG_LENGTH, c.log_excused && !c.excess.text[0]);
        const uint64_t now_ns = world_now_ns(s->world);
        if (!c.has_stale_database || c.server != judged.server || now_ns > judged_until_ns) {
            judged = c;
            judged_until_ns = now_ns + RECENT_S * ENV_S_NS;
        }
        if (!c.excess.text[0])
            i++;
        else if (now_ns - began_ns < wait_s * ENV_S_NS)
            (void)sim_go(s, pause_ns(s), NULL);
        else if (wait_s == WAIT_S && expiry_is_awaited(s, &judged))
            wait_s = LONG_WAIT_S;
        else
            sim_violate(s, judged.oracle, "%s, %u s after the last request: %s", c.server->name,
                        wait_s, judged.excess.text);
    }
}
