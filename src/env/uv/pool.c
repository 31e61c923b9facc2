/* pool.c — the threads of the lane DATABASES. Jobs start in the order of their submission, and a long
 * one does not keep the others from starting.
 *
 * Most jobs take less time than it takes to wake a thread. So the jobs of a turn are handed over
 * together, and only `width` threads work through the queue. A thread whose job has lasted LONG_US no
 * longer counts as one of them: another one is woken, or started. */
#include "env_uv_int.h"

#include <rq/platform/limits.h>
#include <rq/util/clamp.h>

enum { LONG_US = 1000, WIDTH_MAX = 8 };

struct uv_pool_thread {
    struct list link; /* in uv_pool.running or .idle, unless it is waking */
    struct uv_pool_thread *next;
    struct uv_env *env;
    struct uv_env_thread thread;
    uv_sem_t wake;
    uint64_t started_ns; /* of its job */
};

/* Returns true if fewer than `width` threads will soon take a job. The mutex is locked. */
static bool has_room(const struct uv_pool *p, uint64_t now_ns)
{
    unsigned count = p->waking;

    for (struct list *l = p->running.prev; l != &p->running && count < p->width; l = l->prev) {
        if (LIST_ENTRY(l, struct uv_pool_thread, link)->started_ns + LONG_US * 1000ULL <= now_ns)
            break;
        count++;
    }
    return count < p->width;
}

/* Returns NULL if the thread must sleep. */
static struct env_job *job_take(struct uv_pool_thread *t)
{
    struct uv_pool *p = &t->env->pool;

    uv_mutex_lock(&p->mutex);
    const bool was_woken = list_empty(&t->link);
    if (was_woken)
        p->waking--;
    list_remove(&t->link);
    t->started_ns = uv_hrtime();
    struct env_job *j = NULL;
    if (was_woken || has_room(p, t->started_ns))
        j = uv_job_queue_pop(&p->queue);
    if (j)
        p->queued--;
    list_push_back(j ? &p->running : &p->idle, &t->link);
    uv_mutex_unlock(&p->mutex);
    return j;
}

static void thread_main(void *arg)
{
    struct uv_pool_thread *t = arg;

    while (!atomic_load(&t->env->pool.stopping)) {
        struct env_job *j = job_take(t);
        if (j)
            uv_env_job_run(t->env, j);
        else
            uv_sem_wait(&t->wake);
    }
}

static bool thread_start(struct uv_env *u)
{
    struct uv_pool_thread *t = mem_must_zalloc(sizeof(*t));

    list_init(&t->link);
    t->env = u;
    t->next = u->pool.threads;
    if (uv_sem_init(&t->wake, 0) != 0) {
        mem_free(t);
        return false;
    }
    if (uv_env_thread_start(u, &t->thread, thread_main, t) == 0) {
        u->pool.threads = t;
        return true;
    }
    uv_sem_destroy(&t->wake);
    mem_free(t);
    return false;
}

/* Queues the submitted jobs, and wakes or starts threads for them. If no thread can be started, the timer tries again. */
static void dispatch(struct uv_env *u)
{
    struct uv_pool *p = &u->pool;
    struct uv_pool_thread *woken[WIDTH_MAX];
    const uint64_t now_ns = uv_hrtime();
    unsigned count = 0;

    uv_mutex_lock(&p->mutex);
    for (struct env_job *j; (j = uv_job_queue_pop(&p->submitted)); p->queued++)
        uv_job_queue_push(&p->queue, j);
    for (; p->queued > p->waking && has_room(p, now_ns); p->waking++) {
        if (!list_empty(&p->idle)) { /* the last one has the most in the processor's caches */
            woken[count++] = LIST_ENTRY(p->idle.prev, struct uv_pool_thread, link);
            list_remove(p->idle.prev);
        } else if (!thread_start(u)) {
            break;
        }
    }
    const bool waits = p->queued > p->waking;
    uv_mutex_unlock(&p->mutex);
    while (count > 0)
        uv_sem_post(&woken[--count]->wake);
    if (waits && !env_timer_armed(&p->timer))
        env_timer_arm(&p->timer, LONG_US * 1000ULL);
}

static void on_turn(struct env_turn *t)
{
    dispatch(t->ctx);
}

static void on_timer(struct env_timer *t)
{
    dispatch(t->ctx);
}

void uv_env_pool_submit(struct uv_env *u, struct env_job *j)
{
    u->pool.job_count++;
    uv_job_queue_push(&u->pool.submitted, j);
    env_turn_schedule(&u->pool.turn);
}

void uv_env_pool_on_done(struct uv_env *u)
{
    if (--u->pool.job_count == 0)
        env_timer_disarm(&u->pool.timer);
}

void uv_env_pool_start(struct uv_env *u)
{
    struct uv_pool *p = &u->pool;
    const unsigned others = platform_cpu_count("") - 1; /* the loop needs a processor too */

    p->width = (unsigned)clamp_u64(others, 1, WIDTH_MAX);
    list_init(&p->running);
    list_init(&p->idle);
    env_turn_init(&p->turn, &u->base, on_turn, u);
    env_timer_init(&p->timer, &u->base, on_timer, u);
    if (uv_mutex_init(&p->mutex) != 0)
        env_halt(&u->base, "no mutex for a lane");
}

void uv_env_pool_stop(struct uv_env *u)
{
    struct uv_pool *p = &u->pool;

    atomic_store(&p->stopping, true);
    for (struct uv_pool_thread *t = p->threads; t; t = t->next) {
        uv_sem_post(&t->wake);
        uv_env_thread_join(&t->thread);
    }
    while (p->threads) {
        struct uv_pool_thread *t = p->threads;
        p->threads = t->next;
        uv_sem_destroy(&t->wake);
        mem_free(t);
    }
    uv_mutex_destroy(&p->mutex);
}
