/* db_vfs.c — implements sqlite3_vfs: files, clock and random numbers.
 *
 * There are two VFSes: a connection that is opened with that of the writer sees the tip. The clock
 * comes from the context of the thread (db_exec_context.c). Both VFSes are
 * registered once per process and have no state of a database. For a main file, the database is
 * passed in a thread-local variable around sqlite3_open_v2; for its WAL and journal it comes from
 * the handle of the main file. Errors are recorded with db_context_failed, so that a failure of the
 * machine is not reported as a failure of the statement.
 *
 * internals/sql.md, "What the server assumes about SQLite" lists the behaviour of SQLite that this
 * file relies on. */
#include "db_int.h"
#include <rq/env_room.h>
#include <rq/util/endian.h>

const char db_vfs_writer_name[] = "rq-writer";
const char db_vfs_reader_name[] = "rq-reader";

static thread_local struct db_files *opening; /* allowed global: see above */

void db_vfs_opening(struct db_files *files)
{
    opening = files;
}

static struct db_file *self(sqlite3_file *f)
{
    return (struct db_file *)(void *)f;
}

static int io_error(int rc, int sqlite_rc)
{
    (void)db_context_failed(rc);
    if (rc == ERR_NOSPC)
        return SQLITE_FULL;
    if (rc == ERR_NOMEM)
        return SQLITE_IOERR_NOMEM;
    return sqlite_rc;
}

static enum db_slot slot_of(const struct db_file *f)
{
    return (enum db_slot)(f->store - f->files->stores);
}

/* ---- file methods ---------------------------------------------------------------------------- */

static int file_close(sqlite3_file *file)
{
    struct db_file *f = self(file);

    ASSERT(!f->files == (f->store == &f->own.store));
    if (!f->files) {
        db_temp_close(&f->own);
        return SQLITE_OK;
    }
    if (f->lock != SQLITE_LOCK_NONE)
        (void)db_unlock(file, SQLITE_LOCK_NONE);
    return SQLITE_OK; /* the file stays open for the other connections until db_close */
}

static bool is_replicated(const struct db_file *f, enum db_slot slot)
{
    return f->files && db_files_are_replicated(f->files) && f->store == &f->files->stores[slot];
}

/* Whole pages of a replicated file are verified. SQLite also reads parts, which cannot be. From a frame
 * it only computes a checksum that nothing uses, so it gets zeros. From the header of the main file it only takes the
 * page size, and then reads the whole first page; so it gets a header with nothing but that size. */
static int bytes_read(struct db_file *f, void *dst, size_t len, uint64_t offset, size_t *got)
{
    if (!f->files)
        return db_temp_read(&f->own, dst, len, offset, got);
    if (len == DB_PAGE_BYTES && (is_replicated(f, DB_SLOT_MAIN) || is_replicated(f, DB_SLOT_WAL))) {
        int rc = db_wal_sqlite_read(f, dst, offset);
        *got = rc ? 0 : len;
        return rc == ERR_EOF ? 0 : rc;
    }
    if (is_replicated(f, DB_SLOT_WAL)) {
        memset(dst, 0, len);
        *got = len;
        return 0;
    }
    if (offset == 0 && is_replicated(f, DB_SLOT_MAIN)) {
        static const uint8_t header[100] = {[16] = DB_PAGE_BYTES >> 8};
        if (len != sizeof(header))
            return ERR_CORRUPT;
        memcpy(dst, header, len);
        *got = len;
        return 0;
    }
    sqlite3_mutex_enter(f->files->mutex);
    return db_files_read_and_unlock(f->files, slot_of(f), dst, len, offset, got);
}

static int file_read(sqlite3_file *file, void *dst, int len, sqlite3_int64 offset)
{
    struct db_file *f = self(file);
    struct db_exec_context *now = db_exec_context();
    size_t got;

    if (now->page_reads_max && ++now->page_reads > now->page_reads_max)
        return io_error(ERR_CANCELED, SQLITE_IOERR_READ);
    int rc = bytes_read(f, dst, (size_t)len, (uint64_t)offset, &got);
    if (rc)
        return io_error(rc, SQLITE_IOERR_READ);
    if (got == (size_t)len)
        return SQLITE_OK;
    memset((uint8_t *)dst + got, 0, (size_t)len - got);
    return SQLITE_IOERR_SHORT_READ; /* not an error: SQLite reads past the end */
}

