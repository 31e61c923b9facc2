/* db_files_int.h — private declarations of src/storage/db for the files of one database, below
 * SQLite's VFS. Included by db_int.h.
 *
 * SQLite calls this layer through the VFS, and the higher folders call it to read and append
 * pages without SQLite. A page of a replicated file is returned only if it has the checksum of
 * the version that the caller's view contains. Only the writer sees frames that are not
 * published.
 *
 *   a version of a page:  frame on the tip ─► published ─► kept by a checkpoint ─► in the main file
 *                              └─► rewound        └────────────┴─► replaced by a later version
 *
 * The WAL is never synced or recovered: after a crash, the stored snapshot and the log restore
 * it. */
#ifndef RQ_DB_FILES_INT_H
#define RQ_DB_FILES_INT_H

#define SQLITE_ENABLE_PREUPDATE_HOOK 1 /* declares the hook; see RQ_SQLITE_HAS_PREUPDATE */
#include <sqlite3.h>

#include <rq/db.h>
#include <rq/util/list.h>
#include <rq/util/page_cache.h>
#include <rq/wire/sqlite_file.h>
#include <rq/wire/sqlite_wal.h>

/* ---- content of a file (db_backing.c) -------------------------------------------------------- */

enum { STORE_CHUNK_BYTES = 64 * 1024, DB_PAGE_BYTES = WIRE_PAGE_BYTES };
enum { DB_LOCK_PAGE = FILE_LOCK_PAGE };

struct db_backing {
    bool exists;
    bool of_pages;         /* db_memory.c counts its chunks */
    bool sparse;           /* see db_sparse.c */
    uint32_t sparse_count; /* chunks that are not NULL */
    uint64_t size;
    /* in memory */
    uint8_t **chunks;
    size_t chunk_count, chunk_cap;
    /* on disk: file or read is set */
    struct env_file *file;
    /* Reads borrowed content, which is complete and read-only. */
    int (*read)(void *ctx, void *dst, size_t len, uint64_t offset);
    void *read_ctx;
    uint64_t tag, untagged; /* see db_config.tag; the bytes that it replaces in the file */
};
int db_backing_read(struct db_backing *s, void *dst, size_t len, uint64_t offset, size_t *got);
int db_backing_write(struct db_backing *s, const void *src, size_t len, uint64_t offset);
int db_backing_truncate(struct db_backing *s, uint64_t size);
void db_backing_drop(struct db_backing *s); /* frees memory, closes the file, clears exists */

/* ---- temporary files (db_temp.c) ------------------------------------------------------------- */

#define DB_TEMP_PREFIX "rqlite-temp-"

struct db_temp { /* of one database; any lane */
    struct env *env;
    char dir[DB_PATH_MAX]; /* "": all files stay in memory */
    size_t memory_bytes;   /* a larger file is moved to dir */
    atomic_uint serial, file_count;
    struct db_space *space; /* db_config.space */
};
struct db_temp_file { /* used by one thread at a time */
    struct db_backing store;
    struct db_temp *temp; /* NULL: the file stays in memory */
    uint32_t number;
    uint64_t unchecked_bytes;
    uint64_t counted_bytes; /* its part of db_space.temp_bytes */
    uint32_t *sums;         /* on disk: the checksum of each block */
    size_t sum_count;
};
/* dir: copied; NULL: none. Returns 0; ERR_INVALID: the path is too long. */
int db_temp_init(struct db_temp *t, struct env *e, const char *dir);
void db_temp_remove_leftovers(struct db_temp *t); /* of an earlier process */
/* Create and remove a file in dir. Returns 0, ERR_NOSPC, ERR_NOMEM, ERR_IO; ERR_SQL: the database
 * has its share of the files. */
