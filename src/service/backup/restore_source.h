/* restore_source.h — decides whether -auto-restore reads the archive, the export, or both
 * (docs/reference/operations.md §2). run() */
#ifndef RQ_RESTORE_SOURCE_H
#define RQ_RESTORE_SOURCE_H

#include <rq/backup/auto_restore.h>

struct restore_source {
    bool uses_export;  /* for `default` */
    bool uses_archive; /* for all the rest that is wanted */
    bool has_fallback; /* the archive has a `default` that can replace a damaged export */
    struct archive_target target; /* in the archive */
    uint64_t stored_index;        /* the highest of that cluster */
    uint64_t
        export_index; /* up to which the export can replace a damaged `default`; 0: it cannot */
};

/* export: the state of that object; NULL: the configuration has none. Returns 0, or an error with `why`
 * if the store cannot be listed or has nothing.
 * The backup may still turn out to be incomplete. */
int restore_source_choose(const struct archive_access *a, const struct auto_restore_config *config,
                          const struct objstore_found *export, struct restore_source *out,
                          struct err_text *why) MUST_USE;

#endif
