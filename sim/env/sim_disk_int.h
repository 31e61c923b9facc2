/* sim_disk_int — private parts of the disk: contents of files, inodes, names, pending items, and
 * the functions that an environment calls for env_file_*. Files call only files further down:
 *
 *      sim_disk.c                            create, copy, destroy; read the content
 *      sim_disk_ops.c  sim_disk_power_cut.c  operations of env_file_*; the power failure
 *      sim_disk_rot.c  sim_pending.c         damage; changes between cache and disk
 *      sim_disk_sharing.c                    locks of byte ranges, and mappings
 *      sim_names.c                           inodes and names
 *      sim_file_pages.c                      bytes */
#ifndef SIM_DISK_INT_H
#define SIM_DISK_INT_H

#include "env/sim_disk.h"
#include <rq/env.h>
#include <rq/util/list.h>
#include <rq/util/prng.h>

/* ---- sim_file_pages.c: bytes in 4 KiB pages, shared until one copy writes them --------------
 */

struct sim_page {
    uint32_t refs;
    uint8_t bytes[SIM_PAGE_BYTES];
};
struct sim_content {
    struct sim_page_table *table; /* also shared until one copy changes it; NULL: only zeros */
    uint64_t size;
};
void content_fini(struct sim_content *m);
void content_share(struct sim_content *to, const struct sim_content *from); /* to: must be empty */
size_t content_read(const struct sim_content *m, void *dst, size_t len, uint64_t offset);
/* Does not change size. */
void content_write(struct sim_content *m, const void *src, size_t len, uint64_t offset);
void content_resize(struct sim_content *m,
                    uint64_t size); /* bytes after the new end become zeros */
void content_page_share(struct sim_content *to, const struct sim_content *from, size_t page);
const uint8_t *content_page(const struct sim_content *m, size_t page); /* never NULL */
/* True if both use the same page object. */
bool content_page_same(const struct sim_content *a, const struct sim_content *b, size_t page);
bool content_range_equal(const struct sim_content *a, const struct sim_content *b, uint64_t offset,
                         uint64_t len);
/* Two contents with the same version have the same pages. */
uint64_t content_version(const struct sim_content *m);

/* ---- the disk -------------------------------------------------------------------------------- */

struct sim_inode {
    uint64_t id;
    uint32_t refs; /* names (cache, disk), pending items and handles */
    uint32_t handles;
    uint32_t pending_count;
    bool late_error; /* SIM_SYNC_EIO_LATE: the next sync reports the error */
    bool may_reload; /* SIM_SYNC_EIO_RELOADABLE: clean pages may differ from the disk */
    bool locked;     /* by env_lock */
    bool protected;  /* by env_file_protect; durable at once. The process is not root */
    struct sim_mapping *mappings;
    uint64_t changed; /* number of the disk operation that changed its content last */
    struct sim_content cache, durable_copy;
    struct list pending; /* of sim_item.in_inode, in order */
};

struct sim_item {
    struct list in_disk;  /* in the order of the operations, for the whole disk */
    struct list in_inode; /* SECTOR and SIZE: in the inode; else in sim_disk.pending_names */
    enum sim_disk_pending_kind kind;
    struct sim_inode *inode; /* holds a reference */
    uint64_t value;
    char *path, *from;
    uint8_t bytes[]; /* SECTOR: 512 bytes, the content of the cache after the write */
};

struct sim_entry {
    char *path;
    struct sim_inode *cache, *durable_copy; /* each holds a reference; NULL: no such name */
};

/* A listing in progress. It is stored here because the callback may leave by longjmp. */
struct sim_listing {
    struct sim_listing *outer;
    size_t count;
    char *names[];
};

struct sim_disk {
    struct sim_listing *listing;
    struct sim_disk_config config;
    struct prng prng;
    struct sim_entry *entries; /* sorted by path */
    size_t entry_count, entry_cap;
    char **dirs;
    size_t dir_count, dir_cap;
    struct list pending;       /* of sim_item.in_disk */
    struct list pending_names; /* of sim_item.in_inode */
    size_t pending_count, name_count;
    uint64_t durable_changes;
    struct sim_range_lock *range_locks;
    uint64_t inode_next;
    uint32_t handles;
    uint64_t ops;
    uint64_t cost_ns;             /* not yet charged to the environment */
    void (*before_op)(void *ctx); /* crash point; may leave by longjmp */
    void *before_op_ctx;
    uint64_t once[SIM_ONCE_COUNT]; /* countdown, 0: off */
    uint64_t flip_write;
    uint32_t write_crc; /* of the bytes that the last flipped write stored */
    struct sim_disk_stat stat;
    void (*on_event)(void *ctx, enum sim_disk_event ev, const char *path, uint64_t offset);
    void *on_event_ctx;
};

