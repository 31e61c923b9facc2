/* sim_mount_vfs.c — a VFS that takes the same byte-range locks, in the same order, as SQLite's unix
 * VFS. That one cannot be used: its list of open files belongs to the real process, and would
 * outlive a simulated crash.
 *
 * POSIX locks belong to a process. So its connections share one descriptor of MAIN and one of SHM,
 * and a lock that one of them holds is not requested again. */
#include "sim_mount.h"
#include <rq/util/assert.h>
#include <sqlite3.h>
#include <string.h>

enum { PENDING = 0x40000000, RESERVED, SHARED, SHARED_BYTES = 510 };
enum { INDEX_LOCKS = 120, INDEX_IN_USE = 128, FRAME_HEADER_BYTES = 24 };

struct file {
    sqlite3_file base;
    struct sim_descriptor *descriptor;
    int level; /* SQLITE_LOCK_* */
    bool maps;
    unsigned slots; /* a bit for each lock of the WAL index that it holds */
    /* The header of a new frame that waits for its page. */
    uint8_t header[FRAME_HEADER_BYTES];
    int64_t header_offset; /* 0: none */
    int64_t frame_read;    /* offset of a whole frame that was just read; 0: none */
};

static thread_local struct process { /* an allowed global: the calling process */
    struct sim_program *program;
    struct sim_descriptor *main, *index;
    int level, connections, readers, mappers;
    int slot_holders[SQLITE_SHM_NLOCK]; /* -1: one exclusive holder */
} process;

static struct file *file_of(sqlite3_file *f)
{
    return (struct file *)f;
}

/* ---- content --------------------------------------------------------------------------------- */

static int file_read(sqlite3_file *base, void *dst, int len, sqlite3_int64 offset)
{
    struct file *f = file_of(base);
    size_t got = 0;

    ASSERT(!f->header_offset);
    f->frame_read = len == FRAME_HEADER_BYTES + SIM_PAGE_BYTES ? offset : 0;
    if (sim_kernel_read(f->descriptor, dst, (size_t)len, (uint64_t)offset, &got))
        return SQLITE_IOERR_READ;
    memset((uint8_t *)dst + got, 0, (size_t)len - got);
    return got < (size_t)len ? SQLITE_IOERR_SHORT_READ : SQLITE_OK;
}

/* No page follows the header of a frame that SQLite has read to correct its checksum. */
static int file_write(sqlite3_file *base, const void *src, int len, sqlite3_int64 offset)
{
    struct file *f = file_of(base);
    const bool corrects = f->frame_read == offset;

    f->frame_read = 0;
    if (process.program->page_first && f->descriptor->kind == MOUNT_WAL &&
        len == FRAME_HEADER_BYTES && !corrects) {
        ASSERT(!f->header_offset);
        memcpy(f->header, src, FRAME_HEADER_BYTES);
        f->header_offset = offset;
        return SQLITE_OK;
    }
    int rc = sim_kernel_write(f->descriptor, slice_of(src, (size_t)len), (uint64_t)offset);
    if (rc == 0 && f->header_offset)
        rc = sim_kernel_write(f->descriptor, slice_of(f->header, FRAME_HEADER_BYTES),
                              (uint64_t)f->header_offset);
    f->header_offset = 0;
    if (rc == ERR_NOSPC)
        return SQLITE_FULL;
    return rc ? SQLITE_IOERR_WRITE : SQLITE_OK;
}

static int file_truncate(sqlite3_file *f, sqlite3_int64 bytes)
{
    return sim_kernel_truncate(file_of(f)->descriptor, (uint64_t)bytes) ? SQLITE_IOERR_TRUNCATE
                                                                        : SQLITE_OK;
}

static int file_sync(sqlite3_file *f, int flags)
{
    (void)f;
    (void)flags;
    return SQLITE_OK;
}

