/* snapshot_receive.c — receives a snapshot from another node (its snapshot_send.c), because the
 * leader offers one in place of deleted log entries, or because the local data is damaged.
 *
 *   requested ─► open a connection ─► READ: hash local pages ─► SNAPSHOT_REQ with their summary …
 *   ─► chunks with the pages that differ, up to a window of them in flight
 *   ─► READ: write to the incoming files, with pauses (io_throttle.c)
 *   ─► SNAPSHOT_REQ (all chunks before `next` are stored) … ─► snapshot_install.c
 *
 * A lost connection is opened again, and the transfer continues with the first chunk that was not
 * stored, as long as the sender keeps the transfer. After a restart of either node, or with another
 * sender, the pages are compared again, including those that have arrived. */
#include "snapshot_module_int.h"
#include <rq/env_progress.h>
#include <rq/wire/delta.h>

enum { POLL_MS = 200, TIMEOUT_MS = 20 * 1000, CLEANUP_MS = 10 * 1000, LOG_MS = 10 * 1000 };
enum { SUMMARY_CHUNKS = 32 }; /* a summary describes the pages of so many chunks */

static struct snapshot_receiver *receiver_of(struct snapshot_task *t)
{
    return LIST_ENTRY(t, struct snapshot_receiver, task);
}

/* ---- phases ---------------------------------------------------------------------------------- */

static const struct machine_state receiver_states[] = {
    [RECEIVER_IDLE] = {"idle", TO(RECEIVER_WAITING) | TO(RECEIVER_CLEANING)},
    [RECEIVER_CLEANING] = {"cleaning", TO(RECEIVER_IDLE)},
    [RECEIVER_WAITING] = {"waiting",
                          TO(RECEIVER_DESCRIBING) | TO(RECEIVER_STORING) | TO(RECEIVER_CLOSING)},
    [RECEIVER_DESCRIBING] = {"describing",
                             TO(RECEIVER_WAITING) | TO(RECEIVER_ABANDONED) | TO(RECEIVER_CLOSING)},
    [RECEIVER_STORING] = {"storing", TO(RECEIVER_WAITING) | TO(RECEIVER_FILLING) |
                                         TO(RECEIVER_ABANDONED) | TO(RECEIVER_CLOSING)},
    [RECEIVER_FILLING] = {"filling", TO(RECEIVER_IDLE) | TO(RECEIVER_CLOSING)},
    [RECEIVER_ABANDONED] = {"abandoned", TO(RECEIVER_CLOSING)},
    [RECEIVER_CLOSING] = {"closing", TO(RECEIVER_IDLE)},
};
static const struct machine receiver_machine = MACHINE("snapshot receiver", receiver_states);

static bool needs_sender(enum receiver_phase phase)
{
    return phase == RECEIVER_WAITING || phase == RECEIVER_DESCRIBING || phase == RECEIVER_STORING;
}

/* A database that stops stays in its phase. */
static void phase_set(struct snapshot_receiver *receiver, enum receiver_phase to)
{
    machine_check(&receiver_machine, receiver->phase, to);
    ASSERT(receiver->task.queued == (to == RECEIVER_ABANDONED));
    ASSERT(!env_timer_armed(&receiver->throttle.timer));
    ASSERT(env_timer_armed(&receiver->timer) == needs_sender(to));
    ASSERT(receiver->conn == 0 || needs_sender(to));
    ASSERT(to != RECEIVER_IDLE || !receiver->receive);
    receiver->phase = to;
}

bool snapshot_receive_is_active(const struct database *d)
{
    const enum receiver_phase phase = d->snapshot->receiver.phase;

    return phase != RECEIVER_IDLE && phase != RECEIVER_CLEANING;
}

/* ---- end of a transfer ----------------------------------------------------------------------- */

static void disconnect(struct database *d)
{
    if (d->snapshot->receiver.conn)
        peer_conn_close(d->node->peers, d->snapshot->receiver.conn);
    d->snapshot->receiver.conn = 0;
}

static void drop_run(struct snapshot_task *t)
{
    snapshot_sink_end(receiver_of(t)->receive);
    receiver_of(t)->receive = NULL;
}

