/* api_members.c — DELETE /remove, and POST /leader, /promote and /demote: change the cluster
 * (reference/cluster.md, "Which node leads" and docs/reference/http-api.md and
 * reference/cluster.md, "Read replicas"). */
#include "api_int.h"

#include <rq/json/value.h>
#include <rq/node/role.h>
#include <rq/util/text.h>

struct member_op {
    struct api_op op; /* must be the first field */
    bool removes;
    char served_by[WIRE_ADDR_MAX + 1]; /* Raft address of the leader, if it is another node */
};

/* Parses {"id":"…"} or, if allowed, {} and null. *id: len 0 for null or if absent. Returns 0;
 * ERR_NOMEM; ERR_INVALID if the body is not JSON; ERR_PROTOCOL if it has another structure. */
static int id_parse(struct slice body, struct arena *a, struct slice *id, uint32_t *members)
{
    struct json_value *root;
    *id = slice_of(NULL, 0);
    *members = 0;
    if (body.len > LIMIT_LOOP_DECODE_BYTES) /* far more than any name */
        return ERR_PROTOCOL;
    int rc = json_value_read(body, JSON_VALUE_UNIQUE, a, &root);
    if (rc)
        return rc;
    *members = root->count;
    for (const struct json_value *m = root->child; m; m = m->next) {
        if (!slice_equal_str(m->key, "id") ||
            (m->kind != JSON_VALUE_STRING && m->kind != JSON_VALUE_NULL))
            return ERR_PROTOCOL;
        if (m->kind == JSON_VALUE_STRING)
            *id = m->text;
    }
    return root->kind == JSON_VALUE_OBJECT ? 0 : ERR_PROTOCOL;
}

/* Only these errors can follow the proposal of a change: see node_remove. */
static enum wire_outcome outcome_of(int rc)
{
    const bool is_interruption = rc == ERR_LEADERSHIP_LOST || rc == ERR_TIMEOUT ||
                                 rc == ERR_RESET || rc == ERR_CANCELED || rc == ERR_PROTOCOL;

    return is_interruption ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED;
}

static int status_of(int rc)
{
    if (rc == ERR_NOT_FOUND)
        return 404;
    if (rc == ERR_VERSION)
        return 409;
    /* The node starts or stops, or has too many requests in progress: a later attempt can succeed. */
    return rc == ERR_NOT_OPEN || rc == ERR_NOT_READY || rc == ERR_FULL ? 503 : 500;
}

static void reply_failed(struct api_request *r, int rc, const char *why)
{
    const struct wire_failure f = {rc, outcome_of(rc)};

    if (!api_leader_refused(r, f))
        api_reply_error(r, status_of(rc), f, why);
}

static void member_done(void *ctx, int rc, const char *why)
{
    struct member_op *op = ctx;
    struct api_request *r = api_op_end(&op->op);
    /* As in rqlite, the removal of an unknown member is no error. */
    const bool was_unknown = op->removes && rc == ERR_NOT_FOUND;
    if (r && rc != 0 && !was_unknown) {
        reply_failed(r, rc, why);
    } else if (r) {
        const struct api_reply reply = {
            /* an empty body, like rqlite, unless nothing was removed */
            .status = 200,
            .content_type = was_unknown ? API_TYPE_TEXT : NULL,
            .parts = {slice_str(was_unknown ? why : ""), slice_str(was_unknown ? "\n" : "")},
            .served_by = op->served_by[0] != '\0' ? op->served_by : r->conn->api->adv_addr};
        api_reply(r, &reply);
    }
    mem_free(op);
}

static struct member_op *member_op_begin(struct api_request *r, const struct node_status *status)
{
    struct member_op *op = api_op_begin(r, sizeof(*op));
    if (op && status->role != RAFT_LEADER)
        memcpy(op->served_by, status->leader_addr, sizeof(op->served_by));
    return op;
}

static struct node_member_request member_request_of(const struct api_request *r, struct slice name)
{
    const struct node_member_request request = {
        .name = name,
        .user = api_auth_user(r),
        .password = api_auth_password(r),
        .timeout_ms = api_params_timeout_ms(&r->params),
    };
    return request;
}

/* Reads the body {"id":"…"}. Returns false after sending the response. */
static bool id_take(struct api_request *r, struct slice *id)
{
    uint32_t members = 0;
    const int rc = id_parse(r->message->body, &r->conn->arena, id, &members);

    r->has_json_errors = true;
    if (rc == ERR_NOMEM)
        api_reply_error(r, 503, wire_refusal(rc), NULL);
    else if (rc != 0 || members != 1 || id->data == NULL)
        api_reply_error(r, 400, wire_refusal(ERR_INVALID),
                        "the body must be {\"id\": \"name\"}, with the ID of a node in quotes");
    else
        return true;
    return false;
}

/* ---- /remove --------------------------------------------------------------------------------- */