int db_temp_create(struct db_temp *t, uint32_t *number, struct env_file **out);
void db_temp_remove(struct db_temp *t, uint32_t number, struct env_file *file);
/* Returns ERR_NOSPC if less than so many times the reserve of the disk is free; else 0. */
int db_temp_space_check(const struct db_temp *t, unsigned reserves);
/* Returns the working space of the database in bytes; UINT64_MAX: it has no size limit. */
uint64_t db_temp_working_bytes(const struct db_temp *t);
/* Sets the error of the statement, and returns ERR_SQL. use: what has exceeded the working space. */
int db_temp_working_exceeded(const struct db_temp *t, const char *use, const char *advice);
/* These return 0, or ERR_*, and the statement fails. ERR_SQL: the file is damaged, or the database has
 * no more temporary space. */
int db_temp_read(struct db_temp_file *f, void *dst, size_t len, uint64_t offset, size_t *got);
int db_temp_truncate(struct db_temp_file *f, uint64_t size);
int db_temp_write(struct db_temp_file *f, const void *src, size_t len, uint64_t offset);
void db_temp_close(struct db_temp_file *f);

/* ---- changed pages (db_dirty.c) -------------------------------------------------------------- */

struct db_dirty {
    bool all;
    uint8_t *page; /* indexed by page number; cap elements; not 0: changed */
    uint32_t cap;
    uint32_t count; /* of different pages */
    uint64_t bytes; /* size of the recorded frames */
};

/* ---- the WAL of a replicated file (db_wal.c, db_page_sums.c) --------------------------------- */

/* A link is the number of an element with a parity bit. A flipped bit must not lead to an intact
 * older version of a page. */
enum { DB_LINK_MAX = INT32_MAX };

static inline uint32_t db_link_put(uint32_t element)
{
    return element << 1 | (uint32_t)__builtin_parity(element);
}

static inline uint32_t db_link_get(uint32_t link) /* UINT32_MAX: it is damaged */
{
    return __builtin_parity(link) ? UINT32_MAX : link >> 1;
}

/* The file of the WAL consists of blocks, numbered from 1, each with the size of a frame. Returns
 * where a page is in that block, or in the main file if block is 0. */
static inline uint64_t db_page_offset(uint32_t number, uint32_t block)
{
    return block ? wal_frame_offset(block) + WAL_FRAME_HEADER_BYTES
                 : (uint64_t)(number - 1) * DB_PAGE_BYTES;
}

/* A state of the file. It stays valid when the WAL restarts. */
struct db_position {
    uint64_t frames; /* appended since the file was opened */
    uint32_t page_count;
};
/* One version of a page. */
struct db_version {
    uint32_t block; /* of the WAL; 0: it is in the main file */
    uint32_t crc;
    uint32_t serial;   /* tells it from other versions with the same checksum, for the page cache */
    uint64_t position; /* db_position.frames of the first state that has it; 0 in the main file */
    bool is_newest;
};
/* The place and the crc32c of every version of every page. Only lane APPLY changes the tables.
 *
 *   blocks   | 1 … base: kept by checkpoints, or free | base + 1 …: the frames, in order | */
struct db_page_sums {
    struct db_page_sum { /* the version in the main file */
        uint32_t crc, serial;
        uint32_t last; /* link to the block with the newest version; 0: none */
    } *pages;
    struct db_block {
        uint32_t crc, serial;
        uint32_t page;     /* link to its page; 0: the block is free */
        uint32_t previous; /* link to the block with the version before; 0: none */
        uint64_t position; /* with a parity bit */
    } *blocks;
    uint32_t page_cap, block_cap;
    uint32_t base, kept;  /* the blocks before the first frame; those of them that are not free */
    uint32_t frame_count; /* including those of an open transaction of the writer */
    uint64_t dropped;     /* the frames that were appended before the first one */
    uint32_t serial;      /* of the version that was written last */
    bool is_damaged;      /* the page of a block is unknown, so any page may lack a version */
};

static inline uint32_t db_page_sums_page(const struct db_page_sums *s, uint32_t frame)
{
    return db_link_get(s->blocks[s->base + frame].page);
}

