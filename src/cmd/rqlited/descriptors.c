/* descriptors.c — computes limits of connections and of open databases from RLIMIT_NOFILE (getrlimit(2)). */
#include <rq/process.h>

#include <rq/limits.h>

#include <sys/resource.h>

enum {
    HTTP_MIN = 16,
    /* Each member may connect again before its old connection is closed. */
    PEER_MIN = 2 * LIMIT_CLUSTER_NODES,
    DIALED_MAX = LIMIT_CLUSTER_NODES,
    FIXED = LIMIT_FILES_RESERVED + DIALED_MAX + LIMIT_HTTP_REFUSALS,
    /* An open database has 2 to 5, and 7 more during a snapshot. Two are for temporary files. */
    PER_DATABASE = 14,
    DATABASES_MAX = 16 * 1024,
    DATABASES_BEYOND = 2, /* that database_pool.c may open beyond its limit */
    HTTP_UNSHARED = 256,  /* of further descriptors, databases get at least a quarter */
    /* Higher limits have no effect. Temporary files and transfers may need more than the
     * reserve. */
    WANTED = FIXED + LIMIT_HTTP_CONNECTIONS + LIMIT_PEER_CONNECTIONS + 1024 +
             DATABASES_MAX * PER_DATABASE,
};

int descriptors_divide(uint64_t limit, struct descriptors *out, struct err_text *why)
{
    if (limit < FIXED + PEER_MIN + HTTP_MIN)
        return err_set(
            why, ERR_INVALID,
            "the process may open %llu files, but needs %d: raise the limit (`ulimit -n`)",
            (unsigned long long)limit, FIXED + PEER_MIN + HTTP_MIN);
    uint64_t peers = limit / 8;
    out->peer_max = peers < PEER_MIN                 ? PEER_MIN
                    : peers > LIMIT_PEER_CONNECTIONS ? LIMIT_PEER_CONNECTIONS
                                                     : (uint32_t)peers;
    uint64_t left = limit - FIXED - out->peer_max;
    uint64_t http = left > HTTP_UNSHARED ? left - (left - HTTP_UNSHARED) / 4 : left;
    out->http_max = http < LIMIT_HTTP_CONNECTIONS ? (uint32_t)http : LIMIT_HTTP_CONNECTIONS;
    uint64_t databases = (left - out->http_max) / PER_DATABASE;
    out->database_max = databases > DATABASES_MAX      ? DATABASES_MAX
                        : databases > DATABASES_BEYOND ? (uint32_t)databases - DATABASES_BEYOND
                                                       : 1;
    return 0;
}

int descriptors_reserve(struct env *e, struct descriptors *out, struct err_text *why)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) != 0)
        return descriptors_divide(WANTED, out, why);
    if (files.rlim_cur < WANTED) {
        struct rlimit raised = files;
        raised.rlim_cur = files.rlim_max < WANTED ? files.rlim_max : WANTED;
        if (setrlimit(RLIMIT_NOFILE, &raised) == 0)
            files = raised;
    }
    int rc = descriptors_divide((uint64_t)files.rlim_cur, out, why);
    if (rc == 0 && out->http_max < LIMIT_HTTP_CONNECTIONS)
        env_warn(e, "rqlited",
                 "%llu files may be open (`ulimit -n`): at most %u HTTP connections instead of %d",
                 (unsigned long long)files.rlim_cur, out->http_max, LIMIT_HTTP_CONNECTIONS);
    return rc;
}
