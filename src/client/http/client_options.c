/* client_options.c — parses the URLs and options of a database. No error text repeats a URL, because
 * it may contain a password. */
#include "client_http_int.h"

#include <rq/util/base64.h>
#include <rq/util/hex.h>
#include <stdio.h>
#include <stdlib.h>

static struct {
    const char *name;
    char *saved; /* NULL: none */
} variables[] = {{.name = "RQLITE_DATABASES"},      {.name = "RQLITE_DIRECTORIES"},
                 {.name = "RQLITE_USER"},           {.name = "RQLITE_CA_CERT"},
                 {.name = "RQLITE_CACHE_MB"},       {.name = "RQLITE_STALENESS"},
                 {.name = "RQLITE_TIMEOUT"},        {.name = "RQLITE_CLUSTER"},
                 {.name = "RQLITE_KNOWN_CLUSTERS"}, {.name = CLIENT_HTTP_TOKEN_VARIABLE}};

/* The values are copied, because some servers overwrite the strings of their environment to change
 * the title of their process. */
void client_http_variables_save(void)
{
    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]); i++) {
        const char *value = getenv(variables[i].name);
        variables[i].saved = value ? strdup(value) : NULL;
    }
}

const char *client_http_variable(const char *name)
{
    const char *value = getenv(name);

    for (size_t i = 0; !value && i < sizeof(variables) / sizeof(variables[0]); i++)
        if (strcmp(name, variables[i].name) == 0)
            value = variables[i].saved;
    return value;
}

static const char *option(const char *given, const char *variable, const char *otherwise)
{
    const char *value = given ? given : client_http_variable(variable);

    return value && value[0] ? value : otherwise;
}

/* Returns false if the text is too long, or has a space or a control character. */
static bool url_part_copy(char *dst, size_t cap, struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] <= ' ' || i + 1 == cap)
            return false;
    (void)snprintf(dst, cap, "%.*s", (int)text.len, (const char *)text.data);
    return true;
}

static int credentials_set(struct client_options *out, struct slice text, struct err_text *why)
{
    struct buf encoded;

    buf_init(&encoded, CLIENT_PATH_MAX);
    const bool valid = memchr(text.data, ':', text.len) && base64_append(&encoded, text) == 0;
    if (valid)
        (void)snprintf(out->authorization, sizeof(out->authorization),
                       "Authorization: Basic %.*s\r\n", (int)buf_len(&encoded),
                       (const char *)encoded.data);
    buf_wipe(&encoded);
    return valid ? 0 : err_set(why, ERR_INVALID, "the user must have the form NAME:PASSWORD");
}

static int url_credentials_set(struct client_options *out, struct slice text, struct err_text *why)
{
    struct slice decoded, bad;
    struct arena arena;

    arena_init(&arena, 64 * 1024);
    int rc = http_percent_decode(text, false, &arena, &decoded, &bad)
                 ? err_set(why, ERR_INVALID, "write %% in the password of a URL as %%25")
                 : credentials_set(out, decoded, why);
    arena_fini(&arena);
    return rc;
}

/* http[s]://[user:password@]host[:port][/prefix] */
static int node_parse(struct slice url, struct client_options *out, struct err_text *why)
{
    struct client_node *n = &out->nodes[out->config.node_count++];
    const char *text = (const char *)url.data, *end = text + url.len;
    struct slice host, port;

    n->tls = strncmp(text, "https://", 8) == 0;
    if (!n->tls && strncmp(text, "http://", 7) != 0)
        return err_set(why, ERR_INVALID, "each URL must begin with http:// or https://");
    const char *start = text + strlen(n->tls ? "https://" : "http://");
    const char *path = start + strcspn(start, "/,");
    const char *at = path; /* moves back to the host, which follows the last @ */
    while (at > start && at[-1] != '@')
        at--;
    const struct slice authority = slice_of(at, (size_t)(path - at));
    if (http_host_port_split(authority, &host, &port)) { /* there is no port */
        const bool bracketed = authority.len > 2 && *at == '[';
        host = slice_of(at + bracketed, authority.len - 2 * (size_t)bracketed);
        port = slice_str(n->tls ? "443" : "80");
    }
    if (end > path && end[-1] == '/')
        end--;
    const bool parts_fit =
        host.len > 0 && url_part_copy(n->authority, sizeof(n->authority), authority) &&
        url_part_copy(n->host, sizeof(n->host), host) &&
        url_part_copy(n->port, sizeof(n->port), port) &&
        url_part_copy(n->prefix, sizeof(n->prefix), slice_of(path, (size_t)(end - path)));
    const bool port_is_number = n->port[strspn(n->port, "0123456789")] == '\0';
    if (!parts_fit || !port_is_number || strpbrk(n->prefix, "?#@"))
        return err_set(why, ERR_INVALID, "a URL must have the form http://HOST:PORT");
    (void)snprintf(n->url, sizeof(n->url), "%.*s%.*s", (int)(start - text), text, (int)(end - at),
                   at);
    return at > start ? url_credentials_set(out, slice_of(start, (size_t)(at - 1 - start)), why)
                      : 0;
}

