/* node_relay.c — streams between the api modules of two members, on the connections between nodes.
 * A stream is opened on the connection that its node has dialled. Its frames have the kind
 * WIRE_RELAY, the number that the opening node chose, and this body:
 *
 *   | flags | bytes … |     FIRST: opens the stream. LAST: the sender has closed it.
 *     u8
 *
 * Much data is sent in small frames while the connection has little other output, so that the
 * messages of Raft are neither delayed nor dropped. */
#include "node_int.h"

#include <rq/env_impl.h>

enum { FLAG_FIRST = 1, FLAG_LAST = 2 };
enum {
    FRAME_BYTES = 64 * 1024,
    SMALL_BYTES = 4 * 1024,         /* a frame up to this size is sent at once */
    PENDING_BYTES = 4 * FRAME_BYTES /* larger ones wait while the connection has this much output */
};

/*   OPEN ─► ENDED (the other end has closed it) ─► CLOSED ─► closed()
 *     └───► CLOSING (unsent bytes, or LAST, must be sent) ──┘ */
enum relay_state { RELAY_OPEN, RELAY_ENDED, RELAY_CLOSING, RELAY_CLOSED };

struct relay {
    struct env_stream stream; /* must be the first field */
    struct env env;           /* of the stream; it has only the operations of streams */
    struct list link;         /* in node.relay.streams */
    struct node *node;
    peer_conn conn;
    uint32_t number;
    enum relay_state state;
    bool first; /* the next frame opens the stream */
    struct buf unsent;
    struct env_turn turn; /* calls closed() */
};

static struct relay *relay_of(struct env_stream *s)
{
    return LIST_ENTRY(s, struct relay, stream);
}

static void relay_free(struct env_turn *t)
{
    struct relay *r = t->ctx;

    list_remove(&r->link);
    r->stream.events->closed(r->stream.ctx);
    buf_fini(&r->unsent);
    mem_free(r);
}

static void relay_closed(struct relay *r)
{
    r->state = RELAY_CLOSED;
    env_turn_schedule(&r->turn);
}

/* Nothing more can be received or sent. */
static void relay_ended(struct relay *r)
{
    if (r->state == RELAY_CLOSING) {
        relay_closed(r);
    } else if (r->state == RELAY_OPEN) {
        r->state = RELAY_ENDED;
        r->stream.events->ended(r->stream.ctx, ERR_RESET);
    }
}

/* ---- output ---------------------------------------------------------------------------------- */

static bool frame_send(struct node *n, peer_conn c, uint32_t number, uint8_t flags,
                       struct slice bytes)
{
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_RELAY, number);

    if (!out)
        return false;
    buf_append_byte(out, flags);
    buf_append_slice(out, bytes);
    return peer_frame_send(n->peers, c) == 0;
}

static void relay_flush(struct relay *r)
{
    struct node *n = r->node;

    while (r->state == RELAY_CLOSING || (r->state == RELAY_OPEN && buf_len(&r->unsent) > 0)) {
        const struct slice left = buf_slice(&r->unsent);
        size_t len = left.len < FRAME_BYTES ? left.len : FRAME_BYTES;
        bool last = r->state == RELAY_CLOSING && len == left.len;
        uint8_t flags = (uint8_t)((r->first ? FLAG_FIRST : 0) | (last ? FLAG_LAST : 0));

        if ((len > SMALL_BYTES && peer_pending(n->peers, r->conn) >= PENDING_BYTES) ||
            !frame_send(n, r->conn, r->number, flags, slice_of(left.data, len))) {
            peer_drained_want(n->peers, r->conn);
            return;
        }
        r->first = false;
        buf_consume(&r->unsent, len);
        if (last)
            relay_closed(r);
    }
}

/* ---- the operations of env.h ----------------------------------------------------------------- */

/* The owner of a stream limits what it accepts, so reading never stops. */
static void stream_read(struct env_stream *s)
{
    (void)s;
}

static int stream_write(struct env_stream *s, const struct slice *parts, size_t count,
                        size_t pending_max)
{
    struct relay *r = relay_of(s);
    size_t before = buf_len(&r->unsent);

    if (r->state != RELAY_OPEN)
        return ERR_RESET;
    for (size_t i = 0; i < count; i++)
        buf_append_slice(&r->unsent, parts[i]);
    if (r->unsent.failed || buf_len(&r->unsent) > pending_max) {
        buf_truncate(&r->unsent, before);
        return ERR_FULL;
    }
    relay_flush(r);
    return 0;
}

static size_t stream_pending(const struct env_stream *s)
{
    return buf_len(&((const struct relay *)(const void *)s)->unsent);
}

static const char *stream_peer(const struct env_stream *s)
{
    (void)s;
    return "another node";
}

static void stream_finish(struct env_stream *s)
{
    struct relay *r = relay_of(s);

    if (r->state == RELAY_ENDED)
        relay_closed(r);
    else if (r->state == RELAY_OPEN)
        r->state = RELAY_CLOSING;
    relay_flush(r);
}

