/* client.c — selects the node for each request, and tries the next one if it cannot be reached. */
#include "client.h"

#include "client_int.h"
#include "interrupt.h"
#include "reason.h"

#include <rq/util/mem.h>

#include <errno.h>
#include <time.h>

enum { REDIRECTS_MAX = 21, PEM_MAX = 1 << 20, AGAIN_MS = 1500 };

/* ---- start and stop -------------------------------------------------------------------------- */

/* Copies the elements of a list without surrounding spaces. Empty elements are skipped. */
static int hosts_split(struct client *c, const char *list)
{
    for (const char *at = list; *at != '\0';) {
        const char *end = at + strcspn(at, ",");
        const char *next = *end ? end + 1 : end;
        while (at < end && (*at == ' ' || *at == '\t'))
            at++;
        while (end > at && (end[-1] == ' ' || end[-1] == '\t'))
            end--;
        if (end > at) {
            char **longer = mem_realloc(c->hosts, (c->host_count + 1) * sizeof(*longer));
            if (!longer)
                return ERR_NOMEM;
            c->hosts = longer;
            char *host = mem_alloc((size_t)(end - at) + 1);
            if (!host)
                return ERR_NOMEM;
            memcpy(host, at, (size_t)(end - at));
            host[end - at] = '\0';
            c->hosts[c->host_count++] = host;
        }
        at = next;
    }
    return c->host_count > 0 ? 0 : ERR_INVALID;
}

/* A certificate file must be readable. Otherwise libcurl would only report that every node is
 * unreachable. */
static int pem_check(const char *path, const char *mark, struct err_text *why)
{
    static char text[PEM_MAX + 1];
    if (path[0] == '\0')
        return 0;
    FILE *f = fopen(path, "rb");
    if (!f) {
        char reason[REASON_MAX];
        return err_set(why, ERR_NOT_FOUND, "open %s: %s", path, reason_of(errno, reason));
    }
    size_t len = fread(text, 1, PEM_MAX, f);
    (void)fclose(f);
    text[len] = '\0';
    if (!strstr(text, mark))
        return err_set(why, ERR_INVALID,
                       "failed to load CA certificate(s) for verification in \"%s\"", path);
    return 0;
}

