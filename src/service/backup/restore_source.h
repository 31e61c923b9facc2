/* restore_source.h — decides whether -auto-restore reads the archive, the export, or both
 * (reference/backups.md, "Restores"). run() */
#ifndef RQ_RESTORE_SOURCE_H
#define RQ_RESTORE_SOURCE_H

#include <rq/backup/auto_restore.h>

struct restore_source {
    bool uses_export;             /* for `default` */
    bool uses_archive;            /* for all the rest that is wanted */
    bool has_older_default;       /* with uses_export: the archive has one */
    struct archive_target target; /* in the archive */
    uint64_t stored_index;        /* the highest of that cluster */
    uint64_t
        export_index; /* up to which the export can replace a damaged `default`; 0: it cannot */
};

/* export: the state of that object; NULL: the configuration has none. It gets back a mark that it has lost.
 * Returns 0, or an error with `why` if the store cannot be listed or has nothing; ERR_EXISTS or ERR_VERSION
 * if it may have newer data than a restore would get.
 * The backup may still turn out to be incomplete. */
int restore_source_choose(const struct archive_access *a, const struct auto_restore_config *config,
                          struct objstore_found *export, struct restore_source *out,
                          struct err_text *why) MUST_USE;

#endif
