/* sim_waits — the places in the source at which procedures wait (env_proc.h), and what runs have done
 * there. The places are those of the whole program, whether or not a run reaches them. */
#ifndef SIM_WAITS_H
#define SIM_WAITS_H

#include <stdint.h>
#include <stdio.h>

enum { SIM_WAIT_PLACES_MAX = 256 };

struct env_proc_site;

struct sim_waits {
    struct sim_wait_counts {
        uint64_t reached;
        uint64_t stops;    /* that were aimed at this wait */
        uint64_t canceled; /* waits at whose end a stop of the node had canceled the procedure */
    } places[SIM_WAIT_PLACES_MAX];
};

struct sim_wait_counts *sim_waits_at(struct sim_waits *w, const struct env_proc_site *site);
void sim_waits_add(struct sim_waits *sums, const struct sim_waits *w);
/* Prints the counts of each place, and then a line for each place at which no stop came. */
void sim_waits_print(FILE *out, const struct sim_waits *w);

/* The value of --stop-at. */
struct sim_stop_places {
    bool is_chosen[SIM_WAIT_PLACES_MAX];
    bool are_rare;            /* only those with few stops in `earlier` */
    struct sim_waits earlier; /* of the runs before this one */
};
/* text: "all", "rare", FILE or FILE:LINE. Returns false if that is no place. */
bool sim_stop_places_parse(const char *text, struct sim_stop_places *out);
/* Returns true if the node is to stop at the wait that it has just reached. run: the counts so far. */
bool sim_stop_places_want(const struct sim_stop_places *places, const struct sim_waits *run,
                          const struct env_proc_site *site);

#endif
