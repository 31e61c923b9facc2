/* file.c — files and directories with blocking system calls; only for lane threads.
 *
 * Only this file translates errno. It also logs the path and the text of errno, which a code cannot
 * carry, unless the error is one that callers expect. A failed sync is never repeated: the kernel
 * may have discarded the dirty pages, and the second call would succeed without writing them. An
 * interrupted sync has not failed, and is repeated like other interrupted calls. */
#include "env_uv_int.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <rq/util/text.h>
#include <stdio.h>
#ifndef __APPLE__ /* there <fcntl.h> has flock, and this header redefines LIST_ENTRY */
#include <sys/file.h>
#endif
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { PATH_BYTES = 4096, BLOCK_BYTES = 512 /* unit of st_blocks */ };

/* A sync of the log can have to wait for all unwritten data of the file system. So a file is sent
 * to the disk after so many bytes, even if nobody needs it to be durable. */
enum { WRITE_BACK_BYTES = 16 * 1024 * 1024 };

struct uv_mapping {
    struct uv_mapping *next;
    void *start;
    size_t len;
};

struct uv_file {
    struct env_file base;
    int fd;
    struct uv_held held;
    atomic_size_t unsynced_bytes;
    bool is_scratch;
    _Atomic uint64_t
        sent_end; /* of a scratch file: its bytes up to here were sent to the disk once */
    struct uv_mapping *mappings;
    char path[]; /* at the time of open; for log lines */
};

struct uv_lock {
    struct env_lock base;
    int fd;
    struct uv_held held;
};

static int fd_of(const struct env_file *f)
{
    return ((const struct uv_file *)(const void *)f)->fd;
}

static atomic_size_t *unsynced_bytes_of(struct env_file *f)
{
    return &((struct uv_file *)(void *)f)->unsynced_bytes;
}

int uv_env_file_error(int errnum)
{
    switch (errnum) {
    case ENOSPC:
    case EDQUOT:
        return ERR_NOSPC;
    case ENOENT:
        return ERR_NOT_FOUND;
    case EEXIST:
        return ERR_EXISTS;
    case ENOMEM:
        return ERR_NOMEM;
    case EACCES:
    case EPERM:
        return ERR_PERMISSION;
    case EROFS:
        return ERR_READ_ONLY;
    case ENOTDIR:
        return ERR_NOT_DIRECTORY;
    case EISDIR:
        return ERR_IS_DIRECTORY;
    case ENAMETOOLONG:
        return ERR_NAME_TOO_LONG;
    case ELOOP:
        return ERR_LINK_LOOP;
    case EMFILE:
    case ENFILE:
        return ERR_OPEN_FILES;
    default:
        return ERR_IO;
    }
}

/* Logs errno, and returns rc. */
static int logged(struct env *e, const char *call, const char *path, int rc)
{
    char text[128];

    env_error(e, "disk", "%s %s: %s", call, path, uv_env_errno_text(errno, text, sizeof(text)));
    return rc;
}

/* Returns the code for errno after a call that takes a path. */
static int path_failed(struct env *e, const char *call, const char *path)
{
    int rc = uv_env_file_error(errno);
    bool expected = rc == ERR_NOT_FOUND || rc == ERR_EXISTS || rc == ERR_NOSPC;

    return expected ? rc : logged(e, call, path, rc);
}

/* Returns ERR_IO after a call on an open file. */
static int file_failed(const struct env_file *f, const char *call)
{
    return logged(f->env, call, ((const struct uv_file *)(const void *)f)->path, ERR_IO);
}

/* The same for a call that needs disk space: it may also return ERR_NOSPC. */
static int growth_failed(const struct env_file *f, const char *call)
{
    return uv_env_file_error(errno) == ERR_NOSPC ? ERR_NOSPC : file_failed(f, call);
}

/* Asserts that the caller is not the running loop, which must not block. */
static void check_may_block(struct env *e)
{
    ASSERT(uv_env_of_loop_thread != uv_env_of(e));
}

/* The same. Returns false after a halt: running jobs must change nothing more, and should end soon. */
static bool may_use_disk(struct env *e)
{
    check_may_block(e);
    return !uv_env_halted(e);
}

static int open_again(const char *path, int flags, mode_t mode)
{
    return (int)PLATFORM_RETRY(open(path, flags | O_CLOEXEC, mode));
}

