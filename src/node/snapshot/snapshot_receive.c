/* snapshot_receive.c — receives a snapshot from another node (its snapshot_send.c), because the
 * leader offers one in place of deleted log entries, or because the local data is damaged.
 *
 *   requested ─► open a connection ─► SNAPSHOT_REQ 0 ─► chunks, up to a window of them in flight
 *   ─► READ: write to the files of the next snapshot, with pauses (io_throttle.c)
 *   ─► SNAPSHOT_REQ (all chunks before `next` are stored) … ─► durable ─► snapshot_install.c
 *
 * A lost connection is opened again, and the transfer continues with the first chunk that was not
 * stored, as long as the sender keeps the transfer. If the sender was restarted, or another node is
 * leader by then, the transfer starts again. */
#include "node_int.h"

enum { POLL_MS = 200, TIMEOUT_MS = 20 * 1000 };

static struct snapshot_receiver *receiver_of(struct snapshot_task *t)
{
    return LIST_ENTRY(t, struct snapshot_receiver, task);
}

/* ---- end of a transfer ----------------------------------------------------------------------- */

static void disconnect(struct node *n)
{
    if (n->snapshot.receiver.conn)
        peer_conn_close(n->peers, n->snapshot.receiver.conn);
    n->snapshot.receiver.conn = 0;
}

static void drop_run(struct snapshot_task *t)
{
    snapshot_sink_end(receiver_of(t)->receive);
    receiver_of(t)->receive = NULL;
}

static void dropped(struct snapshot_task *t)
{
    ASSERT(receiver_of(t)->over);
    ASSERT(!receiver_of(t)->receive);
    receiver_of(t)->active = false;
}

static void receiver_drop(struct node *n)
{
    ASSERT(n->snapshot.receiver.over);
    ASSERT(n->snapshot.receiver.conn == 0);
    snapshot_tasks_submit(n, &n->snapshot.receiver.task, ENV_LANE_READ, drop_run, dropped);
}

static void receiver_end(struct node *n, const char *why)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;

    ASSERT(receiver->active);
    ASSERT(!receiver->over);
    env_warn(n->env, "snapshot", "receiving a snapshot failed: %s", why);
    n->counters.snapshot_receive.failed++;
    env_timer_disarm(&receiver->timer);
    disconnect(n);
    receiver->over = true;
    io_throttle_stop(&receiver->throttle);
    if (!receiver->task.queued) /* otherwise done() of the task does it */
        receiver_drop(n);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static void request_send(struct node *n)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;

    ASSERT(receiver->connected);
    ASSERT(!receiver->over);
    struct buf *out =
        peer_frame_begin(n->peers, receiver->conn, WIRE_SNAPSHOT_REQ, receiver->stream);
    struct wire_snapshot_req q = {.transfer = receiver->transfer,
                                  .index = receiver->index,
                                  .next = receiver->next,
                                  .window = NODE_SNAPSHOT_WINDOW,
                                  .zstd = true};
    if (!out)
        return; /* the lost connection, or the timer, is handled elsewhere */
    (void)wire_snapshot_req_put(out, &q);
    (void)peer_frame_send(n->peers, receiver->conn);
}

static void chunk_run(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);
    struct snapshot_chunk *c = &receiver->ring[receiver->next % NODE_SNAPSHOT_WINDOW];
    struct slice chunk = buf_slice(&c->bytes);
    uint64_t began_ns = env_now_ns(t->node->env);

    ASSERT(!receiver->complete);
    if (!receiver->receive)
        t->rc = snapshot_sink_begin(t->node->snapshot.stored.store, &receiver->receive);
    if (t->rc == 0 && c->packed) {
        t->rc = snapshot_unpack(chunk, &receiver->raw);
        chunk = buf_slice(&receiver->raw);
    }
    if (t->rc == 0)
        t->rc = snapshot_sink_chunk(receiver->receive, chunk, &receiver->complete, &t->why);
    receiver->chunk_bytes += chunk.len;
    if (t->rc == 0 && receiver->chunk_bytes >= receiver->throttle.chunk_bytes) {
        receiver->chunk_bytes = 0;
        t->rc = snapshot_sink_flush(receiver->receive);
        io_throttle_measured(&receiver->throttle, env_now_ns(t->node->env) - began_ns);
    }
    if (t->rc == 0 && receiver->complete)
        t->rc = snapshot_sink_finalize(receiver->receive);
}

