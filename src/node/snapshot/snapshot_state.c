/* snapshot_state.c — encodes the state that a stored snapshot has beside its pages. Pure.
 *
 *   | 'RQS3' | database id | unused | db state … |
 *     u32      u64           u64
 *
 * A database keeps a snapshot of release 1.0 or 1.1 until it changes, also in a converted directory, on
 * a new member and in backups. So the layouts of those releases are read too:
 *
 *   | 'RQS1' | conf index or database id | conf bytes | conf … | db state … |
 *   | 'RQS2' | conf index                | conf bytes | conf … | db state … | first database index | */
#include "snapshot_module_int.h"
#include <rq/util/endian.h>

enum { MAGIC_1 = 0x31535152, MAGIC_2 = 0x32535152, MAGIC = 0x33535152 };
enum { AT_DATABASE = 4, HEAD_BYTES = 20 };
enum { PREVIOUS_AT_CONF_INDEX = 4, PREVIOUS_AT_CONF_BYTES = 12, PREVIOUS_HEAD_BYTES = 16 };

int snapshot_state_encode(const struct snapshot_state *state, struct buf *out)
{
    uint8_t head[HEAD_BYTES] = {0};

    put_u32(head, MAGIC);
    put_u64(head + AT_DATABASE, state->database_id);
    buf_reset(out, SNAPSHOT_STATE_MAX);
    (void)buf_append(out, head, sizeof(head));
    return buf_append_slice(out, state->db_state);
}

static bool is_previous(struct slice bytes)
{
    return bytes.len >= sizeof(uint32_t) &&
           (get_u32(bytes.data) == MAGIC_1 || get_u32(bytes.data) == MAGIC_2);
}

static int previous_decode(struct slice bytes, struct snapshot_state *out,
                           struct snapshot_state_raft *raft)
{
    const size_t tail_bytes = get_u32(bytes.data) == MAGIC_2 ? sizeof(uint64_t) : 0;

    if (bytes.len < PREVIOUS_HEAD_BYTES + tail_bytes)
        return ERR_CORRUPT;
    const size_t conf_bytes = get_u32(bytes.data + PREVIOUS_AT_CONF_BYTES);
    const struct slice body =
        slice_of(bytes.data + PREVIOUS_HEAD_BYTES, bytes.len - PREVIOUS_HEAD_BYTES - tail_bytes);
    if (conf_bytes > body.len || wire_conf_get(slice_of(body.data, conf_bytes), &raft->conf))
        return ERR_CORRUPT;
    if (raft->conf.version != CLUSTER_VERSION_FIRST) /* these layouts are older than any other */
        return ERR_CORRUPT;
    raft->conf_index = get_u64(bytes.data + PREVIOUS_AT_CONF_INDEX);
    raft->first_database_index = tail_bytes ? get_u64(body.data + body.len) : 0;
    /* Only `default` had members. The others had their id in place of the index. */
    out->database_id = raft->conf.count > 0 ? WIRE_DEFAULT_ID : raft->conf_index;
    out->db_state = slice_of(body.data + conf_bytes, body.len - conf_bytes);
    return 0;
}

int snapshot_state_decode(struct slice bytes, struct snapshot_state *out)
{
    *out = (struct snapshot_state){0};
    if (bytes.len < sizeof(uint32_t))
        return ERR_CORRUPT;
    if (is_previous(bytes))
        return previous_decode(bytes, out, &(struct snapshot_state_raft){0});
    const uint32_t magic = get_u32(bytes.data);
    if (magic != MAGIC) /* the record around it has a checksum, so this is no damage */
        return ERR_VERSION;
    if (bytes.len < HEAD_BYTES)
        return ERR_CORRUPT;
    out->database_id = get_u64(bytes.data + AT_DATABASE);
    out->db_state = slice_of(bytes.data + HEAD_BYTES, bytes.len - HEAD_BYTES);
    return 0;
}

int snapshot_state_decode_raft(struct slice bytes, struct snapshot_state_raft *out)
{
    if (!is_previous(bytes))
        return ERR_NOT_FOUND;
    return previous_decode(bytes, &(struct snapshot_state){0}, out);
}
