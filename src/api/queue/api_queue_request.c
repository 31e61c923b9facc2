/* api_queue_request.c — POST /db/execute?queue (reference/http-api.md, "Queued writes"). Parses the
 * body first, so that nothing invalid gets into the queue; then adds the request, and responds at once
 * or, with
 * `wait`, when the batch is complete. If the queue is full, the request waits for space, at most
 * for its `timeout`. Called by api_db_execute, and by api.c to create and stop the queue. */
#include "api_choice.h"
#include "api_queue.h"

#include <rq/json/fields.h>
#include <rq/node/identity.h>
#include <rq/node/leader.h>
#include <rq/util/text.h>

struct queue_wait {   /* a request without a response */
    struct api_op op; /* must be the first field */
    struct api_queued *queued;
    struct list link; /* in blocked, or in waiting */
    struct env_timer timer;
    bool blocked;      /* not in the queue yet */
    uint64_t sequence; /* number in the queue */
    struct api_queue_entry entry;
};

static const char queue_full[] = "write queue is full";

/* ---- responses ------------------------------------------------------------------------------- */

struct envelope {
    struct api_queue_result result;
    bool own_fault;    /* see api_db_reply_own_fault */
    uint64_t sequence; /* unless the request has failed as a whole */
};

static void envelope_reply(struct api_request *r, struct envelope v)
{
    const bool has_failed = v.result.failure.rc != 0;
    struct buf *text = &r->conn->text;
    struct json_writer w;
    buf_reset(text, 4096);
    json_writer_init(&w, text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&w);
    json_key_str(&w, "results");
    if (!has_failed)
        api_queue_result_write(&w, &v.result, r->params.error_options);
    else if (!v.own_fault)
        api_error_results_put(r, &w, v.result.error, false);
    else
        json_raw(&w, slice_str("[]"));
    if (has_failed)
        json_put_slice(&w, "error", v.result.error);
    if (api_params_has(&r->params, API_FLAG_TIMINGS))
        json_put_seconds(&w, "time", env_now_ns(r->conn->api->env) - r->started_ns);
    if (!has_failed)
        json_put_u64(&w, "sequence_number", v.sequence);
    json_object_end(&w);
    if (text->failed) /* status 503 would promise that the request is not in the queue */
        api_reply_abort(r, err_text_of(text->failed));
    else
        api_reply(r, &(struct api_reply){.status = 200,
                                         .failure = v.result.failure,
                                         .content_type = API_TYPE_JSON,
                                         .parts = {buf_slice(text)}});
}

static void sql_refuse(struct api_request *r, const char *text, bool own_fault)
{
    envelope_reply(
        r, (struct envelope){.result = {.failure = wire_refusal(ERR_SQL), .error = slice_str(text)},
                             .own_fault = own_fault});
}

static void refusal_reply(struct api_request *r, int rc)
{
    api_refuse(r, rc, rc == ERR_FULL ? queue_full : NULL);
}

/* ---- waiting --------------------------------------------------------------------------------- */

/* Ends the wait. Returns its request, or NULL if the client has disconnected. */
static struct api_request *wait_end(struct queue_wait *w)
{
    struct api_request *r = api_op_end(&w->op);
    w->queued->blocked_count -= w->blocked;
    list_remove(&w->link);
    env_timer_disarm(&w->timer);
    mem_free(w);
    return r;
}

static void wait_disconnected(struct api_op *op)
{
    (void)wait_end((struct queue_wait *)(void *)op);
}

static void wait_timed_out(struct env_timer *t)
{
    struct queue_wait *w = t->ctx;
    struct api *a = w->queued->api;
    bool blocked = w->blocked;
    struct api_request *r = wait_end(w);
    ASSERT(r != NULL);
    if (blocked) {
        refusal_reply(r, ERR_FULL);
    } else {
        a->counters[API_COUNT_QUEUED_WAIT_TIMEOUT]++;
        api_reply_error(r, 408, (struct wire_failure){ERR_TIMEOUT, WIRE_OUTCOME_UNKNOWN},
                        "queue wait timeout");
    }
}

