/* auto_maintenance.c — automatic VACUUM and ANALYZE. The leader executes them at intervals, and submits
 * them like writes of clients. The interval starts at the last one, which every node has from the log, or at
 * the first write. Nothing is executed if there was no write since, or if the setting
 * maintenance is off. Statistics also follow changes (auto_statistics.c).
 *
 *   check (timer) ─► due? ─┬► VACUUM: enough disk space? (READ lane) ─┬► submit a write
 *                          └► gather statistics (READ lane) ──────────┘
 *
 * A VACUUM writes the whole database again: to a temporary file, the WAL, the log and, with the
 * next snapshot, to the journal of the stored snapshot. A large result becomes a new file instead,
 * in the space of the temporary one, while the log stays short. */
#include "write_module_int.h"

enum {
    CHECK_MIN_MS = 100,
    CHECK_MAX_MS = 2 * 1000,
    /* Minimum delay of a VACUUM after one was postponed for lack of disk space, or timed out. */
    PUT_OFF_MS = 10 * 60 * 1000,
    SUBMIT_TIMEOUT_MS = 60 * 1000,
};

/* A VACUUM can change rowids, and a large one would replace the chunks of the migration. */
static bool is_being_migrated(const struct database *d)
{
    return migration_is_pending(d) ||
           catalog_migrations_has_fork(&d->node->catalog.migrations, d->id);
}

static bool may_check(const struct database *d)
{
    return !is_being_migrated(d) && database_admits_requests(d) &&
           d->node->view.role == RAFT_LEADER && !d->node->view.transferring &&
           !database_gate_has(d, USER_MAINTENANCE) &&
           env_now_ns(d->env) >= d->write->maintenance.paused_until_ns;
}

/* Returns true if the interval has passed since the `last` execution, or else since the first
 * write, and if clients have changed the database meanwhile. An interval of 0 is switched off. */
static bool is_due(const struct database *d, const struct db_maintenance_time *last,
                   uint64_t interval_ms)
{
    const struct db_state *s = &d->state;
    int64_t since_ns = last->wall_ns ? last->wall_ns : s->maintenance.first_wall_ns;
    int64_t now_ns = env_wall_ns(d->env);

    if (s->settings.maintenance != WIRE_SWITCH_ON || interval_ms == 0)
        return false;
    if (since_ns == 0 || s->changed_index <= last->index)
        return false;
    /* A time in the future is from a wrong clock. Waiting for it could take months. */
    if (since_ns > now_ns)
        return ((uint64_t)since_ns - (uint64_t)now_ns) / ENV_MS_NS >= interval_ms;
    return ((uint64_t)now_ns - (uint64_t)since_ns) / ENV_MS_NS >= interval_ms;
}

/* ---- submitting a write ---------------------------------------------------------------------- */

static void answered(struct database *d, const struct node_answer *a)
{
    database_gate_leave(d, USER_MAINTENANCE);
    if (a->rc)
        env_log(d->env, "store", "%sautomatic maintenance: %s", d->label,
                a->text && a->text[0] ? a->text : err_text_of(a->rc));
}

/* Returns as node_submit. */
static int submit(struct database *d, struct slice payload, node_reply_fn *reply)
{
    const struct node_request r = {.f = {.kind = WIRE_EXECUTE,
                                         .database = slice_str(database_name(d)),
                                         .database_id = d->id,
                                         .timeout_ms = SUBMIT_TIMEOUT_MS,
                                         .payload = payload},
                                   .forwarded =
                                       true}; /* no effect if this node is no longer leader */

    TRY(node_submit(d->node, &r, reply, d, NULL));
    database_gate_enter(d, USER_MAINTENANCE);
    return 0;
}

static void vacuumed(void *ctx, const struct node_answer *a)
{
    struct database *d = ctx;

    if (a->rc == ERR_NOSPC || a->rc == ERR_TIMEOUT) /* each attempt holds the writer */
        d->write->maintenance.not_before_ns = env_now_ns(d->env) + PUT_OFF_MS * ENV_MS_NS;
    answered(d, a);
}

static void vacuum_submit(struct database *d)
{
    struct buf b;

    buf_init(&b, LIMIT_ENTRY_BYTES);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, WIRE_CMD_MAINTENANCE, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(DB_MAINTENANCE_VACUUM));
    if (wire_cmd_finish(&b) == 0)
        (void)submit(d, buf_slice(&b), vacuumed); /* after a failure, the next check tries again */
    buf_fini(&b);
}

static void statistics_stored(void *ctx, const struct node_answer *a)
{
    if (a->rc)
        auto_statistics_failed(ctx);
    answered(ctx, a);
}

static void statistics_store(struct database *d, struct slice payload)
{
    if (!may_check(d) || submit(d, payload, statistics_stored) != 0)
        auto_statistics_failed(d);
}

/* ---- disk space ------------------------------------------------------------------------------ */

static void space_run(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_writes, maintenance.job)->database;
    struct disk_room room;

    /* If the free space is unknown, the VACUUM is tried: it reports a full disk itself. */
    d->write->maintenance.free_bytes =
        disk_room_measure(d->env, d->dir, &room) == 0 ? room.free_bytes : UINT64_MAX;
}

/* Returns the disk space for a VACUUM. The temporary file and a WAL on disk each take the size of the
 * database. The log and the journal each take that size too, but at most vacuum_file_bytes. */
