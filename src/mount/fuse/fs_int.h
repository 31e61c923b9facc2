/* fs_int.h — private declarations of the module mount_fuse. It guarantees:
 *   - Each change of a database's file goes to rq/mount_replica.h, or fails with a logged reason.
 *   - SQLite gets no lock on any other file, and no SQLite file stays local, unless --local names it.
 *   - The result of an operation does not depend on the program that calls it, or on the times of files.
 *   - The process that holds /dev/fuse never waits for its own mount. So it can always be killed,
 *     and the kernel then fails all pending calls.
 *
 * Terms:
 *   covered directory   the directory on disk that the mount hides; it stores the local files
 *   local file          any file that does not belong to a database
 *   placeholder         a text file in the covered directory, at the path of a database
 *   configured path     one of --db, or NAME.db in the top directory
 *   declared path       one of --db, or with a usual ending: a SQLite file is imported when it gets there
 *   companion           the WAL, SHM or JOURNAL of a database
 *   guard               an empty directory in the covered directory, at the path of a companion
 *   cache process       a child that reads and writes the kernel's page cache (fs_cache.c)
 *
 * Unless stated otherwise, any thread may call a function, and an int is 0 or an errno. Functions
 * with `why` return 0 or an ERR_*. */
#ifndef RQ_FS_INT_H
#define RQ_FS_INT_H

#define _GNU_SOURCE
#define FUSE_USE_VERSION 35

#include <rq/client_http.h>
#include <rq/env_fetch.h>
#include <rq/mount_replica.h>
#include <rq/supervisor.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>

#include <errno.h>
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* In the covered directory it has the replicas; in the mount, the files of the cache process. */
#define FS_HIDDEN ".rqlite"

enum {
    FS_RULES_MAX = 64,
    FS_NAME_BYTES = WIRE_DATABASE_MAX + 1,
    FS_PATH_BYTES = WIRE_DATABASE_PATH_MAX + 1,
    FS_URLS_BYTES = 16 * 1024,
    FS_SQLITE_LOCKS_AT = 0x40000000, /* fileformat2.html §1.4 */
    FS_SQLITE_LOCKS_BYTES = 512,
    FS_KINDS = MOUNT_JOURNAL + 1,
    FS_RENAME_NOREPLACE = 1, /* of renameat2(2); older C libraries lack them */
    FS_RENAME_EXCHANGE = 2,
    FS_CACHED_S = 10, /* how long the kernel keeps names, and attributes of local files */
};

struct fs_options { /* texts are borrowed from argv or the environment; NULL: not given */
    struct client_http_options remote;
    struct supervisor_options supervisor;
    bool lists;
    const char *directory, *state, *suffix;
    struct fs_mapping {
        struct slice path; /* relative to the directory */
        const char *name;
    } mappings[FS_RULES_MAX];
    const char *locals[FS_RULES_MAX];
    size_t mapping_count, local_count;
    int64_t timeout_ns;
    uint64_t staleness_ns; /* this and the next field: as in struct mount_config */
    bool holder_reads_locally;
    bool allow_drop, allow_other, imports, help;
    char **program; /* ends with NULL, and may be empty */
};

enum fs_copy_state {
    FS_COPY_NONE,
    FS_COPY_WRITING,
    FS_COPY_REFUSED, /* it is still open, and a further write can complete it */
    FS_COPY_WATCHED, /* an accepted WAL or journal, or a refused file that stays: a write begins again */
    FS_COPY_ENDED, /* it was imported or refused, and removed */
};

enum fs_space { /* unless a file grows, its size does not show if it is complete */
                FS_SPACE_UNKNOWN, /* it has not been empty since its node exists */
                FS_SPACE_GROWS,
                FS_SPACE_SIZED, /* while it was empty, by ftruncate(2) or fallocate(2) */
};

struct fs_copy { /* fs_copy.c: a local file that may become a database when it is closed */
    pthread_mutex_t mutex; /* held during a write to the file, and during its import */
    _Atomic enum fs_copy_state state;
    int error;                      /* of the last attempt to import it */
    _Atomic uint64_t written_bytes; /* since it was empty, or else since its node exists */
    _Atomic enum fs_space space;
    atomic_bool is_held; /* it was closed with unwritten space; that holds a reference */
    bool is_new;         /* the file had no content before, so a refusal may remove it */
    ino_t marker;        /* the number of its marker; 0: none */
};

