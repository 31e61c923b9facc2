/* capture_endpoint.c — delivers one envelope of changes to a URL or to stdout
 * (reference/changes.md, "The webhook").
 * It runs in one job at a time. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <rq/capture.h>
#include <sys/socket.h>

#include <rq/env_fetch.h>
#include <rq/limits.h>
#include <rq/util/mask.h>
#include <stdio.h>
#include <strings.h>

static int stdout_post(void *ctx, [[maybe_unused]] uint64_t cluster_id, struct slice body,
                       const atomic_bool *cancel, struct err_text *why)
{
    const struct capture *c = ctx;
    int rc = env_stdout_write(c->env, body, cancel, why);

    return rc ? rc : env_stdout_write(c->env, slice_str("\n"), cancel, why);
}

static int http_post(void *ctx, uint64_t cluster_id, struct slice body, const atomic_bool *cancel,
                     struct err_text *why)
{
    const struct capture *c = ctx;
    char cluster[17];

    (void)snprintf(cluster, sizeof(cluster), "%016llx", (unsigned long long)cluster_id);
    const struct env_fetch_header headers[] = {{"Content-Type", "application/json"},
                                               {"X-Rqlite-Cluster", cluster}};
    struct env_fetch f = {
        .method = "POST",
        .url = c->endpoint,
        .headers = headers,
        .header_count = sizeof(headers) / sizeof(headers[0]),
        .body.head = body,
        .tls = {.ca_file = c->ca_file,
                .cert_file = c->cert_file,
                .key_file = c->key_file,
                .server_name = c->server_name,
                .no_verify = c->insecure},
        .timeout_ms = c->timeout_ns / ENV_MS_NS,
        .follows_redirects = true,
        .keeps_connection = true,
    };

    if (env_fetch(c->env, &f, cancel, why) != 0)
        return ERR_UNREACHABLE;
    if (f.status == 200 || f.status == 202)
        return 0;
    if (f.status / 100 == 3)
        return err_set(why, ERR_REFUSED,
                       "status %d; only the redirects 307 and 308 are followed: configure the URL "
                       "that receives the changes, and its credentials",
                       f.status);
    return err_set(why, ERR_REFUSED, "status %d; only 200 and 202 are a success", f.status);
}

/* ---- checks at the start --------------------------------------------------------------------- */

/* Returns the length of the host name or of the IPv6 address in brackets that text begins with. */
static size_t host_len(const char *text)
{
    if (text[0] != '[')
        return strcspn(text, " \r\n\t/:#?!@{}[]\\$'\"^`*<>=;,+&()");
    char address[INET6_ADDRSTRLEN + 1];
    struct in6_addr parsed;
    size_t len = strcspn(text, "]/");
    (void)snprintf(address, sizeof(address), "%.*s", (int)strcspn(text + 1, "]%"), text + 1);
    return text[len] == ']' && inet_pton(AF_INET6, address, &parsed) == 1 ? len + 1 : 0;
}

/* host: the rest of a URL, from its host on. */
static bool host_port_is_valid(const char *host)
{
    const char *rest = host + host_len(host);
    unsigned port = 0;

    if (rest == host)
        return false;
    if (*rest == ':')
        for (rest++; *rest >= '0' && *rest <= '9' && port <= UINT16_MAX; rest++)
            port = port * 10 + (unsigned)(*rest - '0');
    return port <= UINT16_MAX && strcspn(rest, "/?#") == 0;
}

static bool url_is_valid(const char *url)
{
    const char *authority = strstr(url, "://") + 3;
    const char *at = memchr(authority, '@', strcspn(authority, "/?#"));

    for (const char *p = url; *p != '\0'; p++)
        if ((uint8_t)*p <= ' ' || *p == 0x7f)
            return false;
    return host_port_is_valid(at ? at + 1 : authority);
}

/* The files are read again for each connection. */
static int tls_check(const struct capture *c, struct err_text *why)
{
    const char *files[] = {c->ca_file, c->cert_file, c->key_file};
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < sizeof(files) / sizeof(files[0]); i++) {
        struct buf text;
        buf_init(&text, LIMIT_PEM_BYTES);
        rc = files[i] ? env_file_load(c->env, files[i], &text, why) : 0;
        buf_fini(&text);
    }
    if (rc == 0 && c->server_name && host_len(c->server_name) != strlen(c->server_name))
        return err_set(why, ERR_INVALID, "server_name is not a host name");
    return rc;
}

int capture_endpoint_open(struct capture *c, struct err_text *why)
{
    if (strncasecmp(c->endpoint, "https://", 8) == 0 ||
        strncasecmp(c->endpoint, "http://", 7) == 0) {
        if (!url_is_valid(c->endpoint))
            return err_set(why, ERR_INVALID, "endpoint is not a valid URL");
        c->config.post = http_post;
        c->config.sink_name = mask_url(c->endpoint, c->masked_url, sizeof(c->masked_url));
        return tls_check(c, why);
    }
    if (strcasecmp(c->endpoint, "stdout") == 0)
        c->config.post = stdout_post;
    else if (strcasecmp(c->endpoint, "stream") != 0)
        return err_set(why, ERR_INVALID, "cdc: unsupported scheme \"%.*s\"",
                       (int)strcspn(c->endpoint, ":"), c->endpoint);
    c->config.sink_name = c->config.post ? "stdout" : "stream";
    return 0;
}
