/* db_request.c — executes one write on the writer's connection. Called by db_batch.c.
 *
 *   its key ─► its session ─► the reads that it repeats ─► its condition ─► its statements */
#include "db_int.h"

struct request {
    struct db *d;
    struct db_write *w;
    struct wire_cmd cmd; /* at its next statement */
    enum db_place place;
    struct db_run run;
    bool plans_changed;
    bool failed;             /* a statement failed */
    bool uncommitted;        /* a text has succeeded in a transaction that is still open */
    struct err_text failure; /* of the first statement that failed in that transaction */
};

static struct db_query_counts *counts_of(struct db *d, const struct wire_cmd *c)
{
    return c->kind == WIRE_CMD_REQUEST ? &d->counters.requests : &d->counters.executions;
}

/* ---- the session ----------------------------------------------------------------------------- */

static int session_enter(struct db *d, struct db_write *w)
{
    const struct db_replicated *shared = &d->writer.state;
    struct wire_session s = w->session;

    if (!s.own)
        s = (struct wire_session){.last_insert_rowid = shared->last_insert_rowid,
                                  .changes = shared->changes,
                                  .total_changes = shared->total_changes};
    s.settings = db_writer_settings(d, &s);
    return db_session_enter(&d->writer.session, &s);
}

static void shared_settings_store(struct db *d, uint32_t settings)
{
    struct db_replicated *shared = &d->writer.state;
    uint32_t before = db_settings_shared(&d->config, shared);
    bool foreign_keys = (settings & DB_SETTING_FOREIGN_KEYS) != 0;

    if (settings == before && (shared->foreign_keys_index == 0 || shared->settings == before))
        return;
    if (foreign_keys == d->config.foreign_keys)
        shared->foreign_keys_index = 0;
    else if ((settings ^ before) & DB_SETTING_FOREIGN_KEYS)
        shared->foreign_keys_index = DB_THIS_ENTRY;
    shared->settings = settings;
    shared->plans_index = DB_THIS_ENTRY;
}