/* An inode of the kernel; its address is the number. */
struct fs_node {
    dev_t device; /* with inode: the file in the covered directory */
    ino_t inode;
    uint64_t references;    /* of the kernel, of children, and of its database */
    struct fs_node *parent; /* with name: where the file was last seen */
    char *name;
    struct fs_alias *aliases;             /* the other hard links that were seen */
    int pinned;                           /* O_PATH, if all these names were removed; else -1 */
    bool embedded;                        /* in struct fs or struct fs_database */
    struct fs_database *_Atomic database; /* NULL: a local file. It is set only once */
    enum mount_kind kind;
    atomic_bool cache_is_suspect; /* the kernel may have bytes that were refused in a local file */
    atomic_uint plain_writers;    /* handles with is_plain_writer */
    atomic_uint slow_changes;     /* of a directory: those of fs_retry.c in it */
    struct list lockers;          /* fs_locks.c */
    struct fs_copy copy;
};

struct
    fs_stamp { /* fs_current.c, with fs->mutex: the version that the modification time stands for */
    uint64_t sum, bytes;  /* bytes 0: none yet */
    struct timespec time; /* that it has got; a program can set an earlier one */
    bool was_copied;      /* a program other than SQLite has read it */
};

struct fs_original { /* an imported file, while its WAL or journal can still follow */
    atomic_int fd;   /* -1: none */
    struct fs_origin {
        uint64_t id;    /* of its database */
        uint64_t index; /* of the log, when the import was complete; 0: unknown */
    } origin;
};

struct fs_database { /* exists until the mount ends */
    char name[FS_NAME_BYTES];
    char path[FS_PATH_BYTES];
    struct fs *fs;
    struct fs_node *_Atomic main;   /* the node of its placeholder; NULL: it was dropped */
    struct fs_node nodes[FS_KINDS]; /* of the other files */
    struct stat facts;              /* of the placeholder */
    atomic_uint handle_count;       /* of programs */
    atomic_int unopened_wals;       /* the handles of the main file, less those of the WAL */
    atomic_int writing_thread;      /* the last one that has asked for a write lock; 0: unknown */
    atomic_int granted_thread, granted_process; /* the last ones that have got it */
    uint64_t
        writer_cpu_ns; /* the processor time of its process at the last report; for fs_host_report */
    atomic_bool is_read_only; /* the user of the cluster may not commit to it */
    struct fs_stamp stamp;
    atomic_bool is_new; /* a lock on this mount has created it, and it has been open since */
    pthread_mutex_t change_mutex; /* keeps programs from opening it; also for `original` */
    struct fs_original original;
    pthread_mutex_t channel_mutex;
    int channel;         /* to the thread of the cache process that maps SHM; -1: none */
    atomic_bool guarded; /* this and the rest: fs_guards.c */
    pthread_mutex_t lock_mutex;
    int lock_fd; /* of the placeholder; -1: it is not locked */
};

/* Each companion needs its own number. */
static inline ino_t fs_inode_of(ino_t placeholder, enum mount_kind kind)
{
    return placeholder ^ (ino_t)kind << 60;
}

/* n: a file of a database. Returns true if that database was dropped since n was looked up. */
static inline bool fs_node_is_stale(const struct fs_node *n)
{
    const struct fs_node *main_node = n->database->main;

    if (n->kind == MOUNT_MAIN)
        return main_node != n;
    return main_node == NULL;
}

/* Returns true for a companion whose path is still that of a local file, because a copy can follow. */
static inline bool fs_node_awaits_copy(const struct fs_node *n)
{
    return n->kind != MOUNT_MAIN && n->database->original.fd >= 0;
}

enum { FS_POINTS_MAX = 16 };
struct fs_watch { /* fs_paths.c: of the mounts of the process that has opened a file */
    pthread_mutex_t mutex;
    int table_fd;      /* its mountinfo; -1: none */
    bool is_verified;  /* its paths have led to this mount, with that table */
    bool awaits_lock;  /* the main file is open, and has not been locked yet */
    struct fs_points { /* where the process had this file system when it opened the file */
        uint64_t count;
        struct fs_point {
            uint64_t mount_id, path_hash;
            uint64_t is_reachable; /* 0 or 1; not a bool, because memcmp would compare padding */
        } at[FS_POINTS_MAX];
    } points;
};

struct fs_handle { /* an open file or directory */
    struct list link;
    struct fs_node *node;
    int fd;                          /* in the covered directory; -1: none */
    struct mount_file *_Atomic file; /* NULL: none yet */
    atomic_bool of_cache;
    atomic_bool is_plain_writer; /* a program can write with it, and has taken no lock of SQLite */
    atomic_bool has_locked;      /* it has asked for a lock of SQLite */
    int flags;                   /* of open(2) */
    bool found_empty;            /* it was opened for writing, and its local file was empty */
    pid_t opener;                /* the thread */
    struct fs_watch watch;
};

