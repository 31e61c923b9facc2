/* worker.c — three threads share three kinds of work: the LOOP, the lane LOG and the lane APPLY.
 * Each kind is done by at most one thread at a time (internals/runtime.md, "Three shared threads").
 *
 * To wake a thread takes longer than most jobs. So a thread that has nothing left to do in the loop
 * releases the loop, runs the job itself, and takes the loop again to call done():
 *
 *        ┌──────────────── the job has ended ───────────────┐
 *        ▼                                                  │
 *   run the loop, if it is free ─► release it ─► run a job, if one can start
 *        ▲                                                  │ none
 *        └─ socket, timer or wake_one ◄── wait in `waiter` ◄──┘
 *
 * While the loop is free, `waiter` watches libuv's own descriptor and a timer for its next
 * timeout. At most two threads are in jobs, so the third handles any event at once: a job never
 * delays the loop.
 *
 * Without jobs a thread keeps the loop, and waits within libuv. It also does under high load: one
 * wake-up then serves many requests, and to move the loop to another core would cost its caches.
 * On a system that cannot watch the loop from another thread, it always does. */
#include "env_uv_int.h"

/* ---- waiting --------------------------------------------------------------------------------- */

/* on: the next event of the loop, or one that is pending, wakes one thread. */
static void watch_loop(struct uv_env *u, bool on)
{
    if (platform_can_watch_loop() && !platform_waiter_watch_loop(u->workers.waiter, on))
        uv_env_fail(u, "cannot watch the event loop");
}

/* Wakes one thread in timeout_ms or earlier; -1: not needed. LOOP. */
static void watch_timeout(struct uv_env *u, int timeout_ms)
{
    struct uv_workers *w = &u->workers;
    /* Not uv_now(): that clock can be a coarse one, which lags behind that of the timer. */
    uint64_t due_ms = uv_hrtime() / ENV_MS_NS + (uint64_t)timeout_ms;

    if (timeout_ms < 0 || (w->timer_ms != 0 && w->timer_ms <= due_ms))
        return;
    w->timer_ms = due_ms;
    if (!platform_waiter_set_timer(w->waiter, due_ms))
        uv_env_fail(u, "cannot set a timer");
}

/* Several calls can wake a single thread. So each thread calls this again if it leaves work. */
static void wake_one(struct uv_workers *w)
{
    platform_waiter_wake(w->waiter);
}

static enum platform_event wait_for_work(struct uv_env *u)
{
    enum platform_event event = platform_waiter_wait(u->workers.waiter);

    if (event == PLATFORM_FAILED)
        uv_env_fail(u, "cannot wait for events");
    return event;
}

/* ---- one thread; the mutex is locked when these functions begin and end ---------------------- */

/* Returns a lane whose next job can start, or NULL. */
static struct uv_serial_lane *ready_lane(struct uv_workers *w)
{
    for (int i = 0; i < UV_SERIAL_LANES; i++)
        if (w->lanes[i].queue.head && !w->lanes[i].running)
            return &w->lanes[i];
    return NULL;
}

/* Returns the time until the loop has work unless an event arrives; 0: now; -1: never. */
static int loop_timeout_ms(struct uv_env *u)
{
    uv_update_time(&u->loop);
    return uv_env_round_has_work(u) ? 0 : uv_backend_timeout(&u->loop);
}

/* Runs the loop until it is stopped, or has no work while jobs are unfinished. */
static void loop_run(struct uv_env *u, bool watched)
{
    struct uv_workers *w = &u->workers;
    int timeout_ms = 0;

    w->loop = UV_LOOP_TAKEN;
    uv_env_of_loop_thread = u;
    w->keeps_loop = w->keeps_loop || !platform_can_watch_loop();
    for (bool leaves_job = w->keeps_loop && ready_lane(w); timeout_ms == 0 && !u->stop_wanted;
         watched = false) {
        uv_mutex_unlock(&w->mutex);
        if (watched)
            watch_loop(u, false);
        if (leaves_job)
            wake_one(w);
        uv_env_round_run(u);
        uv_mutex_lock(&w->mutex);
        leaves_job = !w->keeps_loop && ready_lane(w); /* else its submit has woken a thread */
        w->keeps_loop = uv_env_load_is_high(u) || !platform_can_watch_loop();
        if (u->serial_jobs > 0 && !w->keeps_loop)
            timeout_ms = loop_timeout_ms(u);
    }
    uv_env_of_loop_thread = NULL;
    w->keeps_loop = false;
    w->loop = u->stop_wanted ? UV_LOOP_STOPPED : UV_LOOP_FREE;
    if (u->stop_wanted)
        uv_cond_signal(&w->stopped);
    else
        watch_timeout(u, timeout_ms);
}

