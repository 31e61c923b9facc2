/* api_health.c — the body of GET /health: the conditions of the cluster. Called by api_ready.c. */
#include "api_health.h"

#include <rq/json/fields.h>
#include <rq/node/health.h>
#include <rq/util/text.h>

enum { BODY_BYTES_MAX = 1024 * 1024 };

void api_health_list(const struct api *a, const struct node_status *status, bool only_own,
                     struct health_list *out)
{
    out->count = 0;
    if (status->open)
        node_health(a->node, only_own, out);
    else
        health_list_add(out,
                        &(struct health_condition){HEALTH_NOT_READY, status->name, status->name,
                                                   "this node is starting or stopping", 0});
}

static void condition_write(struct json_writer *w, const struct health_condition *c,
                            bool hides_names)
{
    static const char *const effects[] = {[HEALTH_NO_EFFECT] = "none",
                                          [HEALTH_STOPS_WRITES] = "writes",
                                          [HEALTH_STOPS_NODE] = "node"};
    const struct health_rule *rule = health_rule(c->kind);

    json_object_begin(w);
    json_put_text(w, "name", rule->name);
    json_put_text(w, "node", c->node);
    json_put_text(w, "severity", health_severity(c->kind));
    json_put_text(w, "cause", hides_names && rule->may_name_database ? API_HIDDEN_TEXT : c->cause);
    json_put_text(w, "remedy", rule->remedy);
    json_put_text(w, "effect", effects[rule->effect]);
    json_put_u64(w, "age_s", c->age_s);
    json_put_text(w, "reporter", c->reporter);
    json_object_end(w);
}

/* The password was just accepted, so this needs no second check of it. */
bool api_health_hides_names(const struct api_request *r)
{
    const struct auth_request access = {
        .user = api_auth_user(r), .password = api_auth_password(r), .perms = AUTH_LIMITS};

    return api_has_databases(r->conn->api) &&
           !auth_queue_allows_now(r->conn->api->auth_queue, &access);
}

/* A probe fails before the delay of a condition has passed. Then the failed check is the cause, which
 * the list borrows. */
static void refusal_explain(struct health_list *list, const char *node, struct slice checks,
                            struct err_text *cause)
{
    for (const struct health_condition *c = list->items; c < list->items + list->count; c++) {
        const enum health_effect effect = health_rule(c->kind)->effect;
        if (effect == HEALTH_STOPS_WRITES ||
            (effect == HEALTH_STOPS_NODE && strcmp(c->node, node) == 0))
            return;
    }
    do {
        struct slice line = text_cut(&checks, '\n');
        (void)text_cut(&line, ']');
        text_copy(cause->text, sizeof(cause->text), line);
    } while (checks.len > 0 && !slice_equal_str(checks, "[+]store not ready"));
    health_list_add(list, &(struct health_condition){HEALTH_NOT_READY, node, node, cause->text, 0});
}

void api_health_reply(struct api_request *r, int status, struct slice checks)
{
    const struct api *a = r->conn->api;
    const bool hides_names = api_health_hides_names(r);
    struct health_list list = {.count = 0};
    struct node_status node;
    struct json_writer w;
    struct err_text refusal;
    struct buf body;

    api_node_status(a, &node);
    api_health_list(a, &node, api_params_has(&r->params, API_FLAG_LOCAL), &list);
    if (status != 200)
        refusal_explain(&list, node.name, checks, &refusal);
    buf_init(&body, BODY_BYTES_MAX);
    json_writer_init(&w, &body, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&w);
    json_key_str(&w, "conditions");
    json_array_begin(&w);
    for (uint32_t i = 0; i < list.count; i++)
        condition_write(&w, &list.items[i], hides_names);
    json_array_end(&w);
    json_key_str(&w, "checklist");
    api_checklist_write(a, &node, &w);
    json_put_text(&w, "node", node.name);
    json_put_text(&w, "leader", node.leader_name);
    json_put_slice(&w, "checks", checks);
    json_object_end(&w);
    if (body.failed)
        api_reply_error(r, 503, wire_refusal(body.failed), NULL);
    else
        api_reply(r, &(struct api_reply){.status = status,
                                         .failure = wire_refusal(status == 200 ? 0 : ERR_NOT_READY),
                                         .content_type = API_TYPE_JSON,
                                         .parts = {buf_slice(&body)}});
    buf_fini(&body);
}
