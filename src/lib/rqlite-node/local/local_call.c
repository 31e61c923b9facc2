/* local_call.c — a connection's requests to the LOOP, and their repetition. This is the transport
 * below rq/client_pages.h within one process. A call ends only when the LOOP has finished with it. */
#include "local_int.h"

#include <rq/util/endian.h>

enum {
    /* The wait before the busy handler is asked: a commit takes time, unlike that of a file. */
    GRACE_MS = 250,
    /* Limits one attempt, because the leader may have stopped unnoticed. Each timeout doubles it. */
    ATTEMPT_MS = 3000,
    VALID_MS = 1000, /* for so long after a reply, a connection may read without asking the node */
    PAUSE_MS = 10,
};

/* ---- waiting --------------------------------------------------------------------------------- */

bool local_wait(struct local_conn *c, bool (*awaited)(const struct local_conn *c),
                uint64_t until_ns)
{
    const struct local_host *host = &c->local->host;

    while (!awaited(c)) {
        if (until_ns != LOCAL_NEVER && local_now_ns(c) >= until_ns)
            return false;
        host->wait(host->ctx, c->condition, until_ns);
    }
    return true;
}

static bool wait_for(struct local_conn *c, bool (*awaited)(const struct local_conn *c), uint64_t ns)
{
    local_mutex_lock(c->local);
    const bool happened = local_wait(c, awaited, local_now_ns(c) + ns);
    local_mutex_unlock(c->local);
    return happened;
}

void local_sleep(struct local_conn *c, uint64_t ns)
{
    ASSERT(c->awaited);
    (void)wait_for(c, c->awaited, ns);
}

int local_wait_busy(struct local_conn *c, bool (*awaited)(const struct local_conn *c),
                    uint64_t until_ns)
{
    bool continues = true;

    if (awaited(c) || local_wait(c, awaited, local_now_ns(c) + GRACE_MS * ENV_MS_NS))
        return 0;
    c->awaited = awaited;
    while (continues && !awaited(c) && local_now_ns(c) < until_ns) {
        local_mutex_unlock(c->local);
        continues = c->options.busy && c->options.busy(c->options.busy_ctx);
        local_mutex_lock(c->local);
    }
    c->awaited = NULL;
    if (awaited(c))
        return 0;
    if (continues)
        return ERR_TIMEOUT;
    return err_set(&c->error, ERR_BUSY, "other transactions have had the writer for too long");
}

static bool has_stopped(const struct local_conn *c)
{
    return c->local->stopped;
}

static bool has_ended(const struct local_conn *c)
{
    return c->call.done || has_stopped(c);
}

static bool has_writer(const struct local_conn *c)
{
    return c->call.locked || has_ended(c);
}

/* ---- one attempt ----------------------------------------------------------------------------- */

static void call_prepare(struct local_conn *c, struct slice payload, enum wire_level level)
{
    c->call = (struct local_call){.payload = payload,
                                  .level = level,
                                  .wait_index = atomic_load(&c->database->committed_index)};
    list_init(&c->call.link);
}

/* Queues the call for the LOOP, which starts or cancels it. Under the mutex, which it releases briefly. */
static void call_post(struct local_conn *c)
{
    struct local *l = c->local;

    if (l->stopped || !list_empty(&c->call.link))
        return;
    list_push_back(&l->calls, &c->call.link);
    local_mutex_unlock(l);
    l->host.wake_loop(l->host.ctx);
    local_mutex_lock(l);
}

/* A reply without a quorum's confirmation does not renew the level weak. */
static void attachment_note(struct local_conn *c, uint64_t began_ns)
{
    const struct local_call *call = &c->call;
    const bool confirmed = call->level == WIRE_LEVEL_LINEARIZABLE && call->at.leads;

    c->reattached |= call->at.is_new;
    c->applied_index = call->wait_index;
    if (c->options.level == LOCAL_LEVEL_NONE ||
        (c->options.level == LOCAL_LEVEL_WEAK && confirmed)) {
        c->epoch = call->epoch;
        c->valid_until_ns = began_ns + VALID_MS * ENV_MS_NS;
    }
}

/* Waits for the first half of a LOCK, and returns as local_wait_busy. The LOOP does not signal its end,
 * which would cost each transaction a switch of threads. */
