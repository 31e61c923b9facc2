/* node_vfs_int.h — private declarations of the VFS of an embedded node (include/rqlite_node.h).
 * Functions return a result code of SQLite. */
#ifndef RQ_NODE_VFS_INT_H
#define RQ_NODE_VFS_INT_H

#include <rq/client_vfs.h>
#include <rq/local.h>

struct node_vfs_uri {
    const char *name;     /* of xOpen; borrowed until the file is closed */
    const char *database; /* a part of it */
    uint64_t handle;      /* 0: the only node */
    enum local_level level;
    uint64_t timeout_ns; /* 0: the default */
};
/* flags: of xOpen */
int node_vfs_source_open(sqlite3_vfs *base, sqlite3_file *file, const struct node_vfs_uri *uri,
                         int flags);
/* Within the busy handler of such a file: sleeps until the writer is free, at most for so long, and
 * returns true. Otherwise returns false at once. */
bool node_vfs_source_sleep(uint64_t ns);
/* Passes the text to sqlite3_log and, except for SQLITE_BUSY, to the log of the node. Returns code. */
int node_vfs_report(uint64_t handle, int code, const char *database, const char *text);

#endif
