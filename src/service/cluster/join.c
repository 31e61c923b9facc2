/* join.c — sends join requests or notices to a list of nodes. JOIN_MEMBER repeats the list until
 * one request succeeds; the other purposes contact each node once.
 *
 *   next address ─► URL? resolve ─► node_join ─► ok: done(0)
 *        ▲                │ failed      │ failed
 *        └── logged ◄─────┴─────────────┘       end of the list: wait, then start again
 *
 * A request to a node cannot be canceled; after join_cancel its reply only frees the struct. */
#include "join.h"

#include "probe.h"
#include <rq/cluster.h>
#include <rq/http_client.h>
#include <rq/node/version.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <strings.h>

#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum {
    ANSWER_MS = 30 * 1000, /* the leader replies when the new member has all entries */
    NOTIFY_MS = 5 * 1000,
};

static const char is_rqlite[] =
    "that node is rqlite, which has another protocol between nodes: the two programs cannot be "
    "in one cluster; to migrate, load a backup into a new cluster";

struct join {
    struct env *env;
    struct node *node;
    struct join_config config;
    uint32_t at;
    int64_t round;
    int first_rc; /* the first failure */
    bool asking, canceled;
    bool refused;                /* a node has replied with a permanent error */
    struct http_client *resolve; /* asks a URL for its Raft address; NULL: not running */
    char http_addr[512], http_request[640];
    struct probe *probe;     /* NULL: not running */
    struct err_text failure; /* of the request that the probe follows */
    struct env_timer timer;  /* between two passes, and for the first step */
    void (*done)(void *ctx, int rc, const char *addr);
    void *ctx;
};

static void join_end(struct join *j, int rc, const char *addr)
{
    env_timer_disarm(&j->timer);
    if (!j->canceled)
        j->done(j->ctx, rc, addr);
    mem_free(j);
}

