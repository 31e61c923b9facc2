/* link.c — sends one HTTP request after the other, and keeps the connection between them. */
#include "link_int.h"

#include <fcntl.h>
#include <rq/util/prng.h>
#include <stdio.h>
#include <unistd.h>

enum {
    MS_NS = 1000 * 1000,
    /* A wait for the writer that is shorter, beside the round trips, does not count as busy. */
    GRACE_MS = 250,
    PATIENCE_MS = 3000,
    IDLE_CHECK_MS = 100, /* after so long, a connection is checked before it is used */
    INPUT_BYTES = 128 * 1024,
    JOINED_BYTES = 16 * 1024, /* a shorter body is sent together with the head */
    GIVEN_UP = -1,            /* by the busy handler */
    OUT_OF_PATIENCE = -2,
};

struct remote_link {
    struct link_options options;
    struct remote *remote;
    uint32_t node;
    struct link_socket socket;
    struct http_conn_parser *parser; /* NULL: not connected */
    bool ahead;                      /* remote_link_settle has a response to receive */
    uint64_t sent_ns, used_ns, round_trip_ns, patience_ns;
    struct buf head;
    uint8_t input[INPUT_BYTES];
};

static _Thread_local const struct link_socket *awaited;

static uint64_t seed_draw(void)
{
    const int fd = open("/dev/urandom", O_RDONLY | O_CLOEXEC);
    uint64_t seed = 0;

    if (fd >= 0) {
        (void)!read(fd, &seed, sizeof(seed));
        (void)close(fd);
    }
    return prng_mix(seed, prng_mix(remote_link_now_ns(), (uint64_t)getpid()));
}

static void disconnect(struct remote_link *l)
{
    link_tls_free(&l->socket);
    link_socket_close(&l->socket);
    if (l->parser)
        http_parser_destroy(l->parser);
    l->parser = NULL;
    l->ahead = false;
}

int remote_link_create(const struct remote_options *o, struct remote_link **out,
                       struct err_text *why)
{
    struct remote_link *l = mem_alloc(sizeof(*l));

    if (!l)
        return err_set(why, ERR_NOMEM, "out of memory");
    memset(l, 0, offsetof(struct remote_link, input));
    l->socket.fd = -1;
    buf_init(&l->head, 2 * JOINED_BYTES);
    int rc = link_options_parse(o, &l->options, why);
    if (rc == 0 && !(l->remote = remote_create(&l->options.config, seed_draw())))
        rc = err_set(why, ERR_NOMEM, "out of memory");
    if (rc)
        remote_link_destroy(l);
    *out = rc ? NULL : l;
    return rc;
}

void remote_link_destroy(struct remote_link *l)
{
    if (!l)
        return;
    disconnect(l);
    remote_destroy(l->remote);
    buf_wipe(&l->head);
    mem_wipe(l->options.authorization, sizeof(l->options.authorization));
    mem_free(l);
}

bool remote_link_equal(const struct remote_link *a, const struct remote_link *b)
{
    return memcmp((const uint8_t *)&a->options, (const uint8_t *)&b->options, sizeof(a->options)) ==
           0;
}

void remote_link_forked(struct remote_link *l)
{
    disconnect(l);
    remote_forked(l->remote, seed_draw());
}

void remote_link_socket_close(struct remote_link *l)
{
    link_socket_close(&l->socket);
}

struct remote *remote_link_remote(struct remote_link *l)
{
    return l->remote;
}

uint32_t remote_link_node(const struct remote_link *l)
{
    return l->node;
}

const char *remote_link_url(const struct remote_link *l)
{
    return l->options.nodes[l->node].url;
}

/* ---- one request ----------------------------------------------------------------------------- */

static bool is_canceled(const struct remote_link *l)
{
    return l->socket.condition && l->socket.condition->ended;
}

