/* writer.c — executes writes on the leader, and proposes their changed pages
 * (internals/replication.md, "Why the log carries pages").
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
#include "write_module_int.h"

#include <rq/db/journal.h>
#include <rq/db/keys.h>
#include <rq/db/space.h>
#include <rq/node/clock.h>
#include <rq/node/version.h>
#include <rq/util/machine.h>

enum { ENTRY_KEEP_BYTES = 2 * LIMIT_DELTA_BYTES, MANY_TRANSACTIONS = 8 };

static const struct machine_state writer_states[] = {
    [WRITER_IDLE] = {"idle", TO(WRITER_RUNNING)},
    [WRITER_RUNNING] = {"running", TO(WRITER_MADE) | TO(WRITER_IDLE)},
    [WRITER_MADE] = {"made", TO(WRITER_SERIES) | TO(WRITER_IDLE)},
    [WRITER_SERIES] = {"series", TO(WRITER_RUNNING) | TO(WRITER_IDLE)},
};
static const struct machine writer_machine = MACHINE("writer", writer_states);

static void state_set(struct database *d, enum writer_state to)
{
    struct writer *writer = &d->write->writer;

    machine_check(&writer_machine, writer->state, to);
    ASSERT(to == WRITER_IDLE || !writer->lost);
    if (writer->state == WRITER_RUNNING)
        database_gate_leave(d, USER_WRITER);
    if (to == WRITER_RUNNING)
        database_gate_enter(d, USER_WRITER);
    writer->state = to;
}

/* Queues the requests from number `first` on again. Each goes to the front of the queue, so the
 * loop runs backwards to keep their order. */
static void give_back(struct writer *writer, uint32_t first)
{
    ASSERT(writer->state != WRITER_RUNNING);
    while (writer->count > first)
        request_write_again(writer->requests[--writer->count]);
}

/* ---- in the APPLY lane ----------------------------------------------------------------------- */

/* For a VACUUM that is sent as a file. Returns true if this job makes an entry. The job that has
 * executed the VACUUM makes none, because load_pace_vacuum_delay must first choose how to go on. */
static bool vacuum_continues(struct writer *writer)
{
    struct writer_vacuum *v = &writer->vacuum;

    PROBE(VACUUM_CONTINUES, true);
    if (writer->executes) {
        v->bytes = v->left_bytes = db_write_file_left(writer->db);
        writer->rc = DB_MORE;
    } else if (v->choice == VACUUM_REFUSED) {
        db_write_file_undo(writer->db);
        writer->rc = ERR_NOSPC;
    } else if (v->choice == VACUUM_SERIES) {
        db_write_file_to_series(writer->db);
        writer->batch.as_file = false;
    }
    return writer->rc == 0;
}

static bool executes_sql_step(const struct writer *writer)
{
    return writer->executes && writer->count > 0 && writer->writes[0].of_transaction;
}

static int writes_run(const struct database *d, struct writer *writer)
{
    const int rc = db_write(writer->db, &writer->batch, &writer->why);

    for (uint32_t i = 0; rc == 0 && i < writer->batch.done && i < writer->count; i++)
        if (writer->writes[i].sink)
            d->node->config.codec->sink_finish(writer->writes[i].sink);
    return rc;
}

static int batch_execute(const struct database *d, struct writer *writer)
{
    const struct mem_scope outer = mem_enter(d->memory, MEM_COUNTED);
    db_journal_set(writer->db, writer->journal.records, writer->journal.log_index);
    const int rc =
        executes_sql_step(writer) ? writer_step_run(writer, d->env) : writes_run(d, writer);
    const bool budget_refused = mem_leave(outer);
    if (budget_refused && rc == ERR_NOMEM && writer->count > 0)
        (void)node_memory_refusal(d->node, writer->requests[0]->args.f.database, &writer->why);
    return rc;
}

