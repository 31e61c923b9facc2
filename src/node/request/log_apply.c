/* log_apply.c — applies committed entries to the database, in order and in batches. Then their
 * requests get their replies.
 *
 * The entries of this node's writer are published at once, on the LOOP thread. All others need a
 * job of the APPLY lane. Entries come from the cache. Those that are no longer there, as after a
 * start, are read from disk first. */
#include "node_int.h"

enum { APPLY_BYTES_MAX = 16 * 1024 * 1024, APPLY_COUNT_MAX = 1024, OBSTACLE_RETRY_MS = 1000 };
enum { APPLY_NEAR_RESERVE_BYTES = 32 * 1024, LONG_WRITE_MS = 100 };

/* ---- captured rows of published entries ------------------------------------------------------ */

static void capture_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, request.apply.capture_job);

    n->request.apply.run_captured_index = db_capture_flush(n->db);
}

static void capture_start(struct node *n)
{
    struct log_apply *a = &n->request.apply;

    if (!n->config.db.capture || a->capture_busy || a->captured_index >= n->applied_index ||
        n->phase != NODE_OPEN || !database_access_allows(n, USE_WRITER))
        return;
    a->capture_busy = true;
    env_job_submit(n->env, ENV_LANE_APPLY, &a->capture_job);
}

static void captured(struct node *n, uint64_t index)
{
    if (index > n->request.apply.captured_index)
        n->request.apply.captured_index = index;
    n->events->captured(n);
}

static void capture_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, request.apply.capture_job);

    ASSERT(n->request.apply.capture_busy);
    n->request.apply.capture_busy = false;
    captured(n, n->request.apply.run_captured_index);
    capture_start(n);
    n->events->job_ended(n);
}

/* ---- end of a batch -------------------------------------------------------------------------- */

/* Removes the first entries of the batch. */
static void batch_drop(struct log_apply *a, uint32_t count)
{
    ASSERT(count <= a->count);
    for (uint32_t i = 0; i < count; i++)
        entry_cache_unref(a->refs[i]);
    a->count -= count;
    memmove(a->entries, a->entries + count, a->count * sizeof(*a->entries));
    memmove(a->refs, a->refs + count, a->count * sizeof(struct log_entry *));
}

void log_apply_abandon(struct node *n, int rc, const char *why)
{
    struct log_apply *a = &n->request.apply;

    if (a->count > 0) {
        request_write_fail_through(n, a->entries[a->count - 1].index, rc, why);
        batch_drop(a, a->count);
    }
    a->busy = false;
}

/* Reports the first entries of the batch. It stays busy during this: a reply may cause a Raft step,
 * which must not start a batch while the arrays of this one are read. */
static void batch_applied(struct node *n, uint32_t done)
{
    struct log_apply *a = &n->request.apply;
    struct writer *writer = &n->request.writer;

    ASSERT(done <= a->count && a->entries[0].index == n->applied_index + 1);
    ASSERT(a->busy && done > 0);
    auto_maintenance_on_applied(n);
    a->wall_ns = env_wall_ns(n->env);
    read_freshness_on_applied(n, a->entries, done);
    n->counters.applies++;
    n->counters.apply_last_ns = a->run_ended_ns - a->started_ns;
    n->applied_index = a->entries[done - 1].index;
    for (uint32_t i = 0; i < done; i++) {
        if (a->refs[i]->of_writer && a->refs[i]->term == writer->batch.term &&
            writer->unpublished_count > 0) {
            writer->unpublished_count--;
            writer->unpublished_bytes -= a->refs[i]->len;
        }
    }
    if (n->on_applied && n->applied_index > a->former_index)
        n->on_applied(n->on_applied_ctx, n->applied_index, a->state.checksum);
    request_write_on_applied(n, a->entries, done);
    batch_drop(a, done);
}

static void raft_notify(struct node *n)
{
    struct raft_in in = {.kind = RAFT_IN_APPLIED, .u.applied_index = n->applied_index};
    int rc = raft_driver_step(n, &in); /* starts the next batch */

    ASSERT(rc == 0);
    read_index_on_applied(n);
}

/* The entries are applied again later. A snapshot or other programs may free space meanwhile. */
static void obstacle_met(struct node *n)
{
    struct log_apply *a = &n->request.apply;
    bool known = a->obstacle.text[0] != '\0';

    ASSERT(a->rc == ERR_NOMEM || a->rc == ERR_NOSPC);
    (void)err_set(&a->obstacle, a->rc, "entries of the log cannot be applied now: %.400s",
                  a->why.text);
    if (!known)
        env_error(n->env, "store", "%s", a->obstacle.text);
    batch_drop(a, a->count);
    if (n->phase == NODE_OPEN)
        env_timer_arm(&a->retry, OBSTACLE_RETRY_MS * ENV_MS_NS);
}

