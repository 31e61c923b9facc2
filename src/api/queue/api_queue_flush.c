/* api_queue_flush.c — sends batches of queued writes to src/node. One batch is in progress at a
 * time, until src/node reports that it was applied. Each failure is followed by another attempt a
 * second later, unless -write-queue-retry limits them. It has the same payload and idempotency key. So a failed attempt may have
 * been written, by this leader or the next one: the batch is applied only once (rq/db.h,
 * idempotency keys). Called by api_queue_request.c, by api.c when the server stops, and by its
 * timer.
 *
 * A batch is forwarded with the credentials of its client. Another leader checks them with its own
 * file, as for a single request (reference/http-api.md, "Forwarding and redirection to the leader"). */
#include "api_queue.h"

#include <rq/node/version.h>
#include <rq/node/writers.h>
#include <rq/sql/redact.h>

enum {
    RETRY_MS = 1000,
    ATTEMPT_MS = 10 * 1000,        /* limit of one attempt, including forwarding */
    NO_MEMORY_ATTEMPTS = 60,       /* after these, the statements count as the cause */
    SHARED_MEMORY_ATTEMPTS = 3600, /* the same, if other databases may have the memory */
    LOG_EVERY = 60,                /* one of so many failed attempts is logged */
};

/* ---- end of an attempt ----------------------------------------------------------------------- */

static void failure_log(struct api_queued *d, uint64_t sequence, const struct api_queue_result *own)
{
    enum { SHOWN_BYTES_MAX = 400 };
    const bool is_of_sql = own->failure.rc == 0 || own->failure.rc == ERR_SQL;
    const struct slice error = is_of_sql ? sql_redact_error(own->error) : own->error;

    env_log_limited(d->api->env, &d->api->databases.queue_failures_limit, ENV_LOG_WARN, "http",
                    "queued write %llu%s%s has an error: %.*s", (unsigned long long)sequence,
                    d->database_id ? " for the database " : "", d->database,
                    (int)(error.len < SHOWN_BYTES_MAX ? error.len : SHOWN_BYTES_MAX),
                    (const char *)error.data);
}

/* Passes each request its part of the result. Returns true if one of them has failed. */
static bool requests_end(struct api_queued *d, struct api_queue_result result)
{
    bool has_failed = false;

    for (struct api_queue_member m = {0}; api_queue_batch_next(&d->queue, &m);) {
        const struct api_queue_result own = api_queue_result_take(&result, &m);
        const bool is_reported = d->ended(d, m.sequence, &own);
        if (own.error.len == 0 || m.statement_count == 0)
            continue;
        has_failed = true;
        d->api->counters[API_COUNT_QUEUED_REQUESTS_FAILED]++;
        if (!is_reported)
            failure_log(d, m.sequence, &own);
    }
    return has_failed;
}

static void batch_end(struct api_queued *d)
{
    d->in_doubt = false;
    d->attempts = d->no_memory_count = d->own_memory_count = 0;
    api_queue_batch_end(&d->queue);
    api_queue_flush_schedule(d);
    d->api->conn_removed(d->api); /* a stop may wait for this batch */
}

/* text: NULL or "": that of rc. */
static void batch_drop(struct api_queued *d, int rc, const char *text)
{
    const struct api_queue_result result = {
        .failure = {rc, d->in_doubt ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_ROLLED_BACK},
        .error = slice_str(text && text[0] != '\0' ? text : err_text_of(rc))};

    (void)requests_end(d, result);
    batch_end(d);
}

static void count_failure(struct api_queued *d, int rc)
{
    uint64_t *counters = d->api->counters;
    counters[API_COUNT_QUEUED_FAILED]++;
    if (rc == ERR_NO_LEADER || rc == ERR_NOT_OPEN || rc == ERR_NOT_READY || rc == ERR_NOT_RESTORED)
        counters[API_COUNT_QUEUED_NO_LEADER]++;
    else if (rc == ERR_NOT_LEADER)
        counters[API_COUNT_QUEUED_NOT_LEADER]++;
    else if (rc == ERR_LEADERSHIP_LOST)
        counters[API_COUNT_QUEUED_LEADERSHIP_LOST]++;
    else
        counters[API_COUNT_QUEUED_UNKNOWN_ERROR]++;
}

/* Returns NULL after a drop, without a node, and for `default`, whose name cannot change. */
static const struct catalog_record *record_of(const struct api_queued *d)
{
    if (d->database_id == 0 || !d->api->node)
        return NULL;
    return catalog_find_id(node_catalog(d->api->node), d->database_id);
}

/* Returns true for errors that would also occur in the next attempt. */
static bool refused_for_good(int rc)
{
    return rc == ERR_TOO_BIG || rc == ERR_INVALID || rc == ERR_DENIED || rc == ERR_SQL;
}

/* The batch was refused because of its statements or its size; nothing was written. One of its requests may be
 * the only reason. */