/* Returns the free disk space that the current writes need if their frames have wal_bytes. Changed
 * pages are stored again in the log and in the journal of a snapshot, new ones also in its page file.
 * A write that extends the file must leave more, so that an equal write fits once rows were deleted. */
static uint64_t disk_bytes_needed(const struct db_wal_room *r, uint64_t wal_bytes)
{
    const uint64_t growth = (uint64_t)(r->last_page - r->page_count) * DB_PAGE_BYTES;
    const uint64_t copied = r->copied_max && r->copied_max < wal_bytes ? r->copied_max : wal_bytes;
    const uint64_t growth_reserve = 2 * growth < r->reserve_bytes ? 2 * growth : r->reserve_bytes;

    return r->pending_bytes + 2 * copied + growth + r->reserve_bytes / 4 + growth_reserve;
}

int db_vfs_room_check(struct db_files *s, uint64_t end, uint32_t page)
{
    enum { CHECK_BYTES = 256 * 1024 };
    struct db_wal_room *r = &s->wal.room;
    const uint64_t bytes = end > r->from ? end - r->from : 0;

    if (r->memory_bytes && bytes > r->memory_bytes) {
        db_exec_context()->over_memory_limit = true;
        return ERR_NOMEM;
    }
    if (r->pages_max && page > r->pages_max && page > r->page_count) {
        r->exceeded = true;
        db_exec_context()->sql_error = "the database has reached its size limit: delete rows first";
        return ERR_SQL;
    }
    if (r->temp && bytes > db_temp_working_bytes(r->temp)) {
        r->exceeded = true;
        return db_temp_working_exceeded(r->temp, "the pages that one request writes",
                                        "send fewer statements at a time, or put them into one "
                                        "transaction, in which they share pages");
    }
    r->last_page = page > r->last_page ? page : r->last_page;
    if (db_memory_for_write(s, end))
        return ERR_NOMEM;
    if (end < r->checked + CHECK_BYTES || r->dir[0] == '\0')
        return 0;
    r->checked = end;
    return disk_room_free_at(s->env, r->dir) < disk_bytes_needed(r, bytes) ? ERR_NOSPC : 0;
}

static int bytes_write(struct db_file *f, const void *src, size_t len, uint64_t offset)
{
    ASSERT(!is_replicated(f, DB_SLOT_MAIN)); /* no connection gets the lock for a checkpoint */
    if (!f->files)
        return db_temp_write(&f->own, src, len, offset);
    if (f->files->bytes_max && offset + len > f->files->bytes_max)
        return ERR_TOO_BIG;
    if (f->files->is_migrated)
        db_dirty_note(&f->files->dirty, (uint32_t)(offset / DB_PAGE_BYTES) + 1);
    if (!is_replicated(f, DB_SLOT_WAL))
        return db_files_write(f->files, slot_of(f), src, len, offset);
    ASSERT(f->main->writes); /* no other connection gets the write lock */
    if (offset == 0)         /* the header of the WAL, which nobody reads */
        return 0;
    const uint32_t page = len == WAL_FRAME_HEADER_BYTES ? get_be32(src) : 0;
    int rc = db_vfs_room_check(f->files, offset + len, page);
    return rc ? rc : db_wal_sqlite_write(f->files, src, len, offset);
}

static int file_write(sqlite3_file *file, const void *src, int len, sqlite3_int64 offset)
{
    struct db_file *f = self(file);

    int rc = bytes_write(f, src, (size_t)len, (uint64_t)offset);
    return rc ? io_error(rc, SQLITE_IOERR_WRITE) : SQLITE_OK;
}

static int file_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    struct db_file *f = self(file);

    int rc = f->files ? db_files_truncate(f->files, slot_of(f), (uint64_t)size)
                      : db_temp_truncate(&f->own, (uint64_t)size);
    return rc ? io_error(rc, SQLITE_IOERR_TRUNCATE) : SQLITE_OK;
}

