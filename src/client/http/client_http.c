/* client_http.c — sends one HTTP request after the other, and keeps the connection between them. A
 * second connection has the request that keeps the writer. */
#include "client_http_int.h"

#include <fcntl.h>
#include <rq/client_lease.h>
#include <rq/util/hex.h>
#include <rq/util/prng.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

enum {
    MS_NS = 1000 * 1000,
    /* A wait for the writer that is shorter, beside the round trips, does not count as busy. */
    GRACE_MS = 250,
    PATIENCE_MS = 3000,
    /* A frozen node is left after about one election, and twice within the usual busy timeout of 5 s,
     * with which the other connections of the program wait for this one. */
    SHORT_ATTEMPT_MS = 2000,
    SILENT_MS = 1500,    /* an attempt that fails sooner is cheap to repeat */
    IDLE_CHECK_MS = 100, /* after so long, a connection is checked before it is used */
    HOLD_AGAIN_MS = 250,
    INPUT_BYTES = 128 * 1024,
    JOINED_BYTES = 16 * 1024, /* a shorter body is sent together with the head */
};

/* How far one request has got. */
enum attempt {
    ATTEMPT_NOT_SENT,
    ATTEMPT_SENT, /* the response is still to be received */
    ATTEMPT_ANSWERED,
    ATTEMPT_NO_RESPONSE, /* the connection has failed, or the response must not be used */
    ATTEMPT_WAITED_LONG, /* for the writer; the next node is tried */
    ATTEMPT_GIVEN_UP,    /* the busy handler has ended the wait for the writer */
};

struct connection {
    struct client_socket socket;
    struct http_conn_parser *parser; /* NULL: not connected */
    uint64_t cluster;                /* in its last request */
};

struct client_http {
    struct client_options options;
    struct client_pages *pages;
    _Atomic uint64_t *cluster; /* of client_cluster_find */
    uint32_t node;             /* position in options.nodes of the node that `main` uses */
    struct connection main, hold;
    struct buf held;           /* the body of the open request on `hold`; empty: none */
    uint32_t hold_node;        /* the same for `hold` */
    uint64_t hold_again_ns;    /* the same HOLD is not sent again before this time */
    enum client_access access; /* see client_http_access */
    bool ahead;                /* client_http_settle has a response to receive */
    uint64_t sent_ns, used_ns; /* when the last attempt began, and when it ended */
    uint64_t round_trip_ns;    /* a moving average */
    uint64_t patience_ns;      /* how long one node is given to grant the writer */
    uint64_t token; /* of the running operation, which must not continue under a later grant */
    struct {        /* the sockets of a lease's requests without a response, oldest first */
        int fds[CLIENT_LEASE_UNANSWERED_MAX];
        uint32_t count;
    } unanswered;
    struct client_agent agent;
    struct buf head;
    uint8_t input[INPUT_BYTES];
};

/* While a busy handler runs: the socket on which the response will arrive. */
static thread_local const struct client_socket *awaited;

static _Atomic uint64_t process_token;

void client_http_token_set(uint64_t token)
{
    process_token = token;
}

uint64_t client_http_token(void)
{
    return process_token;
}

static uint64_t seed_draw(void)
{
    const int fd = open("/dev/urandom", O_RDONLY | O_CLOEXEC);
    uint64_t seed = 0;

    if (fd >= 0) {
        (void)!read(fd, &seed, sizeof(seed));
        (void)close(fd);
    }
    return prng_mix(seed, prng_mix(client_http_now_ns(), (uint64_t)getpid()));
}

static void connection_close(struct connection *c)
{
    client_tls_free(&c->socket);
    client_socket_close(&c->socket);
    if (c->parser)
        http_parser_destroy(c->parser);
    c->parser = NULL;
}

static void disconnect(struct client_http *client)
{
    connection_close(&client->main);
    client->ahead = false;
}

