/* fetch_http.c — sends HTTP requests with libcurl, and waits for the responses. */
#include "fetch_int.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <rq/env_impl.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

enum {
    SEND_BUFFER_BYTES = 256 * 1024,
    HEADER_LINE_MAX = 1024 * 1024, /* of a request */
    HEADER_NAME_MAX = 128,         /* of a response; headers with a longer name are ignored */
    CONNECT_TO_MAX = 1200,
};

struct transfer {
    const struct fetch *client;
    struct env_fetch *f;
    struct fetch_stream *stream; /* may be NULL */
    CURL *curl;
    struct curl_slist *headers, *connect_to;
    uint64_t sent;   /* bytes of the body */
    int callback_rc; /* why a callback has aborted the transfer */
    char error_text[CURL_ERROR_SIZE];
};

/* ---- callbacks of libcurl -------------------------------------------------------------------- */

static size_t body_send(char *to, size_t size, size_t count, void *ctx)
{
    struct transfer *t = ctx;
    size_t got = 0;

    if (t->stream)
        t->callback_rc = t->stream->read(t->f->ctx, t->sent, to, size * count, &got);
    else
        t->callback_rc = env_fetch_body_read(&t->f->body, t->sent, to, size * count, &got);
    t->sent += got;
    return t->callback_rc ? CURL_READFUNC_ABORT : got;
}

/* libcurl sends the body again if a kept connection was closed. */
static int body_seek(void *ctx, curl_off_t offset, int origin)
{
    struct transfer *t = ctx;

    if (origin != SEEK_SET || offset < 0)
        return CURL_SEEKFUNC_CANTSEEK;
    t->sent = (uint64_t)offset;
    return CURL_SEEKFUNC_OK;
}

static void status_update(struct transfer *t)
{
    long status = 0;

    (void)curl_easy_getinfo(t->curl, CURLINFO_RESPONSE_CODE, &status);
    t->f->status = (int)status;
}

static size_t body_receive(char *bytes, size_t size, size_t count, void *ctx)
{
    struct transfer *t = ctx;

    status_update(t);
    if (t->stream)
        t->callback_rc = t->stream->write(t->f->ctx, slice_of(bytes, size * count));
    else
        t->callback_rc = env_fetch_deliver(t->f, slice_of(bytes, size * count));
    return t->callback_rc ? 0 : size * count;
}

/* The types of the parameters are libcurl's. */
static int send_count(void *ctx, char *address, char *own_address, int port, int own_port)
{
    const struct transfer *t = ctx;

    (void)address, (void)own_address, (void)port, (void)own_port;
    t->stream->send_count++;
    return CURL_PREREQFUNC_OK;
}

static int progress_report(void *ctx, curl_off_t expected, curl_off_t received, curl_off_t total,
                           curl_off_t sent)
{
    const struct transfer *t = ctx;

    (void)total;
    t->stream->progress(t->f->ctx, (uint64_t)sent, (uint64_t)received, (uint64_t)expected);
    return 0;
}

static size_t header_receive(char *line, size_t size, size_t count, void *ctx)
{
    const struct transfer *t = ctx;
    struct slice rest = slice_of(line, size * count);
    const bool is_status = text_take(&rest, "HTTP/");
    const size_t name_len = text_cut(&rest, is_status ? ' ' : ':').len;
    char name[HEADER_NAME_MAX];

    if (is_status && t->stream)
        (void)text_copy(t->stream->status_text, sizeof(t->stream->status_text), slice_trim(rest));
    if (is_status || !t->f->on_header || rest.len == 0 || name_len > HEADER_NAME_MAX)
        return size * count;
    for (size_t i = 0; i < name_len; i++)
        name[i] = line[i] >= 'A' && line[i] <= 'Z' ? (char)(line[i] - 'A' + 'a') : line[i];
    t->f->on_header(t->f->ctx, slice_of(name, name_len), slice_trim(rest));
    return size * count;
}

