/* snapshot_send.c — sends the stored snapshot to a node whose log is too old.
 *
 *   SNAPSHOT_REQ with a summary ─► READ: compare ─► SNAPSHOT_RES ─► … until a summary is empty
 *   SNAPSHOT_REQ (all chunks before `next` are stored) ─► space in the window
 *     ─► READ: create a chunk ─► SNAPSHOT_RES, one at a time on the connection ─► …
 *
 * The receiver opens a separate connection, so that Raft messages do not wait for a chunk. Up to a
 * window of chunks is created in advance and kept until the receiver acknowledges them. If the
 * connection is lost, the transfer waits for ACK_TIMEOUT_MS and continues on another one with the
 * requested chunk. The transfer fails if no request arrives for as long, or if the receiver is
 * slower than the pages change. */
#include "snapshot_module_int.h"

enum { SENDERS_MAX = 4, ACK_TIMEOUT_MS = 20 * 1000, PAUSE_MS = 20, LATE_MS = 5 * 1000 };

struct snapshot_sent_chunk {
    struct buf bytes;
    bool packed;
};

enum sender_phase {
    SENDER_AWAITS_SUMMARY,
    SENDER_COMPARES, /* chunk `made` will answer the summary */
    SENDER_SENDS_PAGES,
    SENDER_AWAITS_ACK, /* the last chunk was made */
    SENDER_ABANDONED,  /* the transfer has ended, but its job has not */
    SENDER_CLOSING,    /* a job closes the source; then the sender is freed */
};

static const struct machine_state sender_states[] = {
    [SENDER_AWAITS_SUMMARY] = {"awaits_summary", TO(SENDER_COMPARES) | TO(SENDER_CLOSING)},
    [SENDER_COMPARES] = {"compares", TO(SENDER_AWAITS_SUMMARY) | TO(SENDER_SENDS_PAGES) |
                                         TO(SENDER_ABANDONED) | TO(SENDER_CLOSING)},
    [SENDER_SENDS_PAGES] = {"sends_pages",
                            TO(SENDER_AWAITS_ACK) | TO(SENDER_ABANDONED) | TO(SENDER_CLOSING)},
    [SENDER_AWAITS_ACK] = {"awaits_ack", TO(SENDER_CLOSING)},
    [SENDER_ABANDONED] = {"abandoned", TO(SENDER_CLOSING)},
    [SENDER_CLOSING] = {"closing", 0},
};
static const struct machine sender_machine = MACHINE("snapshot sender", sender_states);

struct snapshot_sender {
    enum sender_phase phase;
    struct snapshot_task task;
    struct list link;
    raft_id to;
    uint64_t transfer;
    peer_conn conn; /* 0: the connection is lost */
    uint32_t stream;
    uint32_t acked, sent, made; /* numbers of chunks: acknowledged; sent; created */
    uint32_t window;
    bool zstd, omits_damage;
    struct {
        bool has_chunk, is_last;
        bool is_outrun; /* see snapshot_source_is_outrun */
    } result;           /* of the last job */
    struct buf summary;
    struct snapshot_source *send;
    struct snapshot_sent_chunk ring[NODE_SNAPSHOT_WINDOW]; /* chunks acked .. made - 1 */
    struct buf raw;
    struct env_timer timeout, pause;
    uint32_t silent_ms; /* since the last request */
    bool has_paused;    /* since the timeout last fired */
};

static struct snapshot_sender *sender_of(struct snapshot_task *t)
{
    return LIST_ENTRY(t, struct snapshot_sender, task);
}

static struct snapshot_sent_chunk *chunk_of(struct snapshot_sender *sender, uint32_t number)
{
    return &sender->ring[number % NODE_SNAPSHOT_WINDOW];
}

static bool has_ended(enum sender_phase phase)
{
    return phase == SENDER_ABANDONED || phase == SENDER_CLOSING;
}

