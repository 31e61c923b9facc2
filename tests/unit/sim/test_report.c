/* test_report.c — which violations make a campaign or a scenario fail. */
#include "sim_report.h"
#include "sim_scenario.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static struct sim_sums sums;
static char text[16 * 1024];

/* The first `failures` runs violate the oracle. Their seeds count from 7001. */
static void runs_add(uint64_t runs, uint64_t failures, enum sim_oracle oracle)
{
    static struct sim_plan plan = {.profile = SIM_NET_ONLY};
    static struct sim_result result = {.script.met = 1};

    for (uint64_t i = 0; i < runs; i++) {
        plan.seed = 7001 + sums.seeds;
        result.violated = i < failures;
        result.oracle = oracle;
        sim_sums_add(&sums, &plan, &result);
    }
}

static void sums_set(uint64_t runs, uint64_t failures, enum sim_oracle oracle)
{
    memset(&sums, 0, sizeof(sums));
    runs_add(runs, failures, oracle);
}

/* Judges the sums as those of the scenario, or with NULL as those of a campaign. Sets `text`. */
static bool passes(const struct sim_scenario *scenario)
{
    FILE *out = fmemopen(text, sizeof(text), "w");

    assert_non_null(out);
    const bool result =
        scenario ? sim_scenario_print(out, scenario, &sums) : sim_violations_print(out, &sums);
    assert_int_equal(fclose(out), 0);
    return result;
}

static void test_one_run_in_a_thousand_may_violate_a_best_effort_oracle(void **state)
{
    static const struct {
        uint64_t runs, allowed;
    } cases[] = {{215, 1}, {1999, 1}, {2000, 2}, {9999, 9}, {10000, 10}, {150000, 150}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        sums_set(cases[i].runs, cases[i].allowed, SIM_L10);
        assert_true(passes(NULL));
        sums_set(cases[i].runs, cases[i].allowed + 1, SIM_L10);
        assert_false(passes(NULL));
        assert_non_null(strstr(text, "TOO MANY"));
    }
}

static void test_the_best_effort_oracles_share_the_rate_and_their_seeds_are_printed(void **state)
{
    (void)state;
    sums_set(1000, 1, SIM_H1);
    runs_add(1000, 1, SIM_H2);
    assert_true(passes(NULL));
    assert_non_null(strstr(text, "2 of 2000 runs failed; allowed: 2 (0.1 %"));
    assert_non_null(strstr(text, "H1: --seed 7001 --profile net_only\n"));
    assert_non_null(strstr(text, "H2: --seed 8001 --profile net_only\n"));
    runs_add(1, 1, SIM_L10);
    assert_false(passes(NULL));
}

static void test_all_other_findings_fail_a_campaign(void **state)
{
    (void)state;
    for (int oracle = 0; oracle < SIM_ORACLE_COUNT; oracle++) {
        sums_set(2000, 1, (enum sim_oracle)oracle);
        assert_int_equal(passes(NULL), oracle == SIM_L10 || oracle == SIM_H1 || oracle == SIM_H2);
    }
    sums_set(2000, 1, SIM_L10);
    sums.violations++; /* as for a run that has crashed */
    assert_false(passes(NULL));
    sums_set(2000, 0, SIM_L10);
    sums.mismatches++;
    assert_false(passes(NULL));
}

static void test_a_scenario_has_no_rate(void **state)
{
    (void)state;
    sums_set(2000, 0, SIM_L10);
    assert_true(passes(sim_scenario_at(0)));
    sums_set(2000, 1, SIM_L10);
    assert_false(passes(sim_scenario_at(0)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_run_in_a_thousand_may_violate_a_best_effort_oracle),
        cmocka_unit_test(test_the_best_effort_oracles_share_the_rate_and_their_seeds_are_printed),
        cmocka_unit_test(test_all_other_findings_fail_a_campaign),
        cmocka_unit_test(test_a_scenario_has_no_rate),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
