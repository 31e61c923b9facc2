/* db_write_int.h — private declarations of src/storage/db/write: the writer of the leader. Included
 * by db_int.h.
 *
 *   db_write ─► db_batch.c ─► db_request.c, for each write ─► SQLite commits to the tip
 *   db_write_entry ─► db_delta_make.c ─► the entry, and a mark for its publication */
#ifndef RQ_DB_WRITE_INT_H
#define RQ_DB_WRITE_INT_H

#include "write/db_sqlite_hook.h"

/* ---- recorded outcomes (db_outcome.c) -------------------------------------------------------- */

struct db_outcome_record {
    struct db_sink sink;    /* must be the first field */
    struct db_sink *client; /* also receives the results */
    bool qualify;           /* the client requested "table.column" */
    bool stores_codes;      /* see struct db_write */
    bool client_full;       /* the client accepts no more rows of this statement */
    enum db_note note;      /* of the next request error; 0: none */
    struct buf bytes;
};
void db_outcome_init(struct db_outcome_record *r);
void db_outcome_fini(struct db_outcome_record *r);
/* Returns the sink for one request. Run the request with db_run.tables set. */
struct db_sink *db_outcome_begin(struct db_outcome_record *r, const struct db_write *req);
/* Get the recorded outcome, which is borrowed until the next begin. Beyond bytes_max, it only
 * says that it was too large. Returns 0, ERR_NOMEM. */
int db_outcome_end(struct db_outcome_record *r, uint64_t bytes_max, struct slice *outcome);
/* Send the outcome of entry `index` to a sink. Returns 0; ERR_CORRUPT: invalid outcome;
 * ERR_NOMEM. */
int db_outcome_replay(struct slice outcome, uint64_t index, struct db_sink *client, bool qualify);

/* ---- idempotency keys (db_idempotency_keys.c, db_idempotency.c) ----------------------------- */

enum db_keys_sql {
    DB_KEYS_BEGIN,
    DB_KEYS_COMMIT,
    DB_KEYS_FIND,
    DB_KEYS_PUT,
    DB_KEYS_OLDEST,
    DB_KEYS_DROP,
    DB_KEYS_DROPPED,
    DB_KEYS_RESOLVE,
    DB_KEYS_KEYLESS_PUT,
    DB_KEYS_KEYLESS_FIND,
    DB_KEYS_KEYLESS_TRIM,
    DB_KEYS_SQL_COUNT
};
struct db_idempotency_keys {
    struct db_files files;
    sqlite3 *conn; /* opened for the first key; closed with the writer */
    sqlite3_stmt *sql[DB_KEYS_SQL_COUNT];
    struct db_keys_sum *sum; /* of the tip */
    struct db_keys_limit {   /* tests make them small */
        uint64_t count, bytes;
        int64_t age_ns;
    } limit;
    uint64_t share_bytes;           /* of the outcomes, within the working space of the database */
    int64_t earliest_ns, latest_ns; /* of db_keys_time_set */
};
struct db_key {
    bool known;
    uint64_t row;   /* not 0 without `known`: expired, but still in the file */
    uint64_t index; /* of its entry */
    uint64_t print; /* fingerprint of the request */
    uint64_t bytes; /* of the outcome */
};
/* The int functions return 0 or a system error. */
int db_idempotency_keys_open(struct db_idempotency_keys *k, const struct db_config *config);
void db_idempotency_keys_close(struct db_idempotency_keys *k);
/* Run one of the statements that return no rows. */
int db_idempotency_keys_run(struct db_idempotency_keys *k, enum db_keys_sql which);
/* Find a key. outcome is filled if the key is known; it may be NULL. */
int db_idempotency_keys_find(struct db_idempotency_keys *k, struct slice key, struct db_key *found,
                             struct buf *outcome);
/* The same for any key with this fingerprint, among those that were stored after entry `after`.
 * newest_number: the commit number in the newest keys. */
