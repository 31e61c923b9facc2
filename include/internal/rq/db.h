/* db.h — this node's copy of one replicated SQLite database. The leader executes writes and turns
 * their changed pages into log entries; every node applies these entries, and executes queries. See
 * internals/replication.md, "Why the log carries pages", and docs/architecture.md for the path of a
 * request.
 *
 * The database has two views. The tip is what the writer's connection sees; it is used only in lane
 * APPLY. The published view contains the applied entries; readers, backups, snapshots and other
 * processes see it. Each reader is a separate connection, used by one READ job at a time. All
 * SQLite files use the VFS of this module: pages in memory, or files of env.h. Every page is
 * compared with its checksum when it is read; a damaged one is fetched (struct db_repairer), or
 * gives ERR_CORRUPT. */
#ifndef RQ_DB_H
#define RQ_DB_H

#include <rq/env.h>
#include <rq/limits.h>
#include <rq/util/mem_budget.h>
#include <rq/wire/pages.h>
#include <stdatomic.h>

struct db;
struct db_reader;
enum {
    DB_MORE = 1, /* the operation is incomplete: call again */
    DB_PREPARE,  /* db_apply: the next entry needs a preparation, see db_entry.prepared */
};

enum { DB_PATH_MAX = 1024 };

/* Receives the rows that committed entries changed (docs/reference/changes.md). The first three fields
 * select what the leader puts into its entries. Called in APPLY. */
struct db_capture_sink {
    bool row_ids_only;
    bool shadow_tables; /* those in which virtual tables store their data are captured too */
    /* Sets *out to true if the table is captured. Returns 0, or ERR_NOMEM: the entry gets a GAP. */
    int (*wanted)(void *ctx, const char *table, bool *out);
    /* Entries after+1 .. through are applied. lines: borrowed; for each entry with changes
     * {"index":N,…,"events":[{"op":"…","table":"…",…},…]} and a line end, without white space. */
    void (*append)(void *ctx, uint64_t after, uint64_t through, struct slice lines);
    /* Makes the lines durable, before a snapshot replaces their entries. Returns 0 or ERR_*. */
    int (*sync)(void *ctx, uint64_t through);
    void *ctx;
};

/* The origin of a database file, by its header. */
enum db_file_origin {
    DB_FILE_TAGGED,  /* it has that db_config.tag, and no other program has changed the header */
    DB_FILE_UNCLEAR, /* a file with a tag can become like this: by a power failure, or a checkpoint
                        of another program */
    DB_FILE_FOREIGN,
};
/* In run(). A file that cannot be read is foreign. */
enum db_file_origin db_file_origin(struct env *e, const char *path, uint64_t tag);

struct db_page_id { /* a version of a page */
    unsigned set;   /* DB_SET_MAIN or DB_SET_KEYS */
    uint32_t number, crc;
};
struct db_repairer {
    /* Writes that version of a damaged page to dst, or returns false. It may wait for a limited time. run() of
     * any lane. NULL: pages are not repaired. */
    bool (*fetch)(void *ctx, struct db_page_id page, void *dst);
    void *ctx;
};

/* -query-log: which statements of clients are logged. */
struct db_query_log {
    bool is_on;
    bool shows_values; /* the values of parameters replace their variables */
    uint64_t min_ns;   /* a statement that ends sooner is not logged */
};

struct db_config {
    uint64_t id;       /* of the database, for its entries; 0: `default` */
    const char *label; /* the start of its log lines; borrowed until db_close; NULL: none */
    const char *path;  /* Copied. On disk: path of the main file. In memory: a name for /status. */
    bool on_disk;      /* false: all pages are in memory */
    struct mem_plan memory; /* all zeros: the limit of the process is unknown */
    /* Has the pool of pages, and counts them. Borrowed until db_close; NULL: the database has its own pool,
     * without a cache. */
    struct mem_budget *budget;
    /* copied; directory for large temporary files; NULL: they stay in memory. */
    const char *temp_dir;
    struct db_space *space; /* rq/db/space.h; borrowed until db_close; NULL: no limits */
    bool live; /* With on_disk: only snapshots (db_snapshot_copy) write to the main file. */
    /* With on_disk and without live: written to the header of the main file, for db_file_origin. 0:
     * none. */
    uint64_t tag;
    /* With live: other processes may read the file with SQLite. */
    bool shared;
    bool serves_programs; /* they may ask for former versions of pages, so db_apply keeps some */
    /* -fk, and the last index of the log when this process started
     * (src/storage/db/sql/db_session.c). */
    bool foreign_keys;
    const _Atomic uint64_t *start_index; /* borrowed until db_close; NULL: 0 */
    bool concurrent_transactions;        /* -tx-concurrent */
    const char *rebuild_prefix; /* -fk-rebuild-prefix; borrowed until db_close; NULL: none */
    struct db_query_log query_log;
    uint32_t statement_cache; /* prepared statements cached per connection; 0: none */
    uint32_t delta_bytes;     /* of the pages in one entry; 0: LIMIT_DELTA_BYTES */
    uint32_t cache_pages;     /* page cache of each connection in pages, >= 10 */
    uint64_t wal_limit_bytes; /* without live: so many changed pages are written to the main file */
    /* For one of many databases: */
    /* Limits the caches of each connection, and retained pages in memory; 0: no limit. */
    uint64_t share_bytes;
    /* With on_disk: the copy of the keys stays in memory while it is small. */
    bool lazy;
    /* With lazy: the last use has ended with db_close, so db_open need not look for leftovers. */
    bool clean;
    struct limits limits;
    struct db_repairer repairer;
    const struct db_replacer *replacer; /* borrowed until db_close; NULL: loads are not possible */
    /* Borrowed until db_close; NULL: changes are not captured. */
    const struct db_capture_sink *capture;
    /* Replaces db_library_identity(), for tests of upgrades; borrowed; NULL: none. */
    const char *build;
};

/* Initialise SQLite for the process. Call it once, before all other functions of this module.
 * single_thread: for tests; no mutex has an effect. */
