/* log_apply.c — applies committed entries to the database, in order and in batches, in the APPLY
 * lane. Then replies to their requests.
 *
 * Entries come from the cache. Those that are no longer there, as after a start, are read from disk
 * first. */
#include "node_int.h"

enum { APPLY_BYTES_MAX = 16 * 1024 * 1024, APPLY_COUNT_MAX = 1024, COLLECT_COUNT = 512 };
enum { YIELD_COUNT_MIN = 32, YIELD_BYTES_MIN = 16 * 1024, YIELD_COUNT_MAX = 2 * APPLY_COUNT_MAX };

void log_apply_run(struct node *n)
{
    struct log_apply *a = &n->request.apply;

    a->rc = a->held ? db_hold_commit(n->db, a->entries, a->count, &a->why)
                    : db_apply(n->db, a->entries, a->count, &a->why);
    a->run_ended_ns = env_now_ns(n->env);
    db_state(n->db, &a->run_state);
    for (uint32_t i = 0; i < a->count; i++)
        if (a->requests[i] && a->requests[i]->sink &&
            a->entries[i].index <= a->run_state.applied_index)
            n->config.codec->sink_finish(a->requests[i]->sink);
}

static void apply_run(struct env_job *job)
{
    log_apply_run(LIST_ENTRY(job, struct node, request.apply.job));
}

/* A read of level strong: its entry only marks its place in the log. It runs on a read connection
 * once that is applied, so that no other entry waits for it. */
static bool reads_later(const struct request_pending *w)
{
    return w->kind == WIRE_QUERY &&
           !wire_cmd_must_log(slice_of(w->payload->payload, w->payload->len));
}

static void apply_answer(struct request_pending *w, uint64_t index)
{
    struct node *n = w->node;
    struct node_answer answer = {0};

    w->in_lane = false;
    if (w->kind == WIRE_QUERY)
        n->request.strong_read_term = w->term;
    if (reads_later(w)) {
        w->strong_index = index;
        if (w->abandoned)
            request_pending_free(w);
        else if (n->phase != NODE_OPEN)
            request_pending_fail(w, ERR_CANCELED, "the node is stopping");
        else
            n->events->dispatch(w);
        return;
    }
    histogram_add(&n->replication.latency.times.write_apply,
                  n->request.apply.run_ended_ns - w->committed_ns);
    request_pending_phases(w, n->request.apply.run_ended_ns, &answer.phases);
    if (!w->sink) {
        answer.rc = ERR_NOMEM;
        answer.text = "the write was applied, but there was no memory for its answer";
    } else if (w->out.failed) {
        answer.rc = w->out.failed;
        answer.text = "the result is larger than the limit";
    } else {
        answer.body = buf_slice(&w->out);
    }
    answer.raft_index = index;
    if (w->abandoned)
        request_pending_free(w);
    else
        request_pending_reply(w, &answer);
}

void log_apply_abandon(struct node *n, int rc, const char *why)
{
    struct log_apply *a = &n->request.apply;

    for (uint32_t i = 0; i < a->count; i++) {
        entry_cache_unref(a->refs[i]);
        if (!a->requests[i])
            continue;
        a->requests[i]->in_lane = false;
        request_pending_fail(a->requests[i], rc, why);
    }
    a->count = 0;
    a->busy = false;
}

/* Moves the entries that were not applied to the front. */
static void apply_keep(struct log_apply *a, uint32_t done)
{
    a->count -= done;
    memmove(a->entries, a->entries + done, a->count * sizeof(*a->entries));
    memmove(a->refs, a->refs + done, a->count * sizeof(struct log_entry *));
    memmove(a->requests, a->requests + done, a->count * sizeof(struct request_pending *));
}

/* Reports the first `done` entries. The writer stays busy during this: a reply may submit the next
 * request, which must not start a batch while the arrays of this one are read. */
static void apply_notify(struct node *n, uint32_t done)
{
    struct log_apply *a = &n->request.apply;
    uint64_t first = a->entries[0].index;

    auto_maintenance_on_applied(n);
    a->wall_ns = env_wall_ns(n->env);
    read_freshness_on_applied(n, a->entries, done);
    n->counters.applies++;
    n->counters.apply_last_ns = a->run_ended_ns - a->started_ns;
    n->applied_index = first + done - 1;
    if (n->on_applied)
        n->on_applied(n->on_applied_ctx, n->applied_index, a->state.digest);
    for (uint32_t i = 0; i < done; i++) {
        entry_cache_unref(a->refs[i]);
        if (a->requests[i])
            apply_answer(a->requests[i], first + i);
    }
}

