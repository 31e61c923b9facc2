/* backup_export.h — the export: `default` as the single SQLite object that rqlite's configuration files
 * ask for (reference/backups.md, "The export"). auto_backup.c calls it after the archive. LOOP thread. */
#ifndef RQ_BACKUP_EXPORT_H
#define RQ_BACKUP_EXPORT_H

#include <rq/archive.h>
#include <rq/backup/export_check.h>
#include <rq/env_proc.h>
#include <rq/node.h>
#include <rq/objstore.h>

enum backup_export_outcome {
    BACKUP_EXPORT_STORED,
    BACKUP_EXPORT_UNCHANGED, /* since the last upload of this leader */
    BACKUP_EXPORT_SAME_ID,   /* the stored object has all changes */
    BACKUP_EXPORT_NOT_LEADER,
    BACKUP_EXPORT_NO_ID, /* the identifier of the stored object cannot be read */
    BACKUP_EXPORT_FAILED,
};
struct backup_export_result {
    enum backup_export_outcome outcome;
    struct err_text why;              /* NO_ID, FAILED */
    uint64_t index, bytes, upload_ns; /* STORED */
};

struct backup_export;
struct backup_export_config { /* all borrowed until backup_export_destroy */
    struct env_proc *proc;
    struct node *node;
    const char *dir; /* contains the copy of the database during an upload */
    struct objstore *store;
    const struct objstore_config *settings;
};
/* Returns NULL without memory. */
struct backup_export *backup_export_create(const struct backup_export_config *config);

struct backup_export_folder { /* what the folder .archive has */
    bool is_current;          /* all changes of all databases */
    bool is_owner;            /* these four as in struct archive_counters */
    struct archive_parents parents;
    uint64_t snapshot_index, branch_id;
};
/* The next backup_export_run looks at the stored object even if nothing has changed. */
void backup_export_distrust(struct backup_export *b);
/* The next backup_export_run uploads the database if the store still has this defect (copied). */
void backup_export_replace(struct backup_export *b, const struct export_defect *defect);
/* Upload the database if it has changed. Call it in the body of config.proc; it uses the store meanwhile.
 * Returns 0 with a result, or ERR_CANCELED if the procedure is stopping. */
int backup_export_run(struct backup_export *b, struct backup_export_folder folder,
                      struct backup_export_result *result) MUST_USE;
void backup_export_destroy(struct backup_export *b); /* b may be NULL */

#endif
