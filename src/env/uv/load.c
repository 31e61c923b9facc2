/* load.c — adapts the use of threads and cores to the input of the loop
 * (internals/runtime.md, "Three shared threads").
 * Nothing here changes which callbacks run, only how soon. */
#include "env_uv_int.h"
#include <sched.h>

enum {
    HIGH_INPUTS = 16, /* so many inputs in one iteration mean high load … */
    HIGH_MS = 20,     /* … for this time */
    ACTIVE_MS = 10,   /* long reads yield for this time after an input */
};

void uv_env_load_input(struct uv_env *u)
{
    u->load.inputs++;
    atomic_store_explicit(&u->load.input_ms, uv_now(&u->loop), memory_order_relaxed);
}

bool uv_env_load_is_high(struct uv_env *u)
{
    struct uv_load *l = &u->load;

    if (l->inputs >= HIGH_INPUTS)
        l->high_until_ms = uv_now(&u->loop) + HIGH_MS;
    l->inputs = 0;
    return uv_now(&u->loop) < l->high_until_ms;
}

/* If long reads use all cores, the kernel lets each run for milliseconds before the loop gets one.
 */
void uv_env_load_yield(struct uv_env *u)
{
    uint64_t input_ms = atomic_load_explicit(&u->load.input_ms, memory_order_relaxed);

    if (uv_hrtime() / ENV_MS_NS < input_ms + ACTIVE_MS)
        (void)sched_yield();
}
