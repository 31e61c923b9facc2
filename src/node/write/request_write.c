/* request_write.c — requests that go through the log, on the leader: their queues, their proposal,
 * and their replies.
 *
 *   write.queue ─► writer.c executes them, and makes an entry ─┐
 *   entry_queue: strong reads and chunks are entries as they are ┴─► proposed ─► applied: reply
 *     └─ not leader: forward                                         └─ leadership lost: unknown
 *
 * Nothing can be proposed during a leadership transfer. Requests wait for its end, at most for the
 * apply timeout, and are then executed or forwarded. */
#include "write_module_int.h"

static struct request_pending *first_of(const struct list *queue)
{
    return queue->next == queue ? NULL : LIST_ENTRY(queue->next, struct request_pending, link);
}

/* ---- queues ---------------------------------------------------------------------------------- */

/* Returns true if the payload is proposed as it is, without waiting in the queue of the writer. */
static bool is_entry_itself(const struct request_pending *req)
{
    const enum wire_cmd_kind kind = request_command(req);
    struct wire_cmd cmd;

    /* The switch of a migration precedes the writes that it has held back. */
    if (kind == WIRE_CMD_LOAD_INSTALL)
        return req->database->write->is_held &&
               wire_cmd_open(req->args.f.payload, false, &cmd) == 0 && cmd.load.migration.id != 0;
    return kind != WIRE_CMD_EXECUTE && kind != WIRE_CMD_REQUEST;
}

/* Gives a large strong read an empty entry to propose in its place. No node reads the statements in
 * that entry, and heartbeats would wait behind a large one. Returns false if memory is short. */
