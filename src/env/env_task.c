/* env_task.c — background tasks, built on the timers and jobs of env.h. */
#include <rq/env_task.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>

static void job_submit(struct env_task *t, enum env_lane lane, env_task_work_fn *work)
{
    ASSERT(!t->running);
    t->work = work;
    t->running = true;
    t->rc = 0;
    t->why.text[0] = '\0';
    env_job_submit(t->timer.env, lane, &t->job);
}

static void job_run(struct env_job *job)
{
    struct env_task *t = LIST_ENTRY(job, struct env_task, job);

    t->rc = t->work(t->ctx);
}

/* Call when the task is stopping and no job is running. */
static void stop_continue(struct env_task *t)
{
    env_task_work_fn *last = t->last;

    t->last = NULL;
    if (last)
        job_submit(t, ENV_LANE_READ, last);
    else
        env_turn_schedule(&t->stop_turn);
}

static void job_done(struct env_job *job)
{
    struct env_task *t = LIST_ENTRY(job, struct env_task, job);

    t->running = false;
    if (env_task_is_stopping(t))
        stop_continue(t);
    else
        t->then(t->ctx);
}

static void timer_fired(struct env_timer *timer)
{
    const struct env_task *t = timer->ctx;

    t->step(t->ctx);
}

static void stop_turn_ran(struct env_turn *turn)
{
    env_task_part_stopped(turn->ctx);
}

void env_task_init(struct env_task *t, struct env *e, void *ctx)
{
    *t = (struct env_task){.ctx = ctx, .job = {.run = job_run, .done = job_done}};
    env_timer_init(&t->timer, e, timer_fired, t);
    env_turn_init(&t->stop_turn, e, stop_turn_ran, t);
}

void env_task_run(struct env_task *t, enum env_lane lane, env_task_work_fn *work,
                  env_task_step_fn *then)
{
    ASSERT(work != NULL);
    ASSERT(then != NULL);
    ASSERT(!env_task_is_stopping(t));
    job_submit(t, lane, work);
    t->then = then;
}

void env_task_after(struct env_task *t, uint64_t ns, env_task_step_fn *step)
{
    ASSERT(step != NULL);
    ASSERT(!env_task_is_stopping(t));
    t->step = step;
    env_timer_arm(&t->timer, ns);
}

void env_task_stop(struct env_task *t, env_task_work_fn *last, void (*stopped)(void *ctx),
                   void *ctx)
{
    ASSERT(stopped != NULL);
    ASSERT(!env_task_is_stopping(t));
    t->last = last;
    t->stopped = stopped;
    t->stopped_ctx = ctx;
    t->stop_waits = 1;
    atomic_store(&t->cancel, true);
    env_timer_disarm(&t->timer);
    if (!env_task_is_running(t))
        stop_continue(t);
}

void *env_task_part(struct env_task *t)
{
    ASSERT(t->stop_waits > 0);
    t->stop_waits++;
    return t;
}

void env_task_part_stopped(void *task)
{
    struct env_task *t = task;

    ASSERT(t->stop_waits > 0);
    if (--t->stop_waits == 0)
        t->stopped(t->stopped_ctx);
}
