/* fs_import.c — turns a local file into a database, at close(2), rename(2) or SQLite's first lock
 * (internals/mount.md, "The directory"). The same calls refuse a SQLite file at a path that is neither
 * declared nor local.
 *
 * A WAL or journal that has arrived before is applied first. One can also follow, when mv has already
 * removed the source of the main file. So the original stays open until SQLite uses the database. */
#include "fs_import.h"

#include <rq/wire/sqlite_file.h>
#include <search.h>

/* Returns the link to the running import of this path, or the end of the list. With fs->mutex. */
static struct fs_import **running_find(const struct fs_import *i)
{
    struct fs_import **at = &i->fs->imports.running;

    while (*at && strcmp((*at)->path, i->path) != 0)
        at = &(*at)->next;
    return at;
}

/* Some tools copy several files at once. A WAL that arrives during the load of its main file would be
 * too late for that load, and too early for a second one. Order: copy.mutex, this lock, change_mutex. */
static void path_lock(struct fs_import *i)
{
    enum { RETRY_MS = 5 };

    pthread_mutex_lock(&i->fs->mutex);
    while (*running_find(i)) {
        pthread_mutex_unlock(&i->fs->mutex);
        fs_sleep(RETRY_MS);
        pthread_mutex_lock(&i->fs->mutex);
    }
    *running_find(i) = i;
    pthread_mutex_unlock(&i->fs->mutex);
}

/* Does nothing if i does not have the lock. */
static void path_unlock(struct fs_import *i)
{
    pthread_mutex_lock(&i->fs->mutex);
    struct fs_import **at = running_find(i);
    if (*at == i)
        *at = i->next;
    pthread_mutex_unlock(&i->fs->mutex);
}

/* ---- what a later WAL or journal needs to know ----------------------------------------------- */

static int path_compare(const void *a, const void *b)
{
    return strcmp(a, b);
}

static bool main_was_refused(const struct fs_import *i)
{
    pthread_mutex_lock(&i->fs->mutex);
    const bool found = tfind(i->path, &i->fs->imports.refused, path_compare) != NULL;
    pthread_mutex_unlock(&i->fs->mutex);
    return found;
}

/* A WAL or journal that has arrived already is set aside instead. */
static void refusal_record(const struct fs_import *i)
{
    if (main_was_refused(i) || fs_load_has_companion(i) || fs_load_is_aside(i, MOUNT_WAL) ||
        fs_load_is_aside(i, MOUNT_JOURNAL))
        return;
    const size_t bytes = strlen(i->path) + 1;
    char *path = memcpy(mem_must_alloc(bytes), i->path, bytes);
    pthread_mutex_lock(&i->fs->mutex);
    if (!tsearch(path, &i->fs->imports.refused, path_compare))
        mem_free(path);
    pthread_mutex_unlock(&i->fs->mutex);
}

static void refusal_forget(const struct fs_import *i)
{
    pthread_mutex_lock(&i->fs->mutex);
    char **found = tfind(i->path, &i->fs->imports.refused, path_compare);
    char *path = found ? *found : NULL;
    (void)tdelete(i->path, &i->fs->imports.refused, path_compare);
    pthread_mutex_unlock(&i->fs->mutex);
    mem_free(path);
}

void fs_import_fini(struct fs *fs)
{
    tdestroy(fs->imports.refused, mem_free);
}

/* Each original needs a descriptor, so the oldest one makes room. */
static void original_keep(const struct fs_import *i, struct fs_database *d, struct fs_origin origin)
{
    struct fs_imports *all = &i->fs->imports;

    pthread_mutex_lock(&d->change_mutex);
    if (d->handle_count == 0 && !d->guarded && d->original.fd < 0) {
        d->original.origin = origin;
        d->original.fd = fcntl(i->fd, F_DUPFD_CLOEXEC, 0);
    }
    pthread_mutex_unlock(&d->change_mutex);
    pthread_mutex_lock(&i->fs->mutex);
    for (size_t at = 0; at < FS_ORIGINALS_MAX; at++)
        if (all->latest[at] == d)
            all->latest[at] = NULL;
    struct fs_database **slot = &all->latest[all->count++ % FS_ORIGINALS_MAX];
    struct fs_database *oldest = *slot;
    *slot = d;
    pthread_mutex_unlock(&i->fs->mutex);
    if (oldest)
        fs_database_settle(oldest);
}

/* ---- one import ------------------------------------------------------------------------------ */

static int completeness_check(struct fs_import *i)
{
    const char *refusal = fs_copy_refusal(i->node, i->facts.st_size);

    return refusal ? err_set(&i->why, ERR_INVALID, "%s", refusal) : 0;
}

