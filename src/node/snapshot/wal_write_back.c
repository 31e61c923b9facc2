/* wal_write_back.c — sends the kept blocks of a large WAL to the disk at an even pace
 * (docs/decisions/0104).
 *
 * Nothing needs them there. But the operating system writes all changed pages of a file together when
 * the first has expired, and syncs of the log wait meanwhile. So passes over the file leave it little to
 * write. Those of all databases together take a small, fixed share of the disk's time: when writes are so
 * fast that the blocks change again at once, little is wasted. */
#include "snapshot_taking_int.h"

enum { PASS_DELAY_MS = 1000, TASK_MS = 1, PAUSE_FACTOR = 32, PAUSE_MAX_MS = 30 * 1000 };

static void task_run(struct snapshot_task *t)
{
    struct wal_write_back *w = LIST_ENTRY(t, struct wal_write_back, task);
    struct database *d = t->database;
    const uint64_t began_ns = env_now_ns(d->env);
    int rc;

    do {
        rc = d->db ? db_wal_write_back(d->db, &w->offset) : 0;
        w->took_ns = env_now_ns(d->env) - began_ns;
    } while (rc == DB_MORE && w->took_ns < TASK_MS * ENV_MS_NS);
    if (rc == DB_MORE)
        return;
    w->offset = 0;
    if (rc)
        t->rc = err_set(&t->why, rc, "SQLite's WAL cannot be written: %s", err_text_of(rc));
}

static void task_done(struct snapshot_task *t)
{
    struct wal_write_back *w = LIST_ENTRY(t, struct wal_write_back, task);
    struct database *d = t->database;
    uint64_t *next_ns = &d->node->snapshot->write_back_ns;
    const uint64_t now_ns = env_now_ns(d->env);

    *next_ns = min_u64(max_u64(*next_ns, now_ns) + w->took_ns * PAUSE_FACTOR,
                       now_ns + PAUSE_MAX_MS * ENV_MS_NS);
    if (w->offset != 0 && d->phase == NODE_OPEN)
        env_timer_arm_at(&w->timer, *next_ns);
}

static void timer_fired(struct env_timer *timer)
{
    struct database *d = timer->ctx;

    if (d->phase == NODE_OPEN && database_access_allows(d, USE_SNAPSHOT))
        snapshot_tasks_submit(d, &d->snapshot->taking->wal_write_back.task, ENV_LANE_READ, task_run,
                              task_done);
}

void wal_write_back_check(struct database *d)
{
    struct wal_write_back *w = &d->snapshot->taking->wal_write_back;
    /* The frames alone can take wal_limit_bytes. */
    const bool is_large = d->apply.state.wal_used_bytes > 2 * d->node->config.db.wal_limit_bytes;
    const bool is_running = w->task.queued || env_timer_armed(&w->timer);

    if (!d->live || !is_large || is_running || d->phase != NODE_OPEN ||
        d->apply.state.complete_index == w->index)
        return;
    w->index = d->apply.state.complete_index;
    const uint64_t delayed_ns = env_now_ns(d->env) + PASS_DELAY_MS * ENV_MS_NS;
    env_timer_arm_at(&w->timer, max_u64(delayed_ns, d->node->snapshot->write_back_ns));
}

void wal_write_back_init(struct database *d)
{
    env_timer_init(&d->snapshot->taking->wal_write_back.timer, d->env, timer_fired, d);
}

void wal_write_back_stop(struct database *d)
{
    env_timer_disarm(&d->snapshot->taking->wal_write_back.timer);
}
