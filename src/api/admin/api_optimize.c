/* api_optimize.c — POST /db/optimize: analyzes the tables whose statistics SQLite considers outdated
 * (docs/reference/loads.md). It is an ordinary write. But other nodes relay the HTTP request, because the
 * leader would require the permission `execute` for a forwarded write. LOOP. */
#include "api_int.h"

#include <rq/json/value.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>

enum { ROWS_DEFAULT = 1000 };

/* In the masks, 0x10002 analyzes all tables that need it, and 0x1 only lists them
 * (sqlite.org/pragma.html#pragma_optimize). */
static int payload_build(struct buf *payload, uint64_t rows)
{
    char limit[64];

    (void)snprintf(limit, sizeof(limit), "PRAGMA analysis_limit=%" PRIu64, rows);
    wire_cmd_begin(payload, WIRE_CMD_REQUEST, WIRE_CMD_TRANSACTION, slice_of(NULL, 0));
    wire_cmd_statement(payload, slice_str(limit));
    wire_cmd_statement(payload,
                       slice_str("SELECT count(*) AS tables FROM pragma_optimize(0x10003)"));
    wire_cmd_statement(payload, slice_str("PRAGMA optimize(0x10002)"));
    return wire_cmd_finish(payload);
}

static void failure_reply(struct api_request *r, struct slice error)
{
    struct err_text why;

    (void)err_set(&why, 0, "%.*s", (int)error.len, (const char *)error.data);
    api_reply_error(r, 500, (struct wire_failure){ERR_SQL, WIRE_OUTCOME_UNKNOWN}, why.text);
}

static void results_reply(struct api_request *r, struct slice results)
{
    const struct json_value *root = json_value_parse(results, &r->conn->arena);
    uint64_t tables = 0;
    char body[48];

    if (!root) {
        api_reply_error(r, 503, (struct wire_failure){ERR_NOMEM, WIRE_OUTCOME_UNKNOWN}, NULL);
        return;
    }
    for (const struct json_value *result = json_first(root); result; result = result->next) {
        if (json_member(result, "error")) {
            failure_reply(r, json_member_text(result, "error"));
            return;
        }
        tables += json_member_u64(json_first(json_member(result, "rows")), "tables");
    }
    (void)snprintf(body, sizeof(body), "{\"tables_optimized\":%" PRIu64 "}\n", tables);
    api_reply_json(r, slice_str(body));
}

static void replied(void *ctx, const struct node_answer *a)
{
    struct api_request *r = ctx;
    struct slice body = a->body;

    r->ticket = 0;
    if (a->rc != 0) {
        if (!api_leader_refused(r, api_failure_of(a)))
            api_reply_error(r, a->rc == ERR_NO_DATABASE ? 404 : 503, api_failure_of(a), a->text);
        return;
    }
    ASSERT(body.len > 0);
    const uint8_t kind = body.data[0];
    body = slice_of(body.data + 1, body.len - 1);
    if (kind == API_BODY_RESULTS)
        results_reply(r, body);
    else
        failure_reply(r, body);
}

void api_optimize(struct api_request *r)
{
    uint64_t rows = ROWS_DEFAULT;
    struct buf payload;

    if (r->params.limit.len > 0 && !text_number(r->params.limit, INT32_MAX, &rows)) {
        api_refuse(r, ERR_INVALID, "limit must be an integer from 0 to 2147483647");
        return;
    }
    if (!api_relay_unless_leader(r))
        return;
    buf_init(&payload, LIMIT_ENTRY_BYTES);
    int rc = payload_build(&payload, rows);
    struct node_request request = api_node_request(r, WIRE_REQUEST, buf_slice(&payload));
    request.f.client = api_auth_client(r);
    request.f.encode_options = API_ENCODE_ASSOCIATIVE;
    request.redirect = true; /* if this node has just lost its leadership, nothing is forwarded */
    request.waits_while_connected = !r->params.has_timeout;
    api_conn_cancelable(r->conn);
    if (rc == 0)
        rc = api_submit(r->conn->api, &request, replied, r, &r->ticket);
    buf_fini(&payload);
    if (rc != 0)
        replied(r, &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED});
}
