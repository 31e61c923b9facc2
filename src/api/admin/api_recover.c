/* api_recover.c — /recover: shows the plan of a recovery, or orders it
 * (reference/cluster.md, "Recovery"). */
#include "api_int.h"

#include <rq/config.h>
#include <rq/node/leader.h>
#include <rq/util/hex.h>

static void relay_failed(struct api_request *r, int rc)
{
    api_reply_error(r, 503, api_relay_failure(rc), "the leader has not responded: try again");
}

static void recovery_done(void *ctx, int rc, const char *text)
{
    struct api_request *r = api_op_end(ctx);

    mem_free(ctx);
    if (!r)
        return;
    if (rc == 0)
        api_reply(r, &(struct api_reply){
                         .status = 200, .content_type = API_TYPE_TEXT, .parts = {slice_str(text)}});
    else if (rc == ERR_NOT_LEADER)
        api_relay(r, node_leader_http_address(r->conn->api->node), relay_failed);
    else if (rc == ERR_INVALID)
        api_reply_error(r, 409, wire_refusal(rc), text);
    else if (rc == ERR_TIMEOUT || rc == ERR_CANCELED)
        api_reply_error(r, 503, (struct wire_failure){rc, WIRE_OUTCOME_UNKNOWN}, text);
    else
        api_refuse(r, rc, text);
}

static bool order_parse(struct api_request *r, struct api_recovery_order *out)
{
    static const struct config_key keys[] = {{.name = "replace", .type = CONFIG_ANY},
                                             {.name = "lost", .type = CONFIG_TEXT},
                                             {.name = "accept_loss", .type = CONFIG_BOOL},
                                             {}};
    const struct json_value *root;
    const struct slice body = r->message->body;

    if (body.len > LIMIT_LOOP_DECODE_BYTES ||
        config_parse(body, NULL, &r->conn->arena, &root, NULL) != 0 ||
        config_check(root, keys, NULL) != 0)
        return false;
    out->lost = slice_str(config_text(root, "lost"));
    out->accepts_loss = config_bool(root, "accept_loss");
    return hex_parse(json_member_text(root, "replace"), &out->replace_id) && out->replace_id != 0;
}

void api_recover(struct api_request *r)
{
    const struct api_history *history = &r->conn->api->history;
    struct api_recovery_order order = {.replace_id = 0};
    struct err_text why = {""};

    if (r->message->method == HTTP_METHOD_POST && !order_parse(r, &order)) {
        api_refuse(r, ERR_INVALID,
                   "the body must be {\"replace\": \"CLUSTER\"}, with hexadecimal digits. It may "
                   "also have \"lost\": \"ID,ID\" and \"accept_loss\": true");
        return;
    }
    if (!history->recover) {
        api_refuse(r, ERR_NOT_SUPPORTED, NULL);
        return;
    }
    struct api_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    const int rc = history->recover(history->ctx, &order, recovery_done, op, &why);
    if (rc != 0)
        recovery_done(op, rc, why.text);
}
