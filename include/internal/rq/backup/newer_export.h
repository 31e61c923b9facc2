/* newer_export.h — the export goes on while uploads of the archive fail, so it can have a newer `default`
 * (reference/daemon.md, "Reading the directory of a stopped node"). run() */
#ifndef RQ_BACKUP_NEWER_EXPORT_H
#define RQ_BACKUP_NEWER_EXPORT_H

#include <rq/archive.h>

/* Download the export as a database file, if -auto-restore would take it instead of the archive's `default`.
 *   cluster_id  as in struct archive_target
 *   path        of the new file
 *   index       of the export; 0: the archive has the newest `default`, and there is no file
 *   returns     0, or an error with `why`, which names the flag that chooses the archive */
int newer_export_fetch(const struct archive_access *a, uint64_t cluster_id, const char *path,
                       uint64_t *index, struct err_text *why) MUST_USE;

#endif
