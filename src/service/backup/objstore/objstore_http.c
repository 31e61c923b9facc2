/* objstore_http.c — sends one HTTP request with libcurl. A request body can be read from a file
 * during the transfer, and a response can be written to a file. Used in jobs: it blocks, and checks
 * *cancel ten times per second. */
#include "objstore_int.h"

#include <curl/curl.h>
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

enum {
    CONNECT_MS = 10 * 1000,
    STALL_S = 60, /* without any byte in either direction */
    CANCEL_CHECK_MS = 100,
    PAUSE_MS = 500, /* before the second attempt; doubled each time */
    SEND_BUFFER_BYTES = 256 * 1024,
    STATUS_OK = 200,
    STATUS_REQUEST_TIMEOUT = 408,
    STATUS_TOO_MANY = 429,
    STATUS_SERVER_ERROR = 500,
    STATUS_NOT_IMPLEMENTED = 501,
};

struct transfer {
    struct objstore_exchange *x;
    CURL *curl;
    CURLM *multi;
    struct curl_slist *headers;
    char error_text[CURL_ERROR_SIZE];
};

void objstore_header_add(struct objstore_exchange *x, const char *name, const char *value)
{
    ASSERT(x->header_count < OBJSTORE_HEADERS_MAX);
    x->headers[x->header_count++] = (struct objstore_header){name, value};
}

/* ---- callbacks of libcurl -------------------------------------------------------------------- */

static size_t copy_from(struct slice s, uint64_t at, char *to, size_t room)
{
    size_t left = s.len - (size_t)at;
    size_t len = left < room ? left : room;
    memcpy(to, s.data + at, len);
    return len;
}

static size_t send_bytes(char *to, size_t size, size_t count, void *ctx)
{
    struct objstore_exchange *x = ctx;
    size_t room = size * count;
    uint64_t file_end = x->head.len + x->len;
    size_t got = 0;
    if (x->sent < x->head.len) {
        got = copy_from(x->head, x->sent, to, room);
    } else if (x->sent < file_end) {
        uint64_t left = file_end - x->sent;
        x->file_rc = env_file_read(x->file, to, left < room ? (size_t)left : room,
                                   x->offset + (x->sent - x->head.len), &got);
        if (x->file_rc != 0 || got == 0)
            return CURL_READFUNC_ABORT;
    } else if (x->sent < file_end + x->tail.len) {
        got = copy_from(x->tail, x->sent - file_end, to, room);
    }
    x->sent += got;
    return got;
}

/* libcurl sends the body again after it found that a kept connection was closed. */
static int send_seek(void *ctx, curl_off_t offset, int origin)
{
    struct objstore_exchange *x = ctx;
    if (origin != SEEK_SET || offset < 0)
        return CURL_SEEKFUNC_CANTSEEK;
    x->sent = (uint64_t)offset;
    return CURL_SEEKFUNC_OK;
}

static size_t take_bytes(char *bytes, size_t size, size_t count, void *ctx)
{
    struct transfer *t = ctx;
    struct objstore_exchange *x = t->x;
    size_t len = size * count;
    long status = 0;
    (void)curl_easy_getinfo(t->curl, CURLINFO_RESPONSE_CODE, &status);
    if (!x->into || status != STATUS_OK)
        return buf_append(&x->answer, bytes, len) == 0 ? len : 0;
    x->file_rc = env_file_write(x->into, bytes, len, x->received);
    if (x->file_rc != 0)
        return 0;
    x->received += len;
    return len;
}

static void take_value(const char *line, size_t len, const char *name, char *out, size_t cap)
{
    size_t name_len = strlen(name);
    if (len <= name_len || strncasecmp(line, name, name_len) != 0 || line[name_len] != ':')
        return;
    line += name_len + 1;
    len -= name_len + 1;
    while (len > 0 && (*line == ' ' || *line == '\t')) {
        line++;
        len--;
    }
    while (len > 0 && (line[len - 1] == '\n' || line[len - 1] == '\r' || line[len - 1] == ' '))
        len--;
    if (len >= cap)
        return;
    memcpy(out, line, len);
    out[len] = '\0';
}

static size_t take_header(char *line, size_t size, size_t count, void *ctx)
{
    struct objstore_exchange *x = ctx;
    take_value(line, size * count, "etag", x->etag, sizeof(x->etag));
    take_value(line, size * count, "x-amz-meta-x-rqlite-auto-backup-id", x->mark.id,
               sizeof(x->mark.id));
    take_value(line, size * count, "x-amz-meta-x-rqlite-auto-backup-cluster", x->mark.cluster,
               sizeof(x->mark.cluster));
    return size * count;
}

/* ---- preparation ----------------------------------------------------------------------------- */

