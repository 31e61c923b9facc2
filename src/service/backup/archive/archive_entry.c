/* archive_entry.c — reads the log entries in a part of a segment. */
#include "archive_int.h"

int archive_entry_take(struct slice *rest, struct db_entry *e, uint64_t *ms)
{
    enum { HEAD = NODE_EXPORT_ENTRY_HEAD };
    struct wire_cmd cmd = {.wall_ns = 0};
    const uint8_t *at = rest->data;
    if (rest->len < HEAD || get_u32(at + 16) > RAFT_ENTRY_CONF ||
        get_u32(at + 20) > rest->len - HEAD)
        return ERR_CORRUPT;
    *e = (struct db_entry){.index = get_u64(at),
                           .term = get_u64(at + 8),
                           .kind = (enum raft_entry_kind)get_u32(at + 16),
                           .payload = slice_of(at + HEAD, get_u32(at + 20))};
    *rest = slice_of(at + HEAD + e->payload.len, rest->len - HEAD - e->payload.len);
    if (e->kind == RAFT_ENTRY_NORMAL && wire_cmd_open(e->payload, true, &cmd) != 0)
        return ERR_CORRUPT;
    *ms = archive_ms(cmd.wall_ns);
    return 0;
}

int archive_entries_visit(struct slice entries, archive_entry_fn *visit, void *ctx)
{
    struct db_entry e;
    uint64_t ms;

    while (entries.len > 0) {
        if (archive_entry_take(&entries, &e, &ms) != 0)
            return ERR_CORRUPT;
        visit(ctx, &e, ms);
    }
    return 0;
}

bool archive_entry_is_of(const struct db_entry *e, uint64_t database_id)
{
    return e->kind == RAFT_ENTRY_NORMAL && wire_cmd_kind_of(e->payload) != WIRE_CMD_CATALOG &&
           wire_cmd_database(e->payload) == database_id;
}