static void chunk_done(struct snapshot_task *t);

static void chunk_take(struct node *n)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;

    ASSERT(receiver->arrived - receiver->next <= NODE_SNAPSHOT_WINDOW);
    if (!receiver->task.queued && !env_timer_armed(&receiver->throttle.timer) &&
        receiver->next < receiver->arrived)
        io_throttle_submit(&receiver->throttle, false, chunk_run, chunk_done);
}

static void receiver_complete(struct node *n)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;
    struct snapshot_sink *receive = receiver->receive;

    ASSERT(receiver->complete);
    ASSERT(receive);
    ASSERT(!env_timer_armed(&receiver->throttle.timer));
    env_timer_disarm(&receiver->timer);
    disconnect(n);
    receiver->receive = NULL;
    receiver->active = false;
    snapshot_install_start(n, receive);
}

static void chunk_done(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);
    struct node *n = t->node;

    ASSERT(receiver->active);
    if (n->phase != NODE_OPEN)
        return;
    if (receiver->over) {
        receiver_drop(n);
        return;
    }
    if (t->rc) {
        receiver_end(n, t->why.text[0] ? t->why.text : err_text_of(t->rc));
        return;
    }
    PROBE(CHUNK_STORED, !receiver->complete);
    ASSERT(receiver->next < receiver->arrived);
    receiver->next++;
    receiver->contact_ns = env_now_ns(n->env);
    if (receiver->connected)
        request_send(n);
    if (receiver->complete)
        receiver_complete(n);
    else
        chunk_take(n);
}

void snapshot_receive_on_reply(struct node *n, peer_conn c, const struct wire_frame *frame)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;
    struct wire_snapshot_res res;

    if (!receiver->active || receiver->over || c != receiver->conn ||
        frame->stream != receiver->stream)
        return;
    receiver->contact_ns = env_now_ns(n->env);
    int rc = wire_snapshot_res_get(frame->body, &res);
    if (rc == 0 && res.rc) {
        char text[WIRE_TEXT_MAX + 1];
        (void)snprintf(text, sizeof(text), "%.*s", (int)res.text.len, (const char *)res.text.data);
        receiver_end(n, text);
        return;
    }
    if (rc || res.seq != receiver->arrived ||
        receiver->arrived - receiver->next >= NODE_SNAPSHOT_WINDOW ||
        (receiver->transfer && res.transfer != receiver->transfer)) {
        receiver_end(n, "the reply does not match the request");
        return;
    }
    struct snapshot_chunk *chunk = &receiver->ring[receiver->arrived % NODE_SNAPSHOT_WINDOW];
    receiver->transfer = res.transfer;
    chunk->packed = res.packed;
    buf_reset(&chunk->bytes, NODE_CHUNK_MAX);
    if (buf_append_slice(&chunk->bytes, res.chunk)) {
        receiver_end(n, err_text_of(chunk->bytes.failed));
        return;
    }
    n->counters.snapshot_receive.chunks++;
    n->counters.snapshot_receive.bytes += res.chunk.len;
    receiver->arrived++;
    chunk_take(n);
}

/* ---- the connection -------------------------------------------------------------------------- */

/* Uses the address that the node advertised first. A joining node has no configuration, and the
 * configuration can contain an old address. */
static const char *addr_of(struct node *n, raft_id id)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_member *m = conf ? conf_member_by_id(conf, id) : NULL;

    for (uint32_t i = 0; i < n->replication.conn_count; i++)
        if (n->replication.conns[i].id == id && n->replication.conns[i].raft_addr[0] != '\0')
            return n->replication.conns[i].raft_addr;
    return m ? m->addr : NULL;
}

static void receiver_dial(struct node *n)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;
    const char *addr = addr_of(n, receiver->from);

    ASSERT(receiver->active);
    ASSERT(receiver->conn == 0);
    receiver->connected = false;
    receiver->stream = peer_next_stream(n->peers);
    if (!addr || peer_dial(n->peers, addr, node_member_dial_ms(n), &receiver->conn))
        receiver->conn = 0;
}

