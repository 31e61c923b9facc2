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

static void writer_release(const struct api_request *r, const struct pages *p)
{
    if (p->request.operation == WIRE_PAGES_LOCK)
        api_writer_release(r, p->request.transaction);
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
    case ERR_NO_DATABASE:
        return 404;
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
    struct buf *text = &r->conn->text;

    if (a->rc)
        writer_release(r, p);
    (void)api_op_end(&p->op);
    mem_free(p);
    if (a->rc) {
        api_reply_text(r, status_of(a->rc), a->text ? a->text : err_text_of(a->rc));
    } else if (operation != WIRE_PAGES_UNLOCK) {
        api_reply(r, &(struct api_reply){.status = 200,
                                         .content_type = "application/octet-stream",
                                         .parts = {a->body}});
    } else {
        buf_reset(text, 4096);
        wire_pages_reply_put(text, &(struct wire_pages_reply){0});
        api_reply_buf(r, "application/octet-stream", text);
    }
}

static void replied(void *ctx, const struct node_answer *a);

static void submit(struct api_request *r, struct pages *p, enum wire_step step, uint64_t wait_index)
{
    struct api_conn *c = r->conn;
    struct node_request request = api_node_request(r, WIRE_PAGES, r->message->body);
    if (p->request.operation == WIRE_PAGES_READ)
        request.f.level = WIRE_LEVEL_NONE;
    request.f.wait_index = wait_index;
    request.f.repeated = step == WIRE_STEP_COMMIT;
    request.f.begin_index = p->request.version.index;
    request.f.session.own = step != WIRE_STEP_NONE;
    request.f.step = step;
    request.f.transaction = step ? p->request.transaction : 0;
    request.waits_while_connected = true;
    int rc = api_submit(c->api, &request, replied, c, &r->ticket);
    if (rc)
        respond(r, p, &(struct node_answer){.rc = rc});
}

static void replied(void *ctx, const struct node_answer *a)
{
    struct api_request *r = &((struct api_conn *)ctx)->request;
    struct pages *p = LIST_ENTRY(r->op, struct pages, op);
    struct wire_pages_reply tip;

    r->ticket = 0;
    if (a->rc || p->request.operation != WIRE_PAGES_LOCK || p->locked) {
        respond(r, p, a);
    } else if (wire_pages_reply_get(a->body, WIRE_PAGES_COMMIT, &tip)) {
        respond(r, p, &(struct node_answer){.rc = ERR_PROTOCOL});
    } else {
        p->locked = true;
        submit(r, p, WIRE_STEP_NONE, tip.version.index);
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
        api_writer_release(r, get_u64(q.list.data));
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
