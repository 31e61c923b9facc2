/* sim_shrink.c — reduces a failing plan: fewer faults (delta debugging; Zeller and Hildebrandt,
 * 2002), nodes and clients, and less time. A candidate is accepted only if it fails in the same
 * way.
 *
 * Any change shifts all later random delays, so a candidate may pass by chance. Therefore each one
 * is tried in a few variants, which differ in the seed of the simulated world. */
#include "sim_explain.h"
#include <string.h>

enum { VARIANTS = 2, FEW_NODES = 3, MARGIN_MS = 500 };

struct search {
    const struct sim_runner *runner;
    FILE *progress;
    uint32_t tries; /* that are left */
    struct sim_case *best;
    struct sim_trial *trial; /* of best */
    bool improved;
};

/* Takes the faults that were injected in the run; later ones have no effect. */
static void faults_adopt(struct sim_case *c, const struct sim_record *r)
{
    c->faults = r->faults;
    c->faults.count = 0;
    for (uint32_t i = 0; i < r->mark_count; i++)
        c->faults.count += r->marks[i].kind == SIM_MARK_FAULT;
    c->plan.faults = &c->faults;
}

/* Returns true if the candidate has become the best case. */
static bool candidate_try(struct search *x, struct sim_case *c)
{
    c->plan.faults = &c->faults;
    for (int i = 0; i < VARIANTS && x->tries > 0; i++, c->plan.world.seed++) {
        struct sim_trial *t = sim_trial_run(x->runner, &c->plan);
        x->tries--;
        if (strcmp(t->failure, x->trial->failure) != 0) {
            sim_trial_free(t);
            continue;
        }
        sim_trial_free(x->trial);
        x->trial = t;
        x->best->plan = c->plan;
        faults_adopt(x->best, &t->record);
        x->improved = true;
        (void)fprintf(x->progress,
                      "still fails with %u faults, %u nodes, %u clients, after %.1f s\n",
                      x->best->faults.count, c->plan.node_count,
                      c->plan.client_count + c->plan.transaction_client_count,
                      (double)t->record.now_ns / 1e9);
        return true;
    }
    return false;
}

static void faults_reduce(struct search *x)
{
    for (uint32_t size = x->best->faults.count; size > 0; size = size > 1 ? (size + 1) / 2 : 0) {
        for (uint32_t first = 0; first < x->best->faults.count;) {
            struct sim_case c = *x->best;
            uint32_t end = first + size < c.faults.count ? first + size : c.faults.count;
            memmove(c.faults.at + first, c.faults.at + end,
                    (c.faults.count - end) * sizeof(c.faults.at[0]));
            c.faults.count -= end - first;
            first = candidate_try(x, &c) ? first : end;
        }
    }
}

static void settings_reduce(struct search *x)
{
    for (size_t i = 0;; i++) {
        struct sim_case c = *x->best;
        int rc = sim_case_simplify(&c, i, false);
        if (rc == ERR_NOT_FOUND)
            return;
        if (rc || candidate_try(x, &c))
            continue;
        c = *x->best;
        if (sim_case_simplify(&c, i, true) == 0)
            (void)candidate_try(x, &c);
    }
}

/* Never fewer than three voters: the fault budget of several families depends on them. */
static void nodes_reduce(struct search *x)
{
    struct sim_case c = *x->best;

    if (c.plan.node_count <= FEW_NODES || c.plan.voter_count < FEW_NODES)
        return;
    c.plan.node_count = c.plan.voter_count = FEW_NODES;
    sim_case_redraw(&c);
    (void)candidate_try(x, &c);
}

/* Halves the time before each fault, then the time after the last one. */
static void time_reduce(struct search *x)
{
    for (uint32_t i = 0; i <= x->best->faults.count; i++) {
        struct sim_case c = *x->best;
        uint64_t from_ns = i > 0 ? c.faults.at[i - 1].at_ns : 0;
        uint64_t to_ns = i < c.faults.count ? c.faults.at[i].at_ns : c.plan.fault_ns;
        if (to_ns < from_ns + 2 * MARGIN_MS * ENV_MS_NS || to_ns > c.plan.fault_ns)
            continue;
        uint64_t saved_ns = (to_ns - from_ns) / 2;
        for (uint32_t k = i; k < c.faults.count; k++)
            c.faults.at[k].at_ns -= saved_ns;
        c.plan.fault_ns -= saved_ns;
        (void)candidate_try(x, &c);
    }
}

struct sim_trial *sim_shrink(const struct sim_runner *runner, const struct sim_plan *plan,
                             uint32_t tries, FILE *progress, struct sim_case *out)
{
    struct search x = {runner, progress, tries, out, sim_trial_run(runner, plan), true};

    if (!x.trial->failure[0]) {
        sim_trial_free(x.trial);
        return NULL;
    }
    out->plan = *plan;
    faults_adopt(out, &x.trial->record);
    (void)fprintf(progress, "fails with %u faults: %s\n", out->faults.count, x.trial->failure);
    while (x.improved && x.tries > 0) {
        x.improved = false;
        faults_reduce(&x);
        nodes_reduce(&x);
        settings_reduce(&x);
        time_reduce(&x);
    }
    return x.trial;
}
