/* fs_paths.c — finds processes that would combine a file of the mount with one from elsewhere.
 *
 * SQLite keeps the main file open, and opens the WAL later, by its path. That path leads to another
 * directory if a bind mount was removed or moved, if something was mounted over it, if the process has
 * changed its root, or if only the main file is bind-mounted. A commit to that WAL would make no call to
 * the mount, so the lock before it is refused. fs_guards.c protects only the covered directory.
 *
 * This process must not use a path into its own mount, so it reads the tables of proc(5). */
#include "fs_int.h"

#include <dirent.h>
#include <poll.h>
#include <rq/util/prng.h>

enum { TABLE_BYTES_MAX = 64 << 20, READ_BYTES = 4096, PROC_PATH_BYTES = 64 + NAME_MAX };

struct entry { /* a line of mountinfo */
    unsigned long id, parent;
    const char *root, *point; /* what is mounted, and where; "" for "/" */
    bool is_ours;
};

struct process {
    pid_t thread;
    char path[PATH_MAX + 1];        /* of the database, from the root of our file system */
    ino_t inode;                    /* of its main file */
    struct buf text, entries;       /* of its mountinfo */
    const struct fs_points *former; /* NULL: unknown */
};

struct descriptors { /* of a process, for one database */
    unsigned mains, deleted_placeholders;
    unsigned stray_mains, stray_wals; /* their paths do not lead to the directory in the mount */
};

/* ---- the mounts of a process ----------------------------------------------------------------- */

static int table_open(pid_t thread)
{
    char path[PROC_PATH_BYTES];

    (void)snprintf(path, sizeof(path), "/proc/%d/mountinfo", (int)thread);
    return open(path, O_RDONLY | O_CLOEXEC);
}

/* Decodes the octal escapes in place. */
static const char *path_decode(char *path)
{
    char *to = path;

    for (const char *from = path; *from; to++) {
        if (*from == '\\' && strnlen(from, 4) == 4) {
            *to = (char)((from[1] & 3) << 6 | (from[2] & 7) << 3 | (from[3] & 7));
            from += 4;
        } else {
            *to = *from++;
        }
    }
    *to = '\0';
    return strcmp(path, "/") == 0 ? "" : path;
}

static bool table_parse(struct process *p, unsigned device)
{
    enum { ID, PARENT, DEVICE, ROOT, POINT, FIELD_COUNT };
    char ours[16], *fields[FIELD_COUNT];

    (void)snprintf(ours, sizeof(ours), "0:%u", device);
    for (char *rest = (char *)p->text.data, *line; (line = strsep(&rest, "\n"));) {
        for (size_t i = 0; i < FIELD_COUNT; i++)
            fields[i] = strsep(&line, " ");
        if (!fields[POINT])
            continue;
        const struct entry e = {strtoul(fields[ID], NULL, 10), strtoul(fields[PARENT], NULL, 10),
                                path_decode(fields[ROOT]), path_decode(fields[POINT]),
                                strcmp(fields[DEVICE], ours) == 0};
        if (buf_append(&p->entries, &e, sizeof(e)))
            return false;
    }
    return true;
}

/* Reads the table of mounts of a process. Returns false if that fails; call process_fini in any
 * case. */
static bool process_init_at(struct process *p, const struct fs *fs, const char *path, pid_t thread)
{
    const int fd = table_open(thread);
    char bytes[READ_BYTES];
    ssize_t got;

    *p = (struct process){.thread = thread, .path = "/"};
    (void)text_copy(p->path + 1, PATH_MAX, slice_str(path));
    buf_init(&p->text, TABLE_BYTES_MAX);
    buf_init(&p->entries, TABLE_BYTES_MAX);
    if (fd < 0)
        return false;
    while ((got = read(fd, bytes, sizeof(bytes))) > 0 &&
           buf_append(&p->text, bytes, (size_t)got) == 0)
        continue;
    (void)close(fd);
    const unsigned device = fs->device;
    return got == 0 && device && buf_append_byte(&p->text, 0) == 0 && table_parse(p, device);
}

