/* wal_truncate.c — after many writes SQLite's WAL was long and has been restarted: truncates the
 * unused end of its file. It does so in steps, because one large truncation blocks all writers. */
#include "node_int.h"

static void truncate_run(struct snapshot_task *t)
{
    struct wal_truncate *s = LIST_ENTRY(t, struct wal_truncate, task);
    uint64_t began_ns = env_now_ns(t->node->env);
    int rc = t->node->db ? db_wal_truncate(t->node->db) : 0;

    s->more = rc == DB_MORE;
    io_throttle_measured(&s->throttle, env_now_ns(t->node->env) - began_ns);
    if (rc && !s->more)
        t->rc = err_set(&t->why, rc, "SQLite's WAL cannot be truncated: %s", err_text_of(rc));
}

static void truncated(struct snapshot_task *t)
{
    struct wal_truncate *s = LIST_ENTRY(t, struct wal_truncate, task);
    struct node *n = t->node;

    ASSERT(s->active);
    n->request.apply.state.wal_has_free_tail = false; /* until the next entries are applied */
    if (s->more && n->phase == NODE_OPEN)
        io_throttle_submit(&s->throttle, false, truncate_run, truncated);
    else
        s->active = false;
}

void wal_truncate_check(struct node *n)
{
    struct wal_truncate *s = &n->snapshot.wal_truncate;

    if (s->active || !n->request.apply.state.wal_has_free_tail || n->phase != NODE_OPEN ||
        !database_access_allows(n, USE_SNAPSHOT))
        return;
    ASSERT(n->live);
    s->active = true;
    io_throttle_submit(&s->throttle, false, truncate_run, truncated);
}

void wal_truncate_init(struct node *n)
{
    io_throttle_init(&n->snapshot.wal_truncate.throttle, n, &n->snapshot.wal_truncate.task);
}

void wal_truncate_stop(struct node *n)
{
    io_throttle_stop(&n->snapshot.wal_truncate.throttle);
}
