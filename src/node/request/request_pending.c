/* request_pending.c — requests without a reply yet. Each request is in exactly one queue or one
 * lane, has one timer, and gets at most one reply. Other modules refer to it by ticket, never by
 * pointer. */
#include "node_int.h"

enum {
    TABLE_FIRST_CAP = 256,
    OUT_KEEP_BYTES = 256, /* a free slot keeps so much memory for the next result */
};

static int table_grow(struct request_table *t)
{
    uint32_t cap = t->cap ? t->cap * 2 : TABLE_FIRST_CAP;
    struct request_pending **slots = mem_realloc(t->slots, cap * sizeof(struct request_pending *));

    ASSERT(t->free_count == 0 && t->live_count == t->cap);
    if (!slots)
        return ERR_NOMEM;
    t->slots = slots;
    uint32_t *free_slots = mem_realloc(t->free_slots, cap * sizeof(uint32_t));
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
    for (uint32_t i = 0; i < t->cap; i++) {
        if (t->slots[i])
            buf_fini(&t->slots[i]->out);
        mem_free(t->slots[i]);
    }
    mem_free(t->slots);
    mem_free(t->free_slots);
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

/* A write waits as long as the writer works for others, because each of them has a limit. Returns 0
 * if it continues to wait, or the error. */
static int writer_wait(struct request_pending *w, struct err_text *t)
{
    const struct node *n = w->node;
    const struct writer *x = &n->request.writer;
    const struct writer_holder *h = &n->request.holder;
    uint64_t now_ns = env_now_ns(n->env), limit_ns = n->config.transaction.wait_ms * ENV_MS_NS;
    bool transactions = h->transaction != 0 || !list_empty((struct list *)&h->waiting);
    bool works = transactions || x->state != WRITER_IDLE || x->unpublished_count > 0 ||
                 n->applied_index < x->barrier_index || n->applied_index < n->view.term_start_index;

    if (transactions && now_ns - w->submitted_ns >= limit_ns)
        return err_set(t, ERR_BUSY,
                       "database is locked: other transactions have used the writer for "
                       "too long (-tx-busy-timeout)");
    if (n->view.role != RAFT_LEADER || n->view.transferring || !works ||
        now_ns - w->submitted_ns >= LIMIT_WRITE_QUEUED_MS * ENV_MS_NS)
        return err_set(t, ERR_TIMEOUT, "timed out enqueuing operation");
    request_pending_wait_for_writer(w);
    return 0;
}

void request_pending_wait_for_writer(struct request_pending *w)
{
    const struct node *n = w->node;
    uint64_t now_ns = env_now_ns(n->env), at_ns = now_ns + n->config.apply_timeout_ms * ENV_MS_NS;
    uint64_t busy_ns = w->submitted_ns + n->config.transaction.wait_ms * ENV_MS_NS;

    if (w->args.forwarded && w->until_ns > now_ns && w->until_ns < at_ns)
        at_ns = w->until_ns;
    w->state = REQUEST_WRITE_QUEUED;
    request_pending_set_timeout(w, busy_ns > now_ns && busy_ns < at_ns ? busy_ns : at_ns);
}

static void timed_out(struct env_timer *timer)
{
    struct request_pending *w = timer->ctx;
    struct node *n = w->node;
    struct err_text t;
    int rc = ERR_TIMEOUT;

    ASSERT(w->state != REQUEST_FREE);
    if (w->client == CLIENT_READING_PART) {
        request_pending_fail(w, rc, "the client did not read the result");
        return;
    }
    if (w->state == REQUEST_LEADER_INDEX) {
        n->request.read_index.late =
            true; /* the reply may never arrive: the other reads request again */
        env_turn_schedule(&n->request.turn);
    }
    switch (w->state) {
    case REQUEST_CONFIRM:
    case REQUEST_INDEX:
        rc = apply_timeout_text(w->read_index.awaited, &t);
        break;
    case REQUEST_LEADER_INDEX:
    case REQUEST_RETRY:
        if (n->view.leader == 0)
            rc = err_set(&t, ERR_NO_LEADER, "%s", err_text_of(ERR_NO_LEADER));
        else
            (void)request_pending_leader_text(
                n, w->state == REQUEST_LEADER_INDEX ? "read tcp" : "dial tcp", "i/o timeout", &t);
        break;
    case REQUEST_FORWARD:
        w->node->counters.asks_timed_out++;
        (void)request_pending_leader_text(n, "read tcp", "i/o timeout", &t);
        break;
    case REQUEST_WRITE_QUEUED:
        rc = writer_wait(w, &t);
        if (rc == 0)
            return;
        break;
    case REQUEST_CLASSIFY:
    case REQUEST_READ:
    case REQUEST_PAUSED:
        (void)err_set(&t, rc, "%s",
                      w->read.place == PLACE_LONG && !w->reader
                          ? "timed out: other long queries are running; try again later, or wait "
                            "longer with the parameter timeout"
                          : "timed out waiting for a database connection");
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
        request_pending_abort(w, rc, t.text);
    else
        request_pending_fail(w, rc, t.text);
}

void request_pending_set_timeout(struct request_pending *w, uint64_t at_ns)
{
    ASSERT(w->state != REQUEST_FREE);
    env_timer_arm_at(&w->timer, at_ns);
}

void request_pending_clear_timeout(struct request_pending *w)
{
    if (w->parts_end_ns)
        request_pending_set_timeout(w, w->parts_end_ns);
    else if (w->args.forwarded && w->state != REQUEST_EXECUTE && w->state != REQUEST_PROPOSED)
        /* The timeout is later than that of the other node, so that the client gets the error text
         * of that node. Only that node limits a write. */
        request_pending_set_timeout(w, w->until_ns + ENV_S_NS);
    else
        env_timer_disarm(&w->timer);
}

struct db_limit request_pending_db_limit(const struct request_pending *w)
{
    const struct node *n = w->node;
    uint64_t ns = w->args.f.db_timeout_ns ? w->args.f.db_timeout_ns : n->config.write_timeout_ns;

    return (struct db_limit){.deadline_ns = ns ? env_now_ns(n->env) + ns : 0,
                             .canceled = &w->canceled};
}

void request_pending_phases(const struct request_pending *w, uint64_t applied_ns,
                            struct wire_phases *p)
{
    const struct node *n = w->node;

    ASSERT(w->submitted_ns <= w->proposed_ns && w->proposed_ns <= w->committed_ns);
    p->queue_ns = w->proposed_ns - w->submitted_ns;
    p->quorum_ns = w->committed_ns - w->proposed_ns;
    p->apply_ns = applied_ns - w->committed_ns;
    if (w->args.f.encode_options & n->config.codec->phases_option)
        p->sync_ns = latency_sync_ns(n, w->index);
}

static struct request_pending *slot_alloc(struct node *n)
{
    struct request_table *t = &n->request.table;
    if (t->free_count == 0 && table_grow(t))
        return NULL;
    uint32_t slot = t->free_slots[t->free_count - 1];
    struct request_pending *w = t->slots[slot];
    uint32_t generation = w ? w->generation + 1 : 1;
    struct buf out = w ? w->out : (struct buf){0};
    if (!w)
        w = mem_alloc(sizeof(*w));
    if (!w)
        return NULL;
    t->slots[slot] = w;
    t->free_count--;
    memset(w, 0, offsetof(struct request_pending, why) + 1);
    w->out = out;
    w->slot = slot;
    w->generation = generation;
    w->node = n;
    return w;
}

static int credentials_copy(struct request_pending *w, const struct wire_forward *f)
{
    w->args.f.user = w->args.f.password = slice_of(NULL, 0);
    if (f->user.len == 0 || f->user.len > WIRE_USER_MAX || f->password.len > WIRE_PASSWORD_MAX)
        return 0; /* no credentials */
    w->credentials = mem_alloc(f->user.len + f->password.len);
    if (!w->credentials)
        return ERR_NOMEM;
    memcpy(w->credentials, f->user.data, f->user.len);
    if (f->password.len)
        memcpy(w->credentials + f->user.len, f->password.data, f->password.len);
    w->args.f.user = slice_of(w->credentials, f->user.len);
    w->args.f.password = slice_of(w->credentials + f->user.len, f->password.len);
    return 0;
}

struct request_pending *request_pending_new(struct node *n, const struct node_request *r,
                                            node_reply_fn *reply, void *ctx, int *rc)
{
    struct request_table *t = &n->request.table;

    *rc = ERR_FULL;
    if (t->live_count >= n->config.limits.pending_count ||
        t->live_bytes + r->f.payload.len > n->config.limits.pending_bytes)
        return NULL;
    *rc = ERR_NOMEM;
    struct log_entry *payload = entry_cache_new_entry(r->f.payload.len);
    struct request_pending *w = payload ? slot_alloc(n) : NULL;
    if (!w) {
        entry_cache_unref(payload);
        return NULL;
    }
    memcpy(payload->payload, r->f.payload.data, r->f.payload.len);
    list_init(&w->link);
    w->reply = reply;
    w->ctx = ctx;
    w->payload = payload;
    w->out.max_bytes = r->f.kind == WIRE_HTTP ? HTTP_RESULT_BYTES : n->config.limits.result_bytes;
    w->args = *r;
    w->args.f.payload.data = payload->payload;
    w->args.f.in_parts &= r->f.step == WIRE_STEP_NONE;
    /* One more attempt than the client requested: the first can fail on an old connection
     * (http-api.md §11.4). */
    w->forward.attempts_left = r->retries + 1;
    w->submitted_ns = env_now_ns(n->env);
    w->until_ns = w->submitted_ns + w->args.f.timeout_ms * ENV_MS_NS;
    env_timer_init(&w->timer, n->env, timed_out, w);
    env_timer_arm_at(&w->timer, w->until_ns);
    t->live_count++;
    t->live_bytes += payload->len;
    w->state = REQUEST_SUBMITTED;
    *rc = credentials_copy(w, &r->f);
    if (*rc == 0)
        return w;
    request_pending_free(w);
    return NULL;
}

int node_submit(struct node *n, const struct node_request *r, node_reply_fn *reply, void *ctx,
                uint64_t *ticket)
{
    int rc;

    ASSERT(reply);
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (r->f.payload.len > LIMIT_ENTRY_BYTES)
        return ERR_TOO_BIG;
    struct request_pending *w = request_pending_new(n, r, reply, ctx, &rc);
    if (!w)
        return rc;
    if (w->args.f.level == WIRE_LEVEL_AUTO)
        w->args.f.level = n->view.am_voter ? WIRE_LEVEL_WEAK : WIRE_LEVEL_NONE;
    list_push_back(&n->request.submitted, &w->link);
    env_turn_schedule(&n->request.turn);
    if (ticket)
        *ticket = request_pending_ticket(w);
    return 0;
}

struct request_pending *request_pending_find(struct node *n, uint64_t ticket)
{
    uint64_t slot = (ticket & UINT32_MAX) - 1;
    if (slot >= n->request.table.cap || !n->request.table.slots[slot])
        return NULL;
    struct request_pending *w = n->request.table.slots[slot];
    return w->state != REQUEST_FREE && w->generation == ticket >> 32 ? w : NULL;
}

void request_pending_free(struct request_pending *w)
{
    struct node *n = w->node;

    ASSERT(w->state != REQUEST_FREE);
    ASSERT(!w->in_lane);
    env_timer_disarm(&w->timer);
    list_remove(&w->link);
    if (w->sink)
        n->config.codec->sink_free(w->sink);
    w->sink = NULL;
    buf_reset(&w->out, OUT_KEEP_BYTES);
    n->request.table.live_bytes -= w->payload->len;
    n->request.table.live_count--;
    entry_cache_unref(w->marker);
    entry_cache_unref(w->payload);
    w->payload = NULL;
    if (w->credentials)
        mem_wipe(w->credentials, w->args.f.user.len + w->args.f.password.len);
    mem_free(w->credentials);
    w->state = REQUEST_FREE;
    n->request.table.free_slots[n->request.table.free_count++] = w->slot;
}

/* Frees the request, now or when its job has ended. */
static void release(struct request_pending *w)
{
    ASSERT(w->state != REQUEST_FREE);
    env_timer_disarm(&w->timer);
    if (w->in_lane) {
        w->client = CLIENT_GONE; /* done() of the job frees it */
        atomic_store_explicit(&w->canceled, true, memory_order_relaxed);
    } else if (w->release) {
        w->release(w);
    } else {
        request_pending_free(w);
    }
}

/* The other outcomes add nothing, because clients of rqlite compare those texts. */
NOINLINE static void error_reply(struct request_pending *w, struct node_answer a)
{
    const char *consequence = a.outcome == WIRE_OUTCOME_COMMITTED     ? "; the write is committed"
                              : a.outcome != WIRE_OUTCOME_ROLLED_BACK ? ""
                              : a.rc == ERR_ABORTED
                                  ? "; nothing was changed: repeat the transaction"
                                  : "; nothing was changed";
    struct err_text text;

    if (!a.reason || !a.reason[0])
        a.reason = err_text_of(a.rc);
    (void)err_set(&text, 0, "%.*s%s", (int)(sizeof(text.text) - 1 - strlen(consequence)), a.reason,
                  consequence);
    a.text = text.text;
    w->reply(w->ctx, &a);
}

void request_pending_reply(struct request_pending *w, const struct node_answer *a)
{
    ASSERT(!w->replying);
    if (w->client < CLIENT_ANSWERED) {
        w->client = CLIENT_ANSWERED;
        if (a->rc)
            error_reply(w, *a);
        else
            w->reply(w->ctx, a);
    }
    release(w);
}

/* Returns true if the request is with the writer, in the log, or at another node. */
static bool may_take_effect(const struct request_pending *w)
{
    return request_may_write(w) &&
           ((w->state == REQUEST_EXECUTE && w->in_lane) || w->state == REQUEST_PROPOSED ||
            w->state == REQUEST_HTTP || (w->state == REQUEST_FORWARD && w->forward.conn));
}

void request_pending_fail(struct request_pending *w, int rc, const char *reason)
{
    const enum wire_outcome outcome =
        may_take_effect(w) ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED;

    ASSERT(rc != 0);
    request_pending_reply(w, &(struct node_answer){.rc = rc, .outcome = outcome, .reason = reason});
}

void request_pending_abort(struct request_pending *w, int rc, const char *reason)
{
    ASSERT(rc != 0 && !may_take_effect(w));
    request_pending_reply(
        w, &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_ROLLED_BACK, .reason = reason});
}

void request_pending_reply_and_keep(struct request_pending *w, const struct node_answer *a)
{
    ASSERT(w->client == CLIENT_WAITING);
    env_timer_disarm(&w->timer);
    w->client = CLIENT_ANSWERED;
    w->replying = true;
    w->reply(w->ctx, a);
    w->replying = false;
    buf_reset(&w->out, 0);
    if (w->client == CLIENT_GONE)
        release(w);
}

void request_pending_interrupt(struct request_pending *w, int rc, const char *text)
{
    ASSERT(w->in_lane);
    w->cancel_rc = rc;
    w->cancel_text = text;
    atomic_store_explicit(&w->canceled, true, memory_order_relaxed);
}

void request_pending_discard(struct request_pending *w)
{
    w->client = CLIENT_GONE;
    if (!w->replying) /* otherwise request_pending_part continues */
        release(w);
}

/* ---- results in parts ------------------------------------------------------------------------ */

/* Arms the timer, but not beyond the limit for all parts together. */
static void arm_within(struct request_pending *w, uint64_t ms)
{
    uint64_t now = env_now_ns(w->node->env);
    uint64_t left_ns = w->parts_end_ns > now ? w->parts_end_ns - now : 0;
    env_timer_arm(&w->timer, ms * ENV_MS_NS < left_ns ? ms * ENV_MS_NS : left_ns);
}

static uint64_t parts_total_ms(const struct request_pending *w)
{
    return w->args.f.kind == WIRE_BACKUP ? LIMIT_BACKUP_TOTAL_MS : LIMIT_PARTS_TOTAL_MS;
}

bool request_pending_part(struct request_pending *w, const struct node_answer *a)
{
    ASSERT(a->more && a->rc == 0);
    ASSERT(w->args.f.in_parts && w->client == CLIENT_WAITING && !w->in_lane);
    if (!w->parts_end_ns)
        w->parts_end_ns = env_now_ns(w->node->env) + parts_total_ms(w) * ENV_MS_NS;
    arm_within(w, LIMIT_PARTS_STALL_MS);
    w->client = CLIENT_READING_PART;
    w->replying = true;
    w->reply(w->ctx, a);
    w->replying = false;
    if (w->client == CLIENT_GONE)
        release(w);
    return w->client != CLIENT_GONE;
}

void request_pending_next_part(struct request_pending *w)
{
    ASSERT(w->client == CLIENT_READING_PART);
    w->client = CLIENT_WAITING;
    arm_within(w, w->args.f.timeout_ms);
}
