/* sim_campaign — runs a range of seeds in worker processes, and adds up their results. */
#ifndef SIM_CAMPAIGN_H
#define SIM_CAMPAIGN_H

#include "sim_report.h"

struct sim_campaign {
    uint64_t first, last;
    uint32_t profiles;                   /* bit i: each seed runs with enum sim_profile i */
    uint32_t nodes;                      /* 0: as drawn */
    const struct sim_scenario *scenario; /* replaces the plan of the profile; NULL: none */
    const struct sim_plan *fixed;        /* the same; the seed only selects its variant */
    const char *conditions; /* that each drawn plan meets (sim_plan_meets); NULL: none */
    struct sim_stop_places *stop_places; /* gains the counts of each run; NULL: none */
    uint32_t jobs;                       /* worker processes, >= 1 */
    uint32_t seconds;                    /* of real time, after which it ends early; 0: no limit */
    uint32_t cpu_limit;                  /* seconds for one seed, after which it counts as hung */
    bool twice;       /* a second process with other addresses must get the same hash */
    bool quiet;       /* print no line for a seed without a finding */
    bool until_found; /* end at the first finding */
};

void sim_campaign_plan(const struct sim_campaign *c, uint64_t seed, enum sim_profile profile,
                       struct sim_plan *out);

struct sim_campaign_sums {
    struct sim_sums all, profiles[SIM_PROFILE_COUNT];
};
/* Prints a line for each seed to stdout, in order, and fills *out. A seed that crashes or hangs
 * counts as a violation. */
void sim_campaign_run(const struct sim_campaign *c, struct sim_campaign_sums *out);

#endif
