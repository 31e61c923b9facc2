/* peer_conn.c — one connection: handshake, splitting input into frames, closing.
 *
 * Every end leads through CLOSING to conn_closed. There the connection is removed from the set,
 * on_closed() informs its creator and lost() the owner; never inside a call of the owner. Callbacks
 * of the owner may close any connection and change the members. So after each callback only
 * conn->state is read. */
#include "peer_int.h"
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/endian.h>
#include <rq/util/machine.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

static const struct machine_state conn_states[] = {
    [PEER_CONNECTING] = {"connecting", TO(PEER_HANDSHAKE) | TO(PEER_CLOSING)},
    [PEER_HANDSHAKE] = {"handshake", TO(PEER_OPEN) | TO(PEER_LEAVING) | TO(PEER_CLOSING)},
    [PEER_OPEN] = {"open", TO(PEER_LEAVING) | TO(PEER_CLOSING)},
    [PEER_LEAVING] = {"leaving", TO(PEER_CLOSING)},
    [PEER_CLOSING] = {"closing", 0},
};
static const struct machine conn_machine = MACHINE("peer connection", conn_states);

static void state_set(struct peer_conn_state *conn, enum peer_state to)
{
    machine_check(&conn_machine, conn->state, to);
    ASSERT(to != PEER_OPEN || conn->protocol != 0);
    conn->state = to;
}

/* ---- closing --------------------------------------------------------------------------------- */

static void output_drop(struct peer_conn_state *conn)
{
    buf_reset(&conn->out, 0);
    conn->out_ready = 0;
}

void peer_conn_end(struct peer_conn_state *conn, int rc)
{
    if (conn->state == PEER_CLOSING)
        return;
    if (conn->state == PEER_HANDSHAKE && !conn->dialled && conn->data_received &&
        rc != ERR_IDENTITY)
        conn->set->counters.unidentified++;
    conn->end_rc = conn->state == PEER_LEAVING ? 0 : rc;
    state_set(conn, PEER_CLOSING);
    env_timer_disarm(&conn->timer);
    output_drop(conn);
    if (conn->replies_to_rqlite) /* the reply fits into the buffer of the socket */
        env_stream_finish(conn->stream);
    else
        env_stream_close(conn->stream);
}

/* Waits until the other end has read the last frame and closed the connection. */
static void leave(struct peer_conn_state *conn)
{
    ASSERT(conn->out_ready == 0); /* that frame was flushed */
    if (conn->state !=
        PEER_LEAVING) /* the owner can both close and refuse it in handshake_done() */
        state_set(conn, PEER_LEAVING);
    output_drop(conn);
    env_timer_arm(&conn->timer, PEER_LEAVING_MS * ENV_MS_NS);
}

void peer_conn_send_bye(struct peer_conn_state *conn)
{
    if (conn->state == PEER_LEAVING)
        return;
    if (conn->state != PEER_OPEN || peer_output_frame(conn, WIRE_BYE, 0, slice_of(NULL, 0)) ||
        peer_output_flush(conn)) {
        peer_conn_end(conn, 0);
        return;
    }
    leave(conn);
}

static void conn_closed(void *ctx)
{
    struct peer_conn_state *conn = ctx;
    struct peer_set *s = conn->set;
    peer_conn number = conn->number;
    bool report = conn->reported && !s->stopping, bye_received = conn->bye_received;

    ASSERT(conn->state == PEER_CLOSING);
    ASSERT(!env_timer_armed(&conn->timer));
    ASSERT(!conn->was_open || conn->reported);
    conn->stream = NULL;
    s->counters.lost += conn->was_open;
    conn->on_closed(conn); /* may call refused(); the set still exists */
    peer_conn_table_remove(conn);
    if (report)
        s->events->lost(s->ctx, number, bye_received);
    else
        peer_conn_table_finish(s); /* last call: it may free the set */
}

/* ---- timeouts -------------------------------------------------------------------------------- */

/* Both ends close a connection without input. So the dialling end sends WIRE_PING if either
 * direction is idle. */
