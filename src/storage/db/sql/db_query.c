/* db_query.c — executes reads on a read connection, and resets the connection afterwards.
 *
 *            begin                    resume
 *   idle ─────────────► runs ◄───────────────────── paused: statement open, in no lane
 *     ▲                  │  └── q.pause is true ────────►│
 *     └── done or failed ┘◄─────────── end ──────────────┘
 *
 * The clock of a statement is thread-local (db_exec_context.c). It is saved at a
 * pause and restored in the thread that resumes. Deadline and timings do not count the pause.
 *
 * The queries of a transaction (db_query.step) leave their read transaction open. */
#include "db_int.h"

#include <rq/db/memory.h>
#include <rq/sql/message.h>
#include <rq/util/machine.h>
#include <rq/wire/session.h>

static void phase_set(struct db_reader *r, enum db_reader_phase to)
{
    static const struct machine_state states[] = {
        [DB_READER_IDLE] = {"idle", TO(DB_READER_RUNNING)},
        [DB_READER_RUNNING] = {"running", TO(DB_READER_PAUSED) | TO(DB_READER_IDLE)},
        [DB_READER_PAUSED] = {"paused", TO(DB_READER_RUNNING) | TO(DB_READER_IDLE)},
    };
    static const struct machine machine = MACHINE("reader", states);

    machine_check(&machine, r->phase, to);
    ASSERT(to != DB_READER_IDLE || !r->run.at.paused);
    r->phase = to;
}

static bool must_stop(void *ctx)
{
    struct db_reader *r = ctx;

    if (r->query.canceled && atomic_load_explicit(r->query.canceled, memory_order_relaxed)) {
        r->interrupted = true;
        return true;
    }
    return db_run_late(&r->run);
}

static int on_progress(void *ctx)
{
    struct db_reader *r = ctx;

    if (r->phase == DB_READER_IDLE)
        return db_work_on_progress(NULL);
    return db_progress_is_due(r->db->env) && must_stop(r);
}

static void reader_disconnect(struct db_reader *r)
{
    ASSERT(r->phase == DB_READER_IDLE);
    ASSERT(!r->run.at.stmt);
    db_stmts_fini(&r->stmts);
    db_conn_close(r->conn);
    r->conn = NULL;
    r->holds = r->checks = false;
}

static int session_enter(struct db_reader *r, const struct wire_session *client)
{
    struct wire_session s = client->own ? *client : wire_session_of_request();

    ASSERT(r->phase == DB_READER_IDLE);
    if (!s.has_settings)
        s.settings = db_session_initial(r->authorizer.database);
    return db_session_enter(&r->session, &s);
}

static int reader_connect(struct db_reader *r, struct err_text *why)
{
    ASSERT(!r->conn);
    ASSERT(!r->holds);
    r->plans = atomic_load(&r->db->plans);
    int rc = db_conn_open(&r->db->files, &r->db->config,
                          r->checks ? DB_CONN_CHECKING : DB_CONN_READER, &r->conn, why);
    if (rc == 0 && r->checks)
        rc = db_exec(r->conn, "PRAGMA query_only=ON", why);
    if (rc == 0) {
        r->authorizer.database = db_settings_published(&r->db->files);
        db_authorizer_install(r->conn, &r->authorizer);
        rc = db_session_open(&r->session, &r->authorizer);
    }
    if (rc == 0)
        rc = session_enter(r, &(struct wire_session){.own = false});
    if (rc == 0)
        rc = db_stmts_init(&r->stmts, r->db->config.statement_cache);
    if (rc) {
        reader_disconnect(r);
        return rc;
    }
    sqlite3_progress_handler(r->conn, DB_PROGRESS_STEPS, on_progress, r);
    return 0;
}

int db_reader_open(struct db *d, struct db_reader **out, struct err_text *why)
{
    struct db_reader *r = mem_zalloc(sizeof(*r));

    if (!r)
        return err_set(why, ERR_NOMEM, "no memory for a read connection");
    list_init(&r->stmts.lru);
    r->db = d;
    r->authorizer.mode = DB_AUTHORIZER_READER;
    db_context_query(env_wall_ns(d->env));
    int rc = reader_connect(r, why);
    db_context_idle();
    if (rc) {
        mem_free(r);
        return rc;
    }
    *out = r;
    return 0;
}

void db_reader_close(struct db_reader *r)
{
    db_query_end(r);
    reader_disconnect(r);
    mem_free(r->params.at);
    mem_free(r);
}

