/* fs_host.c — struct mount_host, with POSIX threads, client_http and the cache process. */
#include "fs_int.h"

#include <sys/resource.h>

enum { IDLE_S = 60, CHECKPOINT_FRAMES = 1000, CONDITION_COUNT = 251 };

struct fs_host {
    struct fs *fs;
    pthread_mutex_t mutex;
    pthread_cond_t conditions[CONDITION_COUNT]; /* channels share them: a wait may end early */
};

struct mount_link {
    struct fs *fs;
    struct client_http *link;
    struct fs_database *database; /* NULL: no program has used it */
};

static void host_lock(void *ctx)
{
    pthread_mutex_lock(&((struct fs_host *)ctx)->mutex);
}

static void host_unlock(void *ctx)
{
    pthread_mutex_unlock(&((struct fs_host *)ctx)->mutex);
}

static pthread_cond_t *condition_of(struct fs_host *h, const void *channel)
{
    return &h->conditions[(uintptr_t)channel % CONDITION_COUNT];
}

static void host_wait(void *ctx, const void *channel, uint64_t ns)
{
    struct fs_host *h = ctx;
    const uint64_t end_ns = client_http_now_ns() + (ns < INT64_MAX ? ns : INT64_MAX);
    const struct timespec end = {(time_t)(end_ns / ENV_S_NS), (long)(end_ns % ENV_S_NS)};

    (void)pthread_cond_timedwait(condition_of(h, channel), &h->mutex, &end);
}

static void host_wake(void *ctx, const void *channel)
{
    pthread_cond_broadcast(condition_of(ctx, channel));
}

static int host_spawn(void *ctx, void (*run)(void *argument), void *argument)
{
    (void)ctx;
    return fs_thread_start(run, argument) ? 0 : ERR_NOMEM;
}

static struct mount_link *link_create(void *ctx, const char *database, struct client_pages **remote)
{
    struct fs *fs = ((struct fs_host *)ctx)->fs;
    struct client_http_options o = fs->options.remote;
    struct mount_link *l = mem_alloc(sizeof(*l));
    char urls[FS_URLS_BYTES];

    fs_options_urls(&fs->options, database, urls);
    o.url = urls;
    o.host_id = supervisor_host_id(fs->supervisor);
    if (!l || client_http_create(&o, &l->link, NULL)) {
        mem_free(l);
        return NULL;
    }
    l->fs = fs;
    l->database = fs_database_known(fs, database);
    *remote = client_http_pages(l->link);
    return l;
}

static void link_destroy(struct mount_link *link)
{
    client_http_destroy(link->link);
    mem_free(link);
}

static int link_run(struct mount_link *link, int rc, bool (*continues)(void *argument),
                    void *argument)
{
    client_http_program_set(link->link, link->database ? link->database->writing_thread : 0);
    rc = client_http_run_while(link->link, rc, continues, argument);
    if (rc)
        return rc;
    link->fs->outage.began_ns = 0;
    fs_identity_store(link->fs);
    const enum client_access access = client_http_access(link->link);
    if (link->database && access != CLIENT_ACCESS_UNKNOWN)
        link->database->is_read_only = access == CLIENT_ACCESS_READ;
    return 0;
}

static struct fs_database *database_of(const struct fs_host *h, const char *name)
{
    struct fs_database *d = fs_database_known(h->fs, name);

    ASSERT(d); /* a replica is opened only through its node */
    return d;
}

static int cache_store(void *ctx, const char *database, enum mount_kind kind,
                       const struct mount_store *parts, size_t count)
{
    return fs_cache_store(database_of(ctx, database), kind, parts, count);
}

static int cache_load(void *ctx, const char *database, const struct mount_load *parts, size_t count,
                      uint8_t *dst, const struct mount_store *word)
{
    return fs_cache_load(database_of(ctx, database), parts, count, dst, word);
}

static int cache_drop(void *ctx, const char *database)
{
    return fs_cache_drop(database_of(ctx, database));
}

static void cache_close(void *ctx, const char *database)
{
    struct fs_database *d = fs_database_known(((struct fs_host *)ctx)->fs, database);

    if (d) /* mount_forget also closes the replicas of earlier mounts */
        fs_cache_close(d);
}

/* Returns true if the process that has the write lock has used a processor since the last call. */
static bool writer_has_run(struct fs_database *d)
{
    const pid_t process = d->granted_process;
    const uint64_t former_ns = d->writer_cpu_ns;
    struct timespec used;
    clockid_t clock;

    if (process == 0 || clock_getcpuclockid(process, &clock) || clock_gettime(clock, &used))
        return false;
    d->writer_cpu_ns = (uint64_t)used.tv_sec * ENV_S_NS + (uint64_t)used.tv_nsec;
    return d->writer_cpu_ns != former_ns;
}

void fs_host_report(void *ctx, struct wire_host *host, struct wire_host_work *work)
{
    struct fs *fs = ctx;
    struct wire_host_work writing;

    (void)text_copy(host->directory, sizeof(host->directory), slice_str(fs->path));
    mount_report(fs->mount, host, &writing);
    for (uint32_t i = 0; i < writing.count; i++) {
        struct fs_database *d = fs_database_known(fs, writing.databases[i]);
        if (d && writer_has_run(d))
            memcpy(work->databases[work->count++], d->name, sizeof(d->name));
    }
}

/* A backup opens each database once. Their replicas must leave descriptors for the programs. */
static uint64_t replicas_kept_max(void)
{
    enum { DESCRIPTORS_PER_REPLICA = 16 };
    struct rlimit files;

    return getrlimit(RLIMIT_NOFILE, &files) ? 0 : files.rlim_cur / DESCRIPTORS_PER_REPLICA;
}

int fs_host_create(struct fs *fs, const char *directory, struct err_text *why)
{
    struct fs_host *h = fs->host = mem_must_alloc(sizeof(*h));
    pthread_condattr_t monotonic;

    h->fs = fs;
    pthread_mutex_init(&h->mutex, NULL);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    for (size_t i = 0; i < CONDITION_COUNT; i++)
        pthread_cond_init(&h->conditions[i], &monotonic);
    pthread_condattr_destroy(&monotonic);
    fs->mount = mount_create(&(struct mount_config){
        .env = fs->env,
        .host = {.ctx = h,
                 .lock = host_lock,
                 .unlock = host_unlock,
                 .wait = host_wait,
                 .wake = host_wake,
                 .spawn = host_spawn,
                 .caller_is_killed = fs_caller_is_killed,
                 .link_create = link_create,
                 .link_destroy = link_destroy,
                 .link_run = link_run,
                 .cache_store = cache_store,
                 .cache_load = cache_load,
                 .cache_drop = cache_drop,
                 .cache_close = cache_close},
        .directory = directory,
        .staleness_ns = fs->options.staleness_ns,
        .holder_reads_locally = fs->options.holder_reads_locally,
        .timeout_ns = (uint64_t)fs->options.timeout_ns,
        .idle_ns = IDLE_S * ENV_S_NS,
        .kept_max = replicas_kept_max(),
        .checkpoint_frames = CHECKPOINT_FRAMES,
    });
    return fs->mount ? 0 : err_set(why, ERR_NOMEM, "out of memory");
}

void fs_host_destroy(struct fs *fs)
{
    if (fs->mount)
        mount_destroy(fs->mount);
    mem_free(fs->host);
}
