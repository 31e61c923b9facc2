/* file_limit.c — raises RLIMIT_NOFILE (getrlimit(2)). */
#include <rq/process.h>

#include <sys/resource.h>

int descriptors_reserve(struct env *e, struct descriptors *out, struct err_text *why)
{
    const rlim_t wanted = (rlim_t)descriptors_wanted();
    struct rlimit files;

    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < wanted) {
        files.rlim_cur = files.rlim_max < wanted ? files.rlim_max : wanted;
        (void)setrlimit(RLIMIT_NOFILE, &files);
    }
    const uint64_t limit = descriptors_limit();
    int rc = descriptors_divide(limit, out, why);
    if (rc == 0 && out->http_max < LIMIT_HTTP_CONNECTIONS)
        env_warn(e, "rqlited",
                 "%llu files may be open (`ulimit -n`): at most %u HTTP connections instead of %d",
                 (unsigned long long)limit, out->http_max, LIMIT_HTTP_CONNECTIONS);
    return rc;
}
