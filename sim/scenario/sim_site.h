/* sim_site — machines with which a script plays an operator (sim_script_operator.c). They are strangers, so
 * they can form any number of clusters, which share one store. The site knows which rows each of them must
 * have (internals/cluster.md, "Invariants"). */
#ifndef SIM_SITE_H
#define SIM_SITE_H

#include "sim_scenario.h"

enum { SITE_NODES = 3, SITE_MACHINES = 2 * SITE_NODES + 1, SITE_ROWS_MAX = 512 };

struct site_rows { /* of the table t */
    bool has[SITE_ROWS_MAX];
};

struct site_machine {
    struct sim_server *server;
    char id[32], join[128];
    const char *flags[8];
};

struct site {
    struct sim *sim;
    struct prng *rng;
    struct site_machine machines[SITE_MACHINES];
    struct site_machine *nodes; /* SITE_NODES of them: the cluster that the operator wants */
    struct site_machine *spare; /* the last machine */
    uint32_t last_row;
    struct site_rows kept;      /* what that cluster must have */
    struct site_rows backed_up; /* what the store must have */
    char config[512];
};

/* Adds the machines and the store. site_end stops the machines. */
void site_begin(struct site *x, struct sim_script *g, bool needs_segments);
void site_end(struct site *x);
void site_store_set(struct site *x, bool is_up);
void site_wait(struct site *x, uint32_t seconds);

/* ---- machines -------------------------------------------------------------------------------- */

/* Gives m the one command line of the cluster of these SITE_NODES machines. */
void site_configure(struct site *x, struct site_machine *m, const struct site_machine *cluster);
void site_start(struct site_machine *m); /* nothing if it runs */
void site_end_process(struct site *x,
                      struct site_machine *m);          /* by a signal, a crash or a power loss */
void site_wipe(struct site *x, struct site_machine *m); /* ends its process first */
void site_disk_copy(struct site *x, const struct site_machine *from, struct site_machine *to);
void site_crash_soon(struct site *x, struct site_machine *m,
                     uint32_t calls_max); /* in half of the cases */
void site_link_all(struct site *x, struct site_machine *m, bool is_up);
void site_peers_file_put(struct site_machine *m); /* it lists only m */

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns true if the response has status 200, and contains `part`. */
bool site_answers(struct site *x, struct site_machine *m, const char *target, const char *body,
                  const char *part);
bool site_is_ready(struct site *x, struct site_machine *m);
/* Starts m again whenever it is down. Violates L1 after the limit. */
bool site_await_ready(struct site *x, struct site_machine *m);
/* Inserts a new row. Returns its number if that was acknowledged; else 0. */
uint32_t site_insert(struct site *x, struct site_machine *m);
void site_write(struct site *x,
                struct site_machine *m); /* until a row is acknowledged, which must be kept */
void site_back_up(struct site *x, struct site_machine *m);
/* Runs the command that `rqlited recover` prints, until it has succeeded. Returns true if it has accepted
 * a loss. */
bool site_recover(struct site *x, struct site_machine *m);

/* ---- oracles --------------------------------------------------------------------------------- */

void site_require_stopped(struct site *x, struct site_machine *m);
/* The nodes are ready and equal, they have all kept rows, and a restore has exactly their rows. */
void site_check(struct site *x);
/* A restore either refuses, or has the rows that are backed up and none of `foreign`. */
void site_check_restore(struct site *x, const struct site_rows *foreign, bool may_refuse);

#endif
