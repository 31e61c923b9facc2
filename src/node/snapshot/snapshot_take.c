/* snapshot_take.c — updates the stored snapshot, so that the log can be compacted. This
 * file orders the steps (enum snapshot_step); snapshot_jobs.c has their work.
 *
 *   in memory:  CAPTURE ─► WRITE ─► RELEASE ─► COPY ─► FINISH
 *   live:       CAPTURE ─► WRITE ─► WAIT_READERS ─► COPY ─► CHECKPOINT ─► RELEASE ─► FINISH
 *
 * If the main file of the database is part of the stored snapshot (live), the snapshot must wait
 * for readers that still need the old content of the file. SQLite must also record the pages as
 * checkpointed before the read transaction ends.
 *
 * Chunks are synced one by one, with a pause after each (io_throttle.c). Otherwise writes of
 * clients would wait for the disk. There is no pause if SQLite's WAL becomes long during the
 * snapshot, or if the node is about to stop.
 *
 * Restarting the WAL: SQLite restarts the WAL of a live database only if all its pages are in the
 * main file. Under constant writes this never happens. So when the WAL has become long, a second
 * snapshot follows at once; if little was written since, no entries are applied from its start to
 * its end.
 *
 * Apart from that, writes continue during a snapshot. The log is compacted only when the snapshot
 * is durable. If a snapshot fails for lack of disk space, nothing changes, and the next attempt
 * follows after the same number of entries. */
#include "node_int.h"

enum {
    BLOCKED_POLL_MS = 20,
    PAUSED_BYTES_MAX = 1024 * 1024,         /* size of a snapshot that may pause applying */
    URGENT_WAL_BYTES = 64 * 1024 * 1024,    /* written since the snapshot started */
    URGENT_REPEAT_BYTES = 16 * 1024 * 1024, /* size of one that directly follows another */
    THROTTLED_REPEATS = 2,
};

/* ---- steps ----------------------------------------------------------------------------------- */

#define TO(step) (1U << SNAPSHOT_##step)
static const struct {
    const char *name;
    enum env_lane lane;
    unsigned next; /* while the node stops, IDLE too: the next start completes a sealed journal */
} steps[] = {
    [SNAPSHOT_IDLE] = {.name = "idle", .next = TO(CAPTURE)},
    [SNAPSHOT_CAPTURE] = {"capture", ENV_LANE_APPLY,
                          TO(CAPTURE) | TO(WRITE) | TO(RELEASE) | TO(IDLE)},
    [SNAPSHOT_WRITE] = {"write", ENV_LANE_READ, TO(WRITE) | TO(WAIT_READERS) | TO(RELEASE)},
    [SNAPSHOT_WAIT_READERS] = {"wait_readers", ENV_LANE_READ, TO(WAIT_READERS) | TO(COPY)},
    [SNAPSHOT_COPY] = {"copy", ENV_LANE_READ, TO(COPY) | TO(CHECKPOINT) | TO(FINISH)},
    [SNAPSHOT_CHECKPOINT] = {"checkpoint", ENV_LANE_READ, TO(CHECKPOINT) | TO(RELEASE)},
    [SNAPSHOT_RELEASE] = {"release", ENV_LANE_APPLY, TO(COPY) | TO(FINISH) | TO(IDLE)},
    [SNAPSHOT_FINISH] = {"finish", ENV_LANE_READ, TO(FINISH) | TO(IDLE)},
};

static void step_done(struct snapshot_task *t);

static void move(struct snapshot_take *c, enum snapshot_step to)
{
    unsigned allowed = steps[c->step].next | (c->task.node->phase != NODE_OPEN ? TO(IDLE) : 0);

    ASSERT(allowed & (1U << to));
    ASSERT(!c->task.queued);
    ASSERT(!env_timer_armed(&c->retry));
    ASSERT(!env_timer_armed(&c->throttle.timer));
    c->step = to;
}

static void step_start(struct snapshot_take *c, enum snapshot_step step)
{
    move(c, step);
    snapshot_tasks_submit(c->task.node, &c->task, steps[step].lane, snapshot_jobs_run, step_done);
}

/* Returns true if the snapshot must end soon. One that follows directly after another copies what
 * was written during that one. It must be faster than the writers, or the WAL is never empty. */
