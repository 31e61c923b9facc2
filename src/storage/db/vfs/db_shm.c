/* db_shm.c — WAL index, and locks between the connections of this process.
 * Implements the state machines of sqlite.org/lockingv3.html and wal.html §2.3.1 in memory.
 * For a file that other processes can read, db_shared.c adds the mapping and the file locks.
 *
 * The writer's connection has a first region of its own (db_wal.c), and needs no lock: there is no
 * other writer, and its WAL restarts only between its transactions. No other connection gets the
 * write lock. With it, a reader that finds a header half written would rebuild the index from the
 * WAL, including unpublished frames; without it, the reader tries again. */
#include "db_int.h"

enum { LOCK_READ_WAL = DB_SHM_LOCK_READ + 1 };

static struct db_file *self(sqlite3_file *f)
{
    return (struct db_file *)(void *)f;
}

int db_shm_region_create(struct db_files *s, uint32_t region)
{
    int rc = 0;

    if (region >= DB_SHM_REGIONS_MAX)
        return s->shared.on ? ERR_NOSPC : ERR_NOMEM;
    sqlite3_mutex_enter(s->mutex);
    if (!s->shm[region] && s->shared.on)
        rc = db_shared_map(s, region);
    else if (!s->shm[region] && !(s->shm[region] = mem_zalloc(DB_SHM_REGION_BYTES)))
        rc = ERR_NOMEM;
    sqlite3_mutex_leave(s->mutex);
    return rc;
}

int db_shm_map(sqlite3_file *f, int region, int bytes, int extend, void volatile **out)
{
    struct db_files *s = self(f)->files;

    (void)extend;
    ASSERT(s);
    ASSERT(region >= 0);
    ASSERT(bytes == DB_SHM_REGION_BYTES);
    bool tip = region == 0 && self(f)->writes;
    int rc = tip ? 0 : db_shm_region_create(s, (uint32_t)region);
    *out = rc ? NULL : tip ? s->wal.tip : s->shm[region];
    if (rc == 0)
        return SQLITE_OK;
    (void)db_context_failed(rc);
    return SQLITE_IOERR_SHMMAP;
}

/* Rules for the eight locks: one exclusive handle, or any number of shared handles. A handle counts
 * itself once. */
static void shm_check(const struct db_files *s)
{
    ASSERT(!s->wal.tip || !s->shm_exclusive[DB_SHM_LOCK_WRITE]);
    for (int i = 0; i < DB_SHM_LOCKS; i++) {
        const struct db_file *alone = s->shm_exclusive[i];
        uint16_t bit = (uint16_t)(1U << i);
        ASSERT(!alone || (alone->shm_exclusive_mask & bit));
        ASSERT(!alone || s->shm_shared[i] == ((alone->shm_shared_mask & bit) != 0));
    }
}

static int shm_unlock(struct db_file *f, uint16_t mask, int flags)
{
    struct db_files *s = f->files;

    ASSERT(!f->writes || (f->shm_shared_mask | f->shm_exclusive_mask) == 0);
    for (int i = 0; i < DB_SHM_LOCKS; i++) {
        uint16_t bit = (uint16_t)(1U << i);
        if (!(mask & bit))
            continue;
        if ((flags & SQLITE_SHM_SHARED) && (f->shm_shared_mask & bit)) {
            ASSERT(s->shm_shared[i] > 0);
            s->shm_shared[i]--;
            f->shm_shared_mask = (uint16_t)(f->shm_shared_mask & ~bit);
            if (s->shared.on && s->shm_shared[i] == 0)
                db_shared_unlock(s, bit);
        }
        if ((flags & SQLITE_SHM_EXCLUSIVE) && s->shm_exclusive[i] == f) {
            s->shm_exclusive[i] = NULL;
            f->shm_exclusive_mask = (uint16_t)(f->shm_exclusive_mask & ~bit);
            if (s->shared.on)
                db_shared_unlock(s, bit);
        }
    }
    return SQLITE_OK;
}

