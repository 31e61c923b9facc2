/* objstore_progress.c — log lines for the long steps of a restore. Short steps log nothing. */
#include <rq/objstore.h>

#include <rq/env_progress.h>

#include <inttypes.h>
#include <stdio.h>

enum { PERIOD_MS = 10 * 1000, MIB = 1024 * 1024 };

void objstore_progress(struct env *e, uint64_t *since_ns, const char *verb, uint64_t bytes,
                       uint64_t total)
{
    char of[32] = "";

    if (!env_progress_is_due(e, since_ns, PERIOD_MS))
        return;
    if (total != 0)
        (void)snprintf(of, sizeof(of), " of %" PRIu64, total / MIB);
    env_log(e, "restore", "%s %" PRIu64 "%s MiB", verb, bytes / MIB, of);
}
