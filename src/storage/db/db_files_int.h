/* db_files_int.h — private declarations of src/storage/db for the files of one database, below
 * SQLite's VFS. Included by db_int.h.
 *
 * SQLite calls this layer through the VFS, and the higher folders call it to read and append
 * pages without SQLite. A page of a replicated file is returned only if it has the checksum of
 * the version that the caller's view contains. Only the writer sees frames that are not
 * published.
 *
 *   a version of a page:  frame on the tip ─► published ─► also in the main file
 *                              └─► rewound        └──────────────┴─► replaced: freed, or kept for a pin
 *
 * Until it is in the main file, a version is in the pool of pages, or else in the spill file. After a
 * crash, the stored snapshot and the log restore it. */
#ifndef RQ_DB_FILES_INT_H
#define RQ_DB_FILES_INT_H

#define SQLITE_ENABLE_PREUPDATE_HOOK 1 /* declares the hook; see RQ_SQLITE_HAS_PREUPDATE */
#include <sqlite3.h>

#include "db_page_table_int.h"
#include <rq/db.h>
#include <rq/util/list.h>
#include <rq/util/page_pool.h>
#include <rq/wire/sqlite_file.h>
#include <rq/wire/sqlite_wal.h>

/* ---- content of a file (db_backing.c) -------------------------------------------------------- */

enum { STORE_CHUNK_BYTES = 64 * 1024, DB_PAGE_BYTES = WIRE_PAGE_BYTES };
enum { DB_LOCK_PAGE = FILE_LOCK_PAGE };