int uv_env_file_open(struct env *e, const char *path, unsigned flags, struct env_file **out)
{
    int how = flags & ENV_FILE_READONLY ? O_RDONLY : O_RDWR;

    if (!may_use_disk(e))
        return ERR_IO;
    if (flags & ENV_FILE_CREATE)
        how |= O_CREAT;
    if (flags & ENV_FILE_EXCLUSIVE)
        how |= O_EXCL;
    size_t path_bytes = strlen(path) + 1;
    struct uv_file *f = mem_zalloc(sizeof(*f) + path_bytes);
    if (!f)
        return ERR_NOMEM;
    memcpy(f->path, path, path_bytes);
    f->base.env = e;
    f->is_scratch = (flags & ENV_FILE_SCRATCH) != 0;
    f->fd = open_again(path, how, 0600);
    if (f->fd < 0) {
        /* Certificates are read every second; their reader logs an error once. */
        int rc;
        if (flags & ENV_FILE_READONLY)
            rc = uv_env_file_error(errno);
        else
            rc = path_failed(e, "open", path);
        mem_free(f);
        return rc;
    }
    if (flags & ENV_FILE_RELOAD)
        platform_file_drop_cache(f->fd);
    uv_env_held_add(uv_env_of(e), &f->held, UV_HELD_FILE, f->fd);
    *out = &f->base;
    return 0;
}

void uv_env_file_close(struct env_file *f)
{
    struct uv_file *file = (struct uv_file *)(void *)f;

    check_may_block(f->env);
    for (struct uv_mapping *m; (m = file->mappings) != NULL; mem_free(m)) {
        file->mappings = m->next;
        (void)munmap(m->start, m->len);
    }
    uv_env_held_remove(&file->held);
    (void)close(fd_of(f)); /* the result does not matter: important data was synced before */
    mem_free(f);
}

int uv_env_file_read(struct env_file *f, void *dst, size_t len, uint64_t offset, size_t *got)
{
    uint8_t *at = dst;
    size_t done = 0;

    if (!may_use_disk(f->env))
        return ERR_IO;
    while (done < len) {
        ssize_t n = PLATFORM_RETRY(pread(fd_of(f), at + done, len - done, (off_t)(offset + done)));
        if (n < 0)
            return file_failed(f, "read");
        if (n == 0)
            break;
        done += (size_t)n;
    }
    *got = done;
    return 0;
}

int uv_env_file_read_cached(struct env_file *f, void *dst, size_t len, uint64_t offset)
{
    if (platform_file_read_cached(fd_of(f), dst, len, offset) == 0)
        return 0;
    return errno == EAGAIN || errno == EIO ? ERR_BUSY : ERR_NOT_SUPPORTED;
}

void uv_env_file_read_ahead(struct env_file *f, size_t len, uint64_t offset)
{
    check_may_block(f->env);
    platform_file_read_ahead(fd_of(f), len, offset);
}

/* Sends the part by which a scratch file has grown to the disk, and waits for the part before. */
static int growth_write_back(struct uv_file *file, uint64_t end)
{
    const uint64_t sent_end = atomic_load(&file->sent_end);
    const uint64_t from = sent_end > WRITE_BACK_BYTES ? sent_end - WRITE_BACK_BYTES : 0;

    if (end < sent_end + WRITE_BACK_BYTES)
        return 0;
    atomic_store(&file->sent_end, end);
    return platform_file_write_back(file->fd, from) == 0 ? 0
                                                         : file_failed(&file->base, "write back");
}

int uv_env_file_write(struct env_file *f, const void *src, size_t len, uint64_t offset)
{
    const uint8_t *at = src;
    size_t done = 0;

    if (!may_use_disk(f->env))
        return ERR_IO;
    while (done < len) {
        ssize_t n = PLATFORM_RETRY(pwrite(fd_of(f), at + done, len - done, (off_t)(offset + done)));
        if (n <= 0)
            return n < 0 ? growth_failed(f, "write") : ERR_IO;
        done += (size_t)n;
    }
    struct uv_file *file = (struct uv_file *)(void *)f;
    if (file->is_scratch)
        return growth_write_back(file, offset + len);
    if (atomic_fetch_add(unsynced_bytes_of(f), len) + len < WRITE_BACK_BYTES)
        return 0;
    atomic_store(unsynced_bytes_of(f), 0);
    return platform_file_write_back(fd_of(f), 0) == 0 ? 0 : file_failed(f, "write back");
}

