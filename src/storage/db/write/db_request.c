/* db_request.c — executes one write on the writer's connection. Called by db_batch.c.
 *
 *   its key ─► its session ─► its condition ─► its statements */
#include "db_dump_keys.h"
#include "db_int.h"

#include <rq/wire/session.h>

struct request {
    struct db *d;
    struct db_write *req;
    struct wire_cmd cmd; /* at its next statement */
    enum db_place place;
    struct db_run run;
    bool plans_changed;
    bool failed;             /* a statement failed */
    bool pragma_failed;      /* an error is the result of the text that set foreign_keys=OFF */
    bool uncommitted;        /* a text has succeeded in a transaction that is still open */
    struct err_text failure; /* of the first statement that failed in that transaction */
};

static struct db_query_counts *counts_of(struct db *d, const struct wire_cmd *c)
{
    return c->kind == WIRE_CMD_REQUEST ? &d->counters.requests : &d->counters.executions;
}

/* ---- the session ----------------------------------------------------------------------------- */

static int session_enter(struct db *d, struct db_write *req, uint16_t flags)
{
    struct wire_session s = req->session;

    if (!s.own) {
        s = wire_session_of_request();
        s.transaction = (flags & WIRE_CMD_TRANSACTION) && !(flags & WIRE_CMD_LOAD_TEXT);
    }
    s.settings = db_writer_settings(d, &s);
    return db_session_enter(&d->writer.session, &s);
}

/* Keeps the PRAGMA foreign_keys of a client without a session for all such clients. It changes the
 * setting of the database; but if that is AUTO, it only overrides the flag -fk. */
static void shared_settings_store(struct db *d, uint32_t settings)
{
    struct db_replicated *shared = &d->writer.state;
    uint32_t before = db_session_initial(d->writer.authorizer.database);
    bool foreign_keys = (settings & DB_SETTING_FOREIGN_KEYS) != 0;
    struct wire_settings change = {0};

    if (settings == before && (shared->foreign_keys_index == 0 || shared->pragmas == before))
        return;
    if (db_settings_stored(&d->config, shared).foreign_keys != WIRE_SWITCH_AUTO)
        change.foreign_keys = foreign_keys ? WIRE_SWITCH_ON : WIRE_SWITCH_OFF;
    else if (foreign_keys == d->config.foreign_keys)
        shared->foreign_keys_index = 0;
    else if ((settings ^ before) & DB_SETTING_FOREIGN_KEYS)
        shared->foreign_keys_index = DB_THIS_ENTRY;
    shared->pragmas = settings;
    db_writer_settings_store(d, change);
}

/* A dump contains PRAGMA foreign_keys=OFF and does not reset it, so its settings are not kept.
 * A failed migration does not reach its PRAGMA foreign_keys=ON either. But an OFF whose success was
 * reported must last: a later DROP TABLE of that client would delete child rows. */
static bool may_keep_settings(const struct request *exec)
{
    const struct db *d = exec->d;

    if (exec->run.dump)
        return false;
    return !exec->pragma_failed || exec->req->session.own ||
           db_settings_stored(&d->config, &d->writer.state).foreign_keys != WIRE_SWITCH_ON;
}

