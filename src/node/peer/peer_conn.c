/* peer_conn.c — one connection: handshake, splitting input into frames, closing.
 *
 * Every end leads through CLOSING to line_closed. There the connection is removed from the set,
 * on_closed() informs its creator and lost() the owner; never inside a call of the owner. Callbacks
 * of the owner may close any connection and change the members. So after each callback only
 * line->state is read. */
#include "peer_int.h"
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>

/* ---- closing --------------------------------------------------------------------------------- */

static void output_drop(struct peer_conn_state *line)
{
    buf_reset(&line->out, 0);
    line->out_ready = 0;
}

void peer_conn_end(struct peer_conn_state *line, int rc)
{
    if (line->state == PEER_CLOSING)
        return;
    if (line->state == PEER_HANDSHAKE && !line->dialled && line->data_received &&
        rc != ERR_IDENTITY)
        line->set->counters.unidentified++;
    line->end_rc = line->state == PEER_LEAVING ? 0 : rc;
    line->state = PEER_CLOSING;
    env_timer_disarm(&line->timer);
    output_drop(line);
    if (line->explained && !line->dialled) /* the reply fits into the buffer of the socket */
        env_stream_finish(line->stream);
    else
        env_stream_close(line->stream);
}

/* Waits until the other end has read the last frame and closed the connection. */
static void leave(struct peer_conn_state *line)
{
    ASSERT(line->state != PEER_CLOSING);
    ASSERT(line->out_ready == 0); /* that frame was flushed */
    line->state = PEER_LEAVING;
    output_drop(line);
    env_timer_arm(&line->timer, PEER_LEAVING_MS * ENV_MS_NS);
}

void peer_conn_send_bye(struct peer_conn_state *line)
{
    if (line->state == PEER_LEAVING)
        return;
    if (line->state != PEER_OPEN || peer_output_frame(line, WIRE_BYE, 0, slice_of(NULL, 0)) ||
        peer_output_flush(line)) {
        peer_conn_end(line, 0);
        return;
    }
    leave(line);
}

static void line_closed(void *ctx)
{
    struct peer_conn_state *line = ctx;
    struct peer_set *s = line->set;
    peer_conn number = line->number;
    bool report = line->reported && !s->stopping, bye_received = line->bye_received;

    ASSERT(line->state == PEER_CLOSING);
    ASSERT(!env_timer_armed(&line->timer));
    ASSERT(!line->was_open || line->reported);
    line->stream = NULL;
    s->counters.lost += line->was_open;
    line->on_closed(line); /* may call refused(); the set still exists */
    peer_conn_table_remove(line);
    if (report)
        s->events->lost(s->ctx, number, bye_received);
    else
        peer_conn_table_finish(s); /* last call: it may free the set */
}

/* ---- timeouts -------------------------------------------------------------------------------- */

/* The dialling end sends WIRE_PING. Both ends close a connection without input. */
static void idle_check(struct peer_conn_state *line)
{
    uint64_t now = env_now_ns(line->set->env);
    uint64_t idle_ns = line->set->config.idle_timeout_ms * ENV_MS_NS;
    size_t pending = peer_output_pending(line);

    ASSERT(line->was_open);
    ASSERT(idle_ns > 0);
    if (pending < line->pending_seen) /* output makes progress */
        line->last_contact_ns = now;
    line->pending_seen = pending;
    /* The dialling end closes only after an unanswered WIRE_PING: if its timer was late, none was
     * sent yet. */
    bool asked = !line->dialled || line->asked_ns > line->last_contact_ns;
    if (asked && now - line->last_contact_ns >= (line->dialled ? idle_ns : 2 * idle_ns)) {
        peer_conn_end(line, ERR_TIMEOUT);
        return;
    }
    if (line->dialled && now - line->last_contact_ns >= idle_ns / 2) {
        (void)peer_output_frame(line, WIRE_PING, 0, slice_of(NULL, 0));
        line->asked_ns = now;
    }
    env_timer_arm(&line->timer, idle_ns / 2);
}

