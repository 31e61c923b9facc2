/* db_run.c — executes one SQL text. All statements run in order, and the result is that of the last
 * statement that is not empty. After the first failure the rest of the text is skipped, and the
 * result is the error.
 *
 * If a failure of the machine was recorded while a statement ran, it is returned even if SQLite
 * reports success, because the result can depend on it.
 *
 * A read can pause after any row of the last statement. r->at contains the state that is necessary
 * to continue.
 *
 *   mode       no rows are returned          rows are returned
 *   EXECUTE    SELECT (stepped once), DML    DML with RETURNING
 *   REQUEST    DML, other changes            all reads, EXPLAIN, RETURNING
 *   QUERY      (a change is an error)        all statements */
#include "db_dump_keys.h"
#include "db_edited_statistics.h"
#include "db_int.h"
#include <rq/sql/message.h>
#include <rq/sql/variables.h>
#include <rq/util/lines.h>

enum { RUN_COLUMNS_SMALL = 32 };
enum { EXPLAIN_OPCODE = 1, EXPLAIN_P4 = 5 }; /* columns; https://sqlite.org/opcode.html */

static uint64_t clock_of(const struct db_run *r)
{
    return r->sink && !r->sink->untimed ? env_now_ns(r->env) : 0;
}

/* Until privileges_leave, SQLite prepares and executes only the SQL of the client. */
static void privileges_enter(const struct db_run *r)
{
    db_exec_context()->privileges = r->privileges.id ? &r->privileges : NULL;
}