static bool connect_now(struct remote_link *l)
{
    const struct link_node *node = &l->options.nodes[l->node];
    const struct http_parser_limits limits = {.header_bytes_max = 64 * 1024,
                                              .body_bytes_max = 2 * 1024 * 1024};

    if (!link_socket_connect(&l->socket, node) ||
        (node->tls && !link_tls_connect(&l->socket, node->host, l->options.ca_cert)))
        return false;
    return http_parser_create(HTTP_CLIENT, &limits, &l->parser) == 0 ||
           err_set(&l->socket.why, false, "out of memory");
}

static bool bytes_send(struct remote_link *l, struct slice bytes)
{
    return l->socket.tls ? link_tls_send(&l->socket, bytes) : link_socket_send(&l->socket, bytes);
}

static bool request_send(struct remote_link *l, const struct remote_request *q)
{
    const struct link_node *node = &l->options.nodes[l->node];
    const bool joined = q->body.len <= JOINED_BYTES;

    buf_reset(&l->head, 2 * JOINED_BYTES);
    (void)buf_printf(&l->head,
                     "POST %s%s HTTP/1.1\r\nHost: %s\r\n%s"
                     "Content-Type: application/octet-stream\r\nContent-Length: %zu\r\n\r\n",
                     node->prefix, q->path, node->authority, l->options.authorization, q->body.len);
    if (buf_append(&l->head, q->body.data, joined ? q->body.len : 0))
        return err_set(&l->socket.why, false, "out of memory");
    return bytes_send(l, buf_slice(&l->head)) && (joined || bytes_send(l, q->body));
}

bool remote_link_sleep(int milliseconds)
{
    if (awaited)
        (void)link_socket_is_readable(awaited, milliseconds);
    return awaited != NULL;
}

/* A node that has stopped looks like a busy writer, so the request goes to the next node after some
 * time. That time doubles, because the request loses its place in the queue. Returns 200 if input
 * has arrived, OUT_OF_PATIENCE or GIVEN_UP. */
static int writer_await(struct remote_link *l, const struct remote_busy_handler *busy)
{
    const uint64_t end_ns = remote_link_now_ns() + l->patience_ns;
    int status = 200;

    awaited = &l->socket;
    for (int ms = GRACE_MS + (int)(4 * l->round_trip_ns / MS_NS);
         status == 200 && !link_socket_is_readable(&l->socket, ms); ms = 0) {
        if (!busy || !busy->wait(busy->ctx))
            status = GIVEN_UP;
        else if (remote_link_now_ns() >= end_ns && !link_socket_is_readable(&l->socket, 0))
            status = err_set(&l->socket.why, OUT_OF_PATIENCE, "no response");
    }
    awaited = NULL;
    l->patience_ns *= status == OUT_OF_PATIENCE ? 2 : 1;
    return status;
}

/* Returns the status and *response; or REMOTE_NO_RESPONSE, OUT_OF_PATIENCE or GIVEN_UP. */
static int response_receive(struct remote_link *l, bool waits,
                            const struct remote_busy_handler *busy,
                            const struct http_message **response)
{
    enum http_progress progress = HTTP_NEED_MORE;
    struct http_refusal refusal;
    size_t used;

    while (progress == HTTP_NEED_MORE) {
        const int status = waits && http_parser_idle(l->parser) ? writer_await(l, busy) : 200;
        if (status != 200)
            return status;
        const long got = l->socket.tls ? link_tls_receive(&l->socket, l->input, INPUT_BYTES)
                                       : link_socket_receive(&l->socket, l->input, INPUT_BYTES);
        if (got == LINK_AGAIN)
            continue;
        if (got < 0)
            return REMOTE_NO_RESPONSE;
        if (got == 0 && http_parser_eof(l->parser, response) != HTTP_MESSAGE)
            return err_set(&l->socket.why, REMOTE_NO_RESPONSE, "the connection was closed");
        progress = got == 0 ? HTTP_MESSAGE
                            : http_parser_feed(l->parser, slice_of(l->input, (size_t)got), &used,
                                               response, &refusal);
    }
    return progress == HTTP_MESSAGE
               ? (*response)->status
               : err_set(&l->socket.why, REMOTE_NO_RESPONSE, "the response is not HTTP");
}