static void timer_fired(struct env_timer *t)
{
    struct peer_conn_state *line = t->ctx;

    switch (line->state) {
    case PEER_CONNECTING:
    case PEER_HANDSHAKE:
    case PEER_LEAVING: /* the BYE could not be sent in time */
        peer_conn_end(line, ERR_TIMEOUT);
        break;
    case PEER_OPEN:
        idle_check(line);
        break;
    case PEER_CLOSING:
        UNREACHABLE();
    }
}

/* ---- handshake ------------------------------------------------------------------------------- */

static void handshake_begin(struct peer_conn_state *line)
{
    ASSERT(line->state == PEER_CONNECTING);
    line->state = PEER_HANDSHAKE;
    line->last_contact_ns = env_now_ns(line->set->env);
    env_timer_arm(&line->timer, line->set->config.hello_timeout_ms * ENV_MS_NS);
    env_stream_read_start(line->stream);
}

/* Returns 0: the reason is being sent; otherwise rc: close the connection. */
static int handshake_refuse(struct peer_conn_state *line, int rc, const struct wire_hello *h)
{
    if (line->dialled || line->state == PEER_CLOSING)
        return rc;
    output_drop(line); /* removes this node's WIRE_HELLO */
    if (peer_handshake_refuse(line, rc, h))
        return rc;
    leave(line);
    return 0;
}

static int handshake_deny(struct peer_conn_state *line)
{
    if (line->dialled || peer_handshake_deny(line))
        return ERR_DENIED;
    leave(line);
    return 0;
}

/* A member that has connected is running again. Requests may already need the other direction. */
static void redial_delay_end(struct peer_set *s, raft_id member)
{
    for (uint32_t i = 0; i < s->target_count; i++) {
        struct peer_target *d = s->targets[i];
        if (d->id == member && d->unreachable && !d->line)
            env_timer_arm(&d->timer, 0);
    }
}

/* Process WIRE_HELLO. The accepting end replies only to a valid one that its owner keeps. Its own
 * WIRE_HELLO is queued before handshake_done() is called, so that it precedes the frames of the
 * owner. After a refusal it is not sent. */
static int handshake_take(struct peer_conn_state *line, struct slice body)
{
    struct peer_set *s = line->set;
    struct wire_hello h;

    if (!peer_secret_verify(line, &body))
        return handshake_deny(line);
    int rc = wire_hello_get(body, &h);
    if (rc)
        return rc;
    rc = peer_handshake_check(line, &h, &line->protocol);
    if (rc == ERR_VERSION && !line->dialled) {
        /* No common protocol version: send this node's WIRE_HELLO, so that the other end reads the
         * supported versions. */
        rc = peer_handshake_put(line);
        if (!rc)
            rc = peer_output_flush(line);
        if (!rc)
            leave(line);
        return rc;
    }
    if (!rc && !line->dialled)
        rc = peer_handshake_put(line);
    if (rc)
        return handshake_refuse(line, rc, &h);
    line->id = h.id;

    ASSERT(line->state == PEER_HANDSHAKE);
    ASSERT(line->protocol != 0);
    line->state = PEER_OPEN;
    line->opened_ns = env_now_ns(s->env);
    env_timer_disarm(&line->timer);
    if (s->config.idle_timeout_ms > 0)
        env_timer_arm(&line->timer, s->config.idle_timeout_ms * ENV_MS_NS / 2);

    rc = s->events->handshake_done(s->ctx, line->number, line->dialled, &h);
    if (rc)
        return handshake_refuse(line, rc, &h);
    line->reported = true;
    line->was_open = true;
    if (!line->dialled)
        redial_delay_end(s, h.id);
    return 0;
}

