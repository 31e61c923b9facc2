/* api_pages.c — /db/pages/read and /db/pages/write, the endpoints of librqlite (rq/wire/pages.h,
 * docs/decisions/0036). The node keeps nothing for a client, so each request may go to any node.
 *
 *   SYNC     a linearizable read
 *   READ     a read that waits for the index of its version
 *   LOCK     step BEGIN, then a SYNC that waits for all that the writer has done before
 *   UNLOCK   step ROLLBACK
 *   COMMIT   step COMMIT, whose idempotency key is the number of the transaction
 *
 * Called by api_route.c. LOOP. */
#include "api_transaction.h"

#include <rq/util/endian.h>
#include <rq/wire/pages.h>

struct pages {
    struct api_op op; /* must be the first field */
    struct wire_pages_request request;
    struct api_request *owner;
    bool locked; /* LOCK: the writer was obtained */
};

static void transaction_end(const struct api_request *r, uint64_t transaction)
{
    api_writer_release(r->conn->api, transaction, api_auth_user(r), api_auth_password(r));
}

static void writer_release(const struct api_request *r, const struct pages *p)
{
    if (p->request.operation == WIRE_PAGES_LOCK)
        transaction_end(r, p->request.transaction);
}

static void disconnected(struct api_op *op)
{
    struct pages *p = LIST_ENTRY(op, struct pages, op);

    writer_release(p->owner, p);
    mem_free(p);
}

/* 400 and 507 mean that this attempt has changed nothing. After 503 it is repeated. */
static int status_of(int rc)
{
    switch (rc) {
    case ERR_SQL:
    case ERR_PROTOCOL:
    case ERR_VERSION:
        return 400;
    case ERR_DENIED:
        return 401;
    case ERR_ABORTED:
        return 409;
    case ERR_NOT_FOUND:
        return 410;
    case ERR_BUSY:
        return 423;
    case ERR_NOSPC:
    case ERR_TOO_BIG:
        return 507;
    default:
        return 503;
    }
}

static void respond(struct api_request *r, struct pages *p, const struct node_answer *a)
{
    const enum wire_pages_operation operation = p->request.operation;
    const uint8_t kind = a->body.len > 0 ? a->body.data[0] : 0;
    struct buf *text = &r->conn->text;

    if (a->rc)
        writer_release(r, p);
    (void)api_op_end(&p->op);
    mem_free(p);
    if (a->rc) {
        api_reply_text(r, status_of(a->rc), a->text ? a->text : err_text_of(a->rc));
    } else if (operation < WIRE_PAGES_UNLOCK) {
        api_reply(r, &(struct api_reply){.status = 200,
                                         .content_type = "application/octet-stream",
                                         .parts = {a->body}});
    } else if (operation == WIRE_PAGES_COMMIT && kind != API_BODY_RESULTS &&
               kind != API_BODY_REPLAYED) {
        api_reply_text(r, kind == API_BODY_KEY_REUSED ? 400 : 503, "the commit has no result");
    } else {
        struct wire_pages_reply reply = {.version.index = a->raft_index};
        if (kind == API_BODY_REPLAYED && a->body.len > 8)
            reply.version.index = get_u64(a->body.data + 1);
        else if (operation == WIRE_PAGES_COMMIT && a->body.len > 8) /* appended by the writer */
            reply.version.sum = get_u64(a->body.data + a->body.len - 8);
        buf_reset(text, 4096);
        wire_pages_reply_put(text, &reply);
        api_reply_buf(r, "application/octet-stream", text);
    }
}

static void replied(void *ctx, const struct node_answer *a);

static void submit(struct api_request *r, struct pages *p, enum wire_step step, uint64_t wait_index)
{
    struct api_conn *c = r->conn;
    uint8_t key[2 + 8] = {WIRE_KEY_OF_NODE, 'p'};

    put_u64(key + 2, p->request.transaction);
    buf_reset(&c->payload, 64 * 1024);
    int rc =
        wire_cmd_pages(&c->payload, step ? WIRE_CMD_REQUEST : WIRE_CMD_QUERY,
                       slice_of(key, step == WIRE_STEP_COMMIT ? sizeof(key) : 0), r->message->body);
    const struct node_request request = {
        .f = {.kind = step ? WIRE_REQUEST : WIRE_QUERY,
              .level = p->request.operation == WIRE_PAGES_READ ? WIRE_LEVEL_NONE
                                                               : WIRE_LEVEL_LINEARIZABLE,
              .timeout_ms = api_params_timeout_ms(&r->params),
              .linearizable_timeout_ms = 10000,
              .wait_index = wait_index,
              .repeated = step == WIRE_STEP_COMMIT,
              .begin_index = p->request.version.index,
              .payload = buf_slice(&c->payload),
              .user = api_auth_user(r),
              .password = api_auth_password(r),
              .session = {.own = step != WIRE_STEP_NONE},
              .step = step,
              .transaction = step ? p->request.transaction : 0},
        .waits_while_connected = true,
    };
    if (rc == 0)
        rc = c->api->node ? node_submit(c->api->node, &request, replied, c, &r->ticket)
                          : ERR_NOT_READY;
    if (rc)
        respond(r, p, &(struct node_answer){.rc = rc});
}

static void replied(void *ctx, const struct node_answer *a)
{
    struct api_request *r = &((struct api_conn *)ctx)->request;
    struct pages *p = LIST_ENTRY(r->op, struct pages, op);

    r->ticket = 0;
    if (a->rc == 0 && p->request.operation == WIRE_PAGES_LOCK && !p->locked) {
        p->locked = true;
        submit(r, p, WIRE_STEP_NONE, a->raft_index);
    } else {
        respond(r, p, a);
    }
}

static void handle(struct api_request *r, bool writes)
{
    static const enum wire_step steps[] = {[WIRE_PAGES_LOCK] = WIRE_STEP_BEGIN,
                                           [WIRE_PAGES_UNLOCK] = WIRE_STEP_ROLLBACK,
                                           [WIRE_PAGES_COMMIT] = WIRE_STEP_COMMIT};
    struct wire_pages_request q;

    if (wire_pages_request_get(r->message->body, &q) ||
        (q.operation >= WIRE_PAGES_LOCK) != writes) {
        api_reply_text(r, 400, "this is no request of librqlite, or one of another version");
        return;
    }
    if (q.operation == WIRE_PAGES_LOCK && q.list.len > 0) /* an earlier attempt */
        transaction_end(r, get_u64(q.list.data));
    struct pages *p = api_op_begin(r, sizeof(*p));
    if (!p)
        return;
    p->op.disconnected = disconnected;
    p->owner = r;
    p->request = q;
    api_conn_cancelable(r->conn);
    submit(r, p, steps[q.operation], q.operation == WIRE_PAGES_READ ? q.version.index : 0);
}

void api_pages_read(struct api_request *r)
{
    handle(r, false);
}

void api_pages_write(struct api_request *r)
{
    handle(r, true);
}
