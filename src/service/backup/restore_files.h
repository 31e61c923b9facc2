/* restore_files.h — the files that -auto-restore loads (reference/backups.md, "Restores"). They are
 * made in the data directory, without a node. auto_restore_remove_leftovers removes them. */
#ifndef RQ_RESTORE_FILES_H
#define RQ_RESTORE_FILES_H

#include "restore_source.h"
#include <rq/catalog.h>

enum { RESTORE_PATH_BYTES = 1024 };

struct restore_files {
    /* Results of restore_files_fetch. */
    enum { RESTORE_FETCHED, RESTORE_CANNOT_DOWNLOAD, RESTORE_CANNOT_START } outcome;
    struct objstore_config settings;
    struct restore_source source;
    char path[RESTORE_PATH_BYTES]; /* of `default`: a database or SQL text */
    uint64_t bytes;                /* of that file; 0: there is none */
    struct catalog others;         /* their files: archive_restore_path. The caller frees it. */
    uint64_t origin;               /* see struct wire_load */
    uint64_t downloaded;           /* bytes */
    bool keeps_download;           /* it may be incomplete, and the next start may need it */

    /* Private. */
    struct env *env;
    const struct auto_restore_config *config;
    const atomic_bool *cancel;
    char download_path[RESTORE_PATH_BYTES];
    struct archive_plan plan;
    struct objstore_mark mark; /* of the export */
    struct err_text damage;    /* why `default` cannot be restored; "": it can */
    bool has_lost_mark;        /* a cluster has written the backup, but its mark is gone */
    bool has_checksum;         /* the backup was compressed or encrypted */
    uint64_t progress_ns;
};

/* config, cancel: borrowed for as long as r is used. Any thread. */
void restore_files_init(struct restore_files *r, struct env *e,
                        const struct auto_restore_config *config, const atomic_bool *cancel);
/* Create the files. Returns 0, also if only some databases can be restored; else an error with `why`. It
 * can be repeated after RESTORE_CANNOT_DOWNLOAD. run() */
int restore_files_fetch(struct restore_files *r, struct err_text *why) MUST_USE;
/* After a fetch: returns true if a cluster has stored `default`, so that SQLite need not check it. */
bool restore_files_are_of_a_cluster(const struct restore_files *r);

#endif
