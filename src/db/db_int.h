/* db_int.h — private declarations of src/db. The list starts with the lowest layer.
 *
 *   db_library.c           setup once per process: allocator, two VFSes, identity
 *   db_dirty.c             set of changed pages
 *   db_shared.c            files that other processes also read: default VFS, system locks
 *   db_live.c              main file of a live database: verified pages, copied pages
 *   db_backing.c           content of one file: in memory, in an env file, or shared
 *   db_temp.c              temporary files
 *   db_shm.c               WAL index and locks between the connections of this process
 *   db_vfs.c               sqlite3_vfs and sqlite3_io_methods
 *   db_exec_context.c      time, randomness and system errors of a statement (thread-local)
 *   db_limit.c             time and resource limits of the writer's statement
 *   db_trial.c             tries an entry that needs autocommit mode in one transaction
 *   db_conn.c              opens a connection
 *   db_authorizer.c        restrictions for client SQL
 *   db_stmt.c              cache of prepared statements
 *   db_capture.c           encodes changed rows for db_config.capture, with db_capture_table.c
 *   db_changes.c           hashes changed rows for the digest, and records them for db_rows.c
 *   db_bind.c              parameters
 *   db_dump_statement.c    statements that only dumps contain
 *   db_run.c               executes one SQL text
 *   db_conn_state.c        saves and restores counters and digest
 *   db_outcome.c           records and replays outcomes
 *   db_idempotency_keys.c  stores idempotency keys and their outcomes
 *   db_load_staging.c      stores the chunks of a database file
 *   db_idempotency.c       an entry with a key
 *   db_cond.c              an entry with a condition
 *   db_results.c           an entry whose results a client has already received
 *   db_wal.c               restarts the WAL
 *   db_load_entry.c        an entry that contains a chunk, or installs the chunks
 *   db_rows.c              stores the rows that the leader changed instead of executing an entry
 *   db_vacuum_replace.c    VACUUM into a file that becomes the main file
 *   db_maintenance.c       an entry for automatic VACUUM or ANALYZE
 *   db_entry_run.c         executes one entry
 *   db_backup.c            backups, with db_backup_pages.c, db_dump.c and db_backup_vacuum.c
 *   db_snapshot.c          the pages of the database at one point in time, with db_pages.c
 *   db_import.c            checks a database file of a client
 *   db_import_dump.c       creates a database file from SQL text
 *   db.c                   open, close, state
 *   db_conn_settings.c     replicated settings of the writer's connection
 *   db_replace.c           replaces the main file
 *   db_cost.c              determines if the form of a statement limits its cost
 *   db_apply.c             applies entries in batches
 *   db_hold.c              executes entries before they are in the log
 *   db_query.c             reads
 *   db_hash.c              hash of the content
 *
 * "System error" means an ERR_* code for a failure of disk or memory, not of the client's SQL. */
#ifndef RQ_DB_INT_H
#define RQ_DB_INT_H

#include "db_files_int.h"
#include "db_rows_int.h"
#include <rq/db.h>
#include <rq/limits.h>
#include <rq/sql.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>
#include <sqlite3.h>
#include <stdio.h>

/* ---- current statement of this thread (db_exec_context.c) ------------------------------------ */

struct db_exec_context {
    bool active; /* an entry is being applied (writer), or a query runs (reader) */
    bool writer;
    int64_t wall_ns;      /* time of the entry; for a query the current time */
    struct prng chance;   /* private: see db_context_random */
    bool seeded;          /* private: chance is that of this statement */
    uint64_t seed;        /* of the entry */
    uint64_t statement;   /* ordinal within the entry */
    int machine_rc;       /* first ERR_* of the VFS or the allocator since the statement started */
    const char *refused;  /* reason for a denial by the authorizer; static text */
    struct db_temp *temp; /* for temporary files of client SQL; NULL: they stay in memory */
    /* A read, or a write before its proposal: it may fail for lack of memory or disk space. */
    bool limited;
    bool exceeded; /* it failed for that reason: machine_rc is not a system error */
    /* db_short.c: further reads of a file fail, and the VFS does not sleep; 0: no limit. */
    uint32_t page_reads_max, page_reads;
};
struct db_exec_context *db_exec_context(void);
void db_context_entry(int64_t wall_ns, uint64_t seed, uint64_t index); /* before an entry */
void db_context_statement(void);                                       /* before each statement */
void db_context_query(int64_t wall_ns, uint64_t seed);
void db_context_idle(void);
struct prng *db_context_random(void); /* the random generator of this statement */
int db_context_failed(int rc);        /* records a system error; returns rc */
/* Register random() and randomblob(). On the writer, also register total_changes(), shifted by
 * *total_shift, and failing versions of the node-specific functions, because a DEFAULT calls a
 * function without the authorizer. */
int db_functions_install(sqlite3 *conn, const int64_t *total_shift);

/* ---- authorizer (db_authorizer.c) ------------------------------------------------------------ */