int db_library_init(bool single_thread) MUST_USE;
/* Check that this build of SQLite uses its files as this module expects, with two databases in
 * memory. It takes a few milliseconds. Call it after db_library_init, before any data is opened.
 * Returns 0; ERR_NOT_SUPPORTED: the node must not start, and why names the version and the failed
 * step; ERR_NOMEM. Nothing remains in any case. Any thread. */
int db_self_test(struct env *e, struct err_text *why) MUST_USE;
/* Its first step alone: returns ERR_NOT_SUPPORTED if SQLite has a known bug that can corrupt data. */
int db_version_check(struct env *e, struct err_text *why) MUST_USE;
const char *db_library_version(void);      /* "3.54.1" */
const char *db_library_option(uint32_t i); /* returns compile option i; NULL after the last one */
/* Identity of the SQLite build: "3.54.1 ", source id, options that change results, CPU
 * architecture. Nodes exchange it in the handshake. */
const char *db_library_identity(struct env *e);
/* Returns true if row changes can be captured. False if the system's SQLite does not have the
 * pre-update hook. Any thread. */
bool db_library_reports_rows(void);
/* Returns a number for the identity, for log entries (rq/wire.h). Never 0, which
 * means unknown. Any thread. */
uint16_t db_build_id(const char *identity);

/* The SQLite extensions of a node. Every connection with its env loads all of them. */
struct db_extensions {
    const char *dir;
    const char *const *names; /* files in dir, in the order of loading */
    uint32_t count;           /* 0: none */
    char digest[17];          /* of names and content, in hex; "": none */
};
/* Load them, before the first call of db_open or db_library_identity. The version in the identity
 * then ends with "+" and the digest. The pointers in set are borrowed until db_extensions_close.
 * Returns 0, or an error with `why`: nothing is loaded. run(). */
int db_extensions_open(struct env *e, const struct db_extensions *set,
                       struct err_text *why) MUST_USE;
void db_extensions_close(struct env *e); /* after the last db_close; no effect if none are loaded */
const struct db_extensions *
db_extensions(struct env *e); /* never NULL; not during the two calls above */

/* ---- results --------------------------------------------------------------------------------- */

/* Values in SQLite's types; borrowed until the callback returns. */
enum db_type { DB_NULL, DB_INTEGER, DB_REAL, DB_TEXT, DB_BLOB };
struct db_value {
    enum db_type type;
    int64_t integer;
    double real;
    struct slice bytes; /* TEXT (UTF-8 as stored, may contain NUL), BLOB */
};
struct db_columns {
    uint32_t count;
    const struct slice *names;     /* as SQLite reports them, or "table.column" if qualified */
    const struct slice *decltypes; /* declared type, unchanged; len 0: none */
    const struct slice *tables;    /* table of each column, len 0: none; NULL: not requested */
};
/* Receives the results of one request, in order. Called in the lane that executes the request; it
 * may use only its own memory. For each statement there is one of these sequences; none for empty
 * SQL: write(...) | columns(...) row(...)* end(...) | error(...) | columns(...) row(...)*
 * error(...). If a batch must be executed again, reset() is called first: discard all results. */
struct db_sink {
    const struct db_sink_ops *ops;
    bool untimed; /* elapsed_ns is not needed, and may have any value */
};
enum db_note {
    /* The results are those of an earlier entry, `index`, with the same key. */
    DB_NOTE_REPLAYED = 1,
    DB_NOTE_KEY_REUSED, /* the request error that follows: another request has the same key */
    DB_NOTE_UNMET,      /* the request error that follows: the condition was not met */
    DB_NOTE_EXPIRED,    /* the request error that follows: the deadline passed before the start */
};
/* Result of a statement, in SQLite's terms. */
struct db_outcome {
    int sqlite_rc;             /* SQLITE_OK, or the result code of the following error */
    int error_offset;          /* position of that error in the statement; -1: none */
    int64_t changes;           /* rows changed by an INSERT, UPDATE or DELETE; else 0 */
    int64_t last_insert_rowid; /* value of the connection */
};
/* Description of a statement that is not executed. Borrowed until the callback returns. */
struct db_description {
    uint32_t param_count;
    const struct slice *params; /* names with their prefix; len 0: no name */
    struct db_columns columns;
    bool is_explain, is_read_only;
};
struct db_sink_ops {
    void (*reset)(struct db_sink *s);
    /* Optional (NULL: not used): called directly before write, end, error, and before request_error
     * for a failed COMMIT. */
    void (*outcome)(struct db_sink *s, const struct db_outcome *o);
    /* Called instead of the other functions for a query with `describe`. Only necessary for such
     * queries. */
    void (*describe)(struct db_sink *s, const struct db_description *d);
    /* Optional (NULL: not used): called before all other functions. */
    void (*note)(struct db_sink *s, enum db_note note, uint64_t index);
    /* A text without a statement (comment, white space). as_query: the request is a query. */
    void (*blank)(struct db_sink *s, bool as_query);
    void (*write)(struct db_sink *s, int64_t last_insert_id, int64_t rows_affected,
                  uint64_t elapsed_ns);
    void (*columns)(struct db_sink *s, const struct db_columns *c);
    /* Return a value other than 0 to stop (too big, out of memory). */
    int (*row)(struct db_sink *s, const struct db_value *values, uint32_t count);
    void (*end)(struct db_sink *s, uint64_t elapsed_ns);
    /* as_query: the statement was executed as a query. sqlite_rc: SQLite's extended result code; 0:
     * not known. text: borrowed. */
    void (*error)(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text);
    /* The complete request failed; earlier results are invalid (top-level "error"). */
    void (*request_error)(struct db_sink *s, struct slice text);
};

/* ---- opening --------------------------------------------------------------------------------- */

/* Page sets of a snapshot: the database, and the idempotency keys, each as the pages of an SQLite
 * file; and a database file that is being loaded. */
