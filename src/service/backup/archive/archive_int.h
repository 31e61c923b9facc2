/* archive_int.h — private functions of the archive module. A file calls only files below it:
 *
 *   archive_writer.c   archive_restore.c                 rounds; plan and replay of a restore
 *   archive_restore_others.c                             the same for the other databases
 *   archive_databases.c                                  copies of the databases other than `default`
 *   archive_upload.c                                     one object, from the node to the store
 *   archive_reader.c                                     single segments, for the history
 *   archive_listing.c  archive_file.c  archive_db.c      names; content; the replayed database
 *   archive_target.c                                     times and flags as text */
#ifndef RQ_ARCHIVE_INT_H
#define RQ_ARCHIVE_INT_H

#include <rq/archive.h>
#include <rq/catalog.h>
#include <rq/db.h>
#include <rq/env_task.h>
#include <rq/node/export.h>
#include <rq/snapshot_store.h>
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>

#include <inttypes.h>
#include <stdio.h>

enum { ARCHIVE_NAME_MAX = 160 };

/* ---- archive_target.c ------------------------------------------------------------------------ */

uint64_t archive_ms(int64_t wall_ns); /* rounded up */

/* ---- archive_listing.c ----------------------------------------------------------------------- */

/* The folder has three independent sets of objects. */
enum archive_set {
    ARCHIVE_SET_LOG,       /* segments, idle markers, snapshots of `default` */
    ARCHIVE_SET_DATABASES, /* the other databases, to which segments are applied */
    ARCHIVE_SET_BACKUP,    /* the other databases, for the periodic backup */
    ARCHIVE_SETS,
};
/* The objects of the last two sets. */
enum archive_kind {
    ARCHIVE_MANIFEST, /* the catalog of databases at base; their images have indexes up to last */
    ARCHIVE_PARTIAL,  /* a manifest of the log archive that marks databases as unread */
    ARCHIVE_IMAGE,    /* a snapshot of the database database_id at the index last */
    ARCHIVE_DROPPED,  /* the database database_id does not exist at the index last */
    ARCHIVE_KINDS,
};

/* The fields of an object's name. A segment has the entries base + 1 .. last. A snapshot has
 * base == last. So has an idle marker, which states that no later entry has a time up to ms. */
struct archive_object {
    uint64_t cluster_id;
    uint64_t base, last;  /* log indexes; base is 0 if there is a database_id */
    uint64_t database_id; /* of ARCHIVE_IMAGE and ARCHIVE_DROPPED; else 0 */
    uint64_t ms;          /* upper bound of the times of its entries; 0: they have none */
    uint64_t term;        /* of the leader that wrote it, so that two nodes never write one name */
    uint32_t keys;        /* age_keys_tag of that leader */
    bool idle, encrypted;
    uint8_t set, kind; /* enum archive_set, enum archive_kind */
};
static inline bool archive_is_snapshot(const struct archive_object *o)
{
    return o->base == o->last && !o->idle;
}
/* Returns the number that follows the cluster in the name of an object. */
static inline uint64_t archive_object_number(const struct archive_object *o)
{
    return o->database_id != 0 ? o->database_id : o->base;
}
const char *archive_object_name(const struct archive_object *o, char out[ARCHIVE_NAME_MAX]);
/* The name in its last record. It has no keys and no ".age", so that the program age can convert
 * objects. */
const char *archive_object_plain_name(struct archive_object o, char out[ARCHIVE_NAME_MAX]);

/* The objects of one set, sorted by cluster, archive_object_number() and last. Zeroed at first. */
struct archive_listing {
    enum archive_set set;
    uint64_t keep_index;       /* archive_listing_prune keeps a snapshot up to it; 0: any */
    struct archive_object *at; /* mem_free frees it */
    size_t count, cap;
    int failed; /* during a listing */
};
/* Replace the content by the list of the store. After an error it is empty. run() */
int archive_listing_read(struct archive_listing *c, struct objstore *s, const atomic_bool *cancel,
                         struct err_text *why) MUST_USE;