void log_apply_finished(struct node *n)
{
    struct log_apply *a = &n->request.apply;
    uint64_t first = a->entries[0].index, applied = a->run_state.applied_index;
    bool is_short = (a->rc == ERR_NOMEM || a->rc == ERR_NOSPC) && applied + 1 >= first &&
                    applied + 1 - first < a->count && !a->entries[applied + 1 - first].prepared;

    a->busy = true; /* not set if the caller has used log_apply_run */
    if (a->rc == ERR_CORRUPT && n->events->damaged(n, a->why.text)) {
        /* The repair copies a database that contains these entries, or they follow. */
        log_apply_abandon(n, ERR_LEADERSHIP_LOST, "the database of this node is damaged");
        n->events->job_ended(n);
        return;
    }
    if (a->rc && a->rc != DB_PREPARE && !is_short) {
        env_error(n->env, "store", "apply failed: %s", a->why.text);
        env_halt(n->env, "an entry could not be applied because the machine failed");
    }
    a->state = a->run_state;
    uint32_t done = (uint32_t)(applied + 1 - first);
    ASSERT(applied + 1 >= first && (done == a->count) == (a->rc == 0));
    if (done > 0)
        batch_applied(n, done);
    if (is_short)
        obstacle_met(n);
    else
        a->obstacle.text[0] = '\0';
    bool left = a->count > 0; /* else the next batch may begin below */
    a->busy = false;
    captured(n, applied);
    if (done > 0)
        raft_notify(n);
    if (left && n->phase == NODE_OPEN)
        n->events->needs_main_file(n);
    else if (left)
        log_apply_abandon(n, ERR_CANCELED, "the node is stopping");
    n->events->job_ended(n);
}

void log_apply_run(struct node *n)
{
    struct log_apply *a = &n->request.apply;

    ASSERT(n->db && a->count > 0);
    a->rc = db_apply(n->db, a->entries, a->count, &a->why);
    a->run_ended_ns = env_now_ns(n->env);
    db_state(n->db, &a->run_state);
}

static void apply_run(struct env_job *job)
{
    log_apply_run(LIST_ENTRY(job, struct node, request.apply.job));
}

static void apply_done(struct env_job *job)
{
    log_apply_finished(LIST_ENTRY(job, struct node, request.apply.job));
}

/* ---- start of a batch ------------------------------------------------------------------------ */

/* Returns the entry from the cache or from the last disk read, with a new reference; or NULL. */
static struct log_entry *entry_find(struct node *n, uint64_t index)
{
    struct log_reader *l = &n->request.apply.load;
    struct log_entry *e = entry_cache_get(&n->replication.cache, index);

    if (!e && index >= l->first && index - l->first < l->count)
        e = l->entries[index - l->first];
    return e ? entry_cache_ref(e) : NULL;
}

/* The WAL is limited only between batches (wal_pace.c), and a few bytes of an entry can change a
 * whole page. It restarts only between series, so a batch that ends one must not begin the next. */
static uint64_t delta_bytes_max(const struct node *n)
{
    enum { WAL_SHARE = 1024 };
    const bool in_series = n->request.apply.state.complete_index != n->applied_index;

    return in_series ? 0 : n->config.limits.wal_bytes / WAL_SHARE;
}

static void batch_fill(struct node *n)
{
    struct log_apply *a = &n->request.apply;
    uint64_t index = n->applied_index + 1, delta_bytes = 0;
    /* The pages of small entries are many times larger than the entries. */
    size_t bytes = 0,
           bytes_max = disk_reserve_is_near(n) ? APPLY_NEAR_RESERVE_BYTES : APPLY_BYTES_MAX;

    ASSERT(a->count == 0);
    if (!a->entries) {
        a->entries = mem_must_alloc(APPLY_COUNT_MAX * sizeof(*a->entries));
        a->refs = mem_must_alloc(APPLY_COUNT_MAX * sizeof(struct log_entry *));
    }
    for (struct log_entry *e; index <= a->target && a->count < APPLY_COUNT_MAX &&
                              bytes < bytes_max && (e = entry_find(n, index)) != NULL;
         index++) {
        bytes += e->len;
        a->refs[a->count] = e;
        a->entries[a->count++] = (struct db_entry){.index = index,
                                                   .term = e->term,
                                                   .kind = e->kind,
                                                   .payload = slice_of(e->payload, e->len)};
        if (!e->of_writer && e->kind == RAFT_ENTRY_NORMAL &&
            wire_cmd_kind_of(slice_of(e->payload, e->len)) == WIRE_CMD_DELTA)
            delta_bytes += e->len;
        if (delta_bytes > delta_bytes_max(n))
            break;
    }
}

