/* fs_current.c — makes the main file of a database complete and current for programs other than SQLite.
 *
 * A backup tool decides by size and times whether it reads a file, and some read only as many bytes as
 * stat(2) has reported. So the times follow the version, a lookup makes the size final, and a
 * read-only open copies all commits from the WAL. A getattr does neither, because the kernel can
 * hold the lock of the inode then, which the cache process needs. */
#include "fs_int.h"

enum { AHEAD_MAX_S = 5 };

/* Gives the file a later time if its version has changed. changed_ns: of the wall clock. */
static void stamp_update(struct fs_database *d, const struct wire_version *v, int64_t changed_ns)
{
    const int64_t second = (int64_t)ENV_S_NS, now_ns = env_wall_ns(d->fs->env);
    struct fs_stamp *s = &d->stamp;

    pthread_mutex_lock(&d->fs->mutex);
    const struct timespec former =
        s->time.tv_sec > d->facts.st_mtim.tv_sec ? s->time : d->facts.st_mtim;
    if (s->bytes == 0 || s->sum != v->sum) {
        int64_t ns = changed_ns ? changed_ns : now_ns;
        if (s->bytes > 0 && former.tv_sec >= 0 && former.tv_sec <= now_ns / second + AHEAD_MAX_S) {
            /* rsync compares only whole seconds. */
            const bool skips = s->was_copied && former.tv_sec < now_ns / second + AHEAD_MAX_S;
            const int64_t least_ns = former.tv_sec * second + (skips ? second : former.tv_nsec + 1);
            ns = ns > least_ns ? ns : least_ns;
        }
        d->facts.st_mtim = d->facts.st_ctim = (struct timespec){ns / second, ns % second};
        s->time = d->facts.st_mtim;
        s->sum = v->sum;
        s->was_copied = false;
    }
    s->bytes = (uint64_t)v->page_count * WIRE_PAGE_BYTES;
    pthread_mutex_unlock(&d->fs->mutex);
}

int fs_database_stat(struct fs_node *n, struct stat *st)
{
    struct fs_database *d = n->database;
    struct fs *fs = d->fs;
    struct mount_state state;
    uint64_t bytes = 0;

    if (fs_node_is_stale(n))
        return ESTALE;
    const bool is_open = n->kind <= MOUNT_WAL && mount_state(fs->mount, d->name, &state);
    if (is_open && state.changed_ns == 0) /* the replica was current when it was opened */
        stamp_update(d, &state.version, 0);
    else if (is_open)
        stamp_update(d, &state.version,
                     env_wall_ns(fs->env) - (int64_t)(env_now_ns(fs->env) - state.changed_ns));
    const int rc = mount_size(fs->mount, d->name, n->kind, &bytes);
    pthread_mutex_lock(&fs->mutex);
    *st = d->facts;
    if (n->kind == MOUNT_MAIN && !is_open && d->stamp.bytes > 0)
        bytes = d->stamp.bytes;
    pthread_mutex_unlock(&fs->mutex);
    st->st_ino = fs_inode_of(st->st_ino, n->kind);
    st->st_nlink = 1;
    st->st_mode |= S_IRUSR | S_IWUSR; /* for the cache process */
    st->st_size = rc ? 0 : (off_t)bytes;
    st->st_blocks = (st->st_size + 511) / 512;
    return fs_errno_of(rc);
}

/* Without an open replica the cluster supplies size and time, so that ls(1) copies no database. */
static bool closed_lookup(struct fs_database *d)
{
    struct fs_record record;
    struct wire_version v;
    struct err_text why;
    /* In this order, because with -database-auto-create a request for pages would create it. */
    const int rc = fs_cluster_find(d->fs, d->name, FS_AWAIT_UNLESS_STALE, &record, &why);

    if (rc == 0 && strcmp(record.path, d->path) != 0)
        return false;
    if (rc == 0 && fs_cluster_version(d->fs, d->name, FS_AWAIT_UNLESS_STALE, &v) == 0)
        stamp_update(d, &v, record.changed_ns);
    return rc != ERR_NO_DATABASE;
}

bool fs_current_lookup(struct fs_database *d)
{
    struct mount *m = d->fs->mount;
    struct mount_state state;
    uint64_t bytes;

    if (!mount_state(m, d->name, &state) || state.is_dropped)
        return d->handle_count > 0 || closed_lookup(d);
    if (!state.is_complete && state.is_quiet && mount_size(m, d->name, MOUNT_MAIN, &bytes) == 0 &&
        bytes != (uint64_t)state.version.page_count * WIRE_PAGE_BYTES)
        mount_complete(m, d->name, NULL);
    return true;
}

static bool is_reader(const struct fs_handle *h)
{
    return h->file && !h->of_cache && h->node->kind == MOUNT_MAIN &&
           (h->flags & O_ACCMODE) == O_RDONLY;
}

/* A copy, and SQLite with immutable=1, take no lock. So the open has to ensure that they read current
 * pages. A user who allows older ones still gets the newest that the cluster can confirm at once. */
int fs_current_open(struct fs_handle *h)
{
    struct fs_database *d = h->node->database;
    struct wire_version v;

    if (!is_reader(h))
        return 0;
    fs_caller_set(h->opener);
    const int rc = mount_confirm(h->file);
    if (rc && rc != ERR_BUSY) /* as with any file, a copy needs a moment without transactions */
        return EIO;
    const bool is_synced = fs_options_allows_stale_reads(&d->fs->options) &&
                           fs_cluster_version(d->fs, d->name, FS_ASK_ONCE, &v) == 0;
    mount_complete(d->fs->mount, d->name, is_synced ? &v : NULL);
    return 0;
}

void fs_current_flush(const struct fs_handle *h)
{
    struct fs_database *d = h->node->database;
    struct mount_state state;

    if (!is_reader(h) || !mount_state(d->fs->mount, d->name, &state))
        return;
    const bool is_partial = !h->has_locked && !state.is_complete;
    pthread_mutex_lock(&d->fs->mutex);
    d->stamp.was_copied |= !h->has_locked;
    if (is_partial) /* the next backup must not skip the file */
        d->stamp.sum = ~state.version.sum;
    pthread_mutex_unlock(&d->fs->mutex);
    if (is_partial && state.needs_wal)
        (void)fs_refuse(
            d->fs, 0,
            "%s was read while a program keeps a lock on it; a copy also needs its -wal file",
            d->path);
}
