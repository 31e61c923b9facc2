/* sim_nemesis.c — injects random faults within the fault budget (internals/simulator.md, "Faults").
 *
 * Always allowed, on any number of nodes: crashes, power failures, pauses, partitions, resets,
 * packet loss, stalls, slowness, full disks, reported I/O errors. Damage of durable data: one node per seed,
 * in a part of its log that is followed by a later batch, so that it differs from a torn end.
 * Never: a sync that reports success without writing.
 *
 * Each fault is one decision (struct sim_fault) with random numbers of its own. So `rqsim shrink`
 * can remove some faults without changing the others. */
#include "sim_slow.h"
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct later { /* a planned event for one server; freed with the nemesis */
    struct later *next;
    struct sim *sim;
    struct sim_server *server;
    int64_t jump_ns;            /* for wall_jump_undo */
    enum sim_resource resource; /* for slowness_end */
};

struct sim_nemesis {
    struct prng decisions;
    struct prng rng;           /* of the latest fault */
    struct sim_fault next;     /* the fault that is planned, or being injected */
    struct sim_server *target; /* of the latest fault; NULL: none */
    uint32_t planned;          /* number of faults so far */
    uint64_t began_ns;
    bool off;
    bool damaged_one;
    struct host *paused_first; /* stays paused when the faults of the start end; NULL: none */
    struct later *laters;
};

static uint64_t draw_ms(struct sim *s, uint64_t lo, uint64_t hi)
{
    return prng_range(&s->nemesis->rng, lo, hi) * ENV_MS_NS;
}

static struct sim_server *draw_server(struct sim *s, bool up)
{
    uint32_t start = s->nemesis->next.node;
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[(start + i) % s->plan.node_count];
        if (host_up(v->host) == up)
            return s->nemesis->target = v;
    }
    return NULL;
}

static void after(struct sim *s, struct sim_server *v, uint64_t ns, void (*fn)(void *ctx))
{
    struct later *l = malloc(sizeof(*l));
    l->sim = s;
    l->server = v;
    l->next = s->nemesis->laters;
    s->nemesis->laters = l;
    world_after(s->world, ns, fn, l);
}

/* ---- ends of faults -------------------------------------------------------------------------- */

static void restart(void *ctx)
{
    struct later *l = ctx;
    sim_server_start(l->server);
}

static void resume(void *ctx)
{
    struct later *l = ctx;
    if (host_paused(l->server->host))
        host_resume(l->server->host);
}

static void links_heal(void *ctx)
{
    struct later *l = ctx;
    if (!l->sim->nemesis->off)
        world_links_heal(l->sim->world);
}

static void net_heal(void *ctx)
{
    struct later *l = ctx;
    world_net(l->sim->world)->loss_ppm = 0;
}

static void quota_lift(void *ctx)
{
    struct later *l = ctx;

    if (!l->server->sim->faults_over) /* otherwise the quota is that of a storage case */
        sim_disk_config(host_disk(l->server->host))->quota_bytes = 0;
}

void sim_nemesis_ended(struct sim *s, struct sim_server *v, const char *reason)
{
    if (v->damaged && strcmp(reason, "halt") == 0) {
        v->stays_down = true; /* it reports the damage and stays down, which is correct */
        return;
    }
    after(s, v, s->nemesis->off ? 100 * ENV_MS_NS : draw_ms(s, 20, 3000), restart);
}

/* ---- one injection of each family ------------------------------------------------------------ */

static bool inject_crash(struct sim *s, enum host_crash kind)
{
    bool all = prng_chance_ppm(&s->nemesis->rng, kind == HOST_CRASH_POWER ? 250000 : 100000);
    struct sim_server *v = draw_server(s, true);

    if (!v)
        return false;
    host_crash(v->host, kind);
    for (uint32_t i = 0; all && i < s->plan.node_count; i++)
        if (host_up(s->servers[i].host))
            host_crash(s->servers[i].host, kind);
    return true;
}