struct fs_identity {
    struct client_http *link; /* sends nothing; it has the cluster of all links */
    int state_fd;             /* the directory of the replicas */
    pthread_mutex_t mutex;    /* held while the file is written */
    _Atomic uint64_t stored;  /* the cluster in that file; 0: none */
    char option[24];          /* its text at the start */
};

enum { FS_HIDDEN_IDS = 64 };
struct fs_listing { /* fs_listing.c */
    pthread_t thread;
    bool has_thread;
    atomic_bool is_required; /* a successor must find all files, so the next lookup waits */
    atomic_uint removals;    /* of placeholders; an older list must not create them again */
    _Atomic uint64_t hidden_ids[FS_HIDDEN_IDS]; /* of databases that were reported as hidden */
    pthread_cond_t changed;                     /* this and the rest: with fs->mutex */
    bool is_wanted;              /* the thread shall fetch the list, or is doing so */
    uint64_t wanted_ns, next_ns; /* since when; and not again before */
    struct buf records;          /* of the last list */
};

enum { FS_ORIGINALS_MAX = 256 };
struct fs_imports {            /* fs_import.c, with fs->mutex */
    struct fs_import *running; /* those that have locked their path */
    void *
        refused; /* tsearch(3): the paths whose last main file was refused before a WAL had arrived */
    struct fs_database *latest[FS_ORIGINALS_MAX]; /* a ring of those that may have an original */
    unsigned count;
};

enum { FS_REASONS_MAX = 64 };
struct fs_reason {      /* fs_util.c */
    const char *format; /* of fs_refuse; NULL: unused */
    struct env_log_limit limit;
};

struct fs {
    struct fs_options options;
    char path[PATH_MAX]; /* of the mount point */
    atomic_uint device;  /* its minor number; 0: not known yet */
    char ca_cert[PATH_MAX + 32];
    bool locks_hidden; /* with --state: FS_HIDDEN exists only for its lock */
    struct env *env;
    struct mount *mount;
    struct fs_host *host;
    struct fs_identity identity;
    struct fuse_session *session;

    /* For nodes, and held while a name in the covered directory is resolved or changed. */
    pthread_mutex_t tree_mutex;
    void *nodes; /* tsearch(3) */
    struct fs_node root, hidden;
    struct stat hidden_facts; /* constant */

    /* For the next fields, lockers and facts. It is taken last, and never held during I/O. */
    pthread_mutex_t mutex;
    void *databases; /* tsearch(3) */
    struct list handles, workers;
    struct fs_retry *retries;
    unsigned worker_count;
    struct fs_reason reasons[FS_REASONS_MAX];
    struct fs_listing listing;
    struct fs_imports imports;
    atomic_bool
        default_is_vacant; /* its file was removed: it gets no placeholder while it is empty */

    atomic_uint idle_workers, lock_waiters;
    atomic_uint changes; /* running calls that may be a COMMIT or need the cache process */
    atomic_bool stopping, ended;
    atomic_uint url_index;          /* of the node that has answered last */
    struct fs_outage {              /* of the lookups of fs_cluster.c */
        _Atomic uint64_t began_ns;  /* of the first failure since a node has answered; 0: none */
        _Atomic uint64_t failed_ns; /* of the last failure */
        _Atomic uint64_t resume_ns; /* before this time, a lookup that may not wait fails at once */
    } outage;
    pid_t cache_pid;           /* 0: none */
    struct fs_result *results; /* fs_cache.c; mapped until the process ends */
    int cache_socket;
    struct supervisor *supervisor;
    struct fs_standby {
        pthread_t thread;
        bool has_thread;
        atomic_bool is_active; /* this host runs the program */
    } standby;
};

/* ---- fs_options.c ---------------------------------------------------------------------------- */

extern const char fs_usage[];
int fs_options_parse(struct fs_options *o, int argc, char **argv, struct err_text *why) MUST_USE;
bool fs_options_allows_stale_reads(const struct fs_options *o);
/* Paths are relative to the directory. Returns true and name if a database can have this path. */
bool fs_options_database(const struct fs_options *o, struct slice path, char name[FS_NAME_BYTES]);
bool fs_options_is_configured(const struct fs_options *o, const char *path);
bool fs_options_is_declared(const struct fs_options *o, const char *path);
/* Writes where a database is shown; "": nowhere. stored: its path in the cluster, or empty. */
void fs_options_path(const struct fs_options *o, const char *name, struct slice stored,
                     char path[FS_PATH_BYTES]);
