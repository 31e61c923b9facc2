/* sim_mount.c — the life of a host with a mount (sim_mount.h).
 *
 *   start ─► programs, one after the other in each slot ─► crash | power failure | stop ─► start
 *
 * Its faults begin with the first fault of the cluster and end with the last. They come from the
 * random numbers of the host, so the nodes get as many faults as in other seeds. */
#include "sim_mount.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <stdlib.h>

enum { SERVES_WITHIN_S = 90 };

/* ---- threads --------------------------------------------------------------------------------- */

struct thread {
    struct env_job job; /* must be the first field */
    struct sim_mount *mount;
    void (*run)(void *argument);
    void *argument;
};

static void thread_run(struct env_job *j)
{
    struct thread *t = (struct thread *)j;

    t->run(t->argument);
}

static void process_exit(struct env *e, void *ctx)
{
    struct sim_mount *m = ctx;

    (void)e;
    sim_kernel_stop(m);
    sim_evaluated(m->sim, SIM_N1);
    if (host_pool_live(m->host))
        sim_violate(m->sim, SIM_N1, "%s stopped and left %zu blocks of memory", host_name(m->host),
                    host_pool_live(m->host));
    m->state = SIM_MOUNT_STOPPED;
    host_exit(m->host);
}

static void thread_done(struct env_job *j)
{
    struct sim_mount *m = ((struct thread *)j)->mount;

    mem_free(j);
    if (--m->threads_running == 0) /* after the callbacks of the closed streams */
        host_post(m->host, 10 * ENV_MS_NS, process_exit, m);
}

static void thread_submit(struct env *e, void *ctx)
{
    env_job_submit(e, ENV_LANE_DATABASES, ctx); /* the lane without a limit */
}

static int thread_spawn(void *ctx, void (*run)(void *argument), void *argument)
{
    struct sim_mount *m = ctx;
    struct thread *t = mem_must_zalloc(sizeof(*t));

    *t = (struct thread){{.run = thread_run, .done = thread_done}, m, run, argument};
    m->threads_running++;
    host_post(m->host, 0, thread_submit, t);
    return 0;
}

static void mutex_lock(void *ctx)
{
    sim_mutex_lock(&((struct sim_mount *)ctx)->mutex);
}

static void mutex_unlock(void *ctx)
{
    sim_mutex_unlock(&((struct sim_mount *)ctx)->mutex);
}

static void channel_wait(void *ctx, const void *channel, uint64_t ns)
{
    struct sim_mount *m = ctx;

    sim_mutex_wait(&m->mutex, channel, sim_mount_chance(m, 3) ? 0 : ns);
}

static void channel_wake(void *ctx, const void *channel)
{
    struct sim_mount *m = ctx;

    ASSERT(m->mutex.locked);
    sim_mutex_wake(m->host, channel);
}

/* ---- in seeds with a lease: what the supervisor of --single does ----------------------------- */

/* The instances of sim_lease.h compete for leases, and most grants of the first count as this host's. */
static const struct sim_grant *grant_due(const struct sim_mount *m)
{
    const struct sim_grant *newest = m->sim->programs.leases->at[0].newest;

    if (m->sim->stop_clients) /* the instances have stopped */
        return NULL;
    return newest && prng_mix(newest->token, m->number) % 4 != 0 ? newest : &sim_grant_of_standby;
}

static void programs_end(struct sim_mount *m)
{
    m->ends_programs = true;
    for (uint32_t i = 0; i < m->program_count; i++)
        m->programs[i].kill_in = prng_range(&m->rng, 1, 60);
    for (uint32_t i = 0; i < m->program_count; i++)
        while (m->programs[i].pool && m->state == SIM_MOUNT_RUNNING)
            sim_mutex_wait(NULL, m, 10 * ENV_MS_NS);
}

