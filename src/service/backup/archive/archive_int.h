/* archive_int.h — private functions of the archive module. A file calls only files below it:
 *
 *   archive_verify.c                          what is intact, and the moments that it restores
 *   archive_writer*.c    archive_restore.c    rounds of uploads; the databases of one moment
 *   archive_snapshot.c   archive_plan.c       images and their manifest; the objects for a target
 *   archive_retention.c  archive_reader.c     what is removed; single segments, for the history
 *   archive_summary.c    archive_merge.c      what the store has; which small segments become one
 *   archive_owner.c                           whether a leader may upload
 *   archive_lineage.c                         the branch of a node, and of a restore
 *   archive_upload.c     archive_read.c       one object to the store, and from it
 *   archive_listing.c    archive_db.c         chains and ranges; a database that entries change
 *   archive_name.c  archive_claim.c  archive_file.c  archive_entry.c  archive_target.c    formats */
#ifndef RQ_ARCHIVE_INT_H
#define RQ_ARCHIVE_INT_H

#include <rq/archive/lineage.h>
#include <rq/catalog.h>
#include <rq/db.h>
#include <rq/env_proc.h>
#include <rq/node/export.h>
#include <rq/snapshot_store.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>

#include <inttypes.h>
#include <stdio.h>

/* ---- archive_target.c ------------------------------------------------------------------------ */

uint64_t archive_ms(int64_t wall_ns); /* rounded up */

/* ---- archive_name.c -------------------------------------------------------------------------- */

/* The name in its last record. It does not depend on the encryption, so that the program age can
 * convert objects. */
const char *archive_object_plain_name(struct archive_object o, char out[ARCHIVE_NAME_MAX]);
/* The names of segments and end markers begin with `prefix`, and sort by their `last`. Those with this one
 * begin with `first`. */
void archive_log_names(uint64_t cluster_id, uint64_t last, char prefix[ARCHIVE_NAME_MAX],
                       char first[ARCHIVE_NAME_MAX]);
/* Returns the cluster version in a name, whatever the form of its other parts. */
uint16_t archive_name_version(struct slice name);
/* Returns true for the name of an object of release 1.1 or earlier, and then sets its time. */
bool archive_name_parse_old(struct slice name, uint64_t *ms);
/* Returns the first index that a manifest can restore. Without segments, several databases are only
 * known to have their changes up to its base. */
static inline uint64_t archive_manifest_moment(const struct archive_object *m)
{
    return (m->flags & ARCHIVE_STANDALONE) && m->database_count > 1 ? m->base : m->last;
}
/* Returns the time when a snapshot began. It may lack any later write. */
static inline uint64_t archive_manifest_start_ms(const struct archive_object *m)
{
    return m->ms - min_u64(m->ms, m->duration_ms);
}
/* Returns the time of its first moment. With segments, that follows the last image. */
static inline uint64_t archive_manifest_moment_ms(const struct archive_object *m)
{
    return m->flags & ARCHIVE_STANDALONE ? archive_manifest_start_ms(m) : m->ms;
}
static inline bool archive_keys_equal(const struct archive_object *a,
                                      const struct archive_object *b)
{
    return a->keys == b->keys && a->encrypted == b->encrypted;
}

/* ---- archive_claim.c: run() ------------------------------------------------------------------ */

/* Replace the content of out. These three return 0, or an error of the store with `why`. */
int archive_claims_read(struct archive_claims *out, struct objstore *s, const atomic_bool *cancel,
                        struct err_text *why) MUST_USE;
/* members: copied into its content. It uses the file a->download_path. */
int archive_claim_store(const struct archive_access *a, const struct archive_claim *claim,
                        const struct wire_conf *members, struct err_text *why) MUST_USE;
/* LOOP. Returns the tag for a claim of this node. */
uint64_t archive_claim_tag(const struct node *n, const struct archive_claim *claim);
/* LOOP. Copies the claims that were stored with a secret of this node. Anyone with the keys of the store can
 * have made the others. */
