/* api_hrana_channel.c — the streams and cursors of a WebSocket. A cursor executes its whole batch when
 * it is opened, and keeps the entries, one on each line. */
#include "api_hrana_socket.h"

enum { TURN_BYTES = 256 * 1024 }; /* of the messages that start in one turn; of one fetch */

struct channel {
    /* Holds the request, the payload and the arena that api_hrana.c needs. It has no transport, and
     * is in no list. */
    struct api_conn conn;
    struct list link;
    struct api_socket *socket;
    int32_t stream_id, cursor_id;
    bool has_cursor; /* as of the last message that was added */
    bool closing;    /* CLOSE_STREAM was added */
    bool broken;     /* an error has closed its stream */
    /* Between requests it is kept only for a transaction, so idle channels take no stream from other
     * clients. */
    struct api_stream *stream;
    struct wire_session session;        /* of its last stream; not `own`: there was none */
    struct list queue;                  /* while conn.busy, its first message runs */
    struct hrana_request request;       /* of the message that runs */
    struct buf entries;                 /* of its cursor, not fetched yet */
    struct api_socket_message *dropped; /* it ran when the channel was closed; NULL: none */
    uint64_t idle_ns;
};

void api_socket_message_detach(struct api_socket *s, struct api_socket_message *m)
{
    s->pending_bytes -= m->bytes;
    s->copied_bytes -= m->copied_bytes;
    list_remove(&m->link);
}

void api_socket_message_destroy(void *message)
{
    struct arena arena = ((struct api_socket_message *)message)->arena;

    arena_fini(&arena);
}

void api_socket_message_free(struct api_socket *s, struct api_socket_message *m)
{
    api_socket_message_detach(s, m);
    api_socket_message_destroy(m);
}

static struct api_socket_message *first_message(const struct channel *c)
{
    return LIST_ENTRY(c->queue.next, struct api_socket_message, link);
}

/* ---- responses ------------------------------------------------------------------------------- */

static void answer_begin(struct api_hrana_answer *a, const struct api_socket_message *m)
{
    api_hrana_answer_init(a, HRANA_FORM_SOCKET, SIZE_MAX / 8);
    a->request_id = m->parsed.request_id;
    api_hrana_begin(a, m->parsed.request.kind);
}

/* Returns false if the memory budget has no room for a frame with this response. */
static bool frame_reserve(struct api_socket *s, size_t len)
{
    enum { FRAME_HEAD_BYTES = 16 };

    if (len < MEM_STEP_BYTES)
        return true;
    const struct mem_scope outer =
        mem_enter(api_conn_account(s->conn, NODE_MEMORY_EXECUTION), MEM_LIMITED);
    (void)!buf_reserve(&s->out, len + FRAME_HEAD_BYTES);
    if (!mem_leave(outer))
        return true;
    buf_truncate(&s->out, buf_len(&s->out)); /* clears the failure */
    return false;
}

/* Sends the answer, or instead the error if it has a code. Frees a and m. */
static void answer_send(struct api_socket *s, struct api_socket_message *m,
                        struct api_hrana_answer *a, struct api_hrana_error e)
{
    if (e.code)
        api_hrana_fail(a, &e);
    else
        api_hrana_end(a);
    if (!a->out.failed && !frame_reserve(s, buf_len(&a->out)))
        a->out.failed = ERR_NOMEM;
    if (a->out.failed)
        websocket_close(s->websocket, WEBSOCKET_TRY_AGAIN, err_text_of(a->out.failed));
    websocket_send(s->websocket, buf_slice(&a->out));
    api_hrana_answer_fini(a);
    api_socket_message_free(s, m);
}

static const struct api_hrana_error no_error;

/* rc: ERR_FULL or ERR_NOMEM. */
static struct api_hrana_error no_stream(int rc)
{
    if (rc == ERR_NOMEM)
        return api_hrana_error_of("NOMEM", err_text_of(rc));
    return api_hrana_error_of("TOO_MANY_STREAMS", "too many streams are in use, try again");
}

