/* crash_search.c — implements crash_search.h: process runs, power failures and second runs. */
#include "crash_search.h"
#include "sampling.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "env/env_sim.h"
#include <rq/env_impl.h>
#include <rq/util/prng.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef unsigned long long ull;

/* ---- process runs ---------------------------------------------------------------------------- */

void crash_violation(struct crash_run *l, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(l->violation, sizeof(l->violation), fmt, ap);
    va_end(ap);
}

void crash_halt_if_failed(struct crash_run *l, int rc)
{
    if (l->fails_sync && rc == ERR_IO)
        env_halt(l->env, "a sync has failed");
}

static const struct env_ops *real_ops;

static int sync_or_die(struct env_file *f)
{
    const int rc = real_ops->file_sync(f);

    if (rc != 0)
        env_halt(f->env, "the process is killed");
    return rc;
}

static void kill_after_failed_sync(struct env *e, struct sim_disk *d)
{
    static struct env_ops ops;

    real_ops = e->ops;
    ops = *real_ops;
    ops.file_sync = sync_or_die;
    e->ops = &ops;
    sim_disk_config(d)->faults.sync_eio_mode = SIM_SYNC_EIO_RELOADABLE;
}

static void process_main(void *ctx)
{
    struct crash_search *s = ((void **)ctx)[0];
    s->live(((void **)ctx)[1]);
}

static void record_violation(struct crash_search *s, const char *steps, const char *violation)
{
    if (s->found || !violation[0])
        return;
    s->found = true;
    snprintf(s->violation, sizeof(s->violation), "%.350s: %.300s", steps, violation);
}

/* Returns the number of syncs that were skipped so far. */
static uint64_t skipped_syncs(const struct crash_search *s)
{
    return s->syncs && s->syncs->skip_site ? s->syncs->met[s->syncs->skip_site] : 0;
}

/* Runs a process on d and crashes it at disk operation k (0: never). A normal end also leaves
 * pending writes unsynced. Returns true if the process ran to its end. */
static bool process_run(struct crash_search *s, struct sim_disk *d, const void *ops, uint64_t k,
                        void *expectation, const char *steps)
{
    struct env *env = env_sim_create(d, 77);
    struct crash_run process = {
        .env = env, .disk = d, .ops = ops, .expectation = expectation, .fails_sync = s->fails_sync};
    void *both[2] = {s, &process};

    if (s->syncs)
        crash_syncs_attach(s->syncs, env);
    if (s->fails_sync && s->is_killed)
        kill_after_failed_sync(env, d);
    if (s->fails_sync)
        sim_disk_fail_once(d, SIM_ONCE_SYNC_EIO, k - 1);
    else if (k)
        env_sim_crash_at_op(env, k);
    bool ended = env_sim_run(env, process_main, both);
    env_sim_destroy(env);
    sim_disk_cancel_failures(d);
    record_violation(s, steps, process.violation);
    return ended;
}

static void *expectation_copy(const struct crash_search *s, const void *from)
{
    void *b = calloc(1, s->expectation_bytes);

    assert_non_null(b);
    if (from)
        memcpy(b, from, s->expectation_bytes);
    return b;
}

static struct sim_disk *disk_make(void)
{
    struct sim_disk_config c;
    sim_disk_config_default(&c, 1);
    c.writeback_sectors = CRASH_PENDING_MAX;
    c.unsafe_overwrite = true;
    return sim_disk_create(&c);
}

uint64_t crash_creation_ops(struct crash_search *s)
{
    struct sim_disk *d = disk_make();
    void *b = expectation_copy(s, s->expectation_first);

    process_run(s, d, NULL, 0, b, "the first opening");
    uint64_t ops = sim_disk_ops(d);
    free(b);
    sim_disk_destroy(d);
    return ops;
}

/* ---- power failures -------------------------------------------------------------------------- */

static uint64_t power_of(uint64_t base, size_t n, uint64_t cap)
{
    uint64_t r = 1;
    while (n-- && r <= cap)
        r *= base;
    return r;
}

static void fates_of_case(enum sim_disk_outcome *fate, size_t n, uint64_t c, unsigned base)
{
    for (size_t i = 0; i < n; i++, c /= base)
        fate[i] = (enum sim_disk_outcome)(c % base);
}

