/* otlp.c — decides when counters are exported. Nothing is queued or repeated: the values are
 * cumulative, so the next export includes those of a failed one.
 *
 *   IDLE ⇄ SENDING ─► CANCELING ─► SENDING_LAST ─► stopped()
 *     └─────────────────────────────┘ */
#include "otlp_int.h"

#include <rq/http.h>
#include <rq/json.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>

enum { MESSAGE_BYTES_MAX = 256 * 1024, INTERVAL_MIN_MS = 10 };
enum state { IDLE, SENDING, CANCELING, SENDING_LAST };

struct otlp {
    struct env *env;
    struct otlp_config config;
    enum state state;
    int64_t start_wall_ns;
    char interval[32];
    struct env_timer timer;
    struct buf last;       /* the message of otlp_collect_last */
    struct err_text error; /* of the latest export; "": none */
    void (*stopped)(void *ctx);
    void *stopped_ctx;
    atomic_bool cancel;

    struct env_job job; /* it owns the following fields while it runs */
    struct buf periodic;
    const struct buf *message;
    struct err_text why; /* "": success */
};

static void send_run(struct env_job *job)
{
    struct otlp *o = LIST_ENTRY(job, struct otlp, job);

    if (o->message->failed)
        (void)err_set(&o->why, o->message->failed, "%s", err_text_of(o->message->failed));
    else if (otlp_send(o->env, &o->config, buf_slice(o->message), &o->cancel, &o->why) == 0)
        o->why.text[0] = '\0';
}

static void send_start(struct otlp *o, enum state state)
{
    o->state = state;
    o->message = state == SENDING_LAST ? &o->last : &o->periodic;
    atomic_store(&o->cancel, false);
    env_job_submit(o->env, ENV_LANE_READ, &o->job);
}

static void send_done(struct env_job *job)
{
    struct otlp *o = LIST_ENTRY(job, struct otlp, job);

    if (o->state == CANCELING) {
        send_start(o, SENDING_LAST);
        return;
    }
    o->error = o->why;
    if (o->error.text[0] != '\0')
        env_log(o->env, "otlp-metrics", "error exporting metrics: %s", o->error.text);
    if (o->state == SENDING_LAST)
        o->stopped(o->stopped_ctx);
    else
        o->state = IDLE;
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
    if (o->state != IDLE)
        return;
    buf_reset(&o->periodic, MESSAGE_BYTES_MAX);
    otlp_encode(&o->config, o->start_wall_ns, env_wall_ns(o->env), &o->periodic);
    send_start(o, SENDING);
}

struct otlp *otlp_start(struct env *e, const struct otlp_config *config)
{
    struct otlp *o = mem_must_zalloc(sizeof(*o));

    ASSERT(config->interval_ns > 0);
    o->env = e;
    o->config = *config;
    o->start_wall_ns = env_wall_ns(e);
    o->interval[http_duration_text(config->interval_ns, o->interval)] = '\0';
    o->job.run = send_run;
    o->job.done = send_done;
    buf_init(&o->periodic, MESSAGE_BYTES_MAX);
    buf_init(&o->last, MESSAGE_BYTES_MAX);
    env_timer_init(&o->timer, e, on_interval, o);
    timer_arm(o);
    env_log(e, "otlp-metrics", "reporting metrics to %s every %s", config->endpoint, o->interval);
    return o;
}

void otlp_collect_last(struct otlp *o)
{
    env_timer_disarm(&o->timer);
    otlp_encode(&o->config, o->start_wall_ns, env_wall_ns(o->env), &o->last);
}

void otlp_stop(struct otlp *o, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!env_timer_armed(&o->timer));
    o->stopped = stopped;
    o->stopped_ctx = ctx;
    if (o->state == IDLE) {
        send_start(o, SENDING_LAST);
        return;
    }
    ASSERT(o->state == SENDING);
    o->state = CANCELING;
    atomic_store(&o->cancel, true);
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
    json_key_str(&w, "endpoint");
    json_string_str(&w, o->config.endpoint);
    json_key_str(&w, "insecure");
    json_bool(&w, o->config.insecure);
    json_key_str(&w, "interval");
    json_string_str(&w, o->interval);
    if (o->error.text[0] != '\0') {
        json_key_str(&w, "last_error");
        json_string_str(&w, o->error.text);
    }
    json_key_str(&w, "no_verify");
    json_bool(&w, o->config.no_verify);
    json_key_str(&w, "running");
    json_bool(&w, env_timer_armed(&o->timer));
    json_object_end(&w);
}