/* ---- limits of a query ----------------------------------------------------------------------- */

static uint64_t memory_max(const struct db_reader *r)
{
    const struct mem_plan *plan = db_memory_plan(&r->db->config);

    return plan->limit ? plan->query : 0; /* 0: no limit */
}

/* Until db_heap_limit(0), this thread works for a query: large sorts go to temporary files. */
static void query_limit(struct db_reader *r)
{
    db_exec_context()->temp = &r->db->temp;
    db_heap_limit(memory_max(r));
}

/* ---- current query --------------------------------------------------------------------------- */

static bool wants_pause(const struct db_reader *r)
{
    return r->query.pause && r->query.pause(r->query.pause_ctx);
}

/* Counts the current text for the statistics, unless it has only paused. */
static void count_text(struct db_reader *r, int rc, bool ok)
{
    if (rc != DB_MORE)
        r->counts.statements++;
    if (rc == 0 && !ok)
        r->counts.errors++;
}

static bool may_check_integrity(struct slice sql)
{
    return db_text_contains(sql, "integrity_check") || db_text_contains(sql, "quick_check");
}

/* FTS5 checks its index against a structure that the connection has read earlier, and reports
 * damage if another connection has changed the table since (tests/upstream/sqlite_fts5_stale_check.sh).
 * A reset of the schema discards that structure. */
static int virtual_tables_renew(struct db_reader *r, struct slice sql)
{
    if (!may_check_integrity(sql))
        return 0;
    ASSERT(!r->run.at.stmt);
    db_stmts_clear(&r->stmts);
    return db_exec_internal(&r->authorizer, "PRAGMA writable_schema=RESET", NULL);
}

static bool has_check_pragma(struct slice sql)
{
    struct sql_pragma p;

    for (struct slice statement; sql_split_next(&sql, &statement);)
        if (sql_pragma_parse(statement, &p) && may_check_integrity(p.name))
            return true;
    return false;
}

static bool has_check_function(struct slice sql)
{
    return db_text_contains(sql, "pragma_integrity_check") ||
           db_text_contains(sql, "pragma_quick_check");
}

static int text_run(struct db_reader *r, struct slice sql, bool *ok)
{
    ASSERT(r->holds == (r->query.step != NULL));
    if (r->query.describe)
        return db_run_describe(&r->run, sql, ok);
    if (!r->query.step)
        return db_run_text(&r->run, sql, ok);
    const char *refusal = db_run_refusal_in_transaction(sql);
    int rc = 0;
    if (!r->checks && (has_check_pragma(sql) || has_check_function(sql)))
        refusal = "this snapshot cannot be checked completely: send the PRAGMA with the first "
                  "request of the transaction, or outside of it";
    db_results_text_begin(&r->results, &r->run);
    *ok = false;
    if (refusal)
        db_run_refuse(&r->run, refusal);
    else
        rc = db_run_text(&r->run, sql, ok);
    (void)db_results_text_end(&r->results);
    return rc;
}

static struct db_sink *step_begin(struct db_reader *r, const struct db_query *q)
{
    const struct wire_receipt how = {
        .on_snapshot = true,
        .concurrent =
            db_settings_published(&r->db->files).concurrent_transactions == WIRE_SWITCH_ON,
        .qualify_columns = q->qualify_columns,
        .wall_ns = q->step->snapshot_wall_ns};

    return db_results_record(&r->results, q->step, how, q->sink);
}

static void step_end(struct db_reader *r)
{
    if (db_run_late(&r->run) || r->query.describe)
        db_results_unrepeatable(&r->results);
    wire_receipt_end(&r->query.step->receipt, slice_of(NULL, 0));
}

