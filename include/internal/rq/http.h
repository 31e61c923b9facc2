/* http.h — HTTP/1.1 messages (RFC 9112) for server and client, and URLs. Pure: no sockets, no
 * clock.
 *
 * The API's server, http_client and librqlite use it. A parser goes from idle through head and
 * body to a complete message, and http_parser_next makes it idle again; an error is final. It
 * refuses messages whose length is ambiguous, so that a proxy cannot disagree with it about
 * where one ends. */
#ifndef RQ_HTTP_H
#define RQ_HTTP_H

#include <rq/util/buf.h>
#include <rq/util/mem.h>
#include <rq/util/slice.h>

enum http_method {
    HTTP_METHOD_OTHER = 0,
    HTTP_METHOD_GET,
    HTTP_METHOD_HEAD,
    HTTP_METHOD_POST,
    HTTP_METHOD_PUT,
    HTTP_METHOD_DELETE,
    HTTP_METHOD_OPTIONS,
    HTTP_METHOD_PATCH
};

struct http_header {
    struct slice name;  /* as received */
    struct slice value; /* without leading and trailing white space */
};
enum { HTTP_HEADERS_MAX = 100 };

/* One message; slices are borrowed until http_parser_next or http_parser_destroy. */
struct http_message {
    enum http_method method; /* request */
    struct slice method_text;
    struct slice target; /* request: "/db/query?q=…" as received */
    int status;          /* response */
    int minor;           /* HTTP/1.minor: 0 or 1 */
    bool keep_alive;     /* the connection stays open after this message */
    bool expect_continue;
    /* Complete and de-chunked. With HTTP_BODY: received bytes that http_parser_take has not
     * released. */
    struct slice body;
    uint32_t header_count;
    struct http_header headers[HTTP_HEADERS_MAX]; /* last: unused elements are not cleared */
};
/* Returns the first header with that name (case-insensitive); NULL: none. Borrowed like the
 * message. */
const struct http_header *http_header_find(const struct http_message *m, const char *name);
/* Returns the value of that header; empty if there is none. */
static inline struct slice http_header_value(const struct http_message *m, const char *name)
{
    const struct http_header *h = http_header_find(m, name);

    return h ? h->value : slice_of(NULL, 0);
}

enum http_side { HTTP_SERVER, HTTP_CLIENT };
struct http_parser_limits {
    /* Request line and headers; beyond: 431, or 414 for the request line. */
    size_t header_bytes_max;
    size_t body_bytes_max; /* beyond: 413 */
    /* Returns true if the body of this request is delivered in parts (HTTP_BODY), without a size
     * limit. Called when the headers are complete, with an empty `start`. If it returned true, it
     * is called again with the first start_bytes of the body, or all of it. NULL: never. Servers
     * only. */
    bool (*streams)(const void *ctx, const struct http_message *m, struct slice start);
    const void *streams_ctx;
    size_t start_bytes;
};

struct http_conn_parser; /* one for each connection and direction */
int http_parser_create(enum http_side side, const struct http_parser_limits *limits,
                       struct http_conn_parser **out) MUST_USE;
void http_parser_destroy(struct http_conn_parser *p);

enum http_progress {
    HTTP_NEED_MORE = 0, /* all bytes were processed; no complete message yet */
    /* *message is complete. *used bytes were processed; pass the rest after http_parser_next. */
    HTTP_MESSAGE,
    /* Once per message with Expect: 100-continue and a body: send 100, then continue. */
    HTTP_HEADERS_DONE,
    /* Part of a body for which limits.streams returned true, in message->body. HTTP_MESSAGE follows
     * with the rest. */
    HTTP_BODY,
    HTTP_BAD /* Send *refusal, then close the connection. Later calls return the same. */
};
struct http_refusal {
    int status;       /* 400, 413, 414, 431, 501 (unknown transfer coding), 503 (memory), 505 */
    const char *text; /* static text */
};
/* Process received bytes. The result does not depend on how they are split. Refuses: line ends
 * without CR, Content-Length together with Transfer-Encoding, repeated Content-Length, space before
 * the colon, obs-fold, missing or repeated Host (1.1), spaces or control characters in the target,
 * chunk extensions beyond a limit. *message is set with HTTP_MESSAGE, HTTP_BODY and
 * HTTP_HEADERS_DONE; borrowed until http_parser_next. Interim responses (1xx except 101) are
 * skipped. Client: a response without a length ends with the connection: call http_parser_eof.
 * Before a response to HEAD call http_parser_no_body. */
