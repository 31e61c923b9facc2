/* otlp.h — sends counters to an OpenTelemetry collector at intervals, with OTLP over gRPC
 * (reference/monitoring.md, "OpenTelemetry"). LOOP only. One job at a time blocks a thread of the READ
 * lane.
 *
 * The monitor owns it. A slow or missing collector delays no request: an export is skipped while
 * the previous one runs, and none is queued. One last export is attempted when the node stops. */
#ifndef RQ_OTLP_H
#define RQ_OTLP_H

#include <rq/env.h>
#include <rq/util/buf.h>

struct otlp;

/* Adds the metric rqlite.<map>.<key> to an export. map, key: borrowed. */
typedef void otlp_add_fn(void *to, const char *map, struct slice key, uint64_t value);

struct otlp_config {                            /* strings are borrowed until otlp_destroy */
    const char *endpoint;                       /* "host:port" */
    int64_t interval_ns;                        /* positive */
    bool insecure, no_verify;                   /* without TLS; accept any certificate */
    const char *ca_path, *cert_path, *key_path; /* PEM, read for each export; "": none */
    const char *version, *node_id;
    void (*collect)(void *ctx, otlp_add_fn *add, void *to); /* calls add for each counter */
    void *ctx;
};

/* The first export follows after one interval. */
struct otlp *otlp_start(struct env *e, const struct otlp_config *config) MUST_USE;
/* Collects the values of the last export. collect() is not called after this. */
void otlp_collect_last(struct otlp *o);
/* After otlp_collect_last: cancels a running export and sends the last one. stopped() is called
 * once, in a later turn, within 5 s; then call otlp_destroy. */
void otlp_stop(struct otlp *o, void (*stopped)(void *ctx), void *ctx);
void otlp_destroy(struct otlp *o); /* may be NULL */
/* Appends the JSON object `otlp_metrics` of /status. */
void otlp_status(const struct otlp *o, struct buf *out);

#endif
