/* thread.c — starts threads with a stack of known size, and a second stack for signal handlers. The
 * default size follows `ulimit -s`, and can be less than SQL may use (LIMIT_SQL_STACK_BYTES). */
#include "env_uv_int.h"
#include <rq/limits.h>
#include <rq/util/mem.h>

#include <locale.h>
#include <signal.h>
#include <sys/resource.h>

struct thread {
    const struct uv_env *env;
    void (*run)(void *arg);
    void *arg;
    char signal_stack[128 * 1024]; /* so that a handler also runs after a stack overflow */
};

static locale_t plain_locale; /* allowed global: constant after its creation */

static void locale_create(void)
{
    plain_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
    ASSERT(plain_locale != (locale_t)0);
}

/* The kernel sends SIGPIPE and SIGXFSZ to the writing thread, so blocking them is enough. Faults must
 * still reach the handlers of the program. */
void uv_env_thread_isolate(void)
{
    static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGSYS};
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    sigset_t blocked;

    (void)sigfillset(&blocked);
    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
        (void)sigdelset(&blocked, faults[i]);
    (void)pthread_sigmask(SIG_SETMASK, &blocked, NULL);
    (void)pthread_once(&once, locale_create);
    (void)uselocale(plain_locale);
}

/* A sanitizer has installed a stack of its own, which it frees when the thread ends. */
static void thread_main(void *ctx)
{
    struct thread *t = ctx;
    const stack_t own = {.ss_sp = t->signal_stack, .ss_size = sizeof(t->signal_stack)};
    stack_t before = {.ss_flags = SS_DISABLE};

    (void)sigaltstack(&own, &before);
    if (t->env->guest)
        uv_env_thread_isolate();
    mem_region_join(t->env->memory);
    t->run(t->arg);
    (void)sigaltstack(&before, NULL);
    mem_free(t);
}

/* Unused stack needs no memory, but RLIMIT_DATA counts it. */
static size_t stack_bytes(void)
{
    struct rlimit data;

    if (getrlimit(RLIMIT_DATA, &data) == 0 && data.rlim_cur != RLIM_INFINITY)
        return 2 * LIMIT_SQL_STACK_BYTES;
    return LIMIT_THREAD_STACK_BYTES;
}

int uv_env_thread_start(struct uv_env *u, uv_thread_t *thread, void (*run)(void *arg), void *arg)
{
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE,
                                         .stack_size = stack_bytes()};
    struct thread *t = mem_alloc(sizeof(*t));

    if (!t)
        return ERR_NOMEM;
    t->env = u;
    t->run = run;
    t->arg = arg;
    if (uv_thread_create_ex(thread, &options, thread_main, t) == 0)
        return 0;
    mem_free(t);
    return ERR_NOMEM;
}
