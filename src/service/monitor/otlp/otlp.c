/* otlp.c — decides when counters are exported. Nothing is queued or repeated: the values are
 * cumulative, so the next export includes those of a failed one. */
#include "otlp_int.h"

#include <rq/http.h>
#include <rq/json.h>
#include <rq/json/fields.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mask.h>
#include <rq/util/mem.h>

enum { MESSAGE_BYTES_MAX = 256 * 1024, INTERVAL_MIN_MS = 10 };

/* It belongs to its job while that runs. */
struct export {
    struct env_job job;
    struct otlp *otlp;
    struct buf message;
    atomic_bool cancel;
    struct err_text error; /* "": none */
};

struct otlp {
    struct env *env;
    struct otlp_config config;
    int64_t start_wall_ns;
    char interval[32], shown_endpoint[300];
    struct env_timer timer;
    struct export periodic;
    struct export last;         /* it is never canceled, but has a time limit */
    bool is_exporting;          /* the job of `periodic` runs */
    struct err_text error;      /* of the latest export; "": none */
    void (*stopped)(void *ctx); /* NULL: not stopping */
    void *stopped_ctx;
};

static void export_run(struct env_job *job)
{
    struct export *x = LIST_ENTRY(job, struct export, job);
    const struct otlp *o = x->otlp;
    int rc = x->message.failed;

    x->error.text[0] = '\0';
    if (rc != 0)
        (void)err_set(&x->error, rc, "%s", err_text_of(rc));
    else
        rc = otlp_send(o->env, &o->config, buf_slice(&x->message), &x->cancel, &x->error);
    if (rc == 0)
        x->error.text[0] = '\0';
    else if (!atomic_load(&x->cancel))
        env_warn(o->env, "otlp-metrics", "error exporting metrics: %s", x->error.text);
}

static void export_init(struct export *x, struct otlp *o, void (*done)(struct env_job *job))
{
    *x = (struct export){.job = {.run = export_run, .done = done}, .otlp = o};
    buf_init(&x->message, MESSAGE_BYTES_MAX);
}

static void periodic_done(struct env_job *job)
{
    struct otlp *o = LIST_ENTRY(job, struct export, job)->otlp;

    o->is_exporting = false;
    if (o->stopped)
        env_job_submit(o->env, ENV_LANE_READ, &o->last.job);
    else
        o->error = o->periodic.error;
}

static void last_done(struct env_job *job)
{
    const struct otlp *o = LIST_ENTRY(job, struct export, job)->otlp;

    o->stopped(o->stopped_ctx);
}

static void timer_arm(struct otlp *o)
{
    uint64_t ns = (uint64_t)o->config.interval_ns, min_ns = INTERVAL_MIN_MS * ENV_MS_NS;
    env_timer_arm(&o->timer, ns > min_ns ? ns : min_ns);
}

static void on_interval(struct env_timer *t)
{
    struct otlp *o = t->ctx;

    timer_arm(o);
    if (o->is_exporting)
        return;
    buf_reset(&o->periodic.message, MESSAGE_BYTES_MAX);
    otlp_encode(&o->config, o->start_wall_ns, env_wall_ns(o->env), &o->periodic.message);
    o->is_exporting = true;
    env_job_submit(o->env, ENV_LANE_READ, &o->periodic.job);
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
    export_init(&o->periodic, o, periodic_done);
    export_init(&o->last, o, last_done);
    env_timer_init(&o->timer, e, on_interval, o);
    timer_arm(o);
    env_log(e, "otlp-metrics", "reporting metrics to %s every %s", o->shown_endpoint, o->interval);
    return o;
}

void otlp_collect_last(struct otlp *o)
{
    env_timer_disarm(&o->timer);
    otlp_encode(&o->config, o->start_wall_ns, env_wall_ns(o->env), &o->last.message);
}

void otlp_stop(struct otlp *o, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!env_timer_armed(&o->timer));
    o->stopped = stopped;
    o->stopped_ctx = ctx;
    atomic_store(&o->periodic.cancel, true);
    if (!o->is_exporting)
        env_job_submit(o->env, ENV_LANE_READ, &o->last.job);
}

void otlp_destroy(struct otlp *o)
{
    if (!o)
        return;
    buf_fini(&o->periodic.message);
    buf_fini(&o->last.message);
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
    json_put_bool(&w, "running", env_timer_armed(&o->timer));
    json_object_end(&w);
}
