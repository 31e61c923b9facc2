/* fs_handle.c — opens and closes files, and chooses how the kernel caches them. */
#include "fs_int.h"

static bool open_continues(void *req)
{
    return !req || !libfuse.req_interrupted(req);
}

/* Counts a new handle of a program, and makes sure that the database has its guards and the lock of
 * its placeholder. After an error the handle is not counted. */
static int program_admit(const struct fs_handle *h)
{
    const struct fs_node *n = h->node;
    struct fs_database *d = n->database;
    const bool is_main = n->kind == MOUNT_MAIN;

    ASSERT(d);
    if (is_main)
        pthread_mutex_lock(&d->change_mutex);
    d->handle_count++;
    if (is_main)
        pthread_mutex_unlock(&d->change_mutex);
    /* Only the open of the main file waits for the lock. A program that opens only a companion
     * holds the conflicting lock itself. */
    int error = fs_node_is_stale(n) ? ESTALE : fs_guards_lock(d, is_main);
    /* A reader changes nothing before its first lock: tar fails if the directory changes, and rsync opens a file before it copies the WAL. */
    if (!error && (!is_main || (h->flags & O_ACCMODE) != O_RDONLY)) {
        fs_database_settle(d);
        error = fs_guards_create(n);
    }
    if (error)
        fs_guards_release(d);
    return error;
}

/* Returns what the handle adds to unopened_wals. SQLite opens a WAL for writing if it can. */
static int unopened_wals_of(const struct fs_handle *h)
{
    if (h->of_cache)
        return 0;
    if (h->node->kind == MOUNT_MAIN)
        return 1;
    return h->node->kind == MOUNT_WAL && (h->flags & O_ACCMODE) == O_RDWR ? -1 : 0;
}

/* Opens the file of the replica, and sets h->file. req: NULL if a signal shall not end the wait. */
static int file_attach(struct fs_handle *h, fuse_req_t req)
{
    struct fs_database *d = h->node->database;
    struct mount_file *f = NULL, *none = NULL;
    const int error = h->of_cache ? 0 : program_admit(h);

    if (error)
        return error;
    const unsigned flags = h->of_cache ? MOUNT_OPEN_CACHE : 0;
    int rc;
    if (h->node->kind == MOUNT_MAIN && fs_node_is_stale(h->node))
        rc = ERR_STALE;
    else
        rc = mount_open(d->fs->mount, d->name, h->node->kind, flags, open_continues, req, &f);
    if (rc == 0) {
        if (atomic_compare_exchange_strong(&h->file, &none, f)) {
            d->unopened_wals += unopened_wals_of(h);
            return 0;
        }
        mount_close(f); /* another thread was first */
    }
    if (!h->of_cache)
        fs_guards_release(d);
    if (rc == ERR_STALE || (rc == ERR_NO_DATABASE && !h->of_cache && fs_database_dropped(d)))
        return ESTALE; /* the kernel looks the name up again */
    return rc == ERR_CANCELED && !d->fs->stopping ? EINTR : fs_errno_of(rc);
}