int db_idempotency_keys_find_print(struct db_idempotency_keys *k, uint64_t print, uint64_t after,
                                   uint64_t newest_number, struct db_key *found,
                                   struct buf *outcome);
/* Store that a transaction has committed without a key; find out whether it has. began: its
 * db_step.begin_index. print: the fingerprint of its COMMIT. */
int db_idempotency_keys_keyless_put(struct db_idempotency_keys *k, uint64_t began, uint64_t print);
int db_idempotency_keys_keyless_find(struct db_idempotency_keys *k, uint64_t began, uint64_t print,
                                     bool *found);
/* Get the highest entry of a key that was removed; 0: none. */
int db_idempotency_keys_dropped(struct db_idempotency_keys *k, uint64_t *index);
/* Replace the commit number in the newest keys by the index of their entry. */
int db_idempotency_keys_resolve(struct db_idempotency_keys *k, uint64_t number, uint64_t index);
/* Store the key with its outcome, seen->index and seen->print. Old keys are removed to make room.
 * seen->row: the file may contain the expired key. */
int db_idempotency_keys_put(struct db_idempotency_keys *k, struct slice key,
                            const struct db_key *seen, struct slice outcome);

/* Look up a key on the tip. If it is known, d->writer.record has its outcome. */
int db_idempotency_find(struct db *d, struct slice key, struct db_key *found);
/* Keep a new key, with found->print, until its entry is made. */
int db_idempotency_keep(struct db *d, struct slice key, const struct db_key *found,
                        struct slice outcome);
/* Look up the key of a write. If found->known, its sink has received the first outcome, or the
 * error that the key belongs to another request. Otherwise execute the write with *sink. */
int db_idempotency_begin(struct db *d, const struct db_write *req, const struct wire_cmd *cmd,
                         struct db_key *found, struct db_sink **sink);
/* Keep the outcome that *sink received until its entry is made. */
int db_idempotency_end(struct db *d, struct slice key, const struct db_key *found);
/* Call it after a COMMIT without a key. Its client may still ask for the outcome with one. */
int db_idempotency_keyless_commit(struct db *d, const struct db_write *req,
                                  const struct wire_cmd *cmd);
/* A COMMIT with an unknown key cannot succeed: sets req->aborted and req->keys_lost_index. */
int db_idempotency_abort(struct db *d, struct db_write *req, const struct db_key *found);
/* A client is told that this transaction has not committed, although its node may still have its
 * record. db_idempotency_forbid makes that answer final, by a key of the next entry.
 * db_idempotency_may_commit returns ERR_ABORTED with why if such a key exists or may have existed. */
int db_idempotency_forbid(struct db *d, const struct db_write *req);
int db_idempotency_may_commit(struct db *d, const struct db_write *req, struct err_text *why);
/* Returns true if the key is kept for the next entry. */
bool db_idempotency_is_pending(const struct db *d, struct slice key);
int db_idempotency_store(struct db *d); /* all pending ones */

/* ---- steps that can be replayed (db_rowids.c, db_later_rows.c, db_replay.c) ------------------ */

struct db_rowids {
    const struct wire_reservations *reserved; /* db_batch.reserved during db_write; else NULL */
    struct db_step *step;                     /* the running step, if it is concurrent; else NULL */
    struct buf listed;                        /* the rowids that it has got */
    struct slice replayed;                    /* those of its first execution */
    struct db_rowids_position {
        uint32_t table, next; /* where the search in `replayed` continues for this table */
    } positions[WIRE_RESERVATIONS_MAX];
    uint32_t position_count;
    struct wire_reservations deleted; /* by the open transaction; its tables are root pages */
    struct buf ordered;               /* u32 hashes of the names of the ordered tables */
    bool orders_all;                  /* `ordered` may lack a table that the user has meant */
};