int client_create(struct client **out, const struct client_settings *s, struct err_text *why)
{
    struct client *c = mem_zalloc(sizeof(*c));
    int rc = ERR_NOMEM;

    if (!c || curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
        goto failed;
    c->settings = *s;
    c->curl = curl_easy_init();
    if (!c->curl)
        goto failed;
    if (strcmp(s->scheme, "http") != 0 && strcmp(s->scheme, "https") != 0) {
        rc = err_set(why, ERR_INVALID, "unsupported protocol %s: use http or https", s->scheme);
        goto out;
    }
    rc = pem_check(s->ca_cert, "-----BEGIN CERTIFICATE-----", why);
    if (rc != 0)
        goto out;
    rc = hosts_split(c, s->hosts);
    if (rc == ERR_INVALID)
        err_set(why, rc, "no host is given");
    if (rc != ERR_NOMEM)
        goto out;
failed:
    err_set(why, rc, "out of memory");
out:
    if (rc != 0) {
        client_destroy(c);
        return rc;
    }
    *out = c;
    return 0;
}

void client_destroy(struct client *c)
{
    if (!c)
        return;
    if (c->curl)
        curl_easy_cleanup(c->curl);
    for (size_t i = 0; i < c->host_count; i++)
        mem_free(c->hosts[i]);
    mem_free(c->hosts);
    mem_free(c);
    curl_global_cleanup();
}

const struct client_settings *client_settings_of(const struct client *c)
{
    return &c->settings;
}

void client_set_timeout(struct client *c, int64_t timeout_ms)
{
    c->settings.timeout_ms = timeout_ms;
}

const char *client_host(const struct client *c)
{
    return c->hosts[c->current];
}

const char *client_address(struct client *c)
{
    (void)snprintf(c->address, sizeof(c->address), "%s://%s", c->settings.scheme, client_host(c));
    return c->address;
}

int client_use(struct client *c, const char *host)
{
    size_t i = 0;

    while (i < c->host_count && strcmp(c->hosts[i], host) != 0)
        i++;
    if (i == c->host_count && (hosts_split(c, host) != 0 || i == c->host_count))
        return ERR_NOMEM;
    c->current = i;
    return 0;
}

/* ---- sending --------------------------------------------------------------------------------- */

static void log_line(const char *before, const char *text, const char *after)
{
    char stamp[32];
    const time_t now = time(NULL);
    struct tm parts;

    (void)strftime(stamp, sizeof(stamp), "%Y/%m/%d %H:%M:%S", localtime_r(&now, &parts));
    (void)fprintf(stderr, "[client] %s %s%s%s\n", stamp, before, text, after);
}

static void pause_ms(int ms)
{
    const struct timespec t = {ms / 1000, ms % 1000 * 1000000L};
    (void)nanosleep(&t, NULL); /* Ctrl-C ends the pause and then the request */
}

static int url_build(const struct client *c, const char *address, const char *path, struct buf *url)
{
    struct slice prefix = slice_str(c->settings.prefix);
    while (prefix.len > 0 && prefix.data[0] == '/')
        prefix = slice_of(prefix.data + 1, prefix.len - 1);
    while (prefix.len > 0 && prefix.data[prefix.len - 1] == '/')
        prefix.len--;
    buf_reset(url, 4096);
    (void)buf_append_str(url, address);
    (void)buf_append_byte(url, '/');
    (void)buf_append_slice(url, prefix);
    (void)buf_append_str(url, prefix.len ? "/" : "");
    (void)buf_append_str(url, path);
    return buf_append_byte(url, '\0');
}

/* Sends a request to one node and follows its redirects. Returns the result of client_exchange;
 * ERR_UNREACHABLE: try the next node. */
static int ask_node(struct client *c, const struct client_request *r, const char *address,
                    struct client_reply *reply, struct err_text *why)
{
    struct buf url, location;
    int rc;

    buf_init(&url, 1 << 20);
    buf_init(&location, 1 << 16);
    rc = url_build(c, address, r->path, &url);
    for (int redirects = 0; rc == 0; redirects++) {
        buf_reset(&location, 1 << 16);
        rc = client_exchange(c, r, (const char *)buf_slice(&url).data, reply, &location, why);
        if (rc != 0 || reply->status != 301 || buf_len(&location) == 0)
            break;
        if (redirects == REDIRECTS_MAX) {
            log_line("too many redirects from host: '", client_host(c), "'");
            rc = err_set(why, ERR_UNREACHABLE, "too many redirects from %s", address);
            break;
        }
        buf_reset(&url, 1 << 16);
        rc = buf_append_slice(&url, buf_slice(&location));
        rc = rc != 0 ? rc : buf_append_byte(&url, '\0');
    }
    buf_fini(&url);
    buf_fini(&location);
    return rc;
}

/* Returns true if a request that got no response may be sent again. */
static bool is_repeatable(const struct client_request *r)
{
    return !r->download && (!r->once || r->key);
}

int client_send(struct client *c, const struct client_request *r, struct client_reply *reply,
                struct err_text *why)
{
    /* A single node may be restarting, so there are two attempts. */
    size_t tries = c->host_count + (c->host_count == 1 && r->key ? 1 : 0);
    struct err_text lost = {""};

    if (r->address)
        return ask_node(c, r, r->address, reply, why);
    for (size_t tried = 0; tried < tries; tried++) {
        if (tried > 0 && c->host_count == 1)
            pause_ms(AGAIN_MS);
        int rc = ask_node(c, r, client_address(c), reply, why);
        if (rc == ERR_RESET)
            lost = *why;
        if (rc != ERR_UNREACHABLE && (rc != ERR_RESET || !is_repeatable(r)))
            return rc;
        log_line("", why->text, "");
        if (c->host_count > 1)
            log_line("host '", client_host(c),
                     "' is unavailable, retrying with the next available host");
        c->current = (c->current + 1) % c->host_count;
    }
    if (c->host_count > 1)
        log_line("none of the available hosts are responsive", "", "");
    if (r->once && lost.text[0])
        return err_set(why, ERR_RESET, "%s", lost.text);
    return err_set(why, ERR_UNREACHABLE, "no host available to perform the request");
}
