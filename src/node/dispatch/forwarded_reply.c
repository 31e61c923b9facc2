/* forwarded_reply.c — sends the replies to a request that another node has forwarded to this one.
 *
 *   reply that fits into one frame ────────────────────────────► FORWARD_RES, end
 *   longer: SENDING: a frame each time the connection is idle ─► FORWARD_RES ─┬─► end
 *              ▲                                                 with `more`  ▼
 *              └─────── next part ◄── RUNNING ◄── FORWARD_PULL ◄────────── PART_SENT
 *
 * So other messages for that node, such as those of Raft, wait for at most one such frame. A short
 * reply also goes through SENDING if half of the connection's output is in use.
 *
 * A FORWARD_PULL with `stop`, or the loss of the connection, ends the request at any time. */
#include "dispatch_module_int.h"

enum { FRAME_MIN = 16 };

static size_t frame_bytes(const struct node *n)
{
    size_t quarter = n->config.part_bytes / 4; /* 64 KB with the default part size */
    return quarter > FRAME_MIN ? quarter : FRAME_MIN;
}

void forwarded_reply_init(struct forwarded_reply *r, struct node *n, peer_conn c, uint32_t stream,
                          void (*over)(struct forwarded_reply *r))
{
    memset(r, 0, sizeof(*r));
    list_init(&r->link);
    buf_init(&r->unsent, HTTP_RESULT_BYTES); /* the largest of any kind */
    r->node = n;
    r->conn = c;
    r->stream = stream;
    r->over = over;
}

void forwarded_reply_started(struct forwarded_reply *r)
{
    ASSERT(r->ticket != 0 && r->state == REPLY_RUNNING);
    list_push_back(&r->node->dispatch->forwarded_replies, &r->link);
}

static void reply_over(struct forwarded_reply *r)
{
    list_remove(&r->link);
    buf_fini(&r->unsent);
    r->over(r);
}

/* Cancels the request, because no reply can be delivered. */
static void reply_drop(struct forwarded_reply *r)
{
    if (r->ticket)
        node_abandon(r->node, r->ticket); /* no effect if the request has ended */
    reply_over(r);
}

static struct forwarded_reply *reply_find(struct node *n, peer_conn c, uint32_t stream)
{
    for (struct list *l = n->dispatch->forwarded_replies.next; l != &n->dispatch->forwarded_replies;
         l = l->next) {
        struct forwarded_reply *r = LIST_ENTRY(l, struct forwarded_reply, link);
        if (r->conn == c && r->stream == stream)
            return r;
    }
    return NULL;
}

/* ---- sending replies ------------------------------------------------------------------------- */

static bool answer_send(const struct forwarded_reply *r, const struct wire_forward_answer *a)
{
    struct buf *out = peer_frame_begin(r->node->peers, r->conn, WIRE_FORWARD_RES, r->stream);

    if (!out)
        return false;
    (void)wire_forward_answer_put(out, a);
    return peer_frame_send(r->node->peers, r->conn) == 0;
}

/* Continues after the attempt to send a FORWARD_RES. A failure closes the connection, because the
 * other node would wait for the reply for as long as it is connected. */
static void answer_over(struct forwarded_reply *r, bool sent)
{
    r->state = REPLY_PART_SENT;
    if (!sent) {
        peer_conn_close(r->node->peers, r->conn);
        reply_drop(r);
    } else if (!r->answer.more) {
        reply_over(r);
    }
}

/* Sends the next frame of a long reply: a FORWARD_PART, or the FORWARD_RES with the rest. */
static void unsent_send(struct forwarded_reply *r)
{
    struct node *n = r->node;
    struct slice left = buf_slice(&r->unsent);
    size_t max = frame_bytes(n);

    ASSERT(r->state == REPLY_SENDING);
    if (r->answer.rc == 0 && left.len > max) {
        struct slice chunk = slice_of(left.data, max);
        if (peer_send(n->peers, r->conn, WIRE_FORWARD_PART, r->stream, chunk)) {
            answer_over(r, false);
            return;
        }
        buf_consume(&r->unsent, max);
        list_remove(&r->link);
        list_push_back(&n->dispatch->forwarded_replies,
                       &r->link); /* the replies on one connection take turns */
        return;
    }
    struct wire_forward_answer a = r->answer;
    a.text = a.body = slice_of(NULL, 0);
    if (r->answer.rc)
        a.text = left;
    else
        a.body = left;
    bool sent = answer_send(r, &a);
    buf_reset(&r->unsent, 0);
    answer_over(r, sent);
}

