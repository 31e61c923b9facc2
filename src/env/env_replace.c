/* env_replace.c — replaces a small file durably (rq/env_replace.h).
 *
 *   write PATH.new ─► sync ─► rename to PATH ─► sync of the directory */
#include <rq/env_replace.h>

#include <stdio.h>
#include <string.h>

enum { PATH_BYTES = 8192 };

/* A leftover is never written: after a power failure during a rename, it can be a second name of the
 * file that is to be replaced. */
static int part_create(struct env *e, const char *part, struct env_file **out)
{
    const int rc = env_file_open(e, part, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, out);

    if (rc != ERR_EXISTS)
        return rc;
    TRY(env_file_remove(e, part));
    return env_file_open(e, part, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, out);
}

static void file_close(struct env_file **file)
{
    env_file_close(*file);
}

static int sync_note(int rc, bool *sync_failed)
{
    if (sync_failed)
        *sync_failed = rc != 0;
    return rc;
}

static int part_write(struct env *e, const char *part, struct slice content, bool *sync_failed)
{
    [[gnu::cleanup(file_close)]] struct env_file *file = NULL;

    TRY(part_create(e, part, &file));
    if (content.len > 0)
        TRY(env_file_write(file, content.data, content.len, 0));
    return sync_note(env_file_sync(file), sync_failed);
}

static int parent_sync(struct env *e, const char *path)
{
    const char *slash = strrchr(path, '/');
    char parent[PATH_BYTES];

    if (!slash)
        return env_dir_sync(e, ".");
    (void)snprintf(parent, sizeof(parent), "%.*s", slash == path ? 1 : (int)(slash - path), path);
    return env_dir_sync(e, parent);
}

int env_file_replace(struct env *e, const char *path, struct slice content, bool *sync_failed)
{
    char part[PATH_BYTES];

    if (sync_failed)
        *sync_failed = false;
    if (snprintf(part, sizeof(part), "%s.new", path) >= PATH_BYTES)
        return ERR_NAME_TOO_LONG;
    TRY(part_write(e, part, content, sync_failed));
    TRY(env_file_rename(e, part, path));
    return sync_note(parent_sync(e, path), sync_failed);
}
