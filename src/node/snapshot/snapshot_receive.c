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
    ASSERT(receiver_of(t)->over && !receiver_of(t)->receive);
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
    struct snapshot_receiver *f = &n->snapshot.receiver;

    ASSERT(f->active && !f->over);
    env_warn(n->env, "snapshot", "receiving a snapshot failed: %s", why);
    n->counters.snapshot_receive.failed++;
    env_timer_disarm(&f->timer);
    disconnect(n);
    f->over = true;
    io_throttle_stop(&f->throttle);
    if (!f->task.queued) /* otherwise done() of the task does it */
        receiver_drop(n);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static void request_send(struct node *n)
{
    struct snapshot_receiver *f = &n->snapshot.receiver;

    ASSERT(f->connected);
    ASSERT(!f->over);
    struct buf *out = peer_frame_begin(n->peers, f->conn, WIRE_SNAPSHOT_REQ, f->stream);
    struct wire_snapshot_req q = {.transfer = f->transfer,
                                  .index = f->index,
                                  .next = f->next,
                                  .window = NODE_SNAPSHOT_WINDOW,
                                  .zstd = true};
    if (!out)
        return; /* the lost connection, or the timer, is handled elsewhere */
    (void)wire_snapshot_req_put(out, &q);
    (void)peer_frame_send(n->peers, f->conn);
}

static void chunk_run(struct snapshot_task *t)
{
    struct snapshot_receiver *f = receiver_of(t);
    struct snapshot_chunk *c = &f->ring[f->next % NODE_SNAPSHOT_WINDOW];
    struct slice chunk = buf_slice(&c->bytes);
    uint64_t began_ns = env_now_ns(t->node->env);

    ASSERT(!f->complete);
    if (!f->receive)
        t->rc = snapshot_sink_begin(t->node->snapshot.stored.store, &f->receive);
    if (t->rc == 0 && c->packed) {
        t->rc = snapshot_unpack(chunk, &f->raw);
        chunk = buf_slice(&f->raw);
    }
    if (t->rc == 0)
        t->rc = snapshot_sink_chunk(f->receive, chunk, &f->complete, &t->why);
    f->chunk_bytes += chunk.len;
    if (t->rc == 0 && f->chunk_bytes >= f->throttle.chunk_bytes) {
        f->chunk_bytes = 0;
        t->rc = snapshot_sink_flush(f->receive);
        io_throttle_measured(&f->throttle, env_now_ns(t->node->env) - began_ns);
    }
    if (t->rc == 0 && f->complete)
        t->rc = snapshot_sink_finalize(f->receive);
}

static void chunk_done(struct snapshot_task *t);

static void chunk_take(struct node *n)
{
    struct snapshot_receiver *f = &n->snapshot.receiver;

    ASSERT(f->arrived - f->next <= NODE_SNAPSHOT_WINDOW);
    if (!f->task.queued && !env_timer_armed(&f->throttle.timer) && f->next < f->arrived)
        io_throttle_submit(&f->throttle, false, chunk_run, chunk_done);
}

static void receiver_complete(struct node *n)
{
    struct snapshot_receiver *f = &n->snapshot.receiver;
    struct snapshot_sink *receive = f->receive;

    ASSERT(f->complete && receive);
    ASSERT(!env_timer_armed(&f->throttle.timer));
    env_timer_disarm(&f->timer);
    disconnect(n);
    f->receive = NULL;
    f->active = false;
    snapshot_install_start(n, receive);
}

static void chunk_done(struct snapshot_task *t)
{
    struct snapshot_receiver *f = receiver_of(t);
    struct node *n = t->node;

    ASSERT(f->active);
    if (n->phase != NODE_OPEN)
        return;
    if (f->over) {
        receiver_drop(n);
        return;
    }
    if (t->rc) {
        receiver_end(n, t->why.text[0] ? t->why.text : err_text_of(t->rc));
        return;
    }
    PROBE(CHUNK_STORED, !f->complete);
    ASSERT(f->next < f->arrived);
    f->next++;
    f->contact_ns = env_now_ns(n->env);
    if (f->connected)
        request_send(n);
    if (f->complete)
        receiver_complete(n);
    else
        chunk_take(n);
}