int uv_env_file_write_direct(struct env_file *f, const void *src, size_t len, uint64_t offset)
{
    if (!may_use_disk(f->env))
        return ERR_IO;
    long n = platform_file_write_direct(fd_of(f), src, len, offset);
    if (n < 0)
        return growth_failed(f, "write");
    return uv_env_file_write(f, (const uint8_t *)src + n, len - (size_t)n, offset + (size_t)n);
}

int uv_env_file_sync(struct env_file *f)
{
    if (!may_use_disk(f->env))
        return ERR_IO;
    atomic_store(unsynced_bytes_of(f), 0);
    return platform_file_sync(fd_of(f)) == 0 ? 0 : file_failed(f, "sync");
}

int uv_env_file_truncate(struct env_file *f, uint64_t size)
{
    if (!may_use_disk(f->env))
        return ERR_IO;
    struct uv_file *file = (struct uv_file *)(void *)f;
    if (size < atomic_load(&file->sent_end))
        atomic_store(&file->sent_end, size);
    long rc = PLATFORM_RETRY(ftruncate(fd_of(f), (off_t)size));
    return rc == 0 ? 0 : growth_failed(f, "truncate");
}

int uv_env_file_size(struct env_file *f, uint64_t *out)
{
    struct stat st;

    check_may_block(f->env);
    if (fstat(fd_of(f), &st) != 0)
        return file_failed(f, "stat");
    *out = (uint64_t)st.st_size;
    return 0;
}

int uv_env_file_rename(struct env *e, const char *from, const char *to)
{
    if (!may_use_disk(e))
        return ERR_IO;
    return PLATFORM_RETRY(rename(from, to)) == 0 ? 0 : path_failed(e, "rename to", to);
}

int uv_env_file_link(struct env *e, const char *from, const char *to)
{
    if (!may_use_disk(e))
        return ERR_IO;
    if (PLATFORM_RETRY(link(from, to)) == 0)
        return 0;
    if (errno == EPERM || errno == EOPNOTSUPP || errno == EMLINK)
        return ERR_NOT_SUPPORTED;
    return path_failed(e, "link to", to);
}

static struct env_file_facts facts_of(const struct stat *st)
{
    struct env_file_facts facts = {
        .size = (uint64_t)st->st_size,
        .inode = (uint64_t)st->st_ino,
        .changed_ns = platform_modified_ns(st),
        .allocated_bytes = (uint64_t)st->st_blocks * BLOCK_BYTES,
        .kind = ENV_KIND_OTHER,
    };

    if (S_ISREG(st->st_mode))
        facts.kind = ENV_KIND_REGULAR;
    else if (S_ISDIR(st->st_mode))
        facts.kind = ENV_KIND_DIRECTORY;
    return facts;
}

int uv_env_file_stat(struct env *e, const char *path, struct env_file_facts *out)
{
    struct stat st;

    check_may_block(e);
    if (stat(path, &st) != 0)
        return uv_env_file_error(errno);
    *out = facts_of(&st);
    return 0;
}

int uv_env_file_protect(struct env *e, const char *path, bool on)
{
    struct stat st;

    if (!may_use_disk(e))
        return ERR_IO;
    if (stat(path, &st) != 0)
        return uv_env_file_error(errno);
    mode_t mode = st.st_mode & 0777;
    mode = on ? mode & ~(mode_t)0222 : mode | 0200;
    return PLATFORM_RETRY(chmod(path, mode)) == 0 ? 0 : path_failed(e, "chmod", path);
}

int uv_env_dir_remove(struct env *e, const char *path)
{
    if (!may_use_disk(e))
        return ERR_IO;
    if (PLATFORM_RETRY(rmdir(path)) == 0)
        return 0;
    return errno == ENOTEMPTY ? ERR_EXISTS : path_failed(e, "remove", path);
}

int uv_env_file_remove(struct env *e, const char *path)
{
    if (!may_use_disk(e))
        return ERR_IO;
    return PLATFORM_RETRY(unlink(path)) == 0 ? 0 : path_failed(e, "remove", path);
}

/* ---- files that other processes use ---------------------------------------------------------- */

int uv_env_file_copy_mode(struct env *e, const char *path, const char *model)
{
    struct stat st;

    if (!may_use_disk(e))
        return ERR_IO;
    if (stat(model, &st) != 0)
        return path_failed(e, "stat", model);
    platform_copy_mode(path, &st);
    return 0;
}

