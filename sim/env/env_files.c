/* env_files.c — env_file_*, env_dir_* and env_lock_* on a simulated disk. Each function reports the
 * call (trace, crash point), runs the disk operation and reports the result. Handles are allocated
 * outside the pool. */
#include "env/env_files.h"
#include "env/sim_blocks.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>

struct sim_file {
    struct env_file base; /* also represents struct env_lock, which has the same first member */
    struct sim_inode *inode;
    struct list in_env;
    bool readonly, shared, is_lock, has_locked;
};

void env_files_init(struct sim_env *e, struct sim_disk *d)
{
    e->disk = d;
    list_init(&e->files);
}

static struct sim_env *env_of(struct env *e)
{
    return (struct sim_env *)(void *)e;
}

static struct sim_file *file_of(struct env_file *f)
{
    return (struct sim_file *)(void *)f;
}

static void report_call(struct sim_env *e, const char *kind, const char *text, uint64_t a,
                        uint64_t b)
{
    struct sim_call c = {kind, text, a, b, 0};
    e->call(e, &c, true);
}

static int report_result(struct sim_env *e, int rc, uint32_t crc)
{
    e->result(e, rc, crc);
    return rc;
}

static struct sim_file *file_new(struct sim_env *e, struct sim_inode *n)
{
    struct sim_file *f = sim_block_must_zalloc(sizeof(*f));
    f->base.env = &e->base;
    f->inode = n;
    list_push_back(&e->files, &f->in_env);
    return f;
}

static void file_free(struct sim_env *e, struct sim_file *f)
{
    list_remove(&f->in_env);
    if (f->is_lock)
        disk_unlock(e->disk, f->inode);
    else
        disk_close(e->disk, f->inode);
    sim_block_free(f, sizeof(*f));
}

void env_files_drop(struct sim_env *e)
{
    disk_listings_drop(e->disk);
    while (!list_empty(&e->files))
        file_free(e, LIST_ENTRY(e->files.next, struct sim_file, in_env));
}

/* env.h: a file may be open only once at a time, unless one use is shared and the other has no locks. */
static void check_open_once(const struct sim_env *e, const struct sim_inode *n, bool is_shared)
{
    for (const struct list *l = e->files.next; l != &e->files; l = l->next) {
        const struct sim_file *f = LIST_ENTRY(l, struct sim_file, in_env);
        ASSERT(f->inode != n || f->shared || (is_shared && !f->has_locked));
    }
}

int env_files_open(struct env *env, const char *path, unsigned flags, struct env_file **out)
{
    struct sim_env *e = env_of(env);
    struct sim_inode *n;

    report_call(e, "open", path, flags, 0);
    int rc = disk_open(e->disk, path, flags, &n);
    if (rc)
        return report_result(e, rc, 0);
    check_open_once(e, n, (flags & ENV_FILE_READONLY) && (flags & ENV_FILE_SHARED));
    struct sim_file *f = file_new(e, n);
    f->readonly = (flags & ENV_FILE_READONLY) != 0;
    f->shared = f->readonly && (flags & ENV_FILE_SHARED) != 0;
    *out = &f->base;
    return report_result(e, 0, 0);
}

void env_files_close(struct env_file *file)
{
    struct sim_env *e = env_of(file->env);
    struct sim_file *f = file_of(file);

    report_call(e, "close", NULL, f->inode->id, 0);
    file_free(e, f);
}

int env_files_read(struct env_file *file, void *dst, size_t len, uint64_t offset, size_t *got)
{
    struct sim_env *e = env_of(file->env);
    struct sim_file *f = file_of(file);

    report_call(e, "read", NULL, offset, len);
    int rc = disk_read(e->disk, f->inode, dst, len, offset, got);
    return report_result(e, rc, rc || !e->hashes ? 0 : crc32c((uint32_t)*got, dst, *got));
}