/* A published state whose pages stay readable. One thread at a time uses it. */
struct db_pin {
    struct list link;       /* in db_wal.pins, unless it has expired */
    struct db_files *files; /* NULL: it has ended */
    struct db_position at;
    bool expired; /* its pages could not be kept */
    bool leased;  /* its reader may be gone, so it expires before the others */
    bool is_bulk; /* it reads each page once, so its pages do not enter the page cache */
};
struct db_leases {         /* db_lease.c */
    struct db_position at; /* the published state … */
    uint64_t index, sum;   /* … and its struct wire_version */
    struct list by_use;    /* the most recently used is first */
    uint32_t count;
};
struct db_retained {
    sqlite3_mutex *changing;    /* held while pages are added or freed */
    struct db_position through; /* older pins may need retained pages */
    struct db_retained_page {
        uint64_t from, until;  /* the states from <= db_position.frames < until have this version */
        uint64_t check;        /* of from, until and number */
        uint32_t number, crc;  /* number 0: the slot is free */
        uint32_t bucket, next; /* links of a hash table by number */
    } *pages;
    uint32_t count, cap;
    uint32_t first_free; /* no slot before it is free */
    uint32_t added;      /* since the last sweep */
    uint32_t memory_pages, pages_max;
    struct db_temp *temp;
    uint32_t file_number;
    atomic_uint file_reads; /* that are running */
    uint64_t expired_pins;
};
struct db_frame_write { /* a write of SQLite that may be the first half of a new frame */
    uint32_t frame;     /* 0: none */
    uint32_t number;    /* of a header: the page number in it */
    uint32_t crc;       /* of a page */
    bool needs_header;  /* of a page: it cannot be a later version of the page in that frame */
};
struct db_wal {
    /* The WAL index of this process's readers. It has no frames, so only its start exists. NULL: the
     * file is not replicated. */
    uint8_t *readers;
    /* The writer's WAL index repeats these two for SQLite. This module does not rely on it. */
    uint32_t tip_frames, tip_page_count;
    _Atomic uint64_t published; /* of the published view: frames << 32 | page count */
    atomic_uint header_writes;  /* odd while the readers' header is being written */
    uint64_t copied;            /* the main file has the state with so many db_position.frames */
    bool has_copied_blocks;     /* `copied` has advanced since the last restart */
    struct db_frame_write last_write;
    bool page_first; /* SQLite writes the page of a new frame before its header */
    uint64_t freed;  /* the frames up to this position have freed those that they replace */
    struct db_page_sums sums;
    struct list pins; /* oldest first */
    /* The pin of the running snapshot; NULL: none. It is not in `pins`, because it must not expire:
     * its versions keep their blocks, and no checkpoint writes to the main file. */
    const struct db_pin *snapshot;
    struct db_retained retained;
    struct db_leases leases;
    /* The space that the current writes may use. */
    struct db_wal_room {
        uint64_t from, checked; /* offsets: of their first frame; at the last check of the disk */
        uint64_t memory_bytes;  /* 0: no limit */
        const char *dir;        /* of the log and the snapshot; "": no limit */
        const struct db_temp *temp;            /* has the working space; NULL: no limit */
        uint64_t pending_bytes, reserve_bytes; /* see struct db_batch */
        /* The log and the journal each hold at most so many bytes of these writes; 0: all. */
        uint64_t copied_max;
        uint32_t page_count, last_page; /* before these writes; their highest page number */
        uint32_t pages_max;             /* the file must not grow beyond; 0: no limit */
        bool exceeded; /* a write has failed because of pages_max or the working space */
    } room;
};

/* ---- state shared by the connections of one database ----------------------------------------- */

enum db_slot {
    DB_SLOT_MAIN,
    DB_SLOT_WAL,
    DB_SLOT_JOURNAL,
    DB_SLOT_RETAINED,
    DB_SLOT_RETAINED_FILE,
    DB_SLOT_COUNT,
};
struct db_page_place { /* of a version of a page */
    enum db_slot slot;
    uint64_t offset;
    struct db_version version; /* of a retained page, only the checksum is known */
};
enum { DB_SHM_REGIONS_FIRST = 2, DB_SHM_REGIONS_MAX = 8192, DB_SHM_LOCKS = 8 };
/* sqlite.org/walformat.html §2.3.1. There are five read locks; with the first, a reader ignores
 * the WAL. */
