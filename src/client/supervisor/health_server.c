/* health_server.c — answers one GET on each connection to --health-addr. It never waits for a client:
 * if there are too many connections, a new one replaces the oldest. */
#include "supervisor_int.h"

#include <netdb.h>
#include <netinet/in.h>
#include <rq/http/host.h>

enum { REQUEST_BYTES = 8192, RESPONSE_BYTES = 4 << 20, RETRY_MS = 10 };

/* Returns the socket, or -1 with errno. */
static int listener_open(const struct addrinfo *a)
{
    const int fd = socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(fd, a->ai_addr, a->ai_addrlen) == 0 && listen(fd, SOMAXCONN) == 0)
        return fd;
    const int error = errno;
    (void)close(fd);
    errno = error;
    return -1;
}

static bool is_loopback(const struct addrinfo *a)
{
    const void *address = a->ai_addr;

    if (a->ai_family == AF_INET6)
        return IN6_IS_ADDR_LOOPBACK(&((const struct sockaddr_in6 *)address)->sin6_addr);
    return ntohl(((const struct sockaddr_in *)address)->sin_addr.s_addr) >> IN_CLASSA_NSHIFT ==
           IN_LOOPBACKNET;
}

int health_server_listen(struct health_server *h, const char *address, struct err_text *why)
{
    const struct addrinfo hints = {.ai_flags = AI_PASSIVE, .ai_socktype = SOCK_STREAM};
    char host_text[NI_MAXHOST], port_text[NI_MAXSERV];
    struct slice host, port;
    struct addrinfo *found;
    uint64_t number;

    if (http_host_port_split(slice_str(address), &host, &port) ||
        !text_number(port, UINT16_MAX, &number) || number == 0 ||
        !text_copy(host_text, sizeof(host_text), host) ||
        !text_copy(port_text, sizeof(port_text), port))
        return err_set(why, ERR_INVALID, "--health-addr needs HOST:PORT, such as 0.0.0.0:4010");
    int rc = getaddrinfo(text_or(host_text, NULL), port_text, &hints, &found);
    if (rc)
        return err_set(why, ERR_INVALID, "--health-addr %s: %s", address, gai_strerror(rc));
    const struct addrinfo *ipv4 = found;
    while (ipv4 && ipv4->ai_family != AF_INET)
        ipv4 = ipv4->ai_next;
    const struct addrinfo *chosen = ipv4 ? ipv4 : found;
    h->name = is_loopback(chosen) ? host : slice_str("");
    h->listener = listener_open(chosen);
    if (h->listener < 0)
        rc = err_set(why, ERR_IO, "--health-addr %s: %s", address, strerror(errno));
    freeaddrinfo(found);
    return rc;
}

static void client_close(struct health_client *c)
{
    if (!c->parser)
        return;
    (void)close(c->fd);
    http_parser_destroy(c->parser);
    buf_fini(&c->response);
    *c = (struct health_client){0};
}