#define FS_DERIVED_NAMES "*-????????????" /* a glob for the names that need a stored path */
bool fs_options_is_local(const struct fs_options *o, const char *path);
/* Returns true if --db names a file below this path. */
bool fs_options_is_parent(const struct fs_options *o, const char *path);
/* Writes the URLs of a database on all nodes, with commas. name "": of the list of databases. */
void fs_options_urls(const struct fs_options *o, const char *name, char urls[FS_URLS_BYTES]);

/* ---- fs_util.c ------------------------------------------------------------------------------- */

/* Logs the reason, and returns error. fmt must be a string literal. */
int fs_refuse(struct fs *fs, int error, const char *fmt, ...) PRINTF_LIKE(3, 4);
int fs_system_error(struct err_text *why, const char *what); /* from errno */
int fs_errno_of(int rc);                                     /* of a result of rq/mount_replica.h */
static inline int fs_errno_if(bool failed)
{
    return failed ? errno : 0;
}
struct fs_fd_path {
    char text[32];
};
struct fs_fd_path fs_fd_path(int fd); /* for calls that do not accept O_PATH */
bool fs_thread_start(void (*run)(void *argument), void *argument); /* detached */
bool fs_command_run(const char *const *argv);                      /* true: its status was 0 */
void fs_sleep(int milliseconds);
void fs_close(int fd); /* it may be -1 */
extern const char *const fs_endings[FS_KINDS];
/* Makes the path of a WAL, SHM or JOURNAL that of its main file. Returns which it was. */
enum mount_kind fs_ending_cut(char *path);

/* ---- fs_identity.c --------------------------------------------------------------------------- */

/* Makes the stored cluster the default of --cluster. Call it before the first request. */
int fs_identity_load(struct fs *fs, int state_fd, struct err_text *why) MUST_USE;
/* Returns true if the replicas are of another cluster than that of --cluster. */
bool fs_identity_is_moving(const struct fs *fs);
/* Call it after each successful request. A failure is logged, and the next call tries again. */
void fs_identity_store(struct fs *fs);

/* ---- fs_cluster.c: these also fail with ERR_DENIED and ERR_UNREACHABLE ----------------------- */

struct fs_record { /* a database whose creation is complete */
    char name[FS_NAME_BYTES];
    char path[FS_PATH_BYTES]; /* from fs_options_path */
    uint64_t id, altered_index;
    int64_t changed_ns; /* wall clock; 0: unknown */
};
enum fs_patience {
    FS_AWAIT_LEADER, /* a failure would fail a program's call: wait until an outage has lasted --timeout */
    FS_AWAIT_UNLESS_STALE, /* the caller could use what this host knows, if the user allows that */
    FS_ASK_ONCE,           /* the caller repeats it, or needs no answer */
};
/* Returns ERR_NO_DATABASE only if the leader says so. */
int fs_cluster_find(struct fs *fs, const char *name, enum fs_patience patience,
                    struct fs_record *out, struct err_text *why) MUST_USE;
/* Appends the struct fs_record of each database, ordered by name. all: else of FS_DERIVED_NAMES. */
int fs_cluster_list(struct fs *fs, bool all, enum fs_patience patience, struct buf *records,
                    struct err_text *why) MUST_USE;
/* Gets a version that has all acknowledged writes. */
int fs_cluster_version(struct fs *fs, const char *name, enum fs_patience patience,
                       struct wire_version *out) MUST_USE;

/* The others change the cluster, and wait for a leader.
 * ERR_TIMEOUT: the outcome is unknown. ERR_EXISTS, ERR_INVALID, ERR_NOSPC: a node has refused it. */
/* Creates the database unless it exists. *created: by this call. */
int fs_cluster_create(struct fs *fs, const char *path, bool *created,
                      struct err_text *why) MUST_USE;
/* With if_index 0 it creates the database; otherwise it replaces its content, unless that is newer. */
int fs_cluster_load(struct fs *fs, const char *path, struct env_fetch_body file, uint64_t if_index,
                    struct err_text *why) MUST_USE;
int fs_cluster_rename(struct fs *fs, const char *name, const char *path,
                      struct err_text *why) MUST_USE;
/* Moves it to the trash. */
int fs_cluster_remove(struct fs *fs, const char *name, struct err_text *why) MUST_USE;
void fs_cluster_drop_empty(struct fs *fs, const char *name); /* only if it has one page */
int fs_cluster_errno(int rc);

/* ---- fs_tree.c ------------------------------------------------------------------------------- */

