/* sim_plan.c — draws the configuration of a seed. Most fault families are off, and the remaining
 * ones are frequent. Half of the seeds use extreme values for the settings
 * (internals/simulator.md, "Faults"). */
#include "sim_plan.h"
#include <rq/util/clamp.h>
#include <rq/wire/delta.h>
#include <string.h>

static const char *const profile_names[SIM_PROFILE_COUNT] = {
    "crash_only", "net_only", "disk_only", "swarm", "membership", "quiet"};
static const char *const family_names[SIM_FAMILY_COUNT] = {
    "crash",    "power",      "crash_call", "pause",       "partition", "reset",
    "loss",     "black_hole", "sync_eio",   "write_eio",   "nospc",     "stall",
    "rot",      "wall_jump",  "stop",       "transfer",    "member",    "duel",
    "overtake", "depose",     "heir",       "wipe",        "replace",   "move",
    "reap",     "leave",      "flip",       "crash_probe", "cut_probe", "other_reader",
    "read_eio", "no_memory",  "peer",       "late_upload", "slow",      "release"};

const char *sim_profile_name(enum sim_profile p)
{
    return profile_names[p];
}

bool sim_profile_parse(const char *text, enum sim_profile *out)
{
    for (int i = 0; i < SIM_PROFILE_COUNT; i++) {
        if (strcmp(text, profile_names[i]) == 0) {
            *out = (enum sim_profile)i;
            return true;
        }
    }
    return false;
}

const char *sim_family_name(enum sim_family f)
{
    return family_names[f];
}

static const char *const storage_case_names[SIM_STORAGE_CASE_COUNT] = {"none", "late", "trickle",
                                                                       "full", "forced"};

const char *sim_storage_case_name(enum sim_storage_case_kind k)
{
    return storage_case_names[k];
}

static void draw_families(struct sim_plan *p, struct prng *r)
{
    bool *f = p->family;

    switch (p->profile) {
    case SIM_CRASH_ONLY:
        f[SIM_FAMILY_CRASH] = true;
        f[SIM_FAMILY_POWER] = true;
        f[SIM_FAMILY_CRASH_CALL] = true;
        f[SIM_FAMILY_STOP] = prng_chance_ppm(r, 300000);
        f[SIM_FAMILY_SPLIT_VOTE] = prng_chance_ppm(r, 300000);
        break;
    case SIM_NET_ONLY:
        f[SIM_FAMILY_PARTITION] = true;
        for (int i = SIM_FAMILY_PAUSE; i <= SIM_FAMILY_BLACK_HOLE; i++)
            f[i] = f[i] || prng_chance_ppm(r, 500000);
        f[SIM_FAMILY_TRANSFER] = prng_chance_ppm(r, 300000);
        for (int i = SIM_FAMILY_OVERTAKE; i <= SIM_FAMILY_NEW_LEADER; i++)
            f[i] = prng_chance_ppm(r, 300000);
        break;
    case SIM_DISK_ONLY:
        f[SIM_FAMILY_CRASH] = true;
        for (int i = SIM_FAMILY_SYNC_EIO; i <= SIM_FAMILY_ROT; i++)
            f[i] = prng_chance_ppm(r, 500000);
        break;
    case SIM_SWARM: {
        uint32_t ppm = (uint32_t)PICK(r, 0, 350000, 350000, 350000, 350000, 350000, 350000, 900000);
        for (int i = 0; i < SIM_FAMILY_WIPE; i++)
            f[i] = prng_chance_ppm(r, ppm);
        break;
    }
    case SIM_MEMBERSHIP:
        f[SIM_FAMILY_MEMBER] = true;
        f[SIM_FAMILY_CRASH] = prng_chance_ppm(r, 500000);
        f[SIM_FAMILY_POWER] = prng_chance_ppm(r, 300000);
        f[SIM_FAMILY_PAUSE] = prng_chance_ppm(r, 300000);
        f[SIM_FAMILY_PARTITION] = prng_chance_ppm(r, 500000);
        f[SIM_FAMILY_STOP] = prng_chance_ppm(r, 300000);
        f[SIM_FAMILY_TRANSFER] = prng_chance_ppm(r, 300000);
        break;
    case SIM_QUIET:
    case SIM_PROFILE_COUNT:
        break;
    }
    if (f[SIM_FAMILY_MEMBER])
        f[SIM_FAMILY_ROT] = false; /* a small cluster may have no other copy */
}