void archive_claims_authenticate(const struct node *n, const struct archive_claims *all,
                                 struct archive_claims *out);
/* Returns the oldest claim of an owner in the present epoch. The store must have an owner. */
const struct archive_claim *archive_claims_first_of_epoch(const struct archive_claims *claims);
struct archive_parents archive_claims_parents(const struct archive_claims *claims);
int archive_claim_remove(const struct archive_access *a, const struct archive_claim *claim,
                         struct err_text *why) MUST_USE;

/* ---- archive_lineage.c, archive_owner.c: pure ------------------------------------------------ */

/* Returns true if a leader of this history has stored the claim. Without l->term, only its cluster is
 * compared. */
bool archive_lineage_has_claim(const struct archive_lineage *l, const struct archive_claim *claim);
/* Returns an id for a branch of this cluster that no object and no claim has. */
uint64_t archive_lineage_unused(const struct archive_listing *c, uint64_t cluster_id);
/* Returns the branch that a restore of the newest moment takes if no rival objects; 0: none, or several. */
uint64_t archive_lineage_current(const struct archive_listing *c, uint64_t export_id);

struct archive_claimant { /* what a confirmed leader knows besides its lineage */
    uint64_t last_change; /* of any database; 0: it has no data */
    uint64_t conf_index;
    uint64_t
        ordered_id; /* the rival from which the operator has told it to take the store; 0: none */
    uint64_t now_ms;
    const struct archive_claims *authentic; /* only these can stop the cluster */
};
struct archive_decision {
    enum {
        ARCHIVE_UPLOADS,
        ARCHIVE_YIELDS,   /* rival_id owns the store */
        ARCHIVE_REPLACED, /* by rival_id: the cluster must stop */
    } verdict;
    uint64_t rival_id;
    /* It must be stored first, and the store listed again; epoch 0: none. */
    struct archive_claim claim;
    bool is_unproven; /* it repeats a claim that anyone may have written, so it must get no tag */
};
/* l: with term and branch_id. The listing precedes the confirmation of the leader. */
struct archive_decision archive_owner_decide(const struct archive_listing *c,
                                             const struct archive_lineage *l,
                                             const struct archive_claimant *self);

/* ---- archive_listing.c ----------------------------------------------------------------------- */

/* Adds a segment or an end marker, unless the listing has it. Returns 0, ERR_NOMEM or ERR_TOO_BIG. */
int archive_listing_add(struct archive_listing *c, const struct archive_object *o) MUST_USE;
/* Lists only the segments and end markers of a cluster that end at `index` or later, and replaces those of
 * the listing. Errors as for archive_listing_read. run() */
int archive_listing_extend(struct archive_listing *c, struct objstore *s, uint64_t cluster_id,
                           uint64_t index, const atomic_bool *cancel,
                           struct err_text *why) MUST_USE;
/* Returns true if a reader of consecutive segments passes over o, because the next one begins with the same
 * entries, and is at least as long. */
static inline bool archive_segment_is_passed(const struct archive_object *o,
                                             struct archive_span all)
{
    return o + 1 < all.end && o[1].base == o->base;
}
/* Returns the object with the name of o; NULL: none. */
const struct archive_object *archive_listing_find(const struct archive_listing *c,
                                                  const struct archive_object *o);
/* Takes the objects whose cluster_id was set to 0 out of the listing. */
void archive_listing_compact(struct archive_listing *c);
/* kind: ARCHIVE_IMAGE or ARCHIVE_DROPPED. */
struct archive_span archive_listing_of_database(const struct archive_listing *c,
                                                uint64_t cluster_id, enum archive_kind kind,
                                                uint64_t id);
/* As archive_listing_image but with any keys, for a database that could not be read since the keys
 * have changed. */
