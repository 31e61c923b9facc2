/* test_shrink.c — rqsim shrink: the search with an invented failure, and the replay of a real run
 * from a file. */
#include "sim_explain.h"
#include <rq/util/assert.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { FAULTS = 12, FIRST = 3, SECOND = 8, TRIES = 300 };

static bool asserts; /* the invented failure is an assertion, not an oracle */

/* Fails with the faults FIRST and SECOND and two clients. With only one of these faults it crashes,
 * or violates another oracle. */
static void invented_run(const struct sim_plan *p, struct sim_result *out)
{
    struct sim_record *r = p->record;
    uint64_t present = 0;

    r->faults = *p->faults;
    for (uint32_t i = 0; i < p->faults->count; i++) {
        r->marks[r->mark_count++] = (struct sim_mark){.kind = SIM_MARK_FAULT};
        present |= UINT64_C(1) << p->faults->at[i].stream;
    }
    bool first = present >> FIRST & 1, second = present >> SECOND & 1;
    if (first && !second)
        (void)raise(SIGKILL);
    out->oracle = first ? SIM_R1 : SIM_R4;
    ASSERT(!(asserts && first && p->client_count >= 2));
    out->violated = second && p->client_count >= 2;
}

static void shrink_expect(const char *failure)
{
    const struct sim_runner runner = {invented_run, 60};
    struct sim_case c = {.faults.count = FAULTS}, small;
    FILE *progress = tmpfile();

    sim_plan_draw(&c.plan, 1, SIM_NET_ONLY, 5);
    c.plan.client_count = SIM_CLIENTS_MAX;
    c.plan.fault_ns = 20 * ENV_S_NS;
    c.plan.faults = &c.faults;
    for (uint32_t i = 0; i < FAULTS; i++)
        c.faults.at[i] = (struct sim_fault){.at_ns = (i + 1) * ENV_S_NS, .stream = i};
    struct sim_trial *t = sim_shrink(&runner, &c.plan, TRIES, progress, &small);
    assert_non_null(t);
    assert_non_null(strstr(t->failure, failure));
    assert_int_equal(small.faults.count, 2);
    assert_int_equal(small.faults.at[0].stream, FIRST);
    assert_int_equal(small.faults.at[1].stream, SECOND);
    assert_int_equal(small.plan.node_count, 3);
    assert_int_equal(small.plan.client_count, 2);
    assert_in_range(small.plan.fault_ns, small.faults.at[1].at_ns, 3 * ENV_S_NS);
    sim_trial_free(t);
    small.faults.count = 0;
    assert_null(sim_shrink(&runner, &small.plan, TRIES, progress, &c));
    (void)fclose(progress);
}

static void test_shrink_keeps_only_what_the_same_oracle_needs(void **state)
{
    (void)state;
    asserts = false;
    shrink_expect("R1");
}

static void test_an_assertion_is_shrunk_too(void **state)
{
    (void)state;
    asserts = true;
    (void)signal(SIGABRT, SIG_DFL);
    shrink_expect("ASSERT failed: !(asserts");
}

static void test_a_file_repeats_the_run_that_it_was_made_from(void **state)
{
    const struct sim_runner runner = {sim_run, 600};
    struct sim_case c, read;
    struct sim_result again;
    struct err_text why;
    FILE *file = tmpfile();

    (void)state;
    sim_plan_draw(&c.plan, 1, SIM_CRASH_ONLY, 3);
    c.plan.fault_ns = ENV_S_NS;
    c.plan.fault_every_ns = 200 * ENV_MS_NS;
    c.plan.think_ns = 400 * ENV_MS_NS;
    c.plan.world.net.cut = SIM_SPLIT_WHOLE;
    struct sim_trial *t = sim_trial_run(&runner, &c.plan);
    assert_string_equal(t->failure, "");
    assert_true(t->record.faults.count >= 3);
    c.faults = t->record.faults;
    sim_case_write(file, &c);
    rewind(file);
    assert_int_equal(sim_case_read(file, &read, &why), 0);
    sim_run(&read.plan, &again);
    assert_memory_equal(&again.hash, &t->result.hash, sizeof(again.hash));
    sim_trial_free(t);
    (void)fclose(file);
}

static void test_a_wrong_file_is_refused(void **state)
{
    static const char *const texts[] = {
        "",
        "set loads 1\n",
        "seed 1 swarm 3\nset no_such_field 1\n",
        "seed 1 swarm 3\nset client_count 99\n",
        "seed 1 swarm 3\nnode 4 on_disk 1\n",
        "seed 1 swarm 3\nfault 1 no_such_family n1 0\n",
        "seed 1 swarm 3\nfault 2 crash n1 0\nfault 1 crash n1 0\n",
    };
    struct sim_case c;
    struct err_text why;

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        FILE *file = tmpfile();
        (void)fputs(texts[i], file);
        rewind(file);
        assert_int_equal(sim_case_read(file, &c, &why), ERR_INVALID);
        (void)fclose(file);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_shrink_keeps_only_what_the_same_oracle_needs),
        cmocka_unit_test(test_an_assertion_is_shrunk_too),
        cmocka_unit_test(test_a_file_repeats_the_run_that_it_was_made_from),
        cmocka_unit_test(test_a_wrong_file_is_refused),
    };

    return sim_library_init() ? 1 : cmocka_run_group_tests(tests, NULL, NULL);
}
