/* api_gather.c — see api_gather.h. */
#include "api_gather.h"
#include "api_choice.h"

#include <rq/catalog.h>
#include <rq/json/fields.h>
#include <rq/node/leader.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { TIMEOUT_MS = 2000, DOCUMENT_DEPTH_MAX = 8 };

static int response_take(struct api_gather_member *member, struct slice bytes)
{
    const struct http_parser_limits limits = {.header_bytes_max = LIMIT_HTTP_HEADER_BYTES,
                                              .body_bytes_max = bytes.len};
    const struct http_message *m = NULL;
    struct http_conn_parser *parser = NULL;
    struct http_refusal refusal;
    size_t used;
    int rc = bytes.len > 0 ? http_parser_create(HTTP_CLIENT, &limits, &parser) : ERR_RESET;

    if (rc)
        return rc;
    if (http_parser_feed(parser, bytes, &used, &m, &refusal) != HTTP_MESSAGE)
        rc = ERR_RESET;
    else if (m->status != 200)
        (void)snprintf(member->error, sizeof(member->error), "HTTP status %d", m->status);
    else
        rc = member->gather->answered(member->gather, member->name, m->body);
    http_parser_destroy(parser);
    return rc;
}

static void finish(struct api_request *r)
{
    struct api_gather *g = LIST_ENTRY(r->op, struct api_gather, op);

    for (struct api_gather_member *m = g->members; m < g->members + g->count; m++) {
        const int rc = m->error[0] ? 0 : response_take(m, buf_slice(&m->response));
        if (rc)
            (void)text_copy(m->error, sizeof(m->error), slice_str(err_text_of(rc)));
        buf_fini(&m->response);
    }
    g->done(g, api_op_end(&g->op));
}

/* Many responses can arrive in one turn, so they are parsed within the time of the handlers. */
static void wait_end(struct api_gather *g)
{
    ASSERT(g->waiting > 0);
    if (--g->waiting == 0)
        api_conn_handle(g->op.conn, finish);
}

static int response_keep(struct api_gather_member *member, struct slice bytes)
{
    const struct api_gather *g = member->gather;
    const struct mem_scope outer = mem_enter(
        node_memory_account(g->api->node, g->database_id, NODE_MEMORY_EXECUTION), MEM_LIMITED);
    const int rc = buf_append_slice(&member->response, bytes);

    (void)mem_leave(outer);
    return rc;
}

static void replied(void *ctx, const struct node_answer *a)
{
    struct api_gather_member *member = ctx;
    const int rc = a->rc ? a->rc : response_keep(member, a->body);

    member->ticket = 0;
    if (rc)
        (void)text_copy(member->error, sizeof(member->error), slice_str(err_text_of(rc)));
    wait_end(member->gather);
}

static void disconnected(struct api_op *op)
{
    struct api_gather *g = LIST_ENTRY(op, struct api_gather, op);

    for (uint32_t i = 0; i < g->count; i++) {
        if (g->members[i].ticket && g->api->node)
            node_abandon(g->api->node, g->members[i].ticket);
        buf_fini(&g->members[i].response);
    }
    g->done(g, NULL);
}

static void request_encode(const struct api_request *r, const char *target, struct buf *out)
{
    const struct slice credentials = http_header_value(r->message, "Authorization");

    http_put_request(out, r->message->method == HTTP_METHOD_DELETE ? "DELETE" : "GET",
                     slice_str(target), "node");
    if (credentials.len > 0)
        http_put_header(out, "Authorization", credentials);
    http_put_header(out, "X-Namespace", api_database_name(r));
    http_put_header(out, "Connection", slice_str("close"));
    http_put_end(out);
}

static void member_ask(struct api_gather *g, const struct api_request *r, const char *name,
                       const struct buf *payload)
{
    struct api_gather_member *member = &g->members[g->count++];
    const struct node_request request = {
        .f = {.kind = WIRE_HTTP,
              .database = r->database,
              .timeout_ms = r->params.has_timeout ? api_params_timeout_ms(&r->params) : TIMEOUT_MS,
              .payload = buf_slice(payload)},
        .address = node_http_address_of(wire_member_id(slice_str(name))),
        .is_optional = true};
    int rc = payload->failed;

    member->gather = g;
    buf_init(&member->response, LIMIT_RESULT_BYTES);
    (void)text_copy(member->name, sizeof(member->name), slice_str(name));
    if (rc == 0)
        rc = api_submit(g->api, &request, replied, member, &member->ticket);
    if (rc)
        (void)text_copy(member->error, sizeof(member->error), slice_str(err_text_of(rc)));
    else
        g->waiting++;
}

