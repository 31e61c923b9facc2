/* objstore.h — stores one object in an object store: Amazon S3 and compatible servers, Google Cloud
 * Storage, or a directory.
 *
 * Automatic backups are written to it, and automatic restores are read from it
 * (reference/backups.md, "Restores"). Functions marked run() block. Call
 * them in a job of lane READ, one at a time for each struct objstore. Each request has time limits, is
 * repeated after network and server errors, and ends soon after *cancel is set. Memory use does not
 * depend on the size of the object. */
#ifndef RQ_OBJSTORE_H
#define RQ_OBJSTORE_H

#include <rq/age.h>
#include <rq/env.h>
#include <rq/util/buf.h>
#include <stdatomic.h>

/* ---- configuration file ---------------------------------------------------------------------- */

enum objstore_use {
    OBJSTORE_BACKUP,
    OBJSTORE_LIST, /* as BACKUP, but a missing directory is not created */
    OBJSTORE_RESTORE,
    OBJSTORE_READ_BACKUP,      /* the file is that of a backup, and its identities are read */
    OBJSTORE_VERIFY,           /* as READ_BACKUP, but identities that cannot be read are left out */
    OBJSTORE_INSPECT,          /* as RESTORE, but the file need not name an identity */
    OBJSTORE_INSPECT_OWN_KEYS, /* as INSPECT, but no key file is read: the caller has the keys */
};

enum { OBJSTORE_RETENTION_S = 7 * 24 * 3600 }; /* the default with archive */

struct objstore_config {
    int64_t interval_ns; /* backup: > 0 */
    bool exports;        /* the single SQLite object of rqlite is written, or read */
    bool vacuum, no_compress, timestamp; /* backup: of that object */
    uint64_t replace;         /* backup: fingerprint of an object that may be replaced; 0: none */
    int64_t timeout_ns;       /* restore: > 0 */
    bool continue_on_failure; /* restore */
    bool archive;             /* backup: also write the log archive (docs/reference/backups.md) */
    int64_t archive_interval_ns, archive_snapshot_ns; /* with archive: > 0 */
    int64_t archive_retention_ns;   /* 0, only without archive: just the newest snapshot stays */
    bool omits_retention;           /* that value is the default */
    int64_t archive_grace_ns;       /* keeps the objects of a dropped or unreadable database */
    uint64_t archive_piece_bytes;   /* backup: a larger image or segment has several objects */
    uint64_t archive_backlog_bytes; /* backup: of log entries that wait for their upload */
    uint64_t
        archive_merge_count; /* with archive: of the small segments that become one; 0: none do */
    int64_t verify_interval_ns; /* backup; 0: the cluster does not verify it */
    uint64_t verify_bytes_per_s;
    /* For the caller, which encrypts and decrypts (reference/backups.md, "Encryption"); count 0: it
     * does not. The identities are read only for the uses that download. */
    struct age_keys recipients, identities;
    bool archive_allow_plaintext; /* plain objects are read although there are identities */
};

/* The object, and its server or directory. */
struct objstore;

/* Read the configuration file at path: expand environment variables, then parse JSON
 * (reference/backups.md, "Restores").
 *
 *   config   filled on success
 *   out      objstore_free frees it
 *   returns  0; ERR_INVALID, ERR_TOO_BIG, ERR_NOMEM, or the error of a file. why begins with
 *            "failed to read …" if it is the configuration file that cannot be read, else with
 *            "failed to parse …" or "failed to create …"
 *   run() */
int objstore_open(struct env *e, const char *path, enum objstore_use use,
                  struct objstore_config *config, struct objstore **out,
                  struct err_text *why) MUST_USE;
void objstore_free(struct objstore *s); /* may be NULL */
/* Checks only the keys and the types in a tree of config_parse. Returns 0 or ERR_INVALID. Pure. */
struct json_value;
int objstore_config_check(const struct json_value *root, struct err_text *why) MUST_USE;
/* For OBJSTORE_BACKUP: creates a file in the directory of a store of the type "file". Returns 0, also if the
 * disk is full or the store has another type; else an error with `why`. run() */
int objstore_write_test(struct objstore *s, struct err_text *why) MUST_USE;
/* Read the recipients that the configuration file names now. (The keys of the store itself are read again
 * when it refuses them.) Returns 0 with at least one; else as objstore_open, and *out is unchanged. run() */