static bool is_urgent(const struct snapshot_take *c)
{
    const struct node *n = c->task.node;

    if (n->request.apply.paused || c->final || n->snapshot.replace.step != REPLACE_IDLE ||
        n->snapshot.install.step != INSTALL_IDLE || n->request.space.reclaim != RECLAIM_IDLE ||
        n->request.apply.state.bytes_since_snapshot > URGENT_WAL_BYTES)
        return true;
    /* Chunks of a load arrive as fast as the log can store them, and need space until a snapshot
     * contains them. */
    if (n->request.apply.state.load_bytes_since_snapshot >=
        n->config.limits.load_bytes_since_snapshot)
        return true;
    return c->repeats > THROTTLED_REPEATS ||
           (c->repeats > 0 && c->new_bytes <= URGENT_REPEAT_BYTES);
}

static void step_start_throttled(struct snapshot_take *c, enum snapshot_step step)
{
    ASSERT(steps[step].lane == ENV_LANE_READ);
    move(c, step);
    io_throttle_submit(&c->throttle, is_urgent(c), snapshot_jobs_run, step_done);
}

/* ---- start and end --------------------------------------------------------------------------- */

static bool wal_is_long(const struct node *n)
{
    return n->live && n->request.apply.state.wal_used_bytes > n->config.db.wal_limit_bytes;
}

static void apply_resume(struct node *n)
{
    if (!n->request.apply.paused)
        return;
    n->request.apply.paused = false;
    log_apply_start_next(n);
    request_write_resume(n);
}

bool snapshot_take_possible(const struct node *n)
{
    return n->phase == NODE_OPEN && n->snapshot.take.step == SNAPSHOT_IDLE &&
           database_access_allows(n, USE_SNAPSHOT);
}

void snapshot_take_begin(struct node *n)
{
    struct snapshot_take *c = &n->snapshot.take;

    ASSERT(n->db && !c->pinned);
    ASSERT(c->step == SNAPSHOT_IDLE);
    c->journal = JOURNAL_NONE;
    c->result = SNAPSHOT_FAILED;
    c->blocked_ns = 0;
    n->request.space.snapshot_bytes = n->request.apply.state.bytes_since_snapshot;
    c->local_readers_ended = false;
    c->obstacle.text[0] = '\0';
    c->manual.started = c->manual.done != NULL;
    n->request.apply.paused = c->restart_wal = wal_is_long(n);
    step_start(c, SNAPSHOT_CAPTURE);
}

static void manual_reply(struct snapshot_take *c, int rc, const char *why)
{
    node_done_fn *done = c->manual.done;

    c->manual.done = NULL;
    if (done)
        done(c->manual.ctx, rc, why);
}

static void log_failure(struct snapshot_take *c)
{
    struct node *n = c->task.node;

    ASSERT(c->journal == JOURNAL_NONE);
    ASSERT(c->task.rc != 0);
    env_error(n->env, "snapshot", "%s", c->task.why.text);
    c->obstacle = c->task.why;
    if (c->task.rc == ERR_CORRUPT)
        (void)n->events->damaged(n, c->task.why.text);
    n->counters.snapshots_failed++;
    n->counters.snapshots_asked_failed += c->manual.started;
}

static void end(struct snapshot_take *c)
{
    struct node *n = c->task.node;
    enum snapshot_result result = c->result; /* the reply may start the next snapshot */

    ASSERT(!c->pinned || n->phase != NODE_OPEN);
    ASSERT(c->journal == JOURNAL_NONE || result == SNAPSHOT_DONE || n->phase != NODE_OPEN);
    move(c, SNAPSHOT_IDLE);
    c->rewrite_all = false;
    n->request.space.snapshot_bytes = 0;
    apply_resume(n);
    if (c->manual.started && result == SNAPSHOT_FAILED)
        manual_reply(c, ERR_IO, c->obstacle.text[0] ? c->obstacle.text : "the snapshot failed");
    else if (c->manual.started)
        manual_reply(c, result == SNAPSHOT_DONE ? 0 : ERR_EXISTS, "");
    bool repeat = result == SNAPSHOT_DONE && !c->restart_wal && wal_is_long(n);
    c->repeats = repeat ? c->repeats + 1 : 0;
    if ((c->manual.done || repeat) && snapshot_take_possible(n))
        snapshot_take_begin(n);
    n->events->job_ended(n); /* the next snapshot may be due */
}