int env_files_read_cached(struct env_file *file, void *dst, size_t len, uint64_t offset)
{
    return disk_read_cached(env_of(file->env)->disk, file_of(file)->inode, dst, len, offset);
}

int env_files_write(struct env_file *file, const void *src, size_t len, uint64_t offset)
{
    struct sim_env *e = env_of(file->env);
    struct sim_file *f = file_of(file);
    struct sim_call c = {"write", disk_path_of(e->disk, f->inode), offset, len,
                         e->hashes ? crc32c(0, src, len) : 0};

    ASSERT(!f->readonly);
    e->call(e, &c, true);
    int rc = disk_write(e->disk, f->inode, src, len, offset);
    return report_result(e, rc, e->disk->write_crc);
}

int env_files_sync(struct env_file *file)
{
    struct sim_env *e = env_of(file->env);
    struct sim_file *f = file_of(file);

    report_call(e, "sync", disk_path_of(e->disk, f->inode), f->inode->pending_count, 0);
    return report_result(e, disk_sync(e->disk, f->inode), 0);
}

int env_files_truncate(struct env_file *file, uint64_t size)
{
    struct sim_env *e = env_of(file->env);
    struct sim_file *f = file_of(file);

    ASSERT(!f->readonly);
    report_call(e, "truncate", disk_path_of(e->disk, f->inode), size, 0);
    return report_result(e, disk_truncate(e->disk, f->inode, size), 0);
}

int env_files_size(struct env_file *file, uint64_t *out)
{
    struct sim_env *e = env_of(file->env);

    report_call(e, "size", NULL, 0, 0);
    *out = file_of(file)->inode->cache.size;
    return report_result(e, 0, (uint32_t)*out);
}

int env_files_rename(struct env *env, const char *from, const char *to)
{
    struct sim_env *e = env_of(env);

    report_call(e, "rename", from, 0, 0);
    report_call(e, "rename_to", to, 0, 0);
    return report_result(e, disk_rename(e->disk, from, to), 0);
}

int env_files_link(struct env *env, const char *from, const char *to)
{
    struct sim_env *e = env_of(env);

    report_call(e, "link", from, 0, 0);
    report_call(e, "link_to", to, 0, 0);
    return report_result(e, disk_link(e->disk, from, to), 0);
}

int env_files_stat(struct env *env, const char *path, struct env_file_facts *out)
{
    struct sim_env *e = env_of(env);

    report_call(e, "look", path, 0, 0);
    int rc = disk_stat(e->disk, path, out);
    return report_result(e, rc,
                         rc ? 0 : (uint32_t)(out->size ^ out->inode ^ (uint64_t)out->changed_ns));
}

int env_files_protect(struct env *env, const char *path, bool on)
{
    struct sim_env *e = env_of(env);

    report_call(e, "protect", path, on, 0);
    return report_result(e, disk_protect(e->disk, path, on), 0);
}

int env_files_copy_mode(struct env *env, const char *path, const char *model)
{
    struct sim_env *e = env_of(env);

    report_call(e, "copy_mode", path, 0, 0);
    return report_result(e, disk_copy_mode(e->disk, path, model), 0);
}

int env_files_range_lock(struct env_file *file, enum env_file_lock lock, uint64_t offset,
                         uint64_t len)
{
    struct sim_env *e = env_of(file->env);
    struct sim_file *f = file_of(file);

    ASSERT(!f->readonly);
    f->has_locked = true;
    report_call(e, "range_lock", NULL, offset, lock);
    return report_result(e, disk_range_lock(e->disk, f->inode, lock, offset, len), 0);
}

bool env_files_is_open_elsewhere(struct env_file *file)
{
    return disk_other_has_lock(env_of(file->env)->disk, file_of(file)->inode);
}