enum { DB_SHM_LOCK_WRITE = 0, DB_SHM_LOCK_CHECKPOINT = 1, DB_SHM_LOCK_READ = 3 };

struct db_shared { /* state of the files that other processes can open */
    bool on;
    struct env_file *index; /* the -shm file */
    uint8_t **regions;      /* its mappings; DB_SHM_REGIONS_MAX elements */
    uint32_t region_count;
};

struct db_memory {             /* db_memory.c */
    struct mem_budget *budget; /* NULL: the files are not counted */
    uint64_t bytes;            /* its part of budget->pages */
};

struct db_files {
    struct env *env;
    struct db_memory memory;
    struct page_cache *cache; /* of db_config.budget; NULL: none */
    uint64_t cache_id;        /* of this file in that cache */
    bool on_disk;
    bool lazy;            /* see db_config.lazy */
    bool live;            /* see db_config.live */
    unsigned set;         /* of a replicated file */
    atomic_uint settings; /* see db_settings_published */
    struct db_repairer repairer;
    struct db_shared shared;
    char path[DB_PATH_MAX];
    uint64_t bytes_max; /* of a copy: a write of SQLite beyond it gets ERR_TOO_BIG; 0: no limit */
    /* The copy of a migration: `dirty` has the pages that SQLite has written. Its journal can be large, so
     * it is a temporary file. */
    bool is_migrated;
    bool of_self_test; /* a wrong page shows an unknown SQLite, and is not logged as damage */
    bool shows_path;   /* to SQLite, and so in PRAGMA database_list */
    /* Each is held while the size or the content of its file changes. Readers do not use them.
     * NULL: the file is not replicated. */
    sqlite3_mutex *writing[DB_SLOT_COUNT];
    /* Protects all fields below. It is never held while the disk is read or written. */
    sqlite3_mutex *mutex;
    struct db_backing stores[DB_SLOT_COUNT];
    /* locks of the main file: SQLite's five levels */
    uint32_t shared_count;
    const void *reserved, *pending, *exclusive; /* the handle that holds it */
    struct db_dirty dirty; /* published since the last snapshot; db.view protects it instead */
    struct db_wal wal;
    uint64_t wal_end; /* of the blocks that are in use, or were written since the last restart */
    /* The regions of the writer's WAL index. Few WALs need the second table, which has all further
     * ones. */
    uint8_t *shm[DB_SHM_REGIONS_FIRST], **more_shm;
};

static inline bool db_files_are_replicated(const struct db_files *f)
{
    return f->wal.readers != NULL;
}

/* Returns a region of the WAL index, or NULL if it has not been created. */
static inline uint8_t *db_shm_region(const struct db_files *f, size_t region)
{
    if (region < DB_SHM_REGIONS_FIRST)
        return f->shm[region];
    return f->more_shm ? f->more_shm[region] : NULL;
}

/* A file handle that SQLite has opened. */
struct db_file {
    sqlite3_file base;
    struct db_files *files; /* NULL: an anonymous temporary file */
    struct db_backing *store;
    struct db_temp_file own;    /* a temporary file */
    int lock;                   /* SQLITE_LOCK_* held on the main file */
    bool writes;                /* main file: the handle belongs to the writer, and sees the tip */
    const struct db_file *main; /* the handle of the main file in the same connection */
    struct db_pin pin;          /* main file of a reader: what its transaction sees */
};

/* Counts the present files, and at least page_count pages for the main file. */
void db_memory_count(struct db_files *f, uint32_t page_count);
/* Counts the growth by the writes of wal.room. Returns 0, or ERR_NOMEM if the budget refuses it. */
int db_memory_for_write(struct db_files *f, uint64_t wal_end);
/* Counts growth that cannot be refused. */
void db_memory_for_entry(struct db_files *f, uint32_t page_count, uint64_t wal_end);

