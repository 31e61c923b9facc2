/* local.c — passes the calls of connections to the node, as api_pages.c does for HTTP. LOOP. */
#include "local_int.h"

#include <rq/node/identity.h>
#include <rq/util/text.h>

enum { REPORTS_PER_IDLE_TIME = 4 };

/* Another leader checks the credentials of -join-as. */
static struct node_request request_of(const struct node *n, const struct local_database *d,
                                      enum wire_step step, uint64_t transaction)
{
    const struct node_peers_config *peers = &node_config_get(n)->peers;

    return (struct node_request){.f = {.kind = WIRE_PAGES,
                                       .database = slice_str(d->name),
                                       .level = WIRE_LEVEL_LINEARIZABLE,
                                       .timeout_ms = LIMIT_HOLDER_SILENCE_MS,
                                       .user = slice_str(text_or(peers->join_user, "")),
                                       .password = slice_str(text_or(peers->join_password, "")),
                                       .client.program = "librqlite-node",
                                       .session.own = step != WIRE_STEP_NONE,
                                       .step = step,
                                       .transaction = step ? transaction : 0}};
}

/* ---- reports to the leader ------------------------------------------------------------------- */

static void reported(void *ctx, const struct node_answer *a)
{
    (void)ctx, (void)a;
}

/* Sends an UNLOCK, HOLD or RESERVE, and ignores the reply. If the request is lost, a timeout frees the
 * writer (writer_holder.c). ticket: as in node_submit. */
static void report(struct local *l, const struct local_database *d,
                   enum wire_pages_operation operation, uint64_t transaction, uint64_t *ticket)
{
    const struct wire_pages_request q = {.operation = operation, .transaction = transaction};
    struct node_request r = request_of(l->node, d, wire_pages_step(operation), transaction);
    struct buf payload;

    buf_init(&payload, 256);
    wire_pages_request_put(&payload, &q);
    r.f.payload = buf_slice(&payload);
    if (!payload.failed)
        (void)!node_submit(l->node, &r, reported, NULL, ticket);
    buf_fini(&payload);
}

static void hold_timer_arm(struct local *l)
{
    if (!l->node || env_timer_armed(&l->hold_timer))
        return;
    const uint64_t idle_ms = node_config_get(l->node)->transaction.idle_ms;
    const uint64_t ms = idle_ms < LIMIT_HOLDER_SILENCE_MS ? idle_ms : LIMIT_HOLDER_SILENCE_MS;
    env_timer_arm(&l->hold_timer, ms * ENV_MS_NS / REPORTS_PER_IDLE_TIME);
}

static void hold_timer_fired(struct env_timer *t)
{
    struct local *l = t->ctx;

    local_mutex_lock(l);
    for (struct list *at = l->databases.next; at != &l->databases; at = at->next) {
        struct local_database *d = LIST_ENTRY(at, struct local_database, link);
        if (d->held_transaction == 0)
            continue;
        /* Reports that wait for a slow leader must not take the place of the commit. */
        if (!node_is_pending(l->node, d->hold_ticket))
            report(l, d, WIRE_PAGES_HOLD, d->held_transaction, &d->hold_ticket);
        hold_timer_arm(l);
    }
    local_mutex_unlock(l);
}

/* ---- calls ----------------------------------------------------------------------------------- */

/* Stores the result of the call, and wakes the thread of its connection. text: may be NULL. */
static void finish(struct local_conn *c, int rc, enum wire_outcome outcome, const char *text)
{
    struct local *l = c->local;
    struct local_call *call = &c->call;
    const enum wire_pages_operation operation = call->pages.operation;

    call->rc = rc;
    if (rc)
        (void)err_set(&call->why, rc, "%s", text ? text : err_text_of(rc));
    call->outcome = outcome;
    call->epoch = atomic_load(&l->epoch);
    local_mutex_lock(l);
    if (operation == WIRE_PAGES_UNLOCK || (operation == WIRE_PAGES_COMMIT && rc == 0))
        c->database->held_transaction = 0;
    list_remove(&call->link);
    call->done = true;
    local_signal(c);
    local_mutex_unlock(l);
}

static void replied(void *ctx, const struct node_answer *a);

/* Returns true if the call's present request ends by attaching the reader to the node's database. */
static bool attaches(const struct local_call *call)
{
    return call->pages.operation == WIRE_PAGES_SYNC || call->locked;
}

static void submit(struct local_conn *c, enum wire_step step)
{
    struct local_call *call = &c->call;
    struct node_request r = request_of(call->node, c->database, step, call->pages.transaction);

    if (call->creates_database) {
        r.f.kind = WIRE_EXECUTE;
        r.f.database.len = 0;
    } else if (step == WIRE_STEP_NONE) {
        r.f.level = call->level;
        r.f.wait_index = call->wait_index;
    }
    r.f.payload = call->payload;
    r.f.timeout_ms = r.f.linearizable_timeout_ms = c->options.timeout_ns / ENV_MS_NS + 1;
    r.f.repeated = step == WIRE_STEP_COMMIT;
    r.f.begin_index = call->pages.version.index;
    r.waits_while_connected = true;
    r.attaches = attaches(call);
    int rc = node_submit(call->node, &r, replied, c, &call->ticket);
    if (rc)
        finish(c, rc, WIRE_OUTCOME_NOT_EXECUTED, NULL);
}

/* Continues a LOCK with a read that waits for last_index, because the snapshot must have all that the
 * writer has done before. */
