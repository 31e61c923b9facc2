/* fetch.h — implements env_fetch and env_resolve with libcurl and c-ares. env_uv and the shell use
 * it; env_fetch.h has the contracts (internals/runtime.md, "Outbound requests").
 *
 * This is the only module that calls these libraries. It initializes them for the first request,
 * and keeps no state between requests except for one set of connections. */
#ifndef RQ_FETCH_H
#define RQ_FETCH_H

#include <rq/env_fetch.h>

enum { FETCH_CANCEL_CHECK_MS = 100 }; /* the longest wait between two checks of *cancel */

/* Owns the state of the libraries, and the connections of requests with keeps_connection. */
struct fetch;

struct fetch *fetch_create(void) MUST_USE;
void fetch_destroy(struct fetch *client);    /* no request may be running */
void fetch_cancel_all(struct fetch *client); /* running and later requests; any thread */

/* For a caller without an env, and so without its files. It replaces f->answer and f->into, and
 * accepts a response in gzip. The callbacks get f->ctx; an error of theirs ends the request. */
struct fetch_stream {
    /* Reads the request body, of body_bytes, at an offset. NULL: the body is f->body. */
    int (*read)(void *ctx, uint64_t at, void *dst, size_t cap, size_t *got);
    uint64_t body_bytes;
    int (*write)(void *ctx, struct slice bytes); /* the response body; f->status is set */
    /* In bytes; expected is 0 if the size of the response is unknown. */
    void (*progress)(void *ctx, uint64_t sent, uint64_t received, uint64_t expected);

    /* Results. */
    bool sent; /* at least a part of the request */
    /* Above 1, libcurl has repeated the request because a kept connection was closed. The server
     * may have executed the earlier one. */
    unsigned send_count;
    char status_text[80]; /* "200 OK" */
};

/* These block. Any thread, also several at once. stream may be NULL. */
int fetch_http(struct fetch *client, struct env_fetch *f, struct fetch_stream *stream,
               const atomic_bool *cancel, struct err_text *why) MUST_USE;
void fetch_http_all(struct fetch *client, struct env_fetch *all, size_t count,
                    const atomic_bool *cancel);
int fetch_resolve(struct fetch *client, const struct env_resolve *r, const atomic_bool *cancel,
                  struct err_text *why) MUST_USE;

#endif
