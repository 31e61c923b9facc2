/* run.c — sends requests over several connections and measures them. */
#include "run.h"

#include "check.h"

#include <rq/env_uv.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

#include <stdio.h>

enum { REQUEST_MAX = 1 << 30, TICK_NS = 200000 };

/* What the request of a connection does. A transaction counts as one request in the results:
 *
 *   BEGIN ─► STATEMENT … ─► COMMIT
 *               └─ failure ─► ROLLBACK
 *
 * If it has changed nothing, it can begin again, with the same random values. */
enum step { STEP_WHOLE, STEP_BEGIN, STEP_STATEMENT, STEP_COMMIT, STEP_ROLLBACK };

struct sender { /* a connection and its request */
    struct run *run;
    struct sender *next_idle;
    struct http_client *client;
    struct buf request, body, path, line;
    struct env_timer pause; /* sends `request` */
    uint64_t pause_end_ns;
    uint64_t late_ns;   /* by which the last pause was too long */
    uint64_t delay_ns;  /* before the next request, because the cluster has failed */
    uint64_t successes; /* counted ones */
    uint64_t turns;     /* entries that it has sent */
    uint32_t database;
    uint64_t planned_ns;
    const struct workload_entry *entry;
    uint64_t retries;                         /* of this entry */
    bool may_repeat;                          /* by the last response before the rollback */
    uint32_t answered;                        /* statements of this attempt */
    int64_t results[WORKLOAD_STATEMENTS_MAX]; /* for :result */
    enum step step;
    struct slice unsent;    /* lines of body that the transaction has not sent yet */
    char id[CHECK_ID_MAX];  /* of the transaction */
    struct err_text reason; /* of the failure */
};
struct run {
    const struct run_config *config;
    struct run_result *result;
    struct env *env;
    struct sender *senders;
    struct sender *idle; /* without a request */
    struct env_timer tick, second;
    uint64_t warm_up_end_ns;
    uint64_t planned_ns; /* open loop: planned time of the next request */
    uint64_t elapsed_before_ns;
    uint64_t sent;       /* counted requests */
    uint32_t busy, open; /* connections with a request; connections */
    bool finished;
};

/* ---- results --------------------------------------------------------------------------------- */

static void failure_count(struct run_result *r, const char *text)
{
    uint32_t i = 0;
    r->failed++;
    while (i < r->reason_count && strcmp(r->reasons[i].text, text) != 0)
        i++;
    if (i == RUN_REASONS_MAX) {
        i--;
        (void)snprintf(r->reasons[i].text, sizeof(r->reasons[i].text), "other reasons");
    } else if (i == r->reason_count) {
        r->reason_count++;
        (void)snprintf(r->reasons[i].text, sizeof(r->reasons[i].text), "%s", text);
    }
    r->reasons[i].count++;
}

/* Returns false if the run ends now. */
static bool result_add(const struct run *run, struct sender *s, bool good)
{
    const struct run_config *c = run->config;
    struct run_result *r = run->result;
    uint64_t now = env_now_ns(run->env);
    const bool is_warm_up = s->planned_ns < run->warm_up_end_ns;

    if (!is_warm_up) {
        r->retries += s->retries;
        r->retries_max = max_u64(r->retries_max, s->retries);
        r->elapsed_ns = run->elapsed_before_ns + now - run->warm_up_end_ns;
    }
    if (!good) {
        if (!is_warm_up || !c->keep_going) /* a failure that ends the run is always reported */
            failure_count(r, s->reason.text);
        return c->keep_going;
    }
    if (is_warm_up)
        return true;
    latency_add(&r->latency, now - s->planned_ns);
    r->statements += (uint64_t)s->entry->batch * s->entry->statement_count;
    s->successes++;
    uint64_t before = r->latency.count - 1;
    if (c->progress > 0 && before > 0 && before % c->progress == 0)
        c->progressed(before, now - s->planned_ns);
    return true;
}

/* ---- requests -------------------------------------------------------------------------------- */

static struct slice path_with_database(struct sender *s, struct slice path)
{
    char number[16] = "";
    if (s->run->config->databases)
        (void)snprintf(number, sizeof(number), "-%u", s->database);
    buf_reset(&s->path, SIZE_MAX);
    (void)buf_append_str(&s->path, "/databases/");
    (void)buf_append_str(&s->path, s->run->config->database);
    (void)buf_append_str(&s->path, number);
    (void)buf_append_slice(&s->path, path);
    ASSERT(!s->path.failed);
    return buf_slice(&s->path);
}

