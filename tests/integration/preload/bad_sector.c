/* bad_sector — a library for LD_PRELOAD. While the file $BAD_SECTOR contains "INODE OFFSET", reads
 * of that byte fail with EIO. A write to it removes the file, as a disk would remap the sector. */
#undef _FORTIFY_SOURCE /* it would define pread */
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static bool is_bad(int fd, size_t len, off64_t offset, bool remaps)
{
    const char *path = getenv("BAD_SECTOR");
    char text[64] = "", *rest;
    struct stat facts;
    int list = path ? open(path, O_RDONLY) : -1;

    if (list < 0)
        return false;
    (void)!read(list, text, sizeof(text) - 1);
    (void)close(list);
    bool bad = fstat(fd, &facts) == 0 && strtoull(text, &rest, 10) == facts.st_ino &&
               (size_t)(strtoll(rest, NULL, 10) - offset) < len;
    if (bad && remaps)
        (void)unlink(path);
    return bad;
}

ssize_t preadv64v2(int fd, const struct iovec *parts, int count, off64_t offset, int flags)
{
    if (!is_bad(fd, parts[0].iov_len, offset, false))
        return syscall(SYS_preadv2, fd, parts, count, offset, 0L, flags);
    errno = flags & RWF_NOWAIT ? EAGAIN : EIO;
    return -1;
}

ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t offset, int flags)
{
    return preadv64v2(fd, parts, count, offset, flags);
}

ssize_t pread64(int fd, void *dst, size_t len, off64_t offset)
{
    return preadv64v2(fd, &(struct iovec){dst, len}, 1, offset, 0);
}

ssize_t pread(int fd, void *dst, size_t len, off_t offset)
{
    return pread64(fd, dst, len, offset);
}

ssize_t pwrite64(int fd, const void *src, size_t len, off64_t offset)
{
    (void)is_bad(fd, len, offset, true);
    return syscall(SYS_pwrite64, fd, src, len, offset);
}

ssize_t pwrite(int fd, const void *src, size_t len, off_t offset)
{
    return pwrite64(fd, src, len, offset);
}