/* Does nothing if a listing has found the object already. */
int archive_listing_add(struct archive_listing *c, const struct archive_object *o) MUST_USE;
/* Remove some objects of a cluster that no restore to since_ms or later needs, and all its idle
 * markers but the last. run() */
int archive_listing_prune(struct archive_listing *c, struct objstore *s, uint64_t cluster_id,
                          uint64_t since_ms, const atomic_bool *cancel,
                          struct err_text *why) MUST_USE;

/* Returns the newest image of a database that belongs to the manifest; NULL: none. */
const struct archive_object *archive_listing_image(const struct archive_listing *c,
                                                   const struct archive_object *manifest,
                                                   uint64_t id);
/* The same with any keys, for a database that could not be copied since the keys have changed. */
const struct archive_object *archive_listing_former_image(const struct archive_listing *c,
                                                          const struct archive_object *manifest,
                                                          uint64_t id);
/* Before the first upload of a term: ERR_STALE if an object is not of this leader's history. run() */
int archive_listing_check_history(const struct archive_listing *c, struct env *e, const char *dir,
                                  const struct node_export_position *at,
                                  struct err_text *why) MUST_USE;
#define ARCHIVE_AHEAD_TEXT                                                                         \
    "it has entries that this leader does not have; if the cluster was started from a copy of "    \
    "its directories, configure another path"

/* A snapshot and the entries that follow it without a gap. */
struct archive_range {
    uint64_t cluster_id, first, last;
    uint64_t first_ms, last_ms; /* last_ms < first_ms: it covers no time */
};
/* Find the next range. *position: 0 at first. Returns false after the last one. */
bool archive_listing_range(const struct archive_listing *c, size_t *position,
                           struct archive_range *out);

/* ---- archive_entry.c ------------------------------------------------------------------------- */

/* Removes the first entry from *rest. *ms: its time; 0: it has none. Returns 0 or ERR_CORRUPT. */
int archive_entry_take(struct slice *rest, struct db_entry *e, uint64_t *ms) MUST_USE;

/* ---- archive_file.c: run() ------------------------------------------------------------------- */

enum archive_record { ARCHIVE_RECORD_PART = 1, ARCHIVE_RECORD_END };

/* The local copy of an object. Zeroed at first. */
struct archive_file {
    struct env_file *file;
    uint64_t offset; /* of the next write in the file, or of the next read in the plaintext */
    uint32_t crc;    /* of the last record */
    struct age_writer *writer; /* both NULL: not encrypted */
    struct age_reader *reader;
};
/* Create the file; it is encrypted if there are recipients. ARCHIVE_RECORD_END completes it. */
int archive_file_create(struct archive_file *f, struct env *e, const char *path,
                        const struct age_keys *recipients) MUST_USE;
int archive_file_put(struct archive_file *f, enum archive_record kind, struct slice bytes) MUST_USE;
/* Returns ERR_DENIED if the name of an object shows that it cannot or must not be read. Pure. */
int archive_file_check(const struct archive_object *o, const struct age_keys *identities,
                       bool allow_plaintext, struct err_text *why) MUST_USE;
/* Begin to read the object that f->file has now. Errors as of age_reader_open. */
int archive_file_rewind(struct archive_file *f, const struct archive_object *o,
                        const struct age_keys *identities, struct err_text *why) MUST_USE;
/* Replace the content of out by the next record. ERR_CORRUPT: it is damaged or missing. */
int archive_file_get(struct archive_file *f, enum archive_record *kind, struct buf *out,
                     struct err_text *why) MUST_USE;
void archive_file_close(struct archive_file *f); /* also after errors; f is zeroed */

/* ---- archive_upload.c: LOOP ------------------------------------------------------------------ */

