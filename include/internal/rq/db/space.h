/* space.h — disk space that a database needs besides its file (internals/storage.md, "Disk space",
 * 0069). */
#ifndef RQ_DB_SPACE_H
#define RQ_DB_SPACE_H

#include <rq/db.h>

/* The share of one database in the disk and the descriptors of a node. Any thread. */
struct db_space {
    /* Set by the owner, the first two at any time. */
    _Atomic uint64_t working_bytes; /* db_space_working_bytes; 0: it has no size limit */
    atomic_bool has_neighbors;      /* other databases use the same disk */
    atomic_int *pooled_files;       /* counts the node's LIMIT_TEMP_FILES; borrowed */
    const char *label;              /* begins its errors; borrowed */

    _Atomic uint64_t temp_bytes; /* of SQLite's temporary files on disk; initially 0 */
};

/* Returns the working space of a database with this size limit. It bounds each of these: temporary
 * files, the WAL, retained pages, idempotency keys and delivered row changes. A VACUUM needs a copy of
 * the database, and a sort needs its input twice. */
static inline uint64_t db_space_working_bytes(uint64_t size_bytes)
{
    return 4 * size_bytes + 8 * 1024 * 1024;
}

/* Sets an estimate of the free disk space; 0: unknown. db_write measures the space for captured
 * rows only if the estimate is not ample. Any thread. */
void db_space_estimate(struct db *d, uint64_t free_bytes);

/* A temporary file beside the main file, which the caller may create before a replacement of the
 * main file, and removes afterwards. If the disk is full by then, it becomes the shared WAL index. */
#define DB_SPARE_NAME "rqlite-temp-spare"

#endif