void log_apply_finished(struct node *n)
{
    struct log_apply *a = &n->request.apply;

    a->busy = true; /* not set if the caller has used log_apply_run */
    if (a->rc == ERR_CORRUPT && n->events->damaged(n, a->why.text)) {
        /* The repair copies a database that contains these entries, or they follow. */
        log_apply_abandon(n, ERR_LEADERSHIP_LOST,
                          "the database of this node is damaged; the write is committed");
        n->events->job_ended(n);
        return;
    }
    if (a->rc && a->rc != DB_PREPARE) {
        env_log(n->env, "store", "apply failed: %s", a->why.text);
        env_halt(n->env, "an entry could not be applied because the machine failed");
    }
    a->state = a->run_state;
    uint64_t first = a->entries[0].index;
    ASSERT(a->state.applied_index + 1 >= first);
    uint32_t done = (uint32_t)(a->state.applied_index + 1 - first);
    ASSERT(done == a->count || (a->rc == DB_PREPARE && done < a->count));
    if (done > 0)
        apply_notify(n, done);
    apply_keep(a, done);
    bool left = a->count > 0; /* else the next batch may begin below */
    a->busy = false;
    if (done > 0) {
        struct raft_in in = {.kind = RAFT_IN_APPLIED, .u.applied_index = n->applied_index};
        int rc = raft_driver_step(n, &in);
        ASSERT(rc == 0);
        read_index_on_applied(n);
        n->events->applied(n);
    }
    if (left && n->phase == NODE_OPEN)
        n->events->needs_main_file(n);
    else if (left)
        log_apply_abandon(n, ERR_CANCELED, "the node is stopping");
    n->events->job_ended(n);
}

static void apply_done(struct env_job *job)
{
    log_apply_finished(LIST_ENTRY(job, struct node, request.apply.job));
}

/* Returns the entry from the cache or from the last disk read, with a new reference; or NULL. */
static struct log_entry *apply_source(struct node *n, uint64_t index)
{
    struct log_reader *l = &n->request.apply.load;
    struct log_entry *e = entry_cache_get(&n->replication.cache, index);

    if (!e && index >= l->first && index - l->first < l->count)
        e = l->entries[index - l->first];
    return e ? entry_cache_ref(e) : NULL;
}

static void apply_reserve(struct log_apply *a)
{
    if (a->cap)
        return;
    a->cap = APPLY_COUNT_MAX;
    a->entries = mem_must_alloc(a->cap * sizeof(*a->entries));
    a->refs = mem_must_alloc(a->cap * sizeof(*a->refs));
    a->requests = mem_must_alloc(a->cap * sizeof(*a->requests));
}

/* db_timeout interrupts a read that needs the log. A write is never interrupted, because the nodes
 * would differ: only its request ends, unless the limit was checked before the proposal. */
static void apply_limit(struct node *n, struct request_pending *w, struct db_entry *d)
{
    if (reads_later(w))
        return;
    if (w->kind == WIRE_QUERY)
        d->limit = request_pending_db_limit(w);
    else if (w->options.db_timeout_ns && !w->executed)
        request_pending_set_timeout(w, env_now_ns(n->env) + w->options.db_timeout_ns);
}

static void apply_add(struct node *n, uint64_t index, struct log_entry *e)
{
    struct log_apply *a = &n->request.apply;
    struct request_pending *w = request_write_take(n, index, e->term);
    struct db_entry *d = &a->entries[a->count];

    memset(d, 0, sizeof(*d));
    d->index = index;
    d->term = e->term;
    d->kind = e->kind;
    d->payload = slice_of(e->payload, e->len);
    uint64_t committed_ns = latency_commit_ns(n, index);
    if (w) {
        w->committed_ns = committed_ns > w->proposed_ns ? committed_ns : w->proposed_ns;
        histogram_add(&n->replication.latency.times.write_quorum, w->committed_ns - w->proposed_ns);
        w->in_lane = true;
        if (!w->sink && !reads_later(w)) /* else it holds the results: it was executed before */
            w->sink = n->config.codec->sink_new(w->options.encode, &w->out);
        d->sink = w->sink;
        if (w->options.encode & n->config.codec->qualify_columns_option)
            d->sink_flags |= DB_QUALIFY_COLUMNS;
        apply_limit(n, w, d);
    }
    a->requests[a->count] = w;
    a->refs[a->count] = e;
    a->count++;
}

static bool is_follower_without_requests(const struct node *n)
{
    return n->view.role == RAFT_FOLLOWER && n->request.table.live_count == 0;
}

/* Returns true if the batch should not keep a core from work that clients wait for. A follower that
 * falls behind stops yielding (docs/decisions/0020). */
static bool apply_yields(const struct node *n)
{
    const struct log_apply *a = &n->request.apply;
    uint64_t waiting = a->target - n->applied_index;
    size_t bytes = 0;

    if (!is_follower_without_requests(n) || waiting > YIELD_COUNT_MAX)
        return false;
    for (uint32_t i = 0; i < a->count; i++)
        bytes += a->entries[i].payload.len;
    return waiting >= YIELD_COUNT_MIN || bytes >= YIELD_BYTES_MIN;
}

void log_apply_repeat(struct node *n)
{
    struct log_apply *a = &n->request.apply;

    ASSERT(!a->busy && a->count > 0);
    a->busy = true;
    a->started_ns = env_now_ns(n->env);
    a->job.yields_until_ns =
        apply_yields(n) ? a->started_ns + n->config.replication.delay_ms * ENV_MS_NS : 0;
    env_job_submit(n->env, ENV_LANE_APPLY, &a->job);
}

