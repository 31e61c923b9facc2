/* vfs_local.c — a database that is opened with our VFS, but without its parameters. ATTACH and
 * VACUUM INTO inherit the VFS, and mean a local file. For a main database, a driver has dropped the
 * parameters, and its data must not go to a local file.
 *
 * SQLite names the connection only after xOpen, with SQLITE_FCNTL_PDB. Until then the file is empty
 * and cannot be locked. A main database stays so. */
#include "client_vfs_int.h"

struct undecided { /* smaller than a file of SQLite's own VFS */
    sqlite3_file file;
    sqlite3_vfs *base;
    const char *name;
    int flags;
    int (*refuse)(const char *name);
};

/* When SQLite names the connection, an attached database becomes a file of SQLite's own VFS. */
static int undecided_control(sqlite3_file *file, int operation, void *argument)
{
    const struct undecided u = *(struct undecided *)file;

    if (operation != SQLITE_FCNTL_PDB)
        return SQLITE_NOTFOUND;
    const char *main_name = sqlite3_db_filename(*(sqlite3 **)argument, "main");
    if (!main_name || main_name == u.name)
        return u.refuse(u.name);
    int rc = u.base->xOpen(u.base, u.name, file, u.flags, NULL);
    if (rc)
        *(struct undecided *)file = u;
    return rc;
}

static int undecided_read(sqlite3_file *file, void *dst, int len, sqlite3_int64 offset)
{
    (void)file, (void)offset;
    memset(dst, 0, (size_t)len);
    return SQLITE_IOERR_SHORT_READ;
}

static int undecided_size(sqlite3_file *file, sqlite3_int64 *size)
{
    (void)file;
    *size = 0;
    return SQLITE_CANTOPEN;
}

static int undecided_lock(sqlite3_file *file, int level)
{
    (void)file;
    return level == SQLITE_LOCK_NONE ? SQLITE_OK : SQLITE_CANTOPEN;
}

static int undecided_is_reserved(sqlite3_file *file, int *reserved)
{
    (void)file;
    *reserved = 0;
    return SQLITE_CANTOPEN;
}

static int undecided_zero(sqlite3_file *file)
{
    (void)file;
    return 0;
}

int vfs_local_open(sqlite3_vfs *base, const char *name, sqlite3_file *file, int flags,
                   int (*refuse)(const char *name))
{
    static const sqlite3_io_methods methods = {.iVersion = 1,
                                               .xClose = undecided_zero,
                                               .xRead = undecided_read,
                                               .xFileSize = undecided_size,
                                               .xLock = undecided_lock,
                                               .xUnlock = undecided_lock,
                                               .xCheckReservedLock = undecided_is_reserved,
                                               .xFileControl = undecided_control,
                                               .xDeviceCharacteristics = undecided_zero};

    *(struct undecided *)file = (struct undecided){{&methods}, base, name, flags, refuse};
    return SQLITE_OK;
}
