/* point_load — a load generator for point reads that needs less CPU time than the server.
 *
 *   point_load PORT CLIENTS SECONDS ROWS REQUEST
 *
 * wrk needs more time for a request than read_probe, and so limits the rate of a fast server.
 * REQUEST is a complete HTTP request. Its characters # are replaced by a random number from 1 to
 * ROWS. Each client has one request at a time. Each response must have status 200 and a row that
 * begins with this number. Prints the number of responses, and the microseconds. 127.0.0.1 only. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>

enum { CLIENTS_MAX = 1024, TIMEOUT_MS = 10 * 1000 };

struct client {
    int fd;
    long id;
    size_t len;
    char response[1024];
};

static char *request, *id_field;
static size_t id_width;
static long rows;

static void must(bool ok, const char *what)
{
    if (ok)
        return;
    (void)fprintf(stderr, "point_load: %s\n", what);
    exit(1);
}

static double now_us(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec * 1e6 + (double)t.tv_nsec / 1e3;
}

static void request_send(struct client *c)
{
    size_t len = strlen(request);
    long rest = c->id = 1 + random() % rows;

    for (size_t i = id_width; i-- > 0; rest /= 10)
        id_field[i] = (char)(rest > 0 ? '0' + rest % 10 : ' ');
    c->len = 0;
    must(send(c->fd, request, len, MSG_NOSIGNAL) == (ssize_t)len, "cannot send");
}

static const char *after(const char *text, const char *part)
{
    const char *found = strstr(text, part);

    return found ? found + strlen(part) : NULL;
}

/* Returns true if the response is complete. */
static bool response_read(struct client *c)
{
    ssize_t got = recv(c->fd, c->response + c->len, sizeof(c->response) - 1 - c->len, 0);

    must(got > 0, "the connection has ended");
    c->len += (size_t)got;
    c->response[c->len] = '\0';
    const char *length = after(c->response, "Content-Length:");
    const char *body = length ? after(length, "\r\n\r\n") : NULL;
    if (!body || (long)strlen(body) < atol(length))
        return false;
    const char *row = after(body, "[[");
    must(strncmp(c->response, "HTTP/1.1 200", 12) == 0 && row && atol(row) == c->id, c->response);
    return true;
}

static void client_connect(struct client *c, int poll_fd, int port)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons((uint16_t)port),
                                        .sin_addr = {htonl(INADDR_LOOPBACK)}};
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.ptr = c};
    int on = 1;

    c->fd = socket(AF_INET, SOCK_STREAM, 0);
    must(!connect(c->fd, (const struct sockaddr *)&address, sizeof(address)) &&
             !setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) &&
             !epoll_ctl(poll_fd, EPOLL_CTL_ADD, c->fd, &event),
         "cannot connect");
}

int main(int argc, char **argv)
{
    static struct client clients[CLIENTS_MAX];
    static struct epoll_event events[CLIENTS_MAX];
    static const char usage[] = "usage: point_load PORT CLIENTS SECONDS ROWS REQUEST";
    long responses = 0;

    must(argc == 6, usage);
    int count = atoi(argv[2]), poll_fd = epoll_create1(0);
    rows = atol(argv[4]);
    request = argv[5];
    id_field = strchr(request, '#');
    must(count > 0 && count <= CLIENTS_MAX && rows > 0 && id_field, usage);
    id_width = strspn(id_field, "#");
    for (int i = 0; i < count; i++)
        client_connect(&clients[i], poll_fd, atoi(argv[1]));
    double start_us = now_us(), end_us = start_us + atof(argv[3]) * 1e6;
    for (int i = 0; i < count; i++)
        request_send(&clients[i]);
    while (now_us() < end_us) {
        int ready = epoll_wait(poll_fd, events, count, TIMEOUT_MS);
        must(ready > 0, "no response");
        for (int i = 0; i < ready; i++) {
            if (response_read(events[i].data.ptr)) {
                responses++;
                request_send(events[i].data.ptr);
            }
        }
    }
    printf("%ld %.0f\n", responses, now_us() - start_us);
    return 0;
}
