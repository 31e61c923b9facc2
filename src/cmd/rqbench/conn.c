/* conn.c — one HTTP connection.
 *
 *   CLOSED ─conn_send─► OPENING ─opened─► OPEN ─failure, timeout, end─► CLOSING ─closed─► CLOSED
 *
 * A request that is sent in CLOSING waits for CLOSED. */
#include "conn.h"

#include <rq/util/assert.h>

enum { HEAD_MAX = 64 * 1024, BODY_MAX = 1 << 30, PENDING_MAX = 1 << 30 };

static void conn_close(struct conn *c)
{
    if (c->state != CONN_OPENING && c->state != CONN_OPEN)
        return;
    c->state = CONN_CLOSING;
    env_stream_close(c->stream);
}

static void reply(struct conn *c, const struct conn_reply *r)
{
    if (!c->waiting)
        return;
    c->waiting = false;
    env_timer_disarm(&c->timeout);
    c->replied(c, r);
}

static void fail(struct conn *c, int rc)
{
    const struct conn_reply r = {.rc = rc};
    conn_close(c);
    reply(c, &r);
}

/* replied() must not be called within conn_send. */
static void fail_later(struct conn *c, int rc)
{
    c->failure = rc;
    if (rc != 0)
        env_timer_arm(&c->timeout, 0);
}

static void write_request(struct conn *c)
{
    fail_later(c, env_stream_write(c->stream, &c->request, 1, PENDING_MAX));
}

/* ---- events of the stream -------------------------------------------------------------------- */

static void on_opened(void *ctx, int rc)
{
    struct conn *c = ctx;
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
static void on_message(struct conn *c, const struct http_message *m)
{
    const struct conn_reply r = {.status = m->status, .body = m->body};
    bool again = m->keep_alive;
    /* The callback can send the next request, which must not use a connection that is about to
     * close. */
    if (!again)
        conn_close(c);
    reply(c, &r);
    http_parser_next(c->parser);
}

static void on_data(void *ctx, struct slice bytes)
{
    struct conn *c = ctx;
    const struct http_message *message = NULL;
    struct http_refusal refusal;
    size_t used = 0;
    enum http_progress progress = http_parser_feed(c->parser, bytes, &used, &message, &refusal);
    if (progress == HTTP_BAD || (progress == HTTP_MESSAGE && (used < bytes.len || !c->waiting)))
        fail(c, ERR_PROTOCOL);
    else if (progress == HTTP_MESSAGE)
        on_message(c, message);
}

static void on_ended(void *ctx, int rc)
{
    struct conn *c = ctx;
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

static void conn_open(struct conn *c);

static void on_closed(void *ctx)
{
    struct conn *c = ctx;
    c->state = CONN_CLOSED;
    c->stream = NULL;
    http_parser_destroy(c->parser);
    c->parser = NULL;
    if (c->stopping)
        c->stopped(c);
    else if (c->waiting)
        conn_open(c);
}

static const struct env_stream_events events = {on_opened, on_data, on_ended, on_drained,
                                                on_closed};

/* ---- start and stop -------------------------------------------------------------------------- */

static void conn_open(struct conn *c)
{
    const struct http_parser_limits limits = {.header_bytes_max = HEAD_MAX,
                                              .body_bytes_max = BODY_MAX};
    int rc = http_parser_create(HTTP_CLIENT, &limits, &c->parser);
    if (rc == 0)
        rc = env_stream_connect(c->target->net, c->target->address, &events, c, &c->stream);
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
    struct conn *c = t->ctx;
    int rc = c->failure;
    c->failure = 0;
    if (c->stopping)
        c->stopped(c);
    else
        fail(c, rc != 0 ? rc : ERR_TIMEOUT);
}

void conn_init(struct conn *c, const struct conn_target *target,
               void (*replied)(struct conn *, const struct conn_reply *), void *ctx)
{
    memset(c, 0, sizeof(*c));
    c->ctx = ctx;
    c->target = target;
    c->replied = replied;
    env_timer_init(&c->timeout, target->env, on_timer, c);
}

void conn_send(struct conn *c, struct slice request)
{
    ASSERT(!c->waiting);
    ASSERT(!c->stopping);
    c->waiting = true;
    c->request = request;
    env_timer_arm(&c->timeout, c->target->timeout_ns);
    if (c->state == CONN_CLOSED)
        conn_open(c);
    else if (c->state == CONN_OPEN)
        write_request(c);
}

void conn_stop(struct conn *c, void (*stopped)(struct conn *))
{
    ASSERT(!c->stopping);
    c->stopping = true;
    c->stopped = stopped;
    c->waiting = false;
    if (c->state == CONN_CLOSED)
        env_timer_arm(&c->timeout, 0);
    else
        env_timer_disarm(&c->timeout);
    conn_close(c);
}
