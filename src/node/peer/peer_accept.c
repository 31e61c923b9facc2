/* peer_accept.c — accepts connections from other nodes, up to accepted_max. At most half of them
 * may be in the handshake, or refused. One more closes the oldest of these, so that connections
 * without a handshake cannot block members. */
#include "peer_int.h"
#include <rq/util/assert.h>

/* ---- streams over the limit ------------------------------------------------------------------ */

static void away_opened(void *ctx, int rc)
{
    (void)ctx;
    (void)rc;
}

static void away_data(void *ctx, struct slice bytes)
{
    (void)ctx;
    (void)bytes;
}

static void away_drained(void *ctx)
{
    (void)ctx;
}

static void away_closed(void *ctx)
{
    struct peer_set *s = ctx;

    ASSERT(s->turned_away > 0);
    s->turned_away--;
    peer_conn_table_finish(s);
}

static const struct env_stream_events away_events = {
    .opened = away_opened,
    .data = away_data,
    .ended = away_opened,
    .drained = away_drained,
    .closed = away_closed,
};

/* ---- accepted streams ------------------------------------------------------------------------ */

static void accepted_closed(struct peer_conn_state *conn)
{
    ASSERT(conn->set->accepted_count > 0);
    ASSERT(!conn->dialled);
    conn->set->accepted_count--;
}

/* A normal handshake takes little time, so the oldest unfinished one is closed. */
static void silent_evict(struct peer_set *s)
{
    struct peer_conn_state *oldest = NULL;
    uint32_t count = 0;

    for (size_t i = 0; i < s->conn_count; i++) {
        struct peer_conn_state *conn = s->conns[i];
        if (conn->dialled || conn->was_open || conn->state == PEER_CLOSING)
            continue;
        count++;
        if (!oldest)
            oldest = conn;
    }
    if (!oldest || count < (s->config.accepted_max + 1) / 2)
        return;
    s->counters.turned_away++;
    peer_conn_end(oldest, ERR_FULL);
}

static void accepted(void *ctx, struct env_stream *stream)
{
    struct peer_set *s = ctx;

    ASSERT(s->accepted_count <= s->conn_count);
    silent_evict(s);
    if (s->accepted_count >= s->config.accepted_max ||
        peer_conn_accept(s, stream, accepted_closed)) {
        s->counters.turned_away++;
        s->turned_away++;
        env_stream_attach(stream, &away_events, s);
        env_stream_close(stream);
    } else {
        s->counters.accepted++;
        s->accepted_count++;
    }
}

int peer_set_listen(struct peer_set *s, const char *bind_addr, struct err_text *why)
{
    ASSERT(s->listener == NULL);
    ASSERT(!s->stopping);
    return env_listen(s->config.net, bind_addr, accepted, s, &s->listener, why);
}

const char *peer_set_bound_addr(const struct peer_set *s)
{
    return s->listener ? env_listener_addr(s->listener) : "";
}

void peer_accept_stop(struct peer_set *s)
{
    if (s->listener)
        env_listener_close(s->listener);
    s->listener = NULL;
}
