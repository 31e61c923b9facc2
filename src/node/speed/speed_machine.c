/* speed_machine.c — measures the disk and the processor of this node.
 *
 * A leader does more work than its followers, and its successor would do the same work. So the
 * results must not depend on it: the disk gets an allowance for the traffic of this process, and the
 * processor is judged by how much time the process can get, not by how long its work takes. */
#include "speed_module_int.h"

#include <rq/env_watch.h>

enum {
    /* An ordinary disk: 32 MB/s of writes, and 500 random reads of a page per second. */
    WRITTEN_BYTE_NS = 30,
    READ_BYTE_NS = 500,
    LIGHT_WORK_MS = 500,    /* less own work than this delays nothing */
    OWN_WORK_INTERVALS = 8, /* own_work_ns has about the work of so many intervals */
    OWN_WORK_MAX_MS = 30 * 1000,
    OTHER_OPERATION_MS = 4000, /* a sound disk may need this long, for example to sync a snapshot */
    LATE_MS = 20,
    PROBE_MS = 400, /* several periods of a CPU quota */
};

/* ---- disk ------------------------------------------------------------------------------------ */

static uint64_t allowance_ns(const struct speed_machine *m)
{
    return m->own_work_ns - min_u64(m->own_work_ns, LIGHT_WORK_MS * ENV_MS_NS);
}

/* The operating system writes long after the process has, so work is forgotten only gradually. */
static void own_work_update(struct speed_machine *m, const struct env_meter_totals *now)
{
    m->own_work_ns -=
        min_u64(m->own_work_ns / OWN_WORK_INTERVALS, 2 * ENV_MS_NS * SPEED_INTERVAL_MS);
    m->own_work_ns += (now->written_bytes - m->totals.written_bytes) * WRITTEN_BYTE_NS +
                      (now->read_bytes - m->totals.read_bytes) * READ_BYTE_NS;
    m->own_work_ns = min_u64(m->own_work_ns, OWN_WORK_MAX_MS * ENV_MS_NS);
}

/* One operation can wait for all recent work, but operations in a row share it. A thread that waits
 * for a processor also makes its file operation look slow. */
static uint64_t explained_ns(const struct node *n, unsigned shares)
{
    return allowance_ns(&n->speed->machine) / shares + n->speed->report.late_ms * ENV_MS_NS;
}

/* Returns 0 if there was no operation between the two totals. */
static uint64_t average_ns(struct env_meter_operations before, struct env_meter_operations now)
{
    return now.count > before.count ? (now.ns - before.ns) / (now.count - before.count) : 0;
}

static void disk_end_interval(struct node *n, const struct env_meter_totals *now)
{
    struct speed_machine *m = &n->speed->machine;
    const uint64_t now_ms = node_now_ms(n), sync_ns = latency_take_fastest_sync(n);
    const bool was_used =
        now->reads.count > m->totals.reads.count || now->writes.count > m->totals.writes.count;
    /* In one average, the many reads from the cache would hide slow writes. */
    const uint64_t operation_ns =
        max_u64(average_ns(m->totals.reads, now->reads), average_ns(m->totals.writes, now->writes));
    /* A disk that serves one request at a time lets a page wait behind a few syncs of this node. */
    const uint64_t queued_ns = min_u64(SPEED_FACTOR * sync_ns, NODE_SLOW_DISK_MS * ENV_MS_NS);

    own_work_update(m, now);
    if (sync_ns > 0)
        speed_samples_add(&m->log, now_ms, sync_ns, explained_ns(n, OWN_WORK_INTERVALS));
    if (was_used)
        speed_samples_add(&m->files, now_ms, operation_ns,
                          explained_ns(n, OWN_WORK_INTERVALS) + queued_ns);
    /* The samples of the log stay until the next writes, which reach every member. */
    speed_samples_expire(&m->files, now_ms);
}

/* One operation proves that the disk is slow only if it outlasts the heartbeat timeout. */
static struct wire_duration disk_duration(const struct node *n, const struct speed_samples *s,
                                          uint64_t running_ns)
{
    struct wire_duration d = speed_samples_range(s);
    const uint32_t unexplained_ms = speed_ms(running_ns - min_u64(running_ns, explained_ns(n, 1)));

    if (running_ns > 0)
        d.most_ms = (uint32_t)max_u64(d.most_ms, speed_ms(running_ns));
    if (unexplained_ms > n->config.heartbeat_timeout_ms)
        d.least_ms = (uint32_t)max_u64(d.least_ms, unexplained_ms);
    return d;
}

/* Writes can also wait behind a snapshot, and then use neither the log nor a database file. */
static uint64_t files_running_ns(struct env *e)
{
    const uint64_t any_ns = env_disk_wait_ns(e);

    return max_u64(env_meter_running_ns(e),
                   any_ns - min_u64(any_ns, OTHER_OPERATION_MS * ENV_MS_NS));
}

