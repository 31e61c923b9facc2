/* api_conn.c — one client connection: receives bytes, passes complete requests on, and sends
 * responses in order.
 *
 *            accept
 *              │
 *              ▼     last response, refusal, EOF          closed()
 *            OPEN ───────────────────────────► FINISHING ───────► freed
 *              │     timeout, reset, stop timeout      │              ▲
 *              └─────────────────────► CLOSED ◄────────┘──────────────┘
 *
 * One request is processed at a time. Bytes after it wait in `in`. Reading stops if too many bytes
 * wait, or if the client does not read its responses. Responses of one conn_pump are sent in one
 * write.
 *
 * The LOOP also sends the heartbeats of Raft. So the handlers of all connections together get
 * HANDLERS_NS, and then wait until the LOOP has run its timers. Waiting connections take turns, with
 * one request each.
 *
 * Some bodies are passed on while they arrive (api_conn_buffers.c decides which). Their request
 * starts with the first bytes. The endpoint requests each chunk with api_conn_body_want; otherwise
 * bytes wait in `in` and then in the transport. A response before the end of the body closes the
 * connection.
 *
 * A large response is sent in parts. The next part is requested when the last one was sent
 * completely. So a client that does not read occupies the memory of one part, and its query waits
 * (LIMIT_PARTS_STALL_MS, in src/node).
 *
 * A client that sends FIN while its request runs has closed the connection, or only its own side of
 * it. TCP does not show which until something is sent. If there is no response soon, the request is
 * canceled (node_cancel).
 *
 * Only its request tells whether a connection is that of an operator or a probe. So a connection beyond
 * the limit is accepted into the reserve, where it may send one request. A request for a database
 * needs a regular place. A full reserve closes one of its connections, never the new one. */
#include "api_int.h"

enum {
    OUT_GATHER_BYTES = 32 * 1024, /* responses up to this size are copied and sent together */
    OUT_GATHER_MIN_BYTES = 1024,  /* collected before a write if memory must be saved */
    OUT_KEEP_BYTES = 4096,        /* a waiting connection keeps no larger output buffer */
    KEEP_BYTES = 64 * 1024,       /* an idle connection keeps no buffers above this size */
    FAST_BODY_BYTES = 32 * 1024,  /* of one piece of a body that is passed on */
    FINISH_MS = 5 * 1000,         /* limit for the client's FIN; at a stop, for its reading too */
    /* When the server stops: limit for the client's FIN after the response was sent. */
    SHUTDOWN_FIN_MS = 500,
    RESERVE_MS = 5 * 1000, /* limit for the first byte of a connection in the reserve */
    LAST_REQUEST_MS = 100, /* when the server stops: limit for a request that may be on its way */
    /* Behind a balancer, nothing else fails at a stop. So it is worth waiting out the pauses of clients. */
    LAST_BALANCED_REQUEST_MS = 2 * 1000,
    /* Time in which a response is still sent to a client that has sent FIN. */
    HALF_CLOSED_MS = 250,
    /* One response can have LIMIT_RESULT_BYTES; more output is never pending (output_blocked). */
    CONN_PENDING_MAX = 1 << 30,
    HANDLERS_NS = 5 * ENV_MS_NS,
};

/* ---- timeouts: one timer per connection, armed again if it fires too early ------------------- */

static void conn_deadline_at(struct api_conn *c, uint64_t deadline_ns)
{
    c->deadline_ns = deadline_ns;
    if (!env_timer_armed(&c->timer) || c->timer.due_ns > deadline_ns)
        env_timer_arm_at(&c->timer, deadline_ns);
}

static void conn_deadline_set(struct api_conn *c, uint64_t after_ms)
{
    conn_deadline_at(c, env_now_ns(c->api->env) + after_ms * ENV_MS_NS);
}

static void conn_deadline_clear(struct api_conn *c)
{
    c->deadline_ns = UINT64_MAX; /* an armed timer has no effect then */
}

/* Sets a limit until which the client must have read some of the pending output. */
static void conn_deadline_output(struct api_conn *c, uint64_t after_ms)
{
    c->unsent_then = env_stream_pending(c->stream);
    conn_deadline_set(c, after_ms);
}

static bool server_stops(const struct api *a)
{
    return a->stopping || a->drain.phase != API_DRAIN_NONE;
}

/* Returns the limit for conn_deadline_output. The last response needs as much time as any other: the
 * kernel may take more bytes only after the client has read a megabyte. */
static uint64_t conn_output_ms(const struct api_conn *c)
{
    if (c->state != API_CONN_FINISHING)
        return LIMIT_HTTP_IDLE_MS;
    if (server_stops(c->api) || env_stream_pending(c->stream) == 0)
        return FINISH_MS;
    return LIMIT_HTTP_IDLE_MS;
}

