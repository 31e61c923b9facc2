/* host_coroutine.c — the coroutines of a host. Each runs in a fiber, within a turn of the loop. */
#include "env/fiber.h"
#include "env/world_int.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>

/* In the memory of the process, so that one that never ends counts as a leak. */
struct host_coroutine {
    struct env_coroutine base;
    struct list in_host;
    void (*body)(void *ctx);
    void *ctx;
    struct fiber *fiber; /* NULL before the first resume, and after the end */
    bool has_returned;
};

static void body_run(void *coroutine)
{
    struct host_coroutine *c = coroutine;

    c->body(c->ctx);
    c->has_returned = true;
}

int host_coroutine_create(struct env *e, void (*body)(void *ctx), void *ctx,
                          struct env_coroutine **out)
{
    struct host *h = host_note_loop(e, "coroutine", 0, 0);
    struct host_coroutine *c = mem_alloc(sizeof(*c));

    if (!c)
        return ERR_NOMEM;
    *c = (struct host_coroutine){.base.env = e, .body = body, .ctx = ctx};
    list_push_back(&h->coroutines.all, &c->in_host);
    *out = &c->base;
    return 0;
}

bool host_coroutine_resume(struct env_coroutine *base)
{
    struct host_coroutine *c = LIST_ENTRY(base, struct host_coroutine, base);
    struct host *h = host_note_loop(base->env, "resume", 0, 0);

    ASSERT(!h->coroutines.is_running);
    if (!c->fiber) /* not earlier: a new thread inherits no scope of memory from its creator */
        c->fiber = fiber_start(body_run, c);
    h->coroutines.is_running = true;
    const bool waits = fiber_resume(c->fiber);
    h->coroutines.is_running = false;
    if (waits)
        return true;
    c->fiber = NULL;
    if (!c->has_returned)
        host_leave(h);
    list_remove(&c->in_host);
    mem_free(c);
    return false;
}

void host_coroutine_yield(struct env_proc *p, const struct env_proc_site *site)
{
    struct host *h = host_note_loop(p->env, "yield", 0, 0);
    const struct world_wait_observer *o = &h->world->waits;

    ASSERT(h->coroutines.is_running);
    if (o->begins)
        o->begins(o->ctx, h, p, site);
    fiber_yield();
    if (o->ends)
        o->ends(o->ctx, h, p, site);
}

void world_on_wait(struct world *w, struct world_wait_observer observer)
{
    w->waits = observer;
}

void host_coroutines_drop(struct host *h)
{
    for (struct list *l; (l = list_pop_front(&h->coroutines.all));) {
        const struct host_coroutine *c = LIST_ENTRY(l, struct host_coroutine, in_host);
        if (c->fiber)
            fiber_abandon(c->fiber);
    }
}
