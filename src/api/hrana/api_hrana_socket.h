/* api_hrana_socket.h — libSQL's protocol over a WebSocket (internals/tools.md, "Streams of libSQL"). LOOP.
 *
 *   conn->in ─► websocket ─► inbox ─► parser ─► credentials ─► a channel ─► api_hrana.c ─► out
 *
 * A *channel* is one stream of the socket with its pending messages. Channels work concurrently, and each
 * executes its messages in order. Messages move and output is sent only in the socket's turn, so a
 * callback never finds its socket freed. */
#ifndef RQ_API_HRANA_SOCKET_H
#define RQ_API_HRANA_SOCKET_H

#include "api_hrana.h"

#include <rq/websocket.h>

struct api_socket_message {
    struct list link;
    struct arena arena;  /* has this struct, and all that `parsed` points to */
    size_t bytes;        /* its part of pending_bytes */
    size_t copied_bytes; /* part of them that is stored SQL */
    struct slice text;
    struct hrana_message parsed;
    bool read_only; /* these two as in struct api_request */
    struct slice privileges;
};

struct api_socket {
    struct api_op op; /* must be the first field */
    struct api *api;
    struct api_conn *conn; /* op.conn, also while the socket is freed */
    struct websocket *websocket;
    struct env_turn turn;
    struct buf out;
    struct list inbox, channels;
    uint32_t channel_count;
    uint64_t refused_count;   /* streams beyond the limit that the client has not closed yet */
    size_t pending_bytes;     /* of all messages */
    size_t copied_bytes;      /* of all messages */
    size_t cursor_bytes;      /* of the entries of all cursors */
    struct api_stream *texts; /* only stores the SQL texts, which all channels share; may be NULL */
    struct auth_basic credentials;
    bool greeted;  /* hello has arrived */
    bool bound;    /* the request of conn has its final database and database_id */
    bool checking; /* the first message of the inbox is being parsed, or its credentials checked */
    struct env_timer timer;
    uint64_t progress_ns; /* when the client last did what the node waits for */
    uint64_t used_ns;     /* when a message last arrived or was answered */
    size_t unsent;        /* output at the last check */
    uint32_t checks;      /* times that the timer has fired */
};

/* ---- api_hrana_channel.c --------------------------------------------------------------------- */

void api_socket_message_free(struct api_socket *s, struct api_socket_message *m);
/* Removes m from the socket, but keeps its memory for a job until api_socket_message_destroy. */
void api_socket_message_detach(struct api_socket *s, struct api_socket_message *m);
void api_socket_message_destroy(void *message);
/* Takes a request, which is not in a list. m: transferred. */
void api_socket_channels_add(struct api_socket *s, struct api_socket_message *m);
/* Starts the next messages of all channels. Returns true if a channel has unfinished messages. */
bool api_socket_channels_run(struct api_socket *s);
/* Returns true if a transaction that other writes may wait for needs its next message. */
bool api_socket_channels_await_input(const struct api_socket *s);
bool api_socket_channels_have_state(const struct api_socket *s); /* a transaction or a cursor */
/* Rolls back the transactions that were idle for too long. */
void api_socket_channels_expire(struct api_socket *s);
/* Frees all channels, abandons their requests, and ends their transactions. A write or COMMIT that
 * was already sent may still be applied. */
void api_socket_channels_close(struct api_socket *s);

#endif