void api_gather_start(struct api_gather *g, const struct api_request *r, const char *target)
{
    struct node_status status;
    struct buf payload;

    g->api = r->conn->api;
    g->op.disconnected = disconnected;
    g->waiting = 0;
    if (target && api_node_status(g->api, &status)) {
        buf_init(&payload, LIMIT_ENTRY_BYTES);
        request_encode(r, target, &payload);
        for (uint32_t i = 0; i < status.member_count; i++)
            if (strcmp(status.members[i].name, status.name) != 0)
                member_ask(g, r, status.members[i].name, &payload);
        buf_fini(&payload);
    }
    if (g->waiting == 0)
        g->done(g, api_op_end(&g->op));
}

void api_gather_unanswered_put(const struct api_gather *g, struct json_writer *w)
{
    json_key_str(w, "unanswered");
    json_array_begin(w);
    for (uint32_t i = 0; i < g->count; i++) {
        if (!g->members[i].error[0])
            continue;
        json_object_begin(w);
        json_put_text(w, "node", g->members[i].name);
        json_put_text(w, "error", g->members[i].error);
        json_object_end(w);
    }
    json_array_end(w);
}

/* ---- one document of each member ------------------------------------------------------------- */

struct documents {
    struct api_gather gather; /* must be the first field */
    struct buf body;
    struct json_writer writer; /* within the object "nodes" */
};

static bool is_json_object(struct slice text)
{
    struct json_reader reader;
    struct arena strings;

    arena_init(&strings, LIMIT_RESULT_BYTES);
    json_reader_init(&reader, text, DOCUMENT_DEPTH_MAX, &strings);
    const bool is_object = json_next(&reader) == JSON_OBJECT_BEGIN &&
                           json_skip(&reader) == JSON_OBJECT_END && json_next(&reader) == JSON_END;
    arena_fini(&strings);
    return is_object;
}

static int document_add(struct api_gather *g, const char *member, struct slice document)
{
    struct documents *d = LIST_ENTRY(g, struct documents, gather);

    if (!is_json_object(document))
        return ERR_INVALID;
    /* A client can have many such requests, which all wait for one member. */
    const struct mem_scope outer =
        mem_enter(node_memory_account(g->op.conn->api->node, g->database_id, NODE_MEMORY_EXECUTION),
                  MEM_LIMITED);
    json_key_str(&d->writer, member);
    json_raw(&d->writer, document);
    (void)mem_leave(outer);
    return 0;
}

static void documents_done(struct api_gather *g, struct api_request *r)
{
    struct documents *d = LIST_ENTRY(g, struct documents, gather);

    if (r) {
        json_object_end(&d->writer);
        api_gather_unanswered_put(g, &d->writer);
        json_object_end(&d->writer);
        api_reply_buf(r, API_TYPE_JSON, &d->body);
    }
    buf_fini(&d->body);
    mem_free(d);
}

void api_gather_documents(struct api_request *r, const char *target, const struct buf *own)
{
    const struct api *a = r->conn->api;
    const struct catalog_record *record = catalog_find(node_catalog(a->node), api_database_name(r));
    struct documents *d = api_op_begin(r, sizeof(*d));
    struct node_status status;

    if (!d)
        return;
    d->gather.answered = document_add;
    d->gather.done = documents_done;
    d->gather.database_id = record ? record->database.id : WIRE_DEFAULT_ID;
    buf_init(&d->body, LIMIT_RESULT_BYTES);
    json_writer_init(&d->writer, &d->body, false, 0);
    json_object_begin(&d->writer);
    json_key_str(&d->writer, "nodes");
    json_object_begin(&d->writer);
    node_status_get(a->node, &status);
    const int rc =
        own->failed ? own->failed : document_add(&d->gather, status.name, buf_slice(own));
    d->body.failed = rc ? rc : d->body.failed;
    api_gather_start(&d->gather, r, d->body.failed ? NULL : target);
}
