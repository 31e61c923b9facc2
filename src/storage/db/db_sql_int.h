/* db_sql_int.h — private declarations of src/storage/db/sql: connections, and the execution of SQL
 * on them. Included by db_int.h.
 *
 * The writer (write/), the read connections (db_query.c, db_short.c) and the import of a dump
 * all execute the SQL of clients through db_run.c. That SQL reaches no other file, and a query
 * changes nothing. Clients share connections, so a connection gets the settings of its client
 * before each request. An error of SQL goes to the sink as a result; a failure of disk or memory
 * is returned to the caller instead. db_query.c has the states of a read. */
#ifndef RQ_DB_SQL_INT_H
#define RQ_DB_SQL_INT_H

#include "db_files_int.h"
#include "sql/db_commands.h"
#include <math.h>
#include <openssl/sha.h>
#include <rq/db.h>
#include <rq/db/calls.h>
#include <rq/db/replay.h>
#include <rq/limits.h>
#include <rq/sql/normalize.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>
#include <sqlite3.h>
#include <stdio.h>

/* ---- current statement of this thread (vfs/db_exec_context.c) ------------------------------- */

struct db_progress {
    uint32_t steps;           /* since the last check */
    unsigned tick;            /* env_job_tick at that check */
    const struct db_run *run; /* during db_progress_step; else NULL */
    bool stopped;             /* that step was refused memory or a page, in order to stop it */
    uint32_t pages;           /* fetched since the last call of a progress handler */
    struct db_work {          /* see db_work_begin */
        struct env *env;      /* NULL: there is none */
        struct db_limit limit;
        int rc; /* ERR_CANCELED or ERR_TIMEOUT, once it must stop */
    } work;
};
struct db_exec_context {
    bool writer;
    int64_t wall_ns; /* the clock of SQL functions */
    /* The random numbers of a text that may be replayed (db_random.c). */
    const struct wire_seed *seed; /* NULL: another text */
    uint64_t random_stream, random_blocks;
    int machine_rc; /* first ERR_* of the VFS or the allocator since the statement started */
    bool over_memory_limit; /* the job has exceeded its limit, not the memory of the machine */
    const char *refused;    /* reason for a denial by the authorizer; static text, or `denial` */
    /* Set only while a statement of a client with privileges is prepared or executed (db_privileges.c). */
    const struct db_privileges *privileges;
    struct err_text denial;
    const char
        *sql_error; /* reason for the last ERR_SQL of this job; static text, space_error or NULL */
    struct err_text space_error;
    struct db_running running;
    struct db_progress progress;
    uintptr_t stack_top;  /* where the job began to use SQLite; 0: outside of a job */
    struct db_temp *temp; /* for temporary files of client SQL; NULL: they stay in memory */
    /* db_short.c: further reads of a file fail, and the VFS does not sleep; 0: no limit. */
    uint32_t page_reads_max, page_reads;
    uint32_t page_fetches_max, page_fetches; /* the same for pages from SQLite's cache */
    bool cached_only;        /* a read that would wait for the disk fails with ERR_BUSY */
    uint32_t uncached_page;  /* of that read */
    atomic_uint *disk_waits; /* of struct db_query */
    uint32_t fetched_page;   /* the page that SQLite has last asked its cache for */
    struct env *lock_env;    /* of the last lock request, for the sleep before the next; or NULL */
};
struct db_exec_context *db_exec_context(void);
void db_context_query(int64_t wall_ns); /* before a job uses SQLite */
void db_context_write(int64_t wall_ns); /* the same for the writer */
/* Sets the clock and the random numbers of the next text. seed: borrowed; NULL: it is never replayed.
 * stream: differs for each text with that seed. */
void db_context_repeatable(int64_t wall_ns, const struct wire_seed *seed, uint64_t stream);
void db_context_statement(void); /* before each statement */
/* After a job has used SQLite: clears its errors, its limits of pages, and `temp`. */
void db_context_idle(void);
void db_context_resume(const struct db_exec_context *saved); /* possibly of another thread */
/* Returns false, and records ERR_SQL, if the job uses more than LIMIT_SQL_STACK_BYTES of stack. */
bool db_context_stack_check(void);
int db_context_failed(int rc); /* records a system error; returns rc */
/* Like err_text_of, but for ERR_SQL it returns the reason. */
const char *db_context_error_text(int rc);

/* ---- interrupting statements (vfs/db_progress.c) --------------------------------------------- */

