/* space.h — disk space for captured rows, and for a new main file (docs/decisions/0039). */
#ifndef RQ_DB_SPACE_H
#define RQ_DB_SPACE_H

#include <rq/db.h>

/* Sets an estimate of the free disk space; 0: unknown. db_write measures the space for captured
 * rows only if the estimate is not ample. Any thread. */
void db_space_estimate(struct db *d, uint64_t free_bytes);

/* A temporary file beside the main file, which the caller may create before a replacement of the
 * main file, and removes afterwards. If the disk is full by then, it becomes the shared WAL index. */
#define DB_SPARE_NAME "rqlite-temp-spare"

#endif