enum { DB_OVERTAKEN_TREES_MAX = 128 };
struct db_later_rows {
    struct db_overtaken_tree {
        uint32_t root, table_root;
        int64_t first_own, highest; /* the later rows are above the first, and up to the second */
    } trees[DB_OVERTAKEN_TREES_MAX];
    uint32_t tree_count;
    struct wire_rowid first_own[WIRE_RESERVATIONS_MAX]; /* of each table, from the record */
    uint32_t first_own_count;
    struct buf own; /* wire_rowid with root pages: the rows in these ranges that are not later */
};

struct db_replay {
    struct db_sqlite_hook hook;
    /* Of the open transaction. */
    struct db_later_rows later_rows;
    int64_t first_wall_ns; /* the clock of its first step; 0: it has had none */
    uint32_t text_count;
    struct slice last_text;
    /* Of the running step. */
    struct db_step *step; /* between db_replay_step_begin and db_replay_step_end; else NULL */
    struct db_results results;
    struct db_rowids rowids;
    uint64_t progress_calls;
    /* Of the running text. */
    uint64_t changed_rows; /* that it has updated or deleted */
    uint64_t found_rows;
};

struct db_writer;
/* Names a table in reservations and receipts. */
static inline uint32_t db_rowids_table(const char *name)
{
    return (uint32_t)prng_hash(0, name, strlen(name));
}
void db_rowids_init(struct db_replay *r);
/* Reads which tables are ordered, within the open transaction. Returns 0, a system error, or
 * ERR_SQL with *why if the list cannot be read. */
int db_rowids_ordered_read(struct db_writer *writer, struct err_text *why);
void db_rowids_reserve(struct db_rowids *r, const struct wire_reservations *reserved);
void db_rowids_begin(struct db_rowids *r, struct db_step *step, struct slice replayed);
void db_rowids_end(struct db_rowids *r, struct buf *receipt); /* ends the receipt, unless NULL */

void db_later_rows_init(struct db_replay *r);
void db_later_rows_clear(struct db_replay *r);
/* Call it before the replay of a concurrent transaction. record: its steps, after wire_record_open. */
void db_later_rows_expect(struct db_replay *r, struct slice record);
uint64_t db_later_rows_trees(const struct db_later_rows *l); /* as in struct db_step_result */

void db_replay_init(struct db_replay *r);
void db_replay_fini(struct db_replay *r);
int db_replay_install(struct db_replay *r, sqlite3 *conn); /* returns 0 or ERR_NOMEM */
/* Call it after the BEGIN for a step with SQL. Returns as db_rowids_ordered_read, or the error of
 * req->limit. */
int db_replay_transaction_begin(struct db *d, const struct db_write *req, struct err_text *why);
/* Returns the sink for the statements of req. receipt: they are replayed; NULL: they are new. */
struct db_sink *db_replay_step_begin(struct db *d, const struct db_write *req,
                                     const struct wire_receipt *receipt);
/* Call it after each text. Returns 0, or ERR_ABORTED: a conflict. */
int db_replay_text_end(struct db *d, struct slice sql);
/* Replays a COMMIT that violated a deferred foreign key. Returns 0, or ERR_ABORTED with why. */
int db_replay_refused_commit(struct db *d, struct db_step *step, struct err_text *why);
/* rc: of db_request_run. Returns it, or ERR_ABORTED with why: a conflict. */
int db_replay_step_end(struct db *d, const struct wire_cmd *cmd, int rc, struct err_text *why);

/* ---- the writer (db_writer.c) --------------------------------------------------------------- */

enum db_control {
    DB_BEGIN,
    DB_COMMIT,
    DB_ROLLBACK,
    DB_SAVEPOINT,
    DB_RELEASE,
    DB_ROLLBACK_TO,
    DB_CONTROL_COUNT
};

