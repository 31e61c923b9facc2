/* client_exchange.c — sends one request to one URL with libcurl. */
#include "client_int.h"

#include "interrupt.h"
#include "progress.h"
#include "reason.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

enum { REPLY_MAX = 1 << 30 }; /* bytes of a response that is kept in memory */

struct exchange {
    struct client *client;
    const struct client_request *request;
    struct client_reply *reply;
    struct buf *location;
    struct curl_slist *headers;
    struct progress progress;
    unsigned versions; /* X-Rqlite-Version headers */
    size_t body_sent;  /* sent bytes of request->body, which follows an upload */
    bool io_failed;    /* writing the download or reading the upload */
    int io_error;      /* errno of that error */
    char words[CURL_ERROR_SIZE];
};

/* ---- callbacks of libcurl -------------------------------------------------------------------- */

static void download_note(struct client_download *d, const char *bytes, size_t len)
{
    size_t moved = len < sizeof(d->last) ? len : sizeof(d->last), kept = sizeof(d->last) - moved;

    for (size_t i = 0; i < len && d->size + i < sizeof(d->first); i++)
        d->first[d->size + i] = (uint8_t)bytes[i];
    memmove(d->last, d->last + moved, kept);
    memcpy(d->last + kept, bytes + len - moved, moved);
    d->size += len;
}

static size_t take_body(char *bytes, size_t size, size_t count, void *context)
{
    struct exchange *x = context;
    size_t len = size * count;

    if (!x->request->download || x->reply->status != 200)
        return buf_append(&x->reply->body, bytes, len) == 0 ? len : 0;
    download_note(&x->reply->download, bytes, len);
    if (fwrite(bytes, 1, len, x->request->download) == len)
        return len;
    x->io_failed = true;
    x->io_error = errno;
    return 0;
}

static size_t give_body(char *bytes, size_t size, size_t count, void *context)
{
    struct exchange *x = context;
    const struct slice body = x->request->body;
    size_t len = fread(bytes, 1, size * count, x->request->upload);

    if (ferror(x->request->upload)) {
        x->io_failed = true;
        x->io_error = errno;
        return CURL_READFUNC_ABORT;
    }
    if (len > 0 || x->body_sent == body.len)
        return len;
    size_t left = body.len - x->body_sent, now = left < size * count ? left : size * count;
    memcpy(bytes, body.data + x->body_sent, now);
    x->body_sent += now;
    return now;
}

/* libcurl calls it if a request must be sent again; always for the start. */
static int rewind_body(void *context, curl_off_t offset, int origin)
{
    struct exchange *x = context;
    if (offset != 0 || origin != SEEK_SET || fseeko(x->request->upload, 0, SEEK_SET) != 0)
        return CURL_SEEKFUNC_CANTSEEK;
    x->body_sent = 0;
    return CURL_SEEKFUNC_OK;
}

/* Returns the size of the upload and the body after it. */
static uint64_t upload_bytes(const struct client_request *r)
{
    struct stat facts;
    return fstat(fileno(r->upload), &facts) == 0 ? (uint64_t)facts.st_size + r->body.len : 0;
}

/* Returns true and the value if the header line has this name. */
static bool header_value(struct slice line, const char *name, struct slice *value)
{
    size_t len = strlen(name);
    if (line.len <= len || line.data[len] != ':')
        return false;
    for (size_t i = 0; i < len; i++)
        if ((line.data[i] | 0x20) != name[i] && line.data[i] != (uint8_t)name[i])
            return false;
    *value = slice_of(line.data + len + 1, line.len - len - 1);
    while (value->len > 0 && (value->data[0] == ' ' || value->data[0] == '\t'))
        *value = slice_of(value->data + 1, value->len - 1);
    return true;
}

static void copy_text(char *to, size_t cap, struct slice from)
{
    size_t len = from.len < cap ? from.len : cap - 1;
    memcpy(to, from.data, len);
    to[len] = '\0';
}

