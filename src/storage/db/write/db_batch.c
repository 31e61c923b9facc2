/* db_batch.c — executes the writes for one entry: waiting requests, or a step of a transaction.
 *
 *   together:  BEGIN ─► write ─► write ─► … ─► COMMIT
 *                         │ it has ended the transaction, or may have left half of a statement
 *                         └─► all are taken back, and executed singly
 *   singly:    each in autocommit mode
 *
 * Every write has the results that it would have alone. So writes run singly if they control
 * transactions or settings, and if the schema has deferred foreign keys: a transaction has only one
 * counter of their violations. A write that joins others and takes long, or reaches a limit, is
 * taken back and starts the next batch. */
#include "db_joined.h"
#include "sql/db_capture_int.h"

#include <rq/db/memory.h>

enum {
    JOIN_NS = 20 * 1000 * 1000, /* for the batch, and then for the write that joins it last */
    DELETE_EXTRA_PAGES = 256,
    JOIN_BYTES_MAX = 64 * 1024,     /* of a write that joins */
    EXTRAS_BYTES_MAX = 1024 * 1024, /* of keys, and of captured rows; then no write joins */
};

/* ---- what may run together ------------------------------------------------------------------- */

enum effect {
    EFFECT_ROWS,
    EFFECT_SCHEMA,    /* it has an entry of its own, so that a restore can stop before it */
    EFFECT_CONNECTION /* the same, and it needs autocommit mode */
};

static enum effect statement_effect(struct slice statement)
{
    if (sql_classify_all(statement) > SQL_CLASS_ORDINARY)
        return EFFECT_CONNECTION;
    if (!sql_changes_schema(statement))
        return EFFECT_ROWS;
    return db_text_contains(statement, "deferred") ? EFFECT_CONNECTION : EFFECT_SCHEMA;
}

static enum effect effect_of(const struct db *d, const struct wire_cmd *cmd)
{
    enum effect effect =
        cmd->flags & (WIRE_CMD_LOAD_TEXT | WIRE_CMD_MAINTENANCE) ? EFFECT_SCHEMA : EFFECT_ROWS;
    struct wire_cmd c = *cmd;
    struct slice sql, statement;
    uint32_t params;

    while (effect != EFFECT_CONNECTION && wire_cmd_next(&c, &sql, &params) == 0) {
        if (db_stmts_find(&d->writer.stmts, sql, 0))
            continue; /* cached statements only read or change rows */
        while (effect != EFFECT_CONNECTION && sql_split_next(&sql, &statement)) {
            enum effect e = statement_effect(statement);
            effect = e > effect ? e : effect;
        }
    }
    return effect;
}

/* Returns true also if the schema cannot be read. */
static bool has_deferred_keys(struct db *d, const struct db_write *req)
{
    struct db_writer *writer = &d->writer;
    int some = 0;

    if (!(db_writer_settings(d, &req->session) & DB_SETTING_FOREIGN_KEYS))
        return false;
    if (writer->deferred_keys == DB_DEFERRED_UNKNOWN &&
        db_query_integer(&writer->authorizer,
                         "SELECT 1 FROM sqlite_schema WHERE instr(upper(sql),'DEFERRED')",
                         &some) == 0)
        writer->deferred_keys = some ? DB_DEFERRED_SOME : DB_DEFERRED_NONE;
    return writer->deferred_keys != DB_DEFERRED_NONE;
}

/* Returns true if the idempotency keys or the captured rows of the entry have reached their limit. */
static bool extras_are_full(struct db *d)
{
    bool failed = false;

    if (buf_len(&d->writer.keys) >= EXTRAS_BYTES_MAX)
        return true;
    return d->capture && db_capture_events(d->capture, &failed).len >= EXTRAS_BYTES_MAX;
}

/* Returns true if a write may share the entry of those that the batch has already executed. */
static bool may_join(struct db *d, const struct db_write *req, const struct wire_cmd *cmd,
                     bool together)
{
    if (!d->writer.conn || req->payload.len > JOIN_BYTES_MAX || extras_are_full(d))
        return false;
    if (cmd->flags & WIRE_CMD_IF_INDEX) /* the earlier writes have no index yet */
        return false;
    if (cmd->idempotency_key.len > 0 && db_idempotency_is_pending(d, cmd->idempotency_key))
        return false;
    if (effect_of(d, cmd) != EFFECT_ROWS)
        return false;
    return !together || !has_deferred_keys(d, req);
}

