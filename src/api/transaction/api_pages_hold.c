/* api_pages_hold.c — the request HOLD of librqlite (docs/internals/programs.md). While it is open, this
 * node reports to the leader that the program is alive, so its transaction does not count as idle.
 * If the client disconnects, the node frees the writer. If the node fails, the reports end, and the
 * usual limit applies.
 *
 * The response gets a byte for each report. So a proxy does not time out, and notices that its
 * client is gone. The response ends when a report finds that the program does not have the writer.
 *
 * Called by api_pages.c. LOOP. */
#include "api_transaction.h"

enum { REPORTS_PER_IDLE_TIME = 4, UNANSWERED_MAX = 20 };

struct hold {
    struct api_op op; /* must be the first field */
    struct api_request *owner;
    uint64_t transaction;
    uint64_t ticket;     /* of the report; 0: none is pending */
    uint32_t unanswered; /* intervals since the leader last confirmed a report */
    struct env_timer timer;
};

/* Sends a step of the transaction to the leader: CONTINUE keeps the writer, and ROLLBACK frees it.
 * A failure is ignored, because the next report or the leader's idle limit follows. */
static void report(struct hold *h, enum wire_step step, node_reply_fn *reply, uint64_t *ticket)
{
    struct api_request *r = h->owner;
    struct node_request request = api_node_request(r, WIRE_PAGES, r->message->body);

    request.f.timeout_ms = LIMIT_HOLDER_SILENCE_MS;
    request.f.session.own = true;
    request.f.step = step;
    request.f.transaction = h->transaction;
    (void)api_submit(r->conn->api, &request, reply, h, ticket);
}

static void hold_free(struct hold *h)
{
    struct node *node = h->owner->conn->api->node;

    if (h->ticket && node)
        node_abandon(node, h->ticket);
    env_timer_disarm(&h->timer);
    mem_free(h);
}

static void hold_end(struct hold *h)
{
    struct api_request *r = api_op_end(&h->op);

    hold_free(h);
    if (r->in_parts)
        api_reply_end(r, slice_str(""), slice_str(""));
    else
        api_reply_empty(r, 200);
}

static void reported(void *ctx, const struct node_answer *a)
{
    struct hold *h = ctx;
    struct api_request *r = h->owner;

    h->ticket = 0;
    if (a->rc == 0)
        h->unanswered = 0;
    if (a->rc == ERR_ABORTED || a->rc == ERR_NO_DATABASE || a->rc == ERR_FENCED)
        hold_end(h);
    else if (!r->in_parts)
        api_reply_begin(r, &(struct api_reply){.status = 200,
                                               .content_type = "application/octet-stream",
                                               .parts = {slice_str(".")}});
    else if (!r->part_due)
        api_reply_part(r, slice_str("."));
}

static void timer_arm(struct hold *h)
{
    const uint64_t idle_ms = h->owner->conn->api->transactions.lock_idle_ms;
    const uint64_t ms =
        idle_ms && idle_ms < LIMIT_HOLDER_SILENCE_MS ? idle_ms : LIMIT_HOLDER_SILENCE_MS;

    env_timer_arm(&h->timer, ms * ENV_MS_NS / REPORTS_PER_IDLE_TIME);
}

static void timer_fired(struct env_timer *t)
{
    struct hold *h = t->ctx;

    h->unanswered++;
    if (h->owner->conn->api->stopping || h->unanswered > UNANSWERED_MAX) {
        hold_end(h);
        return;
    }
    timer_arm(h);
    if (h->ticket == 0)
        report(h, WIRE_STEP_CONTINUE, reported, &h->ticket);
}

static void released(void *ctx, const struct node_answer *a)
{
    (void)ctx, (void)a;
}

/* Frees the writer, unless this node has closed the connection because it stops: the program then
 * continues its transaction through another node. */
static void disconnected(struct api_op *op)
{
    struct hold *h = LIST_ENTRY(op, struct hold, op);

    if (!h->owner->conn->api->stopping)
        report(h, WIRE_STEP_ROLLBACK, released, NULL);
    hold_free(h);
}

/* Nothing to do: the next byte is sent after the next report. */
static void part_sent(struct api_op *op)
{
    (void)op;
}

void api_pages_hold(struct api_request *r, uint64_t number)
{
    struct hold *h = api_op_begin(r, sizeof(*h));

    if (!h)
        return;
    h->op.disconnected = disconnected;
    h->op.part_sent = part_sent;
    h->owner = r;
    h->transaction = number;
    env_timer_init(&h->timer, r->conn->api->env, timer_fired, h);
    timer_arm(h);
    api_conn_cancelable(r->conn);
}