int objstore_recipients_read(const struct objstore *s, struct age_keys *out,
                             struct err_text *why) MUST_USE;
/* *count, which must outlive s, includes each upload or listing of s while it is repeated after a
 * timeout. Other threads may read it. s: may be NULL. */
void objstore_count_stalls(struct objstore *s, atomic_uint *count);

/* Metadata of an object. It includes the cluster, because two clusters can reach the same index
 * with different data. */
enum { OBJSTORE_DESTINATION_MAX = 2048, OBJSTORE_ID_MAX = 64 };
struct objstore_mark {
    char id[OBJSTORE_ID_MAX];      /* id of the backup; see objstore_mark_of */
    char cluster[OBJSTORE_ID_MAX]; /* cluster of the backup; "": unknown, as in backups of rqlite */
};

/* keys: age_keys_tag of the backup. The id is "INDEX", or "INDEX-KEYS" if it is encrypted. Pure. */
struct objstore_mark objstore_mark_of(uint64_t cluster_id, uint64_t index, uint32_t keys);

/* Ends the id of a backup whose cluster has other databases too. */
#define OBJSTORE_MARK_DATABASES "_databases"
void objstore_mark_add_databases(struct objstore_mark *m);

static inline bool objstore_mark_equal(const struct objstore_mark *a, const struct objstore_mark *b)
{
    return strcmp(a->id, b->id) == 0 && strcmp(a->cluster, b->cluster) == 0;
}

/* What the store has under the name of a backup. */
enum { OBJSTORE_VERSION_MAX = 256 };
struct objstore_found {
    bool exists;
    bool hidden; /* the account may not read the name; `exists` is false */
    /* "": the object has none. If an object with a time in its name does not exist, a directory
     * reports the mark of the last such object. */
    struct objstore_mark mark;
    char version[OBJSTORE_VERSION_MAX]; /* ETag, generation, or size and checksum */
    uint64_t bytes;                     /* not for a directory */
    uint64_t fingerprint;               /* changes with the object; > 1 if it exists, else 0 */
};

/* Text for log lines, e.g. "s3://bucket/path". Borrowed until objstore_free. Any thread. */
const char *objstore_destination(const struct objstore *s);
/* Returns true for the type "file", whose objects can be on the disk of the node. Any thread. */
bool objstore_is_directory(const struct objstore *s);

/* ---- transfers ------------------------------------------------------------------------------- */

/* Find out whether an S3 server checks the conditions of writes, and log a warning if not
 * (reference/backups.md, "The export"). Does nothing once the server has answered. run() */
void objstore_conditions_test(struct objstore *s, const atomic_bool *cancel);

/* Read the state of the object.
 *   wall_ns     time for the name of the object (reference/backups.md, "The export"); 0: the name as
 * configured
 *   timeout_ns  limit for a time without progress; 0: only the limits of each request
 *   returns     0, also if there is no object; otherwise an error with `why`. run() */
int objstore_stat(struct objstore *s, int64_t wall_ns, int64_t timeout_ns,
                  struct objstore_found *out, const atomic_bool *cancel,
                  struct err_text *why) MUST_USE;

struct objstore_upload { /* all borrowed */
    const char *path;    /* of the file */
    const struct objstore_mark *mark;
    int64_t wall_ns;                       /* as for objstore_stat */
    const struct objstore_found *expected; /* result of objstore_stat for that time */
};
/* Store a file as the object, if the object is still as expected (reference/backups.md, "The export").
 *   returns  0          the object is complete
 *            ERR_STALE  another writer has changed the object, which stays as it is
 *            another error with `why`: the object is unchanged, or complete. run() */
int objstore_put(struct objstore *s, const struct objstore_upload *upload,
                 const atomic_bool *cancel, struct err_text *why) MUST_USE;

/* Copy the object into the file at path, which is not synced. If an interrupted call has left an
 * intact part of the same version there, a server sends only the rest. Other content is replaced.
 *   wall_ns     as for objstore_stat
 *   timeout_ns  limit for a time without progress; a broken download continues until then
 *   bytes       size of the object
 *   returns     0: the file has the length of the object, and its checksum if the store has one
 *               ERR_CORRUPT: the object itself does not have that checksum
 *               another error: there may be a part of the file. All with `why`. run() */
int objstore_get(struct objstore *s, int64_t wall_ns, const char *path, int64_t timeout_ns,
                 const atomic_bool *cancel, uint64_t *bytes, struct err_text *why) MUST_USE;