static bool marker_make(struct request_pending *req)
{
    struct buf b;

    if (req->marker || req->payload->len <= req->node->config.limits.loop_decode_bytes ||
        request_command(req) != WIRE_CMD_QUERY)
        return true;
    buf_init(&b, 256);
    wire_cmd_begin(&b, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    req->marker = wire_cmd_finish(&b) == 0 ? entry_cache_new_entry(buf_len(&b)) : NULL;
    if (req->marker)
        memcpy(req->marker->payload, buf_slice(&b).data, buf_len(&b));
    buf_fini(&b);
    return req->marker != NULL;
}

static struct log_entry *entry_of(const struct request_pending *req)
{
    return req->marker ? req->marker : req->payload;
}

static bool is_strong_read(const struct request_pending *req)
{
    return request_command(req) == WIRE_CMD_QUERY;
}

/* Appends the request, but puts a strong read before the chunks of a load, which may have to
 * wait. */
static void enqueue(struct request_pending *req, struct list *queue)
{
    struct list *before = queue;

    list_remove(&req->link);
    while (is_strong_read(req) && before->prev != queue &&
           !is_strong_read(LIST_ENTRY(before->prev, struct request_pending, link)))
        before = before->prev;
    list_push_back(before, &req->link);
}

void request_write_queue(struct request_pending *req, struct list *queue)
{
    struct database *d = req->database;
    const char *refusal = disk_reserve_refusal(d->node, req);

    ASSERT(!req->sink && !req->reader);
    ASSERT(d->node->view.role == RAFT_LEADER && !req->in_lane);
    if (is_strong_read(req) && request_stall_refuse(req))
        return;
    if (!database_access_allows(d, USE_PROPOSE)) {
        request_pending_fail(req, ERR_NOT_READY, d->write_refusal);
    } else if (refusal) {
        request_pending_fail(req, ERR_NOSPC, refusal);
    } else if (request_quota_refuses_load(req)) {
        request_pending_fail(req, ERR_TOO_BIG,
                             "the file is larger than the size limit of the database");
    } else if (!write_client_load_note(req)) {
        request_pending_abort(req, ERR_SQL, "the load was ended by an operator");
    } else if (!marker_make(req)) {
        request_pending_fail(req, ERR_NOMEM, NULL);
    } else {
        if (!queue)
            queue = is_entry_itself(req) ? &d->write->entry_queue : &d->write->queue;
        enqueue(req, queue);
        request_pending_wait_for_writer(req);
        database_schedule(d);
    }
}

void request_write_again(struct request_pending *req)
{
    struct database *d = req->database;

    ASSERT(req->state == REQUEST_EXECUTE);
    if (req->sink)
        d->node->config.codec->sink_free(req->sink);
    req->sink = NULL;
    req->in_lane = false;
    if (req->client != CLIENT_GONE && !req->cancel_rc)
        request_calls_discard(req);
    buf_reset(&req->out, 0);
    atomic_store_explicit(&req->canceled, false, memory_order_relaxed);
    if (req->client == CLIENT_GONE) {
        request_pending_free(req);
    } else if (req->cancel_rc) {
        request_pending_abort(req, req->cancel_rc, req->cancel_text);
    } else if (d->phase != NODE_OPEN) {
        request_pending_fail(req, ERR_CANCELED, "the node is stopping");
    } else {
        /* The transaction of a step has ended, and a lease may have, so these are dispatched again. */
        if (req->args.f.step || req->args.f.lease_token)
            request_pending_requeue_first(req);
        else
            list_push_front(&d->write->queue, &req->link);
        request_pending_wait_for_writer(req);
        database_schedule(d);
    }
}

void request_write_refuse_all(struct database *d, int rc, const char *text)
{
    struct list *const queues[] = {&d->write->entry_queue, &d->write->queue,
                                   &d->write->holder.waiting, &d->write->holder.blocked};
    struct list refused;

    list_init(&refused);
    for (size_t i = 0; i < sizeof(queues) / sizeof(queues[0]); i++)
        for (struct list *l; (l = list_pop_front(queues[i]));)
            list_push_back(&refused, l);
    for (struct request_pending *req; (req = first_of(&refused));) {
        list_remove(&req->link);
        if (rc != ERR_NOT_LEADER)
            request_pending_fail(req, rc, text);
        else if (d->node->view.leader == 0 && !req->args.forwarded && !req->args.redirect)
            request_retry(req, ERR_NO_LEADER, NULL); /* a new leader is expected soon */
        else
            request_forward(req);
    }
}

bool request_write_is_due(const struct database *d)
{
    const struct writer *writer = &d->write->writer;

    return writer->needs_entry || (d->node->view.role == RAFT_LEADER && d->state.needs_reindex &&
                                   writer->renewed_term != d->node->view.hard.term);
}

void request_write_resume(struct database *d)
{
    const struct database_writes *w = d->write;
    const bool has_requests = first_of(&w->queue) || first_of(&w->holder.waiting) ||
                              first_of(&w->holder.steps) || first_of(&w->holder.blocked);
    const bool holder_needs_check =
        w->holder.ending || (w->holder.transaction && !env_timer_armed(&w->holder.timer));
    const bool writer_has_work = has_requests || holder_needs_check ||
                                 w->writer.state != WRITER_IDLE || request_write_is_due(d);
    /* The running job may wait for a disk that hangs, so requests for another leader go ahead. */
    const raft_id leader = d->node->view.leader;
    const bool forwards = has_requests && leader != 0 && leader != d->node->id;

    if (d->phase != NODE_OPEN)
        return;
    if (first_of(&w->entry_queue) || forwards ||
        (writer_has_work && w->writer.state != WRITER_RUNNING))
        database_schedule(d);
}

/* ---- proposals ------------------------------------------------------------------------------- */

void request_write_proposed(struct request_pending *req, uint64_t index, struct list *proposed)
{
    struct database *d = req->database;
    uint64_t now_ns = env_now_ns(d->env);

    ASSERT(!req->in_lane);
    ASSERT(index > d->applied_index && index <= d->node->view.last_index);
    req->index = index;
    req->term = d->node->view.hard.term;
    req->proposed_ns = now_ns;
    req->state = REQUEST_PROPOSED;
    request_pending_clear_timeout(req);
    histogram_add(&latency_times(d->node)->write_queue, now_ns - req->submitted_ns);
    d->node->counters.commands_proposed++;
    list_push_back(proposed, &req->link);
}

void request_write_cache(struct node *n, struct log_entry *e)
{
    e->term = n->view.hard.term;
    n->write->space.archive.proposed_bytes += e->len;
    log_cache_append(n, e);
    n->counters.command_bytes_proposed += e->len;
}

/* Returns the time for an entry of entry_queue. A strong read that overtakes a running write must
 * not have a later time than that write: a restore and a search of the history end at the first
 * entry that is later than their target. */
static int64_t entry_wall_ns(const struct database *d)
{
    const struct writer *writer = &d->write->writer;

    return writer->state == WRITER_IDLE ? env_wall_ns(d->env) : writer->started_wall_ns;
}

void request_write_on_appended(struct database *d, uint64_t first, uint32_t count)
{
    ASSERT(first + count - 1 == d->node->view.last_index);
    for (uint32_t i = 0; i < count; i++) {
        struct request_pending *req = first_of(&d->write->entry_queue);
        struct log_entry *e = entry_of(req);
        list_remove(&req->link);
        wire_cmd_set_database(e->payload, d->id);
        wire_cmd_seal(e->payload, e->len, entry_wall_ns(d), sqlite_build_id(d->node));
        if (!is_strong_read(req))
            d->write->writer.last_change_index = first + i;
        /* It replaces the pages on which further writes would be based. */
        if (request_command(req) == WIRE_CMD_LOAD_INSTALL) {
            d->write->writer.barrier_index = first + i;
            d->write->writer.renewed_term = 0;
        }
        request_write_proposed(req, first + i, &d->write->proposed);
        request_write_cache(d->node, e);
    }
}

/* Encodes the result of an entry of a load. */
static void load_result(struct request_pending *req, const char *refusal)
{
    const struct node_codec *codec = req->node->config.codec;

    ASSERT(!req->sink);
    req->sink = codec->sink_new(req->args.f.encode_options, &req->out);
    req->rc = req->sink ? 0 : ERR_NOMEM;
    if (!req->sink)
        return;
    if (refusal)
        req->sink->ops->request_error(req->sink, slice_str(refusal));
    else
        req->sink->ops->write(req->sink, 0, 0, 0);
    codec->sink_finish(req->sink);
}

/* Returns the first request of a load in the queue, and in *reads how many strong reads precede it. */
static struct request_pending *first_of_load(const struct list *queue, uint32_t *reads)
{
    *reads = 0;
    for (const struct list *l = queue->next; l != queue; l = l->next, ++*reads) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        if (!is_strong_read(req))
            return req;
    }
    return NULL;
}

