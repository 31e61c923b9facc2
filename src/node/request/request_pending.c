/* request_pending.c — requests without a reply yet. Each request is in exactly one queue or one
 * lane, has one timer, and gets at most one reply. Other modules refer to it by ticket, never by
 * pointer. */
#include "request_module_int.h"

#include <rq/env_watch.h>

enum {
    TABLE_FIRST_CAP = 256,
    OUT_KEEP_BYTES = 256, /* a free slot keeps so much memory for the next result */
};

static int table_grow(struct request_table *t)
{
    uint32_t cap = t->cap ? t->cap * 2 : TABLE_FIRST_CAP;
    struct request_pending **slots =
        mem_realloc(t->slots, mem_array_bytes(cap, sizeof(struct request_pending *)));

    ASSERT(t->free_count == 0 && t->live_count == t->cap);
    if (!slots)
        return ERR_NOMEM;
    t->slots = slots;
    uint32_t *free_slots = mem_realloc(t->free_slots, mem_array_bytes(cap, sizeof(uint32_t)));
    if (!free_slots)
        return ERR_NOMEM;
    t->free_slots = free_slots;
    for (uint32_t i = cap; i > t->cap; i--) {
        slots[i - 1] = NULL;
        free_slots[t->free_count++] = i - 1;
    }
    t->cap = cap;
    return 0;
}

void request_table_fini(struct request_table *t)
{
    ASSERT(t->live_count + t->free_count == t->cap);
    for (uint32_t i = 0; i < t->cap; i++) {
        if (t->slots[i]) {
            buf_fini(&t->slots[i]->out);
            buf_fini(&t->slots[i]->cost.calls.records);
        }
        mem_free(t->slots[i]);
    }
    mem_free(t->slots);
    mem_free(t->free_slots);
}

struct request_pending *request_pending_after(const struct node *n,
                                              const struct request_pending *req)
{
    const struct request_table *t = &n->request->table;

    /* Free slots are used again before new ones, so those that were never used are at the end. */
    for (uint32_t i = req ? req->slot + 1 : 0; i < t->cap && t->slots[i]; i++)
        if (t->slots[i]->state != REQUEST_FREE)
            return t->slots[i];
    return NULL;
}

void request_pending_requeue(struct request_pending *req)
{
    list_remove(&req->link);
    list_push_back(&req->node->request->submitted, &req->link);
}

void request_pending_requeue_first(struct request_pending *req)
{
    list_push_front(&req->node->request->submitted, &req->link);
}

void request_pending_resubmit(struct request_pending *req)
{
    request_pending_requeue(req);
    env_turn_schedule(&req->node->turn);
}

void request_pending_resubmit_all(struct list *queue)
{
    while (!list_empty(queue))
        request_pending_resubmit(LIST_ENTRY(queue->next, struct request_pending, link));
}

void request_pending_take_submitted(struct node *n, struct list *out)
{
    for (struct list *l; (l = list_pop_front(&n->request->submitted));)
        list_push_back(out, l);
}

static int apply_timeout_text(uint64_t index, struct err_text *t)
{
    return err_set(t, ERR_TIMEOUT, "index %llu: timeout waiting for fsm",
                   (unsigned long long)index);
}

const char *request_pending_leader_text(const struct node *n, const char *before, const char *after,
                                        struct err_text *t)
{
    const struct wire_member *m = node_member(n, n->view.leader);

    (void)err_set(t, 0, "%s %s: %s", before, m ? m->addr : "leader", after);
    return t->text;
}

void request_pending_wait_for_writer(struct request_pending *req)
{
    const struct node *n = req->node;
    uint64_t now_ns = env_now_ns(n->env), at_ns = now_ns + n->config.apply_timeout_ms * ENV_MS_NS;
    uint64_t busy_ns = req->submitted_ns + n->config.transaction.wait_ms * ENV_MS_NS;

    ASSERT(!req->in_lane);
    if (req->args.forwarded && req->until_ns > now_ns && req->until_ns < at_ns)
        at_ns = req->until_ns;
    if (busy_ns > now_ns && busy_ns < at_ns)
        at_ns = busy_ns;
    req->state = REQUEST_WRITE_QUEUED;
    request_pending_set_timeout(req, at_ns);
}

