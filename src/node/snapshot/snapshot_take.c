/* snapshot_take.c — updates the stored snapshot, so that the log can be compacted. This
 * file orders the steps (enum snapshot_step); snapshot_jobs.c has their work.
 *
 *   in memory:  CAPTURE ─► WRITE ─► RELEASE ─► COPY ─► FINISH
 *   live:       CAPTURE ─► WRITE ─► WAIT_READERS ─► COPY ─► CHECKPOINT ─► RELEASE ─► FINISH
 *
 * If the main file of the database is part of the stored snapshot (live), the snapshot must wait
 * for other processes that still read the old content of the file. Readers of this process get a
 * copy of that content (internals/storage.md, "Readers do not hold the WAL").
 *
 * Chunks are synced one by one, with a pause after each (io_throttle.c). Otherwise writes of
 * clients would wait for the disk. There is no pause if the next snapshot is due already, or if
 * something waits for this one.
 *
 * Writes continue during a snapshot; if they are faster than it, wal_pace.c slows them down.
 * catalog_save.c compacts the log afterwards. If a snapshot fails for lack of disk space, nothing
 * changes, and the next attempt follows after the same number of entries. */
#include "snapshot_taking_int.h"

enum { BLOCKED_POLL_MS = 20, BEHIND_CHUNKS = 2, DEMAND_MS = 1000 };

/* ---- steps ----------------------------------------------------------------------------------- */

static const struct machine_state take_states[] = {
    [SNAPSHOT_IDLE] = {"idle", TO(SNAPSHOT_CAPTURE)},
    [SNAPSHOT_CAPTURE] = {"capture", TO(SNAPSHOT_WRITE) | TO(SNAPSHOT_RELEASE) | TO(SNAPSHOT_IDLE)},
    [SNAPSHOT_WRITE] = {"write",
                        TO(SNAPSHOT_WRITE) | TO(SNAPSHOT_WAIT_READERS) | TO(SNAPSHOT_RELEASE)},
    [SNAPSHOT_WAIT_READERS] = {"wait_readers",
                               TO(SNAPSHOT_WAIT_READERS) | TO(SNAPSHOT_COPY) | TO(SNAPSHOT_IDLE)},
    [SNAPSHOT_COPY] = {"copy", TO(SNAPSHOT_COPY) | TO(SNAPSHOT_CHECKPOINT) | TO(SNAPSHOT_FINISH) |
                                   TO(SNAPSHOT_IDLE)},
    [SNAPSHOT_CHECKPOINT] = {"checkpoint",
                             TO(SNAPSHOT_CHECKPOINT) | TO(SNAPSHOT_RELEASE) | TO(SNAPSHOT_IDLE)},
    [SNAPSHOT_RELEASE] = {"release", TO(SNAPSHOT_COPY) | TO(SNAPSHOT_FINISH) | TO(SNAPSHOT_IDLE)},
    [SNAPSHOT_FINISH] = {"finish", TO(SNAPSHOT_FINISH) | TO(SNAPSHOT_IDLE)},
};
static const struct machine take_machine = MACHINE("snapshot", take_states);

static enum env_lane lane_of(enum snapshot_step step)
{
    return step == SNAPSHOT_CAPTURE || step == SNAPSHOT_RELEASE ? ENV_LANE_APPLY : ENV_LANE_READ;
}

static void step_done(struct snapshot_task *t);

static void move(struct snapshot_take *take, enum snapshot_step to)
{
    machine_check(&take_machine, take->step, to);
    /* Only a stop interrupts a sealed journal. The next start completes it. */
    ASSERT(to != SNAPSHOT_IDLE || take->journal == JOURNAL_NONE || take->result == SNAPSHOT_DONE ||
           take->task.database->phase != NODE_OPEN);
    ASSERT(!take->task.queued);
    ASSERT(!env_timer_armed(&take->retry));
    ASSERT(!env_timer_armed(&take->throttle.timer));
    if (take->step == SNAPSHOT_IDLE)
        database_gate_enter(take->task.database, USER_SNAPSHOT);
    if (to == SNAPSHOT_IDLE)
        database_gate_leave(take->task.database, USER_SNAPSHOT);
    take->step = to;
}

