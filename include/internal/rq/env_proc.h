/* env_proc.h — sequential work that is written as one blocking function
 * (internals/runtime.md, "Procedures").
 *
 * The body of a procedure runs only while the LOOP waits for it. So it may do all that a callback may,
 * without locks, and must not block except in the waits below. Any state can change during a wait.
 *
 *   env_proc_start ─► body ⇄ job, sleep, wait ─► ended() ─► stopped(), if env_proc_stop was called
 *
 * After env_proc_cancel, the present wait and all further ones return ERR_CANCELED. A cleanup uses the
 * waits that end with _always. LOOP only, except where stated. */
#ifndef RQ_ENV_PROC_H
#define RQ_ENV_PROC_H

#include <rq/env.h>

#define ENV_NEVER UINT64_MAX /* as a deadline */

typedef void env_proc_body_fn(void *ctx);
typedef int env_proc_work_fn(void *ctx, struct err_text *why); /* run(); 0 or an error */

/* In memory of its owner. It needs no fini, and may be freed while it is not running. */
struct env_proc {
    struct env *env;
    atomic_bool cancel; /* any thread may read it; env_proc_start clears it */

    /* Private. */
    enum env_proc_state {
        ENV_PROC_IDLE,
        ENV_PROC_READY, /* it continues at the end of this turn */
        ENV_PROC_RUNNING,
        ENV_PROC_IN_JOB,
        ENV_PROC_SLEEPING,
        ENV_PROC_WAITING,
    } state;
    struct env_coroutine *coroutine;
    struct env_turn turn;
    struct env_timer timer;
    void (*ended)(void *ctx);
    void *ctx;
    void (*stopped)(void *ctx); /* NULL: env_proc_stop was not called */
    void *stopped_ctx;
};

void env_proc_init(struct env_proc *p, struct env *e);
/* body(ctx) begins at the end of this turn, even if it is canceled before. p is neither running nor
 * stopping. ended(ctx) follows the body, unless it is NULL; it may start or free p, if p is not stopping.
 * Returns 0 or ERR_NOMEM. */
int env_proc_start(struct env_proc *p, env_proc_body_fn *body, void (*ended)(void *ctx),
                   void *ctx) MUST_USE;
/* Ends an env_proc_wait, at the end of this turn. No effect at any other time. */
void env_proc_wake(struct env_proc *p);
void env_proc_cancel(struct env_proc *p);
/* Cancels p for good. stopped() is called once, never within this call, when p is not running. */
void env_proc_stop(struct env_proc *p, void (*stopped)(void *ctx), void *ctx);

/* Returns true from env_proc_start until the body has returned. */
static inline bool env_proc_is_running(const struct env_proc *p)
{
    return p->state != ENV_PROC_IDLE;
}
static inline bool env_proc_is_stopping(const struct env_proc *p)
{
    return p->stopped != NULL;
}

/* ---- waits: only in the body of p ------------------------------------------------------------ */

/* Runs work(ctx, why) in a job, and returns its result. ctx may be a local variable. If p is canceled,
 * no job begins, or the running one is awaited and its result replaced by ERR_CANCELED. */
#define env_proc_job(p, lane, work, ctx, why)                                                      \
    env_proc_job_at(p, ENV_PROC_SITE(true), lane, work, ctx, why)
#define env_proc_job_always(p, lane, work, ctx, why)                                               \
    env_proc_job_at(p, ENV_PROC_SITE(false), lane, work, ctx, why)

/* The two halves of env_proc_job, for a body that acts meanwhile: above all, calls env_job_confine. The
 * second half must follow the first, also after a cancellation. */
struct env_proc_work {
    struct env_job job;
    bool is_running; /* the procedure is woken when this ends */

    /* Private. */
    struct env_proc *proc;
    env_proc_work_fn *function;
    void *ctx;
    struct err_text *why;
    int rc;
};
void env_proc_work_begin(struct env_proc_work *w, struct env_proc *p, enum env_lane lane,
                         env_proc_work_fn *work, void *ctx, struct err_text *why);
#define env_proc_work_await(w) env_proc_work_await_at(w, ENV_PROC_SITE(true))

/* Returns 0 after this time, or ERR_CANCELED. */
#define env_proc_sleep(p, ns) env_proc_sleep_at(p, ENV_PROC_SITE(true), ns)

/* Waits for env_proc_wake or for this time of env_now_ns, and returns 0. Returns ERR_TIMEOUT at once if
 * that time has passed, and ERR_CANCELED. Call it in a loop that first tests the awaited condition. */
#define env_proc_wait(p, deadline_ns) env_proc_wait_at(p, ENV_PROC_SITE(true), deadline_ns)
#define env_proc_wait_always(p) ((void)!env_proc_wait_at(p, ENV_PROC_SITE(false), ENV_NEVER))

/* Private. The simulator tells the waits apart by their places in the source. The linker gathers these in
 * one section, so that it also knows the places that were never reached. */
struct env_proc_site {
    const char *file;
    int line;
    bool is_cancelable;
};
#ifdef __ELF__ /* with its own alignment, a compiler could leave gaps between them */
#define ENV_PROC_SITE_SECTION                                                                      \
    __attribute__((section("env_proc_sites"), aligned(alignof(struct env_proc_site))))
#else
#define ENV_PROC_SITE_SECTION __attribute__((section("__DATA,env_proc_sites")))
#endif
#define ENV_PROC_SITE(is_cancelable)                                                               \
    __extension__({                                                                                \
        static struct env_proc_site env_proc_here ENV_PROC_SITE_SECTION = {                        \
            __FILE_NAME__, __LINE__, is_cancelable};                                               \
        &env_proc_here;                                                                            \
    })
int env_proc_job_at(struct env_proc *p, const struct env_proc_site *site, enum env_lane lane,
                    env_proc_work_fn *work, void *ctx, struct err_text *why) MUST_USE;
int env_proc_work_await_at(struct env_proc_work *w, const struct env_proc_site *site) MUST_USE;
int env_proc_sleep_at(struct env_proc *p, const struct env_proc_site *site, uint64_t ns) MUST_USE;
int env_proc_wait_at(struct env_proc *p, const struct env_proc_site *site,
                     uint64_t deadline_ns) MUST_USE;

#endif
