/* db_replay.c — follows the statements of a client's transaction on the writer: makes the receipt of
 * a new step, or compares a replayed step with its receipt
 * (internals/transactions.md, "Suspend and replay"). For a concurrent transaction it also collects the
 * claims. db_batch.c executes the steps. */
#include "db_int.h"

/* For the cost of a replay. A clock would also count the time in which other threads ran. */
enum { NS_PER_PAYLOAD_BYTE = 24, NS_PER_PROGRESS_CALL = 500 };
enum { FOUND_ROWS_MAX = 8 }; /* that one text claims */

/* ---- claims ---------------------------------------------------------------------------------- */

/* Returns true if the client gets the rows that the running statement changes in this table. */
static bool returns_rows_of(const struct db_run *run, const char *table)
{
    return run && run->at.stmt && run->at.report && db_stmt_writes_to(run->at.stmt, table);
}

static void on_row_changed(void *ctx, int operation, const char *schema, const char *table_name,
                           sqlite3_int64 rowid)
{
    struct db_replay *r = ctx;

    (void)schema;
    if (operation == SQLITE_INSERT && !RQ_SQLITE_HAS_HOOKS)
        r->step->result.keeps_writer = true;
    if (operation == SQLITE_INSERT || !r->results.out || r->changed_rows++ >= WIRE_CLAIMS_MAX)
        return;
    const struct slice table = slice_str(table_name);
    const enum wire_claim_kind kind =
        returns_rows_of(r->results.run, table_name) ? WIRE_CLAIM_RETURNED : WIRE_CLAIM_CHANGED;
    const uint64_t hash = prng_mix(prng_hash(0, table.data, table.len), (uint64_t)rowid);
    wire_claims_add(&r->step->claims, wire_claim_of(hash, kind));
}

static void on_row_found(struct db_sqlite_hook *hook, unsigned root, const void *key,
                         unsigned key_bytes)
{
    struct db_replay *r = LIST_ENTRY(hook, struct db_replay, hook);

    if (r->found_rows++ < FOUND_ROWS_MAX)
        wire_claims_add(&r->step->claims,
                        wire_claim_of_query(prng_hash(root, key, key_bytes), DB_TREE_BIT(root)));
}

/* ---- transactions ---------------------------------------------------------------------------- */

void db_replay_init(struct db_replay *r)
{
    db_rowids_init(r);
    db_later_rows_init(r);
}

void db_replay_fini(struct db_replay *r)
{
    buf_fini(&r->rowids.ordered);
    buf_fini(&r->later_rows.own);
}

int db_replay_install(struct db_replay *r, sqlite3 *conn)
{
#if RQ_SQLITE_HAS_HOOKS
    return sqlite3_set_clientdata(conn, DB_SQLITE_HOOK_NAME, &r->hook, NULL) ? ERR_NOMEM : 0;
#else
    (void)r;
    (void)conn;
    return 0;
#endif
}