enum { DB_SET_MAIN, DB_SET_KEYS, DB_SET_LOAD, DB_SET_COUNT };
struct db_snapshot_metadata {
    uint64_t index, term; /* last applied entry */
    uint32_t page_bytes[DB_SET_COUNT], page_count[DB_SET_COUNT];
    struct slice state;  /* other replicated state: checksums, counters, settings; opaque */
    uint64_t load_id;    /* of the pages of DB_SET_LOAD; 0: none. Not needed for db_open */
    bool load_is_vacuum; /* those pages are the result of a VACUUM. Not needed for db_open */
};
/* A snapshot to open. */
struct db_source {
    struct db_snapshot_metadata metadata; /* as returned by db_snapshot_metadata */
    /* Read a page. Returns 0, or ERR_*, which db_open returns. */
    int (*page)(void *ctx, unsigned set, uint32_t number, void *dst);
    void *ctx;
    /* Live: the main file already has the content of the snapshot and is not changed. crc32c of its
     * pages (borrowed during db_open): its pages are not read now. Otherwise NULL. */
    const uint32_t *main_sums;
    /* Shared: if *main_file is that file, the database takes it with its locks, and sets it to NULL. May be NULL. */
    struct env_file **main_file;
};

/* Open the database with the content of source; NULL: an empty database. Existing files at path are
 * removed first: only the source and the log determine the content (docs/internals/storage.md,
 * "The stored snapshot"). run() of APPLY. Returns 0; ERR_IO, ERR_NOSPC, ERR_NOMEM; ERR_CORRUPT: invalid state,
 * or other pages than its checksums describe; ERR_VERSION: the state of an earlier program;
 * the error of source->page; ERR_BUSY: shared, and another process has the file open. */
int db_open(struct env *e, const struct db_config *config, const struct db_source *source,
            struct db **out, struct err_text *why) MUST_USE;
/* Check the crc32c of the pages of a snapshot against the checksums in its state, which come from
 * the log. sums: page_count of them for each set. Returns 0, ERR_CORRUPT, ERR_VERSION. Any lane. */
int db_snapshot_check(const struct db_snapshot_metadata *m,
                      const uint32_t *const sums[DB_SET_LOAD]) MUST_USE;
/* Turn the first 100 bytes of the main file of a snapshot into those of a DB_BACKUP_DELETE. id: of the
 * database. Returns 0, ERR_CORRUPT, ERR_VERSION; ERR_NOT_RESTORED: see db_state_is_not_restored. Pure. */
int db_snapshot_backup_header(const struct db_snapshot_metadata *m, uint64_t id,
                              uint8_t *header) MUST_USE;
/* All readers must be closed before. run() of APPLY. */
void db_close(struct db *d);

/* Settings of the connections, as SQLite reports them; empty if it did not. */
struct db_pragmas {
    char busy_timeout[16], foreign_keys[16], journal_mode[16], synchronous[16],
        wal_autocheckpoint[16];
};
struct db_settings {
    struct db_pragmas ro, rw;
    int64_t page_size, max_page_count, cache_size, hard_heap_limit, soft_heap_limit;
};
/* Call it after the database was opened or replaced, before any write. run() of APPLY. */
void db_settings(struct db *d, struct db_settings *out);

/* ---- replacement of the main file ------------------------------------------------------------ */

/* A load creates a complete new file. The owner of the stored snapshot replaces the main file with
 * it. So no data is copied, and no reader sees a mixture of both. Called inside db_apply. */
struct db_replacer {
    void *ctx;
    /* Read a page of the loaded file; the stored snapshot contains all of them. Returns 0;
     * ERR_CORRUPT or another error, which db_apply returns. */
    int (*load_page)(void *ctx, uint32_t number, void *dst, struct err_text *why);
    /* Replace the main set of the stored snapshot durably by DB_SET_LOAD, and set its metadata to
     * index, term and state of m. Fills source as for db_open, borrowed until db_apply returns. The
     * database has no file open during the call. */
    int (*replace)(void *ctx, const struct db_snapshot_metadata *m, struct db_source *source,
                   struct err_text *why);
    /* Opening the new file has failed with rc. Returns true to try again; may wait. May be NULL. */
    bool (*repeats)(void *ctx, int rc);
    struct env_file **old_file; /* as for db_close_but_main; set before `replace` is called */
};

/* ---- writes: on the leader ------------------------------------------------------------------- */

/* Conditions that interrupt the writer's current statement. */
struct db_limit {
    uint64_t deadline_ns;        /* in time of env_now_ns; 0: none */
    const atomic_bool *canceled; /* set by any thread to interrupt; NULL: never; borrowed */
};
/* One request. All pointers are borrowed during db_write. */
struct db_write {
    struct slice payload;    /* valid unsealed wire_cmd of kind EXECUTE or REQUEST */
    bool of_program;         /* instead, it is a valid request of rq/wire/pages.h, with a step */
    struct slice user;       /* for the commands of the entry; at most WIRE_USER_MAX bytes */
    struct slice privileges; /* rq/wire/privileges.h */
    struct db_sink *sink;    /* may be NULL for WIRE_STEP_ROLLBACK, and with of_program */
    bool qualify_columns;
    bool describe; /* the statements are described, not executed */
    /* The outcome of a key includes the result codes of errors. Needs CLUSTER_VERSION_1_4. */
    bool stores_codes;
    struct db_limit limit;
    struct wire_session session;
    enum wire_step step;  /* at most WIRE_STEP_ROLLBACK */
    uint64_t transaction; /* with a step: identifies its COMMIT for an idempotency key */
    /* rq/db/replay.h. If the payload has a record and no transaction is open, the step begins one and
     * replays the record first. NULL: the write is no step with SQL, or has neither record nor receipt. */
    struct db_step *of_transaction;
    struct db_calls *calls; /* rq/db/calls.h: empty; receives its statements. May be NULL */
    /* Results. */
    struct wire_session session_after;
    bool failed; /* a statement has failed */
    /* COMMIT with an unknown key, and without an open transaction; of_program: its version
     * is not the current one. */
    bool aborted;
    uint64_t replayed_index; /* COMMIT of_program: the entry of an earlier attempt; 0: none */
    /* With aborted: keys of entries up to this index may have been removed, so an earlier attempt
     * in one of those entries cannot be ruled out. */
    uint64_t keys_lost_index;
};
struct db_batch {
    uint64_t term; /* of the leader; an entry of this term is applied */
    /* The index that Raft gave to the last entry for which db_write_entry has returned 0. */
    uint64_t proposed_index;
    struct db_write *writes;
    uint32_t count; /* 0: only an entry is needed; with a step: 1 */
    /* Disk space: what earlier writes still need, and limit_disk_reserve. A large write must leave
     * pending_bytes free, and at least a quarter of reserve_bytes. */
    uint64_t pending_bytes, reserve_bytes;
    /* A write that extends the file beyond this fails with ERR_SQL; one that deletes may exceed it a
     * little. 0: no limit. */
    uint32_t pages_max;
    const struct wire_reservations *reserved; /* generated rowids are higher; NULL: none */
    /* Results. */
    uint32_t done;       /* the first writes were executed; reset the sinks of the others */
    bool in_transaction; /* a transaction is open: only CONTINUE, COMMIT or ROLLBACK may follow */
    bool has_entry;      /* db_write_entry must follow */
    bool pages_exceed;   /* the pages of a program were refused because of pages_max */
    /* The entries may replace the main file (internals/storage.md, "Loads"). The next db_write must
     * wait until they are applied. */
    bool as_file;
};
#define DB_KEY_AGE_NS (INT64_C(24) * 3600 * 1000000000)
enum { DB_UNPUBLISHED_MAX = 256 }; /* entries of db_write_entry that are not applied yet */

