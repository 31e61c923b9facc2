/* fs_destination.c — tells by a path what happens to a SQLite file that gets it
 * (internals/mount.md, "The directory"). */
#include "fs_int.h"

/* A database that was removed declares its path too, because tools replace a file in two steps. */
static bool is_declared(struct fs *fs, const char *path)
{
    char name[FS_NAME_BYTES];

    if (fs_options_is_declared(&fs->options, path) || fs_options_is_configured(&fs->options, path))
        return true;
    const struct fs_database *d = fs_options_database(&fs->options, slice_str(path), name)
                                      ? fs_database_known(fs, name)
                                      : NULL;
    return d && strcmp(d->path, path) == 0;
}

static enum fs_destination destination_by_name(struct fs *fs, const char *path)
{
    char name[FS_NAME_BYTES];

    if (is_declared(fs, path))
        return FS_IMPORTS;
    return fs_options_database(&fs->options, slice_str(path), name) ? FS_REFUSES : FS_KEEPS_LOCAL;
}

/* rsync writes both NAME and .NAME as .NAME.XXXXXX, and then renames that file. Returns true if the
 * path has this form, and a SQLite file may get the final name. */
static bool precedes_allowed_name(struct fs *fs, const char *path)
{
    enum { ENDING_BYTES = 7 };
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
    const int len = (int)strlen(name) - ENDING_BYTES;
    char final[PATH_MAX];

    if (name[0] != '.' || len < 2 || name[len] != '.')
        return false;
    for (int dots = 0; dots <= 1; dots++) {
        (void)snprintf(final, sizeof(final), "%.*s%.*s", (int)(name - path), path, len - dots,
                       name + dots);
        if (destination_by_name(fs, final) != FS_REFUSES)
            return true;
    }
    return false;
}

enum fs_destination fs_destination_of(struct fs *fs, const char *path)
{
    char base[PATH_MAX];

    (void)text_copy(base, sizeof(base), slice_str(path));
    (void)fs_ending_cut(base);
    const enum fs_destination destination = destination_by_name(fs, base);
    return destination == FS_REFUSES && precedes_allowed_name(fs, base) ? FS_KEEPS_LOCAL
                                                                        : destination;
}
