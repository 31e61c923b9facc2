/* join.c — sends join requests or notices to a list of nodes. JOIN_MEMBER repeats the list until
 * one request succeeds; JOIN_NOTIFY contacts each node once.
 *
 *   next address ─► URL? resolve ─► node_join ─► ok: done(0)
 *        ▲                │ failed      │ failed
 *        └── logged ◄─────┴─────────────┘       end of the list: wait, then start again
 *
 * A request to a node cannot be canceled; after join_cancel its reply only frees the struct. */
#include "join.h"

#include "probe.h"
#include <rq/cluster.h>
#include <rq/util/text.h>

#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum {
    ANSWER_MS = 30 * 1000, /* the leader replies when the new member has all entries */
    NOTIFY_MS = 5 * 1000,
};

struct join {
    struct env *env;
    struct node *node;
    struct join_config config;
    uint32_t at;
    int64_t round;
    int first_rc; /* JOIN_NOTIFY: the first failure */
    bool asking, canceled;
    bool refused;                /* a node has replied with a permanent error */
    struct api_resolve *resolve; /* NULL: not running */
    struct probe *probe;         /* NULL: not running */
    struct err_text failure;     /* of the request that the probe follows */
    struct env_timer timer;      /* between two passes, and for the first step */
    void (*done)(void *ctx, int rc, const char *addr);
    void *ctx;
};

static void join_try(struct join *j);

static void join_end(struct join *j, int rc, const char *addr)
{
    void (*done)(void *, int, const char *) = j->done;
    void *ctx = j->ctx;
    env_timer_disarm(&j->timer);
    if (!j->canceled)
        done(ctx, rc, addr);
    mem_free(j);
}

static void join_next(struct join *j, const char *addr)
{
    if (++j->at < j->config.count) {
        env_timer_arm(&j->timer, 0);
        return;
    }
    j->at = 0;
    if (j->config.purpose == JOIN_NOTIFY)
        join_end(j, j->first_rc, addr);
    else if (++j->round >= j->config.attempts)
        join_end(j, j->refused ? ERR_DENIED : ERR_REFUSED, addr);
    else
        env_timer_arm(&j->timer, j->config.interval_ns > 0 ? (uint64_t)j->config.interval_ns : 0);
}

/* While a cluster is being created, only these errors are permanent. */
static bool is_refusal(int rc)
{
    return rc == ERR_DENIED || rc == ERR_IDENTITY || rc == ERR_VERSION || rc == ERR_INVALID;
}

static void join_log_waiting(const struct join *j, int rc, const char *addr, const char *why)
{
    /* The node itself; or a node that waits as well. */
    bool expected = rc == ERR_EXISTS || rc == ERR_NO_LEADER;

    /* Each pass contacts the same node twice. Only the notice makes it check the address of this
     * node. */
    if (j->config.report && !expected && (j->config.purpose == JOIN_MEMBER || rc == ERR_ADDRESS))
        env_log(j->env, "cluster-bootstrap", "waiting for the node at %s: %s", addr, why);
}

static void join_failed(struct join *j, int rc, const char *why)
{
    const char *addr = j->config.addrs[j->at];
    if (j->canceled) {
        join_end(j, rc, addr);
        return;
    }
    why = text_or(why, err_text_of(rc));
    if (j->config.creating && !is_refusal(rc))
        join_log_waiting(j, rc, addr, why);
    else if (j->config.purpose == JOIN_MEMBER)
        env_warn(j->env, "cluster-join", "failed to join via node at %s: %s%s", addr, why,
                 j->config.anonymous && rc == ERR_DENIED ? " (did you forget to set -join-as?)"
                                                         : "");
    else
        env_warn(j->env, "cluster-bootstrap", "failed to notify all targets: %s: %s", addr, why);
    j->first_rc = j->first_rc ? j->first_rc : rc;
    join_next(j, addr);
}

