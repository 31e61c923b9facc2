/* client_vfs_int.h — private declarations of rq/client_vfs.h. */
#ifndef RQ_CLIENT_VFS_INT_H
#define RQ_CLIENT_VFS_INT_H

#include <rq/client_vfs.h>

struct vfs_journal { /* the largest of the files */
    sqlite3_file base;
    struct buf start; /* up to VFS_MEMORY_BYTES */
    struct vfs_temp rest;
    sqlite3_int64 size;
};
int vfs_journal_open(sqlite3_vfs *base, sqlite3_file *file);

/* ---- vfs_writers.c --------------------------------------------------------------------------- */

void vfs_writers_add(struct vfs_database *d);
void vfs_writers_remove(struct vfs_database *d);
struct vfs_database *vfs_writers_find(const char *journal); /* NULL: none */
/* Returns another database that the transaction of d has changed, or NULL. */
struct vfs_database *vfs_writers_other_changed(const struct vfs_database *d);

#endif
