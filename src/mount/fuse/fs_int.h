/* fs_int.h — private declarations of the module mount_fuse. It guarantees:
 *   - Each change of a database's file goes to rq/mount_replica.h, or fails with a logged reason.
 *   - SQLite gets no lock on any other file, unless --local names it.
 *   - The process that holds /dev/fuse never waits for its own mount. So it can always be killed,
 *     and the kernel then fails all pending calls.
 *
 * Terms:
 *   covered directory   the directory on disk that the mount hides; it stores the local files
 *   local file          any file that does not belong to a database
 *   placeholder         a text file in the covered directory, at the path of a database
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
    FS_URLS_BYTES = 16 * 1024,
    FS_SQLITE_LOCKS_AT = 0x40000000, /* fileformat2.html §1.4 */
    FS_SQLITE_LOCKS_BYTES = 512,
    FS_KINDS = MOUNT_JOURNAL + 1,
    FS_RENAME_EXCHANGE = 2, /* of renameat2(2); older C libraries lack it */
    FS_CACHED_S = 10,       /* how long the kernel keeps names, and attributes of local files */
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
    int64_t staleness_ns, timeout_ns;
    bool allow_other, imports, help;
    char **program; /* ends with NULL, and may be empty */
};

/* An inode of the kernel; its address is the number. */
struct fs_node {
    dev_t device; /* with inode: the file in the covered directory */
    ino_t inode;
    uint64_t references;    /* of the kernel, of children, and of its database */
    struct fs_node *parent; /* with name: where the file was last seen */
    char *name;
    int pinned;                           /* O_PATH, if that name was removed; else -1 */
    bool embedded;                        /* in struct fs or struct fs_database */
    struct fs_database *_Atomic database; /* NULL: a local file. It is set only once */
    enum mount_kind kind;
    atomic_bool cache_is_suspect; /* the kernel may have bytes that were refused in a local file */
    atomic_uint plain_writers;    /* handles with is_plain_writer */
    atomic_uint slow_commits;     /* of a directory: those of fs_journal.c in it */
    struct list lockers;          /* fs_locks.c */
};

struct fs_database { /* exists until the mount ends */
    char name[FS_NAME_BYTES];
    struct fs *fs;
    struct fs_node *_Atomic main;   /* the node of its placeholder; NULL: it was dropped */
    struct fs_node nodes[FS_KINDS]; /* of the other files */
    struct stat facts;              /* of the placeholder */
    atomic_uint handle_count;       /* of programs */
    atomic_bool was_opened;
    atomic_int writing_thread;      /* the last one that has asked for a write lock; 0: unknown */
    _Atomic uint64_t cluster_bytes; /* the size that is shown until was_opened; 0: unknown */
    pthread_mutex_t channel_mutex;
    int channel;         /* to the thread of the cache process that maps SHM; -1: none */
    atomic_bool guarded; /* this and the rest: fs_guards.c */
    pthread_mutex_t lock_mutex;
    int lock_fd; /* of the placeholder; -1: it is not locked */
};

/* n: a file of a database. Returns true if that database was dropped since n was looked up. */
static inline bool fs_node_is_stale(const struct fs_node *n)
{
    const struct fs_node *main_node = n->database->main;

    if (n->kind == MOUNT_MAIN)
        return main_node != n;
    return main_node == NULL;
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
    struct fs_watch watch;
};

struct fs_identity {
    struct client_http *link; /* sends nothing; it has the cluster of all links */
    int state_fd;             /* the directory of the replicas */
    pthread_mutex_t mutex;    /* held while the file is written */
    _Atomic uint64_t stored;  /* the cluster in that file; 0: none */
    char option[24];          /* its text at the start */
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
    struct fs_removal *removals; /* fs_journal.c */
    unsigned worker_count;
    struct env_log_limit refusals;

