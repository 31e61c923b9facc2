/* fs_locks.c — the locks of fcntl(2). Those of a database go to rq/mount_replica.h. For a local file, each
 * owner gets an open file description, so the kernel keeps its ranges. flock(2) does not get here.
 *
 * An owner is a process, whose locks end when it closes any descriptor (flush), or an open file
 * description, whose locks end with it (release). FUSE does not tell which. But a process has
 * always flushed before the release, so the owners that are left then are of the second kind. */
#include "fs_int.h"

/* Each waiting lock has a thread. Others must remain for the unlock, and for signals. */
enum { RETRY_MS = 5, WAITERS_MAX = 256 };
enum { WRITE_LOCK_AT = 120, INDEX_IN_USE_AT = 128 }; /* in SHM (walformat.html §2.3) */
enum { PENDING_LOCK_AT = FS_SQLITE_LOCKS_AT, SHARED_LOCKS_AT = FS_SQLITE_LOCKS_AT + 2 };

struct locker {
    struct list link;
    uint64_t owner;
    struct fs_handle *handle; /* of its first lock */
    int fd;                   /* for a local file; else -1 */
};

/* With the mutex. Finds one by its handle, or if that is NULL by its owner. */
static struct locker *locker_find(struct fs_node *n, const struct fs_handle *h, uint64_t owner)
{
    for (struct list *l = n->lockers.next; l != &n->lockers; l = l->next) {
        struct locker *k = LIST_ENTRY(l, struct locker, link);
        if (h ? k->handle == h : k->owner == owner)
            return k;
    }
    return NULL;
}

/* Records the owner. For a local file it also runs the command of fcntl(2). */
static int locker_use(struct fs *fs, const struct fuse_file_info *fi, int command,
                      struct flock *local)
{
    struct fs_handle *h = fs_handle_of(fi);

    pthread_mutex_lock(&fs->mutex);
    struct locker *k = locker_find(h->node, NULL, fi->lock_owner);
    if (!k && (k = mem_alloc(sizeof(*k)))) {
        *k = (struct locker){.owner = fi->lock_owner, .handle = h, .fd = -1};
        list_push_back(&h->node->lockers, &k->link);
    }
    int error = k ? 0 : ENOLCK;
    if (k && local) {
        if (k->fd < 0 && (k->fd = open(fs_fd_path(h->fd).text, O_RDWR | O_CLOEXEC)) < 0)
            k->fd = open(fs_fd_path(h->fd).text, O_RDONLY | O_CLOEXEC);
        local->l_pid = 0;
        error = k->fd < 0 ? ENOLCK : fs_errno_if(fcntl(k->fd, command, local));
    }
    pthread_mutex_unlock(&fs->mutex);
    return error;
}

/* Removes one locker of this handle from the list. Returns NULL if there is none. */
static struct locker *locker_take(struct fs *fs, const struct fs_handle *h)
{
    pthread_mutex_lock(&fs->mutex);
    struct locker *k = locker_find(h->node, h, 0);
    if (k)
        list_remove(&k->link);
    pthread_mutex_unlock(&fs->mutex);
    return k;
}

/* Closing the descriptor releases the locks of a local file. */
static void locker_free(struct locker *k)
{
    if (k->fd >= 0)
        (void)close(k->fd);
    mem_free(k);
}

static void file_flush(struct fs *fs, struct mount_file *f, uint64_t owner)
{
    fs->changes++; /* it can be a COMMIT */
    mount_flush(f, owner);
    fs->changes--;
}

void fs_locks_release(struct fs *fs, struct fs_handle *h)
{
    for (struct locker *k; (k = locker_take(fs, h));) {
        if (h->file)
            file_flush(fs, h->file, k->owner);
        locker_free(k);
    }
}

static enum env_file_lock kind_of(const struct flock *range)
{
    switch (range->l_type) {
    case F_UNLCK:
        return ENV_UNLOCKED;
    case F_RDLCK:
        return ENV_LOCKED_SHARED;
    default:
        return ENV_LOCKED_EXCLUSIVE;
    }
}

