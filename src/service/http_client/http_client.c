/* http_client.c — the states of the connection.
 *
 *   CLOSED ─send─► OPENING ─opened─► OPEN ─failure, timeout, end─► CLOSING ─closed─► CLOSED
 *
 * A request that is sent in CLOSING waits for CLOSED. A client is freed only in CLOSED. */
#include <rq/http_client.h>
#include <rq/util/mem.h>

#include <rq/util/assert.h>

enum { HEAD_MAX = 64 * 1024, PENDING_MAX = 1 << 30 };

struct http_client {
    struct http_client_target target;
    http_client_reply_fn *replied; /* NULL after http_client_close */
    void (*closed)(void *ctx);
    void *ctx;
    enum { CONN_CLOSED, CONN_OPENING, CONN_OPEN, CONN_CLOSING } state;
    struct env_stream *stream;
    struct http_conn_parser *parser;
    struct env_timer timeout;
    struct slice request;
    bool waiting; /* replied() will be called */
    int failure;  /* of a call that cannot report it; the timer does */
    uint8_t peeked[HTTP_CLIENT_PEEK_BYTES];
    size_t peeked_len;
};

static void conn_close(struct http_client *c)
{
    if (c->state != CONN_OPENING && c->state != CONN_OPEN)
        return;
    c->state = CONN_CLOSING;
    env_stream_close(c->stream);
}

static void reply(struct http_client *c, const struct http_client_reply *r)
{
    if (!c->waiting)
        return;
    c->waiting = false;
    env_timer_disarm(&c->timeout);
    c->replied(c->ctx, r);
}

static void fail(struct http_client *c, int rc)
{
    const struct http_client_reply r = {.rc = rc, .connected = c->state == CONN_OPEN};
    conn_close(c);
    reply(c, &r);
}

/* replied() must not be called within http_client_send. */
static void fail_later(struct http_client *c, int rc)
{
    c->failure = rc;
    if (rc != 0)
        env_timer_arm(&c->timeout, 0);
}

static void write_request(struct http_client *c)
{
    fail_later(c, env_stream_write(c->stream, &c->request, 1, PENDING_MAX));
}

/* ---- events of the stream -------------------------------------------------------------------- */

static void on_opened(void *ctx, int rc)
{
    struct http_client *c = ctx;
    if (rc != 0) {
        fail(c, rc);
        return;
    }
    c->state = CONN_OPEN;
    env_stream_read_start(c->stream);
    if (c->waiting)
        write_request(c);
}

/* message: valid until the next call of the parser, so the reply is processed first. */
static void on_message(struct http_client *c, const struct http_message *m)
{
    const struct http_client_reply r = {
        .status = m->status, .body = m->body, .message = m, .connected = true};
    /* The callback can send the next request, which must not use a connection that is about to
     * close. */
    if (!m->keep_alive)
        conn_close(c);
    reply(c, &r);
    http_parser_next(c->parser);
}

static void peek(struct http_client *c, struct slice bytes)
{
    for (size_t i = 0; i < bytes.len && c->peeked_len < sizeof(c->peeked); i++)
        c->peeked[c->peeked_len++] = bytes.data[i];
    if (c->peeked_len < sizeof(c->peeked))
        return;
    conn_close(c);
    reply(c, &(struct http_client_reply){.connected = true, .body = {c->peeked, c->peeked_len}});
}

static void on_data(void *ctx, struct slice bytes)
{
    struct http_client *c = ctx;
    const struct http_message *message = NULL;
    struct http_refusal refusal;
    size_t used = 0;
    if (c->target.peeks) {
        peek(c, bytes);
        return;
    }
    enum http_progress progress = http_parser_feed(c->parser, bytes, &used, &message, &refusal);
    if (progress == HTTP_BAD || (progress == HTTP_MESSAGE && (used < bytes.len || !c->waiting)))
        fail(c, ERR_PROTOCOL);
    else if (progress == HTTP_MESSAGE)
        on_message(c, message);
}

static void on_ended(void *ctx, int rc)
{
    struct http_client *c = ctx;
    const struct http_message *message = NULL;
    if (rc == ERR_EOF && http_parser_eof(c->parser, &message) == HTTP_MESSAGE && c->waiting) {
        on_message(c, message);
        return;
    }
    fail(c, rc == ERR_EOF ? ERR_RESET : rc);
}

static void on_drained(void *ctx)
{
    (void)ctx;
}

static void conn_open(struct http_client *c);

static void on_closed(void *ctx)
{
    struct http_client *c = ctx;
    c->state = CONN_CLOSED;
    c->stream = NULL;
    c->peeked_len = 0;
    http_parser_destroy(c->parser);
    c->parser = NULL;
    if (c->waiting)
        conn_open(c);
    if (c->replied)
        return;
    if (c->closed)
        c->closed(c->ctx);
    mem_free(c);
}

static const struct env_stream_events events = {on_opened, on_data, on_ended, on_drained,
                                                on_closed};

/* ---- start and stop -------------------------------------------------------------------------- */

static void conn_open(struct http_client *c)
{
    const struct http_parser_limits limits = {.header_bytes_max = HEAD_MAX,
                                              .body_bytes_max = c->target.body_bytes_max};
    int rc = http_parser_create(HTTP_CLIENT, &limits, &c->parser);
    if (rc == 0)
        rc = env_stream_connect(c->target.net, c->target.address, &events, c, &c->stream);
    if (rc == 0) {
        c->state = CONN_OPENING;
        return;
    }
    http_parser_destroy(c->parser);
    c->parser = NULL;
    fail_later(c, rc);
}

static void on_timer(struct env_timer *t)
{
    struct http_client *c = t->ctx;
    int rc = c->failure;
    c->failure = 0;
    fail(c, rc != 0 ? rc : ERR_TIMEOUT);
}

struct http_client *http_client_create(const struct http_client_target *target,
                                       http_client_reply_fn *replied, void *ctx)
{
    struct http_client *c = mem_alloc(sizeof(*c));

    if (!c)
        return NULL;
    *c = (struct http_client){.target = *target, .replied = replied, .ctx = ctx};
    env_timer_init(&c->timeout, target->env, on_timer, c);
    return c;
}

void http_client_send(struct http_client *c, struct slice request)
{
    ASSERT(!c->waiting);
    ASSERT(c->replied != NULL);
    c->waiting = true;
    c->request = request;
    env_timer_arm(&c->timeout, c->target.timeout_ns);
    if (c->state == CONN_CLOSED)
        conn_open(c);
    else if (c->state == CONN_OPEN)
        write_request(c);
}

void http_client_close(struct http_client *c, void (*closed)(void *ctx))
{
    if (!c)
        return;
    c->replied = NULL;
    c->closed = closed;
    c->waiting = false;
    env_timer_disarm(&c->timeout);
    if (c->state == CONN_CLOSED)
        on_closed(c);
    else
        conn_close(c);
}
