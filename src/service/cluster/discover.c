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

static void reported(void *ctx, int rc, const char *why)
{
    struct report *r = ctx;
    if (rc != 0)
        env_warn(r->env, "disco", "failed to update discovery service with leader details: %s",
                 why);
}

static void report_check(struct env_timer *t)
{
    struct report *r = t->ctx;
    struct node_status status;
    uint64_t now = env_now_ns(r->env);
    env_timer_arm(t, REPORT_CHECK_MS * ENV_MS_NS);
    node_status_get(r->node, &status);
    /* New nodes must not be led to a cluster that was created by mistake, or to a copy. */
    if (status.role != RAFT_LEADER || status.conflict == NODE_CONFLICT_CLUSTER ||
        node_original_id(r->node) != 0) {
        r->reported_ns = 0;
        return;
    }
    if (r->reported_ns != 0 && now - r->reported_ns < REPORT_S * ENV_S_NS)
        return;
    if (disco_write(r->disco, r->self, false, reported, r) == 0)
        r->reported_ns = now;
}

void report_start(struct report *r, struct env *e, struct node *n, struct disco *d,
                  const struct disco_record *self)
{
    *r = (struct report){.env = e, .node = n, .disco = d, .self = self};
    env_timer_init(&r->timer, e, report_check, r);
    env_timer_arm(&r->timer, 0);
}

void report_stop(struct report *r)
{
    env_timer_disarm(&r->timer);
}
