/* lease_expiry.c — frees the pages that were kept for snapshots of librqlite, also if the database is
 * idle. It is a task of the stored snapshot, so it does not run while the database is replaced. */
#include "snapshot_module_int.h"

static void expire_run(struct snapshot_task *t)
{
    if (t->database->db)
        db_pages_expire(t->database->db);
}

static void expired(struct snapshot_task *t)
{
    struct database *d = t->database;

    /* Only a task that began after the end of the last lease has freed all pages. */
    if (d->snapshot->lease_expiry.began_ns >= d->leased_until_ns)
        d->leased_until_ns = 0;
}

void lease_expiry_check(struct database *d)
{
    struct lease_expiry *e = &d->snapshot->lease_expiry;

    if (d->leased_until_ns == 0 || e->task.queued || d->phase != NODE_OPEN ||
        !database_access_allows(d, USE_SNAPSHOT) ||
        env_now_ns(d->env) - e->began_ns < LEASE_CHECK_MS * ENV_MS_NS)
        return;
    e->began_ns = env_now_ns(d->env);
    list_init(&e->task.link);
    snapshot_tasks_submit(d, &e->task, ENV_LANE_READ, expire_run, expired);
}