static void phase_set(struct snapshot_sender *sender, enum sender_phase to)
{
    machine_check(&sender_machine, sender->phase, to);
    ASSERT(sender->task.queued == (to == SENDER_ABANDONED));
    ASSERT(!env_timer_armed(&sender->pause));
    ASSERT(!has_ended(to) || (sender->conn == 0 && !env_timer_armed(&sender->timeout)));
    sender->phase = to;
}

/* ---- end of a transfer ----------------------------------------------------------------------- */

static void sender_free(struct snapshot_sender *sender)
{
    ASSERT(!sender->send);
    ASSERT(sender->task.database->snapshot->sender_count > 0);
    env_timer_disarm(&sender->timeout);
    env_timer_disarm(&sender->pause);
    list_remove(&sender->link);
    sender->task.database->snapshot->sender_count--;
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_fini(&sender->ring[i].bytes);
    buf_fini(&sender->raw);
    buf_fini(&sender->summary);
    mem_free(sender);
}

static void sender_end_run(struct snapshot_task *t)
{
    snapshot_source_end(sender_of(t)->send);
    sender_of(t)->send = NULL;
}

static void sender_end_done(struct snapshot_task *t)
{
    ASSERT(sender_of(t)->phase == SENDER_CLOSING);
    sender_free(sender_of(t));
}

