/* sim_disk — the disk of one machine. It exists longer than the processes on it, and works with or
 * without a world.
 *
 *   cache    what a running process reads         ── env_file_read
 *   disk     the durable copy                     ── sim_disk_durable_*
 *   pending  the difference, in order: 512-byte sectors, file sizes, names
 *
 * env_file_write and similar calls change the cache and append to pending. env_file_sync moves the
 * sectors and the size of one file to the disk, env_dir_sync the names of one directory. A
 * process crash changes nothing. A power failure decides for each pending item: KEEP, DROP or TEAR;
 * then cache := disk. If a file has more than writeback_sectors pending, the oldest ones move to
 * the disk automatically, as in a kernel.
 *
 * Files are inodes: names and data are durable independently. env_dir_create is durable when it
 * returns (see env.h). Paths are separated by '/'; "a//b", "./a/b" and "a/b" are the same path. */
#ifndef SIM_DISK_H
#define SIM_DISK_H

#include <rq/env.h>
#include <stddef.h>
#include <stdint.h>

enum { SIM_SECTOR_BYTES = 512, SIM_PAGE_BYTES = 4096 };

struct sim_disk;

/* Result of a power failure for pending items, if the caller does not choose it for each item. In
 * every profile one of ten power failures keeps everything, and one of ten drops everything. */
enum sim_disk_profile {
    SIM_DISK_ORDERED,   /* a prefix in order remains; the last sector may be torn */
    SIM_DISK_WRITEBACK, /* sectors, sizes and names are independent; a rename is atomic */
    SIM_DISK_COW, /* for each file everything up to some point in order; names are independent; no
                   * torn sectors */
    SIM_DISK_NO_BARRIER, /* as WRITEBACK; names of different directories and data in any order; torn
                          * sectors are frequent */
    SIM_DISK_WEIRD, /* as NO_BARRIER; sectors and new file space may contain garbage; a rename may
                     * leave both names or neither */
    SIM_DISK_PROFILE_COUNT
};

/* Effect of a failed sync (Rebello et al., USENIX ATC 2020). In each mode a second sync returns 0
 * without effect. */
enum sim_disk_sync_eio {
    SIM_SYNC_EIO_CLEAN,  /* the cache keeps the new data and marks it clean: readable, never
                          * written, lost at a power failure */
    SIM_SYNC_EIO_REVERT, /* the cache has the old content again */
    SIM_SYNC_EIO_LATE,   /* this sync returns 0 without effect; the next one fails, and the data is
                          * marked clean */
    SIM_SYNC_EIO_RELOADABLE, /* like CLEAN, but ENV_FILE_RELOAD brings the old content back, as with
                              * ext4, XFS and Btrfs */
};

/* Rates in parts per million of operations. All zero: no faults. May be changed at any time. */
struct sim_disk_faults {
    uint32_t read_eio_ppm;
    uint32_t write_eio_ppm; /* nothing or a prefix is written */
    uint32_t sync_eio_ppm;
    enum sim_disk_sync_eio sync_eio_mode;
    uint32_t nospc_ppm; /* random failures in addition to the quota */
    uint32_t stall_ppm; /* an operation takes stall_min..stall_max longer */
    uint64_t stall_min_ns, stall_max_ns;
    uint32_t rot_ppm; /* per write: one bit flips in a random durable sector of any file */
};

struct sim_disk_config {
    bool hides_cache; /* env_file_read_cached is not supported */
    uint64_t seed;
    enum sim_disk_profile profile;
    bool hides_quota;       /* the whole size is reported as free */
    uint64_t foreign_bytes; /* used by other programs, beside the quota */
    uint64_t quota_bytes;   /* 0: no limit. Counts 4 KiB pages of the cached content */
    /* Cost of operations; the real cost is 50–150 % of these. */
    uint64_t read_ns, write_ns, sync_ns, ns_per_kib;
    uint32_t writeback_sectors; /* per file */
    bool unsafe_overwrite; /* garbage (WEIRD) also changes synced bytes in the same sector as a torn
                            * write */
    struct sim_disk_faults faults;
};
void sim_disk_config_default(struct sim_disk_config *c, uint64_t seed);

