/* env_watch.c — measures how long file operations have been running, without a clock or a lock in
 * the operations themselves.
 *
 * env.c counts each operation for the period in which it began. The LOOP begins a new period whenever
 * the previous one has no running operation. Otherwise such an operation is older than the present
 * period. */
#include <rq/env_watch.h>

#include <rq/env_impl.h>
#include <rq/util/crc.h>

static struct env_path_start path_start_of(const char *text)
{
    return (struct env_path_start){strlen(text), crc32c(0, text, strlen(text))};
}

static bool path_begins_with(const char *path, struct env_path_start start)
{
    return strlen(path) >= start.len && crc32c(0, path, start.len) == start.crc;
}

void env_disk_watch(struct env *e, const char *dir, const char *database_path)
{
    e->disks.dir = path_start_of(dir);
    e->disks.database = path_start_of(database_path);
}

struct env_disk *env_disk_of(struct env *e, const char *path)
{
    struct env_disks *d = &e->disks;
    const size_t len = d->dir.len;

    if (len == 0)
        return &d->own;
    /* "/data-backups" is not in "/data", but "db.sqlite-wal" belongs to "db.sqlite". */
    const bool is_in_dir = path_begins_with(path, d->dir) &&
                           (path[len - 1] == '/' || path[len] == '/' || path[len] == '\0');
    const bool is_database = d->database.len > 0 && path_begins_with(path, d->database);
    return is_in_dir || is_database ? &d->own : &d->other;
}

uint64_t env_disk_running_ns(struct env *e, struct env_disk *d)
{
    const unsigned previous = atomic_load(&d->period) ^ 1U;

    if (atomic_load(&d->running[previous]) > 0)
        return e->ops->now_ns(e) - d->period_ns;
    atomic_store(&d->period, previous);
    d->period_ns = e->ops->now_ns(e);
    return 0;
}

uint64_t env_disk_wait_ns(struct env *e)
{
    return env_disk_running_ns(e, &e->disks.own);
}

uint64_t env_other_disk_wait_ns(struct env *e)
{
    return env_disk_running_ns(e, &e->disks.other);
}

uint64_t env_log_dropped(struct env *e)
{
    return e->ops->watch.log_dropped ? e->ops->watch.log_dropped(e) : 0;
}

uint64_t env_log_wait_ns(struct env *e)
{
    return e->ops->watch.log_wait_ns ? e->ops->watch.log_wait_ns(e) : 0;
}
