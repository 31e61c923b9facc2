/* env_task.h — a background task of a service: a chain of steps on the LOOP and of jobs, one job at
 * a time, which can be stopped at any point. LOOP only, except where stated.
 *
 *   step ─► env_task_run ─► work() ─► then() ─► env_task_after ─► step …
 *   env_task_stop ─► cancel is set ─► the running job ends ─► last() ─► other parts ─► stopped() */
#ifndef RQ_ENV_TASK_H
#define RQ_ENV_TASK_H

#include <rq/env.h>

typedef int env_task_work_fn(void *ctx); /* run(); returns 0, or an error and may fill `why` */
typedef void env_task_step_fn(void *ctx);

/* In memory of its owner. It needs no fini, and may be freed in stopped() or later. */
struct env_task {
    atomic_bool cancel;     /* set by env_task_stop; any thread may read it */
    struct env_timer timer; /* of env_task_after; the owner may disarm it */
    /* The result of the last work(). They belong to the job while it runs. */
    int rc;
    struct err_text why; /* "" when work() begins */

    /* Private. */
    void *ctx;
    struct env_job job;
    struct env_turn stop_turn;
    env_task_work_fn *work, *last;
    env_task_step_fn *then, *step;
    bool running;
    void (*stopped)(void *ctx); /* NULL: not stopping */
    void *stopped_ctx;
    uint32_t stop_waits;
};

/* ctx: the argument of all work and step functions. */
void env_task_init(struct env_task *t, struct env *e, void *ctx);
/* Run work() in a job, and afterwards then(), unless the task was stopped. No job may be running,
 * and the task must not be stopping. */
void env_task_run(struct env_task *t, enum env_lane lane, env_task_work_fn *work,
                  env_task_step_fn *then);
/* Call step() after ns, in place of any step that still waits. The task must not be stopping. */
void env_task_after(struct env_task *t, uint64_t ns, env_task_step_fn *step);

static inline bool env_task_is_running(const struct env_task *t) /* a job, until its then() */
{
    return t->running;
}
static inline bool env_task_is_stopping(const struct env_task *t)
{
    return t->stopped != NULL;
}

/* Stop the task; once. No step and no then() is called any more.
 *   last     runs in a job of lane READ after the running one, to clean up; may be NULL
 *   stopped  called once, never within this call, when no job runs and all parts have stopped */
void env_task_stop(struct env_task *t, env_task_work_fn *last, void (*stopped)(void *ctx),
                   void *ctx);
/* Make stopped() wait for a part of the owner, such as another task. Call it directly after
 * env_task_stop. Returns the argument of env_task_part_stopped, which the part must call once. */
void *env_task_part(struct env_task *t);
void env_task_part_stopped(void *task);

#endif
