/* loop_meter.c — preloaded into rqlited by test_large_requests.py. Appends the CPU time of each
 * long iteration of the event loop, in milliseconds, to the file $LOOP_METER. Unlike a latency, it
 * does not depend on other load. */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

int uv_run(void *loop, int mode);

static long thread_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

int uv_run(void *loop, int mode)
{
    static FILE *file;
    int (*run)(void *, int);

    *(void **)&run = dlsym(RTLD_NEXT, "uv_run");
    const long start = thread_ms();
    const int rc = run(loop, mode);
    const long ms = thread_ms() - start;
    if (!file)
        file = fopen(getenv("LOOP_METER"), "a");
    if (file && ms > 1) {
        (void)fprintf(file, "%ld\n", ms);
        (void)fflush(file);
    }
    return rc;
}