/* Executes the batch, unless the job continues a series. Then makes the next entry, if there is one. */
static void job_run(struct env_job *job)
{
    struct writer *writer = LIST_ENTRY(job, struct writer, job);
    const struct database *d = LIST_ENTRY(writer, struct database_writes, writer)->database;

    ASSERT(writer->db);
    writer->rc = writer->executes ? batch_execute(d, writer) : 0;
    if (writer->rc != 0 || !writer->batch.has_entry ||
        (writer->batch.as_file && !vacuum_continues(writer)))
        return;
    const struct mem_scope outer = request_memory_enter_node(d->node);
    writer->rc = db_write_entry(writer->db, &writer->entry, &writer->why);
    (void)mem_leave(outer);
    writer->sum = db_write_sum(writer->db);
    if (writer->batch.as_file && writer->rc == DB_MORE)
        writer->vacuum.left_bytes = db_write_file_left(writer->db);
}

/* ---- proposing ------------------------------------------------------------------------------- */

void writer_on_appended(struct database *d)
{
    struct writer *writer = &d->write->writer;
    bool last = writer->rc != DB_MORE;

    ASSERT(writer->state == WRITER_MADE && writer->proposal);
    writer->unpublished_count++;
    writer->unpublished_bytes += writer->proposal->len;
    if (!writer->last_batch.continues)
        writer->last_batch.bytes = 0;
    writer->last_batch.bytes += writer->proposal->len;
    writer->last_batch.ns = env_now_ns(d->env);
    writer->last_batch.continues = !last;
    writer->needs_entry = !last;
    writer->last_change_index = d->node->view.last_index;
    if (last)
        writer->proposed_index = d->node->view.last_index;
    if (last && writer->batch.as_file)
        writer->barrier_index = d->node->view.last_index;
    buf_reset(&writer->entry, ENTRY_KEEP_BYTES);
    state_set(d, last ? WRITER_IDLE : WRITER_SERIES);
    for (uint32_t i = 0; last && i < writer->count; i++) {
        struct request_pending *req = writer->requests[i];
        req->in_lane = false;
        req->args.f.session = writer->writes[i].session_after;
        bool key_lost =
            req->args.f.repeated && writer->writes[i].keys_lost_index > req->args.f.begin_index;
        if (key_lost)
            req->rc = ERR_NOT_FOUND;
        else if (writer->writes[i].aborted)
            req->rc = ERR_ABORTED;
        else
            req->rc = 0;
        if (writer->writes[i].of_transaction)
            concurrent_end(d, req->args.f.transaction);
        if (writer->writes[i].of_program)
            request_pages_result(req, &writer->writes[i], writer->proposed_index, writer->sum);
        if (req->client == CLIENT_GONE)
            request_pending_free(req);
        else
            request_write_proposed(req, writer->proposed_index, &d->write->proposed);
    }
    if (last)
        writer->count = 0;
    request_write_cache(d->node, writer->proposal);
}

/* Returns true if so many transactions wait that the next entry follows soon. One message and one
 * sync then serve several commits (internals/replication.md, "Combining work under steady writes"). */
static bool many_wait(const struct writer_holder *holder)
{
    const struct list *l = holder->waiting.next;

    for (int i = 1; i < MANY_TRANSACTIONS && l != &holder->waiting; i++)
        l = l->next;
    return l != &holder->waiting;
}

/* Allocates an entry. A large one is counted in the node's account, because the reserve of the
 * memory budget covers only ordinary entries. */
static struct log_entry *proposal_new(const struct node *n, size_t len)
{
    if (len < WRITER_LARGE_ENTRY_BYTES)
        return entry_cache_new_entry(len);
    const struct mem_scope outer = request_memory_enter_node(n);
    struct log_entry *e = entry_cache_new_entry(len);
    (void)mem_leave(outer);
    return e;
}

/* If the entry cannot be proposed now, the state stays MADE, and a later turn tries again. */
static void entry_propose(struct database *d)
{
    struct writer *writer = &d->write->writer;

    ASSERT(writer->state == WRITER_MADE && !writer->proposal);
    ASSERT(d->node->view.role == RAFT_LEADER);
    if (write_admission(d, WORK_PROPOSAL) != DELAY_NONE)
        return;
    struct log_entry *e = proposal_new(d->node, buf_len(&writer->entry));
    if (!e)
        return;
    ASSERT(writer->batch.term == d->node->view.hard.term);
    memcpy(e->payload, buf_slice(&writer->entry).data, e->len);
    e->of_writer = true;
    struct raft_in in = {.kind = RAFT_IN_PROPOSE, .u.propose = {.count = 1, .bytes = &e->len}};
    in.u.propose.more = many_wait(&d->write->holder);
    writer->proposal = e;
    d->node->write->proposer = d;
    (void)!raft_driver_step(d->node, &in); /* calls writer_on_appended, unless it fails */
    d->node->write->proposer = NULL;
    writer->proposal = NULL;
    entry_cache_unref(e);
}