static struct api_hrana_error no_room_for_response(void)
{
    return api_hrana_error_of("RESPONSE_TOO_LARGE", "the database has too little memory left for "
                                                    "the response; the statements were executed");
}

static void respond(struct api_socket *s, struct api_socket_message *m, struct api_hrana_error e)
{
    struct api_hrana_answer a;

    answer_begin(&a, m);
    answer_send(s, m, &a, e);
}

/* ---- cursors --------------------------------------------------------------------------------- */

static void entries_free(struct channel *c)
{
    c->socket->cursor_bytes -= c->entries.cap;
    buf_fini(&c->entries);
    buf_init(&c->entries, 0);
}

/* Copies the entries. Returns false if the memory budget has no room for them. */
static bool entries_keep(struct channel *c, struct slice entries)
{
    entries_free(c);
    buf_init(&c->entries, entries.len);
    const struct mem_scope outer =
        mem_enter(api_conn_account(&c->conn, NODE_MEMORY_EXECUTION), MEM_STRICT);
    const int rc = buf_append_slice(&c->entries, entries);
    (void)mem_leave(outer);
    c->socket->cursor_bytes += c->entries.cap;
    return rc == 0;
}

static void cursor_fetch(struct channel *c, struct api_socket_message *m)
{
    struct api_hrana_answer a;

    answer_begin(&a, m);
    buf_append_str(&a.out, ",\"entries\":[");
    for (uint32_t i = 0;
         i < m->parsed.max_count && buf_len(&c->entries) > 0 && buf_len(&a.out) < TURN_BYTES; i++) {
        const struct slice rest = buf_slice(&c->entries);
        const size_t len = (size_t)((const uint8_t *)memchr(rest.data, '\n', rest.len) - rest.data);
        buf_append_str(&a.out, i > 0 ? "," : "");
        buf_append(&a.out, rest.data, len);
        buf_consume(&c->entries, len + 1);
    }
    buf_append_str(&a.out, buf_len(&c->entries) > 0 ? "],\"done\":false" : "],\"done\":true");
    answer_send(c->socket, m, &a, no_error);
}

/* ---- execution ------------------------------------------------------------------------------- */

static void channel_destroy(void *ctx)
{
    struct channel *c = ctx;

    if (c->dropped)
        api_socket_message_destroy(c->dropped);
    buf_fini(&c->conn.payload);
    arena_fini(&c->conn.arena);
    mem_free(c);
}

static void channel_free(struct channel *c)
{
    c->dropped = c->conn.busy ? first_message(c) : NULL;
    if (c->dropped)
        api_socket_message_detach(c->socket, c->dropped);
    api_conn_request_drop(&c->conn);
    if (c->stream)
        api_stream_close(c->stream);
    while (!list_empty(&c->queue))
        api_socket_message_free(c->socket, first_message(c));
    entries_free(c);
    list_remove(&c->link);
    c->socket->channel_count--;
    api_job_release(&c->conn, channel_destroy, c);
}

/* Takes the stream back after a request; NULL: an error has closed it. Without a transaction, only
 * its session is kept. */
static void stream_keep(struct channel *c, struct api_stream *stream)
{
    c->broken = !stream;
    c->stream = stream && stream->transaction ? stream : NULL;
    if (stream && !c->stream) {
        c->session = stream->session;
        api_stream_close(stream);
    }
}

/* Returns as api_stream_open. */
static int stream_open(struct channel *c)
{
    const int rc = api_stream_open(&c->socket->op.conn->request, false, &c->stream);

    c->broken = !c->stream;
    if (c->stream && c->session.own)
        c->stream->session = c->session;
    return rc;
}

