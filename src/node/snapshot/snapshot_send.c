/* snapshot_send.c — sends the stored snapshot to a node whose log is too old.
 *
 *   SNAPSHOT_REQ (all chunks before `next` are stored) ─► space in the window
 *     ─► READ: create a chunk ─► SNAPSHOT_RES, one at a time on the connection ─► …
 *
 * The receiver opens a separate connection, so that Raft messages do not wait for a chunk. Up to a
 * window of chunks is created in advance and kept until the receiver acknowledges them. If the
 * connection is lost, the transfer waits for ACK_TIMEOUT_MS and continues on another one with the
 * requested chunk. The transfer fails if no request arrives for as long, or if the receiver is
 * slower than the pages change. */
#include "node_int.h"

enum { SENDERS_MAX = 4, ACK_TIMEOUT_MS = 20 * 1000, PAUSE_MS = 20 };

struct snapshot_sent_chunk {
    struct buf bytes;
    bool packed;
};

struct snapshot_sender {
    struct snapshot_task task;
    struct list link;
    raft_id to;
    uint64_t transfer;
    peer_conn conn; /* 0: the connection is lost */
    uint32_t stream;
    uint32_t acked, sent, made; /* numbers of chunks: acknowledged; sent; created */
    uint32_t window;
    bool zstd, last, over; /* last: the newest chunk is the last one */
    bool repeats;          /* the pages were sent twice on average */
    bool nothing;          /* the last job created no chunk */
    struct snapshot_source *send;
    struct snapshot_sent_chunk ring[NODE_SNAPSHOT_WINDOW]; /* chunks acked .. made - 1 */
    struct buf raw;
    struct env_timer timeout, pause;
};

static struct snapshot_sender *sender_of(struct snapshot_task *t)
{
    return LIST_ENTRY(t, struct snapshot_sender, task);
}

static struct snapshot_sent_chunk *chunk_of(struct snapshot_sender *l, uint32_t number)
{
    return &l->ring[number % NODE_SNAPSHOT_WINDOW];
}

/* ---- end of a transfer ----------------------------------------------------------------------- */

static void sender_free(struct snapshot_sender *l)
{
    ASSERT(!l->send);
    ASSERT(l->task.node->snapshot.sender_count > 0);
    env_timer_disarm(&l->timeout);
    env_timer_disarm(&l->pause);
    list_remove(&l->link);
    l->task.node->snapshot.sender_count--;
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_fini(&l->ring[i].bytes);
    buf_fini(&l->raw);
    mem_free(l);
}

static void sender_end_run(struct snapshot_task *t)
{
    snapshot_source_end(sender_of(t)->send);
    sender_of(t)->send = NULL;
}

static void sender_end_done(struct snapshot_task *t)
{
    ASSERT(sender_of(t)->over);
    sender_free(sender_of(t));
}

static void sender_end(struct snapshot_sender *l)
{
    l->over = true;
    l->conn = 0;
    env_timer_disarm(&l->timeout);
    env_timer_disarm(&l->pause);
    if (!l->task.queued) /* otherwise done() of the task calls this function again */
        snapshot_tasks_submit(l->task.node, &l->task, ENV_LANE_READ, sender_end_run,
                              sender_end_done);
}

static void res_send(struct node *n, peer_conn c, uint32_t stream,
                     const struct wire_snapshot_res *res)
{
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_SNAPSHOT_RES, stream);

    if (!out)
        return;
    (void)wire_snapshot_res_put(out, res);
    (void)peer_frame_send(n->peers, c);
}

static void refuse(struct node *n, peer_conn c, uint32_t stream, int rc, const char *text)
{
    struct wire_snapshot_res res = {.rc = rc, .text = slice_str(text)};
    res_send(n, c, stream, &res);
}

static void sender_fail(struct snapshot_sender *l, int rc, const char *text)
{
    ASSERT(!l->over);
    env_warn(l->task.node->env, "snapshot", "sending a snapshot failed: %s", text);
    if (rc == ERR_CORRUPT)
        repair_on_damage(l->task.node, text);
    l->task.node->counters.snapshot_send.failed++;
    if (l->conn)
        refuse(l->task.node, l->conn, l->stream, rc, text);
    sender_end(l);
}

