/* api_applications.c — /applications (docs/reference/leases.md#applications-and-their-hosts). POST takes the
 * report of a host, and GET lists the applications. Other nodes relay both to the leader. Called by
 * api_route.c, which has checked AUTH_LIST. LOOP. */
#include "api_databases.h"
#include "api_json_tree.h"

#include <rq/json/fields.h>
#include <rq/node/applications.h>
#include <rq/node/leader.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

enum { RELAY_MS = 3000, REPORT_BYTES_MAX = 8 * 1024 };

/* ---- POST ------------------------------------------------------------------------------------ */

/* Truncates a long text, and replaces control characters, because logs and terminals show it. */
static void text_read(struct json_fields *f, const struct json_value *body, const char *key,
                      char *dst, size_t cap)
{
    (void)text_copy(dst, cap, slice_str(json_field_text(f, body, key)));
    for (char *c = dst; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || *c == '\x7F')
            *c = '?';
}

static void name_read(struct json_fields *f, const struct json_value *body, const char *key,
                      char dst[WIRE_DATABASE_MAX + 1])
{
    const struct slice name = slice_str(json_field_text(f, body, key));

    if (name.len > 0 && !wire_database_name_is_valid(name))
        (void)json_fields_fail(f, key, "is invalid: " API_DATABASE_NAME_RULE);
    (void)text_copy(dst, WIRE_DATABASE_MAX + 1, name);
}

static uint64_t count_read(struct json_fields *f, const struct json_value *body, const char *key)
{
    const struct json_value *v = json_field(body, key);
    int64_t count = 0;

    if (v && (!json_value_i64(v, &count) || count < 0))
        (void)json_fields_fail(f, key, "must be an integer of at least 0");
    return (uint64_t)count;
}

static void work_read(struct json_fields *f, const struct json_value *list,
                      struct wire_host_work *work)
{
    if (list && (list->kind != JSON_VALUE_ARRAY || list->count > WIRE_HOST_WORKING_MAX))
        (void)json_fields_fail(f, "working", "must be an array of at most 16 names");
    for (const struct json_value *v = json_first(list); v && f->rc == 0; v = v->next) {
        if (v->kind != JSON_VALUE_STRING || !wire_database_name_is_valid(v->text))
            (void)json_fields_fail(f, "working", "must have only names of databases");
        (void)text_copy(work->databases[work->count++], WIRE_DATABASE_MAX + 1, v->text);
    }
}

/* Returns 0; ERR_INVALID or ERR_NOMEM with why. */
static int report_read(struct api_request *r, struct wire_host *h, struct wire_host_work *work,
                       struct err_text *why)
{
    struct json_fields f = {.arena = &r->conn->arena, .why = why};

    if (r->message->body.len > REPORT_BYTES_MAX)
        return err_set(why, ERR_INVALID, "a report has at most %d bytes", REPORT_BYTES_MAX);
    const struct json_value *body = json_fields_parse(&f, r->message->body);
    if (!hex_parse(slice_str(json_field_text(&f, body, "id")), &h->id) || h->id == 0)
        (void)json_fields_fail(&f, "id", "must be a hexadecimal number other than 0");
    text_read(&f, body, "host", h->name, sizeof(h->name));
    text_read(&f, body, "state", h->state, sizeof(h->state));
    if (!text_is_one_of(slice_str(h->state), WIRE_HOST_STATES))
        (void)json_fields_fail(&f, "state", "must be one of: " WIRE_HOST_STATES);
    text_read(&f, body, "program", h->program, sizeof(h->program));
    name_read(&f, body, "lease", h->lease);
    text_read(&f, body, "directory", h->directory, sizeof(h->directory));
    if (h->directory[0] != '/' && (h->directory[0] != '\0' || h->lease[0] == '\0'))
        (void)json_fields_fail(&f, "directory", "must be an absolute path");
    h->lag_ms = count_read(&f, body, "lag_ms");
    h->commits = count_read(&f, body, "commits");
    h->refused = count_read(&f, body, "refused");
    h->conflicts = count_read(&f, body, "conflicts");
    name_read(&f, body, "database", h->database);
    text_read(&f, body, "refusal", h->refusal, sizeof(h->refusal));
    work_read(&f, json_field(body, "working"), work);
    return f.rc;
}

/* A host can cause a condition, so its user must be one that can run an application. */
static bool may_report(struct api_request *r, const struct wire_host *h)
{
    if (h->lease[0])
        return api_auth_allows(r, NODE_LEASE_PERMS, slice_str(h->lease));
    return api_auth_allows(r, AUTH_PAGES | AUTH_QUERY, slice_str(h->database));
}