static const char *read_timeout_text(const struct request_pending *req)
{
    if (req->reader && req->args.forwarded)
        return "timed out: the leader has not finished this read; wait longer with the parameter "
               "timeout";
    if (!req->reader && req->read.place == PLACE_LONG)
        return "timed out: other long queries are running; try again later, or wait longer with "
               "the parameter timeout";
    return "timed out waiting for a database connection";
}

static void timed_out(struct env_timer *timer)
{
    struct request_pending *req = timer->ctx;
    struct node *n = req->node;
    struct err_text t;
    int rc = ERR_TIMEOUT;

    ASSERT(req->client < CLIENT_ANSWERED);
    ASSERT(req->state != REQUEST_FREE);
    if (req->client == CLIENT_READING_PART) {
        request_pending_fail(req, rc, "the client did not read the result");
        return;
    }
    if (req->read.awaits_overrun) {
        request_pending_abort(req, ERR_SQL, "query " QUOTA_TIMEOUT_TEXT);
        return;
    }
    if (req->read_index.limits_catch_up) {
        req->read_index.is_left_to_leader = true;
        list_remove(&req->link);
        n->events->dispatch(req);
        return;
    }
    if (req->state == REQUEST_LEADER_INDEX)
        n->events->leader_index_timed_out(n);
    switch (req->state) {
    case REQUEST_CONFIRM:
    case REQUEST_INDEX:
        rc = apply_timeout_text(req->read_index.awaited, &t);
        break;
    case REQUEST_LEADER_INDEX:
    case REQUEST_RETRY:
        if (n->view.leader == 0)
            rc = err_set(&t, ERR_NO_LEADER, "%s", err_text_of(ERR_NO_LEADER));
        else
            (void)request_pending_leader_text(
                n, req->state == REQUEST_LEADER_INDEX ? "read tcp" : "dial tcp", "i/o timeout", &t);
        break;
    case REQUEST_LEASE:
        n->events->dispatch(req);
        return;
    case REQUEST_OPEN:
        rc = err_set(&t, ERR_FULL, "timed out waiting for the database to be opened");
        break;
    case REQUEST_FORWARD:
        req->node->counters.asks_timed_out++;
        (void)request_pending_leader_text(n, "read tcp", "i/o timeout", &t);
        break;
    case REQUEST_WRITE_QUEUED:
        rc = n->events->write_timed_out(req, &t);
        if (rc == 0)
            return;
        break;
    case REQUEST_CLASSIFY:
    case REQUEST_READ:
    case REQUEST_PAUSED:
        (void)err_set(&t, rc, "%s", read_timeout_text(req));
        break;
    case REQUEST_EXECUTE:
    case REQUEST_HTTP:
    case REQUEST_FREE:
    case REQUEST_SUBMITTED:
    case REQUEST_PROPOSED:
        (void)err_set(&t, rc, "timed out; the outcome of a write is unknown");
        break;
    }
    if (rc == ERR_BUSY)
        request_pending_abort(req, rc, t.text);
    else
        request_pending_fail(req, rc, t.text);
}

void request_pending_set_timeout(struct request_pending *req, uint64_t at_ns)
{
    ASSERT(req->state != REQUEST_FREE);
    env_timer_arm_at(&req->timer, at_ns);
}

void request_pending_clear_timeout(struct request_pending *req)
{
    if (req->parts_end_ns)
        request_pending_set_timeout(req, req->parts_end_ns);
    else if (req->args.forwarded && req->state != REQUEST_EXECUTE && req->state != REQUEST_PROPOSED)
        /* The timeout is later than that of the other node, so that the client gets the error text
         * of that node. Only that node limits a write. */
        request_pending_set_timeout(req, req->until_ns + ENV_S_NS);
    else
        env_timer_disarm(&req->timer);
}

void request_pending_phases(const struct request_pending *req, uint64_t applied_ns,
                            struct wire_phases *p)
{
    const struct node *n = req->node;

    ASSERT(req->submitted_ns <= req->proposed_ns && req->proposed_ns <= req->committed_ns);
    p->queue_ns = req->proposed_ns - req->submitted_ns;
    p->quorum_ns = req->committed_ns - req->proposed_ns;
    p->apply_ns = applied_ns - req->committed_ns;
    if (req->args.f.encode_options & n->config.codec->phases_option)
        p->sync_ns = latency_sync_ns(n, req->index);
}

