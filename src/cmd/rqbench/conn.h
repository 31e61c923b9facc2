/* conn.h — one HTTP connection with at most one request at a time. It is opened with the first
 * request, and again after the server has closed it. LOOP thread. */
#ifndef BENCH_CONN_H
#define BENCH_CONN_H

#include <rq/env.h>
#include <rq/http.h>
#include <rq/util/buf.h>

struct conn_target {
    struct env *env;     /* timers */
    struct env *net;     /* streams: env, or a TLS filter over it */
    const char *address; /* "host:port" */
    uint64_t timeout_ns; /* limit of one request, including the time to connect */
};
struct conn_reply { /* borrowed during the callback */
    /* 0; otherwise there is no response: ERR_REFUSED, ERR_UNREACHABLE, ERR_TIMEOUT, ERR_RESET,
     * ERR_PROTOCOL, … */
    int rc;
    int status;
    struct slice body;
};

enum conn_state { CONN_CLOSED, CONN_OPENING, CONN_OPEN, CONN_CLOSING };
struct conn { /* initialize with conn_init; all fields except ctx are private */
    void *ctx;
    const struct conn_target *target;
    void (*replied)(struct conn *c, const struct conn_reply *reply);
    void (*stopped)(struct conn *c);
    enum conn_state state;
    struct env_stream *stream;
    struct http_conn_parser *parser;
    struct env_timer timeout;
    struct slice request; /* borrowed until the reply */
    bool waiting;         /* replied() will be called */
    bool stopping;
    int failure; /* error of a call that cannot report it; the timer does */
};

/* replied() is called once for each conn_send, in a later turn. target: borrowed until conn_stop
 * has ended. */
void conn_init(struct conn *c, const struct conn_target *target,
               void (*replied)(struct conn *, const struct conn_reply *), void *ctx);
/* Sends a complete request, which is borrowed until replied(). */
void conn_send(struct conn *c, struct slice request);
/* Closes the connection. stopped() is called once, in a later turn; then the caller may free the
 * memory. replied() is not called afterwards. */
void conn_stop(struct conn *c, void (*stopped)(struct conn *));

#endif
