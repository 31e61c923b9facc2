/* fs_databases.c — decides which files are databases.
 *
 * A path is a database if the options give it a name, and the covered directory has a placeholder
 * there. That text file has the owner and the mode, keeps the database known while the cluster is
 * unreachable, and makes SQLite fail if the mount is missing. */
#include "fs_int.h"

#include <dirent.h>
#include <search.h>

enum { MARK_BYTES = 24, NAMES_BYTES = 64 << 20, PAUSE_MS = 200 };

static const char placeholder[] =
    CLIENT_PATH_PLACEHOLDER "Start `rqlite mount` for this directory before the program.\n";

enum fs_content fs_content_of(struct slice start)
{
    static const char magic[] = "SQLite format 3";

    if (start.len >= sizeof(magic) && memcmp(start.data, magic, sizeof(magic)) == 0)
        return FS_SQLITE;
    if (start.len >= MARK_BYTES && memcmp(start.data, placeholder, MARK_BYTES) == 0)
        return FS_PLACEHOLDER;
    return FS_OTHER;
}

enum fs_content fs_content_take(int fd)
{
    uint8_t start[MARK_BYTES];

    if (fd < 0)
        return FS_OTHER;
    const ssize_t got = pread(fd, start, sizeof(start), 0);
    (void)close(fd);
    return fs_content_of(slice_of(start, got > 0 ? (size_t)got : 0));
}

