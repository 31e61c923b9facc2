/* cluster.c — implements the table of daemon.md §3.1, with one function per row.
 *
 *   -join                     ─► is it an HTTP port? ─► join
 *   -join, -bootstrap-expect  ─► is it an HTTP port? ─► bootstrap loop
 *   -disco-mode dns, dns-srv  ─► bootstrap loop with the looked up addresses
 *   consul-kv, etcd-kv        ─► new node: discovery record. Always: the leader reports itself
 *   none of these             ─► create a cluster of one node, or continue
 *
 * Decisions are made in a later turn, so that events are never called within cluster_start. */
#include <rq/cluster.h>

#include "bootstrap_loop.h"
#include "discover.h"
#include "discovery_record.h"
#include "probe.h"

#include <rq/util/assert.h>
#include <rq/util/mem.h>

#include <stdio.h>
#include <string.h>

struct cluster {
    struct env *env;
    struct node *node;
    struct cluster_config config;
    const struct cluster_events *events;
    void *ctx;
    struct env_timer timer; /* runs decide() */
    struct probe *probe;    /* the current activity is one of these four */
    struct join *join;
    struct bootstrap_loop *boot;
    struct discovery_record *seed;
    bool settled; /* ready() or failed() was called */
    bool stopping;
    struct disco *disco; /* NULL: no discovery */
    bool disco_stopped;
    struct disco_record self;
    struct report report;
    struct env_turn finish_turn;
    void (*finished)(void *ctx); /* NULL: not stopping */
    void *finished_ctx;
};

static uint64_t ms_of(int64_t ns)
{
    if (ns <= 0)
        return 0;
    if (ns < (int64_t)ENV_MS_NS)
        return 1;
    return (uint64_t)ns / ENV_MS_NS;
}

static void cluster_ready(struct cluster *c)
{
    ASSERT(!c->settled);
    c->settled = true;
    c->events->ready(c->ctx);
}

static void cluster_failed(struct cluster *c, const char *message)
{
    ASSERT(!c->settled);
    c->settled = true;
    c->events->failed(c->ctx, message);
}

/* ---- join (§3.3) ----------------------------------------------------------------------------- */

static void go_join(struct cluster *c, uint64_t delay_ns);

/* Returns true if the node has all that a join could give it. */
static bool is_active_member(const struct cluster *c)
{
    return join_is_complete(c->node, !c->config.options.raft_non_voter);
}

static void joined(void *ctx, int rc, const char *addr)
{
    struct cluster *c = ctx;

    c->join = NULL;
    if (rc == 0) {
        env_log(c->env, "rqlited", "successfully joined cluster at %s", addr);
        cluster_ready(c);
    } else if (is_active_member(c)) {
        env_warn(c->env, "rqlited",
                 "-join has no effect: the request failed, but this node is already a member of a "
                 "cluster with a leader, and continues");
        cluster_ready(c);
    } else if (rc != ERR_DENIED && join_must_go_on(c->node)) {
        go_join(c, ENV_S_NS);
    } else {
        cluster_failed(c, "failed to join cluster: failed to join cluster");
    }
}

static void go_join(struct cluster *c, uint64_t delay_ns)
{
    const struct cluster_options *o = &c->config.options;
    const struct join_config config = {
        .purpose = JOIN_MEMBER,
        .addrs = o->joins,
        .count = o->join_count,
        .https = c->config.https,
        .attempts = o->join_attempts,
        .interval_ns = o->join_interval,
        .delay_ns = delay_ns,
        .connect_timeout_ms = ms_of(o->cluster_connect_timeout),
        .anonymous = c->config.anonymous,
    };
    int rc = join_start(c->env, c->node, &config, joined, c, &c->join);
    if (rc != 0)
        cluster_failed(c, err_text_of(rc));
}

static bool may_create(void *ctx)
{
    const struct cluster *c = ctx;
    return c->events->may_create(c->ctx);
}

/* ---- boot (§3.5) ----------------------------------------------------------------------------- */

static void booted(void *ctx, int rc, const char *message)
{
    struct cluster *c = ctx;
    c->boot = NULL;
    if (rc != 0)
        cluster_failed(c, message);
    else
        cluster_ready(c);
}

static void boot_creates_cluster(void *ctx, const struct wire_conf *initial_members)
{
    struct cluster *c = ctx;
    c->events->create_cluster(c->ctx, initial_members);
}

static void lookup_done(void *ctx, int rc, const char *const *addrs, uint32_t count,
                        const char *why)
{
    struct cluster *c = ctx;
    if (rc != 0)
        env_warn(c->env, "cluster-bootstrap", "provider lookup failed %s", why);
    if (c->boot)
        bootstrap_loop_targets(c->boot, rc, addrs, count, disco_missing_count(c->disco));
}

