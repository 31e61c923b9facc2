/* fs_unused.c — for programs that need an empty file, although a new database has its first page.
 *
 * VACUUM INTO reads the schema, and then calls fstat(2), which unlike stat(2) is a getattr without a
 * lookup. That one call gets the size 0, and an ordinary transaction follows. SQLite takes the number
 * of pages only from a call within a transaction, so the answer cannot affect what it reads.
 *
 *   NEW ─ read lock ─► READING ─ unlock ─► READ ─ getattr ─► MEASURED        other steps: NEW
 *
 * A VACUUM INTO that cannot set its page size fails without any call that the mount could refuse.
 * The mount logs the reason, and drops the database again. */
#include "fs_int.h"

enum { CONNECTION_HANDLES = 3 }; /* MAIN, WAL and SHM */

void fs_unused_begin(struct fs_database *d, pid_t thread)
{
    d->unused.sum = 0;
    d->unused.thread = thread;
    d->unused.state = FS_UNUSED_NEW;
}

static unsigned state_after(unsigned state, enum fs_event event)
{
    if (event == FS_EVENT_READ_LOCK)
        return FS_UNUSED_READING;
    if (state == FS_UNUSED_MEASURED || (state == FS_UNUSED_READING && event == FS_EVENT_GETATTR))
        return state;
    if (state == FS_UNUSED_READING && event == FS_EVENT_READ_UNLOCK)
        return FS_UNUSED_READ;
    return state == FS_UNUSED_READ && event == FS_EVENT_GETATTR ? FS_UNUSED_MEASURED
                                                                : FS_UNUSED_NEW;
}

bool fs_unused_note(struct fs_database *d, enum fs_event event, pid_t thread)
{
    struct fs_unused *u = &d->unused;
    const unsigned state = u->state;
    struct mount_state replica;

    if (state == FS_UNUSED_NO || !mount_state(d->fs->mount, d->name, &replica))
        return false;
    if (u->sum == 0)
        u->sum = replica.version.sum;
    const bool is_shared = thread != u->thread && event == FS_EVENT_READ_LOCK;
    if (is_shared || u->sum != replica.version.sum || replica.version.page_count > 1) {
        u->state = FS_UNUSED_NO;
        return false;
    }
    if (thread != u->thread)
        return false;
    u->state = state_after(state, event);
    /* The kernel applies the size to all handles and mappings. */
    return state == FS_UNUSED_READ && event == FS_EVENT_GETATTR && replica.is_quiet &&
           d->handle_count <= CONNECTION_HANDLES;
}

void fs_unused_end(struct fs_database *d)
{
    if (d->unused.state == FS_UNUSED_NO || d->handle_count > 0)
        return;
    (void)fs_unused_note(d, FS_EVENT_OTHER, d->unused.thread);
    pthread_mutex_lock(&d->change_mutex);
    const unsigned state = atomic_exchange(&d->unused.state, FS_UNUSED_NO);
    const bool has_failed = state == FS_UNUSED_MEASURED;
    if (has_failed)
        (void)fs_refuse(d->fs, 0,
                        "%s: VACUUM INTO has failed: it needs SQLite 3.51, and a source with pages "
                        "of 4096 bytes; use .backup, or keep the file with --local",
                        d->path);
    else if (state == FS_UNUSED_NEW)
        env_log(d->fs->env, "mount",
                "%s was created, and closed without a write; a program that encrypts its file, or "
                "a .backup whose pages do not have 4096 bytes, needs --local",
                d->path);
    if (has_failed && d->handle_count == 0 && d->original.fd < 0 && d->unused.sum != 0 &&
        fs_cluster_drop_unchanged(d->fs, d->name, d->unused.sum))
        (void)fs_database_dropped(d);
    pthread_mutex_unlock(&d->change_mutex);
}