enum db_authorizer_mode {
    DB_AUTHORIZER_WRITER, /* entries: may change replicated state, not read node-specific data */
    DB_AUTHORIZER_STRONG, /* a read on the writer: no changes; may read the same as entries */
    DB_AUTHORIZER_READER, /* a read connection: no changes */
    DB_AUTHORIZER_OFF,    /* internal SQL */
};
struct db_authorizer {
    sqlite3 *conn;
    enum db_authorizer_mode mode;
    bool vacuum;      /* the statement being prepared or run is VACUUM */
    bool defines;     /* it is ALTER or CREATE, and copies no rows */
    const char *into; /* target file of an internal VACUUM; NULL: none */
    /* The mode that PRAGMA auto_vacuum set for the next VACUUM, plus one; 0: not set. SQLite stores
     * it in the connection and does not report it. */
    uint8_t auto_vacuum;
    bool recorded; /* all nodes store the outcome of the entry for an idempotency key */
    /* Properties of the statement being prepared, including triggers and foreign key actions: */
    bool statistics; /* it changes sqlite_stat1 */
    bool triggers;   /* it uses triggers or views */
    uint32_t writes; /* number of tables that it writes */
    bool may_clear;  /* SQLite may clear a table without a report of each row (db_changes.c) */
};
void db_authorizer_install(sqlite3 *conn, struct db_authorizer *g);
/* db_pragma.c: SQLITE_OK: SQLite executes it. SQLITE_IGNORE: no effect, no rows. SQLITE_DENY: an
 * error, *refusal is its text (static). value: NULL: none. The same on all nodes. */
int db_pragma(struct db_authorizer *g, const char *name, const char *value, const char **refusal);
bool db_pragma_exists(const char *name);
/* Returns true if the value of this PRAGMA is an argument, as in table_info(t), not a setting. */
bool db_pragma_has_argument(const char *name);
/* Returns true if the text contains the lower-case word in any case, also within other tokens. */
bool db_text_contains(struct slice text, const char *word);
/* Returns true if this PRAGMA has the same result on a read connection as in a log entry. */
bool db_pragma_reads(const struct sql_pragma *p);

/* ---- statements (db_stmt.c) ------------------------------------------------------------------ */

/* Up to this length, a text with several statements is prepared and looked up as a whole. */
enum { DB_SHORT_TEXT_BYTES = 1024 };

struct db_stmt {
    struct list link; /* LRU: newest last */
    struct db_stmt *bucket_next;
    uint64_t hash;
    sqlite3_stmt *stmt;
    bool read_only, is_explain, is_dml, is_pragma;
    bool plain; /* only reads or changes rows: no effect on schema, settings or other statements */
    bool statistics; /* changes rows of sqlite_stat1 */
    enum db_change_kind change;
    int param_count, column_count;
    bool cached;
    size_t sql_len;
    char sql[];
};
struct db_stmts {
    struct list lru;
    struct db_stmt **buckets;
    uint32_t bucket_count, count, max;
    uint64_t prepared, hits;
};
int db_stmts_init(struct db_stmts *c, uint32_t max);
void db_stmts_fini(struct db_stmts *c);
void db_stmts_clear(struct db_stmts *c); /* after a schema change: the statements are stale */
uint64_t db_stmts_hash(struct slice sql);
/* Returns the cached `plain` statement for the complete text, or NULL. */
struct db_stmt *db_stmts_find(const struct db_stmts *c, struct slice sql);
void db_stmts_used(struct db_stmts *c, struct db_stmt *s); /* marks s as most recently used */
/* Prepare the first statement of sql. *tail is the remaining text. *out is NULL for comments and
 * blanks. The statement is cached if it is the complete text, and neither a PRAGMA nor of class
 * ALONE. Returns a SQLite code. */
int db_stmts_prepare(struct db_stmts *c, sqlite3 *conn, struct slice sql, struct db_stmt **out,
                     struct slice *tail);
void db_stmt_release(struct db_stmt *s); /* reset and unbind; finalised unless cached */

/* ---- parameters (db_bind.c) ------------------------------------------------------------------ */

struct db_params {
    struct wire_param *at;
    uint32_t count, cap;
};
/* Returns 0, ERR_NOMEM, ERR_PROTOCOL. */
int db_params_read(struct db_params *p, struct wire_cmd *c, uint32_t count);
/* Bind the parameters starting at `from`. Returns false with the error in text. */
bool db_bind(struct db_stmt *s, const struct db_params *p, uint32_t from, char *text,
             size_t text_cap);

/* ---- statements of dumps (db_dump_statement.c) ----------------------------------------------- */

/* SQLite creates sqlite_sequence with the first AUTOINCREMENT table, and never drops it. */
#define DB_SEQUENCE_CREATE_SQL                                                                     \
    "CREATE TABLE \"rqlited sequence\"(i INTEGER PRIMARY KEY AUTOINCREMENT);\n"                    \
    "DROP TABLE \"rqlited sequence\";\n"
enum db_dump_action { DB_DUMP_RUN, DB_DUMP_DONE, DB_DUMP_FAIL };
/* Decide about the first statement of sql. RUN: the caller executes it. DONE: it was handled, and
 * may have changed the schema. FAIL: why has the error; nothing was changed. */
enum db_dump_action db_dump_statement(struct db_authorizer *g, struct slice sql,
                                      struct err_text *why);
/* Call it after the statement could not be prepared. If that is because of the value Inf, returns a
 * corrected copy, which the caller frees with sqlite3_free. Otherwise returns NULL. */
char *db_dump_statement_with_infinity(sqlite3 *conn, struct slice statement);

/* ---- one SQL text (db_run.c) ----------------------------------------------------------------- */

