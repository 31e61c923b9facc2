/* write_wait.c — decides how long a queued write waits for the writer. */
#include "write_module_int.h"

/* Returns true while load_pace_chunk_delay holds the chunks of a load back on purpose. */
static bool chunks_are_delayed(const struct database *d)
{
    const uint64_t since_ns = d->write->pace.member_ns;
    const uint64_t limit_ms = d->node->config.heartbeat_timeout_ms + d->write->pace.archive_ms;

    return since_ns && env_now_ns(d->env) - since_ns < limit_ms * ENV_MS_NS;
}

/* While the writer makes no progress, a write waits for the apply timeout. Returns 0 if that has not
 * passed yet: the timer also fires for -tx-busy-timeout. */
static int idle_writer_wait(struct request_pending *req, struct err_text *t)
{
    uint64_t at_ns = req->submitted_ns + req->node->config.apply_timeout_ms * ENV_MS_NS;

    if (req->args.forwarded && req->until_ns < at_ns)
        at_ns = req->until_ns;
    if (at_ns <= env_now_ns(req->node->env))
        return err_set(t, ERR_TIMEOUT, "timed out enqueuing operation");
    request_pending_set_timeout(req, at_ns);
    return 0;
}

/* Returns true if the writer is busy, or waits for something that ends by itself. */
static bool writer_makes_progress(const struct database *d)
{
    const struct writer *writer = &d->write->writer;

    if (writer->state != WRITER_IDLE || writer->unpublished_count > 0)
        return true;
    if (d->applied_index < writer->barrier_index ||
        d->applied_index < d->node->view.term_start_index)
        return true;
    return d->node->write->pause_ms > 0 || chunks_are_delayed(d) || d->write->wal_is_full;
}

/* Returns true if a queued step waits for the transaction of another client. Otherwise it waits for the
 * cluster, as for the first commit of a new leader. req is in `steps`, `waiting` or `blocked` of the holder,
 * or in the submitted requests until it is dispatched again. */
static bool awaits_other_transaction(const struct request_pending *req)
{
    const struct writer_holder *holder = &req->database->write->holder;

    if (holder->transaction == req->args.f.transaction)
        return false;
    if (holder->transaction != 0 &&
        !request_is_of_client(req, holder->transaction, holder->of_program))
        return true;
    for (struct list *l = holder->waiting.next; l != &holder->waiting; l = l->next) {
        if (l == &req->link)
            return false;
        if (!request_has_same_client(req, LIST_ENTRY(l, struct request_pending, link)))
            return true;
    }
    /* req is not in `waiting`. In `blocked` it waits for the claim of another transaction. That list is
     * not searched, so a step that is about to be dispatched again gets the same result. */
    return !list_empty(&holder->blocked);
}

/* A write waits as long as the writer works for others, because each of them has a limit. */
int write_wait_on_timeout(struct request_pending *req, struct err_text *t)
{
    const struct database *d = req->database;
    const struct writer_holder *holder = &d->write->holder;
    uint64_t now_ns = env_now_ns(d->env),
             limit_ns = d->node->config.transaction.wait_ms * ENV_MS_NS;
    bool transactions =
        holder->transaction != 0 || !list_empty(&holder->waiting) || !list_empty(&holder->blocked);
    const bool works = transactions || writer_makes_progress(d);
    /* Plain writes take turns with transactions, so only the present holder delays them. */
    const bool holder_is_old = holder->transaction != 0 && now_ns - holder->began_ns >= limit_ns;
    const bool locked =
        req->args.f.step != WIRE_STEP_NONE ? awaits_other_transaction(req) : holder_is_old;

    /* After a step-down, the waiting transactions are only about to go to the next leader. */
    if (locked && d->node->view.role == RAFT_LEADER && now_ns - req->submitted_ns >= limit_ns)
        return err_set(t, ERR_BUSY,
                       "database is locked: other transactions have used the writer for "
                       "too long (-tx-busy-timeout)");
    /* A transfer that was not requested is a sign of a stalled or full disk. */
    const bool gives_up = d->node->view.transferring && !leader_transfer_is_active(d->node);
    if (d->node->view.role != RAFT_LEADER || gives_up || !works ||
        now_ns - req->submitted_ns >= LIMIT_WRITE_QUEUED_MS * ENV_MS_NS)
        return idle_writer_wait(req, t);
    request_pending_wait_for_writer(req);
    return 0;
}
