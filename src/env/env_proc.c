/* env_proc.c — procedures, built on a coroutine of the driver and on the timers and jobs of env.h. */
#include <rq/env_impl.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>

/* ---- on the LOOP ----------------------------------------------------------------------------- */

/* Runs the body until it waits or returns. */
static void resume(struct env_proc *p)
{
    ASSERT(p->state != ENV_PROC_IDLE && p->state != ENV_PROC_RUNNING);
    p->state = ENV_PROC_RUNNING;
    if (p->env->ops->coroutine.resume(p->coroutine))
        return;
    p->state = ENV_PROC_IDLE;
    p->coroutine = NULL;
    const bool is_stopping = env_proc_is_stopping(p); /* otherwise ended() may free p */
    if (p->ended)
        p->ended(p->ctx);
    if (is_stopping)
        p->stopped(p->stopped_ctx);
}

static void turn_ended(struct env_turn *turn)
{
    struct env_proc *p = turn->ctx;

    if (env_proc_is_running(p))
        resume(p);
    else
        p->stopped(p->stopped_ctx);
}

static void timer_fired(struct env_timer *timer)
{
    resume(timer->ctx);
}

static void ready_make(struct env_proc *p)
{
    p->state = ENV_PROC_READY;
    env_timer_disarm(&p->timer);
    env_turn_schedule(&p->turn);
}

void env_proc_init(struct env_proc *p, struct env *e)
{
    *p = (struct env_proc){.env = e};
    env_turn_init(&p->turn, e, turn_ended, p);
    env_timer_init(&p->timer, e, timer_fired, p);
}

int env_proc_start(struct env_proc *p, env_proc_body_fn *body, void (*ended)(void *ctx), void *ctx)
{
    ASSERT(!env_proc_is_running(p) && !env_proc_is_stopping(p));
    TRY(p->env->ops->coroutine.create(p->env, body, ctx, &p->coroutine));
    p->ended = ended;
    p->ctx = ctx;
    atomic_store(&p->cancel, false);
    ready_make(p);
    return 0;
}

void env_proc_wake(struct env_proc *p)
{
    if (p->state == ENV_PROC_WAITING)
        ready_make(p);
}

void env_proc_cancel(struct env_proc *p)
{
    atomic_store(&p->cancel, true);
    if (p->state == ENV_PROC_WAITING || p->state == ENV_PROC_SLEEPING)
        ready_make(p);
}

void env_proc_stop(struct env_proc *p, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(stopped != NULL && !env_proc_is_stopping(p));
    p->stopped = stopped;
    p->stopped_ctx = ctx;
    env_proc_cancel(p);
    if (!env_proc_is_running(p))
        env_turn_schedule(&p->turn);
}

/* ---- in the body ----------------------------------------------------------------------------- */

static int cancel_check(const struct env_proc *p, const struct env_proc_site *site)
{
    ASSERT(p->state == ENV_PROC_RUNNING);
    return site->is_cancelable && atomic_load(&p->cancel) ? ERR_CANCELED : 0;
}

static void suspend(struct env_proc *p, const struct env_proc_site *site, enum env_proc_state state)
{
    p->state = state;
    p->env->ops->coroutine.yield(p, site);
}

static void work_run(struct env_job *job)
{
    struct env_proc_work *w = LIST_ENTRY(job, struct env_proc_work, job);

    w->rc = w->function(w->ctx, w->why);
}

static void work_done(struct env_job *job)
{
    struct env_proc_work *w = LIST_ENTRY(job, struct env_proc_work, job);

    w->is_running = false;
    if (w->proc->state == ENV_PROC_IN_JOB)
        resume(w->proc);
    else
        env_proc_wake(w->proc);
}

void env_proc_work_begin(struct env_proc_work *w, struct env_proc *p, enum env_lane lane,
                         env_proc_work_fn *work, void *ctx, struct err_text *why)
{
    *w = (struct env_proc_work){.job = {.run = work_run, .done = work_done},
                                .is_running = true,
                                .proc = p,
                                .function = work,
                                .ctx = ctx,
                                .why = why};
    env_job_submit(p->env, lane, &w->job);
}

int env_proc_work_await_at(struct env_proc_work *w, const struct env_proc_site *site)
{
    while (w->is_running)
        suspend(w->proc, site, ENV_PROC_IN_JOB);
    TRY(cancel_check(w->proc, site));
    return w->rc;
}

int env_proc_job_at(struct env_proc *p, const struct env_proc_site *site, enum env_lane lane,
                    env_proc_work_fn *work, void *ctx, struct err_text *why)
{
    struct env_proc_work w;

    TRY(cancel_check(p, site));
    env_proc_work_begin(&w, p, lane, work, ctx, why);
    return env_proc_work_await_at(&w, site);
}

int env_proc_sleep_at(struct env_proc *p, const struct env_proc_site *site, uint64_t ns)
{
    TRY(cancel_check(p, site));
    env_timer_arm(&p->timer, ns);
    suspend(p, site, ENV_PROC_SLEEPING);
    return cancel_check(p, site);
}

int env_proc_wait_at(struct env_proc *p, const struct env_proc_site *site, uint64_t deadline_ns)
{
    TRY(cancel_check(p, site));
    if (deadline_ns != ENV_NEVER && env_now_ns(p->env) >= deadline_ns)
        return ERR_TIMEOUT;
    if (deadline_ns != ENV_NEVER)
        env_timer_arm_at(&p->timer, deadline_ns);
    suspend(p, site, ENV_PROC_WAITING);
    return cancel_check(p, site);
}