enum db_run_mode { DB_RUN_EXECUTE, DB_RUN_REQUEST, DB_RUN_QUERY };
struct db_run_at { /* position in the text */
    struct slice rest;
    uint32_t from;        /* parameters used by the statements before */
    bool ran;             /* there was a statement */
    struct db_stmt *stmt; /* the running statement; NULL: between two statements */
    bool rows, report,
        reported; /* it returns rows; a sink receives them; the sink has the columns */
    bool last, sink_stopped;
    bool paused;
    bool was_in_transaction;
    bool half_done; /* a failed statement may have left some of its changes */
    int rc;         /* SQLite code of its last step */
    uint64_t row_count;
    uint64_t changes_before; /* db_changes.sum when the statement began */
    uint64_t began_ns;
};
/* An entry that runs in autocommit, executed in one transaction (db_trial.c). */
enum { DB_TRIAL_SKIPPED_MAX = 8 };
struct db_trial {
    uint32_t ordinal; /* of the current statement in the entry, from 1 */
    bool open;        /* a transaction of the client is open */
    /* Number of savepoints with the name of the one that started the transaction; 0: BEGIN started
     * it. */
    uint32_t outer_count;
    struct db_trial_name {
        size_t len;
        uint8_t text[64];
    } outer;
    /* Ordinals of the statements that end the outer transaction. */
    uint32_t skipped_count, skipped[DB_TRIAL_SKIPPED_MAX];
};
enum db_trial_action { DB_TRIAL_RUN, DB_TRIAL_DONE, DB_TRIAL_FAIL };
/* Decide about the first statement of *rest. RUN: the caller executes it. DONE: it was handled, and
 * *rest is the text after it. FAIL: it counts as failed. */
enum db_trial_action db_trial_take(struct db_trial *t, sqlite3 *conn, struct slice *rest);
/* Prepare another attempt without the current statement, which ended the outer transaction. Returns
 * false if too many statements are skipped. */
bool db_trial_again(struct db_trial *t);

struct db_run {
    sqlite3 *conn;
    struct db_stmts *stmts;
    struct db_authorizer *authorizer;
    struct env *env;
    enum db_run_mode mode;
    bool qualify;
    bool tables;          /* the sink needs the table names of the columns */
    struct db_sink *sink; /* NULL: results are discarded */
    uint64_t deadline_ns;
    const char *timeout_text;
    uint64_t *digest;           /* NULL: a read, which does not change the digest */
    struct db_changes *changes; /* rows changed by the entry; NULL: a read */
    struct db_capture *capture; /* NULL: a read, or changes are not captured */
    bool *schema_touched;       /* set after a statement that is not plain; may be NULL */
    bool *statistics_touched;   /* set after a change of sqlite_stat1; may be NULL */
    bool *changed;              /* set after a change of anything but rows; may be NULL */
    bool in_batch;              /* stop if the enclosing transaction ends */
    bool stopped;               /* it has ended: the batch must be repeated */
    bool as_autocommit;         /* also stop if a failed statement may not have been undone */
    struct db_trial *trial;     /* NULL: the statements are executed as they are */
    bool dump;                  /* statements that only dumps contain are accepted */
    struct err_text *failure;   /* receives the first error, if it is empty; may be NULL */
    struct db_params params;
    bool (*pause)(void *ctx); /* reads only: see struct db_query */
    void *pause_ctx;
    struct db_run_at at;
};
/* Run all statements of the text. *ok: all succeeded; otherwise the sink has the error. Returns 0,
 * a system error, or DB_MORE: r->pause returned true; continue with db_run_resume. */
int db_run_text(struct db_run *r, struct slice sql, bool *ok);
/* Prepares the first statement of sql and gives the sink its description, or the error. */
int db_run_describe(struct db_run *r, struct slice sql, bool *ok);
/* Gives the sink SQLite's result code and counters. sink: may be NULL. counts: the statement
 * changed rows. */
void db_run_report_outcome(struct db_sink *sink, sqlite3 *conn, int sqlite_rc, bool counts);
/* paused_ns: duration of the pause. */
int db_run_resume(struct db_run *r, uint64_t paused_ns, bool *ok);
void db_run_end(struct db_run *r);        /* abandons a paused run */
bool db_run_late(const struct db_run *r); /* true: the deadline has passed */
void db_fold(uint64_t *digest, uint64_t value);

/* ---- results that a client has received (db_results.c) --------------------------------------- */

struct db_results {
    struct db_sink sink;    /* must be the first field */
    struct db_sink *client; /* receives the results after expected.count; may be NULL */
    struct wire_results expected;
    uint32_t ended;       /* number of finished statements */
    uint64_t digest;      /* of their results */
    bool client_full;     /* the client accepts no more rows of this statement */
    bool failed;          /* a statement or the entry failed */
    bool conflict;        /* the entry failed because the results differ */
    int64_t rowid_before; /* of the connection */
};
/* Returns the sink for the statements of an entry. client: may be NULL. */
struct db_sink *db_results_begin(struct db_results *r, const struct wire_results *expected,
                                 struct db_sink *client);
/* Returns false if the text cannot be rolled back; the sink has the error. */
bool db_results_allow(struct db_results *r, struct slice sql);
/* Call it after each statement. Returns true if the results differ from the expected ones. */
bool db_results_ended(struct db_results *r, bool ok);

/* ---- recorded outcomes (db_outcome.c) -------------------------------------------------------- */

