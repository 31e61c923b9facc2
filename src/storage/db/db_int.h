/* db_int.h — private declarations of src/storage/db. Its folders, from the lowest layer:
 *
 *   btree/      reads b-trees without SQLite, and finds the records that a commit has changed
 *   vfs/        the files below SQLite: versions of pages, their checksums, the two views
 *   sql/        connections and the execution of SQL; reads; capture of changed rows
 *   snapshot/   the pages of one point in time: snapshots, backups, chunks of a load
 *   entry/      committed entries: pages, loads, the published view; files of clients
 *   migration/  a migrated copy in a file, which follows the changed rows
 *   write/      the writer of the leader, and the entries that it makes
 *   .           open, close, apply, replacement of the main file; replay without a node
 *
 * "System error" means an ERR_* code for a failure of disk or memory, not of the client's SQL. */
#ifndef RQ_DB_INT_H
#define RQ_DB_INT_H

#include "db_sql_int.h"
#include <rq/util/endian.h>
#include <rq/util/probe.h>

/* ---- replicated state (snapshot/db_replicated.c) -------------------------------------------- */

/* An entry is made before it has an index (internals/replication.md, "The index of an entry"). Until
 * then, and in the entry itself, the fields that refer to it have this value. */
#define DB_THIS_ENTRY UINT64_MAX

/* What the last entry of each transaction contains beside pages. All fields have 64 bits. */
struct db_replicated {
    struct {
        uint64_t page_count, sum;
    } files[DB_SET_LOAD];
    uint64_t freelist_count;
    uint64_t changed_index;   /* last entry that changed the database */
    uint64_t changed_by_many; /* 1: that entry has several requests */
    uint64_t plans_index;     /* last entry that changed schema, statistics or settings */
    uint64_t build;           /* db_build_id of the SQLite that computed the indexes; 0: none */
    /* The connection that clients without one of their own share. */
    uint64_t pragmas, foreign_keys_index; /* only while the setting foreign_keys is AUTO */
    uint64_t auto_vacuum;                 /* as in struct db_authorizer */
    uint64_t unused[3];
    struct db_keys_sum {
        uint64_t count, bytes; /* of idempotency keys; of their outcomes */
        int64_t wall_ns;       /* no later key gets an earlier time */
    } keys;
    struct db_maintenance maintenance;
    uint64_t last_index; /* the entry that contains this state */
    /* The last transaction that has stored idempotency keys: its commit number, which their rows
     * contain, and its index. */
    uint64_t keys_number, keys_index;
    uint64_t settings;       /* wire_settings_pack; read it with db_settings_stored */
    uint64_t settings_index; /* last entry that changed what db_settings_exported returns */
};
enum { DB_REPLICATED_BYTES = sizeof(struct db_replicated) };
void db_replicated_put(const struct db_replicated *r, uint8_t out[DB_REPLICATED_BYTES]);
/* Decodes the state of the entry or the snapshot with this index. Returns false if it is invalid. */
bool db_replicated_get(struct slice bytes, uint64_t index, struct db_replicated *r);
void db_replicated_resolve(struct db_replicated *r, uint64_t index); /* replaces DB_THIS_ENTRY */
/* Returns the commit number of the transaction that follows this state. It is the same on all
 * nodes, higher than the index of each earlier transaction, and not higher than its own. */
uint64_t db_commit_number(const struct db_replicated *before);
/* The settings of a database in this state, with a value for every field:
 *   stored     as they are on all nodes
 *   exported   as they are written into a backup
 *   effective  as they apply on this node; no field is AUTO */
struct wire_settings db_settings_stored(const struct db_config *config,
                                        const struct db_replicated *r);
struct wire_settings db_settings_exported(const struct db_config *config,
                                          const struct db_replicated *r);
struct wire_settings db_settings_effective(const struct db_config *config,
                                           const struct db_replicated *r);
/* Stores the given fields. index: of the entry. */
void db_settings_store(struct db_replicated *r, struct wire_settings change, uint64_t index);
/* Stores the initial values of the other fields. Call it before changed_index is first set. */
void db_settings_complete(const struct db_config *config, struct db_replicated *r);
void db_settings_publish(struct db *d); /* those of view.state, for db_settings_published */

