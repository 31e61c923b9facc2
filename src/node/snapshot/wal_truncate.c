/* wal_truncate.c — truncates the unused end of the WAL's file after a snapshot. It does so in steps,
 * because one large truncation blocks all writers. Between snapshots the file keeps its size: writes
 * that continue would only extend it again.
 *
 * The checkpoint at the end of the snapshot must have succeeded first. If it was not possible, it is
 * repeated here, because no write may follow that would do it: a full disk refuses them. */
#include "snapshot_taking_int.h"

enum { RETRY_MS = 1000 };

static void truncate_run(struct snapshot_task *t)
{
    struct wal_truncate *s = LIST_ENTRY(t, struct wal_truncate, task);
    uint64_t began_ns = env_now_ns(t->database->env);
    int rc = t->database->db ? db_wal_truncate(t->database->db) : 0;

    s->more = rc == DB_MORE;
    io_throttle_measured(&s->throttle, env_now_ns(t->database->env) - began_ns);
    if (rc && !s->more)
        t->rc = err_set(&t->why, rc, "SQLite's WAL cannot be truncated: %s", err_text_of(rc));
}

static void truncated(struct snapshot_task *t)
{
    struct wal_truncate *s = LIST_ENTRY(t, struct wal_truncate, task);
    struct database *d = t->database;

    ASSERT(s->active);
    if (s->more && d->phase == NODE_OPEN)
        io_throttle_submit(&s->throttle, false, truncate_run, truncated);
    else
        s->active = false;
}

void wal_truncate_on_checkpoint(struct database *d, const struct db_state *after)
{
    struct wal_truncate *s = &d->snapshot->taking->wal_truncate;

    d->apply.state.wal_used_bytes = after->wal_used_bytes;
    if (d->phase != NODE_OPEN)
        return;
    if (after->wal_awaits_checkpoint) {
        env_timer_arm(&s->retry, RETRY_MS * ENV_MS_NS);
    } else if (after->wal_has_free_tail && !s->active && database_access_allows(d, USE_SNAPSHOT)) {
        ASSERT(d->live);
        s->active = true;
        io_throttle_submit(&s->throttle, false, truncate_run, truncated);
    }
}

static void checkpoint_run(struct snapshot_task *t)
{
    struct wal_truncate *s = LIST_ENTRY(t, struct wal_truncate, checkpoint);
    struct db *db = t->database->db;

    s->state = (struct db_state){.wal_used_bytes = 0};
    if (!db)
        return;
    const int rc = db_checkpoint_after_snapshot(db);
    if (rc)
        t->rc = err_set(&t->why, rc, "SQLite's WAL cannot be checkpointed: %s", err_text_of(rc));
    db_state(db, &s->state);
}

static void checkpointed(struct snapshot_task *t)
{
    struct wal_truncate *s = LIST_ENTRY(t, struct wal_truncate, checkpoint);
    struct database *d = t->database;

    if (t->rc == ERR_CORRUPT && !d->events->damaged(d, t->why.text))
        env_halt(d->env, "the database is damaged");
    wal_truncate_on_checkpoint(d, &s->state);
    wal_pace_update(d);
}

static void retry_fired(struct env_timer *timer)
{
    struct database *d = timer->ctx;
    struct wal_truncate *s = &d->snapshot->taking->wal_truncate;

    if (s->checkpoint.queued || !database_access_allows(d, USE_SNAPSHOT))
        env_timer_arm(timer, RETRY_MS * ENV_MS_NS);
    else
        snapshot_tasks_submit(d, &s->checkpoint, ENV_LANE_APPLY, checkpoint_run, checkpointed);
}

void wal_truncate_init(struct database *d)
{
    struct wal_truncate *s = &d->snapshot->taking->wal_truncate;

    s->checkpoint.may_pause_write = true;
    env_timer_init(&s->retry, d->env, retry_fired, d);
    io_throttle_init(&s->throttle, d, &s->task);
}

void wal_truncate_stop(struct database *d)
{
    env_timer_disarm(&d->snapshot->taking->wal_truncate.retry);
    io_throttle_stop(&d->snapshot->taking->wal_truncate.throttle);
}