struct db_outcome_record {
    struct db_sink sink;    /* must be the first field */
    struct db_sink *client; /* also receives the results; NULL: no client on this node */
    bool qualify;           /* the client requested "table.column" */
    bool client_full;       /* the client accepts no more rows of this statement */
    enum db_note note;      /* of the next request error; 0: none */
    struct buf bytes;
};
void db_outcome_init(struct db_outcome_record *r);
void db_outcome_fini(struct db_outcome_record *r);
/* Returns the sink for one request. Run the request with db_run.tables set. */
struct db_sink *db_outcome_begin(struct db_outcome_record *r, struct db_sink *client, bool qualify);
/* Get the recorded outcome, which is borrowed until the next begin. Returns 0, ERR_NOMEM. */
int db_outcome_end(struct db_outcome_record *r, struct slice *outcome);
/* Send the outcome of entry `index` to a sink. Returns 0; ERR_CORRUPT: invalid outcome;
 * ERR_NOMEM. */
int db_outcome_replay(struct slice outcome, uint64_t index, struct db_sink *client, bool qualify);

/* ---- idempotency keys (db_idempotency_keys.c) ------------------------------------------------ */

enum db_keys_sql {
    DB_KEYS_BEGIN,
    DB_KEYS_COMMIT,
    DB_KEYS_ROLLBACK,
    DB_KEYS_FIND,
    DB_KEYS_PUT,
    DB_KEYS_OLDEST,
    DB_KEYS_DROP,
    DB_KEYS_SQL_COUNT
};

struct db_idempotency_keys {
    struct db_files files;
    sqlite3 *conn;
    sqlite3_stmt *sql[DB_KEYS_SQL_COUNT];
    int64_t total_shift; /* unused: this connection never calls total_changes() */
    uint32_t wal_frames;
    bool in_transaction;
    struct db_keys_sum {       /* derived from the file */
        uint64_t count, bytes; /* of keys; of their outcomes */
        int64_t wall_ns;       /* latest time of a recorded entry */
    } now, before;             /* before: at the start of the transaction */
    struct db_keys_limit {     /* the same on all nodes; tests make them small */
        uint64_t count, bytes;
        int64_t age_ns;
    } limit;
};
struct db_key {
    bool known;
    uint64_t index;  /* of its entry; not 0 without `known`: expired, but still in the file */
    uint64_t print;  /* fingerprint of the request */
    uint64_t bytes;  /* of the outcome */
    int64_t wall_ns; /* for put: time of the entry */
};
/* The caller fills k->files. The int functions below return 0 or a system error. */
int db_idempotency_keys_open(struct db_idempotency_keys *k, const struct db_config *config,
                             struct err_text *why);
void db_idempotency_keys_close(struct db_idempotency_keys *k);
/* Find a key for an entry with time wall_ns. outcome is filled if the key is known. */
int db_idempotency_keys_find(struct db_idempotency_keys *k, struct slice key, int64_t wall_ns,
                             struct db_key *found, struct buf *outcome);
/* stale: the result of db_idempotency_keys_find for this key. Starts a transaction unless one is
 * open. */
int db_idempotency_keys_put(struct db_idempotency_keys *k, struct slice key,
                            const struct db_key *stale, const struct db_key *seen,
                            struct slice outcome);
int db_idempotency_keys_begin(struct db_idempotency_keys *k); /* unless a transaction is open */
/* Commit and rollback have no effect without an open transaction. */
int db_idempotency_keys_commit(struct db_idempotency_keys *k);
int db_idempotency_keys_roll_back(struct db_idempotency_keys *k);
int db_idempotency_keys_limit_wal(struct db_idempotency_keys *k, uint64_t limit_bytes);
/* Run one of the statements that return no rows. */
int db_idempotency_keys_run(struct db_idempotency_keys *k, enum db_keys_sql which);
int db_idempotency_keys_failed(int sqlite_rc);

/* ---- objects of the module ------------------------------------------------------------------- */

enum db_control {
    DB_BEGIN,
    DB_COMMIT,
    DB_ROLLBACK,
    DB_SAVEPOINT,
    DB_RELEASE,
    DB_ROLLBACK_TO,
    DB_COOKIE, /* reads the schema version */
    DB_SCHEMA, /* checks for virtual tables and deferred foreign keys */
    DB_CONTROL_COUNT
};

/* A decoded entry of the current batch. */
struct db_entry_run {
    struct wire_cmd cmd; /* of a NORMAL entry; before its first statement */
    bool alone;          /* runs by itself, in autocommit */
    bool replaces;       /* also replaces the main file, if that can be prepared */
};

/* ---- chunks of a load (db_load_staging.c) ---------------------------------------------------- */

/* All chunks except the last one have the same size. */
struct db_load_staging_state {
    uint64_t id; /* of the load; 0: none */
    uint64_t bytes, chunk_bytes;
    uint64_t touched; /* index of the entry with the latest chunk */
    uint32_t digest;  /* crc32c of all bytes */
    bool ended;       /* the latest chunk was shorter, so it is the last one */
};
struct db_load_staging_part {
    uint64_t from, to; /* byte range of the load in this part; equal: empty */
    struct db_backing store;
    unsigned slot; /* number in the file name */
};
struct db_load_staging {
    struct db_load_staging_state now;
    struct db_load_staging_part older, newest;
    bool in_snapshot; /* a snapshot uses `older` */
    bool dropped;     /* its load was dropped during the snapshot */
};
/* d->stage.now is set from the stored state; the chunks are read from the source. Returns 0;
 * ERR_*. */
