/* halt.c — env_halt, and how a guest calls its callbacks and jobs
 * (internals/library.md, "A halt does not end the process").
 *
 * In a guest, env_halt jumps back to where this file has called the callback or job. For libuv and
 * for the driver that call has simply returned, so their state stays valid. No callback or job begins
 * afterwards. */
#include "env_uv_int.h"
#include <setjmp.h>
#include <unistd.h>

/* Allowed global: of the callback or job of a guest that this thread runs; NULL: none. */
static thread_local sigjmp_buf *way_back;

void uv_env_fail(struct uv_env *u, const char *reason)
{
    if (!u->guest) {
        uv_stderr_expect_fatal(u->log.output);
        env_error(&u->base, "rqlited", "FATAL: %s", reason);
        _exit(1);
    }
    uv_mutex_lock(&u->halt.mutex);
    if (!uv_env_halted(&u->base))
        (void)err_set(&u->halt.reason, ERR_IO, "%s", reason);
    atomic_store(&u->halt.on, true);
    uv_mutex_unlock(&u->halt.mutex);
    fetch_cancel_all(u->fetch);
    (void)uv_async_send(&u->finished_async);
    platform_waiter_wake(u->workers.waiter); /* in case the loop could not be watched */
}

void uv_env_halt(struct env *e, const char *reason)
{
    uv_env_fail(uv_env_of(e), reason);
    ASSERT(way_back != NULL);
    siglongjmp(*way_back, 1);
}

bool uv_env_call_is_abandoned(struct env *e)
{
    return uv_env_halted(e) && way_back != NULL;
}

void uv_env_guest_call(struct uv_env *u, const struct uv_call *c)
{
    sigjmp_buf here, *const outer = way_back; /* a timer of the driver may call its user */

    if (uv_env_halted(&u->base))
        return;
    way_back = &here;
    if (sigsetjmp(here, 0) == 0)
        uv_call_run(c);
    way_back = outer;
}