static uint64_t space_needed(const struct database *d)
{
    uint64_t bytes = d->state.page_count * WIRE_PAGE_BYTES;
    uint64_t max = d->node->config.limits.vacuum_file_bytes;

    return bytes * (d->on_disk ? 2 : 1) + 2 * (bytes < max ? bytes : max);
}

static void space_known(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_writes, maintenance.job)->database;
    struct auto_maintenance *u = &d->write->maintenance;
    uint64_t needed = space_needed(d);

    database_gate_leave(d, USER_MAINTENANCE);
    if (may_check(d) && u->free_bytes < needed) {
        d->node->counters.vacuums_put_off++;
        u->not_before_ns = env_now_ns(d->env) + PUT_OFF_MS * ENV_MS_NS;
        env_warn(d->env, "store",
                 "%sautomatic VACUUM put off: it needs %llu bytes of disk, %llu are free", d->label,
                 (unsigned long long)needed, (unsigned long long)u->free_bytes);
    } else if (may_check(d)) {
        vacuum_submit(d);
    }
    d->events->database_job_ended(d);
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* Returns the shorter of the two intervals, within limits. An interval of 0 is switched off. */
static uint64_t check_every_ms(const struct database *d)
{
    const uint64_t vacuum_ms = d->node->config.maintenance.vacuum_interval_ms;
    uint64_t ms = d->node->config.maintenance.optimize_interval_ms;

    if (ms == 0 || (vacuum_ms != 0 && vacuum_ms < ms))
        ms = vacuum_ms;
    if (ms < CHECK_MIN_MS)
        return CHECK_MIN_MS;
    return ms < CHECK_MAX_MS ? ms : CHECK_MAX_MS;
}

/* A VACUUM changes all pages, so a member that catches up would have to receive them again. If that
 * takes longer than the interval, it would never catch up. */
static bool vacuum_awaits_member(struct database *d)
{
    struct auto_maintenance *u = &d->write->maintenance;
    const struct wire_member *m = node_member(d->node, d->node->write->catching_up);

    if (m && !u->awaits_member)
        env_log(d->env, "store", "%sautomatic VACUUM put off until node %s has caught up", d->label,
                m->name);
    u->awaits_member = m != NULL;
    return u->awaits_member;
}

static bool statistics_follow_changes(const struct database *d)
{
    return d->state.settings.maintenance == WIRE_SWITCH_ON &&
           d->node->config.maintenance.optimize_interval_ms != 0;
}

/* Starts what an interval demands. */
static void check(struct database *d)
{
    struct auto_maintenance *u = &d->write->maintenance;
    const struct db_maintenance *last = &d->state.maintenance;

    if (!may_check(d))
        return;
    if (env_now_ns(d->env) >= u->not_before_ns &&
        is_due(d, &last->vacuum, d->node->config.maintenance.vacuum_interval_ms) &&
        !vacuum_awaits_member(d)) {
        database_gate_enter(d, USER_MAINTENANCE);
        u->job.run = space_run;
        u->job.done = space_known;
        env_job_submit(d->env, ENV_LANE_READ, &u->job);
    } else if (is_due(d, &last->optimize, d->node->config.maintenance.optimize_interval_ms)) {
        auto_statistics_gather(d, true, statistics_store);
    }
}

static void check_fired(struct env_timer *timer)
{
    struct database *d = timer->ctx;

    env_timer_arm(timer, check_every_ms(d) * ENV_MS_NS);
    check(d);
    if (may_check(d) && statistics_follow_changes(d) && auto_statistics_may_be_outdated(d))
        auto_statistics_gather(d, false, statistics_store);
}

bool auto_maintenance_before_close(struct database *d)
{
    /* One attempt each for VACUUM and ANALYZE: if they fail, the database must still be closed. */
    enum { KINDS = 2 };
    struct auto_maintenance *u = &d->write->maintenance;

    if (u->closing_checks == KINDS || !database_access_allows(d, USE_WRITER))
        return false;
    u->closing_checks++;
    check(d);
    return database_gate_has(d, USER_MAINTENANCE);
}

/* A batch was applied. Logs if it contained a VACUUM. */
void auto_maintenance_on_applied(struct database *d)
{
    const struct db_maintenance_counts *c = &d->state.counters.vacuums;

    if (c->done > d->write->maintenance.vacuums)
        env_log(d->env, "store", "%sdatabase vacuumed in %llu ms", d->label,
                (unsigned long long)(c->last_ns / ENV_MS_NS));
    d->write->maintenance.vacuums = c->done;
}

void auto_maintenance_start(struct database *d)
{
    if (d->node->config.maintenance.vacuum_interval_ms ||
        d->node->config.maintenance.optimize_interval_ms)
        env_timer_arm(&d->write->maintenance.timer, check_every_ms(d) * ENV_MS_NS);
}

void auto_maintenance_put_off(struct database *d)
{
    d->write->maintenance.paused_until_ns = env_now_ns(d->env) + PUT_OFF_MS * ENV_MS_NS;
}

void auto_maintenance_stop(struct database *d)
{
    env_timer_disarm(&d->write->maintenance.timer);
}

void auto_maintenance_init(struct database *d)
{
    env_timer_init(&d->write->maintenance.timer, d->env, check_fired, d);
    auto_statistics_init(d);
}