/* ---- options --------------------------------------------------------------------------------- */

static bool is_set(const char *text)
{
    return text && text[0] != '\0';
}

static void text_set(CURL *c, CURLoption option, const char *text)
{
    if (is_set(text))
        (void)curl_easy_setopt(c, option, text);
}

static void pem_set(CURL *c, CURLoption option, struct slice pem)
{
    struct curl_blob blob = {(void *)(uintptr_t)pem.data, pem.len, CURL_BLOB_COPY};

    if (pem.len > 0)
        (void)curl_easy_setopt(c, option, &blob);
}

static void tls_set(CURL *c, const struct env_fetch_tls *tls)
{
    (void)curl_easy_setopt(c, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    /* Go programs and OpenSSL read these variables, but libcurl does not. */
    bool has_own = is_set(tls->ca_file) || tls->ca_pem.len > 0;
    if (!has_own)
        text_set(c, CURLOPT_CAINFO, getenv("SSL_CERT_FILE"));
    if (has_own && !tls->system_ca_dir)
        (void)curl_easy_setopt(c, CURLOPT_CAPATH, NULL);
    else
        text_set(c, CURLOPT_CAPATH, getenv("SSL_CERT_DIR"));
    text_set(c, CURLOPT_CAINFO, tls->ca_file);
    text_set(c, CURLOPT_SSLCERT, tls->cert_file);
    text_set(c, CURLOPT_SSLKEY, tls->key_file);
    pem_set(c, CURLOPT_CAINFO_BLOB, tls->ca_pem);
    pem_set(c, CURLOPT_SSLCERT_BLOB, tls->cert_pem);
    pem_set(c, CURLOPT_SSLKEY_BLOB, tls->key_pem);
    (void)curl_easy_setopt(c, CURLOPT_SSL_VERIFYPEER, tls->no_verify ? 0L : 1L);
    (void)curl_easy_setopt(c, CURLOPT_SSL_VERIFYHOST, tls->no_verify ? 0L : 2L);
}

/* libcurl verifies the host of the URL. So the URL gets the name, and the connection the host. */
static int server_name_set(struct transfer *t, const char *name)
{
    char *host = NULL, *named = NULL, line[CONNECT_TO_MAX];
    CURLU *url = curl_url();

    bool ok = url && curl_url_set(url, CURLUPART_URL, t->f->url, CURLU_PATH_AS_IS) == CURLUE_OK &&
              curl_url_get(url, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
              curl_url_set(url, CURLUPART_HOST, name, 0) == CURLUE_OK &&
              curl_url_get(url, CURLUPART_URL, &named, 0) == CURLUE_OK &&
              snprintf(line, sizeof(line), "%s::%s:", name, host) < (int)sizeof(line) &&
              (t->connect_to = curl_slist_append(NULL, line)) != NULL &&
              curl_easy_setopt(t->curl, CURLOPT_URL, named) == CURLE_OK;
    (void)curl_easy_setopt(t->curl, CURLOPT_CONNECT_TO, t->connect_to);
    curl_free(host);
    curl_free(named);
    curl_url_cleanup(url);
    return ok ? 0 : ERR_INVALID;
}

static int header_add(struct transfer *t, const char *name, const char *value)
{
    struct buf line;

    buf_init(&line, HEADER_LINE_MAX);
    (void)buf_printf(&line, "%s: %s", name, value);
    (void)buf_append_byte(&line, '\0');
    struct curl_slist *longer =
        line.failed ? NULL : curl_slist_append(t->headers, (const char *)buf_slice(&line).data);
    buf_fini(&line);
    if (longer)
        t->headers = longer;
    return longer ? 0 : ERR_NOMEM;
}

/* A header without a value is not sent, and libcurl does not add its own. */
static int headers_set(struct transfer *t)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < t->f->header_count; i++)
        rc = header_add(t, t->f->headers[i].name, t->f->headers[i].value);
    if (rc == 0)
        rc = header_add(t, "Content-Type", "");
    rc = rc ? rc : header_add(t, "Expect", ""); /* the body is sent without waiting */
    (void)curl_easy_setopt(t->curl, CURLOPT_HTTPHEADER, t->headers);
    return rc;
}

