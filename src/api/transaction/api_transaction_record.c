/* api_transaction_record.c — keeps the steps of a transaction, so that any leader can replay them
 * (internals/transactions.md, "Suspend and replay").
 *
 * Room for a step is reserved before it is sent. If there is none, the leader makes no receipt, and
 * so knows that it must not suspend the transaction any more. */
#include "api_transaction.h"

#include <rq/wire/replay.h>

static struct mem_account *account_of(const struct api_transaction *t)
{
    return node_memory_account(t->api->node, t->database_id, NODE_MEMORY_INPUT);
}

static void counted_set(struct api_transaction *t, size_t bytes)
{
    t->api->bytes.transactions -= t->record.counted_bytes;
    t->api->bytes.transactions += bytes;
    t->record.counted_bytes = bytes;
}

void api_transaction_record_drop(struct api_transaction *t)
{
    counted_set(t, 0);
    buf_reset(&t->record.steps, 0);
    t->record.is_complete = false;
}

/* A transaction that has the writer can do without a record. So its record must not take the memory
 * that its next request needs. */
static bool has_room(const struct api_transaction *t, size_t bytes, bool is_optional)
{
    const struct api *a = t->api;
    const struct mem_account *account = account_of(t);
    const size_t more = bytes > t->record.counted_bytes ? bytes - t->record.counted_bytes : 0;

    if (is_optional && account && bytes > account->budget->plan.record)
        return false;
    return bytes <= a->limits.record_bytes &&
           a->bytes.transactions + more <= a->limits.all_record_bytes;
}

bool api_transaction_record_reserve(struct api_transaction *t, size_t payload_bytes,
                                    bool is_optional)
{
    struct buf *steps = &t->record.steps;
    const size_t more = wire_record_step_bytes(payload_bytes, t->step.statement_count);

    if (!t->record.is_complete || !has_room(t, buf_len(steps) + more, is_optional))
        return false;
    const struct mem_scope outer = mem_enter(account_of(t), MEM_LIMITED);
    const bool reserved = buf_reserve(steps, more) != NULL;
    (void)mem_leave(outer);
    if (reserved)
        counted_set(t, buf_len(steps) + more);
    else
        buf_truncate(steps, buf_len(steps)); /* clears the error */
    return reserved;
}

void api_transaction_record_append(struct api_transaction *t, struct slice payload,
                                   struct slice receipt)
{
    if (!t->step.records || receipt.len == 0) {
        api_transaction_record_drop(t);
        return;
    }
    const struct mem_scope outer = mem_enter(account_of(t), MEM_COUNTED);
    wire_record_append(&t->record.steps, t->session, payload, receipt);
    (void)mem_leave(outer);
    if (t->record.steps.failed)
        api_transaction_record_drop(t);
}

int api_transaction_record_attach(const struct api_transaction *t, struct slice payload,
                                  struct buf *out)
{
    struct wire_cmd cmd;

    if (wire_cmd_open(payload, false, &cmd))
        UNREACHABLE(); /* this node has built it */
    wire_cmd_begin(out, WIRE_CMD_REQUEST, cmd.flags, cmd.idempotency_key);
    wire_cmd_record(out, buf_slice(&t->record.steps));
    wire_cmd_join(out, payload);
    return wire_cmd_finish(out);
}
