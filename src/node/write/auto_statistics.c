/* auto_statistics.c — keeps the statistics of the query planner current. After changes, and at the interval
 * of -auto-optimize-int, the leader gathers them in a job of the lane READ, and stores them with a short
 * write (internals/sql.md, "Statistics of the planner"). auto_maintenance.c decides when it may. */
#include "write_module_int.h"

#include <rq/util/text.h>

enum {
    PAUSE_FACTOR = 20, /* after a job, so that these jobs use a twentieth of one processor */
    FAILURE_PAUSE_MS = 10 * 1000,
};

static struct statistics_mark mark_of_now(const struct database *d)
{
    return (struct statistics_mark){.term = d->node->view.hard.term,
                                    .loads = d->state.counters.loads,
                                    .plans_index = d->state.plans_index,
                                    .changed_rows = d->state.counters.changed_rows};
}

/* Only a leader counts changed rows, and only those of statements. */
static bool changes_are_unknown(const struct statistics_mark *then,
                                const struct statistics_mark *now)
{
    return then->term != now->term || then->loads != now->loads ||
           then->changed_rows > now->changed_rows;
}

bool auto_statistics_may_be_outdated(const struct database *d)
{
    const struct statistics_mark *then = &d->write->statistics.checked, now = mark_of_now(d);

    if (d->state.changed_index <= d->state.maintenance.optimize.index && then->term == 0)
        return false;
    return changes_are_unknown(then, &now) || then->plans_index != now.plans_index ||
           now.changed_rows - then->changed_rows >= DB_STATISTICS_ROWS_MIN;
}

static void gather_run(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_writes, statistics.job)->database;
    struct auto_statistics *s = &d->write->statistics;
    const struct mem_scope outer = mem_enter(d->memory, MEM_LIMITED);
    struct err_text why = {""};

    s->rc = db_statistics_gather(d->db, &s->order, &s->payload, &why);
    (void)mem_leave(outer);
    if (s->rc && s->rc != ERR_CANCELED)
        env_log_limited(d->env, &s->failure_log, ENV_LOG_WARN, "store",
                        "%sstatistics for the query planner cannot be gathered: %s", d->label,
                        text_or(why.text, err_text_of(s->rc)));
}

void auto_statistics_failed(struct database *d)
{
    struct auto_statistics *s = &d->write->statistics;

    s->checked.term = UINT64_MAX; /* the next check counts all tables */
    s->not_before_ns = max_u64(s->not_before_ns, env_now_ns(d->env) + FAILURE_PAUSE_MS * ENV_MS_NS);
}

static void gathered(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_writes, statistics.job)->database;
    struct auto_statistics *s = &d->write->statistics;
    const uint64_t now_ns = env_now_ns(d->env);

    d->node->write->gatherer = NULL;
    database_gate_leave(d, USER_BACKUP);
    database_gate_leave(d, USER_MAINTENANCE);
    s->not_before_ns = now_ns + PAUSE_FACTOR * (now_ns - s->began_ns);
    if (s->rc || atomic_load(&s->canceled))
        auto_statistics_failed(d);
    else if (buf_len(&s->payload) > 0)
        s->store(d, buf_slice(&s->payload));
    buf_fini(&s->payload);
    d->events->database_job_ended(d);
}

/* The job gives way to a load, a repair and a stop, which all wake the gate. */
static void gate_woken(struct database *d)
{
    struct auto_statistics *s = &d->write->statistics;

    if (d->node->write->gatherer != d)
        return;
    if (d->phase == NODE_OPEN && database_access_allows(d, USE_BACKUP))
        database_gate_await(d, USER_MAINTENANCE, &s->waiter);
    else
        atomic_store(&s->canceled, true);
}

void auto_statistics_gather(struct database *d, bool renews_all,
                            void (*store)(struct database *d, struct slice payload))
{
    struct auto_statistics *s = &d->write->statistics;
    const struct statistics_mark now = mark_of_now(d);

    if (d->node->write->gatherer || env_now_ns(d->env) < s->not_before_ns ||
        !database_access_allows(d, USE_BACKUP))
        return;
    d->node->write->gatherer = d;
    s->order = (struct db_statistics_order){.renews_all = renews_all,
                                            .changed_rows_before = s->checked.changed_rows,
                                            .changed_rows = now.changed_rows,
                                            .counts_all = changes_are_unknown(&s->checked, &now),
                                            .canceled = &s->canceled};
    s->checked = now;
    s->store = store;
    s->began_ns = env_now_ns(d->env);
    atomic_store(&s->canceled, false);
    buf_init(&s->payload, LIMIT_ENTRY_BYTES);
    database_gate_enter(d, USER_MAINTENANCE);
    database_gate_enter(d, USER_BACKUP);
    database_gate_await(d, USER_MAINTENANCE, &s->waiter);
    s->job.run = gather_run;
    s->job.done = gathered;
    env_job_submit(d->env, ENV_LANE_READ, &s->job);
}

void auto_statistics_init(struct database *d)
{
    database_gate_waiter_init(&d->write->statistics.waiter, gate_woken);
}