static int file_sync(sqlite3_file *file, int flags)
{
    (void)file; /* the log is durable, not this file: it is rebuilt or verified after a start */
    (void)flags;
    return SQLITE_OK;
}

static int file_size(sqlite3_file *file, sqlite3_int64 *out)
{
    struct db_file *f = self(file);
    sqlite3_mutex *mutex = f->files ? f->files->mutex : NULL;

    sqlite3_mutex_enter(mutex);
    if (is_replicated(f, DB_SLOT_MAIN))
        *out = (sqlite3_int64)db_wal_published(f->files).page_count * DB_PAGE_BYTES;
    else
        *out = is_replicated(f, DB_SLOT_WAL) ? 0 : (sqlite3_int64)f->store->size;
    sqlite3_mutex_leave(mutex);
    return SQLITE_OK;
}

static int file_control(sqlite3_file *file, int op, void *arg)
{
    (void)file;
    if (op != SQLITE_FCNTL_MMAP_SIZE)
        return SQLITE_NOTFOUND;
    *(sqlite3_int64 *)arg = 0; /* PRAGMA mmap_size: nothing is mapped */
    return SQLITE_OK;
}

static int file_sector_size(sqlite3_file *file)
{
    (void)file;
    return 4096;
}

static int file_characteristics(sqlite3_file *file)
{
    (void)file;
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE | SQLITE_IOCAP_UNDELETABLE_WHEN_OPEN;
}

static const sqlite3_io_methods file_methods = {
    .iVersion = 2,
    .xClose = file_close,
    .xRead = file_read,
    .xWrite = file_write,
    .xTruncate = file_truncate,
    .xSync = file_sync,
    .xFileSize = file_size,
    .xLock = db_lock,
    .xUnlock = db_unlock,
    .xCheckReservedLock = db_check_reserved,
    .xFileControl = file_control,
    .xSectorSize = file_sector_size,
    .xDeviceCharacteristics = file_characteristics,
    .xShmMap = db_shm_map,
    .xShmLock = db_shm_lock,
    .xShmBarrier = db_shm_barrier,
    .xShmUnmap = db_shm_unmap,
};

/* ---- names ----------------------------------------------------------------------------------- */

/* SQLite's name for the main file. Any client can read it, and a tenant must not learn the path. */
static const char *main_name(const struct db_files *files)
{
    return files->shows_path ? files->path : "/main";
}

/* Returns the database of a WAL or journal, from SQLite's own records. */
static struct db_files *files_by_name(const char *name)
{
    sqlite3_file *main_file = sqlite3_database_file_object(name);
    return main_file && main_file->pMethods == &file_methods ? self(main_file)->files : NULL;
}

static struct db_backing *store_by_name(const char *name, struct db_files **files)
{
    size_t len = strlen(name);

    *files = opening; /* while a connection is being opened, its main handle does not exist yet */
    if (!*files)
        *files = files_by_name(name);
    if (!*files)
        return NULL;
    if (len > 4 && strcmp(name + len - 4, "-wal") == 0)
        return &(*files)->stores[DB_SLOT_WAL];
    if (len > 8 && strcmp(name + len - 8, "-journal") == 0)
        return &(*files)->stores[DB_SLOT_JOURNAL];
    return strcmp(name, main_name(*files)) == 0 ? &(*files)->stores[DB_SLOT_MAIN] : NULL;
}

static enum db_slot slot_to_open(int flags)
{
    if (flags & SQLITE_OPEN_MAIN_DB)
        return DB_SLOT_MAIN;
    return (flags & SQLITE_OPEN_WAL) ? DB_SLOT_WAL : DB_SLOT_JOURNAL;
}

static bool is_temporary(const char *name, int flags)
{
    if (!name || !(flags & (SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_WAL | SQLITE_OPEN_MAIN_JOURNAL)))
        return true;
    const struct db_files *files = flags & SQLITE_OPEN_MAIN_JOURNAL ? files_by_name(name) : NULL;
    return files && files->is_migrated;
}

