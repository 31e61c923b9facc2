/* fs_files.c — the operations of FUSE on the content and the attributes of a file. The kernel has
 * checked the permissions (default_permissions). */
#include "fs_int.h"

/* ---- attributes ------------------------------------------------------------------------------ */

double fs_files_cached_s(const struct fs_node *n, const struct stat *st)
{
    if (n->database || n->slow_changes > 0 || n->copy.state != FS_COPY_NONE)
        return 0;
    /* A file of whole pages can become a database. */
    return S_ISREG(st->st_mode) && st->st_size % 512 == 0 ? 0 : FS_CACHED_S;
}

static int local_stat(struct fs *fs, struct fs_node *n, struct stat *st)
{
    const int fd = fs_node_open(fs, n, O_PATH);
    const int error = fs_errno_if(fd < 0 || fstat(fd, st));

    if (fd >= 0)
        (void)close(fd);
    return error;
}

static void on_getattr(fuse_req_t req, fuse_ino_t number, struct fuse_file_info *)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct fs_node *n = fs_node_of(fs, number);
    struct stat st = fs->hidden_facts;

    fs_retry_await(fs, n, libfuse.req_ctx(req)->pid);
    int error = n->database || n == &fs->hidden ? 0 : local_stat(fs, n, &st);

    if (n->database && (error = fs_database_stat(n, &st)) == ENOENT)
        error = 0; /* it is open, and still empty */
    if (fs_node_awaits_copy(n) && !fs_cache_is_caller(fs, libfuse.req_ctx(req)->pid))
        error = ESTALE;
    if (error)
        libfuse.reply_err(req, error);
    else
        libfuse.reply_attr(req, &st, fs_files_cached_s(n, &st));
}

static int size_set(struct fs *fs, struct fs_node *n, struct fs_handle *h, off_t bytes)
{
    struct mount_file *f = NULL;
    int error = h ? fs_handle_file(h, &f) : 0;

    if (error)
        return error;
    if (f) {
        fs->changes++;
        error = fs_errno_of(mount_truncate(f, (uint64_t)bytes));
        fs->changes--;
        return error;
    }
    if (n->database)
        return fs_refuse(fs, EPERM, "%s: the files of a database cannot be truncated",
                         n->database->name);
    const int fd = h ? h->fd : fs_node_open(fs, n, O_WRONLY);
    const off_t former_bytes = fd < 0 ? 0 : lseek(fd, 0, SEEK_END);
    error = fs_errno_if(fd < 0 || ftruncate(fd, bytes));
    if (!error)
        fs_copy_resized(n, former_bytes, bytes);
    if (!h && fd >= 0)
        (void)close(fd);
    return error;
}

static struct timespec time_of(struct timespec given, bool set, bool now)
{
    if (now)
        return (struct timespec){.tv_nsec = UTIME_NOW};
    if (set)
        return given;
    return (struct timespec){.tv_nsec = UTIME_OMIT};
}

/* Sets the owner, mode and times that `which` selects. Those of a database are in its
 * placeholder. */
static int facts_set(struct fs *fs, struct fs_node *n, const struct stat *to, int which)
{
    const struct timespec times[] = {
        time_of(to->st_atim, which & FUSE_SET_ATTR_ATIME, which & FUSE_SET_ATTR_ATIME_NOW),
        time_of(to->st_mtim, which & FUSE_SET_ATTR_MTIME, which & FUSE_SET_ATTR_MTIME_NOW)};
    const int fd = fs_node_open(fs, n, O_PATH);
    struct stat st;

    if (fd < 0)
        return errno;
    const uid_t uid = which & FUSE_SET_ATTR_UID ? to->st_uid : (uid_t)-1;
    const gid_t gid = which & FUSE_SET_ATTR_GID ? to->st_gid : (gid_t)-1;
    int error = 0;
    if (which & (FUSE_SET_ATTR_UID | FUSE_SET_ATTR_GID))
        error = fs_errno_if(fchownat(fd, "", uid, gid, AT_EMPTY_PATH));
    if (!error && which & FUSE_SET_ATTR_MODE)
        error = fs_errno_if(chmod(fs_fd_path(fd).text, to->st_mode));
    if (!error)
        error = fs_errno_if(utimensat(AT_FDCWD, fs_fd_path(fd).text, times, 0));
    if (n->database && fstat(fd, &st) == 0) {
        pthread_mutex_lock(&fs->mutex);
        if (times[1].tv_nsec == UTIME_OMIT) /* the placeholder does not have the time of a commit */
            st.st_mtim = n->database->facts.st_mtim;
        n->database->facts = st;
        pthread_mutex_unlock(&fs->mutex);
    }
    (void)close(fd);
    return error;
}

static void on_setattr(fuse_req_t req, fuse_ino_t number, struct stat *to, int which,
                       struct fuse_file_info *fi)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct fs_node *n = fs_node_of(fs, number);
    struct fs_handle *h = fi ? fs_handle_of(fi) : NULL;
    int error = 0;

    if (which & FUSE_SET_ATTR_SIZE)
        error = size_set(fs, n, h, to->st_size);
    /* The other files of a database have the attributes of its main file. */
    if (!error && n->kind == MOUNT_MAIN && which != FUSE_SET_ATTR_SIZE)
        error = facts_set(fs, n, to, which);
    if (error)
        libfuse.reply_err(req, error);
    else
        on_getattr(req, number, fi);
}

static void on_statfs(fuse_req_t req, fuse_ino_t number)
{
    const struct fs *fs = libfuse.req_userdata(req);
    struct statvfs st;

    (void)number;
    if (fstatvfs(fs->root.pinned, &st))
        libfuse.reply_err(req, errno);
    else
        libfuse.reply_statfs(req, &st);
}

