/* countdown.c — lets the procedure of a daemon wait for several callbacks. */
#include "daemon_int.h"

#include <rq/util/assert.h>

void *countdown_add(struct countdown *c)
{
    c->count++;
    return c;
}

void countdown_done(void *countdown)
{
    struct countdown *c = countdown;

    ASSERT(c->count > 0);
    if (--c->count == 0)
        env_proc_wake(&c->daemon->proc);
}

void countdown_await(const struct countdown *c)
{
    while (c->count > 0)
        env_proc_wait_always(&c->daemon->proc);
}
