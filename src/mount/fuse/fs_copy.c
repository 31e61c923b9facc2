/* fs_copy.c — follows the writes to a local file, and has a SQLite file imported when it is closed
 * (internals/mount.md, "The directory"). The tool gets the result from close(2). A new file that is
 * refused is removed, and so is one that the end of the mount has interrupted. */
#include "fs_int.h"

#include <dirent.h>
#include <rq/util/clamp.h>
#include <rq/util/machine.h>

enum { MARKER_BYTES = 40 };
enum { START_BYTES = 16 }; /* the text by which a SQLite file is recognized */

static const struct machine_state copy_states[] = {
    [FS_COPY_NONE] = {"none", TO(FS_COPY_WRITING) | TO(FS_COPY_ENDED)},
    [FS_COPY_WRITING] = {"writing", TO(FS_COPY_NONE) | TO(FS_COPY_REFUSED) | TO(FS_COPY_WATCHED) |
                                        TO(FS_COPY_ENDED)},
    [FS_COPY_REFUSED] = {"refused", TO(FS_COPY_WRITING) | TO(FS_COPY_WATCHED) | TO(FS_COPY_ENDED)},
    [FS_COPY_WATCHED] = {"watched", TO(FS_COPY_NONE) | TO(FS_COPY_WRITING) | TO(FS_COPY_ENDED)},
    [FS_COPY_ENDED] = {"ended", 0},
};
static const struct machine copy_machine = MACHINE("mount_copy", copy_states);

/* With the mutex of the copy. */
static void state_set(struct fs_copy *c, enum fs_copy_state state)
{
    if (state == c->state)
        return;
    machine_check(&copy_machine, c->state, state);
    ASSERT(c->marker == 0 || state == FS_COPY_WRITING || state == FS_COPY_REFUSED);
    c->state = state;
}

/* ---- markers: links beside the replicas, which name the unfinished copies -------------------- */

static const char *marker_name(ino_t inode, char name[MARKER_BYTES])
{
    (void)snprintf(name, MARKER_BYTES, "%llu.copy", (unsigned long long)inode);
    return name;
}

static void marker_create(const struct fs *fs, const struct fs_handle *h, const char *path)
{
    char name[MARKER_BYTES];
    struct stat st;

    if (fstat(h->fd, &st) == 0 &&
        symlinkat(path, fs->identity.state_fd, marker_name(st.st_ino, name)) == 0)
        h->node->copy.marker = st.st_ino;
}

static void marker_remove(const struct fs *fs, struct fs_copy *c)
{
    char name[MARKER_BYTES];

    if (c->marker && unlinkat(fs->identity.state_fd, marker_name(c->marker, name), 0) == 0)
        (void)fsync(fs->identity.state_fd);
    c->marker = 0;
}

void fs_copy_release(struct fs *fs, struct fs_node *n)
{
    if (n && atomic_exchange(&n->copy.is_held, false))
        fs_node_forget(fs, n, 1);
}

void fs_copy_keep(struct fs *fs, struct fs_node *n)
{
    fs_copy_release(fs, n);
    marker_remove(fs, &n->copy);
    n->copy.is_new = false;
}

void fs_copy_discard(struct fs *fs, struct fs_node *n)
{
    fs_tree_discard(fs, n);
    marker_remove(fs, &n->copy);
    state_set(&n->copy, FS_COPY_ENDED);
    fs_copy_release(fs, n);
}

