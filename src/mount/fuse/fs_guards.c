/* fs_guards.c — keeps SQLite from combining files of the mount with those of the covered directory.
 * SQLite keeps the main file open, and opens the WAL or journal later, by its path.
 *
 * After a lazy unmount, that path leads to the covered directory, and commits would stay there. So
 * it has a guard: an empty directory, which SQLite can neither write nor unlink.
 *
 * A connection from before the mount has the placeholder as its main file, and would commit wrong
 * pages to the real WAL. So the placeholder is locked while any file of its database is open. */
#include "fs_int.h"

#include <sys/syscall.h>

enum { LOCK_TRIES = 100, LOCK_PAUSE_MS = 10 };

/* Returns the covered directory that has the placeholder, or -1. It follows no symbolic link.
 * file: becomes the name of the placeholder. */
static int parent_open(const struct fs *fs, const char *path, char file[PATH_MAX])
{
    int fd = fcntl(fs->root.pinned, F_DUPFD_CLOEXEC, 0);

    (void)text_copy(file, PATH_MAX, slice_str(path));
    for (char *slash; fd >= 0 && (slash = strchr(file, '/'));) {
        const int parent = fd;
        *slash = '\0';
        fd = openat(parent, file, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        (void)close(parent);
        memmove(file, slash + 1, strlen(slash + 1) + 1);
    }
    return fd;
}

/* ---- the directories ------------------------------------------------------------------------- */

/* No WAL or journal belongs to a placeholder. But any user of the cluster can choose the path of a
 * database, so a file with other content stays. */
static bool file_remove(int parent, const char *guard)
{
    static const uint8_t zeros[8]; /* of a journal that is not hot */
    uint8_t start[sizeof(zeros)] = {0};
    char base[PATH_MAX];
    const int fd = fs_content_open(parent, guard);
    const bool was_read = fd >= 0 && pread(fd, start, sizeof(start), 0) >= 0;

    fs_close(fd);
    (void)text_copy(base, sizeof(base), slice_str(guard));
    const bool is_of_sqlite =
        memcmp(start, zeros, sizeof(zeros)) == 0 ||
        fs_content_has_magic(slice_of(start, sizeof(start)), fs_ending_cut(base));
    return was_read && is_of_sqlite && unlinkat(parent, guard, 0) == 0;
}

static bool guard_create(int parent, const char *guard)
{
    char aside[PATH_MAX + 32];
    struct stat st;

    (void)snprintf(aside, sizeof(aside), "%s.local", guard);
    if (fstatat(parent, guard, &st, AT_SYMLINK_NOFOLLOW) == 0 && !S_ISDIR(st.st_mode) &&
        !file_remove(parent, guard) &&
        syscall(SYS_renameat2, parent, guard, parent, aside, FS_RENAME_NOREPLACE))
        return false;
    return mkdirat(parent, guard, 0700) == 0 || errno == EEXIST;
}

static bool guard_remove(int parent, const char *guard)
{
    return unlinkat(parent, guard, AT_REMOVEDIR) == 0;
}

/* Returns true if the change has succeeded for each guard. */
static bool guards_change(const struct fs *fs, const char *path,
                          bool (*change)(int parent, const char *guard))
{
    char file[PATH_MAX], guard[PATH_MAX + 16];
    const int parent = parent_open(fs, path, file);
    bool all = true;

    if (parent < 0)
        return false;
    for (enum mount_kind kind = MOUNT_WAL; kind <= MOUNT_JOURNAL; kind++) {
        (void)snprintf(guard, sizeof(guard), "%s%s", file, fs_endings[kind]);
        all &= change(parent, guard);
    }
    (void)close(parent);
    return all;
}

int fs_guards_create(const struct fs_node *n)
{
    struct fs_database *d = n->database;

    if (!d->guarded && guards_change(d->fs, d->path, guard_create)) {
        d->guarded = true;
        /* Otherwise the time of the directory would seem to change later, which tar reports. */
        pthread_mutex_lock(&d->fs->tree_mutex);
        const struct fs_node *parent = n->parent;
        pthread_mutex_unlock(&d->fs->tree_mutex);
        fs_tree_attributes_expire(d->fs, parent);
    }
    /* A full or read-only disk must not stop the programs. */
    if (d->guarded || !fs_session_is_unmounted(d->fs))
        return 0;
    return fs_refuse(d->fs, EIO, "%s: the directory is no longer mounted", d->name);
}

void fs_guards_clear(const struct fs_database *d)
{
    (void)guards_change(d->fs, d->path, file_remove);
}

void fs_guards_remove(const struct fs *fs, const char *path)
{
    (void)guards_change(fs, path, guard_remove);
}

/* ---- the lock -------------------------------------------------------------------------------- */

/* Returns the covered file, or -1 with errno. */
static int main_open(const struct fs *fs, const char *path, int flags)
{
    char file[PATH_MAX];
    const int parent = parent_open(fs, path, file);

    if (parent < 0)
        return -1;
    const int fd = openat(parent, file, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    (void)close(parent);
    return fd;
}

/* Only the sole user of a file gets a write lease (fcntl(2)). Its signal must be harmless. */
bool fs_guards_is_open(const struct fs *fs, const char *path)
{
    const int fd = main_open(fs, path, O_RDONLY);

    if (fd < 0)
        return false;
    const bool is_open =
        fcntl(fd, F_SETSIG, SIGURG) == 0 && fcntl(fd, F_SETLEASE, F_WRLCK) && errno == EAGAIN;
    (void)close(fd);
    return is_open;
}

/* Takes all of SQLite's locks on the placeholder. Returns EAGAIN if a program uses that file. The
 * caller holds lock_mutex. */
static int placeholder_lock(struct fs_database *d)
{
    struct flock range = {
        .l_type = F_WRLCK, .l_start = FS_SQLITE_LOCKS_AT, .l_len = FS_SQLITE_LOCKS_BYTES};

    ASSERT(d->lock_fd < 0);
    const int fd = main_open(d->fs, d->path, O_WRONLY);
    const int error = fs_errno_if(fd < 0 || fcntl(fd, F_OFD_SETLK, &range));

    if (error && fd >= 0)
        (void)close(fd);
    d->lock_fd = error ? -1 : fd;
    if (error == EACCES) /* it may have been writable before */
        return fs_guards_is_open(d->fs, d->path) ? EAGAIN : 0;
    /* In these cases SQLite cannot write with that file either. */
    return error == EROFS || error == ENOLCK ? 0 : error;
}

int fs_guards_lock(struct fs_database *d, bool waits)
{
    ASSERT(d->handle_count > 0);
    for (int tries = waits ? LOCK_TRIES : 1;; fs_sleep(LOCK_PAUSE_MS)) {
        pthread_mutex_lock(&d->lock_mutex);
        const int error = d->lock_fd < 0 ? placeholder_lock(d) : 0;
        pthread_mutex_unlock(&d->lock_mutex);
        if (error != EAGAIN)
            return error;
        if (--tries == 0)
            return fs_refuse(d->fs, EPERM,
                             "%s: a program has opened this database before the mount started; "
                             "restart that program",
                             d->name);
    }
}

void fs_guards_release(struct fs_database *d)
{
    pthread_mutex_lock(&d->lock_mutex);
    ASSERT(d->handle_count > 0);
    if (--d->handle_count == 0 && d->lock_fd >= 0) {
        (void)close(d->lock_fd);
        d->lock_fd = -1;
    }
    pthread_mutex_unlock(&d->lock_mutex);
}

/* Refuses a journal for an empty local file at the path of a database. SQLite locks a new file
 * before it creates the journal, and if the mount had seen that lock, the file would be a
 * database. */
int fs_guards_check_new(struct fs *fs, const struct fs_place *p)
{
    char path[PATH_MAX];
    const char *file = path + strlen(p->path) - strlen(p->name);
    struct stat st;

    (void)text_copy(path, sizeof(path), slice_str(p->path));
    if (fs_ending_cut(path) != MOUNT_JOURNAL || !fs_options_is_declared(&fs->options, path) ||
        fstatat(p->fd, file, &st, AT_SYMLINK_NOFOLLOW) || st.st_size > 0)
        return 0;
    return fs_refuse(fs, EPERM,
                     "%s: would not be replicated, because its program has opened it before the "
                     "mount started, or uses no POSIX locks",
                     path);
}
