/* sim_http_client.c — sends HTTP requests over simulated streams and parses the responses
 * (sim_http_client.h). Code that runs on the host of the client uses only the env of that host.
 * struct sim_http_client belongs to the simulator. */
#include "sim_http_client.h"
#include "sim_operator.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <stdlib.h>
#include <string.h>

/* A larger response would count as a lost connection, so a backup of that size would not be checked. */
enum { BODY_MAX = 256 * 1024 * 1024 };
enum { READ_PAUSE_MAX_MS = 200, SMALL_BUFFER_BYTES = 1500 };

struct sim_http_conn {            /* one TCP connection; on_closed() frees it */
    struct sim_http_client *http; /* NULL: the client has dropped this connection */
    struct env_stream *stream;
    struct sim_server *server;
    struct http_conn_parser *parser;
    struct env_timer read_pause;
    bool opened, half_closed;
    bool socket, upgraded;
    struct buf frames; /* socket: input that is not parsed yet */
    uint64_t incarnation;
};

static bool is_unusual(const struct sim_http_client *t, uint32_t percent)
{
    return t->rng && t->sim->plan.unusual_http && prng_below(t->rng, 100) < percent;
}

void sim_http_request_add(struct sim_text *q, const struct sim_http_client *t, const char *method,
                          const char *target, const char *header, struct slice body)
{
    bool signs_in = t->sim->plan.services.auth && !strstr(header, "Authorization:");

    sim_text_add(q, "%s %s HTTP/1.1\r\nHost: sim\r\n%s%s%s%s", method, target, header,
                 signs_in ? SIM_AUTHORIZATION : "", is_unusual(t, 3) ? "Connection: close\r\n" : "",
                 is_unusual(t, 5) ? "Expect: 100-continue\r\n" : "");
    if (!is_unusual(t, 15)) {
        sim_text_add(q, "Content-Length: %zu\r\n\r\n", body.len);
        sim_text_put(q, body);
        return;
    }
    sim_text_add(q, "Transfer-Encoding: chunked\r\n\r\n");
    for (size_t at = 0, len; at < body.len; at += len) {
        len = prng_range(t->rng, 1, body.len - at);
        sim_text_add(q, "%zx%s\r\n", len, len % 4 ? "" : ";name=value");
        sim_text_put(q, slice_of(body.data + at, len));
        sim_text_add(q, "\r\n");
    }
    sim_text_add(q, "0\r\n%s\r\n", body.len % 4 ? "" : "Trailer-Field: 1\r\n");
}

/* RFC 6455 §5.2 */
static void frame_add(struct sim_text *q, uint8_t first_byte, struct slice payload)
{
    const uint8_t mask[] = {1, 2, 4, (uint8_t)payload.len};
    const uint8_t head[] = {first_byte, (uint8_t)(0x80 | (payload.len < 126 ? payload.len : 126)),
                            (uint8_t)(payload.len >> 8), (uint8_t)payload.len};

    ASSERT(payload.len <= UINT16_MAX);
    sim_text_put(q, slice_of(head, payload.len < 126 ? 2 : 4));
    sim_text_put(q, slice_of(mask, sizeof(mask)));
    for (size_t i = 0; i < payload.len; i++)
        sim_text_put(q, slice_of(&(uint8_t){payload.data[i] ^ mask[i % 4]}, 1));
}

void sim_socket_message_add(struct sim_text *q, const struct sim_http_client *t, const char *text)
{
    enum { TEXT = 1, PING = 9, LAST = 0x80 };
    const size_t len = strlen(text), first = is_unusual(t, 20) ? prng_below(t->rng, len) : len;

    frame_add(q, first < len ? TEXT : TEXT | LAST, slice_of(text, first));
    if (first == len)
        return;
    frame_add(q, PING | LAST, slice_str("ping"));
    frame_add(q, LAST, slice_of(text + first, len - first));
}

void sim_socket_open_add(struct sim_text *q, const struct sim_http_client *t)
{
    sim_text_add(q,
                 "GET / HTTP/1.1\r\nHost: sim\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                 "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: hrana2, hrana1\r\n"
                 "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n%s\r\n",
                 t->sim->plan.services.auth ? SIM_AUTHORIZATION : "");
    sim_socket_message_add(q, t, "{\"type\":\"hello\"}");
    sim_socket_message_add(q, t,
                           "{\"type\":\"request\",\"request_id\":0,\"request\":{\"type\":"
                           "\"open_stream\",\"stream_id\":7}}");
}