static uint64_t last_byte_of(const struct flock *range)
{
    return range->l_len ? (uint64_t)range->l_start + (uint64_t)range->l_len - 1 : INT64_MAX;
}

/* Returns true if the owner has locked the main file, and opens the WAL index for the first time. */
static bool index_follows_main(struct fs_database *d, struct fs_handle *h, uint64_t owner)
{
    pthread_mutex_lock(&d->fs->mutex);
    struct fs_node *main = d->main;
    const struct locker *of_index = locker_find(h->node, NULL, owner);
    const bool follows = main && locker_find(main, NULL, owner) && !of_index;
    pthread_mutex_unlock(&d->fs->mutex);
    return follows;
}

/* Checks that the connection which asks for this lock will see only the files of the mount. */
static int connection_check(fuse_req_t req, const struct fuse_file_info *fi,
                            const struct flock *range)
{
    struct fs_handle *h = fs_handle_of(fi);
    struct fs_node *n = h->node;
    const pid_t thread = libfuse.req_ctx(req)->pid;

    ASSERT(n->database);
    if (n->kind == MOUNT_MAIN && n->cache_is_suspect) {
        if (fs_cache_drop(n->database))
            return fs_refuse(n->database->fs, EIO, "%s: the kernel's cache could not be dropped",
                             n->database->name);
        n->cache_is_suspect = false;
    }
    if (n->kind == MOUNT_MAIN || range->l_start == WRITE_LOCK_AT)
        return fs_paths_check_wal(h, thread);
    if (range->l_start == INDEX_IN_USE_AT && !index_follows_main(n->database, h, fi->lock_owner))
        return fs_paths_check_main(n->database, thread);
    return 0;
}

/* Locks a file of a database for this thread, and notes who writes. */
static int database_lock(struct fs_database *d, struct mount_file *f,
                         const struct fuse_file_info *fi, const struct flock *range, pid_t thread,
                         bool of_sqlite)
{
    const bool writes = range->l_type == F_WRLCK && (of_sqlite || range->l_start == WRITE_LOCK_AT);

    if (writes)
        d->writing_thread = thread;
    fs_caller_set(thread);
    const int rc = mount_lock(f, fi->lock_owner, kind_of(range), (uint64_t)range->l_start,
                              last_byte_of(range));
    /* Each connection that closes gets SQLite's PENDING lock, also beside a writer. */
    const bool is_granted = rc == 0 && writes && range->l_start != FS_SQLITE_LOCKS_AT;
    /* The thread can end before its transaction does. Finding its process reads a file. */
    if (is_granted && atomic_exchange(&d->granted_thread, thread) != thread)
        d->granted_process = client_http_process_of(thread);
    return fs_errno_of(rc);
}

/* One attempt to change a lock; EAGAIN means a conflict. The first lock of SQLite on a new local
 * file makes that file a database. */
static int lock_try(fuse_req_t req, const struct fuse_file_info *fi, struct flock *range)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct fs_handle *h = fs_handle_of(fi);
    const bool of_sqlite = range->l_type != F_UNLCK && range->l_start >= FS_SQLITE_LOCKS_AT &&
                           last_byte_of(range) < FS_SQLITE_LOCKS_AT + FS_SQLITE_LOCKS_BYTES;
    struct mount_file *f = NULL;
    int error =
        of_sqlite && !h->node->database ? fs_import_at_lock(fs, h, libfuse.req_ctx(req)) : 0;

    error = error ? error : fs_handle_file(h, &f);
    if (!error && f && of_sqlite) { /* the open may not have done these */
        fs_database_settle(h->node->database);
        error = fs_guards_create(h->node);
    }
    if (!error && f && range->l_type != F_UNLCK)
        error = connection_check(req, fi, range);
    if (!error)
        error = locker_use(fs, fi, F_OFD_SETLK, f ? NULL : range);
    if (!error && of_sqlite)
        h->has_locked = true;
    if (error || !f)
        return error;
    if (of_sqlite)
        fs_handle_uncount(h);
    return database_lock(h->node->database, f, fi, range, libfuse.req_ctx(req)->pid, of_sqlite);
}

