/* api_statements.c — GET and DELETE /db/statements: the totals by statement of the whole cluster
 * (reference/monitoring.md, "Statements"). The other members get the same request with raw=ID, the id
 * of the database:
 * on a member that is behind, its name may still belong to another tenant. LOOP. */
#include "api_statements.h"
#include "api_choice.h"
#include "api_gather.h"

#include <rq/catalog.h>
#include <rq/node/statements.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { PARAMS_MAX = 256, ROWS_DEFAULT = 50 };

struct query {
    bool resets, all, local, raw;
    uint64_t database_id, limit;
    struct slice order;
};

struct statements_op {
    struct api_gather gather; /* must be the first field */
    struct query query;
    struct api_statement_list list;
};

/* Returns NULL, or the text of an error. */
static const char *param_take(const struct http_param *p, struct query *q)
{
    if (slice_equal_str(p->key, "limit")) {
        if (!text_number(p->value, API_STATEMENTS_MAX, &q->limit) || q->limit == 0)
            return "limit must be a number from 1 to 512";
    } else if (slice_equal_str(p->key, "order")) {
        q->order = p->value;
        if (api_statement_order(q->order) < 0)
            return "order must be total_time, p99_time, max_time, wait_time, calls, errors, "
                   "conflicts, rows_returned, rows_changed or scan_steps";
    } else if (slice_equal_str(p->key, "raw")) {
        q->raw = q->local = true;
        if (!text_number(p->value, INT64_MAX, &q->database_id))
            return "raw must be the id of the database";
    }
    return NULL;
}

/* Returns false after sending the response. */
static bool query_parse(struct api_request *r, struct query *q)
{
    struct http_param params[PARAMS_MAX];
    struct err_text why;
    uint32_t count = 0;

    *q = (struct query){.resets = r->message->method == HTTP_METHOD_DELETE,
                        .all = api_params_has(&r->params, API_FLAG_ALL),
                        .local = api_params_has(&r->params, API_FLAG_LOCAL),
                        .limit = ROWS_DEFAULT,
                        .order = slice_str("total_time")};
    if (http_query_parse(r->query_raw, &r->conn->arena, params, PARAMS_MAX, &count, &why) != 0) {
        api_refuse(r, ERR_NOMEM, NULL); /* the router has checked the syntax */
        return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        const char *error = param_take(&params[i], q);
        if (error) {
            api_refuse(r, ERR_INVALID, error);
            return false;
        }
    }
    return true;
}

/* A client can have many such requests, which all wait for one member. */
static struct mem_scope memory_enter(const struct statements_op *op, const struct api *a)
{
    return mem_enter(node_memory_account(a->node, op->query.database_id, NODE_MEMORY_EXECUTION),
                     MEM_LIMITED);
}

static int answered(struct api_gather *g, const char *member, struct slice body)
{
    (void)member;
    struct statements_op *op = LIST_ENTRY(g, struct statements_op, gather);
    const struct mem_scope outer = memory_enter(op, g->op.conn->api);
    const int rc = api_statement_list_add_raw(&op->list, body);

    (void)mem_leave(outer);
    return rc;
}

static void respond(struct statements_op *op, struct api_request *r)
{
    struct json_writer w;
    struct buf body;

    buf_init(&body, LIMIT_RESULT_BYTES);
    body.failed = op->list.rows.failed;
    json_writer_init(&w, &body, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&w);
    if (!op->query.resets)
        api_statement_list_put(&op->list, op->query.limit, op->query.raw, &w);
    api_gather_unanswered_put(&op->gather, &w);
    json_object_end(&w);
    api_reply_buf(r, API_TYPE_JSON, &body);
    buf_fini(&body);
}

static void done(struct api_gather *g, struct api_request *r)
{
    struct statements_op *op = LIST_ENTRY(g, struct statements_op, gather);

    if (r)
        respond(op, r);
    api_statement_list_fini(&op->list);
    mem_free(op);
}

static void start(struct api_request *r, const struct query *q, const struct catalog_record *record)
{
    struct statements_op *op = api_op_begin(r, sizeof(*op));
    const struct api *a = r->conn->api;
    char target[128];

    if (!op)
        return;
    op->query = *q;
    op->gather.answered = answered;
    op->gather.done = done;
    op->gather.database_id = q->database_id;
    api_statement_list_init(&op->list, api_statement_order(q->order));
    const struct mem_scope outer = memory_enter(op, a);
    if (q->resets)
        node_statements_reset(a->node, record);
    else
        api_statement_list_add_local(&op->list, a, record);
    (void)mem_leave(outer);
    (void)snprintf(target, sizeof(target), "/db/statements?raw=%llu&limit=%d&order=%.*s%s",
                   (unsigned long long)q->database_id, API_STATEMENTS_MAX, (int)q->order.len,
                   (const char *)q->order.data, q->all ? "&all" : "");
    api_gather_start(&op->gather, r, q->local ? NULL : target);
}

void api_statements(struct api_request *r)
{
    struct node_status status;
    struct query q;

    if (!query_parse(r, &q))
        return;
    uint32_t perms = q.resets ? AUTH_EXECUTE : 0;
    if (q.all)
        perms |= AUTH_STATUS | AUTH_DATABASES | AUTH_LIMITS;
    if (perms && !api_auth_also(r, perms, r->database, api_statements))
        return;
    if (!api_node_status(r->conn->api, &status)) {
        api_refuse(r, ERR_NOT_OPEN, NULL);
        return;
    }
    const struct catalog_record *record =
        catalog_find(node_catalog(r->conn->api->node), api_database_name(r));
    if (!record || (q.raw && record->database.id != q.database_id)) {
        api_database_failed(r, wire_refusal(ERR_NO_DATABASE), NULL);
        return;
    }
    q.database_id = record->database.id;
    start(r, &q, q.all ? NULL : record);
}
