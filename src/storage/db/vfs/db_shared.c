/* db_shared.c — files of a live database that other processes can read with SQLite while this
 * process has it open. Main file, WAL and WAL index use SQLite's unix VFS, with one handle each for
 * all connections of this process. From open to close this process holds these locks
 * (https://sqlite.org/walformat.html §2.3):
 *
 *   main file   SHARED          no other process can be the last to close the file, or leave WAL
 *                               mode
 *   120 WRITE   exclusive       no other process can write,
 *   121 CKPT    exclusive       or run a checkpoint
 *
 * Between the connections of this process these locks are granted in memory (db_shm.c). The read
 * locks 123 … 127 are also requested from the operating system, because another process can change
 * the read mark of a lock that is free. This process keeps most of them SHARED after the first use,
 * so that a read needs no system call. It releases the last one, so that other processes always
 * find a lock whose mark they can set. An exclusive read lock is always requested from the
 * operating system.
 *
 * The file mode allows no process to write, except while this process opens the file. SQLite in
 * other processes therefore opens it read-only, and does not recover or checkpoint it after this
 * process has ended. Root can write nevertheless.
 *
 * The header of the WAL stays zero (db_vfs.c). Concurrent readers use the WAL index and never read
 * the header. After a crash, another process would use the header to recover the WAL, and would
 * copy pages into the main file that the snapshot does not contain. Without a header it finds an
 * empty WAL, and the database as of the last snapshot. If the crash interrupted the copy of a
 * snapshot into the main file, it can find a malformed database until this node starts again.
 *
 * POSIX locks belong to the process, and are released when it closes any descriptor of the file. No
 * other code of this process may open these files while they are open here. The simulator does not
 * execute this file; see tests/integration/other_sqlite_processes.py. */
#include "db_int.h"

enum {
    LOCK_PERMANENT_COUNT = 2, /* locks 0 and 1 are held from open to close */
    LOCK_RECOVER = 2,         /* the read locks follow */
    LOCK_LAST = DB_SHM_LOCKS - 1,
    SHM_REGION_BYTES = 32768,
    TRIES = 50,
    TRY_AGAIN_US = 100 * 1000,
};

static sqlite3_file *main_of(struct db_files *f)
{
    return f->stores[DB_SLOT_MAIN].os;
}

/* ---- files ----------------------------------------------------------------------------------- */

static int error_of(int sqlite_rc)
{
    switch (sqlite_rc & 0xFF) {
    case SQLITE_OK:
        return 0;
    case SQLITE_NOMEM:
        return ERR_NOMEM;
    case SQLITE_FULL:
        return ERR_NOSPC;
    case SQLITE_BUSY:
        return ERR_BUSY;
    default:
        return ERR_IO;
    }
}

/* SQLite does not report why it cannot open a file, so the attempt is repeated. This process has no
 * lock on that file, which closing it would release. */
static int open_error(struct env *e, const char *path, bool create)
{
    struct env_file *file = NULL;
    int rc = env_file_open(e, path, create ? ENV_FILE_CREATE : 0, &file);

    env_file_close(file);
    return rc ? rc : ERR_IO;
}

int db_shared_file_open(struct db_files *f, struct db_backing *store, bool create)
{
    bool is_main = store == &f->stores[DB_SLOT_MAIN];
    int flags = SQLITE_OPEN_READWRITE | (create ? SQLITE_OPEN_CREATE : 0) |
                (is_main ? SQLITE_OPEN_MAIN_DB : SQLITE_OPEN_WAL);
    const char *name = is_main ? f->shared.name : sqlite3_filename_wal(f->shared.name);
    sqlite3_int64 size = 0;
    int got_flags = 0;

    sqlite3_file *os = mem_zalloc((size_t)f->shared.vfs->szOsFile);
    if (!os)
        return ERR_NOMEM;
    int rc = f->shared.vfs->xOpen(f->shared.vfs, name, os, flags, &got_flags);
    if (rc == SQLITE_OK && !(got_flags & SQLITE_OPEN_READWRITE))
        rc = SQLITE_CANTOPEN; /* SQLite opened the file read-only because it may not write */
    if (rc == SQLITE_OK)
        rc = os->pMethods->xFileSize(os, &size);
    if (rc != SQLITE_OK) {
        if (os->pMethods)
            (void)os->pMethods->xClose(os);
        mem_free(os);
        return (rc & 0xFF) == SQLITE_CANTOPEN || (rc & 0xFF) == SQLITE_READONLY
                   ? open_error(f->env, name, create)
                   : error_of(rc);
    }
    store->os = os;
    store->os_env = f->env;
    store->os_path = name;
    store->exists = true;
    store->size = (uint64_t)size;
    return 0;
}