struct db_backing {
    bool exists;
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
enum db_temp_kind { DB_TEMP_OF_SQLITE, DB_TEMP_SPILL };
/* Create and remove a file in dir. Returns 0, ERR_NOSPC, ERR_NOMEM, ERR_IO. */
int db_temp_create(struct db_temp *t, enum db_temp_kind kind, uint32_t *number,
                   struct env_file **out);
void db_temp_remove(struct db_temp *t, enum db_temp_kind kind, uint32_t number,
                    struct env_file *file);
/* Returns ERR_NOSPC if less than so many times the reserve of the disk is free; else 0. */
int db_temp_space_check(const struct db_temp *t, unsigned reserves);
enum {
    DB_READER_RESERVES = 2
}; /* for that call, so that a reader does not make the node refuse writes */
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

/* ---- the versions of a replicated file (db_wal.c, db_retained.c) ----------------------------- */

static inline uint64_t db_page_offset(uint32_t number) /* in the main file */
{
    return (uint64_t)(number - 1) * DB_PAGE_BYTES;
}

/* A state of the file. It stays valid when the WAL restarts. */
struct db_position {
    uint64_t frames; /* appended since the file was opened */
    uint32_t page_count;
};

/* A published state whose pages stay readable. One thread at a time uses it. */
struct db_pin {
    struct list link;       /* in db_wal.pins, unless it has expired */
    struct db_files *files; /* NULL: it has ended */
    struct db_position at;
    bool expired; /* its pages could not be kept */
    bool leased;  /* its reader may be gone, so it expires before the others */
    bool is_bulk; /* it reads each page once, so its pages are not copied to the pool */
};
struct db_leases {         /* db_lease.c */
    struct db_position at; /* the published state … */
    uint64_t index, sum;   /* … and its struct wire_version */
    struct list by_use;    /* the most recently used is first */
    uint32_t count;
};
struct db_retained {
    sqlite3_mutex *changing;    /* held while published versions are moved or freed */
    struct db_position through; /* only pins see the versions that this state has replaced */
    uint32_t *elements;         /* of those versions, in db_page_table.older; the newest is last */
    uint32_t count, cap;
    uint32_t frames; /* by which `through` has advanced since the last sweep */
    uint32_t memory_pages, pages_max;
    uint64_t expired_pins;
};
struct db_spill {   /* db_spill.c */
    uint64_t *used; /* a bit for each slot */
    uint32_t word_count;
    uint32_t first_free; /* no word before it has a free slot */
    uint32_t file_number;
    atomic_uint reads; /* that are running */
};
struct db_frame_write { /* a write of SQLite that may be the first half of a new frame */
    uint32_t frame;     /* 0: none */
    uint32_t number;    /* of a header: the page number in it */
    uint32_t crc;       /* of a page */
    const uint8_t
        *page;         /* of a page: SQLite's buffer, which stays until it has written the header */
    bool needs_header; /* of a page: it cannot be a later version of the page in that frame */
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
    struct db_frame_write last_write;
    bool page_first; /* SQLite writes the page of a new frame before its header */
    struct db_page_table table;
    struct db_spill spill;
    struct list pins; /* oldest first */
    /* The pin of the running snapshot; NULL: none. It is not in `pins`, because it must not expire.
     * It changes with both mutexes, this one and that of db.view. */
    const struct db_pin *snapshot;
    uint32_t snapshot_pages; /* that it stores; db.view protects this field */
    struct db_retained retained;
    struct db_leases leases;
    /* The space that the current writes may use. */
    struct db_wal_room {
        uint64_t from,
            checked; /* as db_wal_tip_end: at their start; at the last check of the disk */
        uint64_t memory_bytes;                 /* 0: no limit */
        const char *dir;                       /* of the log and the snapshot; "": no limit */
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
    DB_SLOT_WAL, /* of a replicated file it is empty, or only a mirror for other processes */
    DB_SLOT_JOURNAL,
    DB_SLOT_SPILL,
    DB_SLOT_COUNT,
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
struct db_mirror { /* db_mirror.c */
    _Atomic enum db_mirror_state {
        DB_MIRROR_CLOSED,  /* other processes wait */
        DB_MIRROR_FILLING, /* the same; the first blocks have the state `position` */
        DB_MIRROR_OPEN,    /* each later frame is written behind them */
        DB_MIRROR_BROKEN,  /* a frame is missing, so other processes get no later state */
    } state;
    uint32_t blocks;     /* before those frames */
    uint64_t position;   /* db_position.frames */
    uint64_t visited_ns; /* when another process was last seen */
    uint64_t retry_ns;   /* after a failure */
    struct env_log_limit log;
};

struct db_memory {             /* db_memory.c */
    struct mem_budget *budget; /* NULL: the files are not counted */
    uint64_t bytes;            /* its part of budget->pages */
};

struct db_files {
    struct env *env;
    struct db_memory memory;
    /* Of a replicated file: */
    struct page_pool *pool;
    uint64_t pool_id;
    struct mem_budget *budget; /* NULL: none */
    uint32_t pool_pages_max; /* without a budget, on disk: further versions go to the spill file */
    struct db_temp *temp;