static bool installs(const struct request_pending *req)
{
    return req && request_command(req) == WIRE_CMD_LOAD_INSTALL;
}

bool request_write_next_of_load_is(const struct database *d, enum wire_cmd_kind kind)
{
    uint32_t reads;
    const struct request_pending *req = first_of_load(&d->write->entry_queue, &reads);

    return req && request_command(req) == kind;
}

static bool changes_are_applied(const struct database *d)
{
    return d->applied_index >= d->write->writer.last_change_index &&
           d->applied_index >= d->node->view.term_start_index;
}

/* Returns the installation that may be proposed now, if any. One that the nodes would refuse gets its
 * reply here, because the history takes each installation in the log for one that took effect. */
static const struct request_pending *installation_approve(struct database *d)
{
    uint32_t reads;
    struct request_pending *req = first_of_load(&d->write->entry_queue, &reads);
    struct wire_cmd cmd;

    if (!installs(req) || !changes_are_applied(d))
        return NULL;
    const uint64_t index = d->node->view.last_index + reads + 1;
    const char *refusal = wire_cmd_open(req->args.f.payload, false, &cmd) == 0
                              ? db_install_refusal(&d->state, &cmd.load, index)
                              : "the request is damaged";
    if (!refusal)
        return req;
    list_remove(&req->link);
    database_schedule(d);
    load_result(req, refusal);
    if (req->rc || req->out.failed)
        request_pending_fail(req, ERR_NOMEM, NULL);
    else
        request_pending_reply(req, &(struct node_answer){.body = buf_slice(&req->out)});
    return NULL;
}

void request_write_propose(struct database *d, bool loads)
{
    struct list *queue = &d->write->entry_queue;
    const struct request_pending *approved = loads ? installation_approve(d) : NULL;
    uint32_t count = 0;

    ASSERT(!d->write->writer.proposal);
    for (struct list *l = queue->next; l != queue && count < RAFT_ENTRIES_PER_STEP; l = l->next) {
        const struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        if ((!loads && !is_strong_read(req)) || (installs(req) && req != approved))
            break;
        d->node->write->propose_bytes[count++] = entry_of(req)->len;
    }
    struct raft_in in = {.kind = RAFT_IN_PROPOSE,
                         .u.propose = {.count = count, .bytes = d->node->write->propose_bytes}};
    d->node->write->proposer = d;
    int rc = count > 0 ? raft_driver_step(d->node, &in) : 0;
    d->node->write->proposer = NULL;
    if (rc)
        request_write_refuse_all(d, rc, NULL);
    else if (count == RAFT_ENTRIES_PER_STEP)
        database_schedule(d);
}