/* ---- end of a job ---------------------------------------------------------------------------- */

static bool may_succeed_later(int rc)
{
    return rc == ERR_NOSPC || rc == ERR_NOMEM || rc == ERR_ABORTED;
}

/* Ends a request whose job has failed, with the error that best names the cause. */
static void request_refuse(struct database *d, struct request_pending *req)
{
    const struct writer *writer = &d->write->writer;
    const char *ending = d->write->holder.ending;

    ASSERT(req->state == REQUEST_EXECUTE);
    req->in_lane = false;
    if (writer->rc != ERR_ABORTED && !ending) {
        d->node->counters.executions_refused++;
        struct write_client client;
        struct err_text text;
        write_client_init(&client, req);
        write_client_statement_set(&client, request_calls_summary(req).last, false);
        env_warn(d->env, "store", "%sa write was refused after %llu ms: %s; %s", d->label,
                 (unsigned long long)((env_now_ns(d->env) - writer->started_ns) / ENV_MS_NS),
                 writer->why.text, write_client_text(d->node, &client, &text));
    }
    if (req->client == CLIENT_GONE)
        request_pending_free(req);
    else if (writer->rc == ERR_CANCELED && req->cancel_rc)
        request_pending_abort(req, req->cancel_rc, req->cancel_text);
    else if (writer->rc == ERR_CANCELED && ending)
        request_pending_abort(req, ERR_ABORTED, ending);
    else if (writer->rc == ERR_TIMEOUT && req->quota.limits_time)
        request_pending_abort(req, ERR_SQL, "execute " QUOTA_TIMEOUT_TEXT);
    else if (writer->rc == ERR_SQL && writer->batch.pages_exceed) /* it becomes SQLITE_FULL */
        request_pending_abort(req, ERR_NOSPC, writer->why.text);
    else /* the write queue repeats a request after errors other than ERR_SQL */
        request_pending_abort(req, may_succeed_later(writer->rc) ? writer->rc : ERR_SQL,
                              writer->why.text);
}

/* Sets writer.repeats, and updates the node's count of writers that have it set. */
static void repeats_set(struct database *d, bool repeats)
{
    d->node->write->space.repeats -= d->write->writer.repeats;
    d->node->write->space.repeats += repeats;
    d->write->writer.repeats = repeats;
}

/* The job has changed nothing. Refuses the requests that have caused the failure, and queues the
 * others again. After a lack of space, a plain write gets one more attempt. */
static void job_failed(struct database *d)
{
    struct writer *writer = &d->write->writer;

    ASSERT(writer->rc != 0 && writer->rc != DB_MORE);
    if (writer->rc == ERR_IO ||
        (writer->rc == ERR_CORRUPT && !d->events->damaged(d, writer->why.text))) {
        if (writer->rc != ERR_IO) /* env has logged the file and the cause */
            env_error(d->env, "store", "%s", writer->why.text);
        env_halt(d->env, "a write could not be executed because the machine failed");
    }
    /* The requests have not caused these failures, so none of them is refused. */
    bool interrupted = writer->lost || writer->rc == ERR_CORRUPT ||
                       (writer->stopping && writer->rc == ERR_CANCELED);
    const bool plain_write_failed =
        writer->count > 0 && !writer->batch.has_entry && writer->writes[0].step == WIRE_STEP_NONE;
    repeats_set(d,
                writer->rc == ERR_NOSPC && plain_write_failed && !writer->repeats && !interrupted);
    uint32_t refused_count = 1;
    if (interrupted || writer->repeats)
        refused_count = 0;
    else if (writer->batch.has_entry) /* the writes were executed, but their common entry failed */
        refused_count = writer->batch.done;
    if (writer->rc == ERR_NOSPC)
        disk_reserve_on_no_space(d->node, refused_count > 0);
    give_back(writer, refused_count);
    while (writer->count > 0)
        request_refuse(d, writer->requests[--writer->count]);
}

