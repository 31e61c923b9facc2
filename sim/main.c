/* main.c — rqsim: its commands and their arguments. */
#include "sim_campaign.h"
#include "sim_explain.h"
#include "sim_history_file.h"
#include "sim_scenario.h"
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    ALL_PROFILES = ((1 << SIM_PROFILE_COUNT) - 1) & ~(1 << SIM_QUIET),
    JOBS_MAX = 64,
    TRIES = 200,
    VARIANTS = 5,
    CPU_LIMIT_S = 600, /* enough for the longest seeds with sanitizers */
};

struct options {
    struct sim_campaign campaign;
    enum sim_profile profile; /* of a single seed */
    bool has_seed, has_range;
    uint64_t seed;
    uint32_t tries;
    struct sim_stop_places stop_places;
    const char *trace, *from, *output, *coverage;
};

static int usage(void)
{
    (void)fputs(
        "rqsim: whole nodes and their clients in one process, from one seed\n"
        "\n"
        "  rqsim run --seed N [--nodes K] [--profile P] [--trace FILE]\n"
        "      one seed; FILE gets one line per event\n"
        "  rqsim seeds A..[B] [--nodes K] [--profile P|all] [--jobs J] [options]\n"
        "      seeds A to B; prints sums, their lower limits, and the probes\n"
        "      0.1 % of the runs, and at least one, may violate the oracles L10, H1 or H2\n"
        "      --twice        run each in two processes and compare the trace hashes\n"
        "      --quiet        print only violations and sums\n"
        "      --seconds S    end after S seconds\n"
        "      --cpu-limit S  a seed that needs more CPU seconds counts as hung; default: 600\n"
        "      --until-found  stop at the first violation (used to test mutants)\n"
        "      --with C,...   only seeds with these faults or settings: NAME or NAME=NUMBER\n"
        "  rqsim scenario NAME|all|list [A..B] [--jobs J] [--twice] [--trace FILE]\n"
        "      situations that once stopped a real cluster; default: seeds 1..3\n"
        "  rqsim scenario FILE [A..B] [--jobs J] [--twice]\n"
        "      a file of `shrink`, in variants with other random delays; default: 0..4\n"
        "  rqsim shrink --seed N [--nodes K] [--profile P] [--tries T] [--output FILE]\n"
        "      reduces a failing seed in at most T runs (200), tells what happens, and saves it\n"
        "  rqsim report --seed N [A..B] [--profile P|all] [--coverage FILE] --output FILE\n"
        "      a web page with the timeline of seed N, and the sums of seeds A to B\n"
        "  rqsim judge FILE...\n"
        "      checks histories of real nodes, recorded by jepsen/run\n"
        "\n"
        "  run, seeds and scenario accept --stop-at FILE[:LINE]|all|rare: at these waits of\n"
        "      procedures, a copy of the run stops the node and starts it again\n"
        "  run, shrink and report also accept --from FILE; --seed then selects the variant\n"
        "  profiles (default: swarm; all: each except quiet):",
        stderr);
    for (int i = 0; i < SIM_PROFILE_COUNT; i++)
        (void)fprintf(stderr, " %s", sim_profile_name((enum sim_profile)i));
    (void)fputs("\n  exit status: 0 nothing found; 1 a violation, a hash mismatch or too little "
                "activity; 2 usage\n",
                stderr);
    return 2;
}

static FILE *file_open(const char *path, const char *mode)
{
    FILE *f = fopen(path, mode);

    if (!f) {
        perror(path);
        exit(2);
    }
    return f;
}

/* ---- seeds and scenarios --------------------------------------------------------------------- */

static int run_one(const struct options *o)
{
    struct sim_plan p;
    struct sim_result r;

    sim_campaign_plan(&o->campaign, o->seed, o->profile, &p);
    p.world.trace = o->trace ? file_open(o->trace, "w") : NULL;
    sim_run(&p, &r);
    if (p.world.trace)
        (void)fclose(p.world.trace);
    sim_report_line(stdout, &p, &r);
    return r.violated ? 1 : 0;
}