static void lock_granted(struct local_conn *c, uint64_t last_index)
{
    local_mutex_lock(c->local);
    ASSERT(c->call.pages.operation == WIRE_PAGES_LOCK);
    ASSERT(!c->call.locked);
    c->call.locked = true;
    c->database->held_transaction = c->call.pages.transaction;
    c->database->hold_ticket = 0;
    local_mutex_unlock(c->local);
    hold_timer_arm(c->local);
    c->call.wait_index = last_index > c->call.wait_index ? last_index : c->call.wait_index;
    submit(c, WIRE_STEP_NONE);
}

static void replied(void *ctx, const struct node_answer *a)
{
    struct local_conn *c = ctx;
    struct local_call *call = &c->call;
    struct wire_pages_reply reply;

    if (a->rc == 0 && call->locked && call->term != node_term(call->node)) {
        finish(c, ERR_NOT_READY, WIRE_OUTCOME_NOT_EXECUTED, "the leader has changed");
    } else if (a->rc == 0 && attaches(call)) {
        call->term = node_term(call->node);
        const bool attached = node_attach(call->node, a->database_id, c->reader, &call->at);
        finish(c, attached ? 0 : ERR_NOT_READY, WIRE_OUTCOME_NOT_EXECUTED,
               "the database of this node is being replaced or repaired");
    } else if (a->rc || !wire_pages_writes(call->pages.operation)) {
        finish(c, a->rc, a->outcome, a->text);
    } else if (wire_pages_reply_get(a->body, WIRE_PAGES_COMMIT, &reply)) {
        finish(c, ERR_RESET, WIRE_OUTCOME_UNKNOWN, "the reply of the leader is malformed");
    } else if (call->pages.operation == WIRE_PAGES_LOCK) {
        lock_granted(c, reply.version.index);
    } else {
        call->at.version = reply.version;
        finish(c, 0, WIRE_OUTCOME_EXECUTED, NULL);
    }
}

static void call_start(struct local_conn *c)
{
    struct local *l = c->local;
    const struct wire_pages_request *q = &c->call.pages;

    c->call.node = l->node;
    if (!l->node) {
        finish(c, ERR_NOT_READY, WIRE_OUTCOME_NOT_EXECUTED, "the node is starting or stopping");
    } else if (q->operation == WIRE_PAGES_UNLOCK) {
        report(l, c->database, WIRE_PAGES_UNLOCK, q->transaction, NULL);
        finish(c, 0, WIRE_OUTCOME_ROLLED_BACK, NULL);
    } else {
        if (q->earlier_transaction)
            report(l, c->database, WIRE_PAGES_UNLOCK, q->earlier_transaction, NULL);
        if (q->operation == WIRE_PAGES_COMMIT && c->call.reserves)
            report(l, c->database, WIRE_PAGES_RESERVE, q->transaction, NULL);
        c->call.term = node_term(l->node);
        submit(c, wire_pages_step(q->operation));
    }
}

void local_poll(struct local *l)
{
    local_mutex_lock(l);
    for (struct list *at; (at = list_pop_front(&l->calls));) {
        struct local_conn *c = LIST_ENTRY(at, struct local_conn, call.link);
        const bool canceled = c->call.canceled && c->call.pages.operation != WIRE_PAGES_UNLOCK;
        local_mutex_unlock(l);
        if (canceled && c->call.node)
            node_abandon(c->call.node, c->call.ticket);
        if (canceled)
            finish(c, ERR_TIMEOUT, WIRE_OUTCOME_UNKNOWN, "the cluster has not answered");
        else
            call_start(c);
        local_mutex_lock(l);
    }
    local_mutex_unlock(l);
}

/* ---- the node -------------------------------------------------------------------------------- */

static void epoch_advance(void *ctx)
{
    atomic_fetch_add(&((struct local *)ctx)->epoch, 1);
}

static void leader_changed(void *ctx)
{
    struct local *l = ctx;

    epoch_advance(l);
    if (l->host.leader_changed)
        l->host.leader_changed(l->host.ctx);
}

static void database_changed(void *ctx, const char *name, uint64_t index)
{
    struct local *l = ctx;

    if (l->host.database_changed)
        l->host.database_changed(l->host.ctx, name, index);
}

struct local *local_create(struct env *e, const struct local_host *host)
{
    struct local *l = mem_zalloc(sizeof(*l));

    ASSERT(host->bundle_pages <= LOCAL_BUNDLE_PAGES);
    if (!l)
        return NULL;
    l->env = e;
    l->host = *host;
    l->host.bundle_pages = host->bundle_pages ? host->bundle_pages : LOCAL_BUNDLE_PAGES;
    l->host.bundle_ns = host->bundle_ns ? host->bundle_ns : 4 * ENV_MS_NS;
    l->observer = (struct node_observer){leader_changed, epoch_advance, database_changed, l};
    env_timer_init(&l->hold_timer, e, hold_timer_fired, l);
    list_init(&l->databases);
    list_init(&l->conns);
    list_init(&l->calls);
    return l;
}

void local_node_set(struct local *l, struct node *n)
{
    if (n == l->node)
        return;
    l->node = n;
    env_timer_disarm(&l->hold_timer);
    epoch_advance(l);
    if (n)
        node_observe(n, &l->observer);
}

void local_stop(struct local *l, const char *reason)
{
    local_mutex_lock(l);
    if (!l->stopped)
        (void)err_set(&l->stop_reason, 0, "the node has stopped: %s", reason);
    l->stopped = true;
    for (struct list *at = l->conns.next; at != &l->conns; at = at->next) {
        struct local_conn *c = LIST_ENTRY(at, struct local_conn, link);
        db_local_detach(c->reader);
        local_signal(c);
    }
    local_mutex_unlock(l);
}

void local_destroy(struct local *l)
{
    ASSERT(!l || list_empty(&l->conns));
    mem_free(l);
}
