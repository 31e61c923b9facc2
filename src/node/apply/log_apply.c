/* log_apply.c — applies committed entries to the database, in order and in batches. Then their
 * requests get their replies.
 *
 * The entries of this node's writer are published at once, on the LOOP thread. All others need a
 * job of the APPLY lane. Entries come from the queue of the database (database_slot.c). Those of which
 * it has only the index are taken from the cache, or read from disk first. */
#include "apply_module_int.h"

enum { APPLY_BYTES_MAX = 16 * 1024 * 1024, APPLY_COUNT_MAX = 1024, OBSTACLE_RETRY_MS = 1000 };
enum { APPLY_NEAR_RESERVE_BYTES = 32 * 1024 };

/* ---- captured rows of published entries ------------------------------------------------------ */

static void capture_run(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct log_apply, capture_job)->database;

    d->apply->run_captured_index = db_capture_flush(d->db);
}

/* Entries that are published on the LOOP have no job that stores their captured rows. This starts
 * one. */
static void capture_start(struct database *d)
{
    struct log_apply *a = d->apply;

    if (!d->capture.cdc || database_gate_has(d, USER_CAPTURE) ||
        a->captured_index >= d->applied_index || d->phase != NODE_OPEN ||
        !database_access_allows(d, USE_WRITER))
        return;
    database_gate_enter(d, USER_CAPTURE);
    database_job_submit(d, ENV_LANE_APPLY, &a->capture_job);
}

static void captured(struct database *d, uint64_t index)
{
    if (index > d->apply->captured_index)
        d->apply->captured_index = index;
    d->events->captured(d);
}

static void capture_done(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct log_apply, capture_job)->database;

    database_gate_leave(d, USER_CAPTURE);
    captured(d, d->apply->run_captured_index);
    capture_start(d);
    d->events->database_job_ended(d);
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

void log_apply_abandon(struct database *d, int rc, const char *why)
{
    struct log_apply *a = d->apply;

    if (a->count > 0) {
        request_write_fail_through(d, a->entries[a->count - 1].index, rc, why);
        batch_drop(a, a->count);
    }
}

static void applied_report(struct database *d, const struct db_entry *entries, uint32_t count,
                           const struct db_state *state)
{
    const struct log_route *r = d->node->route;

    if (r->on_applied)
        r->on_applied(r->on_applied_ctx, d->id, d->applied_index, entries, count, state);
}

/* Reports the first entries of the batch. It stays in the gate meanwhile: a reply may cause a Raft step,
 * which must not start a batch while the arrays of this one are read. */
static void batch_applied(struct database *d, uint32_t done)
{
    struct log_apply *a = d->apply;

    ASSERT(done <= a->count && a->entries[0].index > d->applied_index);
    ASSERT(database_gate_has(d, USER_APPLY) && done > 0);
    auto_maintenance_on_applied(d);
    a->wall_ns = env_wall_ns(d->env);
    read_freshness_on_applied(d->node, a->entries, done);
    d->node->counters.applies++;
    d->node->counters.apply_last_ns = a->run_ended_ns - a->started_ns;
    d->applied_index = a->entries[done - 1].index;
    writer_on_applied(d, a->refs, done);
    database_slot_trim(d->slot, d->applied_index);
    if (database_slot_is_empty(d->slot) && a->load.count > 0)
        log_reader_free(&a->load);
    /* Entries up to former_index are applied again after a repair, and were reported before. */
    if (d->applied_index > d->former_index)
        applied_report(d, a->entries, done, &d->state);
    request_write_on_applied(d, a->entries, done);
    batch_drop(a, done);
}

static void applied_notify(struct database *d)
{
    log_apply_start_next(d);
    read_index_on_applied(d);
    change_watch_on_applied(d);
}

/* The entries are applied again later. A snapshot or other programs may free space meanwhile. */
static void obstacle_met(struct database *d)
{
    struct log_apply *a = d->apply;

    ASSERT(a->rc == ERR_NOMEM || a->rc == ERR_NOSPC);
    a->obstacle_rc = err_set(&d->obstacle, a->rc,
                             "entries of the log cannot be applied now: %.400s", a->why.text);
    batch_drop(a, a->count);
    if (d->phase == NODE_OPEN)
        env_timer_arm(&a->retry, OBSTACLE_RETRY_MS * ENV_MS_NS);
}

