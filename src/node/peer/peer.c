/* peer.c — creates and stops a set of connections, and sends frames. */
#include "peer_int.h"
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>

/* ---- creation and shutdown ------------------------------------------------------------------- */

/* End of a turn: one write per connection sends the frames of the turn. */
static void turn_run(struct env_turn *t)
{
    struct peer_set *s = t->ctx;
    peer_conn last = s->last_number;

    for (size_t i = 0; i < s->conn_count && s->conns[i]->number <= last; i++) {
        struct peer_conn_state *conn = s->conns[i];
        ASSERT(i == 0 || s->conns[i - 1]->number < conn->number);
        int rc = peer_output_flush(conn);
        if (rc)
            peer_conn_end(conn, rc); /* it stays in the array until it is closed */
        else
            peer_output_report_drained(conn);
    }
}

static void stop_timer_fired(struct env_timer *t)
{
    peer_conn_table_finish(t->ctx);
}

int peer_set_create(struct env *e, const struct peer_config *config, const struct peer_self *self,
                    const struct peer_events *events, void *ctx, struct peer_set **out)
{
    struct peer_set *s = mem_zalloc(sizeof(*s));

    if (!s)
        return ERR_NOMEM;
    ASSERT(config->dial_timeout_ms > 0);
    ASSERT(config->hello_timeout_ms > 0);
    ASSERT(config->backoff_min_ms > 0 && config->backoff_min_ms <= config->backoff_max_ms);
    ASSERT(events->handshake_done);
    ASSERT(events->frame);
    ASSERT(events->lost);
    ASSERT(events->refused);
    peer_self_copy(&s->self, self);
    s->env = e;
    s->config = *config;
    if (!s->config.net)
        s->config.net = e;
    if (!s->config.protocol_max) {
        s->config.protocol_min = WIRE_PROTOCOL_MIN;
        s->config.protocol_max = WIRE_PROTOCOL_MAX;
    }
    ASSERT(s->config.protocol_min > 0 && s->config.protocol_min <= s->config.protocol_max);
    s->events = events;
    s->ctx = ctx;
    env_turn_init(&s->turn, e, turn_run, s);
    env_timer_init(&s->stop_timer, e, stop_timer_fired, s);
    *out = s;
    return 0;
}

void peer_self_set(struct peer_set *s, const struct peer_self *self)
{
    struct peer_self copy;

    peer_self_copy(&copy, self);
    peer_self_free(&s->self);
    s->self = copy;
}

void peer_set_stop(struct peer_set *s, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!s->stopping);
    s->stopping = true;
    s->stopped = stopped;
    s->stopped_ctx = ctx;
    peer_accept_stop(s);
    peer_dial_stop(s);
    for (size_t i = 0; i < s->conn_count; i++)
        peer_conn_send_bye(s->conns[i]);
    env_turn_cancel(&s->turn);        /* the BYE frames are already sent */
    env_timer_arm(&s->stop_timer, 0); /* reports stopped() if no connection exists */
}

void peer_set_destroy(struct peer_set *s)
{
    if (!s)
        return;
    ASSERT(s->accepted_count == 0);
    ASSERT(s->conn_count == 0);
    ASSERT(s->turned_away == 0);
    env_turn_cancel(&s->turn);
    env_timer_disarm(&s->stop_timer);
    peer_accept_stop(s);
    peer_dial_stop(s);
    peer_self_free(&s->self);
    mem_free(s->conns);
    mem_free(s);
}

/* ---- sending --------------------------------------------------------------------------------- */

static struct peer_conn_state *open_conn(const struct peer_set *s, peer_conn c)
{
    struct peer_conn_state *conn = c ? peer_conn_table_find(s, c) : NULL;
    return conn && conn->state == PEER_OPEN ? conn : NULL;
}

/* Returns true if len more bytes are allowed. With an empty queue a frame of any size is. */
static bool room_for(const struct peer_conn_state *conn, size_t len)
{
    size_t pending = peer_output_pending(conn);
    size_t max = conn->set->config.output_bytes_max;

    return pending == 0 || (pending < max && len <= max - pending);
}

int peer_send(struct peer_set *s, peer_conn c, enum wire_kind kind, uint32_t stream,
              struct slice body)
{
    struct peer_conn_state *conn = open_conn(s, c);

