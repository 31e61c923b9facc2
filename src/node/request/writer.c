/* writer.c — executes writes on the leader, and proposes their changed pages (docs/decisions/0026).
 *
 *   IDLE ─► RUNNING: db_write, db_write_entry ─┬─► MADE ─► proposed ─┬─► IDLE
 *              ▲                               │                     └─► SERIES ─┐
 *              │                               └─► IDLE: refused, or a step      │
 *              └──────────────────────── the next entry ─────────────────────────┘
 *
 * The next job starts without waiting for Raft, as long as few entries are unpublished. Batches of
 * waiting requests alternate with transactions (writer_holder.c). An entry gets its index when it
 * is proposed, so strong reads and membership changes can pass a write that is being executed.
 *
 * Writes are lost with the leadership unless their last entry was proposed. Their requests are then
 * dispatched again. The database takes them back when it applies an entry of a newer term. */
#include "node_int.h"
#include <rq/db/space.h>

enum { ENTRY_KEEP_BYTES = 2 * LIMIT_DELTA_BYTES, MANY_TRANSACTIONS = 8 };

/* Queues the requests from number `first` on again. The last one is first, so they keep their
 * order. */
static void give_back(struct writer *x, uint32_t first)
{
    while (x->count > first)
        request_write_again(x->requests[--x->count]);
}

/* ---- in the APPLY lane ----------------------------------------------------------------------- */

static void job_run(struct env_job *job)
{
    struct writer *x = LIST_ENTRY(job, struct writer, job);

    ASSERT(x->db);
    x->rc = x->executes ? db_write(x->db, &x->batch, &x->why) : 0;
    for (uint32_t i = 0; x->executes && x->rc == 0 && i < x->batch.done && i < x->count; i++)
        if (x->writes[i].sink)
            x->requests[i]->node->config.codec->sink_finish(x->writes[i].sink);
    if (x->rc != 0 || !x->batch.has_entry)
        return;
    x->rc = db_write_entry(x->db, &x->entry, &x->why);
    x->sum = db_write_sum(x->db);
}

/* ---- proposing ------------------------------------------------------------------------------- */

void writer_on_appended(struct node *n)
{
    struct writer *x = &n->request.writer;
    bool last = x->rc != DB_MORE;

    ASSERT(x->state == WRITER_MADE && x->proposal);
    x->unpublished_count++;
    x->unpublished_bytes += x->proposal->len;
    x->needs_entry = !last;
    if (last)
        x->proposed_index = n->view.last_index;
    buf_reset(&x->entry, ENTRY_KEEP_BYTES);
    x->state = last ? WRITER_IDLE : WRITER_SERIES;
    for (uint32_t i = 0; last && i < x->count; i++) {
        struct request_pending *w = x->requests[i];
        w->in_lane = false;
        w->args.f.session = x->writes[i].session_after;
        bool key_lost = w->args.f.repeated && x->writes[i].keys_lost_index > w->args.f.begin_index;
        w->rc = key_lost ? ERR_NOT_FOUND : x->writes[i].aborted ? ERR_ABORTED : 0;
        if (x->writes[i].of_program)
            request_pages_result(w, &x->writes[i], x->proposed_index, x->sum);
        if (w->client == CLIENT_GONE)
            request_pending_free(w);
        else
            request_write_proposed(w, x->proposed_index);
    }
    x->count = last ? 0 : x->count;
    request_write_cache(n, x->proposal);
}

/* Returns true if so many transactions wait that the next entry follows soon. One message and one
 * sync then serve several commits (docs/decisions/0020). */
static bool many_wait(const struct writer_holder *h)
{
    const struct list *l = h->waiting.next;

    for (int i = 1; i < MANY_TRANSACTIONS && l != &h->waiting; i++)
        l = l->next;
    return l != &h->waiting;
}

/* Raft refuses a proposal during a leadership transfer. If that fails, the entry is still valid. */
static void entry_propose(struct node *n)
{
    struct writer *x = &n->request.writer;
    struct log_entry *e = n->view.transferring ? NULL : entry_cache_new_entry(buf_len(&x->entry));

    if (!e)
        return;
    ASSERT(x->batch.term == n->view.hard.term);
    memcpy(e->payload, buf_slice(&x->entry).data, e->len);
    e->of_writer = true;
    struct raft_in in = {.kind = RAFT_IN_PROPOSE, .u.propose = {.count = 1, .bytes = &e->len}};
    in.u.propose.more = many_wait(&n->request.holder);
    x->proposal = e;
    (void)!raft_driver_step(n, &in); /* calls writer_on_appended, unless it fails */
    x->proposal = NULL;
    entry_cache_unref(e);
}