static void lease_follow(struct sim_mount *m)
{
    if (m->grant == &sim_grant_of_standby)
        mount_keep(m->mount, SIM_MOUNT_DATABASE);
    if (m->grant == grant_due(m))
        return;
    if (m->active_ns) /* a former holder does not know that at once */
        sim_mutex_wait(NULL, m, PICK(&m->rng, 0, 200, 1000, 1000) * ENV_MS_NS);
    programs_end(m);
    if (m->state != SIM_MOUNT_RUNNING)
        return;
    m->grant = grant_due(m);
    m->active_ns = m->grant && m->grant != &sim_grant_of_standby ? world_now_ns(m->sim->world) : 0;
    mount_require_current(m->mount, m->active_ns != 0);
    m->ends_programs = false;
    sim_mutex_wake(m->host, m);
}

/* ---- one incarnation ------------------------------------------------------------------------- */

static void slot_run(void *argument)
{
    struct sim_program *p = argument;
    struct sim_mount *m = p->mount;

    /* The first one is alone for a moment, as a change of the journal mode requires. */
    sim_mutex_wait(NULL, m, p == m->programs ? 0 : prng_below(&m->rng, 300 * ENV_MS_NS));
    if (m->sim->programs.election && p == m->programs)
        sim_kernel_run(p, sim_program_alone);
    while (m->state == SIM_MOUNT_RUNNING) {
        if (m->ends_programs) {
            sim_mutex_wait(NULL, m, ENV_S_NS);
            continue;
        }
        if (!m->sim->stop_clients)
            sim_kernel_run(p, sim_program_workload);
        else if (p != m->programs || m->progress == SIM_MOUNT_SERVED)
            break;
        else if (m->progress != SIM_MOUNT_WORKLOAD)
            sim_kernel_run(p, sim_program_final);
        sim_mutex_wait(NULL, m, PICK(&m->rng, 5, 50, 500) * m->program_count * ENV_MS_NS);
    }
    m->programs_running--;
    sim_mutex_wake(m->host, m);
}

static void main_run(void *argument)
{
    struct sim_mount *m = argument;

    (void)!env_dir_create(m->config.env, m->config.directory);
    m->mount = mount_create(&m->config);
    ASSERT(m->mount);
    for (m->programs_running = 0; m->programs_running < m->program_count; m->programs_running++)
        (void)thread_spawn(m, slot_run, &m->programs[m->programs_running]);
    while (m->state == SIM_MOUNT_RUNNING && m->programs_running > 0) {
        sim_mutex_wait(NULL, m, m->grant ? 50 * ENV_MS_NS : 60 * ENV_S_NS);
        if (m->grant)
            lease_follow(m);
    }
    mount_stop(m->mount);
    for (uint32_t i = 0; i < m->program_count; i++)
        m->programs[i].kill_in = prng_range(&m->rng, 1, 60);
    while (m->programs_running > 0)
        sim_mutex_wait(NULL, m, 60 * ENV_S_NS);
    mount_destroy(m->mount);
}

static void boot(struct env *e, void *ctx)
{
    struct sim_mount *m = ctx;

    m->config.env = e;
    sim_kernel_start(m);
    (void)thread_spawn(m, main_run, m);
}

static void programs_reset(struct sim_mount *m)
{
    for (int i = 0; i < SIM_PROGRAMS_MAX; i++) {
        sim_pool_drop(m->programs[i].pool);
        m->programs[i] = (struct sim_program){.mount = m};
    }
}

