/* daemon.h — one node with all its parts, from the open HTTP port to the closed database (daemon.md
 * §1.9, §1.10). Uses only the public headers of env, node and api; main.c selects the environment.
 * LOOP thread. */
#ifndef RQ_DAEMON_H
#define RQ_DAEMON_H

#include "descriptors.h"
#include "secrets.h"

#include <rq/api.h>

void banner_print(void);

struct daemon;

/* Number of concurrent reads; the READ lane has a thread for each, and some more. */
struct daemon_read_jobs {
    uint32_t of_short, of_long;
};

struct daemon_config {
    const struct flags *flags; /* borrowed until daemon_destroy */
    const char *version;
    const struct api_facts *facts;
    const char *dir; /* data directory, absolute */
    struct daemon_read_jobs read_jobs;
    struct descriptors descriptors;
    uint64_t memory_bytes;  /* available to the process; 0: unknown */
    struct secrets secrets; /* borrowed until daemon_destroy; the daemon stops them */
};

/* Starts HTTP, then the node, then the cluster. finished() is called exactly once, when everything
 * is closed, with the exit status; then call daemon_destroy. Returns 0, or an error if nothing was
 * started; why: the reason. */
int daemon_start(struct env *e, const struct daemon_config *config,
                 void (*finished)(void *ctx, int status), void *ctx, struct daemon **out,
                 struct err_text *why) MUST_USE;
/* Starts a graceful shutdown after a signal. Further calls are ignored. */
void daemon_stop(struct daemon *d);
void daemon_destroy(struct daemon *d);

#endif
