/* fetch_dns.c — resolves names with c-ares: hosts file and DNS; A, AAAA and SRV. */
#include "fetch_int.h"

#include <ares.h>
#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <rq/util/mem.h>
#include <stdio.h>

enum { TRIES = 2, TRY_MS = 1500, SOCKETS_MAX = 32 };
enum { DNS_CLASS_IN = 1, DNS_TYPE_SRV = 33 }; /* RFC 1035 §3.2.4, RFC 2782 */
/* Without EDNS (RFC 6891), Consul replies with only three records, and does not say so. */
enum { EDNS_BYTES = 1232 };

struct lookup {
    ares_channel channel;
    struct pollfd sockets[SOCKETS_MAX];
    uint32_t socket_count;
    const struct fetch *client;
    const atomic_bool *cancel;
    const struct env_resolve *request;
    uint32_t pending; /* queries without a result */
    int srv_status;
    struct ares_srv_reply *srv;
};

struct host_query {
    struct lookup *lookup;
    const char *name;
    uint16_t port;
    int status;
};

static int ares_code(int status)
{
    switch (status) {
    case ARES_SUCCESS:
        return 0;
    case ARES_ENOMEM:
        return ERR_NOMEM;
    case ARES_ETIMEOUT:
        return ERR_TIMEOUT;
    case ARES_ECANCELLED:
    case ARES_EDESTRUCTION:
        return ERR_CANCELED;
    case ARES_ENOTFOUND:
    case ARES_ENODATA:
        return ERR_NOT_FOUND;
    default:
        return ERR_UNREACHABLE;
    }
}

/* c-ares reports which events of a socket it waits for; none: the socket is closed. If the table is
 * full, the request of that socket times out. */
static void socket_changed(void *ctx, ares_socket_t fd, int readable, int writable)
{
    struct lookup *l = ctx;
    uint32_t i = 0;

    while (i < l->socket_count && l->sockets[i].fd != fd)
        i++;
    if (!readable && !writable) {
        if (i < l->socket_count)
            l->sockets[i] = l->sockets[--l->socket_count];
    } else if (i < SOCKETS_MAX) {
        l->socket_count += i == l->socket_count;
        l->sockets[i] = (struct pollfd){
            .fd = fd, .events = (short)((readable ? POLLIN : 0) | (writable ? POLLOUT : 0))};
    }
}

/* Waits for all replies. select() would not accept descriptors above 1023. */
static void lookup_wait(struct lookup *l)
{
    while (l->pending > 0) {
        ares_socket_t readable = ARES_SOCKET_BAD, writable = ARES_SOCKET_BAD;
        struct timeval most = {0, FETCH_CANCEL_CHECK_MS * 1000}, soon;
        if (fetch_is_canceled(l->client, l->cancel)) {
            ares_cancel(l->channel);
            continue;
        }
        int wait_ms = (int)(ares_timeout(l->channel, &most, &soon)->tv_usec + 999) / 1000;
        bool ready = poll(l->sockets, l->socket_count, wait_ms) > 0;
        for (uint32_t i = 0; ready && i < l->socket_count; i++) {
            if (l->sockets[i].revents & ~POLLOUT)
                readable = l->sockets[i].fd;
            if (l->sockets[i].revents & POLLOUT)
                writable = l->sockets[i].fd;
        }
        ares_process_fd(l->channel, readable, writable); /* also handles timeouts */
    }
}

static int failure_of(int status, const char *name, struct err_text *why)
{
    const int rc = ares_code(status);

    return rc == 0 ? 0 : err_set(why, rc, "lookup %s: %s", name, ares_strerror(status));
}

/* Replaces the channel. searches: short names are completed with the domains of the system. */
static int channel_open(struct lookup *l, bool searches, struct err_text *why)
{
    const char *servers = l->request->servers;
    struct ares_options options = {.flags = ARES_FLAG_EDNS,
                                   .ednspsz = EDNS_BYTES,
                                   .timeout = TRY_MS,
                                   .tries = TRIES,
                                   .sock_state_cb = socket_changed,
                                   .sock_state_cb_data = l};
    const int given = ARES_OPT_FLAGS | ARES_OPT_EDNSPSZ | ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES |
                      ARES_OPT_SOCK_STATE_CB | (searches ? 0 : ARES_OPT_DOMAINS);

    if (l->channel)
        ares_destroy(l->channel);
    l->channel = NULL;
    int status = ares_init_options(&l->channel, &options, given);
    if (status != ARES_SUCCESS)
        return err_set(why, ERR_NOMEM, "DNS: %s", ares_strerror(status));
    if (servers[0] != '\0')
        status = ares_set_servers_ports_csv(l->channel, servers);
    if (status != ARES_SUCCESS)
        return err_set(why, ERR_INVALID, "DNS servers %s: %s", servers, ares_strerror(status));
    return 0;
}

