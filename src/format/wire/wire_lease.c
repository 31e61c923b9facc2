/* wire_lease.c — the messages of rq/wire/lease.h. */
#include "wire_int.h"
#include <rq/util/clamp.h>
#include <rq/wire/lease.h>

/* The newest format that each cluster version allows. */
static const uint8_t newest_formats[] = {[1] = 1};

struct version_range wire_lease_formats(unsigned cluster_version)
{
    const size_t row = clamp_u64(cluster_version, 1, sizeof(newest_formats) - 1);

    return (struct version_range){.min = WIRE_LEASE_FORMAT_MIN, .max = newest_formats[row]};
}

static bool format_is_known(uint8_t format)
{
    return format >= WIRE_LEASE_FORMAT_MIN && format <= WIRE_LEASE_FORMAT_MAX;
}

static void format_give(struct buf *out, uint8_t format)
{
    wire_give_u8(out, format ? format : WIRE_LEASE_FORMAT_MIN);
}

int wire_lease_request_put(struct buf *out, const struct wire_lease_request *q)
{
    format_give(out, q->format);
    wire_give_u8(out, (uint8_t)q->operation);
    wire_give_u64(out, q->claim);
    wire_give_u64(out, q->serial);
    wire_give_u64(out, q->token);
    wire_give_u64(out, q->mark);
    wire_give_u32(out, q->observed_ms);
    wire_give_u16(out, q->port);
    wire_give_text(out, q->host, WIRE_LEASE_HOST_MAX);
    return out->failed;
}

int wire_lease_request_get(struct slice bytes, struct wire_lease_request *q)
{
    struct wire_reader r = wire_reader_of(bytes);
    const uint8_t format = wire_take_u8(&r);
    const uint8_t operation = wire_take_u8(&r);

    q->format = format;
    q->operation = (enum wire_lease_operation)operation;
    q->claim = wire_take_u64(&r);
    q->serial = wire_take_u64(&r);
    q->token = wire_take_u64(&r);
    q->mark = wire_take_u64(&r);
    q->observed_ms = wire_take_u32(&r);
    q->port = wire_take_u16(&r);
    q->host = wire_take_host(&r);
    r.bad |=
        !format_is_known(format) || operation < WIRE_LEASE_ACQUIRE || operation > WIRE_LEASE_REMOVE;
    return wire_reader_end(&r);
}

int wire_lease_reply_put(struct buf *out, const struct wire_lease_reply *r)
{
    format_give(out, r->format);
    wire_give_u8(out, (uint8_t)r->result);
    wire_give_u64(out, r->token);
    wire_give_u64(out, r->index);
    wire_give_u64(out, r->mark);
    wire_give_text(out, r->host, WIRE_LEASE_HOST_MAX);
    return out->failed;
}

int wire_lease_reply_get(struct slice bytes, struct wire_lease_reply *r)
{
    struct wire_reader in = wire_reader_of(bytes);
    const uint8_t format = wire_take_u8(&in);
    const uint8_t result = wire_take_u8(&in);

    r->format = format;
    r->result = (enum wire_lease_result)result;
    r->token = wire_take_u64(&in);
    r->index = wire_take_u64(&in);
    r->mark = wire_take_u64(&in);
    r->host = wire_take_host(&in);
    in.bad |= !format_is_known(format) || result < WIRE_LEASE_GRANTED || result > WIRE_LEASE_ENDED;
    in.bad |= result == WIRE_LEASE_GRANTED && r->token <= WIRE_LEASE_NEVER_GRANTED;
    return wire_reader_end(&in);
}
