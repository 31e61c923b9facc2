/* db_shm.c — WAL index, and locks between the connections of this process
 * (sqlite.org/lockingv3.html).
 *
 * The locks of the WAL index exclude nobody. The writer and the readers of a replicated file have
 * separate indexes, and their lock requests only tell db_wal.c when a transaction begins and
 * ends. Any other file has a single connection. */
#include "db_int.h"

static struct db_file *self(sqlite3_file *f)
{
    return (struct db_file *)(void *)f;
}

int db_shm_region_create(struct db_files *s, uint32_t region)
{
    if (region >= DB_SHM_REGIONS_MAX)
        return ERR_NOMEM;
    if (db_shm_region(s, region)) /* only one lane creates regions */
        return 0;
    if (region >= DB_SHM_REGIONS_FIRST && !s->more_shm) {
        s->more_shm = mem_zalloc(DB_SHM_REGIONS_MAX * sizeof(uint8_t *));
        if (!s->more_shm)
            return ERR_NOMEM;
    }
    uint8_t *created = mem_zalloc(WAL_REGION_BYTES);
    if (region < DB_SHM_REGIONS_FIRST)
        s->shm[region] = created;
    else
        s->more_shm[region] = created;
    return created ? 0 : ERR_NOMEM;
}

int db_shm_map(sqlite3_file *f, int region, int bytes, int extend, void volatile **out)
{
    struct db_files *s = self(f)->files;

    (void)extend;
    ASSERT(s);
    ASSERT(region >= 0);
    ASSERT(bytes == WAL_REGION_BYTES);
    *out = self(f)->writes ? NULL : s->wal.readers;
    if (*out)
        return SQLITE_OK;
    const int rc = db_shm_region_create(s, (uint32_t)region);
    if (rc) {
        (void)db_context_failed(rc);
        return SQLITE_IOERR_SHMMAP;
    }
    *out = db_shm_region(s, (size_t)region);
    return SQLITE_OK;
}

int db_shm_lock(sqlite3_file *file, int offset, int n, int flags)
{
    struct db_file *f = self(file);

    ASSERT(offset >= 0);
    ASSERT(n >= 1);
    ASSERT(offset + n <= DB_SHM_LOCKS);
    if (!db_files_are_replicated(f->files))
        return SQLITE_OK;
    if (!f->writes)
        db_exec_context()->lock_env = f->files->env;
    int rc = f->writes ? db_wal_writer_lock(f->files, offset, n, flags)
                       : db_wal_reader_lock(f, offset, flags);
    if (rc == 0 || rc == ERR_BUSY)
        return rc ? SQLITE_BUSY : SQLITE_OK;
    (void)db_context_failed(rc);
    return SQLITE_IOERR_SHMLOCK;
}

void db_shm_barrier(sqlite3_file *file)
{
    (void)file;
    db_memory_barrier();
}

int db_shm_unmap(sqlite3_file *file, int delete_flag)
{
    (void)delete_flag; /* the WAL index exists until the database is closed */
    db_pin_end(&self(file)->pin);
    return SQLITE_OK;
}

void db_shm_free(struct db_files *s)
{
    for (size_t i = 0; i < (s->more_shm ? DB_SHM_REGIONS_MAX : DB_SHM_REGIONS_FIRST); i++)
        mem_free(db_shm_region(s, i));
    memset(s->shm, 0, sizeof(s->shm));
    mem_free(s->more_shm);
    s->more_shm = NULL;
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