int uv_env_file_lock(struct env_file *f, enum env_file_lock lock, uint64_t offset, uint64_t len)
{
    static const short types[] = {
        [ENV_UNLOCKED] = F_UNLCK, [ENV_LOCKED_SHARED] = F_RDLCK, [ENV_LOCKED_EXCLUSIVE] = F_WRLCK};
    struct flock range = {
        .l_type = types[lock], .l_whence = SEEK_SET, .l_start = (off_t)offset, .l_len = (off_t)len};

    check_may_block(f->env);
    if (platform_file_lock(fd_of(f), &range) == 0)
        return 0;
    return errno == EAGAIN || errno == EACCES ? ERR_BUSY : file_failed(f, "lock");
}

bool uv_env_file_is_open_elsewhere(struct env_file *f)
{
    check_may_block(f->env);
    return platform_file_is_open_elsewhere(fd_of(f));
}

int uv_env_file_map(struct env_file *f, uint64_t offset, size_t len, void **out)
{
    struct uv_file *file = (struct uv_file *)(void *)f;
    size_t before = (size_t)(offset % (uint64_t)sysconf(_SC_PAGESIZE));

    check_may_block(f->env);
    struct uv_mapping *m = mem_alloc(sizeof(*m));
    if (!m)
        return ERR_NOMEM;
    *m = (struct uv_mapping){.next = file->mappings, .len = before + len};
    m->start =
        mmap(NULL, m->len, PROT_READ | PROT_WRITE, MAP_SHARED, file->fd, (off_t)(offset - before));
    if (m->start == MAP_FAILED) {
        int rc = errno == ENOMEM ? ERR_NOMEM : file_failed(f, "mmap");
        mem_free(m);
        return rc;
    }
    platform_mapping_omit_from_forks(m->start, m->len); /* it would keep the locks of the file */
    file->mappings = m;
    *out = (uint8_t *)m->start + before;
    return 0;
}

/* ---- directories ----------------------------------------------------------------------------- */

int uv_env_dir_sync(struct env *e, const char *path)
{
    if (!may_use_disk(e))
        return ERR_IO;
    int fd = open_again(path, O_RDONLY | O_DIRECTORY, 0);
    if (fd < 0)
        return path_failed(e, "open", path);
    int rc = PLATFORM_RETRY(fsync(fd)) == 0 ? 0 : logged(e, "sync", path, ERR_IO);
    (void)close(fd);
    return rc;
}

/* Create a directory in an existing parent, and sync the parent. */
static int dir_create_one(struct env *e, const char *path)
{
    char parent[PATH_BYTES];
    struct stat st;

    bool made = PLATFORM_RETRY(mkdir(path, 0700)) == 0;
    if (!made && errno != EEXIST)
        return path_failed(e, "mkdir", path);
    if (!made && stat(path, &st) != 0)
        return path_failed(e, "stat", path);
    if (!made)
        return S_ISDIR(st.st_mode) ? 0 : ERR_NOT_DIRECTORY;
    const char *slash = strrchr(path, '/');
    if (!slash)
        return uv_env_dir_sync(e, ".");
    size_t len = slash == path ? 1 : (size_t)(slash - path);
    (void)text_copy(parent, sizeof(parent), slice_of(path, len));
    return uv_env_dir_sync(e, parent);
}

int uv_env_dir_create(struct env *e, const char *path)
{
    char prefix[PATH_BYTES];
    size_t len = strlen(path);

    if (!may_use_disk(e))
        return ERR_IO;
    while (len > 1 && path[len - 1] == '/')
        len--;
    if (len >= sizeof(prefix))
        return ERR_NAME_TOO_LONG;
    for (size_t i = 1; i <= len; i++) {
        if (i < len && (path[i] != '/' || path[i - 1] == '/'))
            continue;
        (void)text_copy(prefix, sizeof(prefix), slice_of(path, i));
        int rc = dir_create_one(e, prefix);
        if (rc != 0)
            return rc;
    }
    return 0;
}

int uv_env_dir_create_unsynced(struct env *e, const char *path)
{
    if (!may_use_disk(e))
        return ERR_IO;
    return PLATFORM_RETRY(mkdir(path, 0700)) == 0 ? 0 : uv_env_dir_create(e, path);
}