static bool inject_crash_call(struct sim *s)
{
    struct sim_server *v = draw_server(s, true);
    uint64_t bits = prng_below(&s->nemesis->rng, 13);

    if (!v)
        return false;
    host_crash_at_call(
        v->host, prng_chance_ppm(&s->nemesis->rng, 500000) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS,
        prng_range(&s->nemesis->rng, 1, UINT64_C(1) << bits));
    return true;
}

static bool inject_pause(struct sim *s)
{
    struct sim_server *v = draw_server(s, true);

    if (!v || host_paused(v->host))
        return false;
    host_pause(v->host);
    after(s, v, draw_ms(s, 5, 4 * s->plan.heartbeat_timeout_ms), resume);
    return true;
}

static void isolate(struct sim *s, struct sim_server *victim)
{
    struct host *hosts[SIM_NODES_MAX];

    for (size_t i = 0; i < s->plan.node_count; i++)
        hosts[i] = s->servers[i].host;
    world_partition_isolate(s->world, hosts, s->plan.node_count, victim->at);
    after(s, NULL, draw_ms(s, 50, 3 * s->plan.heartbeat_timeout_ms), links_heal);
}

static void isolate_later(void *ctx)
{
    struct later *l = ctx;
    if (!l->sim->nemesis->off)
        isolate(l->sim, l->server);
}

/* The current leader is paused or partitioned, or it transfers leadership and is partitioned before
 * it steps down. */
static bool inject_hunt(struct sim *s)
{
    struct prng *r = &s->nemesis->rng;
    struct sim_server *leader = sim_leader(s);

    if (!leader)
        return false;
    switch (prng_below(r, 4)) {
    case 0:
        if (host_paused(leader->host))
            return false;
        host_pause(leader->host);
        after(s, leader, draw_ms(s, 50, 4 * s->plan.heartbeat_timeout_ms), resume);
        return true;
    case 1:
        sim_server_transfer(leader);
        after(s, leader, prng_below(r, 4) * ENV_MS_NS, isolate_later);
        return true;
    default:
        isolate(s, leader);
        return true;
    }
}

static bool inject_partition(struct sim *s)
{
    struct host *hosts[SIM_NODES_MAX];
    struct prng *r = &s->nemesis->rng;
    size_t n = s->plan.node_count;

    if (n < 2)
        return false;
    if (s->plan.hunt_leaders && prng_chance_ppm(r, 800000))
        return inject_hunt(s);
    for (size_t i = 0; i < n; i++)
        hosts[i] = s->servers[i].host;
    struct sim_server *leader = sim_leader(s);
    size_t victim = leader && prng_chance_ppm(r, 500000) ? leader->at : s->nemesis->next.node;
    s->nemesis->target = &s->servers[victim];
    switch (prng_below(r, 6)) {
    case 0:
        world_partition_isolate(s->world, hosts, n, victim);
        break;
    case 1:
        world_partition_halves(s->world, hosts, n, prng_u64(r));
        break;
    case 2:
        world_partition_bridge(s->world, hosts, n, victim);
        break;
    case 3:
        world_partition_ring(s->world, hosts, n);
        break;
    case 4: /* the victim receives nothing, or it reaches no node */
        for (size_t i = 0; i < n; i++)
            if (i != victim)
                world_partition_one_way(s->world, hosts[i], hosts[victim]);
        break;
    default:
        for (size_t i = 0; i < n; i++)
            if (i != victim)
                world_partition_one_way(s->world, hosts[victim], hosts[i]);
        break;
    }
    after(s, NULL, draw_ms(s, 100, 8 * s->plan.heartbeat_timeout_ms), links_heal);
    return true;
}

