/* http_client.h — the HTTP client that runs on the LOOP, over the streams of env. A joining node
 * and rqbench use it (internals/runtime.md, "Outbound requests"). It has one connection and one
 * request at a time.
 *
 * Each request gets exactly one call of replied(), in a later turn and within the timeout, unless
 * the client is closed before. A request is never repeated. The connection is opened for the first
 * request, and again after a failure or after the server has closed it. */
#ifndef RQ_HTTP_CLIENT_H
#define RQ_HTTP_CLIENT_H

#include <rq/env.h>
#include <rq/http.h>

enum { HTTP_CLIENT_PEEK_BYTES = 9 };

struct http_client_target {
    struct env *env;     /* timers */
    struct env *net;     /* streams: env, or a TLS filter over it */
    const char *address; /* "host:port"; borrowed until http_client_close */
    uint64_t timeout_ns; /* limit of one request, including the time to connect */
    size_t body_bytes_max;
    /* For a port whose protocol is unknown: the response is not parsed, and its first
     * HTTP_CLIENT_PEEK_BYTES are the body of the reply. */
    bool peeks;
};

struct http_client_reply { /* borrowed during the callback */
    /* 0; otherwise there is no response: an error of the stream, ERR_TIMEOUT or ERR_PROTOCOL. */
    int rc;
    bool connected; /* false: nothing was sent */
    int status;
    struct slice body;
    const struct http_message *message; /* NULL after an error, and with `peeks` */
};

struct http_client;
/* It may send the next request, or close the client. */
typedef void http_client_reply_fn(void *ctx, const struct http_client_reply *reply);

/* target: copied. Returns NULL if memory is short. */
struct http_client *http_client_create(const struct http_client_target *target,
                                       http_client_reply_fn *replied, void *ctx) MUST_USE;
/* Sends a complete request, which is borrowed until replied() or http_client_close. */
void http_client_send(struct http_client *c, struct slice request);
/* Cancels the request and frees the client. closed() is called when its connection is gone, which
 * can be within this call. c and closed may be NULL. */
void http_client_close(struct http_client *c, void (*closed)(void *ctx));

#endif