static void fates_draw(enum sim_disk_outcome *fate, size_t n, struct prng *p)
{
    static const uint8_t keep[] = {10, 45, 80, 95};
    uint64_t mood = prng_below(p, 4);

    for (size_t i = 0; i < n; i++) {
        uint64_t draw = prng_below(p, 100);
        if (draw < keep[mood])
            fate[i] = SIM_KEEP;
        else if (draw % 3 == 0)
            fate[i] = SIM_TEAR;
        else
            fate[i] = SIM_DROP;
    }
}

struct outcomes {
    size_t pending;
    unsigned base; /* 3, 2: outcomes per item, all combined; 0: too many */
    uint64_t all, cases;
    struct prng prng;
};

static struct outcomes outcomes_of(size_t n, struct crash_effort effort)
{
    uint64_t ternary = power_of(3, n, effort.ternary), binary = power_of(2, n, effort.binary);
    struct outcomes o = {.pending = n};

    if (ternary <= effort.ternary) {
        o.base = 3;
        o.all = o.cases = ternary;
    } else if (binary <= effort.binary) {
        o.base = 2;
        o.all = binary;
        o.cases = binary + effort.ternary / 4;
    } else {
        o.cases = effort.ternary + 2;
    }
    prng_init(&o.prng, prng_mix(n, effort.ternary));
    return o;
}

static void outcome_choose(struct outcomes *o, uint64_t c, enum sim_disk_outcome *fate)
{
    if (c < o->all)
        fates_of_case(fate, o->pending, c, o->base);
    else if (o->base == 0 && c + 2 >= o->cases) /* always try none kept and all kept */
        fates_of_case(fate, o->pending, c + 1 == o->cases ? UINT64_MAX : 0, 2);
    else
        fates_draw(fate, o->pending, &o->prng);
}

/* The state that the previous runs have left. */
struct path {
    const struct sim_disk *disk;
    const void *known;
    bool sync_skipped; /* a sync was skipped on this path */
    const char *steps;
};

/* Applies each outcome of a power failure to a copy of the disk, and opens the copy. If a sync is
 * disabled, a path that never reached it is already covered by the search with all syncs. */
static void try_power_failures(struct crash_search *s, const struct path *at,
                               struct crash_effort effort)
{
    static enum sim_disk_outcome fate[CRASH_PENDING_MAX];
    struct outcomes o = outcomes_of(sim_disk_pending_count(at->disk), effort);

    assert_true(o.pending < CRASH_PENDING_MAX);
    if (s->syncs && s->syncs->skip_site && !at->sync_skipped)
        return;
    void *b = expectation_copy(s, at->known);
    s->exhaustive += o.base != 0;
    for (uint64_t c = 0; c < o.cases && !s->found; c++) {
        char where[500];
        struct sim_disk *cut = sim_disk_clone(at->disk, s->cuts + 1);
        /* Not by the parity of c: a single pending sector is torn only in case 2. */
        const bool garbles = prng_mix(c, s->cuts) % 2 != 0;
        sim_disk_config(cut)->profile = garbles ? SIM_DISK_WEIRD : SIM_DISK_WRITEBACK;
        outcome_choose(&o, c, fate);
        sim_disk_power_cut_choose(cut, fate);
        memcpy(b, at->known, s->expectation_bytes);
        snprintf(where, sizeof(where), "%s, cut %llu of %llu (%zu pending)", at->steps, (ull)c,
                 (ull)o.cases, o.pending);
        process_run(s, cut, NULL, 0, b, where);
        s->cuts++;
        s->recoveries++;
        sim_disk_destroy(cut);
    }
    free(b);
}

/* ---- second runs ----------------------------------------------------------------------------- */

/* Restarts the process, runs `second` and crashes at each operation. A power failure follows. */
static void search_second(struct crash_search *s, const struct path *at,
                          const struct crash_second *second, struct crash_effort effort)
{
    bool ended = false;
    void *b = expectation_copy(s, at->known);

    for (uint64_t j = 1; !ended && !s->found; j++) {
        char where[400];
        uint64_t before = skipped_syncs(s);
        struct sim_disk *again = sim_disk_clone(at->disk, 5);
        memcpy(b, at->known, s->expectation_bytes);
        snprintf(where, sizeof(where), "%s, then \"%s\" crashed at %llu", at->steps, second->name,
                 (ull)j);
        ended = process_run(s, again, second->ops, j, b, where);
        s->crash_points++;
        s->recoveries++;
        struct path then = {again, b, at->sync_skipped || skipped_syncs(s) > before, where};
        try_power_failures(s, &then, effort);
        sim_disk_destroy(again);
    }
    free(b);
}

