/* mount_int.h — the replica of one database (docs/internals/mount.md).
 *
 *   WAL   | also in the main file | visible to programs | on a quorum | staged |
 *                                 ▲ copied              ▲ published   ▲ committed
 *
 * Frames are staged by the program that has the write lock, or by a transfer from the cluster.
 *
 * Terms:
 *   program        a process that uses the files with its own SQLite
 *   cache          the kernel's page cache, from which programs read MAIN and SHM without a call
 *   index          SQLite's WAL index, which is the content of SHM
 *   writer         the cluster's write lock for this database
 *   foreign bytes  bytes in the cache that neither the mount nor a valid transaction has put there
 *
 * Pages and frames count from 1. Fields that end in _ns are times of env_now_ns.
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
#include <rq/util/text.h>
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
       LOCK_FILE = 1 << 11,                                       /* SHARED or EXCLUSIVE */
       LOCKS_OF_WRITERS = LOCK_WRITE | LOCK_RESERVED | LOCK_FILE, /* if held exclusively */
};

struct lock_owner { /* a process or open file description; it exists while it holds a lock */
    struct list link;
    uint64_t id;
    unsigned held, exclusive; /* LOCK_* bits: all its locks, and the exclusive ones among them */
    const struct mount_file *file_of[MOUNT_SHM + 1]; /* of its first lock there; NULL: closed */
    uint32_t frames[WAL_READ_MARKS]; /* by read lock: its readers see at least so many frames */
    uint32_t generation;             /* wal.generation at its last read lock */
    unsigned lone_attempts;          /* requests for the write lock without a read lock, in a row */
    bool locks_write_first;          /* its transactions take the write lock before the read lock */
    bool has_written;   /* it has committed, and has not released its read lock since */
    struct read_retry { /* of a read lock that was refused only because the snapshot has changed */
        uint64_t arrived_ns; /* of the first attempt */
        uint64_t until_ns;   /* a later lock is no such retry; 0: none is expected */
        bool keeps_header;   /* SQLite tries another read lock before it reads the index again */
    } retry;
};

struct replica_page {
    uint32_t crc;            /* of the committed page, as the cluster has it */
    uint32_t frame;          /* its last committed frame; 0: only the main file has the page */
    uint32_t staged_crc;     /* becomes crc at the commit */
    uint32_t staged_frame;   /* 0: the page is not staged */
    uint32_t journal_number; /* of the last journal that had the committed page; 0: none */
    bool cache_is_old;       /* cache_refresh has to store the page */
};

struct replica_blocks { /* checksums of what was written to a file */
    struct replica_block {
        uint32_t crc, len; /* of its first len bytes; 0: unknown */
    } *at;
    uint32_t cap;
    uint32_t writes; /* counts completed writes, so that a read can detect an overlap */
};

struct replica_wal {
    /* The last frame of each part in the picture above. The staged frames end at tail. */
    uint32_t copied, published, committed, tail;
    uint32_t *page_of, cap;    /* the page number of each frame, and the capacity of that array */
    uint32_t generation;       /* counts publications */
    uint64_t committed_ns;     /* time of the last commit, by any client */
    uint64_t bytes;            /* size of the file as programs see it */
    uint32_t salt[2];          /* as in the header of the WAL */
    uint32_t sum[2];           /* the running checksum, which the mount's next frame continues */
    bool index_is_old;         /* no read may begin until the index is stored again */
    uint32_t index_distrusts;  /* counts calls of index_distrust */
    uint8_t *shm[SHM_REGIONS]; /* what the kernel has written back; NULL: zeros */
};

struct replica_cache {    /* the main file as programs see it */
    uint32_t page_count;  /* its size */
    uint32_t first, last; /* the range of pages that cache_refresh examines; 0: none */
    bool is_torn;         /* it may mix versions: no SHARED lock until it is refreshed */
    bool is_known;        /* it has no pages of an earlier replica, so open(2) may keep it */
    bool has_frames;    /* a commit with a journal could not be copied, and is read from the WAL */
    uint32_t distrusts; /* counts calls of cache_distrust */
    uint32_t drops;     /* distrusts when the cache was last dropped; if less, no read may begin */
    bool has_thread;    /* a thread is dropping the cache */
    bool needs_header;  /* programs may have cached foreign bytes: no write may begin */
};