enum archive_outcome {
    ARCHIVE_STORED,
    ARCHIVE_FAILED,    /* with `why`; the store may have the object */
    ARCHIVE_COMPACTED, /* the log no longer has the entries of the segment */
    ARCHIVE_TERM_OVER,
};
struct archive_upload_config { /* all borrowed */
    struct env *env;
    struct node *node;
    const char *dir;
    const struct age_keys *recipients;
    enum archive_set set;
    bool of_snapshots;       /* else of segments and idle markers; a node allows one of each */
    void (*done)(void *ctx); /* once for each upload, in a later turn */
    void *ctx;
};
struct archive_upload {
    enum { ARCHIVE_UPLOAD_IDLE, ARCHIVE_UPLOAD_READING, ARCHIVE_UPLOAD_SENDING } step;
    struct archive_object object; /* final from SENDING on */
    enum archive_outcome outcome;
    uint64_t bytes;     /* of the stored object */
    bool is_unreadable; /* it has failed because the node cannot read its source */
    struct err_text why;

    /* Private. */
    struct archive_upload_config config;
    char path[DB_PATH_MAX];
    struct env_task task;
    struct objstore *store;
    uint64_t index, checksum; /* of the position */
    uint64_t part_ns;         /* start of the current part */
    uint64_t busy_until_ns;   /* limit of the wait for a part of an image */
    struct slice content;     /* of a manifest */
    struct archive_file file;
    struct buf part;
    bool complete;
};
void archive_upload_init(struct archive_upload *u, const struct archive_upload_config *config);
/* Begin an upload in ARCHIVE_SET_LOG. Nothing else may use the store until done(). The object is
 *   with config.of_snapshots  a snapshot that includes at->index; base and idle_ms are 0
 *   with idle_ms > 0          an idle marker for the index base
 *   otherwise                 a segment with the entries base + 1 .. at->index */
void archive_upload_begin(struct archive_upload *u, struct objstore *store,
                          const struct node_export_position *at, uint64_t base, uint64_t idle_ms);
/* Likewise for the other sets. An image includes o->last. content: borrowed until done(). */
void archive_upload_object(struct archive_upload *u, struct objstore *store,
                           const struct archive_object *o, struct slice content);
/* Stop as a part of a stopping task. Afterwards u has no resources. */
void archive_upload_stop(struct archive_upload *u, struct env_task *owner);
bool archive_still_leads(const struct node *n, uint64_t term);
/* Free bytes above the reserve of the node; UINT64_MAX: unknown. run() */
uint64_t archive_spare_bytes(struct env *e, const char *dir);

/* ---- archive_databases.c: LOOP --------------------------------------------------------------- */

/* A wire_database.fallback_index that no image can have: entry 1 is a configuration. */
enum { ARCHIVE_NO_IMAGE = 1 };
static inline bool archive_was_unreadable(const struct wire_database *record)
{
    return record->fallback_index != 0;
}

/* After a successful round: restores need the entries after this index. 0: they need all entries
 * since the first of these databases was created. */
uint64_t archive_databases_oldest(const struct archive_databases *d);

/* ---- archive_db.c: run() of APPLY ------------------------------------------------------------ */

/* A database without a node. Zeroed at first; then the caller opens and fills the stored snapshot.
 */
struct archive_db {
    uint64_t id; /* of the database; set by the caller */
    struct snapshot_store *stored;
    struct db *db;
    struct db_replacer replacer;
};
int archive_db_open(struct archive_db *d, struct env *e, const char *dir,
                    struct err_text *why) MUST_USE;
/* As db_apply, including entries that replace the database. count may be 0. */
int archive_db_apply(struct archive_db *d, struct db_entry *entries, uint32_t count,
                     struct err_text *why) MUST_USE;
/* Write the database to a new SQLite file. */
int archive_db_save(struct archive_db *d, struct env *e, const char *path,
                    const atomic_bool *cancel, struct err_text *why) MUST_USE;
void archive_db_close(struct archive_db *d);

#endif
