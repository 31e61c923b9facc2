/* db_temp.c — SQLite's temporary files: sorts, temporary b-trees, statement journals. A small file
 * is in memory; a larger one is moved to the data directory. SQLite closes the file when the
 * statement ends, and it is removed then. A lack of disk space is an error of the statement.
 *
 * A file on disk has checksums in memory. Without them, a flipped bit in a sort or in the copy that
 * VACUUM makes would be replicated as part of a valid page. */
#include "db_int.h"
#include <rq/db/space.h>
#include <rq/env_room.h>
#include <rq/util/crc.h>

/* Bytes written between two checks of the free disk space. */
enum { ROOM_EVERY_BYTES = 16 * 1024 * 1024 };

static void path_of(const struct db_temp *t, enum db_temp_kind kind, uint32_t number, char *out,
                    size_t cap)
{
    (void)snprintf(out, cap, "%s/" DB_TEMP_PREFIX "%s%u", t->dir,
                   kind == DB_TEMP_SPILL ? "spill-" : "", number);
}

static void remove_leftover(void *ctx, const char *name)
{
    const struct db_temp *t = ctx;
    char path[DB_PATH_MAX + 64];

    if (strncmp(name, DB_TEMP_PREFIX, strlen(DB_TEMP_PREFIX)) != 0)
        return;
    (void)snprintf(path, sizeof(path), "%s/%s", t->dir, name);
    if (env_file_remove(t->env, path) != 0)
        env_warn(t->env, "store", "cannot remove the temporary file %s", path);
}

int db_temp_init(struct db_temp *t, struct env *e, const char *dir)
{
    t->env = e;
    t->memory_bytes = LIMIT_TEMP_MEMORY_BYTES;
    if (!dir)
        return 0;
    int len = snprintf(t->dir, sizeof(t->dir), "%s", dir);
    return len < (int)sizeof(t->dir) ? 0 : ERR_INVALID;
}

void db_temp_remove_leftovers(struct db_temp *t)
{
    /* Files of a process that crashed. If the directory does not exist, there are none, and new
     * files stay in memory. */
    (void)!env_dir_list(t->env, t->dir, remove_leftover, t);
}

/* ---- the share of the database --------------------------------------------------------------- */

enum { OWN_FILES = 2 }; /* each open database has descriptors for them (descriptors.c) */
enum { SHARE_CHECK_BYTES = 256 * 1024 };

uint64_t db_temp_working_bytes(const struct db_temp *t)
{
    const uint64_t bytes =
        t->space ? atomic_load_explicit(&t->space->working_bytes, memory_order_relaxed) : 0;

    return bytes ? bytes : UINT64_MAX;
}

int db_temp_working_exceeded(const struct db_temp *t, const char *use, const char *advice)
{
    struct db_exec_context *now = db_exec_context();

    now->sql_error = now->space_error.text;
    return err_set(&now->space_error, ERR_SQL, "%sits size limit allows %llu MB for %s: %s",
                   t->space->label, (unsigned long long)(db_temp_working_bytes(t) >> 20), use,
                   advice);
}

/* Fails the statement with ERR_SQL. ERR_NOSPC would make the writers of all databases wait for
 * snapshots. */
static int share_exceeded(const struct db_temp *t, const char *resource)
{
    struct db_exec_context *now = db_exec_context();

    now->sql_error = now->space_error.text;
    return err_set(
        &now->space_error, ERR_SQL,
        "%ssorts and temporary tables have taken the database's share of %s: use smaller "
        "or fewer ones",
        t->space->label, resource);
}

/* Returns true if the temporary files of this database may have own_bytes. As in
 * catalog_share_allows, a database leaves a third of its own use free; here that is counted above
 * the disk reserve. A large use also leaves a second reserve, so that many databases together do
 * not make the node refuse writes. A small use is always allowed, because a DELETE may need it on a
 * full disk. */
static bool disk_share_allows(const struct db_temp *t, uint64_t own_bytes)
{
    struct disk_room room;

    if (disk_room_measure(t->env, t->dir, &room) != 0)
        return true;
    const uint64_t reserve = room.reserve_bytes;
    if (own_bytes <= reserve / 8)
        return true;
    const uint64_t second_reserve = own_bytes < reserve ? own_bytes : reserve;
    return room.free_bytes >= reserve + second_reserve + own_bytes / 3;
}

/* Reduces to `size` what the file counts against the working space. */
static void bytes_release(struct db_temp_file *f, uint64_t size)
{
    if (size >= f->counted_bytes)
        return;
    const uint64_t before = atomic_fetch_sub(&f->temp->space->temp_bytes, f->counted_bytes - size);
    ASSERT(before >= f->counted_bytes);
    f->counted_bytes = size;
}

