/* wire_identity.c — formats of WIRE_IDENTITY_RES and WIRE_SEEN_AT.
 *
 *   | cluster | store | start | term | last | committed | missing | successor | flags | name | conf |
 *     u64       u64     u64     u64    P      P           P         u64         u8      T      rest
 *
 *   | member | addr |
 *     u64      T
 *
 *   P: u64 index, u64 term; T: u16 length, bytes; conf: wire_conf.c */
#include "wire_int.h"
#include <rq/util/text.h>
#include <rq/wire/identity.h>

enum { FLAG_LEADER = 1, FLAG_AWAITS_RECOVERY = 2, FLAG_INCOMPLETE = 4, FLAG_PAUSED = 8 };

static void position_give(struct buf *out, struct wire_position p)
{
    wire_give_u64(out, p.index);
    wire_give_u64(out, p.term);
}

static struct wire_position position_take(struct wire_reader *r)
{
    const uint64_t index = wire_take_u64(r);

    return (struct wire_position){index, wire_take_u64(r)};
}

int wire_identity_put(struct buf *out, const struct wire_identity *x)
{
    wire_give_u64(out, x->cluster_id);
    wire_give_u64(out, x->store_id);
    wire_give_u64(out, x->start_id);
    wire_give_u64(out, x->term);
    position_give(out, x->last);
    position_give(out, x->committed);
    position_give(out, x->missing);
    wire_give_u64(out, x->successor_id);
    wire_give_u8(out, (uint8_t)((x->has_leader ? FLAG_LEADER : 0) |
                                (x->awaits_recovery ? FLAG_AWAITS_RECOVERY : 0) |
                                (x->is_incomplete ? FLAG_INCOMPLETE : 0) |
                                (x->is_paused ? FLAG_PAUSED : 0)));
    wire_give_text(out, slice_str(x->name), WIRE_NAME_MAX);
    return wire_conf_put(out, &x->conf);
}

int wire_identity_get(struct slice body, struct wire_identity *x)
{
    struct wire_reader r = wire_reader_of(body);

    x->cluster_id = wire_take_u64(&r);
    x->store_id = wire_take_u64(&r);
    x->start_id = wire_take_u64(&r);
    x->term = wire_take_u64(&r);
    x->last = position_take(&r);
    x->committed = position_take(&r);
    x->missing = position_take(&r);
    x->successor_id = wire_take_u64(&r);
    const uint8_t flags =
        wire_take_flags(&r, FLAG_LEADER | FLAG_AWAITS_RECOVERY | FLAG_INCOMPLETE | FLAG_PAUSED);
    x->is_paused = flags & FLAG_PAUSED;
    x->has_leader = flags & FLAG_LEADER;
    x->awaits_recovery = flags & FLAG_AWAITS_RECOVERY;
    x->is_incomplete = flags & FLAG_INCOMPLETE;
    const struct slice name = wire_take_text(&r, WIRE_NAME_MAX);
    if (r.bad || name.len == 0 || x->store_id == 0 || x->term > INT64_MAX)
        return ERR_PROTOCOL;
    (void)text_copy(x->name, sizeof(x->name), name);
    return wire_conf_get(slice_of(r.at, r.left), &x->conf);
}

int wire_seen_at_put(struct buf *out, const struct wire_seen_at *x)
{
    wire_give_u64(out, x->member);
    wire_give_text(out, x->addr, WIRE_ADDR_MAX);
    return out->failed;
}

int wire_seen_at_get(struct slice body, struct wire_seen_at *x)
{
    struct wire_reader r = wire_reader_of(body);

    x->member = wire_take_u64(&r);
    x->addr = wire_take_text(&r, WIRE_ADDR_MAX);
    if (x->member == 0 || x->addr.len == 0)
        r.bad = true;
    return wire_reader_end(&r);
}