/* Returns a cleared request, or NULL. A slot keeps its struct and its buffers for the next
 * request. The new generation makes the tickets of earlier requests invalid. */
static struct request_pending *slot_alloc(struct node *n)
{
    struct request_table *t = &n->request->table;
    if (t->free_count == 0 && table_grow(t))
        return NULL;
    uint32_t slot = t->free_slots[t->free_count - 1];
    struct request_pending *req = t->slots[slot];
    uint32_t generation = req ? req->generation + 1 : 1;
    struct buf out = req ? req->out : (struct buf){0};
    struct buf calls = req ? req->cost.calls.records : (struct buf){0};
    if (!req)
        req = mem_alloc(sizeof(*req));
    if (!req)
        return NULL;
    t->slots[slot] = req;
    t->free_count--;
    memset(req, 0, offsetof(struct request_pending, why) + 1);
    req->out = out;
    req->cost.calls.records = calls;
    req->slot = slot;
    req->generation = generation;
    req->node = n;
    return req;
}

/* Moves *text to `at`, and returns the end of the copy. */
static uint8_t *text_move(struct slice *text, uint8_t *at)
{
    if (text->len > 0)
        text->data = memcpy(at, text->data, text->len);
    return at + text->len;
}

/* The request outlives the memory of its caller. request_pending_free wipes the copy. */
static int credentials_copy(struct request_pending *req)
{
    struct wire_forward *f = &req->args.f;

    if (f->user.len == 0 || f->user.len > WIRE_USER_MAX || f->password.len > WIRE_PASSWORD_MAX)
        f->user = f->password = slice_of(NULL, 0); /* no credentials */
    if (f->user.len + f->privileges.len == 0)
        return 0;
    req->credentials = mem_alloc(f->user.len + f->password.len + f->privileges.len);
    if (!req->credentials)
        return ERR_NOMEM;
    (void)text_move(&f->privileges, text_move(&f->password, text_move(&f->user, req->credentials)));
    return 0;
}

/* Copies the name of the database into the request. `default` and a change of the catalog need no
 * lookup, so they are bound at once. */
static void database_copy(struct request_pending *req)
{
    struct slice *name = &req->args.f.database;

    if (name->len == 0 || slice_equal_str(*name, WIRE_DEFAULT_DATABASE) ||
        request_command(req) == WIRE_CMD_CATALOG) {
        *name = slice_of(NULL, 0);
        req->args.f.database_id = 0;
        req->database = req->node->default_db;
        return;
    }
    ASSERT(wire_database_name_is_valid(*name));
    name->data = memcpy(req->database_name, name->data, name->len);
    req->database_name[name->len] = '\0';
}

/* Allocates the payload within the memory budget of its database. The budget never refuses a chunk:
 * a load limits its own chunks, and a refusal would waste its work. */
static struct log_entry *payload_new(const struct node *n, const struct wire_forward *f)
{
    enum { UNCOUNTED_BYTES = 512 }; /* less than the request's own struct */

    if (f->payload.len <= UNCOUNTED_BYTES)
        return entry_cache_new_entry(f->payload.len);
    const bool is_chunk = f->kind == WIRE_LOAD && f->payload.len <= 2 * LIMIT_LOAD_CHUNK_BYTES;
    const struct mem_scope outer =
        request_memory_enter(n, f->database, is_chunk ? MEM_COUNTED : MEM_LIMITED);
    struct log_entry *e = entry_cache_new_entry(f->payload.len);
    (void)mem_leave(outer);
    return e;
}