/* ---- replies --------------------------------------------------------------------------------- */

static void write_reply(struct request_pending *req, uint64_t now_ns)
{
    struct node_answer a = {.raft_index = req->index, .session = req->args.f.session};

    ASSERT(req->index <= req->database->applied_index);
    ASSERT(req->state == REQUEST_PROPOSED);
    histogram_add(&latency_times(req->node)->write_apply, now_ns - req->committed_ns);
    request_pending_phases(req, now_ns, &a.phases);
    if (req->rc == ERR_NOT_FOUND) {
        a.rc = ERR_NOT_FOUND;
        a.reason =
            "the outcome of the transaction cannot be known any more: its idempotency key may "
            "have expired, or later keys may have displaced it";
    } else if (req->rc == ERR_ABORTED) {
        a.rc = ERR_ABORTED;
        a.outcome = WIRE_OUTCOME_ROLLED_BACK;
        a.reason = req->cancel_text;
    } else if (req->rc || req->out.failed) {
        a.rc = ERR_RESET;
        a.reason = NODE_REPLY_LOST_TEXT;
    } else {
        a.body = buf_slice(&req->out);
    }
    request_pending_reply(req, &a);
}

/* The entry of a strong read only marks its place in the log. The read runs on a read connection,
 * so that no other entry waits for it. */
static void read_continue(struct request_pending *req)
{
    struct database *d = req->database;

    ASSERT(req->index <= d->applied_index);
    ASSERT(req->state == REQUEST_PROPOSED && !req->sink);
    d->node->write->strong_read_term = req->term;
    req->strong_index = req->index;
    d->events->dispatch(req);
}

void request_write_on_applied(struct database *d, const struct db_entry *entries, uint32_t count)
{
    uint64_t now_ns = env_now_ns(d->env);

    ASSERT(count == 0 || entries[count - 1].index == d->applied_index);
    for (struct request_pending *req;
         (req = first_of(&d->write->proposed)) && req->index <= d->applied_index;) {
        uint64_t committed_ns = latency_commit_ns(d->node, req->index);
        list_remove(&req->link);
        req->committed_ns = committed_ns > req->proposed_ns ? committed_ns : req->proposed_ns;
        histogram_add(&latency_times(d->node)->write_quorum, req->committed_ns - req->proposed_ns);
        if (is_strong_read(req)) {
            read_continue(req);
        } else if (request_command(req) < WIRE_CMD_LOAD_CHUNK) {
            write_reply(req, now_ns);
        } else if (count > 0 && req->index >= entries[0].index) {
            while (entries->index < req->index)
                entries++;
            ASSERT(entries->index == req->index && entries->term == req->term);
            load_result(req, entries->refused);
            write_reply(req, now_ns);
        } else { /* the entry of a load came within a snapshot, so its result is unknown */
            request_pending_fail(req, ERR_LEADERSHIP_LOST, NULL);
        }
    }
    (void)latency_commit_ns(d->node, d->applied_index); /* discards the older samples */
}

void request_write_fail_through(struct database *d, uint64_t index, int rc, const char *text)
{
    ASSERT(index <= d->node->committed_index);
    for (struct request_pending *req;
         (req = first_of(&d->write->proposed)) && req->index <= index;) {
        list_remove(&req->link);
        if (request_may_write(req) && req->rc == 0)
            request_pending_reply(
                req,
                &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_EXECUTED, .reason = text});
        else
            request_pending_fail(req, rc, text);
    }
}

/* Committed entries will be applied, with a reply. The outcome of the others is unknown. The same
 * step may have replaced them by entries of the new leader. */
void request_write_on_step_down(struct node *n, struct list *proposed)
{
    struct list lost;

    ASSERT(n->view.role != RAFT_LEADER);
    list_init(&lost);
    for (struct list *l = proposed->next, *next; l != proposed; l = next) {
        const struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        next = l->next;
        if (req->index > n->committed_index ||
            raft_term_at(node_raft(n), req->index) != req->term) {
            list_remove(l);
            list_push_back(&lost, l);
        }
    }
    PROBE(WRITE_LOSES_LEADER, !list_empty(&lost));
    for (struct list *l; (l = list_pop_front(&lost));)
        request_pending_fail(LIST_ENTRY(l, struct request_pending, link), ERR_LEADERSHIP_LOST,
                             NULL);
}