/* Execute writes on the tip. The first one runs within its limit. Others join it as long as they
 * are quick and only change rows; each has the same results as if it had run alone. With has_entry,
 * no result may be sent before that entry is applied.
 *
 * A request with an idempotency key is executed once. A later one with the same key gets the first
 * result (note REPLAYED), or a request error if it is a different request. Keys are stored for
 * DB_KEY_AGE_NS (see db_keys_time_set), at most LIMIT_KEYS_COUNT of them with LIMIT_KEYS_BYTES of
 * results. If the condition of a request is not met (note UNMET), or cannot be evaluated, it
 * changes nothing and returns a request error.
 *   returns  0: also after errors of SQL, which the sinks get.
 *            ERR_TIMEOUT, ERR_CANCELED (limit), ERR_TOO_BIG (the limit of memory for one write),
 *            ERR_NOMEM, ERR_NOSPC, ERR_SQL (the schema cannot be read), ERR_ABORTED
 *            (a conflict in a replay): the first write has changed nothing, and its transaction
 *            was rolled back. *why: the reason, for the client.
 *            ERR_CORRUPT: a page is damaged. ERR_IO: the node must stop.
 *   lane     APPLY */
int db_write(struct db *d, struct db_batch *b, struct err_text *why) MUST_USE;
/* Make the next entry of the executed writes. It is valid at any index. The caller must propose
 * these entries in their order and in the term of the batch, or never write again in that term.
 * Fewer than DB_UNPUBLISHED_MAX entries may be unpublished.
 *   out      empty; receives a sealed payload of at most LIMIT_ENTRY_BYTES
 *   returns  0: it is the last entry of the batch. DB_MORE: call again for the next of the series.
 *            ERR_NOMEM, ERR_NOSPC, ERR_CORRUPT, ERR_IO: the writes were taken back. If a series was
 *            begun, the next entry of a batch ends it without effect.
 *   lane     APPLY */
int db_write_entry(struct db *d, struct buf *out, struct err_text *why) MUST_USE;
/* For a batch with as_file, before its last entry. APPLY. */
uint64_t db_write_file_left(const struct db *d); /* bytes of the file that no entry has yet */
/* Makes the remaining entries an ordinary series with all changes. The chunks that were made so far
 * must be applied; they have no effect. */
void db_write_file_to_series(struct db *d);
void db_write_file_undo(struct db *d); /* like a failure of db_write_entry */
/* Returns the checksum of the database at the tip. Call it after the last entry of a batch. APPLY.
 */
uint64_t db_write_sum(const struct db *d);

/* ---- committed entries: on all nodes --------------------------------------------------------- */

struct db_entry {
    uint64_t index, term;
    enum raft_entry_kind kind; /* NOOP and CONF only advance the index */
    struct slice payload;      /* borrowed: sealed wire_cmd */
    /* LOAD_INSTALL: no reader and no snapshot is open; the stored snapshot has the index before
     * this entry.
     */
    bool prepared;
    const char *refused; /* result of a load entry: NULL, or why it had no effect; static text */
};
/* Apply the next entries of this database, and publish each complete transaction. Their indexes
 * ascend, with gaps for the entries of other databases; a NOOP can stand for those.
 * An entry of a newer term first takes back all that is unpublished.
 *   returns 0
 *           DB_PREPARE  The entries up to applied_index are applied. The next one replaces the main
 *                       file: call again with it, and with `prepared` set.
 *           ERR_NOSPC, ERR_NOMEM  the entries up to applied_index are applied; the call may be
 *                       repeated with the others, unless the next one is `prepared`
 *           ERR_CORRUPT a payload is invalid, or the pages of this node do not have the checksums
 *                       of the log: the database must be replaced
 *           ERR_IO      the node must stop
 *   lane    APPLY */
int db_apply(struct db *d, struct db_entry *entries, uint32_t count, struct err_text *why) MUST_USE;
/* Like db_apply, for the first entries that need no file: those of db_write_entry, and those
 * without content. It never waits, so a long write does not delay the entries before it. Any
 * thread, but not during db_apply or db_close. Returns the number of applied entries, and fills
 * *state if there are any. *busy: a job uses the published view; try again soon. */
struct db_state;
uint32_t db_publish(struct db *d, const struct db_entry *entries, uint32_t count,
                    struct db_state *state, bool *busy);
/* Pass the changes of entries that db_publish applied to db_config.capture. Returns the last index
 * that the sink has received. APPLY. */
uint64_t db_capture_flush(struct db *d);

/* Number of statements and errors, for each kind of request. */
struct db_query_counts {
    uint64_t statements, errors, transactions;
};
/* Requests with WIRE_CMD_MAINTENANCE (automatic maintenance) do not change changed_index. Their time is
 * recorded if they begin with one of these statements; the second is for the statistics of all tables. */
