/* api_hrana_socket.c — accepts a WebSocket of a libSQL client, checks its credentials, and limits
 * its memory and time (api_hrana_socket.h). */
#include "api_hrana_socket.h"

#include <rq/util/text.h>

enum {
    FEED_BYTES = 4096,       /* so much input can arrive beyond the limit of has_room */
    MESSAGE_OVERHEAD = 1024, /* the first chunk of an arena */
    ARENA_MAX = 256 * 1024 * 1024,
    OUT_MAX = 1 << 30,
    CHECK_MS = 5000,
    PAUSE_MS = 100,
    CHECKS_PER_PING = 6, /* proxies close a connection that is silent for a minute */
};

static struct api_socket *socket_of(struct api_op *op)
{
    return LIST_ENTRY(op, struct api_socket, op);
}

static struct api_socket_message *inbox_first(const struct api_socket *s)
{
    return LIST_ENTRY(s->inbox.next, struct api_socket_message, link);
}

static void socket_free(struct api_op *op)
{
    struct api_socket *s = socket_of(op);

    api_socket_channels_close(s);
    if (s->checking) {
        struct api_socket_message *m = inbox_first(s);
        api_socket_message_detach(s, m);
        api_job_release(s->conn, api_socket_message_destroy, m);
    }
    while (!list_empty(&s->inbox))
        api_socket_message_free(s, inbox_first(s));
    if (s->texts)
        api_stream_close(s->texts);
    env_timer_disarm(&s->timer);
    env_turn_cancel(&s->turn);
    websocket_destroy(s->websocket);
    buf_fini(&s->out);
    mem_wipe(&s->credentials, sizeof(s->credentials));
    mem_free(s);
}

/* ---- messages -------------------------------------------------------------------------------- */

static void message_arrived(void *ctx, struct slice text)
{
    struct api_socket *s = ctx;
    struct arena arena;

    arena_init(&arena, ARENA_MAX);
    struct api_socket_message *m = arena_alloc(&arena, sizeof(*m));
    const char *copy = m ? arena_dup(&arena, text.data, text.len) : NULL;
    if (!copy) {
        websocket_close(s->websocket, WEBSOCKET_TRY_AGAIN, err_text_of(ERR_NOMEM));
        arena_fini(&arena);
        return;
    }
    *m = (struct api_socket_message){.arena = arena,
                                     .text = slice_of(copy, text.len),
                                     .bytes = arena.used_bytes + MESSAGE_OVERHEAD};
    s->pending_bytes += m->bytes;
    list_push_back(&s->inbox, &m->link);
}

static void refuse(struct api_socket *s, const struct api_hrana_error *e, bool hello)
{
    struct buf text;

    buf_init(&text, 1024);
    buf_append_str(&text, "{\"type\":\"hello_error\",\"error\":");
    api_hrana_error_write(&text, e, false);
    if (buf_append_byte(&text, '}') == 0 && hello)
        websocket_send(s->websocket, buf_slice(&text));
    buf_fini(&text);
    websocket_close(s->websocket, WEBSOCKET_POLICY_VIOLATION, (const char *)e->text.data);
}

static void credentials_checked(struct api_request *r, enum auth_queue_result answer);

static void database_bound(struct api_request *r, const struct node_answer *a)
{
    struct api_socket *s = socket_of(r->op);

    s->bound = a->rc == 0;
    if (s->bound) {
        credentials_checked(r, AUTH_QUEUE_YES);
        return;
    }
    const struct api_hrana_error e = api_hrana_error_of(wire_failure_code(a->rc), a->text);
    refuse(s, &e, true);
    env_turn_schedule(&s->turn);
}