int db_load_staging_open(struct db *d, const struct db_source *source);
void db_load_staging_close(struct db *d);
/* Store the chunk of an entry. *refused: NULL if it was stored, else the reason, which is the same
 * on all nodes. */
int db_load_staging_put(struct db *d, const struct wire_load *chunk, uint64_t index,
                        const char **refused);
void db_load_staging_drop(struct db *d);                /* drops all chunks, if there are any */
void db_load_staging_age(struct db *d, uint64_t index); /* drops an inactive load */
void db_load_staging_roll_back(struct db *d, const struct db_load_staging_state *before);
uint32_t db_load_staging_pages(const struct db *d);          /* of all chunks */
uint64_t db_load_staging_since_snapshot(const struct db *d); /* bytes not in the image yet */
int db_load_staging_snapshot_begin(struct db *d);
/* *given: number of pages already passed to page() for this snapshot; initially 0. */
int db_load_staging_snapshot_pages(struct db *d, uint32_t *given,
                                   int (*page)(void *ctx, unsigned set, uint32_t number,
                                               const void *bytes),
                                   void *ctx);
void db_load_staging_snapshot_end(struct db *d, bool kept);

/* ---- limits of the writer's statement (db_limit.c) ------------------------------------------- */

enum { DB_PROGRESS_STEPS = 1000 }; /* between two checks of the limit */
enum db_phase {
    DB_PHASE_APPLY, /* entries that are in the log: every node must be able to execute them */
    DB_PHASE_AHEAD, /* before the proposal: a lack of any resource fails the request */
};
void db_phase_set(struct db *d, enum db_phase phase);
/* Limit memory and disk space for a read, or for a write before its proposal.
 * db_exec_context()->exceeded is set if a limit is reached. */
void db_resources_limit(struct db *d, bool on);
void db_limit_install(struct db *d);
void db_limit_set(struct db *d, const struct db_limit *limit); /* NULL: none */
bool db_limit_reached(struct db *d);                           /* d->limit_rc has the reason */

/* ---- entries executed before they are in the log (db_hold.c) --------------------------------- */

/* A client's PRAGMA foreign_keys that overrides the flag -fk (db_conn_settings.c). */
struct db_foreign_keys {
    uint64_t index; /* of its entry; 0: none, and `on` is false */
    bool on;
};
struct db_conn_state { /* state outside the database that entries change */
    struct db_foreign_keys foreign_keys;
    uint64_t digest, changed_index;
    int64_t rowid, changes, total; /* last_insert_rowid(), changes(), total_changes() */
};
/* The state to restore when a transaction of entries is rolled back. */
struct db_mark {
    struct db_conn_state conn_state;
    struct db_counters counters;
    struct db_load_staging_state stage;
    struct db_maintenance maintenance;
    int64_t entry_wall_ns;
};
struct db_hold {
    bool on;             /* the writer's transaction is open between two calls */
    uint64_t last_index; /* of the entries in it */
    struct db_mark before;
};

struct db {
    struct env *env;
    struct db_config config;
    struct db_files files;
    struct db_temp temp;
    sqlite3 *writer;
    struct db_authorizer authorizer;
    struct db_stmts stmts;
    sqlite3_stmt *control[DB_CONTROL_COUNT];
    struct db_params params;
    struct db_idempotency_keys keys;
    struct db_load_staging stage;
    struct db_files staged; /* the pages of a load as a database, while it is checked */
    struct db_vacuum_output *vacuum_output; /* output file of VACUUM; NULL: none */
    struct db_next {                        /* work for db_replace() after the current entry */
        bool set;
        enum db_replacement by;
        uint32_t schema_cookie; /* of the file */
        uint16_t build;         /* DB_BY_LOAD: of the leader's SQLite */
    } next;
    struct db_outcome_record record; /* of the current entry, if it has a key */
    struct db_results results;       /* … if it has WIRE_CMD_RESULTS */
    struct db_rows rows;
    struct db_capture *capture; /* NULL: config.capture is NULL */
    struct db_entry_run *work;  /* config.batch_max elements */
    uint64_t applied_index, applied_term;
    uint64_t digest;
    struct db_changes changes; /* of the current entry */
    /* Index of the last entry that changed anything (db_entry_run.c). Snapshots store it. */
    uint64_t changed_index;
    struct db_foreign_keys foreign_keys;
    struct {
        uint64_t fingerprint, index;
    } origin; /* see struct db_state */
    struct db_maintenance maintenance;
    int64_t total_shift; /* corrects total_changes(), which also counts failed attempts */
    struct db_schema_state {
        bool touched;            /* a statement that is not plain ran in this transaction */
        bool statistics_touched; /* a statement changed sqlite_stat1 in this transaction */
        bool old;                /* one of them was set: db_schema_renew before the next plan */
        bool known;              /* the next two fields are up to date */
        bool has_deferred;       /* the schema may have deferred foreign keys */
        bool has_virtual;        /* the schema has virtual tables */
    } schema;
    uint32_t wal_frames;
    uint64_t wal_wait_bytes; /* a shorter WAL causes no wait for readers */
    size_t wal_chunks;       /* WAL in memory: maximum since memory was last released */
    uint64_t batches, batches_redone;
    uint64_t schema_index; /* last entry that may have changed how statements are prepared */
    int64_t entry_wall_ns;
    enum db_phase phase;
    struct db_limit limit;
    int limit_rc; /* ERR_TIMEOUT or ERR_CANCELED: the limit was reached */
    struct db_hold held;
    struct db_trial *trial; /* NULL: entries are executed as they are */
    struct db_counters counters;
    uint32_t reader_count;
    /* Incremented when schema or statistics may have changed. Readers load it in their lanes. */
    atomic_uint plans;
    atomic_uint reader_settings; /* bits of the settings for readers (db_conn_settings.c) */
};

