/* migration_journal_int.h — when the writer of a database records its rows for an online migration. The
 * writer, backups and migration/ all use it. LOOP. */
#ifndef RQ_NODE_MIGRATION_JOURNAL_INT_H
#define RQ_NODE_MIGRATION_JOURNAL_INT_H

#include "slot_int.h"

bool migration_is_pending(const struct database *d);     /* one of it is open or runs */
bool migration_writer_is_idle(const struct database *d); /* and all its entries are published */
/* Sets writer.journal.records for the next batch, which must not continue a transaction. */
void migration_journal_decide(struct database *d);
/* Returns true if all writes after the published state will be recorded, or if none can be. */
bool migration_journal_has_begun(const struct database *d);
/* Before an exact fork reads the database. Returns as migration_journal_has_begun. */
bool migration_journal_prepare_fork(struct database *d);

#endif