static void unanswered_close(struct client_http *client)
{
    while (client->unanswered.count > 0)
        (void)close(client->unanswered.fds[--client->unanswered.count]);
}

int client_http_create(const struct client_http_options *o, struct client_http **out,
                       struct err_text *why)
{
    struct client_http *client = mem_alloc(sizeof(*client));

    if (!client)
        return err_set(why, ERR_NOMEM, "out of memory");
    memset(client, 0, offsetof(struct client_http, input));
    client->main.socket.fd = client->hold.socket.fd = -1;
    buf_init(&client->held, JOINED_BYTES);
    buf_init(&client->head, 2 * JOINED_BYTES);
    int rc = client_options_parse(o, &client->options, why);
    if (rc == 0) {
        client->cluster = client_cluster_find(&client->options);
        if (!client->cluster)
            rc = err_set(why, ERR_INVALID, "a process can use at most %d different lists of nodes",
                         CLIENT_CLUSTERS_MAX);
    }
    if (rc == 0) {
        client->pages = client_pages_create(&client->options.config, seed_draw());
        if (!client->pages)
            rc = err_set(why, ERR_NOMEM, "out of memory");
    }
    if (rc)
        client_http_destroy(client);
    *out = rc ? NULL : client;
    return rc;
}

void client_http_destroy(struct client_http *client)
{
    if (!client)
        return;
    disconnect(client);
    connection_close(&client->hold);
    unanswered_close(client);
    buf_fini(&client->held);
    client_pages_destroy(client->pages);
    buf_wipe(&client->head);
    mem_wipe(client->options.authorization, sizeof(client->options.authorization));
    mem_free(client);
}

bool client_http_equal(const struct client_http *a, const struct client_http *b)
{
    return memcmp((const uint8_t *)&a->options, (const uint8_t *)&b->options, sizeof(a->options)) ==
           0;
}

void client_http_forked(struct client_http *client)
{
    disconnect(client);
    connection_close(&client->hold);
    client_pages_forked(client->pages, seed_draw());
}

void client_http_socket_close(struct client_http *client)
{
    client_socket_close(&client->main.socket);
    client_socket_close(&client->hold.socket);
    unanswered_close(client);
}

struct client_pages *client_http_pages(struct client_http *client)
{
    return client->pages;
}

uint32_t client_http_node(const struct client_http *client)
{
    return client->node;
}

const char *client_http_url(const struct client_http *client)
{
    return client->options.nodes[client->node].url;
}

enum client_access client_http_access(const struct client_http *client)
{
    return client->access;
}

uint64_t client_http_cluster(const struct client_http *client)
{
    return *client->cluster;
}

/* The first response sets the id. A cluster that was recovered with peers.json accepts its former
 * id and answers with the new one, which replaces it here. Nodes that the recovery left out are
 * refused from then on. */
bool client_http_cluster_confirm(struct client_http *client, uint64_t sent, struct slice value)
{
    uint64_t answered;

    if (!hex_parse(value, &answered) || answered == 0 || answered == sent)
        return true;
    return atomic_compare_exchange_strong(client->cluster, &sent, answered) ||
           *client->cluster == answered;
}

/* ---- one request ----------------------------------------------------------------------------- */

static bool is_canceled(const struct client_http *client)
{
    return client->main.socket.condition && client->main.socket.condition->ended;
}

static bool connect_now(struct client_http *client, struct connection *c)
{
    const struct client_node *node = &client->options.nodes[client->node];
    const struct http_parser_limits limits = {.header_bytes_max = 64 * 1024,
                                              .body_bytes_max = 2 * 1024 * 1024};

    if (!client_socket_connect(&c->socket, node) ||
        (node->tls && !client_tls_connect(&c->socket, node->host, client->options.ca_cert)))
        return false;
    if (http_parser_create(HTTP_CLIENT, &limits, &c->parser))
        return err_set(&c->socket.why, false, "out of memory");
    return true;
}