static void suspend_run(struct snapshot_task *t)
{
    snapshot_sink_suspend(receiver_of(t)->receive);
    receiver_of(t)->receive = NULL;
}

static void dropped(struct snapshot_task *t)
{
    phase_set(receiver_of(t), RECEIVER_IDLE);
    snapshot_receive_free_buffers(t->database);
}

static void receiver_drop(struct database *d)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;
    bool full = receiver->task.rc == ERR_NOSPC;

    phase_set(receiver, RECEIVER_CLOSING);
    if (full) { /* each attempt reads the whole database of both nodes */
        uint64_t now_ns = env_now_ns(d->env);
        receiver->not_before_ns = now_ns + (now_ns - receiver->began_ns);
        receiver->needs_new_files = false;
    }
    snapshot_receive_clean_later(d);
    snapshot_tasks_submit(d, &receiver->task, ENV_LANE_READ, full ? drop_run : suspend_run,
                          dropped);
}

static void cleanup_run(struct snapshot_task *t)
{
    snapshot_incoming_remove(t->database->snapshot->stored.store);
}

static void cleaned(struct snapshot_task *t)
{
    phase_set(receiver_of(t), RECEIVER_IDLE);
}

/* A leader repeats its offer within a few heartbeats. Without an offer, its log is enough. */
static void cleanup_due(struct env_timer *timer)
{
    struct database *d = timer->ctx;
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    if (receiver->phase != RECEIVER_IDLE || d->snapshot->install.step != INSTALL_IDLE ||
        d->snapshot->repair.active || d->node->view.leader == 0 || !receiver->cleanup.had_leader) {
        snapshot_receive_clean_later(d);
        receiver->cleanup.had_leader = d->node->view.leader != 0;
    } else {
        phase_set(receiver, RECEIVER_CLEANING);
        snapshot_tasks_submit(d, &receiver->task, ENV_LANE_READ, cleanup_run, cleaned);
    }
}

void snapshot_receive_clean_later(struct database *d)
{
    d->snapshot->receiver.cleanup.had_leader = false;
    env_timer_arm(&d->snapshot->receiver.cleanup.timer, CLEANUP_MS * ENV_MS_NS);
}

static void receiver_end(struct database *d, const char *why)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    env_warn(d->env, "snapshot", "%sreceiving a snapshot failed: %s", d->label, why);
    d->node->counters.snapshot_receive.failed++;
    env_timer_disarm(&receiver->timer);
    disconnect(d);
    receiver->failure = RECEIVE_FAILED;
    io_throttle_stop(&receiver->throttle);
    if (receiver->task.queued)
        phase_set(receiver, RECEIVER_ABANDONED);
    else
        receiver_drop(d);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static void request_send(struct database *d)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    ASSERT(receiver->connected);
    ASSERT(needs_sender(receiver->phase));
    struct buf *out =
        peer_frame_begin(d->node->peers, receiver->conn, WIRE_SNAPSHOT_REQ, receiver->stream);
    struct wire_snapshot_req q = {.database_id = d->id,
                                  .transfer = receiver->transfer,
                                  .index = receiver->may_revert ? 0 : receiver->index,
                                  .next = receiver->next,
                                  .window = NODE_SNAPSHOT_WINDOW,
                                  .zstd = true,
                                  .last_resort = receiver->last_resort};
    if (!out)
        return; /* the lost connection, or the timer, is handled elsewhere */
    ASSERT(receiver->described || receiver->next < receiver->summary_count);
    if (receiver->next < receiver->summary_count)
        q.summary = buf_slice(&receiver->summaries[receiver->next % 2]);
    d->node->counters.snapshot_receive.bytes += q.summary.len;
    (void)wire_snapshot_req_put(out, &q);
    (void)peer_frame_send(d->node->peers, receiver->conn);
}

static void describe_run(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);
    struct buf *summary = &receiver->summaries[receiver->summary_count % 2];

    buf_reset(summary, NODE_CHUNK_MAX);
    if (!receiver->receive)
        t->rc = snapshot_sink_resume(t->database->snapshot->stored.store, WIRE_PAGE_BYTES,
                                     !receiver->needs_new_files, &receiver->receive);
    if (t->rc == 0)
        t->rc = snapshot_sink_describe(
            receiver->receive,
            (size_t)SUMMARY_CHUNKS * t->database->node->config.snapshot_chunk_bytes, summary);
}

