/* monitor.h — measures disk space and certificates for /status and /metrics, and connects the
 * counters to -otlp-endpoint. LOOP thread.
 *
 * The daemon owns it, and the API reads it through struct api_monitor. Such a read never waits
 * for the disk: it gets the last measurement, and may start the job that takes the next one. */
#ifndef RQ_MONITOR_H
#define RQ_MONITOR_H

#include <rq/api.h>
#include <rq/otlp.h>
#include <rq/tls.h>

struct monitor;

struct monitor_config {
    const char *dir;                 /* the data directory */
    struct tls *http_tls, *node_tls; /* NULL: none */
    struct otlp_config otlp;         /* without `collect` and `ctx`; endpoint "": no export */
};

/* The pointers in config are borrowed until monitor_destroy. *out: the callbacks for api_create. */
struct monitor *monitor_create(struct env *e, const struct monitor_config *config,
                               struct api_monitor *out) MUST_USE;
/* The data directory exists: measure it from now on. Further calls are allowed. */
void monitor_start(struct monitor *m);
/* Raises the conditions of disk space and certificates, from the last measurement. */
void monitor_health(const struct monitor *m, const struct node *n, struct health *h);
/* Starts OTLP if it has an endpoint. a: borrowed until monitor_export_end. */
void monitor_export_begin(struct monitor *m, const struct api *a);
/* Reads the counters for the last time. Call it once, while the API still has its node. */
void monitor_export_end(struct monitor *m);
/* After monitor_export_end. stopped() is called once, never within this call. */
void monitor_stop(struct monitor *m, void (*stopped)(void *ctx), void *ctx);
void monitor_destroy(struct monitor *m); /* m may be NULL */

#endif