struct request_pending *request_pending_new(struct node *n, const struct node_request *r,
                                            node_reply_fn *reply, void *ctx, int *rc)
{
    struct request_table *t = &n->request->table;

    *rc = ERR_FULL;
    /* Clients must not make a probe or a renewal fail. The limit of connections bounds those. */
    if (!r->health && r->f.kind != WIRE_LEASE &&
        (t->live_count >= n->config.limits.pending_count ||
         t->live_bytes + r->f.payload.len > n->config.limits.pending_bytes))
        return NULL;
    *rc = ERR_NOMEM;
    struct log_entry *payload = payload_new(n, &r->f);
    struct request_pending *req = payload ? slot_alloc(n) : NULL;
    if (!req) {
        entry_cache_unref(payload);
        return NULL;
    }
    memcpy(payload->payload, r->f.payload.data, r->f.payload.len);
    list_init(&req->link);
    req->reply = reply;
    req->ctx = ctx;
    req->payload = payload;
    req->out.max_bytes = r->f.kind == WIRE_HTTP ? HTTP_RESULT_BYTES : n->config.limits.result_bytes;
    req->args = *r;
    req->args.f.payload.data = payload->payload;
    database_copy(req);
    request_calls_init(req);
    if (r->f.step != WIRE_STEP_NONE) /* the replies within a transaction have no parts */
        req->args.f.in_parts = false;
    /* One more attempt than the client requested: the first can fail on an old connection
     * (reference/http-api.md, "Forwarding and redirection to the leader"). */
    req->forward.attempts_left = r->retries + 1;
    req->submitted_ns = env_now_ns(n->env);
    req->until_ns = req->submitted_ns + req->args.f.timeout_ms * ENV_MS_NS;
    env_timer_init(&req->timer, n->env, timed_out, req);
    env_timer_arm_at(&req->timer, req->until_ns);
    if (!env_timer_armed(&n->request->stall.timer) && n->phase == NODE_OPEN)
        env_timer_arm(&n->request->stall.timer, ENV_STALL_CHECK_MS * ENV_MS_NS);
    t->live_count++;
    t->live_bytes += payload->len;
    req->state = REQUEST_SUBMITTED;
    *rc = credentials_copy(req);
    if (*rc == 0)
        return req;
    request_pending_free(req);
    return NULL;
}

int node_submit(struct node *n, const struct node_request *r, node_reply_fn *reply, void *ctx,
                uint64_t *ticket)
{
    int rc;

    ASSERT(reply);
    if (n->phase != NODE_OPEN)
        return ERR_NOT_OPEN;
    if (r->f.payload.len > LIMIT_ENTRY_BYTES)
        return ERR_TOO_BIG;
    struct request_pending *req = request_pending_new(n, r, reply, ctx, &rc);
    if (!req)
        return rc;
    if (req->args.f.level == WIRE_LEVEL_AUTO)
        req->args.f.level = n->view.am_voter ? WIRE_LEVEL_WEAK : WIRE_LEVEL_NONE;
    list_push_back(&n->request->submitted, &req->link);
    env_turn_schedule(&n->turn);
    if (ticket)
        *ticket = request_pending_ticket(req);
    return 0;
}

struct request_pending *request_pending_find(struct node *n, uint64_t ticket)
{
    uint64_t slot = (ticket & UINT32_MAX) - 1;
    if (slot >= n->request->table.cap || !n->request->table.slots[slot])
        return NULL;
    struct request_pending *req = n->request->table.slots[slot];
    return req->state != REQUEST_FREE && req->generation == ticket >> 32 ? req : NULL;
}

void request_pending_unbind(struct request_pending *req)
{
    if (!req->database || !req->database->is_pooled)
        return;
    ASSERT(!req->reader && !req->backup);
    database_gate_leave(req->database, USER_CLIENT);
    req->database = NULL;
}

void request_pending_free(struct request_pending *req)
{
    struct node *n = req->node;

    ASSERT(!req->reader && !req->backup && !req->replying);
    ASSERT(n->request->table.live_count > 0 && n->request->table.live_bytes >= req->payload->len);
    ASSERT(req->state != REQUEST_FREE);
    ASSERT(!req->in_lane);
    env_timer_disarm(&req->timer);
    list_remove(&req->link);
    request_calls_count(req, 0);
    request_pending_unbind(req);
    if (req->quota.counted)
        request_quota_release(req);
    if (req->sink)
        n->config.codec->sink_free(req->sink);
    req->sink = NULL;
    buf_reset(&req->out, OUT_KEEP_BYTES);
    n->request->table.live_bytes -= req->payload->len;
    n->request->table.live_count--;
    entry_cache_unref(req->marker);
    entry_cache_unref(req->payload);
    req->payload = NULL;
    if (req->credentials)
        mem_wipe(req->credentials, req->args.f.user.len + req->args.f.password.len);
    mem_free(req->credentials);
    req->state = REQUEST_FREE;
    n->request->table.free_slots[n->request->table.free_count++] = req->slot;
}

/* Frees the request, now or when its job has ended. */
static void release(struct request_pending *req)
{
    ASSERT(req->state != REQUEST_FREE);
    env_timer_disarm(&req->timer);
    if (req->in_lane) {
        req->client = CLIENT_GONE; /* done() of the job frees it */
        atomic_store_explicit(&req->canceled, true, memory_order_relaxed);
    } else if (req->release) {
        req->release(req);
    } else {
        request_pending_free(req);
    }
}

