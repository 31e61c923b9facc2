/* mirror_watch.c — looks at intervals for other processes that open db.sqlite, and gives them its changed
 * pages (rq/db/mirror.h). Both steps are tasks of the stored snapshot, so the main file does not change
 * meanwhile. */
#include "snapshot_module_int.h"

#include <rq/db/mirror.h>

static void check_schedule(struct database *d)
{
    if (d->phase == NODE_OPEN)
        env_timer_arm(&d->snapshot->mirror.timer, DB_MIRROR_CHECK_MS * ENV_MS_NS);
}

static void open_run(struct snapshot_task *t)
{
    t->rc = t->database->db ? db_mirror_open(t->database->db) : 0;
}

static void check_run(struct snapshot_task *t)
{
    main_file_guard_release(t->database);
    t->rc = t->database->db ? db_mirror_check(t->database->db) : 0;
}

static void task_done(struct snapshot_task *t)
{
    struct database *d = t->database;

    if (t->rc == ERR_CORRUPT)
        (void)d->events->damaged(d, "a page that another process needs is damaged");
    if (t->rc == DB_MORE && d->phase == NODE_OPEN && database_access_allows(d, USE_SNAPSHOT))
        snapshot_tasks_submit(d, t, ENV_LANE_APPLY, open_run, task_done);
    else
        check_schedule(d);
}

static void timer_fired(struct env_timer *timer)
{
    struct database *d = timer->ctx;

    if (database_access_allows(d, USE_SNAPSHOT))
        snapshot_tasks_submit(d, &d->snapshot->mirror.task, ENV_LANE_READ, check_run, task_done);
    else
        check_schedule(d);
}

void mirror_watch_init(struct database *d)
{
    d->snapshot->mirror.task.may_pause_write = true;
    env_timer_init(&d->snapshot->mirror.timer, d->env, timer_fired, d);
}

void mirror_watch_start(struct database *d)
{
    if (database_is_shared(d))
        check_schedule(d);
}

void mirror_watch_stop(struct database *d)
{
    env_timer_disarm(&d->snapshot->mirror.timer);
}
