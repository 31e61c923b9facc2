/* delay_relay — forwards TCP connections on 127.0.0.1 with the delay of a longer network path.
 *
 *   delay_relay ROUND_TRIP_US PORT TARGET_PORT
 *
 * Each direction of a connection has a thread, which sends what it has received half a round trip
 * later. It prints a line when it listens, and runs until it is killed. */
#define _GNU_SOURCE /* ppoll */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { CHUNKS = 1024, CHUNK_BYTES = 64 * 1024, SECOND_NS = 1000000000 };

struct chunk {
    int64_t due_ns;
    size_t len;
    char bytes[CHUNK_BYTES];
};
struct direction {
    int from, to;            /* owned */
    uint64_t received, sent; /* chunks */
    struct chunk ring[CHUNKS];
};

static int64_t delay_ns;

static void must(bool ok)
{
    if (ok)
        return;
    perror("delay_relay");
    _exit(1);
}

static int64_t now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * SECOND_NS + t.tv_nsec;
}

/* Returns false at the end of the input. */
static bool receive(struct direction *d)
{
    struct chunk *c = &d->ring[d->received % CHUNKS];
    ssize_t len = read(d->from, c->bytes, sizeof(c->bytes));
    if (len <= 0)
        return false;
    c->len = (size_t)len;
    c->due_ns = now_ns() + delay_ns;
    d->received++;
    return true;
}

static void *forward(void *argument)
{
    struct direction *d = argument;
    bool open = true;
    while (open || d->sent < d->received) {
        const struct chunk *next = d->sent < d->received ? &d->ring[d->sent % CHUNKS] : NULL;
        const int64_t wait_ns = next ? next->due_ns - now_ns() : 0;
        if (next && wait_ns <= 0) {
            if (send(d->to, next->bytes, next->len, MSG_NOSIGNAL) != (ssize_t)next->len)
                break;
            d->sent++;
            continue;
        }
        const struct timespec wait = {wait_ns / SECOND_NS, wait_ns % SECOND_NS};
        struct pollfd input = {.fd = d->from, .events = POLLIN};
        if (ppoll(&input, open && d->received - d->sent < CHUNKS, next ? &wait : NULL, NULL) > 0)
            open = receive(d);
    }
    (void)shutdown(d->to, SHUT_RDWR); /* also ends the other direction */
    (void)close(d->from);
    (void)close(d->to);
    free(d);
    return NULL;
}

static void direction_start(int from, int to)
{
    const int on = 1;
    pthread_t thread;
    struct direction *d = calloc(1, sizeof(*d));
    must(d != NULL);
    d->from = dup(from);
    d->to = dup(to);
    must(d->from >= 0 && setsockopt(d->to, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0);
    must(pthread_create(&thread, NULL, forward, d) == 0 && pthread_detach(thread) == 0);
}

static struct sockaddr_in local(const char *port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET,
        .sin_port = htons((uint16_t)strtol(port, NULL, 10)),
        .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
    };
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        (void)fputs("usage: delay_relay ROUND_TRIP_US PORT TARGET_PORT\n", stderr);
        return 2;
    }
    const struct sockaddr_in own = local(argv[2]), target = local(argv[3]);
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    delay_ns = strtoll(argv[1], NULL, 10) * 1000 / 2;
    must(bind(listener, (const void *)&own, sizeof(own)) == 0 && listen(listener, 16) == 0);
    (void)puts("listening");
    (void)fflush(stdout);
    for (;;) {
        const int in = accept(listener, NULL, NULL), out = socket(AF_INET, SOCK_STREAM, 0);
        must(in >= 0 && out >= 0);
        if (connect(out, (const void *)&target, sizeof(target)) == 0) {
            direction_start(in, out);
            direction_start(out, in);
        }
        (void)close(in);
        (void)close(out);
    }
}
