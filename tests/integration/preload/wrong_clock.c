/* wrong_clock.c — for LD_PRELOAD: the wall clock of the process is 90 s ahead. */
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

enum { AHEAD_S = 90 };

int clock_gettime(clockid_t clock, struct timespec *now)
{
    const int rc = (int)syscall(SYS_clock_gettime, clock, now);

    if (rc == 0 && clock == CLOCK_REALTIME)
        now->tv_sec += AHEAD_S;
    return rc;
}

int gettimeofday(struct timeval *now, void *zone)
{
    const int rc = (int)syscall(SYS_gettimeofday, now, zone);

    now->tv_sec += AHEAD_S;
    return rc;
}
