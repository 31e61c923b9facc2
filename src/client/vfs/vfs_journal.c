/* vfs_journal.c — a rollback journal. SQLite needs it only for ROLLBACK and savepoints, because
 * nothing reaches the cluster before COMMIT. Its start is in memory, and the rest in a temporary file. */
#include "client_vfs_int.h"

/* Returns how many bytes of the range are before `end`. */
static int bytes_before(sqlite3_int64 end, int len, sqlite3_int64 offset)
{
    if (offset >= end)
        return 0;
    return end - offset < len ? (int)(end - offset) : len;
}

static int journal_close(sqlite3_file *file)
{
    struct vfs_journal *j = (struct vfs_journal *)file;

    buf_fini(&j->start);
    vfs_temp_close(&j->rest);
    return SQLITE_OK;
}

static int journal_read(sqlite3_file *file, void *dst, int len, sqlite3_int64 offset)
{
    struct vfs_journal *j = (struct vfs_journal *)file;
    const int got = bytes_before(j->size, len, offset);
    const int in_memory = bytes_before(VFS_MEMORY_BYTES, got, offset);

    if (in_memory > 0)
        memcpy(dst, j->start.data + offset, (size_t)in_memory);
    if (got > in_memory &&
        vfs_temp_read(&j->rest, (uint8_t *)dst + in_memory, got - in_memory, offset + in_memory))
        return SQLITE_IOERR_READ;
    memset((uint8_t *)dst + got, 0, (size_t)(len - got));
    return got == len ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
}

static int journal_write(sqlite3_file *file, const void *src, int len, sqlite3_int64 offset)
{
    struct vfs_journal *j = (struct vfs_journal *)file;
    struct buf *b = &j->start;
    const int in_memory = bytes_before(VFS_MEMORY_BYTES, len, offset);
    const size_t end = in_memory < len ? VFS_MEMORY_BYTES : (size_t)(offset + len);

    if (end > buf_len(b)) {
        uint8_t *added = buf_reserve(b, end - buf_len(b));
        if (!added)
            return SQLITE_IOERR_NOMEM;
        memset(added, 0, end - buf_len(b));
        buf_commit(b, end - buf_len(b));
    }
    if (in_memory > 0)
        memcpy(b->data + offset, src, (size_t)in_memory);
    int rc = in_memory < len ? vfs_temp_write(&j->rest, (const uint8_t *)src + in_memory,
                                              len - in_memory, offset + in_memory)
                             : SQLITE_OK;
    if (rc == SQLITE_OK && offset + len > j->size)
        j->size = offset + len;
    return rc;
}

static int journal_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    struct vfs_journal *j = (struct vfs_journal *)file;

    j->size = size < j->size ? size : j->size;
    if (size < (sqlite3_int64)buf_len(&j->start)) {
        buf_truncate(&j->start, (size_t)size);
        vfs_temp_close(&j->rest);
    }
    return SQLITE_OK;
}

static int journal_size(sqlite3_file *file, sqlite3_int64 *size)
{
    *size = ((struct vfs_journal *)file)->size;
    return SQLITE_OK;
}

static int journal_ignore(sqlite3_file *file, int argument)
{
    (void)file, (void)argument;
    return SQLITE_OK;
}

static int journal_control(sqlite3_file *file, int operation, void *argument)
{
    (void)file, (void)operation, (void)argument;
    return SQLITE_NOTFOUND;
}

static int journal_characteristics(sqlite3_file *file)
{
    (void)file;
    return 0;
}

int vfs_journal_open(sqlite3_vfs *base, sqlite3_file *file)
{
    static const sqlite3_io_methods methods = {.iVersion = 1,
                                               .xClose = journal_close,
                                               .xRead = journal_read,
                                               .xWrite = journal_write,
                                               .xTruncate = journal_truncate,
                                               .xSync = journal_ignore,
                                               .xFileSize = journal_size,
                                               .xLock = journal_ignore,
                                               .xUnlock = journal_ignore,
                                               .xFileControl = journal_control,
                                               .xDeviceCharacteristics = journal_characteristics};
    struct vfs_journal *j = (struct vfs_journal *)file;

    *j = (struct vfs_journal){.base = {&methods}, .rest.vfs = base};
    buf_init(&j->start, VFS_MEMORY_BYTES);
    return SQLITE_OK;
}