static bool inject_reset(struct sim *s)
{
    struct prng *r = &s->nemesis->rng;
    s->nemesis->target = &s->servers[s->nemesis->next.node];
    struct host *a = s->nemesis->target->host;
    struct host *b = prng_chance_ppm(r, 500000)
                         ? s->servers[prng_below(r, s->plan.node_count)].host
                         : world_host_at(s->world, prng_below(r, world_host_count(s->world)));

    if (a == b)
        return false;
    uint64_t bytes = prng_chance_ppm(r, 300000) ? 0 : prng_below(r, 3000);
    if (prng_chance_ppm(r, 200000))
        world_reset_all(s->world, a, b);
    else if (prng_chance_ppm(r, 500000))
        world_reset_after(s->world, a, b, bytes, (enum sim_net_learn)prng_below(r, 3));
    else
        world_reset_after(s->world, b, a, bytes, (enum sim_net_learn)prng_below(r, 3));
    return true;
}

static bool inject_loss(struct sim *s)
{
    world_net(s->world)->loss_ppm = (uint32_t)prng_range(&s->nemesis->rng, 10000, 200000);
    after(s, NULL, draw_ms(s, 200, 3000), net_heal);
    return true;
}

static bool inject_black_hole(struct sim *s)
{
    struct prng *r = &s->nemesis->rng;
    uint64_t a = s->nemesis->next.node, b = prng_below(r, s->plan.node_count);

    if (a == b)
        return false;
    s->nemesis->target = &s->servers[a];
    world_black_hole(s->world, s->servers[a].host, s->servers[b].host);
    return true;
}

static bool inject_disk_once(struct sim *s, enum sim_disk_once kind)
{
    struct sim_server *v = draw_server(s, true);

    if (!v)
        return false;
    struct sim_disk_config *c = sim_disk_config(host_disk(v->host));
    c->faults.sync_eio_mode = s->plan.disk.sync_eio_mode;
    c->faults.stall_min_ns = 10 * ENV_MS_NS;
    c->faults.stall_max_ns = 5 * ENV_S_NS;
    v->halt_expected = v->halt_expected || kind != SIM_ONCE_STALL;
    v->corrupted = v->corrupted || kind == SIM_ONCE_READ_EIO; /* unreadable counts as damaged */
    sim_disk_fail_once(host_disk(v->host), kind, prng_below(&s->nemesis->rng, 10));
    return true;
}

static void allocation_fail(void *ctx)
{
    struct later *l = ctx;
    struct sim_nemesis *n = l->sim->nemesis;

    if (!n->off)
        host_alloc_fail_at(l->server->host, prng_range(&n->rng, 1, 1U << prng_below(&n->rng, 9)));
}

/* For about a second. A node may stop where it cannot continue without the memory. */
static bool inject_no_memory(struct sim *s)
{
    struct sim_server *v = prng_chance_ppm(&s->nemesis->rng, 500000) ? sim_leader(s) : NULL;

    v = v ? v : draw_server(s, true);
    if (!v)
        return false;
    v->halt_expected = true;
    for (int i = 0; i < 30; i++)
        after(s, v, draw_ms(s, 0, 1000), allocation_fail);
    return true;
}

static bool inject_nospc(struct sim *s)
{
    struct sim_server *leader = sim_leader(s), *v = draw_server(s, true);

    if (!v)
        return false;
    if (leader && prng_chance_ppm(&s->nemesis->rng, 500000))
        v = s->nemesis->target = leader;
    uint64_t used = sim_disk_used_bytes(host_disk(v->host));
    /* The disk is full now, or after some more pages: in a log segment, a snapshot update or a
     * received snapshot. */
    uint64_t free_pages =
        prng_below(&s->nemesis->rng, UINT64_C(1) << prng_below(&s->nemesis->rng, 8));
    sim_disk_config(host_disk(v->host))->quota_bytes = used + free_pages * SIM_PAGE_BYTES;
    after(s, v, draw_ms(s, 100, 4000), quota_lift);
    return true;
}

/* ---- damage of durable data ------------------------------------------------------------------ */

struct rot_choice {
    struct sim_disk *disk;
    char path[128];
};

