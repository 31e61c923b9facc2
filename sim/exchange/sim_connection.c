/* sim_connection.c — see sim_connection.h. */
#include "sim_connection.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <stdlib.h>
#include <strings.h>

/* In the memory of the client's host, because events follow after the connection was closed. */
struct sim_socket {
    struct sim_connection *connection; /* NULL: closed */
    struct env_stream *stream;
};

static void on_opened(void *ctx, int rc)
{
    struct sim_socket *k = ctx;

    if (!k->connection)
        return;
    k->connection->opened = true;
    k->connection->ended = rc != 0;
    if (rc == 0)
        env_stream_read_start(k->stream);
}

static void on_data(void *ctx, struct slice bytes)
{
    struct sim_socket *k = ctx;

    if (k->connection)
        sim_text_put(&k->connection->in, bytes);
}

static void on_ended(void *ctx, int rc)
{
    struct sim_socket *k = ctx;

    (void)rc;
    if (k->connection)
        k->connection->ended = true;
}

static void on_drained(void *ctx)
{
    (void)ctx;
}

static void socket_open(struct env *e, void *ctx)
{
    static const struct env_stream_events events = {on_opened, on_data, on_ended, on_drained,
                                                    mem_free};
    struct sim_connection *c = ctx;

    c->socket = mem_must_zalloc(sizeof(*c->socket));
    c->socket->connection = c;
    int rc = env_stream_connect(e, c->server->api_addr, &events, c->socket, &c->socket->stream);
    ASSERT(rc == 0);
}

static void socket_write(struct env *e, void *ctx)
{
    struct sim_connection *c = ctx;

    (void)e;
    if (env_stream_write(c->socket->stream, &c->out, 1, SIZE_MAX / 2))
        c->ended = true;
}

static void socket_close(struct env *e, void *ctx)
{
    struct sim_connection *c = ctx;

    (void)e;
    c->socket->connection = NULL;
    env_stream_close(c->socket->stream);
}

static void socket_shutdown(struct env *e, void *ctx)
{
    struct sim_connection *c = ctx;

    (void)e;
    sim_stream_shutdown(c->socket->stream);
}

static void host_run(struct sim_connection *c, void (*fn)(struct env *e, void *ctx))
{
    (void)host_call(sim_requester_host(c->server->sim), fn, c);
}

struct waiting {
    struct sim_connection *connection;
    size_t len;
    bool opened;
};

static bool is_unchanged(void *ctx)
{
    const struct waiting *w = ctx;
    const struct sim_connection *c = w->connection;

    return sim_after_event(c->server->sim) && !c->ended && c->in.len == w->len &&
           c->opened == w->opened;
}

bool sim_connection_wait(struct sim_connection *c, uint64_t end_ns)
{
    struct world *world = c->server->sim->world;
    struct waiting w = {c, c->in.len, c->opened};

    if (world_now_ns(world) < end_ns)
        (void)world_run_while(world, end_ns - world_now_ns(world), is_unchanged, &w);
    return c->in.len > w.len;
}

static bool more(struct sim_connection *c)
{
    return sim_connection_wait(c, c->sent_ns + SIM_RESPONSE_LIMIT_NS);
}

void sim_connection_open(struct sim_connection *c, struct sim_server *v)
{
    sim_connection_close(c);
    c->server = v;
    c->sent_ns = world_now_ns(v->sim->world);
    host_run(c, socket_open);
    (void)more(c);
}

void sim_connection_close(struct sim_connection *c)
{
    if (c->server)
        host_run(c, socket_close);
    sim_text_free(&c->in);
    *c = (struct sim_connection){0};
}

void sim_connection_shutdown(struct sim_connection *c)
{
    host_run(c, socket_shutdown);
}

void sim_connection_send(struct sim_connection *c, struct slice bytes)
{
    struct world *world = c->server->sim->world;

    world_trace(world, "request script to %s: %.*s", c->server->name, (int)bytes.len,
                (const char *)bytes.data);
    c->out = bytes;
    c->sent_ns = world_now_ns(world);
    if (c->opened && !c->ended && bytes.len > 0)
        host_run(c, socket_write);
}

