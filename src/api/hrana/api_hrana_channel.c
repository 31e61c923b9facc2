/* api_hrana_channel.c — the streams and cursors of a WebSocket. A cursor executes its whole batch when
 * it is opened, and keeps the entries, one on each line. */
#include "api_hrana_socket.h"

enum { TURN_BYTES = 256 * 1024 }; /* of the messages that start in one turn; of one fetch */

struct lane {
    /* The place of its request, payload and arena. It has no transport, and is in no list. */
    struct api_conn conn;
    struct list link;
    struct api_socket *socket;
    int32_t stream_id, cursor_id;
    bool has_cursor; /* as of the last message that was added */
    bool closing;    /* CLOSE_STREAM was added */
    bool broken;     /* an error has closed its stream */
    /* Between requests it is kept only for a transaction, so idle lanes take no stream from other
     * clients. */
    struct api_stream *stream;
    struct wire_session session;        /* of its last stream; not `own`: there was none */
    struct list queue;                  /* while conn.busy, its first message runs */
    struct hrana_request request;       /* of the message that runs */
    struct buf entries;                 /* of its cursor, not fetched yet */
    struct api_socket_message *dropped; /* it ran when the lane was closed; NULL: none */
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

static struct api_socket_message *first_message(const struct lane *l)
{
    return LIST_ENTRY(l->queue.next, struct api_socket_message, link);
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

static struct api_hrana_error too_many_streams(void)
{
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

static void entries_free(struct lane *l)
{
    l->socket->cursor_bytes -= l->entries.cap;
    buf_fini(&l->entries);
    buf_init(&l->entries, 0);
}

/* Copies the entries. Returns false if the memory budget has no room for them. */
static bool entries_keep(struct lane *l, struct slice entries)
{
    entries_free(l);
    buf_init(&l->entries, entries.len);
    const struct mem_scope outer =
        mem_enter(api_conn_account(&l->conn, NODE_MEMORY_EXECUTION), MEM_STRICT);
    const int rc = buf_append_slice(&l->entries, entries);
    (void)mem_leave(outer);
    l->socket->cursor_bytes += l->entries.cap;
    return rc == 0;
}

static void cursor_fetch(struct lane *l, struct api_socket_message *m)
{
    struct api_hrana_answer a;

    answer_begin(&a, m);
    buf_append_str(&a.out, ",\"entries\":[");
    for (uint32_t i = 0;
         i < m->parsed.max_count && buf_len(&l->entries) > 0 && buf_len(&a.out) < TURN_BYTES; i++) {
        const struct slice rest = buf_slice(&l->entries);
        const size_t len = (size_t)((const uint8_t *)memchr(rest.data, '\n', rest.len) - rest.data);
        buf_append_str(&a.out, i > 0 ? "," : "");
        buf_append(&a.out, rest.data, len);
        buf_consume(&l->entries, len + 1);
    }
    buf_append_str(&a.out, buf_len(&l->entries) > 0 ? "],\"done\":false" : "],\"done\":true");
    answer_send(l->socket, m, &a, no_error);
}

/* ---- execution ------------------------------------------------------------------------------- */

static void lane_destroy(void *ctx)
{
    struct lane *l = ctx;

    if (l->dropped)
        api_socket_message_destroy(l->dropped);
    buf_fini(&l->conn.payload);
    arena_fini(&l->conn.arena);
    mem_free(l);
}

static void lane_free(struct lane *l)
{
    l->dropped = l->conn.busy ? first_message(l) : NULL;
    if (l->dropped)
        api_socket_message_detach(l->socket, l->dropped);
    api_conn_request_drop(&l->conn);
    if (l->stream)
        api_stream_close(l->stream);
    while (!list_empty(&l->queue))
        api_socket_message_free(l->socket, first_message(l));
    entries_free(l);
    list_remove(&l->link);
    l->socket->lane_count--;
    api_job_release(&l->conn, lane_destroy, l);
}

static void stream_keep(struct lane *l, struct api_stream *stream)
{
    l->broken = !stream;
    l->stream = stream && stream->transaction ? stream : NULL;
    if (stream && !l->stream) {
        l->session = stream->session;
        api_stream_close(stream);
    }
}

/* Returns false if the node has no free stream. */
static bool stream_open(struct lane *l)
{
    l->stream = api_stream_open(&l->socket->op.conn->request, false);
    l->broken = !l->stream;
    if (l->stream && l->session.own)
        l->stream->session = l->session;
    return !l->broken;
}

static void executed(struct api_request *r, const struct api_hrana_result *result)
{
    struct lane *l = LIST_ENTRY(r, struct lane, conn.request);
    struct api_socket *s = l->socket;
    struct api_socket_message *m = first_message(l);

    if (r->ticket != 0)
        node_abandon(s->api->node, r->ticket);
    l->conn.busy = false;
    stream_keep(l, result->stream);
    if (buf_len(&s->out) + env_stream_pending(s->op.conn->stream) + s->cursor_bytes >
        LIMIT_HRANA_LARGE_ANSWERS * s->api->limits.hrana_answer_bytes)
        websocket_close(s->websocket, WEBSOCKET_TRY_AGAIN, "too many responses are unread");
    l->idle_ns = env_now_ns(s->api->env);
    if (result->error) {
        respond(s, m, *result->error);
    } else if (result->answer->form == HRANA_FORM_CURSOR) {
        respond(s, m,
                entries_keep(l, buf_slice(&result->answer->out)) ? no_error
                                                                 : no_room_for_response());
    } else if (!frame_reserve(s, buf_len(&result->answer->out))) {
        respond(s, m, no_room_for_response());
    } else {
        websocket_send(s->websocket, buf_slice(&result->answer->out));
        api_socket_message_free(s, m);
    }
    buf_reset(&l->conn.payload, 0); /* there can be a million idle lanes */
    arena_fini(&l->conn.arena);
    env_turn_schedule(&s->turn);
}

static void execute(struct lane *l, struct api_socket_message *m)
{
    const struct api_request *handshake = &l->socket->op.conn->request;
    const bool cursor = m->parsed.request.kind == HRANA_OPEN_CURSOR;

    l->conn.request = (struct api_request){.conn = &l->conn,
                                           .database = handshake->database,
                                           .database_id = handshake->database_id,
                                           .params = handshake->params,
                                           .basic = handshake->basic,
                                           .read_only = m->read_only};
    l->conn.busy = true;
    l->request = m->parsed.request;
    if (cursor)
        l->request.kind = HRANA_BATCH;
    const struct api_hrana_task task = {.stream = l->stream,
                                        .body = {.requests = &l->request, .count = 1},
                                        .body_bytes = m->text.len + m->copied_bytes,
                                        .form = cursor ? HRANA_FORM_CURSOR : HRANA_FORM_SOCKET,
                                        .request_id = m->parsed.request_id,
                                        .done = executed};
    l->stream = NULL;
    l->conn.api->counters[API_COUNT_REQUESTS]++;
    api_hrana_start(&l->conn.request, &task);
}

/* Starts the first message. Returns false if the lane was freed. */
static bool lane_step(struct lane *l)
{
    struct api_socket_message *m = first_message(l);
    const enum hrana_kind kind = m->parsed.request.kind;

    if (kind == HRANA_CLOSE_STREAM) {
        respond(l->socket, m, no_error);
        lane_free(l);
    } else if (kind == HRANA_CLOSE_CURSOR) {
        entries_free(l);
        respond(l->socket, m, no_error);
    } else if (l->broken) {
        respond(l->socket, m,
                api_hrana_error_of("STREAM_NOT_OPEN", "an earlier error has closed the stream"));
    } else if (kind == HRANA_FETCH_CURSOR) {
        cursor_fetch(l, m);
    } else if (!l->stream && !stream_open(l)) {
        respond(l->socket, m, too_many_streams());
    } else {
        execute(l, m);
    }
    return kind != HRANA_CLOSE_STREAM;
}

/* A client that does not read its responses gets no more. */
static bool may_start(const struct api_socket *s)
{
    return !s->op.conn->output_blocked && buf_len(&s->out) < s->api->limits.http_output_bytes &&
           !websocket_is_closed(s->websocket);
}

bool api_socket_lanes_run(struct api_socket *s)
{
    bool unfinished = false;
    size_t bytes = 0;

    for (struct list *at = s->lanes.next, *next; at != &s->lanes; at = next) {
        struct lane *l = LIST_ENTRY(at, struct lane, link);
        bool exists = true;
        next = at->next;
        while (exists && !l->conn.busy && !list_empty(&l->queue) && may_start(s) &&
               bytes < TURN_BYTES) {
            bytes += first_message(l)->text.len + first_message(l)->copied_bytes;
            exists = lane_step(l);
        }
        unfinished |= exists && !list_empty(&l->queue);
    }
    if (bytes >= TURN_BYTES)
        env_turn_schedule(&s->turn);
    return unfinished;
}

void api_socket_lanes_expire(struct api_socket *s)
{
    const struct api_transaction_config *limits = &s->api->transactions;
    const uint64_t now = env_now_ns(s->api->env);

    for (struct list *at = s->lanes.next; at != &s->lanes; at = at->next) {
        const struct lane *l = LIST_ENTRY(at, struct lane, link);
        if (l->stream && l->stream->transaction && now - l->idle_ns > limits->idle_ms * ENV_MS_NS)
            (void)api_transaction_abort(l->stream->transaction,
                                        "it was idle for too long (-tx-idle-timeout)");
    }
}

void api_socket_lanes_close(struct api_socket *s)
{
    while (!list_empty(&s->lanes))
        lane_free(LIST_ENTRY(s->lanes.next, struct lane, link));
}

/* ---- new messages ---------------------------------------------------------------------------- */

static struct lane *lane_find(struct api_socket *s, const struct hrana_message *m, bool by_cursor)
{
    for (struct list *at = s->lanes.next; at != &s->lanes; at = at->next) {
        struct lane *l = LIST_ENTRY(at, struct lane, link);
        if (!l->closing && (by_cursor ? l->has_cursor && l->cursor_id == m->cursor_id
                                      : l->stream_id == m->stream_id))
            return l;
    }
    return NULL;
}

static struct api_hrana_error lane_open(struct api_socket *s, int32_t stream_id)
{
    const struct mem_scope outer = api_conn_input_enter(s->conn);
    struct lane *l = s->lane_count < LIMIT_SOCKET_STREAMS ? mem_zalloc(sizeof(*l)) : NULL;

