/* fs_copy.c — turns local files into databases (docs/decisions/0092).
 *
 * A copy to a declared path is a local file until it is complete. One request then creates the database with
 * its content, within a call whose result the tool checks: close(2) for cp and mv, rename(2) for rsync. The
 * same call refuses a SQLite file at a path that is neither declared nor local. A new file becomes a
 * database at SQLite's first lock.
 *
 * A WAL or journal that has arrived before is applied first. One can also follow, when mv has already
 * removed the source of the main file. So the original stays open until SQLite uses the database. */
#include "fs_int.h"

#include <dirent.h>
#include <rq/util/clamp.h>
#include <rq/util/prng.h>
#include <rq/wire/settings.h>
#include <rq/wire/sqlite_file.h>

enum { FOLLOW_S = 600, MARKER_BYTES = 40 };
enum { START_BYTES = 16 }; /* the text by which a SQLite file is recognized */

struct import {
    struct fs *fs;
    struct fs_node *node; /* the local file; its copy.mutex is held. NULL: none */
    int fd;               /* of that file */
    struct stat facts;
    enum mount_kind kind;           /* what its name makes it */
    char path[PATH_MAX];            /* of the main file */
    char saved_path[PATH_MAX + 32]; /* of the copy that original_save has made, or empty */
    struct import *next;            /* in imports.running */
    struct err_text why;
};

/* Returns the link to the running import of this path, or the end of the list. With fs->mutex. */
static struct import **running_find(const struct import *i)
{
    struct import **at = &i->fs->imports.running;

    while (*at && strcmp((*at)->path, i->path) != 0)
        at = &(*at)->next;
    return at;
}

/* Some tools copy several files at once. A WAL that arrives during the load of its main file would be
 * too late for that load, and too early for a second one. Order: copy.mutex, this lock, change_mutex. */
static void path_lock(struct import *i)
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
static void path_unlock(struct import *i)
{
    pthread_mutex_lock(&i->fs->mutex);
    struct import **at = running_find(i);
    if (*at == i)
        *at = i->next;
    pthread_mutex_unlock(&i->fs->mutex);
}

/* ---- what a path allows ---------------------------------------------------------------------- */

enum destination {
    KEEPS_LOCAL, /* the user has said so, or no database can have this path */
    IMPORTS,     /* it is declared */
    REFUSES,     /* a SQLite file could be a database or an upload, and only the user knows which */
};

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

static enum destination destination_by_name(struct fs *fs, const char *path)
{
    char name[FS_NAME_BYTES];

    if (is_declared(fs, path))
        return IMPORTS;
    return fs_options_database(&fs->options, slice_str(path), name) ? REFUSES : KEEPS_LOCAL;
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
        if (destination_by_name(fs, final) != REFUSES)
            return true;
    }
    return false;
}

/* Returns what happens to a SQLite file that gets this path. For a WAL or journal, its main file decides. */
static enum destination destination_of(struct fs *fs, const char *path)
{
    char base[PATH_MAX];

    (void)text_copy(base, sizeof(base), slice_str(path));
    (void)fs_ending_cut(base);
    const enum destination destination = destination_by_name(fs, base);
    return destination == REFUSES && precedes_allowed_name(fs, base) ? KEEPS_LOCAL : destination;
}

/* ---- markers: links beside the replicas, which name the unfinished copies -------------------- */

/* may_pause: the tool can succeed although the copy is unfinished, and may then remove its source. */
static const char *marker_name(ino_t inode, bool may_pause, char name[MARKER_BYTES])
{
    (void)snprintf(name, MARKER_BYTES, "%llu.copy%s", (unsigned long long)inode,
                   may_pause ? "-reserved" : "");
    return name;
}

static void marker_create(const struct fs *fs, const struct fs_handle *h, const char *path)
{
    char name[MARKER_BYTES];
    struct stat st;

    if (fstat(h->fd, &st) == 0 &&
        symlinkat(path, fs->identity.state_fd,
                  marker_name(st.st_ino, h->node->copy.space == FS_SPACE_RESERVED, name)) == 0)
        h->node->copy.marker = st.st_ino;
}

void fs_copy_unpause(struct fs *fs, struct fs_node *n)
{
    if (n && atomic_exchange(&n->copy.is_paused, false))
        fs_node_forget(fs, n, 1);
}