enum { DB_PROGRESS_STEPS = 16, DB_PROGRESS_BYTES = 32 * 1024, DB_PROGRESS_PAGES = 256 };
/* For a progress handler that runs every DB_PROGRESS_STEPS: returns true if it must check now. */
bool db_progress_is_due(struct env *e);
/* Like sqlite3_step for r->at.stmt, but r->must_stop can also interrupt it within a row. */
int db_progress_step(const struct db_run *r);
/* Before SQLite allocates DB_PROGRESS_BYTES or more: returns true if that must fail. */
bool db_progress_refuses_memory(void);
/* The same before it fetches a page, once db_progress.pages exceeds DB_PROGRESS_PAGES. */
bool db_progress_refuses_page(void);

/* Limits the module's own SQL on a client's schema, for all connections of this thread. Once the limit
 * is reached, that SQL fails and machine_rc is set. */
void db_work_begin(struct env *e, struct db_limit limit);
/* The same for work on a whole file, which gets more time than a statement. timeout_ns: 0: none. */
void db_work_begin_on_file(struct env *e, uint64_t bytes, uint64_t timeout_ns,
                           const atomic_bool *canceled);
/* Returns true, and sets machine_rc, if that work is canceled or late. */
bool db_work_must_stop(void);
int db_work_on_progress(void *unused); /* the progress handler of a new connection */
int db_work_end(void);                 /* returns db_work.rc */
#define DB_WORK_LATE_TEXT                                                                          \
    "takes longer than statement_timeout or -db-write-timeout allow for its size"

/* ---- queries that are cheap to prepare (sql/db_simple.c) ------------------------------------- */

enum { DB_SIMPLE_SLOTS = 1021 };
struct db_simple {
    /* Of the tables whose names have this hash, with their indexes; UINT16_MAX: they are not simple. */
    uint16_t definition_bytes[DB_SIMPLE_SLOTS];
};
/* out: zeros. Returns false after any error. */
bool db_simple_read_schema(struct db_simple *out, sqlite3 *conn);
/* Returns true if sql is one SELECT that is known to be cheap to prepare with this schema. */
bool db_simple_is(const struct db_simple *schema, struct slice sql);

/* ---- random numbers (vfs/db_random.c) -------------------------------------------------------- */

/* Give the generator of the process a new seed from env, before SQL of clients runs. Any thread. */
void db_random_seed(struct env *e);
int db_random_of_vfs(sqlite3_vfs *vfs, int len, char *out); /* xRandomness */
/* Register random() and randomblob(). Returns a SQLite code. */
int db_functions_install(sqlite3 *conn);

/* ---- connections (db_conn.c, db_extensions.c, db_check.c) ----------------------------------- */

enum db_conn_kind {
    DB_CONN_READER,
    /* A reader that parses the schema as the writer does. SQLite skips CHECK constraints in a file
     * that is opened read-only. */
    DB_CONN_CHECKING,
    DB_CONN_WRITER,
};
/* The caller closes *out, also after a failure. */
int db_conn_open(struct db_files *files, const struct db_config *config, enum db_conn_kind kind,
                 sqlite3 **out, struct err_text *why);
void db_conn_close(sqlite3 *conn); /* rolls back; conn may be NULL */
bool db_foreign_keys_are_on(sqlite3 *conn);
void db_foreign_keys_set(sqlite3 *conn, bool on); /* unlike the PRAGMA, also in a transaction */
/* Returns the memory of the schema that conn has read. The time is linear in the result. */
uint64_t db_schema_bytes(sqlite3 *conn);
/* Returns ERR_SQL if a schema with that much memory is too large for the budget in which this thread
 * works; else 0. */
int db_schema_size_check(uint64_t bytes, struct err_text *why) MUST_USE;
/* Load the extensions into a new connection, and forbid further ones (db_extensions.c). */
int db_extensions_install(struct env *e, sqlite3 *conn, struct err_text *why) MUST_USE;
/* A *volatile* function is one of an extension that is not declared as deterministic. Returns true if
 * r->at.stmt may call one. It overwrites the error of the connection. */
bool db_extensions_volatile_in(const struct db_run *r);
bool db_extensions_is_volatile(struct env *e, const char *function);
bool db_extensions_have_volatile(struct env *e);
/* Execute internal SQL. Returns 0, or as db_machine_code. */
int db_exec(sqlite3 *conn, const char *sql, struct err_text *why);
/* Returns the name of a token without its quotes; free it with sqlite3_free. NULL: the token is no
 * name, or memory is short. */