struct fs_node *fs_node_of(struct fs *fs, fuse_ino_t number);
/* Returns a descriptor of the file in the covered directory, or -1 with errno. */
int fs_node_open(struct fs *fs, struct fs_node *n, int flags);
/* name: of a child of n; NULL: the path of n. */
int fs_node_path(struct fs *fs, struct fs_node *n, const char *name, char path[PATH_MAX]);
/* These add one reference, and release `count` of them. fs_node_forget accepts NULL. */
void fs_node_hold(struct fs *fs, struct fs_node *n);
void fs_node_forget(struct fs *fs, struct fs_node *n, uint64_t count);

struct fs_place { /* a name in a directory */
    struct fs_node *parent;
    const char *name; /* borrowed */
    int fd;           /* of the parent */
    char path[PATH_MAX];
};
/* Call fs_place_close also after an error. */
int fs_place_open(struct fs *fs, struct fs_node *parent, const char *name, struct fs_place *p);
void fs_place_close(struct fs *fs, struct fs_place *p);
/* The same for a path, which is borrowed. It follows no link. creates: missing directories. Call
 * fs_place_leave also after an error. */
int fs_place_reach(struct fs *fs, const char *path, bool creates, struct fs_place *p);
void fs_place_leave(struct fs *fs, struct fs_place *p);
/* Removes a file without a request of the kernel, which gets ESTALE for n from now on. */
void fs_tree_discard(struct fs *fs, struct fs_node *n);
/* Calls visit() for each regular file below the directory ("": the top one), until that returns
 * another result than 0, which is returned. deep: also in subdirectories. */
int fs_tree_walk(struct fs *fs, const char *directory, bool deep,
                 int (*visit)(struct fs *fs, const char *path, void *ctx), void *ctx);
/* *out has a reference for the caller. */
int fs_tree_find(struct fs *fs, const struct fs_place *p, struct fs_node **out, struct stat *st);
/* Makes the kernel ask for the attributes again. n may have been freed. */
void fs_tree_attributes_expire(struct fs *fs, const struct fs_node *n);
int fs_tree_remove(struct fs *fs, const struct fs_place *p, int flags); /* of unlinkat(2) */
int fs_tree_rename(struct fs *fs, const struct fs_place *from, const struct fs_place *to,
                   unsigned flags);
void fs_tree_fini(struct fs *fs);

/* ---- fs_content.c ---------------------------------------------------------------------------- */

enum fs_content { FS_OTHER, FS_PLACEHOLDER, FS_SQLITE };
enum fs_content fs_content_of(struct slice start);
enum fs_content fs_content_take(int fd); /* reads the start, and closes fd, which may be -1 */
int fs_content_open(int directory_fd, const char *name); /* for reading; -1 with errno */
const char *fs_content_variant(int fd);                  /* as wire_variant_refusal */
/* Returns NULL and the size of the database, or why the file cannot be imported. */
const char *fs_content_check(int fd, uint64_t *bytes);
uint32_t fs_content_page_bytes(int fd); /* of a SQLite file; 0: invalid */
/* Returns true if these bytes can be the start of a SQLite file, a WAL, its index or a hot journal. */
bool fs_content_has_magic(struct slice start, enum mount_kind kind);
bool fs_content_copy(int from, int to); /* `to` is empty; false with errno */

/* ---- fs_replay.c ----------------------------------------------------------------------------- */

/* Returns false if SQLite would ignore this WAL or journal. */
bool fs_replay_is_needed(int companion);
/* Changes the file as SQLite's recovery would. Returns NULL, or the reason for a failure. */
const char *fs_replay(int file, int companion, enum mount_kind kind);

/* ---- fs_databases.c -------------------------------------------------------------------------- */

/* Does nothing if the name exists. */
int fs_placeholder_create(struct fs *fs, const struct fs_place *p);
/* Turns the local file n into a placeholder. fd: of n, for writing. bytes: its expected size. */
int fs_placeholder_convert(struct fs *fs, struct fs_node *n, int fd, const char *path, off_t bytes);
/* Converts an empty local file, as from touch(1), if the cluster has a database with its path. */
void fs_placeholder_claim(struct fs *fs, const struct fs_place *p);
bool fs_placeholder_is_at(struct fs *fs, const char *path);
int fs_placeholder_visit(struct fs *fs, const char *path,
                         void *ctx); /* the same for fs_tree_walk */
