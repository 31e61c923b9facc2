/* discovery_record.c — finds or creates a cluster with a record in Consul or etcd, until this node
 * is a member:
 *
 *   read ─► record exists ─► join the node in it ─► done
 *    ▲  │        └── failed ──┐
 *    │  └► no record ─► write it ─► create a cluster ─► leader: done
 *    └── 3–6 s (1 s after a failed join) ◄──┘ another node was first: at once
 *
 * If the record contains this node, but the node has no state, the node has lost its data. If other
 * nodes of that cluster are running, their leader writes the record again within the report
 * interval. After two such intervals the record is overwritten, unless a member of that cluster
 * keeps connecting: the cluster may only lack a quorum for the moment.
 *
 * A node that has received a configuration belongs to that cluster, even before it has joined. It
 * never writes the record, because a second cluster must not be created on that state. */
#include "discovery_record.h"

#include <rq/util/assert.h>
#include <rq/util/mem.h>

#include <string.h>

enum { PAUSE_MS = 3000, JOIN_PAUSE_MS = 1000, OWN_RECORD_MS = 20 * 1000 };
enum { WATCH_MS = 50, JOIN_WATCH_MS = 1000 }; /* a join normally ends with its reply */

struct discovery_record {
    struct env *env;
    struct node *node;
    struct discovery_record_config config;
    const struct discovery_record_events *events;
    void *ctx;
    bool creates; /* this node has written the record, and waits until it has a leader */
    struct disco_record record; /* the record that was read */
    const char *addr;           /* its address, for join */
    struct join *join;
    struct env_timer timer;
    uint64_t own_since_ns; /* since when the record contains this node; 0: it does not */
    bool overwrite;
    struct env_log_limit postponed_limit;
};

static void seed_pause(struct discovery_record *s, uint64_t ms)
{
    env_timer_arm(&s->timer, ms * ENV_MS_NS);
}

static void seed_pause_long(struct discovery_record *s)
{
    seed_pause(s, PAUSE_MS + env_random_u64(s->env) % PAUSE_MS);
}

static void seed_done(struct discovery_record *s)
{
    s->events->done(s->ctx);
    discovery_record_cancel(s);
}

/* ---- join ------------------------------------------------------------------------------------ */

static void seed_joined(void *ctx, int rc, const char *addr)
{
    struct discovery_record *s = ctx;
    s->join = NULL;
    if (rc != 0) {
        env_warn(s->env, "disco", "failed to join cluster at %s", s->addr);
        seed_pause(s, JOIN_PAUSE_MS);
        return;
    }
    env_log(s->env, "rqlited", "successfully joined cluster at %s", addr);
    seed_done(s);
}

static void seed_join(struct discovery_record *s)
{
    struct join_config config = s->config.join;
    s->addr = s->record.addr;
    config.addrs = &s->addr;
    config.count = 1;
    env_log(s->env, "disco", "discovery service returned %s as join address", s->addr);
    if (join_start(s->env, s->node, &config, seed_joined, s, &s->join) != 0)
        seed_pause_long(s);
    else
        seed_pause(s, JOIN_WATCH_MS);
}

/* ---- write ----------------------------------------------------------------------------------- */

static void seed_claimed(void *ctx, int rc, const char *why)
{
    struct discovery_record *s = ctx;
    if (rc == ERR_EXISTS) {
        seed_pause(s, 0);
        return;
    }
    if (rc != 0) {
        env_warn(s->env, "disco", "failed to register with discovery service: %s", why);
        seed_pause_long(s);
        return;
    }
    env_log(s->env, "disco", "node registered as leader using discovery service");
    s->creates = true;
    s->events->create_cluster(s->ctx);
}

static bool may_create_cluster(const struct discovery_record *s)
{
    struct node_status status;
    node_status_get(s->node, &status);
    return s->config.voter && status.member_count == 0;
}

