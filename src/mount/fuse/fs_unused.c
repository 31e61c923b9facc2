/* fs_unused.c — explains and undoes the creation of a database that its program could not use.
 *
 * A new database has its first page at SQLite's first lock. VACUUM INTO and SQLCipher need an empty
 * file, and fail without any call that the mount could refuse. VACUUM INTO reads the schema, calls
 * fstat(2), and closes the file. Unlike stat(2), that is a getattr without a lookup. */
#include "fs_int.h"

static bool has_sqlcipher(pid_t thread)
{
    char text[PATH_MAX];
    bool found = false;

    (void)snprintf(text, sizeof(text), "/proc/%d/maps", (int)thread);
    FILE *maps = fopen(text, "re");
    if (!maps)
        return false;
    while (!found && fgets(text, sizeof(text), maps))
        found = strstr(text, "sqlcipher") != NULL;
    (void)fclose(maps);
    return found;
}

void fs_unused_begin(struct fs_database *d, pid_t thread)
{
    d->unused.sum = 0;
    d->unused.state = has_sqlcipher(thread) ? FS_UNUSED_CIPHER : FS_UNUSED_NEW;
    if (d->unused.state == FS_UNUSED_CIPHER)
        (void)fs_refuse(d->fs, 0,
                        "%s: its program has SQLCipher, and will fail if it sets a key: the nodes "
                        "cannot read an encrypted database; keep that with --local",
                        d->path);
}

void fs_unused_note(struct fs_database *d, enum fs_event event)
{
    struct fs_unused *u = &d->unused;
    struct mount_state replica;

    if (u->state == FS_UNUSED_NO || !mount_state(d->fs->mount, d->name, &replica))
        return;
    if (u->sum == 0)
        u->sum = replica.version.sum;
    if (u->sum != replica.version.sum)
        u->state = FS_UNUSED_NO;
    else if (u->state == FS_UNUSED_NEW && event == FS_EVENT_READ_UNLOCK)
        u->state = FS_UNUSED_READ;
    else if (u->state == FS_UNUSED_READ && event == FS_EVENT_GETATTR)
        u->state = FS_UNUSED_MEASURED;
    else if (u->state == FS_UNUSED_READ ||
             (u->state == FS_UNUSED_MEASURED && event == FS_EVENT_READ_LOCK))
        u->state = FS_UNUSED_NEW;
}

void fs_unused_end(struct fs_database *d)
{
    if (d->unused.state == FS_UNUSED_NO || d->handle_count > 0)
        return;
    fs_unused_note(d, FS_EVENT_LOOKUP);
    pthread_mutex_lock(&d->change_mutex);
    const unsigned state = atomic_exchange(&d->unused.state, FS_UNUSED_NO);
    const bool has_failed = state == FS_UNUSED_MEASURED || state == FS_UNUSED_CIPHER;
    if (state == FS_UNUSED_MEASURED)
        (void)fs_refuse(d->fs, 0,
                        "%s: VACUUM INTO cannot write a database of the mount; use .backup, or "
                        "write a file elsewhere and move it here",
                        d->path);
    else if (state == FS_UNUSED_NEW)
        env_log(d->fs->env, "mount",
                "%s was created, and closed without a write; a program that encrypts its file "
                "needs --local",
                d->path);
    if (has_failed && d->handle_count == 0 && d->original.fd < 0 && d->unused.sum != 0 &&
        fs_cluster_drop_empty(d->fs, d->name, d->unused.sum))
        (void)fs_database_dropped(d);
    pthread_mutex_unlock(&d->change_mutex);
}