/* The last one or two nodes are read replicas. At least two voters remain. */
static void draw_replicas(struct sim_plan *p, struct prng *r)
{
    uint32_t replicas = 0;

    if ((p->profile == SIM_MEMBERSHIP || p->profile == SIM_SWARM) && p->node_count >= 3 &&
        prng_chance_ppm(r, 300000))
        replicas = p->node_count >= 5 ? (uint32_t)prng_range(r, 1, 2) : 1;
    p->voter_count = p->node_count - replicas;
    for (uint32_t i = p->voter_count; i < p->node_count; i++)
        p->nodes[i].replica = true;
}

static void draw_node(struct sim_node_plan *n, struct prng *r, bool extreme)
{
    n->on_disk = prng_chance_ppm(r, 300000);
    n->statement_cache = (uint32_t)PICK(r, 0, 3, 1000);
    n->cache_pages = (uint32_t)PICK(r, 10, 100, 2000);
    n->segment_bytes = (uint32_t)PICK(r, 16384, 65536, 262144);
    n->reader_count = (uint32_t)PICK(r, 3, 100);
    n->part_bytes = (uint32_t)PICK(r, 100, 500, 4000, 0);
    n->append_count_max = 1024;
    n->window_msgs = 16;
    n->entry_cache_bytes = 0;
    if (extreme) {
        n->segment_bytes = (uint32_t)PICK(r, 4096, 8192, 16384);
        n->append_count_max = (uint32_t)PICK(r, 1, 3, 1024);
        n->window_msgs = (uint32_t)PICK(r, 1, 2, 16);
        n->entry_cache_bytes = PICK(r, 1, 2000, 0);
    }
    n->wall_offset_ns = (int64_t)prng_range(r, 0, 7200) * 1000000000 - INT64_C(3600000000000);
    /* With the longest delay, the few clients of a run make a series of commits. */
    n->delay_ms = (const uint32_t[]){0, 5, 5, 25}[prng_mix((uint64_t)n->wall_offset_ns, 0) % 4];
    n->drift_ppm = (int32_t)prng_range(r, 0, 1000) - 500;
    n->cpu_percent = (uint32_t)PICK(r, 50, 100, 100, 300);
    n->snapshot_entries = PICK(r, 0, 10, 50, 200);
    n->snapshot_trailing = PICK(r, 0, 10, 100);
}

static void draw_net(struct sim_plan *p, struct prng *r)
{
    struct sim_net_config *c = &p->world.net;

    c->latency = (enum sim_net_latency)prng_below(r, 4);
    c->latency_min_ns = PICK(r, 20000, 100000, 500000);
    c->latency_max_ns = c->latency_min_ns * PICK(r, 1, 3, 10);
    if (prng_chance_ppm(r, 20000))
        c->cut = SIM_SPLIT_BYTE;
    else if (prng_chance_ppm(r, 500000))
        c->cut = SIM_SPLIT_WHOLE;
    else
        c->cut = SIM_SPLIT_RANDOM;
}

/* Leaders change often while many clients wait for each of them. This gives logs of different
 * length and term, and reads on leaders that are too old or too new. */
