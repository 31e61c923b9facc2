/* platform_limits.c — reads the limits of control groups, versions 1 and 2 (cgroups(7)), where systemd
 * and the container runtimes mount them. Other systems lack these files, and so have no limit.
 *
 * uv_get_constrained_memory does not look at ancestors, and uv_available_parallelism knows quotas only
 * from libuv 1.49 on. */
#include <rq/platform/limits.h>

#include <rq/util/clamp.h>
#include <rq/util/text.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

enum { PATH_BYTES = 4096 };

/* The functions return a limit, or one of these. The lowest result counts, so a failure prevails. */
constexpr uint64_t FAILED = 0;
constexpr uint64_t UNLIMITED = UINT64_MAX;

typedef uint64_t group_limit_fn(const char *dir);

/* A lack of descriptors or of memory passes, and must not look as if the limit was removed. */
static uint64_t result_of_open_error(void)
{
    return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? FAILED : UNLIMITED;
}

/* Returns a word, counted from 0, of the first line that begins with key. The kernel writes "max" or
 * "-1" if there is no limit. */
static uint64_t number_read(const char *dir, const char *file, const char *key, int word)
{
    char path[PATH_BYTES + 64], line[128];
    struct slice rest = slice_of(NULL, 0);
    uint64_t number;

    (void)snprintf(path, sizeof(path), "%s/%s", dir, file);
    FILE *f = fopen(path, "re");
    if (!f)
        return result_of_open_error();
    while (rest.len == 0 && fgets(line, sizeof(line), f))
        if (slice_begins_with(slice_str(line), key))
            rest = slice_of(line, strcspn(line, "\n"));
    (void)fclose(f);
    for (int i = 0; i < word; i++)
        (void)text_cut(&rest, ' ');
    return text_number(text_cut(&rest, ' '), UINT64_MAX, &number) ? max_u64(number, 1) : UNLIMITED;
}

/* ---- one group ------------------------------------------------------------------------------- */

/* Above memory.high a process is not killed, but slowed until it hardly runs. */
static uint64_t memory_of_version_2(const char *dir)
{
    return min_u64(number_read(dir, "memory.max", "", 0), number_read(dir, "memory.high", "", 0));
}

/* A container does not see the ancestors of its group, but memory.stat includes their limits. The file
 * is slow to read in the root of the hierarchy, which alone has release_agent. */
static uint64_t memory_of_version_1(const char *dir)
{
    const uint64_t own = number_read(dir, "memory.limit_in_bytes", "", 0);
    char agent[PATH_BYTES + 64], parent[PATH_BYTES + 64];

    (void)snprintf(agent, sizeof(agent), "%s/release_agent", dir);
    (void)snprintf(parent, sizeof(parent), "%s/../memory.limit_in_bytes", dir);
    if (access(agent, F_OK) == 0 || access(parent, F_OK) == 0)
        return own;
    return min_u64(own, number_read(dir, "memory.stat", "hierarchical_memory_limit ", 1));
}

static uint64_t cpus_of_quota(uint64_t quota_us, uint64_t period_us)
{
    if (quota_us == FAILED || period_us == FAILED)
        return FAILED;
    if (quota_us == UNLIMITED || period_us == UNLIMITED)
        return UNLIMITED;
    return (quota_us - 1) / period_us + 1;
}

static uint64_t cpus_of_version_2(const char *dir)
{
    return cpus_of_quota(number_read(dir, "cpu.max", "", 0), number_read(dir, "cpu.max", "", 1));
}

static uint64_t cpus_of_version_1(const char *dir)
{
    return cpus_of_quota(number_read(dir, "cpu.cfs_quota_us", "", 0),
                         number_read(dir, "cpu.cfs_period_us", "", 0));
}

/* ---- all groups ------------------------------------------------------------------------------ */

/* Returns the lowest limit of a group and its ancestors. In a container without a namespace for groups
 * the path does not exist, and its own group is mounted at the top. mount: "" for version 2. */
static uint64_t hierarchy_limit(const char *root, const char *mount, struct slice path,
                                group_limit_fn *limit_of)
{
    uint64_t lowest = UNLIMITED;
    char dir[PATH_BYTES];

    for (size_t len = 0; len <= path.len; len++) {
        if (len < path.len ? path.data[len] != '/' : len == 1) /* no end of a name */
            continue;
        (void)snprintf(dir, sizeof(dir), "%s/sys/fs/cgroup/%s%.*s", root, mount, (int)len,
                       (const char *)path.data);
        lowest = min_u64(lowest, limit_of(dir));
    }
    return lowest;
}

static bool list_has(struct slice list, const char *controller)
{
    while (list.len > 0)
        if (slice_equal_str(text_cut(&list, ','), controller))
            return true;
    return false;
}

/* The membership is read each time, because a process can be moved to another group. */
static uint64_t lowest_limit(const char *root, const char *controller, group_limit_fn *of_version_1,
                             group_limit_fn *of_version_2)
{
    char line[PATH_BYTES];
    uint64_t lowest = UNLIMITED;

    (void)snprintf(line, sizeof(line), "%s/proc/self/cgroup", root);
    FILE *f = fopen(line, "re");
    if (!f)
        return result_of_open_error();
    while (fgets(line, sizeof(line), f)) { /* hierarchy:controllers:/path */
        struct slice path = slice_of(line, strcspn(line, "\n"));
        (void)text_cut(&path, ':');
        const struct slice controllers = text_cut(&path, ':');
        if (controllers.len == 0)
            lowest = min_u64(lowest, hierarchy_limit(root, "", path, of_version_2));
        else if (list_has(controllers, controller))
            lowest = min_u64(lowest, hierarchy_limit(root, controller, path, of_version_1));
    }
    (void)fclose(f);
    return lowest;
}

uint64_t platform_memory_limit(const char *root)
{
    return lowest_limit(root, "memory", memory_of_version_1, memory_of_version_2);
}

uint32_t platform_cpu_count(const char *root)
{
    const uint64_t quota = lowest_limit(root, "cpu", cpus_of_version_1, cpus_of_version_2);

    return (uint32_t)min_u64(uv_available_parallelism(), quota == FAILED ? UNLIMITED : quota);
}