static void executed(struct api_request *r, const struct api_hrana_result *result)
{
    struct channel *c = LIST_ENTRY(r, struct channel, conn.request);
    struct api_socket *s = c->socket;
    struct api_socket_message *m = first_message(c);

    if (r->ticket != 0)
        node_abandon(s->api->node, r->ticket);
    c->conn.busy = false;
    stream_keep(c, result->stream);
    if (buf_len(&s->out) + env_stream_pending(s->op.conn->stream) + s->cursor_bytes >
        LIMIT_HRANA_LARGE_ANSWERS * s->api->limits.hrana_answer_bytes)
        websocket_close(s->websocket, WEBSOCKET_TRY_AGAIN, "too many responses are unread");
    c->idle_ns = env_now_ns(s->api->env);
    if (result->error) {
        respond(s, m, *result->error);
    } else if (result->answer->form == HRANA_FORM_CURSOR) {
        const bool kept = entries_keep(c, buf_slice(&result->answer->out));
        respond(s, m, kept ? no_error : no_room_for_response());
    } else if (!frame_reserve(s, buf_len(&result->answer->out))) {
        respond(s, m, no_room_for_response());
    } else {
        websocket_send(s->websocket, buf_slice(&result->answer->out));
        api_socket_message_free(s, m);
    }
    buf_reset(&c->conn.payload, 0); /* there can be a million idle channels */
    arena_fini(&c->conn.arena);
    env_turn_schedule(&s->turn);
}

static void execute(struct channel *c, struct api_socket_message *m)
{
    const struct api_request *handshake = &c->socket->op.conn->request;
    const bool cursor = m->parsed.request.kind == HRANA_OPEN_CURSOR;

    c->conn.request = (struct api_request){.conn = &c->conn,
                                           .database = handshake->database,
                                           .database_id = handshake->database_id,
                                           .params = handshake->params,
                                           .handshake = handshake,
                                           .basic = handshake->basic,
                                           .privileges = m->privileges,
                                           .read_only = m->read_only};
    c->conn.busy = true;
    c->request = m->parsed.request;
    if (cursor)
        c->request.kind = HRANA_BATCH;
    const struct api_hrana_task task = {.stream = c->stream,
                                        .body = {.requests = &c->request, .count = 1},
                                        .body_bytes = m->text.len + m->copied_bytes,
                                        .form = cursor ? HRANA_FORM_CURSOR : HRANA_FORM_SOCKET,
                                        .request_id = m->parsed.request_id,
                                        .done = executed};
    c->stream = NULL;
    c->conn.api->counters[API_COUNT_REQUESTS]++;
    api_hrana_start(&c->conn.request, &task);
}

/* Starts the first message. Returns false if the channel was freed. */
static bool channel_step(struct channel *c)
{
    struct api_socket_message *m = first_message(c);
    const enum hrana_kind kind = m->parsed.request.kind;

    if (kind == HRANA_CLOSE_STREAM) {
        respond(c->socket, m, no_error);
        channel_free(c);
    } else if (kind == HRANA_CLOSE_CURSOR) {
        entries_free(c);
        respond(c->socket, m, no_error);
    } else if (c->broken) {
        respond(c->socket, m,
                api_hrana_error_of("STREAM_NOT_OPEN", "an earlier error has closed the stream"));
    } else if (kind == HRANA_FETCH_CURSOR) {
        cursor_fetch(c, m);
    } else {
        const int rc = c->stream ? 0 : stream_open(c);
        if (rc)
            respond(c->socket, m, no_stream(rc));
        else
            execute(c, m);
    }
    return kind != HRANA_CLOSE_STREAM;
}

/* A client that does not read its responses gets no more. */
static bool may_start(const struct api_socket *s)
{
    return !s->op.conn->output_blocked && buf_len(&s->out) < s->api->limits.http_output_bytes &&
           !websocket_is_closed(s->websocket);
}

bool api_socket_channels_run(struct api_socket *s)
{
    bool unfinished = false;
    size_t bytes = 0;

    for (struct list *at = s->channels.next, *next; at != &s->channels; at = next) {
        struct channel *c = LIST_ENTRY(at, struct channel, link);
        bool exists = true;
        next = at->next;
        while (exists && !c->conn.busy && !list_empty(&c->queue) && may_start(s) &&
               bytes < TURN_BYTES) {
            bytes += first_message(c)->text.len + first_message(c)->copied_bytes;
            exists = channel_step(c);
        }
        unfinished |= exists && !list_empty(&c->queue);
    }
    if (bytes >= TURN_BYTES)
        env_turn_schedule(&s->turn);
    return unfinished;
}

