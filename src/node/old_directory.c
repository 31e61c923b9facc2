/* old_directory.c — refuses the data directories of release 1.1 and earlier (rq/node/old_directory.h).
 *
 * Release 1.1 kept Raft's term and members in the snapshot of `default`. Release 1.2 converts a directory
 * by storing a catalog that has them, and leaves each snapshot as it is until its database changes. So an
 * old snapshot is a reason to refuse only if there is no catalog. */
#include <rq/node/old_directory.h>

#include <rq/catalog/read_only.h>
#include <rq/snapshot_store/read_only.h>
#include <rq/util/older.h>
#include <stdio.h>

enum { PATH_BYTES = 8192 };

static const char *path_of(const char *dir, const char *name, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/%s", dir, name);
    return out;
}

static bool exists(struct env *e, const char *dir, const char *name)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;

    return env_file_stat(e, path_of(dir, name, path), &facts) == 0;
}

static int refuse(const char *dir, struct err_text *why)
{
    return err_set(why, ERR_VERSION, "%.200s " OLDER_TEXT, dir);
}

int old_directory_check(struct env *e, const char *dir, struct err_text *why)
{
    struct catalog_files files = {.env = e, .data_dir = dir};
    struct catalog catalog = {0};
    struct catalog_position saved;
    struct err_text reason;
    char path[PATH_BYTES];
    bool has_bad_copy;

    /* Before 1.1, the snapshot and its journal had these names. */
    if (exists(e, dir, "image/record.a") || exists(e, dir, "snapshot/cut"))
        return refuse(dir, why);
    const int rc = catalog_files_read(&files, &catalog, &saved, &has_bad_copy, &reason);
    catalog_fini(&catalog);
    if (rc == ERR_VERSION)
        return err_set(why, rc, "%s", reason.text);
    const bool has_no_catalog = rc == 0 && saved.index == 0;
    if (has_no_catalog && snapshot_has_version_1(e, path_of(dir, "snapshot", path)))
        return refuse(dir, why);
    return 0;
}