static int writer_await(struct local_conn *c, uint64_t until_ns)
{
    if (!c->call.pages.only_if_free)
        return local_wait_busy(c, has_writer, until_ns);
    while (!local_wait(c, has_writer, local_now_ns(c) + GRACE_MS * ENV_MS_NS))
        if (local_now_ns(c) >= until_ns)
            return ERR_TIMEOUT;
    return 0;
}

/* Sets the result in c->call. Returns 0, or why it was canceled: ERR_TIMEOUT, ERR_BUSY. */
static int call_attempt(struct local_conn *c, uint64_t limit_ns, bool begins_write)
{
    struct local_call *call = &c->call;
    const uint64_t began_ns = local_now_ns(c);

    local_mutex_lock(c->local);
    call_post(c);
    int rc = 0;
    if (begins_write) {
        rc = writer_await(c, began_ns + limit_ns);
        limit_ns = c->catch_up_ns; /* for the rest of the LOCK */
    }
    if (rc == 0 && !local_wait(c, has_ended, local_now_ns(c) + limit_ns))
        rc = ERR_TIMEOUT;
    if (rc) {
        call->canceled = true;
        call_post(c);
        (void)local_wait(c, has_ended, LOCAL_NEVER);
    }
    if (!call->done) {
        ASSERT(has_stopped(c));
        list_remove(&call->link);
        call->rc = ERR_CANCELED;
        call->why = c->local->stop_reason;
        call->outcome = call->node ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED;
    }
    local_mutex_unlock(c->local);
    if (call->rc == 0 && (call->locked || call->pages.operation == WIRE_PAGES_SYNC))
        attachment_note(c, began_ns);
    return rc;
}

bool local_call_pause(struct local_conn *c)
{
    return wait_for(c, has_stopped, PAUSE_MS * ENV_MS_NS);
}

static int denied(struct local_conn *c)
{
    return err_set(
        &c->error, ERR_DENIED,
        "the leader has refused the user of -join-as, who needs the permissions `pages`, "
        "`query` and `execute` for this database, and `databases` to create one");
}

/* ---- requests without the writer ------------------------------------------------------------- */

/* Repeats a call until it succeeds, is refused, or times out. q: the request in the payload; NULL if the
 * payload creates the database. */
static int call_repeat(struct local_conn *c, const struct wire_pages_request *q,
                       const struct buf *payload, enum wire_level level)
{
    const uint64_t until_ns = local_now_ns(c) + c->options.timeout_ns;
    const struct local_call *call = &c->call;

    if (payload->failed)
        return err_set(&c->error, ERR_NOMEM, "out of memory");
    for (uint64_t left_ns = c->options.timeout_ns;;) {
        call_prepare(c, buf_slice(payload), level);
        if (q)
            c->call.pages.operation = q->operation;
        else
            c->call.creates_database = true;
        (void)call_attempt(c, left_ns, false);
        if (call->rc == 0 || call->rc == ERR_EXISTS)
            return 0;
        c->error = call->why;
        if (call->rc == ERR_DENIED)
            return denied(c);
        if (call->rc == ERR_NO_DATABASE || call->rc == ERR_NOT_RESTORED || call->rc == ERR_NOSPC ||
            call->rc == ERR_INVALID)
            return call->rc;
        const bool stopped = local_call_pause(c);
        const uint64_t now_ns = local_now_ns(c);
        if (stopped || now_ns >= until_ns)
            return ERR_UNREACHABLE;
        left_ns = until_ns - now_ns;
    }
}

static int pages_call(struct local_conn *c, const struct wire_pages_request *q,
                      enum wire_level level)
{
    struct buf payload;

    buf_init(&payload, 256);
    wire_pages_request_put(&payload, q);
    (void)buf_append_slice(&payload, q->list);
    int rc = call_repeat(c, q, &payload, level);
    buf_fini(&payload);
    return rc;
}

int local_call_sync(struct local_conn *c, enum wire_level level)
{
    return pages_call(c, &(struct wire_pages_request){.operation = WIRE_PAGES_SYNC}, level);
}

void local_call_read(struct local_conn *c, uint32_t number)
{
    uint8_t list[4];
    const struct wire_pages_request q = {
        .operation = WIRE_PAGES_READ, .version = c->call.at.version, .list = {list, sizeof(list)}};

    put_u32(list, number);
    (void)pages_call(c, &q, WIRE_LEVEL_NONE);
}

