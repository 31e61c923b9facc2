/* api_leases.c — /leases and /leases/NAME (docs/reference/leases.md). The leader answers all requests. This
 * node also tells it when a client closes its connection. Called by api_route.c, which has put the name
 * into r->database. LOOP. */
#include "api_choice.h"
#include "api_json_tree.h"

#include <rq/node/leader.h>
#include <rq/node/leases.h>
#include <rq/node/version.h>
#include <rq/wire/negotiation.h>

enum { RELAY_MS = 3000, LEADER_MS = WIRE_LEASE_ATTEMPT_MS - WIRE_LEASE_ROUND_MS };

/* ---- the report of a closed connection ------------------------------------------------------- */

struct closing {
    struct api_conn_watch watch; /* must be the first field */
    struct node_request request; /* its slices point into `bytes` */
    struct wire_lease_request last;
    size_t len;
    uint8_t bytes[];
};

static void reported(void *ctx, const struct node_answer *a)
{
    (void)ctx, (void)a; /* after a failure the lease expires */
}

static int submit(struct api *a, struct node_request request, const struct wire_lease_request *q,
                  node_reply_fn *reply, struct api_request *r)
{
    struct buf payload;

    buf_init(&payload, WIRE_LEASE_MESSAGE_MAX);
    int rc = wire_lease_request_put(&payload, q);
    request.f.payload = buf_slice(&payload);
    if (rc == 0)
        rc = api_submit(a, &request, reply, r, r ? &r->ticket : NULL);
    buf_fini(&payload);
    return rc;
}

static void watch_ended(struct api_conn_watch *w, struct api *a, bool is_closed)
{
    struct closing *c = LIST_ENTRY(w, struct closing, watch);

    if (is_closed)
        (void)submit(a, c->request, &c->last, reported, NULL);
    mem_wipe(c->bytes, c->len);
    mem_free(c);
}

static void slice_keep(struct closing *c, struct slice *s)
{
    if (s->len > 0)
        s->data = memcpy(c->bytes + c->len, s->data, s->len);
    c->len += s->len;
}

static void watch_begin(struct api_conn *conn, const struct node_request *request,
                        const struct wire_lease_request *q)
{
    const struct wire_forward *f = &request->f;
    struct closing *c = mem_zalloc(sizeof(*c) + f->database.len + f->user.len + f->password.len);

    ASSERT(!conn->watch);
    if (!c)
        return;
    c->watch.ended = watch_ended;
    c->request = *request;
    c->last = (struct wire_lease_request){
        .operation = WIRE_LEASE_CLOSED, .claim = q->claim, .serial = q->serial, .port = q->port};
    slice_keep(c, &c->request.f.database);
    slice_keep(c, &c->request.f.user);
    slice_keep(c, &c->request.f.password);
    conn->watch = &c->watch;
}

/* ---- POST and DELETE ------------------------------------------------------------------------- */

static void replied(void *ctx, const struct node_answer *a)
{
    struct api_request *r = ctx;

    r->ticket = 0;
    if (a->rc) {
        api_conn_watch_end(r->conn, false); /* the client continues at another node */
        api_database_failed(r, api_failure_of(a), a->text);
    } else if (r->message->method == HTTP_METHOD_DELETE) {
        api_reply_json(r, slice_str("{}"));
    } else {
        api_reply(r, &(struct api_reply){.status = 200,
                                         .content_type = "application/octet-stream",
                                         .parts = {a->body}});
    }
}

void api_lease(struct api_request *r)
{
    struct node_request request = api_node_request(r, WIRE_LEASE, slice_str(""));
    struct wire_lease_request q = {.operation = WIRE_LEASE_REMOVE};

    request.f.client = api_auth_client(r);
    if (r->message->method == HTTP_METHOD_POST) {
        const struct node *node = r->conn->api->node;
        const struct version_range formats =
            wire_lease_formats(node ? node_cluster_version(node) : CLUSTER_VERSION_MIN);
        struct err_text refusal;

        if (wire_format_is_refused(r->message->body, formats, &refusal)) {
            api_reply_error(r, 400, wire_refusal(ERR_VERSION), refusal.text);
            return;
        }
        if (wire_lease_request_get(r->message->body, &q) || q.operation > WIRE_LEASE_RELEASE) {
            api_refuse(r, ERR_INVALID, "this is no request of --single");
            return;
        }
        request.f.timeout_ms = LEADER_MS;
        if (q.operation != WIRE_LEASE_RELEASE)
            watch_begin(r->conn, &request, &q);
    }
    const int rc = submit(r->conn->api, request, &q, replied, r);
    if (rc)
        replied(r, &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED});
}

/* ---- GET ------------------------------------------------------------------------------------- */

cJSON *api_lease_show(struct node *n, struct catalog_lease *l)
{
    cJSON *item = cJSON_CreateObject();
    char granted[API_TIME_TEXT_MAX + 1];

    granted[api_time_wall_text(l->stored.granted_ns, granted)] = '\0';
    api_json_tree_bool(item, "expired", node_lease_is_expired(n, l));
    api_json_tree_text(item, "granted", granted);
    api_json_tree_text(item, "holder", l->stored.grant.host);
    api_json_tree_u64(item, "index", l->stored.index);
    api_json_tree_text(item, "name", l->stored.name);
    return item;
}

bool api_lease_is_shown(struct api_request *r, struct slice name)
{
    return api_auth_allows(r, NODE_LEASE_PERMS, name) || api_auth_allows(r, AUTH_DATABASES, name);
}

static void list_reply(struct api_request *r)
{
    struct node *n = r->conn->api->node;
    const struct catalog_leases *all = &node_catalog(n)->leases;
    cJSON *root = json_tree_object();
    cJSON *list = api_json_tree_array(root, "leases");

    for (uint32_t i = 0; i < all->count; i++)
        if (api_lease_is_shown(r, slice_str(all->at[i].stored.name)))
            api_json_tree_add(list, NULL, api_lease_show(n, &all->at[i]));
    api_json_tree_reply(r, root);
}

static void relay_failed(struct api_request *r, int rc)
{
    (void)rc;
    api_refuse(r, ERR_NO_LEADER, "no leader has responded: list the leases again");
}

static void catalog_is_current(struct api_request *r, const struct node_answer *found)
{
    struct node_status status;

    if (found->rc)
        api_database_failed(r, api_failure_of(found), found->text);
    else if (api_node_status(r->conn->api, &status) && status.role == RAFT_LEADER)
        list_reply(r);
    else
        api_relay_within(r, node_leader_http_address(r->conn->api->node), RELAY_MS, relay_failed);
}

void api_leases(struct api_request *r)
{
    api_database_find(r, catalog_is_current);
}
