/* client_socket.c — a TCP connection whose calls block for a limited time. The signals of the program
 * may interrupt any call, and must not extend the limit. */
#include "client_http_int.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { CONNECT_MS = 2000, MS_NS = 1000 * 1000 };
enum { CONDITION_MS = 250 }; /* a mount wakes up this often for each open database */

uint64_t client_http_now_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 * MS_NS + (uint64_t)t.tv_nsec;
}

bool client_condition_holds(struct client_condition *c)
{
    if (!c)
        return true;
    c->ended = c->ended || !c->continues(c->argument);
    c->due_ns = client_http_now_ns() + (uint64_t)CONDITION_MS * MS_NS;
    return !c->ended;
}

/* Returns true unless the condition has ended. The condition is evaluated only if that is due. */
static bool wait_continues(struct client_condition *c, uint64_t now_ns)
{
    if (!c)
        return true;
    return now_ns < c->due_ns ? !c->ended : client_condition_holds(c);
}

/* Returns false with ETIMEDOUT or ECANCELED. A negative fd only sleeps. */
static bool wait_for(const struct client_socket *s, short events, int milliseconds)
{
    struct client_condition *c = s->condition;
    struct pollfd p = {.fd = s->fd, .events = events};
    uint64_t now_ns = client_http_now_ns();
    const uint64_t end_ns = now_ns + (uint64_t)milliseconds * MS_NS;

    if (c && c->due_ns == 0)
        c->due_ns = now_ns + (uint64_t)CONDITION_MS * MS_NS;
    while (wait_continues(c, now_ns)) {
        const uint64_t until_ns = c && c->due_ns < end_ns ? c->due_ns : end_ns;
        const int rc =
            poll(&p, 1, now_ns < until_ns ? (int)((until_ns - now_ns + MS_NS - 1) / MS_NS) : 0);
        if (rc > 0 || (rc < 0 && errno != EINTR))
            return rc > 0;
        if (rc == 0 && until_ns == end_ns)
            break;
        now_ns = client_http_now_ns();
    }
    errno = c && c->ended ? ECANCELED : ETIMEDOUT;
    return false;
}

bool client_socket_is_readable(const struct client_socket *s, int milliseconds)
{
    return wait_for(s, POLLIN, milliseconds);
}

static bool failed(struct client_socket *s, int error)
{
    char text[128] = "error";

    (void)strerror_r(error, text, sizeof(text));
    return err_set(&s->why, false, "%s", text);
}

static bool address_connect(struct client_socket *s, const struct addrinfo *a)
{
    const int on = 1;
    socklen_t len = sizeof(int);
    int error = 0;

#ifdef SOCK_CLOEXEC
    s->fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
#else
    s->fd = socket(a->ai_family, SOCK_STREAM, 0);
    (void)fcntl(s->fd, F_SETFD, FD_CLOEXEC);
#endif
    if (s->fd < 0 || fcntl(s->fd, F_SETFL, O_NONBLOCK) != 0 ||
        (connect(s->fd, a->ai_addr, a->ai_addrlen) != 0 && errno != EINPROGRESS) ||
        !wait_for(s, POLLOUT, CONNECT_MS) ||
        getsockopt(s->fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0)
        error = errno;
    if (error) {
        client_socket_close(s);
        return failed(s, error);
    }
    (void)setsockopt(s->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    return true;
}

bool client_socket_connect(struct client_socket *s, const struct client_node *node)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *addresses;
    int rc = getaddrinfo(node->host, node->port, &hints, &addresses);

    if (rc)
        return err_set(&s->why, false, "%s", gai_strerror(rc));
    for (const struct addrinfo *a = addresses; a; a = a->ai_next)
        if (address_connect(s, a))
            break;
    freeaddrinfo(addresses);
    return s->fd >= 0;
}

void client_socket_close(struct client_socket *s)
{
    const int fd = s->fd;

    s->fd = -1; /* first: another thread may call fork() */
    if (fd >= 0)
        (void)close(fd);
}

void client_socket_reset_on_close(const struct client_socket *s)
{
    const struct linger none = {.l_onoff = 1};

    (void)setsockopt(s->fd, SOL_SOCKET, SO_LINGER, &none, sizeof(none));
}

uint16_t client_socket_port(const struct client_socket *s)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } local = {.v6 = {.sin6_port = 0}};
    socklen_t len = sizeof(local);

    (void)getsockname(s->fd, &local.any, &len);
    return ntohs(local.any.sa_family == AF_INET ? local.v4.sin_port : local.v6.sin6_port);
}

bool client_socket_send(struct client_socket *s, struct slice bytes)
{
    for (size_t at = 0; at < bytes.len;) {
        const ssize_t sent = send(s->fd, bytes.data + at, bytes.len - at, MSG_NOSIGNAL);
        if (sent >= 0)
            at += (size_t)sent;
        else if (errno != EINTR && (errno != EAGAIN || !wait_for(s, POLLOUT, CLIENT_SILENCE_MS)))
            return failed(s, errno);
    }
    return true;
}

long client_socket_receive(struct client_socket *s, void *dst, size_t cap)
{
    while (wait_for(s, POLLIN, s->silence_ms ? s->silence_ms : CLIENT_SILENCE_MS)) {
        const ssize_t got = recv(s->fd, dst, cap, 0);
        if (got >= 0)
            return got;
        if (errno != EINTR && errno != EAGAIN)
            break;
    }
    (void)failed(s, errno);
    return -1;
}
