/* db_progress.c — decides when a running statement checks its deadline and whether it is canceled
 * (internals/runtime.md, "Shares of processors").
 *
 * One instruction can call a slow function, so the number of instructions says little about time.
 * SQLite therefore calls the progress handler often, and the handler only looks whether the timer
 * of env has ticked. Within one row SQLite does not call it at all. But a slow function usually
 * needs a large value, so the allocator checks too. So does the page cache, because one instruction
 * can visit all pages of a table. */
#include "db_int.h"

/* Simulated time passes only through env_job_computed, so a check also follows so many steps. */
enum { UNCHECKED_STEPS_MAX = 1000 };

bool db_progress_is_due(struct env *e)
{
    struct db_progress *p = &db_exec_context()->progress;
    const unsigned tick = env_job_tick(e);

    p->pages = 0;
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
    p->pages = 0;
    const int rc = sqlite3_step(r->at.stmt->stmt);
    p->run = NULL;
    return p->stopped ? SQLITE_INTERRUPT : rc;
}

bool db_progress_refuses_memory(void)
{
    struct db_progress *p = &db_exec_context()->progress;

    if (!p->run)
        return db_work_must_stop();
    p->stopped = p->stopped || p->run->must_stop(p->run->must_stop_ctx);
    return p->stopped;
}

bool db_progress_refuses_page(void)
{
    struct db_progress *p = &db_exec_context()->progress;

    if (p->run && !p->stopped) {
        p->steps += DB_PROGRESS_PAGES; /* each costs at least a step */
        p->stopped = p->run->on_progress(p->run->must_stop_ctx);
    }
    const bool refuses = p->run ? p->stopped : db_work_must_stop();
    p->pages = refuses ? DB_PROGRESS_PAGES : 0; /* SQLite asks twice before it gives up */
    return refuses;
}

/* ---- the module's own SQL -------------------------------------------------------------------- */

void db_work_begin(struct env *e, struct db_limit limit)
{
    db_exec_context()->progress.work = (struct db_work){.env = e, .limit = limit};
}

void db_work_begin_on_file(struct env *e, uint64_t bytes, uint64_t timeout_ns,
                           const atomic_bool *canceled)
{
    /* All loads of a node may have to share one processor. */
    enum { BASE_S = 5, BYTES_PER_S = 1024 * 1024 / LIMIT_LOADS };
    const uint64_t ns = timeout_ns + (BASE_S + bytes / BYTES_PER_S) * ENV_S_NS;

    db_work_begin(e, (struct db_limit){timeout_ns ? env_now_ns(e) + ns : 0, canceled});
}

bool db_work_must_stop(void)
{
    struct db_work *w = &db_exec_context()->progress.work;

    if (!w->env)
        return false;
    if (w->limit.canceled && atomic_load_explicit(w->limit.canceled, memory_order_relaxed))
        w->rc = ERR_CANCELED;
    else if (w->limit.deadline_ns && env_now_ns(w->env) >= w->limit.deadline_ns)
        w->rc = ERR_TIMEOUT;
    if (w->rc == 0)
        return false;
    (void)db_context_failed(ERR_CANCELED);
    return true;
}

int db_work_on_progress(void *unused)
{
    const struct db_work *w = &db_exec_context()->progress.work;

    (void)unused;
    if (!w->env)
        return 0;
    const bool must_check = w->rc != 0 || db_progress_is_due(w->env);
    return must_check && db_work_must_stop();
}

int db_work_end(void)
{
    struct db_work *w = &db_exec_context()->progress.work;

    ASSERT(w->env);
    w->env = NULL;
    return w->rc;
}