static void rot_file(void *ctx, const char *path, uint64_t size)
{
    struct rot_choice *c = ctx;
    const char *dot = strrchr(path, '.');

    (void)size;
    if (dot && strcmp(dot, ".seg") == 0 && c->path[0] == '\0' && strlen(path) < sizeof(c->path))
        (void)snprintf(c->path, sizeof(c->path), "%s", path); /* the first one is the oldest */
}

/* Returns the offset of the last batch of a segment; 0: it has none. A segment that was used before
 * has old batches after that one, with another tag (src/storage/log_store/log_store_format.h). */
static uint64_t last_batch_offset(struct sim_disk *d, const char *path)
{
    enum { HEAD_TAG_AT = 36, TAG_BYTES = 4, TYPE_AT = 12, TYPE_BATCH = 1 };
    uint8_t head[HEAD_TAG_AT + TAG_BYTES], mark[TYPE_AT + 1];
    uint64_t last = 0;
    size_t got = 0;

    if (sim_disk_durable_read(d, path, head, sizeof(head), 0, &got) || got < sizeof(head))
        return 0;
    for (uint64_t at = SIM_SECTOR_BYTES;
         sim_disk_durable_read(d, path, mark, sizeof(mark), at, &got) == 0 && got == sizeof(mark);
         at += SIM_SECTOR_BYTES)
        if (memcmp(mark, head + HEAD_TAG_AT, TAG_BYTES) == 0 && mark[TYPE_AT] == TYPE_BATCH)
            last = at;
    return last;
}

static bool inject_rot(struct sim *s)
{
    struct sim_nemesis *n = s->nemesis;
    struct sim_server *v = draw_server(s, true);
    struct rot_choice c = {0};

    /* The budget is one voter of three or more. With two voters a quorum needs both. */
    if (!v || n->damaged_one || s->plan.voter_count < 3 || sim_wipe_pending(s))
        return false;
    c.disk = host_disk(v->host);
    if (prng_chance_ppm(&n->rng, 300000)) { /* one of the two copies: the node repairs it from the
                                             * other copy */
        const char *path =
            prng_chance_ppm(&n->rng, 500000) ? "data/raft/hard.a" : "data/raft/hard.b";
        if (!v->open /* it may not have repaired the last one yet */ ||
            !sim_other_copy_is_durable(v, path) ||
            sim_disk_flip(c.disk, path, prng_below(&n->rng, 32), 3))
            return false;
        host_crash(v->host, HOST_CRASH_PROCESS);
        return true;
    }
    if (prng_chance_ppm(&n->rng, 500000)) { /* repaired from other nodes */
        n->damaged_one = v->corrupted = sim_corrupt_snapshot(s, v, &n->rng);
        return n->damaged_one;
    }
    sim_disk_list(c.disk, true, rot_file, &c);
    uint64_t last = c.path[0] ? last_batch_offset(c.disk, c.path) : 0;
    if (last <= SIM_SECTOR_BYTES)
        return false;
    /* Once the log is open, a hint covers its last batch too. */
    const bool hits_last = v->open && prng_chance_ppm(&n->rng, 300000);
    const uint64_t offset = hits_last ? last : prng_range(&n->rng, SIM_SECTOR_BYTES, last - 1);
    if (sim_disk_flip(c.disk, c.path, offset, (unsigned)prng_below(&n->rng, 8)))
        return false;
    n->damaged_one = true;
    v->damaged = true;
    v->halt_expected = true;
    host_crash(v->host, HOST_CRASH_PROCESS);
    /* If a power failure removed the hint before the next start, no program could tell this damage
     * from a torn write (internals/storage.md, "Torn or damaged"). So the kernel writes its cache first. */
    if (hits_last)
        sim_disk_make_durable(c.disk);
    return true;
}

/* Within the same budget as inject_rot, but repeatedly on that node. */
static bool inject_flip(struct sim *s)
{
    struct sim_nemesis *n = s->nemesis;
    struct sim_server *v = prng_chance_ppm(&n->rng, 500000) ? sim_leader(s) : draw_server(s, true);

    n->target = v;
    if (!v || !v->open || (n->damaged_one && !v->corrupted) || sim_wipe_pending(s) ||
        !sim_flip(v, &n->rng))
        return false;
    n->damaged_one = v->corrupted = true;
    return true;
}

