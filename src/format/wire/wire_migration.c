/* wire_migration.c — the record of an online migration.
 *
 *   u8 state, u8 flags; u64 each: database, id, changed, base, fork, inserted, updated, deleted;
 *   u32 length, statements; text dropped, text renamed, text error; with HAS_USER: text user */
#include "wire_int.h"
#include <rq/wire/migration.h>

enum { REHEARSES = 1, HAS_ROWS = 2, HAS_USER = 4 };

const char *wire_migration_state_name(enum wire_migration_state state)
{
    static const char *const names[] = {
        [WIRE_MIGRATION_OPEN] = "open",           [WIRE_MIGRATION_RUNNING] = "running",
        [WIRE_MIGRATION_CANCELING] = "canceling", [WIRE_MIGRATION_SWITCHED] = "switched",
        [WIRE_MIGRATION_CANCELED] = "canceled",   [WIRE_MIGRATION_FAILED] = "failed",
        [WIRE_MIGRATION_REHEARSED] = "rehearsed"};

    return names[state];
}

void wire_migration_put(struct buf *out, const struct wire_migration *m)
{
    wire_give_u8(out, (uint8_t)m->state);
    wire_give_u8(out, (uint8_t)((m->rehearses ? REHEARSES : 0) | (m->has_rows ? HAS_ROWS : 0) |
                                (m->user.len > 0 ? HAS_USER : 0)));
    wire_give_u64(out, m->database_id);
    wire_give_u64(out, m->id);
    wire_give_u64(out, (uint64_t)m->changed_ns);
    wire_give_u64(out, m->base_id);
    wire_give_u64(out, m->fork_id);
    wire_give_u64(out, m->rows.inserted);
    wire_give_u64(out, m->rows.updated);
    wire_give_u64(out, m->rows.deleted);
    if (m->statements.len > WIRE_MIGRATION_STATEMENTS_MAX)
        wire_fail(out, ERR_TOO_BIG);
    wire_give_u32(out, (uint32_t)m->statements.len);
    (void)buf_append_slice(out, m->statements);
    wire_give_text(out, m->dropped, WIRE_MIGRATION_NAMES_MAX);
    wire_give_text(out, m->renamed, WIRE_MIGRATION_NAMES_MAX);
    wire_give_text(out, m->error, WIRE_TEXT_MAX);
    if (m->user.len > 0)
        wire_give_text(out, m->user, WIRE_USER_MAX);
}

int wire_migration_take(struct slice *rest, struct wire_migration *m)
{
    struct wire_reader r = wire_reader_of(*rest);
    const uint8_t state = wire_take_u8(&r);
    const uint8_t flags = wire_take_flags(&r, REHEARSES | HAS_ROWS | HAS_USER);

    m->state = (enum wire_migration_state)state;
    m->rehearses = (flags & REHEARSES) != 0;
    m->has_rows = (flags & HAS_ROWS) != 0;
    m->database_id = wire_take_u64(&r);
    m->id = wire_take_u64(&r);
    m->changed_ns = (int64_t)wire_take_u64(&r);
    m->base_id = wire_take_u64(&r);
    m->fork_id = wire_take_u64(&r);
    m->rows.inserted = wire_take_u64(&r);
    m->rows.updated = wire_take_u64(&r);
    m->rows.deleted = wire_take_u64(&r);
    m->statements = wire_take_slice(&r, wire_take_u32(&r));
    m->dropped = wire_take_text(&r, WIRE_MIGRATION_NAMES_MAX);
    m->renamed = wire_take_text(&r, WIRE_MIGRATION_NAMES_MAX);
    m->error = wire_take_text(&r, WIRE_TEXT_MAX);
    m->user = flags & HAS_USER ? wire_take_text(&r, WIRE_USER_MAX) : slice_str("");
    r.bad |= (flags & HAS_USER) && m->user.len == 0;
    *rest = slice_of(r.at, r.left);
    r.bad |= state < WIRE_MIGRATION_OPEN || state > WIRE_MIGRATION_REHEARSED ||
             m->statements.len > WIRE_MIGRATION_STATEMENTS_MAX;
    return r.bad ? ERR_PROTOCOL : 0;
}
