/* wire_lease.c — the messages of rq/wire/lease.h. */
#include "wire_int.h"
#include <rq/wire/lease.h>

enum { FORMAT = 1 };

int wire_lease_request_put(struct buf *out, const struct wire_lease_request *q)
{
    wire_give_u8(out, FORMAT);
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

    q->operation = (enum wire_lease_operation)operation;
    q->claim = wire_take_u64(&r);
    q->serial = wire_take_u64(&r);
    q->token = wire_take_u64(&r);
    q->mark = wire_take_u64(&r);
    q->observed_ms = wire_take_u32(&r);
    q->port = wire_take_u16(&r);
    q->host = wire_take_host(&r);
    r.bad |= format != FORMAT || operation < WIRE_LEASE_ACQUIRE || operation > WIRE_LEASE_REMOVE;
    return wire_reader_end(&r);
}

int wire_lease_reply_put(struct buf *out, const struct wire_lease_reply *r)
{
    wire_give_u8(out, FORMAT);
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

    r->result = (enum wire_lease_result)result;
    r->token = wire_take_u64(&in);
    r->index = wire_take_u64(&in);
    r->mark = wire_take_u64(&in);
    r->host = wire_take_host(&in);
    in.bad |= format != FORMAT || result < WIRE_LEASE_GRANTED || result > WIRE_LEASE_ENDED;
    in.bad |= result == WIRE_LEASE_GRANTED && r->token <= WIRE_LEASE_NEVER_GRANTED;
    return wire_reader_end(&in);
}