static bool inject_transfer(struct sim *s)
{
    struct sim_server *v = sim_leader(s);
    s->nemesis->target = v;
    if (v)
        sim_server_transfer(v);
    return v != NULL;
}

static bool stop_begin(struct sim *s, struct sim_server *v)
{
    if (!v || v->stopping || (v->plan->leaves && (sim_wipe_pending(s) || s->forming)))
        return false;
    sim_server_stop(v);
    return true;
}

static bool stop_begin_later(struct sim *s, struct sim_server *v)
{
    return !s->nemesis->off && host_up(v->host) && stop_begin(s, v);
}

static void stop_later(void *ctx)
{
    struct later *l = ctx;
    (void)stop_begin_later(l->sim, l->server);
}

/* Another stop follows at a wait of a procedure.
 * Sometimes all nodes then restart in turn, twice, as with frequent deployments. */
static bool inject_stop(struct sim *s)
{
    struct sim_server *v = draw_server(s, true);
    const uint32_t count = s->plan.node_count;

    if (!stop_begin(s, v))
        return false;
    s->on.stop_at_wait = stop_begin_later;
    if (s->forming || !prng_chance_ppm(&s->nemesis->rng, 250000))
        return true;
    const uint64_t step_ns = draw_ms(s, 1500, 6000) / count;
    for (uint32_t i = 1; i <= 2 * count; i++)
        after(s, &s->servers[(v->at + i) % count], i * step_ns, stop_later);
    return true;
}

static void wall_jump_undo(void *ctx)
{
    struct later *l = ctx;
    host_wall_jump(l->server->host, -l->jump_ns);
}

/* One clock or all jump by seconds, up to an hour, or months. Half of the jumps are soon undone. */
static bool inject_wall_jump(struct sim *s)
{
    struct sim_nemesis *n = s->nemesis;
    const uint64_t max_ms = PICK(&n->rng, 5, 60, 3600, UINT64_C(180) * 86400) * 1000;
    const int64_t jump_ns = (int64_t)draw_ms(s, 0, 2 * max_ms) - (int64_t)(max_ms * ENV_MS_NS);
    const bool all = prng_chance_ppm(&n->rng, 200000), lasts = prng_chance_ppm(&n->rng, 500000);
    struct sim_server *leader = prng_chance_ppm(&n->rng, 500000) ? sim_leader(s) : NULL;

    n->target = leader ? leader : &s->servers[n->next.node];
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        if (!all && v != n->target)
            continue;
        host_wall_jump(v->host, jump_ns);
        if (lasts)
            continue;
        after(s, v, draw_ms(s, 10, 5000), wall_jump_undo);
        n->laters->jump_ns = jump_ns;
    }
    return true;
}

static void slowness_end(void *ctx)
{
    struct later *l = ctx;

    if (!l->sim->faults_over)
        sim_slow_set(l->server, l->resource, 0);
}

static bool inject_slowness(struct sim *s)
{
    struct sim_nemesis *n = s->nemesis;
    const enum sim_resource resource = (enum sim_resource)prng_below(&n->rng, SIM_RESOURCE_COUNT);
    const bool all = prng_chance_ppm(&n->rng, 200000);
    const uint64_t ns = draw_ms(s, 1000, all ? 4000 : 8000);
    struct sim_server *leader = prng_chance_ppm(&n->rng, 700000) ? sim_leader(s) : NULL;

    n->target = leader ? leader : &s->servers[n->next.node];
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        if (!all && v != n->target)
            continue;
        sim_slow_set(v, resource, (uint32_t)PICK(&n->rng, 10, 30, 100));
        after(s, v, ns, slowness_end);
        n->laters->resource = resource;
    }
    return true;
}

