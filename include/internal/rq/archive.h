/* archive.h — the stored form of backups: the folder "<path>.archive" of an object store, its one
 * uploader and its one restore (docs/reference/backups.md, docs/internals/backups.md).
 *
 *   manifest ─► for each database an image ─► its parent ─► … ─► a full image
 *   └─► with "archive": true, the segments of the log after it
 *
 * A manifest with its images is a snapshot. Only committed data is uploaded, so an object is correct
 * even if a former leader wrote it. The names of the objects are the only state, because a leader may
 * have no key to decrypt them. Times are Unix times in milliseconds. */
#ifndef RQ_ARCHIVE_H
#define RQ_ARCHIVE_H

#include <rq/json.h>
#include <rq/objstore.h>

struct archive_lineage;
struct catalog;
struct wire_database;

/* ---- names: pure, except archive_listing_read ------------------------------------------------ */

enum archive_kind {
    /* The pages of a database at the index `last`: all if base is 0, else those that were written
     * after its image at the index `base`. A large one begins with pieces, which are objects for ranges of pages. Each is the parent of the next object, and the last object also has the pages that have changed since start_index. */
    ARCHIVE_IMAGE,
    /* A database no longer exists at `last`. The manifest at `base` is the last with it; 0: none. */
    ARCHIVE_DROPPED,
    ARCHIVE_MANIFEST, /* the catalog at `base`; its images have indexes up to `last` */
    ARCHIVE_SEGMENT,  /* the entries base + 1 .. last */
    /* The end marker: the archive has reached `last`, and no later entry has a time up to `ms`. It
     * reveals the loss of a manifest or of the newest segment. */
    ARCHIVE_END,
    /* Only written by release 1.2, in place of a claim: this branch takes the place of another one.
     * `base` is the index which that one had reached; 0: the data does not come from it. */
    ARCHIVE_SUCCESSOR,
    ARCHIVE_KINDS,
};
enum archive_manifest_flag {
    ARCHIVE_PARTIAL = 1,    /* the image of some database is out of date */
    ARCHIVE_STANDALONE = 2, /* no segments follow, so each database is as of its own image */
};

struct archive_object {
    uint64_t cluster_id;
    union {
        uint64_t database_id;    /* IMAGE, DROPPED */
        uint64_t database_count; /* MANIFEST */
        uint64_t predecessor_id; /* SUCCESSOR */
    };
    uint64_t base, last; /* log indexes */
    uint64_t ms;         /* SEGMENT: latest time of an entry, 0: none; else when it was made */
    uint64_t term;       /* of the leader that wrote it, so that two nodes never write one name */
    union {
        uint64_t bytes;          /* IMAGE: before compression */
        uint64_t flags;          /* MANIFEST */
        uint64_t earliest_ms;    /* SEGMENT: earliest time of an entry; 0: none */
        uint64_t predecessor_ms; /* SUCCESSOR: the latest time in the names of the predecessor */
    };
    uint64_t image_sum; /* MANIFEST: of the indexes of its images; it shows a loss without a key */
    union {
        uint64_t extra[3];
        struct {                  /* IMAGE */
            uint64_t start_index; /* at which its first object began */
            uint64_t begin_page;  /* the end_page of the previous piece; 0: none */
            uint64_t end_page;    /* 0: it completes the image */
        };
        struct {                    /* MANIFEST */
            uint64_t previous_base; /* of the manifest before it; 0: none, or it is not kept */
            uint64_t duration_ms;   /* of the upload of its snapshot */
            uint64_t retention_s;   /* that its leader was configured with */
        };
        struct {                   /* SEGMENT */
            uint64_t entry_bytes;  /* before compression; 0: unknown */
            uint64_t merged_count; /* of the segments that it replaces; 0: none */
        };
        struct { /* END: the bases of manifests. Neither ever decreases. */
            uint64_t newest_base;
            uint64_t kept_base; /* the retention removes only manifests before it */
        };
    };
    uint64_t stretch_id; /* of the entry `last` (rq/catalog/lineage.h); 0: unknown */
    uint32_t keys;       /* age_keys_tag of that leader */
    uint32_t crc;        /* CRC-32C of the stored bytes */
    uint16_t version;    /* the cluster version of that leader; 0 is written like the first one */
    uint8_t kind;        /* enum archive_kind */
    bool encrypted;
    /* Not in the name: a listing sets them for an IMAGE. */
    uint16_t chain_length;    /* it and its ancestors; 0: one of them is missing */
    uint32_t parent_distance; /* in the listing; 0: it has no parent, or that is missing */
};
enum { ARCHIVE_NAME_MAX = 300, ARCHIVE_CHAIN_MAX = 64 };
const char *archive_object_name(const struct archive_object *o, char out[ARCHIVE_NAME_MAX]);
/* For a missing object, of which only cluster_id, kind, database_id and last are known: returns its
 * name with "*" for the rest. */
