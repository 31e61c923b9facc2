/* fs_guards.c — keeps SQLite from using a WAL or journal in the covered directory.
 *
 * After a lazy unmount, a program still has its main file open, but the paths of the other files
 * lead to the covered directory. SQLite would commit to a local WAL there. So each of these paths
 * has a guard: an empty directory, which SQLite can neither write nor unlink. */
#include "fs_int.h"

const char *const fs_endings[FS_KINDS] = {
    [MOUNT_MAIN] = "", [MOUNT_WAL] = "-wal", [MOUNT_SHM] = "-shm", [MOUNT_JOURNAL] = "-journal"};

enum { GUARD_PATH_BYTES = PATH_MAX + 16 };

static void guard_path(const struct fs *fs, const char *name, enum mount_kind kind,
                       char path[GUARD_PATH_BYTES])
{
    fs_options_path(&fs->options, name, path);
    (void)stpcpy(path + strlen(path), fs_endings[kind]);
}

/* It replaces a file, because no WAL or journal belongs to a placeholder. */
static int guard_create(int top, const char *path)
{
    struct stat st;
    const bool exists = fstatat(top, path, &st, AT_SYMLINK_NOFOLLOW) == 0;

    if (exists && S_ISDIR(st.st_mode))
        return 0;
    /* Another thread may do the same. */
    if (exists && unlinkat(top, path, 0) && errno != ENOENT && errno != EISDIR)
        return errno;
    if (mkdirat(top, path, 0700) == 0 || errno == EEXIST)
        return 0;
    return errno == EROFS ? 0 : errno; /* SQLite cannot create the file either */
}

int fs_guards_create(struct fs *fs, const char *name)
{
    char path[GUARD_PATH_BYTES];

    for (enum mount_kind kind = MOUNT_WAL; kind <= MOUNT_JOURNAL; kind++) {
        guard_path(fs, name, kind, path);
        const int error = guard_create(fs->root.pinned, path);
        if (error)
            return fs_refuse(fs, error == ENOSPC ? ENOSPC : EIO,
                             "%s: cannot reserve this name in the covered directory: %s", path,
                             strerror(error));
    }
    return 0;
}

void fs_guards_remove(struct fs *fs, const char *name)
{
    char path[GUARD_PATH_BYTES];

    for (enum mount_kind kind = MOUNT_WAL; kind <= MOUNT_JOURNAL; kind++) {
        guard_path(fs, name, kind, path);
        (void)unlinkat(fs->root.pinned, path, AT_REMOVEDIR);
    }
}