/* sim_names.c */
/* path: normalised; NULL: none */
struct sim_entry *disk_entry(const struct sim_disk *d, const char *path);
struct sim_entry *disk_entry_make(struct sim_disk *d, const char *path);
void disk_entry_set(struct sim_inode **slot, struct sim_inode *n); /* updates the references */
void disk_entries_trim(struct sim_disk *d); /* removes entries without any name */
struct sim_inode *disk_inode_new(struct sim_disk *d);
void disk_inode_unref(struct sim_inode *n);
enum { SIM_PATH_MAX = 1024 };
void disk_path(const char *path, char out[SIM_PATH_MAX]); /* normalised */
bool disk_path_in(const char *path, const char *dir);
/* "" if it has no name */
const char *disk_path_of(const struct sim_disk *d, const struct sim_inode *n);
void disk_event(struct sim_disk *d, enum sim_disk_event ev, const char *path, uint64_t offset);
bool disk_dir_exists(const struct sim_disk *d, const char *path);
void disk_dir_add(struct sim_disk *d, char *path); /* path: transferred */

/* sim_pending.c */
void pending_write(struct sim_disk *d, struct sim_inode *n, uint64_t offset, size_t len);
void pending_size(struct sim_disk *d, struct sim_inode *n);
void pending_name(struct sim_disk *d, enum sim_disk_pending_kind kind, struct sim_inode *n,
                  const char *path, const char *from);
void pending_sync(struct sim_disk *d, struct sim_inode *n); /* moves everything to the disk */
void pending_sync_names(struct sim_disk *d, const char *dir);
void pending_discard(struct sim_disk *d, struct sim_inode *n); /* drops pending sectors and sizes */
void pending_reload(struct sim_inode *n); /* pages without pending sectors are read from the disk */
void pending_free(struct sim_disk *d, struct sim_item *it);
void pending_apply(struct sim_disk *d, struct sim_item *it); /* KEEP; does not free */
struct sim_item *pending_copy(struct sim_disk *d, const struct sim_item *it, struct sim_inode *n);

/* sim_disk_sharing.c: contracts in env.h */
/* The second process opens files only to lock them. */
bool disk_other_has_lock(const struct sim_disk *d, const struct sim_inode *n);
int disk_range_lock(struct sim_disk *d, const struct sim_inode *n, enum env_file_lock lock,
                    uint64_t offset, uint64_t len) MUST_USE;
void *disk_map(struct sim_inode *n, uint64_t offset, size_t len);
void disk_sharing_end(struct sim_disk *d,
                      struct sim_inode *n); /* the process has closed the file */

/* sim_disk_ops.c: implements env_file_*; contracts in env.h */
int disk_open(struct sim_disk *d, const char *path, unsigned flags,
              struct sim_inode **out) MUST_USE;
void disk_close(struct sim_disk *d, struct sim_inode *n);
int disk_read_cached(struct sim_disk *d, struct sim_inode *n, void *dst, size_t len,
                     uint64_t offset);
int disk_read(struct sim_disk *d, struct sim_inode *n, void *dst, size_t len, uint64_t offset,
              size_t *got) MUST_USE;
int disk_write(struct sim_disk *d, struct sim_inode *n, const void *src, size_t len,
               uint64_t offset) MUST_USE;
int disk_sync(struct sim_disk *d, struct sim_inode *n) MUST_USE;
int disk_truncate(struct sim_disk *d, struct sim_inode *n, uint64_t size) MUST_USE;
int disk_rename(struct sim_disk *d, const char *from, const char *to) MUST_USE;
int disk_link(struct sim_disk *d, const char *from, const char *to) MUST_USE;
int disk_stat(struct sim_disk *d, const char *path, struct env_file_facts *out) MUST_USE;
int disk_protect(struct sim_disk *d, const char *path, bool on) MUST_USE;
int disk_copy_mode(struct sim_disk *d, const char *path, const char *model);
int disk_remove(struct sim_disk *d, const char *path) MUST_USE;
int disk_rmdir(struct sim_disk *d, const char *path);
int disk_mkdir(struct sim_disk *d, const char *path) MUST_USE;
int disk_sync_dir(struct sim_disk *d, const char *path) MUST_USE;
int disk_list(struct sim_disk *d, const char *path, void (*entry)(void *, const char *),
              void *ctx) MUST_USE;
int disk_scan(struct sim_disk *d, const char *path, env_dir_scan_fn *entry, void *ctx) MUST_USE;
int disk_lock(struct sim_disk *d, const char *path, struct sim_inode **out) MUST_USE;
void disk_unlock(struct sim_disk *d, struct sim_inode *n);
void disk_listings_drop(struct sim_disk *d);
uint64_t disk_free_bytes(const struct sim_disk *d);
uint64_t disk_size_bytes(const struct sim_disk *d);
uint64_t disk_take_cost(struct sim_disk *d);

#endif
