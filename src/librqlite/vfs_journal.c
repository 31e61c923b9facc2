/* vfs_journal.c — a rollback journal in memory. SQLite needs it only for ROLLBACK and savepoints,
 * because nothing reaches the cluster before COMMIT. */
#include "vfs_int.h"

struct journal {
    sqlite3_file base;
    struct buf bytes;
};
const size_t vfs_journal_bytes = sizeof(struct journal);

static struct buf *bytes_of(sqlite3_file *file)
{
    return &((struct journal *)file)->bytes;
}

static int journal_close(sqlite3_file *file)
{
    buf_fini(bytes_of(file));
    return SQLITE_OK;
}

static int journal_read(sqlite3_file *file, void *dst, int len, sqlite3_int64 offset)
{
    const struct slice all = buf_slice(bytes_of(file));
    const size_t rest = (size_t)offset < all.len ? all.len - (size_t)offset : 0;
    const size_t got = rest < (size_t)len ? rest : (size_t)len;

    if (got > 0)
        memcpy(dst, all.data + offset, got);
    memset((uint8_t *)dst + got, 0, (size_t)len - got);
    return got == (size_t)len ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
}

static int journal_write(sqlite3_file *file, const void *src, int len, sqlite3_int64 offset)
{
    struct buf *b = bytes_of(file);
    const size_t end = (size_t)offset + (size_t)len;

    if (end > buf_len(b)) {
        uint8_t *added = buf_reserve(b, end - buf_len(b));
        if (!added)
            return b->failed == ERR_TOO_BIG ? SQLITE_FULL : SQLITE_IOERR_NOMEM;
        memset(added, 0, end - buf_len(b));
        buf_commit(b, end - buf_len(b));
    }
    memcpy(b->data + offset, src, (size_t)len);
    return SQLITE_OK;
}

static int journal_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    if ((size_t)size < buf_len(bytes_of(file)))
        buf_truncate(bytes_of(file), (size_t)size);
    return SQLITE_OK;
}

static int journal_size(sqlite3_file *file, sqlite3_int64 *size)
{
    *size = (sqlite3_int64)buf_len(bytes_of(file));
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

int vfs_journal_open(sqlite3_file *file)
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

    buf_init(bytes_of(file), (size_t)4 * WIRE_PAGES_COMMIT_MAX * WIRE_PAGE_BYTES);
    file->pMethods = &methods;
    return SQLITE_OK;
}