/* Replies to a step of a transaction that has made no entry. Its client may see changes that Raft
 * has not committed yet. That is safe, because its COMMIT follows those changes in the log. */
static void step_reply(struct writer *writer)
{
    struct request_pending *req = writer->requests[--writer->count];

    if (writer->writes[0].of_program) /* its client must read up to the last entry */
        request_pages_result(req, writer->writes, req->node->view.last_index, 0);
    struct node_answer a = {
        .rc = req->out.failed,
        .reason = req->out.failed == ERR_TOO_BIG ? "the result is larger than the limit" : NULL,
        .body = req->out.failed ? slice_of(NULL, 0) : buf_slice(&req->out),
        .session = writer->writes[0].session_after,
        .in_transaction = writer->batch.in_transaction};

    ASSERT(writer->count == 0 && req->state == REQUEST_EXECUTE);
    if (writer->writes[0].of_transaction) {
        a.in_transaction |= writer->step.is_suspended;
        a.is_suspended = writer->step.is_suspended;
        a.receipt_bytes = writer->step.receipt_bytes;
    }
    a.phases.wait_ns = writer->started_ns - req->submitted_ns;
    a.phases.run_ns = env_now_ns(req->node->env) - writer->started_ns;
    req->in_lane = false;
    request_pending_reply(req, &a);
}

/* Only the first write of a batch can take long. */
static void long_write_log(struct database *d)
{
    enum { LONG_MS = 1000 };
    const struct writer *writer = &d->write->writer;
    struct request_pending *req = writer->requests[0];
    const struct slice sql = request_calls_summary(req).last;
    const bool others_wait = writer->count > 1 || !list_empty(&d->write->queue) ||
                             !list_empty(&d->write->holder.waiting);
    struct write_client client;
    struct err_text text;

    if (req->cost.write_ns < LONG_MS * ENV_MS_NS || !others_wait)
        return;
    write_client_init(&client, req);
    write_client_statement_set(&client, sql, request_calls_have_succeeded(req));
    env_warn(
        d->env, "store",
        "%sa write has stopped the others for %llu ms; a DELETE or an UPDATE can run without that "
        "as .stepwise of the shell (docs/use/purge.md), and so can a migration or a VACUUM "
        "(docs/use/migrations.md#migrate-without-stopping-the-writes); %s",
        d->label, (unsigned long long)(req->cost.write_ns / ENV_MS_NS),
        write_client_text(d->node, &client, &text));
}

static void job_done(struct env_job *job)
{
    struct writer *writer = LIST_ENTRY(job, struct writer, job);
    struct database *d = LIST_ENTRY(writer, struct database_writes, writer)->database;
    struct writer_holder *holder = &d->write->holder;
    const bool ok = writer->rc == 0 || writer->rc == DB_MORE;
    const bool made = ok && !writer->lost && writer->batch.has_entry;

    ASSERT(writer->state == WRITER_RUNNING);
    state_set(d, made ? WRITER_MADE : WRITER_IDLE);
    cpu_share_writer_ended(d);
    holder->idle_ns = env_now_ns(d->env);
    for (uint32_t i = 0; writer->executes && i < writer->count; i++)
        writer->requests[i]->cost.write_began_ns = writer->started_ns;
    if (writer->executes && writer->count > 0) {
        writer->requests[0]->cost.write_ns = holder->idle_ns - writer->started_ns;
        long_write_log(d);
    }
    if (writer->count > 0 && writer->rc != ERR_NOSPC) /* a repeated write has had enough space */
        repeats_set(d, false);
    if (executes_sql_step(writer) && !writer->lost)
        writer_step_end(d);
    if (!ok)
        job_failed(d);
    else
        give_back(writer, writer->lost ? 0 : writer->batch.done);
    if (holder->transaction && !writer->batch.in_transaction)
        writer_holder_end(d);
    if (made && buf_len(&writer->entry) == 0) /* the first job of a VACUUM */
        state_set(d, WRITER_SERIES);
    else if (made)
        entry_propose(d);
    else
        buf_reset(&writer->entry, ENTRY_KEEP_BYTES);
    if (!made && writer->count > 0)
        step_reply(writer);
    d->events->database_job_ended(d);
}