const struct archive_object *archive_listing_former_image(const struct archive_listing *c,
                                                          const struct archive_object *manifest,
                                                          uint64_t id);
/* As archive_listing_image, for a piece. */
const struct archive_object *archive_listing_piece(const struct archive_listing *c,
                                                   const struct archive_object *manifest,
                                                   uint64_t id);
/* Returns the newest manifest that is not partial; NULL: none. */
const struct archive_object *archive_listing_complete(const struct archive_listing *c,
                                                      uint64_t cluster_id);
/* Returns the last manifest with this base; NULL: none. */
const struct archive_object *archive_listing_manifest(const struct archive_listing *c,
                                                      uint64_t cluster_id, uint64_t base);
/* Returns the newest end marker, with the highest newest_base and kept_base of all; last 0: none. */
struct archive_object archive_listing_end(const struct archive_listing *c, uint64_t cluster_id);
/* Returns the highest `last` of these objects; 0: there are none. */
uint64_t archive_listing_last(const struct archive_listing *c, uint64_t cluster_id,
                              enum archive_kind kind);
struct archive_span archive_listing_of_cluster(const struct archive_listing *c,
                                               uint64_t cluster_id);

/* ---- archive_merge.c ------------------------------------------------------------------------- */

/* Small segments with the entries base + 1 .. last. */
struct archive_run {
    uint64_t base, last;
    uint64_t count; /* 0: there are none */
    bool is_due;    /* else further segments may join them */
};
/* Returns the run that is merged next. least_base: earlier entries are not available. Pure. */
struct archive_run archive_merge_next(const struct archive_listing *c, uint64_t cluster_id,
                                      uint64_t least_base, const struct objstore_config *settings);
/* Removes some segments whose entries a merged one has, also from the listing. It ends at the first failure,
 * which is no error: a store may protect its objects for some time. run() */
void archive_merge_remove(const struct archive_access *a, struct archive_listing *c,
                          uint64_t cluster_id);

/* ---- archive_summary.c ----------------------------------------------------------------------- */

enum { ARCHIVE_RANGES_MAX = 64, ARCHIVE_HOLES_MAX = 8 };
/* The entries base + 1 .. last, which are missing before a stored segment. */
struct archive_hole {
    uint64_t base, last;
};
/* What the store contains. */
struct archive_summary {
    uint64_t branch_id;
    uint64_t index;    /* the next segment continues after it; 0: it needs a snapshot first */
    uint64_t entry_ms; /* time of the last segment that has one */
    struct archive_object manifest, end; /* the newest; last 0: none */
    uint64_t reach, reach_ms;            /* of the segments after that manifest */
    uint64_t oldest_base;                /* of a manifest */
    struct archive_object complete;      /* see archive_listing_complete; last 0: none */
    struct archive_run run;              /* the log must keep its entries */
    uint64_t gaps;
    uint32_t hole_count;
    struct archive_hole holes[ARCHIVE_HOLES_MAX]; /* the newest, ascending */
    bool needs_other_keys;                        /* to restore the newest moment */
    uint64_t ms;                                  /* time of the last listing or upload */
    uint32_t range_count;
    struct archive_range ranges[ARCHIVE_RANGES_MAX]; /* the newest, of all clusters */
};
/* id: of the cluster. The caller sets s->ms and s->run afterwards. */
void archive_summary_make(struct archive_summary *s, const struct archive_listing *c, uint64_t id,
                          const struct objstore_config *settings);
/* Returns the first hole that begins at this base or later; NULL: none. */
const struct archive_hole *archive_summary_hole(const struct archive_summary *s, uint64_t base);
bool archive_has_other_keys(const struct objstore_config *settings, const struct archive_object *o);
/* Writes the object of archive_status. error: "" for none. */
void archive_summary_write(const struct archive_summary *s, const struct archive_counters *c,
                           uint64_t cluster_id, const char *error, struct json_writer *w);