bool api_socket_channels_await_input(const struct api_socket *s)
{
    for (struct list *at = s->channels.next; at != &s->channels; at = at->next) {
        const struct channel *c = LIST_ENTRY(at, struct channel, link);
        const struct api_transaction *t = c->stream ? c->stream->transaction : NULL;
        if (t && t->state == API_TRANSACTION_WRITING && list_empty(&c->queue))
            return true;
    }
    return false;
}

bool api_socket_channels_have_state(const struct api_socket *s)
{
    for (const struct list *at = s->channels.next; at != &s->channels; at = at->next) {
        const struct channel *c = LIST_ENTRY(at, struct channel, link);
        if (c->has_cursor || (c->stream && c->stream->transaction))
            return true;
    }
    return false;
}

void api_socket_channels_expire(struct api_socket *s)
{
    const struct api_transaction_config *limits = &s->api->transactions;
    const uint64_t now = env_now_ns(s->api->env);

    for (struct list *at = s->channels.next; at != &s->channels; at = at->next) {
        const struct channel *c = LIST_ENTRY(at, struct channel, link);
        if (c->stream && c->stream->transaction && now - c->idle_ns > limits->idle_ms * ENV_MS_NS)
            (void)api_transaction_abort(c->stream->transaction,
                                        "it was idle for too long (-tx-idle-timeout)");
    }
}

void api_socket_channels_close(struct api_socket *s)
{
    while (!list_empty(&s->channels))
        channel_free(LIST_ENTRY(s->channels.next, struct channel, link));
}

/* ---- new messages ---------------------------------------------------------------------------- */

static struct channel *channel_find(struct api_socket *s, const struct hrana_message *m,
                                    bool by_cursor)
{
    for (struct list *at = s->channels.next; at != &s->channels; at = at->next) {
        struct channel *c = LIST_ENTRY(at, struct channel, link);
        if (c->closing)
            continue;
        if (by_cursor && c->has_cursor && c->cursor_id == m->cursor_id)
            return c;
        if (!by_cursor && c->stream_id == m->stream_id)
            return c;
    }
    return NULL;
}

static struct api_hrana_error beyond_stream_limit(void)
{
    static_assert(LIMIT_SOCKET_STREAMS == 256, "the text has this number");
    return api_hrana_error_of("TOO_MANY_STREAMS",
                              "a WebSocket can have at most 256 open streams: "
                              "lower the concurrency of the client, or use more connections");
}

static struct api_hrana_error channel_open(struct api_socket *s, int32_t stream_id)
{
    if (s->channel_count >= LIMIT_SOCKET_STREAMS) {
        s->refused_count++;
        return beyond_stream_limit();
    }
    const struct mem_scope outer = api_conn_input_enter(s->conn);
    struct channel *c = mem_zalloc(sizeof(*c));

    (void)mem_leave(outer);
    if (!c)
        return no_stream(ERR_NOMEM);
    c->socket = s;
    c->stream_id = stream_id;
    c->conn.api = s->api;
    list_init(&c->conn.deferred.link);
    buf_init(&c->conn.payload, LIMIT_ENTRY_BYTES);
    arena_init(&c->conn.arena, LIMIT_HTTP_BODY_BYTES);
    list_init(&c->queue);
    list_push_back(&s->channels, &c->link);
    s->channel_count++;
    return no_error;
}

/* Copies a stored text now, because the client may remove it before the request runs. An unknown id
 * stays, and fails then. Returns false if memory is short. */
