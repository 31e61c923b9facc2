/* db_entry_run.c — executes one entry of the log: its statements, in the transaction of a batch or
 * in autocommit. Called by db_apply.c. If the outcome of an entry in a batch may differ from its
 * outcome alone, it sets *redo. */
#include "db_int.h"
#include <rq/util/endian.h>

int db_control(struct db *d, enum db_control which, int *refused)
{
    ASSERT(which < DB_CONTROL_COUNT);
    ASSERT(d->control[which]);
    int step = sqlite3_step(d->control[which]);
    int sqlite_rc = sqlite3_reset(d->control[which]);

    if (d->capture && step == SQLITE_DONE)
        db_capture_control(d->capture, d->control[which]);
    if (refused)
        *refused = step == SQLITE_DONE ? SQLITE_OK : step;
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    if (step == SQLITE_DONE || refused)
        return 0;
    return db_machine_code(sqlite_rc);
}

int db_schema_renew(struct db *d)
{
    if (!d->schema.touched && !d->schema.statistics_touched && !d->schema.old)
        return 0;
    d->schema.old = false;
    return db_exec_internal(&d->authorizer, "PRAGMA writable_schema=RESET", NULL);
}

int db_roll_back(struct db *d)
{
    if (sqlite3_get_autocommit(d->writer))
        return 0;
    if (d->schema.touched)
        db_stmts_clear(&d->stmts);
    int rc = db_control(d, DB_ROLLBACK, NULL);
    ASSERT(rc || sqlite3_get_autocommit(d->writer));
    return rc;
}

/* ---- one entry ------------------------------------------------------------------------------- */

struct entry_run {
    struct db *d;
    const struct db_entry *e;
    struct wire_cmd cmd;
    struct db_run run;
    bool vacuum_output;      /* a VACUUM that creates a new main file */
    bool failed;             /* a statement failed */
    bool uncommitted;        /* a text has succeeded in a transaction that is still open */
    struct err_text failure; /* of the first statement that failed in that transaction */
    bool changed;            /* a statement changed more than rows */
    bool keyed;              /* the entry has an idempotency key */
    bool conflict;           /* the results differ from the results that the client has received */
    struct db_results *results; /* NULL: the client has received no results */
    struct db_idempotency idempotency;
};

static bool is_query(const struct wire_cmd *c)
{
    return c->kind == WIRE_CMD_QUERY;
}

static enum db_run_mode mode_of(const struct wire_cmd *c)
{
    return is_query(c)                   ? DB_RUN_QUERY
           : c->kind == WIRE_CMD_REQUEST ? DB_RUN_REQUEST
                                         : DB_RUN_EXECUTE;
}

/* The statements use the clock and the random numbers of their first execution, when the client
 * received the results. The index of the entry has no influence. */
static void results_begin(struct entry_run *x, struct db_sink *client)
{
    struct db *d = x->d;
    const struct wire_results *seen = &x->cmd.results;

    x->run.sink = db_results_begin(&d->results, seen, client);
    x->results = &d->results;
    x->results->rowid_before = sqlite3_last_insert_rowid(d->writer);
    sqlite3_set_last_insert_rowid(d->writer, 0);
    db_context_entry(seen->wall_ns, seen->seed, 0);
}

/* sink: the sink of e, or the one that records the outcome for it. */
static void entry_begin(struct entry_run *x, struct db_sink *sink)
{
    struct db *d = x->d;
    const struct db_entry *e = x->e;
    const struct wire_cmd *cmd = &x->cmd;
    bool query = is_query(cmd);

    x->run = (struct db_run){
        .conn = d->writer,
        .stmts = &d->stmts,
        .authorizer = &d->authorizer,
        .env = d->env,
        .mode = mode_of(cmd),
        .qualify = !x->keyed && (e->sink_flags & DB_QUALIFY_COLUMNS) != 0,
        .tables = x->keyed,
        .sink = sink,
        .deadline_ns = query ? e->limit.deadline_ns : 0,
        .timeout_text = query ? "query timeout" : "execute timeout",
        .digest = query ? NULL : &d->digest,
        .changes = query ? NULL : &d->changes,
        .capture = query || d->trial ? NULL : d->capture,
        .schema_touched = &d->schema.touched,
        .statistics_touched = &d->schema.statistics_touched,
        .changed = &x->changed,
        .trial = d->trial,
        .dump = (cmd->flags & WIRE_CMD_LOAD_TEXT) != 0,
        .failure = &x->failure,
    };
    d->authorizer.mode = query ? DB_AUTHORIZER_STRONG : DB_AUTHORIZER_WRITER;
    d->authorizer.recorded = x->keyed;
    db_context_entry(cmd->wall_ns, cmd->seed, e->index);
    if (cmd->flags & WIRE_CMD_RESULTS)
        results_begin(x, sink);
}