const char *archive_object_pattern(const struct archive_object *o, char out[ARCHIVE_NAME_MAX]);
/* Returns false if the name (untrusted) is not that of an object. */
bool archive_object_parse(struct slice name, struct archive_object *out);
static inline bool archive_is_piece(const struct archive_object *o)
{
    return o->kind == ARCHIVE_IMAGE && o->end_page != 0;
}
/* image: in a listing. Returns NULL at the start of a chain, and if the parent is missing. */
static inline const struct archive_object *archive_image_parent(const struct archive_object *image)
{
    return image->parent_distance ? image - image->parent_distance : NULL;
}

/* The record of a leader that its branch owns the store, or disputes that (rq/archive/lineage.h). */
struct archive_claim {
    enum archive_claim_kind {
        ARCHIVE_CLAIM_OWNER,
        ARCHIVE_CLAIM_SUCCESSOR, /* an owner whose parent must stop: the operator has replaced it */
        ARCHIVE_CLAIM_RIVAL,     /* another history than that of the owner of this epoch */
        ARCHIVE_CLAIM_KINDS,
    } kind;
    uint64_t epoch; /* rises with each change of the owner; not 0 */
    uint64_t branch_id, cluster_id;
    uint64_t term, start_id;    /* of the leader */
    uint64_t index, stretch_id; /* an entry of its log */
    uint64_t parent_id;         /* the branch that was the owner before; 0: none */
    uint64_t parent_index;      /* up to which the data comes from the parent; 0: it does not */
    uint64_t ms;                /* when the epoch began */
    uint64_t tag;               /* node_export_tag of the other fields; 0: none */
};
enum { ARCHIVE_CLAIMS_MAX = 64 };
struct archive_claims { /* the newest, ascending by epoch, term, index and start id */
    size_t count;
    struct archive_claim at[ARCHIVE_CLAIMS_MAX];
};

/* Sorted by cluster, kind, database and index. Zeroed at first. */
struct archive_listing {
    struct archive_claims claims;
    struct archive_object *at; /* mem_free frees it */
    size_t count, cap;
    struct { /* objects of release 1.1 or earlier, which are neither read nor removed */
        size_t count;
        uint64_t ms; /* the latest of their times */
    } old;
    int failed; /* private */
};
#define ARCHIVE_OLD_FORMAT_TEXT                                                                    \
    "the folder .archive has objects of rqlited 1.1 or earlier, which this program does not "      \
    "read: save their data with tools/convert-old-data from the source tree "                      \
    "(docs/use/old-data.md)"
#define ARCHIVE_DELETED_TEXT                                                                       \
    "had a backup, whose objects were deleted: -restore-as-of TIME reads the bucket as it was "    \
    "before"
/* Replace the content by the list of the store. After an error it is empty. ERR_VERSION: it has an
 * object of a newer release. That object may depend on any other, so none may be used or removed. run() */
int archive_listing_read(struct archive_listing *c, struct objstore *s, const atomic_bool *cancel,
                         struct err_text *why) MUST_USE;

struct archive_span { /* borrowed until the listing changes */
    const struct archive_object *begin, *end;
};
struct archive_span archive_listing_span(const struct archive_listing *c, uint64_t cluster_id,
                                         enum archive_kind kind);