static int lock_await(fuse_req_t req, const struct fuse_file_info *fi, struct flock *range)
{
    struct fs *fs = libfuse.req_userdata(req);
    int error = EAGAIN;

    if (++fs->lock_waiters > WAITERS_MAX)
        error = fs_refuse(fs, ENOLCK, "at most %d calls can wait for locks", WAITERS_MAX);
    while (error == EAGAIN) {
        fs_sleep(RETRY_MS);
        if (fs->stopping)
            error = EIO;
        else if (libfuse.req_interrupted(req))
            error = EINTR;
        else
            error = lock_try(req, fi, range);
    }
    fs->lock_waiters--;
    return error;
}

/* With a rollback journal, SQLite asks for its EXCLUSIVE lock in the middle of a statement that
 * outgrows the cache. It rolls back after an I/O error, but after EPERM the program could commit the
 * half-finished statement. */
static bool is_for_exclusive_lock(const struct flock *range)
{
    return range->l_type == F_WRLCK &&
           (range->l_start == PENDING_LOCK_AT || range->l_start == SHARED_LOCKS_AT);
}

static void on_setlk(fuse_req_t req, fuse_ino_t number, struct fuse_file_info *fi,
                     struct flock *range, int waits)
{
    int error = lock_try(req, fi, range);

    (void)number;
    if (error == EAGAIN && waits)
        error = lock_await(req, fi, range);
    if (error == EPERM && is_for_exclusive_lock(range))
        error = EIO;
    libfuse.reply_err(req, error);
}

static void on_getlk(fuse_req_t req, fuse_ino_t number, struct fuse_file_info *fi,
                     struct flock *range)
{
    static const short types[] = {
        [ENV_UNLOCKED] = F_UNLCK, [ENV_LOCKED_SHARED] = F_RDLCK, [ENV_LOCKED_EXCLUSIVE] = F_WRLCK};
    struct mount_file *f;
    int error = fs_handle_file(fs_handle_of(fi), &f);

    (void)number;
    if (f)
        range->l_type = types[mount_lock_test(f, fi->lock_owner, kind_of(range),
                                              (uint64_t)range->l_start, last_byte_of(range))];
    else if (!error)
        error = locker_use(libfuse.req_userdata(req), fi, F_OFD_GETLK, range);
    range->l_pid = 0;
    if (error)
        libfuse.reply_err(req, error);
    else
        libfuse.reply_lock(req, range);
}

/* Returns true if the owner was a locker. *ended: that locker if it was removed, or NULL. */
static bool locker_flush(struct fs *fs, const struct fs_handle *h, uint64_t owner,
                         struct locker **ended)
{
    pthread_mutex_lock(&fs->mutex);
    struct locker *k = locker_find(h->node, NULL, owner);
    const bool found = k != NULL;
    *ended = found && (k->fd >= 0 || k->handle == h) ? k : NULL;
    if (*ended)
        list_remove(&k->link);
    pthread_mutex_unlock(&fs->mutex);
    return found;
}

/* A process has closed a descriptor, which ends its locks of that file. For index_follows_main, it
 * stays a locker of a database until it closes the descriptor of its first lock. */
static void on_flush(fuse_req_t req, fuse_ino_t number, struct fuse_file_info *fi)
{
    struct fs_handle *h = fs_handle_of(fi);
    struct fs *fs = libfuse.req_userdata(req);
    struct locker *k;
    const bool is_locker = locker_flush(fs, h, fi->lock_owner, &k);
    struct mount_file *f = h->file;

    (void)number;
    if (h->node->kind == MOUNT_JOURNAL)
        fs_retry_forget(fs, libfuse.req_ctx(req)->pid);
    if (is_locker) /* the owner may have locked through another handle, after this one was opened */
        (void)fs_handle_file(h, &f);
    if (f)
        file_flush(fs, f, fi->lock_owner);
    if (k)
        locker_free(k);
    fs_current_flush(h);
    libfuse.reply_err(req, fs_copy_close(fs, h, libfuse.req_ctx(req)->pid, false));
}

void fs_locks_register(struct fuse_lowlevel_ops *ops)
{
    ops->getlk = on_getlk;
    ops->setlk = on_setlk;
    ops->flush = on_flush;
}