static bool inject(struct sim *s, enum sim_family f)
{
    switch (f) {
    case SIM_FAMILY_CRASH:
        return inject_crash(s, HOST_CRASH_PROCESS);
    case SIM_FAMILY_POWER:
        return inject_crash(s, HOST_CRASH_POWER);
    case SIM_FAMILY_CRASH_CALL:
        return inject_crash_call(s);
    case SIM_FAMILY_CRASH_PROBE:
    case SIM_FAMILY_CUT_PROBE:
        sim_probe_fault(s, f, &s->nemesis->rng);
        return false; /* counted when a node reached the probe */
    case SIM_FAMILY_PAUSE:
        return inject_pause(s);
    case SIM_FAMILY_PARTITION:
        return inject_partition(s);
    case SIM_FAMILY_RESET:
        return inject_reset(s);
    case SIM_FAMILY_LOSS:
        return inject_loss(s);
    case SIM_FAMILY_BLACK_HOLE:
        return inject_black_hole(s);
    case SIM_FAMILY_SYNC_EIO:
        return inject_disk_once(s, SIM_ONCE_SYNC_EIO);
    case SIM_FAMILY_WRITE_EIO:
        return inject_disk_once(s, SIM_ONCE_WRITE_EIO);
    case SIM_FAMILY_READ_EIO:
        return inject_disk_once(s, SIM_ONCE_READ_EIO);
    case SIM_FAMILY_NO_MEMORY:
        return inject_no_memory(s);
    case SIM_FAMILY_NOSPC:
        return inject_nospc(s);
    case SIM_FAMILY_STALL:
        return inject_disk_once(s, SIM_ONCE_STALL);
    case SIM_FAMILY_SLOW:
        return inject_slowness(s);
    case SIM_FAMILY_RELEASE:
        sim_release_begin(s, &s->nemesis->rng);
        return true;
    case SIM_FAMILY_ROT:
        return inject_rot(s);
    case SIM_FAMILY_FLIP:
        return inject_flip(s);
    case SIM_FAMILY_OTHER_READER:
        return sim_other_reader_begin(s, &s->nemesis->rng);
    case SIM_FAMILY_WALL_JUMP:
        return inject_wall_jump(s);
    case SIM_FAMILY_STOP:
        return inject_stop(s);
    case SIM_FAMILY_TRANSFER:
        return inject_transfer(s);
    case SIM_FAMILY_MEMBER:
        sim_membership_change(s);
        return false; /* counted when the removal is done */
    case SIM_FAMILY_SPLIT_VOTE:
        sim_split_vote_begin(s, &s->nemesis->rng);
        return false; /* counted when the situation occurred */
    case SIM_FAMILY_OVERTAKE:
    case SIM_FAMILY_STALE_LEADER:
    case SIM_FAMILY_NEW_LEADER:
        sim_leader_change_begin(s, f);
        return false; /* counted when the situation occurred */
    case SIM_FAMILY_WIPE:
        return sim_wipe_begin(s);
    case SIM_FAMILY_REPLACE:
        return sim_wipe_replace(s);
    case SIM_FAMILY_MOVE:
    case SIM_FAMILY_REAP:
    case SIM_FAMILY_LEAVE:
        sim_node_leave(s, f);
        return false; /* counted when it took effect */
    case SIM_FAMILY_PEER:
        return sim_peers_disturb(s, &s->nemesis->rng);
    case SIM_FAMILY_LATE_UPLOAD:
        sim_peers_delay_upload(s);
        return false; /* counted when an upload is delayed */
    case SIM_FAMILY_COUNT:
        break;
    }
    UNREACHABLE();
}

/* ---- decisions ------------------------------------------------------------------------------- */

