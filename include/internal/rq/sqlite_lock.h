/* sqlite_lock.h — the locks by which SQLite in other processes shares a main file with a node
 * (https://sqlite.org/fileformat2.html §1.4). run() of any lane. */
#ifndef RQ_SQLITE_LOCK_H
#define RQ_SQLITE_LOCK_H

#include <rq/env.h>

enum { /* the bytes PENDING and RESERVED, then the range SHARED */
       MAIN_PENDING_AT = 0x40000000,
       MAIN_SHARED_AT = MAIN_PENDING_AT + 2,
       MAIN_SHARED_BYTES = 510,
       MAIN_LOCK_BYTES = 2 + MAIN_SHARED_BYTES,
};

/* Keeps other processes from reading or writing the file until it is closed. Returns as env_file_lock. */
MUST_USE static inline int sqlite_lock_exclude_others(struct env_file *main_file)
{
    return env_file_lock(main_file, ENV_LOCKED_EXCLUSIVE, MAIN_PENDING_AT, MAIN_LOCK_BYTES);
}

#endif