/* ---- archive_retention.c --------------------------------------------------------------------- */

/* The objects up to seen_index existed at seen_ns, by the monotonic clock. Those up to aged_index have
 * existed for some period by that clock. */
struct archive_ages {
    uint64_t seen_index, seen_ns, aged_index;
};
/* What the leader knows about the ages of its snapshots. Zeroed at first. */
struct archive_retention {
    /* Set by the caller. */
    uint64_t cluster_id;
    uint64_t now_ms;    /* the true time is not earlier; 0: unknown */
    bool is_store_full; /* so neither segments nor an end marker can be stored first */
    bool has_rival;     /* it may need the objects of a former owner */
    uint64_t stamp_ms;  /* with `timestamp`: of the oldest export; 0: unknown */
    /* Result: some manifests are removed only after an end marker has this kept_base. */
    uint64_t kept_base;
    struct archive_ages manifests, drops; /* private */
};
/* Remove some objects that no kept moment needs, also from the listing. Call it only if a quorum has
 * confirmed the leader after the listing was read, and while no snapshot is uploaded: otherwise an
 * upload may use a removed image as its parent. *more: further objects have expired. run() */
int archive_retention_apply(struct archive_retention *r, const struct objstore_config *settings,
                            const struct archive_access *a, struct archive_listing *c, bool *more,
                            struct err_text *why) MUST_USE;
/* The same for outdated claims, and for the whole branch of a former owner, once the retention period has
 * passed since the takeover. */
int archive_retention_of_owners(const struct archive_retention *r,
                                const struct objstore_config *settings,
                                const struct archive_access *a, struct archive_listing *c,
                                bool *more, struct err_text *why) MUST_USE;

/* ---- archive_read.c: run() ------------------------------------------------------------------- */

/* Pass an image and its ancestors to a new sink, which is complete afterwards. Errors and `bad` as for
 * archive_chain_read. */
int archive_chain_receive(struct archive_access *a, const struct archive_object *image,
                          struct snapshot_sink *sink, const struct archive_object **bad,
                          struct err_text *why) MUST_USE;
/* Objects that will be read soon. The small ones are downloaded at the same time. */
struct archive_prefetch {
    size_t count;
    const struct archive_object *at[OBJSTORE_PREFETCH_MAX];
};
/* Returns true if o is small and has not been downloaded ahead, so that a prefetch should begin with it. */
bool archive_prefetch_is_due(const struct archive_access *a, const struct archive_object *o);
/* Adds o if it is small. Returns false if p is full. */
bool archive_prefetch_add(struct archive_prefetch *p, const struct archive_object *o);
void archive_prefetch_run(const struct archive_access *a, const struct archive_prefetch *p);
/* Pass the entries from + 1 .. to to take(), once each and in order, as slices for archive_entry_take.
 * archive_listing_reach must include them. The cluster may merge their segments meanwhile. Errors as for archive_object_read. */
struct archive_replay {
    uint64_t cluster_id, from, to; /* `from` advances */
    archive_part_fn *take;
    void *ctx;
};
int archive_segments_read(struct archive_access *a, const struct archive_listing *c,
                          struct archive_replay replay, struct err_text *why) MUST_USE;
/* An archive_part_fn that applies the changes of the catalog which `catalog` does not have yet. */
int archive_catalog_apply(void *catalog, struct slice entries, struct err_text *why);

/* ---- archive_entry.c ------------------------------------------------------------------------- */

/* Removes the first entry from *rest. *ms: its time; 0: it has none. Returns 0 or ERR_CORRUPT. */
int archive_entry_take(struct slice *rest, struct db_entry *e, uint64_t *ms) MUST_USE;

/* ---- archive_file.c: run() ------------------------------------------------------------------- */

enum archive_record { ARCHIVE_RECORD_PART = 1, ARCHIVE_RECORD_END };