/* All that writes change, as of a moment without a transaction. */
struct db_undo {
    struct db_position at[DB_SET_LOAD];
    struct db_replicated state;
    struct db_counters counters;
    size_t keys_len, commands_len, events_len, journal_len;
};
/* What db_write_entry must make next. */
enum db_next_entry { DB_ENTRY_NONE, DB_ENTRY_FIRST, DB_ENTRY_FURTHER };
/* The changed pages of one file, while entries are made. */
struct db_changed {
    uint64_t *pages; /* number << 32 | last frame; ascending */
    uint32_t count, next;
    struct db_outer_cell *outer_cells; /* db_neighbors.c; NULL: not read */
    bool differs;                      /* a page has other bytes than before */
};
void db_changed_reset(struct db_changed *c);
/* Set the neighbors of p, which has none yet. old, now: its content in `base` and on the tip.
 * Returns 0 or a system error. */
int db_neighbors_find(struct db_files *f, struct db_position base, struct db_changed *c,
                      const uint8_t *old, const uint8_t *now, struct wire_page *p);

/* What the checks of pages from programs need of the schema; it ends with the connection. */
struct db_page_checks {
    bool known;
    uint32_t cookie;         /* of that schema */
    struct buf schema_pages; /* u32 numbers */
};

/* What db_page_commit.c has appended for the open transaction of a program. */
struct db_page_parts {
    uint32_t count;                /* of the parts */
    uint32_t page_count;           /* of the database afterwards */
    uint32_t last_page, new_pages; /* the highest number; how many are beyond the former end */
    bool has_header, changes_schema;
    struct buf history; /* the commands that describe the commit, each with a NUL */
};

/* The changed rows for an online migration (rq/db/journal.h). */
struct db_journal {
    bool records;
    bool is_removed;    /* the tip is known to have no stored journal */
    uint64_t log_index; /* the last one when the current write began */
    struct buf changes; /* for the next entry; it has failed if they are too many */
};

struct db_writer {
    uint64_t term; /* of the writes on the tip; 0: none */
    enum db_next_entry next_entry;
    struct db_replicated state; /* of the tip */
    struct db_undo base;        /* the tip after the last complete entry */
    struct db_undo held;        /* before the open transaction of a client */
    sqlite3 *conn;              /* NULL: closed; the next write opens it */
    struct db_authorizer authorizer;
    struct db_session session;
    struct db_stmts stmts;
    sqlite3_stmt *control[DB_CONTROL_COUNT];
    struct db_params params;
    bool schema_touched; /* a statement that is not plain ran in this transaction */
    enum {
        DB_DEFERRED_UNKNOWN,
        DB_DEFERRED_NONE,
        DB_DEFERRED_SOME
    } deferred_keys;       /* of the schema */
    uint64_t schema_bytes; /* db_schema_bytes when it was last measured; 0 without a budget */
    uint64_t cache_ns;     /* when the page cache was emptied */
    /* mem_plan.write_cache when the connection was opened. */
    uint64_t write_cache_bytes;
    struct db_limit limit;
    int64_t heap_bytes; /* what earlier steps of the transaction have not freed */
    int limit_rc;       /* ERR_TIMEOUT or ERR_CANCELED: the limit was reached */
    atomic_int pause;   /* enum db_pause; shared with the LOOP thread */
    struct db_outcome_record record;
    struct db_replay replay;
    int64_t tip_wall_ns; /* the clock of the last writes that have got an entry */
    /* For the next entry. */
    int64_t wall_ns;
    bool of_program;        /* its pages are from db_page_commit */
    bool shared;            /* it has several requests */
    bool maintenance;       /* it has only automatic maintenance */
    struct db_writer_file { /* the whole main file is replicated, in chunks */
        bool on;
        uint32_t pages; /* that entries have so far */
        uint64_t sum;   /* checksum of those pages */
    } file;
    struct buf keys;
    struct db_commands commands;
    struct db_changed changed;
    struct db_page_checks checks;
    struct db_page_parts parts;
    struct db_journal journal;
    struct db_page_rows *rows; /* db_page_rows.c; it ends with `checks`. May be NULL */
    struct db_trees *trees;    /* db_trees.c, for the pages of `base`; NULL: not needed lately */
};

