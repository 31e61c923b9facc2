/* mount_int.h — the replica of one database (docs/internals/mount.md).
 *
 *   WAL   | also in the main file | visible to programs | on a quorum | staged |
 *                                 ▲ copied              ▲ published   ▲ committed
 *
 * Frames are staged by the program that has the write lock, or by a transfer from the cluster.
 *
 * All functions are called with the mutex. They release it for the disk, the network and the cache,
 * so a thread that changes files, pages or frames first sets `busy`. */
#ifndef RQ_MOUNT_INT_H
#define RQ_MOUNT_INT_H

#include "mount_frames.h"

#include <rq/mount_replica.h>
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>
#include <rq/wire/sqlite_file.h>

enum {
    PAGE = WIRE_PAGE_BYTES,
    SHM_REGIONS = 8192, /* for a WAL of 128 GB */
    /* SQLite holds a mutex of its process during a lock, so it must not wait for long. */
    LOCK_PATIENCE_MS = 250,
};

enum { /* SQLite's locks: the bytes 120 to 128 of SHM, and three ranges of MAIN */
       LOCK_WRITE = 1 << 0,
       LOCK_CHECKPOINT = 1 << 1,
       LOCK_RECOVER = 1 << 2,
       LOCK_READ_MAIN = 1 << 3,  /* of readers that ignore the WAL */
       LOCK_READ_WAL = 0xF << 4, /* of the others */
       LOCK_READ = LOCK_READ_MAIN | LOCK_READ_WAL,
       LOCK_INDEX_IN_USE = 1 << 8,
       LOCK_PENDING = 1 << 9,
       LOCK_RESERVED = 1 << 10,
       LOCK_FILE = 1 << 11, /* SHARED or EXCLUSIVE */
};

struct lock_owner {
    struct list link;
    uint64_t id;
    unsigned held, exclusive;
    const struct mount_file *file_of[MOUNT_SHM + 1]; /* of its first lock there; NULL: closed */
    uint32_t frames[WAL_READ_MARKS]; /* each reader with that lock sees at least so many */
    uint32_t generation;             /* of the WAL at its last read lock */
    unsigned lone_attempts; /* for the write lock without a read lock, since its last read lock */
    bool locks_write_first; /* its transactions begin with the write lock */
    bool has_written;       /* since it last had no read lock */
};

struct replica_page {
    uint32_t crc, frame;         /* as committed; frame 0: only the main file has it */
    uint32_t staged_crc, staged; /* frame 0: it is not staged */
    uint32_t journal_number;     /* of the last journal that had the committed page; 0: none */
    bool cache_is_old;
};

struct replica_blocks { /* checksums of what was written to a file */
    struct replica_block {
        uint32_t crc, len; /* of its first len bytes; 0: unknown */
    } *at;
    uint32_t cap;
    uint32_t writes; /* counts completed ones */
};

struct replica_wal {
    uint32_t copied, published, committed, tail;
    uint32_t *page_of, cap; /* by frame */
    uint32_t generation;    /* counts publications */
    uint64_t committed_ns;
    uint64_t bytes;            /* as programs see it */
    uint32_t salt[2], sum[2];  /* of the WAL's header; of wal_chain_load and page_stage */
    bool index_is_old;         /* no read may begin until it is stored again */
    uint32_t index_writes;     /* counts calls of index_distrust */
    uint8_t *shm[SHM_REGIONS]; /* what the kernel has written back; NULL: zeros */
};

struct replica_cache {    /* the main file as programs see it */
    uint32_t page_count;  /* its size */
    uint32_t first, last; /* contain all pages with cache_is_old; 0: none */
    bool is_torn;         /* no SHARED lock until those are stored */
    bool is_known;        /* it has nothing of an earlier replica */
    bool has_frames; /* a commit with a journal could not be copied, and is read from the WAL */
    uint32_t distrusts, drops; /* they differ while it may have foreign bytes: no read may begin */
    bool has_thread;           /* that drops it */
    bool needs_header;         /* programs may have cached foreign bytes: no write may begin */
};

/* Of the program that may write. Zeroed when it has released its locks. */
struct replica_transaction {
    struct mount_frames frames;
    const struct mount_file *file_of[MOUNT_JOURNAL + 1]; /* others must not write */
    uint64_t journal_bytes;
    uint32_t journal_page; /* whose number was the last write to the journal; 0: none */
    uint32_t last_page;    /* staged with a journal */
    bool journal_is_closed, wal_is_removed, may_restart;
    bool may_have_misread; /* a cache had foreign bytes, so it must not commit */
    bool may_lack_commit;  /* SQLite may have rolled back what the cluster has committed */
};

struct replica_link {
    struct mount_link *link;
    struct remote *remote;
};