/* ---- chunks of a load (db_load_staging.c) ---------------------------------------------------- */

struct db_load_staging_part {
    uint64_t from, to;              /* byte range of the load in this part; equal: empty */
    struct db_backing memory, file; /* its first bytes; those that exceed the limit for memory */
    uint64_t file_from;             /* the offset in this part at which `file` begins */
    unsigned slot;                  /* number in the file name */
};
/* For the chunks of a migration: the numbers of the pages that the stored snapshot lacks. */
struct db_load_order {
    struct buf numbers; /* as in wire_load.migration; in the order of their bytes */
    uint64_t *sorted;   /* of the running snapshot: number << 32 | position; NULL: none */
    uint32_t sorted_count;
    size_t covered_bytes; /* of `numbers`, by that snapshot */
};
/* Returns true if the chunk leaves no gap in a file of page_count pages. */
bool db_load_order_fits(uint32_t page_count, const struct wire_load_migration *chunk);
/* Sets `sorted` to the last version of each page of the file. Returns 0 or ERR_NOMEM. */
int db_load_order_sort(struct db_load_order *o, uint32_t page_count) MUST_USE;
/* The snapshot has ended. is_stored: it has the sorted pages, so they are forgotten. */
void db_load_order_end(struct db_load_order *o, bool is_stored);

enum db_older_use {
    DB_OLDER_UNUSED,
    DB_OLDER_IN_SNAPSHOT,
    DB_OLDER_DROPPED, /* its load was dropped, but the snapshot uses it until it ends */
};

struct db_load_staging {
    struct db_load_staging_state now;
    struct db_load_staging_part older, newest;
    struct db_load_order order;
    enum db_older_use older_use;
    bool stored;         /* the stored snapshot has chunks */
    bool stores;         /* the running snapshot has chunks */
    uint64_t touched_ns; /* when this process applied the latest chunk; 0: never */
};
/* The id for the result of a VACUUM. Those of clients' loads are odd. */
static inline uint64_t db_vacuum_load_id(uint64_t term)
{
    return UINT64_C(1) << 63 | term << 1;
}
static inline bool db_load_is_vacuum(const struct db_load_staging_state *s)
{
    return s->id == db_vacuum_load_id(s->id >> 1);
}
/* Returns true if the chunks are those of a VACUUM that can no longer be completed. */
bool db_load_staging_is_abandoned(const struct db *d);
/* Returns true if a client's load has received a chunk lately. */
bool db_load_staging_is_active(const struct db *d);
/* d->stage.now is set from the stored state; the chunks are read from the source. Returns 0;
 * ERR_*. */
int db_load_staging_open(struct db *d, const struct db_source *source);
void db_load_staging_close(struct db *d);
/* Store the chunk of an entry. *refused: NULL if it was stored, now or before, else the reason,
 * which is the same on all nodes. */
int db_load_staging_put(struct db *d, const struct wire_load *chunk, uint64_t index,
                        const char **refused);
void db_load_staging_drop(struct db *d); /* drops all chunks, if there are any */
/* Drops an abandoned VACUUM, or a client's load whose latest chunk is more than
 * LIMIT_LOAD_IDLE_ENTRIES entries before index. */
void db_load_staging_age(struct db *d, uint64_t index);
/* The size of the file that the chunks make. */
uint64_t db_load_staging_bytes(const struct db *d);
uint32_t db_load_staging_pages(const struct db *d);
/* Returns how many bytes of the load are not in the stored snapshot yet. */
uint64_t db_load_staging_since_snapshot(const struct db *d);
/* Moves the chunks that are not in the stored snapshot to `older`, so that further ones can arrive
 * during the snapshot. Returns 0 or a system error. */
int db_load_staging_snapshot_begin(struct db *d);
/* *given: number of pages already passed to page() for this snapshot; initially 0. */
int db_load_staging_snapshot_pages(struct db *d, uint32_t *given,
                                   int (*page)(void *ctx, unsigned set, uint32_t number,
                                               const void *bytes),
                                   void *ctx);
/* kept: the snapshot was stored, so its chunks are no longer needed here. */
void db_load_staging_snapshot_end(struct db *d, bool kept);

#include "db_write_int.h"

/* ---- the published view (entry/db_view.c) --------------------------------------------------- */