static void join_probed(void *ctx, const char *rqlite_addr)
{
    struct join *j = ctx;
    j->probe = NULL;
    join_failed(j, rqlite_addr ? ERR_VERSION : ERR_RESET,
                rqlite_addr ? API_NODE_IS_RQLITE : j->failure.text);
}

/* rqlite closes a connection of this program without a reply. Returns true if a probe has started
 * that looks for this cause. */
static bool join_probe(struct join *j, int rc, const char *why)
{
    if (rc != ERR_RESET || j->canceled || j->config.purpose != JOIN_MEMBER)
        return false;
    (void)err_set(&j->failure, rc, "%s", why ? why : "");
    return probe_start(j->env, PROBE_RQLITE, &j->config.addrs[j->at], 1, join_probed, j,
                       &j->probe) == 0;
}

static void join_joined(void *ctx, int rc, const char *why)
{
    struct join *j = ctx;
    j->asking = false;
    j->refused |= is_refusal(rc) || rc == ERR_NOT_FOUND; /* the latter: it is another cluster */
    if (join_probe(j, rc, why))
        return;
    if (rc != 0)
        join_failed(j, rc, why);
    else if (j->config.purpose == JOIN_NOTIFY && !j->canceled)
        join_next(j, j->config.addrs[j->at]);
    else
        join_end(j, 0, j->config.addrs[j->at]);
}

static void join_ask(struct join *j, const char *raft_addr)
{
    if (j->canceled) {
        join_end(j, ERR_CANCELED, raft_addr);
        return;
    }
    j->asking = true;
    int rc = j->config.purpose == JOIN_NOTIFY
                 ? node_notify(j->node, raft_addr, NOTIFY_MS, join_joined, j)
                 : node_join(j->node, raft_addr, j->config.connect_timeout_ms + ANSWER_MS,
                             join_joined, j);
    if (rc != 0) {
        j->asking = false;
        join_failed(j, rc, NULL);
    }
}

static void join_resolved(void *ctx, int rc, const char *raft_addr, const char *why)
{
    struct join *j = ctx;
    j->resolve = NULL;
    if (rc != 0)
        join_failed(j, rc, why);
    else
        join_ask(j, raft_addr);
}

static void join_try(struct join *j)
{
    const char *addr = j->config.addrs[j->at];
    if (!cluster_address_is_url(addr)) {
        join_ask(j, addr);
        return;
    }
    const struct api_resolve_ask ask = {
        .url = addr, .timeout_ms = j->config.connect_timeout_ms, .https = j->config.https};
    int rc = api_resolve_start(j->env, &ask, join_resolved, j, &j->resolve);
    if (rc != 0)
        join_failed(j, rc, NULL);
}

static void join_timer(struct env_timer *t)
{
    join_try(t->ctx);
}

int join_start(struct env *e, struct node *n, const struct join_config *config,
               void (*done)(void *ctx, int rc, const char *addr), void *ctx, struct join **out)
{
    ASSERT(config->count > 0 && done != NULL);
    struct join *j = mem_zalloc(sizeof(*j));
    if (!j)
        return ERR_NOMEM;
    j->env = e;
    j->node = n;
    j->config = *config;
    j->done = done;
    j->ctx = ctx;
    env_timer_init(&j->timer, e, join_timer, j);
    env_timer_arm(&j->timer, config->delay_ns);
    *out = j;
    return 0;
}

bool join_must_go_on(const struct node *n)
{
    struct node_status s;

    node_status_get(n, &s);
    return s.has_leader || (node_status_self(&s) && s.conflict != NODE_CONFLICT_REMOVED);
}

void join_cancel(struct join *j)
{
    if (!j)
        return;
    j->canceled = true;
    probe_cancel(j->probe);
    if (j->resolve)
        api_resolve_cancel(j->resolve);
    if (!j->asking)
        join_end(j, ERR_CANCELED, "");
}
