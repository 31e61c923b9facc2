/* api_status.c — GET /status: the state of this node as one JSON document
 * (reference/monitoring.md, "Counters of rqlite"). Keys are added in ascending order, which is also
 * the order of the output. All values are copies, so a node whose lanes are blocked still responds.
 * The key store is written by api_status_store.c. */
#include "api_health.h"
#include "api_imitation.h"

#include <stdio.h>

static void status_build(cJSON *root, const struct api *a)
{
    const struct api_facts *f = &a->facts;
    char compatible[64];
    cJSON *build = api_json_tree_object(root, "build");
    (void)snprintf(compatible, sizeof(compatible), "rqlite %s", a->version);
    api_json_tree_text(build, "build_time", f->build_time);
    api_json_tree_text(build, "commit", f->commit);
    api_json_tree_text(build, "compatible_with", compatible);
    api_json_tree_text(build, "compiler_command", f->compiler);
    api_json_tree_text(build, "compiler_toolchain", f->compiler);
    api_json_tree_text(build, "release", f->release);
    api_json_tree_text(build, "version", a->version);
}

static void status_cluster(cJSON *root, const struct api *a)
{
    cJSON *cluster = api_json_tree_object(root, "cluster");
    api_json_tree_text(cluster, "addr", a->raft_addr);
    api_json_tree_text(cluster, "api_addr", a->adv_addr);
    api_json_tree_text(cluster, "https", a->facts.https.cert_file ? "true" : "false");
}

static void status_extensions(cJSON *root, const struct api *a, const struct node_status *s)
{
    static const struct db_extensions none;
    /* They are being loaded until there is a node. */
    const struct db_extensions *x = a->node ? db_extensions(a->env) : &none;
    cJSON *extensions = api_json_tree_object(root, "extensions"), *others = NULL;
    if (x->count > 0)
        api_json_tree_text(extensions, "digest", x->digest);
    api_json_tree_text(extensions, "dir", x->count > 0 ? x->dir : "");
    api_json_tree_texts(extensions, "names", x->names, x->count);
    for (uint32_t i = 0; i < s->member_count; i++) {
        if (!s->members[i].extensions_differ)
            continue;
        const char *plus = strchr(s->members[i].sqlite, '+');
        if (!others)
            others = api_json_tree_object(extensions, "other_digests");
        api_json_tree_text(others, s->members[i].name, plus ? plus + 1 : "none");
    }
}

/* ---- http ------------------------------------------------------------------------------------ */

static void http_queue(cJSON *http, const struct api *a)
{
    struct api_queue_view view;
    cJSON *queue = api_json_tree_object(api_json_tree_object(http, "queue"), "_default");
    api_queue_view_get(a, &view);
    api_json_tree_u64(queue, "batch_size", view.config.batch_size);
    api_json_tree_u64(queue, "max_size", view.config.capacity);
    api_json_tree_u64(queue, "sequence_number", view.finished);
    api_json_tree_duration(queue, "timeout", (int64_t)view.config.timeout_ns);
}

static void http_tls(cJSON *tls, const struct api_facts *f)
{
    if (!f->https.cert_file) {
        api_json_tree_text(tls, "enabled", "false");
        return;
    }
    api_json_tree_text(tls, "ca_file", f->https.ca_file);
    api_json_tree_text(tls, "cert_file", f->https.cert_file);
    api_json_tree_text(tls, "client_auth",
                       f->https.verify_client ? "RequireAndVerifyClientCert" : "NoClientCert");
    api_json_tree_text(tls, "enabled", "true");
    api_json_tree_text(tls, "key_file", f->https.key_file);
    api_json_tree_add(api_json_tree_array(tls, "next_protos"), NULL,
                      cJSON_CreateString("http/1.1"));
}

static void status_http(cJSON *root, const struct api *a, const struct node_status *s)
{
    cJSON *http = api_json_tree_object(root, "http");
    if (a->allowed.origin && a->allowed.origin[0] != '\0')
        api_json_tree_text(http, "allow_origin", a->allowed.origin);
    api_json_tree_text(http, "auth", a->auth_queue ? "enabled" : "disabled");
    api_json_tree_text(http, "bind_addr",
                       a->listener ? env_listener_addr(a->listener) : a->bind_addr);
    cJSON *cluster = api_json_tree_object(http, "cluster");
    api_imitation_peer_pools(cluster, s);
    api_json_tree_text(cluster, "local_node_addr", a->raft_addr);
    api_json_tree_text(cluster, "timeout", "30s");
    api_json_tree_u64(http, "connections", a->conn_count - a->overflow.reserve_count);
    api_json_tree_u64(http, "connections_max", a->conn_max);
    api_json_tree_u64(http, "connections_refused", a->overflow.refused);
    api_json_tree_u64(http, "connections_unused_closed", a->overflow.unused_closed);
    /* Not in rqlite; clients use it to detect this feature. */
    api_json_tree_bool(http, "idempotency_keys", true);
    http_queue(http, a);
    http_tls(api_json_tree_object(http, "tls"), &a->facts);
    /* The permission "status" covers neither SQL nor other databases. */
    api_streams_show(a, slice_str(""), http, false);
}

/* ---- the machine ----------------------------------------------------------------------------- */

static void status_mux(cJSON *root, const struct api *a)
{
    cJSON *mux = api_json_tree_object(root, "mux");
    api_json_tree_text(mux, "addr", a->raft_addr);
    /* There is one protocol, identified in the handshake. */
    api_json_tree_text(mux, "handlers", "");
    api_json_tree_duration(mux, "timeout", NODE_HANDSHAKE_MS * (int64_t)ENV_MS_NS);
    api_json_tree_text(mux, "tls", a->facts.node_tls ? "enabled" : "disabled");
}

