/* killed_at — a library for LD_PRELOAD. It kills the process before call number $KILLED_AT that
 * writes, syncs, renames or removes a file. */
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

static void count(void)
{
    static atomic_long calls;
    const char *limit = getenv("KILLED_AT");

    if (limit && ++calls >= strtol(limit, NULL, 10))
        (void)raise(SIGKILL);
}

ssize_t pwrite64(int fd, const void *src, size_t len, off_t offset)
{
    count();
    return syscall(SYS_pwrite64, fd, src, len, offset);
}

ssize_t pwrite(int fd, const void *src, size_t len, off_t offset)
{
    return pwrite64(fd, src, len, offset);
}

int fsync(int fd)
{
    count();
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    count();
    return (int)syscall(SYS_fdatasync, fd);
}

int rename(const char *from, const char *to)
{
    count();
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int unlink(const char *path)
{
    count();
    return unlinkat(AT_FDCWD, path, 0);
}
