/* api_running.c — /db/running: the SQL requests and open transactions of this node, or of all
 * members (reference/monitoring.md, "Running requests"). Called by api_route.c. LOOP. */
#include "api_gather.h"
#include "api_json_tree.h"

#include <rq/node/leader.h>
#include <rq/node/writers.h>
#include <rq/util/hex.h>
#include <stdio.h>

enum { LISTED_MAX = 100, SQL_BYTES_MAX = 1000, ID_DIGITS = 16, RELAY_MS = 3000 };

static void request_show(cJSON *list, const struct node_running *r, struct node_wait wait)
{
    char sql[SQL_BYTES_MAX + 1];
    size_t len = r->sql.len < SQL_BYTES_MAX ? r->sql.len : SQL_BYTES_MAX;
    cJSON *item = cJSON_CreateObject();

    (void)snprintf(sql, sizeof(sql), "%.*s", (int)len, len ? (const char *)r->sql.data : "");
    api_json_tree_duration(item, "age", (int64_t)r->age_ns);
    if (wait.blocker)
        api_json_tree_hex(item, "blocker", wait.blocker);
    api_json_tree_bool(item, "can_end", r->can_end);
    if (r->database)
        api_json_tree_text(item, "database", r->database);
    api_json_tree_hex(item, "id", r->id);
    if (wait.reason)
        api_json_tree_text(item, "reason", wait.reason);
    api_json_tree_text(item, "sql", sql);
    api_json_tree_text(item, "state", r->state);
    api_json_tree_u64(item, "statements", r->statement_count);
    api_json_tree_add(list, NULL, item);
}

/* The router has checked the permissions only for the database of the request. */
static bool database_is_allowed(void *request, const char *database)
{
    return api_auth_allows(request, AUTH_RUNNING | AUTH_QUERY, slice_str(database));
}

/* Returns the lists of this node; NULL if memory is short. */
static cJSON *own_lists(struct api_request *r)
{
    const struct api *a = r->conn->api;
    const struct node_writers_scope allowed = {database_is_allowed, r};
    const bool of_all = api_params_has(&r->params, API_FLAG_ALL);
    struct node_running found[LISTED_MAX];
    uint32_t count = 0;

    cJSON *root = json_tree_object();
    cJSON *list = api_json_tree_array(root, "requests");
    if (!list) {
        cJSON_Delete(root);
        return NULL;
    }
    if (a->node)
        count =
            node_running_list(a->node, r->database, of_all ? &allowed : NULL, found, LISTED_MAX);
    for (uint32_t i = 0; i < count; i++)
        request_show(list, &found[i], node_writers_wait_of(a->node, found[i].id));
    api_streams_show(a, r->database, root, true);
    return root;
}

/* own: transferred. */
static void cluster_reply(struct api_request *r, cJSON *own)
{
    const bool of_all = api_params_has(&r->params, API_FLAG_ALL);
    struct buf text;

    buf_init(&text, LIMIT_RESULT_BYTES);
    api_json_tree_write(&text, own);
    cJSON_Delete(own);
    if (text.failed)
        api_refuse(r, text.failed, NULL);
    else
        api_gather_documents(r, of_all ? "/db/running?all" : "/db/running", &text);
    buf_fini(&text);
}

/* The answer does not matter: with a wrong password, no further database is allowed. */
static void password_checked(struct api_request *r, enum auth_queue_result answer)
{
    cJSON *own = own_lists(r);
    (void)answer;

    if (!own) {
        api_refuse(r, ERR_NOMEM, NULL);
    } else if (!api_params_has(&r->params, API_FLAG_CLUSTER)) {
        api_json_tree_reply(r, own);
    } else if (!r->conn->api->node) {
        cJSON_Delete(own);
        api_refuse(r, ERR_NOT_READY, NULL);
    } else {
        cluster_reply(r, own);
    }
}

void api_running(struct api_request *r)
{
    api_auth_optional(r, AUTH_LIST, password_checked);
}

/* ---- DELETE ---------------------------------------------------------------------------------- */

static void relay_failed(struct api_request *r, int rc)
{
    if (rc == ERR_NOT_FOUND)
        api_refuse(r, ERR_NOT_FOUND, "that node is not a member of the cluster");
    else
        api_reply_error(r, 503, api_relay_failure(rc),
                        "that node has not responded: list the requests again");
}

/* Returns the address of the member that the parameter `node` names; 0 if it is absent or this node. */
static uint32_t other_node_address(const struct api_request *r)
{
    struct node_status status;

    if (r->params.node.len == 0)
        return 0;
    node_status_get(r->conn->api->node, &status);
    const uint32_t named = node_http_address_of(wire_member_id(r->params.node));
    return named == node_http_address_of(wire_member_id(slice_str(status.name))) ? 0 : named;
}

static bool id_parse(struct slice path, uint64_t *id)
{
    const size_t start = strlen("/db/running/");

    return path.len == start + ID_DIGITS && hex_parse(slice_of(path.data + start, ID_DIGITS), id);
}

void api_running_end(struct api_request *r)
{
    struct node *n = r->conn->api->node;
    struct err_text why;
    uint64_t id;

    if (!id_parse(r->path, &id)) {
        api_refuse(r, ERR_INVALID, "expected /db/running/ID, with an id from GET /db/running");
        return;
    }
    if (!n) {
        api_refuse(r, ERR_NOT_READY, NULL);
        return;
    }
    const uint32_t address = other_node_address(r);
    if (address) {
        api_relay_within(r, address, RELAY_MS, relay_failed);
        return;
    }
    int rc = node_running_end(n, r->database, id, &why);
    if (rc == 0)
        api_reply_json(r, slice_str("{}"));
    else
        api_reply_error(r, rc == ERR_NOT_FOUND ? 404 : 409, wire_refusal(rc), why.text);
}
