/* fs_databases.c — decides which files are databases.
 *
 * A path is a database if the options give it a name, and the covered directory has a placeholder
 * there. That text file has the owner and the mode, keeps the database known while the cluster is
 * unreachable, and makes SQLite fail if the mount is missing. */
#include "fs_int.h"

#include <fnmatch.h>
#include <search.h>

enum { CLOSE_MS = 1000, PLACEHOLDER_BYTES_MAX = 320 };

static const char placeholder[] =
    CLIENT_PATH_PLACEHOLDER "Start `rqlite mount` for this directory before the program.\n";

static int placeholder_write(int fd)
{
    errno = ENOSPC; /* a short write sets no errno */
    return fs_errno_if(pwrite(fd, placeholder, strlen(placeholder), 0) <
                       (ssize_t)strlen(placeholder));
}

/* Tools remove the old file before they create the new one, which must not find a placeholder. */
static bool default_stays_vacant(struct fs *fs, const char *path)
{
    struct wire_version v;

    if (!fs->default_is_vacant || !fs_default_has_path(fs, path))
        return false;
    return fs_cluster_version(fs, WIRE_DEFAULT_DATABASE, FS_ASK_ONCE, &v) || v.page_count <= 1;
}

/* The placeholder gets the owner and the group of its directory.
 * The group may read or write it if it may do so in the directory. */
int fs_placeholder_create(struct fs *fs, const struct fs_place *p)
{
    const int directory_fd = p->fd;
    const char *name = p->name;
    struct stat st;

    if (default_stays_vacant(fs, p->path))
        return ENOENT;
    if (fstat(directory_fd, &st))
        return errno;
    pthread_mutex_lock(&fs->tree_mutex); /* no lookup sees it while it is empty */
    const int fd = openat(directory_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                          0600 | (st.st_mode & 0060));
    const int error = fd >= 0 ? placeholder_write(fd) : fs_errno_if(errno != EEXIST);
    if (fd >= 0) {
        if (error)
            (void)unlinkat(directory_fd, name, 0);
        else
            (void)!fchown(fd, st.st_uid, st.st_gid);
        (void)close(fd);
    }
    pthread_mutex_unlock(&fs->tree_mutex);
    return error;
}

/* Most files need not be opened. The placeholders of `rqlite run` have a longer text. */
static bool is_placeholder(const struct fs *fs, const char *path, const struct stat *st)
{
    if (!S_ISREG(st->st_mode) || st->st_size < (off_t)strlen(CLIENT_PATH_PLACEHOLDER) ||
        st->st_size > PLACEHOLDER_BYTES_MAX)
        return false;
    return fs_content_take(fs_content_open(fs->root.pinned, path)) == FS_PLACEHOLDER;
}