    atomic_uint idle_workers, lock_waiters;
    atomic_uint changes; /* running calls that may be a COMMIT or need the cache process */
    atomic_bool stopping, ended;
    atomic_uint url_index;           /* of the node that has answered last */
    _Atomic uint64_t unreachable_ns; /* no lookup asks the cluster before this time */
    pid_t cache_pid;                 /* 0: none */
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
/* Paths are relative to the directory. Returns true and name if the path is one for a database. */
bool fs_options_database(const struct fs_options *o, struct slice path, char name[FS_NAME_BYTES]);
/* The inverse: writes the path of the database with this name. */
void fs_options_path(const struct fs_options *o, const char *name, char path[PATH_MAX]);
bool fs_options_is_local(const struct fs_options *o, const char *path);
/* Returns true if --db names a file below this path. */
bool fs_options_is_parent(const struct fs_options *o, const char *path);
/* Writes the URLs of a database on all nodes, with commas. name "": of the list of databases. */
void fs_options_urls(const struct fs_options *o, const char *name, char urls[FS_URLS_BYTES]);

/* ---- fs_util.c ------------------------------------------------------------------------------- */

/* Logs the reason, and returns error. */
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

/* ---- fs_identity.c --------------------------------------------------------------------------- */

/* Makes the stored cluster the default of --cluster. Call it before the first request. */
int fs_identity_load(struct fs *fs, int state_fd, struct err_text *why) MUST_USE;
/* Returns true if the replicas are of another cluster than that of --cluster. */
bool fs_identity_is_moving(const struct fs *fs);
/* Call it after each successful request. A failure is logged, and the next call tries again. */
void fs_identity_store(struct fs *fs);

/* ---- fs_cluster.c: these also fail with ERR_DENIED and ERR_UNREACHABLE ----------------------- */

/* Returns 0 if it exists; ERR_NO_DATABASE only if the leader says so. */
int fs_cluster_find(struct fs *fs, const char *name, struct err_text *why) MUST_USE;
uint64_t fs_cluster_size(struct fs *fs, const char *name); /* in bytes; 0 after any error */
/* Appends the ordered names, each in FS_NAME_BYTES. */
int fs_cluster_list(struct fs *fs, struct buf *names, struct err_text *why) MUST_USE;
/* Creates it unless it exists. It waits for a leader. */
int fs_cluster_create(struct fs *fs, const char *name, struct err_text *why) MUST_USE;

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
/* *out has a reference for the caller. */
int fs_tree_find(struct fs *fs, const struct fs_place *p, struct fs_node **out, struct stat *st);
int fs_tree_remove(struct fs *fs, const struct fs_place *p, int flags); /* of unlinkat(2) */
int fs_tree_rename(struct fs *fs, const struct fs_place *from, const struct fs_place *to,
                   unsigned flags);
void fs_tree_fini(struct fs *fs);

/* ---- fs_databases.c -------------------------------------------------------------------------- */

enum fs_content { FS_OTHER, FS_PLACEHOLDER, FS_SQLITE };
enum fs_content fs_content_of(struct slice start);
enum fs_content fs_content_take(int fd); /* reads the start, and closes fd, which may be -1 */

struct fs_database *fs_database_known(struct fs *fs, const char *name); /* NULL: none */
/* Returns the WAL, SHM or JOURNAL of a database that this name is; NULL: none. */
struct fs_node *fs_databases_companion(struct fs *fs, const struct fs_place *p);
/* Like fs_tree_find, but also finds the files of databases, even a WAL or journal that does not
 * exist. *st is valid only for a local file. asks_cluster: if the name has no placeholder yet. */
int fs_databases_find(struct fs *fs, const struct fs_place *p, bool asks_cluster,
                      struct fs_node **out, struct stat *st);
/* Returns ENOENT, with *st of an empty file, if it does not exist; ESTALE after a drop. */
int fs_database_stat(struct fs_node *n, struct stat *st);
/* At a lock of SQLite on a local file: makes it a database, or allows or refuses the lock. */
int fs_database_adopt(struct fs *fs, struct fs_node *n);
/* Removes the placeholder, unless a program has the database open. Returns true if it was removed. */
bool fs_database_dropped(struct fs_database *d);
/* Makes the placeholders in the top directory match the cluster, if that answers. */
void fs_databases_refresh(struct fs *fs);
/* Before the mount: imports local SQLite files with the name of a database, or refuses them. */
int fs_databases_prepare(struct fs *fs, struct err_text *why) MUST_USE;
void fs_databases_fini(struct fs *fs);

/* ---- fs_guards.c ----------------------------------------------------------------------------- */

/* Makes the path of a WAL, SHM or JOURNAL that of its main file. Returns which it was. */
enum mount_kind fs_ending_cut(char *path);
/* Creates the missing guards. Without an error, SQLite may open the WAL or journal. */
int fs_guards_create(struct fs_database *d);
void fs_guards_remove(const struct fs *fs, const char *name); /* of an unused database */
/* Returns true if the covered file is open. Only its owner, or CAP_LEASE, can find that out. */
bool fs_guards_is_open(const struct fs *fs, const char *name);
/* Locks the placeholder, for a handle that is in handle_count. waits: up to a second. */
int fs_guards_lock(struct fs_database *d, bool waits);
void fs_guards_release(struct fs_database *d); /* decrements handle_count, and unlocks at 0 */
int fs_guards_check_new(struct fs *fs, const struct fs_place *p); /* before a local file is made */

/* ---- fs_paths.c ------------------------------------------------------------------------------ */

/* thread: the caller of a request. If /proc does not show it, nothing is refused. */
void fs_paths_watch(struct fs_handle *h, pid_t thread); /* when it opens MAIN or SHM */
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

/* ---- fs_journal.c: thread is the caller of a request ----------------------------------------- */

/* unlink(2) of the journal, which is a COMMIT. ESTALE: the kernel shall repeat the call. */
int fs_journal_remove(struct fs_database *d, struct fs_node *directory, pid_t thread);
/* The thread has closed a journal, so its next unlink(2) is another COMMIT. */
void fs_journal_forget(struct fs *fs, pid_t thread);
/* Returns true if the kernel is repeating that call, for which the journal must still exist. */
bool fs_journal_is_being_removed(struct fs_database *d, pid_t thread);
/* For a request that holds no lock of the directory: waits for the COMMIT of this thread, if any. */
void fs_journal_await(struct fs *fs, const struct fs_node *directory, pid_t thread);

/* ---- fs_host.c ------------------------------------------------------------------------------- */

/* Creates fs->mount. directory: of the replicas, borrowed until fs_host_destroy. */
int fs_host_create(struct fs *fs, const char *directory, struct err_text *why) MUST_USE;
void fs_host_destroy(struct fs *fs);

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
#define FS_FIELD(name) __typeof__(fuse_##name) *name;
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
/* Refuses a local SQLite file at this path, if it is that of a database. */
int fs_files_refuse_copy(struct fs *fs, const char *path);
void fs_names_register(struct fuse_lowlevel_ops *ops);

#endif