static void credentials_checked(struct api_request *r, enum auth_queue_result answer)
{
    struct api_socket *s = socket_of(r->op);
    struct api_socket_message *m = inbox_first(s);
    const bool hello = m->parsed.request.kind == HRANA_HELLO;

    if (answer == AUTH_QUEUE_YES && !s->bound) {
        api_choice_prepare(r, true, database_bound);
        return;
    }
    s->checking = false;
    env_turn_schedule(&s->turn);
    const char *refusal = answer == AUTH_QUEUE_YES ? api_conn_admit(r->conn) : NULL;
    if (answer == AUTH_QUEUE_FULL) {
        websocket_close(s->websocket, WEBSOCKET_TRY_AGAIN, "too many passwords are being checked");
    } else if (answer == AUTH_QUEUE_NO) {
        struct api_hrana_error e = api_hrana_error_of_credentials(r);
        e.prefix = "Authentication failed: ";
        refuse(s, &e, hello);
    } else if (refusal) {
        websocket_close(s->websocket, WEBSOCKET_TRY_AGAIN, refusal);
    } else if (hello) {
        websocket_send(s->websocket, slice_str("{\"type\":\"hello_ok\"}"));
        api_socket_message_free(s, m);
    } else {
        m->read_only = r->read_only;
        m->privileges = r->privileges;
        m->bytes += m->privileges.len;
        s->pending_bytes += m->privileges.len;
        list_remove(&m->link);
        api_socket_channels_add(s, m);
    }
}

/* Each message is checked, because a token can expire and a user can be removed. Without a token,
 * the Authorization header of the handshake applies. */
static void credentials_check(struct api_socket *s)
{
    struct api_request *r = &s->op.conn->request;
    const struct hrana_message *m = &inbox_first(s)->parsed;

    if (m->request.kind == HRANA_HELLO && m->token.len > 0) {
        auth_bearer_parse(m->token, &s->credentials);
        r->basic = &s->credentials;
    }
    r->auth.arena = &inbox_first(s)->arena;
    api_auth_check(r, AUTH_QUERY | AUTH_EXECUTE, API_AUTH_OR_READ_ONLY | API_AUTH_OR_TABLES,
                   credentials_checked);
}

struct parsing {
    struct api_socket_message *message;
    int rc;
    struct err_text why;
};

static void parse(struct api_request *r, void *state)
{
    struct parsing *p = state;
    struct api_socket_message *m = p->message;

    (void)r;
    p->rc = hrana_message_parse(m->text, &m->arena, &m->parsed, &p->why);
}

static void parsed(struct api_request *r, void *state)
{
    struct api_socket *s = socket_of(r->op);
    struct parsing *p = state;
    struct api_socket_message *m = p->message;

    s->pending_bytes -= m->bytes;
    m->bytes = m->arena.used_bytes + MESSAGE_OVERHEAD;
    s->pending_bytes += m->bytes;
    if (p->rc == 0 && !s->greeted && m->parsed.request.kind != HRANA_HELLO)
        p->rc = err_set(&p->why, ERR_INVALID, "the first message must be hello");
    if (p->rc) {
        websocket_close(s->websocket,
                        p->rc == ERR_INVALID ? WEBSOCKET_POLICY_VIOLATION : WEBSOCKET_TRY_AGAIN,
                        p->rc == ERR_INVALID ? p->why.text : err_text_of(p->rc));
        env_turn_schedule(&s->turn);
        return;
    }
    s->greeted = true;
    s->progress_ns = env_now_ns(s->api->env);
    credentials_check(s);
}

/* ---- the turn -------------------------------------------------------------------------------- */

static bool takes_input(const struct api_socket *s)
{
    return !websocket_is_closed(s->websocket) && !s->op.conn->output_blocked && !s->api->stopping &&
           buf_len(&s->out) < s->api->limits.http_output_bytes;
}

/* Returns true if the socket is read while its messages take so many bytes. They may all wait for a
 * transaction whose COMMIT is behind further messages. Then the limit is higher, but stays far below
 * those that close the socket. Beyond it, -tx-lock-idle ends the wait. */
static bool has_room(const struct api_socket *s, size_t bytes)
{
    const struct api *a = s->api;

    if (bytes < LIMIT_SOCKET_PENDING_BYTES)
        return true;
    if (!api_socket_channels_await_input(s))
        return false;
    const struct mem_budget *budget = node_memory_budget(a->node);
    if (budget && (bytes >= budget->plan.socket_input || mem_budget_is_short(budget)))
        return false;
    return bytes < a->limits.http_input_bytes / 4 &&
           a->bytes.input < a->limits.http_input_bytes / 2;
}