bool fs_placeholder_is_at(struct fs *fs, const char *path)
{
    struct stat st;

    return fstatat(fs->root.pinned, path, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
           is_placeholder(fs, path, &st);
}

int fs_placeholder_visit(struct fs *fs, const char *path, void *ctx)
{
    (void)ctx;
    return fs_placeholder_is_at(fs, path);
}

/* ---- the table ------------------------------------------------------------------------------- */

static int name_compare(const void *a, const void *b)
{
    return strcmp(a, b); /* the name is the first field of a database */
}

struct fs_database *fs_database_known(struct fs *fs, const char *name)
{
    pthread_mutex_lock(&fs->mutex);
    struct fs_database **found = tfind(name, &fs->databases, name_compare);
    struct fs_database *d = found ? *found : NULL;
    pthread_mutex_unlock(&fs->mutex);
    return d;
}

/* Makes n the main file of the database, which is added to the table if it is new. The caller holds
 * tree_mutex. */
static int database_bind(struct fs *fs, const char *name, const char *path, struct fs_node *n,
                         const struct stat *st)
{
    struct fs_database *fresh = mem_alloc(sizeof(*fresh));

    ASSERT(!n->embedded);
    ASSERT(n->references > 0);
    if (!fresh)
        return ENOMEM;
    *fresh = (struct fs_database){.fs = fs,
                                  .channel_mutex = PTHREAD_MUTEX_INITIALIZER,
                                  .channel = -1,
                                  .change_mutex = PTHREAD_MUTEX_INITIALIZER,
                                  .original.fd = -1,
                                  .lock_mutex = PTHREAD_MUTEX_INITIALIZER,
                                  .lock_fd = -1};
    (void)text_copy(fresh->name, sizeof(fresh->name), slice_str(name));
    for (enum mount_kind kind = MOUNT_WAL; kind <= MOUNT_JOURNAL; kind++) {
        fresh->nodes[kind] =
            (struct fs_node){.pinned = -1, .embedded = true, .database = fresh, .kind = kind};
        list_init(&fresh->nodes[kind].lockers);
    }
    pthread_mutex_lock(&fs->mutex);
    struct fs_database **found = tsearch(fresh, &fs->databases, name_compare);
    struct fs_database *d = found ? *found : NULL;
    if (d && !n->database && !d->main) {
        if (strcmp(d->path, path) != 0)
            (void)text_copy(d->path, sizeof(d->path), slice_str(path));
        d->stamp = (struct fs_stamp){0};
        d->facts = *st;
        if (strcmp(name, WIRE_DEFAULT_DATABASE) == 0)
            fs->default_is_vacant = false;
        d->main = n;
        n->database = d;
        n->references++;
    }
    pthread_mutex_unlock(&fs->mutex);
    if (d != fresh)
        mem_free(fresh);
    if (!d)
        return ENOMEM;
    if (d->main != n) /* the database or the node is bound to another one */
        return EIO;
    return 0;
}

static void database_free(void *database)
{
    struct fs_database *d = database;

    fs_database_settle(d);
    if (d->main)
        fs_guards_remove(d->fs, d->path);
    mem_free(d);
}

void fs_databases_fini(struct fs *fs)
{
    tdestroy(fs->databases, database_free);
}

/* ---- lookups --------------------------------------------------------------------------------- */

/* Returns the main file of a database that is in use, with a reference; or NULL. Its placeholder
 * may have been deleted from the covered directory. */
static struct fs_node *main_hold(struct fs *fs, const char *name, const char *path)
{
    const struct fs_database *d = fs_database_known(fs, name);
    struct fs_node *n = NULL;

    pthread_mutex_lock(&fs->tree_mutex);
    if (d && d->handle_count > 0 && strcmp(d->path, path) == 0 && (n = d->main))
        n->references++;
    pthread_mutex_unlock(&fs->tree_mutex);
    return n;
}

/* A name that was derived from a path is also that of NAME.db. Another user could write a placeholder
 * there, to reach a database in a private directory. */
static bool may_be_forged(struct fs *fs, const char *name, const char *path, const struct stat *st)
{
    struct fs_record record;
    struct err_text why;

    if (!fs->options.allow_other || st->st_uid == geteuid() ||
        fnmatch(FS_DERIVED_NAMES, name, 0) != 0 || !fs_options_is_configured(&fs->options, path))
        return false;
    const int rc = fs_cluster_find(fs, name, FS_AWAIT_LEADER, &record, &why);
    return rc == 0 ? strcmp(record.path, path) != 0 : rc != ERR_NO_DATABASE;
}

/* Like fs_tree_find, but binds a placeholder to its database. asks_cluster: a missing placeholder
 * is created if the cluster has the database. */
static int main_find(struct fs *fs, const struct fs_place *p, bool asks_cluster,
                     struct fs_node **out, struct stat *st)
{
    char name[FS_NAME_BYTES];
    struct err_text why;
    struct fs_record record;
    int error = fs_tree_find(fs, p, out, st);

    if (!error && ((*out)->database || !is_placeholder(fs, p->path, st)))
        return 0;
    if (!fs_options_database(&fs->options, slice_str(p->path), name))
        return error;
    if (error == ENOENT && (*out = main_hold(fs, name, p->path)))
        return 0;
    if (error == ENOENT && asks_cluster && fs_options_is_declared(&fs->options, p->path)) {
        const int rc = fs_cluster_find(fs, name, FS_AWAIT_LEADER, &record, &why);
        if (rc == ERR_UNREACHABLE)
            return fs_refuse(fs, EIO, "%s: cannot find out if this database exists: %s", p->path,
                             why.text);
        error = rc || strcmp(record.path, p->path) != 0 ? ENOENT : fs_placeholder_create(fs, p);
        error = error ? error : fs_tree_find(fs, p, out, st);
    }
    if (error || (*out)->database || !is_placeholder(fs, p->path, st) ||
        may_be_forged(fs, name, p->path, st))
        return error;
    pthread_mutex_lock(&fs->tree_mutex);
    error = database_bind(fs, name, p->path, *out, st);
    pthread_mutex_unlock(&fs->tree_mutex);
    if (error) {
        fs_node_forget(fs, *out, 1);
        *out = NULL;
    }
    return error;
}

struct fs_node *fs_databases_companion(struct fs *fs, const struct fs_place *p)
{
    struct fs_place base = *p;
    const enum mount_kind kind = fs_ending_cut(base.path);
    char name[FS_NAME_BYTES];
    struct fs_node *n;
    struct stat st;

    base.name = base.path + strlen(p->path) - strlen(p->name);
    if (kind == MOUNT_MAIN || !fs_options_database(&fs->options, slice_str(base.path), name))
        return NULL;
    if (main_find(fs, &base, false, &n, &st) == 0)
        fs_node_forget(fs, n, 1);
    /* Even if its placeholder was deleted, an open database must not get a local WAL. */
    struct fs_database *d = fs_database_known(fs, name);
    return d && !fs_node_is_stale(&d->nodes[kind]) && !fs_node_awaits_copy(&d->nodes[kind]) &&
                   strcmp(d->path, base.path) == 0
               ? &d->nodes[kind]
               : NULL;
}

int fs_databases_find(struct fs *fs, const struct fs_place *p, bool asks_cluster,
                      struct fs_node **out, struct stat *st)
{
    *out = fs_databases_companion(fs, p);
    return *out ? 0 : main_find(fs, p, asks_cluster, out, st);
}

struct fs_database *fs_database_at(struct fs *fs, const char *path, bool creates)
{
    struct fs_node *n = NULL;
    struct fs_place p;
    struct stat st;
    int error = fs_place_reach(fs, path, creates, &p);

    if (!error && creates)
        error = fs_placeholder_create(fs, &p);
    error = error ? error : main_find(fs, &p, false, &n, &st);
    struct fs_database *d = error ? NULL : n->database;
    fs_node_forget(fs, n, 1);
    fs_place_leave(fs, &p);
    return d;
}

/* ---- new and dropped databases --------------------------------------------------------------- */

int fs_placeholder_convert(struct fs *fs, struct fs_node *n, int fd, const char *path, off_t bytes)
{
    char name[FS_NAME_BYTES];
    struct stat st;
    int error = EBUSY;

    pthread_mutex_lock(&fs->tree_mutex);
    n->cache_is_suspect = true;
    if (fstat(fd, &st) == 0 && st.st_size == bytes && st.st_nlink == 1 &&
        fs_options_database(&fs->options, slice_str(path), name))
        error = database_bind(fs, name, path, n, &st);
    pthread_mutex_unlock(&fs->tree_mutex);
    /* In this order, no program sees the placeholder. */
    error = error ? error : fs_errno_if(ftruncate(fd, 0));
    error = error ? error : placeholder_write(fd);
    return error ? error : fs_errno_if(fsync(fd));
}

static bool cluster_has(struct fs *fs, const char *path)
{
    char name[FS_NAME_BYTES];
    struct fs_record record;
    struct err_text why;

    return fs_options_database(&fs->options, slice_str(path), name) &&
           fs_cluster_find(fs, name, FS_AWAIT_UNLESS_STALE, &record, &why) == 0 &&
           strcmp(record.path, path) == 0;
}

void fs_placeholder_claim(struct fs *fs, const struct fs_place *p)
{
    struct fs_node *n = NULL;
    struct stat st;

    if (fs_tree_find(fs, p, &n, &st) == 0 && S_ISREG(st.st_mode) && st.st_size == 0 &&
        n->plain_writers == 0 && cluster_has(fs, p->path)) {
        pthread_mutex_lock(&n->copy.mutex);
        const int fd = n->database ? -1 : fs_node_open(fs, n, O_WRONLY);
        if (fd >= 0)
            (void)fs_placeholder_convert(fs, n, fd, p->path, 0);
        pthread_mutex_unlock(&n->copy.mutex);
        fs_close(fd);
    }
    fs_node_forget(fs, n, 1);
}

void fs_database_inherit(struct fs_database *d, const struct stat *st)
{
    struct fs *fs = d->fs;

    (void)fs_current_lookup(d); /* the inherited time stands for this version */
    pthread_mutex_lock(&fs->tree_mutex);
    struct fs_node *n = d->main;
    if (n)
        n->references++;
    pthread_mutex_unlock(&fs->tree_mutex);
    const int fd = n ? fs_node_open(fs, n, O_RDONLY) : -1;
    fs_node_forget(fs, n, 1);
    if (fd < 0)
        return;
    (void)!fchown(fd, st->st_uid, st->st_gid);
    (void)fchmod(fd, st->st_mode & 0777);
    (void)futimens(fd, (struct timespec[]){st->st_atim, st->st_mtim});
    pthread_mutex_lock(&fs->mutex);
    (void)fstat(fd, &d->facts);
    pthread_mutex_unlock(&fs->mutex);
    (void)close(fd);
}

void fs_database_settle(struct fs_database *d)
{
    if (d->original.fd < 0)
        return;
    pthread_mutex_lock(&d->change_mutex);
    const int fd = atomic_exchange(&d->original.fd, -1);
    if (fd >= 0) /* the copied WAL and journal */
        fs_guards_clear(d);
    pthread_mutex_unlock(&d->change_mutex);
    fs_close(fd);
}

static bool placeholder_remove(struct fs_database *d, const char *reason)
{
    struct fs *fs = d->fs;

    fs_database_settle(d);
    pthread_mutex_lock(&fs->tree_mutex);
    const bool unused = d->handle_count == 0 && !fs_guards_is_open(fs, d->path);
    struct fs_node *n = unused ? atomic_exchange(&d->main, NULL) : NULL;
    pthread_mutex_unlock(&fs->tree_mutex);
    if (!n)
        return false;
    ASSERT(n->database == d);
    fs->listing.removals++;
    mount_forget(fs->mount, d->name);
    fs_guards_clear(d); /* no WAL may be left for the next file with this name */
    fs_guards_remove(fs, d->path);
    d->guarded = false;
    env_log(fs->env, "mount", "%s: %s", d->path, reason);
    fs_tree_discard(fs, n);
    fs_node_forget(fs, n, 1);
    return true;
}

bool fs_database_dropped(struct fs_database *d)
{
    return placeholder_remove(d, "the cluster no longer has this database");
}

/* A program that needs an empty file fails on the first page of a new database. It makes no call that
 * the mount could refuse, and the same calls as one that only reads. */
void fs_database_released(struct fs_database *d)
{
    struct mount_state replica;

    if (d->handle_count > 0 || !atomic_exchange(&d->is_new, false) ||
        !mount_state(d->fs->mount, d->name, &replica) || replica.version.page_count > 1)
        return;
    env_log(
        d->fs->env, "mount",
        "%s was created, and closed while it is empty. Instead of VACUUM INTO, use .backup. With "
        "encryption, or pages that do not have 4096 bytes, use a path that matches --local. "
        "`.database drop %s` in the shell removes it",
        d->path, d->name);
}

/* The kernel releases a handle only after close(2) has returned. */
bool fs_database_await_closed(struct fs_database *d)
{
    for (int ms = 0; d->handle_count > 0 && ms < CLOSE_MS; ms++)
        fs_sleep(1);
    return d->handle_count == 0;
}

int fs_database_remove(struct fs_database *d, const char *new_path)
{
    const char *action = new_path ? "renamed" : "removed";
    struct fs *fs = d->fs;
    struct err_text why;
    int rc = 0;

    fs_database_settle(d);
    if (!fs->options.allow_drop)
        return fs_refuse(
            fs, EPERM,
            "%s: a database can be removed, replaced or renamed only with --allow-drop, or with "
            ".database or .restore in the shell",
            d->path);
    pthread_mutex_lock(&fs->mutex);
    const struct stat facts = d->facts;
    pthread_mutex_unlock(&fs->mutex);
    pthread_mutex_lock(&d->change_mutex);
    if (!fs_database_await_closed(d) || d->original.fd >= 0)
        rc = err_set(&why, ERR_BUSY, "a program on this host has it open");
    else if (new_path)
        rc = fs_cluster_rename(fs, d->name, new_path, &why);
    else
        rc = fs_cluster_remove(fs, d->name, &why);
    if (rc == 0 && !new_path)
        env_warn(fs->env, "mount",
                 "%s is in the trash for a day; .database trash in the shell lists it", d->path);
    if (rc == 0)
        (void)fs_database_dropped(d);
    pthread_mutex_unlock(&d->change_mutex);
    if (rc)
        return fs_refuse(fs, rc == ERR_BUSY ? EBUSY : fs_cluster_errno(rc), "%s %s %s: %s", d->path,
                         rc == ERR_TIMEOUT ? "may not have been" : "was not", action, why.text);
    struct fs_database *renamed = new_path ? fs_database_at(fs, new_path, true) : NULL;
    if (renamed)
        fs_database_inherit(renamed, &facts);
    return 0;
}

/* ---- `default` is in each backup of the directory, and exists in each new cluster ------------ */

bool fs_default_has_path(const struct fs *fs, const char *path)
{
    char name[FS_NAME_BYTES];

    return fs_options_database(&fs->options, slice_str(path), name) &&
           strcmp(name, WIRE_DEFAULT_DATABASE) == 0;
}

uint64_t fs_default_empty_index(struct fs *fs, const char *path)
{
    struct wire_version v;

    if (!fs_default_has_path(fs, path) ||
        fs_cluster_version(fs, WIRE_DEFAULT_DATABASE, FS_AWAIT_LEADER, &v) || v.page_count > 1)
        return 0;
    return v.index ? v.index : 1;
}

/* Returns true if d is an empty and closed `default`. Its path is then free. */
static bool default_vacate(struct fs_database *d)
{
    struct fs *fs = d->fs;

    if (!fs_default_empty_index(fs, d->path) || !fs_database_await_closed(d))
        return false;
    fs->default_is_vacant = true; /* first, or a listing could create the placeholder again */
    if (placeholder_remove(d, "this database is empty, so a copy can replace it"))
        return true;
    fs->default_is_vacant = false;
    return false;
}

int fs_database_vacate(struct fs_database *d)
{
    return default_vacate(d) ? 0 : fs_database_remove(d, NULL);
}