static void report_take(struct api_request *r)
{
    struct wire_host host = {.id = 0};
    struct wire_host_work work = {.count = 0};
    struct err_text why;

    int rc = report_read(r, &host, &work, &why);
    if (rc) {
        api_refuse(r, rc, why.text);
        return;
    }
    if (!may_report(r, &host)) {
        api_refuse_empty(r, ERR_DENIED, true);
        return;
    }
    rc = node_host_report(r->conn->api->node, api_auth_user(r), &host, &work);
    if (rc == ERR_TOO_BIG)
        api_refuse(r, rc, "this user has too many hosts");
    else if (rc == ERR_INVALID)
        api_refuse(r, rc, "this id belongs to a host of another user or application");
    else if (rc)
        api_refuse(r, rc, NULL);
    else
        api_reply_json(r, slice_str("{}"));
}

/* ---- GET ------------------------------------------------------------------------------------- */

struct listing {
    struct api_request *request;
    cJSON *applications;
};

/* The reason for a refusal can name tables, so it needs a permission for that database. */
static void mount_show(struct api_request *r, cJSON *item, const struct wire_host *h)
{
    api_json_tree_u64(item, "commits", h->commits);
    api_json_tree_u64(item, "conflicts", h->conflicts);
    api_json_tree_text(item, "directory", h->directory);
    api_json_tree_u64(item, "lag_ms", h->lag_ms);
    api_json_tree_u64(item, "refused", h->refused);
    if (!h->refusal[0] || !api_auth_allows(r, AUTH_QUERY, slice_str(h->database)))
        return;
    cJSON *refusal = api_json_tree_object(item, "last_refusal");
    api_json_tree_text(refusal, "database", h->database);
    api_json_tree_text(refusal, "reason", h->refusal);
}

static cJSON *host_show(struct api_request *r, const struct node_host *h)
{
    const struct api *api = r->conn->api;
    cJSON *item = cJSON_CreateObject();

    api_json_tree_text(item, "host", h->report.name);
    api_json_tree_text(item, "state",
                       node_host_is_silent(api->node, h) ? "silent" : h->report.state);
    api_json_tree_u64(item, "reported_s", (env_now_ns(api->env) - h->reported_ns) / ENV_S_NS);
    if (h->user[0])
        api_json_tree_text(item, "user", h->user);
    if (h->report.program[0])
        api_json_tree_text(item, "program", h->report.program);
    if (h->report.directory[0])
        mount_show(r, item, &h->report);
    return item;
}

/* All tokens have the same user, so that user shows no ownership. */
static bool may_see(struct api_request *r, const struct node_application *a)
{
    const struct slice user = api_auth_user(r);

    if (api_auth_allows(r, AUTH_STATUS, slice_str("")))
        return true;
    if (a->uses_lease)
        return api_lease_is_shown(r, slice_str(a->name));
    return slice_equal_str(user, a->hosts[0]->user) && !slice_equal_str(user, AUTH_TOKEN_USER);
}

static void application_show(void *listing, const struct node_application *a)
{
    const struct listing *l = listing;
    struct api_request *r = l->request;

    if (!may_see(r, a))
        return;
    cJSON *item = cJSON_CreateObject();
    api_json_tree_text(item, "name", a->name);
    api_json_tree_bool(item, "has_host", !a->lacks_host);
    if (a->lease)
        api_json_tree_add(item, "lease", api_lease_show(r->conn->api->node, a->lease));
    cJSON *hosts = api_json_tree_array(item, "hosts");
    for (uint32_t i = 0; i < a->host_count; i++)
        api_json_tree_add(hosts, NULL, host_show(r, a->hosts[i]));
    api_json_tree_add(l->applications, NULL, item);
}

static void list_reply(struct api_request *r)
{
    cJSON *root = json_tree_object();
    struct listing listing = {r, api_json_tree_array(root, "applications")};

    node_applications_visit(r->conn->api->node, application_show, &listing);
    api_json_tree_reply(r, root);
}

/* ---- the node that responds ------------------------------------------------------------------ */

static void leader_is_missing(struct api_request *r, int rc)
{
    (void)rc;
    api_refuse(r, ERR_NO_LEADER, "no leader has responded, and only the leader knows the hosts");
}

void api_applications(struct api_request *r)
{
    const uint64_t timeout_ms =
        r->params.has_timeout ? api_params_timeout_ms(&r->params) : RELAY_MS;
    struct node_status status;

    if (!api_node_status(r->conn->api, &status) || !status.has_leader)
        leader_is_missing(r, ERR_NO_LEADER);
    else if (status.role != RAFT_LEADER)
        api_relay_within(r, node_leader_http_address(r->conn->api->node), timeout_ms,
                         leader_is_missing);
    else if (r->message->method == HTTP_METHOD_GET)
        list_reply(r);
    else
        report_take(r);
}
