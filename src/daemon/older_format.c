/* older_format.c — the node would notice an older format too, but only after its recovery and an
 * election have changed the directory. Such a format has no number of its own. It differs in the
 * names of files, or in the length of the replicated state that snapshots and entries contain. */
#include "older_format.h"

#include <rq/log_store.h>
#include <rq/snapshot_store.h>
#include <rq/util/endian.h>
#include <rq/wire/delta.h>

#include <stdio.h>

enum { PATH_BYTES = 8192, RECORD_BYTES_MAX = 1024 * 1024 };
/* The format of 1.1.0. The state of its snapshots has a head, a configuration and a part of db. */
enum {
    REPLICATED_BYTES = 26 * 8,
    STATE_MAGIC = 0x31535152, /* "RQS1" */
    STATE_AT_CONF_BYTES = 12,
    STATE_HEAD_BYTES = 16,
    STATE_DB_BYTES = 4 + REPLICATED_BYTES + 64,
};
enum { LOG_UNDECIDED, LOG_IS_OLDER, LOG_IS_READABLE };

static const char *path_of(const char *dir, const char *name, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/%s", dir, name);
    return out;
}

static bool state_is_older(struct slice state)
{
    if (state.len < STATE_HEAD_BYTES || get_u32(state.data) != STATE_MAGIC)
        return false;
    const uint64_t conf_bytes = get_u32(state.data + STATE_AT_CONF_BYTES);
    return state.len < STATE_HEAD_BYTES + conf_bytes + STATE_DB_BYTES;
}

/* The first complete write decides. */
static int entry_visit(void *ctx, uint64_t index, const struct wire_entry *entry)
{
    struct wire_cmd cmd;
    struct wire_delta delta;

    (void)ctx, (void)index;
    if (entry->kind != RAFT_ENTRY_NORMAL || wire_cmd_open(entry->payload, true, &cmd) ||
        cmd.kind != WIRE_CMD_DELTA)
        return LOG_UNDECIDED;
    wire_delta_open(&cmd, &delta);
    if (!(delta.flags & WIRE_DELTA_LAST))
        return LOG_UNDECIDED;
    return delta.state.len < REPLICATED_BYTES ? LOG_IS_OLDER : LOG_IS_READABLE;
}

bool older_format_is_in(struct env *e, const char *dir)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;
    struct buf record;
    bool is_older;

    /* Under its former name, the snapshot or its sealed journal would seem to be missing. */
    if (env_file_stat(e, path_of(dir, "image/record.a", path), &facts) == 0 ||
        env_file_stat(e, path_of(dir, "snapshot/cut", path), &facts) == 0)
        return true;
    buf_init(&record, RECORD_BYTES_MAX);
    const struct slice state = snapshot_store_peek(e, path_of(dir, "snapshot", path), &record);
    if (state.len > 0)
        is_older = state_is_older(state);
    else
        is_older = log_store_peek(e, path_of(dir, "raft", path), entry_visit, NULL) == LOG_IS_OLDER;
    buf_fini(&record);
    return is_older;
}
