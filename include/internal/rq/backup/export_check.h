/* export_check.h — reads the export back, and compares it with the note that its upload has left
 * (use/backups.md, "Keep the private key off the nodes", internals/backups.md, "Verification"). The
 * cluster may replace the export meanwhile. run() */
#ifndef RQ_BACKUP_EXPORT_CHECK_H
#define RQ_BACKUP_EXPORT_CHECK_H

#include <rq/archive/verify.h>

/* Describes the export that was uploaded last. */
struct export_note {
    struct objstore_mark mark;
    int64_t stamp_s;      /* the Unix time in its name; 0: it has none */
    uint64_t bytes;       /* of the stored object */
    uint32_t crc;         /* CRC-32C of the stored bytes, which needs no key */
    uint32_t content_crc; /* CRC-32C of the SQLite file */
};
/* Overwrites and removes a->download_path. Returns 0, or an error of the store or of files. */
int export_note_store(const struct archive_access *a, const struct export_note *note,
                      struct err_text *why) MUST_USE;

/* An export that its cluster must upload again. */
struct export_defect {
    bool exists;
    uint64_t fingerprint;      /* of the stored object; 0: it is missing */
    struct objstore_mark mark; /* with which it was uploaded */
};

struct export_check {
    /* Set by the caller. */
    const struct archive_access *access; /* borrowed */
    /* Not 0: the leader of this cluster is the caller, and will repair a defect. The export of another
     * cluster is not read then. 0: the store is only read. */
    uint64_t cluster_id;
    bool has_timestamps;   /* `timestamp` is set: the newest export is read */
    int64_t named_stamp_s; /* the configuration names the export with this time; or 0 */
    bool requires_key;     /* as in struct archive_verifier */
    const char *node_dir;  /* as in struct archive_verifier */

    /* Results. */
    bool was_read, is_undecrypted;
    struct archive_finding
        finding; /* its text is "": none. Its object has the kind ARCHIVE_KINDS */
    struct export_defect defect;
    /* That of the note, if the object has the content of that upload or is unreadable; else zeros. */
    struct objstore_mark noted_mark;
};
/* Returns 0, also with a finding; or an error of the store or of files. */
int export_check_run(struct export_check *c, struct err_text *why) MUST_USE;

#endif