static size_t take_header(char *bytes, size_t size, size_t count, void *context)
{
    struct exchange *x = context;
    struct slice line = slice_of(bytes, size * count), value;
    const uint8_t *space = line.len ? memchr(line.data, ' ', line.len) : NULL;

    while (line.len > 0 && (line.data[line.len - 1] == '\n' || line.data[line.len - 1] == '\r'))
        line.len--;
    if (line.len > 9 && memcmp(line.data, "HTTP/", 5) == 0 && space) {
        size_t at = (size_t)(space - line.data) + 1;
        long status = 0;
        (void)curl_easy_getinfo(x->client->curl, CURLINFO_RESPONSE_CODE, &status);
        x->reply->status = (int)status;
        copy_text(x->reply->status_text, sizeof(x->reply->status_text),
                  slice_of(line.data + at, line.len > at ? line.len - at : 0));
        x->versions = 0;
        x->reply->version[0] = '\0';
    } else if (header_value(line, "x-rqlite-version", &value)) {
        copy_text(x->reply->version, sizeof(x->reply->version),
                  x->versions++ ? slice_of("", 0) : value);
    } else if (header_value(line, "location", &value)) {
        buf_reset(x->location, 1 << 16);
        (void)buf_append_slice(x->location, value);
    }
    return size * count;
}

static int watch(void *context, curl_off_t to_get, curl_off_t got, curl_off_t to_send,
                 curl_off_t sent)
{
    struct exchange *x = context;
    (void)to_send;
    if (x->request->download)
        x->progress.total = (uint64_t)to_get;
    progress_at(&x->progress, (uint64_t)(x->request->upload ? sent : got));
    return interrupt_pending();
}

/* ---- settings -------------------------------------------------------------------------------- */

static bool header_add(struct exchange *x, const char *name, const char *value)
{
    char line[400];
    int len = snprintf(line, sizeof(line), "%s:%s%s", name, value[0] ? " " : "", value);
    struct curl_slist *longer =
        len < (int)sizeof(line) ? curl_slist_append(x->headers, line) : NULL;
    x->headers = longer ? longer : x->headers;
    return longer != NULL;
}

static void set_text(CURL *curl, CURLoption option, const char *text)
{
    if (text && text[0] != '\0')
        (void)curl_easy_setopt(curl, option, text);
}

static bool is_loopback(const char *url)
{
    const char *host = strstr(url, "://");
    host = host ? host + 3 : url;
    return strncmp(host, "localhost", 9) == 0 || strncmp(host, "127.", 4) == 0 ||
           strncmp(host, "[::1]", 5) == 0;
}

static void set_connection(const struct client_settings *s, CURL *curl, const char *url)
{
    (void)curl_easy_setopt(curl, CURLOPT_PROTOCOLS_STR, "http,https");
    (void)curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    (void)curl_easy_setopt(curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    if (is_loopback(url))
        (void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
    /* Libcurl reads only the lower-case variable. */
    else if (!getenv("http_proxy") && strncmp(url, "http:", 5) == 0)
        set_text(curl, CURLOPT_PROXY, getenv("HTTP_PROXY"));
    set_text(curl, CURLOPT_CAINFO, s->ca_cert);
    if (s->client_cert[0] && s->client_key[0]) {
        set_text(curl, CURLOPT_SSLCERT, s->client_cert);
        set_text(curl, CURLOPT_SSLKEY, s->client_key);
    }
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, s->insecure ? 0L : 1L);
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, s->insecure ? 0L : 2L);
    if (s->user[0]) {
        (void)curl_easy_setopt(curl, CURLOPT_USERNAME, s->user);
        (void)curl_easy_setopt(curl, CURLOPT_PASSWORD, s->password);
    }
}

/* Transfers of files have no time limit, but end if they make no progress. */
static void set_limits(const struct client_settings *s, CURL *curl, const struct client_request *r)
{
    (void)curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, (long)s->timeout_ms);
    if (r->download) {
        (void)curl_easy_setopt(curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
        (void)curl_easy_setopt(curl, CURLOPT_LOW_SPEED_TIME, (long)(s->timeout_ms + 999) / 1000);
    } else if (!r->upload) {
        (void)curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)s->timeout_ms);
    }
}

