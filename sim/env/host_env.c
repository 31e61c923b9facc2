/* host_env.c — implements env_* for a host of a world: clocks, timers, turns, log. Jobs are in
 * host_job.c, files in env_files.c, streams in net_stream.c.
 *
 * Every call is reported first. It is added to the trace hash, lane and host are checked, and it
 * may be the armed crash point. */
#include "env/world_int.h"
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <stdlib.h>
#include <string.h>

/* The disk has no model of what the page cache holds, so the cost of a read decides. */
static bool reads_from_device(const struct host *h)
{
    return max_u64(h->disk->config.read_ns, h->slowness.read_ns) >= ENV_MS_NS;
}

/* The device processes one request at a time, so lanes slow each other down. */
static void on_result(struct sim_env *e, int rc, uint32_t crc)
{
    struct host *h = (struct host *)(void *)e;
    uint64_t cost_ns = disk_take_cost(h->disk), at_ns = h->world->now_ns + h->job_ns;

    if (reads_from_device(h))
        h->device_read_bytes += h->disk->stat.bytes_read - h->examined_read_bytes;
    h->examined_read_bytes = h->disk->stat.bytes_read;
    if (cost_ns) {
        uint64_t start_ns = at_ns > h->disk_free_ns ? at_ns : h->disk_free_ns;
        h->disk_free_ns = start_ns + cost_ns;
        h->job_ns = h->disk_free_ns - h->world->now_ns;
    }
    world_fold(h->world, (uint64_t)(uint32_t)rc << 32 | crc);
    const uint64_t long_ns = h->world->config.long_call_ns;
    if (cost_ns && long_ns && h->job_ns >= long_ns)
        (void)host_job_suspend(h, 0);
}

static uint64_t slowness_ns(const struct host_slowness *slow, const char *kind)
{
    if (slow->read_ns && strcmp(kind, "read") == 0)
        return slow->read_ns;
    if (slow->write_ns && (strcmp(kind, "write") == 0 || strcmp(kind, "truncate") == 0))
        return slow->write_ns;
    if (slow->sync_ns && (strcmp(kind, "sync") == 0 || strcmp(kind, "sync_dir") == 0))
        return slow->sync_ns;
    return 0;
}

/* It waits in steps, because the slowness may end meanwhile. */
static void slowness_wait(struct host *h, const char *kind)
{
    const uint64_t step_ns = 100 * ENV_MS_NS;

    for (uint64_t waited_ns = 0; waited_ns < slowness_ns(&h->slowness, kind);
         waited_ns += step_ns) {
        world_fault(h->world, WORLD_FAULT_SLOW);
        if (!host_job_suspend(h, min_u64(step_ns, slowness_ns(&h->slowness, kind) - waited_ns))) {
            world_trace(h->world, "the loop of %s waits for a slow %s", h->name, kind);
            return;
        }
    }
}

static void on_call(struct sim_env *e, const struct sim_call *c, bool on_disk)
{
    struct host *h = (struct host *)(void *)e;

    host_on_call(e, c, on_disk);
    if (!on_disk)
        return;
    host_job_switch_point(h);
    slowness_wait(h, c->kind);
}

static uint64_t op_now_ns(struct env *e)
{
    return host_now_ns(host_note(e, "now", 0, 0));
}

static int64_t op_wall_ns(struct env *e)
{
    return host_wall_ns(host_note(e, "wall", 0, 0));
}

static uint64_t op_random_u64(struct env *e)
{
    struct host *h = host_note(e, "random", 0, 0);
    uint64_t x = prng_u64(&h->prng);
    world_fold(h->world, x);
    return x;
}

static void op_process_totals(struct env *e, struct env_meter_totals *out)
{
    const struct host *h = host_note_loop(e, "totals", 0, 0);

    out->cpu_ns = h->cpu_ns;
    out->read_bytes = h->device_read_bytes;
    out->written_bytes = h->disk->stat.bytes_written;
}

