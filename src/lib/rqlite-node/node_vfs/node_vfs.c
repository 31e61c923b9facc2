/* node_vfs.c — the VFS "rqlite-node". The full name of a database of a node is
 * rqlite-node/HANDLE/LEVEL/NAME, and all other files go to the default VFS, whose names are absolute.
 * So a name alone shows which VFS has a file, and cache=shared never joins two nodes or levels. */
#include "node_vfs_int.h"

#include <rq/http.h>
#include <rqlite_node.h>
#include <stdlib.h>

#define PREFIX "rqlite-node/"

enum { HANDLE_DIGITS_MAX = 19 };

static sqlite3_vfs vfs;   /* a copy of *base, with some other methods */
static sqlite3_vfs *base; /* the default when this one was registered */

static bool is_own(const char *name)
{
    return name && strncmp(name, PREFIX, sizeof(PREFIX) - 1) == 0;
}

/* ---- databases ------------------------------------------------------------------------------- */

static const char *parameter(const char *name, const char *key, const char *otherwise)
{
    const char *value = sqlite3_uri_parameter(name, key);

    return value ? value : otherwise;
}

/* Returns 0 or ERR_INVALID. */
static int uri_parse(const char *name, struct node_vfs_uri *uri, struct err_text *why)
{
    static const char *const known[] = {"node", "level", "timeout", "vfs", "mode", "cache", NULL};
    const char *node = parameter(name, "node", NULL);
    const char *level = parameter(name, "level", "linearizable");
    const char *timeout = parameter(name, "timeout", NULL);
    int64_t timeout_ns = 0;

    *uri = (struct node_vfs_uri){.name = name, .database = name};
    /* The name of the database follows rqlite-node/HANDLE/LEVEL/. */
    for (int i = 0; i < 3 && strchr(uri->database, '/'); i++)
        uri->database = strchr(uri->database, '/') + 1;
    if (node && strlen(node) <= HANDLE_DIGITS_MAX && !node[strspn(node, "0123456789")])
        uri->handle = strtoull(node, NULL, 10);
    if (node && uri->handle == 0)
        return err_set(why, ERR_INVALID, "node must be a handle of rqlite_node_open, in decimal");
    if (strcmp(level, "none") == 0)
        uri->level = LOCAL_LEVEL_NONE;
    else if (strcmp(level, "linearizable") == 0)
        uri->level = LOCAL_LEVEL_LINEARIZABLE;
    else if (strcmp(level, "weak") == 0)
        uri->level = LOCAL_LEVEL_WEAK;
    else
        return err_set(why, ERR_INVALID, "level must be none, weak or linearizable");
    if (timeout && (http_duration_parse(slice_str(timeout), &timeout_ns) || timeout_ns <= 0))
        return err_set(why, ERR_INVALID, "timeout must be a duration such as 500ms or 30s");
    uri->timeout_ns = (uint64_t)timeout_ns;
    return vfs_setup_check_uri(name, known, "rqlite-node has node, level and timeout", why);
}

static int database_open(const char *name, sqlite3_file *file, int flags)
{
    struct node_vfs_uri uri;
    struct err_text why;

    if (uri_parse(name, &uri, &why))
        return node_vfs_report(uri.handle, SQLITE_CANTOPEN, uri.database, why.text);
    return node_vfs_source_open(base, file, &uri, flags);
}

static int refuse(const char *name)
{
    return node_vfs_report(0, SQLITE_CANTOPEN, name,
                           "open file:NAME?vfs=rqlite-node as a URI, including \"file:\"");
}

/* ---- the super-journal ----------------------------------------------------------------------- */

/* Before a commit of several files, SQLite writes the name of each journal to a file beside the main
 * database (https://sqlite.org/atomiccommit.html). There is no such place, so nothing is stored. A local
 * journal that refers to a missing super-journal would not be rolled back after a crash. */