#define DB_MAINTENANCE_VACUUM "VACUUM"
#define DB_MAINTENANCE_OPTIMIZE "ANALYZE sqlite_schema -- all tables"
struct db_maintenance_time {
    int64_t wall_ns; /* time in the entry; 0: never */
    uint64_t index;
};
struct db_maintenance {                          /* equal on all nodes */
    int64_t first_wall_ns;                       /* time of the first command in the log; 0: none */
    struct db_maintenance_time vacuum, optimize; /* last execution */
};
struct db_maintenance_counts {
    uint64_t done, failed, last_ns;
};
struct db_counters { /* Since db_open. Only the leader counts writes. */
    struct db_query_counts executions, requests;
    uint64_t changed_rows; /* also those that were rolled back */
    uint64_t loads;        /* of database files */
    struct db_maintenance_counts vacuums, optimizes;
    uint64_t open_ns;
    uint64_t checkpoints, checkpoint_last_ns, checkpoint_errors;
    uint64_t readers_ended; /* whose older versions of pages could not be kept */
};
/* The chunks of a load that have arrived. All except the last one have the same size. */
struct db_load_staging_state {
    uint64_t id; /* of the load; 0: none */
    uint64_t bytes, chunk_bytes;
    uint64_t touched; /* index of the entry with the latest chunk */
    uint32_t digest;  /* crc32c of all bytes */
    bool ended;       /* the latest chunk was shorter, so it is the last one */
    /* Not 0: the chunks are those of a migration, and make a file of this size (db_load_order.c). */
    uint32_t page_count;
};
struct db_state { /* of the published view */
    uint64_t applied_index, applied_term;
    /* Later applied entries belong to an incomplete series. A snapshot has this index. */
    uint64_t complete_index;
    uint64_t transaction_index; /* last entry that completed a transaction or a load; 0: none */
    uint64_t checksum;          /* of all pages of the database and of the idempotency keys */
    uint64_t main_sum;          /* checksum of the pages of the database alone */
    uint64_t changed_index;     /* last entry that changed data */
    uint64_t plans_index;       /* last entry that changed schema, statistics or settings */
    /* Fingerprint of the stored backup that the cluster was restored from (wire_load.origin).
     * DB_ORIGIN_UNKNOWN after a LOAD_AWAIT entry; 0: there was no restore. */
    uint64_t origin;
    uint64_t origin_index; /* entry that installed that backup; 0: none */
    uint64_t migration_id; /* of the last online migration that was installed; 0: none */
    struct db_maintenance maintenance;
    uint64_t main_bytes;
    uint64_t wal_bytes;      /* the further versions of pages, without those of retained_bytes */
    uint64_t retained_bytes; /* space for the older versions of pages that readers need */
    /* Bytes written to the WALs, and by a load, since the last completed snapshot. */
    uint64_t bytes_since_snapshot;
    uint64_t changed_bytes; /* the same, but each page counts once: the size of the next snapshot */
    uint64_t load_bytes_since_snapshot; /* part of both that is from a load */
    bool load_dropped;                  /* a snapshot would free the space of an abandoned load */
    struct db_load_staging_state staged;
    uint64_t wal_used_bytes; /* the published versions of pages that only a snapshot can free */
    uint64_t statements_prepared, statements_cached; /* totals since db_open */
    uint64_t batches, batches_redone;
    uint64_t page_count, freelist_count; /* after the last commit */
    int64_t entry_wall_ns; /* clock of the leader when it proposed the last applied command */
    struct wire_settings settings; /* for the next write, if this node executes it; none is AUTO */
    uint64_t settings_index;       /* last entry that changed them; 0: none */
    /* Another build of SQLite wrote last, or a loaded file has other values. The next db_write, also one
     * without requests, renews the indexes and stored columns that differ. */
    bool needs_reindex;
    struct db_counters counters;
};
/* Simulator: gets the main_sum that an entry announces. Returns false unless it completes a delta. */
bool db_entry_main_sum(const struct db_entry *e, uint64_t *out);
void db_state(struct db *d, struct db_state *out); /* APPLY */
enum { DB_ORIGIN_UNKNOWN = 1, DB_ORIGIN_DAMAGED };
/* Returns true if the cluster was created to restore a backup, and has no data yet. */
static inline bool db_state_awaits_restore(const struct db_state *s)
{
    return s->origin != 0 && s->changed_index == 0;
}
/* Returns true if the cluster was created to restore a backup, and no client has changed data. */
static inline bool db_state_is_only_restored(const struct db_state *s)
{
    return s->origin != 0 && s->changed_index == s->origin_index;
}
/* Returns true if its backup was damaged, and no file has been loaded in its place. */
static inline bool db_state_is_not_restored(const struct db_state *s)
{
    return s->origin == DB_ORIGIN_DAMAGED && db_state_is_only_restored(s);
}

/* ---- loads: replacement of the database by a file -------------------------------------------- */

struct wire_load;
/* Returns why this installation would be refused if it were the next entry of the database and had this
 * index; NULL: it would take effect. The text is static. */
const char *db_install_refusal(const struct db_state *s, const struct wire_load *l, uint64_t index);

/* Entries of kind LOAD_CHUNK contain the chunks of the file, in order. An entry of kind
 * LOAD_INSTALL replaces the database by it (struct db_replacer). Between snapshots, the chunks are
 * stored in memory, then in DB_SET_LOAD. With db_entry.refused
 * nothing has changed. Chunks are not visible to users. They are deleted when another load begins,
 * and by a snapshot if no chunk has followed for LIMIT_LOAD_IDLE_ENTRIES entries. Counters that SQL
 * can read, and settings of the connection, are kept.
 *
 * Check if the file at path is a complete database that can be loaded. The header of a WAL-mode
 * file is changed to rollback-journal mode. After the load it must specify WAL mode again: call
 * db_import_prepare on the first bytes.
 *   out      filled on success
 *   returns  0; ERR_INVALID: why contains the reason and the next step for the client; ERR_IO,
 *            ERR_NOMEM
 *   lane     READ */