static void start(struct sim_mount *m)
{
    sim_probe(m->sim,
              m->state == SIM_MOUNT_STOPPED ? SIM_PROBE_MOUNT_RESTART : SIM_PROBE_MOUNT_CRASH,
              host_incarnation(m->host) > 0);
    programs_reset(m);
    m->state = SIM_MOUNT_RUNNING;
    m->mutex = (struct sim_mutex){.locked = false};
    m->threads_running = 0;
    m->grant = m->sim->plan.services.leases && !m->sim->stop_clients ? &sim_grant_of_standby : NULL;
    m->active_ns = 0;
    m->ends_programs = false;
    m->program_count = (uint32_t)prng_range(&m->rng, 1, SIM_PROGRAMS_MAX);
    m->config.staleness_ns =
        PICK(&m->rng, 0, 0, 0, 100 * ENV_MS_NS, 500 * ENV_MS_NS, MOUNT_ANY_AGE);
    m->config.holder_reads_locally = m->config.staleness_ns == 0 && sim_mount_chance(m, 80);
    m->config.idle_ns = PICK(&m->rng, 1, 100, 60000) * ENV_MS_NS;
    m->config.checkpoint_frames = (uint32_t)PICK(&m->rng, 1, 10, 40, 200);
    m->config.timeout_ns = 2 * ENV_S_NS;
    if (m->sim->programs.election) {
        m->config.timeout_ns = SIM_ELECTION_TIMEOUT_S * ENV_S_NS;
        m->config.staleness_ns = 0;
    }
    host_start(m->host, boot, m);
}

/* ---- faults ---------------------------------------------------------------------------------- */

/* reachable: a bit for each node. */
static void links_set(struct sim_mount *m, uint64_t reachable)
{
    for (uint32_t i = 0; i < m->sim->plan.node_count; i++) {
        world_link_set(m->sim->world, m->host, m->sim->servers[i].host, reachable >> i & 1);
        world_link_set(m->sim->world, m->sim->servers[i].host, m->host, reachable >> i & 1);
    }
}

static void fault_inject(struct sim_mount *m)
{
    struct sim_disk *disk = host_disk(m->host);
    struct prng *r = &m->rng;
    const uint64_t dice = prng_below(r, 100);

    if (!host_up(m->host)) { /* it may have to start from what its disk has */
        if (dice < 50)
            host_crash(m->host, HOST_CRASH_POWER);
        if (dice % 3 == 0)
            links_set(m, 0);
    } else if (dice < 10) {
        host_crash_at_call(m->host, dice % 2 ? HOST_CRASH_POWER : HOST_CRASH_PROCESS,
                           prng_range(r, 1, 200));
    } else if (dice < 17) {
        m->state = SIM_MOUNT_STOPPING;
        sim_mutex_wake(m->host, m);
    } else if (dice < 24) {
        links_set(m, dice % 2 ? 0 : prng_u64(r));
    } else if (dice < 29) {
        sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + prng_range(r, 1, 20000);
    } else if (dice < 37) {
        const uint64_t kind =
            PICK(r, SIM_ONCE_NOSPC, SIM_ONCE_NOSPC, SIM_ONCE_WRITE_EIO, SIM_ONCE_SYNC_EIO);
        sim_disk_fail_once(disk, (enum sim_disk_once)kind,
                           kind == SIM_ONCE_SYNC_EIO ? 0 : prng_below(r, 30));
    } else if (dice < 55 && m->state == SIM_MOUNT_RUNNING) {
        struct sim_program *p = &m->programs[prng_below(r, m->program_count)];
        p->kill_in = prng_range(r, 1, 200);
    }
}

static void on_tick(void *ctx)
{
    struct sim_mount *m = ctx;
    struct sim *s = m->sim;

    if (m->progress == SIM_MOUNT_SERVED)
        return;
    if (s->faults_over || sim_mount_chance(m, 60)) {
        links_set(m, UINT64_MAX);
        sim_disk_config(host_disk(m->host))->quota_bytes = 0;
    }
    if (s->faults_over) {
        host_crash_at_call(m->host, HOST_CRASH_PROCESS, 0);
        sim_disk_cancel_failures(host_disk(m->host));
    } else if (s->disturbed) {
        fault_inject(m);
    }
    if (!host_up(m->host))
        start(m);
    world_after(s->world, prng_range(&m->rng, 1, 800 * ENV_MS_NS), on_tick, m);
}

/* ---- all mounts ------------------------------------------------------------------------------ */

