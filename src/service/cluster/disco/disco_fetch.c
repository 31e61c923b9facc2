/* disco_fetch.c — the requests of discovery, with their limits: HTTP and DNS. Runs in jobs. */
#include "disco_int.h"

#include <rq/http.h>
#include <rq/util/clamp.h>
#include <rq/util/mask.h>
#include <rq/util/text.h>

enum { TOTAL_MS = 5000, CONNECT_MS = 3000 };
enum { AUTHORITIES_BYTES_MAX = 8 * 1024 * 1024, PATH_BYTES = 2 * DISCO_TEXT_MAX };

/* ---- HTTP ------------------------------------------------------------------------------------ */

struct authorities {
    const struct disco_settings *settings;
    struct buf *pem;
};

/* An entry that cannot be read is left out: Kubernetes puts directories beside the files of a secret. */
static bool authority_add(void *ctx, const char *name, const struct env_file_facts *facts)
{
    const struct authorities *a = ctx;
    char path[PATH_BYTES];
    struct err_text unused;

    (void)snprintf(path, sizeof(path), "%s/%s", a->settings->tls.ca_path, name);
    if (facts->kind != ENV_KIND_DIRECTORY &&
        env_file_load(a->settings->env, path, a->pem, &unused) == 0)
        (void)buf_append_byte(a->pem, '\n');
    return !a->pem->failed;
}

/* As in Consul's client, the first of ca_file, ca_pem and ca_path replaces the authorities of the system.
 * The files of ca_path can have any names, so OpenSSL would not find them. storage: for their content. */
static int authorities_set(const struct disco_settings *s, struct env_fetch_tls *out,
                           struct buf *storage, struct err_text *why)
{
    const struct disco_tls *t = &s->tls;

    if (t->ca_file && t->ca_file[0] != '\0') {
        out->ca_file = t->ca_file;
    } else if (buf_len(&t->ca_pem) > 0) {
        out->ca_pem = buf_slice(&t->ca_pem);
    } else if (t->ca_path && t->ca_path[0] != '\0') {
        const int rc =
            env_dir_scan(s->env, t->ca_path, authority_add, &(struct authorities){s, storage});
        if (rc != 0 || storage->failed || buf_len(storage) == 0)
            return err_set(why, ERR_PERMISSION, "no certificates can be read from ca_path %s",
                           t->ca_path);
        out->ca_pem = buf_slice(storage);
    }
    return 0;
}

/* tls_config.address may have a port, which is no part of the name. dst: DISCO_TEXT_MAX bytes. */
static const char *server_name_of(const struct disco_tls *t, char *dst)
{
    struct slice host, port;

    if (!t->server_name || http_host_port_split(slice_str(t->server_name), &host, &port) != 0)
        return t->server_name;
    (void)text_copy(dst, DISCO_TEXT_MAX, host);
    return dst;
}

int disco_fetch(const struct disco_settings *s, const atomic_bool *abort, struct disco_exchange *x,
                struct err_text *why)
{
    const struct disco_tls *t = &s->tls;
    const bool has_tls = strncmp(x->url, "https", 5) == 0;
    const uint64_t connect_ms = s->dial_timeout_ms > 0 ? s->dial_timeout_ms : CONNECT_MS;
    [[gnu::cleanup(buf_fini)]] struct buf authorities;
    char server_name[DISCO_TEXT_MAX];
    struct err_text reason;
    struct env_fetch f = {
        .method = x->method,
        .url = x->url,
        .headers = x->headers,
        .header_count = x->header_count,
        .user = x->user,
        .password = x->password,
        .body.head = buf_slice(&x->body),
        .tls = {.cert_file = t->cert_file,
                .key_file = t->key_file,
                .cert_pem = buf_slice(&t->cert_pem),
                .key_pem = buf_slice(&t->key_pem),
                .server_name = has_tls ? server_name_of(t, server_name) : NULL,
                .no_verify = t->no_verify},
        .timeout_ms = TOTAL_MS - CONNECT_MS + max_u64(connect_ms, CONNECT_MS),
        .connect_ms = connect_ms,
        .answer = &x->answer,
    };

    buf_init(&authorities, AUTHORITIES_BYTES_MAX);
    int rc = has_tls ? authorities_set(s, &f.tls, &authorities, &reason) : 0;
    if (rc == 0)
        rc = env_fetch(s->env, &f, abort, &reason);
    x->status = rc ? 0 : f.status;
    if (rc == 0)
        return 0;
    char masked[sizeof(x->url)];
    const char *url = strchr(x->url, '@') ? mask_url(x->url, masked, sizeof(masked)) : x->url;
    return err_set(why, rc, "%s %s: %s", x->method, url, reason.text);
}

/* ---- DNS ------------------------------------------------------------------------------------- */

static void missing_add(void *ctx, const char *why)
{
    struct disco_addrs *a = ctx;

    a->missing_count++;
    (void)err_set(&a->missing_why, 0, "%s", why);
}

/* Keeps the list sorted and without duplicates. */
static void addr_add(void *ctx, const char *addr)
{
    struct disco_addrs *a = ctx;
    uint32_t at = 0;

    while (at < a->count && strcmp(a->at[at], addr) < 0)
        at++;
    if (at < a->count && strcmp(a->at[at], addr) == 0)
        return;
    if (a->count == DISCO_ADDRS_MAX) {
        static_assert(DISCO_ADDRS_MAX == 64, "the text has this number");
        missing_add(a, "only 64 addresses are used: list only the voters under this name");
        return;
    }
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
                                  .unresolved = missing_add,
                                  .ctx = out};

    (void)snprintf(srv_name, sizeof(srv_name), "_%s._tcp.%s", s->service, s->name);
    out->count = out->missing_count = 0;
    const int rc = env_resolve(s->env, &r, abort, why);
    if (rc == 0 && out->count == 0 && out->missing_count > 0)
        return err_set(why, ERR_NOT_FOUND, "%s", out->missing_why.text);
    return rc;
}