static int database_open(fuse_req_t req, struct fs_handle *h, struct fuse_file_info *fi)
{
    struct fs_database *d = h->node->database;
    const enum mount_kind kind = h->node->kind;
    const bool is_cached = kind == MOUNT_MAIN || kind == MOUNT_SHM;
    const int access = fi->flags & O_ACCMODE;
    /* Programs open the main file in this way to make sure that it exists. A write is refused. */
    const bool may_append = kind == MOUNT_MAIN && access == O_WRONLY;

    h->of_cache = fs_cache_is_caller(d->fs, libfuse.req_ctx(req)->pid);
    if (!h->of_cache && fs_node_awaits_copy(h->node))
        return ESTALE;
    if (!h->of_cache && access != O_RDONLY)
        fs_database_settle(d); /* also if it is refused: the WAL of another file may follow */
    if (fi->flags & O_TRUNC && kind == MOUNT_MAIN) {
        const int error = fs_database_vacate(d);
        return error ? error : ESTALE; /* the kernel looks the name up again */
    }
    if (fi->flags & O_TRUNC || (fi->flags & O_APPEND && !may_append) ||
        (kind == MOUNT_SHM && fi->flags & O_WRONLY))
        return fs_refuse(d->fs, EPERM,
                         "%s: the files of a database cannot be overwritten or appended to; to "
                         "replace its content, use .restore in the shell",
                         d->name);
    if (h->of_cache && access == O_RDONLY) { /* fs_cache_drop */
        ASSERT(kind == MOUNT_MAIN);
        fi->keep_cache = false;
        return 0;
    }
    if (!h->of_cache && is_cached)
        fs_paths_watch(h, libfuse.req_ctx(req)->pid);
    const int error = file_attach(h, req);
    if (error)
        return error;
    /* SQLite then opens the file read-only, and a write fails at once with SQLITE_READONLY. */
    if (!h->of_cache && kind == MOUNT_MAIN && access != O_RDONLY && d->is_read_only)
        return fs_refuse(d->fs, EACCES,
                         "%s: it can only be read, because the user of the cluster lacks the "
                         "permission `execute`",
                         d->name);
    /* SQLite does not use O_WRONLY, so those writes will be refused. */
    fi->direct_io = !is_cached || access == O_WRONLY;
    fi->keep_cache &= mount_keeps_cache(h->file);
    return fs_current_open(h);
}

int fs_handle_open(fuse_req_t req, struct fs_node *n, int fd, struct fuse_file_info *fi)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct fs_handle *h = mem_must_alloc(sizeof(*h));
    int error = 0;

    *h = (struct fs_handle){.node = n,
                            .fd = fd,
                            .flags = fi->flags,
                            .opener = libfuse.req_ctx(req)->pid,
                            .watch = {.mutex = PTHREAD_MUTEX_INITIALIZER, .table_fd = -1}};
    fs_node_hold(fs, n);
    pthread_mutex_lock(&fs->mutex);
    list_push_back(&fs->handles, &h->link);
    pthread_mutex_unlock(&fs->mutex);
    fi->fh = (uintptr_t)h;
    fi->keep_cache = !n->cache_is_suspect; /* all changes of a local file go through the mount */
    if (n->database)
        error = database_open(req, h, fi);
    else if (fd < 0) /* the kernel implements O_APPEND and O_SYNC */
        error = fs_errno_if((h->fd = fs_node_open(fs, n, fi->flags & (O_ACCMODE | O_TRUNC))) < 0);
    if (!error && !n->database && fi->flags & O_TRUNC)
        fs_copy_resized(n, 0, 0);
    if (!error && h->fd >= 0 && h->watch.table_fd < 0)
        fs_paths_note_local(fs, h);
    h->is_plain_writer = !h->of_cache && (fi->flags & O_ACCMODE) != O_RDONLY;
    h->found_empty = h->is_plain_writer && h->fd >= 0 && lseek(h->fd, 0, SEEK_END) == 0;
    n->plain_writers += h->is_plain_writer;
    if (error)
        fs_handle_close(fs, h);
    return error;
}

int fs_handle_file(struct fs_handle *h, struct mount_file **out)
{
    const int error = h->node->database && !h->file ? file_attach(h, NULL) : 0;

    *out = h->file;
    return error;
}

void fs_handle_uncount(struct fs_handle *h)
{
    if (!atomic_exchange(&h->is_plain_writer, false))
        return;
    ASSERT(h->node->plain_writers > 0);
    h->node->plain_writers--;
}

void fs_handle_close(struct fs *fs, struct fs_handle *h)
{
    fs_handle_uncount(h);
    pthread_mutex_lock(&fs->mutex);
    list_remove(&h->link);
    pthread_mutex_unlock(&fs->mutex);
    if (h->file) {
        ASSERT(h->node->database);
        h->node->database->unopened_wals -= unopened_wals_of(h);
        mount_close(h->file);
        if (!h->of_cache)
            fs_guards_release(h->node->database);
    }
    if (h->fd >= 0)
        (void)close(h->fd);
    if (h->watch.table_fd >= 0)
        (void)close(h->watch.table_fd);
    fs_node_forget(fs, h->node, 1);
    mem_free(h);
}
