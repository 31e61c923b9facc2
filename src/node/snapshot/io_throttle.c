/* io_throttle.c — limits how much background work uses the disk. The log is on the same disk, and
 * its syncs wait for those of others. So background work is done in chunks that the disk writes
 * within some milliseconds, with a pause after each. The size of a chunk is adapted to the speed of
 * the last ones. If even the smallest chunk takes long, the time is that of the sync itself, which
 * the log needs too. Then a chunk may take twice that time, so that the work still advances. */
#include "snapshot_module_int.h"

enum { PAUSE_FACTOR = 2 }; /* background work uses at most a third of the disk's time */
enum { SIZE_RANGE = 8 };   /* chunks differ from io_chunk_bytes by at most this factor */
#define CHUNK_TARGET_NS (4 * ENV_MS_NS)
/* Limits the pause after a slow chunk, so that the work ends. */
#define PAUSE_MAX_NS (50 * ENV_MS_NS)

void io_throttle_measured(struct io_throttle *throttle, uint64_t took_ns)
{
    const uint64_t usual = throttle->task->database->node->config.limits.io_chunk_bytes,
                   least = usual / SIZE_RANGE;
    uint64_t bytes = throttle->chunk_bytes;

    ASSERT(throttle->task->queued); /* only the task's lane writes these fields */
    if (bytes <= least || took_ns < throttle->sync_ns)
        throttle->sync_ns = took_ns;
    const uint64_t sync_ns = throttle->sync_ns, factor = 1 + sync_ns / CHUNK_TARGET_NS;
    const uint64_t most = usual * (factor < SIZE_RANGE ? factor : SIZE_RANGE);
    if (took_ns > CHUNK_TARGET_NS && took_ns > 2 * sync_ns)
        bytes /= 2;
    else if (took_ns < CHUNK_TARGET_NS / 2 || took_ns < sync_ns + sync_ns / 2)
        bytes *= 2;
    if (bytes < least)
        bytes = least;
    else if (bytes > most)
        bytes = most;
    throttle->chunk_bytes = bytes;
    throttle->pause_ns =
        took_ns < PAUSE_MAX_NS / PAUSE_FACTOR ? took_ns * PAUSE_FACTOR : PAUSE_MAX_NS;
}

static void timer_fired(struct env_timer *timer)
{
    struct io_throttle *throttle = timer->ctx;
    struct database *d = throttle->task->database;

    if (d->phase == NODE_OPEN)
        snapshot_tasks_submit(d, throttle->task, ENV_LANE_READ, throttle->run, throttle->done);
}

void io_throttle_submit(struct io_throttle *throttle, bool hurry,
                        void (*run)(struct snapshot_task *t), void (*done)(struct snapshot_task *t))
{
    uint64_t pause_ns = hurry ? 0 : throttle->pause_ns;

    ASSERT(!throttle->task->queued);
    ASSERT(!env_timer_armed(&throttle->timer));
    throttle->run = run;
    throttle->done = done;
    throttle->pause_ns = 0; /* after the task was submitted, its lane may write this field */
    if (pause_ns == 0)
        snapshot_tasks_submit(throttle->task->database, throttle->task, ENV_LANE_READ, run, done);
    else
        env_timer_arm(&throttle->timer, pause_ns);
}

void io_throttle_stop(struct io_throttle *throttle)
{
    env_timer_disarm(&throttle->timer);
}

void io_throttle_init(struct io_throttle *throttle, struct database *d, struct snapshot_task *task)
{
    task->database = d;
    throttle->task = task;
    throttle->chunk_bytes = d->node->config.limits.io_chunk_bytes / 2;
    throttle->pause_ns = 0;
    env_timer_init(&throttle->timer, d->env, timer_fired, throttle);
}