struct sim_disk *sim_disk_create(const struct sim_disk_config *c);
void sim_disk_destroy(struct sim_disk *d); /* may be NULL; no file may be open */
/* Returns a disk with the same content (cache, disk, pending). Pages are shared until one disk
 * writes them. Handles, locks, callbacks and armed counters are not copied; the random stream
 * starts from seed. The cost is proportional to the number of files and pending items. */
struct sim_disk *sim_disk_clone(const struct sim_disk *d, uint64_t seed);
/* Selects files by their normalised path. */
struct sim_disk_filter {
    bool (*accepts)(const void *ctx, const char *path);
    const void *ctx;
};
/* Like sim_disk_clone, but after a power failure that has lost all pending items. The clone has all
 * directories, and the selected files; files NULL: all. */
struct sim_disk *sim_disk_clone_synced(const struct sim_disk *d, uint64_t seed,
                                       const struct sim_disk_filter *files);
/* Returns a hash of the directories, and of the durable names, attributes and contents of the selected
 * files. If it is unchanged, so is the result of sim_disk_clone_synced. The content is not read, so
 * the value differs after a write of the same bytes, and between processes. */
uint64_t sim_disk_durable_version(const struct sim_disk *d, const struct sim_disk_filter *files);
/* May be changed at any time: quota, profile, faults, costs. */
struct sim_disk_config *sim_disk_config(struct sim_disk *d);

/* ---- power failure --------------------------------------------------------------------------- */

/* TEAR: a sector gets old and new bytes; else as KEEP */
enum sim_disk_outcome { SIM_DROP, SIM_KEEP, SIM_TEAR };
enum sim_disk_pending_kind {
    SIM_PENDING_SECTOR,
    SIM_PENDING_SIZE,
    SIM_PENDING_LINK,
    SIM_PENDING_UNLINK,
    SIM_PENDING_RENAME
};
struct sim_disk_pending {
    enum sim_disk_pending_kind kind;
    uint64_t inode;
    uint64_t value;   /* SECTOR: offset in bytes; SIZE: the new size */
    const char *path; /* LINK, UNLINK: the name; RENAME: the new name; else NULL. Borrowed until the
                       * next change */
};
/* Pending items of all files and directories, in the order of the operations. */
size_t sim_disk_pending_count(const struct sim_disk *d);
void sim_disk_pending_at(const struct sim_disk *d, size_t at, struct sim_disk_pending *out);
/* A power failure: the profile and the random stream of the disk decide the pending items. No
 * handle may be open (the crash of a host closes them). */
void sim_disk_power_cut(struct sim_disk *d);
/* As above; outcome[0 .. pending_count) decides. */
void sim_disk_power_cut_choose(struct sim_disk *d, const enum sim_disk_outcome *outcome);
/* Keep everything that is pending (a clean shutdown of the machine). */
void sim_disk_make_durable(struct sim_disk *d);

/* ---- crash points ---------------------------------------------------------------------------- */

/* Number of changing operations so far: open that creates, write, sync, truncate, rename, remove,
 * dir_create, dir_sync. Each is a crash point. After a crash at k, operations 1 .. k-1 have taken
 * effect. */
uint64_t sim_disk_ops(const struct sim_disk *d);
/* A counter that increases whenever the content of durable files, or their names, may change. */
uint64_t sim_disk_durable_changes(const struct sim_disk *d);

/* ---- content (for oracles and tests) --------------------------------------------------------- */

/* From the disk by durable name, or from the cache by cached name. Return 0 or ERR_NOT_FOUND. */
int sim_disk_durable_size(const struct sim_disk *d, const char *path, uint64_t *out) MUST_USE;
int sim_disk_durable_read(const struct sim_disk *d, const char *path, void *dst, size_t len,
                          uint64_t offset, size_t *got) MUST_USE;
int sim_disk_cache_size(const struct sim_disk *d, const char *path, uint64_t *out) MUST_USE;
int sim_disk_cache_read(const struct sim_disk *d, const char *path, void *dst, size_t len,
                        uint64_t offset, size_t *got) MUST_USE;
/* Returns true if after every possible power failure the path has the bytes that a process reads
 * now in [offset, offset + len), including name and size. */
bool sim_disk_range_is_durable(const struct sim_disk *d, const char *path, uint64_t offset,
                               uint64_t len);
