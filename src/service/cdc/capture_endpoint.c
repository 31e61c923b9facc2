/* capture_endpoint.c — delivers one envelope of changes to a URL or to stdout (operations.md §3.3).
 * It runs in one job at a time, and checks *cancel ten times per second. */
#include <rq/capture.h>

#include <curl/curl.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <rq/host_file.h>
#include <rq/util/mem.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

enum { CANCEL_CHECK_MS = 100, REDIRECTS_MAX = 10, HOST_LINE_MAX = 600 };

struct capture_http {
    CURL *curl;
    CURLM *multi; /* keeps the connection between two envelopes */
    CURLU *url;
    struct curl_slist *headers, *connect_to;
    char *masked_url;
    char error_text[CURL_ERROR_SIZE];
};

static int stdout_write(struct slice s, const atomic_bool *cancel, struct err_text *why)
{
    struct pollfd fd = {.fd = STDOUT_FILENO, .events = POLLOUT};

    while (s.len > 0) {
        if (poll(&fd, 1, CANCEL_CHECK_MS) <= 0) {
            if (atomic_load(cancel))
                return err_set(why, ERR_CANCELED, "canceled");
            continue;
        }
        ssize_t n = write(fd.fd, s.data, s.len < PIPE_BUF ? s.len : PIPE_BUF); /* does not block */
        if (n < 0 && errno != EINTR && errno != EAGAIN)
            return err_set(why, ERR_IO, "cannot write to stdout: errno %d", errno);
        if (n > 0)
            s = slice_of(s.data + n, s.len - (size_t)n);
    }
    return 0;
}

static int stdout_post(void *ctx, struct slice body, const atomic_bool *cancel,
                       struct err_text *why)
{
    int rc = stdout_write(body, cancel, why);

    (void)ctx;
    return rc ? rc : stdout_write(slice_str("\n"), cancel, why);
}

static size_t discard(char *bytes, size_t size, size_t count, void *ctx)
{
    (void)bytes;
    (void)ctx;
    return size * count;
}

static int http_post(void *ctx, struct slice body, const atomic_bool *cancel, struct err_text *why)
{
    struct capture_http *h = ((struct capture *)ctx)->http;
    int running = 0, left = 0;
    long status = 0;

    h->error_text[0] = '\0';
    (void)curl_easy_setopt(h->curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body.len);
    (void)curl_easy_setopt(h->curl, CURLOPT_POSTFIELDS, body.data);
    CURLMcode rc = curl_multi_add_handle(h->multi, h->curl);
    while (rc == CURLM_OK && curl_multi_perform(h->multi, &running) == CURLM_OK && running > 0 &&
           !atomic_load(cancel))
        rc = curl_multi_poll(h->multi, NULL, 0, CANCEL_CHECK_MS, NULL);
    const CURLMsg *m = curl_multi_info_read(h->multi, &left);
    CURLcode result = m ? m->data.result : CURLE_ABORTED_BY_CALLBACK;
    (void)curl_easy_getinfo(h->curl, CURLINFO_RESPONSE_CODE, &status);
    (void)curl_multi_remove_handle(h->multi, h->curl);
    if (result != CURLE_OK)
        return err_set(why, ERR_UNREACHABLE, "%s",
                       h->error_text[0] != '\0' ? h->error_text : curl_easy_strerror(result));
    return status == 200 || status == 202
               ? 0
               : err_set(why, ERR_REFUSED, "status %ld; only 200 and 202 are a success", status);
}

/* libcurl verifies the host of the URL. So the URL gets the name, and the connection the host. */
static bool server_name_set(struct capture_http *h, const char *url, const char *name)
{
    char *host = NULL, *named = NULL, line[HOST_LINE_MAX];

    bool ok = curl_url_set(h->url, CURLUPART_URL, url, 0) == CURLUE_OK &&
              curl_url_get(h->url, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
              curl_url_set(h->url, CURLUPART_HOST, name, 0) == CURLUE_OK &&
              curl_url_get(h->url, CURLUPART_URL, &named, 0) == CURLUE_OK &&
              snprintf(line, sizeof(line), "%s::%s:", name, host) < (int)sizeof(line) &&
              (h->connect_to = curl_slist_append(NULL, line)) != NULL &&
              curl_easy_setopt(h->curl, CURLOPT_URL, named) == CURLE_OK;
    (void)curl_easy_setopt(h->curl, CURLOPT_CONNECT_TO, h->connect_to);
    curl_free(host);
    curl_free(named);
    return ok;
}

static int tls_set(const struct capture *c, struct err_text *why)
{
    const char *files[] = {c->ca_file, c->cert_file, c->key_file};
    const CURLoption options[] = {CURLOPT_CAINFO, CURLOPT_SSLCERT, CURLOPT_SSLKEY};
    CURL *curl = c->http->curl;

    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct buf text;
        if (!files[i])
            continue;
        buf_init(&text, HOST_FILE_PEM_MAX);
        int rc = host_file_read(files[i], &text, why); /* reports a wrong path at the start */
        buf_fini(&text);
        if (rc)
            return rc;
        (void)curl_easy_setopt(curl, options[i], files[i]);
    }
    if (c->ca_file)
        (void)curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, c->insecure ? 0L : 1L);
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, c->insecure ? 0L : 2L);
    if (c->server_name && !server_name_set(c->http, c->endpoint, c->server_name))
        return err_set(why, ERR_INVALID, "server_name is not a host name");
    return 0;
}

