/* join.c — sends requests to join, notices and requests for reservations to other nodes. */
#include "join.h"

#include "probe.h"
#include <rq/http_client.h>
#include <rq/node/version.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <strings.h>

#include <rq/util/clamp.h>
#include <rq/util/mem.h>

enum {
    ANSWER_MS = 30 * 1000, /* the leader replies when the new member has all entries */
    NOTIFY_MS = 5 * 1000,
};

static const char is_rqlite[] =
    "that node is rqlite, which has another protocol between nodes: the two programs cannot be "
    "in one cluster; to migrate, load a backup into a new cluster";

enum purpose { JOIN_MEMBER, JOIN_NOTIFY, JOIN_RESERVE };

static uint64_t connect_timeout_ms(const struct search *s)
{
    const int64_t ns = s->config->options.cluster_connect_timeout;

    return ns > 0 ? max_u64((uint64_t)ns / ENV_MS_NS, 1) : 0;
}

/* ---- the Raft address of a URL --------------------------------------------------------------- */

/* A URL is http[s]://[user[:password]@]host[:port][/…]. */
struct slice join_authority(const char *addr)
{
    const char *rest = cluster_address_is_url(addr) ? strstr(addr, "://") + 3 : addr;
    struct slice authority = slice_of(rest, strcspn(rest, "/?#"));

    while (memchr(authority.data, '@', authority.len))
        (void)text_cut(&authority, '@');
    return authority;
}

struct resolution {
    struct env_proc *proc;
    char http_addr[512];
    bool has_ended;
    int rc;
    struct err_text *why;
    char raft_addr[WIRE_ADDR_MAX + 1];
};

/* Every response of a node has its Raft address in a header, whatever the status. */
static int response_read(struct resolution *r, const struct http_client_reply *reply)
{
    const int rc = reply->rc;

    if (rc == ERR_TIMEOUT)
        return err_set(r->why, rc, "i/o timeout");
    if (!reply->connected)
        return err_set(r->why, rc, "dial tcp %s: connect: %s", r->http_addr, err_text_of(rc));
    if (rc != 0)
        return err_set(r->why, rc, "%s",
                       rc == ERR_PROTOCOL ? "the response is not HTTP" : err_text_of(rc));
    const struct slice raft_addr = http_header_value(reply->message, "X-RQLITE-RAFT-ADDR");
    if (raft_addr.len > 0 && text_copy(r->raft_addr, sizeof(r->raft_addr), raft_addr))
        return 0;
    if (raft_addr.len == 0 && http_header_find(reply->message, "X-RQLITE-VERSION"))
        return err_set(r->why, ERR_VERSION, "%s", is_rqlite);
    return err_set(r->why, ERR_PROTOCOL, "the response contains no Raft address");
}

static void resolved(void *ctx, const struct http_client_reply *reply)
{
    struct resolution *r = ctx;
    const int rc = response_read(r, reply);

    r->rc = rc == ERR_CANCELED ? ERR_REFUSED : rc; /* see search.h */
    r->has_ended = true;
    env_proc_wake(r->proc);
}

static int url_resolve(const struct join *j, const char *url, struct resolution *r)
{
    const struct search *s = j->search;
    const struct slice authority = join_authority(url);
    struct slice host, port;
    char request[640];
    const struct http_client_target target = {
        .env = s->env,
        .net = strncasecmp(url, "https:", 6) == 0 ? s->config->https : s->env,
        .address = r->http_addr,
        .timeout_ns = connect_timeout_ms(s) * ENV_MS_NS,
        .body_bytes_max = 1024 * 1024};

    if (!target.net)
        return ERR_NOT_SUPPORTED;
    const int len = snprintf(r->http_addr, sizeof(r->http_addr), "%.*s%s", (int)authority.len,
                             (const char *)authority.data,
                             http_host_port_split(authority, &host, &port) == 0 ? "" : ":4001");
    if (len >= (int)sizeof(r->http_addr) ||
        http_host_port_split(slice_str(r->http_addr), &host, &port) != 0 || host.len == 0)
        return ERR_INVALID;
    (void)snprintf(request, sizeof(request),
                   "GET /readyz?noleader HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n",
                   r->http_addr);
    struct http_client *client = http_client_create(&target, resolved, r);
    if (!client)
        return ERR_NOMEM;
    http_client_send(client, slice_str(request));
    const int rc = search_await(s, j->watch, &r->has_ended);
    http_client_close(client, NULL);
    return rc != 0 ? rc : r->rc;
}

/* ---- one request ----------------------------------------------------------------------------- */

/* While a cluster is being created, only these errors are permanent. */
static bool is_refusal(int rc)
{
    return rc == ERR_DENIED || rc == ERR_IDENTITY || rc == ERR_VERSION || rc == ERR_INVALID;
}

static int request_begin(const struct search *s, enum purpose purpose, const char *raft_addr,
                         struct reply *reply)
{
    if (purpose == JOIN_NOTIFY)
        return node_notify(s->node, raft_addr, NOTIFY_MS, reply_arrived, reply);
    if (purpose == JOIN_RESERVE)
        return node_reserve(s->node, raft_addr, NOTIFY_MS, reply_arrived, reply);
    return node_join(s->node, raft_addr, connect_timeout_ms(s) + ANSWER_MS, reply_arrived, reply);
}

