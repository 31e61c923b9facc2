/* sim_cluster.c — creates the simulated hosts and runs the daemon on them, as main() of rqlited
 * does.
 *
 * boot() and everything that it starts is production code and allocates from the host's memory
 * pool. struct sim_server belongs to the simulator. It only stores pointers to the objects of the
 * current incarnation. */
#include "sim_operator.h"
#include "sim_peers.h"
#include <rq/util/assert.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CPU_COUNT = 2, STOP_LIMIT_S = 60 };

struct sim_server *sim_server_of(struct sim *s, const struct host *h)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].host == h)
            return &s->servers[i];
    return NULL;
}

struct sim_server *sim_leader(struct sim *s)
{
    struct sim_server *best = NULL;
    uint64_t best_term = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        const struct raft *r = v->node && v->open ? node_raft(v->node) : NULL;
        struct raft_view view;
        if (!r)
            continue;
        raft_view_get(r, &view);
        if (view.role == RAFT_LEADER && view.hard.term > best_term) {
            best = v;
            best_term = view.hard.term;
        }
    }
    return best;
}

/* ---- an extension with results that differ between nodes ------------------------------------- */

/* An allowed global: SQLite passes no context to an automatic extension. */
static struct world *current_world;

static void node_value(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    const struct host *h = world_host_running(current_world);

    (void)argc;
    (void)argv;
    sqlite3_result_int64(c, (sqlite3_int64)prng_mix(host_index(h), host_env_calls(h)));
}

static int extension_init(sqlite3 *conn, char **error, const sqlite3_api_routines *api)
{
    (void)error;
    (void)api;
    return sqlite3_create_function(conn, "node_value", 0, SQLITE_UTF8, NULL, node_value, NULL,
                                   NULL);
}

int sim_library_init(void)
{
    int rc = sim_sqlite_init();

    if (rc)
        return rc;
    return sqlite3_auto_extension((void (*)(void))extension_init) ? ERR_NOMEM : 0;
}

/* ---- the daemon on its host ------------------------------------------------------------------ */

static void on_applied(void *ctx, uint64_t id, uint64_t index, const struct db_entry *entries,
                       uint32_t count, const struct db_state *state)
{
    struct sim_server *v = ctx;

    sim_memory_on_applied(v, index);
    sim_databases_note_change(v->sim, id, state->changed_index);
    sim_raft_applied(v->sim, v, id, index, entries, count, state);
}

static struct version_range versions_of(const struct sim_server *v)
{
    struct version_range range = version_range_of_build();

    if (v->release.runs_newer)
        range.max = SIM_NEWER_VERSION;
    if (v->release.runs_newer && v->release.skips)
        range.min = SIM_NEWER_VERSION;
    return range;
}

/* Limits that have no flag. */
static void fill_config(void *ctx, struct node_config *c)
{
    const struct sim_server *v = ctx;
    const struct sim_node_plan *p = v->plan;

    c->db.statement_cache = p->statement_cache;
    c->db.cache_pages = p->cache_pages;
    c->db.wal_limit_bytes = p->wal_limit_bytes;
    c->db.delta_bytes = p->delta_bytes;
    c->limits = v->sim->plan.limits;
    c->unpublished_bytes = p->unpublished_bytes;
    c->db.build = v->build;
    c->replication.versions = versions_of(v);
    c->segment_bytes = p->segment_bytes;
    c->replication.append_count_max = p->append_count_max;
    c->replication.window_msgs = p->window_msgs;
    c->replication.delay_ms = p->delay_ms;
    c->entry_cache_bytes = p->entry_cache_bytes;
    c->reader_long_jobs = 1;
    c->read_short_ms = v->at % 2; /* 1: many reads count as long; 0: default */
    c->part_bytes = p->part_bytes;
    c->load.chunk_bytes = p->load_chunk_bytes;
    c->load.text_bytes = 1; /* compressed SQL text is always executed on a copy */
    if (v->at % 2)
        c->snapshot.scrub_ms = 5000;
    c->snapshot.trailing = p->snapshot_trailing;
    c->snapshot.wal_bytes = p->snapshot_wal_bytes;
    c->snapshot.interval_ms = p->snapshot_interval_ms;
    c->snapshot.postpones = c->limits.replay_bytes != 0;
    c->snapshot_chunk_bytes = 2048U << v->at % 4; /* small, so that transfers are interrupted */
    if (v->sim->plan.world.lane_delay_max_ns > 5 * ENV_MS_NS) /* each chunk waits for lanes */
        c->snapshot_chunk_bytes *= 16;
}