void snapshot_receive_on_reply(struct node *n, peer_conn c, const struct wire_frame *frame)
{
    struct snapshot_receiver *f = &n->snapshot.receiver;
    struct wire_snapshot_res res;

    if (!f->active || f->over || c != f->conn || frame->stream != f->stream)
        return;
    f->contact_ns = env_now_ns(n->env);
    int rc = wire_snapshot_res_get(frame->body, &res);
    if (rc == 0 && res.rc) {
        char text[WIRE_TEXT_MAX + 1];
        (void)snprintf(text, sizeof(text), "%.*s", (int)res.text.len, (const char *)res.text.data);
        receiver_end(n, text);
        return;
    }
    if (rc || res.seq != f->arrived || f->arrived - f->next >= NODE_SNAPSHOT_WINDOW ||
        (f->transfer && res.transfer != f->transfer)) {
        receiver_end(n, "the reply does not match the request");
        return;
    }
    struct snapshot_chunk *chunk = &f->ring[f->arrived % NODE_SNAPSHOT_WINDOW];
    f->transfer = res.transfer;
    chunk->packed = res.packed;
    buf_reset(&chunk->bytes, NODE_CHUNK_MAX);
    if (buf_append_slice(&chunk->bytes, res.chunk)) {
        receiver_end(n, err_text_of(chunk->bytes.failed));
        return;
    }
    n->counters.snapshot_receive.chunks++;
    n->counters.snapshot_receive.bytes += res.chunk.len;
    f->arrived++;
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
    struct snapshot_receiver *f = &n->snapshot.receiver;
    const char *addr = addr_of(n, f->from);

    ASSERT(f->active && f->conn == 0);
    f->connected = false;
    f->stream = peer_next_stream(n->peers);
    if (!addr || peer_dial(n->peers, addr, node_member_dial_ms(n), &f->conn))
        f->conn = 0;
}

void snapshot_receive_on_connect(struct node *n, peer_conn c)
{
    struct snapshot_receiver *f = &n->snapshot.receiver;

    if (!f->active || f->over || c != f->conn)
        return;
    ASSERT(!f->connected);
    f->connected = true;
    if (peer_conns_find(n, c)->id != f->from) {
        receiver_end(n, "another node answers at the sender's address");
        return;
    }
    if (f->transfer) {
        env_log(n->env, "snapshot", "resuming the snapshot transfer at chunk %u", f->next);
        PROBE(TRANSFER_RESUMED, true);
        n->counters.snapshot_receive.resumed++;
    }
    if (!f->task.queued) /* otherwise the request is sent when the chunk is stored */
        request_send(n);
}

/* Stored chunks are kept. Chunks that were received but not stored are sent again. */
void snapshot_receive_on_disconnect(struct node *n, peer_conn c)
{
    struct snapshot_receiver *f = &n->snapshot.receiver;

    if (n->phase != NODE_OPEN || !f->active || f->over || f->conn != c)
        return;
    f->conn = 0;
    f->connected = false;
    io_throttle_stop(&f->throttle);
    f->arrived = f->next + (f->task.queued ? 1 : 0);
}

static void polled(struct env_timer *timer)
{
    struct node *n = timer->ctx;
    struct snapshot_receiver *f = &n->snapshot.receiver;
    uint64_t silent_ns = env_now_ns(n->env) - f->contact_ns;

    ASSERT(f->active && !f->over);
    if (f->task.queued)
        silent_ns = 0; /* the delay is caused by this node */
    if (silent_ns > TIMEOUT_MS * ENV_MS_NS) {
        receiver_end(n, "no answer came in time");
        return;
    }
    env_timer_arm(timer, POLL_MS * ENV_MS_NS);
    if (f->conn == 0)
        receiver_dial(n);
}

/* ---- starting a transfer --------------------------------------------------------------------- */

void snapshot_receive_start(struct node *n, raft_id from, uint64_t index)
{
    struct snapshot_receiver *f = &n->snapshot.receiver;

    PROBE(OFFER_DURING_INSTALL, n->snapshot.install.step != INSTALL_IDLE);
    if (f->active && f->conn == 0 && f->from != from && !f->over)
        receiver_end(n, "another node is to send one");
    /* Beside a stalled snapshot, the received one could not be installed. */
    if (f->active || n->snapshot.install.step != INSTALL_IDLE || n->phase != NODE_OPEN ||
        snapshot_take_stalled(n))
        return;
    env_log(n->env, "snapshot", "requesting a snapshot of index %llu or later",
            (unsigned long long)index);
    ASSERT(from != n->id);
    ASSERT(!f->task.queued);
    ASSERT(!f->receive);
    f->active = true;
    f->complete = f->over = false;
    f->from = from;
    f->index = index;
    f->transfer = 0;
    f->next = f->arrived = 0;
    f->contact_ns = env_now_ns(n->env);
    env_timer_arm(&f->timer, POLL_MS * ENV_MS_NS);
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
    struct snapshot_receiver *f = &n->snapshot.receiver;

    io_throttle_init(&f->throttle, n, &f->task);
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_init(&f->ring[i].bytes, NODE_CHUNK_MAX);
    buf_init(&f->raw, NODE_CHUNK_MAX);
    env_timer_init(&f->timer, n->env, polled, n);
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