static void node_leave(struct remote_link *l)
{
    disconnect(l);
    l->node = (l->node + 1) % l->options.config.node_count;
}

/* Returns 200 if the request was sent, REMOTE_NOT_SENT or REMOTE_NO_RESPONSE. */
static int attempt_begin(struct remote_link *l)
{
    const struct remote_request *q = remote_request(l->remote);

    if (q->other_node)
        node_leave(l);
    if (q->delay_ns)
        (void)link_socket_is_readable(
            &(struct link_socket){.fd = -1, .condition = l->socket.condition},
            (int)(q->delay_ns / MS_NS));
    if (is_canceled(l))
        return REMOTE_NOT_SENT;
    l->sent_ns = remote_link_now_ns();
    if (l->parser && l->sent_ns - l->used_ns > (uint64_t)IDLE_CHECK_MS * MS_NS &&
        link_socket_is_readable(&l->socket, 0))
        disconnect(l);
    return !l->parser && !connect_now(l) ? REMOTE_NOT_SENT
           : request_send(l, q)          ? 200
                                         : REMOTE_NO_RESPONSE;
}

/* status: of attempt_begin. Returns as remote_link_run, or REMOTE_PENDING. */
static int attempt_end(struct remote_link *l, int status, const struct remote_busy_handler *busy)
{
    const struct remote_request *q = remote_request(l->remote);
    const struct http_message *response = NULL;

    status = status == 200 ? response_receive(l, q->waits, busy, &response) : status;
    const bool answered = status > REMOTE_NO_RESPONSE;
    l->used_ns = remote_link_now_ns();
    if (status == 200 && !q->waits && !l->ahead && q->body.len < JOINED_BYTES)
        l->round_trip_ns = (3 * l->round_trip_ns + l->used_ns - l->sent_ns) / 4;
    status = status == OUT_OF_PATIENCE ? 423 : status; /* the busy handler limits this wait */
    int rc = status == GIVEN_UP || (!answered && is_canceled(l))
                 ? ERR_BUSY
                 : remote_replied(l->remote, l->used_ns, status,
                                  answered ? response->body : slice_str(l->socket.why.text));
    if (answered && response->keep_alive)
        http_parser_next(l->parser);
    else
        disconnect(l);
    l->ahead = false;
    return rc;
}

void remote_link_send_ahead(struct remote_link *l, int rc)
{
    if (rc != REMOTE_PENDING)
        return;
    const int status = attempt_begin(l);
    l->ahead = true;
    if (status != 200)
        (void)attempt_end(l, status, NULL);
}

void remote_link_settle(struct remote_link *l)
{
    if (l->ahead)
        (void)attempt_end(l, 200, NULL);
}

bool remote_link_is_ahead(const struct remote_link *l)
{
    return l->ahead;
}

int remote_link_run(struct remote_link *l, int rc, const struct remote_busy_handler *busy)
{
    l->patience_ns = (uint64_t)PATIENCE_MS * MS_NS;
    while (rc == REMOTE_PENDING) {
        rc = attempt_end(l, attempt_begin(l), busy);
        if (rc == REMOTE_PENDING && !link_condition_holds(l->socket.condition))
            rc = ERR_BUSY;
    }
    if (rc == ERR_BUSY) /* the node may have stopped */
        node_leave(l);
    return rc;
}

static int wait_unless_canceled(void *ctx)
{
    (void)remote_link_sleep(GRACE_MS);
    return !is_canceled(ctx);
}

int remote_link_run_while(struct remote_link *l, int rc, bool (*continues)(void *argument),
                          void *argument)
{
    struct link_condition condition = {.continues = continues, .argument = argument};

    l->socket.condition = continues ? &condition : NULL;
    rc = remote_link_run(l, rc, &(struct remote_busy_handler){wait_unless_canceled, l});
    l->socket.condition = NULL;
    return rc;
}
