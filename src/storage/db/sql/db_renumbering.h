/* db_renumbering.h — finds the tables whose rows get other rowids from a VACUUM. SQLite does that to a table
 * without any key or index, so its consumers can identify a row only by that rowid. Called by db_capture.c,
 * with the authorizer off. */
#ifndef RQ_DB_RENUMBERING_H
#define RQ_DB_RENUMBERING_H

#include "db_capture_int.h"

/* Before the VACUUM: replaces the content of `ranges`. */
void db_renumbering_begin(struct db_events *e, struct db_schema *s, struct buf *ranges);
/* After it, with the same arguments: adds a GAP event for each such table. */
void db_renumbering_end(struct db_events *e, struct db_schema *s, const struct buf *ranges);

#endif