static void seed_claim(struct discovery_record *s)
{
    if (node_bootstrap_is_postponed(s->node)) {
        env_log_limited(
            s->env, &s->postponed_limit, ENV_LOG_WARN, "disco",
            "creating no cluster: a member of an existing one seems to be running. Start its other "
            "members, so that they elect a leader. For a new cluster, use another Raft address; or "
            "stop the existing one if it is no longer needed, and wait for a minute");
        seed_pause_long(s);
        return;
    }
    if (!s->events->may_create(s->ctx))
        seed_pause(s, JOIN_PAUSE_MS);
    else if (disco_write(s->config.disco, s->config.self, !s->overwrite, seed_claimed, s) != 0)
        seed_pause_long(s);
}

void discovery_record_reopened(struct discovery_record *s, struct node *n)
{
    ASSERT(s->creates);
    s->node = n;
    env_timer_arm(&s->timer, 0);
}

/* ---- read ------------------------------------------------------------------------------------ */

static bool is_own(const struct discovery_record *s)
{
    return strcmp(s->record.addr, s->config.self->addr) == 0 ||
           strcmp(s->record.id, s->config.self->id) == 0;
}

static void seed_own_record(struct discovery_record *s)
{
    uint64_t now = env_now_ns(s->env);
    if (s->own_since_ns == 0) {
        s->own_since_ns = now;
        env_log(s->env, "disco",
                "the record names this node, which has no data: waiting for another leader");
    }
    s->overwrite = now - s->own_since_ns >= OWN_RECORD_MS * ENV_MS_NS && may_create_cluster(s);
    if (s->overwrite)
        seed_claim(s);
    else
        seed_pause_long(s);
}

static void seed_read_done(void *ctx, int rc, const struct disco_record *record, const char *why)
{
    struct discovery_record *s = ctx;
    if (rc == 0) {
        s->record = *record;
        if (is_own(s)) {
            seed_own_record(s);
            return;
        }
        s->own_since_ns = 0;
        seed_join(s);
        return;
    }
    s->overwrite = false;
    s->own_since_ns = 0; /* during an outage, a leader cannot write the record either */
    if (rc == ERR_NOT_FOUND && may_create_cluster(s)) {
        seed_claim(s);
        return;
    }
    if (rc != ERR_NOT_FOUND)
        env_warn(s->env, "disco", "failed to read from discovery service: %s", why);
    seed_pause_long(s);
}

/* A new leader can still replace a configuration that is not committed. */
static bool is_committed_member(const struct discovery_record *s)
{
    struct node_status status;
    node_status_get(s->node, &status);
    return join_is_complete(s->node, s->config.voter) && status.conf_index <= status.commit_index;
}

/* Another leader can complete the join while the node in the record does not reply. The requests
 * must end then: they could undo a later removal, and this node writes the record only afterwards. */
static void seed_timer(struct env_timer *t)
{
    struct discovery_record *s = t->ctx;
    if (is_committed_member(s))
        seed_done(s);
    else if (s->creates)
        seed_pause(s, WATCH_MS);
    else if (s->join)
        seed_pause(s, JOIN_WATCH_MS);
    else if (disco_read(s->config.disco, seed_read_done, s) != 0)
        seed_pause_long(s);
}

int discovery_record_start(struct env *e, struct node *n,
                           const struct discovery_record_config *config,
                           const struct discovery_record_events *events, void *ctx,
                           struct discovery_record **out)
{
    struct discovery_record *s = mem_zalloc(sizeof(*s));
    if (!s)
        return ERR_NOMEM;
    s->env = e;
    s->node = n;
    s->config = *config;
    s->events = events;
    s->ctx = ctx;
    env_timer_init(&s->timer, e, seed_timer, s);
    seed_pause(s, 0);
    *out = s;
    return 0;
}

void discovery_record_cancel(struct discovery_record *s)
{
    if (!s)
        return;
    env_timer_disarm(&s->timer);
    join_cancel(s->join);
    mem_free(s);
}