/* Calls the reply function, and tells it the id of the database that the name was resolved to. */
static void reply_call(struct request_pending *req, const struct node_answer *a)
{
    struct node_answer named;

    if (req->database && req->database->id != a->database_id) {
        named = *a;
        named.database_id = req->database->id;
        a = &named;
    }
    req->reply(req->ctx, a);
}

/* Returns the end of an error text, which tells the client the outcome. */
static const char *consequence_text(const struct request_pending *req, const struct node_answer *a)
{
    /* Only the lookup of the database has failed. Without the addition, a client would take these
 * errors for an unknown outcome of its write. */
    if (req->args.finds && a->rc != ERR_NO_DATABASE && a->rc != ERR_NO_LEADER &&
        a->rc != ERR_NOT_READY && a->rc != ERR_NOT_OPEN)
        return "; the request was not executed";
    if (a->outcome == WIRE_OUTCOME_EXECUTED)
        return "; the write is committed";
    if (a->outcome != WIRE_OUTCOME_ROLLED_BACK)
        return ""; /* clients of rqlite compare these texts */
    if (a->rc == ERR_ABORTED)
        return "; nothing was changed: repeat the transaction";
    return "; nothing was changed";
}

NOINLINE static void error_reply(struct request_pending *req, struct node_answer a)
{
    const char *consequence = consequence_text(req, &a);
    struct err_text text;

    if (req->database && database_slot_is_dropped(req->database->slot)) {
        a.rc = ERR_NO_DATABASE;
        a.reason = "the database was dropped";
    }
    if (!a.reason || !a.reason[0])
        a.reason = err_text_of(a.rc);
    (void)err_set(&text, 0, "%.*s%s", (int)(sizeof(text.text) - 1 - strlen(consequence)), a.reason,
                  consequence);
    a.text = text.text;
    reply_call(req, &a);
}

/* Returns true if neither the client nor a limit of its database has caused the error. The node that
 * has the client counts it, whatever the HTTP status is. */
NOINLINE static bool is_fault_of_cluster(const struct request_pending *req, int rc)
{
    enum { FAIR_TIMEOUT_MS = 500 };

    if (req->args.forwarded || req->args.health || req->args.is_optional ||
        req->client != CLIENT_WAITING)
        return false;
    /* Such a request needs one particular member, and member_unreachable reports its absence. */
    if (req->args.f.kind == WIRE_HTTP && rc == ERR_UNREACHABLE)
        return false;
    if (req->args.f.kind == WIRE_LEASE) /* its client repeats it throughout each election */
        return false;
    switch (rc) {
    case ERR_TIMEOUT:
        return req->args.f.timeout_ms >= FAIR_TIMEOUT_MS && req->read.place != PLACE_LONG &&
               req->read_index.awaited <= req->node->view.last_index &&
               req->node->events->is_impaired(req->node);
    case ERR_NOT_READY:
    case ERR_NOSPC: /* like a timeout, these can result from the client's own work */
        return req->node->events->is_impaired(req->node);
    case ERR_NOT_LEADER:
        return !req->args.redirect;
    case ERR_NO_LEADER:
    case ERR_LEADERSHIP_LOST:
    case ERR_REFUSED:
    case ERR_RESET:
    case ERR_UNREACHABLE:
    case ERR_IO:
    case ERR_CORRUPT:
        return true;
    default:
        return false;
    }
}

void request_pending_reply(struct request_pending *req, const struct node_answer *a)
{
    ASSERT(!a->more);
    ASSERT(!req->replying);
    if (a->rc && is_fault_of_cluster(req, a->rc)) {
        req->node->counters.failed.count++;
        req->node->counters.failed.last_rc = a->rc;
    }
    if (!req->in_lane && !req->reader) /* else a statement may still be open */
        request_calls_count(req, a->rc);
    if (req->client < CLIENT_ANSWERED) {
        req->client = CLIENT_ANSWERED;
        if (a->rc)
            error_reply(req, *a);
        else
            reply_call(req, a);
    }
    release(req);
}