/* The local copy of an object. Zeroed at first. */
struct archive_file {
    struct env_file *file;
    uint64_t offset;      /* of the next write in the file, or of the next read in the plaintext */
    uint32_t crc;         /* of the last record */
    uint32_t written_crc; /* of all bytes that were written to the file */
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
bool archive_file_is_at_end(struct archive_file *f);
void archive_file_close(struct archive_file *f); /* also after errors; f is zeroed */

/* ---- archive_upload.c ------------------------------------------------------------------------ */

struct archive_uploader { /* all borrowed */
    struct env_proc *proc;
    struct node *node;
    struct objstore *store; /* nothing else may use it during an upload */
    const char *dir;
    const struct age_keys *recipients;
    const char *name; /* of its temporary file */
};
struct archive_upload {
    /* The upload sets its keys and checksum, the times of a segment, and the indexes and size of an image,
     * which includes `last`. */
    struct archive_object object;
    struct node_export_parent parents[NODE_EXPORT_PARENTS]; /* of an image */
    struct node_export_passed passed;                       /* by its earlier pieces */
    uint64_t piece_bytes; /* after so many, an image ends as a piece, and a segment early */
    struct slice content; /* of a manifest */
    /* Results. */
    uint64_t bytes; /* of the stored object */
    struct err_text why;
};
/* Upload u->object, in the body of by->proc. A node allows one segment and one image at a time. Whoever stops
 * the procedure must call node_export_cancel and entry_fetch_cancel in the same turn.
 *   returns  0
 *            ERR_IO          with `why`; the store may have the object
 *            ERR_NOSPC       the same, because the store is full
 *            ERR_NOT_READY   with `why`: the node cannot read the source
 *            ERR_NOT_FOUND   no connected member has the entries of the segment
 *            ERR_NOT_LEADER  the term of an image or a segment is over
 *            ERR_CANCELED    the procedure is stopping */
int archive_upload_run(const struct archive_uploader *by, struct archive_upload *u) MUST_USE;

/* ---- archive_snapshot.c: LOOP ---------------------------------------------------------------- */

struct archive_snapshot;
struct archive_snapshot_result {
    int rc; /* 0; ERR_NOT_LEADER: its term or branch has ended; ERR_NOT_READY: it is partial */
    struct err_text why;
    uint64_t bytes; /* that were stored; 0: none */
};
struct archive_snapshot_config { /* all borrowed */
    struct env *env;
    struct node *node;
    const char *dir; /* as for archive_start */
    const struct objstore_config *settings;
    void (*done)(void *ctx, const struct archive_snapshot_result *result); /* in a later turn */
    void *ctx;
};
/* Opens nothing yet. Returns NULL without memory. */
struct archive_snapshot *archive_snapshot_create(const struct archive_snapshot_config *config);
enum archive_snapshot_cause {
    ARCHIVE_IF_CHANGED, /* nothing is stored if the newest snapshot is complete and has all changes */
    ARCHIVE_ALWAYS,     /* at least a manifest is stored */
    ARCHIVE_IF_READABLE, /* it ends if the database that has failed last time still fails */
};
/* With the id of the branch in `at`: store a snapshot of the present catalog. One at a time.
 * Nothing else may use the store until done(). Returns 0, or ERR_NOMEM without calling done(). */
int archive_snapshot_begin(struct archive_snapshot *s, struct objstore *store,
                           const struct node_export_position *at,
                           enum archive_snapshot_cause cause) MUST_USE;
/* The next image of this database will be a full one, even if the database is unchanged. */
void archive_snapshot_distrust(struct archive_snapshot *s, uint64_t database_id);
/* stopped() is called once, in a later turn; done() is not. See archive_upload_run for the node. */
void archive_snapshot_stop(struct archive_snapshot *s, void (*stopped)(void *ctx), void *ctx);
void archive_snapshot_destroy(struct archive_snapshot *s); /* s may be NULL */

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