/* Runs the statements from the current position. */
static int run_on(struct db_reader *r, uint64_t paused_ns)
{
    const struct db_query *q = &r->query;
    struct slice sql;
    uint32_t params;
    bool ok = true;
    int rc = 0;

    ASSERT(r->phase == DB_READER_RUNNING);
    ASSERT(r->run.at.paused || paused_ns == 0 || r->query.pause);
    if (r->run.at.paused) { /* within a text, not between two */
        rc = db_run_resume(&r->run, paused_ns, &ok);
        count_text(r, rc, ok);
    }
    while (rc == 0 && !r->interrupted && wire_cmd_next(&r->cmd, &sql, &params) == 0) {
        rc = db_params_read(&r->params, &r->cmd, params);
        r->run.params = r->params; /* the array may have been reallocated */
        if (rc == 0)
            rc = virtual_tables_renew(r, sql);
        if (rc == 0)
            rc = text_run(r, sql, &ok);
        ASSERT(rc != DB_MORE || r->run.at.paused);
        count_text(r, rc, ok);
        if (rc == 0 && !r->interrupted && wants_pause(r))
            return DB_MORE;
    }
    if (r->interrupted && rc == 0)
        return ERR_CANCELED;
    if (q->step) {
        step_end(r);
        return rc == 0 && sqlite3_get_autocommit(r->conn) ? ERR_ABORTED : rc;
    }
    if (rc == 0 && q->session_after)
        rc = db_session_leave(&r->session, q->session_after);
    if (rc == 0 && !q->transaction && !sqlite3_get_autocommit(r->conn))
        q->sink->ops->request_error(q->sink, slice_str(DB_UNENDED_TEXT));
    if (q->transaction && rc != DB_MORE)
        r->counts.transactions++;
    if (rc == 0 && q->transaction && db_run_late(&r->run))
        q->sink->ops->request_error(
            q->sink, slice_str("sql: transaction has already been committed or rolled back"));
    return rc;
}

/* Resets the connection. The next query sets the settings, and a reader cannot attach a file,
 * but a transaction may be open. */
static void make_as_new(struct db_reader *r)
{
    ASSERT(!r->holds);
    ASSERT(r->phase == DB_READER_IDLE);
    if (!sqlite3_get_autocommit(r->conn))
        (void)sqlite3_exec(r->conn, "ROLLBACK", NULL, NULL, NULL);
    if (!sqlite3_get_autocommit(r->conn))
        reader_disconnect(r); /* the next query connects again */
    db_retained_trim(&r->db->files);
}

static void query_over(struct db_reader *r)
{
    db_run_end(&r->run);
    phase_set(r, DB_READER_IDLE);
    if (r->conn && !r->holds)
        make_as_new(r);
    db_context_idle();
}

static bool cache_is_large(const struct db_reader *r)
{
    enum { KEPT_BYTES = 1024 * 1024 };
    int bytes = 0, most = 0;

    (void)sqlite3_db_status(r->conn, SQLITE_DBSTATUS_CACHE_USED, &bytes, &most, 0);
    return bytes > KEPT_BYTES;
}

void db_reader_shrink(struct db_reader *r)
{
    ASSERT(r->phase == DB_READER_IDLE);
    if (!r->conn)
        return;
    db_stmts_clear(&r->stmts);
    (void)sqlite3_db_release_memory(r->conn);
}

/* Idle read connections must also leave room for the writer in the share of their database. */
static bool schema_must_be_freed(const struct db_reader *r)
{
    const struct mem_account *a = mem_scope_account();

    if (!a ||
        (!mem_budget_is_short(a->budget) && a->bytes <= (int64_t)a->budget->plan.idle_connections))
        return false;
    const uint64_t bytes = db_schema_bytes(r->conn);
    if (r->query.on_first_reader && mem_budget_keeps_two_schemas(a->budget, bytes))
        return false;
    return mem_budget_frees_schema(a->budget, bytes);
}

/* Call it when the query stops running in this thread, with the result of run_on. Saves a paused query
 * (DB_MORE), and ends any other. Returns the result for the caller, and sets why. */
static int query_left(struct db_reader *r, int rc, struct err_text *why)
{
    ASSERT(r->phase == DB_READER_RUNNING);
    db_heap_limit(0);
    if (rc == DB_MORE) {
        /* Free the page cache: many queries may be paused, and each has a cache. */
        ASSERT(r->query.pause);
        ASSERT(!r->holds);
        (void)sqlite3_db_release_memory(r->conn);
        phase_set(r, DB_READER_PAUSED);
        r->now = *db_exec_context();
        r->paused_ns = env_now_ns(r->db->env);
        db_context_idle();
        return DB_MORE;
    }
    const char *reason = rc ? db_context_error_text(rc) : NULL;
    const bool expired = rc == ERR_ABORTED && db_exec_context()->machine_rc == rc;
    /* Many connections can wait for the disk or hold a transaction at once, and each has a cache. */
    const bool has_waited = r->query.disk_waits && atomic_load(r->query.disk_waits) > 0;
    if (r->conn && (has_waited || (r->holds && cache_is_large(r))))
        (void)sqlite3_db_release_memory(r->conn);
    r->holds = r->holds && rc == 0;
    query_over(r);
    if (r->conn && !r->holds && (r->checks || schema_must_be_freed(r)))
        reader_disconnect(r); /* each connection has its own copy of the schema */
    if (expired && r->query.step)
        return err_set(why, rc,
                       "the snapshot of the transaction has ended: it was open for too long while "
                       "others wrote");
    if (expired)
        return err_set(
            why, ERR_CANCELED,
            "the query was too slow: too much was written meanwhile; ask for less at a time");
    if (rc == ERR_ABORTED && db_run_late(&r->run)) /* SQLite rolls back if memory is refused */
        return err_set(why, rc, "%s", r->run.timeout_text);
    if (rc == ERR_NOMEM && memory_max(r))
        return err_set(why, rc, "the query needs more memory than the %llu MB that one may use",
                       (unsigned long long)memory_max(r) >> 20);
    return rc ? err_set(why, rc, "the query could not be run: %s", reason) : 0;
}