static int file_size(sqlite3_file *f, sqlite3_int64 *out)
{
    uint64_t bytes;

    (void)sim_kernel_size(file_of(f)->descriptor->kind, &bytes);
    *out = (sqlite3_int64)bytes;
    return SQLITE_OK;
}

static int file_control(sqlite3_file *f, int operation, void *argument)
{
    (void)f;
    (void)operation;
    (void)argument;
    return SQLITE_NOTFOUND;
}

static int file_sector_size(sqlite3_file *f)
{
    (void)f;
    return SIM_PAGE_BYTES;
}

static int file_characteristics(sqlite3_file *f)
{
    (void)f;
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

/* ---- locks of the database file -------------------------------------------------------------- */

static bool main_lock(enum env_file_lock lock, uint64_t first, uint64_t count)
{
    return sim_kernel_lock(process.main, lock, first, count) == 0;
}

static bool shared_take(void)
{
    if (process.readers > 0)
        return process.level < SQLITE_LOCK_PENDING;
    if (!main_lock(ENV_LOCKED_SHARED, PENDING, 1))
        return false;
    const bool taken = main_lock(ENV_LOCKED_SHARED, SHARED, SHARED_BYTES);
    (void)main_lock(ENV_UNLOCKED, PENDING, 1);
    return taken;
}

static bool exclusive_take(struct file *f)
{
    if (f->level == SQLITE_LOCK_RESERVED) {
        if (!main_lock(ENV_LOCKED_EXCLUSIVE, PENDING, 1))
            return false;
        f->level = process.level = SQLITE_LOCK_PENDING;
    }
    /* Only recent versions of SQLite look for other users of the WAL index. */
    if (process.readers > 1 || (f->maps && process.program->owner % 2 &&
                                sim_kernel_lock_test(process.index, INDEX_IN_USE) != ENV_UNLOCKED))
        return false;
    return main_lock(ENV_LOCKED_EXCLUSIVE, SHARED, SHARED_BYTES);
}

static bool level_take(struct file *f, int level)
{
    if (level == SQLITE_LOCK_SHARED)
        return shared_take();
    if (f->level < process.level)
        return false;
    if (level == SQLITE_LOCK_RESERVED)
        return main_lock(ENV_LOCKED_EXCLUSIVE, RESERVED, 1);
    return exclusive_take(f);
}

static int file_lock(sqlite3_file *base, int level)
{
    struct file *f = file_of(base);

    if (f->level >= level)
        return SQLITE_OK;
    if (!level_take(f, level))
        return SQLITE_BUSY;
    f->level = level;
    process.readers += level == SQLITE_LOCK_SHARED;
    process.level = level > process.level ? level : process.level;
    return SQLITE_OK;
}

static int file_unlock(sqlite3_file *base, int level)
{
    struct file *f = file_of(base);

    if (f->level <= level)
        return SQLITE_OK;
    if (f->level > SQLITE_LOCK_SHARED) {
        if (level == SQLITE_LOCK_SHARED && !main_lock(ENV_LOCKED_SHARED, SHARED, SHARED_BYTES))
            return SQLITE_IOERR_RDLOCK;
        (void)main_lock(ENV_UNLOCKED, PENDING, 2);
        process.level = SQLITE_LOCK_SHARED;
    }
    if (level == SQLITE_LOCK_NONE && --process.readers == 0) {
        (void)main_lock(ENV_UNLOCKED, 0, 0);
        process.level = SQLITE_LOCK_NONE;
    }
    f->level = level;
    return SQLITE_OK;
}

static int file_is_reserved(sqlite3_file *f, int *out)
{
    (void)f;
    *out = process.level > SQLITE_LOCK_SHARED ||
           sim_kernel_lock_test(process.main, RESERVED) != ENV_UNLOCKED;
    return SQLITE_OK;
}

/* ---- the WAL index --------------------------------------------------------------------------- */

/* The first user of the index discards its content. */
static int index_open(void)
{
    if (sim_kernel_open(MOUNT_SHM, &process.index))
        return SQLITE_CANTOPEN;
    struct sim_descriptor *d = process.index;
    const enum env_file_lock other = sim_kernel_lock_test(d, INDEX_IN_USE);
    int rc = other == ENV_LOCKED_EXCLUSIVE ? SQLITE_BUSY : SQLITE_OK;

    if (other == ENV_UNLOCKED) {
        if (sim_kernel_lock(d, ENV_LOCKED_EXCLUSIVE, INDEX_IN_USE, 1))
            rc = SQLITE_BUSY;
        else if (sim_kernel_truncate(d, 3))
            rc = SQLITE_IOERR_SHMOPEN;
        else
            rc = SQLITE_OK;
    }
    if (rc == SQLITE_OK && sim_kernel_lock(d, ENV_LOCKED_SHARED, INDEX_IN_USE, 1))
        rc = SQLITE_BUSY;
    if (rc)
        sim_kernel_close(d);
    return rc;
}

static int index_map(sqlite3_file *base, int region, int len, int extends, void volatile **out)
{
    struct file *f = file_of(base);
    const uint64_t end = ((uint64_t)region + 1) * SIM_REGION_BYTES;
    const int rc = process.mappers ? SQLITE_OK : index_open();
    uint64_t bytes;

    ASSERT(len == SIM_REGION_BYTES);
    *out = NULL;
    if (rc)
        return rc;
    process.mappers += !f->maps;
    f->maps = true;
    (void)sim_kernel_size(MOUNT_SHM, &bytes);
    if (bytes < end && !extends)
        return SQLITE_OK;
    for (uint64_t last = bytes | (SIM_PAGE_BYTES - 1); last < end; last += SIM_PAGE_BYTES)
        if (sim_kernel_write(process.index, slice_of("", 1), last))
            return SQLITE_IOERR_SHMSIZE;
    *out = sim_kernel_map(process.index, (uint32_t)region);
    return SQLITE_OK;
}

static enum env_file_lock lock_of_flags(int flags)
{
    if (flags & SQLITE_SHM_UNLOCK)
        return ENV_UNLOCKED;
    if (flags & SQLITE_SHM_SHARED)
        return ENV_LOCKED_SHARED;
    return ENV_LOCKED_EXCLUSIVE;
}

static int index_lock(sqlite3_file *base, int first, int count, int flags)
{
    struct file *f = file_of(base);
    const unsigned slots = ((1U << count) - 1) << first;
    const enum env_file_lock lock = lock_of_flags(flags);
    int *holders = process.slot_holders + first;

    if (!f->maps)
        return SQLITE_IOERR_SHMLOCK;
    if (lock == (f->slots & slots ? ENV_LOCKED_SHARED : ENV_UNLOCKED))
        return SQLITE_OK;
    for (int i = 0; lock != ENV_UNLOCKED && i < count; i++)
        if (holders[i] < 0 || (holders[i] > 0 && lock == ENV_LOCKED_EXCLUSIVE))
            return SQLITE_BUSY;
    int after = 0;
    if (lock == ENV_LOCKED_EXCLUSIVE)
        after = -1;
    else if (lock == ENV_LOCKED_SHARED)
        after = *holders + 1;
    else if (*holders > 0)
        after = *holders - 1;
    if ((*holders == 0 || after == 0) &&
        sim_kernel_lock(process.index, lock, INDEX_LOCKS + (uint64_t)first, (uint64_t)count))
        return SQLITE_BUSY;
    for (int i = 0; i < count; i++)
        holders[i] = after;
    f->slots = lock == ENV_UNLOCKED ? f->slots & ~slots : f->slots | slots;
    return SQLITE_OK;
}

static void index_barrier(sqlite3_file *f)
{
    (void)f;
    sim_kernel_sleep(0);
}

static int index_unmap(sqlite3_file *base, int removes)
{
    struct file *f = file_of(base);

    if (f->maps && --process.mappers == 0) {
        if (removes)
            (void)sim_kernel_remove(MOUNT_SHM);
        sim_kernel_close(process.index);
        memset(process.slot_holders, 0, sizeof(process.slot_holders));
    }
    f->maps = false;
    f->slots = 0;
    return SQLITE_OK;
}

/* ---- names ----------------------------------------------------------------------------------- */

static enum mount_kind kind_of(const char *name)
{
    ASSERT(name); /* temporary files are in memory */
    if (strstr(name, "-wal"))
        return MOUNT_WAL;
    if (strstr(name, "-journal"))
        return MOUNT_JOURNAL;
    return MOUNT_MAIN;
}

static int file_close(sqlite3_file *base)
{
    struct sim_descriptor *d = file_of(base)->descriptor;

    (void)file_unlock(base, SQLITE_LOCK_NONE);
    if (d->kind != MOUNT_MAIN || --process.connections == 0)
        sim_kernel_close(d);
    return SQLITE_OK;
}

static int vfs_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *base, int flags, int *used)
{
    static const sqlite3_io_methods methods = {.iVersion = 2,
                                               .xClose = file_close,
                                               .xRead = file_read,
                                               .xWrite = file_write,
                                               .xTruncate = file_truncate,
                                               .xSync = file_sync,
                                               .xFileSize = file_size,
                                               .xLock = file_lock,
                                               .xUnlock = file_unlock,
                                               .xCheckReservedLock = file_is_reserved,
                                               .xFileControl = file_control,
                                               .xSectorSize = file_sector_size,
                                               .xDeviceCharacteristics = file_characteristics,
                                               .xShmMap = index_map,
                                               .xShmLock = index_lock,
                                               .xShmBarrier = index_barrier,
                                               .xShmUnmap = index_unmap};
    const enum mount_kind kind = kind_of(name);
    struct file *f = file_of(base);

    (void)vfs;
    *f = (struct file){.descriptor = process.main};
    if ((kind != MOUNT_MAIN || process.connections == 0) && sim_kernel_open(kind, &f->descriptor))
        return SQLITE_CANTOPEN;
    if (kind == MOUNT_MAIN) {
        process.main = f->descriptor;
        process.connections++;
    }
    if (used)
        *used = flags;
    f->base.pMethods = &methods;
    return SQLITE_OK;
}