/* Returns the database whose placeholder is at the path, or NULL. creates: a missing placeholder. */
struct fs_database *fs_database_at(struct fs *fs, const char *path, bool creates);
/* Gives it the owner, mode and times of another file. */
void fs_database_inherit(struct fs_database *d, const struct stat *st);
/* From now on no WAL or journal can follow its import. It waits for change_mutex. */
void fs_database_settle(struct fs_database *d);
struct fs_database *fs_database_known(struct fs *fs, const char *name); /* NULL: none */
/* Returns the WAL, SHM or JOURNAL of a database that this name is; NULL: none. */
struct fs_node *fs_databases_companion(struct fs *fs, const struct fs_place *p);
/* Like fs_tree_find, but also finds the files of databases, even a WAL or journal that does not
 * exist. *st is valid only for a local file. asks_cluster: if the name has no placeholder yet. */
int fs_databases_find(struct fs *fs, const struct fs_place *p, bool asks_cluster,
                      struct fs_node **out, struct stat *st);
/* Removes the placeholder, unless a program has the database open. Returns true if it was removed. */
bool fs_database_dropped(struct fs_database *d);
void fs_database_released(struct fs_database *d);     /* after each release of a handle */
bool fs_database_await_closed(struct fs_database *d); /* false: a program still has it open */
/* Moves it to the trash, or with a path renames it. Both need --allow-drop. */
int fs_database_remove(struct fs_database *d, const char *new_path);
/* Frees its path for another file: by fs_database_remove, or because it is an empty `default`. */
int fs_database_vacate(struct fs_database *d);
bool fs_default_has_path(const struct fs *fs, const char *path);
/* Returns an if_index if this is the path of `default`, and that is empty; otherwise 0. */
uint64_t fs_default_empty_index(struct fs *fs, const char *path);
void fs_databases_fini(struct fs *fs);

/* ---- fs_prepare.c ---------------------------------------------------------------------------- */

/* Before the mount: imports local SQLite files, or refuses those at configured paths. */
int fs_databases_prepare(struct fs *fs, struct err_text *why) MUST_USE;
/* Returns ERR_EXISTS if a local SQLite file has the path of this database. */
int fs_prepare_check_path(struct fs *fs, const struct fs_record *r, struct err_text *why) MUST_USE;

/* ---- fs_listing.c ---------------------------------------------------------------------------- */

int fs_listing_start(struct fs *fs, struct err_text *why) MUST_USE;
void fs_listing_stop(struct fs *fs); /* after fs->stopping was set */
/* Creates all missing placeholders, and removes those of dropped databases from the top directory. */
void fs_databases_refresh(struct fs *fs);
void fs_listing_refresh(struct fs *fs, struct fs_node *directory); /* before it is listed */
/* Creates the placeholders for stored paths, unless that was done a moment ago or takes long. Returns
 * true if there may be new ones. */
bool fs_listing_update(struct fs *fs);

/* ---- fs_current.c ---------------------------------------------------------------------------- */

/* Returns ENOENT, with *st of an empty file, if it does not exist; ESTALE after a drop. */
int fs_database_stat(struct fs_node *n, struct stat *st);
/* For these three, the kernel must not have locked the inode of the main file. */
bool fs_current_lookup(struct fs_database *d); /* false: the cluster no longer has it */
int fs_current_open(struct fs_handle *h);
void fs_current_flush(const struct fs_handle *h);

/* ---- fs_destination.c ------------------------------------------------------------------------ */

enum fs_destination {
    FS_KEEPS_LOCAL, /* the user has said so, or no database can have this path */
    FS_IMPORTS,     /* it is declared */
    FS_REFUSES, /* a SQLite file could be a database or an upload, and only the user knows which */
};
/* Returns what happens to a SQLite file that gets this path. For a WAL or journal, its main file decides. */
enum fs_destination fs_destination_of(struct fs *fs, const char *path);

/* ---- fs_copy.c ------------------------------------------------------------------------------- */

/* Writes to a local file. Sets bytes->len to the number of bytes that were written. */
int fs_copy_write(struct fs *fs, struct fs_handle *h, struct slice *bytes, off_t offset);
/* A local file has got another size without a write. */
void fs_copy_resized(struct fs_node *n, off_t former_bytes, off_t bytes);
/* At close(2) by this thread: imports a copy. is_last: the handle is released. */
int fs_copy_close(struct fs *fs, struct fs_handle *h, pid_t thread, bool is_last);
/* Returns NULL, or why a local file of this size is not known to be complete. */
const char *fs_copy_refusal(const struct fs_node *n, off_t bytes);
/* With copy.mutex. After the first, neither a refusal nor a crash removes the file. The second removes it. */
void fs_copy_keep(struct fs *fs, struct fs_node *n);
void fs_copy_discard(struct fs *fs, struct fs_node *n);
void fs_copy_release(struct fs *fs, struct fs_node *n); /* at its removal; n may be NULL */
void fs_copy_clean(struct fs *fs); /* before the mount: removes interrupted copies */

