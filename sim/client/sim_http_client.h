/* sim_http_client — an HTTP client on a simulated host. It sends one request at a time, or several
 * pipelined ones, over a stream that stays open until the server closes it. */
#ifndef SIM_HTTP_CLIENT_H
#define SIM_HTTP_CLIENT_H

#include "sim_int.h"
#include "sim_text.h"
#include <rq/http.h>
#include <rq/wire/failure.h>

struct sim_http_conn;

/* The last requests of a client, for sim_cause.h. A flag is set if it is true for any of them. */
struct sim_asked {
    uint64_t at_ns; /* virtual time */
    bool has_stream, is_queued, has_key, has_freshness, names_database, is_half_closed;
};

struct sim_answer { /* borrowed during the callback */
    int status;
    const char *body; /* NUL-terminated */
    size_t len;
    struct wire_failure failure; /* of the headers; rc 0: they are absent */
    bool replayed;               /* header Idempotency-Replayed */
    const struct http_message *message;
    const struct sim_http_client *client;
    uint64_t incarnation; /* of the server process that accepted the connection */
};

struct sim_http_client {
    struct sim *sim;
    struct env *env; /* set after the host has started */
    struct sim_http_conn *conn;
    uint32_t due;          /* responses that have not arrived yet */
    bool sent;             /* the request has been sent */
    struct slice requests; /* borrowed until the last response or broken() */
    struct sim_asked asked;
    /* The next connection is a WebSocket: the first request is its handshake with frames after it.
     * Each message with "request_id":1 is a response with status 200, and others are skipped. */
    bool socket;
    bool is_of_tenant; /* its requests are for databases other than `default` */
    /* Not NULL: with plan.unusual_http it sometimes reads slowly or closes its side early. */
    struct prng *rng;
    void *ctx;
    void (*answered)(void *ctx, const struct sim_answer *a);
    void (*broken)(void *ctx, bool sent); /* the remaining requests get no response */
};

/* Append a request to q. All clients build their requests here. header: lines with their ends, or
 * "". */
void sim_http_request_add(struct sim_text *q, const struct sim_http_client *t, const char *method,
                          const char *target, const char *header, struct slice body);

/* Append the handshake of a WebSocket, and the messages that open the libSQL stream 7. */
void sim_socket_open_add(struct sim_text *q, const struct sim_http_client *t);
/* Append a text message of a WebSocket to q, sometimes in several frames. */
void sim_socket_message_add(struct sim_text *q, const struct sim_http_client *t, const char *text);

/* Send `count` pipelined requests. answered() is called for each response in order; broken() is
 * called once if the connection fails. Both may be called before this function returns. questions:
 * borrowed until then. */
void sim_http_client_ask(struct sim_http_client *t, struct sim_server *v, struct slice requests,
                         uint32_t count);
/* Close a connection that failed. Calls broken() if a response is missing. */
void sim_http_client_break(struct sim_http_client *t);
/* Close the connection. No callback follows. */
void sim_http_client_drop(struct sim_http_client *t);

#endif