static int set_headers(struct transfer *t)
{
    struct buf line;
    int rc = 0;
    buf_init(&line, OBJSTORE_ANSWER_MAX);
    for (size_t i = 0; rc == 0 && i <= t->x->header_count; i++) {
        buf_reset(&line, OBJSTORE_ANSWER_MAX);
        /* Disables "Expect: 100-continue": send the body without waiting. */
        if (i == t->x->header_count)
            (void)buf_append_str(&line, "Expect:");
        else
            (void)buf_printf(&line, "%s: %s", t->x->headers[i].name, t->x->headers[i].value);
        (void)buf_append_byte(&line, '\0');
        struct curl_slist *longer =
            line.failed ? NULL : curl_slist_append(t->headers, (const char *)buf_slice(&line).data);
        rc = longer ? 0 : ERR_NOMEM;
        t->headers = longer ? longer : t->headers;
    }
    buf_fini(&line);
    (void)curl_easy_setopt(t->curl, CURLOPT_HTTPHEADER, t->headers);
    return rc;
}

static void set_body(struct transfer *t)
{
    struct objstore_exchange *x = t->x;
    if (strcmp(x->method, "GET") == 0)
        return;
    if (strcmp(x->method, "HEAD") == 0) {
        (void)curl_easy_setopt(t->curl, CURLOPT_NOBODY, 1L);
        return;
    }
    (void)curl_easy_setopt(t->curl, CURLOPT_UPLOAD, 1L);
    (void)curl_easy_setopt(t->curl, CURLOPT_CUSTOMREQUEST, x->method);
    (void)curl_easy_setopt(t->curl, CURLOPT_INFILESIZE_LARGE,
                           (curl_off_t)(x->head.len + x->len + x->tail.len));
    (void)curl_easy_setopt(t->curl, CURLOPT_READFUNCTION, send_bytes);
    (void)curl_easy_setopt(t->curl, CURLOPT_READDATA, x);
    (void)curl_easy_setopt(t->curl, CURLOPT_SEEKFUNCTION, send_seek);
    (void)curl_easy_setopt(t->curl, CURLOPT_SEEKDATA, x);
    (void)curl_easy_setopt(t->curl, CURLOPT_UPLOAD_BUFFERSIZE, (long)SEND_BUFFER_BYTES);
}

/* CA certificates: the same variables as in Go programs and the AWS CLI. */
static void set_authorities(struct transfer *t)
{
    const char *file = getenv("AWS_CA_BUNDLE");
    if (!file || file[0] == '\0')
        file = getenv("SSL_CERT_FILE");
    const char *dir = getenv("SSL_CERT_DIR");
    if (file && file[0] != '\0')
        (void)curl_easy_setopt(t->curl, CURLOPT_CAINFO, file);
    if (dir && dir[0] != '\0')
        (void)curl_easy_setopt(t->curl, CURLOPT_CAPATH, dir);
}

