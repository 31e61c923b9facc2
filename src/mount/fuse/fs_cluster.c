/* fs_cluster.c — finds, lists and changes databases (docs/reference/databases.md). The kernel locks a
 * directory during a lookup, so lookups wait through an election, but pause in a longer outage. */
#include "fs_int.h"

#include <rq/http.h>
#include <rq/json/value.h>
#include <rq/util/clamp.h>
#include <rq/util/date.h>
#include <rq/wire/failure.h>
#include <rq/wire/lease.h>

enum { LOOKUP_MS = 6000, CREATE_MS = 15000, PAUSE_MS = 200, RESPONSE_BYTES = 16 << 20 };
enum { VERSION_MS = 3000, QUERY_BYTES = 4 * FS_PATH_BYTES, LOAD_BYTES_PER_MS = 2000 };

struct request {
    const char *method, *name, *query;
    uint64_t timeout_ms; /* up to three nodes share it */
    uint64_t token;      /* client_http_token, if the request changes something */
    struct buf body;     /* of the response */
    struct env_fetch_body content;
    enum fs_patience patience; /* of a lookup */
    bool is_once;              /* it must not be repeated if a node may have executed it */
    unsigned refusals;         /* in the last round: nodes whose answer no election would change */
    bool is_refused;           /* all nodes have given such an answer */
};

enum { VALUE_BYTES = 24 };

struct response_headers {
    char cluster[VALUE_BYTES], code[VALUE_BYTES], outcome[VALUE_BYTES];
};

static void header_copy(void *ctx, struct slice name, struct slice value)
{
    struct response_headers *h = ctx;

    if (slice_equal_str_nocase(name, CLIENT_HTTP_CLUSTER_HEADER))
        (void)text_copy(h->cluster, VALUE_BYTES, value);
    else if (slice_equal_str_nocase(name, WIRE_CODE_HEADER))
        (void)text_copy(h->code, VALUE_BYTES, value);
    else if (slice_equal_str_nocase(name, WIRE_OUTCOME_HEADER))
        (void)text_copy(h->outcome, VALUE_BYTES, value);
}

/* Returns ERR_UNREACHABLE: another attempt may follow; ERR_TIMEOUT: the outcome is unknown;
 * ERR_INVALID: the request was refused. */
static int attempt_failed(const struct request *r, struct wire_failure failure)
{
    struct wire_attempts attempts = {.repetition = WIRE_REPETITION_CHANGES};

    /* Another node may have what this one lacks, and it is cheap to ask. */
    if (!r->is_once || wire_attempt_failed(&attempts, failure))
        return ERR_UNREACHABLE;
    return attempts.in_doubt ? ERR_TIMEOUT : ERR_INVALID;
}

/* Returns the result for a status that is no success, or else as attempt_failed. */
static int refusal_of(struct request *r, int status, const struct response_headers *h)
{
    const struct wire_failure failure =
        wire_failure_of_response(status, slice_str(h->code), slice_str(h->outcome));

    r->refusals += status == 400 || failure.rc == ERR_NOT_RESTORED;
    if (status == 404)
        return r->name[0] ? ERR_NO_DATABASE : ERR_UNREACHABLE;
    if (status == 409)
        return ERR_EXISTS;
    if (status == 413 || status == 507 || failure.rc == ERR_NOSPC)
        return ERR_NOSPC;
    return attempt_failed(r, failure.rc ? failure : wire_refusal(ERR_INVALID)); /* a redirect */
}