/* Create the file unless it is open. Returns 0 or ERR_*. */
int db_backing_open(struct db_files *files, struct db_backing *s);
enum { DB_SLOT_PATH_BYTES = DB_PATH_MAX + 8 };
/* s: the main file or the WAL of f. Returns out. */
const char *db_backing_path(const struct db_files *f, const struct db_backing *s,
                            char out[DB_SLOT_PATH_BYTES]);
/* Creates DB_SLOT_MAIN or DB_SLOT_WAL of a replicated file, which is about to get this size. A small
 * file of a lazy database stays in memory (db_sparse.c). Returns 0 or ERR_*. */
int db_files_create(struct db_files *f, enum db_slot slot, uint64_t size);
/* Like db_backing_drop, and also removes the file from the disk. */
void db_files_remove(struct db_files *f, enum db_slot slot);
/* Like db_backing_read. The caller holds the mutex of the files, which this function releases. With
 * db_exec_context.cached_only it also returns the errors of env_file_read_cached. */
int db_files_read_and_unlock(struct db_files *f, enum db_slot slot, void *dst, size_t len,
                             uint64_t offset, size_t *got);
/* Like db_backing_write and db_backing_truncate. The caller holds no mutex of the files. */
int db_files_write(struct db_files *f, enum db_slot slot, const void *src, size_t len,
                   uint64_t offset);
int db_files_truncate(struct db_files *f, enum db_slot slot, uint64_t size);
/* Writes, or truncates at the offset if src is NULL. The caller holds f->writing[slot]. */
int db_files_change(struct db_files *f, enum db_slot slot, const void *src, size_t len,
                    uint64_t offset);
uint64_t db_files_bytes(struct db_files *f); /* of the main file and the WAL; takes the mutex */
/* Shortens the WAL to this size, or to the end of its frames if that is more. */
int db_files_wal_shorten(struct db_files *f, uint64_t size);

/* db_sparse.c. With so many chunks, db_files_change moves the content to a file before it grows. */
enum { DB_SPARSE_CHUNKS = 64 };
/* Copies from the file to `bytes` if `out` is true, and else from `bytes` to the file. */
void db_sparse_copy(struct db_backing *s, uint8_t *bytes, size_t len, uint64_t offset, bool out);
void db_sparse_truncate(struct db_backing *s, uint64_t size);
/* Frees the frames that no view contains. APPLY, with db.view; the writer has no transaction. */
void db_sparse_free_frames(struct db_files *f);

/* db_shared.c */
/* Opens the main file, and creates the WAL and its index. ERR_BUSY: another process uses them. */
int db_shared_open(struct db_files *f, bool create, struct err_text *why);
void db_shared_close(struct db_files *f);
/* The next functions have no effect unless the files are shared. Except for the first, the caller
 * holds the mutex of the view.
 * Makes room in the index for this block. Returns 0, ERR_NOSPC or a system error. APPLY. */
int db_shared_reserve(struct db_files *f, uint32_t block);
/* Lists the next block in the index. Other processes see it after db_shared_publish. */
void db_shared_add(struct db_files *f, uint32_t block, uint32_t number);
void db_shared_publish(struct db_files *f, uint32_t last_block, struct db_position at);
/* Keeps other processes from reading the WAL, so that blocks can move. Returns false if one reads it. */
bool db_shared_exclude_readers(struct db_files *f);
/* Lists the published blocks again, after a restart, and lets other processes read them. */
void db_shared_admit_readers(struct db_files *f);
/* Returns true if each reader in another process sees this block, and so will each later one. 0: it
 * is enough that they read the WAL. */
bool db_shared_readers_see(struct db_files *f, uint32_t block);

/* A full barrier. ThreadSanitizer does not support atomic_thread_fence. */
static inline void db_memory_barrier(void)
{
    __sync_synchronize();
}