/* The jobs of the snapshot that has set the pause may wait behind a long write. Responses and reads
 * must not wait with them; the WAL is then restarted later. */
static bool is_paused(const struct node *n)
{
    const struct writer *writer = &n->request.writer;

    return n->request.apply.paused &&
           (writer->state != WRITER_RUNNING || !writer->executes ||
            env_now_ns(n->env) - writer->started_ns < LONG_WRITE_MS * ENV_MS_NS);
}

static bool may_start(const struct node *n)
{
    const struct log_apply *a = &n->request.apply;
    /* The entries of a leader's own term are already in its WAL. */
    const bool awaits_snapshot =
        n->view.role == RAFT_LEADER
            ? n->request.wal_is_full && n->applied_index + 1 < n->view.term_start_index
            : n->request.wal_is_full || n->request.space.reclaim != RECLAIM_IDLE;

    /* Within a series, the WAL could not restart. */
    if (awaits_snapshot && a->state.complete_index == n->applied_index)
        return false;
    return n->phase == NODE_OPEN && n->applied_index < a->target && !a->busy && !a->load.busy &&
           a->count == 0 && !is_paused(n) && !env_timer_armed(&a->retry) &&
           database_access_allows(n, USE_WRITER);
}

/* Returns false if the first entry of the batch needs a job. */
static bool batch_publish(struct node *n)
{
    struct log_apply *a = &n->request.apply;
    bool busy = false;

    ASSERT(a->busy && a->count > 0);
    uint32_t done = db_publish(n->db, a->entries, a->count, &a->state, &busy);
    if (done == 0 && !busy)
        return false;
    a->run_ended_ns = env_now_ns(n->env);
    if (busy)
        env_timer_arm(&a->retry, ENV_MS_NS / 4);
    else
        batch_applied(n, done);
    batch_drop(a, a->count);
    a->busy = false;
    if (done > 0) {
        capture_start(n);
        raft_notify(n);
        n->events->job_ended(n);
    }
    return true;
}

static void batch_start(struct node *n)
{
    struct log_apply *a = &n->request.apply;

    ASSERT(!a->busy && n->applied_index < a->target);
    batch_fill(n);
    if (a->count == 0) {
        /* In place of a cached entry, the disk may still have the one that it replaces. */
        const uint64_t evicted = n->replication.cache.first - 1;
        const uint64_t missing = (a->target < evicted ? a->target : evicted) - n->applied_index;
        log_reader_free(&a->load);
        log_reader_start(&a->load, n, n->applied_index + 1,
                         missing < APPLY_COUNT_MAX ? (uint32_t)missing : APPLY_COUNT_MAX,
                         APPLY_BYTES_MAX);
        return;
    }
    a->busy = true;
    a->started_ns = env_now_ns(n->env);
    if (n->view.role != RAFT_LEADER || !batch_publish(n))
        env_job_submit(n->env, ENV_LANE_APPLY, &a->job);
}

void log_apply_end_of_turn(struct node *n)
{
    if (may_start(n))
        batch_start(n);
}

/* Replies must not run within the Raft step that commits their entries. */
void log_apply_start_next(struct node *n)
{
    if (may_start(n) && n->view.role == RAFT_LEADER)
        env_turn_schedule(&n->request.turn);
    else
        log_apply_end_of_turn(n);
}

void log_apply_on_committed(struct node *n, uint64_t first, uint64_t last)
{
    ASSERT(last <= n->view.commit_index);
    ASSERT(first == n->request.apply.target + 1);
    n->request.apply.target = last;
    latency_on_commit(n, last);
}

static void apply_loaded(struct log_reader *l)
{
    if (l->rc == ERR_NOMEM || l->count == 0)
        env_halt(l->node->env, "committed entries cannot be read back for applying");
    log_apply_start_next(l->node);
}

static void retry_fired(struct env_timer *t)
{
    log_apply_end_of_turn(t->ctx);
}

void log_apply_init(struct node *n)
{
    struct log_apply *a = &n->request.apply;

    env_timer_init(&a->retry, n->env, retry_fired, n);
    a->job.run = apply_run;
    a->job.done = apply_done;
    a->capture_job.run = capture_run;
    a->capture_job.done = capture_done;
    a->load.done = apply_loaded;
}

void log_apply_fini(struct node *n)
{
    ASSERT(!n->request.apply.busy && !n->request.apply.load.busy);
    log_reader_free(&n->request.apply.load);
    mem_free(n->request.apply.entries);
    mem_free(n->request.apply.refs);
}