char *db_name_of(struct sql_token token);
/* Returns the module of CREATE VIRTUAL TABLE without its quotes, and sets *t to the tokens after it.
 * For other SQL, or NULL, the token is empty, and *t is at the start of the text. */
struct sql_token db_module_take(struct sql_tokens *t, const char *create);
/* Translates the failure of internal SQL. Returns the system error that the VFS or the allocator
 * has recorded; otherwise ERR_NOMEM, ERR_CANCELED or ERR_SQL, which fail only the request. */
int db_machine_code(int sqlite_rc);
enum db_check_kind { DB_CHECK_ALL, DB_CHECK_WITHOUT_ORDER /* of indexes and primary keys */ };
/* Run SQLite's integrity check; damage gives ERR_CORRUPT. */
int db_check(sqlite3 *conn, enum db_check_kind kind, struct err_text *why);

/* Returns the effective settings of the published view; none for a file that is no open database. */
struct wire_settings db_settings_published(const struct db_files *files);
/* Returns the digits of a real number as text that this SQLite uses after db_digits_set(wanted). */
uint8_t db_digits_possible(uint8_t wanted);
void db_digits_set(sqlite3 *conn, uint8_t digits); /* 0: no change */

/* ---- comparing indexes with their tables (db_index.c) ---------------------------------------- */

/* In place of a db_build_id: indexes or stored columns of a loaded file differ. */
enum { DB_BUILD_UNVERIFIED = UINT16_MAX };

enum db_indexes { DB_INDEXES_ALL, DB_INDEXES_COLLATED /* whose order is not binary */ };
/* Precedes a statement that rebuilds indexes as a side effect. table: only its indexes; may be NULL.
 * Each error sets why, which begins with `statement`.
 *   returns  0; machine_rc, which a failure of the VFS or of an allocation sets. Without machine_rc:
 *            ERR_SQL: an index would change, or an internal statement has failed; ERR_CANCELED: such a
 *            statement was interrupted */
int db_index_guard(sqlite3 *conn, enum db_indexes which, const char *table, const char *statement,
                   struct err_text *why) MUST_USE;
/* Precedes any statement. Returns 0; ERR_SQL with why: it creates an index that would depend on a stored
 * generated column for which this SQLite computes other values; a system error. */
int db_index_creation_guard(sqlite3 *conn, struct slice sql, struct err_text *why) MUST_USE;

/* ---- authorizer (db_authorizer.c) ------------------------------------------------------------ */

enum db_authorizer_mode {
    DB_AUTHORIZER_WRITER,
    DB_AUTHORIZER_READER, /* no changes */
    DB_AUTHORIZER_OFF,    /* internal SQL */
};
struct db_open_transaction { /* see db_open_transaction.c; all false without a transaction */
    bool has_half_statement;
    bool suspends_foreign_keys; /* they are on again after it */
    /* A PRAGMA has switched them on since. Its DROP TABLE still ignores them, as in SQLite: Drizzle's
     * migrations rely on that. */
    bool began_without_foreign_keys;
};
struct db_authorizer {
    sqlite3 *conn;
    enum db_authorizer_mode mode;
    struct wire_settings database; /* effective; the owner sets them */
    bool own_settings;             /* READER: PRAGMAs of struct db_session take effect */
    bool transaction;              /* as in struct wire_session */
    bool vacuum;                   /* the statement being prepared or run is VACUUM */
    bool ends_session;             /* no statement could use a setting of the one being prepared */
    struct db_open_transaction open;
    struct db_drop *drop; /* collects what the statement being prepared drops; may be NULL */
    /* The mode that PRAGMA auto_vacuum set for the next VACUUM, plus one; 0: not set. SQLite stores
     * it in the connection and does not report it. */
    uint8_t auto_vacuum;
    /* What the statements have done since the owner cleared these fields. */
    bool temporary;      /* created a temporary object */
    bool settings;       /* set a PRAGMA of struct db_session */
    bool analysis_limit; /* set that PRAGMA */
    /* Properties of the statement being prepared, including triggers and foreign key actions: */
    bool statistics;      /* it changes sqlite_stat1 */
    bool triggers;        /* it uses triggers or views */
    bool changes;         /* it calls changes() */
    bool counts_directly; /* its own text calls changes() or total_changes() */
    bool rowid;           /* it calls last_insert_rowid() */
    bool collects_names;  /* it has double quotes */
    /* It is PRAGMA foreign_keys with this value, which SQLite does not apply; 0: it is not. */
    uint8_t foreign_keys;
    struct sql_names names;
};
void db_authorizer_install(sqlite3 *conn, struct db_authorizer *g);
/* Like db_exec, on the connection of this authorizer, which does not check the statements. */
int db_exec_internal(struct db_authorizer *g, const char *sql, struct err_text *why);
/* Like db_exec_internal, for one statement; gets the first column of its first row, if any. */
int db_query_integer(struct db_authorizer *g, const char *sql, int *out);
/* db_fulltext.c: returns ERR_SQL if the schema ("main" or "temp") has full-text tables that could
 * depend on each other; else 0, or as db_machine_code. why: may be NULL. */