static void boot_lookup(void *ctx)
{
    struct cluster *c = ctx;
    int rc = disco_lookup(c->disco, lookup_done, c);
    if (rc != 0)
        bootstrap_loop_targets(c->boot, rc, NULL, 0, 0);
}

static void go_boot(struct cluster *c)
{
    static const struct boot_events listed = {
        .done = booted, .may_create = may_create, .create_cluster = boot_creates_cluster};
    static const struct boot_events found_out = {.done = booted,
                                                 .may_create = may_create,
                                                 .create_cluster = boot_creates_cluster,
                                                 .lookup = boot_lookup};
    const struct boot_events *events = c->disco ? &found_out : &listed;
    const struct cluster_options *o = &c->config.options;
    const struct boot_config config = {
        .addrs = o->joins,
        .count = o->join_count,
        .voter = !o->raft_non_voter,
        .limit_ns = o->bootstrap_expect_timeout > 0 ? (uint64_t)o->bootstrap_expect_timeout : 1,
        .https = c->config.https,
        .connect_timeout_ms = ms_of(o->cluster_connect_timeout),
        .anonymous = c->config.anonymous,
    };
    int rc = bootstrap_loop_start(c->env, c->node, &config, events, c, &c->boot);
    if (rc != 0)
        cluster_failed(c, err_text_of(rc));
}

/* ---- discovery (§4) -------------------------------------------------------------------------- */

static void seeded(void *ctx)
{
    struct cluster *c = ctx;
    c->seed = NULL;
    report_start(&c->report, c->env, c->node, c->disco, &c->self);
    cluster_ready(c);
}

static void record_creates_cluster(void *ctx)
{
    struct cluster *c = ctx;
    c->events->create_cluster(c->ctx, NULL);
}

static void go_seed(struct cluster *c)
{
    static const struct discovery_record_events events = {
        .done = seeded, .may_create = may_create, .create_cluster = record_creates_cluster};
    const struct cluster_options *o = &c->config.options;
    const struct discovery_record_config config = {
        .disco = c->disco,
        .self = &c->self,
        .voter = !o->raft_non_voter,
        .join = {.purpose = JOIN_MEMBER,
                 .attempts = o->join_attempts,
                 .interval_ns = o->join_interval,
                 .connect_timeout_ms = ms_of(o->cluster_connect_timeout),
                 .anonymous = c->config.anonymous},
    };
    int rc = discovery_record_start(c->env, c->node, &config, &events, c, &c->seed);
    if (rc != 0)
        cluster_failed(c, err_text_of(rc));
}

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

static void go_discover(struct cluster *c, const struct node_status *status)
{
    const struct cluster_options *o = &c->config.options;
    struct err_text why = {""};
    env_log(c->env, "rqlited", "discovery mode: %s", o->disco_mode);
    if (discover_open(c->env, o, &c->disco, &why) != 0) {
        cluster_failed(c, why.text);
        return;
    }
    (void)snprintf(c->self.id, sizeof(c->self.id), "%s", o->node_id);
    (void)snprintf(c->self.addr, sizeof(c->self.addr), "%s", o->raft_adv_addr);
    (void)snprintf(c->self.api_addr, sizeof(c->self.api_addr), "%s", c->config.api_url);
    if (disco_is_dns(c->disco)) {
        go_boot(c);
    } else if (status->member_count == 0) {
        env_log(c->env, "disco", "no preexisting nodes, registering with discovery service");
        go_seed(c);
    } else if (lists_former_directory(status) ||
               (node_status_self(status) && node_status_self(status)->has_moved)) {
        env_log(c->env, "disco",
                "this node has entries, but its join is not complete: joining again");
        go_seed(c);
    } else {
        env_log(c->env, "disco",
                "preexisting node configuration detected, not registering with discovery service");
        seeded(c);
    }
}

/* ---- the table ------------------------------------------------------------------------------- */

static void probed(void *ctx, const char *addr)
{
    struct cluster *c = ctx;
    struct err_text message;
    c->probe = NULL;
    if (addr) {
        err_set(&message, ERR_PROTOCOL,
                "join address %s appears to be serving HTTP when it should be Raft", addr);
        cluster_failed(c, message.text);
    } else if (c->config.options.bootstrap_expect > 0) {
        go_boot(c);
    } else {
        go_join(c, 0);
    }
}