/* The directory was not locked during the load, so the file may have got another name. */
static void replaced_discard(const struct fs_import *i, struct fs_node *replaced)
{
    char path[PATH_MAX];

    if (replaced && !replaced->database && fs_node_path(i->fs, replaced, NULL, path) == 0 &&
        strcmp(path, i->path) == 0)
        fs_tree_discard(i->fs, replaced);
}

/* replaced: another local file that has the path, or NULL. */
static int main_import(struct fs_import *i, struct fs_node *replaced)
{
    char name[FS_NAME_BYTES];
    struct fs_record record;
    int rc = completeness_check(i);

    if (rc == 0)
        rc = fs_load_files(i, i->fd, fs_default_empty_index(i->fs, i->path));
    if (fs_default_has_path(i->fs, i->path))
        i->fs->default_is_vacant = false;
    if (rc) {
        refusal_record(i);
        return rc;
    }
    refusal_forget(i);
    /* Before the placeholder exists: from then until original_keep, a WAL cannot be created. */
    if (!fs_options_database(&i->fs->options, slice_str(i->path), name) ||
        fs_cluster_find(i->fs, name, FS_AWAIT_LEADER, &record, &i->why))
        record = (struct fs_record){0};
    fs_copy_discard(i->fs, i->node);
    replaced_discard(i, replaced);
    struct fs_database *d = fs_database_at(i->fs, i->path, true);
    if (!d) /* a later lookup creates the placeholder */
        return 0;
    original_keep(i, d, (struct fs_origin){record.id, record.altered_index});
    fs_database_inherit(d, &i->facts);
    return 0;
}

/* Without a database, a WAL or journal stays local until its main file arrives. */
static int early_companion_check(struct fs_import *i)
{
    char name[FS_NAME_BYTES];
    struct fs_record record;

    if (i->fs->options.supervisor.single && !i->fs->standby.is_active)
        return err_set(&i->why, ERR_DENIED, "this host is a standby");
    if (main_was_refused(i)) /* mv must not separate them */
        return err_set(&i->why, ERR_INVALID,
                       "its main file was refused; copy that first, or open the source with SQLite "
                       "once, and copy it again");
    if (fs_load_is_aside(i, i->kind))
        return fs_load_aside_check(i, i->kind);
    if (faccessat(i->fs->root.pinned, i->path, F_OK, 0) == 0 ||
        !fs_options_database(&i->fs->options, slice_str(i->path), name))
        return 0;
    const int rc = fs_cluster_find(i->fs, name, FS_AWAIT_LEADER, &record, &i->why);
    if (rc == 0)
        return err_set(&i->why, ERR_DENIED, "its database exists already");
    return rc == ERR_NO_DATABASE ? 0 : rc;
}

/* Loads the original again, now with its WAL or journal. The caller holds change_mutex. */
static int original_load(struct fs_import *i, const struct fs_database *d)
{
    const struct fs_origin *o = &d->original.origin;
    struct fs_record record;
    const int rc = fs_cluster_find(i->fs, d->name, FS_AWAIT_LEADER, &record, &i->why);

    if (rc)
        return rc;
    if (o->index == 0 || record.id != o->id)
        return err_set(&i->why, ERR_DENIED,
                       "its database may have been replaced since it was imported");
    return fs_load_files(i, d->original.fd, o->index);
}

static int companion_import(struct fs_import *i, struct fs_database *d)
{
    struct wire_version version;
    int rc;

    if (!d)
        return early_companion_check(i);
    pthread_mutex_lock(&d->change_mutex);
    const int original = d->original.fd;
    if (original < 0)
        rc = err_set(&i->why, ERR_DENIED,
                     "its database has been used since it was imported, or many other imports have "
                     "followed; to replace it, use .restore in the shell");
    else
        rc = fs_load_owner_check(i, original, &i->facts);
    rc = rc ? rc
            : fs_load_original_save(
                  i, original); /* first, because a refused WAL fits only the original */
    rc = rc ? rc : original_load(i, d);
    if (rc && i->saved_path[0])
        env_warn(i->fs->env, "mount", "the original of %s is kept as %s", i->path, i->saved_path);
    if (rc == 0 && fs_cluster_version(i->fs, d->name, FS_AWAIT_LEADER, &version) == 0)
        mount_complete(i->fs->mount, d->name, &version); /* a reader may have opened the replica */
    pthread_mutex_unlock(&d->change_mutex);
    return rc;
}

/* path: that the file has or gets. Close i->fd also after an error. */
static int import_open(struct fs_import *i, const char *path, int flags)
{
    (void)text_copy(i->path, sizeof(i->path), slice_str(path));
    i->kind = fs_ending_cut(i->path);
    i->fd = fs_node_open(i->fs, i->node, flags | O_NONBLOCK);
    return i->fd < 0 || fstat(i->fd, &i->facts)
               ? fs_system_error(&i->why, "its local file cannot be opened")
               : 0;
}

