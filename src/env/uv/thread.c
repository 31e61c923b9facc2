/* thread.c — starts threads with a stack of known size, and a second stack for signal handlers. The
 * default size follows `ulimit -s`, and can be less than SQL may use (LIMIT_SQL_STACK_BYTES). */
#include "env_uv_int.h"
#include <rq/limits.h>
#include <rq/util/mem.h>

#include <signal.h>
#include <sys/resource.h>

struct thread {
    void (*run)(void *arg);
    void *arg;
    char signal_stack[128 * 1024]; /* so that a handler also runs after a stack overflow */
};

/* A sanitizer has installed a stack of its own, which it frees when the thread ends. */
static void thread_main(void *ctx)
{
    struct thread *t = ctx;
    const stack_t own = {.ss_sp = t->signal_stack, .ss_size = sizeof(t->signal_stack)};
    stack_t before = {.ss_flags = SS_DISABLE};

    (void)sigaltstack(&own, &before);
    t->run(t->arg);
    (void)sigaltstack(&before, NULL);
    mem_free(t);
}

/* Unused stack needs no memory, but RLIMIT_DATA counts it. */
static size_t stack_bytes(void)
{
    struct rlimit data;

    return getrlimit(RLIMIT_DATA, &data) == 0 && data.rlim_cur != RLIM_INFINITY
               ? 2 * LIMIT_SQL_STACK_BYTES
               : LIMIT_THREAD_STACK_BYTES;
}

int uv_env_thread_start(uv_thread_t *thread, void (*run)(void *arg), void *arg)
{
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE,
                                         .stack_size = stack_bytes()};
    struct thread *t = mem_alloc(sizeof(*t));

    if (!t)
        return ERR_NOMEM;
    t->run = run;
    t->arg = arg;
    if (uv_thread_create_ex(thread, &options, thread_main, t) == 0)
        return 0;
    mem_free(t);
    return ERR_NOMEM;
}