static void draw_hunt(struct sim_plan *p, struct prng *r)
{
    p->hunt_leaders = true;
    p->client_count = SIM_CLIENTS_MAX;
    p->key_count = (uint32_t)prng_range(r, 1, 2);
    p->think_ns = PICK(r, 20, 50) * ENV_MS_NS;
    p->fault_ns = 5 * ENV_S_NS;
    p->answer_ms = (uint32_t)PICK(r, 50, 300, 5000);
    p->disk.sync_ns = PICK(r, 500, 2000, 10000) * 1000;
    p->world.lane_delay_max_ns *= PICK(r, 1, 30, 300);
    p->heartbeat_timeout_ms = PICK(r, 100, 200, 1000);
    p->client_timeout_ns = PICK(r, 100, 300, 1000) * ENV_MS_NS;
    p->fault_every_ns = p->heartbeat_timeout_ms * PICK(r, 1, 2, 4) * ENV_MS_NS;
}

/* Uses a separate random stream, so that the plans of older seeds do not change. So do the
 * functions below. */
static void draw_more(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->seed, 0x6c6f6f6bU));
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        p->nodes[i].snapshot_wal_bytes = PICK(&r, 0, 0, 20000, 200000);
        p->nodes[i].snapshot_interval_ms = PICK(&r, 0, 0, 5, 100, 1000);
    }
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        p->nodes[i].vacuum_interval_ms = PICK(&r, 0, 0, 500, 3000);
        p->nodes[i].optimize_interval_ms = PICK(&r, 0, 0, 500, 3000);
    }
    bool breaks = p->profile == SIM_SWARM || p->profile == SIM_CRASH_ONLY;
    p->family[SIM_FAMILY_WIPE] = breaks && p->voter_count >= 3 && !p->family[SIM_FAMILY_MEMBER] &&
                                 prng_chance_ppm(&r, 250000);
}

/* Nodes that return with another address or identity, or that were reaped while they were down. */
static void draw_node_leave(struct sim_plan *p)
{
    struct prng r;
    bool shuts = false;

    if (p->profile != SIM_MEMBERSHIP)
        return;
    prng_init(&r, prng_mix(p->seed, 0x64657061U));
    p->family[SIM_FAMILY_MOVE] = prng_chance_ppm(&r, 400000);
    p->family[SIM_FAMILY_REAP] = prng_chance_ppm(&r, 550000);
    p->family[SIM_FAMILY_LEAVE] = prng_chance_ppm(&r, 300000);
    p->family[SIM_FAMILY_WIPE] = p->voter_count >= 3 && prng_chance_ppm(&r, 200000);
    p->family[SIM_FAMILY_REPLACE] = p->voter_count >= 3 && prng_chance_ppm(&r, 300000);
    shuts = prng_chance_ppm(&r, 300000);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        p->nodes[i].remove_shutdown = shuts;
        p->nodes[i].leaves = p->family[SIM_FAMILY_LEAVE] && prng_chance_ppm(&r, 600000);
        if (!p->family[SIM_FAMILY_REAP])
            continue;
        p->nodes[i].reap_voter_ms = p->heartbeat_timeout_ms * PICK(&r, 2, 4);
        p->nodes[i].reap_replica_ms = p->heartbeat_timeout_ms * PICK(&r, 2, 3);
    }
}

static void draw_loads(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->seed, 0x6c6f6164U));
    p->loads = p->world.net.cut != SIM_SPLIT_BYTE &&
               prng_chance_ppm(&r, p->node_count == 1 ? 600000 : 200000);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
        p->nodes[i].load_chunk_bytes = (uint32_t)PICK(&r, 700, 4096, 10000, 0);
}

/* Never with one event per byte: it would take too long. Never with reaping: a node that cannot
 * write for a while would be removed. */