static void recover_again(struct crash_search *s, const struct path *at,
                          const struct crash_plan *plan)
{
    struct sim_disk *cut = sim_disk_clone(at->disk, 3);
    char where[300];

    sim_disk_config(cut)->profile = SIM_DISK_NO_BARRIER;
    sim_disk_power_cut(cut);
    snprintf(where, sizeof(where), "%s, power cut", at->steps);
    struct path then = {cut, at->known, at->sync_skipped, where};
    search_second(s, &then, &plan->seconds[0], plan->second_cut);
    sim_disk_destroy(cut);
}

/* Explores all continuations of the k-th crash that is tried. */
static void branch(struct crash_search *s, const struct crash_plan *plan, uint64_t k,
                   const struct path *at)
{
    bool rest = plan->cut_every > 1 && k % plan->cut_every != 0;
    uint64_t every = plan->second_every ? plan->second_every : 1;

    try_power_failures(s, at, rest ? plan->cut_rest : plan->cut);
    for (size_t i = 0; i < CRASH_SECONDS_MAX && plan->seconds[i].name; i++)
        if ((k + i) % every == 0)
            search_second(s, at, &plan->seconds[i], plan->second_cut);
    if (plan->recover_again)
        recover_again(s, at, plan);
}

void crash_script_search(struct crash_search *s, const struct crash_plan *plan)
{
    bool ended = false;

    for (uint64_t k = plan->first ? plan->first : 1; !ended && !s->found; k += SAMPLE_STEP) {
        char steps[200];
        uint64_t before = skipped_syncs(s);
        struct sim_disk *d = disk_make();
        void *b = expectation_copy(s, s->expectation_first);
        snprintf(steps, sizeof(steps), "\"%s\" %s %llu", plan->name,
                 plan->fails_sync ? "failed at sync" : "crashed at", (ull)k);
        s->fails_sync = plan->fails_sync;
        s->is_killed = plan->is_killed;
        ended = process_run(s, d, plan->ops, k, b, steps);
        s->fails_sync = false;
        s->crash_points++;
        struct path at = {d, b, skipped_syncs(s) > before, steps};
        branch(s, plan, k / SAMPLE_STEP, &at);
        free(b);
        sim_disk_destroy(d);
    }
}

void crash_damage_search(struct crash_search *s, const struct crash_plan *plan, const char *path,
                         uint64_t offset)
{
    enum { ROUNDS = 16 }; /* only one in four torn sectors gets garbage */
    struct sim_disk *d = disk_make();
    void *b = expectation_copy(s, s->expectation_first);
    const struct path at = {.disk = d, .known = b, .steps = path};

    assert_true(process_run(s, d, plan->ops, 0, b, plan->name));
    assert_int_equal(sim_disk_flip(d, path, offset, 0), 0);
    for (int round = 0; round < ROUNDS; round++)
        search_second(s, &at, &plan->seconds[0], plan->second_cut);
    free(b);
    sim_disk_destroy(d);
}

/* ---- checks of the result -------------------------------------------------------------------- */

void crash_search_check(const struct crash_search *s, uint64_t crash_points, uint64_t cuts,
                        uint64_t exhaustive)
{
    print_message("%llu crash points, %llu power cuts (%llu points with all outcomes tried), %llu "
                  "recoveries\n",
                  (ull)s->crash_points, (ull)s->cuts, (ull)s->exhaustive, (ull)s->recoveries);
    if (s->found)
        fail_msg("%s", s->violation);
    uint64_t thin = SAMPLE_STEP == 1 ? 1 : 2 * SAMPLE_STEP;
    assert_true(s->crash_points >= crash_points / thin);
    assert_true(s->cuts >= cuts / thin);
    assert_true(s->exhaustive >= exhaustive / thin);
}

void crash_syncs_check(struct crash_search *s, const char *const *site_text, int count,
                       bool (*exempt)(int site), void (*search)(struct crash_search *s, int site))
{
    unsigned missed = 0;

    assert_true(count <= CRASH_SITES_MAX);
    if (SAMPLE_STEP > 1) {
        print_message("whether each sync is needed is judged in builds without sanitizers\n");
        skip();
    }
    for (int site = 1; site < count; site++) {
        if (exempt && exempt(site))
            continue;
        s->found = false;
        s->syncs->skip_site = site;
        s->syncs->met[site] = 0;
        search(s, site);
        print_message("without the sync of %-36s %s\n", site_text[site],
                      s->found ? s->violation : "NOTHING FOUND");
        assert_true(s->syncs->met[site] > 0);
        missed += !s->found;
    }
    s->syncs->skip_site = 0;
    assert_int_equal(missed, 0);
}
