/* writer_holder.c — the lock of the leader's writer: which transaction holds it between its requests,
 * and which ones wait for it (internals/transactions.md, "A transaction holds the writer"). writer.c
 * executes their steps. The state of a transaction is on its client's node (api_transaction.h).
 *
 * A holder may be idle or slow as long as no other write waits, until it counts as abandoned: its
 * node may have failed, or its ROLLBACK may have been lost. If others wait, it loses the writer after
 * config.transaction.idle_ms without a request, or earlier if its node does not respond. After hold_ms in
 * total it loses the writer too, and a step that is running then fails. Only a concurrent transaction
 * can be resumed after that, and it usually gives up the writer much earlier (writer_step.c).
 *
 * For a program that is connected, its node sends requests that show that (api_pages_hold.c). Sending
 * its pages has the time limit of a single write instead, and hold_ms then limits each pause. If the host of
 * the program reports to the leader, hold_ms counts only from its last work, and the holder also loses the
 * writer when that host is silent (internals/programs.md, "Reports of hosts").
 *
 * A program can reserve the writer for one further transaction, which it has begun on the pages of the
 * present one (docs/internals/library.md). */
#include "write_module_int.h"

#include <rq/wire/host.h>

static const char unknown_text[] = "the transaction has ended, or the leader has changed";
static const char idle_text[] =
    "the transaction was rolled back: it was idle while other writes waited (-tx-lock-idle); "
    "in concurrent mode, a transaction may pause";
static const char long_text[] = "the transaction was rolled back: other writes waited too long for "
                                "it (-tx-lock-timeout)";
static const char sending_text[] = "the transaction was rolled back: sending its pages took longer "
                                   "than a write may (-db-write-timeout)";
static const char abandoned_text[] =
    "the transaction was rolled back: it was idle for too long (-tx-timeout of the leader)";
static const char silent_text[] = "the transaction was rolled back: the leader had no contact with "
                                  "its node while other writes waited";
static const char silent_host_text[] = "the transaction was rolled back: the leader had no contact "
                                       "with its host while other writes waited";
static const char closed_text[] =
    "the transaction was rolled back: other databases waited for too long (-db-max-open)";
static const char forgotten_text[] =
    "the transaction was rolled back: it has lost the writer, like "
    "many others that have exceeded a limit (-tx-lock-idle)";
static const char renamed_text[] = "the transaction was rolled back: its database was renamed";
static const char unreachable_text[] = "the leader has lost contact with this node";

enum { CONTACT_CHECK_MS = 250 };

static raft_id origin_of(const struct request_pending *req)
{
    return req->args.origin ? req->args.origin : req->node->id;
}

/* Returns how long the leader waits for a sign of life that needs no action of a client. */
static uint64_t silence_limit_ns(const struct database *d)
{
    return min_u64(d->node->config.transaction.idle_ms, LIMIT_HOLDER_SILENCE_MS) * ENV_MS_NS;
}

/* Returns the text for a request of a transaction that does not hold the writer any more. */
static const char *end_reason(const struct database *d, uint64_t transaction)
{
    const struct ended_holders *ended = &d->node->write->ended_holders;

    ASSERT(transaction != 0);
    if (write_client_is_ended(d, transaction))
        return WRITE_CLIENT_ENDED_TEXT;
    for (uint32_t i = 0; i < HOLDER_ENDED_MAX; i++)
        if (ended->ring[i].transaction == transaction)
            return ended->ring[i].reason;
    return unknown_text;
}

/* Returns true if a transaction that has exceeded a limit may still be open on its node, although
 * ended_holders has no room for it any more. */
static bool may_lack_end_reason(const struct node *n)
{
    const struct ended_holders *ended = &n->write->ended_holders;
    const uint64_t oldest_age_ns = env_now_ns(n->env) - ended->ring[ended->next].ended_ns;

    return ended->ring[ended->next].transaction != 0 &&
           oldest_age_ns < n->config.transaction.abandoned_ms * ENV_MS_NS;
}

/* Makes the writer roll the transaction back. A COMMIT that is running completes. */
static void ending_set(struct database *d, const char *reason)
{
    struct writer *writer = &d->write->writer;

    ASSERT(d->write->holder.transaction != 0);
    ASSERT(reason && !d->write->holder.ending);
    d->write->holder.ending = reason;
    if (writer->state == WRITER_RUNNING && writer->count > 0)
        atomic_store_explicit(&writer->requests[0]->canceled, true, memory_order_relaxed);
    database_schedule(d);
}