struct db_reader {
    struct db *db;
    sqlite3 *conn;
    struct db_authorizer authorizer;
    struct db_stmts stmts;
    struct db_params params;
    uint64_t queries;
    unsigned plans; /* of the database, when conn was opened */
    /* the current query */
    struct db_query query;
    struct wire_cmd cmd;
    struct db_run run;
    bool under_way;
    bool interrupted;           /* because *query.canceled was set */
    bool in_text;               /* paused within a text, not between two */
    uint64_t paused_ns;         /* start of the pause */
    struct db_exec_context now; /* saved from the last thread that ran the query */
    struct db_query_counts counts;
};

/* total_shift: of the writer; NULL: a reader. The caller closes *out, also after a failure. */
int db_conn_open(struct db_files *files, const struct db_config *config, const int64_t *total_shift,
                 sqlite3 **out, struct err_text *why);
/* Open a reader that parses the schema as the writer does. SQLite skips CHECK constraints in a file
 * that is opened read-only. */
int db_conn_open_with_checks(struct db_files *files, const struct db_config *config, sqlite3 **out,
                             struct err_text *why);
/* Load the extensions into a new connection, and forbid further ones (db_extensions.c). */
int db_extensions_install(sqlite3 *conn, struct err_text *why) MUST_USE;
/* Returns false if no extension has added or replaced the function. call: "name(…". */
bool db_extensions_may_define(sqlite3 *conn, const char *call);
/* Execute internal SQL. Every failure is a system error. */
int db_exec(sqlite3 *conn, const char *sql, struct err_text *why);
/* Like db_exec, on the connection of this authorizer, which does not check the statements. */
int db_exec_internal(struct db_authorizer *g, const char *sql, struct err_text *why);
/* Like db_exec_internal, for one statement; gets the first column of its first row, if any. */
int db_query_integer(struct db_authorizer *g, const char *sql, int *out);
int db_machine_code(int sqlite_rc); /* ERR_* for a SQLite code of internal SQL */

/* ---- state for repeating a batch (db_conn_state.c) ------------------------------------------- */

/* db_apply.c, for db_hold.c. Decode an entry into *w, between batches. Returns 0 or a system
 * error. */
int db_entry_run_inspect(struct db *d, const struct db_entry *e, struct db_entry_run *w);
void db_sinks_reset(const struct db_entry *entries, uint32_t count);
/* Save the state before a transaction of entries; restore it, whether or not the transaction is
 * still open. Returns 0 or a system error. */
void db_mark_set(struct db *d, struct db_mark *m);
int db_mark_restore(struct db *d, const struct db_mark *m);
/* Call it after the commit of a transaction with last entry e. Returns 0 or a system error. */
int db_batch_committed(struct db *d, const struct db_entry *e);

void db_conn_state_save(const struct db *d, struct db_conn_state *s);
int db_conn_state_restore(struct db *d, const struct db_conn_state *s); /* 0 or a system error */

/* ---- an entry with a key (db_idempotency.c) -------------------------------------------------- */

struct db_idempotency {
    const struct db_entry *e;
    const struct wire_cmd *cmd;
    uint64_t print;
    struct db_key found;
};
/* Look up the key. *answered: the key is known, and the entry must not be applied. A waiting client
 * has then received the first outcome, or the error that the key belongs to another request.
 * Otherwise run the entry with *sink. */
int db_idempotency_begin(struct db *d, struct db_idempotency *o, struct db_sink **sink,
                         bool *answered);
/* Store the outcome that *sink received, after the entry was applied. */
int db_idempotency_end(struct db *d, const struct db_idempotency *o);
/* Store an outcome that another node has recorded. */
int db_idempotency_put(struct db *d, const struct db_idempotency *o, struct slice outcome);

/* ---- an entry with a condition (db_cond.c) --------------------------------------------------- */

enum db_cond_result { DB_CONDITION_MET = 1, DB_CONDITION_UNMET, DB_CONDITION_FAILED };
struct db_cond {
    bool in_batch, stopped; /* as in struct db_run */
    enum db_cond_result verdict;
    struct err_text why; /* FAILED */
};
/* Evaluate the condition before the statements of the entry, in the same state of the writer.
 * Returns 0 or a system error. */
int db_cond_evaluate(struct db *d, const struct wire_cmd *cmd, bool in_batch, struct db_cond *out);
/* Report a condition that is not met or has failed. sink: may be NULL. */
void db_cond_report(const struct db_cond *c, struct db_sink *sink);

/* ---- loads (db_load_entry.c) ----------------------------------------------------------------- */

/* Apply an entry of a load. Sets d->next.set if the chunks must replace the database. Returns 0 or
 * a system error. */
