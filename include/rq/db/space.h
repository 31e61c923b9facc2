/* space.h — the disk space for the captured rows of a write (docs/decisions/0039). */
#ifndef RQ_DB_SPACE_H
#define RQ_DB_SPACE_H

#include <rq/db.h>

/* Sets an estimate of the free disk space; 0: unknown. db_write measures the space for captured
 * rows only if the estimate is not ample. Any thread. */
void db_space_estimate(struct db *d, uint64_t free_bytes);

#endif