void client_http_program_set(struct client_http *client, int thread)
{
    client->agent.of_mount = true;
    client->agent.thread = thread;
}

static bool bytes_send(struct connection *c, struct slice bytes)
{
    return c->socket.tls ? client_tls_send(&c->socket, bytes)
                         : client_socket_send(&c->socket, bytes);
}

static bool request_send(struct client_http *client, struct connection *c,
                         const struct client_pages_request *q)
{
    const struct client_node *node = &client->options.nodes[client->node];
    const bool joined = q->body.len <= JOINED_BYTES;

    c->cluster = client_http_cluster(client);
    buf_reset(&client->head, 2 * JOINED_BYTES);
    (void)buf_printf(&client->head,
                     "%s %s%s HTTP/1.1\r\nHost: %s\r\n%s%s" CLIENT_HTTP_CLUSTER_HEADER ": %llx\r\n"
                     "Content-Type: application/%s\r\nContent-Length: %zu\r\n",
                     q->method ? q->method : "POST", node->prefix, q->path, node->authority,
                     q->begins_write ? client_agent_header(&client->agent) : client->agent.header,
                     client->options.authorization, (unsigned long long)c->cluster,
                     q->method ? "json" : "octet-stream", q->body.len);
    if (client->token)
        (void)buf_printf(&client->head, WIRE_LEASE_HEADER ": %llx\r\n",
                         (unsigned long long)client->token);
    (void)buf_append_str(&client->head, "\r\n");
    if (buf_append(&client->head, q->body.data, joined ? q->body.len : 0))
        return err_set(&c->socket.why, false, "out of memory");
    return bytes_send(c, buf_slice(&client->head)) && (joined || bytes_send(c, q->body));
}

/* Receives some input. Returns HTTP_NEED_MORE; HTTP_MESSAGE and *response; or HTTP_BAD. */
static enum http_progress input_receive(struct client_http *client, struct connection *c,
                                        const struct http_message **response)
{
    const long got = c->socket.tls ? client_tls_receive(&c->socket, client->input, INPUT_BYTES)
                                   : client_socket_receive(&c->socket, client->input, INPUT_BYTES);
    struct http_refusal refusal;
    size_t used;

    if (got < 0)
        return got == CLIENT_TLS_AGAIN ? HTTP_NEED_MORE : HTTP_BAD;
    const enum http_progress progress =
        got == 0 ? http_parser_eof(c->parser, response)
                 : http_parser_feed(c->parser, slice_of(client->input, (size_t)got), &used,
                                    response, &refusal);
    if (progress == HTTP_MESSAGE || (progress == HTTP_NEED_MORE && got > 0))
        return progress;
    (void)err_set(&c->socket.why, 0,
                  got ? "the response is not HTTP" : "the connection was closed");
    return HTTP_BAD;
}

/* ---- keeping the writer ---------------------------------------------------------------------- */

/* Reads what has arrived on the connection `hold`, without waiting. A successful response ends the
 * HOLD, and the connection may be used again. Anything else closes the connection. */
static void hold_poll(struct client_http *client)
{
    const struct http_message *response = NULL;

    while (client->hold.parser && client_socket_is_readable(&client->hold.socket, 0)) {
        const enum http_progress progress =
            buf_len(&client->held) ? input_receive(client, &client->hold, &response) : HTTP_BAD;
        if (progress == HTTP_MESSAGE && response->status == 200) {
            const bool keep = response->keep_alive;
            buf_truncate(&client->held, 0);
            http_parser_next(client->hold.parser);
            if (keep)
                continue;
        }
        if (progress != HTTP_NEED_MORE)
            connection_close(&client->hold);
    }
}

/* Makes sure that a HOLD is open, if the transaction has the writer. The node has just responded. A
 * failure is ignored: at worst, the transaction loses the writer. */
