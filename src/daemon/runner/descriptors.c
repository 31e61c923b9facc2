/* descriptors.c — computes limits of connections and of open databases from RLIMIT_NOFILE (getrlimit(2)). */
#include <rq/runner.h>

#include <rq/limits.h>
#include <rq/util/clamp.h>

#include <sys/resource.h>

enum {
    HTTP_MIN = 16,
    /* Each member may connect again before its old connection is closed. */
    PEER_MIN = 2 * LIMIT_CLUSTER_NODES,
    DIALED_MAX = LIMIT_CLUSTER_NODES,
    FIXED = LIMIT_FILES_RESERVED + DIALED_MAX + LIMIT_HTTP_REFUSALS,
    NEEDED = FIXED + PEER_MIN + HTTP_MIN,
    /* An open database has 2 to 5 descriptors, and 7 more during a snapshot. Two are for temporary
     * files. */
    PER_DATABASE = 14,
    DATABASES_MAX = 16 * 1024,
    DATABASES_BEYOND = 2, /* that database_pool.c may open beyond its limit */
    HTTP_UNSHARED = 256,  /* only for HTTP; databases get at least a quarter of the rest */
    /* Higher limits have no effect. Temporary files and transfers may need more than the
     * reserve. */
    WANTED = FIXED + LIMIT_HTTP_CONNECTIONS + LIMIT_PEER_CONNECTIONS + 1024 +
             DATABASES_MAX * PER_DATABASE,
};

static int too_few(uint64_t limit, int needed, struct err_text *why)
{
    return err_set(why, ERR_INVALID,
                   "the process may open %llu files, but needs %d: raise the limit (`ulimit -n`)",
                   (unsigned long long)limit, needed);
}

/* Returns the limit on open databases that so many descriptors allow; at least 1. */
static uint32_t databases_for(uint64_t descriptors)
{
    const uint64_t count = descriptors / PER_DATABASE;

    if (count > DATABASES_MAX)
        return DATABASES_MAX;
    if (count > DATABASES_BEYOND)
        return (uint32_t)count - DATABASES_BEYOND;
    return 1;
}

int descriptors_divide(uint64_t limit, struct descriptors *out, struct err_text *why)
{
    if (limit < NEEDED)
        return too_few(limit, NEEDED, why);
    out->peer_max = (uint32_t)clamp_u64(limit / 8, PEER_MIN, LIMIT_PEER_CONNECTIONS);
    uint64_t left = limit - FIXED - out->peer_max;
    uint64_t http = left > HTTP_UNSHARED ? left - (left - HTTP_UNSHARED) / 4 : left;
    out->http_max = http < LIMIT_HTTP_CONNECTIONS ? (uint32_t)http : LIMIT_HTTP_CONNECTIONS;
    out->database_max = databases_for(left - out->http_max);
    return 0;
}

int descriptors_share(uint64_t limit, bool has_http, struct descriptors *out, struct err_text *why)
{
    if (descriptors_divide(limit / 2, out, NULL) != 0)
        return too_few(limit, 2 * NEEDED, why);
    /* Most clients of such a node are in its process, and need databases but no sockets. */
    const uint64_t left = limit / 2 - FIXED - out->peer_max;
    if (out->http_max > left / 2)
        out->http_max = (uint32_t)(left / 2);
    out->database_max = databases_for(has_http ? left - out->http_max : left);
    return 0;
}

uint64_t descriptors_wanted(void)
{
    return WANTED;
}

uint64_t descriptors_limit(void)
{
    struct rlimit files;

    return getrlimit(RLIMIT_NOFILE, &files) == 0 ? (uint64_t)files.rlim_cur : WANTED;
}