static void input_take(struct api_socket *s)
{
    struct buf *in = &s->op.conn->in;

    while (takes_input(s) && !s->checking && has_room(s, s->copied_bytes)) {
        if (!list_empty(&s->inbox)) {
            struct parsing p = {.message = inbox_first(s)};
            s->checking = true;
            /* A socket keeps many messages, so even the smallest count. */
            const struct mem_scope outer =
                mem_enter(api_conn_account(s->conn, NODE_MEMORY_INPUT), MEM_COUNTED);
            api_job_run(&s->conn->request, p.message->text.len, parse, parsed, &p, sizeof(p));
            (void)mem_leave(outer);
        } else if (buf_len(in) > 0 && has_room(s, s->pending_bytes)) {
            const size_t len = buf_len(in) < FEED_BYTES ? buf_len(in) : FEED_BYTES;
            const struct mem_scope outer = api_conn_input_enter(s->conn);
            websocket_feed(s->websocket, slice_of(buf_slice(in).data, len));
            (void)mem_leave(outer);
            buf_consume(in, len);
            if (!s->greeted && websocket_held(s->websocket) > LIMIT_SOCKET_HELLO_BYTES)
                websocket_close(s->websocket, WEBSOCKET_TOO_BIG, "the first message must be hello");
            if (s->greeted)
                s->progress_ns = env_now_ns(s->api->env);
        } else {
            return;
        }
    }
}

/* The protocol cannot announce the end of a socket. So a node that will stop closes it during a pause
 * of its client, when a request is least likely to be on its way. */
static bool closes_for_stop(const struct api_socket *s)
{
    if (s->api->stopping)
        return true;
    return s->api->drain.phase >= API_DRAIN_STREAMS && !api_socket_channels_have_state(s) &&
           env_now_ns(s->api->env) - s->used_ns >= PAUSE_MS * ENV_MS_NS;
}

static void turn_run(struct env_turn *t)
{
    struct api_socket *s = t->ctx;
    struct api_conn *c = s->op.conn;

    input_take(s);
    const size_t pending_before = s->pending_bytes;
    if (pending_before > 0 || buf_len(&s->out) > 0 || websocket_held(s->websocket) > 0)
        s->used_ns = env_now_ns(s->api->env);
    if (!api_socket_channels_run(s) && closes_for_stop(s))
        websocket_close(s->websocket, WEBSOCKET_GOING_AWAY, "the node is stopping");
    if (!api_conn_buffers_count(c,
                                s->pending_bytes + s->cursor_bytes + websocket_held(s->websocket)))
        websocket_close(s->websocket, WEBSOCKET_TRY_AGAIN, "too much input in progress");
    if (s->out.failed) {
        api_conn_close(c);
        return;
    }
    if (s->pending_bytes < pending_before || buf_len(&s->out) >= s->api->limits.http_output_bytes)
        env_turn_schedule(&s->turn); /* a limit may have stopped the work */
    struct buf out = s->out;         /* sending may free the socket */
    buf_init(&s->out, OUT_MAX);
    api_conn_send(c, buf_slice(&out), websocket_is_closed(s->websocket));
    buf_fini(&out);
}

static void socket_wake(struct api_op *op)
{
    env_turn_schedule(&socket_of(op)->turn);
}

/* A client may be silent without a limit, except before its hello and within a message. */
static void timer_fired(struct env_timer *t)
{
    struct api_socket *s = t->ctx;
    struct api_conn *c = s->op.conn;
    const uint64_t now = env_now_ns(s->api->env);
    const size_t unsent = env_stream_pending(c->stream);
    const bool in_message = websocket_held(s->websocket) > 0 && buf_len(&c->in) == 0;

    if (s->greeted && (unsent < s->unsent || (unsent == 0 && !in_message)))
        s->progress_ns = now;
    s->unsent = unsent;
    if (now - s->progress_ns >=
        (s->greeted ? LIMIT_HTTP_IDLE_MS : LIMIT_HTTP_HEADER_MS) * ENV_MS_NS) {
        api_conn_close(c);
        return;
    }
    api_socket_channels_expire(s);
    if (++s->checks % CHECKS_PER_PING == 0)
        websocket_ping(s->websocket);
    env_turn_schedule(&s->turn);
    env_timer_arm(t, CHECK_MS * ENV_MS_NS);
}