int db_fulltext_check(sqlite3 *conn, const char *schema, struct err_text *why) MUST_USE;
/* db_conn.c. SQLite reads the statistics with the schema, so they must be plain tables. Appends their
 * root pages as u32 to roots, unless it is NULL. Returns 0; ERR_SQL: refused; a system error. */
int db_statistics_check(sqlite3 *conn, struct buf *roots, struct err_text *why) MUST_USE;

/* db_pragma.c: SQLITE_OK: SQLite executes it. SQLITE_IGNORE: no effect, no rows. SQLITE_DENY: an
 * error, *refusal is its text (static). value: NULL: none. */
int db_pragma(struct db_authorizer *g, const char *name, const char *value, const char **refusal);
/* Executes the PRAGMA that has set g->foreign_keys. Returns a SQLite code; an error sets why. */
int db_pragma_foreign_keys_apply(struct db_authorizer *g, struct err_text *why);
/* Returns true if the result of this PRAGMA follows from the content of the database. */
bool db_pragma_shows_content(const struct sql_pragma *p);
/* Returns true if the text contains the lower-case word in any case, also within other tokens. */
bool db_text_contains(struct slice text, const char *word);
/* Returns true if this PRAGMA has the same result on a read connection as on the writer. */
bool db_pragma_reads(const struct sql_pragma *p, bool own_settings);

/* ---- clients that are limited to some tables (db_privileges.c) ----------------------------------- */

struct db_privileges {
    struct slice list; /* rq/wire/privileges.h; borrowed */
    uint64_t id;       /* a hash of the list; 0: the client has no such limit */
    struct env *env;
    bool has_session; /* as wire_session.own */
    /* Of the statement that was prepared last. SQLite does not tell the authorizer about these. */
    bool replaces, skips_violations, returns_rows;
};
struct db_privileges db_privileges_of(struct env *e, struct slice list, bool has_session);
/* Precedes the first statement of sql. Returns NULL, or why its kind is not allowed; static. */
const char *db_privileges_statement_begin(struct db_privileges *g, struct slice sql);
/* For an authorizer. Returns false, and sets db_exec_context.refused, if db_exec_context.privileges do not
 * allow the action. */
bool db_privileges_allow(int action, const char *a, const char *b, const char *trigger);
/* After such a refusal: adds to its text if a privilege names no table of the database. */
void db_privileges_explain(const struct db_privileges *g, struct db_authorizer *authorizer);
/* db_denial.c. Both return false after they have set the refusal of the running statement.
 * needed: bits of enum wire_action. */
bool db_denial_set(const char *format, ...) PRINTF_LIKE(1, 2);
bool db_denial_unless_granted(const struct db_privileges *g, const char *table, unsigned needed);

/* ---- the transaction of a client (db_open_transaction.c) ------------------------------------- */

#define DB_HALF_STATEMENT_TEXT                                                                     \
    "an earlier statement of the transaction has failed, and may have been half done"
void db_open_transaction_install(struct db_authorizer *g);
/* Call it whenever the transaction of the connection may have ended. */
void db_open_transaction_update(struct db_authorizer *g);
/* Returns NULL, or why the first statement of sql cannot be executed; static. */
const char *db_open_transaction_refusal(const struct db_authorizer *g, struct slice sql);
void db_open_transaction_foreign_keys_set(struct db_authorizer *g, bool on);

/* ---- DROP TABLE (db_drop.c) ------------------------------------------------------------------ */

struct db_drop {
    char *table; /* of sqlite3_mprintf; NULL: the statement drops no ordinary table */
    bool is_temporary;
    struct buf changed; /* the names of other tables that it may change, each with its NUL */
};
void db_drop_note(struct db_drop *drop, int action, const char *table, const char *schema);
/* Precedes a statement that begins with DROP. prefix: db_config.rebuild_prefix.
 *   returns  SQLITE_OK    the caller executes it
 *            SQLITE_DONE  it was executed, and has kept all child rows
 *            otherwise    nothing was changed; the error is in why, or else in the connection */