/* Of the program that may write. Zeroed when it has released its locks. */
struct replica_transaction {
    struct mount_frames frames;
    const struct mount_file *file_of[MOUNT_JOURNAL + 1]; /* only these open files may write */
    uint64_t journal_bytes;                              /* 0: there is no journal */
    uint32_t journal_page;  /* the page number that was just written to the journal; 0: none */
    uint32_t last_page;     /* the highest page that was staged with a journal; 0: none */
    bool journal_is_closed; /* SQLite closes the journal before it removes it */
    bool wal_is_removed;    /* the program has unlinked the WAL, so it appears to be missing */
    bool may_restart;       /* it has locked out all readers of the WAL, and may empty the WAL */
    bool may_have_misread;  /* a cache had foreign bytes, so it must not commit */
    bool may_lack_commit;   /* SQLite may have rolled back what the cluster has committed */
    bool may_be_partial;    /* a statement may have failed halfway, so it must not commit */
    uint32_t lock_failures; /* attempts of its process to get a read lock that had a conflict */
};

struct replica_link {
    struct mount_link *link;
    struct client_pages *remote;
};

enum writer_phase {
    WRITER_FREE,
    WRITER_WANTED, /* the thread shall obtain it */
    WRITER_HELD,   /* the cluster has granted it; it may have been lost since */
};

enum writer_link_phase {
    WRITER_LINK_IDLE,
    WRITER_LINK_IN_USE,    /* by the thread, a lock or a commit */
    WRITER_LINK_ABANDONED, /* a LOCK was given up, and the next user must end it */
};

struct replica_writer { /* the cluster's write lock; only mount_writer.c changes the phases */
    enum writer_phase phase;
    struct replica_link link;
    enum writer_link_phase link_phase;
    bool has_thread;          /* writer_run is running */
    bool is_contested;        /* since it was last wanted, another client has had the writer */
    uint32_t waiters;         /* calls within writer_request */
    uint32_t failures;        /* counts failed attempts to obtain it; each ends those calls */
    uint64_t wanted_ns;       /* when it became WRITER_WANTED */
    uint64_t wanted_until_ns; /* the thread gives up then; each request of a program extends it */
    uint64_t confirm_ns;      /* a program waits until the replica's confirmed_ns reaches this */
    uint64_t kept_until_ns;   /* the writer is released then, unless a program uses it */
    uint64_t committed_ns;    /* when the last commit of a program ended */
};

struct replica_readers {      /* those that wait until the replica is known to be current */
    struct replica_link link; /* opened by the first one */
    bool link_in_use;
    uint64_t unanswered_ns; /* one has been waiting since then, unless confirmed_ns is later */
    uint64_t sync_ns;       /* how long the last SYNC took, up to LOCK_PATIENCE_MS */
};

struct replica_turn { /* the priority of a process that keeps asking for the write lock */
    uint64_t owner;
    uint64_t from_ns, until_ns; /* between these times, other processes are refused */
    unsigned grants;            /* how often the owner has got the lock in that time */
};

enum replica_phase { REPLICA_OPENING, REPLICA_OPEN, REPLICA_CLOSING };

struct replica {
    struct list link;
    struct mount *mount;
    char *name;
    enum replica_phase phase;
    int refusal;            /* the ERR_* for which it cannot be used; 0: none */
    uint32_t references;    /* its open files, and the thread of replica_follow */
    uint32_t users;         /* open files of programs */
    uint32_t journal_users; /* the journals among them */
    uint64_t used_ns;       /* when a program last closed a file */
    bool busy;              /* a thread is changing files, pages or frames */
    struct env_log_limit log_limit;
    bool has_reported_mode; /* that journal_mode MEMORY and OFF are not kept */