int db_query_begin(struct db_reader *r, const struct db_query *q, struct err_text *why)
{
    struct env *e = r->db->env;

    ASSERT(r->phase == DB_READER_IDLE);
    ASSERT(!r->holds || r->conn);
    int rc = wire_cmd_open(q->payload, false, &r->cmd);
    if (rc)
        return err_set(why, rc, "the request is malformed");
    /* A late step goes on, because it must still take its snapshot and end its receipt. */
    if (q->deadline_ns && !q->step && env_now_ns(e) >= q->deadline_ns) {
        if (q->sink->ops->note)
            q->sink->ops->note(q->sink, DB_NOTE_EXPIRED, 0);
        q->sink->ops->request_error(q->sink, slice_str("context deadline exceeded"));
        return 0;
    }
    db_context_query(env_wall_ns(e));
    db_exec_context()->disk_waits = q->disk_waits;
    ASSERT(q->step ? !q->pause : !r->holds);
    if (r->conn && !r->holds && r->plans != atomic_load(&r->db->plans))
        /* ANALYZE does not change the schema version, so SQLite would keep using the old
         * statistics. */
        reader_disconnect(r);
    if (!r->holds && !r->checks && may_check_integrity(r->cmd.body)) {
        /* SQLite skips CHECK constraints on an ordinary read connection, and reports "ok". */
        if (r->conn)
            reader_disconnect(r);
        r->checks = true;
    }
    if (!r->conn)
        rc = reader_connect(r, why);
    if (rc == 0)
        rc = session_enter(r, &q->session);
    /* BEGIN alone takes no snapshot, and the statements of a first step may read no table. */
    const bool begins_transaction = !r->holds && (q->transaction || q->step);
    if (rc == 0 && begins_transaction)
        rc = db_exec(r->conn, q->step ? "BEGIN;SELECT 1 FROM sqlite_schema LIMIT 1" : "BEGIN", why);
    r->holds = q->step != NULL;

    /* The query begins also after an error, and r->conn may then be NULL. No statement runs, but
     * query_left needs this state to reset the connection and to explain the error. */
    ASSERT(r->authorizer.mode == DB_AUTHORIZER_READER);
    r->query = *q;
    db_exec_context()->running.user = q->user;
    r->run = (struct db_run){
        .conn = r->conn,
        .stmts = &r->stmts,
        .authorizer = &r->authorizer,
        .privileges = db_privileges_of(r->db->env, q->privileges, q->session.own),
        .env = r->db->env,
        .mode = DB_RUN_QUERY,
        .qualify = q->qualify_columns,
        .sink = q->step ? step_begin(r, q) : q->sink,
        .calls = q->calls,
        .config = &r->db->config,
        .session = &r->session,
        .deadline_ns = q->deadline_ns,
        .timeout_text = q->timeout_text ? q->timeout_text : "query timeout",
        .pause = q->pause,
        .pause_ctx = q->pause_ctx,
        .must_stop = must_stop,
        .on_progress = on_progress,
        .must_stop_ctx = r,
    };
    r->authorizer.own_settings = q->session_after != NULL;
    r->interrupted = false;
    phase_set(r, DB_READER_RUNNING);

    query_limit(r);
    if (rc == 0)
        rc = run_on(r, 0);
    return query_left(r, rc, why);
}

static void calls_resume(struct db_reader *r, uint64_t paused_ns)
{
    if (r->run.calls && r->run.calls->now_ns)
        r->run.calls->now_ns += paused_ns;
}