static void hold_renew(struct client_http *client)
{
    const struct client_pages_request *q = client_pages_hold_request(client->pages);

    if (!q)
        return;
    hold_poll(client);
    const bool is_open = client->hold.parser != NULL;
    const bool was_just_tried =
        client->hold_node == client->node && client->used_ns < client->hold_again_ns;
    if (slice_equal(q->body, buf_slice(&client->held)) && (is_open || was_just_tried))
        return;
    if (buf_len(&client->held) > 0 || client->hold_node != client->node)
        connection_close(&client->hold);
    buf_reset(&client->held, JOINED_BYTES);
    client->hold_node = client->node;
    if (buf_append_slice(&client->held, q->body) == 0 &&
        (client->hold.parser || connect_now(client, &client->hold)) &&
        request_send(client, &client->hold, q))
        client_socket_reset_on_close(&client->hold.socket);
    else
        connection_close(&client->hold);
    client->hold_again_ns = client_http_now_ns() + (uint64_t)HOLD_AGAIN_MS * MS_NS;
}

/* ---- attempts -------------------------------------------------------------------------------- */

bool client_http_sleep(int milliseconds)
{
    if (awaited)
        (void)client_socket_is_readable(awaited, milliseconds);
    return awaited != NULL;
}

/* A node that has stopped looks like a busy writer, so the request goes to the next node after some
 * time. That time doubles, because the request loses its place in the queue. Returns ATTEMPT_SENT if
 * input has arrived, ATTEMPT_WAITED_LONG or ATTEMPT_GIVEN_UP. */
static enum attempt writer_await(struct client_http *client,
                                 const struct client_http_busy_handler *busy)
{
    struct client_socket *socket = &client->main.socket;
    const uint64_t end_ns = client_http_now_ns() + client->patience_ns;
    const int grace_ms = GRACE_MS + (int)(4 * client->round_trip_ns / MS_NS);

    if (client_socket_is_readable(socket, grace_ms))
        return ATTEMPT_SENT;
    do {
        awaited = socket;
        const bool continues = busy && busy->wait(busy->ctx);
        awaited = NULL;
        if (!continues)
            return ATTEMPT_GIVEN_UP;
        if (client_socket_is_readable(socket, 0))
            return ATTEMPT_SENT;
    } while (client_http_now_ns() < end_ns);
    client->patience_ns *= 2;
    (void)err_set(&socket->why, 0, "no response");
    return ATTEMPT_WAITED_LONG;
}

/* Waits for the response to a request that was sent. Sets *response for ATTEMPT_ANSWERED. */
static enum attempt response_receive(struct client_http *client, bool waits_for_writer,
                                     const struct client_http_busy_handler *busy,
                                     const struct http_message **response)
{
    enum http_progress progress = HTTP_NEED_MORE;

    while (progress == HTTP_NEED_MORE) {
        if (waits_for_writer && http_parser_idle(client->main.parser)) {
            const enum attempt attempt = writer_await(client, busy);
            if (attempt != ATTEMPT_SENT)
                return attempt;
        }
        progress = input_receive(client, &client->main, response);
    }
    if (progress != HTTP_MESSAGE)
        return ATTEMPT_NO_RESPONSE;
    const struct slice cluster = http_header_value(*response, CLIENT_HTTP_CLUSTER_HEADER);
    if ((*response)->status / 100 == 2 &&
        !client_http_cluster_confirm(client, client->main.cluster, cluster)) {
        (void)err_set(&client->main.socket.why, 0, "the node is of another cluster");
        return ATTEMPT_NO_RESPONSE;
    }
    return ATTEMPT_ANSWERED;
}

static void next_node_select(struct client_http *client)
{
    disconnect(client);
    client->node = (client->node + 1) % client->options.config.node_count;
}

/* Sleeps, unless the condition of client_http_run_while ends the wait earlier. */
static void delay_await(const struct client_http *client, uint64_t ns)
{
    const struct client_socket never_readable = {.fd = -1,
                                                 .condition = client->main.socket.condition};

    (void)client_socket_is_readable(&never_readable, (int)(ns / MS_NS));
}