/* db_shm.c. The next seven are methods of sqlite3_io_methods, with SQLite's result codes. */
int db_shm_map(sqlite3_file *f, int region, int bytes, int extend, void volatile **out);
int db_shm_lock(sqlite3_file *f, int offset, int n, int flags);
void db_shm_barrier(sqlite3_file *f);
int db_shm_unmap(sqlite3_file *f, int delete_flag);
int db_lock(sqlite3_file *f, int level);
int db_unlock(sqlite3_file *f, int level);
int db_check_reserved(sqlite3_file *f, int *out);
void db_shm_free(struct db_files *files);

/* Creates a region of the WAL index unless it exists. Returns 0 or a system error. */
int db_shm_region_create(struct db_files *files, uint32_t region);

void db_dirty_note(struct db_dirty *d, uint32_t page);
void db_dirty_merge(struct db_dirty *into, struct db_dirty *from); /* from is emptied */

/* Use the existing file. Returns 0; ERR_CORRUPT: the file is missing or too short; ERR_*. */
int db_live_adopt(struct db_files *files, uint32_t page_count);
/* A WAL is truncated in steps of this size, because other threads wait during a step. */
enum { DB_WAL_CHUNK_BYTES = 8 * 1024 * 1024 };

/* db_page_sums.c. Callers hold the mutex of the files; lane APPLY may call db_page_sums_find without
 * it. */
int db_page_sums_set(struct db_page_sums *s, uint32_t number, uint32_t crc);    /* 0, ERR_NOMEM */
int db_page_sums_append(struct db_page_sums *s, uint32_t number, uint32_t crc); /* the same */
void db_page_sums_overwrite(struct db_page_sums *s, uint32_t frame, uint32_t crc);
void db_page_sums_truncate(struct db_page_sums *s, uint32_t frame_count);
/* Finds the version of a page in the state with so many db_position.frames. Returns false if the
 * tables are damaged. */
bool db_page_sums_find(const struct db_page_sums *s, uint64_t view, uint32_t number,
                       struct db_version *out);
/* Finds the position of the version that a frame replaces. Returns false like db_page_sums_find. */
bool db_page_sums_previous(const struct db_page_sums *s, uint32_t frame, uint64_t *position);
/* Returns the page in a block, and sets *out; 0: the block is free, or s->is_damaged is set. */
uint32_t db_page_sums_block(struct db_page_sums *s, uint32_t block, struct db_version *out);
/* Turns the first `frames` frames into kept blocks. Then frees the blocks of the versions that the main
 * file has, and of those that a later one replaces, unless the state `held` has them. copied, held:
 * db_position.frames; held is 0 if there is no such state. */
void db_page_sums_sweep(struct db_page_sums *s, uint32_t frames, uint64_t copied, uint64_t held);
void db_page_sums_move(struct db_page_sums *s, uint32_t from, uint32_t to); /* `to` is free */
/* Renumbers the blocks of all frames, so that they follow `base`. All kept blocks are before. */
void db_page_sums_rebase(struct db_page_sums *s, uint32_t base);
int db_page_sums_damaged(const struct db_files *f); /* logs it, and returns ERR_CORRUPT */

/* db_pin.c. Any thread. */
void db_pin_begin(struct db_pin *p, struct db_files *f); /* at the published state */
/* The caller holds the mutex of the files, and has read the published state `at` under it. */
void db_pin_begin_at(struct db_pin *p, struct db_files *f, struct db_position at);
/* APPLY, with the mutex of the view. Begins the pin that becomes db_wal.snapshot; it also ends there. */
void db_pin_begin_snapshot(struct db_pin *p, struct db_files *f);
void db_pin_end(struct db_pin *p); /* no effect if it has ended */
/* crc: may be NULL. Returns 0; ERR_EOF: that state has no such page; ERR_ABORTED: the page is not
 * kept any more; ERR_BUSY: see db_exec_context.cached_only; ERR_CORRUPT; a system error. */
