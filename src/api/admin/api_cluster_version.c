/* api_cluster_version.c — GET and POST /cluster-version: shows the cluster version, and confirms an
 * upgrade (docs/reference/versions.md). */
#include "api_int.h"

#include <rq/json/fields.h>
#include <rq/json/value.h>
#include <rq/node/version.h>
#include <rq/util/text.h>

enum { REPLY_BYTES_MAX = 64 * 1024 };

static void member_write(struct json_writer *w, const struct node_member_view *m)
{
    const bool is_connected = m->versions.max != 0;

    json_object_begin(w);
    json_put_text(w, "id", m->name);
    json_put_bool(w, "connected", is_connected);
    if (is_connected) {
        json_put_u64(w, "min", m->versions.min);
        json_put_u64(w, "max", m->versions.max);
    }
    json_object_end(w);
}

static void version_show(struct api_request *r, const struct node_status *s)
{
    struct json_writer w;
    struct buf text;

    buf_init(&text, REPLY_BYTES_MAX);
    json_writer_init(&w, &text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&w);
    json_put_u64(&w, "version", s->versions.current);
    if (s->versions.pending)
        json_put_u64(&w, "pending", s->versions.pending);
    json_put_u64(&w, "available", s->versions.available);
    json_key_str(&w, "nodes");
    json_array_begin(&w);
    for (uint32_t i = 0; i < s->member_count; i++)
        member_write(&w, &s->members[i]);
    json_array_end(&w);
    json_object_end(&w);
    api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}

/* Returns 0, ERR_NOMEM or ERR_INVALID. The step cannot be undone, so an unknown key is refused: it
 * could be meant as a dry run. */
static int version_parse(struct api_request *r, uint32_t *version)
{
    struct json_value *root;
    int64_t number;

    if (r->message->body.len > LIMIT_LOOP_DECODE_BYTES)
        return ERR_INVALID;
    const int rc = json_value_read(r->message->body, 0, &r->conn->arena, &root);
    if (rc)
        return rc;
    if (root->count != 1 || !json_value_i64(json_member(root, "version"), &number) ||
        number < CLUSTER_VERSION_FIRST || number > UINT16_MAX)
        return ERR_INVALID;
    *version = (uint32_t)number;
    return 0;
}

static void confirmed(void *ctx, int rc, const char *why)
{
    struct api_request *r = api_op_end(ctx);
    struct err_text text;

    mem_free(ctx);
    if (!r)
        return;
    if (rc == 0) {
        api_reply_empty(r, 200);
    } else if (rc == ERR_VERSION) {
        api_reply_error(r, 409, wire_refusal(rc), why);
    } else if (rc == ERR_DENIED) {
        api_auth_denied_remote(r, WIRE_OUTCOME_NOT_EXECUTED);
    } else {
        (void)err_set(&text, rc, "%s: repeat the request to learn whether the version has risen",
                      text_or(why, err_text_of(rc)));
        api_reply_error(r, 503, (struct wire_failure){rc, WIRE_OUTCOME_UNKNOWN}, text.text);
    }
}

static void version_confirm(struct api_request *r)
{
    struct node_member_request request = {.name = slice_str(""),
                                          .user = api_auth_user(r),
                                          .password = api_auth_password(r),
                                          .timeout_ms = api_params_timeout_ms(&r->params)};

    int rc = version_parse(r, &request.version);
    if (rc) {
        api_refuse(r, rc,
                   rc == ERR_INVALID ? "the body must be {\"version\": N}, with N from 1 to 65535"
                                     : err_text_of(rc));
        return;
    }
    struct api_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    rc = node_upgrade(r->conn->api->node, &request, confirmed, op);
    if (rc)
        confirmed(op, rc, NULL);
}

void api_cluster_version(struct api_request *r)
{
    const bool confirms = r->message->method == HTTP_METHOD_POST;
    struct node_status status;

    /* Like a removal, a confirmation decides which nodes can be members. */
    if (confirms && !api_auth_also(r, AUTH_REMOVE, r->database, api_cluster_version))
        return;
    if (!api_node_status(r->conn->api, &status) || status.member_count == 0)
        api_refuse(r, ERR_NOT_READY, "this node is starting, or is not in a cluster yet");
    else if (confirms)
        version_confirm(r);
    else
        version_show(r, &status);
}
