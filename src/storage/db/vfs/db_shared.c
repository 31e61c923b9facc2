/* db_shared.c — files of a live database that other processes can read with SQLite while this
 * process has it open. The WAL index is the mapped -shm file, and the locks are on the bytes that
 * SQLite's unix VFS uses. From open to close this process holds these locks
 * (https://sqlite.org/walformat.html §2.3):
 *
 *   main file   SHARED          no other process can be the last to close the file, or leave WAL
 *                               mode
 *   120 WRITE   exclusive       no other process can write,
 *   121 CKPT    exclusive       or run a checkpoint
 *   128         shared          the "dead-man switch" of SQLite's os_unix.c: a process that finds
 *                               it unlocked takes the WAL index for a leftover, and truncates it
 *
 * Only other processes read with the locks 123 … 127. This process takes them exclusively, for a
 * moment, before it writes to the main file or empties the WAL.
 *
 * The index lists each published block of the WAL (db_mirror.c) as a frame. No frame ever
 * counts as copied. This process only writes the index, so damage to it affects only the others.
 *
 * The file mode allows no process to write, except while this process opens the file. SQLite in
 * other processes therefore opens it read-only, and does not recover or checkpoint it after this
 * process has ended. Root can write nevertheless.
 *
 * The header of the WAL stays zero. Concurrent readers use the WAL index and never read
 * the header. After a crash, another process would use the header to recover the WAL, and would
 * copy pages into the main file that the snapshot does not contain. Without a header it finds an
 * empty WAL, and the database as of the last snapshot. If the crash interrupted the copy of a
 * snapshot into the main file, it can find a malformed database until this node starts again. */
#include "db_int.h"
#include <rq/db/mirror.h>
#include <rq/db/space.h>
#include <rq/sqlite_lock.h>

enum {
    /* In the WAL index. */
    LOCKS_AT = 120,
    DEAD_MAN_SWITCH_AT = LOCKS_AT + DB_SHM_LOCKS,
    LOCK_PERMANENT_COUNT = 2, /* locks 0 and 1 are held from open to close */
    TRIES = 50,
    TRY_AGAIN_MS = 100,
};

/* ---- the WAL index --------------------------------------------------------------------------- */

static struct wal_index_start *start_of(const struct db_files *f)
{
    return (struct wal_index_start *)(void *)f->shared.regions[0];
}

/* Locks other processes out of `count` read locks. Returns false if one of them is in use. */
static bool marks_lock(struct db_files *f, unsigned first, unsigned count)
{
    ASSERT(DB_SHM_LOCK_READ + first + count <= DB_SHM_LOCKS);
    return env_file_lock(f->shared.index, ENV_LOCKED_EXCLUSIVE, LOCKS_AT + DB_SHM_LOCK_READ + first,
                         count) == 0;
}

/* If the call fails, the locks stay until the next one. */
static void marks_unlock(struct db_files *f, unsigned first, unsigned count)
{
    (void)!env_file_lock(f->shared.index, ENV_UNLOCKED, LOCKS_AT + DB_SHM_LOCK_READ + first, count);
}

/* Maps the next region. The zeros allocate the disk space. Without them, a full disk would raise
 * SIGBUS. */
static int region_add(struct db_shared *s)
{
    static const uint8_t zeros[WAL_REGION_BYTES];
    const uint64_t offset = (uint64_t)s->region_count * WAL_REGION_BYTES;
    void *mapped = NULL;

    ASSERT(s->index);
    if (s->region_count == DB_SHM_REGIONS_MAX)
        return ERR_NOSPC;
    int rc = env_file_write(s->index, zeros, sizeof(zeros), offset);
    if (rc == 0)
        rc = env_file_map(s->index, offset, sizeof(zeros), &mapped);
    if (rc == 0)
        s->regions[s->region_count++] = mapped;
    return rc;
}

/* Each connection of SQLite holds the dead-man switch. One that finds it locked exclusively tries again. */
bool db_shared_is_visited(struct db_files *f)
{
    const int rc = env_file_lock(f->shared.index, ENV_LOCKED_EXCLUSIVE, DEAD_MAN_SWITCH_AT, 1);

    if (rc == 0) /* if this fails, the next call tries again */
        (void)!env_file_lock(f->shared.index, ENV_LOCKED_SHARED, DEAD_MAN_SWITCH_AT, 1);
    return rc == ERR_BUSY;
}

int db_shared_reserve(struct db_files *f, uint32_t block)
{
    int rc = 0;

    while (rc == 0 && wal_region_of(block) >= f->shared.region_count)
        rc = region_add(&f->shared);
    return rc;
}