static void request_send(struct sender *s, enum step step, struct slice path, struct slice body)
{
    const struct run_config *c = s->run->config;
    s->step = step;
    buf_reset(&s->request, SIZE_MAX);
    http_put_request(&s->request, c->creates ? "PUT" : "POST",
                     c->database ? path_with_database(s, path) : path, c->host);
    (void)buf_append_str(&s->request, c->authorization);
    http_put_header(&s->request, "Content-Type", slice_str("application/json"));
    http_put_header_u64(&s->request, "Content-Length", body.len);
    http_put_end(&s->request);
    (void)buf_append_slice(&s->request, body);
    ASSERT(!s->request.failed);
    const uint64_t pause_ns = step == STEP_ROLLBACK ? 0 : c->pause_ns + s->delay_ns;
    if (pause_ns == 0) {
        http_client_send(s->client, buf_slice(&s->request));
        return;
    }
    s->delay_ns = 0;
    s->pause_end_ns = env_now_ns(s->pause.env) + pause_ns - min_u64(s->late_ns, pause_ns);
    env_timer_arm_at(&s->pause, s->pause_end_ns);
}

/* Timers have a resolution of a millisecond, which would nearly double a pause of that length. So the
 * next pause is shorter by as much. A longer delay comes from load, and counts. */
static void on_pause_over(struct env_timer *t)
{
    struct sender *s = t->ctx;

    s->late_ns = min_u64(env_now_ns(t->env) - s->pause_end_ns, ENV_MS_NS);
    http_client_send(s->client, buf_slice(&s->request));
}

static void attempt_begin(struct sender *s)
{
    s->unsent = buf_slice(&s->body);
    s->answered = 0;
    if (s->entry->interactive)
        request_send(s, STEP_BEGIN, s->entry->path, slice_str(""));
    else
        request_send(s, STEP_WHOLE, s->entry->path, buf_slice(&s->body));
}

static void entry_send(struct sender *s)
{
    const struct run_config *c = s->run->config;
    /* The databases are used in rotation. With a fixed number of requests, the rotation follows the
     * count of the whole run, so that no database is left out. */
    uint64_t position = (uint64_t)(s - s->run->senders) + s->turns * c->connections;

    s->turns++;
    if (c->requests && s->run->sent)
        position = s->run->sent - 1;
    if (c->databases)
        s->database = (uint32_t)(position % c->databases);
    buf_reset(&s->body, SIZE_MAX);
    const struct workload_entry *e = workload_next(s->run->config->workload, &s->body);
    ASSERT(!s->body.failed);
    s->entry = e;
    s->retries = 0;
    s->delay_ns = 0;
    attempt_begin(s);
}

/* Sends the next request of a transaction. good: the previous one succeeded. */
static void transaction_continue(struct sender *s, bool good)
{
    enum step step = STEP_STATEMENT;
    const char *path_suffix = "";
    struct slice body = slice_str("");
    char path[CHECK_ID_MAX + 32];

    if (!good) {
        step = STEP_ROLLBACK;
        path_suffix = "/rollback";
    } else if (s->unsent.len == 0) {
        step = STEP_COMMIT;
        path_suffix = "/commit";
    } else {
        buf_reset(&s->line, SIZE_MAX);
        workload_line_complete(text_cut(&s->unsent, '\n'), s->results, &s->line);
        ASSERT(!s->line.failed);
        body = buf_slice(&s->line);
    }
    (void)snprintf(path, sizeof(path), "/db/transaction/%s%s", s->id, path_suffix);
    request_send(s, step, slice_str(path), body);
}

static bool statement_succeeded(struct sender *s, const struct http_client_reply *reply)
{
    const uint32_t number = s->answered++ % s->entry->statement_count;

    if (s->entry->statements[number].result_is_used)
        return check_integer(reply, &s->results[number], &s->reason) == 0;
    return check_reply(reply, false, &s->reason) == 0;
}

static bool step_succeeded(struct sender *s, const struct http_client_reply *reply)
{
    if (s->run->config->creates && reply->rc == 0 && (reply->status == 201 || reply->status == 409))
        return true;
    switch (s->step) {
    case STEP_WHOLE:
        return check_reply(reply, s->run->config->status_only, &s->reason) == 0;
    case STEP_STATEMENT:
        return statement_succeeded(s, reply);
    case STEP_BEGIN:
        return check_begun(reply, s->id, &s->reason) == 0;
    case STEP_COMMIT:
        return check_committed(reply, &s->reason) == 0;
    case STEP_ROLLBACK:
        break; /* the reason is that of the statement */
    }
    return false;
}

/* Returns true if the last request was sent. planned_ns: time of the next one. */
static bool is_over(const struct run *run, uint64_t planned_ns)
{
    const struct run_config *c = run->config;
    return (c->requests > 0 && run->sent >= c->requests) ||
           (c->duration_ns > 0 && planned_ns >= run->warm_up_end_ns + c->duration_ns);
}

static void on_stopped(void *ctx)
{
    const struct sender *s = ctx;
    if (--s->run->open == 0)
        env_uv_stop(s->run->env);
}

static void finish(struct run *run)
{
    if (run->finished)
        return;
    run->finished = true;
    env_timer_disarm(&run->tick);
    env_timer_disarm(&run->second);
    for (uint32_t i = 0; i < run->config->connections; i++) {
        env_timer_disarm(&run->senders[i].pause);
        http_client_close(run->senders[i].client, on_stopped);
    }
}

