/* sim_report.c — prints the result of one seed and of many, and compares the sums with lower
 * limits. */
#include "sim_report.h"
#include "sim_scenario.h"
#include <math.h>
#include <string.h>

static const char *const level_names[SIM_LEVEL_COUNT] = {"none", "weak", "linearizable", "strong"};

static void print_counts(FILE *out, const char *title, const char *(*name)(int i),
                         const uint64_t *counts, int n)
{
    bool any = false;
    (void)fprintf(out, " %s=", title);
    for (int i = 0; i < n; i++) {
        if (counts[i] == 0)
            continue;
        (void)fprintf(out, "%s%s:%llu", any ? "," : "", name(i), (unsigned long long)counts[i]);
        any = true;
    }
    if (!any)
        (void)fputs("-", out);
}

static const char *fault_name(int i)
{
    return world_fault_name((enum world_fault)i);
}

static const char *oracle_name(int i)
{
    return sim_oracle_name((enum sim_oracle)i);
}

static const char *const skips[SIM_SKIP_COUNT][2] = {
#define SKIP_ROW_(id, name, text) {name, text},
    SIM_SKIP_TABLE(SKIP_ROW_)
#undef SKIP_ROW_
};

static const char *skip_name(int i)
{
    return skips[i][0];
}

static const char *level_name(int i)
{
    return level_names[i];
}

static const char *client_op_name(int i)
{
    return sim_client_op_name((enum sim_client_op_kind)i);
}

