/* peer_output.c — output of a connection: frames are collected during a turn and written once at
 * its end.
 *
 *   out:  | complete frames of this turn … | under construction … |
 *         0                                out_ready              buf_len */
#include "peer_int.h"
#include <rq/util/assert.h>

size_t peer_output_pending(const struct peer_conn_state *line)
{
    return line->out_ready + (line->stream ? env_stream_pending(line->stream) : 0);
}

struct buf *peer_output_begin(struct peer_conn_state *line, enum wire_kind kind, uint32_t stream)
{
    ASSERT(line->state != PEER_CLOSING);
    ASSERT(line->out_ready <= buf_len(&line->out));
    buf_truncate(&line->out, line->out_ready);
    (void)wire_frame_begin(&line->out, kind, stream);
    return &line->out;
}

int peer_output_commit(struct peer_conn_state *line)
{
    int rc = wire_frame_end(&line->out, line->out_ready);

    if (rc)
        return rc;
    size_t len = buf_len(&line->out) - line->out_ready;
    ASSERT(len >= WIRE_FRAME_HEADER);
    if (len > line->set->largest_frame)
        line->set->largest_frame = len;
    line->set->counters.bytes_out += len;
    line->set->counters.frames_out++;
    line->out_ready = buf_len(&line->out);
    env_turn_schedule(&line->set->turn);
    return 0;
}

int peer_output_frame(struct peer_conn_state *line, enum wire_kind kind, uint32_t stream,
                      struct slice body)
{
    (void)buf_append_slice(peer_output_begin(line, kind, stream), body);
    return peer_output_commit(line);
}

int peer_output_flush(struct peer_conn_state *line)
{
    struct slice ready = slice_of(buf_slice(&line->out).data, line->out_ready);

    if (ready.len == 0)
        return 0;
    ASSERT(line->stream != NULL && line->state != PEER_CONNECTING);
    /* The size was checked by peer_send. */
    int rc = env_stream_write(line->stream, &ready, 1, SIZE_MAX);
    buf_reset(&line->out, PEER_BUF_KEEP_BYTES);
    line->out_ready = 0;
    return rc;
}

void peer_output_relieve(struct peer_conn_state *line)
{
    struct peer_set *s = line->set;

    ASSERT(line->state != PEER_OPEN || !s->stopping);
    if (line->state == PEER_OPEN && line->refused &&
        peer_output_pending(line) < s->config.output_bytes_max / 2) {
        line->refused = false;
        if (s->events->writable)
            s->events->writable(s->ctx, line->id); /* may close the connection */
    }
    if (line->state == PEER_OPEN && line->want_drained && peer_output_pending(line) == 0) {
        line->want_drained = false;
        s->events->drained(s->ctx, line->number);
    }
}
