/* sim_campaign.c — the worker processes of a campaign.
 *
 * The runs are numbered, seed by seed and within a seed by profile. Worker i does every jobs-th run
 * and writes the results to its pipe. If it dies, a new worker continues with its next run. */
#include "sim_campaign.h"
#include "env/sim_blocks.h"
#include "sim_explain.h"
#include "sim_scenario.h"
#include <rq/util/assert.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

struct worker {
    pid_t pid; /* 0: not started */
    FILE *results;
};

struct campaign {
    const struct sim_campaign *config;
    enum sim_profile profiles[SIM_PROFILE_COUNT];
    uint32_t profile_count;
    struct worker *workers; /* `jobs` for the first run of a seed, then as many for the second */
};

/* Each variant has a block of seeds, and stands for the first of them that meets the conditions.
 * The plan is not changed, so that seed also runs without the conditions. */
static void plan_select(const struct sim_campaign *c, uint64_t variant, enum sim_profile profile,
                        struct sim_plan *out)
{
    enum { BLOCK_SEEDS = 100000 };

    for (uint64_t i = 0; i < BLOCK_SEEDS; i++) {
        sim_plan_draw(out, variant * BLOCK_SEEDS + i, profile, c->nodes);
        if (sim_plan_meets(out, c->conditions))
            return;
    }
    (void)fprintf(stderr, "rqsim: found no seed of %s with %s\n", sim_profile_name(profile),
                  c->conditions);
    exit(2);
}

void sim_campaign_plan(const struct sim_campaign *c, uint64_t seed, enum sim_profile profile,
                       struct sim_plan *out)
{
    if (c->fixed) {
        *out = *c->fixed;
        out->world.seed += seed;
    } else if (c->scenario) {
        sim_scenario_draw(out, c->scenario, seed);
    } else if (c->conditions) {
        plan_select(c, seed, profile, out);
    } else {
        sim_plan_draw(out, seed, profile, c->nodes);
    }
    out->stop_places = c->stop_places;
}

static void stop_places_update(const struct sim_campaign *c, const struct sim_result *r)
{
    if (c->stop_places)
        sim_waits_add(&c->stop_places->earlier, &r->waits);
}

/* Returns false if there is no run with this number. */
static bool plan_of(const struct campaign *x, uint64_t run, struct sim_plan *out)
{
    const struct sim_campaign *c = x->config;

    if (run / x->profile_count > c->last - c->first)
        return false;
    sim_campaign_plan(c, c->first + run / x->profile_count, x->profiles[run % x->profile_count],
                      out);
    return true;
}

/* ---- workers --------------------------------------------------------------------------------- */

/* second: changes the addresses of allocations and the environment. */
[[noreturn]] static void worker_main(const struct campaign *x, uint64_t run, bool second, FILE *out)
{
    void *volatile padding = malloc(second ? 78777 : 1000);
    struct sim_plan plan;
    struct sim_result result;

    sim_blocks_use_huge_pages();
    (void)setenv("RQSIM_SALT", second ? "a longer environment than before" : "", 1);
    for (; plan_of(x, run, &plan); run += x->config->jobs) {
        sim_cpu_limit(x->config->cpu_limit);
        sim_run(&plan, &result);
        stop_places_update(x->config, &result);
        if (fwrite(&result, sizeof(result), 1, out) != 1 || fflush(out))
            break;
    }
    free(padding);
    exit(0); /* not _exit: it would not write the counters of a coverage build */
}

static void worker_start(struct campaign *x, struct worker *w, uint64_t run, bool second)
{
    int fds[2];

    (void)fflush(NULL);
    if (pipe(fds) || (w->pid = fork()) < 0) {
        perror("rqsim: cannot start a worker");
        exit(2);
    }
    if (w->pid == 0) {
        /* A worker must get SIGPIPE if the parent is killed, so no worker keeps a read end. */
        for (uint32_t i = 0; i < 2 * x->config->jobs; i++)
            if (x->workers[i].pid && &x->workers[i] != w)
                (void)close(fileno(x->workers[i].results));
        (void)close(fds[0]);
        worker_main(x, run, second, fdopen(fds[1], "w"));
    }
    (void)close(fds[1]);
    w->results = fdopen(fds[0], "r");
    ASSERT(w->results);
}

