/* fs_session.c — loads libfuse, mounts, and runs the threads that answer the kernel.
 *
 * A call can wait for another one, so a further thread starts whenever none is idle. The loop of
 * libfuse is not used: its interface and its limit of threads differ between versions. */
#include "fs_int.h"

#include <dlfcn.h>
#include <sys/mount.h>

enum { WORKERS_MAX = 4096, IDLE_WORKERS_MAX = 16, BACKGROUND_REQUESTS = 64 };

struct fs_libfuse libfuse;

struct worker {
    struct list link;
    pthread_t thread;
};

static bool function_load(void *library, const char *name, void *field)
{
    void *function = dlsym(library, name);

    memcpy(field, (const void *)&function, sizeof(function));
    return function != NULL;
}

int fs_session_load(struct err_text *why)
{
    void *library = dlopen("libfuse3.so.4", RTLD_NOW);

    library = library ? library : dlopen("libfuse3.so.3", RTLD_NOW);
#define LOAD(name) &&function_load(library, "fuse_" #name, (void *)&libfuse.name)
    if (library FS_LIBFUSE_FUNCTIONS(LOAD) LOAD(session_new))
        return 0;
    return err_set(why, ERR_NOT_SUPPORTED, "install the package fuse3: %s", dlerror());
}

static void on_init(void *ctx, struct fuse_conn_info *c)
{
    (void)ctx;
    /* The kernel keeps cached pages if a size changes, and clears set-user-ID bits itself. */
    c->want &= ~(unsigned)(FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_HANDLE_KILLPRIV);
    c->want |= FUSE_CAP_EXPLICIT_INVAL_DATA; /* libfuse ends the mount if the kernel lacks it */
    c->max_background = BACKGROUND_REQUESTS;
}

/* ---- threads --------------------------------------------------------------------------------- */

static void worker_run(void *argument);

static bool worker_start(struct fs *fs)
{
    pthread_mutex_lock(&fs->mutex);
    const bool started = fs->worker_count < WORKERS_MAX && fs_thread_start(worker_run, fs);
    fs->worker_count += started;
    fs->idle_workers += started;
    pthread_mutex_unlock(&fs->mutex);
    return started;
}

static void requests_serve(struct fs *fs)
{
    struct fuse_buf request[2] = {0}; /* the struct is larger in newer versions */

    while (!fs->ended) {
        const int got = libfuse.session_receive_buf(fs->session, request);
        if (got == -EINTR)
            continue;
        if (got <= 0) {
            fs->ended = true;
            (void)kill(getpid(), SIGCHLD);
            break;
        }
        if (--fs->idle_workers == 0 && !worker_start(fs))
            (void)fs_refuse(fs, 0, "cannot start a further thread; calls have to wait");
        libfuse.session_process_buf(fs->session, request);
        if (fs->idle_workers >= IDLE_WORKERS_MAX)
            break;
        fs->idle_workers++;
    }
    free(request->mem);
}

static void worker_run(void *argument)
{
    struct fs *fs = argument;
    struct worker self = {.thread = pthread_self()};

    pthread_mutex_lock(&fs->mutex);
    list_push_back(&fs->workers, &self.link);
    pthread_mutex_unlock(&fs->mutex);
    requests_serve(fs);
    pthread_mutex_lock(&fs->mutex);
    list_remove(&self.link);
    fs->worker_count--;
    pthread_mutex_unlock(&fs->mutex);
}

static void on_signal(int number)
{
    (void)number;
}

static void workers_stop(struct fs *fs)
{
    (void)sigaction(SIGURG, &(struct sigaction){.sa_handler = on_signal}, NULL);
    fs->ended = true;
    for (unsigned left = 1; left > 0; fs_sleep(1)) {
        pthread_mutex_lock(&fs->mutex);
        for (struct list *l = fs->workers.next; l != &fs->workers; l = l->next)
            (void)pthread_kill(LIST_ENTRY(l, struct worker, link)->thread,
                               SIGURG); /* ends read(2) */
        left = fs->worker_count;
        pthread_mutex_unlock(&fs->mutex);
    }
}

/* ---- the mount ------------------------------------------------------------------------------- */

int fs_session_start(struct fs *fs, struct fuse_lowlevel_ops *ops, struct err_text *why)
{
    char *words[] = {"rqlite", "-ofsname=rqlite,subtype=rqlite,default_permissions,noatime",
                     "-oallow_other"};
    struct fuse_args args = FUSE_ARGS_INIT(fs->options.allow_other ? 3 : 2, words);

    ops->init = on_init;
    /* The library may be older than its header. Later operations are not used. */
    fs->session =
        libfuse.session_new(&args, ops, offsetof(struct fuse_lowlevel_ops, readdirplus), fs);
    libfuse.opt_free_args(&args);
    if (!fs->session || libfuse.session_mount(fs->session, fs->path))
        return err_set(why, ERR_IO,
                       "cannot mount %s: that needs access to /dev/fuse, and either fusermount3 or "
                       "CAP_SYS_ADMIN",
                       fs->path);
    return worker_start(fs) ? 0 : err_set(why, ERR_NOMEM, "cannot start a thread");
}

static bool table_lacks(unsigned device)
{
    FILE *table = fopen("/proc/self/mountinfo", "re");
    char wanted[16], field[16] = "";

    if (!table)
        return false;
    (void)snprintf(wanted, sizeof(wanted), "0:%u", device);
    while (strcmp(field, wanted) != 0 && fscanf(table, "%*s %*s %15s%*[^\n]", field) == 1)
        continue;
    const bool lacks = feof(table);
    (void)fclose(table);
    return lacks;
}

/* The kernel does not tell, because the cache process still uses the file system. */
bool fs_session_is_unmounted(const struct fs *fs)
{
    for (int i = 0; i < 3; i++) /* before Linux 5.8, a read skips lines if the table changes */
        if (!fs->device || !table_lacks(fs->device))
            return false;
    return true;
}

bool fs_session_remove_ended(const char *path)
{
    struct statvfs st;

    while (statvfs(path, &st) && (errno == ENOTCONN || errno == ECONNABORTED))
        if (umount2(path, MNT_DETACH) &&
            !fs_command_run((const char *[]){"fusermount3", "-uz", "--", path, NULL}))
            return false;
    return true;
}

/* The session stays allocated until the process exits, because fuse_session_destroy would leak the
 * interrupts that it has queued (tests/upstream/libfuse_late_interrupt.sh). */
void fs_session_stop(struct fs *fs)
{
    if (!fs->session)
        return;
    workers_stop(fs);
    /* This ends the connection. libfuse would unmount whatever has that path now. */
    (void)close(libfuse.session_fd(fs->session));
    if (!fs_session_remove_ended(fs->path))
        env_warn(fs->env, "mount", "cannot unmount %s; remove it with umount", fs->path);
}
