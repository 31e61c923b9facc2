/* db_replay.c — follows the statements of a client's transaction on the writer: makes the receipt of
 * a new step, or compares a replayed step with its receipt (docs/decisions/0083). For a concurrent
 * transaction it also collects the claims. db_batch.c executes the steps. */
#include "db_int.h"

/* For the cost of a replay. A clock would also count the time in which other threads ran. */
enum { NS_PER_PAYLOAD_BYTE = 24, NS_PER_PROGRESS_CALL = 500 };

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
    if (operation == SQLITE_INSERT && !RQ_SQLITE_HAS_ROWID_HOOK)
        r->step->result.keeps_writer = true;
    if (operation == SQLITE_INSERT || r->changed_rows++ >= WIRE_CLAIMS_MAX)
        return;
    const struct slice table = slice_str(table_name);
    const enum wire_claim_kind kind =
        returns_rows_of(r->results.run, table_name) ? WIRE_CLAIM_RETURNED : WIRE_CLAIM_CHANGED;
    const uint64_t hash = prng_mix(prng_hash(0, table.data, table.len), (uint64_t)rowid);
    if (r->results.out)
        wire_claims_add(&r->step->claims, wire_claim_of(hash, kind));
    else if (kind == WIRE_CLAIM_RETURNED && r->returned_claim == 0)
        r->returned_claim = wire_claim_of(hash, kind);
}

static uint64_t query_claim(struct slice sql, const struct db_params *params)
{
    uint64_t hash = prng_hash(0, sql.data, sql.len);

    for (uint32_t i = 0; i < params->count; i++) {
        const struct wire_param *p = &params->at[i];
        hash = prng_hash(prng_mix(hash, (uint64_t)p->integer), &p->real, sizeof(p->real));
        if (p->bytes.len > 0)
            hash = prng_hash(hash, p->bytes.data, p->bytes.len);
    }
    return wire_claim_of(hash, WIRE_CLAIM_QUERY);
}

/* ---- steps ----------------------------------------------------------------------------------- */

struct db_sink *db_replay_step_begin(struct db *d, const struct db_write *req,
                                     const struct wire_receipt *receipt)
{
    struct db_replay *r = &d->writer.replay;
    struct db_recording *recording = &req->of_transaction->recording;
    const bool concurrent = recording->replay.concurrent;

    r->step = req->of_transaction;
    r->progress_calls = r->changed_rows = r->returned_claim = 0;
    db_rowids_begin(&r->rowids, concurrent ? r->step : NULL,
                    receipt ? receipt->rowids : slice_of(NULL, 0));
    if (concurrent) {
        (void)sqlite3_update_hook(d->writer.conn, on_row_changed, r);
        db_rowids_watch(d, true);
    }
    if (receipt)
        return db_results_compare(&r->results, &recording->replay.seed, receipt);
    const struct wire_receipt how = {.qualify_columns = req->qualify_columns,
                                     .describe = req->describe,
                                     .concurrent = concurrent,
                                     .wall_ns = d->writer.wall_ns};
    return db_results_record(&r->results, recording, how, req->sink);
}

int db_replay_text_end(struct db *d, struct slice sql)
{
    struct db_replay *r = &d->writer.replay;
    const bool is_same = db_results_text_end(&r->results) && db_rowids_order_check(&r->rowids);
    const bool has_claim = r->step->recording.replay.concurrent;
    const uint64_t returned_claim = r->returned_claim;

    r->changed_rows = r->returned_claim = 0;
    r->last_text = sql;
    r->text_count++;
    if (has_claim && r->results.out)
        wire_claims_add(&r->step->claims, query_claim(sql, &d->writer.params));
    if (is_same)
        return 0;
    r->step->result.conflicts = true;
    /* The next attempt has the same row, but may have other parameters, such as the time. */
    if (has_claim)
        r->step->result.conflict_claim =
            returned_claim ? returned_claim : query_claim(sql, &d->writer.params);
    return ERR_ABORTED;
}

static int conflict_explain(const struct db_replay *r, struct err_text *why)
{
    char sql[160];

    (void)text_copy(sql, sizeof(sql), r->last_text);
    return err_set(why, ERR_ABORTED,
                   "conflict: another client has changed data that this transaction has used, so "
                   "its statement %u now has another result (%s%s)",
                   r->text_count, sql, r->last_text.len < sizeof(sql) ? "" : "...");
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

    if (r->step->recording.replay.concurrent) {
        (void)sqlite3_update_hook(writer->conn, NULL, NULL);
        db_rowids_watch(d, false);
    }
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