int db_replay_transaction_begin(struct db *d, const struct db_write *req, struct err_text *why)
{
    struct db_replay *r = &d->writer.replay;

    db_later_rows_clear(r);
    r->rowids.deleted.count = 0;
    r->first_wall_ns = 0;
    r->text_count = 0;
    r->last_text = slice_of(NULL, 0);
    if (!req->of_transaction->recording.replay.concurrent)
        return 0;
    db_limit_set(d, &req->limit);
    const int rc = db_rowids_ordered_read(&d->writer, why);
    const int limit_rc = d->writer.limit_rc;
    db_limit_set(d, NULL);
    return rc == ERR_CANCELED && limit_rc ? limit_rc : rc;
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* Returns the clock for a step that is, or was first, executed at wall_ns. A concurrent transaction
 * keeps the time of its first step. In any other, the time is never before that of an earlier commit;
 * if the client has seen another time, the digest differs. */
static int64_t clock_of(struct db_writer *writer, int64_t wall_ns, bool is_replayed)
{
    struct db_replay *r = &writer->replay;

    if (r->first_wall_ns == 0)
        r->first_wall_ns = wall_ns;
    if (r->step->recording.replay.concurrent)
        return is_replayed ? wall_ns : r->first_wall_ns;
    return is_replayed && writer->tip_wall_ns > wall_ns ? writer->tip_wall_ns : wall_ns;
}

/* Without the hook, any b-tree may be opened. */
static void text_begin(struct db_replay *r)
{
    r->changed_rows = r->found_rows = 0;
    r->hook.opened_trees = RQ_SQLITE_HAS_HOOKS ? 0 : UINT64_MAX;
}

struct db_sink *db_replay_step_begin(struct db *d, const struct db_write *req,
                                     const struct wire_receipt *receipt)
{
    struct db_replay *r = &d->writer.replay;
    struct db_recording *recording = &req->of_transaction->recording;
    const bool concurrent = recording->replay.concurrent;
    struct wire_receipt how = {.qualify_columns = req->qualify_columns,
                               .describe = req->describe,
                               .concurrent = concurrent,
                               .wall_ns = d->writer.wall_ns};

    r->step = req->of_transaction;
    r->progress_calls = 0;
    text_begin(r);
    db_rowids_begin(&r->rowids, concurrent ? r->step : NULL,
                    receipt ? receipt->rowids : slice_of(NULL, 0));
    r->hook.follows_cursors = concurrent;
    r->hook.found = receipt ? NULL : on_row_found;
    if (concurrent)
        (void)sqlite3_update_hook(d->writer.conn, on_row_changed, r);
    if (receipt)
        how = *receipt;
    how.wall_ns = clock_of(&d->writer, how.wall_ns, receipt != NULL);
    return receipt ? db_results_compare(&r->results, &recording->replay.seed, &how)
                   : db_results_record(&r->results, recording, how, req->sink);
}

int db_replay_text_end(struct db *d, struct slice sql)
{
    struct db_replay *r = &d->writer.replay;
    struct db_step_result *result = &r->step->result;
    /* A PRAGMA can have a conflict too, although it opens none. */
    const uint64_t trees = r->hook.opened_trees ? r->hook.opened_trees : 1;
    const bool is_same = db_results_text_end(&r->results);

    r->last_text = sql;
    r->text_count++;
    text_begin(r);
    result->opened_trees |= trees;
    if (is_same && !r->hook.has_used_later_row)
        return 0;
    result->conflicts = true;
    result->conflict_trees =
        trees | (r->hook.has_used_later_row ? db_later_rows_trees(&r->later_rows) : 0);
    result->conflict_on_snapshot = r->results.receipt.on_snapshot;
    return ERR_ABORTED;
}

static int conflict_explain(const struct db_replay *r, struct err_text *why)
{
    char sql[160];

    (void)text_copy(sql, sizeof(sql), r->last_text);
    const char *more = r->last_text.len < sizeof(sql) ? "" : "...";
    if (r->hook.has_used_later_row)
        return err_set(why, ERR_ABORTED,
                       "conflict: another client has inserted a row after one of this transaction, "
                       "and its statement %u would use that row (%s%s)",
                       r->text_count, sql, more);
    return err_set(why, ERR_ABORTED,
                   "conflict: another client has changed data that this transaction has used, so "
                   "its statement %u now has another result (%s%s)",
                   r->text_count, sql, more);
}

int db_replay_refused_commit(struct db *d, struct db_step *step, struct err_text *why)
{
    struct db_replay *r = &d->writer.replay;
    int is_violated = 0, unused;

    (void)sqlite3_db_status(d->writer.conn, SQLITE_DBSTATUS_DEFERRED_FKS, &is_violated, &unused, 0);
    r->last_text = slice_str("COMMIT");
    r->text_count++;
    step->result.conflicts = !is_violated;
    return is_violated ? 0 : conflict_explain(r, why);
}

int db_replay_step_end(struct db *d, const struct wire_cmd *cmd, int rc, struct err_text *why)
{
    struct db_writer *writer = &d->writer;
    struct db_replay *r = &writer->replay;
    struct db_step_result *result = &r->step->result;

    if (r->step->recording.replay.concurrent)
        (void)sqlite3_update_hook(writer->conn, NULL, NULL);
    r->hook.follows_cursors = false;
    db_rowids_end(&r->rowids, r->results.out);
    db_context_repeatable(writer->wall_ns, NULL, 0);
    r->step = NULL;
    result->cost_ns += (WIRE_CMD_HEAD + cmd->body.len - cmd->record.len) * NS_PER_PAYLOAD_BYTE +
                       r->progress_calls * NS_PER_PROGRESS_CALL;
    if (writer->state.plans_index == DB_THIS_ENTRY || writer->authorizer.temporary)
        result->keeps_writer = true;
    if (rc == 0 && !r->results.out) /* the replay may have ended early */
        result->conflicts = r->results.receipt.digests.len > 0 || !db_writer_in_transaction(writer);
    return result->conflicts ? conflict_explain(r, why) : rc;
}
