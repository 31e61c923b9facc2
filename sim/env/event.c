/* event.c — the heaps of events.
 *
 * Most events are due within microseconds, while hundreds of timers wait. So the former have a small
 * heap of their own. The next event is the earlier of the two first ones.
 *
 * The order of events at the same time is random, so that different seeds test different orders. */
#include "env/world_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>

#define SOON_NS (2 * ENV_MS_NS)

static bool before(const struct event *a, const struct event *b)
{
    if (a->due_ns != b->due_ns)
        return a->due_ns < b->due_ns;
    if (a->tie != b->tie)
        return a->tie < b->tie;
    return a->seq < b->seq;
}

static void heap_put(struct event_heap *h, size_t at, struct event *ev)
{
    h->events[at - 1] = ev;
    ev->heap_at = at;
}

static void heap_up(struct event_heap *h, size_t at, struct event *ev)
{
    while (at > 1 && before(ev, h->events[at / 2 - 1])) {
        heap_put(h, at, h->events[at / 2 - 1]);
        at /= 2;
    }
    heap_put(h, at, ev);
}

static void heap_down(struct event_heap *h, size_t at, struct event *ev)
{
    for (;;) {
        size_t child = 2 * at;
        if (child > h->count)
            break;
        if (child < h->count && before(h->events[child], h->events[child - 1]))
            child++;
        if (!before(h->events[child - 1], ev))
            break;
        heap_put(h, at, h->events[child - 1]);
        at = child;
    }
    heap_put(h, at, ev);
}

struct event *event_next(const struct world *w)
{
    struct event *soon = w->soon.count ? w->soon.events[0] : NULL;
    struct event *later = w->later.count ? w->later.events[0] : NULL;

    return !soon || (later && before(later, soon)) ? later : soon;
}

void event_unheap(struct event *ev)
{
    struct event_heap *h = ev->heap;
    size_t at = ev->heap_at;
    struct event *last = h->events[--h->count];

    ASSERT(at >= 1);
    ev->heap_at = 0;
    if (last == ev)
        return;
    if (at > 1 && before(last, h->events[at / 2 - 1]))
        heap_up(h, at, last);
    else
        heap_down(h, at, last);
}

void event_reheap(struct world *w, struct event *ev)
{
    struct event_heap *h = ev->due_ns < w->now_ns + SOON_NS ? &w->soon : &w->later;

    ev->heap = h;
    if (h->count == h->cap) {
        h->cap = h->cap ? 2 * h->cap : 256;
        h->events = realloc((void *)h->events, h->cap * sizeof(struct event *));
        ASSERT(h->events);
    }
    heap_up(h, ++h->count, ev);
}

void event_push(struct world *w, struct event *ev)
{
    uint64_t draw = prng_u64(&w->schedule); /* drawn in every mode, so that the random stream stays
                                             * the same */

    ev->seq = w->seq++;
    if (w->config.tie == WORLD_TIE_RANDOM)
        ev->tie = draw;
    else
        ev->tie = w->config.tie == WORLD_TIE_OLDEST ? ev->seq : UINT64_MAX - ev->seq;
    event_reheap(w, ev);
}

struct event *event_post(struct world *w, uint64_t after_ns, const char *kind,
                         void (*run)(struct world *, const struct event *), void *ctx, uint64_t arg)
{
    struct event *ev = w->spare;
    if (ev)
        w->spare = ev->ctx;
    else
        ev = malloc(sizeof(*ev));
    ASSERT(ev);
    memset(ev, 0, sizeof(*ev));
    ev->due_ns = w->now_ns + after_ns;
    ev->kind = kind;
    ev->run = run;
    ev->ctx = ctx;
    ev->arg = arg;
    list_init(&ev->waiting);
    event_push(w, ev);
    return ev;
}

struct event *event_post_host(struct host *h, uint64_t after_ns, enum where where, const char *kind,
                              void (*run)(struct world *, const struct event *), void *ctx,
                              uint64_t arg)
{
    struct event *ev = event_post(h->world, after_ns, kind, run, ctx, arg);
    ev->host = h;
    ev->incarnation = h->incarnation;
    ev->where = where;
    return ev;
}

void event_free(struct world *w, struct event *ev)
{
    ASSERT(ev->heap_at == 0 && list_empty(&ev->waiting));
    ev->ctx = w->spare;
    w->spare = ev;
}

void event_cancel(struct world *w, struct event *ev)
{
    if (ev->heap_at)
        event_unheap(ev);
    list_remove(&ev->waiting);
    event_free(w, ev);
}
