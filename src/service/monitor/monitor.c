/* monitor.c — a job measures the data directory at intervals, because /status and /metrics must not
 * wait for the disk. A request gets the last result, and starts the next job early. */
#include <rq/monitor.h>

#include <rq/env_room.h>
#include <rq/health.h>
#include <rq/otlp.h>
#include <rq/util/clamp.h>
#include <rq/util/date.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>

#include <stdio.h>

enum {
    INTERVAL_MS = 10 * 1000,
    INTERVAL_MIN_MS = 500,
    DEPTH_MAX = 4,
    FILES_MAX = 10000,      /* outside databases/ */
    PAUSE_MS_PER_FILE = 10, /* within it; about 2,000 times what a file takes */
    PATH_BYTES = 8192,
};

struct monitor {
    struct env *env;
    struct otlp_config export;
    const char *dir;
    struct tls *http_tls, *node_tls; /* NULL: none */
    const struct api *api;
    struct otlp *otlp; /* NULL: not started */
    struct api_disk disk;
    uint64_t http_expiry_s, node_expiry_s; /* Unix times; 0: no certificate */
    uint64_t measured_ns;
    struct env_timer timer; /* armed between two jobs */
    bool is_measuring;

    atomic_bool stopping;
    struct env_turn stop_turn;
    uint32_t stop_waits; /* for the job or stop_turn, and for otlp */
    void (*stopped)(void *ctx);
    void *stopped_ctx;

    struct env_job job; /* it owns the following fields while it runs */
    struct api_disk found;
    uint32_t file_count;
    uint64_t databases_bytes, databases_due_ns;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

/* name: of a file or directory in the data directory (reference/daemon.md, "Data directory"). */
static uint64_t *sum_of(struct api_disk *d, const char *name)
{
    if (strcmp(name, "raft") == 0)
        return &d->log_bytes;
    if (strcmp(name, "snapshot") == 0)
        return &d->snapshot_bytes;
    if (strstr(name, "db.sqlite") == name)
        return &d->database_bytes;
    return strstr(name, "rqlite-") == name ? &d->temporary_bytes : &d->other_bytes;
}

struct scan {
    struct monitor *m;
    const char *path;
    uint64_t *sum; /* NULL: the data directory, whose entries have different sums */
    int depth;
};

/* Adds allocated bytes, not sizes: files can have holes. */
static bool entry_measure(void *ctx, const char *name, const struct env_file_facts *facts)
{
    const struct scan *s = ctx;
    char path[PATH_BYTES];
    struct scan below = {s->m, path, s->sum ? s->sum : sum_of(&s->m->found, name), s->depth + 1};

    if (!s->sum && strcmp(name, "databases") == 0) {
        /* The first measurement must not slow the start. */
        if (s->m->measured_ns == 0 || env_now_ns(s->m->env) < s->m->databases_due_ns)
            return true;
        s->m->databases_bytes = 0;
        s->m->databases_due_ns = env_now_ns(s->m->env);
        below.sum = &s->m->databases_bytes;
    }
    *below.sum += facts->allocated_bytes;
    if (facts->kind == ENV_KIND_DIRECTORY && s->depth < DEPTH_MAX) {
        (void)snprintf(path, sizeof(path), "%s/%s", s->path, name);
        (void)!env_dir_scan(s->m->env, path, entry_measure, &below); /* it may be gone */
    }
    if (below.sum != &s->m->databases_bytes)
        return ++s->m->file_count < FILES_MAX;
    s->m->databases_due_ns += PAUSE_MS_PER_FILE * ENV_MS_NS;
    return !atomic_load(&s->m->stopping);
}

static void measure_run(struct env_job *job)
{
    struct monitor *m = LIST_ENTRY(job, struct monitor, job);
    struct scan top = {.m = m, .path = m->dir};
    struct env_file_facts record;
    struct disk_room room;
    char path[PATH_BYTES];

    m->found = (struct api_disk){.size_bytes = 0};
    m->file_count = 0;
    if (disk_room_measure(m->env, m->dir, &room) != 0)
        return;
    m->found.free_bytes = room.free_bytes;
    m->found.size_bytes = room.size_bytes;
    (void)snprintf(path, sizeof(path), "%s/snapshot/record.a", m->dir);
    if (env_file_stat(m->env, path, &record) == 0)
        m->found.snapshot_wall_ns = record.changed_ns;
    (void)!env_dir_scan(m->env, m->dir, entry_measure, &top);
}

/* ---- on the loop ----------------------------------------------------------------------------- */

static void on_interval(struct env_timer *t)
{
    monitor_start(t->ctx);
}

static void part_stopped(void *ctx)
{
    struct monitor *m = ctx;

    if (--m->stop_waits == 0)
        m->stopped(m->stopped_ctx);
}

static void stop_turn_ran(struct env_turn *t)
{
    part_stopped(t->ctx);
}

static void expiry_get(void *ctx, uint64_t *http_s, uint64_t *node_s)
{
    const struct monitor *m = ctx;

    *http_s = m->http_tls ? tls_expiry(m->http_tls) : 0;
    *node_s = m->node_tls ? tls_expiry(m->node_tls) : 0;
}

/* After an error, the values that could not be measured are 0. */
static void measured(struct env_job *job)
{
    struct monitor *m = LIST_ENTRY(job, struct monitor, job);

    m->is_measuring = false;
    if (atomic_load(&m->stopping)) {
        part_stopped(m);
        return;
    }
    m->disk = m->found;
    m->disk.database_bytes += m->databases_bytes;
    expiry_get(m, &m->http_expiry_s, &m->node_expiry_s);
    m->measured_ns = env_now_ns(m->env);
    env_timer_arm(&m->timer, INTERVAL_MS * ENV_MS_NS);
}

void monitor_start(struct monitor *m)
{
    if (m->is_measuring || atomic_load(&m->stopping))
        return;
    env_timer_disarm(&m->timer);
    m->is_measuring = true;
    env_job_submit(m->env, ENV_LANE_READ, &m->job);
}

static void disk_get(void *ctx, struct api_disk *out)
{
    struct monitor *m = ctx;

    *out = m->disk;
    if (env_timer_armed(&m->timer) &&
        env_now_ns(m->env) - m->measured_ns > INTERVAL_MIN_MS * ENV_MS_NS)
        monitor_start(m);
}

static void expiry_check(const struct monitor *m, uint64_t expiry_s, bool is_ca, const char *flag,
                         struct health *h)
{
    /* A new CA takes longer, because all clients need it. */
    enum { DAY_S = 24 * 3600, WARN_DAYS = 14, CA_WARN_DAYS = 28 };
    const int64_t left_s = (int64_t)expiry_s - env_wall_ns(m->env) / (int64_t)ENV_S_NS;
    char date[DATE_TEXT_MAX];