/* ---- the handshake (RFC 6455 §4.2) ----------------------------------------------------------- */

/* Returns true if one of the headers with this name lists the item. Both are in lower case. */
static bool header_lists(const struct http_message *m, const char *name, const char *item)
{
    for (const struct http_header *h = m->headers; h < m->headers + m->header_count; h++) {
        if (!slice_equal_str_nocase(h->name, name))
            continue;
        for (struct slice rest = h->value; rest.len > 0;)
            if (slice_equal_str_nocase(slice_trim(text_cut(&rest, ',')), item))
                return true;
    }
    return false;
}

/* Returns the newest subprotocol that the client offers and this server supports, or NULL. */
static const char *protocol_choose(const struct http_message *m)
{
    static const char *const supported[] = {"hrana3", "hrana2", "hrana1"};

    for (size_t i = 0; i < sizeof(supported) / sizeof(supported[0]); i++)
        if (header_lists(m, "sec-websocket-protocol", supported[i]))
            return supported[i];
    return NULL;
}

/* Writes the response to `head`. Returns 0, or the error of a refusal and its text. */
static int handshake_answer(const struct api_request *r, struct buf *head, const char **text)
{
    const struct http_message *m = r->message;
    const char *protocol = protocol_choose(m);

    *text = "the subprotocol must be hrana1, hrana2 or hrana3; Protobuf is not supported";
    if (!protocol && http_header_find(m, "Sec-WebSocket-Protocol"))
        return ERR_INVALID;
    buf_append_str(
        head, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n");
    if (protocol)
        http_put_header(head, "Sec-WebSocket-Protocol", slice_str(protocol));
    buf_append_str(head, "Sec-WebSocket-Accept: ");
    int rc = websocket_accept_put(head, http_header_value(m, "Sec-WebSocket-Key"));
    *text = "the handshake needs Sec-WebSocket-Version 13 and a valid Sec-WebSocket-Key";
    if (rc == ERR_INVALID || !header_lists(m, "sec-websocket-version", "13"))
        return ERR_INVALID;
    *text = "the node cannot take another WebSocket now, try again";
    return rc || buf_append_str(head, "\r\n\r\n") ? ERR_FULL : 0;
}

bool api_hrana_socket(struct api_request *r)
{
    const char *text;

    if (r->message->method != HTTP_METHOD_GET || !header_lists(r->message, "upgrade", "websocket"))
        return false;
    struct api_socket *s = api_op_begin(r, sizeof(*s));
    if (!s)
        return true;
    s->api = r->conn->api;
    s->conn = r->conn;
    list_init(&s->inbox);
    list_init(&s->channels);
    buf_init(&s->out, OUT_MAX);
    env_turn_init(&s->turn, s->api->env, turn_run, s);
    env_timer_init(&s->timer, s->api->env, timer_fired, s);
    s->websocket = websocket_create(
        &(struct websocket_config){s->api->limits.http_body_bytes, &s->out, message_arrived, s});
    int rc = handshake_answer(r, &s->out, &text);
    if (rc == 0 && (!s->websocket || s->api->stopping || r->conn->saw_eof))
        rc = ERR_FULL;
    if (rc) {
        (void)api_op_end(&s->op);
        socket_free(&s->op);
        api_reply_error(r, err_http_status(rc), wire_refusal(rc), text);
        return true;
    }
    s->op.disconnected = socket_free;
    s->op.upgraded = socket_wake;
    s->progress_ns = env_now_ns(s->api->env);
    env_timer_arm(&s->timer, CHECK_MS * ENV_MS_NS);
    env_turn_schedule(&s->turn);
    return true;
}