/* ---- steps that cannot continue now ---------------------------------------------------------- */

/* The wait has no limit, so a caller of node_snapshot gets an error. The snapshot continues when
 * the obstacle is gone. */
static void stall(struct snapshot_take *c, const struct err_text *obstacle)
{
    struct node *n = c->task.node;

    ASSERT(env_timer_armed(&c->retry));
    if (c->obstacle.text[0] == '\0')
        env_warn(n->env, "snapshot", "waiting: %s", obstacle->text);
    c->obstacle = *obstacle;
    n->counters.snapshots_asked_failed += c->manual.done != NULL;
    c->manual.started = false;
    manual_reply(c, ERR_BUSY, obstacle->text);
}

bool snapshot_take_stalled(const struct node *n)
{
    const struct snapshot_take *c = &n->snapshot.take;

    return c->step != SNAPSHOT_IDLE && c->step != SNAPSHOT_RELEASE && c->obstacle.text[0] != '\0';
}

/* A reader uses an older state. Queries of this process are canceled after a timeout. The snapshot
 * waits for backups and for readers in other processes. */
static void blocked_by_reader(struct snapshot_take *c)
{
    struct node *n = c->task.node;
    uint64_t now_ns = env_now_ns(n->env);
    struct err_text why;

    ASSERT(n->live);
    ASSERT(c->pinned);
    if (c->blocked_ns == 0)
        c->blocked_ns = now_ns;
    uint64_t blocked_ms = (now_ns - c->blocked_ns) / ENV_MS_NS;
    if (blocked_ms >= LIMIT_READ_BLOCKS_SNAPSHOT_MS) {
        uint32_t ended = request_read_cancel_older(
            n, c->captured_ns, "the query was ended: it blocked a snapshot for too long");
        if (ended)
            env_warn(n->env, "snapshot", "canceled %u queries that blocked a snapshot for %u s",
                     ended, LIMIT_READ_BLOCKS_SNAPSHOT_MS / 1000);
    }
    env_timer_arm(&c->retry, BLOCKED_POLL_MS * ENV_MS_NS);
    /* The attempt that failed began after local_readers_ended was set. */
    bool external = c->local_readers_ended;
    c->local_readers_ended |= n->request.readers_busy + n->request.backup_count == 0;
    if (blocked_ms >= LIMIT_SNAPSHOT_STALL_MS + (external ? 0 : LIMIT_READ_BLOCKS_SNAPSHOT_MS)) {
        (void)err_set(
            &why, ERR_BUSY,
            "%s has a read transaction open on %s; no snapshot can be taken until it ends",
            external ? "another process" : "a backup or another process", n->db_path);
        stall(c, &why);
    }
}

/* Returns true if a step after the sealing of the journal has succeeded and the next one may start.
 * Otherwise a timer repeats it, because a sealed journal cannot be given up; or the node stops. */
static bool step_succeeded(struct snapshot_take *c)
{
    struct node *n = c->task.node;
    int rc = c->task.rc;
    bool writes_files = c->step == SNAPSHOT_COPY || c->step == SNAPSHOT_FINISH;

    ASSERT(c->journal >= JOURNAL_SEALED);
    if (rc)
        apply_resume(n);
    if (n->phase != NODE_OPEN) {
        end(c);
        return false;
    }
    if (rc == ERR_CORRUPT) /* the next start does not use the WAL */
        env_halt(n->env, writes_files ? "the journal of the stored snapshot is damaged"
                                      : "the WAL is damaged");
    if (rc == 0) {
        c->obstacle.text[0] = '\0';
    } else if (rc == ERR_BUSY && !writes_files) {
        blocked_by_reader(c);
    } else { /* a lack of space or memory can be temporary */
        env_timer_arm(&c->retry, ENV_S_NS);
        stall(c, &c->task.why);
    }
    return rc == 0;
}