static void privileges_leave(void)
{
    db_exec_context()->privileges = NULL;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static void read_value(sqlite3_stmt *s, int i, struct db_value *v)
{
    /* One lookup instead of three. Allowed because the connection has no mutex
     * (sqlite.org/c3ref/value.html). */
    db_value_read(sqlite3_column_value(s, i), v);
}

bool db_column_qualify(struct slice table, struct slice *name, struct arena *a)
{
    char *both = arena_alloc(a, table.len + 1 + name->len);

    if (!both)
        return false;
    memcpy(both, table.data, table.len);
    both[table.len] = '.';
    if (name->len)
        memcpy(both + table.len + 1, name->data, name->len);
    *name = slice_of(both, table.len + 1 + name->len);
    return true;
}

/* Returns "table.column" for a column of a table if the client requested it. */
static struct slice column_name(const struct db_run *r, sqlite3_stmt *s, int i, struct arena *a)
{
    const char *table = r->qualify ? sqlite3_column_table_name(s, i) : NULL;
    struct slice name = slice_str(text_or(sqlite3_column_name(s, i), ""));

    if (table && !db_column_qualify(slice_str(table), &name, a))
        (void)db_context_failed(ERR_NOMEM);
    return name;
}

/* description: NULL, or the description that the columns belong to. */
NOINLINE static int report_columns(const struct db_run *r, sqlite3_stmt *s, int count,
                                   struct db_description *description)
{
    struct slice small[3 * RUN_COLUMNS_SMALL];
    struct slice *names = small;
    struct arena a;

    ASSERT(r->sink);
    ASSERT(count >= 0);
    ASSERT(description || !r->at.reported);
    if (count > RUN_COLUMNS_SMALL)
        names = mem_alloc(mem_array_bytes((size_t)count * 3, sizeof(*names)));
    if (!names)
        return db_context_failed(ERR_NOMEM);
    struct slice *types = names + count, *tables = r->tables ? types + count : NULL;
    arena_init(&a, 16 * 1024 * 1024);
    for (int i = 0; i < count; i++) {
        const char *type = sqlite3_column_decltype(s, i);
        names[i] = column_name(r, s, i, &a);
        types[i] = type ? slice_str(type) : slice_of(NULL, 0);
        const char *table = tables ? sqlite3_column_table_name(s, i) : NULL;
        if (tables)
            tables[i] = table ? slice_str(table) : slice_of(NULL, 0);
    }
    struct db_columns c = {
        .count = (uint32_t)count, .names = names, .decltypes = types, .tables = tables};
    if (description) {
        description->columns = c;
        r->sink->ops->describe(r->sink, description);
    } else {
        r->sink->ops->columns(r->sink, &c);
    }
    arena_fini(&a);
    if (names != small)
        mem_free(names);
    return 0;
}

/* Returns true if EXPLAIN prints an address in this process as operand P4 of that opcode. A client
 * must not learn it. */
static bool shows_address(struct slice opcode)
{
    return text_is_one_of(opcode, "VBegin VCheck VOpen VRename VUpdate");
}

static inline int report_row(const struct db_run *r, sqlite3_stmt *s, int count)
{
    struct db_value small[RUN_COLUMNS_SMALL];
    struct db_value *values = small;

    if (count > RUN_COLUMNS_SMALL)
        values = mem_alloc(mem_array_bytes((size_t)count, sizeof(*values)));
    if (!values)
        return db_context_failed(ERR_NOMEM);
    ASSERT(count > 0); /* a statement without columns returns no rows */
    for (int i = 0; i < count; i++)
        read_value(s, i, &values[i]);
    if (r->at.stmt->is_explain && count > EXPLAIN_P4 && shows_address(values[EXPLAIN_OPCODE].bytes))
        values[EXPLAIN_P4] = (struct db_value){.type = DB_NULL};
    ASSERT(r->at.reported); /* the columns are sent before the rows */
    int rc = r->sink->ops->row(r->sink, values, (uint32_t)count);
    if (values != small)
        mem_free(values);
    return rc;
}

/* ---- executing a statement ------------------------------------------------------------------- */

/* In defensive mode SQLite cannot read a schema with a trigger on a shadow table, which a load or a
 * program may have stored. It reads the schema again after a rollback, for example. Returns true if
 * it has now read it without that mode. */
static bool schema_read_again(struct db_authorizer *g)
{
    int defensive = 0;

    (void)sqlite3_db_config(g->conn, SQLITE_DBCONFIG_DEFENSIVE, -1, &defensive);
    if (!defensive)
        return false;
    (void)sqlite3_db_config(g->conn, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
    int rc = db_exec_internal(g, "SELECT 1 FROM sqlite_schema LIMIT 1", NULL);
    (void)sqlite3_db_config(g->conn, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    return rc == 0;
}

/* sqlite3_step prepares a statement again if the schema is outdated or was reset. SQLite reports this
 * error only then, before it has executed anything. */
NOINLINE static int step_after_reset(const struct db_run *r)
{
    if (sql_message_of(slice_str(sqlite3_errmsg(r->conn))) != SQL_MESSAGE_SHADOW_TRIGGER ||
        r->at.reported || !schema_read_again(r->authorizer))
        return SQLITE_CORRUPT;
    return db_progress_step(r);
}

static int step_once(const struct db_run *r)
{
    int rc = db_progress_step(r);

    return rc == SQLITE_CORRUPT ? step_after_reset(r) : rc;
}

/* Steps the statement to its end or to a pause, and sends the rows to the sink. If the sink is
 * full, a write continues without it. */
FLATTEN static void step_rows(struct db_run *r)
{
    struct db_run_at *at = &r->at;
    sqlite3_stmt *s = at->stmt->stmt;

    ASSERT(!at->paused);
    ASSERT(!at->report || at->last);
    for (;;) {
        at->rc = step_once(r);
        if (at->rc != SQLITE_ROW)
            break;
        int count = sqlite3_column_count(s);
        if (at->report && !at->reported)
            at->sink_stopped = report_columns(r, s, count, NULL) != 0;
        at->reported = true;
        at->rows_returned += at->report;
        if (at->report && !at->sink_stopped)
            at->sink_stopped = report_row(r, s, count) != 0;
        if (at->sink_stopped && at->stmt->read_only)
            return;
        at->paused =
            at->report && r->pause && db_exec_context()->machine_rc == 0 && r->pause(r->pause_ctx);
        if (at->paused)
            return;
    }
    if (at->rc == SQLITE_DONE && at->report && !at->reported)
        (void)report_columns(r, s, sqlite3_column_count(s), NULL);
}

static bool gives_rows(const struct db_run *r, const struct db_stmt *s)
{
    if (r->mode == DB_RUN_QUERY)
        return true;
    if (s->is_dml && s->column_count > 0)
        return true; /* RETURNING */
    return r->mode == DB_RUN_REQUEST && (s->read_only || s->is_explain);
}

static void step(struct db_run *r)
{
    struct db_run_at *at = &r->at;

    ASSERT(!r->pause || r->mode == DB_RUN_QUERY);
    if (at->rows) {
        step_rows(r);
        return;
    }
    at->rc = step_once(r);
    /* A SELECT in EXECUTE mode: one step, its row is discarded. */
    if (at->rc == SQLITE_ROW && at->stmt->read_only)
        at->rc = SQLITE_DONE;
    while (at->rc == SQLITE_ROW)
        at->rc = db_progress_step(r);
}

/* ---- outcomes -------------------------------------------------------------------------------- */

static const char query_changes_text[] = "attempt to change database via query operation";

static const char *error_message(const struct db_run *r, int rc)
{
    const struct db_exec_context *now = db_exec_context();

    if (rc == SQLITE_INTERRUPT)
        return r->timeout_text;
    if ((rc & 0xFF) == SQLITE_AUTH && now->refused)
        return now->refused;
    if ((rc & 0xFF) == SQLITE_READONLY)
        return query_changes_text;
    if (rc == SQLITE_CONSTRAINT_COMMITHOOK)
        return "the transaction was rolled back, and nothing was changed: " DB_HALF_STATEMENT_TEXT;
    return sqlite3_errmsg(r->conn);
}

void db_run_report_outcome(struct db_sink *sink, sqlite3 *conn, int sqlite_rc, bool counts)
{
    if (!sink || !sink->ops->outcome)
        return;
    const struct db_outcome o = {.sqlite_rc = sqlite_rc,
                                 .error_offset =
                                     sqlite_rc == SQLITE_ERROR ? sqlite3_error_offset(conn) : -1,
                                 .changes = counts ? sqlite3_changes64(conn) : 0,
                                 .last_insert_rowid = db_session_rowid(conn)};
    sink->ops->outcome(sink, &o);
}

/* Returns the error with the line of its statement, or NULL. Free it with sqlite3_free. */
static char *error_with_line(const struct db_run_at *at, struct slice error)
{
    const uint8_t *start = sql_first_token(at->sql).text.data;

    if (!start || lines_count(slice_trim(at->text)) == 0)
        return NULL;
    const uint64_t line = 1 + lines_count(slice_of(at->text.data, (size_t)(start - at->text.data)));
    return sqlite3_mprintf("line %llu: %.*s", (unsigned long long)line, (int)error.len, error.data);
}

/* Ends a statement that failed for another reason than a failure of the machine. */
static bool fail(const struct db_run *r, bool as_query, int sqlite_rc, const char *text)
{
    ASSERT(sqlite_rc != SQLITE_OK);
    if (r->failure && r->failure->text[0] == '\0')
        (void)err_set(r->failure, 0, "%s", text);
    db_run_report_outcome(r->sink, r->conn, sqlite_rc, false);
    if (!r->sink)
        return false;
    const struct slice error = db_vector_index_error(text);
    char *located = r->names_line ? error_with_line(&r->at, error) : NULL;
    r->sink->ops->error(r->sink, as_query, sqlite_rc, located ? slice_str(located) : error);
    sqlite3_free(located);
    return false;
}

void db_run_refuse(const struct db_run *r, const char *text)
{
    ASSERT(!r->at.stmt);
    (void)fail(r, r->mode == DB_RUN_QUERY, SQLITE_ERROR, text);
}

const char *db_run_refusal_in_transaction(struct slice sql)
{
    for (struct slice statement; sql_split_next(&sql, &statement);)
        if (sql_controls_transaction(statement))
            return "BEGIN, COMMIT and ROLLBACK cannot be executed within this transaction";
    return NULL;
}

bool db_run_late(const struct db_run *r)
{
    return (r->deadline_ns && env_now_ns(r->env) >= r->deadline_ns) || env_halted(r->env);
}

static bool may_not_begin(const struct db_run *r)
{
    return db_run_late(r) ||
           (r->must_stop && db_progress_is_due(r->env) && r->must_stop(r->must_stop_ctx));
}

/* A statement that a read must not start. The authorizer has already checked PRAGMAs. */
static bool changes_in_query(const struct db_run *r, const struct db_stmt *s)
{
    return r->mode == DB_RUN_QUERY && !s->read_only && !s->is_explain && !s->is_pragma;
}

static bool as_query(const struct db_run *r, const struct db_stmt *s)
{
    return r->mode != DB_RUN_EXECUTE && s->read_only;
}

static void volatile_check(const struct db_run *r)
{
    if (r->recorded && db_extensions_volatile_in(r))
        db_results_unrepeatable(r->recorded);
}

/* Checks if r->at.stmt may be executed, and binds its parameters. Returns false if it failed. */
static bool statement_begin(struct db_run *r)
{
    struct db_run_at *at = &r->at;
    struct err_text why;

    ASSERT(!sqlite3_stmt_busy(at->stmt->stmt));
    ASSERT(sqlite3_db_handle(at->stmt->stmt) == r->conn);
    at->rows = gives_rows(r, at->stmt);
    at->report = at->rows && at->last && r->sink;
    at->reported = false;
    at->sink_stopped = false;
    if (r->session) {
        r->session->triggers = at->stmt->triggers;
        r->session->only_triggers_count = at->stmt->triggers && !at->stmt->counts_directly;
    }
    if (changes_in_query(r, at->stmt))
        return fail(r, true, SQLITE_READONLY, query_changes_text);
    /* A statement can be too short for a call of the progress handler. */
    if (may_not_begin(r))
        return fail(r, as_query(r, at->stmt), SQLITE_INTERRUPT, r->timeout_text);
    volatile_check(r);
    if (db_bind(at, &r->params, &why))
        return !db_exec_context()->machine_rc &&
               fail(r, as_query(r, at->stmt), SQLITE_RANGE, why.text);
    const bool uses_counters =
        at->stmt->calls_rowid || (at->stmt->triggers && at->stmt->calls_changes);
    const int rc =
        r->session && uses_counters ? db_session_counters_restore(r->session, at->stmt) : SQLITE_OK;
    if (rc != SQLITE_OK)
        return fail(r, false, rc, error_message(r, rc));
    at->total_before = sqlite3_total_changes64(r->conn);
    return true;
}

/* SQLite's own changes() may be that of another client, until a statement sets it. Its
 * last_insert_rowid() also shows the rows that a virtual table inserts for itself. */
static void counters_update(struct db_run *r)
{
    struct db_run_at *at = &r->at;
    const int64_t changes = sqlite3_changes64(r->conn);

    if (!at->stmt->is_insert || (at->rc == SQLITE_DONE && changes == 0))
        sqlite3_set_last_insert_rowid(r->conn, at->rowid_before);
    at->changed_rows |= at->stmt->is_dml && changes > 0;
    if (r->session && (at->stmt->is_dml || sqlite3_total_changes64(r->conn) != at->total_before)) {
        r->session->changes = changes;
        if (r->session->total == DB_TOTAL_UNSET)
            r->session->total = DB_TOTAL_KNOWN;
    }
}

/* A text that has changed no row does not repeat the id and the count of an earlier one. */
static void write_report(const struct db_run *r)
{
    const uint64_t elapsed_ns = clock_of(r) - r->at.began_ns;

    if (!r->at.changed_rows) {
        r->sink->ops->write(r->sink, 0, 0, elapsed_ns);
        return;
    }
    const int64_t changes = r->session ? r->session->changes : sqlite3_changes64(r->conn);
    r->sink->ops->write(r->sink, db_session_rowid(r->conn), changes, elapsed_ns);
}

/* Sends the outcome of a statement that was stepped to its end. Returns false if the statement or
 * the machine failed. */
static bool statement_end(struct db_run *r)
{
    const struct db_run_at *at = &r->at;

    if (at->rows && mem_was_refused()) /* a write must not commit without its rows */
        (void)db_context_failed(ERR_NOMEM);
    if (db_exec_context()->machine_rc)
        return false;
    counters_update(r);
    if (at->rc != SQLITE_DONE && at->rc != SQLITE_ROW)
        return fail(r, as_query(r, at->stmt), at->rc, error_message(r, at->rc));
    ASSERT(at->rc == SQLITE_DONE || at->sink_stopped);
    (void)sqlite3_reset(at->stmt->stmt);
    if (!at->last || !r->sink)
        return true;
    db_run_report_outcome(r->sink, r->conn, SQLITE_OK, at->stmt->is_dml);
    if (at->rows)
        r->sink->ops->end(r->sink, clock_of(r) - at->began_ns);
    else
        write_report(r);
    return true;
}

/* Returns true if the first statement has the keyword INTO. */
static bool has_into(struct slice sql)
{
    struct slice statement;

    return sql_split_next(&sql, &statement) && sql_has_word(statement, "INTO");
}

static bool is_changing_pragma(struct slice sql)
{
    struct sql_pragma p;

    return sql_pragma_parse(sql, &p) && !db_pragma_reads(&p, false);
}

/* Prepares a statement and records what the authorizer has seen. */
static int prepare_plain(const struct db_run *r, struct slice sql, struct db_stmt **out,
                         struct slice *tail)
{
    struct db_authorizer *g = r->authorizer;

    ASSERT(g->conn == r->conn);
    g->statistics = g->triggers = g->changes = g->counts_directly = g->rowid = false;
    g->foreign_keys = 0;
    db_names_begin(g, sql);
    privileges_enter(r);
    int rc = db_stmts_prepare(r->stmts, r->conn, sql, out, tail);
    if (rc == SQLITE_CORRUPT && schema_read_again(g))
        rc = db_stmts_prepare(r->stmts, r->conn, sql, out, tail);
    privileges_leave();
    if (rc == SQLITE_OK && *out) {
        (*out)->statistics = g->statistics;
        (*out)->triggers = g->triggers && (*out)->is_dml;
        (*out)->calls_changes = g->changes;
        (*out)->counts_directly = g->counts_directly;
        (*out)->calls_rowid = g->rowid;
    }
    return rc;
}

static int prepare_settings(const struct db_run *r, struct db_stmt **out)
{
    const struct wire_settings s = r->authorizer->database;
    struct slice ignored;
    char sql[160];

    (void)snprintf(sql, sizeof(sql),
                   "SELECT %d AS foreign_keys, %d AS real_digits, %d AS maintenance, "
                   "%d AS concurrent_transactions",
                   s.foreign_keys == WIRE_SWITCH_ON, s.real_digits, s.maintenance == WIRE_SWITCH_ON,
                   s.concurrent_transactions == WIRE_SWITCH_ON);
    return prepare_plain(r, slice_str(sql), out, &ignored);
}

/* Setting the journal mode has no effect, but clients read the resulting mode from the statement.
 */
static int prepare_pragma(const struct db_run *r, struct slice sql, struct db_stmt **out,
                          struct slice *tail, struct err_text *why)
{
    struct sql_pragma p;
    struct slice ignored;

    r->authorizer->ends_session = r->last_settings && sql.data >= r->last_settings;
    const int rc = prepare_plain(r, sql, out, tail);
    if (rc != SQLITE_OK || !*out || !sql_pragma_parse(sql, &p))
        return rc;
    if (r->authorizer->foreign_keys)
        return db_pragma_foreign_keys_apply(r->authorizer, why);
    if (slice_equal_str_nocase(p.name, WIRE_SETTINGS_PRAGMA)) {
        db_stmt_release(*out);
        return prepare_settings(r, out);
    }
    if (!p.has_value || !slice_equal_str_nocase(p.name, "journal_mode"))
        return rc;
    db_stmt_release(*out);
    return prepare_plain(r, slice_str("SELECT 'wal' AS journal_mode"), out, &ignored);
}

static bool is_begin_concurrent(struct slice sql)
{
    const struct sql_control c = sql_control_parse(sql);

    return c.kind == SQL_CONTROL_BEGIN && c.mode == SQL_TRANSACTION_CONCURRENT;
}

/* Like prepare_plain, but also accepts a vector index, and BEGIN CONCURRENT: within one request that
 * is a plain BEGIN. why: an error that is not SQLite's. */
static int prepare(const struct db_run *r, struct slice sql, struct db_stmt **out,
                   struct slice *tail, struct err_text *why)
{
    struct slice rest = sql, statement, ignored;

    if (sql_begins_with(sql, "PRAGMA"))
        return prepare_pragma(r, sql, out, tail, why);
    if (is_begin_concurrent(sql) && sql_split_next(&rest, &statement)) {
        *tail = rest;
        return prepare_plain(r, slice_str("BEGIN"), out, &ignored);
    }
    if (!db_vector_index_is(sql) || !sql_split_next(&rest, &statement))
        return prepare_plain(r, sql, out, tail);
    char *index = db_vector_index_translate(r->conn, statement, why);
    if (!index)
        return SQLITE_ERROR;
    *tail = rest;
    int rc = prepare_plain(r, slice_str(index), out, &ignored);
    sqlite3_free(index);
    return rc;
}

/* For a statement that was executed in another way: prepares one that is not plain and has no
 * effect. */
static int prepare_substitute(const struct db_run *r, struct db_stmt **out)
{
    struct slice ignored;

    if (r->plans_changed)
        *r->plans_changed = true;
    int rc = prepare_plain(r, slice_str("PRAGMA shrink_memory"), out, &ignored);
    if (rc == SQLITE_OK)
        (*out)->defines = true;
    return rc;
}

/* Like prepare, for the text of a dump. */
static int prepare_of_dump(const struct db_run *r, struct slice sql, struct db_stmt **out,
                           struct slice *tail, struct err_text *why)
{
    struct slice rest = sql, statement, ignored;
    enum db_dump_action action = db_dump_statement(r->authorizer, sql, why);

    *out = NULL;
    if (action == DB_DUMP_FAIL || db_exec_context()->machine_rc)
        return SQLITE_ERROR;
    int rc = action == DB_DUMP_RUN ? prepare(r, sql, out, tail, why) : SQLITE_ERROR;
    if (rc != SQLITE_ERROR || !sql_split_next(&rest, &statement))
        return rc;
    *tail = rest;
    if (action == DB_DUMP_DONE)
        return prepare_substitute(r, out);
    char *corrected = db_dump_statement_with_infinity(r->conn, statement);
    if (corrected)
        rc = prepare_plain(r, slice_str(corrected), out, &ignored);
    sqlite3_free(corrected);
    return rc;
}

/* Like take_statement, for ALTER COLUMN, which it also executes. Its rows are not counted or
 * captured, like those of SQLite's own ALTER TABLE. */
static bool alter_column(const struct db_run *r, struct slice *rest, struct db_stmt **out)
{
    const int64_t total = sqlite3_total_changes64(r->conn);
    struct slice statement;
    struct err_text why;

    ASSERT(!r->at.stmt); /* the cache may be cleared */
    (void)sql_split_next(rest, &statement);
    if (r->capture)
        db_capture_suspend(r->capture, true);
    int rc = db_alter_column(r->authorizer, statement, &why);
    if (r->capture)
        db_capture_suspend(r->capture, false);
    if (r->session)
        r->session->total_shift -= (uint64_t)(sqlite3_total_changes64(r->conn) - total);
    if (db_exec_context()->machine_rc)
        return false;
    if (rc)
        return fail(r, false, rc, rc == SQLITE_INTERRUPT ? r->timeout_text : why.text);
    rc = prepare_substitute(r, out);
    if (rc != SQLITE_OK)
        (void)db_context_failed(db_machine_code(rc));
    return rc == SQLITE_OK;
}

/* For a change that is only described: prepares another change, because all have the same description.
 * SQLite would execute a PRAGMA while it prepares it, and a read connection would refuse it. */
static bool any_change_prepare(const struct db_run *r, struct db_stmt **out)
{
    struct slice ignored;

    if (prepare_plain(r, slice_str("DROP TRIGGER IF EXISTS \"\""), out, &ignored) == SQLITE_OK)
        return true;
    return fail(r, true, SQLITE_ERROR, sqlite3_errmsg(r->conn));
}

/* Returns false if the VACUUM is refused, which the sink is told, or if the machine has failed. */
static bool vacuum_check(const struct db_run *r, struct slice sql)
{
    struct err_text why;

    /* SQLite calls the authorizer only after it has computed the file name, which can be a query
     * that never ends. */
    if (has_into(sql))
        return fail(r, false, SQLITE_AUTH, "VACUUM INTO is not supported: use /db/backup?vacuum");
    /* VACUUM copies the keys of an index, but sorts them again unless their order is binary. */
    if (db_index_guard(r->conn, DB_INDEXES_COLLATED, NULL, "VACUUM", &why) == 0)
        return true;
    if (db_exec_context()->machine_rc)
        return false;
    return fail(r, false, SQLITE_ERROR, why.text);
}

/* Prepares the first statement of *rest, or takes it from the cache, and moves *rest after it.
 * Returns false if this fails or the machine failed. *out is NULL if the text contains only
 * comments. executes: false if the statement is only described. */
static bool take_statement(struct db_run *r, struct slice *rest, struct db_stmt **out,
                           bool executes)
{
    struct slice tail = slice_of(rest->data + rest->len, 0);

    db_exec_context()->running.sql = *rest;
    r->authorizer->vacuum = false;
    const char *refusal =
        r->privileges.id ? db_privileges_statement_begin(&r->privileges, *rest) : NULL;
    if (refusal)
        return fail(r, r->mode == DB_RUN_QUERY, SQLITE_AUTH, refusal);
    /* A lookup reads all of *rest, so it must not be repeated for each statement of a script. */
    const bool is_script = r->dump || (r->at.ran && rest->len > DB_SHORT_TEXT_BYTES);
    *out = is_script ? NULL : db_stmts_find(r->stmts, *rest, r->privileges.id);
    if (*out) {
        db_stmts_used(r->stmts, *out);
        *rest = tail;
        return true;
    }
    if (may_not_begin(r)) /* preparing can be slow too */
        return fail(r, r->mode == DB_RUN_QUERY, SQLITE_INTERRUPT, r->timeout_text);
    /* Only a client that writes may reach the code that translates libSQL's statements. */
    const bool alters = db_alter_column_is(*rest), translated = alters || db_vector_index_is(*rest);
    if (!executes && (translated || sql_begins_with(*rest, "VACUUM") || is_changing_pragma(*rest)))
        return any_change_prepare(r, out);
    r->authorizer->vacuum = sql_begins_with(*rest, "VACUUM");
    if ((translated || r->authorizer->vacuum) && r->mode == DB_RUN_QUERY)
        return fail(r, true, SQLITE_READONLY, query_changes_text);
    if (r->capture && executes)
        db_capture_prepare(r->capture, *rest, r->dump);
    if (alters)
        return alter_column(r, rest, out);
    if (r->authorizer->vacuum && !vacuum_check(r, *rest))
        return false;
    struct err_text why;
    why.text[0] = '\0';
    if (executes && r->mode != DB_RUN_QUERY && db_index_creation_guard(r->conn, *rest, &why))
        return !db_exec_context()->machine_rc && fail(r, false, SQLITE_ERROR, why.text);
    const bool drops = executes && r->mode != DB_RUN_QUERY && sql_begins_with(*rest, "DROP");
    if (drops || translated) /* their internal SQL does not use prepare_plain */
        (void)schema_read_again(r->authorizer);
    struct slice after = *rest, statement;
    int rc = drops && sql_split_next(&after, &statement)
                 ? db_drop_guard(r->authorizer, r->rebuild_prefix, statement, &why)
                 : SQLITE_OK;
    if (rc == SQLITE_DONE) {
        tail = after;
        rc = prepare_substitute(r, out);
    } else if (rc == SQLITE_OK && r->dump) {
        rc = prepare_of_dump(r, *rest, out, &tail, &why);
    } else if (rc == SQLITE_OK) {
        rc = prepare(r, *rest, out, &tail, &why);
    }
    if (db_exec_context()->machine_rc == 0 && rc == SQLITE_OK) {
        *rest = tail;
        return true;
    }
    if (*out)
        db_stmt_release(*out);
    if (db_exec_context()->machine_rc)
        return false;
    if (rc == SQLITE_AUTH && db_exec_context()->refused == db_exec_context()->denial.text)
        db_privileges_explain(&r->privileges, r->authorizer);
    /* A PRAGMA may have been executed before the error was found. */
    if (r->schema_touched && sql_classify(*rest) > SQL_CLASS_TRANSACTION)
        *r->schema_touched = true;
    return fail(r, r->mode == DB_RUN_QUERY, rc, why.text[0] ? why.text : error_message(r, rc));
}

static bool statement_over(struct db_run *r, bool ok)
{
    struct db_run_at *at = &r->at;
    bool plain = at->stmt->plain;

    ASSERT(!at->paused);
    if (r->plans_changed && (at->stmt->statistics || (!plain && !at->stmt->read_only)))
        *r->plans_changed = true;
    if (r->calls)
        db_call_end(r, ok);
    at->from += (uint32_t)at->stmt->param_count;
    db_stmt_release(at->stmt);
    at->stmt = NULL;
    /* Records that cached statements may be invalid, after a rollback or a statement that did more
     * than read or change rows. */
    bool rolled_back = at->was_in_transaction && !ok && sqlite3_get_autocommit(r->conn);
    if (r->schema_touched && (!plain || (rolled_back && *r->schema_touched))) {
        *r->schema_touched = true;
        db_stmts_clear(r->stmts);
    }
    return ok;
}

/* Inside a transaction, SQLite undoes a failed statement only if it expected that the statement can
 * fail. It does not expect a value of the wrong type, for example, and keeps the earlier rows
 * (tests/upstream/sqlite_half_statement.sh). In autocommit mode it undoes them.
 *
 * A constraint without a description is that of a virtual table, which may have failed to store
 * what an earlier statement wrote. */
static bool failure_is_undone(const struct db_run *r)
{
    const struct db_run_at *at = &r->at;

    return at->stmt->read_only || r->authorizer->vacuum ||
           sql_classify(at->sql) == SQL_CLASS_TRANSACTION ||
           ((at->rc & 0xFF) == SQLITE_CONSTRAINT && at->rc != SQLITE_CONSTRAINT_DATATYPE &&
            sql_message_of(slice_str(sqlite3_errmsg(r->conn))) != SQL_MESSAGE_BARE_CONSTRAINT);
}

static void half_statement_follow(const struct db_run *r, bool ok)
{
    bool *has_half = &r->authorizer->open.has_half_statement;

    if (!ok && !sqlite3_get_autocommit(r->conn) && !failure_is_undone(r))
        *has_half = true;
    /* Each savepoint is from before the failure, because none can be created after it. */
    else if (ok && *has_half && sql_control_parse(r->at.sql).kind == SQL_CONTROL_ROLLBACK_TO)
        *has_half = false;
}

/* A temporary object ends earlier than in SQLite, and its name would then mean the stored one. */
static int hidden_names_check(const struct db_run *r)
{
    int hides = 0;
    const int rc = db_query_integer(
        r->authorizer,
        "SELECT 1 FROM main.sqlite_schema WHERE substr(name, 1, 7) <> 'sqlite_' AND"
        " name COLLATE NOCASE IN (SELECT name FROM temp.sqlite_schema)",
        &hides);

    if (rc || !hides)
        return rc;
    db_exec_context()->sql_error =
        "a temporary object must not have the name of a stored one, which later statements would "
        "change instead: give it another name";
    return ERR_SQL;
}

/* After a statement that has succeeded. */
static int schemas_check(const struct db_run *r)
{
    const struct db_stmt *s = r->at.stmt;
    const bool has_temporary = r->authorizer->temporary;
    int rc = s->defines ? db_fulltext_check(r->conn, "main", NULL) : 0;

    if (rc == 0 && s->defines && has_temporary)
        rc = db_fulltext_check(r->conn, "temp", NULL);
    if (rc == 0 && has_temporary && sql_begins_with(r->at.sql, "CREATE ALTER"))
        rc = hidden_names_check(r);
    return rc;
}

/* A statement that has failed counts if it keeps some rows, as with OR FAIL. */
static void command_note(const struct db_run *r, bool ok)
{
    const struct db_run_at *at = &r->at;
    const struct db_stmt *s = at->stmt;
    bool has_effect = s->is_dml && (ok || sqlite3_changes64(r->conn) > 0);

    if (ok && !s->plain && !s->is_explain && !sql_controls_transaction(at->sql))
        has_effect = !s->read_only || is_changing_pragma(at->sql);
    if (has_effect)
        db_commands_add(r->commands, db_exec_context()->running.user, at->sql);
    if (ok || sqlite3_get_autocommit(r->conn))
        db_commands_follow(r->commands, s->stmt);
}

/* The marks do not count as changes of the client. */
static void edits_mark(const struct db_run *r, const char *statistics_before)
{
    const int64_t total = sqlite3_total_changes64(r->conn);

    db_edited_statistics_end(r->authorizer, statistics_before);
    r->session->total_shift -= (uint64_t)(sqlite3_total_changes64(r->conn) - total);
}

/* Steps r->at.stmt to its end or to a pause. Returns false if it failed. */
static bool run_on(struct db_run *r)
{
    ASSERT(r->at.stmt);
    ASSERT(!changes_in_query(r, r->at.stmt));
    const bool edits = r->marks_edits && r->at.stmt->statistics && r->at.stmt->is_dml;
    char *statistics_before = edits ? db_edited_statistics_begin(r->authorizer) : NULL;
    if (r->capture)
        db_capture_statement_begin(r->capture);
    privileges_enter(r);
    step(r);
    privileges_leave();
    ASSERT(!edits || !r->at.paused);
    if (r->at.paused)
        return true;
    bool ok = statement_end(r);
    half_statement_follow(r, ok);
    if (r->capture)
        db_capture_statement_end(r->capture, r->at.stmt, ok);
    if (r->commands)
        command_note(r, ok);
    if (ok && statistics_before)
        edits_mark(r, statistics_before);
    sqlite3_free(statistics_before);
    volatile_check(r); /* SQLite may have prepared it again, with other triggers */
    int refused = ok ? schemas_check(r) : 0;
    if (refused) { /* the whole write is taken back */
        (void)db_context_failed(refused);
        ok = false;
    }
    return statement_over(r, ok);
}

/* Executes the next statement of the text. Returns false if it failed. */
static bool statement_run(struct db_run *r)
{
    struct db_run_at *at = &r->at;

    ASSERT(!at->stmt);
    at->was_in_transaction = !sqlite3_get_autocommit(r->conn);
    db_context_statement();
    at->sql = at->rest;
    at->began_ns = clock_of(r); /* take_statement does the work of ALTER COLUMN */
    if (r->calls)
        db_call_begin(r);
    at->rowid_before = sqlite3_last_insert_rowid(r->conn);
    const char *refusal = db_open_transaction_refusal(r->authorizer, at->rest);
    bool ok = refusal ? fail(r, false, SQLITE_ERROR, refusal)
                      : take_statement(r, &at->rest, &at->stmt, true);
    at->last = at->rest.len == 0 || sql_classify(at->rest) == SQL_CLASS_EMPTY;
    if (!ok)
        at->stmt = NULL;
    if (!ok && r->calls)
        db_call_end(r, false);
    if (!at->stmt)
        return ok;
    at->sql.len -= at->rest.len;
    if (r->calls && !at->stmt->normalized.text)
        db_stmt_normalize(at->stmt, r->stmts, r->authorizer, at->sql);
    at->ran = true;
    return statement_begin(r) ? run_on(r) : statement_over(r, false);
}

NOINLINE static bool dump_statement_run(struct db_run *r)
{
    struct err_text why = {"out of memory"};
    bool postpones;

    r->at.sql = r->at.rest;
    db_context_statement();
    const int rc = db_dump_keys_follow(r->dump_keys, r->authorizer, r->at.rest, &postpones, &why);
    if (db_exec_context()->machine_rc)
        return false;
    if (rc != SQLITE_OK)
        return fail(r, false, rc, rc == SQLITE_INTERRUPT ? r->timeout_text : why.text);
    if (!postpones)
        return statement_run(r);
    db_foreign_keys_set(r->conn, false);
    const bool ok = statement_run(r);
    db_foreign_keys_set(r->conn, true);
    return ok;
}

static bool run_next(struct db_run *r)
{
    return r->dump_keys ? dump_statement_run(r) : statement_run(r);
}

/* Ends a text that has only comments. Returns false if it has values. */
static bool blank_report(const struct db_run *r)
{
    struct err_text why;

    if (db_params_check_used(&r->params, 0, &why))
        return fail(r, r->mode == DB_RUN_QUERY, SQLITE_RANGE, why.text);
    if (r->sink)
        r->sink->ops->blank(r->sink, r->mode == DB_RUN_QUERY);
    return true;
}

/* Executes statements until the text is finished, a statement fails, or the text is stopped or
 * paused. ok: success of the last statement that ran. */
static int run_text(struct db_run *r, bool *ok)
{
    struct db_run_at *at = &r->at;

    for (;;) {
        if (at->paused)
            return DB_MORE;
        ASSERT(!at->stmt);
        db_open_transaction_update(r->authorizer);
        r->stopped =
            r->in_transaction && (sqlite3_get_autocommit(r->conn) ||
                                  (r->as_autocommit && r->authorizer->open.has_half_statement));
        if (!*ok || at->last || r->stopped || db_exec_context()->machine_rc)
            break;
        *ok = run_next(r);
    }
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    if (!at->ran && *ok)
        *ok = blank_report(r);
    return 0;
}

int db_run_text(struct db_run *r, struct slice sql, bool *ok)
{
    struct err_text why;

    ASSERT(!r->at.stmt); /* one text at a time */
    *ok = db_params_check(&r->params, sql, &why) == 0 ||
          fail(r, r->mode == DB_RUN_QUERY, SQLITE_RANGE, why.text);
    if (!*ok || sql.len == 0)
        return 0; /* an empty text has no result */
    memset(&r->at, 0, sizeof(r->at));
    r->at.text = r->at.rest = sql;
    *ok = run_next(r);
    return run_text(r, ok);
}

/* Returns 0 or ERR_NOMEM. */
static int description_report(const struct db_run *r, const struct db_stmt *s, struct slice sql,
                              struct arena *arena)
{
    const uint32_t count = (uint32_t)s->param_count;
    struct slice *names = arena_alloc(arena, (count + 1) * sizeof(*names));
    struct sql_variables variables;

    if (!names || sql_variables_read(sql, arena, &variables))
        return ERR_NOMEM;
    memset(names, 0, count * sizeof(*names));
    for (size_t i = variables.names.count; i-- > 0;) { /* a slot has its first name */
        const struct names_entry *variable = &variables.names.at[i];
        if (variable->number >= 1 && variable->number <= count)
            names[variable->number - 1] = variable->text;
    }
    struct db_description d = {.param_count = count,
                               .params = names,
                               .is_explain = s->is_explain,
                               .is_read_only = s->read_only};
    return report_columns(r, s->stmt, s->column_count, &d);
}

int db_run_describe(struct db_run *r, struct slice sql, bool *ok)
{
    struct db_run_at *at = &r->at;
    struct db_stmt *s;
    struct arena arena;

    ASSERT(!at->stmt);
    ASSERT(r->sink);
    ASSERT(r->sink->ops->describe);
    memset(at, 0, sizeof(*at));
    at->rest = sql;
    db_context_statement();
    *ok = take_statement(r, &at->rest, &s, false);
    if (!*ok || !s)
        return db_exec_context()->machine_rc;
    arena_init(&arena, SIZE_MAX);
    const int rc = description_report(r, s, slice_of(sql.data, sql.len - at->rest.len), &arena);
    arena_fini(&arena);
    db_stmt_release(s);
    return rc;
}

int db_run_resume(struct db_run *r, uint64_t paused_ns, bool *ok)
{
    ASSERT(r->at.paused);
    ASSERT(r->at.stmt);
    r->at.paused = false;
    r->at.began_ns += paused_ns;
    *ok = run_on(r);
    return run_text(r, ok);
}

void db_run_end(struct db_run *r)
{
    if (r->at.stmt && r->calls)
        db_call_end(r, false);
    if (r->at.stmt)
        db_stmt_release(r->at.stmt);
    memset(&r->at, 0, sizeof(r->at));
}
