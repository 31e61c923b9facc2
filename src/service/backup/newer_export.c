/* newer_export.c — gives `rqlited backup restore` the same `default` as -auto-restore (rq/backup/newer_export.h). */
#include <rq/backup/newer_export.h>

#include "export_file.h"
#include "restore_source.h"
#include <rq/db.h>
#include <rq/util/text.h>

static int download(const struct archive_access *a, const char *path, struct err_text *why)
{
    struct export_content content = {.is_packed = false};
    struct db_import facts;
    uint64_t bytes = 0;
    int rc = objstore_get(a->store, 0, a->download_path, a->timeout_ns, a->cancel, &bytes, why);

    if (rc == 0)
        rc = export_file_unpack(a, path, &content, why);
    if (rc == 0)
        rc = content.is_packed ? env_file_remove(a->env, a->download_path)
                               : env_file_rename(a->env, a->download_path, path);
    if (rc != 0)
        return rc;
    return db_import_check(a->env, path, DB_IMPORT_HEADER, (struct db_import_limits){}, &facts,
                           why);
}

int newer_export_fetch(const struct archive_access *a, uint64_t cluster_id, const char *path,
                       uint64_t *index, struct err_text *why)
{
    const struct auto_restore_config config = {.target.cluster_id = cluster_id};
    struct objstore_found found = {.exists = false};
    struct restore_source source;
    struct err_text reason = {""};
    int rc = objstore_stat(a->store, 0, a->timeout_ns, &found, a->cancel, &reason);

    *index = 0;
    if (rc != 0)
        return err_set(why, rc,
                       "cannot tell whether the export is newer than the archive: %.300s. For the "
                       "archive, give -restore-to latest",
                       text_or(reason.text, err_text_of(rc)));
    if (!found.exists)
        return 0;
    rc = restore_source_choose(a, &config, &found, &source, why);
    if (rc != 0 || !source.uses_export || !source.has_older_default)
        return rc;
    rc = download(a, path, &reason);
    if (rc != 0)
        return err_set(why, rc,
                       "the export is unusable: %.300s. The archive has an older \"default\": to "
                       "accept that, give -restore-to latest",
                       text_or(reason.text, err_text_of(rc)));
    *index = source.export_index;
    return 0;
}