    struct env_file *files[MOUNT_JOURNAL + 1]; /* none for SHM */
    struct replica_blocks blocks[MOUNT_JOURNAL + 1];
    uint32_t journal_number;  /* counts rollback journals */
    bool is_complete;         /* it has the pages of `version`; else no lock is granted */
    bool lacks_space;         /* a write has failed, and the files were not shortened since */
    uint32_t discarded_pages; /* received by the last transfer, if the disk was too full for it */
    bool fits_in_place;       /* that transfer would fit without the former version */
    bool is_suspect;          /* a page may be damaged: the next update compares all pages */
    struct wire_version version; /* of the committed pages */
    uint64_t confirmed_ns; /* the committed frames have all writes acknowledged before this time */
    uint64_t fresh_ns;     /* the same for the published frames; 0: unknown */
    struct replica_page *pages; /* by number */
    uint32_t page_cap;
    /* The first page as the cluster has it, and how that of the programs differs. */
    uint8_t first[PAGE];
    bool uses_journal;           /* programs use a rollback journal instead of WAL mode */
    uint32_t change_counter;     /* the last one that programs were given */
    uint32_t cookie_shift;       /* added to the cluster's schema cookie */
    uint32_t counted_generation; /* of the WAL, when the main file last got a new change counter */

    struct replica_wal wal;
    struct replica_cache cache;
    struct replica_transaction transaction;
    struct replica_readers readers;
    struct replica_writer writer;
    struct replica_turn turn;
    struct list owners;
    unsigned held, exclusive; /* the locks of all owners together */
};

struct mount_file {
    struct list link;
    struct replica *replica;
    enum mount_kind kind;
    bool for_cache;       /* opened with MOUNT_OPEN_CACHE */
    bool keeps_cache;     /* the result of mount_keeps_cache */
    uint64_t locker;      /* the last owner that has got a lock through it; 0: none */
    uint64_t writer;      /* the last process that has written to it; 0: unknown */
    bool writer_is_owner; /* that process is a lock owner; not so with F_OFD_SETLK */
};

enum mount_phase {
    MOUNT_RUNNING,
    MOUNT_STOPPING, /* since mount_stop: opens and new locks fail */
    MOUNT_ENDING,   /* since mount_destroy: all replicas close too */
};

struct mount {
    struct mount_config config;
    struct list replicas, files;
    uint64_t required_ns; /* mount_open waits until fresh_ns has reached this */
    struct {
        uint64_t count, failures, total_ns;
        uint64_t conflicts;                   /* see struct wire_host */
        struct err_text refusal;              /* the reason for the last failure */
        char database[WIRE_DATABASE_MAX + 1]; /* of that failure; else the last one opened */
    } commits;                                /* for mount_metrics.c */
    enum mount_phase phase;
};

static inline bool mount_is_stopping(const struct mount *m)
{
    return m->phase != MOUNT_RUNNING;
}

/* These lock and unlock the mutex. */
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
static inline uint64_t mount_now_ns(const struct mount *m)
{
    return env_now_ns(m->config.env);
}
/* Returns the time so many milliseconds from now. */
static inline uint64_t mount_deadline_ns(const struct mount *m, uint64_t ms)
{
    return env_now_ns(m->config.env) + ms * ENV_MS_NS;
}
/* Waits for one mount_wake, at most until end_ns. Returns false at once if end_ns has passed. */
static inline bool mount_wait(const struct mount *m, const void *channel, uint64_t end_ns)
{
    const uint64_t now_ns = mount_now_ns(m);

    if (now_ns < end_ns)
        m->config.host.wait(m->config.host.ctx, channel, end_ns - now_ns);
    return now_ns < end_ns;
}

/* Returns when a program has asked for the write lock again, if it sleeps for so many milliseconds.
 * Its read lock comes first. */
static inline uint64_t replica_next_attempt_ns(const struct replica *r, uint64_t ms)
{
    return mount_deadline_ns(r->mount, ms) + 2 * r->readers.sync_ns;
}

/* Only on the thread of a lock. */
static inline bool mount_caller_is_killed(const struct mount *m)
{
    if (!m->config.host.caller_is_killed)
        return false;
    mount_leave(m);
    const bool is_killed = m->config.host.caller_is_killed();
    mount_enter(m);
    return is_killed;
}

