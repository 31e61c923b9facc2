/* otlp_send.c — one unary gRPC call with libcurl, on a new connection. The result is in the trailer
 * grpc-status. Source: doc/PROTOCOL-HTTP2.md of gRPC. */
#include "otlp_int.h"

#include <curl/curl.h>
#include <stdio.h>

enum { TIMEOUT_MS = 4000, CANCEL_CHECK_MS = 100, URL_BYTES = 512 };

struct call {
    CURL *curl;
    CURLM *multi;
    struct curl_slist *headers;
    char status[8], message[256]; /* of gRPC; "": not received */
    char error[CURL_ERROR_SIZE];
};

/* Copies the printable characters of the value if the line has this name. */
static void value_take(struct slice line, const char *name, char *out, size_t cap)
{
    size_t len = 0;

    if (line.len < strlen(name) || memcmp(line.data, name, strlen(name)) != 0)
        return;
    for (size_t i = strlen(name); i < line.len && len + 1 < cap; i++)
        if (line.data[i] >= ' ' && line.data[i] <= '~')
            out[len++] = (char)line.data[i];
    out[len] = '\0';
}

static size_t on_header(char *line, size_t size, size_t count, void *ctx)
{
    struct call *c = ctx;

    value_take(slice_of(line, size * count), "grpc-status: ", c->status, sizeof(c->status));
    value_take(slice_of(line, size * count), "grpc-message: ", c->message, sizeof(c->message));
    return size * count;
}

static size_t on_body(char *bytes, size_t size, size_t count, void *ctx)
{
    (void)bytes;
    (void)ctx;
    return size * count;
}

static void tls_set(CURL *curl, const struct otlp_config *config)
{
    (void)curl_easy_setopt(curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    if (config->no_verify) {
        (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 0L);
        (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    if (config->ca_path[0] != '\0') {
        (void)curl_easy_setopt(curl, CURLOPT_CAINFO, config->ca_path);
        (void)curl_easy_setopt(curl, CURLOPT_CAPATH, NULL); /* not the CAs of the system */
    }
    if (config->cert_path[0] != '\0') {
        (void)curl_easy_setopt(curl, CURLOPT_SSLCERT, config->cert_path);
        (void)curl_easy_setopt(curl, CURLOPT_SSLKEY, config->key_path);
    }
}

static CURLcode prepare(struct call *c, const struct otlp_config *config, struct slice message)
{
    char url[URL_BYTES];

    c->headers = curl_slist_append(NULL, "content-type: application/grpc");
    if (!c->curl || !c->multi || !c->headers || !curl_slist_append(c->headers, "te: trailers"))
        return CURLE_OUT_OF_MEMORY;
    (void)snprintf(url, sizeof(url),
                   "%s://%s%s/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
                   config->insecure ? "http" : "https",
                   config->endpoint[0] == ':' ? "localhost" : "", config->endpoint);
    (void)curl_easy_setopt(c->curl, CURLOPT_URL, url);
    (void)curl_easy_setopt(c->curl, CURLOPT_PROXY, "");
    (void)curl_easy_setopt(c->curl, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(c->curl, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS);
    (void)curl_easy_setopt(c->curl, CURLOPT_QUICK_EXIT, 1L); /* the limit also applies to DNS */
    (void)curl_easy_setopt(c->curl, CURLOPT_USERAGENT, "rqlited");
    (void)curl_easy_setopt(c->curl, CURLOPT_ERRORBUFFER, c->error);
    (void)curl_easy_setopt(c->curl, CURLOPT_HTTPHEADER, c->headers);
    (void)curl_easy_setopt(c->curl, CURLOPT_POSTFIELDSIZE, (long)message.len);
    (void)curl_easy_setopt(c->curl, CURLOPT_POSTFIELDS, (const char *)message.data);
    (void)curl_easy_setopt(c->curl, CURLOPT_HEADERFUNCTION, on_header);
    (void)curl_easy_setopt(c->curl, CURLOPT_HEADERDATA, c);
    (void)curl_easy_setopt(c->curl, CURLOPT_WRITEFUNCTION, on_body);
    tls_set(c->curl, config);
    long version = config->insecure ? CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE : CURL_HTTP_VERSION_2TLS;
    return curl_easy_setopt(c->curl, CURLOPT_HTTP_VERSION, version);
}

static CURLcode perform(struct call *c, const atomic_bool *cancel)
{
    CURLMcode rc = curl_multi_add_handle(c->multi, c->curl);
    int running = 1, left;

    while (rc == CURLM_OK && running > 0 && !atomic_load(cancel)) {
        rc = curl_multi_perform(c->multi, &running);
        if (rc == CURLM_OK && running > 0)
            rc = curl_multi_poll(c->multi, NULL, 0, CANCEL_CHECK_MS, NULL);
    }
    const CURLMsg *m = curl_multi_info_read(c->multi, &left);
    CURLcode result = m ? m->data.result : CURLE_ABORTED_BY_CALLBACK;
    (void)curl_multi_remove_handle(c->multi, c->curl);
    return result;
}

static int outcome(const struct call *c, CURLcode result, struct err_text *why)
{
    long status = 0;

    if (strcmp(c->status, "0") == 0)
        return 0;
    if (c->status[0] != '\0')
        return err_set(why, ERR_REFUSED, "gRPC status %s: %s", c->status, c->message);
    if (result != CURLE_OK)
        return err_set(why, ERR_UNREACHABLE, "%s",
                       c->error[0] != '\0' ? c->error : curl_easy_strerror(result));
    (void)curl_easy_getinfo(c->curl, CURLINFO_RESPONSE_CODE, &status);
    return err_set(why, ERR_PROTOCOL,
                   "HTTP status %ld without a gRPC status: use the gRPC port of the collector",
                   status);
}

int otlp_send(const struct otlp_config *config, struct slice message, const atomic_bool *cancel,
              struct err_text *why)
{
    struct call c = {.curl = curl_easy_init(), .multi = curl_multi_init()};

    CURLcode result = prepare(&c, config, message);
    if (result == CURLE_OK)
        result = perform(&c, cancel);
    int rc = outcome(&c, result, why);
    curl_easy_cleanup(c.curl);
    (void)curl_multi_cleanup(c.multi);
    curl_slist_free_all(c.headers);
    return rc;
}
