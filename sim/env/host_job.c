/* host_job.c — the lanes of a host: queue ─► start ─► run() ⇄ wait ─► finish ─► done().
 *
 * run() executes in a fiber, without a pause unless it calls host_job_wait. The time of its disk
 * operations and computations is added up, and passes when it waits or has returned. */
#include "env/fiber.h"
#include "env/world_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>

enum { CANCEL_CHECK_MS = 100 }; /* as with env_uv */

struct running_job {
    struct list in_host;
    struct host *host;
    struct env_job *job;
    enum env_lane lane;
    struct fiber *fiber; /* NULL: run() has returned or was left */
};

static void job_append(struct env_job **first, struct env_job **last, struct env_job *j)
{
    j->next = NULL;
    if (*first)
        (*last)->next = j;
    else
        *first = j;
    *last = j;
}

static struct env_job *job_pop(struct env_job **first)
{
    struct env_job *j = *first;
    ASSERT(j);
    *first = j->next;
    return j;
}

static void run_job_start(struct world *w, const struct event *ev);

static void lane_start_next(struct host *h, enum env_lane lane)
{
    struct lane *l = &h->lanes[lane];
    struct world *w = h->world;
    unsigned width = lane == ENV_LANE_READ ? w->config.read_width : 1;

    while (l->starting < l->queued && l->running + l->starting < width) {
        uint64_t delay_ns = prng_range(&w->schedule, 0, w->config.lane_delay_max_ns);
        l->starting++;
        (void)event_post_host(h, delay_ns, EV_THREAD, "job", run_job_start, NULL, lane);
    }
}

void host_job_submit(struct env *e, enum env_lane lane, struct env_job *j)
{
    struct host *h = host_note_loop(e, "submit", lane, 0);
    struct lane *l = &h->lanes[lane];

    job_append(&l->queue, &l->queue_last, j);
    l->queued++;
    lane_start_next(h, lane);
}

void host_job_computed(struct env *e, uint64_t steps)
{
    struct host *h = host_of(e);

    if (h->job)
        h->job_ns += steps * h->world->config.step_ns * h->config.cpu_percent / 100;
}

static void run_job_done(struct world *w, const struct event *ev)
{
    /* The job that finished first, not the one of this event. */
    struct env_job *j = job_pop(&ev->host->lanes[ev->arg].done);
    (void)w;
    j->submitted = false;
    j->done(j);
}

static void run_job_finish(struct world *w, const struct event *ev)
{
    struct host *h = ev->host;
    struct lane *l = &h->lanes[ev->arg];
    (void)w;

    l->running--;
    job_append(&l->done, &l->done_last, ev->ctx);
    lane_start_next(h, (enum env_lane)ev->arg);
    (void)event_post_host(h, 0, EV_LOOP, "done", run_job_done, NULL, ev->arg);
}

static void job_body(void *ctx)
{
    struct env_job *j = ctx;
    j->run(j);
}

static void job_enter(void *ctx)
{
    struct running_job *r = ctx;
    struct host *h = r->host;

    h->running_job = r;
    h->job = r->job;
    h->job_ns = 0;
    if (!fiber_resume(r->fiber))
        r->fiber = NULL;
    h->job = NULL;
}

static void job_continue(struct running_job *r)
{
    struct host *h = r->host;
    struct world *w = h->world;

    if (!host_enter(h, job_enter, r) || r->fiber)
        return;
    uint64_t cpu_ns = w->config.cpu_free
                          ? 0
                          : prng_range(&w->schedule, w->config.cpu_min_ns, w->config.cpu_max_ns);
    h->job_ns += cpu_ns * h->config.cpu_percent / 100;
    (void)event_post_host(h, h->job_ns, EV_THREAD, "finish", run_job_finish, r->job, r->lane);
    list_remove(&r->in_host);
    free(r);
}

static void run_job_start(struct world *w, const struct event *ev)
{
    struct host *h = ev->host;
    struct lane *l = &h->lanes[ev->arg];
    struct running_job *r = malloc(sizeof(*r));

    (void)w;
    ASSERT(r);
    *r = (struct running_job){.host = h, .job = job_pop(&l->queue), .lane = (enum env_lane)ev->arg};
    r->fiber = fiber_start(job_body, r->job);
    list_push_back(&h->jobs, &r->in_host);
    l->queued--;
    l->starting--;
    l->running++;
    job_continue(r);
}

static void run_job_continue(struct world *w, const struct event *ev)
{
    (void)w;
    job_continue(ev->ctx);
}

void host_job_wait(struct host *h, uint64_t ns)
{
    ASSERT(h->job && h->world->running == h);
    (void)event_post_host(h, h->job_ns + ns, EV_THREAD, "continue", run_job_continue,
                          h->running_job, 0);
    fiber_yield();
}

bool host_job_sleep(struct host *h, uint64_t ns, const atomic_bool *cancel)
{
    uint64_t end_ns = h->world->now_ns + h->job_ns + ns;

    while (!(cancel && atomic_load(cancel))) {
        uint64_t now_ns = h->world->now_ns + h->job_ns, step_ns = CANCEL_CHECK_MS * ENV_MS_NS;
        if (now_ns >= end_ns)
            return true;
        host_job_wait(h, cancel && step_ns < end_ns - now_ns ? step_ns : end_ns - now_ns);
    }
    return false;
}

void host_jobs_drop(struct host *h)
{
    while (!list_empty(&h->jobs)) {
        struct running_job *r = LIST_ENTRY(h->jobs.next, struct running_job, in_host);
        if (r->fiber)
            fiber_abandon(r->fiber);
        list_remove(&r->in_host);
        free(r);
    }
    memset(h->lanes, 0, sizeof(h->lanes));
}
