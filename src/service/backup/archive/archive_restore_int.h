/* archive_restore_int.h — the state of a restore, and the steps that `default` and the other databases
 * have in common. run() */
#ifndef RQ_ARCHIVE_RESTORE_INT_H
#define RQ_ARCHIVE_RESTORE_INT_H

#include "archive_int.h"

/* In config->dir, for the entries and the files of the other databases. It exists only beside
 * restore.dir. */
#define ARCHIVE_OTHERS_DIR "%s/rqlite-restore-databases"

struct restore {
    struct env *env;
    const struct archive_restore_config *config;
    struct archive_target target; /* INDEX or TIME, with the cluster */
    struct err_text *why;
    char dir[DB_PATH_MAX];
    struct archive_listing listing;
    struct archive_range range;

    char name[ARCHIVE_NAME_MAX]; /* of the current object */
    struct archive_file file;
    struct buf record;
    struct snapshot_sink *receive;
    bool downloaded;      /* the snapshot; nothing later is of use to the next process */
    bool download_failed; /* of the current object */
    bool received, plaintext_reported;
    uint64_t replayed_bytes, progress_ns;

    struct restore_others *others; /* during archive_restore_others */
    struct archive_db db;
    uint64_t index, term; /* of the last entry that is applied or in a batch */
    uint64_t saved_index; /* 0: the target is not reached yet */
    uint64_t empty_index; /* there was only `default` at this index; 0: unknown */
};

/* Downloads an object and calls part() for each of its parts. */
int archive_restore_read(struct restore *r, const struct archive_object *o,
                         int (*part)(struct restore *r, struct slice bytes),
                         uint64_t *checksum) MUST_USE;
/* Replaces r->db by the database with this id in a snapshot or an image; o NULL: by an empty one. */
int archive_restore_open(struct restore *r, uint64_t id, const struct archive_object *o) MUST_USE;
/* Opens the snapshot of `default` for the target, and sets empty_index. */
int archive_restore_open_default(struct restore *r) MUST_USE;
bool archive_restore_is_after_target(const struct restore *r, uint64_t index, uint64_t ms);

/* Creates the file of config->database, or those of config->others. */
int archive_restore_others(struct restore *r) MUST_USE;

#endif
