/* load_int.h — loads a database file or a dump that a client sends. This is what the rest of the
 * node uses; node_load_int.h has the state of one load. LOOP. */
#ifndef RQ_LOAD_INT_H
#define RQ_LOAD_INT_H

#include "slot_int.h"
#include <rq/limits.h>

enum { NODE_LOADS = 1 + LIMIT_LOADS };

void node_load_stop(struct node *n);
bool node_load_is_running(const struct node *n); /* any load, until its files are removed */
/* Returns true if a load keeps d open for work that ends by itself, unlike the SQL of a dump. */
bool node_load_needs_place(const struct database *d);
void node_load_end_turn(const struct database *d); /* ends a load that executes a dump for d */
/* Fails loads whose database is gone, and renews those that create one. The leader also drops
 * abandoned incomplete databases. */
void node_load_check_catalog(struct node *n); /* after it has changed, and at intervals */
/* Removes files of a crashed process. LOG. */
void node_load_remove_leftovers(struct node *n);

#endif