/* Between two calls of db_write, only the transaction of a client can be open. */
static inline bool db_writer_in_transaction(const struct db_writer *writer)
{
    return writer->conn && !sqlite3_get_autocommit(writer->conn);
}

enum db_pause { DB_PAUSE_NONE, DB_PAUSE_WANTED, DB_PAUSED };

static inline bool db_writer_is_idle(const struct db_writer *writer)
{
    return atomic_load(&writer->pause) != DB_PAUSED && writer->next_entry == DB_ENTRY_NONE &&
           !db_writer_in_transaction(writer);
}

void db_writer_init(struct db_writer *writer);
void db_writer_fini(struct db_writer *writer);
/* Open the connection unless it is open. Returns 0; ERR_SQL with why; a system error. */
int db_writer_open(struct db *d, struct err_text *why);
void db_writer_close(struct db *d); /* rolls back; no effect if it is closed */
/* Start to write in a term. Nothing is unpublished. */
void db_writer_begin(struct db *d, uint64_t term);
/* Take back all that is unpublished, and close the connection. */
void db_writer_end(struct db *d);
void db_writer_entry_reset(struct db *d); /* discards what was kept for the next entry */
void db_undo_save(struct db *d, struct db_undo *u);
/* Take back all writes since then, whether or not SQLite has committed them. It may close the
 * connection, because the WAL is rewound only without one: call db_writer_open before the next statement. */
void db_undo_restore(struct db *d, const struct db_undo *u);
/* Run a control statement. Returns 0 if it succeeded, or if SQLite refused it with the code
 * *refused; otherwise a system error. refused NULL: a refusal is also an error. */
int db_control(struct db *d, enum db_control which, int *refused);
int db_roll_back(struct db *d); /* any open transaction */
/* Stores the given settings of the database at the tip. */
void db_writer_settings_store(struct db *d, struct wire_settings change);
/* Returns the PRAGMAs (wire_session.settings) for a write of this client. */
uint32_t db_writer_settings(const struct db *d, const struct wire_session *client);

/* db_limit.c */
void db_limit_install(struct db *d);
int db_limit_on_progress(void *ctx); /* the handler that it installs; ctx: the struct db */
/* Before a batch or a transaction: the space for its pages. */
void db_limit_room(struct db *d, const struct db_batch *b);
void db_limit_wal_release(struct db *d); /* frees the disk space of writes that were taken back */
void db_limit_set(struct db *d, const struct db_limit *limit); /* also limits memory; NULL: none */
bool db_limit_reached(struct db *d); /* d->writer.limit_rc has the reason */
/* Returns a deadline for work on all pages, which would otherwise have to end at this time. */
uint64_t db_limit_for_file(const struct db *d, uint64_t deadline_ns);

/* db_schema_pages.c: appends the u32 numbers of all pages of sqlite_schema, and of the tables with these
 * u32 roots. Returns 0; ERR_INVALID: they are malformed; a system error. */
struct db_pages;
int db_schema_pages(const struct db_pages *file, struct slice roots, struct buf *out);

/* db_page_rows.c: after all of writer.parts were appended, verifies the indexes and stored columns of the
 * changed rows, captures them, and sets parts.history. Returns 0; ERR_SQL with why: the pages are refused; a
 * system error, or that of the writer's limit. */
int db_page_rows(struct db *d, struct err_text *why);
void db_page_rows_forget(struct db *d); /* frees writer.rows */
/* Call it for each last entry, once writer.state has the checksum of the tip. Updates writer.trees. */
void db_page_rows_follow(struct db *d);

/* db_program_syntax.c: returns ERR_SQL with why if the SQLite of a program could not read the
 * schema after this command; else 0 or a system error. */
int db_program_syntax_check(struct db *d, struct wire_cmd cmd, struct err_text *why);