/* ---- A and AAAA ------------------------------------------------------------------------------ */

static void addr_report(const struct host_query *q, int family, const void *addr)
{
    const struct env_resolve *r = q->lookup->request;
    char host[INET6_ADDRSTRLEN], text[sizeof(host) + sizeof("[]:65535")];

    if (!inet_ntop(family, addr, host, sizeof(host)))
        return;
    (void)snprintf(text, sizeof(text), family == AF_INET6 ? "[%s]:%u" : "%s:%u", host,
                   (unsigned)q->port);
    r->found(r->ctx, text);
}

static void host_found(void *ctx, int status, int timeouts, struct ares_addrinfo *found)
{
    struct host_query *q = ctx;
    (void)timeouts;
    q->status = status == ARES_SUCCESS && !(found && found->nodes) ? ARES_ENODATA : status;
    q->lookup->pending--;
    for (const struct ares_addrinfo_node *n = found ? found->nodes : NULL; n; n = n->ai_next) {
        if (n->ai_family == AF_INET)
            addr_report(q, AF_INET, &((const struct sockaddr_in *)(void *)n->ai_addr)->sin_addr);
        else if (n->ai_family == AF_INET6)
            addr_report(q, AF_INET6, &((const struct sockaddr_in6 *)(void *)n->ai_addr)->sin6_addr);
    }
    if (found)
        ares_freeaddrinfo(found);
}

static void host_ask(struct host_query *q)
{
    const struct ares_addrinfo_hints hints = {.ai_family = AF_UNSPEC, .ai_flags = ARES_AI_NOSORT};

    q->lookup->pending++;
    ares_getaddrinfo(q->lookup->channel, q->name, NULL, &hints, host_found, q);
}

static int host_resolve(struct lookup *l, struct err_text *why)
{
    struct host_query q = {.lookup = l, .name = l->request->name, .port = l->request->port};

    host_ask(&q);
    lookup_wait(l);
    return failure_of(q.status, q.name, why);
}

/* ---- SRV (RFC 2782) -------------------------------------------------------------------------- */

/* The target "." says that there is no such service. */
static bool has_target(const struct ares_srv_reply *r)
{
    return r->host[0] != '\0' && strcmp(r->host, ".") != 0;
}

/* Asks for all targets at once, so that those without a reply delay the others only once. */
static int targets_resolve(struct lookup *l, size_t count, struct err_text *why)
{
    struct host_query *queries = mem_zalloc(mem_array_bytes(count, sizeof(*queries))), *q = queries;
    struct err_text reason;

    if (!queries)
        return err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    for (const struct ares_srv_reply *r = l->srv; r; r = r->next) {
        if (!has_target(r))
            continue;
        *q = (struct host_query){.lookup = l, .name = r->host, .port = r->port};
        host_ask(q++);
    }
    lookup_wait(l);
    for (q = queries; q < queries + count; q++)
        if (failure_of(q->status, q->name, &reason) != 0)
            l->request->unresolved(l->request->ctx, reason.text);
    mem_free(queries);
    if (fetch_is_canceled(l->client, l->cancel))
        return failure_of(ARES_ECANCELLED, l->request->name, why);
    return 0;
}

static void srv_found(void *ctx, int status, int timeouts, unsigned char *bytes, int len)
{
    struct lookup *l = ctx;
    (void)timeouts;
    l->pending--;
    l->srv_status = status == ARES_SUCCESS ? ares_parse_srv_reply(bytes, len, &l->srv) : status;
}

static int srv_resolve(struct lookup *l, struct err_text *why)
{
    const char *name = l->request->name;
    size_t count = 0;

    l->pending++;
    ares_search(l->channel, name, DNS_CLASS_IN, DNS_TYPE_SRV, srv_found, l);
    lookup_wait(l);
    if (l->srv_status != ARES_SUCCESS)
        return failure_of(l->srv_status, name, why);
    for (const struct ares_srv_reply *r = l->srv; r; r = r->next)
        count += has_target(r);
    if (count == 0)
        return err_set(why, ERR_NOT_FOUND, "lookup %s: no record has a target", name);
    const int rc = channel_open(l, false, why); /* a target is a complete name */
    return rc ? rc : targets_resolve(l, count, why);
}

static void lookup_fini(struct lookup *l)
{
    ares_free_data(l->srv);
    if (l->channel)
        ares_destroy(l->channel);
}

int fetch_resolve(struct fetch *client, const struct env_resolve *r, const atomic_bool *cancel,
                  struct err_text *why)
{
    [[gnu::cleanup(lookup_fini)]] struct lookup l = {
        .client = client, .cancel = cancel, .request = r};

    int rc = fetch_libraries_start(client, why);
    if (rc == 0)
        rc = channel_open(&l, true, why);
    if (rc)
        return rc;
    return r->srv ? srv_resolve(&l, why) : host_resolve(&l, why);
}
