/* fs_load.c — applies the WAL or journal of a local SQLite file to a temporary copy, and loads the result
 * into the cluster. Whatever the outcome, the user can get back each file as it has arrived. */
#include "fs_import.h"

#include <rq/wire/settings.h>
#include <rq/wire/sqlite_file.h>

enum { SHORT_NAME_BYTES = 40 };

/* Opens the file whose name is that of the main file with this ending. Returns -1 with errno. */
static int sibling_open(const struct fs_import *i, const char *ending, int flags)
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

static bool companion_waits(const struct fs_import *i, enum mount_kind kind)
{
    const int fd = sibling_open(i, fs_endings[kind], O_RDONLY);
    struct stat st;
    const bool waits =
        fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && fs_replay_is_needed(fd);

    fs_close(fd);
    return waits;
}

bool fs_load_has_companion(const struct fs_import *i)
{
    return companion_waits(i, MOUNT_WAL) || companion_waits(i, MOUNT_JOURNAL);
}

/* After the refusal of a main file. The next copy may be newer than its WAL or journal, and would be
 * damaged by it. But mv may have removed its source, so only the user can decide. */
static void companion_set_aside(const struct fs_import *i, enum mount_kind kind)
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

void fs_load_set_aside(const struct fs_import *i)
{
    companion_set_aside(i, MOUNT_WAL);
    companion_set_aside(i, MOUNT_JOURNAL);
}

/* The file that is being renamed back does not count. */
bool fs_load_is_aside(const struct fs_import *i, enum mount_kind kind)
{
    char ending[SHORT_NAME_BYTES];
    struct stat st;

    (void)snprintf(ending, sizeof(ending), "%s.refused", fs_endings[kind]);
    const int fd = sibling_open(i, ending, O_PATH);
    const bool is_aside = fd >= 0 && (fstat(fd, &st) || st.st_ino != i->facts.st_ino);
    fs_close(fd);
    return is_aside;
}

int fs_load_aside_check(struct fs_import *i, enum mount_kind kind)
{
    if (!fs_load_is_aside(i, kind))
        return 0;
    return err_set(&i->why, ERR_INVALID,
                   "an earlier attempt has left its %s.refused file; rename that back if the "
                   "source has not been used since, and otherwise remove it",
                   fs_endings[kind]);
}

/* Returns a new file without a name, or -1 with errno. */
static int scratch_open(const struct fs_import *i)
{
    char name[SHORT_NAME_BYTES];

    (void)snprintf(name, sizeof(name), "%d.scratch", i->fd);
    const int fd =
        openat(i->fs->identity.state_fd, name, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd >= 0)
        (void)unlinkat(i->fs->identity.state_fd, name, 0);
    return fd;
}

/* Another user could change a database by leaving a WAL beside its path. */
int fs_load_owner_check(struct fs_import *i, int file, const struct stat *companion)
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
static int companion_apply(struct fs_import *i, int file, enum mount_kind kind, int *scratch)
{
    const int fd = kind == i->kind ? fcntl(i->fd, F_DUPFD_CLOEXEC, 0)
                                   : sibling_open(i, fs_endings[kind], O_RDONLY);
    const char *failure;
    struct stat st = {0};
    int rc = 0;

    if (fd < 0)
        return errno == ENOENT || errno == ENAMETOOLONG
                   ? fs_load_aside_check(i, kind)
                   : fs_system_error(&i->why, "its WAL or journal");
    const bool is_guard = fstat(fd, &st) == 0 && S_ISDIR(st.st_mode);
    const bool is_needed = !is_guard && fs_replay_is_needed(fd);
    if (is_needed)
        rc = fs_load_owner_check(i, file, &st);
    if (is_needed && rc == 0) {
        if (*scratch < 0 && ((*scratch = scratch_open(i)) < 0 || !fs_content_copy(file, *scratch)))
            rc = fs_system_error(&i->why, "a temporary copy");
        else if ((failure = fs_replay(*scratch, fd, kind)))
            rc = err_set(&i->why, ERR_INVALID, "%s", failure);
    }
    (void)close(fd);
    return rc;
}

static int file_send(struct fs_import *i, int fd, uint64_t if_index)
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
static bool original_write(const struct fs_import *i, int original, int fd,
                           const struct fs_place *p)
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
int fs_load_original_save(struct fs_import *i, int original)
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
static void original_discard(struct fs_import *i)
{
    struct fs_place p;

    if (fs_place_reach(i->fs, i->saved_path, false, &p) == 0)
        (void)fs_tree_remove(i->fs, &p, 0);
    fs_place_leave(i->fs, &p);
    i->saved_path[0] = '\0';
}

int fs_load_files(struct fs_import *i, int file, uint64_t if_index)
{
    struct flock range = {
        .l_type = F_WRLCK, .l_start = FS_SQLITE_LOCKS_AT, .l_len = FS_SQLITE_LOCKS_BYTES};
    int scratch = -1;

    if (fcntl(file, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK)
        return err_set(&i->why, ERR_DENIED, "a program uses it as a local file");
    int rc = companion_apply(i, file, MOUNT_JOURNAL, &scratch);
    rc = rc ? rc : companion_apply(i, file, MOUNT_WAL, &scratch);
    if (i->kind == MOUNT_MAIN && rc == 0 && scratch >= 0)
        rc = fs_load_original_save(i, file);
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
