/* objstore_conflict.c — records stored objects that a node must not replace or continue, as empty
 * files in its data directory (operations.md §1.6). */
#include "objstore_int.h"

#include <stdio.h>

enum { PATH_BYTES = 4096 };

static void conflict_path(const char *dir, uint64_t fingerprint, char path[PATH_BYTES])
{
    (void)snprintf(path, PATH_BYTES, "%s/backup-conflict-%016llx", dir,
                   (unsigned long long)fingerprint);
}

void objstore_conflict_record(struct env *e, const char *dir, uint64_t fingerprint)
{
    char path[PATH_BYTES];
    struct env_file *f = NULL;
    conflict_path(dir, fingerprint, path);
    int rc = env_file_open(e, path, ENV_FILE_CREATE, &f);
    env_file_close(f);
    if (rc == 0)
        rc = env_dir_sync(e, dir);
    if (rc != 0)
        env_error(e, "uploader", "cannot create %s: %s", path, err_text_of(rc));
}

bool objstore_conflict_is_recorded(struct env *e, const char *dir, uint64_t fingerprint)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;
    conflict_path(dir, fingerprint, path);
    return env_file_stat(e, path, &facts) == 0;
}
