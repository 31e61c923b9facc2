/* mount_replica.h — the databases of a cluster as files that any SQLite can use (docs/internals/mount.md).
 * It keeps a replica of each database that is in use, and answers the reads, writes and fcntl(2)
 * locks of its four files. `rqlite mount` calls it from FUSE, and the simulator from a VFS.
 *
 * All functions block, and may be called by many threads at once, which env must accept as run().
 * Each refusal is logged with its reason, except an ordinary conflict of locks. */
#ifndef RQ_MOUNT_REPLICA_H
#define RQ_MOUNT_REPLICA_H

#include <rq/client_pages.h>
#include <rq/env.h>
#include <rq/wire/host.h>

enum mount_kind { MOUNT_MAIN, MOUNT_WAL, MOUNT_SHM, MOUNT_JOURNAL };

/* ---- what a mount needs besides env ---------------------------------------------------------- */

struct mount_link;   /* defined by the host: a struct client_pages and its connection */
struct mount_store { /* offset and length are multiples of 4 */
    uint64_t offset;
    struct slice bytes;
};
struct mount_load {
    enum mount_kind kind; /* MAIN or SHM */
    uint64_t offset;
    size_t len; /* at most 32 KB, within the file */
};
enum { MOUNT_LOADS_MAX = 64 };

/* `database` is always its name in the cluster. All arguments are borrowed for the call. */
struct mount_host {
    void *ctx;
    /* One mutex. wait() releases it until wake() for the same channel, at most for ns, and may
     * return early. wake() concerns all that wait. Both are called with the mutex. */
    void (*lock)(void *ctx);
    void (*unlock)(void *ctx);
    void (*wait)(void *ctx, const void *channel, uint64_t ns);
    void (*wake)(void *ctx, const void *channel);
    /* Starts a thread that nobody joins. Returns 0 or ERR_NOMEM. Called with the mutex. */
    int (*spawn)(void *ctx, void (*run)(void *argument), void *argument);

    /* The other functions are called without the mutex. */

    /* Within a lock or mount_confirm: returns true if its program only waits for that call to exit. May be NULL. */
    bool (*caller_is_killed)(void);

    /* Does not connect. Its struct client_pages needs no cache. Returns NULL if memory is short. */
    struct mount_link *(*link_create)(void *ctx, const char *database,
                                      struct client_pages **remote);
    void (*link_destroy)(struct mount_link *link);
    /* Completes an operation, like client_http_run. It calls continues() before each repeated
     * attempt, and at least every 250 ms while it waits for a response; after `false` it drops the
     * request and returns ERR_BUSY. continues may be NULL. */
    int (*link_run)(struct mount_link *link, int rc, bool (*continues)(void *argument),
                    void *argument);

    /* Programs may cache and map MAIN and SHM, but no other file. This stores bytes in that cache,
     * one part after the other, and returns 0 when all programs see them; or ERR_IO. It may use
     * files with MOUNT_OPEN_CACHE. MAIN: whole pages, which mount_read already returns. SHM: like
     * a program's stores to its mapping, each aligned word at once. */
    int (*cache_store)(void *ctx, const char *database, enum mount_kind kind,
                       const struct mount_store *parts, size_t count);
    /* Reads up to MOUNT_LOADS_MAX parts as a program would, and puts them into dst one after the
     * other. Before that, it waits until the mount has been told of each change that a program has
     * made to the cache of MAIN. word: NULL, or 4 bytes to store in SHM on the way, as by cache_store.
     * Returns 0 or ERR_IO. */
    int (*cache_load)(void *ctx, const char *database, const struct mount_load *parts, size_t count,
                      uint8_t *dst, const struct mount_store *word);
    /* Empties the cache of MAIN. It may wait for running writes. Returns 0 or ERR_IO. */
    int (*cache_drop)(void *ctx, const char *database);
    /* The replica was closed: close what these functions have kept open for it. */
    void (*cache_close)(void *ctx, const char *database);
};

constexpr uint64_t MOUNT_ANY_AGE = UINT64_MAX;

struct mount_config {
    struct env *env; /* files, time, random numbers and log; no timer, job or stream */
    struct mount_host host;
    const char *directory; /* of the replicas; it exists, and no other process uses it */
    /* A read transaction may miss the writes that were acknowledged within this time before it.
     * 0: none; MOUNT_ANY_AGE: reads need no cluster; else at least 100 ms. */
    uint64_t staleness_ns;
    bool holder_reads_locally; /* staleness_ns does not apply after mount_require_current(true) */
    /* A lock waits for a cluster that has not answered for up to this time. */
    uint64_t timeout_ns;
    uint64_t idle_ns;           /* a replica without open files is closed after so long */
    uint64_t kept_max;          /* or earlier, if there are so many replicas; 0: 1024 */
    uint32_t checkpoint_frames; /* at least 1; SQLite's default is 1000 */
};

struct mount;
/* config: copied, but its directory is borrowed. Returns NULL if memory is short. */
struct mount *mount_create(const struct mount_config *config) MUST_USE;
/* Makes mount_open and new locks fail, also those that wait. A pending COMMIT continues. */
void mount_stop(struct mount *m);
/* Closes all files, syncs the replicas, ends their threads, and frees m. No program may have access
 * any more, and no other call may be running. It does not begin a cache_store. */
void mount_destroy(struct mount *m);