static int vfs_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags,
                    int *out_flags)
{
    struct db_file *f = self(file);

    memset(f, 0, sizeof(*f));
    if (is_temporary(name, flags)) {
        f->store = &f->own.store;
        f->own = (struct db_temp_file){.store = {.exists = true}, .temp = db_exec_context()->temp};
    } else {
        f->files = (flags & SQLITE_OPEN_MAIN_DB) ? opening : files_by_name(name);
        if (!f->files)
            return SQLITE_CANTOPEN; /* a path that a client chose */
        f->store = &f->files->stores[slot_to_open(flags)];
        f->main = (flags & SQLITE_OPEN_MAIN_DB) ? f : self(sqlite3_database_file_object(name));
        f->writes = (flags & SQLITE_OPEN_MAIN_DB) && vfs->zName == db_vfs_writer_name;
        int rc = db_backing_open(f->files, f->store);
        if (rc)
            return io_error(rc, SQLITE_CANTOPEN);
    }
    f->base.pMethods = &file_methods;
    if (out_flags)
        *out_flags = flags;
    return SQLITE_OK;
}

static int vfs_delete(sqlite3_vfs *vfs, const char *name, int sync_dir)
{
    struct db_files *s;
    struct db_backing *store = store_by_name(name, &s);

    (void)vfs;
    (void)sync_dir;
    if (!store || !store->exists)
        return SQLITE_IOERR_DELETE_NOENT;
    sqlite3_mutex_enter(s->mutex);
    bool on_disk = store->file != NULL;
    db_backing_drop(store);
    sqlite3_mutex_leave(s->mutex);
    char path[DB_SLOT_PATH_BYTES];
    int rc = on_disk ? env_file_remove(s->env, db_backing_path(s, store, path)) : 0;
    return rc && rc != ERR_NOT_FOUND ? io_error(rc, SQLITE_IOERR_DELETE) : SQLITE_OK;
}

static int vfs_access(sqlite3_vfs *vfs, const char *name, int flags, int *out)
{
    struct db_files *s;
    struct db_backing *store = store_by_name(name, &s);

    (void)vfs;
    (void)flags;
    *out = 0;
    if (!store)
        return SQLITE_OK;
    sqlite3_mutex_enter(s->mutex);
    /* Without a WAL, the writer would read the first page before it knows the frames. */
    const bool is_replicated_wal = db_files_are_replicated(s) && store == &s->stores[DB_SLOT_WAL];
    *out = store->exists && (store->size > 0 || is_replicated_wal);
    sqlite3_mutex_leave(s->mutex);
    return SQLITE_OK;
}

static int vfs_full_pathname(sqlite3_vfs *vfs, const char *name, int cap, char *out)
{
    (void)vfs;
    int n = snprintf(out, (size_t)cap, "%s", opening ? main_name(opening) : name);
    return n >= 0 && n < cap ? SQLITE_OK : SQLITE_CANTOPEN;
}

/* ---- clock ----------------------------------------------------------------------------------- */

enum { JULIAN_1970_MS_HIGH = 210866760 }; /* thousands of seconds, see below */

/* SQLite sleeps for microseconds if two connections request the same lock of the WAL index. Without
 * the sleep, a reader would give up before the other thread runs again. */
static int vfs_sleep(sqlite3_vfs *vfs, int microseconds)
{
    const struct db_exec_context *now = db_exec_context();

    (void)vfs;
    if (now->lock_env && !now->page_reads_max)
        (void)env_job_sleep(now->lock_env, (uint64_t)microseconds * 1000, NULL);
    return microseconds;
}

/* Milliseconds since noon of November 24, 4714 B.C. (proleptic Gregorian): 1970 is
 * 210866760000000. */
static int vfs_current_time(sqlite3_vfs *vfs, sqlite3_int64 *out)
{
    int64_t wall_ns = db_exec_context()->wall_ns;
    int64_t wall_ms = wall_ns / 1000000 - (wall_ns % 1000000 < 0);

    (void)vfs;
    *out = wall_ms + (int64_t)JULIAN_1970_MS_HIGH * 1000000;
    /* SQLite treats 0 as an error and would use the clock of the operating system. */
    if (*out < 1)
        *out = 1;
    return SQLITE_OK;
}