static int shm_lock_shared(struct db_file *f, uint16_t mask)
{
    struct db_files *s = f->files;

    for (int i = 0; i < DB_SHM_LOCKS; i++)
        if ((mask & (1U << i)) && s->shm_exclusive[i] && s->shm_exclusive[i] != f)
            return SQLITE_BUSY;
    int rc = s->shared.on ? db_shared_lock(s, mask, false) : SQLITE_OK;
    for (int i = 0; rc == SQLITE_OK && i < DB_SHM_LOCKS; i++) {
        uint16_t bit = (uint16_t)(1U << i);
        if ((mask & bit) && !(f->shm_shared_mask & bit)) {
            s->shm_shared[i]++;
            f->shm_shared_mask |= bit;
        }
    }
    return rc;
}

static int shm_lock_exclusive(struct db_file *f, uint16_t mask)
{
    struct db_files *s = f->files;

    for (int i = 0; i < DB_SHM_LOCKS; i++) {
        if (!(mask & (1U << i)))
            continue;
        uint32_t own = ((uint32_t)f->shm_shared_mask >> i) & 1U;
        if ((s->shm_exclusive[i] && s->shm_exclusive[i] != f) || s->shm_shared[i] > own)
            return SQLITE_BUSY;
    }
    int rc = s->shared.on ? db_shared_lock(s, mask, true) : SQLITE_OK;
    for (int i = 0; rc == SQLITE_OK && i < DB_SHM_LOCKS; i++) {
        if (mask & (1U << i)) {
            s->shm_exclusive[i] = f;
            f->shm_exclusive_mask |= (uint16_t)(1U << i);
        }
    }
    return rc;
}

static int unless_damaged(int rc, int sqlite_rc)
{
    if (rc == 0)
        return sqlite_rc;
    (void)db_context_failed(rc);
    return SQLITE_IOERR_SHMLOCK;
}

int db_shm_lock(sqlite3_file *file, int offset, int n, int flags)
{
    struct db_file *f = self(file);
    uint16_t mask = (uint16_t)(((1U << (offset + n)) - 1U) & ~((1U << offset) - 1U));
    int rc;

    ASSERT(offset >= 0);
    ASSERT(n >= 1);
    ASSERT(offset + n <= DB_SHM_LOCKS);
    /* So a request that fails releases no lock that another connection has. */
    ASSERT(n == 1 || !(flags & SQLITE_SHM_SHARED));
    if (f->writes)
        return unless_damaged(db_wal_writer_lock(f->files, offset, n, flags), SQLITE_OK);
    db_exec_context()->lock_env = f->files->env;
    if (offset == DB_SHM_LOCK_WRITE && f->files->wal.tip && (flags & SQLITE_SHM_LOCK))
        return unless_damaged(db_wal_header_check(f->files), SQLITE_BUSY);
    sqlite3_mutex_enter(f->files->mutex);
    if (flags & SQLITE_SHM_UNLOCK)
        rc = shm_unlock(f, mask, flags);
    else if (flags & SQLITE_SHM_SHARED)
        rc = shm_lock_shared(f, mask);
    else
        rc = shm_lock_exclusive(f, mask);
    if (rc == SQLITE_OK && f->files->wal.tip)
        db_wal_reader_lock(f, offset, flags);
    shm_check(f->files);
    sqlite3_mutex_leave(f->files->mutex);
    return rc;
}

bool db_shm_exclude_readers(struct db_file *f)
{
    const int flags = SQLITE_SHM_LOCK | SQLITE_SHM_EXCLUSIVE;

    ASSERT(!f->writes);
    ASSERT(f->shm_shared_mask == 0);
    return db_shm_lock(&f->base, DB_SHM_LOCK_CHECKPOINT, 1, flags) == SQLITE_OK &&
           db_shm_lock(&f->base, LOCK_READ_WAL, DB_SHM_LOCKS - LOCK_READ_WAL, flags) == SQLITE_OK;
}

