/* db_temp.c — SQLite's temporary files: sorts, temporary b-trees, statement journals. A small file
 * is in memory; a larger one is moved to the data directory. SQLite closes the file when the
 * statement ends, and it is removed then. A lack of disk space is an error of the statement. */
#include "db_int.h"

/* Bytes written between two checks of the free disk space. */
enum { ROOM_EVERY_BYTES = 16 * 1024 * 1024 };

static void path_of(const struct db_temp *t, uint32_t number, char *out, size_t cap)
{
    (void)snprintf(out, cap, "%s/" DB_TEMP_PREFIX "%u", t->dir, number);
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
    if (len >= (int)sizeof(t->dir))
        return ERR_INVALID;
    /* Files of a process that crashed. If the directory does not exist, there are none, and new
     * files stay in memory. */
    (void)!env_dir_list(e, dir, remove_leftover, t);
    return 0;
}

/* ---- one file -------------------------------------------------------------------------------- */

static void file_remove(struct db_temp *t, uint32_t number, struct env_file *file)
{
    char path[DB_PATH_MAX + 64];

    env_file_close(file);
    path_of(t, number, path, sizeof(path));
    if (env_file_remove(t->env, path) != 0)
        env_warn(t->env, "store", "cannot remove the temporary file %s", path);
    atomic_fetch_sub(&t->file_count, 1);
}

void db_temp_close(struct db_temp_file *f)
{
    if (f->store.file)
        file_remove(f->temp, f->number, f->store.file);
    f->store.file = NULL;
    db_backing_drop(&f->store);
}

static int copy(struct db_backing *from, struct db_backing *to)
{
    uint8_t *chunk = mem_alloc(STORE_CHUNK_BYTES);
    int rc = chunk ? 0 : ERR_NOMEM;

    for (uint64_t at = 0; rc == 0 && at < from->size; at += STORE_CHUNK_BYTES) {
        size_t got;
        rc = db_backing_read(from, chunk, STORE_CHUNK_BYTES, at, &got);
        if (rc == 0)
            rc = db_backing_write(to, chunk, got, at);
    }
    mem_free(chunk);
    return rc;
}

/* Returns 0, or an error; the file is in memory then. */
static int to_disk(struct db_temp_file *f)
{
    struct db_temp *t = f->temp;
    struct db_backing disk = {.exists = true};
    char path[DB_PATH_MAX + 64];
    int rc = ERR_NOMEM;

    f->number = atomic_fetch_add(&t->serial, 1);
    path_of(t, f->number, path, sizeof(path));
    if (atomic_fetch_add(&t->file_count, 1) < LIMIT_TEMP_FILES)
        rc = env_file_open(t->env, path, ENV_FILE_CREATE, &disk.file);
    if (!disk.file) {
        atomic_fetch_sub(&t->file_count, 1);
        return rc == ERR_IO || rc == ERR_NOMEM ? rc : ERR_NOSPC;
    }
    rc = copy(&f->store, &disk);
    if (rc) {
        file_remove(t, f->number, disk.file);
        return rc;
    }
    db_backing_drop(&f->store);
    f->store = disk;
    return 0;
}

static int space_check(struct db_temp_file *f, size_t len)
{
    uint64_t free_bytes = 0, size = 0;

    f->unchecked_bytes += len;
    if (f->unchecked_bytes < ROOM_EVERY_BYTES)
        return 0;
    f->unchecked_bytes = 0;
    if (env_disk_free(f->temp->env, f->temp->dir, &free_bytes) ||
        env_disk_size(f->temp->env, f->temp->dir, &size))
        return 0; /* the free space is unknown; the write itself reports an error */
    return free_bytes < limit_disk_reserve(size) ? ERR_NOSPC : 0;
}

int db_temp_write(struct db_temp_file *f, const void *src, size_t len, uint64_t offset)
{
    int rc = 0;

    if (!f->store.file && f->temp && offset + len > f->temp->memory_bytes)
        rc = to_disk(f);
    if (rc == 0 && f->store.file)
        rc = space_check(f, len);
    return rc ? rc : db_backing_write(&f->store, src, len, offset);
}