/* The tip after an entry of this node's writer. */
struct db_mark {
    uint64_t commit_number;
    struct db_position at[DB_SET_LOAD];
};
/* db_publish uses these fields on another thread, so a job that can run at the same time locks the
 * mutex. db_apply never runs at the same time, and needs no lock. */
struct db_view {
    sqlite3_mutex *mutex;
    uint64_t index, term;                   /* last applied entry */
    uint64_t complete_index, complete_term; /* see db_state */
    int64_t wall_ns;
    struct db_replicated state;
    struct db_origin {
        uint64_t fingerprint, index;
    } origin;              /* see struct db_state */
    uint64_t migration_id; /* see struct db_state */
    bool damaged;          /* a checkpoint has failed */
    struct env_log_limit schema_log;
    /* The next own_count deltas of own_term are on the tip; the complete ones have a mark. */
    uint64_t own_term, own_count;
    struct db_mark marks[DB_UNPUBLISHED_MAX];
    uint32_t mark_first, mark_count;
    struct buf lines; /* for db_config.capture, of the entries after lines_after */
    uint64_t lines_after;
    struct db_state reported; /* the fields that only lane APPLY can determine */
};
/* The transaction that a follower is appending to its WAL (entry/db_delta_apply.c). */
struct db_series {
    bool on;
    struct db_series_file {
        uint64_t sum;
        uint32_t last, added; /* highest page number; pages beyond the former size */
    } files[DB_SET_LOAD];
};

/* ---- former versions of pages (entry/db_versions.c) ------------------------------------------ */

struct db_versions {
    sqlite3_mutex *mutex;       /* protects all other fields, except `published` */
    _Atomic uint64_t published; /* last published entry that may have changed a page */
    struct env *env;
    uint64_t from;        /* changed_at has all changes after this version */
    uint64_t floor;       /* the ring has all pages that were replaced after this version */
    uint64_t noted;       /* the commit number of the last noted change */
    uint64_t *changed_at; /* by page: the commit number of its last change, and a parity bit */
    uint32_t page_cap;    /* elements of changed_at */
    bool keeps_pages;     /* a program has asked for pages, or has committed some */
    struct db_former_page {
        uint8_t *bytes;
        uint64_t index; /* commit number of the transaction that replaced this content */
        uint64_t sum;   /* of the file before that entry */
        uint32_t number, crc;
        uint64_t check; /* of index, sum and number */
    } *ring;
    uint32_t first, count, cap;
};
/* APPLY. Forget all changes, and free the memory. No reader is open. */
void db_versions_reset(struct db *d);
/* Keep replaced pages from now on: the programs of other nodes come here if their node fails. */
void db_versions_keep(struct db *d);
/* The transaction after the state `before` changes a page. old: NULL if the page is new. */
void db_versions_note(struct db *d, const struct db_replicated *before, uint32_t number,
                      const uint8_t *old);
/* The transaction after the state `before` leaves the file with page_count pages. Returns 0 or a
 * system error. */
int db_versions_note_size(struct db *d, const struct db_replicated *before, struct db_position base,
                          uint32_t page_count);
/* Returns the first page from `number` to `last` that may have changed after this version, else last + 1.
 * Any lane. */
uint32_t db_versions_next_changed(struct db *d, uint64_t version, uint32_t number, uint32_t last);
void db_versions_rewind(struct db *d); /* forgets the entries that are not applied */

struct db {
    struct env *env;
    struct db_config config;
    struct page_pool *own_pool; /* NULL: that of config.budget is used */
    struct db_files files;
    struct db_idempotency_keys keys;
    struct db_temp temp;
    struct db_view view;
    struct db_series series;
    struct db_versions versions;
    struct list local_readers; /* struct db_local */
    struct db_writer writer;
    struct db_capture *capture; /* NULL: config.capture is NULL */
    struct db_load_staging stage;
    struct db_salvage *salvage; /* rq/db/salvage.h; NULL in a node */
    struct db_files staged;     /* the pages of a load as a database, while it is checked */
    struct db_counters counters;
    uint64_t batches, batches_redone;
    uint16_t build; /* db_build_id of this node */
    /* Incremented when schema, statistics or settings may have changed. Readers load it in their
     * lanes. */
    atomic_uint plans;
    struct buf costly_functions; /* of db_short_open, whose calls do not overlap; empty: unknown */
};