void snapshot_receive_on_connect(struct node *n, peer_conn c)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;

    if (!receiver->active || receiver->over || c != receiver->conn)
        return;
    ASSERT(!receiver->connected);
    receiver->connected = true;
    if (peer_conns_find(n, c)->id != receiver->from) {
        receiver_end(n, "another node answers at the sender's address");
        return;
    }
    if (receiver->transfer) {
        env_log(n->env, "snapshot", "resuming the snapshot transfer at chunk %u", receiver->next);
        PROBE(TRANSFER_RESUMED, true);
        n->counters.snapshot_receive.resumed++;
    }
    if (!receiver->task.queued) /* otherwise the request is sent when the chunk is stored */
        request_send(n);
}

/* Stored chunks are kept. Chunks that were received but not stored are sent again. */
void snapshot_receive_on_disconnect(struct node *n, peer_conn c)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;

    if (n->phase != NODE_OPEN || !receiver->active || receiver->over || receiver->conn != c)
        return;
    receiver->conn = 0;
    receiver->connected = false;
    io_throttle_stop(&receiver->throttle);
    receiver->arrived = receiver->next + (receiver->task.queued ? 1 : 0);
}

static void polled(struct env_timer *timer)
{
    struct node *n = timer->ctx;
    struct snapshot_receiver *receiver = &n->snapshot.receiver;
    uint64_t silent_ns = env_now_ns(n->env) - receiver->contact_ns;

    ASSERT(receiver->active);
    ASSERT(!receiver->over);
    if (receiver->task.queued)
        silent_ns = 0; /* the delay is caused by this node */
    if (silent_ns > TIMEOUT_MS * ENV_MS_NS) {
        receiver_end(n, "no answer came in time");
        return;
    }
    env_timer_arm(timer, POLL_MS * ENV_MS_NS);
    if (receiver->conn == 0)
        receiver_dial(n);
}

/* ---- starting a transfer --------------------------------------------------------------------- */

void snapshot_receive_start(struct node *n, raft_id from, uint64_t index)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;

    PROBE(OFFER_DURING_INSTALL, n->snapshot.install.step != INSTALL_IDLE);
    if (receiver->active && receiver->conn == 0 && receiver->from != from && !receiver->over)
        receiver_end(n, "another node is to send one");
    /* Beside a stalled snapshot, the received one could not be installed. */
    if (receiver->active || n->snapshot.install.step != INSTALL_IDLE || n->phase != NODE_OPEN ||
        snapshot_take_stalled(n))
        return;
    env_log(n->env, "snapshot", "requesting a snapshot of index %llu or later",
            (unsigned long long)index);
    ASSERT(from != n->id);
    ASSERT(!receiver->task.queued);
    ASSERT(!receiver->receive);
    receiver->active = true;
    receiver->complete = receiver->over = false;
    receiver->from = from;
    receiver->index = index;
    receiver->transfer = 0;
    receiver->next = receiver->arrived = 0;
    receiver->contact_ns = env_now_ns(n->env);
    env_timer_arm(&receiver->timer, POLL_MS * ENV_MS_NS);
    receiver_dial(n);
}

void snapshot_receive_request(struct node *n, raft_id from, uint64_t index)
{
    /* Otherwise, or if no transfer can start now, the leader offers it again. */
    if (index > n->applied_index)
        snapshot_receive_start(n, from, index);
}

/* ---- start and stop of the node -------------------------------------------------------------- */

void snapshot_receive_init(struct node *n)
{
    struct snapshot_receiver *receiver = &n->snapshot.receiver;

    io_throttle_init(&receiver->throttle, n, &receiver->task);
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_init(&receiver->ring[i].bytes, NODE_CHUNK_MAX);
    buf_init(&receiver->raw, NODE_CHUNK_MAX);
    env_timer_init(&receiver->timer, n->env, polled, n);
}

/* Stops the timers. */
void snapshot_receive_stop(struct node *n)
{
    env_timer_disarm(&n->snapshot.receiver.timer);
    io_throttle_stop(&n->snapshot.receiver.throttle);
}

/* Closes what keeps the stored snapshot open. Called in a lane when nothing else runs. */
void snapshot_receive_close(struct node *n)
{
    snapshot_sink_end(n->snapshot.receiver.receive);
    snapshot_sink_end(n->snapshot.install.receive);
    n->snapshot.receiver.receive = n->snapshot.install.receive = NULL;
}

void snapshot_receive_fini(struct node *n)
{
    ASSERT(!n->snapshot.receiver.receive);
    ASSERT(!env_timer_armed(&n->snapshot.receiver.timer));
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_fini(&n->snapshot.receiver.ring[i].bytes);
    buf_fini(&n->snapshot.receiver.raw);
}
