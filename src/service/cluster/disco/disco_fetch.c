/* disco_fetch.c — the requests of discovery, with their limits: HTTP and DNS. Runs in jobs. */
#include "disco_int.h"

enum { TOTAL_MS = 5000, CONNECT_MS = 3000 };

int disco_fetch(const struct disco_settings *s, const atomic_bool *abort, struct disco_exchange *x,
                struct err_text *why)
{
    const struct disco_tls *t = &s->tls;
    struct err_text reason;
    struct env_fetch f = {
        .method = x->method,
        .url = x->url,
        .headers = x->headers,
        .header_count = x->header_count,
        .user = x->user,
        .password = x->password,
        .body.head = buf_slice(&x->body),
        .tls = {.ca_file = t->ca_file,
                .ca_dir = t->ca_path,
                .system_ca_dir = true,
                .cert_file = t->cert_file,
                .key_file = t->key_file,
                .ca_pem = buf_slice(&t->ca_pem),
                .cert_pem = buf_slice(&t->cert_pem),
                .key_pem = buf_slice(&t->key_pem),
                .server_name = strncmp(x->url, "https", 5) == 0 ? t->server_name : NULL,
                .no_verify = t->no_verify},
        .timeout_ms = TOTAL_MS,
        .connect_ms = s->dial_timeout_ms > 0 && s->dial_timeout_ms < TOTAL_MS ? s->dial_timeout_ms
                                                                              : CONNECT_MS,
        .answer = &x->answer,
    };
    int rc = env_fetch(s->env, &f, abort, &reason);
    x->status = rc ? 0 : f.status;
    return rc ? err_set(why, rc, "%s %s: %s", x->method, x->url, reason.text) : 0;
}

/* Keeps the list sorted and without duplicates. */
static void addr_add(void *ctx, const char *addr)
{
    struct disco_addrs *a = ctx;
    uint32_t at = 0;

    while (at < a->count && strcmp(a->at[at], addr) < 0)
        at++;
    if (a->count == DISCO_ADDRS_MAX || (at < a->count && strcmp(a->at[at], addr) == 0))
        return;
    memmove(a->at + at + 1, a->at + at, (a->count++ - at) * sizeof(a->at[0]));
    (void)snprintf(a->at[at], sizeof(a->at[at]), "%s", addr);
}

int disco_resolve(const struct disco_settings *s, bool srv, const atomic_bool *abort,
                  struct disco_addrs *out, struct err_text *why)
{
    char srv_name[2 * DISCO_TEXT_MAX + 16];
    const struct env_resolve r = {.name = srv ? srv_name : s->name,
                                  .srv = srv,
                                  .port = s->port,
                                  .servers = s->servers,
                                  .found = addr_add,
                                  .ctx = out};

    (void)snprintf(srv_name, sizeof(srv_name), "_%s._tcp.%s", s->service, s->name);
    out->count = 0;
    return env_resolve(s->env, &r, abort, why);
}