static int vfs_delete(sqlite3_vfs *vfs, const char *name, int syncs)
{
    uint64_t bytes;
    int rc = sim_kernel_size(kind_of(name), &bytes);

    (void)vfs;
    (void)syncs;
    rc = rc ? rc : sim_kernel_remove(kind_of(name));
    if (rc == ERR_NOT_FOUND)
        return SQLITE_IOERR_DELETE_NOENT;
    return rc ? SQLITE_IOERR_DELETE : SQLITE_OK;
}

static int vfs_access(sqlite3_vfs *vfs, const char *name, int flags, int *out)
{
    uint64_t bytes;

    (void)vfs;
    *out = sim_kernel_size(kind_of(name), &bytes) == 0 && (bytes || flags != SQLITE_ACCESS_EXISTS);
    return SQLITE_OK;
}

static int vfs_sleep(sqlite3_vfs *vfs, int microseconds)
{
    (void)vfs;
    sim_kernel_sleep((uint64_t)microseconds * 1000);
    return microseconds;
}

const char *sim_mount_vfs(struct sim_program *p)
{
    static sqlite3_vfs vfs; /* an allowed global: registered until the real process ends */

    process = (struct process){.program = p};
    if (!vfs.zName) {
        vfs = *sqlite3_vfs_find(NULL); /* for paths, time and random numbers */
        vfs.zName = "mount";
        vfs.szOsFile = sizeof(struct file);
        vfs.xOpen = vfs_open;
        vfs.xDelete = vfs_delete;
        vfs.xAccess = vfs_access;
        vfs.xSleep = vfs_sleep;
        ASSERT(sqlite3_vfs_register(&vfs, 0) == SQLITE_OK);
    }
    return vfs.zName;
}
