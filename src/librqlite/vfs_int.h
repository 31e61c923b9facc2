/* vfs_int.h — private declarations of librqlite's VFS (include/rqlite.h).
 *
 *   preload/main.c   makes it the default VFS of a program under `rqlite run`
 *   vfs.c            decides which files are on a cluster; passes all others to SQLite's own VFS
 *   vfs_database.c   the file of such a database
 *   vfs_journal.c    its rollback journal
 *   vfs_temp.c       temporary files for both, in a large transaction
 *   vfs_local.c      a database that was opened with this VFS, but without a URL
 *   vfs_links.c      the connections and caches of the process */
#ifndef RQ_VFS_INT_H
#define RQ_VFS_INT_H

#include <rq/remote_link.h>
#include <rq/util/list.h>
#include <sqlite3ext.h>
#include <sys/types.h>

#define VFS_EXPORT __attribute__((visibility("default")))

SQLITE_EXTENSION_INIT3 /* calls go to the SQLite of the program */

    /* Makes the VFS the default, unless the program has chosen another one. It is registered. */
    void
    vfs_make_default(void);

/* ---- vfs_links.c; any thread ----------------------------------------------------------------- */

struct vfs_link {
    struct list in_use;
    struct remote_link *link;
    const char *name, *journal, *wal; /* the pointers that SQLite uses for these files */
    sqlite3 **db;                     /* the connection that uses the file; NULL: unknown */
    const sqlite3 *changer; /* that connection, while its transaction has changed the file */
    bool forked;            /* call remote_link_forked before the next use */
};
/* Sets l->link to an idle link with these options, or to a new one. Returns as remote_link_create.
 */
int vfs_link_take(struct vfs_link *l, const char *name, const struct remote_options *o,
                  struct err_text *why) MUST_USE;
void vfs_link_give(struct vfs_link *l, bool keep); /* it has no transaction */
/* Returns true for the journal or the WAL of an open database on a cluster. A local file may have
 * the same name. */
bool vfs_link_owns(const char *name);
/* Notes that a transaction begins to change the database with this journal. Returns NULL; or the name
 * of another database on a cluster that it has changed. */
const char *vfs_link_change_begin(const char *journal);
void vfs_link_change_end(struct vfs_link *l);
bool vfs_link_any(void); /* returns true if a database on a cluster is open */

/* ---- vfs_temp.c ------------------------------------------------------------------------------ */

/* A transaction keeps so much of its changed pages in memory, and as much of its journal. */
enum { VFS_MEMORY_BYTES = 8 * 1024 * 1024 };

struct vfs_temp {
    sqlite3_vfs *vfs;   /* SQLite's own; set by the caller */
    sqlite3_file *file; /* NULL: nothing was written */
    pid_t process;      /* that has created it */
};
/* These return a result code of SQLite. */
int vfs_temp_write(struct vfs_temp *t, const void *src, int len, sqlite3_int64 offset);
int vfs_temp_read(struct vfs_temp *t, void *dst, int len, sqlite3_int64 offset);
void vfs_temp_close(struct vfs_temp *t); /* it can be used again */
/* Makes it the file for the changed pages of r. Each has the offset of its number, so it is sparse. */
void vfs_temp_attach(struct vfs_temp *t, struct remote *r);

/* ---- files ----------------------------------------------------------------------------------- */

extern const size_t vfs_database_bytes, vfs_journal_bytes; /* of their structs */
/* Logs and prints the text, which SQLite cannot pass to the program. url may be NULL. Returns code.
 */
int vfs_report(int code, const char *name, const char *url, const char *text);
/* These return a result code of SQLite. */
int vfs_local_open(sqlite3_vfs *base, const char *name, sqlite3_file *file, int flags,
                   int *out_flags);
int vfs_database_open(sqlite3_vfs *base, sqlite3_file *file, const char *name,
                      const struct remote_options *o, int flags); /* of xOpen */
int vfs_journal_open(sqlite3_vfs *base, sqlite3_file *file);

#endif
