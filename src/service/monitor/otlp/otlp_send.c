/* otlp_send.c — one unary gRPC call, on a new connection. The result is in the trailer grpc-status.
 * Source: doc/PROTOCOL-HTTP2.md of gRPC. */
#include "otlp_int.h"

#include <rq/env_fetch.h>
#include <stdio.h>

enum { TIMEOUT_MS = 4000, URL_BYTES = 512 };

struct reply {
    char status[8], message[256]; /* of gRPC; "": not received */
};

static void printable_copy(struct slice value, char *out, size_t cap)
{
    size_t len = 0;

    for (size_t i = 0; i < value.len && len + 1 < cap; i++)
        if (value.data[i] >= ' ' && value.data[i] <= '~')
            out[len++] = (char)value.data[i];
    out[len] = '\0';
}

static void on_header(void *ctx, struct slice name, struct slice value)
{
    struct reply *r = ctx;

    if (slice_equal_str(name, "grpc-status"))
        printable_copy(value, r->status, sizeof(r->status));
    if (slice_equal_str(name, "grpc-message"))
        printable_copy(value, r->message, sizeof(r->message));
}

int otlp_send(struct env *e, const struct otlp_config *config, struct slice message,
              const atomic_bool *cancel, struct err_text *why)
{
    const struct env_fetch_header headers[] = {{"content-type", "application/grpc"},
                                               {"te", "trailers"}};
    char url[URL_BYTES];
    struct reply reply = {"", ""};
    struct env_fetch f = {
        .method = "POST",
        .url = url,
        .headers = headers,
        .header_count = sizeof(headers) / sizeof(headers[0]),
        .body.head = message,
        .tls = {.ca_file = config->ca_path,
                .cert_file = config->cert_path,
                .key_file = config->key_path,
                .no_verify = config->no_verify},
        .timeout_ms = TIMEOUT_MS,
        .http2 = true,
        .on_header = on_header,
        .ctx = &reply,
    };

    (void)snprintf(url, sizeof(url),
                   "%s://%s%s/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
                   config->insecure ? "http" : "https",
                   config->endpoint[0] == ':' ? "localhost" : "", config->endpoint);
    int rc = env_fetch(e, &f, cancel, why);
    if (strcmp(reply.status, "0") == 0)
        return 0;
    if (reply.status[0] != '\0')
        return err_set(why, ERR_REFUSED, "gRPC status %s: %s", reply.status, reply.message);
    if (rc)
        return rc;
    return err_set(why, ERR_PROTOCOL,
                   "HTTP status %d without a gRPC status: use the gRPC port of the collector",
                   f.status);
}
