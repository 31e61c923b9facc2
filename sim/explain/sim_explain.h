/* sim_explain — makes a run understandable: runs it in a process of its own with a record, reduces
 * a failing plan, and writes it as sentences, as a file that can run again, or as a web page. */
#ifndef SIM_EXPLAIN_H
#define SIM_EXPLAIN_H

#include "sim_report.h"

/* ---- sim_trial.c ----------------------------------------------------------------------------- */

struct sim_trial {
    struct sim_result result; /* incomplete if the process died */
    /* Equal for failures of the same kind: the name of the oracle, the text of the assertion, or
     * the signal. Empty: the run passed. */
    char failure[256];
    struct sim_record record;
};

struct sim_runner {
    void (*run)(const struct sim_plan *plan, struct sim_result *out); /* sim_run, except in tests */
    uint32_t cpu_limit;                                               /* seconds for one run */
};

/* Runs the plan in a child process, which may crash or hang. The caller frees the result. */
struct sim_trial *sim_trial_run(const struct sim_runner *runner, const struct sim_plan *plan);
void sim_trial_free(struct sim_trial *t);

/* From now on this process ends with SIGVTALRM after so many seconds of CPU time. */
void sim_cpu_limit(uint32_t seconds);

/* ---- sim_plan_file.c ------------------------------------------------------------------------- */

/* A plan with explicit faults. plan.faults must point to `faults` before it runs. */
struct sim_case {
    struct sim_plan plan;
    struct sim_faults faults;
};

void sim_case_write(FILE *out, const struct sim_case *c);
/* Returns 0, or ERR_INVALID with the line in why. Sets out->plan.faults. */
int sim_case_read(FILE *in, struct sim_case *out, struct err_text *why) MUST_USE;
/* Call it after a change of node_count: draws again what a file does not contain. */
void sim_case_redraw(struct sim_case *c);
/* Moves setting number i towards its simplest value: all the way, or half of it. Returns 0;
 * ERR_EXISTS if that changes nothing; ERR_NOT_FOUND if there is no such setting. */
int sim_case_simplify(struct sim_case *c, size_t i, bool half) MUST_USE;
/* True if all comma-separated conditions hold. Each is NAME=NUMBER, or NAME for any value but 0.
 * The names are those of the lines `families` and `set` of a file; no plan meets another name. */
bool sim_plan_meets(const struct sim_plan *p, const char *conditions);

/* ---- sim_shrink.c ---------------------------------------------------------------------------- */

/* Searches for a smaller case that fails as `plan` does, with at most `tries` runs. Prints its
 * progress to `progress`. Returns the run of *out, which the caller frees; NULL if the plan does
 * not fail. */
struct sim_trial *sim_shrink(const struct sim_runner *runner, const struct sim_plan *plan,
                             uint32_t tries, FILE *progress, struct sim_case *out);

/* ---- sim_story.c ----------------------------------------------------------------------------- */

/* Prints the run as sentences, one in each line, which starts with `prefix`. */
void sim_story_print(FILE *out, const char *prefix, const struct sim_plan *p,
                     const struct sim_trial *t);

/* ---- sim_page.c ------------------------------------------------------------------------------ */

/* Writes one HTML page that loads nothing else. sums: of a range of seeds. coverage: the table of
 * tools/coverage; NULL: none. */
void sim_page_write(FILE *out, const struct sim_plan *p, const struct sim_trial *t,
                    const struct sim_sums *sums, FILE *coverage);

#endif