struct db_import {
    uint64_t bytes; /* size of the file */
    bool rewrite;   /* its page size is not DB_PAGE_BYTES: call db_import_rewrite first */
    /* Its header specified WAL mode: newer rows may be in a -wal file that was not sent. */
    bool wal;
    bool unused; /* no table was ever stored in it; with `wal`, all may be in the -wal file */
    struct wire_settings settings; /* those of a backup, and the digits that its values need */
    uint16_t index_build;          /* as in struct wire_load */
};
enum db_import_checks {
    DB_IMPORT_ALL,
    DB_IMPORT_SCHEMA, /* all but integrity_check */
    DB_IMPORT_HEADER, /* for content that the cluster has stored before */
};
struct db_import_limits {
    uint64_t memory_bytes; /* for SQLite; more gives ERR_NOMEM; 0: no limit */
    uint64_t cache_bytes;  /* the part of it for pages during the checks; 0: little */
    /* For SQLite, which gets further time for the size of the file; more gives ERR_INVALID; 0: none. */
    uint64_t timeout_ns;
    uint64_t copy_bytes;         /* of the file that db_import_rewrite writes; 0: no limit */
    uint8_t real_digits;         /* of the database, which keeps them if the file fits; 0: 17 */
    const atomic_bool *canceled; /* any thread may set it, which gives ERR_CANCELED; NULL: never */
};
int db_import_check(struct env *e, const char *path, enum db_import_checks checks,
                    struct db_import_limits limits, struct db_import *out,
                    struct err_text *why) MUST_USE;
/* Computes wire_load.sum of a file with pages of 4096 bytes. Start with zeros, and add its bytes in
 * order, after db_import_prepare. Any lane. */
struct db_checksum {
    uint64_t sum, bytes;
    uint32_t crc; /* of the incomplete page */
};
void db_checksum_add(struct db_checksum *c, struct slice bytes);
/* Append to the reason in why how to copy a database in WAL mode. Returns ERR_INVALID. Any lane. */
int db_import_explain_wal(struct err_text *why);
void db_import_prepare(void *first, size_t len); /* len: at least 100 */
/* Write the database to a new file `into`, with pages of DB_PAGE_BYTES. *bytes: the size of `path`,
 * and afterwards of `into`. run() of READ. Returns 0; ERR_INVALID, ERR_NOSPC, ERR_IO, ERR_NOMEM,
 * ERR_CANCELED. */
int db_import_rewrite(struct env *e, const char *path, const char *into,
                      struct db_import_limits limits, uint64_t *bytes,
                      struct err_text *why) MUST_USE;

/* Reasons why SQL text is not loaded. */
#define DB_DUMP_EMPTY_TEXT "the body contains no SQL statement"
#define DB_DUMP_NUL_TEXT                                                                           \
    "the body contains NUL bytes: it is neither a SQLite database file nor SQL text in UTF-8"
#define DB_DUMP_ROLLBACK_TEXT                                                                      \
    "the dump is incomplete: it ends with ROLLBACK; use .recover of the sqlite3 program"
#define DB_DUMP_UNENDED_TEXT                                                                       \
    "the SQL text ends inside a transaction: it is incomplete, or its COMMIT is missing; the "     \
    "transaction was rolled back"
struct db_import_dump { /* all pointers are borrowed */
    const char *text_path;
    const char *database_path; /* a backup of format DB_BACKUP_DELETE; created if it is missing */
    const char *temp_dir;      /* for large sorts */
    struct db_space *space;    /* that limits them; NULL: none */
    struct wire_settings settings; /* of db_state; not given: the default of SQLite */
    uint64_t bytes_max;            /* of the database; a statement that exceeds it fails */
    uint64_t memory_bytes;         /* that SQLite may allocate; 0: no limit */
    uint64_t timeout_ns;           /* of each statement; 0: none */
    const atomic_bool *canceled;   /* set by any thread */
};
/* Execute a file of SQL text on a database file, as a write with WIRE_CMD_LOAD_TEXT would. After
 * success that file has *bytes bytes and can be loaded without a check; after an error its content
 * is undefined.
 *   returns  0; ERR_SQL: a statement failed, why has its line; ERR_INVALID: the text is no complete
 *            dump; ERR_CANCELED, ERR_NOSPC, ERR_NOMEM, ERR_IO
 *   lane     READ */
int db_import_dump(struct env *e, const struct db_import_dump *config, uint64_t *bytes,
                   struct err_text *why) MUST_USE;

/* ---- snapshots ------------------------------------------------------------------------------- */

/* Begin a snapshot of the published view, at db_state.complete_index. Reads, entries and
 * checkpoints continue, but the main file does not change. run() of APPLY, between calls of db_apply; at most one at a
 * time. Returns 0; ERR_IO, ERR_NOMEM. */
struct db_snapshot;
int db_snapshot_begin(struct db *d, struct db_snapshot **out, struct err_text *why) MUST_USE;
/* Borrowed until db_snapshot_end. */
const struct db_snapshot_metadata *db_snapshot_metadata(const struct db_snapshot *c);
/* Call page() for each page that changed since the last kept snapshot (or the source), and for
 * those above known_count. bytes: borrowed. Any lane, one call at a time. Returns 0; ERR_IO,
 * ERR_NOMEM, ERR_CORRUPT; or the non-zero result of page(). After DB_MORE of page() the next call
 * continues after that page. */
int db_snapshot_pages(struct db_snapshot *c, const uint32_t known_count[DB_SET_COUNT],
                      int (*page)(void *ctx, unsigned set, uint32_t number, const void *bytes),
                      void *ctx) MUST_USE;
/* Live: call it when all pages were passed and are durable. It keeps the content that older readers of
 * this process need. After 0, write all these pages to the main file with db_main_write, and call
 * db_snapshot_copy before db_snapshot_end. ERR_BUSY: another process still needs the old content, try
 * again; ERR_IO. Any lane, one call at a time. */
int db_snapshot_wait_readers(struct db_snapshot *c) MUST_USE;
/* Record that the main file contains the snapshot. Returns 0; ERR_IO, ERR_NOSPC. Any lane, one call at a time. */
int db_snapshot_copy(struct db_snapshot *c) MUST_USE;
/* kept: the caller has stored the pages durably. run() of APPLY. */
void db_snapshot_end(struct db_snapshot *c, bool kept);
/* Frees the versions of pages that only the snapshot needed. Returns 0; ERR_IO; ERR_CORRUPT, which db_apply
 * and db_write then return too. run() of APPLY. */
