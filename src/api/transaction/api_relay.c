/* api_relay.c — forwards an HTTP request to the node that has its stream or transaction, or to the
 * leader, and passes the response to the client. The other node processes it like the request of a client, and
 * checks the credentials itself (WIRE_HTTP in rq/node.h). LOOP. */
#include "api_choice.h"

#include <rq/node/leader.h>
#include <rq/node/version.h>

struct relay {
    struct api_op op; /* must be the first field */
    api_relay_failed_fn *failed;
};

static void response_pass(struct api_request *r, const struct http_message *m)
{
    static const char *const names[] = {
        "Content-Type", "X-Content-Type-Options", "X-Rqlite-Served-By", "Idempotency-Replayed",
        "Retry-After",  WIRE_CODE_HEADER,         WIRE_OUTCOME_HEADER};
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

static void disconnected(struct api_op *op)
{
    mem_free(op);
}

static void replied(void *ctx, const struct node_answer *a)
{
    const struct http_parser_limits limits = {.header_bytes_max = LIMIT_HTTP_HEADER_BYTES,
                                              .body_bytes_max = a->body.len};
    struct relay *relay = ctx;
    struct api_request *r = api_op_end(&relay->op);
    const struct http_message *m = NULL;
    struct http_conn_parser *parser = NULL;
    struct http_refusal refusal;
    size_t used;

    r->ticket = 0;
    if (a->rc == 0 && a->body.len > 0 && http_parser_create(HTTP_CLIENT, &limits, &parser) == 0 &&
        http_parser_feed(parser, a->body, &used, &m, &refusal) == HTTP_MESSAGE &&
        m->status >= API_STATUS_FIRST && m->status < API_STATUS_END)
        response_pass(r, m);
    else
        relay->failed(r, a->rc && wire_changed_nothing(a->outcome) ? a->rc : ERR_RESET);
    http_parser_destroy(parser);
    mem_free(relay);
}

static const char *method_of(const struct http_message *m)
{
    if (m->method == HTTP_METHOD_GET)
        return "GET";
    return m->method == HTTP_METHOD_DELETE ? "DELETE" : "POST";
}

static int request_encode(const struct api_request *r, struct buf *out)
{
    const struct http_message *m = r->message;

    http_put_request(out, method_of(m), m->target, "node");
    for (const struct http_header *h = m->headers; h < m->headers + m->header_count; h++) {
        if (slice_equal_str_nocase(h->name, "authorization"))
            http_put_header(out, "Authorization", h->value);
        else if (slice_equal_str_nocase(h->name, "idempotency-key"))
            http_put_header(out, "Idempotency-Key", h->value);
    }
    if (r->names_database || r->database.len > 0)
        http_put_header(out, "X-Namespace", api_database_name(r));
    http_put_header(out, "Connection", slice_str("close"));
    http_put_header_u64(out, "Content-Length", m->body.len);
    http_put_end(out);
    return buf_append_slice(out, m->body);
}

void api_relay_within(struct api_request *r, uint32_t address, uint64_t timeout_ms,
                      api_relay_failed_fn *failed)
{
    struct relay *relay = api_op_begin(r, sizeof(*relay));
    struct buf payload;

    if (!relay)
        return;
    relay->op.disconnected = disconnected;
    relay->failed = failed;
    buf_init(&payload, LIMIT_ENTRY_BYTES);
    int rc = request_encode(r, &payload);
    /* The other node reads the options from the URL. src/node checks that it knows them. */
    const struct node_request request = {
        .f = {.kind = WIRE_HTTP,
              .encode_options = api_db_encode_options(r) & ~(uint32_t)NODE_ENCODE_OPTIONS_1_3,
              .database = r->database,
              .timeout_ms = timeout_ms,
              .payload = buf_slice(&payload)},
        .address = address};
    if (rc == 0)
        rc = node_submit(r->conn->api->node, &request, replied, relay, &r->ticket);
    buf_fini(&payload);
    if (rc)
        replied(relay, &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED});
    else
        api_conn_cancelable(r->conn);
}

/* The other node has shorter limits for its work, and a lost connection ends the wait. */
void api_relay(struct api_request *r, uint32_t address, api_relay_failed_fn *failed)
{
    api_relay_within(r, address, LIMIT_WRITE_QUEUED_MS, failed);
}

static void leader_relay_failed(struct api_request *r, int rc)
{
    api_reply_error(
        r, 503, api_relay_failure(rc),
        rc == ERR_RESET
            ? "the leader has not responded, and may still execute the request: try again"
            : "the leader cannot be reached: try again");
}

/* A relayed request cannot circle: a former leader passes it on only to the leader of a later term. */
bool api_relay_unless_leader(struct api_request *r)
{
    struct node_status status;

    if (!api_node_status(r->conn->api, &status) || !status.has_leader)
        api_leader_not_found(r, 503);
    else if (status.role == RAFT_LEADER)
        return true;
    else if (api_params_has(&r->params, API_FLAG_REDIRECT))
        api_redirect_leader(r);
    else
        api_relay(r, node_leader_http_address(r->conn->api->node), leader_relay_failed);
    return false;
}

const char *api_relay_text(int rc)
{
    if (rc == ERR_RESET)
        return "the connection to the node that began this transaction or stream was lost; the "
               "request may have been executed";
    if (rc == ERR_FULL || rc == ERR_NOMEM || rc == ERR_TOO_BIG)
        return err_text_of(rc);
    if (rc == ERR_NOT_READY)
        return NODE_NEWER_OPTION_TEXT;
    if (rc == ERR_NOT_FOUND)
        return "the node that began this transaction or stream is not a member of the cluster";
    return "the node that began this transaction or stream cannot be reached; the request was not "
           "executed";
}

struct wire_failure api_relay_failure(int rc)
{
    if (rc == ERR_RESET)
        return wire_failure_of_silence(true);
    return wire_refusal(rc == ERR_NOT_FOUND ? ERR_UNREACHABLE : rc);
}