bool sim_disk_is_durable(const struct sim_disk *d, const char *path); /* whole file, exact size */
/* Lists files in the order of names; durable: names on the disk, else in the cache. */
void sim_disk_list(const struct sim_disk *d, bool durable,
                   void (*file)(void *ctx, const char *path, uint64_t size), void *ctx);
uint64_t sim_disk_used_bytes(const struct sim_disk *d); /* counts towards the quota */
/* Create or remove a file, durable at once, as an operator would. */
void sim_disk_file_put(struct sim_disk *d, const char *path, const void *bytes, size_t len);
void sim_disk_file_erase(struct sim_disk *d, const char *path);
void sim_disk_wipe(struct sim_disk *d); /* replaces it by an empty disk; no file may be open */

/* ---- another process on the machine ---------------------------------------------------------- */

/* Like env_file_lock, for a second process. Also returns ERR_NOT_FOUND. Its locks stay with the
 * file if the name is removed, and end at a power failure. */
int sim_disk_other_lock(struct sim_disk *d, const char *path, enum env_file_lock lock,
                        uint64_t offset, uint64_t len) MUST_USE;
void sim_disk_other_exit(struct sim_disk *d);                        /* releases all its locks */
uint64_t sim_disk_inode(const struct sim_disk *d, const char *path); /* 0: no such file */
/* Returns the memory of env_file_map for that offset, borrowed until the file is closed; NULL: the
 * offset is not mapped. */
void *sim_disk_mapped(const struct sim_disk *d, const char *path, uint64_t offset);

/* ---- damage ---------------------------------------------------------------------------------- */

/* Flip a durable bit. The cache shows it too, if it has the same page without changes.
 * Returns 0, ERR_NOT_FOUND, or ERR_INVALID for an offset after the end. */
int sim_disk_flip(struct sim_disk *d, const char *path, uint64_t offset, unsigned bit) MUST_USE;
/* The same for a bit in the cache only. */
int sim_disk_flip_cached(struct sim_disk *d, const char *path, uint64_t offset,
                         unsigned bit) MUST_USE;
/* Flip a random bit of a durable file whose path contains `part` (NULL: any file). Returns false if
 * there is no such file. */
bool sim_disk_rot(struct sim_disk *d, const char *part);
/* One failure at the next operation of that kind. */
enum sim_disk_once {
    SIM_ONCE_READ_EIO,
    SIM_ONCE_WRITE_EIO,
    SIM_ONCE_SYNC_EIO,
    SIM_ONCE_NOSPC,
    SIM_ONCE_STALL,
    SIM_ONCE_COUNT
};
/* after_ops 0: the next operation fails. */
void sim_disk_fail_once(struct sim_disk *d, enum sim_disk_once kind, uint64_t after_ops);
/* The same for SIM_ONCE_STALL. The duration also applies to later stalls. */
void sim_disk_stall_once(struct sim_disk *d, uint64_t min_ns, uint64_t max_ns, uint64_t after_ops);
void sim_disk_cancel_failures(struct sim_disk *d); /* those of sim_disk_fail_once */
/* Tests that the trace hash depends on content: flips one bit in the n-th env_file_write from now
 * (1: the next). */
void sim_disk_flip_write(struct sim_disk *d, uint64_t nth);

/* ---- statistics ------------------------------------------------------------------------------ */

enum sim_disk_event {
    SIM_DISK_ROT,
    SIM_DISK_EIO_READ,
    SIM_DISK_EIO_WRITE,
    SIM_DISK_EIO_SYNC,
    SIM_DISK_NOSPC,
    SIM_DISK_STALL,
    SIM_DISK_TORN,
    SIM_DISK_DROPPED,
    SIM_DISK_KEPT,
    SIM_DISK_EVENT_COUNT
};
struct sim_disk_stat {
    uint64_t count[SIM_DISK_EVENT_COUNT]; /* TORN, DROPPED, KEPT: pending items at power failures */
    uint64_t reads, writes, syncs, bytes_read, bytes_written;
};
void sim_disk_stat(const struct sim_disk *d, struct sim_disk_stat *out);
/* Called for each injected fault. path: "" if no file is concerned. */
void sim_disk_on_event(struct sim_disk *d,
                       void (*fn)(void *ctx, enum sim_disk_event ev, const char *path,
                                  uint64_t offset),
                       void *ctx);

#endif
