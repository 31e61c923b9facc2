/* crash_search.h — crashes a short script at every disk operation and tries every outcome of the
 * pending writes.
 *
 *   script ─► crash at operation k
 *     ├─ power failure, each subset of pending writes kept/dropped/torn ─► open, check
 *     ├─ process crash: open, a second script ─► crash at j ─► power failure, … ─► check
 *     └─ one power failure, then the same: the recovery is crashed at each operation
 *
 * A test supplies:
 *
 *   expectation  The state that must be on the disk (`old`), or may be (`new`, after the
 *                interrupted call). It is copied for every branch, so it must not point into
 *                the memory of a run.
 *   live()       One run of a process, in env_sim_run. It opens the module and compares it with
 *                the expectation. A recovered state must persist, so it sets `old` and `new` to
 *                that state. For each operation it changes `new`, calls the module, and then sets
 *                `old` = `new`. A crash can end it anywhere: it must own nothing that needs a
 *                release, and keeps large objects static. It reports with crash_violation().
 *   sites        Names for the module's syncs (crash_syncs.h), to prove that each is necessary.
 *
 *   static void process_run(struct crash_run *l) { … open; check l->expectation; run l->ops … }
 *   struct crash_search s = {.live = process_run, .expectation_bytes = sizeof(struct expectation)};
 *   struct crash_plan plan = {.name = "append", .ops = ops, .first = 1, .cut = {256, 4096}};
 *   crash_script_search(&s, &plan);
 *   crash_search_check(&s, 500, 4000, 300); // fails after a violation or too few cases
 *
 * With sanitizers, one in eight first crash points is tried (sampling.h), the limits are lower by
 * that factor, and syncs are not checked.
 *
 * tests/unit/snapshot_store/test_crash.c is a complete example. */
#ifndef CRASH_SEARCH_H
#define CRASH_SEARCH_H

#include "crash_syncs.h"

#include "env/sim_disk.h"
#include <stddef.h>
#include <stdint.h>

enum { CRASH_PENDING_MAX = 2000, CRASH_SECONDS_MAX = 4 };

/* Outcomes tried per power cut. With n items pending: all 3^n of kept, dropped and torn if they are
 * at most `ternary`; else all 2^n of kept and dropped if at most `binary` (4,096: up to 12 items),
 * and ternary / 4 drawn ones with tears; else `ternary` drawn ones, all kept and all dropped. */
struct crash_effort {
    uint64_t ternary, binary;
};

struct crash_run {
    struct env *env;
    struct sim_disk *disk;
    const void *ops; /* the script's; NULL: open and check only */
    void *expectation;
    bool fails_sync;
    char violation[300]; /* empty: none */
};
void crash_violation(struct crash_run *l, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));
/* Ends the run like a node, if rc reports the sync that the search has made fail. */
void crash_halt_if_failed(struct crash_run *l, int rc);

struct crash_search {
    void (*live)(struct crash_run *l);
    size_t expectation_bytes;
    const void *expectation_first; /* of an empty disk; NULL: zeros */
    struct crash_syncs *syncs;     /* NULL: syncs are not tracked */
    bool fails_sync, is_killed;    /* internal: in the present run */
    /* results */
    uint64_t crash_points, cuts, recoveries, exhaustive;
    bool found;
    char violation[700];
};

struct crash_second { /* what the next process does; its operations must be valid in any state */
    const char *name;
    const void *ops;
};
struct crash_plan {
    const char *name;
    const void *ops;
    uint64_t first;               /* crash points from here on; 0: 1 */
    struct crash_effort cut;      /* after the first crash */
    struct crash_effort cut_rest; /* at crash points not divisible by cut_every (0, 1: none) */
    uint64_t cut_every;
    struct crash_second seconds[CRASH_SECONDS_MAX];
    uint64_t second_every; /* second i follows crash point k if it divides k + i; 0, 1: always */
    struct crash_effort second_cut;
    bool recover_again; /* after a random power failure, also crash the run of seconds[0] */
    /* Instead of the first crash, sync number k fails, and its data stays only in the cache. live()
     * must then call crash_halt_if_failed. */
    bool fails_sync;
    bool is_killed; /* with fails_sync: before it can react, and with SIM_SYNC_EIO_RELOADABLE */
};

/* Stops at the first violation (s->found). */
void crash_script_search(struct crash_search *s, const struct crash_plan *plan);
/* Runs the whole script, flips a bit at that offset of a file, and then crashes the run of
 * seconds[0] at each operation. For data that is stored twice: its repair must not endanger the
 * intact copy. */
void crash_damage_search(struct crash_search *s, const struct crash_plan *plan, const char *path,
                         uint64_t offset);
/* Returns the number of disk operations of the first open. One script is enough to cover these
 * crash points. */
uint64_t crash_creation_ops(struct crash_search *s);

/* Print the figures; fail the test if a violation was found or less was tried than this. */
void crash_search_check(const struct crash_search *s, uint64_t crash_points, uint64_t cuts,
                        uint64_t exhaustive);
/* Disables the syncs of each site 1 … count - 1 in turn. search() must then reach the site and find
 * a violation. */
void crash_syncs_check(struct crash_search *s, const char *const *site_text, int count,
                       bool (*exempt)(int site), void (*search)(struct crash_search *s, int site));

#endif
