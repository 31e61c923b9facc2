/* thread.c — starts threads with a stack of known size, and a second stack for signal handlers. The
 * default size follows `ulimit -s`, and can be less than SQL may use (LIMIT_SQL_STACK_BYTES). */
#include "env_uv_int.h"
#include <rq/limits.h>
#include <rq/util/mem.h>

#include <locale.h>
#include <signal.h>
#include <sys/mman.h>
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
static void *thread_main(void *ctx)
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
    return NULL;
}

#ifdef __linux__
enum { STACK_FLAGS = MAP_STACK | MAP_GROWSDOWN };
#else
enum { STACK_FLAGS = 0 };
#endif

static bool data_is_limited(void)
{
    struct rlimit data;

    return getrlimit(RLIMIT_DATA, &data) == 0 && data.rlim_cur != RLIM_INFINITY;
}

/* Unused stack needs no memory. But RLIMIT_DATA counts the stacks of the C library, so allocations
 * would fail long before the memory budget is used. It does not count MAP_GROWSDOWN. */
static bool stack_set(struct uv_env_thread *thread, pthread_attr_t *attributes)
{
    enum { GUARD_BYTES = 64 * 1024 };

    if (!data_is_limited())
        return pthread_attr_setstacksize(attributes, LIMIT_THREAD_STACK_BYTES) == 0;
    void *stack = mmap(NULL, LIMIT_THREAD_STACK_BYTES, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | STACK_FLAGS, -1, 0);
    if (stack == MAP_FAILED)
        return false;
    thread->stack = stack;
    return mprotect(stack, GUARD_BYTES, PROT_NONE) == 0 &&
           pthread_attr_setstack(attributes, stack, LIMIT_THREAD_STACK_BYTES) == 0;
}

static void stack_free(struct uv_env_thread *thread)
{
    if (thread->stack)
        (void)munmap(thread->stack, LIMIT_THREAD_STACK_BYTES);
}

int uv_env_thread_start(struct uv_env *u, struct uv_env_thread *thread, void (*run)(void *arg),
                        void *arg)
{
    struct thread *t = mem_alloc(sizeof(*t));
    pthread_attr_t attributes;

    if (!t || pthread_attr_init(&attributes) != 0) {
        mem_free(t);
        return ERR_NOMEM;
    }
    t->env = u;
    t->run = run;
    t->arg = arg;
    thread->stack = NULL;
    const bool runs = stack_set(thread, &attributes) &&
                      pthread_create(&thread->id, &attributes, thread_main, t) == 0;
    (void)pthread_attr_destroy(&attributes);
    if (runs)
        return 0;
    stack_free(thread);
    mem_free(t);
    return ERR_NOMEM;
}

void uv_env_thread_join(struct uv_env_thread *thread)
{
    (void)pthread_join(thread->id, NULL);
    stack_free(thread);
}