static bool process_init(struct process *p, struct fs_database *d, pid_t thread)
{
    const bool is_known = process_init_at(p, d->fs, d->path, thread);

    pthread_mutex_lock(&d->fs->mutex);
    p->inode = d->facts.st_ino;
    pthread_mutex_unlock(&d->fs->mutex);
    return is_known;
}

static void process_fini(struct process *p)
{
    buf_fini(&p->text);
    buf_fini(&p->entries);
}

/* Returns NULL after the last one. */
static const struct entry *entry_at(const struct process *p, size_t at)
{
    const struct entry *entries = (const void *)p->entries.data;

    return at < buf_len(&p->entries) / sizeof(*entries) ? &entries[at] : NULL;
}

static const struct entry *entry_find(const struct process *p, unsigned long id)
{
    const struct entry *e;

    for (size_t i = 0; (e = entry_at(p, i)) && e->id != id; i++)
        continue;
    return e;
}

static bool is_below(const char *path, const char *directory)
{
    const size_t len = strlen(directory);

    return strncmp(path, directory, len) == 0 && path[len] == '/';
}

/* Returns true if another mount on this one hides the path. One on "/" has no effect. */
static bool is_covered(const struct process *p, const struct entry *mount, const char *path)
{
    const struct entry *e;

    for (size_t i = 0; (e = entry_at(p, i)); i++)
        if (e->parent == mount->id && e->point[0] && is_below(path, e->point))
            return true;
    return false;
}

static struct fs_point point_of(const struct entry *e)
{
    return (struct fs_point){.mount_id = e->id,
                             .path_hash = prng_hash(0, e->point, strlen(e->point))};
}

static bool has_moved(const struct process *p, const struct entry *mount)
{
    const struct fs_point now = point_of(mount);

    for (size_t i = 0; p->former && i < p->former->count; i++)
        if (p->former->at[i].mount_id == now.mount_id)
            return p->former->at[i].path_hash != now.path_hash;
    return false;
}

/* Returns true if the process reaches the directory of the database through this mount. */
static bool is_reachable(const struct process *p, const struct entry *mount)
{
    char file[2 * PATH_MAX];
    const char *path = file;

    if (!mount || !is_below(p->path, mount->root) || has_moved(p, mount))
        return false;
    ASSERT(mount->is_ours);
    (void)snprintf(file, sizeof(file), "%s%s", mount->point, p->path + strlen(mount->root));
    for (size_t depth = 0; mount && mount->point[0] && entry_at(p, depth); depth++) {
        if (is_covered(p, mount, path))
            return false;
        path = mount->point;
        mount = entry_find(p, mount->parent);
    }
    return !mount || !is_covered(p, mount, path);
}

/* Returns true for a bind mount of only the main file. */
static bool is_file_mount(const struct process *p, const struct entry *e)
{
    return e && e->is_ours && strcmp(e->root, p->path) == 0;
}

static bool has_file_mount(const struct process *p)
{
    const struct entry *e;

    for (size_t i = 0; (e = entry_at(p, i)); i++)
        if (is_file_mount(p, e))
            return true;
    return false;
}

static struct fs_points points_of(const struct process *p)
{
    struct fs_points points = {0};
    const struct entry *e;

    for (size_t i = 0; (e = entry_at(p, i)) && points.count < FS_POINTS_MAX; i++) {
        if (e->is_ours) {
            points.at[points.count] = point_of(e);
            points.at[points.count++].is_reachable = is_reachable(p, e);
        }
    }
    return points;
}

/* ---- its descriptors ------------------------------------------------------------------------- */

/* Returns 0 if the field is missing, like "ino" before Linux 5.14. */
static uint64_t field_of(const char *info, const char *name)
{
    const char *at = strstr(info, name);

    return at ? strtoull(at + strlen(name), NULL, 10) : 0;
}

