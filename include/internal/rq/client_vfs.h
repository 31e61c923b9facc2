/* client_vfs.h — the files of a replicated database in the SQLite of a program. The VFS of librqlite
 * and that of an embedded node share them, and each supplies the pages with a struct vfs_source.
 *
 * All calls of SQLite go through sqlite3_api to the copy of the program. Unless a comment differs,
 * functions return a result code of SQLite, and run on the thread that uses the connection. */
#ifndef RQ_CLIENT_VFS_H
#define RQ_CLIENT_VFS_H

#include <rq/client_pages.h>
#include <rq/util/list.h>
#include <rq/wire/sqlite_file.h>
#include <sqlite3ext.h>
#include <sys/types.h>

extern const sqlite3_api_routines *sqlite3_api;

/* ---- the VFS --------------------------------------------------------------------------------- */

/* The first successful call sets sqlite3_api, and runs create() with the default VFS. Fails if SQLite
 * is older than 3.31, or another copy than before; *error then names the library. Any thread. */
int vfs_setup(const sqlite3_api_routines *api, int (*create)(sqlite3_vfs *base),
              const char *library, char **error);
/* Returns a copy of base with that name, and with room for the files of this module. */
sqlite3_vfs vfs_setup_copy(const sqlite3_vfs *base, const char *name);
/* known: at most 32 keys, and NULL. Returns 0; or ERR_INVALID if the URI has another parameter, or one
 * twice. why then ends with the hint. */
int vfs_setup_check_uri(const char *name, const char *const *known, const char *hint,
                        struct err_text *why) MUST_USE;

/* ---- temporary files ------------------------------------------------------------------------- */

/* A transaction keeps so much of its changed pages in memory, and as much of its journal. */
enum { VFS_MEMORY_BYTES = 8 * 1024 * 1024 };

struct vfs_temp {
    sqlite3_vfs *vfs;   /* SQLite's own; set by the caller */
    sqlite3_file *file; /* NULL: nothing was written */
    pid_t process;      /* that has created it */
};
int vfs_temp_write(struct vfs_temp *t, const void *src, int len, sqlite3_int64 offset);
int vfs_temp_read(struct vfs_temp *t, void *dst, int len, sqlite3_int64 offset);
void vfs_temp_close(struct vfs_temp *t); /* it can be used again */
/* Returns it as a file for changed pages. Each has the offset of its number, so it is sparse. */
struct client_pages_spill vfs_temp_spill(struct vfs_temp *t);

/* Like base->xOpen without a name, but each failure is SQLITE_IOERR_WRITE. SQLite opens temporary
 * files in the middle of a statement. It rolls back after an I/O error, but after SQLITE_CANTOPEN
 * (seen in 3.40.1 and 3.55.0) the program could commit a half-finished change of a b-tree. */
int vfs_unnamed_open(sqlite3_vfs *base, sqlite3_file *file, int flags, int *out_flags);

/* ---- databases ------------------------------------------------------------------------------- */

struct vfs_database;
struct vfs_snapshot { /* as the functions of these names in rq/client_pages.h */
    uint32_t page_count, generation, replacements;
    bool short_digits;
};
/* They block, and return 0 or an ERR_*, like the functions of these names in rq/local.h. */
struct vfs_source {
    int (*begin)(struct vfs_database *d, bool for_writing);
    struct vfs_snapshot (*snapshot)(struct vfs_database *d);
    int (*page)(struct vfs_database *d, uint32_t number, const uint8_t **page);
    void (*page_used)(struct vfs_database *d, uint32_t number); /* to read ahead; may be NULL */
    int (*lock)(struct vfs_database *d);
    int (*confirm)(struct vfs_database *d); /* NULL: a snapshot never has pending commits */
    int (*page_write)(struct vfs_database *d, uint32_t number, const uint8_t *bytes);
    int (*commit)(struct vfs_database *d, uint32_t page_count);
    /* Without `confirms` it is a rollback, which fails only if the snapshot cannot be used any more. */
    int (*unlock)(struct vfs_database *d, bool confirms);
    void (*end)(struct vfs_database *d);
    void (*close)(struct vfs_database *d); /* after end; it frees d */
    const char *(*error)(struct vfs_database *d);
    /* Logs the reason for a result code, because SQLite cannot pass it to the program. */
    void (*report)(struct vfs_database *d, int code, const char *text);
};

enum vfs_state {
    VFS_IDLE,
    VFS_READING,
    VFS_WRITING,
    VFS_FAILED,    /* a write or the commit has failed; until SQLite lowers its lock */
    VFS_COMMITTED, /* until SQLite lowers its lock */
};
/* The first member of the struct of a source, which may only read `busy`. */
struct vfs_database {
    struct {
        int (*wait)(void *ctx); /* returns 0 to give up; may be NULL */
        void *ctx;
    } busy; /* SQLite's busy handler */
    const struct vfs_source *source;
    const char *journal; /* the pointer that SQLite uses for that name */
    sqlite3 **db;        /* the connection that uses the file; NULL: unknown */
    enum vfs_state state;
    bool read_only;
    bool short_digits;  /* the connection was given FILE_DIGITS_SHORT */
    bool expects_write; /* READING, with the writer */
    bool was_outdated;  /* the last RESERVED has failed because the snapshot was outdated */
    bool drops_cache;   /* SQLite must drop its page cache after this transaction */
    uint32_t page_count;
    uint32_t first_replacement; /* `replacements` when it was opened */
    uint32_t cache_drops;       /* added to the change counter */
    uint32_t written_counter;   /* WRITING: the change counter in the first page */
    int64_t header_counter;     /* the change counter of the snapshot of `header`; -1: none */
    uint8_t header[FILE_HEADER_BYTES];
    const char *journal_mode; /* as the program has set it */
    struct {
        struct list link;
        const sqlite3 *db; /* *db at its start */
        bool has_changed;  /* SQLite has opened the journal */
        bool is_confirmed; /* source->confirm has succeeded */
    } writer;              /* a write transaction: all states from WRITING on */
};
/* name, flags: of xOpen. d: borrowed until source->close. */
void vfs_database_open(sqlite3_file *file, struct vfs_database *d, const struct vfs_source *source,
                       const char *name, int flags);
/* Opens the journal of such a database. Fails if the transaction has already changed another one. */
int vfs_database_journal_open(sqlite3_vfs *base, const char *journal, sqlite3_file *file);

/* Opens a database whose name does not refer to a cluster: as a file of base if it is attached. For a
 * main database, refuse() reports the error and returns its code. */
int vfs_local_open(sqlite3_vfs *base, const char *name, sqlite3_file *file, int flags,
                   int (*refuse)(const char *name));

#endif