static struct queue_wait *wait_begin(struct api_queued *d, struct api_request *r,
                                     const struct api_queue_entry *entry)
{
    struct queue_wait *w = api_op_begin(r, sizeof(*w));
    if (!w)
        return NULL;
    w->op.disconnected = wait_disconnected;
    w->queued = d;
    w->entry = *entry;
    list_init(&w->link);
    env_timer_init(&w->timer, d->api->env, wait_timed_out, w);
    env_timer_arm(&w->timer, api_params_timeout_ms(&r->params) * ENV_MS_NS);
    return w;
}

/* ---- adding requests ------------------------------------------------------------------------- */

static void wait_for_batch(struct queue_wait *w, uint64_t sequence)
{
    struct api_queued *d = w->queued;
    d->blocked_count -= w->blocked;
    w->blocked = false;
    w->sequence = sequence;
    list_remove(&w->link);
    list_push_back(&d->waiting, &w->link);
}

/* The queues of the databases other than `default` share one limit. A queue that stays below its
 * equal part of that limit is never refused. */
static bool exceeds_share(const struct api_queued *d, size_t len)
{
    const struct api *a = d->api;
    size_t total = 0;
    if (d->database_id == 0 ||
        d->queue.bytes + d->queue.taken_bytes + len <= a->limits.queue_bytes / API_QUEUES_MAX)
        return false;
    for (struct list *l = a->queued->link.next; l != &a->databases.queues; l = l->next)
        total += api_queued_of(l)->queue.bytes + api_queued_of(l)->queue.taken_bytes;
    return total > a->limits.queue_bytes;
}

/* Adds a request; the queue has space. w: NULL unless the request was blocked or waits for its
 * batch. */
static void request_add(struct api_queued *d, struct api_request *r, struct queue_wait *w,
                        const struct api_queue_entry *entry)
{
    struct api *a = d->api;
    uint64_t sequence = 0;
    const struct mem_scope outer =
        mem_enter(node_memory_account(a->node, d->database_id, NODE_MEMORY_INPUT), MEM_STRICT);
    int rc;
    if (exceeds_share(d, entry->payload.len))
        rc = ERR_FULL;
    else
        rc = api_queue_add(&d->queue, entry, env_now_ns(a->env), &sequence);
    (void)mem_leave(outer);
    if (rc == 0) {
        a->counters[API_COUNT_QUEUED_STMTS_RX] += entry->statement_count;
        a->counters[API_COUNT_QUEUE_OBJECTS_RX] += entry->statement_count;
        api_queue_flush_schedule(d);
        if (api_params_has(&r->params, API_FLAG_WAIT)) {
            wait_for_batch(w, sequence);
            return;
        }
    }
    if (w)
        (void)wait_end(w);
    if (rc == 0)
        envelope_reply(r, (struct envelope){.sequence = sequence});
    else
        refusal_reply(r, rc);
}

static void request_enter(struct api_queued *d, struct api_request *r,
                          const struct api_queue_entry *entry)
{
    const bool has_room =
        list_empty(&d->blocked) && api_queue_has_room(&d->queue, buf_len(&r->conn->payload));

    if (has_room && !api_params_has(&r->params, API_FLAG_WAIT)) {
        request_add(d, r, NULL, entry);
        return;
    }
    if (!has_room && d->blocked_count >= d->api->limits.queue_blocked_count) {
        refusal_reply(r, ERR_FULL);
        return;
    }
    struct queue_wait *w = wait_begin(d, r, entry);
    if (!w)
        return;
    if (has_room) {
        request_add(d, r, w, entry);
        return;
    }
    w->blocked = true; /* the payload stays in the buffer of the connection */
    d->blocked_count++;
    list_push_back(&d->blocked, &w->link);
}

