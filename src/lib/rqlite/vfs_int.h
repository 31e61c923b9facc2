/* vfs_int.h — private declarations of librqlite's VFS (include/rqlite.h).
 *
 *   preload/main.c   makes it the default VFS of a program under `rqlite run`
 *   vfs.c            decides which files are on a cluster; passes all others to SQLite's own VFS
 *   vfs_remote.c     supplies the pages for the files of rq/client_vfs.h
 *   vfs_links.c      the connections and caches of the process */
#ifndef RQ_VFS_INT_H
#define RQ_VFS_INT_H

#include <rq/client_http.h>
#include <rq/client_vfs.h>

#define VFS_EXPORT __attribute__((visibility("default")))

/* Makes the VFS the default, unless the program has chosen another one. It is registered. */
void vfs_make_default(void);

/* ---- vfs_links.c; any thread ----------------------------------------------------------------- */

struct vfs_link {
    struct list in_use;
    struct client_http *link;
    const char *name, *journal, *wal; /* the pointers that SQLite uses for these files */
    bool forked;                      /* call client_http_forked before the next use */
};
/* Sets l->link to an idle link with these options, or to a new one. Returns as client_http_create.
 */
int vfs_link_take(struct vfs_link *l, const char *name, const struct client_http_options *o,
                  struct err_text *why) MUST_USE;
void vfs_link_give(struct vfs_link *l, bool keep); /* it has no transaction */
/* Returns true for the journal or the WAL of an open database on a cluster. A local file may have
 * the same name. */
bool vfs_link_owns(const char *name);
bool vfs_link_any(void); /* returns true if a database on a cluster is open */

/* ---- vfs_remote.c ---------------------------------------------------------------------------- */

/* Logs and prints the text, which SQLite cannot pass to the program. url may be NULL. Returns code.
 */
int vfs_report(int code, const char *name, const char *url, const char *text);
/* flags: of xOpen. Returns a result code of SQLite. */
int vfs_remote_open(sqlite3_vfs *base, sqlite3_file *file, const char *name,
                    const struct client_http_options *o, int flags);

#endif
