/* api_reply.c — writes the header of every response
 * (reference/http-api.md, "Headers of every response" and "Error bodies"), and common kinds of
 * responses. Endpoints call it exactly once per request. */
#include "api_choice.h"

#include <rq/json/fields.h>
#include <rq/node/identity.h>
#include <rq/util/text.h>
#include <stdio.h>

/* The Date header changes once per second. */
static struct slice reply_date(struct api *a)
{
    int64_t wall_ns = env_wall_ns(a->env);
    int64_t second = wall_ns / 1000000000;
    if (second != a->date.second || buf_len(&a->date.header) == 0) {
        buf_reset(&a->date.header, 4096);
        http_put_date(&a->date.header, wall_ns);
        a->date.second = second;
    }
    return buf_slice(&a->date.header);
}

FLATTEN static void reply_head(struct buf *head, struct api *a, const struct api_reply *reply)
{
    api_status_put(a, head, reply->status);
    buf_append_slice(head,
                     buf_slice(reply->preflight ? &a->headers.preflight : &a->headers.common));
    if (a->auth_queue && !reply->no_challenge)
        http_put_header(head, "WWW-Authenticate", slice_str("Basic realm=\"rqlite\""));
    buf_append_slice(head, reply_date(a));
    if (reply->content_type)
        http_put_header(head, "Content-Type", slice_str(reply->content_type));
    if (reply->no_sniff)
        http_put_header(head, "X-Content-Type-Options", slice_str("nosniff"));
    if (reply->failure.rc)
        api_failure_put(head, reply->failure);
    if (reply->served_by)
        http_put_header(head, "X-Rqlite-Served-By", slice_str(reply->served_by));
    if (reply->location.len > 0)
        http_put_header(head, "Location", reply->location);
    buf_append_slice(head, reply->headers);
    if (reply->replayed)
        http_put_header(head, "Idempotency-Replayed", slice_str("true"));
    if (reply->retry_after)
        http_put_header(head, "Retry-After", slice_str("1"));
}

static bool reply_keeps(const struct api_request *r)
{
    const struct api_conn *c = r->conn;
    /* The port is closed, so the client of a transaction could not connect again. */
    const bool is_needed =
        c->api->drain.phase == API_DRAIN_CONNECTIONS && c->api->transaction_count > 0;
    if (c->ends_keep_alive && !is_needed)
        return false;
    return r->message->keep_alive && !r->body_open && !c->api->stopping && !c->close_after &&
           !c->saw_eof && !c->in_reserve;
}

static void reply_head_end(struct buf *out, const struct api_request *r, bool keep)
{
    if (!keep)
        http_put_header(out, "Connection", slice_str("close"));
    else if (r->message->minor == 0)
        http_put_header(out, "Connection", slice_str("keep-alive"));
    http_put_end(out);
}

void api_reply(struct api_request *r, const struct api_reply *reply)
{
    struct api_conn *c = r->conn;
    bool keep = reply_keeps(r);
    size_t body_len = 0;
    for (uint32_t i = 0; i < API_REPLY_PARTS_MAX; i++)
        body_len += reply->parts[i].len;

    /* The header follows the responses that were collected before it. */
    struct buf *out = &c->out;
    api_conn_buffer_borrow(out, &c->api->spare.out);
    reply_head(out, c->api, reply);
    if (r->asks_cluster && c->api->node)
        (void)buf_printf(out, "X-Rqlite-Cluster: %016llx\r\n",
                         (unsigned long long)node_cluster_id(c->api->node));
    http_put_header_u64(out, "Content-Length", body_len);
    reply_head_end(out, r, keep);
    bool head_only = r->message->method == HTTP_METHOD_HEAD || reply->status == 304;
    api_conn_answer(c, reply->parts, head_only ? 0 : API_REPLY_PARTS_MAX, keep);
}

/* ---- responses in parts (RFC 9112 §7.1; HTTP/1.0: the end of the connection ends the body) --- */

static void chunk_head(struct api_request *r, size_t len)
{
    if (r->chunked)
        buf_printf(&r->conn->out, "%zx\r\n", len);
}

