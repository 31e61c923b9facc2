/* host_job.c — the lanes of a host: queue ─► start ─► run() ⇄ wait ─► finish ─► done().
 *
 * run() executes in a fiber. The time of its disk operations and computations is added up, and
 * passes when it waits or has returned. It waits in host_job_wait, for a locked mutex, and at some
 * of its file calls and mutex calls, so that the jobs of a host and its loop interleave. */
#include "env/fiber.h"
#include "env/sim_mutex.h"
#include "env/world_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>

enum { CANCEL_CHECK_MS = 100 }; /* as with env_uv */

struct running_job {
    struct list in_host;
    struct host *host;
    struct env_job *job;
    enum env_lane lane;
    struct fiber *fiber;          /* NULL: run() has returned or was left */
    struct event *event;          /* that continues it; NULL: it runs, or waits for a mutex */
    struct sim_mutex *waits_for;  /* NULL: none */
    struct sim_mutex *loop_wants; /* the loop waits until this job unlocks it; NULL: no */
    const void *channel;          /* of sim_mutex_wait; NULL: none, or it was woken */
    uint64_t used_until_ns;       /* its time when it was suspended, which must not go back */
    unsigned locked_count;
    bool preempted;
};

static struct running_job *current; /* the job on the stack; mutex calls have no env */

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
    unsigned read_width = h->process.read_width ? h->process.read_width : w->config.read_width;
    unsigned width = 1;
    if (lane == ENV_LANE_READ)
        width = read_width;
    else if (lane == ENV_LANE_DATABASES)
        width = UINT32_MAX;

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

    if (!h->job)
        return;
    h->cpu_ns += steps * h->world->config.step_ns;
    h->job_ns += steps * h->world->config.step_ns * h->config.cpu_percent / 100;
    if (h->job_ns >= CANCEL_CHECK_MS * ENV_MS_NS) /* the loop may cancel a long computation */
        host_job_wait(h, 0);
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

static uint64_t ahead_ns(const struct running_job *r)
{
    uint64_t now_ns = r->host->world->now_ns;

    return r->used_until_ns > now_ns ? r->used_until_ns - now_ns : 0;
}

static void job_enter(void *ctx)
{
    struct running_job *r = ctx;
    struct host *h = r->host;

    h->running_job = r;
    h->job = r->job;
    h->job_ns = ahead_ns(r);
    current = r;
    if (!fiber_resume(r->fiber))
        r->fiber = NULL;
    current = NULL;
    r->used_until_ns = h->world->now_ns + h->job_ns;
    h->job = NULL;
}

static void job_continue(struct running_job *r)
{
    struct host *h = r->host;
    struct world *w = h->world;

    if (!host_enter(h, job_enter, r) || r->fiber)
        return;
    ASSERT(r->locked_count == 0);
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
    struct running_job *r = ev->ctx;

    (void)w;
    r->event = NULL;
    job_continue(r);
}

static void continue_after(struct running_job *r, uint64_t ns)
{
    ASSERT(!r->event);
    r->event = event_post_host(r->host, ns, EV_THREAD, "continue", run_job_continue, r, 0);
}