/* Sets the limit for a body that is passed on: it applies while this node waits for the client, not
 * while the client waits. */
static void conn_deadline_body(struct api_conn *c)
{
    c->unsent_then = 0;
    if (c->request.body_wanted)
        conn_deadline_set(c, LIMIT_HTTP_BODY_IDLE_MS);
    else
        conn_deadline_clear(c);
}

/* Sets the limit that applies while no request is processed. had_bytes: bytes have just arrived. */
static void conn_deadline_wait(struct api_conn *c, bool had_bytes)
{
    if (c->state != API_CONN_OPEN || c->busy || c->retiring)
        return;
    size_t unsent = env_stream_pending(c->stream);
    /* The client must first read its responses; bytes that it sends do not extend the limit. */
    if (unsent > 0) {
        if (c->deadline_ns == UINT64_MAX || c->unsent_then == 0 || unsent < c->unsent_then)
            conn_deadline_output(c, LIMIT_HTTP_IDLE_MS);
        return;
    }
    c->unsent_then = 0;
    if (!c->store && c->deadline_ns == UINT64_MAX) /* a response was just sent completely */
        conn_deadline_at(c, c->unused_ns + LIMIT_HTTP_IDLE_MS * ENV_MS_NS);
    else if (!c->store)
        conn_deadline_set(c, LIMIT_HTTP_IDLE_MS);
    else if (http_parser_in_body(c->parser))
        conn_deadline_set(c, LIMIT_HTTP_BODY_IDLE_MS);
    /* Once per header: later bytes do not extend the limit. */
    else if (!had_bytes || c->deadline_ns == UINT64_MAX ||
             c->deadline_ns > env_now_ns(c->api->env) + LIMIT_HTTP_HEADER_MS * ENV_MS_NS)
        conn_deadline_set(c, LIMIT_HTTP_HEADER_MS);
}

/* Keeps conns in order for conn_room_make. */
static void conn_unused_note(struct api_conn *c)
{
    c->unused_ns = env_now_ns(c->api->env);
    list_remove(&c->link);
    list_push_back(&c->api->conns, &c->link);
}

/* ---- closing --------------------------------------------------------------------------------- */

static void conn_reserve_set(struct api_conn *c, bool in_reserve)
{
    ASSERT(c->api->overflow.reserve_count >= c->in_reserve);
    c->api->overflow.reserve_count -= c->in_reserve;
    c->api->overflow.reserve_count += in_reserve;
    c->in_reserve = in_reserve;
    if (in_reserve)
        c->source = auth_queue_source(env_stream_peer(c->stream));
}

void api_conn_watch_end(struct api_conn *c, bool is_closed)
{
    struct api_conn_watch *w = c->watch;

    c->watch = NULL;
    if (w)
        w->ended(w, c->api, is_closed);
}

void api_conn_request_drop(struct api_conn *c)
{
    if (!c->busy)
        return;
    if (c->request.ticket != 0 && c->api->node)
        node_abandon(c->api->node, c->request.ticket);
    auth_queue_cancel(&c->request.auth_queue_request);
    api_job_drop(c);
    list_remove(&c->deferred.link);
    struct api_op *op = c->request.op;
    c->request.ticket = 0;
    c->request.op = NULL;
    c->busy = false;
    if (op)
        op->conn = NULL;
    if (op && op->disconnected)
        op->disconnected(op);
}

void api_conn_close(struct api_conn *c)
{
    if (c->state == API_CONN_CLOSED)
        return;
    api_conn_request_drop(c);
    c->state = API_CONN_CLOSED;
    c->api->conn_closed_count++;
    conn_reserve_set(c, false);
    env_timer_disarm(&c->timer);
    env_stream_close(c->stream);
}

static void conn_finish(struct api_conn *c)
{
    ASSERT(!c->busy);
    if (c->state != API_CONN_OPEN)
        return;
    c->state = API_CONN_FINISHING;
    env_stream_finish(c->stream);
    /* Clients with a connection pool notice the end of the connection only when they send the next
     * request. A stop cannot wait for that. */
    bool parting = server_stops(c->api) && env_stream_pending(c->stream) == 0;
    c->unsent_then = 0;
    if (parting)
        conn_deadline_set(c, SHUTDOWN_FIN_MS);
    else
        conn_deadline_output(c, conn_output_ms(c));
}

static bool conn_is_upgraded(const struct api_conn *c)
{
    return c->busy && c->request.op && c->request.op->upgraded;
}

static bool conn_may_be_disconnected(const struct api_conn *c)
{
    return c->saw_eof && c->busy && c->request.cancelable && !c->api->stopping;
}

/* The client has sent FIN at least HALF_CLOSED_MS ago. Cancels its request, unless parts of the
 * response are being sent, which shows whether the client is still connected. */