static void client_accept(struct health_server *h)
{
    const struct http_parser_limits limits = {.header_bytes_max = REQUEST_BYTES,
                                              .body_bytes_max = REQUEST_BYTES};
    const int fd = accept4(h->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    struct health_client *c = h->clients;

    if (fd < 0) { /* without a free descriptor, the listener stays readable */
        (void)poll(NULL, 0, RETRY_MS);
        return;
    }
    for (size_t i = 1; i < HEALTH_CLIENTS_MAX; i++)
        if (h->clients[i].number < c->number)
            c = &h->clients[i];
    client_close(c);
    if (http_parser_create(HTTP_SERVER, &limits, &c->parser)) {
        (void)close(fd);
        return;
    }
    c->fd = fd;
    c->number = ++h->accepted;
    buf_init(&c->response, RESPONSE_BYTES);
}

static bool accepts_host(const struct health_server *h, const struct http_message *request)
{
    const struct slice name = http_host_name(http_header_value(request, "Host"));

    return h->name.len == 0 || http_host_is_fixed(name) || slice_equal_nocase(name, h->name);
}

/* request: NULL if it is invalid. Returns false if memory is short. */
static bool response_put(const struct health_server *h, const struct http_message *request,
                         struct buf *out)
{
    const enum http_method method = request ? request->method : HTTP_METHOD_OTHER;
    const char *type = "text/plain; charset=utf-8";
    int status = request ? 405 : 400;
    struct slice path, query;
    struct buf body;

    buf_init(&body, RESPONSE_BYTES);
    if (request && !accepts_host(h, request)) {
        status = 403;
        (void)buf_append_str(&body,
                             "this host name is not allowed: use the one of --health-addr\n");
    } else if (method == HTTP_METHOD_GET || method == HTTP_METHOD_HEAD ||
               method == HTTP_METHOD_OPTIONS) { /* the default method of HAProxy's checks */
        http_target_split(request->target, &path, &query);
        status = h->respond(h->ctx, path, &body, &type);
    }
    http_put_status(out, status);
    http_put_header(out, "Allow", slice_str("GET, HEAD, OPTIONS"));
    http_put_header(out, "Connection", slice_str("close"));
    http_put_header(out, "Content-Type", slice_str(type));
    http_put_header_u64(out, "Content-Length", buf_len(&body));
    http_put_end(out);
    if (method != HTTP_METHOD_HEAD)
        (void)buf_append_slice(out, buf_slice(&body));
    const bool is_complete = !body.failed && !out->failed;
    buf_fini(&body);
    return is_complete;
}

/* This and the next function return false if the connection has to be closed. */
static bool client_receive(const struct health_server *h, struct health_client *c)
{
    const struct http_message *request = NULL;
    struct http_refusal refusal;
    uint8_t input[REQUEST_BYTES];
    const ssize_t got = recv(c->fd, input, sizeof(input), 0);
    size_t used;

    if (got <= 0)
        return got < 0 && errno == EAGAIN;
    const enum http_progress progress =
        http_parser_feed(c->parser, slice_of(input, (size_t)got), &used, &request, &refusal);
    if (progress == HTTP_NEED_MORE)
        return true;
    return response_put(h, progress == HTTP_BAD ? NULL : request, &c->response);
}

static bool client_send(struct health_client *c)
{
    const struct slice all = buf_slice(&c->response);
    const ssize_t sent = send(c->fd, all.data + c->sent, all.len - c->sent, MSG_NOSIGNAL);

    if (sent < 0)
        return errno == EAGAIN;
    c->sent += (size_t)sent;
    return c->sent < all.len;
}

void health_server_watch(const struct health_server *h, struct pollfd *fds)
{
    for (size_t i = 0; i < HEALTH_CLIENTS_MAX; i++) {
        const struct health_client *c = &h->clients[i];
        fds[i] = (struct pollfd){.fd = c->parser ? c->fd : -1,
                                 .events = buf_len(&c->response) ? POLLOUT : POLLIN};
    }
    fds[HEALTH_CLIENTS_MAX] = (struct pollfd){.fd = h->listener, .events = POLLIN};
}

void health_server_serve(struct health_server *h, const struct pollfd *fds)
{
    for (size_t i = 0; i < HEALTH_CLIENTS_MAX; i++) {
        struct health_client *c = &h->clients[i];
        if (!fds[i].revents)
            continue;
        const bool continues = buf_len(&c->response) ? client_send(c) : client_receive(h, c);
        if (!continues)
            client_close(c);
    }
    if (fds[HEALTH_CLIENTS_MAX].revents)
        client_accept(h);
}

void health_server_close(struct health_server *h)
{
    for (size_t i = 0; i < HEALTH_CLIENTS_MAX; i++)
        client_close(&h->clients[i]);
    if (h->listener >= 0)
        (void)close(h->listener);
    h->listener = -1;
}