/* A snapshot that is incomplete or too old may still have the pages that are damaged here. */
static void revert_if_unusable(struct snapshot_task *t, bool *complete)
{
    struct snapshot_receiver *receiver = receiver_of(t);

    if (t->rc == 0 && *complete &&
        snapshot_sink_metadata(receiver->receive)->index < receiver->index)
        t->rc = err_set(&t->why, ERR_PROTOCOL, "it is older than the stored snapshot");
    if (t->rc == ERR_PROTOCOL && snapshot_sink_revert(receiver->receive)) {
        t->rc = 0;
        *complete = true;
    }
}

static void chunk_run(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);
    struct snapshot_chunk *c = &receiver->ring[receiver->next % NODE_SNAPSHOT_WINDOW];
    struct slice chunk = buf_slice(&c->bytes);
    uint64_t began_ns = env_now_ns(t->database->env);
    bool complete = false;

    ASSERT(receiver->content == SINK_LACKS_CHUNKS);
    if (c->packed) {
        t->rc = snapshot_unpack(chunk, &receiver->raw);
        chunk = buf_slice(&receiver->raw);
    }
    if (t->rc == 0)
        t->rc = snapshot_sink_chunk(receiver->receive, chunk, &complete, &t->why);
    if (receiver->may_revert)
        revert_if_unusable(t, &complete);
    receiver->chunk_bytes += chunk.len;
    if (t->rc == 0 && receiver->chunk_bytes >= receiver->throttle.chunk_bytes) {
        receiver->chunk_bytes = 0;
        t->rc = snapshot_sink_flush(receiver->receive);
        io_throttle_measured(&receiver->throttle, env_now_ns(t->database->env) - began_ns);
    }
    if (t->rc == 0 && complete)
        receiver->content =
            snapshot_sink_is_patch(receiver->receive) ? SINK_READY : SINK_LACKS_EQUAL_PAGES;
}

static void fill_run(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);
    uint64_t began_ns = env_now_ns(t->database->env);
    bool filled = false;

    ASSERT(receiver->content == SINK_LACKS_EQUAL_PAGES);
    t->rc = snapshot_sink_fill(receiver->receive, receiver->throttle.chunk_bytes, &filled, &t->why);
    if (t->rc == 0)
        t->rc = filled ? snapshot_sink_finalize(receiver->receive)
                       : snapshot_sink_flush(receiver->receive);
    if (t->rc == 0 && filled)
        receiver->content = SINK_READY;
    io_throttle_measured(&receiver->throttle, env_now_ns(t->database->env) - began_ns);
}

/* Returns true if the transfer continues after this job. */
static bool job_succeeded(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);

    if (t->database->phase != NODE_OPEN)
        return false;
    if (receiver->phase == RECEIVER_ABANDONED)
        receiver_drop(t->database);
    else if (t->rc)
        receiver_end(t->database, t->why.text[0] ? t->why.text : err_text_of(t->rc));
    receiver->contact_ns = env_now_ns(t->database->env);
    return receiver->phase != RECEIVER_CLOSING;
}

/* Pauses only help a node that serves and appends to its log meanwhile. */
static bool is_urgent(const struct database *d)
{
    return !d->snapshot->repair.active || d->snapshot->repair.exclusive;
}

static void progress_log(struct database *d, const char *phase, uint64_t bytes)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    receiver->phase_bytes += bytes;
    if (!env_progress_is_due(d->env, &receiver->logged_ns, LOG_MS))
        return;
    env_log(d->env, "snapshot", "%s%s: %llu MB so far", d->label, phase,
            (unsigned long long)(receiver->phase_bytes >> 20));
}

static void describe_done(struct snapshot_task *t);
static void chunk_done(struct snapshot_task *t);