/* ---- start of a job -------------------------------------------------------------------------- */

static void job_submit(struct database *d, bool executes)
{
    struct writer *writer = &d->write->writer;

    ASSERT(buf_len(&writer->entry) == 0);
    ASSERT(writer->state == (executes ? WRITER_IDLE : WRITER_SERIES));
    ASSERT(d->db);
    writer->executes = executes;
    writer->lost = writer->vacuum.surveys = false;
    writer->db = d->db;
    if (executes)
        writer->started_ns = env_now_ns(d->env);
    state_set(d, WRITER_RUNNING);
    database_job_submit(d, ENV_LANE_APPLY, &writer->job);
    cpu_share_writer_started(d, &writer->job);
}

static void batch_submit(struct database *d, uint32_t count)
{
    struct writer *writer = &d->write->writer;

    ASSERT(d->node->view.role == RAFT_LEADER && d->applied_index >= d->node->view.term_start_index);
    ASSERT(count <= WRITER_BATCH_MAX);
    if (!writer->batch.in_transaction)
        migration_journal_decide(d);
    writer->journal.log_index = d->node->view.last_index;
    writer->batch = (struct db_batch){
        .term = d->node->view.hard.term, .writes = writer->writes, .count = count};
    writer->renewed_term = writer->batch.term;
    writer->started_wall_ns = env_wall_ns(d->env);
    writer->batch.proposed_index = writer->proposed_index;
    writer->batch.pages_max = request_quota_pages(d);
    writer->batch.reserve_bytes = d->node->write->space.reserve_bytes;
    writer->batch.pending_bytes = disk_reserve_pending(d->node) + 3 * writer->unpublished_bytes;
    db_space_estimate(d->db, d->node->write->space.free_bytes);
    const struct node_time now = node_time(d->node);
    db_keys_time_set(d->db, now.earliest_ns, now.latest_ns);
    const uint32_t concurrent_count = concurrent_reservations(d, &writer->reserved);
    writer->batch.reserved = &writer->reserved;
    if (writer->count > 0 && writer->writes[0].of_transaction)
        writer_step_begin(d, concurrent_count);
    job_submit(d, true);
}

/* Adds the first request of a queue to the batch. */
static void batch_add(struct database *d, struct list *queue)
{
    struct request_pending *req = LIST_ENTRY(list_pop_front(queue), struct request_pending, link);
    const struct node_codec *codec = d->node->config.codec;
    struct writer *writer = &d->write->writer;

    ASSERT(req->state == REQUEST_WRITE_QUEUED && !req->in_lane);
    ASSERT(writer->count < WRITER_BATCH_MAX);
    /* Space may have become short while it waited. Many suspended transactions can commit at once. */
    const bool asks_again = d->node->write->space.low || req->args.f.replay.concurrent;
    const char *refusal = asks_again ? disk_reserve_refusal(d->node, req) : NULL;
    const bool of_program = req->args.f.kind == WIRE_PAGES;
    req->sink = NULL;
    if (!refusal && !of_program) /* the pages of a program have no SQL results */
        req->sink = codec->sink_new(req->args.f.encode_options, &req->out);
    if (refusal || (!req->sink && !of_program)) {
        request_pending_fail(req, refusal ? ERR_NOSPC : ERR_NOMEM, refusal);
        database_schedule(d);
        return;
    }
    req->state = REQUEST_EXECUTE;
    req->in_lane = true;
    request_pending_clear_timeout(req);
    writer->writes[writer->count] = (struct db_write){
        .payload = req->args.f.payload,
        .user = req->args.f.user,
        .privileges = req->args.f.privileges,
        .of_program = of_program,
        .sink = req->sink,
        .calls = request_calls(req),
        .qualify_columns = (req->args.f.encode_options & codec->qualify_columns_option) != 0,
        .describe = req->args.f.step && (req->args.f.encode_options & codec->describe_option) != 0,
        .stores_codes = node_cluster_version(d->node) >= CLUSTER_VERSION_1_4,
        .limit = {request_quota_deadline(req, d->node->config.write_timeout_ns), &req->canceled},
        .session = req->args.f.session,
        .step = req->args.f.step,
        .transaction = req->args.f.transaction,
        .of_transaction = req->args.f.step && !of_program ? &writer->step.db : NULL};
    writer->requests[writer->count++] = req;
}