/* Every method with a body is a POST for libcurl. */
static void body_set(struct transfer *t)
{
    const struct env_fetch_body *b = &t->f->body;
    const bool streams = t->stream && t->stream->read;
    const uint64_t len = streams ? t->stream->body_bytes : env_fetch_body_len(b);
    CURL *c = t->curl;

    if (strcmp(t->f->method, "GET") == 0)
        return;
    if (strcmp(t->f->method, "HEAD") == 0) {
        (void)curl_easy_setopt(c, CURLOPT_NOBODY, 1L);
        return;
    }
    (void)curl_easy_setopt(c, CURLOPT_POST, 1L);
    (void)curl_easy_setopt(c, CURLOPT_CUSTOMREQUEST, t->f->method);
    (void)curl_easy_setopt(c, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)len);
    if (!streams && len == b->head.len) { /* a short one is sent together with the headers */
        (void)curl_easy_setopt(c, CURLOPT_POSTFIELDS,
                               b->head.len ? (const char *)b->head.data : "");
        return;
    }
    (void)curl_easy_setopt(c, CURLOPT_READFUNCTION, body_send);
    (void)curl_easy_setopt(c, CURLOPT_READDATA, t);
    (void)curl_easy_setopt(c, CURLOPT_SEEKFUNCTION, body_seek);
    (void)curl_easy_setopt(c, CURLOPT_SEEKDATA, t);
    (void)curl_easy_setopt(c, CURLOPT_UPLOAD_BUFFERSIZE, (long)SEND_BUFFER_BYTES);
}

