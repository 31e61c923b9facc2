/* sim_probe_fault.c — faults that wait until a node reaches a probe. Random times rarely hit the
 * short steps in which a crash, a partition or a stalled disk leaves the most to repair. One fault
 * waits for several probes, because the first event often leads to the others: a crash is followed
 * by an election, a recovery and a snapshot transfer. Called by sim_nemesis.c. */
#include "sim_int.h"

/* ---- crashes --------------------------------------------------------------------------------- */
#include <rq/catalog.h>

static const struct {
    uint32_t percent;     /* of the faults that wait for this probe */
    uint64_t first, last; /* the env calls after it at which the node may crash */
} crashes[PROBE_COUNT] = {
    [PROBE_LOG_BATCH] = {70, 2, 2}, /* after the write, before the sync */
    [PROBE_LOG_HARD_SAVED] = {40, 2, 4},      [PROBE_LOG_SEGMENT_REUSED] = {10, 1, 8},
    [PROBE_LOG_SEGMENT_DROPPED] = {10, 1, 5}, [PROBE_LOG_RECOVERY] = {20, 1, 60},
    [PROBE_SNAPSHOT_SEALED] = {15, 1, 60},    [PROBE_CHECKPOINT_BEGUN] = {40, 1, 6},
    [PROBE_INSTALL_BEGUN] = {70, 5, 60},      [PROBE_CONF_APPENDED] = {30, 1, 20},
    [PROBE_BACKUP_RENAMED] = {100, 1, 4},     [PROBE_CHUNK_STORED] = {40, 20, 200},
    [PROBE_SNAPSHOT_PATCHED] = {70, 1, 60},   [PROBE_CATALOG_STORED] = {30, 1, 25},
    [PROBE_CATALOG_FETCHED] = {50, 1, 1000},
};

/* A catch-up stores its catalog and then deletes the log. This aims between the two. */
static void crash_before_log_reset(struct sim_server *v, enum probe_id p, struct prng *r)
{
    struct raft_view view = {.last_index = UINT64_MAX};

    if (v->node && v->open)
        raft_view_get(node_raft(v->node), &view);
    if (v->node && node_catalog(v->node)->index > view.last_index)
        host_crash_at_call(v->host, HOST_CRASH_PROCESS, prng_range(r, 6, 14));
    else
        sim_probe_await(v->sim, p, crash_before_log_reset, prng_u64(r));
}

static void crash(struct sim_server *v, enum probe_id p, struct prng *r)
{
    enum host_crash kind = prng_chance_ppm(r, 750000) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS;

    v->sim->result->families[SIM_FAMILY_CRASH_PROBE]++;
    if (p == PROBE_CATALOG_FETCHED && prng_chance_ppm(r, 700000)) {
        sim_probe_await(v->sim, PROBE_CATALOG_STORED, crash_before_log_reset, prng_u64(r));
        return;
    }
    host_crash_at_call(v->host, kind, prng_range(r, crashes[p].first, crashes[p].last));
    if (p == PROBE_LOG_BATCH && prng_chance_ppm(r, 600000)) /* most crashes do not tear it */
        sim_probe_await(v->sim, p, crash, prng_u64(r));
}

/* ---- links and disks ------------------------------------------------------------------------- */

static uint64_t timeout_ns(const struct sim_server *v)
{
    return v->sim->plan.heartbeat_timeout_ms * ENV_MS_NS;
}

static void links_set(struct sim_server *v, bool allowed)
{
    struct sim *s = v->sim;

    for (struct sim_server *o = s->servers; o < s->servers + s->plan.node_count; o++) {
        world_link_set(s->world, v->host, o->host, allowed || o == v);
        world_link_set(s->world, o->host, v->host, allowed || o == v);
    }
}

static void links_heal(void *ctx)
{
    struct sim_server *v = ctx;

    if (!v->sim->faults_over)
        links_set(v, true);
}

/* Before the new leader compacts its log, after which it would send a snapshot. */
static void elected(struct sim_server *v, enum probe_id p, struct prng *r)
{
    (void)p;
    (void)r;
    world_links_heal(v->sim->world);
}

static void connections_reset(void *ctx)
{
    struct sim_server *v = ctx;
    struct sim *s = v->sim;

    for (struct sim_server *o = s->servers; o < s->servers + s->plan.node_count; o++)
        if (o != v)
            world_reset_all(s->world, v->host, o->host);
}

static void stall(struct sim_server *v, uint64_t timeouts)
{
    sim_disk_stall_once(host_disk(v->host), timeouts * timeout_ns(v), timeouts * timeout_ns(v), 0);
}

static const uint32_t cut_percents[PROBE_COUNT] = {
    [PROBE_PROPOSED] = 50,      [PROBE_CONF_APPENDED] = 100,  [PROBE_CHUNK_STORED] = 70,
    [PROBE_INSTALL_BEGUN] = 70, [PROBE_STEP_FORWARDED] = 100,
};

static void cut(struct sim_server *v, enum probe_id p, struct prng *r)
{
    struct world *w = v->sim->world;

    v->sim->result->families[SIM_FAMILY_CUT_PROBE]++;
    if (p == PROBE_CHUNK_STORED) { /* the transfer must resume */
        world_after(w, 0, connections_reset, v);
    } else if (p == PROBE_INSTALL_BEGUN) { /* the leader repeats its offer meanwhile */
        stall(v, prng_range(r, 1, 2));
    } else if (p == PROBE_STEP_FORWARDED) { /* the transaction must resume */
        if (prng_chance_ppm(r, 350000))
            world_after(w, 0, connections_reset, v);
        else
            sim_server_transfer(v);
        if (prng_chance_ppm(r, 650000))
            sim_probe_await(v->sim, p, cut, prng_u64(r));
    } else { /* the next leader replaces the new entry, perhaps while it is still being written */
        links_set(v, false);
        sim_probe_await(v->sim, PROBE_ELECTED, elected, 0);
        world_after(w, 4 * timeout_ns(v), links_heal, v);
        if (prng_chance_ppm(r, 800000))
            stall(v, 6);
    }
}

void sim_probe_fault(struct sim *s, enum sim_family f, struct prng *r)
{
    bool crashing = f == SIM_FAMILY_CRASH_PROBE;
    /* Then it is the entry of this change that the next leader replaces. */
    bool changes = !crashing && s->plan.family[SIM_FAMILY_MEMBER] && prng_chance_ppm(r, 700000);

    for (int p = 0; p < PROBE_COUNT; p++) {
        uint32_t percent = crashing ? crashes[p].percent : cut_percents[p];
        if (changes && p == PROBE_PROPOSED)
            continue;
        if (percent && prng_below(r, 100) < percent) /* a new probe does not change the draws */
            sim_probe_await(s, (enum probe_id)p, crashing ? crash : cut, prng_u64(r));
    }
    if (changes)
        sim_membership_change(s);
}
