/* api_running.c — /db/running: the SQL requests and open transactions of this node (http-api.md
 * §22.8). Called by api_route.c. LOOP. */
#include "api_int.h"
#include "api_json_tree.h"

#include <rq/node/writers.h>
#include <rq/util/hex.h>
#include <stdio.h>

enum { LISTED_MAX = 100, SQL_BYTES_MAX = 1000, ID_DIGITS = 16 };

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
    api_json_tree_hex(item, "id", r->id);
    if (wait.reason)
        api_json_tree_text(item, "reason", wait.reason);
    api_json_tree_text(item, "sql", sql);
    api_json_tree_text(item, "state", r->state);
    api_json_tree_u64(item, "statements", r->statement_count);
    api_json_tree_add(list, NULL, item);
}

void api_running(struct api_request *r)
{
    const struct api *a = r->conn->api;
    struct node_running found[LISTED_MAX];

    cJSON *root = json_tree_object();
    cJSON *list = cJSON_AddArrayToObject(root, "requests");
    if (!list) {
        cJSON_Delete(root);
        api_refuse(r, ERR_NOMEM, NULL);
        return;
    }
    uint32_t count = a->node ? node_running_list(a->node, r->database, found, LISTED_MAX) : 0;
    for (uint32_t i = 0; i < count; i++)
        request_show(list, &found[i], node_writers_wait_of(a->node, found[i].id));
    api_streams_show(a, r->database, root, true);
    api_json_tree_reply(r, root);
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
    int rc = node_running_end(n, r->database, id, &why);
    if (rc == 0)
        api_reply_json(r, slice_str("{}"));
    else
        api_reply_error(r, rc == ERR_NOT_FOUND ? 404 : 409, wire_refusal(rc), why.text);
}
