/* main_file_replace.c — applies an entry that replaces the main file of the database: the end of a
 * load (rq/db.h, DB_PREPARE). No entry is applied until nothing uses the database and the snapshot
 * has the index before this entry. Then the entry is applied within a task of the stored snapshot,
 * which also opens the new file.
 *
 *   begin ─► reads and backups end ─► snapshot, if necessary ─► READ: close readers ─► APPLY ─► end
 *
 * A load waits for reads like snapshot_install.c, and cancels those that take too long.
 *
 * The snapshot can fail for lack of disk space, or wait for a reader in another process, for any
 * length of time. Then the entries are returned and the step is STALLED: the old database serves
 * reads, writes are refused with the cause, and a leader transfers leadership. When a snapshot has
 * succeeded, the entry is applied from the beginning. The same holds while the disk has no space
 * for the small files that the new database needs.
 *
 * If another snapshot is about to be installed, or the database is damaged, the entries are
 * returned: the new snapshot contains them, or they are applied afterwards. */
#include "snapshot_module_int.h"
#include <rq/db/space.h>

enum { READS_TIMEOUT_MS = 2000, AGAIN_MS = 1000, TRANSFER_PAUSE_MS = 10000 };

static const struct machine_state replace_states[] = {
    [REPLACE_IDLE] = {"idle", TO(REPLACE_WAIT_READERS)},
    [REPLACE_WAIT_READERS] = {"wait_readers", TO(REPLACE_WAIT_SNAPSHOT) | TO(REPLACE_APPLY) |
                                                  TO(REPLACE_STALLED) | TO(REPLACE_IDLE)},
    [REPLACE_WAIT_SNAPSHOT] = {"wait_snapshot",
                               TO(REPLACE_APPLY) | TO(REPLACE_STALLED) | TO(REPLACE_IDLE)},
    [REPLACE_STALLED] = {"stalled", TO(REPLACE_IDLE)},
    [REPLACE_APPLY] = {"apply", TO(REPLACE_STALLED) | TO(REPLACE_IDLE)},
};
static const struct machine replace_machine = MACHINE("main file replacement", replace_states);

static void step_set(struct database *d, enum replace_step step)
{
    machine_check(&replace_machine, d->snapshot->replace.step, step);
    ASSERT(step == REPLACE_IDLE || d->phase == NODE_OPEN);
    ASSERT(step != REPLACE_APPLY || !database_gate_has(d, USERS_READING | USER_APPLY));
    d->snapshot->replace.step = step;
    access_state_update(d);
}

/* Gives up the replacement if the database stops, is damaged, or gets a received snapshot. Returns true
 * if it has done so; the requests of the entries then fail with `why`. */
static bool given_back(struct database *d, const char *why)
{
    struct main_file_replace *r = &d->snapshot->replace;
    bool other = d->phase != NODE_OPEN || d->snapshot->repair.exclusive ||
                 d->snapshot->install.step != INSTALL_IDLE;

    if (other) {
        env_timer_disarm(&r->timer);
        step_set(d, REPLACE_IDLE);
        log_apply_abandon(d, d->phase == NODE_OPEN ? ERR_NOT_READY : ERR_CANCELED, why);
        d->events->database_job_ended(d);
    }
    return other;
}

/* Writes a file to find out whether there is space, because a quota does not show in the free space.
 * Returns 0 or ERR_NOSPC. */
static int spare_create(struct database *d)
{
    enum { PAGES = 16 };
    static const uint8_t page[WIRE_PAGE_BYTES];
    struct env_file *f = NULL;
    char path[DB_PATH_MAX + 32];

    (void)snprintf(path, sizeof(path), "%s/" DB_SPARE_NAME, d->dir);
    int rc = env_file_open(d->env, path, ENV_FILE_CREATE, &f);
    for (uint64_t i = 0; rc == 0 && i < PAGES; i++)
        rc = env_file_write(f, page, sizeof(page), i * sizeof(page));
    env_file_close(f);
    if (rc)
        (void)snapshot_tasks_remove_spare(d);
    return rc == ERR_NOSPC ? rc : 0;
}