/* Returns the last object of that span; NULL: it is empty. */
const struct archive_object *archive_listing_newest(const struct archive_listing *c,
                                                    uint64_t cluster_id, enum archive_kind kind);
/* Find the image for a record of a manifest. A restore needs it and its ancestors.
 *   returns  0              *out is NULL if the record has no image
 *            ERR_NOT_FOUND  why names the missing image */
int archive_image_find(const struct archive_listing *c, const struct archive_object *manifest,
                       const struct wire_database *record, const struct archive_object **out,
                       struct err_text *why) MUST_USE;
/* Without the content of a manifest: returns the newest image of a database that is not after it, has
 * its keys and has all its ancestors; NULL: none. */
const struct archive_object *archive_listing_image(const struct archive_listing *c,
                                                   const struct archive_object *manifest,
                                                   uint64_t database_id);
/* Returns the index up to which segments follow `index` without a gap; at least `index`. */
uint64_t archive_listing_reach(const struct archive_listing *c, uint64_t cluster_id,
                               uint64_t index);

/* Moments that can be restored if the images are there: a snapshot and the entries that follow it
 * without a gap. */
struct archive_range {
    uint64_t cluster_id, first, last;
    uint64_t first_ms, last_ms; /* last_ms < first_ms: it covers no time */
    bool is_standalone;         /* a single moment: see ARCHIVE_STANDALONE */
};
/* Find the next range. *position: 0 at first. Returns false after the last one. */
bool archive_listing_range(const struct archive_listing *c, size_t *position,
                           struct archive_range *out);

/* ---- reading objects: run() ------------------------------------------------------------------ */

struct archive_access { /* all borrowed */
    struct env *env;
    struct objstore *store;
    struct age_keys identities; /* for encrypted objects */
    bool allow_plaintext;       /* else plain objects are refused if there are identities */
    /* A temporary file for one image at a time. Other objects get ARCHIVE_DOWNLOAD_SUFFIX too. */
    const char *download_path;
    bool keeps_download; /* an incomplete download stays there, and a later call continues it */
    int64_t timeout_ns;  /* as for objstore_get */
    const atomic_bool *cancel;
    /* Called whenever further stored bytes of an object were processed. It may sleep. May be NULL. */
    void (*progress)(void *ctx, const struct archive_object *o, uint64_t bytes);
    void *ctx;

    bool store_failed; /* result: the last download has failed, but not for a missing object */
    bool plaintext_reported; /* private */
};
#define ARCHIVE_DOWNLOAD_SUFFIX "-log"

/* The next four functions return 0, or an error with a `why` that begins with the name of the object:
 *   ERR_NOT_FOUND  it is missing
 *   ERR_CORRUPT    it is damaged or truncated, or was written with another name
 *   ERR_DENIED     its encryption does not match the identities
 *   ERR_VERSION    it has the format of another program version
 *   any error of the store, with store_failed; errors of files; the error of part() */

/* Compare the stored bytes with the checksum in the name. It needs no key. */
int archive_object_check(struct archive_access *a, const struct archive_object *o,
                         struct err_text *why) MUST_USE;
/* Verify the records of an object, and pass each to part(), which may be NULL. Those of a segment are
 * for archive_entries_visit. */
typedef int archive_part_fn(void *ctx, struct slice bytes, struct err_text *why);
int archive_object_read(struct archive_access *a, const struct archive_object *o,
                        archive_part_fn *part, void *ctx, struct err_text *why) MUST_USE;
/* out: zeroed; call catalog_fini also after an error. */
int archive_manifest_read(struct archive_access *a, const struct archive_object *manifest,
                          struct catalog *out, struct err_text *why) MUST_USE;
/* Read an image and its ancestors, and compare the pages after each with the checksum of the log.
 *   image  in a listing, with a chain_length
 *   file   empty; becomes a SQLite file. ERR_NOT_RESTORED: the database was unavailable. May be NULL
 *   bad    receives the object that has failed; may be NULL */
int archive_chain_read(struct archive_access *a, const struct archive_object *image,
                       struct env_file *file, const struct archive_object **bad,
                       struct err_text *why) MUST_USE;