static int prepare(struct transfer *t, const struct objstore_limits *l)
{
    CURL *c = t->curl;
    if (l->deadline_ns != 0) {
        uint64_t now_ns = env_now_ns(l->env);
        if (now_ns >= l->deadline_ns)
            return ERR_TIMEOUT;
        (void)curl_easy_setopt(c, CURLOPT_TIMEOUT_MS,
                               (long)((l->deadline_ns - now_ns) / ENV_MS_NS + 1));
    }
    (void)curl_easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(c, CURLOPT_PROTOCOLS_STR, "http,https");
    (void)curl_easy_setopt(c, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    (void)curl_easy_setopt(c, CURLOPT_PATH_AS_IS, 1L); /* or the signature would not match */
    (void)curl_easy_setopt(c, CURLOPT_USERAGENT, "rqlited");
    (void)curl_easy_setopt(c, CURLOPT_ERRORBUFFER, t->error_text);
    (void)curl_easy_setopt(c, CURLOPT_CONNECTTIMEOUT_MS, (long)CONNECT_MS);
    (void)curl_easy_setopt(c, CURLOPT_LOW_SPEED_LIMIT, 1L);
    (void)curl_easy_setopt(c, CURLOPT_LOW_SPEED_TIME, (long)STALL_S);
    (void)curl_easy_setopt(c, CURLOPT_WRITEFUNCTION, take_bytes);
    (void)curl_easy_setopt(c, CURLOPT_WRITEDATA, t);
    (void)curl_easy_setopt(c, CURLOPT_HEADERFUNCTION, take_header);
    (void)curl_easy_setopt(c, CURLOPT_HEADERDATA, t->x);
    if (curl_easy_setopt(c, CURLOPT_URL, t->x->url) != CURLE_OK)
        return ERR_NOMEM;
    set_authorities(t);
    set_body(t);
    return set_headers(t);
}

/* ---- one request ----------------------------------------------------------------------------- */

/* 0 when the request is over, with or without success; ERR_CANCELED. */
static int perform(struct transfer *t, const atomic_bool *cancel, CURLcode *result)
{
    int running = 1, left = 0;
    while (running > 0) {
        if (atomic_load(cancel))
            return ERR_CANCELED;
        if (curl_multi_perform(t->multi, &running) != CURLM_OK)
            return 0;
        if (running > 0 && curl_multi_poll(t->multi, NULL, 0, CANCEL_CHECK_MS, NULL) != CURLM_OK)
            return 0;
    }
    for (CURLMsg *m; (m = curl_multi_info_read(t->multi, &left)) != NULL;)
        if (m->msg == CURLMSG_DONE)
            *result = m->data.result;
    return 0;
}

static int code_of(CURLcode result)
{
    switch ((int)result) {
    case CURLE_OK:
        return 0;
    case CURLE_OPERATION_TIMEDOUT:
        return ERR_TIMEOUT;
    case CURLE_COULDNT_CONNECT:
        return ERR_REFUSED;
    case CURLE_OUT_OF_MEMORY:
        return ERR_NOMEM;
    case CURLE_URL_MALFORMAT:
    case CURLE_UNSUPPORTED_PROTOCOL:
        return ERR_INVALID;
    case CURLE_PEER_FAILED_VERIFICATION:
        return ERR_IDENTITY;
    default:
        return ERR_UNREACHABLE;
    }
}

static void answer_reset(struct objstore_exchange *x)
{
    x->sent = x->received = 0;
    x->status = 0;
    x->file_rc = 0;
    x->etag[0] = '\0';
    memset(&x->mark, 0, sizeof(x->mark));
    buf_reset(&x->answer, OBJSTORE_ANSWER_MAX);
}

int objstore_http(struct objstore_exchange *x, const struct objstore_limits *l,
                  struct err_text *why)
{
    struct transfer t = {.x = x, .curl = curl_easy_init(), .multi = curl_multi_init()};
    CURLcode result = CURLE_FAILED_INIT;
    answer_reset(x);
    int rc = t.curl && t.multi ? prepare(&t, l) : ERR_NOMEM;
    if (rc == 0 && curl_multi_add_handle(t.multi, t.curl) != CURLM_OK)
        rc = ERR_NOMEM;
    if (rc == 0)
        rc = perform(&t, l->cancel, &result);
    if (rc == 0)
        rc = x->file_rc ? x->file_rc : code_of(result);
    if (rc == 0)
        (void)curl_easy_getinfo(t.curl, CURLINFO_RESPONSE_CODE, &x->status);
    else
        (void)err_set(why, rc, "%s %.*s: %s", x->method, (int)strcspn(x->url, "?"), x->url,
                      t.error_text[0] != '\0' && !x->file_rc ? t.error_text : err_text_of(rc));
    if (t.curl && t.multi)
        (void)curl_multi_remove_handle(t.multi, t.curl);
    curl_slist_free_all(t.headers);
    curl_easy_cleanup(t.curl);
    (void)curl_multi_cleanup(t.multi);
    return rc;
}

/* ---- repeated requests ----------------------------------------------------------------------- */

static bool is_passing(int rc, long status)
{
    if (rc != 0)
        return rc == ERR_TIMEOUT || rc == ERR_REFUSED || rc == ERR_UNREACHABLE;
    return status == STATUS_REQUEST_TIMEOUT || status == STATUS_TOO_MANY ||
           (status >= STATUS_SERVER_ERROR && status != STATUS_NOT_IMPLEMENTED);
}

bool objstore_pause(uint64_t ms, const struct objstore_limits *l)
{
    uint64_t end_ns = env_now_ns(l->env) + ms * ENV_MS_NS;
    CURLM *timer = curl_multi_init(); /* env has no call that only waits */
    bool continues = timer != NULL;
    while (continues && env_now_ns(l->env) < end_ns) {
        continues = curl_multi_poll(timer, NULL, 0, CANCEL_CHECK_MS, NULL) == CURLM_OK &&
                    !atomic_load(l->cancel) &&
                    (l->deadline_ns == 0 || env_now_ns(l->env) < l->deadline_ns);
    }
    (void)curl_multi_cleanup(timer);
    return continues;
}

int objstore_http_repeat(int (*once)(void *ctx), void *ctx, struct objstore_exchange *x,
                         const struct objstore_limits *l)
{
    uint64_t pause_ms = PAUSE_MS;
    int rc = once(ctx);
    for (int i = 1; i < OBJSTORE_ATTEMPTS && is_passing(rc, x->status); i++) {
        if (!objstore_pause(pause_ms + env_random_u64(l->env) % pause_ms, l))
            break;
        pause_ms *= 2;
        rc = once(ctx);
    }
    return rc;
}