/* Restores last_insert_rowid() of the connection, which all clients share, unless this entry has
 * set it. */
static void results_end(const struct entry_run *x)
{
    sqlite3 *conn = x->d->writer;

    if (x->results && (x->failed || sqlite3_last_insert_rowid(conn) == 0))
        sqlite3_set_last_insert_rowid(conn, x->results->rowid_before);
}

static struct db_query_counts *counts_of(struct db *d, const struct wire_cmd *c)
{
    return is_query(c)                   ? &d->counters.strong_queries
           : c->kind == WIRE_CMD_REQUEST ? &d->counters.requests
                                         : &d->counters.executions;
}

/* Executes a VACUUM, the only statement of the entry, into a new file. */
static int run_vacuum_replace(struct entry_run *x, bool *ok)
{
    struct slice sql;
    int rc = db_vacuum_replace_begin(x->d, &sql);

    if (rc == 0)
        rc = db_run_text(&x->run, sql, ok);
    int ended = db_vacuum_replace_end(x->d, rc == 0 && *ok);
    return rc ? rc : ended;
}

/* Returns true if the text names a savepoint of DB_SAVEPOINT or of db_trial.c. If a client released
 * one, the node could not roll back to it. */
static bool names_reserved_savepoint(struct slice sql)
{
    struct slice statement;

    if (!db_text_contains(sql, "rq_"))
        return false;
    while (sql_split_next(&sql, &statement))
        if (sql_classify(statement) == SQL_CLASS_TRANSACTION &&
            (db_text_contains(statement, "rq_entry") || db_text_contains(statement, "rq_client")))
            return true;
    return false;
}

/* Returns true if the text contains COMMIT or ROLLBACK. */
static bool ends_transaction(struct slice sql)
{
    for (struct slice statement; sql_split_next(&sql, &statement);)
        if (sql_controls_transaction(statement) && !sql_has_word(statement, "BEGIN"))
            return true;
    return false;
}

/* Returns NULL, or the reason why the text is not executed. */
static const char *text_refused(const struct entry_run *x, struct slice sql)
{
    /* An ordinary batch contains no transaction control: see text_runs_alone. */
    if (x->run.in_batch && !x->run.trial && !x->results)
        return NULL;
    if (names_reserved_savepoint(sql))
        return "savepoint names with rq_entry or rq_client are reserved";
    if ((x->cmd.flags & WIRE_CMD_TRANSACTION) && !x->run.dump && ends_transaction(sql))
        return "COMMIT and ROLLBACK cannot be used with the parameter transaction; nothing was "
               "changed";
    return NULL;
}

/* Executes, describes or refuses one text of the entry. */
static int entry_text(struct entry_run *x, struct slice sql, bool *ok)
{
    *ok = false;
    if (x->results && !db_results_allow(x->results, sql))
        return 0;
    const char *refused = text_refused(x, sql);
    if (refused) {
        db_run_report_outcome(x->run.sink, x->d->writer, SQLITE_ERROR, false);
        if (x->run.sink)
            x->run.sink->ops->error(x->run.sink, false, slice_str(refused));
        return 0;
    }
    if (x->results && (x->e->sink_flags & DB_DESCRIBE) &&
        x->results->ended >= x->results->expected.count)
        return db_run_describe(&x->run, sql, ok);
    return x->vacuum_output ? run_vacuum_replace(x, ok) : db_run_text(&x->run, sql, ok);
}