static int session_leave(struct db *d, struct db_write *req, bool keeps_settings)
{
    struct db_replicated *shared = &d->writer.state;
    struct wire_session s = req->session;
    int rc = db_session_leave(&d->writer.session, &s);

    if (!keeps_settings) {
        s.has_settings = req->session.has_settings;
        s.settings = req->session.settings;
    }
    shared->auto_vacuum = d->writer.authorizer.auto_vacuum;
    if (s.own) {
        req->session_after = s;
        return rc;
    }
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
static const char *text_refusal(const struct request *exec, struct slice sql)
{
    if (exec->place == DB_TOGETHER)
        return NULL; /* it contains no transaction control */
    if (names_reserved_savepoint(sql))
        return "savepoint names with rq_entry are reserved";
    if (exec->place == DB_IN_HELD && (exec->cmd.flags & WIRE_CMD_TRANSACTION) &&
        exec->run.mode != DB_RUN_QUERY && has_savepoints(sql))
        return "savepoints cannot be used with the parameter transaction in an open transaction";
    if (exec->place == DB_IN_HELD)
        return db_run_refusal_in_transaction(sql);
    if ((exec->cmd.flags & WIRE_CMD_TRANSACTION) && !exec->run.dump && ends_transaction(sql))
        return "COMMIT and ROLLBACK cannot be used with the parameter transaction; nothing was "
               "changed";
    return NULL;
}

/* Executes, describes or refuses one text. Returns 0, or an error of db_write. */
static int text_run(struct request *exec, struct slice sql, uint32_t param_count, bool *ok)
{
    struct db_writer *writer = &exec->d->writer;
    const char *refusal = text_refusal(exec, sql);
    int rc = db_params_read(&writer->params, &exec->cmd, param_count);

    *ok = false;
    exec->run.params = writer->params; /* the array may have been reallocated */
    if (writer->replay.step)
        db_results_text_begin(&writer->replay.results, &exec->run);
    if (writer->replay.step && writer->replay.results.out &&
        db_extensions_have_volatile(exec->d->env))
        exec->run.recorded = &writer->replay.results;
    if (writer->replay.step && !writer->replay.results.out) /* see db_calls_replay_end */
        db_calls_reset(exec->run.calls);
    if (rc == 0 && refusal)
        db_run_refuse(&exec->run, refusal);
    else if (rc == 0 && exec->req->describe && exec->run.mode != DB_RUN_QUERY)
        rc = db_run_describe(&exec->run, sql, ok);
    else if (rc == 0)
        rc = db_run_text(&exec->run, sql, ok);
    if (rc == 0 && db_limit_reached(exec->d))
        rc = writer->limit_rc;
    return rc == 0 && writer->replay.step ? db_replay_text_end(exec->d, sql) : rc;
}

/* Executes the remaining statements in order. stop_at_failure: skip the rest after a failure. */
static int statements_run(struct request *exec, bool stop_at_failure)
{
    struct db_query_counts *counts = counts_of(exec->d, &exec->cmd);
    struct slice sql;
    uint32_t params;

    while (!(exec->failed && stop_at_failure) && wire_cmd_next(&exec->cmd, &sql, &params) == 0) {
        const bool enforced = db_foreign_keys_are_on(exec->run.conn);
        bool ok;
        int rc = text_run(exec, sql, params, &ok);
        if (rc || exec->run.stopped)
            return rc;
        counts->statements++;
        counts->errors += !ok;
        exec->failed |= !ok;
        if (!ok && enforced && !db_foreign_keys_are_on(exec->run.conn))
            exec->pragma_failed = true;
        else if (ok && exec->pragma_failed && db_text_contains(sql, "foreign_keys"))
            exec->pragma_failed = false; /* it may have repeated the PRAGMA */
        exec->uncommitted |= ok;
        if (sqlite3_get_autocommit(exec->run.conn)) {
            exec->uncommitted = false;
            exec->failure.text[0] = '\0';
        }
    }
    return 0;
}

/* Replays a step that has read the snapshot of its transaction, by the rules of a read connection. */
static int reads_replay(struct request *exec)
{
    struct slice sql;
    uint32_t params;
    bool ok;
    int rc = 0;

    exec->run.mode = DB_RUN_QUERY;
    exec->run.authorizer->mode = DB_AUTHORIZER_READER;
    while (rc == 0 && !exec->run.stopped && wire_cmd_next(&exec->cmd, &sql, &params) == 0)
        rc = text_run(exec, sql, params, &ok);
    exec->run.authorizer->mode = DB_AUTHORIZER_WRITER;
    return rc;
}

/* ---- transactions within the request --------------------------------------------------------- */

static void commit_refused(struct db *d, struct db_sink *sink, int sqlite_rc)
{
    db_run_report_outcome(sink, d->writer.conn, sqlite_rc, false);
    sink->ops->request_error(sink, slice_str(sqlite3_errmsg(d->writer.conn)));
}

/* Replaces the results of a request whose transaction is rolled back because the request ends: they
 * report changes that are not kept. */
static void report_unended(struct request *exec, const char *text)
{
    struct err_text error;

    exec->failed = exec->pragma_failed = true;
    (void)err_set(&error, 0, "%s%s%s", text,
                  exec->failure.text[0] ? "; a statement in it failed: " : "", exec->failure.text);
    exec->run.sink->ops->request_error(exec->run.sink, slice_str(error.text));
}

/* The flag `transaction` within an enclosing transaction: a savepoint replaces it. A full-text
 * index writes its pending terms at a savepoint. If that fails, the enclosing transaction ends. */
static int savepoint_run(struct request *exec)
{
    struct db *d = exec->d;
    const bool had_half_statement = d->writer.authorizer.open.has_half_statement;
    int refused = SQLITE_OK;
    int rc = db_control(d, DB_SAVEPOINT, &refused);

    if (rc == 0 && !refused)
        rc = statements_run(exec, true);
    if (rc || exec->run.stopped)
        return rc;
    if (exec->failed && d->writer.schema_touched)
        db_stmts_clear(&d->writer.stmts);
    if (exec->failed)
        rc = db_control(d, DB_ROLLBACK_TO, &refused);
    if (rc == 0 && !refused) {
        d->writer.authorizer.open.has_half_statement = had_half_statement;
        rc = db_control(d, DB_RELEASE, &refused);
    }
    if (rc || !refused)
        return rc;
    commit_refused(d, exec->run.sink, refused);
    exec->run.stopped = true;
    return db_roll_back(d);
}

static int transaction_run(struct request *exec)
{
    int refused = SQLITE_OK;
    int rc = db_control(exec->d, DB_BEGIN, NULL);

    if (rc == 0)
        rc = statements_run(exec, true);
    if (rc == 0 && !exec->failed)
        rc = db_control(exec->d, DB_COMMIT, &refused);
    if (rc == 0 && refused) {
        commit_refused(exec->d, exec->run.sink, refused);
        exec->failed = true;
    }
    return rc;
}

static int settings_run(struct request *exec, struct slice text)
{
    struct err_text why;
    struct slice sql;
    uint32_t params;
    bool ok;
    int rc = db_settings_change(exec->d, text, &why);

    if (rc == 0 && wire_cmd_next(&exec->cmd, &sql, &params) == 0)
        db_commands_add(exec->run.commands, exec->req->user, sql);
    exec->run.calls = NULL;
    exec->run.commands = NULL;
    if (rc != ERR_INVALID) /* the client gets the result of a statement without effect */
        return rc ? rc : db_run_text(&exec->run, slice_str("PRAGMA shrink_memory"), &ok);
    exec->failed = true;
    db_run_refuse(&exec->run, why.text);
    return 0;
}

/* Returns the position in the payload from which its statements only set PRAGMAs. */
static const uint8_t *last_settings_find(struct wire_cmd cmd)
{
    const uint8_t *position = cmd.body.data;
    struct slice sql, statement;
    struct sql_pragma pragma;
    uint32_t params;

    while (wire_cmd_next(&cmd, &sql, &params) == 0)
        while (sql_split_next(&sql, &statement))
            if (!sql_pragma_parse(statement, &pragma) || !pragma.has_value)
                position = statement.data + statement.len;
    return position;
}

/* A transaction ends with its request. A truncated dump has a BEGIN without COMMIT. With the flag
 * `transaction` a dump begins and ends its transaction itself, and ends at its first failure. */
static int alone_run(struct request *exec)
{
    bool transaction = (exec->cmd.flags & WIRE_CMD_TRANSACTION) != 0;
    struct slice settings;

    if (!exec->req->describe && !exec->run.privileges.id &&
        db_settings_change_is(exec->cmd, &settings))
        return settings_run(exec, settings);
    if (!exec->req->session.own && !exec->run.dump && db_text_contains(exec->cmd.body, "pragma"))
        exec->run.last_settings = last_settings_find(exec->cmd);
    int rc =
        transaction && !exec->run.dump ? transaction_run(exec) : statements_run(exec, transaction);

    /* A dump that has failed already has its error, and transaction_run sends its own COMMIT. */
    const bool needs_commit = exec->run.dump ? !exec->failed : !transaction;
    if (rc == 0 && exec->uncommitted && needs_commit)
        report_unended(exec, exec->run.dump ? DB_DUMP_UNENDED_TEXT : DB_UNENDED_TEXT);
    /* SQLite keeps PRAGMA defer_foreign_keys until the next transaction ends. */
    if (rc == 0 && exec->run.authorizer->settings && sqlite3_get_autocommit(exec->run.conn))
        rc = db_control(exec->d, DB_BEGIN, NULL);
    return rc ? rc : db_roll_back(exec->d);
}

/* Only a text that runs alone has its own COMMIT, before which the postponed keys are checked. */
static int dump_run(struct request *exec)
{
    struct db_dump_keys keys = {};

    exec->run.dump_keys = &keys;
    const int rc = alone_run(exec);
    exec->run.dump_keys = NULL;
    return rc;
}

static int body_run(struct request *exec)
{
    bool transaction = (exec->cmd.flags & WIRE_CMD_TRANSACTION) != 0;
    bool maintenance = (exec->cmd.flags & WIRE_CMD_MAINTENANCE) != 0;
    const struct wire_cmd whole = exec->cmd;
    uint64_t began_ns = maintenance ? env_now_ns(exec->d->env) : 0;
    int rc;

    counts_of(exec->d, &exec->cmd)->transactions += transaction;
    exec->run.as_autocommit = exec->place == DB_TOGETHER && !transaction;
    /* Only a dump may write the tables in which virtual tables store their data. */
    if (exec->run.dump)
        (void)sqlite3_db_config(exec->run.conn, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
    if (exec->place == DB_ALONE)
        rc = exec->run.dump ? dump_run(exec) : alone_run(exec);
    else if (transaction)
        rc = savepoint_run(exec);
    else
        rc = statements_run(exec, false);
    if (exec->run.dump)
        (void)sqlite3_db_config(exec->run.conn, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    if (maintenance)
        db_maintenance_end(exec->d, &whole, exec->failed, began_ns);
    const int ended = exec->run.authorizer->analysis_limit ? db_analysis_limit_reset(exec->d) : 0;
    return rc ? rc : ended;
}

/* ---- the request ----------------------------------------------------------------------------- */

static bool must_stop(void *db)
{
    return db_limit_reached(db);
}

static int execute(struct request *exec, struct db_sink *sink)
{
    struct db *d = exec->d;
    struct db_writer *writer = &d->writer;
    bool met = true;

    exec->run = (struct db_run){
        .conn = writer->conn,
        .stmts = &writer->stmts,
        .authorizer = &writer->authorizer,
        .privileges = db_privileges_of(d->env, exec->req->privileges, exec->req->session.own),
        .env = d->env,
        .mode = exec->cmd.kind == WIRE_CMD_REQUEST ? DB_RUN_REQUEST : DB_RUN_EXECUTE,
        .qualify = sink == exec->req->sink && exec->req->qualify_columns,
        .tables = sink != exec->req->sink,
        .sink = sink,
        .calls =
            exec->cmd.flags & (WIRE_CMD_LOAD_TEXT | WIRE_CMD_MAINTENANCE) ? NULL : exec->req->calls,
        .config = &d->config,
        .timeout_text = "execute timeout",
        .rebuild_prefix = d->config.rebuild_prefix,
        .session = &writer->session,
        .capture = d->capture,
        .commands = &writer->commands,
        .schema_touched = &writer->schema_touched,
        .plans_changed = &exec->plans_changed,
        .in_transaction = exec->place != DB_ALONE,
        .dump = (exec->cmd.flags & WIRE_CMD_LOAD_TEXT) && exec->req->privileges.len == 0,
        .marks_edits = !(exec->cmd.flags & (WIRE_CMD_LOAD_TEXT | WIRE_CMD_MAINTENANCE)),
        .names_line = (exec->cmd.flags & WIRE_CMD_LOAD_TEXT) != 0,
        .failure = &exec->failure,
        .must_stop = must_stop,
        .on_progress = db_limit_on_progress,
        .must_stop_ctx = d,
    };
    db_exec_context()->running = (struct db_running){.user = exec->req->user};
    int rc = session_enter(d, exec->req, exec->cmd.flags);
    const int64_t total_changes = sqlite3_total_changes64(writer->conn);
    if (rc == 0 && (exec->cmd.flags & (WIRE_CMD_IF | WIRE_CMD_IF_INDEX)))
        rc = db_cond_evaluate(d, &exec->cmd, &exec->run, &met);
    if (rc == 0 && met &&
        (exec->cmd.flags & WIRE_CMD_MAINTENANCE)) /* it may have waited for a program */
        rc = db_settings_allow_maintenance(d, &met);
    if (rc == 0 && writer->replay.step && writer->replay.results.receipt.on_snapshot)
        rc = reads_replay(exec);
    else if (rc == 0 && met && !exec->run.stopped)
        rc = body_run(exec);
    d->counters.changed_rows += (uint64_t)(sqlite3_total_changes64(writer->conn) - total_changes);
    if (writer->schema_touched)
        writer->deferred_keys = DB_DEFERRED_UNKNOWN;
    if (exec->plans_changed)
        writer->state.plans_index = DB_THIS_ENTRY;
    if (rc == 0)
        rc = session_leave(d, exec->req, may_keep_settings(exec));
    /* The limit also interrupts internal statements. */
    return writer->limit_rc && rc != ERR_IO && rc != ERR_CORRUPT ? writer->limit_rc : rc;
}

int db_request_run(struct db *d, struct db_write *req, const struct wire_cmd *cmd,
                   enum db_place place, bool *stopped)
{
    struct request exec; /* for speed, only the first byte of its large error text is cleared */
    struct db_sink *sink = req->sink;
    struct db_key found = {.known = false};
    bool keyed = cmd->idempotency_key.len > 0 && place != DB_IN_HELD;
    int rc = keyed ? db_idempotency_begin(d, req, cmd, &found, &sink) : 0;

    *stopped = false;
    req->session_after = req->session;
    if (rc || found.known)
        return rc;
    memset(&exec, 0, offsetof(struct request, failure) + 1);
    exec.d = d;
    exec.req = req;
    exec.cmd = *cmd;
    exec.place = place;
    rc = execute(&exec, sink);
    *stopped = exec.run.stopped;
    req->failed = exec.failed;
    return rc == 0 && keyed && !*stopped ? db_idempotency_end(d, cmd->idempotency_key, &found) : rc;
}

int db_request_commit(struct db *d, struct db_write *req, const struct wire_cmd *cmd, bool *open)
{
    struct db_sink *sink = req->sink;
    struct db_key found = {.known = false};
    bool keyed = cmd->idempotency_key.len > 0;
    int refused = SQLITE_OK;
    int rc = keyed ? db_idempotency_begin(d, req, cmd, &found, &sink) : 0;

    req->session_after = req->session;
    req->aborted = !*open && !found.known;
    if (rc == 0 && keyed && req->aborted)
        rc = db_idempotency_abort(d, req, &found);
    if (rc == 0 && keyed && req->aborted && req->of_transaction &&
        req->of_transaction->asks_outcome)
        rc = db_idempotency_forbid(d, req);
    if (rc || found.known || req->aborted)
        return rc;
    rc = db_control(d, DB_COMMIT, &refused);
    *open = !sqlite3_get_autocommit(d->writer.conn);
    if (rc == 0 && refused)
        commit_refused(d, req->sink, refused);
    if (rc == 0 && refused && *open && req->of_transaction) { /* see db_replay_refused_commit */
        wire_receipt_begin(&req->of_transaction->recording.receipt,
                           &(struct wire_receipt){.serial = 0});
        wire_receipt_end(&req->of_transaction->recording.receipt, slice_of(NULL, 0));
    }
    if (rc == 0 && refused && !*open) /* SQLite has rolled back */
        db_undo_restore(d, &d->writer.held);
    if (rc || refused)
        return rc;
    d->counters.requests.transactions++;
    return keyed ? db_idempotency_end(d, cmd->idempotency_key, &found)
                 : db_idempotency_keyless_commit(d, req, cmd);
}