static void status_network(cJSON *root, const struct api *a)
{
    cJSON *interfaces = api_json_tree_object(api_json_tree_object(root, "network"), "interfaces");
    for (uint32_t i = 0; i < a->facts.interface_count; i++) {
        const struct api_interface *f = &a->facts.interfaces[i];
        cJSON *out = api_json_tree_object(interfaces, f->name); /* fixed order of keys */
        api_json_tree_text(out, "flags", f->flags);
        api_json_tree_text(out, "hardware_address", f->hardware_address);
        if (f->addr_count == 0) {
            api_json_tree_add(out, "addresses", cJSON_CreateNull());
            continue;
        }
        cJSON *addresses = api_json_tree_array(out, "addresses");
        for (uint32_t k = 0; addresses && k < f->addr_count; k++) {
            cJSON *address = cJSON_CreateObject();
            api_json_tree_text(address, "address", f->addrs[k]);
            api_json_tree_add(addresses, NULL, address);
        }
    }
}

static void status_machine(cJSON *root, const struct api *a)
{
    const struct api_facts *f = &a->facts;
    cJSON *node = api_json_tree_object(root, "node");
    api_json_tree_wall(node, "current_time", env_wall_ns(a->env));
    api_json_tree_wall(node, "start_time", a->start_wall_ns);
    api_json_tree_duration(node, "uptime", (int64_t)(env_now_ns(a->env) - a->start_ns));
    cJSON *os = api_json_tree_object(root, "os");
    api_json_tree_text(os, "executable", f->executable);
    api_json_tree_text(os, "hostname", f->hostname);
    api_json_tree_u64(os, "page_size", f->page_size);
    api_json_tree_u64(os, "pid", f->pid);
    api_json_tree_u64(os, "ppid", f->ppid);
}

/* Adds an object that src/daemon writes, if there is one. */
static void status_part(cJSON *root, const char *key, void (*write)(void *ctx, struct buf *out),
                        void *ctx)
{
    struct buf text;
    buf_init(&text, 256 * 1024);
    if (write)
        write(ctx, &text);
    if (text.failed)
        api_json_tree_add(root, key, NULL);
    else if (buf_len(&text) > 0)
        api_json_tree_add(
            root, key, cJSON_ParseWithLength((const char *)buf_slice(&text).data, buf_len(&text)));
    buf_fini(&text);
}

static void status_cdc(void *ctx, struct buf *out)
{
    if (ctx)
        cdc_status(ctx, out);
}

static void status_databases(cJSON *root, const struct api *a)
{
    struct node_counters c;

    if (!a->node)
        return;
    node_counters_get(a->node, &c);
    if (c.databases.count == 0)
        return;
    cJSON *all = api_json_tree_object(root, "databases");
    api_json_tree_u64(all, "bytes", c.databases.bytes);
    api_json_tree_u64(all, "closed", c.databases.closed);
    api_json_tree_u64(all, "count", c.databases.count);
    api_json_tree_u64(all, "open", c.databases.open);
    api_json_tree_u64(all, "opened", c.databases.opened);
    api_json_tree_u64(all, "saved_index", c.databases.saved_index);
}

static void status_tree(cJSON *root, const struct api *a)
{
    struct node_status s;
    api_node_status(a, &s);
    status_part(root, "auto_backups", a->facts.auto_backups, a->facts.transfers_ctx);
    status_build(root, a);
    status_part(root, "cdc", status_cdc, a->cdc);
    status_cluster(root, a);
    status_databases(root, a);
    status_part(root, "disco", a->facts.disco, a->facts.disco_ctx);
    status_extensions(root, a, &s);
    status_http(root, a, &s);
    if (a->backup_wall_ns)
        api_json_tree_wall(root, "last_backup_time", a->backup_wall_ns);
    status_mux(root, a);
    status_network(root, a);
    status_machine(root, a);
    status_part(root, "otlp_metrics", a->monitor.otlp, a->monitor.ctx);
    api_imitation_runtime(root, &a->facts);
    api_status_store(root, a, &s);
}

/* object: may be NULL. The key remains, so that a monitor still sees that there is an error. */
static void error_hide(cJSON *object, const char *key)
{
    if (!cJSON_GetObjectItemCaseSensitive(object, key))
        return;
    cJSON_DeleteItemFromObjectCaseSensitive(object, key);
    api_json_tree_text(object, key, API_HIDDEN_TEXT);
}

static void names_hide(cJSON *root)
{
    cJSON *backups = cJSON_GetObjectItemCaseSensitive(root, "auto_backups");
    cJSON *verification = cJSON_GetObjectItemCaseSensitive(backups, "verification");

    error_hide(backups, "last_error");
    error_hide(cJSON_GetObjectItemCaseSensitive(backups, "archive"), "error");
    error_hide(verification, "error");
    cJSON_DeleteItemFromObjectCaseSensitive(verification, "problems");
    cJSON_DeleteItemFromObjectCaseSensitive(verification, "warnings");
}

void api_status(struct api_request *r)
{
    cJSON *root = json_tree_object();
    if (!root) {
        api_refuse(r, ERR_NOMEM, NULL);
        return;
    }
    status_tree(root, r->conn->api);
    if (api_health_hides_names(r))
        names_hide(root);
    api_json_tree_reply(r, root);
}
