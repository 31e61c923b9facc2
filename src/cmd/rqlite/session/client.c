/* client.c — selects the node for each request, and repeats the request at the next one. */
#include "client.h"
#include "notice.h"
#include "progress.h"

#include "interrupt.h"
#include "reason.h"

#include <poll.h>
#include <rq/fetch.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>
#include <sys/stat.h>
#include <unistd.h>

#include <errno.h>
#include <time.h>

enum { REDIRECTS_MAX = 21, PEM_MAX = 1 << 20, AGAIN_MS = 1500, REPLY_MAX = 1 << 30 };

#define MAY_BE_APPLIED ", the statement may or may not have been applied"

struct client {
    struct client_settings settings;
    struct fetch *fetch; /* keeps connections between requests */
    struct arena names;  /* of the hosts */
    char **hosts;
    size_t host_count, current;
    char address[300];
    struct slice prefix; /* without the database, and without slashes at its ends */
    char database[WIRE_DATABASE_MAX + 1];
    struct client_reply reply;
    bool was_reachable;       /* a node has responded to the last request */
    bool keeps_node;          /* see client_node_keep */
    bool file_was_sent;       /* the node may have the last byte of the current file */
    struct arena json;        /* of the reply */
    struct buf url, location; /* of the current request; the header Location of its response */
};

/* ---- start and stop -------------------------------------------------------------------------- */