static void join_next(struct join *j, const char *addr)
{
    if (++j->at < j->config.count) {
        env_timer_arm(&j->timer, 0);
        return;
    }
    j->at = 0;
    if (j->config.purpose != JOIN_MEMBER)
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

static bool is_receiving(const struct join *j)
{
    struct node_status status;

    node_status_get(j->node, &status);
    return status.transfers.receiving;
}

static void join_failed(struct join *j, int rc, const char *why)
{
    const char *addr = j->config.addrs[j->at];
    why = text_or(why, err_text_of(rc));
    /* A wrong node secret is ERR_DENIED too, but has its own text. */
    const bool lacks_user = j->config.anonymous && strcmp(why, err_text_of(ERR_DENIED)) == 0;
    if (j->config.creating && !is_refusal(rc))
        join_log_waiting(j, rc, addr, why);
    else if (j->config.purpose == JOIN_MEMBER && rc == ERR_TIMEOUT && is_receiving(j))
        env_log(j->env, "cluster-join",
                "still joining via node at %s: the database is being received", addr);
    else if (j->config.purpose == JOIN_MEMBER)
        env_warn(j->env, "cluster-join", "failed to join via node at %s: %s%s", addr, why,
                 lacks_user ? " (did you forget to set -join-as?)" : "");
    else
        env_warn(j->env, "cluster-bootstrap", "failed to notify all targets: %s: %s", addr, why);
    if (rc == ERR_VERSION && why != is_rqlite)
        env_warn(j->env, "cluster-join", "if that cluster has version 1, " CLUSTER_VERSION_REMEDY);
    if (!j->first_rc)
        j->first_rc = rc;
    join_next(j, addr);
}

static void join_probed(void *ctx, const char *rqlite_addr)
{
    struct join *j = ctx;
    j->probe = NULL;
    join_failed(j, rqlite_addr ? ERR_VERSION : ERR_RESET,
                rqlite_addr ? is_rqlite : j->failure.text);
}

/* rqlite closes a connection of this program without a reply. Returns true if a probe has started
 * that looks for this cause. */
static bool join_probe(struct join *j, int rc, const char *why)
{
    if (rc != ERR_RESET || j->config.purpose != JOIN_MEMBER)
        return false;
    (void)err_set(&j->failure, rc, "%s", why ? why : "");
    return probe_start(j->env, PROBE_RQLITE, &j->config.addrs[j->at], 1, join_probed, j,
                       &j->probe) == 0;
}

static void join_joined(void *ctx, int rc, const char *why)
{
    struct join *j = ctx;
    j->asking = false;
    if (j->canceled) {
        join_end(j, ERR_CANCELED, ""); /* the caller may have freed the addresses */
        return;
    }
    j->refused |= is_refusal(rc) || rc == ERR_NOT_FOUND; /* the latter: it is another cluster */
    if (join_probe(j, rc, why))
        return;
    if (rc != 0)
        join_failed(j, rc, why);
    else if (j->config.purpose != JOIN_MEMBER)
        join_next(j, j->config.addrs[j->at]);
    else
        join_end(j, 0, j->config.addrs[j->at]);
}

static void join_ask(struct join *j, const char *raft_addr)
{
    j->asking = true;
    int rc;
    if (j->config.purpose == JOIN_NOTIFY)
        rc = node_notify(j->node, raft_addr, NOTIFY_MS, join_joined, j);
    else if (j->config.purpose == JOIN_RESERVE)
        rc = node_reserve(j->node, raft_addr, NOTIFY_MS, join_joined, j);
    else
        rc =
            node_join(j->node, raft_addr, j->config.connect_timeout_ms + ANSWER_MS, join_joined, j);
    if (rc != 0) {
        j->asking = false;
        join_failed(j, rc, NULL);
    }
}

/* Every response of a node has its Raft address in a header, whatever the status (daemon.md P-1). */
static void join_resolved(void *ctx, const struct http_client_reply *reply)
{
    struct join *j = ctx;
    char raft_addr[WIRE_ADDR_MAX + 1];
    struct err_text why;

    http_client_close(j->resolve, NULL);
    j->resolve = NULL;
    if (reply->rc == ERR_TIMEOUT) {
        join_failed(j, reply->rc, "i/o timeout");
    } else if (!reply->connected) {
        (void)err_set(&why, 0, "dial tcp %s: connect: %s", j->http_addr, err_text_of(reply->rc));
        join_failed(j, reply->rc, why.text);
    } else if (reply->rc != 0) {
        join_failed(j, reply->rc, reply->rc == ERR_PROTOCOL ? "the response is not HTTP" : NULL);
    } else if (text_copy(raft_addr, sizeof(raft_addr),
                         http_header_value(reply->message, "X-RQLITE-RAFT-ADDR")) &&
               raft_addr[0] != '\0') {
        join_ask(j, raft_addr);
    } else if (raft_addr[0] == '\0' && http_header_find(reply->message, "X-RQLITE-VERSION")) {
        join_failed(j, ERR_VERSION, is_rqlite);
    } else {
        join_failed(j, ERR_PROTOCOL, "the response contains no Raft address");
    }
}

/* A URL is http[s]://[user[:password]@]host[:port][/…]. */
struct slice join_authority(const char *addr)
{
    const char *rest = cluster_address_is_url(addr) ? strstr(addr, "://") + 3 : addr;
    struct slice authority = slice_of(rest, strcspn(rest, "/?#"));

    while (memchr(authority.data, '@', authority.len))
        (void)text_cut(&authority, '@');
    return authority;
}

static int join_resolve(struct join *j, const char *url)
{
    const struct slice authority = join_authority(url);
    struct slice host, port;
    const struct http_client_target target = {
        .env = j->env,
        .net = strncasecmp(url, "https:", 6) == 0 ? j->config.https : j->env,
        .address = j->http_addr,
        .timeout_ns = j->config.connect_timeout_ms * ENV_MS_NS,
        .body_bytes_max = 1024 * 1024};

    if (!target.net)
        return ERR_NOT_SUPPORTED;
    const int len = snprintf(j->http_addr, sizeof(j->http_addr), "%.*s%s", (int)authority.len,
                             (const char *)authority.data,
                             http_host_port_split(authority, &host, &port) == 0 ? "" : ":4001");
    if (len >= (int)sizeof(j->http_addr) ||
        http_host_port_split(slice_str(j->http_addr), &host, &port) != 0 || host.len == 0)
        return ERR_INVALID;
    (void)snprintf(j->http_request, sizeof(j->http_request),
                   "GET /readyz?noleader HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n",
                   j->http_addr);
    j->resolve = http_client_create(&target, join_resolved, j);
    if (!j->resolve)
        return ERR_NOMEM;
    http_client_send(j->resolve, slice_str(j->http_request));
    return 0;
}

static void join_try(struct env_timer *t)
{
    struct join *j = t->ctx;
    const char *addr = j->config.addrs[j->at];
    int rc = 0;

    if (cluster_address_is_url(addr))
        rc = join_resolve(j, addr);
    else
        join_ask(j, addr);
    if (rc != 0)
        join_failed(j, rc, NULL);
}

int join_start(struct env *e, struct node *n, const struct join_config *config,
               void (*done)(void *ctx, int rc, const char *addr), void *ctx, struct join **out)
{
    ASSERT(config->count > 0);
    ASSERT(done != NULL);
    struct join *j = mem_zalloc(sizeof(*j));
    if (!j)
        return ERR_NOMEM;
    j->env = e;
    j->node = n;
    j->config = *config;
    j->done = done;
    j->ctx = ctx;
    env_timer_init(&j->timer, e, join_try, j);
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

bool join_is_complete(const struct node *n, bool as_voter)
{
    struct node_status s;

    node_status_get(n, &s);
    const struct node_member_view *self = node_status_self(&s);
    return s.has_leader && self && (self->voter || self->replica || !as_voter) && !self->has_moved;
}

void join_cancel(struct join *j)
{
    if (!j)
        return;
    j->canceled = true;
    probe_cancel(j->probe);
    http_client_close(j->resolve, NULL);
    if (!j->asking)
        join_end(j, ERR_CANCELED, "");
}