static uint64_t op_cpu_probe(struct env *e, uint64_t ns)
{
    struct host *h = host_note(e, "cpu_probe", ns, 0);

    host_job_wait(h, ns);
    if (h->slowness.cpu_permille)
        return ns * h->slowness.cpu_permille / 1000;
    return h->config.cpu_percent > 100 ? ns * 100 / h->config.cpu_percent : ns;
}

/* ---- timers ---------------------------------------------------------------------------------- */

static void run_timer(struct world *w, const struct event *ev)
{
    struct env_timer *t = ev->ctx;
    (void)w;
    t->heap_at = 0;
    t->impl = NULL;
    t->fire(t);
}

static void op_timer_disarm(struct env_timer *t)
{
    struct host *h = host_note_loop(t->env, "disarm", 0, 0);
    ASSERT(t->impl);
    event_cancel(h->world, t->impl);
    t->impl = NULL;
    t->heap_at = 0;
}

static void op_timer_arm(struct env_timer *t, uint64_t due_ns)
{
    struct host *h = host_note_loop(t->env, "arm", due_ns, 0);
    uint64_t after_ns = due_ns > host_now_ns(h) ? due_ns - host_now_ns(h) : 0;
    static const uint64_t never_ns = UINT64_C(1) << 61;

    if (t->impl)
        event_cancel(h->world, t->impl);
    if (after_ns > never_ns)
        after_ns = never_ns;
    t->due_ns = host_now_ns(h) + after_ns;
    uint64_t late_ns = prng_range(&h->world->schedule, 0, h->world->config.timer_late_max_ns);
    uint64_t wait_ns = host_due_after_ns(h, t->due_ns) + late_ns;
    t->impl = event_post_host(h, wait_ns, EV_LOOP, "timer", run_timer, t, 0);
    t->heap_at = 1;
}

/* ---- turns ----------------------------------------------------------------------------------- */

static void turn_append(struct env_turn **list, struct env_turn *t)
{
    while (*list)
        list = &(*list)->next;
    t->next = NULL;
    *list = t;
}

static bool turn_remove(struct env_turn **list, struct env_turn *t)
{
    while (*list && *list != t)
        list = &(*list)->next;
    if (!*list)
        return false;
    *list = t->next;
    return true;
}

static void op_turn_schedule(struct env_turn *t)
{
    struct host *h = host_note_loop(t->env, "turn", 0, 0);
    turn_append(&h->turns, t);
    t->scheduled = true;
}

static void op_turn_cancel(struct env_turn *t)
{
    struct host *h = host_note_loop(t->env, "unturn", 0, 0);
    bool found = turn_remove(&h->turns, t) || turn_remove(&h->turns_now, t);
    ASSERT(found);
    t->scheduled = false;
}

/* ---- the process ----------------------------------------------------------------------------- */

static bool op_job_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel)
{
    return host_job_sleep(host_note(e, "sleep", ns, 0), ns, cancel);
}

static const char *text_find(const struct host_text *list, const char *name)
{
    for (; list && list->name; list++)
        if (strcmp(list->name, name) == 0)
            return list->value;
    return NULL;
}

static const char *op_variable(struct env *e, const char *name)
{
    return text_find(host_note(e, "variable", 0, 0)->process.variables, name);
}

/* A program reads its configuration before it has jobs. That takes no time, and has no faults. */
static int cache_load(struct host *h, const char *path, struct buf *out, struct err_text *why)
{
    char part[4096];

    for (size_t at = 0, got = sizeof(part); got == sizeof(part); at += got) {
        if (sim_disk_cache_read(h->disk, path, part, sizeof(part), at, &got))
            return err_set(why, ERR_NOT_FOUND, "open %s: no such file or directory", path);
        if (buf_append(out, part, got))
            return err_set(why, out->failed, "read %s: %s", path, err_text_of(out->failed));
    }
    return 0;
}

