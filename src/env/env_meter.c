/* env_meter.c — the time of selected file operations, and the totals of the process. */
#include <rq/env_impl.h>

struct operation {
    atomic_uint *running;
    uint64_t began_ns;
};

static struct operation operation_begin(struct env *e)
{
    return (struct operation){env_disk_begin(&e->meter.disk), env_now_ns(e)};
}

static void operation_end(struct env *e, struct operation o, struct env_meter_counters *ended)
{
    atomic_fetch_add_explicit(&ended->ns, env_now_ns(e) - o.began_ns, memory_order_relaxed);
    atomic_fetch_add_explicit(&ended->count, 1, memory_order_relaxed);
    (void)env_disk_end(o.running, 0);
}

int env_meter_read(struct env_file *f, void *dst, size_t len, uint64_t offset, size_t *got)
{
    const struct operation o = operation_begin(f->env);
    const int rc = env_file_read(f, dst, len, offset, got);

    operation_end(f->env, o, &f->env->meter.reads);
    return rc;
}

int env_meter_write(struct env_file *f, const void *src, size_t len, uint64_t offset)
{
    const struct operation o = operation_begin(f->env);
    const int rc = env_file_write(f, src, len, offset);

    operation_end(f->env, o, &f->env->meter.writes);
    return rc;
}

int env_meter_truncate(struct env_file *f, uint64_t size)
{
    const struct operation o = operation_begin(f->env);
    const int rc = env_file_truncate(f, size);

    operation_end(f->env, o, &f->env->meter.writes);
    return rc;
}

uint64_t env_meter_running_ns(struct env *e)
{
    return env_disk_running_ns(e, &e->meter.disk);
}

struct env_meter_totals env_meter_totals(struct env *e)
{
    struct env_meter_totals t = {
        .reads = {atomic_load(&e->meter.reads.count), atomic_load(&e->meter.reads.ns)},
        .writes = {atomic_load(&e->meter.writes.count), atomic_load(&e->meter.writes.ns)}};

    if (e->ops->process_totals)
        e->ops->process_totals(e, &t);
    return t;
}

uint64_t env_meter_cpu_probe(struct env *e, uint64_t ns)
{
    return e->ops->cpu_probe ? e->ops->cpu_probe(e, ns) : ns;
}
