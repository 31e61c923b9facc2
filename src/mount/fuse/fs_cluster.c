/* fs_cluster.c — finds, lists and creates databases (docs/use/databases.md). The kernel locks a
 * directory during a lookup, so those requests have short time limits, and pause after a failure. */
#include "fs_int.h"

#include <rq/env_fetch.h>
#include <rq/json/value.h>
#include <rq/wire/lease.h>

enum { LOOKUP_MS = 6000, CREATE_MS = 15000, PAUSE_MS = 200, RESPONSE_BYTES = 16 << 20 };

struct request {
    const char *method, *name, *query;
    uint64_t timeout_ms; /* up to three nodes share it */
    uint64_t token;      /* client_http_token, if the request changes something */
    struct buf body;     /* of the response */
};

enum { CLUSTER_BYTES = 24 };

static void cluster_header_copy(void *text, struct slice name, struct slice value)
{
    if (slice_equal_str_nocase(name, CLIENT_HTTP_CLUSTER_HEADER))
        (void)text_copy(text, CLUSTER_BYTES, value);
}

static int node_ask(struct fs *fs, struct slice base, uint64_t timeout_ms, struct request *r,
                    struct err_text *why)
{
    const struct client_http_options *o = &fs->options.remote;
    struct slice password = slice_str(text_or(o->user, ""));
    char url[FS_URLS_BYTES], user[1024], sent[CLUSTER_BYTES], answered[CLUSTER_BYTES] = "";
    char token[CLUSTER_BYTES];
    const struct env_fetch_header headers[] = {{CLIENT_HTTP_CLUSTER_HEADER, sent},
                                               {WIRE_LEASE_HEADER, token}};
    const uint64_t cluster = client_http_cluster(fs->identity.link);

    (void)snprintf(sent, sizeof(sent), "%llx", (unsigned long long)cluster);
    (void)snprintf(token, sizeof(token), "%llx", (unsigned long long)r->token);
    (void)text_copy(user, sizeof(user), text_cut(&password, ':'));
    (void)snprintf(url, sizeof(url), "%.*s%s", (int)base.len, (const char *)base.data, r->query);
    struct env_fetch f = {.method = r->method,
                          .url = url,
                          .headers = headers,
                          .header_count = 2,
                          .on_header = cluster_header_copy,
                          .ctx = answered,
                          .user = o->user ? user : NULL,
                          .password = (const char *)password.data,
                          .tls.ca_file = o->ca_cert,
                          .timeout_ms = timeout_ms,
                          .http1 = true,
                          .answer = &r->body};
    buf_reset(&r->body, 0);
    if (env_fetch(fs->env, &f, &fs->stopping, why))
        return ERR_UNREACHABLE;
    if (f.status / 100 == 2 || f.status == 409) { /* 409: the database exists already */
        if (!client_http_cluster_confirm(fs->identity.link, cluster, slice_str(answered)))
            return err_set(why, ERR_UNREACHABLE, "the node is of another cluster");
        fs_identity_store(fs);
        return 0;
    }
    if (f.status == 421) { /* another cluster; the next node's result would hide that */
        const char *text = text_terminate(&r->body);
        (void)fs_refuse(fs, EIO, "a node of --url is skipped: %.*s", (int)strcspn(text, "\n"),
                        text);
    }
    if (f.status == 412)
        return err_set(why, ERR_DENIED, "%s", err_text_of(ERR_FENCED));
    if (f.status == 401 || f.status == 403)
        return err_set(why, ERR_DENIED,
                       "the cluster denies access; check --user and its permissions");
    return err_set(why, f.status == 404 && r->name[0] ? ERR_NO_DATABASE : ERR_UNREACHABLE,
                   "status %d: %.200s", f.status, text_terminate(&r->body));
}

/* Tries each node once. */
static int nodes_ask(struct fs *fs, struct request *r, struct err_text *why)
{
    char text[FS_URLS_BYTES];
    struct slice urls[FS_RULES_MAX];
    unsigned count = 0;
    int rc = ERR_UNREACHABLE;

    fs_options_urls(&fs->options, r->name, text);
    for (struct slice rest = slice_str(text); rest.len > 0 && count < FS_RULES_MAX;)
        urls[count++] = text_cut(&rest, ',');
    for (unsigned i = 0, first = fs->url_index; rc == ERR_UNREACHABLE && i < count; i++) {
        const unsigned index = (first + i) % count;
        const unsigned shares = count < 3 ? count : 3;
        rc = node_ask(fs, urls[index], r->timeout_ms / shares, r, why);
        if (rc != ERR_UNREACHABLE)
            fs->url_index = index;
    }
    return rc;
}