static enum fs_content content_at(int directory_fd, const char *name)
{
    return fs_content_take(
        openat(directory_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
}

static int placeholder_write(int fd)
{
    errno = ENOSPC; /* a short write sets no errno */
    return fs_errno_if(pwrite(fd, placeholder, strlen(placeholder), 0) < MARK_BYTES);
}

/* Does nothing if the name exists. The placeholder gets the owner and the group of its directory.
 * The group may read or write it if it may do so in the directory. */
static int placeholder_create(struct fs *fs, int directory_fd, const char *name)
{
    struct stat st;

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
static int database_bind(struct fs *fs, const char *name, struct fs_node *n, const struct stat *st)
{
    struct fs_database *fresh = mem_alloc(sizeof(*fresh));

    ASSERT(!n->embedded);
    ASSERT(n->references > 0);
    if (!fresh)
        return ENOMEM;
    *fresh = (struct fs_database){.fs = fs,
                                  .channel_mutex = PTHREAD_MUTEX_INITIALIZER,
                                  .channel = -1,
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
        d->facts = *st;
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

    if (d->main)
        fs_guards_remove(d->fs, d->name);
    mem_free(d);
}

void fs_databases_fini(struct fs *fs)
{
    tdestroy(fs->databases, database_free);
}

/* ---- lookups --------------------------------------------------------------------------------- */

/* Like fs_tree_find, but binds a placeholder to its database. asks_cluster: a missing placeholder
 * is created if the cluster has the database. */
static int main_find(struct fs *fs, const struct fs_place *p, bool asks_cluster,
                     struct fs_node **out, struct stat *st)
{
    char name[FS_NAME_BYTES];
    struct err_text why;
    int error = fs_tree_find(fs, p, out, st);

    if (!fs_options_database(&fs->options, slice_str(p->path), name))
        return error;
    if (error == ENOENT && asks_cluster) {
        const int rc = fs_cluster_find(fs, name, &why);
        if (rc == ERR_UNREACHABLE)
            return fs_refuse(fs, EIO, "%s: cannot find out if this database exists: %s", p->path,
                             why.text);
        error = rc ? ENOENT : placeholder_create(fs, p->fd, p->name);
        error = error ? error : fs_tree_find(fs, p, out, st);
    }
    if (error || (*out)->database || !S_ISREG(st->st_mode) ||
        content_at(p->fd, p->name) != FS_PLACEHOLDER)
        return error;
    pthread_mutex_lock(&fs->tree_mutex);
    error = database_bind(fs, name, *out, st);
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
    return d && d->main ? &d->nodes[kind] : NULL;
}

int fs_databases_find(struct fs *fs, const struct fs_place *p, bool asks_cluster,
                      struct fs_node **out, struct stat *st)
{
    *out = fs_databases_companion(fs, p);
    return *out ? 0 : main_find(fs, p, asks_cluster, out, st);
}

/* Some programs, such as Fossil, check the size before they open a file. So the cluster supplies it
 * while there is no replica. */
static int size_get(struct fs_database *d, enum mount_kind kind, uint64_t *bytes)
{
    const int rc = mount_size(d->fs->mount, d->name, kind, bytes);

    if (rc || kind != MOUNT_MAIN || d->was_opened || *bytes > WIRE_PAGE_BYTES)
        return rc;
    if (d->cluster_bytes <= WIRE_PAGE_BYTES)
        d->cluster_bytes = fs_cluster_size(d->fs, d->name);
    *bytes = d->cluster_bytes;
    /* The request may have failed, or a program may have opened the database meanwhile. */
    if (d->was_opened || *bytes < WIRE_PAGE_BYTES)
        return mount_size(d->fs->mount, d->name, kind, bytes);
    return 0;
}

int fs_database_stat(struct fs_node *n, struct stat *st)
{
    struct fs_database *d = n->database;
    uint64_t bytes = 0;

    if (fs_node_is_stale(n))
        return ESTALE;
    const int rc = size_get(d, n->kind, &bytes);
    pthread_mutex_lock(&d->fs->mutex);
    *st = d->facts;
    pthread_mutex_unlock(&d->fs->mutex);
    st->st_ino ^= (ino_t)n->kind << 60; /* each companion needs its own number */
    st->st_nlink = 1;
    st->st_mode |= S_IRUSR | S_IWUSR; /* for the cache process */
    st->st_size = rc ? 0 : (off_t)bytes;
    st->st_blocks = (st->st_size + 511) / 512;
    return fs_errno_of(rc);
}

/* ---- new and dropped databases --------------------------------------------------------------- */

static bool is_empty_with_one_name(int fd, struct stat *st)
{
    return fstat(fd, st) == 0 && st->st_size == 0 && st->st_nlink == 1;
}

/* Turns the empty local file n into the placeholder of a database, which is created in the cluster
 * if necessary. Returns EEXIST if the file has content or a second name. */
static int database_create(struct fs *fs, struct fs_node *n, int fd, const char *name)
{
    struct err_text why;
    struct stat st;
    int error = 0;
    const int rc = is_empty_with_one_name(fd, &st) ? fs_cluster_create(fs, name, &why) : ERR_EXISTS;

    if (rc && rc != ERR_EXISTS)
        return fs_refuse(fs, rc == ERR_DENIED ? EPERM : EIO, "cannot create the database %s: %s",
                         name, why.text);
    pthread_mutex_lock(&fs->tree_mutex);
    if (!n->database) { /* in this order, no program sees the placeholder */
        n->cache_is_suspect = true;
        error =
            rc == 0 && is_empty_with_one_name(fd, &st) ? database_bind(fs, name, n, &st) : EEXIST;
        error = error ? error : placeholder_write(fd);
    }
    pthread_mutex_unlock(&fs->tree_mutex);
    return error ? error : fs_errno_if(fsync(fd));
}

int fs_database_adopt(struct fs *fs, struct fs_node *n)
{
    char path[PATH_MAX], name[FS_NAME_BYTES];
    int error = fs_node_path(fs, n, NULL, path);

    if (error)
        return error;
    if (!fs_options_database(&fs->options, slice_str(path), name)) {
        if (fs_options_is_local(&fs->options, path))
            return 0;
        return fs_refuse(fs, EPERM,
                         "%s: SQLite may not use this file, because it would not be "
                         "replicated; call it NAME%s in the top directory, or use --suffix, "
                         "--db FILE=NAME or --local GLOB",
                         path, fs->options.suffix);
    }
    const int fd = fs_node_open(fs, n, O_WRONLY);
    if (fd < 0)
        return fs_refuse(fs, EIO, "%s: %s", path, strerror(errno));
    error = database_create(fs, n, fd, name);
    (void)close(fd);
    if (error != EEXIST)
        return error;
    return fs_refuse(fs, EPERM,
                     "%s: SQLite may not use this local file; move it away, or use "
                     "--import or --local GLOB",
                     path);
}

bool fs_database_dropped(struct fs_database *d)
{
    struct fs *fs = d->fs;
    struct fs_place p;
    char name[NAME_MAX + 1];

    pthread_mutex_lock(&fs->tree_mutex);
    const bool unused = d->handle_count == 0 && !fs_guards_is_open(fs, d->name);
    struct fs_node *n = unused ? atomic_exchange(&d->main, NULL) : NULL;
    if (!n) {
        pthread_mutex_unlock(&fs->tree_mutex);
        return false;
    }
    struct fs_node *parent = n->parent;
    (void)text_copy(name, sizeof(name), slice_str(n->name));
    pthread_mutex_unlock(&fs->tree_mutex);
    ASSERT(n->database == d);
    mount_forget(fs->mount, d->name);
    fs_guards_remove(fs, d->name);
    d->guarded = false;
    if (fs_place_open(fs, parent, name, &p) == 0 && fs_tree_remove(fs, &p, 0) == 0)
        env_log(fs->env, "mount", "%s: the cluster no longer has this database", p.path);
    fs_place_close(fs, &p);
    fs_node_forget(fs, n, 1);
    return true;
}

static DIR *top_open(struct fs *fs)
{
    return opendir(fs_fd_path(fs->root.pinned).text);
}

/* Removes the placeholder of a database that the cluster has not listed. The list may be older than
 * the placeholder, so the cluster is asked again. */
static void unlisted_check(struct fs *fs, const char *file)
{
    struct fs_node *n = NULL;
    struct err_text why;
    struct fs_place p;
    struct stat st;

    if (fs_place_open(fs, &fs->root, file, &p) == 0 && main_find(fs, &p, false, &n, &st) == 0 &&
        n->database && fs_cluster_find(fs, n->database->name, &why) == ERR_NO_DATABASE)
        (void)fs_database_dropped(n->database);
    fs_node_forget(fs, n, 1);
    fs_place_close(fs, &p);
}

void fs_databases_refresh(struct fs *fs)
{
    char path[PATH_MAX], name[FS_NAME_BYTES];
    struct err_text why;
    struct buf names;

    buf_init(&names, NAMES_BYTES);
    DIR *top = fs_cluster_list(fs, &names, &why) ? NULL : top_open(fs);
    const size_t count = buf_len(&names) / FS_NAME_BYTES;
    for (const struct dirent *e; top && (e = readdir(top));)
        if (fs_options_database(&fs->options, slice_str(e->d_name), name) &&
            (count == 0 || !bsearch(name, names.data, count, FS_NAME_BYTES, name_compare)))
            unlisted_check(fs, e->d_name);
    for (size_t i = 0; i < count; i++) {
        const char *listed = (const char *)names.data + i * FS_NAME_BYTES;
        fs_options_path(&fs->options, listed, path);
        if (!strchr(path, '/') && fs_options_database(&fs->options, slice_str(path), name) &&
            strcmp(name, listed) == 0)
            (void)placeholder_create(fs, fs->root.pinned, path);
    }
    if (top)
        (void)closedir(top);
    buf_fini(&names);
}

/* ---- before the mount ------------------------------------------------------------------------ */

static int file_import(struct fs *fs, const char *path, const char *name, struct err_text *why)
{
    char urls[FS_URLS_BYTES], mapping[2 * PATH_MAX + FS_URLS_BYTES];
    const int top = fs->root.pinned;
    struct stat st;

    if (!fs->options.imports)
        return err_set(why, ERR_EXISTS,
                       "%s is a local SQLite file: add --import to load it into the cluster, or "
                       "--local to keep it, or move it away",
                       path);
    const int rc =
        fstatat(top, path, &st, 0) ? fs_system_error(why, path) : fs_cluster_create(fs, name, why);
    if (rc)
        return rc;
    env_log(fs->env, "mount", "importing %s (%lld MB) into the database %s", path,
            (long long)st.st_size >> 20, name);
    fs_options_urls(&fs->options, name, urls);
    (void)snprintf(mapping, sizeof(mapping), "%s/%s=%s", fs->path, path, urls);
    char cluster[24];
    (void)snprintf(cluster, sizeof(cluster), "%.0llx", /* empty for 0 */
                   (unsigned long long)client_http_cluster(fs->identity.link));
    (void)setenv("RQLITE_CLUSTER", cluster, 1);
    (void)setenv("RQLITE_USER", text_or(fs->options.remote.user, ""), 1);
    (void)setenv("RQLITE_CA_CERT", text_or(fs->options.remote.ca_cert, ""), 1);
    if (!fs_command_run(
            (const char *[]){"/proc/self/exe", "run", "--import", "--db", mapping, NULL}))
        return err_set(why, ERR_IO, "%s was not imported", path);
    (void)unsetenv("RQLITE_CLUSTER"); /* all links of the mount need the same option */
    const int fd = openat(top, path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return fs_system_error(why, path);
    (void)!fchown(fd, st.st_uid, st.st_gid);
    (void)fchmod(fd, st.st_mode & 0666);
    (void)close(fd);
    return 0;
}

/* Imports or refuses a local SQLite file at the path of a database. Sets *known for a
 * placeholder. */
static int file_prepare(struct fs *fs, const char *path, bool *known, struct err_text *why)
{
    char name[FS_NAME_BYTES];
    struct stat st;

    if (!fs_options_database(&fs->options, slice_str(path), name))
        return 0;
    const enum fs_content content = content_at(fs->root.pinned, path);
    const bool is_empty = fstatat(fs->root.pinned, path, &st, 0) == 0 && st.st_size == 0;
    if ((content == FS_SQLITE || is_empty) && fs_guards_is_open(fs, name))
        return err_set(why, ERR_BUSY,
                       "%s is open in another program, which would go on using the local file; "
                       "stop that program first",
                       path);
    *known |= content == FS_PLACEHOLDER;
    return content == FS_SQLITE ? file_import(fs, path, name, why) : 0;
}

/* Waits until the cluster answers. known: the directory has databases, which may be readable
 * without the cluster, so one failed attempt only gives a warning. */
static int cluster_check(struct fs *fs, bool known, struct err_text *why)
{
    const uint64_t end_ns = env_now_ns(fs->env) + (uint64_t)fs->options.timeout_ns;

    for (bool first = true;; first = false, fs_sleep(PAUSE_MS)) {
        struct buf names;
        buf_init(&names, NAMES_BYTES);
        fs->unreachable_ns = 0;
        const int rc = fs_cluster_list(fs, &names, why);
        buf_fini(&names);
        if (rc != ERR_UNREACHABLE || (!known && env_now_ns(fs->env) >= end_ns))
            return rc;
        if (first)
            env_warn(fs->env, "mount", "%s the cluster: %s",
                     known ? "starting without" : "waiting for", why->text);
        if (known)
            return 0;
    }
}

/* Removes the guards that a killed mount has left. */
static void old_guards_remove(struct fs *fs, DIR *top)
{
    char path[PATH_MAX], name[FS_NAME_BYTES];

    for (const struct dirent *e; (e = readdir(top));)
        if (text_copy(path, sizeof(path), slice_str(e->d_name)) &&
            fs_ending_cut(path) != MOUNT_MAIN &&
            fs_options_database(&fs->options, slice_str(path), name))
            fs_guards_remove(fs, name);
    rewinddir(top);
    for (size_t i = 0; i < fs->options.mapping_count; i++)
        fs_guards_remove(fs, fs->options.mappings[i].name);
}

int fs_databases_prepare(struct fs *fs, struct err_text *why)
{
    DIR *top = top_open(fs);
    char path[PATH_MAX];
    bool known = false;
    int rc = 0;

    if (!top)
        return fs_system_error(why, fs->path);
    old_guards_remove(fs, top);
    for (const struct dirent *e; rc == 0 && (e = readdir(top));)
        rc = file_prepare(fs, e->d_name, &known, why);
    (void)closedir(top);
    for (size_t i = 0; rc == 0 && i < fs->options.mapping_count; i++) {
        (void)text_copy(path, sizeof(path), fs->options.mappings[i].path);
        rc = file_prepare(fs, path, &known, why);
    }
    return rc ? rc : cluster_check(fs, known && !fs_identity_is_moving(fs), why);
}