static void draw_storage_case(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->seed, 0x7363656eU));
    if (p->profile == SIM_QUIET || p->world.net.cut == SIM_SPLIT_BYTE || p->family[SIM_FAMILY_REAP])
        return;
    if (prng_chance_ppm(&r, 500000))
        p->storage_case = (enum sim_storage_case_kind)prng_range(&r, 1, SIM_STORAGE_CASE_COUNT - 1);
    else if (prng_chance_ppm(&r, 500000))
        p->storage_case = SIM_STORAGE_CASE_TRICKLE;
    else if (prng_chance_ppm(&r, 300000))
        p->storage_case = SIM_STORAGE_CASE_LATE;
}

/* Limits are small, so that series of entries, flow control, restarts of the WAL and the rollback
 * of holders are common. */
static void draw_write_path(struct sim_plan *p)
{
    struct prng r;
    bool slow = p->world.net.cut == SIM_SPLIT_BYTE;

    prng_init(&r, prng_mix(p->seed, 0x70616765U));
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        p->nodes[i].delta_bytes = (uint32_t)PICK(&r, 200, 2000, 10000, 0);
        p->nodes[i].unpublished_bytes = (uint32_t)PICK(&r, 1, 3000, 30000, 0);
        p->nodes[i].wal_limit_bytes = (uint32_t)PICK(&r, 16384, 65536, 262144);
    }
    p->transaction_client_count = slow ? 1 : (uint32_t)PICK(&r, 1, 2, 2, 3);
    p->holder_idle_ms = PICK(&r, 10, 30, 100);
    p->holder_ms = p->holder_idle_ms * PICK(&r, 2, 4);
    p->writer_wait_ms = PICK(&r, 30, 300, 60000);
    p->bulk_rows_max = slow ? 1 : (uint32_t)PICK(&r, 3, 15, 60);
    p->captures = prng_chance_ppm(&r, 300000);
    p->family[SIM_FAMILY_FLIP] = (p->profile == SIM_DISK_ONLY || p->profile == SIM_SWARM) &&
                                 p->voter_count >= 3 && !p->family[SIM_FAMILY_MEMBER] &&
                                 prng_chance_ppm(&r, 650000);
}

static void draw_probe_faults(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->seed, 0x70726f62U));
    p->family[SIM_FAMILY_CRASH_PROBE] = p->family[SIM_FAMILY_CRASH] && prng_chance_ppm(&r, 800000);
    p->family[SIM_FAMILY_CUT_PROBE] =
        (p->family[SIM_FAMILY_PARTITION] || p->family[SIM_FAMILY_MEMBER]) &&
        prng_chance_ppm(&r, 700000);
}

/* What else uses the files of a node: other processes, and other jobs between two file calls. */
static void draw_sharing(struct sim_plan *p)
{
    struct prng r;
    bool on_disk = false;

    prng_init(&r, prng_mix(p->seed, 0x73686172U));
    for (uint32_t i = 0; i < p->node_count; i++)
        on_disk |= p->nodes[i].on_disk;
    p->family[SIM_FAMILY_OTHER_READER] = prng_chance_ppm(&r, 500000) && on_disk &&
                                         (p->profile == SIM_DISK_ONLY || p->profile == SIM_SWARM);
    p->world.switch_every = (uint32_t)PICK(&r, 0, 0, 5, 30, 30, 200);
    p->world.switch_delay_max_ns = p->world.switch_every * PICK(&r, 10, 100, 300) * 1000;
}

/* Each seed has only some of the further clients. */
static void draw_clients(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->seed, 0x636c6965U));
    p->unusual_http = prng_chance_ppm(&r, 400000);
    bool machine_fails = p->profile == SIM_DISK_ONLY || p->profile == SIM_SWARM;
    bool damages = p->family[SIM_FAMILY_ROT] || p->family[SIM_FAMILY_FLIP];
    p->family[SIM_FAMILY_READ_EIO] = prng_chance_ppm(&r, 400000) && machine_fails && !damages;
    p->family[SIM_FAMILY_NO_MEMORY] = prng_chance_ppm(&r, 350000) && machine_fails;
    if (p->world.net.cut == SIM_SPLIT_BYTE)
        return;
    p->generates_sql = !p->loads && prng_chance_ppm(&r, 450000);
    p->operates = prng_chance_ppm(&r, 350000);
    /* The model of generated SQL cannot predict the gaps between reserved rowids. */
    p->all_concurrent = !p->generates_sql && prng_chance_ppm(&r, 350000);
    /* Statistics change the plans of statements, and so which row violates a constraint first. */
    for (uint32_t i = 0; p->generates_sql && i < p->node_count; i++)
        p->nodes[i].optimize_interval_ms = 0;
}