/* Copies the elements of a list without surrounding spaces. Empty elements are skipped. */
static int hosts_append(struct client *c, const char *list)
{
    for (struct slice rest = slice_str(list); rest.len > 0;) {
        const struct slice host = slice_trim(text_cut(&rest, ','));
        char **longer = mem_realloc(c->hosts, mem_array_bytes(c->host_count + 1, sizeof(*longer)));
        if (!longer)
            return ERR_NOMEM;
        c->hosts = longer;
        c->hosts[c->host_count] = arena_dup(&c->names, host.data, host.len);
        if (!c->hosts[c->host_count])
            return ERR_NOMEM;
        if (host.len > 0)
            c->host_count++;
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
    if (!f)
        return err_set(why, ERR_NOT_FOUND, "open %s: %s", path, reason_of(errno));
    size_t len = fread(text, 1, PEM_MAX, f);
    (void)fclose(f);
    text[len] = '\0';
    if (!strstr(text, mark))
        return err_set(why, ERR_INVALID,
                       "failed to load CA certificate(s) for verification in \"%s\"", path);
    return 0;
}

/* Removes the last segment of a path and the slashes before it, and returns that segment. */
static struct slice segment_cut(struct slice *path)
{
    const size_t end = path->len;

    while (path->len > 0 && path->data[path->len - 1] != '/')
        path->len--;
    const struct slice last = slice_of(path->data + path->len, end - path->len);
    while (path->len > 0 && path->data[path->len - 1] == '/')
        path->len--;
    return last;
}

/* Splits the prefix of the settings, such as "/proxy/databases/NAME/", into c->prefix ("proxy") and
 * c->database. */
static int prefix_split(struct client *c, struct err_text *why)
{
    const char *name = c->settings.database;
    char in_url[2 * WIRE_DATABASE_MAX];

    c->prefix = slice_str(c->settings.prefix + strspn(c->settings.prefix, "/"));
    while (c->prefix.len > 0 && c->prefix.data[c->prefix.len - 1] == '/')
        c->prefix.len--;
    struct slice rest = c->prefix;
    (void)text_copy(in_url, sizeof(in_url), segment_cut(&rest));
    if (slice_equal_str(segment_cut(&rest), "databases")) {
        if (name && strcmp(name, in_url) != 0)
            return err_set(why, ERR_INVALID, "the address and --database name different databases");
        c->prefix = rest;
        name = in_url;
    }
    if (name && !wire_database_name_is_valid(slice_str(name)))
        return err_set(why, ERR_INVALID, CLIENT_INVALID_DATABASE, name);
    if (name)
        client_set_database(c, name);
    return 0;
}

int client_create(struct client **out, const struct client_settings *s, struct err_text *why)
{
    if (strcmp(s->scheme, "http") != 0 && strcmp(s->scheme, "https") != 0)
        return err_set(why, ERR_INVALID, "unsupported protocol %s: use http or https", s->scheme);
    if (strcmp(s->scheme, "http") == 0 && s->user[0] && (s->ca_cert[0] || s->client_cert[0]))
        return err_set(why, ERR_INVALID,
                       "a certificate is given, but the password would be sent without TLS: use "
                       "https:// or -s https, or remove -c, RQLITE_CA_CERT and --client-cert");
    int rc = pem_check(s->ca_cert, "-----BEGIN CERTIFICATE-----", why);
    if (rc != 0)
        return rc;
    struct client *c = mem_must_alloc(sizeof(*c));
    *c = (struct client){.settings = *s, .fetch = fetch_create()};
    arena_init(&c->names, 1 << 20);
    arena_init(&c->json, (size_t)8 * REPLY_MAX);
    buf_init(&c->reply.body, REPLY_MAX);
    buf_init(&c->url, 1 << 20);
    buf_init(&c->location, 1 << 16);
    rc = hosts_append(c, s->hosts);
    if (rc == 0)
        rc = prefix_split(c, why);
    else if (rc == ERR_INVALID)
        (void)err_set(why, rc, "no host is given");
    else
        (void)err_set(why, rc, "out of memory");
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
    fetch_destroy(c->fetch);
    arena_fini(&c->names);
    arena_fini(&c->json);
    buf_fini(&c->reply.body);
    buf_fini(&c->url);
    buf_fini(&c->location);
    mem_free(c->hosts);
    mem_free(c);
}

const struct client_settings *client_settings_of(const struct client *c)
{
    return &c->settings;
}

void client_set_timeout(struct client *c, int64_t timeout_ms)
{
    c->settings.timeout_ms = timeout_ms;
}

const char *client_database(const struct client *c)
{
    return c->database;
}

void client_set_database(struct client *c, const char *name)
{
    (void)text_copy(c->database, sizeof(c->database), slice_str(name));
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

struct slice client_url(const struct client *c)
{
    return buf_slice(&c->url);
}

int client_use(struct client *c, const char *host)
{
    size_t i = 0;

    while (i < c->host_count && strcmp(c->hosts[i], host) != 0)
        i++;
    if (i == c->host_count) {
        const int rc = hosts_append(c, host);
        const bool was_added = c->host_count > i;
        if (rc != 0 || !was_added)
            return ERR_NOMEM;
    }
    c->current = i;
    return 0;
}

/* ---- one request to one URL ------------------------------------------------------------------ */

struct exchange {
    struct client *client;
    const struct client_request *request;
    struct env_fetch fetch;
    struct progress progress;
    uint64_t file_bytes;
    char code[32], outcome[32]; /* the headers of a failure */
    unsigned versions;          /* X-Rqlite-Version headers */
    atomic_bool is_canceled;    /* with request->watch, in place of Ctrl-C */
    int io_error;               /* errno of the file or the download */
};

/* Supplies the body of a request: first the bytes of its file, and then those of request->body. */
static int body_read(void *ctx, uint64_t at, void *dst, size_t cap, size_t *got)
{
    struct exchange *x = ctx;

    if (at >= x->file_bytes) {
        const struct slice body = x->request->body;
        at -= x->file_bytes;
        *got = cap < body.len - at ? cap : (size_t)(body.len - at);
        if (*got > 0)
            memcpy(dst, body.data + at, *got);
        return 0;
    }
    const size_t wanted = cap < x->file_bytes - at ? cap : (size_t)(x->file_bytes - at);
    const ssize_t len =
        pread(fileno(x->request->file), dst, wanted, (off_t)(x->request->file_offset + at));
    if (len <= 0) {
        x->io_error = len < 0 ? errno : EIO; /* len 0: the file has become shorter */
        *got = 0;
        return ERR_IO;
    }
    *got = (size_t)len;
    if (at + *got == x->file_bytes)
        x->client->file_was_sent = true;
    return 0;
}

/* Stores a part of a response. Of a download it also keeps the first and the last bytes, by which
 * the caller checks that the file is complete. */
/* Passes the complete lines of progress to the watch, and leaves the rest in the body. */
static void progress_lines_take(struct exchange *x)
{
    struct client *c = x->client;

    for (;;) {
        struct slice rest = buf_slice(&c->reply.body);
        const struct slice line = text_cut(&rest, '\n');
        arena_reset(&c->json);
        const struct json_value *json = json_value_parse(line, &c->json);
        if (line.len == buf_len(&c->reply.body) || !json_member(json, "phase"))
            return;
        x->progress.label = NULL; /* the watch has its own */
        x->request->watch->line(x->request->watch->ctx, json);
        buf_consume(&c->reply.body, line.len + 1);
    }
}

static int body_write(void *ctx, struct slice bytes)
{
    struct exchange *x = ctx;
    struct client_download *d = &x->client->reply.download;
    const size_t moved = bytes.len < sizeof(d->last) ? bytes.len : sizeof(d->last);

    if (!x->request->download || x->fetch.status != 200) {
        const int rc = buf_append_slice(&x->client->reply.body, bytes);
        if (rc == 0 && x->request->watch)
            progress_lines_take(x);
        return rc;
    }
    for (size_t i = 0; i < bytes.len && d->size + i < sizeof(d->first); i++)
        d->first[d->size + i] = bytes.data[i];
    memmove(d->last, d->last + moved, sizeof(d->last) - moved);
    memcpy(d->last + sizeof(d->last) - moved, bytes.data + bytes.len - moved, moved);
    d->size += bytes.len;
    if (fwrite(bytes.data, 1, bytes.len, x->request->download) == bytes.len)
        return 0;
    x->io_error = errno;
    return ERR_IO;
}

static void on_header(void *ctx, struct slice name, struct slice value)
{
    struct exchange *x = ctx;
    struct client *c = x->client;

    if (slice_equal_str(name, "x-rqlite-version")) {
        x->versions++;
        if (x->versions == 1)
            (void)text_copy(c->reply.version, sizeof(c->reply.version), value);
        else
            c->reply.version[0] = '\0'; /* the version is ambiguous */
    }
    if (slice_equal_str_nocase(name, WIRE_CODE_HEADER))
        (void)text_copy(x->code, sizeof(x->code), value);
    if (slice_equal_str_nocase(name, WIRE_OUTCOME_HEADER))
        (void)text_copy(x->outcome, sizeof(x->outcome), value);
    c->reply.is_replayed |= slice_equal_str(name, "idempotency-replayed");
    if (slice_equal_str(name, "upload-offset") &&
        !text_number(value, INT64_MAX, &c->reply.resume_offset))
        c->reply.resume_offset = 0;
    if (slice_equal_str(name, "location") && buf_len(&c->location) == 0)
        (void)buf_append_slice(&c->location, value);
}

static void on_progress(void *ctx, uint64_t sent, uint64_t received, uint64_t expected)
{
    struct exchange *x = ctx;
    const struct client_watch *watch = x->request->watch;

    if (watch && interrupt_pending() && !watch->interrupt(watch->ctx, x->client->file_was_sent))
        x->is_canceled = true;
    if (x->request->download)
        x->progress.total = expected;
    progress_at(&x->progress, x->request->file ? sent : received);
}

/* Converts an error of fetch_http, with its text in *why, to one of client_send. */
static int error_convert(const struct exchange *x, int rc, bool sent, struct err_text *why)
{
    const struct err_text cause = *why;
    const char *url = x->fetch.url, *host = strstr(url, "://") ? strstr(url, "://") + 3 : url;
    const int host_len = (int)strcspn(host, "/?");

    if (rc == ERR_CANCELED)
        return err_set(why, rc, "interrupted");
    if (rc == ERR_PERMISSION)
        return rc;
    if (rc == ERR_IO)
        return err_set(why, rc, "%s: %s", x->request->download ? "write" : "read",
                       reason_of(x->io_error));
    if (x->client->reply.body.failed)
        return err_set(why, rc, "the response is larger than this shell can hold");
    if (sent)
        return err_set(why, ERR_RESET, "no response from %.*s%s (%s)", host_len, host,
                       x->request->once ? MAY_BE_APPLIED : "", cause.text);
    return err_set(why, ERR_UNREACHABLE, "%.*s: %s", host_len, host, cause.text);
}

/* After a line of progress, the status can no longer show a failure. And batches that the response
 * counts are no reason to repeat the request. */
static void last_line_take(struct client *c, const struct client_watch *watch)
{
    const struct json_value *result = c->reply.json;

    watch->line(watch->ctx, result);
    if (!json_member(result, "code"))
        return;
    c->reply.has_code = true;
    c->reply.failure = wire_failure_of_response(c->reply.status, json_member_text(result, "code"),
                                                json_member_text(result, "outcome"));
    if (!json_member(result, "in_doubt"))
        c->reply.failure.outcome = WIRE_OUTCOME_ROLLED_BACK;
}

/* Sends the request to c->url. Returns like client_send; ERR_UNREACHABLE: nothing was sent. */
static int exchange(struct client *c, const struct client_request *r, bool with_credentials,
                    struct err_text *why)
{
    const struct client_settings *s = &c->settings;
    const bool has_certificate = with_credentials && s->client_cert[0] && s->client_key[0];
    struct stat file = {.st_size = 0};

    if (r->file && fstat(fileno(r->file), &file) != 0)
        return err_set(why, ERR_IO, "read: %s", reason_of(errno));
    if (r->file_offset > (uint64_t)file.st_size)
        return err_set(why, ERR_IO, "read: the file has become shorter");
    file.st_size -= (off_t)r->file_offset;
    c->file_was_sent |= r->file && file.st_size == 0;
    char offset[24] = "";
    if (r->file_offset)
        (void)snprintf(offset, sizeof(offset), "%llu", (unsigned long long)r->file_offset);
    /* For a body of length 0, libcurl would omit the last chunk, and the node would wait for it. */
    const char *encoding = r->chunked && file.st_size > 0 ? "chunked" : "";
    const struct env_fetch_header headers[] = {{"Content-Type", text_or(r->content_type, "")},
                                               {"Idempotency-Key", text_or(r->key, "")},
                                               {"Repr-Digest", text_or(r->digest, "")},
                                               {"Upload-Offset", offset},
                                               {"Transfer-Encoding", encoding}};
    struct exchange x = {.client = c, .request = r, .file_bytes = (uint64_t)file.st_size};
    struct fetch_stream stream = {.read = r->file ? body_read : NULL,
                                  .body_bytes = r->file ? x.file_bytes + r->body.len : 0,
                                  .write = body_write,
                                  .progress = on_progress};
    x.fetch = (struct env_fetch){
        .method = r->method,
        .url = text_terminate(&c->url),
        .headers = headers,
        .header_count = sizeof(headers) / sizeof(headers[0]),
        .user = with_credentials ? text_or(s->user, NULL) : NULL,
        .password = with_credentials ? s->password : NULL,
        .body.head = r->body,
        .tls = {.ca_file = s->ca_cert,
                .cert_file = has_certificate ? s->client_cert : NULL,
                .key_file = has_certificate ? s->client_key : NULL,
                .no_verify = s->insecure},
        /* Transfers of files have no time limit, but a download or a watch must make progress. */
        .timeout_ms = r->file || r->download ? 0 : (uint64_t)s->timeout_ms,
        .stall_ms = r->download || r->watch ? (uint64_t)s->timeout_ms : 0,
        /* A machine that is down refuses no connection, so the nodes share the time. */
        .connect_ms = ((uint64_t)s->timeout_ms + c->host_count - 1) / c->host_count,
        .http1 = true,
        /* If the server has closed a kept connection, libcurl repeats the request itself. A caller
         * that names the node must know about each repetition. */
        .keeps_connection = !r->once || ((r->key || r->detects_repetition) && !r->address),
        .on_header = on_header,
        .ctx = &x,
    };
    if (c->url.failed)
        return err_set(why, c->url.failed, "the URL is too long");
    c->reply = (struct client_reply){.body = c->reply.body};
    buf_reset(&c->reply.body, 1 << 20);
    buf_truncate(&c->location, 0);
    arena_reset(&c->json);
    progress_begin(&x.progress, r->label, stream.body_bytes);
    int rc =
        fetch_http(c->fetch, &x.fetch, &stream, r->watch ? &x.is_canceled : interrupt_flag(), why);
    progress_end(&x.progress);
    c->reply.follows_lost_attempt = stream.send_count > 1;
    c->reply.is_untrusted = rc == ERR_IDENTITY;
    c->reply.timed_out = rc == ERR_TIMEOUT;
    if (rc != 0)
        return error_convert(&x, rc, stream.sent, why);
    c->reply.status = x.fetch.status;
    c->reply.has_code = x.code[0] != '\0';
    c->reply.failure =
        wire_failure_of_response(x.fetch.status, slice_str(x.code), slice_str(x.outcome));
    (void)text_copy(c->reply.status_text, sizeof(c->reply.status_text),
                    slice_str(stream.status_text));
    struct json_value *json; /* NULL after an error */
    (void)!json_value_read(buf_slice(&c->reply.body), r->has_exact_values ? JSON_VALUE_FOLDED : 0,
                           &c->json, &json);
    c->reply.json = json;
    if (r->watch && json_member(json, "imported"))
        last_line_take(c, r->watch);
    return 0;
}

/* ---- sending --------------------------------------------------------------------------------- */

static void log_line(const char *before, const char *text, const char *after)
{
    char stamp[32];
    const time_t now = time(NULL);
    struct tm parts;

    (void)strftime(stamp, sizeof(stamp), "%Y/%m/%d %H:%M:%S", localtime_r(&now, &parts));
    notice_print(stderr, "[client] %s %s%s%s\n", stamp, before, text, after);
}

static struct slice without_ending(struct slice text, const char *ending)
{
    const size_t len = strlen(ending);

    if (text.len > len && memcmp(text.data + text.len - len, ending, len) == 0)
        text.len -= len;
    return text;
}

/* Returns true if the URL leads to a host and port of the shell's list of nodes. */
static bool is_listed(const struct client *c, struct slice url)
{
    const bool is_https = text_take(&url, "https://");
    const char *default_port = is_https ? ":443" : ":80";

    if (!is_https && !text_take(&url, "http://"))
        return false;
    const struct slice authority = without_ending(text_cut(&url, '/'), default_port);
    for (size_t i = 0; i < c->host_count; i++)
        if (slice_equal_nocase(authority, without_ending(slice_str(c->hosts[i]), default_port)))
            return true;
    return false;
}

/* Sends a request to one node and follows its redirects. Returns the result of exchange;
 * ERR_UNREACHABLE: try the next node. */
static int ask_node(struct client *c, const struct client_request *r, const char *address,
                    struct err_text *why)
{
    buf_truncate(&c->url, 0);
    (void)buf_printf(&c->url, "%s/%.*s%s", address, (int)c->prefix.len,
                     (const char *)c->prefix.data, c->prefix.len ? "/" : "");
    if (c->database[0] && (strncmp(r->path, "db/", 3) == 0 || strcmp(r->path, "boot") == 0))
        (void)buf_printf(&c->url, "databases/%s/", c->database);
    (void)buf_append_str(&c->url, r->path);
    if (r->watch)
        r->watch->position_put(r->watch->ctx, &c->url);
    for (int redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
        const bool with_credentials = redirects == 0 || is_listed(c, buf_slice(&c->url));
        if (!with_credentials && (c->settings.user[0] || c->settings.client_cert[0]))
            log_line("following a redirect from '", address,
                     "' without credentials: its target is not in the list of hosts");
        int rc = exchange(c, r, with_credentials, why);
        /* A gateway can redirect to its login page, which answers any request with 200. */
        if (rc == 0 && redirects > 0 && c->reply.status / 100 == 2 && c->reply.version[0] == '\0')
            return err_set(why, ERR_INVALID,
                           "%s redirects to a server that is no node: use the address of a node",
                           address);
        if (rc != 0 || c->reply.status != 301 || buf_len(&c->location) == 0)
            return rc;
        struct slice from = buf_slice(&c->url), to = buf_slice(&c->location);
        if (text_take(&from, "https://") && !text_take(&to, "https://"))
            return err_set(why, ERR_INVALID,
                           "%s redirects to %.*s: the request would be sent without TLS", address,
                           (int)to.len, (const char *)to.data);
        buf_truncate(&c->url, 0);
        (void)buf_append_slice(&c->url, buf_slice(&c->location));
    }
    log_line("too many redirects from host: '", client_host(c), "'");
    return err_set(why, ERR_UNREACHABLE, "too many redirects from %s", address);
}

/* Returns true if the current node sends any response within a short time. */
static bool node_responds(struct client *c)
{
    enum { PROBE_MS = 2000 };
    const struct client_request probe = {.method = "GET", .path = "readyz?noleader"};
    const int64_t timeout_ms = c->settings.timeout_ms;
    struct err_text why;

    c->settings.timeout_ms = PROBE_MS;
    const int rc = ask_node(c, &probe, client_address(c), &why);
    c->settings.timeout_ms = timeout_ms;
    return rc == 0;
}

/* The attempts of one request. */
struct asking {
    const struct client_request *request;
    struct wire_attempts attempts;
    int64_t until_ms;
    size_t count;         /* of failed attempts */
    size_t silent_count;  /* the latest of those that had no response */
    bool has_announced;   /* that the request is repeated */
    struct err_text lost; /* the error of the last attempt that may have been executed */
};

static enum wire_repetition repetition_of(const struct client_request *r)
{
    if (r->key || r->detects_repetition)
        return WIRE_REPETITION_REPLAYS;
    /* A second download would be appended to the first. */
    return r->once || r->download ? WIRE_REPETITION_CHANGES : WIRE_REPETITION_HARMLESS;
}

/* Describes the last response, which is an error. */
static void response_describe(const struct client *c, struct err_text *why)
{
    struct slice text = json_member_text(c->reply.json, "error");

    if (text.len == 0)
        text = slice_trim(buf_slice(&c->reply.body));
    if (text.len == 0 || memchr(text.data, '\n', text.len))
        text = slice_str(c->reply.status_text);
    (void)err_set(why, 0, "%s: %.*s", client_host(c), (int)text.len, (const char *)text.data);
}

/* Each node gets at least one attempt. Further ones are useless if the nodes were not reachable
 * before this request either. */
static bool has_time(const struct client *c, const struct asking *a)
{
    if (a->count < c->host_count)
        return true;
    if (a->request->never_waits || !(c->was_reachable || a->attempts.in_doubt))
        return false;
    /* The error of a node says more than the silence of another one. */
    const bool expects_response = a->silent_count > 0 && a->silent_count < c->host_count;
    return expects_response || progress_clock_ms() < a->until_ms;
}

static void repetition_announce(const struct client *c, struct asking *a, const char *reason)
{
    if (a->silent_count > 0 && a->count <= c->host_count) {
        log_line("", reason, "");
        if (c->host_count > 1)
            log_line("host '", client_host(c),
                     "' is unavailable, retrying with the next available host");
    } else if (a->silent_count == 0 && !a->has_announced) {
        log_line("", reason, "; repeating the request");
        a->has_announced = true;
    }
}

/* Returns the result of client_send after an attempt that is not repeated. rc: of that attempt. */
static int asking_end(struct client *c, const struct asking *a, int rc, struct err_text *why)
{
    const struct client_request *r = a->request;
    const struct err_text last = *why;

    if (a->silent_count >= c->host_count) {
        c->was_reachable = false;
        if (c->host_count > 1)
            log_line("none of the available hosts are responsive", "", "");
    }
    if (rc == 0 && a->attempts.in_doubt && c->reply.follows_lost_attempt && !c->reply.is_replayed)
        return err_set(why, ERR_RESET, "%s" MAY_BE_APPLIED, last.text);
    if (rc == 0)
        return 0;
    if (a->attempts.in_doubt && (r->once || rc == ERR_RESET))
        return err_set(why, ERR_RESET, "%s", a->lost.text);
    return err_set(why, ERR_UNREACHABLE, "no host available to perform the request");
}

/* Takes over what earlier attempts have left open, including one that libcurl has repeated itself. */
static void earlier_attempts_note(struct client *c, struct asking *a)
{
    if (c->reply.follows_lost_attempt) {
        (void)wire_attempt_failed(&a->attempts, wire_failure_of_silence(true));
        (void)err_set(&a->lost, 0, "no response from %s" MAY_BE_APPLIED, client_host(c));
    }
    c->reply.follows_lost_attempt = a->lost.text[0] != '\0';
}

/* Returns true if the rule allows another attempt. rc: 0 for a response with an error, which *why then
 * describes; ERR_UNREACHABLE or ERR_RESET. */
static bool failure_note(const struct client *c, struct asking *a, int rc, struct err_text *why)
{
    const struct wire_failure f = rc ? wire_failure_of_silence(rc == ERR_RESET) : c->reply.failure;

    if (rc == 0)
        response_describe(c, why);
    if (!wire_changed_nothing(f.outcome))
        (void)err_set(&a->lost, 0, "%s%s", why->text, rc ? "" : MAY_BE_APPLIED);
    a->count++;
    a->silent_count = rc ? a->silent_count + 1 : 0;
    return wire_attempt_failed(&a->attempts, f);
}

/* Tries the nodes in turn, from the current one. Returns like client_send. */
static int ask_nodes(struct client *c, const struct client_request *r, struct err_text *why)
{
    enum { DEFAULT_MS = 30 * 1000 }; /* for repetitions, if requests have no time limit */
    const int64_t limit_ms = c->settings.timeout_ms ? c->settings.timeout_ms : DEFAULT_MS;
    struct asking a = {.request = r,
                       .attempts.repetition = repetition_of(r),
                       .attempts.in_transaction = r->in_transaction,
                       .until_ms = progress_clock_ms() + limit_ms};

    if (r->address)
        return ask_node(c, r, r->address, why);
    for (;;) {
        const int rc = ask_node(c, r, client_address(c), why);
        if (rc != 0 && (c->keeps_node || (rc != ERR_UNREACHABLE && rc != ERR_RESET)))
            return rc;
        c->was_reachable |= rc == 0;
        earlier_attempts_note(c, &a);
        if (rc == 0 && c->reply.failure.rc == 0 && a.count > 0 && a.attempts.in_doubt)
            log_line("host '", client_host(c),
                     "' has answered the repeated request, so its outcome is known");
        if (rc == 0 && (c->reply.failure.rc == 0 || r->never_waits))
            return 0;
        const bool may_repeat = failure_note(c, &a, rc, why);
        /* The request itself is slow. Each repetition of a write would block the other writers. */
        if (rc == ERR_RESET && c->reply.timed_out && node_responds(c))
            return err_set(why, rc, "%s; the time limit has ended: raise it with -t or .timeout",
                           a.lost.text);
        const bool is_final =
            rc == 0 && r->has_exact_values && client_lacks_exact_values(&c->reply);
        const bool repeats = may_repeat && !is_final && has_time(c, &a);
        if (repeats || (may_repeat && rc != 0)) {
            repetition_announce(c, &a, why->text);
            if (!c->keeps_node)
                c->current = (c->current + 1) % c->host_count;
        }
        if (!repeats)
            return asking_end(c, &a, rc, why);
        if (a.count % c->host_count == 0) /* Ctrl-C ends the pause and then the request */
            (void)poll(NULL, 0, (int)wire_attempt_pause_ms((uint32_t)(a.count / c->host_count)));
    }
}

/* Returns how much of the file the current node has; 0 if it does not tell within wait_ms. */
static uint64_t resume_offset_fetch(struct client *c, const struct client_request *r,
                                    int64_t wait_ms)
{
    const struct client_request ask = {.method = r->method, .path = r->path, .digest = r->digest};
    const int64_t until_ms = progress_clock_ms() + wait_ms;
    struct err_text why;
    int rc;

    for (;;) {
        rc = ask_node(c, &ask, client_address(c), &why);
        const bool may_be_restarting =
            rc == ERR_UNREACHABLE || rc == ERR_RESET || (rc == 0 && c->reply.status >= 500);
        if (!may_be_restarting || progress_clock_ms() >= until_ms)
            break;
        (void)poll(NULL, 0, AGAIN_MS);
    }
    return rc ? 0 : c->reply.resume_offset;
}

/* Sends a file with a digest. After an interruption it asks the node how much has arrived, and
 * sends the rest to the same node, because no other node has the first part. Returns like
 * client_send. */
static int send_resumable(struct client *c, const struct client_request *r, struct err_text *why)
{
    enum { RECONNECT_MS = 60 * 1000, WITHOUT_PROGRESS_MAX = 100, RESTARTS_MAX = 3 };
    struct client_request rest = *r;

    rest.file_offset = resume_offset_fetch(c, r, 0);
    for (int idle = 0, restarts = 0;;) {
        const uint64_t before = rest.file_offset;
        if (before)
            log_line("continuing the interrupted upload to '", client_host(c), "'");
        int rc = before ? ask_node(c, &rest, client_address(c), why) : ask_nodes(c, &rest, why);
        const bool was_interrupted = rc == ERR_RESET || (rc == ERR_UNREACHABLE && before > 0);
        if (!was_interrupted)
            return rc;
        rest.file_offset = resume_offset_fetch(c, r, RECONNECT_MS);
        idle = rest.file_offset > before ? 0 : idle + 1;
        if (interrupt_pending())
            return err_set(why, ERR_CANCELED, "interrupted");
        if (idle == WITHOUT_PROGRESS_MAX)
            return rc;
        if (rest.file_offset > 0)
            continue;
        /* The node has no part of the file. If it received all of it, the reason may be that it has
         * loaded the file, and a second load would discard the writes since then. */
        if (c->file_was_sent)
            return rc;
        if (c->reply.status != 200 || restarts++ == RESTARTS_MAX)
            return err_set(why, ERR_UNREACHABLE,
                           "the upload to %s was interrupted, and nothing was loaded",
                           client_host(c));
        log_line("'", client_host(c), "' no longer has the interrupted upload, beginning again");
    }
}

int client_send(struct client *c, const struct client_request *r, struct err_text *why)
{
    c->file_was_sent = false;
    const int rc = r->digest ? send_resumable(c, r, why) : ask_nodes(c, r, why);

    if (rc != 0) {
        c->reply.failure = wire_failure_of_silence(rc != ERR_UNREACHABLE);
        c->reply.has_code = false;
    }
    return rc;
}

void client_node_keep(struct client *c, bool keeps)
{
    c->keeps_node = keeps;
}

const struct client_reply *client_reply(const struct client *c)
{
    return &c->reply;
}

bool client_lacks_exact_values(const struct client_reply *reply)
{
    return reply->status == 503 &&
           text_contains(buf_slice(&reply->body), "a release without exact_values");
}

struct slice client_reply_version(const struct client_reply *reply)
{
    const struct json_value *build = json_member(reply->json, "build");
    const struct slice release = json_member_text(build, "release");

    if (release.len > 0)
        return release;
    return slice_str(text_or(reply->version, "unknown"));
}
