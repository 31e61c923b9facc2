/* rqlite.h — librqlite: a VFS for SQLite that keeps a database on a cluster of rqlited. Link with
 * `pkg-config --cflags --libs rqlite` and your SQLite. It is tested with version 3.40, and refuses
 * those before 3.31.
 *
 *   rqlite_register();
 *   sqlite3_open_v2("file:app?vfs=rqlite&url=http://node1:4001,http://node2:4001", &db,
 *                   SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI, NULL);
 *
 * The name before the question mark is a label; no file is used. Further parameters are user
 * (NAME:PASSWORD), ca_cert (a file), cache_mb, staleness and timeout (durations such as 500ms),
 * and cluster (the ID of the only cluster to use).
 *
 * Transactions behave as in WAL mode, and are strictly serializable with those of all other
 * clients of the cluster. SQLite's functions then return:
 *
 *   SQLITE_CANTOPEN       an invalid parameter, or no node can be reached
 *   SQLITE_AUTH           wrong credentials
 *   SQLITE_READONLY       the user may not write
 *   SQLITE_BUSY           the busy timeout has expired, or another client has written before a
 *                         statement could commit; nothing was changed: roll back, and repeat
 *   SQLITE_BUSY_SNAPSHOT  the snapshot is outdated; nothing was changed: do the same
 *   SQLITE_ABORT_ROLLBACK COMMIT has found that another client has written. SQLite has rolled the
 *                         transaction back: repeat it
 *   SQLITE_FULL           the leader has no space; nothing was changed
 *   SQLITE_IOERR_FSYNC    no node has answered a COMMIT within `timeout`: it may have committed
 *   another SQLITE_IOERR  the cluster or a temporary file has failed; nothing was changed
 *
 * The reason goes to sqlite3_log() and, except for SQLITE_BUSY, to standard error. The library is
 * safe for threads as SQLite is, and after fork(). It starts no thread and handles no signal. */
#ifndef RQLITE_H
#define RQLITE_H

#include <sqlite3.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The entry point of the loadable extension (https://sqlite.org/loadext.html). It registers the VFS
 * "rqlite" until the process ends, but not as the default. It may be called repeatedly, by any
 * thread. Returns SQLITE_OK; or SQLITE_ERROR and *error, which sqlite3_free frees, if another copy
 * of SQLite in this process already uses the library. */
int sqlite3_rqlite_init(sqlite3 *db, char **error, const sqlite3_api_routines *api);

/* The same for a program that is linked with the library. Returns a result code of SQLite. */
static inline int rqlite_register(void)
{
    void (*entry)(void) = (void (*)(void))sqlite3_rqlite_init;
    sqlite3 *db = 0;
    int rc = sqlite3_auto_extension(entry);

    if (rc == SQLITE_OK)
        rc = sqlite3_open(":memory:", &db);
    (void)sqlite3_close(db);
    (void)sqlite3_cancel_auto_extension(entry);
    return rc;
}

#ifdef __cplusplus
}
#endif

#endif
