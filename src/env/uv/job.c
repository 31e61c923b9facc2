/* job.c — the threads of the lane READ; completed jobs of all lanes return to the loop.
 *
 * Waking a sleeping core is the largest cost here, so each direction wakes at most once per batch.
 * Submitting: one mutex; a lane thread that finds more jobs does not sleep. Completion: a
 * lock-free stack, which the loop empties at once; only a push onto the empty stack wakes the loop.
 *
 * If a job completes in the turn that submitted it, its done() is delayed to the next turn, after
 * the end-of-turn hooks. */
#include "env_uv_int.h"

enum { FIRST_THREADS = 10 }; /* further threads start when there are more jobs */
/* A step of env_job_computed takes 10 to 30 ns. */
enum { LONG_STEPS = 10 * 1000, YIELD_STEPS = 3 * 1000 };
static thread_local uint64_t steps_to_yield; /* allowed global; 0: a thread of worker.c */

void uv_job_queue_push(struct uv_job_queue *q, struct env_job *j)
{
    j->next = NULL;
    if (q->tail)
        q->tail->next = j;
    else
        q->head = j;
    q->tail = j;
}

struct env_job *uv_job_queue_pop(struct uv_job_queue *q)
{
    struct env_job *j = q->head;

    if (j)
        q->head = j->next;
    if (!q->head)
        q->tail = NULL;
    return j;
}

/* Returns the next job and waits for one if necessary. NULL: the lane stops. */
static struct env_job *lane_pop(struct uv_read_lane *lane)
{
    uv_mutex_lock(&lane->mutex);
    while (!lane->queue.head && !lane->stopping)
        uv_cond_wait(&lane->wake, &lane->mutex);
    struct env_job *j = lane->stopping ? NULL : uv_job_queue_pop(&lane->queue);
    uv_mutex_unlock(&lane->mutex);
    return j;
}

/* No wake-up is lost: the lane thread pushes the job, then reads `asleep`; the loop sets `asleep`,
 * then reads `finished`. All accesses have one total order (memory_order_seq_cst). */
bool uv_env_job_finished(struct uv_env *u, struct env_job *j)
{
    struct env_job *top = atomic_load(&u->finished);

    do
        j->next = top;
    while (!atomic_compare_exchange_weak(&u->finished, &top, j));
    return top == NULL;
}

bool uv_env_jobs_allow_sleep(struct uv_env *u)
{
    atomic_store(&u->asleep, true);
    return atomic_load(&u->finished) == NULL && !atomic_load(&u->wake.wanted);
}

/* Returns all completed jobs, oldest first. */
static struct env_job *finished_take(struct uv_env *u)
{
    struct env_job *stack = atomic_exchange(&u->finished, NULL);
    struct env_job *oldest = NULL;

    while (stack) {
        struct env_job *next = stack->next;
        stack->next = oldest;
        oldest = stack;
        stack = next;
    }
    return oldest;
}

void uv_env_jobs_wake_loop(struct uv_env *u)
{
    if (atomic_load(&u->asleep))
        (void)uv_async_send(&u->finished_async);
}

/* As for a job, a loop that is awake needs no system call. */
void env_uv_wake(struct env *e)
{
    struct uv_env *u = uv_env_of(e);

    ASSERT(u->wake.woken != NULL);
    if (!atomic_exchange(&u->wake.wanted, true))
        uv_env_jobs_wake_loop(u);
}

void uv_env_job_computed(struct env *e, uint64_t steps)
{
    if (steps_to_yield > steps) {
        steps_to_yield -= steps;
    } else if (steps_to_yield > 0) {
        steps_to_yield = YIELD_STEPS;
        uv_env_load_yield(uv_env_of(e));
    }
}

static void on_tick(struct env_timer *t)
{
    struct uv_env *u = t->ctx;

    atomic_fetch_add_explicit(&u->base.tick, 1, memory_order_relaxed);
    if (u->serial_jobs + u->reads.job_count + u->pool.job_count > 0)
        env_timer_arm(t, ENV_TICK_MS * ENV_MS_NS);
}

void uv_env_job_prepare(struct uv_env *u, struct env_job *j)
{
    j->turn = u->turn;
    atomic_init(&j->confined, false);
    atomic_init(&j->thread, 0);
    if (!env_timer_armed(&u->load.tick))
        env_timer_arm(&u->load.tick, ENV_TICK_MS * ENV_MS_NS);
}

/* The loop sets `confined`, then reads `thread`; the job's thread sets `thread`, then reads
 * `confined`. So at least one of them sees both, and a job that is not confined needs no mutex. */
void uv_env_job_confine(struct env_job *j)
{
    struct uv_env *u = uv_env_of(j->env);

    if (u->load.spared_cpu < 0 || atomic_exchange(&j->confined, true))
        return;
    uv_mutex_lock(&u->load.confine_mutex);
    const int thread = atomic_load(&j->thread);
    if (thread)
        platform_thread_allow_cpu(thread, u->load.spared_cpu, false);
    uv_mutex_unlock(&u->load.confine_mutex);
}