int local_call_create(struct local_conn *c)
{
    const struct wire_catalog_change change = {.operation = WIRE_CATALOG_CREATE,
                                               .name = slice_str(c->database->name)};
    struct buf payload;

    buf_init(&payload, 1024);
    int rc = wire_cmd_catalog(&payload, &change);
    ASSERT(rc == payload.failed);
    rc = call_repeat(c, NULL, &payload, WIRE_LEVEL_LINEARIZABLE);
    buf_fini(&payload);
    return rc;
}

/* ---- the operations of struct client_pages --------------------------------------------------------- */

/* Passes the successful call to the struct client_pages. That caches no pages here, and only needs to know
 * whether a LOCK has found any change. So page 1 stands for all changed pages. */
static int success_pass(struct local_conn *c)
{
    static const uint8_t page_one[4] = {1};
    const struct wire_version *known = &c->call.pages.version;
    const struct node_attachment *at = &c->call.at;
    const bool has_changed = at->version.index != known->index &&
                             (at->changed_index > known->index || at->version.sum != known->sum);
    struct wire_pages_reply reply = {.version = at->version, .list = slice_str("")};

    if (c->call.locked && has_changed)
        reply.list = slice_of(page_one, sizeof(page_one));
    return client_pages_attempt_succeeded(c->database->remote, local_now_ns(c), &reply);
}

static int failure_pass(struct local_conn *c, bool begins_write)
{
    const struct local_call *call = &c->call;
    enum wire_pages_result result = wire_pages_result_of(call->rc);

    /* The busy handler limits a wait behind other clients. */
    if (begins_write && !call->pages.only_if_free && call->canceled && !call->locked)
        result = WIRE_PAGES_WRITER_BUSY;
    return client_pages_attempt_failed(c->database->remote, local_now_ns(c), result, call->outcome,
                                       call->why.text);
}

/* Like local_call_run, but it does not free the writer after an error. */
static int operation_run(struct local_conn *c, int rc, enum local_run how)
{
    struct client_pages *r = c->database->remote;
    const uint64_t timeout_ns = c->options.timeout_ns;
    const bool confirms = c->options.level == LOCAL_LEVEL_LINEARIZABLE;

    for (uint64_t limit_ns = ATTEMPT_MS * ENV_MS_NS; rc == CLIENT_PAGES_PENDING;) {
        const struct client_pages_request *request = client_pages_request(r);
        const bool begins_write = request->begins_write && how != LOCAL_RUN_RESERVED;
        if (request->delay_ns)
            (void)wait_for(c, has_stopped, request->delay_ns);
        call_prepare(c, request->body, confirms ? WIRE_LEVEL_LINEARIZABLE : WIRE_LEVEL_NONE);
        c->call.reserves = how == LOCAL_RUN_RESERVES;
        if (wire_pages_request_get(request->body, &c->call.pages))
            UNREACHABLE();
        limit_ns = limit_ns < timeout_ns ? limit_ns : timeout_ns;
        rc = call_attempt(c, limit_ns + request->work_ns, begins_write);
        if (rc == ERR_BUSY)
            return rc;
        if (begins_write && c->call.locked && c->call.rc)
            return err_set(&c->error, ERR_NOT_READY, "%s", c->call.why.text);
        if (rc == ERR_TIMEOUT)
            limit_ns *= 2;
        const bool node_has_stopped = !c->call.done;
        const bool may_repeat = !node_has_stopped && how != LOCAL_RUN_RESERVED;
        client_pages_timeout_set(r, may_repeat ? timeout_ns : 0);
        rc = c->call.rc ? failure_pass(c, begins_write) : success_pass(c);
    }
    if (rc == ERR_DENIED)
        return denied(c);
    return rc ? err_set(&c->error, rc, "%s", client_pages_error(r)) : 0;
}

void local_call_unlock(struct local_conn *c)
{
    (void)operation_run(c, client_pages_end(c->database->remote, local_now_ns(c)), LOCAL_RUN_PLAIN);
}

int local_call_run(struct local_conn *c, int rc, enum local_run how)
{
    rc = operation_run(c, rc, how);
    if (rc)
        local_call_unlock(c);
    return rc;
}