static int request_run(struct join *j, enum purpose purpose, const char *addr, struct err_text *why)
{
    struct resolution url = {.proc = j->search->proc, .why = why};
    const bool is_url = cluster_address_is_url(addr);
    const char *rqlite_addr;

    if (is_url)
        TRY(url_resolve(j, addr, &url));
    struct reply *reply = reply_create(j->search);
    if (!reply)
        return ERR_NOMEM;
    int rc = request_begin(j->search, purpose, is_url ? url.raft_addr : addr, reply);
    if (rc != 0) {
        mem_free(reply);
        return rc;
    }
    rc = reply_await(reply, j->watch, why);
    j->was_refused |= is_refusal(rc) || rc == ERR_NOT_FOUND; /* the latter: it is another cluster */
    if (rc != ERR_RESET || purpose != JOIN_MEMBER)
        return rc;
    /* rqlite closes a connection of this program without a reply. */
    if (probe_run(j->search, j->watch, PROBE_RQLITE, &addr, 1, &rqlite_addr) == ERR_CANCELED)
        return ERR_CANCELED;
    return rqlite_addr ? err_set(why, ERR_VERSION, "%s", is_rqlite) : rc;
}

static void waiting_log(const struct join *j, enum purpose purpose, int rc, const char *addr,
                        const char *why)
{
    /* The node itself; or a node that waits as well. */
    const bool expected = rc == ERR_EXISTS || rc == ERR_NO_LEADER;

    /* Each pass contacts the same node twice. Only the notice makes it check the address of this
     * node. */
    if (j->report && !expected && (purpose == JOIN_MEMBER || rc == ERR_ADDRESS))
        env_log(j->search->env, "cluster-bootstrap", "waiting for the node at %s: %s", addr, why);
}

static bool is_receiving(const struct node *n)
{
    struct node_status status;

    node_status_get(n, &status);
    return status.transfers.receiving;
}

static void failure_log(const struct join *j, enum purpose purpose, int rc, const char *addr,
                        const char *why)
{
    const struct search *s = j->search;
    /* A wrong node secret is ERR_DENIED too, but has its own text. */
    const bool lacks_user = s->config->anonymous && strcmp(why, err_text_of(ERR_DENIED)) == 0;

    if (j->creating && !is_refusal(rc))
        waiting_log(j, purpose, rc, addr, why);
    else if (purpose == JOIN_MEMBER && rc == ERR_TIMEOUT && is_receiving(s->node))
        env_log(s->env, "cluster-join",
                "still joining via node at %s: the database is being received", addr);
    else if (purpose == JOIN_MEMBER)
        env_warn(s->env, "cluster-join", "failed to join via node at %s: %s%s", addr, why,
                 lacks_user ? " (did you forget to set -join-as?)" : "");
    else
        env_warn(s->env, "cluster-bootstrap", "failed to notify all targets: %s: %s", addr, why);
    if (rc == ERR_VERSION && strcmp(why, is_rqlite) != 0)
        env_warn(s->env, "cluster-join", "if that cluster has version 1, " CLUSTER_VERSION_REMEDY);
}

static int contact(struct join *j, enum purpose purpose, const char *addr)
{
    struct err_text why = {""};
    const int rc = request_run(j, purpose, addr, &why);

    if (rc != 0 && rc != ERR_CANCELED)
        failure_log(j, purpose, rc, addr, text_or(why.text, err_text_of(rc)));
    return rc;
}

/* ---- lists of addresses ---------------------------------------------------------------------- */

int join_cluster(struct join *j, const char *const *addrs, uint32_t count, int64_t passes)
{
    const int64_t interval_ns = j->search->config->options.join_interval;

    for (int64_t pass = 1;; pass++) {
        for (uint32_t i = 0; i < count; i++) {
            const int rc = contact(j, JOIN_MEMBER, addrs[i]);
            if (rc == 0)
                env_log(j->search->env, "rqlited", "successfully joined cluster at %s", addrs[i]);
            if (rc == 0 || rc == ERR_CANCELED)
                return rc;
        }
        if (pass >= passes)
            return ERR_REFUSED;
        TRY(search_sleep(j->search, j->watch, interval_ns > 0 ? (uint64_t)interval_ns : 0));
    }
}

int join_notify(struct join *j, const char *const *addrs, uint32_t count)
{
    int first_rc = 0;

    for (uint32_t i = 0; i < count; i++) {
        const int rc = contact(j, JOIN_NOTIFY, addrs[i]);
        if (rc == ERR_CANCELED)
            return rc;
        if (first_rc == 0)
            first_rc = rc;
    }
    return first_rc;
}

int join_reserve(struct join *j, const char *addr)
{
    return contact(j, JOIN_RESERVE, addr);
}

/* ---- the state of the node ------------------------------------------------------------------- */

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