/* The other end sent the reason why it refuses the connection. Returns the reason of the end. */
static int handshake_rejected(struct peer_conn_state *line, struct slice body)
{
    struct peer_set *s = line->set;
    struct wire_answer a;
    bool proven = peer_secret_verify(line, &body);

    if (!line->dialled || wire_answer_get(body, &a) || a.rc == 0 || (!proven && a.rc != ERR_DENIED))
        return ERR_PROTOCOL;
    line->explained = true;
    s->events->rejected(s->ctx, line->target ? line->target->id : 0, line->number, &a);
    return a.rc;
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* Returns 0, or the reason to close the connection. In both cases its state may be LEAVING or
 * CLOSING afterwards. */
static int frame_take(struct peer_conn_state *line, const struct wire_frame *f)
{
    struct peer_set *s = line->set;

    if (line->state == PEER_HANDSHAKE && f->kind == WIRE_CHALLENGE) {
        if (!line->set->config.secrets)
            return handshake_deny(line);
        int rc = peer_secret_challenge_take(line, f->body);
        return rc ? rc : line->dialled ? peer_handshake_put(line) : peer_secret_challenge(line);
    }
    if (line->state == PEER_HANDSHAKE && f->kind == WIRE_REFUSED)
        return handshake_rejected(line, f->body);
    if (line->state == PEER_HANDSHAKE)
        return f->kind == WIRE_HELLO ? handshake_take(line, f->body) : ERR_PROTOCOL;
    if (f->kind == WIRE_BYE) {
        line->bye_received = true;
        return ERR_EOF;
    }
    if (line->state == PEER_LEAVING)
        return 0;           /* input is read only so that the BYE can arrive */
    ASSERT(line->was_open); /* no frame reaches the owner before the handshake */
    switch ((int)f->kind) {
    case WIRE_HELLO:
    case WIRE_CHALLENGE:
        return ERR_PROTOCOL;
    case WIRE_PING:
        if (peer_output_pending(line) > s->config.output_bytes_max)
            return ERR_FULL; /* the peer sends PINGs, but does not read the replies */
        return peer_output_frame(line, WIRE_PONG, 0, slice_of(NULL, 0));
    case WIRE_PONG:
        return 0;
    default:
        s->events->frame(s->ctx, line->number, f);
        return 0;
    }
}

/* Returns true if the first four bytes are a length that no WIRE_HELLO has: the sender is not a
 * node. */
static bool is_invalid_start(const struct peer_conn_state *line, struct slice bytes)
{
    return line->state == PEER_HANDSHAKE && bytes.len >= 4 &&
           get_u32(bytes.data) > PEER_HELLO_BYTES_MAX;
}

/* As wire_frame_get; sets line->in_need. */
static int frame_get(struct peer_conn_state *line, struct slice bytes, struct wire_frame *frame,
                     size_t *len)
{
    int rc = line->state == PEER_HANDSHAKE && !line->dialled
                 ? peer_handshake_detect_rqlite(line, bytes)
                 : 0;

    line->in_need = WIRE_FRAME_HEADER;
    if (rc)
        return rc;
    rc = wire_frame_get(bytes, frame, len, &line->in_need);
    return rc == ERR_EOF && is_invalid_start(line, bytes) ? ERR_TOO_BIG : rc;
}

/* The input of a refused connection is discarded: its sender may be anyone. */
static bool takes_input(const struct peer_conn_state *line)
{
    return line->state != PEER_CLOSING && (line->state != PEER_LEAVING || line->was_open);
}

/* Process complete frames at the start of bytes. *used: bytes that were processed; line->in_need:
 * size of the next frame. */
static int frames_take(struct peer_conn_state *line, struct slice bytes, size_t *used)
{
    struct wire_frame frame;
    size_t len;
    int rc = 0;

    *used = 0;
    while (rc == 0 && takes_input(line)) {
        struct slice rest = slice_of(bytes.data + *used, bytes.len - *used);
        rc = frame_get(line, rest, &frame, &len);
        if (rc)
            break;
        ASSERT(len <= rest.len);
        *used += len;
        line->set->counters.frames_in++;
        line->set->counters.bytes_in += len;
        rc = frame_take(line, &frame);
        if (rc == ERR_EOF) /* WIRE_BYE was received */
            peer_conn_end(line, ERR_EOF);
    }
    return rc == ERR_EOF ? 0 : rc;
}

/* Add the missing bytes of the frame in line->in, and no more. So the buffer never contains more
 * than one frame, and grows only with received data. */
static int frame_complete(struct peer_conn_state *line, struct slice bytes, size_t *used)
{
    size_t want = line->in_need - buf_len(&line->in), done;

    ASSERT(line->in_need >= buf_len(&line->in));
    *used = want < bytes.len ? want : bytes.len;
    int rc = buf_append(&line->in, bytes.data, *used);
    if (!rc)
        rc = frames_take(line, buf_slice(&line->in), &done);
    if (!rc && done > 0 && line->state != PEER_CLOSING) {
        ASSERT(done == buf_len(&line->in));
        buf_reset(&line->in, PEER_BUF_KEEP_BYTES);
    }
    return rc;
}

static void line_data(void *ctx, struct slice bytes)
{
    struct peer_conn_state *line = ctx;
    size_t used;
    int rc = 0;

    ASSERT(line->state != PEER_CONNECTING);
    line->last_contact_ns = env_now_ns(line->set->env);
    line->data_received = true;
    while (rc == 0 && bytes.len > 0 && takes_input(line)) {
        if (buf_len(&line->in) > 0) {
            rc = frame_complete(line, bytes, &used);
        } else {
            rc = frames_take(line, bytes, &used); /* directly from the stream's buffer */
            if (!rc && used < bytes.len && takes_input(line)) {
                rc = buf_append(&line->in, bytes.data + used, bytes.len - used);
                used = bytes.len;
            }
        }
        bytes = slice_of(bytes.data + used, bytes.len - used);
    }
    if (rc)
        peer_conn_end(line, rc);
}

/* ---- other stream events --------------------------------------------------------------------- */

static void line_opened(void *ctx, int rc)
{
    struct peer_conn_state *line = ctx;

    if (line->state == PEER_CLOSING)
        return;
    ASSERT(line->dialled);
    if (!rc)
        rc = line->set->config.secrets ? peer_secret_challenge(line) : peer_handshake_put(line);
    if (rc) {
        peer_conn_end(line, rc);
        return;
    }
    handshake_begin(line);
}

static void line_ended(void *ctx, int rc)
{
    peer_conn_end(ctx, rc);
}

static void line_drained(void *ctx)
{
    peer_output_relieve(ctx);
}

static const struct env_stream_events line_events = {
    .opened = line_opened,
    .data = line_data,
    .ended = line_ended,
    .drained = line_drained,
    .closed = line_closed,
};

/* ---- creation -------------------------------------------------------------------------------- */

static struct peer_conn_state *line_new(struct peer_set *s,
                                        void (*on_closed)(struct peer_conn_state *))
{
    struct peer_conn_state *line = peer_conn_table_add(s);

    if (!line)
        return NULL;
    line->on_closed = on_closed;
    env_timer_init(&line->timer, s->env, timer_fired, line);
    buf_init(&line->in, (size_t)LIMIT_PEER_FRAME_BYTES + WIRE_FRAME_HEADER);
    /* One frame may exceed the limit; small frames of this module may follow it. */
    buf_init(&line->out,
             s->config.output_bytes_max + LIMIT_PEER_FRAME_BYTES + PEER_HELLO_BYTES_MAX);
    return line;
}

int peer_conn_dial(struct peer_set *s, const char *addr, uint64_t timeout_ms,
                   void (*on_closed)(struct peer_conn_state *), struct peer_conn_state **out)
{
    ASSERT(!s->stopping);
    struct peer_conn_state *line = line_new(s, on_closed);
    if (!line)
        return ERR_NOMEM;
    line->dialled = true;
    s->counters.dialled++;
    line->state = PEER_CONNECTING;
    int rc = env_stream_connect(s->config.net, addr, &line_events, line, &line->stream);
    if (rc) {
        peer_conn_table_remove(line);
        return rc;
    }
    env_timer_arm(&line->timer, timeout_ms * ENV_MS_NS);
    *out = line;
    return 0;
}

int peer_conn_accept(struct peer_set *s, struct env_stream *stream,
                     void (*on_closed)(struct peer_conn_state *))
{
    struct peer_conn_state *line = line_new(s, on_closed);

    if (!line)
        return ERR_NOMEM;
    line->stream = stream;
    env_stream_attach(stream, &line_events, line);
    handshake_begin(line);
    return 0;
}