int db_drop_guard(struct db_authorizer *g, const char *prefix, struct slice statement,
                  struct err_text *why);

/* ---- state of a connection (db_session.c) --------------------------------------------------- */

enum { DB_SETTING_FOREIGN_KEYS = WIRE_SETTING_FOREIGN_KEYS, DB_SETTING_IGNORE_CHECKS = 1 << 2 };
struct db_stmt;
struct db_session {
    struct db_authorizer *authorizer;
    uint32_t settings; /* those of the connection now */
    int64_t changes;   /* negative: unknown */
    enum {
        DB_TOTAL_KNOWN,
        DB_TOTAL_UNSET, /* it begins with the first write of the request */
        DB_TOTAL_LOST,  /* the session continues earlier writes, whose total it was not given */
    } total;
    uint64_t total_shift; /* from the total of SQLite to that of the client */
    bool triggers;        /* the running statement has triggers */
    /* Only they count rows. They must work for all clients, so unknown counts begin at 0 for them. */
    bool only_triggers_count;
};
/* Call it for a new connection, after db_authorizer_install. All return 0 or a system error. */
int db_session_open(struct db_session *s, struct db_authorizer *g);
/* Returns the settings of a client without its own. */
static inline uint32_t db_session_initial(struct wire_settings effective)
{
    return effective.foreign_keys == WIRE_SWITCH_ON ? DB_SETTING_FOREIGN_KEYS : 0;
}
/* Give the connection the settings and counters of a client. */
int db_session_enter(struct db_session *s, const struct wire_session *client);
/* Precedes a statement that calls last_insert_rowid() or changes(), so that it gets the client's values.
 * That can take as long as to update changes() rows. Returns SQLite's result code. */
int db_session_counters_restore(struct db_session *s, const struct db_stmt *stmt);
/* Returns the client's last_insert_rowid(); 0 if it has none. */
int64_t db_session_rowid(sqlite3 *conn);
/* Store its counters in *client, and its settings if a PRAGMA may have changed them. */
int db_session_leave(struct db_session *s, struct wire_session *client);
/* Set the PRAGMAs of a connection that differ between `from` and `to`; 0 is SQLite's default. */
int db_settings_apply(sqlite3 *conn, uint32_t from, uint32_t to);

/* ---- statements (db_stmt.c) ------------------------------------------------------------------ */

/* Up to this length, a text with several statements is prepared and looked up as a whole. */
enum { DB_SHORT_TEXT_BYTES = 1024 };

struct db_stmt {
    struct list link; /* LRU: newest last */
    struct db_stmt *bucket_next;
    uint64_t hash;
    uint64_t
        privileges_id; /* it has passed the authorizer only for clients with these privileges */
    sqlite3_stmt *stmt;
    bool read_only, is_explain, is_dml, is_insert, is_pragma;
    bool plain; /* only reads or changes rows: no effect on schema, settings or other statements */
    bool statistics; /* changes rows of sqlite_stat1 */
    bool defines;    /* may create or rename a view or a virtual table */
    bool triggers, calls_changes, counts_directly, calls_rowid;
    uint64_t written_table;     /* a hash of its name, cached by db_stmt_writes_to; 0: not yet */
    bool calls_volatile;        /* cached result of db_extensions_volatile_in */
    unsigned examined_prepares; /* how often SQLite had prepared it then; 0: there is no result */
    int param_count, column_count;
    struct {
        uint64_t id;
        char *text; /* owned; NULL: db_stmt_normalize has not set it */
        size_t len;
    } normalized;
    bool cached;
    size_t bytes; /* cached: its memory when it was prepared */
    size_t sql_len;
    char sql[];
};
struct db_stmts {
    struct list lru;
    struct db_stmt **buckets;
    uint32_t bucket_count, count, max;
    size_t bytes;           /* of all statements */
    unsigned prepare_flags; /* further SQLITE_PREPARE_* for all statements; set by the owner */
    uint64_t prepared, hits;
};
int db_stmts_init(struct db_stmts *c, uint32_t max);
void db_stmts_fini(struct db_stmts *c);
void db_stmts_clear(struct db_stmts *c); /* after a schema change: the statements are stale */
/* Sets the parameters of a statement that was reset to NULL. After sqlite3_clear_bindings, SQLite 3.54
 * would compile a query such as "… WHERE column = ? ORDER BY id" again at each execution. */
