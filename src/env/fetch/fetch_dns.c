/* fetch_dns.c — resolves names with c-ares: hosts file and DNS; A, AAAA and SRV. */
#include "fetch_int.h"

#include <ares.h>
#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>

enum { TRIES = 2, TRY_MS = 1500, SOCKETS_MAX = 32 };
enum { DNS_CLASS_IN = 1, DNS_TYPE_SRV = 33 }; /* RFC 1035 §3.2.4, RFC 2782 */

struct lookup {
    ares_channel channel;
    struct pollfd sockets[SOCKETS_MAX];
    uint32_t socket_count;
    const struct fetch *client;
    const atomic_bool *cancel;
    int status; /* of the last request */
    bool over;
    const struct env_resolve *request;
    uint16_t port;
    struct ares_srv_reply *srv;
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

/* Waits for the reply. select() would not accept descriptors above 1023. */
static void lookup_wait(struct lookup *l)
{
    while (!l->over) {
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

static void addr_report(const struct lookup *l, int family, const void *addr)
{
    char host[INET6_ADDRSTRLEN], text[sizeof(host) + sizeof("[]:65535")];
    if (!inet_ntop(family, addr, host, sizeof(host)))
        return;
    (void)snprintf(text, sizeof(text), family == AF_INET6 ? "[%s]:%u" : "%s:%u", host,
                   (unsigned)l->port);
    l->request->found(l->request->ctx, text);
}

static void host_found(void *ctx, int status, int timeouts, struct ares_addrinfo *found)
{
    struct lookup *l = ctx;
    (void)timeouts;
    l->status = status;
    l->over = true;
    for (const struct ares_addrinfo_node *n = found ? found->nodes : NULL; n; n = n->ai_next) {
        if (n->ai_family == AF_INET)
            addr_report(l, AF_INET, &((const struct sockaddr_in *)(void *)n->ai_addr)->sin_addr);
        else if (n->ai_family == AF_INET6)
            addr_report(l, AF_INET6, &((const struct sockaddr_in6 *)(void *)n->ai_addr)->sin6_addr);
    }
    if (found)
        ares_freeaddrinfo(found);
}

static int host_resolve(struct lookup *l, const char *name, uint16_t port, struct err_text *why)
{
    const struct ares_addrinfo_hints hints = {.ai_family = AF_UNSPEC, .ai_flags = ARES_AI_NOSORT};
    l->over = false;
    l->port = port;
    ares_getaddrinfo(l->channel, name, NULL, &hints, host_found, l);
    lookup_wait(l);
    int rc = ares_code(l->status);
    return rc == 0 ? 0 : err_set(why, rc, "lookup %s: %s", name, ares_strerror(l->status));
}

static void srv_found(void *ctx, int status, int timeouts, unsigned char *bytes, int len)
{
    struct lookup *l = ctx;
    (void)timeouts;
    l->over = true;
    l->status = status == ARES_SUCCESS ? ares_parse_srv_reply(bytes, len, &l->srv) : status;
}

static int srv_resolve(struct lookup *l, const char *name, struct err_text *why)
{
    ares_search(l->channel, name, DNS_CLASS_IN, DNS_TYPE_SRV, srv_found, l);
    lookup_wait(l);
    int rc = ares_code(l->status);
    if (rc != 0)
        return err_set(why, rc, "lookup %s: %s", name, ares_strerror(l->status));
    for (const struct ares_srv_reply *r = l->srv; r && rc == 0; r = r->next)
        rc = host_resolve(l, r->host, r->port, why);
    ares_free_data(l->srv);
    l->srv = NULL;
    return rc;
}

int fetch_resolve(struct fetch *client, const struct env_resolve *r, const atomic_bool *cancel,
                  struct err_text *why)
{
    struct lookup l = {.client = client, .cancel = cancel, .request = r};
    struct ares_options options = {.timeout = TRY_MS,
                                   .tries = TRIES,
                                   .sock_state_cb = socket_changed,
                                   .sock_state_cb_data = &l};
    int rc = fetch_libraries_start(client, why);
    if (rc)
        return rc;
    int status = ares_init_options(&l.channel, &options,
                                   ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_SOCK_STATE_CB);
    if (status != ARES_SUCCESS)
        return err_set(why, ERR_NOMEM, "DNS: %s", ares_strerror(status));
    if (r->servers[0] != '\0')
        status = ares_set_servers_ports_csv(l.channel, r->servers);
    if (status != ARES_SUCCESS)
        rc = err_set(why, ERR_INVALID, "DNS servers %s: %s", r->servers, ares_strerror(status));
    else
        rc = r->srv ? srv_resolve(&l, r->name, why) : host_resolve(&l, r->name, r->port, why);
    ares_destroy(l.channel);
    return rc;
}
