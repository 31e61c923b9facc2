/* api_writers.c — /db/writers: lists the holders of writers and the writes that wait, and ends one of
 * them. Other nodes relay the request to the leader. If that fails, they list their own writes, which
 * then wait for a leader. Called by api_route.c. LOOP. */
#include "api_choice.h"
#include "api_json_tree.h"

#include <rq/node/leader.h>
#include <rq/node/writers.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

enum { ID_DIGITS = 16, RELAY_MS = 3000 };

static const char no_leader_text[] = "no leader has responded: list the writers again";

static bool is_delete(const struct api_request *r)
{
    return r->message->method == HTTP_METHOD_DELETE;
}

/* The router has checked the permissions only for the database of the request. */
static bool database_is_allowed(void *ctx, const char *database)
{
    struct api_request *r = ctx;
    const bool has_database = r->names_database || r->database.len > 0;
    const uint32_t perms = AUTH_RUNNING | AUTH_QUERY | (is_delete(r) ? AUTH_EXECUTE : 0);

    if (slice_equal_str(api_database_name(r), database))
        return true;
    if (has_database && !api_params_has(&r->params, API_FLAG_ALL))
        return false;
    return api_auth_allows(r, perms, slice_str(database));
}

/* ---- GET ------------------------------------------------------------------------------------- */

static void text_show(cJSON *item, const char *key, const char *text)
{
    if (text && text[0] != '\0')
        api_json_tree_text(item, key, text);
}

static void writer_show(void *list, const struct node_writer *w)
{
    cJSON *item = cJSON_CreateObject();

    api_json_tree_duration(item, "age", (int64_t)w->age_ns);
    if (w->wait.blocker)
        api_json_tree_hex(item, "blocker", w->wait.blocker);
    api_json_tree_bool(item, "can_end", w->can_end);
    text_show(item, "client", w->client->address);
    text_show(item, "database", w->database);
    api_json_tree_hex(item, "id", w->id);
    api_json_tree_duration(item, "idle", (int64_t)w->idle_ns);
    text_show(item, "kind", w->kind);
    text_show(item, "last_statement", w->last_statement);
    text_show(item, "node", w->node);
    text_show(item, "program", w->client->program);
    text_show(item, "reason", w->wait.reason);
    text_show(item, "state", w->state);
    text_show(item, "user", w->user);
    api_json_tree_add(list, NULL, item);
}

static void list_reply(struct api_request *r, const struct node_status *status)
{
    const struct node_writers_scope scope = {database_is_allowed, r};
    struct node *n = r->conn->api->node;
    cJSON *root = json_tree_object();
    cJSON *holders = api_json_tree_array(root, "holders");
    cJSON *waiting = cJSON_CreateArray();

    uint32_t omitted = node_writers_visit(n, NODE_WRITERS_HOLDING, &scope, writer_show, holders);
    omitted += node_writers_visit(n, NODE_WRITERS_SUSPENDED, &scope, writer_show, holders);
    omitted += node_writers_visit(n, NODE_WRITERS_WAITING, &scope, writer_show, waiting);
    api_json_tree_bool(root, "leader", status->role == RAFT_LEADER);
    api_json_tree_text(root, "node", status->name);
    if (omitted > 0)
        api_json_tree_u64(root, "omitted", omitted);
    api_json_tree_add(root, "waiting", waiting);
    api_json_tree_reply(r, root);
}

/* ---- DELETE ---------------------------------------------------------------------------------- */

static void end_reply(struct api_request *r, const struct node_status *status)
{
    const struct node_writers_scope scope = {database_is_allowed, r};
    struct slice digits = r->path;
    struct err_text why;
    uint64_t id;

    if (!text_take(&digits, "/db/writers/") || digits.len != ID_DIGITS || !hex_parse(digits, &id)) {
        api_refuse(r, ERR_INVALID, "expected /db/writers/ID, with an id from GET /db/writers");
        return;
    }
    const int rc = node_writers_end(r->conn->api->node, &scope, id, &why);
    if (rc == 0 || rc == ERR_BUSY)
        api_reply(r, &(struct api_reply){.status = rc ? 202 : 200,
                                         .content_type = API_TYPE_JSON,
                                         .parts = {slice_str("{}")}});
    else if (rc == ERR_NOT_FOUND && status->role != RAFT_LEADER)
        api_refuse(r, ERR_NO_LEADER, no_leader_text);
    else
        api_reply_error(r, rc == ERR_NOT_FOUND ? 404 : 409, wire_refusal(rc), why.text);
}

/* ---- the node that responds ------------------------------------------------------------------ */

/* The answer does not matter: with a wrong password, no further database is allowed. */
static void password_checked(struct api_request *r, enum auth_queue_result answer)
{
    struct node_status status;

    (void)answer;
    if (!api_node_status(r->conn->api, &status))
        api_refuse(r, ERR_NOT_READY, NULL);
    else if (is_delete(r))
        end_reply(r, &status);
    else
        list_reply(r, &status);
}

static void relay_failed(struct api_request *r, int rc)
{
    if (is_delete(r)) /* a request must not be ended within the reply to another one */
        api_reply_error(r, 503, api_relay_failure(rc), no_leader_text);
    else
        api_auth_optional(r, AUTH_LIST, password_checked);
}

/* A relayed request cannot circle: a former leader passes it on only to the leader of a later term. */
void api_writers(struct api_request *r)
{
    const uint64_t timeout_ms =
        r->params.has_timeout ? api_params_timeout_ms(&r->params) : RELAY_MS;
    struct node_status status;

    if (api_node_status(r->conn->api, &status) && status.has_leader && status.role != RAFT_LEADER)
        api_relay_within(r, node_leader_http_address(r->conn->api->node), timeout_ms, relay_failed);
    else
        api_auth_optional(r, AUTH_LIST, password_checked);
}