void db_bindings_clear(sqlite3_stmt *stmt);
uint64_t db_stmts_hash(struct slice sql);
/* Returns the cached `plain` statement for the complete text, or NULL. */
struct db_stmt *db_stmts_find(const struct db_stmts *c, struct slice sql, uint64_t privileges_id);
void db_stmts_used(struct db_stmts *c, struct db_stmt *s); /* marks s as most recently used */
/* Prepare the first statement of sql. *tail is the remaining text. *out is NULL for comments and
 * blanks. The statement is cached if it is the complete text, of SQL_CLASS_ORDINARY, and `plain`,
 * for the privileges of db_exec_context.
 * Returns a SQLite code. */
int db_stmts_prepare(struct db_stmts *c, sqlite3 *conn, struct slice sql, struct db_stmt **out,
                     struct slice *tail);
/* For an INSERT, UPDATE or DELETE, without its triggers: returns true for its table. */
bool db_stmt_writes_to(struct db_stmt *s, const char *table);
/* Prepares EXPLAIN for a statement that is neither EXPLAIN nor PRAGMA. Returns a SQLite code. */
int db_stmt_explain(const struct db_stmt *s, sqlite3_stmt **program);
void db_stmt_release(struct db_stmt *s); /* reset and unbind; finalised unless cached */

/* ---- parameters (db_bind.c) ------------------------------------------------------------------ */

struct db_params {         /* of one text */
    struct wire_param *at; /* the owner frees it with mem_free */
    uint32_t count, cap;
    uint32_t positional_end;         /* at[positional_end - 1] is the last one without a name */
    const struct wire_param **named; /* sorted by name */
    uint32_t named_count;
    const struct wire_param *invalid; /* its name is repeated or malformed; NULL: none is */
};
/* Returns 0, ERR_NOMEM, ERR_PROTOCOL. */
int db_params_read(struct db_params *p, struct wire_cmd *c, uint32_t count);
/* These three return 0, or an error with why. The first fails, before anything is executed, for positional
 * values that a text evidently cannot use. The second fails if a text with `used` slots leaves one unused. */
int db_params_check(const struct db_params *p, struct slice sql, struct err_text *why);
int db_params_check_used(const struct db_params *p, uint32_t used, struct err_text *why);
struct db_run_at;
int db_bind(const struct db_run_at *at, const struct db_params *p, struct err_text *why);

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

/* ---- the SQL of libSQL ----------------------------------------------------------------------- */

#define DB_PURE_FUNCTION (SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS)
/* These return a SQLite code. */
int db_regexp_install(sqlite3 *conn);
int db_vector_functions_install(sqlite3 *conn);
int db_vector_search_install(sqlite3 *conn);
/* Returns true if the first statement creates an index with libsql_vector_idx. */
bool db_vector_index_is(struct slice sql);
/* Returns the SQL that replaces a statement for which db_vector_index_is holds; free it with
 * sqlite3_free. NULL: why has the error, or memory is short. */
char *db_vector_index_translate(sqlite3 *conn, struct slice statement, struct err_text *why);
/* Returns an error text of SQLite; if such an index has raised it, without SQLite's own words. */
struct slice db_vector_index_error(const char *text);
/* Returns true if the first statement is ALTER TABLE … ALTER COLUMN … TO. */
bool db_alter_column_is(struct slice sql);
/* Executes such a statement on the writer. Returns a SQLite code; after an error, why has the text
 * and nothing was changed. */
int db_alter_column(struct db_authorizer *g, struct slice statement, struct err_text *why);

/* ---- one SQL text (db_run.c) ----------------------------------------------------------------- */

/* v->bytes: borrowed from the value. */
static inline void db_value_read(sqlite3_value *value, struct db_value *v)
{
    *v = (struct db_value){.type = DB_NULL};
    switch (sqlite3_value_type(value)) {
    case SQLITE_INTEGER:
        v->type = DB_INTEGER;
        v->integer = sqlite3_value_int64(value);
        return;
    case SQLITE_FLOAT:
        v->type = DB_REAL;
        v->real = sqlite3_value_double(value);
        return;
    case SQLITE_TEXT:
        v->type = DB_TEXT;
        v->bytes.data = sqlite3_value_text(value);
        v->bytes.len = (size_t)sqlite3_value_bytes(value);
        return;
    case SQLITE_BLOB:
        v->type = DB_BLOB;
        v->bytes.data = sqlite3_value_blob(value);
        v->bytes.len = (size_t)sqlite3_value_bytes(value);
        return;
    default:
        return;
    }
}