void speed_machine_report_disk(struct node *n)
{
    const uint64_t log_ns = log_writer_running_ns(n);

    n->speed->report.log = disk_duration(n, &n->speed->machine.log, log_ns);
    n->speed->report.files = disk_duration(n, &n->speed->machine.files, files_running_ns(n->env));
}

/* ---- processor ------------------------------------------------------------------------------- */

static uint32_t permille(uint64_t cpu_ns, uint64_t real_ns)
{
    return (uint32_t)min_u64(1 + cpu_ns / (1 + real_ns / 1000), 1000);
}

static void probe_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct speed_module, machine.probe)->node;

    n->speed->machine.probe_cpu_ns = env_meter_cpu_probe(n->env, PROBE_MS * ENV_MS_NS);
}

static void probe_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct speed_module, machine.probe)->node;
    struct speed_machine *m = &n->speed->machine;

    m->is_probing = false;
    m->cpu_valid_until_ms = node_now_ms(n) + SPEED_SAMPLE_LIFE_MS;
    n->speed->report.cpu_permille = permille(m->probe_cpu_ns, PROBE_MS * ENV_MS_NS);
    n->events->job_ended(n);
}

static void lateness_add(struct node *n, uint64_t late_ns)
{
    struct speed_samples *s = &n->speed->machine.lateness;
    uint32_t late_count = 0;

    speed_samples_add(s, node_now_ms(n), late_ns, 0);
    for (uint32_t i = 0; i < s->count; i++)
        late_count += s->newest_first[i].took.most_ms >= LATE_MS;
    n->speed->report.late_ms = speed_samples_range(s).most_ms;
    const bool is_often_late = late_count >= SPEED_SAMPLES / 2;
    /* A good result from before the delays says nothing about them. */
    if (is_often_late && !n->speed->report.is_often_late &&
        n->speed->report.cpu_permille >= NODE_SLOW_CPU_PERMILLE)
        n->speed->machine.cpu_valid_until_ms = 0;
    n->speed->report.is_often_late = is_often_late;
}

/* A probe wastes processor time, so it runs only if this node or its leader seems to lack that. */
static void cpu_end_interval(struct node *n, uint32_t used_permille)
{
    struct speed_machine *m = &n->speed->machine;
    struct wire_speed *own = &n->speed->report;
    const struct wire_speed *leader = node_speed(n, n->view.leader);

    if (m->is_probing)
        return;
    if (node_now_ms(n) < m->cpu_valid_until_ms) {
        own->cpu_permille = (uint32_t)max_u64(own->cpu_permille, used_permille);
        return;
    }
    m->is_probing = (own->is_often_late && used_permille < NODE_SLOW_CPU_PERMILLE) ||
                    (n->view.am_voter && leader && node_speed_lacks_cpu(leader));
    if (!m->is_probing) {
        own->cpu_permille = 0;
        return;
    }
    m->probe.run = probe_run;
    m->probe.done = probe_done;
    env_job_submit(n->env, ENV_LANE_DATABASES, &m->probe);
}

void speed_machine_end_interval(struct node *n, uint64_t late_ns)
{
    struct speed_machine *m = &n->speed->machine;
    const struct env_meter_totals now = env_meter_totals(n->env);
    const uint64_t now_ns = env_now_ns(n->env);

    lateness_add(n, late_ns);
    disk_end_interval(n, &now);
    cpu_end_interval(n, permille(now.cpu_ns - m->totals.cpu_ns, now_ns - m->totals_ns));
    m->totals = now;
    m->totals_ns = now_ns;
    speed_machine_report_disk(n);
}

bool speed_machine_reads_slowly(const struct node *n)
{
    const struct wire_speed *own = &n->speed->report;

    return own->files.least_ms >= NODE_SLOW_DISK_MS || node_speed_lacks_cpu(own);
}

/* The report also counts one running job that has outlasted the heartbeat timeout. If that timeout is
 * short, the job may only have waited for a processor a few times. */
static uint32_t disk_least_ms(struct wire_duration reported, const struct speed_samples *samples)
{
    enum { ONE_JOB_MS = 1000 };

    return reported.least_ms > ONE_JOB_MS ? reported.least_ms
                                          : speed_samples_range(samples).least_ms;
}

struct speed_disk speed_machine_disk(const struct node *n)
{
    const struct speed_machine *m = &n->speed->machine;
    const struct wire_speed *own = &n->speed->report;
    const uint64_t unused_ms = node_now_ms(n) - m->log.newest_first[0].at_ms;
    const bool log_is_used = log_writer_is_busy(n) || unused_ms <= SPEED_SAMPLE_LIFE_MS;

    return (struct speed_disk){.log_ms = log_is_used ? disk_least_ms(own->log, &m->log) : 0,
                               .files_ms = disk_least_ms(own->files, &m->files)};
}

bool speed_machine_is_probing(const struct node *n)
{
    return n->speed->machine.is_probing;
}