void sim_mounts_create(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.mount_count; i++) {
        struct sim_mount *m = s->programs.mounts[i] = calloc(1, sizeof(*m));
        char name[16];
        ASSERT(m);
        m->sim = s;
        m->number = i + 1;
        (void)snprintf(name, sizeof(name), "mount%u", m->number);
        world_stream_init(s->world, &m->rng, name, 0);
        m->host = world_host_add(s->world, name, NULL);
        sim_disk_config(host_disk(m->host))->profile = s->plan.disk.profile;
        sim_disk_config(host_disk(m->host))->unsafe_overwrite = s->plan.disk.unsafe_overwrite;
        m->config.directory = "replicas";
        m->config.host = (struct mount_host){.ctx = m,
                                             .lock = mutex_lock,
                                             .unlock = mutex_unlock,
                                             .wait = channel_wait,
                                             .wake = channel_wake,
                                             .spawn = thread_spawn};
        sim_mount_links_provide(&m->config.host);
        on_tick(m);
    }
}

static bool all_opened(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.mount_count; i++)
        if (s->programs.mounts[i]->progress < SIM_MOUNT_OPENED)
            return false;
    return !sim_loader_is_busy(s);
}

static bool all_ended(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.mount_count; i++)
        if (s->programs.mounts[i]->progress != SIM_MOUNT_SERVED ||
            host_up(s->programs.mounts[i]->host))
            return false;
    return true;
}

static bool last_row_send(struct sim *s, struct sim_server *v)
{
    int status = 0;

    free(sim_single_request(s, v, "POST", "/db/execute",
                            "[\"INSERT OR IGNORE INTO child(id) VALUES(" SIM_MOUNT_LAST_ROW ")\"]",
                            5 * ENV_S_NS, &status));
    return status == 200;
}

/* With a low limit, the mounts can have all connections that the leader allows to their database. */
static void last_row_write(struct sim *s)
{
    bool is_written = last_row_send(s, sim_leader(s));

    for (uint32_t i = 0; !is_written && s->plan.connection_max && i < s->plan.node_count; i++)
        is_written = last_row_send(s, &s->servers[i]);
}

void sim_mounts_check_final(struct sim *s)
{
    static const char *const missing[] = {[SIM_MOUNT_FINAL] = "open its database",
                                          [SIM_MOUNT_OPENED] = "show the write of another client",
                                          [SIM_MOUNT_CAUGHT_UP] = "accept a write",
                                          [SIM_MOUNT_WROTE] = "shorten its WAL",
                                          [SIM_MOUNT_SERVED] = "stop"};
    const uint64_t end_ns = world_now_ns(s->world) + SERVES_WITHIN_S * ENV_S_NS;

    for (uint32_t i = 0; i < s->plan.mount_count; i++)
        s->programs.mounts[i]->progress = SIM_MOUNT_FINAL;
    while (!all_ended(s) && world_now_ns(s->world) < end_ns && !s->result->violated) {
        if (sim_go(s, ENV_S_NS, all_opened) && sim_leader(s))
            last_row_write(s);
        (void)sim_go(s, 2 * ENV_S_NS, all_ended);
    }
    for (uint32_t i = 0; i < s->plan.mount_count; i++) {
        const struct sim_mount *m = s->programs.mounts[i];
        sim_evaluated(s, SIM_L8);
        if (m->progress != SIM_MOUNT_SERVED || host_up(m->host))
            sim_violate(s, SIM_L8, "%s does not %s within %d s", host_name(m->host),
                        missing[m->progress], SERVES_WITHIN_S);
    }
}

static void first_start(struct sim *s)
{
    start(s->programs.mounts[0]);
}

void sim_mounts_check_election(struct sim *s)
{
    /* With a small limit for request bodies, commits also fail without an election. */
    if (s->plan.mount_count > 0 && !s->plan.limits.http_body_bytes)
        sim_election_play(s, first_start, all_ended);
}

void sim_mounts_destroy(struct sim *s)
{
    for (uint32_t i = 0; i < SIM_MOUNTS_MAX && s->programs.mounts[i]; i++) {
        programs_reset(s->programs.mounts[i]);
        sim_text_free(&s->programs.mounts[i]->request);
        free(s->programs.mounts[i]);
    }
}