static int vfs_current_time_double(sqlite3_vfs *vfs, double *out)
{
    sqlite3_int64 ms;
    (void)vfs_current_time(vfs, &ms);
    *out = (double)ms / 86400000.0;
    return SQLITE_OK;
}

static int vfs_last_error(sqlite3_vfs *vfs, int len, char *out)
{
    (void)vfs;
    if (len > 0)
        out[0] = '\0';
    return 0;
}

static sqlite3_vfs vfses[2]; /* allowed global: registered with SQLite until the process ends */

static void vfs_fill(sqlite3_vfs *v, const char *name, const sqlite3_vfs *system_vfs)
{
    v->iVersion = 2;
    v->szOsFile = (int)sizeof(struct db_file);
    v->mxPathname = DB_PATH_MAX;
    v->zName = name;
    v->xOpen = vfs_open;
    v->xDelete = vfs_delete;
    v->xAccess = vfs_access;
    v->xFullPathname = vfs_full_pathname;
    v->xRandomness = db_random_of_vfs;
    v->xSleep = vfs_sleep;
    v->xCurrentTime = vfs_current_time_double;
    v->xGetLastError = vfs_last_error;
    v->xCurrentTimeInt64 = vfs_current_time;
    if (system_vfs) { /* for extensions; these methods do not use their VFS */
        v->xDlOpen = system_vfs->xDlOpen;
        v->xDlError = system_vfs->xDlError;
        v->xDlSym = system_vfs->xDlSym;
        v->xDlClose = system_vfs->xDlClose;
    }
}

static sqlite3_pcache_methods2 page_cache; /* allowed global: SQLite's own, constant */

/* xRead is not told which page SQLite expects in a frame. It is the page that SQLite has last asked
 * its cache for. */
static sqlite3_pcache_page *page_fetch(sqlite3_pcache *cache, unsigned number, int create)
{
    struct db_exec_context *now = db_exec_context();

    if (now->page_fetches_max && create && ++now->page_fetches > now->page_fetches_max) {
        (void)db_context_failed(ERR_CANCELED);
        return NULL;
    }
    /* A rollback needs the first page. */
    if (create && number > 1 && ++now->progress.pages > DB_PROGRESS_PAGES &&
        db_progress_refuses_page())
        return NULL;
    now->fetched_page = number;
    return page_cache.xFetch(cache, number, create);
}

/* A full cache reuses its oldest buffer, which the processor no longer has in its own cache, and
 * loses the inner pages of large tables. So a short query frees its leaves at once instead: the next
 * page is then copied to the same buffer. The pool still has them. */
static void page_unpin(sqlite3_pcache *cache, sqlite3_pcache_page *page, int discard)
{
    enum { KEPT_PAGES = 640, INDEX_LEAF = 10, TABLE_LEAF = 13 };
    const uint8_t *type = page->pBuf;

    if (!discard && db_exec_context()->page_reads_max &&
        (*type == INDEX_LEAF || *type == TABLE_LEAF))
        discard = page_cache.xPagecount(cache) > KEPT_PAGES;
    page_cache.xUnpin(cache, page, discard);
}

int db_vfs_configure(void)
{
    sqlite3_pcache_methods2 methods;
    int rc = sqlite3_config(SQLITE_CONFIG_GETPCACHE2, &methods);

    if (rc || methods.xFetch == page_fetch)
        return rc;
    page_cache = methods;
    methods.xFetch = page_fetch;
    methods.xUnpin = page_unpin;
    return sqlite3_config(SQLITE_CONFIG_PCACHE2, &methods);
}

int db_vfs_register(void)
{
    const sqlite3_vfs *system_vfs = sqlite3_vfs_find("unix");

    vfs_fill(&vfses[0], db_vfs_writer_name, system_vfs);
    vfs_fill(&vfses[1], db_vfs_reader_name, system_vfs);
    int rc = sqlite3_vfs_register(&vfses[0], 1);
    return rc ? rc : sqlite3_vfs_register(&vfses[1], 0);
}
