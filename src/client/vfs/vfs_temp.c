/* vfs_temp.c — a temporary file of a large transaction. SQLite's own VFS creates it at the first write,
 * in its directory for such files, and removes its name at once.
 *
 * After fork() both processes have the same file, so the child cannot use it: even its rollback would
 * change the transaction of the parent. */
#include "client_vfs_int.h"

#include <unistd.h>

int vfs_unnamed_open(sqlite3_vfs *base, sqlite3_file *file, int flags, int *out_flags)
{
    const int rc = base->xOpen(base, NULL, file, flags, out_flags);

    return rc == SQLITE_OK ? SQLITE_OK : SQLITE_IOERR_WRITE;
}

static int create(struct vfs_temp *t)
{
    int flags = SQLITE_OPEN_TEMP_JOURNAL | SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE |
                SQLITE_OPEN_EXCLUSIVE | SQLITE_OPEN_DELETEONCLOSE;

    t->file = sqlite3_malloc(t->vfs->szOsFile);
    if (!t->file)
        return SQLITE_IOERR_NOMEM;
    memset(t->file, 0, (size_t)t->vfs->szOsFile);
    t->process = getpid();
    const int rc = vfs_unnamed_open(t->vfs, t->file, flags, &flags);
    if (rc)
        vfs_temp_close(t);
    return rc;
}

int vfs_temp_write(struct vfs_temp *t, const void *src, int len, sqlite3_int64 offset)
{
    if (!t->file) {
        const int rc = create(t);
        if (rc)
            return rc;
    }
    if (t->process != getpid())
        return SQLITE_IOERR_WRITE;
    return t->file->pMethods->xWrite(t->file, src, len, offset);
}

int vfs_temp_read(struct vfs_temp *t, void *dst, int len, sqlite3_int64 offset)
{
    if (!t->file || t->process != getpid())
        return SQLITE_IOERR_READ;
    return t->file->pMethods->xRead(t->file, dst, len, offset);
}

void vfs_temp_close(struct vfs_temp *t)
{
    if (t->file && t->file->pMethods)
        (void)t->file->pMethods->xClose(t->file);
    sqlite3_free(t->file);
    t->file = NULL;
}

static int page_read(void *ctx, uint32_t number, uint8_t *page)
{
    return vfs_temp_read(ctx, page, WIRE_PAGE_BYTES, (sqlite3_int64)number * WIRE_PAGE_BYTES)
               ? ERR_IO
               : 0;
}

static int page_write(void *ctx, uint32_t number, const uint8_t *page)
{
    int rc = vfs_temp_write(ctx, page, WIRE_PAGE_BYTES, (sqlite3_int64)number * WIRE_PAGE_BYTES);

    if (rc == SQLITE_OK)
        return 0;
    return rc == SQLITE_FULL ? ERR_NOSPC : ERR_IO;
}

struct client_pages_spill vfs_temp_spill(struct vfs_temp *t)
{
    return (struct client_pages_spill){VFS_MEMORY_BYTES / WIRE_PAGE_BYTES, page_read, page_write,
                                       t};
}