    if (expiry_s != 0 && left_s < (int64_t)(is_ca ? CA_WARN_DAYS : WARN_DAYS) * DAY_S)
        health_raise(h, HEALTH_CERTIFICATE_EXPIRING, NULL, "the %s of %s %s at %sZ",
                     is_ca ? "CA" : "certificate", flag, left_s < 0 ? "expired" : "expires",
                     date_text(date_of_seconds((int64_t)expiry_s), date));
}

/* t: may be NULL. flag: the one that names its certificate. */
static void certificate_check(const struct monitor *m, struct tls *t, uint64_t expiry_s,
                              const char *flag, struct health *h)
{
    if (!t)
        return;
    expiry_check(m, expiry_s, false, flag, h);
    expiry_check(m, tls_ca_expiry(t), true, flag, h);
    const char *refusal = tls_refusal(t);
    if (refusal)
        health_raise(h, HEALTH_CERTIFICATE_REFUSED, NULL,
                     "it still uses the previous content of %s (%s)", flag, refusal);
}

void monitor_health(const struct monitor *m, const struct node *n, struct health *h)
{
    const struct api_disk *d = &m->disk;
    const uint64_t reserve = limit_disk_reserve(d->size_bytes);
    struct node_status s;

    certificate_check(m, m->node_tls, m->node_expiry_s, "-node-cert", h);
    certificate_check(m, m->http_tls, m->http_expiry_s, "-http-cert", h);
    node_status_get(n, &s);
    /* The space for a VACUUM on the leader. The second reserve is for its log. */
    const uint64_t vacuum = 2 * (reserve + s.db.page_count * (uint64_t)s.db_settings.page_size);
    if (d->size_bytes != 0 && d->free_bytes < max_u64(vacuum, d->size_bytes / 10))
        health_raise(h, d->free_bytes < reserve ? HEALTH_DISK_FULL : HEALTH_DISK_LOW, NULL,
                     "%llu of %llu MB are free on its disk; writes need %llu MB, a VACUUM %llu MB",
                     (unsigned long long)d->free_bytes >> 20,
                     (unsigned long long)d->size_bytes >> 20, (unsigned long long)reserve >> 20,
                     (unsigned long long)vacuum >> 20);
}

/* ---- OTLP ------------------------------------------------------------------------------------ */

static void export_status(void *ctx, struct buf *out)
{
    const struct monitor *m = ctx;

    if (m->otlp)
        otlp_status(m->otlp, out);
}

static void export_collect(void *ctx, otlp_add_fn *add, void *to)
{
    const struct monitor *m = ctx;

    api_vars_each(m->api, add, to);
}

void monitor_export_begin(struct monitor *m, const struct api *a)
{
    m->api = a;
    if (m->export.endpoint[0] != '\0' && !m->otlp)
        m->otlp = otlp_start(m->env, &m->export);
}

void monitor_export_end(struct monitor *m)
{
    if (m->otlp)
        otlp_collect_last(m->otlp);
}

/* ---- creation and shutdown ------------------------------------------------------------------- */

struct monitor *monitor_create(struct env *e, const struct monitor_config *config,
                               struct api_monitor *out)
{
    struct monitor *m = mem_must_zalloc(sizeof(*m));

    m->env = e;
    m->export = config->otlp;
    m->export.collect = export_collect;
    m->export.ctx = m;
    m->dir = config->dir;
    m->http_tls = config->http_tls;
    m->node_tls = config->node_tls;
    m->job = (struct env_job){.run = measure_run, .done = measured};
    env_timer_init(&m->timer, e, on_interval, m);
    env_turn_init(&m->stop_turn, e, stop_turn_ran, m);
    *out = (struct api_monitor){
        .disk = disk_get, .expiry = expiry_get, .otlp = export_status, .ctx = m};
    return m;
}

void monitor_stop(struct monitor *m, void (*stopped)(void *ctx), void *ctx)
{
    atomic_store(&m->stopping, true);
    env_timer_disarm(&m->timer);
    m->stopped = stopped;
    m->stopped_ctx = ctx;
    m->stop_waits = m->otlp ? 2 : 1;
    if (!m->is_measuring)
        env_turn_schedule(&m->stop_turn);
    if (m->otlp)
        otlp_stop(m->otlp, part_stopped, m);
}

void monitor_destroy(struct monitor *m)
{
    if (!m)
        return;
    otlp_destroy(m->otlp);
    mem_free(m);
}