/* ---- content --------------------------------------------------------------------------------- */

static void on_open(fuse_req_t req, fuse_ino_t number, struct fuse_file_info *fi)
{
    struct fs *fs = libfuse.req_userdata(req);
    const int error = fs_handle_open(req, fs_node_of(fs, number), -1, fi);

    if (error)
        libfuse.reply_err(req, error);
    else if (libfuse.reply_open(req, fi))
        fs_handle_close(fs, fs_handle_of(fi));
}

static void on_release(fuse_req_t req, fuse_ino_t number, struct fuse_file_info *fi)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct fs_handle *h = fs_handle_of(fi);
    struct fs_database *d = h->of_cache ? NULL : h->node->database;

    (void)number;
    (void)fs_copy_close(fs, h, h->opener, true);
    fs_locks_release(fs, h);
    fs_handle_close(fs, h);
    if (d)
        fs_database_released(d);
    libfuse.reply_err(req, 0);
}

static void on_read(fuse_req_t req, fuse_ino_t number, size_t len, off_t offset,
                    struct fuse_file_info *fi)
{
    struct fs_handle *h = fs_handle_of(fi);
    struct mount_file *f = NULL;
    char *bytes = mem_alloc(len);
    size_t got = 0;
    int error = bytes ? 0 : ENOMEM;

    ASSERT(h->node == fs_node_of(libfuse.req_userdata(req), number));
    if (!error && !h->node->database) {
        const ssize_t result = pread(h->fd, bytes, len, offset);
        if (result < 0)
            error = errno;
        else
            got = (size_t)result;
    }
    /* It may have become a database meanwhile. */
    error = error ? error : fs_handle_file(h, &f);
    if (f)
        error = fs_errno_of(mount_read(f, bytes, len, (uint64_t)offset, &got));
    ASSERT(error || got <= len);
    /* SQLite reports EIO of a read as SQLITE_CORRUPT, and keeps what the statement has changed. After
     * EBADMSG, which ext4 and XFS return for a wrong checksum, it rolls the transaction back. */
    if (error == EIO)
        error = EBADMSG;
    if (error)
        libfuse.reply_err(req, error);
    else
        libfuse.reply_buf(req, bytes, got);
    mem_free(bytes);
}

static int database_write(struct mount_file *f, const struct fuse_file_info *fi, struct slice bytes,
                          uint64_t offset)
{
    const enum mount_kind kind = fs_handle_of(fi)->node->kind;

    /* The kernel writes a mapped page back through any handle, even that of a transaction. */
    if (fi->writepage && kind != MOUNT_SHM) {
        if (kind == MOUNT_MAIN)
            mount_distrust(f);
        return EPERM;
    }
    /* After a refusal the kernel would read the page again, and lose the stores to its mappings. */
    if (!fi->writepage && kind == MOUNT_SHM)
        mount_distrust(f);
    return fs_errno_of(mount_write(f, fi->lock_owner, bytes, offset));
}

static void on_write(fuse_req_t req, fuse_ino_t number, const char *data, size_t len, off_t offset,
                     struct fuse_file_info *fi)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct fs_handle *h = fs_handle_of(fi);
    struct slice bytes = slice_of(data, len);
    struct mount_file *f;
    int error = fs_handle_file(h, &f);

    ASSERT(h->node == fs_node_of(fs, number));
    if (f)
        fs->changes++;
    if (!error && f)
        error = database_write(f, fi, bytes, (uint64_t)offset);
    else if (!error)
        error = fs_copy_write(fs, h, &bytes, offset);
    if (!f && (error || bytes.len < len))
        h->node->cache_is_suspect = true;
    if (error)
        libfuse.reply_err(req, error);
    else
        libfuse.reply_write(req, bytes.len);
    if (f) /* only after the reply, so that a mount that stops delivers the result of a COMMIT */
        fs->changes--;
}

static void on_fsync(fuse_req_t req, fuse_ino_t number, int only_data, struct fuse_file_info *fi)
{
    const struct fs_handle *h = fs_handle_of(fi);

    (void)number;
    if (h->node->database) /* a commit is durable when its last write returns */
        libfuse.reply_err(req, 0);
    else if (only_data)
        libfuse.reply_err(req, fs_errno_if(fdatasync(h->fd)));
    else
        libfuse.reply_err(req, fs_errno_if(fsync(h->fd)));
}

static void on_fallocate(fuse_req_t req, fuse_ino_t number, int mode, off_t offset, off_t len,
                         struct fuse_file_info *fi)
{
    const struct fs_handle *h = fs_handle_of(fi);
    struct fs_database *d = h->node->database;

    (void)number;
    if (!d && mode == 0)
        fs_copy_resized(h->node, lseek(h->fd, 0, SEEK_END), offset + len);
    /* SQLite accepts EINVAL. After EOPNOTSUPP the C library would write zeros instead. */
    libfuse.reply_err(
        req, d ? fs_refuse(d->fs, EINVAL, "%s: fallocate is not possible for a database", d->name)
               : fs_errno_if(fallocate(h->fd, mode, offset, len)));
}

void fs_files_register(struct fuse_lowlevel_ops *ops)
{
    ops->getattr = on_getattr;
    ops->setattr = on_setattr;
    ops->statfs = on_statfs;
    ops->open = ops->opendir = on_open;
    ops->release = ops->releasedir = on_release;
    ops->read = on_read;
    ops->write = on_write;
    ops->fsync = ops->fsyncdir = on_fsync;
    ops->fallocate = on_fallocate;
}