/* Sends the requests that are due, as long as connections are free. */
static void send_due(struct run *run)
{
    uint64_t rate = run->config->rate, now = env_now_ns(run->env);
    while (run->idle) {
        uint64_t planned = rate > 0 ? run->planned_ns : now;
        if (planned > now || is_over(run, planned))
            break;
        struct sender *s = run->idle;
        run->idle = s->next_idle;
        if (rate > 0)
            run->planned_ns += ENV_S_NS / rate;
        s->planned_ns = planned;
        if (planned >= run->warm_up_end_ns)
            run->sent++;
        run->busy++;
        entry_send(s);
    }
    if (run->busy == 0 && is_over(run, rate > 0 ? run->planned_ns : now))
        finish(run);
}

/* Decides whether the entry may begin again after this response. */
static void repetition_prepare(struct sender *s, const struct http_client_reply *reply)
{
    /* Only the last request of a transaction can change data. */
    const bool may_change = s->step == STEP_WHOLE || s->step == STEP_COMMIT;
    struct wire_attempts attempts = {.repetition = may_change ? WIRE_REPETITION_CHANGES
                                                              : WIRE_REPETITION_HARMLESS};
    const struct wire_failure f = check_failure(reply);

    if (f.rc != 0 && wire_attempt_failed(&attempts, f)) {
        s->may_repeat = true;
        s->delay_ns =
            wire_attempt_pause_ms((uint32_t)min_u64(s->retries + 1, UINT32_MAX)) * ENV_MS_NS;
    } else { /* a transaction that was rolled back begins again at once */
        s->may_repeat = s->entry->interactive && f.rc != 0 && f.outcome == WIRE_OUTCOME_ROLLED_BACK;
    }
}

static void on_replied(void *ctx, const struct http_client_reply *reply)
{
    struct sender *s = ctx;
    struct run *run = s->run;
    const bool good = step_succeeded(s, reply);
    if (good)
        s->may_repeat = false;
    else if (s->step != STEP_ROLLBACK)
        repetition_prepare(s, reply);
    if (s->step == STEP_STATEMENT || (s->step == STEP_BEGIN && good)) {
        transaction_continue(s, good);
        return;
    }
    if (s->may_repeat && s->retries < run->config->retries) {
        s->retries++;
        attempt_begin(s);
        return;
    }
    run->busy--;
    s->next_idle = run->idle;
    run->idle = s;
    if (result_add(run, s, good))
        send_due(run);
    else
        finish(run);
}

/* ---- timers ---------------------------------------------------------------------------------- */

static void on_tick(struct env_timer *t)
{
    struct run *run = t->ctx;
    if (run->config->rate > 0) /* otherwise each response causes the next request */
        env_timer_arm(t, TICK_NS);
    send_due(run);
}

static void on_second(struct env_timer *t)
{
    const struct run *run = t->ctx;
    uint64_t now = env_now_ns(run->env);
    env_timer_arm(t, ENV_S_NS);
    if (now > run->warm_up_end_ns)
        run->config->second(run->result, run->elapsed_before_ns + now - run->warm_up_end_ns);
}

void run_execute(const struct run_config *config, struct run_result *out)
{
    struct env *e = config->target->env;
    struct run run = {
        .config = config,
        .result = out,
        .env = e,
        .open = config->connections,
        .elapsed_before_ns = out->elapsed_ns,
    };

    ASSERT(config->requests > 0 || config->duration_ns > 0);
    run.senders = mem_must_zalloc(mem_array_bytes(config->connections, sizeof(*run.senders)));
    for (struct sender *s = run.senders; s < run.senders + config->connections; s++) {
        *s = (struct sender){.run = &run, .next_idle = run.idle};
        run.idle = s;
        buf_init(&s->request, REQUEST_MAX);
        buf_init(&s->body, REQUEST_MAX);
        buf_init(&s->path, REQUEST_MAX);
        buf_init(&s->line, REQUEST_MAX);
        env_timer_init(&s->pause, e, on_pause_over, s);
        s->client = http_client_create(config->target, on_replied, s);
        if (!s->client)
            env_halt(e, "out of memory");
    }
    env_timer_init(&run.tick, e, on_tick, &run);
    env_timer_init(&run.second, e, on_second, &run);
    run.planned_ns = env_now_ns(e);
    run.warm_up_end_ns = run.planned_ns + config->warm_up_ns;
    env_timer_arm(&run.tick, 0);
    if (config->second)
        env_timer_arm(&run.second, ENV_S_NS);
    env_uv_run(e);
    uint64_t fewest = UINT64_MAX;
    for (uint32_t i = 0; i < config->connections; i++) {
        buf_fini(&run.senders[i].request);
        buf_fini(&run.senders[i].body);
        buf_fini(&run.senders[i].path);
        buf_fini(&run.senders[i].line);
        fewest = min_u64(fewest, run.senders[i].successes);
    }
    out->connection_requests_min += fewest;
    mem_free(run.senders);
}
