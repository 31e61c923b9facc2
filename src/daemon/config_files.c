/* config_files.c — refuses invalid configuration at the start. Otherwise a mistake in -auto-restore
 * would show only on the day on which the backup is needed.
 *
 * Other failures are left to the part that uses the file, since a member that has its data starts
 * without the file of -auto-restore. A pipe is left to it too, because it can be read only once. */
#include "config_files.h"

#include <rq/objstore.h>

static int store_check(struct env *e, const char *path, enum objstore_use use, const char *step,
                       struct err_text *why)
{
    struct objstore_config settings;
    struct objstore *store = NULL;
    struct err_text reason = {""};

    if (path[0] == '\0' || env_file_is_pipe(e, path))
        return 0;
    const int rc = objstore_open(e, path, use, &settings, &store, &reason);
    objstore_free(store);
    return rc == ERR_INVALID ? err_set(why, rc, "%s: %s", step, reason.text) : 0;
}

int config_files_check(struct env *e, const struct flags *f, const struct cluster_options *cluster,
                       struct err_text *why)
{
    struct err_text reason = {""};
    int rc = store_check(e, f->auto_backup, OBJSTORE_LIST, "failed to start auto-backups", why);

    if (rc == 0)
        rc = store_check(e, f->auto_restore, OBJSTORE_INSPECT_OWN_KEYS,
                         "failed to download auto-restore file", why);
    if (rc == 0 && cluster_discovery_check(e, cluster, &reason) == ERR_INVALID)
        return err_set(why, ERR_INVALID, "clustering failure: %s", reason.text);
    return rc;
}