static void go_through_list(struct cluster *c, const struct node_status *status)
{
    const struct cluster_options *o = &c->config.options;
    bool alone = o->bootstrap_expect <= 0 && status->member_count == 1 && status->members[0].self;
    if (alone && status->log.recovered) {
        env_warn(c->env, "rqlited",
                 "-join has no effect: this node is the only member of a recovered cluster. To "
                 "join another cluster, use an empty data directory");
        cluster_ready(c);
        return;
    }
    if (alone) {
        cluster_failed(c, "node is the only node in a single-node cluster, joining other clusters "
                          "not supported: start it without -join, or with an empty data directory");
        return;
    }
    int rc = probe_start(c->env, PROBE_HTTP, o->joins, o->join_count, probed, c, &c->probe);
    if (rc != 0)
        cluster_failed(c, err_text_of(rc));
}

static void go_alone(struct cluster *c, const struct node_status *status)
{
    enum { ASK_MS = 10 };

    if (status->member_count == 0 && c->config.creates_alone && status->last_log_index == 0) {
        env_timer_arm(&c->timer, ASK_MS * ENV_MS_NS); /* may_create() can stop this service */
        if (!node_bootstrap_is_postponed(c->node) && may_create(c)) {
            env_timer_disarm(&c->timer);
            c->events->create_cluster(c->ctx, NULL);
        }
        return;
    }
    if (status->member_count == 0) {
        cluster_failed(
            c, c->config.options.raft_non_voter
                   ? "cannot create a new non-voting node without joining it to an existing cluster"
                   : "this node never became a member of its cluster, give -join again");
        return;
    }
    if (!c->config.state_found)
        env_log(c->env, "rqlited", "bootstrapping single new node");
    cluster_ready(c);
}

static void decide(struct env_timer *t)
{
    struct cluster *c = t->ctx;
    struct node_status status;
    node_status_get(c->node, &status);
    if (c->config.options.join_count > 0)
        go_through_list(c, &status);
    else if (c->config.options.disco_mode[0] != '\0')
        go_discover(c, &status);
    else
        go_alone(c, &status);
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void finish_ran(struct env_turn *t)
{
    struct cluster *c = t->ctx;
    c->finished(c->finished_ctx);
}

int cluster_start(struct env *e, struct node *n, const struct cluster_config *config,
                  const struct cluster_events *events, void *ctx, struct cluster **out)
{
    struct cluster *c = mem_zalloc(sizeof(*c));
    if (!c)
        return ERR_NOMEM;
    c->env = e;
    c->node = n;
    c->config = *config;
    c->events = events;
    c->ctx = ctx;
    env_timer_init(&c->timer, e, decide, c);
    env_timer_arm(&c->timer, 0);
    env_turn_init(&c->finish_turn, e, finish_ran, c);
    *out = c;
    return 0;
}

void cluster_reopened(struct cluster *c, struct node *n)
{
    c->node = n;
    if (c->boot)
        bootstrap_loop_reopened(c->boot, n);
    if (c->seed)
        discovery_record_reopened(c->seed, n);
    if (!c->boot && !c->seed)
        env_timer_arm(&c->timer, 0);
}

void cluster_status(const struct cluster *c, struct buf *out)
{
    if (c->disco)
        disco_status(c->disco, out);
}

static void disco_is_stopped(void *ctx)
{
    struct cluster *c = ctx;
    c->disco_stopped = true;
    if (c->finished)
        env_turn_schedule(&c->finish_turn);
}

void cluster_finish(struct cluster *c, void (*stopped)(void *ctx), void *ctx)
{
    c->finished = stopped;
    c->finished_ctx = ctx;
    if (!c->disco || c->disco_stopped)
        env_turn_schedule(&c->finish_turn);
}

bool cluster_stop(struct cluster *c, const char **message)
{
    /* The start of a member has succeeded, even if its join request has no reply yet. */
    bool was_settled = c->settled || ((c->join || c->probe) && is_active_member(c));
    *message = "";
    if (c->stopping)
        return false;
    c->stopping = true;
    *message = c->boot ? "boot canceled" : "failed to join cluster: join operation canceled";
    c->settled = true;
    env_timer_disarm(&c->timer);
    probe_cancel(c->probe);
    join_cancel(c->join);
    bootstrap_loop_cancel(c->boot);
    discovery_record_cancel(c->seed);
    report_stop(&c->report);
    if (c->disco)
        disco_stop(c->disco, disco_is_stopped, c);
    c->seed = NULL;
    c->probe = NULL;
    c->join = NULL;
    c->boot = NULL;
    return !was_settled;
}

void cluster_destroy(struct cluster *c)
{
    if (c)
        disco_destroy(c->disco);
    mem_free(c);
}