/* A dump contains PRAGMA foreign_keys=OFF and does not reset it, so its settings are not kept. */
static int session_leave(struct db *d, struct db_write *w, bool keeps_settings)
{
    struct db_replicated *shared = &d->writer.state;
    struct wire_session s = w->session;
    int rc = db_session_leave(&d->writer.session, &s);

    if (!keeps_settings) {
        s.has_settings = w->session.has_settings;
        s.settings = w->session.settings;
    }
    shared->auto_vacuum = d->writer.authorizer.auto_vacuum;
    if (s.own) {
        w->session_after = s;
        return rc;
    }
    shared->last_insert_rowid = s.last_insert_rowid;
    shared->changes = s.changes;
    shared->total_changes = s.total_changes;
    /* rqlite's clients send this PRAGMA as a request of its own. The others end with the request.
     */
    shared_settings_store(d, db_writer_settings(d, &s) & DB_SETTING_FOREIGN_KEYS);
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

/* Returns true if the text names the savepoint of DB_SAVEPOINT. If a client released it, the node
 * could not roll back to it. */
static bool names_reserved_savepoint(struct slice sql)
{
    struct slice statement;

    if (!db_text_contains(sql, "rq_entry"))
        return false;
    while (sql_split_next(&sql, &statement))
        if (sql_classify(statement) == SQL_CLASS_TRANSACTION &&
            db_text_contains(statement, "rq_entry"))
            return true;
    return false;
}

/* Returns true if the text contains COMMIT or ROLLBACK. */
static bool ends_transaction(struct slice sql)
{
    for (struct slice statement; sql_split_next(&sql, &statement);)
        if (sql_controls_transaction(statement) &&
            sql_control_parse(statement).kind != SQL_CONTROL_BEGIN)
            return true;
    return false;
}

static bool has_savepoints(struct slice sql)
{
    for (struct slice statement; sql_split_next(&sql, &statement);)
        if (sql_control_parse(statement).kind >= SQL_CONTROL_SAVEPOINT)
            return true;
    return false;
}

/* Returns NULL, or the reason why the text is not executed. */
static const char *text_refusal(const struct request *x, struct slice sql)
{
    if (x->place == DB_IN_GROUP)
        return NULL; /* it contains no transaction control */
    if (names_reserved_savepoint(sql))
        return "savepoint names with rq_entry are reserved";
    if (x->place == DB_IN_HELD && (x->cmd.flags & WIRE_CMD_TRANSACTION) &&
        x->run.mode != DB_RUN_QUERY && has_savepoints(sql))
        return "savepoints cannot be used with the parameter transaction in an open transaction";
    if (x->place == DB_IN_HELD)
        return db_run_refusal_in_transaction(sql);
    if ((x->cmd.flags & WIRE_CMD_TRANSACTION) && !x->run.dump && ends_transaction(sql))
        return "COMMIT and ROLLBACK cannot be used with the parameter transaction; nothing was "
               "changed";
    return NULL;
}

/* Executes, describes or refuses one text. Returns 0, or an error of db_write. */
static int text_run(struct request *x, struct slice sql, uint32_t param_count, bool *ok)
{
    struct db_writer *writer = &x->d->writer;
    const char *refusal = text_refusal(x, sql);
    int rc = db_params_read(&writer->params, &x->cmd, param_count);

    *ok = false;
    x->run.params = writer->params; /* the array may have been reallocated */
    if (rc == 0 && refusal)
        db_run_refuse(&x->run, refusal);
    else if (rc == 0 && x->w->describe && x->run.mode != DB_RUN_QUERY)
        rc = db_run_describe(&x->run, sql, ok);
    else if (rc == 0)
        rc = db_run_text(&x->run, sql, ok);
    return rc == 0 && db_limit_reached(x->d) ? writer->limit_rc : rc;
}

/* Executes the remaining statements in order. stop_at_failure: skip the rest after a failure. */
static int statements_run(struct request *x, bool stop_at_failure)
{
    struct db_query_counts *counts = counts_of(x->d, &x->cmd);
    struct slice sql;
    uint32_t params;

    while (!(x->failed && stop_at_failure) && wire_cmd_next(&x->cmd, &sql, &params) == 0) {
        bool ok;
        int rc = text_run(x, sql, params, &ok);
        if (rc || x->run.stopped)
            return rc;
        counts->statements++;
        counts->errors += !ok;
        x->failed |= !ok;
        x->uncommitted |= ok;
        if (sqlite3_get_autocommit(x->run.conn)) {
            x->uncommitted = false;
            x->failure.text[0] = '\0';
        }
    }
    return 0;
}

/* Repeats the reads whose results the client has received from its snapshot. */
static int reads_repeat(struct request *x)
{
    const struct wire_results *expected = &x->cmd.results;
    struct wire_results seen = {.wall_ns = expected->wall_ns, .seed = expected->seed};
    const struct db_exec_context context = *db_exec_context();
    const struct db_run run = x->run;
    struct db_results results;
    struct slice sql;
    uint32_t params;
    int rc = 0;

    x->run.mode = DB_RUN_QUERY;
    x->run.sink = db_results_begin(&results, &seen, NULL);
    x->run.authorizer->mode = DB_AUTHORIZER_READER;
    while (rc == 0 && !x->run.stopped && seen.count < expected->count &&
           wire_cmd_next(&x->cmd, &sql, &params) == 0) {
        bool ok;
        db_results_next(&results, sql);
        rc = text_run(x, sql, params, &ok);
    }
    x->run.authorizer->mode = DB_AUTHORIZER_WRITER;
    bool same = !x->run.stopped && seen.digest == expected->digest;
    x->run = run;
    if (rc == 0) /* otherwise it has the reason */
        *db_exec_context() = context;
    return rc || same ? rc : ERR_ABORTED;
}

/* ---- transactions within the request --------------------------------------------------------- */

static void commit_refused(struct db *d, struct db_sink *sink, int sqlite_rc)
{
    db_run_report_outcome(sink, d->writer.conn, sqlite_rc, false);
    sink->ops->request_error(sink, slice_str(sqlite3_errmsg(d->writer.conn)));
}

/* Replaces the results of a request whose transaction is rolled back because the request ends: they
 * report changes that are not kept. */
static void report_unended(struct request *x, const char *text)
{
    struct err_text error;

    x->failed = true;
    (void)err_set(&error, 0, "%s%s%s", text,
                  x->failure.text[0] ? "; a statement in it failed: " : "", x->failure.text);
    x->run.sink->ops->request_error(x->run.sink, slice_str(error.text));
}

/* The flag `transaction` within an enclosing transaction: a savepoint replaces it. A full-text
 * index writes its pending terms at a savepoint. If that fails, the enclosing transaction ends. */
static int savepoint_run(struct request *x)
{
    struct db *d = x->d;
    int refused = SQLITE_OK;
    int rc = db_control(d, DB_SAVEPOINT, &refused);

    if (rc == 0 && !refused)
        rc = statements_run(x, true);
    if (rc || x->run.stopped)
        return rc;
    if (x->failed && d->writer.schema_touched)
        db_stmts_clear(&d->writer.stmts);
    if (x->failed)
        rc = db_control(d, DB_ROLLBACK_TO, &refused);
    if (rc == 0 && !refused)
        rc = db_control(d, DB_RELEASE, &refused);
    if (rc || !refused)
        return rc;
    commit_refused(d, x->run.sink, refused);
    x->run.stopped = true;
    return db_roll_back(d);
}

static int transaction_run(struct request *x)
{
    int refused = SQLITE_OK;
    int rc = db_control(x->d, DB_BEGIN, NULL);

    if (rc == 0)
        rc = statements_run(x, true);
    if (rc == 0 && !x->failed)
        rc = db_control(x->d, DB_COMMIT, &refused);
    if (rc == 0 && refused) {
        commit_refused(x->d, x->run.sink, refused);
        x->failed = true;
    }
    return rc;
}

/* A transaction ends with its request. A truncated dump has a BEGIN without COMMIT. With the flag
 * `transaction` a dump begins and ends its transaction itself, and ends at its first failure. */
static int alone_run(struct request *x)
{
    bool transaction = (x->cmd.flags & WIRE_CMD_TRANSACTION) != 0;
    int rc = transaction && !x->run.dump ? transaction_run(x) : statements_run(x, transaction);

    if (rc == 0 && x->uncommitted && (x->run.dump ? !x->failed : !transaction))
        report_unended(x, x->run.dump ? DB_DUMP_UNENDED_TEXT : DB_UNENDED_TEXT);
    /* SQLite keeps PRAGMA defer_foreign_keys until the next transaction ends. */
    if (rc == 0 && x->run.authorizer->settings && sqlite3_get_autocommit(x->run.conn))
        rc = db_control(x->d, DB_BEGIN, NULL);
    return rc ? rc : db_roll_back(x->d);
}

static int body_run(struct request *x)
{
    bool transaction = (x->cmd.flags & WIRE_CMD_TRANSACTION) != 0;
    bool maintenance = (x->cmd.flags & WIRE_CMD_MAINTENANCE) != 0;
    const struct wire_cmd whole = x->cmd;
    uint64_t began_ns = maintenance ? env_now_ns(x->d->env) : 0;
    int rc = maintenance ? db_maintenance_begin(x->d) : 0;

    counts_of(x->d, &x->cmd)->transactions += transaction;
    x->run.as_autocommit = x->place == DB_IN_GROUP && !transaction;
    /* Only a dump may write the tables in which virtual tables store their data. */
    if (x->run.dump)
        (void)sqlite3_db_config(x->run.conn, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
    if (rc == 0)
        rc = x->place == DB_ALONE ? alone_run(x)
             : transaction        ? savepoint_run(x)
                                  : statements_run(x, false);
    if (x->run.dump)
        (void)sqlite3_db_config(x->run.conn, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    int ended = maintenance ? db_maintenance_end(x->d, &whole, x->failed, began_ns) : 0;
    return rc ? rc : ended;
}

/* ---- the request ----------------------------------------------------------------------------- */

static int execute(struct request *x, struct db_sink *sink)
{
    struct db *d = x->d;
    struct db_writer *writer = &d->writer;
    bool met = true;

    x->run = (struct db_run){
        .conn = writer->conn,
        .stmts = &writer->stmts,
        .authorizer = &writer->authorizer,
        .env = d->env,
        .mode = x->cmd.kind == WIRE_CMD_REQUEST ? DB_RUN_REQUEST : DB_RUN_EXECUTE,
        .qualify = sink == x->w->sink && x->w->qualify_columns,
        .tables = sink != x->w->sink,
        .sink = sink,
        .timeout_text = "execute timeout",
        .rebuild_prefix = d->config.rebuild_prefix,
        .session = &writer->session,
        .capture = d->capture,
        .schema_touched = &writer->schema_touched,
        .plans_changed = &x->plans_changed,
        .in_transaction = x->place != DB_ALONE,
        .dump = (x->cmd.flags & WIRE_CMD_LOAD_TEXT) != 0,
        .failure = &x->failure,
    };
    db_exec_context()->running = (struct db_running){.user = x->w->user};
    int rc = session_enter(d, x->w);
    if (rc == 0 && (x->cmd.flags & WIRE_CMD_RESULTS))
        rc = reads_repeat(x);
    if (rc == 0 && (x->cmd.flags & (WIRE_CMD_IF | WIRE_CMD_IF_INDEX)))
        rc = db_cond_evaluate(d, &x->cmd, &x->run, &met);
    if (rc == 0 && met && !x->run.stopped)
        rc = body_run(x);
    if (writer->schema_touched)
        writer->deferred_keys = DB_DEFERRED_UNKNOWN;
    if (x->plans_changed)
        writer->state.plans_index = DB_THIS_ENTRY;
    if (rc == 0)
        rc = session_leave(d, x->w, !x->run.dump);
    /* The limit also interrupts internal statements. */
    return writer->limit_rc && rc != ERR_IO && rc != ERR_CORRUPT ? writer->limit_rc : rc;
}

int db_request_run(struct db *d, struct db_write *w, const struct wire_cmd *cmd,
                   enum db_place place, bool *stopped)
{
    struct request x; /* its error text is not cleared */
    struct db_sink *sink = w->sink;
    struct db_key found = {.known = false};
    bool keyed = cmd->idempotency_key.len > 0 && place != DB_IN_HELD;
    int rc = keyed ? db_idempotency_begin(d, w, cmd, &found, &sink) : 0;

    *stopped = false;
    w->session_after = w->session;
    if (rc || found.known)
        return rc;
    memset(&x, 0, offsetof(struct request, failure) + 1);
    x.d = d;
    x.w = w;
    x.cmd = *cmd;
    x.place = place;
    rc = execute(&x, sink);
    *stopped = x.run.stopped;
    w->failed = x.failed;
    return rc == 0 && keyed && !*stopped ? db_idempotency_end(d, cmd->idempotency_key, &found) : rc;
}

int db_request_commit(struct db *d, struct db_write *w, const struct wire_cmd *cmd, bool *open)
{
    struct db_sink *sink = w->sink;
    struct db_key found = {.known = false};
    bool keyed = cmd->idempotency_key.len > 0;
    int refused = SQLITE_OK;
    int rc = keyed ? db_idempotency_begin(d, w, cmd, &found, &sink) : 0;

    w->session_after = w->session;
    w->aborted = !*open && !found.known;
    if (rc == 0 && keyed && w->aborted)
        rc = db_idempotency_abort(d, w, &found);
    if (rc || found.known || w->aborted)
        return rc;
    rc = db_control(d, DB_COMMIT, &refused);
    *open = !sqlite3_get_autocommit(d->writer.conn);
    if (rc == 0 && refused)
        commit_refused(d, w->sink, refused);
    if (rc == 0 && refused && !*open) /* SQLite has rolled back */
        db_undo_restore(d, &d->writer.held);
    if (rc || refused)
        return rc;
    d->counters.requests.transactions++;
    return keyed ? db_idempotency_end(d, cmd->idempotency_key, &found) : 0;
}