static void fill_api_config(void *ctx, struct api_config *c)
{
    const struct sim_server *v = ctx;

    sim_bounds_configure_api(&v->sim->plan, c);
}

static void on_clustered(struct sim_server *v)
{
    if (v->role == SIM_ROLE_INTRUDER)
        sim_violate(v->sim, SIM_A1, "%s has joined without the permission", v->name);
    v->was_member = true;
    if (!v->process->joins && v->sim->plan.node_count > 1)
        return;
    v->sim->result->families[SIM_FAMILY_MOVE] += v->moving;
    v->moving = v->rejoins = false;
}

static void on_changed(void *ctx, const struct daemon_parts *parts)
{
    struct sim_server *v = ctx;

    if (parts->node && !v->node && v->role == SIM_ROLE_MEMBER) {
        sim_raft_restarted(v->sim, v);
        node_on_applied(parts->node, on_applied, v);
    }
    if (parts->clustered && !v->clustered)
        on_clustered(v);
    v->api = parts->api;
    v->node = parts->node;
    v->open = parts->open;
    v->clustered = parts->clustered;
    v->stopping = parts->stopping;
    (void)snprintf(v->failure, sizeof(v->failure), "%s", parts->failure);
    v->sim->on.changed(v);
}

static void on_started(void *ctx)
{
    struct sim_server *v = ctx;

    ASSERT(v->open && !v->stopping);
    world_trace(v->sim->world, "%s tells its service manager that it has started", v->name);
}

static void destroy(struct env *e, void *ctx)
{
    struct sim_server *v = ctx;

    (void)e;
    if (!v->sim->on.may_exit(v)) {
        host_post(v->host, 5 * ENV_MS_NS, destroy, v);
        return;
    }
    daemon_destroy(v->daemon);
    sim_memory_end(v);
    v->daemon = NULL;
    host_exit(v->host);
}

static void on_finished(void *ctx, int status)
{
    struct sim_server *v = ctx;

    ASSERT((status != 0) == (v->failure[0] != '\0'));
    host_post(v->host, 0, destroy, v);
}

static void boot(struct env *e, void *ctx)
{
    struct sim_server *v = ctx;
    struct sim_process *p = v->process;

    sim_memory_begin(v);
    const struct daemon_config config = {
        .flags = &p->flags,
        .version = "v10.3.0",
        .working_dir = "",
        .cluster_version_max = versions_of(v).max,
        .facts = {.release = "1.2.0", .args = p->argv, .cpu_count = CPU_COUNT},
        .memory = p->memory.budget->plan,
        .budget = p->memory.budget,
        .observer = &p->observer};
    struct err_text why = {""};

    p->observer = (struct daemon_observer){fill_api_config, fill_config, on_changed, v, on_started};
    if (daemon_start(e, &config, on_finished, v, &v->daemon, &why) == 0)
        return;
    (void)snprintf(v->failure, sizeof(v->failure), "%s", why.text);
    sim_memory_end(v);
    host_exit(v->host);
}

uint64_t sim_server_io_errors(const struct sim_server *v)
{
    struct sim_disk_stat stat;

    sim_disk_stat(host_disk(v->host), &stat);
    return stat.count[SIM_DISK_EIO_WRITE] + stat.count[SIM_DISK_EIO_SYNC];
}

void sim_server_start(struct sim_server *v)
{
    struct sim_process *p = v->process;
    struct err_text why = {""};

    v->restart_at_ns = 0;
    if (host_up(v->host) || v->stays_down)
        return;
    if (v->role != SIM_ROLE_MEMBER) /* it may need to read a backup of the newer version */
        v->release.installs_newer = v->sim->upgrade.was_requested;
    v->release.runs_newer = v->release.installs_newer;
    v->release.ran_newer |= v->release.runs_newer;
    sim_operator_configure(v);
    for (int i = 1; i < p->argc && world_tracing(v->sim->world); i++)
        world_trace(v->sim->world, "%s starts with %s", v->name, p->argv[i]);
    if (flags_parse(p->argc - 1, p->argv + 1, NULL, &p->flags, &why) != FLAGS_RUN) {
        sim_violate(v->sim, SIM_N4, "%s refuses its flags: %s", v->name, why.text);
        return;
    }
    const struct host_process process = {.variables = p->variables,
                                         .files = p->files,
                                         .on_stdout = sim_webhook_stdout,
                                         .ctx = v->sim,
                                         .read_width = daemon_read_threads(&p->flags, CPU_COUNT)};
    host_process_set(v->host, &process);
    v->failure[0] = '\0';
    v->io_errors_before = sim_server_io_errors(v);
    if (v->role == SIM_ROLE_MEMBER)
        sim_raft_restarted(v->sim, v);
    host_start(v->host, boot, v);
}