static void timer_fired(struct env_timer *timer)
{
    struct snapshot_take *c = timer->ctx;

    ASSERT(c->step == SNAPSHOT_CAPTURE || c->journal >= JOURNAL_SEALED);
    if (c->task.node->phase != NODE_OPEN)
        return;
    if (c->step != SNAPSHOT_COPY)
        step_start(c, c->step);
    else if (c->journal != JOURNAL_COPIED)
        step_start_throttled(c, SNAPSHOT_COPY);
    else
        step_start(c, c->pinned ? SNAPSHOT_CHECKPOINT : SNAPSHOT_FINISH);
}

/* ---- after each step ------------------------------------------------------------------------- */

/* Encodes the newest configuration at or before index, which is committed, because its entry is
 * applied. There is none if the log starts with configurations of a former cluster, which are
 * ignored (peers_recovery.c), and the first one of this cluster was not applied yet. The snapshot
 * then has no members, as on a node without a configuration. */
static bool state_make(struct node *n, uint64_t index, struct slice db_state)
{
    const struct conf_list *confs = &n->replication.confs;
    const struct wire_conf empty = {.cluster_id = n->cluster_id};
    uint32_t i = confs->count;

    while (i > 0 && confs->at[i - 1].index > index)
        i--;
    return snapshot_tasks_encode_state(&n->snapshot.stored.state, i ? confs->at[i - 1].index : 0,
                                       i ? &confs->at[i - 1].conf : &empty, db_state) == 0;
}

static void captured(struct snapshot_take *c)
{
    struct node *n = c->task.node;

    ASSERT((c->task.rc == 0) == (c->pinned != NULL));
    c->captured_ns = env_now_ns(n->env);
    if (c->task.rc)
        apply_resume(n);
    /* All read locks of SQLite's WAL are in use. */
    if (c->task.rc == ERR_BUSY && n->phase == NODE_OPEN) {
        env_timer_arm(&c->retry, BLOCKED_POLL_MS * ENV_MS_NS);
        return;
    }
    if (c->task.rc) {
        log_failure(c);
        end(c);
        return;
    }
    const struct db_snapshot_metadata *m = db_snapshot_metadata(c->pinned);
    c->index = m->index;
    c->term = m->term;
    if (c->index == n->snapshot.stored.index && !c->rewrite_all && !n->snapshot.policy.wanted)
        c->result = SNAPSHOT_NOTHING_NEW;
    c->new_bytes = db_snapshot_new_bytes(c->pinned);
    if (c->new_bytes > PAUSED_BYTES_MAX) {
        /* Restarting the WAL would take too long; the next snapshot has less to copy. */
        apply_resume(n);
        c->restart_wal = false;
    }
    bool useful = n->phase == NODE_OPEN && c->result != SNAPSHOT_NOTHING_NEW &&
                  m->index >= n->snapshot.stored.index && state_make(n, m->index, m->state);
    step_start(c, useful ? SNAPSHOT_WRITE : SNAPSHOT_RELEASE);
}

static void written(struct snapshot_take *c)
{
    struct node *n = c->task.node;

    ASSERT(c->pinned && c->journal != JOURNAL_COPIED);
    if (c->journal == JOURNAL_NONE)
        log_failure(c);
    if (c->journal == JOURNAL_OPEN && n->phase == NODE_OPEN)
        step_start_throttled(c, SNAPSHOT_WRITE);
    else if (c->journal == JOURNAL_SEALED && n->live && n->phase == NODE_OPEN)
        step_start(c, SNAPSHOT_WAIT_READERS);
    else
        step_start(c, SNAPSHOT_RELEASE);
}

/* Starts the next of the steps that move a sealed journal into the files. */
static void copy_next(struct snapshot_take *c)
{
    ASSERT(c->journal >= JOURNAL_SEALED);
    if (c->journal != JOURNAL_COPIED)
        step_start_throttled(c, SNAPSHOT_COPY);
    else if (c->pinned)
        step_start(c, SNAPSHOT_CHECKPOINT);
    else
        step_start_throttled(c, SNAPSHOT_FINISH);
}

static void released(struct snapshot_take *c)
{
    struct node *n = c->task.node;
    struct db_state *s = &n->request.apply.state;

    ASSERT(!c->pinned);
    /* Copies these values now, because the next entry may be applied much later. */
    s->load_bytes_since_snapshot = c->released_state.load_bytes_since_snapshot;
    if (s->applied_index == c->released_state.applied_index)
        s->bytes_since_snapshot = c->released_state.bytes_since_snapshot;
    s->wal_used_bytes = c->released_state.wal_used_bytes;
    s->wal_has_free_tail = c->released_state.wal_has_free_tail;
    apply_resume(n);
    if (c->journal < JOURNAL_SEALED || n->phase != NODE_OPEN)
        end(c);
    else
        copy_next(c);
}