static void idle_check(struct peer_conn_state *conn)
{
    uint64_t now = env_now_ns(conn->set->env);
    uint64_t idle_ns = conn->set->config.idle_timeout_ms * ENV_MS_NS;
    size_t pending = peer_output_pending(conn);

    ASSERT(conn->was_open);
    ASSERT(idle_ns > 0);
    if (pending < conn->pending_seen) /* output makes progress */
        conn->last_contact_ns = now;
    conn->pending_seen = pending;
    /* The dialling end closes only after an unanswered WIRE_PING: if its timer was late, none was
     * sent yet. */
    bool asked = !conn->dialled || conn->ping_ns > conn->last_contact_ns;
    if (asked && now - conn->last_contact_ns >= (conn->dialled ? idle_ns : 2 * idle_ns)) {
        peer_conn_end(conn, ERR_TIMEOUT);
        return;
    }
    const bool input_is_idle = now - conn->last_contact_ns >= idle_ns / 2;
    const bool output_is_idle = conn->traffic.sent_bytes == conn->sent_seen;
    if (conn->dialled && (input_is_idle || output_is_idle)) {
        (void)peer_output_frame(conn, WIRE_PING, 0, slice_of(NULL, 0));
        conn->ping_ns = now;
    }
    conn->sent_seen = conn->traffic.sent_bytes;
    env_timer_arm(&conn->timer, idle_ns / 2);
}

static void timer_fired(struct env_timer *t)
{
    struct peer_conn_state *conn = t->ctx;

    switch (conn->state) {
    case PEER_CONNECTING:
    case PEER_HANDSHAKE:
    case PEER_LEAVING: /* the BYE could not be sent in time */
        peer_conn_end(conn, ERR_TIMEOUT);
        break;
    case PEER_OPEN:
        idle_check(conn);
        break;
    case PEER_CLOSING:
        UNREACHABLE();
    }
}

/* ---- handshake ------------------------------------------------------------------------------- */

static void handshake_begin(struct peer_conn_state *conn)
{
    state_set(conn, PEER_HANDSHAKE);
    conn->last_contact_ns = env_now_ns(conn->set->env);
    env_timer_arm(&conn->timer, conn->set->config.hello_timeout_ms * ENV_MS_NS);
    env_stream_read_start(conn->stream);
}

/* Returns 0: the reason is being sent; otherwise rc: close the connection. */
static int handshake_refuse(struct peer_conn_state *conn, int rc, const struct wire_hello *h)
{
    if (conn->dialled || conn->state == PEER_CLOSING)
        return rc;
    output_drop(conn); /* removes this node's WIRE_HELLO */
    if (peer_handshake_refuse(conn, rc, h))
        return rc;
    leave(conn);
    return 0;
}

/* Refuses a connection without a valid proof of the secret. Returns the same as
 * handshake_refuse. */
static int handshake_deny(struct peer_conn_state *conn)
{
    if (conn->dialled || peer_handshake_deny(conn))
        return ERR_DENIED;
    leave(conn);
    return 0;
}

/* A member that has completed a handshake is running, at the address that it advertises. Requests may
 * already need a connection in the other direction. */
static void target_note_handshake(struct peer_conn_state *conn, const struct wire_hello *h)
{
    struct peer_set *s = conn->set;

    for (struct peer_target *target = s->targets; target < s->targets + RAFT_NODES_MAX; target++) {
        if (target->id != h->id || target == conn->target)
            continue;
        if (target->store_id == h->store_id) {
            (void)text_copy(target->advertised, sizeof(target->advertised), h->raft_addr);
            target->seen_at[0] = '\0';
        }
        if (target->unreachable && !target->conn)
            env_timer_arm(&target->timer, 0);
    }
}

/* Process WIRE_HELLO. The accepting end replies only to a valid one that its owner keeps. Its own
 * WIRE_HELLO is queued before handshake_done() is called, so that it precedes the frames of the
 * owner. After a refusal it is not sent. */
static int handshake_take(struct peer_conn_state *conn, struct slice body)
{
    struct peer_set *s = conn->set;
    struct wire_hello h;

    if (!peer_secret_verify(conn, &body))
        return handshake_deny(conn);
    int rc = wire_hello_get(body, &h);
    if (rc)
        return rc;
    rc = peer_handshake_check(conn, &h, &conn->protocol);
    if (rc == ERR_VERSION && !conn->dialled) {
        /* No common protocol version: send this node's WIRE_HELLO, so that the other end reads the
         * supported versions. */
        rc = peer_handshake_put(conn);
        if (!rc)
            rc = peer_output_flush(conn);
        if (!rc)
            leave(conn);
        return rc;
    }
    if (!rc && !conn->dialled)
        rc = peer_handshake_put(conn);
    if (rc)
        return handshake_refuse(conn, rc, &h);
    conn->id = h.id;

    state_set(conn, PEER_OPEN);
    conn->opened_ns = env_now_ns(s->env);
    env_timer_disarm(&conn->timer);
    if (s->config.idle_timeout_ms > 0)
        env_timer_arm(&conn->timer, s->config.idle_timeout_ms * ENV_MS_NS / 2);

    rc = s->events->handshake_done(s->ctx, conn->number, conn->dialled, &h);
    if (rc)
        return handshake_refuse(conn, rc, &h);
    conn->reported = true;
    conn->was_open = true;
    if (!conn->is_anonymous)
        target_note_handshake(conn, &h);
    return 0;
}