void sim_connection_consume(struct sim_connection *c, size_t len, struct sim_text *out)
{
    if (len == 0)
        return;
    if (out)
        sim_text_put(out, slice_of(c->in.data, len));
    memmove(c->in.data, c->in.data + len, c->in.len - len);
    sim_text_truncate(&c->in, c->in.len - len);
}

static bool has(struct sim_connection *c, size_t len)
{
    while (c->in.len < len)
        if (!more(c))
            return false;
    return true;
}

/* Waits for the mark, and returns the offset after it; 0: it did not arrive. */
static size_t find(struct sim_connection *c, const char *mark)
{
    const char *at;

    while (!(at = strstr(sim_text_str(&c->in), mark)))
        if (!more(c))
            return 0;
    return (size_t)(at - c->in.data) + strlen(mark);
}

/* ---- HTTP (RFC 9112 §6, §7.1) ---------------------------------------------------------------- */

struct slice sim_response_header(const struct sim_response *r, struct slice name)
{
    for (const char *at = sim_text_str(&r->head); (at = strchr(at, '\n'));) {
        if (strncasecmp(++at, (const char *)name.data, name.len) != 0 || at[name.len] != ':')
            continue;
        at += name.len + 1;
        at += *at == ' ';
        return slice_of(at, strcspn(at, "\r"));
    }
    return slice_of(NULL, 0);
}

static bool chunks_read(struct sim_connection *c, struct sim_text *body)
{
    for (size_t head; (head = find(c, "\r\n")) > 0;) {
        const size_t len = strtoul(sim_text_str(&c->in), NULL, 16);
        if (!has(c, head + len + 2) || memcmp(c->in.data + head + len, "\r\n", 2) != 0)
            return false;
        sim_text_put(body, slice_of(c->in.data + head, len));
        sim_connection_consume(c, head + len + 2, NULL);
        if (len == 0)
            return true;
    }
    return false;
}

bool sim_connection_response(struct sim_connection *c, bool of_head, struct sim_response *out)
{
    sim_response_free(out);
    sim_connection_consume(c, find(c, "\r\n\r\n"), &out->head);
    if (strncmp(sim_text_str(&out->head), "HTTP/1.", 7) != 0)
        return false;
    out->status = (int)strtol(sim_text_str(&out->head) + 9, NULL, 10);
    if (of_head || out->status < 200 || out->status == 204 || out->status == 304)
        return true;
    if (sim_response_header(out, slice_str("Transfer-Encoding")).data)
        return chunks_read(c, &out->body);
    const char *length = (const char *)sim_response_header(out, slice_str("Content-Length")).data;
    const size_t len = length ? strtoul(length, NULL, 10) : SIZE_MAX;
    const bool whole = has(c, len);
    sim_connection_consume(c, whole ? len : c->in.len, &out->body);
    return length ? whole : c->ended;
}

void sim_response_free(struct sim_response *r)
{
    r->status = 0;
    sim_text_free(&r->head);
    sim_text_free(&r->body);
}

/* ---- WebSocket (RFC 6455 §5.2) --------------------------------------------------------------- */

static size_t number_at(const struct sim_connection *c, size_t at, size_t len)
{
    size_t value = 0;

    while (len-- > 0)
        value = value << 8 | (uint8_t)c->in.data[at++];
    return value;
}

bool sim_connection_message(struct sim_connection *c, struct sim_text *out)
{
    enum { TEXT = 0x81, CLOSE = 0x88, PING = 0x89, PONG = 0x8a };

    sim_text_truncate(out, 0);
    while (has(c, 2)) {
        const size_t kind = number_at(c, 0, 1), short_len = number_at(c, 1, 1);
        size_t head = 2;
        if (short_len == 126)
            head = 4;
        else if (short_len == 127)
            head = 10;
        if (!has(c, head))
            return false;
        const size_t len = head == 2 ? short_len : number_at(c, 2, head - 2);
        const size_t code_len = kind == CLOSE && len >= 2 ? 2 : 0;
        const bool skipped = kind == PING || kind == PONG;
        if (!has(c, head + len))
            return false;
        if (kind == CLOSE)
            sim_text_add(out, "close %zu ", number_at(c, head, code_len));
        sim_connection_consume(c, head + code_len, NULL);
        sim_connection_consume(c, len - code_len, skipped ? NULL : out);
        if (!skipped)
            return kind == TEXT || kind == CLOSE;
    }
    return false;
}