/* Call visit() once for each database that a cluster has at some moment of the archive. It reads all
 * segments. d: its last record; borrowed. index: the last moment that has it. Errors as above. */
typedef void archive_database_fn(void *ctx, const struct wire_database *d, uint64_t index,
                                 bool is_dropped);
int archive_databases_visit(struct archive_access *a, const struct archive_listing *c,
                            uint64_t cluster_id, archive_database_fn *visit, void *ctx,
                            struct err_text *why) MUST_USE;

/* ---- uploading: LOOP thread ------------------------------------------------------------------ */

struct archive;
struct node;

/* Start the uploader of the open node n. With "archive": true it uploads by itself, and logs and
 * retries failures; otherwise only for archive_update and archive_replace. Jobs run in the READ lane,
 * at most two at a time.
 *   path, dir  configuration file and data directory; borrowed until archive_destroy
 *   settings   of that file; copied
 *   returns    0, or ERR_NOMEM if nothing was started */
int archive_start(struct env *e, struct node *n, const char *path, const char *dir,
                  const struct objstore_config *settings, struct archive **out) MUST_USE;
/* During the last export of a node (node_export_last_offer): upload the changes that the store lacks.
 * Returns false if there are none. Otherwise done() is called in a later turn, but not after archive_stop,
 * and a failure is logged. The caller limits the time. */
bool archive_finish(struct archive *a, void (*done)(void *ctx), void *ctx);
/* The node may stop after this call. stopped() is called once, in a later turn. */
void archive_stop(struct archive *a, void (*stopped)(void *ctx), void *ctx);
void archive_destroy(struct archive *a); /* after stopped(); a may be NULL */

/* Bring the counters and any segments up to date. With `snapshot`, also store a snapshot unless the
 * newest one has all changes. One call at a time. done() is called in a later turn, but not after
 * archive_stop. rc: 0; ERR_NOT_LEADER; ERR_IO, ERR_DENIED by the store, or ERR_VERSION as for
 * archive_listing_read, and archive_error has the text. */
void archive_update(struct archive *a, bool snapshot, void (*done)(void *ctx, int rc), void *ctx);
/* On the leader: make the newest moment independent of a damaged or missing object (copied), soon. A
 * new snapshot is stored. For an IMAGE, it has a full image of database_id. The entries of a SEGMENT
 * are also uploaded again if the log still has them. If very many objects are reported at once, some
 * must be reported again. */
void archive_replace(struct archive *a, const struct archive_object *bad);

/* On the leader: the next round takes the store over, if archive_counters.rival_id is still this one. */
void archive_take_over(struct archive *a, uint64_t rival_id);

enum { ARCHIVE_PARENTS_MAX = 8 };
struct archive_parents { /* the last branches from which the store was taken over; 0: none */
    uint64_t ids[ARCHIVE_PARENTS_MAX];
};
struct archive_counters {
    /* As of the last round of this leader. rival_id: the branch that owns the store or, with is_owner,
     * disputes it; 0: none. */
    bool is_owner;
    struct archive_parents parents; /* zeros unless is_owner */
    uint64_t rival_id;
    uint64_t branch_id; /* the cluster_id of its objects; 0: the store was not listed yet */
    uint64_t index;     /* last archived entry */
    uint64_t lag;       /* leader: entries after newest_index, and 1 for missing images; else 0 */
    /* A follower has seen the store lack a change for so long; 0: it has not. */
    uint64_t stopped_ns;
    uint64_t vanished_ms; /* when the store was last found to have lost all snapshots; 0: never */
    uint64_t gaps;        /* in the archive of this cluster */
    uint64_t failures;    /* since the start */
    uint64_t success_ms;  /* of the last complete round as leader; 0: none */
    /* The newest moment: all databases have their changes up to it. As of the last listing; 0: none. */
    uint64_t newest_index, newest_ms;
    uint64_t snapshot_index, snapshot_ms; /* `base` and time of the newest manifest; 0: none */
    bool is_partial;                      /* that manifest is ARCHIVE_PARTIAL */
    uint64_t complete_index, complete_ms; /* of the newest snapshot that is not; 0: none */
    bool has_end_marker;
    uint64_t snapshots, snapshot_bytes; /* that this process has stored */
};
struct archive_counters archive_counters(const struct archive *a);
/* Returns the error of the last round or snapshot; "": none. Borrowed until the next turn. */
const char *archive_error(const struct archive *a);
/* Returns the recipients of the last upload, which follow their file. */
struct age_keys archive_recipients(const struct archive *a);
bool archive_is_stalled(const struct archive *a); /* see objstore_count_stalls */
/* Writes the object `auto_backups.archive` of /status. */
void archive_status(const struct archive *a, struct json_writer *w);