static void timed_out(struct env_timer *timer)
{
    struct snapshot_sender *l = timer->ctx;

    if (l->conn && l->sent == l->acked) /* the delay is caused by this node */
        env_timer_arm(timer, ACK_TIMEOUT_MS * ENV_MS_NS);
    else
        sender_fail(l, ERR_TIMEOUT, "the receiver acknowledged no chunk for 20 seconds");
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static void sender_progress(struct snapshot_sender *l);

static void make_run(struct snapshot_task *t)
{
    struct snapshot_sender *l = sender_of(t);

    ASSERT(!l->last);
    if (!l->send)
        t->rc = snapshot_source_begin(t->node->snapshot.stored.store, &l->send);
    buf_reset(&l->raw, NODE_CHUNK_MAX);
    if (t->rc == 0)
        t->rc = snapshot_source_next(l->send, t->node->config.snapshot_chunk_bytes, &l->raw,
                                     &l->last, &t->why);
    l->nothing = buf_len(&l->raw) == 0;
    l->repeats = t->rc == 0 && snapshot_source_repeats(l->send);
    if (t->rc || l->nothing)
        return;
    struct snapshot_sent_chunk *c = chunk_of(l, l->made);
    ASSERT(buf_len(&c->bytes) == 0);
    c->packed = l->zstd && snapshot_pack(buf_slice(&l->raw), &c->bytes) == 0;
    if (!c->packed) {
        struct buf swap = c->bytes;
        c->bytes = l->raw;
        l->raw = swap;
    }
}

static void made(struct snapshot_task *t)
{
    struct snapshot_sender *l = sender_of(t);
    struct node *n = t->node;

    if (n->phase != NODE_OPEN)
        return;
    if (l->over) {
        sender_end(l);
    } else if (t->rc) {
        sender_fail(l, t->rc, t->why.text[0] ? t->why.text : err_text_of(t->rc));
    } else if (l->nothing) { /* the stored snapshot is being updated */
        env_timer_arm(&l->pause, PAUSE_MS * ENV_MS_NS);
    } else {
        if (l->repeats)
            n->snapshot.policy.late_receiver = l->to;
        ASSERT(l->made - l->acked < l->window);
        l->made++;
        sender_progress(l);
    }
}

static void pause_ended(struct env_timer *timer)
{
    sender_progress(timer->ctx);
}

/* Sends the next chunk if the connection is idle, and creates another one if the window has
 * space. */
static void sender_progress(struct snapshot_sender *l)
{
    struct node *n = l->task.node;

    ASSERT(!l->over);
    ASSERT(l->acked <= l->sent);
    ASSERT(l->sent <= l->made);
    ASSERT(l->window <= NODE_SNAPSHOT_WINDOW);
    if (l->conn && l->sent < l->made && peer_pending(n->peers, l->conn) == 0) {
        const struct snapshot_sent_chunk *c = chunk_of(l, l->sent);
        struct wire_snapshot_res res = {.transfer = l->transfer,
                                        .seq = l->sent,
                                        .packed = c->packed,
                                        .chunk = buf_slice(&c->bytes)};
        res_send(n, l->conn, l->stream, &res);
        n->counters.snapshot_send.chunks++;
        n->counters.snapshot_send.bytes += res.chunk.len;
        l->sent++;
    }
    if (l->conn && l->sent < l->made)
        peer_drained_want(n->peers, l->conn);
    if (l->task.queued || l->last || l->made - l->acked >= l->window || env_timer_armed(&l->pause))
        return;
    buf_reset(&chunk_of(l, l->made)->bytes, NODE_CHUNK_MAX);
    chunk_of(l, l->made)->packed = false;
    snapshot_tasks_submit(n, &l->task, ENV_LANE_READ, make_run, made);
}

/* ---- requests -------------------------------------------------------------------------------- */

static struct snapshot_sender *sender_new(struct node *n, raft_id to)
{
    struct snapshot_sender *l =
        n->snapshot.sender_count < SENDERS_MAX ? mem_zalloc(sizeof(*l)) : NULL;

    if (!l)
        return NULL;
    l->task.node = n;
    l->to = to;
    do
        l->transfer = env_random_u64(n->env);
    while (l->transfer == 0);
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_init(&l->ring[i].bytes, NODE_CHUNK_MAX);
    buf_init(&l->raw, NODE_CHUNK_MAX);
    env_timer_init(&l->timeout, n->env, timed_out, l);
    env_timer_init(&l->pause, n->env, pause_ended, l);
    list_push_back(&n->snapshot.senders, &l->link);
    n->snapshot.sender_count++;
    return l;
}

static struct snapshot_sender *sender_find(struct node *n, raft_id to, uint64_t transfer)
{
    for (struct list *at = n->snapshot.senders.next; at != &n->snapshot.senders; at = at->next) {
        struct snapshot_sender *l = LIST_ENTRY(at, struct snapshot_sender, link);
        if (!l->over && l->to == to && (transfer == 0 || l->transfer == transfer))
            return l;
    }
    return NULL;
}

bool snapshot_send_is_active(struct node *n, raft_id to)
{
    return sender_find(n, to, 0) != NULL;
}

/* Returns NULL if the request was refused; the receiver gets the reason. */
static struct snapshot_sender *sender_begin(struct node *n, const struct peer_conns_entry *from,
                                            uint32_t stream, const struct wire_snapshot_req *q)
{
    struct snapshot_sender *l;

    /* … or it contains the configuration of a former cluster. */
    if (n->snapshot.stored.index < q->index || n->snapshot.policy.wanted) {
        snapshot_take_request(n);
        refuse(n, from->conn, stream, ERR_BUSY,
               "the stored snapshot is older than what is asked for");
        return NULL;
    }
    if ((l = sender_find(n, from->id, 0))) /* the receiver starts again */
        sender_end(l);
    l = sender_new(n, from->id);
    if (!l) {
        refuse(n, from->conn, stream, ERR_FULL, "too many snapshots are being sent");
        return NULL;
    }
    if (n->snapshot.policy.last_receiver == from->id) /* the last one may not have been enough */
        n->snapshot.policy.late_receiver = from->id;
    n->snapshot.policy.last_receiver = from->id;
    l->zstd = q->zstd && n->config.compress_snapshots;
    l->window = q->window < NODE_SNAPSHOT_WINDOW ? q->window : NODE_SNAPSHOT_WINDOW;
    return l;
}

void snapshot_send_on_request(struct node *n, peer_conn c, const struct wire_frame *frame)
{
    const struct peer_conns_entry *from = peer_conns_find(n, c);
    struct wire_snapshot_req q;

    if (!from || wire_snapshot_req_get(frame->body, &q))
        return;
    struct snapshot_sender *l = q.transfer ? sender_find(n, from->id, q.transfer)
                                           : sender_begin(n, from, frame->stream, &q);
    if (!l) {
        if (q.transfer)
            refuse(n, c, frame->stream, ERR_NOT_FOUND, "unknown snapshot transfer");
        return;
    }
    if (q.next < l->acked || q.next > l->sent) {
        sender_fail(l, ERR_PROTOCOL, "the requested chunk is out of order");
        return;
    }
    l->acked = q.next;
    if (c != l->conn) {
        n->counters.snapshot_send.resumed += q.transfer != 0;
        l->conn = c;
        l->stream = frame->stream;
        l->sent = q.next;
    }
    env_timer_arm(&l->timeout, ACK_TIMEOUT_MS * ENV_MS_NS);
    /* While the task is queued, `last` belongs to its lane. */
    if (!l->task.queued && l->last && l->acked == l->made)
        sender_end(l);
    else
        sender_progress(l);
}

void snapshot_send_on_drained(struct node *n, peer_conn c)
{
    for (struct list *at = n->snapshot.senders.next; at != &n->snapshot.senders; at = at->next)
        if (LIST_ENTRY(at, struct snapshot_sender, link)->conn == c)
            sender_progress(LIST_ENTRY(at, struct snapshot_sender, link));
}

void snapshot_send_on_disconnect(struct node *n, peer_conn c)
{
    for (struct list *at = n->snapshot.senders.next; at != &n->snapshot.senders; at = at->next)
        if (LIST_ENTRY(at, struct snapshot_sender, link)->conn == c)
            LIST_ENTRY(at, struct snapshot_sender, link)->conn = 0;
}

/* ---- start and stop of the node -------------------------------------------------------------- */

/* Stops the timers. */
void snapshot_send_stop(struct node *n)
{
    for (struct list *at = n->snapshot.senders.next; at != &n->snapshot.senders; at = at->next) {
        env_timer_disarm(&LIST_ENTRY(at, struct snapshot_sender, link)->timeout);
        env_timer_disarm(&LIST_ENTRY(at, struct snapshot_sender, link)->pause);
    }
}

/* Closes what keeps the stored snapshot open. Called in a lane when nothing else runs. */
void snapshot_send_close(struct node *n)
{
    for (struct list *at = n->snapshot.senders.next; at != &n->snapshot.senders; at = at->next) {
        snapshot_source_end(LIST_ENTRY(at, struct snapshot_sender, link)->send);
        LIST_ENTRY(at, struct snapshot_sender, link)->send = NULL;
    }
}

void snapshot_send_fini(struct node *n)
{
    while (!list_empty(&n->snapshot.senders))
        sender_free(LIST_ENTRY(n->snapshot.senders.next, struct snapshot_sender, link));
    ASSERT(n->snapshot.sender_count == 0);
}