static int node_ask(struct fs *fs, struct slice base, uint64_t timeout_ms, struct request *r,
                    struct err_text *why)
{
    const struct client_http_options *o = &fs->options.remote;
    struct slice password = slice_str(text_or(o->user, ""));
    char url[FS_URLS_BYTES], user[1024], sent[VALUE_BYTES], token[VALUE_BYTES];
    struct response_headers answered = {.cluster = ""};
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
                          .on_header = header_copy,
                          .ctx = &answered,
                          .user = o->user ? user : NULL,
                          .password = (const char *)password.data,
                          .tls.ca_file = o->ca_cert,
                          .body = r->content,
                          .connect_ms = LOOKUP_MS,
                          .timeout_ms = timeout_ms,
                          .http1 = true,
                          .answer = &r->body};
    buf_reset(&r->body, 0);
    const int rc = env_fetch(fs->env, &f, &fs->stopping, why);
    if (rc == ERR_IDENTITY) {
        const struct err_text cause = *why;
        (void)err_set(why, rc, "%s; check --ca-cert and the host names in --url", cause.text);
    }
    if (rc && f.status < 400) /* a node can refuse a file before it has received all of it */
        return attempt_failed(r, wire_failure_of_silence(rc != ERR_REFUSED));
    if (f.status / 100 == 2) {
        if (!client_http_cluster_confirm(fs->identity.link, cluster, slice_str(answered.cluster)))
            return err_set(why, ERR_UNREACHABLE, "the node is of another cluster");
        fs_identity_store(fs);
        return 0;
    }
    if (f.status == 421) { /* another cluster; the next node's result would hide that */
        const char *text = text_terminate(&r->body);
        (void)fs_refuse(fs, EIO, "a node of --url is skipped: %.*s", (int)strcspn(text, "\n"),
                        text);
    }
    if (f.status == 412 && text_contains(buf_slice(&r->body), "if_index"))
        return err_set(why, ERR_DENIED, "another client has changed the database");
    if (f.status == 412)
        return err_set(why, ERR_DENIED, "%s", err_text_of(ERR_FENCED));
    if ((f.status == 401 || f.status == 403) && r->name[0])
        return err_set(why, ERR_DENIED,
                       "the cluster denies access to the database %s; check --user and its "
                       "permissions (a new database needs `databases`, an import also `load`), or "
                       "choose the name with --db FILE=NAME",
                       r->name);
    if (f.status == 401 || f.status == 403)
        return err_set(why, ERR_DENIED,
                       "the cluster denies access; check --user and its permissions");
    for (size_t i = 0; i < buf_len(&r->body); i++) /* for one line of the log */
        if (r->body.data[i] < ' ')
            r->body.data[i] = ' ';
    return err_set(why, refusal_of(r, f.status, &answered), "status %d: %s", f.status,
                   text_terminate(&r->body));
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
    r->refusals = 0;
    for (unsigned i = 0, first = fs->url_index; rc == ERR_UNREACHABLE && i < count; i++) {
        const unsigned index = (first + i) % count;
        const unsigned shares = count < 3 ? count : 3;
        rc = node_ask(fs, urls[index], r->timeout_ms / shares, r, why);
        if (rc != ERR_UNREACHABLE)
            fs->url_index = index;
    }
    r->is_refused = r->refusals == count;
    return rc;
}

/* Repeats the request until a node has a leader, or until end_ns. */
static int nodes_ask_until(struct fs *fs, struct request *r, uint64_t end_ns, struct err_text *why)
{
    for (bool first = true;; first = false, fs_sleep(PAUSE_MS)) {
        const int rc = nodes_ask(fs, r, why);
        if (rc != ERR_UNREACHABLE || r->is_refused || fs->stopping || env_now_ns(fs->env) >= end_ns)
            return rc;
        if (first)
            env_warn(fs->env, "mount", "waiting for the cluster: %s", why->text);
    }
}

/* Returns until when a lookup that begins now may wait. All lookups of one outage share --timeout. An
 * outage without a failure for that long may have ended unnoticed. */
static uint64_t lookup_end_ns(const struct fs *fs, enum fs_patience patience, uint64_t now_ns)
{
    const uint64_t timeout_ns = (uint64_t)fs->options.timeout_ns, began_ns = fs->outage.began_ns;

    if (patience == FS_ASK_ONCE ||
        (patience == FS_AWAIT_UNLESS_STALE && fs_options_allows_stale_reads(&fs->options)))
        return 0;
    const bool continues = began_ns != 0 && now_ns < fs->outage.failed_ns + timeout_ns;
    return (continues ? began_ns : now_ns) + timeout_ns;
}

