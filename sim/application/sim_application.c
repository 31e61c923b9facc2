/* sim_application.c — the life of an application (sim_application.h). It starts with each
 * incarnation of its node, and shares the faults of that node. */
#include "sim_application.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <stdlib.h>

enum { SERVES_WITHIN_S = 90, FOREVER_S = 3600 };

/* ---- struct local_host ----------------------------------------------------------------------- */

static void mutex_lock(void *ctx)
{
    sim_mutex_lock(&((struct sim_application *)ctx)->mutex);
}

static void mutex_unlock(void *ctx)
{
    sim_mutex_unlock(&((struct sim_application *)ctx)->mutex);
}

static void *condition_create(void *ctx)
{
    (void)ctx;
    return mem_alloc(1);
}

static void condition_destroy(void *ctx, void *condition)
{
    (void)ctx;
    mem_free(condition);
}

static void condition_wait(void *ctx, void *condition, uint64_t until_ns)
{
    struct sim_application *a = ctx;
    const uint64_t now_ns = host_now_ns(a->server->host);
    const bool ends_early = prng_below(&a->rng, 100) < 3;
    const uint64_t ns = until_ns > now_ns && !ends_early ? until_ns - now_ns : 0;

    sim_mutex_wait(&a->mutex, condition, ns < FOREVER_S * ENV_S_NS ? ns : FOREVER_S * ENV_S_NS);
}

static void condition_signal(void *ctx, void *condition)
{
    sim_mutex_wake(((struct sim_application *)ctx)->server->host, condition);
}

static void on_woken(struct env *e, void *ctx)
{
    struct sim_application *a = ctx;

    (void)e;
    if (a->local && !a->stopped)
        local_poll(a->local);
}

static void loop_wake(void *ctx)
{
    struct sim_application *a = ctx;

    host_post(a->server->host, PICK(&a->rng, 0, 0, 20, 500) * 1000, on_woken, a);
}

static void on_database_changed(void *ctx, const char *name, uint64_t index)
{
    (void)name;
    (void)index;
    ((struct sim_application *)ctx)->changes++;
}

/* ---- one incarnation ------------------------------------------------------------------------- */

static void thread_run(struct env_job *j)
{
    struct sim_thread *t = (struct sim_thread *)j;
    struct sim_application *a = t->app;

    while (!a->stopped && !a->sim->stop_clients)
        sim_thread_workload(t);
    while (!a->stopped && t == a->threads && a->progress != SIM_APPLICATION_SERVED) {
        const uint64_t changes = a->changes;
        const bool served = a->progress == SIM_APPLICATION_FINAL && sim_thread_final(t);
        sim_mutex_wait(NULL, a, 200 * ENV_MS_NS);
        if (served && a->changes > changes)
            a->progress = SIM_APPLICATION_SERVED;
    }
}

static void thread_done(struct env_job *j)
{
    ((struct sim_thread *)j)->app->threads_running--;
}

static bool is_running(const struct sim_application *a)
{
    return a->local && host_up(a->server->host) &&
           a->incarnation == host_incarnation(a->server->host);
}

static void node_update(struct sim_application *a)
{
    local_node_set(a->local, a->server->open ? a->server->node : NULL);
}

static void start(struct env *e, void *ctx)
{
    struct sim_application *a = ctx;

    if (a->incarnation == host_incarnation(a->server->host) || a->server->stopping)
        return;
    a->incarnation = host_incarnation(a->server->host);
    a->mutex = (struct sim_mutex){.locked = false};
    a->stopped = false;
    a->counter = 0;
    for (uint32_t i = 0; i < SIM_THREADS_MAX; i++)
        a->threads[i].in_commit = false;
    a->host.part_bytes = (uint32_t)PICK(&a->rng, 0, 0, 300, 2000);
    if (a->host.part_bytes == 0 && a->sim->plan.limits.pending_bytes)
        a->host.part_bytes = 2000; /* a whole commit may exceed that limit */
    a->host.bundle_pages = (uint32_t)PICK(&a->rng, 0, 0, 4, 10);
    a->host.bundle_ns = PICK(&a->rng, 0, 1, 20) * ENV_MS_NS;
    do /* an allocation may fail once */
        a->local = local_create(e, &a->host);
    while (!a->local);
    node_update(a);
    a->threads_running = (uint32_t)PICK(&a->rng, 1, 3, 3, SIM_THREADS_MAX, SIM_THREADS_MAX);
    for (struct sim_thread *t = a->threads; t < a->threads + a->threads_running; t++) {
        t->app = a;
        t->copy.sim = a->sim;
        t->job = (struct env_job){.run = thread_run, .done = thread_done};
        env_job_submit(e, ENV_LANE_DATABASES, &t->job); /* the lane without a limit */
    }
}

