/* Tests the limits of control groups, with a tree of files like that of the kernel. */
#define _XOPEN_SOURCE 700 /* nftw */
#include <rq/platform/limits.h>

#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <uv.h>

#include <cmocka.h>

#define GROUPS "sys/fs/cgroup/"
#define NO_LIMIT_OF_VERSION_1 "9223372036854771712\n"

static char root[64];

static void file_put(const char *name, const char *text)
{
    char path[256];

    (void)snprintf(path, sizeof(path), "%s/%s", root, name);
    for (char *slash = path + strlen(root); (slash = strchr(slash + 1, '/'));) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static int set_up(void **state)
{
    (void)state;
    (void)snprintf(root, sizeof(root), "/tmp/rqlite-groups-XXXXXX");
    return mkdtemp(root) ? 0 : -1;
}

static int entry_remove(const char *path, const struct stat *st, int kind, struct FTW *at)
{
    (void)st, (void)kind, (void)at;
    return remove(path);
}

static int tear_down(void **state)
{
    (void)state;
    return nftw(root, entry_remove, 16, FTW_DEPTH | FTW_PHYS);
}

static void test_a_system_without_groups_has_no_limit(void **state)
{
    (void)state;
    assert_int_equal(platform_memory_limit(root), UINT64_MAX);
    assert_int_equal(platform_cpu_count(root), uv_available_parallelism());
}

static void test_the_lowest_of_max_and_high_of_all_ancestors_counts(void **state)
{
    (void)state;
    file_put("proc/self/cgroup", "0::/a.slice/b:c\n");
    file_put(GROUPS "a.slice/b:c/memory.max", "max\n");
    file_put(GROUPS "a.slice/b:c/memory.high", "max\n");
    file_put(GROUPS "a.slice/other/memory.max", "1000\n");
    assert_int_equal(platform_memory_limit(root), UINT64_MAX);
    file_put(GROUPS "a.slice/b:c/memory.max", "9000\n");
    assert_int_equal(platform_memory_limit(root), 9000);
    file_put(GROUPS "a.slice/b:c/memory.high", "8000\n");
    assert_int_equal(platform_memory_limit(root), 8000);
    file_put(GROUPS "a.slice/memory.high", "7000\n");
    assert_int_equal(platform_memory_limit(root), 7000);
    file_put(GROUPS "memory.max", "6000\n");
    assert_int_equal(platform_memory_limit(root), 6000);
    file_put("proc/self/cgroup", "0::/\n");
    assert_int_equal(platform_memory_limit(root), 6000);
    file_put(GROUPS "memory.high", "0\n");
    assert_int_equal(platform_memory_limit(root), 1);
}

static void test_version_1_has_a_hierarchy_for_each_controller(void **state)
{
    (void)state;
    file_put("proc/self/cgroup", "4:memory:/a/b\n3:name=memory:/x\n0::/x\n");
    file_put(GROUPS "memory/release_agent", "");
    file_put(GROUPS "memory/memory.limit_in_bytes", NO_LIMIT_OF_VERSION_1);
    file_put(GROUPS "memory/x/memory.limit_in_bytes", "1000\n");
    file_put(GROUPS "memory/a/memory.limit_in_bytes", "5000\n");
    file_put(GROUPS "memory/a/b/memory.limit_in_bytes", "6000\n");
    assert_int_equal(platform_memory_limit(root), 5000);
}

static void test_a_container_of_version_1_has_the_limit_of_its_hidden_ancestors(void **state)
{
    (void)state;
    file_put("proc/self/cgroup", "4:memory:/kubepods/pod/container\n");
    file_put(GROUPS "memory/memory.limit_in_bytes", NO_LIMIT_OF_VERSION_1);
    file_put(GROUPS "memory/memory.stat",
             "cache 1\nhierarchical_memory_limit 4000\nhierarchical_memsw_limit 2\n");
    assert_int_equal(platform_memory_limit(root), 4000);
}

static void test_a_lack_of_descriptors_does_not_remove_the_limit(void **state)
{
    struct rlimit files;

    (void)state;
    file_put("proc/self/cgroup", "0::/\n");
    file_put(GROUPS "memory.max", "6000\n");
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, files.rlim_max}), 0);
    const uint64_t limit = platform_memory_limit(root);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    assert_int_equal(limit, 0);
}

static void test_a_quota_is_rounded_up_to_whole_processors(void **state)
{
    const unsigned all = uv_available_parallelism();

    (void)state;
    file_put("proc/self/cgroup", "0::/a/b\n");
    file_put(GROUPS "a/b/cpu.max", "max 100000\n");
    assert_int_equal(platform_cpu_count(root), all);
    file_put(GROUPS "a/b/cpu.max", "150000 100000\n");
    assert_int_equal(platform_cpu_count(root), all < 2 ? all : 2);
    file_put(GROUPS "a/cpu.max", "1000 50000\n");
    assert_int_equal(platform_cpu_count(root), 1);

    file_put("proc/self/cgroup", "3:cpuset:/x\n2:cpu,cpuacct:/a\n");
    file_put(GROUPS "cpu/x/cpu.cfs_quota_us", "1000\n");
    file_put(GROUPS "cpu/x/cpu.cfs_period_us", "100000\n");
    file_put(GROUPS "cpu/a/cpu.cfs_quota_us", "-1\n");
    file_put(GROUPS "cpu/a/cpu.cfs_period_us", "100000\n");
    assert_int_equal(platform_cpu_count(root), all);
    file_put(GROUPS "cpu/a/cpu.cfs_quota_us", "100000\n");
    assert_int_equal(platform_cpu_count(root), 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_a_system_without_groups_has_no_limit),
        TEST(test_the_lowest_of_max_and_high_of_all_ancestors_counts),
        TEST(test_version_1_has_a_hierarchy_for_each_controller),
        TEST(test_a_container_of_version_1_has_the_limit_of_its_hidden_ancestors),
        TEST(test_a_lack_of_descriptors_does_not_remove_the_limit),
        TEST(test_a_quota_is_rounded_up_to_whole_processors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