static void space_probe(struct snapshot_task *t)
{
    t->rc = spare_create(t->database);
    (void)snapshot_tasks_remove_spare(t->database);
}

static void stall(struct database *d);
static void progress(struct database *d);

static void space_probed(struct snapshot_task *t)
{
    t->database->snapshot->replace.lacks_space = t->rc != 0;
    progress(t->database);
}

static void old_file_close(struct snapshot_task *t)
{
    main_file_guard_release(t->database);
}

static void old_file_closed(struct snapshot_task *t)
{
    progress(t->database); /* a further replacement has waited for this task */
}

/* The entry was applied, or the remaining entries need the same treatment. */
static void replaced(struct snapshot_task *t)
{
    struct database *d = t->database;
    struct main_file_replace *r = &d->snapshot->replace;

    ASSERT(r->step == REPLACE_APPLY);
    r->lacks_space = t->rc != 0;
    if (r->lacks_space) {
        if (!given_back(d, "the entry was not applied here yet"))
            stall(d);
        return;
    }
    if (r->done) {
        ASSERT(r->index > d->stored.index);
        d->stored.index = r->index;
        d->stored.term = r->term;
        d->db_settings = r->settings;
    }
    step_set(d, REPLACE_IDLE);
    if (r->done && d->live && d->phase == NODE_OPEN)
        snapshot_tasks_submit(d, t, ENV_LANE_READ, old_file_close, old_file_closed);
    log_apply_finished(d);
    log_apply_start_next(d);
    request_read_resume(d);
}

static void replace_run(struct snapshot_task *t)
{
    struct database *d = t->database;

    ASSERT(!database_gate_has(d, USER_READER | USER_BACKUP));
    t->rc = spare_create(d);
    if (t->rc)
        return;
    /* snapshot_tasks.c sets it when the stored snapshot was replaced. */
    d->snapshot->replace.done = false;
    const bool has_state = log_apply_run_prepared(d);
    (void)snapshot_tasks_remove_spare(d);
    if (d->snapshot->replace.done && has_state)
        db_settings(d->db, &d->snapshot->replace.settings);
}

static void readers_closed(struct snapshot_task *t)
{
    struct database *d = t->database;

    ASSERT(d->snapshot->replace.step == REPLACE_APPLY);
    if (!given_back(d, "the entry was not applied here yet"))
        snapshot_tasks_submit(d, t, ENV_LANE_APPLY, replace_run, replaced);
}

static void readers_close(struct snapshot_task *t)
{
    request_read_close_connections(t->database);
}

/* The snapshot must have the index before the entry. Otherwise a crash would lose the entries
 * between them. */
static bool snapshot_is_current(const struct database *d)
{
    return !database_gate_has(d, USER_SNAPSHOT) && d->stored.index == d->applied_index;
}

static void stall(struct database *d)
{
    struct main_file_replace *r = &d->snapshot->replace;
    const char *obstacle = r->lacks_space ? err_text_of(ERR_NOSPC) : snapshot_take_obstacle(d);
    struct err_text why;

    ASSERT(!r->task.queued);
    (void)err_set(&r->stall, ERR_NOT_READY,
                  "writes are refused until a load or a large VACUUM has been applied, which needs "
                  "a snapshot: %s",
                  obstacle);
    env_error(d->env, "store", "%s", r->stall.text);
    step_set(d, REPLACE_STALLED);
    env_timer_arm(&r->timer, 0);
    (void)err_set(&why, ERR_TIMEOUT, "the entry is applied here after a snapshot: %s", obstacle);
    log_apply_abandon(d, ERR_TIMEOUT, why.text);
    request_write_refuse_all(d, ERR_NOT_READY, r->stall.text);
    request_read_resume(d);
}

