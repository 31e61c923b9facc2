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

#include "join.h"

#include <string.h>

enum { PAUSE_MS = 3000, JOIN_PAUSE_MS = 1000, OWN_RECORD_MS = 20 * 1000 };
enum { WATCH_MS = 50, JOIN_WATCH_MS = 1000 }; /* a join normally ends with its reply */

struct seed {
    struct search *search;
    const struct disco_record *self;
    bool voter;
    bool has_joined;
    uint64_t own_since_ns; /* since when the record contains this node; 0: it does not */
    struct env_log_limit postponed_limit;
};

/* A new leader can still replace a configuration that is not committed. */
static bool is_committed_member(void *seed)
{
    const struct seed *s = seed;
    struct node_status status;

    node_status_get(s->search->node, &status);
    return join_is_complete(s->search->node, s->voter) && status.conf_index <= status.commit_index;
}

static bool may_create_cluster(const struct seed *s)
{
    struct node_status status;

    node_status_get(s->search->node, &status);
    return s->voter && status.member_count == 0;
}

/* ---- the steps; they return 0 or ERR_CANCELED ------------------------------------------------ */

static int seed_pause(const struct seed *s, uint64_t ms)
{
    return env_proc_sleep(s->search->proc, ms * ENV_MS_NS);
}

static int seed_pause_long(const struct seed *s)
{
    return seed_pause(s, PAUSE_MS + env_random_u64(s->search->env) % PAUSE_MS);
}

/* Another leader can complete the join while the node in the record does not reply. The requests
 * must end then: they could undo a later removal, and this node writes the record only afterwards. */
static int leader_join(struct seed *s, const char *addr)
{
    struct env *e = s->search->env;
    struct watch watch = {.is_over = is_committed_member,
                          .ctx = s,
                          .interval_ns = JOIN_WATCH_MS * ENV_MS_NS,
                          .due_ns = env_now_ns(e) + JOIN_WATCH_MS * ENV_MS_NS};
    struct join join = {.search = s->search, .watch = &watch};

    env_log(e, "disco", "discovery service returned %s as join address", addr);
    const int rc = join_cluster(&join, &addr, 1, s->search->config->options.join_attempts);
    s->has_joined = rc == 0 || watch.has_ended;
    if (s->has_joined)
        return 0;
    if (rc == ERR_CANCELED)
        return rc;
    env_warn(e, "disco", "failed to join cluster at %s", addr);
    return seed_pause(s, JOIN_PAUSE_MS);
}

/* Writes the record, and creates the cluster if that succeeds. */
static int record_claim(struct seed *s, bool overwrites)
{
    struct search *search = s->search;
    struct err_text why = {""};

    if (node_bootstrap_is_postponed(search->node)) {
        env_log_limited(
            search->env, &s->postponed_limit, ENV_LOG_WARN, "disco",
            "creating no cluster: a member of an existing one seems to be running. Start its other "
            "members, so that they elect a leader. For a new cluster, use another Raft address; or "
            "stop the existing one if it is no longer needed, and wait for a minute");
        return seed_pause_long(s);
    }
    if (!search_may_create(search))
        return seed_pause(s, JOIN_PAUSE_MS);
    const int rc = disco_write(search->disco, search->proc, s->self, !overwrites, &why);
    if (rc == ERR_CANCELED)
        return rc;
    if (rc == ERR_EXISTS) /* another node was first */
        return 0;
    if (rc != 0) {
        env_warn(search->env, "disco", "failed to register with discovery service: %s", why.text);
        return seed_pause_long(s);
    }
    env_log(search->env, "disco", "node registered as leader using discovery service");
    TRY(search_create_cluster(search, NULL));
    while (!is_committed_member(s))
        TRY(seed_pause(s, WATCH_MS));
    return 0;
}

static int own_record_outwait(struct seed *s)
{
    const uint64_t now = env_now_ns(s->search->env);

    if (s->own_since_ns == 0) {
        s->own_since_ns = now;
        env_log(s->search->env, "disco",
                "the record names this node, which has no data: waiting for another leader");
    }
    if (now - s->own_since_ns >= OWN_RECORD_MS * ENV_MS_NS && may_create_cluster(s))
        return record_claim(s, true);
    return seed_pause_long(s);
}

static bool is_own(const struct seed *s, const struct disco_record *record)
{
    return strcmp(record->addr, s->self->addr) == 0 || strcmp(record->id, s->self->id) == 0;
}

static int record_follow(struct seed *s)
{
    struct disco_record record;
    struct err_text why = {""};
    const int rc = disco_read(s->search->disco, s->search->proc, &record, &why);

    if (rc == ERR_CANCELED)
        return rc;
    if (rc == 0 && is_own(s, &record))
        return own_record_outwait(s);
    s->own_since_ns = 0; /* during an outage, a leader cannot write the record either */
    if (rc == 0)
        return leader_join(s, record.addr);
    if (rc == ERR_NOT_FOUND && may_create_cluster(s))
        return record_claim(s, false);
    if (rc != ERR_NOT_FOUND)
        env_warn(s->search->env, "disco", "failed to read from discovery service: %s", why.text);
    return seed_pause_long(s);
}

int discovery_record_run(struct search *s, const struct disco_record *self)
{
    struct seed seed = {.search = s, .self = self, .voter = !s->config->options.raft_non_voter};

    while (!seed.has_joined && !is_committed_member(&seed))
        TRY(record_follow(&seed));
    return 0;
}