void sim_http_client_drop(struct sim_http_client *t)
{
    struct sim_http_conn *k = t->conn;

    t->conn = NULL;
    t->due = 0;
    if (!k)
        return;
    k->http = NULL;
    env_timer_disarm(&k->read_pause);
    env_stream_close(k->stream);
}

void sim_http_client_break(struct sim_http_client *t)
{
    bool open = t->due > 0;

    sim_http_client_drop(t);
    if (open)
        t->broken(t->ctx, t->sent);
}

static void on_read_pause_over(struct env_timer *timer)
{
    struct sim_http_conn *k = timer->ctx;

    env_stream_read_start(k->stream);
}

static void conn_send(struct sim_http_client *t)
{
    struct sim_http_conn *k = t->conn;

    t->sent = true;
    if (strncmp((const char *)t->requests.data, "HEAD ", 5) == 0)
        http_parser_no_body(k->parser);
    if (env_stream_write(k->stream, &t->requests, 1, BODY_MAX)) {
        sim_http_client_break(t);
    } else if (!k->socket && is_unusual(t, 8)) {
        k->half_closed = t->asked.is_half_closed = true;
        sim_stream_shutdown(k->stream);
    } else if (is_unusual(t, 3)) {
        env_stream_read_stop(k->stream);
        env_timer_arm(&k->read_pause, prng_below(t->rng, READ_PAUSE_MAX_MS * ENV_MS_NS));
    }
}

static void on_opened(void *ctx, int rc)
{
    struct sim_http_conn *k = ctx;

    if (!k->http)
        return;
    if (rc) {
        sim_http_client_break(k->http);
        return;
    }
    k->opened = true;
    if (is_unusual(k->http, 40))
        sim_stream_buffers_set(k->stream, SMALL_BUFFER_BYTES);
    k->incarnation = host_incarnation(k->server->host);
    env_stream_read_start(k->stream);
    if (k->http->due && !k->http->sent)
        conn_send(k->http);
}

static struct wire_failure failure_read(struct sim *s, const struct http_message *m,
                                        const char *body)
{
    const struct slice code = http_header_value(m, WIRE_CODE_HEADER);
    /* Version 1 of libSQL's protocol gives an error status to a failed statement. */
    const bool is_of_statement =
        strstr(body, "{\"message\":") == body && !strstr(body, "\"error\":");

    if (code.len > 0)
        return wire_failure_of_response(m->status, code, http_header_value(m, WIRE_OUTCOME_HEADER));
    if (m->status >= 400 && !is_of_statement)
        sim_violate(s, SIM_C15, "an error without a code, with status %d: %.300s", m->status, body);
    return (struct wire_failure){0};
}

static void on_message(struct sim_http_conn *k, const struct http_message *m)
{
    struct sim_http_client *t = k->http;
    bool close = !m->keep_alive || (k->half_closed && t->due == 1);

    if (!t->due || !t->sent) {
        sim_violate(t->sim, SIM_C8, "a response without a request: status %d", m->status);
        return;
    }
    char *body = malloc(m->body.len + 1);
    if (m->body.len)
        memcpy(body, m->body.data, m->body.len);
    body[m->body.len] = '\0';
    struct sim_answer a = {.status = m->status,
                           .body = body,
                           .len = m->body.len,
                           .failure = failure_read(t->sim, m, body),
                           .replayed = http_header_find(m, "Idempotency-Replayed") != NULL,
                           .message = m,
                           .client = t,
                           .incarnation = k->incarnation};
    bool more = --t->due > 0;
    if (close) /* before the callback, which may send the next request */
        sim_http_client_drop(t);
    t->answered(t->ctx, &a);
    if (close && more)
        t->broken(t->ctx, true);
    free(body);
}

static size_t text_find(struct slice bytes, const char *text)
{
    for (size_t at = 0; at + strlen(text) <= bytes.len; at++)
        if (memcmp(bytes.data + at, text, strlen(text)) == 0)
            return at;
    return SIZE_MAX;
}

/* Processes the response to the handshake, or one frame. Returns its length; 0: it is incomplete.
 */
