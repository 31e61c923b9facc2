/* db_files_int.h — private declarations of src/db for the files of one database, below SQLite's
 * VFS. Included by db_int.h. */
#ifndef RQ_DB_FILES_INT_H
#define RQ_DB_FILES_INT_H

#include "db_rows_int.h" /* includes sqlite3.h with the pre-update hook */
#include <rq/db.h>
#include <rq/util/list.h>

/* ---- content of a file (db_backing.c) -------------------------------------------------------- */

enum { STORE_CHUNK_BYTES = 64 * 1024, DB_PAGE_BYTES = 4096 };

struct db_backing {
    bool exists;
    uint64_t size;
    /* in memory */
    uint8_t **chunks;
    size_t chunk_count, chunk_cap;
    /* on disk: one of file, read and os is set */
    struct env_file *file;
    /* Reads borrowed content, which is complete and read-only. */
    int (*read)(void *ctx, void *dst, size_t len, uint64_t offset);
    void *read_ctx;
    sqlite3_file *os; /* db_shared.c */
    bool is_wal;
    uint64_t mark, unmarked; /* see db_config.mark; the bytes that it replaces in the file */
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
    atomic_uint serial, file_count;
    atomic_uint *operations; /* db_config.file_operations */
};
struct db_temp_file { /* used by one thread at a time */
    struct db_backing store;
    struct db_temp *temp; /* NULL: the file stays in memory */
    uint32_t number;
    bool in_memory; /* the file stays in memory because the disk was full */
    uint64_t unchecked_bytes;
};
/* Remove the files of an earlier process. dir: copied; NULL: none. Returns 0; ERR_INVALID: the path
 * is too long. */
int db_temp_init(struct db_temp *t, struct env *e, const char *dir);
/* Returns 0, or ERR_*: the write failed, and the statement fails. */
int db_temp_write(struct db_temp_file *f, const void *src, size_t len, uint64_t offset);
void db_temp_close(struct db_temp_file *f);

/* ---- changed pages (db_dirty.c) -------------------------------------------------------------- */

struct db_dirty {
    bool all;
    uint8_t *page; /* indexed by page number; cap elements */
    uint32_t cap;
    uint64_t bytes; /* size of the recorded frames */
};

/* ---- the main file of a live database (db_live.c) -------------------------------------------- */

struct db_live {
    bool on;
    uint32_t page_bytes;
    /* For the pages that existed at open: the expected checksums, and which were not read yet. */
    uint32_t *sums;
    uint8_t *unread;
    uint32_t count, unread_count;
    /* Indexed by page number: the page was written for the current snapshot. */
    uint8_t *copied;
    uint32_t copied_cap;
    /* kind of the running checkpoint */
    enum db_live_copy { DB_COPY_NONE, DB_COPY_DRY_RUN, DB_COPY_LAST } copy;
};

/* ---- state shared by the connections of one database ----------------------------------------- */

enum db_slot { DB_SLOT_MAIN, DB_SLOT_WAL, DB_SLOT_JOURNAL, DB_SLOT_COUNT };
enum { DB_SHM_REGIONS_MAX = 1024, DB_SHM_LOCKS = 8 };

enum db_held { DB_HELD_NOT, DB_HELD_SHARED, DB_HELD_EXCLUSIVE };
struct db_shared { /* state of the files that other processes can open */
    bool on;
    sqlite3_vfs *vfs;
    const char *name;                /* path in SQLite's format */
    enum db_held held[DB_SHM_LOCKS]; /* locks of the WAL index */
};

struct db_files {
    struct env *env;
    bool on_disk;
    atomic_uint *operations; /* db_config.file_operations */
    bool spills;             /* the writer's page cache writes frames before a commit (db_wal.c) */
    bool wal_may_begin;      /* with spills: the writer's connection may restart the WAL */
    struct db_shared shared;
    char path[DB_PATH_MAX];
    sqlite3_mutex *mutex; /* protects all fields below; a no-op in single-thread mode */
    struct db_backing stores[DB_SLOT_COUNT];
    /* The values last written to the WAL: pages of the database, and pages on its freelist.
     * page_one_next: the next write is the content of page 1. */
    uint32_t page_count, freelist_count;
    bool page_one_next;
    /* locks of the main file: SQLite's five levels */
    uint32_t shared_count;
    const void *reserved, *pending, *exclusive; /* the handle that holds it */
    struct db_dirty dirty;                      /* since the last snapshot */
    struct db_live live;
    uint32_t wal_page_bytes;
    uint64_t wal_end; /* end of the data written to the WAL since its header was written */
    /* WAL index */
    uint8_t *shm[DB_SHM_REGIONS_MAX];
    uint32_t shm_region_bytes;
    uint32_t shm_shared[DB_SHM_LOCKS];
    const void *shm_exclusive[DB_SHM_LOCKS];
};