static int op_file_load(struct env *e, const char *path, struct buf *out, struct err_text *why)
{
    struct host *h = host_note(e, "load", 0, 0);
    const char *text = text_find(h->process.files, path);

    if (!text)
        return h->job ? env_files_load(e, path, out, why) : cache_load(h, path, out, why);
    int rc = buf_append_str(out, text);
    return rc ? err_set(why, rc, "read %s: %s", path, err_text_of(rc)) : 0;
}

static int op_stdout_write(struct env *e, struct slice bytes, const atomic_bool *cancel,
                           struct err_text *why)
{
    struct host *h = host_note(e, "stdout", bytes.len, 0);
    struct sim_pool *was = sim_pool_switch(NULL);

    (void)cancel;
    (void)why;
    if (h->process.on_stdout)
        h->process.on_stdout(h->process.ctx, h, bytes);
    (void)sim_pool_switch(was);
    return 0;
}

void host_process_set(struct host *h, const struct host_process *p)
{
    h->process = *p;
}

/* ---- log and halt ---------------------------------------------------------------------------- */

static void PRINTF_LIKE(4, 0) op_log(struct env *e, enum env_log_level level, const char *component,
                                     const char *fmt, va_list args)
{
    struct host *h = host_note(e, "log", 0, 0);
    struct world *w = h->world;
    char line[1024];
    (void)level;

    if (!w->on_log && !w->config.trace)
        return;
    (void)vsnprintf(line, sizeof(line), fmt, args);
    world_trace(w, "%s [%s] %s", h->name, component, line);
    if (w->on_log) {
        struct sim_pool *was = sim_pool_switch(NULL);
        w->on_log(w->on_log_ctx, h, component, line);
        (void)sim_pool_switch(was);
    }
}

static void op_halt(struct env *e, const char *reason)
{
    struct host *h = host_note(e, "halt", 0, 0);
    ASSERT(!host_job_has_mutex(h)); /* other threads of an embedded node would wait forever */
    (void)snprintf(h->halt, sizeof(h->halt), "%s", reason);
    h->ending = END_HALT;
    host_leave(h);
}

static const struct env_ops host_env_ops = {
    .now_ns = op_now_ns,
    .wall_ns = op_wall_ns,
    .random_u64 = op_random_u64,
    .timer_arm = op_timer_arm,
    .timer_disarm = op_timer_disarm,
    .turn_schedule = op_turn_schedule,
    .turn_cancel = op_turn_cancel,
    .job_submit = host_job_submit,
    .job_computed = host_job_computed,
    .coroutine = {host_coroutine_create, host_coroutine_resume, host_coroutine_yield},
    .process_totals = op_process_totals,
    .cpu_probe = op_cpu_probe,
    ENV_FILES_OPS,
    .stream_connect = net_connect,
    .stream_read_start = net_read_start,
    .stream_read_stop = net_read_stop,
    .stream_write = net_write,
    .stream_pending = net_pending,
    .stream_peer = net_peer,
    .stream_finish = net_finish,
    .stream_require_finish = net_require_finish,
    .stream_close = net_close,
    .listen = net_listen,
    .listener_addr = net_listener_addr,
    .listener_close = net_listener_close,
    .job_sleep = op_job_sleep,
    .fetch = host_fetch,
    .resolve = host_resolve,
    .variable = op_variable,
    .file_load = op_file_load,
    .stdout_write = op_stdout_write,
    .log = op_log,
    .halt = op_halt,
};

struct host *host_of_env(const struct env *e)
{
    ASSERT(e->ops == &host_env_ops);
    return (struct host *)(uintptr_t)e;
}

void host_env_init(struct host *h)
{
    h->sim.base.ops = &host_env_ops;
    h->sim.call = on_call;
    h->sim.result = on_result;
    h->sim.hashes = true;
    h->disk_free_ns = 0;
    env_files_init(&h->sim, h->disk);
}