int db_query_resume(struct db_reader *r, struct err_text *why)
{
    ASSERT(r->phase == DB_READER_PAUSED);
    ASSERT(r->conn);
    ASSERT(r->run.conn == r->conn);
    uint64_t paused_ns = env_now_ns(r->db->env) - r->paused_ns;
    if (r->run.deadline_ns)
        r->run.deadline_ns += paused_ns;
    phase_set(r, DB_READER_RUNNING);
    calls_resume(r, paused_ns);
    db_context_resume(&r->now);
    query_limit(r);
    return query_left(r, run_on(r, paused_ns), why);
}

void db_query_end(struct db_reader *r)
{
    bool held = r->holds;

    r->holds = false;
    if (held)
        make_as_new(r);
    if (r->phase == DB_READER_IDLE)
        return;
    calls_resume(r, env_now_ns(r->db->env) - r->paused_ns);
    db_context_resume(&r->now);
    query_over(r);
}

int db_query(struct db_reader *r, const struct db_query *q, struct err_text *why)
{
    int rc = db_query_begin(r, q, why);

    while (rc == DB_MORE)
        rc = db_query_resume(r, why);
    return rc;
}

void db_reader_counts(const struct db_reader *r, struct db_query_counts *out)
{
    *out = r->counts;
}

/* ---- classification -------------------------------------------------------------------------- */

/* Classifies one statement by preparing it, except a PRAGMA, which that would execute. */
static bool statement_reads(struct db_reader *r, struct slice sql)
{
    struct sql_pragma p;
    struct slice tail;
    struct db_stmt *s;

    ASSERT(r->authorizer.mode == DB_AUTHORIZER_READER);
    if (sql_pragma_parse(sql, &p))
        return db_pragma_reads(&p, r->authorizer.own_settings);
    if (sql_classify(sql) == SQL_CLASS_ALONE || db_alter_column_is(sql))
        return false;
    s = db_stmts_find(&r->stmts, sql, 0);
    if (!s && db_work_must_stop())
        return false;
    db_names_begin(&r->authorizer, sql);
    /* A syntax error counts as a read, which this node can report. Other errors depend on the schema,
     * which may be newer on the leader. SQLite has the same code for both. */
    if (!s && db_stmts_prepare(&r->stmts, r->conn, sql, &s, &tail) != SQLITE_OK)
        return sql_message_of(slice_str(sqlite3_errmsg(r->conn))) == SQL_MESSAGE_SYNTAX;
    if (!s)
        return true; /* blank */
    bool reads = s->read_only || s->is_explain;
    if (s->cached && !s->normalized.text) /* its names are only known now */
        db_stmt_normalize(s, &r->stmts, &r->authorizer, sql);
    db_stmt_release(s);
    return reads;
}

static bool text_reads(struct db_reader *r, struct slice sql)
{
    struct slice rest = sql, statement;

    if (db_stmts_find(&r->stmts, sql, 0))
        return statement_reads(r, sql);
    while (sql_split_next(&rest, &statement))
        if (!statement_reads(r, statement))
            return false;
    return true;
}

int db_classify(struct db_reader *r, const struct db_query *q, bool *read_only)
{
    /* With a very short timeout, an ordinary read must still fail as a read. */
    enum { GRACE_MS = 250 };
    const uint64_t deadline_ns = q->deadline_ns ? q->deadline_ns + GRACE_MS * ENV_MS_NS : 0;
    struct wire_cmd c;
    struct slice sql;
    uint32_t params;

    ASSERT(r->phase == DB_READER_IDLE);
    *read_only = true;
    r->authorizer.own_settings = q->session_after != NULL;
    int rc = wire_cmd_open(q->payload, false, &c);
    db_context_query(env_wall_ns(r->db->env));
    if (rc == 0 && !r->conn)
        rc = reader_connect(r, NULL);
    query_limit(r);
    db_work_begin(r->db->env, (struct db_limit){deadline_ns, q->canceled});
    while (rc == 0 && *read_only && wire_cmd_next(&c, &sql, &params) == 0) {
        db_context_statement();
        db_exec_context()->running = (struct db_running){.user = q->user, .sql = sql};
        *read_only = sql.len == 0 || text_reads(r, sql);
        rc = db_exec_context()->machine_rc;
    }
    db_heap_limit(0);
    const bool late = db_work_end() == ERR_TIMEOUT && rc == ERR_CANCELED;
    /* The writer has higher limits, and it reports the error to the client. */
    if (late || rc == ERR_SQL || rc == ERR_ABORTED ||
        (rc == ERR_NOMEM && db_exec_context()->over_memory_limit)) {
        *read_only = false;
        rc = 0;
    }
    db_context_idle();
    return rc;
}