/* Replaces *f, the previous fault, by the next one. Returns false if the plan enables none. */
static bool fault_draw(struct sim *s, struct sim_fault *f)
{
    struct prng *r = &s->nemesis->decisions;
    uint64_t every_ns = s->plan.fault_every_ns;
    enum sim_family on[SIM_FAMILY_COUNT];
    uint32_t count = 0;

    for (int i = 0; i < SIM_FAMILY_COUNT; i++)
        if (s->plan.family[i])
            on[count++] = (enum sim_family)i;
    if (count == 0)
        return false;
    f->at_ns += f->at_ns ? prng_range(r, every_ns / 10, 2 * every_ns) : every_ns;
    if (s->nemesis->planned == 1 && f->family == SIM_FAMILY_REAP) /* it needs a stable leader */
        f->at_ns += s->plan.fault_ns / 4;
    f->family = on[prng_below(r, count)];
    /* A seed has few injections, so a family that has not occurred yet is preferred. */
    for (int again = 0; again < 2 && s->result->families[f->family] > 0; again++)
        f->family = on[prng_below(r, count)];
    /* These need an intact cluster, which is rare after other faults. */
    const enum sim_family first =
        s->plan.family[SIM_FAMILY_REPLACE] ? SIM_FAMILY_REPLACE : SIM_FAMILY_REAP;
    if (s->nemesis->planned == 0 && s->plan.family[first] && prng_chance_ppm(r, 800000))
        f->family = first;
    else if (s->nemesis->planned == 0 && s->plan.family[SIM_FAMILY_MEMBER] &&
             s->plan.family[SIM_FAMILY_CUT_PROBE])
        f->family = SIM_FAMILY_CUT_PROBE; /* it rolls a configuration back */
    else if (s->nemesis->planned == 0 && s->plan.family[SIM_FAMILY_MEMBER] &&
             s->plan.profile == SIM_SWARM)
        f->family = SIM_FAMILY_MEMBER; /* among so many families, it would be drawn too rarely */
    else if (s->nemesis->planned == 0 && s->plan.family[SIM_FAMILY_RELEASE])
        f->family = SIM_FAMILY_RELEASE; /* its steps take seconds */
    else if (s->nemesis->planned == 0 && s->plan.family[SIM_FAMILY_STALE_LEADER] &&
             s->plan.profile == SIM_SWARM)
        f->family = SIM_FAMILY_STALE_LEADER; /* other faults would mostly prevent its situation */
    f->node = (uint32_t)prng_below(r, s->plan.node_count);
    f->stream = prng_u64(r) >> 32;
    return true;
}

static void fault_due(void *ctx);

/* Always posts one event, so that a replay of the faults draws the same random numbers as the run
 * that has decided them. */
static void fault_plan(struct sim *s)
{
    static const uint64_t never_ns = UINT64_C(1) << 61;
    const struct sim_faults *given = s->plan.faults;
    struct sim_nemesis *n = s->nemesis;
    bool more =
        given ? n->planned < given->count : n->planned < SIM_FAULTS_MAX && fault_draw(s, &n->next);

    if (more && given)
        n->next = given->at[n->planned];
    n->next.node %= s->plan.node_count;
    if (more && s->plan.record)
        s->plan.record->faults.at[s->plan.record->faults.count++] = n->next;
    n->planned++;
    world_after(s->world, more ? n->began_ns + n->next.at_ns - world_now_ns(s->world) : never_ns,
                fault_due, s);
}

static void fault_due(void *ctx)
{
    struct sim *s = ctx;
    struct sim_nemesis *n = s->nemesis;
    enum sim_family f = n->next.family;
    uint32_t states[SIM_NODES_MAX];
    uint64_t term;

    if (n->off)
        return;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        states[i] = sim_server_states(&s->servers[i], &term);
    world_trace(s->world, "nemesis %s", sim_family_name(f));
    world_note(s->world, "nemesis", (uint64_t)f, 0);
    prng_init(&n->rng, n->next.stream);
    struct sim_server *leader = sim_leader(s);
    struct sim_mark *mark = sim_mark(s, SIM_MARK_FAULT, leader ? leader->at : SIM_NODES_MAX, f);
    n->target = NULL;
    s->disturbed = true;
    s->result->families[f] += inject(s, f);
    if (mark && n->target) {
        mark->node = n->target->at;
        mark->value = true;
    }
    n->target = n->target ? n->target : leader;
    for (int i = 0; n->target && i < SIM_STATE_COUNT; i++)
        s->result->matrix[f][i] += states[n->target->at] >> i & 1;
    fault_plan(s);
}