/* ---- leadership transfer, requested by the simulator ----------------------------------------- */

static void transfer_done(void *ctx, int rc, const char *why)
{
    (void)ctx;
    (void)rc;
    (void)why;
}

static void transfer(struct env *e, void *ctx)
{
    struct sim_server *v = ctx;
    (void)e;
    if (v->node && v->open &&
        node_transfer(v->node, slice_str(v->successor ? v->successor : ""), transfer_done, NULL))
        return; /* the node is no longer the leader */
}

void sim_server_transfer(struct sim_server *v)
{
    host_post(v->host, 0, transfer, v);
}

/* ---- SIGTERM --------------------------------------------------------------------------------- */

static void stop(struct env *e, void *ctx)
{
    struct sim_server *v = ctx;

    (void)e;
    if (v->daemon)
        daemon_stop(v->daemon);
}

static void stop_overdue(void *ctx)
{
    struct stop_watch *w = ctx;
    struct sim_server *v = w->server;

    if (v->stopping && host_up(v->host) && host_incarnation(v->host) == w->incarnation &&
        world_now_ns(v->sim->world) >= w->due_ns)
        sim_violate(v->sim, SIM_N1, "%s did not stop within %d s", v->name, STOP_LIMIT_S);
}

void sim_server_stop(struct sim_server *v)
{
    host_post(v->host, 0, stop, v);
    if (v->role != SIM_ROLE_MEMBER)
        return;
    struct stop_watch *w = &v->sim->stop_watches[v->at];
    if (!w->server || w->incarnation != host_incarnation(v->host))
        w->due_ns = world_now_ns(v->sim->world) + STOP_LIMIT_S * ENV_S_NS;
    w->server = v;
    w->incarnation = host_incarnation(v->host);
    world_after(v->sim->world, STOP_LIMIT_S * ENV_S_NS, stop_overdue, w);
}

void sim_server_rejoin(struct sim_server *v)
{
    v->rejoins = true;
    if (host_up(v->host) && (v->clustered || !v->process->joins || v->process->has_old_addresses))
        sim_server_stop(v);
}

/* ---- the end of an incarnation --------------------------------------------------------------- */

static bool begins_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

static bool has_disk_fault(const struct sim_server *v)
{
    return v->halt_expected || sim_disk_config(host_disk(v->host))->quota_bytes ||
           world_fault_count(v->sim->world, WORLD_FAULT_NOSPC);
}

/* The reasons for exit status 1 that a correct daemon can have. */
static bool failure_is_expected(const struct sim_server *v)
{
    const char *why = v->failure;

    if (v->role == SIM_ROLE_STRANGER)
        return true;

    /* A start may fail with an allocation. cJSON reports that like a syntax error. */
    if (v->sim->plan.family[SIM_FAMILY_NO_MEMORY] && v->halt_expected && !v->clustered &&
        (strstr(why, "memory") || strstr(why, "JSON")))
        return true;
    if (strstr(why, "canceled") || strstr(why, "node is the only node"))
        return begins_with(why, "clustering failure: ");
    if (begins_with(why, "failed to open store: ") ||
        begins_with(why, "failed to start auto-backups: "))
        return has_disk_fault(v);
    if (v->role != SIM_ROLE_MEMBER)
        return v->role == SIM_ROLE_INTRUDER;
    return v->sim->disturbed && (begins_with(why, "clustering failure: failed to join") ||
                                 begins_with(why, "clustering failure: boot timeout") ||
                                 begins_with(why, "failed to remove this node") ||
                                 begins_with(why, "failed to download auto-restore file") ||
                                 begins_with(why, "failed to preload auto-restore data"));
}

static void exit_check(struct sim *s, struct sim_server *v)
{
    sim_evaluated(s, SIM_N1);
    if (host_exit_leak(v->host))
        sim_violate(s, SIM_N1, "%s stopped and left %zu blocks of memory", v->name,
                    host_exit_leak(v->host));
    if (!v->failure[0])
        return;
    sim_evaluated(s, SIM_N4);
    if (!sim_version_on_failure(v) && !failure_is_expected(v))
        sim_violate(s, SIM_N4, "%s ended with: %s", v->name, v->failure);
    if (strstr(v->failure, "node is the only node"))
        v->rejoins = v->moving = false;
}