/* ---- reading entries ------------------------------------------------------------------------- */

struct db_entry;

/* e: borrowed. ms: its Unix time; 0: it has none. */
typedef void archive_entry_fn(void *ctx, const struct db_entry *e, uint64_t ms);
/* Calls visit for each entry in the format of rq/node/export.h. Returns 0 or ERR_CORRUPT. Pure. */
int archive_entries_visit(struct slice entries, archive_entry_fn *visit, void *ctx) MUST_USE;

/* Returns true if such an entry is a command of this database; 0: `default`. Pure. */
bool archive_entry_is_of(const struct db_entry *e, uint64_t database_id);

struct archive_reader;
/* path, dir: as for archive_start. Opens nothing yet. Returns NULL without memory. */
struct archive_reader *archive_reader_create(struct env *e, const char *path, const char *dir);
void archive_reader_destroy(struct archive_reader *r); /* r may be NULL */
struct archive_search {
    const struct archive_lineage *lineage; /* borrowed */
    uint64_t before, until_ms; /* only entries before that index and up to that time are needed */
    archive_entry_fn *visit;
    void *ctx;
    struct err_text *unreadable; /* receives the reason if the keys do not match the segment */
};
/* Downloads the newest segment that can have such an entry, and visits all its entries in order.
 * *first: the index of its first entry; 0: there is no such segment, no archive is configured, or
 * it is unreadable.
 * Returns 0, ERR_CORRUPT, or an error of the store or of files. run(), one job at a time. */
int archive_reader_segment(struct archive_reader *r, const struct archive_search *s,
                           uint64_t *first, const atomic_bool *cancel,
                           struct err_text *why) MUST_USE;

/* ---- times as text; pure --------------------------------------------------------------------- */

enum { ARCHIVE_TIME_MAX = 48 };
/* ms: Unix time. Returns out: "2026-12-19T10:15:00.000Z". */
const char *archive_time_text(uint64_t ms, char out[ARCHIVE_TIME_MAX]);
/* Parses a time of RFC 3339 with its zone into Unix time in ms. Returns false if it is none. */
bool archive_time_parse(const char *text, uint64_t *out);

/* ---- restoring ------------------------------------------------------------------------------- */

struct archive_target {
    enum {
        ARCHIVE_TARGET_NONE, /* a restore takes it for LATEST */
        ARCHIVE_TARGET_INDEX,
        ARCHIVE_TARGET_TIME,
        ARCHIVE_TARGET_LATEST,
        ARCHIVE_TARGET_SNAPSHOT, /* the newest one up to `ms`, without segments */
    } kind;
    uint64_t index;      /* INDEX */
    uint64_t ms;         /* TIME, SNAPSHOT */
    uint64_t cluster_id; /* 0: see archive_lineage_choose */
    uint64_t as_of_ms;   /* for objstore_archive_as_of, which the caller applies; 0: none */
};
/* Parse the values of -restore-to, -restore-index and -restore-cluster; "": not given. Returns 0 or
 * ERR_INVALID. */
int archive_target_parse(const char *time, const char *index, const char *cluster,
                         struct archive_target *out, struct err_text *why) MUST_USE;

/* Add the value of -restore-as-of to a target; "": not given. Returns 0 or ERR_INVALID. */
int archive_target_as_of_parse(const char *time, struct archive_target *target,
                               struct err_text *why) MUST_USE;

