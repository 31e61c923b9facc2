/* objstore_progress.c — log lines for the long steps of a restore. Short steps log nothing. */
#include <rq/objstore.h>

#include <inttypes.h>
#include <stdio.h>

enum { PERIOD_S = 10, MIB = 1024 * 1024 };

void objstore_progress(struct env *e, uint64_t *next_ns, const char *verb, uint64_t bytes,
                       uint64_t total)
{
    const uint64_t now_ns = env_now_ns(e);
    char of[32] = "";
    if (now_ns < *next_ns)
        return;
    if (total != 0)
        (void)snprintf(of, sizeof(of), " of %" PRIu64, total / MIB);
    if (*next_ns != 0)
        env_log(e, "restore", "%s %" PRIu64 "%s MiB", verb, bytes / MIB, of);
    *next_ns = now_ns + PERIOD_S * ENV_S_NS;
}