/* Another build of SQLite has executed the next entry: its values are in the database of another
 * node. */
static void apply_foreign(struct node *n, uint64_t index)
{
    struct err_text text;

    n->replication.builds.foreign_index = n->view.last_index;
    (void)err_set(&text, ERR_VERSION,
                  "another version of SQLite executed entry %llu, or one with other extensions",
                  (unsigned long long)index);
    if (!n->events->damaged(n, text.text))
        env_halt(n->env, "no other node has the values that another version of SQLite computed");
}

bool log_apply_held_committed(const struct node *n)
{
    const struct request_exec *x = &n->request.exec;

    /* The entry at that index may be one of another leader. */
    return x->state == EXEC_HELD && n->request.apply.target >= x->last_index &&
           raft_term_at(n->replication.raft, x->last_index) == x->term;
}

/* Returns true if a follower waits for entries that it already has, but that are not committed. One
 * COMMIT costs as much as ten small entries. Any request ends the wait. */
static bool apply_collects(struct node *n)
{
    struct log_apply *a = &n->request.apply;
    uint64_t end_ns = a->started_ns + 2 * ENV_MS_NS * n->config.replication.delay_ms;

    if (!is_follower_without_requests(n) || n->view.last_index == a->target ||
        a->target - n->applied_index >= COLLECT_COUNT)
        return false;
    uint64_t now_ns = env_now_ns(n->env);
    if (now_ns < end_ns && !env_timer_armed(&a->collect_timer))
        env_timer_arm(&a->collect_timer, end_ns - now_ns);
    return now_ns < end_ns;
}

void log_apply_start_next(struct node *n)
{
    struct log_apply *a = &n->request.apply;
    uint64_t index = n->applied_index + 1;
    size_t bytes = 0;
    bool foreign = false;

    bool held = log_apply_held_committed(n); /* they are in the open transaction */
    uint64_t last = held ? n->request.exec.last_index : a->target;

    if (a->load.busy || n->phase != NODE_OPEN || a->count > 0)
        return;
    if (index > a->target) {
        if (!list_empty(&n->request.write_queue) && n->applied_index == n->view.last_index)
            env_turn_schedule(&n->request.turn); /* a write may wait for that (request_exec.c) */
        return;
    }
    if (!held && (a->busy || !database_access_allows(n, USE_WRITER) || n->request.apply.paused ||
                  request_tentative_before_apply(n) || apply_collects(n)))
        return;
    env_timer_disarm(&a->collect_timer);
    apply_reserve(a);
    while (index <= last && a->count < a->cap && (held || bytes < APPLY_BYTES_MAX)) {
        struct log_entry *e = apply_source(n, index);
        foreign = e && !sqlite_build_executes(n, e->kind, slice_of(e->payload, e->len));
        if (foreign)
            entry_cache_unref(e);
        if (!e || foreign)
            break;
        bytes += e->len;
        if (e->kind == RAFT_ENTRY_NORMAL)
            n->replication.builds.own_index = index;
        apply_add(n, index++, e);
        if ((index - 1) % NODE_DIGEST_STEP == 0)
            break; /* there the digest is compared */
    }
    if (a->count == 0 && foreign) {
        apply_foreign(n, index);
        return;
    }
    if (a->count == 0) {
        uint64_t missing = a->target - n->applied_index;
        log_reader_free(&a->load);
        log_reader_start(&a->load, n, index,
                         missing < APPLY_COUNT_MAX ? (uint32_t)missing : APPLY_COUNT_MAX,
                         APPLY_BYTES_MAX);
        return;
    }
    a->held = held;
    if (held) {
        /* Entries that are not applied are in memory, and a group ends where a batch does. */
        ASSERT(index > last);
        n->request.exec.state = EXEC_COMMIT;
        a->busy = false; /* as between two batches */
    }
    log_apply_repeat(n);
    if (held)
        n->events->writer_free(n); /* tasks are queued after the job that commits */
}

void log_apply_on_committed(struct node *n, uint64_t first, uint64_t last)
{
    ASSERT(first == n->request.apply.target + 1);
    n->request.apply.target = last;
    latency_on_commit(n, last);
}

static void apply_loaded(struct log_reader *l)
{
    if (l->rc == ERR_NOMEM || l->count == 0)
        env_halt(l->node->env, "committed entries cannot be read back for applying");
    if (l->node->phase == NODE_OPEN)
        log_apply_start_next(l->node);
}

static void collect_ended(struct env_timer *t)
{
    log_apply_start_next(t->ctx);
}

void log_apply_init(struct node *n)
{
    env_timer_init(&n->request.apply.collect_timer, n->env, collect_ended, n);
    n->request.apply.job.run = apply_run;
    n->request.apply.job.done = apply_done;
    n->request.apply.load.done = apply_loaded;
}

void log_apply_fini(struct node *n)
{
    ASSERT(!n->request.apply.busy && !n->request.apply.load.busy);
    log_reader_free(&n->request.apply.load);
    mem_free(n->request.apply.entries);
    mem_free(n->request.apply.refs);
    mem_free(n->request.apply.requests);
}
