/* api_unsupported.c — refuses a request if its endpoint would ignore a part of it, and the client
 * would then get another result than it has asked for
 * (reference/http-api.md, "Parts that an endpoint does not support"). Parameters that are harmless
 * where they do not apply, such as `level` on a write, are accepted: client libraries send them with
 * every request. Called by api_route.c before the endpoint. */
#include "api_int.h"

#include <rq/sql/nul.h>
#include <rq/util/text.h>

/* Some HTTP libraries cannot send a POST without a JSON document. */
static bool body_is_empty(struct slice body)
{
    return body.len == 0 || slice_trim(body).len == 0 ||
           text_is_one_of(slice_trim(body), "{} [] null");
}

/* These functions return NULL, or the text for a 400. */

static const char *body_refusal(const struct api_request *r, uint32_t uses)
{
    if ((uses & API_USE_BODY) || body_is_empty(r->message->body))
        return NULL;
    if (uses & API_USE_STATEMENTS)
        return "a GET cannot have a body: send statements with POST, or in the parameter q";
    if (slice_begins_with(r->path, "/db/transaction"))
        return "this request only begins or ends a transaction: send statements to "
               "/db/transaction/ID";
    return "this request cannot have a body: its options are query parameters";
}

/* api_body.c checks the statements of a JSON body. */
static const char *statements_refusal(const struct api_request *r, uint32_t uses)
{
    const struct http_message *m = r->message;

    if (!(uses & API_USE_STATEMENTS))
        return NULL;
    if (!(uses & API_USE_BODY))
        return sql_has_nul(r->params.q) ? SQL_NUL_TEXT : NULL;
    if (r->params.has_q)
        return "a POST has its statements in the body, and cannot have the parameter q";
    if (slice_begins_with(http_header_value(m, "Content-Type"), "text/plain") &&
        sql_has_nul(m->body))
        return SQL_NUL_TEXT;
    return NULL;
}

static const char *parameter_refusal(const struct api_request *r, uint32_t uses)
{
    const struct api_params *p = &r->params;
    const bool is_transaction = api_params_has(p, API_FLAG_TRANSACTION);

    if ((p->has_if_index || p->has_if || p->has_is) && !(uses & API_USE_CONDITION))
        return "this endpoint does not support a condition: use /db/execute or /db/request";
    if (p->mode.len > 0 && !(uses & API_USE_MODE))
        return "only POST /db/transaction supports the parameter mode";
    if (p->fmt.len > 0 && !(uses & API_USE_FORMAT))
        return "only /db/backup and /db/changes support the parameter fmt";
    if (p->tables.len > 0 && !(uses & API_USE_TABLES))
        return "only /db/backup and /db/changes support the parameter tables";
    if (p->db_timeout_ns > 0 && api_params_has(p, API_FLAG_QUEUE) &&
        slice_begins_with(r->path, "/db/execute"))
        return "a queued write cannot have a db_timeout: the flag -db-write-timeout limits it";
    if (p->session.own && ((uses & API_USE_LIBSQL) || api_params_has(p, API_FLAG_QUEUE) ||
                           api_params_has(p, API_FLAG_ONLINE)))
        return "last_insert_id and rows_affected cannot be used with queue, online or libSQL's "
               "protocol";
    if (is_transaction && (uses & API_USE_LOAD) && !api_body_is_sqlite(r->message->body))
        return "/db/load does not support the parameter transaction: put BEGIN and COMMIT around "
               "the text";
    if (is_transaction && (uses & API_USE_LIBSQL))
        return "libSQL's protocol does not support the parameter transaction: send BEGIN and "
               "COMMIT";
    if (p->has_level && p->level != WIRE_LEVEL_NONE && (uses & API_USE_LIBSQL) &&
        r->conn->api->databases.local_reads)
        return "this node reads locally for clients of libSQL, and cannot follow the parameter "
               "level";
    return NULL;
}

bool api_unsupported_refuses(struct api_request *r, uint32_t uses)
{
    const char *refusal = body_refusal(r, uses);

    if (!refusal)
        refusal = statements_refusal(r, uses);
    if (!refusal)
        refusal = parameter_refusal(r, uses);
    if (refusal)
        api_refuse(r, ERR_INVALID, refusal);
    return refusal != NULL;
}