/* What a target needs: the manifest, and the segments from its `base` to `index`. If `index` is below
 * its `last`, some databases are newer than `index`. */
struct archive_plan {
    struct archive_object manifest;
    uint64_t index;
};
/* Only a TIME reads objects; for other targets `a` may be NULL. run()
 *   returns  0
 *            ERR_NOT_FOUND  the archive does not cover the target; why names what is missing
 *            ERR_INVALID    the target must name a cluster; or a clock was wrong, and why has indexes
 *            the errors of archive_object_read */
int archive_plan_make(struct archive_access *a, const struct archive_listing *c,
                      struct archive_target target, struct archive_plan *out,
                      struct err_text *why) MUST_USE;

struct archive_dropped {
    /* Set by the caller after archive_dropped_init. */
    uint64_t cluster_id;
    uint64_t absent_index; /* no database has the name at this committed index */
    bool has_log;          /* segments are being uploaded */
    uint64_t wait_ms;      /* for them to reach absent_index */
    /* Results. */
    uint64_t id;          /* of the database */
    uint64_t named_index; /* the last one at which it is known to have had the name */
    uint64_t index;       /* the last moment that has it, possibly in the trash */
    /* For the user: which database and moment this is, if no log shows that they are the last; else "". */
    struct err_text notice;
    /* Private. */
    struct slice name;
    struct buf present_ids;
    uint64_t known_id, known_index; /* of the last drop that `present` remembers; zeros: none */
};
/* name: borrowed. present: the catalog of a running cluster, which sets absent_index; copied; may be NULL. */
void archive_dropped_init(struct archive_dropped *d, struct slice name,
                          const struct catalog *present);
void archive_dropped_fini(struct archive_dropped *d);
/* Find the database that was last dropped or moved to the trash under this name. Call it once. run()
 *   returns  0; ERR_NO_DATABASE; ERR_TIMEOUT; ERR_NOT_FOUND: segments that could change the result are
 *            missing, or `present` has dropped a later one that no backup has; ERR_INVALID: it is in the
 *            trash of `present`; the errors of archive_object_read */
int archive_dropped_find(struct archive_access *a, struct archive_dropped *d,
                         struct err_text *why) MUST_USE;

struct archive_restore_config { /* all borrowed */
    struct archive_access access;
    struct archive_target target;
    const char *dir;           /* for temporary files */
    bool is_online;            /* a node runs in dir, and keeps its reserve of disk space */
    struct archive_plan *plan; /* receives what was restored; may be NULL */

    /* One database, if `all` is NULL. */
    struct slice database; /* its name at the target; empty: only database_id counts */
    /* Is used if no database had that name. Without a name, 0 is `default`, and it may be in the trash. */
    uint64_t database_id;
    const char *path; /* the SQLite file to create; it must not exist, and is not synced */
    struct wire_database *record; /* receives its record at the target; may be NULL */

    /* Zeroed; receives the catalog at the target. Each database without WIRE_DATABASE_INCOMPLETE gets
     * a file at archive_restore_path, unless skips() returns true. */
    struct catalog *all;
    bool (*skips)(void *ctx, const struct wire_database *d); /* may be NULL */
    /* A database cannot be restored, and has become incomplete. NULL: that fails the restore. */
    void (*omitted)(void *ctx, const struct wire_database *d, const char *why);
    bool omits_without_space; /* that includes a database for which `dir` has no room */
    /* The leader could not read a database, so it is restored from an earlier image. NULL: such a
     * database cannot be restored. */
    void (*outdated)(void *ctx, const struct wire_database *d);
    void *ctx;
};
void archive_restore_path(const char *dir, uint64_t id, char *out, size_t cap); /* pure */
/* Create the databases as they were at the target. It needs db_library_init, but no node. After an
 * error there are no files. Returns 0; ERR_NO_DATABASE: the database did not exist at the target; the
 * errors of archive_plan_make. run() */
int archive_restore(const struct archive_restore_config *config, struct err_text *why) MUST_USE;
/* Removes the temporary files of a crashed restore, and the files of `all`. run() */
void archive_restore_remove_leftovers(struct env *e, const char *dir);

#endif
