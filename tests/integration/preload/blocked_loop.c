/* blocked_loop — a library for LD_PRELOAD in which the first connection blocks the event loop
 * forever, as a page fault on a disk that hangs would. */
#include <unistd.h>

int accept4(int fd, void *address, void *len, int flags);
int accept4(int fd, void *address, void *len, int flags)
{
    (void)fd;
    (void)address;
    (void)len;
    (void)flags;
    for (;;)
        (void)pause();
}
