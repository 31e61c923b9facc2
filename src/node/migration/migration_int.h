/* migration_int.h — the leader runs the online migrations of the catalog (docs/decisions/0107). This is
 * what the rest of the node uses. LOOP. */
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

/* ---- migration_journal.c --------------------------------------------------------------------- */

bool migration_is_pending(const struct database *d);     /* one of it is open or runs */
bool migration_writer_is_idle(const struct database *d); /* and all its entries are published */
/* Sets writer.journal.records for the next batch, which must not continue a transaction. */
void migration_journal_decide(struct database *d);
/* Returns true if all writes after the published state will be recorded, or if none can be. */
bool migration_journal_has_begun(const struct database *d);
/* Before an exact fork reads the database. Returns as migration_journal_has_begun. */
bool migration_journal_prepare_fork(struct database *d);

#endif