static int lookup(struct fs *fs, struct request *r, struct err_text *why)
{
    const uint64_t began_ns = env_now_ns(fs->env);

    if (began_ns < fs->unreachable_ns)
        return err_set(why, ERR_UNREACHABLE, "no node has answered a moment ago");
    const int rc = nodes_ask(fs, r, why);
    if (rc == ERR_UNREACHABLE) /* at most a third of the time goes to failing requests */
        fs->unreachable_ns = began_ns + 3 * (env_now_ns(fs->env) - began_ns);
    return rc;
}

int fs_cluster_find(struct fs *fs, const char *name, struct err_text *why)
{
    struct request r = {.method = "GET", .name = name, .query = "?brief", .timeout_ms = LOOKUP_MS};

    buf_init(&r.body, RESPONSE_BYTES);
    const int rc = lookup(fs, &r, why);
    buf_fini(&r.body);
    return rc;
}

uint64_t fs_cluster_size(struct fs *fs, const char *name)
{
    struct request r = {.method = "GET", .name = name, .query = "?brief", .timeout_ms = LOOKUP_MS};
    struct err_text why;
    struct arena arena;
    uint64_t bytes = 0;

    buf_init(&r.body, RESPONSE_BYTES);
    arena_init(&arena, RESPONSE_BYTES);
    if (lookup(fs, &r, &why) == 0)
        bytes = json_member_u64(json_value_parse(buf_slice(&r.body), &arena), "size");
    arena_fini(&arena);
    buf_fini(&r.body);
    return bytes / WIRE_PAGE_BYTES <= UINT32_MAX ? bytes : 0;
}

/* Appends the names in one response to GET /databases. Sets `after` to the name after which the
 * next request continues, or to "" if the list is complete. */
static bool names_parse(struct slice text, struct buf *names, char after[FS_NAME_BYTES])
{
    struct arena arena;

    arena_init(&arena, 8 * RESPONSE_BYTES);
    const struct json_value *page = json_value_parse(text, &arena);
    const struct json_value *list = json_member(page, "databases");
    bool valid = list != NULL;
    for (const struct json_value *d = json_first(list); valid && d; d = d->next) {
        const struct slice name = json_member_text(d, "name");
        valid = wire_database_name_is_valid(name) && text_copy(after, FS_NAME_BYTES, name) &&
                buf_append(names, after, FS_NAME_BYTES) == 0;
    }
    if (!json_first(list) || json_member_text(page, "next").len == 0)
        after[0] = '\0';
    arena_fini(&arena);
    return valid;
}

int fs_cluster_list(struct fs *fs, struct buf *names, struct err_text *why)
{
    char after[FS_NAME_BYTES] = "", query[2 * FS_NAME_BYTES];
    struct request r = {.method = "GET", .name = "", .query = query, .timeout_ms = LOOKUP_MS};
    int rc;

    buf_init(&r.body, RESPONSE_BYTES);
    do {
        (void)snprintf(query, sizeof(query), "%s%s", after[0] ? "?after=" : "", after);
        rc = lookup(fs, &r, why);
        if (rc == 0 && !names_parse(buf_slice(&r.body), names, after))
            rc = err_set(why, ERR_UNREACHABLE, "the list of databases is invalid or too long");
    } while (rc == 0 && after[0]);
    buf_fini(&r.body);
    return rc;
}

int fs_cluster_create(struct fs *fs, const char *name, struct err_text *why)
{
    const uint64_t end_ns = env_now_ns(fs->env) + (uint64_t)fs->options.timeout_ns;
    struct request r = {
        .name = name, .query = "", .timeout_ms = CREATE_MS, .token = client_http_token()};
    int rc;

    buf_init(&r.body, RESPONSE_BYTES);
    for (;; fs_sleep(PAUSE_MS)) {
        r.method = "GET"; /* the user may be allowed to use it, but not to create it */
        rc = nodes_ask(fs, &r, why);
        if (rc == ERR_NO_DATABASE) {
            r.method = "PUT";
            rc = nodes_ask(fs, &r, why);
        }
        if (rc != ERR_UNREACHABLE || fs->stopping || env_now_ns(fs->env) >= end_ns)
            break;
    }
    buf_fini(&r.body);
    return rc;
}
