/* sim_scenario — situations that once stopped a real cluster, reproduced by a script. The script
 * replaces the nemesis. All oracles of a seed run too. In addition each script limits the time
 * without a successful write and the number of term changes. The seed varies everything that the
 * script does not fix.
 *
 *      sim_scenario.c                                 the list; the plan of one seed
 *      sim_script_*.c                                 the scripts, by subject
 *      sim_script.c  sim_script_ask.c  sim_member.c   functions for scripts */
#ifndef SIM_SCENARIO_H
#define SIM_SCENARIO_H

#include "sim_int.h"

struct sim_script;
struct sim_scenario {
    const char *name, *text;
    uint32_t nodes;
    bool any_schema; /* the backups of its database cannot be compared with the ledger */
    void (*plan)(struct sim_plan *p); /* changes the drawn plan; NULL: no change */
    /* Called before the nodes start; may be NULL. With it, the script gets an empty database, and is
     * the only client. */
    void (*prepare)(struct sim *s);
    /* Called when the cluster is complete and has a leader. */
    void (*play)(struct sim_script *g, struct sim_server *leader);
};

/* NULL-terminated. */
extern const struct sim_scenario *const sim_scripts_of_links[];
extern const struct sim_scenario *const sim_scripts_of_time[];
extern const struct sim_scenario *const sim_scripts_of_members[];
extern const struct sim_scenario *const sim_scripts_of_learners[];
extern const struct sim_scenario *const sim_scripts_of_addresses[];
extern const struct sim_scenario *const sim_scripts_of_admission[];
extern const struct sim_scenario *const sim_scripts_of_sql[];
extern const struct sim_scenario *const sim_scripts_of_requests[];
extern const struct sim_scenario *const sim_scripts_of_state[];
extern const struct sim_scenario *const sim_scripts_of_daemons[];
extern const struct sim_scenario *const sim_scripts_of_transactions[];
extern const struct sim_scenario *const sim_scripts_of_hostile_sql[];
extern const struct sim_scenario *const sim_scripts_of_excuses[];
extern const struct sim_scenario *const sim_scripts_of_api[];
extern const struct sim_scenario *const sim_scripts_of_backups[];
extern const struct sim_scenario *const sim_scripts_of_stops[];
extern const struct sim_scenario *const sim_scripts_of_slowness[];
extern const struct sim_scenario *const sim_scripts_of_leases[];
extern const struct sim_scenario *const sim_scripts_of_releases[];
extern const struct sim_scenario *const sim_scripts_of_exports[];
extern const struct sim_scenario *const sim_scripts_of_operators[];
extern const struct sim_scenario *const sim_scripts_of_migrations[];
extern const struct sim_scenario *const sim_scripts_of_reads[];

/* ---- sim_script_hostile.c, also for fuzz/fuzz_schema.c --------------------------------------- */

void sim_hostile_plan(struct sim_plan *p);
/* Sends generated SQL by one route, and then a plain write, which must succeed (L1). Returns the
 * number of generated statements. seed: determines them, the route and the node. */
uint32_t sim_hostile_round(struct sim *s, uint64_t seed);

/* ---- sim_scenario.c -------------------------------------------------------------------------- */

const struct sim_scenario *sim_scenario_at(size_t i);            /* NULL: end of the list */
const struct sim_scenario *sim_scenario_named(const char *name); /* NULL: none */
void sim_scenario_draw(struct sim_plan *p, const struct sim_scenario *sc, uint64_t seed);

/* ---- sim_script.c ---------------------------------------------------------------------------- */

/* State of a script. Its durations are in heartbeat timeouts ("units"). */
struct sim_script {
    struct sim *sim;
    struct prng rng;
    uint64_t unit_ns;
    uint32_t through;   /* bit i: writes through server i must succeed */
    uint32_t wait_max;  /* maximum time between two acknowledged writes, in units */
    uint64_t terms_max; /* maximum number of term changes since sim_script_watch() */
    uint64_t term_then;
};

void sim_script_play(struct sim *s, const struct sim_scenario *sc);
/* From now on writes through these servers must succeed, with at most wait_max units between them,
 * and at most terms_max term changes. */
void sim_script_watch(struct sim_script *g, uint32_t through, uint32_t wait_max,
                      uint64_t terms_max);
/* Let time pass while the script writes; checks L1 and L4. */
void sim_script_pass(struct sim_script *g, uint32_t units);
/* Let time pass without writes of the script; checks L4. */
void sim_script_idle(struct sim_script *g, uint32_t units);
/* As sim_script_pass, but until met() returns true. Returns false if it did not within that
 * time. */
bool sim_script_until(struct sim_script *g, uint32_t units, bool (*met)(struct sim *s));
/* Record that the situation of the scenario has occurred. A scenario in which it never occurs
 * proves nothing. */
void sim_script_met(struct sim_script *g);

/* Wait for a leader that has committed an entry and the configuration, and return it. NULL: none, a
 * violation of L1. */
struct sim_server *sim_script_leader(struct sim_script *g);
/* Server number k among those other than v; the seed determines the order. */
struct sim_server *sim_script_other(const struct sim_script *g, const struct sim_server *v,
                                    uint32_t k);
uint32_t sim_script_all(const struct sim_script *g);
static inline uint32_t sim_script_bit(const struct sim_server *v)
{
    return UINT32_C(1) << v->at;
}
uint64_t sim_script_term(struct sim *s); /* the highest term of any server */

void sim_script_break_link(struct sim_script *g, const struct sim_server *a,
                           const struct sim_server *b);
void sim_script_block(struct sim_script *g, const struct sim_server *from,
                      const struct sim_server *to);
void sim_script_repair(struct sim_script *g, const struct sim_server *a,
                       const struct sim_server *b);
void sim_script_isolate(struct sim_script *g, const struct sim_server *v);
/* crashes it; it stays down until sim_script_restart */
void sim_script_kill(struct sim_script *g, struct sim_server *v);
void sim_script_restart(struct sim_script *g, struct sim_server *v);

#endif
