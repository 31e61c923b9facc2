/* wire_replay.c — records, receipts and handovers of transactions. rq/wire/replay.h specifies the
 * formats. */
#include "wire_int.h"
#include <rq/wire/replay.h>

enum {
    FLAG_SNAPSHOT = 1,
    FLAG_QUALIFY = 2,
    FLAG_DESCRIBE = 4,
    FLAG_OUTCOMES = 8,
    FLAG_CONCURRENT = 16,
};

void wire_rowid_put(struct buf *rowids, struct wire_rowid r)
{
    wire_give_u32(rowids, r.table);
    wire_give_u64(rowids, (uint64_t)r.rowid);
}

struct wire_rowid wire_rowid_at(struct slice rowids, size_t i)
{
    const uint8_t *at = rowids.data + i * WIRE_ROWID_BYTES;

    return (struct wire_rowid){get_u32(at), (int64_t)get_u64(at + 4)};
}

/* ---- receipts -------------------------------------------------------------------------------- */

void wire_receipt_begin(struct buf *receipt, const struct wire_receipt *r)
{
    wire_give_u8(
        receipt,
        (uint8_t)((r->on_snapshot ? FLAG_SNAPSHOT : 0) | (r->qualify_columns ? FLAG_QUALIFY : 0) |
                  (r->describe ? FLAG_DESCRIBE : 0) | (r->has_outcomes ? FLAG_OUTCOMES : 0) |
                  (r->concurrent ? FLAG_CONCURRENT : 0)));
    wire_give_u32(receipt, r->serial);
    wire_give_u64(receipt, (uint64_t)r->wall_ns);
}

void wire_receipt_end(struct buf *receipt, struct slice rowids)
{
    (void)buf_append_slice(receipt, rowids);
    wire_give_u32(receipt, (uint32_t)(rowids.len / WIRE_ROWID_BYTES));
}

int wire_receipt_get(struct slice bytes, struct wire_receipt *out)
{
    if (bytes.len < 4)
        return ERR_PROTOCOL;
    struct wire_reader r = wire_reader_of(slice_of(bytes.data, bytes.len - 4));
    const uint64_t rowid_bytes = (uint64_t)get_u32(bytes.data + bytes.len - 4) * WIRE_ROWID_BYTES;
    const uint8_t flags = wire_take_flags(&r, FLAG_SNAPSHOT | FLAG_QUALIFY | FLAG_DESCRIBE |
                                                  FLAG_OUTCOMES | FLAG_CONCURRENT);

    out->on_snapshot = (flags & FLAG_SNAPSHOT) != 0;
    out->concurrent = (flags & FLAG_CONCURRENT) != 0;
    out->qualify_columns = (flags & FLAG_QUALIFY) != 0;
    out->describe = (flags & FLAG_DESCRIBE) != 0;
    out->has_outcomes = (flags & FLAG_OUTCOMES) != 0;
    out->serial = wire_take_u32(&r);
    out->wall_ns = (int64_t)wire_take_u64(&r);
    if (rowid_bytes > r.left || (r.left - rowid_bytes) % WIRE_DIGEST_BYTES != 0)
        return ERR_PROTOCOL;
    out->digests = wire_take_slice(&r, r.left - (size_t)rowid_bytes);
    out->rowids = wire_take_slice(&r, (size_t)rowid_bytes);
    return wire_reader_end(&r);
}

/* ---- records --------------------------------------------------------------------------------- */

size_t wire_record_step_bytes(size_t payload_bytes, uint32_t statement_count)
{
    enum { SESSION_BYTES = 29, LENGTHS_BYTES = 8, EMPTY_RECEIPT_BYTES = 17 };

    return SESSION_BYTES + LENGTHS_BYTES + payload_bytes + EMPTY_RECEIPT_BYTES +
           (size_t)statement_count * WIRE_DIGEST_BYTES;
}

void wire_record_append(struct buf *record, const struct wire_session *before, struct slice payload,
                        struct slice receipt)
{
    if (buf_len(record) == 0)
        wire_give_session(record, before);
    wire_give_u32(record, (uint32_t)payload.len);
    (void)buf_append_slice(record, payload);
    wire_give_u32(record, (uint32_t)receipt.len);
    (void)buf_append_slice(record, receipt);
}

int wire_record_open(struct slice *record, struct wire_session *first)
{
    struct wire_reader r = wire_reader_of(*record);

    wire_take_session(&r, first);
    *record = slice_of(r.at, r.left);
    return r.bad || !first->own ? ERR_PROTOCOL : 0;
}