/* Returns true if type and content are the same. Unlike in SQL, 0.0 and -0.0 differ. */
static inline bool db_values_equal(sqlite3_value *a, sqlite3_value *b)
{
    struct db_value x, y;

    db_value_read(a, &x);
    db_value_read(b, &y);
    return x.type == y.type && x.integer == y.integer && x.real == y.real &&
           !signbit(x.real) == !signbit(y.real) && slice_equal(x.bytes, y.bytes);
}

enum db_run_mode { DB_RUN_EXECUTE, DB_RUN_REQUEST, DB_RUN_QUERY };
struct db_run_at { /* position in the text */
    struct slice text, rest;
    uint32_t from;        /* parameters used by the statements before */
    bool ran;             /* there was a statement */
    struct db_stmt *stmt; /* the running statement; NULL: between two statements */
    bool rows;            /* the statement returns rows */
    bool report;          /* a sink receives the rows */
    bool reported;        /* the sink has received the columns */
    bool last, sink_stopped;
    bool paused;
    bool was_in_transaction;
    int rc;               /* SQLite code of its last step */
    int64_t total_before; /* total_changes() when the statement began */
    int64_t rowid_before; /* the same for last_insert_rowid() */
    bool changed_rows;    /* an INSERT, UPDATE or DELETE of the text has changed some */
    uint64_t began_ns;
    struct slice sql; /* of the statement */
    uint64_t rows_returned;
};
struct db_dump_keys;
struct db_run {
    sqlite3 *conn;
    struct db_stmts *stmts;
    struct db_authorizer *authorizer;
    struct db_privileges privileges; /* of the client; zeros: it is not limited */
    struct env *env;
    enum db_run_mode mode;
    bool qualify;
    bool tables;                    /* the sink needs the table names of the columns */
    struct db_sink *sink;           /* NULL: results are discarded */
    struct db_calls *calls;         /* NULL: the statements are not measured */
    const struct db_config *config; /* for its query log; NULL: nothing is logged */
    uint64_t deadline_ns;
    const char *timeout_text;
    const char *rebuild_prefix;   /* see db_config */
    struct db_session *session;   /* NULL: SQLite's own counters are used */
    struct db_capture *capture;   /* NULL: a read, or changes are not captured */
    struct db_commands *commands; /* NULL: the statements are not recorded */
    bool *schema_touched;         /* set after a statement that is not plain; may be NULL */
    bool *plans_changed;         /* set after a change of anything but rows of users; may be NULL */
    struct db_results *recorded; /* made unrepeatable by a volatile function; may be NULL */
    bool in_transaction;         /* stop if the enclosing transaction ends */
    bool stopped;             /* the run has stopped because of in_transaction or as_autocommit */
    bool as_autocommit;       /* also stop if a failed statement may not have been undone */
    bool dump;                /* statements that only dumps contain are accepted */
    struct err_text *failure; /* receives the first error, if it is empty; may be NULL */
    struct db_dump_keys *dump_keys; /* NULL: no foreign key is postponed */
    bool marks_edits;               /* see db_edited_statistics.h */
    bool names_line; /* the error of a text with several lines begins with "line N: " */
    /* From here on, the SQL of a request without a session only sets PRAGMAs. May be NULL. */
    const uint8_t *last_settings;
    struct db_params params;
    bool (*pause)(void *ctx); /* reads only: see struct db_query */
    void *pause_ctx;
    /* Returns true if the SQL is canceled or late, and records that for the owner; NULL: never. */
    bool (*must_stop)(void *ctx);
    int (*on_progress)(void *ctx); /* with must_stop: the progress handler of conn */
    void *must_stop_ctx;           /* for both */
    struct db_run_at at;
};
/* Run all statements of the text. *ok: all succeeded; otherwise the sink has the error. Returns 0,
 * a system error, or DB_MORE: r->pause returned true; continue with db_run_resume. */
int db_run_text(struct db_run *r, struct slice sql, bool *ok);
/* Gives the sink an error instead of executing a text. */
void db_run_refuse(const struct db_run *r, const char *text);
/* Returns NULL, or why the text cannot be part of a transaction that this module has begun. */
const char *db_run_refusal_in_transaction(struct slice sql);
/* Prepares the first statement of sql and gives the sink its description, or the error. */
int db_run_describe(struct db_run *r, struct slice sql, bool *ok);
/* Makes *name "table.name", in the arena. Returns false if memory is short; then it is
 * unchanged. */
bool db_column_qualify(struct slice table, struct slice *name, struct arena *a);
/* Gives the sink SQLite's result code and counters. sink: may be NULL. counts: sqlite3_changes64 is
 * that of this statement; else 0 is reported. */