static struct forwarded_reply *sending_next(struct node *n, peer_conn c)
{
    for (struct list *l = n->dispatch->forwarded_replies.next; l != &n->dispatch->forwarded_replies;
         l = l->next) {
        struct forwarded_reply *r = LIST_ENTRY(l, struct forwarded_reply, link);
        if (r->conn == c && r->state == REPLY_SENDING)
            return r;
    }
    return NULL;
}

void forwarded_reply_on_drained(struct node *n, peer_conn c)
{
    struct forwarded_reply *r = sending_next(n, c);

    if (!r)
        return;
    unsent_send(r);
    if (sending_next(n, c))
        peer_drained_want(n->peers, c);
}

/* Keeps a copy of the reply, to send it frame by frame whenever the connection is idle. */
static void unsent_begin(struct forwarded_reply *r, const struct wire_forward_answer *a)
{
    if (!peer_conns_find(r->node, r->conn)) {
        reply_drop(r); /* a lost connection never becomes idle */
        return;
    }
    const struct mem_scope outer =
        mem_enter(node_memory_account(r->node, a->database_id, NODE_MEMORY_EXECUTION), MEM_COUNTED);
    const int rc = buf_append_slice(&r->unsent, a->rc ? a->text : a->body);
    (void)mem_leave(outer);
    if (rc) {
        struct wire_forward_answer failed = {.rc = ERR_RESET,
                                             .text = slice_str(NODE_REPLY_LOST_TEXT)};
        if (!answer_send(r, &failed))
            peer_conn_close(r->node->peers, r->conn);
        reply_drop(r);
        return;
    }
    r->state = REPLY_SENDING;
    peer_drained_want(r->node->peers, r->conn);
}

void forwarded_reply_send(void *ctx, const struct node_answer *a)
{
    struct forwarded_reply *r = ctx;
    struct wire_forward_answer answer = {
        .rc = a->rc,
        .more = a->more,
        .raft_index = a->raft_index,
        .database_id = a->database_id,
        .phases = a->phases,
        .session = a->session,
        .in_transaction = a->in_transaction,
        .is_suspended = a->is_suspended,
        .receipt_bytes = a->receipt_bytes,
        .outcome = a->outcome,
        .text = a->rc ? slice_str(a->reason) : slice_of(NULL, 0),
        .body = a->body,
    };

    ASSERT(r->state == REPLY_RUNNING || a->rc != 0);
    r->answer = answer;
    buf_reset(&r->unsent, 0); /* the request failed while a part was being sent */
    list_remove(&r->link);
    list_push_back(&r->node->dispatch->forwarded_replies, &r->link);
    if (a->body.len > frame_bytes(r->node) ||
        peer_pending(r->node->peers, r->conn) > r->node->config.limits.peer_output_bytes / 2)
        unsent_begin(r, &answer);
    else
        answer_over(r, answer_send(r, &answer));
}

/* ---- requests for more, and the end ---------------------------------------------------------- */

void forwarded_reply_next_part(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct forwarded_reply *r = reply_find(n, c, f->stream);
    struct wire_forward_pull p;

    /* The request has ended, or the frame is malformed: then the timeout ends the request. */
    if (!r || wire_forward_pull_get(f->body, &p))
        return;
    if (p.stop) {
        reply_drop(r);
    } else if (p.cancel) {
        if (r->state == REPLY_RUNNING)
            node_cancel(n, r->ticket);
    } else if (r->state == REPLY_PART_SENT) {
        r->state = REPLY_RUNNING;
        node_request_next_part(n, r->ticket);
    }
}

void forwarded_reply_on_disconnect(struct node *n, peer_conn c)
{
    for (struct list *l = n->dispatch->forwarded_replies.next, *next;
         l != &n->dispatch->forwarded_replies; l = next) {
        next = l->next;
        struct forwarded_reply *r = LIST_ENTRY(l, struct forwarded_reply, link);
        if (r->conn == c)
            reply_drop(r);
    }
}

void forwarded_reply_fini(struct node *n)
{
    while (!list_empty(&n->dispatch->forwarded_replies))
        reply_over(LIST_ENTRY(n->dispatch->forwarded_replies.next, struct forwarded_reply, link));
}
