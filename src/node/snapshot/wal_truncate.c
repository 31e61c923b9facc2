/* wal_truncate.c — truncates the unused end of the WAL's file after a snapshot. It does so in steps,
 * because one large truncation blocks all writers. Between snapshots the file keeps its size: writes
 * that continue would only extend it again. */
#include "snapshot_taking_int.h"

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

void wal_truncate_begin(struct database *d)
{
    struct wal_truncate *s = &d->snapshot.taking->wal_truncate;

    if (s->active || d->phase != NODE_OPEN || !database_access_allows(d, USE_SNAPSHOT))
        return;
    ASSERT(d->live);
    s->active = true;
    io_throttle_submit(&s->throttle, false, truncate_run, truncated);
}

void wal_truncate_init(struct database *d)
{
    io_throttle_init(&d->snapshot.taking->wal_truncate.throttle, d,
                     &d->snapshot.taking->wal_truncate.task);
}

void wal_truncate_stop(struct database *d)
{
    io_throttle_stop(&d->snapshot.taking->wal_truncate.throttle);
}