static int run_seeds(const struct options *o)
{
    const struct sim_campaign *c = &o->campaign;
    struct sim_campaign_sums sums;
    time_t began = time(NULL);
    bool enough = true;

    sim_campaign_run(c, &sums);
    if (c->until_found)
        return sums.all.violations || sums.all.mismatches ? 1 : 0;
    for (int i = 0; i < SIM_PROFILE_COUNT; i++)
        if (sums.profiles[i].seeds)
            enough &= sim_sums_print(stdout, &sums.profiles[i], (enum sim_profile)i);
    enough &= sim_totals_print(stdout, &sums.all, c->profiles == ALL_PROFILES && !c->nodes);
    if (c->conditions) /* the limits are meant for seeds of all kinds */
        enough = true;
    const bool passes = sim_violations_print(stdout, &sums.all);
    (void)printf(
        "%llu seeds in %lld s: %llu violations, %llu of them of a best effort, %llu mismatches%s\n",
        (unsigned long long)sums.all.seeds, (long long)(time(NULL) - began),
        (unsigned long long)sums.all.violations, (unsigned long long)sums.all.best_effort_count,
        (unsigned long long)sums.all.mismatches, enough ? "" : ", counts beyond their limits");
    return passes && enough ? 0 : 1;
}

/* total: gains the counts of waits and transitions. */
static int run_scenario(const struct options *o, struct sim_result *total)
{
    struct sim_campaign_sums sums;

    if (o->trace)
        return run_one(o);
    sim_campaign_run(&o->campaign, &sums);
    sim_waits_add(&total->waits, &sums.all.total.waits);
    sim_transitions_add(&total->transitions, &sums.all.total.transitions);
    return sim_scenario_print(stdout, o->campaign.scenario, &sums.all) ? 0 : 1;
}

static void case_load(struct options *o, const char *path, struct sim_case *out)
{
    FILE *in = file_open(path, "r");
    struct err_text why = {""};

    if (sim_case_read(in, out, &why)) {
        (void)fprintf(stderr, "%s: %s\n", path, why.text);
        exit(2);
    }
    (void)fclose(in);
    o->campaign.fixed = &out->plan;
    o->campaign.profiles = 1U << out->plan.profile;
}

static int run_file(const struct options *o)
{
    struct sim_campaign_sums sums;

    if (o->trace)
        return run_one(o);
    sim_campaign_run(&o->campaign, &sums);
    (void)printf("%s: %llu variants, %llu violations\n", o->from,
                 (unsigned long long)sums.all.seeds, (unsigned long long)sums.all.violations);
    return sums.all.violations || sums.all.mismatches ? 1 : 0;
}

static int run_scenarios(struct options *o, const char *name)
{
    const struct sim_scenario *sc;
    bool all = strcmp(name, "all") == 0, listed = strcmp(name, "list") == 0, any = false;
    struct sim_result total = {};
    int rc = 0;

    for (size_t i = 0; (sc = sim_scenario_at(i)) && !(rc && o->campaign.until_found); i++) {
        if (!all && !listed && strcmp(sc->name, name) != 0)
            continue;
        any = true;
        o->campaign.scenario = sc;
        if (listed)
            (void)printf("%-30s %s\n", sc->name, sc->text);
        else
            rc |= run_scenario(o, &total);
    }
    if (any && !listed && !o->trace && (all || o->campaign.stop_places)) {
        sim_waits_print(stdout, &total.waits);
        sim_transitions_print(stdout, &total.transitions);
    }
    return any ? rc : usage();
}

/* ---- explanations ---------------------------------------------------------------------------- */

