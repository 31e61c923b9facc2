/* api_databases.c — /databases and /databases/NAME: list, show, create and drop databases
 * (docs/use/databases.md). Called by api_route.c. LOOP. */
#include "api_int.h"

static void changed(void *ctx, const struct node_answer *a)
{
    struct api_request *r = ctx;

    r->ticket = 0;
    if (a->rc == 0)
        api_reply_json(r, slice_str("{}"));
    else if (!api_leader_refused(r, a->rc))
        api_reply_text(r, err_http_status(a->rc), a->text);
}

void api_database(struct api_request *r)
{
    struct api_conn *c = r->conn;
    const struct wire_catalog_change change = {
        .operation =
            r->message->method == HTTP_METHOD_PUT ? WIRE_CATALOG_CREATE : WIRE_CATALOG_DROP,
        .name = r->database.len > 0 ? r->database : slice_str(WIRE_DEFAULT_DATABASE)};

    buf_reset(&c->payload, 0);
    int rc = wire_cmd_catalog(&c->payload, &change);
    const struct node_request request = api_node_request(r, WIRE_EXECUTE, buf_slice(&c->payload));
    rc = rc ? rc : api_submit(c->api, &request, changed, r, &r->ticket);
    if (rc)
        api_reply_text(r, err_http_status(rc), err_text_of(rc));
}
