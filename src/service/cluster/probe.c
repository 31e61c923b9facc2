/* probe.c — sends "GET /status" without TLS to all addresses at the same time, and waits at most
 * two seconds. A Raft port does not reply or closes the connection; an HTTPS port replies to plain
 * HTTP with status 400. The first bytes of the reply decide.
 *
 * PROBE_RQLITE sends rqlite's request for the metadata of a node instead. Its reply is a u64 length
 * and a Protocol Buffers message that begins with field 1, the URL. */
#include "probe.h"

#include <rq/http_client.h>
#include <strings.h>

#include <rq/util/mem.h>

#include <string.h>

enum { PROBE_MS = 2000 };

struct probe {
    enum probe_kind kind;
    struct env_proc *proc;
    uint32_t count, waiting; /* lines; those without a reply */
    const char *found;
    bool has_result;
    struct probe_line {
        struct probe *probe;
        const char *addr;
        struct http_client *client;
    } lines[];
};

static void line_replied(void *ctx, const struct http_client_reply *reply)
{
    const struct probe_line *l = ctx;
    struct probe *p = l->probe;

    if (reply->rc == 0 && !p->found &&
        (p->kind == PROBE_HTTP ? memcmp(reply->body.data, "HTTP/", 5) == 0
                               : memcmp(reply->body.data + 2, "\0\0\0\0\0\0\n", 7) == 0))
        p->found = l->addr;
    p->has_result = --p->waiting == 0 || p->found;
    env_proc_wake(p->proc);
}

int probe_run(const struct search *s, struct watch *w, enum probe_kind kind,
              const char *const *addrs, uint32_t count, const char **found)
{
    static const char of_http[] = "GET /status HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n";
    static const uint8_t of_rqlite[] = {2, 2, 0, 0, 0, 0, 0, 0, 0, 0x08, 1};
    struct probe *p = mem_zalloc(sizeof(*p) + mem_array_bytes(count, sizeof(p->lines[0])));

    *found = NULL;
    if (!p)
        return ERR_NOMEM;
    *p = (struct probe){.kind = kind, .proc = s->proc};
    for (uint32_t i = 0; i < count; i++) {
        const struct http_client_target target = {.env = s->env,
                                                  .net = s->env,
                                                  .address = addrs[i],
                                                  .timeout_ns = PROBE_MS * ENV_MS_NS,
                                                  .peeks = true};
        struct probe_line *l = &p->lines[p->count];
        *l = (struct probe_line){.probe = p, .addr = addrs[i]};
        if (cluster_address_is_url(l->addr) ||
            !(l->client = http_client_create(&target, line_replied, l)))
            continue;
        http_client_send(l->client, kind == PROBE_HTTP ? slice_str(of_http)
                                                       : slice_of(of_rqlite, sizeof(of_rqlite)));
        p->waiting = ++p->count;
    }
    const int rc = p->count > 0 ? search_await(s, w, &p->has_result) : 0;
    *found = p->found;
    for (uint32_t i = 0; i < p->count; i++)
        http_client_close(p->lines[i].client, NULL);
    mem_free(p);
    return rc;
}

bool cluster_address_is_url(const char *address)
{
    return strncasecmp(address, "http://", 7) == 0 || strncasecmp(address, "https://", 8) == 0;
}
