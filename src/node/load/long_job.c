/* long_job.c — a job that runs beside its procedure. */
#include "load_int.h"

static void job_run(struct env_job *job)
{
    struct long_job *j = LIST_ENTRY(job, struct long_job, job);

    j->rc = j->work(j->ctx, j->why);
}

static void job_done(struct env_job *job)
{
    struct long_job *j = LIST_ENTRY(job, struct long_job, job);

    j->is_running = false;
    env_proc_wake(j->proc);
}

void long_job_begin(struct long_job *j, struct env_proc *p, env_proc_work_fn *work, void *ctx,
                    struct err_text *why)
{
    *j = (struct long_job){.job = {.run = job_run, .done = job_done},
                           .proc = p,
                           .work = work,
                           .ctx = ctx,
                           .why = why,
                           .is_running = true};
    env_job_submit(p->env, ENV_LANE_READ, &j->job);
}

int long_job_await(struct long_job *j)
{
    while (j->is_running)
        env_proc_wait_always(j->proc);
    return atomic_load(&j->proc->cancel) ? ERR_CANCELED : j->rc;
}
