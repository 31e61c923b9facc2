/* db_progress.c — decides when a running statement checks its deadline and whether it is canceled
 * (docs/decisions/0068).
 *
 * One instruction can call a slow function, so the number of instructions says little about time.
 * SQLite therefore calls the progress handler often, and the handler only looks whether the timer
 * of env has ticked. Within one row SQLite does not call it at all. But a slow function usually
 * needs a large value, so the allocator checks too. */
#include "db_int.h"

/* Simulated time passes only through env_job_computed, so a check also follows so many steps. */
enum { UNCHECKED_STEPS_MAX = 1000 };

bool db_progress_is_due(struct env *e)
{
    struct db_progress *p = &db_exec_context()->progress;
    const unsigned tick = env_job_tick(e);

    p->steps += DB_PROGRESS_STEPS;
    if (p->steps < UNCHECKED_STEPS_MAX && tick == p->tick)
        return false;
    env_job_computed(e, p->steps);
    p->steps = 0;
    p->tick = tick;
    return true;
}

/* SQLite recovers from any failed allocation, but may report it as another error, or not at all. */
int db_progress_step(const struct db_run *r)
{
    struct db_progress *p = &db_exec_context()->progress;

    p->run = r->must_stop ? r : NULL;
    p->stopped = false;
    const int rc = sqlite3_step(r->at.stmt->stmt);
    p->run = NULL;
    return p->stopped ? SQLITE_INTERRUPT : rc;
}

bool db_progress_refuses_memory(void)
{
    struct db_progress *p = &db_exec_context()->progress;

    if (!p->run)
        return false;
    p->stopped = p->stopped || p->run->must_stop(p->run->must_stop_ctx);
    return p->stopped;
}