static void step_start(struct snapshot_take *take, enum snapshot_step step)
{
    move(take, step);
    snapshot_tasks_submit(take->task.database, &take->task, lane_of(step), snapshot_jobs_run,
                          step_done);
}

/* Returns true if something waits for the snapshot. */
static bool is_awaited(const struct snapshot_take *take)
{
    const struct database *d = take->task.database;

    if (take->final || d->snapshot->replace.step != REPLACE_IDLE ||
        d->snapshot->install.step != INSTALL_IDLE ||
        disk_reserve_reclaim_step(d->node) != RECLAIM_IDLE)
        return true;
    if (take->step == SNAPSHOT_COPY && d->snapshot->sender_count > 0) /* transfers wait for it */
        return true;
    /* Chunks of a load arrive as fast as the log can store them, and need space until a snapshot
     * contains them. */
    return d->state.load_bytes_since_snapshot >= d->node->config.limits.load_bytes_since_snapshot;
}

static void step_start_throttled(struct snapshot_take *take, enum snapshot_step step)
{
    const struct database *d = take->task.database;
    const bool is_behind = wal_pace_is_exceeded(d) || wal_pace_is_half_used(d);

    ASSERT(lane_of(step) == ENV_LANE_READ);
    move(take, step);
    /* Now the speed of the snapshot matters more than the latency of the log. */
    if (is_behind &&
        take->throttle.chunk_bytes < BEHIND_CHUNKS * d->node->config.limits.io_chunk_bytes)
        take->throttle.chunk_bytes = BEHIND_CHUNKS * d->node->config.limits.io_chunk_bytes;
    io_throttle_submit(&take->throttle, is_behind || is_awaited(take), snapshot_jobs_run,
                       step_done);
}

/* ---- start and end --------------------------------------------------------------------------- */

bool snapshot_take_possible(const struct database *d)
{
    return d->phase == NODE_OPEN && d->snapshot->taking->take.step == SNAPSHOT_IDLE &&
           database_access_allows(d, USE_SNAPSHOT);
}

void snapshot_take_end_postponement(struct database *d)
{
    d->snapshot->taking->policy.postponed = (struct snapshot_postponement){.end_ns = 0};
}

void snapshot_take_begin(struct database *d)
{
    struct snapshot_take *take = &d->snapshot->taking->take;

    ASSERT(d->db);
    ASSERT(!take->pinned);
    ASSERT(take->step == SNAPSHOT_IDLE);
    take->journal = JOURNAL_NONE;
    take->result = SNAPSHOT_FAILED;
    take->blocked_ns = 0;
    snapshot_take_end_postponement(d);
    disk_reserve_note_snapshot(d, d->state.changed_bytes);
    take->obstacle.text[0] = '\0';
    take->manual.started = take->manual.done != NULL;
    step_start(take, SNAPSHOT_CAPTURE);
    wal_pace_update(d);
}

static void manual_reply(struct snapshot_take *take, int rc, const char *why)
{
    node_done_fn *done = take->manual.done;

    take->manual.done = NULL;
    if (done)
        done(take->manual.ctx, rc, why);
}

static void log_failure(struct snapshot_take *take)
{
    struct database *d = take->task.database;

    ASSERT(take->journal == JOURNAL_NONE);
    ASSERT(take->task.rc != 0);
    env_error(d->env, "snapshot", "%s%s", d->label, take->task.why.text);
    take->obstacle = take->task.why;
    take->failed_ns = env_now_ns(d->env);
    if (take->task.rc == ERR_CORRUPT)
        (void)d->events->damaged(d, take->task.why.text);
    d->node->counters.snapshots_failed++;
    d->node->counters.snapshots_asked_failed += take->manual.started;
}