int db_load_entry_apply(struct db *d, const struct db_entry *e, const struct wire_cmd *cmd);
/* The header of a SQLite file (https://sqlite.org/fileformat2.html §1.3). */
enum { DB_HEAD_BYTES = 100 };
struct db_head {
    uint32_t page_bytes, page_count;     /* page_count: computed from the file size */
    uint8_t write_version, read_version; /* 1: rollback journal; 2: WAL */
    uint32_t encoding, schema_cookie;
};
/* Returns NULL, or the reason why the file cannot be loaded. */
const char *db_head_read(const uint8_t head[DB_HEAD_BYTES], uint64_t file_bytes,
                         struct db_head *out);
enum db_check_kind { DB_CHECK_ALL, DB_CHECK_WITHOUT_ORDER /* of indexes and primary keys */ };
/* Run SQLite's integrity check, like db_integrity_check. */
int db_check(sqlite3 *conn, enum db_check_kind kind, struct err_text *why);

/* ---- a file beside the database (db_import.c) ------------------------------------------------ */

struct db_import_file {
    struct db_files files, target; /* target: of VACUUM INTO */
    sqlite3 *conn;
};
/* Open or create the file. The caller closes *out, also after a failure. */
int db_import_open(struct env *e, const char *path, struct db_import_file **out,
                   struct err_text *why);
void db_import_close(struct db_import_file *i); /* i may be NULL */

/* ---- replacing the main file (db_vacuum_replace.c, db_replace.c) ----------------------------- */

/* Returns true if the entry is a single VACUUM that can replace the main file. */
bool db_vacuum_replace_may(const struct db *d, const struct wire_cmd *cmd);
/* Returns true if the new file would have the rows of a normal VACUUM; false after an error. */
bool db_vacuum_replace_is_equal(struct db *d);
/* begin replaces *sql before the statement runs. end sets d->next if ok. Both return 0 or ERR_*. */
int db_vacuum_replace_begin(struct db *d, struct slice *sql);
int db_vacuum_replace_end(struct db *d, bool ok);
void db_vacuum_replace_drop(struct db *d); /* removes the file left by a failure, if any */

/* Replace the main file if d->next is set. Call it when the entry is completely applied. */
int db_replace(struct db *d, const struct db_entry *e, struct err_text *why);
/* db.c: open and close connections, files and replicated state. Other fields of *d are unchanged.
 * db_disconnect may be called repeatedly. */
int db_connect(struct db *d, const struct db_source *source, struct err_text *why);
void db_disconnect(struct db *d);

/* ---- automatic maintenance (db_maintenance.c) ------------------------------------------------ */

int db_maintenance_begin(struct db *d); /* both return 0 or a system error */
int db_maintenance_end(struct db *d, uint64_t index, const struct wire_cmd *cmd, bool failed,
                       uint64_t began_ns);

/* ---- one entry (db_entry_run.c) -------------------------------------------------------------- */

/* Returns 0, ERR_CORRUPT. */
int db_entry_run_open(const struct db *d, const struct db_entry *e, struct db_entry_run *w);
/* Apply an entry in the transaction of a batch, or in autocommit mode. *redo: the batch must be
 * repeated entry by entry. Returns 0 or a system error. */
int db_entry_run_apply(struct db *d, const struct db_entry *e, const struct db_entry_run *w,
                       bool in_batch, bool *redo);
/* Folds index, term and payload into the digest. */
void db_entry_run_digest(struct db *d, const struct db_entry *e);
/* Run an internal control statement. Returns 0 if it succeeded, or if SQLite refused it with the
 * code *refused; otherwise a system error. refused NULL: a refusal is also an error. */
int db_control(struct db *d, enum db_control which, int *refused);
/* Roll back any open transaction. */
int db_roll_back(struct db *d);
/* Make the writer read its schema again if an entry or a rollback may have changed the schema or
 * the statistics. SQLite updates the schema in memory incrementally, but reads statistics only with
 * the complete schema. So the next plan would depend on the history of the connection. After this
 * call it depends only on the file, as on a node that has just started. Returns 0 or a system
 * error. */
int db_schema_renew(struct db *d);

/* ---- snapshots ------------------------------------------------------------------------------- */

struct db_pin { /* db_pages.c: one file at one point in time */
    struct db_files *files;
    sqlite3 *conn; /* holds a read transaction */
    uint32_t page_bytes, page_count;
    uint32_t frames;       /* WAL frames visible to the pin; 0: all pages are in the main file */
    uint32_t first;        /* first frame that is not in the main file */
    bool exact;            /* no checkpoint stops before the last visible frame */
    uint32_t given;        /* progress of db_pin_pages */
    uint32_t *frame_of;    /* during db_pin_pages: last frame of each page; 0: in the main file */
    struct db_dirty dirty; /* pages changed between the last snapshot and this one */
};
/* Call it between batches in the APPLY lane, because it reads the position from the WAL index, not
 * from the connection. */
int db_pin_hold(struct db_pin *p, struct db_files *files, const struct db_config *config,
                struct err_text *why);
/* Like db_pin_hold; also moves the set of changed pages to the pin. ERR_BUSY: the database is live
 * and the pin is not exact. */
int db_pin_take(struct db_pin *p, struct db_files *files, const struct db_config *config,
                struct err_text *why);
/* Bytes after the end are read as zeros. */
int db_pin_read(struct db_pin *p, enum db_slot slot, void *dst, size_t len, uint64_t offset);
int db_pin_pages(struct db_pin *p, uint32_t known_count,
                 int (*page)(void *ctx, uint32_t number, const void *bytes), void *ctx);