/* Opens the replica in the background, and keeps it current for idle_ns from now. Errors are logged. */
void mount_keep(struct mount *m, const char *database);
/* required: each later mount_open of MAIN waits until the replica shows all writes that were
 * acknowledged before this call, however long that takes. `false` ends that. */
void mount_require_current(struct mount *m, bool required);
void mount_metrics(struct mount *m, struct buf *out); /* appends them in the format of Prometheus */
/* Sets the fields of a mount from lag_ms on. writing: gets the databases on which a program has a write
 * lock, as far as they fit. */
void mount_report(struct mount *m, struct wire_host *host, struct wire_host_work *writing);

/* ---- files ----------------------------------------------------------------------------------- */

/* The caller must not cache sizes, or whether WAL and JOURNAL exist. It does not contact the
 * cluster: MAIN and SHM always exist, and MAIN has at least one page. Returns 0, ERR_NOT_FOUND. */
int mount_size(struct mount *m, const char *database, enum mount_kind kind,
               uint64_t *bytes) MUST_USE;
/* unlink(2). It is allowed only where SQLite does it, and can be a COMMIT. Returns as mount_write. */
int mount_remove(struct mount *m, const char *database, enum mount_kind kind) MUST_USE;
/* For a database that the cluster no longer has: removes its replica in the background, unless the
 * replica is in use. */
void mount_forget(struct mount *m, const char *database);

struct mount_state {
    struct wire_version version; /* of the committed pages */
    uint64_t changed_ns;         /* of env_now_ns, when the replica got that version */
    bool is_dropped;             /* the cluster no longer has the database */
    bool is_complete;            /* MAIN alone has that version */
    bool is_quiet;               /* no transaction is open */
    bool needs_wal; /* MAIN stays incomplete because of a lock, although there are no commits */
};
/* Returns false if the replica is not open. */
bool mount_state(struct mount *m, const char *database, struct mount_state *out);
/* For readers other than SQLite: copies the commits to MAIN, as far as transactions allow. It waits
 * some seconds for the version `least`, which may be NULL. It uses cache_store. */
void mount_complete(struct mount *m, const char *database, const struct wire_version *least);

struct mount_file;
enum { MOUNT_OPEN_CACHE = 1 }; /* for cache_store: it never waits, and writes to MAIN are ignored */
/* Opens a file, also one that does not exist yet. If the replica is not open, this waits until it
 * is current, which can mean a full copy. continues: as for link_run; called with the mutex.
 * Returns 0 and *out; ERR_NO_DATABASE; ERR_DENIED; ERR_UNREACHABLE: no node has answered, and there
 * is no replica that was closed in order; ERR_CANCELED; ERR_NOMEM; an error of the disk. */
int mount_open(struct mount *m, const char *database, enum mount_kind kind, unsigned flags,
               bool (*continues)(void *argument), void *argument, struct mount_file **out) MUST_USE;
/* Returns false if the cache of this file must be dropped before open(2) returns. */
bool mount_keeps_cache(const struct mount_file *f);
/* For a reader that takes no lock: waits until the replica is as current as for a new transaction.
 * Returns 0; ERR_BUSY: the locks of a program keep commits from being published; or another error,
 * after which the replica may be too old. */
int mount_confirm(struct mount_file *f) MUST_USE;
/* close(2) of one descriptor, also by the end of a process: releases the owner's locks of the file.
 * Unlike in POSIX, a connection of SQLite keeps the locks that it has taken through another f. */
void mount_flush(struct mount_file *f, uint64_t owner);
void mount_close(struct mount_file *f); /* after the last descriptor and mapping; frees f */

/* *got < len only at the end of the file. Returns 0; ERR_IO; ERR_CORRUPT: the replica is damaged
 * there, and will be repaired. */
int mount_read(struct mount_file *f, void *dst, size_t len, uint64_t offset, size_t *got) MUST_USE;
/* The last write of a transaction returns when a quorum has synced it, so fsync(2) has nothing to
 * do. Returns 0; ERR_TIMEOUT: the outcome of the transaction is unknown. After any other error it
 * has not committed: ERR_PERMISSION: SQLite would not write this now; ERR_NOSPC; ERR_NOMEM; ERR_IO;
 * ERR_CORRUPT. process: as an owner of locks; 0: unknown. */
int mount_write(struct mount_file *f, uint64_t process, struct slice bytes,
                uint64_t offset) MUST_USE;
int mount_truncate(struct mount_file *f, uint64_t bytes) MUST_USE; /* returns as mount_write */
/* The cache was changed in a way that SQLite never uses: SHM without a mapping, or MAIN with one.
 * That is undone, and an open write transaction fails. */
void mount_distrust(struct mount_file *f);

/* F_SETLK for the bytes first to last. owner: the process, not 0. It can wait for the cluster's
 * writer: for a moment behind other clients, and otherwise up to timeout_ns. The lock that begins a
 * read waits up to timeout_ns for the replica to be current.
 * Returns 0; ERR_BUSY (EAGAIN); ERR_NOMEM; ERR_PERMISSION: no lock of SQLite,
 * or its transaction has lost an earlier one. */
int mount_lock(struct mount_file *f, uint64_t owner, enum env_file_lock lock, uint64_t first,
               uint64_t last) MUST_USE;
/* F_GETLK: returns the kind of a conflicting lock of another owner, or ENV_UNLOCKED. */
enum env_file_lock mount_lock_test(struct mount_file *f, uint64_t owner, enum env_file_lock lock,
                                   uint64_t first, uint64_t last);

#endif
