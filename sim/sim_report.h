/* sim_report — prints one line per seed, and sums over many seeds with lower limits. */
#ifndef SIM_REPORT_H
#define SIM_REPORT_H

#include "sim_int.h"
#include <stdio.h>

/* Prints seed, profile, virtual seconds, events, faults, requests, oracle evaluations, trace hash
 * and result. */
void sim_report_line(FILE *out, const struct sim_plan *p, const struct sim_result *r);

enum { SIM_LISTED_RUNS_MAX = 100 };
struct sim_failed_run {
    uint64_t seed;
    enum sim_profile profile;
    enum sim_oracle oracle;
};

struct sim_sums {
    uint64_t seeds, violations, mismatches;
    uint64_t best_effort_count; /* those of `violations` with sim_oracle_is_best_effort */
    struct sim_failed_run best_effort_runs[SIM_LISTED_RUNS_MAX]; /* the first of them */
    uint64_t family_on[SIM_FAMILY_COUNT];                        /* seeds in which it was enabled */
    uint64_t storage_case_on[SIM_STORAGE_CASE_COUNT];            /* as family_on */
    uint64_t probe_seeds[SIM_PROBE_COUNT];                       /* seeds that reached it */
    struct sim_result total;
};
void sim_sums_add(struct sim_sums *sums, const struct sim_plan *p, const struct sim_result *r);
/* Print the sums and their lower limits (per 1,000 seeds, scaled). Returns false if a sum is too
 * low: a run that never evaluated an oracle, injected a fault or used a read level proves nothing
 * about it. */
bool sim_sums_print(FILE *out, const struct sim_sums *sums, enum sim_profile profile);

enum { SIM_JUDGED_SEEDS = 200 };
/* Print the probes of a campaign. If it had all profiles and at least SIM_JUDGED_SEEDS seeds, it
 * returns false if a probe, a family of faults, a storage case or an oracle never occurred. */
bool sim_totals_print(FILE *out, const struct sim_sums *all, bool all_profiles);

/* Print the runs of a campaign that have violated a best-effort oracle. Returns false if they exceed
 * the allowed rate, or after any other violation or a mismatch. */
bool sim_violations_print(FILE *out, const struct sim_sums *all);

/* Print one line. Returns false after a violation or a mismatch, or if the situation of the
 * scenario did not occur in most seeds. */
struct sim_scenario;
bool sim_scenario_print(FILE *out, const struct sim_scenario *sc, const struct sim_sums *sums);

#endif