static int lookup(struct fs *fs, struct request *r, struct err_text *why)
{
    struct fs_outage *outage = &fs->outage;
    const uint64_t began_ns = env_now_ns(fs->env);
    const uint64_t end_ns = lookup_end_ns(fs, r->patience, began_ns);

    if (began_ns >= end_ns && began_ns < outage->resume_ns)
        return err_set(why, ERR_UNREACHABLE, "no node has answered a moment ago");
    const int rc = nodes_ask_until(fs, r, end_ns, why);
    if (rc != ERR_UNREACHABLE || r->is_refused) {
        outage->began_ns = outage->resume_ns = 0;
        return rc;
    }
    const uint64_t now_ns = env_now_ns(fs->env);
    if (end_ns > 0) {
        outage->began_ns = end_ns - (uint64_t)fs->options.timeout_ns;
        outage->failed_ns = now_ns;
    }
    /* From now on, at most a third of the time goes to failing requests. */
    outage->resume_ns = now_ns + 2 * (now_ns - max_u64(began_ns, min_u64(end_ns, now_ns)));
    return rc;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* text: RFC 3339 in UTC. Returns 0 if it is invalid. */
static int64_t time_parse(struct slice text)
{
    char copy[DATE_WALL_TEXT_MAX] = "";
    struct date date;

    if (!text_copy(copy, sizeof(copy), text) || !date_parse(copy, &date) || date.year < 1970 ||
        date.year > 2200)
        return 0;
    int64_t unit = (int64_t)ENV_S_NS, ns = date_seconds(&date) * unit;
    for (const char *digit = copy + DATE_TEXT_MAX; *digit >= '0' && *digit <= '9'; digit++) {
        unit /= 10;
        ns += (*digit - '0') * unit;
    }
    return ns;
}

/* Returns 0; ERR_NO_DATABASE: it is still being created; ERR_UNREACHABLE: the record is invalid. */
static int record_parse(const struct fs *fs, const struct json_value *v, struct fs_record *out)
{
    const struct slice name = json_member_text(v, "name");

    *out = (struct fs_record){.id = json_member_u64(v, "id"),
                              .altered_index = json_member_u64(v, "altered_index"),
                              .changed_ns = time_parse(json_member_text(v, "last_write"))};
    if (!wire_database_name_is_valid(name))
        return ERR_UNREACHABLE;
    if (out->changed_ns == 0)
        out->changed_ns = time_parse(json_member_text(v, "created"));
    (void)text_copy(out->name, sizeof(out->name), name);
    fs_options_path(&fs->options, out->name, json_member_text(v, "path"), out->path);
    return json_member_is_true(v, "incomplete") ? ERR_NO_DATABASE : 0;
}

static int record_get(struct fs *fs, const char *name,
                      int (*ask)(struct fs *fs, struct request *r, struct err_text *why),
                      enum fs_patience patience, struct fs_record *out, struct err_text *why)
{
    struct request r = {.method = "GET",
                        .name = name,
                        .query = "?brief",
                        .timeout_ms = LOOKUP_MS,
                        .patience = patience};
    struct arena arena;

    buf_init(&r.body, RESPONSE_BYTES);
    arena_init(&arena, RESPONSE_BYTES);
    int rc = ask(fs, &r, why);
    if (rc == 0 && (rc = record_parse(fs, json_value_parse(buf_slice(&r.body), &arena), out)))
        (void)err_set(why, rc, "%s",
                      rc == ERR_NO_DATABASE ? "it is still being loaded"
                                            : "the response is invalid");
    arena_fini(&arena);
    buf_fini(&r.body);
    return rc;
}

int fs_cluster_find(struct fs *fs, const char *name, enum fs_patience patience,
                    struct fs_record *out, struct err_text *why)
{
    return record_get(fs, name, lookup, patience, out, why);
}

/* Appends the records in one response to GET /databases. Sets `after` to the name after which the
 * next request continues, or to "" if the list is complete. */
static bool records_parse(const struct fs *fs, struct slice text, struct buf *records,
                          char after[FS_NAME_BYTES])
{
    struct arena arena;

    arena_init(&arena, 8 * RESPONSE_BYTES);
    const struct json_value *page = json_value_parse(text, &arena);
    const struct json_value *list = json_member(page, "databases");
    bool valid = list != NULL;
    for (const struct json_value *d = json_first(list); valid && d; d = d->next) {
        struct fs_record record;
        const int rc = record_parse(fs, d, &record);
        valid =
            rc == ERR_NO_DATABASE || (rc == 0 && buf_append(records, &record, sizeof(record)) == 0);
        memcpy(after, record.name, FS_NAME_BYTES);
    }
    if (!json_first(list) || json_member_text(page, "next").len == 0)
        after[0] = '\0';
    arena_fini(&arena);
    return valid;
}

int fs_cluster_list(struct fs *fs, bool all, enum fs_patience patience, struct buf *records,
                    struct err_text *why)
{
    char after[FS_NAME_BYTES] = "", query[2 * FS_NAME_BYTES];
    struct request r = {
        .method = "GET", .name = "", .query = query, .timeout_ms = LOOKUP_MS, .patience = patience};
    int rc;

    buf_init(&r.body, RESPONSE_BYTES);
    do {
        (void)snprintf(query, sizeof(query), "?match=%s&after=%s", all ? "*" : FS_DERIVED_NAMES,
                       after);
        rc = lookup(fs, &r, why);
        if (rc == 0 && !records_parse(fs, buf_slice(&r.body), records, after))
            rc = err_set(why, ERR_UNREACHABLE, "the list of databases is invalid or too long");
    } while (rc == 0 && after[0]);
    buf_fini(&r.body);
    return rc;
}

int fs_cluster_version(struct fs *fs, const char *name, enum fs_patience patience,
                       struct wire_version *out)
{
    struct request r = {.method = "POST",
                        .name = name,
                        .query = "/db/pages/read",
                        .timeout_ms = VERSION_MS,
                        .patience = patience};
    struct wire_pages_reply reply;
    struct err_text why;
    struct buf sync;

    buf_init(&sync, RESPONSE_BYTES);
    buf_init(&r.body, RESPONSE_BYTES);
    wire_pages_request_put(&sync, &(struct wire_pages_request){.operation = WIRE_PAGES_SYNC});
    r.content.head = buf_slice(&sync);
    int rc = sync.failed ? sync.failed : lookup(fs, &r, &why);
    rc = rc ? rc : wire_pages_reply_get(buf_slice(&r.body), WIRE_PAGES_SYNC, &reply);
    if (rc == 0)
        *out = reply.version;
    buf_fini(&sync);
    buf_fini(&r.body);
    return rc;
}

/* ---- changes --------------------------------------------------------------------------------- */

static int leader_await(struct fs *fs, struct request *r, struct err_text *why)
{
    r->timeout_ms += CREATE_MS;
    return nodes_ask_until(fs, r, env_now_ns(fs->env) + (uint64_t)fs->options.timeout_ns, why);
}

/* Sends a change with the fencing token; by default with the present one. */
static int change(struct fs *fs, struct request r, struct err_text *why)
{
    struct fs_record record;

    if (r.token == 0)
        r.token = client_http_token();
    /* This finds a node that has a leader, so that the outcome is rarely unknown. */
    int rc = r.is_once ? record_get(fs, r.name, leader_await, FS_AWAIT_LEADER, &record, why) : 0;
    if (rc && rc != ERR_NO_DATABASE)
        return rc;
    if (r.is_once) /* each node gets at least a third */
        r.timeout_ms =
            3 * ((uint64_t)fs->options.timeout_ns / ENV_MS_NS + r.content.len / LOAD_BYTES_PER_MS);
    buf_init(&r.body, RESPONSE_BYTES);
    rc = leader_await(fs, &r, why);
    if (rc == 0 && text_contains(buf_slice(&r.body), "\"error\"")) /* of /db/load */
        rc = err_set(why, ERR_INVALID, "%s", text_terminate(&r.body));
    buf_fini(&r.body);
    return rc;
}

struct target {
    char name[FS_NAME_BYTES];
    char query[QUERY_BYTES]; /* stores the path, unless that follows from the name */
};

static int target_init(const struct fs *fs, const char *path, struct target *t,
                       struct err_text *why)
{
    char plain[FS_PATH_BYTES];
    struct buf query;

    if (!fs_options_database(&fs->options, slice_str(path), t->name))
        return err_set(why, ERR_INVALID,
                       "the path of a database has at most %d bytes of UTF-8, is not that of a "
                       "WAL, a journal or an imported file, and its name is not taken by --db",
                       WIRE_DATABASE_PATH_MAX);
    fs_options_path(&fs->options, t->name, slice_str(""), plain);
    buf_init(&query, QUERY_BYTES);
    if (strcmp(plain, path) != 0 && buf_append_str(&query, "?path=") == 0)
        http_percent_encode(&query, slice_str(path), true);
    (void)text_copy(t->query, sizeof(t->query), buf_slice(&query));
    const int rc = query.failed ? err_set(why, ERR_NOMEM, "out of memory") : 0;
    buf_fini(&query);
    return rc;
}

int fs_cluster_create(struct fs *fs, const char *path, bool *created, struct err_text *why)
{
    const uint64_t token = client_http_token();
    struct fs_record record;
    struct target t;
    int rc = target_init(fs, path, &t, why);

    *created = false;
    if (rc)
        return rc;
    /* The user may be allowed to use it, but not to create it. */
    rc = record_get(fs, t.name, leader_await, FS_AWAIT_LEADER, &record, why);
    if (rc == ERR_NO_DATABASE) {
        rc = change(
            fs, (struct request){.method = "PUT", .name = t.name, .query = t.query, .token = token},
            why);
        *created = rc == 0;
        if (rc != ERR_EXISTS)
            return rc;
        rc = record_get(fs, t.name, leader_await, FS_AWAIT_LEADER, &record, why);
    }
    if (rc == 0 && strcmp(record.path, path) != 0)
        return err_set(why, ERR_EXISTS,
                       "it exists as the file %s; PATCH /databases/%s?path=… changes that",
                       record.path, t.name);
    return rc;
}

int fs_cluster_load(struct fs *fs, const char *path, struct env_fetch_body file, uint64_t if_index,
                    struct err_text *why)
{
    struct target t;
    struct request r = {
        .method = "PUT", .name = t.name, .query = t.query, .content = file, .is_once = true};
    const int rc = target_init(fs, path, &t, why);

    if (if_index) {
        r.method = "POST";
        (void)snprintf(t.query, sizeof(t.query), "/db/load?if_index=%llu",
                       (unsigned long long)if_index);
    }
    return rc ? rc : change(fs, r, why);
}

int fs_cluster_rename(struct fs *fs, const char *name, const char *path, struct err_text *why)
{
    char body[2 * FS_NAME_BYTES];
    struct target t;
    const int rc = target_init(fs, path, &t, why);

    if (rc)
        return rc;
    (void)snprintf(body, sizeof(body), "{\"name\":\"%s\"}", t.name);
    return change(fs,
                  (struct request){.method = "PATCH",
                                   .name = name,
                                   .query = t.query,
                                   .content.head = slice_str(body),
                                   .is_once = true},
                  why);
}

int fs_cluster_remove(struct fs *fs, const char *name, struct err_text *why)
{
    const struct request r = {.method = "PATCH",
                              .name = name,
                              .query = "",
                              .content.head = slice_str("{\"trash\":true}"),
                              .is_once = true};
    const int rc = change(fs, r, why);

    return rc == ERR_NO_DATABASE ? 0 : rc;
}

/* It takes the writer to get the newest version. It can lose the writer before the drop, so the drop
 * has a condition too. */
void fs_cluster_drop_empty(struct fs *fs, const char *name)
{
    char query[QUERY_BYTES];
    struct fs_record record;
    struct request r = {.method = "DELETE",
                        .name = name,
                        .query = query,
                        .timeout_ms = LOOKUP_MS,
                        .is_once = true,
                        .token = client_http_token()};
    struct client_http_options o = fs->options.remote;
    struct client_http *link = NULL;
    char urls[FS_URLS_BYTES];
    struct err_text why;

    fs_options_urls(&fs->options, name, urls);
    o.url = urls;
    /* The record is read first, so that the version has each commit before its altered_index. */
    if (record_get(fs, name, leader_await, FS_AWAIT_LEADER, &record, &why) ||
        client_http_create(&o, &link, &why))
        return;
    struct client_pages *pages = client_http_pages(link);
    const int rc =
        client_http_run(link, client_pages_begin(pages, client_http_now_ns(), true), NULL);
    const struct wire_version *v = client_pages_version(pages);
    buf_init(&r.body, RESPONSE_BYTES);
    const uint64_t index = v->index > record.altered_index ? v->index : record.altered_index;
    (void)snprintf(query, sizeof(query), "?if_index=%llu", (unsigned long long)index);
    if (rc == 0 && v->page_count == 1)
        (void)!nodes_ask(fs, &r, &why);
    buf_fini(&r.body);
    (void)!client_http_run(link, client_pages_end(pages, client_http_now_ns()), NULL);
    client_http_destroy(link);
}

int fs_cluster_errno(int rc)
{
    switch (rc) {
    case ERR_EXISTS:
        return EEXIST;
    case ERR_INVALID:
        return EINVAL;
    default:
        return fs_errno_of(rc);
    }
}