/* The next summary is made while the sender compares the previous one. */
static void job_start_next(struct database *d)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    ASSERT(receiver->arrived - receiver->next <= NODE_SNAPSHOT_WINDOW);
    if (receiver->phase != RECEIVER_WAITING)
        return;
    /* There are two buffers, and each summary is kept until its answer is stored. */
    if (!receiver->described && receiver->summary_count < receiver->next + 2) {
        phase_set(receiver, RECEIVER_DESCRIBING);
        snapshot_tasks_submit(d, &receiver->task, ENV_LANE_READ, describe_run, describe_done);
    } else if (receiver->next < receiver->arrived) {
        phase_set(receiver, RECEIVER_STORING);
        io_throttle_submit(&receiver->throttle, is_urgent(d), chunk_run, chunk_done);
    }
}

static void describe_done(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);

    if (!job_succeeded(t))
        return;
    phase_set(receiver, RECEIVER_WAITING);
    /* An empty summary follows the last page. */
    receiver->described = buf_len(&receiver->summaries[receiver->summary_count % 2]) == 0;
    receiver->summary_count++;
    if (receiver->summary_count == 1 && receiver->connected)
        request_send(t->database);
    job_start_next(t->database);
}

static void receiver_complete(struct database *d)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;
    struct snapshot_sink *receive = receiver->receive;

    ASSERT(receiver->content == SINK_READY);
    receiver->receive = NULL;
    receiver->needs_new_files = false;
    phase_set(receiver, RECEIVER_IDLE);
    snapshot_receive_free_buffers(d);
    snapshot_receive_clean_later(d);
    snapshot_install_start(d, receive);
}

/* Also after the last chunk. */
static void fill_done(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);

    ASSERT(receiver->phase == RECEIVER_FILLING);
    if (!job_succeeded(t))
        return;
    if (receiver->content != SINK_READY) {
        progress_log(t->database, "copying the pages that are equal",
                     receiver->throttle.chunk_bytes);
        io_throttle_submit(&receiver->throttle, is_urgent(t->database), fill_run, fill_done);
        return;
    }
    receiver_complete(t->database);
}

static void chunk_done(struct snapshot_task *t)
{
    struct snapshot_receiver *receiver = receiver_of(t);
    struct database *d = t->database;

    if (!job_succeeded(t))
        return;
    const bool complete = receiver->content != SINK_LACKS_CHUNKS;
    PROBE(CHUNK_STORED, !complete);
    ASSERT(receiver->next < receiver->arrived);
    const struct snapshot_chunk *c = &receiver->ring[receiver->next++ % NODE_SNAPSHOT_WINDOW];
    const uint64_t bytes = buf_len(c->packed ? &receiver->raw : &c->bytes);
    d->node->counters.snapshot_receive.stored_bytes += bytes;
    if (complete || (receiver->described && receiver->next == receiver->summary_count))
        receiver->phase_bytes = 0;
    else if (receiver->next > receiver->summary_count)
        progress_log(d, "receiving the pages that differ", bytes);
    else
        progress_log(d, "comparing pages",
                     (uint64_t)SUMMARY_CHUNKS * d->node->config.snapshot_chunk_bytes);
    if (receiver->connected)
        request_send(d);
    if (complete) {
        env_timer_disarm(&receiver->timer);
        disconnect(d);
        phase_set(receiver, RECEIVER_FILLING);
        fill_done(t);
    } else {
        phase_set(receiver, RECEIVER_WAITING);
        job_start_next(d);
    }
}