struct replica_writer { /* the cluster's write lock */
    struct replica_link link;
    bool link_in_use, has_thread, wanted, held;
    uint32_t waiters, failures;
    uint64_t wanted_ns, wanted_until_ns;
    uint64_t confirm_ns;    /* a program needs confirmed_ns to reach this */
    uint64_t kept_until_ns; /* if no program uses it */
    uint64_t committed_ns;
};

struct replica_turn { /* of a process that keeps asking for the write lock */
    uint64_t owner;
    uint64_t from_ns, until_ns; /* between these, the others are refused */
    unsigned grants;            /* in that time */
};

struct replica {
    struct list link;
    struct mount *mount;
    char *name;
    enum { REPLICA_OPENING, REPLICA_OPEN, REPLICA_CLOSING } phase;
    int refusal; /* why it cannot be used */
    uint32_t references, users, journal_users;
    uint64_t used_ns;
    bool busy;
    struct env_log_limit log_limit;

    struct env_file *files[MOUNT_JOURNAL + 1]; /* none for SHM */
    struct replica_blocks blocks[MOUNT_JOURNAL + 1];
    uint32_t journal_number; /* counts rollback journals */
    bool is_complete;        /* it has the pages of `version` */
    bool lacks_space;        /* a write has failed, and the files were not shortened since */
    bool is_suspect;         /* compare all of them with the cluster */
    struct wire_version version;
    /* The committed and the published frames have all writes that were acknowledged before. */
    uint64_t confirmed_ns, fresh_ns;
    struct replica_page *pages; /* by number */
    uint32_t page_cap;
    /* The first page as the cluster has it, and how that of the programs differs. */
    uint8_t first[PAGE];
    bool uses_journal;
    uint32_t change_counter, cookie_shift;
    uint32_t counted_generation; /* of the WAL, when the main file last got a new change counter */

    struct replica_wal wal;
    struct replica_cache cache;
    struct replica_transaction transaction;
    struct replica_writer writer;
    struct replica_turn turn;
    struct list owners;
    unsigned held, exclusive; /* by any of them */
};

struct mount_file {
    struct list link;
    struct replica *replica;
    enum mount_kind kind;
    bool for_cache, keeps_cache;
    uint64_t locker;      /* the last owner that has got a lock through it; 0: none */
    uint64_t writer;      /* the last process that has written to it; 0: unknown */
    bool writer_is_owner; /* false with locks of open file descriptions */
};

struct mount {
    struct mount_config config;
    struct list replicas, files;
    bool stopping, ending;
};

static inline void mount_enter(const struct mount *m)
{
    m->config.host.lock(m->config.host.ctx);
}
static inline void mount_leave(const struct mount *m)
{
    m->config.host.unlock(m->config.host.ctx);
}
static inline void mount_wake(const struct mount *m, const void *channel)
{
    m->config.host.wake(m->config.host.ctx, channel);
}
/* Returns the time so many milliseconds from now. */
static inline uint64_t mount_time(const struct mount *m, uint64_t ms)
{
    return env_now_ns(m->config.env) + ms * ENV_MS_NS;
}
/* Waits once. Returns false at once if end_ns has passed. */
static inline bool mount_wait(const struct mount *m, const void *channel, uint64_t end_ns)
{
    const uint64_t now_ns = mount_time(m, 0);

    if (now_ns < end_ns)
        m->config.host.wait(m->config.host.ctx, channel, end_ns - now_ns);
    return now_ns < end_ns;
}

static inline bool program_may_write(const struct replica *r)
{
    return r->exclusive & (LOCK_WRITE | LOCK_RESERVED | LOCK_FILE);
}
static inline bool cache_is_trusted(const struct replica *r)
{
    return r->cache.drops == r->cache.distrusts;
}
static inline bool frames_are_published(const struct replica *r)
{
    return r->wal.published == r->wal.committed && !r->wal.index_is_old && !r->cache.is_torn;
}
static inline bool replica_is_published(const struct replica *r)
{
    return frames_are_published(r) && !r->cache.needs_header;
}

