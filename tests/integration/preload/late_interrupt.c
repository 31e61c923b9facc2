/* late_interrupt — a library for LD_PRELOAD in a FUSE server. The caller of statfs(2) gets SIGUSR1,
 * and the server sees the resulting FUSE_INTERRUPT only after it has answered the call. */
#undef _FORTIFY_SOURCE /* it would define read */
#include <linux/fuse.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t read(int fd, void *dst, size_t len)
{
    static atomic_bool interrupted;
    const ssize_t got = syscall(SYS_read, fd, dst, len);
    struct fuse_in_header request;

    if (got < (ssize_t)sizeof(request))
        return got;
    memcpy(&request, dst, sizeof(request));
    if (request.len != (size_t)got)
        return got;
    /* Other programs, such as df, may ask for the top directory. */
    if (request.opcode == FUSE_STATFS && request.nodeid != FUSE_ROOT_ID &&
        kill((pid_t)request.pid, SIGUSR1) == 0)
        while (!interrupted)
            (void)usleep(1000);
    if (request.opcode == FUSE_INTERRUPT) {
        interrupted = true;
        (void)sleep(10); /* or until the server stops its threads */
    }
    return got;
}