/* db_settings_change.c: returns true if the only statement of the command is the PRAGMA that changes
 * settings. *text: its value. */
bool db_settings_change_is(struct wire_cmd cmd, struct slice *text);
/* The writer has no transaction. Returns 0; ERR_INVALID with why: nothing has changed; an error of
 * db_write. */
int db_settings_change(struct db *d, struct slice text, struct err_text *why);
/* Call it after a program has appended pages to the tip. Turns maintenance from AUTO to OFF, and gives a new
 * database the real_digits of the program's SQLite. Returns 0 or a system error. */
int db_settings_note_program(struct db *d);
/* Call it after those pages were refused. Returns true if it has changed real_digits, so that they may be
 * accepted now. */
bool db_settings_adopt_digits(struct db *d);
/* *allowed: the node may change pages without a request of a client. Turns maintenance from AUTO to
 * OFF if a program has written the file. Returns 0 or a system error. */
int db_settings_allow_maintenance(struct db *d, bool *allowed);

/* db_recompute.c: renews the indexes and stored columns that differ with these real_digits, in one
 * transaction. keeps_collated: except for indexes whose order is not binary.
 *   why      NULL: each change is a transaction, and an object that cannot be renewed is only logged
 *   returns  0; ERR_INVALID with why: nothing has changed; a system error, or that of the limit */
int db_recompute(struct db *d, uint8_t digits, bool keeps_collated, struct err_text *why);
/* The same before the first write after another build of SQLite, or after a load with DB_BUILD_UNVERIFIED.
 *   returns  0, with an open connection. Also if the renewal has failed with another error than ERR_IO or
 *            ERR_CORRUPT: it is logged and taken back here, so that writes remain possible;
 *            those two, or as db_settings_allow_maintenance or db_writer_open: the caller takes back
 *            what has changed */
int db_recompute_for_build(struct db *d, struct err_text *why);

/* ---- one write (db_request.c, db_cond.c, db_maintenance.c) ---------------------------------- */

enum db_place {
    DB_ALONE,    /* in autocommit mode */
    DB_TOGETHER, /* in a transaction with other writes, with the results of autocommit mode */
    DB_IN_HELD,  /* in the transaction of its client */
};
/* Execute a write. *stopped: it has ended the enclosing transaction, or with DB_TOGETHER may have
 * other results than alone. Returns 0, or an error of db_write; then the caller takes its changes
 * back. */
int db_request_run(struct db *d, struct db_write *req, const struct wire_cmd *cmd,
                   enum db_place place, bool *stopped);
/* Commit the transaction of a client, if *open. If SQLite refuses that, *open tells whether it
 * continues, and the sink has the error. With a known key nothing is committed, and the sink
 * has the result of db_idempotency_begin. Without a transaction or a known key, req->aborted is
 * set. */
int db_request_commit(struct db *d, struct db_write *req, const struct wire_cmd *cmd, bool *open);

/* db_page_commit.c: execute the COMMIT of a program. Without an open transaction it commits
 * nothing, and only sets req->replayed_index or req->aborted. Returns as db_request_run; ERR_SQL
 * with why: the pages are refused. */
int db_page_commit(struct db *d, struct db_write *req, struct err_text *why);
/* The same for a PART, within the transaction. ERR_ABORTED: its version is not the tip. */
int db_page_commit_part(struct db *d, const struct db_write *req, struct err_text *why);

/* Evaluate the condition with the connection of `run`. If it is not met, run->sink has the request
 * error. Returns 0 or a system error. */
int db_cond_evaluate(struct db *d, const struct wire_cmd *cmd, struct db_run *run, bool *met);

/* After a request that has set PRAGMA analysis_limit. Returns 0 or a system error. */
int db_analysis_limit_reset(struct db *d);
/* Records the time of automatic maintenance, also if it has failed. */
void db_maintenance_end(struct db *d, const struct wire_cmd *cmd, bool failed, uint64_t began_ns);

#endif