static void draw_tenants(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->world.seed, 0x74656e61U));
    if (p->world.net.cut == SIM_SPLIT_BYTE || prng_chance_ppm(&r, 500000))
        return;
    p->tenant_count = (uint32_t)prng_range(&r, 2, SIM_TENANTS_MAX);
    p->limits.open_databases = PICK(&r, 1, 2, 3, 0, 0);
    p->limits.database_idle_ms = PICK(&r, 30, 300, 1000, 2000);
    p->limits.databases_log_bytes = PICK(&r, 2000, 20000, 100000, 0);
    if (p->think_ns <= 50 * ENV_MS_NS) /* the busiest seeds must not take much longer */
        p->think_ns += p->think_ns / 2;
}

/* A load would take the tables of these clients away. */
static void draw_imports_and_purges(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->world.seed, 0x696d706fU));
    p->imports = p->world.net.cut != SIM_SPLIT_BYTE && !p->loads && prng_chance_ppm(&r, 350000);
    p->purges = p->world.net.cut != SIM_SPLIT_BYTE && !p->loads && prng_chance_ppm(&r, 300000);
}

static void draw_mounts(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->world.seed, 0x6d6f756eU));
    if (p->world.net.cut != SIM_SPLIT_BYTE && prng_chance_ppm(&r, 200000))
        p->mount_count = (uint32_t)PICK(&r, 1, 1, SIM_MOUNTS_MAX);
}

static void draw_applications(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->world.seed, 0x6170706cU));
    if (p->world.net.cut != SIM_SPLIT_BYTE && prng_chance_ppm(&r, 250000))
        p->application_count = (uint32_t)PICK(&r, 1, 2, 2, 3);
    /* A part of a commit can exceed its usual size by one page. */
    if (p->application_count > 0 && p->limits.pending_bytes)
        p->limits.pending_bytes += WIRE_PAGE_BYTES;
    /* A mount cannot send less than one page with its headers. */
    if (p->mount_count > 0 && p->limits.pending_bytes)
        p->limits.pending_bytes = max_u64(p->limits.pending_bytes, WIRE_PAGE_BYTES + 500);
}

static void draw_speeds(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->world.seed, 0x736c6f77U));
    p->world.long_call_ns = 100 * ENV_MS_NS;
    if (p->profile == SIM_QUIET)
        return;
    p->family[SIM_FAMILY_SLOW] =
        prng_chance_ppm(&r, 350000) && p->profile != SIM_CRASH_ONLY && p->profile != SIM_MEMBERSHIP;
    if (prng_chance_ppm(&r, 200000))
        for (uint32_t i = 0; i < p->voter_count; i++)
            p->nodes[i].priority = (uint32_t)prng_below(&r, 3);
}

static void draw_releases(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->world.seed, 0x72656c65U));
    p->family[SIM_FAMILY_RELEASE] = p->profile != SIM_QUIET && prng_chance_ppm(&r, 150000);
}

static uint32_t draw_node_count(struct prng *r)
{
    return (uint32_t)PICK(r, 1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 5);
}