void api_remove(struct api_request *r)
{
    struct api *a = r->conn->api;
    struct node_status status;
    struct slice id;

    if (!id_take(r, &id))
        return;
    if (!a->node) {
        api_leader_not_found(r, 503);
        return;
    }
    const bool leads = api_node_status(a, &status) && status.role == RAFT_LEADER;
    if (!leads && api_params_has(&r->params, API_FLAG_REDIRECT)) {
        api_redirect_leader(r);
        return;
    }
    struct member_op *op = member_op_begin(r, &status);
    if (!op)
        return;
    op->removes = true;
    /* No node has an empty name or one that is too long. Removing it succeeds, like removing any
     * unknown node (docs/reference/http-api.md). */
    if (id.len == 0 || id.len > WIRE_NAME_MAX) {
        member_done(op, ERR_NOT_FOUND, "nothing was removed: no node has such an ID");
        return;
    }
    const struct node_member_request request = member_request_of(r, id);
    const int rc = node_remove(a->node, &request, member_done, op);
    if (rc != 0)
        member_done(op, rc, NULL);
}

/* ---- /promote and /demote -------------------------------------------------------------------- */

static void role_change(struct api_request *r, bool votes)
{
    struct slice id;

    if (!id_take(r, &id) || !api_relay_unless_leader(r))
        return;
    struct member_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    node_role_change(r->conn->api->node, id, votes, api_params_timeout_ms(&r->params), member_done,
                     op);
}

void api_promote(struct api_request *r)
{
    role_change(r, true);
}

void api_demote(struct api_request *r)
{
    role_change(r, false);
}

/* ---- POST /leader ---------------------------------------------------------------------------- */

/* Checks that need no request to another node. Returns 0, or an error and its text. */
static int stepdown_check(const struct node_status *status, struct slice id, const char **why)
{
    uint32_t voters = 0;
    bool found = id.len == 0;
    for (uint32_t i = 0; i < status->member_count; i++) {
        const struct node_member_view *m = &status->members[i];
        voters += m->voter;
        found = found || slice_equal_str(id, m->name);
    }
    if (!found) {
        *why = "node not found in cluster";
        return ERR_NOT_FOUND;
    }
    if (id.len > 0 && slice_equal_str(id, status->leader_name)) {
        *why = "cannot step down to the current Leader";
        return ERR_INVALID;
    }
    if (voters < 2) {
        *why = "cannot find peer";
        return ERR_INVALID;
    }
    return 0;
}

static void stepdown_wait(struct api_request *r, const struct node_status *status, struct slice id)
{
    struct api *a = r->conn->api;
    struct member_op *op = member_op_begin(r, status);
    if (!op)
        return;
    const struct node_member_request request = member_request_of(r, id);
    int rc = node_stepdown(a->node, &request, member_done, op);
    if (rc != 0)
        member_done(op, rc, rc == ERR_NOT_FOUND ? "node not found in cluster" : NULL);
}

static void ignore_done(void *ctx, int rc, const char *why)
{
    (void)ctx;
    (void)rc;
    (void)why;
}

/* Explains an error of id_parse(). */
static const char *id_error_text(int rc)
{
    if (rc == ERR_NOMEM)
        return err_text_of(rc);
    if (rc == ERR_INVALID)
        return "invalid JSON: syntax error";
    return "invalid JSON: want {\"id\": \"name\"}";
}

static void leader_post(struct api_request *r)
{
    struct api *a = r->conn->api;
    struct node_status status;
    bool wait = api_params_has(&r->params, API_FLAG_WAIT);
    struct slice id = {NULL, 0};
    const char *why = NULL;
    uint32_t members = 0;
    if (r->message->body.len > 0) {
        int rc = id_parse(r->message->body, &r->conn->arena, &id, &members);
        if (rc != 0) {
            api_refuse(r, rc == ERR_PROTOCOL ? ERR_INVALID : rc, id_error_text(rc));
            return;
        }
    }
    r->has_json_errors = true;
    if (!api_node_status(a, &status)) {
        api_refuse(r, ERR_NOT_OPEN, "store not open");
        return;
    }
    bool leads = status.role == RAFT_LEADER;
    if (!leads && !status.has_leader) {
        api_leader_not_found(r, api_params_has(&r->params, API_FLAG_REDIRECT) ? 500 : 503);
        return;
    }
    if (!leads && wait && api_params_has(&r->params, API_FLAG_REDIRECT)) {
        api_redirect_leader(r);
        return;
    }
    /* Without `wait`, a refusal by the leader would not reach the client. */
    int rc = leads || !wait ? stepdown_check(&status, id, &why) : 0;
    if (rc == 0 && wait) {
        stepdown_wait(r, &status, id);
        return;
    }
    const struct node_member_request request = member_request_of(r, id);
    if (rc == 0)
        rc = node_stepdown(a->node, &request, ignore_done, NULL);
    if (rc != 0) {
        reply_failed(r, rc, why);
        return;
    }
    const struct api_reply reply = {.status = 200, .served_by = a->adv_addr};
    api_reply(r, &reply);
}

void api_leader(struct api_request *r)
{
    if (r->message->method == HTTP_METHOD_GET)
        api_leader_get(r);
    else
        leader_post(r);
}