/* is_removed: otherwise the file stays, as a local one or as a placeholder. */
static void copy_end(struct fs *fs, struct fs_node *n, bool is_removed)
{
    char name[MARKER_BYTES];

    if (is_removed)
        fs_tree_discard(fs, n);
    n->copy.state = is_removed ? FS_COPY_ENDED : FS_COPY_NONE;
    if (n->copy.marker &&
        (unlinkat(fs->identity.state_fd, marker_name(n->copy.marker, false, name), 0) == 0 ||
         unlinkat(fs->identity.state_fd, marker_name(n->copy.marker, true, name), 0) == 0))
        (void)fsync(fs->identity.state_fd);
    n->copy.marker = 0;
    fs_copy_unpause(fs, n);
}

static void unfinished_clean(struct fs *fs, const struct fs_place *p, const char *marker)
{
    char name[MARKER_BYTES], aside[NAME_MAX + 16];
    const struct fs_place to = {.parent = p->parent, .name = aside, .fd = p->fd};
    struct stat st;

    if (fstatat(p->fd, p->name, &st, AT_SYMLINK_NOFOLLOW))
        return;
    (void)snprintf(aside, sizeof(aside), "%s.incomplete", p->name);
    const bool may_pause = strcmp(marker_name(st.st_ino, true, name), marker) == 0;
    if (may_pause && fs_tree_rename(fs, p, &to, 0) == 0)
        env_warn(fs->env, "mount", "%s is kept as %s: a part of its space was not written", p->path,
                 aside);
    else if (strcmp(marker_name(st.st_ino, may_pause, name), marker) == 0 &&
             unlinkat(p->fd, p->name, 0) == 0)
        env_warn(fs->env, "mount", "%s was removed: the mount has ended while it was copied",
                 p->path);
}

void fs_copy_clean(struct fs *fs)
{
    DIR *state = opendir(fs_fd_path(fs->identity.state_fd).text);
    struct fs_place p;

    if (!state)
        return;
    for (const struct dirent *e; (e = readdir(state));) {
        char path[PATH_MAX] = "";
        if (!strstr(e->d_name, ".copy") ||
            readlinkat(dirfd(state), e->d_name, path, sizeof(path) - 1) <= 0)
            continue;
        if (fs_place_reach(fs, path, false, &p) == 0)
            unfinished_clean(fs, &p, e->d_name);
        fs_place_leave(fs, &p);
        (void)unlinkat(dirfd(state), e->d_name, 0);
    }
    (void)closedir(state);
}

/* ---- the latest imports ---------------------------------------------------------------------- */

static struct fs_import entry_of(const struct import *i, struct fs_database *d)
{
    return (struct fs_import){d, prng_hash(0, i->path, strlen(i->path)),
                              env_now_ns(i->fs->env) + FOLLOW_S * ENV_S_NS};
}

/* d: NULL after a refusal. */
static void import_record(const struct import *i, struct fs_database *d)
{
    struct fs_imports *all = &i->fs->imports;
    const struct fs_import entry = entry_of(i, d);

    pthread_mutex_lock(&i->fs->mutex);
    for (struct fs_import *e = all->at; e < all->at + FS_IMPORTS_MAX; e++)
        if (e->path_hash == entry.path_hash && (d || !e->database))
            *e = (struct fs_import){0};
    struct fs_import *slot = &all->at[all->count++ % FS_IMPORTS_MAX];
    struct fs_database *oldest = slot->database;
    *slot = entry;
    pthread_mutex_unlock(&i->fs->mutex);
    if (oldest)
        fs_database_settle(oldest);
}

/* Returns true if a main file was refused at this path before its WAL or journal had arrived. */
static bool main_was_refused(const struct import *i)
{
    const struct fs_import wanted = entry_of(i, NULL), *all = i->fs->imports.at;
    bool found = false;

    pthread_mutex_lock(&i->fs->mutex);
    for (const struct fs_import *e = all; e < all + FS_IMPORTS_MAX; e++)
        found |= !e->database && e->path_hash == wanted.path_hash;
    pthread_mutex_unlock(&i->fs->mutex);
    return found;
}

void fs_copy_expire(struct fs *fs)
{
    const uint64_t now_ns = env_now_ns(fs->env);

    pthread_mutex_lock(&fs->mutex);
    for (struct fs_import *e = fs->imports.at; e < fs->imports.at + FS_IMPORTS_MAX; e++) {
        struct fs_database *d = e->database;
        if (e->until_ns == 0 || now_ns < e->until_ns)
            continue;
        *e = (struct fs_import){0};
        pthread_mutex_unlock(&fs->mutex);
        if (d)
            fs_database_settle(d);
        pthread_mutex_lock(&fs->mutex);
    }
    pthread_mutex_unlock(&fs->mutex);
}