    bool on_disk;
    bool lazy;            /* see db_config.lazy */
    bool live;            /* see db_config.live */
    unsigned set;         /* of a replicated file */
    atomic_uint settings; /* see db_settings_published */
    struct db_repairer repairer;
    struct db_shared shared;
    struct db_mirror mirror;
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

/* db_memory.c. Counts the present pages. */
void db_memory_count(struct db_files *f);
/* Counts the growth by the writes of wal.room, whose frames have this end. Returns 0, or ERR_NOMEM if the
 * budget refuses it. */
int db_memory_for_write(struct db_files *f, uint64_t wal_end);
/* Counts so many further pages, which cannot be refused. */
void db_memory_for_entry(struct db_files *f, uint32_t pages);

/* Create the file unless it is open. Returns 0 or ERR_*. */
int db_backing_open(struct db_files *files, struct db_backing *s);
enum { DB_SLOT_PATH_BYTES = DB_PATH_MAX + 8 };
/* s: the main file or the WAL of f. Returns out. */
const char *db_backing_path(const struct db_files *f, const struct db_backing *s,
                            char out[DB_SLOT_PATH_BYTES]);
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
/* Return the size of the main file, and that of the further versions of pages. The caller holds the
 * mutex. */
uint64_t db_files_main_bytes(const struct db_files *f);
uint64_t db_files_wal_bytes(const struct db_files *f);
uint64_t db_files_bytes(struct db_files *f); /* their sum; takes the mutex */

/* db_shared.c */
/* Opens the main file, and creates the WAL and its index. ERR_BUSY: another process uses them. */
/* source: NULL creates the main file. */
int db_shared_open(struct db_files *f, const struct db_source *source, struct err_text *why);
/* Keeps connections of other processes that have not read the main file yet from doing so. */
void db_shared_admit_no_more(struct db_files *f);
void db_shared_close(struct db_files *f);
/* Returns true if another process has the WAL index open. */
bool db_shared_is_visited(struct db_files *f);
/* Makes room in the index for this block of the WAL. Returns 0, ERR_NOSPC or a system error. */
int db_shared_reserve(struct db_files *f, uint32_t block);
/* Lists the next block in the index. Other processes see it after db_shared_publish. */
void db_shared_add(struct db_files *f, uint32_t block, uint32_t number);
void db_shared_publish(struct db_files *f, uint32_t last_block, struct db_position at);
/* Makes other processes wait with their next transaction, until db_shared_publish. */
void db_shared_withdraw(struct db_files *f);
/* Keeps other processes from reading the WAL. Returns false if one reads it. */
bool db_shared_exclude_readers(struct db_files *f);
void db_shared_admit_readers(struct db_files *f); /* ends that, for an index without blocks */
/* Returns true if each reader in another process sees this block, and so will each later one. 0: it
 * is enough that they read the WAL. */
bool db_shared_readers_see(struct db_files *f, uint32_t block);

/* db_mirror.c. The first two have no effect unless another process uses the files.
 * APPLY: the writer has stored the frame at this position. */
void db_mirror_write(struct db_files *f, uint64_t position, const uint8_t *page);
/* The frames after `from` are published. The caller is db_wal_publish. */
void db_mirror_publish(struct db_files *f, uint64_t from, struct db_position to);
/* Returns true if no other process reads a state before this published one. */
bool db_mirror_readers_are_after(struct db_files *f, uint64_t position);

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

/* db_main.c. Use the existing file. Returns 0; ERR_CORRUPT: the file is missing or too short; ERR_*. */
int db_main_adopt(struct db_files *f, uint32_t page_count);
/* Gives the caller the open main file, or NULL, before the files close. */
struct env_file *db_main_take(struct db_files *f);
/* Creates the main file, unless its first page_count pages can stay in the pool. Returns 0 or ERR_*. */
int db_main_create(struct db_files *f, uint32_t page_count);
/* Stores a page of the first state. Returns 0 or a system error. */
int db_main_fill(struct db_files *f, uint32_t number, const uint8_t *page, uint32_t crc);
/* The main file has the version of this page in that state, so its other place is freed. Any lane. */
void db_main_has_page(struct db_files *f, uint64_t view, uint32_t number);
/* The main file has all pages of that state, so it is cut to that size. Any lane. Returns 0 or a system
 * error. */
int db_main_has_state(struct db_files *f, struct db_position at);
/* Writes the state retained.through to a main file that is not live. APPLY. Returns 0 or ERR_*. */
int db_main_update(struct db_files *f);

/* db_place.c. Any lane. Stores the bytes of a version that is in no table yet, or in the main file, and
 * sets v->place. Returns 0 or a system error. */
int db_place_store(struct db_files *f, struct db_version *v, const uint8_t *page);
/* Writes other bytes to the place of v. For a file, the caller holds its f->writing. */
int db_place_write(struct db_files *f, const struct db_version *v, const uint8_t *page);
/* Reads from the place at which v was found. *is_from_file: it was not in the pool. Returns 0; ERR_CORRUPT,
 * also if it has moved; the errors of db_files_read_and_unlock. */
int db_place_read(struct db_files *f, const struct db_version *v, uint8_t *page,
                  bool *is_from_file);
/* The caller holds the mutex of the files, and changes the table. keeps_copy: the main file has v now. */
void db_place_free(struct db_files *f, const struct db_version *v, bool keeps_copy);
void db_place_free_all(struct db_files *f);
static inline struct page_key db_place_key(const struct db_files *f, const struct db_version *v)
{
    return (struct page_key){.file = f->pool_id, .version = v->position, .number = v->number};
}
static inline enum db_slot db_place_slot(const struct db_version *v) /* of a version in a file */
{
    return v->place == DB_IN_MAIN_FILE ? DB_SLOT_MAIN : DB_SLOT_SPILL;
}
static inline uint64_t db_place_offset(const struct db_version *v) /* the same */
{
    return v->place == DB_IN_MAIN_FILE ? db_page_offset(v->number)
                                       : (uint64_t)(v->place - DB_IN_SPILL_FILE) * DB_PAGE_BYTES;
}

/* db_spill.c. Any lane. Writes a page to a free slot. reserves: the file grows only while so many times the
 * reserve of the disk are free. Returns 0 or a system error. */
int db_spill_store(struct db_files *f, const uint8_t *page, unsigned reserves, uint32_t *place);
void db_spill_free(struct db_files *f,
                   uint32_t place);       /* the caller holds the mutex of the files */
void db_spill_shrink(struct db_files *f); /* returns free slots to the file system */
void db_spill_fini(struct db_files *f);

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
/* Reads a version of the state `view`, which the caller keeps from being freed: it is not older than
 * retained.through, or the caller holds retained.changing. *v: the version. is_reused: it will be read
 * again soon. Returns 0; ERR_EOF: there is none; ERR_CORRUPT; a system error. */
int db_version_read(struct db_files *f, uint64_t view, uint32_t number, bool is_reused,
                    uint8_t *page, struct db_version *v);
/* db_page_table_find, with the mutex. Returns 0 or ERR_CORRUPT. */
int db_version_find(struct db_files *f, uint64_t view, uint32_t number, struct db_version *out);
int db_page_table_damaged(const struct db_files *f); /* logs it, and returns ERR_CORRUPT */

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

/* db_retained.c */
int db_retained_init(struct db_files *f, const struct db_config *config);
void db_retained_fini(struct db_files *f);
/* APPLY. Frees the versions that the published state `to` has replaced, unless a pin sees them. No pin
 * may begin before `to` any more. is_thorough: it waits for other lanes, and visits all older versions.
 * Returns 0; ERR_BUSY: another lane uses the versions; ERR_NOMEM, ERR_IO, ERR_CORRUPT. */
int db_retained_advance(struct db_files *f, struct db_position to, bool is_thorough);
/* Any lane. The main file is about to get this state, which is not after retained.through. Saves the
 * pages from it that older pins see. Returns 0, ERR_IO or ERR_CORRUPT. */
int db_retained_leave_main(struct db_files *f, struct db_position at);
void db_retained_trim(
    struct db_files *f); /* any lane: frees all older versions if no pin can see one */

/* db_wal_header.c. region: the first one of an index. Any thread, but only one writes at a time.
 * copy: 0 or 1. The result is torn if another thread writes the header meanwhile. */
struct wal_index_header db_wal_header_load(const uint8_t *region, size_t copy);
bool db_wal_header_is_valid(const struct wal_index_header *h);
bool db_wal_headers_are_valid(const uint8_t *region); /* and equal */
void db_wal_header_write(uint8_t *region, uint32_t frames, struct db_position at);
void db_wal_header_invalidate(uint8_t *region);
void db_wal_header_retire(uint8_t *region); /* SQLite reports an error for it */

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

    return (struct db_position){f->wal.table.dropped + (published >> 32), (uint32_t)published};
}
static inline uint32_t db_wal_frames(const struct db_files *f) /* of the published view */
{
    return (uint32_t)(atomic_load(&f->wal.published) >> 32);
}
uint64_t
db_wal_tip_end(const struct db_files *f); /* the size of a WAL with the frames of the tip */
static inline uint32_t db_wal_page_of(const struct db_files *f,
                                      uint32_t frame) /* by the writer's index */
{
    const uint32_t region = wal_region_of(frame);
    const struct wal_segment s = wal_segment_of(db_shm_region(f, region), region);

    return s.pages[frame - s.before - 1];
}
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
/* Removes the frames up to retained.through from the writer's index. The writer has no transaction.
 * Returns 0 or ERR_CORRUPT. */
int db_wal_restart(struct db_files *f);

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