/* Sends the pending request. Returns ATTEMPT_SENT, ATTEMPT_NOT_SENT or ATTEMPT_NO_RESPONSE. */
static enum attempt attempt_begin(struct client_http *client)
{
    const struct client_pages_request *q = client_pages_request(client->pages);

    if (q->other_node)
        next_node_select(client);
    if (q->delay_ns)
        delay_await(client, q->delay_ns);
    if (is_canceled(client))
        return ATTEMPT_NOT_SENT;
    client->sent_ns = client_http_now_ns();
    const bool was_idle = client->sent_ns - client->used_ns > (uint64_t)IDLE_CHECK_MS * MS_NS;
    if (client->main.parser && was_idle && client_socket_is_readable(&client->main.socket, 0))
        disconnect(client); /* the server has closed the connection */
    if (!client->main.parser && !connect_now(client, &client->main))
        return ATTEMPT_NOT_SENT;
    return request_send(client, &client->main, q) ? ATTEMPT_SENT : ATTEMPT_NO_RESPONSE;
}

static bool is_small(const struct client_pages_request *q)
{
    return q->body.len < JOINED_BYTES && q->work_ns < (uint64_t)GRACE_MS * MS_NS;
}

/* Returns for how long the node may be silent before its response. */
static int response_limit_ms(const struct client_http *client, const struct client_pages_request *q)
{
    if (q->may_be_cut_short && is_small(q))
        return SHORT_ATTEMPT_MS + (int)(4 * client->round_trip_ns / MS_NS);
    return CLIENT_SILENCE_MS + (int)(q->work_ns / MS_NS);
}

/* Updates the average after a successful request, unless more than the network has delayed it. */
static void round_trip_note(struct client_http *client, const struct client_pages_request *q)
{
    if (is_small(q) && !q->begins_write && !client->ahead)
        client->round_trip_ns = (3 * client->round_trip_ns + client->used_ns - client->sent_ns) / 4;
}

/* For a successful response. */
static enum client_access access_of(const struct client_pages_request *q,
                                    const struct http_message *response)
{
    const uint8_t operation = q->method ? 0 : q->body.data[WIRE_PAGES_OPERATION_AT];

    if (operation != WIRE_PAGES_SYNC && operation != WIRE_PAGES_WAIT)
        return CLIENT_ACCESS_UNKNOWN;
    return http_header_find(response, WIRE_PAGES_READ_ONLY_HEADER) ? CLIENT_ACCESS_READ
                                                                   : CLIENT_ACCESS_WRITE;
}

/* Passes an attempt without a response to the struct client_pages. Returns as attempt_end. */
static int attempt_unanswered(struct client_http *client, enum attempt attempt)
{
    const char *why = client->main.socket.why.text;

    if (attempt == ATTEMPT_GIVEN_UP || is_canceled(client))
        return ERR_BUSY;
    if (attempt == ATTEMPT_WAITED_LONG)
        return client_pages_attempt_failed(client->pages, client->used_ns, WIRE_PAGES_WRITER_BUSY,
                                           WIRE_OUTCOME_UNKNOWN, why);
    if (!client->ahead && client->used_ns - client->sent_ns >= (uint64_t)SILENT_MS * MS_NS)
        client_silent_note(&client->options.nodes[client->node], true);
    const int status =
        attempt == ATTEMPT_NOT_SENT ? CLIENT_PAGES_NOT_SENT : CLIENT_PAGES_NO_RESPONSE;
    return client_pages_replied(client->pages, client->used_ns, status, WIRE_OUTCOME_UNKNOWN,
                                slice_str(why));
}

/* Receives the response, and passes it to the struct client_pages. attempt: the result of attempt_begin.
 * Returns as client_http_run, or CLIENT_PAGES_PENDING. */