static struct sim_application *application_of(const struct sim_server *v)
{
    const struct sim *s = v->sim;

    return s->programs.applications && v->at < s->plan.application_count
               ? &s->programs.applications->of[v->at]
               : NULL;
}

void sim_application_node_changed(struct sim_server *v)
{
    struct sim_application *a = application_of(v);

    if (a && is_running(a))
        node_update(a);
    else if (a)
        host_post(v->host, 0, start, a);
}

bool sim_application_stop(struct sim_server *v)
{
    struct sim_application *a = application_of(v);

    if (!a || !is_running(a))
        return true;
    if (!a->stopped)
        local_stop(a->local, "the node has stopped");
    a->stopped = true;
    sim_mutex_wake(v->host, a);
    if (a->threads_running > 0)
        return false;
    local_destroy(a->local);
    a->local = NULL;
    return true;
}

/* ---- all applications ------------------------------------------------------------------------ */

void sim_applications_create(struct sim *s)
{
    s->programs.applications = calloc(1, sizeof(*s->programs.applications));
    ASSERT(s->programs.applications);
    for (uint32_t i = 0; i < s->plan.application_count && i < s->plan.node_count; i++) {
        struct sim_application *a = &s->programs.applications->of[i];
        a->sim = s;
        a->server = &s->servers[i];
        world_stream_init(s->world, &a->rng, "application", i);
        a->host = (struct local_host){.lock = mutex_lock,
                                      .unlock = mutex_unlock,
                                      .condition_create = condition_create,
                                      .condition_destroy = condition_destroy,
                                      .wait = condition_wait,
                                      .signal = condition_signal,
                                      .wake_loop = loop_wake,
                                      .database_changed = on_database_changed,
                                      .ctx = a};
        sim_application_node_changed(a->server);
    }
}

static const struct sim_application *unfinished(const struct sim *s)
{
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        const struct sim_application *a = &s->programs.applications->of[i];
        if (a->server && !a->server->stays_down &&
            (a->progress != SIM_APPLICATION_SERVED || a->threads_running > 0))
            return a;
    }
    return NULL;
}

static bool all_finished(struct sim *s)
{
    return !unfinished(s);
}

void sim_applications_check_final(struct sim *s)
{
    if (s->plan.application_count == 0)
        return;
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
        s->programs.applications->of[i].progress = SIM_APPLICATION_FINAL;
    (void)sim_go(s, SERVES_WITHIN_S * ENV_S_NS, all_finished);
    const struct sim_application *a = unfinished(s);
    sim_evaluated(s, SIM_L9);
    if (a)
        sim_violate(s, SIM_L9, "the application on %s does not %s within %d s", a->server->name,
                    a->progress == SIM_APPLICATION_SERVED ? "end its threads" : "commit and read",
                    SERVES_WITHIN_S);
}

static void alone_run(struct env_job *j)
{
    sim_thread_alone((struct sim_thread *)j);
}

static void alone_submit(struct env *e, void *ctx)
{
    struct sim_thread *t = ctx;

    t->job = (struct env_job){.run = alone_run, .done = thread_done};
    env_job_submit(e, ENV_LANE_DATABASES, &t->job);
}

static void alone_start(struct sim *s)
{
    struct sim_application *a = &s->programs.applications->of[0];

    a->threads_running++;
    host_post(a->server->host, 0, alone_submit, &a->threads[0]);
}

void sim_applications_check_election(struct sim *s)
{
    if (s->plan.application_count > 0 && is_running(&s->programs.applications->of[0]))
        sim_election_play(s, alone_start, all_finished);
}

void sim_applications_destroy(struct sim *s)
{
    for (uint32_t i = 0; s->programs.applications && i < SIM_NODES_MAX; i++) {
        for (uint32_t k = 0; k < SIM_THREADS_MAX; k++) {
            sim_page_copy_fini(&s->programs.applications->of[i].threads[k].copy);
            sim_text_free(&s->programs.applications->of[i].threads[k].spill);
            sim_text_free(&s->programs.applications->of[i].threads[k].rows);
        }
    }
    free(s->programs.applications);
}