/* Called by api_queue_flush.c: adds blocked requests in the order of their arrival. */
static void queue_room(struct api_queued *d)
{
    while (!list_empty(&d->blocked)) {
        struct queue_wait *w = LIST_ENTRY(d->blocked.next, struct queue_wait, link);
        struct api_request *r = &w->op.conn->request;
        if (!api_queue_has_room(&d->queue, buf_len(&r->conn->payload)))
            return;
        request_add(d, r, w, &w->entry);
    }
}

/* Called by api_queue_flush.c for each request, in the order of their numbers. */
static bool queue_ended(struct api_queued *d, uint64_t sequence,
                        const struct api_queue_result *result)
{
    if (list_empty(&d->waiting))
        return false;
    struct queue_wait *w = LIST_ENTRY(d->waiting.next, struct queue_wait, link);
    ASSERT(w->sequence >= sequence);
    if (w->sequence != sequence)
        return false;
    struct api_request *r = wait_end(w);
    ASSERT(r != NULL);
    envelope_reply(r, (struct envelope){.result = *result, .sequence = sequence});
    return true;
}

static struct api_queued *queue_new(struct api *a, const struct api_queue_config *config,
                                    struct slice database, uint64_t database_id)
{
    struct api_queued *d = mem_zalloc(sizeof(*d));
    if (!d)
        return NULL;
    (void)text_copy(d->database, sizeof(d->database), database);
    d->database_id = database_id;
    list_init(&d->blocked);
    list_init(&d->waiting);
    d->room = queue_room;
    d->ended = queue_ended;
    api_queue_flush_init(d, a, config);
    return d;
}

/* Returns NULL if there are too many queues, or memory is short. */
static struct api_queued *queue_of(const struct api_request *r)
{
    struct api *a = r->conn->api;
    uint32_t count = 0;
    ASSERT((r->database.len == 0) == (r->database_id == 0));
    for (struct list *l = a->databases.queues.next; l != &a->databases.queues; l = l->next, count++)
        if (api_queued_of(l)->database_id == r->database_id)
            return api_queued_of(l);
    if (count <= API_QUEUES_MAX)
        return queue_new(a, &a->queued->queue.config, r->database, r->database_id);
    return NULL;
}

/* ---- the endpoint ---------------------------------------------------------------------------- */

/* Returns true if the body is empty, as rqbench sends it, or an empty array. With `wait` such a request is a marker: the response is sent when everything before it
 * was written. */
static bool body_is_marker(struct slice body, struct arena *scratch)
{
    struct json_reader reader;
    if (body.len == 0)
        return true;
    json_reader_init(&reader, body, LIMIT_JSON_DEPTH, scratch);
    if (json_next(&reader) != JSON_ARRAY_BEGIN)
        return false;
    if (json_next(&reader) != JSON_ARRAY_END)
        return false;
    return json_next(&reader) == JSON_END;
}

static bool leader_known(const struct api *a)
{
    struct node_status status;
    api_node_status(a, &status);
    return status.has_leader || (a->node && node_awaits_successor(a->node));
}

struct decoding {
    struct api_queue_entry entry;
    int rc;
    bool has_disallowed_pragma, has_unended_transaction; /* if rc is 0 */
    struct err_text why;
};

static void decode(struct api_request *r, void *state)
{
    struct api_conn *c = r->conn;
    struct decoding *d = state;
    if (api_params_has(&r->params, API_FLAG_WAIT) && body_is_marker(r->message->body, &c->arena))
        return;
    wire_cmd_begin(&c->payload, WIRE_CMD_EXECUTE, WIRE_CMD_QUEUED, slice_of(NULL, 0));
    d->rc = api_body_statements(r, &d->entry.statement_count, &d->why);
    if (d->rc != 0)
        return;
    d->entry.payload = buf_slice(&c->payload);
    const enum api_queue_transaction use = api_queue_transaction_of(d->entry.payload);
    d->entry.alone = use != API_QUEUE_TRANSACTION_UNUSED;
    d->entry.is_transaction = api_params_has(&r->params, API_FLAG_TRANSACTION);
    d->has_disallowed_pragma = db_disallowed_pragma(d->entry.payload);
    d->has_unended_transaction = use == API_QUEUE_TRANSACTION_UNENDED;
}