/* mount_files.c */
/* Logs the reason, and returns rc. */
int replica_fail(struct replica *r, int rc, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Returns the array with an element `at`; NULL: memory is short. New elements are zeros. */
void *replica_array_grow(void *array, uint32_t *cap, size_t element_bytes, uint32_t at);
/* Bytes beyond the end of the file are zeros. ERR_CORRUPT: other bytes were written there. */
int replica_read(struct replica *r, enum mount_kind kind, void *dst, size_t len, uint64_t offset);
int replica_write(struct replica *r, enum mount_kind kind, struct slice bytes, uint64_t offset);
int replica_truncate(struct replica *r, enum mount_kind kind, uint64_t bytes);
/* bytes: all of this block, whose number counts from 0. Returns 0 or ERR_CORRUPT. */
int block_verify(const struct replica_blocks *b, uint32_t block, const uint8_t *bytes);
/* Forgets the checksums from this offset on. */
void blocks_forget(struct replica *r, enum mount_kind kind, uint64_t offset);
int blocks_assume_version(struct replica *r); /* when the main file has all committed pages */

/* mount_pages.c */
void replica_release(struct replica *r);               /* one reference */
bool replica_take(struct replica *r, uint64_t end_ns); /* sets `busy`; false: not in time */
void replica_give(struct replica *r);
struct lock_owner *owner_find(const struct replica *r, uint64_t id); /* NULL: it has no lock */
int pages_reserve(struct replica *r, uint32_t page_count);
int page_read(struct replica *r, uint32_t number, bool staged, uint8_t *page);
int page_write(struct replica *r, uint32_t number, const uint8_t *page); /* to the main file */
void page_cache_outdate(struct replica *r, uint32_t number);
/* Translate the first page in place. */
void header_for_programs(struct replica *r, uint8_t *page, uint32_t page_count);
void header_for_cluster(const struct replica *r, uint8_t *page);
/* A list of page numbers is an array of uint32_t in a struct buf. This adds those after `from`,
 * sorts it, and keeps each page of a file with page_count pages once. */
int numbers_complete(struct buf *list, uint32_t from, uint32_t page_count);
static inline uint32_t numbers_at(const struct buf *list, size_t at)
{
    return ((const uint32_t *)(const void *)list->data)[at];
}
int frame_note(struct replica *r, uint32_t frame, uint32_t number); /* as the last one */
/* Returns the checksum of the database if these staged pages were committed. */
uint64_t staged_sum(const struct replica *r, const struct buf *numbers, uint32_t page_count);
void staged_accept(struct replica *r, const struct buf *numbers, const struct wire_version *v);
void staged_discard(struct replica *r);

/* mount_verify.c */
/* After the cache of SHM or MAIN has got foreign bytes. An open write transaction fails. */
void index_distrust(struct replica *r);
void cache_distrust(struct replica *r);
void cache_drop_await(struct replica *r); /* for at most LOCK_PATIENCE_MS */
/* For the other two, the caller has set `busy`. image: what the journal has for this page. */
int journal_image_verify(struct replica *r, uint32_t number, const uint8_t *image);
/* numbers: the staged pages. ERR_PERMISSION: the transaction has not read r->version. */
int transaction_verify(struct replica *r, const struct buf *numbers);

/* mount_publish.c. The caller has set `busy`, except for replica_settle and replica_checkpoint. */
/* Appends a frame of the mount. page_count: not 0 for a commit frame. */
int page_stage(struct replica *r, uint32_t number, const uint8_t *page, uint32_t page_count);
/* Stages the cluster's first page as a commit frame. reparses: programs read the schema again. */
int header_stage(struct replica *r, const uint8_t *first, uint32_t page_count, bool reparses);
int wal_copy(struct replica *r, uint32_t frames); /* to the main file; `copied` stays */
void wal_reset(struct replica *r);                /* after all frames were copied */
int wal_restart(struct replica *r); /* that, and the index, if no reader prevents it */
int cache_refresh(struct replica *r);
void replica_confirm(struct replica *r, uint64_t ns);
void replica_mark_published(struct replica *r);
void replica_publish(struct replica *r);
void replica_settle(struct replica *r);     /* publishes, unless locks prevent that */
void replica_checkpoint(struct replica *r); /* as far as readers allow */

/* mount_disk.c */
int replica_load(struct replica *r);
void replica_save(struct replica *r); /* and closes its files */
uint64_t replica_stored_bytes(struct mount *m, const char *name);

/* mount_transfer.c */
int link_open(struct replica *r, struct replica_link *l);
void link_close(struct replica *r, struct replica_link *l);
bool replica_is_needed(const struct replica *r);
/* Sends a SYNC, WAIT or LOCK, and brings the replica to the version of the reply. It waits for the
 * reply until *end_ns, which may change, and then returns ERR_BUSY. */
int replica_update(struct replica *r, const struct replica_link *l,
                   enum wire_pages_operation operation, const uint64_t *end_ns);

/* mount_follow.c: the thread that opens, updates and closes a replica. It owns a reference. */
void replica_follow(void *replica);

/* mount_writer.c */
/* Returns 0 if a program may take the write lock now; ERR_BUSY; ERR_NOMEM. */
int writer_request(struct replica *r);
/* Commits the staged frames. The caller has set `busy`. Returns as mount_write. */
int writer_commit(struct replica *r, uint32_t page_count);

/* mount_write.c */
void transaction_discard(struct replica *r);
int replica_remove(struct replica *r, enum mount_kind kind);

#endif