struct sim_server *sim_any_server_of(struct sim *s, const struct host *h)
{
    for (size_t i = 0; i < sizeof(s->outsiders) / sizeof(s->outsiders[0]); i++)
        if (s->outsiders[i].host == h)
            return &s->outsiders[i];
    return sim_server_of(s, h);
}

static void on_end(void *ctx, struct host *h, const char *reason)
{
    struct sim *s = ctx;
    struct sim_server *v = sim_any_server_of(s, h);
    bool exits = strcmp(reason, "exit") == 0;

    if (!v)
        return;
    if (v->stopping && v->plan->leaves && v->was_member) {
        s->result->families[SIM_FAMILY_LEAVE] += exits && !sim_conf_has(s, v);
        v->rejoins = true;
    }
    if (exits)
        exit_check(s, v);
    v->daemon = NULL;
    v->node = NULL;
    v->api = NULL;
    v->open = v->clustered = v->stopping = false;
    if (v->role != SIM_ROLE_MEMBER)
        return;
    sim_raft_ended(s, v);
    (void)sim_store_inspect_file(s, v);
    s->on.ended(s, v, exits && begins_with(v->failure, "failed to open store: ") ? "halt" : reason);
}

static void on_halt(void *ctx, struct host *h, const char *reason)
{
    struct sim *s = ctx;
    struct sim_server *v = sim_any_server_of(s, h);

    if (!v)
        return;
    sim_evaluated(s, SIM_N4);
    world_trace(s->world, "halt %s: %s", v->name, reason);
    v->release.refusals += strstr(reason, "cluster version") != NULL;
    /* a full disk prevents the start */
    bool no_room = !v->open && sim_disk_config(host_disk(h))->quota_bytes;
    if (!v->halt_expected && !no_room)
        sim_violate(s, SIM_N4, "%s stopped although its machine was sound: %s", v->name, reason);
}

static void raft_addr_set(struct sim_server *v)
{
    (void)snprintf(v->raft_addr, sizeof(v->raft_addr), "n%u:%u", v->at + 1, 4002 + 10 * v->moves);
}

void sim_server_move(struct sim_server *v)
{
    ASSERT(!host_up(v->host));
    v->moves++;
    raft_addr_set(v);
    for (uint32_t i = 0; i < v->sim->plan.node_count; i++)
        v->sim->servers[i].process->has_old_addresses = true;
    v->moving = true;
    v->rejoins = true;
}

static void server_init(struct sim *s, struct sim_server *v, uint32_t at,
                        const struct sim_node_plan *plan)
{
    struct host_config c;

    v->sim = s;
    v->at = at;
    v->plan = plan;
    v->process = calloc(1, sizeof(*v->process));
    ASSERT(v->process);
    (void)snprintf(v->name, sizeof(v->name), "n%u", at + 1);
    raft_addr_set(v);
    (void)snprintf(v->api_addr, sizeof(v->api_addr), "n%u:4001", at + 1);
    (void)snprintf(v->api_url, sizeof(v->api_url), "http://n%u:4001", at + 1);
    host_config_default(&c);
    c.wall_offset_ns = v->plan->wall_offset_ns;
    c.drift_ppm = v->plan->drift_ppm;
    c.cpu_percent = v->plan->cpu_percent;
    c.disk.profile = s->plan.disk.profile;
    c.disk.unsafe_overwrite = s->plan.disk.unsafe_overwrite;
    if (s->plan.disk.sync_ns)
        c.disk.sync_ns = s->plan.disk.sync_ns;
    c.disk.hides_cache = at % 3 == 2;
    c.disk.seed = 0;
    v->host = world_host_add(s->world, v->name, &c);
}

struct sim_server *sim_outsider_add(struct sim *s, enum sim_role role)
{
    struct sim_server *v = &s->outsiders[role - 1];

    ASSERT(role != SIM_ROLE_MEMBER);
    while (role == SIM_ROLE_STRANGER && v->host && v + 1 < s->outsiders + SIM_OUTSIDERS_MAX)
        v++;
    ASSERT(!v->host);
    v->role = role;
    server_init(s, v, SIM_NODES_MAX + (uint32_t)(v - s->outsiders), &s->plan.nodes[0]);
    return v;
}

void sim_cluster_create(struct sim *s)
{
    current_world = s->world;
    world_on_end(s->world, on_end, s);
    world_on_halt(s->world, on_halt, s);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        server_init(s, &s->servers[i], i, &s->plan.nodes[i]);
    s->servers[0].bootstrap = true;
}

void sim_cluster_destroy(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        free(s->servers[i].process);
    for (size_t i = 0; i < sizeof(s->outsiders) / sizeof(s->outsiders[0]); i++)
        free(s->outsiders[i].process);
}
