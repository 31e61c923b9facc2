/* otlp.c — decides when counters are exported. Nothing is queued or repeated: the values are
 * cumulative, so the next export includes those of a failed one. */
#include "otlp_int.h"

#include <rq/env_task.h>
#include <rq/http.h>
#include <rq/json.h>
#include <rq/json/fields.h>
#include <rq/util/assert.h>
#include <rq/util/mask.h>
#include <rq/util/mem.h>

enum { MESSAGE_BYTES_MAX = 256 * 1024, INTERVAL_MIN_MS = 10 };

struct otlp {
    struct env *env;
    struct otlp_config config;
    int64_t start_wall_ns;
    char interval[32], shown_endpoint[300];
    struct buf last;       /* the message of otlp_collect_last */
    struct err_text error; /* of the latest export; "": none */
    struct env_task task;
    struct buf periodic; /* belongs to the job while it runs */
};

static int message_send(struct otlp *o, const struct buf *message, const atomic_bool *cancel)
{
    struct err_text *why = &o->task.why;
    int rc;
    if (message->failed)
        rc = err_set(why, message->failed, "%s", err_text_of(message->failed));
    else
        rc = otlp_send(o->env, &o->config, buf_slice(message), cancel, why);

    if (rc != 0 && !atomic_load(cancel))
        env_warn(o->env, "otlp-metrics", "error exporting metrics: %s", why->text);
    return rc;
}

static int periodic_run(void *ctx)
{
    struct otlp *o = ctx;
    return message_send(o, &o->periodic, &o->task.cancel);
}

static int last_run(void *ctx)
{
    struct otlp *o = ctx;
    const atomic_bool never = false; /* the export has a time limit */
    return message_send(o, &o->last, &never);
}

static void exported(void *ctx)
{
    struct otlp *o = ctx;
    o->error = o->task.rc ? o->task.why : (struct err_text){""};
}

static void on_interval(void *ctx);

static void timer_arm(struct otlp *o)
{
    uint64_t ns = (uint64_t)o->config.interval_ns, min_ns = INTERVAL_MIN_MS * ENV_MS_NS;
    env_task_after(&o->task, ns > min_ns ? ns : min_ns, on_interval);
}

static void on_interval(void *ctx)
{
    struct otlp *o = ctx;

    timer_arm(o);
    if (env_task_is_running(&o->task))
        return;
    buf_reset(&o->periodic, MESSAGE_BYTES_MAX);
    otlp_encode(&o->config, o->start_wall_ns, env_wall_ns(o->env), &o->periodic);
    env_task_run(&o->task, ENV_LANE_READ, periodic_run, exported);
}

struct otlp *otlp_start(struct env *e, const struct otlp_config *config)
{
    struct otlp *o = mem_must_zalloc(sizeof(*o));

    ASSERT(config->interval_ns > 0);
    o->env = e;
    o->config = *config;
    o->start_wall_ns = env_wall_ns(e);
    o->interval[http_duration_text(config->interval_ns, o->interval)] = '\0';
    (void)mask_url(config->endpoint, o->shown_endpoint, sizeof(o->shown_endpoint));
    buf_init(&o->periodic, MESSAGE_BYTES_MAX);
    buf_init(&o->last, MESSAGE_BYTES_MAX);
    env_task_init(&o->task, e, o);
    timer_arm(o);
    env_log(e, "otlp-metrics", "reporting metrics to %s every %s", o->shown_endpoint, o->interval);
    return o;
}

void otlp_collect_last(struct otlp *o)
{
    env_timer_disarm(&o->task.timer);
    otlp_encode(&o->config, o->start_wall_ns, env_wall_ns(o->env), &o->last);
}

void otlp_stop(struct otlp *o, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!env_timer_armed(&o->task.timer));
    env_task_stop(&o->task, last_run, stopped, ctx);
}

void otlp_destroy(struct otlp *o)
{
    if (!o)
        return;
    buf_fini(&o->periodic);
    buf_fini(&o->last);
    mem_free(o);
}

void otlp_status(const struct otlp *o, struct buf *out)
{
    struct json_writer w;

    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "endpoint", o->shown_endpoint);
    json_put_bool(&w, "insecure", o->config.insecure);
    json_put_text(&w, "interval", o->interval);
    if (o->error.text[0] != '\0')
        json_put_text(&w, "last_error", o->error.text);
    json_put_bool(&w, "no_verify", o->config.no_verify);
    json_put_bool(&w, "running", env_timer_armed(&o->task.timer));
    json_object_end(&w);
}