static inline struct db_files *db_files_of(struct db *d, unsigned set)
{
    return set == DB_SET_MAIN ? &d->files : &d->keys.files;
}

/* Publish a state: the entry e is the last one of its transaction. */
void db_view_publish(struct db *d, const struct db_entry *e, const struct db_position *at,
                     const struct db_replicated *state, const struct wire_delta *delta);
/* The first step of db_view_publish: passes on the captured rows, and logs changes of the
 * schema. */
void db_view_announce(struct db *d, const struct db_entry *e, const struct db_replicated *state,
                      const struct wire_delta *delta);
/* Logs those commands of an entry that have changed the schema. Not for the entries that are applied again
 * after a start, or by a restore. is_limited: as env_log_limited. */
void db_view_log_schema(struct db *d, uint64_t index, struct slice commands, bool is_limited);
/* The entry is applied. complete: it is not within a series. */
void db_view_advance(struct db *d, const struct db_entry *e, bool complete);
/* Apply an entry that needs no file: one that changes no data, or a delta of this node's writer.
 * Returns false, without an effect, for any other entry. */
bool db_view_apply(struct db *d, const struct db_entry *e, const struct wire_cmd *cmd);
/* Adds a line for db_config.capture. events: JSON objects with commas between them. */
void db_view_capture(struct db *d, uint64_t index, struct slice events);
void db_view_report(struct db *d); /* updates view.reported; the caller does not hold the mutex */
void db_local_detach_all(struct db *d); /* entry/db_local.c */
/* entry/db_checkpoint.c: frees replaced versions of pages. Returns 0, ERR_IO, ERR_CORRUPT. */
int db_checkpoint(struct db *d);
void db_checkpoint_all(struct db *d); /* before the close: the file alone has the published view */
/* entry/db_delta_apply.c. Returns as db_apply; after an error nothing has changed. */
int db_delta_apply(struct db *d, const struct db_entry *e, const struct wire_delta *delta,
                   struct err_text *why);
void db_series_drop(struct db *d); /* no effect if there is none */

enum db_reader_phase { DB_READER_IDLE, DB_READER_RUNNING, DB_READER_PAUSED };

struct db_reader {
    struct db *db;
    sqlite3 *conn;
    struct db_authorizer authorizer;
    struct db_session session;
    struct db_stmts stmts;
    struct db_params params;
    unsigned plans; /* of the database, when conn was opened */
    bool holds;     /* the snapshot of db_query.step is open */
    bool checks;    /* conn is of the kind DB_CONN_CHECKING */
    /* the current query */
    struct db_query query;
    struct wire_cmd cmd;
    struct db_run run;
    struct db_results results;
    enum db_reader_phase phase;
    bool interrupted;           /* because *query.canceled was set */
    uint64_t paused_ns;         /* start of the pause */
    struct db_exec_context now; /* saved from the last thread that ran the query */
    struct db_query_counts counts;
};

/* ---- loads (entry/db_load_entry.c, db_replace.c) -------------------------------------------- */

/* db.c: open and close files and replicated state. Other fields of *d are unchanged. db_disconnect
 * may be called repeatedly. */
int db_connect(struct db *d, const struct db_source *source, struct err_text *why);
void db_disconnect(struct db *d, struct env_file **main_file); /* as for db_close_but_main */
/* The header of a SQLite file (https://sqlite.org/fileformat2.html §1.3). */
enum { DB_HEAD_BYTES = 100 };
struct db_head {
    struct wire_settings settings;
    uint32_t library_version; /* of the SQLite that wrote last */
    uint16_t index_build;
    uint32_t page_bytes, page_count;     /* page_count: computed from the file size */
    uint8_t write_version, read_version; /* 1: rollback journal; 2: WAL */
    uint32_t encoding, freelist_count;
};
/* Returns NULL, or the reason why the file cannot be loaded. */
const char *db_head_read(const uint8_t head[DB_HEAD_BYTES], uint64_t file_bytes,
                         struct db_head *out);

/* Apply an entry of a load, and set e->refused. An installation that is not refused fills *head,
 * and db_replace must follow. Both return 0 or a system error. */