static void decoded(struct api_request *r, void *state)
{
    const struct decoding *d = state;
    struct api_queued *queued = queue_of(r);
    const char *form = d->rc == ERR_INVALID ? api_form_not_statements(r->message) : NULL;
    if (d->rc == ERR_INVALID)
        api_refuse(r, ERR_INVALID, form ? form : d->why.text);
    else if (d->rc != 0)
        refusal_reply(r, d->rc);
    else if (d->has_disallowed_pragma)
        sql_refuse(r, "disallowed pragma", true);
    else if (d->has_unended_transaction)
        sql_refuse(r, "the request ends inside a transaction: add its COMMIT; nothing was queued",
                   false);
    else if (!queued)
        refusal_reply(r, ERR_FULL);
    else
        request_enter(queued, r, &d->entry);
}

static void database_bound(struct api_request *r, const struct node_answer *a)
{
    struct decoding d = {.entry = {.user = api_auth_user(r),
                                   .password = api_auth_password(r),
                                   .privileges = r->privileges}};
    const struct node *n = r->conn->api->node;
    struct err_text why;

    if (a->rc)
        api_database_failed(r, api_failure_of(a), a->text);
    else if (n && node_database_refusal(n, a->database_id, &why))
        api_database_failed(r, wire_refusal(ERR_NOT_READY), why.text);
    else
        api_job_run(r, api_request_bytes(r), decode, decoded, &d, sizeof(d));
}

void api_queue_execute(struct api_request *r)
{
    struct api *a = r->conn->api;
    a->counters[API_COUNT_QUEUED_EXECUTIONS]++;
    if (api_params_has(&r->params, API_FLAG_WAIT))
        a->counters[API_COUNT_QUEUED_WAIT]++;
    if (!api_params_has(&r->params, API_FLAG_NOLEADER) && !leader_known(a)) {
        a->counters[API_COUNT_QUEUED_NO_LEADER]++;
        api_leader_not_found(r, 503);
        return;
    }
    api_choice_prepare(r, true, database_bound);
}

/* ---- start and stop -------------------------------------------------------------------------- */

int api_queue_create(struct api *a, const struct api_queue_config *config)
{
    list_init(&a->databases.queues);
    a->queued = queue_new(a, config, slice_str(""), 0);
    return a->queued ? 0 : ERR_NOMEM;
}

void api_queue_stop(struct api *a)
{
    a->counters[API_COUNT_QUEUE_FLUSH]++;
    for (struct list *l = a->databases.queues.next; l != &a->databases.queues; l = l->next) {
        api_queued_of(l)->queue.flushing = true;
        api_queue_flush_schedule(api_queued_of(l));
    }
}

bool api_queue_idle(const struct api *a)
{
    for (struct list *l = a->databases.queues.next; l != &a->databases.queues; l = l->next)
        if (api_queue_pending(&api_queued_of(l)->queue) > 0)
            return false;
    return true;
}

void api_queue_abandon(struct api *a)
{
    for (struct list *l = a->databases.queues.next; l != &a->databases.queues; l = l->next) {
        struct api_queued *d = api_queued_of(l);
        ASSERT(list_empty(&d->blocked));
        ASSERT(list_empty(&d->waiting));
        api_queue_flush_abandon(d);
    }
}

void api_queue_destroy(struct api *a)
{
    while (!list_empty(&a->databases.queues))
        api_queue_flush_free(api_queued_of(a->databases.queues.next));
    a->queued = NULL;
}

void api_queue_view_get(const struct api *a, struct api_queue_view *out)
{
    const struct api_queue *q = &a->queued->queue;
    api_queue_check(q);
    *out = (struct api_queue_view){.config = q->config, .finished = q->finished};
}