/* ---- end of a job ---------------------------------------------------------------------------- */

static bool may_succeed_later(int rc)
{
    return rc == ERR_NOSPC || rc == ERR_NOMEM || rc == ERR_ABORTED;
}

static void request_refuse(struct node *n, struct request_pending *w)
{
    const struct writer *x = &n->request.writer;
    const char *ending = n->request.holder.ending;

    ASSERT(w->state == REQUEST_EXECUTE);
    w->in_lane = false;
    if (x->rc != ERR_ABORTED && !ending) {
        n->counters.executions_refused++;
        env_warn(n->env, "store", "a write was refused after %llu ms: %s",
                 (unsigned long long)((env_now_ns(n->env) - x->started_ns) / ENV_MS_NS),
                 x->why.text);
    }
    if (w->client == CLIENT_GONE)
        request_pending_free(w);
    else if (x->rc == ERR_CANCELED && w->cancel_rc)
        request_pending_abort(w, w->cancel_rc, w->cancel_text);
    else if (x->rc == ERR_CANCELED && ending)
        request_pending_abort(w, ERR_ABORTED, ending);
    else /* the write queue repeats a request after errors other than ERR_SQL */
        request_pending_abort(w, may_succeed_later(x->rc) ? x->rc : ERR_SQL, x->why.text);
}

/* Nothing was changed. The first request has the blame, or all that were executed. */
static void job_failed(struct node *n)
{
    struct writer *x = &n->request.writer;

    ASSERT(x->rc != 0 && x->rc != DB_MORE);
    if (x->rc == ERR_IO || (x->rc == ERR_CORRUPT && !n->events->damaged(n, x->why.text))) {
        if (x->rc != ERR_IO) /* env has logged the file and the cause */
            env_error(n->env, "store", "%s", x->why.text);
        env_halt(n->env, "a write could not be executed because the machine failed");
    }
    bool interrupted = x->lost || x->rc == ERR_CORRUPT || (x->stopping && x->rc == ERR_CANCELED);
    struct disk_reserve *space = &n->request.space;
    space->repeats = x->rc == ERR_NOSPC && !space->repeats && !interrupted && x->count > 0 &&
                     !x->batch.has_entry && x->writes[0].step == WIRE_STEP_NONE;
    if (x->rc == ERR_NOSPC)
        space->reclaim = RECLAIM_RUNNING;
    give_back(x, interrupted || space->repeats ? 0 : x->batch.has_entry ? x->batch.done : 1);
    while (x->count > 0)
        request_refuse(n, x->requests[--x->count]);
}

/* Within a transaction, a client may see changes that Raft has not committed yet: its COMMIT
 * follows them in the log. */
static void step_reply(struct writer *x)
{
    struct request_pending *w = x->requests[--x->count];

    if (x->writes[0].of_program) /* its client must read up to the last entry */
        request_pages_result(w, x->writes, w->node->view.last_index, 0);
    struct node_answer a = {
        .rc = w->out.failed,
        .reason = w->out.failed == ERR_TOO_BIG ? "the result is larger than the limit" : NULL,
        .body = w->out.failed ? slice_of(NULL, 0) : buf_slice(&w->out),
        .session = x->writes[0].session_after,
        .in_transaction = x->batch.in_transaction};

    ASSERT(x->count == 0 && w->state == REQUEST_EXECUTE);
    a.phases.wait_ns = x->started_ns - w->submitted_ns;
    a.phases.run_ns = env_now_ns(w->node->env) - x->started_ns;
    w->in_lane = false;
    request_pending_reply(w, &a);
}

static void job_done(struct env_job *job)
{
    struct writer *x = LIST_ENTRY(job, struct writer, job);
    struct node *n = LIST_ENTRY(x, struct node, request.writer);
    struct writer_holder *h = &n->request.holder;
    bool ok = x->rc == 0 || x->rc == DB_MORE, made = ok && !x->lost && x->batch.has_entry;

    ASSERT(x->state == WRITER_RUNNING);
    x->state = made ? WRITER_MADE : WRITER_IDLE;
    h->idle_ns = env_now_ns(n->env);
    if (x->executes && x->count > 0) /* only the first write of a batch can take long */
        request_running_log_slow(x->requests[0], "write", h->idle_ns - x->started_ns);
    n->request.space.repeats &= x->rc == ERR_NOSPC || x->count == 0;
    if (!ok)
        job_failed(n);
    else
        give_back(x, x->lost ? 0 : x->batch.done);
    if (h->transaction && !x->batch.in_transaction)
        writer_holder_end(n);
    if (made)
        entry_propose(n);
    else
        buf_reset(&x->entry, ENTRY_KEEP_BYTES);
    if (!made && x->count > 0)
        step_reply(x);
    n->events->job_ended(n);
}