static void end(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    enum snapshot_result result = take->result; /* the reply may start the next snapshot */

    ASSERT(!take->pinned || d->phase != NODE_OPEN);
    move(take, SNAPSHOT_IDLE);
    take->rewrite_all = false;
    disk_reserve_note_snapshot(d, 0);
    if (take->manual.started && result == SNAPSHOT_FAILED)
        manual_reply(take, ERR_IO,
                     take->obstacle.text[0] ? take->obstacle.text : "the snapshot failed");
    else if (take->manual.started)
        manual_reply(take, result == SNAPSHOT_DONE ? 0 : ERR_EXISTS, "");
    snapshot_take_resume(d);
    d->events->database_job_ended(d); /* the next snapshot may be due */
}

/* ---- steps that cannot continue now ---------------------------------------------------------- */

/* The wait has no limit, so a caller of node_snapshot gets an error. The snapshot continues when
 * the obstacle is gone. */
static void stall(struct snapshot_take *take, const struct err_text *obstacle)
{
    struct database *d = take->task.database;

    ASSERT(env_timer_armed(&take->retry));
    if (take->obstacle.text[0] == '\0')
        env_warn(d->env, "snapshot", "%swaiting: %s", d->label, obstacle->text);
    take->obstacle = *obstacle;
    database_gate_wake(d); /* nobody waits for a stalled snapshot */
    d->node->counters.snapshots_asked_failed += take->manual.done != NULL;
    take->manual.started = false;
    manual_reply(take, ERR_BUSY, obstacle->text);
}

bool snapshot_take_stalled(const struct database *d)
{
    const struct snapshot_take *take = &d->snapshot->taking->take;

    return take->step != SNAPSHOT_IDLE && take->step != SNAPSHOT_RELEASE &&
           take->obstacle.text[0] != '\0';
}

/* Another process reads an older state. */
static void blocked_by_reader(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    uint64_t now_ns = env_now_ns(d->env);
    struct err_text why;

    ASSERT(d->live);
    ASSERT(take->pinned);
    if (take->blocked_ns == 0)
        take->blocked_ns = now_ns;
    env_timer_arm(&take->retry, BLOCKED_POLL_MS * ENV_MS_NS);
    if (now_ns - take->blocked_ns < LIMIT_SNAPSHOT_STALL_MS * ENV_MS_NS)
        return;
    (void)err_set(
        &why, ERR_BUSY,
        "another process has a read transaction open on %s; no snapshot can be taken until it ends",
        d->db_path);
    stall(take, &why);
}

/* Returns true if a step after the sealing of the journal has succeeded and the next one may start.
 * Otherwise a timer repeats it, because a sealed journal cannot be given up; or the node stops. */
static bool step_succeeded(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    int rc = take->task.rc;

    ASSERT(take->journal >= JOURNAL_SEALED);
    if (d->phase != NODE_OPEN) {
        end(take);
        return false;
    }
    if (rc == ERR_CORRUPT)
        env_halt(d->env, "the journal of the stored snapshot is damaged");
    if (rc == 0) {
        take->obstacle.text[0] = '\0';
    } else if (rc == ERR_BUSY && take->step == SNAPSHOT_WAIT_READERS) {
        blocked_by_reader(take);
    } else { /* a lack of space or memory can be temporary */
        env_timer_arm(&take->retry, ENV_S_NS);
        stall(take, &take->task.why);
    }
    return rc == 0;
}

static void timer_fired(struct env_timer *timer)
{
    struct snapshot_take *take = timer->ctx;

    ASSERT(take->journal >= JOURNAL_SEALED);
    if (take->task.database->phase != NODE_OPEN)
        return;
    if (take->step != SNAPSHOT_COPY)
        step_start(take, take->step);
    else if (take->journal != JOURNAL_COPIED)
        step_start_throttled(take, SNAPSHOT_COPY);
    else
        step_start(take, take->pinned ? SNAPSHOT_CHECKPOINT : SNAPSHOT_FINISH);
}

/* ---- after each step ------------------------------------------------------------------------- */