/* Executes the statements in order. stop_at_failure: skip the rest after a failure. */
static int entry_statements(struct entry_run *x, bool stop_at_failure)
{
    struct db_query_counts *counts = counts_of(x->d, &x->cmd);
    struct slice sql;
    uint32_t count;

    while (wire_cmd_next(&x->cmd, &sql, &count) == 0) {
        bool ok;
        int rc = db_params_read(&x->d->params, &x->cmd, count);
        x->run.params = x->d->params; /* the array may have been reallocated */
        if (rc == 0)
            rc = entry_text(x, sql, &ok);
        if (rc)
            return rc;
        if (x->run.stopped || (x->d->phase == DB_PHASE_AHEAD && db_limit_reached(x->d)))
            return 0;
        counts->statements++;
        x->uncommitted |= ok;
        if (sqlite3_get_autocommit(x->d->writer)) {
            x->uncommitted = false;
            x->failure.text[0] = '\0';
        }
        if (x->results && db_results_ended(x->results, ok)) {
            x->failed = x->conflict = true;
            return 0;
        }
        if (!ok) {
            counts->errors++;
            x->failed = true;
            if (stop_at_failure)
                return 0;
        }
    }
    return 0;
}

static void report_request_error(struct entry_run *x, int sqlite_rc)
{
    db_fold(&x->d->digest, (uint64_t)sqlite_rc & 0xFF);
    db_run_report_outcome(x->run.sink, x->d->writer, sqlite_rc, false);
    if (x->run.sink)
        x->run.sink->ops->request_error(x->run.sink, slice_str(sqlite3_errmsg(x->d->writer)));
}

/* Replaces the results of a request whose transaction is rolled back because the request ends: they
 * report changes that are not kept. */
static void report_unended(struct entry_run *x, const char *text)
{
    struct err_text error;

    x->failed = true;
    db_fold(&x->d->digest, SQLITE_ERROR);
    if (!x->run.sink)
        return;
    (void)err_set(&error, 0, "%s%s%s", text,
                  x->failure.text[0] ? "; a statement in it failed: " : "", x->failure.text);
    x->run.sink->ops->request_error(x->run.sink, slice_str(error.text));
}

static void report_conflict(struct entry_run *x)
{
    struct db_sink *sink = x->run.sink;

    x->results->conflict = true;
    db_fold(&x->d->digest, SQLITE_BUSY_SNAPSHOT);
    db_run_report_outcome(sink, x->d->writer, SQLITE_BUSY_SNAPSHOT, false);
    sink->ops->note(sink, DB_NOTE_CONFLICT, 0);
    sink->ops->request_error(
        sink, slice_str("conflict: another client has changed data that this transaction has "
                        "used; nothing was changed: repeat the transaction"));
}

/* Executes an entry with the transaction flag inside a batch: a savepoint replaces the
 * transaction. */
static int transaction_in_batch(struct entry_run *x)
{
    struct db *d = x->d;
    int refused = SQLITE_OK;

    int rc = db_control(d, DB_SAVEPOINT, NULL);
    if (rc == 0)
        rc = entry_statements(x, true);
    if (rc || x->run.stopped)
        return rc;
    if (x->failed) {
        if (d->schema.touched)
            db_stmts_clear(&d->stmts);
        rc = db_control(d, DB_ROLLBACK_TO, &refused);
    }
    if (rc == 0 && !refused)
        rc = db_control(d, DB_RELEASE, &refused);
    x->run.stopped = refused != SQLITE_OK; /* the client may have released the savepoint */
    return rc;
}

/* Executes an entry with the transaction flag alone. A statement of the client may have ended the
 * transaction. */
static int transaction_alone(struct entry_run *x)
{
    struct db *d = x->d;
    int refused = SQLITE_OK;

    int rc = db_control(d, DB_BEGIN, NULL);
    if (rc == 0)
        rc = entry_statements(x, true);
    if (rc)
        return rc;
    if (!x->failed) {
        db_context_statement();
        rc = db_control(d, DB_COMMIT, &refused);
        if (rc == 0 && refused) {
            report_request_error(x, refused);
            x->failed = true;
        }
    }
    return rc;
}

void db_entry_run_digest(struct db *d, const struct db_entry *e)
{
    db_fold(&d->digest, e->index);
    if (e->kind != RAFT_ENTRY_NORMAL)
        return;
    ASSERT(e->payload.len >= 4); /* it was decoded before */
    /* checksum of all bytes before it. */
    uint32_t checksum = get_u32(e->payload.data + e->payload.len - 4);
    db_fold(&d->digest, prng_mix(e->term, (uint64_t)checksum << 32 | (uint32_t)e->payload.len));
}

static int digest_schema(struct db *d)
{
    sqlite3_stmt *s = d->control[DB_COOKIE];

    if (d->next.set) {
        db_fold(&d->digest, d->next.schema_cookie);
        return 0;
    }
    int step = sqlite3_step(s);
    db_fold(&d->digest, (uint64_t)sqlite3_column_int64(s, 0));
    (void)sqlite3_reset(s);
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    return step == SQLITE_ROW ? 0 : db_machine_code(step);
}