static size_t socket_take(struct sim_http_conn *k, struct slice in)
{
    enum { LAST_TEXT = 0x81, CLOSE = 0x88 };

    if (!k->upgraded) {
        const size_t end = text_find(in, "\r\n\r\n");
        k->upgraded = end != SIZE_MAX;
        if (k->upgraded && text_find(in, "HTTP/1.1 101 ") != 0)
            sim_http_client_break(k->http);
        return k->upgraded ? end + 4 : 0;
    }
    if (in.len < 2)
        return 0;
    size_t head = 2;
    if (in.data[1] == 126)
        head = 4;
    else if (in.data[1] == 127)
        head = 10;
    size_t len = head == 2 ? in.data[1] : 0;
    for (size_t i = 2; i < head && i < in.len; i++)
        len = len << 8 | in.data[i];
    if (in.len < head + len)
        return 0;
    const struct http_message m = {
        .status = 200, .keep_alive = true, .body = slice_of(in.data + head, len)};
    if (in.data[0] == CLOSE)
        sim_http_client_break(k->http);
    else if (in.data[0] == LAST_TEXT && text_find(m.body, "\"request_id\":1,") != SIZE_MAX)
        on_message(k, &m);
    return head + len;
}

static void on_data(void *ctx, struct slice bytes)
{
    struct sim_http_conn *k = ctx;

    if (k->socket) {
        (void)buf_append_slice(&k->frames, bytes);
        for (size_t len; k->http && (len = socket_take(k, buf_slice(&k->frames))) > 0;)
            buf_consume(&k->frames, len);
        return;
    }
    while (k->http && bytes.len) {
        const struct http_message *m;
        struct http_refusal refusal;
        size_t used;
        enum http_progress p = http_parser_feed(k->parser, bytes, &used, &m, &refusal);
        if (p == HTTP_BAD) { /* bits flipped on the wire, or a broken server: there is no way to
                              * distinguish them */
            sim_http_client_break(k->http);
            return;
        }
        bytes.data += used;
        bytes.len -= used;
        if (p == HTTP_MESSAGE) {
            on_message(k, m);
            http_parser_next(k->parser);
        }
    }
}

static void on_ended(void *ctx, int rc)
{
    struct sim_http_conn *k = ctx;
    const struct http_message *m;

    /* In HTTP/1.0 the end of the connection may end a response. */
    if (k->http && rc == ERR_EOF && http_parser_eof(k->parser, &m) == HTTP_MESSAGE)
        on_message(k, m);
    if (k->http)
        sim_http_client_break(k->http);
}

static void on_drained(void *ctx)
{
    (void)ctx;
}

static void on_closed(void *ctx)
{
    struct sim_http_conn *k = ctx;
    http_parser_destroy(k->parser);
    buf_fini(&k->frames);
    mem_free(k);
}

static const struct env_stream_events conn_events = {on_opened, on_data, on_ended, on_drained,
                                                     on_closed};

static void conn_open(struct sim_http_client *t, struct sim_server *v)
{
    static const struct http_parser_limits limits = {.header_bytes_max = 65536,
                                                     .body_bytes_max = BODY_MAX};
    struct sim_http_conn *k = mem_must_zalloc(sizeof(*k));

    k->http = t;
    k->server = v;
    k->socket = t->socket;
    buf_init(&k->frames, BODY_MAX);
    env_timer_init(&k->read_pause, t->env, on_read_pause_over, k);
    int rc = http_parser_create(HTTP_CLIENT, &limits, &k->parser);
    ASSERT(rc == 0);
    rc = env_stream_connect(t->env, v->api_addr, &conn_events, k, &k->stream);
    ASSERT(rc == 0);
    t->conn = k;
}

static struct sim_asked asked_of(const struct sim_http_client *t, struct slice requests)
{
    const bool is_socket = t->conn ? t->conn->socket : t->socket;
    const bool is_libsql =
        is_socket || text_contains(requests, "/pipeline") || text_contains(requests, "/cursor");

    return (struct sim_asked){
        .at_ns = world_now_ns(t->sim->world),
        .has_stream = is_libsql || text_contains(requests, "/db/transaction") ||
                      text_contains(requests, "/db/import"),
        .is_queued = text_contains(requests, "?queue") || text_contains(requests, "&queue"),
        .has_key = text_contains(requests, "Idempotency-Key"),
        .has_freshness = text_contains(requests, "freshness="),
        .names_database = t->is_of_tenant,
    };
}

void sim_http_client_ask(struct sim_http_client *t, struct sim_server *v, struct slice requests,
                         uint32_t count)
{
    ASSERT(!t->due && count);
    if (t->conn && t->conn->server != v)
        sim_http_client_drop(t);
    t->requests = requests;
    t->asked = asked_of(t, requests);
    t->sent = false;
    t->due = count;
    if (!t->conn)
        conn_open(t, v);
    else if (t->conn->opened)
        conn_send(t);
}