static void attempt_refused(struct api_queued *d, const char *text)
{
    const struct api_queue_batch *b = &d->queue.batch;
    bool alone = b->request_count == 1;
    d->api->counters[API_COUNT_QUEUED_FAILED]++;
    d->api->counters[API_COUNT_QUEUED_UNKNOWN_ERROR]++;
    env_warn(d->api->env, "http", "queued batch %llu of %u requests%s%s: %s; %s",
             (unsigned long long)b->sequence, (unsigned)b->request_count,
             d->database_id ? " for the database " : "", d->database, text,
             alone ? "dropped" : "its requests are sent one by one");
    if (alone) {
        batch_drop(d, ERR_SQL, text);
        return;
    }
    d->attempts = d->no_memory_count = d->own_memory_count = 0;
    api_queue_batch_split(&d->queue);
    api_queue_flush_schedule(d);
}

static void attempt_failed(struct api_queued *d, int rc, const char *text)
{
    const struct api_queue_batch *b = &d->queue.batch;
    const char *error_text = text && text[0] != '\0' ? text : err_text_of(rc);
    /* A database that still has a record was only renamed; the next attempt uses its new name. */
    const bool can_succeed = rc == ERR_NO_DATABASE ? record_of(d) != NULL : !refused_for_good(rc);
    const uint64_t attempts_max = d->queue.config.attempts_max;
    const bool again = can_succeed && (attempts_max == 0 || d->attempts + 1 < attempts_max);
    count_failure(d, rc);
    if (!again || d->attempts % LOG_EVERY == 0)
        env_error(d->api->env, "http", "queued batch %llu of %u requests%s%s: %s%s",
                  (unsigned long long)b->sequence, (unsigned)b->request_count,
                  d->database_id ? " for the database " : "", d->database, error_text,
                  again ? "; trying again every second" : "; dropped");
    d->attempts++;
    if (again)
        env_timer_arm(&d->timer, RETRY_MS * ENV_MS_NS);
    else
        batch_drop(d, rc, text);
}

/* Counts an attempt that lacked memory. Returns true if it was the last one. */
static bool no_memory_attempt_count(struct api_queued *d)
{
    const bool is_own = node_memory_is_used_only_by(d->api->node, d->database_id);

    d->no_memory_count++;
    d->own_memory_count = is_own ? d->own_memory_count + 1 : 0;
    /* Splitting a batch loses nothing, but a single request is dropped. */
    if (d->queue.batch.request_count > 1 || !api_has_databases(d->api))
        return d->no_memory_count >= NO_MEMORY_ATTEMPTS;
    return d->own_memory_count >= NO_MEMORY_ATTEMPTS ||
           d->no_memory_count >= SHARED_MEMORY_ATTEMPTS;
}

static void attempt_replied(void *ctx, const struct node_answer *answer)
{
    struct api_queued *d = ctx;
    ASSERT(d->queue.batch.under_way);
    ASSERT(d->ticket != 0);
    d->ticket = 0;
    d->in_doubt |= answer->rc != 0 && !wire_changed_nothing(answer->outcome);
    const bool is_too_large =
        answer->rc == ERR_TOO_BIG && d->queue.batch.request_count > 1 && !d->in_doubt;
    if (answer->rc == ERR_SQL || is_too_large ||
        (answer->rc == ERR_NOMEM && no_memory_attempt_count(d))) {
        attempt_refused(d, answer->text);
        return;
    }
    if (answer->rc != 0) {
        attempt_failed(d, answer->rc, answer->text);
        return;
    }
    const bool has_failed = requests_end(d, api_queue_result_of_batch(answer->body));
    d->api->counters[has_failed ? API_COUNT_QUEUED_FAILED : API_COUNT_QUEUED_OK]++;
    batch_end(d);
}

/* ---- attempts -------------------------------------------------------------------------------- */

static void flush_attempt(struct api_queued *d)
{
    struct api *a = d->api;
    const struct api_queue_batch *b = &d->queue.batch;
    const struct slice secrets = buf_slice(&b->secrets);
    const size_t privileges_at = b->user_len + b->password_len;
    const struct catalog_record *record = record_of(d);
    if (record)
        memcpy(d->database, record->database.name, sizeof(d->database));
    const struct node_request request = {
        .f = {.kind = WIRE_EXECUTE,
              .database = slice_str(d->database),
              .database_id = d->database_id,
              .encode_options = API_ENCODE_HRANA,
              .timeout_ms = ATTEMPT_MS,
              .linearizable_timeout_ms = ATTEMPT_MS,
              .payload = buf_slice(&b->payload),
              .client.program = NODE_WRITERS_QUEUE_PROGRAM,
              .user = slice_of(secrets.data, b->user_len),
              .password =
                  slice_of(secrets.len ? secrets.data + b->user_len : NULL, b->password_len),
              .privileges = slice_of(secrets.len ? secrets.data + privileges_at : NULL,
                                     secrets.len - privileges_at)},
        .waits_while_connected = true,
    };
    ASSERT(d->queue.batch.under_way);
    ASSERT(d->ticket == 0);
    int rc = api_submit(a, &request, attempt_replied, d, &d->ticket);
    if (rc != 0)
        attempt_failed(d, rc, NULL);
}