/* Executes a read through the log. It is not part of the digest, so its outcome may differ between
 * nodes: it has limits, and returns an error if it exceeds them. */
static int query_run(struct entry_run *x, bool in_batch)
{
    struct db *d = x->d;

    db_limit_set(d, &x->e->limit);
    db_resources_limit(d, true);
    int rc = entry_statements(x, false);
    bool exceeded = rc != 0 && db_exec_context()->exceeded;
    db_resources_limit(d, false);
    db_limit_set(d, NULL);
    if (exceeded) {
        db_context_statement(); /* the resources are free again */
        rc = 0;
        if (!x->run.stopped && x->run.sink)
            x->run.sink->ops->request_error(
                x->run.sink, slice_str("the read needs more memory or disk space than it may use"));
    }
    return rc == 0 && !in_batch ? db_roll_back(d) : rc;
}

static int entry_run(struct entry_run *x, bool in_batch)
{
    struct db *d = x->d;
    bool transaction = (x->cmd.flags & WIRE_CMD_TRANSACTION) != 0;

    ASSERT(in_batch != sqlite3_get_autocommit(d->writer));
    x->run.in_batch = in_batch;
    x->run.as_autocommit = !transaction && !d->trial;
    if (is_query(&x->cmd))
        return query_run(x, in_batch);
    int rc = !transaction ? entry_statements(x, false)
             : in_batch   ? transaction_in_batch(x)
                          : transaction_alone(x);
    if (rc == 0 && !in_batch && !transaction && x->uncommitted)
        report_unended(x, DB_UNENDED_TEXT);
    /* Rolls back what failed, or a BEGIN without COMMIT: a transaction ends with its request. */
    if (rc == 0 && !in_batch)
        rc = db_roll_back(d);
    if (rc == 0 && x->conflict)
        report_conflict(x);
    results_end(x);
    return rc;
}

/* Executes the SQL text of a load. A dump contains PRAGMA foreign_keys=OFF and does not reset it,
 * so the settings are restored. A truncated dump has a BEGIN without COMMIT. All of it is rolled
 * back, so this is reported as an error. With the transaction flag the text is a migration: PRAGMA
 * foreign_keys=OFF, BEGIN, …, COMMIT. Nothing is executed after its first failure. */
static int load_text_run(struct entry_run *x)
{
    struct db *d = x->d;
    uint32_t settings = 0;

    int rc = db_conn_settings_get(d, &settings);
    if (rc == 0)
        rc = entry_statements(x, (x->cmd.flags & WIRE_CMD_TRANSACTION) != 0);
    if (rc == 0 && !x->failed && x->uncommitted)
        report_unended(x, DB_DUMP_UNENDED_TEXT);
    if (rc == 0)
        rc = db_roll_back(d);
    return rc ? rc : db_conn_settings_restore(d, settings);
}

static int maintenance_run(struct entry_run *x, const struct wire_cmd *cmd, bool in_batch)
{
    uint64_t began_ns = env_now_ns(x->d->env);

    int rc = db_maintenance_begin(x->d);
    if (rc == 0)
        rc = entry_run(x, in_batch);
    return rc ? rc : db_maintenance_end(x->d, x->e->index, cmd, x->failed, began_ns);
}

/* Returns true if a failed transaction changed nothing. False if a statement of the client may have
 * ended the transaction. */
static bool rolled_back(const struct entry_run *x, const struct wire_cmd *cmd)
{
    struct wire_cmd c = *cmd;
    struct slice sql;
    uint32_t params;

    if (!x->failed || !(cmd->flags & WIRE_CMD_TRANSACTION))
        return false;
    while (wire_cmd_next(&c, &sql, &params) == 0)
        if (sql_classify_all(sql) > SQL_CLASS_ORDINARY)
            return false;
    return true;
}

/* Records if the entry changed data: it changed, inserted or deleted a row, or executed a statement
 * that changes the schema or a value in the file. Changes that the entry itself rolled back count.
 * So the result is equal in a batch and alone, and in doubt it is "changed". */
static void note_change(const struct entry_run *x, const struct wire_cmd *cmd, int64_t total_before)
{
    bool changed = x->changed || sqlite3_total_changes64(x->d->writer) != total_before;

    ASSERT(x->e->index > x->d->changed_index);
    if (changed && !rolled_back(x, cmd))
        x->d->changed_index = x->e->index;
}