void writer_holder_suspend(struct database *d)
{
    if (d->write->holder.ending)
        return;
    d->node->counters.transactions.suspensions++;
    ending_set(d, unknown_text);
    write_client_report_lost(d->node, &d->write->holder.client);
}

void writer_holder_terminate(struct database *d)
{
    if (!d->write->holder.ending)
        ending_set(d, WRITE_CLIENT_ENDED_TEXT);
}

void writer_holder_fence(struct database *d, uint64_t lease_token)
{
    const struct writer_holder *holder = &d->write->holder;

    if (holder->transaction && holder->client.lease_token == lease_token && !holder->ending)
        ending_set(d, unknown_text);
}

void writer_holder_on_work(struct database *d, uint64_t host_id)
{
    struct writer_holder *holder = &d->write->holder;

    ASSERT(host_id != 0);
    if (holder->transaction && holder->host_id == host_id)
        holder->worked_ns = env_now_ns(d->env);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void queued_step_abort(struct list *queue, uint64_t transaction)
{
    for (struct list *l = queue->next; l != queue; l = l->next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        /* A COMMIT that waits here may ask for the outcome of an earlier one. */
        if (req->args.f.transaction == transaction && req->args.f.step != WIRE_STEP_COMMIT) {
            request_pending_abort(req, ERR_ABORTED, unknown_text);
            return;
        }
    }
}

/* Handles a ROLLBACK. Its transaction may hold the writer, have reserved it, or still wait for
 * it. */
static void roll_back(struct request_pending *req)
{
    struct database *d = req->database;
    struct writer_holder *holder = &d->write->holder;
    const struct node_answer a = {.session = req->args.f.session};

    if (holder->transaction == req->args.f.transaction && !holder->ending)
        ending_set(d, unknown_text);
    if (holder->transaction == 0 && holder->reserved_by == req->args.f.transaction) {
        holder->reserved_by = 0;
        database_schedule(d);
    }
    queued_step_abort(&holder->waiting, req->args.f.transaction);
    queued_step_abort(&holder->blocked, req->args.f.transaction);
    /* A client asks for the outcome. The first COMMIT can still succeed until the second one is
     * proposed, so no other transaction may get its rowids before that. */
    if (!req->args.f.repeated)
        concurrent_end(d, req->args.f.transaction);
    request_pending_reply(req, &a);
}

static bool is_program_report(const struct request_pending *req)
{
    if (req->args.f.kind != WIRE_PAGES)
        return false;
    const enum wire_pages_operation operation = request_pages_decode(req).operation;
    return operation == WIRE_PAGES_HOLD || operation == WIRE_PAGES_RESERVE;
}

/* Handles a RESERVE or a HOLD. Both show that the program is still connected, except for a HOLD that is
 * rolled back because the program has disconnected. */
static void program_report(struct request_pending *req)
{
    struct database *d = req->database;
    struct writer_holder *holder = &d->write->holder;
    const struct wire_pages_request q = request_pages_decode(req);

    if (!holder->transaction || !holder->of_program || holder->ending ||
        wire_pages_hold_id(holder->transaction) != wire_pages_hold_id(req->args.f.transaction)) {
        request_pending_abort(req, ERR_ABORTED, unknown_text);
        return;
    }
    holder->alive_ns = env_now_ns(d->env);
    holder->node = origin_of(req);
    if (q.host_id != holder->host_id) {
        holder->host_id = q.host_id;
        database_schedule(d); /* the holder may have an earlier limit now */
    }
    if (q.operation == WIRE_PAGES_RESERVE && holder->reserved_by == 0)
        holder->reserved_by = holder->transaction;
    if (req->args.f.step == WIRE_STEP_ROLLBACK && d->write->writer.state == WRITER_IDLE)
        ending_set(d, unknown_text);
    else if (req->args.f.step == WIRE_STEP_ROLLBACK) /* a COMMIT is not interrupted */
        holder->ending = unknown_text;
    request_pending_reply(req, &(struct node_answer){.session = req->args.f.session});
}

/* Returns true for a step that no correct node sends. */
static bool is_malformed_step(const struct writer_holder *holder, const struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;
    const bool of_program = f->kind == WIRE_PAGES;

    if (!of_program && request_command(req) != WIRE_CMD_REQUEST)
        return true;
    if (holder->transaction != f->transaction || f->step == WIRE_STEP_ROLLBACK)
        return false;
    /* The holder cannot change between SQL and pages, and only another attempt can begin again. */
    return of_program != holder->of_program ||
           (f->step == WIRE_STEP_BEGIN && f->replay.serial == 0);
}

static bool has_record(const struct request_pending *req)
{
    return req->args.f.kind != WIRE_PAGES && wire_cmd_has_record(req->args.f.payload);
}

/* Handles a CONTINUE or a COMMIT whose earlier steps are not in the writer. */
static void dispatch_without_writer(struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;
    struct list *waiting = &req->database->write->holder.waiting;
    const char *reason = end_reason(req->database, f->transaction);

    if (f->replay.resumable || has_record(req)) {
        if (reason != unknown_text)
            request_pending_abort(req, ERR_ABORTED, reason);
        else if (!f->replay.concurrent && may_lack_end_reason(req->node))
            request_pending_abort(req, ERR_ABORTED, forgotten_text);
        else if (has_record(req))
            request_write_queue(req, waiting);
        else
            request_pending_fail(req, ERR_STALE, "the transaction is suspended");
    } else if (f->step == WIRE_STEP_COMMIT &&
               (f->kind == WIRE_PAGES || wire_cmd_must_log(f->payload))) {
        /* An earlier attempt may have committed it. The writer looks up the key. */
        req->cancel_text = reason;
        request_write_queue(req, waiting);
    } else {
        request_pending_abort(req, ERR_ABORTED, reason);
    }
}

/* Returns true if a transaction that an operator has ended asks for the writer again. A program does that
 * under a new number, after its COMMIT was refused. */
static bool begins_again_after_end(const struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;
    struct wire_pages_request q;

    if (f->step != WIRE_STEP_BEGIN)
        return false;
    return write_client_is_ended(req->database, f->transaction) ||
           (f->kind == WIRE_PAGES && wire_pages_request_get(f->payload, &q) == 0 &&
            write_client_is_ended(req->database, q.earlier_transaction));
}

/* Returns true if another client has or awaits the writer. A LOCK unlocks the attempt before it, but a
 * node that was frozen reads the attempts in any order. */
static bool is_contested(const struct request_pending *req)
{
    const struct database_writes *w = req->database->write;
    const struct writer_holder *holder = &w->holder;

    if (!list_empty(&w->queue))
        return true;
    for (struct list *l = holder->waiting.next; l != &holder->waiting; l = l->next)
        if (!request_has_same_client(req, LIST_ENTRY(l, struct request_pending, link)))
            return true;
    if (holder->transaction == 0)
        return w->writer.count > 0 && !request_has_same_client(req, w->writer.requests[0]);
    return !holder->ending && !request_is_of_client(req, holder->transaction, holder->of_program);
}

static bool needs_free_writer(const struct wire_forward *f)
{
    struct wire_pages_request q;

    return f->kind == WIRE_PAGES && f->step == WIRE_STEP_BEGIN &&
           wire_pages_request_get(f->payload, &q) == 0 && q.only_if_free;
}

void writer_holder_dispatch(struct request_pending *req)
{
    struct database *d = req->database;
    struct writer_holder *holder = &d->write->holder;
    const bool of_program = req->args.f.kind == WIRE_PAGES;
    const struct wire_forward *f = &req->args.f;
    const bool holds = holder->transaction == f->transaction && !holder->ending;

    ASSERT(d->node->view.role == RAFT_LEADER && f->step != WIRE_STEP_NONE);
    if (is_program_report(req)) {
        program_report(req);
    } else if (is_malformed_step(holder, req)) {
        request_pending_fail(req, ERR_PROTOCOL, NULL);
    } else if (f->step == WIRE_STEP_ROLLBACK) {
        roll_back(req);
    } else if (begins_again_after_end(req)) {
        /* A program would take ERR_ABORTED for "database is locked", and could repeat its COMMIT. */
        request_pending_abort(req, of_program ? ERR_SQL : ERR_ABORTED, WRITE_CLIENT_ENDED_TEXT);
    } else if (needs_free_writer(f) && is_contested(req)) {
        request_pending_abort(req, ERR_BUSY, "database is locked: another client uses the writer");
    } else if (holds && f->step != WIRE_STEP_BEGIN && f->replay.after == holder->serial) {
        if (of_program && holder->sending_until_ns == 0) {
            const uint64_t ns = request_quota_deadline(req, d->node->config.write_timeout_ns);
            holder->sending_until_ns = ns ? ns : UINT64_MAX;
        }
        holder->serial = f->replay.serial;
        holder->node = origin_of(req);
        request_write_queue(req, &holder->steps);
    } else {
        if (holds && f->replay.serial > holder->serial) /* the reply to the last step was lost */
            writer_holder_suspend(d);
        if (f->step == WIRE_STEP_BEGIN)
            request_write_queue(req, &holder->waiting);
        else
            dispatch_without_writer(req);
    }
}

/* ---- the holder ------------------------------------------------------------------------------ */

bool writer_holder_has_waiters(const struct database *d)
{
    return !list_empty(&d->write->holder.waiting) || !list_empty(&d->write->queue);
}

/* A concurrent transaction keeps its id and its age when it gets the writer again. */
static void client_set(struct write_client *c, const struct request_pending *req)
{
    const struct write_client *known =
        concurrent_client(req->node, req->database->id, req->args.f.transaction);

    write_client_init(c, req);
    c->began_ns = known ? known->began_ns : env_now_ns(req->node->env);
    if (!known)
        return;
    c->id = known->id;
    write_client_statement_set(c, slice_str(known->last_statement), known->is_valid_sql);
}

void writer_holder_begin(const struct request_pending *req)
{
    struct database *d = req->database;
    struct writer_holder *holder = &d->write->holder;
    const struct wire_forward *f = &req->args.f;

    ASSERT(f->transaction != 0 && d->node->view.role == RAFT_LEADER);
    ASSERT(holder->transaction == 0 && !holder->ending && list_empty(&holder->steps));
    if (f->step != WIRE_STEP_BEGIN && !has_record(req))
        return;
    holder->transaction = f->transaction;
    holder->of_program = f->kind == WIRE_PAGES;
    holder->serial = f->replay.serial;
    holder->node = origin_of(req);
    holder->is_resumable = holder->is_concurrent = holder->keeps_writer = false;
    holder->cost_ns = holder->paused_ns = 0;
    holder->idle_limit_ns = d->node->config.transaction.idle_ms * ENV_MS_NS;
    holder->sending_until_ns = holder->host_id = 0;
    holder->began_ns = holder->idle_ns = holder->worked_ns = env_now_ns(d->env);
    client_set(&holder->client, req);
}

void writer_holder_end(struct database *d)
{
    struct writer_holder *holder = &d->write->holder;

    /* A reservation outlasts only the transaction that made it, and only after a regular end. */
    if (holder->ending || holder->reserved_by != holder->transaction || d->write->writer.lost)
        holder->reserved_by = 0;
    holder->transaction = 0;
    holder->ending = NULL;
    env_timer_disarm(&holder->timer);
    while (!list_empty(&holder->steps)) {
        request_pending_requeue(LIST_ENTRY(holder->steps.next, struct request_pending, link));
        database_schedule(d);
    }
}

bool writer_holder_is_reserved(struct database *d, bool *arrived)
{
    struct writer_holder *holder = &d->write->holder;
    const uint64_t until_ns = holder->idle_ns + silence_limit_ns(d);

    ASSERT(holder->transaction == 0);
    *arrived = false;
    if (holder->reserved_by == 0 || env_now_ns(d->env) >= until_ns) {
        holder->reserved_by = 0;
        return false;
    }
    for (struct list *l = holder->waiting.next; !*arrived && l != &holder->waiting; l = l->next) {
        const struct wire_forward *f = &LIST_ENTRY(l, struct request_pending, link)->args.f;
        *arrived = f->step == WIRE_STEP_BEGIN &&
                   wire_pages_hold_id(f->transaction) == wire_pages_hold_id(holder->reserved_by);
        if (*arrived) {
            list_remove(l);
            list_push_front(&holder->waiting, l);
        }
    }
    env_timer_arm_at(&holder->timer, until_ns);
    return true;
}

/* The connection of a node that has lost power or its network stays open for some seconds. Each
 * transaction that it has forwarded would hold the writer for the whole idle time. */
static void unreachable_waiters_fail(struct database *d)
{
    struct list *waiting = &d->write->holder.waiting;

    for (struct list *l = waiting->next, *next; l != waiting; l = next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        next = l->next;
        if (req->args.f.step == WIRE_STEP_BEGIN && req->args.origin &&
            !member_has_recent_contact(d->node, req->args.origin))
            request_pending_abort(req, ERR_ABORTED, unreachable_text);
    }
}

/* Returns when the holder has had the writer for too long; UINT64_MAX: not during this step. */
static uint64_t hold_end_ns(const struct database *d, bool idle)
{
    const struct writer_holder *holder = &d->write->holder;
    const struct writer *writer = &d->write->writer;
    const uint64_t hold_ns = d->node->config.transaction.hold_ms * ENV_MS_NS;
    uint64_t sending_ns = holder->sending_until_ns;

    if (sending_ns && writer->state == WRITER_RUNNING && writer->writes[0].step == WIRE_STEP_COMMIT)
        return UINT64_MAX; /* the job has its own limit */
    if (idle && holder->idle_ns + hold_ns < sending_ns)
        sending_ns = holder->idle_ns + hold_ns;
    return max_u64(sending_ns, holder->worked_ns + hold_ns);
}

/* Describes the holder for the log. */
static const char *holder_text(struct database *d, struct err_text *out)
{
    struct write_client *c = &d->write->holder.client;

    if (d->write->writer.count > 0)
        write_client_statement_set(c, request_calls_summary(d->write->writer.requests[0]).last,
                                   false);
    return write_client_text(d->node, c, out);
}

/* Ends the transaction, and keeps the reason for its next request. */
static void limit_exceeded(struct database *d, const char *reason)
{
    struct ended_holders *ended = &d->node->write->ended_holders;

    ending_set(d, reason);
    ended->ring[ended->next].transaction = d->write->holder.transaction;
    ended->ring[ended->next].reason = reason;
    ended->ring[ended->next].ended_ns = env_now_ns(d->env);
    ended->next = (ended->next + 1) % HOLDER_ENDED_MAX;
    write_client_report_lost(d->node, &d->write->holder.client);
}

/* Ends a holder that has been silent since seen_ns for too long. Although no write waits, the
 * holder occupies memory for its pages, keeps its database open, and prevents a restart of the
 * WAL. */
static void abandoned_check(struct database *d, uint64_t seen_ns)
{
    const uint64_t ms = d->node->config.transaction.abandoned_ms, end_ns = seen_ns + ms * ENV_MS_NS;
    struct err_text text;

    if (env_now_ns(d->env) < end_ns) {
        env_timer_arm_at(&d->write->holder.timer, end_ns);
        return;
    }
    env_warn(d->env, "store", "rolling back a transaction: it was idle for %llu ms; %s",
             (unsigned long long)ms, holder_text(d, &text));
    limit_exceeded(d, abandoned_text);
}

/* When and why the holder loses the writer, if other writes wait. */
struct hold_end {
    uint64_t ns; /* UINT64_MAX: not during this step */
    const char *reason;
};

/* Returns when the host of the holder counts as silent; UINT64_MAX: the leader does not know the host. A
 * request of the transaction is a sign of life too. */
static uint64_t host_silence_ns(const struct database *d)
{
    const struct writer_holder *holder = &d->write->holder;
    const uint64_t reported_ns = hosts_reported_ns(d->node, holder->host_id);

    if (reported_ns == 0)
        return UINT64_MAX;
    return max_u64(reported_ns, holder->idle_ns) + WIRE_HOST_SILENCE_MS * ENV_MS_NS;
}

/* seen_ns: since when the holder is idle; 0: it is not. */
static struct hold_end hold_end_of(const struct database *d, uint64_t seen_ns)
{
    const struct writer_holder *holder = &d->write->holder;
    const uint64_t long_ns = hold_end_ns(d, seen_ns != 0);
    const bool is_reachable =
        holder->node == d->node->id || member_has_recent_contact(d->node, holder->node);
    struct hold_end end = {long_ns, long_ns == holder->sending_until_ns ? sending_text : long_text};

    if (seen_ns && seen_ns + holder->idle_limit_ns < end.ns)
        end = (struct hold_end){seen_ns + holder->idle_limit_ns, idle_text};
    if (seen_ns && !is_reachable && seen_ns + silence_limit_ns(d) < end.ns)
        end = (struct hold_end){seen_ns + silence_limit_ns(d), silent_text};
    if (seen_ns && host_silence_ns(d) < end.ns)
        end = (struct hold_end){host_silence_ns(d), silent_host_text};
    return end;
}

/* Returns why the holder loses the writer, as a clause for the log. */
static const char *displacement_text(const char *reason)
{
    if (reason == silent_host_text)
        return "its host was silent";
    return reason == idle_text || reason == silent_text ? "it was idle" : "it stayed open";
}

/* Takes the writer from the holder, which has reached a limit. */
static void holder_displace(struct database *d, bool idle, const char *reason)
{
    const struct writer_holder *holder = &d->write->holder;
    const bool is_suspended = idle && holder->is_resumable && holder->is_concurrent;
    struct err_text text;

    if (is_suspended && holder->keeps_writer)
        env_log_limited(d->env, &d->node->write->clients.log_limit, ENV_LOG_INFO, "store",
                        "suspending a transaction, because other writes wait; %s",
                        holder_text(d, &text));
    if (is_suspended) {
        writer_holder_suspend(d);
    } else {
        d->node->counters.transactions.aborted++;
        env_warn(d->env, "store",
                 "rolling back a transaction after %llu ms: %s while other writes waited; %s",
                 (unsigned long long)((env_now_ns(d->env) - holder->began_ns) / ENV_MS_NS),
                 displacement_text(reason), holder_text(d, &text));
        limit_exceeded(d, reason);
    }
    if (!is_suspended || holder->keeps_writer)
        unreachable_waiters_fail(d);
}

void writer_holder_check(struct database *d)
{
    struct writer_holder *holder = &d->write->holder;

    ASSERT(holder->transaction != 0 || (!holder->ending && list_empty(&holder->steps)));
    if (holder->transaction == 0 || holder->ending)
        return;
    const bool idle = d->write->writer.state == WRITER_IDLE && list_empty(&holder->steps);
    const uint64_t seen_ns = max_u64(holder->alive_ns, holder->idle_ns);
    if (!writer_holder_has_waiters(d)) {
        if (idle)
            abandoned_check(d, seen_ns);
        return;
    }
    const struct hold_end end = hold_end_of(d, idle ? seen_ns : 0);
    const uint64_t now_ns = env_now_ns(d->env);
    if (now_ns >= end.ns)
        holder_displace(d, idle, end.reason);
    else if (idle && holder->node != d->node->id)
        env_timer_arm_at(&holder->timer, min_u64(end.ns, now_ns + CONTACT_CHECK_MS * ENV_MS_NS));
    else if (end.ns != UINT64_MAX)
        env_timer_arm_at(&holder->timer, end.ns);
}

bool writer_holder_needs_leader(const struct database *d)
{
    const struct writer_holder *holder = &d->write->holder;
    const struct writer *writer = &d->write->writer;
    const uint64_t idle_ns = env_now_ns(d->env) - holder->idle_ns;

    if (writer->count > 0 && writer->writes[0].step != WIRE_STEP_NONE)
        return true; /* a step runs, or a COMMIT is not completely proposed */
    if (holder->transaction == 0)
        return holder->reserved_by != 0 && idle_ns < silence_limit_ns(d);
    /* After its idle limit, any write could take the writer from it too. */
    return !holder->is_resumable || idle_ns < holder->idle_limit_ns;
}

void writer_holder_on_rename(struct database *d)
{
    struct writer_holder *holder = &d->write->holder;

    holder->reserved_by = 0;
    if (holder->transaction && holder->of_program && !holder->ending)
        holder->ending = renamed_text;    /* a COMMIT is not interrupted */
    while (!list_empty(&holder->waiting)) /* they look their name up again */
        request_pending_requeue(LIST_ENTRY(holder->waiting.next, struct request_pending, link));
    database_schedule(d);
}

bool writer_holder_expire(struct database *d)
{
    const struct writer_holder *holder = &d->write->holder;
    struct err_text text;

    if (holder->transaction && !holder->ending && !database_gate_has(d, USER_CLIENT)) {
        env_log_limited(
            d->env, &d->node->write->clients.log_limit, ENV_LOG_INFO, "store",
            "a transaction loses the writer, because other databases wait (-db-max-open); %s",
            holder_text(d, &text));
        if (holder->is_concurrent)
            writer_holder_suspend(d);
        else
            limit_exceeded(d, closed_text);
    }
    return holder->ending != NULL;
}

static void timer_fired(struct env_timer *t)
{
    struct database *d = t->ctx;

    database_schedule(d); /* after the requests that have arrived in this turn */
}

void writer_holder_init(struct database *d)
{
    list_init(&d->write->holder.steps);
    list_init(&d->write->holder.waiting);
    list_init(&d->write->holder.blocked);
    env_timer_init(&d->write->holder.review_timer, d->env, concurrent_review_timer_fired, d);
    env_timer_init(&d->write->holder.timer, d->env, timer_fired, d);
}
