/* cluster.c — makes a starting node a member, in the way that its flags ask for
 * (reference/cluster.md, "Forming a cluster").
 *
 *   -join                     ─► is it an HTTP port? ─► join
 *   -join, -bootstrap-expect  ─► is it an HTTP port? ─► bootstrap loop
 *   -disco-mode dns, dns-srv  ─► bootstrap loop with the looked up addresses
 *   consul-kv, etcd-kv        ─► new node: discovery record. Always: the leader reports itself
 *   none of these             ─► create a cluster of one node, or continue */
#include <rq/cluster.h>

#include "bootstrap_loop.h"
#include "discover.h"
#include "discovery_record.h"
#include "join.h"
#include "probe.h"

#include <rq/util/mem.h>

#include <stdio.h>
#include <string.h>

enum { ASK_MS = 10 };

static const char canceled_text[] = "failed to join cluster: join operation canceled";

struct cluster {
    struct env *env;
    struct cluster_config config;
    struct disco *disco; /* NULL: no discovery */
    struct disco_record self;
    struct report report; /* it runs only with Consul and etcd */
};

/* ---- join and boot --------------------------------------------------------------------------- */

/* Returns true if the node has all that a join could give it. */
static bool is_active_member(const struct search *s)
{
    return join_is_complete(s->node, !s->config->options.raft_non_voter);
}

/* The start of a member has succeeded, even if its join request has no reply yet. */
static int join_canceled(const struct search *s, struct err_text *why)
{
    const bool has_succeeded = s->node && is_active_member(s);

    return err_set(why, ERR_CANCELED, "%s", has_succeeded ? "" : canceled_text);
}

static int go_join(struct search *s, struct err_text *why)
{
    const struct cluster_options *o = &s->config->options;

    do {
        struct join join = {.search = s};
        const int rc = join_cluster(&join, o->joins, o->join_count, o->join_attempts);
        if (rc == 0)
            return 0;
        if (rc == ERR_CANCELED)
            break;
        if (is_active_member(s)) {
            env_warn(s->env, "rqlited",
                     "-join has no effect: the request failed, but this node is already a member "
                     "of a cluster with a leader, and continues");
            return 0;
        }
        if (join.was_refused || !join_must_go_on(s->node))
            return err_set(why, rc, "failed to join cluster: failed to join cluster");
    } while (env_proc_sleep(s->proc, ENV_S_NS) == 0);
    return join_canceled(s, why);
}

static int go_boot(struct search *s, struct err_text *why)
{
    const int64_t limit_ns = s->config->options.bootstrap_expect_timeout;
    const int rc = bootstrap_loop_run(s, limit_ns > 0 ? (uint64_t)limit_ns : 1);

    if (rc == 0)
        return 0;
    return err_set(why, rc, "%s", rc == ERR_TIMEOUT ? "boot timeout" : "boot canceled");
}

/* ---- discovery ------------------------------------------------------------------------------- */

/* An emptied member can receive entries and snapshots before its join is committed. Their
 * configuration still lists the former data directory under the name of this node. Two other nodes
 * must not join by themselves: a removed node, which is not listed at all, and a node that has the
 * directory of another member by mistake. */
static bool lists_former_directory(const struct node_status *status)
{
    bool is_listed = false;

    for (uint32_t i = 0; i < status->member_count; i++) {
        const struct node_member_view *m = &status->members[i];
        if (m->self || m->has_this_directory)
            return false;
        if (strcmp(m->name, status->name) == 0)
            is_listed = true;
    }
    return is_listed;
}

static int go_record(struct search *s, const struct disco_record *self)
{
    struct node_status status;

    node_status_get(s->node, &status);
    if (status.member_count == 0) {
        env_log(s->env, "disco", "no preexisting nodes, registering with discovery service");
        return discovery_record_run(s, self);
    }
    if (lists_former_directory(&status) ||
        (node_status_self(&status) && node_status_self(&status)->has_moved)) {
        env_log(s->env, "disco",
                "this node has entries, but its join is not complete: joining again");
        return discovery_record_run(s, self);
    }
    env_log(s->env, "disco",
            "preexisting node configuration detected, not registering with discovery service");
    return 0;
}