int env_files_map(struct env_file *file, uint64_t offset, size_t len, void **out)
{
    struct sim_env *e = env_of(file->env);
    struct sim_file *f = file_of(file);

    ASSERT(!f->readonly);
    report_call(e, "map", NULL, offset, len);
    *out = disk_map(f->inode, offset, len);
    return report_result(e, 0, 0);
}

int env_files_remove(struct env *env, const char *path)
{
    struct sim_env *e = env_of(env);

    report_call(e, "remove", path, 0, 0);
    return report_result(e, disk_remove(e->disk, path), 0);
}

int env_files_dir_create(struct env *env, const char *path)
{
    struct sim_env *e = env_of(env);

    report_call(e, "mkdir", path, 0, 0);
    return report_result(e, disk_mkdir(e->disk, path), 0);
}

int env_files_dir_remove(struct env *env, const char *path)
{
    struct sim_env *e = env_of(env);

    report_call(e, "rmdir", path, 0, 0);
    return report_result(e, disk_rmdir(e->disk, path), 0);
}

int env_files_dir_sync(struct env *env, const char *path)
{
    struct sim_env *e = env_of(env);

    report_call(e, "sync_dir", path, 0, 0);
    return report_result(e, disk_sync_dir(e->disk, path), 0);
}

int env_files_dir_list(struct env *env, const char *path, void (*entry)(void *, const char *),
                       void *ctx)
{
    struct sim_env *e = env_of(env);

    report_call(e, "list", path, 0, 0);
    return report_result(e, disk_list(e->disk, path, entry, ctx), 0);
}

int env_files_dir_scan(struct env *env, const char *path, env_dir_scan_fn *entry, void *ctx)
{
    struct sim_env *e = env_of(env);

    report_call(e, "scan", path, 0, 0);
    return report_result(e, disk_scan(e->disk, path, entry, ctx), 0);
}

int env_files_lock(struct env *env, const char *path, struct env_lock **out)
{
    struct sim_env *e = env_of(env);
    struct sim_inode *n;

    report_call(e, "lock", path, 0, 0);
    int rc = disk_lock(e->disk, path, &n);
    if (rc)
        return report_result(e, rc, 0);
    struct sim_file *f = file_new(e, n);
    f->is_lock = true;
    *out = (struct env_lock *)(void *)&f->base;
    return report_result(e, 0, 0);
}

void env_files_unlock(struct env_lock *l)
{
    struct sim_env *e = env_of(l->env);

    report_call(e, "unlock", NULL, 0, 0);
    file_free(e, (struct sim_file *)(void *)l);
}

int env_files_disk_free(struct env *env, const char *path, uint64_t *out)
{
    struct sim_env *e = env_of(env);

    report_call(e, "free", path, 0, 0);
    *out = disk_free_bytes(e->disk);
    return report_result(e, 0, (uint32_t)(*out / SIM_PAGE_BYTES));
}

int env_files_disk_size(struct env *env, const char *path, uint64_t *out)
{
    struct sim_env *e = env_of(env);

    report_call(e, "size", path, 0, 0);
    *out = disk_size_bytes(e->disk);
    return report_result(e, 0, (uint32_t)(*out / SIM_PAGE_BYTES));
}

int env_files_load(struct env *e, const char *path, struct buf *out, struct err_text *why)
{
    struct env_file *f;
    char bytes[4096];
    size_t got = sizeof(bytes);
    int rc = env_files_open(e, path, ENV_FILE_READONLY | ENV_FILE_SHARED, &f);

    if (rc)
        return err_set(why, rc == ERR_NOT_FOUND ? rc : ERR_IO, "open %s: %s", path,
                       err_text_of(rc));
    for (uint64_t at = 0; rc == 0 && got == sizeof(bytes); at += got) {
        rc = env_files_read(f, bytes, sizeof(bytes), at, &got);
        rc = rc ? rc : buf_append(out, bytes, got);
    }
    env_files_close(f);
    return rc ? err_set(why, rc, "read %s: %s", path, err_text_of(rc)) : 0;
}