int db_pin_read(const struct db_pin *p, uint32_t number, uint8_t *page, uint32_t *crc);
int db_published_read(struct db_files *f, uint32_t number,
                      uint8_t *page); /* with a pin of its own */
/* APPLY. Reads a version that db_page_sums_find has found. Returns 0, ERR_CORRUPT or a system error. */
int db_page_read(struct db_files *f, uint32_t number, const struct db_version *v, uint8_t *page);
/* Puts the newest version of a page into the page cache, unless its file is in memory. APPLY. */
void db_page_cache(struct db_files *f, uint32_t number, const struct db_version *v,
                   const uint8_t *page);

/* db_lease.c. Any thread. reader: the lease_id of a client (rq/wire/pages.h); 0: the client wants
 * no lease.
 * Records the published state, to which leases move from now on. */
void db_lease_publish(struct db_files *f, struct db_position at, uint64_t index, uint64_t sum);
/* Moves the reader's lease to the published state, and advances *now to that. */
void db_lease_take(struct db_files *f, uint32_t reader, struct wire_version *now);
void db_lease_release(struct db_files *f, uint32_t reader);
/* Returns true if a lease shows that the file had this version, even if its pages are gone. */
bool db_lease_verifies(struct db_files *f, const struct wire_version *v);
/* Begins a pin at that version, and renews the reader's lease. Returns false if no lease keeps it. */
bool db_lease_pin(struct db_pin *p, struct db_files *f, uint32_t reader,
                  const struct wire_version *v);
/* Releases the pages of the leases that were not used for LIMIT_TRANSACTION_MS. */
void db_lease_expire(struct db_files *f);
void db_lease_fini(struct db_files *f);

/* db_retained.c. Any lane. */
int db_retained_init(struct db_files *f, struct db_temp *temp, const struct db_config *config);
void db_retained_fini(struct db_files *f);
/* Keeps the versions that pins need, and that the published state `to` has replaced. No effect if a
 * call with a later state came first. Returns 0 or ERR_IO. */
int db_retained_advance(struct db_files *f, struct db_position to);
void db_retained_trim(struct db_files *f); /* frees all pages if no pin can need one */
/* The caller holds the mutex of the files. Returns 0, ERR_NOT_FOUND; ERR_ABORTED: damage. */
int db_retained_find(const struct db_files *f, uint64_t view, uint32_t number,
                     struct db_page_place *out);
int db_retained_damaged(const struct db_files *f); /* logs it, and returns ERR_ABORTED */

/* db_wal_header.c. region: the first one of an index. Any thread, but only one writes at a time.
 * copy: 0 or 1. The result is torn if another thread writes the header meanwhile. */
struct wal_index_header db_wal_header_load(const uint8_t *region, size_t copy);
bool db_wal_header_is_valid(const struct wal_index_header *h);
bool db_wal_headers_are_valid(const uint8_t *region); /* and equal */
void db_wal_header_write(uint8_t *region, uint32_t frames, struct db_position at);

/* db_wal.c. APPLY. Functions that use the published view need db.view; those with a result return 0
 * or a system error. */
int db_wal_init(struct db_files *f); /* from now on, pages have checksums */
void db_wal_fini(struct db_files *f);
/* Create both views of a main file with so many pages, before any connection is opened. */
int db_wal_open(struct db_files *f, uint32_t page_count);
struct db_position db_wal_tip(const struct db_files *f);
static inline struct db_position db_wal_published(const struct db_files *f)
{
    const uint64_t published = atomic_load(&f->wal.published);

    return (struct db_position){f->wal.sums.dropped + (published >> 32), (uint32_t)published};
}
static inline uint32_t db_wal_frames(const struct db_files *f) /* of the published view */
{
    return (uint32_t)(atomic_load(&f->wal.published) >> 32);
}
uint64_t db_wal_tip_end(const struct db_files *f); /* the offset after the last frame of the tip */
uint32_t db_wal_page_of(const struct db_files *f, uint32_t frame);
/* Compares the page numbers of these frames in the writer's index with the tables. */
int db_wal_index_check(const struct db_files *f, uint32_t first, uint32_t last);
/* Reads a page as it is in that state. crc: may be NULL. */
int db_wal_read(struct db_files *f, struct db_position at, uint32_t number, uint8_t *page,
                uint32_t *crc);