static bool url_mask(struct capture_http *h, const char *url)
{
    char *password = NULL;

    bool ok = curl_url_set(h->url, CURLUPART_URL, url, 0) == CURLUE_OK;
    if (ok && curl_url_get(h->url, CURLUPART_PASSWORD, &password, 0) != CURLUE_NO_PASSWORD)
        ok = curl_url_set(h->url, CURLUPART_PASSWORD, "xxxxx", 0) == CURLUE_OK;
    curl_free(password);
    return ok && curl_url_get(h->url, CURLUPART_URL, &h->masked_url, 0) == CURLUE_OK;
}

static int http_open(struct capture *c, bool https, struct err_text *why)
{
    struct capture_http *h = c->http = mem_must_zalloc(sizeof(*h));

    (void)curl_global_init(CURL_GLOBAL_DEFAULT);
    h->curl = curl_easy_init();
    h->multi = curl_multi_init();
    h->url = curl_url();
    h->headers = curl_slist_append(NULL, "Content-Type: application/json");
    if (!h->curl || !h->multi || !h->url || !h->headers ||
        !curl_slist_append(h->headers, "Expect:"))
        return err_set(why, ERR_NOMEM, "out of memory");
    if (!url_mask(h, c->endpoint))
        return err_set(why, ERR_INVALID, "endpoint is not a valid URL");
    (void)curl_easy_setopt(h->curl, CURLOPT_URL, c->endpoint);
    (void)curl_easy_setopt(h->curl, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(h->curl, CURLOPT_PROTOCOLS_STR, https ? "https" : "http,https");
    (void)curl_easy_setopt(h->curl, CURLOPT_USERAGENT, "rqlited");
    (void)curl_easy_setopt(h->curl, CURLOPT_HTTPHEADER, h->headers);
    (void)curl_easy_setopt(h->curl, CURLOPT_ERRORBUFFER, h->error_text);
    (void)curl_easy_setopt(h->curl, CURLOPT_WRITEFUNCTION, discard);
    (void)curl_easy_setopt(h->curl, CURLOPT_TIMEOUT_MS, (long)(c->timeout_ns / ENV_MS_NS));
    (void)curl_easy_setopt(h->curl, CURLOPT_FOLLOWLOCATION, 1L);
    (void)curl_easy_setopt(h->curl, CURLOPT_MAXREDIRS, (long)REDIRECTS_MAX);
    /* The 200 of a GET without the body must not count as a delivery. */
    (void)curl_easy_setopt(h->curl, CURLOPT_POSTREDIR, (long)CURL_REDIR_POST_ALL);
    c->config.post = http_post;
    c->config.sink_name = h->masked_url;
    return tls_set(c, why);
}

int capture_endpoint_open(struct capture *c, struct err_text *why)
{
    bool https = strncasecmp(c->endpoint, "https://", 8) == 0;

    if (https || strncasecmp(c->endpoint, "http://", 7) == 0)
        return http_open(c, https, why);
    if (strcasecmp(c->endpoint, "stdout") == 0)
        c->config.post = stdout_post;
    else if (strcasecmp(c->endpoint, "stream") != 0)
        return err_set(why, ERR_INVALID, "cdc: unsupported scheme \"%.*s\"",
                       (int)strcspn(c->endpoint, ":"), c->endpoint);
    c->config.sink_name = c->config.post ? "stdout" : "stream";
    return 0;
}

void capture_endpoint_close(struct capture *c)
{
    struct capture_http *h = c->http;

    if (!h)
        return;
    curl_easy_cleanup(h->curl);
    (void)curl_multi_cleanup(h->multi);
    curl_url_cleanup(h->url);
    curl_slist_free_all(h->headers);
    curl_slist_free_all(h->connect_to);
    curl_free(h->masked_url);
    curl_global_cleanup();
    mem_free(h);
}