static void finished(struct snapshot_take *c)
{
    struct node *n = c->task.node;

    ASSERT(c->journal == JOURNAL_COPIED && !c->pinned);
    ASSERT(c->index >= n->snapshot.stored.index);
    c->result = SNAPSHOT_DONE;
    n->snapshot.stored.index = c->index;
    n->snapshot.stored.term = c->term;
    n->snapshot.policy.wanted = false;
    n->counters.snapshots++;
    n->counters.snapshots_asked += c->manual.started;
    if (c->manual.done && c->manual.started)
        log_compact(n, c->index > c->manual.trailing ? c->index - c->manual.trailing : 0);
    else
        log_compact(n, log_compact_default_index(n, c->index));
    log_compact_for_space(n);
    if (c->rewrite_all)
        n->events->repaired(n);
    end(c);
}

static void step_done(struct snapshot_task *t)
{
    struct snapshot_take *c = LIST_ENTRY(t, struct snapshot_take, task);

    ASSERT(t->lane == steps[c->step].lane);
    switch (c->step) {
    case SNAPSHOT_CAPTURE:
        captured(c);
        break;
    case SNAPSHOT_WRITE:
        written(c);
        break;
    case SNAPSHOT_WAIT_READERS:
    case SNAPSHOT_COPY:
        if (step_succeeded(c))
            copy_next(c);
        break;
    case SNAPSHOT_CHECKPOINT:
        if (step_succeeded(c))
            step_start(c, SNAPSHOT_RELEASE);
        break;
    case SNAPSHOT_RELEASE:
        released(c);
        break;
    case SNAPSHOT_FINISH:
        if (step_succeeded(c))
            finished(c);
        break;
    case SNAPSHOT_IDLE:
        UNREACHABLE();
    }
}

/* ---- requests for a snapshot ----------------------------------------------------------------- */

int node_snapshot(struct node *n, uint64_t trailing, node_done_fn *done, void *ctx)
{
    struct snapshot_take *c = &n->snapshot.take;

    if (n->phase != NODE_OPEN || !database_access_allows(n, USE_SNAPSHOT_QUEUE))
        return ERR_NOT_READY;
    if (c->manual.done)
        return ERR_BUSY;
    if (n->request.apply.state.complete_index == n->snapshot.stored.index &&
        snapshot_take_possible(n))
        return ERR_EXISTS;
    c->manual = (struct snapshot_manual){.done = done, .ctx = ctx, .trailing = trailing};
    snapshot_take_resume(n);
    return 0;
}

void snapshot_take_resume(struct node *n)
{
    if (n->snapshot.take.manual.done && snapshot_take_possible(n))
        snapshot_take_begin(n);
}

/* Also for the same index, after a recovery: another node may need the snapshot before anything can
 * be committed. */
void snapshot_take_request(struct node *n)
{
    if (snapshot_take_possible(n) &&
        (n->request.apply.state.complete_index > n->snapshot.stored.index ||
         n->snapshot.policy.wanted))
        snapshot_take_begin(n);
}

void snapshot_take_rewrite_all(struct node *n)
{
    if (!snapshot_take_possible(n))
        return;
    n->snapshot.take.rewrite_all = true;
    snapshot_take_begin(n);
}

const char *snapshot_take_step_name(const struct node *n)
{
    return steps[n->snapshot.take.step].name;
}

void snapshot_take_cancel(struct node *n)
{
    ASSERT(n->phase == NODE_STOPPING);
    env_timer_disarm(&n->snapshot.take.retry);
    io_throttle_stop(&n->snapshot.take.throttle);
    manual_reply(&n->snapshot.take, ERR_CANCELED, "the node is stopping");
}

void snapshot_take_init(struct node *n)
{
    io_throttle_init(&n->snapshot.take.throttle, n, &n->snapshot.take.task);
    env_timer_init(&n->snapshot.take.retry, n->env, timer_fired, &n->snapshot.take);
}