/* Adds one descriptor of the process to *out, if it is a main file, a WAL or a deleted placeholder
 * of the database. number, target: the name and the content of its link in /proc/PID/fd. */
static void descriptor_count(const struct process *p, const char *number, const char *target,
                             struct descriptors *out)
{
    char path[PROC_PATH_BYTES], info[256] = "";

    (void)snprintf(path, sizeof(path), "/proc/%d/fdinfo/%s", (int)p->thread, number);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    const ssize_t got = read(fd, info, sizeof(info) - 1);
    (void)close(fd);
    if (got <= 0)
        return;
    const char *file = strrchr(p->path, '/'), *name = strrchr(target, '/');
    const char *ending = strncmp(name, file, strlen(file)) == 0 ? name + strlen(file) : "other";
    const bool is_deleted = strcmp(ending, " (deleted)") == 0;
    const uint64_t inode = field_of(info, "\nino:");
    const struct entry *mount = entry_find(p, (unsigned long)field_of(info, "\nmnt_id:"));
    const bool has_name = !ending[0] || is_deleted || is_file_mount(p, mount);

    if (mount && !mount->is_ours) {
        out->deleted_placeholders += is_deleted;
    } else if (has_name && (inode == 0 || inode == p->inode)) {
        out->mains++;
        out->stray_mains += !is_reachable(p, mount);
    } else if (strncmp(ending, "-wal", 4) == 0 &&
               (inode == 0 || inode == fs_inode_of(p->inode, MOUNT_WAL))) {
        out->stray_wals += !is_reachable(p, mount);
    }
}

/* Returns false if they cannot be listed. */
static bool descriptors_count(struct fs_database *d, pid_t thread, const struct fs_points *former,
                              struct descriptors *out)
{
    char path[PROC_PATH_BYTES], target[PATH_MAX + 1];
    struct process p;
    bool has_read = false;

    *out = (struct descriptors){0};
    (void)snprintf(path, sizeof(path), "/proc/%d/fd", (int)thread);
    DIR *list = process_init(&p, d, thread) ? opendir(path) : NULL;
    p.former = former;
    for (const struct dirent *e; list && (e = readdir(list));) {
        const ssize_t len = readlinkat(dirfd(list), e->d_name, target, PATH_MAX);
        if (len <= 0 || target[0] != '/')
            continue;
        target[len] = '\0';
        has_read = true;
        descriptor_count(&p, e->d_name, target, out);
    }
    if (list)
        (void)closedir(list);
    process_fini(&p);
    return has_read;
}

/* ---- the checks ------------------------------------------------------------------------------ */

/* A mount can be gone by the first lock. Flags and size exclude most ordinary files cheaply. */
void fs_paths_note_local(struct fs *fs, struct fs_handle *h)
{
    enum { PAGE_BYTES_MIN = 512 };
    char path[PATH_MAX];
    struct process p;
    struct stat st;

    if ((h->flags & (O_ACCMODE | O_TRUNC | O_EXCL | O_APPEND)) != O_RDWR || fstat(h->fd, &st) ||
        st.st_size % PAGE_BYTES_MIN != 0 || fs_node_path(fs, h->node, NULL, path))
        return;
    if (process_init_at(&p, fs, path, h->opener))
        h->watch.points = points_of(&p);
    process_fini(&p);
}

void fs_paths_watch(struct fs_handle *h, pid_t thread)
{
    struct process p;

    ASSERT(h->watch.table_fd < 0);
    h->watch.table_fd = table_open(thread);
    h->watch.is_verified = true; /* the process has just used its path */
    h->watch.awaits_lock = h->node->kind == MOUNT_MAIN;
    if (process_init(&p, h->node->database, thread)) {
        if (h->watch.points.count == 0) /* else they are from fs_paths_note_local */
            h->watch.points = points_of(&p);
        h->watch.is_verified = h->node->kind != MOUNT_MAIN || !has_file_mount(&p);
    }
    process_fini(&p);
}

