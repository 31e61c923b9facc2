/* Interrupts the replacement of a file at each disk operation, by a power failure or an error. */
#include "env/env_sim.h"

#include <rq/env_replace.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define PATH "folder/file"
#define PART PATH ".new"
#define OLD "the old content, which is longer"
#define NEW "new content"

enum { SEEDS = 40, OPERATIONS = 5 }; /* create, write, sync, rename, sync */

static struct sim_disk *disk;
static struct env *env;

static int replace_by(const char *content, bool *sync_failed)
{
    return env_file_replace(env, PATH, slice_str(content), sync_failed);
}

static void begin(enum sim_disk_profile profile, uint64_t seed)
{
    struct sim_disk_config config;

    sim_disk_config_default(&config, seed);
    config.profile = profile;
    disk = sim_disk_create(&config);
    env = env_sim_create(disk, seed);
    assert_int_equal(env_dir_create(env, "folder"), 0);
    assert_int_equal(replace_by(OLD, NULL), 0);
}

static void end(void)
{
    env_sim_destroy(env);
    sim_disk_destroy(disk);
}

static bool exists(const char *path)
{
    return sim_disk_inode(disk, path) != 0;
}

static bool has(const char *content)
{
    char bytes[2 * sizeof(OLD)];
    size_t got = 0;

    return sim_disk_cache_read(disk, PATH, bytes, sizeof(bytes), 0, &got) == 0 &&
           slice_equal_str(slice_of(bytes, got), content);
}

static void replace_run(void *content)
{
    assert_int_equal(replace_by(content, NULL), 0);
}

/* Returns true if the replacement has ended before that operation. */
static bool replace_until_power_fails(char *content, uint64_t operation)
{
    env_sim_crash_at_op(env, operation);
    const bool has_ended = env_sim_run(env, replace_run, content);
    env_sim_crash_at_op(env, 0);
    sim_disk_power_cut(disk);
    return has_ended;
}

static void power_failure_check(enum sim_disk_profile profile, uint64_t seed, uint64_t operation)
{
    begin(profile, seed);
    const bool has_ended = replace_until_power_fails(NEW, operation);
    assert_int_equal(has_ended, operation > OPERATIONS);
    /* Only the last profile lacks an atomic rename. */
    const bool is_lost = profile == SIM_DISK_WEIRD && operation == OPERATIONS && !exists(PATH);
    assert_true(has(NEW) || (!has_ended && has(OLD)) || is_lost);

    assert_true(replace_until_power_fails("", 0));
    assert_true(has(""));
    assert_false(exists(PART));
    end();
}

static void test_a_power_failure_leaves_the_old_or_the_new_content(void **)
{
    for (unsigned profile = 0; profile < SIM_DISK_PROFILE_COUNT; profile++)
        for (uint64_t seed = 1; seed <= SEEDS; seed++)
            for (uint64_t operation = 1; operation <= OPERATIONS + 1; operation++)
                power_failure_check((enum sim_disk_profile)profile, seed, operation);
}

static void test_a_leftover_may_be_a_second_name_of_the_file(void **)
{
    bool has_ended = false;

    for (uint64_t operation = 1; !has_ended; operation++) {
        begin(SIM_DISK_WRITEBACK, operation);
        assert_int_equal(env_file_link(env, PATH, PART), 0);
        sim_disk_make_durable(disk);
        has_ended = replace_until_power_fails(NEW, operation);
        assert_true(has(NEW) || (!has_ended && has(OLD)));
        end();
    }
}

static void test_a_failed_sync_is_told_from_other_errors(void **)
{
    static const struct {
        enum sim_disk_once failure;
        int rc;
        uint64_t spared; /* operations of that kind */
        const char *content;
    } cases[] = {
        {SIM_ONCE_NOSPC, ERR_NOSPC, 0, OLD},
        {SIM_ONCE_WRITE_EIO, ERR_IO, 0, OLD},
        {SIM_ONCE_SYNC_EIO, ERR_IO, 0, OLD},
        {SIM_ONCE_SYNC_EIO, ERR_IO, 1, NEW},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const bool is_of_sync = cases[i].failure == SIM_ONCE_SYNC_EIO;
        bool sync_failed = !is_of_sync;
        begin(SIM_DISK_WRITEBACK, 1);
        sim_disk_fail_once(disk, cases[i].failure, cases[i].spared);
        assert_int_equal(replace_by(NEW, &sync_failed), cases[i].rc);
        assert_int_equal(sync_failed, is_of_sync);
        assert_true(has(cases[i].content));
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_power_failure_leaves_the_old_or_the_new_content),
        cmocka_unit_test(test_a_leftover_may_be_a_second_name_of_the_file),
        cmocka_unit_test(test_a_failed_sync_is_told_from_other_errors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