/* The other end sent the reason why it refuses the connection. Returns the reason of the end, or 0 if
 * the handshake continues without the secret. */
static int handshake_rejected(struct peer_conn_state *conn, struct slice body)
{
    struct peer_set *s = conn->set;
    struct wire_answer a;
    bool proven = peer_secret_verify(conn, &body);

    /* Only the accepting end refuses. One with another secret cannot prove its ERR_DENIED. */
    if (!conn->dialled || wire_answer_get(body, &a) || a.rc == 0 || (!proven && a.rc != ERR_DENIED))
        return ERR_PROTOCOL;
    if (s->config.secrets && s->config.secret_is_optional && !conn->challenged &&
        !conn->is_declined) {
        conn->is_declined = true;
        return peer_handshake_put(conn);
    }
    conn->rejection_reported = true;
    s->events->rejected(s->ctx, conn->target ? conn->target->id : 0, conn->number, &a);
    return a.rc;
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* Returns 0, or the reason to close the connection. In both cases its state may be LEAVING or
 * CLOSING afterwards. */
static int frame_take(struct peer_conn_state *conn, const struct wire_frame *f)
{
    struct peer_set *s = conn->set;

    if (conn->state == PEER_HANDSHAKE && f->kind == WIRE_CHALLENGE) {
        if (!conn->set->config.secrets)
            return peer_handshake_decline(conn);
        int rc = peer_secret_challenge_take(conn, f->body);
        if (rc)
            return rc;
        return conn->dialled ? peer_handshake_put(conn) : peer_secret_challenge(conn);
    }
    if (conn->state == PEER_HANDSHAKE && f->kind == WIRE_REFUSED)
        return handshake_rejected(conn, f->body);
    if (conn->state == PEER_HANDSHAKE)
        return f->kind == WIRE_HELLO ? handshake_take(conn, f->body) : ERR_PROTOCOL;
    if (f->kind == WIRE_BYE) {
        conn->bye_received = true;
        return ERR_EOF;
    }
    if (conn->state == PEER_LEAVING)
        return 0;           /* input is read only so that the BYE can arrive */
    ASSERT(conn->was_open); /* no frame reaches the owner before the handshake */
    switch ((int)f->kind) {
    case WIRE_HELLO:
    case WIRE_CHALLENGE:
        return ERR_PROTOCOL;
    case WIRE_PING:
        if (f->body.len > 0) /* the owner replies, with its time */
            break;
        if (peer_output_pending(conn) > s->config.output_bytes_max)
            return ERR_FULL; /* the peer sends PINGs, but does not read the replies */
        return peer_output_frame(conn, WIRE_PONG, 0, slice_of(NULL, 0));
    case WIRE_PONG:
        if (f->body.len > 0)
            break;
        return 0;
    default:
        break;
    }
    s->events->frame(s->ctx, conn->number, f);
    return 0;
}

/* Returns true if the first four bytes are a length that no WIRE_HELLO has: the sender is not a
 * node. */
static bool is_invalid_start(const struct peer_conn_state *conn, struct slice bytes)
{
    return conn->state == PEER_HANDSHAKE && bytes.len >= 4 &&
           get_u32(bytes.data) > PEER_HELLO_BYTES_MAX;
}

/* As wire_frame_get; sets conn->in_need. */
static int frame_get(struct peer_conn_state *conn, struct slice bytes, struct wire_frame *frame,
                     size_t *len)
{
    int rc = conn->state == PEER_HANDSHAKE && !conn->dialled
                 ? peer_handshake_detect_rqlite(conn, bytes)
                 : 0;

    conn->in_need = WIRE_FRAME_HEADER;
    if (rc)
        return rc;
    rc = wire_frame_get(bytes, frame, len, &conn->in_need);
    return rc == ERR_EOF && is_invalid_start(conn, bytes) ? ERR_TOO_BIG : rc;
}

/* The input of a refused connection is discarded: its sender may be anyone. */
static bool takes_input(const struct peer_conn_state *conn)
{
    return conn->state != PEER_CLOSING && (conn->state != PEER_LEAVING || conn->was_open);
}

/* Adds a frame that has needed slow_ms to a series, which ends after valid_ms without such a frame. */
static void series_update(const struct peer_conn_state *conn, struct peer_slow_frames *slow,
                          size_t len, uint64_t slow_ms, uint64_t valid_ms)
{
    enum { BYTE_NS = 1000 };
    const uint64_t now_ns = conn->last_contact_ns;
    const uint64_t ns = buf_len(&conn->in) > 0 ? now_ns - conn->frame_began_ns : 0;
    if (ns < slow_ms * ENV_MS_NS + (uint64_t)len * BYTE_NS) {
        if (2 * len >= slow->largest_bytes)
            slow->valid_until_ns = 0;
        return;
    }
    if (now_ns >= slow->valid_until_ns)
        *slow = (struct peer_slow_frames){.shortest_ns = ns};
    slow->count++;
    slow->shortest_ns = min_u64(slow->shortest_ns, ns);
    slow->largest_bytes = max_u64(slow->largest_bytes, len);
    slow->valid_until_ns = now_ns + valid_ms * ENV_MS_NS;
}

/* After a pause, TCP needs several round trips for a large frame, so rare frames must be slower. */
static void frame_time_note(struct peer_conn_state *conn, size_t len)
{
    enum { LARGE_BYTES = 4096 };
    enum { RARE_SLOW_MS = 400, RARE_VALID_MS = 10 * 1000 };
    enum { FREQUENT_SLOW_MS = 100, FREQUENT_VALID_MS = 1000 };

    if (len < LARGE_BYTES)
        return;
    series_update(conn, &conn->traffic.slow, len, RARE_SLOW_MS, RARE_VALID_MS);
    series_update(conn, &conn->frequent_slow, len, FREQUENT_SLOW_MS, FREQUENT_VALID_MS);
}

/* Process complete frames at the start of bytes. *used: bytes that were processed; conn->in_need:
 * size of the next frame. */
static int frames_take(struct peer_conn_state *conn, struct slice bytes, size_t *used)
{
    struct wire_frame frame;
    size_t len;
    int rc = 0;

    *used = 0;
    while (rc == 0 && takes_input(conn)) {
        struct slice rest = slice_of(bytes.data + *used, bytes.len - *used);
        rc = frame_get(conn, rest, &frame, &len);
        if (rc)
            break;
        ASSERT(len <= rest.len);
        *used += len;
        conn->set->counters.frames_in++;
        conn->set->counters.bytes_in += len;
        frame_time_note(conn, len);
        rc = frame_take(conn, &frame);
        if (rc == ERR_EOF) /* WIRE_BYE was received */
            peer_conn_end(conn, ERR_EOF);
    }
    return rc == ERR_EOF ? 0 : rc;
}

/* Add the missing bytes of the frame in conn->in, and no more. So the buffer never contains more
 * than one frame, and grows only with received data. */
static int frame_complete(struct peer_conn_state *conn, struct slice bytes, size_t *used)
{
    size_t want = conn->in_need - buf_len(&conn->in), done;

    ASSERT(conn->in_need >= buf_len(&conn->in));
    *used = want < bytes.len ? want : bytes.len;
    int rc = buf_append(&conn->in, bytes.data, *used);
    if (!rc)
        rc = frames_take(conn, buf_slice(&conn->in), &done);
    if (!rc && done > 0 && conn->state != PEER_CLOSING) {
        ASSERT(done == buf_len(&conn->in));
        peer_buffer_reset(conn, &conn->in);
    }
    return rc;
}

/* While a large Raft frame arrives, tells the owner and the sender at intervals that the connection
 * works. The sender gets a WIRE_PONG unasked, because its WIRE_PING would wait behind that
 * frame. */
static void report_receiving(struct peer_conn_state *conn)
{
    struct peer_set *s = conn->set;

    if (conn->state != PEER_OPEN || s->config.receiving_ms == 0 ||
        conn->last_contact_ns - conn->receiving_ns < s->config.receiving_ms * ENV_MS_NS ||
        !wire_frame_has_kind(buf_slice(&conn->in), WIRE_RAFT))
        return;
    conn->receiving_ns = conn->last_contact_ns;
    if (peer_output_pending(conn) == 0)
        (void)peer_output_frame(conn, WIRE_PONG, 0, slice_of(NULL, 0));
    s->events->receiving(s->ctx, conn->number);
}

/* For a process that is running, but cannot be talked to. A join gets the code of a lost connection, so that
 * it is repeated: the other node can load a new certificate while it runs. */
static void mismatch_report(struct peer_conn_state *conn, const char *text)
{
    const struct wire_answer answer = {.rc = conn->is_anonymous ? ERR_PROTOCOL : ERR_RESET,
                                       .text = slice_str(text)};

    conn->set->events->rejected(conn->set->ctx, 0, conn->number, &answer);
}

static void conn_data(void *ctx, struct slice bytes)
{
    struct peer_conn_state *conn = ctx;
    size_t used;
    int rc = 0;

    ASSERT(conn->state != PEER_CONNECTING);
    conn->last_contact_ns = env_now_ns(conn->set->env);
    if (!conn->data_received && conn->is_anonymous && slice_begins_with(bytes, ENV_TLS_REQUIRED)) {
        mismatch_report(conn, "it requires TLS (-node-cert)");
        rc = ERR_PROTOCOL;
    }
    conn->data_received = true;
    conn->traffic.received_bytes += bytes.len;
    while (rc == 0 && bytes.len > 0 && takes_input(conn)) {
        if (buf_len(&conn->in) > 0) {
            rc = frame_complete(conn, bytes, &used);
        } else {
            rc = frames_take(conn, bytes, &used); /* directly from the stream's buffer */
            if (!rc && used < bytes.len && takes_input(conn)) {
                rc = buf_append(&conn->in, bytes.data + used, bytes.len - used);
                used = bytes.len;
                conn->frame_began_ns = conn->receiving_ns = conn->last_contact_ns;
            }
        }
        bytes = slice_of(bytes.data + used, bytes.len - used);
    }
    if (rc)
        peer_conn_end(conn, rc);
    else
        report_receiving(conn);
}

/* ---- other stream events --------------------------------------------------------------------- */

static void conn_opened(void *ctx, int rc)
{
    struct peer_conn_state *conn = ctx;

    if (conn->state == PEER_CLOSING)
        return;
    ASSERT(conn->dialled);
    if (rc == ERR_IDENTITY && !conn->target)
        mismatch_report(conn, "this node does not accept the certificate shown there");
    if (!rc)
        rc = conn->set->config.secrets ? peer_secret_challenge(conn) : peer_handshake_put(conn);
    if (rc) {
        peer_conn_end(conn, rc);
        return;
    }
    handshake_begin(conn);
}

static void conn_ended(void *ctx, int rc)
{
    peer_conn_end(ctx, rc);
}

static void conn_drained(void *ctx)
{
    peer_output_report_drained(ctx);
}

static const struct env_stream_events conn_events = {
    .opened = conn_opened,
    .data = conn_data,
    .ended = conn_ended,
    .drained = conn_drained,
    .closed = conn_closed,
};

/* ---- creation -------------------------------------------------------------------------------- */

static struct peer_conn_state *conn_new(struct peer_set *s,
                                        void (*on_closed)(struct peer_conn_state *))
{
    struct peer_conn_state *conn = peer_conn_table_add(s);

    if (!conn)
        return NULL;
    conn->on_closed = on_closed;
    env_timer_init(&conn->timer, s->env, timer_fired, conn);
    buf_init(&conn->in, (size_t)LIMIT_PEER_FRAME_BYTES + WIRE_FRAME_HEADER);
    /* One frame may exceed the limit; small frames of this module may follow it. */
    buf_init(&conn->out,
             s->config.output_bytes_max + LIMIT_PEER_FRAME_BYTES + PEER_HELLO_BYTES_MAX);
    return conn;
}

int peer_conn_dial(struct peer_set *s, const char *addr, uint64_t timeout_ms,
                   void (*on_closed)(struct peer_conn_state *), struct peer_conn_state **out)
{
    ASSERT(!s->stopping);
    struct peer_conn_state *conn = conn_new(s, on_closed);
    if (!conn)
        return ERR_NOMEM;
    conn->dialled = true;
    s->counters.dialled++;
    int rc = env_stream_connect(s->config.net, addr, &conn_events, conn, &conn->stream);
    if (rc) {
        peer_conn_table_remove(conn);
        return rc;
    }
    env_timer_arm(&conn->timer, timeout_ms * ENV_MS_NS);
    *out = conn;
    return 0;
}

int peer_conn_accept(struct peer_set *s, struct env_stream *stream,
                     void (*on_closed)(struct peer_conn_state *))
{
    struct peer_conn_state *conn = conn_new(s, on_closed);

    if (!conn)
        return ERR_NOMEM;
    conn->stream = stream;
    env_stream_attach(stream, &conn_events, conn);
    handshake_begin(conn);
    return 0;
}
