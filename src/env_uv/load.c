/* load.c — adapts the use of threads and cores to the input of the loop (docs/decisions/0019).
 * Nothing here changes which callbacks run, only how soon. */
#include "env_uv_int.h"
#include <poll.h>
#include <sched.h>

enum {
    HIGH_INPUTS = 16, /* so many inputs in one iteration mean high load … */
    HIGH_MS = 20,     /* … for this time */
    SERIES_MIN = 8,
    POLL_NS = 50 * 1000,
    POLL_BACKOFF_MAX = 255,
    ACTIVE_MS = 10, /* long reads yield for this time after an input */
};

void uv_env_load_input(struct uv_env *u, const void *stream)
{
    struct uv_load *l = &u->load;

    l->inputs++;
    l->series = l->stream == (uintptr_t)stream ? l->series + 1 : 0;
    l->stream = (uintptr_t)stream;
    atomic_store_explicit(&l->input_ms, uv_now(&u->loop), memory_order_relaxed);
}

bool uv_env_load_is_high(struct uv_env *u)
{
    struct uv_load *l = &u->load;

    if (l->inputs >= HIGH_INPUTS)
        l->high_until_ms = uv_now(&u->loop) + HIGH_MS;
    l->inputs = 0;
    return uv_now(&u->loop) < l->high_until_ms;
}

/* If a single client sends one read after another, the next arrives sooner than a core can sleep
 * and wake. Each poll without success doubles the number of waits without one. */
void uv_env_load_poll(struct uv_env *u)
{
    struct uv_load *l = &u->load;
    struct pollfd events = {.fd = uv_backend_fd(&u->loop), .events = POLLIN};

    if (l->series < SERIES_MIN || uv_backend_timeout(&u->loop) == 0)
        return;
    if (l->polls_skipped < l->poll_backoff) {
        l->polls_skipped++;
        return;
    }
    l->polls_skipped = 0;
    for (uint64_t end_ns = uv_hrtime() + POLL_NS; poll(&events, 1, 0) == 0; (void)sched_yield()) {
        if (uv_hrtime() >= end_ns) {
            l->poll_backoff = (l->poll_backoff * 2 + 1) & POLL_BACKOFF_MAX;
            return;
        }
    }
    l->poll_backoff = 0;
}

/* If long reads use all cores, the kernel lets each run for milliseconds before the loop gets one.
 */
void uv_env_load_yield(struct uv_env *u)
{
    uint64_t input_ms = atomic_load_explicit(&u->load.input_ms, memory_order_relaxed);

    if (uv_hrtime() / ENV_MS_NS < input_ms + ACTIVE_MS)
        (void)sched_yield();
}
