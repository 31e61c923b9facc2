/* timer.c — all timers in a binary heap, with a single libuv timer (the alarm).
 *
 * Timers are armed much more often than they fire: each heartbeat postpones an election. So arming
 * changes only the heap. The alarm is set once per turn, before the loop may block. libuv uses
 * milliseconds of the same clock. The due time is rounded up, and compared in nanoseconds when the
 * alarm fires. So a timer fires up to 1 ms late, never early.
 *
 * heap[1..heap_ordered] is ordered by (due_ns, seq). New timers follow in any order, up to
 * heap_count: most are disarmed before the order is needed. t->heap_at is the position of t. */
#include "env_uv_int.h"

static bool fires_before(const struct env_timer *a, const struct env_timer *b)
{
    return a->due_ns < b->due_ns || (a->due_ns == b->due_ns && a->seq < b->seq);
}

static void put(struct uv_env *u, size_t at, struct env_timer *t)
{
    u->heap[at] = t;
    t->heap_at = at;
}

/* Move t from position `at` to its correct position. */
static void settle(struct uv_env *u, size_t at, struct env_timer *t)
{
    while (at > 1 && fires_before(t, u->heap[at / 2])) {
        put(u, at, u->heap[at / 2]);
        at /= 2;
    }
    for (size_t child = at * 2; child <= u->heap_ordered; child = at * 2) {
        if (child < u->heap_ordered && fires_before(u->heap[child + 1], u->heap[child]))
            child++;
        if (!fires_before(u->heap[child], t))
            break;
        put(u, at, u->heap[child]);
        at = child;
    }
    put(u, at, t);
}

static void make_room(struct uv_env *u)
{
    size_t cap = u->heap_cap ? u->heap_cap * 2 : 64;

    if (u->heap_count + 1 < u->heap_cap)
        return;
    struct env_timer **grown = mem_realloc(u->heap, mem_array_bytes(cap, sizeof(*grown)));
    if (!grown)
        env_halt(&u->base, "out of memory for timers");
    u->heap = grown;
    u->heap_cap = cap;
}

void uv_env_timer_disarm(struct env_timer *t)
{
    struct uv_env *u = uv_env_of(t->env);
    size_t at = t->heap_at;

    uv_env_check_loop(u);
    ASSERT(at >= 1);
    ASSERT(at <= u->heap_count);
    ASSERT(u->heap[at] == t);
    if (at <= u->heap_ordered) {
        size_t last = u->heap_ordered--;
        if (at != last)
            settle(u, at, u->heap[last]);
        at = last;
    }
    if (at != u->heap_count)
        put(u, at, u->heap[u->heap_count]);
    u->heap_count--;
    t->heap_at = 0;
}

void uv_env_timer_arm(struct env_timer *t, uint64_t due_ns)
{
    struct uv_env *u = uv_env_of(t->env);

    uv_env_check_loop(u);
    /* A timer that is always armed for a past time must not stay ahead of the others. */
    t->due_ns = due_ns > u->alarm_fired_ns ? due_ns : u->alarm_fired_ns + 1;
    t->seq = u->timer_seq++;
    if (!t->heap_at) {
        make_room(u);
        put(u, ++u->heap_count, t);
    } else if (t->heap_at <= u->heap_ordered) {
        settle(u, t->heap_at, t);
    }
}

/* Returns the timer that fires first; NULL: none is armed. */
static struct env_timer *first(struct uv_env *u)
{
    while (u->heap_ordered < u->heap_count) {
        size_t at = ++u->heap_ordered;
        settle(u, at, u->heap[at]);
    }
    return u->heap_count ? u->heap[1] : NULL;
}

/* Fire the timers that are due. Timers armed by them fire in a later turn. */
static void on_alarm(uv_timer_t *alarm)
{
    struct uv_env *u = alarm->data;
    uint64_t now = uv_hrtime();

    uv_env_turn_end(u);
    u->alarm_ms = 0;
    u->alarm_fired_ns = now;
    for (struct env_timer *t; (t = first(u)) && t->due_ns <= now;) {
        uv_env_timer_disarm(t);
        UV_ENV_CALL(u, t, .timer = t->fire);
    }
}

void uv_env_timers_set_alarm(struct uv_env *u)
{
    const struct env_timer *t = first(u);

    if (!t) {
        if (u->alarm_ms)
            (void)uv_timer_stop(&u->alarm);
        u->alarm_ms = 0;
        return;
    }
    uint64_t due_ns = t->due_ns;
    uint64_t due_ms = due_ns / ENV_MS_NS + (due_ns % ENV_MS_NS != 0);
    if (due_ms == u->alarm_ms)
        return;
    /* May be outdated: used only as the base of the difference. */
    uint64_t loop_ms = uv_now(&u->loop);
    (void)uv_timer_start(&u->alarm, on_alarm, due_ms > loop_ms ? due_ms - loop_ms : 0, 0);
    u->alarm_ms = due_ms;
}

void uv_env_timers_init(struct uv_env *u)
{
    (void)uv_timer_init(&u->loop, &u->alarm);
    u->alarm.data = u;
}