void sim_plan_draw(struct sim_plan *p, uint64_t seed, enum sim_profile profile, uint32_t node_count)
{
    struct prng r;

    memset(p, 0, sizeof(*p));
    p->seed = seed;
    p->profile = profile;
    prng_init(&r, prng_mix(prng_mix(seed, (uint64_t)profile + 1), 0x706c616eU));
    world_config_default(&p->world, prng_mix(seed, (uint64_t)profile));
    uint32_t drawn = draw_node_count(&r);
    p->node_count = node_count ? node_count : drawn;
    if (profile == SIM_MEMBERSHIP && p->node_count < 3)
        p->node_count = 3;
    p->client_count = (uint32_t)prng_range(&r, 2, 5);
    p->key_count = (uint32_t)prng_range(&r, 1, SIM_KEYS_MAX);
    p->heartbeat_timeout_ms = PICK(&r, 100, 200, 500, 1000);
    p->fault_ns = prng_range(&r, 5, 12) * ENV_S_NS;
    p->fault_every_ns = PICK(&r, 200, 500, 1000, 2000) * ENV_MS_NS;
    p->think_ns = PICK(&r, 20, 50, 100, 200) * ENV_MS_NS;
    p->answer_ms = 5000;
    p->client_timeout_ns = PICK(&r, 300, 1000, 3000, 10000) * ENV_MS_NS;
    p->power_loss_ppm = profile == SIM_CRASH_ONLY || profile == SIM_DISK_ONLY ? 1000000 : 100000;
    p->disk.profile = (enum sim_disk_profile)prng_below(&r, SIM_DISK_PROFILE_COUNT);
    p->disk.unsafe_overwrite =
        p->disk.profile == SIM_DISK_WEIRD && prng_mix(p->world.seed, 1) % 2 == 0;
    /* Not LATE: no single copy survives a disk that reports a successful sync and did not write. Not
     * CLEAN, which has unit tests: there a kill just after the failure hides it from the next process. */
    p->disk.sync_eio_mode =
        prng_chance_ppm(&r, 500000) ? SIM_SYNC_EIO_RELOADABLE : SIM_SYNC_EIO_REVERT;
    draw_families(p, &r);
    bool extreme = prng_chance_ppm(&r, 500000);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
        draw_node(&p->nodes[i], &r, extreme && prng_chance_ppm(&r, 500000));
    if (p->family[SIM_FAMILY_NOSPC]) /* uses up the reserve of the log soon */
        for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
            p->nodes[i].segment_bytes = (uint32_t)PICK(&r, 4096, 8192, 16384);
    draw_replicas(p, &r);
    draw_net(p, &r);
    if (p->world.net.cut ==
        SIM_SPLIT_BYTE) { /* one event per byte: little work, else it takes too long */
        p->client_count = 2;
        p->think_ns = 400 * ENV_MS_NS;
        p->fault_ns = 5 * ENV_S_NS;
    }
    p->half_partitioned = p->family[SIM_FAMILY_PARTITION] && !p->family[SIM_FAMILY_MEMBER] &&
                          prng_chance_ppm(&r, 300000);
    if (p->family[SIM_FAMILY_PARTITION] && p->world.net.cut != SIM_SPLIT_BYTE &&
        prng_chance_ppm(&r, 300000))
        draw_hunt(p, &r);
    p->world.tie = (enum world_tie)PICK(&r, 0, 0, 0, 1, 2);
    draw_more(p);
    draw_node_leave(p);
    draw_loads(p);
    draw_storage_case(p);
    draw_write_path(p);
    draw_probe_faults(p);
    draw_sharing(p);
    draw_clients(p);
    sim_bounds_draw(p);
    draw_tenants(p);
    draw_imports_and_purges(p);
    draw_mounts(p);
    draw_applications(p);
    draw_speeds(p);
    draw_releases(p);
    sim_services_draw(p);
    /* The server notices only after seconds that the client of a change stream has left. */
    if (p->captures && p->services.streams)
        p->connection_max = 0;
    /* A mount keeps several connections open, and must be served in the end. */
    if (p->connection_max > 0 && p->connection_max < 4 * p->mount_count)
        p->connection_max = 4 * p->mount_count;
}