    (void)mem_leave(outer);
    if (!l)
        return too_many_streams();
    l->socket = s;
    l->stream_id = stream_id;
    l->conn.api = s->api;
    buf_init(&l->conn.payload, LIMIT_ENTRY_BYTES);
    arena_init(&l->conn.arena, LIMIT_HTTP_BODY_BYTES);
    list_init(&l->queue);
    list_push_back(&s->lanes, &l->link);
    s->lane_count++;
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

static void lane_add(struct lane *l, struct api_socket_message *m)
{
    const enum hrana_kind kind = m->parsed.request.kind;

    list_push_back(&l->queue, &m->link);
    const struct mem_scope outer = api_conn_input_enter(l->socket->conn);
    const bool copied = texts_copy(l->socket, m);
    /* An error for this request alone could let the later ones run outside of their transaction. */
    if (mem_leave(outer))
        websocket_close(l->socket->websocket, WEBSOCKET_TRY_AGAIN, err_text_of(ERR_NOMEM));
    else if (!copied)
        websocket_close(l->socket->websocket, WEBSOCKET_TOO_BIG, "a request needs too much memory");
    if (kind == HRANA_OPEN_CURSOR || kind == HRANA_CLOSE_CURSOR) {
        l->has_cursor = kind == HRANA_OPEN_CURSOR;
        l->cursor_id = m->parsed.cursor_id;
    }
    l->closing = kind == HRANA_CLOSE_STREAM;
}

void api_socket_lanes_add(struct api_socket *s, struct api_socket_message *m)
{
    const struct hrana_request *q = &m->parsed.request;
    struct lane *l = lane_find(s, &m->parsed, q->kind >= HRANA_FETCH_CURSOR);

    if (q->kind == HRANA_STORE_SQL) {
        s->texts = s->texts ? s->texts : api_stream_open(&s->op.conn->request, false);
        respond(s, m, s->texts ? api_hrana_text_store(s->texts, &q->text) : too_many_streams());
    } else if (q->kind == HRANA_CLOSE_SQL) {
        if (s->texts)
            api_stream_remove_text(s->texts, q->text.id);
        respond(s, m, no_error);
    } else if (l && (q->kind == HRANA_OPEN_STREAM ||
                     (q->kind == HRANA_OPEN_CURSOR &&
                      (l->has_cursor || lane_find(s, &m->parsed, true))))) {
        websocket_close(s->websocket, WEBSOCKET_POLICY_VIOLATION,
                        "this stream or cursor is already open");
        api_socket_message_free(s, m);
    } else if (q->kind == HRANA_OPEN_STREAM) {
        respond(s, m, lane_open(s, m->parsed.stream_id));
    } else if (l) {
        lane_add(l, m);
    } else if (q->kind == HRANA_CLOSE_STREAM || q->kind == HRANA_CLOSE_CURSOR) {
        respond(s, m, no_error); /* a client also closes what has failed to open */
    } else {
        respond(s, m, api_hrana_error_of("STREAM_NOT_OPEN", "this stream or cursor is not open"));
    }
}