static int go_discover(struct cluster *c, struct search *s, struct err_text *why)
{
    const struct cluster_options *o = &c->config.options;

    env_log(c->env, "rqlited", "discovery mode: %s", o->disco_mode);
    TRY(discover_open(c->env, o, &c->disco, why));
    s->disco = c->disco;
    if (disco_is_dns(c->disco))
        return go_boot(s, why);
    (void)snprintf(c->self.id, sizeof(c->self.id), "%s", o->node_id);
    (void)snprintf(c->self.addr, sizeof(c->self.addr), "%s", o->raft_adv_addr);
    (void)snprintf(c->self.api_addr, sizeof(c->self.api_addr), "%s", c->config.api_url);
    if (go_record(s, &c->self) != 0)
        return join_canceled(s, why);
    c->report.node = s->node;
    c->report.disco = c->disco;
    c->report.self = &c->self;
    const int rc = env_proc_start(&c->report.proc, report_run, NULL, &c->report);
    return rc == 0 ? 0 : err_set(why, rc, "%s", err_text_of(rc));
}

/* ---- the table ------------------------------------------------------------------------------- */

static int go_through_list(struct search *s, struct err_text *why)
{
    const struct cluster_options *o = &s->config->options;
    struct node_status status;
    const char *http_addr;

    node_status_get(s->node, &status);
    const bool alone =
        o->bootstrap_expect <= 0 && status.member_count == 1 && status.members[0].self;
    if (alone && status.log.recovered) {
        env_warn(s->env, "rqlited",
                 "-join has no effect: this node is the only member of a recovered cluster. To "
                 "join another cluster, use an empty data directory");
        return 0;
    }
    if (alone)
        return err_set(why, ERR_INVALID,
                       "node is the only node in a single-node cluster, joining other clusters "
                       "not supported: start it without -join, or with an empty data directory");
    const int rc = probe_run(s, NULL, PROBE_HTTP, o->joins, o->join_count, &http_addr);
    if (rc == ERR_CANCELED)
        return join_canceled(s, why);
    if (rc != 0)
        return err_set(why, rc, "%s", err_text_of(rc));
    if (http_addr)
        return err_set(why, ERR_PROTOCOL,
                       "join address %s appears to be serving HTTP when it should be Raft",
                       http_addr);
    return o->bootstrap_expect > 0 ? go_boot(s, why) : go_join(s, why);
}

static int go_alone(struct search *s, struct err_text *why)
{
    struct node_status status;

    node_status_get(s->node, &status);
    while (status.member_count == 0 && s->config->creates_alone && status.last_log_index == 0) {
        const bool creates = !node_bootstrap_is_postponed(s->node) && search_may_create(s);
        const int rc =
            creates ? search_create_cluster(s, NULL) : env_proc_sleep(s->proc, ASK_MS * ENV_MS_NS);
        if (rc != 0)
            return err_set(why, rc, "%s", canceled_text);
        node_status_get(s->node, &status);
    }
    if (status.member_count == 0)
        return err_set(
            why, ERR_INVALID, "%s",
            s->config->options.raft_non_voter
                ? "cannot create a new non-voting node without joining it to an existing cluster"
                : "this node never became a member of its cluster, give -join again");
    if (!s->config->state_found)
        env_log(s->env, "rqlited", "bootstrapping single new node");
    return 0;
}

int cluster_enter(struct cluster *c, struct env_proc *p, struct node *n, struct err_text *why)
{
    struct search s = {.env = c->env, .proc = p, .node = n, .config = &c->config};

    if (c->config.options.join_count > 0)
        return go_through_list(&s, why);
    if (c->config.options.disco_mode[0] != '\0')
        return go_discover(c, &s, why);
    return go_alone(&s, why);
}

/* ---- creation and shutdown ------------------------------------------------------------------- */

struct cluster *cluster_create(struct env *e, const struct cluster_config *config)
{
    struct cluster *c = mem_zalloc(sizeof(*c));

    if (!c)
        return NULL;
    c->env = e;
    c->config = *config;
    env_proc_init(&c->report.proc, e);
    return c;
}

void cluster_status(const struct cluster *c, struct buf *out)
{
    if (c->disco)
        disco_status(c->disco, out);
}

void cluster_stop(struct cluster *c, void (*stopped)(void *ctx), void *ctx)
{
    env_proc_stop(&c->report.proc, stopped, ctx);
}

void cluster_destroy(struct cluster *c)
{
    if (c)
        disco_destroy(c->disco);
    mem_free(c);
}