static void conn_half_closed_check(struct api_conn *c)
{
    struct api_request *r = &c->request;

    const bool parts_have_stopped = r->in_parts && !r->part_due && r->parts_given == r->parts_seen;
    const bool is_in_job = !r->in_parts && r->ticket == 0; /* only closing cancels that */
    if (parts_have_stopped || is_in_job) {
        api_conn_close(c);
        return;
    }
    if (r->in_parts)
        r->parts_seen = r->parts_given; /* sending fails if the client has disconnected */
    else
        node_cancel(c->api->node, r->ticket);
    if (conn_may_be_disconnected(c)) /* otherwise the response was sent */
        conn_deadline_set(c, HALF_CLOSED_MS);
}

/* Returns true if the client gets more time, because it has read some of the output. At a stop, that
 * applies only to a complete response, which may be the result of a write. */
static bool conn_reads_slowly(const struct api_conn *c)
{
    return env_stream_pending(c->stream) < c->unsent_then &&
           (!c->api->stopping || c->state == API_CONN_FINISHING);
}

static void conn_deadline_check(struct api_conn *c)
{
    uint64_t now = env_now_ns(c->api->env);
    if (c->deadline_ns == UINT64_MAX)
        return;
    if (now < c->deadline_ns)
        env_timer_arm(&c->timer, c->deadline_ns - now);
    else if (conn_may_be_disconnected(c))
        conn_half_closed_check(c);
    else if (conn_reads_slowly(c))
        conn_deadline_output(c, conn_output_ms(c));
    else if (c->retiring && c->state == API_CONN_OPEN && !c->busy)
        conn_finish(c);
    else
        api_conn_close(c);
}

static void conn_timer_fire(struct env_timer *t)
{
    struct api_conn *c = t->ctx;

    conn_deadline_check(c);
    if (c->busy && c->request.op && c->request.op->check)
        c->request.op->check(c->request.op);
}

void api_conn_check_within(struct api_conn *c, uint64_t ms)
{
    const uint64_t due_ns = env_now_ns(c->api->env) + ms * ENV_MS_NS;

    if (!env_timer_armed(&c->timer) || c->timer.due_ns > due_ns)
        env_timer_arm_at(&c->timer, due_ns);
}

/* A client with a kept connection may be sending a request when the server decides to stop. If the
 * connection were closed at once, the client would not know if the request was executed. So the
 * connection stays open for a short time, and the next response announces its end. */
void api_conn_retire(struct api_conn *c)
{
    if (c->state == API_CONN_FINISHING &&
        c->deadline_ns > env_now_ns(c->api->env) + FINISH_MS * ENV_MS_NS)
        conn_deadline_output(c, FINISH_MS);
    if (c->state != API_CONN_OPEN || c->pumping)
        return;
    if (!c->busy && env_stream_pending(c->stream) == 0) {
        c->retiring = true;
        /* Only the drain waits long, because its time limit and a second signal end it. It does not
         * wait for a probe, which has used no database. */
        const bool waits_long = c->api->drain.has_balancer && !c->api->stopping && c->has_owner;
        conn_deadline_set(c, waits_long ? LAST_BALANCED_REQUEST_MS : LAST_REQUEST_MS);
        return;
    }
    c->close_after = true;
    if (!c->busy)
        conn_finish(c);
    else if (conn_is_upgraded(c))
        c->request.op->upgraded(c->request.op);
    else if (c->request.op && c->request.op->stopping)
        c->request.op->stopping(c->request.op);
    /* The client reads the rest of a large result, or the request is canceled. */
    else if (c->request.part_due)
        conn_deadline_output(c, FINISH_MS);
}

static void conn_free(void *ctx)
{
    struct api_conn *c = ctx;
    struct api *a = c->api;
    api_conn_buffers_give(c);
    list_remove(&c->link);
    a->conn_count--;
    a->conn_closed_count--;
    mem_free(c);
    a->conn_removed(a);
}

static void conn_closed(void *ctx)
{
    struct api_conn *c = ctx;
    api_conn_request_drop(c);
    env_timer_disarm(&c->timer);
    if (c->state != API_CONN_CLOSED)
        c->api->conn_closed_count++;
    c->state = API_CONN_CLOSED;
    conn_reserve_set(c, false);
    api_conn_watch_end(c, false);
    api_job_release(c, conn_free, c);
}

/* ---- output ---------------------------------------------------------------------------------- */

static void conn_reading_set(struct api_conn *c)
{
    /* A body that arrives fast waits in the kernel, and is then read in one piece. */
    const bool bulk = c->busy && c->request.body_open && c->request.body_is_fast;
    bool want = c->state == API_CONN_OPEN && !c->saw_eof && !c->output_blocked &&
                buf_len(&c->in) < c->api->limits.http_waiting_bytes &&
                (!bulk || c->request.body_wanted);
    if (c->state == API_CONN_CLOSED)
        return;
    env_stream_read_bulk(c->stream, bulk);
    if (want == c->reading)
        return;
    c->reading = want;
    if (want)
        env_stream_read_start(c->stream);
    else
        env_stream_read_stop(c->stream);
}