/* Returns the end of the prefix that names a database; "": none. */
static const char *database_of(const struct client_node *n)
{
    const char *part = strstr(n->prefix, "/databases/");

    return part ? part : "";
}

/* urls: with commas between them. */
static int nodes_parse(const char *urls, struct client_options *out, struct err_text *why)
{
    for (const char *url = urls; url;) {
        if (out->config.node_count == CLIENT_NODES_MAX)
            return err_set(why, ERR_INVALID, "at most %d URLs are possible", CLIENT_NODES_MAX);
        const size_t len = strcspn(url, ",");
        const int rc = node_parse(slice_of(url, len), out, why);
        if (rc)
            return rc;
        url = url[len] == ',' ? url + len + 1 : NULL;
    }
    /* A failover must not continue in another database. */
    for (uint32_t i = 1; i < out->config.node_count; i++)
        if (strcmp(database_of(&out->nodes[i]), database_of(&out->nodes[0])) != 0)
            return err_set(why, ERR_INVALID, "all URLs must end with the same /databases/NAME");
    return 0;
}

static uint32_t tls_count(const struct client_options *o)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < o->config.node_count; i++)
        count += o->nodes[i].tls;
    return count;
}

static int duration_parse(const char *name, const char *text, uint64_t *out, struct err_text *why)
{
    int64_t ns;

    if (http_duration_parse(slice_str(text), &ns) || ns < 0)
        return err_set(why, ERR_INVALID, "%s must be a duration such as 500ms or 30s", name);
    *out = (uint64_t)ns;
    return 0;
}

int client_options_parse(const struct client_http_options *o, struct client_options *out,
                         struct err_text *why)
{
    const char *user = option(o->user, "RQLITE_USER", NULL);
    const char *ca_cert = option(o->ca_cert, "RQLITE_CA_CERT", "");
    const char *cluster = option(o->cluster, "RQLITE_CLUSTER", NULL);
    char *end;
    const unsigned long cache_mb = strtoul(option(o->cache_mb, "RQLITE_CACHE_MB", "32"), &end, 10);

    memset(out, 0, sizeof(*out));
    if (*end || cache_mb < 1 || cache_mb > 65536)
        return err_set(why, ERR_INVALID, "the size of the cache must be 1 to 65536 (MB)");
    out->config.host_id = o->host_id;
    out->config.cache_pages = (uint32_t)cache_mb * (1024 * 1024 / WIRE_PAGE_BYTES);
    if (snprintf(out->ca_cert, sizeof(out->ca_cert), "%s", ca_cert) >= CLIENT_PATH_MAX)
        return err_set(why, ERR_INVALID, "the path of the certificate is too long");
    if (cluster && (!hex_parse(slice_str(cluster), &out->cluster) || out->cluster == 0))
        return err_set(
            why, ERR_INVALID,
            "the cluster must be an ID as in /status?key=store.cluster_id, without the quotes");
    if (!hex_parse(slice_str(option(NULL, CLIENT_HTTP_TOKEN_VARIABLE, "0")), &out->token))
        return err_set(why, ERR_INVALID,
                       CLIENT_HTTP_TOKEN_VARIABLE " must be a hexadecimal number");
    if (!o->url)
        return err_set(why, ERR_INVALID, "add the parameter url=http://HOST:PORT to the file name");
    int rc = duration_parse("staleness", option(o->staleness, "RQLITE_STALENESS", "0s"),
                            &out->config.staleness_ns, why);
    if (rc == 0)
        rc = duration_parse("timeout", option(o->timeout, "RQLITE_TIMEOUT", "30s"),
                            &out->config.timeout_ns, why);
    if (rc == 0 && user)
        rc = credentials_set(out, slice_str(user), why);
    if (rc == 0)
        rc = nodes_parse(o->url, out, why);
    if (rc == 0 && o->ca_cert && o->ca_cert[0] && tls_count(out) == 0)
        return err_set(why, ERR_INVALID, "a certificate authority needs a URL with https://");
    if (rc == 0 && ca_cert[0] && out->authorization[0] && tls_count(out) < out->config.node_count)
        return err_set(why, ERR_INVALID,
                       "a certificate authority is given, but the password would be sent without "
                       "TLS: begin each URL with https://, or unset RQLITE_CA_CERT");
    return rc;
}