void db_run_report_outcome(struct db_sink *sink, sqlite3 *conn, int sqlite_rc, bool counts);
/* paused_ns: duration of the pause. */
int db_run_resume(struct db_run *r, uint64_t paused_ns, bool *ok);
void db_run_end(struct db_run *r);        /* abandons a paused run */
bool db_run_late(const struct db_run *r); /* the deadline has passed, or env_halted */

/* ---- statistics by statement (db_calls.c) ---------------------------------------------------- */

void db_names_begin(struct db_authorizer *g, struct slice sql); /* before sql is prepared */
/* For an authorizer, if g->collects_names. */
void db_names_note(struct db_authorizer *g, int action, const char *table, const char *column);
/* Sets s->normalized, unless memory is short. sql: the client's text, which was just prepared. */
void db_stmt_normalize(struct db_stmt *s, struct db_stmts *cache, struct db_authorizer *g,
                       struct slice sql);
/* With r->calls: before a statement is prepared, and before it is released. Without r->at.stmt, it
 * could not be prepared. */
void db_call_begin(struct db_run *r);
void db_call_end(const struct db_run *r, bool ok);
/* After a replay, whose last text c has: keeps no call, but notes a conflict. c may be NULL. */
void db_calls_replay_end(struct db_calls *c, bool conflicts);

/* ---- results of a step of a transaction (db_results.c) -------------------------------------- */

struct db_results {
    struct db_sink sink;         /* must be the first field */
    struct db_sink *client;      /* also receives the results; NULL in a replay */
    struct buf *out;             /* the new receipt; NULL in a replay */
    struct wire_receipt receipt; /* in a replay, with the digests that are not compared yet */
    const struct wire_seed *seed;
    uint32_t text_count;
    /* The current text. */
    const struct db_run *run;
    SHA256_CTX hash;
    bool shows_content; /* its rows do not depend on the node */
};
/* These two return the sink for one step, and borrow their arguments while it is used. The first
 * begins a receipt, which the caller ends with wire_receipt_end. The second is for a replay. */
struct db_sink *db_results_record(struct db_results *r, struct db_recording *recording,
                                  struct wire_receipt how, struct db_sink *client);
struct db_sink *db_results_compare(struct db_results *r, const struct wire_seed *seed,
                                   const struct wire_receipt *receipt);
/* Call it before each text. Sets the clock and the random numbers of the thread. */
void db_results_text_begin(struct db_results *r, const struct db_run *run);
bool db_results_text_end(struct db_results *r); /* returns false if a replay has another result */
void db_results_add_rowid(struct db_results *r, int64_t rowid); /* to the digest of the text */
void db_results_unrepeatable(struct db_results *r);             /* the step gets no receipt */

/* ---- captured rows (db_capture.c) ----------------------------------------------------------- */

struct db_capture *db_capture_create(struct db *d); /* NULL: out of memory */
void db_capture_destroy(struct db_capture *c);
void db_capture_install(struct db_capture *c);   /* on a new connection of the writer */
void db_capture_uninstall(struct db_capture *c); /* before that is closed */
/* Returns the events since the last entry, each followed by a comma; borrowed until the next call
 * of this file. *failed: memory was short, so some are missing. */
struct slice db_capture_events(const struct db_capture *c, bool *failed);
/* Keeps only the first len bytes of the events, as committed. The writer has no transaction. */
void db_capture_truncate(struct db_capture *c, size_t len);
/* While it is suspended, changes of rows are ignored. */
void db_capture_suspend(struct db_capture *c, bool is_suspended);
/* Call it before the first statement of sql is prepared, which executes some changes of the schema. */
void db_capture_prepare(struct db_capture *c, struct slice sql, bool of_dump);
/* Call them before and after a statement of a client is stepped. */
void db_capture_statement_begin(struct db_capture *c);
void db_capture_statement_end(struct db_capture *c, const struct db_stmt *s, bool ok);
/* Call it after a successful statement that may have changed transactions or savepoints. */
void db_capture_control(struct db_capture *c, sqlite3_stmt *s);
void db_capture_committed(
    struct db_capture *c); /* the same after internal SQL in autocommit mode */
/* Tells whether the virtual table T with this CREATE statement stores data in the table T_suffix.
 */
enum db_shadow { DB_SHADOW_NO, DB_SHADOW_YES, DB_SHADOW_UNKNOWN /* module of an extension */ };
enum db_shadow db_shadow_of(const char *create, const char *suffix);

#endif