/* Small responses are never refused, so they must not pile up while memory is short. Nor may they
 * fill the budget on connections without a database, which need no credentials. */
static bool conn_must_save_memory(const struct api_conn *c)
{
    const struct mem_budget *budget = node_memory_budget(c->api->node);

    return budget && (!c->has_owner || mem_budget_is_short(budget));
}

static size_t conn_output_max(const struct api_conn *c)
{
    return conn_must_save_memory(c) ? 0 : c->api->limits.http_output_bytes;
}

static size_t conn_gather_max(const struct api_conn *c)
{
    return conn_must_save_memory(c) ? OUT_GATHER_MIN_BYTES : OUT_GATHER_BYTES;
}

/* Sends the collected responses, then parts. */
static void conn_write(struct api_conn *c, const struct slice *parts, uint32_t count)
{
    struct slice all[API_REPLY_PARTS_MAX + 1];
    size_t n = 0;
    ASSERT(count <= API_REPLY_PARTS_MAX);
    if (buf_len(&c->out) > 0)
        all[n++] = buf_slice(&c->out);
    for (uint32_t i = 0; i < count; i++)
        if (parts[i].len > 0)
            all[n++] = parts[i];
    if (c->state != API_CONN_OPEN || (n == 0 && !c->out.failed))
        return;
    const struct mem_scope outer =
        mem_enter(api_conn_account(c, NODE_MEMORY_EXECUTION), MEM_COUNTED);
    int rc = c->out.failed ? ERR_NOMEM : env_stream_write(c->stream, all, n, CONN_PENDING_MAX);
    (void)mem_leave(outer);
    buf_reset(&c->out, KEEP_BYTES);
    if (rc == ERR_RESET) /* conn_ended will not run */
        api_conn_watch_end(c, true);
    if (rc != 0) {
        api_conn_close(c);
        return;
    }
    const size_t unsent = env_stream_pending(c->stream);
    if (unsent > 0 && unsent > conn_output_max(c))
        c->output_blocked = true;
}

/* Requests the next part: the last one was sent completely. */
static void conn_part_pull(struct api_conn *c)
{
    ASSERT(c->busy);
    ASSERT(c->request.in_parts);
    c->request.part_due = false;
    if (c->request.op && c->request.op->part_sent) {
        c->request.op->part_sent(c->request.op);
        return;
    }
    ASSERT(c->request.ticket != 0);
    node_request_next_part(c->api->node, c->request.ticket);
}

void api_conn_part(struct api_conn *c, const struct slice *parts, uint32_t count)
{
    ASSERT(c->busy);
    ASSERT(c->state == API_CONN_OPEN);
    ASSERT(!c->request.part_due);
    conn_write(c, parts, count);
    if (c->state != API_CONN_OPEN)
        return;
    c->request.part_due = true;
    c->request.parts_given++;
    if (env_stream_pending(c->stream) == 0)
        conn_part_pull(c);
    else if (c->api->stopping) /* api_conn_retire() was called before this part */
        conn_deadline_output(c, FINISH_MS);
}