static void captured(struct snapshot_take *take)
{
    struct database *d = take->task.database;

    ASSERT((take->task.rc == 0) == (take->pinned != NULL));
    if (take->task.rc) {
        take->index = d->state.complete_index;
        log_failure(take);
        end(take);
        return;
    }
    const struct db_snapshot_metadata *m = db_snapshot_metadata(take->pinned);
    take->index = m->index;
    take->term = m->term;
    if (take->index == d->stored.index && !take->rewrite_all)
        take->result = SNAPSHOT_NOTHING_NEW;
    bool useful = d->phase == NODE_OPEN && take->result != SNAPSHOT_NOTHING_NEW &&
                  m->index >= d->stored.index;
    int rc = useful ? snapshot_tasks_encode_state(d, m->state) : 0;
    if (rc) {
        take->task.rc = err_set(&take->task.why, rc, "a snapshot at index %llu failed: %s",
                                (unsigned long long)m->index, err_text_of(rc));
        log_failure(take);
    }
    step_start(take, useful && rc == 0 ? SNAPSHOT_WRITE : SNAPSHOT_RELEASE);
}

static void written(struct snapshot_take *take)
{
    struct database *d = take->task.database;

    ASSERT(take->pinned);
    ASSERT(take->journal != JOURNAL_COPIED);
    if (take->journal == JOURNAL_NONE)
        log_failure(take);
    if (take->journal == JOURNAL_OPEN && d->phase == NODE_OPEN)
        step_start_throttled(take, SNAPSHOT_WRITE);
    else if (take->journal == JOURNAL_SEALED && d->live && d->phase == NODE_OPEN)
        step_start(take, SNAPSHOT_WAIT_READERS);
    else
        step_start(take, SNAPSHOT_RELEASE);
}

/* Starts the next of the steps that move a sealed journal into the files. */
static void copy_next(struct snapshot_take *take)
{
    ASSERT(take->journal >= JOURNAL_SEALED);
    if (take->journal != JOURNAL_COPIED)
        step_start_throttled(take, SNAPSHOT_COPY);
    else if (take->pinned)
        step_start(take, SNAPSHOT_CHECKPOINT);
    else
        step_start_throttled(take, SNAPSHOT_FINISH);
}

static void released(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    struct db_state *s = &d->state;

    ASSERT(!take->pinned);
    /* Copies these values now, because the next entry may be applied much later. */
    s->load_bytes_since_snapshot = take->released_state.load_bytes_since_snapshot;
    s->load_dropped = take->released_state.load_dropped;
    if (s->applied_index == take->released_state.applied_index) {
        s->bytes_since_snapshot = take->released_state.bytes_since_snapshot;
        s->changed_bytes = take->released_state.changed_bytes;
    }
    s->wal_used_bytes = take->released_state.wal_used_bytes;
    if (take->task.rc == ERR_CORRUPT && !d->events->damaged(d, take->task.why.text))
        env_halt(d->env, "the database is damaged");
    if (take->journal < JOURNAL_SEALED || d->phase != NODE_OPEN)
        end(take);
    else
        copy_next(take);
}

static void finished(struct snapshot_take *take)
{
    struct database *d = take->task.database;

    ASSERT(take->journal == JOURNAL_COPIED);
    ASSERT(!take->pinned);
    ASSERT(take->index >= d->stored.index);
    take->result = SNAPSHOT_DONE;
    take->failed_ns = 0;
    d->stored.index = take->index;
    d->stored.term = take->term;
    d->node->counters.snapshots++;
    d->node->counters.snapshots_asked += take->manual.started;
    catalog_save_note(d);
    d->events->databases_changed(d->node);
    if (take->rewrite_all)
        d->events->repaired(d);
    end(take);
}

static void step_done(struct snapshot_task *t)
{
    struct snapshot_take *take = LIST_ENTRY(t, struct snapshot_take, task);

    ASSERT(t->lane == lane_of(take->step));
    if (take->step == SNAPSHOT_WRITE || take->step == SNAPSHOT_COPY)
        wal_pace_on_progress(t->database, take->chunk_bytes);
    switch (take->step) {
    case SNAPSHOT_CAPTURE:
        captured(take);
        break;
    case SNAPSHOT_WRITE:
        written(take);
        break;
    case SNAPSHOT_WAIT_READERS:
    case SNAPSHOT_COPY:
        if (step_succeeded(take))
            copy_next(take);
        break;
    case SNAPSHOT_CHECKPOINT:
        if (step_succeeded(take))
            step_start(take, SNAPSHOT_RELEASE);
        break;
    case SNAPSHOT_RELEASE:
        released(take);
        break;
    case SNAPSHOT_FINISH:
        if (step_succeeded(take))
            finished(take);
        break;
    case SNAPSHOT_IDLE:
        UNREACHABLE();
    }
    wal_pace_update(t->database);
}

