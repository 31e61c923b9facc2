/* cpu_share.c — keeps one processor free of the statements of costly databases, while other
 * databases are in use (internals/runtime.md, "Shares of processors"). LOOP.
 *
 * A timer samples the jobs that execute statements. A database is costly while those that take
 * milliseconds keep more than half a thread busy. Without other databases than `default`, nothing
 * is sampled. */
#include "slot_module_int.h"

enum {
    SAMPLE_MS = 10,
    BRIEF_MS = 2,    /* a younger job is not counted */
    COSTLY_MS = 200, /* if busy_until_ns is so far ahead */
    AHEAD_MAX_MS = 1000,
    ACTIVE_MS = 5000, /* after the use of a database */
};

static bool is_costly(const struct database *d, uint64_t now_ns)
{
    return d->activity->cpu.busy_until_ns > now_ns + COSTLY_MS * ENV_MS_NS;
}

bool cpu_share_is_costly(const struct database *d)
{
    return is_costly(d, env_now_ns(d->env));
}

void cpu_share_on_use(struct database *d, uint64_t now_ns)
{
    struct cpu_share *s = &d->node->slots->cpu;

    if (s->last_id != d->id)
        s->other_until_ns = s->last_until_ns;
    s->last_id = d->id;
    s->last_until_ns = now_ns + ACTIVE_MS * ENV_MS_NS;
    if (!is_costly(d, now_ns))
        s->light_until_ns = s->last_until_ns;
}

bool cpu_share_is_contended(const struct database *d)
{
    const struct cpu_share *s = &d->node->slots->cpu;

    return env_now_ns(d->env) < (s->last_id == d->id ? s->other_until_ns : s->last_until_ns);
}

/* The free processor helps only if another database, which is not costly itself, is in use. */
static void confine_if_costly(const struct cpu_job *c, uint64_t now_ns)
{
    struct database *d = c->database;
    struct database_jobs *jobs = &d->activity->jobs;

    if (!is_costly(d, now_ns) || now_ns >= d->node->slots->cpu.light_until_ns ||
        !cpu_share_is_contended(d))
        return;
    /* The writer of a pooled database runs within jobs->job (database_job_submit), so env knows
     * only that job. */
    if (c != &d->activity->cpu.writer || !d->is_pooled)
        env_job_confine(c->job);
    else if (jobs->running == c->job)
        env_job_confine(&jobs->job);
}

/* Adds twice the sampled time, so busy_until_ns outruns the clock above half a thread. */
static void charge(struct database_cpu *cpu, uint64_t now_ns)
{
    if (cpu->busy_until_ns < now_ns)
        cpu->busy_until_ns = now_ns;
    if (cpu->busy_until_ns < now_ns + AHEAD_MAX_MS * ENV_MS_NS)
        cpu->busy_until_ns += 2 * (SAMPLE_MS * ENV_MS_NS);
}

static void sample(struct env_timer *timer)
{
    struct node *n = timer->ctx;
    struct list *jobs = &n->slots->cpu.jobs;
    const uint64_t now_ns = env_now_ns(n->env);

    for (struct list *l = jobs->next; l != jobs; l = l->next) {
        const struct cpu_job *c = LIST_ENTRY(l, struct cpu_job, link);
        if (now_ns - c->started_ns >= BRIEF_MS * ENV_MS_NS)
            charge(&c->database->activity->cpu, now_ns);
        confine_if_costly(c, now_ns);
    }
    if (!list_empty(jobs))
        env_timer_arm(timer, SAMPLE_MS * ENV_MS_NS);
}

void cpu_share_job_started(struct cpu_job *c, struct database *d, struct env_job *job)
{
    struct cpu_share *s = &d->node->slots->cpu;

    ASSERT(!c->database);
    if (!node_is_shared(d->node))
        return;
    *c = (struct cpu_job){.database = d, .job = job, .started_ns = env_now_ns(d->env)};
    list_init(&c->link);
    list_push_back(&s->jobs, &c->link);
    confine_if_costly(c, c->started_ns);
    if (!env_timer_armed(&s->timer))
        env_timer_arm(&s->timer, SAMPLE_MS * ENV_MS_NS);
}

void cpu_share_job_ended(struct cpu_job *c)
{
    if (c->database)
        list_remove(&c->link);
    c->database = NULL;
}

void cpu_share_writer_started(struct database *d, struct env_job *job)
{
    cpu_share_job_started(&d->activity->cpu.writer, d, job);
}

void cpu_share_writer_ended(struct database *d)
{
    cpu_share_job_ended(&d->activity->cpu.writer);
}

void cpu_share_init(struct node *n)
{
    list_init(&n->slots->cpu.jobs);
    env_timer_init(&n->slots->cpu.timer, n->env, sample, n);
}

void cpu_share_stop(struct node *n)
{
    env_timer_disarm(&n->slots->cpu.timer);
}