static bool text_copy(struct api_socket *s, struct api_socket_message *m, struct hrana_text *t)
{
    if (!t->has_id || !s->texts || !api_stream_text(s->texts, t->id, &t->sql))
        return true;
    if (m->copied_bytes + t->sql.len > LIMIT_STORED_USE_BYTES)
        return false;
    m->copied_bytes += t->sql.len;
    s->copied_bytes += t->sql.len;
    t->has_id = false;
    t->sql.data = (const uint8_t *)arena_dup(&m->arena, t->sql.data, t->sql.len);
    m->bytes += t->sql.len;
    s->pending_bytes += t->sql.len;
    return t->sql.data != NULL;
}

static bool texts_copy(struct api_socket *s, struct api_socket_message *m)
{
    struct hrana_request *q = &m->parsed.request;
    bool ok = text_copy(s, m, &q->text) && text_copy(s, m, &q->statement.text);

    for (uint32_t i = 0; ok && i < q->step_count; i++)
        ok = text_copy(s, m, &q->steps[i].statement.text);
    return ok;
}

static void channel_add(struct channel *c, struct api_socket_message *m)
{
    const enum hrana_kind kind = m->parsed.request.kind;

    list_push_back(&c->queue, &m->link);
    const struct mem_scope outer = api_conn_input_enter(c->socket->conn);
    const bool copied = texts_copy(c->socket, m);
    /* An error for this request alone could let the later ones run outside of their transaction. */
    if (mem_leave(outer))
        websocket_close(c->socket->websocket, WEBSOCKET_TRY_AGAIN, err_text_of(ERR_NOMEM));
    else if (!copied)
        websocket_close(c->socket->websocket, WEBSOCKET_TOO_BIG, "a request needs too much memory");
    if (kind == HRANA_OPEN_CURSOR || kind == HRANA_CLOSE_CURSOR) {
        c->has_cursor = kind == HRANA_OPEN_CURSOR;
        c->cursor_id = m->parsed.cursor_id;
    }
    c->closing = kind == HRANA_CLOSE_STREAM;
}

/* Returns true if a message for this channel opens a stream or a cursor that is open already. */
static bool opens_twice(const struct channel *c, const struct hrana_message *m)
{
    if (m->request.kind == HRANA_OPEN_CURSOR)
        return c->has_cursor || channel_find(c->socket, m, true) != NULL;
    return m->request.kind == HRANA_OPEN_STREAM;
}

void api_socket_channels_add(struct api_socket *s, struct api_socket_message *m)
{
    const struct hrana_request *q = &m->parsed.request;
    const bool by_cursor = q->kind == HRANA_FETCH_CURSOR || q->kind == HRANA_CLOSE_CURSOR;
    struct channel *c = channel_find(s, &m->parsed, by_cursor);

    if (q->kind == HRANA_STORE_SQL) {
        const int rc = s->texts ? 0 : api_stream_open(&s->op.conn->request, false, &s->texts);
        respond(s, m, rc ? no_stream(rc) : api_hrana_text_store(s->texts, &q->text));
    } else if (q->kind == HRANA_CLOSE_SQL) {
        if (s->texts)
            api_stream_remove_text(s->texts, q->text.id);
        respond(s, m, no_error);
    } else if (c && opens_twice(c, &m->parsed)) {
        websocket_close(s->websocket, WEBSOCKET_POLICY_VIOLATION,
                        "this stream or cursor is already open");
        api_socket_message_free(s, m);
    } else if (q->kind == HRANA_OPEN_STREAM) {
        respond(s, m, channel_open(s, m->parsed.stream_id));
    } else if (c) {
        channel_add(c, m);
    } else if (q->kind == HRANA_CLOSE_STREAM || q->kind == HRANA_CLOSE_CURSOR) {
        if (q->kind == HRANA_CLOSE_STREAM && s->refused_count > 0)
            s->refused_count--;
        respond(s, m, no_error); /* a client also closes what has failed to open */
    } else if (s->refused_count > 0) {
        /* Clients do not wait for the response to OPEN_STREAM, so they report this error. */
        respond(s, m, beyond_stream_limit());
    } else {
        respond(s, m, api_hrana_error_of("STREAM_NOT_OPEN", "this stream or cursor is not open"));
    }
}
