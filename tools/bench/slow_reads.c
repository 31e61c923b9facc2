/* slow_reads — a library for LD_PRELOAD that gives db.sqlite a disk with a latency of 2 ms.
 *
 * The file $SLOW_READS_MAP has one byte for each page: 1 if the page is not cached. A read of such
 * a page waits and then clears the byte; with RWF_NOWAIT it fails with EAGAIN. Any number of reads
 * can wait at the same time. scale.py sets the bytes while the process runs. */
#undef _FORTIFY_SOURCE /* it would define pread */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { PAGE_BYTES = 4096, DELAY_US = 2000 };

static char *cold;
static size_t page_count;

__attribute__((constructor)) static void map_open(void)
{
    const char *path = getenv("SLOW_READS_MAP");
    int fd = path ? open(path, O_RDWR) : -1;

    if (fd < 0)
        abort();
    page_count = (size_t)lseek(fd, 0, SEEK_END);
    cold = mmap(NULL, page_count, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (cold == MAP_FAILED)
        abort();
    (void)close(fd);
}

static bool is_database(int fd)
{
    char link[32], path[4096] = "";

    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    const char *name = readlink(link, path, sizeof(path) - 1) > 0 ? strrchr(path, '/') : NULL;
    return name && strcmp(name, "/db.sqlite") == 0;
}

ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t offset, int flags)
{
    size_t first = (size_t)offset / PAGE_BYTES, end = (size_t)offset + PAGE_BYTES - 1;

    for (int i = 0; i < count; i++)
        end += parts[i].iov_len;
    end = end / PAGE_BYTES < page_count ? end / PAGE_BYTES : page_count;
    if (first < end && memchr(cold + first, 1, end - first) && is_database(fd)) {
        if (flags & RWF_NOWAIT) {
            errno = EAGAIN;
            return -1;
        }
        (void)usleep(DELAY_US);
        memset(cold + first, 0, end - first);
    }
    return syscall(SYS_preadv2, fd, parts, count, offset, 0L, flags);
}

ssize_t preadv(int fd, const struct iovec *parts, int count, off_t offset)
{
    return preadv2(fd, parts, count, offset, 0);
}

ssize_t pread(int fd, void *dst, size_t len, off_t offset)
{
    return preadv2(fd, &(struct iovec){dst, len}, 1, offset, 0);
}

ssize_t preadv64v2(int fd, const struct iovec *parts, int count, off64_t offset, int flags)
{
    return preadv2(fd, parts, count, offset, flags);
}

ssize_t preadv64(int fd, const struct iovec *parts, int count, off64_t offset)
{
    return preadv(fd, parts, count, offset);
}

ssize_t pread64(int fd, void *dst, size_t len, off64_t offset)
{
    return pread(fd, dst, len, offset);
}