/* ---- start of a job -------------------------------------------------------------------------- */

static void job_submit(struct node *n, bool executes)
{
    struct writer *x = &n->request.writer;

    ASSERT(x->state == (executes ? WRITER_IDLE : WRITER_SERIES));
    ASSERT(n->db);
    x->executes = executes;
    x->lost = false;
    x->db = n->db;
    x->started_ns = executes ? env_now_ns(n->env) : x->started_ns;
    x->state = WRITER_RUNNING;
    env_job_submit(n->env, ENV_LANE_APPLY, &x->job);
}

static void batch_submit(struct node *n, uint32_t count)
{
    struct writer *x = &n->request.writer;

    ASSERT(count <= WRITER_BATCH_MAX);
    x->batch = (struct db_batch){.term = n->view.hard.term, .writes = x->writes, .count = count};
    x->batch.proposed_index = x->proposed_index;
    x->batch.reserve_bytes = n->request.space.reserve_bytes;
    x->batch.pending_bytes = disk_reserve_pending(n) + 3 * x->unpublished_bytes;
    db_space_estimate(n->db, n->request.space.free_bytes);
    job_submit(n, true);
}

/* Adds the first request of a queue to the batch. */
static void take(struct node *n, struct list *queue)
{
    struct request_pending *w = LIST_ENTRY(list_pop_front(queue), struct request_pending, link);
    const struct node_codec *codec = n->config.codec;
    struct writer *x = &n->request.writer;

    ASSERT(w->state == REQUEST_WRITE_QUEUED && !w->in_lane);
    ASSERT(x->count < WRITER_BATCH_MAX);
    const char *refusal = n->request.space.low ? disk_reserve_refusal(n, w) : NULL;
    const bool of_program = w->args.f.kind == WIRE_PAGES;
    w->sink = refusal || of_program ? NULL : codec->sink_new(w->args.f.encode_options, &w->out);
    if (refusal || (!w->sink && !of_program)) {
        request_pending_fail(w, refusal ? ERR_NOSPC : ERR_NOMEM, refusal);
        env_turn_schedule(&n->request.turn);
        return;
    }
    w->state = REQUEST_EXECUTE;
    w->in_lane = true;
    request_pending_clear_timeout(w);
    x->writes[x->count] = (struct db_write){
        .payload = w->args.f.payload,
        .user = w->args.f.user,
        .of_program = of_program,
        .sink = w->sink,
        .qualify_columns = (w->args.f.encode_options & codec->qualify_columns_option) != 0,
        .describe = w->args.f.step && (w->args.f.encode_options & codec->describe_option) != 0,
        .limit = request_pending_db_limit(w),
        .session = w->args.f.session,
        .step = w->args.f.step,
        .transaction = w->args.f.transaction};
    x->requests[x->count++] = w;
}

static bool next_installs(const struct list *queue)
{
    ASSERT(queue->next != queue);
    return request_command(LIST_ENTRY(queue->next, struct request_pending, link)) ==
           WIRE_CMD_LOAD_INSTALL;
}

/* The end of a load replaces the pages that further writes would be based on. */
static void install_propose(struct node *n)
{
    list_push_front(&n->request.entry_queue, list_pop_front(&n->request.write_queue));
    request_write_propose(n, true);
    if (n->view.role == RAFT_LEADER)
        n->request.writer.barrier_index = n->view.last_index;
}

static void requests_start(struct node *n)
{
    struct writer *x = &n->request.writer;
    struct list *queue = &n->request.write_queue;

    ASSERT(x->count == 0 && n->request.holder.transaction == 0);
    x->had_requests = true;
    if (next_installs(queue)) {
        install_propose(n);
        return;
    }
    while (x->count < WRITER_BATCH_MAX && !list_empty(queue) && !next_installs(queue))
        take(n, queue);
    if (x->count > 0)
        batch_submit(n, x->count);
}