/* ---- the memory of the schema ---------------------------------------------------------------- */

static bool may_extend_schema(struct wire_cmd cmd)
{
    struct slice sql, statement;
    uint32_t params;

    while (wire_cmd_next(&cmd, &sql, &params) == 0)
        while (sql_split_next(&sql, &statement))
            if (sql_begins_with(statement, "CREATE") || sql_begins_with(statement, "ALTER"))
                return true;
    return (cmd.flags & WIRE_CMD_LOAD_TEXT) != 0; /* a dump can insert into sqlite_schema */
}

/* Before a request that may change the schema. SQLite adds to a parsed schema when it is used, which
 * must not count as growth. */
static int schema_change_begin(struct db *d, struct wire_cmd cmd, struct err_text *why)
{
    struct db_writer *writer = &d->writer;

    if (db_schema_size_check(writer->schema_bytes, NULL) != 0) {
        const uint64_t bytes = db_schema_bytes(writer->conn);
        writer->schema_bytes = bytes > writer->schema_bytes ? bytes : writer->schema_bytes;
    }
    return db_program_syntax_check(d, cmd, why);
}

/* After a request. A schema that is already too large stays usable, but cannot grow. */
static int schema_growth_check(struct db *d, struct wire_cmd cmd, struct err_text *why)
{
    struct db_writer *writer = &d->writer;
    int unused;

    if (!d->config.budget || !writer->conn || writer->state.plans_index != DB_THIS_ENTRY ||
        !may_extend_schema(cmd))
        return 0;
    /* After a rollback, SQLite reads the schema only when a statement needs it. In defensive mode it
     * cannot read a trigger on a shadow table, which a load may have stored. */
    (void)sqlite3_db_config(writer->conn, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
    mem_mode_set(MEM_LIMITED);
    int rc = db_query_integer(&writer->authorizer, "SELECT 1 FROM sqlite_schema", &unused);
    mem_mode_set(MEM_COUNTED);
    (void)sqlite3_db_config(writer->conn, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    const uint64_t bytes = db_schema_bytes(writer->conn);
    if (rc == 0 && bytes > writer->schema_bytes)
        rc = db_schema_size_check(bytes, why);
    if (rc == 0)
        writer->schema_bytes = bytes;
    return rc;
}

/* An idle writer must also leave room for a read connection in the share of its database. */
static bool schema_must_be_freed(const struct db *d)
{
    const struct mem_account *a = mem_scope_account();

    return a && mem_budget_frees_schema(a->budget, d->writer.schema_bytes) &&
           !mem_budget_keeps_two_schemas(a->budget, d->writer.schema_bytes) &&
           (mem_budget_is_short(a->budget) || a->bytes > (int64_t)a->budget->plan.idle_connections);
}

/* ---- waiting requests ------------------------------------------------------------------------ */

struct attempt { /* to execute the writes of a batch */
    struct db_batch *batch;
    uint32_t count; /* that may be tried */
    bool together;
};

static void cmd_open(const struct db_write *req, struct wire_cmd *cmd)
{
    if (wire_cmd_open(req->payload, false, cmd))
        UNREACHABLE();
}

/* Executes writes until one does not join, fails (the result) or is stopped. b->done is their
 * number without that one. */
static int writes_run(struct db *d, const struct attempt *a, bool *stopped)
{
    struct db_batch *b = a->batch;
    uint64_t now_ns = env_now_ns(d->env), until_ns = now_ns + JOIN_NS;
    struct wire_cmd cmd;
    int rc = 0;

    ASSERT(a->together == db_writer_in_transaction(&d->writer));
    *stopped = false;
    for (b->done = 0; b->done < a->count; b->done++) {
        struct db_write *req = &b->writes[b->done];
        struct db_limit limit = req->limit;
        cmd_open(req, &cmd);
        if (b->done > 0)
            now_ns = env_now_ns(d->env);
        if (b->done > 0 && (now_ns >= until_ns || !may_join(d, req, &cmd, a->together)))
            break;
        if (b->done > 0 && (limit.deadline_ns == 0 || limit.deadline_ns > until_ns + JOIN_NS))
            limit.deadline_ns = until_ns + JOIN_NS;
        if (req->calls)
            req->calls->now_ns = now_ns;
        d->writer.heap_bytes = 0;
        db_limit_set(d, &limit);
        if (db_limit_reached(d))
            rc = d->writer.limit_rc;
        else if (cmd.flags & WIRE_CMD_JOINED)
            rc = db_joined_run(d, req, &cmd, a->together ? DB_TOGETHER : DB_ALONE, stopped);
        else
            rc = db_request_run(d, req, &cmd, a->together ? DB_TOGETHER : DB_ALONE, stopped);
        db_limit_set(d, NULL);
        if (rc || *stopped)
            break;
    }
    return rc;
}

/* Like writes_run, but also begins and commits their transaction. A COMMIT that fails counts as a
 * failure of the last write. */
static int attempt_run(struct db *d, const struct attempt *a, bool *stopped)
{
    int refused = SQLITE_OK;

    ASSERT(a->count >= 1);
    ASSERT(a->count <= a->batch->count);
    int rc = a->together ? db_control(d, DB_BEGIN, NULL) : 0;
    if (rc == 0)
        rc = writes_run(d, a, stopped);
    if (rc || *stopped || !a->together)
        return rc;
    rc = db_control(d, DB_COMMIT, &refused);
    *stopped = refused != SQLITE_OK;
    if (rc || *stopped)
        a->batch->done--;
    return rc;
}

/* Returns true if the request has a VACUUM whose result can be replicated as a file. Its chunks
 * would cancel a client's load. The entry that installs it cannot store an idempotency key, which is
 * acceptable only if a repetition of the request does no harm. */
static bool file_prepare(struct db *d, struct wire_cmd cmd)
{
    struct slice sql, statement;
    uint32_t params, vacuums = 0, others = 0;

    if (!d->config.replacer || db_load_staging_is_active(d))
        return false;
    while (wire_cmd_next(&cmd, &sql, &params) == 0)
        while (sql_split_next(&sql, &statement))
            if (sql_begins_with(statement, "VACUUM"))
                vacuums++;
            else if (sql_classify(statement) != SQL_CLASS_EMPTY)
                others++;
    if (cmd.idempotency_key.len > 0 &&
        (others > 0 || (cmd.flags & (WIRE_CMD_IF | WIRE_CMD_IF_INDEX))))
        return false;
    /* The new file will take the space of SQLite's temporary copy. */
    if (others == 0)
        d->files.wal.room.copied_max = d->config.limits.vacuum_file_bytes;
    return vacuums > 0;
}

/* A VACUUM that has failed has written no page. */
static bool file_is_large_and_new(const struct db *d)
{
    const struct db_position tip = db_wal_tip(&d->files);

    return (uint64_t)tip.page_count * DB_PAGE_BYTES >= d->config.limits.vacuum_file_bytes &&
           tip.frames - d->writer.base.at[DB_SET_MAIN].frames > tip.page_count / 2;
}

/* Returns true if `count` writes should first be tried in one transaction. first, effect: of the first
 * one. That also saves commits for a single write that may have several statements. */
static bool begins_together(struct db *d, const struct db_batch *b, uint32_t count,
                            const struct wire_cmd *first, enum effect effect)
{
    const bool is_transaction =
        (first->flags & WIRE_CMD_TRANSACTION) && !(first->flags & WIRE_CMD_LOAD_TEXT);
    const bool is_short_change_of_rows = effect == EFFECT_ROWS && first->statement_count <= 1 &&
                                         first->body.len <= DB_SHORT_TEXT_BYTES;

    if (effect == EFFECT_CONNECTION)
        return false;
    /* It would become a savepoint, and a COMMIT after its rollback can change the file's header. */
    if (count == 1 && is_transaction)
        return false;
    if (count == 1 && is_short_change_of_rows)
        return false;
    return !has_deferred_keys(d, b->writes);
}

/* Executes the first b->done writes of the batch. If a later one fails or is stopped, all are taken
 * back, and the next attempt has fewer writes or runs them singly. */
static int requests_run(struct db *d, struct db_batch *b, struct err_text *why)
{
    struct db_undo before;
    struct wire_cmd first;

    ASSERT(d->writer.conn);
    ASSERT(db_writer_is_idle(&d->writer));
    cmd_open(b->writes, &first);
    enum effect effect = effect_of(d, &first);
    int refused = effect == EFFECT_ROWS ? 0 : schema_change_begin(d, first, why);
    if (refused)
        return refused;
    struct attempt a = {.batch = b, .count = effect == EFFECT_ROWS ? b->count : 1};
    if (d->files.wal.room.pages_max > b->pages_max)
        a.count = 1; /* no other write gets the extra pages of a deletion */
    a.together = begins_together(d, b, a.count, &first, effect);
    d->writer.maintenance = (first.flags & WIRE_CMD_MAINTENANCE) != 0;
    d->writer.file.on = effect == EFFECT_CONNECTION && file_prepare(d, first);
    db_undo_save(d, &before);
    for (;;) {
        bool stopped = false;
        int rc = attempt_run(d, &a, &stopped);
        if (rc == 0 && !stopped) {
            if (effect != EFFECT_ROWS)
                rc = schema_growth_check(d, first, why);
            if (rc == 0 && d->capture)
                rc = db_capture_room_check(d, db_wal_tip_end(&d->files));
            if (rc)
                b->done--; /* it counts as a failure of the last write */
        }
        d->batches++;
        d->writer.shared = b->done > 1;
        if (rc == 0 && !stopped)
            return 0;
        db_undo_restore(d, &before);
        const bool first_has_failed = rc && b->done == 0;
        if (rc == ERR_IO || rc == ERR_CORRUPT || first_has_failed)
            return rc;
        d->batches_redone++;
        for (uint32_t i = 0; i <= b->done; i++) {
            b->writes[i].sink->ops->reset(b->writes[i].sink);
            db_calls_reset(b->writes[i].calls);
        }
        a.count = rc ? b->done : b->done + 1;
        /* The size limit fails the COMMIT, which does not show which write has exceeded it. */
        a.together = a.together && rc != 0 && !d->files.wal.room.exceeded;
        b->done = 0;
        rc = db_writer_open(d, why);
        if (rc)
            return rc;
    }
}

/* ---- the size limit -------------------------------------------------------------------------- */

static bool only_deletes(const struct db_write *req)
{
    struct slice sql, statement;
    struct wire_cmd cmd;
    uint32_t params;

    if (req->of_program)
        return false;
    cmd_open(req, &cmd);
    while (wire_cmd_next(&cmd, &sql, &params) == 0)
        while (sql_split_next(&sql, &statement))
            if (!sql_begins_with(statement, "DELETE") && !sql_begins_with(statement, "DROP") &&
                sql_effect_of(statement) != SQL_EFFECT_READS &&
                sql_control_parse(statement).kind == SQL_CONTROL_NONE)
                return false;
    return true;
}

/* A deletion may exceed the size limit a little, because it can need new pages, as in a full-text
 * index. It still has a limit, because a trigger can insert rows. A transaction keeps the lowest
 * limit of its steps. */
static void size_limit_set(struct db *d, const struct db_batch *b, const struct db_write *req)
{
    struct db_wal_room *r = &d->files.wal.room;
    uint64_t max = b->pages_max;

    if (max == 0)
        return;
    if (only_deletes(req))
        max += max / 4 + DELETE_EXTRA_PAGES;
    if (max < (r->pages_max ? r->pages_max : UINT32_MAX))
        r->pages_max = (uint32_t)max;
}

/* ---- transactions of clients ----------------------------------------------------------------- */

static int pages_run(struct db *d, struct db_batch *b, struct err_text *why)
{
    if (b->writes->step == WIRE_STEP_CONTINUE)
        return db_page_commit_part(d, b->writes, why);
    b->has_entry = b->writes->step == WIRE_STEP_COMMIT;
    return b->has_entry ? db_page_commit(d, b->writes, why) : 0;
}

/* Executes statements in the open transaction. receipt: they are replayed; NULL: they are new. */
static int statements_run(struct db *d, struct db_write *req, const struct wire_receipt *receipt,
                          struct err_text *why)
{
    struct db_sink *client = req->sink;
    const struct wire_replay *replay =
        req->of_transaction ? &req->of_transaction->recording.replay : NULL;
    const bool is_followed = replay && (receipt || replay->records || replay->concurrent);
    bool stopped = false;
    struct wire_cmd cmd;

    ASSERT(db_writer_in_transaction(&d->writer));
    cmd_open(req, &cmd);
    int rc = effect_of(d, &cmd) == EFFECT_ROWS ? 0 : schema_change_begin(d, cmd, why);
    if (rc)
        return rc;
    if (is_followed)
        req->sink = db_replay_step_begin(d, req, receipt);
    db_limit_set(d, &req->limit);
    rc = db_request_run(d, req, &cmd, DB_IN_HELD, &stopped);
    db_limit_set(d, NULL);
    req->sink = client;
    if (is_followed)
        rc = db_replay_step_end(d, &cmd, rc, why);
    return rc ? rc : schema_growth_check(d, cmd, why);
}

/* Executes the earlier steps of a transaction again, within the limits of its new step. */
static int record_replay(struct db *d, struct db_batch *b, struct slice record,
                         struct err_text *why)
{
    struct db_write earlier = *b->writes;
    struct db_step_result *result = &earlier.of_transaction->result;
    const uint64_t began_ns = env_now_ns(d->env);
    struct wire_receipt receipt;
    int rc = wire_record_open(&record, &earlier.session);

    if (rc == 0 && earlier.of_transaction->recording.replay.concurrent)
        db_later_rows_expect(&d->writer.replay, record);
    while (rc == 0 && record.len > 0 &&
           (rc = wire_record_next(&record, &earlier.payload, &receipt)) == 0) {
        if (receipt.serial == 0) {
            rc = db_replay_refused_commit(d, earlier.of_transaction, why);
            continue;
        }
        earlier.qualify_columns = receipt.qualify_columns;
        earlier.describe = receipt.describe;
        size_limit_set(d, b, &earlier);
        rc = statements_run(d, &earlier, &receipt, why);
        earlier.session = earlier.session_after;
    }
    b->writes->session = earlier.session;
    db_calls_replay_end(earlier.calls, result->conflicts);
    result->replayed = true;
    result->replay_ns = env_now_ns(d->env) - began_ns;
    return rc;
}

static int commit_run(struct db *d, struct db_batch *b, struct err_text *why)
{
    struct db_write *req = b->writes;
    bool open = db_writer_in_transaction(&d->writer);
    struct wire_cmd cmd;
    int rc = 0;

    if (open && d->writer.authorizer.open.has_half_statement)
        return err_set(why, ERR_SQL, DB_HALF_STATEMENT_TEXT);
    cmd_open(req, &cmd);
    if (open && req->of_transaction)
        rc = db_idempotency_may_commit(d, req, why);
    if (rc == 0)
        rc = db_request_commit(d, req, &cmd, &open);
    b->has_entry = !open;
    return rc;
}

/* Begins or resumes the transaction of a step. A COMMIT without a record only looks up its key. */
static int transaction_open(struct db *d, struct db_batch *b, struct err_text *why)
{
    const struct db_write *req = b->writes;
    const bool resumes = req->of_transaction && wire_cmd_has_record(req->payload);
    struct wire_cmd cmd;

    ASSERT(resumes || req->step == WIRE_STEP_BEGIN || req->step == WIRE_STEP_COMMIT);
    db_undo_save(d, &d->writer.held);
    if (!resumes && req->step != WIRE_STEP_BEGIN)
        return 0;
    int rc = db_control(d, DB_BEGIN, NULL);
    if (rc == 0 && req->of_transaction)
        rc = db_replay_transaction_begin(d, req, why);
    if (rc || !resumes)
        return rc;
    cmd_open(req, &cmd);
    return record_replay(d, b, cmd.record, why);
}

static int step_execute(struct db *d, struct db_batch *b, struct err_text *why)
{
    if (b->writes->of_program)
        return pages_run(d, b, why);
    if (b->writes->step == WIRE_STEP_COMMIT)
        return commit_run(d, b, why);
    return statements_run(d, b->writes, NULL, why);
}

static int step_run(struct db *d, struct db_batch *b, struct err_text *why)
{
    struct db_writer *writer = &d->writer;
    struct db_write *req = b->writes;
    bool held = db_writer_in_transaction(writer);

    ASSERT(b->count == 1);
    ASSERT(req->step <= WIRE_STEP_ROLLBACK);
    ASSERT(!held || req->step != WIRE_STEP_BEGIN);
    int rc = held ? 0 : transaction_open(d, b, why);
    if (rc == 0 && req->step != WIRE_STEP_ROLLBACK)
        rc = step_execute(d, b, why);
    b->pages_exceed = rc == ERR_SQL && req->of_program && d->files.wal.room.exceeded;
    if (rc == 0 && req->step != WIRE_STEP_ROLLBACK && d->capture)
        rc = db_capture_room_check(d, db_wal_tip_end(&d->files));
    b->done = 1;
    b->in_transaction =
        rc == 0 && req->step != WIRE_STEP_ROLLBACK && db_writer_in_transaction(writer);
    if (rc || (!b->in_transaction && !b->has_entry))
        db_undo_restore(d, &writer->held);
    return rc;
}

/* ---- the batch ------------------------------------------------------------------------------- */

/* A changed bit in the page cache would become part of a write, with a valid checksum. So the cache
 * is filled again from verified pages after a short time. */
static void cache_renew(struct db *d)
{
    uint64_t now_ns = env_now_ns(d->env);

    if (now_ns - d->writer.cache_ns < ENV_S_NS)
        return;
    d->writer.cache_ns = now_ns;
    (void)sqlite3_db_release_memory(d->writer.conn);
    if (mem_budget_is_short(d->config.budget))
        db_stmts_clear(&d->writer.stmts);
}

/* Renews indexes and stored columns if another build of SQLite has written last. */
static int indexes_renew(struct db *d, struct err_text *why)
{
    struct db_replicated *state = &d->writer.state;
    struct db_undo before;

    if (state->build == d->build)
        return 0;
    db_undo_save(d, &before);
    int rc = state->build ? db_recompute_for_build(d, why) : 0;
    if (rc)
        db_undo_restore(d, &before);
    else
        state->build = d->build;
    return rc;
}

/* Opening reads the schema. A deletion must be possible also when the memory budget is used up. */
static int writer_open_for(struct db *d, const struct db_batch *b, struct err_text *why)
{
    if (d->writer.conn && d->writer.write_cache_bytes != db_memory_plan(&d->config)->write_cache)
        db_writer_close(d); /* the limit of the process has changed */
    if (d->writer.conn)
        return 0;
    if (b->count > 0 && !only_deletes(b->writes))
        mem_mode_set(MEM_LIMITED);
    const int rc = db_writer_open(d, why);
    mem_mode_set(MEM_COUNTED);
    return rc;
}

/* Prepares the writer while it has no transaction. */
static int batch_begin(struct db *d, const struct db_batch *b, struct err_text *why)
{
    ASSERT(buf_len(&d->writer.keys) == 0);
    ASSERT(buf_len(&d->writer.commands.list) == 0);
    if (d->writer.term == 0)
        db_writer_begin(d, b->term);
    ASSERT(d->writer.term == b->term);
    ASSERT(d->writer.state.last_index != DB_THIS_ENTRY || b->proposed_index > 0);
    db_replicated_resolve(&d->writer.state, b->proposed_index);
    db_replicated_resolve(&d->writer.base.state, b->proposed_index);
    int rc = d->view.damaged ? ERR_CORRUPT : db_checkpoint(d);
    if (rc == 0)
        rc = writer_open_for(d, b, why);
    if (rc)
        return rc;
    cache_renew(d);
    db_view_report(d);
    db_limit_room(d, b);
    d->writer.heap_bytes = 0;
    d->writer.schema_touched = false;
    return indexes_renew(d, why);
}

static int refusal_explain(int rc, struct err_text *why)
{
    switch (rc) {
    case ERR_TIMEOUT:
        return err_set(why, rc, "execute timeout: db_timeout sets the limit");
    case ERR_CANCELED:
        return err_set(why, rc, "canceled");
    case ERR_NOMEM:
    case ERR_TOO_BIG:
        return err_set(why, rc, "not enough memory to execute this");
    case ERR_NOSPC:
        return err_set(why, rc,
                       "not enough disk space to execute this: the changed pages need space in the "
                       "WAL, the log and the snapshot, and captured rows in the log and in cdc/ "
                       "(delete rows, in several steps if that is refused too)");
    case ERR_ABORTED:
        if (why->text[0])
            return rc;
        return err_set(why, rc,
                       "conflict: another client has changed data that this transaction has used");
    case ERR_IO:
    case ERR_READ_ONLY:
    case ERR_PERMISSION:
    case ERR_CORRUPT:
        return err_set(why, rc == ERR_CORRUPT ? rc : ERR_IO, "executing a write: %s",
                       err_text_of(rc));
    default:
        return rc == ERR_SQL && why->text[0]
                   ? rc
                   : err_set(why, ERR_SQL, "%s", db_context_error_text(rc));
    }
}

/* What indexes_renew has changed must not enter a later entry without its events. */
static void entry_abandon(struct db *d)
{
    const struct db_undo *base = &d->writer.base;

    if (d->writer.term && db_wal_tip(&d->files).frames != base->at[DB_SET_MAIN].frames)
        db_undo_restore(d, base);
    db_writer_entry_reset(d);
}

int db_write(struct db *d, struct db_batch *b, struct err_text *why)
{
    struct db_writer *writer = &d->writer;
    bool steps = b->count > 0 && b->writes->step != WIRE_STEP_NONE;

    ASSERT(writer->next_entry == DB_ENTRY_NONE);
    ASSERT(steps || !db_writer_in_transaction(writer));
    why->text[0] = '\0';
    b->done = 0;
    b->in_transaction = b->pages_exceed = false;
    b->has_entry = !steps;
    writer->wall_ns = env_wall_ns(d->env);
    db_context_write(writer->wall_ns);
    db_exec_context()->temp = &d->temp;
    int rc = db_writer_in_transaction(writer) ? 0 : batch_begin(d, b, why);
    if (rc == 0 && b->count > 0 && b->writes->step != WIRE_STEP_ROLLBACK)
        size_limit_set(d, b, b->writes);
    db_rowids_reserve(&writer->replay.rowids, b->reserved);
    if (rc == 0 && b->count > 0)
        rc = steps ? step_run(d, b, why) : requests_run(d, b, why);
    db_rowids_reserve(&writer->replay.rowids, NULL);
    if (rc == ERR_NOMEM && (db_exec_context()->over_memory_limit || mem_refusal_is_final()))
        rc = ERR_TOO_BIG;
    if (rc)
        b->has_entry = b->in_transaction = false;
    if (rc == ERR_NOSPC || (d->files.memory.budget && !b->has_entry && !b->in_transaction))
        db_limit_wal_release(d);
    if (writer->file.on && (rc || !file_is_large_and_new(d)))
        writer->file.on = false;
    b->as_file = writer->file.on;
    if (b->has_entry && b->count > 0)
        writer->tip_wall_ns = writer->wall_ns;
    if (b->has_entry)
        writer->next_entry = DB_ENTRY_FIRST;
    else if (!b->in_transaction)
        entry_abandon(d);
    if (!b->in_transaction && (writer->authorizer.temporary || schema_must_be_freed(d)))
        db_writer_close(d); /* temporary objects end here */
    ASSERT(b->in_transaction == db_writer_in_transaction(writer));
    ASSERT(!b->in_transaction || !b->has_entry);
    rc = rc ? refusal_explain(rc, why) : 0;
    db_context_idle();
    return rc;
}
