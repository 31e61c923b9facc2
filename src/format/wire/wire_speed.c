/* wire_speed.c — encodes and decodes WIRE_SPEED. */
#include "wire_int.h"
#include <rq/util/clamp.h>
#include <rq/wire/speed.h>

int wire_speed_put(struct buf *out, const struct wire_speed_message *m)
{
    static const uint8_t zeros[1024];
    const struct wire_speed *s = &m->speed;

    wire_give_u8(out, m->is_reply);
    wire_give_u64(out, m->asked_ns);
    wire_give_u64(out, s->term);
    wire_give_u64(out, s->commit_index);
    wire_give_u64(out, s->leaderless_term);
    wire_give_u8(out, (uint8_t)s->candidacy);
    wire_give_u32(out, s->configured_priority);
    wire_give_u32(out, s->priority);
    wire_give_u32(out, s->log.least_ms);
    wire_give_u32(out, s->log.most_ms);
    wire_give_u32(out, s->files.least_ms);
    wire_give_u32(out, s->files.most_ms);
    wire_give_u32(out, s->late_ms);
    wire_give_u8(out, s->is_often_late);
    wire_give_u32(out, s->cpu_permille);
    wire_give_u32(out, s->quorum_link_ms);
    wire_give_u32(out, s->leader_link_ms);
    wire_give_u32(out, s->trial_ms);
    wire_give_u32(out, m->padding_bytes);
    for (size_t at = 0; at < m->padding_bytes; at += sizeof(zeros))
        (void)buf_append(out, zeros, (size_t)min_u64(sizeof(zeros), m->padding_bytes - at));
    return out->failed;
}

static uint8_t take_at_most(struct wire_reader *r, uint8_t max)
{
    const uint8_t value = wire_take_u8(r);

    r->bad |= value > max;
    return value;
}

int wire_speed_get(struct slice body, struct wire_speed_message *m)
{
    struct wire_reader r = wire_reader_of(body);
    struct wire_speed *s = &m->speed;

    m->is_reply = take_at_most(&r, 1);
    m->asked_ns = wire_take_u64(&r);
    s->term = wire_take_u64(&r);
    s->commit_index = wire_take_u64(&r);
    s->leaderless_term = wire_take_u64(&r);
    s->candidacy = (enum wire_candidacy)take_at_most(&r, WIRE_CAN_LEAD);
    s->configured_priority = wire_take_u32(&r);
    s->priority = wire_take_u32(&r);
    s->log.least_ms = wire_take_u32(&r);
    s->log.most_ms = wire_take_u32(&r);
    s->files.least_ms = wire_take_u32(&r);
    s->files.most_ms = wire_take_u32(&r);
    s->late_ms = wire_take_u32(&r);
    s->is_often_late = take_at_most(&r, 1);
    s->cpu_permille = wire_take_u32(&r);
    s->quorum_link_ms = wire_take_u32(&r);
    s->leader_link_ms = wire_take_u32(&r);
    s->trial_ms = wire_take_u32(&r);
    m->padding_bytes = wire_take_u32(&r);
    for (uint32_t i = 0; i < m->padding_bytes && !r.bad; i++)
        (void)take_at_most(&r, 0);
    return wire_reader_end(&r);
}