static bool import_is_wanted(const struct fs_import *i)
{
    const struct fs_options *o = &i->fs->options;
    uint8_t start[FILE_HEADER_BYTES] = {0};

    if (!S_ISREG(i->facts.st_mode) || i->facts.st_nlink == 0 || i->facts.st_size == 0)
        return false;
    if (pread(i->fd, start, sizeof(start), 0) < 0)
        return true; /* the import reports that */
    const enum fs_content content = fs_content_of(slice_of(start, sizeof(start)));
    if (content == FS_SQLITE)
        return true;
    if (i->kind != MOUNT_MAIN)
        return i->kind != MOUNT_SHM &&
               fs_content_has_magic(slice_of(start, sizeof(start)), i->kind);
    if (fs_destination_of(i->fs, i->path) != FS_IMPORTS)
        return false;
    for (size_t at = 0; at < o->mapping_count; at++) /* no other kind of file can have that path */
        if (slice_equal_str(o->mappings[at].path, i->path))
            return true;
    if (fs_default_has_path(i->fs, i->path))
        return true;
    /* By its content, an encrypted database is like any other encrypted or compressed file. */
    return content == FS_PLACEHOLDER || fs_content_variant(i->fd);
}

/* The path stays locked until import_close. */
static int import_run(struct fs_import *i, struct fs_node *replaced)
{
    path_lock(i);
    if (fs_destination_of(i->fs, i->path) != FS_IMPORTS)
        return err_set(&i->why, ERR_DENIED,
                       "a SQLite file with this name would stay on this host; give it the suffix "
                       "%s, or mount with --db %.100s=NAME to replicate it, or with --local GLOB "
                       "to keep it here",
                       i->fs->options.suffix, i->path);
    if (i->kind == MOUNT_MAIN)
        return main_import(i, replaced);
    if (fs_content_take(fcntl(i->fd, F_DUPFD_CLOEXEC, 0)) == FS_SQLITE)
        return err_set(&i->why, ERR_INVALID, "the name of a database cannot end with %s",
                       fs_endings[i->kind]);
    TRY(completeness_check(i));
    return companion_import(i, fs_database_at(i->fs, i->path, false));
}

/* Returns the errno for the caller, which cannot tell the reason. So the log line has no limit. */
static int import_close(struct fs_import *i, const char *path, int rc)
{
    path_unlock(i);
    fs_close(i->fd);
    if (rc)
        env_warn(i->fs->env, "mount", "%s %s imported: %s", path,
                 rc == ERR_TIMEOUT ? "may not have been" : "was not", i->why.text);
    return fs_cluster_errno(rc);
}

/* ---- the calls ------------------------------------------------------------------------------- */

int fs_import_at_close(struct fs *fs, struct fs_node *n, bool *is_wanted)
{
    struct fs_import i = {.fs = fs, .node = n, .fd = -1};
    char path[PATH_MAX];

    *is_wanted = false;
    if (fs_node_path(fs, n, NULL, path) || fs_destination_of(fs, path) == FS_KEEPS_LOCAL)
        return 0;
    int rc = import_open(&i, path, O_RDONLY);
    *is_wanted = rc == 0 && import_is_wanted(&i);
    if (*is_wanted)
        rc = import_run(&i, NULL);
    else if (rc == 0 && i.kind == MOUNT_MAIN && i.facts.st_nlink > 0)
        (void)fs_refuse(fs, 0, "%s stays local: it is not a SQLite file", path);
    return import_close(&i, path, rc);
}

void fs_import_abandon(struct fs *fs, struct fs_node *n)
{
    struct fs_import i = {.fs = fs};

    if (fs_node_path(fs, n, NULL, i.path))
        return;
    i.kind = fs_ending_cut(i.path);
    fs_load_set_aside(&i);
}

bool fs_import_is_needed(struct fs *fs, struct fs_node *n, const char *path)
{
    struct fs_import i = {.fs = fs, .node = n, .fd = -1};
    const bool is_import = fs_destination_of(fs, path) != FS_KEEPS_LOCAL &&
                           import_open(&i, path, O_RDONLY) == 0 && import_is_wanted(&i);

    fs_close(i.fd);
    return is_import;
}

/* A WAL or journal is still a local file after its import. */
static int companion_rename(struct fs *fs, const struct fs_change *c)
{
    struct fs_place from, to;
    const int from_error = fs_place_reach(fs, c->path, false, &from);
    const int to_error = fs_place_reach(fs, c->new_path, false, &to);
    int error = from_error ? from_error : to_error;

    if (!error && fs_databases_companion(fs, &to)) /* a program has opened the database meanwhile */
        error = fs_tree_remove(fs, &from, 0);
    else if (!error)
        error = fs_tree_rename(fs, &from, &to, c->replaced ? 0 : FS_RENAME_NOREPLACE);
    fs_place_leave(fs, &from);
    fs_place_leave(fs, &to);
    return error;
}