/* A file handle that SQLite has opened. */
struct db_file {
    sqlite3_file base;
    struct db_files *files; /* NULL: an anonymous temporary file */
    struct db_backing *store;
    struct db_temp_file own; /* a temporary file */
    int lock;                /* SQLITE_LOCK_* held on the main file */
    bool writes;             /* main file: the handle belongs to the writer */
    uint16_t shm_shared_mask, shm_exclusive_mask;
};

/* db_shared.c. The caller holds the mutex of the files, except for open and close. The lock and map
 * functions return SQLite codes. */
int db_shared_open(struct db_files *f, bool create, struct err_text *why); /* ERR_BUSY: in use */
void db_shared_close(struct db_files *f);
int db_shared_file_open(struct db_files *f, struct db_backing *store, bool create);
int db_shared_read(struct db_backing *s, void *dst, size_t len, uint64_t offset, size_t *got);
int db_shared_write(struct db_backing *s, const void *src, size_t len, uint64_t offset);
int db_shared_truncate(struct db_backing *s, uint64_t size);
int db_shared_sync(struct db_backing *s);
void db_shared_file_close(struct db_backing *s);
int db_shared_lock(struct db_files *f, uint16_t mask, bool exclusive);
/* Call it when no connection of this process holds the locks any more. */
void db_shared_unlock(struct db_files *f, uint16_t mask, bool exclusive);
int db_shared_map(struct db_files *f, int region, int bytes, bool extend, void volatile **out);
void db_shared_barrier(struct db_files *f);

int db_shm_map(sqlite3_file *f, int region, int bytes, int extend, void volatile **out);
int db_shm_lock(sqlite3_file *f, int offset, int n, int flags);
void db_shm_barrier(sqlite3_file *f);
int db_shm_unmap(sqlite3_file *f, int delete_flag);
int db_lock(sqlite3_file *f, int level);
int db_unlock(sqlite3_file *f, int level);
int db_check_reserved(sqlite3_file *f, int *out);
void db_shm_free(struct db_files *files);

/* Record the page that a write by SQLite changes. The caller holds the mutex of the files. Returns
 * 0, ERR_NOMEM. */
int db_dirty_note(struct db_files *files, const struct db_backing *store, const void *src,
                  size_t len, uint64_t offset);
void db_dirty_merge(struct db_dirty *into, struct db_dirty *from); /* from is emptied */

/* Use the existing file. sums: borrowed. Returns 0; ERR_CORRUPT: the file is too short; ERR_*. */
int db_live_adopt(struct db_files *files, uint32_t page_bytes, uint32_t page_count,
                  const uint32_t *sums);
void db_live_fini(struct db_live *l);
/* Like db_backing_read and db_backing_write, for any store. They also verify and track the pages of
 * the main file. The caller holds the mutex of the files. */
int db_live_read(struct db_files *files, struct db_backing *store, void *dst, size_t len,
                 uint64_t offset, size_t *got);
int db_live_write(struct db_files *files, struct db_backing *store, const void *src, size_t len,
                  uint64_t offset);
/* A WAL is truncated in steps of this size, because other threads wait during a step. */
enum { DB_WAL_CHUNK_BYTES = 8 * 1024 * 1024 };
/* Truncate a file for SQLite. Returns 0; ERR_IO, ERR_NOSPC. */
int db_live_truncate(struct db_files *files, struct db_backing *store, uint64_t size);
/* Like db_live_write, for writes by SQLite. Skips a page that is already copied. Returns
 * ERR_CANCELED during DB_COPY_DRY_RUN. */
int db_live_write_sqlite(struct db_files *files, struct db_backing *store, const void *src,
                         size_t len, uint64_t offset);
void db_live_copy_set(struct db_files *files, enum db_live_copy copy);
/* Create and fill the main file. Returns 0, the error of page(), or ERR_*. */
int db_pages_fill(struct db_files *files, uint32_t page_bytes, uint32_t page_count,
                  int (*page)(void *ctx, uint32_t number, void *dst), void *ctx);

int db_vfs_register(bool single_thread);
extern const char db_vfs_writer_name[], db_vfs_reader_name[];
/* Limit the net amount of memory that SQLite allocates in this thread from now on. Further
 * allocations return NULL (db_library.c). 0: no limit. */
void db_heap_limit(uint64_t bytes);
/* Set the files that the next sqlite3_open_v2 of this thread opens. */
void db_vfs_opening(struct db_files *files);

#endif