static void batch_finished(struct database *d)
{
    struct log_apply *a = d->apply;
    const uint64_t applied = a->run_state.applied_index;
    uint32_t done = 0;

    while (done < a->count && a->entries[done].index <= applied)
        done++;
    const bool lacks_room = (a->rc == ERR_NOMEM || a->rc == ERR_NOSPC) &&
                            applied >= d->applied_index && done < a->count &&
                            !a->entries[done].prepared;
    ASSERT(database_gate_has(d, USER_APPLY));
    if ((database_slot_is_dropped(d->slot) && a->rc != ERR_IO) ||
        (a->rc == ERR_CORRUPT && d->events->damaged(d, a->why.text))) {
        /* The repair copies a database that contains these entries, or they follow. */
        log_apply_abandon(d, ERR_NOT_READY, "the database of this node is damaged");
        database_gate_leave(d, USER_APPLY);
        d->events->database_job_ended(d);
        return;
    }
    if (a->rc && a->rc != DB_PREPARE && !lacks_room) {
        env_error(d->env, "store", "apply failed: %s", a->why.text);
        if (a->rc == ERR_CORRUPT)
            env_error(d->env, "store",
                      "if this happens again after a restart, `rqlited data export` saves what is "
                      "intact");
        if (a->rc == ERR_VERSION)
            env_halt(d->env, "the log has a format that this program cannot read");
        env_halt(d->env, "an entry could not be applied because the machine failed");
    }
    d->state = a->run_state;
    ASSERT(applied >= d->applied_index && (done == a->count) == (a->rc == 0));
    if (done > 0)
        batch_applied(d, done);
    if (lacks_room)
        obstacle_met(d);
    else
        d->obstacle.text[0] = '\0';
    bool left = a->count > 0; /* else the next batch may begin below */
    database_gate_leave(d, USER_APPLY);
    captured(d, applied);
    if (done > 0)
        applied_notify(d);
    if (left && d->phase == NODE_OPEN)
        d->events->needs_main_file(d);
    else if (left)
        log_apply_abandon(d, ERR_CANCELED, "the node is stopping");
    d->events->database_job_ended(d);
}

void log_apply_finished(struct database *d)
{
    database_gate_enter(d, USER_APPLY);
    batch_finished(d);
}

static void batch_run(struct database *d)
{
    struct log_apply *a = d->apply;

    ASSERT(d->db && a->count > 0);
    const struct mem_scope outer = request_memory_enter_node(d->node);
    a->rc = db_apply(d->db, a->entries, a->count, &a->why);
    (void)mem_leave(outer);
    a->run_ended_ns = env_now_ns(d->env);
    db_state(d->db, &a->run_state);
}

struct wire_position log_apply_awaited(const struct database *d)
{
    ASSERT(d->apply->count > 0);
    return (struct wire_position){d->apply->entries[0].index, d->apply->entries[0].term};
}

bool log_apply_run_prepared(struct database *d)
{
    d->apply->entries[0].prepared = true;
    batch_run(d);
    return d->apply->run_state.applied_index != 0;
}

static void apply_run(struct env_job *job)
{
    batch_run(LIST_ENTRY(job, struct log_apply, job)->database);
}

static void apply_done(struct env_job *job)
{
    batch_finished(LIST_ENTRY(job, struct log_apply, job)->database);
}

/* ---- start of a batch ------------------------------------------------------------------------ */

/* Returns the entry from the queue, the cache or the last disk read, with a new reference; or NULL. */
static struct log_entry *entry_find(struct database *d, const struct queued_entry *q)
{
    struct log_entry *e = q->entry;

    if (!e)
        e = log_cache_get(d->node, q->index);
    if (!e)
        e = log_reader_get(&d->apply->load, q->index);
    return e ? entry_cache_ref(e) : NULL;
}

/* The WAL is limited only between batches (wal_pace.c), and a few bytes of an entry can change a
 * whole page. It restarts only between series, so a batch that ends one must not begin the next. */
static uint64_t delta_bytes_max(const struct database *d)
{
    enum { WAL_SHARE = 1024 };
    const uint64_t wal_bytes =
        min_u64(d->node->config.limits.wal_bytes, database_wal_memory_limit(d));
    const bool in_series = d->state.complete_index != d->applied_index;

    return in_series ? 0 : wal_bytes / WAL_SHARE;
}