void db_shared_add(struct db_files *f, uint32_t block, uint32_t number)
{
    const uint32_t region = wal_region_of(block);

    wal_segment_add(wal_segment_of(f->shared.regions[region], region), block, number);
}

void db_shared_publish(struct db_files *f, uint32_t last_block, struct db_position at)
{
    db_wal_header_write(f->shared.regions[0], last_block, at);
}

/* SQLite would rebuild an index with an invalid header, but does not get the write lock. */
void db_shared_withdraw(struct db_files *f)
{
    db_wal_header_invalidate(f->shared.regions[0]);
}

/* A reader with the first lock does not use the WAL. */
bool db_shared_exclude_readers(struct db_files *f)
{
    return marks_lock(f, 1, WAL_READ_MARKS - 1);
}

/* A process that may not write the index needs a read mark that is not after its state. */
static void marks_reset(struct db_files *f)
{
    for (int i = 1; i < WAL_READ_MARKS; i++)
        __atomic_store_n(&start_of(f)->read_mark[i], i == 1 ? 0 : UINT32_MAX, __ATOMIC_RELAXED);
}

void db_shared_admit_readers(struct db_files *f)
{
    marks_reset(f);
    marks_unlock(f, 1, WAL_READ_MARKS - 1);
}

/* It does what a checkpoint of SQLite does (walformat.html §3.2). */
bool db_shared_readers_see(struct db_files *f, uint32_t block)
{
    bool all_see = true;

    for (unsigned i = WAL_READ_MARKS; i-- > 0;) {
        uint32_t *mark = &start_of(f)->read_mark[i];
        if (i > 0 && __atomic_load_n(mark, __ATOMIC_RELAXED) >= block)
            continue;
        if (!marks_lock(f, i, 1)) {
            all_see = false;
            continue;
        }
        if (i > 0)
            __atomic_store_n(mark, block, __ATOMIC_RELAXED);
        marks_unlock(f, i, 1);
    }
    return all_see;
}

/* ---- open and close -------------------------------------------------------------------------- */

static int main_open(struct db_files *f, const struct db_source *source)
{
    struct db_backing *store = &f->stores[DB_SLOT_MAIN];
    int rc = 0;

    ASSERT(!store->exists);
    if (source && source->main_file && *source->main_file) {
        store->file = *source->main_file;
        *source->main_file = NULL;
    } else if (source) {
        rc = env_file_protect(f->env, f->path, false);
        rc = rc ? rc : env_file_open(f->env, f->path, 0, &store->file);
    } else {
        rc = env_file_open(f->env, f->path, ENV_FILE_CREATE, &store->file);
    }
    store->exists = rc == 0;
    return rc ? rc : env_file_protect(f->env, f->path, true);
}

/* SQLite locks this byte for a moment before it takes its SHARED lock. */
void db_shared_admit_no_more(struct db_files *f)
{
    struct env_file *file = f->stores[DB_SLOT_MAIN].file;

    for (int tries = 0;
         tries < TRIES && env_file_lock(file, ENV_LOCKED_EXCLUSIVE, MAIN_PENDING_AT, 1) == ERR_BUSY;
         tries++)
        (void)env_job_sleep(f->env, ENV_MS_NS, NULL);
}

/* A process that has read the file keeps a SHARED lock. Waits a limited time until it is
 * released. */
static int main_lock_exclusive(struct db_files *f)
{
    for (int tries = 1;; tries++) {
        int rc = sqlite_lock_exclude_others(f->stores[DB_SLOT_MAIN].file);
        if (rc != ERR_BUSY || tries == TRIES)
            return rc;
        (void)env_job_sleep(f->env, TRY_AGAIN_MS * ENV_MS_NS, NULL);
    }
}

static int main_lock_downgrade(struct db_files *f)
{
    struct env_file *file = f->stores[DB_SLOT_MAIN].file;

    ASSERT(f->shared.index);
    int rc = env_file_lock(file, ENV_LOCKED_SHARED, MAIN_SHARED_AT, MAIN_SHARED_BYTES);
    if (rc)
        return rc;
    return env_file_lock(file, ENV_UNLOCKED, MAIN_PENDING_AT, MAIN_SHARED_AT - MAIN_PENDING_AT);
}

int db_main_exclude_others(struct db *d, bool on)
{
    if (!d->files.shared.on)
        return 0;
    return on ? main_lock_exclusive(&d->files) : main_lock_downgrade(&d->files);
}

