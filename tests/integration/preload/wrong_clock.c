/* wrong_clock.c — for LD_PRELOAD: the wall clock of the process is $AHEAD_S seconds ahead, by default 90. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static long ahead_s = 90;

__attribute__((constructor)) static void ahead_read(void)
{
    const char *given = getenv("AHEAD_S");

    if (given)
        ahead_s = strtol(given, NULL, 10);
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    const int rc = (int)syscall(SYS_clock_gettime, clock, now);

    if (rc == 0 && clock == CLOCK_REALTIME)
        now->tv_sec += ahead_s;
    return rc;
}

int gettimeofday(struct timeval *now, void *zone)
{
    const int rc = (int)syscall(SYS_gettimeofday, now, zone);

    now->tv_sec += ahead_s;
    return rc;
}