static void unfinished_clean(struct fs *fs, const struct fs_place *p, const char *marker)
{
    char name[MARKER_BYTES];
    struct stat st;

    if (fstatat(p->fd, p->name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
        strcmp(marker_name(st.st_ino, name), marker) == 0 && unlinkat(p->fd, p->name, 0) == 0)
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

/* ---- writing --------------------------------------------------------------------------------- */

/* Returns true if the file has got its size in advance, and so many bytes have not been written since. */
static bool lacks_bytes(const struct fs_copy *c, off_t bytes)
{
    return c->space == FS_SPACE_SIZED && c->written_bytes < (uint64_t)bytes;
}

const char *fs_copy_refusal(const struct fs_node *n, off_t bytes)
{
    const struct fs_copy *c = &n->copy;
    /* The kernel may have forgotten the node since the file got its size. */
    const bool may_lack_bytes = c->space == FS_SPACE_UNKNOWN && c->state != FS_COPY_NONE &&
                                c->written_bytes < (uint64_t)bytes;

    if (!lacks_bytes(c, bytes) && !may_lack_bytes)
        return NULL;
    return "it is incomplete: only a part of its space was written; if a tool such as restic "
           "writes it in parts, let that write outside of the mount, and move the file here with "
           "mv";
}

/* At a write to the start of a file. bytes: that start, as it will be after the write. */
static int copy_begin(struct fs *fs, struct fs_handle *h, struct slice bytes)
{
    const bool opens_like_sqlite = (h->flags & (O_ACCMODE | O_TRUNC | O_EXCL)) == O_RDWR;
    const bool is_sqlite = fs_content_of(bytes) == FS_SQLITE;
    char path[PATH_MAX], base[PATH_MAX];

    if (fs_node_path(fs, h->node, NULL, path))
        return 0;
    const enum fs_destination destination = fs_destination_of(fs, path);
    if (destination == FS_KEEPS_LOCAL)
        return 0;
    if (is_sqlite && opens_like_sqlite)
        return fs_refuse(fs, EPERM,
                         "%s: a SQLite file that is written without locks would not be replicated; "
                         "copy it with cp, or use --local GLOB",
                         path);
    (void)text_copy(base, sizeof(base), slice_str(path));
    const enum mount_kind kind = fs_ending_cut(base);
    const bool is_new = h->found_empty || lacks_bytes(&h->node->copy, lseek(h->fd, 0, SEEK_END));
    const bool is_companion =
        kind != MOUNT_MAIN && kind != MOUNT_SHM && fs_content_has_magic(bytes, kind);
    const bool is_other_main =
        destination == FS_IMPORTS && kind == MOUNT_MAIN && h->found_empty && !opens_like_sqlite;
    if (!is_sqlite && !is_companion && !is_other_main)
        return 0;
    /* Only what certainly is a file of SQLite may be removed after a crash. */
    if (is_new && (is_sqlite || (is_companion && bytes.len >= sizeof(uint32_t))))
        marker_create(fs, h, path);
    h->node->copy.is_new = is_new;
    state_set(&h->node->copy, FS_COPY_WRITING);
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
    if (c->space == FS_SPACE_UNKNOWN && h->found_empty)
        c->space = FS_SPACE_GROWS;
    if (c->state == FS_COPY_ENDED || h->node->database)
        error = fs_refuse(fs, EPERM, "a file was written after it had been imported or refused");
    else if (c->state != FS_COPY_NONE)
        state_set(c, FS_COPY_WRITING);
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

void fs_copy_resized(struct fs_node *n, off_t former_bytes, off_t bytes)
{
    struct fs_copy *c = &n->copy;

    if (former_bytes != 0 && bytes != 0)
        return;
    pthread_mutex_lock(&c->mutex);
    c->written_bytes = 0;
    c->space = bytes > 0 ? FS_SPACE_SIZED : FS_SPACE_GROWS;
    if (c->state == FS_COPY_WATCHED)
        state_set(c, FS_COPY_NONE);
    pthread_mutex_unlock(&c->mutex);
}

/* ---- closing --------------------------------------------------------------------------------- */

static void copy_finish(struct fs *fs, struct fs_node *n)
{
    struct fs_copy *c = &n->copy;
    bool is_wanted;

    c->error = fs_import_at_close(fs, n, &is_wanted);
    if (c->error) {
        state_set(c, FS_COPY_REFUSED);
    } else if (c->state != FS_COPY_ENDED) {
        fs_copy_keep(fs, n);
        state_set(c, is_wanted ? FS_COPY_WATCHED : FS_COPY_NONE);
    }
}

static void copy_abandon(struct fs *fs, struct fs_node *n)
{
    if (n->copy.is_new) {
        fs_import_abandon(fs, n);
        fs_copy_discard(fs, n);
    } else {
        n->copy.error = 0; /* the tool has got it */
        state_set(&n->copy, FS_COPY_WATCHED);
    }
}

/* Only the node knows that bytes are missing, and a later rename or lock must refuse the file. */
static void hold_update(struct fs *fs, const struct fs_handle *h)
{
    struct fs_copy *c = &h->node->copy;
    struct stat st;

    if (c->space != FS_SPACE_SIZED || fstat(h->fd, &st) || st.st_nlink == 0 ||
        !lacks_bytes(c, st.st_size)) {
        fs_copy_release(fs, h->node);
        return;
    }
    fs_node_hold(fs, h->node);
    if (atomic_exchange(&c->is_held, true))
        fs_node_forget(fs, h->node, 1);
}

/* A child process that closes an inherited descriptor also gets here, while the copy continues. */
int fs_copy_close(struct fs *fs, struct fs_handle *h, pid_t thread, bool is_last)
{
    struct fs_copy *c = &h->node->copy;

    if (h->node->database || (h->flags & O_ACCMODE) == O_RDONLY)
        return 0;
    pthread_mutex_lock(&c->mutex);
    if (c->state == FS_COPY_WRITING)
        copy_finish(fs, h->node);
    const int error = c->error;
    if (c->state == FS_COPY_REFUSED && (is_last || thread == h->opener) &&
        h->node->plain_writers <= 1)
        copy_abandon(fs, h->node);
    hold_update(fs, h);
    pthread_mutex_unlock(&c->mutex);
    return error;
}