static inline bool program_may_write(const struct replica *r)
{
    return r->exclusive & LOCKS_OF_WRITERS;
}
static inline bool cache_is_trusted(const struct replica *r)
{
    return r->cache.drops == r->cache.distrusts;
}
/* Returns true if a new read transaction would see all committed frames. */
static inline bool frames_are_published(const struct replica *r)
{
    return r->wal.published == r->wal.committed && !r->wal.index_is_old && !r->cache.is_torn;
}
/* Returns true if, in addition, a write transaction may begin on what programs see. */
static inline bool replica_is_published(const struct replica *r)
{
    return frames_are_published(r) && !r->cache.needs_header;
}

/* mount_files.c */
/* Logs the reason, and returns rc. */
int replica_fail(struct replica *r, int rc, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Grows the array with zeros until it has the index `at`, and returns it. NULL: memory is short,
 * and the array is unchanged. */
void *replica_array_grow(void *array, uint32_t *cap, size_t element_bytes, uint32_t at);
/* Bytes beyond the end of the file are zeros. ERR_CORRUPT: other bytes were written there. */
int replica_read(struct replica *r, enum mount_kind kind, void *dst, size_t len, uint64_t offset);
int replica_write(struct replica *r, enum mount_kind kind, struct slice bytes, uint64_t offset);
int replica_truncate(struct replica *r, enum mount_kind kind, uint64_t bytes);
/* bytes: all of this block, whose number counts from 0. Returns 0 or ERR_CORRUPT. */
int block_verify(const struct replica_blocks *b, uint32_t block, const uint8_t *bytes);
/* Forgets the checksums from this offset on. */
void blocks_forget(struct replica *r, enum mount_kind kind, uint64_t offset);
/* When the main file has all committed pages: takes their checksums as those of its blocks. */
int blocks_assume_version(struct replica *r);

/* mount_pages.c */
void replica_release(struct replica *r);  /* one reference */
bool replica_busy_try(struct replica *r); /* sets `busy`; false: another thread has set it */
/* Like replica_busy_try, but also returns false while a program has a write lock. */
bool replica_busy_try_between_writes(struct replica *r);
void replica_busy_end(struct replica *r);
struct lock_owner *owner_find(const struct replica *r, uint64_t id); /* NULL: it has no lock */
int pages_reserve(struct replica *r, uint32_t page_count); /* grows r->pages; 0 or ERR_NOMEM */
/* Reads the committed page; with `staged`, the staged page instead if there is one. */
int page_read(struct replica *r, uint32_t number, bool staged, uint8_t *page);
int page_write(struct replica *r, uint32_t number, const uint8_t *page); /* to the main file */
void page_cache_outdate(struct replica *r, uint32_t number);
/* These translate the first page in place. The first one uses up a change counter. */
void header_for_programs(struct replica *r, uint8_t *page, uint32_t page_count);
void header_for_cluster(const struct replica *r, uint8_t *page);
/* A list of page numbers is an array of uint32_t in a struct buf. This appends the numbers
 * from + 1 to page_count, and sorts the list. It removes duplicates, numbers above page_count, and
 * SQLite's lock page. Returns 0 or ERR_NOMEM. */
int numbers_complete(struct buf *list, uint32_t from, uint32_t page_count);
static inline uint32_t numbers_at(const struct buf *list, size_t at)
{
    return ((const uint32_t *)(const void *)list->data)[at];
}
/* Records which page a staged frame has, and makes that frame the tail. */
int frame_note(struct replica *r, uint32_t frame, uint32_t number);
/* Returns the checksum of the database if these staged pages were committed. */
uint64_t staged_sum(const struct replica *r, const struct buf *numbers, uint32_t page_count);
/* Makes all staged frames committed ones. numbers: the pages that have a staged_crc. */
void staged_accept(struct replica *r, const struct buf *numbers, const struct wire_version *v);
void staged_discard(struct replica *r);

/* mount_verify.c */
/* After the cache of SHM or MAIN has got foreign bytes. An open write transaction fails. */
void index_distrust(struct replica *r);
void cache_distrust(struct replica *r);
void cache_drop_await(struct replica *r); /* for at most LOCK_PATIENCE_MS */
/* For the other two, the caller has set `busy`. This one records whether the image that the
 * journal has of a page is the committed page; a difference fails only the commit. */
int journal_image_verify(struct replica *r, uint32_t number, const uint8_t *image);
/* numbers: the staged pages. ERR_PERMISSION: the transaction has not read r->version. ERR_IO: one
 * of its statements may have failed halfway. */
int transaction_verify(struct replica *r, const struct buf *numbers);

/* mount_publish.c. The caller has set `busy`. */
/* Appends a frame of the mount. page_count: not 0 for a commit frame. */
int page_stage(struct replica *r, uint32_t number, const uint8_t *page, uint32_t page_count);
/* Stages the cluster's first page as a commit frame. reparses: programs read the schema again. */
int header_stage(struct replica *r, const uint8_t *first, uint32_t page_count, bool reparses);
/* Copies the frames up to this one to the main file. It does not change wal.copied. */
int wal_copy(struct replica *r, uint32_t frames);
/* Empties the WAL, after all frames were copied. It does not store the index. */
void wal_reset(struct replica *r);
/* Empties the WAL and the index if all frames are copied and no reader uses them. */
int wal_restart(struct replica *r);
/* Stores the pages with cache_is_old in the cache. */
int cache_refresh(struct replica *r);
/* Shows the committed frames to programs. After a failure, replica_settle tries again. */
void replica_publish(struct replica *r);

/* mount_publish.c, without `busy` */
/* Records that the committed frames have all writes that were acknowledged before ns. */
void replica_confirm(struct replica *r, uint64_t ns);
/* Records that programs now see all committed frames. */
void replica_mark_published(struct replica *r);
void replica_settle(struct replica *r);     /* publishes, unless locks prevent that */
void replica_checkpoint(struct replica *r); /* as far as readers allow */

/* mount_disk.c */
/* Opens the files. Sets is_complete if they were saved in order, and have the right checksum. */
int replica_load(struct replica *r);
/* Closes the files, and stores their version if they are intact. Deletes a dropped database. */
void replica_save(struct replica *r);
uint64_t replica_stored_bytes(struct mount *m, const char *name); /* of its pages; 0: no file */

/* mount_transfer.c */
int link_open(struct replica *r, struct replica_link *l);
void link_close(struct replica *r, struct replica_link *l);
bool replica_is_needed(const struct replica *r); /* false: its thread shall close it */
/* Sends a SYNC, WAIT or LOCK, and brings the replica to the version of the reply. It waits for the
 * reply until *end_ns, which may change, and then returns ERR_BUSY. */
int replica_update(struct replica *r, const struct replica_link *l,
                   enum wire_pages_operation operation, const uint64_t *end_ns);
/* Makes an incomplete replica complete, by writing to its main file. The caller has set `busy`. */
int replica_overwrite(struct replica *r, const struct replica_link *l);
/* Sends a LOCK, and confirms the replica if it has the version of the reply; it fetches no page. Returns
 * ERR_BUSY as soon as another client competes, and at end_ns. */
int replica_lock_alone(struct replica *r, uint64_t end_ns);

/* mount_follow.c: the thread that opens, updates and closes a replica. It owns a reference. */
void replica_follow(void *replica);
void replica_close_soon(struct replica *r); /* makes it REPLICA_CLOSING, if it is not yet */

/* mount_current.c */
/* Waits until programs see all writes that a read of that time must see. Returns as mount_confirm. */
int replica_current_await(struct replica *r, uint64_t arrived_ns);

/* mount_writer.c */
/* Returns 0 if a program may take the write lock now; ERR_BUSY; ERR_NOMEM. */
int writer_request(struct replica *r);
/* Commits the staged frames. The caller has set `busy`. Returns as mount_write. */
int writer_commit(struct replica *r, uint32_t page_count);

/* mount_write.c */
/* Forgets the staged frames and the journal of the program that writes. */
void transaction_discard(struct replica *r);
int replica_remove(struct replica *r, enum mount_kind kind); /* as mount_remove */

#endif