/* Limit the speed of all further downloads, which then log no progress. */
void objstore_download_limit(struct objstore *s, uint64_t bytes_per_s);

/* Log the progress of a restore every ten seconds: "VERB 3 of 9 MiB". *since_ns: 0 at first. total:
 * 0 if it is unknown. LOOP and run(). */
void objstore_progress(struct env *e, uint64_t *since_ns, const char *verb, uint64_t bytes,
                       uint64_t total);

/* ---- objects of the log archive -------------------------------------------------------------- */

/* These objects are in the folder "<name of the object>.archive". `name` is relative to it. All
 * functions are run(), and return 0 or an error with `why`. */

enum { OBJSTORE_ARCHIVE_OBJECTS_MAX = 1000 * 1000 }; /* that one configuration may retain */

/* If the name of the object begins with a time (reference/backups.md, "The export"), use the folder of
 * the name without it from now on, and return that Unix time in seconds; else 0. */
int64_t objstore_archive_unstamp(struct objstore *s);
/* After an error the object is absent or complete. */
int objstore_archive_put(struct objstore *s, const char *name, struct env_file *from,
                         uint64_t bytes, const atomic_bool *cancel, struct err_text *why) MUST_USE;
/* Replace the content of `into` by the object, as objstore_get does. */
int objstore_archive_get(struct objstore *s, const char *name, struct env_file *into,
                         int64_t timeout_ns, const atomic_bool *cancel,
                         struct err_text *why) MUST_USE;
/* Download small objects at the same time, so that objstore_archive_get finds them in memory. They replace
 * those of the previous call. An object that fails or is too large is left to objstore_archive_get. */
enum { OBJSTORE_PREFETCH_MAX = 16, OBJSTORE_PREFETCH_BYTES = 1024 * 1024 };
void objstore_archive_prefetch(struct objstore *s, const char *const *names, size_t count,
                               const atomic_bool *cancel);
/* Returns false if the previous call had this object and it was not read since, or if a call would do nothing:
 * for a directory, and with objstore_download_limit. */
bool objstore_archive_needs_prefetch(const struct objstore *s, const char *name);
/* Returns 0 also if the object does not exist. */
int objstore_archive_remove(struct objstore *s, const char *name, const atomic_bool *cancel,
                            struct err_text *why) MUST_USE;
/* Call visit() for each object, in any order. name: borrowed. */
struct objstore_visitor {
    void (*visit)(void *ctx, struct slice name);
    void *ctx;
};
int objstore_archive_list(struct objstore *s, struct objstore_visitor v, const atomic_bool *cancel,
                          struct err_text *why) MUST_USE;
/* The same for a subfolder, such as "owner/". The names do not include it. */
int objstore_archive_list_folder(struct objstore *s, const char *folder, struct objstore_visitor v,
                                 const atomic_bool *cancel, struct err_text *why) MUST_USE;
/* The same for the names that begin with `prefix`, from `first` on in the order of their bytes. `first` is
 * only the beginning of a name. */
int objstore_archive_list_from(struct objstore *s, const char *prefix, const char *first,
                               struct objstore_visitor v, const atomic_bool *cancel,
                               struct err_text *why) MUST_USE;
/* From now on, list and read the folder as it was at a time, by the versions of an S3 bucket.
 *   ms       Unix time, by the clock of the store
 *   returns  0; ERR_NOT_SUPPORTED: it is another type of store; ERR_TOO_BIG; an error of the store */
int objstore_archive_as_of(struct objstore *s, uint64_t ms, const atomic_bool *cancel,
                           struct err_text *why) MUST_USE;
/* Gets whether an S3 bucket has any version or delete marker of an object directly in the folder. It is false
 * if the server or the account cannot list versions. */
int objstore_archive_has_versions(struct objstore *s, bool *has, const atomic_bool *cancel,
                                  struct err_text *why) MUST_USE;
/* Returns true if two stores have the same bucket or directory, and the same archive folder. Their
 * servers are not compared. */
bool objstore_is_same_place(const struct objstore *a, const struct objstore *b);
/* Returns the Unix time, in seconds, in the name of the oldest backup that was made with `timestamp`;
 * 0: there is none, or their folder cannot be listed. */
int64_t objstore_oldest_stamp(struct objstore *s, const atomic_bool *cancel);

#endif