/* ---- requests for a snapshot ----------------------------------------------------------------- */

int snapshot_take_manual(struct database *d, node_done_fn *done, void *ctx)
{
    struct snapshot_take *take = &d->snapshot->taking->take;

    if (d->node->phase != NODE_OPEN || !database_access_allows(d, USE_SNAPSHOT_QUEUE))
        return ERR_NOT_READY;
    if (take->manual.done)
        return ERR_BUSY;
    if (d->state.complete_index == d->stored.index && snapshot_take_possible(d))
        return ERR_EXISTS;
    take->manual = (struct snapshot_manual){.done = done, .ctx = ctx};
    snapshot_take_resume(d);
    return 0;
}

void snapshot_take_resume(struct database *d)
{
    if (d->snapshot->taking->take.manual.done && snapshot_take_possible(d))
        snapshot_take_begin(d);
}

void snapshot_take_request(struct database *d)
{
    if (snapshot_take_possible(d) && d->state.complete_index > d->stored.index)
        snapshot_take_begin(d);
}

bool snapshot_take_demand(struct database *d)
{
    struct snapshot_take *take = &d->snapshot->taking->take;
    const uint64_t now_ns = env_now_ns(d->env);

    if (take->step == SNAPSHOT_IDLE &&
        (take->result != SNAPSHOT_FAILED || now_ns >= take->demand_ns)) {
        snapshot_take_request(d);
        if (take->step != SNAPSHOT_IDLE)
            take->demand_ns = now_ns + DEMAND_MS * ENV_MS_NS;
    }
    /* A snapshot behind a long write must not keep others from theirs. */
    return take->step != SNAPSHOT_IDLE && now_ns < take->demand_ns;
}

void snapshot_take_rewrite_all(struct database *d)
{
    if (!snapshot_take_possible(d))
        return;
    d->snapshot->taking->take.rewrite_all = true;
    snapshot_take_begin(d);
}

const char *snapshot_take_obstacle(const struct database *d)
{
    return d->snapshot->taking->take.obstacle.text;
}

bool snapshot_take_has_failed(const struct database *d, uint64_t index)
{
    const struct snapshot_take *take = &d->snapshot->taking->take;

    return take->step == SNAPSHOT_IDLE && take->index >= index && d->stored.index < index;
}

void snapshot_take_hurry(struct database *d)
{
    d->snapshot->taking->take.final = true;
}

bool snapshot_take_hurries(const struct database *d)
{
    return d->snapshot->taking->take.final;
}

const char *snapshot_take_step_name(const struct database *d)
{
    const struct snapshot_taking *s = d->snapshot->taking;

    return s->policy.postponed.end_ns ? "postponed" : take_states[s->take.step].name;
}

void snapshot_take_cancel(struct database *d)
{
    ASSERT(d->phase == NODE_STOPPING);
    env_timer_disarm(&d->snapshot->taking->take.retry);
    io_throttle_stop(&d->snapshot->taking->take.throttle);
    manual_reply(&d->snapshot->taking->take, ERR_CANCELED, "the node is stopping");
}

void snapshot_take_close(struct database *d)
{
    struct snapshot_take *take = &d->snapshot->taking->take;

    if (take->pinned)
        db_snapshot_end(take->pinned, false);
    take->pinned = NULL;
}

void snapshot_take_init(struct database *d)
{
    struct snapshot_take *take = &d->snapshot->taking->take;

    take->task.may_pause_write = true;
    io_throttle_init(&take->throttle, d, &take->task);
    env_timer_init(&take->retry, d->env, timer_fired, take);
}
