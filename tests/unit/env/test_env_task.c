/* Tests the order of jobs, steps and stopped() of a background task. */
#include "env/env_sim.h"

#include <rq/env_task.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static struct sim_disk *disk;
static struct env *env;
static struct env_task task;
static char calls[16]; /* one letter for each callback */

static void note(char letter)
{
    calls[strlen(calls)] = letter;
}

static int work(void *ctx)
{
    (void)ctx;
    note(atomic_load(&task.cancel) ? 'W' : 'w');
    return err_set(&task.why, ERR_IO, "no");
}

static int last(void *ctx)
{
    (void)ctx;
    note('l');
    return 0;
}

static void step(void *ctx)
{
    (void)ctx;
    note('s');
}

static void stopped(void *ctx)
{
    (void)ctx;
    note('.');
}

static int set_up(void **state)
{
    struct sim_disk_config config;

    (void)state;
    sim_disk_config_default(&config, 1);
    disk = sim_disk_create(&config);
    env = env_sim_create(disk, 1);
    env_task_init(&task, env, NULL);
    memset(calls, 0, sizeof(calls));
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    env_sim_destroy(env);
    sim_disk_destroy(disk);
    return 0;
}

static void expect_calls(const char *letters)
{
    assert_true(env_sim_advance(env, ENV_S_NS));
    assert_string_equal(calls, letters);
}

static void test_a_step_follows_the_job_and_sees_its_result(void **state)
{
    (void)state;
    env_task_run(&task, ENV_LANE_READ, work, step);
    assert_true(env_task_is_running(&task));
    expect_calls("ws");
    assert_false(env_task_is_running(&task));
    assert_int_equal(task.rc, ERR_IO);
    env_task_run(&task, ENV_LANE_READ, last, step);
    expect_calls("wsls");
    assert_string_equal(task.why.text, "");
}

static void test_stop_cancels_the_job_and_then_cleans_up(void **state)
{
    (void)state;
    env_task_run(&task, ENV_LANE_READ, work, step);
    env_task_after(&task, ENV_MS_NS, step);
    env_task_stop(&task, last, stopped, NULL);
    expect_calls("Wl.");
}

static void test_stopped_waits_for_all_parts(void **state)
{
    (void)state;
    env_task_stop(&task, NULL, stopped, NULL);
    void *part = env_task_part(&task);
    expect_calls("");
    env_task_part_stopped(part);
    assert_string_equal(calls, ".");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_a_step_follows_the_job_and_sees_its_result),
        TEST(test_stop_cancels_the_job_and_then_cleans_up),
        TEST(test_stopped_waits_for_all_parts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