static int super_write(sqlite3_file *file, const void *journal, int len, sqlite3_int64 offset)
{
    int exists = 0;

    (void)file, (void)len, (void)offset;
    if (is_own(journal))
        return SQLITE_OK;
    const int rc = base->xAccess(base, journal, SQLITE_ACCESS_EXISTS, &exists);
    if (rc || !exists)
        return rc;
    return node_vfs_report(0, SQLITE_IOERR_WRITE, journal,
                           "this transaction has locked several databases: set "
                           "journal_mode=WAL for the attached file");
}

static int super_close(sqlite3_file *file)
{
    (void)file;
    return SQLITE_OK;
}

static int super_sync(sqlite3_file *file, int flags)
{
    (void)file, (void)flags;
    return SQLITE_OK;
}

static int super_characteristics(sqlite3_file *file)
{
    (void)file;
    return 0;
}

/* ---- the VFS --------------------------------------------------------------------------------- */

/* An attached database inherits the VFS without naming it, and is a local file. */
static int vfs_full_name(sqlite3_vfs *self, const char *name, int size, char *out)
{
    const char *node = parameter(name, "node", ""), *level = parameter(name, "level", "");

    (void)self;
    const bool has_own_parameter = node[0] || level[0] || parameter(name, "timeout", "")[0];
    const bool names_this_vfs = strcmp(parameter(name, "vfs", ""), vfs.zName) == 0;
    if (!has_own_parameter && !names_this_vfs)
        return base->xFullPathname(base, name, size, out);
    (void)sqlite3_snprintf(size, out, PREFIX "%s/%s/%s", node, level, name);
    return SQLITE_OK;
}

static int vfs_open(sqlite3_vfs *self, const char *name, sqlite3_file *file, int flags,
                    int *out_flags)
{
    static const sqlite3_io_methods super = {.iVersion = 1,
                                             .xClose = super_close,
                                             .xWrite = super_write,
                                             .xSync = super_sync,
                                             .xDeviceCharacteristics = super_characteristics};
    const bool database = flags & SQLITE_OPEN_MAIN_DB;

    (void)self;
    if (!name)
        return vfs_unnamed_open(base, file, flags, out_flags);
    if (!database && !is_own(name))
        return base->xOpen(base, name, file, flags, out_flags);
    file->pMethods = NULL;
    if (out_flags)
        *out_flags = flags;
    if (database)
        return is_own(name) ? database_open(name, file, flags)
                            : vfs_local_open(base, name, file, flags, refuse);
    if (flags & SQLITE_OPEN_MAIN_JOURNAL)
        return vfs_database_journal_open(base, name, file);
    if (!(flags & SQLITE_OPEN_SUPER_JOURNAL) || !(flags & SQLITE_OPEN_CREATE))
        return SQLITE_CANTOPEN; /* such as a WAL, with locking_mode=EXCLUSIVE */
    file->pMethods = &super;
    return SQLITE_OK;
}

static int vfs_delete(sqlite3_vfs *self, const char *name, int sync)
{
    (void)self;
    return is_own(name) ? SQLITE_OK : base->xDelete(base, name, sync);
}

/* Each transaction asks for a journal and a WAL. */
static int vfs_access(sqlite3_vfs *self, const char *name, int flags, int *result)
{
    (void)self;
    *result = 0;
    return is_own(name) ? SQLITE_OK : base->xAccess(base, name, flags, result);
}

/* SQLite's busy handler sleeps here. The writer must not be idle until it wakes. */
static int vfs_sleep(sqlite3_vfs *self, int microseconds)
{
    (void)self;
    return node_vfs_source_sleep((uint64_t)microseconds * 1000) ? microseconds
                                                                : base->xSleep(base, microseconds);
}

static int vfs_create(sqlite3_vfs *found)
{
    base = found;
    vfs = vfs_setup_copy(base, "rqlite-node");
    vfs.xFullPathname = vfs_full_name;
    vfs.xOpen = vfs_open;
    vfs.xDelete = vfs_delete;
    vfs.xAccess = vfs_access;
    vfs.xSleep = vfs_sleep;
    return sqlite3_vfs_register(&vfs, false);
}

int rqlite_node_sqlite_init(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    (void)db;
    return vfs_setup(api, vfs_create, "librqlite-node", error);
}
