/* writer_step.c — what the writer does around a step of a transaction with SQL, so that the
 * transaction can give up the writer afterwards (internals/transactions.md, "Suspend and replay").
 *
 * To suspend a transaction is to roll it back: the node of its client has the record. While other
 * writes wait, that happens
 *
 *   at once                       to a concurrent transaction that is cheap to replay
 *   after pauses that add up to   to any other concurrent transaction
 *   twice the cost of its replay
 *   after -tx-lock-idle           if it has a reason to keep the writer
 *
 * So replays take at most about half as long as the pauses that they make available to others. A
 * transaction that is not concurrent is not suspended for other writes. */
#include "write_module_int.h"

enum {
    CHEAP_NS = 1000 * 1000,
    /* A step that takes longer is really slow, whatever its estimate says. A shorter one may only
     * have waited for a processor. */
    SLOW_NS = 50 * 1000 * 1000,
    RECEIPT_KEEP_BYTES = 1024,
};

/* The setting of the database applies from the first step on the writer, because only the leader
 * certainly has the database open. The receipt tells the client's node, which keeps the choice. */
static bool becomes_concurrent(const struct database *d, const struct wire_forward *f)
{
    return f->step == WIRE_STEP_BEGIN && f->replay.records &&
           d->state.settings.concurrent_transactions == WIRE_SWITCH_ON;
}

bool node_transactions_are_concurrent(struct node *n, uint64_t database_id)
{
    const struct database *d = database_find_open(n, database_id);

    return d && d->state.settings.concurrent_transactions == WIRE_SWITCH_ON;
}

void writer_step_begin(struct database *d, uint32_t concurrent_count)
{
    struct writer *writer = &d->write->writer;
    struct writer_holder *holder = &d->write->holder;
    struct writer_step *s = &writer->step;
    struct request_pending *req = writer->requests[0];
    struct wire_forward *f = &req->args.f;

    f->replay.concurrent |= becomes_concurrent(d, f);
    s->db.recording.replay = f->replay;
    s->db.asks_outcome = f->repeated;
    s->db.begin_index = f->begin_index;
    s->db.reserved.count = s->db.claims.count = 0;
    s->db.result = (struct db_step_result){0};
    s->receipt_bytes = 0;
    s->is_suspended = false;
    s->cost_ns = holder->cost_ns;
    const uint64_t paused_ns =
        writer_holder_has_waiters(d) ? env_now_ns(d->env) - holder->idle_ns : 0;
    holder->paused_ns += paused_ns;
    if (holder->keeps_writer)
        d->node->counters.transactions.paused_ns += paused_ns;
    if (!f->replay.concurrent || !concurrent_step_begin(req, &s->db))
        holder->keeps_writer = true;
    /* A rollback within this job saves another job. */
    const uint32_t own_count = f->step != WIRE_STEP_BEGIN;
    const bool others_write = concurrent_count > own_count || writer_holder_has_waiters(d);
    s->may_suspend = f->replay.records && others_write && !holder->keeps_writer;
    s->writer_turns = concurrent_writer_turns(d);
    holder->is_concurrent = f->replay.concurrent;
}

int writer_step_run(struct writer *writer, struct env *env)
{
    struct writer_step *s = &writer->step;
    struct request_pending *req = writer->requests[0];
    struct buf *receipt = &s->db.recording.receipt;
    const uint64_t began_ns = env_now_ns(env);
    const int rc = db_write(writer->db, &writer->batch, &writer->why);
    const uint64_t elapsed_ns = env_now_ns(env) - began_ns;

    if (rc == 0)
        req->node->config.codec->sink_finish(req->sink);
    if (writer->batch.in_transaction)
        s->receipt_bytes = request_pending_append_receipt(req, receipt);
    /* A record must not lack the receipt of a refused COMMIT, so the transaction fails instead. */
    if (req->args.f.step == WIRE_STEP_COMMIT && s->receipt_bytes == 0 &&
        (receipt->failed || buf_len(receipt) > 0))
        req->out.failed = ERR_NOMEM;
    buf_reset(receipt, RECEIPT_KEEP_BYTES);
    s->last_statement = request_calls_summary(req).last;
    s->cost_ns += elapsed_ns > SLOW_NS ? elapsed_ns : s->db.result.cost_ns;
    s->db.result.keeps_writer |= (s->db.result.opened_trees & s->writer_turns) != 0;
    s->is_suspended = s->may_suspend && s->receipt_bytes > 0 && !s->db.result.keeps_writer &&
                      s->cost_ns <= CHEAP_NS;
    if (!s->is_suspended)
        return rc;
    struct db_write rollback = {.step = WIRE_STEP_ROLLBACK};
    struct db_batch batch = {.term = writer->batch.term, .writes = &rollback, .count = 1};
    writer->batch.in_transaction = false;
    return db_write(writer->db, &batch, &writer->why);
}

static void counters_update(struct node_transaction_counters *c, const struct writer_step *s)
{
    c->suspensions += s->is_suspended;
    c->replays += s->db.result.replayed;
    c->replay_ns += s->db.result.replay_ns;
    c->conflicts += s->db.result.conflicts;
}

/* Returns how long the holder may be idle while others wait. */
static uint64_t idle_limit_ns(const struct database *d)
{
    const struct writer_holder *holder = &d->write->holder;
    const uint64_t limit_ns = d->node->config.transaction.idle_ms * ENV_MS_NS;

    if (!holder->is_resumable || holder->keeps_writer)
        return limit_ns;
    if (holder->cost_ns <= CHEAP_NS || holder->paused_ns >= 2 * holder->cost_ns)
        return 0;
    return min_u64(2 * holder->cost_ns - holder->paused_ns, limit_ns);
}

void writer_step_end(struct database *d)
{
    struct writer *writer = &d->write->writer;
    struct writer_holder *holder = &d->write->holder;
    const struct writer_step *s = &writer->step;
    struct request_pending *req = writer->requests[0];
    const struct wire_forward *f = &req->args.f;

    write_client_statement_set(&holder->client, s->last_statement,
                               request_calls_have_succeeded(req));
    holder->client.seen_ns = holder->idle_ns;
    counters_update(&d->node->counters.transactions, s);
    if (s->db.result.conflicts) {
        concurrent_conflict_note(d, f->transaction, &s->db.result);
        concurrent_end(d, f->transaction);
    }
    /* A COMMIT ends when it is proposed. After any other end, the client's node sends ROLLBACK. */
    if (!writer->batch.in_transaction && !s->is_suspended)
        return;
    /* A wait would take the writer, and with it the ids, from a transaction that has to keep it. */
    if (f->replay.concurrent && s->receipt_bytes > 0 && !holder->keeps_writer &&
        concurrent_block(req, &s->db.claims)) {
        d->node->counters.transactions.waits++;
        writer->count = 0;
        if (!s->is_suspended)
            writer_holder_suspend(d);
        return;
    }
    PROBE(STEP_FORWARDED, req->args.origin != 0);
    holder->is_resumable = f->step == WIRE_STEP_COMMIT ? f->replay.resumable : s->receipt_bytes > 0;
    holder->cost_ns = s->cost_ns;
    holder->keeps_writer |= s->db.result.keeps_writer;
    if (f->replay.concurrent)
        concurrent_step_end(req, &s->db);
    holder->idle_limit_ns = idle_limit_ns(d);
}
