/* host_turn.c — enters and leaves production code, and delays events while the host is busy.
 *
 * One turn has one setjmp. It runs a callback, then a random number of others that are due, as a
 * real event loop does, and then the turn hooks. Code leaves early only through host_leave. */
#include "env/fiber.h"
#include "env/world_int.h"
#include <rq/util/assert.h>
#include <rq/util/mem_budget.h>
#include <stdlib.h>

/* ---- entering and leaving -------------------------------------------------------------------- */

bool host_enter(struct host *h, void (*fn)(void *ctx), void *ctx)
{
    struct world *w = h->world;
    jmp_buf here;

    /* Completions never run within submissions. */
    ASSERT(!w->running && h->up && h->ending == END_NONE);
    struct sim_pool *was = sim_pool_switch(h->pool);
    /* Code that leaves early does not end its scopes, and their accounts are freed with its process. */
    const struct mem_scope outer = mem_enter(NULL, MEM_COUNTED);
    w->running = h;
    w->out = &here;
    fiber_locals_save();
    if (setjmp(here) == 0)
        fn(ctx);
    else /* the thread-local variables of a process end with it */
        fiber_locals_restore();
    /* Through h: after longjmp local variables may be stale, unchanged parameters are not. */
    h->world->running = NULL;
    h->world->out = NULL;
    (void)mem_leave(outer);
    (void)sim_pool_switch(was);
    free(h->world->borrowed);
    h->world->borrowed = NULL;
    if (h->ending == END_NONE)
        return true;
    h->ended(h);
    return false;
}

[[noreturn]] void host_leave(struct host *h)
{
    ASSERT(h->world->running == h && h->ending != END_NONE);
    if (h->job || h->coroutines.is_running)
        fiber_exit();
    longjmp(*h->world->out, 1);
}

/* ---- env calls ------------------------------------------------------------------------------- */

static void crash_point(struct host *h)
{
    if (h->ending == END_NONE && h->crash_at && --h->crash_at == 0)
        h->ending = h->crash_kind == HOST_CRASH_POWER ? END_POWER : END_CRASH;
    if (h->ending == END_CRASH || h->ending == END_POWER || h->ending == END_HALT)
        host_leave(h);
}

void host_on_call(struct sim_env *e, const struct sim_call *c, bool on_disk)
{
    struct host *h = (struct host *)(void *)e;

    /* else: code of one host with the env of another one, or a call of the harness. */
    ASSERT(h->world->running == h);
    ASSERT(!on_disk || h->job); /* env.h: file calls only in run() of a job */
    host_call_note(h, c);
    crash_point(h);
}

struct host *host_note(struct env *e, const char *kind, uint64_t a, uint64_t b)
{
    struct host *h = host_of(e);
    struct sim_call c = {kind, NULL, a, b, 0};
    host_on_call(&h->sim, &c, false);
    return h;
}

struct host *host_note_loop(struct env *e, const char *kind, uint64_t a, uint64_t b)
{
    struct host *h = host_note(e, kind, a, b);
    ASSERT(!h->job); /* only on the LOOP lane */
    return h;
}

/* ---- turns ----------------------------------------------------------------------------------- */

struct turn {
    struct host *host;
    struct event *event; /* the turn frees it */
    uint64_t cost_ns;
};

static uint64_t callback_cost(struct host *h)
{
    const struct world_config *c = &h->world->config;
    if (c->cpu_free)
        return 0;
    return prng_range(&h->world->schedule, c->cpu_min_ns, c->cpu_max_ns) * h->config.cpu_percent /
           100;
}

static void turn_one(struct turn *t)
{
    struct world *w = t->host->world;
    struct event copy = *t->event;

    event_free(w, t->event);
    t->event = NULL;
    t->cost_ns += callback_cost(t->host);
    copy.run(w, &copy);
    free(w->borrowed);
    w->borrowed = NULL;
}

static void run_hooks(struct host *h)
{
    h->turns_now = h->turns;
    h->turns = NULL;
    while (h->turns_now) {
        struct env_turn *t = h->turns_now;
        h->turns_now = t->next;
        t->scheduled = false;
        t->run(t);
    }
}

static struct event *waiting_loop_event(struct host *h)
{
    for (struct list *l = h->waiting.next; l != &h->waiting; l = l->next) {
        struct event *ev = LIST_ENTRY(l, struct event, waiting);
        if (ev->where == EV_LOOP)
            return ev;
    }
    return NULL;
}