/* The last entry of a load waits in order with the writes, but cannot be part of a batch. */
static bool next_installs(const struct list *queue)
{
    ASSERT(queue->next != queue);
    return request_command(LIST_ENTRY(queue->next, struct request_pending, link)) ==
           WIRE_CMD_LOAD_INSTALL;
}

/* Proposes the last entry of a load, as soon as the earlier writes are applied. */
static void install_propose(struct database *d)
{
    ASSERT(d->write->writer.state == WRITER_IDLE && !d->write->writer.needs_entry);
    list_push_front(&d->write->entry_queue, list_pop_front(&d->write->queue));
    request_write_propose(d, true);
}

static void requests_start(struct database *d)
{
    struct writer *writer = &d->write->writer;
    struct list *queue = &d->write->queue;

    ASSERT(writer->count == 0 && d->write->holder.transaction == 0);
    writer->had_requests = true;
    if (next_installs(queue)) {
        install_propose(d);
        return;
    }
    while (writer->count < WRITER_BATCH_MAX && !list_empty(queue) && !next_installs(queue))
        batch_add(d, queue);
    if (writer->count > 0)
        batch_submit(d, writer->count);
}

static void transaction_start(struct database *d)
{
    struct writer *writer = &d->write->writer;

    ASSERT(writer->count == 0 && d->write->holder.transaction == 0);
    writer->had_requests = false;
    batch_add(d, &d->write->holder.waiting);
    if (writer->count == 0)
        return;
    writer_holder_begin(writer->requests[0]);
    batch_submit(d, 1);
}

/* Starts the next step of the transaction that holds the writer, or its rollback. */
static void holder_continue(struct database *d)
{
    struct writer *writer = &d->write->writer;
    struct writer_holder *holder = &d->write->holder;

    ASSERT(writer->count == 0 && holder->transaction != 0);
    if (holder->ending) {
        writer->writes[0] = (struct db_write){.step = WIRE_STEP_ROLLBACK};
        batch_submit(d, 1);
        return;
    }
    if (!list_empty(&holder->steps))
        batch_add(d, &holder->steps);
    if (writer->count > 0)
        batch_submit(d, 1);
}

static void pause_ended(struct env_timer *timer)
{
    request_write_resume(timer->ctx);
}

/* Plain writes and transactions take turns, unless a program has reserved the writer. */
static void waiting_start(struct database *d)
{
    bool arrived;
    const bool reserved = writer_holder_is_reserved(d, &arrived);
    const bool requests = !reserved && !list_empty(&d->write->queue);
    const bool admits = !leader_transfer_is_active(d->node); /* it waits for the holders */
    const bool transactions = reserved ? arrived : admits && !list_empty(&d->write->holder.waiting);

    if (transactions && (d->write->writer.had_requests || !requests))
        transaction_start(d);
    else if (requests)
        requests_start(d);
}

static void start_next(struct database *d)
{
    struct writer *writer = &d->write->writer;

    ASSERT(writer->state != WRITER_IDLE || writer->count == 0);
    ASSERT(writer->unpublished_count > 0 || writer->unpublished_bytes == 0);
    if (writer->state == WRITER_RUNNING || writer->state == WRITER_MADE)
        return;
    if (writer->state == WRITER_SERIES) {
        if (write_admission(d, WORK_SERIES) == DELAY_NONE)
            job_submit(d, false);
    } else if (d->write->holder.transaction) {
        if (write_admission(d, WORK_STEP) == DELAY_NONE)
            holder_continue(d);
    } else if (write_admission(d, WORK_BATCH) == DELAY_NONE) {
        const bool installs = request_write_next_of_load_is(d, WIRE_CMD_LOAD_INSTALL);
        if (request_write_is_due(d))
            batch_submit(d, 0);
        else if (!d->write->is_held && !installs)
            waiting_start(d);
    }
}

