/* journal.h — while a database is being migrated, its writer records each changed row, in the order of the
 * writes (internals/sql.md, "Online migrations"). The record is replicated with them, and needs
 * CLUSTER_VERSION_1_4. */
#ifndef RQ_DB_JOURNAL_H
#define RQ_DB_JOURNAL_H

#include <rq/db.h>

/* Says whether the next db_write records its rows; otherwise its entry removes the stored ones. An open
 * transaction continues as it began. Without memory nothing is recorded, which a migration notices.
 *   log_index  the last one of the log, by which a migration finds the writes after its base
 *   lane       APPLY */
void db_journal_set(struct db *d, bool records, uint64_t log_index);

#endif