/* A proxy cannot reach this machine, or the metadata service of its cloud, by such an address. */
static bool is_local(const char *text)
{
    CURLU *url = curl_url();
    char *host = NULL;
    uint8_t v4[4];

    bool local =
        url && curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK &&
        curl_url_get(url, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
        (strcasecmp(host, "localhost") == 0 || strcmp(host, "[::1]") == 0 ||
         (inet_pton(AF_INET, host, v4) == 1 && (v4[0] == 127 || (v4[0] == 169 && v4[1] == 254))));
    curl_free(host);
    curl_url_cleanup(url);
    return local;
}

static int protocol_set(CURL *c, const struct env_fetch *f)
{
    bool https = strncasecmp(f->url, "https://", 8) == 0;

    (void)curl_easy_setopt(c, CURLOPT_PROTOCOLS_STR, https ? "https" : "http,https");
    if (f->http1)
        (void)curl_easy_setopt(c, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    if (f->http2 || is_local(f->url))
        (void)curl_easy_setopt(c, CURLOPT_PROXY, "");
    else if (!https && !getenv("http_proxy")) /* libcurl reads this one only in lower case */
        text_set(c, CURLOPT_PROXY, getenv("HTTP_PROXY"));
    if (!f->http2)
        return 0;
    long version = https ? CURL_HTTP_VERSION_2TLS : CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE;
    return curl_easy_setopt(c, CURLOPT_HTTP_VERSION, version) == CURLE_OK ? 0 : ERR_NOT_SUPPORTED;
}

/* A program that the process starts would inherit the sockets of libcurl. */
static int socket_prepare(void *ctx, curl_socket_t fd, curlsocktype purpose)
{
    (void)ctx;
    (void)purpose;
    return fcntl(fd, F_SETFD, FD_CLOEXEC) == 0 ? CURL_SOCKOPT_OK : CURL_SOCKOPT_ERROR;
}

static int options_set(struct transfer *t)
{
    const struct env_fetch *f = t->f;
    CURL *c = t->curl;

    if (curl_easy_setopt(c, CURLOPT_URL, f->url) != CURLE_OK)
        return ERR_NOMEM;
    (void)curl_easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(c, CURLOPT_SOCKOPTFUNCTION, socket_prepare);
    (void)curl_easy_setopt(c, CURLOPT_PATH_AS_IS, 1L); /* a signature may cover the path */
    (void)curl_easy_setopt(c, CURLOPT_USERAGENT, "rqlited");
    (void)curl_easy_setopt(c, CURLOPT_ERRORBUFFER, t->error_text);
    (void)curl_easy_setopt(c, CURLOPT_WRITEFUNCTION, body_receive);
    (void)curl_easy_setopt(c, CURLOPT_WRITEDATA, t);
    (void)curl_easy_setopt(c, CURLOPT_HEADERFUNCTION, header_receive);
    (void)curl_easy_setopt(c, CURLOPT_HEADERDATA, t);
    if (f->user) {
        (void)curl_easy_setopt(c, CURLOPT_USERNAME, f->user);
        (void)curl_easy_setopt(c, CURLOPT_PASSWORD, f->password);
    }
    if (t->stream) {
        (void)curl_easy_setopt(c, CURLOPT_ACCEPT_ENCODING, "gzip");
        (void)curl_easy_setopt(c, CURLOPT_NOPROGRESS, 0L);
        (void)curl_easy_setopt(c, CURLOPT_XFERINFOFUNCTION, progress_report);
        (void)curl_easy_setopt(c, CURLOPT_XFERINFODATA, t);
        (void)curl_easy_setopt(c, CURLOPT_PREREQFUNCTION, send_count);
        (void)curl_easy_setopt(c, CURLOPT_PREREQDATA, t);
    }
    (void)curl_easy_setopt(c, CURLOPT_TIMEOUT_MS, (long)f->timeout_ms);
    (void)curl_easy_setopt(c, CURLOPT_CONNECTTIMEOUT_MS, (long)f->connect_ms);
    (void)curl_easy_setopt(c, CURLOPT_LOW_SPEED_LIMIT, f->stall_ms ? 1L : 0L);
    (void)curl_easy_setopt(c, CURLOPT_LOW_SPEED_TIME, (long)((f->stall_ms + 999) / 1000));
    (void)curl_easy_setopt(c, CURLOPT_QUICK_EXIT, 1L); /* the limits also apply to DNS */

    tls_set(c, &f->tls);
    body_set(t);
    int rc = protocol_set(c, f);
    if (rc == 0 && is_set(f->tls.server_name))
        rc = server_name_set(t, f->tls.server_name);
    return rc ? rc : headers_set(t);
}

/* ---- the transfer ---------------------------------------------------------------------------- */

static int code_of(CURLcode result)
{
    switch ((int)result) {
    case CURLE_OPERATION_TIMEDOUT:
        return ERR_TIMEOUT;
    case CURLE_COULDNT_CONNECT:
        return ERR_REFUSED;
    case CURLE_OUT_OF_MEMORY:
        return ERR_NOMEM;
    case CURLE_URL_MALFORMAT:
    case CURLE_UNSUPPORTED_PROTOCOL:
        return ERR_INVALID;
    case CURLE_SSL_CERTPROBLEM:
    case CURLE_SSL_CACERT_BADFILE:
        return ERR_PERMISSION;
    case CURLE_PEER_FAILED_VERIFICATION:
        return ERR_IDENTITY;
    default:
        return ERR_UNREACHABLE;
    }
}

/* Returns 0 when all transfers have ended, successfully or not; ERR_CANCELED; ERR_NOMEM. */
static int transfers_await(const struct fetch *client, CURLM *multi, const atomic_bool *cancel)
{
    CURLMcode rc = CURLM_OK;
    int running = 1;

    while (rc == CURLM_OK && running > 0 && !fetch_is_canceled(client, cancel)) {
        rc = curl_multi_perform(multi, &running);
        if (rc == CURLM_OK && running > 0)
            rc = curl_multi_poll(multi, NULL, 0, FETCH_CANCEL_CHECK_MS, NULL);
    }
    if (rc == CURLM_OUT_OF_MEMORY)
        return ERR_NOMEM;
    return rc == CURLM_OK && running > 0 ? ERR_CANCELED : 0;
}

/* Returns 0 and *result when the transfer has ended, successfully or not; ERR_CANCELED;
 * ERR_NOMEM. */
static int perform(struct transfer *t, CURLM *multi, const atomic_bool *cancel, CURLcode *result)
{
    const int rc = curl_multi_add_handle(multi, t->curl) == CURLM_OK
                       ? transfers_await(t->client, multi, cancel)
                       : ERR_NOMEM;
    int left = 0;
    long sent = 0;

    const CURLMsg *m = curl_multi_info_read(multi, &left);
    *result = m ? m->data.result : CURLE_FAILED_INIT;
    status_update(t);
    if (t->stream)
        t->stream->sent = curl_easy_getinfo(t->curl, CURLINFO_REQUEST_SIZE, &sent) || sent > 0;
    (void)curl_multi_remove_handle(multi, t->curl);
    return rc ? rc : t->callback_rc;
}

int fetch_http_once(struct fetch *client, struct env_fetch *f, struct fetch_stream *stream,
                    const atomic_bool *cancel, struct err_text *why)
{
    int rc = fetch_libraries_start(client, why);
    if (rc)
        return rc;
    const struct fetch_handles h = fetch_handles_take(client, f->keeps_connection);
    struct transfer t = {.client = client, .f = f, .stream = stream, .curl = h.curl};
    CURLcode result = CURLE_OK;

    rc = h.curl && h.multi ? options_set(&t) : ERR_NOMEM;
    if (rc == 0)
        rc = perform(&t, h.multi, cancel, &result);
    if (rc)
        (void)err_set(why, rc, "%s", err_text_of(rc));
    else if (result != CURLE_OK)
        rc = err_set(why, code_of(result), "%s",
                     t.error_text[0] != '\0' ? t.error_text : curl_easy_strerror(result));
    fetch_handles_release(client, h, f->keeps_connection);
    curl_slist_free_all(t.headers);
    curl_slist_free_all(t.connect_to);
    return rc;
}

/* Sets the status of each transfer that has ended with a complete response, and clears the others. */
static void statuses_set(struct transfer *all, size_t count, CURLM *multi)
{
    int left = 0;

    for (size_t i = 0; i < count; i++)
        all[i].f->status = 0;
    for (const CURLMsg *m; multi && (m = curl_multi_info_read(multi, &left));)
        for (size_t i = 0; i < count; i++)
            if (all[i].curl == m->easy_handle && m->data.result == CURLE_OK)
                status_update(&all[i]);
}

void fetch_http_all(struct fetch *client, struct env_fetch *all, size_t count,
                    const atomic_bool *cancel)
{
    struct transfer transfers[ENV_FETCH_ALL_MAX];
    struct err_text unused;
    CURLM *multi = fetch_libraries_start(client, &unused) == 0 ? curl_multi_init() : NULL;

    for (size_t i = 0; i < count; i++) {
        struct transfer *t = &transfers[i];
        *t = (struct transfer){
            .client = client, .f = &all[i], .curl = multi ? curl_easy_init() : NULL};
        if (t->curl && options_set(t) == 0)
            (void)curl_multi_add_handle(multi, t->curl);
    }
    if (multi)
        (void)transfers_await(client, multi, cancel);
    statuses_set(transfers, count, multi);
    for (const struct transfer *t = transfers; t < transfers + count; t++) {
        if (!t->curl)
            continue;
        (void)curl_multi_remove_handle(multi, t->curl);
        curl_easy_cleanup(t->curl);
        curl_slist_free_all(t->headers);
        curl_slist_free_all(t->connect_to);
    }
    if (multi)
        (void)curl_multi_cleanup(multi);
}