/* After database_slot_rewind the queue also has entries of others. */
static bool belongs_to(const struct database *d, const struct log_entry *e)
{
    const struct slice payload = slice_of(e->payload, e->len);

    return e->kind != RAFT_ENTRY_NORMAL ||
           (wire_cmd_database(payload) == d->id && wire_cmd_kind_of(payload) != WIRE_CMD_CATALOG);
}

static void batch_fill(struct database *d)
{
    struct log_apply *a = d->apply;
    const struct database_slot *s = d->slot;
    uint64_t delta_bytes = 0;
    /* The pages of small entries are many times larger than the entries. */
    size_t bytes = 0,
           bytes_max = disk_reserve_is_near(d->node) ? APPLY_NEAR_RESERVE_BYTES : APPLY_BYTES_MAX;

    ASSERT(a->count == 0);
    if (!a->entries) {
        a->entries = mem_must_alloc(APPLY_COUNT_MAX * sizeof(*a->entries));
        a->refs = mem_must_alloc(APPLY_COUNT_MAX * sizeof(struct log_entry *));
    }
    for (size_t i = s->first; i < s->end && a->count < APPLY_COUNT_MAX && bytes < bytes_max; i++) {
        const struct queued_entry *q = &s->entries[i];
        struct log_entry *e = q->skips ? NULL : entry_find(d, q);
        if (!e && !q->skips)
            break;
        const bool is_own = e && belongs_to(d, e);
        a->refs[a->count] = e;
        a->entries[a->count++] =
            (struct db_entry){.index = q->index,
                              .term = e ? e->term : q->term,
                              .kind = is_own ? e->kind : RAFT_ENTRY_NOOP,
                              .payload = is_own ? slice_of(e->payload, e->len) : slice_of(NULL, 0)};
        if (!is_own)
            continue;
        bytes += e->len;
        if (!e->of_writer && e->kind == RAFT_ENTRY_NORMAL &&
            wire_cmd_kind_of(slice_of(e->payload, e->len)) == WIRE_CMD_DELTA)
            delta_bytes += e->len;
        if (delta_bytes > delta_bytes_max(d))
            break;
    }
}

/* Returns true if entries wait until a snapshot has shortened the WAL. */
static bool awaits_snapshot(const struct database *d)
{
    if (d->state.complete_index != d->applied_index)
        return false; /* within a series, the WAL could not restart */
    if (d->node->view.role != RAFT_LEADER)
        return write_admission_wal_is_full(d) || disk_reserve_reclaim_step(d->node) != RECLAIM_IDLE;
    /* The entries of a leader's own term are already in its WAL. */
    return write_admission_wal_is_full(d) &&
           database_current_index(d) + 1 < d->node->view.term_start_index;
}

static bool may_start(const struct database *d)
{
    const struct log_apply *a = d->apply;

    if (awaits_snapshot(d))
        return false;
    return d->phase == NODE_OPEN && !database_slot_is_empty(d->slot) &&
           !database_gate_has(d, USER_APPLY | USER_LOG_READ) && a->count == 0 &&
           !env_timer_armed(&a->retry) && database_access_allows(d, USE_WRITER);
}

/* Returns false if the first entry of the batch needs a job. */
static bool batch_publish(struct database *d)
{
    struct log_apply *a = d->apply;
    bool busy = false;

    ASSERT(database_gate_has(d, USER_APPLY) && a->count > 0);
    uint32_t done = db_publish(d->db, a->entries, a->count, &d->state, &busy);
    if (done == 0 && !busy)
        return false;
    a->run_ended_ns = env_now_ns(d->env);
    if (busy)
        env_timer_arm(&a->retry, ENV_MS_NS / 4);
    else
        batch_applied(d, done);
    batch_drop(a, a->count);
    database_gate_leave(d, USER_APPLY);
    if (done > 0) {
        capture_start(d);
        applied_notify(d);
        d->events->database_job_ended(d);
    }
    return true;
}

/* Each database reads the log for itself, with the entries of all others. */
static size_t read_bytes_max(const struct node *n)
{
    enum { MIN_BYTES = 64 * 1024 };
    size_t behind = 0;

    EACH_DATABASE (n, d)
        behind += !database_slot_is_empty(d->slot);
    return max_u64(LOG_READER_BYTES_MAX / max_u64(behind, 1), MIN_BYTES);
}