static int shrink(const struct options *o)
{
    const struct sim_runner runner = {sim_run, o->campaign.cpu_limit};
    struct sim_plan p;
    struct sim_case small;

    sim_campaign_plan(&o->campaign, o->seed, o->profile, &p);
    struct sim_trial *t = sim_shrink(&runner, &p, o->tries, stderr, &small);
    if (!t) {
        (void)puts("This seed passes, so there is nothing to shrink.");
        return 0;
    }
    sim_story_print(stdout, "", &small.plan, t);
    if (o->output) {
        FILE *out = file_open(o->output, "w");
        (void)fputs("# Written by `rqsim shrink`. With the bug, this happened:\n#\n", out);
        sim_story_print(out, "# ", &small.plan, t);
        (void)fputc('\n', out);
        sim_case_write(out, &small);
        (void)fclose(out);
    }
    sim_trial_free(t);
    return 1;
}

static int report(const struct options *o)
{
    const struct sim_runner runner = {sim_run, o->campaign.cpu_limit};
    FILE *coverage = o->coverage ? file_open(o->coverage, "r") : NULL;
    FILE *out = file_open(o->output, "w");
    struct sim_campaign range = o->campaign;
    struct sim_campaign_sums sums;
    struct sim_plan p;

    range.quiet = true;
    sim_campaign_run(&range, &sums);
    sim_campaign_plan(&o->campaign, o->seed, o->profile, &p);
    struct sim_trial *t = sim_trial_run(&runner, &p);
    bool found = t->failure[0] || sums.all.violations;
    sim_page_write(out, &p, t, &sums.all, coverage);
    sim_trial_free(t);
    if (coverage)
        (void)fclose(coverage);
    return fclose(out) ? 2 : found;
}

/* ---- recorded histories ---------------------------------------------------------------------- */

static bool check_file(const char *path)
{
    static const char *const verdicts[] = {"good", "BAD", "INVALID"};
    struct sim_check_counts c;
    struct err_text why = {""};
    FILE *f = fopen(path, "r");

    if (!f) {
        (void)printf("%s: cannot be read\n", path);
        return false;
    }
    enum sim_check_result verdict = sim_history_file(f, &c, &why);
    (void)fclose(f);
    (void)printf("%s: %s: %zu operations, %zu ok, %zu failed, %zu unknown, %zu keys%s%s\n", path,
                 verdicts[verdict], c.operations, c.ok, c.failed, c.unknown, c.keys,
                 why.text[0] ? ": " : "", why.text);
    return verdict == SIM_CHECK_GOOD;
}

static int check_files(char **paths, int count)
{
    bool good = count > 0;

    for (int i = 0; i < count; i++)
        good &= check_file(paths[i]);
    return good ? 0 : 1;
}

/* ---- arguments ------------------------------------------------------------------------------- */

static bool parse_range(const char *text, struct sim_campaign *c)
{
    char *end;

    c->first = strtoull(text, &end, 10);
    if (end == text || strncmp(end, "..", 2) != 0)
        return false;
    end += 2;
    c->last = *end ? strtoull(end, &end, 10) : UINT64_MAX;
    return *end == '\0' && c->first <= c->last;
}

static bool parse_number(const char *text, uint32_t least, uint32_t most, uint32_t *out)
{
    char *end;
    unsigned long long value = strtoull(text, &end, 10);

    *out = (uint32_t)value;
    return end != text && *end == '\0' && value >= least && value <= most;
}

static bool parse_profile(const char *text, struct options *o)
{
    bool all = strcmp(text, "all") == 0;

    if (!all && !sim_profile_parse(text, &o->profile))
        return false;
    o->campaign.profiles = all ? ALL_PROFILES : 1U << o->profile;
    return true;
}

static bool parse_flag(struct sim_campaign *c, const char *name)
{
    bool *flag = NULL;
    if (strcmp(name, "--twice") == 0)
        flag = &c->twice;
    else if (strcmp(name, "--quiet") == 0)
        flag = &c->quiet;
    else if (strcmp(name, "--until-found") == 0)
        flag = &c->until_found;
    if (flag)
        *flag = true;
    return flag != NULL;
}