int db_checkpoint_after_snapshot(struct db *d) MUST_USE;

/* Live: direct access to the main file, for the code that takes snapshots. One call at a time, any
 * lane. */
int db_main_read(struct db *d, void *dst, size_t len, uint64_t offset, size_t *got) MUST_USE;
/* Write a page of the snapshot; only after db_snapshot_wait_readers has returned 0. */
int db_main_write(struct db *d, uint32_t number, const void *bytes, size_t len) MUST_USE;
/* Set the minimum size of the file, and sync it. ERR_IO is final. */
int db_main_finalize(struct db *d, uint64_t size) MUST_USE;
/* Keep other processes from using the main file until db_close (on), or admit them again. Returns
 * 0; ERR_BUSY: one still has it open after five seconds; ERR_IO. */
int db_main_exclude_others(struct db *d, bool on) MUST_USE;

/* The page of the main file lacks this checksum: fetch it to dst with db_config.repairer, and store it.
 * Returns 0; ERR_CORRUPT: it is not available; ERR_IO. */
int db_main_repair(struct db *d, uint32_t number, uint32_t crc, void *dst) MUST_USE;
/* For the repair of another node: copy a version of a page to dst, if this node
 * has it intact. page.number may have any value. run() of READ. */
bool db_page_find(struct db *d, struct db_page_id page, void *dst) MUST_USE;

/* ---- backups --------------------------------------------------------------------------------- */

enum db_backup_format {
    DB_BACKUP_WAL,    /* an SQLite file with WAL mode in its header */
    DB_BACKUP_DELETE, /* an SQLite file with rollback journal mode in its header */
    DB_BACKUP_SQL,    /* SQL text (reference/loads.md, "SQL text") */
    DB_BACKUP_VACUUM, /* a vacuumed file, created at path first; header as DELETE */
};
struct db_backup_config {
    enum db_backup_format format;
    const struct slice *tables; /* SQL: only these tables; count 0: all. Copied. */
    uint32_t table_count;
    const char *path; /* VACUUM: path of a temporary file, removed at the end; copied */
    /* VACUUM, SQL: set to cancel it; NULL: never; borrowed until db_backup_end. */
    const atomic_bool *canceled;
    uint64_t timeout_ns; /* VACUUM, SQL: of each step, as in db_import_limits; gives ERR_SQL */
    bool is_for_fork;    /* it also gets a setting that would end at a restart */
};
/* Begin a backup of the current state. Several are possible at the same time. Its pages are kept
 * within LIMIT_RETAINED_BYTES; beyond that, a step fails with ERR_CANCELED. run() of READ.
 * A VACUUM backup uses the state of its first step. Returns 0; ERR_IO, ERR_NOMEM. */
struct db_backup;
int db_backup_begin(struct db *d, const struct db_backup_config *c, struct db_backup **out,
                    struct err_text *why) MUST_USE;
/* Append data until out contains `bytes`, or up to a page more. run() of READ, one call at a time.
 * Returns DB_MORE: call again; 0: complete; ERR_IO, ERR_CORRUPT, ERR_NOMEM, ERR_TOO_BIG (out);
 * ERR_SQL, ERR_NOSPC, ERR_CANCELED, ERR_NOT_FOUND (a name in `tables`) with `why`. */
int db_backup_step(struct db_backup *b, struct buf *out, size_t bytes,
                   struct err_text *why) MUST_USE;
void db_backup_end(struct db_backup *b); /* run() of READ; call it before db_close */

/* ---- queries --------------------------------------------------------------------------------- */

/* Open a read connection. run() of READ. Returns 0; ERR_IO, ERR_NOMEM. */
int db_reader_open(struct db *d, struct db_reader **out, struct err_text *why) MUST_USE;
void db_reader_close(struct db_reader *r); /* run() of READ */

struct db_query {
    struct slice payload;    /* borrowed: wire_cmd (sealed or not) of kind QUERY or REQUEST */
    struct slice user;       /* borrowed like the payload; for db_running_of_thread */
    struct slice privileges; /* borrowed like the payload; rq/wire/privileges.h */
    bool transaction;        /* all statements read the same state */
    bool qualify_columns;
    bool describe; /* statements are prepared and described, not executed */
    /* The caller uses this reader whenever it is free, so it keeps its schema longer than others. */
    bool on_first_reader;
    struct wire_session session;
    /* Not NULL: PRAGMAs may change the settings of the session. Receives it when the query has
     * ended. Must be NULL with `step`. */
    struct wire_session *session_after;
    /* Not NULL: the query is a step of a transaction (rq/db/replay.h). All such queries see one
     * snapshot, until db_query_end. ERR_ABORTED: it was lost. Borrowed until the query has ended;
     * `pause` must be NULL. */
    struct db_recording *step;
    /* Time of env_now_ns at which the running statement is interrupted; 0: none. Pauses of the
     * query extend it. */
    uint64_t deadline_ns;
    struct db_sink *sink;
    /* Called after each row and each statement. Return true to pause the query, because the sink
     * contains enough data. NULL: never. */
    bool (*pause)(void *ctx);
    void *pause_ctx;
    /* Error text of a statement that was interrupted at the deadline; NULL: "query timeout".
     * Borrowed until the query has ended. */
    const char *timeout_text;
    /* Set by any thread: the running statement is interrupted, and the call returns ERR_CANCELED.
     * NULL: not possible. Borrowed until the query has ended. */
    const atomic_bool *canceled;
    /* Incremented before and after each read of a page that the operating system has not cached, so
     * it is odd while the query waits for the disk. May be NULL. Borrowed until the query has ended. */
    atomic_uint *disk_waits;
    /* rq/db/calls.h: receives its statements. May be NULL. Borrowed until the query has ended. */
    struct db_calls *calls;
};
/* Execute read-only statements. Afterwards the connection has its initial state: autocommit mode,
 * nothing attached, no PRAGMA set. If a rollback is not sufficient, it is opened again. The exception
 * is db_query.step, whose snapshot can stay open until db_query_end. Returns 0,
 * also after SQL errors, which the sink gets; ERR_IO, ERR_NOMEM, ERR_CORRUPT: system error;
 * ERR_SQL: an internal statement has failed, or a statement is nested too deeply; ERR_CANCELED: a
 * statement was interrupted because *canceled was set, and the results are incomplete. READ. */