/* Returns rc. For ERR_IO it logs the path and the cause, as env does for its own files. */
static int logged(const struct db_backing *s, const char *call, int rc)
{
    char text[128] = "";
    int number = 0;

    if (rc != ERR_IO)
        return rc;
    (void)s->os->pMethods->xFileControl(s->os, SQLITE_FCNTL_LAST_ERRNO, &number);
    (void)strerror_r(number, text, sizeof(text));
    if (text[0] >= 'A' && text[0] <= 'Z')
        text[0] = (char)(text[0] - 'A' + 'a');
    env_log(s->os_env, "disk", "%s %s: %s", call, s->os_path, text);
    return rc;
}

int db_shared_read(struct db_backing *s, void *dst, size_t len, uint64_t offset, size_t *got)
{
    *got = offset >= s->size ? 0 : s->size - offset < len ? (size_t)(s->size - offset) : len;
    int rc = s->os->pMethods->xRead(s->os, dst, (int)len, (sqlite3_int64)offset);
    return rc == SQLITE_IOERR_SHORT_READ ? 0 : logged(s, "read", error_of(rc));
}

int db_shared_write(struct db_backing *s, const void *src, size_t len, uint64_t offset)
{
    return logged(s, "write",
                  error_of(s->os->pMethods->xWrite(s->os, src, (int)len, (sqlite3_int64)offset)));
}

int db_shared_truncate(struct db_backing *s, uint64_t size)
{
    return logged(s, "truncate", error_of(s->os->pMethods->xTruncate(s->os, (sqlite3_int64)size)));
}

int db_shared_sync(struct db_backing *s)
{
    return s->os->pMethods->xSync(s->os, SQLITE_SYNC_NORMAL) == SQLITE_OK
               ? 0
               : logged(s, "sync", ERR_IO);
}

void db_shared_file_close(struct db_backing *s)
{
    (void)s->os->pMethods->xClose(s->os);
    mem_free(s->os);
    s->os = NULL;
}

/* ---- locks ----------------------------------------------------------------------------------- */

static int os_lock(struct db_files *f, int i, int flags)
{
    sqlite3_file *os = main_of(f);
    return os->pMethods->xShmLock(os, i, 1, flags);
}

static void os_unlock(struct db_files *f, int i)
{
    if (f->shared.held[i] != DB_HELD_NOT)
        (void)os_lock(
            f, i,
            SQLITE_SHM_UNLOCK |
                (f->shared.held[i] == DB_HELD_SHARED ? SQLITE_SHM_SHARED : SQLITE_SHM_EXCLUSIVE));
    f->shared.held[i] = DB_HELD_NOT;
}

static int hold_shared(struct db_files *f, int i)
{
    if (f->shared.held[i] != DB_HELD_NOT)
        return SQLITE_OK;
    int rc = os_lock(f, i, SQLITE_SHM_LOCK | SQLITE_SHM_SHARED);
    if (rc == SQLITE_OK)
        f->shared.held[i] = DB_HELD_SHARED;
    return rc;
}

/* Releases an exclusive lock, and keeps a read lock SHARED for the next reader of this process
 * unless another process was faster. */
static void relax(struct db_files *f, int i)
{
    os_unlock(f, i);
    if (i > LOCK_RECOVER && i < LOCK_LAST)
        (void)hold_shared(f, i);
}

/* No connection of this process uses the lock. Another process may therefore set its mark in
 * between. */
static int hold_exclusive(struct db_files *f, int i)
{
    os_unlock(f, i);
    int rc = os_lock(f, i, SQLITE_SHM_LOCK | SQLITE_SHM_EXCLUSIVE);
    if (rc == SQLITE_OK)
        f->shared.held[i] = DB_HELD_EXCLUSIVE;
    else
        relax(f, i);
    return rc;
}

int db_shared_lock(struct db_files *f, uint16_t mask, bool exclusive)
{
    for (int i = LOCK_PERMANENT_COUNT; i < DB_SHM_LOCKS; i++) {
        if (!(mask & 1U << i))
            continue;
        int rc = exclusive ? hold_exclusive(f, i) : hold_shared(f, i);
        if (rc == SQLITE_OK)
            continue;
        while (exclusive && --i >= LOCK_PERMANENT_COUNT)
            if (mask & 1U << i)
                relax(f, i);
        return rc;
    }
    return SQLITE_OK;
}

void db_shared_unlock(struct db_files *f, uint16_t mask, bool exclusive)
{
    for (int i = LOCK_PERMANENT_COUNT; i < DB_SHM_LOCKS; i++) {
        if (!(mask & 1U << i))
            continue;
        if (exclusive)
            relax(f, i);
        else if (i == LOCK_LAST || i == LOCK_RECOVER)
            os_unlock(f, i);
    }
}

