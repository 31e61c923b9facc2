/* migration_int.h — the leader runs the online migrations of the catalog
 * (internals/sql.md, "Online migrations"). This is what the rest of the node uses. LOOP. */
#ifndef RQ_NODE_MIGRATION_INT_H
#define RQ_NODE_MIGRATION_INT_H

#include "slot_int.h"

struct migration;

/* Starts the next migration if this node is the leader, and runs none. */
void migration_check(struct node *n);
/* The node stops. node.migration becomes NULL when the jobs have ended. */
void migration_stop(struct node *n);
bool migration_uses(const struct database *d);
/* Removes the files of a crashed process. LOG. */
void migration_remove_leftovers(const struct node *n);

#endif