static bool plain_file(DIR *dir, const struct dirent *entry)
{
    struct stat st;

    if (entry->d_type != DT_UNKNOWN)
        return entry->d_type == DT_REG;
    return fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode);
}

int uv_env_dir_list(struct env *e, const char *path, void (*entry)(void *, const char *), void *ctx)
{
    struct dirent *item;

    check_may_block(e);
    DIR *dir = opendir(path);
    if (!dir)
        return uv_env_file_error(errno);
    errno = 0;
    while ((item = readdir(dir)) != NULL) {
        if (plain_file(dir, item))
            entry(ctx, item->d_name);
        errno = 0;
    }
    int rc = errno == 0 ? 0 : logged(e, "list", path, ERR_IO);
    (void)closedir(dir);
    return rc;
}

int uv_env_dir_scan(struct env *e, const char *path, env_dir_scan_fn *entry, void *ctx)
{
    const struct dirent *item;
    struct stat st;
    bool wanted = true;

    if (!may_use_disk(e))
        return ERR_IO;
    DIR *dir = opendir(path);
    if (!dir)
        return uv_env_file_error(errno);
    for (errno = 0; wanted && (item = readdir(dir)) != NULL; errno = 0) {
        if (strcmp(item->d_name, ".") == 0 || strcmp(item->d_name, "..") == 0)
            continue;
        if (fstatat(dirfd(dir), item->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0) {
            const struct env_file_facts facts = facts_of(&st);
            wanted = entry(ctx, item->d_name, &facts);
        } else if (errno != ENOENT) { /* ENOENT: it was removed in the meantime */
            break;
        }
    }
    int rc = errno == 0 ? 0 : uv_env_file_error(errno);
    (void)closedir(dir);
    return rc;
}

/* ---- locks and disk space -------------------------------------------------------------------- */

/* flock belongs to the open file description, not to the process. So two environments in one
 * process exclude each other, and no unrelated close() releases the lock. */
int uv_env_lock_take(struct env *e, const char *path, struct env_lock **out)
{
    if (!may_use_disk(e))
        return ERR_IO;
    struct uv_lock *l = mem_zalloc(sizeof(*l));
    if (!l)
        return ERR_NOMEM;
    l->base.env = e;
    l->fd = open_again(path, O_RDWR | O_CREAT, 0600);
    int rc = l->fd < 0 ? path_failed(e, "open", path) : 0;
    if (rc == 0 && PLATFORM_RETRY(flock(l->fd, LOCK_EX | LOCK_NB)) != 0)
        rc = errno == EWOULDBLOCK ? ERR_BUSY : logged(e, "lock", path, ERR_IO);
    if (rc == 0) {
        uv_env_held_add(uv_env_of(e), &l->held, UV_HELD_LOCK, l->fd);
        *out = &l->base;
        return 0;
    }
    if (l->fd >= 0)
        (void)close(l->fd);
    mem_free(l);
    return rc;
}

void uv_env_lock_release(struct env_lock *base)
{
    struct uv_lock *l = (struct uv_lock *)(void *)base;

    if (uv_env_call_is_abandoned(base->env))
        return; /* another thread may still be within a write */
    /* A new child process has a copy until its exec(). */
    (void)PLATFORM_RETRY(flock(l->fd, LOCK_UN));
    uv_env_held_remove(&l->held);
    (void)close(l->fd);
    mem_free(l);
}

void uv_env_files_close(struct uv_env *u)
{
    for (struct uv_held *h; (h = uv_env_held_find(u, UV_HELD_FILE));)
        uv_env_file_close(&LIST_ENTRY(h, struct uv_file, held)->base);
    for (struct uv_held *h; (h = uv_env_held_find(u, UV_HELD_LOCK));)
        uv_env_lock_release(&LIST_ENTRY(h, struct uv_lock, held)->base);
}

int uv_env_disk_free(struct env *e, const char *path, uint64_t *out)
{
    struct statvfs fs;

    check_may_block(e);
    if (statvfs(path, &fs) != 0)
        return uv_env_file_error(errno);
    *out = (uint64_t)fs.f_bavail * fs.f_frsize;
    return 0;
}

int uv_env_disk_size(struct env *e, const char *path, uint64_t *out)
{
    struct statvfs fs;

    check_may_block(e);
    if (statvfs(path, &fs) != 0)
        return uv_env_file_error(errno);
    *out = (uint64_t)fs.f_blocks * fs.f_frsize;
    return 0;
}
