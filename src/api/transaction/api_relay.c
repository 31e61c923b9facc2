/* api_relay.c — passes a request to the node that has its stream or transaction, and that node's
 * response to the client. The other node processes it like the request of a client, and checks the
 * credentials itself. Each request has a stream of its own (node_relay_open), which is closed if
 * the client disconnects. LOOP. */
#include "api_int.h"

struct relay {
    struct api_op op; /* must be the first field */
    struct env_stream *stream;
    struct http_conn_parser *parser;
    const struct http_message *response; /* NULL: not complete yet */
    struct env_timer timer;
    api_relay_failed_fn *failed;
};

static void response_pass(struct api_request *r, const struct http_message *m)
{
    static const char *const names[] = {"Content-Type", "X-Content-Type-Options",
                                        "X-Rqlite-Served-By", "Idempotency-Replayed",
                                        "Retry-After"};
    struct buf *headers = &r->conn->text;

    buf_reset(headers, 64 * 1024);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (http_header_value(m, names[i]).len > 0)
            http_put_header(headers, names[i], http_header_value(m, names[i]));
    if (headers->failed) /* not a 503: the request was executed */
        api_reply_abort(r, err_text_of(headers->failed));
    else
        api_reply(r, &(struct api_reply){
                         .status = m->status, .headers = buf_slice(headers), .parts = {m->body}});
}

/* The stream is closed now, and frees the operation later. */
static void relay_close(struct api_op *op)
{
    struct relay *x = LIST_ENTRY(op, struct relay, op);

    env_timer_disarm(&x->timer);
    env_stream_close(x->stream);
}

static void relay_end(struct relay *x)
{
    struct api_request *r = api_op_end(&x->op);

    relay_close(&x->op);
    if (x->response)
        response_pass(r, x->response);
    else
        x->failed(r, ERR_RESET);
}

static void timed_out(struct env_timer *t)
{
    relay_end(t->ctx);
}

/* ---- events of the stream -------------------------------------------------------------------- */

static void stream_data(void *ctx, struct slice bytes)
{
    struct relay *x = ctx;
    const struct http_message *message = NULL;
    struct http_refusal refusal;
    size_t used;

    if (x->response)
        return;
    enum http_progress progress = http_parser_feed(x->parser, bytes, &used, &message, &refusal);
    if (progress == HTTP_MESSAGE && message->status >= API_STATUS_FIRST &&
        message->status < API_STATUS_END)
        x->response = message; /* the end of the stream follows */
    else if (progress != HTTP_NEED_MORE)
        relay_end(x);
}

static void stream_ended(void *ctx, int rc)
{
    (void)rc;
    relay_end(ctx);
}

static void stream_drained(void *ctx)
{
    (void)ctx;
}

static void stream_closed(void *ctx)
{
    struct relay *x = ctx;

    http_parser_destroy(x->parser);
    mem_free(x);
}

static const struct env_stream_events stream_events = {
    .data = stream_data,
    .ended = stream_ended,
    .drained = stream_drained,
    .closed = stream_closed,
};

/* ---- the request ----------------------------------------------------------------------------- */

static int request_send(struct api_request *r, struct env_stream *stream)
{
    const struct http_message *m = r->message;
    struct buf *head = &r->conn->text;

    buf_reset(head, 64 * 1024);
    http_put_request(head, m->method == HTTP_METHOD_DELETE ? "DELETE" : "POST", m->target, "node");
    for (const struct http_header *h = m->headers; h < m->headers + m->header_count; h++) {
        if (api_text_is(h->name, "authorization"))
            http_put_header(head, "Authorization", h->value);
        else if (api_text_is(h->name, "idempotency-key"))
            http_put_header(head, "Idempotency-Key", h->value);
    }
    http_put_header(head, "Connection", slice_str("close"));
    http_put_header_u64(head, "Content-Length", m->body.len);
    http_put_end(head);
    const struct slice parts[] = {buf_slice(head), m->body};
    return head->failed ? head->failed : env_stream_write(stream, parts, 2, SIZE_MAX);
}

void api_relay(struct api_request *r, uint32_t address, api_relay_failed_fn *failed)
{
    static const struct http_parser_limits limits = {
        .header_bytes_max = LIMIT_HTTP_HEADER_BYTES,
        .body_bytes_max = LIMIT_RESULT_BYTES + LIMIT_HTTP_OUTPUT_BYTES,
    };
    struct api *a = r->conn->api;
    struct relay *x = api_op_begin(r, sizeof(*x));

    if (!x)
        return;
    x->op.disconnected = relay_close;
    x->failed = failed;
    env_timer_init(&x->timer, a->env, timed_out, x);
    int rc = http_parser_create(HTTP_CLIENT, &limits, &x->parser);
    if (rc == 0)
        rc = node_relay_open(a->node, address, &stream_events, x, &x->stream);
    if (rc == 0)
        rc = request_send(r, x->stream);
    if (rc == 0) {
        /* The other node has shorter limits for its work, and a lost connection ends the wait. */
        env_timer_arm(&x->timer, LIMIT_WRITE_QUEUED_MS * ENV_MS_NS);
        api_conn_cancelable(r->conn);
        return;
    }
    (void)api_op_end(&x->op);
    if (x->stream)
        relay_close(&x->op);
    else
        stream_closed(x);
    failed(r, rc);
}

const char *api_relay_text(int rc)
{
    if (rc == ERR_RESET)
        return "the connection to the node that began this transaction or stream was lost; the "
               "request may have been executed";
    if (rc == ERR_NOT_FOUND)
        return "the node that began this transaction or stream is not a member of the cluster";
    return "the node that began this transaction or stream cannot be reached; the request was not "
           "executed";
}