static void stream_close(struct env_stream *s)
{
    buf_reset(&relay_of(s)->unsent, 0);
    stream_finish(s);
}

static const struct env_ops relay_ops = {
    .stream_read_start = stream_read,
    .stream_read_stop = stream_read,
    .stream_write = stream_write,
    .stream_pending = stream_pending,
    .stream_peer = stream_peer,
    .stream_finish = stream_finish,
    .stream_close = stream_close,
};

/* ---- opening --------------------------------------------------------------------------------- */

static struct relay *relay_new(struct node *n, peer_conn c, uint32_t number)
{
    struct relay *r = mem_zalloc(sizeof(*r));

    if (!r)
        return NULL;
    r->env.ops = &relay_ops;
    r->stream.env = &r->env;
    r->node = n;
    r->conn = c;
    r->number = number;
    buf_init(&r->unsent, 2 * (size_t)LIMIT_RESULT_BYTES);
    env_turn_init(&r->turn, n->env, relay_free, r);
    list_init(&r->link);
    list_push_back(&n->relay.streams, &r->link);
    return r;
}

static uint32_t address_of(raft_id id)
{
    return (uint32_t)(id >> 32);
}

uint32_t node_relay_address(const struct node *n)
{
    return address_of(n->id);
}

void node_relay_listen(struct node *n, void (*accepted)(void *ctx, struct env_stream *s), void *ctx)
{
    n->relay.accepted = accepted;
    n->relay.ctx = ctx;
}

int node_relay_open(struct node *n, uint32_t address, const struct env_stream_events *events,
                    void *ctx, struct env_stream **out)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    const struct wire_conf *conf = node_conf(n);
    raft_id to = 0;
    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (address_of(conf->members[i].id) == address)
            to = conf->members[i].id;
    if (to == 0)
        return ERR_NOT_FOUND;
    peer_conn c = peer_conn_of(n->peers, to);
    if (!c)
        return ERR_UNREACHABLE;
    struct relay *r = relay_new(n, c, peer_next_stream(n->peers));
    if (!r)
        return ERR_NOMEM;
    r->first = true;
    env_stream_attach(&r->stream, events, ctx);
    *out = &r->stream;
    return 0;
}

/* Only members may open streams, because these bypass the check of client certificates. */
static struct relay *relay_accept(struct node *n, const struct peer_conns_entry *from,
                                  uint32_t number)
{
    bool allowed = n->relay.accepted && !from->dialled && node_member(n, from->id) &&
                   !peer_conns_is_another(n, from);
    struct relay *r = allowed ? relay_new(n, from->conn, number) : NULL;

    if (r)
        n->relay.accepted(n->relay.ctx, &r->stream);
    else
        (void)frame_send(n, from->conn, number, FLAG_LAST, slice_of(NULL, 0));
    return r;
}

/* ---- events of the connections --------------------------------------------------------------- */

static struct relay *relay_find(struct node *n, peer_conn c, uint32_t number)
{
    for (struct list *l = n->relay.streams.next; l != &n->relay.streams; l = l->next) {
        struct relay *r = LIST_ENTRY(l, struct relay, link);
        if (r->conn == c && r->number == number)
            return r;
    }
    return NULL;
}

void node_relay_on_frame(struct node *n, const struct peer_conns_entry *from,
                         const struct wire_frame *f)
{
    if (f->body.len == 0)
        return;
    uint8_t flags = f->body.data[0];
    struct relay *r = flags & FLAG_FIRST ? relay_accept(n, from, f->stream)
                                         : relay_find(n, from->conn, f->stream);

    if (r && r->state == RELAY_OPEN && f->body.len > 1)
        r->stream.events->data(r->stream.ctx, slice_of(f->body.data + 1, f->body.len - 1));
    if (r && (flags & FLAG_LAST))
        relay_ended(r);
}

/* The callbacks of the next two functions remove no stream from the list: only relay_free does. */
void node_relay_on_drained(struct node *n, peer_conn c)
{
    for (struct list *l = n->relay.streams.next; l != &n->relay.streams; l = l->next) {
        struct relay *r = LIST_ENTRY(l, struct relay, link);
        if (r->conn != c)
            continue;
        bool had_output = buf_len(&r->unsent) > 0;
        relay_flush(r);
        if (r->state == RELAY_OPEN && had_output && buf_len(&r->unsent) == 0)
            r->stream.events->drained(r->stream.ctx);
    }
}

void node_relay_on_disconnect(struct node *n, peer_conn c)
{
    for (struct list *l = n->relay.streams.next; l != &n->relay.streams; l = l->next)
        if (LIST_ENTRY(l, struct relay, link)->conn == c)
            relay_ended(LIST_ENTRY(l, struct relay, link));
}

void node_relay_stop(struct node *n)
{
    for (struct list *l; (l = list_pop_front(&n->relay.streams));)
        relay_ended(LIST_ENTRY(l, struct relay, link));
}