/* Returns the store id, which is part of the key, and is known when the node is open; 0: not
 * yet. */
static uint64_t store_id_of(const struct api *a)
{
    struct node_status status;
    return api_node_status(a, &status) ? status.store_id : 0;
}

static void batch_begin(struct api_queued *d)
{
    enum { LARGE_BYTES = 16 * 1024 * 1024, LARGE_PAUSE_MS = 10 };
    struct api_queue *q = &d->queue;
    uint64_t store_id = store_id_of(d->api);
    q->may_join = store_id != 0 && node_cluster_version(d->api->node) >= CLUSTER_VERSION_1_4;
    if (store_id == 0 || api_queue_batch_begin(q, store_id) != 0) {
        env_timer_arm(&d->timer, RETRY_MS * ENV_MS_NS);
        return;
    }
    d->api->counters[API_COUNT_QUEUE_OBJECTS_TX] += q->batch.statement_count;
    d->api->counters[API_COUNT_QUEUED_STMTS_TX] += q->batch.statement_count;
    if (q->batch.statement_count == 0) { /* only markers: all batches before them are complete */
        (void)requests_end(d, (struct api_queue_result){0});
        batch_end(d);
    } else if (buf_len(&q->batch.payload) > LARGE_BYTES) {
        /* It has just been copied twice. Heartbeats must not also wait for the copies of forwarding. */
        env_timer_arm(&d->timer, LARGE_PAUSE_MS * ENV_MS_NS);
    } else {
        flush_attempt(d);
    }
    d->room(d);
}

static void flush_check(struct api_queued *d)
{
    if (d->queue.batch.under_way)
        return; /* the end of the batch, or the timer, continues */
    uint64_t due_ns = api_queue_due_ns(&d->queue), now_ns = env_now_ns(d->api->env);
    if (due_ns == UINT64_MAX) {
        env_timer_disarm(&d->timer);
    } else if (due_ns > now_ns) {
        env_timer_arm(&d->timer, due_ns - now_ns);
    } else {
        if (due_ns != 0)
            d->api->counters[API_COUNT_QUEUE_TIMEOUT]++;
        batch_begin(d);
    }
}

static void flush_turn(struct env_turn *t)
{
    struct api_queued *d = t->ctx;
    if (d->database_id && api_queue_pending(&d->queue) == 0) {
        ASSERT(list_empty(&d->blocked));
        ASSERT(list_empty(&d->waiting));
        api_queue_flush_free(d);
    } else {
        flush_check(d);
    }
}

static void flush_timer(struct env_timer *t)
{
    struct api_queued *d = t->ctx;
    if (!d->queue.batch.under_way)
        flush_check(d);
    else if (d->ticket == 0)
        flush_attempt(d);
}

void api_queue_flush_schedule(struct api_queued *d)
{
    env_turn_schedule(&d->turn);
}

void api_queue_flush_abandon(struct api_queued *d)
{
    uint32_t lost = api_queue_pending(&d->queue);
    env_turn_cancel(&d->turn);
    env_timer_disarm(&d->timer);
    if (d->ticket != 0 && d->api->node)
        node_abandon(d->api->node, d->ticket);
    d->ticket = 0;
    if (lost > 0)
        env_error(d->api->env, "http", "stopping: %u queued requests may not have been written",
                  (unsigned)lost);
    const struct api_queue_config config = d->queue.config;
    api_queue_fini(&d->queue);
    api_queue_init(&d->queue, &config, d->queue.start);
}

void api_queue_flush_init(struct api_queued *d, struct api *a,
                          const struct api_queue_config *config)
{
    d->api = a;
    /* An earlier queue of this database must not have used the same keys. */
    const uint64_t now =
        (uint64_t)a->start_wall_ns + (d->database_id ? env_now_ns(a->env) - a->start_ns : 0);
    api_queue_init(&d->queue, config,
                   now > a->databases.last_sequence ? now : a->databases.last_sequence);
    d->queue.flushing = a->stopping;
    d->queue.bytes_max = a->limits.queue_bytes / (d->database_id ? API_QUEUE_SHARES : 1);
    d->queue.batch_bytes = a->limits.queue_batch_bytes;
    env_turn_init(&d->turn, a->env, flush_turn, d);
    env_timer_init(&d->timer, a->env, flush_timer, d);
    list_push_back(&a->databases.queues, &d->link);
    if (d->database_id)
        api_queue_flush_schedule(d);
}

void api_queue_flush_free(struct api_queued *d)
{
    if (d->queue.sequence > d->api->databases.last_sequence)
        d->api->databases.last_sequence = d->queue.sequence;
    env_turn_cancel(&d->turn);
    env_timer_disarm(&d->timer);
    api_queue_fini(&d->queue);
    list_remove(&d->link);
    mem_free(d);
}
