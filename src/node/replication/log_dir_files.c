/* log_dir_files.c — reads and writes small files in the directory of the log: raft/peers.json and
 * raft/forced. Called by peers_recovery.c. */
#include "node_int.h"

static void path_of(char out[DB_PATH_MAX + 64], const char *dir, const char *name)
{
    (void)snprintf(out, DB_PATH_MAX + 64, "%s/%s", dir, name);
}

int log_dir_file_read(struct env *e, const char *dir, const char *name, struct buf *out)
{
    char path[DB_PATH_MAX + 64];
    struct env_file *f;
    uint64_t size;
    size_t got = 0;

    path_of(path, dir, name);
    int rc = env_file_open(e, path, ENV_FILE_READONLY, &f);
    if (rc)
        return rc;
    rc = env_file_size(f, &size);
    if (rc == 0 && size > NODE_FILE_BYTES_MAX)
        rc = ERR_TOO_BIG;
    uint8_t *bytes = rc == 0 ? mem_alloc(size + 1) : NULL;
    if (rc == 0)
        rc = bytes ? env_file_read(f, bytes, size, 0, &got) : ERR_NOMEM;
    if (rc == 0)
        rc = buf_append(out, bytes, got);
    mem_free(bytes);
    env_file_close(f);
    return rc;
}

int log_dir_file_write(struct env *e, const char *dir, const char *name, struct slice bytes)
{
    char path[DB_PATH_MAX + 64];
    struct env_file *f;

    path_of(path, dir, name);
    int rc = env_file_open(e, path, ENV_FILE_CREATE, &f);
    if (rc)
        return rc;
    rc = env_file_truncate(f, 0);
    if (rc == 0)
        rc = env_file_write(f, bytes.data, bytes.len, 0);
    if (rc == 0)
        rc = env_file_sync(f);
    env_file_close(f);
    return rc;
}

int log_dir_file_rename(struct env *e, const char *dir, const char *from, const char *to)
{
    char a[DB_PATH_MAX + 64], b[DB_PATH_MAX + 64];

    path_of(a, dir, from);
    path_of(b, dir, to);
    int rc = env_file_rename(e, a, b);
    return rc ? rc : env_dir_sync(e, dir);
}