    if (!conn)
        return ERR_NOT_FOUND;
    if (body.len > LIMIT_PEER_FRAME_BYTES)
        return ERR_TOO_BIG;
    if (!room_for(conn, WIRE_FRAME_HEADER + body.len))
        return ERR_FULL;
    return peer_output_frame(conn, kind, stream, body);
}

struct buf *peer_frame_begin(struct peer_set *s, peer_conn c, enum wire_kind kind, uint32_t stream)
{
    struct peer_conn_state *conn = open_conn(s, c);

    if (!conn || !room_for(conn, WIRE_FRAME_HEADER))
        return NULL;
    return peer_output_begin(conn, kind, stream);
}

int peer_frame_send(struct peer_set *s, peer_conn c)
{
    struct peer_conn_state *conn = open_conn(s, c);

    return conn ? peer_output_commit(conn) : ERR_NOT_FOUND;
}

uint32_t peer_next_stream(struct peer_set *s)
{
    if (++s->last_stream == 0)
        s->last_stream = 1;
    return s->last_stream;
}

void peer_counters_get(const struct peer_set *s, struct peer_counters *out)
{
    *out = s->counters;
}

/* One frame may exceed the limit of the output, and so may the frames of this module. */
void peer_set_usage(const struct peer_set *s, limit_usage_fn *visit, void *ctx)
{
    uint64_t accepted = 0;

    for (size_t i = 0; i < s->conn_count; i++) {
        const struct peer_conn_state *conn = s->conns[i];
        accepted += !conn->dialled;
        if (conn->state == PEER_OPEN)
            visit(ctx, "unsent bytes for another node", peer_output_pending(conn),
                  s->config.output_bytes_max + s->largest_frame + PEER_HELLO_BYTES_MAX);
    }
    visit(ctx, "connections of other nodes", accepted, s->config.accepted_max);
    visit(ctx, "counted connections of other nodes", s->accepted_count, accepted);
}

void peer_drained_want(struct peer_set *s, peer_conn c)
{
    struct peer_conn_state *conn = open_conn(s, c);

    ASSERT(s->events->drained);
    if (!conn)
        return;
    conn->want_drained = true;
    env_turn_schedule(&s->turn);
}

uint16_t peer_protocol_of(const struct peer_set *s, peer_conn c)
{
    const struct peer_conn_state *conn = peer_conn_table_find(s, c);

    return conn ? conn->protocol : 0;
}

bool peer_has_proven_secret(const struct peer_set *s, peer_conn c)
{
    const struct peer_conn_state *conn = open_conn(s, c);

    return conn && conn->challenged;
}

bool peer_awaits_handshake(const struct peer_set *s, peer_conn c)
{
    const struct peer_conn_state *conn = peer_conn_table_find(s, c);

    return conn && conn->state == PEER_HANDSHAKE;
}

const char *peer_remote_addr(const struct peer_set *s, peer_conn c)
{
    const struct peer_conn_state *conn = peer_conn_table_find(s, c);
    const char *addr = conn && conn->state == PEER_OPEN ? env_stream_peer(conn->stream) : "?";

    return strchr(addr, ':') ? addr : NULL;
}

size_t peer_pending(const struct peer_set *s, peer_conn c)
{
    const struct peer_conn_state *conn = open_conn(s, c);
    return conn ? peer_output_pending(conn) : 0;
}

void peer_traffic_add(const struct peer_set *s, peer_conn c, struct peer_traffic *sum)
{
    const struct peer_conn_state *conn = open_conn(s, c);

    if (!conn)
        return;
    sum->sent_bytes += conn->traffic.sent_bytes;
    sum->received_bytes += conn->traffic.received_bytes;
    const struct peer_slow_frames *series[] = {&conn->traffic.slow, &conn->frequent_slow};
    for (size_t i = 0; i < sizeof(series) / sizeof(series[0]); i++)
        if (series[i]->count > sum->slow.count && env_now_ns(s->env) < series[i]->valid_until_ns) {
            sum->slow = *series[i];
            return;
        }
}

void peer_conn_close(struct peer_set *s, peer_conn c)
{
    struct peer_conn_state *conn = peer_conn_table_find(s, c);

    if (conn)
        peer_conn_send_bye(conn);
}