static void turn_body(void *ctx)
{
    struct turn *t = ctx;
    struct host *h = t->host;

    turn_one(t);
    while (h->ending == END_NONE && (t->event = waiting_loop_event(h)) != NULL) {
        if (prng_below(&h->world->schedule, 4) == 0) {
            t->event = NULL;
            break;
        }
        list_remove(&t->event->waiting);
        turn_one(t);
    }
    if (h->ending == END_NONE)
        run_hooks(h);
}

static void run_nothing(struct world *w, const struct event *ev)
{
    (void)w;
    (void)ev; /* an event that only runs the turn hooks */
}

static void wake(struct world *w, const struct event *ev);

static void wake_post(struct host *h)
{
    struct world *w = h->world;
    if (h->wake_posted)
        return;
    h->wake_posted = true;
    uint64_t after_ns = h->busy_until_ns > w->now_ns ? h->busy_until_ns - w->now_ns : 0;
    (void)event_post_host(h, after_ns, EV_WIRE, "wake", wake, NULL, 0);
}

static bool run_turn(struct host *h, struct event *ev)
{
    struct turn t = {h, ev, 0};

    event_fold(h->world, ev, ev->arg, 0);
    if (!host_enter(h, turn_body, &t))
        return false;
    if (h->busy_until_ns < h->world->now_ns)
        h->busy_until_ns = h->world->now_ns;
    h->busy_until_ns += t.cost_ns;
    if (h->turns)
        (void)event_post_host(h, t.cost_ns, EV_LOOP, "turn", run_nothing, NULL, 0);
    if (waiting_loop_event(h))
        wake_post(h);
    return true;
}

static void wake(struct world *w, const struct event *ev)
{
    struct host *h = ev->host;

    h->wake_posted = false;
    if (h->busy_until_ns > w->now_ns) {
        wake_post(h);
        return;
    }
    struct event *next = h->paused ? NULL : waiting_loop_event(h);
    if (!next)
        return;
    list_remove(&next->waiting);
    (void)run_turn(h, next);
}

static void run_thread(struct host *h, struct event *ev)
{
    struct event copy = *ev;
    event_fold(h->world, ev, ev->arg, 0);
    event_free(h->world, ev);
    copy.run(h->world, &copy);
}

/* Returns when the process next gets a processor; 0: it has one. Each host has its own phase. */
static uint64_t throttled_until_ns(const struct host *h)
{
    const uint64_t period_ns = 100 * ENV_MS_NS, now_ns = h->world->now_ns;

    if (h->slowness.cpu_permille == 0)
        return 0;
    const uint64_t phase_ns =
        (now_ns + prng_mix(h->world->config.seed, h->index) % period_ns) % period_ns;
    return phase_ns < period_ns * h->slowness.cpu_permille / 1000 ? 0
                                                                  : now_ns - phase_ns + period_ns;
}

void host_dispatch(struct host *h, struct event *ev)
{
    const uint64_t until_ns = throttled_until_ns(h);

    if (until_ns > h->busy_until_ns) {
        h->busy_until_ns = until_ns;
        world_fault(h->world, WORLD_FAULT_SLOW);
    }
    if (until_ns && ev->where == EV_THREAD) {
        ev->due_ns = until_ns;
        event_push(h->world, ev);
        return;
    }
    bool busy = h->busy_until_ns > h->world->now_ns || waiting_loop_event(h) != NULL;

    ASSERT(!event_stale(ev));
    if (h->paused || (ev->where == EV_LOOP && busy)) {
        list_push_back(&h->waiting, &ev->waiting);
        if (!h->paused)
            wake_post(h);
        return;
    }
    if (ev->where == EV_LOOP)
        (void)run_turn(h, ev);
    else
        run_thread(h, ev);
}

/* ---- calls of the harness -------------------------------------------------------------------- */

static void run_call(struct world *w, const struct event *ev)
{
    (void)w;
    ((void (*)(struct env *, void *))ev->fn)(&ev->host->sim.base, ev->ctx);
}

bool host_call(struct host *h, void (*fn)(struct env *e, void *ctx), void *ctx)
{
    ASSERT(!h->world->running);
    if (!h->up || h->paused)
        return false;
    struct event *ev = event_post_host(h, 0, EV_LOOP, "call", run_call, ctx, 0);
    ev->fn = (void (*)(void))fn;
    event_unheap(ev);
    return run_turn(h, ev);
}

void host_call_later(struct host *h, uint64_t after_ns, const char *kind,
                     void (*fn)(struct env *e, void *ctx), void *ctx)
{
    event_post_host(h, after_ns, EV_LOOP, kind, run_call, ctx, 0)->fn = (void (*)(void))fn;
}

void host_post(struct host *h, uint64_t after_ns, void (*fn)(struct env *e, void *ctx), void *ctx)
{
    if (h->up)
        host_call_later(h, after_ns, "post", fn, ctx);
}