/* ---- fs_import.c ----------------------------------------------------------------------------- */

/* With copy.mutex. *is_wanted: otherwise n is an ordinary local file. */
int fs_import_at_close(struct fs *fs, struct fs_node *n, bool *is_wanted);
void fs_import_abandon(struct fs *fs, struct fs_node *n); /* before a refused file is removed */
/* Returns true if the local file n must not simply get this path. A file that cannot be opened may: if
 * it is a database, fs_import_at_lock decides when a program uses it. */
bool fs_import_is_needed(struct fs *fs, struct fs_node *n, const char *path);
/* Refuses the local file n as the new content of the database at this path, unless it is complete. */
int fs_import_check(struct fs *fs, struct fs_node *n, const char *path);
struct fs_change;
int fs_import_at_rename(struct fs *fs,
                        const struct fs_change *c);          /* all of rename(2) in that case */
int fs_import_move(struct fs_database *d, const char *path); /* rename(2) of a database */
/* At a lock of SQLite on a local file: makes it a database, or allows or refuses the lock. */
int fs_import_at_lock(struct fs *fs, const struct fs_handle *h, const struct fuse_ctx *caller);
void fs_import_fini(struct fs *fs);

/* ---- fs_guards.c ----------------------------------------------------------------------------- */

/* Creates the missing guards. Without an error, SQLite may open the WAL or journal. */
int fs_guards_create(const struct fs_node *n);
void fs_guards_clear(const struct fs_database *d); /* removes SQLite's files at their paths */
void fs_guards_remove(const struct fs *fs, const char *path); /* of an unused database */
/* Returns true if the covered file is open. Only its owner, or CAP_LEASE, can find that out. */
bool fs_guards_is_open(const struct fs *fs, const char *path);
/* Locks the placeholder, for a handle that is in handle_count. waits: up to a second. */
int fs_guards_lock(struct fs_database *d, bool waits);
void fs_guards_release(struct fs_database *d); /* decrements handle_count, and unlocks at 0 */
int fs_guards_check_new(struct fs *fs, const struct fs_place *p); /* before a local file is made */

/* ---- fs_paths.c ------------------------------------------------------------------------------ */

/* thread: the caller of a request. If /proc does not show it, it gets no lock. */
void fs_paths_watch(struct fs_handle *h, pid_t thread); /* when it opens MAIN or SHM */
/* When a local file is opened: records the mounts of the opener, if SQLite may commit with h. */
void fs_paths_note_local(struct fs *fs, struct fs_handle *h);
/* Refuses a process that would open the WAL in another directory. Fast if no mount has changed. */
int fs_paths_check_wal(struct fs_handle *h, pid_t thread);
/* Refuses a process whose main file is not that of the mount. It lists all its descriptors. */
int fs_paths_check_main(struct fs_database *d, pid_t thread);

/* ---- fs_cache.c ------------------------------------------------------------------------------ */

/* Forks the cache process. It begins with fs_cache_attach, when the mount answers. */
int fs_cache_fork(struct fs *fs, struct err_text *why) MUST_USE;
int fs_cache_attach(struct fs *fs, struct err_text *why) MUST_USE;
bool fs_cache_is_caller(const struct fs *fs, pid_t thread);
/* As in struct mount_host. */
int fs_cache_store(struct fs_database *d, enum mount_kind kind, const struct mount_store *parts,
                   size_t count) MUST_USE;
int fs_cache_load(struct fs_database *d, const struct mount_load *parts, size_t count, uint8_t *dst,
                  const struct mount_store *word) MUST_USE;
int fs_cache_drop(struct fs_database *d) MUST_USE;
void fs_cache_close(struct fs_database *d);

/* ---- fs_standby.c: only the main thread ------------------------------------------------------ */

int fs_standby_start(struct fs *fs,
                     struct err_text *why) MUST_USE; /* does nothing without --single */
void fs_standby_set_active(void *ctx, bool active);  /* for the supervisor; ctx: the struct fs */
void fs_standby_join(struct fs *fs);

/* ---- fs_list.c ------------------------------------------------------------------------------- */

void fs_list_register(struct fuse_lowlevel_ops *ops);
int fs_list_main(const char *directory); /* all of --list; returns the exit status */

/* ---- fs_caller.c ----------------------------------------------------------------------------- */

void fs_caller_set(pid_t thread); /* for the next wait of this thread; 0: unknown */
bool fs_caller_is_killed(void);

/* ---- fs_retry.c: thread is the caller of a request ------------------------------------------- */