/* If all nodes are stalled, each transfers leadership at most once in TRANSFER_PAUSE_MS. */
static void stalled_retry(struct database *d)
{
    struct main_file_replace *r = &d->snapshot->replace;
    uint64_t now_ns = env_now_ns(d->env);

    ASSERT(r->step == REPLACE_STALLED);
    env_timer_arm(&r->timer, AGAIN_MS * ENV_MS_NS);
    snapshot_take_request(d);
    if (r->lacks_space && !r->task.queued)
        snapshot_tasks_submit(d, &r->task, ENV_LANE_READ, space_probe, space_probed);
    if (d->node->view.role == RAFT_LEADER && !d->node->view.transferring &&
        (r->transfer_ns == 0 || now_ns - r->transfer_ns >= TRANSFER_PAUSE_MS * ENV_MS_NS)) {
        r->transfer_ns = now_ns;
        repair_yield_leadership(d);
    }
}

static void progress(struct database *d)
{
    struct main_file_replace *r = &d->snapshot->replace;

    /* done() of the task continues. */
    if (r->step == REPLACE_IDLE || r->step == REPLACE_APPLY || r->task.queued)
        return;
    if (database_gate_has(d, USER_APPLY)) {
        database_gate_await(d, USER_APPLY, &r->waiter);
        return;
    }
    if (given_back(d, "the database of this node is being replaced"))
        return;
    if (r->step == REPLACE_STALLED) {
        if (!snapshot_is_current(d) || r->lacks_space) {
            database_gate_await(d, USER_SNAPSHOT, &r->waiter); /* it may begin later */
            return;
        }
        env_log(d->env, "store", "the snapshot has succeeded: writes are accepted");
        env_timer_disarm(&r->timer);
        step_set(d, REPLACE_IDLE);
        log_apply_start_next(d);
        return;
    }
    if (snapshot_take_stalled(d)) {
        stall(d);
        return;
    }
    if (database_gate_has(d, USERS_READING)) {
        database_gate_await(d, USERS_READING, &r->waiter);
        return;
    }
    env_timer_disarm(&r->timer);
    if (!snapshot_is_current(d)) {
        if (r->step == REPLACE_WAIT_SNAPSHOT) { /* it has failed */
            stall(d);
        } else {
            step_set(d, REPLACE_WAIT_SNAPSHOT);
            database_gate_await(d, USERS_READING, &r->waiter);
            snapshot_take_begin(d);
        }
        return;
    }
    step_set(d, REPLACE_APPLY);
    const struct wire_position entry = log_apply_awaited(d);
    r->index = entry.index;
    r->term = entry.term;
    snapshot_tasks_submit(d, &r->task, ENV_LANE_READ, readers_close, readers_closed);
}

static void timer_fired(struct env_timer *timer)
{
    struct database *d = timer->ctx;

    if (d->snapshot->replace.step == REPLACE_WAIT_READERS)
        request_read_cancel_all(d, true);
    if (d->snapshot->replace.step == REPLACE_STALLED)
        stalled_retry(d);
    progress(d);
}

void main_file_replace_begin(struct database *d)
{
    struct main_file_replace *r = &d->snapshot->replace;

    ASSERT(!database_gate_has(d, USER_APPLY));
    ASSERT(log_apply_awaited(d).index > 0);
    r->lacks_space = false;
    step_set(d, REPLACE_WAIT_READERS);
    request_read_cancel_all(d, false);
    env_timer_arm(&r->timer, READS_TIMEOUT_MS * ENV_MS_NS);
    progress(d);
}

void main_file_replace_stop(struct database *d)
{
    struct main_file_replace *r = &d->snapshot->replace;
    /* The task will not be started any more. */
    bool waits = r->task.queued && d->snapshot->stored.running != &r->task;

    ASSERT(d->phase == NODE_STOPPING);
    env_timer_disarm(&r->timer);
    if (waits) {
        list_remove(&r->task.link);
        r->task.queued = false;
    }
    if (r->step != REPLACE_IDLE && (r->step != REPLACE_APPLY || waits))
        (void)given_back(d, "the node is stopping");
}

void main_file_replace_init(struct database *d)
{
    d->snapshot->replace.task.database = d;
    database_gate_waiter_init(&d->snapshot->replace.waiter, progress);
    env_timer_init(&d->snapshot->replace.timer, d->env, timer_fired, d);
}