static int attempt_end(struct client_http *client, enum attempt attempt,
                       const struct client_http_busy_handler *busy)
{
    const struct client_pages_request *q = client_pages_request(client->pages);
    const struct http_message *response = NULL;
    int rc;

    if (attempt == ATTEMPT_SENT) {
        client->main.socket.silence_ms = response_limit_ms(client, q);
        attempt = response_receive(client, q->waits, busy, &response);
        client->main.socket.silence_ms = 0;
    }
    client->used_ns = client_http_now_ns();
    const bool answered = attempt == ATTEMPT_ANSWERED;
    const bool succeeded = answered && response->status == 200;
    if (succeeded) {
        round_trip_note(client, q);
        client->access = access_of(q, response);
    }
    if (answered) {
        client_silent_note(&client->options.nodes[client->node], false);
        const enum wire_outcome outcome =
            wire_outcome_parse(http_header_value(response, WIRE_OUTCOME_HEADER));
        rc = client_pages_replied(client->pages, client->used_ns, response->status, outcome,
                                  response->body);
    } else {
        rc = attempt_unanswered(client, attempt);
    }

    if (answered && response->keep_alive)
        http_parser_next(client->main.parser);
    else
        disconnect(client);
    client->ahead = false;
    if (succeeded)
        hold_renew(client);
    else if (!client_pages_hold_request(client->pages))
        connection_close(&client->hold); /* this frees the writer if an UNLOCK was lost */
    return rc;
}

void client_http_send_ahead(struct client_http *client, int rc)
{
    if (rc != CLIENT_PAGES_PENDING)
        return;
    const enum attempt attempt = attempt_begin(client);
    client->ahead = true;
    if (attempt != ATTEMPT_SENT)
        (void)attempt_end(client, attempt, NULL);
}

void client_http_settle(struct client_http *client)
{
    if (client->ahead)
        (void)attempt_end(client, ATTEMPT_SENT, NULL);
}

bool client_http_is_ahead(const struct client_http *client)
{
    return client->ahead;
}

int client_http_run(struct client_http *client, int rc, const struct client_http_busy_handler *busy)
{
    const uint64_t token = client_http_token();

    client->token = token ? token : client->options.token;
    client->patience_ns = (uint64_t)PATIENCE_MS * MS_NS;
    if (rc == CLIENT_PAGES_PENDING && client_pages_request(client->pages)->any_node) {
        const uint32_t responsive = client_silent_skip(&client->options, client->node);
        while (client->node != responsive)
            next_node_select(client);
    }
    while (rc == CLIENT_PAGES_PENDING) {
        rc = attempt_end(client, attempt_begin(client), busy);
        if (rc != CLIENT_PAGES_PENDING || client_condition_holds(client->main.socket.condition))
            continue;
        if (!client_pages_request(client->pages)->other_node) /* this node has answered */
            return ERR_BUSY;
        rc = ERR_BUSY;
    }
    if (rc == ERR_BUSY) /* the node may have stopped */
        next_node_select(client);
    return rc;
}

static int wait_unless_canceled(void *ctx)
{
    (void)client_http_sleep(GRACE_MS);
    return !is_canceled(ctx);
}

int client_http_run_while(struct client_http *client, int rc, bool (*continues)(void *argument),
                          void *argument)
{
    struct client_condition condition = {.continues = continues, .argument = argument};

    client->main.socket.condition = continues ? &condition : NULL;
    rc = client_http_run(client, rc,
                         &(struct client_http_busy_handler){wait_unless_canceled, client});
    client->main.socket.condition = NULL;
    return rc;
}

/* ---- the lease of an application ------------------------------------------------------------- */

static bool never(void *argument)
{
    (void)argument;
    return false;
}

static struct client_condition attempt_limit(void)
{
    return (struct client_condition){.continues = never,
                                     .due_ns = client_http_now_ns() +
                                               (uint64_t)WIRE_LEASE_ATTEMPT_MS * MS_NS};
}