void uv_env_job_call(struct uv_env *u, struct env_job *j)
{
    const int thread = platform_thread_id();

    atomic_store(&j->thread, thread);
    if (atomic_load(&j->confined))
        platform_thread_allow_cpu(thread, u->load.spared_cpu, false);
    UV_ENV_CALL(u, j, .job = j->run);
    atomic_store(&j->thread, 0);
    if (!atomic_load(&j->confined))
        return;
    uv_mutex_lock(&u->load.confine_mutex); /* waits until the loop has made its change */
    uv_mutex_unlock(&u->load.confine_mutex);
    platform_thread_allow_cpu(thread, u->load.spared_cpu, true);
}

void uv_env_job_run(struct uv_env *u, struct env_job *j)
{
    steps_to_yield = LONG_STEPS;
    uv_env_job_call(u, j);
    if (uv_env_job_finished(u, j))
        uv_env_jobs_wake_loop(u);
}

static void lane_main(void *arg)
{
    struct uv_env *u = arg;
    struct env_job *j;

    while ((j = lane_pop(&u->reads)) != NULL)
        uv_env_job_run(u, j);
}

static int lane_thread_start(struct uv_env *u)
{
    int rc = uv_env_thread_start(u, &u->reads.threads[u->reads.thread_count], lane_main, u);

    if (rc != 0)
        return ERR_NOMEM;
    u->reads.thread_count++;
    return 0;
}

/* If a further thread cannot be started, the job waits for one of the others. */
void uv_env_read_job_submit(struct uv_env *u, struct env_job *j)
{
    struct uv_read_lane *lane = &u->reads;

    if (++lane->job_count > lane->thread_count && lane->thread_count < lane->thread_max)
        (void)lane_thread_start(u);
    uv_mutex_lock(&lane->mutex);
    uv_job_queue_push(&lane->queue, j);
    uv_mutex_unlock(&lane->mutex);
    uv_cond_signal(&lane->wake);
}

static void finish(struct uv_env *u, struct env_job *j)
{
    ASSERT(j->submitted);
    if (j->lane < ENV_LANE_READ)
        u->serial_jobs--;
    if (j->lane == ENV_LANE_DATABASES)
        uv_env_pool_on_done(u);
    if (j->lane == ENV_LANE_READ)
        u->reads.job_count--;
    j->submitted = false;
    j->next = NULL;
    UV_ENV_CALL(u, j, .job = j->done);
}

void uv_env_jobs_release_held(struct uv_env *u)
{
    struct env_job *j = u->held.head;

    u->held = (struct uv_job_queue){NULL, NULL};
    while (j) {
        struct env_job *next = j->next;
        if (j->turn == u->turn)
            uv_job_queue_push(&u->held, j);
        else
            finish(u, j);
        j = next;
    }
}

/* Only ends the poll; on_check delivers the jobs. */
static void on_rung(uv_async_t *async)
{
    struct uv_env *u = async->data;

    atomic_store(&u->asleep, false);
}

/* Held jobs completed before those on the stack, so they are delivered first: the order of a lane
 * is kept. */
void uv_env_jobs_deliver(struct uv_env *u)
{
    atomic_store(&u->asleep, false);
    uv_env_jobs_release_held(u);
    struct env_job *j = finished_take(u);
    while (j) {
        struct env_job *next = j->next;
        if (j->turn == u->turn || u->held.head)
            uv_job_queue_push(&u->held, j);
        else
            finish(u, j);
        j = next;
    }
    if (atomic_load(&u->wake.wanted) && atomic_exchange(&u->wake.wanted, false))
        UV_ENV_CALL(u, u->wake.ctx, .plain = u->wake.woken);
}

int uv_env_jobs_start(struct uv_env *u, unsigned read_threads)
{
    struct uv_read_lane *lane = &u->reads;

    uv_env_pool_start(u);
    u->load.spared_cpu = platform_cpu_to_spare();
    env_timer_init(&u->load.tick, &u->base, on_tick, u);
    atomic_init(&u->finished, NULL);
    atomic_init(&u->asleep, false);
    int rc = uv_async_init(&u->loop, &u->finished_async, on_rung);
    ASSERT(rc == 0); /* uv_loop_init has created the descriptor */
    u->finished_async.data = u;
    if (uv_mutex_init(&lane->mutex) != 0 || uv_cond_init(&lane->wake) != 0 ||
        uv_mutex_init(&u->load.confine_mutex) != 0)
        env_halt(&u->base, "no mutex for a lane");
    lane->threads = mem_must_zalloc(mem_array_bytes(read_threads, sizeof(*lane->threads)));
    lane->thread_max = read_threads;
    while (lane->thread_count < read_threads && lane->thread_count < (u->guest ? 1 : FIRST_THREADS))
        if (lane_thread_start(u))
            return ERR_NOMEM;
    return 0;
}

void uv_env_jobs_stop(struct uv_env *u)
{
    struct uv_read_lane *lane = &u->reads;

    uv_mutex_lock(&lane->mutex);
    lane->stopping = true;
    uv_mutex_unlock(&lane->mutex);
    uv_cond_broadcast(&lane->wake);
    for (unsigned i = 0; i < lane->thread_count; i++)
        uv_env_thread_join(&lane->threads[i]);
    uv_env_pool_stop(u);
    env_timer_disarm(&u->load.tick);
    uv_mutex_destroy(&u->load.confine_mutex);
    mem_free(lane->threads);
    uv_cond_destroy(&lane->wake);
    uv_mutex_destroy(&lane->mutex);
}
