/* fs_journal.c — lets a COMMIT with journal_mode=DELETE wait without blocking its directory.
 *
 * That COMMIT is an unlink(2), during which the kernel locks the directory. If the cluster is slow, the
 * call returns ESTALE while the commit continues. The kernel then unlocks the directory, and repeats
 * the system call once. It first needs the permissions of the directory, and that request waits:
 *
 *   UNLINK: ESTALE ─► GETATTR: waits for the commit ─► LOOKUP ─► UNLINK: the result of the commit
 *
 * No step reports success before the cluster has. Without the GETATTR, the second UNLINK waits. Without
 * the second UNLINK, the program gets an I/O error, which means that the outcome is unknown.
 *
 * The requests of threads outside of the mount's PID namespace cannot be told apart. Their COMMIT waits
 * in the close(2) before the unlink(2) instead, if they have synced the main file (mount_sync). */
#include "fs_int.h"

enum {
    BLOCKING_MS = 20,
    RESULT_KEPT_MS = 5000, /* a program that was killed does not ask again */
    POLL_MS = 1000,
};

struct fs_removal { /* under fs->mutex; its thread frees it */
    struct fs_removal *next;
    struct fs_database *database;
    struct fs_node *directory; /* with a reference */
    pid_t caller;              /* 0: it has got the result */
    pthread_cond_t changed;
    unsigned waiters;
    bool is_slow, is_done;
    int error;
};

static struct fs_removal *removal_find(const struct fs *fs, pid_t thread)
{
    struct fs_removal *r = thread ? fs->removals : NULL;

    while (r && r->caller != thread)
        r = r->next;
    return r;
}

/* Returns false if the time has passed without a change. */
static bool change_await(struct fs_removal *r, uint64_t ms)
{
    const uint64_t end_ns = client_http_now_ns() + ms * ENV_MS_NS;
    const struct timespec end = {(time_t)(end_ns / ENV_S_NS), (long)(end_ns % ENV_S_NS)};

    return pthread_cond_timedwait(&r->changed, &r->database->fs->mutex, &end) == 0;
}

/* r stays valid until the caller releases the mutex. briefly: at most for BLOCKING_MS. */
static void commit_await(struct fs_removal *r, bool briefly)
{
    r->waiters++;
    if (briefly && !r->is_done)
        (void)change_await(r, BLOCKING_MS);
    while (!briefly && !r->is_done)
        (void)change_await(r, POLL_MS);
    r->waiters--;
    pthread_cond_broadcast(&r->changed);
}

static void removal_run(void *removal)
{
    struct fs_removal *r = removal;
    struct fs *fs = r->database->fs;
    const int rc = mount_remove(fs->mount, r->database->name, MOUNT_JOURNAL);

    pthread_mutex_lock(&fs->mutex);
    r->error = fs_errno_of(rc);
    r->is_done = true;
    pthread_cond_broadcast(&r->changed);
    for (bool is_awaited = true; r->waiters > 0 || (r->caller && is_awaited);)
        is_awaited = change_await(r, RESULT_KEPT_MS);
    struct fs_removal **at = &fs->removals;
    while (*at != r)
        at = &(*at)->next;
    *at = r->next;
    pthread_mutex_unlock(&fs->mutex);
    r->directory->slow_commits -= r->is_slow;
    fs_node_forget(fs, r->directory, 1);
    pthread_cond_destroy(&r->changed);
    mem_free(r);
    pthread_mutex_lock(&fs->mutex);
    fs->changes--;
    fs->worker_count--;
    pthread_mutex_unlock(&fs->mutex);
}

/* With the mutex. The thread counts as a worker, so that the end of the mount waits for it. Returns
 * NULL if it cannot be started. */
static struct fs_removal *removal_start(struct fs_database *d, struct fs_node *directory,
                                        pid_t thread)
{
    struct fs *fs = d->fs;
    struct fs_removal *r = mem_must_alloc(sizeof(*r));
    pthread_condattr_t monotonic;

    *r = (struct fs_removal){
        .next = fs->removals, .database = d, .directory = directory, .caller = thread};
    if (!fs_thread_start(removal_run, r)) {
        mem_free(r);
        return NULL;
    }
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&r->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    fs->changes++;
    fs->worker_count++;
    fs->removals = r;
    return r;
}

/* Returns false unless this is the second UNLINK. */
static bool result_take(struct fs_database *d, pid_t thread, int *error)
{
    pthread_mutex_lock(&d->fs->mutex);
    struct fs_removal *r = removal_find(d->fs, thread);
    const bool is_repeated = r && r->database == d;
    if (is_repeated) {
        commit_await(r, false);
        *error = r->error;
    }
    if (r)
        r->caller = 0;
    pthread_mutex_unlock(&d->fs->mutex);
    return is_repeated;
}

int fs_journal_remove(struct fs_database *d, struct fs_node *directory, pid_t thread)
{
    struct fs *fs = d->fs;
    int error = ESTALE;

    if (result_take(d, thread, &error))
        return error;
    fs_node_hold(fs, directory);
    pthread_mutex_lock(&fs->mutex);
    struct fs_removal *r = thread ? removal_start(d, directory, thread) : NULL;
    if (!r) {
        pthread_mutex_unlock(&fs->mutex);
        fs_node_forget(fs, directory, 1);
        return fs_errno_of(mount_remove(fs->mount, d->name, MOUNT_JOURNAL));
    }
    commit_await(r, true);
    if (r->is_done) {
        error = r->error;
        r->caller = 0;
    } else {
        r->is_slow = true;
        directory->slow_commits++;
    }
    pthread_mutex_unlock(&fs->mutex);
    /* With a negative offset this concerns only attributes, so it waits for no page. */
    if (error == ESTALE)
        (void)libfuse.lowlevel_notify_inval_inode(
            fs->session, directory == &fs->root ? FUSE_ROOT_ID : (uintptr_t)directory, -1, 0);
    return error;
}

void fs_journal_forget(struct fs *fs, pid_t thread)
{
    pthread_mutex_lock(&fs->mutex);
    struct fs_removal *r = removal_find(fs, thread);
    if (r)
        r->caller = 0;
    pthread_mutex_unlock(&fs->mutex);
}

bool fs_journal_is_being_removed(struct fs_database *d, pid_t thread)
{
    pthread_mutex_lock(&d->fs->mutex);
    const struct fs_removal *r = removal_find(d->fs, thread);
    const bool found = r && r->database == d;
    pthread_mutex_unlock(&d->fs->mutex);
    return found;
}

void fs_journal_await(struct fs *fs, const struct fs_node *directory, pid_t thread)
{
    if (directory->slow_commits == 0)
        return;
    pthread_mutex_lock(&fs->mutex);
    struct fs_removal *r = removal_find(fs, thread);
    if (r)
        commit_await(r, false);
    pthread_mutex_unlock(&fs->mutex);
}