static bool parse_option(struct options *o, const char *name, const char *value)
{
    struct sim_campaign *c = &o->campaign;
    char *end;

    if (strcmp(name, "--seed") == 0) {
        o->seed = strtoull(value, &end, 10);
        o->has_seed = true;
        return end != value && *end == '\0';
    }
    if (strcmp(name, "--nodes") == 0)
        return parse_number(value, 0, SIM_NODES_MAX, &c->nodes);
    if (strcmp(name, "--jobs") == 0)
        return parse_number(value, 1, JOBS_MAX, &c->jobs);
    if (strcmp(name, "--seconds") == 0)
        return parse_number(value, 1, UINT32_MAX, &c->seconds);
    if (strcmp(name, "--cpu-limit") == 0)
        return parse_number(value, 1, UINT32_MAX, &c->cpu_limit);
    if (strcmp(name, "--profile") == 0)
        return parse_profile(value, o);
    if (strcmp(name, "--tries") == 0)
        return parse_number(value, 0, UINT32_MAX, &o->tries);
    if (strcmp(name, "--with") == 0) {
        c->conditions = value;
        return true;
    }
    if (strcmp(name, "--stop-at") == 0) {
        c->stop_places = &o->stop_places;
        return sim_stop_places_parse(value, &o->stop_places);
    }
    const char **path = NULL;
    if (strcmp(name, "--trace") == 0)
        path = &o->trace;
    else if (strcmp(name, "--from") == 0)
        path = &o->from;
    else if (strcmp(name, "--output") == 0)
        path = &o->output;
    else if (strcmp(name, "--coverage") == 0)
        path = &o->coverage;
    if (path)
        *path = value;
    return path != NULL;
}

/* args: NULL-terminated. */
static bool parse_options(struct options *o, char **args)
{
    for (; *args; args++) {
        o->has_range |= args[0][0] != '-';
        if (args[0][0] != '-' ? parse_range(*args, &o->campaign) : parse_flag(&o->campaign, *args))
            continue;
        if (!args[1] || !parse_option(o, args[0], args[1])) {
            (void)fprintf(stderr, "rqsim: not valid: %s %s\n\n", args[0], args[1] ? args[1] : "");
            return false;
        }
        args++;
    }
    return true;
}

/* The single seed and the range default to each other. */
static void seeds_default(struct options *o, bool scenario)
{
    struct sim_campaign *c = &o->campaign;

    if (!o->has_range && scenario && !o->has_seed) {
        c->first = o->from ? 0 : 1;
        c->last = o->from ? VARIANTS - 1 : 3;
    } else if (!o->has_range) {
        c->first = c->last = o->seed;
    }
    o->seed = o->has_seed ? o->seed : c->first;
    c->quiet |= scenario;
}

int main(int argc, char **argv)
{
    struct options o = {
        .campaign = {.jobs = 1, .profiles = 1U << SIM_SWARM, .cpu_limit = CPU_LIMIT_S},
        .profile = SIM_SWARM,
        .tries = TRIES};
    struct sim_case from;

    if (argc < 3)
        return usage();
    const char *command = argv[1];
    if (strcmp(command, "judge") == 0)
        return check_files(argv + 2, argc - 2);
    (void)setenv("TZ", "UTC", 1); /* before SQLite reads it */
    if (sim_library_init())
        return 2;
    bool scenario = strcmp(command, "scenario") == 0;
    if (!parse_options(&o, argv + (scenario ? 3 : 2)))
        return usage();
    if (scenario && strpbrk(argv[2], "./"))
        o.from = argv[2];
    if (o.from)
        case_load(&o, o.from, &from);
    seeds_default(&o, scenario);
    if (scenario)
        return o.from ? run_file(&o) : run_scenarios(&o, argv[2]);
    if (!o.has_seed && !o.has_range && !o.from)
        return usage();
    if (strcmp(command, "run") == 0)
        return run_one(&o);
    if (strcmp(command, "shrink") == 0)
        return shrink(&o);
    if (strcmp(command, "report") == 0 && o.output)
        return report(&o);
    return strcmp(command, "seeds") == 0 ? run_seeds(&o) : usage();
}