static void job_ended(struct uv_env *u, struct env_job *j)
{
    struct uv_workers *w = &u->workers;

    w->lanes[j->lane].running = false;
    if (uv_env_job_finished(u, j) && w->keeps_loop) {
        uv_mutex_unlock(&w->mutex);
        uv_env_jobs_wake_loop(u);
        uv_mutex_lock(&w->mutex);
    }
}

static void worker_main(void *arg)
{
    struct uv_env *u = arg;
    struct uv_workers *w = &u->workers;
    enum platform_event woken_by = PLATFORM_INTERRUPTED;

    uv_mutex_lock(&w->mutex);
    while (!w->ending) {
        bool for_job = woken_by == PLATFORM_WOKEN && ready_lane(w) && w->loop != UV_LOOP_STARTING;
        bool runs_loop = (w->loop == UV_LOOP_FREE || w->loop == UV_LOOP_STARTING) && !for_job;
        if (woken_by == PLATFORM_TIMER)
            w->timer_ms = 0;
        if (runs_loop)
            loop_run(u, woken_by != PLATFORM_LOOP);
        bool released = runs_loop && w->loop == UV_LOOP_FREE;
        struct uv_serial_lane *lane = ready_lane(w);
        struct env_job *j = lane ? uv_job_queue_pop(&lane->queue) : NULL;
        if (j)
            lane->running = true;
        bool more = ready_lane(w) != NULL;
        uv_mutex_unlock(&w->mutex);
        if (released)
            watch_loop(u, true);
        if (more)
            wake_one(w);
        woken_by = j ? PLATFORM_INTERRUPTED : wait_for_work(u);
        if (j)
            uv_env_job_call(u, j);
        uv_mutex_lock(&w->mutex);
        if (j)
            job_ended(u, j);
    }
    uv_mutex_unlock(&w->mutex);
    wake_one(w);
}

/* ---- calls of other threads ------------------------------------------------------------------ */

void uv_env_job_submit(struct env *e, enum env_lane lane, struct env_job *j)
{
    struct uv_env *u = uv_env_of(e);
    struct uv_workers *w = &u->workers;

    uv_env_check_loop(u);
    uv_env_job_prepare(u, j);
    if (lane == ENV_LANE_READ) {
        uv_env_read_job_submit(u, j);
        return;
    }
    if (lane == ENV_LANE_DATABASES) {
        uv_env_pool_submit(u, j);
        return;
    }
    u->serial_jobs++;
    uv_mutex_lock(&w->mutex);
    uv_job_queue_push(&w->lanes[lane].queue, j);
    uv_mutex_unlock(&w->mutex);
    if (!u->running || w->keeps_loop)
        wake_one(w);
}

void uv_env_workers_run(struct uv_env *u)
{
    struct uv_workers *w = &u->workers;

    uv_mutex_lock(&w->mutex);
    w->loop = UV_LOOP_STARTING;
    wake_one(w);
    while (w->loop != UV_LOOP_STOPPED)
        uv_cond_wait(&w->stopped, &w->mutex);
    uv_mutex_unlock(&w->mutex);
}

int uv_env_workers_start(struct uv_env *u)
{
    struct uv_workers *w = &u->workers;

    if (uv_mutex_init(&w->mutex) != 0 || uv_cond_init(&w->stopped) != 0)
        env_halt(&u->base, "no mutex for the threads");
    w->waiter = platform_waiter_create(uv_backend_fd(&u->loop));
    if (!w->waiter)
        return ERR_IO;
    for (; w->thread_count < UV_WORKERS; w->thread_count++)
        if (uv_env_thread_start(u, &w->threads[w->thread_count], worker_main, u) != 0)
            return ERR_NOMEM;
    return 0;
}

void uv_env_workers_stop(struct uv_env *u)
{
    struct uv_workers *w = &u->workers;

    uv_mutex_lock(&w->mutex);
    w->ending = true;
    uv_mutex_unlock(&w->mutex);
    if (w->waiter)
        wake_one(w);
    for (unsigned i = 0; i < w->thread_count; i++)
        uv_env_thread_join(&w->threads[i]);
    uv_cond_destroy(&w->stopped);
    uv_mutex_destroy(&w->mutex);
}