static void batch_start(struct database *d)
{
    struct log_apply *a = d->apply;
    const struct database_slot *s = d->slot;

    ASSERT(!database_gate_has(d, USER_APPLY) && !database_slot_is_empty(d->slot));
    batch_fill(d);
    if (a->count == 0) {
        database_gate_enter(d, USER_LOG_READ);
        log_reader_start_evicted(&a->load, d->node, s->entries[s->first].index,
                                 s->entries[s->end - 1].index, read_bytes_max(d->node));
        return;
    }
    database_gate_enter(d, USER_APPLY);
    a->started_ns = env_now_ns(d->env);
    /* A leader's own entries are already in its WAL, and need no job. */
    if (d->node->view.role == RAFT_LEADER && batch_publish(d))
        return;
    database_job_submit(d, ENV_LANE_APPLY, &a->job);
}

void log_apply_end_of_turn(struct database *d)
{
    if (may_start(d))
        batch_start(d);
}

/* Replies must not run within the Raft step that commits their entries. */
void log_apply_start_next(struct database *d)
{
    if (may_start(d) && d->node->view.role == RAFT_LEADER)
        database_schedule(d);
    else
        log_apply_end_of_turn(d);
}

static void apply_loaded(struct log_reader *l)
{
    struct database *d = LIST_ENTRY(l, struct log_apply, load)->database;

    database_gate_leave(d, USER_LOG_READ);
    if (l->rc == ERR_NOMEM || l->count == 0)
        env_halt(d->env, "committed entries cannot be read back for applying");
    log_apply_start_next(d);
    d->events->database_job_ended(d);
}

static void retry_fired(struct env_timer *t)
{
    log_apply_end_of_turn(t->ctx);
}

/* ---- a received snapshot --------------------------------------------------------------------- */

void log_apply_on_installed(struct database *d, uint64_t index, const struct db_state *state,
                            bool repairs)
{
    const uint64_t before = d->applied_index;

    if (repairs && before > d->former_index)
        d->former_index = before;
    d->applied_index = index;
    if (index < before)
        database_slot_rewind(d->slot, index);
    else
        database_slot_trim(d->slot, index);
    log_route_skip(d);
    d->state = *state;
}

void log_apply_report_installed(struct database *d, uint64_t before, const struct db_state *state)
{
    /* A repair can install an index that was reported before. */
    if (d->applied_index > before && d->applied_index > d->former_index)
        applied_report(d, NULL, 0, state);
    d->apply->captured_index = d->applied_index;
    d->obstacle.text[0] = '\0';
    d->events->captured(d);
    request_write_on_applied(d, NULL, 0);
    read_index_on_applied(d);
    change_watch_on_applied(d);
}

/* ---- the state ------------------------------------------------------------------------------- */

uint64_t log_apply_captured_index(const struct database *d)
{
    return d->apply->captured_index;
}

int64_t log_apply_wall_ns(const struct database *d)
{
    return d->apply->wall_ns;
}

bool log_apply_lacks_memory(const struct database *d)
{
    return d->apply->obstacle_rc == ERR_NOMEM;
}

void log_apply_open(struct database *d, uint64_t index)
{
    if (d->found_damage.text[0])
        d->apply->run_state = (struct db_state){.applied_index = index, .complete_index = index};
    else
        db_state(d->db, &d->apply->run_state);
}

void log_apply_start(struct database *d)
{
    d->state = d->apply->run_state;
    d->apply->captured_index = d->applied_index = d->state.applied_index;
    database_slot_trim(d->slot, d->applied_index);
}

void log_apply_stop(struct database *d)
{
    env_timer_disarm(&d->apply->retry);
}

static void init(struct database *d, void *memory)
{
    struct log_apply *a = memory;

    d->apply = a;
    a->database = d;
    env_timer_init(&a->retry, d->env, retry_fired, d);
    a->job.run = apply_run;
    a->job.done = apply_done;
    a->capture_job.run = capture_run;
    a->capture_job.done = capture_done;
    a->load.done = apply_loaded;
}

static void fini(struct database *d)
{
    ASSERT(!database_gate_has(d, USER_APPLY | USER_LOG_READ));
    log_reader_free(&d->apply->load);
    mem_free(d->apply->entries);
    mem_free(d->apply->refs);
}

const struct database_part apply_database_part = {
    .bytes = sizeof(struct log_apply), .init = init, .fini = fini};