/* Returns true if the entry contains only CREATE statements without a SELECT. Their effect does not
 * depend on query plans, so they do not need a new schema each time. */
static bool creates_only(const struct wire_cmd *cmd)
{
    struct wire_cmd c = *cmd;
    struct slice sql, statement;
    struct sql_tokens tokens;
    struct sql_token t;
    uint32_t params;

    while (wire_cmd_next(&c, &sql, &params) == 0) {
        while (sql_split_next(&sql, &statement)) {
            sql_tokens_init(&tokens, statement);
            if (!sql_token_is(sql_tokens_next(&tokens), "CREATE"))
                return false;
            while ((t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END)
                if (t.kind == SQL_TOKEN_ILLEGAL || sql_token_is(t, "SELECT"))
                    return false;
        }
    }
    return (cmd->flags & WIRE_CMD_IF) == 0;
}

/* Evaluates the condition, executes the statements, and records their effects other than rows. */
static int entry_apply(struct entry_run *x, const struct wire_cmd *cmd, struct db_sink *sink,
                       bool in_batch)
{
    struct db *d = x->d;
    struct db_cond cond;
    bool touched_before = d->schema.touched;
    bool maintenance = (cmd->flags & WIRE_CMD_MAINTENANCE) != 0;
    int64_t total_before = sqlite3_total_changes64(d->writer);

    d->schema.touched = false;
    d->entry_wall_ns = x->cmd.wall_ns;
    if (d->maintenance.first_wall_ns == 0)
        d->maintenance.first_wall_ns = x->cmd.wall_ns;
    counts_of(d, &x->cmd)->transactions += (x->cmd.flags & WIRE_CMD_TRANSACTION) != 0;
    entry_begin(x, sink);
    db_foreign_keys_begin(d, cmd, x->e->index);
    int rc = d->schema.old && !creates_only(cmd) ? db_schema_renew(d) : 0;
    if (rc)
        return rc;
    rc = db_cond_evaluate(d, cmd, in_batch, &cond);
    x->run.stopped = cond.stopped;
    if (rc == 0 && !cond.stopped && cond.verdict == DB_CONDITION_MET)
        rc = maintenance ? maintenance_run(x, cmd, in_batch)
             : !in_batch && (cmd->flags & WIRE_CMD_LOAD_TEXT) != 0 ? load_text_run(x)
                                                                   : entry_run(x, in_batch);
    else if (rc == 0 && !cond.stopped)
        db_cond_report(&cond, sink);
    if (d->schema.touched)
        db_foreign_keys_end(d, cmd, x->e->index);
    if (rc == 0 && d->schema.touched && !x->run.stopped && !is_query(cmd))
        rc = digest_schema(d);
    d->schema.old |= d->schema.touched || d->schema.statistics_touched;
    if (d->schema.touched || d->schema.statistics_touched)
        d->schema_index = x->e->index;
    if (d->schema.touched)
        d->schema.known = false;
    d->schema.touched |= touched_before;
    if (rc == 0 && !x->run.stopped && !maintenance)
        note_change(x, cmd, total_before);
    return rc;
}

static int load_apply(struct db *d, const struct db_entry *e, const struct wire_cmd *cmd)
{
    int rc = db_load_entry_apply(d, e, cmd);

    d->entry_wall_ns = cmd->wall_ns;
    if (rc || !d->next.set)
        return rc;
    d->next.build = cmd->build;
    d->changed_index = e->index;
    if (cmd->load.origin)
        d->origin.index = e->index;
    d->counters.loads++;
    return digest_schema(d);
}

static int execute(struct db *d, const struct db_entry *e, const struct db_entry_run *w,
                   bool in_batch, bool *redo)
{
    struct entry_run x = {.d = d, .e = e};
    struct db_sink *sink = e->sink;
    bool answered = false;
    int rc = 0;

    x.cmd = w->cmd;
    x.keyed = w->cmd.idempotency_key.len > 0;
    x.idempotency = (struct db_idempotency){.e = e, .cmd = &w->cmd};
    x.vacuum_output = w->replaces && e->prepared == DB_PREPARED && db_vacuum_replace_is_equal(d);
    if (x.keyed)
        rc = db_idempotency_begin(d, &x.idempotency, &sink, &answered);
    if (rc || answered)
        return rc;
    rc = entry_apply(&x, &w->cmd, sink, in_batch);
    *redo = x.run.stopped;
    if (d->changes.counted)
        db_fold(&d->digest, d->changes.sum);
    d->changes.counted = false;
    if (rc == 0 && x.keyed && !*redo)
        rc = db_idempotency_end(d, &x.idempotency);
    return rc;
}

static void changes_begin(struct db *d, const struct wire_cmd *cmd)
{
    bool any_build = (cmd->flags & WIRE_CMD_ANY_BUILD) != 0;
    bool may_clear = !any_build && !d->schema.has_virtual;

    if (d->authorizer.may_clear != may_clear) /* SQLite compiles DELETE of all rows differently */
        db_stmts_clear(&d->stmts);
    d->authorizer.may_clear = may_clear;
    /* Earlier versions of this program wrote no build, and computed the digest without rows. */
    d->changes = (struct db_changes){.counted = cmd->build != 0 && !is_query(cmd) &&
                                                (cmd->flags & WIRE_CMD_ROWS) == 0,
                                     .any_build = any_build,
                                     .skip_shadows = any_build && d->schema.has_virtual};
}

static int apply(struct db *d, const struct db_entry *e, const struct db_entry_run *w,
                 bool in_batch, bool *redo)
{
    ASSERT(e->index > d->applied_index);
    *redo = false;
    db_entry_run_digest(d, e);
    if (e->kind != RAFT_ENTRY_NORMAL)
        return 0;
    changes_begin(d, &w->cmd);
    db_load_staging_age(d, e->index);
    if (wire_cmd_loads(&w->cmd))
        return load_apply(d, e, &w->cmd);
    if (is_query(&w->cmd) && !e->sink)
        return 0; /* a read is executed only where a client waits for it */
    if ((w->cmd.flags & WIRE_CMD_ROWS) == 0)
        return execute(d, e, w, in_batch, redo);
    uint64_t digest = d->digest; /* the digest of the payload, which contains the rows */
    /* Only the leader that proposed the entry has a client. Its SQLite computes the same rows
     * again. */
    int rc = e->sink ? execute(d, e, w, in_batch, redo) : db_rows_apply(d, e, &w->cmd);
    d->digest = digest;
    return rc;
}

int db_entry_run_apply(struct db *d, const struct db_entry *e, const struct db_entry_run *w,
                       bool in_batch, bool *redo)
{
    if (d->capture)
        db_capture_entry_begin(d->capture, e->index);
    int rc = apply(d, e, w, in_batch, redo);
    return rc || *redo || !d->capture ? rc : db_capture_entry_end(d->capture, e->index, redo);
}

/* ---- decoding an entry ----------------------------------------------------------------------- */

/* Returns true if the text must run in autocommit, outside a batch. Cached statements are plain and
 * need no check. */
static bool text_runs_alone(const struct db *d, struct slice sql)
{
    if (db_stmts_find(&d->stmts, sql))
        return false;
    for (struct slice rest = sql, statement; sql_split_next(&rest, &statement);)
        if (sql_classify(statement) != SQL_CLASS_ORDINARY &&
            sql_classify_all(statement) > SQL_CLASS_ORDINARY)
            return true;
    return db_text_contains(sql, "virtual") || db_text_contains(sql, "deferred");
}

int db_entry_run_open(const struct db *d, const struct db_entry *e, struct db_entry_run *w)
{
    struct slice sql;
    uint32_t params;

    ASSERT(d->schema.known);
    w->alone = d->schema.has_virtual;
    w->replaces = false;
    if (e->kind != RAFT_ENTRY_NORMAL)
        return 0;
    if (wire_cmd_open(e->payload, true, &w->cmd))
        return ERR_CORRUPT;
    w->replaces = w->cmd.kind == WIRE_CMD_LOAD_INSTALL || db_vacuum_replace_may(d, &w->cmd);
    /* The first chunk of a load, and an entry that drops chunks, cannot be rolled back. */
    if (w->replaces || (wire_cmd_loads(&w->cmd) && w->cmd.load.at == 0))
        w->alone = true;
    if (db_foreign_keys_resets(d, &w->cmd) ||
        (d->schema.has_deferred && db_foreign_keys_enforced(d, &w->cmd)))
        w->alone = true;
    struct wire_cmd c = w->cmd;
    while (!w->alone && wire_cmd_next(&c, &sql, &params) == 0)
        w->alone = text_runs_alone(d, sql);
    return 0;
}
