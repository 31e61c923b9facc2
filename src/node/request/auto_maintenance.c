/* auto_maintenance.c — automatic VACUUM and ANALYZE. The leader executes them at intervals, like
 * writes of clients. The interval starts at the last one, which every node has from the log, or at
 * the first write. Nothing is executed if there was no write since.
 *
 *   check (timer) ─► due? ─► VACUUM: enough disk space? (READ lane) ─► submit a write
 *
 * A VACUUM writes the whole database again: to a temporary file, the WAL, the log and, with the
 * next snapshot, to the journal of the stored snapshot. A large result becomes a new file instead, in the space of the temporary one, while the log stays short. */
#include "node_int.h"

enum {
    CHECK_MIN_MS = 100,
    CHECK_MAX_MS = 10 * 1000,
    /* Minimum delay of a VACUUM after one was postponed for lack of disk space. */
    PUT_OFF_MS = 10 * 60 * 1000,
    ENTRY_MS = 60 * 1000,
};

static bool may_check(const struct node *n)
{
    return n->phase == NODE_OPEN && n->view.role == RAFT_LEADER && !n->view.transferring &&
           !n->request.maintenance.busy && !n->request.maintenance.in_lane;
}

static bool due(const struct node *n, const struct db_maintenance_time *last, uint64_t interval_ms)
{
    const struct db_state *s = &n->request.apply.state;
    int64_t base = last->wall_ns ? last->wall_ns : s->maintenance.first_wall_ns;
    int64_t now = env_wall_ns(n->env);

    return interval_ms && base && s->changed_index > last->index && now > base &&
           (uint64_t)(now - base) / ENV_MS_NS >= interval_ms;
}

/* ---- submitting a write ---------------------------------------------------------------------- */

static void answered(void *ctx, const struct node_answer *a)
{
    struct node *n = ctx;

    n->request.maintenance.busy = false;
    if (a->rc == ERR_NOSPC) /* each attempt holds the writer */
        n->request.maintenance.not_before_ns = env_now_ns(n->env) + PUT_OFF_MS * ENV_MS_NS;
    if (a->rc)
        env_log(n->env, "store", "automatic maintenance: %s",
                a->text && a->text[0] ? a->text : err_text_of(a->rc));
}

static void submit(struct node *n, const char *sql)
{
    struct node_request r = {.forwarded = true}; /* no effect if this node is no longer leader */
    struct buf b;

    buf_init(&b, LIMIT_ENTRY_BYTES);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, WIRE_CMD_MAINTENANCE, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(sql));
    int rc = wire_cmd_finish(&b);
    r.f.kind = WIRE_EXECUTE;
    r.f.timeout_ms = ENTRY_MS;
    r.f.payload = buf_slice(&b);
    n->request.maintenance.busy = true;
    if (rc == 0)
        rc = node_submit(n, &r, answered, n, NULL);
    if (rc)
        n->request.maintenance.busy = false; /* the next check tries again */
    buf_fini(&b);
}

/* ---- disk space ------------------------------------------------------------------------------ */

static void space_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, request.maintenance.job);

    /* Unknown: a full disk is reported by the write itself. */
    if (env_disk_free(n->env, n->dir, &n->request.maintenance.free_bytes))
        n->request.maintenance.free_bytes = UINT64_MAX;
}

/* The temporary file takes the size of the database, and so does a WAL on disk. So do log and journal, up to a limit. */
static uint64_t space_needed(const struct node *n)
{
    uint64_t bytes = n->request.apply.state.page_count * (uint64_t)n->db_settings.page_size;
    uint64_t max = n->config.limits.vacuum_file_bytes;

    return bytes * (n->config.db.on_disk ? 2 : 1) + 2 * (bytes < max ? bytes : max);
}

static void space_known(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, request.maintenance.job);
    struct auto_maintenance *u = &n->request.maintenance;
    uint64_t needed = space_needed(n);

    u->in_lane = false;
    if (may_check(n) && u->free_bytes < needed) {
        n->counters.vacuums_put_off++;
        u->not_before_ns = env_now_ns(n->env) + PUT_OFF_MS * ENV_MS_NS;
        env_warn(n->env, "store",
                 "automatic VACUUM put off: it needs %llu bytes of disk, %llu are free",
                 (unsigned long long)needed, (unsigned long long)u->free_bytes);
    } else if (may_check(n)) {
        submit(n, DB_MAINTENANCE_VACUUM);
    }
    n->events->job_ended(n);
}

/* ---- checks ---------------------------------------------------------------------------------- */

static uint64_t check_every_ms(const struct node *n)
{
    uint64_t a = n->config.maintenance.vacuum_interval_ms,
             b = n->config.maintenance.optimize_interval_ms;
    uint64_t least = a && (b == 0 || a < b) ? a : b;

    return least < CHECK_MIN_MS ? CHECK_MIN_MS : least > CHECK_MAX_MS ? CHECK_MAX_MS : least;
}

static void check_fired(struct env_timer *timer)
{
    struct node *n = timer->ctx;
    struct auto_maintenance *u = &n->request.maintenance;
    const struct db_maintenance *last = &n->request.apply.state.maintenance;

    env_timer_arm(timer, check_every_ms(n) * ENV_MS_NS);
    if (!may_check(n))
        return;
    if (env_now_ns(n->env) >= u->not_before_ns &&
        due(n, &last->vacuum, n->config.maintenance.vacuum_interval_ms)) {
        u->in_lane = true;
        u->job.run = space_run;
        u->job.done = space_known;
        env_job_submit(n->env, ENV_LANE_READ, &u->job);
    } else if (due(n, &last->optimize, n->config.maintenance.optimize_interval_ms)) {
        submit(n, DB_MAINTENANCE_OPTIMIZE);
    }
}

/* A batch was applied. Logs if it contained a VACUUM. */
void auto_maintenance_on_applied(struct node *n)
{
    const struct db_maintenance_counts *c = &n->request.apply.state.counters.vacuums;

    if (c->done > n->request.maintenance.vacuums)
        env_log(n->env, "store", "database vacuumed in %llu ms",
                (unsigned long long)(c->last_ns / ENV_MS_NS));
    n->request.maintenance.vacuums = c->done;
}

void auto_maintenance_start(struct node *n)
{
    if (n->config.maintenance.vacuum_interval_ms || n->config.maintenance.optimize_interval_ms)
        env_timer_arm(&n->request.maintenance.timer, check_every_ms(n) * ENV_MS_NS);
}

void auto_maintenance_stop(struct node *n)
{
    env_timer_disarm(&n->request.maintenance.timer);
}

void auto_maintenance_init(struct node *n)
{
    env_timer_init(&n->request.maintenance.timer, n->env, check_fired, n);
}