static void sender_end(struct snapshot_sender *sender)
{
    sender->conn = 0;
    env_timer_disarm(&sender->timeout);
    env_timer_disarm(&sender->pause);
    if (sender->task.queued) {
        phase_set(sender, SENDER_ABANDONED);
        return;
    }
    phase_set(sender, SENDER_CLOSING);
    snapshot_tasks_submit(sender->task.database, &sender->task, ENV_LANE_READ, sender_end_run,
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

void snapshot_send_refuse(struct node *n, peer_conn c, uint32_t stream, int rc, const char *text)
{
    struct wire_snapshot_res res = {.rc = rc, .text = slice_str(text)};
    res_send(n, c, stream, &res);
}

static void sender_fail(struct snapshot_sender *sender, int rc, const char *text)
{
    ASSERT(!has_ended(sender->phase));
    env_warn(sender->task.database->env, "snapshot", "%ssending a snapshot failed: %s",
             sender->task.database->label, text);
    if (rc == ERR_CORRUPT)
        repair_on_damage(sender->task.database, text);
    sender->task.database->node->counters.snapshot_send.failed++;
    if (sender->conn)
        snapshot_send_refuse(sender->task.database->node, sender->conn, sender->stream, rc, text);
    sender_end(sender);
}

/* No chunk can be made while a snapshot writes to the files, or while its task waits behind a long
 * write. The receiver is told, because it would begin again and compare all pages. */
static void timed_out(struct env_timer *timer)
{
    struct snapshot_sender *sender = timer->ctx;
    struct database *d = sender->task.database;
    /* The receiver has acknowledged every chunk, so its silence is caused by this node. */
    const bool is_late = sender->conn && sender->sent == sender->acked;
    const bool is_working =
        sender->has_paused || (d->node->view.role == RAFT_LEADER && writer_is_running(d));

    sender->has_paused = false;
    sender->silent_ms = is_late ? 0 : sender->silent_ms + LATE_MS;
    env_timer_arm(timer, LATE_MS * ENV_MS_NS);
    if (sender->silent_ms >= ACK_TIMEOUT_MS)
        sender_fail(sender, ERR_TIMEOUT, "the receiver acknowledged no chunk for 20 seconds");
    else if (is_late && is_working && !snapshot_take_stalled(d))
        snapshot_send_refuse(d->node, sender->conn, sender->stream, ERR_NOT_READY,
                             "the next chunk is late");
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static void sender_progress(struct snapshot_sender *sender);

static int chunk_read(struct snapshot_sender *sender, bool compares)
{
    struct snapshot_task *t = &sender->task;
    struct snapshot_store *store = t->database->snapshot->stored.store;

    buf_reset(&sender->raw, NODE_CHUNK_MAX);
    if (!sender->send)
        TRY(sender->omits_damage ? snapshot_source_begin_damaged(store, &sender->send)
                                 : snapshot_source_begin(store, &sender->send));
    if (compares)
        return snapshot_source_compare(sender->send, buf_slice(&sender->summary), &sender->raw,
                                       &t->why);
    return snapshot_source_next(sender->send, t->database->node->config.snapshot_chunk_bytes,
                                &sender->raw, &sender->result.is_last, &t->why);
}

/* It must not read the phase, which the LOOP may change meanwhile. */
static void chunk_make(struct snapshot_sender *sender, bool compares)
{
    ASSERT(!sender->result.is_last);
    sender->task.rc = chunk_read(sender, compares);
    sender->result.has_chunk = sender->task.rc == 0 && buf_len(&sender->raw) > 0;
    if (!sender->result.has_chunk)
        return;
    sender->result.is_outrun = snapshot_source_is_outrun(sender->send);
    struct snapshot_sent_chunk *c = chunk_of(sender, sender->made);
    ASSERT(buf_len(&c->bytes) == 0);
    c->packed = sender->zstd && snapshot_pack(buf_slice(&sender->raw), &c->bytes) == 0;
    if (!c->packed) {
        struct buf swap = c->bytes;
        c->bytes = sender->raw;
        sender->raw = swap;
    }
}

static void compare_run(struct snapshot_task *t)
{
    chunk_make(sender_of(t), true);
}

static void pages_run(struct snapshot_task *t)
{
    chunk_make(sender_of(t), false);
}

static void made(struct snapshot_task *t)
{
    struct snapshot_sender *sender = sender_of(t);
    struct database *d = t->database;

    if (d->phase != NODE_OPEN)
        return;
    if (sender->phase == SENDER_ABANDONED) {
        sender_end(sender);
    } else if (t->rc) {
        sender_fail(sender, t->rc, t->why.text[0] ? t->why.text : err_text_of(t->rc));
    } else if (!sender->result.has_chunk) { /* the stored snapshot is being updated */
        ASSERT(!sender->result.is_last);
        sender->has_paused = true;
        env_timer_arm(&sender->pause, PAUSE_MS * ENV_MS_NS);
    } else {
        catch_up_on_chunk(d);
        d->node->snapshot->catch_up.learner.outrun |=
            sender->result.is_outrun && sender->to == d->node->snapshot->catch_up.learner.id;
        if (sender->result.is_outrun)
            snapshot_policy_on_outrun(d, sender->to);
        ASSERT(sender->made - sender->acked < sender->window);
        sender->made++;
        if (sender->phase == SENDER_COMPARES)
            phase_set(sender,
                      buf_len(&sender->summary) ? SENDER_AWAITS_SUMMARY : SENDER_SENDS_PAGES);
        else if (sender->result.is_last)
            phase_set(sender, SENDER_AWAITS_ACK);
        sender_progress(sender);
    }
}

static void pause_ended(struct env_timer *timer)
{
    sender_progress(timer->ctx);
}

/* Sends the next chunk if the connection is idle, and creates another one if the window has
 * space. */
static void sender_progress(struct snapshot_sender *sender)
{
    struct database *d = sender->task.database;

    ASSERT(!has_ended(sender->phase));
    ASSERT(sender->acked <= sender->sent);
    ASSERT(sender->sent <= sender->made);
    ASSERT(sender->window <= NODE_SNAPSHOT_WINDOW);
    if (sender->conn && sender->sent < sender->made &&
        peer_pending(d->node->peers, sender->conn) == 0) {
        const struct snapshot_sent_chunk *c = chunk_of(sender, sender->sent);
        struct wire_snapshot_res res = {.transfer = sender->transfer,
                                        .seq = sender->sent,
                                        .packed = c->packed,
                                        .chunk = buf_slice(&c->bytes)};
        res_send(d->node, sender->conn, sender->stream, &res);
        d->node->counters.snapshot_send.chunks++;
        d->node->counters.snapshot_send.bytes += res.chunk.len;
        sender->sent++;
    }
    if (sender->conn && sender->sent < sender->made)
        peer_drained_want(d->node->peers, sender->conn);
    if (sender->phase != SENDER_COMPARES && sender->phase != SENDER_SENDS_PAGES)
        return;
    if (sender->task.queued || sender->made - sender->acked >= sender->window ||
        env_timer_armed(&sender->pause))
        return;
    buf_reset(&chunk_of(sender, sender->made)->bytes, NODE_CHUNK_MAX);
    chunk_of(sender, sender->made)->packed = false;
    snapshot_tasks_submit(d, &sender->task, ENV_LANE_READ,
                          sender->phase == SENDER_COMPARES ? compare_run : pages_run, made);
}

/* ---- requests -------------------------------------------------------------------------------- */

static struct snapshot_sender *sender_new(struct database *d, raft_id to)
{
    struct snapshot_sender *sender =
        d->snapshot->sender_count < SENDERS_MAX ? mem_zalloc(sizeof(*sender)) : NULL;

    if (!sender)
        return NULL;
    sender->task.database = d;
    sender->to = to;
    do
        sender->transfer = env_random_u64(d->env);
    while (sender->transfer == 0);
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_init(&sender->ring[i].bytes, NODE_CHUNK_MAX);
    buf_init(&sender->raw, NODE_CHUNK_MAX);
    buf_init(&sender->summary, NODE_CHUNK_MAX);
    env_timer_init(&sender->timeout, d->env, timed_out, sender);
    env_timer_init(&sender->pause, d->env, pause_ended, sender);
    list_push_back(&d->snapshot->senders, &sender->link);
    d->snapshot->sender_count++;
    return sender;
}

static struct snapshot_sender *sender_find(struct database *d, raft_id to, uint64_t transfer)
{
    for (struct list *at = d->snapshot->senders.next; at != &d->snapshot->senders; at = at->next) {
        struct snapshot_sender *sender = LIST_ENTRY(at, struct snapshot_sender, link);
        if (!has_ended(sender->phase) && sender->to == to &&
            (transfer == 0 || sender->transfer == transfer))
            return sender;
    }
    return NULL;
}

bool snapshot_send_is_active(struct database *d, raft_id to)
{
    return sender_find(d, to, 0) != NULL;
}

/* Returns NULL if the request was refused; the receiver gets the reason. */
static struct snapshot_sender *sender_begin(struct database *d, const struct peer_conns_entry *from,
                                            uint32_t stream, const struct wire_snapshot_req *q)
{
    struct snapshot_sender *sender;

    if (d->stored.index == 0 || d->stored.index < q->index) {
        snapshot_take_request(d);
        snapshot_send_refuse(d->node, from->conn, stream,
                             d->snapshot->repair.exclusive ? ERR_CORRUPT : ERR_BUSY,
                             "the stored snapshot is older than what is asked for");
        return NULL;
    }
    if (q->last_resort && q->index == 0) /* an old snapshot may help, but a new one is sure to */
        snapshot_take_request(d);
    sender = sender_find(d, from->id, 0);
    if (sender) /* the receiver starts again */
        sender_end(sender);
    sender = sender_new(d, from->id);
    if (!sender) {
        snapshot_send_refuse(d->node, from->conn, stream, ERR_FULL,
                             "too many snapshots are being sent");
        return NULL;
    }
    snapshot_policy_on_transfer(d, from->id);
    sender->omits_damage = q->last_resort && d->snapshot->repair.exclusive;
    sender->zstd = q->zstd && d->node->config.compress_snapshots;
    sender->window = q->window < NODE_SNAPSHOT_WINDOW ? q->window : NODE_SNAPSHOT_WINDOW;
    return sender;
}

void snapshot_send_on_request(struct database *d, peer_conn c, const struct wire_frame *frame)
{
    const struct peer_conns_entry *from = peer_conns_find(d->node, c);
    struct wire_snapshot_req q;

    if (!from || wire_snapshot_req_get(frame->body, &q))
        return;
    if (q.last_resort)
        d->snapshot->pages.other_damaged_ns = env_now_ns(d->env);
    struct snapshot_sender *sender = q.transfer ? sender_find(d, from->id, q.transfer)
                                                : sender_begin(d, from, frame->stream, &q);
    if (!sender) {
        if (q.transfer)
            snapshot_send_refuse(d->node, c, frame->stream, ERR_NOT_FOUND,
                                 "unknown snapshot transfer");
        return;
    }
    if (q.next < sender->acked || q.next > sender->sent) {
        sender_fail(sender, ERR_PROTOCOL, "the requested chunk is out of order");
        return;
    }
    d->node->counters.snapshot_send.bytes += q.summary.len;
    if (sender->phase == SENDER_AWAITS_SUMMARY && q.next == sender->made) {
        phase_set(sender, SENDER_COMPARES);
        buf_truncate(&sender->summary, 0);
        if (buf_append_slice(&sender->summary, q.summary)) {
            sender_fail(sender, sender->summary.failed, err_text_of(sender->summary.failed));
            return;
        }
    }
    sender->acked = q.next;
    if (c != sender->conn) {
        d->node->counters.snapshot_send.resumed += q.transfer != 0;
        sender->conn = c;
        sender->stream = frame->stream;
        sender->sent = q.next;
    }
    sender->silent_ms = 0;
    env_timer_arm(&sender->timeout, LATE_MS * ENV_MS_NS);
    if (sender->phase == SENDER_AWAITS_ACK && sender->acked == sender->made)
        sender_end(sender);
    else
        sender_progress(sender);
}

void snapshot_send_on_drained(struct database *d, peer_conn c)
{
    for (struct list *at = d->snapshot->senders.next; at != &d->snapshot->senders; at = at->next)
        if (LIST_ENTRY(at, struct snapshot_sender, link)->conn == c)
            sender_progress(LIST_ENTRY(at, struct snapshot_sender, link));
}

void snapshot_send_on_disconnect(struct database *d, peer_conn c)
{
    for (struct list *at = d->snapshot->senders.next; at != &d->snapshot->senders; at = at->next)
        if (LIST_ENTRY(at, struct snapshot_sender, link)->conn == c)
            LIST_ENTRY(at, struct snapshot_sender, link)->conn = 0;
}

/* ---- start and stop of the node -------------------------------------------------------------- */

/* Stops the timers. */
void snapshot_send_stop(struct database *d)
{
    for (struct list *at = d->snapshot->senders.next; at != &d->snapshot->senders; at = at->next) {
        env_timer_disarm(&LIST_ENTRY(at, struct snapshot_sender, link)->timeout);
        env_timer_disarm(&LIST_ENTRY(at, struct snapshot_sender, link)->pause);
    }
}

/* Closes what keeps the stored snapshot open. Called in a lane when nothing else runs. */
void snapshot_send_close(struct database *d)
{
    for (struct list *at = d->snapshot->senders.next; at != &d->snapshot->senders; at = at->next) {
        snapshot_source_end(LIST_ENTRY(at, struct snapshot_sender, link)->send);
        LIST_ENTRY(at, struct snapshot_sender, link)->send = NULL;
    }
}

void snapshot_send_fini(struct database *d)
{
    while (!list_empty(&d->snapshot->senders))
        sender_free(LIST_ENTRY(d->snapshot->senders.next, struct snapshot_sender, link));
    ASSERT(d->snapshot->sender_count == 0);
}