/* Returns 0 if no reader needs the main file for a page that is in a frame up to p->frames;
 * ERR_BUSY if a reader does. */
int db_pin_clear(struct db_pin *p, const struct db_config *config);
/* Run one checkpoint. Returns 0: the main file has all pages of the pin, except those that changed
 * again; ERR_BUSY. */
int db_pin_copy(struct db_pin *p, const struct db_config *config);
/* Returns true if all frames of the WAL are in the main file. */
bool db_pages_all_copied(struct db_files *files);
void db_pin_release(struct db_pin *p, bool kept); /* also for a pin that failed */

/* ---- backups --------------------------------------------------------------------------------- */

/* db_backup_pages.c: all pages of a pin, in order. Memory use depends on the size of the WAL, not
 * of the database. */
struct db_backup_pages {
    struct db_pin *pin; /* borrowed */
    bool delete_mode;   /* set journal mode DELETE in the header */
    struct {
        uint32_t page, frame;
    } * frames;           /* hash table from page to its last frame; NULL: not read yet */
    uint32_t frame_slots; /* power of two */
    uint32_t next;        /* next page to append */
};
void db_backup_pages_init(struct db_backup_pages *p, struct db_pin *pin, bool delete_mode);
void db_backup_pages_fini(struct db_backup_pages *p);
/* Append pages until out contains `bytes` bytes. Returns DB_MORE; 0: complete; ERR_*. */
int db_backup_pages_step(struct db_backup_pages *p, struct buf *out, size_t bytes);

/* db_dump_value.c: one value of a row as SQL. Errors are stored in out->failed. */
struct db_dump_value {
    struct slice rest; /* of a large value: call db_dump_value_continue until it is empty */
    bool hex, cast;
};
void db_dump_value_begin(struct db_dump_value *v, sqlite3_stmt *row, int column, struct buf *out);
void db_dump_value_continue(struct db_dump_value *v, struct buf *out);

/* db_dump.c: the database as SQL text, from a connection that holds a read transaction. */
struct db_dump;
/* tables: copied; none: all tables. Returns NULL if out of memory. */
struct db_dump *db_dump_new(sqlite3 *conn, const struct db_config *config,
                            const struct slice *tables, uint32_t table_count);
void db_dump_free(struct db_dump *d); /* may be NULL */
/* Like db_backup_pages_step. ERR_SQL: why has the error message of SQLite. */
int db_dump_step(struct db_dump *d, struct buf *out, size_t bytes, struct err_text *why);

/* db_backup_vacuum.c: a vacuumed copy in an env file, which is removed at the end. */
struct db_vacuum;
struct db_vacuum *db_backup_vacuum_new(struct db *d, const char *path, const atomic_bool *canceled);
void db_backup_vacuum_free(struct db_vacuum *v); /* may be NULL */
int db_backup_vacuum_step(struct db_vacuum *v, struct buf *out, size_t bytes, struct err_text *why);

/* db_wal.c: restart the WAL before entries if possible, so that their transactions do not. Call it
 * in autocommit mode. Returns 0 or a system error. */
int db_wal_begin(struct db *d);

enum { DB_SETTING_FOREIGN_KEYS = 1 };
/* db_conn_settings.c: replicated settings of the writer, as bits. All return 0 or a system
 * error. */
int db_conn_settings_get(struct db *d, uint32_t *bits);
int db_conn_settings_set(struct db *d, uint32_t bits); /* on a new connection */
/* Store the settings of the writer for readers. Call it before d->plans is incremented. */
int db_conn_settings_publish(struct db *d);
/* Apply a value of d->reader_settings to a new connection. Any lane. */
int db_conn_settings_copy(sqlite3 *conn, uint32_t bits);
/* Returns true if foreign keys are enforced for this entry. */
bool db_foreign_keys_enforced(const struct db *d, const struct wire_cmd *cmd);
/* Returns true if this entry ends the effect of a client's PRAGMA foreign_keys=OFF. */
bool db_foreign_keys_resets(const struct db *d, const struct wire_cmd *cmd);
/* Call them before and after the statements of the entry with this index. */
void db_foreign_keys_begin(struct db *d, const struct wire_cmd *cmd, uint64_t index);
void db_foreign_keys_end(struct db *d, const struct wire_cmd *cmd, uint64_t index);
/* Restore the result of db_conn_settings_get, except auto_vacuum, which belongs to the file. Call
 * it in autocommit mode. */
int db_conn_settings_restore(struct db *d, uint32_t before);

/* db_reindex.c: rebuild the indexes whose content depends on the version of SQLite. Call it on a
 * new connection in autocommit mode. It changes the counters that SQL can read. Returns 0;
 * ERR_VERSION: an index cannot be rebuilt; a system error. */
int db_reindex(struct db *d, struct err_text *why);

/* db_snapshot.c */
bool db_wal_has_free_tail(struct db *d);
/* db_snapshot.c: the replicated state that a snapshot stores in addition to the pages. */
enum { DB_STATE_BYTES = 184, DB_STATE_BUILD = 152 };
size_t db_state_bytes(const struct db *d); /* that db_state_put uses */
int db_state_put(struct db *d, uint8_t out[DB_STATE_BYTES]);
/* Call the first before the connections are opened, and the second afterwards. */
int db_source_fill(struct db *d, const struct db_source *source);
int db_source_finalize(struct db *d, const struct db_source *source, struct err_text *why);

#endif