/* Returns true if the request is with the writer, in the log, or at another node. */
static bool may_take_effect(const struct request_pending *req)
{
    return request_may_write(req) &&
           ((req->state == REQUEST_EXECUTE && req->in_lane) || req->state == REQUEST_PROPOSED ||
            req->state == REQUEST_HTTP || (req->state == REQUEST_FORWARD && req->forward.conn));
}

void request_pending_fail(struct request_pending *req, int rc, const char *reason)
{
    const enum wire_outcome outcome =
        may_take_effect(req) ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED;

    ASSERT(rc != 0);
    request_pending_reply(req,
                          &(struct node_answer){.rc = rc, .outcome = outcome, .reason = reason});
}

void request_pending_cancel_all(struct list *queue)
{
    for (struct list *l; (l = list_pop_front(queue));)
        request_pending_fail(LIST_ENTRY(l, struct request_pending, link), ERR_CANCELED,
                             "the node is stopping");
}

void request_pending_abort(struct request_pending *req, int rc, const char *reason)
{
    ASSERT(rc != 0 && !may_take_effect(req));
    request_pending_reply(
        req,
        &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_ROLLED_BACK, .reason = reason});
}

void request_pending_reply_and_keep(struct request_pending *req, const struct node_answer *a)
{
    ASSERT(req->state == REQUEST_PAUSED && req->read.keeps_connection);
    ASSERT(req->client == CLIENT_WAITING);
    request_calls_count(req, 0);
    env_timer_disarm(&req->timer);
    req->client = CLIENT_ANSWERED;
    req->replying = true;
    reply_call(req, a);
    req->replying = false;
    buf_reset(&req->out, 0);
    if (req->client == CLIENT_GONE)
        release(req);
}

uint32_t request_pending_append_receipt(struct request_pending *req, const struct buf *receipt)
{
    if (receipt->failed || req->out.failed || buf_len(receipt) == 0)
        return 0;
    if (buf_append_slice(&req->out, buf_slice(receipt)) == 0)
        return (uint32_t)buf_len(receipt);
    buf_truncate(&req->out, buf_len(&req->out)); /* clears the error */
    return 0;
}

void request_pending_interrupt(struct request_pending *req, int rc, const char *text)
{
    ASSERT(req->in_lane);
    req->cancel_rc = rc;
    req->cancel_text = text;
    atomic_store_explicit(&req->canceled, true, memory_order_relaxed);
}

void request_pending_discard(struct request_pending *req)
{
    req->client = CLIENT_GONE;
    if (!req->replying) /* otherwise request_pending_part continues */
        release(req);
}

/* ---- results in parts ------------------------------------------------------------------------ */

/* Arms the timer, but not beyond the limit for all parts together. */
static void arm_within(struct request_pending *req, uint64_t ms)
{
    uint64_t now = env_now_ns(req->node->env);
    uint64_t left_ns = req->parts_end_ns > now ? req->parts_end_ns - now : 0;
    env_timer_arm(&req->timer, ms * ENV_MS_NS < left_ns ? ms * ENV_MS_NS : left_ns);
}

static uint64_t parts_total_ms(const struct request_pending *req)
{
    return req->args.f.kind == WIRE_BACKUP ? LIMIT_BACKUP_TOTAL_MS : LIMIT_PARTS_TOTAL_MS;
}

bool request_pending_part(struct request_pending *req, const struct node_answer *a)
{
    ASSERT(a->more && a->rc == 0);
    ASSERT(req->args.f.in_parts && req->client == CLIENT_WAITING && !req->in_lane);
    if (!req->parts_end_ns)
        req->parts_end_ns = env_now_ns(req->node->env) + parts_total_ms(req) * ENV_MS_NS;
    if (req->args.f.kind == WIRE_BACKUP)
        req->parts_end_ns += (uint64_t)a->body.len * LIMIT_BACKUP_NS_PER_BYTE;
    arm_within(req, LIMIT_PARTS_STALL_MS);
    req->client = CLIENT_READING_PART;
    req->replying = true;
    reply_call(req, a);
    req->replying = false;
    if (req->client == CLIENT_GONE)
        release(req);
    return req->client != CLIENT_GONE;
}

void request_pending_next_part(struct request_pending *req)
{
    ASSERT(req->client == CLIENT_READING_PART);
    req->client = CLIENT_WAITING;
    if (req->database)
        database_touch(req->database);
    arm_within(req, req->args.f.timeout_ms);
}
