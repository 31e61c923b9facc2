/* sim_discovery.c — DNS with a record for each running voter, as a headless service of Kubernetes
 * has, and with an SRV target without an address for each other voter; and the one key that rqlited keeps in Consul or etcd. */
#include "sim_peers.h"
#include <rq/json/tree.h>
#include <rq/util/base64.h>

void sim_dns_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out)
{
    struct sim *s = ctx;
    bool srv = strcmp(r->method, "SRV") == 0;
    bool known = strcmp(r->path, srv ? "_raft._tcp.nodes.sim" : "nodes.sim") == 0;

    for (uint32_t i = 0; known && i < s->plan.voter_count; i++) {
        const char *addr = s->servers[i].raft_addr;
        if (host_up(s->servers[i].host))
            (void)buf_printf(&out->body, "%.*s\n", (int)(srv ? strlen(addr) : strcspn(addr, ":")),
                             addr);
        else if (srv)
            (void)buf_append_byte(&out->body, '\n');
    }
    out->status = buf_len(&out->body) ? 200 : 404;
}

/* Returns false if the write is conditional, and there is a record. */
static bool record_write(struct sim *s, struct slice value, bool only_first)
{
    struct buf *record = &s->peers->record;

    if (only_first && buf_len(record) > 0)
        return false;
    buf_truncate(record, 0);
    (void)buf_append_slice(record, value);
    return true;
}

/* https://developer.hashicorp.com/consul/api-docs/kv */
void sim_consul_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out)
{
    struct sim *s = ctx;

    out->status = 200;
    if (strcmp(sim_peer_header(r, "X-Consul-Token"), SIM_TOKEN) != 0) {
        out->status = 403;
    } else if (strcmp(r->method, "PUT") == 0) {
        (void)buf_append_str(&out->body, record_write(s, r->body, strstr(r->query, "cas=0") != NULL)
                                             ? "true"
                                             : "false");
    } else if (buf_len(&s->peers->record) == 0) {
        out->status = 404;
    } else {
        (void)buf_append_str(&out->body, "[{\"Value\":\"");
        (void)base64_append(&out->body, buf_slice(&s->peers->record));
        (void)buf_append_str(&out->body, "\"}]");
    }
}

#define HEADER "\"header\":{\"revision\":\"1\"}" /* each response of etcd has one */

/* The record stays in base64. Members with the default value are omitted from a response.
 * https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/ */
void sim_etcd_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out)
{
    struct sim *s = ctx;
    const struct slice record = buf_slice(&s->peers->record);
    cJSON *request = json_tree_parse(r->body);
    const cJSON *success = cJSON_GetArrayItem(cJSON_GetObjectItem(request, "success"), 0);
    const char *value = cJSON_GetStringValue(cJSON_GetObjectItem(
        success ? cJSON_GetObjectItem(success, "requestPut") : request, "value"));
    bool conditional = cJSON_GetArraySize(cJSON_GetObjectItem(request, "compare")) > 0;

    out->status = 200;
    if (strcmp(r->path, "/v3/auth/authenticate") == 0)
        (void)buf_append_str(&out->body, "{" HEADER ",\"token\":\"" SIM_TOKEN "\"}");
    else if (sim_peer_header(r, "Authorization")[0] == '\0')
        out->status = 400;
    else if (strcmp(sim_peer_header(r, "Authorization"), SIM_TOKEN) != 0 ||
             prng_chance_ppm(&s->peers->rng, 50000)) /* a token expires */
        out->status = 401;
    else if (value)
        (void)buf_append_str(&out->body,
                             record_write(s, slice_str(value), conditional) && conditional
                                 ? "{" HEADER ",\"succeeded\":true}"
                                 : "{" HEADER "}");
    else if (record.len > 0)
        (void)buf_printf(&out->body, "{" HEADER ",\"kvs\":[{\"value\":\"%.*s\"}]}", (int)record.len,
                         (const char *)record.data);
    else
        (void)buf_append_str(&out->body, "{" HEADER "}");
    cJSON_Delete(request);
}