static int sidecar_remove(struct db_files *f, const char *suffix)
{
    char path[DB_PATH_MAX + 8];

    (void)snprintf(path, sizeof(path), "%s%s", f->path, suffix);
    int rc = env_file_remove(f->env, path);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

/* The new file is empty, and can be read by the processes that can read the main file. */
static int sidecar_create(struct db_files *f, const char *suffix, unsigned flags,
                          struct env_file **out)
{
    char path[DB_PATH_MAX + 8];

    ASSERT(!*out);
    int rc = sidecar_remove(f, suffix);
    (void)snprintf(path, sizeof(path), "%s%s", f->path, suffix);
    if (rc == 0)
        rc = env_file_open(f->env, path, flags | ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, out);
    return rc ? rc : env_file_copy_mode(f->env, path, f->path);
}

static int index_begin(struct db_files *f)
{
    int rc = env_file_lock(f->shared.index, ENV_LOCKED_SHARED, DEAD_MAN_SWITCH_AT, 1);

    if (rc == 0)
        rc = env_file_lock(f->shared.index, ENV_LOCKED_EXCLUSIVE, LOCKS_AT, LOCK_PERMANENT_COUNT);
    return rc ? rc : region_add(&f->shared);
}

/* On a full disk, the WAL index takes the space of the spare file. The spare file is renamed,
 * because another process could take the space that its removal frees. */
static int index_from_spare(struct db_files *f)
{
    char spare[DB_PATH_MAX + sizeof(DB_SPARE_NAME)], path[DB_PATH_MAX + 8];
    const char *slash = strrchr(f->path, '/');

    (void)snprintf(spare, sizeof(spare), "%.*s" DB_SPARE_NAME,
                   slash ? (int)(slash + 1 - f->path) : 0, f->path);
    (void)snprintf(path, sizeof(path), "%s-shm", f->path);
    int rc = env_file_rename(f->env, spare, path);
    if (rc)
        return rc == ERR_NOT_FOUND ? ERR_NOSPC : rc;
    env_file_close(f->shared.index);
    f->shared.index = NULL;
    rc = env_file_open(f->env, path, 0, &f->shared.index);
    if (rc == 0)
        rc = env_file_copy_mode(f->env, path, f->path);
    return rc ? rc : index_begin(f);
}

/* No other process has the main file open, so none uses the former files. */
static int sidecars_create(struct db_files *f)
{
    struct db_backing *wal = &f->stores[DB_SLOT_WAL];
    int rc = sidecar_create(f, "-wal", ENV_FILE_SCRATCH, &wal->file);

    wal->exists = wal->file != NULL;
    if (rc)
        return rc;
    rc = sidecar_create(f, "-shm", 0, &f->shared.index);
    rc = rc ? rc : index_begin(f);
    return rc == ERR_NOSPC ? index_from_spare(f) : rc;
}

int db_shared_open(struct db_files *f, const struct db_source *source, struct err_text *why)
{
    ASSERT(f->shared.on);
    ASSERT(f->live);
    ASSERT(f->on_disk);
    ASSERT(!f->shared.index);
    f->shared.regions = mem_zalloc(DB_SHM_REGIONS_MAX * sizeof(uint8_t *));
    int rc = f->shared.regions ? main_open(f, source) : ERR_NOMEM;
    if (rc)
        return err_set(why, rc, "%s: cannot be opened: %s", f->path, err_text_of(rc));
    rc = main_lock_exclusive(f);
    if (rc == ERR_BUSY)
        return err_set(why, rc, "%s is open in another process, which must end first", f->path);
    if (rc == 0)
        rc = sidecars_create(f);
    if (rc == 0)
        rc = main_lock_downgrade(f);
    if (rc)
        return err_set(why, rc, "%s: cannot be held against other processes: %s", f->path,
                       err_text_of(rc));
    marks_reset(f);
    return 0;
}

/* A process that still reads keeps its descriptors. It finds a truncated WAL and an index that
 * SQLite refuses, so it gets errors instead of an old state, and it copies nothing into the main file when it closes. The caller closes the main file. A file
 * that cannot be removed now is removed by sidecar_create. */
void db_shared_close(struct db_files *f)
{
    struct db_backing *wal = &f->stores[DB_SLOT_WAL];

    if (f->shared.region_count > 0)
        db_wal_header_retire(f->shared.regions[0]);
    if (wal->file) {
        (void)db_backing_truncate(wal, 0);
        db_backing_drop(wal);
        (void)sidecar_remove(f, "-wal");
    }
    if (f->shared.index)
        (void)sidecar_remove(f, "-shm");
    env_file_close(f->shared.index);
    mem_free(f->shared.regions);
    f->shared = (struct db_shared){.on = false};
    f->mirror.state = DB_MIRROR_CLOSED;
}
