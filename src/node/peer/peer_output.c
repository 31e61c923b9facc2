/* peer_output.c — output of a connection: frames are collected during a turn and written once at
 * its end.
 *
 *   out:  | complete frames of this turn … | under construction … |
 *         0                                out_ready              buf_len */
#include "peer_int.h"
#include <rq/util/assert.h>

size_t peer_output_pending(const struct peer_conn_state *conn)
{
    return conn->out_ready + (conn->stream ? env_stream_pending(conn->stream) : 0);
}

struct buf *peer_output_begin(struct peer_conn_state *conn, enum wire_kind kind, uint32_t stream)
{
    ASSERT(conn->state != PEER_CLOSING);
    ASSERT(conn->out_ready <= buf_len(&conn->out));
    buf_truncate(&conn->out, conn->out_ready);
    (void)wire_frame_begin(&conn->out, kind, stream);
    return &conn->out;
}

int peer_output_commit(struct peer_conn_state *conn)
{
    int rc = wire_frame_end(&conn->out, conn->out_ready);

    if (rc)
        return rc;
    size_t len = buf_len(&conn->out) - conn->out_ready;
    ASSERT(len >= WIRE_FRAME_HEADER);
    if (len > conn->set->largest_frame)
        conn->set->largest_frame = len;
    conn->traffic.sent_bytes += len;
    conn->set->counters.bytes_out += len;
    conn->set->counters.frames_out++;
    conn->out_ready = buf_len(&conn->out);
    env_turn_schedule(&conn->set->turn);
    return 0;
}

int peer_output_frame(struct peer_conn_state *conn, enum wire_kind kind, uint32_t stream,
                      struct slice body)
{
    (void)buf_append_slice(peer_output_begin(conn, kind, stream), body);
    return peer_output_commit(conn);
}

/* A new buffer for each large frame would cost page faults, and copies while it grows. */
void peer_buffer_reset(struct peer_conn_state *conn, struct buf *b)
{
    if (buf_len(b) > PEER_BUF_KEEP_BYTES) {
        conn->bulk_ns = env_now_ns(conn->set->env);
    } else if (conn->bulk_ns &&
               env_now_ns(conn->set->env) - conn->bulk_ns > PEER_BULK_MS * ENV_MS_NS) {
        conn->bulk_ns = 0;
        if (buf_len(&conn->in) == 0) /* small frames do not pass through it */
            buf_reset(&conn->in, PEER_BUF_KEEP_BYTES);
    }
    buf_reset(b, conn->bulk_ns ? PEER_BULK_KEEP_BYTES : PEER_BUF_KEEP_BYTES);
    env_stream_read_bulk(conn->stream, conn->bulk_ns != 0);
}

int peer_output_flush(struct peer_conn_state *conn)
{
    struct slice ready = slice_of(buf_slice(&conn->out).data, conn->out_ready);

    if (ready.len == 0)
        return 0;
    ASSERT(conn->stream != NULL);
    ASSERT(conn->state != PEER_CONNECTING);
    /* The size was checked by peer_send. */
    int rc = env_stream_write(conn->stream, &ready, 1, SIZE_MAX);
    peer_buffer_reset(conn, &conn->out);
    conn->out_ready = 0;
    return rc;
}

void peer_output_report_drained(struct peer_conn_state *conn)
{
    struct peer_set *s = conn->set;

    ASSERT(conn->state != PEER_OPEN || !s->stopping);
    if (conn->state == PEER_OPEN && conn->want_drained && peer_output_pending(conn) == 0) {
        conn->want_drained = false;
        s->events->drained(s->ctx, conn->number);
    }
}
