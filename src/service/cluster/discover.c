/* discover.c — opens the discovery service, and reports the leader to it. Called by cluster.c. */
#include "discover.h"

#include <rq/http.h>
#include <rq/limits.h>
#include <rq/node/identity.h>
#include <rq/util/text.h>

#include <stdio.h>
#include <string.h>

enum { REPORT_CHECK_MS = 500, REPORT_S = 10 };

/* -disco-config is the path of a file, or the configuration itself. */
static int config_open(struct env *e, const struct cluster_options *o, struct disco **out,
                       struct err_text *why)
{
    struct buf json;
    struct err_text reason = {""};
    struct slice host, port = slice_of(NULL, 0);
    uint64_t number = 0;
    if (http_host_port_split(slice_str(o->raft_addr), &host, &port) == 0)
        (void)text_number(port, UINT16_MAX, &number);
    buf_init(&json, LIMIT_PEM_BYTES);
    const char *source = o->disco_config;
    if (source[0] == '\0' || strchr(source, '{')) { /* no message may repeat it: it has secrets */
        (void)buf_append_str(&json, source);
        source = "-disco-config";
    } else if (env_file_load(e, source, &json, &reason) != 0) {
        buf_fini(&json);
        return err_set(why, ERR_INVALID, "neither JSON nor a readable file: %s", reason.text);
    } else if (buf_len(&json) == 0) { /* the defaults would hide that its template has failed */
        buf_fini(&json);
        return err_set(why, ERR_INVALID, "%s is empty: fill it, or omit -disco-config", source);
    }
    const struct disco_config config = {
        .mode = o->disco_mode,
        .key = o->disco_key,
        .json = buf_slice(&json),
        .raft_port = (uint16_t)number,
    };
    const int rc = json.failed ? json.failed : disco_create(e, &config, out, &reason);
    buf_fini(&json);
    return rc ? err_set(why, rc, "%s: %s", source, text_or(reason.text, err_text_of(rc))) : 0;
}

static const char *refusal_of(const char *mode)
{
    if (strcmp(mode, "consul-kv") == 0)
        return "failed to start discovery service: create Consul config: ";
    if (strcmp(mode, "etcd-kv") == 0)
        return "failed to start discovery service: create etcd config: ";
    return "error reading DNS configuration: ";
}

int discover_open(struct env *e, const struct cluster_options *o, struct disco **out,
                  struct err_text *why)
{
    struct err_text reason = {""};
    int rc = config_open(e, o, out, &reason);
    return rc == 0 ? 0 : err_set(why, rc, "%s%s", refusal_of(o->disco_mode), reason.text);
}

int cluster_discovery_check(struct env *e, const struct cluster_options *o, struct err_text *why)
{
    struct disco *disco = NULL;

    if (o->disco_mode[0] == '\0' || env_file_is_pipe(e, text_or(o->disco_config, NULL)))
        return 0;
    const int rc = discover_open(e, o, &disco, why);
    disco_destroy(disco);
    return rc;
}

/* ---- reports --------------------------------------------------------------------------------- */

/* New nodes must not be led to a cluster that was created by mistake, or to a copy. */
static bool is_to_be_joined(const struct node *n)
{
    struct node_status status;

    node_status_get(n, &status);
    return status.role == RAFT_LEADER && status.conflict != NODE_CONFLICT_CLUSTER &&
           node_original_id(n) == 0;
}

void report_run(void *report)
{
    struct report *r = report;
    struct env *e = r->proc.env;
    uint64_t due_ns = 0;

    for (uint64_t pause_ns = 0; env_proc_sleep(&r->proc, pause_ns) == 0;
         pause_ns = REPORT_CHECK_MS * ENV_MS_NS) {
        struct err_text why = {""};
        if (!is_to_be_joined(r->node)) {
            due_ns = 0;
            continue;
        }
        if (env_now_ns(e) < due_ns)
            continue;
        due_ns = env_now_ns(e) + REPORT_S * ENV_S_NS;
        const int rc = disco_write(r->disco, &r->proc, r->self, false, &why);
        if (rc != 0 && rc != ERR_CANCELED)
            env_warn(e, "disco", "failed to update discovery service with leader details: %s",
                     why.text);
    }
}
