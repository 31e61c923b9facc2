/* rqlite_log.h — reads the end of the Raft log of rqlite v10, the file raft.db, to tell whether its
 * db.sqlite has all writes. Pure: any thread. */
#ifndef RQ_SHELL_TEXT_RQLITE_LOG_H
#define RQ_SHELL_TEXT_RQLITE_LOG_H

#include <rq/util/err.h>
#include <rq/util/slice.h>

/* Finds the last entry after the index `after` that can have changed the database.
 *   file     the whole file; borrowed
 *   returns  0 and *index, which is 0 if there is no such entry; ERR_CORRUPT: it is no such file */
int rqlite_log_last_write(struct slice file, uint64_t after, uint64_t *index) MUST_USE;

#endif
