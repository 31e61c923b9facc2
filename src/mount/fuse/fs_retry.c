/* fs_retry.c — lets unlink(2) and rename(2) wait for the cluster without blocking their directory. They
 * are a COMMIT with journal_mode=DELETE, and the import of a temporary file.
 *
 * The kernel locks the directory during these calls. If the cluster is slow, the call returns ESTALE
 * while the change continues. The kernel then unlocks the directory, and repeats the system call once.
 * It first needs the permissions of the directory, and that request waits:
 *
 *   UNLINK: ESTALE ─► GETATTR: waits for the change ─► LOOKUP ─► UNLINK: the result of the change
 *
 * No step reports success before the cluster has. Without the GETATTR, the second UNLINK waits. Without
 * the second UNLINK, the program gets an error, and the outcome is unknown.
 *
 * The requests of threads outside of the mount's PID namespace cannot be told apart. Their rename(2)
 * blocks the directory until the cluster has answered. */
#include "fs_int.h"

enum {
    BLOCKING_MS = 20,
    RESULT_KEPT_MS = 5000, /* a program that was killed does not ask again */
    POLL_MS = 1000,
};

struct fs_retry { /* under fs->mutex; its thread frees it */
    struct fs_retry *next;
    struct fs *fs;
    struct fs_change change; /* its nodes have a reference */
    char path[PATH_MAX], new_path[PATH_MAX];
    pid_t caller; /* 0: it has got the result */
    pthread_cond_t changed;
    unsigned waiters;
    bool is_slow, is_done;
    int error;
};

static struct fs_retry *retry_find(const struct fs *fs, pid_t thread)
{
    struct fs_retry *r = thread ? fs->retries : NULL;

    while (r && r->caller != thread)
        r = r->next;
    return r;
}

/* Returns false if the time has passed without a signal. */
static bool signal_await(struct fs_retry *r, uint64_t ms)
{
    const uint64_t end_ns = client_http_now_ns() + ms * ENV_MS_NS;
    const struct timespec end = {(time_t)(end_ns / ENV_S_NS), (long)(end_ns % ENV_S_NS)};

    return pthread_cond_timedwait(&r->changed, &r->fs->mutex, &end) == 0;
}

/* r stays valid until the caller releases the mutex. briefly: at most for BLOCKING_MS. */
static void result_await(struct fs_retry *r, bool briefly)
{
    r->waiters++;
    if (briefly && !r->is_done)
        (void)signal_await(r, BLOCKING_MS);
    while (!briefly && !r->is_done)
        (void)signal_await(r, POLL_MS);
    r->waiters--;
    pthread_cond_broadcast(&r->changed);
}

static void nodes_hold(struct fs *fs, const struct fs_change *c)
{
    fs_node_hold(fs, c->directory);
    fs_node_hold(fs, c->node);
    if (c->replaced)
        fs_node_hold(fs, c->replaced);
}

static void nodes_forget(struct fs *fs, const struct fs_change *c)
{
    fs_node_forget(fs, c->directory, 1);
    fs_node_forget(fs, c->node, 1);
    fs_node_forget(fs, c->replaced, 1);
}

static void retry_run(void *retry)
{
    struct fs_retry *r = retry;
    struct fs *fs = r->fs;
    const int error = r->change.run(fs, &r->change);

    pthread_mutex_lock(&fs->mutex);
    r->error = error;
    r->is_done = true;
    pthread_cond_broadcast(&r->changed);
    for (bool is_awaited = true; r->waiters > 0 || (r->caller && is_awaited);)
        is_awaited = signal_await(r, RESULT_KEPT_MS);
    struct fs_retry **at = &fs->retries;
    while (*at != r)
        at = &(*at)->next;
    *at = r->next;
    pthread_mutex_unlock(&fs->mutex);
    r->change.directory->slow_changes -= r->is_slow;
    nodes_forget(fs, &r->change);
    pthread_cond_destroy(&r->changed);
    mem_free(r);
    pthread_mutex_lock(&fs->mutex);
    fs->changes--;
    fs->worker_count--;
    pthread_mutex_unlock(&fs->mutex);
}

/* With the mutex. The thread counts as a worker, so that the end of the mount waits for it. Returns
 * NULL if it cannot be started. */
static struct fs_retry *retry_start(struct fs *fs, const struct fs_change *c)
{
    struct fs_retry *r = mem_must_alloc(sizeof(*r));
    pthread_condattr_t monotonic;

    *r = (struct fs_retry){.next = fs->retries, .fs = fs, .change = *c, .caller = c->thread};
    (void)text_copy(r->path, sizeof(r->path), slice_str(c->path));
    (void)text_copy(r->new_path, sizeof(r->new_path), slice_str(c->new_path));
    r->change.path = r->path;
    r->change.new_path = r->new_path;
    if (!fs_thread_start(retry_run, r)) {
        mem_free(r);
        return NULL;
    }
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&r->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    fs->changes++;
    fs->worker_count++;
    fs->retries = r;
    return r;
}

bool fs_retry_result(struct fs *fs, pid_t thread, const char *path, int *error)
{
    pthread_mutex_lock(&fs->mutex);
    struct fs_retry *r = retry_find(fs, thread);
    const bool is_repeated = r && strcmp(r->path, path) == 0;
    if (is_repeated) {
        result_await(r, false);
        *error = r->error;
    }
    if (r)
        r->caller = 0;
    pthread_mutex_unlock(&fs->mutex);
    return is_repeated;
}

int fs_retry_run(struct fs *fs, const struct fs_change *change)
{
    struct fs_node *directory = change->directory;
    int error = ESTALE;

    nodes_hold(fs, change);
    pthread_mutex_lock(&fs->mutex);
    struct fs_retry *r = change->thread ? retry_start(fs, change) : NULL;
    if (!r) {
        pthread_mutex_unlock(&fs->mutex);
        nodes_forget(fs, change);
        return change->run(fs, change);
    }
    result_await(r, true);
    if (r->is_done) {
        error = r->error;
        r->caller = 0;
    } else {
        r->is_slow = true;
        directory->slow_changes++;
    }
    pthread_mutex_unlock(&fs->mutex);
    if (error == ESTALE)
        fs_tree_attributes_expire(fs, directory);
    return error;
}

void fs_retry_forget(struct fs *fs, pid_t thread)
{
    pthread_mutex_lock(&fs->mutex);
    struct fs_retry *r = retry_find(fs, thread);
    if (r)
        r->caller = 0;
    pthread_mutex_unlock(&fs->mutex);
}

bool fs_retry_lookup(struct fs *fs, pid_t thread, const char *path, struct fs_node **out,
                     struct stat *st)
{
    pthread_mutex_lock(&fs->tree_mutex);
    pthread_mutex_lock(&fs->mutex);
    const struct fs_retry *r = retry_find(fs, thread);
    const bool is_source = r && strcmp(r->path, path) == 0;
    const bool is_target = r && strcmp(r->new_path, path) == 0;
    *out = is_source ? r->change.node : NULL;
    if (is_source) {
        (*out)->references++;
        *st = r->change.facts;
    }
    pthread_mutex_unlock(&fs->mutex);
    pthread_mutex_unlock(&fs->tree_mutex);
    return is_source || is_target;
}

void fs_retry_await(struct fs *fs, const struct fs_node *directory, pid_t thread)
{
    if (directory->slow_changes == 0)
        return;
    pthread_mutex_lock(&fs->mutex);
    struct fs_retry *r = retry_find(fs, thread);
    if (r)
        result_await(r, false);
    pthread_mutex_unlock(&fs->mutex);
}