static bool set_body(struct exchange *x)
{
    const struct client_request *r = x->request;
    CURL *curl = x->client->curl;

    if (strcmp(r->method, "GET") == 0)
        return true;
    if (r->upload) {
        (void)curl_easy_setopt(curl, CURLOPT_POST, 1L);
        (void)curl_easy_setopt(curl, CURLOPT_READFUNCTION, give_body);
        (void)curl_easy_setopt(curl, CURLOPT_READDATA, x);
        (void)curl_easy_setopt(curl, CURLOPT_SEEKFUNCTION, rewind_body);
        (void)curl_easy_setopt(curl, CURLOPT_SEEKDATA, x);
        if (!r->chunked)
            (void)curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)upload_bytes(r));
    } else {
        (void)curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)r->body.len);
        (void)curl_easy_setopt(curl, CURLOPT_POSTFIELDS,
                               r->body.len ? (const char *)r->body.data : "");
    }
    (void)curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, r->method);
    return header_add(x, "Content-Type", r->content_type ? r->content_type : "") &&
           header_add(x, "Expect", "") &&
           (!r->chunked || header_add(x, "Transfer-Encoding", "chunked")) &&
           (!r->key || header_add(x, "Idempotency-Key", r->key));
}

static bool prepare(struct exchange *x, const char *url)
{
    CURL *curl = x->client->curl;

    curl_easy_reset(curl); /* connections are kept */
    (void)curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, x->words);
    (void)curl_easy_setopt(curl, CURLOPT_ACCEPT_ENCODING, "gzip");
    (void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, take_body);
    (void)curl_easy_setopt(curl, CURLOPT_WRITEDATA, x);
    (void)curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, take_header);
    (void)curl_easy_setopt(curl, CURLOPT_HEADERDATA, x);
    (void)curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
    (void)curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, watch);
    (void)curl_easy_setopt(curl, CURLOPT_XFERINFODATA, x);
    /* If the server has closed a kept connection, libcurl repeats the request itself. A caller that
     * names the node must know about each repetition. */
    (void)curl_easy_setopt(curl, CURLOPT_FRESH_CONNECT,
                           x->request->once && (!x->request->key || x->request->address) ? 1L : 0L);
    set_connection(&x->client->settings, curl, url);
    set_limits(&x->client->settings, curl, x->request);
    if (!set_body(x) || curl_easy_setopt(curl, CURLOPT_URL, url) != CURLE_OK)
        return false;
    (void)curl_easy_setopt(curl, CURLOPT_HTTPHEADER, x->headers);
    return true;
}

/* ---- errors ---------------------------------------------------------------------------------- */

static int explain(const struct exchange *x, CURLcode code, const char *url, struct err_text *why)
{
    const char *words = x->words[0] ? x->words : curl_easy_strerror(code);
    const char *host = strstr(url, "://") ? strstr(url, "://") + 3 : url;
    int host_len = (int)strcspn(host, "/?");
    char reason[REASON_MAX];
    long sent = 0;

    if (code == CURLE_ABORTED_BY_CALLBACK && !x->io_failed)
        return err_set(why, ERR_CANCELED, "interrupted");
    if (x->io_failed)
        return err_set(why, ERR_IO, "%s: %s", x->request->download ? "write" : "read",
                       reason_of(x->io_error, reason));
    if (x->reply->body.failed)
        return err_set(why, x->reply->body.failed,
                       "the response is larger than this shell can hold");
    if (code == CURLE_SSL_CERTPROBLEM || code == CURLE_SSL_CACERT_BADFILE)
        return err_set(why, ERR_INVALID, "%s", words);
    (void)curl_easy_getinfo(x->client->curl, CURLINFO_REQUEST_SIZE, &sent);
    if (sent > 0)
        return err_set(why, ERR_RESET, "no response from %.*s%s (%s)", host_len, host,
                       x->request->once ? ", the statement may or may not have been applied" : "",
                       words);
    return err_set(why, ERR_UNREACHABLE, "%.*s: %s", host_len, host, words);
}

int client_exchange(struct client *c, const struct client_request *r, const char *url,
                    struct client_reply *reply, struct buf *location, struct err_text *why)
{
    struct exchange x = {.client = c, .request = r, .reply = reply, .location = location};
    int rc = ERR_NOMEM;

    reply->status = 0;
    reply->status_text[0] = reply->version[0] = '\0';
    buf_reset(&reply->body, 1 << 20);
    reply->body.max_bytes = REPLY_MAX;
    if (r->upload)
        rewind(r->upload);
    if (prepare(&x, url)) {
        progress_begin(&x.progress, r->label, r->upload ? upload_bytes(r) : 0);
        const CURLcode code = curl_easy_perform(c->curl);
        progress_end(&x.progress);
        rc = code == CURLE_OK ? 0 : explain(&x, code, url, why);
    } else {
        err_set(why, rc, "out of memory");
    }
    curl_slist_free_all(x.headers);
    return rc;
}