void db_shm_barrier(sqlite3_file *file)
{
    (void)file;
    db_memory_barrier();
}

int db_shm_unmap(sqlite3_file *file, int delete_flag)
{
    struct db_file *f = self(file);

    (void)delete_flag; /* the WAL index exists until the database is closed */
    sqlite3_mutex_enter(f->files->mutex);
    (void)shm_unlock(f, 0xFF, SQLITE_SHM_SHARED | SQLITE_SHM_EXCLUSIVE);
    ASSERT(f->shm_shared_mask == 0);
    ASSERT(f->shm_exclusive_mask == 0);
    sqlite3_mutex_leave(f->files->mutex);
    return SQLITE_OK;
}

void db_shm_free(struct db_files *s)
{
    ASSERT(!s->shared.on); /* its regions are mapped, not allocated */
    for (int i = 0; i < DB_SHM_REGIONS_MAX; i++) {
        mem_free(s->shm[i]);
        s->shm[i] = NULL;
    }
}

/* ---- the five lock levels of the main file --------------------------------------------------- */

static int lock_up(struct db_file *f, int level)
{
    struct db_files *s = f->files;

    ASSERT((level == SQLITE_LOCK_SHARED) == (f->lock == SQLITE_LOCK_NONE));
    ASSERT(f->store == &s->stores[DB_SLOT_MAIN]);
    if (level == SQLITE_LOCK_SHARED) {
        if ((s->pending && s->pending != f) || (s->exclusive && s->exclusive != f))
            return SQLITE_BUSY;
        s->shared_count++;
        return SQLITE_OK;
    }
    if (level == SQLITE_LOCK_RESERVED) {
        if (s->reserved && s->reserved != f)
            return SQLITE_BUSY;
        s->reserved = f;
        return SQLITE_OK;
    }
    if ((s->pending && s->pending != f) || (s->reserved && s->reserved != f))
        return SQLITE_BUSY;
    s->pending = f;
    if (s->shared_count > 1)
        return SQLITE_BUSY; /* PENDING stays: no new readers */
    s->exclusive = f;
    return SQLITE_OK;
}

int db_lock(sqlite3_file *file, int level)
{
    struct db_file *f = self(file);
    int rc = SQLITE_OK;

    if (!f->files || f->lock >= level)
        return SQLITE_OK;
    db_exec_context()->lock_env = f->files->env;
    sqlite3_mutex_enter(f->files->mutex);
    rc = lock_up(f, level);
    if (rc == SQLITE_OK)
        f->lock = level;
    ASSERT(!f->files->exclusive || f->files->shared_count == 1);
    ASSERT(!f->files->exclusive || f->files->pending == f->files->exclusive);
    sqlite3_mutex_leave(f->files->mutex);
    return rc;
}

int db_unlock(sqlite3_file *file, int level)
{
    struct db_file *f = self(file);
    struct db_files *s = f->files;

    if (!s || f->lock <= level)
        return SQLITE_OK;
    ASSERT(level <= SQLITE_LOCK_SHARED);
    sqlite3_mutex_enter(s->mutex);
    if (s->exclusive == f)
        s->exclusive = NULL;
    if (s->pending == f)
        s->pending = NULL;
    if (s->reserved == f)
        s->reserved = NULL;
    ASSERT(s->shared_count > 0); /* at least the lock of this handle */
    if (level == SQLITE_LOCK_NONE && f->lock >= SQLITE_LOCK_SHARED)
        s->shared_count--;
    f->lock = level;
    sqlite3_mutex_leave(s->mutex);
    return SQLITE_OK;
}

int db_check_reserved(sqlite3_file *file, int *out)
{
    struct db_file *f = self(file);

    *out = 0;
    if (!f->files)
        return SQLITE_OK;
    sqlite3_mutex_enter(f->files->mutex);
    *out = f->files->reserved != NULL;
    sqlite3_mutex_leave(f->files->mutex);
    return SQLITE_OK;
}