/* Read the neighbors of p as they are in that state, to their places in `base`. ERR_CORRUPT also if
 * the file has no such page. */
int db_wal_read_neighbors(struct db_files *f, struct db_position at, const struct wire_page *p,
                          uint8_t base[WIRE_BASE_BYTES]);
/* *share: what `sum`, the checksum of that state, loses if the file shrinks to page_count. */
int db_wal_share_after(struct db_files *f, struct db_position at, uint64_t sum, uint32_t page_count,
                       uint64_t *share);
/* Append a frame to the tip. crc: of the page. */
int db_wal_append(struct db_files *f, uint32_t number, const uint8_t *page, uint32_t crc);
/* Set the tip to a state that is not older than the published one. The writer has no transaction.
 */
void db_wal_rewind(struct db_files *f, struct db_position to);
void db_wal_publish(struct db_files *f, struct db_position to); /* any thread; never waits */
/* Makes the unpublished frames the only ones, and frees the blocks that no view needs. Pins and other
 * processes must not need them either. The writer has no transaction. Returns 0 or ERR_CORRUPT. */
int db_wal_restart(struct db_files *f);

/* db_blocks.c. APPLY, with the mutex of the view. Both return 0, ERR_IO or ERR_CORRUPT.
 * Writes the published state to the main file. *is_short: disk space or memory did not suffice. */
int db_blocks_copy_to_main(struct db_files *f, bool *is_short);
/* Moves the blocks after this one to free blocks, and the frames behind the last kept block. */
int db_blocks_compact(struct db_files *f, uint32_t after);
/* Records that the main file has this published state. */
void db_blocks_note_copied(struct db_files *f, struct db_position at);
/* Shortens the main file to the size of that state. Any lane. Returns 0 or a system error. */
int db_blocks_trim_main(struct db_files *f, struct db_position at);

/* SQLite's accesses to a replicated file, in any lane. */
/* Reads a page of the main file or the WAL. ERR_EOF: the writer has allocated, but not written it.
 */
int db_wal_sqlite_read(const struct db_file *file, uint8_t *page, uint64_t offset);
/* Writes to the WAL, at SQLite's offset. ERR_NOT_SUPPORTED: the bytes are neither the header nor the
 * page of a frame. */
int db_wal_sqlite_write(struct db_files *f, const uint8_t *src, size_t len, uint64_t offset);
/* The next two take the arguments of xShmLock. The first is for the writer. */
int db_wal_writer_lock(struct db_files *f, int offset, int n, int flags);
int db_wal_reader_lock(struct db_file *reader, int offset, int flags); /* also returns ERR_BUSY */

/* Before and after sqlite3_initialize. Both return a SQLite code. */
int db_vfs_configure(void);
int db_vfs_register(void);
/* Checks if the writer may extend its WAL to the offset `end`, for this page (0: unknown). Returns
 * 0, ERR_NOMEM, ERR_NOSPC; ERR_SQL: the size limit or the working space of the database is
 * exceeded. */
int db_vfs_room_check(struct db_files *s, uint64_t end, uint32_t page) MUST_USE;
/* The names of the two VFSs. Connections of the first see the tip, the others the published
 * view. */
extern const char db_vfs_writer_name[], db_vfs_reader_name[];
/* Limit the net amount of memory that SQLite allocates in this thread from now on. Further
 * allocations return NULL (db_library.c). 0: no limit. */
void db_heap_limit(uint64_t bytes);
int64_t db_heap_used(void); /* since that call */
/* Set the files that the next sqlite3_open_v2 of this thread opens. */
void db_vfs_opening(struct db_files *files);

#endif