/* Call it before a file on disk grows to this size. */
static int bytes_take(struct db_temp_file *f, uint64_t size)
{
    const struct db_temp *t = f->temp;
    int rc = 0;

    if (!t->space || size <= f->counted_bytes)
        return 0;
    const uint64_t more = size - f->counted_bytes;
    const uint64_t own = atomic_fetch_add(&t->space->temp_bytes, more) + more;
    const bool check_is_due = own % SHARE_CHECK_BYTES < more; /* it has passed a multiple of that */
    f->counted_bytes = size;
    if (own > db_temp_working_bytes(t))
        rc = db_temp_working_exceeded(t, "sorts and temporary tables", "use smaller or fewer ones");
    else if (check_is_due && atomic_load(&t->space->has_neighbors) && !disk_share_allows(t, own))
        rc = share_exceeded(t, "the free disk space");
    if (rc)
        bytes_release(f, size - more);
    return rc;
}

/* Counts one more open file, also if it returns an error. Files beyond OWN_FILES come from a pool of the
 * node; beside other databases, one database gets three quarters of what the others have left. */
static int descriptor_take(struct db_temp *t)
{
    const int count = (int)atomic_fetch_add(&t->file_count, 1) + 1;

    if (t->space && count > OWN_FILES) {
        const int left = LIMIT_TEMP_FILES - (atomic_fetch_add(t->space->pooled_files, 1) + 1);
        if (atomic_load(&t->space->has_neighbors) && count - OWN_FILES > 3 * left)
            return share_exceeded(t, "the node's temporary files");
    }
    return count <= LIMIT_TEMP_FILES ? 0 : ERR_NOMEM;
}

static void descriptor_release(struct db_temp *t)
{
    ASSERT(atomic_load(&t->file_count) > 0);
    if (atomic_fetch_sub(&t->file_count, 1) > OWN_FILES && t->space)
        atomic_fetch_sub(t->space->pooled_files, 1);
}

/* ---- checksums ------------------------------------------------------------------------------- */

enum { BLOCK_BYTES = DB_PAGE_BYTES };

/* Without its usual inversions the CRC of zeros is 0, like the sum of a block that was never
 * written. Bytes after the end of the file count as zeros. */
static uint32_t block_sum(const uint8_t *block)
{
    return ~crc32c(UINT32_MAX, block, BLOCK_BYTES);
}

/* The database is intact after damage here, so only the request fails. */
static int block_read(struct db_temp_file *f, size_t number, uint8_t block[BLOCK_BYTES])
{
    const uint64_t offset = (uint64_t)number * BLOCK_BYTES;
    size_t got = 0;

    ASSERT(f->store.file);
    int rc =
        offset < f->store.size ? db_backing_read(&f->store, block, BLOCK_BYTES, offset, &got) : 0;
    memset(block + got, 0, BLOCK_BYTES - got);
    if (rc || block_sum(block) == (number < f->sum_count ? f->sums[number] : 0))
        return rc;
    if (db_exec_context()->machine_rc) /* a failed write has left other bytes */
        return db_exec_context()->machine_rc;
    env_error(f->temp->env, "store", "a temporary file in %s is damaged: check the disk",
              f->temp->dir);
    db_exec_context()->sql_error = "a temporary file was damaged on the disk of the node";
    return ERR_SQL;
}

/* Call it before the bytes are written. */
static int sums_update(struct db_temp_file *f, const uint8_t *src, size_t len, uint64_t offset)
{
    const size_t count = (size_t)((offset + len) / BLOCK_BYTES) + 1;
    uint8_t block[BLOCK_BYTES];

    if (count > f->sum_count) {
        uint32_t *grown = mem_realloc(f->sums, mem_array_bytes(2 * count, sizeof(*grown)));
        if (!grown)
            return ERR_NOMEM;
        memset(grown + f->sum_count, 0, (2 * count - f->sum_count) * sizeof(*grown));
        f->sums = grown;
        f->sum_count = 2 * count;
    }
    for (size_t done = 0, part; done < len; done += part) {
        const size_t number = (offset + done) / BLOCK_BYTES, at = (offset + done) % BLOCK_BYTES;
        part = len - done < BLOCK_BYTES - at ? len - done : BLOCK_BYTES - at;
        int rc = part < BLOCK_BYTES ? block_read(f, number, block) : 0;
        if (rc)
            return rc;
        memcpy(block + at, src + done, part);
        ASSERT(number < f->sum_count);
        f->sums[number] = block_sum(block);
    }
    return 0;
}

/* ---- one file -------------------------------------------------------------------------------- */

void db_temp_remove(struct db_temp *t, enum db_temp_kind kind, uint32_t number,
                    struct env_file *file)
{
    char path[DB_PATH_MAX + 64];

    env_file_close(file);
    path_of(t, kind, number, path, sizeof(path));
    if (env_file_remove(t->env, path) != 0)
        env_warn(t->env, "store", "cannot remove the temporary file %s", path);
}

void db_temp_close(struct db_temp_file *f)
{
    if (f->store.file) {
        db_temp_remove(f->temp, DB_TEMP_OF_SQLITE, f->number, f->store.file);
        descriptor_release(f->temp);
    }
    f->store.file = NULL;
    bytes_release(f, 0);
    mem_free(f->sums);
    db_backing_drop(&f->store);
}