void snapshot_receive_on_reply(struct database *d, peer_conn c, const struct wire_frame *frame)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;
    struct wire_snapshot_res res;

    if (!needs_sender(receiver->phase) || c != receiver->conn || frame->stream != receiver->stream)
        return;
    receiver->contact_ns = env_now_ns(d->env);
    int rc = wire_snapshot_res_get(frame->body, &res);
    if (rc == 0 && res.rc == ERR_NOT_READY)
        return;
    if (rc == 0 && res.rc) {
        char text[WIRE_TEXT_MAX + 1];
        (void)snprintf(text, sizeof(text), "%.*s", (int)res.text.len, (const char *)res.text.data);
        /* The log does not reach back to a stored snapshot that is older than it should be. */
        d->snapshot->repair.sender_damaged |=
            res.rc == ERR_CORRUPT && d->stored.index >= d->least_index;
        receiver_end(d, text);
        if (res.rc == ERR_CORRUPT)
            receiver->failure = RECEIVE_SENDER_DAMAGED;
        return;
    }
    if (rc || res.seq != receiver->arrived ||
        receiver->arrived - receiver->next >= NODE_SNAPSHOT_WINDOW ||
        (receiver->transfer && res.transfer != receiver->transfer)) {
        receiver_end(d, "the reply does not match the request");
        return;
    }
    struct snapshot_chunk *chunk = &receiver->ring[receiver->arrived % NODE_SNAPSHOT_WINDOW];
    receiver->transfer = res.transfer;
    chunk->packed = res.packed;
    buf_reset(&chunk->bytes, NODE_CHUNK_MAX);
    const struct mem_scope outer = request_memory_enter_node(d->node);
    buf_append_slice(&chunk->bytes, res.chunk);
    (void)mem_leave(outer);
    if (chunk->bytes.failed) {
        receiver_end(d, err_text_of(chunk->bytes.failed));
        return;
    }
    d->node->counters.snapshot_receive.chunks++;
    d->node->counters.snapshot_receive.bytes += res.chunk.len;
    receiver->arrived++;
    job_start_next(d);
}

/* ---- the connection -------------------------------------------------------------------------- */

/* Uses the address that the node advertised first. A joining node has no configuration, and the
 * configuration can contain an old address. */
static const char *addr_of(struct node *n, raft_id id)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_member *m = conf ? conf_member_by_id(conf, id) : NULL;

    EACH_PEER_CONN (n, k)
        if (k->id == id && k->raft_addr[0] != '\0')
            return k->raft_addr;
    return m ? m->addr : NULL;
}

static void receiver_dial(struct database *d)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;
    const char *addr = addr_of(d->node, receiver->from);

    ASSERT(needs_sender(receiver->phase));
    ASSERT(receiver->conn == 0);
    receiver->connected = false;
    receiver->stream = peer_next_stream(d->node->peers);
    if (!addr || peer_dial(d->node->peers, addr, node_member_dial_ms(d->node), &receiver->conn))
        receiver->conn = 0;
}

void snapshot_receive_on_connect(struct database *d, peer_conn c)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    if (!needs_sender(receiver->phase) || c != receiver->conn)
        return;
    ASSERT(!receiver->connected);
    receiver->connected = true;
    if (peer_conns_find(d->node, c)->id != receiver->from) {
        receiver_end(d, "another node answers at the sender's address");
        return;
    }
    if (receiver->transfer) {
        env_log(d->env, "snapshot", "%sresuming the snapshot transfer at chunk %u", d->label,
                receiver->next);
        PROBE(TRANSFER_RESUMED, true);
        d->node->counters.snapshot_receive.resumed++;
    }
    /* Otherwise the request follows the job. */
    if (receiver->phase != RECEIVER_STORING && receiver->summary_count > 0)
        request_send(d);
}

/* Stored chunks are kept. Chunks that were received but not stored are sent again. */
void snapshot_receive_on_disconnect(struct database *d, peer_conn c)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    if (d->phase != NODE_OPEN || !needs_sender(receiver->phase) || receiver->conn != c)
        return;
    receiver->conn = 0;
    receiver->connected = false;
    receiver->arrived = receiver->next + (receiver->phase == RECEIVER_STORING ? 1 : 0);
}

static void polled(struct env_timer *timer)
{
    struct database *d = timer->ctx;
    struct snapshot_receiver *receiver = &d->snapshot->receiver;
    uint64_t silent_ns = env_now_ns(d->env) - receiver->contact_ns;

    ASSERT(needs_sender(receiver->phase));
    if (receiver->task.queued)
        silent_ns = 0; /* the delay is caused by this node */
    if (silent_ns > TIMEOUT_MS * ENV_MS_NS) {
        receiver_end(d, "no answer came in time");
        return;
    }
    env_timer_arm(timer, POLL_MS * ENV_MS_NS);
    if (receiver->conn == 0)
        receiver_dial(d);
}

/* ---- starting a transfer --------------------------------------------------------------------- */