void api_reply_begin(struct api_request *r, const struct api_reply *reply)
{
    struct api_conn *c = r->conn;
    ASSERT(!r->in_parts);
    r->in_parts = true;
    r->chunked = r->message->minor > 0;
    reply_head(&c->out, c->api, reply);
    if (r->chunked)
        http_put_header(&c->out, "Transfer-Encoding", slice_str("chunked"));
    else if (reply->total_bytes > 0)
        http_put_header_u64(&c->out, "Content-Length", reply->total_bytes);
    else /* only a reset can show that the body is incomplete (RFC 9112 §8) */
        env_stream_require_finish(c->stream);
    reply_head_end(&c->out, r, r->chunked && reply_keeps(r));
    chunk_head(r, reply->parts[0].len + reply->parts[1].len);
    const struct slice parts[] = {reply->parts[0], reply->parts[1],
                                  slice_str(r->chunked ? "\r\n" : "")};
    api_conn_part(c, parts, 3);
}

void api_reply_part(struct api_request *r, struct slice bytes)
{
    ASSERT(r->in_parts);
    if (bytes.len > 0) /* an empty chunk would end the body */
        chunk_head(r, bytes.len);
    const struct slice parts[] = {bytes, slice_str(r->chunked && bytes.len > 0 ? "\r\n" : "")};
    api_conn_part(r->conn, parts, 2);
}

void api_reply_end(struct api_request *r, struct slice bytes, struct slice tail)
{
    ASSERT(r->in_parts);
    bool empty = bytes.len + tail.len == 0;
    if (!empty)
        chunk_head(r, bytes.len + tail.len);
    const char *end = empty ? "0\r\n\r\n" : "\r\n0\r\n\r\n";
    const struct slice parts[] = {bytes, tail, slice_str(r->chunked ? end : "")};
    api_conn_answer(r->conn, parts, 3, r->chunked && reply_keeps(r));
}

void api_reply_abort(struct api_request *r, const char *why)
{
    struct api_conn *c = r->conn;
    env_warn(c->api->env, "http", "%s: closing in the middle of a response: %s",
             env_stream_peer(c->stream), why);
    api_conn_close(c);
}

/* Returns false if memory is short. */
static bool json_error_write(struct buf *body, struct slice text)
{
    struct json_writer w;

    buf_reset(body, 4096);
    json_writer_init(&w, body, false, 0);
    json_object_begin(&w);
    json_put_slice(&w, "error", text);
    json_object_end(&w);
    return !body->failed;
}

void api_reply_error(struct api_request *r, int status, struct wire_failure f, const char *text)
{
    struct api_reply reply = {
        .status = status,
        .failure = f,
        .content_type = API_TYPE_TEXT,
        .no_sniff = true,
        .retry_after = status == 503,
        .parts = {slice_str(text_or(text, err_text_of(f.rc))), slice_str("\n")},
    };
    ASSERT(f.rc != 0);
    if (r->has_json_errors && json_error_write(&r->conn->text, reply.parts[0])) {
        reply.content_type = API_TYPE_JSON;
        reply.parts[0] = buf_slice(&r->conn->text);
        reply.parts[1] = slice_of(NULL, 0);
    }
    api_reply(r, &reply);
}

void api_refuse(struct api_request *r, int rc, const char *text)
{
    api_reply_error(r, err_http_status(rc), wire_refusal(rc), text);
}

void api_refuse_empty(struct api_request *r, int rc, bool is_json)
{
    const struct api_reply reply = {.status = err_http_status(rc),
                                    .failure = wire_refusal(rc),
                                    .content_type = is_json ? API_TYPE_JSON : NULL};
    api_reply(r, &reply);
}

void api_reply_libsql_error(struct api_request *r, int status, struct wire_failure f,
                            const char *code, const char *text)
{
    struct buf *body = &r->conn->text;
    struct json_writer w;

    buf_reset(body, 4096);
    json_writer_init(&w, body, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "message", text);
    json_put_text(&w, "code", code);
    json_put_text(&w, "error", text);
    json_object_end(&w);
    if (body->failed)
        api_reply_error(r, status, f, text);
    else /* clients read the body only if it has exactly this type */
        api_reply(r, &(struct api_reply){.status = status,
                                         .failure = f,
                                         .content_type = "application/json",
                                         .retry_after = status == 503,
                                         .parts = {buf_slice(body)}});
}