static void transaction_start(struct node *n)
{
    struct writer *x = &n->request.writer;

    ASSERT(x->count == 0 && n->request.holder.transaction == 0);
    x->had_requests = false;
    take(n, &n->request.holder.waiting);
    if (x->count == 0)
        return;
    if (x->writes[0].step == WIRE_STEP_BEGIN)
        writer_holder_begin(n, x->writes[0].transaction);
    batch_submit(n, 1);
}

static void holder_continue(struct node *n)
{
    struct writer *x = &n->request.writer;
    struct writer_holder *h = &n->request.holder;

    ASSERT(x->count == 0 && h->transaction != 0);
    if (h->ending) {
        x->writes[0] = (struct db_write){.step = WIRE_STEP_ROLLBACK};
        batch_submit(n, 1);
        return;
    }
    if (!list_empty(&h->steps))
        take(n, &h->steps);
    if (x->count > 0)
        batch_submit(n, 1);
}

static bool may_make_entry(const struct node *n)
{
    const struct writer *x = &n->request.writer;

    return !n->view.transferring && x->unpublished_count < DB_UNPUBLISHED_MAX &&
           x->unpublished_bytes < n->config.unpublished_bytes;
}

/* The tip must contain all entries of earlier terms. While a snapshot pauses their publication, new
 * writes would keep it from restarting the WAL. */
static bool may_execute(const struct node *n)
{
    return may_make_entry(n) && !n->request.writer.stopping && !n->request.apply.paused &&
           n->request.space.reclaim == RECLAIM_IDLE &&
           n->applied_index >= n->view.term_start_index &&
           n->applied_index >= n->request.writer.barrier_index;
}

static void start_next(struct node *n)
{
    struct writer *x = &n->request.writer;
    bool requests = !list_empty(&n->request.write_queue);
    bool transactions = !list_empty(&n->request.holder.waiting);

    if (x->state == WRITER_SERIES && may_make_entry(n))
        job_submit(n, false);
    else if (x->state == WRITER_IDLE && n->request.holder.transaction)
        holder_continue(n);
    else if (x->state != WRITER_IDLE || !may_execute(n) || disk_reserve_awaits_member(n))
        return;
    else if (request_write_is_due(n))
        batch_submit(n, 0);
    else if (transactions && (x->had_requests || !requests))
        transaction_start(n);
    else if (requests)
        requests_start(n);
}

void writer_end_of_turn(struct node *n)
{
    struct writer *x = &n->request.writer;

    if (n->phase != NODE_OPEN)
        return;
    if (n->view.role != RAFT_LEADER || n->replication.log.full)
        request_write_refuse_all(n, n->view.role != RAFT_LEADER ? ERR_NOT_LEADER : ERR_NOSPC, NULL);
    if (n->view.role != RAFT_LEADER || node_former_is_pending(n))
        return;
    if (x->state == WRITER_MADE)
        entry_propose(n);
    /* A chunk of a load is applied by a job, which would wait for that of the writer, and delay
     * all later entries. It would also end a series. */
    if (!n->view.transferring)
        request_write_propose(n, x->state == WRITER_IDLE && !x->needs_entry &&
                                     n->request.space.reclaim == RECLAIM_IDLE);
    writer_holder_check(n);
    if (n->view.role == RAFT_LEADER && database_access_allows(n, USE_WRITER))
        start_next(n);
}

/* ---- events ---------------------------------------------------------------------------------- */

static void job_interrupt(struct writer *x)
{
    for (uint32_t i = 0; x->state == WRITER_RUNNING && i < x->count; i++)
        atomic_store_explicit(&x->requests[i]->canceled, true, memory_order_relaxed);
}

void writer_on_step_down(struct node *n)
{
    struct writer *x = &n->request.writer;

    job_interrupt(x);
    x->lost = true;
    n->request.space.repeats = false;
    x->needs_entry = false;
    x->barrier_index = x->unpublished_bytes = x->unpublished_count = 0;
    writer_holder_end(n);
    if (x->state == WRITER_RUNNING)
        return;
    x->state = WRITER_IDLE;
    buf_reset(&x->entry, 0);
    give_back(x, 0);
}

void writer_stop(struct node *n)
{
    n->request.writer.stopping = true;
    job_interrupt(&n->request.writer);
}

void writer_init(struct node *n)
{
    struct writer *x = &n->request.writer;

    buf_init(&x->entry, LIMIT_ENTRY_BYTES);
    x->job.run = job_run;
    x->job.done = job_done;
}

void writer_fini(struct node *n)
{
    ASSERT(n->request.writer.state == WRITER_IDLE);
    buf_fini(&n->request.writer.entry);
}
