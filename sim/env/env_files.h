/* env_files — files, directories and locks of an environment on a simulated disk. Used by the hosts
 * of a world (host_env.c) and by scratch environments (env_sim.c). */
#ifndef ENV_FILES_H
#define ENV_FILES_H

#include "env/sim_disk_int.h"
#include <rq/env_impl.h>

/* A call of production code, for the trace and the crash points. */
struct sim_call {
    const char *kind; /* "write", "arm", … */
    const char *text; /* path or address; may be NULL */
    uint64_t a, b;
    uint32_t crc; /* of written content */
};

struct sim_env {
    struct env base;
    struct sim_disk *disk;
    struct list files; /* of sim_file.in_env */
    bool hashes;       /* call and result use the checksums of the content; else they are 0 */
    /* Called before the effect of a call. It may leave by longjmp. on_disk: a file call, for which
     * the lane is checked. */
    void (*call)(struct sim_env *e, const struct sim_call *c, bool on_disk);
    /* Called after a file call with its result and a checksum of the bytes that were read or
     * stored. */
    void (*result)(struct sim_env *e, int rc, uint32_t crc);
};

void env_files_init(struct sim_env *e, struct sim_disk *d);
void env_files_drop(struct sim_env *e); /* after the end of the process: closes its handles and
                                         * locks */

int env_files_open(struct env *e, const char *path, unsigned flags, struct env_file **out);
void env_files_close(struct env_file *f);
int env_files_read(struct env_file *f, void *dst, size_t len, uint64_t offset, size_t *got);
int env_files_read_cached(struct env_file *f, void *dst, size_t len, uint64_t offset);
int env_files_write(struct env_file *f, const void *src, size_t len, uint64_t offset);
int env_files_sync(struct env_file *f);
int env_files_truncate(struct env_file *f, uint64_t size);
int env_files_size(struct env_file *f, uint64_t *out);
int env_files_rename(struct env *e, const char *from, const char *to);
int env_files_link(struct env *e, const char *from, const char *to);
int env_files_stat(struct env *e, const char *path, struct env_file_facts *out);
int env_files_protect(struct env *e, const char *path, bool on);
int env_files_copy_mode(struct env *e, const char *path, const char *model);
int env_files_range_lock(struct env_file *f, enum env_file_lock lock, uint64_t offset,
                         uint64_t len);
bool env_files_is_open_elsewhere(struct env_file *f);
int env_files_map(struct env_file *f, uint64_t offset, size_t len, void **out);
int env_files_dir_remove(struct env *env, const char *path);
int env_files_remove(struct env *e, const char *path);
int env_files_dir_create(struct env *e, const char *path);
int env_files_dir_sync(struct env *e, const char *path);
int env_files_dir_list(struct env *e, const char *path, void (*entry)(void *, const char *),
                       void *ctx);
int env_files_load(struct env *e, const char *path, struct buf *out, struct err_text *why);
int env_files_dir_scan(struct env *e, const char *path, env_dir_scan_fn *entry, void *ctx);
int env_files_lock(struct env *e, const char *path, struct env_lock **out);
void env_files_unlock(struct env_lock *l);
int env_files_disk_free(struct env *e, const char *path, uint64_t *out);
int env_files_disk_size(struct env *e, const char *path, uint64_t *out);

#define ENV_FILES_OPS                                                                              \
    .dir_scan = env_files_dir_scan, .file_open = env_files_open, .file_close = env_files_close,    \
    .file_read = env_files_read, .file_read_cached = env_files_read_cached,                        \
    .file_write = env_files_write, .file_sync = env_files_sync,                                    \
    .file_truncate = env_files_truncate, .file_size = env_files_size,                              \
    .file_rename = env_files_rename, .file_link = env_files_link, .file_stat = env_files_stat,     \
    .file_protect = env_files_protect, .sharing.copy_mode = env_files_copy_mode,                   \
    .sharing.lock = env_files_range_lock, .sharing.map = env_files_map,                            \
    .sharing.is_open_elsewhere = env_files_is_open_elsewhere, .file_remove = env_files_remove,     \
    .dir_remove = env_files_dir_remove, .dir_create = env_files_dir_create,                        \
    .dir_create_unsynced = env_files_dir_create, .dir_sync = env_files_dir_sync,                   \
    .dir_list = env_files_dir_list, .lock_take = env_files_lock, .lock_release = env_files_unlock, \
    .disk_free = env_files_disk_free, .disk_size = env_files_disk_size

#endif