int db_load_entry_apply(struct db *d, struct db_entry *e, const struct wire_cmd *cmd,
                        struct db_head *head);
int db_replace(struct db *d, const struct db_entry *e, const struct wire_cmd *cmd,
               const struct db_head *head, struct err_text *why);
/* Apply an entry with WIRE_DELTA_FILE. Returns as db_apply. */
int db_replace_vacuumed(struct db *d, const struct db_entry *e, const struct wire_delta *delta,
                        struct err_text *why);

/* ---- a file beside the database (db_import.c) ------------------------------------------------ */

struct db_import_file {
    struct db_files files, target; /* target: of VACUUM INTO */
    sqlite3 *conn;
};
/* Call these before and after all use of SQLite on a file of this size. They limit time and memory,
 * because the expressions of its schema can need any amount. db_import_work_end returns rc, unless
 * the work was canceled or has timed out. */
void db_import_work_begin(struct env *e, struct db_import_limits limits, uint64_t bytes);
int db_import_work_end(int rc, struct err_text *why);
/* Open or create the file. The caller closes *out, also after a failure. */
int db_import_open(struct env *e, const char *path, struct db_import_file **out,
                   struct err_text *why);
void db_import_close(struct db_import_file *i); /* i may be NULL */

/* ---- backups --------------------------------------------------------------------------------- */

struct db_backup_pages { /* db_backup_pages.c: all pages of a pin, in order */
    struct db_pin *pin;  /* borrowed */
    bool delete_mode;    /* set journal mode DELETE in the header */
    uint32_t next;       /* next page to append */
};
/* Makes page 1 valid for a file of its own. */
void db_backup_header_write(uint8_t *page, uint32_t page_count, bool delete_mode);
/* Append pages until out contains `bytes` bytes. Returns DB_MORE; 0: complete; ERR_*. */
int db_backup_pages_step(struct db_backup_pages *p, struct buf *out, size_t bytes);

/* db_dump_value.c: one value of a row as SQL. Errors are stored in out->failed. */
struct db_dump_value {
    struct slice rest; /* of a large value: call db_dump_value_continue until it is empty */
    bool hex;          /* it is written as X'…' */
    bool cast;         /* it is a text that is written in hex, within a CAST */
};
void db_dump_value_begin(struct db_dump_value *v, sqlite3_value *value, struct buf *out);
void db_dump_value_continue(struct db_dump_value *v, struct buf *out);

/* db_dump.c: the database as SQL text, from a connection that holds a read transaction. */
struct db_dump;
/* tables: copied; none: all tables. Returns NULL if out of memory. */
struct db_dump *db_dump_new(sqlite3 *conn, const struct db *db, const struct slice *tables,
                            uint32_t table_count);
void db_dump_free(struct db_dump *d); /* may be NULL */
/* Like db_backup_pages_step. ERR_SQL: why has the error message of SQLite. */
int db_dump_step(struct db_dump *d, struct buf *out, size_t bytes, struct err_text *why);

/* db_backup_vacuum.c: a vacuumed copy in an env file, which is removed at the end. */
struct db_vacuum;
struct db_vacuum *db_backup_vacuum_new(struct db *d, const char *path);
void db_backup_vacuum_free(struct db_vacuum *v); /* may be NULL */
int db_backup_vacuum_step(struct db_vacuum *v, struct buf *out, size_t bytes, struct err_text *why);

/* db_snapshot.c. The replicated state that a snapshot stores in addition to the pages. */
enum { DB_STATE_BYTES = 4 + DB_REPLICATED_BYTES + 12 + 64 }; /* at most */
/* Returns the part of `out` that it has filled. */
struct slice db_state_put(const struct db *d, const struct db_replicated *r,
                          uint8_t out[DB_STATE_BYTES]);
/* Create or adopt the main files, and set the published view. source NULL: empty ones. */
int db_source_fill(struct db *d, const struct db_source *source, struct err_text *why);

/* Appends the four bytes of put_u32. */
static inline void db_append_u32(struct buf *out, uint32_t v)
{
    uint8_t bytes[4];

    put_u32(bytes, v);
    (void)buf_append(out, bytes, sizeof(bytes));
}

#endif
