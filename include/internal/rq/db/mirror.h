/* db/mirror.h — gives other processes the changed pages of a database with db_config.shared. SQLite waits
 * for them by itself. Neither call may run beside the other, or beside a function for snapshots. */
#ifndef RQ_DB_MIRROR_H
#define RQ_DB_MIRROR_H

#include <rq/db.h>

enum { DB_MIRROR_CHECK_MS = 100 };

/* Call it at that interval. If a process waits, it writes most of the pages, and returns DB_MORE: call
 * db_mirror_open next. ERR_CORRUPT: the database is damaged. Other failures are logged, and a later call
 * tries again. run() of READ. */
int db_mirror_check(struct db *d) MUST_USE;
/* Writes the pages that have changed meanwhile, and lets the process in. Returns 0 or ERR_CORRUPT. run() of
 * APPLY. */
int db_mirror_open(struct db *d) MUST_USE;

/* Like db_close, but gives the caller the open main file, or NULL, unless main_file is NULL. While it is
 * open, no further connection of another process can begin to read it. */
void db_close_but_main(struct db *d, struct env_file **main_file);

#endif