/* Each proposal is a Raft step, which may end the leadership. */
void writer_end_of_turn(struct database *d)
{
    struct writer *writer = &d->write->writer;

    if (d->phase != NODE_OPEN)
        return;
    if (d->node->view.role != RAFT_LEADER)
        request_write_refuse_all(d, ERR_NOT_LEADER, NULL);
    else if (log_writer_is_full(d->node))
        request_write_refuse_all(d, ERR_NOSPC, NULL);
    if (d->node->view.role != RAFT_LEADER)
        return;
    if (writer->state == WRITER_MADE)
        entry_propose(d);
    const enum write_delay load_delay = write_admission(d, WORK_LOAD);
    const bool strong_reads_wait = load_delay == DELAY_TRANSFER;
    if (!strong_reads_wait)
        request_write_propose(d, load_delay == DELAY_NONE);
    writer_holder_check(d);
    if (d->node->view.role == RAFT_LEADER)
        start_next(d);
}

/* ---- events ---------------------------------------------------------------------------------- */

static void job_interrupt(struct writer *writer)
{
    for (uint32_t i = 0; writer->state == WRITER_RUNNING && i < writer->count; i++)
        atomic_store_explicit(&writer->requests[i]->canceled, true, memory_order_relaxed);
}

/* Ends the open transaction. Requests without a proposed entry have changed nothing, and are
 * dispatched again; the next leader needs the record of the transaction. */
void writer_on_step_down(struct database *d)
{
    struct writer *writer = &d->write->writer;

    ASSERT(d->node->view.role != RAFT_LEADER || d->phase != NODE_OPEN ||
           !database_access_allows(d, USE_PROPOSE));
    job_interrupt(writer);
    env_timer_disarm(&writer->pause);
    env_timer_disarm(&d->write->holder.review_timer);
    d->write->writer_delay = d->write->load_delay = DELAY_NONE;
    writer->lost = true;
    repeats_set(d, false);
    writer->needs_entry = writer->last_batch.continues = false;
    writer->last_change_index = 0;
    writer->barrier_index = writer->unpublished_bytes = writer->unpublished_count = 0;
    writer_holder_end(d);
    /* Without their timer, blocked steps would wait for the end of the running job. */
    if (d->phase == NODE_OPEN && !list_empty(&d->write->holder.blocked))
        database_schedule(d);
    if (writer->state == WRITER_RUNNING)
        return;
    if (writer->state != WRITER_IDLE)
        state_set(d, WRITER_IDLE);
    buf_reset(&writer->entry, 0);
    give_back(writer, 0);
}

void writer_stop(struct database *d)
{
    d->write->writer.stopping = true;
    job_interrupt(&d->write->writer);
}

void writer_init(struct database *d)
{
    struct writer *writer = &d->write->writer;

    buf_init(&writer->entry, LIMIT_ENTRY_BYTES);
    buf_init(&writer->step.db.recording.receipt, LIMIT_RECORD_BYTES);
    env_timer_init(&writer->pause, d->env, pause_ended, d);
    writer->job.run = job_run;
    writer->job.done = job_done;
}

void writer_fini(struct database *d)
{
    ASSERT(d->write->writer.state == WRITER_IDLE);
    buf_fini(&d->write->writer.entry);
    buf_fini(&d->write->writer.step.db.recording.receipt);
}

void writer_on_applied(struct database *d, struct log_entry *const *entries, uint32_t count)
{
    struct writer *writer = &d->write->writer;

    for (uint32_t i = 0; i < count; i++) {
        const struct log_entry *e = entries[i];
        /* writer_on_step_down has reset the counts, so entries from before it are not in them. */
        if (e && e->of_writer && e->term == writer->batch.term && writer->unpublished_count > 0) {
            writer->unpublished_count--;
            writer->unpublished_bytes -= e->len;
        }
    }
}