struct fs_change { /* an unlink(2) or rename(2) that waits for the cluster */
    int (*run)(struct fs *fs, const struct fs_change *change);
    pid_t thread;
    struct fs_node *directory, *node; /* of the name that disappears */
    struct fs_node *replaced;         /* may be NULL */
    struct stat facts;                /* of node, if that is a local file */
    const char *path, *new_path;      /* new_path "": none */
};
/* change: copied. Returns the result of run(); or ESTALE: the kernel shall repeat the call. */
int fs_retry_run(struct fs *fs, const struct fs_change *change);
/* Returns true and the result, if this is the repeated call. */
bool fs_retry_result(struct fs *fs, pid_t thread, const char *path, int *error);
/* Returns true if the repeated call needs this name as it was before. Then it sets *st and *out, which
 * has a reference, or is NULL for a missing name. */
bool fs_retry_lookup(struct fs *fs, pid_t thread, const char *path, struct fs_node **out,
                     struct stat *st);
/* The thread has closed a journal, so its next unlink(2) is another COMMIT. */
void fs_retry_forget(struct fs *fs, pid_t thread);
/* For a request that holds no lock of the directory: waits for the change of this thread, if any. */
void fs_retry_await(struct fs *fs, const struct fs_node *directory, pid_t thread);

/* ---- fs_host.c ------------------------------------------------------------------------------- */

/* Creates fs->mount. directory: of the replicas, borrowed until fs_host_destroy. */
int fs_host_create(struct fs *fs, const char *directory, struct err_text *why) MUST_USE;
void fs_host_destroy(struct fs *fs);
void fs_host_report(void *fs, struct wire_host *host,
                    struct wire_host_work *work); /* for the supervisor */

/* ---- fs_session.c ---------------------------------------------------------------------------- */

/* All have had one symbol version, and the same arguments, since libfuse 3.0. */
/* clang-format off */
#define FS_LIBFUSE_FUNCTIONS(X) \
    X(session_mount) X(session_receive_buf) \
    X(session_process_buf) X(opt_free_args) X(req_userdata) X(session_fd) X(req_ctx) \
    X(req_getgroups) X(req_interrupted) X(add_direntry) X(reply_err) X(reply_none) \
    X(reply_entry) X(reply_create) X(reply_attr) X(reply_readlink) X(reply_open) X(reply_write) \
    X(reply_buf) X(reply_statfs) X(reply_lock) X(reply_ioctl) X(lowlevel_notify_inval_inode)
/* clang-format on */
extern struct fs_libfuse {
#define FS_FIELD(name) typeof(fuse_##name) *name;
    FS_LIBFUSE_FUNCTIONS(FS_FIELD)
    /* Newer headers make this name a macro. */
    struct fuse_session *(*session_new)(struct fuse_args *, const struct fuse_lowlevel_ops *,
                                        size_t, void *);
} libfuse;

int fs_session_load(struct err_text *why) MUST_USE;
/* Mounts, and starts the threads. If the connection is aborted, fs->ended is set, with a SIGCHLD. */
int fs_session_start(struct fs *fs, struct fuse_lowlevel_ops *ops, struct err_text *why) MUST_USE;
/* Unmounts what is at the path if its connection has ended. Returns false if that fails. */
bool fs_session_remove_ended(const char *path);
bool fs_session_is_unmounted(const struct fs *fs); /* by another process */
void fs_session_stop(struct fs *fs);               /* waits for running calls, and unmounts */

/* ---- fs_handle.c ----------------------------------------------------------------------------- */

/* Opens n for a request, and fills in fi. fd: transferred, if the file is open already; else -1. */
int fs_handle_open(fuse_req_t req, struct fs_node *n, int fd, struct fuse_file_info *fi);
static inline struct fs_handle *fs_handle_of(const struct fuse_file_info *fi)
{
    return (struct fs_handle *)(uintptr_t)fi->fh;
}
/* Sets *out; to NULL for a local file. The file may have become a database since it was opened. */
int fs_handle_file(struct fs_handle *h, struct mount_file **out);
void fs_handle_uncount(struct fs_handle *h); /* clears is_plain_writer */
void fs_handle_close(struct fs *fs, struct fs_handle *h);

/* ---- fs_locks.c, fs_files.c, fs_names.c: each adds its operations to the table --------------- */

void fs_locks_register(struct fuse_lowlevel_ops *ops);
void fs_locks_release(struct fs *fs, struct fs_handle *h); /* before fs_handle_close */
void fs_files_register(struct fuse_lowlevel_ops *ops);
/* Returns for how many seconds the kernel may keep these attributes. */
double fs_files_cached_s(const struct fs_node *n, const struct stat *st);
void fs_names_register(struct fuse_lowlevel_ops *ops);

#endif