static int content_copy(struct db_temp_file *f, struct db_backing *to)
{
    struct db_backing *from = &f->store;
    uint8_t *chunk = mem_alloc(STORE_CHUNK_BYTES);
    int rc = chunk ? 0 : ERR_NOMEM;

    for (uint64_t at = 0; rc == 0 && at < from->size; at += STORE_CHUNK_BYTES) {
        size_t got;
        rc = db_backing_read(from, chunk, STORE_CHUNK_BYTES, at, &got);
        memset(chunk + got, 0, STORE_CHUNK_BYTES - got);
        if (rc == 0)
            rc = sums_update(f, chunk, STORE_CHUNK_BYTES, at);
        if (rc == 0)
            rc = db_backing_write(to, chunk, got, at);
    }
    mem_free(chunk);
    return rc;
}

int db_temp_create(struct db_temp *t, enum db_temp_kind kind, uint32_t *number,
                   struct env_file **out)
{
    char path[DB_PATH_MAX + 64];

    *number = atomic_fetch_add(&t->serial, 1);
    path_of(t, kind, *number, path, sizeof(path));
    const unsigned flags = ENV_FILE_CREATE | (kind == DB_TEMP_SPILL ? ENV_FILE_SCRATCH : 0);
    const int rc = env_file_open(t->env, path, flags, out);
    return rc == 0 || rc == ERR_IO || rc == ERR_NOMEM ? rc : ERR_NOSPC;
}

/* Moves the content from memory to a new file. After an error it is still in memory. */
static int to_disk(struct db_temp_file *f)
{
    struct db_temp *t = f->temp;
    struct db_backing disk = {.exists = true};

    int rc = descriptor_take(t);
    rc = rc ? rc : db_temp_create(t, DB_TEMP_OF_SQLITE, &f->number, &disk.file);
    rc = rc ? rc : content_copy(f, &disk);
    if (rc) {
        if (disk.file)
            db_temp_remove(t, DB_TEMP_OF_SQLITE, f->number, disk.file);
        descriptor_release(t);
        return rc;
    }
    ASSERT(disk.size == f->store.size);
    db_backing_drop(&f->store);
    f->store = disk;
    return 0;
}

int db_temp_space_check(const struct db_temp *t, unsigned reserves)
{
    struct disk_room room;

    if (disk_room_measure(t->env, t->dir, &room) != 0)
        return 0; /* the free space is unknown; the write itself reports an error */
    return room.free_bytes < reserves * room.reserve_bytes ? ERR_NOSPC : 0;
}

static int space_check(struct db_temp_file *f, size_t len)
{
    f->unchecked_bytes += len;
    if (f->unchecked_bytes < ROOM_EVERY_BYTES)
        return 0;
    f->unchecked_bytes = 0;
    return db_temp_space_check(f->temp, 1);
}

int db_temp_write(struct db_temp_file *f, const void *src, size_t len, uint64_t offset)
{
    const bool on_disk = f->store.file || (f->temp && offset + len > f->temp->memory_bytes);
    int rc = on_disk ? bytes_take(f, offset + len) : 0;

    if (rc == 0 && on_disk && !f->store.file)
        rc = to_disk(f);
    if (rc == 0 && f->store.file)
        rc = space_check(f, len);
    if (rc == 0 && f->store.file)
        rc = sums_update(f, src, len, offset);
    return rc ? rc : db_backing_write(&f->store, src, len, offset);
}

int db_temp_read(struct db_temp_file *f, void *dst, size_t len, uint64_t offset, size_t *got)
{
    const uint64_t left = offset < f->store.size ? f->store.size - offset : 0;
    uint8_t block[BLOCK_BYTES];
    int rc = 0;

    if (!f->store.file)
        return db_backing_read(&f->store, dst, len, offset, got);
    ASSERT(f->store.size <= (uint64_t)f->sum_count * BLOCK_BYTES);
    *got = left < len ? (size_t)left : len;
    for (size_t done = 0, part; rc == 0 && done < *got; done += part) {
        const size_t at = (offset + done) % BLOCK_BYTES;
        part = *got - done < BLOCK_BYTES - at ? *got - done : BLOCK_BYTES - at;
        rc = block_read(f, (offset + done) / BLOCK_BYTES, block);
        memcpy((uint8_t *)dst + done, block + at, part);
    }
    return rc;
}

int db_temp_truncate(struct db_temp_file *f, uint64_t size)
{
    static const uint8_t zeros[BLOCK_BYTES];
    int rc = f->store.file ? sums_update(f, zeros, BLOCK_BYTES - size % BLOCK_BYTES, size) : 0;

    for (size_t i = size / BLOCK_BYTES + 1; rc == 0 && i < f->sum_count; i++)
        f->sums[i] = 0;
    rc = rc ? rc : db_backing_truncate(&f->store, size);
    bytes_release(f, f->store.size);
    return rc;
}