int fs_import_at_rename(struct fs *fs, const struct fs_change *c)
{
    struct fs_import i = {.fs = fs, .node = c->node};

    pthread_mutex_lock(&c->node->copy.mutex);
    int rc = import_open(&i, c->new_path, O_RDONLY);
    rc = rc ? rc : import_run(&i, c->replaced);
    if (rc && !c->replaced)
        fs_load_set_aside(&i);
    const int error = rc == 0 && i.kind != MOUNT_MAIN ? companion_rename(fs, c) : 0;
    const int refusal = import_close(&i, c->new_path, rc);
    pthread_mutex_unlock(&c->node->copy.mutex);
    return refusal ? refusal : error;
}

int fs_import_check(struct fs *fs, struct fs_node *n, const char *path)
{
    const int fd = fs_node_open(fs, n, O_RDONLY | O_NONBLOCK);
    uint64_t bytes;
    const char *refusal = fd < 0 ? "it cannot be read" : fs_content_check(fd, &bytes);

    if (!refusal)
        refusal = fs_copy_refusal(n, lseek(fd, 0, SEEK_END));
    fs_close(fd);
    if (!refusal)
        return 0;
    return fs_refuse(fs, EPERM, "%s was not replaced, because the new file is refused: %s", path,
                     refusal);
}

int fs_import_move(struct fs_database *d, const char *path)
{
    struct fs_import i = {.fs = d->fs, .fd = -1};

    (void)text_copy(i.path, sizeof(i.path), slice_str(path));
    path_lock(&i);
    const bool has_companion = fs_load_has_companion(&i);
    const int error = has_companion ? EPERM : fs_database_remove(d, path);
    path_unlock(&i);
    if (!has_companion)
        return error;
    return fs_refuse(d->fs, error, "%s was not renamed: %s has the WAL or journal of another file",
                     d->path, path);
}

static int file_adopt(struct fs_import *i, const char *path)
{
    bool created = false;

    TRY(import_open(i, path, O_RDWR));
    if (i->facts.st_nlink != 1 || i->kind != MOUNT_MAIN)
        return err_set(&i->why, ERR_INVALID,
                       "a database has one name, which is not that of a WAL or journal");
    path_lock(i);
    TRY(completeness_check(i));
    if (i->facts.st_size > 0)
        TRY(fs_load_files(i, i->fd, 0));
    else
        TRY(fs_cluster_create(i->fs, path, &created, &i->why));
    refusal_forget(i);
    fs_copy_keep(i->fs, i->node);
    errno = fs_placeholder_convert(i->fs, i->node, i->fd, path, i->facts.st_size);
    if (errno)
        return fs_system_error(&i->why, "its placeholder");
    if (created)
        i->node->database->is_new = true;
    return 0;
}

int fs_import_at_lock(struct fs *fs, const struct fs_handle *h, const struct fuse_ctx *caller)
{
    struct fs_node *n = h->node;
    struct fs_import i = {.fs = fs, .node = n, .fd = -1};
    char path[PATH_MAX], name[FS_NAME_BYTES];
    const int error = fs_node_path(fs, n, NULL, path);

    if (error)
        return error;
    const bool has_name = fs_options_database(&fs->options, slice_str(path), name);
    if (!has_name && fs_options_is_local(&fs->options, path))
        return 0;
    if ((h->flags & O_ACCMODE) == O_RDONLY && caller->uid != 0 &&
        (fstat(h->fd, &i.facts) || i.facts.st_uid != caller->uid))
        return fs_refuse(
            fs, EPERM,
            "%s: only its owner, or a program that can write it, can make this file a database",
            path);
    pthread_mutex_lock(&n->copy.mutex);
    const int rc = n->database ? 0 : file_adopt(&i, path);
    path_unlock(&i);
    pthread_mutex_unlock(&n->copy.mutex);
    fs_close(i.fd);
    if (rc == 0)
        return 0;
    const int refusal = rc == ERR_DENIED || rc == ERR_INVALID || rc == ERR_EXISTS ? EPERM : EIO;
    if (has_name && i.facts.st_size == 0)
        return fs_refuse(fs, refusal, "cannot create the database %s: %s", name, i.why.text);
    if (rc == ERR_EXISTS)
        return fs_refuse(fs, refusal,
                         "%s is a local SQLite file, and hides the database %s; move it away", path,
                         name);
    if (has_name)
        return fs_refuse(fs, refusal,
                         "%s is a local file that cannot become the database %s: %s; move it away "
                         "to use that database, or to create it",
                         path, name, i.why.text);
    return fs_refuse(
        fs, refusal,
        "%s: SQLite may not use this file without --local, because it cannot be replicated: %s",
        path, i.why.text);
}