/* Returns the status of waitpid. */
static int worker_end(struct worker *w)
{
    int status = 0;

    (void)fclose(w->results);
    (void)waitpid(w->pid, &status, 0);
    w->pid = 0;
    return status;
}

static struct worker *worker_of(struct campaign *x, uint64_t run, bool second)
{
    return &x->workers[run % x->config->jobs + (second ? x->config->jobs : 0)];
}

/* Returns NULL, or a text that tells why there is no result. */
static const char *result_take(struct campaign *x, uint64_t run, bool second,
                               struct sim_result *out)
{
    struct worker *w = worker_of(x, run, second);

    if (fread(out, sizeof(*out), 1, w->results) == 1)
        return NULL;
    int status = worker_end(w);
    worker_start(x, w, run + x->config->jobs, second);
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGVTALRM)
        return "HUNG: the run did not end within its CPU limit";
    return "CRASHED: the process of the simulator crashed (an assertion, or a sanitizer)";
}

/* ---- results --------------------------------------------------------------------------------- */

/* r: NULL if the run has no result. */
static void sums_add(struct sim_sums *sums, const struct sim_plan *p, const struct sim_result *r,
                     bool differs)
{
    if (r)
        sim_sums_add(sums, p, r);
    sums->seeds += !r;
    sums->violations += !r;
    sums->mismatches += differs;
}

/* Returns true if the run has found something. */
static bool run_take(struct campaign *x, uint64_t run, const struct sim_plan *p,
                     struct sim_campaign_sums *sums)
{
    const struct sim_campaign *c = x->config;
    struct sim_result first, second;
    const char *died = result_take(x, run, false, &first);
    bool repeated = c->twice && !result_take(x, run, true, &second);
    bool differs = c->twice && !died &&
                   (!repeated || memcmp(&first.hash, &second.hash, sizeof(first.hash)) != 0);

    sums_add(&sums->all, p, died ? NULL : &first, differs);
    sums_add(&sums->profiles[p->profile], p, died ? NULL : &first, differs);
    if (!died)
        stop_places_update(c, &first);
    if (!died && (!c->quiet || first.violated))
        sim_report_line(stdout, p, &first);
    if (died || differs)
        (void)printf("seed=%llu profile=%s %s\n", (unsigned long long)p->seed,
                     sim_profile_name(p->profile),
                     died ? died : "MISMATCH: two runs of this seed differ");
    if ((c->fixed || c->conditions) && (died || differs || first.violated))
        (void)printf("  that was variant %llu\n",
                     (unsigned long long)(c->first + run / x->profile_count));
    (void)fflush(stdout);
    return died || differs || first.violated;
}

void sim_campaign_run(const struct sim_campaign *c, struct sim_campaign_sums *out)
{
    struct campaign x = {.config = c, .workers = calloc(2 * (size_t)c->jobs, sizeof(*x.workers))};
    time_t began = time(NULL);
    struct sim_plan plan;
    bool early = false;

    memset(out, 0, sizeof(*out));
    for (int i = 0; i < SIM_PROFILE_COUNT; i++)
        if (c->profiles & 1U << i)
            x.profiles[x.profile_count++] = (enum sim_profile)i;
    ASSERT(x.workers && x.profile_count > 0);
    for (uint32_t i = 0; i < (c->twice ? 2 : 1) * c->jobs; i++)
        worker_start(&x, &x.workers[i], i % c->jobs, i >= c->jobs);
    for (uint64_t run = 0; !early && plan_of(&x, run, &plan); run++) {
        bool found = run_take(&x, run, &plan, out);
        early = (found && c->until_found) || (c->seconds && time(NULL) - began >= c->seconds);
    }
    for (uint32_t i = 0; i < 2 * c->jobs && x.workers[i].pid; i++) {
        if (early)
            (void)kill(x.workers[i].pid, SIGKILL);
        (void)worker_end(&x.workers[i]);
    }
    free(x.workers);
}