void api_reply_empty(struct api_request *r, int status)
{
    const struct api_reply reply = {.status = status};
    api_reply(r, &reply);
}

void api_reply_json(struct api_request *r, struct slice body)
{
    const struct api_reply reply = {.status = 200, .content_type = API_TYPE_JSON, .parts = {body}};
    api_reply(r, &reply);
}

void api_reply_buf(struct api_request *r, const char *content_type, const struct buf *body)
{
    const struct api_reply reply = {
        .status = 200, .content_type = content_type, .parts = {buf_slice(body)}};
    if (body->failed)
        api_reply_error(r, 503, wire_refusal(body->failed), NULL);
    else
        api_reply(r, &reply);
}

void api_reply_location(struct api_request *r, int status, struct slice location)
{
    const struct api_reply reply = {.status = status, .location = location};
    api_reply(r, &reply);
}

/* ---- functions for several endpoints --------------------------------------------------------- */

void api_leader_not_found(struct api_request *r, int status)
{
    r->conn->api->counters[API_COUNT_LEADER_NOT_FOUND]++;
    api_reply_error(r, status, wire_refusal(ERR_NO_LEADER), NULL);
}

/* The leader's URL comes with the handshake, and is empty for an embedded node without
 * -http-addr. */
static bool leader_lacks_http(const struct node_status *s)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (s->members[i].leader && s->members[i].connected)
            return s->leader_api_url[0] == '\0';
    return false;
}

void api_redirect_leader(struct api_request *r)
{
    struct api *a = r->conn->api;
    struct buf location;
    struct node_status status;
    node_status_get(a->node, &status);
    if (leader_lacks_http(&status)) {
        api_reply_error(r, 500, wire_refusal(ERR_NOT_SUPPORTED),
                        "the leader has no HTTP API: repeat the request without redirect");
        return;
    }
    if (!status.has_leader || status.leader_api_url[0] == '\0') {
        api_leader_not_found(r, 500);
        return;
    }
    buf_init(&location, LIMIT_HTTP_HEADER_BYTES + WIRE_ADDR_MAX);
    buf_append_str(&location, status.leader_api_url);
    /* The host changes, and a client may not repeat its headers. */
    if (r->names_database && !r->has_prefix) {
        buf_append_str(&location, "/databases/");
        buf_append_slice(&location, api_database_name(r));
    }
    buf_append_slice(&location, r->path_raw);
    if (r->query_raw.len > 0) {
        buf_append_byte(&location, '?');
        buf_append_slice(&location, r->query_raw);
    }
    if (location.failed)
        api_reply_error(r, 503, wire_refusal(location.failed), NULL);
    else
        api_reply(r, &(struct api_reply){.status = 301,
                                         .failure = wire_refusal(ERR_NOT_LEADER),
                                         .location = buf_slice(&location)});
    buf_fini(&location);
}

bool api_leader_refused(struct api_request *r, struct wire_failure f)
{
    bool redirect = api_params_has(&r->params, API_FLAG_REDIRECT);

    if (!wire_changed_nothing(f.outcome))
        return false;
    if (f.rc == ERR_NO_LEADER)
        api_leader_not_found(r, redirect ? 500 : 503);
    else if (f.rc == ERR_NOT_LEADER && redirect)
        api_redirect_leader(r);
    else if (f.rc == ERR_DENIED)
        api_auth_denied_remote(r, f.outcome);
    else
        return false;
    return true;
}

bool api_not_ready_explained(struct api_request *r, struct wire_failure f, const char *text)
{
    if (f.rc != ERR_NOT_READY && f.rc != ERR_NOT_RESTORED)
        return false;
    api_reply_error(r, 503, f, text);
    return true;
}

void *api_op_begin(struct api_request *r, size_t size)
{
    ASSERT(r->op == NULL);
    ASSERT(size >= sizeof(struct api_op));
    struct api_op *op = mem_zalloc(size);
    if (!op) {
        api_refuse(r, ERR_NOMEM, NULL);
        return NULL;
    }
    op->conn = r->conn;
    r->op = op;
    return op;
}

struct api_request *api_op_end(struct api_op *op)
{
    struct api_conn *c = op->conn;
    if (!c)
        return NULL;
    ASSERT(c->request.op == op);
    op->conn = NULL;
    c->request.op = NULL;
    return &c->request;
}
