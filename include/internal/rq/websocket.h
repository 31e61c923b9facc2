/* websocket.h — the server's side of a WebSocket with text messages (RFC 6455), without I/O. The
 * library wslay does the framing (internals/tools.md, "Streams of libSQL"). Pure: one thread at a time.
 *
 * The API passes it the bytes of a libSQL connection after the upgrade, and sends the bytes that
 * it returns. */
#ifndef RQ_WEBSOCKET_H
#define RQ_WEBSOCKET_H

#include <rq/util/buf.h>

/* The status of a Close frame (RFC 6455 §7.4.1). */
enum websocket_status {
    WEBSOCKET_GOING_AWAY = 1001,
    WEBSOCKET_PROTOCOL_ERROR = 1002,
    WEBSOCKET_UNSUPPORTED_DATA = 1003,
    WEBSOCKET_POLICY_VIOLATION = 1008,
    WEBSOCKET_TOO_BIG = 1009,
    WEBSOCKET_TRY_AGAIN = 1013,
};

/* Appends the value of Sec-WebSocket-Accept for that of Sec-WebSocket-Key (RFC 6455 §4.2.2).
 * Returns 0; ERR_INVALID: the key is malformed; ERR_NOMEM. */
int websocket_accept_put(struct buf *out, struct slice key) MUST_USE;

struct websocket_config {
    size_t message_bytes_max; /* a larger message closes the socket */
    struct buf *out;          /* receives the frames to send; borrowed until websocket_destroy */
    /* Receives a complete message, which is valid UTF-8 and borrowed for the call. It may call
     * websocket_send and websocket_close. */
    void (*message)(void *ctx, struct slice text);
    void *ctx;
};
struct websocket;
struct websocket *websocket_create(const struct websocket_config *config); /* NULL: no memory */
void websocket_destroy(struct websocket *w);                               /* may be NULL */

/* Processes all these bytes of the client. It replies to Ping and Close, and closes the socket
 * after a binary message or a violation of the protocol. */
void websocket_feed(struct websocket *w, struct slice bytes);
/* Returns the memory in bytes that an incomplete message occupies; 0: there is none. */
size_t websocket_held(const struct websocket *w);

/* These three have no effect on a closed socket. If memory is short, they close it. */
void websocket_send(struct websocket *w, struct slice text);
void websocket_ping(struct websocket *w);
/* reason: ASCII; it is cut at 123 bytes. */
void websocket_close(struct websocket *w, enum websocket_status status, const char *reason);
/* Returns true if nothing more is received or sent: send `out`, and end the connection. */
bool websocket_is_closed(const struct websocket *w);

#endif
