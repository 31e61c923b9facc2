/* archive.h — the log archive: copies committed log entries and snapshots to an object store, and
 * rebuilds the database of any index or time from them (docs/spec/operations.md §12).
 *
 * auto_backup starts the writer, auto_restore calls the restore, and the history reads single
 * segments. Only applied entries are uploaded, so an object is correct even if a former leader
 * wrote it. The store is the only state: a new leader continues after the last object that it
 * lists. A restore compares the checksum of the database after each segment, and fails if the
 * target is in a gap. */
#ifndef RQ_ARCHIVE_H
#define RQ_ARCHIVE_H

#include <rq/json.h>
#include <rq/objstore.h>

/* ---- writing: LOOP thread -------------------------------------------------------------------- */

struct archive;
struct node;

/* Archive the log of the open node n until archive_stop. Failures are logged and retried. Jobs run
 * in the READ lane, at most three at a time.
 *   path, dir  configuration file and data directory; borrowed until archive_destroy
 *   returns    0, or ERR_NOMEM if nothing was started */
int archive_start(struct env *e, struct node *n, const char *path, const char *dir,
                  struct archive **out) MUST_USE;
/* The node may stop after this call. stopped() is called once, in a later turn. */
void archive_stop(struct archive *a, void (*stopped)(void *ctx), void *ctx);
void archive_destroy(struct archive *a); /* after stopped(); a may be NULL */

struct archive_counters {
    uint64_t index;      /* last archived entry */
    uint64_t lag;        /* leader: applied entries after it, and 1 for missing copies; else 0 */
    uint64_t gaps;       /* in the archive of this cluster */
    uint64_t failures;   /* since the start */
    uint64_t success_ms; /* Unix time of the last complete round as leader; 0: none */
};
struct archive_counters archive_counters(const struct archive *a);
/* Returns the error of the last round; "": none. Borrowed until the next turn. */
const char *archive_error(const struct archive *a);
/* Writes the object `auto_backups.archive` of /status. */
void archive_status(const struct archive *a, struct json_writer *w);

/* ---- copies of the databases other than `default`: LOOP thread ------------------------------- */

struct archive_databases;
struct archive_databases_config { /* all borrowed */
    struct env *env;
    struct node *node;
    const char *path, *dir; /* as for archive_start */
    bool for_backup;        /* else for the log archive; a node allows one of each */
    /* Ends a round, in a later turn. rc: 0; ERR_NOT_LEADER: the term is over; else why has a text.
     * ERR_NOT_READY: the store has all databases but those that this node cannot read. */
    void (*done)(void *ctx, int rc, const char *why);
    void *ctx;
};
/* Opens nothing yet. Returns NULL without memory. */
struct archive_databases *archive_databases_create(const struct archive_databases_config *config);
/* On the leader of a cluster with a catalog: begin a round, after which the store has all these
 * databases as of `index` or later. One round at a time. Nothing is removed that a restore to retained_index or later needs, whatever its time is. */
void archive_databases_begin(struct archive_databases *d, uint64_t index, uint64_t retained_index);
struct env_task;
/* Stop as a part of a stopping task. It also calls node_export_cancel. */
void archive_databases_stop(struct archive_databases *d, struct env_task *owner);
void archive_databases_destroy(struct archive_databases *d); /* d may be NULL */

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
    uint64_t cluster_id;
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
        ARCHIVE_TARGET_NONE,
        ARCHIVE_TARGET_INDEX,
        ARCHIVE_TARGET_TIME,
        ARCHIVE_TARGET_LATEST
    } kind;
    uint64_t index;      /* INDEX */
    uint64_t ms;         /* TIME: Unix time */
    uint64_t cluster_id; /* 0: the only cluster in the archive */
};
/* Parse the values of -restore-to, -restore-index and -restore-cluster; "": not given. Returns 0 or
 * ERR_INVALID. */
int archive_target_parse(const char *time, const char *index, const char *cluster,
                         struct archive_target *out, struct err_text *why) MUST_USE;

struct catalog;
struct archive_restore_config { /* all borrowed */
    struct objstore *store;
    struct age_keys identities; /* for encrypted objects */
    bool allow_plaintext;       /* else plain objects are refused if there are identities */
    struct archive_target target;
    const char *dir;  /* for temporary files */
    const char *path; /* the SQLite file to create; it must not exist, and is not synced */
    /* For each object in turn. An incomplete snapshot remains there, for the next call. */
    const char *download_path;
    int64_t timeout_ns; /* as for objstore_get */
    const atomic_bool *cancel;

    /* The database for `path`, by its name at the target; empty: `default`. */
    struct slice database;
    uint64_t database_id; /* is used if no database had that name; 0: none */
    uint64_t *settings;   /* receives its WIRE_DATABASE_SETTINGS at the target; may be NULL */
    /* Not NULL, with `default`: an empty catalog, which receives the other databases. Each one that is
     * complete and has a last_index gets a file (archive_restore_path). One whose image is damaged
     * or missing is logged, and becomes WIRE_NOT_RESTORED. */
    struct catalog *others;
    /* With `others`; may be NULL. If `default` is damaged but there are others to restore, this
     * receives the reason, and the restore succeeds without a file at `path`. */
    struct err_text *default_damage;
    uint64_t first_index; /* catalog.first_index of the cluster; 0: unknown */
    bool is_online;       /* a node runs in dir, and keeps its reserve of disk space */
    /* For the target NONE, which reads the periodic backup. `default` is then left to the caller. */
    uint64_t backup_ms; /* of the backup; 0: the newest */
    bool may_be_absent; /* it is no error if the store lists no other databases */
};
/* Write the path of the file of a database in `others` to out. Pure. */
void archive_restore_path(const char *dir, uint64_t id, char *out, size_t cap);
/* Create the databases as they were at the target. run(). After an error there is no file at path.
 *   returns  0
 *            ERR_NOT_FOUND  the archive does not cover the target
 *            ERR_NO_DATABASE  the database did not exist at the target
 *            ERR_INVALID    the target must name a cluster
 *            ERR_CORRUPT    an object is damaged, or the replay has another result
 *            ERR_DENIED     the encryption of an object does not match the identities
 *            ERR_VERSION    an object has the format of another program version
 *            errors of the store and of files */
int archive_restore(struct env *e, const struct archive_restore_config *config,
                    struct err_text *why) MUST_USE;
/* Removes the temporary files of a crashed restore, and those of `others`. run() */
void archive_restore_remove_leftovers(struct env *e, const char *dir);

#endif