void host_job_wait(struct host *h, uint64_t ns)
{
    ASSERT(h->job && h->world->running == h);
    if (h->running_job->loop_wants) { /* no event can run while the loop is on the stack */
        h->job_ns += ns;
        return;
    }
    continue_after(h->running_job, h->job_ns + ns);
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

/* ---- switches -------------------------------------------------------------------------------- */

bool host_job_suspend(struct host *h, uint64_t ns)
{
    struct running_job *r = h->running_job;

    r->preempted = true;
    host_job_wait(h, ns);
    r->preempted = false;
    return !r->loop_wants;
}

/* Most delays are short, and a few are long enough for whole jobs of other lanes. */
void host_job_switch_point(struct host *h)
{
    const struct world_config *c = &h->world->config;
    struct prng *prng = &h->world->switch_prng;
    enum { SCALES = 10 };

    if (!h->job || c->switch_every == 0)
        return;
    if (h->switch_in == 0)
        h->switch_in = (uint32_t)prng_range(prng, 1, 2 * c->switch_every - 1);
    if (--h->switch_in > 0)
        return;
    uint64_t max_ns = c->switch_delay_max_ns >> prng_below(prng, SCALES);
    world_fault(h->world, WORLD_FAULT_SWITCH);
    (void)host_job_suspend(h, prng_range(prng, 0, max_ns));
}

bool host_has_preempted_job(const struct host *h)
{
    for (const struct list *l = h->jobs.next; l != &h->jobs; l = l->next) {
        const struct running_job *r = LIST_ENTRY(l, struct running_job, in_host);
        if (r->preempted)
            return true;
    }
    return false;
}

/* ---- mutexes --------------------------------------------------------------------------------- */

/* Returns the job that must run first, so that m is unlocked; *blocker: the mutex that it holds. */
static struct running_job *first_to_run(struct sim_mutex *m, struct sim_mutex **blocker)
{
    for (;; m = m->owner->waits_for) {
        bool deadlock = !m->owner || m->owner == current;
        ASSERT(!deadlock);
        *blocker = m;
        if (!m->owner->waits_for)
            return m->owner;
    }
}

static void job_block(struct running_job *r, struct sim_mutex *m)
{
    struct sim_mutex *blocker;

    (void)first_to_run(m, &blocker);
    m->contended = true;
    r->waits_for = m;
    r->preempted = true;
    fiber_yield();
    r->preempted = false;
}

/* Runs one job on behalf of the loop, until it unlocks a mutex or waits for another. */
static void loop_block(struct sim_mutex *m)
{
    struct sim_mutex *blocker;
    struct running_job *r = first_to_run(m, &blocker);
    struct host *h = r->host;

    ASSERT(h->world->running == h);
    event_cancel(h->world, r->event);
    r->event = NULL;
    r->loop_wants = blocker;
    job_enter(r);
    r->loop_wants = NULL;
    if (!r->fiber) { /* the incarnation has ended within the job */
        ASSERT(h->ending != END_NONE);
        host_leave(h);
    }
}

bool host_job_has_mutex(const struct host *h)
{
    return h->job && current->locked_count > 0;
}

static void mutex_take(struct sim_mutex *m)
{
    m->locked = true;
    m->owner = current;
    if (current)
        current->locked_count++;
}

void sim_mutex_lock(struct sim_mutex *m)
{
    if (current)
        host_job_switch_point(current->host);
    while (m->locked) {
        if (current)
            job_block(current, m);
        else
            loop_block(m);
    }
    mutex_take(m);
}

bool sim_mutex_try(struct sim_mutex *m)
{
    if (current)
        host_job_switch_point(current->host);
    if (m->locked)
        return false;
    mutex_take(m);
    return true;
}

static void waiters_wake(struct host *h, const struct sim_mutex *m)
{
    for (struct list *l = h->jobs.next; l != &h->jobs; l = l->next) {
        struct running_job *r = LIST_ENTRY(l, struct running_job, in_host);
        if (r->waits_for == m) {
            r->waits_for = NULL;
            continue_after(r, h->job_ns);
        }
    }
}

void sim_mutex_unlock(struct sim_mutex *m)
{
    struct running_job *r = current;

    ASSERT(m->locked && m->owner == r);
    if (m->contended)
        waiters_wake(r->host, m);
    *m = (struct sim_mutex){.locked = false};
    if (!r)
        return;
    r->locked_count--;
    if (r->loop_wants == m) {
        r->loop_wants = NULL;
        host_job_wait(r->host, 0);
    } else {
        host_job_switch_point(r->host);
    }
}

void sim_mutex_wait(struct sim_mutex *m, const void *channel, uint64_t ns)
{
    struct running_job *r = current;

    r->channel = channel;
    if (m)
        sim_mutex_unlock(m);
    if (r->channel)
        host_job_wait(r->host, ns);
    r->channel = NULL;
    if (m)
        sim_mutex_lock(m);
}

void sim_mutex_wake(struct host *h, const void *channel)
{
    for (struct list *l = h->jobs.next; l != &h->jobs; l = l->next) {
        struct running_job *r = LIST_ENTRY(l, struct running_job, in_host);
        if (r->channel != channel)
            continue;
        const uint64_t waker_ns = h->job ? h->job_ns : 0;
        r->channel = NULL;
        event_cancel(h->world, r->event);
        r->event = NULL;
        continue_after(r, waker_ns > ahead_ns(r) ? waker_ns : ahead_ns(r));
    }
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
    /* These two count the file operations of the jobs. */
    memset(&h->sim.base.meter, 0, sizeof(h->sim.base.meter));
    memset(&h->sim.base.disks, 0, sizeof(h->sim.base.disks));
}