int db_query(struct db_reader *r, const struct db_query *q, struct err_text *why) MUST_USE;

/* The same with pauses. db_query_begin and db_query_resume return DB_MORE if q->pause returned
 * true: the statement, its SQLite snapshot and the connection stay in use. Its pages are kept
 * within LIMIT_RETAINED_BYTES; beyond that, it fails with ERR_CANCELED. payload, sink and canceled stay
 * borrowed. Each call is a separate run() of READ, on any thread. Any other return value: the query
 * has ended, and the connection is as after db_query. */
int db_query_begin(struct db_reader *r, const struct db_query *q, struct err_text *why) MUST_USE;
int db_query_resume(struct db_reader *r, struct err_text *why) MUST_USE; /* only after DB_MORE */
/* End a paused query, whose sink is not called any more, or the snapshot of db_query.step. The
 * connection has its initial state. No effect if there is neither. */
void db_query_end(struct db_reader *r);
/* Returns the totals of this connection since it was opened. READ. */
void db_reader_counts(const struct db_reader *r, struct db_query_counts *out);
/* Frees the cached pages and statements of a reader without a query. Any thread. */
void db_reader_shrink(struct db_reader *r);

/* Write the reply to a SYNC, WAIT or LOCK of librqlite (rq/wire/pages.h) to out.
 * now: from a db_state. Returns 0; without may_wait also ERR_BUSY: nothing was written, call it
 * again in a job. Errors of out are stored in it. READ; without may_wait also LOOP. */
int db_pages_sync(struct db *d, const struct wire_pages_request *q, const struct wire_version *now,
                  bool may_wait, struct buf *out) MUST_USE;
/* The same for a READ or COMPARE, whose version must be applied. A READ omits pages that do not fit
 * into out, or are not kept any more. Returns 0; ERR_IO, ERR_NOMEM, ERR_CORRUPT, ERR_SQL. READ. */
int db_pages_read(struct db_reader *r, const struct wire_pages_request *q,
                  const struct wire_version *now, struct buf *out, struct err_text *why) MUST_USE;
/* Ends the snapshots of librqlite that were unused for LIMIT_TRANSACTION_MS, and frees their pages.
 * READ. */
void db_pages_expire(struct db *d);

/* A read connection for queries that are complete within microseconds
 * (internals/runtime.md, "Short reads"). One thread at a time may use it. Close it before the
 * database, like a db_reader. */
struct db_short;
/* Open one and read the schema. Returns NULL after any error. run() of READ. */
struct db_short *db_short_open(struct db *d);
void db_short_close(struct db_short *s); /* s may be NULL. run() of READ */
/* Returns false if s is NULL, or must be opened again because schema, statistics or settings have
 * changed. LOOP or READ. */
bool db_short_is_current(const struct db_short *s);
/* Try a query. Of q only these are used: payload (at most LIMIT_SHORT_REQUEST_BYTES), privileges, sink,
 * calls, qualify_columns, and pause, which ends the attempt. Returns the number of SQL texts if all have
 * succeeded; the sink then has the results of db_query. Returns 0 after any error or limit: discard
 * the output of the sink, and use db_query; or, if *uncached is not 0, pass that page to
 * db_short_prefetch and try again. READ. */
uint32_t db_short_query(struct db_short *s, const struct db_query *q, uint32_t *uncached) MUST_USE;
/* The same on the LOOP, unless db_short_may_block. It prepares only simple queries. If it returns 0
 * for that reason, db_short_needs_job is true until the next query: try db_short_query. */
uint32_t db_short_query_on_loop(struct db_short *s, const struct db_query *q,
                                uint32_t *uncached) MUST_USE;
bool db_short_needs_job(const struct db_short *s); /* LOOP */
/* Returns true if queries wait for the disk, because its file system does not tell which pages
 * are cached. LOOP or READ. */
bool db_short_may_block(const struct db_short *s);
/* Read a page, so that the operating system caches it. Errors are ignored. run() of READ. */
void db_short_prefetch(struct db *d, uint32_t number);
/* Queries between these two calls share one read transaction, which saves its locks. They see what
 * was committed before the first call. If that fails, each has its own. Both in one job or turn. */
void db_short_batch_begin(struct db_short *s);
void db_short_batch_end(struct db_short *s);

/* Returns in *read_only if each statement only reads (sqlite3_stmt_readonly), so that a read
 * connection can execute the request. EXPLAIN counts as a read; a statement that cannot be prepared
 * counts as a write, unless its syntax is wrong. With q->session_after, a PRAGMA that changes only
 * the session counts as a read. Of q, only payload, user, session_after,
 * deadline_ns and canceled are used. A request that is too slow to classify counts as a write. READ. */
int db_classify(struct db_reader *r, const struct db_query *q, bool *read_only) MUST_USE;

/* Returns the client's SQL that the calling thread executes, from its current statement on; empty:
 * none. Borrowed until the thread continues. Async-signal-safe: it is for the report of a crash. */
struct db_running {
    struct slice user, sql;
};
struct db_running db_running_of_thread(void);

/* The error of a request that ends inside a transaction. */
#define DB_UNENDED_TEXT                                                                            \
    "the request ends inside a transaction, which was rolled back; statements before it are "      \
    "kept: send BEGIN and COMMIT in one request, or use /db/transaction"

/* Returns true if a statement must be refused according to
 * reference/http-api.md, "Executing statements" ("disallowed pragma").
 * Only checks tokens; needs no connection; any lane. */
bool db_disallowed_pragma(struct slice payload);

/* Checks the condition of the payload. Returns NULL if it is allowed, or if there is none; else an
 * error text. Errors that only SQLite can find (unknown table, the query writes) are reported by
 * db_write. Any lane. */
const char *db_condition_refused(struct slice payload);

#endif