int wire_record_next(struct slice *record, struct slice *payload, struct wire_receipt *r)
{
    struct wire_reader reader = wire_reader_of(*record);
    struct wire_cmd cmd;

    *payload = wire_take_slice(&reader, wire_take_u32(&reader));
    const struct slice receipt = wire_take_slice(&reader, wire_take_u32(&reader));
    if (reader.bad || wire_cmd_open(*payload, false, &cmd) || cmd.kind != WIRE_CMD_REQUEST ||
        wire_cmd_must_log(*payload))
        return ERR_PROTOCOL;
    *record = slice_of(reader.at, reader.left);
    return wire_receipt_get(receipt, r);
}

/* ---- reservations and claims ----------------------------------------------------------------- */

static uint32_t table_position(const struct wire_reservations *all, uint32_t table)
{
    uint32_t i = 0;

    while (i < all->count && all->highest[i].table != table)
        i++;
    return i;
}

int64_t wire_reservations_highest(const struct wire_reservations *all, uint32_t table)
{
    const uint32_t i = table_position(all, table);

    return i < all->count ? all->highest[i].rowid : INT64_MIN;
}

bool wire_reservations_add(struct wire_reservations *all, struct wire_rowid r)
{
    const uint32_t i = table_position(all, r.table);

    if (i == WIRE_RESERVATIONS_MAX)
        return false;
    if (i == all->count)
        all->highest[all->count++] = r;
    else if (r.rowid > all->highest[i].rowid)
        all->highest[i] = r;
    return true;
}

/* Returns the position of the first claim that is not lower. */
static uint32_t claim_position(const struct wire_claims *all, uint64_t claim)
{
    uint32_t low = 0, high = all->count;

    while (low < high) {
        const uint32_t middle = (low + high) / 2;
        if (all->at[middle] < claim)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool wire_claims_contain(const struct wire_claims *all, uint64_t claim)
{
    const uint32_t i = claim_position(all, claim);

    return i < all->count && all->at[i] == claim;
}

void wire_claims_add(struct wire_claims *all, uint64_t claim)
{
    if (all->count == WIRE_CLAIMS_MAX || wire_claims_contain(all, claim))
        return;
    const uint32_t i = claim_position(all, claim);
    memmove(all->at + i + 1, all->at + i, (all->count - i) * sizeof(claim));
    all->at[i] = claim;
    all->count++;
}

int wire_handover_put(struct buf *out, const struct wire_handover *h)
{
    wire_give_u64(out, h->term);
    wire_give_u64(out, h->database_id);
    wire_give_u64(out, h->transaction);
    wire_give_u64(out, h->origin);
    wire_give_u8(out, (uint8_t)h->reserved.count);
    for (uint32_t i = 0; i < h->reserved.count; i++)
        wire_rowid_put(out, h->reserved.highest[i]);
    wire_give_u8(out, (uint8_t)h->claims.count);
    for (uint32_t i = 0; i < h->claims.count; i++)
        wire_give_u64(out, h->claims.at[i]);
    return out->failed;
}

int wire_handover_get(struct slice body, struct wire_handover *h)
{
    struct wire_reader r = wire_reader_of(body);

    h->term = wire_take_u64(&r);
    h->database_id = wire_take_u64(&r);
    h->transaction = wire_take_u64(&r);
    h->origin = wire_take_u64(&r);
    h->reserved.count = wire_take_u8(&r);
    const struct slice rowids = wire_take_slice(&r, (size_t)h->reserved.count * WIRE_ROWID_BYTES);
    h->claims.count = wire_take_u8(&r);
    if (r.bad || h->reserved.count > WIRE_RESERVATIONS_MAX || h->claims.count > WIRE_CLAIMS_MAX)
        return ERR_PROTOCOL;
    for (uint32_t i = 0; i < h->reserved.count; i++)
        h->reserved.highest[i] = wire_rowid_at(rowids, i);
    for (uint32_t i = 0; i < h->claims.count; i++) {
        h->claims.at[i] = wire_take_u64(&r);
        r.bad |= i > 0 && h->claims.at[i] <= h->claims.at[i - 1];
    }
    return wire_reader_end(&r);
}

int wire_writer_lost_put(struct buf *out, const struct wire_writer_lost *l)
{
    wire_give_u64(out, l->database_id);
    wire_give_u64(out, l->number);
    wire_give_u8(out, l->is_ended);
    return out->failed;
}

int wire_writer_lost_get(struct slice body, struct wire_writer_lost *l)
{
    struct wire_reader r = wire_reader_of(body);

    l->database_id = wire_take_u64(&r);
    l->number = wire_take_u64(&r);
    l->is_ended = wire_take_flags(&r, 1) != 0;
    r.bad |= l->number == 0;
    return wire_reader_end(&r);
}