void api_conn_send(struct api_conn *c, struct slice bytes, bool last)
{
    ASSERT(conn_is_upgraded(c));
    ASSERT(!c->pumping);
    conn_write(c, &bytes, 1);
    if (last) {
        api_conn_request_drop(c);
        conn_finish(c);
    }
    conn_reading_set(c);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns the error for a status of the HTTP parser. */
static int refusal_rc(int status)
{
    switch (status) {
    case 400:
        return ERR_INVALID;
    case 501:
    case 505:
        return ERR_NOT_SUPPORTED;
    case 503:
        return ERR_NOMEM;
    default:
        return ERR_TOO_BIG;
    }
}

/* Refuses the request that is being read. If its handler has a part of the body, it is canceled. */
static void conn_refuse(struct api_conn *c, int rc, const struct http_refusal *refusal)
{
    api_conn_request_drop(c);
    api_status_put(c->api, &c->out, refusal->status);
    api_failure_put(&c->out, wire_refusal(rc));
    http_put_header(&c->out, "Content-Type", slice_str("text/plain; charset=utf-8"));
    http_put_header(&c->out, "Connection", slice_str("close"));
    if (refusal->status == 503)
        http_put_header(&c->out, "Retry-After", slice_str("1"));
    http_put_header_u64(&c->out, "Content-Length", strlen(refusal->text) + 1);
    http_put_end(&c->out);
    buf_append_str(&c->out, refusal->text);
    buf_append_byte(&c->out, '\n');
    c->close_after = true;
}

static void conn_refuse_for_memory(struct api_conn *c)
{
    const struct slice all = slice_str(
        "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: "
        "close\r\n" WIRE_CODE_HEADER ": NOMEM\r\n" WIRE_OUTCOME_HEADER ": not-executed\r\n"
        "Content-Type: text/plain; charset=utf-8\r\nContent-Length: 14\r\n\r\nout of memory\n");

    if (env_stream_write(c->stream, &all, 1, CONN_PENDING_MAX) == 0)
        conn_finish(c);
    else
        api_conn_close(c);
}

void api_conn_handle(struct api_conn *c, void (*run)(struct api_request *r))
{
    struct api *a = c->api;

    ASSERT(c->busy);
    ASSERT(list_empty(&c->deferred.link));
    if (a->handlers.spent_ns >= HANDLERS_NS || !list_empty(&a->handlers.deferred)) {
        c->deferred.run = run;
        list_push_back(&a->handlers.deferred, &c->deferred.link);
        return;
    }
    const uint64_t began_ns = run == a->dispatch ? c->request.started_ns : env_now_ns(a->env);
    run(&c->request);
    a->handlers.spent_ns += env_now_ns(a->env) - began_ns;
    /* Early enough that ordinary requests never wait, and late enough that few of them arm it. */
    if (a->handlers.spent_ns >= HANDLERS_NS / 2 && !env_timer_armed(&a->handlers.timer))
        env_timer_arm_at(&a->handlers.timer, 0);
}

static void conn_dispatch(struct api_conn *c, const struct http_message *message, bool whole)
{
    api_conn_watch_end(c, false);
    memset(&c->request, 0, sizeof(c->request));
    c->request.conn = c;
    c->request.message = message;
    c->request.body_open = !whole;
    c->request.started_ns = env_now_ns(c->api->env);
    c->busy = true;
    c->retiring = false;
    conn_deadline_clear(c);
    api_conn_handle(c, c->api->dispatch);
}

void api_conn_cancelable(struct api_conn *c)
{
    c->request.cancelable = true;
    /* FIN arrived with the request, or while its password was checked. */
    if (conn_may_be_disconnected(c))
        conn_deadline_set(c, HALF_CLOSED_MS);
}

/* Passes received bytes of the body to the endpoint while it requests them. */
static void conn_body_give(struct api_conn *c)
{
    struct api_request *r = &c->request;
    while (c->busy && c->state == API_CONN_OPEN && r->body_wanted &&
           (r->message->body.len > 0 || !r->body_open)) {
        const struct slice bytes = r->message->body;
        r->body_wanted = false;
        r->body_is_fast = bytes.len >= FAST_BODY_BYTES;
        http_parser_take(c->parser, bytes.len);
        r->body(r, bytes, !r->body_open);
    }
}

static bool conn_wants_input(const struct api_conn *c)
{
    if (c->output_blocked || c->state != API_CONN_OPEN)
        return false;
    if (c->busy)
        return c->request.body_open && c->request.body_wanted;
    return !c->close_after;
}

/* Parses bytes until a request is complete or its body has enough. Returns the number of parsed
 * bytes. */
static size_t conn_feed(struct api_conn *c, struct slice bytes)
{
    size_t taken = 0;
    while (conn_wants_input(c) && taken < bytes.len) {
        const struct http_message *message = NULL;
        struct http_refusal refusal = {0};
        size_t used = 0;
        const struct slice rest = slice_of(bytes.data + taken, bytes.len - taken);
        enum http_progress progress = api_conn_buffers_feed(c, rest, &used, &message, &refusal);
        ASSERT(used <= rest.len);
        taken += used;
        switch (progress) {
        case HTTP_NEED_MORE:
            if (!api_conn_buffers_count(c, 0)) {
                static const struct http_refusal full = {503, "too much input in progress"};
                conn_refuse(c, ERR_FULL, &full);
                return bytes.len;
            }
            break;
        case HTTP_HEADERS_DONE:
            buf_append_str(&c->out, "HTTP/1.1 100 Continue\r\n\r\n");
            break;
        case HTTP_BODY:
            if (!c->busy)
                conn_dispatch(c, message, false);
            conn_body_give(c);
            break;
        case HTTP_MESSAGE:
            c->request.body_open = false;
            if (!c->busy)
                conn_dispatch(c, message, true);
            conn_body_give(c);
            /* Send now: the client may have sent thousands of requests without reading. */
            if (!c->busy && buf_len(&c->out) > conn_gather_max(c))
                conn_write(c, NULL, 0);
            break;
        case HTTP_BAD:
            conn_refuse(c, refusal_rc(refusal.status), &refusal);
            return bytes.len;
        }
    }
    return taken;
}

static void conn_input_keep(struct api_conn *c, struct slice bytes)
{
    if (bytes.len < buf_room(&c->in)) {
        buf_append_slice(&c->in, bytes);
        return;
    }
    const struct mem_scope outer = mem_enter(api_conn_account(c, NODE_MEMORY_INPUT), MEM_LIMITED);
    buf_append_slice(&c->in, bytes);
    (void)mem_leave(outer);
}

/* Parses the waiting bytes, or otherwise `fresh`, and sends the responses that were collected. */
static void conn_pump(struct api_conn *c, struct slice fresh)
{
    ASSERT(!c->pumping);
    c->pumping = true;
    conn_body_give(c);
    if (buf_len(&c->in) > 0) {
        conn_input_keep(c, fresh);
        size_t taken = c->in.failed ? 0 : conn_feed(c, buf_slice(&c->in));
        buf_consume(&c->in, taken);
    } else if (fresh.len > 0) {
        size_t taken = conn_feed(c, fresh);
        conn_input_keep(c, slice_of(fresh.data + taken, fresh.len - taken));
    }
    if (buf_len(&c->in) == 0 && !c->in.failed)
        buf_reset(&c->in, KEEP_BYTES);
    c->pumping = false;
    if (c->in.failed) {
        api_conn_close(c);
        return;
    }
    conn_write(c, NULL, 0);
    if (c->state != API_CONN_OPEN)
        return;
    if (!c->busy && (c->close_after || (c->saw_eof && buf_len(&c->in) == 0))) {
        api_conn_buffers_give(c); /* the stream has all bytes of the response */
        conn_finish(c);
        return;
    }
    if (c->store && !c->busy && buf_len(&c->in) == 0 && http_parser_idle(c->parser))
        api_conn_buffers_give(c);
    else /* a client can make it wait for long, and no account pays for this buffer */
        buf_reset(&c->out, OUT_KEEP_BYTES);
    if (c->busy && c->request.body_open && c->saw_eof && conn_wants_input(c)) {
        /* The client closed the connection within the body. */
        api_conn_close(c);
        return;
    }
    conn_reading_set(c);
    if (c->busy && c->request.body && !conn_may_be_disconnected(c))
        conn_deadline_body(c);
    conn_deadline_wait(c, fresh.len > 0);
    if (conn_is_upgraded(c))
        c->request.op->upgraded(c->request.op);
}

static void handlers_resume(struct env_timer *t)
{
    struct api *a = t->ctx;
    const uint64_t began_ns = env_now_ns(a->env);

    a->handlers.spent_ns = 0;
    while (!list_empty(&a->handlers.deferred) && a->handlers.spent_ns < HANDLERS_NS) {
        struct api_conn *c =
            LIST_ENTRY(list_pop_front(&a->handlers.deferred), struct api_conn, deferred.link);
        c->pumping = true; /* the next request must not begin within this handler */
        c->deferred.run(&c->request);
        c->pumping = false;
        if (c->state == API_CONN_OPEN)
            conn_pump(c, slice_of(NULL, 0));
        a->handlers.spent_ns = env_now_ns(a->env) - began_ns;
    }
    if (a->handlers.spent_ns > 0)
        env_timer_arm_at(t, 0);
}

void api_conns_init(struct api *a)
{
    list_init(&a->conns);
    list_init(&a->handlers.deferred);
    env_timer_init(&a->handlers.timer, a->env, handlers_resume, a);
}

void api_conn_body_want(struct api_conn *c)
{
    ASSERT(c->busy);
    ASSERT(c->request.body);
    ASSERT(!c->request.body_wanted);
    c->request.body_wanted = true;
    if (!c->pumping && c->state == API_CONN_OPEN)
        conn_pump(c, slice_of(NULL, 0));
}

void api_conn_answer(struct api_conn *c, const struct slice *parts, uint32_t count, bool keep)
{
    ASSERT(c->busy);
    ASSERT(c->state == API_CONN_OPEN);
    size_t len = 0;
    for (uint32_t i = 0; i < count; i++)
        len += parts[i].len;
    ASSERT(!keep || !c->request.body_open);
    if (!keep)
        c->close_after = true;
    c->busy = false;
    auth_queue_cancel(&c->request.auth_queue_request);
    list_remove(&c->deferred.link);
    conn_unused_note(c);
    /* The response was sent although src/node has more data. */
    if (c->request.ticket != 0)
        node_abandon(c->api->node, c->request.ticket);
    c->request.ticket = 0;
    c->request.op = NULL;
    c->request.in_parts = c->request.body_open = c->request.body_wanted = false;
    if (len <= OUT_GATHER_BYTES) {
        for (uint32_t i = 0; i < count; i++)
            buf_append_slice(&c->out, parts[i]);
    } else {
        conn_write(c, parts, count);
    }
    if (c->state == API_CONN_OPEN) {
        http_parser_next(c->parser);
        buf_reset(&c->payload, KEEP_BYTES);
        buf_reset(&c->text, KEEP_BYTES);
        arena_reset(&c->arena);
    }
    if (!c->pumping && c->state == API_CONN_OPEN)
        conn_pump(c, slice_of(NULL, 0));
}

/* ---- events of the transport ----------------------------------------------------------------- */

static void conn_data(void *ctx, struct slice bytes)
{
    struct api_conn *c = ctx;
    if (c->state != API_CONN_OPEN)
        return;
    if (api_conn_buffers_take(c))
        conn_pump(c, bytes);
    else
        conn_refuse_for_memory(c);
}

static void conn_ended(void *ctx, int rc)
{
    struct api_conn *c = ctx;
    c->saw_eof = true;
    api_conn_watch_end(c, c->state == API_CONN_OPEN);
    if (rc != ERR_EOF || c->state != API_CONN_OPEN || conn_is_upgraded(c))
        api_conn_close(c);
    else if (!c->busy || c->request.body_open)
        conn_pump(c, slice_of(NULL, 0)); /* otherwise the client may still read its response */
    else if (conn_may_be_disconnected(c))
        conn_deadline_set(c, HALF_CLOSED_MS);
    else
        auth_queue_half_closed(c->api->auth_queue, &c->request.auth_queue_request);
}

static void conn_drained(void *ctx)
{
    struct api_conn *c = ctx;
    if (c->state == API_CONN_OPEN && c->busy && c->request.part_due)
        conn_part_pull(c);
    if (c->output_blocked && c->state == API_CONN_OPEN) {
        c->output_blocked = false;
        conn_pump(c, slice_of(NULL, 0));
    } else {
        c->output_blocked = false;
        conn_deadline_wait(c, false);
    }
}

static const struct env_stream_events conn_events = {
    .data = conn_data,
    .ended = conn_ended,
    .drained = conn_drained,
    .closed = conn_closed,
};

/* A connection that is refused because of a stop or a lack of memory has no struct api_conn. */
static void refused_data(void *ctx, struct slice bytes)
{
    (void)ctx;
    (void)bytes;
}
static void refused_ended(void *ctx, int rc)
{
    (void)ctx;
    (void)rc;
}
static void refused_event(void *ctx)
{
    (void)ctx;
}
static const struct env_stream_events refused_events = {
    .data = refused_data,
    .ended = refused_ended,
    .drained = refused_event,
    .closed = refused_event,
};

static bool conns_have_room(const struct api *a)
{
    ASSERT(a->conn_closed_count + a->overflow.reserve_count <= a->conn_count);
    return a->conn_count - a->conn_closed_count - a->overflow.reserve_count < a->conn_max;
}

/* Returns true if c may be closed for another connection. */
static bool conn_is_unused(const struct api_conn *c, uint64_t now_ns)
{
    if (c->state == API_CONN_FINISHING)
        return c->over_share; /* its client could keep it until its deadline */
    return c->state == API_CONN_OPEN && !c->busy && !c->store &&
           now_ns - c->unused_ns >= LIMIT_HTTP_SPARED_MS * ENV_MS_NS &&
           env_stream_pending(c->stream) == 0;
}

static void conns_full_log(struct api *a)
{
    uint64_t now = env_now_ns(a->env);
    if (a->overflow.logged_ns != 0 && now - a->overflow.logged_ns < 60 * ENV_S_NS)
        return;
    a->overflow.logged_ns = now;
    env_warn(
        a->env, "http",
        "the limit of %u open connections is reached: unused ones are closed, new ones refused if "
        "there are none%s",
        a->conn_max,
        a->conn_max < LIMIT_HTTP_CONNECTIONS ? "; the limit depends on `ulimit -n` and the memory"
                                             : "");
}

/* Closes the connection that has had no request for the longest time. Returns false if there is
 * none. */
static bool conn_room_make(struct api *a)
{
    uint64_t now = env_now_ns(a->env);
    conns_full_log(a);
    for (struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        if (c->in_reserve || !conn_is_unused(c, now))
            continue;
        a->overflow.unused_closed++;
        api_conn_close(c);
        return true;
    }
    return false;
}

static bool conn_is_counted(const struct api_conn *c)
{
    return c->has_owner && c->state != API_CONN_CLOSED;
}

/* Returns true if the database may have one more connection. Closes unused ones as far as needed. */
static bool conn_share_make(struct api *a, uint64_t owner)
{
    const uint64_t now = env_now_ns(a->env);
    uint32_t own = 0, all = 0;

    if (!api_has_databases(a) || catalog_share_allows(a->conn_count, a->conn_count, 1, a->conn_max))
        return true;
    for (struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        const struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        if (!conn_is_counted(c))
            continue;
        all++;
        if (c->owner == owner)
            own++;
    }
    for (struct list *l = a->conns.next; !catalog_share_allows(own, all, 1, a->conn_max);
         l = l->next) {
        if (l == &a->conns)
            return false;
        struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        if (!conn_is_counted(c) || !conn_is_unused(c, now))
            continue;
        all--;
        if (c->owner == owner)
            own--;
        a->overflow.unused_closed++;
        api_conn_close(c);
    }
    return true;
}

static bool conn_is_served(const struct api_conn *c)
{
    return c->busy || env_stream_pending(c->stream) > 0;
}

/* Returns the oldest regular connection that counts for no database, if possible one that is not being
 * served; NULL: none. */
static struct api_conn *conn_without_owner(struct api *a)
{
    struct api_conn *served = NULL;

    for (struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        if (c->state == API_CONN_CLOSED || c->in_reserve || c->has_owner)
            continue;
        if (!conn_is_served(c))
            return c;
        if (!served)
            served = c;
    }
    return served;
}

/* Gives c a regular place. Clients that never complete an authorized request must not keep all places,
 * so one of them may move to the reserve instead. */
static bool conn_reserve_leave(struct api_conn *c)
{
    ASSERT(c->in_reserve);
    if (!conns_have_room(c->api) && !conn_room_make(c->api)) {
        struct api_conn *other = conn_without_owner(c->api);
        if (!other)
            return false;
        conn_reserve_set(other, true);
    }
    conn_reserve_set(c, false);
    return true;
}

/* Closes a connection of the reserve: one that has its response, or else the oldest of the largest
 * class. Those of a class have one client address, and are all being served or all not. So a flood of any kind displaces
 * its own connections first. */
static void reserve_room_make(struct api *a)
{
    struct api_conn *all[LIMIT_HTTP_REFUSALS];
    bool served[LIMIT_HTTP_REFUSALS];
    uint32_t count = 0, largest = 0, chosen = 0;

    for (struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        if (!c->in_reserve)
            continue;
        if (c->state == API_CONN_FINISHING && !conn_is_served(c)) {
            api_conn_close(c);
            return;
        }
        ASSERT(count < LIMIT_HTTP_REFUSALS);
        served[count] = conn_is_served(c);
        all[count++] = c;
    }
    ASSERT(count > 0);
    for (uint32_t i = 0; i + largest < count; i++) {
        uint32_t size = 0;
        for (uint32_t k = i; k < count; k++)
            size += all[k]->source == all[i]->source && served[k] == served[i];
        if (size > largest) {
            largest = size;
            chosen = i;
        }
    }
    a->overflow.refused++;
    api_conn_close(all[chosen]);
}

static const char *conn_not_admitted(struct api_conn *c, const char *reason)
{
    c->over_share = c->close_after = true;
    c->api->overflow.refused++;
    return reason;
}

const char *api_conn_admit(struct api_conn *c)
{
    struct api *a = c->api;
    uint64_t owner = c->request.database_id;

    if (owner == 0 && c->request.database.len > 0) {
        const struct catalog_record *record =
            a->node ? catalog_find(node_catalog(a->node), c->request.database) : NULL;
        owner = record ? record->database.id : UINT64_MAX; /* unknown names have one share */
    }
    if (c->has_owner && c->owner == owner)
        return NULL;
    c->has_owner = false;
    if (!conn_share_make(a, owner))
        return conn_not_admitted(c, "too many connections to this database");
    if (c->in_reserve && !conn_reserve_leave(c))
        return conn_not_admitted(c, "too many connections");
    c->has_owner = true;
    c->owner = owner;
    return NULL;
}

static struct api_conn *conn_new(struct api *a, struct env_stream *s)
{
    if (a->stopping)
        return NULL;
    struct api_conn *c = mem_zalloc(sizeof(*c));
    if (!c)
        return NULL;
    c->api = a;
    c->stream = s;
    list_init(&c->deferred.link);
    c->state = API_CONN_OPEN;
    env_timer_init(&c->timer, a->env, conn_timer_fire, c);
    return c;
}

void api_conn_accept(struct api *a, struct env_stream *s)
{
    bool room = conns_have_room(a) || conn_room_make(a);
    struct api_conn *c = conn_new(a, s);
    if (!c) {
        env_stream_attach(s, &refused_events, NULL);
        env_stream_close(s);
        return;
    }
    env_stream_attach(s, &conn_events, c);
    list_init(&c->link);
    conn_unused_note(c);
    a->conn_count++;
    if (!room && a->overflow.reserve_count >= a->limits.http_refusals)
        reserve_room_make(a);
    conn_reserve_set(c, !room);
    conn_reading_set(c);
    conn_deadline_set(c, room ? LIMIT_HTTP_IDLE_MS : RESERVE_MS);
}