void sim_nemesis_create(struct sim *s)
{
    s->nemesis = calloc(1, sizeof(*s->nemesis));
    world_stream_init(s->world, &s->nemesis->decisions, "nemesis", 0);
    world_stream_init(s->world, &s->nemesis->rng, "nemesis", 1);
    s->nemesis->off = true;
}

void sim_nemesis_begin(struct sim *s)
{
    s->nemesis->off = false;
    s->nemesis->began_ns = world_now_ns(s->world);
    fault_plan(s);
}

void sim_nemesis_heal(struct sim *s)
{
    s->nemesis->off = true;
    sim_node_leave_heal(s);
    sim_peers_heal(s);
    sim_slow_heal(s);
    sim_release_heal(s);
    world_links_heal(s->world);
    world_net(s->world)->loss_ppm = 0;
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        sim_disk_config(host_disk(v->host))->quota_bytes = 0;
        host_crash_at_call(v->host, HOST_CRASH_PROCESS, 0);
        host_alloc_fail_at(v->host, 0);
        if (host_paused(v->host) && !(s->forming && v->host == s->nemesis->paused_first))
            host_resume(v->host);
        if (!host_up(v->host))
            sim_server_start(v);
    }
}

static bool has_leader(struct sim *s)
{
    return sim_leader(s) != NULL;
}

/* The other families need a complete cluster, or have a budget that assumes one. */
static void start_fault_inject(struct sim *s)
{
    enum sim_family f = (enum sim_family)PICK(
        &s->nemesis->rng, SIM_FAMILY_CRASH, SIM_FAMILY_POWER, SIM_FAMILY_CRASH_CALL,
        SIM_FAMILY_PAUSE, SIM_FAMILY_PARTITION, SIM_FAMILY_RESET, SIM_FAMILY_STOP, SIM_FAMILY_PEER);

    world_trace(s->world, "nemesis %s", sim_family_name(f));
    s->nemesis->next.node = (uint32_t)prng_below(&s->nemesis->rng, s->plan.node_count);
    (void)inject(s, f);
}

void sim_nemesis_disturb_start(struct sim *s)
{
    struct prng *r = &s->nemesis->rng;

    s->disturbed = true;
    s->nemesis->off = false;
    for (uint64_t i = prng_below(r, 4); i > 0; i--) {
        start_fault_inject(s);
        (void)sim_go(s, prng_below(r, PICK(r, 5, 100, 1500) * ENV_MS_NS), has_leader);
    }
    if (sim_go(s, 5 * ENV_S_NS, has_leader)) { /* it adds members, or restores the backup */
        struct sim_server *first = sim_leader(s);
        (void)sim_go(s, prng_below(r, PICK(r, 5, 40, 100) * ENV_MS_NS), NULL);
        uint64_t fate = prng_below(r, 10);
        if (fate < 5) {
            host_crash(first->host, fate % 2 ? HOST_CRASH_POWER : HOST_CRASH_PROCESS);
        } else if (fate < 8) { /* it continues when its successor has accepted writes */
            host_pause(s->nemesis->paused_first = first->host);
            after(s, first, draw_ms(s, 2000, 4000) + 6 * s->plan.heartbeat_timeout_ms * ENV_MS_NS,
                  resume);
        }
    }
    start_fault_inject(s);
    (void)sim_go(s, prng_below(r, 2 * ENV_S_NS), NULL);
    sim_nemesis_heal(s);
}

void sim_nemesis_destroy(struct sim *s)
{
    for (struct later *l = s->nemesis->laters; l;) {
        struct later *next = l->next;
        free(l);
        l = next;
    }
    free(s->nemesis);
}