void snapshot_receive_start(struct database *d, raft_id from, uint64_t index)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    /* A transfer that has lost its sender must not delay another sender until its timeout. */
    if (env_timer_armed(&receiver->timer) && receiver->conn == 0 && receiver->from != from)
        receiver_end(d, "another node is to send one");
    if (d->phase == NODE_OPEN)
        snapshot_receive_clean_later(d);
    /* Beside a stalled snapshot, the received one could not be installed. */
    if (receiver->phase != RECEIVER_IDLE || d->snapshot->install.step != INSTALL_IDLE ||
        d->phase != NODE_OPEN || snapshot_take_stalled(d) ||
        env_now_ns(d->env) < receiver->not_before_ns)
        return;
    env_log(d->env, "snapshot", "%srequesting a snapshot of index %llu or later", d->label,
            (unsigned long long)index);
    ASSERT(from != d->node->id);
    ASSERT(!receiver->receive);
    receiver->failure = RECEIVE_NO_FAILURE;
    receiver->content = SINK_LACKS_CHUNKS;
    receiver->described = false;
    receiver->last_resort = repair_is_last_resort(&d->snapshot->repair);
    receiver->may_revert = receiver->last_resort && index == d->stored.index;
    receiver->repairs_begun = d->node->counters.repairs_begun;
    receiver->from = from;
    receiver->index = index;
    receiver->transfer = receiver->phase_bytes = 0;
    receiver->next = receiver->arrived = receiver->summary_count = 0;
    receiver->began_ns = receiver->logged_ns = receiver->contact_ns = env_now_ns(d->env);
    env_timer_arm(&receiver->timer, POLL_MS * ENV_MS_NS);
    phase_set(receiver, RECEIVER_WAITING);
    receiver_dial(d);
    job_start_next(d);
}

/* ---- start and stop of the node -------------------------------------------------------------- */

void snapshot_receive_init(struct database *d)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    io_throttle_init(&receiver->throttle, d, &receiver->task);
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_init(&receiver->ring[i].bytes, NODE_CHUNK_MAX);
    buf_init(&receiver->raw, NODE_CHUNK_MAX);
    buf_init(&receiver->summaries[0], NODE_CHUNK_MAX);
    buf_init(&receiver->summaries[1], NODE_CHUNK_MAX);
    env_timer_init(&receiver->cleanup.timer, d->env, cleanup_due, d);
    env_timer_init(&receiver->timer, d->env, polled, d);
}

/* An idle database can be closed before its cleanup is due. The files may be from before a crash. */
void snapshot_receive_stop(struct database *d)
{
    struct snapshot_receiver *receiver = &d->snapshot->receiver;

    receiver->cleanup.at_close =
        env_timer_armed(&receiver->cleanup.timer) && d->node->phase == NODE_OPEN &&
        (receiver->began_ns || (d->slot->record && !d->slot->record->clean));
    disconnect(d);
    env_timer_disarm(&d->snapshot->receiver.timer);
    env_timer_disarm(&d->snapshot->receiver.cleanup.timer);
    io_throttle_stop(&d->snapshot->receiver.throttle);
}

/* Closes what keeps the stored snapshot open. Called in a lane when nothing else runs. */
void snapshot_receive_close(struct database *d)
{
    snapshot_sink_suspend(d->snapshot->receiver.receive);
    snapshot_sink_suspend(d->snapshot->install.receive);
    d->snapshot->receiver.receive = d->snapshot->install.receive = NULL;
    if (d->snapshot->receiver.cleanup.at_close)
        snapshot_incoming_remove(d->snapshot->stored.store);
}

void snapshot_receive_free_buffers(struct database *d)
{
    ASSERT(!d->snapshot->receiver.receive);
    ASSERT(!env_timer_armed(&d->snapshot->receiver.timer));
    for (uint32_t i = 0; i < NODE_SNAPSHOT_WINDOW; i++)
        buf_fini(&d->snapshot->receiver.ring[i].bytes);
    buf_fini(&d->snapshot->receiver.raw);
    buf_fini(&d->snapshot->receiver.summaries[0]);
    buf_fini(&d->snapshot->receiver.summaries[1]);
}
