/* coroutine.c — a coroutine is a thread to which the thread of the loop hands its turn
 * (internals/runtime.md, "Procedures"). Exactly one of the two runs, and the other waits for its
 * semaphore. */
#include "env_uv_int.h"
#include <rq/util/mem.h>
#include <setjmp.h>

struct uv_coroutine {
    struct env_coroutine base;
    struct list link; /* in uv_env.coroutines */
    void (*body)(void *ctx);
    void *ctx;
    struct uv_env_thread thread;
    uv_sem_t own_turn, loop_turn;
    sigjmp_buf before_body;
    enum { COROUTINE_ALIVE, COROUTINE_ABANDONED, COROUTINE_ENDED } state;
};

static struct uv_coroutine *coroutine_of(struct env_coroutine *base)
{
    return LIST_ENTRY(base, struct uv_coroutine, base);
}

static void turn_await(struct uv_coroutine *c)
{
    uv_sem_wait(&c->own_turn);
    if (c->state == COROUTINE_ABANDONED)
        siglongjmp(c->before_body, 1);
}

static void thread_run(void *coroutine)
{
    struct uv_coroutine *c = coroutine;

    uv_env_of_loop_thread = uv_env_of(c->base.env);
    if (sigsetjmp(c->before_body, 0) == 0) {
        turn_await(c);
        UV_ENV_CALL(uv_env_of(c->base.env), c->ctx, .plain = c->body);
    }
    c->state = COROUTINE_ENDED;
    uv_sem_post(&c->loop_turn);
}

static void coroutine_free(struct uv_coroutine *c)
{
    list_remove(&c->link);
    uv_sem_destroy(&c->own_turn);
    uv_sem_destroy(&c->loop_turn);
    mem_free(c);
}

/* Returns false if the thread has ended. c is then freed. */
static bool turn_hand_over(struct uv_coroutine *c)
{
    uv_sem_post(&c->own_turn);
    uv_sem_wait(&c->loop_turn);
    if (c->state != COROUTINE_ENDED)
        return true;
    uv_env_thread_join(&c->thread);
    coroutine_free(c);
    return false;
}

int uv_env_coroutine_create(struct env *e, void (*body)(void *ctx), void *ctx,
                            struct env_coroutine **out)
{
    struct uv_env *u = uv_env_of(e);
    struct uv_coroutine *c = mem_alloc(sizeof(*c));

    uv_env_check_loop(u);
    if (!c)
        return ERR_NOMEM;
    *c = (struct uv_coroutine){.base.env = e, .body = body, .ctx = ctx};
    const bool has_semaphores =
        uv_sem_init(&c->own_turn, 0) == 0 && uv_sem_init(&c->loop_turn, 0) == 0;
    ASSERT(has_semaphores);
    list_push_back(&u->coroutines, &c->link);
    const int rc = uv_env_thread_start(u, &c->thread, thread_run, c);
    if (rc)
        coroutine_free(c);
    else
        *out = &c->base;
    return rc;
}

bool uv_env_coroutine_resume(struct env_coroutine *base)
{
    struct env *e = base->env;

    uv_env_check_loop(uv_env_of(e));
    const bool waits = turn_hand_over(coroutine_of(base));
    if (uv_env_call_is_abandoned(e)) /* the body may have been left in the middle */
        uv_env_halt(e, uv_env_of(e)->halt.reason.text);
    return waits;
}

void uv_env_coroutine_yield(struct env_proc *p, const struct env_proc_site *)
{
    struct uv_coroutine *c = coroutine_of(p->coroutine);

    uv_sem_post(&c->loop_turn);
    turn_await(c);
}

void uv_env_coroutines_abandon(struct uv_env *u)
{
    while (!list_empty(&u->coroutines)) {
        struct uv_coroutine *c = LIST_ENTRY(u->coroutines.next, struct uv_coroutine, link);
        c->state = COROUTINE_ABANDONED;
        const bool waits = turn_hand_over(c);
        ASSERT(!waits);
    }
}