/* Takes the socket from the connection, so that it stays open. */
static void unanswered_keep(struct client_http *client)
{
    int *fds = client->unanswered.fds;

    if (client->unanswered.count == CLIENT_LEASE_UNANSWERED_MAX) {
        (void)close(fds[0]);
        memmove(fds, fds + 1, --client->unanswered.count * sizeof(*fds));
    }
    fds[client->unanswered.count++] = client->main.socket.fd;
    client->main.socket.fd = -1;
}

/* Connects for requests that concern the whole cluster, unless there is a connection. */
static bool cluster_connect(struct client_http *client)
{
    char *database = strstr(client->options.nodes[client->node].prefix, "/databases/");

    if (database)
        *database = '\0';
    return client->main.parser || connect_now(client, &client->main);
}

/* Returns the response; NULL: there is none. */
static const struct http_message *lease_exchange(struct client_http *client, struct client_lease *l)
{
    struct client_socket *socket = &client->main.socket;
    const struct http_message *response = NULL;
    struct buf body;

    if (!cluster_connect(client))
        return NULL;
    client_socket_reset_on_close(socket); /* a proxy passes that on at once */
    *socket->condition = attempt_limit();
    buf_init(&body, WIRE_LEASE_MESSAGE_MAX);
    const int rc = client_lease_request(l, client_http_now_ns(), client_socket_port(socket), &body);
    const struct client_pages_request q = {.path = l->path, .body = buf_slice(&body)};
    if (rc)
        (void)err_set(&socket->why, rc, "out of memory");
    const bool is_answered = rc == 0 && request_send(client, &client->main, &q) &&
                             response_receive(client, false, NULL, &response) == ATTEMPT_ANSWERED;
    buf_fini(&body);
    if (is_answered)
        return response;
    if (is_canceled(client))
        unanswered_keep(client);
    return NULL;
}

void client_http_lease_step(struct client_http *client, struct client_lease *l)
{
    if (l->failures > 0) {
        next_node_select(client);
        delay_await(client, (uint64_t)CLIENT_LEASE_PAUSE_MS * MS_NS);
    }
    struct client_condition limit = attempt_limit();
    client->main.socket.condition = &limit;
    const struct http_message *response = lease_exchange(client, l);
    client->main.socket.condition = NULL;
    if (response)
        client_lease_replied(l, client_http_now_ns(), response->status, response->body);
    else
        client_lease_replied(l, client_http_now_ns(), CLIENT_PAGES_NO_RESPONSE,
                             slice_str(limit.ended ? "no response" : client->main.socket.why.text));
    if (l->failures == 0)
        unanswered_close(client);
    if (response && response->keep_alive)
        http_parser_next(client->main.parser);
    else
        disconnect(client);
}

/* ---- the reports of a host ------------------------------------------------------------------- */

struct report_limit {
    uint64_t end_ns;
    bool (*continues)(void *argument);
    void *argument;
};

static bool report_continues(void *report_limit)
{
    const struct report_limit *l = report_limit;

    return client_http_now_ns() < l->end_ns && l->continues(l->argument);
}

bool client_http_report(struct client_http *client, struct slice json,
                        bool (*continues)(void *argument), void *argument)
{
    const struct client_pages_request q = {.method = "POST", .path = "/applications", .body = json};
    struct report_limit limit = {attempt_limit().due_ns, continues, argument};
    struct client_condition condition = {.continues = report_continues, .argument = &limit};
    const struct http_message *response = NULL;

    if (client->main.parser && client_socket_is_readable(&client->main.socket, 0))
        disconnect(client); /* the server has closed the connection */
    client->main.socket.condition = &condition;
    const bool is_taken = cluster_connect(client) && request_send(client, &client->main, &q) &&
                          response_receive(client, false, NULL, &response) == ATTEMPT_ANSWERED &&
                          response->status == 200;
    client->main.socket.condition = NULL;
    if (is_taken && response->keep_alive)
        http_parser_next(client->main.parser);
    else
        next_node_select(client);
    return is_taken;
}