void sim_report_line(FILE *out, const struct sim_plan *p, const struct sim_result *r)
{
    (void)fprintf(out, "seed=%llu profile=%s nodes=%u virtual=%.1fs events=%llu",
                  (unsigned long long)p->seed, sim_profile_name(p->profile), p->node_count,
                  (double)r->virtual_ns / 1e9, (unsigned long long)r->events);
    print_counts(out, "faults", fault_name, r->faults, WORLD_FAULT_COUNT);
    (void)fprintf(out, " ok=%llu fail=%llu unknown=%llu", (unsigned long long)r->ok,
                  (unsigned long long)r->fail, (unsigned long long)r->info);
    print_counts(out, "requests", client_op_name, r->client_ops_ok, SIM_CLIENT_OP_COUNT);
    print_counts(out, "reads", level_name, r->reads_ok, SIM_LEVEL_COUNT);
    if (p->loads)
        (void)fprintf(out, " loads=%llu refused=%llu", (unsigned long long)r->loads_ok,
                      (unsigned long long)r->loads_refused);
    if (p->storage_case)
        (void)fprintf(out, " scene=%s:%llu", sim_storage_case_name(p->storage_case),
                      (unsigned long long)r->storage_cases[p->storage_case]);
    print_counts(out, "oracles", oracle_name, r->evaluations, SIM_ORACLE_COUNT);
    print_counts(out, "skipped", skip_name, r->skipped, SIM_SKIP_COUNT);
    (void)fprintf(out, " hash=%016llx%016llx", (unsigned long long)r->hash.a,
                  (unsigned long long)r->hash.b);
    if (r->violated)
        (void)fprintf(out, " VIOLATION %s (%s): %s\n", sim_oracle_name(r->oracle),
                      sim_oracle_text(r->oracle), r->text);
    else
        (void)fputs(" verdict=ok\n", out);
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static void script_add(struct sim_script_result *t, const struct sim_script_result *r)
{
    t->met += r->met > 0;
    t->writes += r->writes;
    t->wait_ns = larger(t->wait_ns, r->wait_ns);
    t->wait_allowed_ns = larger(t->wait_allowed_ns, r->wait_allowed_ns);
    t->terms = larger(t->terms, r->terms);
    t->terms_allowed = larger(t->terms_allowed, r->terms_allowed);
}

bool sim_scenario_print(FILE *out, const struct sim_scenario *sc, const struct sim_sums *sums)
{
    const struct sim_script_result *t = &sums->total.script;
    bool enough = 2 * t->met > sums->seeds;

    (void)fprintf(
        out,
        "%-30s %4llu seeds, %llu violations, situation occurred in %llu%s; %llu writes, longest "
        "wait %.2f s of %.2f, term changes %llu of %llu;",
        sc->name, (unsigned long long)sums->seeds, (unsigned long long)sums->violations,
        (unsigned long long)t->met, enough ? "" : " TOO FEW", (unsigned long long)t->writes,
        (double)t->wait_ns / 1e9, (double)t->wait_allowed_ns / 1e9, (unsigned long long)t->terms,
        (unsigned long long)t->terms_allowed);
    print_counts(out, "skipped", skip_name, sums->total.skipped, SIM_SKIP_COUNT);
    (void)fputc('\n', out);
    return enough && sums->violations == 0 && sums->mismatches == 0;
}

void sim_sums_add(struct sim_sums *sums, const struct sim_plan *p, const struct sim_result *r)
{
    struct sim_result *t = &sums->total;

    sums->seeds++;
    sums->violations += r->violated;
    if (r->violated && sim_oracle_is_best_effort(r->oracle)) {
        if (sums->best_effort_count < SIM_LISTED_RUNS_MAX)
            sums->best_effort_runs[sums->best_effort_count] =
                (struct sim_failed_run){p->seed, p->profile, r->oracle};
        sums->best_effort_count++;
    }
    t->virtual_ns += r->virtual_ns;
    t->events += r->events;
    t->ok += r->ok;
    t->fail += r->fail;
    t->info += r->info;
    t->aborted += r->aborted;
    t->sent_again += r->sent_again;
    t->in_bursts += r->in_bursts;
    t->elections += r->elections;
    t->commits += r->commits;
    t->compactions += r->compactions;
    t->installs += r->installs;
    t->loads_ok += r->loads_ok;
    t->loads_refused += r->loads_refused;
    t->boots_ok += r->boots_ok;
    t->conf_changes += r->conf_changes;
    t->refused_for_space += r->refused_for_space;
    script_add(&t->script, &r->script);
    sim_waits_add(&t->waits, &r->waits);
    sim_transitions_add(&t->transitions, &r->transitions);
    for (int i = 0; i < SIM_SKIP_COUNT; i++)
        t->skipped[i] += r->skipped[i];
    for (int i = 0; i < SIM_LEVEL_COUNT; i++)
        t->reads_ok[i] += r->reads_ok[i];
    for (int i = 0; i < SIM_CLIENT_OP_COUNT; i++)
        t->client_ops_ok[i] += r->client_ops_ok[i];
    for (int i = 0; i < SIM_PROBE_COUNT; i++) {
        t->probes[i] += r->probes[i];
        sums->probe_seeds[i] += r->probes[i] > 0;
    }
    for (int i = 0; i < SIM_ORACLE_COUNT; i++)
        t->evaluations[i] += r->evaluations[i];
    for (int i = 0; i < WORLD_FAULT_COUNT; i++)
        t->faults[i] += r->faults[i];
    for (int i = 0; i < SIM_STORAGE_CASE_COUNT; i++) {
        t->storage_cases[i] += r->storage_cases[i];
        sums->storage_case_on[i] += p->storage_case == (enum sim_storage_case_kind)i;
    }
    for (int i = 0; i < SIM_FAMILY_COUNT; i++) {
        t->families[i] += r->families[i];
        sums->family_on[i] += p->family[i];
        for (int k = 0; k < SIM_STATE_COUNT; k++)
            t->matrix[i][k] += r->matrix[i][k];
    }
}

/* Lower limits per 1,000 seeds. A rare family is counted per seed in which it is enabled. */
enum {
    LEAST_READS = 10000,
    LEAST_REQUESTS = 2000,  /* of each kind */
    LEAST_SENT_AGAIN = 150, /* keyed requests that were repeated: C7 */
    LEAST_RARE = 1000,      /* C9–C11: only one kind of request counts */
    LEAST_EVALUATIONS = 10000,
    LEAST_R1 = 1000, /* also R4, S4, S6, L1: checked once or a few times per seed */
    LEAST_N4 = 20,
    LEAST_SERVICES = 100, /* only some seeds have an object store, a mount, or a purge */
    LEAST_R9 = 10,        /* only when a log is truncated */
    LEAST_P1 = 200,
    LEAST_N1 = 100,
    LEAST_P5 = 200,
    LEAST_COMPACTIONS = 2000,
    LEAST_INSTALLS = 10,
    LEAST_LOADS = 100,
    LEAST_LOADS_REFUSED = 30,
    LEAST_BOOTS = 7, /* one cluster of sixteen has a single node */
    LEAST_CONF = 1000,
    LEAST_CONF_MEMBERSHIP = 8000,
    LEAST_FAMILY_PER_10_SEEDS = 5,
    LEAST_ROT_PER_10_SEEDS = 1,
    LEAST_SPLIT_VOTE_PER_10_SEEDS = 1, /* completed, not only started */
    LEAST_LEADER_CHANGE_PER_10_SEEDS = 2,
    LEAST_MEMBER_PER_10_SEEDS = 3,       /* needs a known leader and more than one member */
    LEAST_STORAGE_CASE_PER_10_SEEDS = 1, /* completed */
};

/* A count varies by about its square root between ranges of seeds. The limit is lowered by twice
 * that, so small limits become 0. sim_totals_print requires those counts over all profiles. */
static bool print_limit(FILE *out, const char *what, uint64_t count, uint64_t least)
{
    least = (uint64_t)fmax(0, (double)least - 2 * sqrt((double)least));
    bool enough = count >= least;
    (void)fprintf(out, "  %-28s %12llu  least %10llu%s\n", what, (unsigned long long)count,
                  (unsigned long long)least, enough ? "" : "  TOO FEW");
    return enough;
}

static uint64_t scaled(const struct sim_sums *sums, uint64_t per_thousand)
{
    return per_thousand * sums->seeds / 1000;
}

static bool is_only_in_scenarios(enum sim_oracle o)
{
    return o == SIM_L4 || o == SIM_L11 || o == SIM_C18 || o == SIM_B3 || o == SIM_B4 ||
           (o >= SIM_I1 && o <= SIM_I4);
}

static bool oracle_applies(enum sim_oracle o, enum sim_profile profile)
{
    bool halts = profile == SIM_DISK_ONLY || profile == SIM_SWARM;
    bool stops = profile == SIM_CRASH_ONLY || profile == SIM_SWARM;
    bool has_elections = profile != SIM_QUIET; /* the first leader has no rival, and no log is
                                                * truncated */
    bool needs_elections = o == SIM_P1 || o == SIM_R7 || o == SIM_R9 || o == SIM_C7;
    if (is_only_in_scenarios(o))
        return false;
    if ((o == SIM_C7 && !sim_client_op_happens(SIM_CLIENT_OP_KEYED)) ||
        (o == SIM_C9 && !sim_client_op_happens(SIM_CLIENT_OP_CONDITION)) ||
        (o == SIM_C10 && !sim_client_op_happens(SIM_CLIENT_OP_CAUGHT_UP)))
        return false;
    return ((o != SIM_N4 && o != SIM_D1) || halts) && (o != SIM_N1 || stops) &&
           (!needs_elections || has_elections);
}

static uint64_t least_evaluations(enum sim_oracle o, enum sim_profile profile)
{
    if (!oracle_applies(o, profile))
        return 0;
    switch ((int)o) {
    case SIM_N4:
    case SIM_L13:
        return LEAST_N4;
    case SIM_R9:
        return LEAST_R9;
    case SIM_B1:
    case SIM_B2:
    case SIM_N6:
    case SIM_P6:
    case SIM_L7:
    case SIM_L8:
    case SIM_L9:
    case SIM_C19:
    case SIM_C20:
    case SIM_C22:
        return LEAST_SERVICES;
    case SIM_N1:
        return LEAST_N1;
    case SIM_P1:
    case SIM_R7:
        return LEAST_P1;
    case SIM_P5:
        return LEAST_P5;
    case SIM_C7:
        return LEAST_SENT_AGAIN;
    case SIM_C9:
    case SIM_C10:
    case SIM_C11:
    case SIM_C12:
    case SIM_C16:
    case SIM_C17:
    case SIM_C21:
    case SIM_A1:
    case SIM_L5:
    case SIM_S9:
    case SIM_D1:
    case SIM_T1:
    case SIM_T2:
    case SIM_T3:
    case SIM_F1:
    case SIM_F2:
    case SIM_F3:
        return LEAST_RARE;
    case SIM_M1:
    case SIM_R1:
    case SIM_R12:
    case SIM_R4:
    case SIM_S2:
    case SIM_S4:
    case SIM_S6:
    case SIM_N3:
    case SIM_H2:
    case SIM_H3:
    case SIM_L1:
        return LEAST_R1;
    case SIM_L6:
        return LEAST_R1 / 2;
    case SIM_V1:
    case SIM_V2:
    case SIM_V3:
        return 0; /* few seeds have two releases; each scenario about them must meet its situation */
    case SIM_L10:
    case SIM_H1: /* only some profiles have slowness */
    case SIM_L3:
    case SIM_N5:
        return 0; /* their storage cases have separate limits */
    default:
        return LEAST_EVALUATIONS;
    }
}

static uint64_t least_family(enum sim_family f, enum sim_profile profile)
{
    /* no other node may be missing at that time */
    if (f == SIM_FAMILY_WIPE && profile == SIM_MEMBERSHIP)
        return LEAST_LEADER_CHANGE_PER_10_SEEDS;
    switch ((int)f) {
    case SIM_FAMILY_ROT:
        return LEAST_ROT_PER_10_SEEDS;
    case SIM_FAMILY_MEMBER:
        return LEAST_MEMBER_PER_10_SEEDS;
    case SIM_FAMILY_SPLIT_VOTE:
        return LEAST_SPLIT_VOTE_PER_10_SEEDS;
    case SIM_FAMILY_LATE_UPLOAD:
    case SIM_FAMILY_REPLACE:
    case SIM_FAMILY_REAP:
    case SIM_FAMILY_OVERTAKE:
    case SIM_FAMILY_STALE_LEADER:
    case SIM_FAMILY_NEW_LEADER:
        return LEAST_LEADER_CHANGE_PER_10_SEEDS;
    default:
        return LEAST_FAMILY_PER_10_SEEDS;
    }
}

bool sim_sums_print(FILE *out, const struct sim_sums *sums, enum sim_profile profile)
{
    const struct sim_result *t = &sums->total;
    bool enough = true;
    char what[64];

    (void)fprintf(
        out,
        "%s: %llu seeds, %llu violations, %llu mismatches, %.0f virtual seconds, %llu events, "
        "%llu elections, %llu commits; requests ok %llu, failed %llu, unknown %llu\n",
        sim_profile_name(profile), (unsigned long long)sums->seeds,
        (unsigned long long)sums->violations, (unsigned long long)sums->mismatches,
        (double)t->virtual_ns / 1e9, (unsigned long long)t->events,
        (unsigned long long)t->elections, (unsigned long long)t->commits, (unsigned long long)t->ok,
        (unsigned long long)t->fail, (unsigned long long)t->info);
    for (int i = 0; i < SIM_CLIENT_OP_COUNT; i++) {
        uint64_t count = i == SIM_CLIENT_OP_ABORTED ? t->aborted : t->client_ops_ok[i];
        (void)snprintf(what, sizeof(what), "requests %s", client_op_name(i));
        uint64_t least = sim_client_op_happens((enum sim_client_op_kind)i) ? LEAST_REQUESTS : 0;
        enough &= print_limit(out, what, count, scaled(sums, least));
    }
    enough &= print_limit(out, "pipelined requests", t->in_bursts, scaled(sums, LEAST_REQUESTS));
    for (int i = 0; i < SIM_LEVEL_COUNT; i++) {
        (void)snprintf(what, sizeof(what), "reads %s", level_names[i]);
        enough &= print_limit(out, what, t->reads_ok[i], scaled(sums, LEAST_READS));
    }
    for (int i = 0; i < SIM_ORACLE_COUNT; i++) {
        (void)snprintf(what, sizeof(what), "oracle %s", oracle_name(i));
        uint64_t least = least_evaluations((enum sim_oracle)i, profile);
        enough &= print_limit(out, what, t->evaluations[i], scaled(sums, least));
    }
    enough &= print_limit(out, "databases loaded", t->loads_ok, scaled(sums, LEAST_LOADS));
    enough &=
        print_limit(out, "databases refused", t->loads_refused, scaled(sums, LEAST_LOADS_REFUSED));
    if (profile != SIM_MEMBERSHIP)
        enough &= print_limit(out, "databases booted", t->boots_ok, scaled(sums, LEAST_BOOTS));
    enough &= print_limit(out, "log compacted", t->compactions, scaled(sums, LEAST_COMPACTIONS));
    if (profile != SIM_QUIET)
        enough &= print_limit(out, "snapshot installed", t->installs, scaled(sums, LEAST_INSTALLS));
    enough &=
        print_limit(out, "membership changes", t->conf_changes,
                    scaled(sums, profile == SIM_MEMBERSHIP ? LEAST_CONF_MEMBERSHIP : LEAST_CONF));
    if (sums->family_on[SIM_FAMILY_NOSPC]) {
        uint64_t seeds = sums->family_on[SIM_FAMILY_NOSPC];
        enough &=
            print_limit(out, "writes to a full disk", t->faults[WORLD_FAULT_NOSPC], seeds / 2);
        enough &= print_limit(out, "refused for lack of space", t->refused_for_space, seeds / 8);
    }
    for (int i = 0; i < SIM_FAMILY_COUNT; i++) {
        (void)snprintf(what, sizeof(what), "fault %s", sim_family_name((enum sim_family)i));
        uint64_t least = least_family((enum sim_family)i, profile);
        if (sums->family_on[i])
            enough &= print_limit(out, what, t->families[i], sums->family_on[i] * least / 10);
    }
    for (int i = SIM_STORAGE_CASE_NONE + 1; i < SIM_STORAGE_CASE_COUNT; i++) {
        (void)snprintf(what, sizeof(what), "scene %s",
                       sim_storage_case_name((enum sim_storage_case_kind)i));
        enough &= print_limit(out, what, t->storage_cases[i],
                              sums->storage_case_on[i] * LEAST_STORAGE_CASE_PER_10_SEEDS / 10);
    }
    return enough;
}

/* ---- all profiles together ------------------------------------------------------------------- */

/* Prints a line if the count is 0. */
static bool occurred(FILE *out, const char *kind, const char *name, uint64_t count)
{
    if (count == 0)
        (void)fprintf(out, "  %s %s NEVER OCCURRED\n", kind, name);
    return count > 0;
}

/* The checks of the histories are the most important ones, so they may give up only rarely.
 * Many lost rollbacks would mean that a node does not send them. */
static bool skips_print(FILE *out, const struct sim_sums *all)
{
    bool rare = true;

    (void)fputs("skipped checks:\n", out);
    for (int i = 0; i < SIM_SKIP_COUNT; i++) {
        const uint64_t count = all->total.skipped[i];
        const bool gave_up = i == SIM_SKIP_LEDGER || i == SIM_SKIP_SEARCH;
        const bool must_be_very_rare = i == SIM_SKIP_ROLLBACK || i == SIM_SKIP_SURVEY ||
                                       i == SIM_SKIP_LATE_SYNC || i == SIM_SKIP_SLOW_JOIN ||
                                       i == SIM_SKIP_KEY_EXPIRED;
        const bool many = (gave_up && count > 1 + all->seeds / 100) ||
                          (must_be_very_rare && count > 1 + all->seeds / 1000);
        (void)fprintf(out, "  %12llu  %-15s %s%s\n", (unsigned long long)count, skips[i][0],
                      skips[i][1], many ? "  TOO MANY" : "");
        rare &= !many;
    }
    return rare;
}

/* Each transaction of the workload inserts a row before it changes one. With another SQLite than the
 * pinned one it then keeps the writer, and so never waits for a claim
 * (internals/transactions.md, "Suspend and replay"). */
static bool probe_can_occur(enum sim_probe probe)
{
    return RQ_SQLITE_HAS_HOOKS || probe != SIM_PROBE_STEP_BLOCKED;
}

bool sim_totals_print(FILE *out, const struct sim_sums *all, bool all_profiles)
{
    uint64_t seeds = all->seeds;
    bool judged = all_profiles && seeds >= SIM_JUDGED_SEEDS, enough = true;

    (void)fprintf(out, "probes in %llu seeds%s:\n  %12s %8s\n", (unsigned long long)seeds,
                  judged ? "" : " (not judged: that needs all profiles and more seeds)", "count",
                  "seeds");
    for (int i = 0; i < SIM_PROBE_COUNT; i++) {
        uint64_t count = all->total.probes[i];
        const bool is_missing = count == 0 && probe_can_occur((enum sim_probe)i);
        (void)fprintf(out, "  %12llu %8llu  %s%s\n", (unsigned long long)count,
                      (unsigned long long)all->probe_seeds[i], sim_probe_text((enum sim_probe)i),
                      judged && is_missing ? "  NEVER OCCURRED" : "");
        enough &= !is_missing;
    }
    sim_waits_print(out, &all->total.waits);
    sim_transitions_print(out, &all->total.transitions);
    const bool rarely_skipped = skips_print(out, all);
    if (!judged)
        return rarely_skipped;
    enough &= rarely_skipped;
    for (int i = 0; i < SIM_FAMILY_COUNT; i++)
        enough &=
            occurred(out, "fault", sim_family_name((enum sim_family)i), all->total.families[i]);
    for (int i = SIM_STORAGE_CASE_NONE + 1; i < SIM_STORAGE_CASE_COUNT; i++)
        enough &= occurred(out, "scene", sim_storage_case_name((enum sim_storage_case_kind)i),
                           all->total.storage_cases[i]);
    for (int i = 0; i < SIM_ORACLE_COUNT; i++)
        if (!is_only_in_scenarios((enum sim_oracle)i))
            enough &= occurred(out, "oracle", oracle_name(i), all->total.evaluations[i]);
    return enough;
}

/* The rate is 0.1 %. A shorter campaign cannot measure it, and counts as the start of 1,000 runs. */
bool sim_violations_print(FILE *out, const struct sim_sums *all)
{
    enum { RUNS_PER_FAILURE = 1000 };
    const uint64_t allowed = larger(all->seeds, RUNS_PER_FAILURE) / RUNS_PER_FAILURE;
    const uint64_t count = all->best_effort_count;

    (void)fprintf(out,
                  "recognition of slow leaders (L10, H1, H2): %llu of %llu runs failed; allowed: "
                  "%llu (0.1 %%, at least one)%s\n",
                  (unsigned long long)count, (unsigned long long)all->seeds,
                  (unsigned long long)allowed, count > allowed ? "  TOO MANY" : "");
    for (uint64_t i = 0; i < count && i < SIM_LISTED_RUNS_MAX; i++) {
        const struct sim_failed_run *run = &all->best_effort_runs[i];
        (void)fprintf(out, "  %s: --seed %llu --profile %s\n", sim_oracle_name(run->oracle),
                      (unsigned long long)run->seed, sim_profile_name(run->profile));
    }
    return count <= allowed && all->violations == count && all->mismatches == 0;
}