/* ---- loading --------------------------------------------------------------------------------- */

/* Opens the file whose name is that of the main file with this ending. Returns -1 with errno. */
static int sibling_open(const struct import *i, const char *ending, int flags)
{
    char path[PATH_MAX + 16];
    struct fs_place p;

    (void)snprintf(path, sizeof(path), "%s%s", i->path, ending);
    int error = fs_place_reach(i->fs, path, false, &p);
    const int fd = error ? -1 : openat(p.fd, p.name, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    error = error ? error : errno;
    fs_place_leave(i->fs, &p);
    errno = error;
    return fd;
}

static bool companion_waits(const struct import *i, enum mount_kind kind)
{
    const int fd = sibling_open(i, fs_endings[kind], O_RDONLY);
    struct stat st;
    const bool waits =
        fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && fs_replay_is_needed(fd);

    fs_close(fd);
    return waits;
}

/* After the refusal of a main file. The next copy may be newer than its WAL or journal, and would be
 * damaged by it. But mv may have removed its source, so only the user can decide. */
static void companion_set_aside(const struct import *i, enum mount_kind kind)
{
    char path[PATH_MAX + 16], name[NAME_MAX + 16];
    struct fs_place from;

    if (i->kind != MOUNT_MAIN || !companion_waits(i, kind))
        return;
    (void)snprintf(path, sizeof(path), "%s%s", i->path, fs_endings[kind]);
    if (fs_place_reach(i->fs, path, false, &from) == 0) {
        const struct fs_place to = {.parent = from.parent, .name = name, .fd = from.fd};
        (void)snprintf(name, sizeof(name), "%s.refused", from.name);
        if (fs_tree_rename(i->fs, &from, &to, 0) == 0)
            env_warn(i->fs->env, "mount", "%s is kept as %s, because its main file was refused",
                     path, name);
    }
    fs_place_leave(i->fs, &from);
}

static void companions_set_aside(const struct import *i)
{
    companion_set_aside(i, MOUNT_WAL);
    companion_set_aside(i, MOUNT_JOURNAL);
}

/* The file that is being renamed back does not count. */
static bool companion_is_aside(const struct import *i, enum mount_kind kind)
{
    char ending[MARKER_BYTES];
    struct stat st;

    (void)snprintf(ending, sizeof(ending), "%s.refused", fs_endings[kind]);
    const int fd = sibling_open(i, ending, O_PATH);
    const bool is_aside = fd >= 0 && (fstat(fd, &st) || st.st_ino != i->facts.st_ino);
    fs_close(fd);
    return is_aside;
}

static bool companion_has_arrived(const struct import *i, enum mount_kind kind)
{
    return companion_waits(i, kind) || companion_is_aside(i, kind);
}

static int set_aside_check(struct import *i, enum mount_kind kind)
{
    if (!companion_is_aside(i, kind))
        return 0;
    return err_set(&i->why, ERR_INVALID,
                   "an earlier attempt has left its %s.refused file; rename that back if the "
                   "source has not been used since, and otherwise remove it",
                   fs_endings[kind]);
}

/* Returns a new file without a name, or -1 with errno. */
static int scratch_open(const struct import *i)
{
    char name[MARKER_BYTES];

    (void)snprintf(name, sizeof(name), "%d.scratch", i->fd);
    const int fd =
        openat(i->fs->identity.state_fd, name, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd >= 0)
        (void)unlinkat(i->fs->identity.state_fd, name, 0);
    return fd;
}

/* Another user could change a database by leaving a WAL beside its path. */
static int owner_check(struct import *i, int file, const struct stat *companion)
{
    struct stat st;

    if (fstat(file, &st))
        return fs_system_error(&i->why, "its local file");
    if (companion->st_uid != st.st_uid && companion->st_uid != 0)
        return err_set(
            &i->why, ERR_DENIED,
            "the file and its WAL or journal belong to different users; copy both without "
            "their owner, and run chown afterwards");
    return 0;
}

/* Applies the WAL or journal, if there is one. *scratch: a copy of `file`; it is made if it is -1. */
static int companion_apply(struct import *i, int file, enum mount_kind kind, int *scratch)
{
    const int fd = kind == i->kind ? fcntl(i->fd, F_DUPFD_CLOEXEC, 0)
                                   : sibling_open(i, fs_endings[kind], O_RDONLY);
    const char *failure;
    struct stat st = {0};
    int rc = 0;

    if (fd < 0)
        return errno == ENOENT || errno == ENAMETOOLONG
                   ? set_aside_check(i, kind)
                   : fs_system_error(&i->why, "its WAL or journal");
    const bool is_guard = fstat(fd, &st) == 0 && S_ISDIR(st.st_mode);
    const bool is_needed = !is_guard && fs_replay_is_needed(fd);
    if (is_needed)
        rc = owner_check(i, file, &st);
    if (is_needed && rc == 0) {
        if (*scratch < 0 && ((*scratch = scratch_open(i)) < 0 || !fs_content_copy(file, *scratch)))
            rc = fs_system_error(&i->why, "a temporary copy");
        else if ((failure = fs_replay(*scratch, fd, kind)))
            rc = err_set(&i->why, ERR_INVALID, "%s", failure);
    }
    (void)close(fd);
    return rc;
}

static int file_send(struct import *i, int fd, uint64_t if_index)
{
    uint8_t header[FILE_HEADER_BYTES];
    struct env_fetch_body body = {.head = {header, sizeof(header)}, .offset = sizeof(header)};
    const char *refusal = fs_content_check(fd, &body.len);

    if (refusal)
        return err_set(&i->why, ERR_INVALID, "%s", refusal);
    if (pread(fd, header, sizeof(header), 0) != sizeof(header) ||
        env_file_open(i->fs->env, fs_fd_path(fd).text, ENV_FILE_READONLY, &body.file))
        return err_set(&i->why, ERR_IO, "it cannot be read");
    body.len -= sizeof(header);
    /* As with --import: automatic maintenance could precede the first write of the program. */
    struct wire_settings settings = wire_settings_unpack(get_be32(header + FILE_SETTINGS_AT));
    if (settings.maintenance != WIRE_SWITCH_ON)
        settings.maintenance = WIRE_SWITCH_OFF;
    put_be32(header + FILE_SETTINGS_AT, wire_settings_pack(settings));
    const int rc = fs_cluster_load(i->fs, i->path, body, if_index, &i->why);
    env_file_close(body.file);
    return rc;
}

/* Writes the new file `fd` durably, or leaves none: a truncated one would be taken for the original. */
static bool original_write(const struct import *i, int original, int fd, const struct fs_place *p)
{
    const int directory = openat(p->fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    (void)!fchown(fd, i->facts.st_uid, i->facts.st_gid);
    const bool is_durable =
        directory >= 0 && fs_content_copy(original, fd) && fsync(fd) == 0 && fsync(directory) == 0;
    if (!is_durable)
        (void)unlinkat(p->fd, p->name, 0);
    fs_close(directory);
    return is_durable;
}

/* Nothing in a WAL or journal says to which version of a file it belongs, and an old one undoes commits. mv
 * removes its source, so the main file is kept as FILE.imported, or else as FILE.2.imported and so on. */
static int original_save(struct import *i, int original)
{
    enum { NAMES_MAX = 100 };
    char path[sizeof(i->saved_path)];
    bool is_taken = true, is_saved = false;

    for (int number = 1; is_taken && number <= NAMES_MAX; number++) {
        struct fs_place p;
        if (number == 1)
            (void)snprintf(path, sizeof(path), "%s.imported", i->path);
        else
            (void)snprintf(path, sizeof(path), "%s.%d.imported", i->path, number);
        const int error = fs_place_reach(i->fs, path, false, &p);
        const int fd =
            error ? -1 : openat(p.fd, p.name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        is_taken = !error && fd < 0 && errno == EEXIST;
        is_saved = fd >= 0 && original_write(i, original, fd, &p);
        fs_close(fd);
        fs_place_leave(i->fs, &p);
    }
    if (!is_saved)
        return err_set(
            &i->why, ERR_DENIED,
            "the original cannot be kept as %s; free some space, or open the source with "
            "SQLite once and copy it without a WAL or journal",
            path);
    memcpy(i->saved_path, path, sizeof(path));
    return 0;
}

/* After the refusal of a main file, which then stays where it came from. */
static void original_discard(struct import *i)
{
    struct fs_place p;

    if (fs_place_reach(i->fs, i->saved_path, false, &p) == 0)
        (void)fs_tree_remove(i->fs, &p, 0);
    fs_place_leave(i->fs, &p);
    i->saved_path[0] = '\0';
}

/* Loads a main file with its WAL or journal, and changes none of them. */
static int files_load(struct import *i, int file, uint64_t if_index)
{
    struct flock range = {
        .l_type = F_WRLCK, .l_start = FS_SQLITE_LOCKS_AT, .l_len = FS_SQLITE_LOCKS_BYTES};
    int scratch = -1;

    if (i->node && i->node->copy.space != FS_SPACE_GROWS &&
        i->node->copy.written_bytes < (uint64_t)i->facts.st_size)
        return err_set(&i->why, ERR_INVALID,
                       "it is incomplete: only a part of its space was written");
    if (fcntl(file, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK)
        return err_set(&i->why, ERR_DENIED, "a program uses it as a local file");
    int rc = companion_apply(i, file, MOUNT_JOURNAL, &scratch);
    rc = rc ? rc : companion_apply(i, file, MOUNT_WAL, &scratch);
    if (i->kind == MOUNT_MAIN && rc == 0 && scratch >= 0)
        rc = original_save(i, file);
    if (rc == 0)
        rc = file_send(i, scratch >= 0 ? scratch : file, if_index);
    if (rc && i->kind == MOUNT_MAIN && i->saved_path[0])
        original_discard(i);
    if (rc == 0 && i->saved_path[0])
        env_warn(i->fs->env, "mount",
                 "%s has a WAL or journal; in case that is outdated, its original is kept as %s",
                 i->path, i->saved_path);
    if (rc == 0)
        env_log(i->fs->env, "mount", "%s was imported%s", i->path,
                scratch >= 0 ? " with its WAL or journal" : "");
    fs_close(scratch);
    return rc;
}

static void original_keep(const struct import *i, struct fs_database *d, struct fs_origin origin)
{
    pthread_mutex_lock(&d->change_mutex);
    if (d->handle_count == 0 && !d->guarded && d->original.fd < 0) {
        d->original.origin = origin;
        d->original.fd = fcntl(i->fd, F_DUPFD_CLOEXEC, 0);
    }
    pthread_mutex_unlock(&d->change_mutex);
    import_record(i, d);
}

/* The directory was not locked during the load, so the file may have got another name. */
static void replaced_discard(const struct import *i, struct fs_node *replaced)
{
    char path[PATH_MAX];

    if (replaced && !replaced->database && fs_node_path(i->fs, replaced, NULL, path) == 0 &&
        strcmp(path, i->path) == 0)
        fs_tree_discard(i->fs, replaced);
}

/* replaced: another local file that has the path, or NULL. */
static int main_import(struct import *i, struct fs_node *replaced)
{
    char name[FS_NAME_BYTES];
    struct fs_record record;
    const int rc = files_load(i, i->fd, fs_default_empty_index(i->fs, i->path));

    if (fs_default_has_path(i->fs, i->path))
        i->fs->vacant_ns = 0;
    if (rc && !companion_has_arrived(i, MOUNT_WAL) && !companion_has_arrived(i, MOUNT_JOURNAL))
        import_record(i, NULL); /* one of them may follow */
    if (rc)
        return rc;
    /* Before the placeholder exists: from then until original_keep, a WAL cannot be created. */
    if (!fs_options_database(&i->fs->options, slice_str(i->path), name) ||
        fs_cluster_find(i->fs, name, FS_AWAIT_LEADER, &record, &i->why))
        record = (struct fs_record){0};
    copy_end(i->fs, i->node, true);
    replaced_discard(i, replaced);
    struct fs_database *d = fs_database_at(i->fs, i->path, true);
    if (!d) /* a later lookup creates the placeholder */
        return 0;
    original_keep(i, d, (struct fs_origin){record.id, record.altered_index});
    fs_database_inherit(d, &i->facts);
    return 0;
}

/* Without a database, a WAL or journal stays local until its main file arrives. */
static int early_companion_check(struct import *i)
{
    char name[FS_NAME_BYTES];
    struct fs_record record;

    if (i->fs->options.supervisor.single && !i->fs->standby.is_active)
        return err_set(&i->why, ERR_DENIED, "this host is a standby");
    if (main_was_refused(i)) /* mv must not separate them */
        return err_set(
            &i->why, ERR_INVALID,
            "its main file was refused; open the source with SQLite once, and copy it again");
    if (companion_is_aside(i, i->kind))
        return set_aside_check(i, i->kind);
    if (faccessat(i->fs->root.pinned, i->path, F_OK, 0) == 0 ||
        !fs_options_database(&i->fs->options, slice_str(i->path), name))
        return 0;
    const int rc = fs_cluster_find(i->fs, name, FS_AWAIT_LEADER, &record, &i->why);
    if (rc == 0)
        return err_set(&i->why, ERR_DENIED, "its database exists already");
    return rc == ERR_NO_DATABASE ? 0 : rc;
}

/* Loads the original again, now with its WAL or journal. The caller holds change_mutex. */
static int original_load(struct import *i, const struct fs_database *d)
{
    const struct fs_origin *o = &d->original.origin;
    struct fs_record record;
    const int rc = fs_cluster_find(i->fs, d->name, FS_AWAIT_LEADER, &record, &i->why);

    if (rc)
        return rc;
    if (o->index == 0 || record.id != o->id)
        return err_set(&i->why, ERR_DENIED,
                       "its database may have been replaced since it was imported");
    return files_load(i, d->original.fd, o->index);
}

static int companion_import(struct import *i, struct fs_database *d)
{
    struct wire_version version;
    int rc;

    if (!d)
        return early_companion_check(i);
    pthread_mutex_lock(&d->change_mutex);
    const int original = d->original.fd;
    if (original < 0)
        rc = err_set(&i->why, ERR_DENIED, "its database has been used since it was imported");
    else
        rc = owner_check(i, original, &i->facts);
    rc = rc ? rc
            : original_save(i, original); /* first, because a refused WAL fits only the original */
    rc = rc ? rc : original_load(i, d);
    if (rc && i->saved_path[0])
        env_warn(i->fs->env, "mount", "the original of %s is kept as %s", i->path, i->saved_path);
    if (rc == 0 && fs_cluster_version(i->fs, d->name, FS_AWAIT_LEADER, &version) == 0)
        mount_complete(i->fs->mount, d->name, &version); /* a reader may have opened the replica */
    pthread_mutex_unlock(&d->change_mutex);
    return rc;
}

/* path: that the file has or gets. Close i->fd also after an error. */
static int import_open(struct import *i, const char *path, int flags)
{
    (void)text_copy(i->path, sizeof(i->path), slice_str(path));
    i->kind = fs_ending_cut(i->path);
    i->fd = fs_node_open(i->fs, i->node, flags | O_NONBLOCK);
    return i->fd < 0 || fstat(i->fd, &i->facts)
               ? fs_system_error(&i->why, "its local file cannot be opened")
               : 0;
}

static bool import_is_wanted(const struct import *i)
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
    if (destination_of(i->fs, i->path) != IMPORTS)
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
static int import_run(struct import *i, struct fs_node *replaced)
{
    path_lock(i);
    if (destination_of(i->fs, i->path) != IMPORTS)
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
    return companion_import(i, fs_database_at(i->fs, i->path, false));
}

/* Returns the errno for the caller, which cannot tell the reason. So the log line has no limit. */
static int import_close(struct import *i, const char *path, int rc)
{
    path_unlock(i);
    fs_close(i->fd);
    if (rc)
        env_warn(i->fs->env, "mount", "%s %s imported: %s", path,
                 rc == ERR_TIMEOUT ? "may not have been" : "was not", i->why.text);
    return fs_cluster_errno(rc);
}

/* ---- the calls ------------------------------------------------------------------------------- */

/* At a write to the start of a file. bytes: that start, as it will be after the write. */
static int copy_begin(struct fs *fs, struct fs_handle *h, struct slice bytes)
{
    const bool opens_like_sqlite = (h->flags & (O_ACCMODE | O_TRUNC | O_EXCL)) == O_RDWR;
    const bool is_sqlite = fs_content_of(bytes) == FS_SQLITE;
    char path[PATH_MAX], base[PATH_MAX];

    if (fs_node_path(fs, h->node, NULL, path))
        return 0;
    const enum destination destination = destination_of(fs, path);
    if (destination == KEEPS_LOCAL)
        return 0;
    if (is_sqlite && opens_like_sqlite)
        return fs_refuse(fs, EPERM,
                         "%s: a SQLite file that is written without locks would not be replicated; "
                         "copy it with cp, or use --local GLOB",
                         path);
    (void)text_copy(base, sizeof(base), slice_str(path));
    const enum mount_kind kind = fs_ending_cut(base);
    const bool is_new = h->found_empty || h->node->copy.is_paused;
    const bool is_companion =
        kind != MOUNT_MAIN && kind != MOUNT_SHM && fs_content_has_magic(bytes, kind);
    const bool is_other_main =
        destination == IMPORTS && kind == MOUNT_MAIN && is_new && !opens_like_sqlite;
    if (!is_sqlite && !is_companion && !is_other_main)
        return 0;
    /* Only what certainly is a file of SQLite may be removed after a crash. */
    if (is_new && (is_sqlite || (is_companion && bytes.len >= sizeof(uint32_t))))
        marker_create(fs, h, path);
    h->node->copy.is_new = is_new;
    h->node->copy.state = FS_COPY_WRITING;
    return 0;
}

/* A tool may write even the first bytes of a file in pieces. */
static int start_write(struct fs *fs, struct fs_handle *h, struct slice bytes, size_t offset)
{
    uint8_t start[START_BYTES] = {0};

    ASSERT(offset < START_BYTES);
    if (offset == 0 && bytes.len >= START_BYTES)
        return copy_begin(fs, h, bytes);
    const int fd = fs_node_open(fs, h->node, O_RDONLY | O_NONBLOCK); /* h may be only for writing */
    const ssize_t got = fd < 0 ? 0 : pread(fd, start, START_BYTES, 0);
    const size_t len = min_u64(bytes.len, START_BYTES - offset);
    fs_close(fd);
    memcpy(start + offset, bytes.data, len);
    return copy_begin(fs, h, slice_of(start, max_u64(got > 0 ? (size_t)got : 0, offset + len)));
}

int fs_copy_write(struct fs *fs, struct fs_handle *h, struct slice *bytes, off_t offset)
{
    struct fs_copy *c = &h->node->copy;
    int error = 0;

    ASSERT(h->fd >= 0);
    pthread_mutex_lock(&c->mutex);
    if (c->state == FS_COPY_ENDED || h->node->database)
        error = fs_refuse(fs, EPERM, "a file was written after it had been imported or refused");
    else if (c->state != FS_COPY_NONE || c->is_companion)
        c->state = FS_COPY_WRITING;
    else if (offset < START_BYTES)
        error = start_write(fs, h, *bytes, (size_t)offset);
    const ssize_t written = error ? 0 : pwrite(h->fd, bytes->data, bytes->len, offset);
    if (written < 0) {
        error = errno;
    } else {
        bytes->len = (size_t)written;
        c->written_bytes += bytes->len;
    }
    pthread_mutex_unlock(&c->mutex);
    return error;
}

void fs_copy_resized(struct fs_node *n, off_t former_bytes, off_t bytes, enum fs_space how)
{
    pthread_mutex_lock(&n->copy.mutex);
    if (former_bytes == 0 || bytes == 0) {
        n->copy.written_bytes = 0;
        n->copy.is_companion = false;
        n->copy.space = bytes > 0 ? how : FS_SPACE_GROWS;
    } else if (how == FS_SPACE_SIZED && n->copy.space == FS_SPACE_RESERVED) {
        n->copy.space = how; /* a tool that skips zeros will not write the rest later */
    }
    pthread_mutex_unlock(&n->copy.mutex);
}

static void copy_finish(struct fs *fs, struct fs_node *n)
{
    struct import i = {.fs = fs, .node = n, .fd = -1};
    char path[PATH_MAX];
    bool is_wanted = false;
    int rc = 0;

    if (fs_node_path(fs, n, NULL, path) == 0 && destination_of(fs, path) != KEEPS_LOCAL &&
        (rc = import_open(&i, path, O_RDONLY)) == 0) {
        is_wanted = import_is_wanted(&i);
        if (is_wanted)
            rc = import_run(&i, NULL);
        else if (i.kind == MOUNT_MAIN && i.facts.st_nlink > 0)
            (void)fs_refuse(fs, 0, "%s stays local: it is not a SQLite file", path);
    }
    n->copy.error = import_close(&i, path, rc);
    if (rc) {
        n->copy.state = FS_COPY_REFUSED;
    } else if (n->copy.state != FS_COPY_ENDED) {
        n->copy.is_companion = is_wanted;
        n->copy.is_new = false;
        copy_end(fs, n, false);
    }
}

static void copy_abandon(struct fs *fs, struct fs_node *n)
{
    struct import i = {.fs = fs};

    if (n->copy.is_new && fs_node_path(fs, n, NULL, i.path) == 0) {
        i.kind = fs_ending_cut(i.path);
        companions_set_aside(&i);
    }
    copy_end(fs, n, n->copy.is_new);
}

/* restic reserves the space of a file, and opens it again for each part. Returns true if parts are
 * missing. Only the node has their size, so it must outlast the kernel's references. */
static bool copy_pause(struct fs *fs, const struct fs_handle *h)
{
    struct fs_copy *c = &h->node->copy;
    struct stat st;

    if (c->space != FS_SPACE_RESERVED || fstat(h->fd, &st) || st.st_nlink == 0 ||
        c->written_bytes >= (uint64_t)st.st_size) {
        fs_copy_unpause(fs, h->node);
        return false;
    }
    fs_node_hold(fs, h->node);
    if (atomic_exchange(&c->is_paused, true))
        fs_node_forget(fs, h->node, 1);
    return true;
}

/* A child process that closes an inherited descriptor also gets here, while the copy continues. */
int fs_copy_close(struct fs *fs, struct fs_handle *h, pid_t thread, bool is_last)
{
    struct fs_copy *c = &h->node->copy;

    if (h->node->database || (h->flags & O_ACCMODE) == O_RDONLY)
        return 0;
    pthread_mutex_lock(&c->mutex);
    const bool is_paused = copy_pause(fs, h);
    if (c->state == FS_COPY_WRITING && !is_paused)
        copy_finish(fs, h->node);
    const int error = c->state == FS_COPY_NONE ? 0 : c->error;
    if (c->state == FS_COPY_REFUSED && (is_last || thread == h->opener) &&
        h->node->plain_writers <= 1)
        copy_abandon(fs, h->node);
    pthread_mutex_unlock(&c->mutex);
    return error;
}

bool fs_copy_is_import(struct fs *fs, struct fs_node *n, const char *path)
{
    struct import i = {.fs = fs, .node = n, .fd = -1};
    const bool is_import = destination_of(fs, path) != KEEPS_LOCAL &&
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

int fs_copy_rename(struct fs *fs, const struct fs_change *c)
{
    struct import i = {.fs = fs, .node = c->node};

    pthread_mutex_lock(&c->node->copy.mutex);
    int rc = import_open(&i, c->new_path, O_RDONLY);
    rc = rc ? rc : import_run(&i, c->replaced);
    if (rc && !c->replaced)
        companions_set_aside(&i);
    const int error = rc == 0 && i.kind != MOUNT_MAIN ? companion_rename(fs, c) : 0;
    const int refusal = import_close(&i, c->new_path, rc);
    pthread_mutex_unlock(&c->node->copy.mutex);
    return refusal ? refusal : error;
}

int fs_copy_check(struct fs *fs, struct fs_node *n, const char *path)
{
    const int fd = fs_node_open(fs, n, O_RDONLY | O_NONBLOCK);
    uint64_t bytes;
    const char *refusal = fd < 0 ? "it cannot be read" : fs_content_check(fd, &bytes);

    fs_close(fd);
    if (!refusal)
        return 0;
    return fs_refuse(fs, EPERM, "%s was not replaced, because the new file is refused: %s", path,
                     refusal);
}

int fs_copy_move(struct fs_database *d, const char *path)
{
    struct import i = {.fs = d->fs, .fd = -1};

    (void)text_copy(i.path, sizeof(i.path), slice_str(path));
    path_lock(&i);
    const bool has_companion = companion_waits(&i, MOUNT_WAL) || companion_waits(&i, MOUNT_JOURNAL);
    const int error = has_companion ? EPERM : fs_database_remove(d, path);
    path_unlock(&i);
    if (!has_companion)
        return error;
    return fs_refuse(d->fs, error, "%s was not renamed: %s has the WAL or journal of another file",
                     d->path, path);
}

static int file_adopt(struct import *i, const char *path, pid_t thread)
{
    bool created = false;
    int rc = import_open(i, path, O_RDWR);

    if (rc)
        return rc;
    if (i->facts.st_nlink != 1 || i->kind != MOUNT_MAIN)
        return err_set(&i->why, ERR_INVALID,
                       "a database has one name, which is not that of a WAL or journal");
    path_lock(i);
    rc = i->facts.st_size > 0 ? files_load(i, i->fd, 0)
                              : fs_cluster_create(i->fs, path, &created, &i->why);
    if (rc)
        return rc;
    copy_end(i->fs, i->node, false);
    errno = fs_placeholder_convert(i->fs, i->node, i->fd, path, i->facts.st_size);
    if (errno)
        return fs_system_error(&i->why, "its placeholder");
    if (created)
        fs_unused_begin(i->node->database, thread);
    return 0;
}

int fs_copy_adopt(struct fs *fs, const struct fs_handle *h, const struct fuse_ctx *caller)
{
    struct fs_node *n = h->node;
    struct import i = {.fs = fs, .node = n, .fd = -1};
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
    const int rc = n->database ? 0 : file_adopt(&i, path, caller->pid);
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