enum http_progress http_parser_feed(struct http_conn_parser *p, struct slice bytes, size_t *used,
                                    const struct http_message **message,
                                    struct http_refusal *refusal);
/* Release the first len bytes of message->body. They stay valid until the next http_parser_feed. */
void http_parser_take(struct http_conn_parser *p, size_t len);
void http_parser_next(struct http_conn_parser *p); /* release the message; its memory is reused */
/* The connection has ended. Returns HTTP_MESSAGE: a response that ends with the connection;
 * HTTP_NEED_MORE: no incomplete message; HTTP_BAD: the message is incomplete. */
enum http_progress http_parser_eof(struct http_conn_parser *p, const struct http_message **message);
void http_parser_no_body(struct http_conn_parser *p);
/* Returns true if no byte of the next message was received: an idle connection may be closed
 * silently. */
bool http_parser_idle(const struct http_conn_parser *p);
/* Returns true if the headers are complete and the body is not. It determines which timeout
 * applies. */
bool http_parser_in_body(const struct http_conn_parser *p);
/* Returns the message whose body is being received, borrowed until the next call; NULL: none. */
const struct http_message *http_parser_head(const struct http_conn_parser *p);
/* Returns the memory in bytes that the parser uses for received data. */
size_t http_parser_held(const struct http_conn_parser *p);

/* ---- URLs ------------------------------------------------------------------------------------ */

/* Split at the first '?'. Scheme and authority of an absolute-form target are removed. */
void http_target_split(struct slice target, struct slice *path, struct slice *query);
/* Decode %XX into the arena. Without escapes *out is `in`. Returns 0; ERR_INVALID: *bad is the
 * invalid escape, at most 3 bytes; ERR_NOMEM. */
int http_percent_decode(struct slice in, bool plus_is_space, struct arena *a, struct slice *out,
                        struct slice *bad) MUST_USE;
/* Append text with %XX for all but unreserved characters (RFC 3986 §2.3), and '/' if keep_slash. */
void http_percent_encode(struct buf *out, struct slice text, bool keep_slash);
struct http_param {
    struct slice key, value; /* decoded */
    bool has_value;          /* true for "key=" and "key=v"; false for "key" */
};
/* Parse a query string. Returns 0; ERR_INVALID with the texts of
 * reference/http-api.md, "Query parameters" ("invalid semicolon separator in query", "invalid URL
 * escape \"%zz\""); ERR_TOO_BIG: more than max parameters; ERR_NOMEM. */
int http_query_parse(struct slice query, struct arena *a, struct http_param *out, uint32_t max,
                     uint32_t *count, struct err_text *why) MUST_USE;
/* Convert a Go duration (reference/http-api.md, "Query parameters") to nanoseconds. Returns 0 or
 * ERR_INVALID. */
int http_duration_parse(struct slice text, int64_t *out_ns) MUST_USE;
/* Write a Go duration: "1m30s", "50ms", "19.479µs", "0s". dst: at least 32 bytes. Returns the
 * length. */
size_t http_duration_text(int64_t ns, char *dst);
/* Split "host:port" as Go's SplitHostPort does (docs/reference/flags.md). Returns 0 or ERR_INVALID. */
int http_host_port_split(struct slice addr, struct slice *host, struct slice *port) MUST_USE;

/* ---- writing --------------------------------------------------------------------------------- */

/* Write a message: status line (HTTP/1.1), headers, http_put_end, then the body. Errors are stored
 * in out->failed. */
void http_put_status(struct buf *out, int status);
void http_put_header(struct buf *out, const char *name, struct slice value);
void http_put_header_u64(struct buf *out, const char *name, uint64_t value);
void http_put_date(struct buf *out, int64_t wall_ns); /* Date: IMF-fixdate */
void http_put_end(struct buf *out);
void http_put_request(struct buf *out, const char *method, struct slice target, const char *host);
const char *http_status_text(int status);

#endif