int db_shared_map(struct db_files *f, int region, int bytes, bool extend, void volatile **out)
{
    sqlite3_file *os = main_of(f);
    return os->pMethods->xShmMap(os, region, bytes, extend, out);
}

/* ---- open and close -------------------------------------------------------------------------- */

/* A process that has read the file keeps a SHARED lock. Waits a limited time until it is
 * released. */
static int main_lock_whole(struct db_files *f)
{
    sqlite3_file *os = main_of(f);
    int rc = SQLITE_BUSY;

    for (int i = 0; i < TRIES && rc == SQLITE_BUSY; i++) {
        if (i)
            (void)f->shared.vfs->xSleep(f->shared.vfs, TRY_AGAIN_US);
        rc = os->pMethods->xLock(os, SQLITE_LOCK_SHARED);
        if (rc == SQLITE_OK)
            rc = os->pMethods->xLock(os, SQLITE_LOCK_EXCLUSIVE);
        if (rc != SQLITE_OK)
            (void)os->pMethods->xUnlock(os, SQLITE_LOCK_NONE);
    }
    return rc;
}

static int sidecar_remove(struct db_files *f, const char *suffix)
{
    char path[DB_PATH_MAX + 8];

    (void)snprintf(path, sizeof(path), "%s%s", f->path, suffix);
    int rc = env_file_remove(f->env, path);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

static int index_hold(struct db_files *f)
{
    sqlite3_file *os = main_of(f);
    void volatile *region;
    int rc = os->pMethods->xShmMap(os, 0, SHM_REGION_BYTES, 1, &region);

    for (int i = 0; rc == SQLITE_OK && i < LOCK_PERMANENT_COUNT; i++) {
        rc = os_lock(f, i, SQLITE_SHM_LOCK | SQLITE_SHM_EXCLUSIVE);
        if (rc == SQLITE_OK)
            f->shared.held[i] = DB_HELD_EXCLUSIVE;
    }
    return rc;
}

int db_shared_open(struct db_files *f, bool create, struct err_text *why)
{
    char wal[DB_PATH_MAX + 8];

    f->shared.vfs = sqlite3_vfs_find("unix");
    (void)snprintf(wal, sizeof(wal), "%s-wal", f->path);
    f->shared.name = sqlite3_create_filename(f->path, "", wal, 0, NULL);
    if (!f->shared.vfs || !f->shared.name)
        return err_set(why, ERR_NOMEM, "%s: cannot be opened", f->path);
    int rc = create ? 0 : env_file_protect(f->env, f->path, false);
    if (rc == 0)
        rc = db_shared_file_open(f, &f->stores[DB_SLOT_MAIN], create);
    if (rc == 0)
        rc = env_file_protect(f->env, f->path, true);
    if (rc)
        return err_set(why, rc, "%s: cannot be opened: %s", f->path, err_text_of(rc));
    int sqlite_rc = main_lock_whole(f);
    if (sqlite_rc == SQLITE_BUSY)
        return err_set(why, ERR_BUSY, "%s is open in another process, which must end first",
                       f->path);
    rc = error_of(sqlite_rc);
    if (rc == 0) /* no process has the file open, so no reader uses these files */
        rc = sidecar_remove(f, "-wal");
    if (rc == 0)
        rc = sidecar_remove(f, "-shm");
    if (rc == 0)
        rc = error_of(index_hold(f));
    if (rc == 0)
        rc = error_of(main_of(f)->pMethods->xUnlock(main_of(f), SQLITE_LOCK_SHARED));
    return rc ? err_set(why, rc, "%s: cannot be held against other processes: %s", f->path,
                        err_text_of(rc))
              : 0;
}

/* A process that still reads keeps its descriptors. It finds a truncated WAL, so its reads fail,
 * and it copies nothing into the main file when it closes. */
void db_shared_close(struct db_files *f)
{
    struct db_backing *wal = &f->stores[DB_SLOT_WAL];
    sqlite3_file *os = main_of(f);

    if (os) {
        if (wal->os) {
            (void)wal->os->pMethods->xTruncate(wal->os, 0);
            db_shared_file_close(wal);
            (void)!sidecar_remove(f, "-wal");
        }
        (void)os->pMethods->xShmUnmap(os, 1);
        db_shared_file_close(&f->stores[DB_SLOT_MAIN]);
    }
    for (int i = 0; i < DB_SHM_REGIONS_MAX; i++)
        f->shm[i] = NULL;
    sqlite3_free_filename(f->shared.name);
    f->shared.name = NULL;
}