/* poll(2) does not report a renamed directory, nor a new root or namespace of the process. */
static bool points_have_changed(struct fs_handle *h, pid_t thread)
{
    struct process p;
    const bool is_known = process_init(&p, h->node->database, thread);
    const struct fs_points now = points_of(&p);

    process_fini(&p);
    return is_known && memcmp(&now, &h->watch.points, sizeof(now)) != 0;
}

/* Without its descriptors, as for another user, it is unknown which of its paths a process uses. */
static bool all_paths_are_intact(struct fs_handle *h, pid_t thread)
{
    const struct fs_points *former = &h->watch.points;
    struct process p;
    bool are_intact = process_init(&p, h->node->database, thread) && !has_file_mount(&p);

    p.former = former;
    for (size_t i = 0; are_intact && i < former->count; i++) {
        const struct entry *e = entry_find(&p, (unsigned long)former->at[i].mount_id);
        are_intact = !former->at[i].is_reachable || (e && e->is_ours && is_reachable(&p, e));
    }
    process_fini(&p);
    return are_intact;
}

static int hidden_process_refuse(const struct fs_database *d, const char *remedy)
{
    return fs_refuse(d->fs, EPERM,
                     "%s: a program is refused, because /proc does not show whether its commits "
                     "would be replicated; %s",
                     d->name, remedy);
}

/* The connections of a process share their locks, so all of them must have opened their WAL. */
int fs_paths_check_wal(struct fs_handle *h, pid_t thread)
{
    struct fs_database *d = h->node->database;
    struct fs_watch *w = &h->watch;
    struct descriptors found;

    pthread_mutex_lock(&w->mutex);
    if (w->table_fd < 0) { /* it was opened as a local file, or /proc does not show the process */
        fs_paths_watch(h, thread);
        w->is_verified = false;
    }
    if (w->table_fd < 0) {
        pthread_mutex_unlock(&w->mutex);
        return hidden_process_refuse(d, "run it in the PID namespace of the mount");
    }
    /* A further connection of the process takes no lock before that of the WAL index. */
    const bool may_be_new = w->awaits_lock || (h->node->kind == MOUNT_SHM && d->unopened_wals > 0);
    if (may_be_new && points_have_changed(h, thread))
        w->is_verified = false;
    w->awaits_lock = false;
    const bool table_has_changed =
        poll(&(struct pollfd){.fd = w->table_fd, .events = POLLPRI}, 1, 0) != 0;
    if (table_has_changed || !w->is_verified) {
        /* A connection that has opened its WAL already no longer depends on the path. */
        if (descriptors_count(d, thread, &w->points, &found))
            w->is_verified = found.stray_mains <= found.stray_wals;
        else
            w->is_verified = all_paths_are_intact(h, thread);
    }
    const bool is_verified = w->is_verified;
    pthread_mutex_unlock(&w->mutex);
    if (is_verified)
        return 0;
    return fs_refuse(d->fs, EPERM,
                     "%s: the commits of process %d would not be replicated, because "
                     "its path does not lead to the mounted directory; mount the "
                     "whole directory there, and restart the program",
                     d->name, (int)thread);
}

int fs_paths_check_main(struct fs_database *d, pid_t thread)
{
    struct descriptors found;

    if (!descriptors_count(d, thread, NULL, &found))
        return hidden_process_refuse(d, "give the mount CAP_SYS_PTRACE and the same PID namespace");
    if (found.mains > 0 && found.deleted_placeholders == 0)
        return 0;
    return fs_refuse(d->fs, EPERM,
                     "%s: process %d has opened a file that was deleted or moved before the mount "
                     "started; restart that program",
                     d->name, (int)thread);
}
